//! Applies the configured rate limits (docs/overload.md).
//!
//! Each bucket stores the time at which its operations so far will have been paid for. A request runs once that is less
//! than a second away, and its own operations delay only later requests, so connections take turns.
//!
//! No reply may overtake another, so a delayed client hears nothing. A delay is therefore cut short before the client
//! would give up its connection.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use crate::config::{PeerConfig, RateLimit};
use crate::event::{Event, Outbox};
use crate::front::flow::Account;
use crate::ids::{LinkId, Millis, SessionId};
use crate::request::read::paths;
use crate::tree::acl;
use crate::wire::records::Id;

const NANOS_PER_MS: i64 = 1_000_000;
const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// A request is delayed for at most 1/N of its session's timeout. Clients ping after a third, and leave after two.
const TIMEOUT_DIVISOR: Millis = 4;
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
    pub(crate) timeout: Millis,
    pub(crate) remote: SocketAddr,
    pub(crate) ids: &'a [Id<'static>],
}

/// What the rate limits do with a request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Delay {
    pub(crate) is_exceeded: bool,
    pub(crate) ms: Millis,
    /// Whether a limit would need a longer delay than the client can bear.
    pub(crate) is_cut_short: bool,
}

/// The state of all rate limits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Rates {
    /// When each bucket is paid for, in ns of the monotonic clock, by the index of its limit and a hash of its owner.
    buckets: BTreeMap<(usize, u64), i64>,
    /// The number of buckets at which the idle ones are removed.
    prune_at: usize,
    usage: Vec<RateLimitUsage>,
    /// The earliest time for the next warning about each limit, in ms of the monotonic clock.
    next_warning: Vec<Millis>,
    /// The connections whose requests are delayed, by the end of the delay.
    due: BTreeSet<(Millis, LinkId)>,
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

    pub(super) fn delays(&self, link: LinkId) -> bool {
        self.due.iter().any(|(_, delayed)| *delayed == link)
    }

    /// Removes and returns a connection whose delay is over.
    pub(crate) fn pop_due(&mut self, now: Millis) -> Option<LinkId> {
        self.next_deadline().filter(|at| *at <= now)?;
        self.due.pop_first().map(|(_, link)| link)
    }

    /// Returns the counters of each limit, in the order of the configuration.
    pub(crate) fn usage(&self) -> &[RateLimitUsage] {
        &self.usage
    }

    /// Charges a connection's next request to the limits that match it.
    pub(crate) fn charge(
        &mut self,
        account: &mut Account,
        request: &RatedRequest<'_>,
        now: Millis,
        cfg: &PeerConfig,
        out: &mut Outbox,
    ) -> Delay {
        let (mut delay, longest) = (Delay::default(), request.timeout / TIMEOUT_DIVISOR);
        account.is_charged = true;
        if acl::is_super(request.ids) {
            return delay;
        }
        for (i, limit) in cfg.limits.fairness.rate_limits.iter().enumerate() {
            let (mut counted, mut needed) = (None, 0);
            let ids = request.ids.iter().map(|id| (id.scheme(), id.id()));
            limit.for_each_owner(request.remote.ip().to_canonical(), ids, |owner| {
                let operations =
                    *counted.get_or_insert_with(|| limit.count(request.is_write, paths(request.code, request.body)));
                if operations > 0 {
                    needed = needed.max(self.pay((i, owner_hash(owner, cfg.seed)), limit, operations, now, cfg));
                }
            });
            if needed == 0 {
                continue;
            }
            let ms = if limit.count_only { 0 } else { needed.min(longest) };
            let is_cut_short = delay.is_cut_short || (!limit.count_only && needed > longest);
            delay = Delay { is_exceeded: true, ms: delay.ms.max(ms), is_cut_short };
            self.usage[i].exceeded += 1;
            self.usage[i].delay_ms += ms.unsigned_abs();
            if self.next_warning[i] <= now {
                self.next_warning[i] = now + WARNING_INTERVAL_MS;
                let effect = if limit.count_only { "counted but not delayed" } else { "delayed" };
                out.event(Event::Warning(format!(
                    "Session {:#x} from {} exceeds the rate limit \"{limit}\"; requests {effect} so far: {}",
                    request.session.0, request.remote, self.usage[i].exceeded
                )));
            }
        }
        self.due.extend((delay.ms > 0).then_some((now + delay.ms, account.id.link)));
        delay
    }

    /// Adds operations to a bucket of `limit`, and returns for how many ms the first of them is too early.
    fn pay(
        &mut self,
        key: (usize, u64),
        limit: &RateLimit,
        operations: usize,
        now: Millis,
        cfg: &PeerConfig,
    ) -> Millis {
        let (now, cost) = (now.saturating_mul(NANOS_PER_MS), NANOS_PER_SECOND / i64::from(limit.per_second.max(1)));
        if self.buckets.len() >= self.prune_at {
            self.buckets.retain(|_, paid_at| *paid_at > now);
            self.prune_at = MIN_BUCKETS.max(2 * self.buckets.len());
        }
        let paid_at = self.buckets.entry(key).or_insert(now);
        let debt = (*paid_at - now).max(0);
        let early = (debt + cost - NANOS_PER_SECOND).max(0);
        if early == 0 || !limit.count_only {
            // A debt beyond the longest delay would slow no request further, and only outlast the load.
            let most =
                NANOS_PER_SECOND + cfg.timing.max_session_ms.min(i32::MAX.into()) / TIMEOUT_DIVISOR * NANOS_PER_MS;
            *paid_at = now + (debt + cost * operations as i64).min(most);
        }
        (early + NANOS_PER_MS - 1) / NANOS_PER_MS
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
        self.is_charged
    }
}
