//! The reference model of voting (docs/protocol/quorum.md 2.4 to 2.6, 12). It keeps each voter's latest notification
//! and counts them again for every decision.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::config::PeerConfig;
use quorate_core::config::PeerOptions;
use quorate_core::election::OwnHistory;
use quorate_core::election::links::Announcement;
use quorate_core::ids::{Epoch, Millis, Sid, Zxid};
use quorate_core::knob::{Knob, Knobs};
use quorate_core::message::Vote;
use quorate_core::message::VoterState::{self, Following, Leading, Looking, Observing};

use super::Rule;
use crate::spec::quorum::{Electorate, is_quorum_of, weight_in};

const NO_CANDIDATE: Sid = Sid(i64::MIN);
/// The vote that loses to every other.
const NO_VOTE: Vote = Vote { leader: NO_CANDIDATE, zxid: Zxid(i64::MIN), epoch: i64::MIN };

/// What a server must do about a notification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Response {
    Nothing,
    Answer,
    Broadcast,
    Join(Vote),
}

/// Whether a voter that only a proposed configuration has offers itself as leader, and since when.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Candidacy {
    Defers,
    Ahead(Millis),
    Stands(Millis),
    Yielded,
}

/// Why a candidate has withdrawn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Withdrawn {
    Partitioned,
    Until(Millis),
    SlowDisk,
}

/// What a server must know about its elections.
#[derive(Debug)]
pub(super) struct Votes {
    /// The rule that applied to the latest step.
    pub(super) rule: Rule,
    pub(super) state: VoterState,
    pub(super) round: i64,
    pub(super) vote: Vote,
    pub(super) own: OwnHistory,
    /// The newest epoch and zxid that this server can have acknowledged, if it is damaged and knows them.
    pub(super) log_end: Option<(Epoch, Zxid)>,
    pub(super) accepted_epoch: Epoch,
    pub(super) members: Electorate,
    pub(super) voters: Vec<Sid>,
    /// The number of consecutive wins after which no quorum connected.
    pub(super) failed_wins: u32,
    pub(super) interval: Millis,
    pub(super) max_interval: Millis,
    min_interval: Millis,
    connect_ms: Millis,
    me: Sid,
    knobs: Knobs,
    /// The server whose history an operator has told this one to take.
    backs: Option<Sid>,
    /// The latest notification of each voter that was counted in this election.
    counted: BTreeMap<Sid, Announcement>,
    /// The latest notification of each voter that is LOOKING, counted or not.
    present: BTreeMap<Sid, Announcement>,
    supporters: BTreeSet<Sid>,
    /// When each voter last told this leader that it is LOOKING.
    looking_at: BTreeMap<Sid, Millis>,
    /// When each voter's latest notification arrived in this election.
    heard_at: BTreeMap<Sid, Millis>,
    all_were_present: bool,
    has_seen_data: bool,
    quorum_since: Option<Millis>,
    nominated_since: Option<Millis>,
    resend_at: Millis,
    candidacy: Candidacy,
    withdrawn: Option<Withdrawn>,
    pub(super) has_slow_disk: bool,
    /// The last round in which this server joined a leader on its followers' reports alone.
    hearsay: Option<i64>,
    /// Whether `quorate.leaderTimeout` is on.
    is_fast: bool,
    /// The leader that a pre-vote has put in doubt, and whose vote is not waited for.
    pub(super) silent_leader: Option<Sid>,
    looking_since: Millis,
}

/// Returns whether a LOOKING voter reports that it has no history.
fn is_blank(n: &Announcement) -> bool {
    n.vote.zxid <= Zxid::ZERO && n.vote.leader != NO_CANDIDATE && n.vote.zxid != NO_VOTE.zxid
}

