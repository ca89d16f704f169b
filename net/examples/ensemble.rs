//! Embeds an ensemble of three servers, writes through a client, and follows each server's committed changes.
//!
//! `cargo run -p quorate-net --example ensemble`

use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{env, fs, io, process};

use quorate_core::Zxid;
use quorate_core::wire::client::{CreateMode, Request};
use quorate_core::{AdminCommand, Change, Configuration, Ensemble, FeedError, Member, Now, Peer, PeerConfig, Sid};
use quorate_net::{Bind, ClientDriver, DataDirs, DirLock, Driver, ExitReason, FourLetterReply, Host, Remote, Settings};

/// The longest wait for an election, a reply or a change.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Passes on the changes that its server has committed, whenever the server's event loop is woken.
struct Feed {
    /// The zxid up to which the changes have been passed on, once the server serves.
    position: Option<Zxid>,
    changes: Sender<Result<Vec<Change>, FeedError>>,
}

impl Host<Peer> for Feed {
    fn event(&mut self, _: Now, _: &quorate_core::Event) {}

    fn four_letter(&mut self, _: Now, _: &Peer, _: Option<SocketAddr>, _: [u8; 4]) -> FourLetterReply {
        FourLetterReply::default()
    }

    fn woken(&mut self, _: Now, peer: &Peer) -> Vec<AdminCommand> {
        let changes = peer.changes_after(self.position.unwrap_or(peer.applied_zxid()));
        if changes != Err(FeedError::NotReady) {
            self.position = Some(peer.applied_zxid());
            // The receiver is gone during the shutdown.
            let _ = self.changes.send(changes);
        }
        Vec::new()
    }
}

struct Server {
    remote: Remote,
    thread: JoinHandle<ExitReason>,
    changes: Receiver<Result<Vec<Change>, FeedError>>,
    _lock: DirLock,
}

impl Server {
    /// `ports` has the client, quorum and election port of every server.
    fn start(index: usize, ports: &[[u16; 3]], dir: &Path) -> io::Result<Self> {
        let address = |port: u16| format!("127.0.0.1:{port}").into();
        let members = (1..).zip(ports).map(|(id, ports)| Member::new(Sid(id), address(ports[1]), address(ports[2])));
        let ensemble = Some(Configuration::new(Ensemble { members: members.collect(), version: 0 }));
        let (sid, seed) = (Sid(index as i64 + 1), RandomState::new().hash_one(0));
        let config = PeerConfig { sid, ensemble, seed, ..PeerConfig::default() };

        let dirs = DataDirs::under(dir.join(format!("s{sid}")));
        let _lock = dirs.claim()?;
        let [client, quorum, election] = ports[index].map(Bind::loopback);
        let mut settings = Settings::standalone(client, dirs);
        (settings.ports.quorum, settings.ports.election) = (Some(quorum), Some(election));

        let (sender, changes) = channel();
        let driver = Driver::new(|now| Ok(Peer::new(config, now)), Feed { position: None, changes: sender }, settings)?;
        Ok(Self { remote: driver.remote(), thread: thread::spawn(move || driver.run()), changes, _lock })
    }

    /// Waits until the server serves, and until it has committed at least `count` more changes.
    fn follow(&self, count: usize) -> Result<Vec<Change>, Box<dyn Error>> {
        let (began, mut changes) = (Instant::now(), Vec::new());
        while began.elapsed() < TIMEOUT {
            self.remote.wake();
            if let Ok(more) = self.changes.recv_timeout(POLL_INTERVAL) {
                // A program that keeps a copy of the znodes would read them again.
                changes.extend(more.map_err(|_| "some changes are no longer in memory")?);
                if changes.len() >= count {
                    return Ok(changes);
                }
                thread::sleep(POLL_INTERVAL);
            }
        }
        Err("the server has not committed the changes in time".into())
    }
}

fn write_and_follow(servers: &[Server], addresses: Vec<SocketAddr>) -> Result<(), Box<dyn Error>> {
    servers.iter().try_for_each(|server| server.follow(0).map(drop))?;
    let mut driver = ClientDriver::new(addresses, TIMEOUT)?;
    driver.call(&Request::create("/worker", b"idle", CreateMode::Ephemeral))?;
    driver.call(&Request::set_data("/worker", b"busy", Some(0)))?;
    // This deletes the ephemeral znode.
    driver.call(&Request::CloseSession)?;

    let feeds = servers.iter().map(|server| server.follow(3)).collect::<Result<Vec<_>, _>>()?;
    assert!(feeds.iter().all(|feed| *feed == feeds[0]), "the servers disagree: {feeds:?}");
    println!("all {} servers have committed:", servers.len());
    for Change { zxid, kind, path, data, .. } in &feeds[0] {
        println!("{zxid} {kind:?} {path} {}", String::from_utf8_lossy(data.as_deref().unwrap_or_default()));
    }
    Ok(())
}

/// Finds three free ports for each of three servers. A real program has them in its configuration.
fn free_ports() -> io::Result<Vec<[u16; 3]>> {
    let listeners = (0..9).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<io::Result<Vec<_>>>()?;
    let port = |i: usize| listeners[i].local_addr().map(|address| address.port());
    (0..3).map(|i| Ok([port(3 * i)?, port(3 * i + 1)?, port(3 * i + 2)?])).collect()
}

fn main() -> Result<(), Box<dyn Error>> {
    let (dir, ports) = (env::temp_dir().join(format!("quorate-example-{}", process::id())), free_ports()?);
    let servers = (0..ports.len()).map(|index| Server::start(index, &ports, &dir)).collect::<io::Result<Vec<_>>>()?;
    let followed = write_and_follow(&servers, ports.iter().map(|ports| ([127, 0, 0, 1], ports[0]).into()).collect());
    servers.iter().for_each(|server| server.remote.send(AdminCommand::Shutdown));
    for server in servers {
        server.thread.join().map_err(|_| "a server panicked")?;
    }
    fs::remove_dir_all(&dir)?;
    followed
}
