//! The observations that the simulator passes to checks, and the results of checks and runs.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::error::ErrorCode;
use quorate_core::event::{Event, FileName, Halt};
use quorate_core::ids::{Epoch, Millis, SessionId, Zxid};
use quorate_core::peer::Peer;
use quorate_core::tree::DataTree;
use quorate_core::wire::client::{EventKind, Request, Response};

use crate::base::keeper::{Call, PartResult};
pub use crate::check::answer::{Answer, Results, Znode};
pub use crate::check::coverage::{Reached, Tuple};
pub use crate::check::fact::{EarlierFact, Kind};
use crate::check::survivors::Survivors;
pub use crate::check::trigger::{TriggerKind, Triggers};
pub use crate::disk::SimDisk;
use crate::spec::FaultSpec;
use crate::spec::effect::Effect;
#[doc(hidden)]
pub use crate::spec::kind::RunKind;
pub(crate) use crate::spec::kind::WARNING_OPS;

/// One simulation event, with its time and sequence number.
#[derive(Clone, Debug)]
pub struct Observation<'a> {
    /// The virtual time in ms since the start of the run.
    pub time_ms: Millis,
    /// The sequence number of this observation in the run, starting at 1.
    pub seq: u64,
    /// The event that was observed.
    pub what: Obs<'a>,
}

/// How a server went down.
#[derive(Clone, PartialEq, Debug)]
pub enum Down<'a> {
    /// The machine lost power, so unsynced data may be lost.
    PowerCut,
    /// The process was killed, so written data survives.
    Kill,
    /// The process exited by itself, so written data survives.
    Halt(&'a Halt),
}

/// The kind of disk fault that took effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// Durable data was corrupted or lost, so recovery may find less than was durable.
    Lasting,
    /// An operation failed with an error.
    Error,
    /// An operation failed because the disk was full.
    Full,
    /// The disk is slow but works correctly.
    Slow,
}

