//! The file `quorate/resolution`: an operator's decision from `quorate members resolve`, which recovery carries out.
//!
//! The file changes only after all other steps are durable, and each step can be repeated, so a crash at any point is
//! harmless. A running server writes the file and recovers again; the offline command writes the same file.

use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::epoch_ends::EpochEnds;
use crate::disk::epochs::{remove, replace, write_epoch, write_state};
use crate::disk::files::{LogPosition, data, name, renamed_snapshot, side};
use crate::disk::frame::{frame_versioned, unframe_versioned};
use crate::disk::io::{Io, Task, TaskOutcome};
use crate::disk::preserve::{KeptBecause, keep_unreadable};
use crate::disk::recover::Recovery;
use crate::disk::scan::Verdict;
use crate::disk::state::{StateRecord, Trust};
use crate::disk::watermark::Mark;
use crate::disk::{Disk, DiskEvent, KEPT_DIR, Phase};
use crate::event::{Dir, DiskOp, Health, Outbox, Resolution};
use crate::ids::{Millis, Position, Sid, Zxid};
use crate::jute::Put as _;
use crate::lineage::{RESOLVED_EPOCH_GAP, put_position, read_position};

const MAGIC: i32 = 0x5152_5253;
const VERSION: i32 = 1;
/// How long other servers act on the choice of this one's history. A later write was not part of the accepted loss.
pub(super) const KEPT_MS: Millis = 600_000;

/// The contents of `quorate/resolution`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Stored {
    /// A decision that recovery has yet to carry out.
    Pending(Resolution),
    /// The local files were set aside, and this server is waiting for the history of the given server.
    Awaiting(Sid, Position),
    /// The file is corrupt.
    Unreadable,
}

fn encode(stored: Stored) -> Vec<u8> {
    let (kind, server, committed) = match stored {
        Stored::Pending(Resolution::Keep) => (1, Sid(0), Position::default()),
        Stored::Pending(Resolution::Follow { server, committed }) => (2, server, committed),
        Stored::Awaiting(server, committed) => (3, server, committed),
        Stored::Unreadable => unreachable!("a corrupt file is never written"),
    };
    frame_versioned(MAGIC, VERSION, |out| {
        out.put_i32(kind);
        out.put_i64(server.0);
        put_position(out, committed);
    })
}

pub(super) fn decode(bytes: &[u8]) -> Option<Stored> {
    let mut r = unframe_versioned(MAGIC, VERSION, bytes)?;
    match (r.i32().ok()?, Sid(r.i64().ok()?), read_position(&mut r)?) {
        (1, ..) => Some(Stored::Pending(Resolution::Keep)),
        (2, server, committed) => Some(Stored::Pending(Resolution::Follow { server, committed })),
        (3, server, committed) => Some(Stored::Awaiting(server, committed)),
        _ => None,
    }
}

/// Returns the name and content of the file in `quorate/` that makes a stopped server carry out `resolution` at its
/// next start.
#[must_use]
pub fn resolution_file(resolution: Resolution) -> (&'static str, Vec<u8>) {
    (name::RESOLUTION, encode(Stored::Pending(resolution)))
}

pub(super) fn write(stored: Stored) -> [Vec<DiskOp>; 2] {
    replace(name::RESOLUTION_TMP, side(name::RESOLUTION), encode(stored))
}

impl Disk {
    /// Stores `resolution`. The next [`Disk::reload`] carries it out.
    pub(crate) fn resolve(&mut self, resolution: Resolution, out: &mut Outbox) {
        if !self.dead {
            let task = Task::new(TaskOutcome::Health).steps(write(Stored::Pending(resolution)));
            self.tasks.push(task, &mut Io { out, jobs: &mut self.jobs });
        }
        if let Phase::Waiting { until } = &mut self.phase {
            *until = self.now;
        }
    }

