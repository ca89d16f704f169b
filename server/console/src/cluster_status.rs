//! The status of every member of the ensemble, as the console's page and the admin command `may_stop` show it.

use std::collections::BTreeMap;
use std::time::Instant;

use quorate_client::health;
use quorate_client::health::cluster::{Cluster, Collector, MemberStatus, skew};
use quorate_client::health::report::{NoStatus, ServerStatus};
use quorate_config::admin_address::{admin_address, host_of};
use quorate_core::config::{Ensemble, Member};
use quorate_core::ids::{Millis, Sid};
use quorate_daemon::http::format_response;
use quorate_daemon::status::history::RolePeriod;
use serde_json::{Value, json};

use crate::Shared;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResponse, ApiResult, JSON};
use crate::status::local_status;

/// The maximum number of events in a response.
const EVENTS_MAX: usize = 200;

/// The status of all members, and when it was collected.
#[derive(Clone, Debug)]
pub(super) struct ClusterStatus {
    cluster: Cluster,
    /// The admin servers of the other members, to which the page links when this server does not respond.
    consoles: BTreeMap<Sid, String>,
    /// When the first member was asked, and when the last one had responded or timed out.
    pub(super) began: Instant,
    pub(super) taken: Instant,
}

/// Queries this server and all other members.
pub(super) fn collect(shared: &Shared) -> ApiResult<ClusterStatus> {
    let began = Instant::now();
    let ensemble = shared.check(|source| source.peer.config().ensemble.as_deref().map(|now| Ensemble::clone(now)))?;
    let (config, sid) = (&shared.config.peer, shared.config.peer.sid);
    let cluster = match &ensemble {
        None => Cluster::standalone(sid, local_status(shared)?),
        Some(ensemble) => {
            let ask = |member: &Member| {
                if member.sid == sid {
                    local_status(shared).map_err(|_| NoStatus::Unreachable)
                } else {
                    shared.query_member(member, &ensemble.members)
                }
            };
            let collector = Collector {
                ask: &ask,
                is_stopping: &|| shared.is_stopping(),
                tick_ms: config.timing.tick_ms,
                has_observer_masters: config.observer_port.is_some(),
                last_statuses: &shared.last_statuses,
            };
            collector.collect(ensemble)
        }
    };
    let others = ensemble.iter().flat_map(|ensemble| &ensemble.members).filter(|member| member.sid != sid);
    let consoles = others.filter_map(|member| Some((member.sid, admin_address(&shared.config, member)?))).collect();
    Ok(ClusterStatus { cluster, consoles, began, taken: Instant::now() })
}

impl ClusterStatus {
    /// Returns a string that changes only when the cluster's state changes, and not with its metrics. Event streams use
    /// it to decide when to send an update.
    pub(super) fn fingerprint(&self) -> String {
        let rows = self.cluster.rows.iter().map(|row| {
            let c = row.status.as_ref();
            format!(
                "{}:{:?}:{}:{};",
                row.sid,
                (
                    row.role(),
                    row.evidence,
                    c.map(|c| (c.epoch, c.serving, &c.data_fault, c.files.as_ref().map(|f| (f.repairs, &f.problem))))
                ),
                row.synced,
                c.map_or(0, |c| c.past.moments.len() + c.gone.len())
            )
        });
        rows.collect()
    }

