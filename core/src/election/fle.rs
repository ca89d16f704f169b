//! The voting logic of fast leader election (docs/protocol/quorum.md 2.4 to 2.6). [`crate::election`] outlines the
//! algorithm.
//!
//! A LOOKING server handles a notification according to the sender's state and round:
//!
//! - LOOKING in an older round: the vote is ignored, and the sender is sent the current one.
//! - LOOKING in a newer round: this server moves to that round and votes for the better of the sender's candidate and
//!   itself.
//! - LOOKING in the same round: this server adopts the vote if it is better than its own.
//! - FOLLOWING or LEADING: this server joins that leader once a quorum follows it and the leader itself reports
//!   LEADING. After a wait, fewer reports are enough, because the other followers may be unreachable.
//!
//! Unlike in ZooKeeper, a server that may have lost acknowledged data abstains, so that it cannot help to elect a
//! leader that lacks committed transactions. A damaged server votes only for a candidate that has at least as much as
//! its log had, and the `Census` decides whether an empty one votes.

mod invariants;
mod joining;
mod knobs;
mod new_voter;
mod standing;
mod withdrawal;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::Timing;
use crate::election::by_sid::BySid;
use crate::election::links::{Announcement, ReceivedNotification};
use crate::election::{OwnHistory, REPAIR_ADVICE};
use crate::ids::{Epoch, Millis, Sid, Zxid};
use crate::knob::Knobs;
use crate::mutant::{Mutants, plant};
use crate::quorum::{Census, Tally, Verifier, reaches};
use crate::wire::notification::{Vote, VoterState};
use new_voter::Candidacy;
use standing::Standing;
use withdrawal::Withdrawal;

/// The result of an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Decision {
    /// The id of the elected leader.
    pub leader: Sid,
    /// The winning vote.
    pub vote: Vote,
    /// The round in which the leader was elected.
    pub round: i64,
    /// Whether every voter was LOOKING without a history. If so, no data can be lost, and empty voters count.
    pub(crate) nothing_anywhere: bool,
}

/// What a server must do after it has handled a notification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reaction {
    /// There is nothing to send.
    Nothing,
    /// This server's vote has changed and must be sent to every voter.
    Broadcast,
    /// This server's state and vote must be sent to the given server.
    Answer(Sid),
    /// A quorum already follows a leader, and this server must join it.
    Join(Decision),
}

/// How a notification has changed an empty server's right to vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum EligibilityChange {
    None,
    /// Another server has data, so this one abstains and can only join a leader.
    MustAbstain,
    /// Every voter is taking part, so this server may vote again.
    MayVote,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct LatestVote {
    state: VoterState,
    vote: Vote,
    round: i64,
}

/// What a server knows at the start of an election, apart from its history.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Circumstances {
    /// After `quorate members resolve`, the server votes only for the given server or for that server's candidate.
    pub(crate) restricted_to: Option<Sid>,
    /// The newest epoch and zxid that the server can have acknowledged, if it is damaged and knows them. It then votes
    /// for a candidate that has at least that much.
    pub(crate) damaged_log_end: Option<(Epoch, Zxid)>,
    /// Whether it reports its history to its leader, which then needs its epoch too.
    pub(crate) reports_history: bool,
    /// A leader of another ensemble, and the time until which the server does not try to join it again.
    pub(crate) avoided_leader: Option<(Sid, Millis)>,
    pub(crate) accepted_epoch: Epoch,
    pub(crate) has_slow_disk: bool,
}

