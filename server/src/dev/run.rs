//! Runs a command, a scenario or both against a throw-away ensemble, and tells the story afterwards.

use std::cell::Cell;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use quorate_support::exit::{Exit, SimExit};
use quorate_support::logging::{self, print_error};
use quorate_support::output::{print, print_line};
use quorate_support::text::json;
use rustix::process::Signal;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::Signals;
use tracing::warn;

use super::child::{UserCommand, exit_code_for_signal};
use super::cluster::{ClusterControl, is_settled};
use super::launch::{Launched, cannot_start, check_size, fail, launch};
use super::outcome::Outcome;
use super::plan::PORTS_PER_SERVER;
use super::player::{Player, too_few_faults};
use super::script::Playable;
use super::status::Status;
use super::watchdog::Watchdog;
use super::{CONNECT_VARIABLE, DIR_VARIABLE, control, ports};
use crate::args::Dev;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the servers may take to serve, at the start and again before the expectations are checked.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the command may take to exit after a signal, before it is killed.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
const REMOVAL_PAUSE: Duration = Duration::from_secs(1);
/// Without a scenario, how long after its last attempt a client is taken to be waiting for a connection, in ms.
const RECONNECT_MS: u64 = 3000;
/// The exit codes for a command that is out of time and for a failure of the wrapper itself, as in `timeout`.
const TIMED_OUT: u8 = 124;
pub(super) const SERVER_FAILED: u8 = 125;

/// A reason to end the run early.
#[derive(Clone, Copy)]
enum Interruption {
    Signal(i32),
    /// The servers have exited.
    Stopped(Exit),
    Timeout,
}

impl Interruption {
    fn exit_code(self) -> u8 {
        match self {
            Self::Signal(signal) => exit_code_for_signal(signal),
            Self::Stopped(Exit::Clean) => Exit::Unexpected.code(),
            Self::Stopped(exit) => exit.code(),
            Self::Timeout => TIMED_OUT,
        }
    }
}

/// The interruptions of all runs of this process.
pub(super) struct Interruptions {
    sender: Sender<Interruption>,
    receiver: Receiver<Interruption>,
    signal: Cell<Option<i32>>,
}

impl Interruptions {
    /// From now on, a signal does not end the process, so that it leads to a clean-up.
    pub(super) fn watch() -> Result<Self, Exit> {
        let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP, SIGQUIT]).map_err(cannot_start)?;
        let (sender, receiver) = channel();
        let copy = sender.clone();
        let forward = move || signals.forever().for_each(|signal| _ = copy.send(Interruption::Signal(signal)));
        thread::Builder::new().name("signals".into()).spawn(forward).map_err(cannot_start)?;
        Ok(Self { sender, receiver, signal: Cell::new(None) })
    }

    fn next(&self, timeout: Duration) -> Option<Interruption> {
        let interruption = self.receiver.recv_timeout(timeout).ok()?;
        if let Interruption::Signal(signal) = interruption {
            self.signal.set(Some(signal));
        }
        Some(interruption)
    }

    /// Returns the last signal that the process has received. Discards what is left of the previous run.
    pub(super) fn signal(&self) -> Option<i32> {
        while self.next(Duration::ZERO).is_some() {}
        self.signal.get()
    }
}

/// A private directory that is removed when this is dropped, or the process is killed.
pub(super) struct TempDir {
    pub(super) path: PathBuf,
    _watchdog: Watchdog,
}

impl TempDir {
    pub(super) fn new() -> Result<Self, Exit> {
        let (parent, mut number) = (std::env::temp_dir(), 0);
        loop {
            let path = parent.join(format!("quorate-dev-{}-{number}", std::process::id()));
            match DirBuilder::new().mode(0o700).create(&path) {
                Ok(()) => return Ok(Self { _watchdog: Watchdog::removing(&path), path }),
                Err(e) if e.kind() == ErrorKind::AlreadyExists => number += 1,
                Err(e) => {
                    return Err(fail(Exit::DataDir, format!("cannot create a directory in {}: {e}", parent.display())));
                }
            }
        }
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // The disk threads of a server that was just killed may still create a file.
        let remove = || fs::remove_dir_all(&self.path);
        let remove_again = |_| {
            thread::sleep(REMOVAL_PAUSE);
            remove()
        };
        if let Err(e) = remove().or_else(remove_again) {
            warn!("cannot remove {}: {e}", self.path.display());
        }
    }
}

