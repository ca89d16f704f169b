//! Access control of each route (docs/http.md#access-control). The console must enforce the same rules as the client
//! port.

use std::net::{SocketAddr, TcpStream};

use quorate_core::config::DigestAlgorithm;
use quorate_core::tree::acl::digest_id;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::{Acl, Id, perm};
use serde_json::Value;
use socket2::{Domain, Socket, Type};

use crate::http::console::{OPS, OPS_ADMINISTERS, api, await_log, request_on, request_to};
use crate::http::process::{Client, LOCAL_ADMINISTRATOR, Server};
use crate::http::protocol::read_until;
use crate::support::requests::{delete, set, set_acl};
use crate::support::{TempDir, eventually, quorate, send};

/// The password is `secret`.
const SUPER_DIGEST: &str = "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n";
const SUPER: &str = "Authorization: digest super:secret\r\n";
const EVE: &str = "Authorization: digest eve:x\r\n";
const IP: &str = "Authorization: ip\r\n";

fn start(label: &str, lines: &str) -> (TempDir, Server) {
    Server::in_new_dir(label, &format!("{SUPER_DIGEST}audit.enable=true\nadmin.rateLimiterIntervalInMS=0\n{lines}"))
}

/// Runs an admin command and returns its HTTP status.
fn command(server: &Server, name: &str, headers: &str) -> u16 {
    let is_post = ["restore", "scrub", "shed", "backup_"].iter().any(|start| name.starts_with(start));
    let method = if is_post { "POST" } else { "GET" };
    request_to(server.admin(), &format!("{method} /commands/{name}"), headers, "").0
}

fn restrict(client: &mut Client, path: &str, scheme: &str, id: &str) {
    let only = Acl { perms: perm::ALL, id: Id::new(scheme, id).into_owned() };
    client.call(&set_acl(path, vec![only]));
}

fn ops() -> String {
    digest_id(b"ops:secret", DigestAlgorithm::Sha1)
}

fn logged_in(server: &Server) -> Client {
    let mut client = Client::connect(server.client);
    client.call(&Request::Auth { scheme: Some("digest".into()), auth: Some(b"ops:secret") });
    client
}

/// Connects to the admin port from 127.0.0.5, which is not the server's address.
fn from_elsewhere(server: &Server) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from(([127, 0, 0, 5], 0)).into()).unwrap();
    socket.connect(&server.admin().into()).unwrap();
    socket.into()
}

#[test]
fn whole_trees_and_the_past_need_an_administrator() {
    let (_dir, server) =
        start("access-administrators", &format!("{OPS_ADMINISTERS}quorate.administrator.2=ip:127.0.0.5\n"));
    let mut client = Client::connect(server.client);
    for path in ["/changed", "/deleted"] {
        client.create(path, b"first", 0);
    }
    client.call(&set("/changed", b"second"));
    client.call(&delete("/deleted"));
    let commands =
        ["snapshot", "snap?streaming=false", "transactions", "changes?after=0&follow=false", "backup_failed", "scrub"];
    let pages = ["deleted?path=/", "undelete?path=/deleted", "versions?path=/changed", "value?path=/changed&version=0"];
    let statuses = |who: &str| {
        let of_pages = pages.map(|page| api(&server, "GET", page, who, "").0);
        commands.map(|name| command(&server, name, who)).into_iter().chain(of_pages).collect::<Vec<_>>()
    };
    for (who, want) in [("", 401), (IP, 401), (EVE, 403), (OPS, 200), (SUPER, 200)] {
        assert_eq!(statuses(who), [want; 10], "{who}");
    }
    assert_eq!(["restore", "shed", "backup_completed"].map(|name| command(&server, name, EVE)), [403; 3]);
    assert_eq!([EVE, OPS].map(|who| command(&server, "restore?path=/a", who)), [403, 400]);
    assert_eq!(request_on(from_elsewhere(&server), "GET /commands/snapshot", "", "").0, 200);

    // Any client can take the root of a new ensemble for itself.
    restrict(&mut client, "/", "digest", &digest_id(b"eve:x", DigestAlgorithm::Sha1));
    assert_eq!(statuses(EVE), [403; 10]);
    let refusal = request_to(server.admin(), "GET /commands/snapshot", EVE, "").2["error"].to_string();
    assert!(refusal.contains("digest:eve and ip:127.0.0.1") && refusal.contains("quorate.administrator"), "{refusal}");

    let (_dir, unchecked) = start("access-skipped", "skipACL=yes\n");
    assert_eq!(command(&unchecked, "changes", EVE), 403);
}

