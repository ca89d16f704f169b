//! Predicts the result of a `reconfig` request from its arguments (docs/membership.md).

use std::collections::BTreeSet;

use quorate_core::config::{Ensemble, Member, PeerConfig};
use quorate_core::error::ErrorCode;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::op;

/// What must become of a request that has a live session and the permission.
#[derive(Debug)]
pub(super) enum Prediction {
    Refused(ErrorCode),
    /// The request must be refused with either code for invalid arguments.
    Invalid,
    /// These members must be proposed if a quorum of them is synced.
    Members(Ensemble),
}

/// Returns whether a configuration has enough voters, and has each voter in a group if there are groups.
pub(super) fn is_valid(members: &Ensemble, cfg: &PeerConfig) -> bool {
    let grouped = members.voters().filter(|m| m.group.is_some()).count();
    let voters = members.voters().count();
    voters >= if cfg.features.lone_voter { 1 } else { 2 }
        && (grouped == voters || members.members.iter().all(|m| m.group.is_none()))
}

/// Parses server lines, if they are in the plain form that a server prints and have client ports.
fn read_plain(lines: &str) -> Option<Ensemble> {
    let members = Ensemble::read(&lines.replace(',', "\n")).filter(|_| !lines.contains([' ', '\t', '\r', '|']))?;
    let is_plain = |m: &Member| m.client.is_some() && m.quorum != m.election && (0..1 << 32).contains(&m.weight);
    let grouped = members.members.iter().filter(|m| m.group.is_some()).count();
    let groups = lines.split([',', '\n']).filter(|line| line.starts_with("group."));
    let has_groups = grouped > 0;
    if groups.map(|line| line.split(':').count()).sum::<usize>() != grouped {
        return None;
    }
    let is_complete =
        lines.matches("server.").count() == members.members.len() && has_groups == lines.contains("weight.");
    (is_complete && members.members.iter().all(is_plain)).then_some(members)
}

/// Returns `None` if the arguments are not in the plain form.
pub(super) fn predict(body: &[u8], active: &Ensemble, is_changing: bool, cfg: &PeerConfig) -> Option<Prediction> {
    let Ok(Request::Reconfig { joining, leaving, new_members, config_id }) = Request::decode(op::RECONFIG, body) else {
        return None;
    };
    if is_changing {
        return Some(Prediction::Refused(ErrorCode::ReconfigInProgress));
    }
    if config_id != -1 && config_id != active.version {
        return Some(Prediction::Refused(ErrorCode::BadVersion));
    }
    let next = match new_members {
        Some(lines) => read_plain(&lines)?,
        None if active.members.iter().any(|m| m.group.is_some()) => return Some(Prediction::Invalid),
        None => changed(active, joining.as_deref(), leaving.as_deref())?,
    };
    if !is_valid(&next, cfg) {
        return Some(Prediction::Invalid);
    }
    (next.text().len() < cfg.limits.frame_max / 4).then_some(Prediction::Members(next))
}

/// Returns the members after an incremental change, or `None` if two of them would share an address.
fn changed(active: &Ensemble, joining: Option<&str>, leaving: Option<&str>) -> Option<Ensemble> {
    let mut members = active.members.clone();
    for id in leaving.into_iter().flat_map(|ids| ids.split(',')) {
        let id: i64 = id.parse().ok()?;
        members.retain(|m| m.sid.0 != id);
    }
    if let Some(lines) = joining {
        let joining = read_plain(lines).filter(|_| lines.split(',').all(|line| line.matches('=').count() == 1))?;
        members.retain(|m| joining.member(m.sid).is_none());
        members.extend(joining.members);
    }
    members.sort_by_key(|m| m.sid);
    let mut used = BTreeSet::new();
    let client = |m: &Member| m.client.clone().filter(|address| !address.starts_with("0.0.0.0:"));
    let mut addresses =
        members.iter().flat_map(|m| [m.quorum.clone(), m.election.clone()].into_iter().chain(client(m)));
    addresses.all(|address| used.insert(address)).then(|| Ensemble { members: members.clone(), version: 0 })
}
