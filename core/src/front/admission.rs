//! Decides whether a connection's next request is handled now, or what it waits for (docs/overload.md).
//!
//! A request that waits stays unparsed in its connection's input, and reading pauses. The limits of one
//! connection are here, and the budgets that all share are in `flow`.
//!
//! To add a reason for waiting, add a [`Wait`] and return it from [`Front::obstacle`], or from [`Front::admit`] if it
//! depends on the whole request. `wake` serves the lines. When a wait without a line is over, call
//! [`Front::progress`] or [`Front::end_wait`] respectively.

mod invariants;
mod wake;

use crate::error::CloseReason;
use crate::event::Action;
use crate::front::activity::Access;
use crate::front::conn::Stage;
use crate::front::flow::{RatedRequest, Wait, work_of};
use crate::front::size::Size;
use crate::front::{Front, FrontCtx};
use crate::ids::{LinkId, Millis};
use crate::jute::Reader;
use crate::mutant::plant;
use crate::wire::client::keeper;
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::records::op;
use crate::wire::txn::TxnHeader;
use crate::wire::txnlog::Record;

/// The number of pending requests at which the server stops reading from a connection.
const MAX_PENDING_REQUESTS: Size = Size { usual: 4096, tiny: 6 };
/// The maximum number of reads queued behind a write. They are answered together with the write, so their replies
/// must fit the window too.
const MAX_QUEUED_READS: Size = Size { usual: 16, tiny: 2 };

impl Front {
    /// Returns what keeps a connection from going on with `input`, which may be empty or an incomplete request.
    #[inline]
    pub(super) fn obstacle(&self, slot: usize, input: &[u8], ctx: &FrontCtx<'_>) -> Option<Wait> {
        let (conn, in_flight, limits) = (&self.conns[slot], &self.flow.in_flight, &ctx.cfg.limits);
        let has_pending = !conn.pending.is_empty();
        let awaits_sync = conn.awaits_sync();
        plant!(ctx.cfg.mutants, ReplyNamesOlderZxid => let awaits_sync = false);
        // Only the header of a write is needed, so its body can stay in the client's send buffer.
        let is_write = |code| WriteOp::of(code).is_some() || keeper::is_write(code);
        if let Some(wait) = conn.account.lasting_wait().filter(|wait| *wait != Wait::Replies || has_pending) {
            Some(wait)
        } else if !input.is_empty() && in_flight.is_throttled(&limits.requests) {
            Some(Wait::Throttler)
        } else if (has_pending && in_flight.is_at_request_limit())
            || (in_flight.is_at_byte_limit() && conn.xids.peek_opcode(input).is_some_and(is_write))
        {
            Some(Wait::InFlight)
        } else if conn.unsent() > limits.client_output_bytes || (!input.is_empty() && self.lacks_room(slot)) {
            Some(Wait::Output)
        } else if conn.pending.len() >= MAX_PENDING_REQUESTS.get(self.knobs)
            || conn.bodies.len() > limits.frame_max
            || conn.reads >= MAX_QUEUED_READS.get(self.knobs)
            || awaits_sync
            || conn.login.is_pending()
        {
            Some(Wait::Pending)
        } else {
            None
        }
    }

    /// Returns whether a connection's window has no room for another reply. Unread events do not count until they are
    /// sent, and a request for which memory is reserved must not keep that from others.
    #[inline]
    pub(super) fn lacks_room(&self, slot: usize) -> bool {
        let conn = &self.conns[slot];
        conn.account.undrained() + conn.spool.rest_bytes > self.flow.output.window(&conn.account)
            && !conn.account.has_reservation()
    }

