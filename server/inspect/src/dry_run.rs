//! Runs a server's own storage code on its files, while the caller decides which operations really happen.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::config::PeerConfig;
use quorate_core::disk::{Disk, DiskEvent, RecoverySink};
use quorate_core::error::DiskError;
use quorate_core::event::{Action, Dir, DiskOp, DiskReply, Halt, Outbox};
use quorate_core::ids::{DiskOpId, Now, SessionId, Zxid};
use quorate_core::wire::records::{Acl, StatPersisted};
use quorate_core::wire::snapshot::SnapSink;
use quorate_core::wire::txn::decode_record;

use crate::{Result, SinkResult};

/// The storage of a server that has just started. It builds no tree.
pub(crate) struct DryRun {
    disk: Disk,
    outbox: Outbox,
    queue: VecDeque<(DiskOpId, DiskOp)>,
    has_listed: bool,
}

impl DryRun {
    pub(crate) fn start(config: &PeerConfig) -> Self {
        let (mut disk, mut outbox) = (Disk::new(config), Outbox::new());
        disk.start(&mut outbox);
        Self { disk, outbox, queue: VecDeque::new(), has_listed: false }
    }

    /// Returns the next operation, unless all are complete. Fails if recovery starts again, because it would then
    /// expect to find what it has written.
    pub(crate) fn next_op(&mut self) -> Result<Option<(DiskOpId, DiskOp)>> {
        for action in self.outbox.actions() {
            if let Action::Disk { ticket, op, .. } = action {
                self.queue.push_back((*ticket, op.clone()));
            }
        }
        self.outbox.clear();
        let next = self.queue.pop_front();
        if matches!(next, Some((_, DiskOp::List(Dir::Data)))) && std::mem::replace(&mut self.has_listed, true) {
            return Err("the server must first finish a sync, a restore or `quorate members resolve`".into());
        }
        Ok(next)
    }

    /// Completes an operation, and returns the resulting events. Fails if the server would exit or wait.
    pub(crate) fn complete(
        &mut self,
        ticket: DiskOpId,
        reply: std::result::Result<DiskReply, DiskError>,
    ) -> Result<Vec<DiskEvent>> {
        let mut events = Vec::new();
        self.disk.on_disk(Now::default(), ticket, reply, &mut Discard, &mut self.outbox, &mut events);
        for event in &events {
            if let DiskEvent::Fatal(Halt::BadData(why) | Halt::Disk(why)) | DiskEvent::Error(why) = event {
                return Err(why.clone());
            }
        }
        Ok(events)
    }
}

/// Accepts what recovery reads, and builds no tree.
struct Discard;

impl SnapSink for Discard {
    fn session(&mut self, _: SessionId, _: i32) -> SinkResult {
        Ok(())
    }
    fn acl(&mut self, _: i64, _: Vec<Acl<'_>>) -> SinkResult {
        Ok(())
    }
    fn node(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: &StatPersisted) -> SinkResult {
        Ok(())
    }
}

impl RecoverySink for Discard {
    fn begin_snapshot(&mut self, _: Zxid) {}
    fn end_snapshot(&mut self, _: Zxid, digest: Option<u64>) -> u64 {
        digest.unwrap_or_default()
    }
    fn begin_empty(&mut self) {}
    fn record(&mut self, _: Zxid, payload: Bytes) -> Result<()> {
        decode_record(&payload).map(drop).map_err(|e| e.to_string())
    }
}
