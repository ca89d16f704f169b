//! A simulated operator who gives up data to get the ensemble back: `quorate members force` and `quorate members
//! resolve` (docs/recovery.md). These runs are outside the fault model, but the procedures must work.

use quorate_core::config::{Configuration, Ensemble, Member, MemberKind};
use quorate_core::event::{AdminCommand, Dir, DiskOp, FileName, Health, Input, Resolution};
use quorate_core::ids::Zxid;
use quorate_core::lineage::FORCED_EPOCH_GAP;

use crate::base::time::Micros;
use crate::check::observe::Down;
use crate::spec::FaultKind;
use crate::spec::latency::is_within;
use crate::world::World;
use crate::world::healing::SLOWEST_ROUND_TRIP_TICKS;
use crate::world::hook::Moment;

/// The faults after which no procedure is promised to work, because servers may have exchanged anything.
const BYZANTINE_FAULTS: &[FaultKind] =
    &[FaultKind::Lose, FaultKind::Duplicate, FaultKind::Replay, FaultKind::Corrupt, FaultKind::Clone];
/// How often the operator runs `members resolve`. A second run handles a server that turned out to be in conflict.
const MAX_RESOLUTIONS: u32 = 2;

/// The operator's progress at the end of a run that has left the fault model.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::world) struct Disaster {
    /// When the operator last acted, or last saw a leader make progress.
    acted_at: Option<Micros>,
    resolutions: u32,
}

impl Disaster {
    pub(in crate::world) const fn has_begun(&self) -> bool {
        self.acted_at.is_some()
    }
}

impl World<'_> {
    /// Stops all servers, and makes an ensemble of one from a voter that was serving. The others return when the fault
    /// period ends, although the manual says that they must stay down.
    pub(in crate::world) fn force_members(&mut self) {
        let is_voter = |n: &usize| self.voters.group_and_weight(*n).is_some();
        let Some(n) = (0..self.nodes.len()).filter(is_voter).find(|n| self.serves(*n)) else { return };
        let Some(peer) = self.nodes[n].server() else { return };
        let Some(own) = peer.config().ensemble.as_ref().and_then(|all| all.member(peer.config().sid)) else { return };
        let own = Member { kind: MemberKind::Participant, group: None, weight: 1, ..own.clone() };
        let epoch = peer.epoch() + FORCED_EPOCH_GAP;
        self.suspend_checks("an operator ran members force");
        for other in 0..self.nodes.len() {
            self.stop(other, Down::Kill);
            self.nodes[other].booting = false;
        }
        self.journal.note_of(n, format_args!("an operator runs members force"));
        let node = &mut self.nodes[n];
        // The command syncs the directory, so no rename of the killed server comes after its own.
        _ = node.disk.execute(&DiskOp::FsyncDir(Dir::Data));
        node.disk.install(&FileName::new(Dir::Data, "acceptedEpoch"), epoch.to_string().as_bytes());
        node.members = Some(Configuration::new(Ensemble { members: vec![own], version: Zxid::new(epoch, 0).0 }));
        node.proposed = None;
        node.features.lone_voter = true;
        self.boot_after(n, 0);
    }

    /// Takes the operator's next step towards an ensemble in which every server serves. Returns whether to wait for it.
    pub(in crate::world) fn recover_from_disaster(&mut self) -> bool {
        let is_byzantine = self.faults.injected.iter().any(|fault| BYZANTINE_FAULTS.contains(&fault.kind));
        let is_expected = self.spec.checks.liveness && is_within(self.spec, SLOWEST_ROUND_TRIP_TICKS);
        if !is_expected || is_byzantine || self.spec.topology.impostor {
            return false;
        }
        let all: Vec<usize> = (0..self.nodes.len()).filter(|n| self.is_installed(*n)).collect();
        let Some(acted_at) = self.operators.disaster.acted_at else {
            self.net.blocks.retain(|block| block.id != 0);
            for n in &all {
                if self.nodes[*n].active_faults.standalone {
                    self.journal.note_of(*n, format_args!("an operator returns the server to its ensemble"));
                    self.end_standalone(*n);
                }
            }
            self.heal_servers(all);
            self.operators.disaster.acted_at = Some(self.now);
            return true;
        };
        // A server whose files make it exit at every start needs a new disk, which is another procedure.
        let has_started = |n: &usize| self.nodes[*n].server().is_some_and(|peer| peer.recovering().is_none());
        let Some(idle) = all.iter().copied().find(|n| !self.serves(*n)) else { return false };
        if self.is_history_being_read() {
            self.operators.disaster.acted_at = Some(self.now);
            return true;
        }
        if self.now < acted_at + self.recovery_time() {
            return true;
        }
        if !all.iter().all(has_started) {
            return false;
        }
        if self.operators.disaster.resolutions == MAX_RESOLUTIONS {
            self.show(&Moment::Unresolved(idle));
            return self.over.is_some();
        }
        self.run_resolve(&all);
        self.operators.disaster.acted_at = Some(self.now);
        self.operators.disaster.resolutions += 1;
        true
    }

    /// Keeps the leader's history, or else the newest of a voter. Every other server that does not serve sets its own
    /// aside. A server refuses a voter that its configuration lacks, so ensembles that have split are resolved apart.
    fn run_resolve(&mut self, all: &[usize]) {
        let candidates = all.iter().filter_map(|n| {
            let peer = self.nodes[*n].server()?;
            let (sid, status) = (peer.config().sid, peer.history_status());
            let may_lead = peer.config().ensemble.as_ref()?.member(sid).is_some_and(|own| own.weight > 0);
            let is_voter = peer.config().ensemble.as_ref()?.is_voter(sid) && may_lead;
            let position = if self.serves(*n) { status.claim.committed } else { status.claim.logged };
            let rank = (self.serves(*n), status.claim.logged.zxid, status.health == Health::Intact);
            is_voter.then_some((rank, *n, sid, position))
        });
        let candidates: Vec<_> = candidates.collect();
        for n in all.iter().copied().filter(|n| !self.serves(*n)).collect::<Vec<_>>() {
            let members = self.nodes[n].server().and_then(|peer| peer.config().ensemble.as_ref());
            let known = candidates.iter().filter(|(_, _, sid, _)| members.is_some_and(|all| all.is_voter(*sid)));
            let Some(&(_, kept, server, committed)) = known.max_by_key(|(rank, ..)| *rank) else { continue };
            self.journal.note_of(n, format_args!("an operator runs members resolve --keep {server}"));
            let resolution = if n == kept { Resolution::Keep } else { Resolution::Follow { server, committed } };
            self.step(n, Input::Admin(AdminCommand::Resolve(resolution)));
        }
    }
}
