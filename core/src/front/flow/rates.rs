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
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use crate::config::{PeerConfig, RateLimit};
use crate::event::{Event, Outbox};
use crate::front::flow::{Account, ConnId, Wait};
use crate::ids::{LinkId, Millis, SessionId};
use crate::request::read::paths;
use crate::slots::Slots;
use crate::tree::acl;
use crate::wire::records::Id;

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

/// A read or a write, and the client that sent it.
pub(crate) struct RatedRequest<'a> {
    pub(crate) code: i32,
    pub(crate) is_write: bool,
    pub(crate) body: &'a [u8],
    pub(crate) session: SessionId,
    pub(crate) remote: SocketAddr,
    pub(crate) ids: &'a [Id<'static>],
}

/// Identifies a bucket by the index of its limit and a hash of the address or identity.
type BucketKey = (usize, u64);

/// The operations of a delayed request that a bucket has yet to allow.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Debt {
    conn: ConnId,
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
pub(crate) struct Rates {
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

    /// Returns the counters of each limit, in the order of the configuration.
    pub(crate) fn usage(&self) -> &[RateLimitUsage] {
        &self.usage
    }

    /// Charges a connection's next request to the limits that match it, and returns whether it exceeds any.
    pub(crate) fn charge(
        &mut self,
        account: &mut Account,
        request: &RatedRequest<'_>,
        now: Millis,
        cfg: &PeerConfig,
        out: &mut Outbox,
    ) -> bool {
        let (unpaid, mut is_exceeded) = (account.unpaid_rates.insert(0), false);
        if acl::is_super(request.ids) {
            return false;
        }
        for (i, limit) in cfg.limits.fairness.rate_limits.iter().enumerate() {
            let (mut counted, mut exceeded) = (None, 0);
            let ids = request.ids.iter().map(|id| (id.scheme(), id.id()));
            limit.for_each_owner(request.remote.ip().to_canonical(), ids, |owner| {
                let operations =
                    *counted.get_or_insert_with(|| limit.count(request.is_write, paths(request.code, request.body)));
                let debt = Debt { conn: account.id, operations, since: now };
                if operations > 0 && !self.charge_bucket((i, owner_hash(owner, cfg.seed)), limit, debt) {
                    exceeded += 1;
                }
            });
            if exceeded == 0 {
                continue;
            }
            is_exceeded = true;
            self.usage[i].exceeded += 1;
            if !limit.count_only {
                *unpaid += exceeded;
            }
            if self.next_warning[i] <= now {
                self.next_warning[i] = now + WARNING_INTERVAL_MS;
                let effect = if limit.count_only { "counted but not delayed" } else { "delayed" };
                out.event(Event::Warning(format!(
                    "Session {:#x} from {} exceeds the rate limit \"{limit}\"; requests {effect} so far: {}",
                    request.session.0, request.remote, self.usage[i].exceeded
                )));
            }
        }
        is_exceeded
    }

    /// Charges a request to a bucket of `limit`, and returns whether it is within the limit. If not, it joins the
    /// queue, unless the limit only counts.
    fn charge_bucket(&mut self, key: BucketKey, limit: &RateLimit, debt: Debt) -> bool {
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

    /// Lets the queues pay what is due, and returns the connections whose requests are paid for, each with its delay
    /// in ms. Requests that no longer wait pay nothing.
    pub(crate) fn collect(&mut self, conns: &mut Slots<impl AsMut<Account>>, now: Millis) -> Vec<(LinkId, u64)> {
        let mut settled = Vec::new();
        while let Some((at, key)) = self.due.first().copied()
            && at <= now
        {
            self.due.pop_first();
            let bucket = self.buckets.get_mut(&key).expect("a bucket with a queue is kept");
            while let Some(debt) = bucket.queue.pop_front() {
                let waiting = debt.conn.account(conns).filter(|account| account.wait() == Some(Wait::Rate));
                let Some(account) = waiting else { continue };
                if !bucket.pay(1, now) {
                    bucket.queue.push_front(debt);
                    self.due.insert((bucket.next_payment(now + 1), key));
                    break;
                }
                if debt.operations > 1 {
                    bucket.queue.push_back(Debt { operations: debt.operations - 1, ..debt });
                    continue;
                }
                let delay_ms = (now - debt.since).unsigned_abs();
                self.usage[key.0].delay_ms += delay_ms;
                *account.unpaid_rates.as_mut().expect("a delayed request has been charged") -= 1;
                if account.is_paid() {
                    settled.push((debt.conn.link, delay_ms));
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

impl Account {
    /// Returns whether the next request has been charged to the rate limits.
    pub(crate) const fn is_charged(&self) -> bool {
        self.unpaid_rates.is_some()
    }

    /// Returns whether the next request has been charged, and no rate limit delays it.
    pub(crate) const fn is_paid(&self) -> bool {
        matches!(self.unpaid_rates, Some(0))
    }
}
