//! Starts `quorate dev` and `quorate serve` as processes, and checks their output and shutdown. A build with the
//! `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

mod faults;
mod members;
mod running;
mod runs;
mod search;

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::support::{
    Process, TempDir, eventually, four_letter_word, free_ports, localhost, quorate, run_quorate, server_mode,
    wait_until,
};

/// The time allowed for shutdown: twice the documented 5 s, to allow for a loaded machine.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of ports to reserve for `quorate dev`, which puts its other ports right after the client ports.
const DEV_PORTS: u16 = 32;

/// Sends the signal and checks that the process exits successfully and in time.
fn stop(process: &mut Process, signal: Signal) {
    let started = Instant::now();
    process.signal(signal);
    assert_eq!(process.wait().unwrap().code(), Some(0));
    assert!(started.elapsed() < SHUTDOWN_TIMEOUT, "{:?}", started.elapsed());
}

#[test]
fn dev_runs_and_controls_an_ensemble() {
    let dir = TempDir::new("dev-process");
    let first = free_ports(DEV_PORTS);
    let mut running = Process::spawn(
        quorate()
            .args(["dev", "--dir", dir.to_str().unwrap(), "--client-port", &first.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit()),
    );
    let mut banner = BufReader::new(running.stdout.take().unwrap()).lines();
    let connect = format!("127.0.0.1:{first},127.0.0.1:{},127.0.0.1:{}", first + 1, first + 2);
    assert!(banner.any(|line| line.unwrap().trim() == connect));
    // The banner appears once there is a leader; the last follower may need a little longer.
    wait_until("a leader and two followers", || {
        let mut modes: Vec<String> = (0..3).filter_map(|i| server_mode(localhost(first + i))).collect();
        modes.sort();
        modes == ["follower", "follower", "leader"]
    });
    let in_sync = "3/3 voters in sync; tolerates 1 failure";
    wait_until(in_sync, || {
        String::from_utf8_lossy(&run_quorate(&["members", "--server", &connect]).stdout).contains(in_sync)
    });
    // Stop and restart members.
    let mut stdin = running.stdin.take().unwrap();
    let serves = |port| server_mode(localhost(port)).is_some();
    // Kill and restart server 1 with separate `quorate dev` commands, as from another terminal.
    let control = |line: &[&str]| {
        let dir = ["--dir", dir.to_str().unwrap()];
        let output = quorate().arg("dev").args(dir).args(line).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(control(&["kill", "1"]), (Some(0), "killed server 1; `start 1` restarts it\n".to_owned()));
    wait_until("server 1 to be gone", || TcpStream::connect((Ipv4Addr::LOCALHOST, first)).is_err());
    wait_until("the others to serve", || serves(first + 1) && serves(first + 2));
    assert_eq!(control(&["start", "1"]).0, Some(0));
    wait_until("server 1 to be back", || serves(first));
    assert_eq!(control(&["start", "1"]), (Some(1), "there is no server 1 to start\n".to_owned()));
    // A server that is partitioned from the others stops serving.
    assert_eq!(control(&["cut", "3", "4"]).0, Some(1));
    assert_eq!((control(&["cut", "1", "3"]).0, control(&["cut", "2", "3"]).0), (Some(0), Some(0)));
    wait_until("server 3 to stop serving", || !serves(first + 2));
    wait_until("the others to serve", || serves(first) && serves(first + 1));
    assert_eq!(control(&["heal"]).0, Some(0));
    wait_until("server 3 to be back", || serves(first + 2));
    stdin.write_all(b"stop 2\n").unwrap();
    assert!(banner.any(|line| line.unwrap().contains("stopping server 2")));
    wait_until("server 2 to be gone", || TcpStream::connect((Ipv4Addr::LOCALHOST, first + 1)).is_err());
    wait_until("the others to serve", || serves(first) && serves(first + 2));
    stdin.write_all(b"stop 2\nstart 2\n").unwrap();
    assert!(banner.any(|line| line.unwrap().contains("there is no server 2 to stop")));
    wait_until("server 2 to be back", || serves(first + 1));
    // Closing standard input must not stop the cluster.
    drop(stdin);
    wait_until("all to serve", || (0..3).all(|i| serves(first + i)));
    stop(&mut running, Signal::INT);
}

#[test]
fn settings_added_to_zoo_cfg_survive_and_allow_a_reconfiguration() {
    let dir = TempDir::new("dev-settings");
    let first = free_ports(DEV_PORTS);
    let start = |port: u16| {
        let mut command = quorate();
        command.args(["dev", "--dir", dir.to_str().unwrap(), "--client-port", &port.to_string()]);
        let mut child = Process::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()));
        let mut banner = BufReader::new(child.stdout.as_mut().unwrap()).lines();
        assert!(banner.any(|line| line.unwrap().trim().starts_with(&format!("127.0.0.1:{first},"))));
        child
    };
    let await_conf = |want: &dyn Fn(&str) -> bool| {
        wait_until("the settings in the output of conf", || {
            four_letter_word(localhost(first), "conf").is_some_and(|text| text.contains("server.1=") && want(&text))
        });
    };
    let edit = |n: u16, change: &dyn Fn(String) -> String| {
        let file = dir.join(format!("server-{n}/zoo.cfg"));
        fs::write(&file, change(fs::read_to_string(&file).unwrap())).unwrap();
    };
    let mut running = start(first);
    // The server rewrites the file once, when its first configuration gets a version.
    let is_rewritten = || fs::read_to_string(dir.join("server-1/zoo.cfg")).unwrap().contains("dynamicConfigFile=");
    wait_until("server 1 to store its configuration", is_rewritten);
    // `start 1` reads the file again.
    edit(1, &|text| text.replace("maxClientCnxns=0", "maxClientCnxns=77"));
    for action in ["stop", "start"] {
        assert!(
            quorate().args(["dev", "--dir", dir.to_str().unwrap(), action, "1"]).output().unwrap().status.success()
        );
    }
    await_conf(&|text| text.contains("maxClientCnxns=77"));
    stop(&mut running, Signal::INT);

    let digest = String::from_utf8(quorate().args(["digest", "super:pw"]).output().unwrap().stdout).unwrap();
    for n in 1..=3 {
        edit(n, &|text| format!("{text}reconfigEnabled=true\nDigestAuthenticationProvider.superDigest={digest}"));
    }
    running = start(first);
    wait_until("all servers to serve", || (0..3).all(|i| server_mode(localhost(first + i)).is_some()));
    let server = format!("127.0.0.1:{first}");
    let removed =
        quorate().args(["members", "--server", &server, "--login", "super:pw", "remove", "3"]).output().unwrap();
    assert!(removed.status.success(), "{removed:?}");
    stop(&mut running, Signal::INT);

    // The new membership and the ports are now stored in the data directories.
    running = start(first + 20);
    await_conf(&|text| text.contains("maxClientCnxns=77") && !text.contains("server.3="));
    stop(&mut running, Signal::INT);
}

