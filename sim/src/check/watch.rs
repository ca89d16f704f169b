//! Checks watches. C4: an event arrives before any reply that shows the change. C5: every event has a watch, and no
//! event is missing, duplicated or out of order.
//!
//! Each change computes the expected events, each received event must be expected, and no reply may show a change whose
//! event is outstanding. The cost is proportional to the number of watches on the changed path.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use quorate_core::ids::Zxid;
use quorate_core::wire::client::EventKind;
use quorate_core::wire::records::{Acl, Id, perm};

use super::{Checked, broken, broken_by};
use crate::base::bisect::partition_point_from_end;
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::model::{Change, Model, parent_of, permits};

/// The kind of a watch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Mode {
    /// One-shot, from getData and exists.
    Data,
    /// One-shot, from getChildren.
    Child,
    /// Set by addWatch with mode 0.
    Persistent,
    /// Set by addWatch with mode 1.
    Recursive,
}

impl Mode {
    const fn is_one_shot(self) -> bool {
        matches!(self, Self::Data | Self::Child)
    }
}

/// Returns the modes selected by a watcher type of checkWatches or removeWatches, or `None` for an unknown type
/// (docs/protocol/client.md 7.5).
pub(super) fn modes_of(kind: i32) -> Option<&'static [Mode]> {
    Some(match kind {
        1 => &[Mode::Child],
        2 => &[Mode::Data],
        3 => &[Mode::Data, Mode::Child, Mode::Persistent, Mode::Recursive],
        4 => &[Mode::Persistent],
        5 => &[Mode::Recursive],
        _ => return None,
    })
}

/// The position of an event on its connection: the zxid, the index of the change in its transaction, and 1 for the
/// event on the parent (otherwise 0).
type EventPosition = (Zxid, u32, u8);

/// A watched path and the kind of watch.
type Watch = (Rc<str>, Mode);

