//! When a client pings, gives up an attempt to connect, and tries again.

use super::Client;
use crate::base::time::Micros;

/// In production, clients start when the ensemble serves, so that each stays on the server that it tries first.
pub(super) const PRODUCTION_START_US: Micros = 3_000_000;
/// The Java client pings at least this often.
const JAVA_PING_US: Micros = 10_000_000;
/// The Java client sleeps for up to this long before each attempt, and for this long after it has tried every server.
pub(crate) const JAVA_SLEEP_US: Micros = 1_000_000;

impl Client {
    /// Returns the time after its last request at which the client pings.
    pub(crate) fn ping_interval(&self) -> Micros {
        let third = self.session.timeout / 3;
        self.behaviour.java_servers.map_or(third, |_| third.min(JAVA_PING_US))
    }

    pub(super) fn connect_timeout(&self) -> Micros {
        self.session.timeout / self.behaviour.java_servers.unwrap_or(3)
    }

    pub(super) fn reconnect_delay(&mut self) -> Micros {
        let Some(servers) = self.behaviour.java_servers else { return self.stream.between(1_000, 100_000) };
        let has_tried_all = (self.agenda.attempts + 1).is_multiple_of(servers);
        // Twins draw the same delays, because this stream does not depend on the number of operations.
        self.behaviour.haste.below(JAVA_SLEEP_US) + if has_tried_all { JAVA_SLEEP_US } else { 0 }
    }
}