/// One server's voting state. A server that has no candidate votes for [`NO_CANDIDATE`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FastLeaderElection {
    me: Sid,
    verifier: Verifier,
    min_interval: Millis,
    max_interval: Millis,
    state: VoterState,
    /// While LOOKING, the current round (ZooKeeper's logical clock). Otherwise, the round that elected the leader.
    round: i64,
    own: OwnHistory,
    /// While LOOKING, the vote that this server proposes. Otherwise, the vote that it reports to LOOKING servers.
    vote: Vote,
    /// The latest notification from each voter in this election.
    seen: BySid<LatestVote>,
    /// The voters, including this server, that share its vote and round. While LEADING, the voters that may still
    /// follow it.
    agree: Tally,
    /// While LEADING, when each other eligible voter last reported that it is LOOKING.
    looking: BySid<Millis>,
    /// The FOLLOWING or LEADING voters, grouped by leader and epoch.
    settled: BTreeMap<(Sid, Epoch), Tally>,
    /// The FOLLOWING or LEADING voters, grouped by leader and round. Within a round, votes for the same leader count as
    /// equal, because its followers learn the new epoch at different times (docs/protocol/quorum.md 2.6).
    same_round: BTreeMap<(Sid, i64), Tally>,
    /// The latest notification from each other voter that is LOOKING and has no history.
    without_history: BySid<ReceivedNotification>,
    /// The latest notification from each other voter that is LOOKING and has a history or votes for a server with one.
    with_history: BySid<ReceivedNotification>,
    pub(super) census: Census,
    /// The time since which a quorum has shared this server's vote. It starts the finalise wait.
    quorum_since: Option<Millis>,
    interval: Millis,
    resend_at: Millis,
    candidacy: Candidacy,
    /// The last round in which this server joined a leader without a notification from that leader.
    joined_on_reports_in: Option<i64>,
    withdrawal: Withdrawal,
    pub(super) circumstances: Circumstances,
    pub(super) knobs: Knobs,
    /// Whether `quorate.leaderTimeout` is on, and with it the rules that shorten an election.
    pub(super) is_fast: bool,
    /// The leader that a pre-vote has put in doubt, until it speaks or the election ends. Its vote is not waited for.
    pub(super) silent_leader: Option<Sid>,
    looking_since: Millis,
}

/// The factor by which the interval between notifications may grow. The limit keeps the wait short for a server that
/// restarts or starts LOOKING again.
const MAX_BACKOFF_FACTOR: Millis = 5;

/// The maximum interval is multiplied by the number of whole groups of this many voters, to limit traffic in large
/// ensembles.
const VOTERS_PER_BACKOFF_STEP: usize = 16;

/// A voter that has not reported LOOKING for this many maximum intervals is assumed to have found a leader or to be
/// down.
const SILENCE_INTERVALS: Millis = 3;

/// The candidate in the vote of a server that has no candidate.
pub(crate) const NO_CANDIDATE: Sid = Sid(i64::MIN);

const NO_VOTE: Vote = Vote { leader: NO_CANDIDATE, zxid: Zxid(i64::MIN), epoch: i64::MIN };

/// Returns whether the sender has taken part in an epoch, and does not trust its history.
fn is_damaged(n: &ReceivedNotification) -> bool {
    n.vote.zxid == Zxid::NONE && n.vote.epoch > 0
}

impl FastLeaderElection {
    /// Creates the state of a server that has not started an election yet.
    #[must_use]
    pub(crate) fn new(me: Sid, verifier: Verifier, timing: &Timing) -> Self {
        let longest = timing.min_notification_ms
            * MAX_BACKOFF_FACTOR
            * (verifier.voters().len() / VOTERS_PER_BACKOFF_STEP).max(1) as Millis;
        Self {
            me,
            verifier,
            min_interval: timing.min_notification_ms,
            max_interval: timing.max_notification_ms.min(longest),
            state: VoterState::Looking,
            round: 0,
            own: OwnHistory { zxid: Zxid::ZERO, epoch: 0, damaged: false, empty: false },
            vote: Vote { leader: NO_CANDIDATE, zxid: Zxid::NONE, epoch: 0 },
            seen: BySid::default(),
            agree: Tally::new(),
            looking: BySid::default(),
            settled: BTreeMap::new(),
            same_round: BTreeMap::new(),
            without_history: BySid::default(),
            with_history: BySid::default(),
            census: Census::default(),
            quorum_since: None,
            interval: timing.min_notification_ms,
            resend_at: 0,
            candidacy: Candidacy::HoldsBack,
            joined_on_reports_in: None,
            withdrawal: Withdrawal::new(timing),
            circumstances: Circumstances::default(),
            knobs: Knobs::default(),
            is_fast: timing.leader_timeout_ms > 0,
            silent_leader: None,
            looking_since: 0,
        }
    }

    /// Returns the current round (ZooKeeper's logical clock).
    #[must_use]
    pub(crate) fn round(&self) -> i64 {
        self.round
    }
    /// Returns whether this server is LOOKING.
    #[must_use]
    pub(crate) fn looking(&self) -> bool {
        self.state == VoterState::Looking
    }
    /// Returns the current interval between notifications in ms.
    #[must_use]
    pub(crate) fn interval(&self) -> Millis {
        self.interval
    }
    pub(super) const fn me(&self) -> Sid {
        self.me
    }

