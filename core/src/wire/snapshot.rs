//! The snapshot format, both in files and in the stream that follows a SNAP packet (docs/protocol/storage.md 4,
//! docs/protocol/quorum.md 5.3).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::error::DecodeError;
use crate::ids::{SessionId, Zxid};
use crate::jute::{Put as _, Reader};
use crate::wire::adler::Adler;
use crate::wire::inbuf::InBuf;
use crate::wire::records::{Acl, StatPersisted};

/// Receives the decoded content of a snapshot in order: sessions, the ACL table, and then znodes with parents before
/// children.
pub trait SnapSink {
    /// Receives a session and its timeout in ms.
    fn session(&mut self, id: SessionId, timeout: i32) -> Result<(), &'static str>;
    /// Receives an entry of the ACL table.
    fn acl(&mut self, id: i64, acl: Vec<Acl<'_>>) -> Result<(), &'static str>;
    /// Receives a znode. The path of the root is "". The ACL id -1 has no table entry and means [`Acl::world`] with all
    /// permissions.
    fn node(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: &StatPersisted) -> Result<(), &'static str>;
    /// Signals that the last znode has been received.
    fn complete(&mut self) -> Result<(), &'static str> {
        Ok(())
    }
}

/// A sink that discards everything, for verifying the checksums of a snapshot without loading it.
#[derive(Clone, Debug, Default)]
pub struct NullSink;

impl SnapSink for NullSink {
    fn session(&mut self, _: SessionId, _: i32) -> Result<(), &'static str> {
        Ok(())
    }
    fn acl(&mut self, _: i64, _: Vec<Acl<'_>>) -> Result<(), &'static str> {
        Ok(())
    }
    fn node(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: &StatPersisted) -> Result<(), &'static str> {
        Ok(())
    }
}

const SIGNATURE: &[u8] = b"\0\0\0\x0aBenWasHere";
/// The encoded string "/", which ends the list of znodes and follows each checksum.
const SLASH: &[u8] = b"\0\0\0\x01/";

/// The part of the snapshot body that the decoder expects next.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Part {
    SessionCount,
    Sessions(usize),
    AclCount,
    Acls(usize),
    Root,
    Nodes,
    Done,
}

/// An incremental decoder for the snapshot body. Its input may be split at any byte.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct BodyDecoder {
    part: Part,
    held: InBuf,
    /// The number of bytes decoded so far, used for error offsets.
    at: usize,
}

impl Default for BodyDecoder {
    fn default() -> Self {
        Self { part: Part::SessionCount, held: InBuf::default(), at: 0 }
    }
}

impl BodyDecoder {
    /// Decodes the next chunk and returns how many of its bytes belong to the body. This is all of them unless the body
    /// ends within the chunk.
    fn feed<S: SnapSink + ?Sized>(&mut self, bytes: &[u8], sink: &mut S) -> Result<usize, DecodeError> {
        let mut held = core::mem::take(&mut self.held);
        let before = held.len();
        let (used, result) = held.process(bytes, |all| {
            let mut used = 0;
            while self.part != Part::Done {
                match self.entry(&all[used..], sink) {
                    Ok(Some(n)) => used += n,
                    Ok(None) => return (all.len().min(used), (used, Ok(()))),
                    Err(e) => return (used, (used, Err(e))),
                }
            }
            // The caller handles the bytes after the body, so they are not buffered.
            (all.len(), (used, Ok(())))
        });
        self.held = held;
        self.at += used;
        result.map_err(|e: DecodeError| DecodeError { offset: self.at + e.offset, what: e.what })?;
        Ok(if self.part == Part::Done { used - before } else { bytes.len() })
    }

