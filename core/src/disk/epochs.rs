//! Writes `acceptedEpoch` and `currentEpoch`, keeping ZooKeeper's two files consistent with the state record
//! (docs/protocol/quorum.md 15, ZOOKEEPER-1653 and related bugs).
//!
//! The state record is durable before `currentEpoch` is renamed into place. If that file is ahead of the record,
//! ZooKeeper has therefore run since. `acceptedEpoch` needs no such order, because recovery takes the higher value.

use alloc::string::ToString as _;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::Disk;
use crate::disk::files::{data, name, side};
use crate::disk::io::{Io, Task, TaskOutcome};
use crate::disk::state::StateRecord;
use crate::event::{Dir, DiskOp, FileName, Outbox};
use crate::ids::Epoch;
use crate::mutant::plant;

/// The durable values of both epochs.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Epochs {
    /// The accepted epoch. This server never follows a leader of an earlier epoch.
    pub(super) accepted: Epoch,
    /// The epoch of the last leader that this server synced with.
    pub(super) current: Epoch,
}

/// Returns the operations that create a small file, write `bytes` to it and sync it.
pub(super) fn write_small(file: &FileName, bytes: Vec<u8>) -> Vec<DiskOp> {
    let write = DiskOp::WriteAt(file.clone(), 0, Bytes::from(bytes));
    vec![DiskOp::Create(file.clone()), write, DiskOp::Fsync(file.clone())]
}

/// Returns the two steps that atomically replace a small file, by way of the name `tmp`.
pub(super) fn replace(tmp: &str, file: FileName, bytes: Vec<u8>) -> [Vec<DiskOp>; 2] {
    let (dir, tmp) = (file.dir, FileName::new(file.dir, tmp));
    [write_small(&tmp, bytes), vec![DiskOp::Rename(tmp, file), DiskOp::FsyncDir(dir)]]
}

/// Returns the step that removes a file in `quorate/`.
pub(super) fn remove(file: &str) -> Vec<DiskOp> {
    vec![DiskOp::Unlink(side(file)), DiskOp::FsyncDir(Dir::Side)]
}

pub(super) fn write_state(state: &StateRecord) -> [Vec<DiskOp>; 2] {
    replace(name::STATE_TMP, side(name::STATE), state.encode())
}

pub(super) fn write_epoch(tmp: &str, file: &str, epoch: Epoch) -> [Vec<DiskOp>; 2] {
    replace(tmp, data(file), epoch.to_string().into_bytes())
}

/// Parses an epoch file as ZooKeeper does: the first line is a decimal number. The epoch must fit in 31 bits.
pub(super) fn parse(bytes: &[u8]) -> Option<Epoch> {
    let text = core::str::from_utf8(bytes).ok()?;
    let number: Epoch = text.lines().next()?.trim().parse().ok()?;
    (0..=i64::from(i32::MAX)).contains(&number).then_some(number)
}

impl Disk {
    fn epoch_task(&mut self, tmp: &str, file: &str, epoch: Epoch, done: TaskOutcome, io: &mut Io<'_>) {
        let [mut write, mut rename_state] = write_state(&self.state);
        // As in ZooKeeper, only members of an ensemble have epoch files. They show that the data has been shared.
        let is_member = self.cfg.ensemble.is_some();
        let [write_java, mut rename_java] = if is_member { write_epoch(tmp, file, epoch) } else { Default::default() };
        if is_member && file == name::CURRENT {
            rename_java.push(DiskOp::Unlink(data(name::CURRENT_TMP)));
        }
        write.extend(write_java);
        plant!(self.cfg.mutants, EpochFileNamedBeforeContentIsDurable =>
            write.retain(|op| !matches!(op, DiskOp::Fsync(_))));
        let mut task = Task::new(done);
        // An election waits for these fsyncs, so a member of an ensemble runs them on both lanes at once.
        if is_member {
            task.split_steps = 1;
            if file == name::ACCEPTED {
                task.split_steps = 2;
                rename_state.append(&mut rename_java);
            }
        }
        task = task.step(write).step(rename_state).step(rename_java);
        if matches!(done, TaskOutcome::Current(_)) && self.resolution.take().is_some() {
            // The awaited history is durable by now.
            task = task.step(remove(name::RESOLUTION));
        }
        self.tasks.push(task, io);
    }

    /// Durably raises `acceptedEpoch`, so that this server never follows a leader of an earlier epoch. The value is
    /// never lowered. [`super::DiskEvent::AcceptedDurable`] follows.
    pub fn write_accepted(&mut self, epoch: Epoch, out: &mut Outbox) {
        if self.dead {
            return;
        }
        self.state.accepted = self.state.accepted.max(epoch);
        let (file, accepted) = (name::ACCEPTED, self.state.accepted);
        plant!(self.cfg.mutants, PromiseInCurrentEpochFile => let file = name::CURRENT);
        self.with_io(out, |disk, io| {
            disk.epoch_task(name::ACCEPTED_TMP, file, accepted, TaskOutcome::Accepted(accepted), io)
        });
    }

    /// Durably records that the log is about to receive transactions of `epoch`, which allows recovery to raise
    /// `currentEpoch` to it. [`super::DiskEvent::IntentDurable`] follows.
    ///
    /// An interrupted sync may have left a log that depends on the previous intent. The intent is therefore replaced
    /// atomically, and never by an epoch below that of the last logged transaction.
    pub fn write_intent(&mut self, epoch: Epoch, out: &mut Outbox) {
        if self.dead {
            return;
        }
        let task = Task::new(TaskOutcome::Intent(epoch)).steps(self.begin_refill());
        self.intent = epoch.max(self.log.last.epoch());
        let task = task.steps(write_epoch(name::INTENT_NEW, name::CURRENT_TMP, self.intent));
        self.tasks.push(task, &mut Io { out, jobs: &mut self.jobs });
    }

    /// Returns the intent, if an unfinished sync has left a log that recovery accepts only with it.
    pub(super) fn needed_intent(&self) -> Option<Epoch> {
        Some(self.intent).filter(|intent| self.log.last.epoch().min(*intent) > self.state.current)
    }

    /// Durably records that this server has synced with the leader of `epoch`. [`super::DiskEvent::CurrentDurable`]
    /// follows.
    pub fn write_current(&mut self, epoch: Epoch, out: &mut Outbox) {
        if self.dead {
            return;
        }
        self.with_io(out, Self::record_damage);
        self.end_keeping();
        self.state.current = self.state.current.max(epoch);
        // The accepted epoch must never be lower than the current epoch.
        self.state.accepted = self.state.accepted.max(epoch);
        self.state.ends = self.log.durable_ends();
        let (current, done) = (self.state.current, TaskOutcome::Current(self.state.current));
        self.with_io(out, |disk, io| disk.epoch_task(name::CURRENT_NEW, name::CURRENT, current, done, io));
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn parses_epochs_in_zookeeper_format() {
        assert_eq!(parse(b"4"), Some(4));
        assert_eq!(parse(b"17\n"), Some(17));
        for bad in [&b""[..], b"-1", b"x", b"4294967296", b"\xff", b"1 2"] {
            assert_eq!(parse(bad), None);
        }
    }
}
