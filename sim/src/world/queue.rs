//! The simulator's event queue, ordered by time and then by the order of scheduling.

use crate::base::time::Micros;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BinaryHeap};

use crate::world::network::ConnId;

/// A scheduled event. Events are never cancelled; each carries enough data to detect that it is stale.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SimEvent {
    /// A server's timer fires.
    Wake { node: u32, incarnation: u32 },
    /// A server's process starts.
    Boot { node: u32, incarnation: u32 },
    /// A paused server resumes.
    Resume { node: u32, incarnation: u32 },
    /// The operation at the head of a disk lane completes.
    Disk { node: u32, incarnation: u32, lane: u8 },
    /// A server receives the result of an authentication step.
    Auth { node: u32, incarnation: u32 },
    /// A server receives an admin command to shut down or to transfer leadership.
    Command { node: u32, incarnation: u32, stop: bool },
    /// A server is notified that bytes it sent have drained.
    Drain { host: u32, incarnation: u32 },
    /// A connection request arrives.
    Syn(ConnId),
    /// A connection request times out, or finds no machine.
    Refuse(ConnId),
    /// A machine refuses a connection request, because nothing listens.
    Reset(ConnId),
    /// A process is notified that a half-open connection has closed. The value is an index into the world's list of
    /// lost ends.
    Lost(u32),
    /// The initiator of an external connection closes it.
    Gone(ConnId),
    /// The handshake, data or FIN arrives in one direction of a connection.
    Deliver { conn: ConnId, dir: u8 },
    /// A client's bytes arrive at a server that has paused reading.
    Announce(ConnId),
    /// A client's timer fires.
    Client { client: u32, turn: u32 },
    /// A fault generator produces its next fault.
    Generate(u32),
    /// An explicit fault is injected.
    Inject(u32),
    /// A fault's hold time ends.
    Release(u32),
    /// A torn write has waited long enough for a write.
    TearOverdue(u32),
    /// A fault schedule runs its next stage.
    Stage(u32),
    /// A server outside the healed quorum becomes reachable or unreachable. A server inside it is restarted.
    Flap { node: u32, on: bool },
    /// An explicit client operation is due.
    Operation(u32),
    /// The operator who scales the ensemble looks at the servers.
    Scale,
    /// An operator polls a server.
    Poll,
    /// An operator runs `quorate members force`.
    ForceMembers,
    /// The fault period ends.
    Heal,
    /// The periodic liveness check runs.
    CheckLiveness,
}

/// A scheduled event with its sort key: the time in the upper 64 bits and a sequence number in the lower 64.
#[derive(Clone, Copy, Debug)]
struct Entry {
    key: u128,
    plan: SimEvent,
}

impl Ord for Entry {
    /// Reverses the order, so that the earliest event is the greatest.
    fn cmp(&self, other: &Self) -> Ordering {
        other.key.cmp(&self.key)
    }
}
impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}
impl Eq for Entry {}

/// The base-2 logarithm of a bucket's width in µs, for small ensembles.
const BUCKET_BITS: u32 = 14;
/// The lower limit on the bucket width's logarithm. A thousand servers schedule millions of events per second, and the
/// current bucket should fit in the CPU cache.
const BUCKET_BITS_MIN: u32 = 7;
/// The ensemble size above which buckets get narrower.
const SMALL_ENSEMBLE: usize = 8;
/// The maximum number of empty buckets kept for reuse.
const SPARE_MAX: usize = 64;
/// A sort key flag that puts ordinary events after the high-priority events of the same microsecond.
const NORMAL_PRIORITY: u64 = 1 << 63;

/// A priority queue of events, divided into time buckets.
///
/// A thousand servers have about a million pending events, so only the nearest ones are kept sorted. A bucket is sorted
/// when it becomes current, and events added to it after that go into a separate heap.
#[derive(Debug)]
pub(crate) struct Queue {
    /// The remaining events of the current bucket, with the earliest at the end.
    open: Vec<Entry>,
    /// Events scheduled for the current bucket, or an earlier one, after the bucket was sorted.
    late: BinaryHeap<Entry>,
    bucket: u64,
    bits: u32,
    later: BTreeMap<u64, Vec<Entry>>,
    spare: Vec<Vec<Entry>>,
    seq: u64,
}

