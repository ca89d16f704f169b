//! `quorate changes`: prints the change stream, and moves to another server without losing or repeating a change.

use std::fs::{self, File};
use std::io::{BufRead as _, ErrorKind, Read as _, Write as _};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::ids::Zxid;
use quorate_inspect::args::log::zxid;
use quorate_support::input::{self, Limit};
use quorate_support::output::print_bytes;
use quorate_support::signals::Stop;
use serde::Deserialize;

use crate::admin::{self, Failure, STREAM_TIMEOUT, Server};
use crate::args::Changes;
use crate::error::Error;
use crate::progress::{Progress, note};

/// How long servers that fail are tried before the stream has begun, or with `--no-follow`. This covers an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest line that is read, in bytes.
const LINE_MAX: u64 = 1 << 30;

/// The fields of a line that steer the stream.
#[derive(Deserialize)]
struct Line {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    zxid: String,
    #[serde(default)]
    more: bool,
    #[serde(default)]
    status: u64,
    #[serde(default)]
    error: String,
}

struct Stream<'a> {
    options: &'a Changes,
    stop: Stop,
    /// Every change up to this transaction has been printed.
    position: Option<Zxid>,
    saved: Option<Zxid>,
    /// When a server last moved the position or confirmed it.
    served_at: Option<Instant>,
}

fn read_position(file: &Path) -> Result<Option<Zxid>, Error> {
    match input::read_text(file, Limit::VALUE) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(Error::usage(format!("{}: {e}", file.display()))),
        Ok(text) => {
            zxid(text.trim()).map(Some).map_err(|want| Error::usage(format!("{}: expected {want}", file.display())))
        }
    }
}

pub(crate) fn run(options: &Changes) -> Result<(), Error> {
    let servers = admin::servers(&options.connection)?;
    let saved = options.resume.as_deref().map(read_position).transpose()?.flatten();
    // No transaction has the counter 0, so that zxid stands for the start of its epoch.
    let before = options.from.map(|from| if from.counter() == 0 { from } else { Zxid(from.0 - 1) });
    let position = saved.or(options.after).or(before);
    let mut stream = Stream { options, stop: Stop::on_signals(), position, saved, served_at: None };
    let result = stream.follow(&servers);
    result.and(stream.save())
}

impl Stream<'_> {
    fn follow(&mut self, servers: &[Server]) -> Result<(), Error> {
        let (began, mut progress, mut reported) = (Instant::now(), Progress::new(), String::new());
        loop {
            let (mut failures, mut unavailable, served_before) = (Vec::new(), 0, self.served_at);
            for server in servers {
                match self.read(server) {
                    Ok(()) => return Ok(()),
                    Err(Failure::Fatal(error)) => return Err(error),
                    Err(failure) => {
                        unavailable += usize::from(matches!(failure, Failure::Unavailable(_)));
                        failures.push(failure.to_string());
                    }
                }
            }
            let problem = failures.join("; ");
            let is_late = self.served_at.unwrap_or(began).elapsed() >= RETRY_TIMEOUT;
            // A server that is down may still have the log, so it gets some time to return.
            if unavailable == servers.len() || (unavailable > 0 && is_late) {
                return Err(format!("the start of the stream is no longer available: {problem}").into());
            }
            if is_late && (self.options.no_follow || self.served_at.is_none()) {
                return Err(problem.into());
            }
            if self.served_at == served_before && problem != reported && progress.is_due() {
                note(&format!("{problem}; retrying"));
                reported = problem;
            }
            thread::sleep(Duration::from_millis(250));
        }
    }

    /// Prints one server's stream. Returns `Ok` if the command should end.
    fn read(&mut self, server: &Server) -> Result<(), Failure> {
        if self.stop.is_set() {
            return Ok(());
        }
        let path: String = self.options.path.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let after = self.position.map(|zxid| format!("&after={zxid}")).unwrap_or_default();
        let command = format!("changes?path={path}&follow={}{after}", !self.options.no_follow);
        let mut body = server.request("GET", &command, "application/x-ndjson", STREAM_TIMEOUT)?.body;
        // A transaction is printed only when all its lines have arrived.
        let (mut lines, mut is_first) = (Vec::new(), true);
        while !self.stop.is_set() {
            let start = lines.len();
            (&mut body).take(LINE_MAX).read_until(b'\n', &mut lines).map_err(|e| server.broken(&e))?;
            let line = serde_json::from_slice::<Line>(&lines[start..]).ok().filter(|_| lines.ends_with(b"\n"));
            let line = line.ok_or_else(|| server.temporary("the server closed the connection"))?;
            if line.kind == "error" {
                return Err(server.refusal(line.status, &line.error));
            }
            let at = zxid(&line.zxid).map_err(|_| server.temporary("a line of the stream has no zxid"))?;
            let is_change = !matches!(&*line.kind, "position" | "end");
            if line.more {
                continue;
            }
            if is_change && !print_bytes(&lines) {
                return Ok(());
            }
            lines.clear();
            self.position = Some(at);
            // The first line only repeats the start, which may still turn out to be unavailable.
            if !std::mem::take(&mut is_first) {
                self.served_at = Some(Instant::now());
            }
            if line.kind == "end" {
                break;
            }
            if !is_change {
                self.save()?;
            }
        }
        Ok(())
    }

    /// Replaces the file of `--resume` atomically.
    fn save(&mut self) -> Result<(), Error> {
        let (Some(file), Some(position)) = (&self.options.resume, self.position) else { return Ok(()) };
        if self.saved != self.position {
            let mut part = file.clone().into_os_string();
            part.push(".part");
            let written =
                File::create(&part).and_then(|mut new| writeln!(new, "{position}").and_then(|()| new.sync_all()));
            written
                .and_then(|()| fs::rename(&part, file))
                .map_err(|e| format!("cannot write {}: {e}", file.display()))?;
            self.saved = self.position;
        }
        Ok(())
    }
}
