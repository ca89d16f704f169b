//! Runs `quorate backup` beside the ensemble, and checks U9: the backup holds only committed transactions, and every
//! point that it has reported restores the model's tree for as long as retention should keep it.
//!
//! The backup is the core's own [`Job`](quorate_core::backup::Job). It only reads the servers, and has its own random
//! stream, so it does not change the run. Its processes are killed, paused and run twice, its destination fails and
//! loses files, and its clock steps.

mod audit;
mod foreign;
mod process;
mod restore;
mod store;

use quorate_core::backup::{Contents, Error, ErrorKind, Point, Settings, prune};
use quorate_core::config::TtlForms;
use quorate_core::ids::{Millis, Now, Zxid};
use quorate_core::peer::Peer;

use self::audit::{Audit, PRUNE};
use self::process::{Outcome, Process, Server};
use self::store::SimStore;
use super::case::Case;
use super::proposals::{ProposalTree, ROOT};
use super::trigger::Triggers;
use super::{BrokenInvariant, Checked, broken};
use crate::base::clock::WALL_START_MS;
use crate::base::rng::{Purpose, Stream};
use crate::disk::SimDisk;
use crate::spec::RunSpec;

/// The most snapshots that the servers give out. Each costs time in proportion to the tree.
const SNAPSHOTS_MAX: u32 = 7;
/// The largest difference between two clocks that agree, in ms.
const CLOCK_TOLERANCE_MS: Millis = 50;
/// The longest step of the clock, in ms. A backup believes one that lasts twice as long.
const STEP_MAX_MS: u64 = 1000;
const HOUR_MS: u64 = 3_600_000;
/// The length of a run for which the periods are chosen, in ms. They are up to four times shorter in a shorter run.
const USUAL_RUN_MS: Millis = 16_000;
/// The share of runs that have a backup, per thousand, and the most turns that it takes in one.
const BACKUP_PERMILLE: u64 = 600;
const TURNS_MAX: u32 = 400;

/// The one time that a clock is wrong.
#[derive(Clone, Copy, Debug)]
struct ClockFault {
    until: Millis,
    offset: Millis,
    /// Whether the servers report the same wrong time, as when they share a machine with the backup.
    affects_servers: bool,
    /// Two processes in a row that see only the wrong time must believe it, so at most one starts.
    has_started_process: bool,
}

/// The simulated backup processes and their destination.
#[derive(Clone, Debug)]
pub(super) struct Backup {
    random: Stream,
    store: SimStore,
    /// The settings that all processes share.
    settings: Settings,
    /// The factor by which all periods are shortened.
    pace: Millis,
    turns_left: u32,
    processes: Vec<Process>,
    /// Whether a server's lineage has lacked the proof that it has the backup's history.
    has_lacked_proof: bool,
    /// The true time since the start of the run.
    pub(super) time_ms: Millis,
    clock_fault: Option<ClockFault>,
    /// Whether files may be lost in this run.
    loses_files: bool,
    snapshots: u32,
    /// Each point that a process has reported as restorable, with the true time of the report.
    reported: Vec<(Point, Millis)>,
    ttl_forms: TtlForms,
    /// The first violation. It is reported at the end, because any other violation would be closer to the cause.
    violation: Option<BrokenInvariant>,
    pub(super) restores: u64,
    pub(super) cases: Triggers,
}

fn fails<T>(what: &str, why: impl Into<String>) -> Result<T, BrokenInvariant> {
    broken("U9", format!("the backup {what}"), why.into())
}

fn covers(contents: &Contents, zxid: Zxid) -> bool {
    contents.catalog().chains.iter().any(|chain| (chain.first().zxid..=chain.last).contains(&zxid))
}

/// Chooses settings under which a run of some seconds reaches every rule.
fn settings(random: &mut Stream, pace: Millis) -> Settings {
    let mut settings = Settings::default();
    settings.interval_ms = random.between(50, 400) as Millis / pace;
    settings.snapshot_every_ms = Some(random.log_between(300, 5000) as Millis / pace);
    settings.keep = random.permille(400).then(|| random.between(1, 3) as usize);
    settings.keep_for_ms = random.permille(600).then(|| random.log_between(500, 30_000) as Millis / pace / pace);
    let tuning = &mut settings.tuning;
    [tuning.retry_timeout_ms, tuning.gap_interval_ms, tuning.reader_grace_ms] = [2000, 500, 500].map(|ms| ms / pace);
    [tuning.idle_interval_ms, tuning.chore_interval_ms, tuning.read_interval_ms] = [400, 600, 5000].map(|ms| ms / pace);
    (tuning.retry_pause_ms, tuning.lease_ms) = ([20 / pace, 100 / pace], [300 / pace, 900 / pace]);
    (tuning.clock_tolerance_ms, tuning.clock_window_ms) = (CLOCK_TOLERANCE_MS, 2 * STEP_MAX_MS as Millis / pace);
    let bytes = 8192 / pace as usize;
    (tuning.segment_bytes, tuning.object_bytes, tuning.parts_max, tuning.index_segments) = (bytes, bytes, 3, 4);
    settings
}

