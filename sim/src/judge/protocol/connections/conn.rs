//! One client connection as the monitor sees it, and the requests in its input (docs/protocol/client.md 1).

use core::net::IpAddr;
use std::collections::VecDeque;

use quorate_core::ids::{Epoch, LinkId, Millis, SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::keeper;
use quorate_core::wire::opcode::Opcode;
use quorate_core::wire::records::op;

use super::auth::Identity;
use super::closes::Idle;
use super::handshake::Hello;
use super::{Ctx, Rule, Server};

/// The lowest and the highest value that the server may have for something.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Bounds<T> {
    pub(super) low: T,
    pub(super) high: T,
}

impl<T: Copy> Bounds<T> {
    pub(super) const fn exactly(value: T) -> Self {
        Self { low: value, high: value }
    }
}

#[derive(Debug)]
pub(super) enum Stage {
    /// The first frame is incomplete.
    New,
    /// The first frame is not a handshake that the monitor knows, so no rule about sessions applies.
    Foreign,
    Handshake(Hello),
    Open,
}

/// A request that has no reply yet.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) xid: i64,
    pub(super) op: i32,
    /// The length of its body.
    pub(super) len: usize,
    /// The position of its end in the connection's input.
    pub(super) end: u64,
    /// When its first and its last byte arrived.
    pub(super) began: Millis,
    pub(super) arrived: Millis,
    /// Its body, if it authenticates.
    pub(super) body: Box<[u8]>,
    /// The epoch in which it was last forwarded.
    pub(super) forwarded_in: Option<Epoch>,
    /// Whether it was forwarded on the current link to the leader.
    pub(super) is_forwarded: bool,
}

impl Request {
    /// Returns whether this is a write that the leader of `epoch` may have got, perhaps on an earlier link.
    pub(super) fn may_be_proposed(&self, epoch: Epoch) -> bool {
        self.is_write() && self.forwarded_in == Some(epoch)
    }

    /// Returns whether the leader must order the request.
    pub(super) const fn is_ordered(&self) -> bool {
        matches!(Opcode::of(self.op), Some(Opcode::Write(_) | Opcode::CloseSession)) || keeper::is_write(self.op)
    }

    pub(super) const fn is_write(&self) -> bool {
        self.is_ordered() && self.op != op::SYNC
    }

    pub(super) const fn authenticates(&self) -> bool {
        matches!(self.op, op::AUTH | op::SASL)
    }

    /// Returns whether a server may end the connection at this request.
    const fn may_be_last(&self) -> bool {
        !matches!(Opcode::of(self.op), Some(Opcode::Read(_) | Opcode::Write(_) | Opcode::Ping))
    }
}

#[derive(Debug)]
pub(super) struct Conn {
    pub(super) link: LinkId,
    pub(super) address: IpAddr,
    pub(super) stage: Stage,
    /// Whether it was opened, or sent its handshake, with the current input.
    pub(super) is_new: bool,
    pub(super) session: SessionId,
    pub(super) timeout: Millis,
    pub(super) has_long_xids: bool,
    pub(super) is_resumed: bool,
    /// The number of the session's handshakes that had succeeded before this one began.
    pub(super) earlier_resumes: u32,
    pub(super) identity: Identity,
    /// The start of an incomplete frame, and when it arrived.
    pub(super) partial: Vec<u8>,
    pub(super) partial_since: Millis,
    /// Whether a frame was too long or too short.
    has_bad_frame: bool,
    pub(super) requests: VecDeque<Request>,
    /// The bytes that the server has received, and those that it had parsed or discarded when it last ended a turn.
    pub(super) received: u64,
    pub(super) parsed: u64,
    /// The end of the newest request that counts as activity of the session.
    pub(super) activity_end: u64,
    /// Whether bytes have arrived in this turn while reading was paused.
    pub(super) was_heard: bool,
    /// When a write last got its reply without having been forwarded.
    pub(super) answered_unforwarded_at: Option<Millis>,
    /// The bytes of the last frame that the server has yet to send.
    pub(super) frame_left: usize,
    pub(super) undrained: usize,
    /// Whether the unsent output has exceeded the limit throughout this turn.
    pub(super) is_backed_up: bool,
    /// Whether the server has sent nothing but replies to plain reads in this turn.
    pub(super) sent_only_reads: bool,
    pub(super) is_paused: bool,
    pub(super) idle: Idle,
    /// Whether it has got a reply after which the connection must be closed.
    pub(super) is_finished: bool,
    /// Whether the next echo must name the session.
    pub(super) is_report_due: bool,
    /// The end of the input that was parsed before a drain, if the server may be draining this connection.
    pub(super) drained_from: Option<Bounds<u64>>,
    /// Whether the server has changed its session passwords while this connection was open.
    pub(super) may_need_password: bool,
    /// Whether its handshake has given it a secret password.
    pub(super) has_secret: bool,
    /// The epoch in which it was last served, if that leader logs moves.
    pub(super) served_epoch: Option<Epoch>,
    pub(super) is_held: bool,
    /// The bytes that had been received when its last hold began.
    pub(super) received_before_hold: u64,
    /// Whether the tree was replaced or reloaded during its life.
    pub(super) has_lost_tree: bool,
    /// The zxid of its own move record, if it has one.
    pub(super) own_move: Bounds<Zxid>,
    /// The session's newest move record that was applied, and the bytes that had been received by then.
    pub(super) last_move: (Zxid, u64),
}

