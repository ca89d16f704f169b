//! The account for all that clients, learners and operators make a server hold beside its tree (docs/memory.md).
//!
//! The account has what the tree leaves of the memory limit. Each holder is guaranteed a floor, so that none can stop
//! another, and the rest goes to the first that asks. This module only divides: the holders count what they have, and
//! wait when their room is used up.

use serde::{Deserialize, Serialize};

use crate::config::{Limits, to_size};
use crate::knob::{Knob, Knobs};

/// The unit of the fixed sizes, in bytes.
const UNIT_BYTES: usize = 1 << 20;
/// The unit and the size of the account with [`Knob::TinyMemory`].
const TINY_UNIT_BYTES: usize = 64;
const TINY_UNITS: usize = 48;
/// The units that are left for what nothing counts: the program, the allocator, and the buffers of disks.
const RESERVED_UNITS: usize = 16;
/// So is 1/N of the memory limit, because the tree and the holders can take a little more than their estimates.
const RESERVED_DIVISOR: usize = 16;
/// The part of the reserve by which output that cannot wait may exceed its room, before a connection is closed.
const OVERFLOW_UNITS: usize = 4;
/// The most units of a list of children that are encoded at once.
const LIST_UNITS: usize = 16;

/// What holds memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Holder {
    Watches,
    /// Input that has not been executed.
    Requests,
    /// Unsent replies and events.
    Replies,
    /// The one reply that may exceed the limit on replies.
    LargeReply,
    /// The transactions that wait for the server's own log, and their copy in its buffer.
    Log,
    /// The send queues of learners.
    Learners,
    /// The old values that a snapshot keeps.
    Snapshot,
    /// The answers of the admin server and the console.
    Admin,
    /// The kernel's buffers of client connections. A cgroup charges them too.
    Sockets,
    /// The applied transactions that are kept for learners.
    Window,
    /// The encoding of the last long list of children.
    ListCache,
}

impl Holder {
    const ALL: [Self; 11] = [
        Self::Watches,
        Self::Requests,
        Self::Replies,
        Self::LargeReply,
        Self::Log,
        Self::Learners,
        Self::Snapshot,
        Self::Admin,
        Self::Sockets,
        Self::Window,
        Self::ListCache,
    ];

    /// Returns the units that this holder gets whatever the others have.
    const fn floor(self) -> usize {
        match self {
            // Watches cannot wait, so they are charged like the tree, within a limit of their own.
            Self::Watches | Self::Sockets | Self::ListCache => 0,
            Self::Window => 1,
            Self::Learners | Self::Snapshot | Self::Admin => 2,
            Self::Requests | Self::Replies | Self::LargeReply => 4,
            // Twice the writes in flight of a small server.
            Self::Log => 8,
        }
    }

    /// Returns the rank of a cache, which gives way at once to everything of a lower rank, or else 0.
    const fn rank(self) -> u8 {
        match self {
            Self::Window => 1,
            Self::ListCache => 2,
            _ => 0,
        }
    }
}

/// The bytes that each [`Holder`] has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Held([usize; Holder::ALL.len()]);

impl core::ops::Index<Holder> for Held {
    type Output = usize;
    fn index(&self, holder: Holder) -> &usize {
        &self.0[holder as usize]
    }
}

impl core::ops::IndexMut<Holder> for Held {
    fn index_mut(&mut self, holder: Holder) -> &mut usize {
        &mut self.0[holder as usize]
    }
}

impl Held {
    pub(crate) fn total(&self) -> usize {
        self.0.iter().sum()
    }

    /// Returns what will be held when the large reply has grown to this many bytes.
    pub(crate) fn expecting(mut self, bytes: usize) -> Self {
        self[Holder::LargeReply] = self[Holder::LargeReply].max(bytes);
        self
    }
}

