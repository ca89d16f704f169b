//! The planted bugs of self-managed membership (docs/membership.md).

use super::{Applies, Row};

const fn row(id: &'static str, mutation: &'static str, violates: &'static [&'static str]) -> Row {
    Row { id, source: "self-managed membership", mutation, applies: Applies::AsIs, violates }
}

pub(super) const ROWS: &[Row] = &[
    row("J01", "An ensemble is founded once a majority of the desired servers is empty", &["J1"]),
    row("J02", "A server above the desired size takes the absence of a leader for its removal", &["J3"]),
    row("J03", "A voter is removed because it stops", &["J2"]),
    row("J04", "An ensemble grows whatever the founder's initial size is, and never probes the founder", &["J5", "J6"]),
    row("J05", "A server takes the configuration of another ensemble", &["J5", "J6", "J7", "J8", "J9", "J10", "J11"]),
    row("J06", "A restore brings back the desired size", &["J6", "J7"]),
];

pub(super) const LATER_ROWS: &[Row] = &[
    row("Q136", "A server takes the members on its disk, at whatever addresses they are", &["J8", "J10", "J11"]),
    row("Q137", "A server never asks whether the servers of its list are another ensemble", &["J9"]),
    row("Q138", "A server keeps an election connection that leads to another ensemble", &["J11"]),
    row("Q139", "A conflict with the leader of another ensemble costs a server its vote", &["J11"]),
];

/// Only the runs of an operator with two sites meet these bugs.
pub(super) const RARE: &[(&str, &str)] = &[
    ("Q136", "members/copies-with-their-own-lines-form-an-ensemble.json"),
    ("Q137", "members/operator-mixes-up-volumes-and-names.json"),
    ("Q138", "members/server-joins-once-its-names-are-right.json"),
    ("Q139", "members/conflict-with-another-ensemble-costs-no-vote.json"),
];
