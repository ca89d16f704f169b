//! Raises the counter from which a parent numbers its sequential znodes.
//!
//! The counter is the number of children ever created. No request sets it, so a temporary child is created and deleted
//! repeatedly.

use std::collections::BTreeMap;

use quorate_core::wire::records::Stat;
use quorate_support::text::name;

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

/// Returns the highest sequence number under each parent of znodes with sequential names.
pub fn highest_numbers<'a>(znodes: impl Iterator<Item = &'a str>) -> BTreeMap<String, u64> {
    let mut highest = BTreeMap::new();
    for (parent, number) in znodes.filter_map(|path| paths::parent(path).zip(number(path))) {
        let entry = highest.entry(parent.to_owned()).or_insert(number);
        *entry = number.max(*entry);
    }
    highest
}

/// Makes new sequential names sort after the imported ones. An export has no counters, and a name can end in ten digits
/// by chance, so a counter that cannot be raised is only a warning.
pub fn raise_above(client: &Client, numbers: &BTreeMap<String, u64>, mut warn: impl FnMut(String)) -> Outcome {
    let mut progress = Progress::new("raising sequence counters: created and deleted");
    let mut budget = TOTAL_MAX;
    for (parent, highest) in numbers {
        let counter = match client.exists(parent, false) {
            Err(Error::Refused(_)) => None,
            stat => stat.at(parent)?.as_ref().map(of),
        };
        let missing = (highest + 1).saturating_sub(counter.unwrap_or(0));
        if missing == 0 {
            continue;
        }
        let lag = Lag { parent: parent.clone(), missing };
        if counter.is_some() && missing <= budget && raise(client, &lag, &mut progress)?.is_ok() {
            budget -= missing;
        } else {
            warn(format!(
                "the sequence counter of {} was not raised to {highest}: new sequential znodes there may \
                 collide with imported ones or sort before them",
                name(parent)
            ));
        }
    }
    Ok(())
}
