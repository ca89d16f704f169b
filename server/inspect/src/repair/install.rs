//! Writes a history into a damaged directory.
//!
//! After each step, the directory is either damaged or whole, and everything that it holds is part of the history. So a
//! server may start at any point, and a second run assembles the same history:
//!
//! 1. The new snapshot and log are written under temporary names, and the old files are kept.
//! 2. Abandoned transactions are removed, so that none of them is ever next to a later epoch.
//! 3. The watermark is raised to the end of the history. The directory is now damaged until its log reaches that end.
//! 4. The epochs are raised, the new files get their names, and the old ones are removed.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_config::dynamic;
use quorate_core::disk::inspect::{log_zxid, renamed_log};
use quorate_core::disk::{KEPT_DIR, Mark};
use quorate_core::event::{Dir, DiskOp, FileName};
use quorate_core::ids::Zxid;
use quorate_core::wire::txnlog::{self, HEADER_LEN};
use quorate_net::DataDirs;
use quorate_net::disk::{DirLock, Files, sync_dir};

use super::assemble::{History, RecordReader, payload};
use super::index::Index;
use super::proof::{Proof, empty_tree};
use super::source::{
    ACCEPTED_EPOCH, CURRENT_EPOCH, Kind, LINEAGE, LOCK, STATE, Source, WATERMARK, has_epoch_files, names_in,
};
use crate::out::Out;
use crate::sources::directory;
use crate::{Result, place, replay};

/// The temporary names must not start with `snapshot.` or `log.`, or ZooKeeper would read the files.
const NEW_SNAPSHOT: &str = "repair-snapshot.tmp";
const NEW_LOG: &str = "repair-log.tmp";

/// One durable change of a directory.
#[derive(Debug)]
pub(super) enum Step {
    Replace(PathBuf, Vec<u8>),
    Rename(PathBuf, PathBuf),
    Truncate(PathBuf, u64),
    Remove(PathBuf),
}

/// A directory whose new files are written and whose old files are kept.
#[derive(Debug)]
pub(super) struct Installation<'a> {
    dirs: &'a DataDirs,
    /// The changes that remain to be made, in order.
    pub(super) steps: Vec<Step>,
    /// The directories that hold the old files.
    pub(super) kept: Vec<PathBuf>,
    _lock: Option<DirLock>,
}

impl<'a> Installation<'a> {
    /// Does everything that leaves the directory's history as it is. `set` names the set of kept files.
    pub(super) fn prepare(
        dir: &Index<'a>,
        history: &History<'_>,
        proof: &Proof,
        set: &str,
        out: &mut Out,
    ) -> Result<Self> {
        let dirs = &dir.source.dirs;
        let lock = dir.source.lock.is_none().then(|| dirs.claim()).transpose().map_err(|e| e.to_string())?;
        let mut installation = Self { dirs, steps: Vec::new(), kept: Vec::new(), _lock: lock };
        [&dirs.side, &dirs.side.join(LOCK)].into_iter().try_for_each(|path| place::hand_over(path, &dirs.data))?;
        installation.write_snapshot(history, out)?;
        installation.write_log(history, out)?;
        let marker = history.checked_marker(dir);
        installation.perform(&Step::Replace(marker.clone(), Vec::new()))?;
        let old = old_files(dirs)?;
        installation.drop_abandoned(dir, history);
        installation.switch(dir, history, proof, &old);
        installation.steps.push(Step::Remove(marker));
        installation.keep(old, set)?;
        Ok(installation)
    }

    fn write_snapshot(&self, history: &History<'_>, out: &mut Out) -> Result<()> {
        self.create(&self.dirs.data.join(NEW_SNAPSHOT), |file| {
            if let Some((_, snapshot)) = history.snapshot {
                out.progress(|| format!("copying {}", snapshot.file.shown()));
                return io::copy(&mut File::open(&snapshot.file.path)?, file).map(drop);
            }
            replay::write_snapshot(&mut empty_tree(), Zxid::ZERO, file)
        })
    }

