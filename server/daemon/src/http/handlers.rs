//! The handlers of the admin commands. Their responses use ZooKeeper's JSON keys.

use std::collections::BTreeSet;

use quorate_config::data_dir::VERSION_DIR;
use quorate_config::{ListenAddress, ServerConfig};
use quorate_core::config::{Member, MemberKind};
use quorate_core::event::Role;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::peer::Peer;
use quorate_support::version;

use super::commands::Context;
use super::json::{Fields, Json, fields, list};
use super::query::QueryError;
use super::snapshot::{self, PendingSnapshot};
use crate::host::AdminAction;
use crate::metrics::{Labelled, LabelledSummary, MetricValue};
use crate::status::four_letter::{environment_values, operation, peer_state};
use crate::status::listing::Vitals;
use crate::status::peer::{PeerStatusProvider, dir_sizes};
use crate::status::{Connection, Gauges, Overview, Sizes, StatusProvider as _, gauge_values};

/// The reason why a command has no immediate, successful result.
pub(super) enum CommandError {
    /// The query to the server's thread failed.
    Unanswered(QueryError),
    /// The server is not ready. The response has status 503, with these fields and this message.
    Unavailable(Fields, String),
    /// The command failed with this HTTP status and message.
    Refused(u16, String),
    /// The result follows once this snapshot has been written.
    Later(Box<PendingSnapshot>),
    /// The command or its arguments are invalid here. As in ZooKeeper, the response has status 200.
    Invalid(String),
}

impl From<QueryError> for CommandError {
    fn from(why: QueryError) -> Self {
        Self::Unanswered(why)
    }
}

pub(super) type CommandResult = Result<Fields, CommandError>;

/// The version of the tree digest algorithm that `hash` reports.
const DIGEST_VERSION: i64 = 2;

// ----- health and readiness -----------------------------------------------------------------------------------------

/// The liveness probe. It succeeds if the server's event loop responds.
pub(super) fn health(c: &mut Context<'_>) -> CommandResult {
    Ok(fields([("state", c.query_client.vitals()?.role.name().into())]))
}

/// The readiness probe. It succeeds if clients can connect to this server and write.
pub(super) fn ready(c: &mut Context<'_>) -> CommandResult {
    let Vitals { role, not_ready, join, client_ports, .. } = c.query_client.vitals()?;
    let mut state = fields([("state", role.name().into())]);
    let size_error = join.and_then(|join| join.size_error);
    state.extend(size_error.clone().map(|why| ("size_error".to_owned(), why.into())));
    let size_note = size_error.map(|why| format!("; the desired size cannot be read: {why}")).unwrap_or_default();
    match not_ready.or_else(|| client_port_problem(c, &client_ports)) {
        None => Ok(state),
        Some(why) => Err(CommandError::Unavailable(state, why + &size_note)),
    }
}

/// Returns the reason why clients cannot connect to this server, if there is one.
fn client_port_problem(c: &Context<'_>, addresses: &[ListenAddress]) -> Option<String> {
    if addresses.is_empty() {
        return Some("no client port is configured: set clientPort, or secureClientPort with a key store".to_owned());
    }
    let closed = addresses.iter().find(|address| !c.ports.has(address.port))?;
    Some(format!("client port {closed} is not open yet"))
}

/// The fallback for commands that the console implements, when no console handler is installed. Those commands query
/// other servers, which must not block the other commands.
pub(super) fn console_unavailable(_: &mut Context<'_>) -> CommandResult {
    Err(CommandError::Refused(
        503,
        "this command is not available: the server was started without the console's handlers".to_owned(),
    ))
}

fn serving_role(c: &mut Context<'_>) -> Result<Role, QueryError> {
    let vitals = c.query_client.vitals()?;
    vitals.serving.then_some(vitals.role).ok_or(QueryError::NotServing)
}

/// Starts a pass over the data files. The pass has ended when `quorate_scrubs_total` exceeds the number in the response.
pub(super) fn scrub(c: &mut Context<'_>) -> CommandResult {
    let passes = c.query_client.ask_and_do(AdminAction::Scrub, |s| s.peer.file_status().passes)?;
    Ok(fields([("scrubs", i64::try_from(passes).unwrap_or(i64::MAX).into())]))
}

pub(super) fn ruok(c: &mut Context<'_>) -> CommandResult {
    serving_role(c)?;
    Ok(Vec::new())
}

