//! The rules of recovery, the files and lineage (docs/protocol/storage.md, docs/recovery.md).
//!
//! An operation is judged when the server issues it. Its precondition must be durable by then, because an earlier
//! operation that is merely queued may still fail.

mod expected;
mod files;
mod history;
mod incoming_log;
mod lineage;
mod log;
mod recovery;
mod removal;
mod snapshots;
mod trial;
mod watermark;

use std::collections::VecDeque;

use quorate_core::Peer;
use quorate_core::error::DiskError;
use quorate_core::event::{Action, Dir, DiskOp, DiskReply, Event, FileName, Halt, Health, Input, Lane, Role};
use quorate_core::ids::{DiskOpId, Millis, Zxid};

use super::{Rulebook, Step, rules};
use crate::base::time::Micros;
use crate::check::trigger::{Exception, Exceptions};
use crate::disk::{SimDisk, formats};
use crate::spec::FaultKind;
use crate::world::World;
use crate::world::node::Node;

rules! { P7 Storage;
    RecoveryRefuses "recovery-refuses" "recovery fails exactly if an epoch is unknown or a standalone disk is damaged",
    RecoveryResumes "recovery-resumes" "recovery completes an installation or a resolution that is on record, and ends",
    RecoveredEnd "recovered-end" "recovery loads the newest valid snapshot, and the records that follow without a gap",
    RecoveredEpochs "recovered-epochs" "recovery reports the epochs that the state record and the epoch files give",
    RecoveredHealth "recovered-health" "recovery reports the health that the files and the watermark give",
    RecoveredCommits "recovered-commits" "recovery applies exactly the transactions that are known to be committed",
    RecoveryRecords "recovery-records" "recovery makes its findings and a new reservation of session ids durable",
    RecoveryMarks "recovery-marks" "recovery moves the watermark to the end of the log, unless the log is damaged",
    RecoveryCuts "recovery-cuts" "recovery cuts off a torn tail and nothing else, after it has recorded any doubt",
    RecoveryTidies "recovery-tidies" "recovery keeps unreadable files, and removes temporary ones and `initialize`",
    CrashSurvived "crash-survived" "a crash at any moment leaves the durable records, and no damage",
    HealthKept "health-kept" "a disk's health changes only by recovery, a completed sync or a refused truncation",
    DamagedAbstains "damaged-abstains" "a damaged server offers no history to a leader, and does not lead",
    GroupContents "group-contents" "a write to the log appends exactly the logged records that are not yet written",
    GroupSynced "group-synced" "a group of records is followed by an fsync, and in a new file by one of the directory",
    GroupReported "group-reported" "a group is reported as durable in the turn in which its last operation succeeds",
    GroupStarted "group-started" "logged records are written as soon as the disk has nothing else to do",
    LogRolled "log-rolled" "a log begins, under its first zxid, exactly after a reset, a snapshot or the size limit",
    LogAllocated "log-allocated" "a log file is extended before a write passes its end, and is closed without padding",
    EpochBeforeLog "epoch-before-log" "a transaction is stored only once its epoch is durable as current or intended",
    MarkExact "mark-exact" "the watermark names the last durable record, and only committed transactions as committed",
    MarkAlternates "mark-alternates" "the watermark never overwrites its newest synced slot",
    MarkTimely "mark-timely" "a changed watermark is written in 50 ms, and synced in a second on a fast disk, or at a stop",
    MarkLowered "mark-lowered" "the watermark is durably lowered before the records that it covers are removed",
    RenameSynced "rename-synced" "a file gets its final name only once its contents are synced",
    ChangeSynced "change-synced" "a rename, a removal or a truncation is followed by the fsync that makes it durable",
    FailureStops "failure-stops" "a failed operation stops the server exactly if the history or an epoch depends on it",
    EpochOrder "epoch-order" "an epoch file changes only with the state record, and currentEpoch only after it",
    Intent "intent" "an intent covers the log's epoch, and follows the record that an empty history is incomplete",
    StateChange "state-change" "epochs never fall, and the state record gains trust only through a completed sync",
    StateWritten "state-written" "the state record follows each completed sync, first snapshot and purge",
    InstallBegins "install-begins" "an installation is recorded with a durable snapshot and all files that it replaces",
    InstallKeeps "install-keeps" "a snapshot replaces a longer log only together with the transactions up to its end",
    InstallOrder "install-order" "an installation records, renames and removes in this order, and leaves no old file",
    TruncationExact "truncation-exact" "a truncation removes what follows its zxid and nothing else",
    NewestFirst "newest-first" "a truncation removes log files newest first, so that a crash leaves no gap",
    FilesKept "files-kept" "a sync keeps the files that it replaces exactly if the leader has not proved to have them",
    SnapshotComplete "snapshot-complete" "a snapshot has valid checksums, and is named by its last transaction",
    SnapshotAfterLog "snapshot-after-log" "a snapshot gets its name only once the log has its transactions durably",
    SnapshotDue "snapshot-due" "a serving server starts a snapshot once its log has passed the largest threshold",
    SnapshotEarly "snapshot-early" "an unrequested snapshot waits for the smallest threshold, and 10 s after a failure",
    PurgeSafe "purge-safe" "a purge removes only what precedes the retained number of snapshots that it has read back",
    PurgeComplete "purge-complete" "a purge removes every older file that no learner is reading",
    PurgeWaits "purge-waits" "a purge removes nothing while the disk is damaged or a snapshot is being received",
    LineageExact "lineage-exact" "a server's lineage is that of its history, in memory, on disk and on the wire",
    LineageStored "lineage-stored" "the lineage of a snapshot of committed state is stored with it",
    LineageAnswers "lineage-answers" "a lineage answers as specified for positions at and around its epochs' ends",
    Claim "claim" "a learner claims its last logged transaction, and the last that it knows to be committed",
    Verdict "verdict" "a leader's verdict on a claim follows from its lineage, its checksums and its branches",
    Provenance "provenance" "the stored identity and branches are those that recovery or the leader gave",
}

