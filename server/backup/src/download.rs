//! Copies a server's snapshot into a backup.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_client::admin::{Cause, Response};
use quorate_core::backup::{self, Checksum, Download, Error, PART, Snapshot, SnapshotRequest, read_verified};
use quorate_core::ids::Zxid;
use quorate_core::wire::snapshot::{FileDecoder, NullSink};
use quorate_core::wire::txn::TxnDigest;
use quorate_net::disk::open_snapshot;

use crate::admin::{Failure, Server};
use crate::files::{Files, classify, each_chunk};

/// How long a server may take to write a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

/// A private file without a name, which disappears even if the process is killed.
struct Spool {
    file: File,
    sum: Checksum,
}

impl Spool {
    /// Copies everything from `reader` into the first of `dirs` that accepts a file. The outer error is the spool's,
    /// and the inner one the reader's.
    fn fill(dirs: &[PathBuf], reader: impl Read) -> Result<io::Result<Self>, backup::Failure> {
        let (dir, others) = dirs.split_first().expect("a store has a directory for temporary files");
        let unwritable = |e| not_stored(classify(e), &format!("cannot write a temporary file in {}", dir.display()));
        let unique = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let path = dir.join(format!("{PART}{}.{unique}", std::process::id()));
        let mut file = match OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path) {
            Err(_) if !others.is_empty() => return Self::fill(others, reader),
            created => created.map_err(unwritable)?,
        };
        fs::remove_file(&path).map_err(unwritable)?;
        let (mut sum, mut is_unwritable) = (Checksum::default(), false);
        let copied = each_chunk(reader, &mut |chunk| {
            sum.add(chunk);
            file.write_all(chunk).inspect_err(|_| is_unwritable = true)
        });
        match copied.and_then(|()| file.rewind()) {
            Err(e) if is_unwritable => Err(unwritable(e)),
            copied => Ok(copied.map(|()| Self { file, sum })),
        }
    }
}

fn not_stored(error: Error, subject: &str) -> backup::Failure {
    backup::Failure::Destination(error.about(subject))
}

fn request(server: &Server) -> Result<Response, Failure> {
    let send = || server.0.with_timeout(SNAPSHOT_TIMEOUT).stream("snapshot", "application/octet-stream");
    let response = match send() {
        Err(error) if error.cause == Cause::RateLimited => {
            thread::sleep(Duration::from_secs(1));
            send()
        }
        other => other,
    };
    Ok(response?)
}

/// Downloads, checks and stores a snapshot. Returns `None` without storing anything if its zxid is not wanted.
pub(crate) fn snapshot(
    server: &Server,
    files: &Files,
    wanted: &SnapshotRequest,
) -> Result<Option<Box<Download>>, backup::Failure> {
    let (before, _) = server.status()?;
    let response = request(server)?;
    let zxid = response.header("last_zxid").and_then(|text| i64::from_str_radix(text.strip_prefix("0x")?, 16).ok());
    let zxid = Zxid(zxid.ok_or_else(|| server.temporary("the snapshot has no header last_zxid"))?);
    let Some(name) = wanted.name(zxid) else { return Ok(None) };
    // The snapshot is complete on the server before its first byte is sent.
    let (status, evidence) = server.status()?;
    if status.lineage.diverges_from(&before.lineage) {
        return Err(server.temporary("the server's history was replaced while it took the snapshot").into());
    }
    let scratch = files.store.scratch();
    let mut spool = Spool::fill(&scratch, response)?.map_err(|e| server.broken(&e))?;
    let damaged = |why: &dyn std::fmt::Display| server.temporary(format!("snapshot {zxid} is damaged: {why}"));
    // The server may have compressed the file.
    let mut magic = [0; 4];
    spool.file.read_exact_at(&mut magic, 0).map_err(|e| damaged(&e))?;
    if &magic != b"ZKSN" {
        let plain = open_snapshot(Path::new(&format!("/dev/fd/{}", spool.file.as_raw_fd())));
        spool = Spool::fill(&scratch, plain.map_err(|e| damaged(&e))?)?.map_err(|e| damaged(&e))?;
    }
    let Spool { file, sum } = spool;
    let mut decoder = FileDecoder::new();
    each_chunk(&file, &mut |chunk| decoder.feed(chunk, &mut NullSink).map_err(|e| io::Error::other(e.to_string())))
        .map_err(|e| damaged(&e))?;
    let digest = match decoder.finish().map_err(|e| damaged(&e))?.digest {
        Some((at, digest)) if at == zxid => digest,
        None if zxid == Zxid::ZERO => TxnDigest::INITIAL,
        _ => return Err(damaged(&"it is not the exact tree at that zxid").into()),
    };
    files.store.put_file(&name, &file).map_err(|e| not_stored(classify(e), &format!("cannot write {name}")))?;
    let stored = sum.file(name);
    let read = read_verified(files, &stored, Checksum::default(), &mut |_| {});
    read.map_err(|error| not_stored(error, "cannot read back what was written"))?;
    // If nothing was written while the snapshot was taken, the tree had this state from the start.
    let time = if before.committed == zxid { before.time } else { status.time };
    Ok(Some(Box::new(Download::new(Snapshot { zxid, time, digest, file: stored }, status, evidence))))
}