/// An event that checks can observe. Servers (`sid - 1`) and clients are numbered from 0. Client connections are
/// identified by `conn`, which is never reused.
#[derive(Clone, Debug)]
pub enum Obs<'a> {
    /// A server reported an event.
    Server {
        /// The index of the server.
        node: usize,
        /// The event that the server reported.
        event: &'a Event,
    },
    /// A server's tree has changed.
    Tree {
        /// The index of the server.
        node: usize,
        /// The current tree. It does not correspond to `at` while a snapshot is being loaded.
        tree: &'a DataTree,
        /// The last zxid that the server reported as applied or loaded.
        at: Zxid,
        /// Whether the tree was replaced entirely since it was last observed.
        replaced: bool,
    },
    /// A server has finished writing a snapshot.
    Snapshot {
        /// The index of the server.
        node: usize,
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// The contents of the snapshot file.
        file: &'a [u8],
    },
    /// A server's process started, either at the beginning of the run or as a restart.
    Started {
        /// The index of the server.
        node: usize,
        /// Whether the transactions that this server prepares include a tree digest.
        digests: bool,
    },
    /// A server's process stopped.
    Stopped {
        /// The index of the server.
        node: usize,
        /// The reason why the process stopped.
        how: Down<'a>,
    },
    /// A disk fault took effect.
    Disk {
        /// The index of the server.
        node: usize,
        /// The kind of disk fault.
        fault: DiskFault,
        /// Whether the failed operation was a log write, which acknowledgements depend on.
        log: bool,
    },
    /// A server has removed a file.
    Unlinked {
        /// The index of the server.
        node: usize,
        /// The name of the removed file.
        name: &'a FileName,
        /// The disk after the removal.
        disk: &'a SimDisk,
    },
    /// A server in an election sent a vote for itself.
    Voted {
        /// The index of the server.
        node: usize,
        /// The last zxid in the server's log.
        zxid: Zxid,
        /// The server's current epoch.
        epoch: Epoch,
    },
    /// A server reported an event that contradicts what the simulator knows, such as acknowledging data that is not
    /// durable.
    Unkept {
        /// The index of the server.
        node: usize,
        /// The id of the violated invariant.
        invariant: &'static str,
        /// The event that the server has just reported.
        event: &'a Event,
        /// A description of the contradiction.
        lacks: &'a str,
    },
    /// A server did something for which neither its settings nor the faults give cause, such as closing a connection.
    Unjustified {
        /// The index of the server.
        node: usize,
        /// The id of the violated invariant.
        invariant: &'static str,
        /// What the server did.
        happened: &'a str,
        /// Why it must not do that.
        rule: &'a str,
    },
    /// A server recovered and reported itself intact, and no corrupted data remains on its disk.
    Mended {
        /// The index of the server.
        node: usize,
    },
    /// A starting server found a proposed configuration in a file in ZooKeeper's layout.
    FoundProposed {
        /// The index of the server.
        node: usize,
        /// The text of the proposed configuration.
        text: &'a [u8],
    },
    /// A server is starting without an ensemble.
    Standalone {
        /// The index of the server.
        node: usize,
    },
    /// An operator is changing the servers' files from one list of the first servers to another, or has finished.
    Scaling {
        /// The old and the new number of voters. They are equal between two changes.
        sizes: [usize; 2],
    },
    /// A fault was injected and found a target.
    Fault(&'a FaultSpec),
    /// The run has left the fault model. From now on, servers are only required never to return wrong data.
    Outside {
        /// The reason why the run left the fault model.
        why: &'static str,
    },
    /// A machine took the id of another server, or returned to its own id.
    Cloned {
        /// The index of the machine.
        node: usize,
        /// The index of the server whose id the machine's next process uses.
        of: usize,
    },
    /// The fault period is over, and a quorum has been healed permanently.
    Healed {
        /// The indexes of the healed servers.
        core: &'a [usize],
    },
    /// A client established or resumed a session on a new connection.
    Attached {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The index of the server.
        node: usize,
        /// The id of the session.
        session: SessionId,
        /// The negotiated session timeout in ms.
        timeout_ms: Millis,
        /// Whether the session was newly created.
        fresh: bool,
        /// The lastZxidSeen in the connect request.
        seen: Zxid,
        /// The client's address as the server sees it.
        address: &'a str,
        /// Whether the server reported read-only mode, because it has no quorum.
        read_only: bool,
    },
    /// A server rejected a session as expired or unknown.
    Refused {
        /// The index of the client.
        client: usize,
        /// The index of the server.
        node: usize,
        /// The session that the client tried to resume.
        session: SessionId,
        /// Whether its password was a secret one, which ZooKeeper cannot check.
        is_secret: bool,
    },
    /// A server let a connection resume a session with a wrong password.
    Intruded {
        /// The index of the client that owns the session.
        client: usize,
        /// The index of the server.
        node: usize,
        /// The id of the session.
        session: SessionId,
    },
    /// A client moved its session to another server but kept this connection, whose responses still reflect the old
    /// server's view.
    Left {
        /// The id of the old connection.
        conn: u64,
        /// The index of the client.
        client: usize,
    },
    /// A client has read the end of a connection that its server closed in good order. `Detached` follows.
    Drained {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
    },
    /// A client's connection closed, so the outcome of its outstanding requests is unknown.
    Detached {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
    },
    /// A client sent a request. Pings are not reported.
    Asked {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The client's session.
        session: SessionId,
        /// The request's xid on this connection, which becomes the transaction's cxid.
        xid: i32,
        /// The request that was sent.
        request: &'a Request<'a>,
    },
    /// A client received data that violates the protocol.
    Malformed {
        /// The index of the client.
        client: usize,
        /// The index of the server that sent the data.
        node: usize,
        /// The id of the violated invariant.
        invariant: &'static str,
        /// A description of the received data.
        text: &'a str,
    },
    /// A client sent an invalid request, with an undecodable body or an unknown opcode.
    AskedNonsense {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The xid of the request.
        xid: i32,
        /// The opcode of the request.
        op: i32,
        /// The bytes after the request header.
        body: &'a [u8],
    },
    /// A client received the reply to an invalid request.
    RepliedNonsense {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The xid of the request.
        xid: i32,
        /// The zxid in the reply header.
        zxid: Zxid,
        /// The error code in the reply header.
        err: ErrorCode,
        /// The bytes after the reply header.
        bytes: &'a [u8],
        /// The time in ms at which the request was sent.
        asked_ms: Millis,
    },
    /// A client has received the reply to a request.
    Replied {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The client's session.
        session: SessionId,
        /// The xid of the request.
        xid: i32,
        /// The request that this reply belongs to.
        request: &'a Request<'a>,
        /// The zxid in the reply header. It is 0 in the reply to `auth`, so it may appear to go backwards.
        zxid: Zxid,
        /// The error code in the reply header.
        err: ErrorCode,
        /// The decoded response. It is absent after an error, except for a multiRead.
        body: Option<&'a Response<'a>>,
        /// The bytes after the reply header, if they were kept.
        bytes: Option<&'a [u8]>,
        /// The time in ms at which the request was sent.
        asked_ms: Millis,
        /// The [`Observation::seq`] of the request.
        asked_seq: u64,
    },
    /// A client sent a request that exists only in Keeper's dialect, or that means something else there.
    AskedKeeper {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The xid of the request, or its low 31 bits if it has 64.
        xid: i32,
        /// The request that was sent.
        call: &'a Call<'a>,
    },
    /// A client received the reply to a request in Keeper's dialect.
    RepliedKeeper {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The xid of the request, or its low 31 bits if it has 64.
        xid: i32,
        /// The request that this reply belongs to.
        call: &'a Call<'a>,
        /// The zxid in the reply header.
        zxid: Zxid,
        /// The error code in the reply header.
        err: ErrorCode,
        /// The result of each operation. There are none if a multi or multiRead failed as a whole.
        results: &'a [PartResult<'a>],
        /// The time in ms at which the request was sent.
        asked_ms: Millis,
    },
    /// A client received a ping response.
    Ponged {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The zxid in the reply header.
        zxid: Zxid,
    },
    /// A client has received a watch event.
    Watch {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The zxid in the event's header.
        zxid: Zxid,
        /// The type of the watch event.
        kind: EventKind,
        /// The path of the affected znode.
        path: &'a str,
    },
    /// The run has ended: the workload is idle and nothing is in flight.
    End,
    /// A client tries to connect to a server.
    Connecting {
        /// The index of the client.
        client: usize,
        /// Whether the client has a session.
        resuming: bool,
    },
    /// An application begins to open a connection.
    Dialed {
        /// The id of the connection.
        conn: u64,
        /// The index of the client.
        client: usize,
        /// The index of the server that the application has named.
        node: usize,
    },
    /// An application's connection has closed, or could not be opened. If it had a session, `Detached` came before.
    HungUp {
        /// The id of the connection.
        conn: u64,
    },
    /// A fault drops the reply to a write that has succeeded. `Detached` follows.
    ReplyDropped {
        /// The index of the client.
        client: usize,
        /// The xid of the request.
        xid: i32,
        /// The kind of the write and its first path, as in `create /a`.
        write: &'a str,
        /// The id of the fault.
        fault: u32,
        /// Whether the fault has now dropped all the replies that it was meant to.
        is_last: bool,
    },
}

