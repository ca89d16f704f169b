//! Checks the stored files, and decides which of them to delete (docs/protocol/backup.md 1.3).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Context, Destination};
use crate::backup::contents::{Stored, list};
use crate::backup::name::{Kind, Name};
use crate::backup::store::truncated;
use crate::backup::{Error, ErrorKind, File, Findings, Inspection, PART, Retention, Snapshot};
use crate::ids::Millis;
use crate::mutant::plant;

/// A snapshot is due when the log after the last one exceeds both this many bytes and that snapshot's size.
const LOG_BYTES_PER_SNAPSHOT: u64 = 256 << 20;
/// The most names that a message lists.
const NAMED_MAX: usize = 3;

impl Destination {
    /// Returns the writer's own time at which a snapshot was added. Earlier versions recorded only the server's.
    fn added_at(&self, snapshot: &Snapshot) -> Millis {
        self.manifest.added_at.get(&snapshot.zxid.0).copied().unwrap_or(snapshot.time)
    }

    /// Keeps the name of a stored snapshot from being used again before the snapshot is added.
    pub(in crate::backup) fn reserve(&mut self, snapshot: &Snapshot) {
        self.unlisted.insert(snapshot.file.name.clone());
    }

    /// Notes that a snapshot was read back and has become part of the catalog.
    pub(in crate::backup) fn snapshot_added(&mut self, cx: Context<'_>, snapshot: &Snapshot) {
        self.manifest.added_at.entry(snapshot.zxid.0).or_insert(cx.time.latest);
        self.unlisted.remove(&snapshot.file.name);
        self.damaged.remove(&snapshot.file.name);
        self.verified.insert(snapshot.file.name.clone());
        self.replayed = None;
    }

    /// Has a file deleted that this process stored, or that another has replaced.
    pub(in crate::backup) fn discard(&mut self, name: String) {
        if !self.names().contains(&name) {
            self.manifest.obsolete.push(name);
        }
    }

    pub(in crate::backup) fn is_snapshot_due(&self, cx: Context<'_>) -> bool {
        let (catalog, Some(end)) = (self.recorder.catalog(), self.end()) else { return false };
        catalog.snapshots().next_back().filter(|newest| newest.zxid < end.zxid).is_some_and(|newest| {
            let log_bytes: u64 = catalog.segments_between(newest.zxid, end.zxid).iter().map(|s| s.file.bytes).sum();
            let age = cx.time.steady.saturating_sub(self.added_at(newest));
            cx.settings.snapshot_every_ms.is_some_and(|every| age >= every)
                || log_bytes > LOG_BYTES_PER_SNAPSHOT.max(newest.file.bytes)
        })
    }

    pub(in crate::backup) fn is_damaged(&self, file: &File) -> bool {
        self.damaged.contains(&file.name)
    }

    /// Returns a file that the newest point needs and that is known to be damaged.
    pub(in crate::backup) fn needed_damage(&self) -> Option<&File> {
        self.recorder.catalog().newest_files().find(|file| self.is_damaged(file))
    }

    fn note_damage(&mut self, cx: Context<'_>, name: &str, why: String, notes: &mut Vec<String>) -> Result<(), Error> {
        if let Some(at) = self.manifest.indexes.iter().position(|index| index.file.name == name) {
            self.close_segment(cx)?;
            notes.push(format!("warning: {why}; writing it again"));
            self.drop_indexes(at);
            Ok(())
        } else if Name::parse(name).is_some_and(|name| name.kind != Kind::Index) && self.damaged.insert(name.into()) {
            self.verified.remove(name);
            notes.push(format!("warning: {why}; the points that need this file cannot be restored"));
            if self.needed_damage().is_some() { self.close_segment(cx) } else { Ok(()) }
        } else {
            Ok(())
        }
    }

