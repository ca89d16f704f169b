//! How a running server's trust in its files changes. A lower trust is durable before the files stop showing why.

use alloc::vec::Vec;

use crate::disk::Disk;
use crate::disk::epochs::write_state;
use crate::disk::io::{Io, Task, TaskOutcome};
use crate::disk::state::Trust;
use crate::event::{DiskOp, Health};
use crate::mutant::plant;

impl Disk {
    /// Records the damage that recovery has found, because a sync is about to change the files.
    pub(super) fn record_damage(&mut self, io: &mut Io<'_>) {
        self.log_end = None;
        if self.health == Health::Damaged && self.state.trust != Trust::Damaged {
            self.become_damaged(TaskOutcome::Health, io);
        }
    }

    pub(super) fn become_damaged(&mut self, done: TaskOutcome, io: &mut Io<'_>) {
        (self.health, self.state.trust) = (Health::Damaged, Trust::Damaged);
        self.tasks.push(Task::new(done).steps(write_state(&self.state)), io);
    }

    /// Returns the steps that precede the first records of a sync. This server may have acknowledged them before it
    /// lost its files, so a part of them must not count as complete after a crash.
    pub(super) fn begin_refill(&mut self) -> Vec<Vec<DiskOp>> {
        plant!(self.cfg.mutants, HalfHistoryAfterWipeCountsAsWhole => return Vec::new());
        if self.health == Health::Intact || self.state.trust != Trust::Unknown {
            return Vec::new();
        }
        self.state.trust = if self.health == Health::Damaged { Trust::Damaged } else { Trust::Doubtful };
        write_state(&self.state).into()
    }

    /// Notes that the watermark does not cover a new log yet, so recovery could not tell whether that is complete.
    pub(super) fn doubt_log_end(&mut self) {
        self.state.trust = if self.state.trust == Trust::Damaged { Trust::Damaged } else { Trust::Doubtful };
    }

    /// Marks the disk as intact, because this server has durably synced with a leader. The next [`Disk::flush`]
    /// persists the change.
    pub fn synchronised(&mut self) {
        if self.health != Health::Intact || matches!(self.state.trust, Trust::Damaged | Trust::Doubtful) {
            (self.health, self.damage, self.log_end) = (Health::Intact, None, None);
            (self.state.trust, self.state.ends) = (Trust::Trusted, self.log.durable_ends());
            self.trust_dirty = true;
        }
    }
}