    /// Returns the enabled planted bugs.
    pub(super) const fn mutants(&self) -> Mutants {
        self.verifier.mutants()
    }
    /// Returns the state, vote and round that this server sends in its notifications.
    #[must_use]
    pub(crate) fn announcement(&self) -> Announcement {
        let vote = if self.vote.leader == self.me { self.standing().encode(self.vote) } else { self.vote };
        Announcement { state: self.state, vote, round: self.round }
    }

    /// Returns whether this server's vote counts: it is a voter, and its history can be trusted.
    fn can_vote(&self) -> bool {
        self.verifier.is_voter(self.me)
            && !self.own.damaged
            && (!self.own.empty || self.census.lets_empty_server_vote())
    }

    /// Returns whether this damaged server votes for a candidate that has all that it can have acknowledged.
    fn supports_although_damaged(&self) -> bool {
        self.circumstances.damaged_log_end.is_some() && self.verifier.is_voter(self.me) && self.vote.leader != self.me
    }

    /// Returns whether every voter, including this one, is LOOKING without a history, as after an interrupted first
    /// start. An epoch without transactions holds nothing that could be lost.
    fn nothing_anywhere(&self) -> bool {
        !self.own.damaged
            && self.own.zxid <= Zxid::ZERO
            && self.without_history.len() + 1 == self.verifier.voters().len()
    }

    fn takes_part(&self, sid: Sid) -> bool {
        sid == self.me || self.without_history.get(sid).is_some() || self.with_history.get(sid).is_some()
    }

    /// Returns whether every other voter is LOOKING without a history, and its notification `fits`.
    fn nothing_but(&self, fits: impl Fn(&ReceivedNotification) -> bool) -> bool {
        self.without_history.iter().filter(|(_, n)| fits(n)).count() + 1 == self.verifier.voters().len()
    }

    fn all_voters_looking(&self) -> bool {
        self.without_history.len() + self.with_history.len() + 1 == self.verifier.voters().len()
    }

    fn initial_vote(&self) -> Vote {
        if !self.verifier.is_electable(self.me) {
            return NO_VOTE;
        }
        let zxid = if self.standing() == Standing::Abstains { Zxid::NONE } else { self.own.zxid };
        Vote { leader: self.me, zxid, epoch: self.own.epoch }
    }

    /// Enters LOOKING, starts a new round, and discards the votes of the previous election.
    pub(crate) fn look(&mut self, now: Millis, own: OwnHistory) -> Reaction {
        self.state = VoterState::Looking;
        self.looking_since = now;
        if self.round > 0 {
            self.without_history.clear();
            self.with_history.clear();
        }
        self.census.restart(self.all_voters_looking());
        self.round = self.round.saturating_add(1);
        self.own = own;
        self.seen.clear();
        self.settled.clear();
        self.same_round.clear();
        self.begin_candidacy(now);
        self.reset_withdrawal(now);
        self.interval = self.min_interval;
        self.resend_at = now + self.interval;
        self.vote = self.initial_vote();
        self.recount(now);
        Reaction::Broadcast
    }

    /// Switches to new quorum rules.
    pub(crate) fn reconfigure(&mut self, quorums: &Verifier) {
        self.agree = self.agree.under(&self.verifier, quorums);
        self.verifier = quorums.clone();
        self.seen.clear();
        self.settled.clear();
        self.same_round.clear();
    }

    /// Skips the election because a leader transfer has named `leader`. Returns the vote that would have elected it.
    pub(crate) fn skip(&mut self, own: OwnHistory, leader: Sid) -> Vote {
        self.round = self.round.saturating_add(1);
        self.own = own;
        self.state = VoterState::Looking;
        self.agree = Tally::new();
        self.verifier.voters().iter().for_each(|sid| _ = self.agree.add(&self.verifier, *sid));
        Vote { leader, zxid: own.zxid, epoch: own.epoch }
    }

    /// Leaves LOOKING, or updates the state and vote that this server reports afterwards.
    pub(crate) fn settle(&mut self, state: VoterState, vote: Vote) {
        assert_ne!(state, VoterState::Looking, "only look() enters LOOKING");
        self.end_candidacy(vote.leader);
        self.silent_leader = None;
        if state != VoterState::Leading {
            self.agree = Tally::new();
        } else if self.looking() {
            self.looking.clear();
            plant!(self.mutants(), WouldBeLeaderWaitsForRestartedVoters => {
                self.verifier.voters().iter().for_each(|sid| _ = self.agree.add(&self.verifier, *sid));
            });
        }
        self.state = state;
        self.vote = vote;
        self.seen.clear();
        self.settled.clear();
        self.same_round.clear();
        self.quorum_since = None;
    }

