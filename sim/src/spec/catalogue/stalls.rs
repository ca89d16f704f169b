//! The bugs that make a stall cost clients more than on ZooKeeper (docs/failover.md).

use super::{Applies, Row};

const fn row(id: &'static str, mutation: &'static str, violates: &'static [&'static str]) -> Row {
    Row { id, source: "docs/failover.md", mutation, applies: Applies::AsIs, violates }
}

pub(super) const ROWS: &[Row] = &[
    row("Q130", "A leader change closes the connections of local sessions", &["T1"]),
    row("Q131", "A hold ends after quorate.failoverHold, although a session cannot survive a move", &["T1"]),
    row("Q132", "A stalled leader does not pass its timers on", &["T3"]),
    row("Q133", "An election ignores the speed of disks", &["T4"]),
    row("Q134", "A pre-vote is decided before the other side can answer", &["T5"]),
    row("Q135", "Each pause of the leader grants every session a full timeout", &["T3"]),
];

/// Only production runs have twins, and few of those meet these bugs.
pub(super) const RARE: &[(&str, &str)] = &[
    ("Q130", "failover/local-sessions-survive-a-stall.json"),
    ("Q131", "failover/connections-are-held-through-a-long-stall.json"),
    ("Q132", "failover/dead-client-loses-its-lock-while-stalls-recur.json"),
    ("Q133", "failover/healthy-disk-wins-the-election.json"),
    ("Q134", "failover/short-loss-deposes-no-leader.json"),
    ("Q135", "session/dead-client-loses-its-lock-while-pauses-recur.json"),
];
