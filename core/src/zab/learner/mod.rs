//! The FOLLOWING and OBSERVING roles: joining a leader, syncing, and broadcast (docs/protocol/quorum.md 4, 5.4, 6).
//! [`crate::zab`] explains the protocol, and `Stage` lists the steps that a learner goes through.

mod ack;
mod batches;
mod clients;
mod connection;
mod heartbeats;
mod invariants;
mod leader_doubt;
mod members;
mod observer_master;
mod persist;
#[cfg(feature = "mutants")]
mod planted;
mod protect;
mod replace;
mod state;
mod sync;
mod timing;
mod transfer;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::{MemberKind, Timing};
use crate::error::CloseReason;
use crate::error::ProtocolError;
use crate::event::{Action, Event, Health, LinkEvent, Port};
use crate::ids::{Epoch, LinkId, Millis, SessionId, Sid, Zxid};
use crate::jute::{Put, Reader};
use crate::mutant::plant;
use crate::session::TouchTable;
use crate::wire::packet::{ForwardedRequest, LearnerInfo, Packet, PacketKind, kind};
use crate::wire::txn::decode_record;
use crate::wire::txnlog::Record;
use crate::zab::extensions::{
    FLAG_ADDRESS, FLAG_AWAITS_MOVES, FLAG_CLAIM, FLAG_CONTACT, FLAG_DOUBTFUL, FLAG_EMPTY, FLAG_HEARTBEATS, FLAG_HOLDS,
    FLAG_LOG_END, FLAG_PASSWORDS, FLAG_PRE_VOTE, FLAG_SAMPLES, LeaderExtension, PasswordNews, QUORATE_MARKER,
};
use crate::zab::{Ctx, Effect, Listing, disk_is_behind, log, packet_max, send_packet};
use batches::Batches;
use connection::Connection;
use observer_master::ObserverMaster;
use protect::Protection;
use state::{LearnerKind, PersistStep, Stage, SyncBase};

/// The number of attempts to connect to the leader before a new election starts (docs/protocol/quorum.md 1).
const CONNECT_TRIES: u32 = 5;

/// What ACKEPOCH carries in place of the current epoch if the leader must not count it.
const UNCOUNTED_EPOCH: Epoch = -1;

/// The error for a skipped proposal. Within an epoch, zxids must be consecutive.
const GAP: CloseReason = CloseReason::misbehaved("received a PROPOSAL that leaves a gap in the zxids");

const LOG_HAS_STALLED: &str = "a write to the transaction log has taken longer than syncLimit";

/// Decodes the next leader's id from a packet, and the bytes after it (the transaction, in an INFORMANDACTIVATE).
fn decode_activation<'a>(p: &Packet<'a>) -> Result<(Sid, &'a [u8]), CloseReason> {
    let mut r = Reader::new(p.data.unwrap_or_default());
    let leader = r.i64().map_err(CloseReason::Undecodable)?;
    Ok((Sid(leader), r.rest()))
}

/// The state of a follower or observer for one leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Learner {
    /// The id of the leader.
    pub leader: Sid,
    /// The server that this learner syncs from: the leader or, for an observer, an observer master.
    pub master: Sid,
    /// Whether this server holds client connections as it joins.
    pub(crate) holds_clients: bool,
    address: alloc::sync::Arc<str>,
    learner_kind: LearnerKind,
    conn: Option<Connection>,
    stage: Stage,
    tries: u32,
    deadline: Millis,
    heard_ms: Millis,
    silence: heartbeats::Silence,
    /// The latest time as of which a quorum has confirmed the leader.
    contact_ms: Millis,
    pub(crate) epoch: Epoch,
    /// What the leader has announced in LEADERINFO, if it runs Quorate.
    extension: Option<LeaderExtension>,
    /// When the next heartbeat PING is due.
    beat_at: Millis,
    /// Whether to request a full snapshot, because the local history is unusable.
    clean: bool,
    /// Whether the leader had no history when it was elected.
    leader_empty: bool,
    /// The last zxid that the leader declared committed during the sync.
    sync_committed: Zxid,
    base: SyncBase,
    batches: Batches,
    /// The configuration that came with NEWLEADER. It becomes active on UPTODATE.
    configuration: Bytes,
    /// When to request a full snapshot after a tree digest mismatch. No clients are served while this is set.
    replace_at: Option<Millis>,
    /// The number of tree digest mismatches under this leader.
    replaced: u32,
    /// The last zxid that this learner has acknowledged.
    acked: Zxid,
    /// The sessions that have been active since the last PING.
    touches: TouchTable,
    /// The number of pending REVALIDATE requests per session. A client may reconnect before a response arrives.
    asked: BTreeMap<SessionId, u32>,
    listing: Listing,
    /// Whether the first retries are quick. After a transfer or a fast election, the leader is about to listen.
    retries_quickly: bool,
    /// The next leader, as named by the current one, and the zxid to apply before following it.
    successor: Option<(Zxid, Sid)>,
    /// The observer master state, if this follower serves observers.
    relay: Option<Box<ObserverMaster>>,
    protection: Protection,
    #[cfg(feature = "mutants")]
    planted: planted::State,
}

