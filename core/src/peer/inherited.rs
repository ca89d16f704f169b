//! A change of the members that ZooKeeper has begun, and that is in no log here (docs/protocol/quorum.md 12).
//!
//! ZooKeeper keeps proposed members in a file beside its log, and its next leader puts them in force without a transaction. So they may
//! lead elsewhere while this log knows nothing of them. They count as a proposal behind the end of the log, and a leader makes them the
//! first transaction of its term. A log that goes on beyond their version tells what has become of them.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::config::{Configuration, Ensemble};
use crate::event::{Event, Outbox};
use crate::ids::{Now, Zxid};
use crate::mutant::Planted;
use crate::peer::{Peer, State};
use crate::request::prepare::Outcome;
use crate::wire::txnlog::Record;
use crate::zab::Effect;

impl Peer {
    /// The inherited members, while they take part in every quorum.
    pub(super) fn inherited_members(&self) -> Option<&Arc<Configuration>> {
        self.inherited.as_ref().filter(|next| self.is_open(next))
    }

    /// Whether neither the members in force nor the log tell what has become of this proposal.
    fn is_open(&self, next: &Ensemble) -> bool {
        self.is_beyond_the_log(next) && self.logged_members().is_none()
    }

    fn is_beyond_the_log(&self, next: &Ensemble) -> bool {
        let is_newer = self.cfg.ensemble.as_ref().is_some_and(|own| next.version > own.version);
        self.cfg.features.reconfig && is_newer && Zxid(next.version) > self.history.last()
    }

    /// The log was read: it may know better than the file with which this server was started.
    pub(super) fn inherit_from_file(&mut self, out: &mut Outbox) {
        let Some(next) = self.inherited.take() else { return };
        self.inherit(next, out);
        if self.inherited.is_none() {
            out.event(Event::MembersInherited(None));
        }
    }

    /// Also behind members that the log proposes: it counts once those are in force.
    fn inherit(&mut self, next: Arc<Configuration>, out: &mut Outbox) {
        let is_ignored = self.cfg.mutants.has(Planted::InheritedChangeIsIgnored)
            || (self.cfg.mutants.has(Planted::LoggedChangeHidesInherited) && !self.is_open(&next));
        if self.is_beyond_the_log(&next) && !is_ignored {
            out.event(Event::MembersInherited(Some(next.text().clone())));
            self.inherited = Some(next);
        }
    }

    /// A leader of ZooKeeper's puts these members in force once a quorum has acknowledged NEWLEADER. Those of a first term are the
    /// old ones with a version.
    pub(super) fn inherit_from_leader(&mut self, text: Bytes, out: &mut Outbox) {
        let Some(next) = Configuration::read(text).filter(|_| self.cfg.features.reconfig) else { return };
        let at = Zxid(next.version);
        if at > self.history.last() && at.counter() > 0 && at.epoch() < self.disk.accepted_epoch() {
            // Only one is on its way at a time: those in this leader's history were decided.
            if let Some(decided) = self.history.newest_members() {
                self.learn_configuration(decided, out);
            }
            self.inherit(next, out);
        }
    }

    /// Forgets them once they are in force, or something behind them is decided.
    pub(super) fn settle_inherited(&mut self, out: &mut Outbox) {
        let known = || self.history.applied().0.max(self.cfg.ensemble.as_ref().map_or(0, |own| own.version));
        if self.inherited.as_ref().is_some_and(|next| next.version <= known()) {
            self.inherited = None;
            out.event(Event::MembersInherited(None));
            if matches!(self.state, State::Following(_)) {
                // An observer had a vote for their sake.
                self.count_by_log(out);
            }
        }
    }

    /// Where they were proposed; zero if there are none.
    pub(super) fn inherited_version(&self) -> Zxid {
        self.inherited_members().map_or(Zxid::ZERO, |next| Zxid(next.version))
    }

    /// A leader that was just established proposes them. They keep their version, by which others may know them.
    pub(super) fn propose_inherited(&mut self, next: &Configuration, now: Now, out: &mut Outbox) {
        self.with_primary(now, out, |p, ctx| {
            let (zxid, mut record) = (p.zab.last_proposed().next(), Vec::new());
            if p.prepare.complete_change(next.text(), zxid, now, ctx.tree, &mut record) != Outcome::Txn {
                ctx.effects.push(Effect::StepDown("the members in zoo.cfg.dynamic.next cannot be proposed"));
                return;
            }
            p.zab.change_members(zxid, Ensemble::clone(next), ctx);
            p.zab.propose(Record { zxid, payload: record.into() }, ctx);
        });
    }
}
