//! Memoises the steps of Peers and disks.
//!
//! Each step is a pure function of the state and the input, and states of the ensemble mostly differ in one server, so
//! a step is computed once and then looked up. A Peer is hashed in full only when it is idle. Its intermediate states
//! are identified by the hash of the previous state and the input.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::hash::Hasher;
use std::rc::Rc;

use bytes::Bytes;
use quorate_core::error::DiskError;
use quorate_core::event::{Action, DiskOp, DiskReply, Input, LinkEvent, Outbox};
use quorate_core::ids::Now;
use quorate_core::peer::Peer;

use super::machine::number;
use crate::base::digest::Digest;
use crate::disk::SimDisk;

/// The maximum number of cache entries, of about 15 KiB each, after which the cache is cleared. A larger cache does not
/// help, because consecutively explored orders are similar.
const MAX_ENTRIES: usize = 50_000;

/// A deterministic, order-sensitive hasher.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StateHasher(Digest);

impl Default for StateHasher {
    fn default() -> Self {
        Self(Digest::new(0))
    }
}

impl Hasher for StateHasher {
    fn finish(&self) -> u64 {
        self.0.value()
    }
    fn write(&mut self, bytes: &[u8]) {
        self.0.bytes(bytes);
    }
    fn write_u8(&mut self, n: u8) {
        self.0.number(n.into());
    }
    fn write_u32(&mut self, n: u32) {
        self.0.number(n.into());
    }
    fn write_u64(&mut self, n: u64) {
        self.0.number(n);
    }
    fn write_i64(&mut self, n: i64) {
        self.0.number(n as u64);
    }
    fn write_usize(&mut self, n: usize) {
        self.0.number(n as u64);
    }
    fn write_isize(&mut self, n: isize) {
        self.0.number(n as u64);
    }
}

/// Hashes all fields of a value through its `Debug` output. This is slow.
fn digest_of(value: &dyn fmt::Debug) -> u64 {
    let mut text = String::with_capacity(16 * 1024);
    // Writing to a string cannot fail.
    let written = write!(text, "{value:?}");
    debug_assert!(written.is_ok());
    let mut mark = StateHasher::default();
    mark.write(text.as_bytes());
    mark.finish()
}

/// A Peer and the outbox that allocates its link ids and disk operation ids.
#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) peer: Peer,
    out: Outbox,
    /// The hash of this state. When idle, it covers the Peer (without its counters) and the outbox. Derived `Debug`
    /// output includes every field, and a tree is represented by its digest.
    pub(super) mark: u64,
    pub(super) rests: bool,
}

impl Process {
    /// Drains the outbox into a step.
    fn done(mut self) -> Step {
        let record = |action: &Action| {
            let bytes = match action {
                Action::Send { payload, .. } => Bytes::copy_from_slice(self.out.bytes_of(payload)),
                _ => Bytes::new(),
            };
            let mark = if let Action::Disk { op, .. } = action { digest_of(op) } else { 0 };
            RecordedAction { action: action.clone(), bytes, mark }
        };
        let actions = self.out.actions().iter().map(record).collect();
        self.out.clear();
        Step { process: Rc::new(self), actions }
    }
}

/// An action that a Peer has requested.
#[derive(Debug)]
pub(super) struct RecordedAction {
    pub(super) action: Action,
    /// The payload, if the action is a send.
    pub(super) bytes: Bytes,
    /// The hash of the operation, if the action is a disk operation.
    pub(super) mark: u64,
}

/// The state and actions that result from one input.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) process: Rc<Process>,
    pub(super) actions: Vec<RecordedAction>,
}

/// A disk and the hash of its contents.
#[derive(Clone, Debug)]
pub(super) struct Drive {
    pub(super) disk: SimDisk,
    pub(super) mark: u64,
}

impl Drive {
    pub(super) fn new(disk: SimDisk) -> Rc<Self> {
        let mut mark = StateHasher::default();
        disk.hash(&mut mark);
        Rc::new(Self { disk, mark: mark.finish() })
    }
}

/// The result of a disk operation and the hash of that result.
pub(super) type Outcome = (Result<DiskReply, DiskError>, u64);

/// The cache of steps. Each thread has its own, and it is valid for at most one planted bug. K27 cannot be cached: it
/// uses thread-wide state, so the Peer is no longer a function of its input.
#[derive(Debug)]
pub(super) struct Memo {
    /// The maximum number of entries. The default is [`MAX_ENTRIES`].
    pub(super) max_entries: usize,
    steps: BTreeMap<(u64, u64), Rc<Step>>,
    /// Idle processes, keyed by the hash of the steps that led to them. The next map keys them by the hash of their own
    /// state.
    rests: BTreeMap<u64, Rc<Process>>,
    own: BTreeMap<u64, Rc<Process>>,
    drives: BTreeMap<(u64, u64), (Rc<Drive>, Rc<Outcome>)>,
    cuts: BTreeMap<(u64, bool), Rc<Drive>>,
}