impl Queue {
    /// Creates an empty queue. The number of servers affects the bucket width but not the order of events.
    pub(crate) fn new(servers: usize) -> Self {
        let bits =
            BUCKET_BITS.saturating_sub((servers / SMALL_ENSEMBLE).checked_ilog2().unwrap_or(0)).max(BUCKET_BITS_MIN);
        Self {
            open: Vec::new(),
            late: BinaryHeap::new(),
            bucket: 0,
            bits,
            later: BTreeMap::new(),
            spare: Vec::new(),
            seq: 0,
        }
    }
    /// Schedules an event at the virtual time `at`.
    pub(crate) fn push(&mut self, at: Micros, plan: SimEvent) {
        self.put(at, NORMAL_PRIORITY, plan);
    }
    /// Schedules an event before all ordinary events of the same microsecond. Faults use this so that they run in the
    /// same order whether they were generated or read from a list, although they are scheduled at different times.
    pub(crate) fn push_first(&mut self, at: Micros, plan: SimEvent) {
        self.put(at, 0, plan);
    }
    fn put(&mut self, at: Micros, class: u64, plan: SimEvent) {
        self.seq += 1;
        let entry = Entry { key: u128::from(at) << 64 | u128::from(class | self.seq), plan };
        let bucket = at >> self.bits;
        if bucket <= self.bucket {
            self.late.push(entry);
        } else {
            let spare = &mut self.spare;
            self.later.entry(bucket).or_insert_with(|| spare.pop().unwrap_or_default()).push(entry);
        }
    }
    /// Removes and returns the earliest event with its time.
    pub(crate) fn pop(&mut self) -> Option<(Micros, SimEvent)> {
        self.fill();
        let entry = if self.late.peek() > self.open.last() { self.late.pop() } else { self.open.pop() };
        entry.map(|entry| ((entry.key >> 64) as Micros, entry.plan))
    }
    /// Returns the time of the earliest event.
    pub(crate) fn next_at(&mut self) -> Option<Micros> {
        self.fill();
        self.late.peek().max(self.open.last()).map(|entry| (entry.key >> 64) as Micros)
    }
    fn fill(&mut self) {
        if !self.open.is_empty() || !self.late.is_empty() {
            return;
        }
        let Some((bucket, mut entries)) = self.later.pop_first() else { return };
        self.bucket = bucket;
        entries.sort_unstable();
        let emptied = std::mem::replace(&mut self.open, entries);
        if self.spare.len() < SPARE_MAX && emptied.capacity() <= 1024 {
            self.spare.push(emptied);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_by_time_then_by_insertion() {
        let mut q = Queue::new(5);
        q.push(5, SimEvent::CheckLiveness);
        q.push(3, SimEvent::Generate(9));
        q.push(3, SimEvent::Generate(1));
        let order: Vec<_> = std::iter::from_fn(|| q.pop()).collect();
        assert_eq!(order, [(3, SimEvent::Generate(9)), (3, SimEvent::Generate(1)), (5, SimEvent::CheckLiveness)]);
    }

    #[test]
    fn buckets_do_not_change_the_order() {
        [5, 100, 5_000].into_iter().for_each(keeps_order);
    }

    fn keeps_order(servers: usize) {
        let mut q = Queue::new(servers);
        let mut model: Vec<(Micros, bool, u32)> = Vec::new();
        let (mut x, mut now) = (7_u64, 0);
        for n in 0..20_000_u32 {
            x = x.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            if x >> 63 == 0 || model.is_empty() {
                let at = now + ((x >> 40) % 30_000) * ((x >> 20) % 2);
                let before = (x >> 30) % 8 == 0;
                if before {
                    q.push_first(at, SimEvent::Inject(n));
                } else {
                    q.push(at, SimEvent::Inject(n));
                }
                model.push((at, !before, n));
            } else {
                let first = model.iter().min().copied().unwrap();
                model.retain(|m| *m != first);
                assert_eq!(q.pop(), Some((first.0, SimEvent::Inject(first.2))));
                now = first.0;
            }
            // Peeking can open a bucket early, so later pushes may fall before that bucket.
            if (x >> 33) % 4 == 0 {
                assert_eq!(q.next_at(), model.iter().min().map(|m| m.0));
            }
        }
    }
}