impl Backup {
    pub(super) fn new(spec: &RunSpec) -> Self {
        let seed = spec.seed;
        let run_ms = spec.timing.fault_ticks.saturating_mul(spec.timing.tick_ms).max(1);
        let pace = (USUAL_RUN_MS / run_ms).clamp(1, 4);
        let mut random = Stream::new(seed, Purpose::Backup, 0);
        let mut settings = settings(&mut random, pace);
        settings.servers = (1..=spec.servers()).map(|n| format!("s{n}")).collect();
        let turns_left = u32::from(random.permille(BACKUP_PERMILLE)) * TURNS_MAX;
        Self {
            store: SimStore::new(Stream::new(seed, Purpose::Backup, 1), Audit::new(&settings)),
            pace,
            turns_left,
            has_lacked_proof: false,
            loses_files: random.permille(200),
            random,
            settings,
            processes: Vec::new(),
            time_ms: 0,
            clock_fault: None,
            snapshots: 0,
            reported: Vec::new(),
            ttl_forms: TtlForms::Extended,
            violation: None,
            restores: 0,
            cases: Triggers::default(),
        }
    }

    fn active_clock_fault(&mut self) -> Option<&mut ClockFault> {
        self.clock_fault.as_mut().filter(|fault| self.time_ms < fault.until)
    }

    /// Returns the time of the backup's clock, and the wall time of the servers.
    fn clocks(&mut self) -> (Now, Millis) {
        let wall = WALL_START_MS + self.time_ms;
        let fault = self.active_clock_fault().map(|fault| (fault.offset, fault.affects_servers));
        let (offset, affects_servers) = fault.unwrap_or_default();
        (Now { mono_ms: self.time_ms, wall_ms: wall + offset }, if affects_servers { wall + offset } else { wall })
    }

    /// Gives the backup's processes a turn, in which they can read from server `n`.
    pub(super) fn visit(&mut self, proposals: &ProposalTree, n: usize, peer: &Peer, disk: &SimDisk) {
        if self.turns_left > 0 && self.violation.is_none() && self.random.permille(500) {
            self.turns_left -= 1;
            (self.ttl_forms, self.settings.mutants) = (peer.tree().ttl_forms(), peer.config().mutants);
            self.inject_fault();
            let (now, wall_ms) = self.clocks();
            let drops_frame = self.random.permille(15);
            self.violation = self.take_turn(now, &Server { proposals, n, peer, disk, wall_ms, drops_frame }).err();
        }
    }

    fn inject_fault(&mut self) {
        let (time, victim) = (self.time_ms, self.random.index(self.processes.len().max(1)));
        match self.random.below(250) {
            0 if victim < self.processes.len() => _ = self.processes.swap_remove(victim),
            1 | 2 if victim < self.processes.len() => {
                self.processes[victim].paused_until = time + self.random.log_between(100, 3000) as Millis / self.pace;
            }
            // A directory's lock refuses a second process.
            3 | 4 if self.processes.len() == 1 && !self.store.has_lock() => self.start_process(),
            5 => self.store.begin_outage(time + self.random.log_between(50, 2000) as Millis / self.pace),
            // A single run cannot notice what is lost between its last check and its exit.
            6..9 if self.loses_files && self.processes.iter().all(|process| process.follows) => self.store.lose_file(),
            // A step can do the most harm once there is a history to remove.
            9..17 if self.clock_fault.is_none() && !self.reported.is_empty() && self.snapshots > 1 => {
                let size = self.random.log_between(HOUR_MS, 10_000 * HOUR_MS) as Millis;
                self.clock_fault = Some(ClockFault {
                    until: time + self.random.between(100, STEP_MAX_MS) as Millis / self.pace,
                    offset: if self.random.permille(700) { size } else { -size },
                    affects_servers: self.random.permille(700),
                    has_started_process: false,
                });
            }
            _ if self.processes.is_empty() && self.random.permille(300) => self.start_process(),
            _ => {}
        }
    }

    fn start_process(&mut self) {
        if self.active_clock_fault().is_some_and(|fault| std::mem::replace(&mut fault.has_started_process, true)) {
            return;
        }
        let (mut settings, (now, _)) = (self.settings.clone(), self.clocks());
        settings.writer_id = self.random.any();
        if self.random.permille(80) && (self.processes.is_empty() || !self.store.has_lock()) {
            settings.writer_name = PRUNE.into();
            // The checks of the store and of the reported points judge its result.
            let version = self.store.version();
            let _ = prune(&self.store, &settings, now, false, &mut Vec::new());
            self.cases.reach_if(Case::BackupPrunesInSteps, self.store.version() > version + 1);
            return;
        }
        (settings.follow, settings.snapshot) = (self.random.permille(500), self.random.permille(100));
        self.processes.push(Process::new(settings, now, &self.store));
    }