    /// Decides whether a complete request frame is handled now, and charges its work if so. Otherwise the frame is
    /// offered again after the wait.
    pub(super) fn admit(&mut self, slot: usize, frame: &[u8], ctx: &mut FrontCtx<'_>) -> Result<(), Wait> {
        let conn = &self.conns[slot];
        let Some((code, body)) = conn.xids.split(frame) else { return Ok(()) };
        let (access, has_pending) = (Access::of(code), !conn.pending.is_empty());
        // A write follows the record in the log, so its reply cannot come sooner.
        let is_exempt = access == Some(Access::Write) || matches!(code, op::PING | op::AUTH | op::SASL);
        if conn.awaits_move_record(self.moves_committed) && !is_exempt {
            return Err(Wait::MoveRecord);
        }
        let work = work_of(code, access == Some(Access::Write), body.len(), conn.ids.len());
        self.flow.turns.admit(&conn.account, work)?;
        if access.is_some() && !self.flow.rates.usage().is_empty() && !conn.account.is_charged() {
            self.admit_rates(slot, code, body, ctx)?;
        }
        match access {
            Some(Access::Read) if code != op::SYNC => self.admit_read(slot, code, body, work, ctx)?,
            // Without pipelining, the watchers catch up, and yet the slowest of them cannot stop any writer.
            Some(Access::Write) if has_pending && self.log.is_backlog(self.rooms()) => {
                return Err(Wait::Replies);
            }
            Some(Access::Write) if code == op::MULTI => self.flow.in_flight.admit_multi(body.len(), has_pending)?,
            _ => {}
        }
        self.conns[slot].account.note_admitted();
        self.charge(slot, work);
        Ok(())
    }

    /// Charges a read or a write to the rate limits, and decides whether they let it run now.
    fn admit_rates(&mut self, slot: usize, code: i32, body: &[u8], ctx: &mut FrontCtx<'_>) -> Result<(), Wait> {
        let (conn, is_write) = (&mut self.conns[slot], Access::of(code) == Some(Access::Write));
        let (session, timeout) = (conn.session, conn.timeout.into());
        let request = RatedRequest { code, is_write, body, session, timeout, remote: conn.remote, ids: &conn.ids };
        let delay = self.flow.rates.charge(&mut conn.account, &request, ctx.now.mono_ms, ctx.cfg, ctx.out);
        conn.meter.total.limited += u64::from(delay.is_exceeded);
        self.stats.rate_limited += u64::from(delay.is_exceeded);
        self.stats.rate_overruns += u64::from(delay.is_cut_short);
        self.stats.rate_delay_ms += delay.ms.unsigned_abs();
        if delay.ms == 0 { Ok(()) } else { Err(Wait::Rate) }
    }

    /// Charges work to a connection.
    pub(super) fn charge(&mut self, slot: usize, work: usize) {
        let conn = &mut self.conns[slot];
        conn.meter.total.work += work as u64;
        self.flow.turns.charge(&mut conn.account, work);
    }

    /// Records and counts a wait that [`Front::admit`] has returned.
    pub(super) fn begin_wait(&mut self, slot: usize, wait: Wait, now: Millis) {
        self.stats.yielded += u64::from(wait == Wait::Turn);
        self.stats.buffer_waits += u64::from(matches!(wait, Wait::ReplyMemory(_) | Wait::OversizedReply | Wait::Room));
        self.flow.lines.set_wait(&mut self.conns[slot].account, Some(wait), now);
    }

    /// Ends a connection's wait, and continues with its input.
    fn end_wait(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        self.conns[slot].account.end_wait();
        self.catch_up(slot, ctx);
        self.rescan(slot, ctx);
    }

    /// Records what a connection waits for after its input has been parsed as far as possible, and tells the driver
    /// to pause or resume reading.
    pub(super) fn update_flow_control(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        let (conn, now) = (&mut self.conns[slot], ctx.now.mono_ms);
        let (stage, is_held, buffered) = (conn.stage, conn.is_held(), conn.buffered());
        self.flow.input.count(&mut conn.account, buffered);
        let lasting = conn.account.lasting_wait();
        let wait = match stage {
            Stage::AwaitingHandshake => lasting.or_else(|| self.flow.reserve_input(slot, &mut self.conns).err()),
            Stage::Live if is_held => lasting,
            Stage::Live => (self.obstacle(slot, self.conns[slot].inbox.bytes(), ctx))
                .or_else(|| self.flow.reserve_input(slot, &mut self.conns).err()),
            Stage::Creating(_) | Stage::Revalidating(_) | Stage::ResumingLocal(_) | Stage::Closing => None,
        };
        let account = &mut self.conns[slot].account;
        if wait == Some(Wait::Throttler) && account.throttled_for(now).is_none() {
            self.stats.waited += 1;
        }
        self.flow.lines.set_wait(account, wait, now);
        let conn = &mut self.conns[slot];
        let pause = match stage {
            Stage::Creating(_) | Stage::Revalidating(_) | Stage::ResumingLocal(_) => !conn.inbox.is_empty(),
            // A held client may ping or leave. And kazoo reads no reply until it has sent the whole of a request.
            Stage::Live if is_held || wait == Some(Wait::Output) => !self.flow.input.may_read_ahead(&conn.account),
            Stage::AwaitingHandshake | Stage::Live => wait.is_some(),
            Stage::Closing => true,
        };
        if pause != conn.paused {
            conn.paused = pause;
            ctx.out.push(if pause { Action::Pause(conn.link) } else { Action::Resume(conn.link) });
            if wait == Some(Wait::Pending) {
                MAX_PENDING_REQUESTS.report_if_tiny(conn.pending.len(), self.knobs, ctx.out);
                MAX_QUEUED_READS.report_if_tiny(conn.reads, self.knobs, ctx.out);
            }
        }
        self.flow.watch_for_stalls(&mut self.conns, now);
    }

