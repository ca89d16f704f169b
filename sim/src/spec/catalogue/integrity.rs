//! The bugs of the checksums, the passes over the files and the votes of damaged servers (docs/integrity.md).

use super::{Applies, Row};

const fn row(id: &'static str, mutation: &'static str, violates: &'static [&'static str]) -> Row {
    Row { id, source: "docs/integrity.md", mutation, applies: Applies::AsIs, violates }
}

pub(super) const ROWS: &[Row] = &[
    row("Q127", "A record between two servers is passed on although its checksum is wrong", &["Z22"]),
    row("Q128", "A pass over a server's files verifies only the snapshot", &["U10"]),
    row("Q129", "A damaged voter takes its last readable record for the last that it has acknowledged", &["U11"]),
];
