//! Applies the configured rate limits (docs/overload.md).
//!
//! Each bucket stores the time at which its operations so far will have been paid for. A request adds its cost when it
//! arrives, and waits until that time is at most a second away. Connections that share a bucket are thus served in
//! order of arrival, and each is woken once.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use crate::event::Event;
use crate::front::activity::Access;
use crate::front::conn::{Conn, Wait};
use crate::front::idle::IdleQueue;
use crate::front::{Front, FrontCtx};
use crate::ids::Millis;
use crate::request::read::paths;
use crate::tree::acl;

const NANOS_PER_MS: i64 = 1_000_000;
const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// The minimum interval between two warnings about one limit, in ms.
const WARNING_INTERVAL_MS: Millis = 60_000;
/// The number of buckets below which idle ones are not removed.
const MIN_BUCKETS: usize = 1024;

/// The counters of one rate limit since the server started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RateLimitUsage {
    /// The number of requests that exceeded the limit.
    pub exceeded: u64,
    /// The total time for which the limit delayed requests, in ms.
    pub delay_ms: u64,
}

/// Identifies a bucket by the index of its limit and a hash of the address or identity.
type BucketKey = (usize, u64);

/// What a delayed request has added to a bucket, in ns.
pub(super) type Reservation = (BucketKey, i64);

/// The state of all rate limits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Rates {
    /// When each bucket will be paid for, in ns of the monotonic clock.
    buckets: BTreeMap<BucketKey, i64>,
    /// The number of buckets at which the idle ones are removed.
    prune_at: usize,
    usage: Vec<RateLimitUsage>,
    /// The earliest time for the next warning about each limit, in ms of the monotonic clock.
    next_warning: Vec<Millis>,
    /// Schedules the end of each delay.
    pub(super) delayed: IdleQueue,
}

impl Rates {
    pub(super) fn new(limits: usize) -> Self {
        Self {
            buckets: BTreeMap::new(),
            prune_at: MIN_BUCKETS,
            usage: alloc::vec![RateLimitUsage::default(); limits],
            next_warning: alloc::vec![Millis::MIN; limits],
            delayed: IdleQueue::new(1),
        }
    }

    /// Adds `cost` ns to a bucket, and returns the time in ms for which the request must wait. A limit that only
    /// counts ignores the requests over it, because their backlog would otherwise grow without end.
    fn reserve(&mut self, key: BucketKey, cost: i64, count_only: bool, now: Millis) -> Millis {
        let now = now.saturating_mul(NANOS_PER_MS);
        if self.buckets.len() >= self.prune_at {
            self.buckets.retain(|_, paid_at| *paid_at > now);
            self.prune_at = MIN_BUCKETS.max(2 * self.buckets.len());
        }
        let bucket = self.buckets.entry(key).or_insert(now);
        let paid_at = now.max(*bucket).saturating_add(cost);
        let wait = (paid_at - now - NANOS_PER_SECOND).max(0);
        if wait == 0 || !count_only {
            *bucket = paid_at;
        }
        (wait + NANOS_PER_MS - 1) / NANOS_PER_MS
    }

    /// Returns to the buckets what the delayed request of a closed connection had reserved.
    pub(super) fn refund(&mut self, conn: &Conn) {
        for (key, cost) in &conn.reservations {
            if let Some(paid_at) = self.buckets.get_mut(key) {
                *paid_at -= cost;
            }
        }
    }
}

/// Hashes the owner of a bucket. Clients choose their identities, so the hash is keyed.
fn owner_hash(owner: impl Hash, seed: u64) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(seed, !seed);
    owner.hash(&mut hasher);
    hasher.finish()
}

impl Front {
    /// Returns the counters of the rate limits, in the order of the configuration.
    #[must_use]
    pub fn rate_limit_usage(&self) -> &[RateLimitUsage] {
        &self.rates.usage
    }

    /// Returns whether the rate limits let a read or a write run now. If not, the connection waits.
    #[inline]
    pub(super) fn is_within_rates(
        &mut self,
        slot: usize,
        op: (i32, Access),
        body: &[u8],
        ctx: &mut FrontCtx<'_>,
    ) -> bool {
        self.rates.usage.is_empty() || self.conns[slot].has_paid_rates || self.pay_rates(slot, op, body, ctx)
    }

    fn pay_rates(&mut self, slot: usize, op: (i32, Access), body: &[u8], ctx: &mut FrontCtx<'_>) -> bool {
        let (now, conn, rates) = (ctx.now.mono_ms, &mut self.conns[slot], &mut self.rates);
        conn.has_paid_rates = true;
        if acl::is_super(&conn.ids) {
            return true;
        }
        let mut reservations = core::mem::take(&mut conn.reservations);
        let (mut delay, mut is_exceeded) = (0, false);
        for (i, limit) in ctx.cfg.limits.fairness.rate_limits.iter().enumerate() {
            let (mut known_cost, mut wait) = (None, 0);
            let ids = conn.ids.iter().map(|id| (id.scheme(), id.id()));
            limit.for_each_owner(conn.remote.ip().to_canonical(), ids, |owner| {
                let cost = *known_cost.get_or_insert_with(|| {
                    let operations = limit.count(op.1 == Access::Write, paths(op.0, body));
                    (operations as i64).saturating_mul(NANOS_PER_SECOND) / i64::from(limit.per_second.max(1))
                });
                let owner = owner_hash(owner, ctx.cfg.seed);
                if cost > 0 {
                    wait = wait.max(rates.reserve((i, owner), cost, limit.count_only, now));
                    reservations.extend((!limit.count_only).then_some(((i, owner), cost)));
                }
            });
            if wait == 0 {
                continue;
            }
            is_exceeded = true;
            rates.usage[i].exceeded += 1;
            if !limit.count_only {
                rates.usage[i].delay_ms += wait.unsigned_abs();
                delay = delay.max(wait);
            }
            if rates.next_warning[i] <= now {
                rates.next_warning[i] = now + WARNING_INTERVAL_MS;
                let effect = if limit.count_only { "counted but not delayed" } else { "delayed" };
                ctx.out.event(Event::Warning(format!(
                    "Session {:#x} from {} exceeds the rate limit \"{limit}\"; requests {effect} so far: {}",
                    conn.session.0, conn.remote, rates.usage[i].exceeded
                )));
            }
        }
        conn.meter.total.limited += u64::from(is_exceeded);
        self.stats.rate_limited += u64::from(is_exceeded);
        self.stats.rate_delay_ms += delay.unsigned_abs();
        if delay == 0 {
            reservations.clear();
        } else {
            rates.delayed.schedule(conn.link, now + delay);
        }
        conn.reservations = reservations;
        delay == 0 || self.begin_wait(slot, Wait::Rate)
    }

    /// Resumes the connections whose delay has passed.
    pub(super) fn resume_delayed(&mut self, ctx: &mut FrontCtx<'_>) {
        while let Some(links) = self.rates.delayed.pop_due(ctx.now.mono_ms) {
            for link in links {
                let Some(slot) = self.slot(link) else { continue };
                self.conns[slot].reservations.clear();
                self.end_wait(slot, ctx);
            }
        }
    }
}
