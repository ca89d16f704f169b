//! Compares what recovery does and reports with what the files require.

use quorate_core::disk::SESSION_ID_RESERVATION_MS;
use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, DiskReply, FileName, Health};
use quorate_core::ids::{DiskOpId, Epoch, Zxid};

use super::expected::{Expected, Image, Report, Tear, expected};
use super::files::has_durable_snapshot;
use super::removal::check_superseded;
use super::{Kind, Rule, Scene, Shadow, log_file, state_file};
use crate::disk::formats::{self, Install, LOG_HEADER, Mark, Place, State, Trust};

/// One pass of recovery, which begins by listing the directories.
#[derive(Debug)]
pub(super) struct Recovery {
    first_op: DiskOpId,
    pub(super) image: Image,
    /// It is computed once the server begins to act on what it has read.
    expected: Option<Expected>,
    /// The digest of the loaded tree.
    pub(super) digest: u64,
    removed: Vec<FileName>,
    kept: Vec<FileName>,
}

impl Recovery {
    pub(super) fn issued(&mut self, op: &DiskOp) {
        match op {
            DiskOp::Unlink(file) => self.removed.push(file.clone()),
            DiskOp::Preserve { file, .. } => self.kept.push(file.clone()),
            _ => {}
        }
    }

    pub(super) fn completed(&mut self, ticket: DiskOpId, op: &DiskOp, result: &Result<DiskReply, DiskError>) {
        match (op, result) {
            _ if ticket < self.first_op => {}
            (DiskOp::List(dir), Ok(DiskReply::Files(files))) => {
                let lengths = files.iter().map(|(name, length)| (FileName::new(*dir, name), *length as usize));
                self.image.lengths.extend(lengths);
            }
            (DiskOp::ReadRange(file, ..), Err(DiskError::NotFound)) => _ = self.image.lengths.remove(file),
            (DiskOp::ReadRange(file, at, _), _) => {
                let reads = self.image.reads.entry(file.clone()).or_default();
                match result {
                    Ok(DiskReply::Data(bytes)) => reads.chunks.push((*at as usize, bytes.clone())),
                    _ => reads.failures.push(*at as usize),
                }
            }
            _ => {}
        }
    }

    fn expected(&mut self, scene: &Scene<'_>) -> &Expected {
        self.expected.get_or_insert_with(|| expected(&self.image, scene.disk, scene.peer.config()))
    }
}

/// Returns the torn tail that recovery must cut off. A damaged log stays as it is.
fn cut(report: &Report) -> Option<Tear> {
    report.scan.tear.filter(|_| report.health != Health::Damaged)
}

impl Shadow {
    pub(super) fn begin_recovery(&mut self, first_op: DiskOpId) {
        let (image, expected, digest, removed, kept) = Default::default();
        self.recovery = Some(Box::new(Recovery { first_op, image, expected, digest, removed, kept }));
        (self.truncation, self.receiving, self.mark.written) = (None, None, None);
        (self.files.state, self.files.has_synced, self.files.has_snapshot) = (None, false, false);
        self.purge.restart();
        self.lineage = Default::default();
        self.incoming_log = Default::default();
        self.log.reset(Zxid::ZERO);
    }

    /// `written` is the installation in the record that this pass of recovery has written before.
    pub(super) fn recovery_writes_state(&mut self, scene: &mut Scene<'_>, written: Option<Install>, state: State) {
        match self.recovery.as_mut().map(|recovery| recovery.expected(scene)) {
            Some(&Expected::Installs(install)) => self.check_installed(scene, written.unwrap_or(install), state),
            Some(&Expected::Resolves(accepted)) => {
                self.has_resolved = true;
                let config = scene.peer.config();
                let is_voter = config.ensemble.as_ref().is_some_and(|members| members.is_voter(config.sid));
                let is_right = state.trust == Trust::Trusted && (!is_voter || state.accepted >= accepted);
                scene.rulebook.require(Rule::RecoveryResumes, is_right, || format!("a resolution records {state:?}"));
            }
            _ => {}
        }
    }

