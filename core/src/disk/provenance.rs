//! The file `quorate/lineage-provenance`: the ensemble's identity, the branches of the history, and the key of session
//! passwords.
//!
//! ZooKeeper and earlier versions change the history and leave this file alone. It is therefore rewritten at every
//! start, and trusted only if nothing shows that other software has run since. Losing it makes verdicts unknown,
//! and ends the sessions unless another member has the key. No znode is at risk, so a failure to write it stops nothing.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::disk::Disk;
use crate::disk::epochs::write_small;
use crate::disk::files::{name, side};
use crate::disk::frame::{frame_versioned, unframe_versioned};
use crate::disk::io::{Io, Job};
use crate::disk::lineage::SnapshotId;
use crate::disk::recover::Recovery;
use crate::event::{Dir, DiskOp, Lane, Outbox};
use crate::ids::{Millis, Position, Zxid};
use crate::jute::Put as _;
use crate::lineage::{Identity, Lineage, Provenance, put_identity, put_position, read_identity, read_position};
use crate::session::{PasswordStage, Passwords};

const MAGIC: i32 = 0x5152_5056;
const VERSION: i32 = 1;
/// Starts the fields that format 2 appends. The header keeps version 1, so that earlier releases can read the file.
const FORMAT_2: i32 = 2;

/// The contents of the file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Stored {
    /// The writer's reservation of session ids. Every start of any version of Quorate raises it in `quorate/state`.
    /// During a start, these are the old and the new value.
    ids: [Millis; 2],
    /// The snapshot that the writer had loaded.
    base: SnapshotId,
    /// A committed transaction, and the identity that the writer's tree would have given. By these a history that
    /// other software has extended is told from one that it has replaced.
    anchor: Position,
    of_tree: Option<Identity>,
    provenance: Provenance,
    passwords: Passwords,
}

impl Stored {
    fn encode(&self) -> Vec<u8> {
        frame_versioned(MAGIC, VERSION, |out| {
            self.ids.iter().for_each(|ids| out.put_i64(*ids));
            out.put_i64(self.base.0.0);
            out.put_i64(self.base.1 as i64);
            put_position(out, self.anchor);
            put_identity(out, self.of_tree);
            self.provenance.encode(out);
            if self.passwords != Passwords::default() {
                out.put_i32(FORMAT_2);
                self.passwords.encode(out);
            }
        })
    }

    fn write(&self, io: &mut Io<'_>) {
        let tmp = side(name::PROVENANCE_TMP);
        for op in write_small(&tmp, self.encode()).into_iter().chain([DiskOp::Rename(tmp, side(name::PROVENANCE))]) {
            io.op(Lane::Log, op, Job::Unawaited);
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut r = unframe_versioned(MAGIC, VERSION, bytes)?;
        let (ids, base) = ([r.i64().ok()?, r.i64().ok()?], (Zxid(r.i64().ok()?), r.i64().ok()? as u64));
        let (anchor, of_tree) = (read_position(&mut r)?, read_identity(&mut r)?);
        let provenance = Provenance::decode(&mut r)?;
        let passwords = if r.i32().is_ok() { Passwords::decode(&mut r)? } else { Passwords::default() };
        Some(Self { ids, base, anchor, of_tree, provenance, passwords })
    }
}

/// Returns the provenance in the file's contents, for tools.
pub(super) fn decode_file(bytes: &[u8]) -> Option<Provenance> {
    Stored::decode(bytes).map(|stored| stored.provenance)
}

/// The state of the file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ProvenanceFile {
    /// What recovery has read, or what was written since.
    stored: Option<Stored>,
    /// Whether the file was written by the last process that changed the history, and describes that history.
    is_current: bool,
    /// The last zxid of the log according to the watermark.
    marked: Zxid,
    /// The snapshot that recovery has loaded.
    base: SnapshotId,
    /// Whether that snapshot is a restored backup.
    is_restored: bool,
    /// The identity that `quorate/members` would have given, if that file is corrupt.
    of_members: Option<Identity>,
    passwords: Passwords,
}

