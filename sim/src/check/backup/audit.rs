//! The rules for each version of the manifest and each deletion (docs/protocol/backup.md 1).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_core::backup::{Chain, Checksum, ClockStep, File, Segment, Settings, Snapshot};
use quorate_core::ids::{Millis, Zxid};
use quorate_core::wire::txn::decode_record;
use serde::Deserialize;

use super::fails;
use crate::check::{BrokenInvariant, Checked};
use crate::disk::formats::{self, LOG_HEADER};

/// The name under which `quorate backup prune` writes. It does not wait for a lease.
pub(super) const PRUNE: &str = "prune";
/// The most clock steps that a manifest lists.
pub(super) const STEPS_MAX: usize = 64;

#[derive(Clone, Debug, Deserialize)]
struct Writer {
    name: String,
    id: u64,
    lease_ms: Millis,
}

#[derive(Clone, Debug, Deserialize)]
struct Cursor {
    zxid: Zxid,
    digest: Option<u64>,
}

#[derive(Clone, Debug, Deserialize)]
struct Index {
    file: File,
}

#[derive(Clone, Debug, Default, Deserialize)]
struct Manifest {
    generation: u64,
    sequence: u64,
    writer: Option<Writer>,
    cursor: Option<Cursor>,
    chains: Vec<Chain>,
    indexes: Vec<Index>,
    /// Once the indexes are read, this has their segments too.
    segments: Vec<Segment>,
    written_at: Millis,
    added_at: BTreeMap<i64, Millis>,
    clock_steps: Vec<ClockStep>,
}

impl Manifest {
    fn snapshots(&self) -> impl DoubleEndedIterator<Item = &Snapshot> {
        self.chains.iter().flat_map(|chain| &chain.snapshots)
    }

    fn files(&self) -> impl Iterator<Item = &File> {
        let data = self.snapshots().map(|snapshot| &snapshot.file).chain(self.segments.iter().map(|s| &s.file));
        data.chain(self.indexes.iter().map(|index| &index.file))
    }

    fn start(&self) -> Option<Zxid> {
        self.snapshots().next().map(|snapshot| snapshot.zxid)
    }

    fn end(&self) -> Option<Zxid> {
        self.chains.last().map(|chain| chain.last)
    }

    fn added_at(&self, snapshot: &Snapshot) -> Millis {
        self.added_at.get(&snapshot.zxid.0).copied().unwrap_or(snapshot.time)
    }
}

/// The destination at the time of a write.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) files: &'a BTreeMap<String, Bytes>,
    pub(super) lost: &'a BTreeSet<String>,
    /// Whether an index was ever lost. A writer then rebuilds the catalog from whatever the other files hold.
    pub(super) has_lost_index: bool,
    pub(super) is_directory: bool,
    pub(super) time: Millis,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Audit {
    keep: Option<usize>,
    keep_for_ms: Option<Millis>,
    manifest: Manifest,
    stored_at: Millis,
    indexes: BTreeMap<String, Vec<Segment>>,
    /// The offset from which each file has not been read since it was written.
    unread: BTreeMap<String, u64>,
    /// The files that were intact when they were read, since retention last removed something.
    verified: BTreeSet<String>,
    /// The files that retention has taken out of the manifest, and that are still there.
    expired: BTreeSet<String>,
    /// The zxid and time of each status that the backup has not reached, and the latest time of the others.
    statuses: Vec<(Zxid, Millis)>,
    reached: Millis,
    /// Whether a server has lacked the next transaction, or has been allowed another history, since the last gap.
    pub(super) may_have_gap: bool,
    /// Whether the destination has been full. A writer then applies retention at once, even without the lease.
    pub(super) has_been_full: bool,
    /// Each first transaction of an epoch that has been listed, after the one that it is said to follow.
    pub(super) epoch_changes: Vec<(Zxid, Zxid)>,
    pub(super) violation: Option<BrokenInvariant>,
}

fn require(holds: bool, what: impl FnOnce() -> String, rule: &str) -> Checked {
    if holds { Ok(()) } else { fails(&what(), rule) }
}

impl Audit {
    pub(super) fn new(settings: &Settings) -> Self {
        Self { keep: settings.keep, keep_for_ms: settings.keep_for_ms, ..Self::default() }
    }

    fn record(&mut self, checked: Checked) {
        self.violation = self.violation.take().or(checked.err());
    }

    pub(super) fn offered(&mut self, committed: Zxid, time: Millis) {
        self.statuses.push((committed, time));
    }

    pub(super) fn put(&mut self, name: &str, from: usize) {
        // The driver reads a snapshot back itself.
        if formats::snapshot_zxid(name).is_some() {
            self.verified.insert(name.into());
        } else {
            self.unread.insert(name.into(), from as u64);
        }
    }

    /// Notes that the bytes from `offset` to `end` of an intact file have been read.
    pub(super) fn read(&mut self, name: &str, offset: u64, end: u64) {
        if let Some(unread) = self.unread.get_mut(name).filter(|unread| offset <= **unread) {
            *unread = end.max(*unread);
        }
        if offset == 0 {
            self.verified.insert(name.into());
        }
    }

