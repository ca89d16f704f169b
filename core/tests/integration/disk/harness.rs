//! A test driver for `Disk`. It executes disk operations one at a time and collects the recovered data and the events.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::config::{Configuration, Ensemble, PeerConfig};
use quorate_core::disk::{Disk, DiskEvent, Recovered, RecoverySink};
use quorate_core::error::DiskError;
use quorate_core::event::{Action, DiskOp, Halt, Lane, Outbox};
use quorate_core::ids::{DiskOpId, Now, SessionId, Zxid};
use quorate_core::jute::Put;
use quorate_core::tree::{Applied, DataTree};
use quorate_core::wire::records::{Acl, StatPersisted};
use quorate_core::wire::snapshot::SnapSink;
use quorate_core::wire::txn::{Txn, TxnHeader, decode_record, encode_record};

use crate::disk::store::Store;

/// The data that recovery has loaded.
#[derive(Debug)]
pub(crate) struct Memory {
    pub(crate) tree: DataTree,
    pub(crate) base: Zxid,
    pub(crate) records: Vec<(Zxid, Bytes)>,
}

impl Default for Memory {
    fn default() -> Self {
        Self { tree: DataTree::new(1, true), base: Zxid::ZERO, records: Vec::new() }
    }
}

impl Memory {
    /// Applies the records that follow the snapshot. Returns the number of tree digest mismatches.
    pub(crate) fn replay(&mut self) -> usize {
        let mut applied = Applied::default();
        let mut mismatches = 0;
        for (_, payload) in &self.records {
            let (header, txn, digest) = decode_record(payload).expect("the record was validated when it was read");
            self.tree.apply(&header, &txn, &mut applied);
            mismatches += usize::from(digest.is_some_and(|d| d.digest != self.tree.digest()));
        }
        mismatches
    }
}

impl SnapSink for Memory {
    fn session(&mut self, id: SessionId, timeout: i32) -> Result<(), &'static str> {
        self.tree.session(id, timeout)
    }
    fn acl(&mut self, id: i64, acl: Vec<Acl<'_>>) -> Result<(), &'static str> {
        self.tree.acl(id, acl)
    }
    fn node(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: &StatPersisted) -> Result<(), &'static str> {
        SnapSink::node(&mut self.tree, path, data, acl, stat)
    }
}

impl RecoverySink for Memory {
    fn begin_snapshot(&mut self, zxid: Zxid) {
        self.tree.begin_load();
        self.base = zxid;
        self.records.clear();
    }
    fn end_snapshot(&mut self, zxid: Zxid, digest: Option<u64>) -> u64 {
        self.tree.finish_load(zxid, digest == Some(self.tree.digest()));
        self.tree.digest()
    }
    fn begin_empty(&mut self) {
        self.tree.clear();
        self.base = Zxid::ZERO;
        self.records.clear();
    }
    fn record(&mut self, zxid: Zxid, payload: Bytes) -> Result<(), String> {
        decode_record(&payload).map_err(|e| e.to_string())?;
        let last = self.records.last().map_or(self.base, |r| r.0);
        assert!(zxid > last, "records must be in ascending order after the snapshot");
        self.records.push((zxid, payload));
        Ok(())
    }
}

/// The error for a simulated power loss or crash.
#[derive(Debug)]
pub(crate) struct PowerLoss;

#[derive(Debug)]
pub(crate) struct Rig {
    pub(crate) disk: Disk,
    pub(crate) store: Store,
    pub(crate) memory: Memory,
    pub(crate) events: Vec<DiskEvent>,
    out: Outbox,
    queue: VecDeque<(Lane, DiskOpId, DiskOp)>,
    pub(crate) now: Now,
    /// The number of operations executed so far. The power fails when it reaches `budget`.
    pub(crate) done: usize,
    pub(crate) budget: usize,
    /// The number of an fsync operation that fails and loses its data. The process then crashes.
    pub(crate) failing_fsync: Option<usize>,
    /// Returns the error to inject for an operation, if any.
    pub(crate) fail: Option<fn(&DiskOp) -> Option<DiskError>>,
    /// Whether the bulk lane has priority over the log lane, instead of the reverse.
    pub(crate) bulk_first: bool,
    /// Every executed operation, in order.
    pub(crate) ops: Vec<DiskOp>,
}

impl Rig {
    pub(crate) fn new(cfg: &PeerConfig, store: Store) -> Self {
        Self {
            disk: Disk::new(cfg),
            store,
            memory: Memory::default(),
            events: Vec::new(),
            out: Outbox::new(),
            queue: VecDeque::new(),
            now: Now { mono_ms: 1, wall_ms: 1 },
            done: 0,
            budget: usize::MAX,
            failing_fsync: None,
            fail: None,
            bulk_first: false,
            ops: Vec::new(),
        }
    }

    /// Calls `f` on the disk, flushes it, and queues the operations that it issues.
    pub(crate) fn call<R>(&mut self, f: impl FnOnce(&mut Disk, &mut Outbox) -> R) -> R {
        let r = f(&mut self.disk, &mut self.out);
        self.disk.flush(self.now, &mut self.out);
        for action in self.out.actions() {
            if let Action::Disk { lane, ticket, op } = action {
                self.queue.push_back((*lane, *ticket, op.clone()));
            }
        }
        self.out.clear();
        r
    }