    /// Compares the lengths of the stored files with the manifest's, and finds the files that it does not list. No
    /// other thread may be writing a file.
    pub(in crate::backup) fn survey(&mut self, cx: Context<'_>, notes: &mut Vec<String>) -> Result<(), Error> {
        let mut found: BTreeMap<String, u64> = list(cx.store)?.into_iter().collect();
        let listed = self.recorder.catalog().files().chain(self.manifest.indexes.iter().map(|index| &index.file));
        let damage = |file: &File| match found.get(&file.name) {
            None => Some((file.name.clone(), Error::missing().message)),
            Some(length) => (*length < file.bytes).then(|| (file.name.clone(), truncated(*length, file))),
        };
        let damaged: Vec<(String, String)> = listed.filter_map(damage).collect();
        for name in self.names().iter().chain(self.replaced.iter().map(|(_, name)| name)) {
            found.remove(name);
        }
        // Later generations are those of a writer that has superseded this one.
        let is_earlier =
            |name: &String| Name::parse(name).is_some_and(|name| name.generation <= self.manifest.generation);
        self.unlisted = found.keys().filter(|name| is_earlier(name)).cloned().collect();
        self.unfinished = found.into_keys().filter(|name| name.starts_with(PART) && cx.store.is_directory()).collect();
        damaged.into_iter().try_for_each(|(name, why)| self.note_damage(cx, &name, format!("{name}: {why}"), notes))
    }

    /// Returns the number of oldest snapshots that retention removes now.
    fn expirable(&self, cx: Context<'_>) -> usize {
        let (catalog, Some(end), None) = (self.recorder.catalog(), self.end(), self.flaw()) else { return 0 };
        let (snapshots, keep_for): (Vec<_>, _) = (catalog.snapshots().collect(), cx.settings.keep_for_ms);
        // Each clock is compared only with itself, and a snapshot stays unless both say that it is old.
        let since = |now: Millis| keep_for.map(|age| now.saturating_sub(age));
        let by_servers = catalog.expirable(Retention { count: cx.settings.keep, since: since(end.time) });
        let now = cx.time.earliest;
        plant!(cx.settings.mutants, RetentionTrustsTheClock => let now = cx.time.now.wall_ms);
        let is_old = |snapshot: &&Snapshot| since(now).is_none_or(|since| self.added_at(snapshot) < since);
        let count = by_servers.min(snapshots.iter().rposition(is_old).unwrap_or(0));
        // An older snapshot and the log stand in for a damaged one.
        snapshots[..=count].iter().rposition(|snapshot| !self.is_damaged(&snapshot.file)).unwrap_or(0)
    }

    /// Returns what must be read before retention can run, if anything. With `reads_newest`, the newest point is
    /// replayed even if retention removes nothing.
    pub(in crate::backup) fn inspection(&mut self, cx: Context<'_>, reads_newest: bool) -> Option<Inspection> {
        let newest = self.recorder.catalog().snapshots().next_back();
        let is_unread = newest.is_some_and(|newest| !self.verified.contains(&newest.file.name));
        if self.needs_replay() || (reads_newest && is_unread && self.flaw().is_none()) {
            return Some(self.replay(cx));
        }
        let (catalog, expirable) = (self.recorder.catalog(), self.expirable(cx));
        let mut files = BTreeMap::new();
        if reads_newest || expirable > 0 {
            let oldest_kept = catalog.snapshots().nth(expirable).filter(|_| expirable > 0).map(|kept| &kept.file);
            let indexes = self.manifest.indexes.iter().map(|index| &index.file);
            let unknown = |file: &&File| !self.verified.contains(&file.name) && !self.is_damaged(file);
            let wanted = catalog.newest_files().chain(oldest_kept).chain(indexes).filter(unknown);
            files.extend(wanted.map(|file| (&file.name, file.clone())));
        }
        let obsolete: BTreeSet<&String> = self.manifest.obsolete.iter().collect();
        let is_data = |name: &&String| Name::parse(name).is_some_and(|name| name.kind != Kind::Index);
        let unknown = self.unlisted.difference(&self.unique).filter(|name| !obsolete.contains(name));
        let unlisted: Vec<String> = unknown.filter(is_data).cloned().collect();
        (!files.is_empty() || !unlisted.is_empty()).then(|| Inspection {
            files: files.into_values().collect(),
            catalog: if unlisted.is_empty() { Default::default() } else { catalog.clone() },
            unlisted,
            replay: None,
        })
    }

    pub(in crate::backup) fn inspected(
        &mut self,
        cx: Context<'_>,
        findings: Findings,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        self.verified.extend(findings.intact);
        self.replayed = findings.replayed.or(self.replayed.take());
        self.manifest.obsolete.extend(findings.redundant);
        if !findings.unique.is_empty() {
            let more = if findings.unique.len() > NAMED_MAX { ", ..." } else { "" };
            notes.push(format!(
                "warning: keeping files that the manifest does not list and that may hold other data ({}{more}); \
                 `quorate backup repair` adds what belongs to the backup",
                findings.unique[..findings.unique.len().min(NAMED_MAX)].join(", ")
            ));
            self.unique.extend(findings.unique);
        }
        findings.damaged.into_iter().try_for_each(|(name, why)| self.note_damage(cx, &name, why, notes))
    }

