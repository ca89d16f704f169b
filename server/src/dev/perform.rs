//! Performs an action on the running cluster. It returns when the action has taken effect, so that a test can rely on
//! the effect in its next line.

mod expire;
mod membership;
mod resolve;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::event::{AdminCommand, Role};
use quorate_core::ids::{SessionId, Sid};
use quorate_proxy::{ClientFault, Selection, server_number};
use quorate_sim::report::story::{Disruption, StoryEvent, duration_text};
use serde::Serialize;

use super::action::{Action, Change, Request, Separation, Target, Who};
use super::cluster::{ClusterControl, ServerSlot, is_settled, leader};
use super::ledger::{ActiveFault, Effect};
use super::status::Status;

/// How long a command waits for a role to be filled, and for a server to react.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);
/// How long `wait` waits. With the default timing, it takes 10 s to notice a paused leader.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which a request for a leader transfer is repeated.
const TRANSFER_RETRY: Duration = Duration::from_secs(3);
/// How long a torn crash waits for a write to the log. The simulator waits as long.
const TEAR_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of an action that has succeeded.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Done {
    Status(Box<Status>),
    Changed {
        message: String,
        /// The servers or sessions to which roles and groups were resolved.
        servers: Vec<i64>,
        sessions: Vec<String>,
    },
}

impl Done {
    fn servers(message: String, servers: impl IntoIterator<Item = Sid>) -> Self {
        Self::Changed { message, servers: servers.into_iter().map(|sid| sid.0).collect(), sessions: Vec::new() }
    }
    fn sessions(message: String, sessions: &[SessionId]) -> Self {
        Self::Changed { message, servers: Vec::new(), sessions: sessions.iter().map(ToString::to_string).collect() }
    }
    pub(super) fn text(&self) -> String {
        match self {
            Self::Status(status) => status.to_string(),
            Self::Changed { message, .. } => message.clone(),
        }
    }
}

/// Performs a request. If it names a role that no server has, it waits up to `role_timeout` for one.
pub(super) fn perform(cluster: &ClusterControl, request: &Request, role_timeout: Duration) -> Result<Done, String> {
    let performer = Performer { cluster, lasts: request.lasts, role_timeout };
    match &request.action {
        Action::Status => Ok(Done::Status(Box::new(Status::of(cluster)))),
        Action::Wait => performer.wait(),
        Action::Servers(change, targets) => performer.change_servers(*change, targets),
        Action::TornCrash(targets) => performer.crash_torn(targets),
        Action::Partition { from, to, kind } => performer.partition(from, to, *kind),
        Action::Heal { starts_servers } => Ok(performer.heal(*starts_servers)),
        Action::TransferLeader(to) => performer.transfer_leader(*to),
        Action::ExpireSession(who) => performer.expire(who),
        Action::Disconnect(who) => performer.disconnect(who),
        Action::Impair(who, fault) => performer.impair(who, fault),
        Action::Add { server, observer } => performer.add(*server, *observer),
        Action::Remove(target) => performer.remove(*target),
    }
}

/// Returns the server that has a role, and waits up to `role_timeout` for one.
pub(super) fn resolve(cluster: &ClusterControl, target: Target, role_timeout: Duration) -> Result<Sid, String> {
    Performer { cluster, lasts: None, role_timeout }.one_server(target)
}

/// Undoes a fault, unless it has already ended. It does not wait for the effect.
fn end_fault(cluster: &ClusterControl, id: u64) {
    let Some(fault) = cluster.ledger().remove(id) else { return };
    cluster.journal().record(StoryEvent::FaultEnded { id });
    cluster.proxy().clients().end_fault(id);
    match fault.effect {
        Effect::Down(sid) => _ = cluster.start_one(sid),
        Effect::Paused(sid) => _ = cluster.set_paused(sid, false),
        Effect::Partition(from, to, kind) => {
            let others = cluster.ledger().active();
            let is_free = |(one, other): &(Sid, Sid)| {
                !others.iter().any(|fault| fault.effect.separation(*one, *other) == Some(kind))
            };
            pairs(&from, &to).filter(is_free).for_each(|(one, other)| cluster.reconnect(one, other, kind));
        }
        Effect::Client => {}
    }
}

fn pairs<'a>(from: &'a BTreeSet<Sid>, to: &'a BTreeSet<Sid>) -> impl Iterator<Item = (Sid, Sid)> + 'a {
    from.iter().flat_map(move |one| to.iter().map(move |other| (*one, *other)))
}