pub(super) fn is_read_only(c: &mut Context<'_>) -> CommandResult {
    let role = serving_role(c)?;
    Ok(fields([("read_only", (role == Role::ReadOnly).into())]))
}

pub(super) fn snapshot(c: &mut Context<'_>) -> CommandResult {
    Err(CommandError::Later(Box::new(snapshot::begin(c)?)))
}

// ----- configuration -----------------------------------------------------------------------------------------------

pub(super) fn configuration(c: &mut Context<'_>) -> CommandResult {
    let client = c.query_client.query_if_serving(|s| s.client_address())?;
    let config = c.config;
    let timing = &config.peer.timing;
    let directory = |dir: &std::path::Path| Json::from(dir.join(VERSION_DIR).display().to_string());
    Ok(fields([
        ("client_port", client.map_or(-1, |client| i64::from(client.port)).into()),
        ("data_dir", directory(&config.data_dir)),
        ("data_log_dir", directory(&config.data_log_dir)),
        ("tick_time", timing.tick_ms.into()),
        ("max_client_cnxns", config.peer.limits.max_client_cnxns.into()),
        ("min_session_timeout", timing.min_session_ms.into()),
        ("max_session_timeout", timing.max_session_ms.into()),
        ("server_id", config.peer.ensemble.as_ref().map_or(0, |_| config.peer.sid.0).into()),
        ("client_port_listen_backlog", config.backlog.map_or(-1, i64::from).into()),
    ]))
}

pub(super) fn initial_configuration(c: &mut Context<'_>) -> CommandResult {
    c.query_client.query_if_serving(|_| ())?;
    Ok(fields([("initial_configuration", c.config.text.clone().map_or(Json::Null, Json::Text))]))
}

pub(super) fn environment(c: &mut Context<'_>) -> CommandResult {
    Ok(environment_values(c.config).into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect())
}

pub(super) fn system_properties(c: &mut Context<'_>) -> CommandResult {
    let mut all = c.config.properties.clone();
    let of_process = environment_values(c.config).into_iter().filter(|(name, _)| !name.starts_with("os.memory."));
    let of_process = of_process.filter(|(name, _)| ["java.", "os.", "user."].iter().any(|part| name.starts_with(part)));
    all.extend(of_process.map(|(name, value)| (name.to_owned(), value)));
    Ok(all.into_iter().map(|(name, value)| (name, value.into())).collect())
}

pub(super) fn dirs(c: &mut Context<'_>) -> CommandResult {
    c.query_client.query_if_serving(|_| ())?;
    let sizes = dir_sizes(c.config);
    Ok(fields([("datadir_size", sizes.data.into()), ("logdir_size", sizes.log.into())]))
}

/// Reports the zxid and modification time of the newest snapshot file.
pub(super) fn last_snapshot(c: &mut Context<'_>) -> CommandResult {
    c.query_client.query_if_serving(|_| ())?;
    let files = std::fs::read_dir(c.config.data_dir.join(VERSION_DIR)).into_iter().flatten().flatten();
    let snapshots = files.filter_map(|file| {
        let name = file.file_name().into_string().ok()?;
        // Compressed snapshots have a file extension.
        let zxid = name.strip_prefix("snapshot.")?;
        let zxid = zxid.strip_suffix(".gz").or_else(|| zxid.strip_suffix(".snappy")).unwrap_or(zxid);
        let written = file.metadata().ok()?.modified().ok()?.duration_since(std::time::UNIX_EPOCH).ok()?;
        Some((u64::from_str_radix(zxid, 16).ok()?, written.as_secs()))
    });
    let (zxid, seconds) = snapshots.max().map_or((u64::MAX, Json::Int(-1)), |(zxid, at)| (zxid, at.into()));
    Ok(fields([("zxid", format!("{zxid:x}").into()), ("timestamp", seconds)]))
}

// ----- clients -----------------------------------------------------------------------------------------------------

pub(super) fn connections(c: &mut Context<'_>) -> CommandResult {
    let connections = c.query_client.query_if_serving(|s| s.connections())?;
    Ok(connection_lists(&connections, true))
}

fn connection_lists(all: &[Connection], details: bool) -> Fields {
    let none: [Json; 0] = [];
    let all = all.iter().map(|one| Json::Object(connection(one, details)).printed());
    fields([("connections", list(all)), ("secure_connections", list(none))])
}

