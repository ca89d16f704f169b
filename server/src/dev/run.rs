//! Runs a command, a scenario or both against a throw-away ensemble, and tells the story afterwards.

use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use quorate_sim::report::story::{Story, duration_text};
use quorate_support::exit::{Exit, SimExit};
use quorate_support::logging::{self, print_error};
use quorate_support::output::{print, print_line};
use quorate_support::text::{count, escape_controls, json, name};
use rustix::process::Signal;
use serde::Serialize;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::Signals;
use tracing::warn;

use super::child::{UserCommand, exit_code_for_signal};
use super::cluster::{ClusterControl, is_settled};
use super::launch::{Launched, cannot_start, check_size, fail, launch};
use super::plan::PORTS_PER_SERVER;
use super::player::{Player, Progress};
use super::script::Playable;
use super::status::Status;
use super::{CONNECT_VARIABLE, DIR_VARIABLE, LOG_TARGET, ports};
use crate::args::Dev;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the servers may take to serve, at the start and again before the expectations are checked.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the command may take to exit after a signal, before it is killed.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
const REMOVAL_PAUSE: Duration = Duration::from_secs(1);
/// The most skipped steps that the story lists as text.
const SKIPPED_SHOWN: usize = 5;

/// A reason to end the run early.
#[derive(Clone, Copy)]
enum Interruption {
    Signal(i32),
    /// The servers have exited.
    Stopped(Exit),
}

impl Interruption {
    fn exit_code(self) -> u8 {
        match self {
            Self::Signal(signal) => exit_code_for_signal(signal),
            Self::Stopped(Exit::Clean) => Exit::Unexpected.code(),
            Self::Stopped(exit) => exit.code(),
        }
    }
}

/// A private directory that is removed when this is dropped.
struct TempDir(PathBuf);

impl TempDir {
    fn new() -> io::Result<Self> {
        let mut number = 0;
        loop {
            let path = std::env::temp_dir().join(format!("quorate-dev-{}-{number}", std::process::id()));
            match DirBuilder::new().mode(0o700).create(&path) {
                Err(e) if e.kind() == ErrorKind::AlreadyExists => number += 1,
                created => return created.map(|()| Self(path)),
            }
        }
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // The disk threads of a server that was just killed may still create a file.
        let remove = || fs::remove_dir_all(&self.0);
        let remove_again = |_| {
            thread::sleep(REMOVAL_PAUSE);
            remove()
        };
        if let Err(e) = remove().or_else(remove_again) {
            warn!(target: LOG_TARGET, "cannot remove {}: {e}", self.0.display());
        }
    }
}

/// Returns the exit code of the process.
pub(super) fn run(options: &Dev) -> Result<u8, Exit> {
    let refuse = |why: String| {
        why.lines().for_each(|line| print_error(&line));
        Exit::Invalid
    };
    let mut options = options.clone();
    check_size(&options).map_err(refuse)?;
    let script = Playable::load(&mut options).map_err(refuse)?;

    // From here on, a signal must lead to the clean-up below.
    let (sender, interruptions) = channel();
    forward_signals(sender.clone()).map_err(cannot_start)?;
    let no_dir =
        |e| fail(Exit::DataDir, format!("cannot create a directory in {}: {e}", std::env::temp_dir().display()));
    let temp_dir = (!options.given.dir).then(TempDir::new).transpose().map_err(no_dir)?;
    // The fault API needs one more port.
    let ports = (options.servers + options.observers) * PORTS_PER_SERVER + 1;
    let claim = (!options.given.client_port).then(|| ports::claim(ports)).transpose();
    let claim = claim.map_err(|why| fail(Exit::Unexpected, why))?;
    options.dir = temp_dir.as_ref().map_or(options.dir, |dir| dir.0.clone());
    options.client_port = claim.as_ref().map_or(options.client_port, |claim| claim.first);

    let Launched { cluster, locks, .. } = launch(&options)?;
    let servers = cluster.stopper();
    let waiter = thread::spawn(move || _ = sender.send(Interruption::Stopped(cluster.wait(|| ()))));
    let outcome = Run { options: &options, servers: &servers, interruptions }.supervise(script);
    servers.stop();
    let _ = waiter.join();
    drop((locks, claim, temp_dir));
    // The story comes after the last log line.
    logging::flush();
    match &outcome {
        Ok(outcome) if options.json => print_line(&json(outcome)),
        Ok(outcome) => print(&outcome.text()),
        Err(_) => {}
    }
    Ok(outcome.map_or_else(|code| code, |outcome| outcome.exit_code))
}

fn forward_signals(sender: Sender<Interruption>) -> io::Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP, SIGQUIT])?;
    let forward = move || signals.forever().for_each(|signal| _ = sender.send(Interruption::Signal(signal)));
    thread::Builder::new().name("signals".into()).spawn(forward).map(drop)
}

/// The result of a run, as `--json` prints it.
#[derive(Serialize)]
struct Outcome {
    exit_code: u8,
    command_exit_code: Option<u8>,
    seed: Option<u64>,
    deterministic: bool,
    story: Story,
    lost_writes_known: bool,
    #[serde(flatten)]
    progress: Progress,
}

