//! The rules of discovery, synchronisation, commit, leader transfer and observer masters (docs/protocol/quorum.md 4 to
//! 6, 10, 12 and 19).
//!
//! Each server has a shadow of its role, which follows the packets that it receives and the events of its disk. What
//! the server sends is compared with the shadow at once. What it must have sent is checked when the input is *settled*:
//! before the next input, or at the end of the turn.

mod handshake;
mod leader;
mod learner;
mod ledger;
mod replica;

use quorate_core::config::PeerConfig;
use quorate_core::event::{Action, Event, Input, Port, Role};
use quorate_core::ids::Millis;
use quorate_core::peer::Peer;

use super::{Rulebook, Step, rules};
use crate::spec::RunSpec;
use crate::world::World;
use crate::world::node::Node;
use leader::Leader;
use learner::Learner;
use ledger::Ledger;
use replica::Replica;

rules! { P4 Broadcast;
    Admission "learner-admission"
        "a leader admits or rejects a learner at once, and rejects it only if it lacks its history or configuration",
    Verdict "lineage-verdict" "a leader admits no learner whose commits it lacks, and proves only what it has",
    EpochChoice "epoch-choice"
        "a leader chooses its epoch as soon as a quorum has connected, above every accepted epoch that it knows of",
    LeaderInfo "leaderinfo" "LEADERINFO carries the leader's epoch, and is sent as soon as the leader offers that",
    LeaderFlags "leaderinfo-flags" "LEADERINFO announces exactly the extensions that both sides support",
    NewerEpoch "newer-accepted-epoch" "a leader steps down for a voter that has accepted a newer epoch",
    NewerHistory "newer-history"
        "in discovery, a leader refuses exactly the voters with a newer history, and leaves if its own is in doubt",
    EpochStart "epoch-start"
        "a leader starts its epoch exactly when a quorum of intact voters, or every voter, has accepted it",
    OneLink "one-link-per-learner" "ACKEPOCH closes the other connections of that learner, and nothing else does",
    SyncStart "sync-start" "a sync starts only after ACKEPOCH, and once the leader has started its epoch",
    Diff "sync-diff" "DIFF goes to a learner whose last transaction the leader has, and names the leader's last commit",
    Trunc "sync-trunc" "TRUNC names the last common transaction, which is in the learner's newest epoch",
    Snap "sync-snap"
        "SNAP is sent only if the window cannot serve the learner, within the limit for observers, with its lineage",
    SyncProgress "sync-progress" "a learner that lacks transactions waits only for the leader's disk or the network",
    Announcement "commit-announcement" "a long sync announces only committed transactions as committed",
    NewLeader "newleader" "NEWLEADER carries the epoch, and follows every commit and, for a follower, every proposal",
    Establishment "establishment" "a leader is established exactly when a quorum has acknowledged NEWLEADER",
    UpToDate "uptodate" "an established leader sends UPTODATE as soon as a learner has acknowledged NEWLEADER",
    ProposalOrder "proposal-order" "a leader proposes consecutive zxids of its epoch, and none in a transfer",
    Stream "transaction-stream" "a learner is sent the leader's transactions unchanged, in order, and once each",
    CommitStream "commit-stream"
        "a learner is sent commits in order, in the form for its kind, and none between NEWLEADER and UPTODATE",
    Forwarding "prompt-forwarding" "proposals and commits are sent at once, unless the link to the learner is busy",
    QueueBound "learner-queue-bound" "no transaction is queued on a busy link",
    CommitQuorum "commit-quorum" "a leader commits in order, and only what a quorum has acknowledged",
    CommitDue "prompt-commit" "a leader commits a proposal as soon as a quorum has acknowledged it",
    LogBound "log-backlog-bound" "a server whose log is far behind commits nothing, and reads nothing from its leader",
    SyncResponse "sync-response"
        "the response to a learner's sync follows a quorum's confirmation and the commits of all earlier proposals",
    Revalidation "revalidation-round"
        "the response to REVALIDATE follows a quorum's confirmation and the commits that the learner must know of",
    SyncDue "prompt-sync-response" "a leader answers a sync once all is committed and a quorum has echoed every PING",
    Pings "leader-pings" "a leader pings each learner at its interval, with the last proposed zxid",
    Timeout "announced-timeout"
        "a PING announces quorate.leaderTimeout up to thrice that or syncLimit, or 0 exactly if a learner lacks pre-votes",
    LearnerKept "learner-kept" "a leader drops no learner that obeys the protocol before its time is up",
    LearnerDropped "silent-learner-dropped" "a leader drops a learner within a tick after its time is up",
    LeaderStays "leader-stays" "an established leader with a synced quorum steps down only for a reason",
    LeaderLeaves "leader-leaves"
        "a leader steps down when a phase or a log that it needs has timed out, or a tick after losing its quorum",
    TransferStart "transfer-start" "a leader starts a transfer exactly if it is asked to and has a matching follower",
    TransferChoice "transfer-choice"
        "a transfer names a responsive voter that has everything: the requested one, or else the best one",
    TransferEnd "transfer-end"
        "a transfer ends as soon as all is committed and acknowledged, or at its time limit, and every learner is told",
    MasterService "observer-master-service" "a follower serves observers exactly while it serves clients",
    MasterForwards "observer-master-forwards" "an observer master forwards each request at once, with its sender's id",
    MasterRevalidates "observer-master-revalidation"
        "an observer master passes the leader's response to REVALIDATE on to the observer that has asked",
    MasterSync "observer-master-sync" "an observer master answers a sync as soon as the leader has, and no sooner",
    Connect "leader-connect" "a learner retries its connection on time, until its attempts or its time are used up",
    LearnerInfo "learnerinfo" "a learner introduces itself with its id, accepted epoch, health and extensions",
    Claim "lineage-claim" "a learner claims the end of its log, and as committed all that it has served and no more",
    StaleLeader "stale-leader-refused" "a learner refuses exactly the leaders whose epoch is below its accepted epoch",
    AckEpoch "ackepoch"
        "ACKEPOCH is sent as soon as the epoch is durable, and counts exactly if a voter has newly accepted the epoch",
    SnapshotRequest "snapshot-request" "ACKEPOCH carries the last zxid, or -1 exactly if the history is unusable",
    LateAcceptance "late-acceptance" "a learner without a vote accepts an epoch only once its sync has begun",
    SyncOrder "sync-persistence-order" "a learner persists its intent, then the history, and then the current epoch",
    Batches "sync-batch-due" "a learner persists a batch of its sync as soon as the batch is full",
    Reload "reload-after-failed-sync" "a learner reads its disk again if a failed sync has left memory and disk apart",
    AckNewLeader "newleader-ack" "NEWLEADER is acknowledged as soon as the history and the epoch are durable",
    Logging "learner-logging" "a learner truncates and logs exactly what the leader has sent, without delay",
    Ack "proposal-ack" "a follower acknowledges each proposal in order, as soon as it is durable",
    Apply "learner-apply" "a learner applies exactly what is committed, ahead of its log only while it serves",
    Echo "ping-echo" "a learner answers UPTODATE and each later PING once and at once",
    Heartbeat "sync-heartbeat" "a learner sends a heartbeat every half tick until UPTODATE, if the leader expects it",
    LeaderKept "leader-kept" "a learner gives up no leader that obeys the protocol before its time is up",
    Suspicion "suspicion"
        "a learner starts a pre-vote when its leader has been silent for the announced timeout, or hears no quorum",
    LeaderDropped "silent-leader-dropped" "a learner leaves when its leader or its own log has timed out",
    TakeOver "transfer-request" "a synced learner passes a request for a transfer on to a Quorate leader",
}