    /// Decodes the entry at the start of `bytes` and returns its length, or `None` if it is incomplete.
    fn entry<S: SnapSink + ?Sized>(&mut self, bytes: &[u8], sink: &mut S) -> Result<Option<usize>, DecodeError> {
        let fail = |what| DecodeError { offset: 0, what };
        match self.part {
            Part::SessionCount => {
                let Some(n) = count(bytes)? else { return Ok(None) };
                self.part = if n == 0 { Part::AclCount } else { Part::Sessions(n) };
                Ok(Some(4))
            }
            Part::Sessions(left) => {
                if bytes.len() < 12 {
                    return Ok(None);
                }
                let mut r = Reader::new(bytes);
                sink.session(SessionId(r.i64()?), r.i32()?).map_err(fail)?;
                self.part = if left == 1 { Part::AclCount } else { Part::Sessions(left - 1) };
                Ok(Some(12))
            }
            Part::AclCount => {
                let Some(n) = count(bytes)? else { return Ok(None) };
                self.part = if n == 0 { Part::Root } else { Part::Acls(n) };
                Ok(Some(4))
            }
            Part::Acls(left) => {
                let Some(len) = acl_len(bytes)? else { return Ok(None) };
                let mut r = Reader::new(&bytes[..len]);
                let id = r.i64()?;
                sink.acl(id, Acl::decode_list(&mut r)?.unwrap_or_default()).map_err(fail)?;
                self.part = if left == 1 { Part::Root } else { Part::Acls(left - 1) };
                Ok(Some(len))
            }
            Part::Root | Part::Nodes => self.node(bytes, sink),
            Part::Done => Ok(None),
        }
    }

    fn node<S: SnapSink + ?Sized>(&mut self, bytes: &[u8], sink: &mut S) -> Result<Option<usize>, DecodeError> {
        let fail = |what| DecodeError { offset: 0, what };
        let Some(path_len) = length(bytes, 0)? else { return Ok(None) };
        if self.part == Part::Root && path_len != 0 {
            return Err(fail("the first znode of the snapshot is not the root"));
        }
        let Some(path) = bytes.get(4..4 + path_len) else { return Ok(None) };
        if path == b"/" {
            sink.complete().map_err(fail)?;
            self.part = Part::Done;
            return Ok(Some(SLASH.len()));
        }
        let Some(data_len) = length_or_null(bytes, 4 + path_len)? else { return Ok(None) };
        let len = 4 + path_len + 4 + data_len + 8 + StatPersisted::LEN;
        let Some(whole) = bytes.get(..len) else { return Ok(None) };
        let Ok(path) = core::str::from_utf8(path) else { return Err(fail("a znode path is not UTF-8")) };
        let mut r = Reader::new(whole);
        r.take(4 + path_len)?;
        let data = r.buffer()?;
        let acl = r.i64()?;
        let stat = StatPersisted::decode(&mut r)?;
        sink.node(path, data, acl, &stat).map_err(fail)?;
        self.part = Part::Nodes;
        Ok(Some(len))
    }
}

fn int(bytes: &[u8], at: usize) -> Option<i32> {
    let b = bytes.get(at..at + 4)?;
    Some(i32::from_be_bytes([b[0], b[1], b[2], b[3]]))
}

fn count(bytes: &[u8]) -> Result<Option<usize>, DecodeError> {
    let Some(n) = int(bytes, 0) else { return Ok(None) };
    usize::try_from(n).map(Some).map_err(|_| DecodeError { offset: 0, what: "negative count" })
}

/// Reads a length field. No size limit applies, because data that was once accepted must stay readable under any later
/// limit. This is safe because memory is only used for bytes that have arrived.
fn length(bytes: &[u8], at: usize) -> Result<Option<usize>, DecodeError> {
    let Some(n) = int(bytes, at) else { return Ok(None) };
    usize::try_from(n).map(Some).map_err(|_| DecodeError { offset: at, what: "negative length" })
}

/// Like [`length`], but treats null (-1) as length 0.
fn length_or_null(bytes: &[u8], at: usize) -> Result<Option<usize>, DecodeError> {
    if int(bytes, at) == Some(-1) { Ok(Some(0)) } else { length(bytes, at) }
}

/// Returns the length in bytes of an ACL table entry, or `None` if the entry is incomplete.
fn acl_len(bytes: &[u8]) -> Result<Option<usize>, DecodeError> {
    if int(bytes, 8) == Some(-1) {
        return Ok(Some(12));
    }
    let Some(n) = length(bytes, 8)? else { return Ok(None) };
    let mut at = 12;
    for _ in 0..n {
        at += 4;
        for _ in 0..2 {
            let Some(text) = length_or_null(bytes, at)? else { return Ok(None) };
            at += 4 + text;
        }
        if at > bytes.len() {
            return Ok(None);
        }
    }
    Ok(Some(at))
}

/// An incremental decoder for the stream that follows a SNAP packet: a snapshot body followed by a signature.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StreamDecoder {
    body: BodyDecoder,
    /// The number of signature bytes received so far.
    signed: usize,
}