/// A violation of an invariant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The id of the invariant (`Z5`, `C3`, `L1`, …), or `panic` for a failed assertion.
    pub invariant: &'static str,
    /// The virtual time of the violation in ms.
    pub at_ms: Millis,
    /// The zero-based index of the server at fault, if known.
    pub node: Option<usize>,
    /// A description of the two facts that contradict each other.
    pub text: String,
    /// Identifies the earlier of the two facts among the events of the run.
    pub earlier: Option<EarlierFact>,
}

impl Violation {
    /// Creates a violation of `invariant` at the time of the observation `what`.
    #[must_use]
    pub fn new(invariant: &'static str, what: &Observation<'_>, text: impl Into<String>) -> Self {
        Self { invariant, at_ms: what.time_ms, node: None, text: text.into(), earlier: None }
    }
}

/// A checker that observes a run and reports violations.
pub trait Check {
    /// Checks one observation.
    ///
    /// # Errors
    /// Returns the violation that the observation reveals, which ends the run.
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation>;

    /// Checks what a tool would read from server `node`, whose tree has just changed: its state and its files.
    ///
    /// # Errors
    /// Returns the violation that the server reveals, which ends the run. The caller fills in the time.
    fn inspect(&mut self, node: usize, peer: &Peer, disk: &SimDisk) -> Result<(), Violation> {
        let _ = (node, peer, disk);
        Ok(())
    }

    /// Returns the first liveness condition (L1, L2, L3, L4 or L7) that the healed servers in `core` have not met yet.
    /// `writing` is true if clients are still sending writes.
    fn unmet(&self, core: &[usize], writing: bool) -> Option<Violation> {
        let _ = (core, writing);
        None
    }

    /// Returns an L5 violation if a session is still alive after all clients have left. The caller decides whether its
    /// expiry is overdue.
    fn undead(&self) -> Option<Violation> {
        None
    }

    /// Returns when the client of a session sent the last request that server `node` has answered in its current
    /// leadership, in ms of virtual time.
    fn last_contact(&self, node: usize, session: SessionId) -> Option<Millis> {
        let _ = (node, session);
        None
    }

    /// Called after a liveness failure. Returns a reason if a required record is corrupt or exists only outside the
    /// healed quorum, which makes the run inconclusive.
    fn excuse(&self, core: &[usize]) -> Option<String> {
        let _ = core;
        None
    }

