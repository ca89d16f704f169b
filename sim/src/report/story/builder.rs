//! Builds a [`Story`] from timed events.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::ids::Zxid;

use super::availability::Availability;
use super::causes::Causes;
use super::encounters::{Encounter, Encounters};
use super::reconnects::Reconnects;
use super::writes::WriteLog;
use super::{ExpiredSession, InjectedFault, Leader, Outage, OutageReason, Story};
use crate::spec::quorum::Quorum;

/// What a fault is aimed at, and whether it lasts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Disruption {
    /// The fault happens at one instant, so it has no end.
    Instant,
    /// The fault lasts, and any effect on availability shows in other events.
    Other,
    /// The server with this id is paused.
    Pause(u32),
    /// Traffic between the servers with these ids is blocked in at least one direction.
    Partition(BTreeSet<u32>, BTreeSet<u32>),
    /// These servers are stopped.
    Down(BTreeSet<u32>),
    /// These servers run, but may be slow or fail, as with a full disk.
    Impaired(BTreeSet<u32>),
    /// Traffic between these servers passes, but is delayed or changed.
    ImpairedLinks(BTreeSet<u32>, BTreeSet<u32>),
    /// This server stops serving for a moment, and resumes by itself. The fault has no end.
    Interruption(u32),
    /// The fault is aimed only at clients.
    Clients {
        /// Whether it has an end.
        lasts: bool,
    },
}

