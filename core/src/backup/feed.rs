//! The messages of a server's feed of committed transactions.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::ids::{Millis, Zxid};
use crate::jute::{Put as _, Reader, frame};
use crate::lineage::{Evidence, Lineage, Provenance};
use crate::wire::txn::TxnHeader;
use crate::wire::txnlog::Record;

/// The committed history of one server at one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The newest transaction that is committed and durable in the server's log.
    pub committed: Zxid,
    /// The tree digest at `committed`.
    pub digest: u64,
    /// The server's wall clock, in ms since 1970.
    pub time: Millis,
    /// The epochs of the history up to `committed`.
    pub lineage: Lineage,
}

/// One message of the feed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Frame {
    /// The server's status, which covers the transactions that follow it.
    Status(Status),
    /// A committed transaction.
    Transaction(Record),
    /// The server's log does not have the next transaction. The feed ends.
    Unavailable(String),
    /// The server cannot continue now, for example because it has lost its leader. The feed ends.
    Interrupted(String),
    /// The caller may not read the next transaction. The feed ends.
    Denied(String),
    /// The identity of the ensemble and the branches of its history, for the statuses that follow. A server sends this
    /// only on request, and it carries no samples.
    Evidence(Evidence),
}

impl Frame {
    /// Appends the frame: its length, type, body and CRC-32.
    pub fn encode(&self, out: &mut Vec<u8>) {
        frame(out, |out| {
            let start = out.len();
            let (kind, body): (u8, &[u8]) = match self {
                Self::Status(_) => (b'S', &[]),
                Self::Transaction(record) => (b'T', &record.payload),
                Self::Unavailable(why) => (b'U', why.as_bytes()),
                Self::Interrupted(why) => (b'I', why.as_bytes()),
                Self::Denied(why) => (b'D', why.as_bytes()),
                Self::Evidence(_) => (b'E', &[]),
            };
            out.push(kind);
            out.extend_from_slice(body);
            if let Self::Status(status) = self {
                out.put_i64(status.committed.0);
                out.put_i64(status.digest as i64);
                out.put_i64(status.time);
                status.lineage.encode(out);
            } else if let Self::Evidence(evidence) = self {
                evidence.provenance.encode(out);
            }
            let crc = crc32fast::hash(&out[start..]);
            out.put_i32(crc as i32);
        });
    }

    /// Decodes the bytes that follow a frame's length. Returns `None` if they are corrupt.
    #[must_use]
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let (checked, crc) = bytes.split_last_chunk::<4>()?;
        let (kind, body) = checked.split_first().filter(|_| crc32fast::hash(checked) == u32::from_be_bytes(*crc))?;
        let (mut r, text) = (Reader::new(body), || String::from_utf8_lossy(body).into_owned());
        Some(match kind {
            b'S' => Self::Status(Status {
                committed: Zxid(r.i64().ok()?),
                digest: r.i64().ok()? as u64,
                time: r.i64().ok()?,
                lineage: Lineage::decode(&mut r)?,
            }),
            b'T' => {
                let zxid = TxnHeader::decode(&mut r).ok()?.zxid;
                Self::Transaction(Record { zxid, payload: bytes.slice_ref(body) })
            }
            b'U' => Self::Unavailable(text()),
            b'I' => Self::Interrupted(text()),
            b'D' => Self::Denied(text()),
            b'E' => Self::Evidence(Evidence { provenance: Provenance::decode(&mut r)?, samples: Vec::new() }),
            _ => return None,
        })
    }
}
