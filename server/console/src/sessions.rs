//! Lists the ensemble's sessions, with their connections, ephemeral znodes and idle times.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_core::ids::{Millis, SessionId, Sid};
use quorate_core::wire::records::Id;
use quorate_daemon::http::format_response;
use quorate_daemon::status::peer::PeerStatusProvider;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::caller::Caller;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResponse, ApiResult, JSON};
use crate::tree::{PAGE_MAX, TreeView, is_listed, session_id, session_of};
use crate::{Shared, lock};

/// The maximum number of ephemeral paths that are listed for one session.
const PATHS_MAX: usize = 200;

/// The maximum number of characters of a client's user names that are reported.
const USER_MAX: usize = 500;
/// A rate is derived from two reports of another member only if they are at most this far apart.
const RATE_PERIOD_MAX: Duration = Duration::from_secs(60);
/// The minimum time for which the connections reported by other members are cached.
const CACHE_TTL: Duration = Duration::from_secs(2);
/// The other members' reports are cached for at least this multiple of the time that it took to fetch them.
const CACHE_TIME_FACTOR: u32 = 20;
/// Watches are counted per session only if the server has at most this many in total.
const WATCHES_MAX: usize = 20_000;
/// The maximum size of another member's list of connections, in bytes.
const RESPONSE_MAX: u64 = 64 << 20;

/// A session, with its connection if a server reports one.
#[derive(Clone, Debug)]
struct Session {
    id: SessionId,
    timeout: Millis,
    /// The number of ephemeral znodes that the session owns. `paths` lists the first few.
    owned: usize,
    paths: Vec<String>,
    connection: Option<Connection>,
    /// The session's idle time in ms, as reported by the server that it is connected to, or else by the leader.
    silent: Option<Millis>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Connection {
    /// The server that the client is connected to.
    #[serde(skip)]
    server: Sid,
    remote: String,
    /// The authenticated user. ZooKeeper servers report neither this nor the idle time (`silent`, in ms).
    user: Option<String>,
    silent: Option<Millis>,
    /// The number of watches, or `None` if they were not counted.
    watches: Option<usize>,
    began: Millis,
    requests: u64,
    /// The recent number of requests per second. ZooKeeper and older servers do not report it.
    rate: Option<f64>,
    average: Option<f64>,
    max: i64,
}

/// Returns the user names among a client's authenticated identities, separated by commas.
pub(super) fn user(ids: &[Id<'_>]) -> String {
    let names = ids.iter().filter(|id| !matches!(id.scheme(), "ip" | "super"));
    let characters = names.enumerate().flat_map(|(index, id)| {
        let name = id.id().chars().take_while(|c| *c != ':' || id.scheme() != "digest");
        if index == 0 { "" } else { ", " }.chars().chain(name)
    });
    characters.take(USER_MAX).collect()
}

/// Only administrators learn who is logged in, because a user's name is half of a password.
fn hide_users<'a>(connections: impl Iterator<Item = &'a mut Connection>, shared: &Shared, caller: &Caller) {
    if !caller.is_administrator(&shared.config) {
        connections.for_each(|connection| connection.user = None);
    }
}

/// Converts a count for a period of `ms` to a rate per second, with one decimal place.
pub(super) fn per_second(count: u64, ms: Millis) -> f64 {
    (count as f64 * 10_000.0 / ms.max(1) as f64).round() / 10.0
}

/// The cached connections of the other members, with the time at which they were fetched and how long that took.
#[derive(Default)]
pub(super) struct RemoteSessionCache(Option<(Instant, Duration, Arc<SessionActivity>)>);

/// The information about sessions that is not stored in the tree.
#[derive(Debug, Default)]
struct SessionActivity {
    connections: BTreeMap<SessionId, Connection>,
    /// The idle time in ms of each session that the leader has not heard from for over half its timeout.
    silent: BTreeMap<SessionId, Millis>,
    /// Whether the other members were asked with an administrator's password, so that they name the users.
    has_login: bool,
}

/// One entry in the response to the admin command `connections`.
#[derive(Deserialize)]
struct ConnectionEntry {
    remote_socket_address: String,
    #[serde(default)]
    session_id: i64,
    #[serde(default)]
    established: Millis,
    #[serde(default)]
    packets_received: u64,
    #[serde(default)]
    avg_latency: f64,
    #[serde(default)]
    max_latency: i64,
}

/// A member's list of connections: the response to `clients` from Quorate, or to `connections` from ZooKeeper.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum ConnectionReport {
    Clients {
        clients: Vec<(i64, Connection)>,
        silent: Vec<(i64, Millis)>,
    },
    #[serde(skip_serializing)]
    Connections {
        connections: Vec<ConnectionEntry>,
    },
}

