//! Finds the handler of a request. Every route passes [`Access::authorize`] first.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use quorate_config::ServerConfig;

use super::access::{Access, Caller, Denial, Requirement};
use super::body::{Sink, Upload};
use super::commands::{self, Command, Context, Reply};
use super::feed::Feeds;
use super::query::QueryClient;
use super::request::{CommandResponse, Content, Request, Response, TEXT};
use super::snapshot::{PendingSnapshot, Progress, SnapshotFile, SnapshotRateLimit};
use super::{BoundPorts, CONNECTIONS_MAX, listings, lock};
use crate::memory::Account;

/// The path below which the console's pages are.
const CONSOLE: &str = "/console";

/// The number of connections that only health checks may keep busy.
const RESERVED: usize = 12;

/// What a port is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Site {
    Admin,
    Metrics,
}

/// An authorised request for the console.
pub struct Exchange<'a> {
    /// The request, without its body.
    pub request: Request,
    /// The sender of the request.
    pub caller: Caller,
    /// The request's body, which has not been read yet.
    pub upload: &'a mut Upload,
    /// The authentication state, for handlers that log users in or check their credentials.
    pub access: &'a Access,
}

/// The handlers of the console, which is a layer above this module.
pub trait ConsoleHandler: Send + Sync {
    /// Answers a request for this path below `/console`.
    fn page(&self, path: &str, exchange: Exchange<'_>) -> Response;
    /// Runs the admin command of this name.
    fn command(&self, name: &str, exchange: Exchange<'_>) -> Response;
    /// Formats a refusal as the pages expect it.
    fn refuse(&self, denial: Denial) -> Response;
}

/// Commands that share a lane run one at a time.
struct Lane {
    query_client: QueryClient,
    snapshot_limit: SnapshotRateLimit,
}

impl Lane {
    fn new(query_client: &QueryClient) -> Self {
        Self { query_client: query_client.fork(), snapshot_limit: SnapshotRateLimit::default() }
    }
}

/// The routes of all HTTP ports of one server.
pub(super) struct Router {
    pub(super) config: Arc<ServerConfig>,
    pub(super) memory: Arc<Account>,
    access: Access,
    console: Option<Box<dyn ConsoleHandler>>,
    ports: Arc<BoundPorts>,
    commands: Mutex<Lane>,
    /// Listings have their own lane, so that other commands and the metrics do not queue behind them.
    listings: Mutex<Lane>,
    /// Each probe gets a fork of this client, so that it waits for no other request.
    probes: QueryClient,
    feeds: Arc<Feeds>,
}

impl Router {
    pub(super) fn new(
        config: Arc<ServerConfig>,
        probes: QueryClient,
        console: Option<Box<dyn ConsoleHandler>>,
        ports: Arc<BoundPorts>,
    ) -> Self {
        let lane = || Mutex::new(Lane::new(&probes));
        let access = Access::new(Arc::clone(&config), probes.fork());
        let feeds = Arc::new(Feeds::new(Arc::clone(&config), probes.fork()));
        let memory = Arc::clone(probes.memory());
        Self { config, memory, access, console, ports, commands: lane(), listings: lane(), probes, feeds }
    }

    /// Returns how many connections may be busy, this one included, for a request to be handled. The last connections
    /// are reserved for the checks that decide whether a server is restarted or stopped.
    pub(super) fn busy_max(&self, site: Site, request: &Request) -> usize {
        let root = &self.config.http.commands;
        match below(&request.path, root).filter(|_| site == Site::Admin).map(|name| name.trim_matches('/')) {
            Some("health" | "ready" | "ruok" | "is_read_only" | "isro" | "condition") => CONNECTIONS_MAX,
            // This check waits for other servers, so it must leave room for the probes.
            Some("may_stop") => CONNECTIONS_MAX - RESERVED / 2,
            _ => CONNECTIONS_MAX - RESERVED,
        }
    }

    pub(super) fn route(&self, site: Site, request: Request, mut caller: Caller, upload: &mut Upload) -> Response {
        if request.method == "TRACE" {
            return CommandResponse::bare(403).into();
        }
        if site == Site::Metrics {
            return match self.access.authorize(Requirement::Probe, &request, &mut caller) {
                Ok(()) => commands::metrics(&self.config, &mut lock(&self.commands).query_client, &request).into(),
                Err(denial) => CommandResponse::new(denial.status, TEXT, denial.why + "\n").into(),
            };
        }
        let http = &self.config.http;
        let console =
            self.console.as_ref().filter(|_| http.console.enabled && below(&http.commands, CONSOLE).is_none());
        let path = request.path.clone();
        if let Some((console, path)) = console.zip(below(&path, CONSOLE)) {
            return match self.access.authorize(Requirement::Console, &request, &mut caller) {
                Ok(()) => console.page(path, Exchange { request, caller, upload, access: &self.access }),
                Err(denial) => console.refuse(denial),
            };
        }
        match below(&path, &http.commands).map(|name| commands::find(name, &request, &http.commands)) {
            Some(Ok(command)) => self.command(command, request, caller, upload),
            Some(Err(answer)) => answer.into(),
            None if path == "/" && request.is_get() => {
                // A relative location also works below the prefix of a reverse proxy.
                let target = if console.is_some() { "console/" } else { http.commands.trim_start_matches('/') };
                CommandResponse { headers: format!("Location: {target}\r\n"), ..CommandResponse::bare(302) }.into()
            }
            None => CommandResponse::bare(404).into(),
        }
    }

    fn command(&self, command: &Command, mut request: Request, mut caller: Caller, upload: &mut Upload) -> Response {
        if let Err(denial) = self.access.authorize(command.need, &request, &mut caller) {
            self.access.audit(&caller, command.name, false);
            return commands::error_response(denial.status, command.name, &denial.why).into();
        }
        if command.has_body {
            match upload.read_small() {
                Ok(body) => request.body = body,
                Err(e) => {
                    self.access.audit(&caller, command.name, false);
                    return commands::error_response(400, command.name, &e.to_string()).into();
                }
            }
        }
        let (response, has_failed) = match (command.stream, self.console.as_ref().filter(|_| command.in_console)) {
            (Some(open), _) => match open(&self.feeds, &request) {
                Ok(stream) => (stream, false),
                Err(denial) => (commands::error_response(denial.status, command.name, &denial.why).into(), true),
            },
            (None, Some(console)) => {
                let exchange = Exchange { request, caller: caller.clone(), upload, access: &self.access };
                (console.command(command.name, exchange), false)
            }
            (None, None) => match self.run(command, &request, &caller) {
                Reply::Streamed(response) => (response, false),
                Reply::Now(answer) => (answer.into(), false),
                Reply::Failed(answer) => (answer.into(), true),
                Reply::Later(mut snapshot) => (self.await_snapshot(&mut snapshot), false),
            },
        };
        if command.need >= Requirement::Change {
            self.access.audit(&caller, command.name, !has_failed && response.status == 200);
        }
        response
    }

    fn run(&self, command: &Command, request: &Request, caller: &Caller) -> Reply {
        if let Some(subject) = command.subject {
            let listing = listings::open(command.name, subject, caller, &mut lock(&self.listings).query_client);
            let response = listing.and_then(|listing| listings::respond(command.name, listing));
            return response.map_or_else(|error| commands::failure(command, error), Reply::Streamed);
        }
        let own = Mutex::new(Lane::new(&self.probes));
        let shared = if command.is_listing { &self.listings } else { &self.commands };
        let mut lane = lock(if command.need == Requirement::Probe { &own } else { shared });
        let Lane { query_client, snapshot_limit } = &mut *lane;
        let (config, ports) = (&*self.config, &*self.ports);
        commands::run(command, &mut Context { config, query_client, request, snapshot_limit, ports })
    }

    /// Waits for a snapshot. Other commands run in the meantime.
    fn await_snapshot(&self, snapshot: &mut PendingSnapshot) -> Response {
        loop {
            thread::sleep(snapshot.next_poll_at.saturating_duration_since(Instant::now()));
            let progress = snapshot.poll(&self.config, &mut lock(&self.commands).query_client);
            match progress {
                Progress::Pending => {}
                Progress::Done(answer, None) => return answer.into(),
                Progress::Done(answer, Some(file)) => {
                    let produce = Box::new(move |sink: &Sink| send_file(file, sink));
                    let content = Content::Stream { length: Some(answer.file_len), produce };
                    return Response { content, ..answer.into() };
                }
            }
        }
    }
}

/// After a read error the client gets fewer bytes than were announced, and so sees that the file is incomplete.
fn send_file(mut file: SnapshotFile, sink: &Sink) {
    let mut chunk = Vec::new();
    while file.next(&mut chunk).unwrap_or(false) && sink.send(std::mem::take(&mut chunk)).is_ok() {}
}

/// Returns the rest of a path that is `root` or lies below it.
pub(super) fn below<'a>(path: &'a str, root: &str) -> Option<&'a str> {
    path.strip_prefix(root).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}
