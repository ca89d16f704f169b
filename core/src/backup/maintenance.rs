//! `quorate backup prune` and `quorate backup repair`, which change a backup without a server.
//!
//! The caller locks a directory. In object storage, the conditional write of the manifest fails if a writer is at work.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::clock::Clock;
use super::contents::{Stored, list, no_backup};
use super::destination::{Context, Destination, read_usable};
use super::rebuild::Obsolete;
use super::{Catalog, Checksum, Contents, Error, ErrorKind, MANIFEST, Settings, Store};
use crate::ids::Now;

/// What [`prune`] has removed.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Pruned {
    /// The number of snapshots.
    pub snapshots: usize,
    /// The name and the length of each file.
    pub files: Vec<(String, u64)>,
    /// What the backup still holds.
    pub catalog: Catalog,
    /// A file that the store refused to delete.
    undeleted: Option<String>,
}

/// What [`repair`] has found.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Repaired {
    /// What the backup holds.
    pub catalog: Catalog,
    /// Whether that differs from what the manifest said.
    pub is_changed: bool,
    /// Why files, or the ends of files, cannot be used. Each line begins with the name of a file.
    pub problems: Vec<String>,
}

/// Applies the retention of `settings`, once the files that stay have been checked. Warnings are added to `notes`.
pub fn prune(
    store: &dyn Store,
    settings: &Settings,
    now: Now,
    is_dry_run: bool,
    notes: &mut Vec<String>,
) -> Result<Pruned, Error> {
    let stored = read_usable(store)?.ok_or_else(no_backup)?;
    let (mut destination, damage) = Destination::open(store, Some(stored))?;
    notes.extend(damage.map(|damage| format!("warning: {damage}; using the other files instead")));
    let mut clock = Clock::new(now);
    destination.previous_time().into_iter().for_each(|previous| clock.continue_after(previous, &settings.tuning));
    let cx = Context { store, settings, time: clock.time() };
    let pruned = prune_open(&mut destination, cx, is_dry_run, notes)?;
    if !is_dry_run {
        destination.release(cx)?;
    }
    match &pruned.undeleted {
        Some(name) => Err(Error::new(ErrorKind::Other, format!("{name} has expired, but is still there; delete it"))),
        None => Ok(pruned),
    }
}

pub(super) fn prune_open(
    destination: &mut Destination,
    cx: Context<'_>,
    is_dry_run: bool,
    notes: &mut Vec<String>,
) -> Result<Pruned, Error> {
    destination.survey(cx, notes)?;
    while let Some(inspection) = destination.inspection(cx, true) {
        destination.inspected(cx, inspection.run(cx.store)?, notes)?;
    }
    if let Some(flaw) = destination.flaw() {
        let why = format!(
            "nothing was removed, because {flaw}; take a backup, which adds a snapshot, or run `quorate backup repair`"
        );
        return Err(Error::new(ErrorKind::Other, why));
    }
    let mut files = list(cx.store)?;
    let snapshots = if is_dry_run { destination.drop_expired(cx) } else { destination.expire(cx, notes)? };
    let obsolete: BTreeSet<String> = destination.obsolete().iter().cloned().collect();
    let mut undeleted = None;
    if is_dry_run {
        files.retain(|(name, _)| obsolete.contains(name));
    } else {
        destination.delete_obsolete(cx, usize::MAX, notes)?;
        let left: BTreeSet<String> = list(cx.store)?.into_iter().map(|(name, _)| name).collect();
        files.retain(|(name, _)| !left.contains(name));
        undeleted = left.intersection(&obsolete).next().cloned();
    }
    files.sort();
    Ok(Pruned { snapshots, files, catalog: destination.recorder.catalog().clone(), undeleted })
}

/// Replaces the manifest by one that lists everything which the other files can restore. It deletes nothing.
pub fn repair(store: &dyn Store, settings: &Settings, now: Now, is_dry_run: bool) -> Result<Repaired, Error> {
    let stored = Stored::read(store)?;
    let damaged = stored.as_ref().filter(|stored| stored.decoded.is_err()).map(|stored| stored.bytes.clone());
    let mut contents = Contents::as_listed(store, stored)?;
    let old = contents.damage.is_none().then(|| contents.catalog().clone());
    let (problems, catalog) = (contents.rebuild(store, Obsolete::Use)?, contents.catalog().clone());
    if catalog.chains.is_empty() {
        let problems: String = problems.iter().take(3).map(|problem| format!(" ({problem})")).collect();
        return Err(Error::new(
            ErrorKind::Other,
            format!("there is no intact snapshot{problems}; nothing was changed"),
        ));
    }
    let is_changed = old.is_none_or(|old| !old.files().eq(catalog.files()));
    if is_changed && !is_dry_run {
        if let Some(bytes) = damaged {
            let name = format!("{MANIFEST}.damaged.{}", &Checksum::of(&bytes).hex()[..8]);
            store.put(&name, &bytes, 0).map_err(|e| e.about(&format!("cannot write {name}")))?;
        }
        Destination::of(store, contents)?.release(Context { store, settings, time: Clock::new(now).time() })?;
    }
    Ok(Repaired { catalog, is_changed, problems })
}
