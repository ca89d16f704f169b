//! Proposals, their ACKs and their commits (docs/protocol/quorum.md 6 and 12).

use quorate_core::event::Event;
use quorate_core::ids::{Sid, Zxid};
use quorate_core::quorum::{Tally, Verifier};

use super::link::{PACKET_OVERHEAD, Stage};
use super::{Leader, Phase};
use crate::judge::protocol::broadcast::{Context, require};
use crate::spec::quorum::Quorum;

/// The quorum rules of a leader.
#[derive(Debug)]
pub(super) enum Quorums {
    /// The rules under which the leader was elected. The rules of membership check them.
    Elected(Verifier),
    /// The rules of an established leader, and the zxid from which those of a proposed configuration apply too.
    Established { active: Quorum, proposed: Option<(Zxid, Quorum)> },
}

impl Quorums {
    /// Returns whether the selected servers form a quorum for the proposal `zxid`.
    fn accept_for(&self, zxid: Zxid, includes: impl Fn(usize) -> bool) -> bool {
        match self {
            Self::Elected(verifier) => {
                let mut tally = Tally::new();
                for sid in verifier.voters().iter().filter(|sid| includes((sid.0 as usize).wrapping_sub(1))) {
                    tally.add(verifier, *sid);
                }
                tally.is_quorum(verifier)
            }
            Self::Established { active, proposed } => {
                active.is_quorum(&includes)
                    && proposed.as_ref().is_none_or(|(from, next)| zxid < *from || next.is_quorum(&includes))
            }
        }
    }

    pub(super) fn is_voter(&self, server: usize) -> bool {
        self.weight(server).is_some()
    }

    /// Returns the highest weight of a voter in any configuration.
    pub(super) fn weight(&self, server: usize) -> Option<u64> {
        match self {
            Self::Elected(verifier) => {
                let sid = Sid(server as i64 + 1);
                verifier.is_voter(sid).then(|| verifier.weight(sid).unsigned_abs())
            }
            Self::Established { active, proposed } => {
                let all = [active].into_iter().chain(proposed.as_ref().map(|(_, next)| next));
                all.filter_map(|quorum| quorum.group_and_weight(server)).map(|(_, weight)| weight).max()
            }
        }
    }
}

fn quorum_of(text: &[u8]) -> Quorum {
    Quorum::of_members(&String::from_utf8_lossy(text))
}

impl Leader {
    /// Returns whether the selected servers form a quorum of every configuration. A voter may have no machine.
    pub(super) fn is_quorum(&self, includes: impl Fn(usize) -> bool) -> bool {
        self.quorums.accept_for(Zxid(i64::MAX), |n| n < self.acked.len() && includes(n))
    }

    /// Makes the configuration with this text the only one.
    pub(super) fn activate(&mut self, text: &[u8]) {
        self.quorums = Quorums::Established { active: quorum_of(text), proposed: None };
        (self.news.has_acks, self.news.changes_voters) = (true, true);
    }

    /// Returns whether a reconfiguration is committed and not active yet.
    pub(super) fn is_activating(&self) -> bool {
        matches!(self.quorums, Quorums::Established { proposed: Some((zxid, _)), .. } if zxid <= self.committed)
    }

    /// Returns the zxid of the first proposal that is not committed.
    fn next_to_commit(&self) -> Zxid {
        self.committed.max(Zxid::new(self.epoch, 0)).next()
    }

    fn has_quorum_for(&self, zxid: Zxid) -> bool {
        zxid <= self.last && self.quorums.accept_for(zxid, |n| self.acked.get(n) >= Some(&zxid))
    }

    pub(super) fn on_broadcast_event(&mut self, event: &Event, cx: &mut Context<'_>) {
        match *event {
            Event::Proposed { zxid, ref record, .. } => {
                let previous = self.last_proposed();
                let is_next = zxid == previous.next() && zxid.counter() <= cx.cfg.limits.epoch_len;
                let holds = is_next && self.phase == Phase::Established && self.transfer.is_none();
                require!(cx, ProposalOrder, holds, "it proposes {zxid} after {previous}");
                self.last = zxid;
                self.note_progress(false, cx);
                self.waiting.push(zxid, record.len());
                self.news.concerns_all = true;
            }
            Event::Logged { .. } => self.was_log_full |= cx.is_log_full(self.waiting.bytes),
            Event::Durable(zxid) => {
                (self.acked[cx.n], self.was_log_full, self.news.has_acks) = (zxid, false, true);
                self.waiting.release(zxid.min(cx.replica.applied));
            }
            Event::Decided(zxid) => {
                let (next, bytes) = (self.next_to_commit(), self.waiting.bytes);
                require!(
                    cx,
                    CommitQuorum,
                    zxid == next && self.has_quorum_for(zxid),
                    "it commits {zxid}; {next} is next"
                );
                require!(cx, LogBound, !cx.is_log_full(bytes), "it commits {zxid} with {bytes} bytes waiting");
                self.commit(zxid, cx);
            }
            Event::Applied { zxid, .. } => self.waiting.release(zxid.min(cx.replica.durable)),
            Event::MembersProposed(ref text) => {
                if let Quorums::Established { proposed, .. } = &mut self.quorums {
                    *proposed = Some((self.last, quorum_of(text)));
                }
                self.reconfigs.push(self.last);
                self.news.changes_voters = true;
            }
            Event::MembersInForce { ref text, .. } if self.phase == Phase::Established => {
                self.note_quorum(cx);
                self.activate(text);
                self.confirm_requests(cx);
            }
            _ => {}
        }
    }

    /// Records a commit, which each learner is owed.
    pub(super) fn commit(&mut self, zxid: Zxid, cx: &Context<'_>) {
        self.committed = zxid;
        self.note_progress(true, cx);
        self.news.concerns_all = true;
        let record = cx.ledger.record(zxid).map_or(cx.cfg.limits.frame_max, <[u8]>::len);
        for link in self.links.iter_mut().filter(|link| link.stage >= Stage::Forwarding) {
            link.withheld_bytes += PACKET_OVERHEAD + size_of::<Sid>() + if link.is_observer { record } else { 0 };
        }
    }

    pub(super) fn on_ack(&mut self, i: usize, zxid: Zxid) {
        let link = &mut self.links[i];
        let acked = match link.stage {
            Stage::Forwarding if zxid == Zxid::new(self.epoch, 0) => {
                link.stage = Stage::Acked;
                self.discovery.count_synced(link.server);
                self.news.changes_voters = true;
                link.early_ack
            }
            Stage::Forwarding => return link.early_ack = link.early_ack.max(zxid),
            _ => zxid,
        };
        link.owes_ack &= acked < link.proposed;
        self.acked[link.server] = self.acked[link.server].max(acked);
        self.news.has_acks = true;
    }

    pub(super) fn settle_commits(&self, cx: &mut Context<'_>) {
        // A leader that a reconfiguration has deposed commits nothing further.
        let is_deposed = self.is_activating() && cx.peer.is_transferring_leadership();
        if self.phase == Phase::Established && !is_deposed && !self.was_log_full && !cx.node.is_repairing() {
            let next = self.next_to_commit();
            require!(cx, CommitDue, !self.has_quorum_for(next), "it does not commit {next}");
        }
    }
}
