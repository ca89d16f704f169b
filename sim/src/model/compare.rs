//! Compares a server's tree with the model at the same zxid: every stored field of every znode, the sessions, the index
//! of ephemerals and quota usage. ZooKeeper's tree digest is not enough, because it omits ACLs, sessions and everything
//! under `/zookeeper`.

use std::collections::BTreeSet;

use quorate_core::ids::{SessionId, Zxid};
use quorate_core::tree::{DataTree, NodeRef};
use quorate_core::wire::records::{Acl, StatPersisted};

use super::{Model, State, Totals};
use crate::base::bisect::partition_point_from_end;

/// A difference between a server's tree and the model.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The id of the invariant that covers this part of the state.
    pub invariant: &'static str,
    /// A description of the difference.
    pub text: String,
}

/// A znode as stored in a server's tree or snapshot.
struct StoredZnode<'a> {
    data: Option<&'a [u8]>,
    stat: StatPersisted,
    acl: &'a [Acl<'a>],
}

/// Returns whether each server writes this znode locally, so that its contents cannot be compared.
pub(super) fn is_local(path: &str) -> bool {
    path == "/zookeeper/config"
}

fn differs<T>(invariant: &'static str, text: String) -> Result<T, Difference> {
    Err(Difference { invariant, text })
}

impl Model {
    /// Compares a tree with the model at zxid `at`. If the tree is known to have matched at `after`, only later changes
    /// are compared. Returns `Ok(false)` if that state is outside the model's history.
    ///
    /// # Errors
    /// Returns the first difference.
    pub fn compare(&self, tree: &DataTree, at: Zxid, after: Option<Zxid>) -> Result<bool, Difference> {
        if at.0 < self.horizon || at.0 > self.last || after.is_some_and(|after| after.0 < self.horizon) {
            return Ok(false);
        }
        match after {
            Some(after) => self.compare_changes(tree, at.0, after.0)?,
            None => self.compare_all(tree, at.0)?,
        }
        let sums = self.sums_at(at.0);
        let theirs = Totals {
            znodes: tree.node_count() as u32,
            ephemerals: tree.ephemeral_count() as u32,
            sessions: tree.sessions().len() as u32,
            memory: tree.memory_estimate(),
        };
        if theirs != sums {
            let id = if theirs.znodes != sums.znodes {
                "D1"
            } else if (theirs.ephemerals, theirs.sessions) != (sums.ephemerals, sums.sessions) {
                "D5"
            } else {
                "D10"
            };
            return differs(id, format!("the tree has {theirs:?} and the model has {sums:?}"));
        }
        Ok(true)
    }

    pub(super) fn sums_at(&self, at: i64) -> Totals {
        if self.past_totals.back().is_none_or(|(z, _)| *z <= at) {
            return self.totals;
        }
        let i = partition_point_from_end(&self.past_totals, |(z, _)| *z <= at);
        self.past_totals[i.saturating_sub(1)].1
    }

    fn compare_changes(&self, tree: &DataTree, at: i64, after: i64) -> Result<(), Difference> {
        // The newest changes are at the end.
        for (z, path) in self.aging.iter().rev().take_while(|(z, _)| *z > after) {
            if *z > at {
                continue;
            }
            let Some(znode) = self.znodes.get(path) else { continue };
            let state = if at == self.last { znode.now() } else { znode.at(at) };
            self.compare_znode(tree, path, state)?;
            if let Some(owner) = state.and_then(State::ephemeral)
                && at == self.last
            {
                self.compare_owned(tree, owner)?;
            }
        }
        for (z, session) in self.session_events.iter().rev().take_while(|(z, _)| *z > after) {
            if *z <= at {
                self.compare_session(tree, SessionId(*session), at)?;
            }
        }
        Ok(())
    }

    fn compare_all(&self, tree: &DataTree, at: i64) -> Result<(), Difference> {
        for (path, znode) in self.znodes.all() {
            let state = znode.at(at);
            self.compare_znode(tree, path, state)?;
        }
        for session in self.granted.keys() {
            self.compare_session(tree, SessionId(*session), at)?;
            if at == self.last && self.sessions.contains_key(session) {
                self.compare_owned(tree, SessionId(*session))?;
            }
        }
        if at == self.last { self.compare_usage(tree) } else { Ok(()) }
    }

    fn compare_znode(&self, tree: &DataTree, path: &str, want: Option<&State>) -> Result<(), Difference> {
        let got = tree.node(path);
        match (want, got) {
            (None, None) => Ok(()),
            (Some(state), Some(node)) => {
                if node.num_children() as i32 != state.children {
                    let text = format!(
                        "{path} has {} children, and the model expects {}",
                        node.num_children(),
                        state.children
                    );
                    return differs("D4", text);
                }
                compare_state(path, state, &stored(&node))
            }
            (Some(_), None) => differs("D1", format!("{path} is missing")),
            (None, Some(node)) => differs("D1", format!("{node:?} exists in the tree and not in the model")),
        }
    }