struct Run<'a> {
    options: &'a Dev,
    servers: &'a ClusterControl,
    interruptions: Receiver<Interruption>,
}

impl Run<'_> {
    fn wait_until(&self, mut condition: impl FnMut() -> bool) -> Result<(), Interruption> {
        while !condition() {
            if let Ok(interruption) = self.interruptions.recv_timeout(POLL_INTERVAL) {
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

    /// The error is the exit code of a run that could not begin.
    fn supervise(&self, script: Option<Playable>) -> Result<Outcome, u8> {
        match self.settle() {
            Ok(true) => {}
            Ok(false) => {
                return Err(fail(Exit::Unexpected, "the ensemble did not start; --log-level info shows why").code());
            }
            Err(interruption) => return Err(interruption.exit_code()),
        }
        let status = Status::of(self.servers);
        let api = status.api.clone().unwrap_or_default();
        if self.options.json {
            print_line(&json(&status));
        } else {
            print_error(&format!("quorate dev: {CONNECT_VARIABLE}={} QUORATE_DEV_API={api}", status.connect));
        }
        let dir = self.servers.site().map(|site| site.dir.clone()).unwrap_or_default();
        let environment: Vec<(&str, OsString)> = vec![
            (CONNECT_VARIABLE, status.connect.into()),
            ("QUORATE_DEV_API", api.into()),
            (DIR_VARIABLE, dir.into()),
        ];

        self.servers.begin_story();
        let player = script.map(|script| Player::start(script, self.servers, self.options.wait_for_client));
        let start = |(program, arguments)| UserCommand::start(program, arguments, environment);
        let mut command = match self.options.command.split_first().map(start).transpose() {
            Ok(command) => command,
            Err((why, code)) => {
                print_error(&why);
                return Err(code);
            }
        };
        let ended = self.wait_for_end(command.as_mut(), player.as_ref());
        let progress = player.map(Player::finish).unwrap_or_default();
        if let (Some(command), Err(interruption)) = (&mut command, ended) {
            self.interrupt(command, interruption);
        }
        let command_exit_code = command.as_mut().and_then(UserCommand::exit_code);
        let exit_code = match (ended, command_exit_code) {
            (Err(interruption), _) => interruption.exit_code(),
            (Ok(()), Some(code @ 1..)) => code,
            _ if !progress.unmet_expectations.is_empty() => SimExit::Unexpected as u8,
            _ => 0,
        };
        let (seed, story) = (self.options.chaos, self.servers.journal().story());
        let lost_writes_known = story.knows_lost_writes();
        Ok(Outcome { exit_code, command_exit_code, seed, deterministic: false, story, lost_writes_known, progress })
    }

    /// The run ends with the command. After a successful one, a scenario with expectations is still played to its end.
    fn wait_for_end(&self, command: Option<&mut UserCommand>, player: Option<&Player>) -> Result<(), Interruption> {
        if let Some(command) = command {
            self.wait_until(|| command.exit_code().is_some())?;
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
            Interruption::Stopped(_) => command.send(Signal::TERM),
        }
        let deadline = Instant::now() + GRACE_PERIOD;
        let _second_signal = self.wait_until(|| command.exit_code().is_some() || Instant::now() > deadline);
        command.send(Signal::KILL);
        let _ = self.wait_until(|| command.exit_code().is_some());
    }
}

impl Outcome {
    fn text(&self) -> String {
        let Self { command_exit_code, seed, story, progress, .. } = self;
        let command = command_exit_code.map(|code| format!("; the command exited with {code}")).unwrap_or_default();
        let mut text = format!("\nquorate dev: ran for {}{command}\n{story}", duration_text(story.duration_ms));
        let mut line = |heading: &str, line: &str| text += &format!("  {heading:<9} {}\n", name(line));
        progress.skipped_steps.iter().take(SKIPPED_SHOWN).for_each(|step| line("skipped", step));
        if let more @ 1.. = progress.skipped_steps.len().saturating_sub(SKIPPED_SHOWN) {
            line("skipped", &format!("and {more} more"));
        }
        match seed {
            Some(seed) => line("steps", &format!("{} played; --chaos {seed} repeats them", progress.steps_played)),
            None if progress.steps_not_played > 0 => {
                let steps = count(progress.steps_not_played as u64, "step");
                line("steps", &format!("{steps} not played, because the run ended first"));
            }
            None => {}
        }
        match progress.expectations_checked {
            Some(true) if progress.unmet_expectations.is_empty() => line("expected", "all expectations are met"),
            Some(false) => line("expected", "not checked, because the command failed or the run was interrupted"),
            _ => {}
        }
        progress.unmet_expectations.iter().for_each(|unmet| line("UNMET", unmet));
        text += "Real timing is not deterministic: another run with the same steps can tell a different story.\n";
        // Paths and values come from the scenario file and from clients.
        escape_controls(&text, &['\n']).into_owned()
    }
}
