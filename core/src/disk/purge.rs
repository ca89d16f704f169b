//! Purges old files, keeping the newest valid snapshots and every log file that they need (docs/protocol/storage.md
//! 11).

mod invariants;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::Storage;
use crate::disk::files::Keeping;
use crate::disk::io::{Ctx, Io, Job};
use crate::disk::owner::FileJob;
use crate::disk::state::Trust;
use crate::disk::stream::{Stream, StreamEvent};
use crate::disk::{Disk, DiskEvent};
use crate::error::DiskError;
use crate::event::{Dir, DiskOp, DiskReply, FileName, Health, Lane, Outbox};
use crate::ids::{DiskOpId, Zxid};
use crate::mutant::plant;
use crate::wire::snapshot::{FileDecoder, NullSink};

/// The minimum number of snapshots to keep, whatever the configuration says.
const RETAIN_MIN: usize = 3;

/// The state of the purging of old files.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Purge {
    /// Whether a purge starts as soon as nothing blocks it.
    due: bool,
    run: Option<PurgeRun>,
    /// The files whose removal is in flight or has failed. The next purge retries those that failed.
    pub(super) removing: BTreeMap<DiskOpId, FileName>,
}

/// A purge in progress. It verifies snapshots, newest first, until enough are known to be valid. Even a snapshot that
/// this server wrote counts only after it has been read back.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct PurgeRun {
    good: usize,
    /// The lowest snapshot zxid that has been checked so far.
    done_from: Zxid,
    verifying: Option<(FileName, Stream, Box<FileDecoder>)>,
}

impl Purge {
    pub(super) fn new(storage: &Storage) -> Self {
        // Purge at startup too, so that a server that restarts more often than the purge interval still purges.
        Self { due: storage.purge_interval_ms > 0, run: None, removing: BTreeMap::new() }
    }

    pub(super) const fn is_running(&self) -> bool {
        self.run.is_some()
    }

    /// Cancels a running purge because the files are about to change. The purge restarts afterwards.
    pub(super) fn interrupt(&mut self) {
        self.due |= self.run.take().is_some();
    }
}

impl Disk {
    /// Removes the files that no retained snapshot needs, once enough snapshots have been verified. The purge waits
    /// for other jobs that change the files, and while the disk is damaged.
    pub fn purge(&mut self, out: &mut Outbox) {
        self.purge.due = true;
        self.with_io(out, Self::begin_purge);
    }

    /// Starts a purge if one is due and nothing blocks it.
    pub(super) fn begin_purge(&mut self, io: &mut Io<'_>) {
        let is_wanted = self.purge.due && !self.dead && !self.purge.is_running() && self.health != Health::Damaged;
        if is_wanted && self.may_run(FileJob::Purge) {
            self.purge.due = false;
            self.purge.run = Some(PurgeRun { good: 0, done_from: Zxid(i64::MAX), verifying: None });
            self.continue_purge(io);
        }
    }

    fn continue_purge(&mut self, io: &mut Io<'_>) {
        let retain = self.cfg.storage.retain_count.max(RETAIN_MIN);
        let Some(purge) = &mut self.purge.run else { return };
        while purge.good < retain {
            let from = purge.done_from;
            let Some(snap) = self.files.snaps.iter().rev().find(|s| s.zxid < from) else {
                // There are fewer valid snapshots than must be retained, so remove nothing.
                self.purge.run = None;
                return;
            };
            plant!(self.cfg.mutants, PurgeCountsUnreadableSnapshots => {
                purge.done_from = snap.zxid;
                purge.good += 1;
                continue
            });
            if !snap.read {
                let (name, length) = (snap.name.clone(), snap.length());
                let id = self.files.next_stream();
                let mut stream = Stream::new(id, name.clone(), 0, length, self.cfg.storage.chunk_bytes);
                stream.pump(io);
                purge.verifying = Some((name, stream, Box::new(FileDecoder::new())));
                return;
            }
            purge.done_from = snap.zxid;
            purge.good += 1;
        }
        let keep_from = purge.done_from;
        self.purge.run = None;
        self.remove_before(keep_from, io);
    }

