//! Read and write statistics for each namespace, that is, each top-level znode.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::MemoryBudget;
use crate::histogram::Histogram;
use crate::jute::Reader;
use crate::wire::opcode::ReadOp;
use crate::wire::txn::{SubTxn, Txn};

/// The size in bytes of a reply's length prefix and header.
const REPLY_HEADER_LEN: usize = 20;
/// The size in bytes of an encoded `Stat`.
const STAT_LEN: usize = 68;
/// The size in bytes of the length prefix of a buffer or list.
const PREFIX_LEN: usize = 4;

/// Histograms of the path and data bytes per request under one top-level znode.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Usage {
    /// The name of the top-level znode.
    pub name: Box<str>,
    /// The bytes per read, for the clients of this server.
    pub reads: Histogram,
    /// The bytes per write, for all applied transactions.
    pub writes: Histogram,
}

/// The usage of each top-level znode since the last statistics reset.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Namespaces {
    all: Vec<Usage>,
    places: BTreeMap<Box<str>, usize>,
    /// The index used by the previous request, cached because the next request often has the same namespace.
    last: usize,
}

impl Namespaces {
    pub(super) fn all(&self) -> &[Usage] {
        &self.all
    }

    #[inline]
    fn usage_for(&mut self, path: &[u8]) -> Option<&mut Usage> {
        let rest = path.strip_prefix(b"/")?;
        let below_last = self.all.get(self.last).and_then(|last| rest.strip_prefix(last.name.as_bytes()));
        if !matches!(below_last, Some([] | [b'/', ..])) {
            self.last = self.place_of(rest.split(|byte| *byte == b'/').next()?)?;
        }
        self.all.get_mut(self.last)
    }

    /// Returns the index of a top-level znode's usage, and adds it if there is room.
    fn place_of(&mut self, name: &[u8]) -> Option<usize> {
        let name = core::str::from_utf8(name).ok()?;
        match self.places.get(name) {
            Some(index) => Some(*index),
            None if self.all.len() >= MemoryBudget::NAMESPACES => None,
            None if !(1..=MemoryBudget::NAMESPACE_BYTES).contains(&name.len()) => None,
            None => {
                self.places.insert(name.into(), self.all.len());
                self.all.push(Usage { name: name.into(), reads: Histogram::NONE, writes: Histogram::NONE });
                Some(self.all.len() - 1)
            }
        }
    }

    /// Records a successful read whose reply was `reply` bytes long.
    pub(super) fn record_read(&mut self, op: ReadOp, body: &[u8], reply: usize) {
        let reply = reply.saturating_sub(REPLY_HEADER_LEN);
        // ZooKeeper counts the size of a `Stat` for every read.
        let bytes = match op {
            ReadOp::GetData | ReadOp::GetChildren2 => reply.saturating_sub(PREFIX_LEN),
            ReadOp::GetChildren => reply + STAT_LEN - PREFIX_LEN,
            ReadOp::Exists => reply,
            _ => return,
        };
        // All of these requests start with the path.
        if let Ok(Some(path)) = Reader::new(body).buffer()
            && let Some(usage) = self.usage_for(path)
        {
            usage.reads.add((path.len() + bytes) as i64);
        }
    }

    /// Records the writes of an applied transaction.
    pub(super) fn record_write(&mut self, txn: &Txn<'_>) {
        match txn {
            Txn::Create { path, data, .. } | Txn::SetData { path, data, .. } => {
                self.add_write(path.as_bytes(), data.map_or(0, <[u8]>::len));
            }
            Txn::Delete { path } => self.add_write(path.as_bytes(), 0),
            Txn::Multi(_) if txn.is_failed_multi() => {}
            Txn::Multi(parts) => {
                parts.iter().filter_map(SubTxn::written).for_each(|(path, data)| self.add_write(path, data));
            }
            _ => {}
        }
    }

    #[inline]
    fn add_write(&mut self, path: &[u8], data: usize) {
        if let Some(usage) = self.usage_for(path) {
            usage.writes.add((path.len() + data) as i64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_bytes_per_top_level_znode() {
        let mut all = Namespaces::default();
        let set = |path: &'static str| Txn::SetData { path: path.into(), data: Some(b"1234"), version: 1 };
        ["/a", "/b/c", "/a/b", "/"].into_iter().for_each(|path| all.record_write(&set(path)));
        all.record_read(ReadOp::GetData, b"\0\0\0\x04/b/c\0", REPLY_HEADER_LEN + PREFIX_LEN + STAT_LEN + 7);
        let sums: Vec<_> = all.all().iter().map(|u| (&*u.name, u.writes.sum, u.writes.count, u.reads.sum)).collect();
        assert_eq!(sums, [("a", 14, 2, 0), ("b", 8, 1, 79)]);
        all.record_write(&Txn::Delete { path: alloc::format!("/{}", "n".repeat(256)).into() });
        assert_eq!(all.all().len(), 2, "a long name is not kept");
        (0..2000).for_each(|n| all.record_write(&Txn::Delete { path: alloc::format!("/{n}").into() }));
        assert_eq!(all.all().len(), 1000);
    }
}