/// Prints why the command line or a scenario is invalid.
pub(super) fn refuse(why: String) -> Exit {
    why.lines().for_each(|line| print_error(&line));
    Exit::Invalid
}

/// Returns the exit code of the process.
pub(super) fn run(options: &Dev) -> Result<u8, Exit> {
    let (mut options, as_json) = (options.clone(), options.json);
    check_size(&options).map_err(refuse)?;
    let script = Playable::load(&mut options).map_err(refuse)?;
    let outcome = match run_once(options, script, None, &Interruptions::watch()?) {
        Ok(outcome) => outcome,
        Err(code) => return Ok(code),
    };
    if as_json {
        print_line(&json(&outcome))
    } else {
        print(&outcome.text())
    }
    outcome.warnings.iter().for_each(|warning| print_error(&format!("warning: {warning}")));
    Ok(outcome.exit_code)
}

/// Starts an ensemble, runs the command and the scenario, and cleans up. If the command's `output` goes to a file, the
/// run prints only errors. The error is the exit code of a run that the ensemble or the command could not carry out.
pub(super) fn run_once(
    mut options: Dev,
    script: Option<Playable>,
    output: Option<File>,
    interruptions: &Interruptions,
) -> Result<Outcome, u8> {
    let temp_dir = (!options.given.dir).then(TempDir::new).transpose().map_err(Exit::code)?;
    // The fault API needs one more port.
    let ports = (options.servers + options.observers) * PORTS_PER_SERVER + 1;
    let claim = (!options.given.client_port).then(|| ports::claim(ports)).transpose();
    let claim = claim.map_err(|why| fail(Exit::Unexpected, why).code())?;
    options.dir = temp_dir.as_ref().map_or(options.dir, |dir| dir.path.clone());
    options.client_port = claim.as_ref().map_or(options.client_port, |claim| claim.first);

    let Launched { cluster, locks, .. } = launch(&options).map_err(Exit::code)?;
    let (servers, sender) = (cluster.stopper(), interruptions.sender.clone());
    let waiter = thread::spawn(move || _ = sender.send(Interruption::Stopped(cluster.wait(|| ()))));
    let outcome = Run { options: &options, servers: &servers, interruptions }.supervise(script, output);
    servers.stop();
    let _ = waiter.join();
    servers.proxy().stop();
    control::close(&options.dir);
    drop((locks, claim, temp_dir));
    // The story comes after the last log line.
    logging::flush();
    outcome
}

struct Run<'a> {
    options: &'a Dev,
    servers: &'a ClusterControl,
    interruptions: &'a Interruptions,
}

