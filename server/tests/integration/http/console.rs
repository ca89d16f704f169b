//! Tests the console's API on server processes (docs/console.md).

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use quorate_core::config::DigestAlgorithm;
use quorate_core::tree::acl::digest_id;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::{Acl, Id, perm};
use serde_json::{Value, json};

use crate::http::process::{Client, Server, status};
use crate::support::requests::{delete, set, set_acl};
use crate::support::{STEADY_LEADER, TIMEOUT, TempDir, eventually, free_ports, quorate};

/// Sends a request to a path below `/console/api/`. Returns the response's status, head and body.
pub(crate) fn api(server: &Server, method: &str, what: &str, headers: &str, body: &str) -> (u16, String, Value) {
    request_to(server.admin(), &format!("{method} /console/api/{what}"), &format!("Host: localhost\r\n{headers}"), body)
}

pub(crate) fn request_to(address: SocketAddr, line: &str, headers: &str, body: &str) -> (u16, String, Value) {
    request_on(TcpStream::connect(address).unwrap(), line, headers, body)
}

pub(crate) fn request_on(mut stream: TcpStream, line: &str, headers: &str, body: &str) -> (u16, String, Value) {
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = format!("{line} HTTP/1.1\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n", body.len());
    stream.write_all((head + body).as_bytes()).unwrap();
    let mut text = Vec::new();
    stream.read_to_end(&mut text).unwrap();
    let text = String::from_utf8_lossy(&text).into_owned();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let parsed = serde_json::from_str(body).unwrap_or_else(|_| Value::from(body));
    (status(&text), head.to_owned(), parsed)
}

pub(crate) fn await_log(server: &Server, line: &str) {
    eventually(line, || server.log().contains(line).then_some(()));
}

pub(crate) const OPS: &str = "Authorization: digest ops:secret\r\n";
/// The configuration line that makes that user an administrator.
pub(crate) const OPS_ADMINISTERS: &str = "quorate.administrator.ops=digest:ops:w4PIv8/Wzcq4qj4/MfEQ8pvUSS4=\n";

