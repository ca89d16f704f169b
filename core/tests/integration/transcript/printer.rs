//! Formats each message, disk operation and event as one line of a transcript.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::event::{Dir, DiskOp, Event, FileName, Port, Role, SyncKind};
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{
    ConnectRequest, ConnectResponse, MultiResult, ReplyHeader, Request, RequestHeader, Response, WatcherEvent,
    next_frame,
};
use quorate_core::wire::notification::{ElectionHandshake, Notification, VoterState};
use quorate_core::wire::packet::{
    ForwardedRequest, LearnerInfo, Packet, decode_ack_epoch, decode_touches, kind, kind_name,
};
use quorate_core::wire::records::{Acl, StatPersisted};
use quorate_core::wire::snapshot::{SnapSink, StreamDecoder};

use crate::transcript::files;

/// The decoding state of one direction of a connection.
pub enum DecodeState {
    Election {
        hello: bool,
    },
    Quorum {
        is_up_to_date: bool,
    },
    /// The snapshot that follows a SNAP packet is being decoded.
    Snapshot(Box<StreamDecoder>, SnapshotSummary),
    ClientRequests {
        first: bool,
    },
    ClientReplies {
        first: bool,
    },
    /// Undecodable bytes were sent, so the rest of the stream cannot be decoded.
    Lost,
}

impl DecodeState {
    pub fn new(port: Port, initiator: bool) -> Self {
        match (port, initiator) {
            (Port::Election, _) => Self::Election { hello: initiator },
            (Port::Quorum, _) => Self::Quorum { is_up_to_date: false },
            (Port::Client, true) => Self::ClientRequests { first: true },
            (Port::Client, false) => Self::ClientReplies { first: true },
        }
    }
}

/// Formats an election frame if it is a pre-vote (docs/protocol/quorum.md 19).
fn pre_vote(frame: &[u8]) -> Option<String> {
    let mut r = Reader::new(frame.strip_prefix(b"QRPV")?);
    Some(format!("election pre-vote against leader {} of epoch {}", r.i64().ok()?, r.i64().ok()?))
}

/// A summary of the contents of a snapshot stream.
#[derive(Default)]
pub struct SnapshotSummary {
    sessions: usize,
    paths: Vec<String>,
}

impl SnapSink for SnapshotSummary {
    fn session(&mut self, _: SessionId, _: i32) -> Result<(), &'static str> {
        self.sessions += 1;
        Ok(())
    }
    fn acl(&mut self, _: i64, _: Vec<Acl<'_>>) -> Result<(), &'static str> {
        Ok(())
    }
    fn node(&mut self, path: &str, _: Option<&[u8]>, _: i64, _: &StatPersisted) -> Result<(), &'static str> {
        if !path.is_empty() && !path.starts_with("/zookeeper") {
            self.paths.push(path.into());
        }
        Ok(())
    }
}

/// A passive decoder for one direction of a connection.
pub struct Tap {
    view: DecodeState,
    held: Vec<u8>,
    /// On a client connection, the opcode of each request by xid, copied from the other direction.
    pub ops: BTreeMap<i32, i32>,
}

impl Tap {
    pub fn new(port: Port, initiator: bool) -> Self {
        Self { view: DecodeState::new(port, initiator), held: Vec::new(), ops: BTreeMap::new() }
    }

    /// Consumes bytes, and returns a category and a line for each complete message.
    pub fn feed(&mut self, bytes: &[u8]) -> Vec<(&'static str, String)> {
        self.held.extend_from_slice(bytes);
        let held = std::mem::take(&mut self.held);
        let mut used = 0;
        let mut lines = Vec::new();
        while used < held.len() {
            match self.decode_one(&held[used..]) {
                Ok(Some((n, line))) => {
                    used += n;
                    lines.extend(line);
                }
                Ok(None) => break,
                Err(line) => {
                    self.view = DecodeState::Lost;
                    lines.push(line);
                    used = held.len();
                }
            }
        }
        self.held = held[used..].to_vec();
        lines
    }

