//! Reads committed transactions from the log files of a running server.
//!
//! The files also hold transactions that are not committed yet, and they may have gaps. The server's [`Status`] says
//! which zxid must come next and where to stop, so neither can reach the reader.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Status;
use crate::ids::Zxid;
use crate::wire::txnlog::{PAYLOAD_MAX, Record, ScanResult, Scanner};

/// A server's log files, each identified by the zxid in its name.
pub trait LogFiles {
    /// Lists the files in any order.
    fn list(&mut self) -> Result<Vec<Zxid>, String>;
    /// Reads a chunk from `offset` on. The chunk is empty at the end of the file, and if the file no longer exists.
    fn read(&mut self, file: Zxid, offset: u64) -> Result<Bytes, String>;
}

/// Why a [`LogTail`] cannot continue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TailError {
    /// The log does not have the next transaction: it was purged, replaced by a snapshot, or damaged.
    Unavailable,
    /// A file could not be read. A later attempt may succeed.
    Io(String),
}

/// A position in a server's log.
#[derive(Clone, Debug)]
pub struct LogTail {
    after: Zxid,
    /// The file and the offset of the next record to scan.
    place: Option<(Zxid, u64)>,
    /// The file that was last searched from its start, and the zxid that was searched for.
    searched: Option<(Zxid, Zxid)>,
}

impl LogTail {
    /// Creates a reader of the transactions after `after`.
    #[must_use]
    pub const fn new(after: Zxid) -> Self {
        Self { after, place: None, searched: None }
    }

    /// Returns the last transaction that was read.
    #[must_use]
    pub const fn after(&self) -> Zxid {
        self.after
    }

    /// Scans about one chunk, and returns the next committed transactions in it, which may be none.
    ///
    /// The transaction at the current position is returned too whenever the scan passes it, so that the caller can
    /// compare it with its own copy.
    pub fn read(&mut self, status: &Status, files: &mut dyn LogFiles) -> Result<Vec<Record>, TailError> {
        let mut records = Vec::new();
        if self.after >= status.committed {
            return Ok(records);
        }
        let mut next = status.lineage.successor(self.after).ok_or(TailError::Unavailable)?;
        let (file, start) = match self.place {
            Some(place) => place,
            None => (self.choose_file(next, files)?, 0),
        };
        let mut scanner = if start == 0 { Scanner::new(PAYLOAD_MAX) } else { Scanner::at(start, PAYLOAD_MAX) };
        let (mut fed, mut eof) = (start, false);
        self.place = Some((file, start));
        loop {
            match scanner.next(eof) {
                // The rest of the chunk is read again next time, because the server may still have been writing it.
                ScanResult::More if self.place != Some((file, start)) => return Ok(records),
                ScanResult::More => {
                    let chunk = files.read(file, fed).map_err(TailError::Io)?;
                    fed += chunk.len() as u64;
                    eof = chunk.is_empty();
                    scanner.feed(chunk);
                }
                ScanResult::Record { record, end, .. } if record.zxid <= next => {
                    self.place = Some((file, end));
                    if record.zxid == self.after {
                        records.push(record);
                    } else if record.zxid == next {
                        self.after = next;
                        records.push(record);
                        match status.lineage.successor(next).filter(|_| next < status.committed) {
                            Some(successor) => next = successor,
                            None => return Ok(records),
                        }
                    }
                }
                ScanResult::Record { .. } | ScanResult::End { .. } | ScanResult::Broken { .. } => {
                    self.place = None;
                    return Ok(records);
                }
            }
        }
    }

    /// Returns the file that must hold `next`. The first search starts at the current position instead, if possible.
    fn choose_file(&mut self, next: Zxid, files: &mut dyn LogFiles) -> Result<Zxid, TailError> {
        let names = files.list().map_err(TailError::Io)?;
        let holding = |zxid: Zxid| names.iter().copied().filter(|name| *name <= zxid).max();
        let first = holding(self.after).filter(|_| self.searched.is_none());
        let file = first.or_else(|| holding(next)).ok_or(TailError::Unavailable)?;
        if self.searched.replace((file, next)) == Some((file, next)) {
            return Err(TailError::Unavailable);
        }
        Ok(file)
    }
}