impl StreamDecoder {
    /// Creates a decoder for the start of a stream.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
    /// Decodes the next chunk, and buffers any incomplete entry.
    ///
    /// Returns the number of bytes consumed, how many of those belong to the snapshot body, and whether the stream is
    /// complete. Only the bytes after the signature are left unconsumed.
    pub fn feed<S: SnapSink + ?Sized>(
        &mut self,
        bytes: &[u8],
        sink: &mut S,
    ) -> Result<(usize, usize, bool), DecodeError> {
        let body = if self.body.part == Part::Done { 0 } else { self.body.feed(bytes, sink)? };
        let mut used = body;
        while used < bytes.len() && self.signed < SIGNATURE.len() {
            if bytes[used] != SIGNATURE[self.signed] {
                return Err(DecodeError {
                    offset: self.body.at + self.signed,
                    what: "the snapshot stream does not end with the expected signature",
                });
            }
            self.signed += 1;
            used += 1;
        }
        Ok((used, body, self.signed == SIGNATURE.len()))
    }
}

/// The size of a snapshot file's header in bytes.
pub(crate) const FILE_HEADER_LEN: usize = 16;
/// The size in bytes of a checksum and the "/" that follows it.
pub const CHECKSUM_LEN: usize = 13;
/// The number of bytes that this server writes after the snapshot body: a checksum, the digest section with its
/// checksum, and the lastZxid section with its checksum.
pub(crate) const TRAILERS_LEN: usize = CHECKSUM_LEN + (20 + CHECKSUM_LEN) + (8 + CHECKSUM_LEN);
const MAGIC: i32 = 0x5a4b_534e;
const VERSION: i32 = 2;
/// The maximum number of bytes after the snapshot body. It allows for the hexadecimal text in an old digest section.
const TAIL_MAX: usize = 512;

/// The information that follows the body of a snapshot file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Trailer {
    /// The newest zxid and its tree digest when writing finished. It is `None` if the section is missing, has an old
    /// version, or holds no digest.
    pub digest: Option<(Zxid, u64)>,
    /// The newest zxid when writing finished.
    pub last_zxid: Option<Zxid>,
    /// The file offset just past the "/" that ends the body.
    pub(crate) body_end: u64,
    /// Whether the file records an upper bound on the zxids that it contains.
    pub bounded: bool,
}

impl Trailer {
    /// Returns the newest zxid whose effects the snapshot may contain, given the zxid in its file name.
    #[must_use]
    pub fn end(&self, name: Zxid) -> Zxid {
        name.max(self.digest.map_or(Zxid::ZERO, |d| d.0)).max(self.last_zxid.unwrap_or(Zxid::ZERO))
    }
}

/// Decodes and verifies a snapshot file incrementally. The content is only trustworthy once [`FileDecoder::finish`] has
/// succeeded.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FileDecoder {
    header: Vec<u8>,
    body: BodyDecoder,
    sum: Adler,
    body_end: u64,
    tail: Vec<u8>,
}

impl FileDecoder {
    /// Creates a decoder for the start of a file.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Decodes the next chunk of the file.
    pub fn feed<S: SnapSink + ?Sized>(&mut self, bytes: &[u8], sink: &mut S) -> Result<(), DecodeError> {
        let mut rest = bytes;
        if self.header.len() < FILE_HEADER_LEN {
            let n = rest.len().min(FILE_HEADER_LEN - self.header.len());
            self.header.extend_from_slice(&rest[..n]);
            self.sum.write(&rest[..n]);
            self.body_end += n as u64;
            rest = &rest[n..];
            if self.header.len() == FILE_HEADER_LEN && self.header[..4] != MAGIC.to_be_bytes() {
                return Err(DecodeError { offset: 0, what: "wrong magic number in the snapshot header" });
            }
        }
        if self.body.part != Part::Done {
            let n = self.body.feed(rest, sink)?;
            self.sum.write(&rest[..n]);
            self.body_end += n as u64;
            rest = &rest[n..];
        }
        if self.tail.len() + rest.len() > TAIL_MAX {
            return Err(self.error("unexpected bytes after the end of the snapshot"));
        }
        self.tail.extend_from_slice(rest);
        Ok(())
    }

    fn error(&self, what: &'static str) -> DecodeError {
        DecodeError { offset: usize::try_from(self.body_end).unwrap_or(usize::MAX), what }
    }

