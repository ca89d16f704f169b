//! Turns the differences between the source and the live tree into an ordered list of changes.

use std::collections::{HashMap, HashSet};

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::tree::{NodeRef, SharedAcl};
use quorate_core::wire::client::virtual_znodes::{LIMITS, WriteLimits, kind};
use quorate_core::wire::records::{Acl, Owner, perm};
use quorate_support::text::{count, name};

use super::change::{Action, CREATE_EMPTY, Change, Operation, Seen, Stage};
use super::goal::Goal;
use super::journal::{self, Restored, Step};
use super::live::{self, Znode};
use super::permissions::Permissions;
use super::quotas::{Quotas, is_quota};
use crate::failure::{At as _, Outcome};
use crate::paths::{self, is_system};
use crate::{Client, CreateMode, Error, Write, counters};

/// The number of znodes that each get a warning because they are created again.
const WARNINGS_MAX: usize = 20;

/// The changes that make the live tree match a goal.
#[derive(Debug, Default)]
pub struct Plan<'t> {
    /// The last transaction that the plan has seen. It includes everything that the changes overwrite.
    pub zxid: Zxid,
    /// What the user should know before confirming.
    pub warnings: Vec<String>,
    /// The changes in the order in which they are written.
    pub(super) changes: Vec<Change<'t>>,
    pub(super) kept: usize,
    pub(super) permissions: Permissions<'t>,
    /// The quotas, unless the server says that it enforces none.
    pub(super) quotas: Quotas,
    /// The server's limits, if it reports them.
    pub(super) limits: Option<WriteLimits>,
    /// ACLs that live znodes have, which cost no further memory.
    pub(super) live_acls: HashSet<SharedAcl>,
}

/// The changes that a user has agreed to, each for the state that its znode was in.
#[derive(Debug)]
pub struct Approval(HashSet<(Action, String, Option<Seen>)>);

impl<'t> Plan<'t> {
    /// Compares the live tree with the goal. The client must have no chroot.
    pub fn new(client: &Client, goal: &Goal<'t>) -> Outcome<Self> {
        // A follower may lag, for example behind the last writes of an interrupted restore.
        client.sync("/").at("/")?;
        let mut plan = Self::default();
        match client.get(LIMITS, false) {
            Err(Error::Refused(ErrorCode::NoNode)) => {}
            Err(Error::Refused(_)) => {
                plan.warnings.push("cannot check the memory budget: /zookeeper is not readable".into())
            }
            read => plan.limits = read.at("/")?.0.and_then(|value| WriteLimits::parse(&value)),
        }
        if plan.limits.is_none_or(|limits| limits.enforce_quota) {
            match Quotas::read(client)? {
                Some(quotas) => plan.quotas = quotas,
                None => plan.warnings.push("cannot check the quotas: /zookeeper/quota is not readable".into()),
            }
        }
        let live = live::read(client, goal, plan.limits.is_some())?;
        let is_foreign = live::is_foreign(client, goal, &live)?;
        let index = live.iter().enumerate().map(|(at, znode)| (znode.path.as_str(), at)).collect();
        let mut planner = Planner { client, goal, live: &live, index, is_deleted: Vec::new(), plan };
        planner.delete();
        planner.change();
        planner.create()?;
        let mut plan = planner.plan;
        // The sort is stable, and needs no copy of a list that is already in order.
        if !plan.changes.is_sorted_by_key(|change| change.stage) {
            plan.changes.sort_by_key(|change| change.stage);
        }
        if is_foreign && !plan.is_empty() {
            let warning = "the servers may be another ensemble than the source's: both have data, but no znode that \
                was compared has the same czxid and ctime in both";
            plan.warnings.insert(0, warning.into());
        }
        let mut addresses = HashSet::new();
        let acls = live.iter().filter_map(|znode| znode.acl.as_ref());
        plan.live_acls = acls.filter(|acl| addresses.insert(acl.as_ptr())).cloned().collect();
        plan.zxid = client.seen();
        Ok(plan)
    }

    pub(super) fn actions(&self) -> impl DoubleEndedIterator<Item = (Action, &str)> + Clone {
        self.changes.iter().map(|change| (change.action(), change.path.as_str()))
    }

    /// Returns whether the live tree already matches the goal.
    pub const fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Counts the planned changes.
    pub fn sum(&self) -> Restored {
        journal::sum(self.actions(), self.kept).0
    }

    /// Describes the counts in one line.
    pub fn summary(&self) -> String {
        let (sum, raised) = journal::sum(self.actions(), self.kept);
        sum.summary(raised, true)
    }

