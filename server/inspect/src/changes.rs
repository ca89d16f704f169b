//! Formats transactions as JSON, or as text lines with the field order and type names of ZooKeeper's `TxnLogToolkit`.

use quorate_core::ids::Millis;
use quorate_core::jute::Reader;
use quorate_core::wire::opcode::{Opcode, WriteOp};
use quorate_core::wire::records::{Acl, perm};
use quorate_core::wire::txn::{CreateMode, SubTxn, Txn, TxnDigest, TxnHeader, decode_record};
use quorate_support::text::{self, AclEntry, Value};
use serde::Serialize;

/// A log record's payload, decoded as far as possible.
#[derive(Debug)]
pub(super) struct DecodedTxn<'a> {
    pub(super) header: TxnHeader,
    /// The transaction's body, or `None` if its type is unknown or the body is malformed.
    pub(super) txn: Option<Txn<'a>>,
    digest: Option<TxnDigest>,
}

/// The header of a transaction in JSON: its zxid, time, session and cxid.
#[derive(Debug, Serialize)]
pub(super) struct HeaderJson {
    zxid: String,
    time: String,
    session: String,
    cxid: i32,
}

impl From<&TxnHeader> for HeaderJson {
    fn from(header: &TxnHeader) -> Self {
        let TxnHeader { session, cxid, zxid, time, .. } = *header;
        Self { zxid: zxid.to_string(), time: text::time(time), session: session.to_string(), cxid }
    }
}

/// One transaction in JSON.
#[derive(Debug, Serialize)]
struct TxnJson<'a> {
    #[serde(flatten)]
    stamp: HeaderJson,
    #[serde(flatten)]
    fields: Fields<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<String>,
}

/// The type and fields of a transaction, or of one operation of a multi, in JSON.
#[derive(Debug, Default, Serialize)]
pub(super) struct Fields<'a> {
    #[serde(rename = "type")]
    kind: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<&'a str>,
    #[serde(flatten, skip_serializing_if = "Option::is_none")]
    value: Option<Value<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<AclEntry<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ephemeral: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<Millis>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_ms: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    paths: Option<Vec<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    undecodable: Option<bool>,
}

impl Fields<'_> {
    /// Returns a value that has only the transaction type set.
    pub(super) fn of_type(kind: i32) -> Self {
        Self { kind: name(kind), ..Self::default() }
    }
}

/// A multi and its operations in JSON.
#[derive(Debug, Serialize)]
struct MultiJson<'a> {
    #[serde(flatten)]
    line: TxnJson<'a>,
    ops: Vec<Fields<'a>>,
}

/// Returns the name that ZooKeeper's tools use for a transaction type.
fn name(kind: i32) -> String {
    let unknown = || format!("unknown {kind}");
    let Some(opcode) = Opcode::of(kind) else { return unknown() };
    let name = match opcode {
        Opcode::Error => "error",
        Opcode::Write(WriteOp::Create) => "create",
        Opcode::Write(WriteOp::Delete) => "delete",
        Opcode::Write(WriteOp::SetData) => "setData",
        Opcode::Write(WriteOp::SetAcl) => "setACL",
        Opcode::Check => "check",
        Opcode::Write(WriteOp::Multi) => "multi",
        Opcode::Write(WriteOp::Create2) => "create2",
        Opcode::Write(WriteOp::Reconfig) => "reconfig",
        Opcode::Write(WriteOp::CreateContainer) => "createContainer",
        Opcode::DeleteContainer => "deleteContainer",
        Opcode::Write(WriteOp::CreateTtl) => "createTTL",
        Opcode::CreateSession => "createSession",
        Opcode::CloseSession => "closeSession",
        Opcode::Read(_) | Opcode::Write(WriteOp::Sync) | Opcode::Auth | Opcode::Sasl | Opcode::Ping => {
            return unknown();
        }
    };
    name.to_owned()
}

/// Decodes one operation of a multi. Returns `None` if it is malformed.
fn decode_op<'a>(part: &SubTxn<'a>) -> Option<Txn<'a>> {
    Txn::decode(part.kind, &mut Reader::new(part.body)).ok()
}