    /// Returns the most bytes that should be read from a link at once. Many connections could otherwise exceed the
    /// limit with one read each, before they are paused. And storing requests that must wait anyway would take the time
    /// of those that need not.
    pub(crate) fn read_limit(&self, link: LinkId) -> usize {
        let account = self.slot(link).map(|slot| &self.conns[slot].account);
        let limited = account.filter(|account| !self.flow.input.is_ample() || account.wait().is_some());
        limited.map_or(usize::MAX, |account| self.flow.input.read_limit(account))
    }

    /// Records how long the last fsync of the log took, in ms.
    pub(crate) const fn note_fsync(&mut self, ms: Millis) {
        self.flow.in_flight.note_fsync(ms);
    }

    /// Returns whether [`Front::exempt_proposals`] may let more writes in.
    pub(crate) const fn waits_for_slow_log(&self) -> bool {
        self.flow.in_flight.waits_for_slow_log()
    }

    /// Returns the bytes of this server's own writes among the proposals that have not been applied, or 0 if those have
    /// `max` bytes.
    pub(crate) fn own_bytes<'a>(&self, proposals: impl Iterator<Item = &'a Record>, max: usize) -> usize {
        let (mut own, mut all) = (0, 0);
        for record in proposals {
            let header = TxnHeader::decode(&mut Reader::new(&record.payload));
            if header.is_ok_and(|header| self.by_session.contains_key(&header.session.0)) {
                own += record.payload.len();
            }
            all += record.payload.len();
        }
        if all < max { own } else { 0 }
    }

    /// Exempts this many bytes of proposed writes from the limit on bytes in flight.
    pub(super) const fn on_exempt_proposals(&mut self, bytes: usize, _: &mut FrontCtx<'_>) {
        self.flow.in_flight.exempt(bytes);
    }

    /// Returns how long the connection's current request has waited in the throttler, in ms.
    fn throttled_for(&self, slot: usize, ctx: &FrontCtx<'_>) -> Millis {
        self.conns[slot].account.throttled_for(ctx.now.mono_ms).unwrap_or(0)
    }

    /// Implements `request_stale_latency_check`: closes the connection if its request has waited longer than the
    /// session timeout. Returns whether the connection was closed.
    pub(super) fn drop_stale(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) -> bool {
        let stale =
            ctx.cfg.limits.requests.drop_late && self.throttled_for(slot, ctx) > self.conns[slot].timeout.into();
        if stale {
            self.stats.stale += 1;
            let why = "a request was throttled for longer than the session timeout";
            self.drop_conn(slot, CloseReason::timeout(why), ctx);
        }
        stale
    }

    /// Returns whether the request has waited so long that it must fail with ThrottledOp. This applies only to reads
    /// and writes, not to pings, closeSession or unknown opcodes.
    pub(super) fn has_waited_too_long(&self, slot: usize, op: Option<Opcode>, ctx: &FrontCtx<'_>) -> bool {
        let wait = ctx.cfg.limits.requests.wait_ms;
        wait > 0 && self.throttled_for(slot, ctx) > wait && matches!(op, Some(Opcode::Read(_) | Opcode::Write(_)))
    }
}