    fn compare_session(&self, tree: &DataTree, session: SessionId, at: i64) -> Result<(), Difference> {
        let want = self.timeout_at(session, Zxid(at));
        let got = tree.sessions().get(&session).copied();
        if want != got {
            let text = format!(
                "session {session} has timeout {got:?}, and the model expects {want:?} (None means that it does \
                 not exist)"
            );
            return differs("D1", text);
        }
        if want.is_none() && tree.ephemerals_of(session).next().is_some() {
            return differs("C7", format!("session {session} is closed and still owns ephemeral znodes"));
        }
        Ok(())
    }

    fn compare_owned(&self, tree: &DataTree, session: SessionId) -> Result<(), Difference> {
        let Some(want) = self.sessions.get(&session.0).map(|s| &s.owns) else { return Ok(()) };
        let got: BTreeSet<String> = tree.ephemerals_of(session).collect();
        if got.len() == want.len() && want.iter().all(|path| got.contains(&**path)) {
            return Ok(());
        }
        differs("D5", format!("the ephemeral index has {got:?} for session {session}, and the model expects {want:?}"))
    }

    /// Checks the usage of each quota that has counted all changes in its subtree against a fresh count (D6). The tree
    /// must be at the model's latest zxid.
    ///
    /// # Errors
    /// Returns the first quota whose usage is wrong.
    pub(crate) fn compare_usage(&self, tree: &DataTree) -> Result<(), Difference> {
        for quota in self.quotas.all.iter().filter(|quota| quota.is_plain_count) {
            let (path, subtree) = (&quota.stats, &quota.top);
            let (count, bytes) = self.usage(subtree);
            let want = format!("count={count},bytes={bytes}");
            let node = tree.node(path);
            let got = node.and_then(|n| n.data()).map(String::from_utf8_lossy).unwrap_or_default();
            if got != want {
                return differs("D6", format!("{path} records {got:?}, and the actual usage of {subtree} is {want:?}"));
            }
        }
        Ok(())
    }

    /// Compares a znode in a snapshot with the model at the snapshot's zxid.
    ///
    /// # Errors
    /// Returns the difference.
    pub(crate) fn compare_stored(
        &self,
        path: &str,
        at: Zxid,
        data: Option<&[u8]>,
        stat: &StatPersisted,
        acl: &[Acl<'_>],
    ) -> Result<(), Difference> {
        let path = if path.is_empty() { "/" } else { path };
        match self.znodes.get(path).and_then(|n| n.at(at.0)) {
            Some(state) => compare_state(path, state, &StoredZnode { data, stat: *stat, acl }),
            None => differs("D2", format!("{path} exists in the snapshot and not in the model")),
        }
    }

    /// Returns whether the model still has the state at this zxid.
    #[must_use]
    pub(crate) fn remembers(&self, at: Zxid) -> bool {
        (self.horizon..=self.last).contains(&at.0)
    }

    /// Returns the numbers of znodes and sessions at this zxid.
    #[must_use]
    pub(crate) fn counts_at(&self, at: Zxid) -> (usize, usize) {
        let sums = self.sums_at(at.0);
        (sums.znodes as usize, sums.sessions as usize)
    }

    /// Returns a session's timeout in ms at this zxid, or `None` if the session did not exist then.
    #[must_use]
    pub fn timeout_at(&self, session: SessionId, at: Zxid) -> Option<i32> {
        let life = self.granted.get(&session.0)?;
        (life.born <= at.0 && at.0 < life.closed).then_some(life.timeout)
    }
}

fn stored<'a>(node: &NodeRef<'a>) -> StoredZnode<'a> {
    StoredZnode { data: node.data(), stat: node.persisted(), acl: node.acl() }
}

fn compare_state(path: &str, want: &State, got: &StoredZnode<'_>) -> Result<(), Difference> {
    if is_local(path) {
        return Ok(());
    }
    let stat = StatPersisted {
        czxid: Zxid(want.czxid),
        mzxid: Zxid(want.mzxid),
        ctime: want.ctime,
        mtime: want.mtime,
        version: want.version,
        cversion: want.created,
        aversion: want.aversion,
        ephemeral_owner: want.owner,
        pzxid: Zxid(want.pzxid),
    };
    if got.stat != stat {
        return differs("D3", format!("{path} has {:?}, and the model expects {stat:?}", got.stat));
    }
    if got.data != want.data.as_deref() {
        return differs("D1", format!("{path} has data {:?}, and the model expects {:?}", got.data, want.data));
    }
    if got.acl.len() != want.acl.len() || !got.acl.iter().zip(&*want.acl).all(|(a, b)| a == b) {
        return differs("D9", format!("{path} has ACL {:?}, and the model expects {:?}", got.acl, want.acl));
    }
    Ok(())
}
