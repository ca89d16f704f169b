//! Reads a backup.

use std::path::Path;

use quorate_core::backup::with_unlisted_files;
use quorate_core::backup::{self, At, Candidates, Contents, File, LOCK, MANIFEST, Refusal, Restorer, Storage};
use quorate_core::config::TtlForms;
use quorate_core::ids::Zxid;
use quorate_core::tree::DataTree;
use quorate_core::wire::txnlog::Record;
use quorate_support::text;

use crate::admin;
use crate::args::Connection;
use crate::error::{Cause, Error, Point};
use crate::files::Files;
use crate::tail::Tail;

/// A part of the history in which every transaction can be restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Range {
    /// The oldest state.
    pub first: Point,
    /// The newest state, and the time up to which the backup is known to be complete.
    pub last: Point,
    /// Why the range does not continue the one before it.
    pub gap_before: Option<String>,
}

/// A backup that is open for reading, as it was when it was opened. It prints warnings and progress on standard error.
pub struct Source {
    location: String,
    files: Files,
    pub(crate) contents: Contents,
    tail: Tail,
}

impl Storage for &Source {
    fn read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), String> {
        self.try_read(file, each).map_err(|error| error.message)
    }

    fn try_read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), backup::Error> {
        match self.tail.0.get(&file.name) {
            Some(bytes) => each(bytes),
            None => backup::Files(&self.files).try_read(file, each)?,
        }
        Ok(())
    }
}

impl Source {
    /// Returns whether a location names a backup, as opposed to a data directory or a snapshot file.
    #[must_use]
    pub fn is_backup(location: &str) -> bool {
        location.contains("://")
            || [MANIFEST, LOCK].iter().any(|name| Path::new(location).join(name).exists())
            || Files::open(location).is_ok_and(|files| Contents::check_exists(&files).is_ok())
    }

    /// Opens the backup in a directory or in object storage. If its manifest is lost, the other files are used.
    pub fn open(location: &str) -> Result<Self, Error> {
        let files = Files::open(location)?.with_progress();
        let contents = Contents::open(&files).map_err(|error| files.error(error))?;
        Ok(Self { location: location.to_owned(), files, contents, tail: Tail::default() })
    }

    /// Warns if the manifest does not describe the files, and returns those that lie beyond its end.
    pub fn check_manifest(&self) -> Vec<String> {
        if let Some(damage) = &self.contents.damage {
            self.files.note(&format!(
                "warning: {damage}; using the snapshots and logs that are intact. `quorate backup repair` stores the \
                 result"
            ));
            return Vec::new();
        }
        // Credentials for a restore need not allow listing.
        let later = self.contents.files_after_end(&self.files).unwrap_or_default();
        if let Some(first) = later.first() {
            self.files.note(&format!(
                "warning: the manifest ends before {}, such as {first}, so it may be an older copy; `quorate backup \
                 repair` adds what belongs to the backup",
                text::count(later.len() as u64, "file")
            ));
        }
        later
    }

    /// Returns the backup with the intact files that its manifest does not list, if they add anything.
    #[must_use]
    pub fn with_unlisted_files(&self) -> Option<Self> {
        if self.contents.damage.is_some() || !self.tail.0.is_empty() {
            return None;
        }
        // Credentials for a restore need not allow listing.
        let contents = with_unlisted_files(&self.contents, &self.files).ok()??;
        Some(Self { location: self.location.clone(), files: self.files.clone(), contents, tail: Tail::default() })
    }

    /// Returns the ranges that can be restored, oldest first.
    #[must_use]
    pub fn ranges(&self) -> Vec<Range> {
        let chains = self.contents.catalog().chains.iter();
        chains
            .map(|chain| Range {
                first: chain.first().into(),
                last: chain.end().into(),
                gap_before: chain.gap_before.clone(),
            })
            .collect()
    }

    /// Reads the transactions after the end of the backup from the servers, as far as `at` needs them. The backup
    /// itself does not change.
    pub fn extend(&mut self, connection: &Connection, at: At) -> Result<(), Error> {
        Ok(self.tail.read(&mut self.contents.recorder, &admin::servers(connection)?, at)?)
    }