    fn remove_before(&mut self, zxid: Zxid, io: &mut Io<'_>) {
        // A learner that is receiving a snapshot will need the log after it next.
        let sent = self.files.snaps.iter().filter(|s| self.readers.reads(&s.name)).map(|s| s.zxid).min();
        let zxid = sent.map_or(zxid, |sent| sent.min(zxid));
        let mut logs = self.files.log_from(zxid);
        if let Some(pinned) = self.readers.oldest_log() {
            logs = logs.min(self.files.logs.partition_point(|f| f.first < pinned));
        }
        let old_logs: Vec<FileName> = self.files.logs.drain(..logs).map(|f| f.name).collect();
        let old = self.files.snaps.iter().filter(|s| s.zxid < zxid && s.keeping == Keeping::Unnecessary);
        let old: Vec<FileName> = old.map(|s| s.name.clone()).filter(|name| !self.readers.reads(name)).collect();
        self.files.snaps.retain(|s| !old.contains(&s.name));
        // Repeating the removals in flight would keep a disk busy forever once they take longer than the purge
        // interval.
        let (in_flight, failed): (BTreeMap<_, _>, BTreeMap<_, _>) = core::mem::take(&mut self.purge.removing)
            .into_iter()
            .partition(|(ticket, _)| io.jobs.get(*ticket).is_some());
        self.purge.removing = in_flight;
        plant!(self.cfg.mutants, PurgeRepeatsQueuedRemovals =>
            let failed = core::mem::take(&mut self.purge.removing).into_iter().chain(failed).collect());
        let retries = failed.into_values().filter(|name| !self.files.contains(name));
        for name in retries.chain(old_logs).chain(old).collect::<Vec<_>>() {
            let ticket = io.op(Lane::Bulk, DiskOp::Unlink(name.clone()), Job::Removal);
            self.purge.removing.insert(ticket, name);
        }
        io.op(Lane::Bulk, DiskOp::FsyncDir(Dir::Log), Job::Unawaited);
        io.op(Lane::Bulk, DiskOp::FsyncDir(Dir::Data), Job::Unawaited);
        self.files.chain = self.files.chain.max(zxid.min(self.log.durable));
        if zxid > self.state.behind && self.state.trust != Trust::Damaged {
            self.state.behind = zxid;
            self.trust_dirty = true;
        }
    }

    /// Handles a completed read of the snapshot that is being verified.
    pub(super) fn on_purge_read(
        &mut self,
        ticket: DiskOpId,
        id: u64,
        result: Result<DiskReply, DiskError>,
        ctx: &mut Ctx<'_>,
    ) {
        let Some(PurgeRun { verifying: Some((name, stream, decoder)), .. }) = &mut self.purge.run else { return };
        if !stream.owns(id) {
            return;
        }
        let mut event = stream.on_reply(ticket, super::into_bytes(result), &mut ctx.io);
        let is_missing = matches!(event, StreamEvent::Failed(DiskError::NotFound));
        let verdict = loop {
            match event {
                StreamEvent::Wait => return,
                StreamEvent::Failed(_) => break None,
                StreamEvent::Bytes(bytes, end) => match decoder.feed(&bytes, &mut NullSink) {
                    Err(_) => break None,
                    Ok(()) if end => break core::mem::take(&mut **decoder).finish().ok(),
                    Ok(()) => event = stream.poll(&mut ctx.io),
                },
            }
        };
        let name = name.clone();
        if is_missing && self.files.newest_trusted().is_some_and(|newest| newest.name != name) {
            // Another program has purged it, such as Apache's tool.
            self.files.snaps.retain(|s| s.name != name);
        } else if let Some(snap) = self.files.snaps.iter_mut().find(|s| s.name == name) {
            if let Some(trailer) = verdict {
                snap.trusted = true;
                snap.read = true;
                snap.note_trailer(&trailer);
            } else {
                let text =
                    alloc::format!("{} is corrupt and does not count towards the snapshots to retain", name.name);
                ctx.events.push(DiskEvent::Warning(text));
                snap.keep(&mut ctx.io);
                // A corrupt snapshot must not be sent to learners either.
                snap.trusted = false;
                let zxid = snap.zxid;
                if let Some(purge) = &mut self.purge.run {
                    purge.done_from = zxid;
                }
            }
        }
        if let Some(purge) = &mut self.purge.run {
            purge.verifying = None;
        }
        self.continue_purge(&mut ctx.io);
    }
}
