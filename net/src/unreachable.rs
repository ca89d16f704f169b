//! Logs failed connections to other servers, with a rate limit for each address.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use quorate_core::event::Port;
use quorate_core::ids::Millis;
use tracing::{Level, info, warn};

/// The shortest time between two lines of one level about an address, in ms.
const REPEAT_MS: Millis = 60_000;
/// Refused connections are normal for this long, in ms: servers start one after another, and a leader opens its port
/// after the election.
const GRACE_MS: Millis = 2000;
/// The state of an address is dropped after this time without a failure, in ms.
const FORGET_MS: Millis = 10 * REPEAT_MS;

/// The recent failures of one address.
#[derive(Debug, Default)]
struct Failures {
    /// The time of the first failure since the last successful connection.
    since: Option<Millis>,
    latest: Millis,
    /// The number of failures since the last successful connection.
    count: u64,
    informed_at: Option<Millis>,
    warned_at: Option<Millis>,
}

impl Failures {
    /// Counts a failure. Returns the level at which to log it, if it is due.
    fn add(&mut self, now: Millis, refused: bool) -> Option<Level> {
        let since = *self.since.get_or_insert(now);
        self.latest = now;
        self.count += 1;
        let (level, logged_at) = if refused && now - since < GRACE_MS {
            (Level::INFO, &mut self.informed_at)
        } else {
            (Level::WARN, &mut self.warned_at)
        };
        logged_at.is_none_or(|at| now - at >= REPEAT_MS).then(|| {
            *logged_at = Some(now);
            level
        })
    }
}

/// The servers that recently could not be reached, by their configured address.
#[derive(Debug, Default)]
pub(crate) struct Unreachable(BTreeMap<String, Failures>);

impl Unreachable {
    /// Reports that no IP address of `address` accepted a connection.
    pub(crate) fn failed(&mut self, now: Millis, port: Port, address: &str, error: &io::Error) {
        self.0.retain(|_, failures| now - failures.latest < FORGET_MS);
        let failures = self.0.entry(address.to_owned()).or_default();
        let Some(level) = failures.add(now, error.kind() == ErrorKind::ConnectionRefused) else { return };
        // ZooKeeper's message begins with the same words, and operators search for them.
        let text = format!("Cannot open channel to {} address {address}: {error}", name(port));
        if level == Level::INFO {
            info!("{text}");
        } else {
            warn!(
                "{text} (attempt {}); check that the server is running and that its server.N line, DNS and firewall \
                 are correct",
                failures.count
            );
        }
    }

    /// Reports a successful connection.
    pub(crate) fn connected(&mut self, port: Port, address: &str) {
        let Some(failures) = self.0.get_mut(address) else { return };
        let count = std::mem::take(&mut failures.count);
        if failures.since.take().is_some_and(|since| failures.warned_at >= Some(since)) {
            info!("Connected to {} address {address} after {count} failed attempts", name(port));
        }
    }
}

const fn name(port: Port) -> &'static str {
    match port {
        Port::Client => "client",
        Port::Election => "election",
        Port::Quorum => "quorum",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_logged_once_a_minute() {
        let lines = |refused| {
            let mut failures = Failures::default();
            (0..130_000).step_by(100).filter_map(|now| Some((now, failures.add(now, refused)?))).collect::<Vec<_>>()
        };
        assert_eq!(lines(false), [(0, Level::WARN), (60_000, Level::WARN), (120_000, Level::WARN)]);
        assert_eq!(lines(true), [(0, Level::INFO), (2000, Level::WARN), (62_000, Level::WARN), (122_000, Level::WARN)]);
    }
}