impl Learner {
    /// Returns the link to the leader and the buffered bytes of an incomplete packet.
    #[must_use]
    pub fn open(&self) -> Option<(LinkId, &[u8])> {
        self.conn.as_ref().map(|c| (c.link, c.inbuf.held()))
    }

    /// Creates a learner and starts connecting to `leader` at `address`.
    #[must_use]
    pub(crate) fn new(
        leader: Sid,
        address: alloc::sync::Arc<str>,
        observer: bool,
        leader_empty: bool,
        listing: Listing,
        ctx: &mut Ctx<'_>,
    ) -> Self {
        let is_non_voter = ctx.cfg.features.reconfig && !ctx.verifier.is_voter(ctx.cfg.sid);
        let learner_kind = match (observer, ctx.cfg.storage.observer_sync) {
            (false, _) if is_non_voter => LearnerKind::Guest,
            (false, _) => LearnerKind::Follower,
            (true, true) => LearnerKind::Observer,
            (true, false) => LearnerKind::ObserverWithoutLog,
        };
        let mut learner = Self {
            leader,
            master: leader,
            holds_clients: false,
            address,
            learner_kind,
            listing,
            conn: None,
            stage: Stage::Connecting { retry_at: None },
            tries: 0,
            deadline: Self::connect_deadline(ctx),
            heard_ms: ctx.now.mono_ms,
            silence: heartbeats::Silence::default(),
            contact_ms: Millis::MIN,
            epoch: 0,
            extension: None,
            beat_at: Millis::MAX,
            clean: ctx.disk.health() == Health::Damaged || ctx.history.differs().is_some(),
            leader_empty,
            sync_committed: Zxid::ZERO,
            base: SyncBase::OwnLog,
            batches: Batches::default(),
            configuration: Bytes::new(),
            replace_at: None,
            replaced: 0,
            acked: Zxid::ZERO,
            touches: TouchTable::new(),
            asked: BTreeMap::new(),
            retries_quickly: ctx.cfg.timing.leader_timeout_ms > 0,
            successor: None,
            relay: None,
            protection: Protection::default(),
            #[cfg(feature = "mutants")]
            planted: planted::State::default(),
        };
        learner.connect(ctx);
        learner
    }

    /// Returns the deadline for connecting to the leader.
    fn connect_deadline(ctx: &Ctx<'_>) -> Millis {
        ctx.now.mono_ms + Self::connect_timeout(&ctx.cfg.timing)
    }

    fn connect_timeout(timing: &Timing) -> Millis {
        // Do not wait for all of initLimit: if the leader is unreachable, the other servers elect a new one much
        // sooner.
        let default_timeout = (timing.tick_ms * timing.init_limit).min(timing.cnx_timeout_ms);
        if timing.connect_limit > 0 { timing.tick_ms * timing.connect_limit } else { default_timeout }
    }

    /// Returns when to connect again. A learner can finish its election one finalise wait before its leader, in every
    /// round. So there must be time for a second attempt, and the last attempt must come after that wait.
    fn next_attempt_at(&self, ctx: &Ctx<'_>) -> Millis {
        let timing = &ctx.cfg.timing;
        let timeout = Self::connect_timeout(timing);
        let at = ctx.now.mono_ms + self.retry_delay(timing.leader_connect_retry_ms.min(timeout / 2));
        if self.tries + 1 < CONNECT_TRIES + self.extra_tries() {
            return at;
        }
        let began = self.deadline - timeout;
        at.max(began + (timing.min_notification_ms * 3 / 2).min(timeout / 2))
    }

