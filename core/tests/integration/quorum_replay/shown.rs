//! Formats the compared parts of a message as one line of text.

use quorate_core::jute::Reader;
use quorate_core::wire::notification::Notification;
use quorate_core::wire::packet::{LearnerInfo, Packet, decode_ack_epoch, kind, kind_name};
use quorate_core::wire::txn::TxnHeader;

/// Formats a packet, without the transaction time and the flags after the Quorate marker.
pub(crate) fn packet(packet: &Packet<'_>) -> String {
    let mut line = format!("{} {:#x}", kind_name(packet.kind), packet.zxid.0);
    if let Some(bytes) = packet.data {
        line += &format!(" {}", data(packet.kind, bytes));
    }
    if let Some(ids) = &packet.auth {
        // The order of the ids is not significant.
        let mut ids: Vec<String> = ids.iter().map(|id| format!("{id:?}")).collect();
        ids.sort();
        line += &format!(" as [{}]", ids.join(", "));
    }
    line
}

fn data(kind: i32, data: &[u8]) -> String {
    let leader = || Reader::new(data).i64().expect("the designated leader");
    match kind {
        kind::FOLLOWERINFO | kind::OBSERVERINFO => {
            format!("{:x?}{}", LearnerInfo::decode(data).expect("a valid LearnerInfo"), trailer(&data[20..]))
        }
        kind::LEADERINFO => format!("{}{}", data[..4].escape_ascii(), trailer(&data[4..])),
        kind::ACKEPOCH => format!("epoch {}{}", decode_ack_epoch(Some(data)).expect("an epoch"), trailer(&data[4..])),
        kind::PROPOSAL | kind::INFORM => transaction(data),
        kind::COMMIT_AND_ACTIVATE => format!("leader {}{}", leader(), trailer(&data[8..])),
        kind::INFORM_AND_ACTIVATE => format!("leader {} {}", leader(), transaction(&data[8..])),
        _ => data.escape_ascii().to_string(),
    }
}

/// The suffix of the line for a packet that has the Quorate marker (docs/protocol/quorum.md 19).
pub(crate) const MARKER: &str = " and a marker";

fn trailer(rest: &[u8]) -> String {
    if rest.len() >= 8 && rest.starts_with(b"QRT1") { MARKER.to_owned() } else { rest.escape_ascii().to_string() }
}

fn transaction(record: &[u8]) -> String {
    let mut r = Reader::new(record);
    let TxnHeader { session, cxid, zxid, time: _, kind } = TxnHeader::decode(&mut r).expect("a transaction");
    format!("session {:#x} cxid {cxid} zxid {:#x} type {kind} {}", session.0, zxid.0, r.rest().escape_ascii())
}

/// Formats a notification, without its round.
pub(crate) fn notification(n: &Notification<'_>) -> String {
    let (vote, config) = (n.vote, n.config.unwrap_or_default().escape_ascii());
    format!("{:?} for {:#x} with {:#x} epoch {:#x} {config}", n.state, vote.leader.0, vote.zxid.0, vote.epoch)
}