impl ProvenanceFile {
    /// Keeps the stored identity even if nothing shows that the file is current. One that derives from the tree would
    /// make the other members take this server for one of another ensemble.
    pub(super) fn stand_in_for_members(&mut self) {
        self.of_members = self.stored.as_ref().and_then(|stored| stored.provenance.identity);
    }
}

impl Disk {
    /// Reads the file during recovery, before a snapshot is loaded.
    pub(super) fn read_provenance(&mut self, r: &Recovery) {
        let mut stored = r.small(name::PROVENANCE).and_then(Stored::decode);
        let own_ids =
            r.record.map(|record| record.ids).filter(|ids| stored.as_ref().is_some_and(|s| s.ids.contains(ids)));
        if let Some((stored, ids)) = stored.as_mut().zip(own_ids) {
            stored.ids = [ids; 2];
        }
        let is_current = own_ids.is_some() && r.origin.is_described();
        let marked = r.mark.map_or(Zxid::ZERO, |slot| slot.mark.zxid);
        self.provenance = ProvenanceFile { stored, is_current, marked, ..ProvenanceFile::default() };
    }

    /// Notes the snapshot that recovery has loaded, and its lineage if `quorate/lineage` describes it.
    pub(super) fn check_provenance(&mut self, loaded: SnapshotId, lineage: Option<&Lineage>) {
        let file = &mut self.provenance;
        file.base = loaded;
        file.is_restored = lineage == Some(&Lineage::restored(loaded.0, loaded.1));
        let Some(stored) = &mut file.stored else { return };
        let is_own = loaded.0 <= Zxid::ZERO || (lineage.is_some() && !file.is_restored);
        file.is_current &= is_own || stored.base == loaded;
        // A standalone ZooKeeper starts with a snapshot and a new log file, and leaves the watermark behind. That
        // snapshot may be equal to one of this server's.
        if let Some(log) = self.files.logs.last().filter(|log| log.first > loaded.0 && loaded.0 >= file.marked) {
            stored.provenance.doubt_to(log.first);
            stored.passwords.stage = PasswordStage::Unknown;
        }
    }

    /// Keeps a current file so, although recovery is about to store a new reservation and may then be interrupted. A
    /// standalone server must not do this, because the file lacks the branch that it will start.
    pub(super) fn renew_provenance(&mut self, io: &mut Io<'_>) {
        let is_wanted = self.provenance.is_current && self.cfg.ensemble.is_some();
        if let Some(stored) = self.provenance.stored.as_mut().filter(|_| is_wanted) {
            stored.ids[1] = self.state.ids;
            stored.write(io);
        }
    }

    /// Writes the file again, because it may have been lost with others.
    pub(super) fn rewrite_provenance(&self, io: &mut Io<'_>) {
        self.provenance.stored.iter().for_each(|stored| stored.write(io));
    }

    /// Records the identity that the tree of a new snapshot would give. The oldest znode may have been deleted since
    /// the file was written, and a start without that snapshot's lineage would then take the history for another.
    pub(crate) fn note_identity_of_tree(&mut self, of_tree: Option<Identity>, out: &mut Outbox) {
        if let Some(stored) = self.provenance.stored.as_mut().filter(|stored| stored.of_tree != of_tree && !self.dead) {
            stored.of_tree = of_tree;
            stored.write(&mut Io { out, jobs: &mut self.jobs });
        }
    }