    /// Lists the planned changes.
    pub fn steps(&self) -> impl Iterator<Item = Step<'_>> {
        journal::steps(self.actions())
    }

    /// Returns the approval of exactly these changes.
    pub fn approval(&self) -> Approval {
        Approval(self.changes.iter().map(|change| (change.action(), change.path.clone(), change.seen())).collect())
    }

    /// Lists the planned changes that `approval` does not cover: new ones, and those whose znodes have changed since.
    pub fn steps_beyond(&self, approval: &Approval) -> Vec<Step<'_>> {
        let is_new =
            |change: &&Change<'_>| !approval.0.contains(&(change.action(), change.path.clone(), change.seen()));
        let new: Vec<_> =
            self.changes.iter().filter(is_new).map(|change| (change.action(), change.path.as_str())).collect();
        journal::steps(new.into_iter()).collect()
    }
}

/// The ACL that decides whether children of a znode can be created and deleted.
#[derive(Clone)]
enum Parent<'t> {
    /// That of a live znode, if it is known.
    Live(Option<SharedAcl>),
    /// The one that the znode is created with.
    New(&'t [Acl<'static>]),
}

struct Planner<'a, 't> {
    client: &'a Client,
    goal: &'a Goal<'t>,
    live: &'a [Znode<'t>],
    /// The positions in `live`, by path.
    index: HashMap<&'a str, usize>,
    /// Whether each of `live` is deleted.
    is_deleted: Vec<bool>,
    plan: Plan<'t>,
}

fn creation<'t>(node: &NodeRef<'t>) -> Write<'t> {
    let mode = match node.owner() {
        Owner::Container => CreateMode { container: true, ..CreateMode::default() },
        Owner::Ttl(ttl) => CreateMode { ttl: Some(ttl), ..CreateMode::default() },
        Owner::None | Owner::Session(_) => CreateMode::default(),
    };
    Write::Create { data: node.data(), acl: node.acl(), mode }
}

/// Returns the number that the next sequential child of this znode would have got.
fn counter(node: &NodeRef<'_>) -> u64 {
    u64::try_from(node.persisted().cversion).unwrap_or(0)
}

impl<'a, 't> Planner<'a, 't> {
    fn overwrite(&mut self, znode: &Znode<'_>, write: Write<'t>, stage: Stage) {
        let seen = Seen::of(&znode.stat, &write);
        let (path, acl) = match write {
            Write::Delete => {
                (paths::parent(&znode.path).unwrap_or("/"), znode.parent.and_then(|at| self.live[at].acl.as_ref()))
            }
            _ => (znode.path.as_str(), znode.acl.as_ref()),
        };
        self.plan.permissions.need_on_live(path, acl, write, seen.version);
        self.plan.changes.push(Change {
            path: znode.path.clone(),
            operation: Operation::Write(write, Some(seen)),
            stage,
        });
    }

    /// Deletes the znodes that the source lacks or has with another kind, and everything below them. Other ephemeral
    /// znodes are kept.
    fn delete(&mut self) {
        let live = self.live;
        // The number of descendants of each znode, and of the ephemeral ones among them.
        let mut below = vec![(0, 0); live.len()];
        for (at, znode) in live.iter().enumerate().rev() {
            if let Some(parent) = znode.parent {
                below[parent].0 += below[at].0 + 1;
                below[parent].1 += below[at].1 + u64::from(znode.is_ephemeral());
            }
        }
        let (mut replaced, mut unknown) = (Vec::new(), Vec::new());
        for (znode, (descendants, ephemerals)) in live.iter().zip(below) {
            let is_deleted = if znode.parent.is_some_and(|parent| self.is_deleted[parent]) {
                true
            } else if let Some(source) = znode.source {
                let reason = match &znode.other_kind {
                    _ if znode.is_ephemeral() => Some("is an ephemeral znode of a live session".to_owned()),
                    Some(other) => Some(format!("has the kind {}", name(other))),
                    None if self.plan.limits.is_some() || !znode.may_have_other_kind() => None,
                    // Without a report of kinds, a znode that looks as an earlier restore left it is taken for that, so
                    // that a restore can be resumed. A guess is no reason to take a client's lock away.
                    None => {
                        let looks_restored = znode.stat.version == 0 && !znode.has_other_value;
                        let is_kept = looks_restored || ephemerals > 0;
                        if is_kept && (!looks_restored || znode.stat.data_length == 0) {
                            unknown.push(znode.path.as_str());
                        }
                        (!is_kept).then(|| "is a new znode whose kind the servers do not report".to_owned())
                    }
                };
                let is_replaced = reason.is_some();
                replaced.extend(reason.map(|reason| (znode, source, reason, descendants, ephemerals)));
                is_replaced
            } else {
                self.plan.kept += usize::from(znode.is_ephemeral());
                !znode.is_ephemeral()
            };
            self.is_deleted.push(is_deleted);
        }
        for (znode, source, reason, descendants, ephemerals) in replaced.iter().take(WARNINGS_MAX) {
            let (path, wanted) = (name(&znode.path), kind(source.owner()));
            let mut warning = format!("{path} {reason}, so it is deleted and created again with the kind {wanted}");
            if *descendants > 0 {
                warning += &format!("; that deletes {} below it", count(*descendants, "znode"));
            }
            if *ephemerals > 0 {
                warning += &format!(", including {} of live sessions", count(*ephemerals, "ephemeral znode"));
            }
            self.plan.warnings.push(warning);
        }
        if let Some(more) = replaced.get(WARNINGS_MAX..).filter(|more| !more.is_empty()) {
            let ephemerals = more.iter().map(|(znode, .., below)| below + u64::from(znode.is_ephemeral())).sum();
            let (more, ephemerals) = (count(more.len() as u64, "more znode"), count(ephemerals, "ephemeral znode"));
            self.plan.warnings.push(format!("the same goes for {more}, which deletes {ephemerals} of live sessions"));
        }
        if let Some(first) = unknown.first() {
            self.plan.warnings.push(format!(
                "the servers do not report kinds, so the kind of {} created after the source's is not restored, \
                 starting with {}; the servers delete a container or TTL znode once it has no children",
                count(unknown.len() as u64, "znode"),
                name(first)
            ));
        }
        for (at, znode) in live.iter().enumerate().rev() {
            if self.is_deleted[at] {
                self.overwrite(
                    znode,
                    Write::Delete,
                    if is_quota(&znode.path) { Stage::LiftQuotas } else { Stage::Delete },
                );
            }
        }
    }

