//! The file format of the transaction log (docs/protocol/storage.md 2).
//!
//! A file consists of a header followed by records. Each record has a checksum, a length, a payload and an end marker.
//! The checksum covers only the payload, so after corruption a reader cannot know where the next record starts and must
//! use [`TailSearch`] to find it.

use alloc::vec::Vec;

use bytes::{Buf as _, Bytes};
use serde::{Deserialize, Serialize};

use crate::ids::Zxid;
use crate::jute::{Put as _, Reader};
use crate::wire::adler::Adler;
use crate::wire::records::op;
use crate::wire::txn::{Txn, TxnHeader, decode_record};

/// A logged transaction, which is the payload of both its log record and its PROPOSAL. It is cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Record {
    /// The zxid of the transaction.
    pub zxid: Zxid,
    /// The encoded header, body and tree digest.
    pub payload: Bytes,
}

impl Record {
    /// Returns the text of the new configuration if this transaction is a reconfiguration.
    #[must_use]
    pub fn members(&self) -> Option<Bytes> {
        let header = TxnHeader::decode(&mut Reader::new(&self.payload)).ok()?;
        if header.kind != op::RECONFIG {
            return None;
        }
        match decode_record(&self.payload).ok()?.1 {
            Txn::SetData { data, .. } => Some(self.payload.slice_ref(data?)),
            _ => None,
        }
    }
}

/// The size of a log file's header in bytes.
pub const HEADER_LEN: usize = 16;
/// The number of bytes in a record besides its payload.
pub const FRAME_LEN: usize = 13;
/// The size in bytes of the checksum and length that precede the payload.
const PREFIX_LEN: usize = 12;
/// The number of bytes at the start of a file that [`is_foreign`] examines.
pub const START_LEN: usize = HEADER_LEN + PREFIX_LEN;
const MAGIC: i32 = 0x5a4b_4c47;
const VERSION: i32 = 2;
/// The last byte of every record.
pub(crate) const END: u8 = b'B';

/// Computes the checksum of a record's payload.
#[must_use]
pub fn checksum(payload: &[u8]) -> u32 {
    Adler::of(payload)
}

/// Returns the header of a new log file: the magic number, version 2 and dbid 0.
#[must_use]
pub fn file_header() -> [u8; HEADER_LEN] {
    let mut header = [0; HEADER_LEN];
    header[..4].copy_from_slice(&MAGIC.to_be_bytes());
    header[4..8].copy_from_slice(&VERSION.to_be_bytes());
    header
}

/// Returns whether a file that begins with these bytes is neither a log nor what a power loss leaves of a new one. It
/// may be compressed, encrypted or in another format.
#[must_use]
pub fn is_foreign(start: &[u8]) -> bool {
    let (header, rest) = start.split_at(start.len().min(HEADER_LEN));
    // Any part of an unsynced write may be lost, and then reads as zeros.
    let is_part_of_header = header.iter().zip(file_header()).all(|(byte, written)| *byte == 0 || *byte == written);
    !((header.starts_with(&MAGIC.to_be_bytes()) || is_part_of_header) && may_begin_record(rest))
}

/// Returns whether these bytes can be the start of a record, even if parts of it were lost. A checksum has only 32
/// bits, and a length is not negative.
pub(crate) fn may_begin_record(bytes: &[u8]) -> bool {
    bytes.iter().take(4).all(|byte| *byte == 0) && bytes.get(8).is_none_or(|byte| *byte < 0x80)
}

/// Appends a log record with this payload and returns its checksum.
pub fn encode(payload: &[u8], out: &mut Vec<u8>) -> u32 {
    let sum = checksum(payload);
    out.put_i64(i64::from(sum));
    out.put_len(payload.len());
    out.extend_from_slice(payload);
    out.push(END);
    sum
}

