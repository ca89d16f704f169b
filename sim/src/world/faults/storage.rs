//! Faults that affect stored data: corrupt, lost, outdated or leftover files.

use quorate_core::event::{Dir, Role};
use quorate_core::ids::Zxid;

use crate::base::rng::{Purpose, Stream};
use crate::check::observe::Down;
use crate::disk::SimDisk;
use crate::spec::{Budget, Choice, Fault};
use crate::world::World;

/// The files that record a server's epochs. The first two have no checksum. If both change consistently between two
/// starts, or one changes while the third is lost, the server cannot distinguish that from the work of another
/// implementation. The fault budget therefore corrupts only one of the three (docs/simulator-catalogue.md 1.3, "Fault
/// budget").
const EPOCH_FILES: [&str; 3] = ["acceptedEpoch", "currentEpoch", "state"];

impl World<'_> {
    /// Applies a storage fault to server `n`. Faults that add or remove files stop the server first.
    pub(in crate::world) fn apply_storage_fault(&mut self, fault_id: u32, n: usize, fault: Fault) -> bool {
        let seed = self.spec.seed;
        let rng = |choice: Choice| Stream::new(seed, Purpose::Rot, 1 + choice.number());
        let what = match fault {
            Fault::BitRot { choice } => return self.rot(n, &mut rng(choice)),
            Fault::LoseFiles { choice } => self.lose_files(n, &mut rng(choice)),
            Fault::Backup => {
                let copy = self.nodes[n].disk.copy();
                self.nodes[n].backup = Some(copy);
                return true;
            }
            Fault::LatentError { choice } => {
                let mut s = rng(choice);
                if s.permille(200) {
                    return self.make_small_file_unreadable(n, fault_id, &mut s);
                }
                self.nodes[n].disk.damage_sector(false, fault_id, &mut s)
            }
            Fault::StaleRead { choice } => self.nodes[n].disk.damage_sector(true, fault_id, &mut rng(choice)),
            Fault::Misdirected { choice } => self.nodes[n].disk.misdirect(&mut rng(choice)),
            Fault::Wipe => {
                self.replace_disk(n, SimDisk::wipe);
                let node = &mut self.nodes[n];
                node.ground_truth.durable = Zxid::ZERO;
                node.ground_truth.wiped = true;
                node.ground_truth.corrupt = false;
                self.journal.note_of(n, format_args!("disk: wiped"));
                self.record_permanent_damage(n);
                return true;
            }
            Fault::LoseSnapshots { newest, unreadable } => {
                // A fault that finds no snapshot must not stop the server either.
                if !self.nodes[n].disk.has_snapshots() {
                    return false;
                }
                self.down(n, Down::Kill);
                self.nodes[n].disk.lose_snapshots(newest, unreadable)
            }
            Fault::Leftovers { choice } => {
                if self.nodes[n].ground_truth.durable == Zxid::ZERO {
                    return false;
                }
                self.down(n, Down::Kill);
                let after = self.nodes[n].ground_truth.durable.0;
                let what = self.nodes[n].disk.create_leftovers(after, &mut rng(choice));
                self.journal.note_of(n, format_args!("leftover files: {what}"));
                return true;
            }
            Fault::Restore => {
                let Some(copy) = self.nodes[n].backup.take() else { return false };
                let has_records = self.keeps_own_files(n);
                self.replace_disk(n, |disk| disk.restore(copy));
                // The watermark lags behind the log, so it does not show the loss of the last few transactions.
                if !(has_records && self.nodes[n].disk.shows_lost_end()) {
                    self.leave_fault_model("a disk was restored from an old backup");
                }
                Some("restored from an old backup".into())
            }
            _ => return false,
        };
        let Some(what) = what else { return false };
        self.journal.note_of(n, format_args!("disk: {what}"));
        self.record_permanent_damage(n);
        true
    }

    /// A disk that is corrupt is replaced as a whole.
    fn keeps_own_files(&self, n: usize) -> bool {
        self.spec.disk.keeps_own_files && !self.nodes[n].ground_truth.corrupt
    }

    /// Stops server `n` and replaces what is on its disk.
    fn replace_disk(&mut self, n: usize, replace: impl FnOnce(&mut SimDisk)) {
        self.down(n, Down::Kill);
        let old = self.keeps_own_files(n).then(|| self.nodes[n].disk.copy());
        let node = &mut self.nodes[n];
        replace(&mut node.disk);
        if let Some(old) = old {
            node.disk.copy_own_files(&old);
        }
    }

    fn lose_files(&mut self, n: usize, stream: &mut Stream) -> Option<String> {
        let node = &mut self.nodes[n];
        // A file that vanishes during recovery stops the server, as it does before.
        node.server().filter(|peer| peer.role() != Role::Recovering)?;
        let what = node.disk.lose_files(stream, self.spec.settings.loses_logs == Some(true))?;
        let truth = &mut node.ground_truth;
        truth.lost_files_at = Some(truth.durable);
        Some(what)
    }

    fn rot(&mut self, n: usize, stream: &mut Stream) -> bool {
        let spared = self.spared(n);
        let what = self.nodes[n].disk.rot(&[Dir::Data, Dir::Log, Dir::Side], spared, stream);
        self.nodes[n].ground_truth.has_corrupt_log_end |= self.nodes[n].disk.has_corrupt_log_end();
        self.record_corruption(n, "bit rot in", what)
    }

    fn make_small_file_unreadable(&mut self, n: usize, fault_id: u32, stream: &mut Stream) -> bool {
        let spared = self.spared(n);
        let what = self.nodes[n].disk.make_file_unreadable(&[Dir::Data, Dir::Side], spared, fault_id, stream);
        self.record_corruption(n, "unreadable file:", what)
    }

    /// Returns a predicate for the files on this server that the fault budget protects from corruption.
    fn spared(&self, n: usize) -> impl Fn(&str) -> bool + use<> {
        let other =
            self.nodes[n].ground_truth.corrupt_epoch_file.filter(|_| self.spec.disk.budget != Budget::Unlimited);
        move |file| {
            let at = EPOCH_FILES.iter().position(|f| file.starts_with(f));
            other.is_some() && at.is_some() && at != other
        }
    }

    fn record_corruption(&mut self, n: usize, how: &str, what: Option<String>) -> bool {
        let Some(what) = what else { return false };
        let epoch_file = EPOCH_FILES.iter().position(|f| what.starts_with(f));
        let node = &mut self.nodes[n];
        node.ground_truth.corrupt_epoch_file = node.ground_truth.corrupt_epoch_file.or(epoch_file);
        self.journal.note_of(n, format_args!("{how} {what}"));
        self.record_permanent_damage(n);
        true
    }
}
