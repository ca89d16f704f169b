//! Read-only views of a server's state, for four-letter words, metrics and the console.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::backup::Status;
use crate::election::Election;
use crate::event::{Event, Health, Port, Role};
use crate::front::Front;
use crate::histogram::Histogram;
use crate::ids::{Epoch, LinkId, Millis, Now, SessionId, Sid, Zxid};
use crate::mutant::plant;
use crate::peer::{Peer, State};
use crate::tree::DataTree;
use crate::watch::WatchManager;
use crate::wire::client::keeper;
use crate::zab::leader::handler::Handler;
use crate::zab::leader::{Leader, ProposalSizes};
use crate::zab::{BroadcastStats, PacketCounts};

/// The state of one learner, as seen by its leader.
#[derive(Clone, Debug)]
pub struct LearnerView {
    /// The learner's server id, once the learner has sent it.
    pub sid: Option<Sid>,
    /// Whether the learner is an observer.
    pub observer: bool,
    /// Whether the learner has finished syncing.
    pub synced: bool,
    /// The number of bytes queued for sending to the learner.
    pub queued_bytes: usize,
    /// The learner's socket address.
    pub remote: SocketAddr,
    /// The zxid of the newest transaction queued for the learner.
    pub sent: Zxid,
    /// The counts of packets received from and sent to the learner.
    pub packets: PacketCounts,
    /// The latencies of the learner's ACKs, in ms. Only ACKs that arrived before the commit are counted.
    pub acks: Histogram,
}

/// The state of a server at one point in time.
#[derive(Clone, Debug)]
pub struct View {
    /// The server's current role.
    pub role: Role,
    /// The current leader's epoch, or 0 while LOOKING.
    pub epoch: Epoch,
    /// The id of the leader, if there is one.
    pub leader: Option<Sid>,
    /// The server that this learner syncs from: the leader or an observer master.
    pub master: Option<Sid>,
    /// The zxid of the last transaction applied to the tree.
    pub applied: Zxid,
    /// The zxid of the last logged transaction.
    pub logged: Zxid,
    /// Whether the server is serving clients.
    pub serving: bool,
    /// How far the server trusts the data on its disk.
    pub health: Health,
    /// The number of global sessions in the ensemble.
    pub global_sessions: usize,
    /// The number of uncommitted proposals (leader only).
    pub outstanding_proposals: usize,
    /// The number of `sync` requests that are not confirmed yet (leader only).
    pub pending_syncs: usize,
    /// The learners of a leader, or the observers of an observer master.
    pub learners: Vec<LearnerView>,
    /// The number of writes rejected by a hard quota, per top-level znode (leader or standalone only).
    pub quota_refusals: Vec<(String, u64)>,
    /// The number of writes that the memory budget has refused (leader or standalone only).
    pub memory_refusals: u64,
    /// The number of voters in the configuration.
    pub voters: usize,
    /// The number of elections that this server has started.
    pub elections: u64,
    /// The duration of the last election, in ms.
    pub last_election_ms: Millis,
    /// The time since the `Peer` was created, in ms.
    pub uptime_ms: Millis,
    /// The number of transactions whose digest did not match the tree digest.
    pub digest_mismatches: u64,
    /// The sessions, grouped by expiry time (leader or standalone only).
    pub expiry: Vec<(Millis, Vec<SessionId>)>,
}

impl Peer {
    /// Returns whether the server can serve clients: it is an established leader, standalone, in sync with a leader, or
    /// in read-only mode.
    #[must_use]
    pub fn serving(&self) -> bool {
        self.state.serving()
    }

    /// Returns whether this server is an established leader, standalone, or in sync with a leader.
    pub(super) fn serves_with_leader(&self) -> bool {
        self.serving() && self.role() != Role::ReadOnly
    }

    /// Returns the server's current role.
    #[must_use]
    pub fn role(&self) -> Role {
        self.state.role()
    }

    /// Returns the current leader's epoch, or 0 if there is no leader.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.state.epoch()
    }

    /// Returns the server's configuration.
    #[must_use]
    pub const fn config(&self) -> &crate::config::PeerConfig {
        &self.replica.cfg
    }

    /// Returns the zxid of the last applied transaction, which is the state that clients read.
    #[must_use]
    pub fn applied_zxid(&self) -> Zxid {
        self.replica.history.applied()
    }

    /// Returns the zxid of the last logged transaction, which may not be durable yet.
    #[must_use]
    pub fn logged_zxid(&self) -> Zxid {
        self.replica.history.last()
    }
}

