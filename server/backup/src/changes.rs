//! `quorate changes`: prints the change stream, and moves to another server without losing or repeating a change.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{BufRead, ErrorKind, Read as _, Write as _};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::ids::{Position, Zxid};
use quorate_support::input::{self, Limit};
use quorate_support::output::print_bytes;
use quorate_support::position;
use quorate_support::progress::Progress;
use quorate_support::signals::Stop;
use serde::Deserialize;

use crate::admin::{self, Failure, Server};
use crate::args::{self, Changes};
use crate::error::Error;

/// How long servers that fail are tried before the stream has begun, or with `--no-follow`. This covers an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest line that is read, in bytes.
const LINE_MAX: u64 = 1 << 30;
/// How the file of `--resume` begins. The format's number and the position follow. Format 1 is a zxid alone.
const FILE_MAGIC: &str = "quorate-position";
const FILE_FORMAT: &str = "2";

/// The fields of a line that steer the stream.
#[derive(Deserialize)]
struct Line {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    position: String,
    #[serde(default)]
    more: bool,
    #[serde(default)]
    status: u16,
    #[serde(default)]
    error: String,
}

struct Stream<'a> {
    options: &'a Changes,
    stop: Stop,
    /// Every change up to this transaction has been printed.
    position: Option<Position>,
    saved: Option<Position>,
    /// When a server last moved the position or confirmed it.
    served_at: Option<Instant>,
}

fn read_position(file: &Path) -> Result<Option<Position>, Error> {
    let unusable = |why: &dyn Display| Error::usage(format!("{}: {why}", file.display()));
    let text = match input::read_text(file, Limit::VALUE) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|e| unusable(&e))?,
    };
    let position = match text.split_whitespace().collect::<Vec<_>>()[..] {
        [FILE_MAGIC, FILE_FORMAT, position] => position,
        [FILE_MAGIC, format, _, ..] if format != FILE_FORMAT => {
            return Err(unusable(&format!("format {format} needs a newer version of Quorate")));
        }
        _ => text.trim(),
    };
    args::position(position).map(Some).map_err(|why| unusable(&why))
}

/// Appends the next line of a server's stream to `lines`, and parses it.
fn read_line(server: &Server, body: &mut impl BufRead, lines: &mut Vec<u8>) -> Result<(Line, Position), Failure> {
    let start = lines.len();
    body.take(LINE_MAX).read_until(b'\n', lines).map_err(|e| server.broken(&e))?;
    let line = serde_json::from_slice::<Line>(&lines[start..]).ok().filter(|_| lines.ends_with(b"\n"));
    let line = line.ok_or_else(|| server.temporary("the server closed the connection"))?;
    if line.kind == "error" {
        return Err(server.refusal(line.status, &line.error));
    }
    let at = args::position(&line.position);
    Ok((line, at.map_err(|_| server.temporary("a line of the stream has no position"))?))
}

pub(crate) fn run(options: &Changes) -> Result<(), Error> {
    let servers = admin::servers(&options.connection)?;
    let saved = options.resume.as_deref().map(read_position).transpose()?.flatten();
    // No transaction has the counter 0, so that zxid stands for the start of its epoch.
    let before = options.from.map(|from| if from.counter() == 0 { from } else { Zxid(from.0 - 1) });
    let position = saved.or(options.after).or(before.map(|zxid| Position { zxid, origin: None }));
    let mut stream = Stream { options, stop: Stop::on_signals(), position, saved, served_at: None };
    let result = stream.follow(&servers);
    result.and(stream.save())
}

impl Stream<'_> {
    fn follow(&mut self, servers: &[Server]) -> Result<(), Error> {
        let (began, mut progress) = (Instant::now(), Progress::start());
        loop {
            let (mut failures, mut unavailable, served_before) = (Vec::new(), 0, self.served_at);
            let mut refusals = Vec::new();
            for server in servers {
                let Err(failure) = self.read(server)? else { return Ok(()) };
                failures.push(failure.to_string());
                match failure {
                    // Another server may be configured differently.
                    Failure::Fatal(error) => refusals.push(error),
                    failure => unavailable += usize::from(matches!(failure, Failure::Unavailable(_))),
                }
            }
            if refusals.len() == servers.len() {
                return Err(refusals.swap_remove(0));
            }
            let problem = failures.join("; ");
            let is_late = self.served_at.unwrap_or(began).elapsed() >= RETRY_TIMEOUT;
            // A server that is down may still have the log, so it gets some time to return.
            if unavailable + refusals.len() == servers.len() || (unavailable > 0 && is_late) {
                return Err(format!("the start of the stream is no longer available: {problem}").into());
            }
            if is_late && (self.options.no_follow || self.served_at.is_none()) {
                return Err(problem.into());
            }
            if self.served_at == served_before {
                progress.report_once(format!("{problem}; retrying"));
            }
            thread::sleep(Duration::from_millis(250));
        }
    }

    /// Prints one server's stream. The inner result is `Ok` if the command should end, or else that server's failure.
    fn read(&mut self, server: &Server) -> Result<Result<(), Failure>, Error> {
        if self.stop.is_set() {
            return Ok(Ok(()));
        }
        let mut body = match server.stream(&self.command(), "application/x-ndjson") {
            Ok(body) => body,
            Err(failure) => return Ok(Err(failure)),
        };
        // A transaction is printed only when all its lines have arrived.
        let (mut lines, mut is_first) = (Vec::new(), true);
        while !self.stop.is_set() {
            let (line, at) = match read_line(server, &mut body, &mut lines) {
                Ok(read) => read,
                Err(failure) => return Ok(Err(failure)),
            };
            let is_change = !matches!(&*line.kind, "position" | "end");
            if line.more {
                continue;
            }
            if is_change && !print_bytes(&lines) {
                break;
            }
            lines.clear();
            // A server may not know the checksum, which stays the same throughout an epoch.
            let known = self.position.filter(|known| known.zxid.epoch() == at.zxid.epoch());
            self.position = Some(Position { origin: at.origin.or(known.and_then(|known| known.origin)), ..at });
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
        Ok(Ok(()))
    }

    /// Returns the admin command that continues the stream.
    fn command(&self) -> String {
        let path: String = self.options.path.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let after = self.position.map(|at| format!("&after={}", position::format(at)));
        format!("changes?path={path}&follow={}{}", !self.options.no_follow, after.unwrap_or_default())
    }

    /// Replaces the file of `--resume` atomically.
    fn save(&mut self) -> Result<(), Error> {
        let (Some(file), Some(position)) = (&self.options.resume, self.position) else { return Ok(()) };
        if self.saved != self.position {
            let mut part = file.clone().into_os_string();
            part.push(".part");
            let text = format!("{FILE_MAGIC} {FILE_FORMAT} {}\n", position::format(position));
            let written =
                File::create(&part).and_then(|mut new| new.write_all(text.as_bytes()).and_then(|()| new.sync_all()));
            written
                .and_then(|()| fs::rename(&part, file))
                .map_err(|e| format!("cannot write {}: {e}", file.display()))?;
            self.saved = self.position;
        }
        Ok(())
    }
}
