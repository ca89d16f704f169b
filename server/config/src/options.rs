//! The keys that become a server's [`PeerOptions`]. Callers can write a [`ServerConfig`] as a literal, so it gains no
//! fields, and keeps them as text in [`ServerConfig::properties`]. Only [`Options::read`] reads that text.

use std::collections::BTreeMap;

use quorate_core::config::{BudgetError, MAX_SIZE, MemberKind, MemberList, PeerConfig, PeerOptions, SizeSource};
use quorate_core::ids::{Millis, Sid};

use crate::ServerConfig;
use crate::key::whole_number;

/// The key of `--join`.
pub const LIST: &str = "quorate.join";
/// The key of `--size`.
pub const SIZE: &str = "quorate.join.size";
/// The key of `--id`.
pub const ID: &str = "quorate.join.id";
pub(crate) const BUDGET_ERROR: &str = "quorate.memory.budgetError";
pub(crate) const KEEPER_ENABLED: &str = "quorate.keeper.enabled";
pub(crate) const LEADER_TIMEOUT: &str = "quorate.leaderTimeout";
pub(crate) const SCRUB_INTERVAL: &str = "quorate.scrubInterval";
pub(crate) const TRANSFER_ON_SLOW_DISK: &str = "quorate.transferOnSlowDisk";

/// The values of the keys. A field is `None` if its key is absent.
pub(crate) struct Options {
    budget_error: Option<BudgetError>,
    keeper_enabled: Option<bool>,
    pub(crate) leader_timeout_ms: Option<Millis>,
    scrub_interval_ms: Option<Millis>,
    transfers_on_slow_disk: Option<bool>,
    pub(crate) join_list: Option<MemberList>,
    pub(crate) join_size: Option<Size>,
    pub(crate) join_id: Option<Sid>,
}

/// Where the desired size comes from, and the name of a StatefulSet that is not the pod's own.
type Size = (SizeSource, Option<String>);

impl Options {
    /// Uses the parsers of the table of keys, so a value that the table has accepted takes effect.
    pub(crate) fn read(properties: &BTreeMap<String, String>) -> Self {
        Self {
            budget_error: value(properties, BUDGET_ERROR, |text| budget_error(text).ok()),
            keeper_enabled: value(properties, KEEPER_ENABLED, |text| text.to_ascii_lowercase().parse().ok()),
            leader_timeout_ms: value(properties, LEADER_TIMEOUT, |text| whole_number(text, false)),
            scrub_interval_ms: value(properties, SCRUB_INTERVAL, |text| whole_number(text, false)),
            transfers_on_slow_disk: value(properties, TRANSFER_ON_SLOW_DISK, |text| {
                text.to_ascii_lowercase().parse().ok()
            }),
            join_list: value(properties, LIST, |text| text.parse().ok()),
            join_size: value(properties, SIZE, |text| size(text).ok()),
            join_id: value(properties, ID, |text| whole_number(text, false).map(Sid)),
        }
    }
}

/// Loading refuses a value that is not valid, but a program can put one into the properties afterwards.
fn value<T>(properties: &BTreeMap<String, String>, key: &str, parse: fn(&str) -> Option<T>) -> Option<T> {
    parse(properties.get(&format!("zookeeper.{key}"))?).or_else(|| {
        tracing::warn!(target: "quorate_server::config", "{key}: the value is not valid");
        None
    })
}

/// Parses the value of [`SIZE`]. The error says what was expected.
pub(crate) fn size(text: &str) -> Result<Size, String> {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'));
    match (text.parse(), text.split_once(':')) {
        (Ok(initial @ 1..=MAX_SIZE), _) => Ok((SizeSource::Replicated { initial }, None)),
        _ if text == "kubernetes" => Ok((SizeSource::External, None)),
        (_, Some(("kubernetes", name))) if is_name(name) => Ok((SizeSource::External, Some(name.to_owned()))),
        _ => Err(format!("expected a number from 1 to {MAX_SIZE}, kubernetes or kubernetes:STATEFULSET")),
    }
}

/// Parses the value of [`BUDGET_ERROR`]. The error says what was expected.
pub(crate) fn budget_error(text: &str) -> Result<BudgetError, String> {
    match text.to_ascii_lowercase().as_str() {
        "badarguments" | "-8" => Ok(BudgetError::BadArguments),
        "quotaexceeded" | "-125" => Ok(BudgetError::QuotaExceeded),
        _ => Err("expected BadArguments or QuotaExceeded".to_owned()),
    }
}

/// Returns the setting with which a needless election would close connections that ZooKeeper keeps, if there is one.
/// Fast detection is then off unless [`LEADER_TIMEOUT`] is set.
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

/// Explains why fast detection is off, unless the operator has asked for that. `timeout_ms` is [`LEADER_TIMEOUT`].
pub(crate) fn fast_detection_warning(timeout_ms: Option<Millis>, peer: &PeerConfig) -> Option<String> {
    match (timeout_ms, peer.timing.failover_hold_ms) {
        (Some(1..), 0) => Some(format!("{LEADER_TIMEOUT}: has no effect, because quorate.failoverHold is 0")),
        (None, 1..) => Some(format!(
            "fast detection is off in the whole ensemble, because with {} a needless election closes client \
             connections. A silent leader is replaced after syncLimit. Set {LEADER_TIMEOUT}={} to turn it on, or 0 to \
             leave it off without this warning",
            costly_election(peer)?,
            PeerOptions::LEADER_TIMEOUT_MS
        )),
        _ => None,
    }
}

impl ServerConfig {
    /// Returns the settings of the state machine that are not in [`ServerConfig::peer`].
    #[must_use]
    pub fn peer_options(&self) -> PeerOptions {
        let given = Options::read(&self.properties);
        let mut options = PeerOptions::default();
        let default_timeout_ms = if costly_election(&self.peer).is_some() { 0 } else { PeerOptions::LEADER_TIMEOUT_MS };
        options.budget_error = given.budget_error.unwrap_or(BudgetError::BadArguments);
        options.leader_timeout_ms = given.leader_timeout_ms.unwrap_or(default_timeout_ms);
        options.scrub_interval_ms = given.scrub_interval_ms.unwrap_or(PeerOptions::SCRUB_INTERVAL_MS);
        options.keeper_dialect = given.keeper_enabled.unwrap_or(true);
        options.transfers_on_slow_disk = given.transfers_on_slow_disk.unwrap_or(true);
        options.join = self.join_options(given);
        options
    }
}