    /// Returns whether this learner may serve clients.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.is_synced() && self.replace_at.is_none()
    }
    /// Returns the last contact that a quorum has confirmed. With a leader that does not report that, any bytes count.
    pub(crate) const fn last_contact(&self) -> Millis {
        self.contact_ms
    }
    /// Returns whether UPTODATE has been received.
    const fn is_synced(&self) -> bool {
        matches!(self.stage, Stage::Up)
    }
    /// Returns whether the sync with this leader used a full snapshot.
    #[must_use]
    pub(crate) fn took_snapshot(&self) -> bool {
        matches!(self.base, SyncBase::Snapshot { .. })
    }
    /// Returns whether `link` is the link to the leader.
    #[must_use]
    pub fn owns(&self, link: LinkId) -> bool {
        self.conn.as_ref().is_some_and(|c| c.link == link)
    }
    /// Returns the number of bytes that are queued for the leader and not yet sent.
    #[must_use]
    pub fn undrained(&self) -> usize {
        self.conn.as_ref().map_or(0, |c| c.undrained)
    }

    fn connect(&mut self, ctx: &mut Ctx<'_>) {
        self.tries += 1;
        // Only a leader that has sent LEADERINFO on this connection expects heartbeats.
        self.beat_at = Millis::MAX;
        self.silence = heartbeats::Silence::default();
        self.stage = Stage::Connecting { retry_at: None };
        let link = ctx.out.connect(Port::Quorum, &self.address);
        self.conn = Some(Connection::new(link));
    }

    fn send(&mut self, ctx: &mut Ctx<'_>, packet_kind: i32, zxid: Zxid, data: Option<&[u8]>) {
        let Some(c) = &mut self.conn else { return };
        if matches!(packet_kind, kind::PING | kind::ACK | kind::SLOW_DISK) {
            c.undrained += send_packet(ctx.out, c.link, packet_kind, zxid, data);
        } else {
            c.send_in_turn(ctx.out, |buf| Packet::new(packet_kind, zxid, data).encode(buf));
        }
    }

    fn lost(&mut self, why: &'static str, ctx: &mut Ctx<'_>) {
        self.conn = None;
        ctx.effects.push(Effect::StepDown(why));
    }

    fn close(&mut self, why: CloseReason, ctx: &mut Ctx<'_>) {
        if let Some(Connection { link, .. }) = self.conn.take() {
            ctx.out.event(Event::LinkClosed { link, remote: None, sid: Some(self.leader), why: why.clone() });
            ctx.out.close(link, why);
        }
        ctx.effects.push(Effect::StepDown("this server closed its connection to the leader"));
    }

    /// Handles an event on the link to the leader.
    pub fn on_link(&mut self, event: LinkEvent<'_>, ctx: &mut Ctx<'_>) {
        match event {
            LinkEvent::Opened { .. } => self.send_learner_info(ctx),
            LinkEvent::Proved { .. } | LinkEvent::Refused | LinkEvent::Remembered => {}
            LinkEvent::Bytes(bytes) => {
                self.hear(ctx.now.mono_ms);
                if self.epoch > 0 && !self.leader_confirms_contact() {
                    self.contact_ms = ctx.now.mono_ms;
                }
                self.on_bytes(bytes, ctx);
            }
            LinkEvent::Drained(n) => {
                if let Some(c) = &mut self.conn {
                    c.on_drained(n, ctx.out);
                }
            }
            LinkEvent::Closed => {
                self.conn = None;
                // The elected server may not be listening yet, but one that stays unreachable cannot lead.
                let may_retry = self.tries < CONNECT_TRIES + self.extra_tries();
                plant!(ctx.cfg.mutants, DeadElectedServerAwaitedForever => let may_retry = true);
                if matches!(self.stage, Stage::Connecting { .. } | Stage::LeaderInfo) && may_retry {
                    self.stage = Stage::Connecting { retry_at: Some(self.next_attempt_at(ctx)) };
                } else {
                    self.lost("the leader closed the connection", ctx);
                }
            }
        }
    }

    fn send_learner_info(&mut self, ctx: &mut Ctx<'_>) {
        let version = ctx.cfg.ensemble.as_ref().map_or(0, |e| e.version);
        let info = LearnerInfo { sid: ctx.cfg.sid, protocol: LearnerInfo::PROTOCOL, config_version: version };
        let mut data = info.encode();
        data.put_i32(QUORATE_MARKER);
        let has_only_wrong_tree = ctx.disk.health() == Health::Intact && ctx.history.differs().is_some();
        let log_end =
            ctx.disk.damaged_log_end().or(has_only_wrong_tree.then(|| ctx.history.end(ctx.disk.current_epoch())));
        let history = match ctx.disk.health() {
            _ if log_end.is_some() => FLAG_LOG_END,
            Health::Doubtful => FLAG_DOUBTFUL,
            Health::Empty => FLAG_EMPTY,
            Health::Intact | Health::Damaged => 0,
        };
        let failover = match (ctx.cfg.timing.failover_hold_ms, ctx.cfg.observer_port) {
            (0, _) => 0,
            // An observer master relays responses in order, also to observers that do not wait for move records.
            (_, Some(_)) => FLAG_CONTACT,
            (_, None) => FLAG_CONTACT | FLAG_AWAITS_MOVES,
        };
        let pre_vote = if ctx.cfg.timing.leader_timeout_ms > 0 { FLAG_PRE_VOTE } else { 0 };
        let holds = if self.holds_clients { FLAG_HOLDS } else { 0 };
        let address = if self.listing.address.is_some() { FLAG_ADDRESS } else { 0 };
        let always = FLAG_HEARTBEATS | FLAG_CLAIM | FLAG_SAMPLES | FLAG_PASSWORDS;
        data.put_i32(always | history | failover | pre_vote | holds | address);
        self.put_claim(&mut data, ctx);
        log_end.into_iter().flat_map(|(epoch, zxid)| [epoch, zxid.0]).for_each(|field| data.put_i64(field));
        self.listing.address.into_iter().for_each(|checksum| data.put_i32(checksum as i32));
        ctx.disk.passwords().encode(&mut data);
        let packet_kind = if self.is_observer() { kind::OBSERVERINFO } else { kind::FOLLOWERINFO };
        let accepted = Zxid::new(ctx.disk.accepted_epoch(), 0);
        self.stage = Stage::LeaderInfo;
        self.hear(ctx.now.mono_ms);
        self.send(ctx, packet_kind, accepted, Some(&data));
    }

    /// Returns whether packets must not be processed now, because a disk write or a reconnect is in progress.
    fn blocked(&self) -> bool {
        matches!(self.stage, Stage::Connecting { .. } | Stage::Accepting | Stage::Truncating(_) | Stage::Persisting(_))
    }

    fn on_bytes(&mut self, bytes: &[u8], ctx: &mut Ctx<'_>) {
        let Some(conn) = &mut self.conn else { return };
        let (max, committed) = (packet_max(ctx.cfg), ctx.history.committed());
        let mut inbuf = core::mem::take(&mut conn.inbuf);
        let result = inbuf.process(bytes, |slice| {
            let mut used = 0;
            while used < slice.len() && !self.blocked() && self.conn.is_some() {
                if matches!(self.stage, Stage::Snapshot(..)) {
                    match self.on_snapshot_bytes(&slice[used..], ctx) {
                        Ok(n) => used += n,
                        Err(why) => return (used, Err(why)),
                    }
                    continue;
                }
                match Packet::decode(&slice[used..], max) {
                    Ok(None) => break,
                    Err(e) => return (used, Err(CloseReason::Undecodable(e))),
                    Ok(Some((packet, n))) => {
                        used += n;
                        ctx.effects.packets += 1;
                        let stats = &mut ctx.effects.broadcast;
                        stats.proposals_received += u64::from(packet.kind == kind::PROPOSAL);
                        stats.commits_received += u64::from(matches!(packet.kind, kind::COMMIT | kind::INFORM));
                        if let Err(why) = self.on_packet(&packet, ctx) {
                            return (used, Err(why));
                        }
                    }
                }
            }
            (used, Ok(()))
        });
        ctx.history.prefetch_committed(committed, ctx.tree);
        // If a packet caused a reconnect, the remaining bytes belong to the old link and must be discarded.
        if !matches!(self.stage, Stage::Connecting { .. })
            && let Some(conn) = &mut self.conn
        {
            conn.inbuf = inbuf;
        }
        if let Err(why) = result {
            self.close(why, ctx);
        }
        self.update_flow_control(ctx);
    }

    /// Pauses reading from the leader while too much input is waiting, and resumes it afterwards. This bounds memory.
    pub(crate) fn update_flow_control(&mut self, ctx: &mut Ctx<'_>) {
        let (blocked, installing) = (self.blocked(), self.has_snapshot_to_install());
        let Some(c) = &mut self.conn else { return };
        let chunk = ctx.cfg.limits.snap_chunk_bytes;
        let limit = if c.paused { chunk } else { chunk * 2 };
        let full = (blocked && c.inbuf.len() > limit)
            || (installing && ctx.disk.incoming_backlog() > limit * 2)
            || disk_is_behind(ctx);
        if full == c.paused {
            return;
        }
        c.paused = full;
        ctx.out.push(if full { Action::Pause(c.link) } else { Action::Resume(c.link) });
        // The leader's silence during a pause does not count.
        self.hear(ctx.now.mono_ms);
    }

    /// Processes the packets that were buffered during a disk write.
    fn resume_processing(&mut self, ctx: &mut Ctx<'_>) {
        // Time spent waiting for the local disk does not count against the leader.
        self.hear(ctx.now.mono_ms);
        self.on_bytes(&[], ctx);
    }

    fn on_packet(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        match self.stage {
            Stage::LeaderInfo if p.kind == kind::LEADERINFO => self.on_leader_info(p, ctx),
            Stage::LeaderInfo if p.kind == kind::CONFLICT => {
                Err(self.refuse(p.zxid, matches!(p.data, Some([1 | 2])), p.data == Some(&[2]), ctx))
            }
            Stage::LeaderInfo => Err(CloseReason::misbehaved("expected LEADERINFO")),
            Stage::Start => self.on_sync_start(p, ctx),
            Stage::History => self.on_history(p, ctx),
            Stage::Acked | Stage::Up => self.on_broadcast_packet(p, ctx),
            Stage::Connecting { .. }
            | Stage::Accepting
            | Stage::Truncating(_)
            | Stage::Snapshot(..)
            | Stage::Persisting(_) => unreachable!("no packet is decoded in this stage"),
        }
    }

    fn on_leader_info(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        let epoch = p.zxid.epoch();
        let accepted = ctx.disk.accepted_epoch();
        // ZooKeeper reads only the protocol version, which has four bytes.
        self.extension = p.data.and_then(|data| data.get(4..)).and_then(LeaderExtension::decode);
        self.on_verdict();
        if epoch < accepted {
            self.check_old_epoch(p.zxid, ctx);
            return Err(CloseReason::Misbehaved(ProtocolError::StaleEpoch));
        }
        if self.may_be_counted() {
            self.learner_kind = LearnerKind::Follower;
        }
        self.beat_at = if self.leader_pings() { ctx.now.mono_ms + ctx.cfg.timing.tick_ms / 2 } else { Millis::MAX };
        self.clean |= ctx.disk.health() == Health::Doubtful && !self.leader_runs_quorate();
        self.clean |= ctx.disk.health() == Health::Empty && !self.leader_empty;
        self.epoch = epoch;
        let votes = self.learner_kind == LearnerKind::Follower;
        plant!(ctx.cfg.mutants, ObserverPromisesBeforeQuorum => let votes = true);
        if epoch > accepted && votes {
            self.stage = Stage::Accepting;
            ctx.disk.write_accepted(epoch, ctx.out);
            plant!(ctx.cfg.mutants, AckEpochBeforeAcceptedEpochIsDurable => {
                self.ack_epoch(ctx.disk.current_epoch(), ctx);
            });
        } else {
            // An epoch that was already accepted must not be counted again (C03). A non-voter's ACKEPOCH never counts,
            // even if the leader takes it for a voter: it accepts the epoch only after a quorum has (see
            // `on_sync_start`).
            let current = UNCOUNTED_EPOCH;
            plant!(ctx.cfg.mutants, NewEpochFromOwnPromiseOnly => let current = ctx.disk.current_epoch());
            self.ack_epoch(current, ctx);
        }
        Ok(())
    }

    /// Sends ACKEPOCH, now that the new accepted epoch is durable.
    pub(crate) fn epoch_accepted(&mut self, ctx: &mut Ctx<'_>) {
        if matches!(self.stage, Stage::Accepting) {
            self.ack_epoch(ctx.disk.current_epoch(), ctx);
            self.resume_processing(ctx);
        }
    }

    fn ack_epoch(&mut self, current: Epoch, ctx: &mut Ctx<'_>) {
        self.stage = Stage::Start;
        let last = if self.clean { Zxid::NONE } else { ctx.history.last() };
        let current = i32::try_from(current).expect("epochs have 31 bits");
        if self.learner_kind != LearnerKind::Guest {
            // A guest has not accepted the epoch yet.
            ctx.out.event(Event::EpochAcked(self.epoch));
        }
        self.send(ctx, kind::ACKEPOCH, last, Some(&current.to_be_bytes()));
    }

    /// Appends a proposal to the history. Returns `Ok(false)` if it is a duplicate that must be ignored.
    fn append_proposal(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<bool, CloseReason> {
        let (zxid, payload) = (p.zxid, p.data.unwrap_or_default());
        let (header, txn, _) = decode_record(payload).map_err(CloseReason::Undecodable)?;
        if header.zxid != zxid {
            return Err(CloseReason::misbehaved("the zxid of a PROPOSAL differs from the zxid of its transaction"));
        }
        let last = ctx.history.last();
        if zxid <= last {
            // A ZooKeeper leader repeats a zxid after an undecodable write, and a SNAP may already contain the
            // proposal.
            let artefact = zxid == last && matches!(txn, crate::wire::txn::Txn::Error(_));
            return if artefact || matches!(self.stage, Stage::History) {
                Ok(false)
            } else {
                Err(CloseReason::misbehaved("received a PROPOSAL out of order"))
            };
        }
        if zxid.counter() == 0 && matches!(txn, crate::wire::txn::Txn::Error(_)) {
            // ZooKeeper repeats the zxid in the same way before the first transaction of an epoch.
            return Ok(false);
        }
        if zxid.epoch() > self.epoch {
            return Err(CloseReason::misbehaved("received a PROPOSAL from an epoch later than the leader's"));
        }
        let is_next = zxid == last.next() || (zxid.epoch() > last.epoch() && zxid.counter() == 1);
        plant!(ctx.cfg.mutants, ObserverMissesCommitsBeforeUpToDate => let is_next = is_next || self.is_observer());
        if !is_next {
            return Err(GAP);
        }
        let payload = ctx.history.copy_payload(payload);
        ctx.history.push(Record { zxid, payload });
        Ok(true)
    }

    /// Fails if the log has stalled, as a ZooKeeper leader would find (docs/protocol/quorum.md 1, proposal-ack check).
    fn check_log_progress(ctx: &Ctx<'_>) -> Result<(), CloseReason> {
        if ctx.disk.writing_ms(ctx.now.mono_ms) > ctx.cfg.timing.tick_ms * ctx.cfg.timing.sync_limit {
            return Err(CloseReason::timeout(LOG_HAS_STALLED));
        }
        Ok(())
    }

    fn on_broadcast_packet(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        let packet = PacketKind::of(p.kind);
        // On a slow link, the next PING can be far behind a backlog of proposals.
        if matches!(packet, PacketKind::Proposal | PacketKind::Inform) && self.is_up() {
            Self::check_log_progress(ctx)?;
        }
        match packet {
            PacketKind::Proposal => self.on_proposal(p, ctx)?,
            PacketKind::Inform => self.on_inform(p, ctx)?,
            PacketKind::Commit => self.commit(p.zxid, None, ctx)?,
            PacketKind::UpToDate if matches!(self.stage, Stage::Acked) => {
                self.stage = Stage::Up;
                self.beat_at = Millis::MAX;
                // UPTODATE commits what the sync declared committed, not what was merely proposed.
                ctx.history.commit_to(self.sync_committed);
                plant!(ctx.cfg.mutants, UpToDateCommitsEverything => ctx.history.commit_to(ctx.history.last()));
                plant!(ctx.cfg.mutants, NewLeaderAckedBeforeHistoryIsLogged => self.log_last(ctx));
                plant!(ctx.cfg.mutants, CurrentEpochAfterUpToDate => ctx.disk.write_current(self.epoch, ctx.out));
                self.send(ctx, kind::ACK, Zxid::new(self.epoch, 0), None);
                ctx.effects.push(Effect::Configuration(core::mem::take(&mut self.configuration)));
                ctx.effects.push(Effect::UpToDate);
            }
            PacketKind::Ping if self.is_synced() => {
                Self::check_log_progress(ctx)?;
                self.read_timeout(p, ctx);
                plant!(ctx.cfg.mutants, ObserverOmitsSessionActivity => if self.is_observer() {
                    self.touches.drain();
                });
                let touches = self.touches.drain();
                let zxid = if self.leader_confirms_contact() { Zxid(ctx.now.mono_ms.max(0)) } else { p.zxid };
                self.send(ctx, kind::PING, zxid, Some(&touches));
                self.relay_contact(ctx);
            }
            PacketKind::Contact => {
                self.contact_ms = self.contact_ms.max(p.zxid.0.min(ctx.now.mono_ms));
                self.relay_contact(ctx);
            }
            PacketKind::Revalidate => {
                let mut r = Reader::new(p.data.unwrap_or_default());
                let session = SessionId(r.i64().map_err(CloseReason::Undecodable)?);
                let valid = r.bool().map_err(CloseReason::Undecodable)?;
                // A follower already has all earlier proposals. An observer may not, so a Quorate leader sends the
                // zxid. If it logs moves, that is the zxid of this connection's record, and must stay exact.
                let before =
                    if self.leader_logs_moves_since().is_some() { p.zxid } else { ctx.history.last().max(p.zxid) };
                if self.relay_revalidation(session, (valid, before), ctx) {
                    return Ok(());
                }
                let is_last = self.is_last_response(session);
                plant!(ctx.cfg.mutants, FirstAnswerAboutSessionCounts => let is_last = true);
                if is_last {
                    ctx.effects.push(Effect::Revalidated(session, valid.then_some(before)));
                }
            }
            PacketKind::Sync => {
                if !self.relay_sync_response(ctx) {
                    ctx.effects.push(Effect::SyncReply);
                }
            }
            PacketKind::Request => {
                let ping = ForwardedRequest::decode(p.data.unwrap_or_default()).map_err(CloseReason::Undecodable)?;
                if !self.relay_resume_ack(ping.session, ctx) {
                    ctx.effects.push(Effect::Returned(ping.session));
                }
            }
            PacketKind::CommitAndActivate | PacketKind::InformAndActivate => {
                let (leader, record) = decode_activation(p)?;
                if p.kind == kind::COMMIT_AND_ACTIVATE {
                    self.commit(p.zxid, Some(leader), ctx)?;
                } else {
                    self.on_inform(&Packet::new(kind::INFORM, p.zxid, Some(record)), ctx)?;
                }
                if ctx.cfg.features.reconfig {
                    self.successor = Some((p.zxid, leader));
                } else if leader != self.leader {
                    // The old leader commits nothing further, so its later proposals are lost (docs/protocol/quorum.md
                    // 2).
                    return Err(CloseReason::Refused("a reconfiguration has designated another leader"));
                }
            }
            PacketKind::Passwords => {
                ctx.effects.push(Effect::Passwords(Bytes::copy_from_slice(p.data.unwrap_or_default())));
            }
            PacketKind::Successor => self.successor = Some((Zxid::ZERO, decode_activation(p)?.0)),
            // Like ZooKeeper, which only logs them, ignore unexpected packet types (docs/protocol/quorum.md 3).
            PacketKind::Ack
            | PacketKind::Ping
            | PacketKind::NewLeader
            | PacketKind::FollowerInfo
            | PacketKind::UpToDate
            | PacketKind::Diff
            | PacketKind::Trunc
            | PacketKind::Snap
            | PacketKind::ObserverInfo
            | PacketKind::LeaderInfo
            | PacketKind::AckEpoch
            | PacketKind::TakeOver
            | PacketKind::SlowDisk
            | PacketKind::Timers
            | PacketKind::Unknown => {}
        }
        Ok(())
    }

    fn on_proposal(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        if self.append_proposal(p, ctx)? {
            self.log_last(ctx);
            plant!(ctx.cfg.mutants, AckBeforeFsync => if !self.is_observer() { self.ack_up_to(p.zxid, ctx) });
        }
        Ok(())
    }

    fn on_inform(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        if ctx.history.next_undecided() == Some(p.zxid) {
            // This server received the proposal while it was a follower.
            return self.commit(p.zxid, None, ctx);
        }
        if self.append_proposal(p, ctx)? {
            self.log_last(ctx);
            self.commit(p.zxid, None, ctx)?;
        }
        Ok(())
    }

    fn log_last(&self, ctx: &mut Ctx<'_>) {
        if self.keeps_no_log() {
            return;
        }
        let before = ctx.disk.last_logged().max(ctx.history.floor());
        for record in ctx.history.after(before) {
            log(record, ctx.cfg, ctx.disk, ctx.out);
        }
    }

    /// Commits `zxid`. For a reconfiguration, `new_leader` is the leader of the new configuration.
    fn commit(&mut self, zxid: Zxid, new_leader: Option<Sid>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        if !self.is_synced() {
            return self.commit_in_sync(zxid, ctx);
        }
        if zxid <= ctx.history.committed() {
            return Ok(());
        }
        let next = ctx.history.next_undecided();
        plant!(ctx.cfg.mutants, CommitBehindNewLeaderIsAnError => let next = self.unless_synced(next));
        if next != Some(zxid) {
            return Err(CloseReason::misbehaved("received a COMMIT that does not match the next pending transaction"));
        }
        let before = ctx.history.committed();
        ctx.history.commit_to(zxid);
        self.relay_commit(before, zxid, new_leader, ctx);
        Ok(())
    }

    /// Stops following. Returns whether the tree must be reloaded, because memory no longer matches the disk.
    pub fn stop(&mut self, ctx: &mut Ctx<'_>) -> bool {
        self.disconnect_observers(ctx);
        if let Some(Connection { link, .. }) = self.conn.take() {
            ctx.out.close(link, CloseReason::Done);
        }
        if self.has_snapshot_to_install() {
            ctx.disk.incoming_abort(ctx.out);
            plant!(ctx.cfg.mutants, UninstalledSnapshotStaysInMemory => {
                return matches!(self.stage, Stage::Snapshot(..));
            });
            // The snapshot in the tree never reached the disk.
            return true;
        }
        // The truncation is still running on the disk, or the tree is ahead of it. Either way, memory must be reloaded.
        if matches!(self.stage, Stage::Truncating(_)) {
            return true;
        }
        let logged = ctx.disk.last_logged();
        // Transactions that were received but never logged must be discarded (ZOOKEEPER-5094).
        let has_unlogged = ctx.history.last() > logged;
        plant!(ctx.cfg.mutants, UnloggedHistorySurvivesInterruptedSync => let has_unlogged = false);
        if has_unlogged {
            ctx.history.truncate(logged);
        }
        plant!(ctx.cfg.mutants, LoggedTailCountsAsApplied => ctx.history.reset(logged));
        // Memory is behind the log if the disk refused a truncation, and ahead of it on an observer that does not log.
        ctx.history.last() < logged || ctx.history.applied() > logged || self.batches.is_doubtful()
    }

    /// Returns whether this is an observer that logs nothing after its sync (`syncEnabled=false`).
    #[must_use]
    pub fn keeps_no_log(&self) -> bool {
        self.learner_kind == LearnerKind::ObserverWithoutLog
    }

    /// Returns whether this learner acts as a participant or as an observer.
    #[must_use]
    pub fn kind(&self) -> MemberKind {
        if self.is_observer() { MemberKind::Observer } else { MemberKind::Participant }
    }

    fn is_observer(&self) -> bool {
        matches!(self.learner_kind, LearnerKind::Observer | LearnerKind::ObserverWithoutLog)
    }

    /// Returns whether a received snapshot has yet to be installed on disk.
    fn has_snapshot_to_install(&self) -> bool {
        self.base == SyncBase::Snapshot { installed: false }
    }

    /// Returns whether the leader may count this learner as a voter, even if the learner believes that it has no vote.
    /// A proposed configuration also needs a quorum, and the learner may not have seen it. A ZooKeeper leader sends no
    /// such flag: it may count any follower, but never an observer.
    fn may_be_counted(&self) -> bool {
        self.extension.as_ref().map_or(self.learner_kind == LearnerKind::Guest, |extension| extension.votes)
    }

    const fn leader_runs_quorate(&self) -> bool {
        self.extension.is_some()
    }
    pub(crate) const fn leader_sends_passwords(&self) -> bool {
        matches!(self.extension, Some(LeaderExtension { sends_passwords: true, .. }))
    }
    pub(crate) fn pass_on(&mut self, news: PasswordNews, ctx: &mut Ctx<'_>) {
        if self.is_up() && self.leader_sends_passwords() {
            let (zxid, data) = news.encode();
            self.send(ctx, kind::PASSWORDS, zxid, Some(&data));
        }
    }
    const fn leader_pings(&self) -> bool {
        matches!(self.extension, Some(LeaderExtension { pings: true, .. }))
    }
    const fn leader_confirms_contact(&self) -> bool {
        matches!(self.extension, Some(LeaderExtension { confirms_contact: true, .. }))
    }
    /// Returns whether the leader has announced that it prepares the writes of Keeper's dialect.
    pub(crate) const fn leader_prepares_keeper_writes(&self) -> bool {
        matches!(self.extension, Some(LeaderExtension { keeper_writes: true, .. }))
    }
    /// Returns whether the leader logs a move record for a session that it refuses.
    pub(crate) const fn leader_logs_refusals(&self) -> bool {
        matches!(self.extension, Some(LeaderExtension { logs_refusals: true, .. }))
    }
    /// Returns the leader's current epoch at the time of its election, if it logs session moves.
    pub(crate) fn leader_logs_moves_since(&self) -> Option<Epoch> {
        self.extension.as_ref()?.logs_moves_since
    }
}