#[test]
fn console_enforces_znode_acls() {
    let (_dir, server) = Server::in_new_dir("console-rights", "audit.enable=true\n");
    let mut client = Client::connect(server.client);
    client.create("/open", b"hello", 0);
    client.create("/closed", b"secret value", 0);
    client.create("/closed/below", b"deep secret", 0);
    let only =
        Acl { perms: perm::ALL, id: Id::new("digest", &digest_id(b"ops:secret", DigestAlgorithm::Sha1)).into_owned() };
    client.call(&set_acl("/closed", vec![only]));

    // Reads.
    assert_eq!(api(&server, "GET", "value?path=/open", "", "").2, "hello");
    let part = api(&server, "GET", "value?path=/open", "Range: bytes=1-2\r\n", "");
    assert_eq!((part.0, part.2), (206, "el".into()));
    assert_eq!(api(&server, "GET", "value?path=/closed", "", "").0, 403);
    assert_eq!(api(&server, "GET", "value?path=/closed", OPS, "").2, "secret value");
    assert_eq!(api(&server, "GET", "children?path=/closed", "", "").0, 403);
    assert_eq!(api(&server, "GET", "children?path=/closed", OPS, "").2["children"][0]["name"], "below");
    let node = api(&server, "GET", "node?path=/closed", "", "").2;
    assert_eq!((&node["closed"], &node["acl"], &node["may"]["read"]), (&true.into(), &Value::Null, &false.into()));
    let found = |headers: &str| api(&server, "GET", "find?q=secret", headers, "").2["values"].as_array().unwrap().len();
    assert_eq!((found(""), found(OPS)), (0, 2));
    assert_eq!(api(&server, "GET", "node?path=/none", "", "").0, 404);
    assert_eq!(api(&server, "GET", "node?path=none", "", "").0, 400);

    // Writes.
    assert_eq!(api(&server, "PUT", "value?path=/open&version=0", "", "x").0, 401);
    let other = "Authorization: digest ops:wrong\r\n";
    assert_eq!(api(&server, "PUT", "value?path=/closed&version=0", other, "x").0, 403);
    assert_eq!(api(&server, "PUT", "value?path=/closed&version=0", OPS, "x").2["version"], 1);
    assert_eq!(api(&server, "PUT", "value?path=/closed&version=0", OPS, "y").0, 409);
    assert_eq!(api(&server, "POST", "node?path=/closed/made&mode=persistent", OPS, "v").0, 201);
    let created = api(&server, "GET", "node?path=/closed/made", OPS, "").2;
    assert_eq!(created["acl"][0]["scheme"], "digest", "the znode must inherit its parent's ACL: {created}");
    assert_eq!(api(&server, "DELETE", "node?path=/closed&version=1&below=1", OPS, "").2["below"], 2);
    assert_eq!(
        api(&server, "DELETE", "node?path=/closed&version=0&below=2", OPS, "").0,
        409,
        "the version does not match"
    );
    assert_eq!(api(&server, "DELETE", "node?path=/closed&version=1&below=2", OPS, "").2["deleted"], 3);
    await_log(&server, "user=ops\tip=127.0.0.1\toperation=console.delete\tznode=/closed\tresult=success");

    // Cross-site requests.
    for headers in ["Host: evil.example\r\n", "", "Host: localhost\r\nOrigin: http://evil.example\r\n"] {
        assert_eq!(request_to(server.admin(), "GET /console/api/about", headers, "").0, 403, "{headers}");
    }
    let (status, head, _) = request_to(server.admin(), "GET /console/", "Host: localhost\r\n", "");
    assert!(status == 200 && head.contains("frame-ancestors 'none'") && head.contains("default-src 'none'"), "{head}");

    // Token authentication.
    let login = |name: &str, password: &str| {
        api(&server, "POST", "login", "", &json!({ "name": name, "password": password }).to_string())
    };
    let known = login("ops", "secret");
    assert_eq!((known.0, &known.2["known"]), (200, &false.into()), "no remaining ACL names this user");
    let bearer = format!("Authorization: Bearer {}\r\n", known.2["token"].as_str().unwrap());
    assert_eq!(api(&server, "GET", "about", &bearer, "").2["user"], "ops");
    assert_eq!(api(&server, "DELETE", "login", &bearer, "").0, 200);
    assert_eq!(api(&server, "GET", "about", &bearer, "").0, 401);
    (0..4).for_each(|n| _ = login("ops", &n.to_string()));
    assert_eq!(login("ops", "secret").0, 429);
}

#[test]
fn a_write_with_a_czxid_spares_a_recreated_znode() {
    let (_dir, server) = Server::in_new_dir("console-czxid", "jute.maxbuffer=4096\n");
    let mut client = Client::connect(server.client);
    let czxid = || api(&server, "GET", "node?path=/a", "", "").2["czxid"].clone();
    client.create("/a", b"old", 0);
    let old = czxid();
    client.call(&delete("/a"));
    client.create("/a", b"theirs", 0);
    let list = r#"[{"scheme": "world", "id": "anyone", "may": "cdrwa"}]"#;
    // The second value leaves no room for the check in its transaction.
    let writes = |czxid: Value| {
        [
            ("PUT", "value?path=/a&version=0", "mine"),
            ("PUT", "value?path=/a&version=1", &"x".repeat(4070)),
            ("PUT", "acl?path=/a&aversion=0", list),
            ("POST", "node?path=/a/child&aversion=1", ""),
            ("DELETE", "node?path=/a&version=2&below=1", ""),
        ]
        .map(|(method, what, body)| api(&server, method, &format!("{what}&czxid={czxid}"), OPS, body).0)
    };
    assert_eq!(writes(old), [409; 5]);
    assert_eq!(api(&server, "GET", "value?path=/a", "", "").2, "theirs");
    assert_eq!(writes(czxid()), [200, 200, 200, 201, 200]);

    // A descendant that has replaced another leaves the count as it was.
    client.create("/b", b"", 0);
    client.create("/b/counted", b"", 0);
    let zxid = api(&server, "GET", "below?path=/b", "", "").2["zxid"].clone();
    client.call(&delete("/b/counted"));
    client.create("/b/new", b"", 0);
    assert_eq!(api(&server, "DELETE", &format!("node?path=/b&version=0&below=1&zxid={zxid}"), OPS, "").0, 409);
}

