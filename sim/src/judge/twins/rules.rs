//! When the costs of a run count as worse than those of its references.

use serde::Serialize;

use crate::base::names::server;
use crate::check::trigger::{Exception, Exceptions};
use crate::report::costs::{ClientCosts, Costs};
use crate::report::story::duration_text;
use crate::spec::latency::{high_mean, longest_hop};
use crate::spec::{At, Fault, FaultSpec, RunSettings, RunSpec, setup};
use crate::world::client::JAVA_SLEEP_US;
use crate::world::network::MIN_TIMEOUT_US;

/// The pause that one election may add, apart from its round trips.
const ELECTION_MS: u64 = 1500;
const ELECTION_ROUND_TRIPS: u64 = 10;
/// The messages in sequence that confirm contact: a PING and its echo twice, and CONTACT.
const CONTACT_MESSAGES: u64 = 5;
/// The fsyncs that a resumed session waits for: the one in progress, and that of its move record.
const MOVE_FSYNCS: u64 = 2;
/// The fsyncs that a write waits for after those: the one in progress, and its own.
const WRITE_FSYNCS: u64 = 2;
/// The fsyncs in sequence that an election lacks on ZooKeeper. They are of directories, and protect data.
const EXTRA_FSYNCS: u64 = 5;
/// The fsyncs in sequence from the loss of a leader to the first reply, on Quorate.
const ELECTION_FSYNCS: u64 = 8;
/// The fsyncs in sequence of a server that is writing when it loses its leader, and then misses transactions.
const JOIN_FSYNCS: u64 = 10;
/// The longest time for which the Java client sleeps before it tries a server.
const RECONNECT_MS: u64 = 2 * JAVA_SLEEP_US / 1000;

/// One way in which Quorate's clients fare worse.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Shortfall {
    /// The invariant, from `T1` to `T5`.
    pub invariant: &'static str,
    /// What the clients saw on both kinds of server.
    pub text: String,
}

/// A fault on servers or their network, with its times in ms.
#[derive(Clone, Copy)]
struct Stall {
    from: u64,
    /// How long the fault lasts.
    lasts: u64,
    /// The longest time for which it can keep a server from the others.
    silence: u64,
    /// Whether it only suspends the traffic.
    is_blip: bool,
    /// Whether it drops the packets of clients too.
    cuts_clients: bool,
    /// Whether it can leave no server in contact with a leader.
    hits_all: bool,
}

impl Stall {
    /// `delays` is how often a slow link delays the next confirmed contact.
    fn of(fault: &FaultSpec, spec: &RunSpec, round_trip: u64, delays: u64) -> Option<Self> {
        let from = match fault.at {
            At::Us { us } => us / 1000,
            At::Tick { tick } => (tick * spec.timing.tick_ms).unsigned_abs(),
            _ => 0,
        };
        let lasts = fault.hold_ms.map_or(duration_ms(spec).saturating_sub(from), i64::unsigned_abs);
        // TCP's back-off can double the time of a loss.
        let loss = 2 * lasts + MIN_TIMEOUT_US / 1000 + round_trip;
        let (silence, is_blip) = match fault.fault() {
            _ if fault.kind.is_on_clients() || fault.node.as_ref().is_some_and(|node| node.starts_with('c')) => {
                return None;
            }
            Fault::NameService { .. } => return None,
            Fault::Partition | Fault::OneWay => (loss, true),
            Fault::Pause => (lasts, true),
            Fault::SlowLink { more_ms } => (delays * more_ms, false),
            Fault::SlowDisk { .. } => (0, false),
            _ => (loss, false),
        };
        let is_everything = |hosts: &Option<String>| hosts.as_deref() == Some("*");
        let cuts_clients = is_blip && (is_everything(&fault.from) || is_everything(&fault.to));
        let is_in = |hosts: &Option<String>, n| {
            is_everything(hosts) || hosts.iter().flat_map(|list| list.split(',')).any(|h| server(h) == Some(n))
        };
        let hits = |n| match (is_in(&fault.from, n), is_in(&fault.to, n)) {
            (true, true) => true,
            (false, false) => false,
            // A leader that loses only some of its packets stays, so every other server suffers.
            _ => matches!(fault.fault(), Fault::PacketLoss { .. }),
        };
        Some(Self { from, lasts, silence, is_blip, cuts_clients, hits_all: (0..spec.servers()).all(hits) })
    }
}

