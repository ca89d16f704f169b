//! Which configuration is active (see `config/committed.rs`), and which one is pending (docs/protocol/quorum.md 12).
//!
//! The log is the source of truth for both. Its last committed configuration is active, and its newest uncommitted one
//! must also agree to every election and every commit. The files that operators and ZooKeeper read are written
//! afterwards.
//!
//! Only ZooKeeper can leave a proposal that is not in the log. It stores the proposal in a file, and its next leader
//! activates it without a transaction, so it may be active on other servers. This server *inherits* such a
//! configuration: it counts as a proposal that follows the end of the log, and a leader proposes it as the first
//! transaction of its epoch. For one from ZooKeeper's file, the log shows the outcome once it extends past the
//! configuration's version. One from a NEWLEADER is stored in `quorate/members`, and stays until it is active or a
//! later leader lacks it.
//!
//! Without `reconfigEnabled=true`, this server keeps following when the ensemble is reconfigured. That is safe, because
//! the leader counts acknowledgements by the active configuration, and an acknowledgement only states what is on this
//! server's disk. Exiting instead would needlessly disconnect its clients and cost the leader an acknowledgement.
//! However, the server neither votes nor leads, because it would count quorums by an outdated member list, and two
//! halves of the ensemble could then each elect a leader. This restriction starts as soon as the proposal is in its
//! log, because other servers may already know that it is committed.

#[cfg(test)]
mod exhaustive;

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::{Configuration, Ensemble, PeerConfig};
use crate::ids::{Epoch, Sid, Zxid};
use crate::lineage::offer::{Deployment, Offer, Source, Verdict, may_replace};
use crate::mutant::{Mutants, plant};
use crate::zab::history::History;

/// What this server has stored about proposals.
#[derive(Debug)]
pub(super) struct Log<'a> {
    pub(super) history: &'a History,
    /// The text of the proposal in `quorate/members`.
    pub(super) stored: Option<Bytes>,
}

impl Log<'_> {
    fn stores(&self, next: &Ensemble) -> bool {
        self.stored.as_ref().is_some_and(|text| Ensemble::version_of(text) == next.version)
    }
}

/// Something that a server has learned about the membership. Each text is that of a configuration.
#[derive(Clone, Debug)]
pub(super) enum Fact {
    /// The configuration is committed. It may be that of another ensemble, whose data directory was copied.
    Committed(Source, Bytes),
    /// A server with `--join` has found its ensemble, whose configuration replaces the one that it started with.
    Joined(Arc<Configuration>),
    /// Recovery has read the log and the files.
    Recovered,
    /// A leader has sent this configuration with NEWLEADER, and its history lacks it.
    Offered(Bytes),
    /// A leader that sent this configuration with NEWLEADER has sent UPTODATE.
    Synced(Bytes),
    /// Transactions have been applied.
    Applied { is_learner: bool },
    /// The server is about to vote.
    Voting,
    /// This server is the established leader of this epoch, and has inherited nothing.
    Established(Epoch),
    /// The server has applied the history of an established leader.
    Serving,
    /// This leader has proposed the configuration with its last transaction.
    Proposed(Arc<Configuration>),
}

/// A change that the rest of the server must follow.
#[derive(Clone, Debug)]
pub(super) enum Change {
    /// The configuration is active, and only its quorums count.
    Activated(Arc<Configuration>),
    /// Reconfiguration is disabled, so the members stay, with a newer version and text. The lines advise the operator.
    Relabelled(Arc<Configuration>, Vec<String>),
    /// The text of the inherited configuration, or `None` if there is none any more.
    Inherited(Option<Bytes>),
    /// The pending configuration, if any, whose quorum the next election and the next leader need too.
    Pending(Option<Arc<Configuration>>),
    /// From its last proposal on, this leader needs a quorum of the configuration too.
    Proposed(Arc<Configuration>),
}