impl Default for Memo {
    fn default() -> Self {
        let (steps, rests, own) = Default::default();
        Self { max_entries: MAX_ENTRIES, steps, rests, own, drives: BTreeMap::new(), cuts: BTreeMap::new() }
    }
}

impl Memo {
    /// Clears the cache if it is over its limit.
    pub(super) fn evict_if_full(&mut self) {
        let size = [self.steps.len(), self.rests.len(), self.drives.len(), self.cuts.len()];
        if size.into_iter().sum::<usize>() > self.max_entries {
            *self = Self { max_entries: self.max_entries, ..Self::default() };
        }
    }

    /// Starts a server. The cache key is the time, the server number `n` and its incarnation.
    pub(super) fn start(&mut self, n: usize, incarnation: u32, now: Now, make: impl FnOnce() -> Peer) -> Rc<Step> {
        let mut key = StateHasher::default();
        key.write_i64(now.mono_ms);
        key.write_u32(incarnation);
        key.write_usize(n);
        let key = (0, key.finish());
        if let Some(step) = self.steps.get(&key) {
            return step.clone();
        }
        let mut process = Process { peer: make(), out: Outbox::new(), mark: chain(key), rests: false };
        process.peer.start(now, &mut process.out);
        let step = Rc::new(process.done());
        self.steps.insert(key, step.clone());
        step
    }

    /// Feeds an input to a process.
    pub(super) fn step(&mut self, process: &Process, now: Now, hashed_input: (Input<'_>, u64)) -> Rc<Step> {
        let (input, mark) = hashed_input;
        let key = (process.mark, hash_input(now, &input, mark));
        if let Some(step) = self.steps.get(&key) {
            return step.clone();
        }
        let mut next = Process { mark: chain(key), rests: false, ..process.clone() };
        next.peer.step(now, input, &mut next.out);
        let step = Rc::new(next.done());
        self.steps.insert(key, step.clone());
        step
    }

    /// Returns the canonical instance of an idle process, which all equal processes share.
    pub(super) fn rest(&mut self, process: &Process) -> Rc<Process> {
        if let Some(at_rest) = self.rests.get(&process.mark) {
            return at_rest.clone();
        }
        let mut counted = process.peer.clone();
        counted.reset_counters();
        let mark = digest_of(&(&counted, &process.out));
        let own = self.own.entry(mark).or_insert_with(|| Rc::new(Process { mark, rests: true, ..process.clone() }));
        let at_rest = own.clone();
        self.rests.insert(process.mark, at_rest.clone());
        at_rest
    }

    /// Executes a disk operation whose hash is `mark`.
    pub(super) fn execute(&mut self, drive: &Drive, op: &DiskOp, mark: u64) -> (Rc<Drive>, Rc<Outcome>) {
        let done = self.drives.entry((drive.mark, mark)).or_insert_with(|| {
            let mut disk = drive.disk.clone();
            let result = disk.execute(op);
            let mark = digest_of(&result);
            (Drive::new(disk), Rc::new((result, mark)))
        });
        done.clone()
    }

    /// Returns the state of a disk after a power loss.
    pub(super) fn power_cut(&mut self, drive: &Drive, keep: bool) -> Rc<Drive> {
        let left = self.cuts.entry((drive.mark, keep)).or_insert_with(|| {
            let mut disk = drive.disk.clone();
            disk.power_cut_whole(keep);
            Drive::new(disk)
        });
        left.clone()
    }
}

/// Combines the hashes of a state and an input into the hash of the next state.
fn chain((from, input): (u64, u64)) -> u64 {
    let mut mark = StateHasher::default();
    mark.write_u64(from);
    mark.write_u64(input);
    mark.finish()
}

/// Hashes an input. `outcome` is the hash of the result if the input completes a disk operation.
fn hash_input(now: Now, input: &Input<'_>, outcome: u64) -> u64 {
    let mut mark = StateHasher::default();
    mark.write_i64(now.mono_ms);
    match input {
        Input::Tick => mark.write_u8(0),
        Input::Link { link, event } => {
            mark.write_u8(1);
            mark.write_u64(link.0);
            match event {
                LinkEvent::Opened { port, remote } => {
                    mark.write_usize(3 + number(*port));
                    mark.write_u64(digest_of(remote));
                }
                LinkEvent::Bytes(bytes) => {
                    mark.write_u8(0);
                    mark.write(bytes);
                }
                LinkEvent::Proved { scheme, id } => {
                    mark.write_u8(7);
                    mark.write_u64(digest_of(&(scheme, id)));
                }
                LinkEvent::Closed => mark.write_u8(1),
                LinkEvent::Drained(n) => {
                    mark.write_u8(2);
                    mark.write_usize(*n);
                }
            }
        }
        Input::Disk { ticket, .. } => {
            mark.write_u8(2);
            mark.write_u64(ticket.0);
            mark.write_u64(outcome);
        }
        Input::Admin(command) => mark.write_u64(digest_of(command)),
        Input::Login { link, answer } => {
            mark.write_u8(3);
            mark.write_u64(link.0);
            mark.write_u64(digest_of(answer));
        }
    }
    mark.finish()
}
