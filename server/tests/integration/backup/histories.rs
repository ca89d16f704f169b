//! Takes backups of random histories with the command's own loop. Every run that succeeds must restore.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fs;

use bytes::Bytes;
use quickcheck::{Arbitrary as _, Gen};
use quorate_core::backup::{
    Checksum, Contents, Download, Error, Event, Failure, Files, Frame, Job, MANIFEST, Request, Restorer, Settings,
    Snapshot, SnapshotRequest, Status, Store,
};
use quorate_core::config::TtlForms;
use quorate_core::ids::{Millis, Now, Position, SessionId, Zxid};
use quorate_core::tree::{Applied, DataTree};
use quorate_core::wire::records::{Acl, op, perm};
use quorate_core::wire::snapshot::FileEncoder;
use quorate_core::wire::txn::{CreateMode, Txn, TxnHeader, decode_record, encode_record};
use quorate_core::wire::txnlog::{PAYLOAD_MAX, Record, ScanResult, Scanner};
use serde_json::json;

/// The data directories of ZooKeeper whose logs begin with the first transaction.
const ZOOKEEPER: [&str; 5] =
    ["v380-standalone", "v395-standalone", "v395-digest-disabled", "v395-container-ttl-expiry", "v395-quorum-reconfig"];
const SEEDS: u64 = 120;
const RUNS: usize = 6;

struct Random(Gen);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        let choices = Vec::from_iter(0..limit);
        *self.0.choose(&choices).unwrap()
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }
}

#[derive(Default)]
struct Memory {
    files: RefCell<BTreeMap<String, Vec<u8>>>,
    is_directory: bool,
}

impl Store for Memory {
    fn is_directory(&self) -> bool {
        self.is_directory
    }

    fn read(&self, name: &str, offset: u64, length: u64, each: &mut dyn FnMut(&[u8])) -> Result<(), Error> {
        let files = self.files.borrow();
        let rest = &files.get(name).ok_or_else(Error::missing)?[offset as usize..];
        each(&rest[..length.min(rest.len() as u64) as usize]);
        Ok(())
    }

    fn list(&self) -> Result<Vec<(String, u64)>, Error> {
        Ok(self.files.borrow().iter().map(|(name, bytes)| (name.clone(), bytes.len() as u64)).collect())
    }

    fn put(&self, name: &str, bytes: &[u8], _: usize) -> Result<(), Error> {
        self.files.borrow_mut().insert(name.to_owned(), bytes.to_vec());
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.files.borrow_mut().remove(name);
        Ok(())
    }

    fn manifest(&self) -> Result<Option<(Vec<u8>, String)>, Error> {
        Ok(self.files.borrow().get(MANIFEST).map(|bytes| (bytes.clone(), String::new())))
    }

    fn replace_manifest(&self, bytes: &[u8], _: Option<&str>) -> Result<Option<String>, Error> {
        self.put(MANIFEST, bytes, 0).map(|()| Some(String::new()))
    }
}

fn zookeeper_log(name: &str) -> VecDeque<Record> {
    let dir = format!("{}/../core/tests/vectors/storage/{name}/version-2", env!("CARGO_MANIFEST_DIR"));
    let mut records = BTreeMap::new();
    for file in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        if file.file_name().to_string_lossy().starts_with("log.") {
            let mut scanner = Scanner::new(PAYLOAD_MAX);
            scanner.feed(fs::read(file.path()).unwrap().into());
            while let ScanResult::Record { record, .. } = scanner.next(true) {
                records.insert(record.zxid, record);
            }
        }
    }
    records.into_values().collect()
}

/// A server whose tree is always right, and whose log may not lead to it.
struct Server {
    tree: DataTree,
    log: Vec<Record>,
    /// The transactions from ZooKeeper that come before any random one.
    recorded: VecDeque<Record>,
    /// The last transaction of each epoch.
    ends: Vec<Position>,
    /// The tree digest after each transaction.
    digests: BTreeMap<Zxid, u64>,
    has_digests: bool,
    /// Whether its tree now differs from the one that the log leads to, without any transaction since.
    has_unlogged_change: bool,
    time: Millis,
}

