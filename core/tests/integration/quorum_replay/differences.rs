//! The messages in which Quorate intentionally differs from ZooKeeper. A row does not skip a check: it states what is
//! expected instead.

/// What Quorate sends instead of the recorded message.
pub(crate) enum Expected {
    /// The recorded message, followed by the Quorate marker.
    Marked,
    /// The recorded message, with its prefix replaced by this text.
    Prefix(&'static str),
    /// A DIFF with this zxid, followed by every transaction so far and its COMMIT.
    WholeHistory(i64),
    /// After receiving the recorded notification, Quorate repeats its own and must get the same response again.
    AsksAgain,
}

pub(crate) struct Difference {
    /// The capture numbers, each with the server that Quorate replaces. An empty list means everywhere.
    pub(crate) places: &'static [(&'static str, i64)],
    /// The prefix of the recorded line.
    pub(crate) recorded: &'static str,
    pub(crate) expected: Expected,
    pub(crate) why: &'static str,
}

const MARKS: &str = "Quorate servers recognise each other by a marker (docs/protocol/quorum.md 19)";
const WINDOW: &str = "the in-memory history holds everything that an empty learner lacks (docs/protocol/quorum.md 5.1)";

pub(crate) const DIFFERENCES: &[Difference] = &[
    Difference { places: &[], recorded: "FOLLOWERINFO", expected: Expected::Marked, why: MARKS },
    Difference { places: &[], recorded: "OBSERVERINFO", expected: Expected::Marked, why: MARKS },
    Difference {
        places: &[("01", 3)],
        recorded: "SNAP 0x100000000",
        expected: Expected::Prefix("DIFF 0x0"),
        why: "a leader uses its last real zxid, not epoch << 32 (docs/differences.md), so the learner is up to date",
    },
    Difference {
        places: &[("02", 3)],
        recorded: "SNAP 0x100000003",
        expected: Expected::WholeHistory(0x1_0000_0003),
        why: WINDOW,
    },
    Difference {
        places: &[("19", 3)],
        recorded: "SNAP 0x100000005",
        expected: Expected::WholeHistory(0x1_0000_0005),
        why: WINDOW,
    },
    Difference {
        places: &[("12", 3)],
        recorded: "ACKEPOCH 0x10000001e",
        expected: Expected::Prefix("ACKEPOCH 0x10000001c"),
        why: "the recorded leader logged two unsent transactions after the reconfig; Quorate steps down at the commit",
    },
    Difference {
        places: &[("02", 4), ("19", 4)],
        recorded: "Looking for 0x8000000000000000 with 0x0 epoch 0x0",
        expected: Expected::Prefix("Looking for 0x8000000000000000 with 0x8000000000000000 epoch 0x8000000000000000"),
        why: "a non-member votes like an observer, and its vote is not counted (docs/protocol/quorum.md 2.5)",
    },
    Difference {
        places: &[("19", 4)],
        recorded: "told of other members: Leading",
        expected: Expected::AsksAgain,
        why: "notifications have no checksum, so a configuration is accepted only when it is received twice",
    },
];

/// Returns the index of the difference that applies to this recorded line.
pub(crate) fn row(step: &str, me: i64, line: &str) -> Option<usize> {
    let here = |(capture, sid): &(&str, i64)| step.starts_with(capture) && *sid == me;
    DIFFERENCES.iter().position(|d| line.starts_with(d.recorded) && (d.places.is_empty() || d.places.iter().any(here)))
}
