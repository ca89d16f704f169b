//! The table of admin commands, with their names and access requirements, and the code that runs them.

use std::sync::Arc;

use quorate_config::ServerConfig;
use quorate_support::process;

use super::BoundPorts;
use super::access::{Denial, Requirement};
use super::feed::{self, Feeds};
use super::handlers::{self as a, CommandError, CommandResult};
use super::json::{Fields, Json, fields};
use super::query::{QUERY_TIMEOUT, QueryClient, QueryError};
use super::request::{CommandResponse, Request, Response};
use super::resolve;
use super::shed;
use super::snapshot::{PendingSnapshot, SnapshotRateLimit};
use super::{backup_reports, disk_space};
use crate::metrics::{Advanced, Labelled, MetricValue, failover_fallbacks, family, histogram};
use crate::status::four_letter::NOT_SERVING;
use crate::status::peer::PeerStatusProvider;
use crate::status::rows::Subject;
use crate::status::{StatusProvider as _, gauge_values};

const GET: &str = "GET, HEAD";
const JSON: &str = "application/json;charset=utf-8";
const HTML: &str = "text/html;charset=utf-8";
const PROMETHEUS: &str = "text/plain;version=0.0.4;charset=utf-8";

/// The inputs of a command's handler.
pub(super) struct Context<'a> {
    pub(super) config: &'a ServerConfig,
    pub(super) query_client: &'a mut QueryClient,
    pub(super) request: &'a Request,
    pub(super) snapshot_limit: &'a mut SnapshotRateLimit,
    pub(super) ports: &'a BoundPorts,
}

/// The outcome of running a command.
pub(super) enum Reply {
    Now(CommandResponse),
    /// The body is produced while it is sent.
    Streamed(Response),
    /// The command failed. The HTTP status may still be 200, as in ZooKeeper.
    Failed(CommandResponse),
    /// The response follows once this snapshot has been written.
    Later(Box<PendingSnapshot>),
}

/// A row of the table of commands.
pub(super) struct Command {
    pub(super) name: &'static str,
    aliases: &'static [&'static str],
    pub(super) need: Requirement,
    /// Whether the response lists all connections, sessions or watches, so that it may take long to build.
    pub(super) is_listing: bool,
    /// Whether the command requires POST instead of GET.
    is_post: bool,
    /// Whether the handler needs the body of the request.
    pub(super) has_body: bool,
    /// Whether the console runs the command, because it queries other servers or opens a session.
    pub(super) in_console: bool,
    /// The handler of a command whose response is a stream. It runs in place of `run`.
    pub(super) stream: Option<OpenStream>,
    /// The paths that the command lists in place of `run`.
    pub(super) subject: Option<Subject>,
    run: Run,
}

type OpenStream = fn(&Arc<Feeds>, &Request) -> Result<Response, Denial>;

