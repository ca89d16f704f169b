//! What a server process has in its log and its epoch files, according to its events, whatever its role.

use std::collections::VecDeque;

use quorate_core::error::DiskError;
use quorate_core::event::{AdminCommand, Dir, DiskOp, Event, Input, LinkEvent};
use quorate_core::ids::{Epoch, Millis, Zxid};
use quorate_core::knob::Knobs;
use quorate_core::peer::Peer;

/// The input that a server is handling.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CurrentInput {
    /// The inputs of a process are numbered from 1.
    pub(super) number: u64,
    /// The server's monotonic clock.
    pub(super) ms: Millis,
    /// Whether the input is certain to run the timers that are due. Completed writes may skip them.
    pub(super) runs_timers: bool,
    pub(super) is_tick: bool,
    /// Whether the input concerns replication, and has yet to be settled.
    pub(super) is_open: bool,
}

/// A write to the transaction log that is in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogWrite {
    pub(super) since: Millis,
    pub(super) last: Zxid,
}

#[derive(Debug, Default)]
pub(super) struct Replica {
    pub(super) knobs: Knobs,
    pub(super) input: CurrentInput,
    /// The durable accepted epoch.
    pub(super) accepted: Epoch,
    /// The durable current epoch.
    pub(super) current: Epoch,
    /// The highest accepted epoch that learners have reported to this process.
    pub(super) highest_reported: Epoch,
    pub(super) logged: Zxid,
    pub(super) durable: Zxid,
    pub(super) applied: Zxid,
    pub(super) write: Option<LogWrite>,
    /// Whether a log was installed with a snapshot, and has yet to be reported as durable.
    pub(super) has_installed_log: bool,
    /// When the last disk operation completed.
    pub(super) disk_ms: Millis,
    /// Whether the server has served clients with its present tree, which is therefore known to be committed.
    pub(super) has_served: bool,
    /// Whether its present tree has failed a digest check.
    pub(super) has_diverged: bool,
    /// Whether a disk operation has failed, other than for a missing file.
    pub(super) has_disk_errors: bool,
    /// Whether it was told to shut down.
    pub(super) is_stopping: bool,
}

impl Replica {
    pub(super) fn on_input(&mut self, input: &Input<'_>, ms: Millis) {
        let runs_timers = !matches!(input, Input::Disk { .. } | Input::Link { event: LinkEvent::Drained(_), .. });
        let is_tick = matches!(input, Input::Tick);
        self.input = CurrentInput { number: self.input.number + 1, ms, runs_timers, is_tick, is_open: false };
        match input {
            Input::Disk { result, .. } => {
                self.disk_ms = ms;
                self.has_disk_errors |= result.as_ref().is_err_and(|error| *error != DiskError::NotFound);
            }
            Input::Admin(AdminCommand::Shutdown) => self.is_stopping = true,
            _ => {}
        }
    }

    pub(super) fn on_event(&mut self, event: &Event, peer: &Peer) {
        match *event {
            Event::Recovered { last_logged, applied, accepted_epoch, current_epoch, .. } => {
                (self.accepted, self.current) = (accepted_epoch, current_epoch);
                (self.logged, self.durable, self.applied, self.write) = (last_logged, last_logged, applied, None);
                self.has_served = false;
                self.has_installed_log = false;
            }
            // A server votes only when its log is idle.
            Event::Elected { .. } => {
                (self.logged, self.durable, self.write) = (peer.logged_zxid(), peer.logged_zxid(), None);
            }
            Event::EpochAccepted(epoch) => self.accepted = self.accepted.max(epoch),
            Event::EpochCurrent(epoch) => {
                (self.accepted, self.current) = (self.accepted.max(epoch), self.current.max(epoch));
            }
            Event::Logged { zxid, .. } => (self.logged, self.durable) = (zxid, self.durable.min(self.logged)),
            // A write that was in flight when a snapshot replaced the log makes nothing of the new history durable.
            Event::Durable(zxid) if self.write.is_some() => (self.durable, self.write) = (zxid, None),
            Event::Durable(zxid) if self.has_installed_log => (self.durable, self.has_installed_log) = (zxid, false),
            Event::Applied { zxid, .. } => self.applied = zxid,
            Event::Truncated(zxid) => (self.logged, self.durable) = (zxid, zxid),
            Event::TreeReplaced { zxid, .. } => {
                (self.logged, self.durable, self.applied, self.write) = (zxid, zxid, zxid, None);
                (self.has_served, self.has_diverged) = (false, false);
            }
            Event::UpToDate { .. } | Event::Established { .. } => self.has_served |= peer.serving(),
            Event::DigestMismatch { .. } => self.has_diverged = true,
            _ => {}
        }
    }

    pub(super) fn on_disk_op(&mut self, op: &DiskOp) {
        self.has_installed_log |= matches!(op, DiskOp::Rename(_, file) if file.dir == Dir::Log);
        // After a repair, a write that has failed is issued again.
        if let DiskOp::WriteAt(file, ..) = op
            && self.write.is_none_or(|write| write.since < self.input.ms)
            && self.durable < self.logged
            && file.dir == Dir::Log
            && file.name.starts_with("log.")
        {
            self.write = Some(LogWrite { since: self.input.ms, last: self.logged });
        }
    }
}

/// The transactions that a server must keep in memory until they are both applied and durable.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    sizes: VecDeque<(Zxid, usize)>,
    pub(super) bytes: usize,
}

impl Waiting {
    pub(super) fn push(&mut self, zxid: Zxid, bytes: usize) {
        self.sizes.push_back((zxid, bytes));
        self.bytes += bytes;
    }

    pub(super) fn release(&mut self, until: Zxid) {
        let count = self.sizes.partition_point(|(zxid, _)| *zxid <= until);
        self.bytes -= self.sizes.drain(..count).map(|(_, bytes)| bytes).sum::<usize>();
    }
}
