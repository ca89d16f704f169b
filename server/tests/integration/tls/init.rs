//! `quorate init` and profiles. The client test `manual.init` runs a whole ensemble with them.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::support::{TempDir, assert_error, assert_exit, eventually, free_address, json_lines, output_text, quorate};
use crate::tls::server::Server;

fn init(dir: &Path, arguments: &str) -> Output {
    quorate().current_dir(dir).arg("init").args(arguments.split(' ')).output().unwrap()
}

/// Returns the content of every file below `dir`, and asserts that only the owner has access to each.
fn private_files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    assert_eq!(dir.metadata().unwrap().permissions().mode() & 0o77, 0, "{}", dir.display());
    match fs::read_dir(dir) {
        Ok(entries) => entries.flat_map(|entry| private_files(&entry.unwrap().path())).collect(),
        Err(_) => [(dir.to_owned(), fs::read(dir).unwrap())].into(),
    }
}

#[test]
fn names_and_addresses_get_directories_that_are_ready_to_serve() {
    let dir = TempDir::new("init");
    let output = init(&dir, &format!("ZK1.example.test,10.0.0.2,[FD00::0:3] --json --data-dir {}", dir.file("data")));
    assert_eq!(json_lines(&output.stdout)[0]["written"].as_array().unwrap().len(), 4, "{output:?}");
    assert_exit(&init(&dir, "add fd00::4"), 0, "members resize 4");
    for (id, host) in (1..).zip(["zk1.example.test", "10.0.0.2", "fd00::3", "fd00::4"]) {
        let own = dir.join("ensemble/servers").join(host);
        let config = fs::read_to_string(own.join("zoo.cfg")).unwrap();
        let list = format!("quorate.join=zk1.example.test,10.0.0.2,[fd00::3],[fd00::4]\nquorate.join.id={id}\n");
        assert!(config.contains(&list), "{config}");
        fs::write(dir.join("zoo.cfg"), config.replace("/etc/quorate", &own.display().to_string())).unwrap();
        let checked = quorate().arg("check").arg(dir.join("zoo.cfg")).output().unwrap();
        assert!(checked.status.success() && !output_text(&checked).contains("warning"), "{checked:?}");
    }
    let servers = fs::read_to_string(dir.join("ensemble/clients/admin/servers")).unwrap();
    assert_eq!(servers, "zk1.example.test:2281,10.0.0.2:2281,[fd00::3]:2281,[fd00::4]:2281\n");
}

#[test]
fn bad_input_changes_nothing_and_a_renewal_only_certificates() {
    let dir = TempDir::new("init");
    let many = (0..16).map(|n| format!("h{n}")).collect::<Vec<_>>().join(",");
    for host in ["", "a,,b", "a:2888", "../a", "a_b.", "0.0.0.0", "10.0.1", "*.a", "ü", "[a]", "fe80::1%eth0", "a\nb"]
    {
        assert_error(&init(&dir, host), 2, "invalid host");
    }
    for (arguments, message) in
        [("a,A", "a twice"), (&many, "at most 15"), ("a --data-dir data", "absolute"), ("renew", "name one with --dir")]
    {
        assert_error(&init(&dir, arguments), 2, message);
    }
    assert_eq!(fs::read_dir(&*dir).unwrap().count(), 0);

    assert_exit(&init(&dir, "a,b"), 0, "export QUORATE_PROFILE=/");
    assert_exit(&init(&dir, "client app"), 0, "x509:CN=app");
    let before = private_files(&dir.join("ensemble"));
    for (arguments, message) in [
        ("a,b", "no key is ever overwritten"),
        ("client app", "no key is ever overwritten"),
        ("client ../app", "invalid name"),
        ("client a,O=b", "invalid name"),
        ("add c,b", "b twice"),
        ("renew a,c", "expected one of a, b, admin, app"),
        ("--data-dir /data add c", "only for a new ensemble"),
    ] {
        assert_error(&init(&dir, arguments), 2, message);
    }
    assert_eq!(private_files(&dir.join("ensemble")), before);
    assert_exit(&init(&dir, "renew A app"), 0, "need no restart");
    let mut changed = private_files(&dir.join("ensemble"));
    changed.retain(|file, content| before.get(file) != Some(content));
    let replaced: Vec<_> = changed.extract_if(.., |file, _| !before.contains_key(file)).map(|(_, old)| old).collect();
    let expected = ["clients/app", "servers/a"].map(|name| dir.join(format!("ensemble/{name}/tls.crt")));
    assert_eq!(changed.into_keys().collect::<Vec<_>>(), expected);
    assert_eq!(replaced, expected.map(|file| before[&file].clone()), "revoking needs the old certificates");

    fs::create_dir(dir.join("ensemble/servers/c")).unwrap();
    assert_error(&init(&dir, "add d"), 2, "if an `init add` has failed");

    fs::copy(dir.join("ensemble/ca/clients/ca.key"), dir.join("ensemble/ca/servers/ca.key")).unwrap();
    assert_error(&init(&dir, "renew"), 1, "is not the key of ca.pem");
}