    /// While LEADING, returns whether the `connected` followers and the voters that may still follow fall short of a
    /// quorum.
    #[must_use]
    pub(crate) fn outvoted(&self, connected: impl Iterator<Item = (Sid, Millis)>) -> bool {
        let mut left = self.agree.clone();
        for sid in self.still_following(connected) {
            left.add(&self.verifier, sid);
        }
        !left.is_quorum(&self.verifier)
    }

    /// While LEADING, returns whether some voters are LOOKING and would form a quorum with this server and its
    /// `connected` followers. Such voters never join a leader that has no quorum.
    #[must_use]
    pub(crate) fn others_are_looking(&self, now: Millis, connected: impl Iterator<Item = (Sid, Millis)>) -> bool {
        let present = self.present(connected);
        let since = now - SILENCE_INTERVALS * self.max_interval;
        let mut all = present.clone();
        for (sid, _) in self.looking.iter().filter(|(sid, at)| **at >= since && !present.contains(&self.verifier, *sid))
        {
            all.add(&self.verifier, sid);
        }
        plant!(self.mutants(), WouldBeLeaderWaitsForRestartedVoters => return false);
        all.len() > present.len() && all.is_quorum(&self.verifier)
    }

    /// While LEADING, returns whether this server and its `connected` followers form a quorum.
    pub(super) fn is_followed(&self, connected: impl Iterator<Item = (Sid, Millis)>) -> bool {
        self.present(connected).is_quorum(&self.verifier)
    }

    fn present(&self, connected: impl Iterator<Item = (Sid, Millis)>) -> Tally {
        let mut present = Tally::new();
        for sid in self.still_following(connected).chain([self.me]) {
            present.add(&self.verifier, sid);
        }
        present
    }

    /// Filters the `connected` followers, given with their last activity, down to those that have not started LOOKING
    /// since.
    ///
    /// A server that loses power leaves behind a connection that looks alive. The margin allows for a late notification
    /// that was sent before the follower connected.
    fn still_following(&self, connected: impl Iterator<Item = (Sid, Millis)>) -> impl Iterator<Item = Sid> {
        let since = |sid: Sid| self.looking.get(sid).copied().unwrap_or(Millis::MIN);
        connected.filter(move |(sid, heard)| since(*sid) <= heard + self.max_interval).map(|(sid, _)| sid)
    }

    fn recount(&mut self, now: Millis) {
        self.agree = Tally::new();
        if self.can_vote() || self.supports_although_damaged() {
            self.agree.add(&self.verifier, self.me);
        }
        for (sid, seen) in self.seen.iter() {
            if seen.round == self.round && seen.vote == self.vote && seen.state != VoterState::Observing {
                self.agree.add(&self.verifier, sid);
            }
        }
        self.quorum_since = self.agree.is_quorum(&self.verifier).then_some(now);
    }

    fn is_better(&self, new: &Vote, old: &Vote) -> bool {
        self.may_win(new.leader) && self.is_above(new, old)
    }

    /// Returns whether `candidate` can win. A voter with weight zero cannot, unless it is introduced, because it votes
    /// for itself even if it has not seen the reconfiguration that would give it a weight.
    fn may_win(&self, candidate: Sid) -> bool {
        let active = self.verifier.active();
        let quorums = if candidate != self.me && active.is_voter(candidate) { active } else { &self.verifier };
        quorums.weight(candidate) > 0 || !quorums.is_voter(candidate)
    }

    /// Handles a notification from another server.
    pub(crate) fn on_notification(&mut self, now: Millis, n: &ReceivedNotification) -> Reaction {
        self.on_vote(now, n, false)
    }

    /// Handles a notification. `introduced` is whether its candidate is eligible under a configuration that this server
    /// may not know.
    pub(super) fn on_vote(&mut self, now: Millis, n: &ReceivedNotification, introduced: bool) -> Reaction {
        self.silent_leader.take_if(|leader| *leader == n.sid);
        let is_candidate_again = self.note_contact(now, n);
        match self.process_vote(now, n, introduced) {
            Reaction::Nothing | Reaction::Answer(_) if is_candidate_again => Reaction::Broadcast,
            reaction => reaction,
        }
    }