    #[allow(clippy::type_complexity)]
    fn decode_one(
        &mut self,
        buf: &[u8],
    ) -> Result<Option<(usize, Option<(&'static str, String)>)>, (&'static str, String)> {
        match &mut self.view {
            DecodeState::Lost => Ok(Some((buf.len(), None))),
            DecodeState::Election { hello: true } => {
                let bad = |e| ("election", format!("election: bytes that are no hello ({e})"));
                let Some((hello, n)) = ElectionHandshake::decode(buf).map_err(bad)? else { return Ok(None) };
                self.view = DecodeState::Election { hello: false };
                Ok(Some((n, Some(("election", format!("election hello sid={}", hello.sid))))))
            }
            DecodeState::Election { hello: false } => {
                let bad = |e| ("election", format!("election: bytes that are no frame ({e})"));
                let Some(frame) = next_frame(buf, 1 << 20).map_err(bad)? else { return Ok(None) };
                if let Some(line) = pre_vote(frame) {
                    return Ok(Some((4 + frame.len(), Some(("prevote", line)))));
                }
                let line = match Notification::decode(frame) {
                    Ok(Some(n)) => format!("election {}", vote(&n)),
                    _ => format!("election: a frame of {} bytes that is no notification", frame.len()),
                };
                Ok(Some((4 + frame.len(), Some(("election", line)))))
            }
            DecodeState::Quorum { is_up_to_date } => {
                let bad = |e| ("quorum", format!("quorum: bytes that are no packet ({e})"));
                let Some((packet, n)) = Packet::decode(buf, 16 << 20).map_err(bad)? else { return Ok(None) };
                let category = match packet.kind {
                    kind::PING => "ping",
                    kind::CONTACT => "contact",
                    _ => "quorum",
                };
                *is_up_to_date |= packet.kind == kind::UPTODATE;
                let line = (category, format!("quorum {}", quorum(&packet, *is_up_to_date)));
                if packet.kind == kind::SNAP {
                    self.view = DecodeState::Snapshot(Box::default(), SnapshotSummary::default());
                }
                Ok(Some((n, Some(line))))
            }
            DecodeState::Snapshot(decoder, seen) => {
                let bad = |e| ("quorum", format!("quorum: snapshot stream that does not decode ({e})"));
                let (used, _, done) = decoder.feed(buf, seen).map_err(bad)?;
                if !done {
                    return Ok((used > 0).then_some((used, None)));
                }
                let line =
                    format!("quorum   snapshot stream: {} sessions, znodes {}", seen.sessions, seen.paths.join(" "));
                self.view = DecodeState::Quorum { is_up_to_date: false };
                Ok(Some((used, Some(("quorum", line)))))
            }
            DecodeState::ClientRequests { first } => {
                let bad = |e| ("client", format!("client: bytes that are no frame ({e})"));
                let Some(frame) = next_frame(buf, 1 << 24).map_err(bad)? else { return Ok(None) };
                let line = if std::mem::take(first) {
                    match ConnectRequest::decode(frame) {
                        Ok(c) if c.session.0 != 0 => format!("client connect session {}", c.session),
                        Ok(c) => format!("client connect timeout {} ms", c.timeout),
                        Err(e) => format!("client: no connect request ({e})"),
                    }
                } else {
                    self.request(frame)
                };
                Ok(Some((4 + frame.len(), Some(("client", line)))))
            }
            DecodeState::ClientReplies { first } => {
                let bad = |e| ("client", format!("client: bytes that are no frame ({e})"));
                let Some(frame) = next_frame(buf, 1 << 24).map_err(bad)? else { return Ok(None) };
                let line = if std::mem::take(first) {
                    match ConnectResponse::decode(frame) {
                        Ok(c) if c.timeout == 0 => "client session expired".into(),
                        Ok(c) => format!("client connected: session {} timeout {} ms", c.session, c.timeout),
                        Err(e) => format!("client: no connect response ({e})"),
                    }
                } else {
                    self.reply(frame)
                };
                Ok(Some((4 + frame.len(), Some(("client", line)))))
            }
        }
    }

    fn request(&mut self, frame: &[u8]) -> String {
        let mut r = Reader::new(frame);
        let Ok(h) = RequestHeader::decode(&mut r) else { return "client: no request".into() };
        self.ops.insert(h.xid, h.op);
        format!("client xid {} {}", h.xid, request(h.op, r.rest()))
    }

    fn reply(&mut self, frame: &[u8]) -> String {
        let mut r = Reader::new(frame);
        let Ok(h) = ReplyHeader::decode(&mut r) else { return "client: no reply".into() };
        if h.xid == -1 {
            return match WatcherEvent::decode(&mut r) {
                Ok(e) => format!("client event {:?} {}", e.kind, e.path),
                Err(e) => format!("client: no event ({e})"),
            };
        }
        let at = format!("client reply xid {} at {}", h.xid, h.zxid);
        if h.err.code() != 0 {
            return format!("{at}: error {} ({:?})", h.err.code(), h.err);
        }
        let op = self.ops.get(&h.xid).copied().unwrap_or_default();
        match Response::decode(op, r.rest()) {
            Ok(response) => format!("{at}: {}", describe_response(&response)),
            Err(e) => format!("{at}: no reply to opcode {op} ({e})"),
        }
    }
}

fn describe_response(response: &Response<'_>) -> String {
    match response {
        Response::Created { path, .. } => format!("created {path}"),
        Response::Stat(s) => format!("stat version {} mzxid {}", s.version, s.mzxid),
        Response::Data { data, .. } => format!("data {:?}", String::from_utf8_lossy(data.unwrap_or_default())),
        Response::Names { names, .. } => format!("names {}", names.join(" ")),
        Response::Multi(results) => {
            let codes = results.iter().filter_map(|r| match r {
                MultiResult::Error(code) => Some(code.code().to_string()),
                _ => None,
            });
            let codes: Vec<String> = codes.collect();
            if codes.is_empty() {
                return format!("multi of {}", results.len());
            }
            format!("multi of {}, errors {}", results.len(), codes.join(" "))
        }
        _ => "ok".into(),
    }
}

pub fn vote(n: &Notification<'_>) -> String {
    let state = match n.state {
        VoterState::Looking => "LOOKING",
        VoterState::Following => "FOLLOWING",
        VoterState::Leading => "LEADING",
        VoterState::Observing => "OBSERVING",
    };
    let none = |v: i64, text: String| if v == i64::MIN { "none".into() } else { text };
    format!(
        "{state} for {} zxid {} epoch {} round {}",
        none(n.vote.leader.0, n.vote.leader.to_string()),
        none(n.vote.zxid.0, n.vote.zxid.to_string()),
        none(n.vote.epoch, n.vote.epoch.to_string()),
        n.round
    )
}

fn request(opcode: i32, body: &[u8]) -> String {
    match Request::decode(opcode, body) {
        Ok(Request::Create(c)) => format!("create {}", c.path.as_deref().unwrap_or("null")),
        Ok(Request::Delete { path, .. }) => format!("delete {}", path.as_deref().unwrap_or("null")),
        Ok(Request::SetData { path, .. }) => format!("setData {}", path.as_deref().unwrap_or("null")),
        Ok(Request::GetData { path, .. }) => format!("getData {}", path.as_deref().unwrap_or("null")),
        Ok(Request::Exists { path, .. }) => format!("exists {}", path.as_deref().unwrap_or("null")),
        Ok(Request::GetChildren { path, .. }) => format!("getChildren {}", path.as_deref().unwrap_or("null")),
        Ok(Request::Sync { .. }) => "sync".into(),
        Ok(Request::Ping) => "ping".into(),
        Ok(Request::CreateSession { timeout }) => format!("createSession {timeout} ms"),
        Ok(Request::CloseSession) => "closeSession".into(),
        Ok(Request::Multi(parts)) => format!("multi of {}", parts.len()),
        Ok(_) => format!("opcode {opcode}"),
        Err(_) => format!("opcode {opcode} with an undecodable body of {} bytes", body.len()),
    }
}

/// Returns a one-line description of a packet.
pub fn quorum(p: &Packet<'_>, is_up_to_date: bool) -> String {
    let data = p.data.unwrap_or_default();
    let name = kind_name(p.kind);
    let broken = |what: &str| format!("{name} {} with {what}", p.zxid);
    match p.kind {
        kind::FOLLOWERINFO | kind::OBSERVERINFO => {
            let Ok(info) = LearnerInfo::decode(data) else { return broken("undecodable info") };
            let mut line = format!("{name} accepted epoch {} sid {}", p.zxid.epoch(), info.sid);
            if info.config_version != 0 {
                line += &format!(" config version {:#x}", info.config_version);
            }
            let mut rest = Reader::new(data.get(20..).unwrap_or_default());
            if rest.i32() == Ok(super::MARKER) {
                let flags = rest.i32().unwrap_or_default();
                // Flag 4 (heartbeats) is not shown, because every Quorate learner sets it.
                line += [" (Quorate)", " (Quorate, doubtful)", " (Quorate, empty)"][flags as usize & 3];
            }
            line
        }
        kind::LEADERINFO => {
            let ours = data.len() >= 8 && Reader::new(&data[4..]).i32() == Ok(super::MARKER);
            format!("{name} epoch {}{}", p.zxid.epoch(), if ours { " (Quorate)" } else { "" })
        }
        kind::CONFLICT => format!("{name} {} {}", p.zxid, if data == [1] { "confirmed" } else { "unconfirmed" }),
        kind::LINEAGE => format!("{name} {}", p.zxid),
        kind::ACKEPOCH => match decode_ack_epoch(p.data) {
            Ok(current) => format!("{name} current epoch {current} last zxid {}", p.zxid),
            Err(_) => broken("undecodable epoch"),
        },
        kind::PROPOSAL | kind::INFORM => format!("{name} {} {}", p.zxid, files::summary(data)),
        kind::REQUEST => match ForwardedRequest::decode(data) {
            Ok(f) => format!("{name} session {} cxid {} {}", f.session, f.cxid, request(f.op, f.body)),
            Err(_) => broken("undecodable request"),
        },
        kind::PING if data.len() == 4 && is_up_to_date => {
            format!("{name} {} timeout {} ms", p.zxid, Reader::new(data).i32().unwrap_or_default())
        }
        kind::PING if data.len() == 8 => {
            format!("{name} {} committed {}", p.zxid, Zxid(Reader::new(data).i64().unwrap_or_default()))
        }
        kind::CONTACT => format!("{name} as of {} ms", p.zxid.0),
        kind::PING => match decode_touches(p.data) {
            Ok(touches) if !touches.is_empty() => {
                let list: Vec<String> = touches.iter().map(|(s, t)| format!("{s} {t} ms")).collect();
                format!("{name} {} touches {}", p.zxid, list.join(", "))
            }
            Ok(_) => format!("{name} {}{}", p.zxid, if p.data.is_some() { " echo" } else { "" }),
            Err(_) => broken("undecodable touches"),
        },
        kind::REVALIDATE => {
            let mut r = Reader::new(data);
            let session = SessionId(r.i64().unwrap_or_default());
            if r.remaining() == 1 {
                format!("{name} session {session} {}", if r.bool() == Ok(true) { "valid" } else { "invalid" })
            } else {
                format!("{name} session {session} timeout {} ms", r.i32().unwrap_or_default())
            }
        }
        kind::SYNC | kind::UPTODATE => name.into(),
        kind::NEWLEADER => format!("{name} {}", p.zxid),
        kind::ACK if p.zxid.counter() == 0 => format!("{name} {} (of NEWLEADER or UPTODATE)", p.zxid),
        _ if name == "UNKNOWN" => format!("packet of unknown type {} {}", p.kind, p.zxid),
        _ => format!("{name} {}", p.zxid),
    }
}

// ----- disk ----------------------------------------------------------------------------------------------------------

pub fn file_name(name: &FileName) -> String {
    format!("{}/{}", dir_name(name.dir), name.name)
}

fn dir_name(dir: Dir) -> &'static str {
    match dir {
        Dir::Data => "data",
        Dir::Log => "log",
        Dir::Side => "side",
        Dir::Base => "base",
    }
}

