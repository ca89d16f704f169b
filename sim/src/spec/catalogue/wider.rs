//! Explains the rows whose `violates` lists more invariants than the catalogue does.
//!
//! The catalogue lists the damage described in the bug reports. The checks see every effect as it happens, so they
//! often catch the underlying mistake first, and the first violation ends the run. An invariant is therefore added to a
//! row only if the mistake itself violates it on the way to the reported damage. No other violation counts as expected
//! for that row.

/// The additional invariants of one catalogue row.
#[derive(Clone, Copy, Debug)]
pub struct Wider {
    /// The catalogue id of the bug.
    pub id: &'static str,
    /// The invariants in `violates` that the catalogue does not list.
    pub also: &'static [&'static str],
    /// Why the bug violates the additional invariants.
    pub why: &'static str,
    /// Whether a violation listed in the catalogue itself has been observed: in `sim/MUTANTS.md`, in a scenario, or in
    /// a scenario that skips the earlier checks (`checks.skip`).
    pub seen: bool,
}

const fn row(id: &'static str, also: &'static [&'static str], seen: bool, why: &'static str) -> Wider {
    Wider { id, also, why, seen }
}

/// The rows with additional invariants, in catalogue order.
pub const WIDER: &[Wider] = &[
    row(
        "B01",
        &["Z14"],
        true,
        "the diverged transaction is detected when the next one is logged after it, before anything is applied",
    ),
    row(
        "B02",
        &["U3"],
        false,
        "the next restart finds the record that lacks a byte corrupt, although no fault has damaged the disk",
    ),
    row(
        "B03",
        &["Z1", "Z4"],
        true,
        "zxids of the old epoch are proposed by a server that does not lead it, or are proposed twice",
    ),
    row(
        "B04",
        &["U3"],
        false,
        "the next restart finds the hole and reports corruption, although no fault has damaged the disk",
    ),
    row(
        "B05",
        &["Z5"],
        false,
        "the uncommitted transaction is detected when it is applied, before any snapshot is read back",
    ),
    row("B06", &["U3", "U1"], true, "the next restart finds a log that does not continue where the snapshot ends"),
    row(
        "B07",
        &["Z6", "Z8"],
        false,
        "the next applied transaction skips the tail, or a leader proposes before it has applied the tail",
    ),
    row("B08", &["Z16", "U3"], false, "the vote has a zxid that exists only in memory"),
    row(
        "B09",
        &["U3", "Z13"],
        false,
        "the contents are not durable when they are acknowledged, and the next restart finds the file corrupt",
    ),
    row("B10", &["Z5"], true, "the newest logged zxid may be uncommitted"),
    row(
        "B13",
        &["Z13"],
        false,
        "the check sees the epoch become durable before its history, without needing a power loss",
    ),
    row(
        "B15",
        &["Z18", "L1", "L7"],
        false,
        "the learner reports a protocol error at the first COMMIT, and repeated errors cause leader changes",
    ),
    row(
        "B16",
        &["Z18", "L2"],
        false,
        "the leader reports a protocol error at the first ACK, and repeated errors prevent servers from following",
    ),
    row("B17", &["Z16"], false, "the vote has a zxid that is still being written"),
    row(
        "B18",
        &["Z10", "Z13"],
        true,
        "a leader with a gap in its log window truncates committed transactions, or leaves a learner without them",
    ),
    row("B19", &["Z18", "L2"], false, "the learner closes the connection at the gap on every attempt"),
    row("B20", &["Z18", "Z14", "Z5", "L2"], true, "the learner closes the connection at the gap, or logs across it"),
    row(
        "B21",
        &["Z13"],
        true,
        "a truncation that removes nothing committed does not violate Z10, but the entries are missing when the \
         epoch becomes durable",
    ),
    row(
        "B22",
        &["Z14", "Z18"],
        true,
        "the missing transactions leave a gap in the learner's log, or the learner closes the connection at the gap",
    ),
    row("B23", &["Z16"], false, "the vote has a zxid that exists only in memory"),
    row(
        "B24",
        &["Z5"],
        false,
        "the uncommitted transaction is detected when it is applied, before trees can be compared",
    ),
    row(
        "B26",
        &["Z4", "Z5", "Z14", "U3"],
        true,
        "the entries that should have been truncated are applied, followed by new entries, or found at the next \
         restart",
    ),
    row(
        "B27",
        &["Z5"],
        false,
        "an uncommitted transaction is detected when it is applied, or a missing one when the next is applied",
    ),
    row("B29", &["Z13"], false, "ACK(NEWLEADER) is sent before currentEpoch is durable"),
    row("B30", &["Z14", "Z6"], false, "the gap is detected when the observer logs or applies the next transaction"),
    row("B31", &["Z13"], true, "the file's contents are not durable when the server reports the epoch as durable"),
    row(
        "B32",
        &["U3", "Z13"],
        false,
        "the epoch on disk differs from the one that the server reports, and the next restart refuses the \
         inconsistent epochs",
    ),
    row("B35", &["L2"], true, "no server can follow an observer"),
    row("B37", &["L2"], true, "the other servers may elect a leader, which the waiting server does not follow"),
    row("B39", &["L4"], true, "transactions that cannot be written are not applied either"),
    row(
        "B40",
        &["U1", "C10"],
        false,
        "the reply has the expected xid, but acknowledges a write that is uncommitted or came from an abandoned \
         connection",
    ),
    row("B41", &["L1"], true, "an election waits for the previous epoch's log writes, which never finish"),
    row("B42", &["U2"], false, "recovery skips the start of the history and still reports the disk as intact"),
    row(
        "B44",
        &["C2"],
        true,
        "the transaction is not a valid result of its request, which is checked before it is applied",
    ),
    row(
        "B48",
        &["D2"],
        false,
        "a finished snapshot is compared with the tree at its zxid before any server recovers from it",
    ),
    row(
        "B49",
        &["D2"],
        false,
        "a finished snapshot is compared with the tree at its zxid before any server recovers from it",
    ),
    row("B52", &["C6"], true, "the leader tells the clients of sessions that it does not track that they have expired"),
    row("B61", &["C4"], true, "the next reply arrives without the event of the lost watch"),
    row("K07", &["Z11"], false, "the earlier proposal has no quorum when it is committed along with the later one"),
    row(
        "K08",
        &["Z13"],
        false,
        "when the epoch becomes durable, the learner lacks the history with which that epoch began",
    ),
    row("K09", &["Z10"], false, "dropping the tail is a truncation that no leader requested"),
    row(
        "K11",
        &["Z13", "Z15"],
        false,
        "two servers begin the same epoch with different histories before either is established",
    ),
    row(
        "K20",
        &["L2"],
        false,
        "the server that continues without a quorum counts as the leader, and the others do not follow it",
    ),
    row(
        "K22",
        &["U3", "U5"],
        false,
        "data that failed to reach the log is reported as durable, or is missing at the next restart",
    ),
    row("K23", &["Z13"], true, "the contents are not durable when the server reports the snapshot as complete"),
    row(
        "K25",
        &["C3", "D8", "D2"],
        false,
        "the partial multi is visible in the leader's tree digest, in a read or in a snapshot",
    ),
    row("K28", &["L2"], true, "the other servers may elect a leader, which the stuck follower does not follow"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::catalogue::rows;

    #[test]
    fn additional_invariants_are_a_proper_subset_of_the_row() {
        let order = |id: &str| rows().position(|r| r.id == id).expect("the id should be in the catalogue");
        assert!(WIDER.windows(2).all(|w| order(w[0].id) < order(w[1].id)));
        for Wider { id, also, why, .. } in WIDER {
            let row = rows().find(|r| r.id == *id).expect("the id should be in the catalogue");
            assert!(also.iter().all(|i| row.violates.contains(i)), "{id}");
            assert!(!also.is_empty() && also.len() < row.violates.len() && !why.is_empty(), "{id}");
        }
    }
}
