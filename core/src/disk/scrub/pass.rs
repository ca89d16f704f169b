//! A pass reads the newest snapshot and the log after it from the disk itself, and judges them as recovery would.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::{String, ToString as _};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::Disk;
use crate::disk::files::{LogFile, SnapFile};
use crate::disk::io::{Io, Job};
use crate::disk::repair::Damage;
use crate::disk::scan::{LogScan, ScanParams, Verdict};
use crate::disk::stream::MAX_READ_ATTEMPTS;
use crate::disk::watermark::Mark;
use crate::error::DiskError;
use crate::event::{DiskOp, FileName, Lane};
use crate::ids::{DiskOpId, Millis, Zxid};
use crate::mutant::plant;
use crate::wire::snapshot::{FileDecoder, NullSink};
use crate::wire::txnlog::last_nonzero;

/// The rate at which a pass reads, in bytes per ms.
const BYTES_PER_MS: u64 = 16 << 10;
/// The longest read in bytes. Verifying it keeps the event loop busy for a fraction of a ms.
const CHUNK_MAX: u64 = 64 << 10;

/// A pass in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Pass {
    base: Option<Zxid>,
    /// The snapshot, until it is verified.
    snapshot: Option<(SnapFile, FileDecoder)>,
    /// The logs that are not verified yet. Only the open one has an `end`, because it grows meanwhile.
    logs: VecDeque<LogFile>,
    /// The open log, until its padding is verified. Garbage there would make recovery doubt the log.
    padded: Option<FileName>,
    scan: LogScan,
    at: u64,
    attempts: u32,
    /// The read in flight and its length.
    read: Option<(DiskOpId, u64)>,
    pub(super) next_read: Option<Millis>,
}

impl Pass {
    /// Returns the file that is being read, and the offset at which to stop.
    fn file(&self) -> Option<(FileName, u64)> {
        let snapshot = self.snapshot.as_ref().map(|(snap, _)| (snap.name.clone(), u64::MAX));
        let log = || self.logs.front().map(|log| (log.name.clone(), log.end));
        snapshot.or_else(log).or_else(|| Some((self.padded.clone()?, u64::MAX)))
    }

    /// Verifies the next bytes of the current file. The scan keeps its verdict on the logs until the end.
    fn verify(&mut self, bytes: Bytes, is_last: bool, padding_start: Option<u64>) -> Result<(), String> {
        if let Some((snap, decoder)) = &mut self.snapshot {
            decoder.feed(&bytes, &mut NullSink).map_err(|e| e.to_string())?;
            if !is_last {
                return Ok(());
            }
            let trailer = core::mem::take(decoder).finish().map_err(|e| e.to_string())?;
            let stored = trailer.digest.filter(|(zxid, _)| *zxid == snap.zxid && *zxid > Zxid::ZERO);
            let has_other_tree = stored.zip(snap.exact_digest).is_some_and(|((_, stored), known)| stored != known);
            if has_other_tree || trailer.body_end != snap.body_end {
                return Err("it has been replaced by another snapshot".into());
            }
            self.snapshot = None;
        } else if let Some(log) = self.logs.front() {
            if self.at == 0 {
                self.scan.begin_file(0, &log.name.name, log.first, log.end, false);
            }
            self.scan.feed(bytes, is_last, &mut |_, _| Ok(()));
            if self.scan.is_over() {
                self.logs.clear();
            } else if is_last {
                self.logs.pop_front();
            }
        } else {
            let last_used = last_nonzero(&bytes).map(|at| self.at + at as u64);
            if let Some((at, _)) = last_used.zip(padding_start).filter(|(at, start)| at >= start) {
                return Err(format!("it has garbage at byte {at}, after its last record"));
            }
            self.padded.take_if(|_| is_last || padding_start.is_none());
        }
        Ok(())
    }
}

/// Makes the driver forget what it has cached of a file.
pub(super) fn evict(file: FileName, io: &mut Io<'_>) {
    io.op(Lane::Bulk, DiskOp::Evict(file), Job::Unawaited);
}

