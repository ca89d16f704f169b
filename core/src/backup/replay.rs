//! Restores the newest point in memory without its values, to find out whether a restore would succeed
//! (docs/protocol/backup.md 1.5).

use alloc::boxed::Box;
use alloc::string::String;

use super::restorer::Values;
use super::{Catalog, Error, ErrorKind, File, Files, Findings, Point, Refusal, Restorer, Storage, Store};
use crate::config::TtlForms;
use crate::ids::Zxid;
use crate::tree::DataTree;

/// The task of restoring the newest point from the newest snapshot.
#[derive(Clone, Debug)]
pub(super) struct Replay {
    /// A transaction, and the digest that a server's tree had after it.
    pub(super) witness: Option<(Zxid, u64)>,
    /// Whether the result includes the tree, so that a later replay can continue from it.
    pub(super) keeps_tree: bool,
}

/// The result of a [`Replay`] whose files are intact.
#[derive(Clone, Debug)]
pub(super) enum Replayed {
    /// The point with this zxid can be restored.
    To(Zxid, Option<Box<DataTree>>),
    /// A restore refuses a transaction, although the backup has it as the ensemble logged it.
    Refused {
        /// The state before that transaction.
        good: Point,
        /// The file, the transaction and its problem.
        why: String,
    },
}

/// Reads files for a [`Restorer`], and notes which are intact, so that none is read twice.
struct Noting<'a> {
    store: &'a dyn Store,
    findings: &'a mut Findings,
}

impl Storage for Noting<'_> {
    fn read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), String> {
        self.try_read(file, each).map_err(|error| error.message)
    }

    fn try_read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), Error> {
        let read = Files(self.store).try_read(file, each);
        match &read {
            Ok(()) => self.findings.intact.push(file.name.clone()),
            Err(error) if error.kind == ErrorKind::Damaged => {
                self.findings.damaged.push((file.name.clone(), error.clone().about(&file.name).message));
            }
            Err(_) => {}
        }
        read
    }
}

impl Replay {
    /// Replays up to the end of the catalog. `tree` is the result of an earlier replay of the newest range, if any.
    /// The findings have either a damaged file or the result, unless the catalog is empty.
    pub(super) fn run(&self, catalog: &Catalog, store: &dyn Store, tree: Option<DataTree>) -> Result<Findings, Error> {
        let mut findings = Findings::default();
        let Some((snapshot, chain)) = catalog.snapshots().next_back().zip(catalog.chains.last()) else {
            return Ok(findings);
        };
        let storage = &mut Noting { store, findings: &mut findings };
        let mut restorer = Restorer { catalog, storage, ttl_forms: TtlForms::Extended };
        let restored = tree.map_or_else(|| restorer.load(snapshot, Values::Digested), Ok).and_then(|mut tree| {
            let start = Point { zxid: tree.last_zxid(), time: snapshot.time };
            restorer.replay(&mut tree, start, chain.last, self.witness).map(|()| tree)
        });
        match restored {
            Err(Refusal::Unreadable(error)) => return Err(error),
            _ if !findings.damaged.is_empty() => {}
            Ok(tree) => findings.replayed = Some(Replayed::To(chain.last, self.keeps_tree.then(|| Box::new(tree)))),
            Err(Refusal::Damaged { what, nearest: Some(good) }) => {
                findings.replayed = Some(Replayed::Refused { good, why: what });
            }
            // The snapshot is stored as the server sent it, and does not load.
            Err(Refusal::Damaged { what, nearest: None }) => findings.damaged.push((snapshot.file.name.clone(), what)),
            Err(other) => return Err(other.into_error()),
        }
        Ok(findings)
    }
}
