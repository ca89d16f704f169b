//! Finds deleted subtrees in the transaction logs, and the last point at which each was still whole.
//!
//! A client deletes a subtree with many transactions, from the leaves up, and nothing in the log marks the first one.
//! A deletion therefore begins with the first of an unbroken run of deletes in the subtree by the session that finally
//! deleted its root.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_core::ids::{Millis, SessionId, Zxid};
use quorate_core::wire::records::op;
use quorate_core::wire::txn::{CreateMode, Txn, TxnHeader};

use crate::changes::{DecodedTxn, is_within};
use crate::reader::{self, LogItem, OnDamage};
use crate::sources::DataFile;
use crate::{Result, sources};

/// The longest pause between two deletes of one recursive deletion, in ms.
const PAUSE_MAX: Millis = 10_000;
/// The maximum number of deleted children that are listed.
const LISTED_MAX: usize = 50;

/// The deletion of a znode and its descendants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Deletion {
    /// The root of the deleted subtree.
    pub path: String,
    /// The last transaction before the deletion began.
    pub before: Zxid,
    /// The time of the first delete, in ms since the Unix epoch.
    pub began: Millis,
    /// The time of the last delete.
    pub ended: Millis,
    /// The session that deleted the znodes.
    pub session: SessionId,
    /// The number of znodes that it deleted.
    pub znodes: usize,
}

/// Follows the children of one znode through the log.
#[derive(Default)]
struct Scan<'a> {
    parent: &'a str,
    /// The only child of interest, if the others are to be ignored.
    only: Option<&'a str>,
    /// The deletions that have not reached the child itself yet, by child and session.
    running: HashMap<(String, SessionId), Deletion>,
    /// The children that were deleted and not created again.
    found: HashMap<String, Deletion>,
    ephemeral: HashSet<String>,
    first_time: Option<Millis>,
    last: Zxid,
    /// The time at which abandoned runs were last removed.
    pruned: Millis,
}