    /// Returns the provenance of the history that recovery has read. `of_tree` is the identity that the tree would
    /// give, and `checksum_at` looks up a transaction in memory.
    pub(crate) fn recovered_provenance(
        &mut self,
        lineage: &Lineage,
        of_tree: Option<Identity>,
        checksum_at: impl Fn(Zxid) -> Option<u32>,
    ) -> Provenance {
        let (file, last) = (&mut self.provenance, lineage.last().zxid);
        let is_same_ensemble = |stored: &Stored| {
            let has_same_znode = of_tree.is_some() && stored.of_tree == of_tree;
            let continues =
                lineage.shares_epoch(stored.anchor) || (has_same_znode && !lineage.rules_out(stored.anchor));
            last > Zxid::ZERO && (file.is_current || (continues && !file.is_restored))
        };
        // The key is only a secret, so it suits any history.
        let passwords = file.stored.as_ref().map(|stored| stored.passwords).unwrap_or_default();
        let stored = file.stored.take().filter(is_same_ensemble);
        let is_trusted = file.is_current && stored.is_some();
        file.passwords = if file.is_current { passwords } else { passwords.in_stage(PasswordStage::Unknown) };
        let mut provenance = stored.map(|stored| stored.provenance).unwrap_or_default();
        if !is_trusted {
            provenance.doubt_to(last);
        }
        provenance.truncate(last);
        provenance.verify(is_trusted, checksum_at);
        let restored = file.is_restored.then(|| Identity::of_restored(file.base.0, file.base.1));
        let of_members = self.members.as_ref().and_then(|members| members.identity).or(file.of_members);
        provenance.identity = provenance.identity.or(restored).or(of_members).or(of_tree);
        provenance
    }

    /// Writes the file, unless it is up to date. It is written before any transaction that is appended later. Returns
    /// whether a member's branches have changed, so that the old file is wrong until the log lane has replaced it.
    pub(crate) fn write_provenance(
        &mut self,
        provenance: &Provenance,
        anchor: Position,
        of_tree: impl FnOnce() -> Option<Identity>,
        out: &mut Outbox,
    ) -> bool {
        let (file, is_member) = (&mut self.provenance, self.cfg.ensemble.is_some());
        let is_anchored = |stored: &Stored| stored.anchor.origin.is_some() || anchor.origin.is_none();
        if self.dead || file.stored.as_ref().is_some_and(|old| old.provenance == *provenance && is_anchored(old)) {
            return false;
        }
        // If a power loss undid the rename, the old file would deny a branch that the leader is about to send. The
        // first write after a start needs no such care, because the old file is then no longer current.
        let changes_branches =
            is_member && file.stored.as_ref().is_some_and(|old| !provenance.has_same_branches(&old.provenance));
        let (ids, provenance) = ([self.state.ids; 2], provenance.clone());
        let mut io = Io { out, jobs: &mut self.jobs };
        let (base, passwords) = (file.base, file.passwords);
        file.stored.insert(Stored { ids, base, anchor, of_tree: of_tree(), provenance, passwords }).write(&mut io);
        if changes_branches {
            io.op(Lane::Log, DiskOp::FsyncDir(Dir::Side), Job::Unawaited);
        }
        changes_branches
    }

    pub(crate) const fn passwords(&self) -> Passwords {
        self.provenance.passwords
    }