    /// Changes the values and ACLs of the znodes that stay.
    fn change(&mut self) {
        let first = self.plan.changes.len();
        for (at, znode) in self.live.iter().enumerate() {
            let Some(source) = znode.source.filter(|_| !self.is_deleted[at]) else { continue };
            if znode.has_other_value {
                let stage = if self.plan.quotas.is_lifted_by(&znode.path, source.data()) {
                    Stage::LiftQuotas
                } else if is_quota(&znode.path) {
                    Stage::ImposeQuotas
                } else if source.stat().data_length < znode.stat.data_length {
                    Stage::Shrink
                } else {
                    Stage::Grow
                };
                self.overwrite(znode, Write::Set(source.data()), stage);
            }
            if znode.has_other_acl {
                self.plan.permissions.need_on_new(&znode.path, source.acl(), 0);
                self.overwrite(znode, Write::SetAcl(source.acl()), Stage::SetAcls);
            }
        }
        let mut most: HashMap<String, &mut Change<'_>> = HashMap::new();
        for change in self.plan.changes[first..].iter_mut().filter(|change| change.stage == Stage::Shrink) {
            if let Some(root) = self.plan.quotas.root_of(&change.path)
                && most.get(root).is_none_or(|other| change.growth() < other.growth())
            {
                most.insert(root.to_owned(), change);
            }
        }
        most.into_values().for_each(|change| change.stage = Stage::ShrinkMost);
    }

    /// Returns the live znode at `path`, unless it is deleted.
    fn staying(&self, path: &str) -> Option<&'a Znode<'t>> {
        self.index.get(path).filter(|at| !self.is_deleted[**at]).map(|at| &self.live[*at])
    }

    /// Notes that the znode `path` must let the restore create children and, with `deletes`, also delete them.
    fn need(&mut self, path: &str, parent: &Parent<'t>, deletes: bool) {
        let permissions = &mut self.plan.permissions;
        match parent {
            Parent::New(acl) => {
                permissions.need_on_new(path, acl, perm::CREATE | if deletes { perm::DELETE } else { 0 })
            }
            Parent::Live(acl) => {
                permissions.need_on_live(path, acl.as_ref(), CREATE_EMPTY, -1);
                if deletes {
                    permissions.need_on_live(path, acl.as_ref(), Write::Delete, -1);
                }
            }
        }
    }

    fn add(&mut self, path: String, write: Write<'t>, acl: &'t [Acl<'static>]) {
        self.plan.permissions.need_on_new(&path, acl, 0);
        let stage = if is_quota(&path) { Stage::ImposeQuotas } else { Stage::Grow };
        self.plan.changes.push(Change { path, operation: Operation::Write(write, None), stage });
    }

    /// Returns the change that raises the counter of the znode `path`, with a child whose name is not `is_taken`.
    fn raise(
        &mut self,
        path: &str,
        parent: &Parent<'t>,
        by: u64,
        is_taken: impl Fn(&Self, &str) -> bool,
    ) -> Change<'t> {
        self.need(path, parent, true);
        let mut child = paths::child(path, counters::CHILD);
        while is_taken(self, &child) || self.goal.node(&child).is_some() {
            child.push('-');
        }
        Change { path: path.to_owned(), operation: Operation::Raise { child, times: by as usize }, stage: Stage::Grow }
    }

