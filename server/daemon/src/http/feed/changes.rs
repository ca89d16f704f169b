//! The command `changes`: committed changes to znodes as JSON lines (docs/changes.md).

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_core::backup::{LogTail, Status};
use quorate_core::ids::{Millis, Position, Zxid};
use quorate_core::lineage::Lineage;
use quorate_core::wire::txn::{CreateMode, Txn, TxnHeader, decode_record};
use quorate_core::wire::txnlog::Record;
use quorate_support::position;
use quorate_support::text::{self, AclEntry, Value};
use serde::Serialize;
use serde_json::json;

use super::{End, Feeds, Kind, Output, Stream, send, start, streamed};
use crate::http::access::Denial;
use crate::http::body::{CHUNK_BYTES, Sink};
use crate::http::commands;
use crate::http::json::{Json, fields};
use crate::http::request::{Request, Response};
use crate::http::route::below;

/// The interval between two lines that give the stream's position.
const POSITION_INTERVAL: Duration = Duration::from_millis(500);

/// One change in JSON.
#[derive(Default, Serialize)]
struct Line<'a> {
    zxid: String,
    time: String,
    session: String,
    #[serde(rename = "type")]
    kind: &'static str,
    path: &'a str,
    #[serde(flatten)]
    value: Option<Value<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<AclEntry<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<Millis>,
    position: String,
    /// Whether the next line belongs to the same transaction.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    more: bool,
}

/// Formats an operation.
fn line(header: &TxnHeader, at: Position, operation: &Txn<'_>, more: bool) -> String {
    let (zxid, time, session) = (header.zxid.to_string(), text::time(header.time), header.session.to_string());
    let path = operation.path().unwrap_or_default();
    let acl = match operation {
        Txn::Create { acl, .. } | Txn::SetAcl { acl, .. } => Some(text::acl_entries(acl)),
        _ => None,
    };
    let common = Line { zxid, time, session, path, acl, position: position::format(at), more, ..Line::default() };
    text::json(&match operation {
        Txn::Create { data, mode, .. } => {
            let (mode, ttl_ms) = match *mode {
                CreateMode::Plain { ephemeral: false } => ("persistent", None),
                CreateMode::Plain { ephemeral: true } => ("ephemeral", None),
                CreateMode::Container => ("container", None),
                CreateMode::Ttl(ms) => ("ttl", Some(ms)),
            };
            Line { kind: "create", value: Some(Value::new(*data)), mode: Some(mode), ttl_ms, ..common }
        }
        Txn::SetData { data, version, .. } => {
            Line { kind: "setData", value: Some(Value::new(*data)), version: Some(*version), ..common }
        }
        Txn::SetAcl { version, .. } => Line { kind: "setACL", version: Some(*version), ..common },
        _ => Line { kind: "delete", ..common },
    }) + "\n"
}

struct Lines<'a> {
    sink: &'a Sink,
    /// The root of the wanted subtree, without a trailing slash.
    root: String,
    /// The zxid at which the stream ends, if it does not follow.
    until: Option<Zxid>,
    next_position_at: Instant,
    /// The history as of the last status.
    lineage: Lineage,
}

impl Lines<'_> {
    fn send(&self, object: &serde_json::Value) -> Result<(), End> {
        send(self.sink, (text::json(object) + "\n").as_bytes())
    }

    fn send_position(&self, kind: &str, zxid: Zxid) -> Result<(), End> {
        let position = position::format(self.lineage.position(zxid));
        self.send(&json!({"type": kind, "zxid": zxid.to_string(), "position": position}))
    }
}

fn other_history(at: Position) -> End {
    let at = position::format(at);
    End::Unavailable(format!("{at} is not in this ensemble's history; it may be from before a restore or a rebuild"))
}

impl Output for Lines<'_> {
    fn status(&mut self, status: &Status, position: Zxid) -> Result<(), End> {
        // `quorate members resolve` replaces the history of a running server.
        let at = self.lineage.position(position);
        if status.lineage.rules_out(at) {
            return Err(other_history(at));
        }
        self.lineage.clone_from(&status.lineage);
        if self.until.is_some_and(|until| position >= until) {
            self.send_position("end", position)?;
            return Err(End::Closed);
        }
        if Instant::now() < self.next_position_at {
            return Ok(());
        }
        self.next_position_at = Instant::now() + POSITION_INTERVAL;
        self.send_position("position", position)
    }

    fn records(&mut self, records: &[Record]) -> Result<(), End> {
        let mut text = String::new();
        for record in records {
            let undecodable = |_| End::Unavailable(format!("transaction {} cannot be decoded", record.zxid));
            let (header, txn, _) = decode_record(&record.payload).map_err(undecodable)?;
            let at = self.lineage.position(record.zxid);
            let wanted = |operation: &Txn<'_>| below(operation.path().unwrap_or_default(), &self.root).is_some();
            let mut changes = txn.changes().map(|change| change.op).filter(wanted).peekable();
            while let Some(operation) = changes.next() {
                text.push_str(&line(&header, at, &operation, changes.peek().is_some()));
                if text.len() >= CHUNK_BYTES {
                    send(self.sink, std::mem::take(&mut text).as_bytes())?;
                }
            }
        }
        send(self.sink, text.as_bytes())
    }
}

/// Handles the command `changes`.
pub(in crate::http) fn changes(feeds: &Arc<Feeds>, request: &Request) -> Result<Response, Denial> {
    let root = request.parameter("path").unwrap_or("/");
    if !root.starts_with('/') {
        return Err(Denial::new(400, "the parameter path must begin with /"));
    }
    let follows = request.parameter("follow").map_or(Ok(true), str::parse);
    let follows = follows.map_err(|_| Denial::new(400, "the parameter follow must be true or false"))?;
    let after = start(request)?;
    let mut stream = Stream::open(feeds, Kind::Changes)?;
    let mut status = stream.local_status()?;
    if !request.has_parameters() {
        // Tools that fetch every command of the list must not be left waiting.
        let result = fields([("zxid", status.committed.to_string().into())]);
        return Ok(commands::json(200, "changes", result, Json::Null).into());
    }
    // Only a server that is known to be up to date can name the end of the history, or say that a position is not in
    // it.
    let is_ahead = |at: Position, status: &Status| at.origin.is_some() && at.zxid > status.committed;
    if !follows || after.is_some_and(|at| is_ahead(at, &status)) {
        (status, ..) = stream.confirmed_status()?;
    }
    if let Some(at) = after.filter(|at| is_ahead(*at, &status) || status.lineage.rules_out(*at)) {
        return Err(other_history(at).into());
    }
    let after = after.map_or(status.committed, |at| at.zxid);
    if after > status.committed {
        let why = format!("this server has not reached zxid {after}; its last transaction is {}", status.committed);
        return Err(Denial::new(503, why));
    }
    // A start that was purged gets a status code instead of an error line.
    stream.read(&mut LogTail::new(after), &status, after)?;
    stream.memory.resize(0);
    stream.needed = 0;
    let root = root.trim_end_matches('/').to_owned();
    let until = (!follows).then_some(status.committed);
    Ok(streamed("application/x-ndjson", move |sink| {
        let mut lines = Lines { sink, root, until, next_position_at: Instant::now(), lineage: status.lineage };
        match stream.run(after, &mut lines) {
            Ok(()) | Err(End::Closed) => {}
            Err(end) => {
                let Denial { status, why } = end.into();
                let _ = lines.send(&json!({"type": "error", "status": status, "error": why}));
            }
        }
    }))
}
