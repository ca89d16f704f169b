//! The server's files, as streams use them while the server runs.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_config::ServerConfig;
use quorate_config::data_dir::VERSION_DIR;
use quorate_core::backup::LogFiles;
use quorate_core::disk::inspect::{log_zxid, snapshot_zxid};
use quorate_core::ids::Zxid;

use crate::http::body::CHUNK_BYTES;

/// The directories of the snapshots and of the logs.
pub(super) struct Files {
    data: PathBuf,
    log: PathBuf,
}

impl Files {
    pub(super) fn of(config: &ServerConfig) -> Self {
        Self { data: config.data_dir.join(VERSION_DIR), log: config.data_log_dir.join(VERSION_DIR) }
    }

    /// Lists the snapshots, oldest first.
    pub(super) fn snapshots(&self) -> Result<Vec<(Zxid, PathBuf)>, String> {
        list(&self.data, snapshot_zxid)
    }
}

fn list(dir: &Path, zxid_of: fn(&str) -> Option<Zxid>) -> Result<Vec<(Zxid, PathBuf)>, String> {
    let entries: io::Result<Vec<_>> = fs::read_dir(dir).and_then(Iterator::collect);
    let entries = entries.map_err(|e| format!("the server cannot list its files: {e}"))?;
    let mut found: Vec<_> =
        entries.iter().filter_map(|entry| Some((zxid_of(entry.file_name().to_str()?)?, entry.path()))).collect();
    found.sort();
    Ok(found)
}

impl LogFiles for Files {
    fn list(&mut self) -> Result<Vec<Zxid>, String> {
        Ok(list(&self.log, log_zxid)?.into_iter().map(|(zxid, _)| zxid).collect())
    }

    fn read(&mut self, file: Zxid, offset: u64) -> Result<Bytes, String> {
        let (name, mut chunk) = (format!("log.{:x}", file.0), vec![0; CHUNK_BYTES]);
        match File::open(self.log.join(&name)).and_then(|file| file.read_at(&mut chunk, offset)) {
            Ok(length) => Ok(Bytes::from(chunk).slice(..length)),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(Bytes::new()),
            Err(e) => Err(format!("the server cannot read {name}: {e}")),
        }
    }
}
