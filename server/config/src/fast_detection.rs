//! Decides whether a silent leader is replaced before `syncLimit`, if the configuration does not say (docs/failover.md).

use quorate_core::config::{MemberKind, PeerConfig};

pub(crate) const KEY: &str = "quorate.leaderTimeout";

/// Turns fast detection off where it would cost connections, unless [`KEY`] `is_set`. Returns a warning if the result is
/// not what the operator would expect.
pub(crate) fn decide(peer: &mut PeerConfig, is_set: bool) -> Option<String> {
    let holds_connections = peer.timing.failover_hold_ms > 0;
    if is_set {
        let is_ignored = peer.timing.leader_timeout_ms > 0 && !holds_connections;
        return is_ignored.then(|| format!("{KEY}: has no effect, because quorate.failoverHold is 0"));
    }
    let setting = costly_election(peer)?;
    let default_ms = std::mem::take(&mut peer.timing.leader_timeout_ms);
    holds_connections.then(|| {
        format!(
            "fast detection is off in the whole ensemble, because with {setting} a needless election closes client \
             connections. A silent leader is replaced after syncLimit. Set {KEY}={default_ms} to turn it on, or 0 to \
             leave it off without this warning"
        )
    })
}

/// Returns the setting with which a needless election would close connections that ZooKeeper keeps, if there is one.
fn costly_election(peer: &PeerConfig) -> Option<&'static str> {
    let ensemble = peer.ensemble.as_ref()?;
    let is_observer = ensemble.member(peer.sid).map_or(peer.kind, |own| own.kind) == MemberKind::Observer;
    if !peer.features.leader_serves {
        Some("leaderServes=no")
    } else if is_observer && !peer.storage.observer_sync {
        Some("syncEnabled=false")
    } else {
        (peer.storage.snapshot_size_factor_permille < 0).then_some("a negative snapshotSizeFactor")
    }
}
