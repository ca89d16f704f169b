//! Raises the counter from which a parent numbers its sequential znodes.
//!
//! The counter is the number of children ever created. No request sets it, so a temporary child is created and deleted
//! repeatedly.

use quorate_core::wire::records::Stat;

use crate::failure::{At as _, Outcome};
use crate::subtree::Progress;
use crate::{Client, CreateMode, Error, Write};
use crate::{frame_limit, paths};

/// The maximum total amount by which one command raises sequence counters.
pub const TOTAL_MAX: u64 = 5_000_000;
/// The name of the temporary child. Hyphens are appended while a znode has it.
pub(crate) const CHILD: &str = "quorate-restore";
/// The maximum amount by which one transaction raises a counter.
const BATCH: u64 = 250;
/// The number of digits at the end of a sequential znode's name.
const DIGITS: usize = 10;

/// A sequence counter that is lower than it should be.
#[derive(Clone, Debug)]
pub struct Lag {
    /// The path of the znode whose counter is too low.
    pub parent: String,
    /// The amount by which the counter must be raised.
    pub missing: u64,
}

/// Returns the number that the next sequential child of this znode gets. The `cversion` that clients see counts both
/// creations and deletions.
pub fn of(stat: &Stat) -> u64 {
    u64::from(stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2)
}

/// Returns the sequence number at the end of a path, if the path looks like that of a sequential znode.
pub fn number(path: &str) -> Option<u64> {
    let digits = path.get(path.len().checked_sub(DIGITS)?..).filter(|end| end.bytes().all(|b| b.is_ascii_digit()))?;
    digits.parse::<i32>().ok()?.try_into().ok()
}

/// Raises one counter by `lag.missing`. The inner error means that the server rejected a write.
pub fn raise(client: &Client, lag: &Lag, progress: &mut Progress) -> Outcome<Result<(), Error>> {
    let mut child = paths::child(&lag.parent, CHILD);
    while matches!(client.exists(&child, false), Ok(Some(_))) {
        child.push('-');
    }
    let create = Write::Create { data: None, acl: &[], mode: CreateMode::default() };
    let pair = client.request_len(&child, create) + client.request_len(&child, Write::Delete);
    let pair = pair + 2 * frame_limit::OPERATION_OVERHEAD;
    let wanted = frame_limit::MULTI_OVERHEAD + pair * lag.missing.min(BATCH) as usize;
    let length = frame_limit::accepted(client, wanted.min(frame_limit::DEFAULT))?;
    let batch = (length.saturating_sub(frame_limit::MULTI_OVERHEAD) / pair).max(1) as u64;
    let mut missing = lag.missing;
    while missing > 0 {
        let times = missing.min(batch) as usize;
        match client.count_up(&child, times) {
            Err(refused @ Error::Refused(_)) => return Ok(Err(refused)),
            done => done.at(&lag.parent)?,
        }
        progress.add(times);
        missing -= times as u64;
    }
    Ok(Ok(()))
}
