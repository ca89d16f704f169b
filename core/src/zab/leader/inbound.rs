//! Decodes and dispatches the packets that a leader receives from its learners.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::error::CloseReason;
use crate::error::ProtocolError;
use crate::ids::SessionId;
use crate::ids::{LinkId, Sid, Zxid};
use crate::jute::Reader;
use crate::lineage::{Claim, Samples};
use crate::mutant::plant;
use crate::request::QueuedRequest;
use crate::session::Origin;
use crate::session::Passwords;
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::packet::{ForwardedRequest, LearnerInfo, Packet, PacketKind, decode_ack_epoch, decode_touches, kind};
use crate::zab::extensions::{
    FLAG_ADDRESS, FLAG_AWAITS_MOVES, FLAG_CLAIM, FLAG_CONTACT, FLAG_DOUBTFUL, FLAG_EMPTY, FLAG_HEARTBEATS, FLAG_HOLDS,
    FLAG_LOG_END, FLAG_PASSWORDS, FLAG_PRE_VOTE, FLAG_SAMPLES, PasswordNews, QUORATE_MARKER, decode_observer_id,
};
use crate::zab::leader::handler::{Handler, Stage};
use crate::zab::leader::{Leader, Mode, Response};
use crate::zab::{Ctx, Effect, packet_max};

impl Leader {
    pub(crate) fn on_bytes(&mut self, h: &mut Handler, bytes: &[u8], ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        h.heard_ms = ctx.now.mono_ms;
        let (max, earlier) = (packet_max(ctx.cfg), ctx.effects.list.len());
        let mut inbuf = core::mem::take(&mut h.inbuf);
        let result = inbuf.process(bytes, |slice| {
            let mut used = 0;
            loop {
                match Packet::decode(&slice[used..], max) {
                    Ok(None) => return (used, Ok(())),
                    Err(e) => return (used, Err(CloseReason::Undecodable(e))),
                    Ok(Some((packet, n))) => {
                        used += n;
                        ctx.effects.packets += 1;
                        h.packets.received += 1;
                        h.packets.requests += u64::from(packet.kind == kind::REQUEST);
                        if let Err(why) = self.on_packet(h, &packet, ctx) {
                            return (used, Err(why));
                        }
                    }
                }
            }
        });
        h.inbuf = inbuf;
        ctx.tree.prefetch_paths(ctx.effects.list.iter().skip(earlier).filter_map(|effect| match effect {
            Effect::Request(request) => request.written_path(&ctx.effects.arena),
            _ => None,
        }));
        result
    }

    fn on_packet(&mut self, h: &mut Handler, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        if h.beats
            && p.kind == kind::PING
            && p.zxid == Zxid::NONE
            && !matches!(h.stage, Stage::Info | Stage::EpochPending)
        {
            // This is a heartbeat, not the echo of a PING, so it must not count towards a confirmation round.
            return Ok(());
        }
        h.advanced_ms = ctx.now.mono_ms;
        match (h.stage, p.kind) {
            (Stage::Info, kind::FOLLOWERINFO | kind::OBSERVERINFO) => self.on_learner_info(h, p, ctx),
            (Stage::Info, _) => {
                Err(CloseReason::misbehaved("the first packet is neither FOLLOWERINFO nor OBSERVERINFO"))
            }
            (Stage::AckEpoch, kind::ACKEPOCH) => {
                let current = decode_ack_epoch(p.data).map_err(CloseReason::Undecodable)?;
                self.close_older_connections(h, ctx);
                self.ack_epoch(h, current, p.zxid, ctx)?;
                if h.stage == Stage::Waiting {
                    self.start_sync(h, ctx);
                }
                Ok(())
            }
            (Stage::AckEpoch, _) => Err(CloseReason::misbehaved("expected ACKEPOCH")),
            (Stage::Forwarding, kind::ACK) => {
                plant!(ctx.cfg.mutants, ProposalAckedBeforeNewLeader => if p.zxid != Zxid::new(self.epoch, 0) {
                    return Err(CloseReason::misbehaved("received the ACK of a proposal before the ACK of NEWLEADER"));
                });
                if p.zxid == Zxid::new(self.epoch, 0) {
                    self.newleader_acked(h, ctx);
                } else if p.zxid > h.early_acks.last().copied().unwrap_or_default() && p.zxid <= self.last_proposed() {
                    // Only increasing zxids are kept, so the list cannot grow beyond the number of proposals.
                    h.early_acks.push(p.zxid);
                }
                Ok(())
            }
            (Stage::Forwarding, kind::PING) => Ok(()),
            (Stage::Acked | Stage::Up, _) => self.on_broadcast_packet(h, p, ctx),
            (Stage::EpochPending | Stage::Waiting | Stage::Feeding(_) | Stage::Forwarding, _) => {
                Err(CloseReason::misbehaved("unexpected packet during synchronisation"))
            }
        }
    }