/// The part that a file has in the rules.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Log,
    Snapshot,
    OwnSnapshot,
    IncomingSnapshot,
    IncomingLog,
    State,
    Watermark,
    Lineage,
    Provenance,
    /// A file whose removal need not be durable.
    Marker,
    Other,
}

impl Kind {
    /// Classifies a file. A temporary file has the kind of the file that it becomes, except for snapshots.
    fn of(file: &FileName) -> Self {
        match (file.dir, &*file.name) {
            (Dir::Log, name) if formats::incoming_log_zxid(name).is_some() => Self::IncomingLog,
            (Dir::Log, _) => Self::Log,
            (Dir::Side, "watermark") => Self::Watermark,
            (Dir::Side, "state" | "state.tmp") => Self::State,
            (Dir::Side, "lineage" | "lineage.tmp") => Self::Lineage,
            (Dir::Side, "lineage-provenance" | "lineage-provenance.tmp") => Self::Provenance,
            (Dir::Base, _) => Self::Marker,
            (Dir::Data, "own-snapshot.tmp") => Self::OwnSnapshot,
            (Dir::Data, "incoming-snapshot.tmp") => Self::IncomingSnapshot,
            (Dir::Data, name) if name.starts_with("snapshot.") => Self::Snapshot,
            _ => Self::Other,
        }
    }
}

fn file_of(op: &DiskOp) -> Option<&FileName> {
    match op {
        DiskOp::Create(file)
        | DiskOp::WriteAt(file, ..)
        | DiskOp::Extend(file, _)
        | DiskOp::Truncate(file, _)
        | DiskOp::Fsync(file)
        | DiskOp::Rename(file, _)
        | DiskOp::Unlink(file)
        | DiskOp::ReadRange(file, ..)
        | DiskOp::Evict(file)
        | DiskOp::Preserve { file, .. } => Some(file),
        DiskOp::FsyncDir(_) | DiskOp::List(_) => None,
    }
}

fn changes_epoch_file(op: &DiskOp) -> bool {
    let is_epoch = |file: &FileName| ["acceptedEpoch", "currentEpoch"].iter().any(|name| file.name.starts_with(name));
    !matches!(op, DiskOp::ReadRange(..) | DiskOp::Evict(_)) && file_of(op).is_some_and(is_epoch)
}

