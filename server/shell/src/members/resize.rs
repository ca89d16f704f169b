//! `quorate members resize`: sets the size of an ensemble that manages its own membership, and waits for the leader to
//! reach it.

use std::time::{Duration, Instant};

use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::four_letter::FourLetterClient;
use quorate_client::{Client, CreateMode, Error};
use quorate_core::config::Ensemble;
use quorate_core::error::ErrorCode;
use quorate_core::join::SIZE_NODE;
use quorate_core::join::founds_again;
use quorate_core::wire::records::{Acl, perm};
use quorate_support::logging::escaped;
use quorate_support::output::print_line;
use quorate_support::progress::Progress;
use serde_json::json;

use super::{EnsembleStatus, LEADER_CHANGE_TIMEOUT, active_config, permission_denied, poll_until};
use crate::args::Members;
use crate::resolve::member_reports;
use crate::screen::print_json;

/// The delay between reads of the configuration.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Sets the size, and waits up to `wait` until servers 1 to `size` are the voters.
pub(super) fn resize(
    client: &Client,
    current: &Ensemble,
    (size, wait): (u32, Duration),
    options: &Members,
    four_letter: &FourLetterClient,
) -> Outcome {
    check_source(current, size, options)?;
    let (desired, voters): (Vec<i64>, _) = ((1..=i64::from(size)).collect(), voter_ids(current));
    if options.dry_run {
        let only =
            |these: &[i64], not: &[i64]| these.iter().copied().filter(|id| !not.contains(id)).collect::<Vec<_>>();
        let (add, remove) = (only(&desired, &voters), only(&voters, &desired));
        if options.json {
            print_json(&json!({ "size": size, "add": add, "remove": remove }));
        } else {
            print_line(&format!(
                "the size would be {size}; voters to add: {}; to remove: {}",
                list(&add),
                list(&remove)
            ));
        }
        return Ok(());
    }
    store(client, size)?;
    let (began, mut progress, mut active) = (Instant::now(), Progress::start(), current.clone());
    loop {
        // The connection is lost if the leader is among the servers that leave.
        let read = client.wait_for_connection(LEADER_CHANGE_TIMEOUT).at("").and_then(|()| active_config(client));
        active = read.unwrap_or(active);
        if voter_ids(&active) == desired {
            break;
        }
        if began.elapsed() >= wait {
            return Err(not_reached(&active, size, options));
        }
        progress.report_once(format!("the size is {size}; waiting up to {} s for the voters", wait.as_secs()));
        std::thread::sleep(POLL_INTERVAL);
    }
    poll_until(|| EnsembleStatus::of(&active, &active, four_letter), EnsembleStatus::all_serve).1.show(options.json);
    Ok(())
}

/// Fails if the servers would ignore or refuse the size. Without access to their admin ports, only a static
/// configuration shows that.
fn check_source(current: &Ensemble, size: u32, options: &Members) -> Outcome {
    let reports = member_reports(options, current);
    if reports.iter().flat_map(|report| &report.join).any(|join| join.size_source == "external") {
        return Err(Failure::new("the replicas of a StatefulSet give the size of this ensemble")
            .hint(format!("run `kubectl scale statefulset NAME --replicas={size}`, or set the chart's replicaCount")));
    }
    if current.version == 0 || reports.iter().any(|report| report.join.is_none()) {
        return Err(Failure::new("not all servers of this ensemble run with --join")
            .hint("restart them with --join one at a time, or use `quorate members add` and `remove`"));
    }
    let grows = (1..=i64::from(size)).any(|id| !voter_ids(current).contains(&id));
    let initial = reports.iter().find(|report| report.server.0 == 1).and_then(|founder| founder.initial_size);
    match initial.filter(|_| grows).and_then(|initial| founds_again(initial, size)) {
        Some(advice) => Err(Failure::new(advice.to_string()).hint("nothing was changed; run this command again then")),
        None => Ok(()),
    }
}

fn store(client: &Client, size: u32) -> Outcome {
    let text = size.to_string();
    let data = Some(text.as_bytes());
    // Like /zookeeper/config, the znode can then be changed only by the super user.
    let stored = match client.create(SIZE_NODE, data, vec![Acl::world(perm::READ)], CreateMode::default()) {
        Err(Error::Refused(ErrorCode::NodeExists)) => client.set(SIZE_NODE, data, -1).map(drop),
        created => created.map(drop),
    };
    match stored {
        Err(Error::Refused(ErrorCode::NoAuth)) => Err(permission_denied("only the super user can change the size")),
        stored => stored.at(SIZE_NODE),
    }
}

fn not_reached(active: &Ensemble, size: u32, options: &Members) -> Failure {
    for join in member_reports(options, active).into_iter().filter_map(|report| report.join) {
        if let Some(reason) = &join.waiting_for {
            eprintln!("server {}: {}", join.server, escaped(reason));
        }
    }
    Failure::new(format!("the size is now {size}, but the voters are still {}", list(&voter_ids(active)))).hint(format!(
        "check that servers 1 to {size} run with --join. The leader completes the change when it can; to cancel it, \
         resize again"
    ))
}

fn voter_ids(ensemble: &Ensemble) -> Vec<i64> {
    ensemble.voters().map(|voter| voter.sid.0).collect()
}

fn list(ids: &[i64]) -> String {
    if ids.is_empty() { "none".to_owned() } else { ids.iter().map(i64::to_string).collect::<Vec<_>>().join(", ") }
}
