//! A summary of a history that lets one server prove to another that it has the other's committed transactions.
//!
//! Comparing zxids is not enough: servers that lost their disks can reuse or overtake the zxids of the history that
//! they lost. But an epoch has one proposer and no gaps. A history therefore contains a transaction if it has the same
//! first transaction in that epoch and reaches its zxid (docs/recovery.md, "Conflicting histories"). A lineage stores,
//! for each epoch, a checksum of the first transaction and the last zxid. Standalone servers are the exception to "one
//! proposer", and the module `provenance` covers them.

mod identity;
mod invariants;
pub(crate) mod offer;
mod provenance;
mod relation;

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, Millis, Position, Zxid};
use crate::jute::{Put as _, Reader};
use crate::mutant::{Mutants, plant};
pub use identity::EnsembleId;
pub(crate) use identity::{Identity, put_identity, read_identity};
pub use provenance::Evidence;
pub(crate) use provenance::{Contents, Provenance, Sample, Samples};
pub(crate) use relation::{Greeting, Relation, Sighting};

/// The number of epochs that `quorate members force` skips, which is more than the lost servers can have used. A gap of
/// this size in a history records that an operator accepted the loss of whatever other servers committed in those
/// epochs.
pub const FORCED_EPOCH_GAP: Epoch = 1 << 16;

/// The number of epochs that `quorate members resolve` skips, because only lost disks may know the newest one. It is more
/// than a voter misses in practice.
pub const RESOLVED_EPOCH_GAP: Epoch = 256;

/// The start of 2026 in seconds since 1970, from which the epoch after a restore counts.
const CLOCK_START_S: i64 = 1_767_225_600;
/// The highest such epoch. A clock that is far ahead must not use up the epochs.
const CLOCK_EPOCH_MAX: Epoch = 1 << 30;

/// The number of epochs that are remembered. The encoding must fit a small file and a quorum packet.
const MAX_EPOCHS: usize = 256;

/// The length in bytes of the session, cxid, zxid and time in a transaction header. Unlike the rest of a record, every
/// implementation forwards these fields unchanged.
const IDENTITY_BYTES: usize = 28;

/// Returns the checksum by which the transaction in this record is told from others with the same zxid.
pub(crate) fn checksum(payload: &[u8]) -> u32 {
    crc32fast::hash(&payload[..payload.len().min(IDENTITY_BYTES)])
}

/// The epochs of one history, including its uncommitted tail.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Lineage {
    /// The first epoch that this lineage covers. Nothing is known about earlier epochs.
    complete_from: Epoch,
    /// The last transaction of each epoch, in ascending order.
    ends: Vec<Position>,
}

/// The description of its history that a learner sends to a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Claim {
    /// The newest transaction that the learner knows to be committed.
    pub committed: Position,
    /// The newest transaction in the learner's log.
    pub logged: Position,
}

/// Whether a leader's history contains a learner's committed transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Verdict {
    /// The leader has the transactions, so the learner may delete whatever the sync replaces.
    Proved,
    /// The lineages are inconclusive. The learner follows and keeps a copy of its files.
    Unknown,
    /// The leader lacks transactions, and an operator accepted that with a command. The learner follows and
    /// keeps a copy of its files.
    LossAccepted,
    /// The leader lacks transactions. The learner must not follow.
    Missing,
}

impl Lineage {
    /// Returns the lineage of a snapshot at `zxid` whose earlier history is unknown.
    #[must_use]
    pub fn starting_at(zxid: Zxid) -> Self {
        let end = (zxid > Zxid::ZERO).then_some(Position { zxid, origin: None });
        Self { complete_from: zxid.epoch().max(0), ends: end.into_iter().collect() }
    }

    /// Returns the lineage of a restored backup. It starts a new history, which contains no transaction of any earlier
    /// one.
    #[must_use]
    pub fn restored(zxid: Zxid, digest: u64) -> Self {
        let origin = Some(crc32fast::hash(&digest.to_be_bytes()));
        Self { complete_from: 0, ends: alloc::vec![Position { zxid, origin }] }
    }