fn connection(c: &Connection, details: bool) -> Fields {
    let mut all = fields([
        ("remote_socket_address", c.remote.to_string().into()),
        ("interest_ops", i64::from(c.reading).into()),
        ("outstanding_requests", c.queued.into()),
        ("packets_received", c.received.into()),
        ("packets_sent", c.sent.into()),
    ]);
    match c.session.as_ref().filter(|_| details) {
        Some(s) => all.extend(fields([
            ("session_id", s.id.0.into()),
            ("last_operation", s.last_op.map_or("NA", operation).into()),
            ("established", s.established_ms.into()),
            ("session_timeout", s.timeout_ms.into()),
            ("last_cxid", s.last_cxid.into()),
            ("last_zxid", s.last_zxid.0.into()),
            ("last_response_time", s.last_response_ms.into()),
            ("last_latency", s.last_latency.into()),
            ("min_latency", s.latency.min.into()),
            ("avg_latency", s.latency.total.checked_div(s.latency.count).unwrap_or(0).into()),
            ("max_latency", s.latency.max.into()),
        ])),
        None if details => all.extend(fields([("session_id", SessionId::NONE.0.into())])),
        None => {}
    }
    all
}

pub(super) fn watch_summary(c: &mut Context<'_>) -> CommandResult {
    let t = c.query_client.query_if_serving(|s| s.watch_totals())?;
    Ok(fields([
        ("num_connections", t.connections.into()),
        ("num_paths", t.paths.into()),
        ("num_total_watches", t.watches.into()),
    ]))
}

// ----- metrics ------------------------------------------------------------------------------------------------------

fn metric_to_json(value: MetricValue) -> Json {
    match value {
        MetricValue::Whole(n) => n.into(),
        MetricValue::Fraction(x) => x.into(),
    }
}

pub(super) fn monitor(c: &mut Context<'_>) -> CommandResult {
    let ask = |s: &PeerStatusProvider<'_>| (s.overview(), s.gauges(), s.metrics().clone());
    let (overview, gauges, mut metrics) = c.query_client.query_if_serving(ask)?;
    let mut all = fields([
        ("version", version::full(c.config.legacy_date).into()),
        ("server_state", overview.role.name().into()),
    ]);
    if let Some(state) = peer_state(overview.role) {
        all.push(("peer_state".to_owned(), state.into()));
    }
    gauges.complete(&mut metrics);
    all.extend(
        gauge_values(&overview, &gauges).into_iter().map(|(name, value)| (name.to_owned(), metric_to_json(value))),
    );
    all.extend(gauges.quotas.iter().flat_map(Labelled::keys).map(|(name, value)| (name, metric_to_json(value))));
    all.extend(gauges.usage.iter().flat_map(LabelledSummary::keys).map(|(name, value)| (name, metric_to_json(value))));
    all.extend(metrics.measured().into_iter().map(|(name, value)| (name, metric_to_json(value))));
    // `quorate backup` reads this before it starts.
    let backup = gauges.extra.iter().filter(|extra| extra.name == "quorate_memory_backup_bytes");
    all.extend(backup.map(|extra| (extra.name.to_owned(), metric_to_json(extra.value))));
    Ok(all)
}

pub(super) fn server_stats(c: &mut Context<'_>) -> CommandResult {
    let (overview, gauges, slow) =
        c.query_client.query_if_serving(|s| (s.overview(), s.gauges(), s.metrics().slow_fsyncs))?;
    Ok(statistics(c.config, &overview, &gauges, slow))
}

pub(super) fn stats(c: &mut Context<'_>) -> CommandResult {
    let ask = |s: &PeerStatusProvider<'_>| (s.overview(), s.gauges(), s.metrics().slow_fsyncs, s.connections());
    let (overview, gauges, slow, connections) = c.query_client.query_if_serving(ask)?;
    let mut all = statistics(c.config, &overview, &gauges, slow);
    all.extend(connection_lists(&connections, false));
    Ok(all)
}

