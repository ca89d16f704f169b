//! The timers that a leader passes on after a stall, which ZooKeeper would have waited out (docs/failover.md).
//!
//! A new leader knows of no activity, so it grants every session a full timeout. While stalls recur, a dead client
//! would thus keep its locks. The old leader knows better: it has all the activity that any server reported before its
//! last confirmed contact. With its timers, the new leader expires a session no sooner than the old one could have, so
//! every server still closes its connections in time. The time without a leader does not count.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::event::Event;
use crate::ids::{Epoch, Millis, SessionId};
use crate::jute::{Put, Reader};
use crate::mutant::plant;
use crate::peer::leading::LeaderState;
use crate::peer::state::State;
use crate::zab::Ctx;

/// The sessions in one packet. They fit whatever `jute.maxbuffer` is.
const SESSIONS_PER_PACKET: usize = 250;

/// The timers of a leader at its last contact with a quorum.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Handover {
    epoch: Epoch,
    /// After this time, ZooKeeper would have elected a new leader too.
    valid_until: Millis,
    /// The data of each TIMERS packet: the ms until the next check for containers, and then for each session its id,
    /// its timeout and the ms for which it has been idle.
    packets: Vec<Vec<u8>>,
}

fn put_millis(data: &mut Vec<u8>, ms: Millis) {
    data.put_i32(i32::try_from(ms.max(0)).unwrap_or(i32::MAX));
}

impl Handover {
    pub(super) fn of(leader: &LeaderState, contact: Millis, ctx: &Ctx<'_>) -> Self {
        let idle = leader.tracker.idle_at(contact, ctx.tree.sessions().keys().copied());
        let encode = |sessions: &[(SessionId, i32, Millis)]| {
            let mut data = Vec::new();
            put_millis(&mut data, leader.reaper.remaining_ms(contact, ctx.history.applied()));
            for (session, timeout, idle_ms) in sessions {
                data.put_i64(session.0);
                data.put_i32(*timeout);
                put_millis(&mut data, *idle_ms);
            }
            data
        };
        let packets = idle.chunks(SESSIONS_PER_PACKET).chain(idle.is_empty().then_some(&[][..])).map(encode).collect();
        let valid_until = contact + ctx.cfg.timing.tick_ms * ctx.cfg.timing.sync_limit;
        Self { epoch: leader.zab.epoch, valid_until, packets }
    }

    /// Keeps only the timer of the check for containers.
    pub(super) fn forget_sessions(&mut self) {
        self.packets.truncate(1);
        self.packets.iter_mut().for_each(|data| data.truncate(size_of::<i32>()));
    }

    /// Puts the check for containers off until at least `ms` after the successor's start.
    fn delay_check(&mut self, ms: Millis) {
        for field in self.packets.iter_mut().filter_map(|data| data.first_chunk_mut()) {
            *field = i32::from_be_bytes(*field).max(i32::try_from(ms).unwrap_or(i32::MAX)).to_be_bytes();
        }
    }

    /// Passes the timers to the leader under which this server has begun to serve, which may be itself.
    pub(super) fn deliver(mut self, state: &mut State, ctx: &mut Ctx<'_>) {
        plant!(ctx.cfg.mutants, ElectionRestartsTimers => return);
        if ctx.now.mono_ms >= self.valid_until {
            return;
        }
        // This server's clients could not refresh their TTL znodes during its absence, and TCP's back-off can delay
        // them for as long again.
        let contact = self.valid_until - ctx.cfg.timing.tick_ms * ctx.cfg.timing.sync_limit;
        self.delay_check(2 * (ctx.now.mono_ms - contact));
        for data in &self.packets {
            match state {
                State::Leading(leader) => leader.resume_timers(self.epoch, data, ctx),
                State::Following(learner) => learner.send_timers(self.epoch, data, ctx),
                _ => {}
            }
        }
    }
}

impl LeaderState {
    /// Handles a packet of the timers that the leader of `epoch` had.
    pub(super) fn resume_timers(&mut self, epoch: Epoch, data: &[u8], ctx: &mut Ctx<'_>) {
        let now = ctx.now.mono_ms;
        let mut data = Reader::new(data);
        // A leader in between may have heard of the sessions.
        let is_predecessor = self.zab.logs_moves_since == Some(epoch) && self.zab.has_fast_detection();
        let Some(check_ms) = data.i32().ok().filter(|_| is_predecessor) else { return };
        self.reaper.resume(check_ms.into());
        let mut sessions = 0;
        while let (Ok(session), Ok(timeout), Ok(idle_ms)) = (data.i64(), data.i32(), data.i32()) {
            sessions += usize::from(self.tracker.resume(now, SessionId(session), timeout, idle_ms.into()));
        }
        ctx.out.event(Event::TimersResumed { epoch, sessions, next_check_ms: self.reaper.next_deadline() });
    }
}