/// An operation whose result the server has not received yet.
#[derive(Debug)]
struct Pending {
    ticket: DiskOpId,
    op: DiskOp,
    issued_at: Millis,
    /// Whether a failure must stop the server, or must not. The same operation can have purposes of both kinds.
    is_vital: Option<bool>,
    /// Whether it writes an epoch file. The log lane waits for such an operation on the bulk lane.
    writes_epoch: bool,
}

/// What the rules see during one step.
struct Scene<'a> {
    node: &'a Node,
    time: Micros,
    disk: &'a SimDisk,
    peer: &'a Peer,
    rulebook: &'a mut Rulebook,
}

impl<'a> Scene<'a> {
    fn now(&self) -> Millis {
        self.node.clock.now(self.time).mono_ms
    }

    fn is_member(&self) -> bool {
        self.peer.config().ensemble.is_some()
    }

    /// Triggers `rule` unless a fault has damaged the file. `holds` judges what a power loss would leave of it.
    fn require_durable(&mut self, rule: Rule, file: &FileName, holds: impl FnOnce(&[u8]) -> bool, what: &str) {
        if !self.disk.is_damaged(file) {
            let holds = holds(self.disk.durable_bytes(file).unwrap_or_default());
            self.rulebook
                .require(rule, holds, || format!("the server {what}, but {} does not say so durably", file.name));
        }
    }

    /// Returns the zxids of the log files.
    fn logs(&self) -> impl Iterator<Item = Zxid> + use<'a> {
        self.disk.names(Dir::Log).filter_map(formats::log_zxid)
    }

    /// Returns the zxid and the name of each snapshot.
    fn snapshots(&self) -> impl Iterator<Item = (Zxid, &'a str)> + use<'a> {
        self.disk.names(Dir::Data).filter_map(|name| Some((formats::snapshot_zxid(name)?, name)))
    }
}

/// Returns whether a standalone server has found damage, and waits.
fn awaits_files(peer: &Peer) -> bool {
    peer.election().is_none() && peer.role() == Role::Recovering && peer.next_deadline().is_some()
}

fn log_file(first: Zxid) -> FileName {
    FileName::new(Dir::Log, &format!("log.{:x}", first.0))
}

fn state_file() -> FileName {
    FileName::new(Dir::Side, "state")
}

/// What the rules remember about one process.
#[derive(Debug, Default)]
struct Shadow {
    /// The operations in flight on the log lane, and on the bulk lane.
    lanes: [VecDeque<Pending>; 2],
    /// Whether the operations that have failed in this turn must stop the server, and whether they may.
    must_halt: bool,
    may_halt: bool,
    /// The recovery in progress.
    recovery: Option<Box<recovery::Recovery>>,
    /// Whether the previous pass of recovery has carried out an operator's resolution.
    has_resolved: bool,
    health: Option<Health>,
    /// Whether the corrupt data that recovery has found is still there.
    has_corrupt_data: bool,
    /// Whether the process has lost files or has begun a repair. The rules describe neither.
    is_suspended: bool,
    /// The zxid of the TRUNC that the server is carrying out.
    truncation: Option<Zxid>,
    /// The first operation on the snapshot that the server is receiving or installing.
    receiving: Option<DiskOpId>,
    incoming_log: incoming_log::IncomingLog,
    files: files::Files,
    log: log::Log,
    mark: watermark::Watermark,
    snapshots: snapshots::Snapshots,
    purge: removal::Purge,
    lineage: lineage::Lineages,
}

impl Shadow {
    fn acts(&mut self, scene: &mut Scene<'_>, action: &Action) {
        match action {
            Action::Disk { lane, ticket, op } => self.issued(scene, *lane, *ticket, op),
            Action::Event(event) => self.on_event(scene, event),
            Action::Halt(halt) => self.halts(scene, halt),
            _ => {}
        }
    }