/// Triggers a rule. The arguments after the condition describe what the server did, as for `format!`.
macro_rules! require {
    ($cx:ident, $rule:ident, $holds:expr, $($happened:tt)+) => {{
        let holds: bool = $holds;
        $cx.rulebook.require($crate::judge::protocol::broadcast::Rule::$rule, holds, || format!($($happened)+));
    }};
}
use require;

/// What the shadow of a role sees of its server.
struct Context<'a> {
    /// The index of the server.
    n: usize,
    /// The server's monotonic clock at the current input.
    now: Millis,
    servers: usize,
    spec: &'a RunSpec,
    node: &'a Node,
    peer: &'a Peer,
    cfg: &'a PeerConfig,
    replica: &'a Replica,
    ledger: &'a Ledger,
    rulebook: &'a mut Rulebook,
}

impl Context<'_> {
    const fn init_ms(&self) -> Millis {
        self.cfg.timing.tick_ms * self.cfg.timing.init_limit
    }

    const fn sync_ms(&self) -> Millis {
        self.cfg.timing.tick_ms * self.cfg.timing.sync_limit
    }

    /// Returns the value of `quorate.leaderTimeout` in ms, or 0 if that is off.
    const fn leader_timeout_ms(&self) -> Millis {
        self.peer.config().timing.leader_timeout_ms
    }

    /// Returns whether no disk operation is pending. This is exact only at the end of a turn.
    fn is_disk_idle(&self) -> bool {
        self.node.is_disk_idle()
    }

    /// Returns whether a file of this server may be unreadable or missing.
    fn may_lack_files(&self) -> bool {
        let truth = &self.node.ground_truth;
        self.replica.has_disk_errors || truth.corrupt || truth.lost_files_at.is_some() || !self.node.disk.is_intact()
    }

    /// Returns whether a log write has been in flight for longer than `limit` ms.
    fn is_log_stalled(&self, limit: Millis) -> bool {
        self.replica.write.is_some_and(|write| self.now - write.since > limit) && !self.node.is_repairing()
    }

    /// Returns whether the log is so far behind, with `waiting` bytes in memory, that the server must take no more.
    fn is_log_full(&self, waiting: usize) -> bool {
        let queue = self.cfg.limits.learner_queue_bytes;
        let has_backlog = self.replica.write.is_some_and(|write| write.last < self.replica.logged);
        has_backlog && waiting > (2 * queue).min(64 << 20) + queue / 2
    }
}

