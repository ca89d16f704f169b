//! `quorate top`: the busiest clients, paths and operations of an ensemble (docs/status.md).
//!
//! The servers do the counting, so each sample is one request to every member, and no state is kept between samples.

mod sample;
mod terminal;

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use quorate_client::admin::{AdminClient, Cause};
use quorate_client::failure::{Failure, Outcome};
use quorate_client::probe::in_parallel;
use quorate_client::terminal::print_failure;
use quorate_config::args::LOGIN_VARIABLE;
use quorate_support::exit::Exit;
use quorate_support::load_report::LoadReport;
use quorate_support::output::{is_output_lost, print_bytes};
use quorate_support::signals::Stop;
use quorate_support::text;

use self::sample::{Missing, Sample};
use self::terminal::{END_OF_INPUT, Terminal};
use crate::args::status::{Rank, Top};
use crate::discovery::{Discovery, Endpoint, Servers, with_progress};

/// The number of rows in each table if the output is not a live view.
const DEFAULT_LIMIT: u16 = 10;
/// The number of rows that a server reports at most.
const LIMIT_MAX: usize = 100;
/// How long a member may take to report. An overloaded member is the one that matters most, so this is generous.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How often the members are looked up again, because a reconfiguration may have changed them.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);
/// How often the live view checks for a signal or a resized terminal.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CTRL_C: u8 = 3;

/// Queries the members for their load.
struct Sampler<'a> {
    discovery: &'a Discovery<'a>,
    login: Option<String>,
    /// Each server's id and admin server, where they are known.
    servers: Vec<(Option<i64>, Option<AdminClient>)>,
    discovered_at: Instant,
}

impl<'a> Sampler<'a> {
    fn new(discovery: &'a Discovery<'a>, login: Option<String>) -> Outcome<Self> {
        let unnamed = |endpoint: Endpoint| (None, endpoint.admin);
        let servers = match discovery.servers()? {
            Servers::Members(ensemble, mut endpoints) => {
                let ids = ensemble.members.iter().map(|member| member.sid);
                ids.map(|sid| (Some(sid.0), endpoints.remove(&sid).and_then(|endpoint| endpoint.admin))).collect()
            }
            Servers::Standalone(endpoint) => vec![unnamed(endpoint)],
            Servers::Unlisted(endpoints) => endpoints.into_iter().map(unnamed).collect(),
        };
        Ok(Self { discovery, login, servers, discovered_at: Instant::now() })
    }

    fn ask(&self, server: Option<i64>, admin: Option<&AdminClient>, rank: Rank) -> Result<LoadReport, Missing> {
        let missing = |error| Missing { server, error, is_denied: false };
        let unknown = "its admin server is not known: name it, or list it in quorate.console.servers";
        let admin = admin.ok_or_else(|| missing(unknown.to_owned()))?;
        let admin = admin.with_login(self.login.as_deref()).with_timeout(TIMEOUT);
        let report: LoadReport = admin.get(&format!("top?sort={}", rank.name())).map_err(|e| match e.cause {
            Cause::UnknownCommand => missing(format!("{}: ZooKeeper does not report its load", e.address)),
            _ => Missing { is_denied: e.status == Some(401), ..missing(e.to_string()) },
        })?;
        if server.is_some_and(|id| id != report.server) {
            return Err(missing(format!("{}: another server responds there", admin.address)));
        }
        Ok(report)
    }

    fn sample(&mut self, rank: Rank) -> Sample {
        if self.discovered_at.elapsed() > DISCOVERY_INTERVAL {
            // The known members stay if the servers on the command line have stopped.
            if let Ok(current) = Self::new(self.discovery, None) {
                self.servers = current.servers;
            }
            self.discovered_at = Instant::now();
        }
        let (mut reports, mut missing) = (Vec::new(), Vec::new());
        for result in in_parallel(&self.servers, |(id, admin)| self.ask(*id, admin.as_ref(), rank)) {
            match result {
                Ok(report) => reports.push(report),
                Err(why) => missing.push(why),
            }
        }
        Sample::new(&reports, missing)
    }
}