fn statistics(config: &ServerConfig, o: &Overview, g: &Gauges, slow_fsyncs: i64) -> Fields {
    let sizes = |s: &Sizes| {
        let sizes = [("last_buffer_size", s.last), ("min_buffer_size", s.min), ("max_buffer_size", s.max)];
        Json::Object(fields(sizes.map(|(name, value)| (name, value.into()))))
    };
    let dirs = dir_sizes(config);
    let server = fields([
        ("packets_sent", o.sent.into()),
        ("packets_received", o.received.into()),
        ("fsync_threshold_exceed_count", slow_fsyncs.into()),
        ("client_response_stats", sizes(&g.responses)),
        ("server_state", o.role.name().into()),
        ("outstanding_requests", o.outstanding.into()),
        ("min_latency", o.latency.min.into()),
        ("avg_latency", o.latency.average().into()),
        ("max_latency", o.latency.max.into()),
        ("data_dir_size", dirs.data.into()),
        ("log_dir_size", dirs.log.into()),
        ("last_processed_zxid", o.zxid.0.into()),
        ("num_alive_client_connections", o.connections.into()),
        ("auth_failed_count", g.auth_failed.into()),
        // These count connections without a client certificate, which this server does not measure.
        ("non_mtlsremote_conn_count", 0_i64.into()),
        ("non_mtlslocal_conn_count", 0_i64.into()),
        ("provider_null", false.into()),
        ("uptime", g.uptime_ms.into()),
    ]);
    let mut all = fields([
        ("version", version::full(config.legacy_date).into()),
        ("read_only", (o.role == Role::ReadOnly).into()),
        ("server_stats", server.into()),
        ("client_response", sizes(&g.responses)),
    ]);
    if let Some(proposals) = &o.proposals {
        all.push(("proposal_stats".to_owned(), sizes(proposals)));
    }
    all.push(("node_count".to_owned(), o.node_count.into()));
    all
}

pub(super) fn hash(c: &mut Context<'_>) -> CommandResult {
    let digests = c.query_client.query_if_serving(|s| s.digests())?.into_iter().map(|(zxid, digest)| {
        let values = [("zxid", zxid.0.into()), ("digest", digest.into()), ("digest_version", DIGEST_VERSION.into())];
        fields(values)
    });
    Ok(fields([("digests", list(digests))]))
}

// ----- commands that change state -----------------------------------------------------------------------------------

fn reset(c: &mut Context<'_>, action: AdminAction) -> CommandResult {
    c.query_client.query_if_serving(|_| ())?;
    c.query_client.ask_and_do(action, |_| ())?;
    Ok(Vec::new())
}

pub(super) fn reset_stats(c: &mut Context<'_>) -> CommandResult {
    reset(c, AdminAction::ResetStats)
}

pub(super) fn reset_connections(c: &mut Context<'_>) -> CommandResult {
    reset(c, AdminAction::ResetConnections)
}

/// Succeeds without doing anything, because this server has no resettable statistics about observers.
pub(super) fn reset_observers(c: &mut Context<'_>) -> CommandResult {
    reset(c, AdminAction::Nothing)
}

pub(super) fn trace_mask(c: &mut Context<'_>) -> CommandResult {
    Ok(fields([("tracemask", c.query_client.ask(|s| s.trace_mask())?.into())]))
}

pub(super) fn set_trace_mask(c: &mut Context<'_>) -> CommandResult {
    let expected = "setTraceMask requires long traceMask argument";
    let Some(text) = c.request.parameter("traceMask") else { return Err(CommandError::Invalid(expected.to_owned())) };
    let mask: i64 = text.parse().map_err(|_| CommandError::Invalid(format!("{expected}, got {text}")))?;
    c.query_client.ask_and_do(AdminAction::TraceMask(mask), |_| ())?;
    Ok(fields([("tracemask", mask.into())]))
}

// ----- the ensemble ------------------------------------------------------------------------------------------------

/// Returns the host part of `host:port`.
fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Reports the desired and the actual voters of a server with `--join`, and what it waits for.
pub(super) fn membership(c: &mut Context<'_>) -> CommandResult {
    let status = c.query_client.vitals()?.join;
    let mut all = fields([("join", status.is_some().into())]);
    if let Json::Object(status) = Json::from(&serde_json::json!(status)) {
        all.extend(status);
    }
    Ok(all)
}

pub(super) fn leader(c: &mut Context<'_>) -> CommandResult {
    let found = c.query_client.query_if_serving(|s| {
        let leader = s.view().leader?;
        let host = s.peer.config().ensemble.as_ref()?.member(leader).map(|m| host_of(&m.quorum).to_owned());
        Some((leader, host.unwrap_or_default()))
    })?;
    let (leader, host) = found.ok_or_else(|| CommandError::Invalid("server is not initialized".to_owned()))?;
    Ok(fields([
        ("is_leader", (leader == c.config.peer.sid).into()),
        ("leader_id", leader.0.into()),
        ("leader_ip", host.into()),
    ]))
}

