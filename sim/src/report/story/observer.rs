//! Derives the events of a [`Story`] from the observations of a simulation.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::error::ErrorCode;
use quorate_core::event::{Event, Port, Role};
use quorate_core::ids::{Epoch, SessionId, Zxid};
use quorate_core::wire::client::Request;
use quorate_core::wire::opcode::Opcode;
use quorate_core::wire::txn::{Txn, decode_record};

use super::builder::encounters;
use super::{Disruption, Story, StoryBuilder, StoryEvent};
use crate::base::names;
use crate::check::ancestry::Ancestry;
use crate::check::answer::error_of;
use crate::check::observe::{Check, Obs, Observation, Violation};
use crate::spec::quorum::Quorum;
use crate::spec::request::is_write;
use crate::spec::{Fault, FaultKind, FaultSpec, RunSpec};

/// A [`Check`] that collects the [`Story`] of a run. It never reports a violation and never affects the run.
///
/// Put it first, as in `(StoryCheck::new(&spec), Checks::new(&spec))`, so that it also sees the event that violates an
/// invariant.
#[derive(Clone, Debug)]
pub struct StoryCheck {
    builder: StoryBuilder,
    ancestry: Ancestry,
    /// Whether a fault makes a member standalone, which does not replace the leader of its ensemble.
    has_standalone_member: bool,
    servers: usize,
    /// The time of the latest observation.
    now_ms: u64,
    /// The number of faults so far, which is the id of the next one.
    faults: u64,
    /// When each fault with a duration ends, and its id.
    fault_ends: BTreeSet<(u64, u64)>,
    /// The faults that end when a server starts again, as its index and the fault's id.
    until_start: BTreeSet<(usize, u64)>,
    /// The pauses that may be active, as the name of the paused host and the fault's id.
    pauses: Vec<(String, u64)>,
    /// The last zxid that each server found in its log when it started, until it has served standalone. A
    /// standalone server announces its role again when it begins a new epoch, and has then lost nothing.
    recovered: Vec<Option<Zxid>>,
    newest_epoch: Epoch,
    configuration_version: i64,
    outside_fault_model: bool,
    /// The servers that were healed at the end of the fault period.
    healed: Option<Vec<usize>>,
    /// The client of each session, until it asks to close the session.
    owners: BTreeMap<SessionId, usize>,
    /// The clients whose next closeSession is how a scenario expires their session.
    told_to_expire: BTreeSet<usize>,
    /// The sessions that a leader has decided to expire but has not yet proposed to close.
    expiring: BTreeSet<SessionId>,
    /// The proposed expiries. One counts only when it is applied, because an isolated leader cannot commit them.
    proposed_expiries: BTreeMap<Zxid, SessionId>,
    /// The expiries after the fault period, by client. Clients abandon their sessions at the end of a run, so these
    /// count only if the client returns.
    unnoticed_expiries: BTreeMap<usize, Vec<(u64, SessionId)>>,
    /// For each fault on the traffic or the sessions of clients, its id in the story by its id in the run.
    on_clients: BTreeMap<u32, u64>,
    /// The client of each connection of an application.
    application: BTreeMap<u64, usize>,
}

impl StoryCheck {
    /// Creates a collector for a run of `spec`.
    #[must_use]
    pub fn new(spec: &RunSpec) -> Self {
        let longest_session_ms = spec.timing.session_ms[1].unsigned_abs();
        Self {
            builder: StoryBuilder::with_quorum(Quorum::of(&spec.topology), longest_session_ms),
            ancestry: Ancestry::new(spec.servers()),
            has_standalone_member: spec.servers() > 1 && spec.has_fault(FaultKind::Standalone),
            servers: spec.servers(),
            now_ms: 0,
            faults: 0,
            pauses: Vec::new(),
            fault_ends: BTreeSet::new(),
            until_start: BTreeSet::new(),
            recovered: vec![None; spec.servers()],
            newest_epoch: -1,
            configuration_version: 0,
            outside_fault_model: false,
            healed: None,
            owners: BTreeMap::new(),
            told_to_expire: BTreeSet::default(),
            expiring: BTreeSet::new(),
            proposed_expiries: BTreeMap::new(),
            unnoticed_expiries: BTreeMap::new(),
            on_clients: BTreeMap::new(),
            application: BTreeMap::new(),
        }
    }

    /// Returns the story up to `end_ms`, which is usually [`crate::Outcome::end_ms`].
    #[must_use]
    pub fn story(&self, end_ms: i64) -> Story {
        let mut story = self.builder.story(end_ms.unsigned_abs());
        // Without a leader, only the histories of the earlier ones show a loss.
        story.writes.lost = self.ancestry.lost_writes().unwrap_or(story.writes.lost);
        story
    }