/// Returns the category and the line for a disk operation.
pub fn disk_op(op: &DiskOp) -> (&'static str, String) {
    let of = |name: &FileName| {
        if name.name.contains("watermark") || name.name.contains("lineage") { "side" } else { "disk" }
    };
    match op {
        DiskOp::Create(n) => (of(n), format!("create {}", file_name(n))),
        DiskOp::WriteAt(n, at, bytes) => (of(n), format!("write {} {}", file_name(n), written(n, *at, bytes))),
        DiskOp::Extend(n, len) => ("side", format!("extend {} to {len}", file_name(n))),
        DiskOp::Truncate(n, len) => (of(n), format!("truncate {} to {len}", file_name(n))),
        DiskOp::Fsync(n) => (of(n), format!("fsync {}", file_name(n))),
        DiskOp::Rename(a, b) => (of(a), format!("rename {} to {}", file_name(a), file_name(b))),
        DiskOp::Unlink(n) => (of(n), format!("unlink {}", file_name(n))),
        DiskOp::FsyncDir(Dir::Side) => ("side", "fsync directory side".into()),
        DiskOp::FsyncDir(dir) => ("disk", format!("fsync directory {}", dir_name(*dir))),
        DiskOp::Evict(n) => ("reads", format!("evict {}", file_name(n))),
        DiskOp::ReadRange(n, at, len) => ("reads", format!("read {} at {at} up to {len}", file_name(n))),
        DiskOp::Preserve { file, set, copy } => {
            ("disk", format!("keep {}{} in {set}", if *copy { "a copy of " } else { "" }, file_name(file)))
        }
        DiskOp::List(dir) => ("reads", format!("list {}", dir_name(*dir))),
    }
}

