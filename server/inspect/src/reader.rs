//! Reads the records of one log file, skipping over damage. A server may be appending to the file meanwhile.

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

/// The number of bytes read at once.
pub(super) const CHUNK_BYTES: usize = 1 << 20;
/// How many times an apparently damaged record is read again, to let a running server finish writing it.
const RETRIES: usize = 5;
/// The delay before an apparently damaged record is read again.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// A file that has not been modified for this long is assumed to have no active writer.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// An item reported while a log file is read.
#[derive(Debug)]
pub(super) enum LogItem<'a> {
    /// An intact record, and the byte offset of its end. [`check`] gives the end of its chunk.
    Record(&'a Record, u64),
    /// Bytes that are not a valid record.
    Damage(Damage),
    /// The file has been read up to this byte offset.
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

/// Returns a scanner for the record at `offset`, or for the whole file if that is 0. It limits a record's length to the
/// file's, so that a corrupt length field cannot make it wait for more.
pub(super) fn scanner(file: &File, offset: u64) -> io::Result<Scanner> {
    let max = PAYLOAD_MAX.min(usize::try_from(file.metadata()?.len()).unwrap_or(PAYLOAD_MAX).max(CHUNK_BYTES));
    Ok(if offset == 0 { Scanner::new(max) } else { Scanner::at(offset, max) })
}

/// Passes a log to `check`, which has begun that file and applies the rules of a server's recovery. Calls `each` for the
/// records that it accepts and after every chunk, until the file ends, the check is over or `each` breaks.
pub(super) fn check(
    mut file: File,
    check: &mut LogCheck,
    each: &mut dyn FnMut(LogItem<'_>) -> ControlFlow<()>,
) -> io::Result<()> {
    let (mut read, mut is_over) = (0, false);
    while !is_over && !check.is_over() {
        let bytes = read_chunk(&mut file)?;
        let eof = bytes.len() < CHUNK_BYTES;
        read += bytes.len() as u64;
        check.feed(bytes, eof, &mut |zxid, payload| {
            is_over = is_over || each(LogItem::Record(&Record { zxid, payload }, read)).is_break();
        });
        is_over = is_over || eof || each(LogItem::Progress(read)).is_break();
    }
    Ok(())
}

/// Calls `each` for every item of the file in order, until the file ends or `each` breaks.
pub(super) fn read(path: &Path, each: &mut dyn FnMut(LogItem<'_>) -> ControlFlow<()>) -> io::Result<()> {
    let mut file = File::open(path)?;
    let (mut scanner, mut eof, mut read, mut retries) = (scanner(&file, 0)?, false, 0, RETRIES);
    loop {
        let (at, what) = match scanner.next(eof) {
            ScanResult::More => {
                let bytes = read_chunk(&mut file)?;
                eof = bytes.len() < CHUNK_BYTES;
                read += bytes.len() as u64;
                scanner.feed(bytes);
                if each(LogItem::Progress(read)).is_break() {
                    return Ok(());
                }
                continue;
            }
            ScanResult::Record { record, end, .. } => {
                if each(LogItem::Record(&record, end)).is_break() {
                    return Ok(());
                }
                continue;
            }
            ScanResult::End { at } => (at, None),
            ScanResult::Broken { at, what } => (at, Some(what)),
        };
        let search = search(&mut file, at, each)?;
        let Some(search) = search else { return Ok(()) };
        if what.is_none() && !search.nonzero {
            return Ok(());
        }
        let resume = if retries > 0 && is_fresh(path) {
            retries -= 1;
            thread::sleep(RETRY_INTERVAL);
            at
        } else {
            let what = what.unwrap_or(if search.found.is_some() {
                "a gap between records"
            } else {
                "garbage after the last record"
            });
            let seen = each(LogItem::Damage(Damage { at, what, resumes: search.found }));
            let Some((_, resume)) = search.found.filter(|_| seen.is_continue()) else { return Ok(()) };
            resume
        };
        file.seek(SeekFrom::Start(resume))?;
        (read, eof) = (resume, false);
        scanner = self::scanner(&file, resume)?;
    }
}

/// Searches for the next valid record from the byte offset `at`. Returns `None` if `each` cancels the search.
fn search(
    file: &mut File,
    at: u64,
    each: &mut dyn FnMut(LogItem<'_>) -> ControlFlow<()>,
) -> io::Result<Option<TailSearch>> {
    file.seek(SeekFrom::Start(at))?;
    let (mut search, mut read) = (TailSearch::new(at, SEARCH_PAYLOAD_MAX), at);
    loop {
        let bytes = read_chunk(file)?;
        let eof = bytes.len() < CHUNK_BYTES;
        search.feed(&bytes, eof);
        read += bytes.len() as u64;
        if eof || search.found.is_some() {
            return Ok(Some(search));
        }
        if each(LogItem::Progress(read)).is_break() {
            return Ok(None);
        }
    }
}
