//! Runs a continuous backup beside the ensemble, and checks U9: it holds only committed transactions, without gaps, and
//! restores the model's tree.
//!
//! The backup is the core's own code on the simulated disks. It only reads the servers, and has its own random stream,
//! so it does not change the run. It moves between servers, is killed, takes snapshots and expires them at random.

mod restore;

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::backup::{
    Catalog, Cursor, File, Frame, LogFiles, LogTail, Recorder, Rejection, Relation, Retention, Snapshot, Status,
    Storage, TailError,
};
use quorate_core::config::TtlForms;
use quorate_core::disk::inspect::log_zxid;
use quorate_core::event::{Dir, FileName};
use quorate_core::ids::{Now, Zxid};
use quorate_core::peer::Peer;
use quorate_core::wire::snapshot::FileEncoder;
use quorate_core::wire::txnlog::Record;
use quorate_core::zab::payload_hash;

use super::proposals::{ProposalTree, ROOT};
use super::{BrokenInvariant, Checked, broken};
use crate::disk::SimDisk;
use crate::rng::{Purpose, Stream};

/// The size of a read from a log, in bytes. It is small, so that records often span chunks.
const CHUNK_BYTES: usize = 2048;
/// The size in bytes from which a segment is full.
const SEGMENT_BYTES: usize = 8192;
/// The most snapshots that the backup takes without needing one. Each costs time in proportion to the tree.
const OPTIONAL_SNAPSHOTS: u32 = 3;
/// The backup leaves a server after this many of its turns have gone to other servers.
const MISSED_TURNS_MAX: u32 = 8;

/// The simulated backup process and its destination.
#[derive(Clone, Debug)]
pub(super) struct Backup {
    random: Stream,
    recorder: Recorder,
    /// The manifest, which survives when the process is killed.
    manifest: (Catalog, Option<Cursor>),
    files: Files,
    /// The server that the backup follows, and its feed.
    feed: Option<(usize, LogTail)>,
    missed_turns: u32,
    optional_snapshots: u32,
    ttl_forms: TtlForms,
    /// The first violation. It is reported at the end, because any other violation would be closer to the cause.
    violation: Option<BrokenInvariant>,
    pub(super) restores: u64,
}

#[derive(Clone, Debug, Default)]
struct Files(BTreeMap<String, Vec<u8>>);

impl Storage for Files {
    fn read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), String> {
        let bytes = self.0.get(&file.name).and_then(|bytes| bytes.get(..file.bytes as usize));
        bytes.map(each).ok_or_else(|| "the file is missing or too short".to_owned())
    }
}

impl Files {
    /// Replaces what follows the first `kept` bytes of a file.
    fn write(&mut self, name: String, kept: usize, rest: &[u8]) -> File {
        let bytes = self.0.entry(name.clone()).or_default();
        bytes.truncate(kept);
        bytes.extend_from_slice(rest);
        File { name, bytes: bytes.len() as u64, sha256: String::new() }
    }
}

struct Logs<'a>(&'a SimDisk);

impl LogFiles for Logs<'_> {
    fn list(&mut self) -> Result<Vec<Zxid>, String> {
        Ok(self.0.names(Dir::Log).filter_map(log_zxid).collect())
    }

    fn read(&mut self, file: Zxid, offset: u64) -> Result<Bytes, String> {
        let bytes = self.0.bytes(&FileName::new(Dir::Log, &format!("log.{:x}", file.0)));
        let rest = bytes.and_then(|bytes| bytes.get(offset as usize..)).unwrap_or_default();
        Ok(Bytes::copy_from_slice(&rest[..rest.len().min(CHUNK_BYTES)]))
    }
}

fn rejected(snapshot: Zxid, why: Rejection) -> Checked {
    broken("U9", format!("the backup rejects the snapshot at {snapshot}: {why:?}"), "it is committed".into())
}

/// Checks that a message of the feed arrives as it was sent.
fn transmit(frame: &Frame) -> Checked {
    let mut bytes = Vec::new();
    frame.encode(&mut bytes);
    let received = Frame::decode(&Bytes::from(bytes).slice(size_of::<i32>()..));
    if received.as_ref() == Some(frame) {
        return Ok(());
    }
    broken("U9", format!("the backup receives {received:?}"), format!("the server sent {frame:?}"))
}

