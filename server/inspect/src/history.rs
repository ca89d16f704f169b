//! `quorate history`: lists the changes of one znode, and the sessions that made them.

use std::ops::ControlFlow;
use std::path::Path;

use quorate_core::ids::{SessionId, Zxid};
use quorate_core::wire::opcode::Opcode;
use quorate_core::wire::txn::{CreateMode, Txn, TxnHeader};
use quorate_support::text;
use serde::Serialize;

use crate::args::History;
use crate::changes::{self, DecodedTxn, Fields, HeaderJson};
use crate::node::NodeFinder;
use crate::out::Out;
use crate::{Result, log, snapshot_file, sources};

/// One change in JSON.
#[derive(Debug, Serialize)]
struct ChangeJson<'a> {
    #[serde(flatten)]
    stamp: HeaderJson,
    change: &'static str,
    /// Whether the change was one operation of a multi.
    in_multi: bool,
    #[serde(flatten)]
    fields: Fields<'a>,
}

/// The state of the znode in the oldest snapshot, in JSON.
#[derive(Debug, Serialize)]
struct InitialState {
    zxid: String,
    change: &'static str,
    exists: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    czxid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mzxid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
}

/// Tracks one znode through the logs and prints its changes.
struct Tracker<'a> {
    path: &'a str,
    json: bool,
    /// The session that owns the znode, if it is ephemeral. Before 3.6, a closeSession record does not list the znodes
    /// that it deletes.
    owner: Option<SessionId>,
    changes: u64,
}

pub(super) fn run(options: &History) -> Result<bool> {
    let logs = sources::logs(std::slice::from_ref(&options.data_dir))?;
    let mut out = Out::new();
    let mut tracker = Tracker { path: &options.path, json: options.json, owner: None, changes: 0 };
    let mut intact = true;
    let first = logs.iter().find_map(|log| log.zxid).unwrap_or(Zxid::ZERO);
    if first > Zxid(1) {
        tracker.print_initial_state(&options.data_dir, first, &mut out)?;
    }
    let mut last: Option<Zxid> = None;
    let mut complete = true;
    for log in &logs {
        intact &= log::read(log, &mut out, &mut |change, out| {
            let zxid = change.header.zxid;
            if let Some(before) = last.replace(zxid).filter(|before| is_gap(*before, zxid)) {
                // A follower that was synced with a snapshot has such a gap, and its files are intact.
                let snapshots = sources::snapshots_in(&options.data_dir).unwrap_or_default();
                complete &= snapshots.iter().any(|snapshot| Some(before) < snapshot.zxid && snapshot.zxid < Some(zxid));
                out.note(&format!(
                    "the logs lack the transactions between {before} and {zxid}, so changes may be missing here"
                ));
            }
            tracker.visit(change, out);
            ControlFlow::Continue(())
        })?;
        if out.is_closed() {
            return Ok(intact);
        }
    }
    if tracker.changes == 0 {
        let path = text::path(&options.path);
        out.note(&format!("{path}: no changes found in {} starting at {first}", text::count(logs.len() as u64, "log")));
    }
    Ok(intact && complete)
}

/// Returns whether transactions are missing between two consecutive log records.
fn is_gap(before: Zxid, next: Zxid) -> bool {
    if next.epoch() == before.epoch() {
        next.counter().saturating_sub(before.counter()) > 1
    } else {
        next.counter() > 1
    }
}

impl Tracker<'_> {
    /// Prints the state of the znode in the oldest snapshot, because the logs with its earlier changes have been
    /// purged.
    fn print_initial_state(&mut self, data: &Path, first: Zxid, out: &mut Out) -> Result<()> {
        // A separate dataLogDir has no snapshots.
        let Ok(snapshots) = sources::snapshots(data) else { return Ok(()) };
        let Some(oldest) = snapshots.first() else { return Ok(()) };
        let mut wanted = NodeFinder::new(self.path);
        let Ok(_) = snapshot_file::load(oldest, &mut wanted, out)? else { return Ok(()) };
        let stat = wanted.found.map(|node| node.stat);
        let zxid = oldest.zxid.unwrap_or(first);
        self.owner = stat.map(|stat| SessionId(stat.ephemeral_owner)).filter(|owner| *owner != SessionId::NONE);
        if self.json {
            out.object(&InitialState {
                zxid: zxid.to_string(),
                change: "snapshot",
                exists: stat.is_some(),
                czxid: stat.map(|stat| stat.czxid.to_string()),
                mzxid: stat.map(|stat| stat.mzxid.to_string()),
                version: stat.map(|stat| stat.version),
            });
            return Ok(());
        }
        let known = match stat {
            None => "did not exist".to_owned(),
            Some(stat) => format!(
                "existed: created at {} (zxid {}), version {}, last modified at {} (zxid {})",
                text::time(stat.ctime),
                stat.czxid,
                stat.version,
                text::time(stat.mtime),
                stat.mzxid
            ),
        };
        out.line(&format!("the logs begin at {first}; in snapshot {zxid} the znode {known}"));
        Ok(())
    }

    fn visit(&mut self, change: &DecodedTxn<'_>, out: &mut Out) {
        let header = &change.header;
        let Some(txn) = &change.txn else { return };
        // Before 3.6, the record does not list the znodes that are deleted with the session.
        if matches!(txn, Txn::CloseSession { paths: None }) && self.owner == Some(header.session) {
            self.visit_op(header, None, &Txn::Delete { path: self.path.into() }, out);
        }
        txn.changes().for_each(|change| self.visit_op(header, change.kind_in_multi, &change.op, out));
    }

    fn visit_op(&mut self, header: &TxnHeader, kind_in_multi: Option<i32>, txn: &Txn<'_>, out: &mut Out) {
        let (kind, in_multi) = (kind_in_multi.unwrap_or(header.kind), kind_in_multi.is_some());
        let with_session = kind == Opcode::CloseSession.code();
        let own = |path: &str| path == self.path;
        let change = match txn {
            Txn::Create { path, mode, .. } if own(path) => {
                let ephemeral = *mode == CreateMode::Plain { ephemeral: true };
                self.owner = ephemeral.then_some(header.session);
                "created"
            }
            Txn::Delete { path } if own(path) && kind == Opcode::DeleteContainer.code() => "expired",
            Txn::Delete { path } if own(path) => "deleted",
            Txn::SetData { path, .. } if own(path) => "set",
            Txn::SetAcl { path, .. } if own(path) => "acl",
            _ => return,
        };
        if matches!(change, "deleted" | "expired") {
            self.owner = None;
        }
        self.changes += 1;
        if self.json {
            let fields = if with_session { Fields::of_type(kind) } else { changes::fields(kind, Some(txn)) };
            out.object(&ChangeJson { stamp: header.into(), change, in_multi, fields });
            return;
        }
        let TxnHeader { session, cxid, zxid, time, .. } = *header;
        let what =
            if with_session { "deleted with its session".to_owned() } else { changes::describe(kind, Some(txn)) };
        let multi = if in_multi { " (in a multi)" } else { "" };
        out.line(&format!("{} zxid {zxid} session {session} cxid {cxid:#x} {what}{multi}", text::time(time)));
    }
}
