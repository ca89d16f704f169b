//! When the costs of a run count as worse than those of its references.

use crate::base::names::server;
use crate::check::trigger::{Exception, Exceptions};
use crate::report::contact::Gap;
use crate::report::costs::{ClientCosts, Close, Costs, Pause};
use crate::report::story::duration_text;
use crate::spec::latency::{high_mean, longest_hop};
use crate::spec::workload::{Kind, Op};
use crate::spec::{At, Fault, FaultSpec, RunSpec, setup};
use crate::world::client::JAVA_SLEEP_US;
use crate::world::network::MIN_TIMEOUT_US;

/// The pause that one election may add, apart from its round trips.
const ELECTION_MS: u64 = 1500;
const ELECTION_ROUND_TRIPS: u64 = 10;
/// The messages in sequence that confirm contact: a PING and its echo twice, and CONTACT.
const CONTACT_MESSAGES: u64 = 5;
/// The fsyncs that a resumed session waits for: the one in progress, and that of its move record.
const MOVE_FSYNCS: u64 = 2;
/// The fsyncs in sequence that an election lacks on ZooKeeper. They are of directories, and protect data.
const EXTRA_FSYNCS: u64 = 5;
/// The fsyncs in sequence of a server that is writing when it loses its leader, and then misses transactions.
const JOIN_FSYNCS: u64 = 20;
/// The longest time for which the Java client sleeps before it tries a server.
const RECONNECT_MS: u64 = 2 * JAVA_SLEEP_US / 1000;

/// What the clients of two runs are compared by.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Figure {
    Elections,
    LostSessions,
    Errors,
    LostEvents,
    Closes,
    Pause,
    ReadPause,
    Timers,
}

impl Figure {
    /// A failure names the first, so a cause comes before its effects.
    pub(super) const ALL: [Self; 8] = [
        Self::Elections,
        Self::LostSessions,
        Self::Errors,
        Self::LostEvents,
        Self::Closes,
        Self::Pause,
        Self::ReadPause,
        Self::Timers,
    ];

    /// Returns its name and its invariant.
    pub(super) const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Elections => ("new leaders", "T5"),
            Self::LostSessions => ("lost sessions", "T1"),
            Self::Errors => ("errors", "T1"),
            Self::LostEvents => ("lost events", "T1"),
            Self::Closes => ("closed connections", "T2"),
            Self::Pause => ("longest pause", "T4"),
            Self::ReadPause => ("longest read pause", "T4"),
            Self::Timers => ("late deletions", "T3"),
        }
    }

    /// Returns both values as text, if all clients together fare worse in `one` than in `other`. A pause must be longer
    /// by an election. A new leader and a late deletion are no cost by themselves.
    pub(super) fn excess(self, one: &Costs, other: &Costs) -> Option<[String; 2]> {
        let counts = |of: fn(&Costs) -> u64| (of(one) > of(other)).then(|| [one, other].map(|it| of(it).to_string()));
        let times = |of: fn(&Costs) -> u64| {
            (of(one) > of(other) + ELECTION_MS).then(|| [one, other].map(|it| duration_text(of(it))))
        };
        match self {
            Self::Elections | Self::Timers => None,
            Self::LostSessions => counts(|costs| costs.lost_sessions),
            Self::Errors => counts(|costs| costs.errors),
            Self::LostEvents => counts(|costs| costs.lost_events),
            Self::Closes => counts(|costs| costs.closed_connections),
            Self::Pause => times(|costs| costs.longest_pause_ms),
            Self::ReadPause => times(|costs| costs.longest_read_pause_ms.unwrap_or(0)),
        }
    }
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
            _ if fault.is_on_clients() => return None,
            Fault::NameService { .. } => return None,
            Fault::Partition | Fault::OneWay => (loss, true),
            Fault::Pause => (lasts, true),
            Fault::SlowLink { more_ms } => (delays * more_ms, false),
            Fault::SlowDisk { .. } => (0, false),
            _ => (loss, false),
        };
        let is_everything = |hosts: &Option<String>| hosts.as_deref() == Some("*");
        let cuts_clients = is_blip && (is_everything(&fault.from) || is_everything(&fault.to));
        Some(Self { from, lasts, silence, is_blip, cuts_clients })
    }
}

/// Returns the longest time for which these faults can keep a client without a server. One that begins before the
/// client is back prolongs the one before.
fn longest_series_ms(stalls: &[Stall]) -> u64 {
    let (mut from, mut until, mut longest) = (0, 0, 0);
    for stall in stalls.iter().filter(|stall| stall.silence > 0) {
        from = if stall.from < until { from.min(stall.from) } else { stall.from };
        until = stall.from + stall.lasts.max(stall.silence) + RECONNECT_MS;
        longest = longest.max(until - from);
    }
    longest
}