    fn on_learner_info(&mut self, h: &mut Handler, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        let info = LearnerInfo::decode(p.data.unwrap_or_default()).map_err(CloseReason::Undecodable)?;
        if info.protocol < LearnerInfo::PROTOCOL {
            return Err(CloseReason::misbehaved("the learner uses a protocol older than ZAB 1.0"));
        }
        if self.mode == Mode::ObserverMaster && p.kind != kind::OBSERVERINFO {
            return Err(CloseReason::Refused(
                "this server is an observer master, not the leader, and accepts only observers",
            ));
        }
        if info.sid == ctx.cfg.sid {
            return Err(CloseReason::Misbehaved(ProtocolError::DuplicateId));
        }
        let mut extra = Reader::new(p.data.unwrap_or_default().get(20..).unwrap_or_default());
        let runs_quorate = extra.i32() == Ok(QUORATE_MARKER);
        let flags = extra.i32().unwrap_or_default();
        let has = |flag: i32| runs_quorate && flags & flag != 0;
        let claim = has(FLAG_CLAIM).then(|| Claim::decode(&mut extra)).flatten();
        let samples = has(FLAG_SAMPLES).then(|| Samples::decode(&mut extra)).flatten();
        h.damaged_log_end = has(FLAG_LOG_END).then(|| extra.i64().ok().zip(extra.i64().ok().map(Zxid))).flatten();
        h.address = has(FLAG_ADDRESS).then(|| extra.i32().ok()).flatten().map(|checksum| checksum as u32);
        h.empty = has(FLAG_EMPTY);
        if self.is_visitor(info.sid, h.address, ctx) {
            return Err(CloseReason::Refused(
                "a server with this id is connected from another address; check the myid files, and that no name leads \
                 the servers of another ensemble here",
            ));
        }
        if let Some(claim) = claim
            && !self.admit(h, info.sid, claim, samples.as_ref(), ctx)?
        {
            return Ok(());
        }
        let version = ctx.cfg.ensemble.as_ref().map_or(0, |e| e.version);
        // The learner may know that a reconfiguration has committed while it is still uncommitted in the leader's log.
        let logged = || ctx.cfg.features.reconfig && ctx.history.proposal_of_members(info.config_version).is_some();
        if info.config_version > version && !logged() {
            return Err(CloseReason::misbehaved("the learner has a newer configuration than this leader"));
        }
        h.sid = Some(info.sid);
        // The learner may not know yet that it has become a voter, and the new configuration may need its vote.
        // LEADERINFO tells it.
        let is_voter =
            runs_quorate && ctx.cfg.features.reconfig && self.mode == Mode::Ensemble && ctx.verifier.is_voter(info.sid);
        plant!(ctx.cfg.mutants, NewVoterIsNotAsked => let is_voter = false);
        h.observer = p.kind == kind::OBSERVERINFO && !is_voter;
        h.ours = runs_quorate;
        h.beats = has(FLAG_HEARTBEATS);
        h.confirms_contact = has(FLAG_CONTACT) && ctx.cfg.timing.failover_hold_ms > 0;
        h.awaits_moves = has(FLAG_AWAITS_MOVES);
        h.holds_clients = has(FLAG_HOLDS);
        h.liveness.pre_votes = has(FLAG_PRE_VOTE) && ctx.cfg.timing.leader_timeout_ms > 0;
        if !h.liveness.pre_votes {
            self.stop_pre_votes(ctx);
        }
        self.meet(h, info.sid, has(FLAG_PASSWORDS).then(|| Passwords::decode(&mut extra)).flatten(), ctx);
        h.doubtful = has(FLAG_DOUBTFUL);
        h.accepted = p.zxid.epoch();
        self.learner_info(h, ctx);
        Ok(())
    }

    /// Returns whether a learner would displace one that has stated another address, although the members do not have
    /// it at its own. One that has been silent for a tick may have lost its machine, and have moved.
    fn is_visitor(&self, sid: Sid, address: Option<u32>, ctx: &Ctx<'_>) -> bool {
        let is_other = |h: &Handler| h.sid == Some(sid) && h.address.is_some() && h.address != address;
        let is_alive = |h: &Handler| ctx.now.mono_ms - h.heard_ms < ctx.cfg.timing.tick_ms;
        super::admission::is_unlisted(sid, address, ctx) && self.handlers.values().any(|h| is_other(h) && is_alive(h))
    }

    /// Closes older connections from the same server. This happens only on ACKEPOCH, so a peer that merely claims a
    /// learner's id and then stays silent cannot disconnect that learner.
    fn close_older_connections(&mut self, h: &Handler, ctx: &mut Ctx<'_>) {
        let older: Vec<LinkId> = self.handlers.values().filter(|o| o.sid == h.sid).map(|o| o.link).collect();
        for link in older {
            self.with_handler(link, ctx, |_, _, _| Err(CloseReason::Replaced));
        }
    }

