//! Reads a server's recent transactions, and on each later poll those that it has logged since.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use quorate_core::ids::Zxid;
use quorate_core::wire::txn::{Txn, TxnHeader};

use crate::changes::DecodedTxn;
use crate::reader::{self, LogItem, OnDamage};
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
            let ended = read(log, &mut offset, to, until, each)?;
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
) -> Result<Option<Reached>> {
    let mut reached = None;
    // Reporting damage is left to `quorate log --verify`. The next poll reads a record that is still being written.
    reader::read_from(log, *offset, OnDamage::Stop, &mut |item| {
        match item {
            LogItem::Record(record, _) if record.zxid > to => reached = Some(Reached::End),
            LogItem::Record(record, end) => {
                if let Some(DecodedTxn { header, txn: Some(txn), .. }) = DecodedTxn::new(&record.payload) {
                    match &txn {
                        Txn::Multi(_) => txn.changes().for_each(|change| each(&header, &change.op)),
                        txn => each(&header, txn),
                    }
                }
                *offset = end;
            }
            _ => reached = (Instant::now() > until).then_some(Reached::TimedOut),
        }
        if reached.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(reached)
}
