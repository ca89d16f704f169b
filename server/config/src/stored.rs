//! The files in `quorate/` that commands read or write: the members of `--join` (docs/membership.md#files), and an
//! operator's resolution or request.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use quorate_core::config::{Ensemble, PeerConfig};
use quorate_core::disk::{MEMBERS_FILE, Mark, resolution_file, stored_members, with_forced_members};
use quorate_core::event::Resolution;
use quorate_core::ids::Zxid;
use quorate_support::input::{self, Limit};
use serde::{Deserialize, Serialize};

use crate::data_dir::SIDE_DIR;
use crate::{ServerConfig, dynamic};

/// Returns the path of the file that the server itself reads.
#[must_use]
pub fn members_file(config: &ServerConfig) -> PathBuf {
    config.data_dir.join(SIDE_DIR).join(MEMBERS_FILE)
}

/// What a command asks of the server that runs on a data directory.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Request {
    /// `quorate members resolve ZOO.CFG`.
    Resolve(Resolution),
    /// `quorate members prepare-rollback`, or with `false` its `--cancel`.
    PrepareRollback(bool),
}

/// Returns the file of a [`Request`]. Its command holds a lock on it, and the server removes it when it is done.
#[must_use]
pub fn request_file(config: &ServerConfig) -> PathBuf {
    config.data_dir.join(SIDE_DIR).join("request")
}

/// Returns whether a command waits for the request in `file`. One that a killed command has left must not count, or it
/// could accept a later loss.
#[must_use]
pub fn is_awaited(file: &Path) -> bool {
    File::open(file).is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// Returns the last zxid that the server has recorded as durable, if that record can be read.
#[must_use]
pub fn durable_zxid(config: &ServerConfig) -> Option<Zxid> {
    let file = input::read(config.data_dir.join(SIDE_DIR).join("watermark"), Limit::CONFIGURATION).ok()?;
    Some(Mark::decode(&file)?.zxid)
}

/// Stores a decision that a stopped server carries out at its next start.
pub fn resolve(config: &ServerConfig, resolution: Resolution) -> io::Result<()> {
    let (name, content) = resolution_file(resolution);
    dynamic::replace(&config.data_dir.join(SIDE_DIR).join(name), &content)
}

fn read(config: &ServerConfig) -> io::Result<Vec<u8>> {
    match input::read(members_file(config), Limit::CONFIGURATION) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(e) => Err(io::Error::new(e.kind(), format!("{}: {e}", members_file(config).display()))),
        read => read,
    }
}

/// Returns the members that a server with `--join` has stored. There are none before it has joined an ensemble.
pub fn members(config: &ServerConfig) -> io::Result<Option<Ensemble>> {
    if config.joins() { members_of_any_run(config) } else { Ok(None) }
}

/// Returns the members in the file, whether or not the server has `--join` now.
pub fn members_of_any_run(config: &ServerConfig) -> io::Result<Option<Ensemble>> {
    Ok(stored_members(&read(config)?))
}

/// Replaces the stored members of a stopped server, which then does not wait for the rest of its list.
pub fn force(config: &ServerConfig, members: &Ensemble) -> io::Result<()> {
    dynamic::replace(&members_file(config), &with_forced_members(&read(config)?, members))?;
    resolve(config, Resolution::Keep)
}

/// Writes `quorate/members.cfg`: the lines that take the place of `quorate.join` in a `zoo.cfg`.
#[derive(Debug)]
pub struct ServerLines {
    file: PathBuf,
    /// The settings that `--join` implies, and that ZooKeeper needs spelled out.
    settings: String,
}

impl ServerLines {
    /// Creates the writer for this server.
    #[must_use]
    pub fn new(config: &ServerConfig) -> Self {
        let PeerConfig { timing, .. } = &config.peer;
        let settings = format!(
            "# The members that this server had with --join.\nreconfigEnabled=true\nstandaloneEnabled=false\n\
             initLimit={}\nsyncLimit={}\n",
            timing.init_limit, timing.sync_limit
        );
        Self { file: members_file(config).with_extension("cfg"), settings }
    }

    /// Replaces the file by one with the configuration that has this `text`.
    pub fn write(&self, text: &str) -> io::Result<()> {
        let lines = text.lines().filter(|line| !line.starts_with("version=")).flat_map(|line| [line, "\n"]);
        dynamic::replace(&self.file, [&*self.settings].into_iter().chain(lines).collect::<String>().as_bytes())
    }
}
