//! Turns a seed into a scenario whose faults aim at an application's weak spots. All are within the fault model.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::BTreeSet;

use quorate_core::config::Timing;

use super::{Error, START_US};
use crate::base::rng::{Purpose, Stream};
use crate::scenario::{Expect, Scenario, quiet_run};
use crate::spec::{At, FaultKind, FaultSpec, Host, RunSpec};

/// What seeds inject: the name in a scenario file, the kind, and its weight. The faults that a client library cannot
/// hide are the most frequent.
const WEIGHTS: [(&str, Aim, usize); 13] = [
    ("drop-reply", Aim::DropReply, 8),
    (FORCED_EXPIRY, Aim::ExpireSession, 3),
    ("disconnect-client", Aim::Disconnect, 2),
    ("pause", Aim::PauseClient, 3),
    ("blackhole-client", Aim::IsolateClient, 2),
    ("delay-client", Aim::DelayClient, 1),
    ("kill", Aim::FailServer(FaultKind::Kill), 1),
    ("crash", Aim::FailServer(FaultKind::PowerCut), 1),
    ("pause", Aim::FailServer(FaultKind::Pause), 1),
    ("restart", Aim::RestartServer, 1),
    ("partition", Aim::IsolateServer, 1),
    ("slow-link", Aim::LagFollower, 1),
    ("kill", Aim::LoseQuorum, 1),
];
/// Real servers never end the session of a client that they hear from, so seeds do that only on request.
const FORCED_EXPIRY: &str = "expire-session";
/// The shortest time in ms into which a seed crowds its faults. A test that takes one lock is over in about that time.
const SHORTEST_SPAN_MS: u64 = 16;
/// The most faults in one scenario.
const MAX_FAULTS: u64 = 1000;

#[derive(Clone, Copy)]
enum Aim {
    DropReply,
    ExpireSession,
    Disconnect,
    PauseClient,
    IsolateClient,
    DelayClient,
    FailServer(FaultKind),
    RestartServer,
    IsolateServer,
    LagFollower,
    LoseQuorum,
}

/// The ensemble and the clients for which a seed chooses faults.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Setup {
    /// The number of servers, from 1 to 9. The default is 3.
    pub servers: u32,
    /// The number of clients, from 1 to 100. The default is 3.
    pub clients: u32,
    /// The time at which all faults end, from 2 s to 1 h, rounded up to a tick. The default is 15 s. No outage outlasts
    /// a session that is longer.
    pub duration: Duration,
    /// The longest session timeout that servers grant, from 1 s to 1 min. The default is 40 s, and the shortest is 4 s,
    /// as on real servers. Below 4 s it is the shortest too, and the tick is half of it instead of 2 s.
    pub session_timeout: Duration,
    /// The session timeouts that the application asks for. Half of the outages outlast one of them. The default is 10 s.
    pub sessions: Vec<Duration>,
    /// Whether there are faults besides those that the application injects.
    pub faults: bool,
    /// The kinds of those faults, named as in a scenario file. The default has `drop-reply`, `disconnect-client`,
    /// `delay-client`, `blackhole-client`, `pause`, `kill`, `crash`, `restart`, `partition` and `slow-link`. There is
    /// also `expire-session`, which ends the session of a healthy client.
    pub kinds: Vec<String>,
    /// How long the application needs for its own preparations, up to 1 h. The faults begin and end that much later.
    pub delay: Duration,
    /// Whether faults only begin within `duration`, and end when they are over.
    pub(super) may_overrun: bool,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            servers: 3,
            clients: 3,
            duration: Duration::from_secs(15),
            session_timeout: Duration::from_millis(usual_timing().max_session_ms.unsigned_abs()),
            sessions: vec![Duration::from_secs(10)],
            faults: true,
            kinds: all_kinds().into_iter().filter(|kind| *kind != FORCED_EXPIRY).map(String::from).collect(),
            delay: Duration::ZERO,
            may_overrun: false,
        }
    }
}