impl SessionActivity {
    /// Derives the rates that members do not report from their packet counts, which include pings.
    fn derive_rates(&mut self, earlier: &Self, elapsed: Duration) {
        let ms = Millis::try_from(elapsed.as_millis()).unwrap_or(Millis::MAX);
        for (id, now) in self.connections.iter_mut().filter(|(_, now)| now.rate.is_none()) {
            let then = earlier.connections.get(id).filter(|then| then.remote == now.remote);
            now.rate = then.and_then(|then| now.requests.checked_sub(then.requests)).map(|count| per_second(count, ms));
        }
    }

    fn add(&mut self, server: Sid, report: ConnectionReport) {
        match report {
            ConnectionReport::Clients { clients, silent } => {
                let ours = clients.into_iter().map(|(id, one)| (SessionId(id), Connection { server, ..one }));
                self.connections.extend(ours);
                self.silent.extend(silent.into_iter().map(|(id, ms)| (SessionId(id), ms)));
            }
            ConnectionReport::Connections { connections } => {
                let with_session = connections.into_iter().filter(|one| one.session_id != 0);
                self.connections.extend(with_session.map(|one| {
                    let connection = Connection {
                        server,
                        remote: one.remote_socket_address.trim_start_matches('/').to_owned(),
                        began: one.established,
                        requests: one.packets_received,
                        average: Some(one.avg_latency),
                        max: one.max_latency,
                        ..Connection::default()
                    };
                    (SessionId(one.session_id), connection)
                }));
            }
        }
    }
}

fn remote_activity(shared: &Shared, caller: &Caller) -> ApiResult<Arc<SessionActivity>> {
    let login = caller.login.as_ref().filter(|_| caller.is_administrator(&shared.config)).map(|login| &*login.auth);
    if let Some((at, took, known)) = &shared.remote_sessions().0
        && at.elapsed() < CACHE_TTL.max(*took * CACHE_TIME_FACTOR)
        && (known.has_login || login.is_none())
    {
        return Ok(Arc::clone(known));
    }
    let (began, mut known) = (Instant::now(), SessionActivity { has_login: login.is_some(), ..Default::default() });
    for (server, report) in shared.command_of_others(&["clients", "connections"], login, RESPONSE_MAX)? {
        known.add(server, report);
    }
    let earlier = shared.remote_sessions().0.clone();
    if let Some((at, _, earlier)) = earlier.filter(|(at, ..)| (CACHE_TTL..RATE_PERIOD_MAX).contains(&at.elapsed())) {
        known.derive_rates(&earlier, at.elapsed());
    }
    let known = Arc::new(known);
    shared.remote_sessions().0 = Some((Instant::now(), began.elapsed(), Arc::clone(&known)));
    Ok(known)
}

/// Returns this server's client connections and, on the leader, the idle sessions of the whole ensemble.
fn local_activity(source: &PeerStatusProvider<'_>) -> SessionActivity {
    let (peer, now) = (source.peer, source.now);
    let few = peer.watches().count() <= WATCHES_MAX;
    let activity = peer.front().activity(now.mono_ms);
    let recent: BTreeMap<_, _> = activity.clients.iter().map(|client| (client.link, client.recent.requests)).collect();
    let mut known = SessionActivity::default();
    for c in peer.front().connections() {
        let Some(id) = c.session else { continue };
        let silent = Millis::from(c.timeout_ms) - (c.idle_at_mono_ms - now.mono_ms);
        let one = Connection {
            server: peer.config().sid,
            remote: c.remote.to_string(),
            user: Some(user(peer.front().identities(c.link))),
            silent: Some(silent.max(0)),
            watches: few.then(|| peer.watches().watches_of(c.link).count()),
            began: now.wall_ms - (now.mono_ms - c.stats.established),
            requests: c.stats.received,
            rate: Some(per_second(recent.get(&c.link).copied().unwrap_or(0), activity.window_ms)),
            average: (c.stats.latency.count > 0).then(|| c.stats.latency.total as f64 / c.stats.latency.count as f64),
            max: c.stats.latency.max,
        };
        known.connections.insert(id, one);
    }
    for (at, sessions) in source.view().expiry {
        for id in sessions {
            let timeout = peer.tree().sessions().get(&id).copied().unwrap_or_default();
            let silent = Millis::from(timeout) - (at - now.mono_ms);
            if silent * 2 > Millis::from(timeout) {
                known.silent.insert(id, silent);
            }
        }
    }
    known
}