/// Describes the data of a write: the transactions for a log, the text for an epoch file, and otherwise the length.
fn written(name: &FileName, at: u64, bytes: &[u8]) -> String {
    if name.name.contains("Epoch") {
        return format!("{:?}", String::from_utf8_lossy(bytes).trim_end());
    }
    if !name.name.starts_with("log.") {
        return format!("at {at}, {} bytes", bytes.len());
    }
    // Prepend a dummy header, so that a write to the middle of a log parses as a log file.
    let with_header = if at == 0 { bytes.to_vec() } else { [&[0; 16], bytes].concat() };
    let records = files::records(&with_header);
    let mut parts: Vec<String> = if at == 0 { vec!["header".into()] } else { Vec::new() };
    parts.extend(records.iter().map(|(_, p)| format!("{} {}", files::zxid_of(p), files::summary(p))));
    if parts.is_empty() { format!("at {at}, {} bytes", bytes.len()) } else { format!("({})", parts.join(", ")) }
}

// ----- events --------------------------------------------------------------------------------------------------------

/// Returns the category and the line for an event.
pub fn event(e: &Event) -> (&'static str, String) {
    match e {
        Event::RoleChanged { role: role @ (Role::Looking | Role::Recovering | Role::ReadOnly), .. } => {
            ("state", format!("is {}", role.name()))
        }
        Event::RoleChanged { role, epoch: 0 } => ("state", format!("is {}", role.name())),
        Event::RoleChanged { role, epoch } => ("state", format!("is {} of epoch {epoch}", role.name())),
        Event::Recovered { last_logged, applied, accepted_epoch, current_epoch, health } => (
            "state",
            format!(
                "recovered {health:?}: logged {last_logged} applied {applied} accepted {accepted_epoch} current {current_epoch}"
            ),
        ),
        Event::SyncChosen { learner, kind: SyncKind::Diff, from, .. } => {
            ("sync", format!("chooses Diff for {learner}, which stands at {from}"))
        }
        Event::SyncChosen { learner, kind, from, to } => {
            ("sync", format!("chooses {kind:?} to {to} for {learner}, which stands at {from}"))
        }
        Event::Established { epoch, last_logged } => {
            ("state", format!("is established in epoch {epoch}, initial history ends at {last_logged}"))
        }
        Event::UpToDate { epoch, applied } => ("state", format!("is up to date in epoch {epoch} at {applied}")),
        Event::SessionExpired { session, .. } => ("state", format!("expires session {session}")),
        Event::DigestMismatch { zxid, .. } => ("state", format!("DIGEST MISMATCH after {zxid}")),
        Event::Warning(text) => ("state", format!("warns: {text}")),
        Event::Error(text) => ("state", format!("reports an error: {text}")),
        Event::ConnectionsKept { connections, resent, .. } => {
            ("state", format!("has kept {connections} connections, and sends {resent} requests again"))
        }
        Event::ConnectionsNotKept { connections, reason } => {
            ("state", format!("cannot keep {connections} connections: {}", reason.name()))
        }
        Event::PreVoteWon(leader) => ("state", format!("has a quorum that gives up leader {leader}")),
        Event::TreeReplaced { zxid, .. } => ("events", format!("tree replaced, now at {zxid}")),
        Event::Applied { zxid, .. } => ("applied", format!("applied {zxid}")),
        Event::Decided(zxid) => ("applied", format!("decided {zxid}")),
        Event::Proposed { zxid, .. } => ("events", format!("proposed {zxid}")),
        Event::Logged { zxid, .. } => ("events", format!("logged {zxid}")),
        Event::SnapshotTaken { zxid, .. } => ("events", format!("snapshot at {zxid} is durable")),
        Event::LinkClosed { .. } => ("closes", String::new()),
        other => ("events", format!("{other:?}")),
    }
}

/// The categories of lines that are printed.
pub struct Shown(pub BTreeSet<&'static str>);

pub const CATEGORIES: [&str; 16] = [
    "election", "quorum", "ping", "client", "disk", "side", "reads", "events", "state", "closes", "opens", "sync",
    "applied", "flow", "contact", "prevote",
];

impl Default for Shown {
    fn default() -> Self {
        Self(["quorum", "client", "disk", "state", "closes"].into())
    }
}

pub fn zxid(text: &str) -> Zxid {
    if text == "-1" {
        return Zxid::NONE;
    }
    let digits = text.strip_prefix("0x").unwrap_or_else(|| panic!("zxids are written 0x..., not {text}"));
    Zxid(i64::from_str_radix(digits, 16).unwrap_or_else(|e| panic!("{text}: {e}")))
}
