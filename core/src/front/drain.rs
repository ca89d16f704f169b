//! Closes connections so that every request is either answered or not executed (docs/failover.md).

use crate::error::CloseReason;
use crate::front::conn::Stage;
use crate::front::{Front, FrontCtx};
use crate::hash::nth_random;
use crate::mutant::plant;

impl Front {
    /// Returns whether the server is about to stop and accepts no more sessions.
    #[must_use]
    pub const fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// Returns whether no connection has a session.
    pub(crate) fn is_drained(&self) -> bool {
        self.by_session.is_empty()
    }

    /// Refuses new sessions, and closes every connection once its pending requests are answered.
    pub(super) fn on_drain_all(&mut self, ctx: &mut FrontCtx<'_>) {
        self.is_draining = true;
        self.slots_where(|_| true).into_iter().for_each(|slot| self.drain(slot, ctx));
    }

    /// Returns the number of connections that shedding this percentage of them closes.
    #[must_use]
    pub fn shed_count(&self, percent: u8) -> usize {
        let live = self.conns.iter().filter(|(_, conn)| conn.stage == Stage::Live).count();
        (live * usize::from(percent.min(100)) + 50) / 100
    }

    /// Drains a random share of the connections, so that their clients spread over the ensemble.
    pub(super) fn on_shed(&mut self, percent: u8, ctx: &mut FrontCtx<'_>) {
        let mut slots = self.slots_where(|conn| conn.stage == Stage::Live);
        let seed = ctx.cfg.seed ^ ctx.now.mono_ms.cast_unsigned();
        slots.sort_by_cached_key(|slot| nth_random(seed, self.conns[*slot].link.0));
        slots.truncate(self.shed_count(percent));
        slots.into_iter().for_each(|slot| self.drain(slot, ctx));
    }

    /// Drains the connections whose clients need the password that a handshake gives out now.
    pub(super) fn on_renew_passwords(&mut self, ctx: &mut FrontCtx<'_>) {
        plant!(ctx.cfg.mutants, ClientsKeepOldPasswords => return);
        let is_secret = self.passwords.stage.gives_secret();
        let outdated = self.slots_where(|conn| conn.stage == Stage::Live && conn.has_secret != is_secret);
        outdated.into_iter().for_each(|slot| self.drain(slot, ctx));
    }

    fn drain(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        match self.conns[slot].stage {
            Stage::Live => _ = self.close_after_pending(slot, 0, None, CloseReason::Done, ctx),
            Stage::Closing => {}
            _ => self.drop_conn(slot, CloseReason::Done, ctx),
        }
    }
}