impl Setup {
    /// Returns the scenario of a seed. A third of the seeds turn seamless failover off, which ZooKeeper lacks.
    ///
    /// # Errors
    /// Fails if a field is out of its range, or names an unknown kind of fault.
    pub fn scenario(&self, seed: u64) -> Result<Scenario, Error> {
        within("servers", self.servers, 1..=9)?;
        within("clients", self.clients, 1..=100)?;
        within("duration", self.duration, Duration::from_secs(2)..=Duration::from_secs(3600))?;
        within("session timeout", self.session_timeout, Duration::from_secs(1)..=Duration::from_secs(60))?;
        within("delay", self.delay, Duration::ZERO..=Duration::from_secs(3600))?;
        let known = all_kinds();
        if let Some(kind) = self.kinds.iter().find(|kind| !known.contains(kind.as_str())) {
            let known = Vec::from_iter(known).join(", ");
            return Err(Error::Invalid(format!("kinds: seeds have no fault {kind:?}; choose from {known}")));
        }
        // The run itself uses the low numbers of this purpose.
        let mut s = Stream::new(seed, Purpose::Swarm, u64::MAX);
        let has_failover = s.below(3) > 0;
        let faults = if self.faults && !self.kinds.is_empty() { self.faults(&mut s) } else { Vec::new() };
        let ends = faults.iter().filter(|_| self.may_overrun).filter_map(|fault| match fault.at {
            At::Us { us } => Some(Duration::from_micros(us) + Duration::from_millis(fault.hold_ms?.unsigned_abs())),
            _ => None,
        });
        let mut spec = self.quiet_run(ends.fold(self.duration + Duration::from_millis(self.delay_ms()), Duration::max));
        (spec.seed, spec.faults.explicit) = (seed, faults);
        if !has_failover {
            spec.limits.failover_hold_ms = 0;
        }
        let (name, expect) = (format!("seed-{seed}"), Expect { verdict: "pass".into(), ..Expect::default() });
        Ok(Scenario { name, note: String::new(), version: String::new(), binary: 0, spec, expect })
    }

    /// Gives the servers every default that a client can notice.
    fn quiet_run(&self, duration: Duration) -> RunSpec {
        let mut spec = quiet_run(duration, Some(self.tick_ms()));
        (spec.topology.voters, spec.topology.clients) = (self.servers, self.clients);
        spec.timing.session_ms = self.granted_ms();
        let (real, settings) = (usual_timing(), &mut spec.settings);
        settings.container_check = Some(real.container_check_ms);
        settings.sessionless = Some(real.sessionless_ms);
        settings.min_notification = Some(real.min_notification_ms);
        spec.limits.connections_of_address = quorate_core::config::Limits::default().max_client_cnxns;
        spec
    }

    /// Returns the shortest and the longest session timeout that servers grant.
    fn granted_ms(&self) -> [i64; 2] {
        let longest = self.session_timeout.as_millis() as i64;
        [usual_timing().min_session_ms.min(longest), longest]
    }

    fn tick_ms(&self) -> i64 {
        self.granted_ms()[0] / 2
    }

    /// Returns the timeout that one of the application's sessions is granted.
    fn session_ms(&self, s: &mut Stream) -> u64 {
        let [shortest, longest] = self.granted_ms().map(i64::unsigned_abs);
        let asked = if self.sessions.len() > 1 { s.pick(&self.sessions) } else { self.sessions.first().copied() };
        asked.map_or(longest, |asked| asked.as_millis().clamp(shortest.into(), longest.into()) as u64)
    }

    fn delay_ms(&self) -> u64 {
        // A fault at the very time at which the preparations end would come before their last step.
        self.delay.as_millis() as u64 + u64::from(!self.delay.is_zero())
    }

    fn faults(&self, s: &mut Stream) -> Vec<FaultSpec> {
        let allowed: Vec<_> = WEIGHTS.iter().filter(|(name, ..)| self.kinds.iter().any(|kind| kind == name)).collect();
        // Each seed leaves out some kinds, so that the others meet more often.
        let chosen: Vec<_> = allowed.iter().copied().filter(|_| s.permille(700)).collect();
        let chosen = if chosen.is_empty() { allowed } else { chosen };
        let aims: Vec<Aim> = chosen.iter().flat_map(|(_, aim, weight)| std::iter::repeat_n(*aim, *weight)).collect();
        // How long the application runs is unknown, so half of the seeds crowd their faults into its beginning.
        let whole_ms = self.duration.as_millis() as u64 - START_US / 1000;
        let span_ms = if s.permille(500) { whole_ms } else { s.log_between(SHORTEST_SPAN_MS, whole_ms) };
        let count = s.between(1, 3) + span_ms / s.between(700, 3000);
        let first_us = START_US + 1000 * self.delay_ms();
        let mut times: Vec<u64> = (0..count.min(MAX_FAULTS)).map(|_| first_us + 1000 * s.below(span_ms)).collect();
        times.sort_unstable();
        let fault = |(id, us)| {
            let aim = aims[s.index(aims.len())];
            FaultSpec { id, at: At::Us { us }, ..self.fault(aim, s) }
        };
        (1..).zip(times).map(fault).collect()
    }

