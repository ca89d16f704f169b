//! Finds and locks the directories that one argument of `quorate repair` names.

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_config::data_dir::{VERSION_DIR, unfinished_restore};
use quorate_config::{Environment, load};
use quorate_core::config::PeerConfig;
use quorate_core::disk::inspect::{log_zxid, snapshot_zxid};
use quorate_core::disk::{MEMBERS_FILE, Mark};
use quorate_net::DataDirs;
use quorate_support::input::{self, Limit};
use quorate_support::text;

use crate::{Result, sources};

pub(super) const ACCEPTED_EPOCH: &str = "acceptedEpoch";
pub(super) const CURRENT_EPOCH: &str = "currentEpoch";
pub(super) const STATE: &str = "state";
pub(super) const WATERMARK: &str = "watermark";
pub(super) const LINEAGE: &str = "lineage";
pub(super) const LOCK: &str = "lock";

/// What a directory is to its server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Member,
    Standalone,
    /// Logs and snapshots from which no server starts, such as a set of kept files. They are never changed.
    Loose,
}

/// The directories of one stopped server, or a copy of them.
#[derive(Debug)]
pub(super) struct Source {
    /// The argument, as messages show it.
    pub(super) name: String,
    pub(super) dirs: DataDirs,
    pub(super) kind: Kind,
    /// Whether it is repaired if it is damaged. Otherwise it is only read.
    pub(super) may_change: bool,
    /// The server's settings, if the argument is its configuration file.
    pub(super) config: Option<PeerConfig>,
    /// The locked file, unless no Quorate server has ever run in the directory.
    pub(super) lock: Option<File>,
}

impl Source {
    /// Opens every argument. Fails if a server is running in one, or if two are the same directory.
    pub(super) fn open_all(given: &[PathBuf], read_only: &[PathBuf]) -> Result<Vec<Self>> {
        let mut all: Vec<Self> = Vec::new();
        for path in given.iter().chain(read_only) {
            let mut source = Self::find(path)?;
            source.may_change &= all.len() < given.len();
            if let Some(other) = all.iter().find(|other| other.overlaps(&source)) {
                return Err(format!("{} and {} name the same directory; give each once", other.name, source.name));
            }
            source.lock().map_err(|why| format!("{}: {why}", source.name))?;
            all.push(source);
        }
        Ok(all)
    }

    fn find(path: &Path) -> Result<Self> {
        let name = text::path(&path.to_string_lossy());
        let real = fs::canonicalize(path).map_err(|e| format!("{name}: {e}"))?;
        let file_name = real.file_name().unwrap_or_default().to_string_lossy();
        let (dirs, kind, config) = if real.is_dir() {
            let (dirs, kind) = layout(&real)?;
            if names_in(&dirs.data)?.is_empty() && !dirs.side.is_dir() || kind == Kind::Loose && !has_history(&dirs)? {
                return Err(format!("{name} holds no logs or snapshots; give a server's zoo.cfg or its dataDir"));
            }
            (dirs, kind, None)
        } else if log_zxid(&file_name).or(snapshot_zxid(&file_name)).is_some() {
            return Err(format!("{name} is a single log or snapshot; give the directory that holds it"));
        } else {
            let config = load(path, &Environment::of_process()).map_err(|e| e.to_string())?;
            let dirs = DataDirs { log: config.data_log_dir.join(VERSION_DIR), ..DataDirs::under(&config.data_dir) };
            if let Some(absent) = [&dirs.data, &dirs.log].into_iter().find(|dir| !dir.is_dir()) {
                return Err(format!(
                    "{name}: {} does not exist; mount or create it, or give the directory of a copy",
                    absent.display()
                ));
            }
            let is_member = config.peer.ensemble.is_some() || dirs.side.join(MEMBERS_FILE).exists();
            (dirs, if is_member { Kind::Member } else { Kind::Standalone }, Some(config.peer))
        };
        let may_change = kind != Kind::Loose;
        unfinished_restore(&dirs.base).map_or(Ok(Self { name, dirs, kind, may_change, config, lock: None }), Err)
    }

    fn overlaps(&self, other: &Self) -> bool {
        let real = |source: &Self| [&source.dirs.data, &source.dirs.log].map(|dir| fs::canonicalize(dir).ok());
        real(self).iter().any(|dir| dir.is_some() && real(other).contains(dir))
    }

    /// Takes the server's lock without writing, so that an intact source may be on a read-only file system.
    fn lock(&mut self) -> Result<()> {
        self.lock = match File::open(self.dirs.side.join(LOCK)) {
            Err(e) if e.kind() == ErrorKind::NotFound => None,
            opened => Some(opened.map_err(|e| format!("cannot open quorate/lock: {e}"))?),
        };
        if let Some(Err(TryLockError::WouldBlock)) = self.lock.as_ref().map(File::try_lock) {
            return Err("the directory is in use by a running server or another repair; stop that first".to_owned());
        }
        // ZooKeeper takes no lock.
        let user = sources::process_using(&self.dirs.log);
        user.map_or(Ok(()), |pid| Err(format!("process {pid} has a log open; stop the server first")))
    }

    pub(super) fn mark(&self) -> Result<Option<Mark>> {
        Ok(self.side_file(WATERMARK)?.as_deref().and_then(Mark::decode))
    }

    /// Reads a file in `quorate/`. One that cannot be read counts as empty, and therefore as corrupt.
    pub(super) fn side_file(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let path = self.dirs.side.join(name);
        match input::read(&path, Limit::VALUE) {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) if e.kind() == ErrorKind::PermissionDenied => Err(format!("{}: {e}", path.display())),
            read => Ok(Some(read.unwrap_or_default())),
        }
    }
}

/// Returns the directories of a `dataDir`, of its `version-2`, or of a folder of loose files.
fn layout(dir: &Path) -> Result<(DataDirs, Kind)> {
    let dirs = DataDirs::under(dir.parent().filter(|_| dir.ends_with(VERSION_DIR)).unwrap_or(dir));
    if !dirs.data.is_dir() {
        return Ok((DataDirs { data: dir.to_owned(), log: dir.to_owned(), ..dirs }, Kind::Loose));
    }
    let kind = if has_epoch_files(&dirs) || dirs.base.join("myid").exists() || dirs.side.join(MEMBERS_FILE).exists() {
        Kind::Member
    } else if dirs.side.is_dir() || !sources::snapshots_in(&dirs.data)?.is_empty() {
        Kind::Standalone
    } else {
        // This may be a dataLogDir, in which a server allows no snapshot.
        Kind::Loose
    };
    Ok((dirs, kind))
}

fn has_history(dirs: &DataDirs) -> Result<bool> {
    Ok(!sources::logs_in(&dirs.log)?.is_empty() || !sources::snapshots_in(&dirs.data)?.is_empty())
}

pub(super) fn has_epoch_files(dirs: &DataDirs) -> bool {
    [ACCEPTED_EPOCH, CURRENT_EPOCH].iter().any(|name| dirs.data.join(name).exists())
}

/// Returns the names and lengths of the files in a directory, which need not exist.
pub(super) fn names_in(dir: &Path) -> Result<Vec<(String, u64)>> {
    let failed = |e| format!("{}: {e}", dir.display());
    let entries = match fs::read_dir(dir) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(failed)?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry.map_err(failed)?;
        if let Some(file) = fs::metadata(entry.path()).ok().filter(fs::Metadata::is_file) {
            names.push((entry.file_name().to_string_lossy().into_owned(), file.len()));
        }
    }
    Ok(names)
}
