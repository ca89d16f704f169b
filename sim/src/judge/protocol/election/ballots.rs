//! The rules that compare the votes that servers have sent with each other, and with the servers' disks.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::Peer;
use quorate_core::event::{Action, Event, Health, Input, LinkEvent, Port, Role};
use quorate_core::ids::{Epoch, Millis, Sid, Zxid};
use quorate_core::knob::Knob;

use super::Rule;
use crate::check::ballot::{self, Ballot};
use crate::judge::protocol::{Rulebook, Step};
use crate::spec::quorum::{is_quorum_of, weight_in};
use crate::world::World;

/// The history that a vote states, in the order in which elections compare them.
type History = (Epoch, Zxid);

/// What one process has done in its elections.
#[derive(Clone, Debug, Default)]
struct Voter {
    /// The round with which its election began.
    first_round: i64,
    /// The round and the history of its latest vote in this election.
    latest: Option<(i64, History)>,
    /// Whether its election has started in the current input, as when the previous leader names the winner.
    has_just_started: bool,
    /// When bytes last arrived on an election connection from each server, in ms of its own clock.
    heard_at: BTreeMap<Sid, Millis>,
    pre_vote_timeout_ms: Millis,
    /// The version of its members before the current input.
    version: Option<i64>,
}

/// Returns the leader timeout of a follower, which a PING can raise between two of its pre-votes.
pub(super) fn announced_timeout_ms(peer: &Peer) -> Millis {
    if peer.role() == Role::Following { peer.leader_timeout_ms().unwrap_or(0) } else { 0 }
}

#[derive(Debug)]
pub(super) struct Ballots {
    voters: Vec<Voter>,
    /// The histories that each candidate has stated for itself.
    stated: BTreeSet<(Sid, History)>,
    /// Each vote that was sent, as its candidate, its round and its sender.
    cast: BTreeSet<(Sid, i64, Sid)>,
}

impl Ballots {
    pub(super) fn new(servers: usize) -> Self {
        Self { voters: vec![Voter::default(); servers], stated: BTreeSet::new(), cast: BTreeSet::new() }
    }

    /// `is_trusted` is asked before a violation is reported, and says whether all votes have arrived unchanged.
    pub(super) fn observe(
        &mut self,
        world: &World<'_>,
        n: usize,
        step: &Step<'_>,
        is_trusted: impl Fn() -> bool,
        rulebook: &mut Rulebook,
    ) {
        let (node, voter) = (&world.nodes[n], &mut self.voters[n]);
        let Some(peer) = node.server() else { return };
        let is_election = |link| node.port_of(link) == Some(Port::Election);
        let now = || node.clock.now(world.now).mono_ms;
        match *step {
            Step::Started => *voter = Voter::default(),
            Step::Input(input) => {
                (voter.has_just_started, voter.version) =
                    (false, peer.config().ensemble.as_ref().map(|own| own.version));
                voter.pre_vote_timeout_ms = voter.pre_vote_timeout_ms.max(announced_timeout_ms(peer));
                if let &Input::Link { link, event: LinkEvent::Bytes(_) } = input
                    && is_election(link)
                    && let Some((id, side)) = node.find(link)
                    && let Some(sender) = world.net.peek(id).map(|conn| conn.ends[1 - side].host)
                {
                    voter.heard_at.insert(Sid(i64::from(sender) + 1), now());
                }
            }
            Step::Action(&Action::Send { link, .. }, bytes) if is_election(link) => {
                ballot::all(bytes).for_each(|ballot| self.on_ballot(n, peer, &ballot, &is_trusted, rulebook));
            }
            Step::Action(Action::Event(event), _) => match *event {
                Event::ElectionStarted { round, .. } => {
                    (voter.first_round, voter.latest, voter.has_just_started) = (round, None, true);
                }
                Event::Elected { leader, .. } if leader == peer.config().sid && !voter.has_just_started => {
                    let first = voter.first_round;
                    let is_won = |round| has_quorum(peer, |sid| self.cast.contains(&(leader, round, sid)));
                    let mut votes = self.cast.range((leader, first, Sid(i64::MIN))..=(leader, i64::MAX, Sid(i64::MAX)));
                    let holds = is_won(first) || votes.any(|(_, round, _)| is_won(*round)) || !is_trusted();
                    rulebook.require(Rule::LeaderHasQuorum, holds, || {
                        format!("the server wins the election that began with round {first}")
                    });
                }
                Event::PreVote { timeout_ms, .. } => voter.pre_vote_timeout_ms = timeout_ms,
                Event::PreVoteWon(leader) => {
                    let oldest = now() - voter.pre_vote_timeout_ms;
                    let is_heard = |sid| voter.heard_at.get(&sid).is_some_and(|at| *at >= oldest);
                    rulebook.require(Rule::PreVoteHasContact, has_quorum(peer, is_heard) || !is_trusted(), || {
                        format!("the server gives up server {leader}")
                    });
                }
                _ => {}
            },
            _ => {}
        }
    }