    pub(super) fn removed(&mut self, name: &str, bytes: &[u8], view: View<'_>) {
        self.unread.remove(name);
        if self.expired.remove(name) || view.has_lost_index || formats::log_zxid(name).is_none() {
            return;
        }
        let manifest = &self.manifest;
        let is_listed = |zxid| manifest.chains.iter().any(|chain| chain.first().zxid < zxid && zxid <= chain.last);
        let mut zxids = formats::records(bytes, LOG_HEADER).map(|record| record.zxid);
        let unique = zxids.find(|zxid| Some(*zxid) > manifest.start() && !is_listed(*zxid));
        self.record(require(unique.is_none(), || format!("deletes {name}"), "no listed file has its transactions"));
    }

    pub(super) fn stored(&mut self, bytes: &[u8], view: View<'_>) {
        let checked = self.parse(bytes, view).and_then(|new| {
            let old = std::mem::replace(&mut self.manifest, new);
            self.check_writer(&old, view)?;
            self.check_new_files(&old, view)?;
            if view.has_lost_index { Ok(()) } else { self.check_ranges(&old).and_then(|()| self.check_expiry(&old)) }
        });
        self.stored_at = view.time;
        self.record(checked);
    }

    fn parse(&mut self, bytes: &[u8], view: View<'_>) -> Result<Manifest, BrokenInvariant> {
        let body = bytes.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
        let mut manifest: Manifest =
            serde_json::from_slice(body).or_else(|error| fails("stores an invalid manifest", error.to_string()))?;
        let mut segments = Vec::new();
        for Index { file } in &manifest.indexes {
            let read = || serde_json::from_slice(view.files.get(&file.name)?).ok();
            segments.extend_from_slice(
                self.indexes.entry(file.sha256.clone()).or_insert_with(|| read().unwrap_or_default()),
            );
        }
        segments.append(&mut manifest.segments);
        segments.retain(|segment| Some(segment.last) > manifest.start());
        Ok(Manifest { segments, ..manifest })
    }

    fn check_writer(&self, old: &Manifest, view: View<'_>) -> Checked {
        let new = &self.manifest;
        let what = || format!("stores version {} of the manifest", new.sequence);
        let rises = new.sequence > old.sequence && new.generation > old.generation;
        require(rises, what, "the sequence number and the generation rise with each version")?;
        require(new.cursor.as_ref().map(|cursor| cursor.zxid) == new.end(), what, "the cursor ends the last range")?;
        let Some((before, writer)) = old.writer.as_ref().zip(new.writer.as_ref()) else { return Ok(()) };
        let must_wait = !view.is_directory && writer.id != before.id && writer.name != PRUNE && !self.has_been_full;
        require(
            !must_wait || view.time - self.stored_at >= before.lease_ms,
            what,
            "another writer's lease has not ended",
        )
    }

    fn check_new_files(&mut self, old: &Manifest, view: View<'_>) -> Checked {
        let is_new = |file: &File| !old.files().any(|known| known == file) && !view.lost.contains(&file.name);
        let contents = |file: &File| view.files.get(&file.name)?.get(..file.bytes as usize);
        for file in self.manifest.files().filter(|file| is_new(file)) {
            let what = || format!("lists {}", file.name);
            let is_stored = contents(file).is_some_and(|bytes| Checksum::of(bytes).file(file.name.clone()) == *file);
            require(is_stored, what, "the file does not have that length and checksum")?;
            let is_read = self.unread.get(&file.name).is_none_or(|unread| *unread >= file.bytes);
            require(is_read, what, "the file has not been read back")?;
        }
        for segment in self.manifest.segments.iter().filter(|segment| is_new(&segment.file)) {
            check_segment(
                &self.manifest,
                segment,
                contents(&segment.file).unwrap_or_default(),
                &mut self.epoch_changes,
            )?;
        }
        Ok(())
    }

    fn check_ranges(&mut self, old: &Manifest) -> Checked {
        let new = &self.manifest;
        require(new.end() >= old.end(), || format!("ends at {:?}", new.end()), "it has listed later transactions")?;
        let Some(chain) = new.chains.last() else { return Ok(()) };
        let what = || format!("lists the range from {} to {}", chain.first().zxid, chain.last);
        if old.end().is_some_and(|end| end < chain.first().zxid) && new.chains.len() > old.chains.len() {
            require(std::mem::take(&mut self.may_have_gap), what, "a server has the transactions before it")?;
            require(chain.gap_before.is_some(), what, "the gap before it is not recorded")?;
        }
        let mut reached = chain.first().zxid;
        for segment in new.segments.iter().filter(|segment| segment.last > chain.first().zxid) {
            reached = if segment.after <= reached { segment.last } else { reached };
        }
        require(reached == chain.last, what, "its segments have a gap")?;
        let statuses = self.statuses.extract_if(.., |(committed, _)| *committed <= chain.last).map(|(_, time)| time);
        let stamps = new.segments.iter().map(|s| s.max_time).chain(new.snapshots().map(|snapshot| snapshot.time));
        self.reached = statuses.chain(stamps).fold(self.reached, Millis::max);
        require(chain.complete_at <= self.reached, what, "no status that it has reached shows that it is that complete")
    }

