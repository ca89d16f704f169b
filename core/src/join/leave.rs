//! When a server above the desired size may stop for good.
//!
//! Only a positive statement counts. A server that is silent or has no leader may still need this one's vote.

use super::desired;
use super::report::{Report, Responses, Stage};
use crate::ids::Sid;
use crate::lineage::Identity;
use crate::mutant::{Mutants, plant};

/// The version in a confirmation that there is no ensemble yet. Every configuration is newer.
const NO_VERSION: i64 = -1;

/// Returns the version of a configuration that is confirmed to do without server `me`. `own` is the version of its
/// active configuration, if it has one. The responses must be to probes in which it has declined to be a voter.
/// Only those from the ensemble with this `identity` count.
///
/// The leader confirms that no pending configuration adds the server. A majority of the remaining voters must have
/// stored the configuration, or after a power loss they would wait for a quorum of the previous one.
pub(crate) fn confirmed_removal(
    me: Sid,
    own: Option<i64>,
    identity: Option<Identity>,
    size: u32,
    responses: &Responses,
    mutants: Mutants,
) -> Option<i64> {
    let report = |sid: Sid| responses.get(&sid)?.as_ref().filter(|report| !report.is_foreign_to(identity));
    let is_unconfigured = |sid: Sid| report(sid).is_some_and(|report| matches!(report.stage, Stage::Unconfigured));
    let mut known = responses.keys().filter_map(|sid| report(*sid)?.known());
    if own.is_none() && desired(size).all(is_unconfigured) && known.clone().next().is_none() {
        return Some(NO_VERSION);
    }
    plant!(mutants, StopWithoutConfirmation => if !responses.is_empty() && !known.clone().any(|k| k.is_final) {
        return own;
    });
    let leader = known.find(|k| k.is_final && !k.active.is_voter(me) && Some(k.active.version) >= own)?;
    let version = leader.active.version;
    let has_stored =
        |sid: Sid| report(sid).and_then(Report::known).is_some_and(|k| k.is_durable && k.active.version == version);
    let stored = leader.active.voters().filter(|voter| has_stored(voter.sid)).count();
    (stored * 2 > leader.active.voters().count()).then_some(version)
}
