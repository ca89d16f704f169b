//! Invariant coverage: which invariants a run put to the test.
//!
//! An invariant is *exercised* when the event that could violate it occurs while it is being checked. A campaign that
//! never exercises an invariant says nothing about it.

use quorate_core::error::ErrorCode;
use quorate_core::event::{Event, Health, JoinEvent, SyncKind};
use quorate_core::jute::Reader;
use quorate_core::wire::client::Request;
use quorate_core::wire::opcode::{Opcode, WriteOp};
use quorate_core::wire::txn::TxnHeader;

use crate::check::observe::{Check, DiskFault, Obs, Observation, RunKind, Violation};
use crate::spec::{FaultKind, RunSpec};

/// Defines the kinds of events that exercise invariants, each with its description.
macro_rules! triggers {
    ($($name:ident $text:literal,)*) => {
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        enum Trigger { $($name,)* }

        impl Trigger {
            const fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

triggers! {
    Established "a leader is established",
    Failover "a second leader is established",
    Epoch "a server accepts an epoch",
    Vote "a server votes",
    Sync "a learner finishes its synchronisation",
    Rewind "a learner is synchronised by TRUNC or SNAP",
    Log "a transaction is logged",
    Ack "a proposal is acknowledged",
    Commit "a transaction is committed",
    Apply "a transaction is applied",
    EpochFull "an epoch runs out of zxids",
    Impostor "a server with a wrong password starts",
    Snapshot "a snapshot is written",
    Reap "the leader deletes a container or TTL znode",
    Reply "a client receives a reply",
    Read "a read is answered",
    Write "a write succeeds",
    ReadAfterWrite "a read follows a write",
    Ephemeral "an ephemeral znode is created",
    EphemeralEnds "a session ends after an ephemeral znode was created",
    Quota "a quota is created",
    Acl "an ACL is set",
    SyncRequest "a sync is answered",
    Multi "a multi is answered",
    Watch "a watch fires",
    Expiry "a session expires",
    Resume "a session is resumed",
    Crash "a server stops",
    Corruption "durable data is corrupted",
    ChangedBytes "traffic is corrupted",
    Verified "a server finds its files intact in a run with passes",
    Damaged "a server recovers as damaged",
    Unlink "a server removes a file",
    LogFailure "a log write fails",
    Outside "the faults exceed the fault model",
    Healed "the fault period ends",
    End "the run ends normally",
    Transfer "a leader transfer or shutdown is requested",
    Refusal "a write is refused in a run with a memory budget",
    Turns "a server with a budget of work per turn answers a greedy client",
    RateLimit "a server with a rate limit answers a client",
    Steady "a client is answered in a service run",
    Command "a transfer or shutdown is requested in a service run",
    Reconfig "a reconfiguration is proposed",
    Polled "a client is answered in a run whose servers are polled",
    Mixed "a ZooKeeper learner finishes its synchronisation",
    Founding "a server founds an ensemble",
    Resize "a leader changes the voters to follow the desired size",
    Leave "a server decides that it may stop",
    Operated "a transaction is committed in a run with an operator",
    Mishap "a transaction is committed in a run with an operator's mishaps",
    Held "a server keeps connections through a leader change",
    Compared "the faults of a production run end",
    Drained "a server closes a connection in good order",
}

/// An invariant with a short statement of it. docs/guarantees.md has the full statements.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Invariant {
    /// The id, such as `Z5`.
    pub id: &'static str,
    /// What must hold.
    pub rule: &'static str,
    trigger: Trigger,
}

impl Invariant {
    /// Describes the event that exercises this invariant.
    #[must_use]
    pub const fn exercised_when(&self) -> &'static str {
        self.trigger.text()
    }
}

macro_rules! rules {
    ($($id:ident $trigger:ident $rule:literal,)*) => {
        /// Every invariant, in the order of docs/guarantees.md.
        pub const RULES: &[Invariant] =
            &[$(Invariant { id: stringify!($id), rule: $rule, trigger: Trigger::$trigger },)*];
    };
}

rules! {
    Z1 Established "each epoch has at most one established leader",
    Z2 Epoch "a server’s epochs never decrease",
    Z3 Failover "a server that accepted an epoch acknowledges nothing from an older one",
    Z4 Log "only proposed transactions are delivered, and each zxid identifies one transaction",
    Z5 Apply "all servers deliver the same transactions in the same order",
    Z6 Apply "a leader’s transactions are delivered in proposal order, without gaps",
    Z7 Failover "the epochs of delivered transactions never decrease",
    Z8 Failover "a leader delivers all earlier transactions before its first proposal",
    Z9 Failover "a new leader has every committed transaction",
    Z10 Rewind "a committed transaction is never truncated from a log",
    Z11 Commit "a transaction is committed only once it is durable on a quorum",
    Z12 Commit "transactions are committed in proposal order",
    Z13 Ack "a server acknowledges only what is durable",
    Z14 Log "logs have no gaps",
    Z15 Sync "a follower’s log is a prefix of its leader’s",
    Z16 Vote "a vote reports the voter’s actual state",
    Z17 EpochFull "the zxid counter never wraps within an epoch",
    Z18 Sync "servers send no illegal messages",
    Z19 Impostor "an unauthenticated server cannot take part in the ensemble",
    Z20 Reconfig "a server’s active configuration is the committed one",
    Z21 Mixed "a ZooKeeper learner receives nothing that it would mishandle",
    Z22 ChangedBytes "no changed message takes effect between servers with checksums",
    D1 Apply "servers at the same zxid have the same tree",
    D2 Snapshot "recovery restores the same tree",
    D3 Write "znode stats are exact",
    D4 Write "the tree is well formed",
    D5 Ephemeral "ephemeral znodes belong to live sessions",
    D6 Quota "quota usage is counted correctly",
    D7 Reap "the leader deletes only empty containers and expired, empty TTL znodes",
    D8 Commit "the leader predicts the result of pending transactions correctly",
    D9 Acl "every znode keeps the ACL that was set",
    D10 Refusal "no write grows the tree beyond the memory budget",
    C1 Reply "a session’s operations take effect in the order sent",
    C2 Write "writes are linearizable",
    C3 Read "a client never sees an older state than it saw before",
    C4 Watch "a watch event arrives before the changed data",
    C5 Watch "each watch fires exactly once",
    C6 Expiry "no session expires early",
    C7 EphemeralEnds "a session’s ephemeral znodes are deleted when it ends",
    C8 SyncRequest "a read after sync sees every earlier write",
    C9 Multi "a multi is atomic",
    C10 Resume "resuming a session requires its password",
    C11 ReadAfterWrite "a session sees its own writes",
    C12 Refusal "the memory budget refuses only writes that would grow the tree beyond it",
    C13 Steady "a healthy server closes no connection without cause",
    C14 Held "a connection’s writes take effect without a gap, and before its session moves",
    C15 Held "a server without a leader is silent, and keeps connections only when that is safe",
    C16 Drained "a write that is unanswered at an orderly close has no effect",
    C17 Expiry "no connection is answered after its session has expired elsewhere",
    U1 Write "an acknowledged write is never lost",
    U2 Corruption "corrupt data is never served",
    U3 Crash "a server restarts after any crash, or reports that its data is damaged",
    U4 Unlink "purging keeps the files needed for recovery",
    U5 LogFailure "a disk failure stops the server",
    U6 Outside "no server diverges silently",
    U7 Rewind "a server never discards a transaction that it knows to be committed",
    U8 Sync "no server reports conflicting histories within the fault budget",
    U9 End "a backup holds only committed transactions, and restores the committed tree",
    U10 Verified "after a pass or a repair, a server would survive a restart",
    U11 Damaged "a damaged server never understates how far its log went",
    L1 Healed "a leader is elected in time",
    L2 Healed "all healed servers follow the leader in time",
    L3 Healed "writes resume in time",
    L4 End "idle servers converge in time",
    L5 End "sessions without a client expire",
    L6 End "queues stay bounded",
    L7 Healed "elections terminate",
    L8 Transfer "leadership is never transferred to a frozen follower",
    L9 Turns "a bystander does not wait behind a greedy client",
    L10 RateLimit "a rate limit delays requests and never refuses them",
    L11 Steady "a healthy quorum serves its clients promptly and without a break",
    L12 Command "a leader transfer or a shutdown does what was asked",
    L13 Polled "what a server reports about itself matches the run",
    J1 Founding "no ensemble is founded while a desired server has a history",
    J2 Resize "only the desired size adds or removes a voter",
    J3 Leave "a server above the desired size stops only after its removal",
    J4 Resize "the voters become the desired servers in time",
    J5 Operated "no procedure splits the ensemble or loses a write that it does not give up",
    J6 Operated "only an operator makes the ensemble smaller",
    J7 Operated "an operator who follows the servers’ advice gets the desired ensemble",
    J8 Mishap "no write crosses between two sites",
    J9 Mishap "the ready servers of a site become one ensemble",
    J10 Mishap "a mishap at one site stops no server of another",
    J11 Mishap "a majority with its own volumes serves its data, without a restart",
    J12 Mishap "no leader lacks an acknowledged write without an operator’s command",
    J13 Mishap "no server deletes the last copy of an acknowledged write",
    J14 Mishap "one command on one server ends a wait",
    T1 Compared "clients lose no session, request or event that ZooKeeper keeps",
    T2 Compared "clients lose no connection that ZooKeeper keeps",
    T3 Compared "dead sessions, containers and TTL znodes go as soon as on ZooKeeper",
    T4 Compared "clients wait at most one election longer than on ZooKeeper",
    T5 Compared "a stall within the leader timeout causes no election",
    P1 Commit "a server’s counters and indexes match its state",
    P2 Vote "each step of an election has its precondition",
    P3 Reconfig "each step of a reconfiguration has its precondition",
    P4 Sync "each step of synchronisation and broadcast has its precondition",
    P5 Reply "each step in the life of a session has its precondition",
    P6 Reply "each step on a client connection has its precondition",
    P7 Log "each change to a server’s files has its precondition",
}

/// Returns a short statement of the invariant `id`, which may also be `panic` or `determinism`.
#[must_use]
pub fn rule_of(id: &str) -> Option<&'static str> {
    match id {
        "panic" => Some("no server panics"),
        "determinism" => Some("repeating a run gives the same result"),
        _ => RULES.iter().find(|invariant| invariant.id == id).map(|invariant| invariant.rule),
    }
}

