//! Keeps the account for memory (`crate::account`): collects what each part holds, and tells it how much it may.

use serde::{Deserialize, Serialize};

use crate::account::{Account, Held, Holder};
use crate::config::{MemoryBudget, to_size};
use crate::event::Outbox;
use crate::front::Front;
use crate::ids::Now;
use crate::peer::Peer;

/// The entries of the account that are not read again for each input, in bytes.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Entries {
    pub(super) admin: usize,
    pub(super) sockets: usize,
    /// The queues of all learners at the end of the last turn.
    learners: usize,
}

/// The state of a server's account for memory, in bytes.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct MemoryAccount {
    /// What the tree leaves.
    pub size: usize,
    /// What is held of that.
    pub held: usize,
    /// The most that the admin server may hold now.
    pub admin_room: usize,
    /// The most that it could get by waiting.
    pub admin_room_at_best: usize,
}

impl Peer {
    #[inline]
    fn account(&self) -> Option<Account> {
        Account::new(&self.replica.cfg.limits, self.replica.cfg.knobs, self.replica.tree.footprint())
    }

    /// Returns what is held that waiting would not free.
    fn lasting(&self) -> Held {
        let mut held = Held::default();
        (held[Holder::Watches], held[Holder::Admin]) = (self.clients.watches.held_bytes(), self.entries.admin);
        self.clients.front.enter_lasting(&mut held);
        held
    }

    /// Returns what is held, and the limit on the results of one read.
    fn held(&self, account: Account) -> (Held, usize) {
        let mut held = self.lasting();
        let results = account.results(&self.replica.cfg.limits, &held);
        self.clients.front.enter(&mut held);
        self.replica.history.enter(&mut held);
        (held[Holder::Learners], held[Holder::Sockets]) = (self.entries.learners, self.entries.sockets);
        held[Holder::Snapshot] = to_size(self.replica.tree.kept_bytes());
        (held, results)
    }

    /// Returns the state of the account, unless the memory limit is unknown.
    #[doc(hidden)]
    pub fn memory_account(&self) -> Option<MemoryAccount> {
        let account = self.account()?;
        let (held, results) = self.held(account);
        let promised = held.expecting(self.clients.front.expected_reply().min(results));
        let [admin_room, admin_room_at_best] =
            [promised, self.lasting()].map(|held| account.room(Holder::Admin, &held));
        Some(MemoryAccount { size: account.size, held: held.total(), admin_room, admin_room_at_best })
    }

    /// Gives each holder the room that the others leave it. Returns whether that has caused effects.
    #[inline]
    pub(super) fn divide_memory(&mut self, now: Now, out: &mut Outbox) -> bool {
        let Some(account) = self.account() else { return false };
        let (held, results) = self.held(account);
        let mut rooms = account.divide(&self.replica.cfg.limits, &held, results, self.clients.front.expected_reply());
        // This changes with every write, and concerns only the tree.
        self.replica.tree.set_snapshot_room(core::mem::take(&mut rooms.snapshot));
        if rooms == *self.clients.front.rooms() {
            return false;
        }
        self.replica.history.set_rooms(&rooms);
        self.clients.with(&mut self.replica.ctx(now, out), |front, ctx| front.set_rooms(&rooms, ctx));
        !self.clients.effects.list.is_empty()
    }

    /// Returns whether a connection may be waiting for memory that another holder frees.
    #[inline]
    pub(super) fn waits_for_account(&self) -> bool {
        self.clients.front.is_memory_needed() && self.account().is_some()
    }

    /// Enters the queues of the learners, which is too much work for each input.
    pub(super) fn count_learners(&mut self) {
        if self.account().is_some() {
            let committed = self.replica.history.committed();
            self.entries.learners = self.state.sync_source().map_or(0, |leader| leader.queued_bytes(committed));
        }
    }

    pub(super) fn on_memory_limit(&mut self, now: Now, memory: &MemoryBudget, out: &mut Outbox) {
        let limits = &mut self.replica.cfg.limits;
        if limits.memory.process_bytes == 0 || memory.process_bytes == 0 {
            return;
        }
        limits.set_memory(memory);
        self.replica.tree.fit_to(limits);
        if let Some(leader) = self.state.leader_mut() {
            leader.prepare.set_budget(memory.tree_bytes);
        }
        self.clients.with(&mut self.replica.ctx(now, out), Front::resize);
    }
}