    fn on_broadcast_packet(&mut self, h: &mut Handler, p: &Packet<'_>, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        let undecodable = CloseReason::Undecodable;
        match PacketKind::of(p.kind) {
            PacketKind::Ack => self.acked(h, p.zxid, ctx),
            PacketKind::Ping => {
                for (session, timeout) in decode_touches(p.data).map_err(undecodable)? {
                    ctx.effects.push(Effect::Touch(session, timeout));
                }
                self.on_echo(h, p.zxid.0, ctx);
            }
            PacketKind::SlowDisk => h.liveness.disks = super::SlowDisks::decode(p),
            PacketKind::Timers => {
                let data = Bytes::copy_from_slice(p.data.unwrap_or_default());
                ctx.effects.push(Effect::Timers(p.zxid.epoch(), data));
            }
            PacketKind::Revalidate => {
                let mut r = Reader::new(p.data.unwrap_or_default());
                let session = SessionId(r.i64().map_err(undecodable)?);
                let timeout = r.i32().map_err(undecodable)?;
                let from = h.speaks_for(p.zxid);
                ctx.effects.push(Effect::Revalidate { from, link: h.link, session, timeout });
            }
            PacketKind::Request => {
                let request = ForwardedRequest::decode(p.data.unwrap_or_default()).map_err(undecodable)?;
                if request.op == WriteOp::Sync.code() {
                    h.relays_java_syncs |= decode_observer_id(p.zxid).is_some();
                    // An effect keeps the sync in order with earlier requests that are not proposed yet.
                    ctx.effects.push(Effect::LearnerSync(h.link));
                    return Ok(());
                }
                if request.op == Opcode::Ping.code() {
                    ctx.effects.push(Effect::ResumedAtHome(h.link, request.session));
                    return Ok(());
                }
                let start = ctx.effects.arena.len();
                ctx.effects.arena.extend_from_slice(request.body);
                let body = start..ctx.effects.arena.len();
                let ids = ctx.effects.share_ids(p.auth.as_deref().unwrap_or_default());
                let origin = Origin::forwarded(h.speaks_for(p.zxid), h.sid);
                let ForwardedRequest { session, cxid, op, .. } = request;
                ctx.effects.push(Effect::Request(QueuedRequest { session, cxid, op, body, ids, origin }));
            }
            PacketKind::Passwords => {
                let news = PasswordNews::decode(p.zxid, p.data.unwrap_or_default());
                news.into_iter().for_each(|news| ctx.effects.push(Effect::PasswordNews(news)));
            }
            PacketKind::TakeOver => {
                let to = Reader::new(p.data.unwrap_or_default()).i64().map_err(undecodable)?;
                ctx.effects.push(Effect::HandOver(Sid(to)));
            }
            // Like ZooKeeper, which only logs them, ignore packet types that learners do not send
            // (docs/protocol/quorum.md 3).
            PacketKind::Proposal
            | PacketKind::Commit
            | PacketKind::Sync
            | PacketKind::Inform
            | PacketKind::CommitAndActivate
            | PacketKind::NewLeader
            | PacketKind::FollowerInfo
            | PacketKind::UpToDate
            | PacketKind::Diff
            | PacketKind::Trunc
            | PacketKind::Snap
            | PacketKind::ObserverInfo
            | PacketKind::LeaderInfo
            | PacketKind::AckEpoch
            | PacketKind::InformAndActivate
            | PacketKind::Successor
            | PacketKind::Contact
            | PacketKind::Unknown => {}
        }
        Ok(())
    }

    /// Returns the origin of a request that a client of `server` sent, and that arrived on `link`.
    pub(crate) fn origin(&self, server: Sid, link: LinkId) -> Origin {
        Origin::forwarded(server, self.handlers.get(&link).and_then(|h| h.sid))
    }

    /// Acknowledges to a Quorate learner that a local session was resumed, by echoing the ping request that the learner
    /// forwarded.
    pub fn returned(&mut self, link: LinkId, session: SessionId, ctx: &mut Ctx<'_>) {
        if let Some(h) = self.handlers.get_mut(&link) {
            let mut data = Vec::with_capacity(16);
            ForwardedRequest { session, cxid: 0, op: Opcode::Ping.code(), body: &[] }.encode(&mut data);
            h.respond(ctx.out, ctx.history.committed(), Response::Packet(kind::REQUEST, Zxid::NONE, data));
        }
    }

    /// Responds to a REVALIDATE. `before` is `None` if the session is not valid. Otherwise, the session's proposals up
    /// to that zxid came from its earlier connections. ZooKeeper learners ignore the zxid.
    pub fn revalidated(&mut self, link: LinkId, session: SessionId, before: Option<Zxid>, ctx: &mut Ctx<'_>) {
        if let Some(h) = self.handlers.get_mut(&link) {
            let mut data = Vec::with_capacity(9);
            crate::jute::Put::put_i64(&mut data, session.0);
            crate::jute::Put::put_bool(&mut data, before.is_some());
            let response = Response::Packet(kind::REVALIDATE, before.unwrap_or(Zxid::NONE), data);
            h.respond(ctx.out, ctx.history.committed(), response);
        }
    }
}