    fn on_ballot(
        &mut self,
        n: usize,
        peer: &Peer,
        ballot: &Ballot,
        is_trusted: impl Fn() -> bool,
        rulebook: &mut Rulebook,
    ) {
        let (me, candidate, history) = (peer.config().sid, ballot.leader, (ballot.epoch, ballot.zxid));
        self.cast.insert((candidate, ballot.round, me));
        let before = self.voters[n].latest.take();
        // An abstention or a withdrawal has a negative number in place of its history.
        if !ballot.is_looking || ballot.epoch < 0 || ballot.zxid < Zxid::ZERO {
            return;
        }
        self.voters[n].latest = Some((ballot.round, history));
        let happened = || format!("the server votes for server {candidate} with {history:?} in round {}", ballot.round);
        let status = peer.history_status();
        if candidate == me {
            self.stated.insert((me, history));
            return rulebook.require(Rule::DamagedAbstains, status.health != Health::Damaged, happened);
        }
        rulebook.require(Rule::VoteWasStated, self.stated.contains(&(candidate, history)) || !is_trusted(), happened);
        if let (Some(members), Some(election)) = (&peer.config().ensemble, peer.election())
            && self.voters[n].version == Some(members.version)
        {
            let may_gain_weight = election.proposed().is_some() || election.candidate(candidate).is_some();
            let has_weight = !members.is_voter(candidate) || weight_in(members, candidate) > 0;
            rulebook.require(Rule::CandidateHasWeight, has_weight || may_gain_weight || !is_trusted(), happened);
        }
        // The history of a server that cannot lead, or that an operator has set aside, need not survive.
        // A vote in the input that activates new members may have been cast under the old ones.
        let members = peer.config().ensemble.as_ref().filter(|members| self.voters[n].version == Some(members.version));
        let may_lead = members.is_some_and(|members| weight_in(members, me) > 0);
        if may_lead && status.awaits.is_none() && !peer.config().knobs.has(Knob::ArbitraryVoteOrder) {
            let is_same =
                status.health == Health::Damaged && peer.damaged_log_end().is_some_and(|end| end.1 == history.1);
            rulebook.require(
                Rule::VoteCoversOwn,
                is_same || history >= (status.current_epoch, peer.logged_zxid()),
                happened,
            );
            let is_worse = before.is_some_and(|(round, earlier)| round == ballot.round && history < earlier);
            rulebook.require(Rule::VoteNeverWorse, !is_worse, happened);
        }
    }
}

/// Returns whether the server and those that `agree` are a quorum of its active configuration.
pub(super) fn has_quorum(peer: &Peer, agrees: impl Fn(Sid) -> bool) -> bool {
    let cfg = peer.config();
    cfg.ensemble.as_ref().is_none_or(|members| is_quorum_of(members, |sid| sid == cfg.sid || agrees(sid)))
}