/// Returns the longest time for which these faults can keep a client without a server. One that begins before the
/// client is back prolongs the one before.
fn longest_series_ms<'a>(stalls: impl Iterator<Item = &'a Stall>) -> u64 {
    let (mut from, mut until, mut longest) = (0, 0, 0);
    for stall in stalls {
        from = if stall.from < until { from.min(stall.from) } else { stall.from };
        until = stall.from + stall.lasts.max(stall.silence) + RECONNECT_MS;
        longest = longest.max(until - from);
    }
    longest
}

const fn duration_ms(spec: &RunSpec) -> u64 {
    (spec.timing.fault_ticks * spec.timing.tick_ms).unsigned_abs()
}

struct Rules<'a> {
    spec: &'a RunSpec,
    own: &'a Costs,
    references: &'a [Costs],
    exceptions: &'a Exceptions,
    stalls: Vec<Stall>,
    round_trip: u64,
}

/// Returns where `own`, the costs of a run of `spec`, is worse than every one of the references.
pub(super) fn shortfalls(spec: &RunSpec, own: &Costs, references: &[Costs], made: &Exceptions) -> Vec<Shortfall> {
    let round_trip = 2 * longest_hop(spec) / 1000;
    let delays = if own.leader_changes > 0 { ELECTION_ROUND_TRIPS } else { CONTACT_MESSAGES };
    let stalls = spec.faults.explicit.iter().filter_map(|fault| Stall::of(fault, spec, round_trip, delays)).collect();
    let rules = Rules { spec, own, references, exceptions: made, stalls, round_trip };
    // A failure names the first, so a cause comes before its effects.
    let all = [
        ("T5", rules.elections()),
        ("T1", rules.losses()),
        ("T2", rules.closes()),
        ("T4", rules.pause()),
        ("T3", rules.timers()),
    ];
    all.into_iter().filter_map(|(invariant, text)| Some(Shortfall { invariant, text: text? })).collect()
}

