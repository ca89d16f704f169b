//! Lineages, claims and branches as docs/recovery.md defines them. This shares no logic with `core`.

use quorate_core::ids::{Epoch, Position, Zxid};
use quorate_core::lineage::{Claim, FORCED_EPOCH_GAP, RESOLVED_EPOCH_GAP, Verdict};

use crate::disk::formats::Fields;

/// The number of epochs in a lineage.
const EPOCHS_MAX: usize = 256;

/// Returns the checksum of a transaction's session, cxid, zxid and time.
pub(super) fn checksum(payload: &[u8]) -> u32 {
    crc32fast::hash(&payload[..payload.len().min(28)])
}

const fn is_transaction(at: Position) -> bool {
    at.zxid.counter() > 0 || at.origin.is_some()
}

/// A lineage: the last zxid of each epoch, with the checksum of the epoch's first transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Epochs {
    /// Nothing is known about the epochs before this one.
    first_known: Epoch,
    pub(super) ends: Vec<Position>,
}

impl Epochs {
    pub(super) fn read(fields: &mut Fields<'_>) -> Option<Self> {
        Some(Self { first_known: fields.long()?, ends: fields.list(Fields::position)? })
    }

    pub(super) fn unknown_before(zxid: Zxid) -> Self {
        let end = (zxid > Zxid::ZERO).then_some(Position { zxid, origin: None });
        Self { first_known: zxid.epoch(), ends: end.into_iter().collect() }
    }

    pub(super) fn last(&self) -> Position {
        self.ends.last().copied().unwrap_or_default()
    }

    pub(super) fn push(&mut self, zxid: Zxid) {
        match self.ends.last_mut() {
            Some(end) if end.zxid.epoch() == zxid.epoch() => end.zxid = zxid,
            _ => self.ends.push(Position { zxid, origin: None }),
        }
        if self.ends.len() > EPOCHS_MAX {
            self.first_known = self.ends.remove(0).zxid.epoch() + 1;
        }
    }

    pub(super) fn set_origin(&mut self, epoch: Epoch, origin: u32) {
        if let Some(end) = self.ends.iter_mut().rfind(|end| end.zxid.epoch() == epoch) {
            end.origin.get_or_insert(origin);
        }
    }

    pub(super) fn end_of(&self, epoch: Epoch) -> Option<Position> {
        self.ends.iter().copied().rfind(|end| end.zxid.epoch() == epoch)
    }

    fn origin(&self, epoch: Epoch) -> Option<u32> {
        self.end_of(epoch)?.origin
    }

    pub(super) fn position(&self, zxid: Zxid) -> Position {
        // A snapshot from ZooKeeper can have the zxid before the first transaction of its epoch.
        Position { zxid, origin: self.origin(zxid.epoch()).filter(|_| zxid != Zxid::new(self.first_known, 0)) }
    }

    pub(super) fn up_to(&self, zxid: Zxid) -> Self {
        let Some(end) = self.end_of(zxid.epoch()).filter(|_| zxid > Zxid::ZERO) else {
            return Self::unknown_before(zxid);
        };
        let earlier = self.ends.iter().copied().filter(|end| end.zxid.epoch() < zxid.epoch());
        let last = Position { zxid: end.zxid.min(zxid), ..self.position(zxid) };
        Self { first_known: self.first_known, ends: earlier.chain([last]).collect() }
    }

    pub(super) fn successor(&self, zxid: Zxid) -> Option<Zxid> {
        let end = self.ends.iter().find(|end| end.zxid > zxid && is_transaction(**end))?;
        (zxid.epoch() >= self.first_known).then(|| zxid.next().max(Zxid::new(end.zxid.epoch(), 1)))
    }

    /// Returns what a server with this history claims if it knows that `known` is committed.
    pub(super) fn claim(&self, known: Zxid) -> Claim {
        let logged = self.last();
        // An epoch that another follows was committed, and so is everything that a standalone server logs in epoch 0.
        let implied = self.ends.iter().copied().filter(|end| *end != logged || end.zxid.epoch() == 0);
        let committed = implied.chain([self.position(known)]).filter(|at| is_transaction(*at)).max_by_key(|at| at.zxid);
        Claim { committed: committed.unwrap_or_default(), logged }
    }

    /// Returns whether the epoch of `at` has the same first transaction here, if both are known.
    fn agrees(&self, at: Position) -> Option<bool> {
        Some(self.origin(at.zxid.epoch())? == at.origin?)
    }

    fn lacks(&self, at: Position) -> bool {
        let reaches = self.end_of(at.zxid.epoch()).map(|end| end.zxid >= at.zxid);
        is_transaction(at) && !reaches.unwrap_or(at.zxid.epoch() < self.first_known)
    }

    pub(super) fn rules_out(&self, at: Position) -> bool {
        self.agrees(at) == Some(false) || (self.lacks(at) && self.last().zxid > at.zxid)
    }