impl Server {
    fn new(random: &mut Random) -> Self {
        let recorded = ZOOKEEPER.get(random.below(2 * ZOOKEEPER.len())).map(|name| zookeeper_log(name));
        let tree = DataTree::new(0, TtlForms::Extended);
        Self {
            digests: [(Zxid::ZERO, tree.digest())].into(),
            tree,
            log: Vec::new(),
            recorded: recorded.unwrap_or_default(),
            ends: Vec::new(),
            has_digests: !random.one_in(3),
            has_unlogged_change: false,
            time: 0,
        }
    }

    fn header(&self, zxid: Zxid, kind: i32) -> TxnHeader {
        TxnHeader { session: SessionId(1), cxid: 0, zxid, time: self.time, kind }
    }

    fn create(path: &str) -> Txn<'_> {
        let (acl, mode) = (vec![Acl::world(perm::ALL)], CreateMode::Plain { ephemeral: false });
        Txn::Create { path: path.into(), data: None, acl, mode, parent_cversion: -1 }
    }

    fn random_record(&mut self, random: &mut Random) -> Record {
        let last = self.tree.last_zxid();
        let zxid = if random.one_in(15) { Zxid::new(last.epoch() + 1, 1) } else { last.next() };
        let (path, data) = (format!("/random-{}", random.below(6)), [u8::arbitrary(&mut random.0)]);
        let (kind, txn) = match self.tree.node(&path).map(|node| node.stat().version + 1) {
            None => (op::CREATE, Self::create(&path)),
            Some(_) if random.one_in(4) => (op::DELETE, Txn::Delete { path: path.as_str().into() }),
            Some(version) => (op::SET_DATA, Txn::SetData { path: path.as_str().into(), data: Some(&data), version }),
        };
        let (header, mut payload) = (self.header(zxid, kind), Vec::new());
        self.tree.apply(&header, &txn, &mut Applied::default());
        encode_record(&header, &txn, self.has_digests.then(|| self.tree.digest()), &mut payload);
        Record { zxid, payload: payload.into() }
    }

    /// Commits a transaction. Its record gets a wrong digest if `is_wrong`, as ZooKeeper's does for some multis.
    fn write(&mut self, random: &mut Random, is_wrong: bool) {
        let recorded = self.recorded.pop_front();
        recorded.iter().for_each(|record| _ = self.tree.replay(&record.payload, &mut Applied::default()).unwrap());
        let Record { zxid, payload } = recorded.unwrap_or_else(|| self.random_record(random));
        let mut payload = payload.to_vec();
        if is_wrong && decode_record(&payload).unwrap().2.is_some() {
            *payload.last_mut().unwrap() ^= 1;
        }
        let mut header = flate2::Crc::new();
        header.update(&payload[..28]);
        let earlier = self.ends.pop_if(|end| end.zxid.epoch() == zxid.epoch());
        self.ends.push(Position { zxid, origin: earlier.map_or(Some(header.sum()), |end| end.origin) });
        self.digests.insert(zxid, self.tree.digest());
        self.log.push(Record { zxid, payload: Bytes::from(payload) });
        self.has_unlogged_change = false;
    }

    /// Lets time pass without a backup. The tree may change outside the log, as when its snapshot is replaced.
    fn go_on(&mut self, random: &mut Random) {
        if self.recorded.is_empty() && !self.log.is_empty() && random.one_in(5) {
            let (zxid, path) = (self.tree.last_zxid(), format!("/unlogged-{}", self.log.len()));
            self.tree.apply(&self.header(zxid, op::CREATE), &Self::create(&path), &mut Applied::default());
            self.has_unlogged_change = true;
        }
        for _ in 0..random.below(25) + usize::from(self.has_unlogged_change) {
            let is_wrong = random.one_in(20);
            self.write(random, is_wrong);
        }
    }

    fn status(&self) -> Status {
        let lineage = serde_json::from_value(json!({"complete_from": 0, "ends": self.ends})).unwrap();
        Status { committed: self.tree.last_zxid(), digest: self.tree.digest(), time: self.time, lineage }
    }

    fn frames(&self, after: Zxid) -> impl Iterator<Item = Frame> {
        let records = self.log.iter().filter(move |record| record.zxid > after).cloned().map(Frame::Transaction);
        [Frame::Status(self.status())].into_iter().chain(records).chain([Frame::Status(self.status())])
    }

    fn download(&mut self, request: &SnapshotRequest, store: &Memory) -> Option<Box<Download>> {
        let (zxid, digest) = (self.tree.last_zxid(), self.tree.digest());
        let name = request.name(zxid)?;
        let ((mut encoder, header), mut body) = (FileEncoder::new(), Vec::new());
        self.tree.begin_walk();
        while !self.tree.walk(1 << 20, &mut body) {}
        encoder.body(&body);
        let bytes = [&header[..], &body, &encoder.finish(zxid, Some(digest))].concat();
        store.put(&name, &bytes, 0).unwrap();
        let snapshot = Snapshot { zxid, time: self.time, digest, file: Checksum::of(&bytes).file(name) };
        Some(Box::new(Download::new(snapshot, self.status(), None)))
    }
}