impl Conn {
    pub(super) fn new(link: LinkId, address: IpAddr, ctx: &Ctx<'_>) -> Self {
        Self {
            link,
            address,
            stage: Stage::New,
            is_new: true,
            session: SessionId::NONE,
            timeout: 0,
            has_long_xids: false,
            is_resumed: false,
            earlier_resumes: 0,
            identity: Identity::default(),
            partial: Vec::new(),
            partial_since: ctx.now,
            has_bad_frame: false,
            requests: VecDeque::new(),
            received: 0,
            parsed: 0,
            activity_end: 0,
            was_heard: false,
            answered_unforwarded_at: None,
            frame_left: 0,
            undrained: 0,
            is_backed_up: false,
            sent_only_reads: true,
            is_paused: false,
            idle: Idle::new(ctx),
            is_finished: false,
            is_report_due: false,
            drained_from: None,
            may_need_password: false,
            has_secret: false,
            served_epoch: None,
            is_held: false,
            received_before_hold: 0,
            has_lost_tree: false,
            own_move: Bounds::exactly(Zxid::ZERO),
            last_move: (Zxid::ZERO, 0),
        }
    }

    pub(super) const fn has_session(&self) -> bool {
        matches!(self.stage, Stage::Handshake(_) | Stage::Open)
    }

    pub(super) const fn is_open(&self) -> bool {
        matches!(self.stage, Stage::Open)
    }

    /// Returns whether the server has no output for this connection, not even in its spool.
    pub(super) const fn has_no_output(&self) -> bool {
        self.undrained == 0 && !self.is_held
    }

    /// Returns whether the client has sent something at which a server may end the connection.
    pub(super) fn has_provoked_close(&self, ctx: &Ctx<'_>) -> bool {
        let lacks_auth = !self.requests.is_empty() && !self.identity.meets_enforced(ctx.cfg);
        self.has_bad_frame || self.is_finished || lacks_auth || self.requests.iter().any(Request::may_be_last)
    }

    /// Returns whether the server may be discarding the input, because the connection is about to end.
    pub(super) fn may_be_ending(&self, ctx: &Ctx<'_>) -> bool {
        self.drained_from.is_some() || self.has_provoked_close(ctx) || ctx.session(self).is_closing
    }

    pub(super) const fn drain(&mut self, bytes: usize) {
        self.undrained = self.undrained.saturating_sub(bytes);
        (self.is_backed_up, self.idle.may_be_active) = (false, true);
    }

    pub(super) fn read_xid(&self, r: &mut Reader<'_>) -> Option<i64> {
        if self.has_long_xids { r.i64().ok() } else { r.i32().ok().map(i64::from) }
    }

    /// Queues the complete requests at the start of `input`, and returns the rest, which ends at `received`.
    fn split<'a>(&mut self, mut input: &'a [u8], ctx: &Ctx<'_>) -> &'a [u8] {
        while let Some((head, rest)) = input.split_first_chunk() {
            let len = u32::from_be_bytes(*head) as usize;
            self.has_bad_frame |= len > ctx.cfg.limits.frame_max;
            let Some((frame, rest)) = rest.split_at_checked(len) else { break };
            input = rest;
            let mut r = Reader::new(frame);
            let (Some(xid), Ok(op)) = (self.read_xid(&mut r), r.i32()) else {
                self.has_bad_frame = true;
                continue;
            };
            let (body, end) = (r.rest(), self.received - rest.len() as u64);
            let mut request = Request {
                xid,
                op,
                len: body.len(),
                end,
                began: std::mem::replace(&mut self.partial_since, ctx.now),
                arrived: ctx.now,
                body: Box::default(),
                forwarded_in: None,
                is_forwarded: false,
            };
            if request.authenticates() {
                request.body = body.into();
            } else {
                self.activity_end = end;
            }
            self.requests.push_back(request);
        }
        input
    }

    pub(super) fn end_input(&mut self, ctx: &mut Ctx<'_>) {
        self.is_new = false;
        if self.is_finished {
            ctx.require(Rule::FinalReply, self, false, || "stays open after its last reply".into());
        }
    }
}

impl Server {
    pub(super) fn on_client_bytes(&mut self, link: LinkId, bytes: &[u8], ctx: &mut Ctx<'_>) {
        let Some(at) = self.conns.iter().position(|conn| conn.link == link) else { return };
        let conn = &mut self.conns[at];
        conn.received += bytes.len() as u64;
        conn.note_activity(ctx);
        conn.was_heard |= conn.is_paused && conn.is_open() && !conn.is_held && conn.identity.meets_enforced(ctx.cfg);
        let mut joined = std::mem::take(&mut conn.partial);
        let mut input = bytes;
        if joined.is_empty() {
            conn.partial_since = ctx.now;
        } else {
            joined.extend_from_slice(bytes);
            input = &joined;
        }
        if matches!(conn.stage, Stage::New) {
            input = self.on_first_bytes(at, input, ctx);
        }
        let conn = &mut self.conns[at];
        match conn.stage {
            Stage::New => conn.partial = input.to_vec(),
            Stage::Foreign => {}
            Stage::Handshake(_) | Stage::Open => conn.partial = conn.split(input, ctx).to_vec(),
        }
    }
}
