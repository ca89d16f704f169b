//! The options that commands share: released spellings keep their meaning, and what one command accepts, all do.

use std::ffi::OsString;

use quorate_server::args::Invocation;

use crate::files::fixtures::{ALICE, DataDir, Log, snapshot};
use crate::support::{TempDir, output_text, quorate, run_quorate};

/// Parses a command line in which `~` stands for a space inside a word. Returns the options or the usage error.
fn parse(line: &str) -> Result<String, String> {
    let words = ["quorate"].into_iter().chain(line.split(' ')).map(|word| OsString::from(word.replace('~', " ")));
    let Invocation { command, login, .. } = Invocation::parse(words).map_err(|e| e.to_string())?;
    Ok(format!("{command:?} {login:?}"))
}

/// Each row has a released command line, one with the same meaning in today's spelling, and a part of that meaning.
const RELEASED: &str = r#"
status a:1,b:2 c:3/x | status --admin a:1,b:2 --admin c:3/x | admin: ["a:1", "b:2", "c:3/x"], server: []
status --server a:1 b:2 | status --admin b:2 --server a:1 | admin: ["b:2"], server: ["a:1"]
top a:1 --interval 3600 | top --admin a:1 --interval 1h | interval: 3600
top --login u:p | top --login u:p --interval 2s | login: Some("u:p")
may-stop a:1/x --wait 600 | may-stop --admin a:1/x --wait 10m | wait: 600
may-stop --server 2 | may-stop --id 2 --wait 0 | server: Some(2)
may-stop a:8080 --server 2 | may-stop --server a:2181 --id 2 | address: "a:8080"
members | members --server localhost:2181 | server: "localhost:2181", login: None
members list --server a:1,b:2/app | members --server a:1 --server b:2/app list | server: "a:1,b:2/app"
members --login u:p resolve --admin a:1,b:2 | members resolve --login u:p --admin a:1,b:2 | admin: ["a:1", "b:2"]
members force f --server a:1 --tls --kerberos | members --server a:1 --tls --kerberos force f | server: "a:1"
cli -timeout 5000 -server a:1 ls / | cli --server a:1 --timeout 5s ls / | timeout: 5000,
cli get --login /a | cli --timeout 30s get --login /a | command: ["get", "--login", "/a"]
backup d --keep-for 1w --interval 3600s | backup d --keep-for 6d24h --interval 1h | keep_for: Some(604800s)
backup d --snapshot-every 90m | backup d --snapshot-every 1h30m | snapshot_every: 5400s
backup d --keep-for 99999999d | backup d --keep-for 99999999~days | keep_for: Some(8639999913600s)
changes --server a:1,b:2 | changes --server a:1 --server b:2 | server: ["a:1", "b:2"]
restore --from d --admin a:1 --data-dir x | restore --from d --admin a:1 --data-dir x | admin: ["a:1"]
dev --config a=b --config c=d | dev --set a=b --set c=d | config: [("a", "b"), ("c", "d")]
dev --chaos 1234567 --duration .5m | dev --chaos 0x12d687 --duration 30s | chaos: Some(1234567), duration: Some(30s)
history /a --data d | history /a --data-dir d | data: "d"
snapshot d --to 0x1f | snapshot d --to 0.31 | to: Some(0x1f)
snapshot restore a b --to 0x1f | snapshot restore a b --at 0x1f | to: Some(0x1f)
log d --since 2026-11-21T02:38:55.999Z | log d --since 2026-11-21T11:38:55.999+09:00 | since: Some(1795228735999)
log d --since 2026-11-21~02:38:55,9 | log d --since @1795228735.9 | since: Some(1795228735900)
log d --since 2026-1-5T2:3 | log d --since 2026-01-05~02:03~UTC | since: Some(1767578580000)
log d --since 2026-11-21Z | log d --since 2026-11-21 | since: Some(1795219200000)
log d --since 9999-12-31 | log d --since 9999-12-31T00:00Z | since: Some(253402214400000)
sim fuzz --for 90 | sim fuzz --for 1m30s | duration: Some(90s)
sim minimise 7 --budget 1440m | sim minimise 7 --budget 1d | budget: 86400s
"#;

#[test]
fn released_spellings_keep_their_meaning() {
    for row in RELEASED.trim().lines() {
        let [released, current, meaning] = row.split(" | ").collect::<Vec<_>>()[..] else { panic!("{row}") };
        let options = parse(released).unwrap();
        assert!(options.contains(meaning), "{released}: {options}");
        assert_eq!(parse(current), Ok(options), "{current}");
    }
    assert!(parse("dev --chaos abcdef0").unwrap().contains("chaos: Some(448585456)"));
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
        ("may-stop --admin a:1,b:2", "one server"),
        ("may-stop a:1 --admin b:2", "cannot be used with"),
        ("may-stop --server 1 --id 2", "only --id"),
        ("may-stop --config f --id 2", "cannot be used with"),
        ("status --config f a:1", "cannot be used with"),
        ("snapshot d --at 1 --to 2", "cannot be used with"),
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
fn help_lists_only_what_applies() {
    for (command, shown, hidden) in [
        ("members force", "--dry-run", "--server --admin --login --tls --jaas"),
        ("backup list", "--json", "--tls"),
        ("snapshot", "--at <", "--to restore"),
        ("dev", "--set <", "--config"),
        ("may-stop", "--id <", "[HOST:PORT]"),
    ] {
        let help = output_text(&run_quorate(&command.split(' ').chain(["--help"]).collect::<Vec<_>>()));
        assert!(help.contains(shown) && !hidden.split(' ').any(|option| help.contains(option)), "{help}");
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