    /// Returns the number of faults that have met the application. `effective` has the faults that had any effect.
    pub(crate) fn faults_met(&self, effective: &BTreeSet<u32>) -> u64 {
        // Only the world knows whether such a fault has found traffic, and all clients belong to the application.
        let on_clients = self.on_clients.keys().filter(|id| effective.contains(id)).count();
        (on_clients + encounters(&self.builder).iter().filter(|fault| fault.met.is_some()).count()) as u64
    }

    fn record(&mut self, event: StoryEvent<'_>) {
        self.builder.record(self.now_ms, event);
    }

    fn server_event(&mut self, node: usize, event: &Event) {
        let server = node as u32 + 1;
        match event {
            Event::Recovered { last_logged, .. } => self.recovered[node] = Some(*last_logged),
            // Delayed acknowledgements can establish a leader that has already been replaced. It can commit nothing.
            Event::Established { epoch, last_logged } if *epoch > self.newest_epoch || self.outside_fault_model => {
                self.newest_epoch = *epoch;
                self.record(StoryEvent::Leading { server, epoch: *epoch, history: Some(last_logged.0) });
            }
            Event::RoleChanged { role: Role::Standalone, epoch } if !self.has_standalone_member => {
                let history = self.recovered[node].take().map(|zxid| zxid.0);
                self.record(StoryEvent::Leading { server, epoch: *epoch, history });
            }
            Event::UpToDate { epoch, .. } => self.record(StoryEvent::Following { server, epoch: *epoch }),
            Event::RoleChanged { role: Role::Leading, .. } => {}
            Event::RoleChanged { .. } => self.record(StoryEvent::NotServing { server }),
            Event::MembersInForce { version, text } if *version > self.configuration_version => {
                self.configuration_version = *version;
                self.record(StoryEvent::Configuration(&String::from_utf8_lossy(text)));
            }
            Event::SessionExpired { session, .. } => _ = self.expiring.insert(*session),
            Event::Proposed { zxid, record, .. } if !self.expiring.is_empty() => {
                if let Ok((header, Txn::CloseSession { .. }, _)) = decode_record(record)
                    && self.expiring.remove(&header.session)
                {
                    self.proposed_expiries.insert(*zxid, header.session);
                }
            }
            Event::Applied { zxid, .. } => {
                if let Some(session) = self.proposed_expiries.remove(zxid) {
                    match (self.owners.get(&session), &self.healed) {
                        (Some(client), Some(_)) => {
                            self.unnoticed_expiries.entry(*client).or_default().push((self.now_ms, session));
                        }
                        (None, Some(_)) => {}
                        (_, None) => self.expired(self.now_ms, session),
                    }
                }
            }
            _ => {}
        }
    }

    fn expired(&mut self, at_ms: u64, session: SessionId) {
        let client = self.owners.get(&session).map(|client| client_name(*client));
        self.builder.record(at_ms, StoryEvent::SessionExpired { session: session.0, client: client.as_deref() });
    }

    fn write_answered(&mut self, connection: u64, zxid: Zxid, result: ErrorCode) {
        if matches!(result, ErrorCode::QuotaExceeded | ErrorCode::ThrottledOp) {
            self.record(StoryEvent::WriteRefused);
        }
        self.record(StoryEvent::WriteAnswered { connection, zxid: zxid.0, succeeded: result == ErrorCode::Ok });
    }

    fn reply_dropped(&mut self, client: usize, write: &str, fault: u32, is_last: bool) {
        let Some(id) = self.on_clients.get(&fault).copied() else { return };
        self.record(StoryEvent::ReplyDropped {
            id,
            what: &format!("{} lost the reply to {write}", client_name(client)),
        });
        if is_last {
            self.record(StoryEvent::FaultEnded { id });
        }
    }

    fn client_returned(&mut self, client: usize) {
        for (at_ms, session) in self.unnoticed_expiries.remove(&client).unwrap_or_default() {
            self.expired(at_ms, session);
        }
    }

    /// Returns the ids of the servers in one side of a network fault.
    fn side(&self, hosts: Option<&str>) -> BTreeSet<u32> {
        let named = names::hosts(hosts.unwrap_or("*"), self.servers, self.servers);
        (1..).zip(named).filter_map(|(id, named)| named.then_some(id)).collect()
    }