/// Adds the client's address and user to the JSON object that describes the owner of an ephemeral znode.
pub(super) struct Owners {
    here: SessionActivity,
    elsewhere: Arc<SessionActivity>,
    shows_users: bool,
}

impl Owners {
    pub(super) fn new(shared: &Shared, caller: &Caller) -> ApiResult<Self> {
        let shows_users = caller.is_administrator(&shared.config);
        Ok(Self { elsewhere: remote_activity(shared, caller)?, here: shared.query(local_activity)?, shows_users })
    }
    pub(super) fn annotate(&self, owner: &mut Value) {
        let Some(id) = owner["session"].as_str().and_then(session_id) else { return };
        let found = self.here.connections.get(&id).or_else(|| self.elsewhere.connections.get(&id));
        if let Some(connection) = found {
            owner["remote"] = connection.remote.as_str().into();
            owner["user"] = connection.user.as_deref().filter(|_| self.shows_users).into();
        }
    }
}

/// Handles `GET /commands/clients`, which reports this server's connections to the consoles of other members.
pub(super) fn clients(shared: &Shared, caller: &Caller) -> ApiResult {
    let _collecting = lock(&shared.collecting_sessions);
    let mut known = shared.query(local_activity)?;
    hide_users(known.connections.values_mut(), shared, caller);
    let report = ConnectionReport::Clients {
        clients: known.connections.into_iter().map(|(id, one)| (id.0, one)).collect(),
        silent: known.silent.into_iter().map(|(id, ms)| (id.0, ms)).collect(),
    };
    let body = serde_json::to_value(report).unwrap_or_default();
    Ok(ApiResponse::new(JSON, format_response("clients", &body, None).into_bytes()))
}

/// Lists all sessions, or only one with more of its paths. Each session's paths begin with one for each of the `words`
/// that any of them contains.
fn list(view: &TreeView<'_>, only: Option<SessionId>, words: &[String], elsewhere: &SessionActivity) -> Vec<Session> {
    let mut here = local_activity(view.source);
    let known = view.tree.sessions().iter().map(|(id, timeout)| (*id, Millis::from(*timeout)));
    let mut all: BTreeMap<SessionId, Millis> = known.collect();
    // Add the local sessions, which are not in the tree.
    for c in view.source.peer.front().connections() {
        c.session.into_iter().for_each(|id| _ = all.entry(id).or_insert(c.timeout_ms.into()));
    }
    all.retain(|id, _| only.is_none_or(|only| only == *id));
    let paths_max = if only.is_some() { PATHS_MAX } else { 2 };
    let session = |(id, timeout): (SessionId, Millis)| {
        let mut owned = 0;
        let mut paths: Vec<String> = Vec::new();
        for path in view.tree.ephemerals_of(id) {
            owned += 1;
            let is_sought = |word: &String| contains(&path, word) && !paths.iter().any(|other| contains(other, word));
            let is_sought = words.iter().any(is_sought);
            if (is_sought || paths.len() < paths_max) && is_listed(view, "/", &path) {
                paths.insert(if is_sought { 0 } else { paths.len() }, path);
            }
        }
        let connection = here.connections.remove(&id).or_else(|| elsewhere.connections.get(&id).cloned());
        let idle_at_leader = || here.silent.get(&id).or_else(|| elsewhere.silent.get(&id)).copied();
        let silent = connection.as_ref().and_then(|c| c.silent).or_else(idle_at_leader);
        Session { id, timeout, owned, paths, connection, silent }
    };
    all.into_iter().map(session).collect()
}

