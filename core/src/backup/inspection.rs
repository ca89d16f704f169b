//! Reads stored files, to find out whether the backup can rely on them, or can do without them.

use alloc::string::String;
use alloc::vec::Vec;

use super::name::{Kind, Name};
use super::rebuild::{read_log, read_snapshot};
use super::replay::{Replay, Replayed};
use super::store::split_damage;
use super::{Catalog, Checksum, Error, File, Files, Refusal, Restorer, Store, read_verified};
use crate::config::TtlForms;
use crate::ids::Zxid;
use crate::wire::txn::decode_record;
use crate::wire::txnlog::Record;

/// Work that only reads, and may take long. It can run on another thread.
#[derive(Clone, Debug)]
pub struct Inspection {
    /// The listed files whose checksums are to be compared.
    pub(super) files: Vec<File>,
    /// The snapshots and segments that the manifest does not list.
    pub(super) unlisted: Vec<String>,
    /// What the backup holds. Only unlisted files and a replay need it.
    pub(super) catalog: Catalog,
    pub(super) replay: Option<Replay>,
}

/// The result of an [`Inspection`].
#[derive(Clone, Debug, Default)]
pub struct Findings {
    pub(super) intact: Vec<String>,
    /// The name and the problem of each damaged file.
    pub(super) damaged: Vec<(String, String)>,
    /// The unlisted files that hold nothing which the listed ones lack.
    pub(super) redundant: Vec<String>,
    /// The other unlisted files.
    pub(super) unique: Vec<String>,
    pub(super) replayed: Option<Replayed>,
}

impl Inspection {
    /// Reads the files. It fails if the store cannot tell whether one of them is intact.
    pub fn run(&self, store: &dyn Store) -> Result<Findings, Error> {
        let replayed = self.replay.as_ref().map(|replay| replay.run(&self.catalog, store, None));
        let mut findings = replayed.transpose()?.unwrap_or_default();
        for file in &self.files {
            match split_damage(read_verified(store, file, Checksum::default(), &mut |_| {}))? {
                Ok(()) => findings.intact.push(file.name.clone()),
                Err(why) => findings.damaged.push((file.name.clone(), why)),
            }
        }
        let mut listed = Vec::new();
        for name in &self.unlisted {
            let is_redundant = match Name::parse(name) {
                Some(Name { kind: Kind::Snapshot, zxid, .. }) => self.has_snapshot(store, name, zxid),
                _ => self.has_log(store, name, &mut listed),
            };
            let is_redundant = split_damage(is_redundant)?.unwrap_or(false);
            if is_redundant { &mut findings.redundant } else { &mut findings.unique }.push(name.clone());
        }
        Ok(findings)
    }

    fn transactions(
        &self,
        store: &dyn Store,
        after: Zxid,
        to: Zxid,
        each: &mut dyn FnMut(&Record),
    ) -> Result<(), Error> {
        let storage = &mut Files(store);
        let mut restorer = Restorer { catalog: &self.catalog, storage, ttl_forms: TtlForms::Extended };
        restorer.transactions(after, to, each).map_err(Refusal::into_error)
    }

    /// Returns whether the listed segments have every transaction of a file. `listed` holds those that were read last,
    /// because the many parts of a merged segment come one after another.
    fn has_log(&self, store: &dyn Store, name: &str, listed: &mut Vec<Record>) -> Result<bool, Error> {
        let (_, records) = read_log(store, name)?;
        for (record, _) in &records {
            let find = |listed: &[Record]| listed.binary_search_by_key(&record.zxid, |known| known.zxid).ok();
            if find(listed).is_none() {
                listed.clear();
                let rest = self.catalog.segments_between(Zxid(record.zxid.0.saturating_sub(1)), record.zxid);
                let chain = self.catalog.chains.iter().rfind(|chain| chain.first().zxid < record.zxid);
                let (Some(segment), Some(chain)) = (rest.first(), chain) else { return Ok(false) };
                let after = segment.after.max(chain.first().zxid);
                self.transactions(store, after, segment.last, &mut |known| listed.push(known.clone()))?;
            }
            if find(listed).is_none_or(|at| listed[at] != *record) {
                return Ok(false);
            }
        }
        Ok(!records.is_empty())
    }

    /// Returns whether intact listed files lead to the same tree as a snapshot.
    fn has_snapshot(&self, store: &dyn Store, name: &str, zxid: Zxid) -> Result<bool, Error> {
        let Some(base) = self.catalog.snapshots().rfind(|base| base.zxid <= zxid) else { return Ok(false) };
        let mut digest = Some(base.digest);
        self.transactions(store, base.zxid, zxid, &mut |record| {
            digest = decode_record(&record.payload).ok().and_then(|(_, _, digest)| digest?.comparable());
        })?;
        read_verified(store, &base.file, Checksum::default(), &mut |_| {})?;
        Ok(digest == Some(read_snapshot(store, name, zxid)?.digest))
    }
}
