//! Receives the snapshot of `POST restore`, without letting it fill this server's disk or memory (docs/limits.md#http).
//!
//! A small compressed file can hold a tree of any size, so the snapshot is measured before it is loaded.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use quorate_config::data_dir::SIDE_DIR;
use quorate_core::config::MemoryBudget;
use quorate_core::ids::SessionId;
use quorate_core::tree::DataTree;
use quorate_core::tree::memory::{ZNODE_BYTES, acl_bytes};
use quorate_core::wire::records::{Acl, StatPersisted};
use quorate_core::wire::snapshot::{FileDecoder, SnapSink};
use quorate_daemon::memory::Reservation;
use quorate_net::disk::open_snapshot;
use quorate_support::text;

use crate::Shared;
use crate::request::{Request, RequestBody};
use crate::response::{ApiError, ApiResult};

/// The number of uncompressed bytes that are measured at a time.
const CHUNK_BYTES: usize = 256 << 10;
/// The maximum size in bytes of one znode or ACL, unless twice `jute.maxbuffer` is more. Decoding an ACL takes several
/// times its size before it can be counted.
const ENTRY_MAX: usize = 8 << 20;
/// The bytes that a session counts: its entry in the tree's map.
const SESSION_BYTES: u64 = 32;

/// The temporary file that holds the uploaded snapshot. It is deleted on drop.
struct UploadedFile(PathBuf);

impl Drop for UploadedFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// A number of bytes that the snapshot must not exceed.
#[derive(Clone, Copy)]
struct Bound {
    bytes: u64,
    /// Where the number comes from.
    origin: &'static str,
}

impl Bound {
    /// Leaves room for the server's own tree, which takes `live` bytes now and as many as the snapshot's in the end.
    fn memory(memory: &MemoryBudget, live: u64) -> Self {
        let budget = if memory.tree_bytes == 0 { u64::MAX } else { memory.tree_bytes };
        let both = if memory.process_bytes == 0 { u64::MAX } else { memory.tree_bytes.max(memory.process_bytes / 2) };
        let beside = (both / 2).min(both.saturating_sub(live));
        if budget <= beside {
            Self { bytes: budget, origin: "quorate.memory.budget" }
        } else {
            Self { bytes: beside, origin: "the memory that is left beside this server's own tree" }
        }
    }

    /// Leaves room for the transaction log: a server that cannot write it exits.
    fn disk(file: &File) -> Self {
        let free = rustix::fs::fstatvfs(file).map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        Self { bytes: free / 2, origin: "half of the free space in dataDir" }
    }

    fn exceeded(self, by: &str) -> ApiError {
        let (size, origin) = (text::size(self.bytes), self.origin);
        let advice = "run `quorate restore`, which reads the snapshot outside the server";
        ApiError::new(413, format!("{by} is too large: the limit is {size} ({origin}); {advice}"))
    }
}

/// Reads the snapshot in the request body and returns its tree with the memory for it. `live` is the memory estimate of the server's own
/// tree. `length` is `u64::MAX` if the body is chunked.
pub(super) fn receive_tree(
    shared: &Shared,
    live: u64,
    request: &Request,
    body: &mut RequestBody<'_>,
    length: u64,
) -> ApiResult<(DataTree, Reservation)> {
    let config = &shared.config;
    let upload = UploadedFile(config.data_dir.join(SIDE_DIR).join("restore.tmp"));
    let unwritable =
        |e: io::Error| ApiError::new(500, format!("cannot write the uploaded snapshot to {}: {e}", upload.0.display()));
    let mut file = File::create(&upload.0).map_err(unwritable)?;
    let memory = Bound::memory(&shared.memory.limits(), live);
    let bound = std::cmp::min_by_key(memory, Bound::disk(&file), |bound| bound.bytes);
    if length != u64::MAX && length > bound.bytes {
        return Err(bound.exceeded("the upload"));
    }
    body.copy(request, &mut file, bound.bytes).map_err(|e| match e.kind() {
        ErrorKind::FileTooLarge => bound.exceeded("the upload"),
        ErrorKind::UnexpectedEof => ApiError::new(400, e.to_string()),
        _ => unwritable(e),
    })?;
    let bytes = measure(&upload.0, memory, ENTRY_MAX.max(config.peer.limits.frame_max.saturating_mul(2)))?;
    let reservation = shared.make_room(usize::try_from(bytes).unwrap_or(usize::MAX / 2))?;
    Ok((quorate_inspect::snapshot_tree(&upload.0).map_err(|why| ApiError::new(400, why.to_string()))?, reservation))
}

/// Returns the estimate of a snapshot's tree. Fails if the snapshot is damaged, or as soon as its tree exceeds `memory`
/// or one entry exceeds `entry_max` bytes.
fn measure(file: &Path, memory: Bound, entry_max: usize) -> ApiResult<u64> {
    let damaged = |why: &dyn std::fmt::Display| ApiError::new(400, format!("the snapshot is damaged: {why}"));
    let mut plain = open_snapshot(file).map_err(|e| damaged(&e))?;
    let (mut decoder, mut estimate, mut chunk) = (FileDecoder::new(), Estimate(0), vec![0; CHUNK_BYTES]);
    let mut undecoded = 0;
    loop {
        let length = plain.read(&mut chunk).map_err(|e| damaged(&e))?;
        if length == 0 {
            return decoder.finish().map(|_| estimate.0).map_err(|e| damaged(&e));
        }
        let before = estimate.0;
        decoder.feed(&chunk[..length], &mut estimate).map_err(|e| damaged(&e))?;
        undecoded = if estimate.0 == before { undecoded + length } else { 0 };
        if estimate.0 > memory.bytes {
            return Err(memory.exceeded("the snapshot's tree"));
        }
        if undecoded > entry_max {
            let bound = Bound { bytes: entry_max as u64, origin: "it grows with jute.maxbuffer" };
            return Err(bound.exceeded("a znode or an ACL in the snapshot"));
        }
    }
}

/// Adds up the bytes that a snapshot's tree takes, as the memory budget counts them. Every entry raises the sum.
struct Estimate(u64);

impl SnapSink for Estimate {
    fn session(&mut self, _: SessionId, _: i32) -> Result<(), &'static str> {
        self.0 += SESSION_BYTES;
        Ok(())
    }
    fn acl(&mut self, _: i64, list: Vec<Acl<'_>>) -> Result<(), &'static str> {
        self.0 += acl_bytes(&list);
        Ok(())
    }
    fn node(&mut self, path: &str, data: Option<&[u8]>, _: i64, _: &StatPersisted) -> Result<(), &'static str> {
        self.0 += ZNODE_BYTES + (path.len() + data.map_or(0, <[u8]>::len)) as u64;
        Ok(())
    }
}