    fn disruption(&self, fault: &FaultSpec) -> Disruption {
        use FaultKind as K;
        let node = fault.node.as_deref().and_then(names::server).map(|node| node as u32 + 1);
        let (from, to) = (self.side(fault.from.as_deref()), self.side(fault.to.as_deref()));
        let is_instant = matches!(fault.kind, K::Cut | K::HalfOpen | K::ExpireSession | K::DisconnectClient);
        match (fault.kind, node) {
            (kind, _) if kind.is_on_clients() || from.is_empty() || to.is_empty() => {
                Disruption::Clients { lasts: !is_instant }
            }
            (K::Pause | K::Suspend, None) => Disruption::Clients { lasts: true },
            (K::Pause | K::Suspend, Some(server)) => Disruption::Pause(server),
            (K::Partition | K::OneWay | K::Clog, _) => Disruption::Partition(from, to),
            (K::PortBlock, _) if fault.fault() == (Fault::PortBlock { port: Port::Quorum }) => {
                Disruption::Partition(from, to)
            }
            (K::SlowLink | K::PacketLoss | K::NewestFirst | K::Bounded | K::Corrupt | K::Lose | K::Duplicate, _) => {
                Disruption::ImpairedLinks(from, to)
            }
            (K::PowerCutAll, _) => Disruption::Down(from),
            (K::HandOver | K::TransferLeader, _) => {
                self.builder.leader().map_or(Disruption::Instant, Disruption::Interruption)
            }
            (K::Heal | K::Start | K::Resume | K::Backup | K::Cut | K::HalfOpen | K::Garbage | K::ClockJump, _)
            | (K::BitRot | K::LatentError | K::Misdirected | K::StaleRead | K::LoseFiles | K::MaxBuffer, _) => {
                Disruption::Instant
            }
            (K::NameService, _) => Disruption::Other,
            (kind, Some(server)) if stops_server(kind) => Disruption::Down([server].into()),
            (_, Some(server)) => Disruption::Impaired([server].into()),
            (_, None) => Disruption::Other,
        }
    }

    /// Records the start of a fault and returns its id.
    fn begin(&mut self, kind: FaultKind, text: &str, disruption: Disruption) -> u64 {
        let id = self.faults;
        self.faults += 1;
        self.record(StoryEvent::Fault { id, kind: kind.name(), text, disruption });
        id
    }

    fn fault(&mut self, fault: &FaultSpec) {
        use FaultKind as K;
        let target = fault.node.as_deref().unwrap_or_default();
        match fault.kind {
            K::Heal => self.record(StoryEvent::Healed),
            K::Resume => {
                for (_, id) in self.pauses.extract_if(.., |(host, _)| host == target) {
                    self.builder.record(self.now_ms, StoryEvent::FaultEnded { id });
                }
            }
            K::ExpireSession => {
                let clients = target.split(',').filter_map(|name| name.strip_prefix('c')?.parse::<usize>().ok());
                self.told_to_expire.extend(clients.filter_map(|number| number.checked_sub(1)));
            }
            _ => {}
        }
        let disruption = self.disruption(fault);
        let is_on_clients = matches!(disruption, Disruption::Clients { .. });
        let id = self.begin(fault.kind, &describe(fault), disruption);
        self.fault_ends.extend(fault.hold_ms.map(|ms| (self.now_ms + ms.max(0).unsigned_abs(), id)));
        let pauses = matches!(fault.kind, K::Pause | K::Suspend);
        if pauses {
            self.pauses.push((target.to_owned(), id));
            if self.application.values().any(|client| client_name(*client) == target) {
                self.record(StoryEvent::ApplicationHit { id, how: "a connected client was paused" });
            }
        } else if is_on_clients {
            self.on_clients.insert(fault.id, id);
        }
        if pauses || stops_server(fault.kind) {
            self.until_start.extend(names::server(target).map(|node| (node, id)));
        }
    }

    /// Records the end of the fault period, after which the servers outside `core` stay cut off.
    fn heal(&mut self, core: &[usize]) {
        // What follows only checks the servers.
        self.record(StoryEvent::ApplicationEnded);
        // The same servers are reported again when one of them is restarted as the last fault of the run.
        if self.healed.replace(core.to_vec()).is_some_and(|before| before == core) {
            self.begin(FaultKind::Kill, "restart of a server in the recovery check", Disruption::Instant);
            return;
        }
        self.record(StoryEvent::Healed);
        let others: Vec<usize> = (0..self.servers).filter(|node| !core.contains(node)).collect();
        if !others.is_empty() {
            let others = names::names(&others);
            let disruption = Disruption::Partition(self.side(Some(&others)), self.side(None));
            let text = format!("isolation of {others} in the recovery check");
            self.begin(FaultKind::Partition, &text, disruption);
        }
    }
}