/// The shadows of a server's roles. An observer master has both.
#[derive(Debug, Default)]
struct Roles {
    leader: Option<Box<Leader>>,
    learner: Option<Box<Learner>>,
}

impl Roles {
    fn observe(&mut self, step: &Step<'_>, cx: &mut Context<'_>) {
        if let Some(learner) = &mut self.learner {
            learner.observe(step, cx);
        }
        if let Some(leader) = &mut self.leader {
            leader.observe(step, cx);
        }
        let Step::Action(action, _) = step else { return };
        match action {
            Action::Event(Event::Elected { leader, .. }) if *leader == cx.cfg.sid => {
                *self = Self { leader: Some(Box::new(Leader::elected(cx))), learner: None };
            }
            Action::Event(Event::Elected { took_ms, .. }) => {
                *self = Self { leader: None, learner: Some(Box::new(Learner::new(*took_ms, cx))) };
            }
            Action::Event(Event::ElectionStarted { .. }) => *self = Self::default(),
            Action::Listen(Port::Quorum) if self.leader.is_none() => {
                let upstream = self.learner.as_ref().and_then(|learner| learner.upstream());
                require!(cx, MasterService, upstream.is_some(), "the server accepts observers without being synced");
                self.leader = upstream.map(|upstream| Box::new(Leader::observer_master(upstream, cx)));
            }
            Action::Unlisten(Port::Quorum) => self.leader = None,
            _ => {}
        }
    }

    /// Checks the steps that the last input has made necessary.
    fn settle(&mut self, cx: &mut Context<'_>) {
        if let Some(learner) = &mut self.learner {
            learner.settle(self.leader.is_some(), cx);
            if !matches!(cx.peer.role(), Role::Following | Role::Observing) {
                self.learner = None;
            }
        }
        if let Some(leader) = &mut self.leader {
            leader.settle(cx);
        }
    }
}

/// What the rules of this area remember.
#[derive(Debug)]
pub(super) struct Monitor {
    ledger: Ledger,
    servers: Vec<(Replica, Roles)>,
}

impl Monitor {
    pub(super) fn new(servers: usize) -> Self {
        Self { ledger: Ledger::default(), servers: (0..servers).map(|_| Default::default()).collect() }
    }

    pub(super) fn observe(&mut self, world: &World<'_>, n: usize, step: &Step<'_>, rulebook: &mut Rulebook) {
        let (node, servers) = (&world.nodes[n], self.servers.len());
        let (ledger, (replica, roles)) = (&mut self.ledger, &mut self.servers[n]);
        let is_quorum = |link| node.port_of(link) == Some(Port::Quorum);
        let is_relevant = match *step {
            Step::Started | Step::Stopped => {
                let knobs = world.spec.settings.knobs;
                return self.servers[n] = (Replica { knobs, ..Replica::default() }, Roles::default());
            }
            Step::Action(Action::Disk { op, .. }, _) => return replica.on_disk_op(op),
            Step::Action(&(Action::Send { link, .. } | Action::Close { link, .. }), _) if !is_quorum(link) => return,
            Step::Input(&Input::Link { link, .. }) => is_quorum(link),
            // What a disk operation has achieved comes as an event.
            Step::Input(Input::Disk { .. }) => false,
            Step::TurnEnded => replica.input.is_open || roles.learner.as_ref().is_some_and(|l| l.is_syncing()),
            _ => true,
        };
        let Some(peer) = node.server() else { return };
        let (spec, cfg) = (world.spec, peer.config());
        if matches!(step, Step::Input(_) | Step::TurnEnded) && std::mem::take(&mut replica.input.is_open) {
            let now = replica.input.ms;
            roles.settle(&mut Context { n, now, servers, spec, node, peer, cfg, replica, ledger, rulebook });
            if let Some(leader) = &roles.leader {
                replica.highest_reported = leader.highest_reported();
            }
        }
        match *step {
            Step::Input(input) => replica.on_input(input, node.clock.now(world.now).mono_ms),
            Step::Action(Action::Event(event), _) => {
                ledger.on_event(event, replica.logged, cfg.ensemble.is_none());
                ledger.note_pre_vote(event, cfg.sid);
                replica.on_event(event, peer);
            }
            _ => {}
        }
        if is_relevant {
            let now = replica.input.ms;
            replica.input.is_open = !matches!(step, Step::TurnEnded);
            roles.observe(step, &mut Context { n, now, servers, spec, node, peer, cfg, replica, ledger, rulebook });
        }
    }
}
