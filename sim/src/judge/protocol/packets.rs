//! Splits the bytes of quorum links into packets (docs/protocol/quorum.md). The codec in `core` is itself under test.

use std::collections::BTreeMap;

use quorate_core::ids::{LinkId, Zxid};
use quorate_core::wire::packet::kind;
use quorate_core::wire::quorum_auth::MAGIC;

use crate::check::zookeeper::SNAPSHOT_END;

/// A quorum packet, without its authentication ids.
#[derive(Clone, Copy, Debug)]
pub(super) struct Packet<'a> {
    /// One of the constants in [`kind`].
    pub(super) kind: i32,
    pub(super) zxid: Zxid,
    /// The data field, which is empty if it is null.
    pub(super) data: &'a [u8],
}

/// One direction of a link. Authentication packets and snapshots are skipped.
#[derive(Debug, Default)]
pub(super) struct Stream {
    /// The start of an incomplete packet, or the last bytes of an incomplete snapshot.
    rest: Vec<u8>,
    is_in_snapshot: bool,
}

impl Stream {
    /// Passes each packet that `bytes` completes to `found`.
    pub(super) fn read(&mut self, bytes: &[u8], found: impl FnMut(Packet<'_>)) {
        if self.rest.is_empty() {
            let left = self.split(bytes, found);
            self.rest.extend_from_slice(left);
        } else {
            let mut all = std::mem::take(&mut self.rest);
            all.extend_from_slice(bytes);
            let used = all.len() - self.split(&all, found).len();
            all.drain(..used);
            self.rest = all;
        }
    }

    /// Returns the bytes that need more to follow.
    fn split<'a>(&mut self, mut bytes: &'a [u8], mut found: impl FnMut(Packet<'_>)) -> &'a [u8] {
        loop {
            if self.is_in_snapshot {
                let Some(at) = bytes.windows(SNAPSHOT_END.len()).position(|window| window == SNAPSHOT_END) else {
                    return &bytes[bytes.len().saturating_sub(SNAPSHOT_END.len())..];
                };
                bytes = &bytes[at + SNAPSHOT_END.len()..];
                self.is_in_snapshot = false;
            }
            let mut rest = bytes;
            if let Some(after) = bytes.strip_prefix(&MAGIC) {
                rest = after;
                if int(&mut rest).and_then(|_| buffer(&mut rest)).is_none() {
                    return bytes;
                }
            } else {
                let Some(packet) = packet(&mut rest) else { return bytes };
                self.is_in_snapshot = packet.kind == kind::SNAP;
                found(packet);
            }
            bytes = rest;
        }
    }
}

fn int(bytes: &mut &[u8]) -> Option<i32> {
    Some(i32::from_be_bytes(bytes.split_off(..4)?.try_into().ok()?))
}

fn buffer<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(int(bytes)?).unwrap_or(0);
    bytes.split_off(..length)
}

fn packet<'a>(bytes: &mut &'a [u8]) -> Option<Packet<'a>> {
    let kind = int(bytes)?;
    let zxid = Zxid(i64::from_be_bytes(bytes.split_off(..8)?.try_into().ok()?));
    let data = buffer(bytes)?;
    for _ in 0..int(bytes)? {
        buffer(bytes)?;
        buffer(bytes)?;
    }
    Some(Packet { kind, zxid, data })
}

/// The received and the sent stream of each quorum link, for each server.
#[derive(Debug)]
pub(super) struct Packets(Vec<BTreeMap<LinkId, [Stream; 2]>>);

impl Packets {
    pub(super) fn new(servers: usize) -> Self {
        Self((0..servers).map(|_| BTreeMap::new()).collect())
    }

    pub(super) fn received(&mut self, n: usize, link: LinkId) -> &mut Stream {
        &mut self.0[n].entry(link).or_default()[0]
    }

    pub(super) fn sent(&mut self, n: usize, link: LinkId) -> &mut Stream {
        &mut self.0[n].entry(link).or_default()[1]
    }

    pub(super) fn closed(&mut self, n: usize, link: LinkId) {
        self.0[n].remove(&link);
    }

    pub(super) fn restarted(&mut self, n: usize) {
        self.0[n].clear();
    }
}