impl Backup {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Stream::new(seed, Purpose::Backup, 0),
            recorder: Recorder::default(),
            manifest: Default::default(),
            files: Files::default(),
            feed: None,
            missed_turns: 0,
            optional_snapshots: 0,
            ttl_forms: TtlForms::Extended,
            violation: None,
            restores: 0,
        }
    }

    /// Gives the backup a chance to read from server `n`.
    pub(super) fn visit(&mut self, g: &ProposalTree, n: usize, peer: &Peer, disk: &SimDisk) {
        if self.violation.is_some() || !self.random.permille(125) {
            return;
        }
        if self.feed.as_ref().is_some_and(|(server, _)| *server != n) {
            self.missed_turns += 1;
            if self.missed_turns < MISSED_TURNS_MAX {
                return;
            }
            self.disconnect();
        }
        self.missed_turns = 0;
        self.violation = self.poll(g, n, peer, disk).err();
    }

    fn disconnect(&mut self) {
        self.feed = None;
        self.recorder.disconnect();
    }

    fn poll(&mut self, g: &ProposalTree, n: usize, peer: &Peer, disk: &SimDisk) -> Checked {
        let Ok(status) = peer.backup_status(Now::default()) else {
            self.disconnect();
            return Ok(());
        };
        let Some(end) = self.recorder.cursor().map(|cursor| cursor.zxid) else {
            return self.begin_chain(peer, &status, None);
        };
        match self.recorder.observe(&status) {
            Relation::Continues => {}
            Relation::Lagging => {
                self.disconnect();
                return Ok(());
            }
            Relation::Diverged => {
                let happened = format!("the backup, which ends at {end}, finds another history on s{}", n + 1);
                return broken("U9", happened, "committed histories cannot diverge within the fault model".into());
            }
        }
        let mut tail = self.feed.take().map_or_else(|| LogTail::new(end), |(_, tail)| tail);
        while tail.after() < status.committed {
            match tail.read(&status, &mut Logs(disk)) {
                Ok(records) => {
                    records.first().map_or(Ok(()), |record| transmit(&Frame::Transaction(record.clone())))?;
                    records.iter().try_for_each(|record| self.push(g, record, &status))?;
                }
                // Another server may still have the transactions, so a gap is not always recorded at once.
                Err(TailError::Unavailable) if self.random.permille(500) => {
                    self.save();
                    return self.begin_chain(peer, &status, Some("the log was purged".to_owned()));
                }
                Err(_) => return Ok(()),
            }
        }
        self.feed = Some((n, tail));
        self.store(peer, &status)
    }

    fn push(&mut self, g: &ProposalTree, record: &Record, status: &Status) -> Checked {
        let (zxid, end) = (record.zxid, self.recorder.cursor().map_or(Zxid::ZERO, |cursor| cursor.zxid));
        let happened = || format!("the backup receives {zxid} after {end}");
        let Some(entry) = g.find(zxid, ROOT).map(|at| g.entry(at)).filter(|entry| entry.committed) else {
            return broken("U9", happened(), "that transaction was not committed then".into());
        };
        if entry.hash != payload_hash(&record.payload) {
            return broken("U9", happened(), "the committed transaction has other bytes".into());
        }
        // A snapshot from ZooKeeper may be named after the start of an epoch.
        if zxid != end && end.counter() > 0 && g.zxid(entry.parent) != end {
            return broken("U9", happened(), format!("it follows {} in the committed history", g.zxid(entry.parent)));
        }
        let pushed = self.recorder.push(record, status);
        pushed.or_else(|why| broken("U9", happened(), format!("it rejects this committed transaction: {why:?}")))
    }

    /// Does what the backup process does between reads, or kills it.
    fn store(&mut self, peer: &Peer, status: &Status) -> Checked {
        match self.random.below(100) {
            0 => {
                // The segment reaches the destination, but the manifest does not.
                self.save();
                self.recorder = Recorder::new(self.manifest.0.clone(), self.manifest.1.clone());
                self.feed = None;
            }
            1..3 if self.optional_snapshots < OPTIONAL_SNAPSHOTS => {
                self.optional_snapshots += 1;
                self.save();
                let snapshot = self.snapshot(peer);
                let zxid = snapshot.zxid;
                self.recorder.add_snapshot(snapshot, status).or_else(|why| rejected(zxid, why))?;
                self.recorder.expire(Retention { count: Some(3), since: None });
                self.commit();
                let catalog = &self.manifest.0;
                self.files.0.retain(|name, _| catalog.files().any(|file| file.name == *name));
            }
            3..10 => self.commit(),
            _ => {}
        }
        Ok(())
    }

    fn save(&mut self) {
        if let Some(unsaved) = self.recorder.unsaved() {
            let name = format!("log.{:x}", unsaved.first.0);
            let file = self.files.write(name, unsaved.stored, &unsaved.bytes[unsaved.stored..]);
            let is_full = unsaved.bytes.len() >= SEGMENT_BYTES;
            self.recorder.saved(file, is_full);
        }
    }

    fn commit(&mut self) {
        self.save();
        self.manifest = (self.recorder.catalog().clone(), self.recorder.cursor().cloned());
    }

    /// Serialises a copy of the server's tree, as the server would for the admin command `snapshot`.
    fn snapshot(&mut self, peer: &Peer) -> Snapshot {
        let mut tree = peer.tree().clone();
        let (zxid, digest) = (tree.last_zxid(), tree.digest());
        self.ttl_forms = tree.ttl_forms();
        tree.cancel_walk();
        tree.begin_walk();
        let ((mut encoder, header), mut body) = (FileEncoder::new(), Vec::new());
        while !tree.walk(body.len() + (1 << 20), &mut body) {}
        encoder.body(&body);
        let bytes = [&header[..], &body[..], &encoder.finish(zxid, Some(digest))[..]].concat();
        Snapshot { zxid, time: 0, digest, file: self.files.write(format!("snapshot.{:x}", zxid.0), 0, &bytes) }
    }

    fn begin_chain(&mut self, peer: &Peer, status: &Status, gap: Option<String>) -> Checked {
        transmit(&Frame::Status(status.clone()))?;
        let snapshot = self.snapshot(peer);
        let zxid = snapshot.zxid;
        self.recorder.begin_chain(snapshot, status, gap).or_else(|why| rejected(zxid, why))?;
        self.commit();
        Ok(())
    }
}
