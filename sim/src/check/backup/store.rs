//! The destination of the simulated backup: a directory or a bucket that fails, and that watches what is deleted.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::RefUnwindSafe;

use bytes::Bytes;
use quorate_core::backup::{Contents, Error, ErrorKind, LOCK, MANIFEST, Store};
use quorate_core::ids::Millis;

use super::audit::{Audit, View};
use super::fails;
use crate::base::rng::Stream;
use crate::check::BrokenInvariant;

#[derive(Clone, Debug)]
enum Write {
    /// Replaces what follows the first bytes of a file.
    Put {
        name: String,
        stored: usize,
        rest: Bytes,
    },
    Remove(String),
    /// Replaces the manifest if it still has this version.
    Manifest {
        bytes: Bytes,
        expected: Option<u64>,
    },
}

#[derive(Clone, Debug)]
struct State {
    random: Stream,
    is_directory: bool,
    /// The share of requests that fail, per thousand.
    failure_permille: u64,
    files: BTreeMap<String, Bytes>,
    /// The version of the manifest, which is its tag.
    version: u64,
    time: Millis,
    outage_until: Millis,
    /// The writes that timed out, each with the time at which it takes effect after all.
    late: Vec<(Millis, Write)>,
    /// Whether the calling process has been killed in the middle of a step.
    is_killed: bool,
    /// The files that a fault has deleted or truncated.
    lost: BTreeSet<String>,
    has_lost_file: bool,
    has_lost_index: bool,
    /// The files that have been deleted since the last check.
    removed: Vec<String>,
    overwritten: Option<String>,
    audit: Option<Box<Audit>>,
}

#[derive(Clone, Debug)]
pub(super) struct SimStore(RefCell<State>);

/// `Checks` has this trait, and changes its store only through `&mut`.
impl RefUnwindSafe for SimStore {}

fn unreachable() -> Error {
    Error::new(ErrorKind::Unreachable, "the destination does not respond")
}

impl State {
    /// Passes the audit, if there is one, to `work`.
    fn audit<T>(&mut self, work: impl FnOnce(&mut Audit, View<'_>) -> T) -> Option<T> {
        let Self { files, lost, has_lost_index, is_directory, time, audit, .. } = self;
        let view = View { files, lost, has_lost_index: *has_lost_index, is_directory: *is_directory, time: *time };
        audit.as_mut().map(|audit| work(audit, view))
    }

    /// Returns whether the write has taken effect.
    fn apply(&mut self, write: Write) -> Result<bool, Error> {
        match write {
            Write::Put { name, stored, rest } => {
                let old = self.files.get(&name);
                if old.is_some_and(|old| *old != rest) && !self.is_directory {
                    self.overwritten = Some(name.clone());
                }
                let start = old.map_or(&[][..], |old| old).get(..stored).ok_or_else(Error::missing)?;
                let bytes = [start, &rest].concat().into();
                if stored == 0 {
                    self.lost.remove(&name);
                }
                self.audit(|audit, _| audit.put(&name, stored));
                self.files.insert(name, bytes);
            }
            Write::Remove(name) => {
                let Some(bytes) = self.files.remove(&name) else { return Ok(true) };
                self.audit(|audit, view| audit.removed(&name, &bytes, view));
                self.removed.push(name);
            }
            Write::Manifest { expected, .. } if expected != self.files.get(MANIFEST).map(|_| self.version) => {
                return Ok(false);
            }
            Write::Manifest { bytes, .. } => {
                self.audit(|audit, view| audit.stored(&bytes, view));
                self.files.insert(MANIFEST.into(), bytes);
                self.version += 1;
            }
        }
        Ok(true)
    }

    fn has_failure(&mut self) -> bool {
        self.failure_permille > 0 && self.random.permille(self.failure_permille)
    }

    fn admit(&mut self) -> Result<(), Error> {
        if self.is_killed || self.time < self.outage_until || self.has_failure() { Err(unreachable()) } else { Ok(()) }
    }

    fn write(&mut self, write: Write) -> Result<bool, Error> {
        self.admit()?;
        if !self.has_failure() {
            return self.apply(write);
        }
        match self.random.below(6) {
            0 if matches!(write, Write::Put { .. }) => {
                self.audit(|audit, _| audit.has_been_full = true);
                return Err(Error::new(ErrorKind::Full, "no space is left"));
            }
            1 | 2 if !self.is_directory => {
                self.late.push((self.time + self.random.log_between(1, 3000) as Millis, write))
            }
            3 => self.is_killed = true,
            kind => {
                self.is_killed = kind == 4;
                self.apply(write)?;
            }
        }
        Err(unreachable())
    }
}

impl SimStore {
    pub(super) fn new(mut random: Stream, audit: Audit) -> Self {
        let (is_directory, failure_permille) = (random.permille(400), [0, 3, 15][random.index(3)]);
        let files = is_directory.then(|| (LOCK.to_owned(), Bytes::new())).into_iter().collect();
        let (version, time, outage_until, late, is_killed, lost, removed, overwritten) = Default::default();
        Self(RefCell::new(State {
            random,
            is_directory,
            failure_permille,
            files,
            version,
            time,
            outage_until,
            late,
            is_killed,
            lost,
            has_lost_file: false,
            has_lost_index: false,
            removed,
            overwritten,
            audit: Some(Box::new(audit)),
        }))
    }

    /// Returns a copy of the files in a store that never fails, and has no audit.
    pub(super) fn without_faults(&self) -> Self {
        let mut original = self.0.borrow_mut();
        let audit = original.audit.take();
        let state = original.clone();
        original.audit = audit;
        Self(RefCell::new(State { failure_permille: 0, outage_until: 0, is_killed: false, ..state }))
    }