#[test]
fn dev_runs_a_standalone_server() {
    let dir = TempDir::new("dev-alone");
    let first = free_ports(DEV_PORTS);
    let mut running = Process::spawn(
        quorate()
            .args(["dev", "--servers", "1", "--dir", dir.to_str().unwrap(), "--client-port", &first.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::piped()),
    );
    let mut banner = BufReader::new(running.stdout.take().unwrap()).lines();
    assert!(banner.any(|line| line.unwrap().trim() == format!("127.0.0.1:{first}")));
    assert!(four_letter_word(localhost(first), "srvr").unwrap().contains("Mode: standalone"));
    stop(&mut running, Signal::INT);
}

#[test]
fn serve_runs_until_sigterm() {
    let dir = TempDir::new("serve-process");
    let port = free_ports(1);
    let config = dir.join("zoo.cfg");
    fs::write(
        &config,
        format!(
            "dataDir={}/data\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n",
            dir.display()
        ),
    )
    .unwrap();
    let mut running = Process::spawn(quorate().args(["serve", config.to_str().unwrap()]).stdout(Stdio::null()));
    assert_eq!(eventually("the server to serve", || server_mode(localhost(port))), "standalone");
    let same_directory = quorate().args(["serve", config.to_str().unwrap()]).output().unwrap();
    assert_eq!(same_directory.status.code(), Some(3));
    let other = dir.join("other.cfg");
    fs::write(
        &other,
        format!(
            "dataDir={}/other\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n",
            dir.display()
        ),
    )
    .unwrap();
    let second = quorate().args(["serve", other.to_str().unwrap()]).output().unwrap();
    let stdout = String::from_utf8_lossy(&second.stdout).into_owned();
    assert_eq!(second.status.code(), Some(1));
    assert!(
        stdout.contains(&format!("cannot open the client port 127.0.0.1:{port}"))
            && stdout.contains("change clientPort")
    );
    // The server writes its first snapshot in the background.
    wait_until("the first snapshot", || dir.join("data/version-2/snapshot.0").is_file());
    stop(&mut running, Signal::TERM);
}
