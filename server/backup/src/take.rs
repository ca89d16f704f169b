//! `quorate backup DEST`: runs the core's [`Job`] on real servers, files and clocks.

use std::cmp::Reverse;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate_client::admin::Method;
use quorate_core::backup::{self, ErrorKind, Event, Frame, Job, Request, Settings, Store as _, Summary, check_usable};
use quorate_core::backup::{Kinship, kinship};
use quorate_core::ids::{Millis, Now, Zxid};
use quorate_core::lineage::Evidence;
use quorate_inspect::place;
use quorate_support::output::print_line;
use quorate_support::progress::{Progress, note};
use quorate_support::signals::Stop;
use quorate_support::time_text::now_ms;
use quorate_support::{process, text};
use serde::Serialize;

use crate::admin::{self, Failure, History, Server};
use crate::args::{Backup, Keep};
use crate::error::{Error, Point};
use crate::files::Files;
use crate::{download, memory};

/// The longest time between two steps of the job.
const TICK: Duration = Duration::from_millis(25);
/// The default intervals in ms. Some services accept only one write of an object in a second.
const DIRECTORY_INTERVAL_MS: Millis = 500;
const OBJECT_INTERVAL_MS: Millis = 1000;

/// What a run has done, in JSON.
#[derive(Serialize)]
struct Report {
    /// The newest point that can be restored.
    #[serde(flatten)]
    last: Option<Point>,
    transactions: u64,
    snapshots: u64,
    gaps: u64,
    expired_snapshots: u64,
}

/// Returns the settings of this process for a command that writes a backup.
pub(crate) fn settings(keep: Option<&Keep>) -> Settings {
    let mut settings = Settings::default();
    settings.writer_name = format!("process {} on {}", std::process::id(), process::host_name());
    settings.writer_id = RandomState::new().hash_one(&settings.writer_name);
    settings.keep = keep.and_then(|keep| keep.keep).map(usize::from);
    settings.keep_for_ms = keep.and_then(|keep| keep.keep_for).map(millis);
    settings
}

fn millis(duration: Duration) -> Millis {
    duration.as_millis() as Millis
}

/// Runs a request on all servers at once.
fn on_all<T: Send + 'static>(
    servers: &[Server],
    request: impl Fn(&Server) -> T + Clone + Send + 'static,
) -> Vec<JoinHandle<T>> {
    let start = |server: &Server| {
        let (server, request) = (server.clone(), request.clone());
        thread::spawn(move || request(&server))
    };
    servers.iter().map(start).collect()
}

/// The server whose feed the backup copies, and the history that it has reported last.
#[derive(Clone)]
struct Copied {
    address: String,
    history: History,
}

/// Tells all servers of a failure, or those that have the copied history of a success. One that is down misses this, so
/// the alerts look at all of them.
fn report(servers: &[Server], success: Option<Copied>) -> Vec<JoinHandle<()>> {
    let Some(Copied { address, history }) = success else {
        return on_all(servers, |server| _ = server.0.send(Method::POST, "backup_failed"));
    };
    on_all(servers, move |server| {
        if server.0.address == address || server.status().is_ok_and(|own| kinship(&history, &own) == Kinship::Same) {
            let _ = server.0.send(Method::POST, "backup_completed");
        }
    })
}

/// Refuses servers of different ensembles, and warns of those that cannot be told to be of the first one's.
fn check_kinship(servers: &[(&Server, &History)], files: &Files) -> Result<(), Error> {
    for (at, one) in servers.iter().enumerate() {
        if let Some(other) = servers[at + 1..].iter().find(|other| kinship(one.1, other.1) == Kinship::Foreign) {
            let (one, other) = (one.0, other.0);
            return Err(format!(
                "{one} and {other} have different histories, so nothing was backed up; name only the servers of one \
                 ensemble in --admin"
            )
            .into());
        }
    }
    let Some((first, others)) = servers.split_first() else { return Ok(()) };
    for other in others.iter().filter(|other| kinship(first.1, other.1) == Kinship::Unknown) {
        files.note(&format!("warning: nothing shows that {} and {} are of one ensemble", first.0, other.0));
    }
    Ok(())
}

