//! Runs a backup of servers that have another history into a copy of the destination (docs/protocol/backup.md 3).

use quorate_core::backup::{Cursor, ErrorKind, Event, Failure, Frame, Job, Request, Status};
use quorate_core::ids::{Now, Position, Zxid};
use quorate_core::lineage::Lineage;
use quorate_core::wire::txnlog::Record;
use serde_json::json;

use super::store::SimStore;
use super::{Backup, fails};
use crate::check::Checked;

type Feed = Vec<Result<Frame, Failure>>;

fn status(lineage: Lineage) -> Result<Frame, Failure> {
    Ok(Frame::Status(Status { committed: lineage.last().zxid, digest: 1, time: 0, lineage }))
}

fn transaction(zxid: Zxid) -> Result<Frame, Failure> {
    Ok(Frame::Transaction(Record { zxid, payload: crate::spec::initial::record(zxid) }))
}

/// Returns the lineage that knows only the epochs with these ends.
fn lineage(ends: &[Position]) -> Lineage {
    serde_json::from_value(json!({"complete_from": ends[0].zxid.epoch(), "ends": ends})).expect("these are its fields")
}

/// Returns the feeds that do not continue a backup, each with whether it is known to have diverged.
fn feeds(cursor: &Cursor) -> Vec<(Feed, bool)> {
    let stored = serde_json::to_value(cursor).expect("a cursor is stored as JSON");
    let own: Lineage = serde_json::from_value(stored["lineage"].clone()).expect("a cursor has a lineage");
    let (end, origin) = (cursor.zxid, own.last().origin);
    let later = Position { zxid: Zxid::new(end.epoch() + 3, 7), origin: None };
    let (unknown, purged) = (|zxid| status(Lineage::starting_at(zxid)), || Err(Failure::Unavailable(String::new())));
    let mut feeds = vec![
        // Ensembles that came from ZooKeeper, whose zxids merely fit.
        (vec![unknown(later.zxid), purged()], false),
        (vec![unknown(end.next()), transaction(end.next())], false),
        (vec![unknown(end.next()), transaction(end), transaction(end.next())], false),
        (vec![unknown(end)], !stored["digest"].is_null()),
        // Another ensemble that has used the same epoch.
        (vec![status(Lineage::restored(end.next(), 1)), purged()], origin.is_some()),
    ];
    if end.counter() > 1 {
        // The same ensemble, after it has lost the backup's last transaction.
        feeds.push((vec![status(lineage(&[Position { zxid: Zxid(end.0 - 1), origin }, later])), purged()], true));
    }
    if !stored["digest"].is_null() {
        // A copy of the ensemble that has another tree at the same zxid.
        feeds.push((vec![status(own)], true));
    }
    feeds
}

impl Backup {
    /// Checks that each such run is refused for the right reason, and changes nothing.
    pub(super) fn check_foreign_ensembles(&self, original: &SimStore, cursor: Option<&Cursor>) -> Checked {
        // Every history continues the empty one.
        let Some(cursor) = cursor.filter(|cursor| cursor.zxid > Zxid::ZERO) else { return Ok(()) };
        for (feed, has_diverged) in feeds(cursor) {
            let (store, mut settings) = (original.without_faults(), self.settings.clone());
            (settings.keep, settings.new_history) = (Some(1), false);
            settings.servers.truncate(1);
            let (mut job, mut events, mut requests) = (Job::new(settings, Now::default()), Vec::new(), Vec::new());
            let result = (0..10_000).step_by(100).find_map(|mono_ms| {
                let event = events.pop().unwrap_or(Event::Tick);
                let result = job.step(Now { mono_ms, wall_ms: mono_ms }, &store, event, &mut requests);
                if requests.drain(..).any(|request| matches!(request, Request::Feed { .. })) {
                    events = feed.iter().rev().cloned().map(Event::Frame).collect();
                }
                result
            });
            let expected = if has_diverged { ErrorKind::Diverged } else { ErrorKind::Unproved };
            if !matches!(&result, Some(Err(error)) if error.kind == expected) || store.files() != original.files() {
                return fails("does not refuse another ensemble's run untouched", format!("{feed:?} gives {result:?}"));
            }
        }
        Ok(())
    }
}