    /// Returns the cluster status and its evaluation as JSON for the page.
    pub(super) fn json(&self, own: Sid) -> Value {
        let (verdict, findings) = self.cluster.assess();
        let (order, answers) = self.cluster.evaluate(|seen, quorum| {
            let answers: Vec<_> = seen.iter().map(|s| health::may_stop(s.sid, seen, quorum)).collect();
            (health::restart_order(seen), answers)
        });
        let servers = self.cluster.rows.iter().zip(answers).map(|(row, may)| {
            let member = row.member.as_ref();
            let c = row.status.as_ref();
            json!({
                "sid": row.sid.0,
                "address": member.map(|m| host_of(&m.quorum)),
                "client": member.and_then(|m| m.client.as_deref()),
                "console": self.consoles.get(&row.sid),
                "votes": row.votes(),
                "role": row.role(),
                "evidence": row.evidence.name(),
                "in_step": row.synced,
                "behind": c.filter(|c| c.serving).map(|_| row.behind),
                "epoch": c.map(|c| c.epoch),
                "applied": c.map(|c| c.applied),
                "logged": c.map(|c| c.logged),
                "clients": c.and_then(|c| c.clients),
                "p99_ms": c.and_then(|c| c.p99_ms),
                "fsync_ms": c.and_then(|c| c.fsync_ms),
                "free_percent": c.and_then(|c| c.free_percent),
                "uptime_ms": c.and_then(|c| c.uptime_ms),
                "version": c.map(|c| &c.version),
                "disk": c.map(|c| c.disk),
                "files": c.and_then(|c| c.files.as_ref()),
                "memory": c.map(|c| c.memory),
                "reading": c.and_then(|c| c.reading.as_ref()),
                "silent_since": self.cluster.silent_since(row),
                "stays": self.role_history(row),
                "may_stop": { "answer": may.may.name(), "short": may.short, "why": may.why },
            })
        });
        let servers: Vec<Value> = servers.collect();
        let all = || self.cluster.rows.iter().filter_map(|row| row.status.as_ref());
        let is_partial = |of: fn(&ServerStatus) -> Option<u64>| {
            self.cluster.rows.iter().any(|row| row.role().is_some() && row.status.as_ref().and_then(of).is_none())
        };
        let level = verdict.level.name();
        json!({
            "at": self.cluster.at,
            "age_ms": self.began.elapsed().as_millis() as u64,
            "own": own.0,
            "verdict": { "level": level, "badge": verdict.badge, "text": verdict.text, "more": verdict.more },
            "findings": findings.iter().map(|f| json!({
                "level": f.level.name(), "title": f.title, "why": f.why, "remedy": f.remedy,
                "shown_by": f.shown_by.iter().map(|(sid, figure)| json!([sid.0, figure.name()])).collect::<Vec<_>>(),
            })).collect::<Vec<_>>(),
            "servers": servers,
            "order": order.iter().map(|step| json!({ "sid": step.sid.0, "why": step.why })).collect::<Vec<_>>(),
            "events": self.events(),
            "rate": all().filter_map(|c| c.rate).sum::<u64>(),
            "clients": all().filter_map(|c| c.clients).sum::<u64>(),
            "rate_is_partial": is_partial(|status| status.rate),
            "clients_is_partial": is_partial(|status| status.clients),
            "znodes": all().filter_map(|c| c.znodes).max(),
            "zxid": all().map(|c| c.applied).max(),
        })
    }

    /// Returns a member's role history for the last hour, with times converted to this server's clock.
    fn role_history(&self, row: &MemberStatus) -> Vec<RolePeriod> {
        let Some((at, status)) = row.known(self.cluster.at) else { return Vec::new() };
        let skew = skew(at, status);
        let known = status.past.stays.iter().map(|stay| RolePeriod { since: stay.since + skew, ..stay.clone() });
        let down = self.cluster.silent_since(row).map(|since| RolePeriod { since, role: "down".to_owned(), epoch: 0 });
        known.chain(down).collect()
    }

    /// Returns the recent events of all members, newest first.
    fn events(&self) -> Vec<Value> {
        let mut all: Vec<(Millis, Value)> = Vec::new();
        for row in &self.cluster.rows {
            let Some((at, status)) = row.known(self.cluster.at) else { continue };
            let skew = skew(at, status);
            all.extend(status.past.moments.iter().map(|moment| {
                let at = moment.at + skew;
                (at, json!({ "at": at, "sid": row.sid.0, "text": moment.text, "fsyncs": moment.fsyncs }))
            }));
            all.extend(status.gone.iter().map(|gone| {
                let (at, text) = (gone.at + skew, format!("lost its connection to s{}", gone.sid));
                (at, json!({ "at": at, "sid": row.sid.0, "text": text, "fsyncs": null }))
            }));
        }
        all.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
        all.into_iter().take(EVENTS_MAX).map(|(_, event)| event).collect()
    }
}

/// Handles `GET /commands/may_stop`: responds with 200 if this server can be stopped and 503 if not, with the reason.
/// `?server=N` checks another member.
pub(super) fn may_stop(shared: &Shared, request: &Request) -> ApiResult {
    let sid = request.number("server")?.map_or(shared.config.peer.sid, Sid);
    let cluster = collect(shared)?.cluster;
    // A server that is joining or was removed may ask about itself.
    if sid != shared.config.peer.sid && cluster.rows.iter().all(|row| row.sid != sid) {
        return Err(ApiError::new(404, format!("server {sid} is not in the configuration")));
    }
    let may = cluster.may_stop(sid);
    let fields = json!({ "server": sid.0, "answer": may.may.name(), "short": may.short, "why": may.why });
    let error = (!may.may.is_yes()).then(|| format!("{}: {}", may.short, may.why));
    let body = format_response("may_stop", &fields, error.as_deref()).into_bytes();
    Ok(ApiResponse { status: if may.may.is_yes() { 200 } else { 503 }, ..ApiResponse::new(JSON, body) })
}
