//! Inherited configurations: reconfigurations that ZooKeeper started and that are not in this server's log
//! (docs/protocol/quorum.md 12).
//!
//! ZooKeeper stores a proposed configuration in a file next to its log, and its next leader activates that
//! configuration without a transaction. The configuration may therefore be active on other servers while this log has
//! no record of it. This server treats it as a proposal that follows the end of the log, and a leader proposes it as
//! the first transaction of its epoch. For one from ZooKeeper's file, the log shows the outcome once it extends past the
//! configuration's version. One from a NEWLEADER is stored in `quorate/members`, and stays until it is active or a later
//! leader lacks it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::config::{Configuration, Ensemble};
use crate::event::{Event, Outbox};
use crate::ids::{Now, Zxid};
use crate::mutant::plant;
use crate::peer::{Peer, State};
use crate::request::prepare::Outcome;
use crate::wire::txnlog::Record;
use crate::zab::Effect;

impl Peer {
    /// Returns the inherited configuration while its outcome is unknown. Until then, every quorum must also be a quorum
    /// of that configuration.
    pub(super) fn inherited_members(&self) -> Option<&Arc<Configuration>> {
        self.inherited.as_ref().filter(|next| self.is_unresolved(next))
    }

    /// Returns whether neither the active configuration nor the log shows the outcome of the proposal `next`.
    fn is_unresolved(&self, next: &Ensemble) -> bool {
        self.is_ahead_of_log(next) && self.logged_members().is_none()
    }

    fn is_ahead_of_log(&self, next: &Ensemble) -> bool {
        let is_newer = self.cfg.ensemble.as_ref().is_some_and(|own| next.version > own.version);
        self.cfg.features.reconfig && is_newer && (Zxid(next.version) > self.history.last() || self.is_stored(next))
    }

    fn is_stored(&self, next: &Ensemble) -> bool {
        self.disk.unlogged_members().proposed.is_some_and(|text| Ensemble::version_of(&text) == next.version)
    }

    /// Inherits the newer of the configurations in `quorate/members` and `zoo.cfg.dynamic.next` after recovery, and drops
    /// it if the log has superseded it.
    pub(super) fn inherit_from_files(&mut self, out: &mut Outbox) {
        let stored = self.disk.unlogged_members().proposed.and_then(Configuration::read);
        let known = stored.into_iter().chain(self.inherited.take());
        let Some(next) = known.max_by_key(|next| (self.is_ahead_of_log(next), next.version)) else { return };
        self.inherit(next, out);
        if self.inherited.is_none() {
            out.event(Event::MembersInherited(None));
        }
    }

    /// Inherits `next` if it is newer than the log. If the log holds a pending reconfiguration too, `next` counts once
    /// that one is active.
    fn inherit(&mut self, next: Arc<Configuration>, out: &mut Outbox) {
        plant!(self.cfg.mutants, InheritedChangeIsIgnored => return);
        plant!(self.cfg.mutants, LoggedChangeHidesInherited => if !self.is_unresolved(&next) { return });
        if self.is_ahead_of_log(&next) {
            out.event(Event::MembersInherited(Some(next.text().clone())));
            self.inherited = Some(next);
        }
    }

    /// Inherits the configuration that a leader sent with NEWLEADER and that is not in its history.
    pub(super) fn inherit_from_leader(&mut self, text: Bytes, out: &mut Outbox) {
        let Some(next) = Configuration::read(text) else { return };
        // Only one reconfiguration is in flight at a time, so an earlier one in this leader's history has been committed.
        if let Some(committed) = self.history.newest_members().filter(|t| Ensemble::version_of(t) < next.version) {
            self.learn_configuration(committed, out);
        }
        self.inherit(next, out);
    }

    /// Drops the inherited configuration once it is active, or once a later transaction or configuration has been
    /// committed.
    pub(super) fn drop_resolved_inherited(&mut self, out: &mut Outbox) {
        let is_resolved = |next: &Arc<Configuration>| {
            self.cfg.ensemble.as_ref().is_some_and(|own| next.version <= own.version)
                || (next.version <= self.history.applied().0 && !self.is_stored(next))
        };
        if self.inherited.as_ref().is_some_and(is_resolved) {
            self.inherited = None;
            out.event(Event::MembersInherited(None));
            if matches!(self.state, State::Following(_)) {
                // An observer may have been a voter only because of the inherited configuration.
                self.update_quorums_from_log(out);
            }
        }
    }

    /// Returns the zxid at which the inherited configuration was proposed, or zero if there is none.
    pub(super) fn inherited_version(&self) -> Zxid {
        self.inherited_members().map_or(Zxid::ZERO, |next| Zxid(next.version))
    }

    /// Proposes the inherited configuration on a newly established leader. The configuration keeps its version, because
    /// other servers may already know it by that version.
    pub(super) fn propose_inherited(&mut self, next: &Configuration, now: Now, out: &mut Outbox) {
        self.with_leader(now, out, |p, ctx| {
            let (zxid, mut record) = (p.zab.last_proposed().next(), Vec::new());
            if p.prepare.complete_change(next.text(), zxid, now, ctx.tree, &mut record) != Outcome::Txn {
                ctx.effects.push(Effect::StepDown("cannot propose the configuration in zoo.cfg.dynamic.next"));
                return;
            }
            p.zab.change_members(zxid, Ensemble::clone(next), ctx);
            p.zab.propose(Record { zxid, payload: record.into() }, ctx);
        });
    }
}
