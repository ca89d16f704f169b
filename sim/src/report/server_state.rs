//! Tracks each server's role, epochs and zxids, and formats the trace lines that show them.

use quorate_core::ids::{Epoch, Zxid};

use crate::check::fact::{Fact, Kind, Origin, zxid_text};

/// The header line that names the columns of a trace.
pub const HEADER: &str =
    "#    ms.us who  role        acc/cur   logged  durable committed applied  what (zxids are epoch.counter)";

/// A server's role, epochs and zxids, as derived from its events.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ServerState {
    /// The server's role as a single word.
    pub role: &'static str,
    /// The server's acceptedEpoch.
    pub accepted: Epoch,
    /// The server's currentEpoch.
    pub current: Epoch,
    /// The newest zxid in the log, durable or not.
    pub logged: Zxid,
    /// The newest durable zxid.
    pub durable: Zxid,
    /// The newest zxid that the server knows to be committed.
    pub committed: Zxid,
    /// The newest zxid applied to the tree.
    pub applied: Zxid,
}

impl Default for ServerState {
    fn default() -> Self {
        let zxid = Zxid::ZERO;
        Self { role: "down", accepted: 0, current: 0, logged: zxid, durable: zxid, committed: zxid, applied: zxid }
    }
}

/// The role names, indexed by the first number of a [`Kind::Role`] fact.
pub(super) const ROLES: [&str; 8] =
    ["recovering", "looking", "following", "leading?", "observing", "read-only", "standalone", "leading"];
/// The index in `ROLES` for a leader that has its quorum.
const ESTABLISHED: usize = 7;

impl ServerState {
    /// Updates the state with a fact about this server.
    pub fn take(&mut self, fact: &Fact) {
        let [first, second, third, fourth] = fact.numbers;
        match fact.kind {
            Kind::Started => self.role = ROLES[0],
            Kind::Stopped => *self = Self { role: "down", committed: Zxid::ZERO, applied: Zxid::ZERO, ..*self },
            Kind::Recovered => {
                self.logged = Zxid(first);
                self.durable = Zxid(first);
                self.applied = Zxid(second);
                self.committed = Zxid(second);
                self.accepted = third;
                self.current = fourth;
            }
            Kind::Role => self.role = ROLES.get(first as usize).copied().unwrap_or("?"),
            Kind::Established => {
                self.role = ROLES[ESTABLISHED];
                self.committed = self.committed.max(Zxid(second));
            }
            Kind::EpochAccepted => self.accepted = first,
            Kind::EpochCurrent => self.current = first,
            Kind::Logged => self.logged = Zxid(first),
            Kind::Durable => self.durable = Zxid(first),
            Kind::Decided => self.committed = self.committed.max(Zxid(first)),
            Kind::Received => self.committed = self.committed.max(Zxid(third)),
            Kind::Applied => {
                self.applied = Zxid(first);
                self.committed = self.committed.max(Zxid(first));
            }
            // The snapshot is known to be installed only at ACK(NEWLEADER). Until then the old log is still on disk.
            Kind::Replaced => (self.applied, self.committed) = (Zxid(first), Zxid(first)),
            Kind::NewLeaderAcked => (self.logged, self.durable) = (Zxid(second), Zxid(second)),
            Kind::Truncated => {
                self.logged = self.logged.min(Zxid(first));
                self.durable = self.durable.min(Zxid(first));
                self.committed = self.committed.min(Zxid(first));
            }
            _ => {}
        }
    }
}

/// Formats one line of the trace.
#[must_use]
pub(super) fn line(fact: &Fact, state: Option<&ServerState>, what: &str) -> String {
    let who = match fact.who {
        _ if fact.kind == Kind::Violation => "!!".to_owned(),
        _ if fact.kind == Kind::Fault => "##".to_owned(),
        Origin::Server(n) => format!("s{}", n + 1),
        Origin::Client(n) => format!("c{}", n + 1),
        Origin::World => "##".to_owned(),
    };
    let mut line = format!("{:>6}.{:03} {who:<4} ", fact.at / 1000, fact.at % 1000);
    line += &match state {
        Some(s) => format!(
            "{:<10} {:>8} {:>8} {:>8} {:>9} {:>7}",
            s.role,
            format!("{}/{}", s.accepted, s.current),
            zxid_text(s.logged),
            zxid_text(s.durable),
            zxid_text(s.committed),
            zxid_text(s.applied),
        ),
        None => format!("{:<55}", ""),
    };
    line + "  " + what
}