impl Votes {
    pub(super) fn new(cfg: &PeerConfig, members: Electorate, options: &PeerOptions) -> Self {
        let (timing, voters) = (&cfg.timing, members.voters());
        let longest = 5 * timing.min_notification_ms * (voters.len() as Millis / 16).max(1);
        Self {
            rule: Rule::Loading,
            state: Looking,
            round: 0,
            vote: Vote { leader: NO_CANDIDATE, zxid: Zxid::NONE, epoch: 0 },
            own: OwnHistory { zxid: Zxid::ZERO, epoch: 0, damaged: false, empty: false },
            log_end: None,
            accepted_epoch: 0,
            members,
            voters,
            failed_wins: 0,
            interval: timing.min_notification_ms,
            max_interval: timing.max_notification_ms.min(longest),
            min_interval: timing.min_notification_ms,
            connect_ms: timing.cnx_timeout_ms.max(timing.tick_ms * timing.connect_limit),
            me: cfg.sid,
            knobs: options.knobs,
            backs: None,
            counted: BTreeMap::new(),
            present: BTreeMap::new(),
            supporters: BTreeSet::default(),
            looking_at: BTreeMap::new(),
            heard_at: BTreeMap::new(),
            all_were_present: false,
            has_seen_data: false,
            quorum_since: None,
            nominated_since: None,
            resend_at: 0,
            candidacy: Candidacy::Defers,
            withdrawn: None,
            has_slow_disk: false,
            hearsay: None,
            is_fast: options.leader_timeout_ms > 0,
            silent_leader: None,
            looking_since: 0,
        }
    }

    pub(super) fn is_looking(&self) -> bool {
        self.state == Looking
    }

    /// Returns what this server's notifications must say.
    pub(super) fn announcement(&self) -> Announcement {
        let vote = match self.vote {
            vote if vote.leader != self.me || !self.is_looking() => vote,
            _ if self.defers() => Vote { leader: self.me, ..NO_VOTE },
            vote if self.withdrawn.is_some() => Vote { epoch: NO_VOTE.epoch, ..vote },
            vote => vote,
        };
        Announcement { state: self.state, vote, round: self.round }
    }

    /// Returns the time after which a silent voter counts as gone.
    pub(super) const fn silence_ms(&self) -> Millis {
        3 * self.max_interval
    }

    fn can_vote(&self) -> bool {
        let may_have_lost_data = self.own.damaged || (self.own.empty && self.has_seen_data && !self.all_were_present);
        self.members.is_voter(self.me) && !may_have_lost_data
    }

    /// Returns whether this server's vote counts. That of a damaged one does once it has found a candidate.
    fn has_valid_vote(&self) -> bool {
        self.can_vote() || (self.log_end.is_some() && self.members.is_voter(self.me) && self.vote.leader != self.me)
    }

    fn is_new_voter(&self) -> bool {
        self.is_looking() && self.members.is_new(self.me) && self.can_vote()
    }

    /// Returns whether this server leaves the leadership to others if it can.
    fn defers(&self) -> bool {
        self.backs.is_some() || (self.is_new_voter() && !matches!(self.candidacy, Candidacy::Stands(_)))
    }

    fn first_vote(&self) -> Vote {
        if !self.members.is_voter(self.me) {
            return NO_VOTE;
        }
        Vote { leader: self.me, zxid: if self.can_vote() { self.own.zxid } else { Zxid::NONE }, epoch: self.own.epoch }
    }

    fn may_win(&self, candidate: Sid) -> bool {
        if candidate != self.me && self.members.active.is_voter(candidate) {
            return weight_in(&self.members.active, candidate) > 0;
        }
        self.members.has_weight(candidate) || !self.members.is_voter(candidate)
    }

    fn beats(&self, one: Vote, other: Vote) -> bool {
        let is_arbitrary = self.knobs.has(Knob::ArbitraryVoteOrder) && self.round % 2 == 0;
        let key = |Vote { leader, zxid, epoch }: Vote| {
            let is_ranked = is_arbitrary && zxid > Zxid::ZERO && epoch >= 0;
            (is_ranked.then(|| (leader.0 % 7 * 3 + self.round % 7).rem_euclid(7)), epoch, zxid, leader)
        };
        key(one) > key(other)
    }

    fn has_quorum(&self) -> bool {
        self.members.is_quorum(|sid| self.supporters.contains(&sid))
    }

    /// Casts a vote, and starts the finalise wait again if a quorum already shares it.
    fn cast(&mut self, now: Millis, vote: Vote) {
        self.vote = vote;
        let agreeing = self.counted.iter().filter(|(_, n)| (n.round, n.vote) == (self.round, vote));
        self.supporters = agreeing.map(|(sid, _)| *sid).chain(self.has_valid_vote().then_some(self.me)).collect();
        self.quorum_since = self.has_quorum().then_some(now);
    }

    fn next_round(&mut self, now: Millis) {
        self.round = self.round.saturating_add(1);
        self.cast(now, self.first_vote());
    }

    fn set_support(&mut self, sid: Sid, supports: bool) {
        if supports {
            self.supporters.insert(sid);
        } else {
            self.supporters.remove(&sid);
        }
    }

