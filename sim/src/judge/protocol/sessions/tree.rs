//! The rules for what a server applies to its tree: digests, and the syncs on its own behalf.

use quorate_core::event::{AdminCommand, Event, Input, Role};
use quorate_core::ids::{Sid, Zxid};
use quorate_core::wire::records::op;

use super::{Context, Rule, int_at};

/// The offset of the type in a transaction's header.
const TYPE_OFFSET: usize = 28;

/// What the leaders of a run have done.
#[derive(Debug, Default)]
pub(super) struct Commits {
    /// The zxid and hash of the latest proposal that has a tree digest.
    digested: (Zxid, u64),
    /// The newest commit, and its leader.
    newest: (Zxid, Option<Sid>),
}

#[derive(Debug, Default)]
pub(super) struct Tree {
    /// The end of the log when the server last began to serve. A fuzzy snapshot contains nothing later.
    exact_after: Zxid,
    has_differed: bool,
    /// The zxid of the snapshot that last replaced the tree. The log need not contain anything up to there.
    replaced_at: Zxid,
    /// The number of the oldest own sync that is followed, and the newest commit when it started.
    sync: Option<(u64, Zxid)>,
}

impl Tree {
    pub(super) fn begin_input(&mut self, input: &Input<'_>, commits: &Commits, cx: &Context<'_, '_>) {
        // Another leader may have been forced to continue without some commits.
        if matches!(input, Input::Admin(AdminCommand::Sync)) && self.sync.is_none() {
            let (committed, leader) = commits.newest;
            let is_same_leader = cx.peer.epoch() == committed.epoch() && cx.peer.view(cx.clock()).leader == leader;
            self.sync = (leader.is_some() && is_same_leader).then(|| (cx.peer.own_syncs().started + 1, committed));
        }
    }

    pub(super) fn event(&mut self, event: &Event, commits: &mut Commits, cx: &mut Context<'_, '_>) {
        let role = cx.input.served_as.filter(|role| *role != Role::ReadOnly);
        match *event {
            Event::Proposed { zxid, hash, ref record }
                if cx.peer.config().features.tree_digest && int_at(record, TYPE_OFFSET) != Some(op::ERROR) =>
            {
                commits.digested = (zxid, hash);
            }
            Event::TreeReplaced { zxid, .. } => self.replaced_at = zxid,
            Event::Decided(zxid) if role == Some(Role::Leading) => {
                commits.newest = commits.newest.max((zxid, Some(cx.peer.config().sid)));
            }
            Event::Applied { zxid, hash, compared, .. }
                if commits.digested == (zxid, hash)
                    && role.is_some()
                    && zxid > self.exact_after
                    && !self.has_differed =>
            {
                cx.rulebook.require(Rule::DigestCompared, compared, || {
                    format!("the server applies {zxid} and ignores its digest")
                });
            }
            Event::DigestMismatch { zxid, .. } => {
                // A learner with a snapshot from ZooKeeper blames that leader's digests.
                let trusts_digest = cx.world.spec.topology.zookeeper.is_empty();
                if !self.has_differed && trusts_digest && role.is_some_and(|role| role != Role::Standalone) {
                    cx.rulebook.require(Rule::DigestMismatch, !cx.peer.serving(), || {
                        format!("the server serves a tree that differs after {zxid}")
                    });
                }
                self.has_differed = true;
            }
            _ => {}
        }
    }

    pub(super) fn end_input(&mut self, cx: &mut Context<'_, '_>) {
        if cx.input.served_as.is_none() && cx.peer.serving() {
            self.exact_after = cx.peer.logged_zxid();
        }
        if let Some((number, committed)) = self.sync.take_if(|(number, _)| cx.peer.own_syncs().completed >= *number) {
            let cfg = cx.peer.config();
            let keeps_log = cfg.storage.observer_sync || cx.peer.role() != Role::Observing;
            let durable = if keeps_log { cx.world.nodes[cx.n].ground_truth.durable } else { committed };
            let reached = cx.peer.applied_zxid().min(durable.max(self.replaced_at));
            cx.rulebook.require(Rule::OwnSync, reached >= committed || !cx.peer.serving(), || {
                format!("the server completes its sync {number} at {reached}, although {committed} was committed")
            });
        }
        self.sync.take_if(|_| !cx.peer.serving());
    }
}