    pub(super) fn recovery_removes(&mut self, scene: &mut Scene<'_>, file: &FileName, at: usize) {
        let Some(recovery) = &mut self.recovery else { return };
        let happened = || format!("recovery removes {} from byte {at}", file.name);
        let is_kept = scene.disk.is_kept(file, at > 0) || formats::snapshot_zxid(&file.name) == Some(Zxid::ZERO);
        let (tear, trust) = match recovery.expected(scene) {
            Expected::Installs(install) => return check_superseded(scene, file, *install),
            Expected::Resolves(_) => return scene.rulebook.require(Rule::RecoveryResumes, is_kept, happened),
            Expected::Reports(report) => (cut(report), report.state.trust),
            Expected::Refuses => (None, Trust::Damaged),
        };
        let is_right = tear.zip(formats::log_zxid(&file.name)).is_some_and(|(tear, first)| {
            let from = if first == tear.file && tear.at > LOG_HEADER { tear.at } else { 0 };
            first >= tear.file && at == from && (is_kept || tear.is_interrupted)
        });
        scene.rulebook.require(Rule::RecoveryCuts, is_right, happened);
        let is_recorded = |bytes: &[u8]| State::read(bytes).is_some_and(|state| state.trust == trust);
        scene.require_durable(Rule::RecoveryCuts, &state_file(), is_recorded, "cuts off a torn tail");
        self.check_newest_first(scene, file);
    }

    pub(super) fn refuses_to_start(&mut self, scene: &mut Scene<'_>, why: &str) {
        let must_refuse = self.recovery.as_mut().is_some_and(|it| matches!(it.expected(scene), Expected::Refuses));
        scene.rulebook.require(Rule::RecoveryRefuses, must_refuse, || format!("the server stops: {why}"));
    }

    pub(super) fn recovered(
        &mut self,
        scene: &mut Scene<'_>,
        [last, applied]: [Zxid; 2],
        epochs: [Epoch; 2],
        health: Health,
    ) {
        let Some(mut recovery) = self.recovery.take() else { return };
        let expected = recovery.expected(scene);
        let happened = || format!("the server starts, but its files require {expected:?}");
        scene.rulebook.require(Rule::RecoveryRefuses, !matches!(expected, Expected::Refuses), happened);
        scene.rulebook.require(Rule::RecoveryResumes, matches!(expected, Expected::Reports(_)), happened);
        let Some(Expected::Reports(report)) = &recovery.expected else { return };
        let Report { scan, state, .. } = &**report;
        scene
            .rulebook
            .require(Rule::RecoveredEnd, last == scan.last, || format!("it recovers {last}, not {}", scan.last));
        let happened = || format!("the server recovers the epochs {epochs:?}, not those of {state:?}");
        scene.rulebook.require(Rule::RecoveredEpochs, epochs == [state.accepted, state.current], happened);
        let happened = || format!("the server is {health:?}, not {:?}, with the tail {:?}", report.health, scan.tear);
        scene.rulebook.require(Rule::RecoveredHealth, health == report.health, happened);
        // A resolution accepts damage to the history, but not to the list of members.
        if std::mem::take(&mut self.has_resolved) && scene.disk.is_intact() && !recovery.image.has(Dir::Side, "members")
        {
            let happened = || format!("the server is {health:?} after a resolution");
            // If two logs were damaged, the cut in one can leave the other with what looks like a torn tail.
            let is_accepted = health == Health::Intact || (health == Health::Doubtful && scan.tear.is_some());
            scene.rulebook.require(Rule::RecoveryResumes, is_accepted, happened);
        }
        let base = report.snapshot.as_ref().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let committed = report.mark.unwrap_or_default().committed;
        let known = scan.records.iter().map(|(zxid, _)| *zxid).rfind(|zxid| *zxid <= committed).unwrap_or(base);
        scene
            .rulebook
            .require(Rule::RecoveredCommits, applied == known, || format!("it applies {applied}, not {known}"));
        self.check_records(scene, report);
        if report.health != Health::Damaged {
            self.check_log_end(scene, report);
        }
        check_leftovers(scene, &recovery, report);
        self.mark.recovered(report.mark, self.health.is_some(), scene.now());
        (self.health, self.has_corrupt_data) = (Some(health), health == Health::Damaged);
        self.log.reset(last);
        self.log.epoch = epochs[1];
        self.mark.committed = self.mark.committed.max(applied);
        self.snapshots.recovered(scene, scan.records.len() as u64, report.snapshot.is_some());
        self.lineage.recovered(scene, &recovery, report);
    }