impl Check for StoryCheck {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        self.now_ms = what.time_ms.unsigned_abs();
        while let Some((at_ms, id)) = self.fault_ends.first().copied().filter(|(at_ms, _)| *at_ms <= self.now_ms) {
            self.fault_ends.pop_first();
            self.builder.record(at_ms, StoryEvent::FaultEnded { id });
        }
        self.ancestry.observe(&what.what);
        match what.what {
            Obs::Server { node, event } => self.server_event(node, event),
            Obs::Stopped { node, .. } => self.record(StoryEvent::NotServing { server: node as u32 + 1 }),
            Obs::Started { node, .. } => {
                while let Some(entry) = self.until_start.range((node, 0)..(node + 1, 0)).next().copied() {
                    self.until_start.remove(&entry);
                    self.record(StoryEvent::FaultEnded { id: entry.1 });
                }
            }
            Obs::Fault(fault) => self.fault(fault),
            Obs::Healed { core } => self.heal(core),
            Obs::Outside { why } => {
                self.outside_fault_model = true;
                self.record(StoryEvent::OutsideFaultModel(why));
            }
            Obs::Attached { conn, client, node, session, read_only, .. } => {
                self.client_returned(client);
                self.owners.insert(session, client);
                if !read_only {
                    self.record(StoryEvent::Connected { connection: conn, server: node as u32 + 1 });
                }
            }
            Obs::Refused { client, session, .. } => {
                self.client_returned(client);
                // This covers local sessions, and sessions that a scenario's step closed.
                if self.owners.contains_key(&session) {
                    self.expired(self.now_ms, session);
                }
            }
            Obs::Asked { client, session, request: Request::CloseSession, .. }
                if self.told_to_expire.remove(&client) =>
            {
                self.expired(self.now_ms, session);
            }
            // A client that missed the reply to its closeSession is refused too, but its session has not expired.
            Obs::Asked { session, request: Request::CloseSession, .. } => _ = self.owners.remove(&session),
            Obs::Detached { conn, .. } => self.record(StoryEvent::Disconnected { connection: conn }),
            Obs::Asked { conn, request, .. } if is_write(request.op()) => {
                self.record(StoryEvent::WriteSent { connection: conn });
            }
            Obs::Replied { conn, request, zxid, err, body, .. } if is_write(request.op()) => {
                self.write_answered(conn, zxid, error_of(err, body));
            }
            Obs::AskedKeeper { conn, call, .. } if call.is_write() => {
                self.record(StoryEvent::WriteSent { connection: conn });
            }
            Obs::RepliedKeeper { conn, call, zxid, err, results, .. } if call.is_write() => {
                self.write_answered(conn, zxid, crate::base::keeper::first_error(err, results));
            }
            Obs::RepliedKeeper { .. } => self.record(StoryEvent::ReadAnswered),
            Obs::Replied { request, .. } if matches!(Opcode::of(request.op()), Some(Opcode::Read(_))) => {
                self.record(StoryEvent::ReadAnswered);
            }
            Obs::Replied { .. } | Obs::Ponged { .. } | Obs::Watch { .. } => self.record(StoryEvent::Heard),
            Obs::Connecting { resuming, .. } => self.record(StoryEvent::Connecting { resuming }),
            Obs::Dialed { conn, client, node } => {
                self.application.insert(conn, client);
                let (client, server) = (&client_name(client), node as u32 + 1);
                self.record(StoryEvent::ApplicationConnection { connection: conn, client, server });
            }
            Obs::HungUp { conn } => {
                self.application.remove(&conn);
                self.record(StoryEvent::Disconnected { connection: conn });
            }
            Obs::ReplyDropped { client, write, fault, is_last, .. } => {
                self.reply_dropped(client, write, fault, is_last)
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns whether a fault of this kind lasts until its server starts again.
const fn stops_server(kind: FaultKind) -> bool {
    use FaultKind as K;
    matches!(kind, K::PowerCut | K::TornWrite | K::Kill | K::Wipe | K::RestartIfRunning | K::Shutdown | K::Restart)
}

fn client_name(client: usize) -> String {
    format!("c{}", client + 1)
}

/// Describes a fault by its kind and targets.
fn describe(fault: &FaultSpec) -> String {
    let kind = names::fault_name(fault.kind.name());
    let side = |hosts: &str| if hosts == "*" { "all".to_owned() } else { hosts.to_owned() };
    match (&fault.node, &fault.from, &fault.to) {
        (Some(node), ..) => format!("{kind} {node}"),
        (None, Some(from), Some(to)) if matches!(fault.kind, FaultKind::Partition | FaultKind::PacketLoss) => {
            format!("{kind} {} | {}", side(from), side(to))
        }
        (None, Some(from), Some(to)) => format!("{kind} {} to {}", side(from), side(to)),
        (None, Some(hosts), None) | (None, None, Some(hosts)) => format!("{kind} {}", side(hosts)),
        (None, None, None) => kind.to_owned(),
    }
}