    /// Starts again from the ensembles that have survived an operator's step. Returns whether it has. A check
    /// that wraps another should pass this call on.
    fn resume(&mut self, survivors: &[Survivors<'_>]) -> bool {
        let _ = survivors;
        false
    }

    /// Adds the exceptions that this check has made to `triggers`. It is called once, at the end of the run.
    fn count_exceptions(&self, triggers: &mut Triggers) {
        let _ = triggers;
    }
}

/// Runs two checks in order. Use `(Checks::new(&spec), rule)` to add your own invariant to the standard ones.
impl<A: Check, B: Check> Check for (A, B) {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        self.0.observe(what)?;
        self.1.observe(what)
    }
    fn inspect(&mut self, node: usize, peer: &Peer, disk: &SimDisk) -> Result<(), Violation> {
        self.0.inspect(node, peer, disk)?;
        self.1.inspect(node, peer, disk)
    }
    fn unmet(&self, core: &[usize], writing: bool) -> Option<Violation> {
        self.0.unmet(core, writing).or_else(|| self.1.unmet(core, writing))
    }
    fn undead(&self) -> Option<Violation> {
        self.0.undead().or_else(|| self.1.undead())
    }
    fn last_contact(&self, node: usize, session: SessionId) -> Option<Millis> {
        self.0.last_contact(node, session).max(self.1.last_contact(node, session))
    }
    /// Either check can make the run inconclusive.
    fn excuse(&self, core: &[usize]) -> Option<String> {
        self.0.excuse(core).or_else(|| self.1.excuse(core))
    }
    fn resume(&mut self, survivors: &[Survivors<'_>]) -> bool {
        self.0.resume(survivors) | self.1.resume(survivors)
    }
    fn count_exceptions(&self, triggers: &mut Triggers) {
        self.0.count_exceptions(triggers);
        self.1.count_exceptions(triggers);
    }
}

/// A check that accepts everything, for benchmarking the simulator alone.
#[derive(Debug, Default)]
pub struct NoCheck;

impl Check for NoCheck {
    fn observe(&mut self, _what: &Observation<'_>) -> Result<(), Violation> {
        Ok(())
    }
}

/// How a run ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// No invariant was violated.
    Pass,
    /// A safety invariant was violated.
    Violation,
    /// The ensemble did not recover in time.
    LivenessFailure,
    /// The run is inconclusive: the ensemble could not recover because required data was corrupt or unreachable.
    Excused,
}

impl Verdict {
    /// Returns the name used in scenario files.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Violation => "violation",
            Self::LivenessFailure => "liveness-failure",
            Self::Excused => "inconclusive",
        }
    }
}

/// The point in a run at which a fault was injected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultLog {
    /// The virtual time in µs.
    pub us: u64,
    /// The number of effects that each server had performed, indexed by [`Effect`].
    pub effects: Vec<[u64; Effect::COUNT]>,
}

/// The former name of [`FaultLog`].
#[doc(hidden)]
pub type Struck = FaultLog;

/// The result and statistics of a run.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// The seed of the run.
    pub seed: u64,
    /// How the run ended.
    pub verdict: Verdict,
    /// The run digest: a hash of everything that happened. Equal specs give equal run digests on every machine and
    /// build.
    pub digest: u64,
    /// The number of committed transactions.
    pub commits: u64,
    /// The number of leaders established after the first one.
    pub leader_changes: u64,
    /// The number of faults that had an effect on the run.
    pub faults_effective: u64,
    /// The number of effective faults by kind, and of started schedules by name, using the names from scenario files.
    pub effective: BTreeMap<&'static str, u64>,
    /// Whether the run ended outside the fault model, with most checks disabled.
    pub outside: bool,
    /// Whether the run needed extra recovery because servers could not trust their disks. More servers were healed or
    /// an operator intervened, and the liveness deadlines restarted.
    pub widened: bool,
    /// The number of byte batches delivered between servers.
    pub messages: u64,
    /// The number of quorum packets (PROPOSAL, ACK, COMMIT, PING, …) that servers read, excluding election messages and
    /// snapshot data.
    pub packets: u64,
    /// Always 0: servers receive no messages that are already decoded.
    pub typed: u64,
    /// The number of byte batches delivered from or to clients.
    pub client_messages: u64,
    /// The number of replies that clients received.
    pub replies: u64,
    /// The virtual time in ms at the end of the run.
    pub end_ms: Millis,
    /// The violation that ended the run, if any.
    pub violation: Option<Violation>,
    /// The ids of the faults that had an effect, the schedules that started and the delayed crashes that happened.
    pub took: BTreeSet<u32>,
    /// Every injected fault. This list reproduces the run without its fault generators.
    pub faults: Vec<FaultSpec>,
    /// The injection point of each fault, by id. It is filled only if [`crate::Options::record`] is set.
    pub struck: BTreeMap<u32, FaultLog>,
    /// Every operation that clients started. It is filled only if [`crate::Options::record`] is set.
    pub ops: Vec<crate::spec::ExplicitOp>,
    /// Whether the run ended after the fault period while clients still had operations left.
    pub unfinished: bool,
    /// The state coverage of the run. It is present only if [`crate::Options::reach`] is set.
    pub reached: Option<Reached>,
    /// The answers to the listed operations, and the znodes that the spec asks about.
    pub results: Results,
    /// The last lines of the trace.
    pub tail: Vec<String>,
}