    /// Counts a notification that leaves this server's vote as it is.
    fn count(&mut self, now: Millis, sid: Sid, n: Announcement) {
        self.set_support(sid, (n.round, n.vote) == (self.round, self.vote));
        self.quorum_since = self.has_quorum().then_some(self.quorum_since.unwrap_or(now));
    }

    pub(super) fn reconfigure(&mut self, members: Electorate) {
        self.supporters.retain(|sid| members.is_voter(*sid));
        self.counted.clear();
        (self.voters, self.members) = (members.voters(), members);
    }

    pub(super) fn look(&mut self, now: Millis, own: OwnHistory, backs: Option<Sid>) {
        (self.rule, self.state, self.own, self.backs) = (Rule::FirstVote, Looking, own, backs);
        self.looking_since = now;
        // What voters report while this server is loading its data still holds in its first election.
        if self.round > 0 {
            self.present.clear();
        }
        self.all_were_present = self.present.len() + 1 == self.voters.len();
        self.counted.clear();
        self.heard_at.clear();
        self.candidacy = if self.candidacy == Candidacy::Yielded { Candidacy::Stands(now) } else { Candidacy::Defers };
        (self.nominated_since, self.withdrawn) = (None, self.has_slow_disk.then_some(Withdrawn::SlowDisk));
        if self.failed_wins >= 2 {
            self.withdrawn = Some(Withdrawn::Until(now + self.connect_ms + self.silence_ms()));
            (self.rule, self.failed_wins) = (Rule::Withdrawal, 0);
        }
        (self.interval, self.resend_at) = (self.min_interval, now + self.min_interval);
        self.next_round(now);
    }

    /// Starts a round whose winner the previous leader has named.
    pub(super) fn skip(&mut self, own: OwnHistory) {
        (self.state, self.own, self.round) = (Looking, own, self.round.saturating_add(1));
        self.supporters = self.voters.iter().copied().collect();
    }

    pub(super) fn settle(&mut self, state: VoterState, vote: Vote) {
        if self.is_new_voter() && self.vote.leader == self.me && vote.leader != self.me {
            self.candidacy = Candidacy::Yielded;
        }
        if self.is_looking() {
            self.looking_at.clear();
        }
        self.counted.clear();
        (self.state, self.vote, self.quorum_since, self.silent_leader) = (state, vote, None, None);
    }

    /// Returns whether a failed attempt to lead or to follow will affect the next election.
    pub(super) fn remembers_failures(&self) -> bool {
        self.failed_wins > 0 || self.candidacy == Candidacy::Yielded
    }

    pub(super) const fn forget_failures(&mut self) {
        (self.failed_wins, self.candidacy) = (0, Candidacy::Defers);
    }

    /// With reconfiguration, a server that cannot win gives up its own vote, and one without a vote goes back to the
    /// voters' round.
    pub(super) fn align(&mut self, sid: Sid, n: Announcement) {
        if !self.is_looking() || n.state != Looking || n.round <= 0 || !self.members.is_voter(sid) {
            return;
        }
        let is_hopeless = self.vote.leader == self.me && self.can_vote() && !self.may_win(self.me);
        if is_hopeless && n.vote.zxid > Zxid::ZERO && self.may_win(n.vote.leader) {
            (self.vote, self.quorum_since) = (NO_VOTE, None);
            self.supporters.clear();
        }
        if self.vote.leader == NO_CANDIDATE {
            self.round = self.round.min(n.round);
        }
    }

    /// Returns whether voter `sid` can introduce `candidate` to this server.
    pub(super) fn accepts_introduction(&self, sid: Sid, candidate: Sid) -> bool {
        let is_known = candidate == self.me || (self.members.is_voter(candidate) && self.may_win(candidate));
        self.is_looking() && self.members.is_voter(sid) && !is_known
    }