    /// Returns the server whose history this server is waiting for after setting its own aside, and a committed
    /// transaction of that history.
    pub(crate) fn awaited_history(&self) -> Option<(Sid, Position)> {
        if let Some(Stored::Awaiting(server, committed)) = self.resolution { Some((server, committed)) } else { None }
    }

    /// Returns whether an operator has just chosen this server's history, and it has not begun an epoch since.
    pub(crate) fn is_kept(&self) -> bool {
        self.kept_until.is_some_and(|until| self.now < until) && self.health == Health::Intact
    }

    pub(crate) const fn end_keeping(&mut self) {
        self.kept_until = None;
    }

    /// Returns whether an operator has told recovery to trust what it can read.
    pub(super) fn accepts_loss(&self) -> bool {
        self.resolution == Some(Stored::Pending(Resolution::Keep))
    }

    /// Reads `quorate/resolution`. Returns whether the history is being set aside, after which recovery starts again.
    pub(super) fn read_resolution(&mut self, r: &mut Recovery, io: &mut Io<'_>) -> bool {
        self.resolution = r.small(name::RESOLUTION).map(|bytes| decode(bytes).unwrap_or(Stored::Unreadable));
        if self.is_standalone() {
            // It has no other server to follow. Its log shows every gap, because it stays in one epoch.
            self.resolution.take_if(|stored| *stored != Stored::Pending(Resolution::Keep));
            r.log_start = if self.resolution.is_some() { Zxid::ZERO } else { r.log_start };
        }
        match self.resolution {
            Some(Stored::Pending(Resolution::Follow { server, committed })) => {
                self.set_aside(r, Stored::Awaiting(server, committed), io);
                return true;
            }
            Some(Stored::Unreadable) => r.untrusted = Some("the file quorate/resolution is corrupt".into()),
            _ => {}
        }
        false
    }

    /// Preserves all files in `quorate-kept` and leaves an empty history that counts in quorums.
    fn set_aside(&mut self, r: &Recovery, awaiting: Stored, io: &mut Io<'_>) {
        let (logs, snaps) = (&self.files.logs, &self.files.snaps);
        let names = logs.iter().map(|f| f.first).chain(snaps.iter().map(|s| s.zxid));
        let last = names.chain(r.mark.map(|slot| slot.mark.zxid)).max().unwrap_or_default();
        let history = logs.iter().map(|f| f.name.clone()).chain(snaps.iter().map(|s| s.name.clone()));
        let rest = [data(name::CURRENT_TMP), data(name::ACCEPTED_TMP), side(name::WATERMARK)];
        let members = self.members.take().map(|_| side(name::MEMBERS));
        let mut unlink: Vec<DiskOp> = history.chain(rest).chain(members).map(DiskOp::Unlink).collect();
        unlink.extend([Dir::Log, Dir::Data, Dir::Side].map(DiskOp::FsyncDir));
        // No quorum relies on an observer's accepted epoch, and one from the other history could lock it out.
        // A server with `--join` starts without voters, and may be one.
        let votes = self.cfg.ensemble.as_ref().is_some_and(|e| e.is_voter(self.cfg.sid) || e.voters().next().is_none());
        let accepted = if votes { self.state.accepted } else { 0 };
        self.state =
            StateRecord { accepted, ids: self.state.ids, trust: Trust::Trusted, fresh: true, ..StateRecord::default() };
        let mut steps = vec![self.preserve_resolved(last, None), unlink];
        steps.extend(self.write_epochs());
        steps.extend(write(awaiting));
        self.end_keeping();
        self.carry_out(steps, io);
    }

