//! Opens a backup. No lock is needed: a writer only adds files and bytes, apart from what it has replaced.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::manifest::Manifest;
use super::name::{Kind, Name};
use super::rebuild::{Obsolete, Rebuilt, rebuild};
use super::store::split_damage;
use super::{Catalog, ClockStep, Error, ErrorKind, LOCK, Recorder, Store};

pub(super) const NO_MANIFEST: &str = "the file manifest is missing";

/// What a backup held when it was opened.
#[derive(Clone, Debug)]
pub struct Contents {
    pub(super) manifest: Manifest,
    pub(super) tag: Option<String>,
    /// The catalog, the cursor and the clock steps.
    pub recorder: Recorder,
    /// What is wrong with the manifest or an index. The catalog then comes from the other files.
    pub damage: Option<String>,
}

/// A manifest as it is stored.
pub(super) struct Stored {
    pub(super) bytes: Vec<u8>,
    pub(super) tag: String,
    /// The manifest, or its damage.
    pub(super) decoded: Result<Manifest, String>,
}

impl Stored {
    pub(super) fn read(store: &dyn Store) -> Result<Option<Self>, Error> {
        Ok(match split_damage(store.manifest().map_err(|e| e.about("cannot read the manifest")))? {
            Ok(None) => None,
            Ok(Some((bytes, tag))) => Some(Self { decoded: split_damage(Manifest::decode(&bytes))?, bytes, tag }),
            Err(damage) => Some(Self { decoded: Err(damage), bytes: Vec::new(), tag: String::new() }),
        })
    }
}

pub(super) fn no_backup() -> Error {
    Error::new(ErrorKind::NotABackup, "there is no backup here; `quorate backup` creates one")
}

pub(super) fn list(store: &dyn Store) -> Result<Vec<(String, u64)>, Error> {
    // This failure says nothing about any one file.
    let as_other = |e: Error| if e.kind == ErrorKind::Damaged { Error::new(ErrorKind::Other, e.message) } else { e };
    store.list().map_err(|e| as_other(e).about("cannot list the files"))
}

/// Returns whether these files without a manifest are a backup's. A server's data directory has the same names as a
/// backup in a directory, except for the lock and the indexes.
pub(super) fn are_of_backup(store: &dyn Store, files: &[(String, u64)]) -> bool {
    let names = || files.iter().filter_map(|(name, _)| Name::parse(name));
    let is_marked = files.iter().any(|(name, _)| name == LOCK) || names().any(|name| name.kind == Kind::Index);
    names().next().is_some() && (is_marked || !store.is_directory() || names().all(|name| name.generation > 0))
}

/// Checks that the files of a location without a manifest are a backup's.
fn check_files(store: &dyn Store) -> Result<(), Error> {
    let files = list(store)?;
    if are_of_backup(store, &files) {
        Ok(())
    } else if files.iter().any(|(name, _)| Name::parse(name).is_some()) {
        let why = "there is no manifest, and these may be a server's files; if they are a backup's, create an empty \
                   file backup.lock in the same directory";
        Err(Error::new(ErrorKind::NotABackup, why))
    } else {
        Err(no_backup())
    }
}

/// Returns what all intact files of a backup hold, if those that its manifest does not list may add a point: a snapshot,
/// or a segment in place of a missing one.
pub fn with_unlisted_files(contents: &Contents, store: &dyn Store) -> Result<Option<Contents>, Error> {
    let listed: BTreeSet<&str> = contents.catalog().files().map(|file| &*file.name).collect();
    let mut missing = listed.clone();
    let files = list(store)?;
    let unlisted = files.iter().filter(|(name, _)| !missing.remove(&**name)).filter_map(|(name, _)| Name::parse(name));
    let kinds: Vec<Kind> = unlisted.map(|name| name.kind).collect();
    if !(kinds.contains(&Kind::Snapshot) || (kinds.contains(&Kind::Log) && !missing.is_empty())) {
        return Ok(None);
    }
    let mut rebuilt = contents.clone();
    rebuilt.rebuild(store, Obsolete::Use)?;
    rebuilt.damage = Some("the files that the manifest lists do not give that point".into());
    let has_more = rebuilt.catalog().files().any(|file| !listed.contains(&*file.name));
    Ok(has_more.then_some(rebuilt))
}

