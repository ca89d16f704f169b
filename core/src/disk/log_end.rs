//! Finds out how far a damaged log went (docs/integrity.md).
//!
//! A quorum must include a server that knows of each committed transaction, but that server need not be able to read
//! it. The watermark names a durable record. If the log is intact from there on, its last record bounds everything that
//! this server has acknowledged, whatever has happened to the earlier ones.
//!
//! That holds only while the files are as the damage left them. The damage is not recorded in `quorate/state` until
//! a sync is about to change them, and each recovery before that finds both the damage and the end again.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::Disk;
use crate::disk::io::Io;
use crate::disk::origin::Origin;
use crate::disk::recover::{Recovery, Step};
use crate::disk::scan::{LogScan, ScanParams, Verdict};
use crate::disk::state::Trust;
use crate::disk::stream::{Stream, StreamEvent};
use crate::ids::{Epoch, Zxid};
use crate::mutant::plant;
use crate::wire::txnlog;

/// The reading of the log from the watermark on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct EndSearch {
    /// What recovery concludes with afterwards.
    problem: Option<String>,
    scan: LogScan,
    file: usize,
    pub(super) stream: Stream,
    /// Whether the next byte must be the last one of the watermark's record. Without it, the file has lost its end.
    is_before_mark: bool,
}

impl Disk {
    /// Returns the newest epoch and zxid that this damaged server can have acknowledged, if it knows them.
    pub(crate) fn damaged_log_end(&self) -> Option<(Epoch, Zxid)> {
        self.log_end.map(|zxid| (self.epochs.current.max(zxid.epoch()), zxid))
    }

    /// Starts to read the end of a log that recovery has found damaged. Returns `false` if that can prove nothing.
    pub(super) fn search_log_end(&mut self, r: &mut Recovery, problem: &Option<String>, io: &mut Io<'_>) -> bool {
        let is_own = r.origin == Origin::Own && r.untrusted.is_none();
        let is_trusted = matches!(self.state.trust, Trust::Unknown | Trust::Trusted) && self.resolution.is_none();
        let is_first = !core::mem::replace(&mut r.has_searched, true);
        let Some(mark) = r.mark.map(|slot| slot.mark).filter(|mark| mark.zxid > Zxid::ZERO) else { return false };
        let Some(file) = self.files.logs.iter().position(|log| log.first == mark.file) else { return false };
        if !(is_first && is_own && is_trusted && self.cfg.ensemble.is_some()) || mark.offset == 0 {
            return false;
        }
        let newest = self.newest_known_snapshot(r);
        let is_damaged = |mut scan: LogScan| matches!(scan.finish(newest), Verdict::Damaged(..));
        let has_renamed_log = self.files.logs[file..].iter().any(|log| log.is_renamed());
        if has_renamed_log || !(problem.is_some() || r.scan.clone().is_some_and(is_damaged)) {
            return false;
        }
        let (ends, max, mutants) = (self.state.ends, self.search_payload_max(), self.cfg.mutants);
        let mut scan =
            LogScan::new(ScanParams { base: mark.zxid, mark: Some(mark), ends, unread: Vec::new(), max, mutants });
        let stream = self.read_log_from(file, mark.offset - 1, &mut scan, io);
        scan.skip_to(mark.offset);
        r.step =
            Step::LogEnd(Box::new(EndSearch { problem: problem.clone(), scan, file, stream, is_before_mark: true }));
        true
    }

    fn read_log_from(&mut self, file: usize, at: u64, scan: &mut LogScan, io: &mut Io<'_>) -> Stream {
        let (id, log) = (self.files.next_stream(), &self.files.logs[file]);
        scan.begin_file(file, &log.name.name, log.first, log.end, file + 1 == self.files.logs.len());
        let mut stream = Stream::new(id, log.name.clone(), at, Some(log.end), self.cfg.storage.chunk_bytes);
        stream.pump(io);
        stream
    }

    pub(super) fn on_log_end_chunk(&mut self, r: &mut Recovery, event: StreamEvent, io: &mut Io<'_>) {
        let Step::LogEnd(search) = &mut r.step else { return };
        let end = match event {
            StreamEvent::Wait => return,
            StreamEvent::Failed(_) => None,
            StreamEvent::Bytes(bytes, _) if search.is_before_mark && bytes.first() != Some(&txnlog::END) => None,
            StreamEvent::Bytes(bytes, is_last) => {
                let skipped = usize::from(core::mem::take(&mut search.is_before_mark));
                search.scan.feed(bytes.slice(skipped..), is_last, &mut |_, _| Ok(()));
                drop(search.scan.take_rewrite());
                if !is_last {
                    return;
                }
                if search.file + 1 < self.files.logs.len() && !search.scan.is_over() {
                    search.file += 1;
                    search.stream = self.read_log_from(search.file, 0, &mut search.scan, io);
                    return;
                }
                match search.scan.finish(Zxid::ZERO) {
                    Verdict::Whole => Some(search.scan.last),
                    Verdict::Torn(tear) if tear.interrupted => Some(search.scan.last),
                    Verdict::Torn(_) | Verdict::Damaged(..) => None,
                }
            }
        };
        let problem = search.problem.take();
        r.log_end = end.map(|end| end.max(self.newest_known_snapshot(r)));
        plant!(self.cfg.mutants, DamagedLogEndsAtTheDamage =>
            r.log_end = r.log_end.and(r.scan.as_ref().map(|scan| scan.last)));
        self.conclude(r, problem, io);
    }
}
