//! The files in `quorate/`, for a command that rewrites the history of a stopped server.

use alloc::vec::Vec;

use crate::config::PeerConfig;
use crate::disk::Disk;
use crate::disk::epoch_ends::EpochEnds;
use crate::disk::state::{StateRecord, Trust};
use crate::disk::watermark::{self, Mark, Watermark};
use crate::event::DiskOp;
use crate::ids::{Epoch, Zxid};
use crate::lineage::{EnsembleId, Lineage};

impl StateRecord {
    /// Returns whether the server has found damage, and has not synced with a leader since.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.trust == Trust::Damaged
    }

    /// Returns this state with both epochs raised to at least these values.
    #[must_use]
    pub fn with_epochs(self, accepted: Epoch, current: Epoch) -> Self {
        let current = self.current.max(current);
        Self { accepted: self.accepted.max(accepted).max(current), current, ..self }
    }

    /// Returns this state for a server that counts towards no quorum.
    #[must_use]
    pub const fn damaged(self) -> Self {
        Self { trust: Trust::Damaged, ..self }
    }

    /// Returns this state for a server that trusts its history.
    #[must_use]
    pub const fn trusted(self) -> Self {
        Self { trust: Trust::Trusted, ..self }
    }

    /// Returns this state for a doubtful history that another program wrote, and that starts with a snapshot at `base`.
    #[must_use]
    pub const fn rewritten(self, base: Zxid) -> Self {
        // A new reservation shows that `quorate/lineage-provenance` was not written for this history.
        let ids = self.ids.saturating_add(1);
        let ends = EpochEnds([Zxid::ZERO; 3]);
        Self { trust: Trust::Doubtful, fresh: false, install: None, ends, behind: base, ids, ..self }
    }
}

impl Mark {
    /// Decodes `quorate/watermark`, unless both of its slots are corrupt.
    #[must_use]
    pub fn decode(file: &[u8]) -> Option<Self> {
        Some(watermark::read(file)?.mark)
    }

    /// Encodes a file that has this mark in both slots.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (mut writer, mut bytes) = (Watermark::default(), Vec::new());
        writer.committed(self.committed);
        for op in writer.lower(*self) {
            if let DiskOp::WriteAt(_, at, slot) = op {
                let place = at as usize..at as usize + slot.len();
                bytes.resize(bytes.len().max(place.end), 0);
                bytes[place].copy_from_slice(&slot);
            }
        }
        bytes
    }
}

/// Returns the lineage of the snapshot with this zxid and tree digest, if `quorate/lineage` describes it.
#[must_use]
pub fn stored_lineage(file: &[u8], zxid: Zxid, digest: u64) -> Option<Lineage> {
    Disk::new(&PeerConfig::default()).read_lineage(Some(file), (zxid, digest))
}

/// Returns the ensemble that `quorate/lineage-provenance` names.
#[must_use]
pub fn stored_ensemble(file: &[u8]) -> Option<EnsembleId> {
    Some(super::provenance::decode_file(file)?.identity?.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lineage::Identity;

    #[test]
    fn reads_the_ensemble_from_the_kept_sample() {
        let sample = include_bytes!("../../tests/vectors/side-files/lineage-provenance-1");
        assert_eq!(stored_ensemble(sample), Some(Identity::of_znode(Zxid::new(1, 2), 1_700_000_000_000).id));
        assert_eq!(stored_ensemble(&sample[1..]), None);
    }
}