    /// Executes one operation. Returns `Ok(false)` if none is queued.
    pub(crate) fn step(&mut self) -> Result<bool, PowerLoss> {
        let wanted = if self.bulk_first { Lane::Bulk } else { Lane::Log };
        let at = self.queue.iter().position(|(lane, ..)| *lane == wanted).unwrap_or(0);
        if self.queue.is_empty() {
            return Ok(false);
        }
        if self.done == self.budget {
            return Err(PowerLoss);
        }
        let (_, ticket, op) = self.queue.remove(at).expect("the queue is not empty");
        if self.failing_fsync == Some(self.done)
            && let DiskOp::Fsync(name) = &op
        {
            self.store.fail_fsync(name);
            return Err(PowerLoss);
        }
        self.done += 1;
        let result = match self.fail.and_then(|f| f(&op)) {
            Some(e) => Err(e),
            None => self.store.execute(&op),
        };
        self.ops.push(op);
        let mut events = std::mem::take(&mut self.events);
        let mut memory = std::mem::take(&mut self.memory);
        let now = self.now;
        self.call(|disk, out| disk.on_disk(now, ticket, result, &mut memory, out, &mut events));
        self.memory = memory;
        self.events = events;
        assert!(self.disk.durable() <= self.disk.last_logged());
        Ok(true)
    }

    /// Executes operations until none remain.
    pub(crate) fn settle(&mut self) -> Result<(), PowerLoss> {
        while self.step()? {}
        Ok(())
    }

    /// Creates a rig and runs recovery to completion.
    pub(crate) fn recover(cfg: &PeerConfig, store: Store) -> Self {
        let mut rig = Self::new(cfg, store);
        rig.call(Disk::start);
        rig.settle().expect("no power loss is scheduled");
        rig
    }

    pub(crate) fn recovered(&self) -> Recovered {
        let found = self.events.iter().find_map(|e| match e {
            DiskEvent::Recovered(r) => Some(*r),
            _ => None,
        });
        found.unwrap_or_else(|| panic!("not recovered: {:?}", self.events))
    }

    pub(crate) fn count(&self, what: impl Fn(&DiskEvent) -> bool) -> usize {
        self.events.iter().filter(|e| what(e)).count()
    }

    pub(crate) fn append(&mut self, zxids: &[Zxid]) {
        let zxids = zxids.to_vec();
        self.call(|disk, _| zxids.iter().for_each(|z| disk.append(*z, payload(*z))));
    }

    /// Starts and finishes a local snapshot at `zxid`.
    pub(crate) fn snapshot(&mut self, zxid: Zxid) {
        self.call(|disk, out| {
            disk.snapshot_begin(zxid, 0, out);
            disk.snapshot_bytes(body(zxid), out);
            disk.snapshot_finish(out);
        });
    }

    pub(crate) fn incoming(&mut self, zxid: Zxid) {
        self.call(|disk, out| {
            disk.incoming_begin(zxid, out);
            disk.incoming_bytes(body(zxid), out);
            disk.incoming_finish(Some(0), out);
        });
    }
}

pub(crate) fn z(epoch: i64, counter: u32) -> Zxid {
    Zxid::new(epoch, counter)
}

/// Returns a transaction whose contents are derived from `zxid`.
pub(crate) fn payload(zxid: Zxid) -> Bytes {
    let header = TxnHeader { session: SessionId(1), cxid: 1, zxid, time: zxid.0, kind: 5 };
    let data = zxid.0.to_be_bytes().repeat(1 + zxid.counter() as usize % 7);
    let mut out = Vec::new();
    encode_record(&header, &Txn::SetData { path: "/a".into(), data: Some(&data), version: 1 }, None, &mut out);
    out.into()
}

/// Returns the body of a snapshot with the root and one znode whose data is `zxid`.
pub(crate) fn body(zxid: Zxid) -> Bytes {
    let mut out = Vec::new();
    out.put_i32(0);
    out.put_i32(0);
    for (path, data) in [("", &[][..]), ("/a", &zxid.0.to_be_bytes()[..])] {
        out.put_string(path);
        out.put_buffer(Some(data));
        out.put_i64(-1);
        StatPersisted::default().encode(&mut out);
    }
    out.put_string("/");
    out.into()
}

/// Returns the configuration of an ensemble member with small preallocation and small chunks.
pub(crate) fn config() -> PeerConfig {
    let mut cfg = PeerConfig { ensemble: Some(Configuration::new(Ensemble::default())), ..PeerConfig::default() };
    cfg.storage.prealloc_bytes = 2000;
    cfg.storage.chunk_bytes = 300;
    cfg
}

pub(crate) fn standalone() -> PeerConfig {
    PeerConfig { ensemble: None, ..config() }
}

/// Returns a server with `snapshot.0`, epoch 1 and `counters` logged transactions.
pub(crate) fn with_history(cfg: &PeerConfig, counters: u32) -> Rig {
    let mut rig = Rig::recover(cfg, Store::default());
    rig.snapshot(z(0, 0));
    rig.call(|d, out| d.write_accepted(1, out));
    rig.settle().expect("no power loss is scheduled");
    rig.call(|d, out| d.write_current(1, out));
    rig.settle().expect("no power loss is scheduled");
    for c in 1..=counters {
        rig.append(&[z(1, c)]);
        rig.settle().expect("no power loss is scheduled");
    }
    rig.events.clear();
    rig.ops.clear();
    rig
}

/// Returns the fatal error that the disk reported, if any.
/// Returns what a standalone server says while it waits for its files.
pub(crate) fn obstacle(rig: &Rig) -> &str {
    assert_eq!(rig.count(|e| matches!(e, DiskEvent::Recovered(_) | DiskEvent::Fatal(_))), 0, "{:?}", rig.events);
    rig.events.iter().find_map(|e| if let DiskEvent::Error(text) = e { Some(text) } else { None }).expect("an error")
}

pub(crate) fn fatal(rig: &Rig) -> Option<Halt> {
    rig.events.iter().find_map(|e| if let DiskEvent::Fatal(h) = e { Some(h.clone()) } else { None })
}