#[test]
fn enforced_authentication_covers_http() {
    let (_dir, server) =
        start("access-enforced", &format!("{OPS_ADMINISTERS}enforce.auth.enabled=true\nenforce.auth.schemes=digest\n"));
    let mut client = logged_in(&server);
    client.create("/db", b"password", 0);
    client.create("/alive", b"", 1);
    restrict(&mut client, "/db", "digest", &ops());
    for name in ["snapshot", "snap?streaming=false", "restore", "dump", "wchc", "wchp", "srst", "crst", "orst", "stmk"]
    {
        assert_eq!((command(&server, name, ""), command(&server, name, IP)), (401, 401), "{name}");
    }
    for name in ["health", "ready", "may_stop", "condition", "monitor"] {
        assert_eq!(command(&server, name, ""), 200, "{name}");
    }
    assert_eq!(api(&server, "GET", "live?path=/", "", "").0, 401);

    // Any password passes enforce.auth, but makes no administrator.
    assert_eq!([EVE, OPS, SUPER].map(|who| command(&server, "snapshot", who)), [403, 200, 200]);
    assert_eq!((command(&server, "dump", EVE), command(&server, "srst", EVE)), (200, 200));
    assert_eq!((command(&server, "restore", EVE), command(&server, "restore?path=/app", SUPER)), (403, 400));
    assert_eq!(api(&server, "GET", "value?path=/db", OPS, "").2, "password");
    await_log(&server, "user=eve\tip=127.0.0.1\toperation=admin.snapshot\tresult=failure");
    await_log(&server, "user=ops\tip=127.0.0.1\toperation=admin.snapshot\tresult=success");
    await_log(&server, "user=eve\tip=127.0.0.1\toperation=admin.stat_reset\tresult=success");

    let owner = api(&server, "GET", "node?path=/alive", SUPER, "").2["owner"]["session"].clone();
    let closed = api(&server, "DELETE", &format!("sessions?id={}", owner.as_str().unwrap()), SUPER, "");
    assert_eq!((closed.0, &closed.2["deleted"]), (200, &1.into()), "{}", closed.2);
}

#[test]
fn cross_site_requests_are_rejected() {
    let (_dir, server) =
        start("access-origin", &format!("{LOCAL_ADMINISTRATOR}quorate.console.hosts=zk1.example.com\n"));
    let foreign = "Host: other.example:8080\r\n";
    let rebound = format!("{foreign}Origin: http://other.example:8080\r\n");
    for (name, headers, want) in [
        ("snapshot", format!("{foreign}{IP}"), 403),
        ("snapshot", format!("{foreign}{EVE}"), 403),
        ("dump", foreign.to_owned(), 403),
        ("restore", format!("{rebound}{SUPER}"), 403),
        ("monitor", "Host: localhost\r\nOrigin: http://other.example\r\n".to_owned(), 403),
        ("srst", "Host: localhost\r\nSec-Fetch-Site: cross-site\r\n".to_owned(), 403),
        // Backups, probes and monitoring use names that the server does not know.
        ("snapshot", format!("{foreign}{SUPER}"), 200),
        ("ready", foreign.to_owned(), 200),
        ("monitor", foreign.to_owned(), 200),
        ("snapshot", format!("Host: zk1.example.com\r\n{IP}"), 200),
        ("snapshot", format!("Host: 10.0.0.7:8080\r\n{IP}"), 200),
    ] {
        assert_eq!(command(&server, name, &headers), want, "{name} {headers}");
    }
}