impl Run<'_> {
    fn wait_until(&self, mut condition: impl FnMut() -> bool) -> Result<(), Interruption> {
        while !condition() {
            if let Some(interruption) = self.interruptions.next(POLL_INTERVAL) {
                return Err(interruption);
            }
        }
        Ok(())
    }

    /// Waits for the running servers to serve, and returns whether they do.
    fn settle(&self) -> Result<bool, Interruption> {
        let (deadline, is_ready) = (Instant::now() + SETTLE_TIMEOUT, || is_settled(&self.servers.servers()));
        self.wait_until(|| is_ready() || Instant::now() > deadline).map(|()| is_ready())
    }

    fn supervise(&self, script: Option<Playable>, output: Option<File>) -> Result<Outcome, u8> {
        match self.settle() {
            Ok(true) => {}
            Ok(false) => {
                return Err(fail(Exit::Unexpected, "the ensemble did not start; --log-level info shows why").code());
            }
            Err(interruption) => return Err(interruption.exit_code()),
        }
        let status = Status::of(self.servers);
        let api = status.api.clone().unwrap_or_default();
        let is_quiet = output.is_some();
        if self.options.json && !is_quiet {
            print_line(&json(&status));
        } else if !is_quiet {
            print_error(&format!("quorate dev: {CONNECT_VARIABLE}={} QUORATE_DEV_API={api}", status.connect));
        }
        let dir = self.servers.site().map(|site| site.dir.clone()).unwrap_or_default();
        let environment: Vec<(&str, OsString)> = vec![
            (CONNECT_VARIABLE, status.connect.into()),
            ("QUORATE_DEV_API", api.into()),
            (DIR_VARIABLE, dir.into()),
        ];

        let timing = script.as_ref().map(|script| &script.source.scenario.spec.timing);
        // The simulator measures the outages of a scenario with the same value.
        self.servers.begin_story(timing.map_or(RECONNECT_MS, |timing| timing.session_ms[1].unsigned_abs()));
        let player = script.map(|script| Player::start(script, self.servers, self.options));
        let start = |(program, arguments)| UserCommand::start(program, arguments, environment, output);
        let mut command = match self.options.command.split_first().map(start).transpose() {
            Ok(command) => command,
            Err((why, code)) => {
                print_error(&why);
                player.map(Player::finish);
                return Err(code);
            }
        };
        let ended = self.wait_for_end(command.as_mut(), player.as_ref());
        let mut progress = player.map(Player::finish).unwrap_or_default();
        if let (Some(command), Err(interruption)) = (&mut command, ended) {
            self.interrupt(command, interruption);
        }
        if let (true, Err(interruption @ Interruption::Stopped(_))) = (is_quiet, ended) {
            print_error(&"quorate dev: the servers exited during the run, which is not a failure of the command");
            return Err(interruption.exit_code());
        }
        let command_exit_code = command.as_mut().and_then(UserCommand::exit_code);
        let too_few = self.options.min_faults.and_then(|min| too_few_faults(self.servers, min));
        progress.unmet_expectations.extend(too_few.map(|what| format!("--min-faults: {what}")));
        let (story, application) = (self.servers.journal().story(), self.servers.journal().application());
        let server_panics = self.servers.panics();
        let exit_code = match (ended, command_exit_code) {
            _ if server_panics > 0 => SERVER_FAILED,
            (Err(interruption), _) => interruption.exit_code(),
            (Ok(()), Some(code @ 1..)) => code,
            _ if !progress.unmet_expectations.is_empty() => SimExit::Unexpected as u8,
            _ => 0,
        };
        Ok(Outcome {
            exit_code,
            command_exit_code,
            timed_out: matches!(ended, Err(Interruption::Timeout)),
            seed: self.options.chaos,
            deterministic: false,
            lost_writes_known: story.knows_lost_writes(),
            warnings: command.and_then(|_| Outcome::untested(&application, &progress)).into_iter().collect(),
            story,
            application,
            server_panics,
            progress,
        })
    }

    /// The run ends with the command. After a successful one, a scenario with expectations is still played to its end.
    fn wait_for_end(&self, command: Option<&mut UserCommand>, player: Option<&Player>) -> Result<(), Interruption> {
        if let Some(command) = command {
            let deadline = self.options.timeout.map(|timeout| Instant::now() + timeout);
            self.wait_until(|| command.exit_code().is_some() || deadline.is_some_and(|time| Instant::now() > time))?;
            self.servers.journal().application_exited();
            command.exit_code().ok_or(Interruption::Timeout)?;
            let Some(player) = player.filter(|player| player.has_expectations() && command.exit_code() == Some(0))
            else {
                return Ok(());
            };
            if !player.is_over() && !self.options.json {
                print_error(&"quorate dev: playing the rest of the scenario, to check its expectations");
            }
            player.stop_waiting_for_client();
        }
        let Some(player) = player else { return Ok(()) };
        self.wait_until(|| player.is_over())?;
        self.settle()?;
        player.check_expectations();
        Ok(())
    }

    /// Ends the command. The servers keep running meanwhile, so that it can close its sessions.
    fn interrupt(&self, command: &mut UserCommand, interruption: Interruption) {
        match interruption {
            Interruption::Signal(signal) => command.forward(Signal::from_named_raw(signal).unwrap_or(Signal::TERM)),
            Interruption::Stopped(_) | Interruption::Timeout => command.send(Signal::TERM),
        }
        let deadline = Instant::now() + GRACE_PERIOD;
        let _second_signal = self.wait_until(|| command.exit_code().is_some() || Instant::now() > deadline);
        command.send(Signal::KILL);
        let _ = self.wait_until(|| command.exit_code().is_some());
    }
}