/// Lists servers as in `1,3`, with `prefix` before each id.
fn list(prefix: &str, servers: &BTreeSet<Sid>) -> String {
    servers.iter().map(|sid| format!("{prefix}{sid}")).collect::<Vec<_>>().join(",")
}

fn time_text(time: Duration) -> String {
    duration_text(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

impl Change {
    fn applies_to(self, server: &ServerSlot) -> bool {
        match self {
            Self::Kill | Self::Stop => !server.stopped,
            Self::Start => server.stopped,
            Self::Restart => true,
            Self::Pause => !server.stopped && !server.paused,
            Self::Resume => server.paused,
        }
    }

    fn is_complete(self, server: &ServerSlot) -> bool {
        match self {
            // A fault with a short `for` may be over already.
            Self::Kill | Self::Stop => !server.running || !server.stopped,
            Self::Start | Self::Restart => server.running || server.stopped,
            Self::Pause | Self::Resume => server.frozen == server.paused,
        }
    }
}

struct Performer<'a> {
    cluster: &'a ClusterControl,
    lasts: Option<Duration>,
    role_timeout: Duration,
}

impl Performer<'_> {
    /// Adds a fault without a duration to the story, and returns its id.
    fn record(&self, kind: &str, targets: &str, disruption: Disruption) -> u64 {
        let (id, text) = (self.cluster.ledger().new_id(), format!("{kind} {targets}"));
        self.cluster.journal().record(StoryEvent::Fault { id, kind, text: &text, disruption });
        id
    }

    /// Records a fault that lasts, calls `inject` with its id, and schedules its end.
    fn begin(&self, kind: &str, targets: &str, effect: Effect, chosen_as: Option<Target>, inject: impl FnOnce(u64)) {
        let numbers = |servers: &BTreeSet<Sid>| servers.iter().copied().map(server_number).collect();
        let disruption = match &effect {
            Effect::Paused(sid) => Disruption::Pause(server_number(*sid)),
            Effect::Partition(from, to, _) => Disruption::Partition(numbers(from), numbers(to)),
            Effect::Down(sid) => Disruption::Down([server_number(*sid)].into()),
            Effect::Client => Disruption::Clients { lasts: true },
        };
        let (id, text) = (self.cluster.ledger().new_id(), format!("{kind} {targets}"));
        self.cluster.journal().record(StoryEvent::Fault { id, kind, text: &text, disruption });
        inject(id);
        self.cluster.ledger().insert(ActiveFault { id, text, effect, chosen_as });
        if let Some(lasts) = self.lasts {
            let cluster = self.cluster.clone();
            self.cluster.proxy().runtime().spawn(async move {
                tokio::time::sleep(lasts).await;
                end_fault(&cluster, id);
            });
        }
    }

    fn end_faults(&self, selects: impl Fn(&Effect) -> bool) {
        let active = self.cluster.ledger().active();
        active.iter().filter(|fault| selects(&fault.effect)).for_each(|fault| end_fault(self.cluster, fault.id));
    }

    /// Returns the end of a message: how long the fault lasts, or else how to undo it.
    fn until(&self, undo: &str) -> String {
        self.lasts.map_or_else(|| format!("; {undo}"), |lasts| format!(" for {}", time_text(lasts)))
    }

    fn wait(&self) -> Result<Done, String> {
        if self.cluster.wait_until(SETTLE_TIMEOUT, is_settled) {
            return Ok(Done::servers("all running servers are serving".to_owned(), []));
        }
        Err(format!("some servers are still not serving after {}; `status` shows which", time_text(SETTLE_TIMEOUT)))
    }

    fn change_servers(&self, change: Change, targets: &[Target]) -> Result<Done, String> {
        let name = change.name();
        let mut chosen = Vec::new();
        let members = self.cluster.members();
        for (sid, target) in self.servers(targets, Some(change))? {
            // A server that was removed and stopped comes back only when it is named.
            let is_retired = |server: &ServerSlot| {
                target == Target::All && server.stopped && !members.members.is_empty() && members.member(sid).is_none()
            };
            if self.cluster.server(sid).is_some_and(|server| change.applies_to(&server) && !is_retired(&server)) {
                chosen.push((sid, target));
            } else if !matches!(target, Target::All | Target::Followers | Target::Observers) {
                return Err(format!("there is no server {sid} to {name}"));
            }
        }
        for (sid, target) in &chosen {
            self.change_server(change, *sid, *target);
        }
        let servers: BTreeSet<Sid> = chosen.into_iter().map(|(sid, _)| sid).collect();
        for sid in &servers {
            if !self.cluster.wait_for(*sid, COMMAND_TIMEOUT, |server| change.is_complete(server)) {
                return Err(format!("server {sid} did not {name} within {}", time_text(COMMAND_TIMEOUT)));
            }
            if let Some(why) = self.cluster.server(*sid).and_then(|server| server.start_error) {
                return Err(format!("server {sid} did not {name}: {why}"));
            }
        }
        let ids = list("", &servers);
        let (which, pronoun) =
            if servers.len() == 1 { (format!("server {ids}"), "it") } else { (format!("servers {ids}"), "them") };
        let until_started = self.until(&format!("`start {ids}` restarts {pronoun}"));
        let message = match change {
            _ if servers.is_empty() => format!("there is no server to {name}"),
            Change::Kill => format!("killed {which}{until_started}"),
            Change::Stop => format!("stopping {which}{until_started}"),
            Change::Start => format!("starting {which}"),
            Change::Restart => format!("restarting {which}"),
            Change::Pause => format!("paused {which}{}", self.until(&format!("`resume {ids}` resumes {pronoun}"))),
            Change::Resume => format!("resumed {which}"),
        };
        Ok(Done::servers(message, servers))
    }

    fn change_server(&self, change: Change, sid: Sid, target: Target) {
        let (cluster, name, server) = (self.cluster, change.name(), format!("s{sid}"));
        let end_own_faults = || self.end_faults(|effect| [Effect::Down(sid), Effect::Paused(sid)].contains(effect));
        match change {
            Change::Kill | Change::Stop => {
                self.begin(name, &server, Effect::Down(sid), Some(target), |_| {
                    _ = if change == Change::Kill { cluster.kill_one(sid) } else { cluster.stop_one(sid) };
                });
                self.end_faults(|effect| *effect == Effect::Paused(sid));
            }
            Change::Pause => {
                self.begin(name, &server, Effect::Paused(sid), Some(target), |_| _ = cluster.set_paused(sid, true));
            }
            Change::Resume => end_own_faults(),
            Change::Start | Change::Restart => {
                if change == Change::Restart && !cluster.server(sid).is_some_and(|server| server.stopped) {
                    self.record(name, &server, Disruption::Interruption(server_number(sid)));
                    _ = cluster.stop_one(sid);
                    cluster.wait_for(sid, COMMAND_TIMEOUT, |server| !server.running);
                }
                end_own_faults();
                // A server may be down without a fault, for example after its removal.
                _ = cluster.start_one(sid);
            }
        }
    }

    fn crash_torn(&self, targets: &[Target]) -> Result<Done, String> {
        let mut chosen = self.servers(targets, Some(Change::Kill))?;
        chosen.retain(|(sid, _)| self.cluster.tear_next_write(*sid));
        if chosen.is_empty() {
            return Err("there is no server to crash".to_owned());
        }
        let is_over = |slot: &ServerSlot| slot.torn || chosen.iter().all(|(sid, _)| *sid != slot.sid);
        self.cluster.wait_until(TEAR_TIMEOUT, |slots| slots.iter().all(is_over));
        for (sid, target) in &chosen {
            let is_torn = self.cluster.server(*sid).is_some_and(|server| server.torn);
            let text = format!("s{sid} {}", if is_torn { "with a torn write" } else { "without a write to tear" });
            self.begin("crash", &text, Effect::Down(*sid), Some(*target), |_| _ = self.cluster.kill_one(*sid));
            self.end_faults(|effect| *effect == Effect::Paused(*sid));
        }
        let servers = chosen.into_iter().map(|(sid, _)| sid).collect();
        Ok(Done::servers(format!("crashed {}", list("s", &servers)), servers))
    }

    fn partition(&self, from: &[Target], to: &[Target], kind: Separation) -> Result<Done, String> {
        let (from, to) = self.sides(from, to)?;
        let (one, other) = (list("", &from), list("", &to));
        let exists = |sid: &Sid| self.cluster.server(*sid).is_some_and(|server| !server.addresses.is_empty());
        if from.is_empty() || to.is_empty() {
            return Err("cannot partition the servers: one side has no server".to_owned());
        }
        if !from.is_disjoint(&to) || !from.iter().chain(&to).all(exists) {
            return Err(format!(
                "cannot partition servers {one} and {other}: expected the ids of two different servers"
            ));
        }
        let targets = format!("{} from {}", list("s", &from), list("s", &to));
        let name = if kind == Separation::Cut { "cut" } else { "partition" };
        self.begin(name, &targets, Effect::Partition(from.clone(), to.clone(), kind), None, |_| {
            pairs(&from, &to).for_each(|(one, other)| _ = self.cluster.separate(one, other, kind));
        });
        let until = self.until("`heal` reconnects them");
        Ok(Done::servers(format!("servers {one} and {other} cannot reach each other{until}"), from))
    }

    fn heal(&self, starts_servers: bool) -> Done {
        self.end_faults(|effect| starts_servers || !matches!(effect, Effect::Down(_)));
        self.cluster.heal();
        Done::servers("all servers can reach each other again".to_owned(), [])
    }

    fn transfer_leader(&self, to: Target) -> Result<Done, String> {
        if self.cluster.members().voters().count() < 2 {
            return Err("cannot transfer leadership: there is no other voter".to_owned());
        }
        let to = self.one_server(to)?;
        if !self.cluster.members().is_voter(to) {
            return Err(format!("cannot transfer leadership to server {to}: it is not a voter"));
        }
        let can_lead =
            |server: &ServerSlot| matches!(server.role(), Some(Role::Following | Role::Leading)) && !server.paused;
        if !self.cluster.wait_for(to, self.role_timeout, can_lead) {
            return Err(format!("cannot transfer leadership to server {to}: it does not follow a leader"));
        }
        let from = self.one_server(Target::Leader)?;
        if from != to {
            self.record("transfer-leader", &format!("to s{to}"), Disruption::Interruption(server_number(from)));
        }
        for _ in 0..COMMAND_TIMEOUT.as_secs() / TRANSFER_RETRY.as_secs() {
            let current = leader(&self.cluster.servers()).and_then(|sid| self.cluster.server(sid)?.remote);
            current.iter().for_each(|remote| remote.send(AdminCommand::HandOver(Some(to))));
            if self.cluster.wait_until(TRANSFER_RETRY, |servers| leader(servers) == Some(to)) {
                return Ok(Done::servers(format!("server {to} is the leader"), [to]));
            }
        }
        Err(format!("server {to} did not become the leader within {}", time_text(COMMAND_TIMEOUT)))
    }

    fn client_names(&self, selection: &Selection) -> String {
        let Selection::Sessions(sessions) = selection else { return "all clients".to_owned() };
        sessions.iter().map(|session| self.cluster.proxy().clients().name(*session)).collect::<Vec<_>>().join(",")
    }

    fn disconnect(&self, who: &[Who]) -> Result<Done, String> {
        let sessions = self.sessions(who)?;
        let selection = Selection::Sessions(sessions.clone());
        let names = self.client_names(&selection);
        let clients = self.cluster.proxy().clients();
        let id = self.record("disconnect-client", &names, Disruption::Clients { lasts: false });
        clients.hit_sessions(id, &sessions, "lost its connection");
        clients.disconnect(&selection);
        Ok(Done::sessions(format!("disconnected {names}"), &sessions))
    }

    fn impair(&self, who: &[Who], fault: &ClientFault) -> Result<Done, String> {
        let is_all = who.contains(&Who::All);
        let sessions = if is_all { Vec::new() } else { self.sessions(who)? };
        let selection = if is_all { Selection::All } else { Selection::Sessions(sessions.clone()) };
        let names = self.client_names(&selection);
        let (kind, targets, message) = match fault {
            ClientFault::BlackHole => ("blackhole-client", names.clone(), format!("holding all traffic of {names}")),
            ClientFault::Delay(by) => {
                let targets = format!("{names} by {}", time_text(*by));
                ("delay-client", targets.clone(), format!("delaying {targets} in each direction"))
            }
            ClientFault::DropReply { filter, count } => {
                let under = filter.prefix.as_ref().map(|prefix| format!(" under {}", prefix.escape_debug()));
                let times = if *count == 1 { String::new() } else { format!(", {count} times") };
                let write = format!(
                    "the next {}{} of {names}{times}",
                    filter.op.as_deref().unwrap_or("write"),
                    under.unwrap_or_default()
                );
                ("drop-reply", format!("to {write}"), format!("dropping the reply to {write}"))
            }
        };
        let clients = self.cluster.proxy().clients();
        // Faults that have dropped all their replies would otherwise accumulate.
        let is_spent = |fault: &ActiveFault| fault.effect == Effect::Client && !clients.has_fault(fault.id);
        self.cluster.ledger().active().into_iter().filter(is_spent).for_each(|fault| end_fault(self.cluster, fault.id));
        self.begin(kind, &targets, Effect::Client, None, |id| clients.begin_fault(id, selection, fault.clone()));
        Ok(Done::sessions(message + &self.until("`heal` ends this"), &sessions))
    }
}