    /// Passes the audit, if there is one, to `work`.
    pub(super) fn audit<T>(&self, work: impl FnOnce(&mut Audit, View<'_>) -> T) -> Option<T> {
        self.0.borrow_mut().audit(work)
    }

    /// Returns the number of times that the manifest has been stored.
    pub(super) fn version(&self) -> u64 {
        self.0.borrow().version
    }

    pub(super) fn has_lost_file(&self) -> bool {
        self.0.borrow().has_lost_file
    }

    pub(super) fn has_lost_index(&self) -> bool {
        self.0.borrow().has_lost_index
    }

    pub(super) fn has_lock(&self) -> bool {
        self.is_directory()
    }

    pub(super) fn files(&self) -> BTreeMap<String, Bytes> {
        self.0.borrow().files.clone()
    }

    pub(super) fn lost(&self) -> BTreeSet<String> {
        self.0.borrow().lost.clone()
    }

    pub(super) fn take_kill(&self) -> bool {
        std::mem::take(&mut self.0.borrow_mut().is_killed)
    }

    pub(super) fn begin_outage(&mut self, until: Millis) {
        self.0.get_mut().outage_until = until;
    }

    /// Lets the late writes take effect whose time has come.
    pub(super) fn advance(&mut self, time: Millis) {
        let state = self.0.get_mut();
        (state.time, state.is_killed) = (time, false);
        for (_, write) in Vec::from_iter(state.late.extract_if(.., |(at, _)| *at <= time)) {
            let _ = state.apply(write);
        }
    }

    /// Deletes or truncates a snapshot, a segment or an index.
    pub(super) fn lose_file(&mut self) {
        let state = self.0.get_mut();
        let names: Vec<&String> = state.files.keys().filter(|name| ![LOCK, MANIFEST].contains(&&***name)).collect();
        let Some(name) = state.random.pick(&names).cloned() else { return };
        if let Some(bytes) = state.files.remove(&name).filter(|bytes| !bytes.is_empty() && state.random.permille(500)) {
            // The start of every file is listed, but its end may not be.
            state.files.insert(name.clone(), bytes.slice(..state.random.index(bytes.len().min(40))));
        }
        (state.has_lost_file, state.has_lost_index) = (true, state.has_lost_index || name.starts_with("index."));
        state.lost.insert(name);
    }

    /// Checks that no object has been written twice, and that no file has been deleted which the manifest lists.
    /// Returns what the backup holds if files have been deleted.
    pub(super) fn check(&mut self) -> Result<Option<Contents>, BrokenInvariant> {
        let state = self.0.get_mut();
        state.audit(|audit, _| audit.violation.take()).flatten().map_or(Ok(()), Err)?;
        if let Some(name) = state.overwritten.take() {
            return fails(&format!("overwrites {name}"), "an object is written once");
        }
        let removed = std::mem::take(&mut state.removed);
        if removed.is_empty() {
            return Ok(None);
        }
        let contents =
            Contents::open(&self.without_faults()).or_else(|error| fails("cannot be opened", error.message))?;
        let state = self.0.get_mut();
        let is_gone = |name: &String| removed.contains(name) && !state.files.contains_key(name);
        if let Some(file) = contents.catalog().files().find(|file| is_gone(&file.name)) {
            return fails(&format!("deletes {}", file.name), "the manifest lists that file");
        }
        match &contents.damage {
            Some(damage) if state.lost.is_empty() => fails("deletes an index", &**damage),
            _ => Ok(Some(contents)),
        }
    }
}

impl Store for SimStore {
    fn is_directory(&self) -> bool {
        self.0.borrow().is_directory
    }

    fn read(&self, name: &str, offset: u64, length: u64, each: &mut dyn FnMut(&[u8])) -> Result<(), Error> {
        self.0.borrow_mut().admit()?;
        let bytes = self.0.borrow().files.get(name).cloned().ok_or_else(Error::missing)?;
        let rest = bytes.get(offset as usize..).unwrap_or_default();
        let read = &rest[..rest.len().min(length.try_into().unwrap_or(usize::MAX))];
        self.audit(|audit, view| {
            if !view.lost.contains(name) {
                audit.read(name, offset, offset + read.len() as u64);
            }
        });
        each(read);
        Ok(())
    }

    fn list(&self) -> Result<Vec<(String, u64)>, Error> {
        let mut state = self.0.borrow_mut();
        state.admit()?;
        Ok(state.files.iter().map(|(name, bytes)| (name.clone(), bytes.len() as u64)).collect())
    }

    fn put(&self, name: &str, bytes: &[u8], stored: usize) -> Result<(), Error> {
        let rest = Bytes::copy_from_slice(&bytes[stored..]);
        self.0.borrow_mut().write(Write::Put { name: name.into(), stored, rest }).map(drop)
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.0.borrow_mut().write(Write::Remove(name.into())).map(drop)
    }

    fn manifest(&self) -> Result<Option<(Vec<u8>, String)>, Error> {
        let mut state = self.0.borrow_mut();
        state.admit()?;
        Ok(state.files.get(MANIFEST).map(|bytes| (bytes.to_vec(), state.version.to_string())))
    }

    fn replace_manifest(&self, bytes: &[u8], expected: Option<&str>) -> Result<Option<String>, Error> {
        let (bytes, expected) = (Bytes::copy_from_slice(bytes), expected.and_then(|tag| tag.parse().ok()));
        let mut state = self.0.borrow_mut();
        Ok(state.write(Write::Manifest { bytes, expected })?.then(|| state.version.to_string()))
    }
}