/// The result of [`Scanner::next`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScanResult {
    /// The scanner needs more bytes.
    More,
    /// A complete record with a valid checksum.
    Record {
        /// The transaction in the record.
        record: Record,
        /// The file offset of the record's first byte.
        start: u64,
        /// The file offset just past the record.
        end: u64,
        /// The checksum of the record.
        sum: u32,
    },
    /// The records end here, because the file ends or zero padding starts. [`TailSearch`] checks whether the rest is
    /// really all zeros.
    End {
        /// The file offset at which the records end.
        at: u64,
    },
    /// The bytes at this position are not a valid record or file header.
    Broken {
        /// The file offset of the invalid record or header.
        at: u64,
        /// A description of the problem.
        what: &'static str,
    },
}

/// The largest payload length that a record can declare, in bytes. A transaction that was once accepted must stay
/// readable under any later size limit, so only the file's length restricts it further.
pub const PAYLOAD_MAX: usize = i32::MAX as usize;

/// An incremental reader for the records of one log file, which is fed the file in chunks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scanner {
    buf: Bytes,
    /// The chunks that follow `buf` while its first record is incomplete. They are concatenated only once, however long
    /// the record is.
    late: Vec<Bytes>,
    /// The total number of unconsumed bytes in all buffers.
    there: usize,
    /// The number of bytes needed to complete the first record, counted from its start.
    need: usize,
    /// The file offset of the first byte of `buf`.
    offset: u64,
    header_seen: bool,
    max: usize,
}

impl Scanner {
    /// Creates a scanner for the start of a file. A payload longer than `max` bytes counts as corruption.
    #[must_use]
    pub const fn new(max: usize) -> Self {
        Self { buf: Bytes::new(), late: Vec::new(), there: 0, need: 0, offset: 0, header_seen: false, max }
    }
    /// Creates a scanner that starts at the record boundary at `offset`.
    #[must_use]
    pub const fn at(offset: u64, max: usize) -> Self {
        Self { buf: Bytes::new(), late: Vec::new(), there: 0, need: 0, offset, header_seen: true, max }
    }
    /// Adds the next chunk of the file.
    pub fn feed(&mut self, bytes: Bytes) {
        self.there += bytes.len();
        if self.buf.is_empty() {
            self.buf = bytes;
        } else if !bytes.is_empty() {
            self.late.push(bytes);
        }
    }
    fn join(&mut self) {
        if !self.late.is_empty() {
            let late = core::mem::take(&mut self.late);
            let mut joined = Vec::with_capacity(self.there);
            joined.extend_from_slice(&self.buf);
            late.iter().for_each(|bytes| joined.extend_from_slice(bytes));
            self.buf = joined.into();
        }
    }
    /// Returns the file offset of the next byte to scan.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.offset
    }
    /// Removes and returns the bytes that were fed but not consumed.
    #[must_use]
    pub(crate) fn take_rest(&mut self) -> Bytes {
        self.join();
        self.there = 0;
        core::mem::take(&mut self.buf)
    }

    fn consume(&mut self, n: usize) {
        self.there -= n;
        self.buf.advance(n);
        self.offset += n as u64;
    }

    /// Scans the next record. Set `eof` once the whole file has been fed. Scanning is over after [`ScanResult::End`] or
    /// [`ScanResult::Broken`].
    pub fn next(&mut self, eof: bool) -> ScanResult {
        if !eof && self.there < self.need {
            return ScanResult::More;
        }
        self.need = 0;
        self.join();
        if !self.header_seen {
            if self.buf.len() < HEADER_LEN {
                return if eof {
                    ScanResult::Broken { at: 0, what: "the file header is truncated" }
                } else {
                    ScanResult::More
                };
            }
            if self.buf[..4] != MAGIC.to_be_bytes() {
                return ScanResult::Broken { at: 0, what: "the file header has a wrong magic number" };
            }
            self.header_seen = true;
            self.consume(HEADER_LEN);
        }
        let at = self.offset;
        let broken = |what| ScanResult::Broken { at, what };
        if self.buf.len() < PREFIX_LEN {
            return match (eof, self.buf.iter().all(|b| *b == 0)) {
                (false, _) => ScanResult::More,
                (true, true) => ScanResult::End { at },
                (true, false) => broken("the file ends inside a record"),
            };
        }
        let (sum, len) = prefix(&self.buf);
        if len == 0 {
            return if sum == 0 { ScanResult::End { at } } else { broken("a record with length zero") };
        }
        let Some(len) = usize::try_from(len).ok().filter(|n| *n <= self.max) else {
            return broken("a record with an invalid length");
        };
        if self.buf.len() < len + FRAME_LEN {
            self.need = len + FRAME_LEN;
            return if eof { broken("the file ends inside a record") } else { ScanResult::More };
        }
        if self.buf[PREFIX_LEN + len] != END {
            return broken("a record without its end marker");
        }
        let payload = self.buf.slice(PREFIX_LEN..PREFIX_LEN + len);
        let computed = checksum(&payload);
        if sum != i64::from(computed) {
            return broken("a record with a wrong checksum");
        }
        let Ok(header) = TxnHeader::decode(&mut Reader::new(&payload)) else {
            return broken("a record too short for a transaction");
        };
        self.consume(len + FRAME_LEN);
        ScanResult::Record { record: Record { zxid: header.zxid, payload }, start: at, end: self.offset, sum: computed }
    }
}

