//! The rules of elections, and the authentication of other servers.
//!
//! The first rules concern only the votes that were sent, and are in `ballots`. For the others, a reference model
//! receives the same inputs as each server and predicts every message, connection and result. Each prediction names the
//! rule that requires it.

mod auth;
mod ballots;
mod links;
mod model;
mod pre_vote;
mod server;
mod votes;
mod wire;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use quorate_core::ids::{LinkId, Sid};

use super::{Rulebook, Step, rules};
use crate::check::trigger::{Exception, Exceptions};
use crate::world::World;
use ballots::Ballots;
use model::Model;
use server::Server;

rules! { P2 Election;
    VoteWasStated "vote-was-stated" "a vote for another server has a history that this candidate has stated itself",
    VoteCoversOwn "vote-covers-own-history" "a voter supports only a candidate with at least its own epoch and zxid",
    VoteNeverWorse "vote-never-worse" "within a round, a voter never changes to a candidate with an older history",
    DamagedAbstains "damaged-is-no-candidate" "a damaged server never states a history for itself",
    LeaderHasQuorum "winner-has-quorum" "a server wins only if a quorum has sent a vote for it in one round of this election",
    PreVoteHasContact "pre-vote-has-contact" "a pre-vote succeeds only if a quorum was heard within its timeout",
    OwnHistory "own-history"
        "a server enters an election with its last zxid, its current epoch and the health of its data",
    FirstVote "first-vote" "an election starts the next round with the server's own vote, which goes to every voter",
    Restart "election-restart"
        "only a newer configuration, an operator or the end of an abstention restarts an election",
    Loading "no-vote-while-loading" "a server neither votes nor answers before it has loaded its data",
    NonVoter "non-voter-answered" "a LOOKING server that is no voter gets an answer, and its vote does not count",
    SettledAnswer "settled-answer" "a server that has a leader answers each LOOKING voter with the winning vote",
    OlderRound "older-round" "a vote from an older round is answered and not counted",
    NewerRound "newer-round"
        "a server moves to a newer round with the better of that vote and its own, and after a restart it loses a tie",
    BetterVote "better-vote" "a better vote, by epoch, zxid and id, is adopted and sent to every voter",
    OtherVote "other-vote"
        "a vote that is not better, cannot win or overstates this history is counted, and answered at most once",
    Ineligible "ineligible-candidate"
        "a vote for a non-voter is ignored, except that this non-voter starts a new round",
    Abstention "abstention"
        "a damaged server abstains, and so does an empty one that knows of data until all voters look",
    NewVoter "new-voter"
        "a voter of only the proposed configuration is introduced, and is the candidate of last resort",
    Withdrawal "withdrawal"
        "a candidate withdraws while it reaches no quorum, after two wins without followers, and for a slow disk",
    Resend "resend-votes" "a LOOKING server resends its vote to every voter at doubling intervals",
    Result "election-result" "an election ends when a quorum agrees, and all voters have spoken or the wait is over",
    FirstLeader "first-leader" "an empty server starts a history only when no voter may still be loading its data",
    Join "join-leader" "a server joins a leader that reports LEADING, once a quorum follows it or the wait is over",
    PreVote "pre-vote" "a pre-vote goes to the leader and then to every voter, and replaces a silent connection",
    PreVoteAnswer "pre-vote-answer" "a server answers each pre-vote with its state",
    PreVoteQuorum "pre-vote-quorum" "a pre-vote succeeds only if a quorum has agreed within half of the timeout",
    LeaderAddress "leader-address" "a follower connects to the quorum address of the server that it has elected",
    EpochInVote "epoch-in-vote" "a server puts its leader's epoch into its vote once it knows that epoch",
    Support "leader-support" "a leader knows from their notifications which voters may still follow it",
    Abandoned "abandoned-leader"
        "a leader without learners steps down once its voters have left and its backoff is over",
    NewerConfiguration "announced-configuration" "a LOOKING server activates a newer configuration that arrives twice",
    Handshake "election-handshake" "a server sends its id and election address first on a connection that it opens",
    LargerIdConnects "larger-id-connects" "both ends close a connection that the smaller id has opened",
    CallBack "call-back" "a server connects back to a smaller id, at the advertised address if that server has moved",
    OneLink "one-election-link" "two servers keep one connection, and a newer handshake replaces it",
    NewLink "vote-on-new-link" "a server sends its current vote and its configuration on each new connection",
    DeferredVote "deferred-vote" "a vote that had to wait for its connection is sent when that has drained",
    Redial "redial" "a LOOKING server reconnects at once to a smaller id, and to a larger one after four round trips",
    SilentLink "silent-election-link"
        "a LOOKING server replaces a silent connection, and doubles that timeout each time",
    BadLink "bad-election-link" "a connection is closed for a malformed message, or a late or unacceptable handshake",
    HangUp "hang-up" "a server closes all election connections when it loses its role through silence",
    Timer "election-timer" "a server's timer is set no later than the next deadline of its election or authentication",
    NothingElse "election-only-as-required"
        "a server sends, connects, closes, elects and leads only as a rule requires",
    AuthStart "quorum-auth-start" "a server that must authenticate starts to as soon as its connection is open",
    AuthToken "quorum-auth-token" "each token of another server goes to the driver, together with the previous one",
    AuthVerdict "quorum-auth-verdict" "a server sends the driver's next token, and reports success only after a proof",
    AuthRefusal "quorum-auth-refusal" "a link that fails to authenticate in time is refused, later after many failures",
}