    fn check_records(&self, scene: &mut Scene<'_>, report: &Report) {
        let (written, mut state) = (self.files.state, report.state);
        // While the files show how far a damaged log went, each recovery finds the damage again.
        let shows_end = report.health == Health::Damaged && scene.peer.damaged_log_end().is_some();
        state.trust =
            written.filter(|old| shows_end && old.trust < Trust::Doubtful).map_or(state.trust, |old| old.trust);
        let is_right = written.is_some_and(|written| {
            State { ids: state.ids, ..written } == state && written.ids > state.ids + SESSION_ID_RESERVATION_MS
        });
        scene.rulebook.require(Rule::RecoveryRecords, is_right, || format!("it records {written:?}, not {state:?}"));
        scene.require_durable(Rule::RecoveryRecords, &state_file(), |bytes| State::read(bytes) == written, "starts");
        for (name, epoch) in [("acceptedEpoch", state.accepted), ("currentEpoch", state.current)] {
            if scene.is_member() {
                let (file, agrees) =
                    (FileName::new(Dir::Data, name), |bytes: &[u8]| formats::epoch(bytes) == Some(epoch));
                scene.require_durable(Rule::RecoveryRecords, &file, agrees, "reports an epoch");
            }
        }
        if let Some((zxid, file)) = report.snapshot.as_ref().filter(|_| report.health != Health::Damaged) {
            let is_durable = has_durable_snapshot(scene, *zxid);
            scene.rulebook.require(Rule::RecoveryRecords, is_durable, || format!("{} is not durable", file.name));
        }
    }

    fn check_log_end(&self, scene: &mut Scene<'_>, report: &Report) {
        let place = Place { zxid: report.scan.last, ..report.scan.end.unwrap_or_default() };
        let (mark, committed) = (self.mark.written.or(report.mark), report.mark.unwrap_or_default().committed);
        let is_at_end =
            |mark: Option<Mark>| mark.is_some_and(|mark| (mark.place, mark.committed) == (place, committed));
        scene.rulebook.require(Rule::RecoveryMarks, is_at_end(mark), || format!("it leaves {mark:?} at {place:?}"));
        if self.mark.written.is_some() {
            let file = FileName::new(Dir::Side, "watermark");
            scene.require_durable(Rule::RecoveryMarks, &file, |bytes| is_at_end(Mark::newest(bytes)), "starts");
        }
        if let Some(tear) = cut(report) {
            let length = scene.disk.durable_bytes(&log_file(tear.file)).map(<[u8]>::len);
            let mut logs = scene.disk.durable_names(Dir::Log).filter_map(formats::log_zxid);
            let is_cut = length == (tear.at > LOG_HEADER).then_some(tear.at) && logs.all(|first| first <= tear.file);
            scene.rulebook.require(Rule::RecoveryCuts, is_cut, || format!("recovery leaves {tear:?}"));
        }
    }
}

fn check_leftovers(scene: &mut Scene<'_>, recovery: &Recovery, report: &Report) {
    for file in &report.unreadable {
        let happened = || format!("recovery does not keep the unreadable {}", file.name);
        scene.rulebook.require(Rule::RecoveryTidies, recovery.kept.contains(file), happened);
    }
    let is_temporary = |file: &&FileName| {
        matches!(Kind::of(file), Kind::OwnSnapshot | Kind::IncomingSnapshot | Kind::IncomingLog)
            || (file.dir, &*file.name) == (Dir::Base, "initialize")
    };
    for file in recovery.image.lengths.keys().filter(is_temporary) {
        let is_removed = recovery.removed.contains(file);
        scene.rulebook.require(Rule::RecoveryTidies, is_removed, || format!("recovery leaves {}", file.name));
    }
}
