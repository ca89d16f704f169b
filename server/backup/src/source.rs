//! Reads a backup. No lock is needed: a writer only adds files and bytes, apart from what retention removes.

use std::path::Path;
use std::sync::Arc;

use quorate_core::backup::{At, Catalog, File, Refusal, Restorer, Storage};
use quorate_core::config::TtlForms;
use quorate_core::ids::Zxid;
use quorate_core::tree::DataTree;
use quorate_core::wire::txnlog::Record;
use quorate_support::text;

use crate::checksum::{Checksum, read_verified};
use crate::error::{Error, Point};
use crate::manifest::{Manifest, generation_of};
use crate::progress::Progress;
use crate::store::{self, LOCK, MANIFEST, Store};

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

/// A backup that is open for reading, as it was when it was opened.
pub struct Source {
    location: String,
    store: Arc<dyn Store>,
    pub(crate) catalog: Catalog,
}

struct Files<'a> {
    store: &'a dyn Store,
    progress: Progress,
    report: &'a mut dyn FnMut(&str),
}

impl Storage for Files<'_> {
    fn read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), String> {
        let mut read = 0;
        read_verified(self.store, file, Checksum::of(&[]), &mut |chunk| {
            each(chunk);
            read += chunk.len() as u64;
            if self.progress.is_due() {
                (self.report)(&format!("reading {}: {} of {}", file.name, text::size(read), text::size(file.bytes)));
            }
        })
    }
}

impl Source {
    /// Returns whether a location names a backup, as opposed to a data directory or a snapshot file.
    #[must_use]
    pub fn is_backup(location: &str) -> bool {
        location.contains("://") || [MANIFEST, LOCK].iter().any(|name| Path::new(location).join(name).exists())
    }

    /// Opens the backup in a directory or at `s3://BUCKET/PREFIX`, and checks its manifest.
    pub fn open(location: &str) -> Result<Self, Error> {
        let store = store::open(location)?;
        let load = || {
            let stored = store.manifest().map_err(|e| format!("{location}: cannot read the manifest: {e}"))?;
            let Some((bytes, _)) = stored else {
                return Err(
                    if store.list().is_ok_and(|names| names.iter().any(|(name, _)| generation_of(name).is_some())) {
                        format!("{location}: the file manifest is missing; `quorate snapshot` can read the other files")
                            .into()
                    } else {
                        Error::usage(format!("{location}: there is no backup here; `quorate backup` creates one"))
                    },
                );
            };
            let catalog = Manifest::decode(&bytes).and_then(|manifest| manifest.catalog(&*store));
            catalog.map_err(|why| Error::from(format!("{location}: {why}")))
        };
        // Retention may have removed an index between the two reads.
        let catalog = load().or_else(|_| load())?;
        Ok(Self { location: location.to_owned(), store, catalog })
    }

    /// Returns the ranges that can be restored, oldest first.
    #[must_use]
    pub fn ranges(&self) -> Vec<Range> {
        let chains = self.catalog.chains.iter();
        chains
            .map(|chain| Range {
                first: chain.first().into(),
                last: chain.end().into(),
                gap_before: chain.gap_before.clone(),
            })
            .collect()
    }

    fn with_restorer<T>(&self, report: &mut dyn FnMut(&str), work: impl FnOnce(&mut Restorer<'_>) -> T) -> T {
        let mut files = Files { store: &*self.store, progress: Progress::new(), report };
        work(&mut Restorer { catalog: &self.catalog, storage: &mut files, ttl_forms: TtlForms::Extended })
    }

    fn explain(&self, at: At, refusal: Refusal) -> Error {
        let (what, nearest) = match (refusal, at) {
            (Refusal::Damaged { what, nearest }, _) => (what, nearest),
            (Refusal::NotCovered { nearest: None }, _) | (Refusal::NotCovered { .. }, At::Latest) => {
                ("the backup is empty, because its first snapshot has not been completed".to_owned(), None)
            }
            (Refusal::NotCovered { nearest }, At::Zxid(zxid)) => {
                (format!("the backup has no transaction {zxid}"), nearest)
            }
            (Refusal::NotCovered { nearest }, At::Time(time)) => {
                (format!("{} is outside the ranges that the backup covers", text::time(time)), nearest)
            }
        };
        Error { message: format!("{}: {what}", self.location), nearest: nearest.map(Point::from), is_usage: false }
    }

    /// Returns the last transaction of the state that `at` stands for.
    pub fn resolve(&self, at: At) -> Result<Point, Error> {
        let point = self.with_restorer(&mut |_| {}, |restorer| restorer.resolve(at));
        point.map(Point::from).map_err(|refusal| self.explain(at, refusal))
    }

    /// Rebuilds the tree just after `zxid`, and verifies checksums, continuity and digests on the way. `progress`
    /// receives a message every two seconds.
    pub fn tree(&self, zxid: Zxid, progress: &mut dyn FnMut(&str)) -> Result<DataTree, Error> {
        let tree = self.with_restorer(progress, |restorer| restorer.tree(zxid));
        tree.map_err(|refusal| self.explain(At::Zxid(zxid), refusal))
    }

    /// Passes the verified transactions after `after` up to `to`, which must be in one range, to `each`.
    pub fn transactions(&self, after: Zxid, to: Zxid, each: &mut dyn FnMut(&Record)) -> Result<(), Error> {
        let read = self.with_restorer(&mut |_| {}, |restorer| restorer.transactions(after, to, each));
        read.map_err(|refusal| self.explain(At::Zxid(to), refusal))
    }

    /// Replays the whole backup. Returns its problems, each of which begins with the name of a file.
    pub(crate) fn verify(&self, progress: &mut dyn FnMut(&str)) -> Vec<String> {
        self.with_restorer(progress, |restorer| restorer.verify())
    }
}
