//! Tests of the admin client against a server that sends prepared bytes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;

use super::*;

const CHUNKED: &str = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\n";

/// Serves one request. `respond` gets its head and the connection.
fn mock(respond: impl FnOnce(String, &mut TcpStream) + Send + 'static) -> AdminClient {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = AdminClient::parse(&listener.local_addr().unwrap().to_string(), Transport::Plain).unwrap();
    thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        stream.set_nodelay(true).unwrap();
        let lines = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let head = lines.map(|line| line + "\n").collect();
        respond(head, &mut stream);
    });
    client.with_timeout(Duration::from_secs(60))
}

fn closing_after(response: &str) -> AdminClient {
    let response = response.to_owned();
    mock(move |_, stream| _ = stream.write_all(response.as_bytes()))
}

/// Sends the bytes one at a time, and keeps the connection open until the client closes it.
fn silent_after(response: &str) -> AdminClient {
    let response = response.to_owned();
    mock(move |_, stream| {
        response.bytes().for_each(|byte| _ = stream.write_all(&[byte]));
        let _ = stream.read(&mut [0]);
    })
}

fn failure(client: &AdminClient) -> AdminError {
    client.get::<Value>("ruok").unwrap_err()
}

#[test]
fn every_framing_of_a_body_is_decoded() {
    for client in [
        silent_after(&format!("{CHUNKED}3;x=y\r\n{{\"a\r\n4\r\n\":1}}\r\n0\r\nTrailer: t\r\n\r\n")),
        silent_after("HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n{\"a\":1}"),
        closing_after("HTTP/1.0 200 OK\r\n\r\n{\"a\":1}"),
    ] {
        assert_eq!(client.get::<Value>("ruok").unwrap()["a"], 1);
    }
}

#[test]
fn a_request_has_its_path_host_and_credentials() {
    let (sender, heads) = mpsc::channel();
    let client = mock(move |head, _| sender.send(head).unwrap()).with_login(Some("bob:sécret"));
    assert!(client.send(Method::POST, "resolve?keep=1").is_err());
    let expected = format!(
        "POST /commands/resolve?keep=1 HTTP/1.1\nHost: {}\nConnection: close\nSec-Quorate: 1\nContent-Length: 0\n\
         Authorization: digest bob:sécret\n",
        client.address
    );
    assert_eq!(heads.try_recv().unwrap(), expected);
    assert!(failure(&client.with_login(Some("a:b\r\nX: y"))).why.contains("not allowed"));
}

#[test]
fn addresses_get_defaults_or_are_refused() {
    let parse = |text| AdminClient::parse(text, Transport::Plain).ok().map(|it| it.address + &it.path);
    for (text, expected) in [
        ("zk1", "zk1:8080/commands"),
        (" http://zk1:9/a//b/ ", "zk1:9/a/b"),
        ("[::1]", "[::1]:8080/commands"),
        ("[::1]:9/", "[::1]:9"),
    ] {
        assert_eq!(parse(text).as_deref(), Some(expected));
    }
    for text in ["", ":9", "zk1:", "zk1:65536", "https://zk1:9", "z k:9", "zk1:9/a\nb"] {
        assert_eq!(parse(text), None, "{text:?}");
    }
}

#[test]
fn errors_have_a_cause_and_name_the_way_out() {
    let page = |status: &str, body: &str| format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let error = |status, why: &str| page(status, &format!(r#"{{"error": "{why}"}}"#));
    for (response, cause, words) in [
        (error("200 OK", "Unknown command: ruok"), Cause::UnknownCommand, "ruok"),
        (error("200 OK", "This ZooKeeper instance is not currently serving requests"), Cause::NotServing, "serving"),
        (error("401 Unauthorized", "log in"), Cause::Unauthorized, "log in"),
        (error("403 Forbidden", "Not authorized"), Cause::Unauthorized, "Not authorized"),
        (error("403 Forbidden", "host name"), Cause::Rejected, "host name"),
        (error("410 Gone", "purged"), Cause::Gone, "purged"),
        (error("429 Too Many Requests", "later"), Cause::RateLimited, "later"),
        (error("500 Internal Server Error", "rate limit"), Cause::Other, "rate limit"),
        (page("400 Bad Request", "this port requires TLS: use https://"), Cause::NeedsTls, "--tls"),
        (page("502 Bad Gateway", "<html>"), Cause::Foreign, "(502 Bad Gateway); a proxy"),
        (page("503 Service Unavailable", "{}"), Cause::Foreign, "a proxy"),
        (page("404 Not Found", ""), Cause::Foreign, "HOST:PORT/PATH"),
        (page("301 Moved\r\nLocation: /new", ""), Cause::Foreign, "redirects to /new"),
        ("SSH-2.0-OpenSSH\r\n".to_owned(), Cause::Foreign, "not HTTP"),
        (format!("HTTP/1.1 200 OK\r\nX: {}\r\n\r\n{{}}", "x".repeat(1 << 20)), Cause::Foreign, "not HTTP"),
        (String::new(), Cause::Foreign, "--tls"),
        (format!("{CHUNKED}2\r\n{{}}\r\n"), Cause::Other, "closed the connection"),
        (format!("{CHUNKED}zz\r\n"), Cause::Other, "chunk"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{}".to_owned(), Cause::Other, "closed the connection"),
    ] {
        let error = failure(&closing_after(&response));
        assert!(error.cause == cause && error.why.contains(words), "{response:.200}: {error:?}");
    }
}

#[test]
fn a_stalled_or_trickling_response_times_out() {
    let trickle = mock(|_, stream| {
        let _ = stream.write_all(CHUNKED.as_bytes());
        while stream.write_all(b"1\r\n \r\n").is_ok() {
            thread::sleep(Duration::from_millis(5));
        }
    });
    for client in [silent_after(""), silent_after("HTTP/1.1 200"), silent_after(CHUNKED), trickle] {
        assert_eq!(failure(&client.with_timeout(Duration::from_millis(100))).cause, Cause::Silent);
    }
}

#[test]
fn only_a_stream_may_exceed_the_size_limit() {
    let endless = || {
        mock(|_, stream| {
            let _ = stream.write_all(CHUNKED.as_bytes());
            while stream.write_all(format!("10000\r\n{}\r\n", " ".repeat(0x10000)).as_bytes()).is_ok() {}
        })
    };
    assert!(failure(&endless()).why.contains("larger than the limit"));
    let mut stream = endless().stream("changes", "text/plain").unwrap().take(2 * RESPONSE_MAX);
    assert_eq!(io::copy(&mut stream, &mut io::sink()).unwrap(), 2 * RESPONSE_MAX);
}

#[test]
fn a_stream_yields_each_chunk_at_once_and_reports_truncation() {
    let (proceed, gate) = mpsc::channel();
    let client = mock(move |_, stream| {
        stream.write_all(format!("{CHUNKED}2\r\nab\r\n1\r\nc\r\n").as_bytes()).unwrap();
        gate.recv().unwrap();
    });
    let (mut stream, mut bytes) = (client.stream("changes", "text/plain").unwrap(), [0; 3]);
    stream.read_exact(&mut bytes).unwrap();
    assert_eq!(&bytes, b"abc");
    proceed.send(()).unwrap();
    assert_eq!(stream.read(&mut bytes).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}
