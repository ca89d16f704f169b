//! A server's recent role changes and notable events, which the console shows to operators (docs/console.md#ensemble).

use std::collections::VecDeque;

use quorate_core::event::{Event, Role, SyncKind};
use quorate_core::ids::{Epoch, Millis, Now, Zxid};
use serde::{Deserialize, Serialize};

/// The maximum number of role changes, and of events, that are kept.
const ENTRIES_MAX: usize = 200;
/// An fsync that takes longer than this many ms is recorded as an event.
const SLOW_FSYNC_MS: Millis = 1000;
/// Slow fsyncs within this many ms of the first one are merged into one event.
const FSYNC_MERGE_WINDOW_MS: Millis = 600_000;

/// A period during which the server had one role. It lasts until the next period starts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RolePeriod {
    /// The start of the period, in ms since the Unix epoch.
    pub since: Millis,
    /// The role, as `srvr` prints it after `Mode:`.
    pub role: String,
    /// The leader's epoch, or 0 while it is unknown.
    pub epoch: Epoch,
}

/// A notable event on a server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryEntry {
    /// The time of the event, in ms since the Unix epoch.
    pub at: Millis,
    /// A description of the event, to be shown after the server's name.
    pub text: String,
    /// If the event is a slow fsync, the number of further slow fsyncs that were merged into it.
    pub fsyncs: Option<u32>,
}

/// A server's recent role changes and notable events.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct History {
    /// The server's roles, oldest first.
    pub stays: VecDeque<RolePeriod>,
    /// The notable events, oldest first.
    pub moments: VecDeque<HistoryEntry>,
    /// The duration of the last election in ms.
    #[serde(skip)]
    election: Option<Millis>,
}

fn push_bounded<T>(all: &mut VecDeque<T>, one: T) {
    if all.len() == ENTRIES_MAX {
        all.pop_front();
    }
    all.push_back(one);
}

impl History {
    fn record(&mut self, now: Now, text: impl Into<String>) {
        push_bounded(&mut self.moments, HistoryEntry { at: now.wall_ms, text: text.into(), fsyncs: None });
    }

    /// Records the event if it is a role change or of interest to operators.
    pub fn observe(&mut self, now: Now, event: &Event) {
        match event {
            Event::RoleChanged { role, epoch } => self.record_role_change(now, *role, *epoch),
            Event::Elected { took_ms, .. } => self.election = Some(*took_ms),
            Event::Established { epoch, .. } => {
                self.set_epoch(*epoch);
                let took = self.election.take().map(|ms| format!(". The election took {ms} ms")).unwrap_or_default();
                self.record(now, format!("became the leader in epoch {epoch}{took}"));
            }
            Event::UpToDate { epoch, .. } => self.set_epoch(*epoch),
            Event::Recovered { last_logged, .. } => {
                let log = if *last_logged == Zxid::ZERO {
                    "an empty log".to_owned()
                } else {
                    format!("a log up to {last_logged}")
                };
                self.record(now, format!("started with {log}"));
            }
            Event::SyncChosen { learner, kind: SyncKind::Snap, .. } => {
                self.record(now, format!("sent a full snapshot to s{learner}, which was too far behind"));
            }
            Event::SyncChosen { learner, kind: SyncKind::Trunc, .. } => {
                self.record(now, format!("told s{learner} to truncate uncommitted transactions"));
            }
            Event::SnapshotTaken { bytes, took_ms, .. } => {
                self.record(now, format!("took a snapshot in {took_ms} ms, {:.1} MB", *bytes as f64 / 1e6));
            }
            Event::DigestMismatch { zxid, .. } => {
                self.record(now, format!("found that its tree digest differs from the leader’s at {zxid}"));
            }
            Event::FsyncTook(ms) if *ms > SLOW_FSYNC_MS => self.slow_fsync(now, *ms),
            Event::Warning(text) => self.record(now, format!("logged a warning: {text}")),
            _ => {}
        }
    }

    fn record_role_change(&mut self, now: Now, role: Role, epoch: Epoch) {
        let was = self.stays.back().map(|stay| stay.role.clone());
        match role {
            Role::Looking if was.as_deref() == Some(Role::Leading.name()) => {
                self.record(now, "stepped down: it lost its quorum, or another server became the leader");
            }
            Role::Looking if was.as_deref().is_some_and(|was| was != Role::Recovering.name()) => {
                self.record(now, "lost its leader and started an election");
            }
            Role::ReadOnly => self.record(now, "has no quorum and serves only reads"),
            Role::Standalone => self.record(now, "is ready in standalone mode"),
            _ => {}
        }
        push_bounded(&mut self.stays, RolePeriod { since: now.wall_ms, role: role.name().to_owned(), epoch });
    }

    /// Sets the epoch of the current role. A server learns the epoch only after its role has changed.
    fn set_epoch(&mut self, epoch: Epoch) {
        if let Some(stay) = self.stays.back_mut() {
            stay.epoch = epoch;
        }
    }

    fn slow_fsync(&mut self, now: Now, ms: Millis) {
        let last =
            self.moments.iter_mut().rev().find(|m| m.fsyncs.is_some() && now.wall_ms - m.at < FSYNC_MERGE_WINDOW_MS);
        if let Some(HistoryEntry { fsyncs: Some(more), .. }) = last {
            *more += 1;
            return;
        }
        let text = format!("waited {ms} ms for an fsync of its transaction log");
        push_bounded(&mut self.moments, HistoryEntry { at: now.wall_ms, text, fsyncs: Some(0) });
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::ids::Sid;

    use super::*;

    #[test]
    fn records_leadership_changes_and_merges_slow_fsyncs() {
        let mut history = History::default();
        let mut at = 0;
        let mut observe = |event| {
            at += 1000;
            history.observe(Now { mono_ms: at, wall_ms: at }, &event);
        };
        observe(Event::RoleChanged { role: Role::Looking, epoch: 0 });
        observe(Event::RoleChanged { role: Role::Leading, epoch: 0 });
        observe(Event::Elected { leader: Sid(1), took_ms: 212 });
        observe(Event::Established { epoch: 7, last_logged: Zxid(1) });
        (0..3).for_each(|_| observe(Event::FsyncTook(1204)));
        observe(Event::FsyncTook(20));
        observe(Event::RoleChanged { role: Role::Looking, epoch: 0 });
        let entries: Vec<_> = history.moments.iter().map(|m| (&*m.text, m.fsyncs)).collect();
        assert_eq!(
            entries,
            [
                ("became the leader in epoch 7. The election took 212 ms", None),
                ("waited 1204 ms for an fsync of its transaction log", Some(2)),
                ("stepped down: it lost its quorum, or another server became the leader", None),
            ]
        );
        let stays: Vec<_> = history.stays.iter().map(|s| (&*s.role, s.epoch)).collect();
        assert_eq!(stays, [("looking", 0), ("leader", 7), ("looking", 0)]);
    }

    #[test]
    fn history_is_bounded() {
        let mut history = History::default();
        (0..1000).for_each(|i| history.observe(Now { mono_ms: i, wall_ms: i }, &Event::Warning(i.to_string())));
        assert_eq!((history.moments.len(), &*history.moments[0].text), (ENTRIES_MAX, "logged a warning: 800"));
    }
}