const fn duration_ms(spec: &RunSpec) -> u64 {
    (spec.timing.fault_ticks * spec.timing.tick_ms).unsigned_abs()
}

/// Returns how late a client may notice a close. The close itself may be lost, and the client then gives up.
const fn noticed_ms(client: &ClientCosts) -> u64 {
    client.timeout_ms * 2 / 3
}

struct Rules<'a> {
    spec: &'a RunSpec,
    own: &'a Costs,
    references: &'a [Costs],
    exceptions: &'a Exceptions,
    stalls: Vec<Stall>,
    round_trip: u64,
}

/// Says how `own`, the costs of a run of `spec`, are worse in a figure than every one of the references, if they are.
pub(super) fn judge(
    spec: &RunSpec,
    figure: Figure,
    own: &Costs,
    references: &[Costs],
    made: &Exceptions,
) -> Option<String> {
    let round_trip = 2 * longest_hop(spec) / 1000;
    let delays = if own.leader_changes > 0 { ELECTION_ROUND_TRIPS } else { CONTACT_MESSAGES };
    let stalls = spec.faults.explicit.iter().filter_map(|fault| Stall::of(fault, spec, round_trip, delays)).collect();
    let rules = Rules { spec, own, references, exceptions: made, stalls, round_trip };
    let name = figure.names().0;
    match figure {
        Figure::Elections => rules.elections(),
        Figure::LostSessions => rules.losses(name, |client| client.lost_sessions, Rules::may_lose_session),
        Figure::Errors => rules.losses(name, |client| client.errors, |_, _| false),
        Figure::LostEvents => rules.losses(name, |client| client.lost_events, Rules::has_reconnected),
        Figure::Closes => rules.closes(),
        Figure::Pause => rules.pause("a reply", |client| client.pause),
        Figure::ReadPause => rules.pause("a read", |client| client.read_pause),
        Figure::Timers => rules.timers(),
    }
}