/// What can go wrong during the runs of one seed, besides the log.
#[derive(Clone, Copy, PartialEq)]
enum Trouble {
    /// Nothing: the server ends its feed at a wrong digest. Every run must succeed, and every listed point restore.
    None,
    /// A run may be killed.
    Kills,
    /// The server sends a wrong digest like any other.
    CarelessServer,
}

fn settings(random: &mut Random) -> Settings {
    let mut settings = Settings::default();
    settings.servers = vec!["server".to_owned()];
    (settings.follow, settings.snapshot) = (random.one_in(3), random.one_in(4));
    (settings.keep, settings.interval_ms) = (random.one_in(4).then(|| 1 + random.below(2)), 100);
    let tuning = &mut settings.tuning;
    (tuning.segment_bytes, tuning.object_bytes, tuning.parts_max, tuning.index_segments) = (1000, 1000, 2, 2);
    (tuning.chore_interval_ms, tuning.gap_interval_ms) = (500, 100);
    settings
}

/// Checks that a point restores the tree that the server had there.
#[track_caller]
fn assert_restores(server: &Server, store: &Memory, zxid: Zxid) {
    let contents = Contents::open(store).unwrap();
    let storage = &mut Files(store);
    let mut restorer = Restorer { catalog: contents.catalog(), storage, ttl_forms: TtlForms::Extended };
    assert_eq!(restorer.tree(zxid).map(|tree| tree.digest()), Ok(server.digests[&zxid]), "at {zxid}");
}

