//! The planted bugs of seamless failover (docs/failover.md).

use super::{Applies, Row};

const fn row(id: &'static str, mutation: &'static str, violates: &'static [&'static str]) -> Row {
    Row { id, source: "seamless failover", mutation, applies: Applies::AsIs, violates }
}

pub(super) const ROWS: &[Row] = &[
    row("Q104", "A held connection gets replies to its pings even without confirmed contact", &["C15"]),
    row("Q105", "A connection is held until the server has a leader again", &["C15"]),
    row("Q106", "Writes are sent again before the new leader's history is applied", &["C15", "C1", "C2"]),
    row("Q107", "Writes are sent again to the leader that may already have them", &["C1", "C2"]),
    row("Q108", "The writes of a connection that closed during a hold are sent again", &["C15", "L13"]),
    row("Q109", "A write is sent again with identities that the connection gained after it", &["C2"]),
    row("Q110", "After a hold, new requests are submitted ahead of those that are sent again", &["C1", "C14"]),
    row("Q111", "The queued reads of a held connection run after the whole history is applied", &["C1", "C3", "C4"]),
    row("Q112", "A server holds a connection that its session has left", &["C14", "C1", "C10"]),
    row("Q113", "A resumed session is served before its move record is committed", &["C14"]),
    row("Q114", "Connections are kept although another leader was established in between", &["C15"]),
    row("Q115", "Connections are kept although a snapshot replaced the tree", &["C15", "C4", "C5", "C1"]),
    row("Q116", "A pending sync is forgotten in a leader change", &["L11", "L3", "L6"]),
    row("Q117", "A server that hears nothing from its leader answers clients until syncLimit", &["C15"]),
    row("Q118", "A server that is stopped closes connections whose writes are in flight", &["C16"]),
];