/// Explains how a server with server lines would treat the `stored` members, if its operator would not expect that.
#[must_use]
pub fn stored_members_warning(cfg: &PeerConfig, stored: &Ensemble) -> Option<String> {
    let lines = cfg.ensemble.as_ref()?;
    let consequence = match Membership::new(cfg, false).judge(Source::Disk, stored)? {
        Verdict::Ignore if !lines.has_quorums_of(stored) => {
            "None is in the server lines, which have other voters, so the server will wait. If they are the same \
             machines under other names, correct the lines. For a copy, run `quorate members resolve`"
        }
        Verdict::Ignore | Verdict::Wait => {
            "None is in the server lines, so the server will ignore them, and use the data with the servers of its lines. \
             If they are the same machines under other names, correct the lines"
        }
        Verdict::Relabel if !lines.has_quorums_of(stored) => {
            "The server lines have other voters, so the server will neither vote nor lead. Correct the lines"
        }
        Verdict::Take if stored.bypasses(cfg.sid, lines.voters()) => {
            "They replace the server lines, and have a quorum without most of them. The server will not lead until \
             most of those answer as empty or removed. Check that this is the right volume, and correct the lines"
        }
        Verdict::Take | Verdict::Relabel => return None,
    };
    let members: Vec<String> =
        stored.members.iter().map(|member| format!("{}={}", member.sid, member.quorum)).collect();
    Some(format!("the data directory has the members {}. {consequence}", members.join(", ")))
}

/// One server's knowledge of the ensemble's members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Membership {
    /// A standalone server has no configuration.
    active: Option<Arc<Configuration>>,
    inherited: Option<Arc<Configuration>>,
    deployment: Deployment,
    /// The members in the data directory, if the server lines name none of them and this server has not served since.
    foreign: Option<Arc<Configuration>>,
    me: Sid,
    mutants: Mutants,
}

impl Membership {
    pub(super) fn new(cfg: &PeerConfig, joins: bool) -> Self {
        let deployment = match (cfg.features.reconfig, joins) {
            (false, _) => Deployment::Fixed,
            (true, false) => Deployment::Reconfig,
            (true, true) => Deployment::Join,
        };
        let (active, inherited) = (cfg.ensemble.clone(), cfg.proposed.clone());
        Self { active, inherited, deployment, foreign: None, me: cfg.sid, mutants: cfg.mutants }
    }

    fn is_dynamic(&self) -> bool {
        self.deployment != Deployment::Fixed
    }

    pub(super) const fn active(&self) -> Option<&Arc<Configuration>> {
        self.active.as_ref()
    }

    /// Returns the newest configuration whose outcome is unknown.
    pub(super) fn pending(&self, log: &Log<'_>) -> Option<Arc<Configuration>> {
        self.logged(log).or_else(|| self.inherited(log))
    }

    /// Returns the pending configuration if it is not in the log. If the log holds one too, the inherited one counts
    /// once that is active.
    pub(super) fn inherited(&self, log: &Log<'_>) -> Option<Arc<Configuration>> {
        self.inherited.clone().filter(|next| self.is_ahead_of(log, next) && self.logged(log).is_none())
    }

    /// Returns whether [`Fact::Applied`] can change anything.
    pub(super) const fn awaits_outcome(&self) -> bool {
        self.inherited.is_some()
    }

    /// Returns whether reconfiguration is disabled on this server and the ensemble may have moved to different quorums.
    pub(super) fn is_superseded(&self, log: &Log<'_>) -> bool {
        let Some(own) = self.active.as_ref().filter(|_| !self.is_dynamic()) else { return false };
        let mut proposed = log.history.proposed_members().filter_map(Configuration::read);
        own.is_superseded() || proposed.any(|next| self.is_proposed(&next) && !own.has_quorums_of(&next))
    }