    /// Verifies the checksums and decodes the trailing sections at the end of the file. The number of remaining bytes
    /// shows which sections are present.
    pub fn finish(mut self) -> Result<Trailer, DecodeError> {
        if self.body.part != Part::Done {
            return Err(self.error("the snapshot body is truncated"));
        }
        let tail = core::mem::take(&mut self.tail);
        let mut r = Reader::new(&tail);
        self.verify_checksum(&mut r)?;
        let mut trailer = Trailer { body_end: self.body_end, ..Trailer::default() };
        match r.remaining() {
            0 => return Ok(trailer),
            21 => self.last_zxid(&mut r, &mut trailer)?,
            33 => self.digest(&mut r, &mut trailer)?,
            54 => {
                self.digest(&mut r, &mut trailer)?;
                self.last_zxid(&mut r, &mut trailer)?;
            }
            _ => self.old_digest(&mut r, &mut trailer)?,
        }
        trailer.bounded = trailer.last_zxid.is_some() || trailer.digest.is_some();
        Ok(trailer)
    }

    fn verify_checksum(&mut self, r: &mut Reader<'_>) -> Result<(), DecodeError> {
        let seal = r.take(CHECKSUM_LEN).map_err(|_| self.error("the snapshot trailer is truncated"))?;
        let (sum, slash) = seal.split_at(8);
        if slash != SLASH || sum != i64::from(self.sum.sum()).to_be_bytes() {
            return Err(self.error("snapshot checksum mismatch"));
        }
        self.sum.write(seal);
        Ok(())
    }

    fn digest(&mut self, r: &mut Reader<'_>, trailer: &mut Trailer) -> Result<(), DecodeError> {
        self.sum.write(&r.rest()[..20]);
        let (zxid, version, digest) = (Zxid(r.i64()?), r.i32()?, r.i64()? as u64);
        self.verify_checksum(r)?;
        if version == 2 && zxid > Zxid::ZERO {
            trailer.digest = Some((zxid, digest));
        }
        Ok(())
    }

    fn last_zxid(&mut self, r: &mut Reader<'_>, trailer: &mut Trailer) -> Result<(), DecodeError> {
        self.sum.write(&r.rest()[..8]);
        trailer.last_zxid = Some(Zxid(r.i64()?));
        self.verify_checksum(r)
    }

    /// Skips a digest section older than version 2, which holds text. Its checksum is verified, but its digest is
    /// ignored.
    fn old_digest(&mut self, r: &mut Reader<'_>, trailer: &mut Trailer) -> Result<(), DecodeError> {
        let section = r.rest();
        let version = int(section, 8).filter(|v| *v < 2);
        let text = length(section, 12).ok().flatten().filter(|n| *n <= TAIL_MAX);
        let (Some(_), Some(text)) = (version, text) else {
            return Err(self.error("unexpected bytes after the end of the snapshot"));
        };
        let Some(whole) = section.get(..16 + text) else { return Err(self.error("the snapshot trailer is truncated")) };
        self.sum.write(whole);
        r.take(whole.len())?;
        self.verify_checksum(r)?;
        match r.remaining() {
            0 => Ok(()),
            21 => self.last_zxid(r, trailer),
            _ => Err(self.error("unexpected bytes after the end of the snapshot")),
        }
    }
}

/// Produces the header and trailers of a snapshot file whose body is written in chunks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FileEncoder {
    sum: Adler,
}

impl FileEncoder {
    /// Creates an encoder, and returns it with the header that must start the file.
    #[must_use]
    pub fn new() -> (Self, [u8; FILE_HEADER_LEN]) {
        let mut header = [0; FILE_HEADER_LEN];
        header[..4].copy_from_slice(&MAGIC.to_be_bytes());
        header[4..8].copy_from_slice(&VERSION.to_be_bytes());
        header[8..].copy_from_slice(&(-1_i64).to_be_bytes());
        let mut sum = Adler::new();
        sum.write(&header);
        (Self { sum }, header)
    }
    /// Adds a written chunk of the body to the checksum. The body must end with the encoded string "/".
    pub fn body(&mut self, bytes: &[u8]) {
        self.sum.write(bytes);
    }
    /// Returns the trailers, which record the tree digest at `zxid` and `zxid` as the newest transaction contained.
    /// Pass `None` if the tree matches no single zxid, as in a fuzzy snapshot from ZooKeeper; the digest section then
    /// holds zeros.
    #[must_use]
    pub fn finish(mut self, zxid: Zxid, digest: Option<u64>) -> Vec<u8> {
        let mut out = Vec::with_capacity(TRAILERS_LEN);
        self.append_checksum(&mut out, 0);
        let at = out.len();
        out.put_i64(digest.map_or(0, |_| zxid.0));
        out.put_i32(2);
        out.put_i64(digest.unwrap_or(0) as i64);
        self.append_checksum(&mut out, at);
        let at = out.len();
        out.put_i64(zxid.0);
        self.append_checksum(&mut out, at);
        out
    }