    fn process_vote(&mut self, now: Millis, n: &ReceivedNotification, introduced: bool) -> Reaction {
        let change = self.record_data_state(now, n);
        if change == EligibilityChange::MayVote {
            // Replay the votes that arrived while this server was abstaining.
            for (_, earlier) in self.with_history.clone().iter().chain(self.without_history.clone().iter()) {
                self.on_looking(now, earlier, false);
            }
            return Reaction::Broadcast;
        }
        if self.round == 0 {
            // The log is still being loaded, so this server has no vote to send or compare.
            return Reaction::Nothing;
        }
        if !self.verifier.is_electable(n.sid) {
            // Observers and unknown servers get a response, but their votes do not count.
            return if n.state == VoterState::Looking { Reaction::Answer(n.sid) } else { Reaction::Nothing };
        }
        if !self.looking() {
            if self.state == VoterState::Leading {
                self.update_support(now, n);
            }
            return if n.state == VoterState::Looking { Reaction::Answer(n.sid) } else { Reaction::Nothing };
        }
        if !introduced && !self.verifier.is_electable(n.vote.leader) {
            return self.decline_candidacy(now, n);
        }
        let reaction = match n.state {
            VoterState::Looking => self.on_looking(now, n, introduced),
            VoterState::Observing => Reaction::Nothing,
            VoterState::Following | VoterState::Leading => self.on_settled(now, n),
        };
        // Tell the others that this server now abstains and leaves the choice to servers with data.
        if change == EligibilityChange::MustAbstain && reaction == Reaction::Nothing {
            Reaction::Broadcast
        } else {
            reaction
        }
    }

    /// While LEADING, records whether a voter still supports this server. A voter that is LOOKING in another round has
    /// restarted or timed out, and no longer remembers its vote.
    fn update_support(&mut self, now: Millis, n: &ReceivedNotification) {
        if n.state == VoterState::Looking && n.vote.zxid != Zxid::NONE {
            self.looking.insert(n.sid, now);
        } else {
            self.looking.remove(n.sid);
        }
        if n.vote.leader == self.me && (n.state != VoterState::Looking || n.round == self.round) {
            self.agree.add(&self.verifier, n.sid);
        } else {
            self.agree.remove(&self.verifier, n.sid);
        }
    }

    /// Records which voters have data. This also runs while the local log is being loaded, because a voter might not
    /// repeat its notification before this server would elect a leader with other empty servers.
    fn record_data_state(&mut self, now: Millis, n: &ReceivedNotification) -> EligibilityChange {
        if !self.verifier.is_voter(n.sid) || n.sid == self.me {
            return EligibilityChange::None;
        }
        // A LOOKING server reports its own durable epoch. Any other server reports its leader's epoch, which may not be
        // durable. An epoch without transactions does not count as data, unless the server has lost its last zxid.
        let data = n.vote.zxid > Zxid::ZERO
            || (n.state == VoterState::Looking && n.vote.epoch > 0 && n.vote.zxid != Zxid::ZERO);
        let before = self.can_vote();
        if n.state == VoterState::Looking
            && n.vote.zxid <= Zxid::ZERO
            && n.vote.leader != NO_CANDIDATE
            && n.vote.zxid != NO_VOTE.zxid
        {
            self.without_history.insert(n.sid, *n);
            self.with_history.remove(n.sid);
        } else {
            self.without_history.remove(n.sid);
            if n.state == VoterState::Looking {
                self.with_history.insert(n.sid, *n);
            } else {
                self.with_history.remove(n.sid);
            }
        }
        self.census.record(data, self.all_voters_looking());
        if self.round == 0 || !self.looking() || before == self.can_vote() {
            return EligibilityChange::None;
        }
        self.vote = self.initial_vote();
        self.recount(now);
        if before { EligibilityChange::MustAbstain } else { EligibilityChange::MayVote }
    }