/// Takes one backup while clients write. Returns the number of its gaps if it succeeds.
fn run(server: &mut Server, store: &Memory, random: &mut Random, trouble: Trouble) -> Option<u64> {
    let now = |time| Now { mono_ms: time, wall_ms: time };
    let (mut job, mut requests) = (Job::new(settings(random), now(server.time)), Vec::new());
    let (mut events, mut task, mut feed, mut has_reported) = (VecDeque::new(), None, None, false);
    for _ in 0..5000 {
        if events.is_empty() {
            server.time += 50;
            if random.one_in(2) {
                let is_wrong = random.one_in(30);
                server.write(random, is_wrong);
                if is_wrong && trouble != Trouble::CarelessServer && feed.take().is_some() {
                    events.push_back(Event::Frame(Err(Failure::Temporary("a digest differs".to_owned()))));
                }
            }
            if let Some(after) = &mut feed {
                events.extend(server.frames(*after).map(|frame| Event::Frame(Ok(frame))));
                *after = server.tree.last_zxid();
            }
            events.push_back(match task.take_if(|_| random.one_in(2)) {
                Some(Request::Snapshot(request)) => Event::Snapshot(Ok(server.download(&request, store))),
                Some(Request::Inspect(inspection)) => Event::Inspected(inspection.run(store)),
                _ if has_reported && random.one_in(10) => Event::Stop,
                _ => Event::Tick,
            });
        }
        if trouble == Trouble::Kills && random.one_in(100) {
            return None;
        }
        let event = events.pop_front().unwrap();
        let is_stop = matches!(event, Event::Stop);
        match job.step(now(server.time), store, event, &mut requests) {
            Some(Ok(summary)) => {
                assert_restores(server, store, summary.last.unwrap().zxid);
                return Some(summary.gaps);
            }
            // A run that is stopped has no time for a snapshot.
            Some(Err(error)) => {
                assert!(is_stop || trouble == Trouble::CarelessServer, "{error}");
                return None;
            }
            None => job.check_invariants().unwrap(),
        }
        for request in requests.drain(..) {
            match request {
                Request::Feed { .. } | Request::Disconnect => {
                    feed = if let Request::Feed { after, .. } = request { Some(after) } else { None };
                    events.retain(|event| !matches!(event, Event::Frame(_)));
                }
                Request::Snapshot(_) | Request::Inspect(_) => task = Some(request),
                Request::Report(true) => {
                    has_reported = true;
                    if trouble != Trouble::CarelessServer {
                        assert_restores(server, store, job.summary().last.unwrap().zxid);
                    }
                }
                Request::Report(false) | Request::Note(_) => {}
            }
        }
    }
    panic!("the run does not end");
}

#[test]
fn every_run_that_succeeds_restores() {
    let (mut successes, mut gaps) = (0, 0);
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let random = &mut Random(Gen::from_size_and_seed(100, seed));
        let trouble = [Trouble::None, Trouble::Kills, Trouble::CarelessServer][random.below(3)];
        let (mut server, store) = (Server::new(random), Memory { is_directory: random.one_in(2), ..Memory::default() });
        for _ in 0..RUNS {
            server.go_on(random);
            let Some(new_gaps) = run(&mut server, &store, random, trouble) else { continue };
            (successes, gaps) = (successes + 1, gaps + new_gaps);
            let contents = Contents::open(&store).unwrap();
            assert_eq!(contents.damage, None);
            if trouble != Trouble::CarelessServer {
                let storage = &mut Files(&store);
                let mut restorer = Restorer { catalog: contents.catalog(), storage, ttl_forms: TtlForms::Extended };
                assert_eq!(restorer.try_verify(), Ok(Vec::new()));
            }
        }
    }
    assert!(successes > 4 * SEEDS && gaps > SEEDS, "{successes} successes, {gaps} gaps");
}

/// Later writes can hide the missing ones from every digest.
#[test]
fn no_range_spans_a_lost_segment_when_the_indexes_are_lost_too() {
    let mut rebuilt = 0;
    for seed in 0..SEEDS {
        let random = &mut Random(Gen::from_size_and_seed(100, seed));
        let (mut server, store) = (Server::new(random), Memory::default());
        for _ in 0..RUNS {
            server.go_on(random);
            run(&mut server, &store, random, Trouble::None);
        }
        let Ok(whole) = Contents::open(&store) else { continue };
        let ends_epoch = |zxid| server.ends.iter().any(|end| end.zxid == zxid);
        for lost in whole.catalog().segments.iter().filter(|segment| ends_epoch(segment.last)) {
            let mut files = store.files.borrow().clone();
            files.retain(|name, _| *name != lost.file.name && !name.starts_with("index."));
            let rest = Contents::open(&Memory { files: files.into(), is_directory: false }).unwrap();
            if rest.damage.is_some() {
                rebuilt += 1;
                let mut chains = rest.catalog().chains.iter();
                assert!(chains.all(|it| lost.last <= it.first().zxid || it.last < lost.last), "seed {seed}: {lost:?}");
            }
        }
    }
    assert!(rebuilt > SEEDS / 2, "only {rebuilt} backups were rebuilt");
}