    fn append_checksum(&mut self, out: &mut Vec<u8>, from: usize) {
        self.sum.write(&out[from..]);
        let at = out.len();
        out.put_i64(i64::from(self.sum.sum()));
        out.extend_from_slice(SLASH);
        self.sum.write(&out[at..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::{String, ToString as _};

    #[derive(Default)]
    struct Paths(Vec<String>);
    impl SnapSink for Paths {
        fn session(&mut self, _: SessionId, _: i32) -> Result<(), &'static str> {
            Ok(())
        }
        fn acl(&mut self, _: i64, _: Vec<Acl<'_>>) -> Result<(), &'static str> {
            Ok(())
        }
        fn node(&mut self, path: &str, _: Option<&[u8]>, _: i64, _: &StatPersisted) -> Result<(), &'static str> {
            self.0.push(path.to_string());
            Ok(())
        }
    }

    fn body() -> Vec<u8> {
        let mut out = Vec::new();
        out.put_i32(1);
        out.put_i64(5);
        out.put_i32(4000);
        out.put_i32(1);
        out.put_i64(1);
        Acl::encode_list(&[Acl::world(1)], &mut out);
        for (path, data) in [("", None), ("/a", Some(&b"x"[..])), ("/a/b", Some(&b""[..]))] {
            out.put_string(path);
            out.put_buffer(data);
            out.put_i64(-1);
            StatPersisted::default().encode(&mut out);
        }
        out.put_string("/");
        out
    }

    #[test]
    fn stream_decodes_in_chunks_of_any_size() {
        let body = body();
        let mut stream = body.clone();
        stream.extend_from_slice(SIGNATURE);
        stream.extend_from_slice(b"next");
        for chunk_len in 1..stream.len() {
            let (mut decoder, mut sink, mut kept) = (StreamDecoder::new(), Paths::default(), Vec::new());
            let mut left = 0;
            for part in stream.chunks(chunk_len) {
                let (used, inside, done) = decoder.feed(part, &mut sink).expect("valid");
                kept.extend_from_slice(&part[..inside]);
                assert!(done || used == part.len());
                left += if done { part.len() - used } else { 0 };
            }
            assert_eq!((kept, left), (body.clone(), 4), "in chunks of {chunk_len}");
            assert_eq!(sink.0, ["", "/a", "/a/b"]);
        }
    }

    #[test]
    fn file_round_trips_and_corruption_is_detected() {
        let body = body();
        let (mut encoder, header) = FileEncoder::new();
        encoder.body(&body);
        let mut file = header.to_vec();
        file.extend_from_slice(&body);
        file.extend_from_slice(&encoder.finish(Zxid(9), Some(77)));
        assert_eq!(file.len(), FILE_HEADER_LEN + body.len() + TRAILERS_LEN);
        let decode = |file: &[u8]| {
            let mut decoder = FileDecoder::new();
            for part in file.chunks(10) {
                decoder.feed(part, &mut NullSink)?;
            }
            decoder.finish()
        };
        let trailer = decode(&file).expect("valid");
        assert_eq!(trailer.digest, Some((Zxid(9), 77)));
        assert_eq!(trailer.last_zxid, Some(Zxid(9)));
        assert_eq!(trailer.body_end, (FILE_HEADER_LEN + body.len()) as u64);
        for at in 0..file.len() {
            let mut bad = file.clone();
            bad[at] ^= 4;
            assert!(decode(&bad).is_err(), "byte {at}");
        }
        for len in 0..file.len() {
            let is_valid = [file.len() - 54, file.len() - 21].contains(&len);
            assert_eq!(decode(&file[..len]).is_ok(), is_valid, "truncated to {len}");
        }
    }
}