impl Scan<'_> {
    /// Returns the child of interest whose subtree holds `path`.
    fn child_of<'p>(&self, path: &'p str) -> Option<&'p str> {
        let start = self.parent.trim_end_matches('/').len() + 1;
        let below = path.get(start..).filter(|below| !below.is_empty() && is_within(path, self.parent))?;
        Some(&path[..start + below.find('/').unwrap_or(below.len())])
            .filter(|child| self.only.is_none_or(|only| only == *child))
    }

    fn record(&mut self, header: &TxnHeader, txn: &Txn<'_>) {
        self.first_time.get_or_insert(header.time);
        if header.zxid.counter() > 1 && header.zxid != self.last.next() {
            // The missing transactions may have created the children again, or changed the parent's ACL.
            self.running.clear();
            self.found.clear();
            self.last = Zxid(header.zxid.0 - 1);
        }
        if header.time.abs_diff(self.pruned) > PAUSE_MAX.unsigned_abs() {
            self.running.retain(|_, run| header.time.saturating_sub(run.ended) <= PAUSE_MAX);
            self.pruned = header.time;
        }
        txn.changes().for_each(|change| self.visit(header, &change.op));
        if self.found.len() > 2 * LISTED_MAX {
            self.found = self.newest().into_iter().map(|found| (found.path.clone(), found)).collect();
        }
        self.last = header.zxid;
    }

    fn visit(&mut self, header: &TxnHeader, txn: &Txn<'_>) {
        match txn {
            // A list shows only names that the parent's current ACL has protected.
            Txn::SetAcl { path, .. } | Txn::Create { path, .. } if **path == *self.parent && self.only.is_none() => {
                self.found.clear();
            }
            Txn::Delete { path } if header.kind == op::CLOSE_SESSION => _ = self.ephemeral.remove(&**path),
            Txn::Delete { path } => self.delete(header, path),
            Txn::Create { path, .. } | Txn::SetData { path, .. } => {
                let Some(child) = self.child_of(path) else { return };
                // A session that writes in the subtree is not deleting it.
                self.running.remove(&(child.to_owned(), header.session));
                self.found.remove(child);
                if child == &**path && matches!(txn, Txn::Create { mode: CreateMode::Plain { ephemeral: true }, .. }) {
                    self.ephemeral.insert(child.to_owned());
                }
            }
            _ => {}
        }
    }

    fn delete(&mut self, &TxnHeader { session, time, .. }: &TxnHeader, path: &str) {
        let Some(child) = self.child_of(path) else { return };
        let key = (child.to_owned(), session);
        let run = self.running.remove(&key).filter(|run| time.saturating_sub(run.ended) <= PAUSE_MAX);
        let (before, began, znodes) = run.map_or((self.last, time, 0), |run| (run.before, run.began, run.znodes));
        let run = Deletion { path: child.to_owned(), before, began, ended: time, session, znodes: znodes + 1 };
        if child != path {
            self.running.insert(key, run);
        // The server deletes empty containers and expired znodes itself, without a session.
        } else if !self.ephemeral.remove(child) && session != SessionId::NONE {
            self.found.insert(key.0, run);
        }
    }

    fn newest(&self) -> Vec<Deletion> {
        let mut all: Vec<&Deletion> = self.found.values().collect();
        all.sort_by(|a, b| (b.before, &a.path).cmp(&(a.before, &b.path)));
        all.into_iter().take(LISTED_MAX).cloned().collect()
    }

    /// Reads the logs up to the transaction `to`. Returns false if the deadline passed first.
    fn read(&mut self, logs: &[DataFile], to: Zxid, deadline: Instant) -> Result<bool> {
        let mut late = false;
        for log in logs {
            reader::read(log, OnDamage::Skip, &mut |item| {
                match item {
                    LogItem::Record(record, _) if record.zxid > to => return ControlFlow::Break(()),
                    LogItem::Record(record, _) => {
                        if let Some(DecodedTxn { header, txn: Some(txn), .. }) = DecodedTxn::new(&record.payload) {
                            self.record(&header, &txn);
                        }
                    }
                    LogItem::Damage(_) => {}
                    LogItem::Progress(_) => late = Instant::now() > deadline,
                }
                if late { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
        }
        Ok(!late)
    }
}

/// Returns the children of `parent` that were deleted up to the committed zxid `to`, newest first, and whether the
/// search ended before its timeout. With `only`, it looks just for the child with that path.
pub fn deleted_children(
    log_dir: &Path,
    parent: &str,
    only: Option<&str>,
    to: Zxid,
    timeout: Duration,
) -> Result<(Vec<Deletion>, bool)> {
    let deadline = Instant::now() + timeout;
    let logs = sources::logs_in(log_dir)?;
    let wanted = if only.is_some() { 1 } else { LISTED_MAX };
    // Logs can only be read forwards, and most searches are for a recent deletion. So each pass reads twice as many of
    // the newest files.
    let (mut files, mut found) = (1, Vec::new());
    loop {
        let mut scan = Scan { parent, only, ..Scan::default() };
        if !scan.read(&logs[logs.len().saturating_sub(files)..], to, deadline)? {
            return Ok((found, false));
        }
        found = scan.newest();
        let began_here = |run: &Deletion| scan.first_time.is_some_and(|t| run.began.saturating_sub(t) > PAUSE_MAX);
        if files >= logs.len() || (found.len() >= wanted && found.iter().all(began_here)) {
            return Ok((found, true));
        }
        files *= 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans deletes, each given as time in seconds, session and path. The first has zxid 1.
    fn scan(deletes: &[(Millis, i64, &str)]) -> Vec<(String, i64, usize)> {
        let mut scan = Scan { parent: "/", ..Scan::default() };
        for (zxid, (time, session, path)) in (1..).zip(deletes) {
            let header =
                TxnHeader { session: SessionId(*session), cxid: 0, zxid: Zxid(zxid), time: time * 1000, kind: 2 };
            scan.record(&header, &Txn::Delete { path: (*path).into() });
        }
        scan.newest().into_iter().map(|found| (found.path, found.before.0, found.znodes)).collect()
    }

    #[test]
    fn a_deletion_begins_with_the_last_run_of_its_session() {
        let deletes =
            [(0, 1, "/a/old"), (60, 2, "/a/other"), (61, 1, "/a/x/y"), (62, 1, "/ab"), (70, 1, "/a/x"), (79, 1, "/a")];
        assert_eq!(scan(&deletes), [("/ab".to_owned(), 3, 1), ("/a".to_owned(), 2, 3)]);
        assert_eq!(scan(&deletes[..3]), []);
    }
}