    /// Returns whether this is a restored backup without any transaction since, given the `digest` of the tree.
    pub(crate) fn is_restored(&self, digest: u64) -> bool {
        *self == Self::restored(self.last().zxid, digest)
    }

    /// Returns the lowest epoch in which a leader may continue this history at the time `wall_ms`.
    ///
    /// Nothing on the disks shows how often a backup has been restored, and zxids are fencing tokens. So the first epoch
    /// after a restore is the time in seconds, which rises faster than the epochs of any earlier restore.
    pub(crate) fn least_epoch(&self, digest: u64, wall_ms: Millis) -> Epoch {
        if self.is_restored(digest) { (wall_ms / 1000 - CLOCK_START_S).clamp(0, CLOCK_EPOCH_MAX) } else { 0 }
    }

    /// Returns the position of the newest transaction.
    #[must_use]
    pub fn last(&self) -> Position {
        self.ends.last().copied().unwrap_or_default()
    }

    /// Appends the record with this zxid.
    pub(crate) fn push(&mut self, zxid: Zxid, payload: &[u8]) {
        let origin = || (zxid.counter() == 1).then(|| checksum(payload));
        if let Some(end) = self.ends.last_mut().filter(|end| end.zxid.epoch() == zxid.epoch()) {
            *end = Position { zxid, origin: end.origin.or_else(origin) };
            return;
        }
        self.ends.push(Position { zxid, origin: origin() });
        if self.ends.len() > MAX_EPOCHS {
            self.complete_from = self.ends.remove(0).zxid.epoch() + 1;
        }
    }

    /// Drops everything after `last`, which must be part of this history.
    pub(crate) fn truncate(&mut self, last: Zxid) {
        self.ends.retain(|end| end.zxid.epoch() <= last.epoch() && last > Zxid::ZERO);
        let at = self.position(last);
        match self.ends.last_mut() {
            Some(end) if end.zxid.epoch() == last.epoch() => *end = Position { zxid: end.zxid.min(last), ..at },
            _ if last > Zxid::ZERO => *self = Self::starting_at(last),
            _ => *self = Self::default(),
        }
    }

    /// Returns the lineage of this history as it was at `last`.
    #[must_use]
    pub(crate) fn up_to(&self, last: Zxid) -> Self {
        let mut prefix = self.clone();
        prefix.truncate(last);
        prefix
    }

    /// Returns the last transaction of this history in `epoch`.
    pub(crate) fn end_of(&self, epoch: Epoch) -> Option<Position> {
        self.ends.iter().rev().find(|end| end.zxid.epoch() == epoch).copied()
    }

    /// Returns the position of the transaction that has this zxid in this history.
    #[must_use]
    pub fn position(&self, zxid: Zxid) -> Position {
        // ZooKeeper may name a snapshot after the start of an epoch that has no transaction yet. That zxid is not a
        // proposal of the epoch.
        let precedes_epoch = zxid == Zxid::new(self.complete_from, 0);
        Position { zxid, origin: self.end_of(zxid.epoch()).and_then(|end| end.origin).filter(|_| !precedes_epoch) }
    }

    /// Returns the claim of a server that has this history and knows `committed` to be committed.
    pub(crate) fn claim(&self, committed: Zxid) -> Claim {
        let logged = self.last();
        let known = self.position(committed);
        // A leader commits the history that it inherited before it proposes, and a standalone server (epoch 0) commits
        // all it logs.
        let implied = self.ends.iter().filter(|end| end.zxid.epoch() == 0 || end.zxid < logged.zxid).copied();
        let committed = implied.chain([known]).filter(|at| at.is_transaction()).max_by_key(|at| at.zxid);
        Claim { committed: committed.unwrap_or_default(), logged }
    }

    /// Returns whether this history has a different first transaction in the epoch of `at`.
    fn contradicts(&self, at: Position) -> bool {
        let ours = self.end_of(at.zxid.epoch()).and_then(|end| end.origin);
        ours.zip(at.origin).is_some_and(|(ours, theirs)| ours != theirs)
    }

    /// Returns whether this history is known to have the same first transaction in the epoch of `at`.
    pub(crate) fn shares_epoch(&self, at: Position) -> bool {
        at.origin.is_some() && self.end_of(at.zxid.epoch()).is_some_and(|end| end.origin == at.origin)
    }

