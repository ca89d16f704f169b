use std::path::Path;
use std::time::Duration;

use quorate_core::wire::records::{Acl, op, perm};
use quorate_core::wire::txn::Txn;
use quorate_core::{ErrorCode, Zxid};
use quorate_inspect::{deleted, tail, versions};

use crate::files::fixtures::{ALICE, BOB, DataDir, Log, create, json_lines, quorate, snapshot};

fn changes(scratch: &DataDir, path: &str) -> Vec<String> {
    let (code, out, _) = quorate(&["history", path, "--data-dir", scratch.dir(), "--json"]);
    assert_eq!(code, 0);
    let text = |value: &serde_json::Value| value.to_string().replace('"', "");
    let line = |line: &serde_json::Value| {
        let who = if line["session"] == format!("{ALICE:#x}") { "alice" } else { "bob" };
        let multi = if line["in_multi"] == true { " in a multi" } else { "" };
        format!("{} {} {who}{multi}", text(&line["zxid"]), text(&line["change"]))
    };
    json_lines(&out).iter().map(line).collect()
}

#[test]
fn history_lists_each_change_with_its_session() {
    let scratch = DataDir::new("history");
    let acl = Txn::SetAcl { path: "/a".into(), acl: vec![Acl::world(perm::READ)], version: 1 };
    let set = Txn::SetData { path: "/a".into(), data: Some(b"2"), version: 2 };
    let first = Log::from(1)
        .create(ALICE, "/a", b"", false)
        .create(ALICE, "/a/b", b"", false)
        .set(BOB, "/a", b"1", 1)
        .txn(ALICE, op::SET_ACL, &acl)
        .multi(BOB, &[(op::CREATE, create("/c", b"", false)), (op::SET_DATA, set)]);
    scratch.write("log.1", &first.bytes);
    let second = Log::from(6)
        .delete(BOB, "/a")
        .create(ALICE, "/a", b"", true)
        .close(ALICE, &["/a"])
        .create(BOB, "/a", b"", true)
        // ZooKeeper before 3.6 does not log which ephemeral znodes a closed session owned.
        .txn(ALICE, op::CLOSE_SESSION, &Txn::CloseSession { paths: None })
        .txn(BOB, op::CLOSE_SESSION, &Txn::CloseSession { paths: None });
    scratch.write("log.6", &second.bytes);
    let expected = [
        "0x1 created alice",
        "0x3 set bob",
        "0x4 acl alice",
        "0x5 set bob in a multi",
        "0x6 deleted bob",
        "0x7 created alice",
        "0x8 deleted alice",
        "0x9 created bob",
        "0xb deleted bob",
    ];
    assert_eq!(changes(&scratch, "/a"), expected);
    let (_, out, _) = quorate(&["history", "/a/", "--data-dir", scratch.dir()]);
    assert!(
        out.contains("zxid 0x5 session 0x300001a31ca0000 cxid 0x7 setData /a \"2\" version=2 (in a multi)"),
        "{out}"
    );
    assert!(out.contains("deleted with its session"), "{out}");
    let (code, out, err) = quorate(&["history", "/none", "--data-dir", scratch.dir()]);
    assert!(code == 0 && out.is_empty() && err.contains("/none: no changes found in 2 logs starting at 0x1"), "{err}");
}

#[test]
fn history_starts_from_the_snapshot_before_the_logs() {
    let scratch = DataDir::new("before");
    scratch.write("snapshot.8", &snapshot(8, &[("/a", b"1", 3)]));
    scratch.write("log.9", &Log::from(9).set(BOB, "/a", b"2", 4).bytes);
    let (_, out, _) = quorate(&["history", "/a", "--data-dir", scratch.dir()]);
    let lines: Vec<_> = out.lines().collect();
    assert!(lines[0].starts_with("the logs begin at 0x9; in snapshot 0x8 the znode existed"), "{out}");
    assert!(lines[0].contains("version 3") && lines.len() == 2, "{out}");
    let (_, out, _) = quorate(&["history", "/b", "--data-dir", scratch.dir(), "--json"]);
    assert_eq!(json_lines(&out)[0]["exists"], false);
}

#[test]
fn failed_multi_changes_nothing_for_any_reader() {
    let scratch = DataDir::new("failed-multi");
    let error = || (op::ERROR, Txn::Error(ErrorCode::BadVersion));
    let set = Txn::SetData { path: "/a".into(), data: Some(b"never"), version: 1 };
    let log = Log::from(1)
        .create(ALICE, "/a", b"first", false)
        .multi(BOB, &[(op::SET_DATA, set), error()])
        .set(ALICE, "/a", b"second", 1)
        .multi(BOB, &[(op::DELETE, Txn::Delete { path: "/a".into() }), error()]);
    scratch.write("log.1", &log.bytes);
    assert_eq!(changes(&scratch, "/a"), ["0x1 created alice", "0x3 set alice"]);

    let (dir, timeout) = (Path::new(scratch.dir()), Duration::from_secs(60));
    let values = versions::versions(dir, "/a", Zxid(4), &versions::Limits { count: 9, bytes: 99, timeout }).unwrap();
    assert_eq!(values.iter().map(|value| &value.data[..]).collect::<Vec<_>>(), [&b"second"[..], b"first"]);
    assert_eq!(deleted::deleted_children(dir, "/", None, Zxid(4), timeout).unwrap(), (vec![], true));
    let (limits, mut seen) = (tail::Limits { age: timeout, bytes: 1 << 20, timeout }, Vec::new());
    tail::Tail::default().poll(dir, Zxid(4), &limits, &mut |header, _| seen.push(header.zxid.0)).unwrap();
    assert_eq!(seen, [1, 3]);
}