    fn fault(&self, aim: Aim, s: &mut Stream) -> FaultSpec {
        use FaultKind as K;
        let client = Host::Client(s.between(1, self.clients.into()) as u32);
        let server = if s.permille(650) { Host::Leader } else { Host::Follower };
        // An outage is either noticed but harmless, or outlasts the session, which expires at the next tick.
        let session_ms = self.session_ms(s);
        let expiry_ms = session_ms + self.tick_ms().unsigned_abs();
        let outage_ms = if s.permille(500) { s.log_between(50, session_ms) } else { expiry_ms + s.between(300, 2000) };
        let (hold_ms, brief_ms) = (Some(outage_ms as i64), Some(s.log_between(100, 3000) as i64));
        let of = |kind| FaultSpec::new(0, At::Us { us: 0 }, kind);
        let on = |kind, host: Host| FaultSpec { node: Some(host.to_string()), ..of(kind) };
        let between = |kind, from: Host, to: Host| FaultSpec {
            from: Some(from.to_string()),
            to: Some(to.to_string()),
            ..of(kind)
        };
        match aim {
            Aim::DropReply => {
                // The first write is rarely the interesting one, so some faults wait for a certain kind.
                let op = [None, None, None, Some("create"), Some("set"), Some("delete"), Some("multi")][s.index(7)];
                let (value, clients) = (s.permille(200).then_some(2), s.pick(&[client, Host::Clients]));
                FaultSpec { op: op.map(String::from), value, ..on(K::DropReply, clients.unwrap_or(client)) }
            }
            Aim::ExpireSession => on(K::ExpireSession, client),
            Aim::Disconnect => on(K::DisconnectClient, client),
            Aim::PauseClient => FaultSpec { hold_ms, ..on(K::Pause, client) },
            Aim::IsolateClient => FaultSpec { hold_ms, ..on(K::BlackholeClient, client) },
            Aim::DelayClient => FaultSpec {
                value: Some(s.log_between(20, 800) as i64),
                hold_ms: brief_ms,
                ..on(K::DelayClient, client)
            },
            Aim::FailServer(kind) => FaultSpec { hold_ms: brief_ms, ..on(kind, server) },
            Aim::RestartServer => on(K::Restart, server),
            Aim::IsolateServer => FaultSpec { hold_ms, ..between(K::Partition, server, Host::Rest) },
            Aim::LagFollower => {
                let value = Some(s.log_between(20, 300) as i64);
                FaultSpec { value, hold_ms: brief_ms, ..between(K::SlowLink, Host::Leader, Host::Follower) }
            }
            Aim::LoseQuorum => FaultSpec { hold_ms, ..on(K::Kill, Host::Followers) },
        }
    }
}

/// Returns the timing of ZooKeeper's sample configuration, and of docs/deploying.md.
pub(super) fn usual_timing() -> Timing {
    Timing { tick_ms: 2000, min_session_ms: 4000, max_session_ms: 40_000, ..Timing::default() }
}

fn all_kinds() -> BTreeSet<&'static str> {
    WEIGHTS.iter().map(|(name, ..)| *name).collect()
}

fn within<T: PartialOrd + core::fmt::Debug>(what: &str, value: T, range: RangeInclusive<T>) -> Result<(), Error> {
    let (min, max) = (range.start(), range.end());
    let invalid = || Error::Invalid(format!("{what}: expected {min:?} to {max:?}, but found {value:?}"));
    range.contains(&value).then_some(()).ok_or_else(invalid)
}