    /// Truncates the unreadable part of the history and trusts the rest, which ends at `last`. Recovery then starts
    /// again.
    pub(super) fn accept_history(&mut self, r: &Recovery, verdict: &Verdict, last: Zxid, io: &mut Io<'_>) {
        let is_unusable = matches!(verdict, Verdict::Damaged(..)) && last <= Zxid::ZERO;
        let truncate_at = verdict.valid_end().or(is_unusable.then_some(LogPosition::START));
        let mut steps = Vec::new();
        if !matches!(verdict, Verdict::Whole) || r.base.is_none() {
            steps.push(self.preserve_resolved(last, truncate_at));
        }
        self.mark.reset(r.mark, r.has(Dir::Side, name::WATERMARK));
        self.mark.uncommit(last);
        steps.push(self.mark.lower(Mark::default()));
        steps.extend(self.clear_damage(truncate_at, last));
        // The next start would again find these snapshots, which cannot be read, and which the log does not replace.
        let renamed = r.names(Dir::Data).filter(|name| renamed_snapshot(name).is_some_and(|zxid| zxid > last));
        let unread = self.files.snaps.iter().filter(|_| r.base.is_none()).map(|snap| snap.name.clone());
        for file in renamed.map(data).chain(unread) {
            steps.extend([vec![keep_unreadable(&file)], vec![DiskOp::Unlink(file)]]);
        }
        steps.push(vec![DiskOp::FsyncDir(Dir::Data)]);
        let mut base = r.base.map(|i| self.files.snaps[i].zxid);
        let mut last = last;
        if let Some(i) = r.base.filter(|i| self.files.snaps[*i].end > last) {
            // Under its present name, the snapshot would show at every start that the log is incomplete.
            last = self.files.snaps[i].end;
            base = Some(last);
            steps.push(self.rename_to_end(i, false));
        }
        let state = &mut self.state;
        state.trust = Trust::Trusted;
        state.fresh = base.is_none();
        state.ends = EpochEnds::default();
        state.behind = state.behind.min(base.unwrap_or_default());
        state.current = r.current.unwrap_or_default().max(last.epoch());
        state.accepted = (state.accepted.max(state.current) + RESOLVED_EPOCH_GAP).min(i32::MAX.into());
        steps.extend(self.write_epochs());
        steps.push(remove(name::RESOLUTION));
        self.kept_until = Some(Millis::MAX);
        self.carry_out(steps, io);
    }

    fn preserve_resolved(&mut self, last: Zxid, truncate_at: Option<LogPosition>) -> Vec<DiskOp> {
        let set = KeptBecause::Resolved.set_name(self.wall, last);
        if self.holds_history() {
            let text = format!("members resolve: keeping the previous logs and snapshots in {KEPT_DIR}/{set}");
            self.late.push(DiskEvent::Warning(text));
        }
        self.preserve_ops(&set, truncate_at)
    }

    /// Returns the steps that write the state record, and a member's epoch files.
    pub(super) fn write_epochs(&self) -> impl Iterator<Item = Vec<DiskOp>> + use<> {
        let accepted = write_epoch(name::ACCEPTED_TMP, name::ACCEPTED, self.state.accepted);
        let current = write_epoch(name::CURRENT_NEW, name::CURRENT, self.state.current);
        let files = (!self.is_standalone()).then(|| current.into_iter().chain(accepted));
        write_state(&self.state).into_iter().chain(files.into_iter().flatten())
    }

    fn carry_out(&mut self, steps: Vec<Vec<DiskOp>>, io: &mut Io<'_>) {
        // The file that was read may be in the page cache only. Nothing is removed before it is durable.
        let task = Task::new(TaskOutcome::Resumed).step(vec![DiskOp::FsyncDir(Dir::Base), DiskOp::FsyncDir(Dir::Side)]);
        self.tasks.push(task.steps(steps), io);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_stays_readable() {
        let awaited = Position { zxid: Zxid::new(3, 4), origin: Some(7) };
        let sample = include_bytes!("../../tests/vectors/side-files/resolution-1");
        assert_eq!(decode(sample), Some(Stored::Awaiting(Sid(2), awaited)));
        assert_eq!(decode(&sample[..sample.len() - 1]), None);
    }
}