#[test]
fn guesses_are_throttled_on_every_route() {
    let (_dir, server) = start("access-guesses", "");
    let guess = |n: u8| format!("Authorization: digest super:{n}\r\n");
    // Neither a repeated password nor a valid one changes the count.
    (0..10).for_each(|_| assert_eq!(api(&server, "GET", "about", &guess(0), "").0, 200));
    (1..4).for_each(|n| assert_eq!(command(&server, "restore", &guess(n)), 403));
    assert_eq!(api(&server, "GET", "about", SUPER, "").2["super"], true);
    assert_eq!(api(&server, "POST", "login", "", r#"{"name": "super", "password": "4"}"#).0, 200);
    assert_eq!((api(&server, "GET", "about", SUPER, "").0, command(&server, "snapshot", SUPER)), (429, 429));
    assert_eq!((api(&server, "GET", "about", "", "").0, command(&server, "ready", SUPER)), (200, 200));
    assert_eq!(request_on(from_elsewhere(&server), "GET /commands/snapshot", SUPER, "").0, 200);
}

#[test]
fn changes_are_authorised_and_audited_with_the_callers_address() {
    let (_dir, server) = start("access-address", "");
    let mut client = Client::connect(server.client);
    for (path, address) in [("/local", "127.0.0.1"), ("/mine", "127.0.0.5")] {
        client.create(path, b"v", 0);
        client.create(&format!("{path}/old"), b"v", 0);
        restrict(&mut client, path, "ip", address);
    }
    let change = |method: &str, what: String, body: &str| {
        let headers = format!("Host: localhost\r\n{EVE}");
        request_on(from_elsewhere(&server), &format!("{method} /console/api/{what}"), &headers, body).0
    };
    for (path, want) in [("/local", [403; 4]), ("/mine", [200, 201, 200, 200])] {
        let found = [
            change("PUT", format!("value?path={path}&version=0"), "w"),
            change("POST", format!("node?path={path}/new"), ""),
            change("DELETE", format!("node?path={path}/old&version=0"), ""),
            change(
                "PUT",
                format!("acl?path={path}&aversion=1"),
                r#"[{"scheme": "world", "id": "anyone", "may": "r"}]"#,
            ),
        ];
        assert_eq!(found, want, "{path}");
    }
    await_log(&server, "user=eve,127.0.0.5\tip=127.0.0.5\toperation=setData\tznode=/local\tresult=failure");
    await_log(&server, "user=eve\tip=127.0.0.5\toperation=console.setData\tznode=/local\tresult=failure");
    assert_eq!(api(&server, "PUT", "value?path=/local&version=0", "", "w").0, 401);
    await_log(&server, "user=anybody\tip=127.0.0.1\toperation=console.setData\tznode=/local\tresult=failure");
}

#[test]
fn names_below_an_unreadable_znode_stay_hidden() {
    let (_dir, server) = start("access-names", "");
    let mut client = logged_in(&server);
    client.create("/closed", b"", 0);
    restrict(&mut client, "/closed", "digest", &ops());
    let mut live = send(server.admin(), b"GET /console/api/live?path=/ HTTP/1.1\r\nHost: localhost\r\n\r\n");
    read_until(&mut live, "\r\n\r\n");
    for path in ["/closed/acme", "/closed/acme-gone", "/closed/acme-gone/token"] {
        client.create(path, b"", 0);
    }
    for path in ["/closed/acme-gone/token", "/closed/acme-gone"] {
        client.call(&delete(path));
    }
    client.create("/closed/acme/lock-", b"", 3);
    client.create("/last", b"", 0);
    let events = read_until(&mut live, "/last");
    assert!(!events.contains("acme"), "{events}");
    for what in ["recipes", "sessions", "find?q=acme"] {
        let shows = |headers: &str| Value::to_string(&api(&server, "GET", what, headers, "").2).contains("acme");
        assert_eq!((shows(""), shows(OPS)), (false, true), "{what}");
    }
    for path in ["/closed/acme", "/closed/acme/missing/deeper", "/missing/deeper"] {
        client.try_call(&Request::Exists { path: Some(path.into()), watch: true });
    }
    let run = |name: &str, headers: &str| request_to(server.admin(), &format!("GET /commands/{name}"), headers, "").2;
    for name in ["dump", "watches", "watches_by_path"] {
        let [anonymous, ops] = ["", OPS].map(|headers| run(name, headers).to_string());
        assert_eq!((anonymous.contains("acme"), ops.contains("acme")), (false, true), "{name}");
        assert!(name == "dump" || anonymous.contains("/missing/deeper"), "{anonymous}");
    }
    eventually("the path in top", || {
        (0..20).for_each(|_| _ = client.call(&Request::GetData { path: Some("/closed/acme".into()), watch: false }));
        let [anonymous, ops] = ["", OPS].map(|headers| run("top", headers).to_string());
        assert!(!anonymous.contains("acme"), "{anonymous}");
        (anonymous.contains("/closed/*") && ops.contains("/closed/acme")).then_some(())
    });
    let refused = api(&server, "DELETE", "node?path=/closed&version=0&below=0", EVE, "");
    assert_eq!((refused.0, &refused.2["below"]), (403, &Value::Null));
}

#[test]
fn check_warns_of_an_open_admin_port() {
    let dir = TempDir::new("access-check");
    let file = dir.join("zoo.cfg");
    for (lines, warns) in [
        ("", false),
        ("admin.enableServer=true\n", true),
        ("admin.serverAddress=127.0.0.1\nenforce.auth.enabled=true\nenforce.auth.schemes=digest\n", true),
        ("admin.serverAddress=127.0.0.1\n", false),
        ("admin.enableServer=false\n", false),
    ] {
        std::fs::write(&file, format!("dataDir={}\nclientPort=2181\n{lines}", dir.display())).unwrap();
        let output = quorate().arg("check").arg(&file).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!((output.status.success(), text.contains("warning: the admin server")), (true, warns), "{text}");
        assert_eq!(text.contains("on other machines do not reach it"), lines.is_empty(), "{text}");
    }
}