    fn write_log(&self, history: &History<'_>, out: &mut Out) -> Result<()> {
        let (mut reader, mut record) = (RecordReader::new(history.dirs), Vec::new());
        self.create(&self.dirs.log.join(NEW_LOG), |file| {
            file.write_all(&txnlog::file_header())?;
            history.records.iter().try_for_each(|entry| {
                out.progress(|| {
                    format!("{}: written up to {} of {}", self.dirs.log.display(), entry.zxid, history.end)
                });
                record.clear();
                txnlog::encode(payload(reader.read(entry).map_err(io::Error::other)?), &mut record);
                file.write_all(&record)
            })
        })
    }

    /// Adds the steps that remove what a later leader has abandoned.
    fn drop_abandoned(&mut self, dir: &Index<'_>, history: &History<'_>) {
        if dir.epoch() == history.epoch {
            return;
        }
        let is_kept = |zxid| history.contains_or_precedes(zxid);
        let snapshots = dir.snapshots.iter().filter(|snapshot| !is_kept(snapshot.zxid) || !is_kept(snapshot.end()));
        let mut steps: Vec<Step> = snapshots.map(|snapshot| Step::Remove(snapshot.file.path.clone())).collect();
        let is_abandoned = dir.tail.is_some_and(|tail| !is_kept(tail.after));
        if is_abandoned || dir.entries.iter().any(|entry| !is_kept(entry.zxid)) {
            let last = dir.entries.iter().take_while(|entry| is_kept(entry.zxid)).last();
            // One log stays even if it is empty, which shows a second run that the server has no dataLogDir.
            let (log, end) = last.map_or((0, 0), |entry| (entry.log as usize, entry.start + u64::from(entry.length)));
            steps.extend(dir.logs[log + 1..].iter().rev().map(|log| Step::Remove(log.path.clone())));
            steps.push(Step::Truncate(dir.logs[log].path.clone(), end));
        }
        if !steps.is_empty() {
            // The damage may be in the part that is removed.
            let recovered = &dir.diagnosis.recovered;
            let state = dir.diagnosis.state.with_epochs(recovered.accepted, recovered.current).damaged();
            self.steps.push(Step::Replace(self.dirs.side.join(STATE), state.encode()));
            self.steps.extend(steps);
        }
    }

    /// Adds the steps that replace the `old` logs and snapshots with the new ones.
    fn switch(&mut self, dir: &Index<'_>, history: &History<'_>, proof: &Proof, old: &[FileName]) {
        let DataDirs { data, log, side, .. } = self.dirs;
        let first = history.records.first().map(|entry| entry.zxid);
        let mark = Mark {
            file: first.unwrap_or_default(),
            zxid: history.end,
            offset: first.map_or(0, |_| {
                history.records.iter().fold(HEADER_LEN as u64, |end, entry| end + u64::from(entry.length))
            }),
            sum: history.records.last().map_or(0, |entry| entry.sum),
            committed: history.dirs.iter().map(Index::committed).max().unwrap_or_default(),
        };
        let accepted = dir.diagnosis.recovered.accepted.max(history.epoch);
        let is_member = dir.source.kind == Kind::Member;
        let state = dir.diagnosis.state.with_epochs(accepted, history.epoch).rewritten(history.base);
        let state = if is_member { state } else { state.trusted() };
        let steps = &mut self.steps;
        steps.push(Step::Replace(side.join(WATERMARK), mark.encode()));
        steps.push(Step::Replace(side.join(STATE), state.encode()));
        if is_member || has_epoch_files(self.dirs) {
            steps.push(Step::Replace(data.join(ACCEPTED_EPOCH), accepted.to_string().into()));
            steps.push(Step::Replace(data.join(CURRENT_EPOCH), history.epoch.to_string().into()));
        }
        steps.extend(proof.lineage.clone().map(|file| Step::Replace(side.join(LINEAGE), file)));
        let snapshot =
            data.join(history.snapshot.map_or("snapshot.0".to_owned(), |(_, snapshot)| snapshot.file.name()));
        let new_log = first.map(|first| log.join(format!("log.{:x}", first.0)));
        steps.push(Step::Rename(data.join(NEW_SNAPSHOT), snapshot.clone()));
        steps.extend(new_log.clone().map(|name| Step::Rename(log.join(NEW_LOG), name)));
        let old = old.iter().map(|file| self.dirs.path(file.dir).join(&*file.name));
        steps.extend(old.filter(|path| *path != snapshot && Some(path) != new_log.as_ref()).map(Step::Remove));
    }

