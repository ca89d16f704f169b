//! Writes a backup so that it is valid whenever the process is killed (docs/protocol/backup.md 1.1).
//!
//! Files are stored and read back first, then the manifest is replaced atomically, and only then are files deleted.
//! After any error the [`Destination`] is dropped and opened again, so recovery from a failure is recovery from a kill.

mod invariants;
mod restorable;
mod retention;

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::clock::Time;
use super::contents::{NO_MANIFEST, Stored, are_of_backup, list};
use super::manifest::{Index, Manifest, Writer};
use super::name::{Kind, Name, Naming};
use super::replay::Replayed;
use super::{Checksum, Contents, Error, ErrorKind, File, LOCK, Point, Recorder, Settings, Store, read_verified};
use crate::ids::{Millis, Zxid};
use crate::wire::txnlog;

/// The number of bytes of transactions from which a commit does not wait for its interval.
const UNSAVED_MAX: usize = 4 << 20;

/// What one step of a writer works with.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) store: &'a dyn Store,
    pub(super) settings: &'a Settings,
    pub(super) time: Time,
}

/// The segment that is being written.
#[derive(Clone, Debug)]
enum Open {
    /// In a directory, each commit extends the file.
    File { name: String, sum: Checksum },
    /// In object storage, each commit stores a small object. Some commits store everything as one object instead, which
    /// replaces the newest `parts` segments.
    Objects { first: Zxid, bytes: Vec<u8>, parts: usize },
}

/// A backup that is open for writing. Nothing is written before the first commit.
#[derive(Clone, Debug)]
pub(super) struct Destination {
    pub(super) recorder: Recorder,
    /// The manifest as it was stored last, except for `obsolete` and `added_at`.
    manifest: Manifest,
    tag: Option<String>,
    /// When this process last stored the manifest, on the monotonic clock.
    written_at: Option<Millis>,
    open: Option<Open>,
    /// The snapshots and segments that exist without being listed. Each may be the only copy of something.
    unlisted: BTreeSet<String>,
    /// Those of them that have been compared with the listed files, and must stay.
    unique: BTreeSet<String>,
    /// The temporary files that killed writers have left.
    unfinished: Vec<String>,
    /// The parts of merged segments, each with the monotonic time until which readers may need it.
    replaced: Vec<(Millis, String)>,
    /// The files that were found intact since retention last ran.
    verified: BTreeSet<String>,
    damaged: BTreeSet<String>,
    /// The result of the last replay from the newest snapshot.
    replayed: Option<Replayed>,
    /// The transaction that a replay must have reached before a success is reported.
    doubted: Zxid,
}

/// Returns the error for a writer that meets another.
pub(super) fn busy(writer: Option<&Writer>) -> Error {
    let name = writer.map(|writer| format!(" ({})", writer.name)).unwrap_or_default();
    let why = format!("another `quorate backup`{name} is writing here; stop it, or choose another destination");
    Error::new(ErrorKind::Superseded, why)
}

fn needs_repair(damage: &str) -> Error {
    Error::new(ErrorKind::Other, format!("{damage}; `quorate backup repair` rebuilds it from the other files"))
}

/// Returns the stored manifest, which is intact, or `None` if the destination is empty.
pub(super) fn read_usable(store: &dyn Store) -> Result<Option<Stored>, Error> {
    let (mut stored, mut files) = (Stored::read(store)?, Vec::new());
    if stored.is_none() {
        // Listing first means that another writer's first files cannot look like foreign ones.
        files = list(store)?;
        stored = Stored::read(store)?;
    }
    let is_harmless = |name: &str| name.starts_with('.') || [LOCK, "part.manifest", "lost+found"].contains(&name);
    match (&stored, files.iter().find(|(name, _)| !is_harmless(name))) {
        (Some(Stored { decoded: Err(damage), .. }), _) => Err(needs_repair(damage)),
        (None, Some(_)) if are_of_backup(store, &files) => Err(needs_repair(NO_MANIFEST)),
        (None, Some((name, _))) => Err(Error::new(
            ErrorKind::NotABackup,
            format!("it has files such as {name:?} but no backup manifest; choose an empty or new destination"),
        )),
        _ => Ok(stored),
    }
}

/// Checks that a destination is empty or holds a backup that can be continued, without changing it.
pub fn check_usable(store: &dyn Store) -> Result<(), Error> {
    read_usable(store).map(drop)
}

/// Returns the error for a directory that another process has locked.
#[must_use]
pub fn locked_error(store: &dyn Store) -> Error {
    busy(Stored::read(store).ok().flatten().and_then(|stored| stored.decoded.ok()?.writer).as_ref())
}

impl Destination {
    /// Opens the backup that has this manifest, or an empty destination. Also returns the damage of an index, whose
    /// entries have then been rebuilt.
    pub(super) fn open(store: &dyn Store, stored: Option<Stored>) -> Result<(Self, Option<String>), Error> {
        let empty = Contents { manifest: Manifest::default(), tag: None, recorder: Recorder::default(), damage: None };
        let mut contents = if stored.is_some() { Contents::of(store, stored)? } else { empty };
        let damage = contents.damage.take();
        Ok((Self::of(store, contents)?, damage))
    }

