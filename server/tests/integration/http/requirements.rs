//! Tries every command, console route and word as every kind of caller, against the table in
//! docs/http.md#access-control.

use std::collections::BTreeMap;
use std::io::Read as _;

use quorate_core::wire::client::Request;
use quorate_core::wire::records::{Acl, Id, perm};

use crate::http::console::{OPS, OPS_ADMINISTERS};
use crate::http::process::{Client, Server, exchange, get, status};
use crate::support::requests::set_acl;
use crate::support::send;

/// The password is `secret`.
const SUPER_DIGEST: &str = "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n";
const SUPER: &str = "Authorization: digest super:secret\r\n";
const GUEST: &str = "Authorization: digest eve:x\r\n";
const LEVELS: [&str; 8] = ["probe", "metrics", "status", "paths", "change", "administrator", "super user", "word"];

/// Returns the level of each name in the manual's table, by whether it is a word.
fn table() -> BTreeMap<(bool, String), usize> {
    let page = include_str!("../../../../docs/http.md");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| **")?.split_once("** |"));
    let named = |(level, rest): (&str, &'static str)| {
        let level = LEVELS.iter().position(|known| *known == level).unwrap();
        rest.split_once('|')
            .unwrap()
            .1
            .split('`')
            .skip(1)
            .step_by(2)
            .map(move |name| ((LEVELS[level] == "word", name.to_owned()), level))
    };
    rows.flat_map(named).collect()
}

fn level(name: &str) -> usize {
    LEVELS.iter().position(|known| *known == name).unwrap()
}

/// Returns whether the server refuses the request for who sends it.
fn refuses(server: &Server, line: &str, headers: &str) -> bool {
    let host = if headers.contains("Host:") { "" } else { "Host: localhost\r\n" };
    let body = match line.split('?').next() {
        Some("PUT /console/api/acl") => r#"[{"scheme":"world","id":"anyone","may":"cdrwa"}]"#,
        Some("POST /console/api/import") => r#"{"quorate_export":1,"path":"/a","znodes":[{"path":""}]}"#,
        _ => "",
    };
    let length = body.len();
    let request =
        format!("{line} HTTP/1.1\r\n{host}{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}");
    // Streams do not end, so only the status is read.
    let mut head = [0; 15];
    send(server.admin(), request.as_bytes()).read_exact(&mut head).unwrap();
    match status(&String::from_utf8_lossy(&head)) {
        405 => refuses(server, &line.replace("GET", "POST"), headers),
        code => matches!(code, 401 | 403),
    }
}

#[test]
fn every_route_has_the_requirement_that_the_manual_gives_it() {
    let lines = format!("{SUPER_DIGEST}{OPS_ADMINISTERS}admin.rateLimiterIntervalInMS=0\n");
    let (_dir, open) = Server::in_new_dir("requirements-open", &lines);
    let enforced = format!("{lines}enforce.auth.enabled=true\nenforce.auth.schemes=digest\n");
    let (_dir, enforcing) = Server::in_new_dir("requirements-enforced", &enforced);
    Client::connect(open.client).create("/a", b"", 0);

    let links = get(open.admin(), "/commands").1;
    let commands = links.lines().filter_map(|line| line.split_once('>')?.1.strip_suffix("</a>"));
    let commands = commands.map(|name| (name.to_owned(), format!("GET /commands/{name}")));
    // A login has no requirement of its own, because it only turns a password into a token.
    let routes = quorate_console::api_routes().filter(|(_, name)| !["login", "about"].contains(name));
    let parameters = "path=/a&id=0x1&server=1&version=9&aversion=9&zxid=1&below=0&q=a&at=1";
    let routes = routes.map(|(method, name)| {
        let parameters = if method == "GET" { parameters.replace("&version=9", "") } else { parameters.to_owned() };
        (format!("{method} {name}"), format!("{method} /console/api/{name}?{parameters}"))
    });
    let (mut table, mut wrong) = (table(), Vec::new());
    for (name, line) in commands.chain(routes) {
        let Some(need) = table.remove(&(false, name.clone())) else {
            wrong.push(format!("{name} is not in the table"));
            continue;
        };
        let writes_znodes = need == level("change") && name.contains(' ');
        for (caller, server, headers, refused_from) in [
            ("a page of another site", &open, "Origin: http://other.example\r\n", "probe"),
            ("a rebound name", &open, "Host: other.example\r\n", "status"),
            ("anonymous, where logins are enforced", &enforcing, "", "paths"),
            ("anonymous", &open, "", if writes_znodes { "change" } else { "administrator" }),
            ("a guest", &open, GUEST, "administrator"),
            ("an administrator", &open, OPS, "super user"),
            ("the super user", &open, SUPER, "word"),
        ] {
            if refuses(server, &line, headers) != (need >= level(refused_from)) {
                wrong.push(format!("{name} ({}) for {caller}", LEVELS[need]));
            }
        }
    }
    assert_eq!(wrong, Vec::<String>::new());

    // What is left are the words, which carry no credentials.
    let (_dir, plain) = Server::in_new_dir("requirements-words", "4lw.commands.whitelist=\n");
    for ((_, word), need) in table {
        let is_served = !exchange(plain.client, word.as_bytes()).contains("not in the whitelist");
        assert_eq!((LEVELS[need], is_served), ("word", word == "srvr"), "{word}");
    }
}

#[test]
fn words_list_only_what_a_client_without_credentials_could() {
    let (_dir, server) = Server::in_new_dir("requirements-paths", "4lw.commands.whitelist=*\n");
    let mut client = Client::connect(server.client);
    client.create("/closed", b"", 0);
    for path in ["/closed/acme", "/open"] {
        client.create(path, b"", 1);
        client.call(&Request::Exists { path: Some(path.into()), watch: true });
    }
    client.call(&set_acl("/closed", vec![Acl { perms: perm::ALL, id: Id::new("digest", "ops:hash").into_owned() }]));
    for word in ["dump", "wchc", "wchp"] {
        let shown = exchange(server.client, word.as_bytes());
        assert!(shown.contains("/open") && !shown.contains("acme"), "{word}: {shown}");
    }
}