/// Waits for a server that allows a backup, and puts the one that has the most transactions first.
fn survey(servers: &mut Vec<Server>, settings: &Settings, files: &Files, stop: &Stop) -> Result<(), Error> {
    let (began, mut progress) = (Instant::now(), Progress::start());
    loop {
        let answers = on_all(servers, Server::status).into_iter();
        let answers: Vec<_> = answers.map(|answer| answer.join().expect("a request does not panic")).collect();
        let failures: Vec<&Failure> = answers.iter().filter_map(|answer| answer.as_ref().err()).collect();
        let refusals: Vec<_> = failures.iter().filter(|failure| matches!(failure, Failure::Fatal(_))).collect();
        if failures.len() < answers.len() {
            refusals.iter().for_each(|why| files.note(&format!("warning: {why}; using the other servers")));
            let known =
                servers.iter().zip(&answers).filter_map(|(server, answer)| Some((server, answer.as_ref().ok()?)));
            check_kinship(&Vec::from_iter(known), files)?;
            let ranks = answers.iter().map(|answer| Reverse(answer.as_ref().ok().map(|(status, _)| status.committed)));
            let mut ranked: Vec<_> = ranks.zip(servers.drain(..)).collect();
            ranked.sort_by_key(|(rank, _)| *rank);
            servers.extend(ranked.into_iter().map(|(_, server)| server));
            return Ok(());
        }
        if refusals.len() == answers.len() {
            return Err(refusals[0].to_string().into());
        }
        let failures: Vec<String> = failures.iter().map(ToString::to_string).collect();
        let problem = format!("no server can be backed up: {}", failures.join("; "));
        if stop.is_set() || (!settings.follow && millis(began.elapsed()) >= settings.tuning.retry_timeout_ms) {
            return Err(problem.into());
        }
        progress.report_once(format!("{problem}; retrying"));
        thread::sleep(10 * TICK);
    }
}

pub(crate) fn run(options: &Backup) -> Result<(), Error> {
    let location = options.destination.as_deref().unwrap_or_default();
    if !location.contains("://") {
        place::check_new_or_command(Path::new(location)).map_err(Error::usage)?;
    }
    let mut servers = admin::servers(&options.connection)?;
    let result = back_up(options, location, &mut servers);
    if result.is_err() || !options.follow {
        let success = result.as_ref().ok().and_then(|(_, copied)| copied.clone());
        report(&servers, success).into_iter().for_each(|sent| _ = sent.join());
    }
    let (Summary { last, transactions, snapshots, gaps, expired_snapshots, .. }, _) = result?;
    let last = last.map(Point::from);
    if options.json {
        print_line(&text::json(&Report { last, transactions, snapshots, gaps, expired_snapshots }));
    } else if let Some(last) = last {
        let (snapshots, transactions) = (text::count(snapshots, "snapshot"), text::count(transactions, "transaction"));
        let expired = text::count(expired_snapshots, "old snapshot");
        let expired = if expired_snapshots > 0 { format!(", removed {expired}") } else { String::new() };
        let location = if location.contains("://") { text::path(location) } else { place::shown(Path::new(location)) };
        print_line(&format!("{location}: backed up to {last}; added {snapshots} and {transactions}{expired}"));
    }
    Ok(())
}

fn back_up(options: &Backup, location: &str, servers: &mut Vec<Server>) -> Result<(Summary, Option<Copied>), Error> {
    let files = Files::open(location)?;
    let mut settings = settings(Some(&options.keep));
    settings.follow = options.follow;
    settings.snapshot = options.snapshot;
    settings.new_history = options.new_history;
    settings.snapshot_every_ms = Some(millis(options.snapshot_every));
    let default_interval = if files.is_directory() { DIRECTORY_INTERVAL_MS } else { OBJECT_INTERVAL_MS };
    settings.interval_ms = options.interval.map_or(default_interval, millis);
    // Nothing is created until both the destination and the credentials have proved usable.
    match check_usable(&files) {
        Err(error) if error.kind == ErrorKind::Unreachable && options.follow => {}
        checked => checked.map_err(|error| files.error(error))?,
    }
    let stop = Stop::on_signals();
    survey(servers, &settings, &files, &stop)?;
    memory::check(&servers[0])?;
    settings.servers = servers.iter().map(ToString::to_string).collect();
    let _lock = files.lock()?;
    let (sender, events) = sync_channel(64);
    let (task, evidence, copied) = Default::default();
    let mut driver = Driver { files: &files, servers, sender, feed: Arc::new(()), feeding: 0, task, evidence, copied };
    let summary = driver.run(settings, &events, &stop).map_err(|error| files.error(error))?;
    Ok((summary, driver.copied))
}

