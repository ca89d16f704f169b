//! Queries the status of one server, with the best command that it supports.

use quorate_client::admin::{AdminClient, Cause};
use quorate_client::four_letter::FourLetterClient;
use quorate_client::health::report::{DiskUsage, MemoryUsage, NoStatus, ServerStatus, parse_srvr, product_version};
use quorate_core::config::{Ensemble, Member};
use quorate_core::event::Role;
use quorate_core::ids::{Sid, Zxid};
use serde_json::Value;

use crate::discovery::{Discovery, Endpoint};

/// Tries Quorate's admin command `condition`, then `srvr` and ZooKeeper's admin commands. `member` is `None` for a
/// server whose id is not known.
pub(super) fn status(
    discovery: &Discovery<'_>,
    endpoint: &Endpoint,
    member: Option<(&Ensemble, &Member)>,
) -> Result<ServerStatus, NoStatus> {
    let sid = member.map(|(_, member)| member.sid);
    let mut zookeeper = None;
    if let Some(admin) = &endpoint.admin {
        match admin.get::<ServerStatus>("condition") {
            Ok(status) if !status.role.is_empty() && sid.is_none_or(|sid| sid.0 == status.sid) => {
                return Ok(status);
            }
            Err(error) if error.cause == Cause::UnknownCommand => zookeeper = zookeeper_status(admin, sid),
            _ => {}
        }
    }
    let from_srvr = match (&endpoint.client, member) {
        (Some(client), _) => match discovery.word(client, "srvr") {
            Ok(text) => parse_srvr(sid.unwrap_or_default(), &text).ok_or(NoStatus::NotQueryable),
            Err(_) => Err(NoStatus::Unreachable),
        },
        (None, Some((ensemble, member))) if FourLetterClient::can_find(ensemble, member) => {
            FourLetterClient::new(discovery.security.clone(), discovery.client_port()).status(ensemble, member)
        }
        (None, _) if endpoint.admin.is_none() => Err(NoStatus::NotQueryable),
        (None, _) => Err(NoStatus::Unreachable),
    };
    match (from_srvr, zookeeper) {
        (from_srvr, None) => from_srvr,
        (Ok(status), Some(other)) if other.version.is_empty() => Ok(status),
        (_, Some(status)) => Ok(status),
    }
}

/// Reads the status from ZooKeeper's admin commands. Returns `None` if another server than `sid` responds.
fn zookeeper_status(admin: &AdminClient, sid: Option<Sid>) -> Option<ServerStatus> {
    let call = |command| admin.get::<Value>(command);
    let id = match call("configuration") {
        Ok(configuration) => configuration["server_id"].as_i64().filter(|id| sid.is_none_or(|sid| sid.0 == *id))?,
        Err(error) => {
            let looking = ServerStatus { role: Role::Looking.name().to_owned(), ..ServerStatus::default() };
            return (error.cause == Cause::NotServing).then_some(looking);
        }
    };
    let (all, environment) = (call("server_stats").ok()?, call("environment").unwrap_or_default());
    let stats = &all["server_stats"];
    let (role, zxid) = (stats["server_state"].as_str()?, stats["last_processed_zxid"].as_i64()?);
    // ZooKeeper 3.10 renamed these keys.
    let memory = |name| ["jvm", "os"].iter().find_map(|of| megabytes(&environment[format!("{of}.memory.{name}")]));
    let [total, free, max] = ["total", "free", "max"].map(memory);
    let version = product_version(all["version"].as_str()?);
    // Old versions of Quorate report the machine's memory under the names of Java's heap.
    let heap =
        total.zip(free).filter(|_| version.starts_with("ZooKeeper")).map(|(total, free)| total.saturating_sub(free));
    // Both numbers count the whole directory, so they are equal if logs and snapshots share one.
    let (data, log) = (stats["data_dir_size"].as_u64(), stats["log_dir_size"].as_u64());
    Some(ServerStatus {
        sid: id,
        role: role.to_owned(),
        serving: role != Role::ReadOnly.name(),
        epoch: Zxid(zxid).epoch(),
        applied: zxid,
        logged: zxid,
        clients: stats["num_alive_client_connections"].as_u64(),
        znodes: all["node_count"].as_u64(),
        memory: MemoryUsage { used_bytes: heap, limit_bytes: heap.and(max), ..MemoryUsage::default() },
        disk: DiskUsage { log_bytes: log, snapshot_bytes: data.filter(|_| data != log), ..DiskUsage::default() },
        version,
        ..ServerStatus::default()
    })
}

/// Converts a size such as `247MB` to bytes.
fn megabytes(value: &Value) -> Option<u64> {
    value.as_str()?.strip_suffix("MB")?.parse::<u64>().ok()?.checked_mul(1 << 20)
}
