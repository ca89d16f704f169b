//! Advice for an ensemble that has no quorum, and for members that the console cannot query.

use quorate_core::ids::{Sid, Zxid};

use super::{Evidence, Finding, Quorum, ServerState, Severity, select, server_list};

fn finding(level: Severity, title: String, why: String, remedy: String) -> Finding {
    Finding { level, title, why, remedy, shown_by: Vec::new() }
}

/// How to make members visible to the console and to `quorate may-stop`.
pub(super) const CONFIGURE_ADDRESSES: &str = "open the members’ admin servers to each other with admin.serverAddress, list them in quorate.console.servers, or \
     add client ports to the server.N lines";

/// Reports the members about which nothing is known.
pub(super) fn unknown_members(all: &[ServerState]) -> Option<Finding> {
    let unknown = select(all, |s| s.evidence == Evidence::None);
    (!unknown.is_empty()).then(|| {
        let why =
            "This server has no working address for their admin or client ports. They may still be running normally.";
        let title = format!("{} cannot be queried", server_list(&unknown));
        finding(Severity::Attention, title, why.to_owned(), format!("{CONFIGURE_ADDRESSES}."))
    })
}

/// Reports members that are running but have not joined the ensemble's leader.
pub(super) fn not_joined(sids: &[Sid]) -> Option<Finding> {
    (!sids.is_empty()).then(|| {
        let title =
            format!("{} {} not joined the leader", server_list(sids), if sids.len() == 1 { "has" } else { "have" });
        let why = "A member without a leader accepts no writes and does not count towards the quorum.";
        let remedy = "wait if it has just started. Otherwise its log names the cause: check its election and quorum \
            ports, or run “quorate members resolve” if its history conflicts with the leader’s.";
        finding(Severity::Attention, title, why.to_owned(), remedy.to_owned())
    })
}

/// Reports members that refuse to follow a leader that lacks their committed transactions.
pub(super) fn conflict(sids: &[Sid]) -> Option<Finding> {
    (!sids.is_empty()).then(|| {
        let title = format!("The history of {} conflicts with the leader’s", server_list(sids));
        let why = "The leader lacks transactions that were committed there. The ensemble may have lost its data.";
        let remedy =
            "do not empty any data directory. Run “quorate members resolve” to compare the histories and choose one.";
        finding(Severity::Bad, title, why.to_owned(), remedy.to_owned())
    })
}

/// Reports that more than one member serves as the leader.
pub(super) fn several_leaders(sids: &[Sid]) -> Option<Finding> {
    (sids.len() > 1).then(|| {
        let why = "Unless leadership has just changed, the ensemble has split, and each part accepts its own writes.";
        let remedy = "check again. If it persists, do not empty any data directory: run “quorate members resolve” to \
            compare the histories and choose one.";
        finding(Severity::Bad, format!("{} are leaders at once", server_list(sids)), why.to_owned(), remedy.to_owned())
    })
}

/// Explains how to regain a quorum without losing data.
pub(super) fn outage(all: &[ServerState], quorum: &Quorum<'_>) -> Vec<Finding> {
    let missing = select(all, |s| s.votes && s.role.is_none());
    let running = select(all, |s| s.votes && s.role.is_some());
    let has_data = all.iter().any(|s| s.role.is_some() && s.logged != Some(Zxid::ZERO));
    let start = format!("start {}.", server_list(&missing));
    let mut found = Vec::new();
    let faults: Vec<String> = all
        .iter()
        // On the first start every server is empty, which needs no operator action.
        .filter(|s| s.votes && (has_data || s.data_fault.as_deref() != Some("empty")))
        .filter_map(|s| Some(format!("s{} is {}", s.sid, s.data_fault.as_ref()?)))
        .collect();
    let resolve = "run “quorate members resolve”: it shows what may be lost, and asks before it changes anything.";
    if !faults.is_empty() {
        let why = "A voter that may have lost acknowledged writes cannot elect a leader until it has heard from the \
             other voters.";
        let is_damaged = |s: &ServerState| s.data_fault.as_deref() == Some("damaged");
        let remedy = if all.iter().filter(|s| s.votes).all(is_damaged) {
            format!(
                "stop the servers and run “quorate repair”, which assembles one history from their directories. If it \
                 refuses, start them and {resolve}"
            )
        } else if missing.is_empty() {
            format!("wait a few seconds. If no leader is elected, {resolve}")
        } else if (quorum.is)(&running) {
            format!("{start} If that is not possible, {resolve}")
        } else {
            format!("{start} If only some of them come back and no leader is elected, {resolve}")
        };
        found.push(finding(
            Severity::Bad,
            format!("Data may be missing: {}", faults.join(", ")),
            why.to_owned(),
            remedy,
        ));
    } else if missing.is_empty() {
        let why =
            "An election is in progress, or the servers cannot reach each other on their election and quorum ports.";
        let remedy = format!(
            "wait a few seconds. If this persists, search the logs for errors about the ports in the server.N \
             lines. If the logs report conflicting histories, {resolve}"
        );
        found.push(finding(
            Severity::Bad,
            "No quorum, although all voters are responding".to_owned(),
            why.to_owned(),
            remedy,
        ));
    }
    if !missing.is_empty() {
        // Only a server's admin port reports the state of its data.
        let unreported = select(all, |s| s.votes && s.role.is_some() && s.logged.is_none());
        let if_lost = if (quorum.is)(&running) && !unreported.is_empty() {
            format!(
                "The running voters are enough for a quorum, unless one has lost its data, which is not known of {}. \
                 Their logs name the cause. If it is an empty or damaged disk, {resolve} Otherwise check that they \
                 can reach each other’s election and quorum ports.",
                server_list(&unreported)
            )
        } else if (quorum.is)(&running) {
            "The running voters are enough for a quorum: check that they can reach each other’s election and \
             quorum ports."
                .to_owned()
        } else if has_data {
            format!(
                "If the missing servers are permanently lost, run “quorate members force zoo.cfg” on {}.",
                newest(all)
            )
        } else {
            "No running server has any data. If the missing servers are permanently lost, restore a backup.".to_owned()
        };
        let title = "Do not empty a data directory to regain quorum".to_owned();
        let why =
            format!("The running servers may lack acknowledged writes that exist only on {}.", server_list(&missing));
        found.push(finding(Severity::Attention, title, why, format!("{start} {if_lost}")));
    }
    found
}

/// Names the running server with the newest data, if every running server has reported its zxid.
fn newest(all: &[ServerState]) -> String {
    let running = all.iter().filter(|s| s.role.is_some());
    let zxids: Option<Vec<_>> = running.map(|s| Some((s.logged?, s.votes, s.sid))).collect();
    match zxids.and_then(|zxids| zxids.into_iter().max()) {
        Some((zxid, _, sid)) => {
            format!("s{sid}, which has the newest data of the running servers (zxid {:#x})", zxid.0)
        }
        None => "the running server with the newest data".to_owned(),
    }
}
