//! Reads a server's recent transactions, and on each later poll those that it has logged since.

use std::fs::File;
use std::io::{Seek as _, SeekFrom};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use quorate_core::ids::Zxid;
use quorate_core::wire::txn::{Txn, TxnHeader};
use quorate_core::wire::txnlog::ScanResult;

use crate::changes::DecodedTxn;
use crate::reader::{self, CHUNK_BYTES, read_chunk};
use crate::sources::DataFile;
use crate::{Result, sources};

/// Limits on how far back the first poll starts, and how long each poll reads.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The first poll skips log files that have not been modified for this long.
    pub age: Duration,
    /// The first poll reads only the newest log files that fit in this many bytes, but at least one.
    pub bytes: u64,
    /// The time limit of one poll. The next poll reads the remaining transactions.
    pub timeout: Duration,
}

/// The reason why a poll ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reached {
    /// The poll reached the requested zxid or the end of the logs.
    End,
    /// The time limit elapsed first.
    TimedOut,
    /// The log file at which the last poll stopped no longer exists. Transactions were missed, and the next poll starts
    /// again as if it were the first.
    PositionLost,
}

/// A cursor in a server's logs: the zxid in the current file's name, and the byte offset of the next record.
#[derive(Debug, Default)]
pub struct Tail(Option<(Zxid, u64)>);

/// Returns the zxid in the name of the first log file to read.
fn first_log(logs: &[DataFile], limits: &Limits) -> Option<Zxid> {
    let mut bytes = 0;
    let is_new = |log: &&DataFile| {
        let Ok(meta) = log.path.metadata() else { return false };
        bytes += meta.len();
        let changed = meta.modified().unwrap_or(SystemTime::UNIX_EPOCH);
        bytes <= limits.bytes && changed.elapsed().map_or(true, |age| age < limits.age)
    };
    logs.iter().rev().take_while(is_new).last().or(logs.last())?.zxid
}

impl Tail {
    /// Calls `each` for every new transaction up to the zxid `to`, oldest first. For a multi, it calls `each` once per
    /// change that took effect.
    pub fn poll(
        &mut self,
        log_dir: &Path,
        to: Zxid,
        limits: &Limits,
        each: &mut dyn FnMut(&TxnHeader, &Txn<'_>),
    ) -> Result<Reached> {
        let until = Instant::now() + limits.timeout;
        let logs = sources::logs(&[log_dir.to_path_buf()])?;
        let Some((first, mut offset)) = self.0.or_else(|| first_log(&logs, limits).map(|first| (first, 0))) else {
            return Ok(Reached::End);
        };
        let Some(at) = logs.iter().position(|log| log.zxid == Some(first)) else {
            self.0 = None;
            return Ok(Reached::PositionLost);
        };
        for log in &logs[at..] {
            let Some(zxid) = log.zxid else { continue };
            let ended = read(log, &mut offset, to, until, each).map_err(|e| format!("{}: {e}", log.shown()))?;
            self.0 = Some((zxid, offset));
            if let Some(reached) = ended {
                return Ok(reached);
            }
            offset = 0;
        }
        Ok(Reached::End)
    }
}

/// Reads one file from `offset`, and advances `offset` past each record. Returns `None` if it read to the end of the
/// file.
fn read(
    log: &DataFile,
    offset: &mut u64,
    to: Zxid,
    until: Instant,
    each: &mut dyn FnMut(&TxnHeader, &Txn<'_>),
) -> std::io::Result<Option<Reached>> {
    let mut file = File::open(&log.path)?;
    file.seek(SeekFrom::Start(*offset))?;
    let mut scanner = reader::scanner(&file, *offset)?;
    let mut eof = false;
    loop {
        match scanner.next(eof) {
            ScanResult::More if Instant::now() > until => return Ok(Some(Reached::TimedOut)),
            ScanResult::More => {
                let bytes = read_chunk(&mut file)?;
                eof = bytes.len() < CHUNK_BYTES;
                scanner.feed(bytes);
            }
            ScanResult::Record { record, .. } if record.zxid > to => return Ok(Some(Reached::End)),
            ScanResult::Record { record, end, .. } => {
                if let Some(DecodedTxn { header, txn: Some(txn), .. }) = DecodedTxn::new(&record.payload) {
                    match &txn {
                        Txn::Multi(_) => txn.changes().for_each(|change| each(&header, &change.op)),
                        txn => each(&header, txn),
                    }
                }
                *offset = end;
            }
            // Reporting damage is left to `quorate log --verify`. A record that is still being written is read by the
            // next poll.
            ScanResult::End { .. } | ScanResult::Broken { .. } => return Ok(None),
        }
    }
}