/// An event that a connection should receive.
#[derive(Clone, PartialEq, Debug)]
struct ExpectedEvent {
    position: EventPosition,
    kind: EventKind,
    path: Rc<str>,
    /// Whether the order of events within the transaction is defined.
    ordered: bool,
    /// The ACL that determines who may receive the event.
    acl: Rc<[Acl<'static>]>,
    /// Whether the identities that the server had confirmed at that time grant READ, so the event is mandatory.
    sure: bool,
    /// The watches that trigger the event.
    by: Vec<Watch>,
}

impl ExpectedEvent {
    fn describe(&self) -> String {
        let may = if self.sure { "" } else { " (if the ACL allows it)" };
        format!("{:?} on {} at {}{may}", self.kind, self.path, self.position.0)
    }
}

#[derive(Clone, Debug)]
struct ConnWatches {
    /// The expected events, sorted by position.
    due: VecDeque<ExpectedEvent>,
    /// Zxid of the newest event received.
    newest: Zxid,
    paths: BTreeSet<Rc<str>>,
    /// One-shot watches that have fired at a zxid which the client may not know yet.
    fired: Vec<(Watch, Zxid)>,
    /// The identities that the server is known to have accepted.
    sure: Rc<[Id<'static>]>,
    /// The identities that the client has sent, confirmed or not.
    sent_ids: Rc<[Id<'static>]>,
}

impl ConnWatches {
    fn expect(&mut self, change: &Change, (kind, part, acl): Fired<'_>, by: Watch) {
        let position = (change.zxid, change.number, part);
        let i = partition_point_from_end(&self.due, |d| d.position < position);
        if let Some(there) = self.due.get_mut(i).filter(|d| d.position == position) {
            if !there.by.contains(&by) {
                there.by.push(by);
            }
            return;
        }
        let path = match kind {
            EventKind::ChildrenChanged => parent_of(&change.path).unwrap_or("/").into(),
            _ => change.path.clone(),
        };
        let sure = permits(acl, perm::READ, &self.sure);
        self.due.insert(
            i,
            ExpectedEvent {
                position,
                kind,
                path,
                ordered: change.ordered,
                acl: acl.clone(),
                sure,
                by: Vec::from([by]),
            },
        );
    }
}

/// The watches of all connections.
#[derive(Clone, Debug, Default)]
pub(super) struct Watches {
    at: BTreeMap<Rc<str>, BTreeSet<(u64, Mode)>>,
    owed: BTreeMap<u64, ConnWatches>,
    recursive: usize,
}

impl Watches {
    pub(super) fn open(&mut self, conn: u64, ids: Rc<[Id<'static>]>) {
        let owed = ConnWatches {
            due: VecDeque::new(),
            newest: Zxid::ZERO,
            paths: BTreeSet::new(),
            fired: Vec::new(),
            sure: ids.clone(),
            sent_ids: ids,
        };
        self.owed.insert(conn, owed);
    }

    pub(super) fn close(&mut self, conn: u64) {
        let Some(owed) = self.owed.remove(&conn) else { return };
        for path in owed.paths {
            for mode in [Mode::Data, Mode::Child, Mode::Persistent, Mode::Recursive] {
                self.take(conn, &path, mode);
            }
        }
    }

    /// Records the identities that the client has sent on this connection.
    pub(super) fn set_sent_ids(&mut self, conn: u64, ids: Rc<[Id<'static>]>) {
        if let Some(owed) = self.owed.get_mut(&conn) {
            owed.sent_ids = ids;
        }
    }

    /// Forgets one watch. Returns whether it was there.
    fn take(&mut self, conn: u64, path: &str, mode: Mode) -> bool {
        let Some(set) = self.at.get_mut(path) else { return false };
        let there = set.remove(&(conn, mode));
        if there && mode == Mode::Recursive {
            self.recursive -= 1;
        }
        if set.is_empty() {
            self.at.remove(path);
        }
        there
    }

    /// Returns whether a watch with one of these modes was set on `path` as of zxid `at`.
    pub(super) fn was_set(&self, conn: u64, path: &str, modes: &[Mode], at: Zxid) -> bool {
        let now = self.at.get(path).is_some_and(|set| modes.iter().any(|mode| set.contains(&(conn, *mode))));
        let fired =
            |o: &ConnWatches| o.fired.iter().any(|((p, mode), z)| **p == *path && modes.contains(mode) && *z > at);
        now || self.owed.get(&conn).is_some_and(fired)
    }

    /// Removes watches as of zxid `at`, along with the events expected for later changes.
    pub(super) fn remove(&mut self, conn: u64, path: &str, modes: &[Mode], at: Zxid) {
        modes.iter().for_each(|mode| _ = self.take(conn, path, *mode));
        let Some(owed) = self.owed.get_mut(&conn) else { return };
        let removed = |watch: &Watch| *watch.0 == *path && modes.contains(&watch.1);
        owed.fired.retain(|(watch, _)| !removed(watch));
        for due in owed.due.iter_mut().filter(|d| d.position.0 > at) {
            due.by.retain(|watch| !removed(watch));
        }
        owed.due.retain(|d| !d.by.is_empty());
    }

    /// Registers a watch that was set as of zxid `at`. Later changes that the model has already applied produce
    /// expected events immediately.
    pub(super) fn arm(&mut self, conn: u64, path: &str, mode: Mode, at: Zxid, model: &Model) {
        let Some(owed) = self.owed.get_mut(&conn) else { return };
        let shared: Rc<str> = path.into();
        if let Some(changes) = model.changes_after(at) {
            for change in changes {
                let Some(fired) = fires(mode, path, change) else { continue };
                owed.expect(change, fired, (shared.clone(), mode));
                if mode.is_one_shot() {
                    owed.fired.push(((shared, mode), change.zxid));
                    return;
                }
            }
        }
        owed.paths.insert(shared.clone());
        if self.at.entry(shared).or_default().insert((conn, mode)) && mode == Mode::Recursive {
            self.recursive += 1;
        }
    }

    /// Computes the events that a committed change should trigger.
    pub(super) fn changed(&mut self, change: &Change) {
        if self.at.is_empty() {
            return;
        }
        let mut watched: Vec<(Rc<str>, u64, Mode)> = Vec::new();
        let mut look = |path: &str, wanted: &dyn Fn(Mode) -> bool| {
            if let Some((path, set)) = self.at.get_key_value(path) {
                watched.extend(set.iter().filter(|(_, m)| wanted(*m)).map(|(conn, m)| (path.clone(), *conn, *m)));
            }
        };
        look(&change.path, &|_| true);
        let mut above = parent_of(&change.path);
        // A data change does not trigger watches on the parent, and there can be many of them.
        if let Some(parent) = above.filter(|_| is_structural(change.kind)) {
            look(parent, &|mode| mode != Mode::Recursive);
        }
        while let (Some(ancestor), true) = (above, self.recursive > 0) {
            look(ancestor, &|mode| mode == Mode::Recursive);
            above = parent_of(ancestor);
        }
        for (path, conn, mode) in watched {
            let Some(fired) = fires(mode, &path, change) else { continue };
            if mode.is_one_shot() {
                self.take(conn, &path, mode);
            }
            if let Some(owed) = self.owed.get_mut(&conn) {
                if mode.is_one_shot() {
                    owed.fired.push(((path.clone(), mode), change.zxid));
                }
                owed.expect(change, fired, (path, mode));
            }
        }
    }

    /// Checks a received event that carries a zxid.
    pub(super) fn received(&mut self, conn: u64, zxid: Zxid, kind: EventKind, path: &str) -> Checked {
        let Some(owed) = self.owed.get_mut(&conn) else { return Ok(()) };
        let what = || format!("the event {kind:?} on {path} at {zxid} arrives on connection {conn}");
        if zxid < owed.newest {
            let earlier = EarlierFact::about(Kind::Decided, owed.newest.0);
            return broken_by("C5", what(), format!("the previous event had the later zxid {}", owed.newest), earlier);
        }
        owed.newest = zxid;
        let found = owed.due.iter().position(|d| d.position.0 == zxid && d.kind == kind && *d.path == *path);
        let Some(i) = found else {
            let first: Vec<String> = owed.due.iter().take(3).map(ExpectedEvent::describe).collect();
            return broken("C5", what(), format!("the next expected events are {first:?}"));
        };
        let (due, sent_ids) = (&owed.due[i], &owed.sent_ids);
        if !due.sure && !permits(&due.acl, perm::READ, sent_ids) {
            return broken(
                "C5",
                what(),
                format!("the ACL is {:?}, and the client is authenticated as {sent_ids:?}", due.acl),
            );
        }
        let before = |d: &ExpectedEvent| d.position.0 < zxid || d.ordered;
        if let Some(missed) = owed.due.iter().take(i).find(|d| before(d) && d.sure) {
            let earlier = EarlierFact::about(Kind::Decided, missed.position.0.0);
            return broken_by(
                "C5",
                what(),
                format!("the event {} should have arrived first", missed.describe()),
                earlier,
            );
        }
        owed.due.remove(i);
        let mut left = i;
        while left > 0 {
            left -= 1;
            if before(&owed.due[left]) {
                owed.due.remove(left);
            }
        }
        Ok(())
    }

    /// Checks that all mandatory events up to `zxid` arrived before a reply at that zxid. `confirmed` holds the
    /// identities with which the request was sent.
    pub(super) fn replied(&mut self, conn: u64, zxid: Zxid, confirmed: Option<&Rc<[Id<'static>]>>) -> Checked {
        let Some(owed) = self.owed.get_mut(&conn) else { return Ok(()) };
        while let Some(due) = owed.due.front().filter(|d| d.position.0 <= zxid) {
            if due.sure {
                let second = format!("the event {} should have arrived first", due.describe());
                let earlier = EarlierFact::about(Kind::Decided, due.position.0.0);
                return broken_by("C4", format!("a reply at {zxid} arrives on connection {conn}"), second, earlier);
            }
            owed.due.pop_front();
        }
        owed.fired.retain(|(_, z)| *z > zxid);
        if let Some(ids) = confirmed {
            owed.sure = ids.clone();
        }
        Ok(())
    }
}

/// A triggered event: its kind, 1 for the event on the parent (otherwise 0), and the ACL that determines who may
/// receive it.
type Fired<'a> = (EventKind, u8, &'a Rc<[Acl<'static>]>);

/// Returns the event that a watch on `path` triggers for this change, if any (docs/protocol/client.md 7.2).
fn fires<'a>(mode: Mode, path: &str, change: &'a Change) -> Option<Fired<'a>> {
    let same = *change.path == *path;
    let own = (change.kind, 0, &change.acl);
    let data = matches!(mode, Mode::Data | Mode::Persistent);
    let child = matches!(mode, Mode::Child | Mode::Persistent);
    if mode == Mode::Recursive {
        // The empty path means the root only in reads.
        let below = change.path.strip_prefix(path).is_some_and(|rest| path == "/" || rest.starts_with('/'));
        return (same || (below && !path.is_empty())).then_some(own);
    }
    if same {
        return (data || (child && change.kind == EventKind::Deleted)).then_some(own);
    }
    (child && is_structural(change.kind) && parent_of(&change.path) == Some(path)).then_some((
        EventKind::ChildrenChanged,
        1,
        &change.parent_acl,
    ))
}

/// Returns whether this kind of change alters the parent's list of children.
fn is_structural(kind: EventKind) -> bool {
    matches!(kind, EventKind::Created | EventKind::Deleted)
}