    fn check_expiry(&mut self, old: &Manifest) -> Checked {
        let new = &self.manifest;
        let is_kept = |snapshot: &Snapshot| new.snapshots().any(|kept| kept.zxid == snapshot.zxid);
        let Some(removed) = old.snapshots().rfind(|snapshot| !is_kept(snapshot)) else { return Ok(()) };
        let what = || format!("removes the snapshot {}", removed.zxid);
        let (Some(oldest), Some(newest), Some(last)) =
            (new.snapshots().next(), new.snapshots().next_back(), new.chains.last())
        else {
            return fails(&what(), "the newest snapshot always stays");
        };
        let is_asked = self.keep.is_some() || self.keep_for_ms.is_some();
        let is_spare = is_asked && removed.zxid < oldest.zxid && new.snapshots().count() >= self.keep.unwrap_or(1);
        require(is_spare, what, "retention removes only the oldest snapshots, beyond the number to keep")?;
        if let Some(age) = self.keep_for_ms {
            let mut times =
                new.snapshots().map(|snapshot| snapshot.time).chain(old.chains.iter().map(|c| c.complete_at));
            require(times.any(|time| time < last.complete_at - age), what, "by the servers' clock it is still needed")?;
            let is_old = new.snapshots().any(|snapshot| new.added_at(snapshot) < new.written_at - age);
            require(is_old, what, "by the writer's clock it is still needed")?;
        }
        let segments = new.segments.iter().filter(|segment| segment.last > newest.zxid).map(|segment| &segment.file);
        let unread = segments.chain([&oldest.file, &newest.file]).find(|file| !self.verified.contains(&file.name));
        if let Some(file) = unread {
            return fails(&what(), format!("it has not found {} intact since it last removed one", file.name));
        }
        self.verified.clear();
        let dropped = old.files().filter(|file| !new.files().any(|kept| kept.name == file.name));
        self.expired.extend(dropped.map(|file| file.name.clone()));
        Ok(())
    }

    /// Returns the zxid that a run which starts at the wall time `now` must exceed with a snapshot, if it must take
    /// one.
    pub(super) fn outdated_snapshot(&self, settings: &Settings, now: Millis) -> Option<Zxid> {
        let manifest = &self.manifest;
        let newest = manifest.snapshots().next_back().filter(|newest| Some(newest.zxid) < manifest.end())?;
        let is_due = settings.snapshot_every_ms.is_some_and(|every| manifest.added_at(newest) + every <= now);
        (settings.snapshot || is_due).then_some(newest.zxid)
    }

    /// Checks what a single run has left when it succeeds. No file may have been lost.
    pub(super) fn check_finished(&self, outdated: Option<Zxid>, view: View<'_>) -> Checked {
        let (manifest, what) = (&self.manifest, || "ends with success".to_owned());
        require(manifest.writer.is_none(), what, "it has not released the destination")?;
        let newest = manifest.snapshots().next_back().map(|snapshot| snapshot.zxid);
        require(newest > outdated, what, "it has not taken the snapshot that was due")?;
        let is_pruned = self.keep_for_ms.is_some() || self.keep.is_none_or(|keep| manifest.snapshots().count() <= keep);
        require(is_pruned, what, "it keeps more snapshots than it was asked to")?;
        require(!self.expired.iter().any(|name| view.files.contains_key(name)), what, "expired files are left")
    }
}

/// Compares a segment's entry with its file.
fn check_segment(
    manifest: &Manifest,
    listed: &Segment,
    bytes: &[u8],
    epoch_changes: &mut Vec<(Zxid, Zxid)>,
) -> Checked {
    let what = || format!("lists {listed:?}");
    let mut actual = Segment { last: listed.after, max_time: Millis::MIN, transactions: 0, ..listed.clone() };
    let mut newest = None;
    for record in formats::records(bytes, LOG_HEADER).filter(|record| record.zxid > listed.after) {
        if record.zxid != actual.last.next() {
            epoch_changes.push((actual.last, record.zxid));
        }
        let steps = &manifest.clock_steps;
        let goes_back = newest.is_some() && record.time < actual.last_time && Some(actual.last) > manifest.start();
        let is_noted = || steps.len() >= STEPS_MAX || steps.iter().any(|step| step.zxid == record.zxid);
        require(!goes_back || is_noted(), what, "a step of the clock in it is not recorded")?;
        (actual.last, actual.last_time, actual.max_time) = (record.zxid, record.time, actual.max_time.max(record.time));
        (actual.transactions, newest) = (actual.transactions + 1, Some(record));
    }
    require(actual == *listed && newest.is_some_and(|record| record.end == bytes.len()), what, "its file differs")?;
    let Some((cursor, record)) = manifest.cursor.as_ref().zip(newest).filter(|(at, record)| at.zxid == record.zxid)
    else {
        return Ok(());
    };
    let digest = decode_record(record.payload).ok().and_then(|(.., digest)| digest).map(|logged| logged.digest);
    require(digest.is_none() || cursor.digest == digest, what, "the cursor has another tree digest")
}
