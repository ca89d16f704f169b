//! The frame of the records in `quorate/`: a magic number, a body, and the CRC-32 of both.

use alloc::vec::Vec;

use crate::jute::{Put as _, Reader};

pub(super) fn frame(magic: i32, body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    out.put_i32(magic);
    body(&mut out);
    let crc = crc32fast::hash(&out);
    out.put_i32(crc as i32);
    out
}

/// Returns a reader of the body if the frame is intact and has this magic number.
pub(super) fn unframe(magic: i32, bytes: &[u8]) -> Option<Reader<'_>> {
    let (framed, crc) = bytes.split_last_chunk::<4>()?;
    let mut r = Reader::new(framed);
    (crc32fast::hash(framed) == u32::from_be_bytes(*crc) && r.i32() == Ok(magic)).then_some(r)
}

/// Frames a body after the version of its format.
pub(super) fn frame_versioned(magic: i32, version: i32, body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    frame(magic, |out| {
        out.put_i32(version);
        body(out);
    })
}

/// Like [`unframe`], if the body also has this version.
pub(super) fn unframe_versioned(magic: i32, version: i32, bytes: &[u8]) -> Option<Reader<'_>> {
    let mut r = unframe(magic, bytes)?;
    (r.i32() == Ok(version)).then_some(r)
}
