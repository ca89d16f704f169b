//! The rules of renames, directory fsyncs, the epoch files, the state record and installations.

use quorate_core::event::{Dir, DiskOp, FileName, Health, Lane};
use quorate_core::ids::Zxid;

use super::{Kind, Rule, Scene, Shadow, log_file, state_file};
use crate::disk::formats::{self, Install, LOG_HEADER, State, Trust};

#[derive(Debug, Default)]
pub(super) struct Files {
    /// The state record that was written last.
    pub(super) state: Option<State>,
    /// Whether the server has completed a sync, or taken a snapshot, since its history was last in doubt.
    pub(super) has_synced: bool,
    pub(super) has_snapshot: bool,
    /// The fsyncs that must be issued before the turn ends, and whether each has been.
    pub(super) needed_syncs: Vec<(Lane, DiskOp, bool)>,
}

/// Returns whether a snapshot with this zxid would survive a power loss.
pub(super) fn has_durable_snapshot(scene: &Scene<'_>, zxid: Zxid) -> bool {
    scene.snapshots().filter(|(named, _)| *named == zxid).any(|(_, name)| {
        let file = FileName::new(Dir::Data, name);
        scene.disk.length(&file).is_some_and(|length| scene.disk.is_durable_up_to(&file, length))
    })
}

impl Shadow {
    /// Notes the fsync that an operation needs, or that it is.
    pub(super) fn note_sync(&mut self, lane: Lane, op: &DiskOp, kind: Kind) {
        let sync = match (op, kind) {
            (DiskOp::Fsync(_) | DiskOp::FsyncDir(_), _) => {
                let needed = self.files.needed_syncs.iter_mut().filter(|(on, sync, _)| *on == lane && sync == op);
                needed.for_each(|(.., is_issued)| *is_issued = true);
                return;
            }
            (_, Kind::Lineage | Kind::Provenance | Kind::Marker) => return,
            (DiskOp::Truncate(file, _), _) if !self.is_ending_log(op) => DiskOp::Fsync(file.clone()),
            (DiskOp::Create(file), Kind::Watermark) | (DiskOp::Rename(_, file), _) => DiskOp::FsyncDir(file.dir),
            // An unreadable snapshot that returns after a power loss is only found unreadable again.
            (DiskOp::Unlink(_), Kind::Snapshot) if self.has_corrupt_data || self.recovery.is_some() => return,
            (DiskOp::Unlink(file), Kind::Log | Kind::Snapshot) => DiskOp::FsyncDir(file.dir),
            (DiskOp::Unlink(file), _) if file.dir == Dir::Side && lane == Lane::Log => DiskOp::FsyncDir(Dir::Side),
            _ => return,
        };
        self.files.needed_syncs.push((lane, sync, false));
    }

    pub(super) fn check_syncs(&mut self, scene: &mut Scene<'_>) {
        for (_, sync, is_issued) in self.files.needed_syncs.drain(..) {
            scene.rulebook.require(Rule::ChangeSynced, is_issued, || format!("the server does not issue {sync:?}"));
        }
    }

    pub(super) fn renames(&mut self, scene: &mut Scene<'_>, lane: Lane, from: &FileName, to: &FileName) {
        let (kind, disk) = (Kind::of(from), scene.disk);
        let happened = || format!("the server renames {} to {}", from.name, to.name);
        let is_synced = match kind {
            // Nothing depends on these files, so the server does not wait for their operations.
            Kind::Lineage | Kind::Provenance => {
                matches!(self.previous(lane), Some(DiskOp::Fsync(file)) if file == from)
            }
            _ => disk.is_synced(from),
        };
        scene.rulebook.require(Rule::RenameSynced, is_synced, happened);
        let contents = disk.bytes(from).filter(|_| !disk.is_damaged(from));
        let epoch = || contents.and_then(formats::epoch);
        match (kind, &*to.name) {
            (Kind::OwnSnapshot, _) => {
                let missing = self.log.first_undurable();
                let is_logged = missing.is_none() || missing > formats::snapshot_zxid(&to.name);
                scene.rulebook.require(Rule::SnapshotAfterLog, is_logged, happened);
                self.snapshots.renames(scene, contents, to);
            }
            (Kind::IncomingLog, _) => Self::renames_incoming_log(scene, from, to),
            (Kind::IncomingSnapshot, _) => {
                let zxid = formats::snapshot_zxid(&to.name);
                let is_announced = |bytes: &[u8]| State::read(bytes).and_then(|s| s.install).map(|i| i.zxid) == zxid;
                scene.require_durable(Rule::InstallOrder, &state_file(), is_announced, "installs a snapshot");
            }
            (_, "acceptedEpoch") if contents.is_some() && lane == Lane::Bulk => {
                scene.rulebook.require(
                    Rule::EpochOrder,
                    self.files.state.map(|state| state.accepted) == epoch(),
                    happened,
                );
            }
            (_, name @ ("acceptedEpoch" | "currentEpoch")) if contents.is_some() => {
                let recorded = |state: State| if name == "currentEpoch" { state.current } else { state.accepted };
                let agrees = |bytes: &[u8]| epoch().is_some() && State::read(bytes).map(recorded) == epoch();
                scene.require_durable(Rule::EpochOrder, &state_file(), agrees, "changes an epoch file");
            }
            (_, "currentEpoch.tmp") if contents.is_some() => {
                let trust = self.files.state.unwrap_or_default().trust;
                let is_recorded =
                    self.health == Some(Health::Intact) || self.has_corrupt_data || trust >= Trust::Doubtful;
                scene.rulebook.require(Rule::Intent, is_recorded && epoch() >= Some(self.log.last.epoch()), happened);
            }
            _ => {}
        }
    }