/// The most bytes that each holder may have now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Rooms {
    pub(crate) requests: usize,
    pub(crate) replies: usize,
    /// The replies and events at which a connection is closed.
    pub(crate) overflow: usize,
    /// The overwritten values that slow readers may hold beyond that.
    pub(crate) old_values: usize,
    /// The size above which a reply is a large one. Any other fits into the floor of the replies.
    pub(crate) large_reply: usize,
    /// The results of one read. More can never fit.
    pub(crate) results: usize,
    /// The results that fit now, or `usize::MAX` if those of any read do.
    pub(crate) results_now: usize,
    /// The part of a list of children that is encoded at once.
    pub(crate) list: usize,
    pub(crate) list_cache: usize,
    /// The transactions that wait for the log, without their copy.
    pub(crate) log: usize,
    /// Whether more transactions may be kept for learners that lag.
    pub(crate) may_keep_for_learners: bool,
    pub(crate) snapshot: usize,
    pub(crate) window: usize,
}

/// The memory of one server beside its tree.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Account {
    pub(crate) size: usize,
    unit: usize,
}

impl Account {
    /// The account of a server that does not know its memory limit. Only the shares bound the holders then.
    const UNLIMITED: Self = Self { size: usize::MAX, unit: UNIT_BYTES };

    /// Returns the account beside a tree that takes this many bytes, or `None` if the memory limit is unknown.
    pub(crate) fn new(limits: &Limits, knobs: Knobs, tree: u64) -> Option<Self> {
        if knobs.has(Knob::TinyMemory) {
            return Some(Self { size: TINY_UNITS * TINY_UNIT_BYTES, unit: TINY_UNIT_BYTES });
        }
        let memory = Some(to_size(limits.memory.process_bytes)).filter(|bytes| *bytes > 0)?;
        let reserved = RESERVED_UNITS * UNIT_BYTES + memory / RESERVED_DIVISOR;
        Some(Self { size: memory.saturating_sub(reserved).saturating_sub(to_size(tree)), unit: UNIT_BYTES })
    }

    /// Returns the most bytes that a holder may have while the others have what is `held`.
    #[inline]
    pub(crate) fn room(self, holder: Holder, held: &Held) -> usize {
        let floor = |holder: Holder| holder.floor() * self.unit;
        let claim =
            |other: Holder| if other.rank() > holder.rank() { floor(other) } else { held[other].max(floor(other)) };
        let others: usize = Holder::ALL.into_iter().filter(|other| *other != holder).map(claim).sum();
        self.size.saturating_sub(others).max(floor(holder))
    }

    /// Returns the limit on the results of one read. `lasting` is what would be left if it waited for the others.
    pub(crate) fn results(self, limits: &Limits, lasting: &Held) -> usize {
        self.room(Holder::LargeReply, lasting).min(limits.max_results())
    }

    /// Divides the account. No holder gets more than its share of the memory limit.
    ///
    /// The large reply is `expected` to grow to that many bytes. The others wait for that, but are closed only for what
    /// is really held.
    pub(crate) fn divide(self, limits: &Limits, held: &Held, results: usize, expected: usize) -> Rooms {
        let promised = held.expecting(expected.min(results));
        let (room, output) = (|holder| self.room(holder, &promised), limits.total_output());
        // The kernel's part is an estimate, and a full socket costs no connection.
        let mut certain = *held;
        certain[Holder::Sockets] = 0;
        let overflow = self.room(Holder::Replies, &certain).saturating_add(OVERFLOW_UNITS * self.unit);
        let replies = room(Holder::Replies).min(output);
        let is_automatic = self.size < usize::MAX && limits.fairness.output_bytes == 0;
        let list = (replies / 4).clamp(self.unit, LIST_UNITS * self.unit);
        Rooms {
            requests: room(Holder::Requests).min(limits.total_input()),
            replies,
            overflow: overflow.min(output.saturating_mul(2)),
            old_values: if is_automatic { overflow.saturating_sub(output.saturating_mul(2)) / 2 } else { 0 },
            large_reply: (Holder::Replies.floor() * self.unit / 2).min(output / 4),
            // The knob makes reads wait, but fails none.
            results: if self.unit == UNIT_BYTES { results } else { limits.max_results() },
            results_now: Some(room(Holder::LargeReply)).filter(|room| *room < results).unwrap_or(usize::MAX),
            list,
            list_cache: room(Holder::ListCache).min(list),
            log: (room(Holder::Log) / 2).min(limits.log_backlog_bytes()),
            may_keep_for_learners: held[Holder::Learners] < room(Holder::Learners),
            snapshot: room(Holder::Snapshot),
            window: room(Holder::Window).min(limits.window_bytes),
        }
    }
}

