//! Reads the transactions after the end of a backup from the servers, without storing them.

use std::collections::HashMap;

use quorate_core::backup::{At, Copier, File, Mismatch, Recorder};
use quorate_support::progress::{Progress, note};
use quorate_support::text;
use quorate_support::time_text::now_ms;

use crate::admin::Server;

/// The most bytes of transactions that are held in memory.
const TAIL_MAX: usize = 1 << 30;
/// The size in bytes from which a segment is full.
const SEGMENT_BYTES: usize = 16 << 20;

/// The segments after the end of a backup, by their names.
#[derive(Default)]
pub(crate) struct Tail(pub(crate) HashMap<String, Vec<u8>>);

impl Tail {
    /// Extends a backup's recorder until it has the point, or everything that is committed.
    pub(crate) fn read(&mut self, recorder: &mut Recorder, servers: &[Server], at: At) -> Result<(), String> {
        let mut failures = Vec::new();
        for server in servers {
            let read = self.read_from(recorder, server, at);
            recorder.disconnect();
            self.keep(recorder);
            match read {
                Ok(()) => return Ok(()),
                Err(why) if self.is_full() => return Err(why),
                Err(why) => failures.push(why),
            }
        }
        Err(failures.join("; "))
    }

    fn is_full(&self) -> bool {
        self.0.values().map(Vec::len).sum::<usize>() > TAIL_MAX
    }

    fn keep(&mut self, recorder: &mut Recorder) {
        let Some(unsaved) = recorder.unsaved() else { return };
        let (name, bytes) = (format!("the servers' log from {}", unsaved.first), unsaved.bytes.to_vec());
        recorder.saved(File { name: name.clone(), bytes: bytes.len() as u64, sha256: String::new() }, true);
        self.0.insert(name, bytes);
    }

    fn read_from(&mut self, recorder: &mut Recorder, server: &Server, at: At) -> Result<(), String> {
        let end = |recorder: &Recorder| recorder.cursor().map(|cursor| cursor.zxid).unwrap_or_default();
        let (mut copier, mut progress) = (Copier::default(), Progress::start());
        for frame in server.feed(end(recorder)) {
            let frame = frame.map_err(|failure| failure.to_string())?;
            let is_status = matches!(frame, quorate_core::backup::Frame::Status(_));
            copier.receive(recorder, frame, now_ms()).map_err(|mismatch| match mismatch {
                Mismatch::Diverged => format!("{server} has another history"),
                Mismatch::Unproved => format!("nothing shows that {server} has the backup's history"),
                _ => format!("{server} does not continue the backup"),
            })?;
            // Only a status says up to which time the transactions are complete.
            if (is_status && copier.has_caught_up(recorder)) || matches!(at, At::Zxid(zxid) if zxid <= end(recorder)) {
                break;
            }
            if recorder.unsaved().is_some_and(|unsaved| unsaved.bytes.len() >= SEGMENT_BYTES) {
                self.keep(recorder);
                if self.is_full() {
                    return Err(format!("it exceeds {}", text::size(TAIL_MAX as u64)));
                }
            }
            if progress.is_due() {
                note(&format!("reading the log of {server}: at {}", end(recorder)));
            }
        }
        Ok(())
    }
}