    pub(super) fn of(store: &dyn Store, Contents { manifest, tag, recorder, .. }: Contents) -> Result<Self, Error> {
        let (unlisted, unique, unfinished, replaced, verified, damaged) = Default::default();
        let mut opened = Self {
            recorder,
            manifest,
            tag,
            written_at: None,
            open: None,
            unlisted,
            unique,
            unfinished,
            replaced,
            verified,
            damaged,
            replayed: None,
            doubted: Zxid::ZERO,
        };
        let listed = opened.names();
        opened.manifest.obsolete.retain(|name| !listed.contains(name));
        for (name, _) in list(store)? {
            let Some(parsed) = Name::parse(&name) else { continue };
            // An older copy of the manifest knows nothing of the later generations.
            opened.manifest.generation = opened.manifest.generation.max(parsed.generation);
            if !listed.contains(&name) {
                opened.unlisted.insert(name);
            }
        }
        Ok(opened)
    }

    /// Returns the newest point.
    pub(super) fn end(&self) -> Option<Point> {
        self.recorder.catalog().chains.last().map(super::Chain::end)
    }

    /// Returns the earliest and the latest time of the previous writer's clock, as far as they are known.
    pub(super) fn previous_time(&self) -> Option<[Millis; 2]> {
        let earliest = self.manifest.written_at.or(self.end().map(|end| end.time))?;
        Some([earliest, self.manifest.written_at_latest.unwrap_or(earliest)])
    }

    /// Returns whether this process has stored the manifest.
    pub(super) const fn is_claimed(&self) -> bool {
        self.written_at.is_some()
    }

    fn names(&self) -> BTreeSet<String> {
        let files = self.recorder.catalog().files().chain(self.manifest.indexes.iter().map(|index| &index.file));
        files.map(|file| file.name.clone()).collect()
    }

    /// Returns the rule for the names of new files. It holds for one snapshot, one segment, and the indexes.
    pub(super) fn naming(&self, store: &dyn Store) -> Naming {
        let taken = || self.unlisted.iter().chain(&self.manifest.obsolete).cloned().collect();
        Naming { generation: self.manifest.generation, taken: store.is_directory().then(taken) }
    }

    /// Returns whether it is time to commit.
    pub(super) fn is_commit_due(&self, cx: Context<'_>, committed_at: Millis) -> bool {
        let (elapsed, interval) = (cx.time.now.mono_ms - committed_at, cx.settings.interval_ms);
        match self.recorder.unsaved() {
            Some(open) => elapsed >= interval || open.bytes.len() - open.stored >= UNSAVED_MAX,
            None => elapsed >= interval.max(cx.settings.tuning.idle_interval_ms),
        }
    }

    /// Stores the manifest again, without anything new, if other writers could soon take this process for dead.
    pub(super) fn renew_lease(&mut self, cx: Context<'_>) -> Result<(), Error> {
        let is_due = |at| !cx.store.is_directory() && cx.time.now.mono_ms - at > cx.settings.lease_ms() / 3;
        if self.written_at.is_some_and(is_due) { self.store_manifest(cx, true) } else { Ok(()) }
    }

    /// Stores what the recorder has collected, and makes it part of the backup.
    pub(super) fn commit(&mut self, cx: Context<'_>) -> Result<(), Error> {
        self.save(cx)?;
        self.store_manifest(cx, true)
    }

    /// Commits for the last time, and lets the next writer start without waiting.
    pub(super) fn release(&mut self, cx: Context<'_>) -> Result<(), Error> {
        self.save(cx)?;
        self.manifest.obsolete.extend(self.replaced.drain(..).map(|(_, name)| name));
        self.store_manifest(cx, false)
    }

    /// Stores the unsaved transactions, and lets the next one begin a new segment.
    pub(super) fn close_segment(&mut self, cx: Context<'_>) -> Result<(), Error> {
        if self.recorder.unsaved().is_some() {
            self.commit(cx)?;
        }
        self.open = None;
        self.recorder.close_segment();
        Ok(())
    }

    /// Stores the end of a file after the bytes that `sum` covers, and reads it back.
    fn put(store: &dyn Store, name: String, bytes: &[u8], stored: usize, sum: &mut Checksum) -> Result<File, Error> {
        store.put(&name, bytes, stored).map_err(|e| e.about(&format!("cannot write {name}")))?;
        let before = sum.clone();
        sum.add(&bytes[stored..]);
        let file = sum.file(name);
        read_verified(store, &file, before, &mut |_| {}).map_err(|e| e.about("cannot read back what was written"))?;
        Ok(file)
    }