/// An event of a run. Servers are identified by their ids, so `s1` is 1. The caller chooses the ids of faults and
/// connections.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum StoryEvent<'a> {
    /// A server leads `epoch` and serves clients. `history` is the last zxid that it had when it was elected. Without
    /// it, lost writes are not detected. Repeating this event for the current leader has no effect.
    Leading { server: u32, epoch: i64, history: Option<i64> },
    /// A follower or observer serves clients in `epoch`.
    Following { server: u32, epoch: i64 },
    /// A server is down, in an election or read-only.
    NotServing { server: u32 },
    /// The membership changed. The text is that of the znode `/zookeeper/config`.
    Configuration(&'a str),
    /// A fault was injected. `kind` is its name, such as `kill`, and `text` adds its targets, as in `kill s3`.
    Fault { id: u64, kind: &'a str, text: &'a str, disruption: Disruption },
    /// A fault ended.
    FaultEnded { id: u64 },
    /// All faults ended.
    Healed,
    /// The faults exceeded the fault model for this reason.
    OutsideFaultModel(&'a str),
    /// A client established or resumed a session on a server that accepts writes.
    Connected { connection: u64, server: u32 },
    /// A client's connection closed. Its waiting writes count as unanswered.
    Disconnected { connection: u64 },
    /// A client sent a write.
    WriteSent { connection: u64 },
    /// A client received the reply to the oldest waiting write of the connection. `zxid` is from the reply header.
    WriteAnswered { connection: u64, zxid: i64, succeeded: bool },
    /// A client received the reply to a read.
    ReadAnswered,
    /// This many more acknowledged writes were found to be lost, by other means than [`Self::Leading`].
    WritesLost(u64),
    /// A session expired. Repeating this event for a session has no effect.
    SessionExpired { session: i64, client: Option<&'a str> },
    /// A client tries to connect, with a session that it already has or for a new one.
    Connecting { resuming: bool },
    /// A client received something else than the reply to a write or a read, such as the response to a ping.
    Heard,
    /// The write of the following [`Self::WriteAnswered`] failed because of a limit, and not because of what it asked.
    WriteRefused,
    /// A fault has dropped a reply, as `what` says. The first such event of a fault becomes part of its text.
    ReplyDropped { id: u64, what: &'a str },
    /// The application under test begins to connect to a server. Repeating this event changes the client's name.
    ApplicationConnection { connection: u64, client: &'a str, server: u32 },
    /// A fault on clients has hit the application under test, as `how` says.
    ApplicationHit { id: u64, how: &'a str },
    /// The application under test has ended, so no later fault meets it.
    ApplicationEnded,
}

/// Returns all faults so far, and how each has met the application under test.
#[must_use]
pub fn encounters(builder: &StoryBuilder) -> &[Encounter] {
    &builder.encounters.all
}

/// Builds a [`Story`] from the events of a run.
#[derive(Clone, Debug)]
pub struct StoryBuilder {
    story: Story,
    now_ms: u64,
    /// The index in `story.faults` of each active fault, by id.
    active: BTreeMap<u64, usize>,
    expired: BTreeSet<i64>,
    /// The faults that have dropped a reply.
    dropping: BTreeSet<u64>,
    reconnect_ms: u64,
    availability: Availability,
    causes: Causes,
    encounters: Encounters,
    reconnects: Reconnects,
    writes: WriteLog,
}

impl StoryBuilder {
    /// Creates a builder for an ensemble whose voters have the ids 1 to `voters`. A client that connects within
    /// `reconnect_ms` after a quorum returns, or after its last attempt, is taken to have been waiting.
    #[must_use]
    pub fn new(voters: usize, reconnect_ms: u64) -> Self {
        Self::with_quorum(Quorum::plain(voters), reconnect_ms)
    }

    pub(super) fn with_quorum(quorum: Quorum, reconnect_ms: u64) -> Self {
        Self {
            story: Story::default(),
            now_ms: 0,
            active: BTreeMap::new(),
            expired: BTreeSet::new(),
            dropping: BTreeSet::new(),
            reconnect_ms,
            availability: Availability::new(quorum.clone(), reconnect_ms),
            causes: Causes::new(quorum),
            encounters: Encounters::default(),
            reconnects: Reconnects::new(reconnect_ms),
            writes: WriteLog::default(),
        }
    }

    /// Records an event at `at_ms` since the start of the run. An event that arrives out of order is moved to the time
    /// of the latest one, except for an expiry.
    pub fn record(&mut self, at_ms: u64, event: StoryEvent<'_>) {
        self.now_ms = self.now_ms.max(at_ms);
        let now = self.now_ms;
        match event {
            StoryEvent::Leading { server, epoch, history } => {
                if self.availability.leader() == Some((server, epoch)) {
                    return;
                }
                self.end_term();
                self.story.leaders.push(Leader { server: format!("s{server}"), epoch, from_ms: now, until_ms: None });
                self.writes.new_leader(epoch, history.map(Zxid));
                self.availability.leading(now, server, epoch);
                self.causes.leading(now, server);
                self.reconnects.leader_established(now);
            }
            StoryEvent::Following { server, epoch } => self.set_role(server, Some(epoch)),
            StoryEvent::NotServing { server } => self.set_role(server, None),
            StoryEvent::Configuration(text) => {
                // A standalone server's configuration names no voters.
                if let Some(quorum) = Some(Quorum::of_members(text)).filter(|quorum| quorum.is_quorum(|_| true)) {
                    self.availability.reconfigured(now, quorum.clone());
                    self.causes.reconfigured(now, quorum);
                }
            }
            StoryEvent::Fault { id, kind, text, disruption } => self.begin_fault(id, kind, text, disruption),
            StoryEvent::FaultEnded { id } => self.end_fault(id),
            StoryEvent::Healed => {
                for id in self.active.keys().copied().collect::<Vec<_>>() {
                    self.end_fault(id);
                }
            }
            StoryEvent::OutsideFaultModel(why) => _ = self.story.outside_fault_model.get_or_insert_with(|| why.into()),
            StoryEvent::Connecting { resuming } => self.reconnects.connecting(now, resuming),
            StoryEvent::Connected { connection, server } => {
                self.availability.connected(now, connection, server);
                self.reconnects.connected(now, connection);
            }
            StoryEvent::Disconnected { connection } => {
                self.writes.disconnected(now, connection);
                self.availability.disconnected(connection);
                self.encounters.disconnected(connection);
                self.reconnects.disconnected(now, connection, self.story.faults.last().map(|fault| fault.at_ms));
            }
            StoryEvent::WriteSent { connection } => {
                self.writes.stalls.sent(now, connection, self.availability.is_cut_off(connection));
            }
            StoryEvent::WriteAnswered { connection, zxid, succeeded } => {
                self.writes.answered(now, connection, succeeded.then_some(Zxid(zxid)));
                self.reconnects.heard(now);
            }
            StoryEvent::WriteRefused => self.writes.refused(now),
            StoryEvent::ReadAnswered => {
                self.writes.read(now);
                self.reconnects.heard(now);
            }
            StoryEvent::Heard => self.reconnects.heard(now),
            StoryEvent::WritesLost(count) => self.writes.totals.lost += count,
            StoryEvent::SessionExpired { session, client } => {
                if self.expired.insert(session) {
                    let (session, client) = (format!("{session:#x}"), client.map(str::to_owned));
                    self.story.expired_sessions.push(ExpiredSession { session, client, at_ms });
                }
            }
            StoryEvent::ReplyDropped { id, what } => {
                if let Some(index) = self.active.get(&id).filter(|_| self.dropping.insert(id)) {
                    self.story.faults[*index].text += &format!(" ({what})");
                }
            }
            StoryEvent::ApplicationConnection { connection, client, server } => {
                self.encounters.connection(connection, client, server, &self.causes);
            }
            StoryEvent::ApplicationHit { id, how } => self.encounters.met(id, how),
            StoryEvent::ApplicationEnded => self.encounters.is_over = true,
        }
    }

    fn begin_fault(&mut self, id: u64, kind: &str, text: &str, disruption: Disruption) {
        let now = self.now_ms;
        self.causes.fault(now, id, text, &disruption);
        self.encounters.fault(id, text, &self.causes);
        match disruption {
            Disruption::Instant | Disruption::Interruption(_) | Disruption::Clients { lasts: false } => {
                self.causes.fault_ended(now, id);
            }
            _ => _ = self.active.insert(id, self.story.faults.len()),
        }
        self.story.faults.push(InjectedFault { kind: kind.into(), text: text.into(), at_ms: now, until_ms: None });
        self.availability.fault(now, id, disruption);
        self.writes.stalls.review(|connection| self.availability.is_cut_off(connection));
    }

    /// Returns the server that leads now.
    pub(super) fn leader(&self) -> Option<u32> {
        self.availability.leader().map(|(server, _)| server)
    }

    fn set_role(&mut self, server: u32, epoch: Option<i64>) {
        if self.leader() == Some(server) {
            self.end_term();
        }
        self.availability.following(self.now_ms, server, epoch);
    }

    fn end_term(&mut self) {
        if let Some(leader) = self.story.leaders.last_mut() {
            leader.until_ms.get_or_insert(self.now_ms);
        }
    }

    fn end_fault(&mut self, id: u64) {
        if let Some(index) = self.active.remove(&id) {
            self.story.faults[index].until_ms = Some(self.now_ms);
            self.availability.fault_ended(self.now_ms, id);
            self.causes.fault_ended(self.now_ms, id);
        }
    }

    /// Returns the faults that are taken to have caused an outage. No fault on clients can take the quorum.
    fn cause_of(&self, outage: &Outage) -> Option<&str> {
        let (faults, from_ms) = (&self.story.faults, outage.from_ms);
        let is_recent = |(at_ms, _): &(u64, &str)| from_ms <= at_ms + self.reconnect_ms;
        if outage.reason == OutageReason::NoQuorum {
            return self
                .causes
                .at(from_ms)
                .or_else(|| self.causes.last_on_servers(from_ms).filter(is_recent).map(|(_, text)| text));
        }
        let last = faults[..faults.partition_point(|fault| fault.at_ms <= from_ms)].last();
        last.map(|fault| (fault.at_ms, fault.text.as_str()))
            .filter(is_recent)
            .map(|(_, text)| text)
            .or_else(|| self.causes.at(from_ms))
    }

    /// Returns the story of a run that ends at `end_ms`. More events may be recorded afterwards.
    #[must_use]
    pub fn story(&self, end_ms: u64) -> Story {
        let end_ms = end_ms.max(self.now_ms);
        let mut story = self.story.clone();
        story.duration_ms = end_ms;
        let of_clients = self.writes.outages(end_ms).chain(self.reconnects.outages(end_ms)).collect();
        story.outages = self.availability.outages(end_ms, of_clients);
        for outage in &mut story.outages {
            outage.after = self.cause_of(outage).map(str::to_owned);
        }
        story.longest_outage_ms = story.outages.iter().map(|outage| outage.length_ms).max().unwrap_or(0);
        story.total_outage_ms = story.outages.iter().map(|outage| outage.length_ms).sum();
        story.writes = self.writes.summary();
        story.timeline = self.writes.timeline.clone();
        story.expired_sessions.sort_by_key(|session| session.at_ms);
        story
    }
}
