//! Limits on the requests that wait for the ensemble: the outstanding limit, in requests and in bytes, the limit on
//! multis, and the request throttler (docs/protocol/client.md 4, row -127; docs/limits.md).
//!
//! Reads are answered locally and do not count as in flight.

mod invariants;
mod orphans;

use alloc::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::config::{PeerConfig, RequestThrottle};
use crate::front::flow::Wait;
use crate::front::size::Size;
use crate::ids::{Millis, SessionId};
use crate::knob::Knobs;
use crate::mutant::plant;
use orphans::Orphan;

/// The clients of all servers together may have 1/N of a learner's send queue limit in flight. The rest of the queue is
/// headroom for a learner that is slower than the others.
const LEARNER_QUEUE_DIVISOR: usize = 4;
/// The in-flight byte budget is split among at most this many servers, so that each gets a usable share in a large
/// ensemble.
const MAX_BUDGET_SHARES: usize = 16;
/// The log is slow while its last fsync took at least this many ms.
const SLOW_FSYNC_MS: Millis = 500;
/// The size in bytes of the multis in flight at which further multis wait. All transactions of one fsync are applied
/// together, and every other write waits for them.
pub(super) const MAX_MULTI_BYTES: Size = Size { usual: 256 << 10, tiny: 128 };
/// A multi of at most this many bytes does not wait for other multis, unless its connection has requests pending.
const SMALL_MULTI_BYTES: Size = Size { usual: 4096, tiny: 64 };

/// The number and size of some requests in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Load {
    requests: usize,
    /// The size of the request bodies, in bytes.
    bytes: usize,
    /// The part of `bytes` that is in the multis of open connections.
    pub(super) multi_bytes: usize,
}

impl Load {
    /// Returns the load of one request with a body of `len` bytes.
    pub(crate) const fn of(len: usize, is_multi: bool) -> Self {
        Self { requests: 1, bytes: len, multi_bytes: if is_multi { len } else { 0 } }
    }

    const fn add(&mut self, more: Self) {
        self.requests += more.requests;
        self.bytes += more.bytes;
        self.multi_bytes += more.multi_bytes;
    }
}

/// Returns the in-flight byte count at which this server stops reading writes from its clients.
///
/// Every write in flight occupies the send queue of every learner. Without this limit, those queues would grow long on
/// a slow network and delay session and leadership messages.
fn max_bytes(cfg: &PeerConfig) -> usize {
    plant!(cfg.mutants, SlowNetworkCountsAsSlowLearner => return usize::MAX);
    let servers = cfg.ensemble.as_ref().map_or(1, |e| e.members.len().clamp(1, MAX_BUDGET_SHARES));
    (cfg.limits.learner_queue_bytes / LEARNER_QUEUE_DIVISOR / servers).max(1)
}

/// The requests of all connections that wait for the ensemble.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct InFlight {
    total: Load,
    max: Load,
    /// The writes whose connections have closed, by session and in request order. They are part of `total`.
    orphans: BTreeMap<SessionId, VecDeque<Orphan>>,
    is_log_slow: bool,
    /// The bytes of writes that have crossed the network and wait for a slow log. They do not count towards the limit,
    /// or each fsync would commit at most that limit, however much the disk could write.
    exempt_bytes: usize,
    knobs: Knobs,
}

impl InFlight {
    pub(super) fn new(cfg: &PeerConfig, knobs: Knobs) -> Self {
        let (voters, outstanding) = (cfg.ensemble.as_ref().map_or(1, |e| e.voters().count()), cfg.limits.outstanding);
        // globalOutstandingLimit is shared among the servers that submit (docs/protocol/client.md 12).
        let requests = if voters > 2 { (outstanding / (voters - 1)).max(1) } else { outstanding };
        let max = Load { requests, bytes: max_bytes(cfg), multi_bytes: MAX_MULTI_BYTES.get(knobs) };
        Self { max, knobs, ..Self::default() }
    }

    /// Follows a change of the memory limit.
    pub(crate) fn resize(&mut self, cfg: &PeerConfig) {
        self.max.bytes = max_bytes(cfg);
    }

    pub(crate) const fn requests(&self) -> usize {
        self.total.requests
    }

    pub(crate) const fn add(&mut self, load: Load) {
        self.total.add(load);
    }

    pub(crate) const fn remove(&mut self, load: Load) {
        self.total.requests -= load.requests;
        self.total.bytes -= load.bytes;
        self.total.multi_bytes -= load.multi_bytes;
    }

    /// Removes a write that has its result, and so no longer waits for the log either.
    pub(super) const fn finish_write(&mut self, load: Load) {
        self.remove(load);
        self.exempt_bytes = self.exempt_bytes.saturating_sub(load.bytes);
    }

    /// Returns whether the request throttler's limit is reached, which blocks new requests from all connections.
    pub(crate) const fn is_throttled(&self, throttle: &RequestThrottle) -> bool {
        throttle.max_requests > 0 && self.total.requests >= throttle.max_requests
    }

    pub(crate) const fn is_at_request_limit(&self) -> bool {
        self.total.requests >= self.max.requests
    }

    pub(crate) const fn is_at_byte_limit(&self) -> bool {
        self.total.bytes.saturating_sub(self.exempt_bytes) >= self.max.bytes
    }

    /// Returns whether the limits on requests and bytes, and the request throttler, allow another request.
    pub(super) fn has_room(&self, cfg: &PeerConfig) -> bool {
        let requests = self.total.requests;
        plant!(cfg.mutants, LastPlaceInFlightIsLost => let requests = requests + 1);
        requests < self.max.requests && !self.is_at_byte_limit() && !self.is_throttled(&cfg.limits.requests)
    }

    pub(super) const fn has_room_for_multis(&self) -> bool {
        self.total.multi_bytes < self.max.multi_bytes
    }

    /// Decides whether a multi of `len` bytes is submitted now.
    pub(crate) const fn admit_multi(&self, len: usize, has_pending: bool) -> Result<(), Wait> {
        let is_exempt = len <= SMALL_MULTI_BYTES.get(self.knobs) && !has_pending;
        if is_exempt || self.has_room_for_multis() { Ok(()) } else { Err(Wait::Multis) }
    }

    /// Records how long the last fsync of the log took, in ms.
    pub(crate) const fn note_fsync(&mut self, ms: Millis) {
        self.is_log_slow = ms >= SLOW_FSYNC_MS;
        self.exempt_bytes = 0;
    }

    /// Returns whether [`InFlight::exempt`] may let more writes in.
    pub(crate) const fn waits_for_slow_log(&self) -> bool {
        self.is_log_slow && self.is_at_byte_limit()
    }

    /// Exempts this many bytes of proposed writes from the limit on bytes.
    pub(crate) const fn exempt(&mut self, bytes: usize) {
        self.exempt_bytes = bytes;
    }
}