    pub(super) fn writes_state(&mut self, scene: &mut Scene<'_>, bytes: &[u8]) {
        let Some(new) = State::read(bytes) else {
            return scene.rulebook.require(Rule::StateChange, false, || "the server writes an invalid record".into());
        };
        let old = self.files.state.replace(new).unwrap_or_default();
        if self.recovery.is_some() {
            return self.recovery_writes_state(scene, old.install, new);
        }
        let loses_trust = new.trust > old.trust && new.trust >= Trust::Doubtful;
        let keeps_trust =
            new.trust == old.trust || loses_trust || (new.trust == Trust::Trusted && self.files.has_synced);
        let has_base = || scene.disk.durable_names(Dir::Data).any(|name| formats::snapshot_zxid(name).is_some());
        let is_valid = (old.accepted <= new.accepted && old.current <= new.current && new.current <= new.accepted)
            && (new.ids == old.ids && keeps_trust)
            && (new.is_fresh == old.is_fresh || (old.is_fresh && (new.install.is_some() || has_base())))
            && (new.log_start <= old.log_start || scene.snapshots().any(|(zxid, _)| zxid >= new.log_start));
        scene.rulebook.require(Rule::StateChange, is_valid, || format!("the server replaces {old:?} by {new:?}"));
        self.files.has_synced &= !loses_trust;
        if new.trust == Trust::Damaged && loses_trust {
            self.health = Some(Health::Damaged);
        }
        match (old.install, new.install) {
            (None, Some(install)) => self.begins_installation(scene, install, new),
            (Some(install), Some(rest)) if rest != install => self.check_installed(scene, install, new),
            (Some(install), None) => {
                self.check_installed(scene, install, new);
                (self.receiving, self.has_corrupt_data, self.purge.log_start) = (None, false, Zxid::ZERO);
                self.log.reset(install.zxid);
                self.log.end = self.incoming_log.end();
                self.snapshots.installed(scene);
            }
            _ => {}
        }
    }

    /// Returns the log files that have records and that no purge has tried to remove.
    fn live_logs<'a>(&'a self, scene: &'a Scene<'_>) -> impl Iterator<Item = Zxid> + 'a {
        scene.logs().filter(|first| {
            let file = log_file(*first);
            let has_record = scene.disk.bytes(&file).and_then(|bytes| formats::record_at(bytes, LOG_HEADER)).is_some();
            has_record && !self.is_purged(&file)
        })
    }

    /// Returns the newest snapshot that the server must know of.
    pub(super) fn newest_snapshot(&self, scene: &Scene<'_>) -> Option<Zxid> {
        let is_live = |(_, name): &(Zxid, &str)| !self.is_purged(&FileName::new(Dir::Data, name));
        scene.snapshots().filter(is_live).map(|(zxid, _)| zxid).max()
    }

    fn begins_installation(&self, scene: &mut Scene<'_>, install: Install, state: State) {
        let (file, disk) = (FileName::new(Dir::Data, "incoming-snapshot.tmp"), scene.disk);
        let is_complete =
            |bytes: &[u8]| formats::is_snapshot(bytes) && formats::snapshot_end(bytes) == Some(install.zxid);
        let is_stored = disk.is_damaged(&file) || (disk.is_synced(&file) && disk.bytes(&file).is_some_and(is_complete));
        let lists_all = self.live_logs(scene).all(|first| first <= install.logs_to)
            && self.newest_snapshot(scene) <= Some(install.snapshots_to);
        // The watermark does not cover what the server acknowledged after the snapshot.
        let admits_loss = install.zxid >= self.log.last || state.trust >= Trust::Doubtful;
        let is_right = is_stored && lists_all && admits_loss && self.log.is_idle() && !state.is_fresh;
        scene.rulebook.require(Rule::InstallBegins, is_right, || format!("at {}, it records {state:?}", self.log.last));
        self.stores_epoch(scene, install.zxid);
        self.check_replaces_log(scene, install);
    }

    /// Checks that an installation has removed what its record names, now that the server replaces that record.
    pub(super) fn check_installed(&self, scene: &mut Scene<'_>, install: Install, state: State) {
        let is_superseded = |(zxid, name): (Zxid, &str)| {
            install.zxid < zxid && zxid <= install.snapshots_to && !self.is_purged(&FileName::new(Dir::Data, name))
        };
        let has_incoming_log = scene.disk.names(Dir::Log).any(|name| formats::incoming_log_zxid(name).is_some());
        let is_complete = has_durable_snapshot(scene, install.zxid)
            && (state.install.is_some() || !has_incoming_log)
            && self.live_logs(scene).all(|first| first > install.logs_to)
            && !scene.snapshots().any(is_superseded)
            && state.log_start == install.zxid;
        scene
            .rulebook
            .require(Rule::InstallOrder, is_complete, || format!("the server ends {install:?} with {state:?}"));
    }

    pub(super) fn check_state(&mut self, scene: &mut Scene<'_>) {
        let Some(state) = self.files.state.as_ref().filter(|_| self.is_log_lane_free()) else { return };
        let is_current = (!self.files.has_synced || state.trust < Trust::Doubtful)
            && !(self.files.has_snapshot && state.is_fresh)
            && state.log_start >= self.purge.log_start
            && state.install.is_none();
        scene.rulebook.require(Rule::StateWritten, is_current, || format!("the server leaves {state:?}"));
    }
}
