//! Tests `quorate cli` against a server process: a session recorded with ZooKeeper 3.9.5, single commands, and errors.
//! A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{
    LONG_SESSION_MS, Process, TIMEOUT, TempDir, eventually, free_ports, localhost, quorate, run_with_input, server_mode,
};

/// The digest of the credentials `super:secret`.
const SUPER: &str = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

/// A server process and its temporary directory.
pub(crate) struct Server {
    child: Option<Process>,
    pub(crate) dir: TempDir,
    port: u16,
}

impl Server {
    /// Starts a one-member ensemble, because a standalone server has no configuration for `config` to show.
    pub(crate) fn start(name: &str) -> Self {
        let dir = TempDir::new(name);
        fs::create_dir_all(dir.join("data")).unwrap();
        fs::write(dir.join("data/myid"), "1").unwrap();
        let port = free_ports(3);
        let config = format!(
            "dataDir={}/data\ntickTime=500\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\nstandaloneEnabled=false\n\
             extendedTypesEnabled=true\nDigestAuthenticationProvider.superDigest={SUPER}\n4lw.commands.whitelist=srvr\n\
             maxSessionTimeout={LONG_SESSION_MS}\nserver.1=127.0.0.1:{}:{}:participant;127.0.0.1:{port}\n",
            dir.display(),
            port + 1,
            port + 2
        );
        fs::write(dir.join("zoo.cfg"), config).unwrap();
        let mut server = Self { child: None, dir, port };
        server.run();
        server
    }

    pub(crate) fn run(&mut self) {
        let mut command = quorate();
        command.arg("serve").arg(self.dir.join("zoo.cfg")).stdin(Stdio::null()).stdout(Stdio::null());
        self.child = Some(Process::spawn(&mut command));
        eventually("the server to serve", || server_mode(localhost(self.port)));
    }

    pub(crate) fn stop(&mut self) {
        self.child = None;
    }

    /// Restarts the server with more settings.
    pub(crate) fn restart_with(&mut self, settings: &str) {
        self.stop();
        let config = self.dir.join("zoo.cfg");
        fs::write(&config, fs::read_to_string(&config).unwrap() + settings).unwrap();
        self.run();
    }