    /// Returns whether the vote in `n` should replace the vote `to`. Others may vote for this server with a history
    /// that it has since lost, so it adopts a vote for itself only if that vote matches its actual history.
    fn prefers(&self, n: &ReceivedNotification, to: Vote, standing: Standing, introduced: bool) -> bool {
        let theirs = &n.vote;
        if self
            .circumstances
            .restricted_to
            .is_some_and(|server| theirs.leader == self.me || (n.sid != server && theirs.leader != server))
        {
            return false;
        }
        let history = (theirs.epoch, theirs.zxid);
        let is_enough = |end| if self.circumstances.reports_history { history >= end } else { reaches(history, end) };
        let is_too_old = |end| theirs.leader == self.me || !is_enough(end);
        let end = self.circumstances.damaged_log_end.filter(|_| self.verifier.is_voter(self.me));
        if end.is_some_and(is_too_old) {
            return false;
        }
        let matches_own_history = (theirs.zxid, theirs.epoch) == (self.own.zxid, self.own.epoch);
        let to = match (to.leader == self.me, end) {
            (true, Some(end)) if history < end => NO_VOTE,
            (true, _) => standing.to_beat(to, theirs),
            (false, _) => to,
        };
        let may_win = self.may_win(theirs.leader) || introduced;
        plant!(self.mutants(), NewWeightIsIgnored => let may_win = self.may_win(theirs.leader));
        (theirs.leader != self.me || matches_own_history) && may_win && self.is_above(theirs, &to)
    }

    fn on_looking(&mut self, now: Millis, n: &ReceivedNotification, introduced: bool) -> Reaction {
        if !self.can_vote() && self.verifier.is_voter(self.me) && !self.supports_although_damaged() {
            if self.circumstances.damaged_log_end.is_none()
                || n.round < 1
                || !self.prefers(n, self.vote, self.standing(), introduced)
            {
                return Reaction::Nothing;
            }
            // The others ignore the round of a server that abstains, so it takes theirs.
            self.round = n.round;
        }
        if n.round < self.round {
            // A voter answers a server that it does not know as one in any round, so the two would never stop.
            let is_unknown = self.is_new_voter() || (!self.verifier.is_voter(self.me) && n.vote.zxid == Zxid::NONE);
            return if is_unknown { Reaction::Nothing } else { Reaction::Answer(n.sid) };
        }
        if n.vote.zxid == Zxid::NONE {
            return Reaction::Nothing;
        }
        let mut changed = false;
        if n.round > self.round {
            let own = self.carried_vote(n).unwrap_or_else(|| self.initial_vote());
            let standing = self.standing_against(n);
            self.round = n.round;
            self.vote = if self.prefers(n, own, standing, introduced) { n.vote } else { own };
            plant!(self.mutants(), ObserverTakesAnyVote => if own.leader == NO_CANDIDATE { self.vote = n.vote });
            changed = true;
        } else if self.prefers(n, self.vote, self.standing(), introduced) {
            self.vote = n.vote;
            changed = true;
        }
        let is_first = self.seen.get(n.sid).is_none_or(|seen| (seen.state, seen.round) != (n.state, n.round));
        self.record_notification(n);
        if changed {
            self.recount(now);
            return Reaction::Broadcast;
        }
        self.count(now, n.sid, n.vote == self.vote);
        // The sender may still have had a leader when this server's vote arrived.
        if self.is_fast && is_first && n.vote != self.vote { Reaction::Answer(n.sid) } else { Reaction::Nothing }
    }

    /// Records whether a voter's latest vote matches this server's vote and round, and starts or stops the finalise
    /// wait.
    fn count(&mut self, now: Millis, sid: Sid, agrees: bool) {
        if agrees {
            self.agree.add(&self.verifier, sid);
        } else {
            self.agree.remove(&self.verifier, sid);
        }
        if !self.agree.is_quorum(&self.verifier) {
            self.quorum_since = None;
        } else if self.quorum_since.is_none() {
            self.quorum_since = Some(now);
        }
    }

    /// Records a voter's latest notification and updates the tallies of FOLLOWING and LEADING voters.
    fn record_notification(&mut self, n: &ReceivedNotification) {
        let seen = LatestVote { state: n.state, vote: n.vote, round: n.round };
        let settled = |s: &LatestVote| matches!(s.state, VoterState::Following | VoterState::Leading);
        if let Some(old) = self.seen.insert(n.sid, seen)
            && settled(&old)
        {
            let tallies = [
                self.settled.get_mut(&(old.vote.leader, old.vote.epoch)),
                self.same_round.get_mut(&(old.vote.leader, old.round)),
            ];
            for tally in tallies.into_iter().flatten() {
                tally.remove(&self.verifier, n.sid);
            }
        }
        if settled(&seen) {
            self.settled.entry((n.vote.leader, n.vote.epoch)).or_default().add(&self.verifier, n.sid);
            self.same_round.entry((n.vote.leader, n.round)).or_default().add(&self.verifier, n.sid);
        }
    }