impl Rules<'_> {
    /// Returns the highest count of client `c` in any reference, if `count` is worse. Where both suffer, the numbers
    /// depend on where clients happen to reconnect, so it must be more than twice as high.
    fn exceeded(&self, c: usize, count: u64, of: fn(&ClientCosts) -> u64) -> Option<u64> {
        let most = self.references.iter().map(|costs| of(&costs.clients[c])).max()?;
        (count > 2 * most).then_some(most)
    }

    fn losses(
        &self,
        what: &str,
        of: fn(&ClientCosts) -> u64,
        is_excused: fn(&Self, &ClientCosts) -> bool,
    ) -> Option<String> {
        self.own.clients.iter().enumerate().find_map(|(c, client)| {
            let most = self.exceeded(c, of(client), of).filter(|_| !is_excused(self, client))?;
            Some(format!("{what} of client {}: {}, and {most} on the model of ZooKeeper", c + 1, of(client)))
        })
    }

    /// Returns whether the client has had no connection for a while, which T2 judges. It then misses events, and waits.
    fn has_reconnected(&self, client: &ClientCosts) -> bool {
        let was_cut_off = client.closes.iter().any(|close| self.lacked_contact(client, close));
        self.exceptions.allow(Exception::LockSafety, was_cut_off)
            || self
                .exceptions
                .allow(Exception::SlowRecovery, client.closes.iter().any(|close| self.was_stuck(client, close)))
            || !client.closes.is_empty()
    }

    fn closes(&self) -> Option<String> {
        let closes = |client: &ClientCosts| client.closes.len() as u64;
        self.own.clients.iter().enumerate().find_map(|(c, client)| {
            self.exceeded(c, closes(client), closes)?;
            let is_excused = |close: &&Close| {
                // An attempt that the client has given up meanwhile can arrive late, and take the session with it.
                let is_recent =
                    |earlier: &&Close| (earlier.at_ms..=earlier.at_ms + client.timeout_ms).contains(&close.at_ms);
                let was_cut_off = client.closes.iter().filter(is_recent).any(|it| self.lacked_contact(client, it));
                self.exceptions.allow(Exception::LockSafety, was_cut_off)
                    || self.exceptions.allow(Exception::SlowRecovery, self.was_stuck(client, close))
                    || self.exceptions.allow(Exception::SlowRecovery, self.lost_pings(client, close))
            };
            let needless: Vec<&Close> = client.closes.iter().filter(|close| !is_excused(close)).collect();
            let most = self.exceeded(c, needless.len() as u64, closes)?;
            Some(format!(
                "closed connections of client {}: {}, the first at {}, and {most} on the model of ZooKeeper",
                c + 1,
                needless.len(),
                duration_text(needless[0].at_ms)
            ))
        })
    }

    fn is_always_closed(&self, c: usize) -> bool {
        self.references.iter().all(|costs| !costs.clients[c].closes.is_empty())
    }

    /// Returns whether a fault, or the election after it, may still have an effect. A server must not excuse itself by
    /// sending nothing.
    fn follows_fault(&self, at: u64, noticed_ms: u64) -> bool {
        let end = |stall: &Stall| stall.from + stall.lasts.max(stall.silence) + self.election_ms() + noticed_ms;
        self.stalls.iter().any(|stall| (stall.from..=end(stall)).contains(&at))
    }

    /// Returns whether the network had kept the server of this connection from a quorum for half of its timeout.
    fn lacked_contact(&self, client: &ClientCosts, close: &Close) -> bool {
        let noticed_ms = noticed_ms(client);
        // A client may leave a paused server a little earlier. C13 checks that no server closes too early.
        let explains = |gap: &Gap| {
            let overdue = gap.overdue(self.spec, client.timeout_ms);
            !overdue.is_empty() && (gap.since..=overdue.end().saturating_add(noticed_ms)).contains(&close.at_ms)
        };
        self.follows_fault(close.at_ms, noticed_ms) && self.own.gaps[close.server].iter().any(explains)
    }

    fn was_stuck(&self, client: &ClientCosts, close: &Close) -> bool {
        let hold_ms = self.spec.limits.failover_hold_ms.unsigned_abs();
        // The server counts whole milliseconds of its own clock.
        let has_waited = hold_ms > 0 && close.leaderless_ms + 2 >= hold_ms;
        // ZooKeeper closes connections after such a gap too, but TCP may have backed off less in the twin.
        let sync_ms = (self.spec.timing.tick_ms * self.spec.timing.sync_limit).unsigned_abs();
        let covers = |gap: &Gap| (gap.since + sync_ms..=gap.until).contains(&close.at_ms);
        (has_waited || self.own.gaps[close.server].iter().any(covers))
            && self.follows_fault(close.at_ms, hold_ms.max(noticed_ms(client)))
    }

    /// Returns whether faults have lost all of a client's pings, while events kept it on the connection.
    fn lost_pings(&self, client: &ClientCosts, close: &Close) -> bool {
        // The first ping follows a third of the timeout after the last request.
        close.one_way_ms >= client.timeout_ms * 2 / 3 && self.stalls.iter().any(|stall| stall.cuts_clients)
    }

    /// Returns for how long after a close the client could find no server that was in contact, at most. A server must
    /// be in contact for as long as the client takes to try it.
    fn exile_ms(&self, close: &Close) -> u64 {
        // A handshake needs the leader, so a server is of no use from the start of a gap. Shorter ones only delay it.
        let is_long = |gap: &&Gap| gap.until - gap.since >= RECONNECT_MS / 2 + 2 * self.round_trip;
        let is_cut_off =
            |gaps: &Vec<Gap>, at: u64| gaps.iter().filter(is_long).any(|gap| (gap.since..gap.until).contains(&at));
        let is_open = |gaps, from: u64| (from..=from + RECONNECT_MS).step_by(100).all(|at| !is_cut_off(gaps, at));
        let mut times = (close.at_ms..duration_ms(self.spec)).step_by(100);
        let back = times.find(|at| self.own.gaps.iter().any(|gaps| is_open(gaps, *at)));
        back.unwrap_or_else(|| duration_ms(self.spec)).saturating_sub(close.at_ms) + RECONNECT_MS
    }

    /// Returns whether the network shows no server with contact in what was left of the timeout after a close.
    fn may_lose_session(&self, client: &ClientCosts) -> bool {
        let closes = || client.closes.iter().filter(|close| self.follows_fault(close.at_ms, client.timeout_ms));
        let was_cut_off = |close| self.lacked_contact(client, close) && self.exile_ms(close) >= client.timeout_ms / 2;
        let had_no_leader = |close| self.exile_ms(close) >= client.timeout_ms;
        // A ping waits behind a held request, and a local session cannot move.
        let has_left_a_hold = |close: &Close| {
            self.spec.topology.local_sessions && close.unanswered_ms.min(close.leaderless_ms) >= client.timeout_ms / 3
        };
        self.exceptions.allow(Exception::LockSafety, closes().any(was_cut_off))
            || self.exceptions.allow(Exception::SlowRecovery, closes().any(has_left_a_hold))
            || self.exceptions.allow(Exception::SlowRecovery, closes().any(|close| self.lost_pings(client, close)))
            || self.exceptions.allow(Exception::SlowRecovery, closes().any(had_no_leader))
    }

    /// Returns whether the client had to leave its server, and has waited only while faults cut off all the others too.
    fn may_stay_cut_off(&self, client: &ClientCosts, pause_ms: u64) -> bool {
        let is_overdue =
            |gap: &Gap| gap.since < duration_ms(self.spec) && !gap.overdue(self.spec, client.timeout_ms).is_empty();
        pause_ms <= longest_series_ms(&self.stalls)
            && client.closes.iter().any(|close| self.lacked_contact(client, close))
            && self.own.gaps.iter().all(|gaps| gaps.iter().any(is_overdue))
    }

    /// Returns how long an fsync takes on the slowest disk that one of the matching faults slows.
    fn slowest_fsync_ms(&self, matches: impl Fn(&FaultSpec) -> bool) -> Option<u64> {
        let factor =
            |fault: &FaultSpec| if let Fault::SlowDisk { factor } = fault.fault() { Some(factor) } else { None };
        Some(
            self.spec.faults.explicit.iter().filter(|fault| matches(fault)).filter_map(factor).max()?
                * high_mean(self.spec.disk.fsync)
                / 1000,
        )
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
        // After a partition between all servers, the old leader has the longest log.
        let splits_all = faults.iter().any(|fault| fault.from.is_some() && fault.from == fault.to);
        let is_needed = splits_all || 2 * (0..voters).filter(is_faulty).count() >= voters;
        self.slowest_fsync_ms(|_| is_needed)
    }

    /// Returns the time that slow disks and links may add to the client's pause.
    fn slowness_ms(&self, client: &ClientCosts) -> u64 {
        let fsync_ms = self.needed_fsync_ms().unwrap_or(0);
        if self.own.leader_changes == 0 {
            return if client.closes.is_empty() { 0 } else { MOVE_FSYNCS * fsync_ms };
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
            let has_lost_session = |c: usize| {
                self.references.iter().any(|costs| costs.clients.get(c).is_some_and(|it| it.lost_sessions > 0))
            };
            let mut below = self.own.owners.iter().filter(|(other, _)| other.starts_with(path));
            let has_lost_sessions = below.any(|(_, c)| has_lost_session(*c));
            let stalls = self.stalls.iter().filter(|stall| stall.from < own && stall.silence > 0);
            let stalls = stalls.map(|stall| stall.lasts.max(stall.silence) + self.election_ms());
            // A check for containers waits for the old leader's clients.
            let check_delay = stalls.clone().max().filter(|_| !self.is_ephemeral(path)).map_or(0, |ms| 2 * ms);
            let stalled = stalls.sum::<u64>() + check_delay;
            // Sessions expire at the end of a tick.
            let allowed = latest + stalled + 2 * self.spec.timing.tick_ms.unsigned_abs();
            let allowed = allowed + self.missed_check_ms(path, latest);
            let has_lost_timers = self.has_lost_timers() && own <= allowed + self.container_check_ms();
            let is_late = own > allowed && !has_lost_sessions;
            let is_slow = has_lost_timers || own <= allowed + self.slower_failover_ms();
            (is_late && !self.exceptions.allow(Exception::SlowRecovery, is_slow)).then(|| {
                let (own, latest) = (duration_text(own), duration_text(latest));
                format!("{path} exists until {own}, and until {latest} on the model of ZooKeeper")
            })
        })
    }

    fn is_ephemeral(&self, path: &str) -> bool {
        let mut listed = self.spec.workload.explicit.iter().filter_map(Op::from_explicit);
        listed.any(|op| op.path == path && matches!(op.kind, Kind::Create(create) if create.ephemeral))
    }

    /// Returns whether a fault has kept an old leader's hold stuck, so that it has passed on no timers for sessions.
    fn has_lost_timers(&self) -> bool {
        let hold_ms = self.spec.limits.failover_hold_ms.unsigned_abs();
        self.own
            .deposed
            .iter()
            .any(|gap| gap.until - gap.since >= hold_ms.saturating_sub(2) && self.follows_fault(gap.since, 0))
    }

    /// Returns by how much a slow disk has made a failover longer than in every reference. No timer runs without a
    /// leader, and T4 judges that pause.
    fn slower_failover_ms(&self) -> u64 {
        let longest = self.references.iter().map(|costs| costs.longest_pause_ms).max().unwrap_or(0);
        let is_slowed = self.own.leader_changes > 0 && self.needed_fsync_ms().is_some();
        if is_slowed { self.own.longest_pause_ms.saturating_sub(longest) } else { 0 }
    }

    /// Returns the time between two checks for containers, if the znode at `path` still had a child at `checked_ms`.
    fn missed_check_ms(&self, path: &str, checked_ms: u64) -> u64 {
        let is_child = |other: &str| other.rsplit_once('/').is_some_and(|(parent, _)| parent == path);
        let had_child = self.own.removed_ms.iter().any(|(other, at)| is_child(other) && *at >= checked_ms)
            || self.own.remaining.iter().any(|other| is_child(other));
        if had_child { self.container_check_ms() } else { 0 }
    }

    fn container_check_ms(&self) -> u64 {
        setup::timing(self.spec).container_check_ms.unsigned_abs()
    }

    fn pause(&self, what: &str, of: fn(&ClientCosts) -> Pause) -> Option<String> {
        let longest = self.references.iter().flat_map(|costs| &costs.clients).map(|client| of(client).ms).max()?;
        // A client that has lost its connection waits for as long as the fault lasts, and T2 judges that.
        let has_reference_closes = self.references.iter().any(|costs| costs.closed_connections > 0);
        let is_worse = |(c, client): &(usize, &ClientCosts)| {
            let (pause, has_moved) = (of(client), !client.closes.is_empty());
            let allowed = longest + self.election_ms() + if has_moved { RECONNECT_MS } else { 0 };
            let excess_ms = pause.ms.saturating_sub(allowed);
            let is_slow = excess_ms <= self.slowness_ms(client)
                || (has_reference_closes && self.may_back_off(client, pause.ms))
                || (!has_moved && self.is_always_closed(*c) && pause.ms <= self.longest_blip_ms())
                || excess_ms <= self.join_ms(pause.server)
                || client.closes.iter().any(|close| self.was_stuck(client, close) && excess_ms <= close.leaderless_ms);
            let is_left_to_t2 = has_moved && !has_reference_closes;
            let is_excused = || {
                self.exceptions.allow(Exception::LockSafety, self.may_stay_cut_off(client, pause.ms))
                    || self.exceptions.allow(Exception::SlowRecovery, is_slow)
                    || (is_left_to_t2 && self.has_reconnected(client))
            };
            excess_ms > 0 && !is_excused()
        };
        let (c, client) = self.own.clients.iter().enumerate().find(is_worse)?;
        let (own, longest) = (duration_text(of(client).ms), duration_text(longest));
        Some(format!(
            "client {} waits {own} for {what}, and no client more than {longest} on the model of ZooKeeper",
            c + 1
        ))
    }

    /// Returns whether the client's pause can be the back-off of its own TCP. If the loss recurs, that may last until
    /// the client gives the connection up, after two thirds of its timeout.
    fn may_back_off(&self, client: &ClientCosts, pause_ms: u64) -> bool {
        let losses = || self.stalls.iter().filter(|stall| stall.cuts_clients);
        let Some(silence) = losses().map(|stall| stall.silence).max() else { return false };
        let gives_up_ms = client.timeout_ms * 2 / 3 + RECONNECT_MS;
        let longest = if losses().count() > 1 { gives_up_ms } else { gives_up_ms.min(silence) };
        pause_ms <= longest + self.election_ms()
    }

    /// Returns for how long a client that keeps its connection waits for a fault to pass. One that moves escapes it.
    fn longest_blip_ms(&self) -> u64 {
        let silence = self.stalls.iter().filter(|stall| stall.is_blip).map(|stall| stall.silence).max();
        silence.unwrap_or(0).min(self.sync_ms())
    }

    /// Returns for how long server `n` has lacked contact, if its own slow disk can keep it from joining for that long.
    fn join_ms(&self, n: usize) -> u64 {
        let is_own = |fault: &FaultSpec| fault.node.as_deref().and_then(server) == Some(n);
        let ended = self.own.gaps[n].iter().filter(|gap| gap.since > 0 && gap.until < u64::MAX);
        let lacked_ms = ended.map(|gap| gap.until - gap.since).max().unwrap_or(0);
        self.slowest_fsync_ms(is_own).map_or(0, |ms| (JOIN_FSYNCS * ms).min(self.sync_ms()).min(lacked_ms))
    }

    fn sync_ms(&self) -> u64 {
        (self.spec.timing.sync_limit * self.spec.timing.tick_ms).unsigned_abs()
    }

    fn elections(&self) -> Option<String> {
        let timeout = setup::leader_timeout_ms(self.spec)?.unsigned_abs();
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
