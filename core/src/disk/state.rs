//! The state record, `quorate/state`. It holds a checksummed copy of ZooKeeper's two epoch files, the trust level, and
//! either an unfinished snapshot installation or the ends of the newest epochs.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::epoch_ends::EpochEnds;
use crate::disk::frame::{frame_versioned, unframe};
use crate::ids::{Epoch, Millis, Zxid};
use crate::jute::Put as _;

/// How far this server trusts its own disk. The file has the number of the level.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) enum Trust {
    /// No trust level has been recorded.
    #[default]
    Unknown = 0,
    /// The history is trusted, even if it is empty.
    Trusted = 1,
    /// Acknowledged transactions may be missing, for example after a torn tail was truncated, and this server has not
    /// synced with a leader since.
    Doubtful = 2,
    /// Durable data was found missing or corrupt, and this server has not synced with a leader since.
    Damaged = 3,
}

/// An unfinished installation of a snapshot received from the leader. Recovery completes it after a crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Install {
    /// The zxid of the snapshot being installed.
    pub(super) zxid: Zxid,
    /// Log files named by a zxid up to this one must be removed.
    pub(super) logs_to: Zxid,
    /// Snapshots after the installed one, up to this zxid, must be removed.
    pub(super) snaps_to: Zxid,
}

/// The contents of `quorate/state`. ZooKeeper's epoch files take precedence if they show that ZooKeeper has run since.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StateRecord {
    pub(super) accepted: Epoch,
    pub(super) current: Epoch,
    pub(super) trust: Trust,
    /// Whether the history starts at zxid 0 and no snapshot has been written yet, so that the log alone is complete.
    pub fresh: bool,
    pub(super) install: Option<Install>,
    /// How far the log was durable when `current` was written. It is lowered before those records are truncated.
    pub ends: EpochEnds,
    /// The zxid before which the log was purged or replaced by a snapshot. Recovery needs a snapshot at or after it. An
    /// older snapshot leaves a gap, which the zxids do not reveal if a new epoch follows.
    pub behind: Zxid,
    /// An upper bound, in ms, on the timestamp in any session id that this server has issued.
    pub(super) ids: Millis,
}

const MAGIC: i32 = 0x5152_5354;
/// The version in the file. Version 2 added `behind`, and version 3 added `ids`. Format 4 keeps this number: it stores
/// `ends` in the place of an absent installation, which earlier releases ignore and overwrite with zeros.
const VERSION: i32 = 3;

impl StateRecord {
    /// Returns whether the directory has had a snapshot, if only of the empty tree, or has taken part in an epoch. A
    /// watermark is durable before such a record is.
    pub(super) fn shows_history(&self) -> bool {
        !self.fresh || self.current > 0 || self.behind > Zxid::ZERO
    }

    /// Encodes the file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        frame_versioned(MAGIC, VERSION, |out| {
            out.put_i64(self.accepted);
            out.put_i64(self.current);
            out.put_i32(self.trust as i32);
            out.put_bool(self.fresh);
            out.put_bool(self.install.is_some());
            let zxids = self.install.map_or(self.ends.0, |install| [install.zxid, install.logs_to, install.snaps_to]);
            zxids.iter().for_each(|zxid| out.put_i64(zxid.0));
            out.put_i64(self.behind.0);
            out.put_i64(self.ids);
        })
    }

    /// Returns whether `bytes` is an intact record in a newer format version.
    #[must_use]
    pub fn is_newer(bytes: &[u8]) -> bool {
        unframe(MAGIC, bytes).is_some_and(|mut r| r.i32().is_ok_and(|version| version > VERSION))
    }

    /// Decodes a record. Returns `None` if it is truncated, corrupt or of an unknown version.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut r = unframe(MAGIC, bytes)?;
        let version = r.i32().ok()?;
        if !(1..=VERSION).contains(&version) {
            return None;
        }
        let (accepted, current) = (r.i64().ok()?, r.i64().ok()?);
        let stored = r.i32().ok()?;
        let levels = [Trust::Unknown, Trust::Trusted, Trust::Doubtful, Trust::Damaged];
        let trust = levels.into_iter().find(|trust| *trust as i32 == stored)?;
        let fresh = r.bool().ok()?;
        let installing = r.bool().ok()?;
        let zxids @ [zxid, logs_to, snaps_to] = [Zxid(r.i64().ok()?), Zxid(r.i64().ok()?), Zxid(r.i64().ok()?)];
        let behind = if version > 1 { Zxid(r.i64().ok()?) } else { Zxid::ZERO };
        let ids = if version > 2 { r.i64().ok()? } else { 0 };
        let install = installing.then_some(Install { zxid, logs_to, snaps_to });
        let ends = if installing { EpochEnds::default() } else { EpochEnds(zxids) };
        (r.remaining() == 0).then_some(Self { accepted, current, trust, fresh, install, ends, behind, ids })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_4_stays_readable() {
        let sample = include_bytes!("../../tests/vectors/side-files/state-4");
        let ends = EpochEnds([Zxid::new(4, 2), Zxid::new(2, 7), Zxid::new(1, 4)]);
        let state = StateRecord { accepted: 6, current: 5, ends, ids: 1 << 41, ..StateRecord::default() };
        assert_eq!(StateRecord::decode(sample), Some(state));
        assert_eq!(state.encode(), sample);
    }

    #[test]
    fn round_trips_and_detects_every_flipped_bit() {
        let install = Some(Install { zxid: Zxid(5), logs_to: Zxid(6), snaps_to: Zxid(7) });
        for state in [
            StateRecord::default(),
            StateRecord {
                accepted: 3,
                current: 2,
                trust: Trust::Damaged,
                fresh: true,
                install,
                ends: EpochEnds::default(),
                behind: Zxid(4),
                ids: 1 << 41,
            },
            StateRecord {
                accepted: 9,
                current: 9,
                trust: Trust::Doubtful,
                fresh: false,
                install: None,
                ends: EpochEnds([Zxid::new(8, 2), Zxid::new(7, 5), Zxid::ZERO]),
                behind: Zxid(0x7_0000_0001),
                ids: 0,
            },
        ] {
            let bytes = state.encode();
            assert_eq!(StateRecord::decode(&bytes), Some(state));
            for bit in 0..bytes.len() * 8 {
                let mut bad = bytes.clone();
                bad[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(StateRecord::decode(&bad), None);
            }
            for len in 0..bytes.len() {
                assert_eq!(StateRecord::decode(&bytes[..len]), None);
            }
        }
    }
}