    /// Stores `passwords`. They are durable before any transaction that is appended later, such as that of a session
    /// which gets one.
    pub(crate) fn write_passwords(&mut self, passwords: Passwords, out: &mut Outbox) {
        let file = &mut self.provenance;
        file.passwords = passwords;
        if let Some(stored) = file.stored.as_mut().filter(|stored| stored.passwords != passwords && !self.dead) {
            let mut io = Io { out, jobs: &mut self.jobs };
            stored.passwords = passwords;
            stored.write(&mut io);
            io.op(Lane::Log, DiskOp::FsyncDir(Dir::Side), Job::Unawaited);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::PeerConfig;

    const STORED: Identity = Identity::of_znode(Zxid::new(1, 1), 10);
    const OLDEST_THEN: Identity = Identity::of_znode(Zxid::new(1, 2), 20);
    const OTHER: Identity = Identity::of_znode(Zxid::new(1, 2), 30);

    fn history(mut lineage: Lineage, proposer: &str, epoch: i64) -> Lineage {
        (1..=5).for_each(|counter| lineage.push(Zxid::new(epoch, counter), proposer.as_bytes()));
        lineage
    }

    /// Recovers `lineage` with a file that was written for an earlier history, which had a branch.
    fn recover(is_current: bool, snapshot: Option<&Lineage>, lineage: &Lineage, of_tree: Identity) -> Provenance {
        let mut provenance = Provenance::unrecorded(Some(STORED), Zxid::ZERO);
        provenance.branch_after(Zxid::new(1, 3));
        let anchor = history(Lineage::default(), "a", 1).last();
        let stored = Stored {
            ids: [1; 2],
            base: SnapshotId::default(),
            anchor,
            of_tree: Some(OLDEST_THEN),
            provenance,
            passwords: Passwords::default(),
        };
        let mut disk = Disk::new(&PeerConfig::default());
        disk.provenance = ProvenanceFile { stored: Some(stored), is_current, ..ProvenanceFile::default() };
        if let Some(snapshot) = snapshot {
            disk.check_provenance((snapshot.last().zxid, 7), Some(snapshot));
        }
        disk.recovered_provenance(lineage, Some(of_tree), |_| None)
    }

    #[test]
    fn the_identity_survives_other_software_unless_that_replaced_the_history() {
        let same = history(Lineage::default(), "a", 1);
        assert!(recover(true, None, &same, OTHER).is_standalone(Zxid::new(1, 5)));
        let unrecorded = |identity, lineage: &Lineage| Provenance::unrecorded(Some(identity), lineage.last().zxid);
        let extended = history(same, "a", 2);
        assert_eq!(recover(false, None, &extended, OTHER), unrecorded(STORED, &extended));
        let by_zookeeper = Lineage::starting_at(Zxid::new(4, 9));
        assert_eq!(recover(false, None, &by_zookeeper, OLDEST_THEN), unrecorded(STORED, &by_zookeeper));
        assert_eq!(recover(false, None, &by_zookeeper, OTHER), unrecorded(OTHER, &by_zookeeper));
        let replaced = history(Lineage::default(), "b", 1);
        assert_eq!(recover(false, None, &replaced, OLDEST_THEN), unrecorded(OLDEST_THEN, &replaced));
    }

    #[test]
    fn a_restored_backup_is_a_new_ensemble() {
        let restored = Lineage::restored(Zxid::new(1000, 5), 7);
        for is_current in [false, true] {
            let identity = recover(is_current, Some(&restored), &restored, OLDEST_THEN).identity;
            assert_eq!(identity, Some(Identity::of_restored(Zxid::new(1000, 5), 7)));
        }
    }

    #[test]
    fn format_2_stays_readable() {
        let sample = include_bytes!("../../tests/vectors/side-files/lineage-provenance-2");
        let stored = Stored::decode(sample).expect("a valid file");
        assert_eq!(stored.passwords.stage, PasswordStage::Secret);
        assert_eq!(
            u128::from_be_bytes(stored.passwords.of(crate::ids::SessionId(1))),
            0x60bf_b1b9_9479_c99a_6555_3da0_df07_9682
        );
        assert_eq!(stored.encode(), sample);
    }

    #[test]
    fn format_1_stays_readable_and_every_flipped_bit_is_detected() {
        let identity = Some(Identity::of_znode(Zxid::new(1, 2), 1_700_000_000_000));
        let mut provenance = Provenance::unrecorded(identity, Zxid::new(2, 0));
        provenance.branch_after(Zxid::new(3, 4));
        provenance.push(Zxid::new(3, 5), b"first");
        provenance.branch_after(Zxid::new(3, 9));
        let anchor = Position { zxid: Zxid::new(3, 9), origin: Some(7) };
        let stored = Stored {
            ids: [1 << 41, 1 << 42],
            base: (Zxid::new(3, 4), 99),
            anchor,
            of_tree: identity,
            provenance,
            passwords: Passwords::default(),
        };
        let sample = include_bytes!("../../tests/vectors/side-files/lineage-provenance-1");
        assert_eq!(stored.encode(), sample);
        assert_eq!(Stored::decode(sample), Some(stored));
        for bit in 0..sample.len() * 8 {
            let mut corrupt = sample.to_vec();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Stored::decode(&corrupt), None);
        }
    }
}
