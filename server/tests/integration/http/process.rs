//! Server processes on the loopback interface, with minimal HTTP and ZooKeeper clients.

use std::fs;
use std::io::{self, Read as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::{ConnectResponse, Request};
use serde_json::Value;

pub(crate) use crate::support::requests::create_request;
use crate::support::requests::{connect_request, read_frame, read_reply, write_request};
use crate::support::{LONG_SESSION_MS, Process, TempDir, eventually, free_ports, quorate, send};

/// The configuration line that makes every caller from 127.0.0.1 an administrator.
pub(crate) const LOCAL_ADMINISTRATOR: &str = "quorate.administrator=ip:127.0.0.1\n";

/// A server process that is killed on drop.
pub(crate) struct Server {
    pub(crate) child: Process,
    log: PathBuf,
    pub(crate) client: SocketAddr,
}

impl Server {
    /// Starts server `id` with these configuration lines and this client port. The HTTP ports are chosen by the kernel.
    pub(crate) fn start(dir: &Path, id: u16, port: u16, lines: &str) -> Self {
        Self::with_config(dir, id, port, &format!("clientPort={port}\nclientPortAddress=127.0.0.1\n{lines}"))
    }

    /// Starts a standalone server on a free port, and waits until it is ready.
    pub(crate) fn ready(dir: &Path, id: u16, lines: &str) -> Self {
        let server = Self::start(dir, id, free_ports(1), lines);
        server.await_ready(200);
        server
    }

    /// Like `ready`, in a new directory. Bind the two in this order, so that the server is dropped first.
    pub(crate) fn in_new_dir(label: &str, lines: &str) -> (TempDir, Self) {
        let dir = TempDir::new(label);
        let server = Self::ready(&dir, 1, lines);
        (dir, server)
    }

    /// Like `start`, but with only the client ports that `lines` configures.
    pub(crate) fn with_config(dir: &Path, id: u16, port: u16, lines: &str) -> Self {
        let data = dir.join(format!("data{id}"));
        fs::create_dir_all(&data).unwrap();
        fs::write(data.join("myid"), id.to_string()).unwrap();
        Self::with_options(dir, id, port, lines, &[])
    }

    /// Like `with_config`, but without `myid`, and with these options of `quorate serve`.
    pub(crate) fn with_options(dir: &Path, id: u16, port: u16, lines: &str, options: &[&str]) -> Self {
        let data = dir.join(format!("data{id}"));
        let text = format!(
            "dataDir={}\ntickTime=500\nmaxSessionTimeout={LONG_SESSION_MS}\nadmin.serverAddress=127.0.0.1\n\
             admin.serverPort=0\nmetricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort=0\n{lines}",
            data.display()
        );
        let (config, log) = (dir.join(format!("zoo{id}.cfg")), dir.join(format!("log{id}")));
        fs::write(&config, text).unwrap();
        let child = Process::logged(quorate().arg("serve").arg(&config).args(options), &log);
        Self { child, log, client: SocketAddr::from(([127, 0, 0, 1], port)) }
    }

    /// Waits for the log to contain a port number between `before` and `after`, and returns its address.
    fn port(&self, before: &str, after: &str) -> SocketAddr {
        let port = eventually(before, || {
            let log = self.log();
            log.split_once(before)?.1.split_once(after)?.0.parse::<u16>().ok()
        });
        SocketAddr::from(([127, 0, 0, 1], port))
    }
    /// What the server has logged so far.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }
    pub(crate) fn admin(&self) -> SocketAddr {
        self.port("Started AdminServer on address 127.0.0.1, port ", " and command URL /commands")
    }
    pub(crate) fn metrics(&self) -> SocketAddr {
        self.port("serving Prometheus metrics at 127.0.0.1:", "/metrics")
    }
    /// Runs an admin command. Returns the status and the body.
    pub(crate) fn command(&self, name: &str) -> (u16, Value) {
        let (status, body) = get(self.admin(), &format!("/commands/{name}"));
        (status, serde_json::from_str(&body).unwrap_or_else(|e| panic!("{name}: {e}\n{body}")))
    }
    /// Waits until `/commands/ready` has this status.
    pub(crate) fn await_ready(&self, status: u16) -> Value {
        let what = format!("/commands/ready to return {status}");
        eventually(&what, || Some(self.command("ready")).filter(|(s, _)| *s == status)).1
    }
}

/// Sends the bytes and reads until the server closes the connection.
pub(crate) fn exchange(address: SocketAddr, bytes: &[u8]) -> String {
    io::read_to_string(send(address, bytes)).unwrap()
}

pub(crate) fn status(response: &str) -> u16 {
    let status = response.strip_prefix("HTTP/1.").and_then(|rest| rest.get(2..5)?.parse().ok());
    status.unwrap_or_else(|| panic!("{response:?}"))
}

/// Sends a GET with these headers. Returns the response's status, head and body.
pub(crate) fn fetch(address: SocketAddr, path: &str, headers: &str) -> (u16, String, Vec<u8>) {
    let mut stream = send(address, format!("GET {path} HTTP/1.1\r\nHost: x\r\n{headers}Connection: close\r\n\r\n"));
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let end = response.windows(4).position(|w| w == b"\r\n\r\n").unwrap() + 4;
    let body = response.split_off(end);
    let head = String::from_utf8(response).unwrap();
    assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{head}");
    (status(&head), head, body)
}

pub(crate) fn get(address: SocketAddr, path: &str) -> (u16, String) {
    let (status, _, body) = fetch(address, path, "");
    (status, String::from_utf8(body).unwrap())
}

/// A minimal ZooKeeper client with an open session.
pub(crate) struct Client {
    pub(crate) stream: TcpStream,
    xid: i32,
}

impl Client {
    pub(crate) fn connect(server: SocketAddr) -> Self {
        Self::open(server, false).expect("a session").0
    }

    /// Opens a session. Returns `None` if the server closes the connection instead of responding.
    pub(crate) fn open(server: SocketAddr, accepts_read_only: bool) -> Option<(Self, ConnectResponse)> {
        let mut stream = send(server, connect_request(LONG_SESSION_MS, accepts_read_only));
        let response = ConnectResponse::decode(&read_frame(&mut stream).ok()?).unwrap();
        Some((Self { stream, xid: 0 }, response))
    }
    /// Sends a request without waiting for its reply.
    pub(crate) fn send(&mut self, request: &Request<'_>) {
        self.xid += 1;
        write_request(&mut self.stream, self.xid, request).unwrap();
    }
    /// Sends a request that must succeed, and returns the reply body.
    pub(crate) fn call(&mut self, request: &Request<'_>) -> Vec<u8> {
        let (err, body) = self.try_call(request);
        assert_eq!(err, ErrorCode::Ok, "{request:?}");
        body
    }
    /// Sends a request, and returns the reply's error code and body.
    pub(crate) fn try_call(&mut self, request: &Request<'_>) -> (ErrorCode, Vec<u8>) {
        self.send(request);
        let (xid, err, body) = read_reply(&mut self.stream).unwrap();
        assert_eq!(xid, self.xid, "{request:?}");
        (err, body)
    }
    pub(crate) fn create(&mut self, path: &str, data: &[u8], flags: i32) {
        self.call(&create_request(path, data, flags));
    }
    /// Closes the session.
    pub(crate) fn close(mut self) {
        self.call(&Request::CloseSession);
    }
    /// Creates an ephemeral znode and sets a watch on it.
    pub(crate) fn create_and_watch(&mut self, path: &str) {
        self.create(path, b"x", 1);
        self.call(&Request::GetData { path: Some(path.into()), watch: true });
    }
}