fn prefix(bytes: &[u8]) -> (i64, i32) {
    let mut r = Reader::new(bytes);
    (r.i64().unwrap_or_default(), r.i32().unwrap_or_default())
}

/// Scans the rest of a log file after the last record or after corruption, to find out whether it contains non-zero
/// bytes or a valid record.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TailSearch {
    buf: Bytes,
    offset: u64,
    max: usize,
    /// Whether a non-zero byte was found.
    pub nonzero: bool,
    /// The offset and value of the last non-zero byte.
    last: Option<(u64, u8)>,
    /// The file offset of the next chunk to be fed.
    end: u64,
    /// The zxid and offset of the first valid record that was found.
    pub found: Option<(Zxid, u64)>,
}

impl TailSearch {
    /// Creates a search that starts at this file offset.
    #[must_use]
    pub const fn new(offset: u64, max: usize) -> Self {
        Self { buf: Bytes::new(), offset, max, nonzero: false, last: None, end: offset, found: None }
    }

    /// Adds the next chunk of the file. Set `eof` for the last chunk.
    pub fn feed(&mut self, bytes: &Bytes, eof: bool) {
        if self.found.is_some() {
            return;
        }
        self.last = last_nonzero(bytes).map(|i| (self.end + i as u64, bytes[i])).or(self.last);
        self.end += bytes.len() as u64;
        if self.buf.is_empty() {
            self.buf = bytes.clone();
        } else {
            let mut joined = Vec::with_capacity(self.buf.len() + bytes.len());
            joined.extend_from_slice(&self.buf);
            joined.extend_from_slice(bytes);
            self.buf = joined.into();
        }
        let mut p = 0;
        while p < self.buf.len() {
            let Some(zeros) = first_nonzero(&self.buf[p..]) else {
                // A record starts with 4 to 11 zero bytes, so the last 11 bytes may be the start of one.
                p = p.max(self.buf.len().saturating_sub(PREFIX_LEN - 1));
                break;
            };
            self.nonzero = true;
            p += zeros.saturating_sub(PREFIX_LEN - 1);
            match self.record_at(p) {
                Candidate::Yes(zxid) => {
                    self.found = Some((zxid, self.offset + p as u64));
                    return;
                }
                Candidate::Incomplete if !eof => break,
                Candidate::Incomplete | Candidate::No => p += 1,
            }
        }
        self.buf.advance(p);
        self.offset += p as u64;
    }

