//! HTTP as RFC 9110 and 9112 define it, directly and behind a reverse proxy.

use std::io::{Read, Write as _};
use std::net::Shutdown;

use crate::http::console::{OPS, OPS_ADMINISTERS, api, request_to};
use crate::http::process::{Client, Server, exchange, status};
use crate::support::{eventually, send};

const HOST: &str = "Host: localhost\r\n";

/// Reads until `text` has arrived, and returns everything read.
pub(crate) fn read_until(stream: &mut impl Read, text: &str) -> String {
    let (mut seen, mut chunk) = (String::new(), [0; 4096]);
    while !seen.contains(text) {
        let count = stream.read(&mut chunk).unwrap();
        assert!(count > 0, "closed before {text:?}: {seen}");
        seen += &String::from_utf8_lossy(&chunk[..count]);
    }
    seen
}

#[test]
fn one_server_answers_every_route() {
    let (_dir, server) = Server::in_new_dir("protocol", OPS_ADMINISTERS);
    let admin = server.admin();

    let paths = ["/commands/may_stop", "/commands/ready", "/console/", "/commands/%72uok", "http://localhost/console/"];
    let requests: String = paths.iter().map(|path| format!("GET {path} HTTP/1.1\r\n{HOST}\r\n")).collect();
    let last = format!("HEAD /commands/condition HTTP/1.1\r\n{HOST}Connection: TE, close\r\n\r\n");
    let all = exchange(admin, (requests + &last).as_bytes());
    assert_eq!((all.matches("HTTP/1.1 200 OK\r\n").count(), all.matches("\r\nDate: ").count()), (6, 6), "{all}");
    assert!(all.ends_with("\r\n\r\n") && !all.contains("Unknown command"), "{all}");

    let cookie = format!("Cookie: a={}\r\n", "x".repeat(20_000));
    for (line, headers, want, header) in [
        ("GET /", "", 302, "Location: console/"),
        ("GET /console", "", 308, "Location: console/"),
        ("POST /commands/may_stop", "", 405, "Allow: GET, HEAD"),
        ("HEAD /commands/restore", "", 405, "Allow: POST"),
        ("POST /console/", "", 405, "Allow: GET, HEAD"),
        ("DELETE /console/api/value", "", 405, "Allow: GET, HEAD, PUT"),
        ("GET /commands/snapshot", "", 401, "WWW-Authenticate: "),
        ("HEAD /commands/snapshot", "Authorization: Digest ops:secret\r\n", 200, "\r\nlast_zxid: 0x"),
        ("GET /console/api/about", "Authorization: Basic YTpi\r\n", 200, "application/json"),
        ("GET /console/", &cookie, 200, "text/html"),
        ("GET /console/", "Host: other\r\n", 400, "text/plain"),
    ] {
        let (status, head, _) = request_to(admin, line, &format!("{HOST}{headers}"), "");
        assert!(status == want && head.contains(header), "{line}: {head}");
    }

    // A client that closes its sending side still gets the response.
    let mut stream = send(admin, b"GET /commands/ruok HTTP/1.0\r\n\r\n");
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(status(&read_until(&mut stream, "ruok")), 200);
}

#[test]
fn bodies_may_be_chunked_and_are_bounded() {
    let (_dir, server) = Server::in_new_dir("bodies", "jute.maxbuffer=4096\n");
    Client::connect(server.client).create("/a", b"old", 0);
    let put = format!("PUT /console/api/value?path=/a&version=0 HTTP/1.1\r\n{HOST}{OPS}");
    let mut stream = send(server.admin(), format!("{put}Expect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n"));
    assert_eq!(status(&read_until(&mut stream, "\r\n\r\n")), 100);
    stream.write_all(b"1\r\nn\r\n2\r\new\r\n0\r\n\r\n").unwrap();
    assert_eq!(status(&read_until(&mut stream, "}")), 200);
    assert_eq!(api(&server, "GET", "value?path=/a", "", "").2, "new");

    let chunks = format!("Transfer-Encoding: chunked\r\n\r\n{}", format!("400\r\n{:1024}\r\n", "").repeat(5));
    for rest in [&*chunks, "Content-Length: 4097\r\n\r\n"] {
        assert_eq!(status(&exchange(server.admin(), format!("{put}{rest}").as_bytes())), 413);
    }
    // A truncated body changes nothing.
    let mut stream =
        send(server.admin(), format!("{}Content-Length: 9\r\n\r\npart", put.replace("version=0", "version=1")));
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(status(&read_until(&mut stream, "}")), 400);
    assert_eq!(api(&server, "GET", "value?path=/a", "", "").2, "new");
}

#[test]
fn idle_and_departed_clients_hold_nothing() {
    let (_dir, server) = Server::in_new_dir("idle", "admin.idleTimeout=1000\n");
    let open = |bytes: &str| send(server.admin(), bytes);
    let mut live = open(&format!("GET /console/api/live?path=/ HTTP/1.1\r\n{HOST}\r\n"));
    read_until(&mut live, "event: ensemble");
    for mut stream in ["", "GET /comm", "GET /commands HTTP/1.1\r\n", "GET /commands HTTP/1.1\r\n\r\n"].map(open) {
        stream.read_to_end(&mut Vec::new()).expect("the server closes an idle connection");
    }
    // An event stream is not idle, and its session ends with it.
    Client::connect(server.client).create("/later", b"", 0);
    read_until(&mut live, "/later");
    drop(live);
    eventually("the end of the watch", || (server.command("mntr").1["watch_count"] == 0).then_some(()));
}
