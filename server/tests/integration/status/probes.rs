//! The health probes wait neither for a long query nor for a free connection (docs/http.md#health-and-readiness).

use std::fs;
use std::io::Read as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, mpsc};
use std::thread;

use quorate_config::{Environment, data_dir, load};
use quorate_core::event::AdminCommand;
use quorate_daemon::host::ServerHost;
use quorate_daemon::http;
use quorate_net::disk::DataDirs;
use quorate_net::{Driver, Limits, Ports, Settings};
use quorate_recording::Recorded;

use crate::http::process::{Server, get, status};
use crate::support::{TIMEOUT, TempDir, eventually, free_address, send, wait_until};

#[test]
fn probes_are_answered_while_a_query_runs() {
    let (dir, admin) = (TempDir::new("probes"), free_address());
    let (file, port) = (dir.join("zoo.cfg"), admin.port());
    let text =
        format!("dataDir={}\nclientPort=1\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n", dir.file("data"));
    fs::write(&file, text).unwrap();
    let config = Arc::new(load(&file, &Environment::default()).unwrap());
    let _lock = data_dir::prepare(&config).unwrap();
    let (listeners, queries) = http::open(&config).unwrap();
    let (base, files) = (dir.join("data"), dir.join("data/version-2"));
    let dirs = DataDirs { data: files.clone(), log: files, side: base.join("quorate"), base };
    // The event loop opens no client port.
    let settings = Settings { ports: Ports::default(), dirs, limits: Limits::default() };
    let host = ServerHost::new(Arc::clone(&config), None).answering(queries);
    let driver = Driver::new(|now| Recorded::new(config.peer.clone(), now, None), host, settings).unwrap();
    let remote = driver.remote();
    let mut lister = listeners.query_client(remote.clone());
    let ports = Arc::new(http::BoundPorts::default());
    ports.add(1);
    let _http = listeners.answer(config, remote.clone(), None, ports).unwrap();
    let server = thread::spawn(move || driver.run());
    wait_until("the server to be ready", || get(admin, "/commands/ready").0 == 200);

    let ((started, has_started), (finish, may_finish)) = (mpsc::channel(), mpsc::channel::<()>());
    let listing = thread::spawn(move || {
        lister.ask(move |_| {
            started.send(()).unwrap();
            let _ = may_finish.recv();
        })
    });
    has_started.recv_timeout(TIMEOUT).unwrap();
    for probe in ["health", "ready", "ruok", "is_read_only"] {
        let (status, body) = get(admin, &format!("/commands/{probe}"));
        assert!(status == 200 && body.contains("\"error\" : null"), "{probe}: {body}");
    }
    drop(finish);
    let _ = listing.join().unwrap();
    remote.send(AdminCommand::Shutdown);
    let _ = server.join().unwrap();
}

/// Sends a request and returns the response's status, with the connection still open.
fn open(admin: SocketAddr, path: &str, headers: &str) -> (u16, TcpStream) {
    let mut stream = send(admin, format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n"));
    let mut head = [0; 12];
    stream.read_exact(&mut head).unwrap();
    (status(&String::from_utf8_lossy(&head)), stream)
}

fn await_checks(server: &Server) {
    for check in ["health", "ready", "may_stop", "condition"] {
        wait_until(check, || server.command(check).0 == 200);
    }
}

#[test]
fn unfinished_requests_do_not_block_the_checks() {
    let (_dir, server) = Server::in_new_dir("unfinished", "");
    let unfinished = |_| open(server.admin(), "/commands/condition", "Content-Length: 9\r\n");
    let _held: Vec<_> = (0..64).map(unfinished).collect();
    await_checks(&server);
}

#[test]
fn reserved_connections_keep_the_checks_available_beside_streams() {
    let (_dir, server) = Server::in_new_dir("reserved", crate::http::process::LOCAL_ADMINISTRATOR);
    let admin = server.admin();
    let (_, changes) = eventually("a zxid", || Some(server.command("changes")).filter(|(status, _)| *status == 200));
    let after = changes["zxid"].as_str().unwrap();
    let feeds = ["changes", "transactions"].map(|name| format!("/commands/{name}?after={after}"));
    let paths = [("/console/api/live", 64), (&*feeds[0], 16), (&*feeds[1], 4)];
    let stream = |path| {
        eventually(path, || Some(open(admin, path, "Authorization: ip\r\n")).filter(|(status, _)| *status == 200))
    };
    let mut held: Vec<_> =
        paths.into_iter().flat_map(|(path, count)| std::iter::repeat_n(path, count)).map(stream).collect();
    // A stream ends if the server stalls, so further ones are opened until one is refused.
    wait_until("a refusal", || {
        held.push(open(admin, &feeds[1], "Authorization: ip\r\n"));
        server.command("dirs").1["error"].as_str().is_some_and(|error| error.contains("too many HTTP requests"))
    });
    await_checks(&server);
    drop(held);
    wait_until("the connections to be free again", || server.command("dirs").0 == 200);
}