    /// Takes the expired snapshots and their segments out of the catalog, and returns the number of snapshots. Nothing
    /// may be unsaved, and [`Destination::inspection`] must have nothing left to read.
    pub(in crate::backup) fn drop_expired(&mut self, cx: Context<'_>) -> usize {
        let (expirable, count) = (self.expirable(cx), self.recorder.catalog().snapshots().count());
        if expirable > 0 {
            let before = self.names();
            self.open = None;
            self.recorder.close_segment();
            self.recorder.expire(Retention { count: Some(count - expirable), since: None });
            let start = self.recorder.catalog().chains[0].first().zxid;
            self.manifest.indexes.retain(|index| index.last > start);
            // A writer that has not claimed the destination stores the manifest before it saves anything.
            self.manifest.describe(&self.recorder);
            self.manifest.added_at.retain(|zxid, _| *zxid >= start.0);
            self.manifest.obsolete.extend(before.difference(&self.names()).cloned());
            // After a kill, nothing would show any more that these parts have been replaced.
            let is_expired =
                |(_, name): &mut (Millis, String)| Name::parse(name).is_some_and(|name| name.zxid <= start);
            self.manifest.obsolete.extend(self.replaced.extract_if(.., is_expired).map(|(_, name)| name));
        }
        expirable
    }

    /// Applies retention as [`Destination::drop_expired`] does, and commits. Obsolete files can then be deleted.
    pub(in crate::backup) fn expire(&mut self, cx: Context<'_>, notes: &mut Vec<String>) -> Result<usize, Error> {
        for name in self.unfinished.drain(..) {
            // After a failure, the next survey finds the file again.
            let _ = cx.store.remove(&name);
        }
        // The true time of each snapshot is in the past, whatever a clock said then.
        for (zxid, added_at) in Vec::from_iter(self.recorder.catalog().snapshots().map(|s| (s.zxid, self.added_at(s))))
        {
            self.manifest.added_at.insert(zxid.0, added_at.min(cx.time.latest));
        }
        let expired = self.drop_expired(cx);
        let unneeded = self.replaced.extract_if(.., |(until, _)| *until <= cx.time.now.mono_ms);
        self.manifest.obsolete.extend(unneeded.map(|(_, name)| name));
        // An index only repeats what the segments hold.
        let indexes =
            self.unlisted.iter().filter(|name| Name::parse(name).is_some_and(|name| name.kind == Kind::Index));
        self.manifest.obsolete.extend(indexes.cloned());
        self.manifest.obsolete.sort();
        self.manifest.obsolete.dedup();
        self.verified.clear();
        match self.commit(cx) {
            // Even the manifest needs space. If the process is killed now, it lists expired files that are gone.
            Err(error) if error.kind == ErrorKind::Full && expired > 0 && cx.store.is_directory() => {
                self.delete_obsolete(cx, usize::MAX, notes)?;
                self.commit(cx)?;
            }
            committed => committed?,
        }
        if expired > 0 {
            let stored = Stored::read(cx.store)?.and_then(|stored| stored.decoded.ok());
            if stored.is_none_or(|stored| stored.sequence < self.manifest.sequence) {
                return Err(Error::new(ErrorKind::Damaged, "the manifest was not stored as written"));
            }
        }
        Ok(expired)
    }

    /// Returns the files that are about to be deleted.
    pub(in crate::backup) fn obsolete(&self) -> &[String] {
        &self.manifest.obsolete
    }

    /// Deletes up to `limit` obsolete files.
    pub(in crate::backup) fn delete_obsolete(
        &mut self,
        cx: Context<'_>,
        limit: usize,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        for _ in 0..limit {
            let Some(name) = self.manifest.obsolete.pop() else { break };
            match cx.store.remove(&name) {
                Ok(()) => _ = self.unlisted.remove(&name),
                Err(error) if error.kind == ErrorKind::Unreachable => return Err(error),
                Err(error) => {
                    notes.push(format!("warning: cannot remove {name}: {error}"));
                    self.unique.insert(name);
                }
            }
        }
        Ok(())
    }
}
