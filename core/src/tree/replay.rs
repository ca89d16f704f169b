//! Applies a stored history to a tree, for the backup, the restore and the offline tools.
//!
//! The zxids show a gap within an epoch. The first transaction of an epoch can follow any other, so only the next tree
//! digest shows that nothing is missing before it.

use super::{Applied, DataTree, DigestCheck};
use crate::error::DecodeError;
use crate::ids::{Millis, Zxid};

/// The progress of a replay.
#[derive(Debug)]
pub struct Replay {
    last: Zxid,
    /// The newest transaction that the snapshot may contain parts of. Digests up to it prove nothing.
    fuzzy_until: Zxid,
    unconfirmed: Option<Zxid>,
    applied: Applied,
}

/// A transaction that has been applied.
#[derive(Clone, Copy, Debug)]
pub struct Replayed {
    /// The time in its header.
    pub time: Millis,
    /// How the tree compares with its digest.
    pub digest: DigestCheck,
    /// The last transaction before this one after which others may be missing, unless a digest had ruled that out.
    pub unconfirmed: Option<Zxid>,
}

/// Why a transaction has not been applied.
#[derive(Debug)]
pub enum ReplayError {
    /// It cannot follow this one, which was the last.
    Gap(Zxid),
    /// It is not a transaction.
    Undecodable(DecodeError),
}

impl Replay {
    /// Begins after the snapshot of `base`. Nothing shows yet that the log is of the same history.
    #[must_use]
    pub fn new(base: Zxid, fuzzy_until: Zxid) -> Self {
        Self { last: base, fuzzy_until, unconfirmed: Some(base), applied: Applied::default() }
    }

    /// Applies the next transaction, and compares the tree with its digest.
    ///
    /// # Errors
    ///
    /// An error leaves the tree unchanged.
    pub fn apply(&mut self, tree: &mut DataTree, zxid: Zxid, payload: &[u8]) -> Result<Replayed, ReplayError> {
        if !zxid.follows(self.last) {
            return Err(ReplayError::Gap(self.last));
        }
        let (header, digest) = tree.replay(payload, &mut self.applied).map_err(ReplayError::Undecodable)?;
        let digest = if zxid <= self.fuzzy_until { DigestCheck::Absent } else { digest };
        let unconfirmed = self.unconfirmed.or((zxid.epoch() != self.last.epoch()).then_some(self.last));
        (self.last, self.unconfirmed) = (zxid, unconfirmed.filter(|_| digest == DigestCheck::Absent));
        Ok(Replayed { time: header.time, digest, unconfirmed })
    }
}

impl core::fmt::Display for ReplayError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Gap(last) => write!(f, "follows {last}"),
            Self::Undecodable(e) => write!(f, "cannot be decoded: {e}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::config::TtlForms;
    use crate::ids::SessionId;
    use crate::wire::txn::{Txn, TxnHeader, encode_record};

    /// Replays transactions that leave the tree as it is, each with or without its digest.
    fn replay(records: &[(i64, u32, bool)]) -> Result<Option<Zxid>, ReplayError> {
        let (mut tree, mut replay) = (DataTree::new(0, TtlForms::Extended), Replay::new(Zxid::new(1, 4), Zxid::ZERO));
        records.iter().try_fold(None, |_, &(epoch, counter, has_digest)| {
            let (zxid, mut payload) = (Zxid::new(epoch, counter), Vec::new());
            let header = TxnHeader { session: SessionId(1), cxid: 1, zxid, time: 0, kind: -10 };
            let digest = has_digest.then(|| tree.digest());
            encode_record(&header, &Txn::CreateSession { timeout: 1 }, digest, &mut payload);
            Ok(replay.apply(&mut tree, zxid, &payload)?.unconfirmed)
        })
    }

    #[test]
    fn zxids_must_be_consecutive_or_start_an_epoch() {
        for (epoch, counter) in (0..4).flat_map(|epoch| (0..7).map(move |counter| (epoch, counter))) {
            let follows = (epoch, counter) == (1, 5) || (epoch > 1 && counter == 1);
            assert_eq!(replay(&[(epoch, counter, true)]).is_ok(), follows, "{epoch} {counter}");
        }
    }

    #[test]
    fn the_start_and_each_new_epoch_are_unconfirmed_until_a_digest() {
        let unconfirmed = |records: &[_]| replay(records).expect("no gap");
        assert_eq!(unconfirmed(&[(1, 5, false), (2, 1, true)]), Some(Zxid::new(1, 4)));
        assert_eq!(unconfirmed(&[(1, 5, true), (1, 6, true)]), None);
        assert_eq!(unconfirmed(&[(1, 5, true), (2, 1, false), (3, 1, true)]), Some(Zxid::new(1, 5)));
    }
}
