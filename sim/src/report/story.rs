//! The story of a run: its leaders, faults, outages, writes and expired sessions.
//!
//! A [`StoryBuilder`] builds it from timed events. [`StoryCheck`] derives those events from a simulation, and
//! `quorate dev` derives them from real servers. All times are in ms since the start of the run.

mod availability;
pub(crate) mod builder;
mod causes;
pub(crate) mod encounters;
mod observer;
mod reconnects;
mod stalls;
mod text;
mod writes;

use serde::{Deserialize, Serialize};

pub use builder::{Disruption, StoryBuilder, StoryEvent, encounters};
pub use encounters::Encounter;
pub use observer::StoryCheck;
pub use text::duration_text;

/// What happened in a run. `Display` prints it in about ten lines.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Story {
    /// The length of the run.
    pub duration_ms: u64,
    /// The leaders, in the order in which they were established.
    pub leaders: Vec<Leader>,
    /// The injected faults, in order.
    pub faults: Vec<InjectedFault>,
    /// The periods in which clients could not write, in order. The first election is not an outage.
    pub outages: Vec<Outage>,
    /// The length of the longest outage, or 0 if there was none.
    pub longest_outage_ms: u64,
    /// The total length of all outages.
    pub total_outage_ms: u64,
    /// The results of the clients' writes.
    pub writes: Writes,
    /// The sessions that expired, in order.
    pub expired_sessions: Vec<ExpiredSession>,
    /// Why the faults exceeded the fault model, if they did.
    pub outside_fault_model: Option<String>,
    /// The clients' requests over time, for charts.
    #[serde(skip)]
    pub timeline: Timeline,
}

impl Story {
    /// Returns whether [`Writes::lost`] is the whole number. A loss shows only in the history of a later leader, so
    /// without a leader at the end there may be more.
    #[must_use]
    pub fn knows_lost_writes(&self) -> bool {
        self.writes.lost >= self.writes.acknowledged || self.leaders.last().is_some_and(|last| last.until_ms.is_none())
    }
}

/// One server's term as leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leader {
    /// The server's name, such as `s3`.
    pub server: String,
    /// The epoch that it led.
    pub epoch: i64,
    /// When it was established.
    pub from_ms: u64,
    /// When it stepped down, stopped or was replaced, if that happened.
    pub until_ms: Option<u64>,
}

/// A fault that was injected.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InjectedFault {
    /// The kind of fault, such as `partition`.
    pub kind: String,
    /// The fault and its targets, such as `kill s3`.
    pub text: String,
    /// When it was injected.
    pub at_ms: u64,
    /// When it ended. It is absent if the fault was instantaneous or outlasted the run.
    pub until_ms: Option<u64>,
}

/// A period in which clients could not write.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Outage {
    /// When it began.
    pub from_ms: u64,
    /// How long it lasted, including the time that the first client took to reconnect.
    pub length_ms: u64,
    /// Whether service returned before the run ended.
    pub recovered: bool,
    /// Why clients could not write.
    pub reason: OutageReason,
    /// The faults that took the leader or its quorum, the newest first, or else a fault that came just before it.
    pub after: Option<String>,
}

impl Outage {
    /// Returns when the outage ended.
    #[must_use]
    pub const fn until_ms(&self) -> u64 {
        self.from_ms + self.length_ms
    }
}

/// Why clients could not write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OutageReason {
    /// No leader could reach a quorum of serving voters. This counts even if no client tried to write.
    NoQuorum,
    /// There was a quorum, but writes were waiting and none was answered.
    WritesStalled,
    /// Clients were trying to connect, and none had a connection to a server that accepts writes.
    NoConnection,
    /// A server refused a write because of a limit, such as the memory budget, and no write succeeded.
    WritesRefused,
}

/// The results of the clients' writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Writes {
    /// The number of writes whose success was reported to a client.
    pub acknowledged: u64,
    /// The number of acknowledged writes that the last leader does not have. See [`Story::knows_lost_writes`].
    pub lost: u64,
    /// The number of writes that were answered with an error, such as `NodeExists`.
    pub rejected: u64,
    /// The number of writes that got no reply, so their clients cannot know the outcome.
    pub unanswered: u64,
    /// The median latency of the answered writes.
    pub median_latency_ms: u64,
    /// The highest latency of the answered writes.
    pub max_latency_ms: u64,
}

/// A session that expired.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ExpiredSession {
    /// The session id in hexadecimal.
    pub session: String,
    /// The name of its client, such as `c2`, if known.
    pub client: Option<String>,
    /// When it expired.
    pub at_ms: u64,
}

/// The clients' requests in consecutive intervals of equal length, starting at time 0.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Timeline {
    /// The length of each interval.
    pub interval_ms: u64,
    /// The intervals up to the last one with a reply.
    pub intervals: Vec<Interval>,
}

/// The requests that ended in one interval of a [`Timeline`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Interval {
    /// The number of answered reads.
    pub reads: u64,
    /// The number of answered writes.
    pub writes: u64,
    /// The number of writes whose connection closed before the reply.
    pub unanswered: u64,
    /// The sum of the answered writes' latencies.
    pub total_latency_ms: u64,
    /// The highest latency of an answered write.
    pub max_latency_ms: u64,
}
