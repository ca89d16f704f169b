//! What operators of ZooKeeper do to a server: they send it signals, and put snapshots into its directory. A build with
//! the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

use std::fs;
use std::net::SocketAddr;

use quorate_core::ids::Zxid;
use quorate_core::jute::Put as _;
use quorate_core::wire::records::StatPersisted;
use quorate_core::wire::snapshot::FileEncoder;
use rustix::process::Signal;

use crate::support::{Process, TempDir, free_address, quorate, run_quorate, server_mode, wait_until};

/// A standalone server with a `myid` file, as packages and images set one up.
struct Standalone {
    dir: TempDir,
    address: SocketAddr,
}

impl Standalone {
    fn new() -> Self {
        let (dir, address) = (TempDir::new("habits"), free_address());
        let (data, port) = (dir.display(), address.port());
        let text =
            format!("dataDir={data}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n");
        fs::write(dir.join("zoo.cfg"), text).unwrap();
        fs::write(dir.join("myid"), "1\n").unwrap();
        fs::create_dir(dir.join("version-2")).unwrap();
        Self { dir, address }
    }

    fn start(&self) -> Process {
        let mut server = Process::logged(quorate().arg("serve").arg(self.dir.join("zoo.cfg")), self.dir.join("log"));
        wait_until("the server to serve", || {
            assert!(server.try_wait().unwrap().is_none(), "{}", self.log());
            server_mode(self.address).is_some()
        });
        server
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.join("log")).unwrap()
    }

    fn succeeds(&self, command: &str, path: &str) -> bool {
        run_quorate(&["cli", "--server", &self.address.to_string(), command, path]).status.success()
    }
}

#[test]
fn only_the_signals_that_stop_zookeeper_stop_the_server() {
    let standalone = Standalone::new();
    let mut server = standalone.start();
    for (signal, line) in [
        (Signal::HUP, "SIGHUP: ignored"),
        (Signal::USR1, "SIGUSR1: ignored"),
        (Signal::USR2, "SIGUSR2: ignored"),
        (Signal::XFSZ, ""),
        (Signal::PIPE, ""),
        (Signal::QUIT, "SIGQUIT: role standalone, serving"),
    ] {
        server.signal(signal);
        wait_until(line, || standalone.log().contains(line));
    }
    assert!(standalone.log().contains("SIGQUIT: thread"));
    server.signal(Signal::TERM);
    assert_eq!(server.wait().unwrap().code(), Some(0));
}

#[test]
fn downloaded_snapshot_is_served_past_the_end_of_its_epoch() {
    let mut body = Vec::new();
    // No sessions and no ACLs.
    body.put_i64(0);
    for path in ["", "/restored"] {
        body.put_string(path);
        body.put_buffer(None);
        body.put_i64(-1);
        StatPersisted::default().encode(&mut body);
    }
    body.put_string("/");
    let (mut encoder, header) = FileEncoder::new();
    encoder.body(&body);
    let snapshot = [&header[..], &body, &encoder.finish(Zxid::new(0, u32::MAX - 1), None)].concat();
    let standalone = Standalone::new();
    fs::write(standalone.dir.join("version-2/snapshot.0"), snapshot).unwrap();
    let mut server = standalone.start();
    assert!(standalone.succeeds("create", "/restored/later"));
    server.kill_and_wait();
    assert!(standalone.dir.join("version-2/snapshot.fffffffe").exists());
    let _server = standalone.start();
    assert!(standalone.succeeds("stat", "/restored/later"));
}
