//! The notifications that `quorate serve` sends to a service manager. A build with the `mutants` feature refuses to
//! serve.
#![cfg(not(feature = "mutants"))]

use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use rustix::process::Signal;

use crate::support::{Process, TIMEOUT, TempDir, eventually, free_address, free_ports, quorate, wait_until};

/// A server process and its temporary directory.
struct Running {
    child: Process,
    dir: TempDir,
}

impl Running {
    fn start(name: &str, notify: &str, members: &str) -> Self {
        let dir = TempDir::new(name);
        fs::write(dir.join("myid"), "1").unwrap();
        let port = free_ports(1);
        let text = format!(
            "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{members}",
            dir.display()
        );
        fs::write(dir.join("zoo.cfg"), text).unwrap();
        let child = Process::logged(
            quorate().arg("serve").arg(dir.join("zoo.cfg")).env("NOTIFY_SOCKET", notify),
            dir.join("log"),
        );
        Self { child, dir }
    }
}

fn listen() -> TcpListener {
    TcpListener::bind(free_address()).unwrap()
}

fn port(listener: &TcpListener) -> u16 {
    listener.local_addr().unwrap().port()
}

/// Returns the lines of two servers whose quorum and election ports are these listeners.
fn silent_members(listeners: &[TcpListener; 2]) -> String {
    let [quorum, election] = listeners.each_ref().map(port);
    format!("server.2=127.0.0.1:{quorum}:{election}\nserver.3=127.0.0.1:{quorum}:{election}\n")
}

fn next(socket: &UnixDatagram) -> String {
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut buffer = [0; 200];
    let length = socket.recv(&mut buffer).unwrap();
    String::from_utf8(buffer[..length].to_vec()).unwrap()
}

#[test]
fn server_notifies_ready_and_stopping() {
    let dir = TempDir::new("notify");
    let path = dir.join("socket");
    let socket = UnixDatagram::bind(&path).unwrap();
    let mut server = Running::start("alone", path.to_str().unwrap(), "");
    assert_eq!(next(&socket), "READY=1\nSTATUS=standalone");
    // With its default action, this signal would kill the server, and systemd would not restart it.
    server.child.signal(Signal::HUP);
    server.child.signal(Signal::TERM);
    assert_eq!(next(&socket), "STOPPING=1\nSTATUS=shutting down");
    assert_eq!(server.child.wait().unwrap().code(), Some(0));
}

#[test]
fn a_stop_without_the_data_files_asks_for_time_and_ends_with_an_error() {
    let dir = TempDir::new("notify");
    let path = dir.join("socket");
    let socket = UnixDatagram::bind(&path).unwrap();
    let mut server = Running::start("removed", path.to_str().unwrap(), "");
    assert_eq!(next(&socket), "READY=1\nSTATUS=standalone");
    let log = |server: &Running| fs::read_to_string(server.dir.join("log")).unwrap();
    wait_until("the first snapshot", || log(&server).contains("Snapshotting: 0x0"));
    fs::rename(server.dir.join("version-2"), server.dir.join("aside")).unwrap();
    server.child.signal(Signal::TERM);
    while !next(&socket).starts_with("EXTEND_TIMEOUT_USEC=") {}
    assert_eq!(server.child.wait().unwrap().code(), Some(10));
    assert!(log(&server).contains("could not repair its data files"));
}

#[test]
fn ready_is_sent_again_until_it_is_accepted() {
    for is_missing in [false, true] {
        let dir = TempDir::new("notify");
        let path = dir.join("socket");
        let full = (!is_missing).then(|| UnixDatagram::bind(&path).unwrap());
        // One sender's buffer may be full before the receiver's queue is.
        let mut senders = Vec::new();
        while senders.last().is_none_or(|(_, accepted)| *accepted > 0) {
            let sender = UnixDatagram::unbound().unwrap();
            sender.set_nonblocking(true).unwrap();
            let accepted = (0..).take_while(|_: &usize| sender.send_to(b"other", &path).is_ok()).count();
            senders.push((sender, accepted));
        }
        let server = Running::start("refused", path.to_str().unwrap(), "");
        let log = || fs::read_to_string(server.dir.join("log")).unwrap();
        wait_until("the first attempt", || log().contains("cannot notify the service manager"));
        let socket = full.unwrap_or_else(|| UnixDatagram::bind(&path).unwrap());
        let own = std::iter::repeat_with(|| next(&socket)).find(|state| state != "other");
        assert_eq!(own.unwrap(), "READY=1\nSTATUS=standalone");
    }
}

#[test]
fn ready_waits_for_every_port() {
    let name = format!("quorate-notify-ports-{}", std::process::id());
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    let (silent, taken) = ([listen(), listen()], listen());
    let election = port(&taken);
    let members = format!(
        "initLimit=5\nsyncLimit=2\nelectionPortBindRetry=0\nserver.1=127.0.0.1:{}:{election}\n{}",
        free_ports(1),
        silent_members(&silent)
    );
    let _server = Running::start("ports", &format!("@{name}"), &members);
    // The server dials its peers once it has started looking for a leader.
    silent[1].set_nonblocking(true).unwrap();
    let _dialled = eventually("a connection to the election port", || silent[1].accept().ok());
    drop(taken);
    assert_eq!(next(&socket), "READY=1\nSTATUS=looking");
    TcpStream::connect((Ipv4Addr::LOCALHOST, election)).expect("the election port is open at READY");
}

#[test]
fn a_member_without_a_quorum_is_ready() {
    let name = format!("quorate-notify-{}", std::process::id());
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    // The other two members accept connections but never respond.
    let (silent, own) = ([listen(), listen()], [free_ports(1), free_ports(1)]);
    let members =
        format!("initLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:{}:{}\n{}", own[0], own[1], silent_members(&silent));
    let _server = Running::start("member", &format!("@{name}"), &members);
    assert_eq!(next(&socket), "READY=1\nSTATUS=looking");
}