/// A [`Check`] that records which invariants a run exercises. It never reports a violation.
#[derive(Clone, Debug)]
pub struct Exercised {
    /// One bit for each [`Trigger`] that has occurred.
    seen: u64,
    epoch_len: u32,
    impostor: Option<usize>,
    zookeepers: Vec<usize>,
    is_polled: bool,
    operator: Option<Trigger>,
    has_budget: bool,
    scrubs: bool,
    /// The number of clients, from the first on, that are greedy towards servers with a budget of work.
    greedy: usize,
    has_rate_limit: bool,
    kind: RunKind,
    has_monitor: bool,
}

impl Exercised {
    /// Creates a recorder for a run of `spec`.
    #[must_use]
    pub fn new(spec: &RunSpec) -> Self {
        let settings = &spec.settings;
        Self {
            seen: 0,
            epoch_len: crate::spec::setup::epoch_len(spec),
            impostor: crate::spec::setup::impostor(spec),
            operator: settings
                .operator_steps
                .map(|_| Trigger::Operated)
                .or(settings.operator_mishaps.map(|_| Trigger::Mishap)),
            scrubs: settings.scrub_interval.is_some_and(|ms| ms > 0),
            is_polled: spec.checks.monitoring,
            zookeepers: spec.topology.zookeeper.iter().filter_map(|name| crate::base::names::server(name)).collect(),
            has_budget: !spec.limits.memory_budget.is_empty(),
            greedy: if spec.limits.turn_work > 0 { spec.topology.greedy_clients as usize } else { 0 },
            has_rate_limit: !spec.limits.rate_limits.is_empty(),
            has_monitor: settings.outcomes_only != Some(true),
            kind: spec.kind(),
        }
    }