    pub(crate) fn with_restorer<T>(mut self: &Self, work: impl FnOnce(&mut Restorer<'_>) -> T) -> T {
        work(&mut Restorer { catalog: self.contents.catalog(), storage: &mut self, ttl_forms: TtlForms::Extended })
    }

    /// Returns the backup as it is now, if a writer has deleted files that this one lists.
    pub(crate) fn reopen(&self) -> Option<Self> {
        let current = Self::open(&self.location).ok().filter(|_| self.tail.0.is_empty())?;
        let names: std::collections::HashSet<_> = current.contents.catalog().files().map(|file| &file.name).collect();
        self.contents.catalog().files().any(|file| !names.contains(&file.name)).then_some(current)
    }

    fn read<T>(&self, at: At, work: impl Fn(&mut Restorer<'_>) -> Result<T, Refusal>) -> Result<T, Error> {
        let result = match self.with_restorer(&work) {
            Err(damaged @ Refusal::Damaged { .. }) if self.contents.damage.is_none() => {
                self.reopen().map_or(Err(damaged), |current| current.with_restorer(&work))
            }
            result => result,
        };
        result.map_err(|refusal| self.explain(at, refusal))
    }

    fn explain(&self, at: At, refusal: Refusal) -> Error {
        let end = self.contents.catalog().chains.last().map(backup::Chain::end);
        let after_end = |is_after: bool| is_after.then_some(Cause::AfterEnd);
        let (what, nearest, cause) = match (refusal, at) {
            (Refusal::Unreadable(error), _) => return self.files.error(error),
            (Refusal::Damaged { what, nearest }, _) => (what, nearest, None),
            (Refusal::Ambiguous(points), _) => {
                let what = Candidates::explain(&points, &|point| Point::from(point).to_string());
                (what, None, Some(Cause::Ambiguous(points)))
            }
            (Refusal::NotCovered { nearest: None }, _) | (Refusal::NotCovered { .. }, At::Latest) => {
                ("the backup has no complete and intact snapshot".to_owned(), None, None)
            }
            (Refusal::NotCovered { nearest }, At::Zxid(zxid)) => {
                let cause = after_end(end.is_some_and(|end| end.zxid < zxid));
                (format!("the backup has no transaction {zxid}"), nearest, cause)
            }
            (Refusal::NotCovered { nearest }, At::Time(time)) => {
                let cause = after_end(end.is_some_and(|end| end.time < time));
                (format!("{} is outside the ranges that the backup covers", text::time(time)), nearest, cause)
            }
        };
        Error { nearest: nearest.map(Point::from), cause, ..format!("{}: {what}", self.location).into() }
    }

    /// Returns the last transaction of the state that `at` stands for.
    pub fn resolve(&self, at: At) -> Result<Point, Error> {
        self.read(at, |restorer| restorer.resolve_with(at, self.contents.clock_steps())).map(Point::from)
    }

    /// Rebuilds the tree just after `zxid`, and verifies checksums, continuity and digests on the way.
    pub fn tree(&self, zxid: Zxid) -> Result<DataTree, Error> {
        self.read(At::Zxid(zxid), |restorer| restorer.tree(zxid))
    }

    /// Passes the verified transactions after `after` up to `to`, which must be in one range, to `each`.
    pub fn transactions(&self, after: Zxid, to: Zxid, each: &mut dyn FnMut(&Record)) -> Result<(), Error> {
        let read = self.with_restorer(|restorer| restorer.transactions(after, to, each));
        read.map_err(|refusal| self.explain(At::Zxid(to), refusal))
    }

    /// Replays the whole backup. Returns its problems, each of which names a file.
    pub(crate) fn verify(&self) -> Result<Vec<String>, Error> {
        let problems = self.with_restorer(|restorer| restorer.try_verify()).map_err(|error| self.files.error(error))?;
        Ok(self.contents.damage.iter().cloned().chain(problems).collect())
    }
}