    /// Returns whether the searched bytes are just one partially written record (a torn write). `end` is the offset at
    /// which the record would end, if its length is readable.
    ///
    /// A completely written record ends with its end marker. A later bit flip can change the marker or an earlier byte,
    /// but cannot move the end.
    #[must_use]
    pub fn breaks_off(&self, end: Option<u64>) -> bool {
        let is_complete = |(at, byte): (u64, u8)| byte == END || end.is_some_and(|end| at + 1 == end);
        self.found.is_none() && !self.last.is_some_and(is_complete)
    }

    /// Returns whether any searched byte at or after `offset` is not zero.
    pub(crate) fn has_data_from(&self, offset: u64) -> bool {
        self.last.is_some_and(|(at, _)| at >= offset)
    }

    fn record_at(&self, p: usize) -> Candidate {
        let rest = &self.buf[p..];
        if rest.len() < PREFIX_LEN {
            return Candidate::Incomplete;
        }
        let (sum, len) = prefix(rest);
        let Some(len) = usize::try_from(len).ok().filter(|n| (TxnHeader::LEN..=self.max).contains(n)) else {
            return Candidate::No;
        };
        if sum >> 32 != 0 {
            return Candidate::No;
        }
        let Some(frame) = rest.get(..len + FRAME_LEN) else { return Candidate::Incomplete };
        let payload = &frame[PREFIX_LEN..PREFIX_LEN + len];
        if frame[len + PREFIX_LEN] != END || i64::from(checksum(payload)) != sum {
            return Candidate::No;
        }
        match TxnHeader::decode(&mut Reader::new(payload)) {
            Ok(header) if header.zxid > Zxid::ZERO => Candidate::Yes(header.zxid),
            _ => Candidate::No,
        }
    }
}

/// Returns the index of the first non-zero byte. It skips zeros in blocks, because the padding is long and scanning it
/// delays startup.
fn first_nonzero(bytes: &[u8]) -> Option<usize> {
    const BLOCK: usize = 64;
    let zeros = bytes.chunks(BLOCK).take_while(|c| c.iter().fold(0, |all, b| all | b) == 0).count() * BLOCK;
    let rest = bytes.get(zeros..)?;
    rest.iter().position(|b| *b != 0).map(|i| zeros + i)
}

/// Returns the index of the last non-zero byte, skipping zeros in blocks like [`first_nonzero`].
pub(crate) fn last_nonzero(bytes: &[u8]) -> Option<usize> {
    const BLOCK: usize = 64;
    let zeros =
        bytes.rchunks(BLOCK).take_while(|c| c.iter().fold(0, |all, b| all | b) == 0).map(<[u8]>::len).sum::<usize>();
    bytes[..bytes.len() - zeros].iter().rposition(|b| *b != 0)
}

/// Finds out whether the payload of a corrupt record rules out an interrupted write, whatever its length and its end
/// marker say.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct PayloadSearch {
    prefix: Vec<u8>,
    /// The length of the payload so far, and the two halves of its Adler-32. The first lacks its initial 1.
    len: usize,
    sums: [u32; 2],
    /// Whether the checksum fits the payload up to some non-zero byte, so that it was written completely.
    is_whole: bool,
    /// The counter of the zxid. A byte that was not written is zero.
    counter: [u8; 4],
}

impl PayloadSearch {
    /// Adds the next bytes of the record, as far as a payload of `max` bytes reaches.
    pub(crate) fn feed(&mut self, bytes: &[u8], max: usize) {
        const MODULUS: u32 = 65_521;
        const COUNTER_AT: usize = 16;
        let (start, payload) = bytes.split_at(bytes.len().min(PREFIX_LEN - self.prefix.len()));
        self.prefix.extend_from_slice(start);
        let (stored, [mut low, mut high]) = (prefix(&self.prefix).0, self.sums);
        for byte in payload.iter().take(max.saturating_sub(self.len)) {
            let fits = || self.len >= TxnHeader::LEN && i64::from((high << 16) | ((low + 1) % MODULUS)) == stored;
            self.is_whole |= *byte != 0 && fits();
            if let Some(place) = self.len.checked_sub(COUNTER_AT).and_then(|at| self.counter.get_mut(at)) {
                *place = *byte;
            }
            low = (low + u32::from(*byte)) % MODULUS;
            high = (high + low + 1) % MODULUS;
            self.len += 1;
        }
        self.sums = [low, high];
    }