    /// Returns the result if a quorum shares this server's vote, and either every other voter agrees or is unreachable,
    /// or the finalise wait has passed without a better vote. A premature result costs a round but never safety, which
    /// rests on epochs.
    pub(crate) fn conclude(&mut self, now: Millis, unreachable: impl Fn(Sid) -> bool) -> Option<Decision> {
        let since = self.quorum_since?;
        let wait_over = now - since >= self.min_interval;
        let everyone = || {
            let v = &self.verifier;
            v.voters().iter().all(|s| self.agree.contains(v, *s) || unreachable(*s) || self.silent_leader == Some(*s))
        };
        (wait_over || everyone()).then(|| self.decision())
    }

    /// Returns the result that the election has if it ends with this server's current vote.
    fn decision(&self) -> Decision {
        let (leader, vote, round) = (self.vote.leader, self.vote, self.round);
        Decision { leader, vote, round, nothing_anywhere: self.nothing_anywhere() }
    }

    pub(super) fn has_heard_of_transactions(&self) -> bool {
        self.with_history.iter().any(|(_, n)| n.vote.zxid > Zxid::ZERO)
            || self.without_history.iter().any(|(_, n)| is_damaged(n))
    }

    /// Returns whether `decision` must be postponed.
    ///
    /// An empty server does not start a new history without the current vote of every voter that `is_listening`. Such a
    /// voter may have the only copy of the data if it has not voted yet, or still reports the vote that began an epoch.
    pub(super) fn postpones(&mut self, now: Millis, decision: &Decision, is_listening: impl Fn(Sid) -> bool) -> bool {
        let may_have_data = |sid: &Sid| {
            let has_voted = self.without_history.get(*sid).is_some()
                || self.with_history.get(*sid).is_some()
                || self.seen.get(*sid).is_some();
            let is_in_epoch = self.seen.get(*sid).is_some_and(|s| s.state != VoterState::Looking && s.vote.epoch > 0);
            *sid != self.me && (!has_voted || is_in_epoch) && is_listening(*sid)
        };
        let starts_history = self.own.empty && decision.vote.zxid <= Zxid::ZERO;
        let waits = (starts_history && self.verifier.voters().iter().any(may_have_data))
            || (starts_history && !self.census.lets_history_begin() && decision.leader == self.me)
            || (self.standing() >= Standing::Supporter && decision.leader == self.me);
        if waits {
            self.quorum_since = Some(now);
        }
        waits
    }

    /// Returns a message for the operator if no leader can be elected because some voters may have lost data and others
    /// are unreachable.
    #[must_use]
    pub(crate) fn obstacle(&self) -> Option<String> {
        let voters = self.verifier.voters();
        let lacks_data =
            |sid: &Sid| if *sid == self.me { !self.can_vote() } else { self.without_history.get(*sid).is_some() };
        let heard = |sid: &Sid| self.takes_part(*sid);
        let list = |sids: Vec<Sid>| sids.iter().map(|sid| format!("{sid}")).collect::<Vec<_>>().join(", ");
        let empty: Vec<Sid> = voters.iter().copied().filter(lacks_data).collect();
        let absent: Vec<Sid> = voters.iter().copied().filter(|sid| !heard(sid)).collect();
        let all_empty = !self.census.suspects_loss() && self.own.zxid <= Zxid::ZERO;
        let leader_exists = self.seen.iter().any(|(sid, seen)| seen.state != VoterState::Looking && !heard(&sid));
        // Without a majority, there would be no leader in any case.
        let too_few = voters.len() - absent.len() < self.verifier.majority();
        let is_everyone_damaged =
            self.nothing_but(is_damaged) && self.own.damaged && self.own.epoch > 0 && voters.contains(&self.me);
        if is_everyone_damaged {
            return Some(format!(
                "no leader can be elected: no voter trusts its data. {REPAIR_ADVICE}. To go on with what one server \
                 can read, as after a restore of files, run `quorate members resolve ZOO.CFG --keep ID` there"
            ));
        }
        let damaged =
            self.without_history.iter().filter(|(_, n)| is_damaged(n)).count() + usize::from(self.own.damaged);
        if absent.is_empty() && !empty.is_empty() && damaged + self.verifier.majority() > voters.len() {
            let keep = if self.can_vote() { format!("{}", self.me) } else { "ID".into() };
            return Some(format!(
                "no leader can be elected: these servers cannot trust their data: {}. The ensemble goes on when they \
                 start with their own files. If those are lost, run `quorate members resolve ZOO.CFG --keep {keep}` on \
                 the server with the newest data, which shows what may be lost",
                list(empty)
            ));
        }
        if all_empty || leader_exists || too_few || empty.is_empty() || absent.is_empty() {
            return None;
        }
        let (empty, absent) = (list(empty), list(absent));
        Some(format!(
            "no leader can be elected: these servers are empty or damaged: {empty}. They may have acknowledged \
             writes that only these unreachable servers still have: {absent}. Start the unreachable servers. If they \
             are permanently lost, run `quorate members resolve ZOO.CFG --keep ID` on the server with the newest data, \
             which shows what may be lost"
        ))
    }

