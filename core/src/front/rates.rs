//! Applies the configured rate limits (docs/overload.md).
//!
//! Each bucket stores the time at which its operations so far will have been paid for, which may be at most a second
//! away. A request that does not fit joins the bucket's queue, whose members pay for one operation each in turn.
//! Nothing is paid in advance, so no request waits for the whole of a large multi, or for a client that has left.

mod invariants;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use crate::config::RateLimit;
use crate::event::Event;
use crate::front::activity::Access;
use crate::front::admission::Wait;
use crate::front::{Front, FrontCtx};
use crate::ids::{LinkId, Millis};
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

/// The operations of a delayed request that a bucket has yet to allow.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Debt {
    link: LinkId,
    operations: usize,
    /// When the delay began, in ms of the monotonic clock.
    since: Millis,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Bucket {
    /// The cost of one operation, in ns.
    cost: i64,
    /// When the operations so far will have been paid for, in ns of the monotonic clock.
    paid_at: i64,
    queue: VecDeque<Debt>,
}

impl Bucket {
    /// Pays for this many operations if that is possible now, and returns whether it was.
    fn pay(&mut self, operations: usize, now: Millis) -> bool {
        let now = now.saturating_mul(NANOS_PER_MS);
        let paid_at = now.max(self.paid_at).saturating_add(self.cost.saturating_mul(operations as i64));
        let fits = paid_at - now <= NANOS_PER_SECOND;
        if fits {
            self.paid_at = paid_at;
        }
        fits
    }

    /// Returns when one more operation can be paid for, in ms of the monotonic clock.
    fn next_payment(&self, now: Millis) -> Millis {
        now.max((self.paid_at + self.cost - NANOS_PER_SECOND + NANOS_PER_MS - 1).div_euclid(NANOS_PER_MS))
    }
}

/// The state of all rate limits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Rates {
    buckets: BTreeMap<BucketKey, Bucket>,
    /// The number of buckets at which the idle ones are removed.
    prune_at: usize,
    usage: Vec<RateLimitUsage>,
    /// The earliest time for the next warning about each limit, in ms of the monotonic clock.
    next_warning: Vec<Millis>,
    /// The buckets with a queue, by the time of their next payment.
    due: BTreeSet<(Millis, BucketKey)>,
}

impl Rates {
    pub(super) fn new(limits: usize) -> Self {
        Self {
            buckets: BTreeMap::new(),
            prune_at: MIN_BUCKETS,
            usage: alloc::vec![RateLimitUsage::default(); limits],
            next_warning: alloc::vec![Millis::MIN; limits],
            due: BTreeSet::new(),
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Charges a request to a bucket of `limit`, and returns whether it is within the limit. If not, it joins the
    /// queue, unless the limit only counts.
    fn charge(&mut self, key: BucketKey, limit: &RateLimit, debt: Debt) -> bool {
        let (now, now_ns) = (debt.since, debt.since.saturating_mul(NANOS_PER_MS));
        if self.buckets.len() >= self.prune_at {
            self.buckets.retain(|_, bucket| bucket.paid_at > now_ns || !bucket.queue.is_empty());
            self.prune_at = MIN_BUCKETS.max(2 * self.buckets.len());
        }
        let bucket = self.buckets.entry(key).or_insert_with(|| Bucket {
            cost: NANOS_PER_SECOND / i64::from(limit.per_second.max(1)),
            paid_at: now_ns,
            queue: VecDeque::new(),
        });
        if bucket.queue.is_empty() && bucket.pay(debt.operations, now) {
            return true;
        }
        if !limit.count_only {
            if bucket.queue.is_empty() {
                self.due.insert((bucket.next_payment(now), key));
            }
            bucket.queue.push_back(debt);
        }
        false
    }

    /// Lets the queues pay what is due, and returns the debts that are settled. Requests that no longer wait pay
    /// nothing.
    fn collect(&mut self, now: Millis, is_waiting: impl Fn(LinkId) -> bool) -> Vec<Debt> {
        let mut settled = Vec::new();
        while let Some((at, key)) = self.due.first().copied()
            && at <= now
        {
            self.due.pop_first();
            let bucket = self.buckets.get_mut(&key).expect("a bucket with a queue is kept");
            while let Some(debt) = bucket.queue.pop_front() {
                if !is_waiting(debt.link) {
                    continue;
                }
                if !bucket.pay(1, now) {
                    bucket.queue.push_front(debt);
                    self.due.insert((bucket.next_payment(now + 1), key));
                    break;
                }
                if debt.operations > 1 {
                    bucket.queue.push_back(Debt { operations: debt.operations - 1, ..debt });
                } else {
                    self.usage[key.0].delay_ms += (now - debt.since).unsigned_abs();
                    settled.push(debt);
                }
            }
        }
        settled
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

    /// Decides whether the rate limits let a read or a write run now.
    #[inline]
    pub(super) fn admit_rates(
        &mut self,
        slot: usize,
        op: (i32, Access),
        body: &[u8],
        ctx: &mut FrontCtx<'_>,
    ) -> Result<(), Wait> {
        if self.rates.usage.is_empty() || self.conns[slot].next.unpaid_rates.is_some() {
            return Ok(());
        }
        let unpaid = self.charge_rates(slot, op, body, ctx);
        self.conns[slot].next.unpaid_rates = Some(unpaid);
        if unpaid == 0 { Ok(()) } else { Err(Wait::Rate) }
    }

    /// Charges a request to the limits that match it, and returns the number of queues that it has joined.
    fn charge_rates(&mut self, slot: usize, op: (i32, Access), body: &[u8], ctx: &mut FrontCtx<'_>) -> usize {
        let (now, conn, rates) = (ctx.now.mono_ms, &mut self.conns[slot], &mut self.rates);
        if acl::is_super(&conn.ids) {
            return 0;
        }
        let (mut unpaid, mut is_exceeded) = (0, false);
        for (i, limit) in ctx.cfg.limits.fairness.rate_limits.iter().enumerate() {
            let (mut counted, mut exceeded) = (None, 0);
            let ids = conn.ids.iter().map(|id| (id.scheme(), id.id()));
            limit.for_each_owner(conn.remote.ip().to_canonical(), ids, |owner| {
                let operations = *counted.get_or_insert_with(|| limit.count(op.1 == Access::Write, paths(op.0, body)));
                let debt = Debt { link: conn.link, operations, since: now };
                if operations > 0 && !rates.charge((i, owner_hash(owner, ctx.cfg.seed)), limit, debt) {
                    exceeded += 1;
                }
            });
            if exceeded == 0 {
                continue;
            }
            is_exceeded = true;
            rates.usage[i].exceeded += 1;
            if !limit.count_only {
                unpaid += exceeded;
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
        unpaid
    }

    /// Resumes the connections whose requests have been paid for.
    pub(super) fn resume_delayed(&mut self, ctx: &mut FrontCtx<'_>) {
        let (now, conns, by_link) = (ctx.now.mono_ms, &self.conns, &self.by_link);
        let is_waiting = |link: LinkId| {
            by_link.get(&link.0).is_some_and(|slot| conns[*slot as usize].next.wait() == Some(Wait::Rate))
        };
        for debt in self.rates.collect(now, is_waiting) {
            let Some(slot) = self.slot(debt.link) else { continue };
            let unpaid = self.conns[slot].next.unpaid_rates.as_mut().expect("a delayed request has been charged");
            *unpaid -= 1;
            if *unpaid == 0 {
                self.stats.rate_delay_ms += (now - debt.since).unsigned_abs();
                self.end_wait(slot, ctx);
            }
        }
    }
}
