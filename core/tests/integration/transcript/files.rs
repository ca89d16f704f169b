//! Builds and parses data files from the format specification alone, as an independent check of `core::disk`.

use std::borrow::Cow;

use quorate_core::event::{Dir, FileName};
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::{Put, Reader};
use quorate_core::wire::records::{Acl, StatPersisted, op, perm};
use quorate_core::wire::txn::{CreateMode, Txn, TxnHeader, decode_record, encode_record};

/// The wall-clock time at which every transcript starts, in ms since the Unix epoch.
pub const START_WALL_MS: i64 = 1_700_000_000_000;

/// Returns the payload of a record in which an unknown session creates `path` as the `n`th child of its parent.
pub fn create(zxid: Zxid, path: &str, n: i32) -> Vec<u8> {
    // The header depends on the zxid alone, because servers compare their transactions by it.
    let cxid = zxid.counter() as i32;
    let header = TxnHeader { session: SessionId(0x77), cxid, zxid, time: START_WALL_MS, kind: op::CREATE };
    let txn = Txn::Create {
        path: Cow::Borrowed(path),
        data: Some(b""),
        acl: vec![Acl::world(perm::ALL)],
        mode: CreateMode::Plain { ephemeral: false },
        parent_cversion: n,
    };
    let mut out = Vec::new();
    encode_record(&header, &txn, None, &mut out);
    out
}

/// Returns the path that the record with this zxid creates in seeded logs.
pub fn path_of(zxid: Zxid) -> String {
    format!("/{}-{}", zxid.epoch(), zxid.counter())
}

fn log_record(payload: &[u8], out: &mut Vec<u8>) {
    out.put_i64(i64::from(simd_adler32::adler32(&payload)));
    out.put_buffer(Some(payload));
    out.push(b'B');
}

/// Returns a log file with these records. `n` is the number of children that the root has before the first record.
pub fn log(zxids: &[Zxid], n: usize) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_i32(0x5A4B_4C47);
    out.put_i32(2);
    out.put_i64(0);
    for (i, zxid) in zxids.iter().enumerate() {
        log_record(&create(*zxid, &path_of(*zxid), (n + i + 1) as i32), &mut out);
    }
    out
}

/// Returns a snapshot body as it follows a SNAP packet, including the end marker. It holds the initial tree and one
/// znode per zxid.
pub fn snapshot_body(zxids: &[Zxid]) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_i32(0);
    out.put_i32(1);
    out.put_i64(1);
    Acl::encode_list(&[Acl::world(perm::READ)], &mut out);
    let mut node = |path: &str, acl: i64, stat: &StatPersisted| {
        out.put_string(path);
        out.put_buffer(Some(b""));
        out.put_i64(acl);
        stat.encode(&mut out);
    };
    let last = zxids.last().copied().unwrap_or_default();
    let root = StatPersisted { cversion: zxids.len() as i32, pzxid: last, ..StatPersisted::default() };
    node("", -1, &root);
    node("/zookeeper", -1, &StatPersisted::default());
    node("/zookeeper/config", 1, &StatPersisted { aversion: -1, ..StatPersisted::default() });
    node("/zookeeper/quota", -1, &StatPersisted::default());
    for zxid in zxids {
        let stat = StatPersisted {
            czxid: *zxid,
            mzxid: *zxid,
            pzxid: *zxid,
            ctime: START_WALL_MS,
            mtime: START_WALL_MS,
            ..StatPersisted::default()
        };
        node(&path_of(*zxid), -1, &stat);
    }
    out.put_string("/");
    out
}

/// Returns a snapshot file: header, body, checksum, unknown tree digest, checksum, last zxid, checksum.
pub fn snapshot(zxids: &[Zxid]) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_i32(0x5A4B_534E);
    out.put_i32(2);
    out.put_i64(-1);
    out.extend_from_slice(&snapshot_body(zxids));
    let put_checksum = |out: &mut Vec<u8>| {
        let sum = simd_adler32::adler32(&&out[..]);
        out.put_i64(i64::from(sum));
        out.put_string("/");
    };
    put_checksum(&mut out);
    out.put_i64(0);
    out.put_i32(0);
    out.put_i64(0);
    put_checksum(&mut out);
    out.put_i64(zxids.last().map_or(0, |z| z.0));
    put_checksum(&mut out);
    out
}

/// Returns whether a snapshot file records its tree digest. The body's checksum is followed by zxid, version and
/// digest.
pub fn has_digest(file: &[u8]) -> bool {
    const CHECKSUM_LEN: usize = 8 + 4 + 1;
    let at = file.len() - 20 - CHECKSUM_LEN - 8 - CHECKSUM_LEN;
    file[at..at + 8].iter().any(|byte| *byte != 0)
}

/// Returns the payload offset and the payload of each record in a log file, up to the first one that is not intact.
pub fn records(file: &[u8]) -> Vec<(usize, &[u8])> {
    let mut r = Reader::new(file);
    let mut out = Vec::new();
    if r.take(16).is_err() {
        return out;
    }
    while let (Ok(sum), Ok(Some(payload))) = (r.i64(), r.buffer()) {
        if payload.is_empty() || sum != i64::from(simd_adler32::adler32(&payload)) || r.take(1) != Ok(b"B") {
            break;
        }
        out.push((r.position() - 1 - payload.len(), payload));
    }
    out
}

/// Returns a one-line summary of a transaction.
pub fn summary(payload: &[u8]) -> String {
    let Ok((header, txn, _)) = decode_record(payload) else { return "undecodable".into() };
    match txn {
        Txn::CreateSession { timeout } => format!("createSession {} {timeout} ms", header.session),
        Txn::CloseSession { paths } => match paths.filter(|p| !p.is_empty()) {
            None => format!("closeSession {}", header.session),
            Some(paths) => format!("closeSession {} deletes {}", header.session, paths.join(" ")),
        },
        Txn::Create { path, mode: CreateMode::Plain { ephemeral: true }, .. } => format!("create {path} ephemeral"),
        Txn::Create { path, .. } => format!("create {path}"),
        Txn::Delete { path } => format!("delete {path}"),
        Txn::SetData { path, version, .. } => format!("setData {path} version {version}"),
        Txn::SetAcl { path, .. } => format!("setACL {path}"),
        Txn::Check { path, .. } => format!("check {path}"),
        Txn::Multi(parts) => format!("multi of {}", parts.len()),
        Txn::Error(code) => format!("error {}", code.code()),
    }
}

pub fn zxid_of(payload: &[u8]) -> Zxid {
    decode_record(payload).map_or(Zxid::NONE, |(header, _, _)| header.zxid)
}

/// Returns the name of the log or snapshot file with this zxid.
pub fn named(dir: Dir, kind: &str, zxid: Zxid) -> FileName {
    FileName::new(dir, &format!("{kind}.{:x}", zxid.0))
}