    /// Stores the unsaved transactions and the full indexes, and describes the result in `self.manifest`.
    fn save(&mut self, cx: Context<'_>) -> Result<(), Error> {
        let has_new_files =
            self.recorder.unsaved().is_some() || self.unindexed(cx).len() >= cx.settings.tuning.index_segments;
        if has_new_files && !self.is_claimed() {
            // Only a stored generation is this process's alone.
            self.store_manifest(cx, true)?;
        }
        if cx.store.is_directory() { self.extend_file(cx) } else { self.store_object(cx) }?;
        self.write_indexes(cx)?;
        self.manifest.describe(&self.recorder);
        Ok(())
    }

    fn extend_file(&mut self, cx: Context<'_>) -> Result<(), Error> {
        let Some(unsaved) = self.recorder.unsaved() else { return Ok(()) };
        let (name, mut sum) = match self.open.take() {
            Some(Open::File { name, sum }) if unsaved.stored > 0 => (name, sum),
            _ => (self.naming(cx.store).name(Kind::Log, unsaved.first), Checksum::default()),
        };
        let file = Self::put(cx.store, name.clone(), unsaved.bytes, unsaved.stored, &mut sum)?;
        if unsaved.stored == 0 {
            self.verified.insert(name.clone());
        }
        self.recorder.saved(file, unsaved.bytes.len() >= cx.settings.tuning.segment_bytes);
        self.open = Some(Open::File { name, sum });
        Ok(())
    }

    fn store_object(&mut self, cx: Context<'_>) -> Result<(), Error> {
        let (Some(unsaved), tuning) = (self.recorder.unsaved(), &cx.settings.tuning) else { return Ok(()) };
        let (first, mut bytes, mut parts) = match self.open.take() {
            Some(Open::Objects { first, bytes, parts }) => (first, bytes, parts + 1),
            _ => (unsaved.first, txnlog::file_header().to_vec(), 1),
        };
        bytes.extend_from_slice(&unsaved.bytes[txnlog::HEADER_LEN..]);
        let is_full = bytes.len() >= tuning.object_bytes;
        let is_merged = is_full || parts > tuning.parts_max;
        let (zxid, content) = if is_merged { (first, &bytes[..]) } else { (unsaved.first, unsaved.bytes) };
        let name = self.naming(cx.store).name(Kind::Log, zxid);
        let file = Self::put(cx.store, name, content, 0, &mut Checksum::default())?;
        self.verified.insert(file.name.clone());
        self.recorder.saved(file.clone(), true);
        if is_merged {
            let mut replaced = self.recorder.merge_segments(core::mem::replace(&mut parts, 1), file);
            replaced.pop();
            let until = cx.time.now.mono_ms + tuning.reader_grace_ms;
            self.replaced.extend(replaced.into_iter().map(|part| (until, part.file.name)));
        }
        self.open = (!is_full).then_some(Open::Objects { first, bytes, parts });
        Ok(())
    }

    /// Returns the segments that are in no index, and will not be extended or merged.
    fn unindexed(&self, cx: Context<'_>) -> &[super::Segment] {
        let segments = &self.recorder.catalog().segments;
        let open = if let Some(Open::Objects { parts, .. }) = &self.open {
            *parts
        } else {
            usize::from(cx.store.is_directory())
        };
        let (settled, indexed) = (&segments[..segments.len().saturating_sub(open)], self.manifest.indexes.last());
        &settled[settled.partition_point(|segment| indexed.is_some_and(|index| segment.last <= index.last))..]
    }

    /// Takes the indexes from this position on out of the manifest. The next commit writes their entries again.
    fn drop_indexes(&mut self, from: usize) {
        self.unlisted.extend(self.manifest.indexes.drain(from..).map(|index| index.file.name));
        self.manifest.describe(&self.recorder);
    }

    fn write_indexes(&mut self, cx: Context<'_>) -> Result<(), Error> {
        while let Some(full) = self.unindexed(cx).get(..cx.settings.tuning.index_segments) {
            let bytes = serde_json_wasm::to_vec(full).expect("a segment has only strings as keys");
            let last = full[full.len() - 1].last;
            let name = self.naming(cx.store).name(Kind::Index, last);
            let file = Self::put(cx.store, name, &bytes, 0, &mut Checksum::default())?;
            self.verified.insert(file.name.clone());
            self.manifest.indexes.push(Index { last, file });
        }
        Ok(())
    }

    fn store_manifest(&mut self, cx: Context<'_>, is_claimed: bool) -> Result<(), Error> {
        let (manifest, settings) = (&mut self.manifest, cx.settings);
        let (name, lease_ms) = (settings.writer_name.clone(), settings.lease_ms() as u64);
        manifest.writer = is_claimed.then_some(Writer { name, lease_ms, id: Some(settings.writer_id) });
        manifest.generation = manifest.generation.saturating_add(1);
        manifest.sequence = manifest.sequence.wrapping_add(1);
        manifest.written_at = Some(cx.time.steady);
        manifest.written_at_latest = Some(cx.time.peak);
        let replaced = cx.store.replace_manifest(&manifest.encode(), self.tag.as_deref());
        self.tag = Some(replaced.map_err(|e| e.about("cannot write the manifest"))?.ok_or_else(|| busy(None))?);
        self.written_at = Some(cx.time.now.mono_ms);
        Ok(())
    }
}
