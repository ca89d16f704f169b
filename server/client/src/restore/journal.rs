//! Lists and counts the changes of a restore, both planned and made.

use std::collections::HashSet;

use quorate_core::ids::Zxid;
use quorate_support::text::count;
use serde::Serialize;

use super::change::Action;

/// The number of znodes that a restore changed, or that a dry run would change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Restored {
    /// The number of znodes created.
    pub created: usize,
    /// The number of existing znodes whose data or ACL was changed.
    pub changed: usize,
    /// The number of znodes deleted.
    pub deleted: usize,
    /// The number of ephemeral znodes of live sessions, which are left in place.
    pub kept: usize,
}

impl Restored {
    /// Describes the counts and the number of `raised` sequence counters in one line. `planned` is true for changes
    /// that have not been made.
    pub(super) fn summary(self, raised: usize, planned: bool) -> String {
        let (Self { created, changed, deleted, kept }, would) = (self, if planned { "would be " } else { "" });
        let mut line =
            format!("{} {would}created, {changed} changed, {deleted} deleted", count(created as u64, "znode"));
        if kept > 0 {
            line += &format!("; {} of live sessions kept", count(kept as u64, "ephemeral znode"));
        }
        if raised > 0 {
            line += &format!("; {} {would}raised", count(raised as u64, "sequence counter"));
        }
        line
    }
}

/// One change, as it is listed.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Step<'a> {
    /// The name of the operation, such as `create` or `delete`.
    pub action: &'static str,
    /// The path of the affected znode.
    pub path: &'a str,
}

/// Groups changes that are in the order of their writes by action, with parents before their children.
pub(super) fn steps<'a>(
    changes: impl DoubleEndedIterator<Item = (Action, &'a str)> + Clone,
) -> impl Iterator<Item = Step<'a>> {
    let deletes = changes.clone().rev().filter(|(action, _)| *action == Action::Delete);
    let others = [Action::Create, Action::Set, Action::SetAcl, Action::Counter].into_iter();
    let others = others.flat_map(move |wanted| changes.clone().filter(move |(action, _)| *action == wanted));
    deletes.chain(others).map(|(action, path)| Step { action: action.name(), path })
}

/// Counts changes. The second result is the number of sequence counters.
pub(super) fn sum<'a>(changes: impl Iterator<Item = (Action, &'a str)>, kept: usize) -> (Restored, usize) {
    let (mut sum, mut changed, mut raised) = (Restored { kept, ..Restored::default() }, HashSet::new(), 0);
    for (action, path) in changes {
        match action {
            Action::Delete => sum.deleted += 1,
            Action::Create => sum.created += 1,
            Action::Set | Action::SetAcl => sum.changed += usize::from(changed.insert(path)),
            Action::Counter => raised += 1,
        }
    }
    (sum, raised)
}

/// What a restore has really done.
#[derive(Debug)]
pub struct Journal {
    /// The ensemble's last transaction before the first write. A restore to it undoes this one.
    pub previous: Zxid,
    pub(super) done: Vec<(Action, String)>,
    /// The changes whose responses were lost with a connection.
    pub(super) unanswered: Vec<(Action, String)>,
    pub(super) kept: usize,
}

fn borrowed(changes: &[(Action, String)]) -> impl DoubleEndedIterator<Item = (Action, &str)> + Clone {
    changes.iter().map(|(action, path)| (*action, path.as_str()))
}

impl Journal {
    /// Returns the journal of a restore that has written nothing.
    pub const fn new(previous: Zxid, kept: usize) -> Self {
        Self { previous, done: Vec::new(), unanswered: Vec::new(), kept }
    }

    /// Lists the changes that were made.
    pub fn steps(&self) -> impl Iterator<Item = Step<'_>> {
        steps(borrowed(&self.done))
    }

    /// Lists the changes that may or may not have been made.
    pub fn uncertain(&self) -> impl Iterator<Item = Step<'_>> {
        steps(borrowed(&self.unanswered))
    }

    /// Counts the changes that were made.
    pub fn sum(&self) -> Restored {
        sum(borrowed(&self.done), self.kept).0
    }

    /// Describes the counts in one line.
    pub fn summary(&self) -> String {
        let (sum, raised) = sum(borrowed(&self.done), self.kept);
        match self.unanswered.len() as u64 {
            0 => sum.summary(raised, false),
            n => format!("{}; {} with an unknown outcome", sum.summary(raised, false), count(n, "more change")),
        }
    }

    /// Decides the unanswered changes: those were made that are no longer among the `remaining` ones.
    pub(super) fn resolve<'a>(&mut self, remaining: impl Iterator<Item = (Action, &'a str)>) {
        let mut made: HashSet<(Action, &str)> = borrowed(&self.unanswered).collect();
        for change in remaining {
            made.remove(&change);
        }
        self.done.extend(self.unanswered.iter().filter(|(action, path)| made.contains(&(*action, path))).cloned());
        self.unanswered.clear();
    }
}
