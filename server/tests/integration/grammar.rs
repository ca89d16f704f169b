//! The options that commands share: what one command accepts, all do.

use std::ffi::OsString;

use quorate_server::args::Command;

use crate::files::fixtures::{ALICE, DataDir, Log, snapshot};
use crate::support::{TempDir, assert_error, quorate, run_quorate};

/// Parses a command line in which `~` stands for a space inside a word. Returns the options or the usage error.
fn parse(line: &str) -> Result<String, String> {
    let words = ["quorate"].into_iter().chain(line.split(' ')).map(|word| OsString::from(word.replace('~', " ")));
    Command::from_arguments(words).map(|command| format!("{command:?}")).map_err(|e| e.to_string())
}

#[test]
fn values_have_one_syntax_in_every_command() {
    for (line, meaning) in [
        ("status --admin a:1,b:2 --admin c:3/x", r#"admin: ["a:1", "b:2", "c:3/x"]"#),
        ("members --server a:1 list", r#"server: ["a:1"]"#),
        ("members list --server a:1,b:2/app", r#"server: ["a:1", "b:2/app"]"#),
        ("cli -timeout 5000 -server a:1 ls /", r#"server: Some("a:1"), timeout: 5000,"#),
        ("cli --timeout 5s get --login /a", r#"command: ["get", "--login", "/a"]"#),
        ("top --interval 3600", "interval: 3600"),
        ("may-stop --wait 10m", "wait: 600"),
        ("backup d --keep-for 6d24h", "keep_for: Some(604800s)"),
        ("backup d --keep-for 99999999~days", "keep_for: Some(8639999913600s)"),
        ("dev --chaos 0x12d687 --duration .5m", "chaos: Some(1234567), duration: Some(30s)"),
        ("dev --chaos abcdef0", "chaos: Some(448585456)"),
        ("sim run abcdef0", "Some(448585456)"),
        ("sim fuzz --for 1m30s", "duration: Some(90s)"),
        ("log d --since 2026-11-21T11:38:55.999+09:00", "since: Some(1795228735999)"),
        ("log d --since 2026-11-21~02:38:55,9", "since: Some(1795228735900)"),
        ("log d --since @1795228735.9", "since: Some(1795228735900)"),
        ("log d --since 2026-1-5T2:3", "since: Some(1767578580000)"),
        ("log d --since 2026-11-21Z", "since: Some(1795219200000)"),
        ("log d --since 9999-12-31", "since: Some(253402214400000)"),
    ] {
        assert!(parse(line).is_ok_and(|options| options.contains(meaning)), "{line}: {:?}", parse(line));
    }
}

#[test]
fn unclear_command_lines_are_refused() {
    for (line, why) in [
        ("backup d --keep-for 7", "such as"),
        ("backup d --keep-for 1M", "such as"),
        ("backup d --keep-for 0s", "at least 1ms"),
        ("dev --chaos 1 --duration 25h", "from 1ms to 24h"),
        ("top --interval 1500ms", "whole seconds"),
        ("log d --since 90", "expected a time"),
        ("may-stop --config f --id 2", "cannot be used with"),
        ("status --config f a:1", "cannot be used with"),
        ("snapshot d --at 1 --verify", "cannot be used with"),
        ("backup list d --tls", "unexpected argument"),
        ("sim run", "required"),
        ("sim run 1 --seed 2", "cannot be used with"),
    ] {
        assert!(parse(line).is_err_and(|error| error.contains(why)), "{line}: {:?}", parse(line));
    }
}

#[test]
fn every_command_with_credentials_reads_them_from_a_file() {
    let dir = TempDir::new("login-file");
    let file = dir.file("login");
    for command in ["cli", "top", "members", "members add x", "backup d", "changes", "restore --from d"] {
        let with = |contents: &str, more: &str| {
            std::fs::write(&file, contents).unwrap();
            parse(&format!("{command} --login-file {file}{more}"))
        };
        assert!(with("u:p\r\n", "").unwrap().contains(r#"Some("u:p")"#), "{command}");
        assert!(with("u:p", " --login u:q").unwrap_err().contains("cannot be used with"), "{command}");
        for bad in ["", "password", "u:p\nv:q"] {
            assert!(with(bad, "").unwrap_err().contains("one line of the form"), "{command}: {bad}");
        }
    }
}

#[test]
fn options_that_cannot_apply_are_refused() {
    for (line, why) in [
        ("may-stop --admin 127.0.0.1:0,127.0.0.1:0", "one server"),
        ("members force zoo.cfg --server 127.0.0.1:0", "do not apply to a server's files"),
        ("members --tls resolve zoo.cfg", "do not apply to a server's files"),
    ] {
        assert_error(&run_quorate(&line.split(' ').collect::<Vec<_>>()), 2, why);
    }
}

#[test]
fn times_take_a_zone_and_name_the_assumed_one() {
    let data = DataDir::new("zones");
    data.write("snapshot.0", &snapshot(0, &[]));
    data.write("log.1", &Log::from(1).create(ALICE, "/a", b"old", false).set(ALICE, "/a", b"new", 1).bytes);
    let run = |words: &[&str]| {
        let output = quorate().args(words).env("TZ", "KST-9").output().unwrap();
        let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        (output.status.code().unwrap(), out, err)
    };
    for (since, is_assumed) in [("2026-11-21 02:38:42", true), ("2026-11-21 11:38:42 +09:00", false)] {
        let (_, out, err) = run(&["log", data.dir(), "--since", since]);
        assert_eq!((out.lines().count(), err.contains("assuming UTC")), (1, is_assumed), "{out}{err}");
    }
    for command in [&["snapshot"][..], &["restore", "--from"]] {
        let at = |at| run(&[command, &[data.dir(), "--path", "/a", "--data", "--at", at]].concat());
        let (_, out, err) = at("2026-11-21 11:38:41.5");
        assert!(out == "old" && err.contains("assuming this machine's time zone, KST"), "{out}{err}");
        assert_eq!(["2026-11-21T02:38:42Z", "0x1", "latest"].map(|point| at(point).1), ["new", "old", "new"]);
        let (code, _, err) = at("2026-11-22");
        assert!(code == 1 && err.contains("--at 0x2"), "{err}");
        assert_eq!(at("soon").0, 2);
    }
}