    fn issued(&mut self, scene: &mut Scene<'_>, lane: Lane, ticket: DiskOpId, op: &DiskOp) {
        let kind = file_of(op).map_or(Kind::Other, Kind::of);
        let subject = if matches!(op, DiskOp::FsyncDir(Dir::Data)) { self.previous(lane) } else { Some(op) };
        let writes_epoch = subject.is_some_and(changes_epoch_file);
        let is_vital = if writes_epoch { Some(true) } else { self.is_vital(lane, op, kind) };
        if *op == DiskOp::List(Dir::Data) {
            self.begin_recovery(ticket);
        }
        if let Some(recovery) = &mut self.recovery {
            recovery.issued(op);
        }
        self.note_sync(lane, op, kind);
        match (op, kind) {
            (DiskOp::Unlink(file), Kind::Log | Kind::Snapshot) if lane == Lane::Bulk => self.purges(scene, file),
            (DiskOp::FsyncDir(Dir::Log), _) if lane == Lane::Bulk => self.ends_purge(scene),
            (DiskOp::Unlink(file), Kind::Log | Kind::Snapshot) => self.removes(scene, file, 0),
            (DiskOp::Truncate(file, at), _) if !self.is_ending_log(op) => self.removes(scene, file, *at as usize),
            (DiskOp::Preserve { file, .. }, _) if lane == Lane::Log => self.preserves(scene, file),
            (DiskOp::FsyncDir(Dir::Log), _) | (_, Kind::Log) if self.recovery.is_none() => {
                self.writes_log(scene, ticket, op);
            }
            (DiskOp::Rename(from, to), _) => self.renames(scene, lane, from, to),
            (DiskOp::WriteAt(file, _, bytes), Kind::IncomingLog) => self.incoming_log.written(file, bytes),
            (_, Kind::Watermark) => self.writes_mark(scene, op),
            (DiskOp::WriteAt(_, _, bytes), Kind::State) => self.writes_state(scene, bytes),
            (DiskOp::WriteAt(_, _, bytes), Kind::Lineage) => self.writes_lineage(scene, bytes),
            (DiskOp::WriteAt(_, _, bytes), Kind::Provenance) => self.writes_provenance(scene, bytes),
            (DiskOp::Create(_), Kind::OwnSnapshot) => self.begins_snapshot(scene, ticket),
            (DiskOp::Unlink(_), Kind::OwnSnapshot) => self.snapshots.abandoned(),
            (DiskOp::Create(_), Kind::IncomingSnapshot) => self.receiving = Some(ticket),
            (DiskOp::Unlink(_), Kind::IncomingSnapshot) => self.receiving = None,
            _ => {}
        }
        self.lanes[usize::from(lane == Lane::Bulk)].push_back(Pending {
            issued_at: scene.now(),
            ticket,
            op: op.clone(),
            is_vital,
            writes_epoch,
        });
    }

    /// Returns the operation that was issued last on a lane, if it is in flight.
    fn previous(&self, lane: Lane) -> Option<&DiskOp> {
        self.lanes[usize::from(lane == Lane::Bulk)].back().map(|pending| &pending.op)
    }

    /// Returns whether the server is free to start something on the log lane.
    fn is_log_lane_free(&self) -> bool {
        self.lanes[0].is_empty() && !self.lanes[1].iter().any(|pending| pending.writes_epoch)
    }

    fn is_vital(&self, lane: Lane, op: &DiskOp, kind: Kind) -> Option<bool> {
        match (op, kind) {
            (DiskOp::List(dir), _) => (*dir != Dir::Log).then_some(true),
            (DiskOp::Create(_) | DiskOp::WriteAt(..) | DiskOp::Fsync(_), Kind::IncomingSnapshot) => Some(true),
            _ if lane == Lane::Bulk || self.is_ending_log(op) => Some(false),
            (DiskOp::Extend(..), _) | (_, Kind::Lineage | Kind::Provenance) => Some(false),
            (DiskOp::FsyncDir(Dir::Side), _) => {
                let is_optional = |file| matches!(Kind::of(file), Kind::Lineage | Kind::Provenance);
                matches!(self.previous(lane), Some(DiskOp::Rename(file, _)) if !is_optional(file)).then_some(true)
            }
            (_, Kind::Watermark | Kind::Marker) => (!self.may_lower_mark()).then_some(false),
            _ => Some(true),
        }
    }