/// Prints samples one after another, and returns the last one.
fn print_samples(options: &Top, sampler: &mut Sampler<'_>, mut sample: Sample) -> Sample {
    let mut left = options.count.unwrap_or(1);
    loop {
        left -= 1;
        sample = sample.ranked(options.sort, options.limit.unwrap_or(DEFAULT_LIMIT).into());
        let text = if options.json { text::json(&sample) } else { sample.lines().join("\n") };
        let end = if options.json || left == 0 { "\n" } else { "\n\n" };
        if !print_bytes((text + end).as_bytes()) || left == 0 {
            return sample;
        }
        thread::sleep(Duration::from_secs(options.interval));
        sample = sampler.sample(options.sort);
    }
}

/// Returns the lines of a sample with as many rows in each table as fit above the footer.
fn fitted(sample: &Sample, rank: Rank, limit: Option<u16>, rows: usize) -> Vec<String> {
    let lines = |limit| sample.clone().ranked(rank, limit).lines();
    let limits: Vec<usize> = (1..=limit.map_or(LIMIT_MAX, usize::from)).collect();
    lines(limits.partition_point(|limit| lines(*limit).len() < rows).max(1))
}

/// Shows the live view until the user quits, and returns the last sample.
fn show_live(options: &Top, sampler: &mut Sampler<'_>, mut sample: Sample) -> Outcome<Sample> {
    let (stop, mut rank) = (Stop::on_signals(), options.sort);
    let _terminal =
        Terminal::open().map_err(|e| Failure::new(format!("cannot use the terminal: {e}")).hint("pass --once"))?;
    loop {
        let (size, began) = (Terminal::size(), Instant::now());
        let footer = format!(" sorted by {}   r requests   b bytes   w work   q quit ", rank.name());
        Terminal::draw(&fitted(&sample, rank, options.limit, size.0), &footer);
        let shown = rank;
        while rank == shown && began.elapsed().as_secs() < options.interval && Terminal::size() == size {
            match Terminal::key(POLL_INTERVAL) {
                _ if stop.is_set() => return Ok(sample),
                Some(b'q' | b'Q' | CTRL_C | END_OF_INPUT) => return Ok(sample),
                Some(b'r') => rank = Rank::Requests,
                Some(b'b') => rank = Rank::Bytes,
                Some(b'w') => rank = Rank::Work,
                _ => {}
            }
        }
        sample = sampler.sample(rank);
    }
}

fn run(options: &Top) -> Outcome<Sample> {
    let discovery = Discovery::new(&options.target)?;
    let mut sampler = with_progress(|| Sampler::new(&discovery, options.credentials.digest()))?;
    let first = with_progress(|| sampler.sample(options.sort));
    if first.servers.is_empty() {
        let errors: Vec<_> = first.missing.iter().map(Missing::text).collect();
        let failure = Failure::new(format!("no server reports its load: {}", errors.join("; ")));
        let is_denied = first.missing.iter().any(|missing| missing.is_denied);
        return Err(if is_denied {
            failure.hint(format!("pass --login USER:PASSWORD, or set {LOGIN_VARIABLE}"))
        } else {
            failure
        });
    }
    if options.json || options.once || options.count.is_some() || !Terminal::is_available() {
        Ok(print_samples(options, &mut sampler, first))
    } else {
        show_live(options, &mut sampler, first)
    }
}

/// Runs `quorate top`.
pub fn top(options: &Top) -> ExitCode {
    match run(options).inspect_err(print_failure) {
        Ok(last) if last.missing.is_empty() && !is_output_lost() => Exit::Clean,
        Ok(_) => Exit::Unexpected,
        Err(_) => Exit::Invalid,
    }
    .into()
}