    pub(super) fn receive(&mut self, now: Millis, sid: Sid, n: Announcement, is_introduced: bool) -> Response {
        self.silent_leader.take_if(|leader| *leader == sid);
        let answer = if n.state == Looking { Response::Answer } else { Response::Nothing };
        if !self.members.is_voter(sid) {
            self.rule = Rule::NonVoter;
            return if self.round == 0 { Response::Nothing } else { answer };
        }
        let stands_again = self.note_contact(now, sid, n);
        let could_vote = self.can_vote();
        self.note_data(sid, n);
        if self.round == 0 {
            self.rule = Rule::Loading;
            return Response::Nothing;
        }
        if !self.is_looking() {
            self.rule = Rule::SettledAnswer;
            self.note_support(now, sid, n);
            return answer;
        }
        let changes_right = could_vote != self.can_vote();
        if changes_right {
            self.cast(now, self.first_vote());
        }
        if changes_right && !could_vote {
            let mut missed: Vec<(Sid, Announcement)> = self.present.iter().map(|(sid, n)| (*sid, *n)).collect();
            missed.sort_by_key(|(_, n)| is_blank(n));
            missed.into_iter().for_each(|(sid, n)| _ = self.compare(now, sid, n, false));
            self.rule = Rule::Abstention;
            return Response::Broadcast;
        }
        let is_eligible = is_introduced || self.members.is_voter(n.vote.leader);
        let response = match n.state {
            _ if !is_eligible => self.decline(now, n),
            Looking => self.compare(now, sid, n, is_introduced),
            Observing => Response::Nothing,
            Following | Leading => self.consider_leader(now, sid, n),
        };
        match response {
            Response::Nothing | Response::Answer if stands_again => self.rule = Rule::Withdrawal,
            Response::Nothing if changes_right && is_eligible => self.rule = Rule::Abstention,
            response => return response,
        }
        Response::Broadcast
    }

    /// Returns whether the notification ends a withdrawal.
    fn note_contact(&mut self, now: Millis, sid: Sid, n: Announcement) -> bool {
        if !self.is_looking() || n.vote.zxid == Zxid::NONE {
            return false;
        }
        self.heard_at.insert(sid, now);
        if n.vote.leader == self.me {
            self.nominated_since.get_or_insert(now);
        }
        let ends = self.withdrawn == Some(Withdrawn::Partitioned) && self.reaches_quorum(now);
        if ends {
            (self.withdrawn, self.nominated_since) = (None, None);
        }
        ends
    }

    fn reaches_quorum(&self, now: Millis) -> bool {
        let is_recent = |at: &Millis| now - at <= self.silence_ms();
        self.members.is_quorum(|sid| sid == self.me || self.heard_at.get(&sid).is_some_and(is_recent))
    }

    fn note_data(&mut self, sid: Sid, n: Announcement) {
        let has_lost_zxid = n.state == Looking && n.vote.epoch > 0 && n.vote.zxid < Zxid::ZERO;
        self.has_seen_data |= n.vote.zxid > Zxid::ZERO || has_lost_zxid;
        if n.state == Looking {
            self.present.insert(sid, n);
        } else {
            self.present.remove(&sid);
        }
        self.all_were_present |= self.present.len() + 1 == self.voters.len();
    }

    fn note_support(&mut self, now: Millis, sid: Sid, n: Announcement) {
        if n.state == Looking && n.vote.zxid != Zxid::NONE {
            self.looking_at.insert(sid, now);
        } else {
            self.looking_at.remove(&sid);
        }
        self.set_support(sid, n.vote.leader == self.me && (n.state != Looking || n.round == self.round));
    }

    /// Handles a vote for a server that is not a voter.
    fn decline(&mut self, now: Millis, n: Announcement) -> Response {
        self.rule = Rule::Ineligible;
        if n.vote.leader != self.me || n.state != Looking || n.round < self.round {
            return Response::Nothing;
        }
        self.round = n.round.saturating_add(1);
        self.cast(now, if self.vote == NO_VOTE { Vote { leader: self.me, ..NO_VOTE } } else { self.vote });
        Response::Broadcast
    }

    /// Handles the vote of a LOOKING voter.
    fn compare(&mut self, now: Millis, sid: Sid, n: Announcement, is_introduced: bool) -> Response {
        if self.members.is_voter(self.me) && !self.has_valid_vote() {
            let may_win = n.round >= 1 && (is_introduced || self.may_win(n.vote.leader));
            if !(self.log_end.is_some() && may_win && self.prefers(sid, n.vote, self.vote)) {
                self.rule = Rule::Abstention;
                return Response::Nothing;
            }
            self.round = n.round;
        }
        if n.round < self.round {
            self.rule = Rule::OlderRound;
            return Response::Answer;
        }
        if n.vote.zxid == Zxid::NONE {
            self.rule = Rule::Abstention;
            return Response::Nothing;
        }
        let is_newer = n.round > self.round;
        let kept = if is_newer && !self.carries_vote_over(sid) { self.first_vote() } else { self.vote };
        let yields = is_newer && self.is_fast && self.round == 1 && self.own.zxid > Zxid::ZERO;
        let yields = yields && n.vote.leader == sid && !self.members.is_new(sid);
        let rival = if yields { Vote { leader: NO_CANDIDATE, ..kept } } else { kept };
        self.round = n.round;
        let is_first = self.counted.insert(sid, n).is_none_or(|old| (old.state, old.round) != (n.state, n.round));
        let adopts = (is_introduced || self.may_win(n.vote.leader)) && self.prefers(sid, n.vote, rival);
        self.rule = match (is_newer, adopts) {
            _ if is_introduced || self.is_new_voter() => Rule::NewVoter,
            (true, _) => Rule::NewerRound,
            (false, true) => Rule::BetterVote,
            (false, false) => Rule::OtherVote,
        };
        if !is_newer && !adopts {
            self.count(now, sid, n);
            return if self.is_fast && is_first && n.vote != self.vote { Response::Answer } else { Response::Nothing };
        }
        self.cast(now, if adopts { n.vote } else { kept });
        Response::Broadcast
    }