    /// Returns the ids of the invariants that were exercised and that `spec` checks.
    #[must_use]
    pub fn invariants(&self, spec: &RunSpec) -> Vec<&'static str> {
        let checks = &spec.checks;
        let is_checked = |id: &&str| {
            let needs_deadline = matches!(*id, "L1" | "L2" | "L3" | "L4" | "L5" | "L6" | "L7" | "J4" | "J7");
            let is_skipped = checks.skip.iter().any(|skip| skip == id) || (id.starts_with('P') && !self.has_monitor);
            checks.safety && (checks.liveness || !needs_deadline) && !is_skipped
        };
        RULES.iter().filter(|rule| self.has(rule.trigger)).map(|rule| rule.id).filter(is_checked).collect()
    }

    const fn has(&self, trigger: Trigger) -> bool {
        self.seen & (1 << trigger as u32) != 0
    }

    const fn mark(&mut self, trigger: Trigger) {
        self.seen |= 1 << trigger as u32;
    }

    fn of_event(&self, event: &Event) -> Option<Trigger> {
        Some(match event {
            Event::Established { .. } if self.has(Trigger::Established) => Trigger::Failover,
            Event::Established { .. } => Trigger::Established,
            Event::Recovered { health: Health::Damaged, .. } => Trigger::Damaged,
            Event::EpochAccepted(_) => Trigger::Epoch,
            Event::NewLeaderAcked { .. } => Trigger::Sync,
            Event::SyncChosen { kind, .. } if *kind != SyncKind::Diff => Trigger::Rewind,
            Event::Logged { .. } => Trigger::Log,
            Event::Acked(_) => Trigger::Ack,
            Event::Decided(_) => Trigger::Commit,
            Event::Applied { .. } => Trigger::Apply,
            Event::SessionExpired { .. } => Trigger::Expiry,
            Event::Join(JoinEvent::Founded(_)) => Trigger::Founding,
            Event::Join(JoinEvent::Resizing(_)) => Trigger::Resize,
            Event::Join(JoinEvent::MayStop) => Trigger::Leave,
            Event::ConnectionsKept { .. } => Trigger::Held,
            Event::MembersProposed(_) => Trigger::Reconfig,
            Event::Proposed { zxid, .. } if zxid.counter() == self.epoch_len => Trigger::EpochFull,
            Event::Proposed { record, .. } => match Opcode::of(TxnHeader::decode(&mut Reader::new(record)).ok()?.kind)?
            {
                Opcode::DeleteContainer => Trigger::Reap,
                Opcode::CloseSession if self.has(Trigger::Ephemeral) => Trigger::EphemeralEnds,
                _ => return None,
            },
            _ => return None,
        })
    }

    fn reply(&mut self, request: &Request<'_>, succeeded: bool) {
        self.mark(Trigger::Reply);
        match Opcode::of(request.op()) {
            Some(Opcode::Read(_)) if self.has(Trigger::Write) => {
                self.mark(Trigger::Read);
                self.mark(Trigger::ReadAfterWrite);
            }
            Some(Opcode::Read(_)) => self.mark(Trigger::Read),
            Some(Opcode::Write(WriteOp::Sync)) => self.mark(Trigger::SyncRequest),
            Some(Opcode::Write(WriteOp::Multi)) => self.mark(Trigger::Multi),
            Some(Opcode::Write(_)) if succeeded => self.mark(Trigger::Write),
            _ => {}
        }
        match request {
            Request::SetAcl { .. } if succeeded => self.mark(Trigger::Acl),
            // The flags 1 and 3 are the ephemeral modes.
            Request::Create(create) if succeeded && matches!(create.flags, 1 | 3) => self.mark(Trigger::Ephemeral),
            Request::Create(create)
                if succeeded && create.path.as_ref().is_some_and(|path| path.starts_with("/zookeeper/quota/")) =>
            {
                self.mark(Trigger::Quota);
            }
            _ => {}
        }
    }
}