    /// Takes a fact into account. Returns what has changed, in order.
    #[must_use]
    pub(super) fn observe(&mut self, fact: Fact, log: &Log<'_>) -> Vec<Change> {
        let mut changes = Vec::new();
        match fact {
            Fact::Committed(source, text) => {
                plant!(self.mutants, RecoveryKeepsOldMembers => if source == Source::Disk { return changes });
                self.commit(source, text, &mut changes);
            }
            Fact::Joined(members) => {
                (self.active, self.foreign) = (Some(members.clone()), None);
                changes.push(Change::Activated(members));
            }
            Fact::Recovered => {
                // The newest members in the log may be committed, although the watermark does not say so yet.
                let is_foreign = |next: &Arc<Configuration>| self.judge(Source::Log, next) == Some(Verdict::Ignore);
                let logged = log.history.newest_members().and_then(Configuration::read).filter(is_foreign);
                self.foreign = self.contradicted().cloned().or(logged).or(self.foreign.take());
                let files = log.stored.clone().and_then(Configuration::read).into_iter().chain(self.inherited.take());
                if let Some(next) = files.max_by_key(|next| (self.is_ahead_of(log, next), next.version)) {
                    self.inherit(next, log);
                    changes.push(Change::Inherited(self.inherited.as_ref().map(|next| next.text().clone())));
                }
            }
            Fact::Offered(text) => {
                let Some(next) = Configuration::read(text.clone()) else { return changes };
                // Only one reconfiguration is in flight at a time, so an earlier one in the history is committed.
                if let Some(earlier) = log.history.newest_members().filter(|t| Ensemble::version_of(t) < next.version) {
                    self.commit(Source::Log, earlier, &mut changes);
                }
                if self.inherit(next, log) {
                    changes.push(Change::Inherited(Some(text)));
                }
            }
            Fact::Synced(text) => {
                // A ZooKeeper leader may send a configuration that it has only proposed.
                let at = log.history.proposal_of_members(Ensemble::version_of(&text));
                if !self.is_dynamic() || at.is_none_or(|at| at <= log.history.committed()) {
                    self.commit(Source::Leader, text, &mut changes);
                }
                // The sync may have removed a proposal from the log.
                self.review(log, &mut changes);
            }
            Fact::Applied { is_learner } => {
                // An observer may have been a voter only because of the inherited configuration.
                if self.drop_resolved(log, &mut changes) && is_learner {
                    self.review(log, &mut changes);
                }
            }
            Fact::Voting => self.review(log, &mut changes),
            Fact::Established(epoch) => {
                // The initial configuration starts without a version. Giving it one makes it newer than the member
                // list of any server that wants to join, and than those of another ensemble in the log.
                let needs_version = self.is_dynamic() && !self.is_confirmed();
                if let Some(own) = self.active.as_mut().filter(|_| needs_version) {
                    *own = own.with_version(Zxid::new(epoch, 0).0);
                    changes.push(Change::Activated(own.clone()));
                }
            }
            Fact::Serving => self.foreign = None,
            Fact::Proposed(next) => changes.push(Change::Proposed(next)),
        }
        changes
    }

    pub(super) const fn has_foreign_disk(&self) -> bool {
        self.foreign.is_some()
    }

    /// Returns the members in the data directory, if the server lines give a quorum that these lack. The lines may be
    /// those of a copy, or an outdated template that spells the addresses differently.
    pub(super) fn contradicted(&self) -> Option<&Arc<Configuration>> {
        plant!(self.mutants, OutdatedLinesElect => return None);
        let (own, stored) = self.active.as_ref().zip(self.foreign.as_ref())?;
        (own.version < stored.version && !own.has_quorums_of(stored)).then_some(stored)
    }

    /// See [`Offer::is_own_confirmed`].
    fn is_confirmed(&self) -> bool {
        self.active.as_ref().is_some_and(|own| own.version > 0) && self.foreign.is_none()
    }

    /// Decides on a list, unless it is no newer than the active one.
    fn judge(&self, source: Source, next: &Ensemble) -> Option<Verdict> {
        let own = self.active.as_ref().filter(|own| next.version > own.version)?;
        let overlaps = own.shares_a_member_with(next);
        plant!(self.mutants, CopiedMembersAreTaken => let overlaps = overlaps || source == Source::Disk);
        Some(may_replace(self.deployment, Offer { source, overlaps, is_own_confirmed: self.is_confirmed() }))
    }