impl Rules<'_> {
    /// Returns the highest count of client `c` in any reference, if `count` is worse. Where both suffer, the numbers
    /// depend on where clients happen to reconnect, so it must be more than twice as high.
    fn exceeded(&self, c: usize, count: u64, of: fn(&ClientCosts) -> u64) -> Option<u64> {
        let most = self.references.iter().map(|costs| of(&costs.clients[c])).max()?;
        (count > 2 * most).then_some(most)
    }

    fn losses(&self) -> Option<String> {
        self.own.clients.iter().enumerate().find_map(|(c, client)| {
            let worse = |what: &str, of: fn(&ClientCosts) -> u64| {
                let most = self.exceeded(c, of(client), of)?;
                Some(format!("{what} of client {}: {}, and {most} on the model of ZooKeeper", c + 1, of(client)))
            };
            // A persistent watch misses events while its client has no connection, which T2 judges.
            let is_connected = client.closes_ms.is_empty();
            worse("lost sessions", |client| client.lost_sessions)
                .filter(|_| !self.may_lose_session(client))
                .or_else(|| worse("errors", |client| client.errors))
                .or_else(|| worse("lost events", |client| client.lost_events).filter(|_| is_connected))
        })
    }

    fn closes(&self) -> Option<String> {
        let closes = |client: &ClientCosts| client.closes_ms.len() as u64;
        self.own.clients.iter().enumerate().find_map(|(c, client)| {
            self.exceeded(c, closes(client), closes)?;
            let is_excused =
                |at: &&u64| self.exceptions.allow(Exception::LockSafety, self.may_lack_contact(client, **at));
            let needless: Vec<&u64> = client.closes_ms.iter().filter(|at| !is_excused(at)).collect();
            let most = self.exceeded(c, needless.len() as u64, closes)?;
            if self.exceptions.allow(Exception::SlowRecovery, self.may_outwait_move(c, client)) {
                return None;
            }
            Some(format!(
                "closed connections of client {}: {}, the first at {}, and {most} on the model of ZooKeeper",
                c + 1,
                needless.len(),
                duration_text(*needless[0])
            ))
        })
    }

    /// Returns whether a slow disk costs client `c` its connection in every reference too, and its first write after
    /// each move record can take longer than it waits for a reply.
    fn may_outwait_move(&self, c: usize, client: &ClientCosts) -> bool {
        let is_too_slow = |fsync_ms| (WRITE_FSYNCS + MOVE_FSYNCS) * fsync_ms >= client.timeout_ms * 2 / 3;
        self.is_always_closed(c) && self.needed_fsync_ms().is_some_and(is_too_slow)
    }

    fn is_always_closed(&self, c: usize) -> bool {
        self.references.iter().all(|costs| !costs.clients[c].closes_ms.is_empty())
    }

    /// Returns whether a fault can by itself have kept the client's server from a quorum for half of its timeout.
    fn may_lack_contact(&self, client: &ClientCosts, at: u64) -> bool {
        // Contact is confirmed four times per tick, and takes two round trips unless there is an election first.
        let round_trips = if self.own.leader_changes > 0 { ELECTION_ROUND_TRIPS } else { 2 };
        let age = self.spec.timing.tick_ms.unsigned_abs() / 4 + round_trips * self.round_trip;
        let explains = |stall: &Stall| {
            let until = stall.from + stall.lasts.max(stall.silence) + client.timeout_ms / 2;
            stall.silence + age >= client.timeout_ms / 2 && (stall.from..=until).contains(&at)
        };
        self.stalls.iter().any(explains)
    }

    /// Returns whether the client may have found no server for a whole timeout after it had to leave its own.
    fn may_lose_session(&self, client: &ClientCosts) -> bool {
        let lasts = |stall: &Stall| {
            let needed_ms = stall.lasts.max(stall.silence) + self.election_ms() + RECONNECT_MS;
            stall.silence > 0 && needed_ms >= client.timeout_ms * 3 / 2
        };
        // An election ends the recurrences of a fault, unless that hits all links or a slow disk rules one out.
        let has_no_cure = |stall: &&Stall| stall.hits_all || (stall.silence > 0 && self.slow_fsync_ms().is_some());
        let recurs = longest_series_ms(self.stalls.iter().filter(has_no_cure)) >= client.timeout_ms * 3 / 2;
        let was_cut_off = client.closes_ms.iter().any(|at| self.may_lack_contact(client, *at))
            && (recurs || self.stalls.iter().any(lasts));
        let election_ms = self.needed_fsync_ms().filter(|_| self.own.leader_changes > 0).map(|ms| ms * ELECTION_FSYNCS);
        self.exceptions.allow(Exception::LockSafety, was_cut_off)
            || self
                .exceptions
                .allow(Exception::SlowRecovery, election_ms.is_some_and(|ms| ms + RECONNECT_MS >= client.timeout_ms))
    }

    /// Returns whether the client had to leave its server, and has waited only while faults cut off all the others too.
    fn may_stay_cut_off(&self, client: &ClientCosts) -> bool {
        let longest = longest_series_ms(self.stalls.iter().filter(|stall| stall.hits_all));
        client.longest_pause_ms <= longest && client.closes_ms.iter().any(|at| self.may_lack_contact(client, *at))
    }

    /// Returns how long the slowest disk takes for an fsync, if a fault slows any.
    fn slow_fsync_ms(&self) -> Option<u64> {
        let factor =
            |fault: &FaultSpec| if let Fault::SlowDisk { factor } = fault.fault() { Some(factor) } else { None };
        Some(self.spec.faults.explicit.iter().filter_map(factor).max()? * high_mean(self.spec.disk.fsync) / 1000)
    }

    /// Returns that time if the voters without any fault are no quorum.
    fn needed_fsync_ms(&self) -> Option<u64> {
        let faults = &self.spec.faults.explicit;
        let is_faulty = |n: &usize| {
            faults
                .iter()
                .flat_map(|fault| [&fault.node, &fault.from, &fault.to])
                .flatten()
                .any(|name| server(name) == Some(*n))
        };
        let voters = self.spec.topology.voters as usize;
        let is_needed = 2 * (0..voters).filter(is_faulty).count() >= voters;
        self.slow_fsync_ms().filter(|_| is_needed)
    }

    /// Returns the time that slow disks and links may add to the client's pause.
    fn slowness_ms(&self, client: &ClientCosts) -> u64 {
        let fsync_ms = self.needed_fsync_ms().unwrap_or(0);
        if self.own.leader_changes == 0 {
            return if client.closes_ms.is_empty() { 0 } else { MOVE_FSYNCS * fsync_ms };
        }
        let delay =
            |fault: &FaultSpec| if let Fault::SlowLink { more_ms } = fault.fault() { Some(more_ms) } else { None };
        let delay_ms = self.spec.faults.explicit.iter().filter_map(delay).max().unwrap_or(0);
        ELECTION_ROUND_TRIPS * delay_ms + EXTRA_FSYNCS * fsync_ms
    }

    fn election_ms(&self) -> u64 {
        ELECTION_MS + ELECTION_ROUND_TRIPS * self.round_trip
    }

    fn timers(&self) -> Option<String> {
        self.references[0].removed_ms.keys().find_map(|path| {
            let times = self.references.iter().map(|costs| costs.removed_ms.get(path).copied());
            let latest = times.collect::<Option<Vec<u64>>>()?.into_iter().max()?;
            let remains = self.own.remaining.contains(path).then(|| duration_ms(self.spec));
            let own = self.own.removed_ms.get(path).copied().or(remains)?;
            // Where ZooKeeper ends a living session, Quorate need not.
            let has_lost_sessions = self.references.iter().any(|costs| costs.lost_sessions > 0);
            let stalls = self.stalls.iter().filter(|stall| stall.from < own && stall.silence > 0);
            let stalled: u64 = stalls.map(|stall| stall.lasts.max(stall.silence) + self.election_ms()).sum();
            // Sessions expire at the end of a tick.
            let allowed = latest + stalled + 2 * self.spec.timing.tick_ms.unsigned_abs();
            let allowed = allowed + self.missed_check_ms(path, latest);
            (own > allowed && !has_lost_sessions).then(|| {
                let (own, latest) = (duration_text(own), duration_text(latest));
                format!("{path} exists until {own}, and until {latest} on the model of ZooKeeper")
            })
        })
    }

    /// Returns the time between two checks for containers, if the znode at `path` still had a child at `checked_ms`.
    fn missed_check_ms(&self, path: &str, checked_ms: u64) -> u64 {
        let is_child = |other: &str| other.rsplit_once('/').is_some_and(|(parent, _)| parent == path);
        let had_child = self.own.removed_ms.iter().any(|(other, at)| is_child(other) && *at >= checked_ms)
            || self.own.remaining.iter().any(|other| is_child(other));
        let interval_ms = setup::timing(self.spec, &RunSettings::of(self.spec)).container_check_ms;
        if had_child { interval_ms.unsigned_abs() } else { 0 }
    }

    fn pause(&self) -> Option<String> {
        let longest = self.references.iter().map(|costs| costs.longest_pause_ms).max()?;
        // A client that has lost its connection waits for as long as the fault lasts, and T2 judges that.
        let has_reference_closes = self.references.iter().any(|costs| costs.closed_connections > 0);
        let is_compared = |client: &&ClientCosts| client.closes_ms.is_empty() || has_reference_closes;
        let allowed = |client: &ClientCosts| {
            longest + self.election_ms() + if client.closes_ms.is_empty() { 0 } else { RECONNECT_MS }
        };
        let is_worse = |(c, client): &(usize, &ClientCosts)| {
            let excess_ms = client.longest_pause_ms.saturating_sub(allowed(client));
            let is_slow = excess_ms <= self.slowness_ms(client)
                || (has_reference_closes && self.may_back_off(client))
                || self.may_wait_on_kept_connection(*c, client);
            is_compared(client)
                && excess_ms > 0
                && !self.exceptions.allow(Exception::LockSafety, self.may_stay_cut_off(client))
                && !self.exceptions.allow(Exception::SlowRecovery, is_slow)
        };
        let (c, client) = self.own.clients.iter().enumerate().find(is_worse)?;
        let (own, longest) = (duration_text(client.longest_pause_ms), duration_text(longest));
        Some(format!(
            "client {} waits for {own}, and no client for more than {longest} on the model of ZooKeeper",
            c + 1
        ))
    }

    /// Returns whether the client's pause can be the back-off of its own TCP. If the loss recurs, that may last until
    /// the client gives the connection up, after two thirds of its timeout.
    fn may_back_off(&self, client: &ClientCosts) -> bool {
        let losses = || self.stalls.iter().filter(|stall| stall.cuts_clients);
        let Some(silence) = losses().map(|stall| stall.silence).max() else { return false };
        let gives_up_ms = client.timeout_ms * 2 / 3 + RECONNECT_MS;
        let longest = if losses().count() > 1 { gives_up_ms } else { gives_up_ms.min(silence) };
        client.longest_pause_ms <= longest + self.election_ms()
    }

    /// Returns whether client `c` has kept a connection that every reference closes, and has only waited for a fault to
    /// pass or for a slow server to join its leader. A client that has to move escapes both.
    fn may_wait_on_kept_connection(&self, c: usize, client: &ClientCosts) -> bool {
        let timing = &self.spec.timing;
        let silence = self.stalls.iter().filter(|stall| stall.is_blip).map(|stall| stall.silence).max().unwrap_or(0);
        let fault_ms = silence.min((timing.sync_limit * timing.tick_ms).unsigned_abs());
        // A server that expects to need longer closes its connections at once.
        let longest_join_ms = 2 * self.spec.limits.failover_hold_ms.unsigned_abs();
        let join_ms = self.slow_fsync_ms().filter(|_| self.own.leader_changes > 0).map_or(0, |ms| JOIN_FSYNCS * ms);
        client.closes_ms.is_empty()
            && self.is_always_closed(c)
            && client.longest_pause_ms <= fault_ms.max(join_ms.min(longest_join_ms) + self.election_ms())
    }

    fn elections(&self) -> Option<String> {
        let timeout = setup::leader_timeout_ms(self.spec, &RunSettings::of(self.spec))?.unsigned_abs();
        // The last PING may be a quarter of the timeout old when the fault begins.
        let is_short = |stall: &Stall| stall.is_blip && stall.lasts <= timeout * 3 / 4;
        let is_spared = |stall: &Stall| stall.silence == 0 && self.needed_fsync_ms().is_none();
        let is_harmless = |stall: &Stall| is_short(stall) || is_spared(stall);
        let is_calm = self.references.iter().all(|costs| costs.leader_changes == 0);
        let at = self.own.elections_ms.first().filter(|_| is_calm && self.stalls.iter().all(is_harmless))?;
        let at = duration_text(*at);
        Some(format!("there is a new leader at {at}, although every fault is short or spares a quorum's disks"))
    }
}