impl Check for Exercised {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        if let Some(trigger) = self.operator
            && matches!(what.what, Obs::Server { event: Event::Decided(_), .. })
        {
            self.mark(trigger);
        }
        // The regular checks are off once the faults have exceeded the fault model.
        if self.has(Trigger::Outside) {
            return Ok(());
        }
        let trigger = match what.what {
            Obs::Server { node, event: Event::UpToDate { .. } } if self.zookeepers.contains(&node) => {
                Some(Trigger::Mixed)
            }
            Obs::Server { event, .. } => self.of_event(event),
            Obs::Replied { client, request, err, .. } => {
                if client < self.greedy {
                    self.mark(Trigger::Turns);
                }
                if self.is_polled {
                    self.mark(Trigger::Polled);
                }
                if self.has_rate_limit {
                    self.mark(Trigger::RateLimit);
                }
                if self.kind == RunKind::Service {
                    self.mark(Trigger::Steady);
                }
                self.reply(request, err == ErrorCode::Ok);
                (self.has_budget && err == ErrorCode::QuotaExceeded).then_some(Trigger::Refusal)
            }
            Obs::Drained { .. } => Some(Trigger::Drained),
            Obs::RepliedKeeper { call, err, .. } => {
                self.mark(Trigger::Reply);
                match (call.is_write(), err) {
                    (false, _) => Some(Trigger::Read),
                    (true, ErrorCode::Ok) => Some(Trigger::Write),
                    (true, ErrorCode::QuotaExceeded) if self.has_budget => Some(Trigger::Refusal),
                    (true, _) => None,
                }
            }
            Obs::Voted { .. } => Some(Trigger::Vote),
            Obs::Started { node, .. } if self.impostor == Some(node) => Some(Trigger::Impostor),
            Obs::Snapshot { .. } => Some(Trigger::Snapshot),
            Obs::Watch { .. } => Some(Trigger::Watch),
            Obs::Attached { fresh: false, .. } => Some(Trigger::Resume),
            Obs::Stopped { .. } => Some(Trigger::Crash),
            Obs::Disk { fault: DiskFault::Lasting, .. } => Some(Trigger::Corruption),
            Obs::Disk { fault: DiskFault::Error | DiskFault::Full, log: true, .. } => Some(Trigger::LogFailure),
            Obs::Mended { .. } if self.scrubs => Some(Trigger::Verified),
            Obs::Fault(fault) if fault.kind == FaultKind::Corrupt => Some(Trigger::ChangedBytes),
            Obs::Unlinked { .. } => Some(Trigger::Unlink),
            Obs::Outside { .. } => Some(Trigger::Outside),
            Obs::Healed { .. } => {
                if self.kind == RunKind::Production {
                    self.mark(Trigger::Compared);
                }
                Some(Trigger::Healed)
            }
            Obs::End => Some(Trigger::End),
            Obs::Fault(fault)
                if matches!(
                    fault.kind,
                    FaultKind::HandOver | FaultKind::TransferLeader | FaultKind::RestartIfRunning | FaultKind::Shutdown
                ) =>
            {
                if self.kind == RunKind::Service {
                    self.mark(Trigger::Command);
                }
                Some(Trigger::Transfer)
            }
            _ => None,
        };
        if let Some(trigger) = trigger {
            self.mark(trigger);
        }
        Ok(())
    }
}