fn row(s: &Session) -> Value {
    let connection = s.connection.as_ref().map(|here| {
        json!({
            "server": here.server.0,
            "remote": here.remote,
            "user": here.user,
            "began": here.began,
            "silent": here.silent,
            "watches": here.watches,
            "requests": here.requests,
            "rate": here.rate,
            "average": here.average,
            "max": here.max,
        })
    });
    // The top byte of a session id is the id of the server that created the session.
    json!({
        "id": s.id.to_string(),
        "server": (s.id.0 >> 56) & 0xff,
        "timeout": s.timeout,
        "owned": s.owned,
        "paths": s.paths,
        "silent": s.silent,
        "connection": connection,
    })
}

fn contains(text: &str, lower_case: &str) -> bool {
    text.to_lowercase().contains(lower_case)
}

fn matches_filter(s: &Session, word: &str) -> bool {
    let user = |c: &Connection| c.user.as_ref().is_some_and(|user| contains(user, word));
    let server = |c: &Connection| word.strip_prefix('s').is_some_and(|sid| sid == c.server.to_string());
    s.id.to_string().contains(word)
        || s.connection.as_ref().is_some_and(|c| c.remote.contains(word) || user(c) || server(c))
        || s.paths.iter().any(|path| contains(path, word))
}

/// Handles `GET sessions`: returns one page of sessions or, with `id=`, one session with its ephemeral paths.
pub(super) fn sessions(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let elsewhere = remote_activity(shared, caller)?;
    let others_age_ms = shared.remote_sessions().0.as_ref().map(|(at, ..)| at.elapsed().as_millis() as u64);
    // Taken only now, because the other members need their own locks to answer.
    let _collecting = lock(&shared.collecting_sessions);
    if let Some(id) = session_of(request)? {
        let find = move |view: &TreeView<'_>| Ok(list(view, Some(id), &[], &elsewhere).pop());
        let found = shared.view(caller, find)?;
        let mut found = found.ok_or_else(|| ApiError::new(404, format!("session {id} does not exist or has ended")))?;
        hide_users(found.connection.iter_mut(), shared, caller);
        let mut body = row(&found);
        body["others_age_ms"] = others_age_ms.into();
        return Ok(ApiResponse::json(&body));
    }
    let filter = request.parameter("filter").unwrap_or_default().to_lowercase();
    let words: Vec<String> = filter.split_whitespace().map(str::to_owned).collect();
    let read =
        move |view: &TreeView<'_>| Ok((view.zxid(), view.source.now.wall_ms, list(view, None, &words, &elsewhere)));
    let (zxid, at, mut all) = shared.view(caller, read)?;
    hide_users(all.iter_mut().filter_map(|s| s.connection.as_mut()), shared, caller);
    let total = all.len();
    all.retain(|s| filter.split_whitespace().all(|word| matches_filter(s, word)));
    let silent = |s: &Session| s.silent.map(|ms| ms * 1000 / s.timeout.max(1));
    let descending = |all: &mut [Session], of: fn(&Connection) -> Option<f64>| {
        let value = |s: &Session| s.connection.as_ref().and_then(of).unwrap_or(-1.0);
        all.sort_by(|a, b| value(b).total_cmp(&value(a)));
    };
    match request.parameter("sort").unwrap_or("silent") {
        // The session that is closest to expiring comes first.
        "silent" => all.sort_by_key(|s| Reverse(silent(s))),
        "owned" => all.sort_by_key(|s| Reverse(s.owned)),
        "watches" => all.sort_by_key(|s| Reverse(s.connection.as_ref().and_then(|c| c.watches))),
        "began" => all.sort_by_key(|s| s.connection.as_ref().map_or(Millis::MAX, |c| c.began)),
        "rate" => descending(&mut all, |c| c.rate),
        "average" => descending(&mut all, |c| c.average),
        other => {
            return Err(ApiError::new(
                400,
                format!("sort={other}: expected silent, owned, watches, began, rate or average"),
            ));
        }
    }
    let (from, limit) = (request.number("from")?.unwrap_or(0), request.number("limit")?.unwrap_or(100).min(PAGE_MAX));
    let rows: Vec<Value> = all.iter().skip(from).take(limit).map(row).collect();
    let count = all.len();
    let body = json!({
        "total": total, "count": count, "from": from, "sessions": rows, "zxid": zxid.0, "at": at,
        "others_age_ms": others_age_ms,
    });
    Ok(ApiResponse::json(&body))
}
