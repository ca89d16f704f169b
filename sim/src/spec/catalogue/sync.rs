//! Bugs in synchronisation and recovery (section 4.1 of the catalogue).

use super::{Applies, Row};

pub(super) const ROWS: &[Row] = &[
    Row {
        id: "B01",
        source: "ZOOKEEPER-1154 (c,d,j)",
        mutation: "The leader chooses DIFF if the learner's last zxid is within the range of its history, without \
             checking that it is in that history",
        applies: Applies::AsIs,
        violates: &["Z5", "Z14", "D1"],
    },
    Row {
        id: "B02",
        source: "ZOOKEEPER-1156 (c)",
        mutation: "A truncation also removes the last byte of the last record that should remain",
        applies: Applies::AsIs,
        violates: &["Z10", "U1", "U3"],
    },
    Row {
        id: "B03",
        source: "ZOOKEEPER-1319 (c,d)",
        mutation: "A new leader does not set its last proposed zxid to (epoch,0), so it continues with zxids of the \
            old epoch",
        applies: Applies::AsIs,
        violates: &["Z1", "Z4", "Z14", "D1"],
    },
    Row {
        id: "B04",
        source: "ZOOKEEPER-1489 (c,d)",
        mutation: "After a truncation, appends continue at the old offset in the open log file, which leaves a hole",
        applies: Applies::AsIs,
        violates: &["U1", "U3", "Z14"],
    },
    Row {
        id: "B05",
        source: "ZOOKEEPER-1549 (u)",
        mutation: "A snapshot includes all logged transactions, even uncommitted ones",
        applies: Applies::Variant,
        violates: &["Z5", "D1"],
    },
    Row {
        id: "B06",
        source: "ZOOKEEPER-2832 (j, open)",
        mutation: "Installing a snapshot leaves the older log and its uncommitted tail in place",
        applies: Applies::AsIs,
        violates: &["U8", "U3", "U1", "Z5", "D1"],
    },
    Row {
        id: "B07",
        source: "ZOOKEEPER-2845 with 2678 (c,d)",
        mutation: "When a server leaves an epoch, logged but unapplied transactions are marked as applied, so they \
            never reach the tree",
        applies: Applies::AsIs,
        violates: &["Z6", "D1", "Z8"],
    },
    Row {
        id: "B08",
        source: "ZOOKEEPER-3642 (c,d,p)",
        mutation: "A received snapshot that was never installed stays in memory after an interrupted sync, and the \
             server votes with its zxid",
        applies: Applies::Variant,
        violates: &["Z16", "U1", "U3", "D2"],
    },
    Row {
        id: "B09",
        source: "ZOOKEEPER-2872 (c,d)",
        mutation: "A received snapshot is not fsynced before it is installed and acknowledged",
        applies: Applies::AsIs,
        violates: &["U1", "U3", "Z13"],
    },
    Row {
        id: "B10",
        source: "ZOOKEEPER-3104 (c,d)",
        mutation: "A server labels its snapshot with the newest logged zxid instead of the zxid of the serialised tree",
        applies: Applies::Variant,
        violates: &["D1", "D2", "Z5", "Z14"],
    },
    Row {
        id: "B11",
        source: "ZOOKEEPER-3911 (c,p)",
        mutation: "A learner acknowledges NEWLEADER first and logs the history only after UPTODATE",
        applies: Applies::AsIs,
        violates: &["Z13", "U1"],
    },
    Row {
        id: "B12",
        source: "ZOOKEEPER-4646 (p,s)",
        mutation: "A learner acknowledges NEWLEADER while the history is still being written",
        applies: Applies::Variant,
        violates: &["Z13"],
    },
    Row {
        id: "B13",
        source: "ZOOKEEPER-4643 (p,s)",
        mutation: "currentEpoch is written before the history of that epoch is durable",
        applies: Applies::AsIs,
        violates: &["Z13", "Z9", "Z10"],
    },
    Row {
        id: "B14",
        source: "ZOOKEEPER-4785 (c,d)",
        mutation: "currentEpoch is written on the log lane while the received snapshot is still being written on the \
             other disk lane",
        applies: Applies::Variant,
        violates: &["Z13"],
    },
    Row {
        id: "B15",
        source: "ZOOKEEPER-4394 (c,p)",
        mutation: "After ACK(NEWLEADER), a learner closes the connection on a COMMIT for a proposal sent before NEWLEADER",
        applies: Applies::AsIs,
        violates: &["Z18", "L1", "L2", "L7"],
    },
    Row {
        id: "B16",
        source: "ZOOKEEPER-4685 (p)",
        mutation: "A learner queues ACKs of proposals before ACK(NEWLEADER), and the leader closes the connection in \
             response",
        applies: Applies::Variant,
        violates: &["Z18", "L1", "L2", "L7"],
    },
    Row {
        id: "B17",
        source: "ZOOKEEPER-4712 (c,p)",
        mutation: "An election starts while the previous epoch's log is still being written, so the vote has a zxid \
            that is not durable",
        applies: Applies::Variant,
        violates: &["Z16", "D1", "Z14"],
    },
    Row {
        id: "B18",
        source: "ZOOKEEPER-4925 (c,p; 3.9.3 only)",
        mutation: "Transactions applied before serving clients (at the end of a sync or the start of an epoch) are \
            left out of the in-memory log window",
        applies: Applies::AsIs,
        violates: &["Z10", "Z14", "U1", "Z13"],
    },
    Row {
        id: "B19",
        source: "ZOOKEEPER-2418 (c,d)",
        mutation: "A sync reads one chunk of the on-disk log and skips the rest up to the in-memory log window",
        applies: Applies::Variant,
        violates: &["Z14", "L2", "Z18"],
    },
    Row {
        id: "B20",
        source: "ZOOKEEPER-2846 (p, unfixed) / 2099 (u)",
        mutation: "A log that ends before an installed snapshot is kept, and is sent to learners without checking for gaps",
        applies: Applies::Variant,
        violates: &["Z18", "Z14", "Z5", "D1", "L2"],
    },
    Row {
        id: "B21",
        source: "ZOOKEEPER-3526 (p, unmerged)",
        mutation: "Read-only mode clears the in-memory log window but keeps its lower bound, so a zxid in between is \
             treated as diverged",
        applies: Applies::Variant,
        violates: &["Z10", "Z13"],
    },
    Row {
        id: "B22",
        source: "ZOOKEEPER-4352 (p, unmerged)",
        mutation: "A learner that is behind the in-memory log window gets a DIFF of the window only, without the \
            earlier transactions",
        applies: Applies::Variant,
        violates: &["Z14", "D1", "Z18"],
    },
    Row {
        id: "B23",
        source: "ZOOKEEPER-5094 (p, 2026-09, open)",
        mutation: "History that was received but not logged stays in memory after an interrupted sync, and the server \
             votes with its zxid",
        applies: Applies::AsIs,
        violates: &["Z16", "Z14", "D2"],
    },
    Row {
        id: "B24",
        source: "ZOOKEEPER-5010 (j, open report)",
        mutation: "UPTODATE is treated as a COMMIT of everything before it, so uncommitted transactions reach the tree",
        applies: Applies::Variant,
        violates: &["Z5", "D1", "D5"],
    },
    Row {
        id: "B25",
        source: "ZOOKEEPER-4837 (p, open)",
        mutation: "A snapshot includes uncommitted transactions, and a truncation keeps the snapshots beyond the \
             truncation point",
        applies: Applies::Variant,
        violates: &["Z5", "D5"],
    },
    Row {
        id: "B26",
        source: "ZOOKEEPER-3701 (c,d,j)",
        mutation: "A failed truncation is treated as successful",
        applies: Applies::AsIs,
        violates: &["D1", "Z4", "Z5", "Z14", "U3"],
    },
    Row {
        id: "B27",
        source: "ZOOKEEPER-2355 (c,d)",
        mutation: "The zxid in a DIFF header is treated as committed before the transactions have arrived",
        applies: Applies::Variant,
        violates: &["Z5", "D5", "C7"],
    },
    Row {
        id: "B28",
        source: "ZOOKEEPER-790 (c,d)",
        mutation: "A prospective leader that found no quorum votes with zxid (epoch,0) of the epoch that it tried to start",
        applies: Applies::AsIs,
        violates: &["Z16", "L7"],
    },
    Row {
        id: "B29",
        source: "ZOOKEEPER-1282 with 335 (c)",
        mutation: "currentEpoch is written on UPTODATE instead of NEWLEADER",
        applies: Applies::AsIs,
        violates: &["Z13", "Z2", "Z9"],
    },
    Row {
        id: "B30",
        source: "ZOOKEEPER-1551 (c,d)",
        mutation: "An observer is not sent the commits between its initial history and UPTODATE, and does not check \
            for gaps",
        applies: Applies::AsIs,
        violates: &["Z14", "Z6", "D1"],
    },
    Row {
        id: "B31",
        source: "ZOOKEEPER-2307 (c,d), 4269 (c), 2354 (p), 1653 (u)",
        mutation: "Epoch files are renamed to their final names before their contents are durable",
        applies: Applies::AsIs,
        violates: &["U3", "Z2", "Z13"],
    },
    Row {
        id: "B32",
        source: "ZOOKEEPER-1387 (c,d)",
        mutation: "The accepted epoch is written to the currentEpoch file",
        applies: Applies::Variant,
        violates: &["U3", "Z2", "Z13"],
    },
];