type Run = fn(&mut Context<'_>) -> CommandResult;

const fn command(name: &'static str, aliases: &'static [&'static str], need: Requirement, run: Run) -> Command {
    Command {
        name,
        aliases,
        need,
        is_listing: false,
        is_post: false,
        has_body: false,
        in_console: false,
        stream: None,
        subject: None,
        run,
    }
}

const fn in_console(name: &'static str, aliases: &'static [&'static str], need: Requirement) -> Command {
    Command { in_console: true, ..command(name, aliases, need, a::console_unavailable) }
}

const fn streaming(name: &'static str, need: Requirement, open: OpenStream) -> Command {
    Command { stream: Some(open), ..command(name, &[], need, a::ruok) }
}

const fn paths(name: &'static str, aliases: &'static [&'static str], subject: Subject) -> Command {
    Command { subject: Some(subject), ..command(name, aliases, Requirement::Paths, a::ruok) }
}

impl Command {
    const fn listing(self) -> Self {
        Self { is_listing: true, ..self }
    }

    const fn post_with_body(self) -> Self {
        Self { has_body: true, ..self.post() }
    }

    const fn post(self) -> Self {
        Self { is_post: true, ..self }
    }
}

/// All admin commands, sorted by name.
static COMMANDS: &[Command] = &[
    command("backup_completed", &[], Requirement::Administrator, backup_reports::completed).post(),
    command("backup_failed", &[], Requirement::Administrator, backup_reports::failed).post(),
    streaming("changes", Requirement::Administrator, feed::changes),
    in_console("clients", &[], Requirement::Status),
    in_console("condition", &[], Requirement::Status),
    command("configuration", &["conf", "config"], Requirement::Status, a::configuration),
    command("connection_stat_reset", &["crst"], Requirement::Change, a::reset_connections),
    command("connections", &["cons"], Requirement::Status, a::connections).listing(),
    command("dirs", &[], Requirement::Status, a::dirs),
    paths("dump", &[], Subject::Ephemerals),
    command("environment", &["env", "envi"], Requirement::Status, a::environment),
    command("get_trace_mask", &["gtmk"], Requirement::Status, a::trace_mask),
    command("hash", &[], Requirement::Status, a::hash),
    command("health", &[], Requirement::Probe, a::health),
    command("history", &[], Requirement::Status, resolve::history),
    command("initial_configuration", &["icfg"], Requirement::Status, a::initial_configuration),
    command("is_read_only", &["isro"], Requirement::Probe, a::is_read_only),
    in_console("last_hour", &[], Requirement::Status),
    command("last_snapshot", &["lsnp"], Requirement::Status, a::last_snapshot),
    command("leader", &["lead"], Requirement::Status, a::leader),
    in_console("may_stop", &[], Requirement::Probe),
    command("membership", &[], Requirement::Probe, a::membership),
    command("monitor", &["mntr"], Requirement::Metrics, a::monitor),
    command("observer_connection_stat_reset", &["orst"], Requirement::Change, a::reset_observers),
    command("observers", &["obsr"], Requirement::Status, a::observers),
    command("ready", &[], Requirement::Probe, a::ready),
    command("resolve", &[], Requirement::Super, resolve::resolve).post(),
    in_console("restore", &["rest"], Requirement::Administrator).post(),
    command("ruok", &[], Requirement::Probe, a::ruok),
    command("scrub", &[], Requirement::Administrator, a::scrub).post(),
    command("server_stats", &["srvr"], Requirement::Status, a::server_stats),
    command("set_trace_mask", &["stmk"], Requirement::Change, a::set_trace_mask),
    command("shed_connections", &["shed"], Requirement::Administrator, shed::shed_connections).post_with_body(),
    command("snapshot", &["snap"], Requirement::Administrator, a::snapshot),
    command("stat_reset", &["srst"], Requirement::Change, a::reset_stats),
    command("stats", &["stat"], Requirement::Status, a::stats).listing(),
    command("system_properties", &["sysp"], Requirement::Status, a::system_properties),
    in_console("top", &[], Requirement::Paths),
    streaming("transactions", Requirement::Administrator, feed::transactions),
    command("voting_view", &[], Requirement::Status, a::voting_view),
    in_console("watch_list", &[], Requirement::Paths),
    command("watch_summary", &["wchs"], Requirement::Status, a::watch_summary).listing(),
    paths("watches", &["wchc"], Subject::WatchesBySession),
    paths("watches_by_path", &["wchp"], Subject::WatchesByPath),
    command("zabstate", &[], Requirement::Status, a::zab_state),
];

/// Finds the command at this path below `root`. If there is no command to run, the error is the response to send.
pub(super) fn find(path: &str, request: &Request, root: &str) -> Result<&'static Command, CommandResponse> {
    let name = path.trim_matches('/');
    if name.is_empty() {
        return Err(if request.is_get() {
            CommandResponse::new(200, HTML, links(root))
        } else {
            method_not_allowed("", GET)
        });
    }
    match COMMANDS.iter().find(|c| c.name == name || c.aliases.contains(&name)) {
        None => Err(json(200, name, Vec::new(), format!("Unknown command: {name}").into())),
        Some(command) if command.is_post && request.method != "POST" => Err(method_not_allowed(command.name, "POST")),
        Some(command) if !command.is_post && !request.is_get() => Err(method_not_allowed(command.name, GET)),
        Some(command) => Ok(command),
    }
}

/// Runs a command whose caller is authorised.
pub(super) fn run(command: &Command, context: &mut Context<'_>) -> Reply {
    match (command.run)(context) {
        Ok(result) => Reply::Now(json(200, command.name, result, Json::Null)),
        Err(error) => failure(command, error),
    }
}

/// Returns the reply of a command that has no immediate, successful result.
pub(super) fn failure(command: &Command, error: CommandError) -> Reply {
    Reply::Failed(match error {
        CommandError::Unanswered(QueryError::NotServing) => {
            json(200, command.name, Vec::new(), NOT_SERVING.trim_end().into())
        }
        CommandError::Unanswered(QueryError::Silent) => {
            let what = format!("the server's event loop did not respond within {} ms", QUERY_TIMEOUT.as_millis());
            json(503, command.name, Vec::new(), what.into())
        }
        CommandError::Unavailable(result, why) => json(503, command.name, result, why.into()),
        // When a command rejects its input, ZooKeeper prints the `error` field first.
        CommandError::Invalid(why) => body(200, fields([("error", why.into()), ("command", command.name.into())])),
        CommandError::Refused(status, why) => error_response(status, command.name, &why),
        CommandError::Later(work) => return Reply::Later(work),
    })
}

pub(super) fn error_response(status: u16, command: &str, why: &str) -> CommandResponse {
    json(status, command, Vec::new(), why.into())
}

fn method_not_allowed(command: &str, allow: &'static str) -> CommandResponse {
    let what = format!("Method Not Allowed: expected {allow}");
    CommandResponse { allow: Some(allow), ..json(405, command, Vec::new(), what.into()) }
}

pub(super) fn json(status: u16, command: &str, mut result: Fields, error: Json) -> CommandResponse {
    result.extend(fields([("command", command.into()), ("error", error)]));
    body(status, result)
}

/// Formats the result of a command that another package implements, in the same JSON layout as the other commands.
pub fn format_response(command: &str, result: &serde_json::Value, error: Option<&str>) -> String {
    let result = if let Json::Object(result) = Json::from(result) { result } else { Vec::new() };
    json(200, command, result, error.map_or(Json::Null, Json::from)).body
}

fn body(status: u16, result: Fields) -> CommandResponse {
    let mut text = String::new();
    Json::Object(result).print(&mut text, 0);
    CommandResponse::new(status, JSON, text)
}

fn links(root: &str) -> String {
    COMMANDS.iter().map(|c| format!("<a href=\"{root}/{0}\">{0}</a>\n<br/>\n", c.name)).collect()
}

/// Handles a request on the metrics port.
pub(super) fn metrics(config: &ServerConfig, query_client: &mut QueryClient, request: &Request) -> CommandResponse {
    match (&*request.method, request.path.trim_end_matches('/')) {
        ("GET" | "HEAD", "/metrics") => {}
        (_, "/metrics") => return CommandResponse { allow: Some(GET), ..CommandResponse::bare(405) },
        _ => return CommandResponse::bare(404),
    }
    let collect = |s: &PeerStatusProvider<'_>| {
        (s.overview(), s.gauges(), s.metrics().clone(), s.peer.conflicts(s.now).len(), failover_fallbacks(s.peer))
    };
    let Ok((overview, gauges, mut metrics, conflicts, fallbacks)) = query_client.ask(collect) else {
        return CommandResponse::bare(503);
    };
    gauges.complete(&mut metrics);
    let mut text = metrics.prometheus(&gauge_values(&overview, &gauges));
    gauges.quotas.iter().for_each(|of| of.print(&mut text));
    gauges.usage.iter().for_each(|of| of.print(&mut text));
    for (name, spread) in &gauges.advanced {
        let (name, help) = match name {
            Advanced::Readlatency => {
                ("quorate_read_seconds", "Latency of read requests in seconds, from receipt to response.")
            }
            Advanced::Updatelatency => {
                ("quorate_update_seconds", "Latency of write requests in seconds, from receipt to response.")
            }
            Advanced::QuorumAckLatency => {
                ("quorate_quorum_ack_seconds", "Time in seconds from a proposal until a quorum has acknowledged it.")
            }
            _ => continue,
        };
        histogram(&mut text, name, help, spread);
    }
    let conflicts = MetricValue::Whole(i64::try_from(conflicts).unwrap_or(i64::MAX));
    family(&mut text, "quorate_history_conflicts", "gauge", conflicts);
    backup_reports::print_metrics(config, &mut text);
    disk_space::print_metrics(config, &mut text);
    for left in [certificate_validity(config), crl_validity(config), fallbacks].into_iter().flatten() {
        left.print(&mut text);
    }
    if config.http.process {
        let whole = |n: u64| MetricValue::Whole(i64::try_from(n).unwrap_or(i64::MAX));
        let cpu = MetricValue::Fraction(process::cpu().as_secs_f64());
        family(&mut text, "process_cpu_seconds_total", "counter", cpu);
        if let resident @ 1.. = process::memory().resident {
            family(&mut text, "process_resident_memory_bytes", "gauge", whole(resident));
        }
        family(&mut text, "process_open_fds", "gauge", MetricValue::Whole(process::open_files()));
        family(&mut text, "process_max_fds", "gauge", MetricValue::Whole(process::max_files()));
    }
    CommandResponse::new(200, PROMETHEUS, text)
}

/// Returns the seconds until the certificates of each kind of port expire, or `None` if no port uses TLS.
fn certificate_validity(config: &ServerConfig) -> Option<Labelled> {
    let values: Vec<_> = config.tls.keys().map(|(name, keys)| (name.to_owned(), keys.seconds_left())).collect();
    (!values.is_empty()).then_some(Labelled { name: "quorate_certificate_valid_seconds", kind: "gauge", values })
}

/// Returns the seconds until the first revocation list of each kind of port expires, or `None` if none does.
fn crl_validity(config: &ServerConfig) -> Option<Labelled> {
    let left = config.tls.keys().filter_map(|(name, keys)| Some((name.to_owned(), keys.crl_seconds_left()?)));
    let values: Vec<_> = left.collect();
    (!values.is_empty()).then_some(Labelled { name: "quorate_crl_valid_seconds", kind: "gauge", values })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn command_names_are_sorted_and_unique() {
        assert!(COMMANDS.is_sorted_by_key(|c| c.name));
        let all: Vec<_> = COMMANDS.iter().flat_map(|c| c.aliases.iter().chain([&c.name])).collect();
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len());
    }
}
