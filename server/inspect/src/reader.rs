//! Reads the records of one log file. A server may be appending to the file meanwhile.

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::ops::ControlFlow;
use std::path::Path;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::disk::inspect::{LogCheck, SEARCH_PAYLOAD_MAX};
use quorate_core::ids::Zxid;
use quorate_core::wire::txnlog::{PAYLOAD_MAX, Record, ScanResult, Scanner, TailSearch};

use crate::Result;
use crate::sources::DataFile;

/// The number of bytes read at once.
pub(super) const CHUNK_BYTES: usize = 1 << 20;
/// How many times an apparently damaged record is read again, to let a running server finish writing it.
const RETRIES: usize = 5;
/// The delay before an apparently damaged record is read again.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// A file that has not been modified for this long is assumed to have no active writer.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// What reading does at bytes that are not a valid record.
pub(super) enum OnDamage<'a> {
    /// Reports the damage, and continues with the next valid record.
    Skip,
    /// Stops without a report.
    Stop,
    /// Leaves the verdict to a check by the rules of a server's recovery, and reports only the records that it accepts.
    Check { check: &'a mut LogCheck, is_newest: bool },
}

/// An item reported while a log file is read.
#[derive(Debug)]
pub(super) enum LogItem<'a> {
    /// An intact record, and the byte offset of its end. [`OnDamage::Check`] gives the end of its chunk.
    Record(&'a Record, u64),
    /// Bytes that are not a valid record. Only [`OnDamage::Skip`] reports them.
    Damage(Damage),
    /// The chunk at this byte offset is about to be read.
    Progress(u64),
}

/// A place in a log file where a record was expected but is not valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Damage {
    pub(super) at: u64,
    pub(super) what: &'static str,
    /// The zxid and byte offset of the next valid record, if there is one.
    pub(super) resumes: Option<(Zxid, u64)>,
}

/// Returns whether the file was modified so recently that a server may still be writing to it.
pub(super) fn is_fresh(file: &Path) -> bool {
    let changed = file.metadata().and_then(|meta| meta.modified());
    changed.is_ok_and(|at| at.elapsed().is_ok_and(|since| since < QUIET_PERIOD))
}

/// Reads up to [`CHUNK_BYTES`] bytes. It returns fewer only at the end of the file.
pub(super) fn read_chunk(file: &mut impl Read) -> io::Result<Bytes> {
    let mut bytes = Vec::with_capacity(CHUNK_BYTES);
    file.take(CHUNK_BYTES as u64).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

type Visitor<'a> = &'a mut dyn FnMut(LogItem<'_>) -> ControlFlow<()>;

/// Calls `each` for every item of the file in order, until the file ends or `each` breaks.
pub(super) fn read(log: &DataFile, on_damage: OnDamage<'_>, each: Visitor<'_>) -> Result<()> {
    read_from(log, 0, on_damage, each)
}

/// Like [`read`], from the record at this byte offset. A check needs the whole file.
pub(super) fn read_from(log: &DataFile, offset: u64, on_damage: OnDamage<'_>, each: Visitor<'_>) -> Result<()> {
    let read = File::open(&log.path).and_then(|file| {
        let mut cursor = Cursor { log, file, offset, eof: false, each, is_cancelled: false };
        match on_damage {
            OnDamage::Skip => cursor.scan_past_damage(),
            OnDamage::Stop => cursor.scan(offset).map(drop),
            OnDamage::Check { check, is_newest } => cursor.feed(check, is_newest),
        }
    });
    read.map_err(|e| format!("{}: {e}", log.shown()))
}

/// A position in an open log file.
struct Cursor<'a, 'b> {
    log: &'a DataFile,
    file: File,
    /// The byte offset of the next chunk.
    offset: u64,
    eof: bool,
    each: Visitor<'b>,
    /// Whether `each` has asked to stop.
    is_cancelled: bool,
}

impl Cursor<'_, '_> {
    fn report(&mut self, item: LogItem<'_>) {
        self.is_cancelled = self.is_cancelled || (self.each)(item).is_break();
    }

    fn seek(&mut self, offset: u64) -> io::Result<()> {
        // A pipe cannot seek, even to where it is.
        if offset > 0 || self.offset > 0 {
            self.offset = self.file.seek(SeekFrom::Start(offset))?;
        }
        self.eof = false;
        Ok(())
    }

    /// Returns the next chunk, unless the last one was read or the read is cancelled.
    fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        if !self.eof {
            self.report(LogItem::Progress(self.offset));
        }
        if self.eof || self.is_cancelled {
            return Ok(None);
        }
        let bytes = read_chunk(&mut self.file)?;
        self.offset += bytes.len() as u64;
        self.eof = bytes.len() < CHUNK_BYTES;
        Ok(Some(bytes))
    }

    fn feed(&mut self, check: &mut LogCheck, is_newest: bool) -> io::Result<()> {
        check.begin_file(&self.log.name(), self.file.metadata()?.len(), is_newest);
        if self.log.is_renamed() {
            check.mark_renamed();
        }
        while !check.is_over()
            && let Some(bytes) = self.next_chunk()?
        {
            check.feed(bytes, self.eof, &mut |zxid, payload| {
                self.report(LogItem::Record(&Record { zxid, payload }, self.offset));
            });
        }
        Ok(())
    }

    /// Reports the records from a byte offset on. Unless that is cancelled, returns where they end, and what is wrong
    /// there if it is not padding.
    fn scan(&mut self, from: u64) -> io::Result<Option<(u64, Option<&'static str>)>> {
        self.seek(from)?;
        // With this limit, a corrupt length field cannot make the scanner wait for more than the file has.
        let max = usize::try_from(self.file.metadata()?.len()).unwrap_or(PAYLOAD_MAX).clamp(CHUNK_BYTES, PAYLOAD_MAX);
        let mut scanner = if from == 0 { Scanner::new(max) } else { Scanner::at(from, max) };
        while !self.is_cancelled {
            match scanner.next(self.eof) {
                ScanResult::More => match self.next_chunk()? {
                    Some(bytes) => scanner.feed(bytes),
                    None => break,
                },
                ScanResult::Record { record, end, .. } => self.report(LogItem::Record(&record, end)),
                ScanResult::End { at } => return Ok(Some((at, None))),
                ScanResult::Broken { at, what } => return Ok(Some((at, Some(what)))),
            }
        }
        Ok(None)
    }

    fn scan_past_damage(&mut self) -> io::Result<()> {
        let (mut from, mut retries) = (self.offset, RETRIES);
        while let Some((at, what)) = self.scan(from)? {
            let search = self.search(at)?;
            if self.is_cancelled || (what.is_none() && !search.nonzero) {
                break;
            }
            if retries > 0 && is_fresh(&self.log.path) {
                retries -= 1;
                thread::sleep(RETRY_INTERVAL);
                from = at;
                continue;
            }
            let resumes = search.found;
            let other = if resumes.is_some() { "a gap between records" } else { "garbage after the last record" };
            self.report(LogItem::Damage(Damage { at, what: what.unwrap_or(other), resumes }));
            let Some((_, next)) = resumes else { break };
            from = next;
        }
        Ok(())
    }

    /// Searches for the next valid record from a byte offset on.
    fn search(&mut self, from: u64) -> io::Result<TailSearch> {
        self.seek(from)?;
        let mut search = TailSearch::new(from, SEARCH_PAYLOAD_MAX);
        while search.found.is_none()
            && let Some(bytes) = self.next_chunk()?
        {
            search.feed(&bytes, self.eof);
        }
        Ok(search)
    }
}