    /// Copies the data directory while the server is stopped, and returns the copy's path.
    fn back_up(&mut self) -> String {
        self.stop();
        let copy = self.dir.join("copy");
        assert!(Command::new("cp").arg("-a").arg(self.dir.join("data")).arg(&copy).status().unwrap().success());
        self.run();
        copy.to_str().unwrap().to_owned()
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Runs one command. Returns the exit code, standard output and standard error.
    pub(crate) fn run_command(&self, words: &[&str]) -> (i32, String, String) {
        shell(&["-q", "-server", &self.address()], words, "")
    }

    /// Runs a shell that reads `lines` from a pipe.
    fn run_script(&self, lines: &str) -> (i32, String, String) {
        shell(&["-q", "-server", &self.address()], &[], lines)
    }
}

fn shell(options: &[&str], words: &[&str], lines: &str) -> (i32, String, String) {
    run_with_input(quorate().arg("cli").args(options).args(words), lines)
}

#[test]
fn login_authenticates_every_session() {
    let server = Server::start("cli-login");
    assert_eq!(server.run_command(&["create", "/closed", "value", "ip:10.0.0.1:r"]).0, 0);
    let options = ["-q", "--login", "super:secret", "-server", &server.address()];
    assert_eq!(shell(&options, &[], "get /closed\nconnect\nget /closed\n").1, "value\nvalue\n");
    let mut exported = quorate();
    exported.args(["cli", "-server", &server.address(), "get", "/closed"]).env("QUORATE_LOGIN", "super:secret");
    assert_eq!(exported.output().unwrap().status.code(), Some(1));
}

fn recorded(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/vectors/cli").join(name)).unwrap()
}

/// Replaces the values that differ between runs: dates, zxids, versions and ports.
fn normalised(text: &str, port: u16) -> Vec<String> {
    let text = text.replace(&port.to_string(), "23021");
    let line = |line: &str| match line.split_once(" = ") {
        Some((key @ ("cZxid" | "mZxid" | "pZxid" | "ctime" | "mtime"), _)) => format!("{key} = ..."),
        _ => match line.split_once("zxid: ") {
            Some((event, zxid)) => format!("{event}zxid: {}", if zxid == "-1" { "-1" } else { "..." }),
            None if line.starts_with("ZooKeeper CLI version: ") => "ZooKeeper CLI version".to_owned(),
            None => line.to_owned(),
        },
    };
    text.lines().map(line).collect()
}

/// Whether the line describes the membership. The recorded ensemble had four members and was reconfigured, whereas this
/// one has a single member.
fn is_membership_line(line: &str) -> bool {
    line.starts_with("server.")
        || line.starts_with("version=")
        || line.starts_with("Committed new configuration")
        || line.split_once(' ').is_some_and(|(_, rest)| rest.starts_with("127.0.0.1:"))
}

/// The output lines of `whoami`, which servers return in any order.
const IDENTITIES: [&str; 3] = ["super: ", "digest: super", "ip: 127.0.0.1"];

/// Whether the line is one that this shell prints and Apache's zkCli does not.
fn is_quorate_only_line(line: &str) -> bool {
    let ours = ["exit", "export", "help", "import", "restore", "tree", "watch"];
    line.starts_with("hint: ")
        || line.contains("Reconfig is disabled")
        || line.strip_prefix('\t').is_some_and(|l| ours.contains(&l.split(' ').next().unwrap()))
}

/// Compares line by line, because the first differing line is easier to read than two whole texts.
fn assert_same_lines<T: AsRef<str>>(got: &[T], want: &[T]) {
    for at in 0..got.len().max(want.len()) {
        let line = |lines: &[T]| lines.get(at).map(|line| line.as_ref().to_owned());
        assert_eq!(line(got), line(want), "line {}", at + 1);
    }
}

#[test]
fn output_matches_the_recorded_zkcli_session() {
    let server = Server::start("recorded");
    // Create the znodes that existed before the recording began.
    let (code, _, error) = server.run_script(
        "create /app\ncreate /app/cfg\ncreate -s /app/seq- x\ndelete /app/seq-0000000001\ncreate -s /app/seq- x\n\
         create /sec s ip:192.0.2.1:cdrwa\n",
    );
    assert_eq!(code, 0, "{error}");
    // `help` is an unknown command in zkCli but a valid one here, so another unknown word replaces it.
    let input = recorded("input.txt").replacen("help", "halp", 1).replace("127.0.0.1:23023", &server.address());
    let (code, output, error) = shell(&["-server", &server.address()], &[], &input);
    assert_eq!(code, 0, "{error}");
    let comparable = |text: &str, port| {
        let mut lines = normalised(text, port);
        lines.retain(|line| !is_membership_line(line) && !IDENTITIES.contains(&line.as_str()));
        lines
    };
    let want = comparable(&recorded("stdout.txt"), 23_021);
    let got = comparable(&output, server.port);
    assert_same_lines(&got, &want);
    assert!(output.contains(&format!(";127.0.0.1:{}\nversion=", server.port)), "{output}");
    assert!(IDENTITIES.iter().all(|id| output.lines().any(|line| line == *id)), "{output}");
    let got: Vec<&str> = error.lines().filter(|line| !is_quorate_only_line(line)).collect();
    let want = recorded("stderr.txt").replacen("not found help", "not found halp", 1);
    assert_same_lines(&got, &want.lines().collect::<Vec<_>>());
}

#[test]
fn single_commands() {
    let server = Server::start("once");
    let address = server.address();
    let done = |output: &str, error: &str| (0, output.to_owned(), error.to_owned());
    assert_eq!(server.run_command(&["create", "/a", "one two"]), done("", "Created /a\n"));
    assert_eq!(server.run_command(&["get", "/a"]), done("one two\n", ""));
    // Scripts written for zkCli expect the value on the last line.
    let (code, output, _) = shell(&["-server", &address, "-timeout", "5000"], &["get", "/a"], "");
    let greeting = format!(
        "Connecting to {address}\n\nWATCHER::\n\nWatchedEvent state:SyncConnected type:None path:null zxid: -1\none two\n"
    );
    assert_eq!((code, output), (0, greeting));
    // Paths are relative to the chroot.
    let below = |words: &[&str]| shell(&["-q", "--server", &format!("{address}/a")], words, "");
    assert_eq!(below(&["create", "/b", "x"]), done("", "Created /b\n"));
    assert_eq!(below(&["setquota", "-n", "5", "/b"]), done("", ""));
    assert!(server.run_command(&["listquota", "/a/b"]).1.starts_with("Output quota for /a/b count=5,"));
    // JSON output.
    let json = |words: &[&str]| -> Value {
        let (code, output, error) = shell(&["--json", "-server", &address], words, "");
        assert_eq!(code, 0, "{error}");
        serde_json::from_str(&output).unwrap()
    };
    assert_eq!(json(&["get", "/a"])["data"], "one two");
    assert_eq!(json(&["ls", "/a"])["children"], serde_json::json!(["b"]));
    assert_eq!(json(&["ls", "-l", "/a"])["data_length"], 1);
    assert_eq!(json(&["getAcl", "/a"])["acl"][0]["id"], "anyone");
    assert_eq!(json(&["listquota", "/a/b"])["usage"]["count"], 1);
    assert_eq!(json(&["config"])["servers"][0]["client_address"], address);
    for words in
        [&["stat", "/a"] as &[&str], &["getAllChildrenNumber", "/a"], &["getEphemerals"], &["whoami"], &["version"]]
    {
        json(words);
    }
    // Human-readable output.
    let (_, output, _) = server.run_command(&["ls", "-l", "/a"]);
    let mut lines = output.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    assert_eq!(lines.next().unwrap(), ["SIZE", "CHILDREN", "CHANGED", "NAME"]);
    assert_eq!(lines.next().unwrap()[..3], ["1", "byte", "0"]);
    assert_eq!(server.run_command(&["tree", "/a"]).1, "/a\n└── b\n2 znodes\n");
    // As with zkCli, an ephemeral znode created by a single command lasts until its session expires.
    assert_eq!(shell(&["-q", "-server", &address, "-timeout", "30000"], &["create", "-e", "/e"], "").0, 0);
    assert_eq!(server.run_command(&["get", "/e"]).1, "null\n");
}

#[test]
fn errors_include_a_hint() {
    let mut server = Server::start("wrong");
    let address = server.address();
    let fails = |words: &[&str], code: i32, expected: &[&str]| {
        let (got, output, error) = shell(&["-q", "-server", &address], words, "");
        assert_eq!(got, code, "{words:?}: {error}");
        assert_eq!(output, "", "{words:?}");
        for part in expected {
            assert!(error.contains(part), "{words:?}: {error}");
        }
    };
    server.run_script("create /a x\ncreate /a/b x\naddauth digest u:right\nsetAcl /a/b auth:u:cdrwa\n");
    fails(&["get", "/no"], 1, &["Node does not exist: /no\n"]);
    fails(&["get", "a"], 1, &["Path must start with / character", "hint: ", "/a"]);
    fails(&["create", "/x/y"], 1, &["Node does not exist: /x/y", "create /x"]);
    fails(&["delete", "/a"], 1, &["Node not empty: /a", "deleteall"]);
    fails(&["set", "/a", "y", "-v", "7"], 1, &["version No is not valid : /a", "stat"]);
    fails(&["ls", "-z", "/"], 1, &["Unrecognized option: -z", "ls [-s] [-w] [-R] path"]);
    fails(&["set", "/a"], 1, &["set path data [-s] [-v version] [-b]\n -b         Supply"]);
    fails(&["nosuch"], 127, &["Command not found: Command not found nosuch", "\tgetAcl [-s] path"]);
    fails(&["reconfig", "-remove", "9"], 1, &["KeeperErrorCode = Reconfig is disabled", "reconfigEnabled"]);
    fails(&["addauth", "nosuch", "x"], 1, &["AuthFailed", "addauth digest"]);
    fails(&["create", "/c", "x", "world:anyone:q"], 1, &["Unknown perm type: q", "nothing was changed"]);
    // A wrong password grants no access; the right one does.
    let (code, _, error) = server.run_script("addauth digest u:wrong\nget /a/b\n");
    assert!(
        code == 1 && error.contains("Insufficient permission : /a/b\nhint: authenticate with `addauth digest"),
        "{error}"
    );
    assert_eq!(server.run_script("addauth digest u:right\nget /a/b\n"), (0, "x\n".to_owned(), String::new()));

    let (code, _, error) = shell(&["-sevrer", "x"], &["ls", "/"], "");
    assert!(code == 2 && error.contains("--help"), "{error}");
    let (code, _, error) = shell(&["-server", "127.0.0.1:x"], &["ls", "/"], "");
    assert!(code == 1 && error.contains("host:port"), "{error}");
    server.stop();
    fails(
        &["get", "/a"],
        1,
        &["KeeperErrorCode = ConnectionLoss for /a", "connection refused", "hint: check that the server is running"],
    );
    let (code, _, error) = shell(&["-server", &address, "-waitforconnection", "-timeout", "300"], &["ls", "/"], "");
    assert!(code == 1 && error.contains("ConnectionLoss"), "{error}");
}

#[test]
fn control_characters_in_paths_are_escaped() {
    let server = Server::start("names");
    // A path may contain a right-to-left override, and a value may contain any bytes.
    server.run_script("create /\u{202e}x \u{1b}[2J\n");
    assert_eq!(server.run_command(&["ls", "/"]).1, "[zookeeper, \\u{202e}x]\n");
    assert_eq!(
        server.run_command(&["get", "/\u{202e}x"]).1,
        "\u{1b}[2J\n",
        "values are printed unescaped, for scripts"
    );
    assert!(server.run_command(&["tree"]).1.contains("└── \\u{202e}x\n"));
}

#[test]
fn subtree_survives_export_and_import() {
    let server = Server::start("moves");
    server.run_script(
        "create /a\ncreate /a/b \"two words\"\ncreate /a/b/c x\nset -b /a/b/c /wA=\ncreate -e /a/e x\naddauth digest u:p\n\
         create /a/d y\ncreate /a/d/f z\nsetAcl /a/d auth:u:r,world:anyone:r\nexport /a\n",
    );
    let (code, document, error) = server.run_script("addauth digest super:secret\nexport /a\n");
    assert!(code == 0 && error == "exported 5 znodes\n", "{error}");
    let parsed: Value = serde_json::from_str(&document).unwrap();
    assert_eq!(parsed["znodes"].as_array().unwrap().len(), 5);
    assert_eq!(document.lines().count(), 7, "a line for each znode:\n{document}");
    // Other users cannot see the password hash, so their export would restore an ACL that matches no client.
    let (code, _, error) = server.run_command(&["export", "/a"]);
    assert!(
        code == 1 && error.contains("cannot export the ACL of /a/d: the server hides") && error.contains("--no-acl"),
        "{error}"
    );

    let file = server.dir.join("a.json");
    fs::write(&file, &document).unwrap();
    let file = file.to_str().unwrap();
    let (code, _, error) = server.run_command(&["import", "/copy", file]);
    assert!(code == 0 && error == "imported 5 znodes\n", "{error}");
    let again = server.run_script("addauth digest super:secret\nexport /copy\n").1;
    assert_eq!(again.replace("\"/copy\"", "\"/a\""), document);

    let (code, _, error) = server.run_command(&["import", "/copy", file]);
    assert!(
        code == 1 && error.contains("Node already exists: /copy, /copy/b") && error.contains("--overwrite"),
        "{error}"
    );
    server.run_script("set /copy/b/c other\ndelete /copy/b/c\n");
    let (code, _, error) = shell(&["-q", "-server", &server.address()], &["import", "--skip", "/copy"], &document);
    assert!(code == 0 && error == "imported 1 znode; 4 znodes left unchanged\n", "{error}");
    let (_, _, error) = server
        .run_script(&format!("set /copy/b other\naddauth digest super:secret\nimport --overwrite /copy {file}\n"));
    assert_eq!(error, "imported 0 znodes; 5 znodes overwritten\n");
    assert_eq!(
        server.run_script("addauth digest super:secret\nexport /copy\n").1.replace("\"/copy\"", "\"/a\""),
        document
    );
    let (code, _, error) = server.run_command(&["import", "/x", "/no/such"]);
    assert!(code == 1 && error.contains("/no/such"), "{error}");
    assert!(server.run_command(&["import", "/x/y", file]).2.contains("create /x first"));
}

#[test]
fn session_survives_a_server_restart() {
    let mut server = Server::start("outlives");
    let mut child = Process::spawn(
        quorate()
            .args(["cli", "-server", &server.address(), "-timeout", "30000"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null()),
    );
    let mut stdin = child.stdin.take().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut until = |wanted: &str| while !lines.next().expect("more output").unwrap().contains(wanted) {};
    stdin.write_all(b"create -e /mine x\nget -w /mine\naddWatch /r\nget /mine\n").unwrap();
    until("SyncConnected");
    until("x");
    until("x");
    server.stop();
    until("Disconnected");
    server.run();
    until("SyncConnected");
    // The session keeps its ephemeral znode, and the shell has registered its watches again.
    stdin.write_all(b"getEphemerals\nset /mine y\ncreate /r/s\ncreate /r\nquit\n").unwrap();
    until("[/mine]");
    until("NodeDataChanged path:/mine");
    until("NodeCreated path:/r");
    until("Closed");
    assert_eq!(child.wait().unwrap().code(), Some(0));
}

#[test]
fn watch_follows_a_subtree_until_ctrl_c() {
    let server = Server::start("followed");
    server.run_command(&["create", "/f", "x"]);
    let mut child = Process::spawn(
        quorate()
            .args(["cli", "--json", "-server", &server.address(), "watch", "/f"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped()),
    );
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    // Repeat the write until an event arrives, because the watch may not be registered yet.
    let (sender, first) = std::sync::mpsc::channel();
    std::thread::spawn(move || lines.by_ref().for_each(|line| sender.send(line.unwrap()).unwrap()));
    let started = Instant::now();
    let line = loop {
        server.run_command(&["set", "/f", "y"]);
        if let Ok(line) = first.recv_timeout(Duration::from_millis(50)) {
            break line;
        }
        assert!(started.elapsed() < TIMEOUT);
    };
    let event: Value = serde_json::from_str(&line).unwrap();
    assert_eq!([&event["event"], &event["path"], &event["data"]], ["NodeDataChanged", "/f", "y"]);
    server.run_command(&["create", "/f/g", "z"]);
    let created = first.iter().map(|line| serde_json::from_str::<Value>(&line).unwrap()).find(|e| e["path"] == "/f/g");
    assert_eq!(created.unwrap()["event"], "NodeCreated");
    child.signal(Signal::INT);
    assert_eq!(child.wait().unwrap().code(), Some(0));
    assert_eq!(std::io::read_to_string(child.stderr.take().unwrap()).unwrap(), "", "the connection was never lost");
}

#[test]
fn write_commands_reject_unexpected_arguments() {
    let server = Server::start("extra");
    server.run_script("create /t x\ncreate /t/app x\n");
    let before = server.run_command(&["export", "/"]).1;
    for (line, why) in [
        ("deleteall /t/app old", "unexpected argument \"old\""),
        ("deleteall '/t/app", "not closed"),
        ("delete /t/app old", "unexpected argument \"old\""),
        ("delete /t/app 7", "version No is not valid"),
        ("delete -v 0 -v 7 /t/app", "given twice"),
        ("set /t/app two words", "unexpected argument \"words\""),
        ("set '/t/app'/child", "closing quotation mark"),
        ("create /t/new x world:anyone:r more", "unexpected argument"),
        ("setAcl /t/app world:anyone:r ip:127.0.0.1:a", "unexpected argument"),
        ("setquota -n 5 /t /t/app", "unexpected argument"),
        ("restore backup /t/app", "replaces the whole tree"),
        ("import /t file more", "unexpected argument"),
        ("import /new", "import needs a file"),
        ("reconfig -remove 2 -remove 3", "given twice"),
        ("addauth digest u:two words", "too many arguments"),
        ("deleteall -b 1 /", "cannot be deleted"),
    ] {
        for lines in [format!("{line}\n"), format!("{line}\nredo 0\n")] {
            let (code, _, error) = server.run_script(&lines);
            assert!(code == 1 && error.contains(why), "{lines}: {error}");
        }
    }
    assert_eq!(server.run_command(&["deleteall", "--dry-run", "/t"]).1, "delete /t/app\ndelete /t\n");
    assert_eq!(server.run_command(&["export", "/"]).1, before);
    assert_eq!(server.run_command(&["delete", "/t/app", "0"]).0, 0);
}

#[test]
fn import_writes_only_what_the_document_specifies() {
    let server = Server::start("strict");
    let import = |options: &[&str], znodes: &str| {
        let document = format!("{{\"quorate_export\":1,\"znodes\":[{znodes}]}}");
        shell(&["-q", "-server", &server.address()], &[&["import", "/s"], options].concat(), &document)
    };
    server.run_command(&["create", "/s", "precious", "ip:127.0.0.1:cdrwa"]);
    let before = server.run_command(&["export", "/s"]).1;
    for (znodes, why) in [
        (r#"{"path":"","value":"new"}"#, "unknown field `value`"),
        (r#"{"path":"","acl":[{"scheme":"world","id":"anyone","perms":1,"may":"r"}]}"#, "unknown field `may`"),
        (r#"{"path":"","data":"a","data_base64":"Yg=="}"#, "both data and data_base64"),
        (r#"{"path":"/a","acl":[]}"#, "ACL is empty"),
        (r#"{"path":"/a"},{"path":"/a"}"#, "appears twice"),
        (r#"{"path":"/a"},{"path":"/b/c"}"#, "Node does not exist: /s/b"),
    ] {
        let (code, _, error) = import(&["--overwrite"], znodes);
        assert!(code == 1 && error.contains(why), "{znodes}: {error}");
    }
    assert_eq!(import(&["--overwrite"], r#"{"path":""}"#).0, 0);
    let listed = import(&["--overwrite", "--dry-run"], r#"{"path":"","data":"new"},{"path":"/a"}"#).1;
    assert_eq!(listed, "create /s/a\noverwrite /s\n");
    assert_eq!(server.run_command(&["export", "/s"]).1, before);
    assert_eq!(import(&["--overwrite"], r#"{"path":"","data":"new"}"#).0, 0);
    assert_eq!(server.run_command(&["export", "/s"]).1, before.replace("precious", "new"), "the ACL must be preserved");

    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/export-1.json");
    assert_eq!(server.run_command(&["import", "/app", sample]).2, "imported 4 znodes\n");
    assert_eq!(server.run_command(&["export", "/app"]).1, fs::read_to_string(sample).unwrap());
    let (_, _, error) = server.run_script("addauth digest super:secret\ncreate -s /app/queue/item-\n");
    assert_eq!(error, "Created /app/queue/item-0000000008\n");
}

#[test]
fn requests_stay_within_jute_maxbuffer() {
    let mut server = Server::start("maxbuffer");
    let big = "x".repeat(5000);
    server.run_script(&format!("create /big {big}\n"));
    let backup = server.back_up();
    server.run_script("delete /big\n");
    server.restart_with("jute.maxbuffer=4096\n");
    let creations: String = (0..30).map(|n| format!("create /d/{n}{}\n", "x".repeat(500))).collect();
    assert_eq!(server.run_script(&format!("create /d\n{creations}")).0, 0);

    let file = server.dir.join("big.json");
    fs::write(&file, format!(r#"{{"quorate_export":1,"znodes":[{{"path":""}},{{"path":"/v","data":"{big}"}}]}}"#))
        .unwrap();
    let import = format!("import /i {}", file.display());
    for line in [format!("set /d {big}"), format!("create /c {big}"), import, format!("restore {backup}")] {
        let (code, _, error) = server.run_script(&line);
        assert!(code == 1 && error.contains("jute.maxbuffer allows; nothing was written"), "{error}");
    }
    assert_eq!(server.run_command(&["ls", "/"]).1, "[d, zookeeper]\n");
    assert_eq!(server.run_command(&["deleteall", "/d"]), (0, String::new(), String::new()));
    assert_eq!(server.run_command(&["ls", "/"]).1, "[zookeeper]\n");
}

#[test]
fn a_restore_replays_logs_and_raises_every_counter() {
    let mut server = Server::start("counters");
    let items = "create -s /queue/item-\ncreate -s -e /locks/lock-\ncreate -s /ids/\n".repeat(3);
    let consumed = "delete /queue/item-0000000000\ndeleteall /ids/0000000002\n";
    assert_eq!(server.run_script(&format!("create /queue\ncreate /locks\ncreate /ids\n{items}{consumed}")).0, 0);
    let backup = server.back_up();
    // The application has recreated two of its paths.
    server
        .run_script("deleteall /queue\ndeleteall /locks\ndeleteall /ids\ncreate /queue\ncreate /locks\ncreate /new\n");
    let listed = server.run_command(&["restore", "--dry-run", &backup]).1;
    for line in ["delete /new", "create /queue/item-0000000002", "counter /locks"] {
        assert!(listed.lines().any(|listed| listed == line), "{listed}");
    }
    // Reproduce an interrupted restore: all znodes exist, but the sequence counters lag.
    assert_eq!(server.run_command(&["restore", "--skip-counters", &backup]).0, 0);
    let (code, _, error) = server.run_command(&["restore", &backup]);
    assert!(code == 0 && error.contains("0 deleted; 3 sequence counters raised"), "{error}");
    assert_eq!(server.run_command(&["ls", "/queue"]).1, "[item-0000000001, item-0000000002]\n");
    for parent in ["/queue", "/locks", "/ids"] {
        assert_eq!(
            server.run_command(&["create", "-s", &format!("{parent}/n")]).2,
            format!("Created {parent}/n0000000003\n")
        );
    }
}
