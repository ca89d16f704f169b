//! The self-check of a leader or an observer master.

use crate::config::PeerConfig;
use crate::disk::{Disk, ReaderId};
use crate::event::Health;
use crate::invariant::{Checked, invariant};
use crate::quorum::Verifier;
use crate::zab::history::History;
use crate::zab::leader::confirm::SyncOrigin;
use crate::zab::leader::handler::{Handler, Stage};
use crate::zab::leader::reconfig::rules_for;
use crate::zab::leader::{Leader, Mode, Phase};

impl Leader {
    pub(crate) fn check_invariants(
        &self,
        cfg: &PeerConfig,
        verifier: &Verifier,
        disk: &Disk,
        history: &History,
    ) -> Checked {
        for (link, h) in &self.handlers {
            invariant!(*link == h.link && !h.closed, "each handler is open, and stored under its link");
            h.check_invariants()?;
            self.check_handler(h)?;
        }
        if self.mode == Mode::ObserverMaster {
            invariant!(
                self.established() && self.outstanding.is_empty() && self.confirm.waiting() == 0,
                "an observer master neither proposes nor confirms"
            );
            invariant!(self.last_proposed == history.committed(), "an observer master has relayed every commit");
            return Ok(());
        }
        if self.mode == Mode::Ensemble {
            self.check_phase(verifier, disk, history)?;
        }
        self.check_outstanding(verifier, disk, history)?;
        self.check_transfer()?;
        // A reconfiguration changes the quorums between two packets, and only the next packet acts on that.
        if self.change.is_none() {
            let decided = self.outstanding.front().map_or(self.last_proposed, |_| history.committed());
            self.confirm.check_invariants(verifier, decided)?;
        }
        if !cfg.features.reconfig {
            self.check_readings(verifier)?;
        }
        Ok(())
    }

    /// Returns the readers of the files from which learners are served.
    pub(crate) fn readers(&self) -> impl Iterator<Item = ReaderId> {
        self.handlers.values().filter_map(|h| h.reader())
    }

    fn check_phase(&self, verifier: &Verifier, disk: &Disk, history: &History) -> Checked {
        let (accepted, current) = (disk.accepted_epoch(), disk.current_epoch());
        let epochs_fit = match self.phase {
            Phase::Gathering => self.epoch == 0,
            Phase::Promising => (accepted == self.epoch || disk.is_busy()) && current < self.epoch,
            Phase::Syncing => accepted == self.epoch && (current == self.epoch || disk.is_busy()),
            Phase::Broadcast => accepted == self.epoch && current == self.epoch,
            Phase::Fixing | Phase::Opening => false,
        };
        invariant!(epochs_fit, "the leader's phase matches the epochs on its disk");
        self.discovery.check_invariants(self.phase, verifier)?;
        if self.phase == Phase::Syncing {
            let is_due = current == self.epoch && self.newleader.is_quorum(verifier);
            invariant!(!is_due, "a quorum of ACKs of NEWLEADER establishes the leader");
        } else {
            invariant!(self.newleader.is_empty(), "ACKs of NEWLEADER count only while the leader waits for them");
        }
        if self.established() {
            invariant!(disk.health() == Health::Intact, "an established leader trusts its disk");
            invariant!(history.applied() >= self.initial, "an established leader has applied its initial history");
            invariant!(self.last_proposed.epoch() == self.epoch, "a leader proposes in its own epoch");
            invariant!(verifier.is_joint() == self.change.is_some(), "two quorums count only in a reconfiguration");
        } else {
            invariant!(history.last() == self.initial, "only an established leader extends its history");
            invariant!(!self.contact.short && !self.is_leaving(), "only an established leader loses its leadership");
        }
        Ok(())
    }

    fn check_outstanding(&self, verifier: &Verifier, disk: &Disk, history: &History) -> Checked {
        let uncommitted = history.tail().map(|record| record.zxid).filter(|zxid| *zxid > history.committed());
        invariant!(
            self.outstanding.iter().map(|o| o.zxid).eq(uncommitted.filter(|_| self.established())),
            "the outstanding proposals are the uncommitted end of the history"
        );
        for o in &self.outstanding {
            let rules = rules_for(self.change.as_ref(), o.zxid, verifier);
            o.acks.check_invariants(rules)?;
            let syncing = self.handlers.values().filter(|h| matches!(h.stage, Stage::Feeding(_) | Stage::Forwarding));
            invariant!(
                syncing.filter_map(|h| h.sid).all(|sid| !o.acks.contains(rules, sid)),
                "a new sync discards the ACKs of the learner's earlier connections"
            );
            invariant!(
                o.acks.contains(rules, self.me) == (rules.is_voter(self.me) && o.zxid <= disk.durable()),
                "the leader counts itself for exactly the proposals that are durable in its log"
            );
        }
        Ok(())
    }

    fn check_handler(&self, h: &Handler) -> Checked {
        let stage_fits = match h.stage {
            Stage::Info => true,
            Stage::EpochPending => h.rejected.is_some() || self.phase == Phase::Gathering,
            Stage::AckEpoch => self.phase != Phase::Gathering,
            Stage::Waiting => self.phase == Phase::Promising,
            Stage::Feeding(_) | Stage::Forwarding => matches!(self.phase, Phase::Syncing | Phase::Broadcast),
            Stage::Acked => self.phase == Phase::Syncing,
            Stage::Up => self.established(),
        };
        invariant!(stage_fits, "no learner is ahead of the leader's phase, or left behind in an earlier one");
        invariant!(
            self.mode != Mode::ObserverMaster || h.observer || h.sid.is_none(),
            "an observer master serves only observers"
        );
        invariant!(
            self.confirm.count(SyncOrigin::Rejected(h.link)) == usize::from(h.rejected.is_some()),
            "a rejected learner waits for a confirmation round"
        );
        invariant!(
            self.mode == Mode::ObserverMaster
                || h.pending_syncs() == self.confirm.count(SyncOrigin::Learner(h.link)) + h.delayed_syncs(),
            "each pending sync of a learner waits in exactly one queue"
        );
        Ok(())
    }
}
