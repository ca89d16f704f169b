//! Writes a backup so that it is valid whenever the process is killed.
//!
//! Files are stored and read back first, then the manifest is replaced atomically, and only then are files deleted.
//! A directory is locked against a second writer. In S3, each writer has its own file names and replaces the manifest
//! only if it is unchanged, so a writer that was superseded can harm nothing.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::backup::{Recorder, Retention};
use quorate_core::ids::Zxid;
use quorate_support::process;

use crate::checksum::{Checksum, read_verified};
use crate::error::Error;
use crate::manifest::{Index, Manifest, Writer, generation_of};
use crate::progress::note;
use crate::store::{LOCK, PART, Store};

/// The number of segments in an index.
const INDEX_SEGMENTS: usize = 128;
/// The number of bytes of transactions from which a commit does not wait for its interval.
const UNSAVED_MAX: usize = 4 << 20;
/// The shortest and longest time for which a silent writer is awaited.
const LEASE_RANGE: [Duration; 2] = [Duration::from_secs(10), Duration::from_secs(3 * 3600)];

/// The files of one writer.
#[derive(Clone)]
pub(crate) struct Files {
    pub(crate) store: Arc<dyn Store>,
    location: String,
    /// The end of every new file's name.
    suffix: String,
}

impl Files {
    pub(crate) fn name(&self, kind: &str, zxid: Zxid) -> String {
        format!("{kind}.{:x}{}", zxid.0, self.suffix)
    }

    pub(crate) fn cannot_write(&self, name: &str, e: &io::Error) -> Error {
        format!("{}: cannot write {name}: {e}", self.location).into()
    }

    /// Reads back what was just written after the bytes that `before` covers.
    pub(crate) fn read_back(&self, file: &quorate_core::backup::File, before: Checksum) -> Result<(), Error> {
        let read = read_verified(&*self.store, file, before, &mut |_| {});
        read.map_err(|why| format!("{}: {} was not stored as written: {why}", self.location, file.name).into())
    }

    /// Removes a file that the manifest does not name. If that fails, the next writer removes it.
    pub(crate) fn discard(&self, name: &str) {
        if let Err(e) = self.store.remove(name) {
            note(&format!("warning: {}: cannot remove {name}: {e}", self.location));
        }
    }
}

/// A backup that this process alone writes.
pub(crate) struct Destination {
    pub(crate) files: Files,
    pub(crate) recorder: Recorder,
    manifest: Manifest,
    tag: Option<String>,
    /// The checksum of the stored part of the open segment.
    open_sum: Checksum,
    _lock: Option<File>,
}

fn busy(location: &str, writer: Option<&Writer>) -> Error {
    let name = writer.map(|writer| format!(" ({})", writer.name)).unwrap_or_default();
    format!("{location}: another `quorate backup`{name} is writing here; stop it, or choose another destination").into()
}

/// Returns the manifest and its tag. A destination without a manifest must be empty.
pub(crate) fn inspect(store: &dyn Store, location: &str) -> Result<(Manifest, Option<String>), Error> {
    let unreadable = |e: io::Error| Error::from(format!("{location}: {e}"));
    // Listing first means that another writer's first files cannot look like foreign ones.
    let names =
        if store.manifest().map_err(unreadable)?.is_none() { store.list().map_err(unreadable)? } else { Vec::new() };
    if let Some((bytes, tag)) = store.manifest().map_err(unreadable)? {
        return Ok((Manifest::decode(&bytes).map_err(|why| format!("{location}: {why}"))?, Some(tag)));
    }
    let is_harmless = |name: &str| name.starts_with('.') || [LOCK, "part.manifest", "lost+found"].contains(&name);
    match names.iter().map(|(name, _)| name).find(|name| !is_harmless(name)) {
        Some(name) => Err(Error::usage(format!(
            "{location} has files such as {name:?} but no backup manifest; choose an empty or new destination"
        ))),
        None => Ok((Manifest::default(), None)),
    }
}

/// Waits until the writer that the manifest names has finished or has been silent for its whole lease.
fn await_lease(store: &dyn Store, location: &str) -> Result<(Manifest, Option<String>), Error> {
    let (manifest, tag) = inspect(store, location)?;
    let Some(writer) = &manifest.writer else { return Ok((manifest, tag)) };
    let lease = Duration::from_millis(writer.lease_ms).clamp(LEASE_RANGE[0], LEASE_RANGE[1]);
    note(&format!("{location}: waiting up to {} s to see whether {} still writes", lease.as_secs(), writer.name));
    let began = Instant::now();
    while began.elapsed() < lease {
        thread::sleep(Duration::from_millis(500));
        let (current, current_tag) = inspect(store, location)?;
        match &current.writer {
            None => return Ok((current, current_tag)),
            Some(writer) if current_tag != tag => return Err(busy(location, Some(writer))),
            Some(_) => {}
        }
    }
    Ok((manifest, tag))
}