impl Rooms {
    /// Returns the shares of the memory limit, which are the rooms while nothing is scarce.
    pub(crate) fn shares(limits: &Limits) -> Self {
        Account::UNLIMITED.divide(limits, &Held::default(), limits.max_results(), 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `check` with small accounts, and each way in which the holders can have nothing, their floor, or more.
    fn for_all(mut check: impl FnMut(Account, &Held)) {
        for (size, number) in [20, 90].into_iter().flat_map(|size| (0..3_usize.pow(11)).map(move |n| (size, n))) {
            let mut held = Held::default();
            for (place, holder) in (0..).zip(Holder::ALL) {
                held[holder] = [0, holder.floor(), holder.floor() + 7][number / 3_usize.pow(place) % 3];
            }
            check(Account { size, unit: 1 }, &held);
        }
    }

    /// Returns what is held once the caches have given way, with every floor in use.
    fn claimed(account: Account, mut held: Held) -> usize {
        for cache in [Holder::Window, Holder::ListCache] {
            held[cache] = held[cache].min(account.room(cache, &held));
        }
        Holder::ALL.into_iter().map(|holder| held[holder].max(holder.floor())).sum()
    }

    #[test]
    fn a_holder_that_fills_its_room_fills_the_account_and_no_more() {
        for_all(|account, held| {
            for holder in Holder::ALL.into_iter().filter(|_| claimed(account, *held) <= account.size) {
                let mut after = *held;
                after[holder] = account.room(holder, held);
                assert_eq!(claimed(account, after).max(account.size), account.size, "{holder:?} in {held:?}");
                assert!(holder.rank() > 0 || claimed(account, after) == account.size, "{holder:?} in {held:?}");
            }
        });
    }

    #[test]
    fn every_holder_keeps_its_floor_and_never_waits_for_a_cache() {
        for_all(|account, held| {
            let mut without_caches = *held;
            (without_caches[Holder::Window], without_caches[Holder::ListCache]) = (0, 0);
            for holder in Holder::ALL {
                assert!(account.room(holder, held) >= holder.floor());
                assert!(holder.rank() > 0 || account.room(holder, held) == account.room(holder, &without_caches));
            }
        });
    }

    #[test]
    fn an_expected_reply_makes_others_wait_but_closes_none() {
        let limits = Limits::default();
        for_all(|account, held| {
            let [before, after] = [0, usize::MAX].map(|expected| account.divide(&limits, held, 30, expected));
            assert_eq!((after.overflow, after.results_now), (before.overflow, before.results_now));
            assert!(after.replies == Holder::Replies.floor() || after.replies + 30 < account.size);
        });
    }

    #[test]
    fn a_server_with_a_small_tree_gives_each_holder_its_share() {
        for mib in [256, 1024, 16_384] {
            let mut limits = Limits::default();
            limits.set_memory(&crate::config::MemoryBudget { tree_bytes: mib << 19, process_bytes: mib << 20 });
            let account = Account::new(&limits, Knobs::default(), 1 << 20).unwrap();
            let rooms = account.divide(&limits, &Held::default(), account.results(&limits, &Held::default()), 0);
            let shares = Rooms::shares(&limits);
            assert_eq!(Rooms { snapshot: shares.snapshot, old_values: shares.old_values, ..rooms }, shares);
        }
    }
}
