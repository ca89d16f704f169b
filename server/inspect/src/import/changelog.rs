//! Checks that Keeper's changelog has no write that a snapshot lacks (docs/migrating-from-keeper.md).

use std::path::{Path, PathBuf};

use quorate_core::wire::records::op;

use super::input::{Error, Input, Result, damaged};
use super::numbered_files;
use crate::out::Out;

/// The type of a record in which Raft stores its members. Every new leader writes one.
const MEMBERS_RECORD: i32 = 2;
/// Keeper's internal opcode for opening a session.
const OPEN_SESSION: i32 = 997;
/// The logged requests that change only sessions and ephemeral znodes, which are not imported. They keep coming after
/// ClickHouse has stopped, as its sessions expire and monitors connect.
const HARMLESS: [i32; 5] = [OPEN_SESSION, op::CLOSE_SESSION, op::AUTH, op::PING, op::SYNC];
/// The bytes of a record's body up to the end of the opcode: the session id, and the request's length, xid and opcode.
const REQUEST_START: usize = 20;

/// Returns the changelog files in a directory with the first and last log index that each may hold, oldest first.
pub(super) fn files(dir: &Path) -> Result<Vec<([u64; 2], PathBuf)>> {
    numbered_files(dir, "changelog_")
}

/// Fails if the files have a write after the log index `last`, or lack records that could be one.
pub(super) fn check(files: &[([u64; 2], PathBuf)], last: u64, max_mib: Option<u32>, out: &mut Out) -> Result<()> {
    let mut scan = Scan { last, next: last.saturating_add(1), first_write: None };
    for (_, file) in files.iter().filter(|([_, to], _)| *to > last) {
        let mut read = || {
            let mut input = Input::open(file, max_mib, true)?;
            while scan.record(&mut input)? {
                out.progress(|| format!("checking {}", file.display()));
            }
            Ok(())
        };
        read().map_err(|error: Error| match error.at(file) {
            Error::Refused(what) => {
                Error::Refused(format!("{what}. Use the files of another Keeper, or pass --ignore-changelog"))
            }
            other => other,
        })?;
    }
    match scan.first_write {
        None => Ok(()),
        Some(index) => Err(Error::Refused(format!(
            "the snapshot ends at log index {last}, but Keeper's changelog continues with a write or a gap at {index}. \
             Stop ClickHouse, send Keeper csnp and import the new snapshot, or pass --ignore-changelog to lose the \
             later writes"
        ))),
    }
}

/// The state of a scan over the records.
struct Scan {
    /// The last index that the snapshot contains.
    last: u64,
    /// The first index after the snapshot for which no record has been seen.
    next: u64,
    first_write: Option<u64>,
}

impl Scan {
    /// Reads one record. Returns false at the end of the file.
    fn record(&mut self, input: &mut Input) -> Result<bool> {
        if input.peek()?.is_empty() {
            return Ok(false);
        }
        let (checksum, version, index, _term) = (input.u64()?, input.u8()?, input.u64()?, input.u64()?);
        let (kind, len) = (input.i32()?, input.u64()?);
        // Preallocated space is filled with zeros.
        if (checksum, version, index) == (0, 0, 0) {
            return Ok(false);
        }
        if version > 2 {
            return Err(damaged(format!("a record has the unknown version {version}")));
        }
        let mut opcode = None;
        if let Some(rest) = len.checked_sub(REQUEST_START as u64) {
            opcode = input.array::<REQUEST_START>()?.last_chunk().copied().map(i32::from_be_bytes);
            input.skip(rest)?;
        } else {
            input.skip(len)?;
        }
        // A record with an earlier index replaces the uncommitted ones from there on.
        self.first_write = self.first_write.filter(|write| *write < index);
        if index > self.next {
            self.first_write.get_or_insert(self.next);
        }
        if index > self.last {
            self.next = index.saturating_add(1);
            if kind != MEMBERS_RECORD && !opcode.is_some_and(|opcode| HARMLESS.contains(&opcode)) {
                self.first_write.get_or_insert(index);
            }
        }
        Ok(true)
    }
}