#[test]
fn export_import_and_watches_show_no_more_than_a_client_could_read() {
    let (_dir, server) = Server::in_new_dir("console-transfer", OPS_ADMINISTERS);
    let mut client = Client::connect(server.client);
    let of = |perms, auth| Acl { perms, id: Id::new("digest", &digest_id(auth, DigestAlgorithm::Sha1)).into_owned() };
    for path in ["/closed", "/closed/name", "/shared"] {
        client.create(path, b"v", 0);
    }
    client.call(&set_acl("/closed", vec![of(perm::ALL, b"eve:pw"), Acl::world(perm::CREATE)]));
    client.call(&set_acl("/shared", vec![of(perm::ALL, b"ops:secret"), Acl::world(perm::READ)]));
    let eve = "Authorization: digest eve:pw\r\n";
    let get = |what: &str, headers: &str| api(&server, "GET", what, headers, "");
    assert_eq!(["/", "/closed", "/shared"].map(|path| get(&format!("export?path={path}"), "").0), [403; 3]);
    assert_eq!(get("export?path=/shared&acl=false", "").2["znodes"], json!([{ "path": "", "data": "v" }]));
    assert_eq!(get("export?path=/closed", eve).2["znodes"][1]["path"], "/name");

    let import = |path: &str, headers: &str, znodes: &str| {
        let file = format!(r#"{{"quorate_export": 1, "znodes": [{znodes}]}}"#);
        api(&server, "POST", &format!("import?path={path}"), headers, &file)
    };
    assert_eq!(import("/new", "", r#"{"path": ""}"#).0, 401);
    assert_eq!(["/name", "/other"].map(|name| import("/closed", OPS, &format!(r#"{{"path": "{name}"}}"#)).0), [403; 2]);
    assert_eq!(import("/new", OPS, r#"{"path": "/a/b"}"#).0, 404);
    assert_eq!(import("/new", OPS, r#"{"path": "", "dta": ""}"#).0, 400);
    let done =
        import("/shared", OPS, r#"{"path": "", "data": "other"}, {"path": "/q"}, {"path": "/q/n-0000000007"}"#).2;
    assert_eq!((&done["created"], &done["existing_paths"]), (&2.into(), &json!(["/shared"])), "{done}");
    assert_eq!(get("value?path=/shared", "").2, "v");
    assert_eq!(get("node?path=/shared/q/n-0000000007", OPS).2["acl"], get("node?path=/shared", OPS).2["acl"]);
    let next = api(&server, "POST", "node?path=/shared/q/n-&mode=sequential", OPS, "").2;
    assert_eq!(next["path"], "/shared/q/n-0000000008");
    // An import that fails at its last znode leaves nothing.
    let closed = r#"{"path": "", "acl": [{"scheme": "world", "id": "anyone", "perms": 1}]}, {"path": "/child"}"#;
    assert_eq!((import("/half", OPS, closed).0, get("node?path=/half", "").0), (403, 404));

    for path in ["/closed/name", "/shared"] {
        client.call(&Request::Exists { path: Some(path.into()), watch: true });
    }
    assert_eq!(["", eve].map(|headers| get("watches?path=/shared", headers).0), [401, 403]);
    let command = |headers: &str| request_to(server.admin(), "GET /commands/watch_list?path=/shared", headers, "").0;
    assert_eq!(["", eve, OPS].map(|login| command(&format!("Host: localhost\r\n{login}"))), [401, 403, 200]);
    assert_eq!(get("watches?path=/closed/name", OPS).0, 403);
    let session = get("watches?path=/shared", OPS).2["watches"][0]["session"].clone();
    let own = get(&format!("watches?id={}", session.as_str().unwrap()), OPS).2;
    assert!(own["count"] == 2 && !own.to_string().contains("/closed"), "{own}");
}

#[test]
fn earlier_versions_come_from_the_log() {
    let (_dir, server) = Server::in_new_dir("console-versions", OPS_ADMINISTERS);
    let mut client = Client::connect(server.client);
    client.create("/a", b"zero", 0);
    client.call(&set("/a", b"one"));
    client.call(&set("/a", b"two"));
    let versions = || {
        let response = api(&server, "GET", "versions?path=/a", OPS, "").2;
        response["versions"].as_array().unwrap().iter().map(|v| v["version"].as_i64().unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(versions(), [2, 1, 0]);
    assert_eq!(api(&server, "GET", "value?path=/a&version=1", OPS, "").2, "one");
    // Versions written under an earlier ACL are hidden, because that ACL may have been stricter.
    client.call(&set_acl("/a", vec![Acl::world(perm::READ | perm::WRITE)]));
    client.call(&set("/a", b"three"));
    assert_eq!(versions(), [3]);
    assert_eq!(api(&server, "GET", "value?path=/a&version=1", OPS, "").0, 404);
}

#[test]
fn admin_actions_need_an_administrator() {
    let (_dir, server) = Server::in_new_dir("console-sessions", &format!("{OPS_ADMINISTERS}audit.enable=true\n"));
    let mut client = Client::connect(server.client);
    client.create("/mine", b"x", 1);
    let sessions = |headers: &str| api(&server, "GET", "sessions", headers, "").2;
    let all = sessions("");
    let own = all["sessions"].as_array().unwrap().iter().find(|s| s["owned"] == 1).unwrap().clone();
    let id = own["id"].as_str().unwrap().to_owned();
    assert_eq!((&own["paths"][0], &own["connection"]["user"]), (&"/mine".into(), &Value::Null), "{own}");
    let named = sessions(OPS);
    assert!(named["sessions"].as_array().unwrap().iter().any(|s| s["connection"]["user"] == ""), "{named}");
    let close = |id: &str, headers: &str| api(&server, "DELETE", &format!("sessions?id={id}"), headers, "");
    assert_eq!(close(&id, "").0, 401);
    assert_eq!((close("0x77", OPS).0, close("none", OPS).0), (404, 400));

    let guest = "Authorization: digest guest:any\r\n";
    assert_eq!(api(&server, "GET", "about", guest, "").2["operates"], false);
    assert_eq!((close(&id, guest).0, api(&server, "POST", "snapshot", guest, "").0), (403, 403));
    assert_eq!(api(&server, "GET", "about", OPS, "").2["operates"], true);
    let closed = close(&id, OPS);
    assert_eq!((closed.0, &closed.2["deleted"]), (200, &1.into()), "{}", closed.2);
    assert_eq!(api(&server, "GET", "node?path=/mine", "", "").0, 404);
    assert_eq!(close(&id, OPS).0, 404);

    let snapshot = api(&server, "POST", "snapshot", OPS, "");
    assert!(snapshot.0 == 200 && snapshot.2["bytes"].as_u64() > Some(0), "{}", snapshot.2);
    assert_eq!(api(&server, "POST", "lead?server=1", OPS, "").0, 409, "a standalone server cannot transfer leadership");
    let line = format!("user=ops\tip=127.0.0.1\toperation=console.closeSession\tsession={id}\tresult=success");
    await_log(&server, &line);
    await_log(&server, "operation=console.snapshot\tserver=1\tresult=success");
}

#[test]
fn json_body_may_have_a_bom_and_crlf() {
    let (_dir, server) = Server::in_new_dir("console-encodings", "");
    Client::connect(server.client).create("/a", b"x", 0);
    let list = "\u{feff}[{\"scheme\": \"world\", \"id\": \"anyone\", \"may\": \"ra\"}]\r\n";
    let set = api(&server, "PUT", "acl?path=/a&aversion=0", OPS, list);
    assert_eq!((set.0, &set.2["aversion"]), (200, &1.into()), "{}", set.2);
    let wrong = api(&server, "PUT", "acl?path=/a&aversion=1", OPS, "world:anyone:r");
    assert!(wrong.0 == 400 && wrong.2["error"].as_str().unwrap().contains("\"scheme\""), "{}", wrong.2);
}

#[test]
fn may_stop_follows_the_quorum() {
    let dir = TempDir::new("may-stop");
    let first = free_ports(12);
    let lines: String =
        (1..=3).map(|i| format!("server.{i}=127.0.0.1:{}:{}\n", first + 2 + i, first + 5 + i)).collect();
    let admin = |i: u16| first + 8 + i;
    let others: Vec<String> = (1..=3).map(|i| format!("{i}=127.0.0.1:{}", admin(i))).collect();
    let start = |i: u16| {
        let own = format!(
            "{lines}{STEADY_LEADER}admin.serverPort={}\nquorate.console.servers={}\n",
            admin(i),
            others.join(",")
        );
        Server::start(&dir, i, first + i - 1, &own)
    };
    let mut servers: Vec<Server> = (1..=3).map(start).collect();
    servers.iter().for_each(|server| _ = server.await_ready(200));
    let may_stop = |address: u16, more: &[&str]| {
        let output =
            quorate().args(["may-stop", "--admin", &format!("127.0.0.1:{address}")]).args(more).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };
    for i in 1..=3 {
        let (code, text) = may_stop(admin(i), &["--wait", "20"]);
        assert!(code == 0 && text.contains("Yes"), "{text}");
    }
    drop(servers.pop());
    // If the stopped server was the leader, the other two must hold an election first.
    let needed = "No. Stopping it leaves 1/3 voters in sync; a quorum needs 2.";
    eventually(needed, || Some(may_stop(admin(1), &[])).filter(|(code, text)| *code == 1 && text.contains(needed)));
    assert_eq!(servers[0].command("may_stop").0, 503);
    assert_eq!(servers[0].command("may_stop?server=3").1["answer"], "down");
    assert_eq!(may_stop(admin(3), &[]).0, 2);
    for (id, code, answer) in [(2, 1, "no"), (3, 0, "down")] {
        let (found, text) = may_stop(admin(1), &["--json", "--id", &id.to_string()]);
        let json: Value = serde_json::from_str(&text).unwrap();
        assert!(found == code && json["may_stop"] == (code == 0), "{text}");
        assert!(json["server"] == id && json["answer"] == answer, "{text}");
    }
    // The console caches the status, and leaves out a server that does not answer in time.
    let ensemble = eventually("the other server's status, and the leader's report of the stopped one", || {
        let ensemble = api(&servers[0], "GET", "ensemble", "", "").2;
        let is_known = |server: usize, field: &str| ensemble["servers"][server][field].as_i64() > Some(0);
        (is_known(1, "uptime_ms") && is_known(2, "silent_since")).then_some(ensemble)
    });
    // If the test machine stalls, another finding follows this one.
    let findings = ensemble["findings"].as_array().unwrap();
    assert_eq!(findings[0]["title"], "s3 is not responding");
    assert_eq!(ensemble["verdict"]["badge"], format!("{} to fix", findings.len()));
    let stat = Command::new("stat").args(["-f", "-c", "%a %b"]).arg(&*dir).output().unwrap().stdout;
    let blocks: Vec<u64> = String::from_utf8(stat).unwrap().split_whitespace().map(|n| n.parse().unwrap()).collect();
    let (reported, free) = (ensemble["servers"][0]["free_percent"].as_u64().unwrap(), blocks[0] * 100 / blocks[1]);
    // Allow for other processes that write to the same disk.
    assert!(reported.abs_diff(free) <= 5, "the console reports {reported} % free, but stat reports {free} %");
}