    /// Returns whether an interrupted write of the record with the zxid `next` can have left these bytes. A record may
    /// also begin an epoch, and ZooKeeper may repeat a zxid.
    pub(crate) fn may_be_interrupted(&self, next: Zxid) -> bool {
        let is_part_of = |all: u32| self.counter.iter().zip(all.to_be_bytes()).all(|(byte, of)| [0, of].contains(byte));
        !self.is_whole && [next.counter(), next.counter().wrapping_sub(1), 1].into_iter().any(is_part_of)
    }
}

/// Returns the offset at which the record at offset `at` ends according to its length field. `bytes` must start at
/// `at`.
#[must_use]
pub fn declared_end(at: u64, bytes: &[u8]) -> Option<u64> {
    let (_, len) = prefix(bytes.get(..PREFIX_LEN)?);
    u64::try_from(len).ok().filter(|len| *len > 0).map(|len| at + len + FRAME_LEN as u64)
}

enum Candidate {
    Yes(Zxid),
    No,
    Incomplete,
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn payload(zxid: i64) -> Vec<u8> {
        let mut out = Vec::new();
        let header = TxnHeader { session: crate::ids::SessionId(7), cxid: 1, zxid: Zxid(zxid), time: 5, kind: -1 };
        header.encode(&mut out);
        out.put_i32(-101);
        out
    }

    fn file(count: i64) -> Vec<u8> {
        let mut out = file_header().to_vec();
        for i in 1..=count {
            encode(&payload(i), &mut out);
        }
        out
    }

    fn scan(bytes: &[u8], chunk_len: usize) -> (Vec<i64>, ScanResult) {
        let mut scanner = Scanner::new(1 << 20);
        let mut zxids = Vec::new();
        let mut chunks = bytes.chunks(chunk_len.max(1)).map(Bytes::copy_from_slice).peekable();
        loop {
            let eof = chunks.peek().is_none();
            match scanner.next(eof) {
                ScanResult::More => scanner
                    .feed(chunks.next().expect("the scanner asks for more bytes only before the end of the file")),
                ScanResult::Record { record, .. } => zxids.push(record.zxid.0),
                other => return (zxids, other),
            }
        }
    }

    #[test]
    fn chunks_of_any_size_give_the_same_records() {
        let mut bytes = file(3);
        let end = bytes.len() as u64;
        for padding in [0, 5, 100] {
            bytes.resize(end as usize + padding, 0);
            for chunk_len in 1..bytes.len() {
                assert_eq!(scan(&bytes, chunk_len), (vec![1, 2, 3], ScanResult::End { at: end }));
            }
        }
    }

    #[test]
    fn valid_record_after_corruption_is_found() {
        let bytes = file(3);
        for chunk_len in [1, 7, 64, 1000] {
            let mut search = TailSearch::new(0, 1 << 20);
            let chunks: Vec<_> = bytes[17..].chunks(chunk_len).collect();
            for (i, p) in chunks.iter().enumerate() {
                search.feed(&Bytes::copy_from_slice(p), i + 1 == chunks.len());
            }
            assert_eq!(search.found.map(|f| f.0), Some(Zxid(2)), "in chunks of {chunk_len}");
        }
    }

    #[test]
    fn search_finds_no_record_in_zeros_or_a_truncated_record() {
        let mut search = TailSearch::new(0, 1 << 20);
        search.feed(&Bytes::from(vec![0; 100]), false);
        search.feed(&Bytes::from(vec![0; 100]), true);
        assert!(!search.nonzero && search.found.is_none());
        let bytes = file(1);
        let mut search = TailSearch::new(0, 1 << 20);
        search.feed(&Bytes::copy_from_slice(&bytes[16..bytes.len() - 1]), true);
        assert!(search.nonzero && search.found.is_none());
    }
}