    /// Returns whether this server keeps its vote for a new voter in the round that server `sid` starts.
    fn carries_vote_over(&self, sid: Sid) -> bool {
        let (candidate, own) = (self.vote.leader, Announcement { state: Looking, vote: self.vote, round: self.round });
        sid != candidate && self.members.is_new(candidate) && self.counted.get(&candidate) == Some(&own)
    }

    fn prefers(&self, sid: Sid, theirs: Vote, own: Vote) -> bool {
        let is_allowed = match self.backs {
            Some(backed) => theirs.leader != self.me && (sid == backed || theirs.leader == backed),
            None => theirs.leader != self.me || (theirs.zxid, theirs.epoch) == (self.own.zxid, self.own.epoch),
        };
        let loses_ties = own.leader == self.me && (self.defers() || self.withdrawn == Some(Withdrawn::SlowDisk));
        let has_enough = |end| theirs.leader != self.me && (theirs.epoch, theirs.zxid) >= end;
        let is_allowed = is_allowed && (!self.members.is_voter(self.me) || self.log_end.is_none_or(has_enough));
        is_allowed && self.beats(theirs, if loses_ties { Vote { leader: NO_CANDIDATE, ..own } } else { own })
    }

    /// Handles the notification of a voter that has a leader.
    fn consider_leader(&mut self, now: Millis, sid: Sid, n: Announcement) -> Response {
        self.rule = Rule::Join;
        self.counted.insert(sid, n);
        let leader = n.vote.leader;
        let report = |sid: Sid| self.counted.get(&sid).filter(|m| m.state != Looking && m.vote.leader == leader);
        let in_epoch =
            self.members.is_quorum_of_either(|sid| report(sid).is_some_and(|m| m.vote.epoch == n.vote.epoch));
        let in_round = (n.round == self.round || !self.can_vote())
            && self.members.is_quorum_of_either(|sid| report(sid).is_some_and(|m| m.round == n.round));
        let leads = self.counted.get(&leader).is_some_and(|m| m.state == Leading);
        let completes_quorum = self.members.is_quorum_of_either(|sid| sid == self.me || report(sid).is_some());
        let by_hearsay = !self.members.is_voter(leader) && self.hearsay != Some(n.round) && completes_quorum;
        let is_trusted = !self.own.damaged && self.own.zxid > Zxid::ZERO && self.backs.is_none();
        let wait_ms = if self.is_fast { self.min_interval } else { self.silence_ms() };
        let has_waited = self.quorum_since.is_none() && now - self.looking_since >= wait_ms;
        let may_join_alone = self.is_fast || completes_quorum;
        let by_word =
            sid == leader && n.vote.epoch >= self.accepted_epoch && is_trusted && has_waited && may_join_alone;
        let is_confirmed = leads && (in_epoch || in_round || by_word);
        if by_hearsay && !is_confirmed {
            self.hearsay = Some(n.round);
        }
        if leader == self.me || !(is_confirmed || by_hearsay) {
            self.count(now, sid, n);
            return Response::Nothing;
        }
        self.round = n.round.max(1);
        Response::Join(n.vote)
    }