#[doc(hidden)]
impl Peer {
    /// Returns the committed history that a backup may copy from this server, or the reason why there is none.
    pub fn backup_status(&self, now: Now) -> Result<Status, &'static str> {
        if !self.serving() || self.role() == Role::ReadOnly {
            return Err("the server is not serving clients (no quorum, or still syncing)");
        }
        if matches!(&self.state, State::Following(l) if l.keeps_no_log()) {
            return Err("the server is an observer that keeps no transaction log (syncEnabled=false)");
        }
        // A backup reads the log files.
        let (committed, digest) = self.replica.history.applied_and_durable();
        if self.replica.history.differs().is_some()
            || committed < self.replica.fuzzy_until
            || self.replica.history.applied() != self.replica.tree.last_zxid()
        {
            return Err("the server cannot confirm that its tree matches the digests in its log");
        }
        plant!(self.replica.cfg.mutants, FeedIncludesUncommitted => let committed = self.replica.history.last());
        let lineage = self.replica.history.lineage().up_to(committed);
        Ok(Status { committed, digest: digest.unwrap_or(self.replica.tree.digest()), time: now.wall_ms, lineage })
    }

    /// Returns for how many ms the local log has lacked a transaction that a quorum has on disk, or 0 if it has all.
    #[must_use]
    pub fn log_lag_ms(&self, now: Now) -> Millis {
        self.replica.history.log_lag_ms(now.mono_ms)
    }

    /// Returns whether the leader would be replaced within `quorate.leaderTimeout` if it fell silent.
    #[must_use]
    pub fn has_fast_detection(&self) -> bool {
        self.election.is_some() && self.serving() && self.state.has_fast_detection()
    }

    /// Returns the silence in ms after which the leader is suspected, if fast detection is in use.
    #[doc(hidden)]
    pub fn leader_timeout_ms(&self) -> Option<Millis> {
        let timeout_ms = match &self.state {
            State::Leading(leader) => leader.zab.timeout().map(|timeout| timeout.ms),
            State::Following(learner) => learner.timeout_ms(),
            _ => None,
        };
        timeout_ms.filter(|_| self.has_fast_detection())
    }

    /// Returns that timeout on a leader, and what lengthens it most: `key`, `network`, `session` or `disk`.
    #[doc(hidden)]
    pub fn leader_timeout_and_cause(&self) -> Option<(Millis, &'static str)> {
        let timeout = self.state.elected_leader().filter(|zab| zab.has_fast_detection())?.timeout()?;
        let shares = [(timeout.network_ms, "network"), (timeout.session_ms, "session"), (timeout.disk_ms, "disk")];
        let (ms, cause) = shares.into_iter().max()?;
        // A few ms of round trips are not why a timeout is long.
        Some((timeout.ms, if 4 * ms < self.replica.cfg.timing.leader_timeout_ms { "key" } else { cause }))
    }

    /// Returns whether this server lets others win its current election, because its disk is slow.
    #[doc(hidden)]
    pub fn defers_for_slow_disk(&self) -> bool {
        self.election.as_ref().is_some_and(Election::has_slow_disk)
    }

    /// Returns size statistics for the proposals of this epoch, or `None` if this server is not the leader.
    #[must_use]
    pub fn proposal_sizes(&self) -> Option<ProposalSizes> {
        self.state.elected_leader().map(|zab| zab.sizes)
    }
    /// Returns the features that this server announces to clients of Keeper's dialect.
    #[must_use]
    pub fn keeper_flags(&self) -> keeper::Flags {
        self.clients.front.keeper_flags(&self.replica.cfg)
    }
    /// Returns the data tree.
    #[must_use]
    pub fn tree(&self) -> &DataTree {
        &self.replica.tree
    }
    /// Returns the progress of recovery: the file being read, the bytes read so far, and the file's length if known.
    #[must_use]
    pub fn recovering(&self) -> Option<(&str, u64, Option<u64>)> {
        self.replica.disk.recovering()
    }
    /// Returns whether a snapshot has been requested or is being written.
    #[must_use]
    pub const fn is_taking_snapshot(&self) -> bool {
        self.replica.snapshot.is_some() || self.replica.is_snapshot_wanted
    }
    /// Returns the watch manager, for statistics.
    #[must_use]
    pub fn watches(&self) -> &WatchManager {
        &self.clients.watches
    }
    /// Returns the client connections, for `cons` and statistics.
    #[must_use]
    pub fn front(&self) -> &Front {
        &self.clients.front
    }
    /// Returns the open connections, each with the bytes that it has received but not yet parsed. A tool that starts
    /// decoding traffic mid-stream needs those bytes.
    #[must_use]
    pub fn open_links(&self) -> Vec<(LinkId, Port, &[u8])> {
        let mut all: Vec<(LinkId, Port, &[u8])> = Vec::new();
        all.extend(self.election.iter().flat_map(Election::open).map(|(link, held)| (link, Port::Election, held)));
        all.extend(self.state.learner().and_then(|l| l.open()).map(|(link, held)| (link, Port::Quorum, held)));
        let learners = self.state.sync_source().into_iter().flat_map(|zab| zab.handlers.values());
        all.extend(learners.map(|h| (h.link, Port::Quorum, h.inbuf.held())));
        all.extend(self.clients.front.open().map(|(link, held)| (link, Port::Client, held)));
        all
    }
    /// Returns the approximate serialised size of this server's state in bytes, excluding connections and watches.
    #[must_use]
    pub const fn weight(&self) -> usize {
        self.replica.tree.weight() + self.replica.history.weight()
    }
    /// Turns on events for individual transactions, like `trace` in the configuration.
    pub fn tell_all(&mut self) {
        self.replica.cfg.trace = true;
    }
    /// Returns the events that describe the current state, as if the server had just recovered and taken its role.
    #[must_use]
    pub fn standing(&self) -> Vec<Event> {
        let (epoch, last_logged) = (self.epoch(), self.replica.history.last());
        let recovered = Event::Recovered {
            last_logged,
            applied: self.replica.history.applied(),
            accepted_epoch: self.replica.disk.accepted_epoch(),
            current_epoch: self.replica.disk.current_epoch(),
            health: self.replica.disk.health(),
        };
        let mut all = alloc::vec![recovered, Event::RoleChanged { role: self.role(), epoch }];
        if self.serving() && self.role() == Role::Leading {
            all.push(Event::Established { epoch, last_logged });
        }
        all
    }
    /// Returns the number of quorum packets (PROPOSAL, ACK, COMMIT, PING, …) received since this `Peer` was created.
    /// Snapshot data is not counted.
    #[must_use]
    pub fn quorum_packets(&self) -> u64 {
        self.replica.effects.packets
    }

    /// Returns this server's atomic broadcast statistics.
    #[must_use]
    pub const fn broadcast(&self) -> &BroadcastStats {
        &self.replica.effects.broadcast
    }

    /// Returns the server's current state, for status reports.
    #[must_use]
    pub fn view(&self, now: Now) -> View {
        let learners = |zab: &Leader| -> Vec<LearnerView> {
            let learner = |h: &Handler| LearnerView {
                sid: h.sid,
                observer: h.observer,
                synced: h.synced(),
                queued_bytes: h.undrained,
                remote: h.remote,
                sent: h.sent,
                packets: h.packets,
                acks: h.acks,
            };
            zab.handlers.values().map(|h| learner(h)).collect()
        };
        let (leader, learner) = (self.state.leader(), self.state.learner());
        View {
            quota_refusals: leader.map(|p| p.prepare.quota_refusals()).unwrap_or_default(),
            memory_refusals: leader.map_or(0, |p| p.prepare.memory_refusals()),
            role: self.role(),
            epoch: self.epoch(),
            leader: self.state.elected_leader().map(|_| self.replica.cfg.sid).or(learner.map(|l| l.leader)),
            master: learner.map(|l| l.master),
            applied: self.replica.history.applied(),
            logged: self.replica.history.last(),
            serving: self.serving(),
            health: self.replica.disk.health(),
            global_sessions: self.replica.tree.sessions().len(),
            outstanding_proposals: leader.map_or(0, |p| p.zab.outstanding()),
            pending_syncs: leader.map_or(0, |p| p.zab.pending_syncs()),
            learners: self.state.sync_source().map(learners).unwrap_or_default(),
            voters: self.replica.verifier.voters().len(),
            elections: self.role_history.elections,
            last_election_ms: self.role_history.last_election_ms,
            uptime_ms: now.mono_ms - self.started_ms,
            digest_mismatches: self.replica.digest_mismatches,
            expiry: leader.map(|p| p.tracker.buckets()).unwrap_or_default(),
        }
    }
}