    fn completed(&mut self, scene: &mut Scene<'_>, ticket: DiskOpId, result: &Result<DiskReply, DiskError>) {
        let Some(lane) = self.lanes.iter().position(|lane| lane.front().is_some_and(|next| next.ticket == ticket))
        else {
            return;
        };
        let Some(Pending { op, is_vital, issued_at, .. }) = self.lanes[lane].pop_front() else { return };
        if matches!(&op, DiskOp::Fsync(file) if Kind::of(file) == Kind::Watermark) {
            self.mark.sync_completed(issued_at, scene.now());
        }
        if let Some(recovery) = &mut self.recovery {
            recovery.completed(ticket, &op, result);
        }
        match (&op, result) {
            (DiskOp::ReadRange(file, at, length), Ok(DiskReply::Data(bytes))) => {
                self.purge.read(scene, file, [*at, *length], bytes)
            }
            (DiskOp::Evict(file), Ok(_)) => self.purge.has_other_reads |= formats::snapshot_zxid(&file.name).is_some(),
            (_, Ok(_)) => self.mark.is_dirty |= self.log.succeeded(ticket),
            (DiskOp::Unlink(_) | DiskOp::Preserve { .. } | DiskOp::List(_), Err(DiskError::NotFound)) => {}
            (_, Err(_)) => {
                let kind = file_of(&op).map_or(Kind::Other, Kind::of);
                let is_abandoned =
                    lane == 1 && kind == Kind::IncomingSnapshot && self.receiving.is_none_or(|first| ticket < first);
                let is_vital = if is_abandoned { Some(false) } else { is_vital };
                self.must_halt |= is_vital == Some(true);
                self.may_halt |= is_vital != Some(false);
                self.mark.is_broken |= kind == Kind::Watermark || op == DiskOp::FsyncDir(Dir::Side);
                if lane == 1 {
                    self.purge.failed(&op);
                    self.snapshots.failed(scene, ticket, &op, kind);
                }
            }
        }
    }

    fn on_event(&mut self, scene: &mut Scene<'_>, event: &Event) {
        self.snapshots.on_event(scene, event);
        if let Event::Proposed { zxid, record, .. } = event {
            self.lineage.note_record(*zxid, record);
        }
        match *event {
            Event::Recovered { last_logged, applied, accepted_epoch, current_epoch, health } => {
                self.recovered(scene, [last_logged, applied], [accepted_epoch, current_epoch], health);
            }
            Event::TreeReplaced { digest, .. } if self.recovery.is_some() => {
                self.recovery.iter_mut().for_each(|recovery| recovery.digest = digest);
            }
            Event::DigestMismatch { .. } => self.lineage.has_diverged = true,
            Event::Error(ref why) if awaits_files(scene.peer) => self.refuses_to_start(scene, why),
            _ if self.recovery.is_some() => {}
            Event::Logged { zxid, .. } if self.has_unreported_log() => self.reports_installed(scene, zxid),
            Event::Durable(zxid) if self.has_unreported_log() => self.reports_installed_end(scene, zxid),
            Event::Logged { zxid, .. } => {
                self.log.logged(zxid);
                self.lineage.logged(zxid);
            }
            Event::Durable(zxid) => self.reports_durable(scene, zxid),
            Event::Applied { zxid, .. } => {
                self.mark.applied(zxid);
                self.lineage.applied(zxid);
            }
            Event::EpochCurrent(epoch) => {
                self.log.epoch = self.log.epoch.max(epoch);
                self.health = self.health.map(|health| if health == Health::Empty { Health::Intact } else { health });
            }
            Event::SnapshotTaken { .. } => self.files.has_snapshot = true,
            _ => {
                self.on_sync_event(scene, event);
                self.on_lineage_event(scene, event);
            }
        }
    }

    fn on_sync_event(&mut self, scene: &mut Scene<'_>, event: &Event) {
        match *event {
            Event::Truncated(to) => self.truncated(scene, to),
            Event::ElectionStarted { .. } => self.truncation = None,
            Event::Established { .. } | Event::NewLeaderAcked { .. } => {
                if matches!(event, Event::Established { .. }) {
                    let may_lead = self.health != Some(Health::Damaged);
                    scene
                        .rulebook
                        .require(Rule::DamagedAbstains, may_lead, || "a damaged server begins to lead".into());
                }
                (self.health, self.files.has_synced) = (Some(Health::Intact), true);
            }
            _ => {}
        }
    }