    /// Returns the winning vote if the election ends now. `is_loading` selects the voters that accept connections while
    /// an empty server still waits for them.
    pub(super) fn conclude(
        &mut self,
        now: Millis,
        is_unreachable: impl Fn(Sid) -> bool,
        is_loading: impl Fn(Sid) -> bool,
    ) -> Option<Vote> {
        let has_waited = now - self.quorum_since? >= self.min_interval;
        let is_gone = |sid: Sid| is_unreachable(sid) || self.silent_leader == Some(sid);
        let is_unanimous = self.voters.iter().all(|sid| self.supporters.contains(sid) || is_gone(*sid));
        let is_hasty = self.knobs.has(Knob::NoFinalizeWait) && self.round % 3 != 0 && self.supporters.len() > 1;
        if !(has_waited || is_unanimous || is_hasty) {
            return None;
        }
        let may_have_data = |sid: &Sid| match self.counted.get(sid) {
            Some(n) => n.state != Looking && n.vote.epoch > 0,
            None => *sid != self.me && !self.present.contains_key(sid),
        };
        let starts_history = self.own.empty && self.vote.zxid <= Zxid::ZERO;
        let must_wait = (starts_history && self.voters.iter().any(|sid| may_have_data(sid) && is_loading(*sid)))
            || (self.backs.is_some() && self.vote.leader == self.me);
        if must_wait {
            self.quorum_since = Some(now);
        }
        (!must_wait).then_some(self.vote)
    }

    /// Runs the timer for resending notifications. Returns whether it was due.
    pub(super) fn resend(&mut self, now: Millis) -> bool {
        if now < self.resend_at {
            return false;
        }
        self.rule = Rule::Resend;
        let overstates = |n: &Announcement| {
            (n.state, n.round, n.vote.leader) == (Looking, self.round, self.me) && self.beats(n.vote, self.vote)
        };
        let is_stuck = self.interval == self.max_interval && self.quorum_since.is_none() && self.may_win(self.me);
        if is_stuck && self.counted.values().any(overstates) {
            self.next_round(now);
        }
        if self.is_new_voter() && self.vote.leader == self.me {
            self.review_candidacy(now);
        }
        self.review_withdrawal(now);
        self.interval = self.max_interval.min(2 * self.interval);
        self.resend_at = now + self.interval;
        true
    }

    fn review_candidacy(&mut self, now: Millis) {
        self.rule = Rule::NewVoter;
        match self.candidacy {
            Candidacy::Defers if is_quorum_of(&self.members.active, |sid| self.counted.contains_key(&sid)) => {
                self.candidacy = Candidacy::Ahead(now);
            }
            Candidacy::Ahead(since) if now - since >= 3 * self.min_interval => self.candidacy = Candidacy::Stands(now),
            Candidacy::Stands(since) if now - since >= 10 * self.max_interval && self.quorum_since.is_none() => {
                self.next_round(now);
                self.candidacy = Candidacy::Defers;
            }
            _ => {}
        }
    }

    fn review_withdrawal(&mut self, now: Millis) {
        let is_nominated = self.nominated_since.is_some_and(|since| now - since >= self.silence_ms());
        let blocks = is_nominated && self.vote.leader == self.me && self.quorum_since.is_none();
        match self.withdrawn {
            Some(Withdrawn::Until(until)) if now >= until => self.withdrawn = None,
            Some(Withdrawn::SlowDisk) => self.withdrawn = None,
            None if blocks && !self.reaches_quorum(now) => {
                self.withdrawn = Some(Withdrawn::Partitioned);
                self.next_round(now);
            }
            _ => return,
        }
        self.rule = Rule::Withdrawal;
    }

    pub(super) fn deadline(&self) -> Option<Millis> {
        let end_of_wait = self.quorum_since.map_or(Millis::MAX, |since| since + self.min_interval);
        self.is_looking().then_some(end_of_wait.min(self.resend_at))
    }

    /// Returns whether this leader cannot reach a quorum any more, and whether it could form one with LOOKING voters.
    /// `follower` is a connected voter with the time of its last activity.
    pub(super) fn prospects(&self, now: Millis, follower: Option<(Sid, Millis)>) -> (bool, bool) {
        let looks_since = |sid: Sid, since: Millis| self.looking_at.get(&sid).is_some_and(|at| *at >= since);
        let follower = follower.filter(|(sid, heard)| !looks_since(*sid, heard + self.max_interval + 1));
        let follows = |sid: Sid| follower.is_some_and(|(follower, _)| follower == sid);
        let looks = |sid: Sid| !follows(sid) && looks_since(sid, now - self.silence_ms());
        let is_outvoted = !self.members.is_quorum(|sid| follows(sid) || self.supporters.contains(&sid));
        let others_look = self.voters.iter().any(|sid| looks(*sid))
            && self.members.is_quorum(|sid| sid == self.me || follows(sid) || looks(sid));
        (is_outvoted, others_look)
    }
}