/// An event, and for a frame the feed that it belongs to.
type Message = (Event, Option<Weak<()>>);

/// Executes a job's requests on other threads.
struct Driver<'a> {
    files: &'a Files,
    servers: &'a [Server],
    sender: SyncSender<Message>,
    /// A feed ends when this is replaced.
    feed: Arc<()>,
    /// The index of the feed's server, and the evidence that it has sent.
    feeding: usize,
    evidence: Option<Evidence>,
    /// The job succeeds only while the server of this feed has the backup's history.
    copied: Option<Copied>,
    task: Option<JoinHandle<()>>,
}

impl Driver<'_> {
    fn run(&mut self, settings: Settings, events: &Receiver<Message>, stop: &Stop) -> Result<Summary, backup::Error> {
        let (began, mut progress, mut requests) = (Instant::now(), Progress::start(), Vec::new());
        let now = || Now { mono_ms: millis(began.elapsed()), wall_ms: now_ms() };
        let (mut job, mut event) = (Job::new(settings, now()), Event::Tick);
        loop {
            self.observe(&event);
            let result = job.step(now(), self.files, event, &mut requests);
            requests.drain(..).for_each(|request| self.execute(request));
            if let Some(result) = result {
                return result;
            }
            if progress.is_due() {
                job.progress().iter().for_each(|doing| note(doing));
            }
            if let Some(task) = self.task.take_if(|task| task.is_finished()) {
                task.join().expect("background work does not panic");
            }
            event = match events.recv_timeout(TICK) {
                _ if stop.is_set() => Event::Stop,
                Ok((event, feed)) if feed.as_ref().is_none_or(|feed| feed.strong_count() > 0) => event,
                _ => Event::Tick,
            };
        }
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Frame(Ok(Frame::Evidence(evidence))) => self.evidence = Some(evidence.clone()),
            Event::Frame(Ok(Frame::Status(status))) => {
                let address = self.servers[self.feeding].0.address.clone();
                self.copied = Some(Copied { address, history: (status.clone(), self.evidence.clone()) });
            }
            _ => {}
        }
    }

    fn execute(&mut self, request: Request) {
        match request {
            Request::Feed { server, after } => {
                (self.feeding, self.evidence) = (server, None);
                self.open_feed(self.servers[server].clone(), after);
            }
            Request::Disconnect => self.feed = Arc::new(()),
            Request::Snapshot(request) => {
                let server = self.servers[request.server].clone();
                self.start_task(move |files| Event::Snapshot(download::snapshot(&server, files, &request)));
            }
            Request::Inspect(inspection) => self.start_task(move |files| Event::Inspected(inspection.run(files))),
            Request::Report(has_succeeded) => _ = report(self.servers, self.copied.clone().filter(|_| has_succeeded)),
            Request::Note(message) => self.files.note(&message),
        }
    }

    fn start_task(&mut self, work: impl FnOnce(&Files) -> Event + Send + 'static) {
        let (files, sender) = (self.files.clone(), self.sender.clone());
        self.task = Some(thread::spawn(move || _ = sender.send((work(&files), None))));
    }

    fn open_feed(&mut self, server: Server, after: Zxid) {
        self.feed = Arc::new(());
        let (feed, sender) = (Arc::downgrade(&self.feed), self.sender.clone());
        thread::spawn(move || {
            for frame in server.feed(after) {
                let event = Event::Frame(frame.map_err(backup::Failure::from));
                if feed.strong_count() == 0 || sender.send((event, Some(Weak::clone(&feed)))).is_err() {
                    break;
                }
            }
        });
    }
}