    fn halts(&mut self, scene: &mut Scene<'_>, halt: &Halt) {
        match halt {
            Halt::Disk(why) => scene.rulebook.require(Rule::FailureStops, self.may_halt, || format!("it stops: {why}")),
            Halt::BadData(why) => self.refuses_to_start(scene, why),
            Halt::Shutdown => self.check_last_mark(scene),
        }
    }

    fn ends_turn(&mut self, scene: &mut Scene<'_>) {
        if std::mem::take(&mut self.may_halt) {
            let has_ignored = std::mem::take(&mut self.must_halt);
            scene.rulebook.require(Rule::FailureStops, !has_ignored, || "the server continues after a failure".into());
        }
        self.check_syncs(scene);
        if self.recovery.is_none() {
            self.check_log(scene);
            self.check_mark(scene);
            self.check_state(scene);
            self.snapshots.check_due(scene);
        }
    }
}

/// What the rules of this area remember.
#[derive(Debug)]
pub(super) struct Monitor {
    shadows: Vec<Shadow>,
    /// They begin when the first server starts.
    trials: Option<trial::Trials>,
    /// The number of the run's first faults that leave the bytes on connections as they are.
    harmless_faults: usize,
}

impl Monitor {
    pub(super) fn new(servers: usize) -> Self {
        Self { shadows: (0..servers).map(|_| Shadow::default()).collect(), trials: None, harmless_faults: 0 }
    }

    /// Returns whether a server reads the packets that the monitor does, which changed bytes can prevent.
    fn trusts_packets(&mut self, world: &World<'_>) -> bool {
        let changes_bytes = [FaultKind::Lose, FaultKind::Duplicate, FaultKind::Replay, FaultKind::Corrupt];
        let new = world.faults.injected.iter().skip(self.harmless_faults);
        self.harmless_faults += new.take_while(|fault| !changes_bytes.contains(&fault.kind)).count();
        self.harmless_faults == world.faults.injected.len()
    }

    pub(super) fn observe(
        &mut self,
        world: &World<'_>,
        n: usize,
        step: &Step<'_>,
        exceptions: &Exceptions,
        rulebook: &mut Rulebook,
    ) {
        if world.relaxations.outside_fault_model && !self.trusts_packets(world) {
            return;
        }
        let (shadow, node) = (&mut self.shadows[n], &world.nodes[n]);
        let Some(peer) = node.server() else { return };
        let is_repairing = node.is_repairing() || node.ground_truth.lost_files_at.is_some();
        let cause = if node.ground_truth.damage_count > 0 { Exception::CorruptDisk } else { Exception::FailedDisk };
        shadow.is_suspended = shadow.is_suspended || exceptions.allow(cause, is_repairing);
        if shadow.is_suspended && !matches!(step, Step::Started) {
            return;
        }
        let scene = &mut Scene { node, time: world.now, disk: &node.disk, peer, rulebook };
        match step {
            Step::Started => {
                *shadow = Shadow::default();
                if self.trials.is_none() {
                    self.trials = Some(trial::Trials::new(world.spec.seed));
                }
            }
            Step::Input(Input::Disk { ticket, result }) => {
                shadow.completed(scene, *ticket, result);
                self.trials.iter_mut().for_each(|trials| trials.consider(shadow, scene));
            }
            Step::Input(Input::Tick) => shadow.mark.has_ticked = true,
            Step::Input(Input::Admin(_)) => shadow.snapshots.may_be_requested = true,
            Step::Action(action, _) => shadow.acts(scene, action),
            Step::Received(link, packet) => {
                shadow.incoming_log.received(*link, packet);
                shadow.received(scene, *link, packet);
            }
            Step::Sent(link, packet) => shadow.sent(scene, *link, packet),
            Step::TurnEnded => shadow.ends_turn(scene),
            _ => {}
        }
    }
}
