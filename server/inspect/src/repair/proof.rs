//! Replays an assembled history into a tree, and compares the tree with every digest in it.

use quorate_core::config::TtlForms;
use quorate_core::disk::stored_lineage;
use quorate_core::ids::Zxid;
use quorate_core::tree::Replay;
use quorate_core::tree::{DataTree, DigestCheck};

use super::assemble::{History, RecordReader, payload};
use super::source::LINEAGE;
use super::{Failure, Refusal};
use crate::out::Out;
use crate::snapshot_file;

/// What the replay has shown.
#[derive(Debug)]
pub(super) struct Proof {
    /// The number of tree digests that were compared.
    pub(super) digests: u64,
    /// A file `quorate/lineage` that describes the history's snapshot.
    pub(super) lineage: Option<Vec<u8>>,
}

pub(super) fn empty_tree() -> DataTree {
    DataTree::new(0, TtlForms::Extended)
}

pub(super) fn prove(history: &History<'_>, out: &mut Out) -> Result<Proof, Failure> {
    let (mut tree, mut fuzzy_until) = (empty_tree(), Zxid::ZERO);
    if let Some((_, snapshot)) = history.snapshot {
        tree.begin_load();
        let trailer = snapshot_file::load(&snapshot.file, &mut tree, out)?;
        let trailer = trailer.map_err(|what| Refusal::incomplete(format!("{}: {what}", snapshot.file.shown())))?;
        let is_exact = trailer.digest == Some((snapshot.zxid, tree.digest()));
        tree.finish_load(snapshot.zxid, is_exact);
        fuzzy_until = snapshot.end();
    }
    let mut proof = Proof { digests: 0, lineage: lineage(history, tree.digest())? };
    let (mut reader, mut replay) = (RecordReader::new(history.dirs), Replay::new(history.base, fuzzy_until));
    for entry in &history.records {
        let zxid = entry.zxid;
        out.progress(|| format!("replayed up to {zxid} of {}", history.end));
        let replayed = replay.apply(&mut tree, zxid, payload(reader.read(entry)?));
        match replayed.map_err(|e| Refusal::incomplete(format!("transaction {zxid} {e}")))?.digest {
            DigestCheck::Absent => {}
            DigestCheck::Matches => proof.digests += 1,
            DigestCheck::Differs => {
                let what = format!(
                    "the tree does not have the digest of transaction {zxid}: an earlier transaction is missing, or a \
                     file is another ensemble's"
                );
                return Err(Refusal::incomplete(what).into());
            }
        }
    }
    Ok(proof)
}

/// Finds the lineage of the snapshot, which shows whether it has what each directory had committed before it.
fn lineage(history: &History<'_>, digest: u64) -> Result<Option<Vec<u8>>, Failure> {
    for dir in history.snapshot.map(|(dir, _)| dir).into_iter().chain(history.dirs) {
        let Some(file) = dir.source.side_file(LINEAGE)? else { continue };
        let Some(lineage) = stored_lineage(&file, history.base, digest) else { continue };
        return match history.dirs.iter().find(|dir| lineage.excludes(dir.committed())) {
            Some(dir) => Err(history.lacks_committed(dir).into()),
            None => Ok(Some(file)),
        };
    }
    Ok(None)
}