    /// Returns whether a list in the log or in a file may become active here.
    fn is_proposed(&self, next: &Ensemble) -> bool {
        matches!(self.judge(Source::Log, next), Some(Verdict::Take | Verdict::Relabel))
    }

    /// Returns the newest configuration in the log, if it is not active yet.
    fn logged(&self, log: &Log<'_>) -> Option<Arc<Configuration>> {
        Configuration::read(log.history.newest_members()?).filter(|next| self.is_proposed(next))
    }

    fn is_ahead_of(&self, log: &Log<'_>, next: &Ensemble) -> bool {
        self.is_dynamic() && self.is_proposed(next) && (Zxid(next.version) > log.history.last() || log.stores(next))
    }

    /// Adopts a committed configuration, as far as [`may_replace`] allows.
    fn commit(&mut self, source: Source, text: Bytes, changes: &mut Vec<Change>) {
        // Recovery reports the tree's list after every read, so the own one is not parsed again.
        let is_news = |own: &Arc<Configuration>| *own.text() != text && Ensemble::version_of(&text) >= own.version;
        let Some(own) = self.active.clone().filter(is_news) else { return };
        let Some(next) = Configuration::read(text) else { return };
        if source == Source::Disk && next.version > 0 {
            self.foreign = (!own.shares_a_member_with(&next)).then(|| next.clone());
        }
        match self.judge(source, &next) {
            Some(Verdict::Take) => {
                changes.push(Change::Activated(self.active.insert(next.without_wildcards(self.me, &own)).clone()));
            }
            Some(Verdict::Relabel) => {
                let advice = if own.has_quorums_of(&next) { Vec::new() } else { own.advice(&next) };
                let own = self.active.insert(own.with_committed(&next, next.text().clone()));
                changes.push(Change::Relabelled(own.clone(), advice));
            }
            Some(Verdict::Ignore | Verdict::Wait) | None => {}
        }
    }

    /// Inherits `next` unless the log shows its outcome. Returns whether it did.
    fn inherit(&mut self, next: Arc<Configuration>, log: &Log<'_>) -> bool {
        plant!(self.mutants, InheritedChangeIsIgnored => return false);
        plant!(self.mutants, LoggedChangeHidesInherited => if self.logged(log).is_some() { return false });
        let is_ahead = self.is_ahead_of(log, &next);
        if is_ahead {
            self.inherited = Some(next);
        }
        is_ahead
    }

    /// Drops the inherited configuration once it is active, or once a later transaction or configuration has been
    /// committed. Returns whether it did.
    fn drop_resolved(&mut self, log: &Log<'_>, changes: &mut Vec<Change>) -> bool {
        let is_resolved = |next: &mut Arc<Configuration>| {
            self.active.as_ref().is_some_and(|own| next.version <= own.version)
                || (next.version <= log.history.applied().0 && !log.stores(next))
        };
        let is_dropped = self.inherited.take_if(is_resolved).is_some();
        if is_dropped {
            changes.push(Change::Inherited(None));
        }
        is_dropped
    }

    /// Reduces the proposals to at most one, and reports it.
    fn review(&mut self, log: &Log<'_>, changes: &mut Vec<Change>) {
        if !self.is_dynamic() {
            return;
        }
        let mut proposals: Vec<Bytes> = log.history.proposed_members().chain(log.stored.clone()).collect();
        proposals.sort_by_key(|text| Ensemble::version_of(text));
        proposals.dedup();
        // Only one reconfiguration is in flight at a time, so the one before the last has been committed. Adopting it
        // also lets other servers learn it from this one.
        if let Some(committed) = proposals.into_iter().nth_back(1) {
            self.commit(Source::Log, committed, changes);
        }
        self.drop_resolved(log, changes);
        changes.push(Change::Pending(self.pending(log)));
    }
}