/// Returns whether `znode` is `path` or one of its descendants.
pub(super) fn is_within(znode: &str, path: &str) -> bool {
    path == "/" || znode.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl<'a> DecodedTxn<'a> {
    pub(super) fn new(payload: &'a [u8]) -> Option<Self> {
        if let Ok((header, txn, digest)) = decode_record(payload) {
            return Some(Self { header, txn: Some(txn), digest });
        }
        let header = TxnHeader::decode(&mut Reader::new(payload)).ok()?;
        Some(Self { header, txn: None, digest: None })
    }

    /// Returns whether the transaction affects the znode `path` or one of its descendants.
    pub(super) fn touches(&self, path: &str) -> bool {
        self.txn.as_ref().is_some_and(|txn| touches(txn, path))
    }

    pub(super) fn line(&self) -> String {
        let TxnHeader { session, cxid, zxid, time, kind } = self.header;
        let what = describe(kind, self.txn.as_ref());
        format!("{} session {session} cxid {cxid:#x} zxid {zxid} {what}", text::time(time))
    }

    pub(super) fn json(&self) -> String {
        let line = TxnJson {
            stamp: (&self.header).into(),
            fields: fields(self.header.kind, self.txn.as_ref()),
            digest: self.digest.map(|digest| format!("{:#x}", digest.digest)),
        };
        let Some(Txn::Multi(parts)) = &self.txn else { return text::json(&line) };
        let decoded: Vec<_> = parts.iter().map(|sub| (sub.kind, decode_op(sub))).collect();
        let ops = decoded.iter().map(|(kind, txn)| fields(*kind, txn.as_ref())).collect();
        text::json(&MultiJson { line, ops })
    }
}

fn touches(txn: &Txn<'_>, path: &str) -> bool {
    match txn {
        Txn::CloseSession { paths } => paths.iter().flatten().any(|znode| is_within(znode, path)),
        Txn::Multi(parts) => parts.iter().filter_map(decode_op).any(|txn| touches(&txn, path)),
        txn => txn.path().is_some_and(|znode| is_within(znode, path)),
    }
}

/// Formats the type and fields of a transaction as one line.
pub(super) fn describe(kind: i32, txn: Option<&Txn<'_>>) -> String {
    let name = name(kind);
    let Some(txn) = txn else { return format!("{name} (cannot be decoded)") };
    match txn {
        Txn::CreateSession { timeout } => format!("{name} timeout={timeout}"),
        Txn::CloseSession { paths } => {
            let paths: Vec<_> = paths.iter().flatten().map(|path| text::path(path)).collect();
            format!("{name} {}", paths.join(" ")).trim_end().to_owned()
        }
        Txn::Create { path, data, acl, mode, .. } => {
            let mode = match mode {
                CreateMode::Plain { ephemeral: true } => " ephemeral".to_owned(),
                CreateMode::Plain { ephemeral: false } | CreateMode::Container => String::new(),
                CreateMode::Ttl(ttl) => format!(" ttl={ttl}"),
            };
            // Omit the default ACL, which nearly every znode has.
            let acl = if *acl == [Acl::world(perm::ALL)] { String::new() } else { format!(" acl={}", text::acl(acl)) };
            format!("{name} {} {}{mode}{acl}", text::path(path), text::value(*data))
        }
        Txn::Delete { path } => format!("{name} {}", text::path(path)),
        Txn::SetData { path, data, version } => {
            format!("{name} {} {} version={version}", text::path(path), text::value(*data))
        }
        Txn::SetAcl { path, acl, version } => {
            format!("{name} {} {} aversion={version}", text::path(path), text::acl(acl))
        }
        Txn::Check { path, version } => format!("{name} {} version={version}", text::path(path)),
        Txn::Multi(parts) => {
            let parts: Vec<_> = parts.iter().map(|sub| describe(sub.kind, decode_op(sub).as_ref())).collect();
            format!("{name} [{}]", parts.join("; "))
        }
        Txn::Error(code) => format!("{name} {} {code:?}", code.code()),
    }
}

pub(super) fn fields<'a>(kind: i32, txn: Option<&'a Txn<'a>>) -> Fields<'a> {
    let base = Fields::of_type(kind);
    let Some(txn) = txn else { return Fields { undecodable: Some(true), ..base } };
    match txn {
        Txn::CreateSession { timeout } => Fields { timeout_ms: Some(*timeout), ..base },
        Txn::CloseSession { paths } => {
            Fields { paths: paths.as_ref().map(|paths| paths.iter().map(|path| &**path).collect()), ..base }
        }
        Txn::Create { path, data, acl, mode, .. } => Fields {
            path: Some(path),
            value: Some(Value::new(*data)),
            acl: Some(text::acl_entries(acl)),
            ephemeral: if let CreateMode::Plain { ephemeral } = mode { Some(*ephemeral) } else { None },
            ttl_ms: if let CreateMode::Ttl(ttl) = mode { Some(*ttl) } else { None },
            ..base
        },
        Txn::Delete { path } => Fields { path: Some(path), ..base },
        Txn::SetData { path, data, version } => {
            Fields { path: Some(path), value: Some(Value::new(*data)), version: Some(*version), ..base }
        }
        Txn::SetAcl { path, acl, version } => {
            Fields { path: Some(path), acl: Some(text::acl_entries(acl)), version: Some(*version), ..base }
        }
        Txn::Check { path, version } => Fields { path: Some(path), version: Some(*version), ..base },
        Txn::Multi(_) => base,
        Txn::Error(code) => Fields { error: Some(code.code()), ..base },
    }
}