    /// Returns whether this history is known to end before `at` in the epoch of `at`.
    fn lacks(&self, at: Position) -> bool {
        let epoch = at.zxid.epoch();
        at.is_transaction() && self.end_of(epoch).map_or(epoch >= self.complete_from, |end| end.zxid < at.zxid)
    }

    /// Returns whether this history is known to have another transaction at `at`, or to have passed it.
    #[must_use]
    pub fn rules_out(&self, at: Position) -> bool {
        self.contradicts(at) || (at.zxid < self.last().zxid && self.lacks(at))
    }

    /// Returns the zxid of the transaction after `zxid`, or `None` if there is none or this lineage does not reach back
    /// that far.
    #[must_use]
    pub fn successor(&self, zxid: Zxid) -> Option<Zxid> {
        let later = &self.ends[self.ends.partition_point(|end| end.zxid <= zxid)..];
        let end = later.iter().find(|end| end.is_transaction()).filter(|_| zxid.epoch() >= self.complete_from)?;
        Some(if end.zxid.epoch() == zxid.epoch() { zxid.next() } else { Zxid::new(end.zxid.epoch(), 1) })
    }

    /// Returns the zxid before the record with this payload, if that record begins an epoch of this history.
    pub(crate) fn before_epoch(&self, zxid: Zxid, payload: &[u8]) -> Option<Zxid> {
        let [before, end] = self.ends.array_windows().find(|[_, end]| end.zxid.epoch() == zxid.epoch())?;
        (end.origin == Some(checksum(payload))).then_some(before.zxid)
    }

    /// Returns whether this history is known to have passed `zxid` without containing it.
    #[must_use]
    pub fn excludes(&self, zxid: Zxid) -> bool {
        zxid < self.last().zxid && self.lacks(Position { zxid, origin: None })
    }

    /// Returns whether it is known that neither of two committed histories is a prefix of the other.
    #[must_use]
    pub fn diverges_from(&self, other: &Self) -> bool {
        self.ends.iter().any(|end| other.rules_out(*end)) || other.ends.iter().any(|end| self.rules_out(*end))
    }

    /// Returns how many epochs a command has skipped around `epoch`. `leading` is the epoch that this server leads, if any.
    fn gap_at(&self, epoch: Epoch, leading: Option<Epoch>) -> Epoch {
        // Only a restore begins a history in a high epoch, and the gap after that is the clock's.
        let is_restore =
            self.complete_from == 0 && self.ends.first().is_some_and(|it| it.zxid.epoch() >= FORCED_EPOCH_GAP);
        let before = self.ends.iter().skip(is_restore.into()).rfind(|end| end.zxid.epoch() <= epoch);
        let after = self.ends.iter().map(|end| end.zxid.epoch()).chain(leading).find(|after| *after > epoch);
        before.zip(after).map_or(0, |(before, after)| after - before.zxid.epoch())
    }