pub(super) fn observers(c: &mut Context<'_>) -> CommandResult {
    let observers = c.query_client.query_if_serving(|s| {
        let observers = s.view().learners.into_iter().filter(|l| l.observer && l.synced);
        observers.map(|l| (s.learners_since.get(&l.sid.unwrap_or_default()).copied(), l)).collect::<Vec<_>>()
    })?;
    let count = observers.len();
    let observers = observers.into_iter().map(|(since, l)| {
        fields([
            ("remote_socket_address", format!("/{}", l.remote).into()),
            ("sid", l.sid.unwrap_or_default().0.into()),
            ("established", since.map_or(Json::Null, Json::from)),
            ("queued_packets_size", l.queued_bytes.into()),
            ("packets_received", l.packets.received.into()),
            ("packets_sent", l.packets.sent.into()),
            ("requests", l.packets.requests.into()),
            ("last_zxid", l.sent.0.into()),
        ])
    });
    Ok(fields([("synced_observers", count.into()), ("observers", list(observers))]))
}

fn members(peer: &Peer) -> Vec<Member> {
    peer.config().ensemble.as_ref().map(|e| e.members.clone()).unwrap_or_default()
}

pub(super) fn voting_view(c: &mut Context<'_>) -> CommandResult {
    let members = c.query_client.query_if_serving(|s| members(s.peer))?;
    let voters = members.into_iter().filter(|m| m.kind == MemberKind::Participant).map(|m| {
        let values = fields([
            ("server_addresses", list(m.quorum_addresses())),
            ("election_addresses", list(m.election_addresses())),
            ("client_address", m.client.as_deref().unwrap_or_default().into()),
            ("learner_type", "participant".into()),
        ]);
        (m.sid.0.to_string(), values.into())
    });
    Ok(fields([("current_config", Json::Object(voters.collect()))]))
}

/// Formats an address the way ZooKeeper serialises its `MultipleAddresses` class.
fn address(all: &[&str]) -> Json {
    let port = |of: &&str| of.rsplit_once(':').and_then(|(_, port)| port.parse::<i64>().ok()).unwrap_or(0);
    let ports: BTreeSet<i64> = all.iter().map(port).collect();
    let (one, each) = (all.first().copied().unwrap_or_default(), || list(all.iter().copied()));
    fields([
        ("empty", false.into()),
        ("all_addresses", each()),
        ("wildcard_addresses", list(ports.iter().map(|port| format!("0.0.0.0:{port}")))),
        ("all_ports", list(ports)),
        ("all_host_strings", list(all.iter().map(|of| host_of(of)))),
        // These are the server's own addresses, so they count as reachable.
        ("reachable_address", one.into()),
        ("all_reachable_addresses", each()),
        ("all_reachable_addresses_or_all", each()),
        ("reachable_or_one", one.into()),
        ("one", one.into()),
    ])
    .into()
}

pub(super) fn zab_state(c: &mut Context<'_>) -> CommandResult {
    struct ZabStatus {
        role: Role,
        member: Option<Member>,
        zxid: Zxid,
        state: &'static str,
    }
    let status = c.query_client.ask(|s| {
        let peer = s.peer;
        let role = peer.role();
        let state = match role {
            _ if peer.serving() => "broadcast",
            Role::Recovering | Role::Looking => "election",
            _ if peer.epoch() == 0 => "discovery",
            _ => "synchronization",
        };
        let member = members(peer).into_iter().find(|m| m.sid == peer.config().sid);
        ZabStatus { role, member, zxid: peer.logged_zxid(), state }
    })?;
    let Some(member) = status.member.filter(|_| !matches!(status.role, Role::Standalone | Role::ReadOnly)) else {
        return Ok(fields([("voting", false.into()), ("zabstate", "".into())]));
    };
    // If the `server.N` line has no client address, `clientPort` applies.
    let client = member.client.as_deref().map(str::to_owned);
    let client = client.or_else(|| c.config.client.as_ref().map(ToString::to_string));
    Ok(fields([
        ("myid", member.sid.0.into()),
        ("is_leader", (status.role == Role::Leading).into()),
        ("quorum_address", address(&member.quorum_addresses().collect::<Vec<_>>())),
        ("election_address", address(&member.election_addresses().collect::<Vec<_>>())),
        ("client_address", client.unwrap_or_default().into()),
        ("voting", (member.kind == MemberKind::Participant).into()),
        ("last_zxid", format!("{:#x}", status.zxid.0).into()),
        ("zab_epoch", status.zxid.epoch().into()),
        ("zab_counter", i64::from(status.zxid.counter()).into()),
        ("zabstate", status.state.into()),
    ]))
}