impl Contents {
    /// Opens a backup. If its manifest or an index is lost, this reads all other files to find out what it holds.
    pub fn open(store: &dyn Store) -> Result<Self, Error> {
        Self::of(store, Stored::read(store)?)
    }

    /// Checks that a location has a manifest, or other files that only a backup has.
    pub fn check_exists(store: &dyn Store) -> Result<(), Error> {
        if Stored::read(store)?.is_some() { Ok(()) } else { check_files(store) }
    }

    pub(super) fn of(store: &dyn Store, stored: Option<Stored>) -> Result<Self, Error> {
        let mut contents = Self::as_listed(store, stored)?;
        if contents.damage.is_some() {
            contents.rebuild(store, Obsolete::Skip)?;
        }
        Ok(contents)
    }

    /// Opens a backup, which holds nothing if there is any damage.
    pub(super) fn as_listed(store: &dyn Store, stored: Option<Stored>) -> Result<Self, Error> {
        let (tag, decoded) = match stored {
            Some(Stored { tag, decoded, .. }) => (Some(tag), decoded),
            None => check_files(store).map(|()| (None, Err(NO_MANIFEST.into())))?,
        };
        let (manifest, catalog) = match decoded {
            Ok(manifest) => (manifest.clone(), split_damage(manifest.catalog(store))?),
            Err(damage) => (Manifest::default(), Err(damage)),
        };
        let damage = match catalog {
            Ok(catalog) => {
                let recorder = Recorder::resume(catalog, manifest.cursor.clone(), manifest.clock_steps.clone());
                return Ok(Self { manifest, tag, recorder, damage: None });
            }
            Err(damage) => Some(damage),
        };
        // A running writer may have stored its first manifest, or replaced an index, in the meantime.
        let indexes = |manifest: &Manifest| Vec::from_iter(manifest.indexes.iter().map(|index| index.file.clone()));
        let is_newer = |current: &Manifest| tag.is_none() || !indexes(current).starts_with(&indexes(&manifest));
        match Stored::read(store)? {
            Some(current) if current.decoded.as_ref().is_ok_and(is_newer) => Self::as_listed(store, Some(current)),
            _ => Ok(Self { manifest, tag, recorder: Recorder::default(), damage }),
        }
    }

    /// Replaces the catalog by what the snapshots and segments hold. Returns why some of them cannot be used.
    pub(super) fn rebuild(&mut self, store: &dyn Store, obsolete: Obsolete) -> Result<Vec<String>, Error> {
        // The entries of the indexes help too, as far as they could be read.
        if self.damage.is_none() {
            self.manifest.segments.clone_from(&self.recorder.catalog().segments);
        }
        let Rebuilt { recorder, problems } = rebuild(store, &self.manifest, obsolete)?;
        self.manifest.indexes.clear();
        self.manifest.describe(&recorder);
        self.recorder = recorder;
        Ok(problems)
    }

    /// Returns what can be restored.
    #[must_use]
    pub const fn catalog(&self) -> &Catalog {
        self.recorder.catalog()
    }

    /// Returns the places at which the times of the transactions go back.
    #[must_use]
    pub fn clock_steps(&self) -> &[ClockStep] {
        self.recorder.clock_steps()
    }

    /// Returns the snapshots and segments that begin after the end of the backup. A killed writer can leave one of
    /// each, and an older copy of the manifest any number.
    pub fn files_after_end(&self, store: &dyn Store) -> Result<Vec<String>, Error> {
        let files = list(store)?;
        // A running writer has listed most of its new files by now.
        let current = Stored::read(store)?.and_then(|stored| stored.decoded.ok());
        let cursors = [self.recorder.cursor(), current.as_ref().and_then(|manifest| manifest.cursor.as_ref())];
        let end = cursors.into_iter().flatten().map(|cursor| cursor.zxid).max();
        let is_later = |name: Name| name.kind != Kind::Index && Some(name.zxid) > end;
        let mut later: Vec<String> = files.into_iter().map(|(name, _)| name).collect();
        later.retain(|name| Name::parse(name).is_some_and(is_later));
        later.sort();
        let is_being_written = current.is_some_and(|manifest| manifest.writer.is_some()) && later.len() <= 2;
        Ok(if is_being_written { Vec::new() } else { later })
    }
}