    /// Returns the verdict that the epochs alone give. `leading` is the epoch of an established leader.
    pub(super) fn verdict(&self, Claim { committed, logged }: Claim, leading: Option<Epoch>) -> Verdict {
        let agreements = [committed, logged].map(|at| self.agrees(at));
        let skips = |at: Position, least: Epoch| {
            let is_restore =
                self.first_known == 0 && self.ends.first().is_some_and(|it| it.zxid.epoch() >= FORCED_EPOCH_GAP);
            let before = self.ends.iter().skip(is_restore.into()).rfind(|end| end.zxid.epoch() <= at.zxid.epoch());
            let after = self.ends.iter().map(|end| end.zxid.epoch()).chain(leading).find(|it| *it > at.zxid.epoch());
            before.zip(after).is_some_and(|(before, after)| after - before.zxid.epoch() >= least)
        };
        let has_other_leader = leading.is_some_and(|epoch| epoch <= logged.zxid.epoch()) && self.lacks(logged);
        match self.lacks(committed) {
            _ if agreements.contains(&Some(false)) || has_other_leader => Verdict::Missing,
            true if skips(committed, FORCED_EPOCH_GAP) => Verdict::LossAccepted,
            true => Verdict::Missing,
            _ if self.lacks(logged) && skips(logged, RESOLVED_EPOCH_GAP) => Verdict::LossAccepted,
            _ if agreements.contains(&Some(true)) || logged.zxid == Zxid::ZERO => Verdict::Proved,
            _ => Verdict::Unknown,
        }
    }
}

/// Reads the id of an ensemble, which may have none yet.
pub(super) fn identity(fields: &mut Fields<'_>) -> Option<Option<i64>> {
    let (is_known, _since, id) = (fields.flag()?, fields.long()?, fields.long()?);
    Some(is_known.then_some(id))
}

/// A provenance: the first transaction of each start of a standalone server, with its checksum as the origin.
#[derive(Clone, Debug, Default)]
pub(super) struct Branches {
    pub(super) identity: Option<i64>,
    /// Branches that start up to this zxid may be missing.
    pub(super) recorded_after: Zxid,
    pub(super) starts: Vec<Position>,
}

/// What a learner says about one of its transactions. The origins are the checksums of these transactions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) at: Position,
    pub(super) branch: Option<Position>,
    pub(super) recorded_after: Zxid,
}

impl Sample {
    pub(super) fn read(fields: &mut Fields<'_>) -> Option<Self> {
        let (at, branch) = (fields.position()?, fields.position()?);
        Some(Self { at, branch: (branch.zxid > Zxid::ZERO).then_some(branch), recorded_after: fields.zxid()? })
    }
}

impl Branches {
    pub(super) fn read(fields: &mut Fields<'_>) -> Option<Self> {
        Some(Self {
            identity: identity(fields)?,
            recorded_after: fields.zxid()?,
            starts: fields.list(Fields::position)?,
        })
    }

    pub(super) fn of(&self, zxid: Zxid) -> Option<Position> {
        self.starts.iter().copied().rfind(|start| start.zxid <= zxid && start.zxid.epoch() == zxid.epoch())
    }

    /// Returns whether this has the branches of `expected`, and its identity if that is known.
    pub(super) fn matches(&self, expected: &Self) -> bool {
        self.recorded_after == expected.recorded_after
            && self.starts.iter().map(|start| start.zxid).eq(expected.starts.iter().map(|start| start.zxid))
            && (expected.identity.is_none() || self.identity == expected.identity)
    }

    /// Returns the branches of a learner whose history ends at `last`, once it follows a leader with these branches.
    pub(super) fn following(&self, leader: &Self, last: Zxid, is_proved: bool) -> Self {
        let limit = leader.recorded_after;
        if !is_proved {
            Self { recorded_after: limit.max(last), ..leader.clone() }
        } else if self.recorded_after <= limit && limit <= last {
            let own = self.starts.iter().filter(|start| start.zxid <= limit);
            let starts = own.chain(leader.starts.iter().filter(|start| start.zxid > limit)).copied().collect();
            Self { identity: leader.identity, recorded_after: self.recorded_after, starts }
        } else {
            leader.clone()
        }
    }

    /// Returns whether a history with these branches equals that of a sample up to `common`, if the branches show it.
    pub(super) fn equals(&self, theirs: &Sample, common: Zxid) -> Option<bool> {
        let ours = self.of(common);
        let (our_start, their_start) = (ours.map(|start| start.zxid), theirs.branch.map(|start| start.zxid));
        if their_start > Some(common) {
            return None;
        }
        if our_start != their_start {
            let recorded_after = if our_start < their_start { self.recorded_after } else { theirs.recorded_after };
            return (our_start.max(their_start) > Some(recorded_after)).then_some(false);
        }
        if let Some((ours, theirs)) = ours.zip(theirs.branch)
            && ours.origin? != theirs.origin?
        {
            return Some(false);
        }
        let start = our_start.unwrap_or(Zxid::new(common.epoch(), 1));
        (start > self.recorded_after && start > theirs.recorded_after).then_some(true)
    }
}