    /// Returns whether notifications must be resent now. If so, it doubles the interval, up to the maximum.
    pub(crate) fn resend_due(&mut self, now: Millis) -> bool {
        if now < self.resend_at {
            return false;
        }
        let before = self.standing();
        self.review_candidacy(now);
        self.review_withdrawal(now);
        // No voter returns to a worse vote within a round.
        if self.standing() > before || (self.interval == self.max_interval && self.is_history_overstated()) {
            self.next_round(now);
        }
        self.interval = (self.interval * 2).min(self.max_interval);
        self.resend_at = now + self.interval;
        true
    }

    /// Starts the next round, which invalidates all votes of the current one.
    fn next_round(&mut self, now: Millis) {
        self.round = self.round.saturating_add(1);
        self.vote = self.initial_vote();
        self.recount(now);
    }

    /// Returns when the next timer expires, or `None` unless this server is LOOKING.
    #[must_use]
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        if !self.looking() {
            return None;
        }
        let wait_over = self.quorum_since.map(|s| s + self.min_interval);
        Some(wait_over.map_or(self.resend_at, |q| q.min(self.resend_at)))
    }

    /// Compares votes by epoch, then zxid, then server id (ZOOKEEPER-1419). The order must match ZooKeeper's, or mixed
    /// ensembles would never agree.
    fn is_above(&self, new: &Vote, old: &Vote) -> bool {
        plant!(self.mutants(), VotesOrderedByIdAcrossEpochs => if new.zxid == old.zxid && new.leader > old.leader {
            return true;
        });
        (self.arbitrary_rank(new), new.key()) > (self.arbitrary_rank(old), old.key())
    }

    /// Returns whether others vote for this server with a newer history than it has, because it has lost data or a vote
    /// was corrupted. It cannot agree with them.
    fn is_history_overstated(&self) -> bool {
        let overstates = |seen: &LatestVote| {
            let current = seen.state == VoterState::Looking && seen.round == self.round;
            current && seen.vote.leader == self.me && self.is_better(&seen.vote, &self.vote)
        };
        plant!(self.mutants(), UntrueVoteStands => return false);
        self.quorum_since.is_none() && self.seen.iter().any(|(_, seen)| overstates(seen))
    }

    /// Moves a server that has no candidate back to the voters' round, because the voters never advance to its round. A
    /// proposed configuration that it has not seen may need its vote.
    pub(super) fn align_round(&mut self, n: &ReceivedNotification) {
        let is_voting = n.state == VoterState::Looking && self.verifier.is_voter(n.sid) && n.round > 0;
        let has_no_candidate = self.looking() && self.vote.leader == NO_CANDIDATE;
        plant!(self.mutants(), NewVoterStaysInItsRound => return);
        if has_no_candidate && is_voting {
            self.round = self.round.min(n.round);
        }
    }

    /// Returns whether to accept an introduced candidate that has no vote or no weight in the configurations known
    /// here. If the candidate's configuration was committed, every quorum of the active voters includes a server that
    /// knows it.
    pub(super) fn accepts_candidate_from(&self, n: &ReceivedNotification) -> bool {
        let is_new =
            n.vote.leader != self.me && !(self.verifier.is_voter(n.vote.leader) && self.may_win(n.vote.leader));
        let sender_is_voter = self.looking() && self.verifier.is_voter(n.sid);
        plant!(self.mutants(), NewCandidateIsIgnored => return false);
        is_new && sender_is_voter
    }
}

#[cfg(test)]
mod exhaustive;