impl Disk {
    pub(super) fn begin_pass(&mut self, io: &mut Io<'_>) {
        let base = self.newest_snapshot();
        if base.is_none() && !self.state.fresh {
            // The first snapshot is being written.
            return;
        }
        let to_its_end = |log: &LogFile| LogFile {
            end: if self.log.is_open(&log.name) { log.end } else { u64::MAX },
            ..log.clone()
        };
        let logs = self.needed_logs().map(to_its_end).collect();
        let padded = self.needed_logs().map(|log| log.name.clone()).find(|log| self.log.is_open(log));
        // All that is read was durable, so every tear is corruption.
        let mark = Some(Mark { file: Zxid(i64::MAX), zxid: self.log.durable, ..Mark::default() });
        plant!(self.cfg.mutants, ScrubSkipsTheLog => let logs = VecDeque::new());
        plant!(self.cfg.mutants, ScrubSkipsTheLog => let mark = None);
        let (max, mutants) = (self.search_payload_max(), self.cfg.mutants);
        let (ends, unread) = (self.state.ends, [].into());
        let scan = LogScan::new(ScanParams { base: base.unwrap_or_default(), mark, ends, unread, max, mutants });
        let snapshot = self.files.newest_trusted().map(|snap| (snap.clone(), FileDecoder::new()));
        let pass =
            Pass { base, snapshot, logs, padded, scan, at: 0, attempts: 0, read: None, next_read: Some(self.now) };
        self.scrub.pass = Some(Box::new(pass));
        self.continue_pass(io);
    }

    /// Issues the next read of the pass if it is due, or ends the pass.
    pub(super) fn continue_pass(&mut self, io: &mut Io<'_>) {
        let Some(pass) = &mut self.scrub.pass else { return };
        let Some((file, end)) = pass.file() else { return self.end_pass(None) };
        if pass.next_read.take_if(|at| *at <= self.now).is_none() {
            return;
        }
        if pass.snapshot.is_none() && pass.logs.is_empty() {
            pass.at = pass.at.max(self.log.padding_start(&file).unwrap_or(0));
        } else if pass.at == 0 {
            evict(file.clone(), io);
        }
        let len = (end - pass.at).min(self.cfg.storage.chunk_bytes as u64).clamp(1, CHUNK_MAX);
        pass.read = Some((io.op(Lane::Bulk, DiskOp::ReadRange(file, pass.at, len), Job::Scrub), len));
        pass.attempts += 1;
    }

    pub(super) fn on_pass_read(&mut self, ticket: DiskOpId, result: Result<Bytes, DiskError>, io: &mut Io<'_>) {
        let Some(pass) = &mut self.scrub.pass else { return };
        let Some(((_, len), (file, end))) = pass.read.take_if(|(id, _)| *id == ticket).zip(pass.file()) else { return };
        pass.next_read = Some(self.now + (len / BYTES_PER_MS) as Millis);
        let problem = match result {
            Err(DiskError::Io(_)) if pass.attempts < MAX_READ_ATTEMPTS => None,
            Err(DiskError::NotFound) => Some(("is missing".into(), true)),
            Err(e) => Some((format!("cannot be read ({e})"), false)),
            Ok(bytes) => {
                let next = pass.at + bytes.len() as u64;
                let is_last = (bytes.len() as u64) < len || next >= end;
                let verified = pass.verify(bytes, is_last, self.log.padding_start(&file));
                (pass.at, pass.attempts) = (if is_last { 0 } else { next }, 0);
                if is_last {
                    evict(file.clone(), io);
                }
                verified.err().map(|what| (format!("is corrupt ({what})"), false))
            }
        };
        match problem {
            Some((what, is_missing)) => {
                self.end_pass(Some((Damage::of(&file, is_missing), format!("{} {what}", file.name))));
            }
            None => self.continue_pass(io),
        }
    }

    fn end_pass(&mut self, problem: Option<(Damage, String)>) {
        let Some(mut pass) = self.scrub.pass.take() else { return };
        let problem = problem.or_else(|| match pass.scan.finish(Zxid::ZERO) {
            Verdict::Whole => None,
            Verdict::Torn(tear) => Some((Damage::Log { is_missing: false }, tear.what)),
            Verdict::Damaged(what, _) => Some((Damage::Log { is_missing: false }, what)),
        });
        match problem {
            None => {
                self.scrub.status.passes += 1;
                self.scrub.status.verified_at_ms = Some(self.wall);
                self.scrub.schedule_pass(self.now);
                return;
            }
            // A newer snapshot has made those files unnecessary, and they may have been purged.
            Some(_) if pass.base != self.newest_snapshot() => {}
            Some((damage, what)) => self.report_damage(damage, what),
        }
        // The next pass is still due, and verifies the new files.
        self.scrub.check_at(self.now);
    }
}