    /// Creates the missing znodes, parents first, and raises the sequence counters.
    fn create(&mut self) -> Outcome {
        let goal = self.goal;
        let Some(root) = goal.node(goal.to) else { return Ok(()) };
        let is_new = self.staying(goal.to).is_none();
        let above = if self.live.is_empty() { self.create_ancestors()? } else { Parent::Live(None) };
        if let Some(parent) = paths::parent(goal.to).filter(|_| is_new) {
            self.need(parent, &above, false);
        }
        let mut last = Vec::new();
        let mut open = vec![(goal.to.to_owned(), root, self.staying(goal.to))];
        while let Some((path, node, live)) = open.pop() {
            let first = open.len();
            for (path, child) in goal.children(&node, &path).into_iter().rev() {
                let live = live.and_then(|_| self.staying(&path));
                open.push((path, child, live));
            }
            let creations = open[first..].iter().filter(|(.., live)| live.is_none()).count() as u64;
            let parent = live.map_or(Parent::New(node.acl()), |live| Parent::Live(live.acl.clone()));
            if creations > 0 {
                self.need(&path, &parent, false);
            }
            let missing = counter(&node).saturating_sub(live.map_or(0, |live| counters::of(&live.stat)) + creations);
            let raise = (goal.with_counters && missing > 0 && !is_system(&path))
                .then(|| self.raise(&path, &parent, missing, |this, child| this.index.contains_key(child)));
            if live.is_none() {
                self.add(path, creation(&node), node.acl());
            }
            // A counter comes before the children, which may fill a quota. But the server would delete a container
            // that has had a child and has none.
            let Some(raise) = raise else { continue };
            if node.owner() == Owner::Container {
                last.push(raise);
            } else if live.is_some() && self.plan.quotas.root_of(&raise.path).is_some() {
                self.plan.changes.push(Change { stage: Stage::RaiseCounters, ..raise });
            } else {
                self.plan.changes.push(raise);
            }
        }
        self.plan.changes.append(&mut last);
        if goal.with_counters {
            self.raise_above(&above, is_new)?;
        }
        Ok(())
    }

    /// Creates the missing ancestors of the subtree: as they were, or empty for a copy. Returns the subtree's parent.
    fn create_ancestors(&mut self) -> Outcome<Parent<'t>> {
        let mut missing = Vec::new();
        for path in std::iter::successors(paths::parent(self.goal.to), |path| paths::parent(path)) {
            match self.client.exists(path, false) {
                Ok(None) => missing.push(path),
                Ok(Some(stat)) if stat.ephemeral_owner != 0 => {
                    return Err(Error::Refused(ErrorCode::NoChildrenForEphemerals)).at(path);
                }
                // A znode whose ACL denies the read still exists.
                Ok(Some(_)) | Err(Error::Refused(ErrorCode::NoAuth)) => break,
                Err(e) => return Err(e).at(path),
            }
        }
        let mut parent = Parent::Live(None);
        for path in missing.into_iter().rev() {
            self.need(paths::parent(path).unwrap_or("/"), &parent, false);
            let original = self.goal.original(path);
            let acl = original.or_else(|| self.goal.source_parent()).map_or(&[][..], |node| node.acl());
            let empty = Write::Create { data: None, acl, mode: CreateMode::default() };
            self.add(path.to_owned(), original.map_or(empty, |node| creation(&node)), acl);
            parent = Parent::New(acl);
        }
        Ok(parent)
    }

    /// Raises the counter of the subtree's parent, so that it does not issue the subtree's own name again. `is_new` is
    /// true if the restore creates the subtree's root.
    fn raise_above(&mut self, above: &Parent<'t>, is_new: bool) -> Outcome {
        let goal = self.goal;
        let Some((parent, number)) = paths::parent(goal.to).zip(counters::number(goal.to)) else { return Ok(()) };
        // A name can end in ten digits by chance. The original counter shows whether it was issued.
        let issued = goal.node(parent).as_ref().map_or(0, counter);
        let counter = match self.client.exists(parent, false) {
            Err(Error::Refused(ErrorCode::NoAuth)) => return Ok(()),
            stat => stat.at(parent)?.as_ref().map_or(0, counters::of),
        };
        let missing = (number + 1).saturating_sub(counter + u64::from(is_new));
        if number < issued && missing > 0 {
            let exists = |this: &Self, child: &str| matches!(this.client.exists(child, false), Ok(Some(_)));
            let raise = self.raise(parent, above, missing, exists);
            self.plan.changes.push(raise);
        }
        Ok(())
    }
}