#[test]
fn a_profile_has_all_that_a_command_needs() {
    let (dir, admin) = (TempDir::new("init"), free_address());
    assert!(init(&dir, &format!("localhost --config-dir {}", dir.file("ensemble/servers/localhost"))).status.success());
    assert!(init(&dir, "client app").status.success() && init(&dir, "localhost --dir other").status.success());
    // A standalone server on ports of its own.
    let config = fs::read_to_string(dir.join("ensemble/servers/localhost/zoo.cfg")).unwrap();
    let is_kept = |line: &&str| !["quorate.join", "standalone", "dataDir"].iter().any(|key| line.starts_with(key));
    let config = config.lines().filter(is_kept).collect::<Vec<_>>().join("\n").replace("=2281", "=PORT");
    let ports = "secureClientPortAddress=127.0.0.1\nadmin.enableServer=true\nadmin.serverAddress=127.0.0.1";
    let server =
        Server::start(&format!("{ports}\n{}\n", config.replace("=8080", &format!("={}", admin.port())))).unwrap();
    for profile in ["ensemble/clients/admin", "ensemble/clients/app", "other/clients/admin"] {
        fs::write(dir.join(profile).join("servers"), format!("{}\r\n", server.address)).unwrap();
    }
    let command = |profile: &str, arguments: &str| {
        let mut command = quorate();
        command.current_dir(&*dir).env_remove("QUORATE_LOGIN").env("QUORATE_PROFILE", profile);
        command.args(arguments.split(' '));
        command
    };
    let run = |name: &str, arguments: &str| command(&format!("ensemble/clients/{name}"), arguments).output().unwrap();

    let identities = output_text(&run("admin", "cli whoami"));
    assert!(identities.contains("CN=admin") && !identities.contains("super"), "{identities}");
    assert_exit(&run("app", "word srvr"), 0, "standalone");
    let backup = format!("backup copy --admin {admin}");
    eventually("a backup", || run("admin", &backup).status.success().then_some(()));
    assert_exit(&run("admin", "backup verify copy"), 0, "");
    assert_error(&run("app", &backup), 1, "x509:CN=app");
    // Options that name a CA get neither the certificate nor the password.
    let own_ca =
        "--ca ensemble/ca/servers/ca.pem --cert ensemble/clients/app/tls.crt --key ensemble/clients/app/tls.key";
    assert_error(&run("admin", &format!("{backup} {own_ca}")), 1, "the caller is x509:CN=app");
    assert_error(&command("other/clients/admin", "word srvr").output().unwrap(), 1, "not signed by a trusted CA");
    assert_error(&run("missing", "status"), 2, "QUORATE_PROFILE: ensemble/clients/missing/servers");
    let under_dev =
        command("missing", "word srvr").env("QUORATE_CONNECT", server.address.to_string()).output().unwrap();
    assert!(!output_text(&under_dev).contains("QUORATE_PROFILE"), "{under_dev:?}");
}
