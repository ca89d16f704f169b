//! Bugs in leader election, the request pipeline and storage (section 4.2 of the catalogue).

use super::{Applies, Row};

pub(super) const ROWS: &[Row] = &[
    Row {
        id: "B33",
        source: "ZOOKEEPER-1419 (c,d)",
        mutation: "Votes are compared by server id even when their epochs differ, so votes are not totally ordered",
        applies: Applies::AsIs,
        violates: &["L1"],
    },
    Row {
        id: "B34",
        source: "ZOOKEEPER-1732 (c,d), 1818 (c)",
        mutation: "A server that joins late counts only the responses from its own election round",
        applies: Applies::Variant,
        violates: &["L2"],
    },
    Row {
        id: "B35",
        source: "ZOOKEEPER-764 (c,d)",
        mutation: "An observer can be nominated and elected as leader",
        applies: Applies::AsIs,
        violates: &["Z16", "L2"],
    },
    Row {
        id: "B36",
        source: "ZOOKEEPER-569 (c)",
        mutation: "Servers wait forever for an elected leader that has crashed",
        applies: Applies::Variant,
        violates: &["L1"],
    },
    Row {
        id: "B37",
        source: "ZOOKEEPER-3109 (c)",
        mutation: "A leader waits forever for voters that have abandoned it",
        applies: Applies::Variant,
        violates: &["L1", "L2"],
    },
    Row {
        id: "B38",
        source: "ZOOKEEPER-1277 (c)",
        mutation: "An epoch continues after its zxid counter is exhausted",
        applies: Applies::AsIs,
        violates: &["Z17", "Z7"],
    },
    Row {
        id: "B39",
        source: "ZOOKEEPER-2247 (c)",
        mutation: "A server keeps its role after a log write fails",
        applies: Applies::AsIs,
        violates: &["L1", "U5", "L4"],
    },
    Row {
        id: "B40",
        source: "ZOOKEEPER-1863 (c,d)",
        mutation: "A transaction answers its session's oldest pending write, regardless of the xid",
        applies: Applies::Variant,
        violates: &["C1", "U1", "C10"],
    },
    Row {
        id: "B41",
        source: "ZOOKEEPER-4537 (c,d)",
        mutation: "Records batched during an fsync are not written until the next append",
        applies: Applies::Variant,
        violates: &["L3", "L1"],
    },
    Row {
        id: "B42",
        source: "ZOOKEEPER-3231, 2325, 3644 (c,d)",
        mutation: "The purge counts unreadable snapshots as retained, and logs without a snapshot are replayed onto an \
             empty tree",
        applies: Applies::AsIs,
        violates: &["U4", "U2", "U1"],
    },
    Row {
        id: "B43",
        source: "ZOOKEEPER-2332 (c,d)",
        mutation: "A log file with an incomplete header makes recovery fail",
        applies: Applies::AsIs,
        violates: &["U3"],
    },
    Row {
        id: "B44",
        source: "ZOOKEEPER-2623 (c,d)",
        mutation: "A check request outside a multi becomes a transaction",
        applies: Applies::AsIs,
        violates: &["D1", "C9", "C2"],
    },
];