impl Destination {
    /// Becomes the only writer. The caller must then commit about once in each `interval`.
    pub(crate) fn claim(store: Arc<dyn Store>, location: &str, interval: Duration) -> Result<Self, Error> {
        let lock = store.lock().map_err(|e| match e.kind() {
            ErrorKind::ResourceBusy => {
                busy(location, inspect(&*store, location).ok().and_then(|(found, _)| found.writer).as_ref())
            }
            _ => format!("{location}: {e}").into(),
        })?;
        let (mut manifest, tag) =
            if lock.is_some() { inspect(&*store, location) } else { await_lease(&*store, location) }?;
        let catalog = manifest.catalog(&*store).map_err(|why| format!("{location}: {why}"))?;
        manifest.generation = manifest.generation.saturating_add(1);
        let name = format!("process {} on {}", std::process::id(), process::host_name());
        manifest.writer = Some(Writer { name, lease_ms: (interval * 3).max(LEASE_RANGE[0]).as_millis() as u64 });
        let suffix = if lock.is_some() { String::new() } else { format!(".{}", manifest.generation) };
        let mut destination = Self {
            files: Files { store, location: location.to_owned(), suffix },
            recorder: Recorder::new(catalog, manifest.cursor.clone()),
            manifest,
            tag,
            open_sum: Checksum::of(&[]),
            _lock: lock,
        };
        destination.write_manifest()?;
        Ok(destination)
    }

    fn names(&self) -> BTreeSet<String> {
        let files = self.recorder.catalog().files().chain(self.manifest.indexes.iter().map(|index| &index.file));
        files.map(|file| file.name.clone()).collect()
    }

    /// Removes what earlier writers left behind, and returns a file that the newest point needs but that is missing.
    pub(crate) fn tidy(&self) -> Result<Option<String>, Error> {
        let listed = self.files.store.list().map_err(|e| format!("{}: {e}", self.files.location))?;
        let (needed, listed) = (self.names(), listed.into_iter().map(|(name, _)| name).collect::<BTreeSet<_>>());
        let is_stale = |name: &str| {
            name.starts_with(PART)
                || generation_of(name).is_some_and(|generation| generation < self.manifest.generation)
        };
        listed.difference(&needed).filter(|name| is_stale(name)).for_each(|name| self.files.discard(name));
        let catalog = self.recorder.catalog();
        let Some(newest) = catalog.snapshots().next_back() else { return Ok(None) };
        let segments = catalog.segments_between(newest.zxid, Zxid(i64::MAX)).iter().map(|segment| &segment.file);
        Ok(segments.chain([&newest.file]).find(|file| !listed.contains(&file.name)).map(|file| file.name.clone()))
    }

    /// Returns whether so much is unsaved that it must be committed before more is added.
    pub(crate) fn is_full(&self) -> bool {
        self.recorder.unsaved().is_some_and(|open| open.bytes.len() - open.stored >= UNSAVED_MAX)
    }

    /// Stores what the recorder has collected, and makes it part of the backup.
    pub(crate) fn commit(&mut self) -> Result<(), Error> {
        let files = &self.files;
        if let Some(open) = self.recorder.unsaved() {
            let name = files.name("log", open.first);
            files.store.put(&name, open.bytes, open.stored).map_err(|e| files.cannot_write(&name, &e))?;
            let before = if open.stored == 0 { Checksum::of(&[]) } else { self.open_sum.clone() };
            let mut sum = before.clone();
            sum.add(&open.bytes[open.stored..]);
            let (file, is_full) = (sum.file(name), open.bytes.len() >= files.store.segment_bytes());
            files.read_back(&file, before)?;
            self.open_sum = sum;
            self.recorder.saved(file, is_full);
        }
        self.write_manifest()
    }

    fn write_manifest(&mut self) -> Result<(), Error> {
        let (files, catalog, manifest) = (&self.files, self.recorder.catalog(), &mut self.manifest);
        let start = catalog.chains.first().map(|chain| chain.first().zxid);
        manifest.indexes.retain(|index| Some(index.last) > start);
        let indexed = manifest.indexes.last().map(|index| index.last);
        let mut rest = &catalog.segments[catalog.segments.partition_point(|segment| Some(segment.last) <= indexed)..];
        // The newest segment stays in the manifest, because it may still grow.
        while let Some((full, later)) = rest.split_at_checked(INDEX_SEGMENTS).filter(|(_, later)| !later.is_empty()) {
            let (bytes, last) = (serde_json::to_vec(full).map_err(|e| e.to_string())?, full[INDEX_SEGMENTS - 1].last);
            let file = Checksum::of(&bytes).file(files.name("index", last));
            files.store.put(&file.name, &bytes, 0).map_err(|e| files.cannot_write(&file.name, &e))?;
            files.read_back(&file, Checksum::of(&[]))?;
            manifest.indexes.push(Index { last, file });
            rest = later;
        }
        manifest.sequence = manifest.sequence.wrapping_add(1);
        (manifest.chains, manifest.segments) = (catalog.chains.clone(), rest.to_vec());
        manifest.cursor = self.recorder.cursor().cloned();
        let replaced = files.store.replace_manifest(&manifest.encode(), self.tag.as_deref());
        let tag = replaced.map_err(|e| files.cannot_write("the manifest", &e))?;
        self.tag = Some(tag.ok_or_else(|| busy(&files.location, None))?);
        Ok(())
    }

    /// Applies the retention rules, and returns the number of removed snapshots.
    pub(crate) fn expire(&mut self, retention: Retention) -> Result<usize, Error> {
        self.commit()?;
        let before = self.names();
        let removed = self.recorder.expire(retention);
        if removed > 0 {
            self.write_manifest()?;
            before.difference(&self.names()).for_each(|name| self.files.discard(name));
        }
        Ok(removed)
    }

    /// Commits for the last time, and lets the next writer start without waiting.
    pub(crate) fn release(&mut self) -> Result<(), Error> {
        self.manifest.writer = None;
        self.commit()
    }
}