    fn keep(&mut self, old: Vec<FileName>, set: &str) -> Result<()> {
        let epochs = [ACCEPTED_EPOCH, CURRENT_EPOCH].map(|name| FileName::new(Dir::Data, name));
        let own = [STATE, WATERMARK, LINEAGE].map(|name| FileName::new(Dir::Side, name));
        let mut files = Files::new(self.dirs.clone(), Arc::default());
        for file in old.into_iter().chain(epochs).chain(own) {
            let dir = self.dirs.path(file.dir);
            let (path, kept) = (dir.join(&*file.name), directory(dir).join(KEPT_DIR).join(set));
            if !path.exists() {
                continue;
            }
            let copy = self.steps.iter().any(|step| matches!(step, Step::Truncate(cut, _) if *cut == path));
            let made = [directory(&kept).to_owned(), kept.clone(), kept.join(&*file.name)];
            files.execute(&DiskOp::Preserve { file, set: set.into(), copy }).map_err(|e| e.to_string())?;
            made.iter().try_for_each(|path| place::hand_over(path, &self.dirs.data))?;
            if !self.kept.contains(&kept) {
                self.kept.push(kept);
            }
        }
        Ok(())
    }

    pub(super) fn perform(&self, step: &Step) -> Result<()> {
        let (path, done) = match step {
            Step::Replace(path, bytes) => return dynamic::replace(path, bytes).map_err(|e| e.to_string()),
            Step::Rename(from, to) => (to, fs::rename(from, to)),
            Step::Truncate(path, length) => {
                let file = OpenOptions::new().write(true).open(path);
                (path, file.and_then(|file| file.set_len(*length).and_then(|()| file.sync_all())))
            }
            Step::Remove(path) => (path, remove(path)),
        };
        done.and_then(|()| sync_dir(directory(path))).map_err(|e| format!("{}: {e}", path.display()))
    }

    /// Writes a new file and syncs it.
    fn create(&self, path: &Path, fill: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>) -> Result<()> {
        let write = || {
            remove(path)?;
            let mut file = BufWriter::new(File::create_new(path)?);
            fill(&mut file)?;
            file.flush()?;
            place::hand_over(path, &self.dirs.data).map_err(io::Error::other)?;
            file.get_ref().sync_all()
        };
        write().map_err(|e| format!("{}: {e}", path.display()))
    }
}

/// Returns every snapshot, and then every log in zxid order, including those with a suffix.
fn old_files(dirs: &DataDirs) -> Result<Vec<FileName>> {
    let mut old = Vec::new();
    for (dir, prefix) in [(Dir::Data, "snapshot."), (Dir::Log, "log.")] {
        let names = names_in(dirs.path(dir))?.into_iter().filter(|(name, _)| name.starts_with(prefix));
        old.extend(names.map(|(name, _)| FileName::new(dir, &name)));
    }
    old.sort_by_key(|file| log_zxid(&file.name).or(renamed_log(&file.name)));
    Ok(old)
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|e| if e.kind() == ErrorKind::NotFound { Ok(()) } else { Err(e) })
}

/// Removes the temporary files of this run or of an interrupted one. No server reads them, so a failure is harmless.
/// The markers stay unless the repair `is_complete`.
pub(super) fn remove_temporary_files(source: &Source, is_complete: bool) {
    let DataDirs { data, log, .. } = &source.dirs;
    let names = names_in(data).unwrap_or_default().into_iter().map(|(name, _)| name);
    let markers = names
        .filter(|name| is_complete && name.starts_with("repair-") && name.ends_with(".checked"))
        .map(|name| data.join(name));
    for path in markers.chain([data.join(NEW_SNAPSHOT), log.join(NEW_LOG)]) {
        let _ = remove(&path);
    }
}