    /// Checks a learner's claim against this history. `leading` is the epoch of this server if it is an established
    /// leader.
    ///
    /// This compares epochs only. A fork within an epoch passes, and [`Evidence`] finds it.
    #[must_use]
    pub fn check(&self, claim: &Claim, leading: Option<Epoch>, mutants: Mutants) -> Verdict {
        let Claim { committed, logged } = *claim;
        plant!(mutants, HistoriesComparedByZxid =>
            return if committed.zxid <= self.last().zxid { Verdict::Proved } else { Verdict::Missing });
        // Only an established leader proposes, so even an uncommitted transaction of this epoch or a later one must be
        // in this leader's history.
        let has_rival = leading.is_some_and(|epoch| logged.zxid.epoch() >= epoch) && self.lacks(logged);
        if self.contradicts(committed) || self.contradicts(logged) || has_rival {
            Verdict::Missing
        } else if self.lacks(committed) {
            let was_forced = self.gap_at(committed.zxid.epoch(), leading) >= FORCED_EPOCH_GAP;
            if was_forced { Verdict::LossAccepted } else { Verdict::Missing }
        } else if self.lacks(logged) && self.gap_at(logged.zxid.epoch(), leading) >= RESOLVED_EPOCH_GAP {
            // The learner cannot know whether a client saw these transactions, and the voters that could are lost.
            Verdict::LossAccepted
        } else if logged.zxid == Zxid::ZERO || self.shares_epoch(committed) || self.shares_epoch(logged) {
            Verdict::Proved
        } else {
            Verdict::Unknown
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_i64(self.complete_from);
        out.put_len(self.ends.len());
        self.ends.iter().for_each(|end| put_position(out, *end));
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Option<Self> {
        let complete_from = r.i64().ok()?;
        let count = usize::try_from(r.i32().ok()?).ok().filter(|count| *count <= MAX_EPOCHS)?;
        let ends: Vec<Position> = (0..count).map(|_| read_position(r)).collect::<Option<_>>()?;
        ends.is_sorted_by(|a, b| a.zxid.epoch() < b.zxid.epoch()).then_some(Self { complete_from, ends })
    }
}

impl Claim {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_position(out, self.committed);
        put_position(out, self.logged);
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Option<Self> {
        Some(Self { committed: read_position(r)?, logged: read_position(r)? })
    }
}

pub(crate) fn put_position(out: &mut Vec<u8>, at: Position) {
    out.put_i64(at.zxid.0);
    out.put_bool(at.origin.is_some());
    out.put_i32(at.origin.unwrap_or_default() as i32);
}

pub(crate) fn read_position(r: &mut Reader<'_>) -> Option<Position> {
    let (zxid, known, origin) = (Zxid(r.i64().ok()?), r.bool().ok()?, r.i32().ok()?);
    (zxid >= Zxid::ZERO).then_some(Position { zxid, origin: known.then_some(origin as u32) })
}

#[cfg(test)]
mod tests {
    use super::Verdict::{LossAccepted, Missing, Proved, Unknown};
    use super::*;

    /// Continues `lineage` with `count` transactions of each epoch, all proposed by the ensemble `name`.
    fn extend(mut lineage: Lineage, name: &str, epochs: &[(Epoch, u32)]) -> Lineage {
        for (epoch, count) in epochs {
            (1..=*count).for_each(|counter| lineage.push(Zxid::new(*epoch, counter), name.as_bytes()));
        }
        lineage
    }

    fn history(name: &str, epochs: &[(Epoch, u32)]) -> Lineage {
        extend(Lineage::default(), name, epochs)
    }

    fn check(leader: &Lineage, epoch: Epoch, learner: &Lineage, committed: Zxid) -> Verdict {
        leader.check(&learner.claim(committed), Some(epoch), Mutants::none())
    }

    #[test]
    fn lagging_follower_and_uncommitted_tail_are_proved() {
        let leader = history("a", &[(1, 5), (3, 2)]);
        assert_eq!(check(&leader, 4, &history("a", &[(1, 3)]), Zxid::new(1, 3)), Proved);
        assert_eq!(check(&leader, 4, &history("a", &[(1, 9)]), Zxid::new(1, 5)), Proved);
        assert_eq!(check(&leader, 4, &history("a", &[(1, 5), (2, 7)]), Zxid::new(1, 5)), Proved);
        assert_eq!(check(&leader, 4, &Lineage::default(), Zxid::ZERO), Proved);
    }

    #[test]
    fn unrelated_history_is_detected_regardless_of_zxids() {
        let ours = history("a", &[(1, 5)]);
        for theirs in [&[(1, 5)][..], &[(1, 90)], &[(2, 90)], &[]] {
            assert_eq!(check(&history("b", theirs), 7, &ours, Zxid::new(1, 5)), Missing, "{theirs:?}");
        }
        let rolled_back = history("a", &[(1, 3), (2, 50)]);
        assert_eq!(check(&rolled_back, 2, &ours, Zxid::new(1, 5)), Missing);
    }

    #[test]
    fn learner_that_crashed_before_recording_commit_is_protected() {
        let leader = history("b", &[(2, 9)]);
        assert_eq!(check(&leader, 2, &history("a", &[(0, 3)]), Zxid::ZERO), Missing, "standalone");
        assert_eq!(check(&leader, 2, &history("a", &[(3, 3)]), Zxid::ZERO), Missing, "a later epoch");
        assert_eq!(check(&leader, 5, &history("a", &[(3, 3), (4, 1)]), Zxid::ZERO), Missing, "two epochs");
        assert_eq!(check(&leader, 2, &history("a", &[(1, 3)]), Zxid::ZERO), Unknown);
    }

    #[test]
    fn history_before_foreign_snapshot_is_unknown() {
        let leader = extend(Lineage::starting_at(Zxid::new(3, 7)), "a", &[(4, 2)]);
        assert_eq!(check(&leader, 4, &history("a", &[(1, 5)]), Zxid::new(1, 5)), Unknown);
        assert_eq!(check(&leader, 4, &history("a", &[(3, 7)]), Zxid::new(3, 7)), Unknown);
        assert_eq!(check(&leader, 4, &history("a", &[(3, 8)]), Zxid::new(3, 8)), Missing);
        let synced_by_java = Lineage::starting_at(Zxid::new(2, 0));
        assert_eq!(check(&history("a", &[(3, 1)]), 3, &synced_by_java, Zxid::new(2, 0)), Unknown);
        let with_tail = extend(synced_by_java, "a", &[(2, 3)]);
        assert_eq!(check(&history("a", &[(3, 1)]), 3, &with_tail, Zxid::new(2, 0)), Unknown);
    }

    #[test]
    fn force_accepts_loss_but_restore_does_not() {
        let (returning, committed) = (history("a", &[(1, 9), (2, 4)]), Zxid::new(2, 4));
        let after_force = 2 + FORCED_EPOCH_GAP;
        assert_eq!(check(&history("a", &[(1, 5)]), after_force, &returning, committed), LossAccepted);
        let later = history("a", &[(1, 5), (after_force, 3)]);
        assert_eq!(check(&later, after_force + 1, &returning, committed), LossAccepted);

        let at = Zxid::new(after_force, 0);
        let restored = Lineage::restored(at, 7);
        assert_eq!(check(&restored, after_force + 1, &returning, committed), Missing);
        assert_eq!(check(&returning, 3, &restored, at), Missing);
        assert_eq!(check(&restored, after_force + 1, &restored, at), Proved);
        assert_eq!(check(&restored, after_force + 1, &Lineage::restored(at, 8), at), Missing);
    }

    #[test]
    fn an_uncommitted_tail_is_kept_after_an_accepted_loss() {
        let (leader, returning) = (history("a", &[(1, 5)]), history("a", &[(1, 9)]));
        assert_eq!(check(&leader, 2, &returning, Zxid::new(1, 5)), Proved);
        assert_eq!(check(&leader, 2 + RESOLVED_EPOCH_GAP, &returning, Zxid::new(1, 5)), LossAccepted);
        assert_eq!(check(&leader, 2 + RESOLVED_EPOCH_GAP, &returning, Zxid::new(1, 6)), Missing);
    }

    #[test]
    fn two_restores_of_one_backup_get_rising_epochs_and_conflict() {
        let (restored, now) = (Lineage::restored(Zxid::new(FORCED_EPOCH_GAP, 5), 7), 1_800_000_000_000);
        let [first, second] = [now, now + 1000].map(|at| restored.least_epoch(7, at));
        let earlier = extend(restored.clone(), "a", &[(first, 3)]);
        assert!(first < second && earlier.least_epoch(7, now) == 0);
        assert_eq!(check(&restored, second, &earlier, Zxid::new(first, 3)), Missing);
    }

    #[test]
    fn old_epochs_are_dropped_and_encoding_stays_small() {
        let epochs: Vec<(Epoch, u32)> = (1..=1000).map(|epoch| (epoch, 1)).collect();
        let leader = history("a", &epochs);
        assert_eq!(check(&leader, 1001, &history("a", &[(1, 1)]), Zxid::new(1, 1)), Unknown);
        assert_eq!(leader.up_to(Zxid::new(5, 1)), Lineage::starting_at(Zxid::new(5, 1)));
        let mut bytes = Vec::new();
        leader.encode(&mut bytes);
        assert!(bytes.len() < 3500);
        assert_eq!(Lineage::decode(&mut Reader::new(&bytes)), Some(leader));
    }
}
