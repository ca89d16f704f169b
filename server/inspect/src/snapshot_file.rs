//! Reads one snapshot file.

use std::fs::File;

use quorate_core::disk::inspect::RENAMED;
use quorate_core::wire::snapshot::{FileDecoder, SnapSink, Trailer};
use quorate_net::disk::open_snapshot;
use quorate_support::text;

use crate::Result;
use crate::out::Out;
use crate::reader::{self, CHUNK_BYTES};
use crate::sources::DataFile;

/// Reports a snapshot that is skipped. Returns whether it is damaged, as opposed to still being written.
pub(super) fn report_unreadable(source: &DataFile, what: &str, out: &mut Out) -> bool {
    // ZooKeeper writes a snapshot under its final name.
    let written = reader::is_fresh(&source.path) && !source.is_renamed();
    let why = if written { "perhaps still being written" } else { "damaged" };
    out.note(&format!("{}: {why}: {what}", source.shown()));
    !written
}

/// Reads one snapshot into a sink. The inner error means that the snapshot is damaged.
pub(super) fn load(
    source: &DataFile,
    sink: &mut impl SnapSink,
    out: &mut Out,
) -> Result<std::result::Result<Trailer, String>> {
    if source.is_renamed() {
        return Ok(Err(RENAMED.to_owned()));
    }
    let shown = source.shown();
    File::open(&source.path).map_err(|e| format!("{shown}: {e}"))?;
    let mut file = match open_snapshot(&source.path) {
        Ok(file) => file,
        Err(e) => return Ok(Err(e.to_string())),
    };
    let (mut decoder, mut read) = (FileDecoder::new(), 0);
    loop {
        let bytes = match reader::read_chunk(&mut file) {
            Ok(bytes) => bytes,
            Err(e) => return Ok(Err(e.to_string())),
        };
        if read == 0 && bytes.starts_with(b"ZKLG") {
            return Err(format!("{shown}: this is a transaction log, not a snapshot; see `quorate log --help`"));
        }
        read += bytes.len() as u64;
        if let Err(e) = decoder.feed(&bytes, sink) {
            return Ok(Err(e.to_string()));
        }
        if bytes.len() < CHUNK_BYTES {
            return Ok(decoder.finish().map_err(|e| e.to_string()));
        }
        out.progress(|| format!("{shown}: {} read", text::size(read)));
    }
}