    fn take_turn(&mut self, now: Now, server: &Server<'_>) -> Checked {
        server.check_status()?;
        self.store.advance(self.time_ms);
        self.has_lacked_proof |= !server.can_prove(self.processes.iter().filter_map(Process::position));
        self.store.audit(|audit, _| audit.may_have_gap |= self.settings.new_history);
        for mut process in std::mem::take(&mut self.processes) {
            let (mut is_alive, snapshots) = (true, self.snapshots);
            while let Some(outcome) = process.run(now, server, &self.store, &mut self.random, &mut self.snapshots)? {
                match outcome {
                    Outcome::Reported(point) => {
                        self.check_report(point)?;
                        self.check_progress(&process, point)?;
                    }
                    Outcome::Exited(result) => {
                        result.map_or_else(|error| self.check_failure(&error), |_| Ok(()))?;
                        is_alive = false;
                        break;
                    }
                }
            }
            let is_repeated = self.snapshots > snapshots && process.unlisted_snapshots > 0 && !process.follows;
            self.cases.reach_if(Case::BackupRepeatsSnapshot, is_repeated && process.has_listed_snapshot());
            self.processes.extend(is_alive.then_some(process));
        }
        for (after, zxid) in self.store.audit(|audit, _| std::mem::take(&mut audit.epoch_changes)).unwrap_or_default() {
            let parent = server.proposals.find(zxid, ROOT).map(|at| server.proposals.entry(at).parent);
            // A snapshot from ZooKeeper may be named after the start of an epoch.
            if after.counter() > 0 && parent.map(|parent| server.proposals.zxid(parent)) != Some(after) {
                return fails(&format!("lists {zxid} after {after}"), "the committed history has others in between");
            }
        }
        self.store.check()?.map_or(Ok(()), |contents| self.check_retention(&contents))
    }

    /// Checks that a point which has just been reported is listed, and that the files of the newest one are intact.
    fn check_report(&mut self, point: Point) -> Checked {
        self.reported.push((point, self.time_ms));
        let (store, what) = (self.store.without_faults(), format!("reports {}", point.zxid));
        let contents = Contents::open(&store).or_else(|error| fails(&what, error.message))?;
        let (catalog, lost) = (contents.catalog(), self.store.lost());
        let Some(newest) = catalog.snapshots().next_back() else { return fails(&what, "it has no snapshot") };
        let segments = catalog.segments_between(newest.zxid, point.zxid).iter().map(|segment| &segment.file);
        match segments.chain([&newest.file]).find(|file| lost.contains(&file.name)) {
            Some(file) => fails(&what, format!("that needs {}, which is damaged", file.name)),
            None if catalog.chains.iter().all(|chain| chain.last < point.zxid) => fails(&what, "it ends earlier"),
            None => Ok(()),
        }
    }

    /// Checks that a process which reports success has done what it was started for.
    fn check_progress(&self, process: &Process, point: Point) -> Checked {
        let is_steady = self.clock_fault.is_none();
        if let Some(goal) = process.goal.filter(|_| !process.is_stopped)
            && (point.zxid < goal.zxid || (is_steady && point.time < goal.time))
        {
            return fails(&format!("reports {point:?}"), format!("its feed began at {goal:?}"));
        }
        if process.follows || self.store.has_lost_file() {
            return Ok(());
        }
        let outdated = process.outdated_snapshot.filter(|_| is_steady);
        self.store.audit(|audit, view| audit.check_finished(outdated, view)).unwrap_or(Ok(()))
    }

    /// Returns the reported points that retention must keep. A count of snapshots promises no particular point.
    fn promised(&self) -> Vec<Zxid> {
        let since = match (self.settings.keep_for_ms, self.settings.keep) {
            (Some(age), _) => self.time_ms - age + CLOCK_TOLERANCE_MS,
            (None, Some(_)) => Millis::MAX,
            (None, None) => 0,
        };
        self.reported.iter().filter(|(_, at)| *at >= since).map(|(point, _)| point.zxid).collect()
    }

    /// Checks that the backup lists every point that it must keep. Only after the loss of an index does a
    /// writer rebuild the catalog, which then has just the points that the other files can prove.
    fn check_retention(&self, contents: &Contents) -> Checked {
        match self.promised().into_iter().find(|zxid| !covers(contents, *zxid)) {
            Some(zxid) if !self.store.has_lost_index() => {
                fails(&format!("no longer has {zxid}"), "it reported that point, and retention should keep it")
            }
            _ => Ok(()),
        }
    }

    fn check_failure(&mut self, error: &Error) -> Checked {
        match error.kind {
            ErrorKind::Diverged => {
                let what = format!("refuses a server ({})", error.message);
                fails(&what, "committed histories cannot diverge within the fault model")
            }
            ErrorKind::NotABackup => fails("refuses its own destination", &*error.message),
            ErrorKind::Damaged if !self.store.has_lost_file() => {
                fails("reports damage where there is none", &*error.message)
            }
            ErrorKind::Unproved if !self.has_lacked_proof && !self.store.has_lost_index() => {
                fails("refuses a server", "the lineages prove that it has the backup's history")
            }
            // A server whose history began with a snapshot of unknown origin may lack the proof. The operator has it.
            ErrorKind::Unproved => {
                self.settings.new_history = true;
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
