//! What a leader has computed while preparing a setData, so that applying it need not compute it again.

use alloc::collections::VecDeque;

use super::PathHash;
use crate::ids::Zxid;

/// The values that depend only on the path and the data of a setData. They say nothing about the state of the tree, so
/// comparing the tree digest with the transaction's still detects a tree that has diverged.
#[derive(Clone, Copy)]
pub(crate) struct KnownSet {
    pub(crate) hash: PathHash,
    pub(crate) content_crc: u32,
}

/// The values of the setData operations in flight, in the order in which they are applied.
#[derive(Clone, Default)]
pub(crate) struct KnownSets(VecDeque<(Zxid, KnownSet)>);

impl KnownSets {
    /// Returns the transaction of each value.
    pub(crate) fn zxids(&self) -> impl Iterator<Item = Zxid> {
        self.0.iter().map(|(zxid, _)| *zxid)
    }

    pub(crate) fn push(&mut self, zxid: Zxid, set: KnownSet) {
        self.0.push_back((zxid, set));
    }

    /// Takes the values of the next setData of transaction `zxid`, if they are known.
    pub(super) fn take(&mut self, zxid: Zxid) -> Option<KnownSet> {
        self.0.front().filter(|(of, _)| *of == zxid)?;
        self.0.pop_front().map(|(_, set)| set)
    }

    /// Drops the values that are left of the transactions up to `zxid`, such as those of a failed multi.
    pub(crate) fn drop_up_to(&mut self, zxid: Zxid) {
        while self.0.front().is_some_and(|(of, _)| *of <= zxid) {
            self.0.pop_front();
        }
    }
}