/// The largest ensemble that these rules apply to. The model counts all votes again for each notification.
const MAX_SERVERS: usize = 32;

/// Something that a server must do.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Output {
    Connect(Sid, Arc<str>),
    Send(LinkId, Vec<u8>),
    Close(LinkId),
    /// The server passes the previous and the current token to its driver.
    Verify(LinkId, Option<Vec<u8>>, Vec<u8>),
    Elect(Sid),
    Activate(Vec<u8>),
    Restart,
}

/// What a server must do, in order, each with the rule that requires it.
type Expected = VecDeque<(Rule, Output)>;

impl Output {
    const fn link(&self) -> Option<LinkId> {
        if let Self::Send(link, _) | Self::Close(link) = self { Some(*link) } else { None }
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connect(sid, address) => write!(f, "connect to server {sid} at {address}"),
            Self::Send(link, bytes) => write!(f, "send {} on link {}", wire::describe(bytes), link.0),
            Self::Close(link) => write!(f, "close link {}", link.0),
            Self::Verify(link, _, token) => write!(f, "verify a token of {} bytes from link {}", token.len(), link.0),
            Self::Elect(sid) => write!(f, "elect server {sid}"),
            Self::Activate(text) => write!(f, "activate configuration {:x}", crate::spec::quorum::version_of(text)),
            Self::Restart => f.write_str("start its election again"),
        }
    }
}

/// What the rules of this area remember. A server has no model after an ambiguous input, until it restarts. Nor
/// has a server with `--join`, because the model does not know probes.
#[derive(Debug)]
pub(super) struct Monitor {
    servers: Vec<Option<Server>>,
    ballots: Ballots,
}

impl Monitor {
    pub(super) fn new(servers: usize) -> Self {
        Self { servers: (0..servers).map(|_| None).collect(), ballots: Ballots::new(servers) }
    }

    pub(super) fn observe(
        &mut self,
        world: &World<'_>,
        n: usize,
        step: &Step<'_>,
        exceptions: &Exceptions,
        rulebook: &mut Rulebook,
    ) {
        let (node, is_small) = (&world.nodes[n], self.servers.len() <= MAX_SERVERS);
        let Some(peer) = node.server() else { return self.servers[n] = None };
        if is_small {
            let is_trusted = || !exceptions.allow(Exception::CorruptVotes, world.relaxations.bytes_corrupted);
            self.ballots.observe(world, n, step, is_trusted, rulebook);
        }
        if matches!(step, Step::Started) && is_small && !world.settings.joins(world.spec) {
            self.servers[n] = Model::new(peer.config(), peer.options()).map(Server::new);
        }
        let Some(server) = &mut self.servers[n] else { return };
        let had_violation = rulebook.violation.is_some();
        let result = match *step {
            Step::Input(input) => {
                let now = node.clock.now(world.now).mono_ms;
                server.end_input(peer, rulebook).and_then(|()| server.begin_input(peer, now, input))
            }
            Step::Action(action, bytes) => server.on_action(node, peer, (action, bytes), rulebook),
            Step::TurnEnded => server.end_input(peer, rulebook).map(|()| server.end_turn(peer, rulebook)),
            Step::Received(..) => return server.on_packet(),
            Step::Started | Step::Stopped | Step::Sent(..) => return,
        };
        if exceptions.allow(Exception::UnseenOrder, result.is_err()) || rulebook.violation.is_some() != had_violation {
            self.servers[n] = None;
        }
    }
}
