//! A standalone server on a thread of its own.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

use quorate_core::{AdminCommand, Event, Halt, Now, Peer, PeerConfig, Port, Role, Sid};

use crate::{Bind, DataDirs, Driver, ExitReason, FourLetterReply, Host, Remote, Settings};

/// A running standalone server with default settings. Dropping it stops it. For anything else, use a [`Driver`].
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    remote: Remote,
    thread: Option<JoinHandle<ExitReason>>,
}

/// Reports the client port once the server serves.
struct Readiness {
    address: Option<SocketAddr>,
    is_serving: bool,
    ready: Sender<SocketAddr>,
}

impl Readiness {
    fn report(&self) {
        if let Some(address) = self.address.filter(|_| self.is_serving) {
            // Only the first report is awaited.
            let _ = self.ready.send(address);
        }
    }
}

impl Host<Peer> for Readiness {
    fn listening(&mut self, port: Port, address: SocketAddr) {
        if port == Port::Client {
            self.address = Some(address);
            self.report();
        }
    }

    fn event(&mut self, _: Now, event: &Event) {
        if let Event::RoleChanged { role: Role::Standalone, .. } = event {
            self.is_serving = true;
            self.report();
        }
    }

    fn four_letter(&mut self, _: Now, _: &Peer, _: Option<SocketAddr>, _: [u8; 4]) -> FourLetterReply {
        FourLetterReply::default()
    }
}

impl Server {
    /// Starts a server on this port of 127.0.0.1, or on a free one for 0, and waits until it serves.
    ///
    /// # Errors
    /// Fails if another server has the port or the directory, or if the data cannot be read.
    pub fn start(data_dir: impl Into<PathBuf>, port: u16) -> io::Result<Self> {
        let dirs = DataDirs::under(data_dir);
        let lock = dirs.claim()?;
        // Hash keys and session ids depend on the seed, so each start needs a new, unpredictable one.
        let config = PeerConfig { sid: Sid(1), seed: RandomState::new().hash_one(0), ..PeerConfig::default() };
        let (ready, address) = channel();
        let host = Readiness { address: None, is_serving: false, ready };
        let driver =
            Driver::new(|now| Ok(Peer::new(config, now)), host, Settings::standalone(Bind::loopback(port), dirs))?;
        let remote = driver.remote();
        let thread = thread::Builder::new().name("quorate".into()).spawn(move || {
            let _lock = lock;
            driver.run()
        })?;
        match address.recv() {
            Ok(address) => Ok(Self { address, remote, thread: Some(thread) }),
            Err(_) => Err(join(thread).err().unwrap_or_else(|| io::Error::other("the server has stopped"))),
        }
    }

    /// Returns the address for clients.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Shuts the server down, and waits for that.
    ///
    /// # Errors
    /// Fails with the reason if the server has stopped by itself, or does not stop in time.
    pub fn stop(mut self) -> io::Result<()> {
        self.shut_down()
    }

    fn shut_down(&mut self) -> io::Result<()> {
        let Some(thread) = self.thread.take() else { return Ok(()) };
        self.remote.send(AdminCommand::Shutdown);
        join(thread)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // `stop` returns the result.
        let _ = self.shut_down();
    }
}

fn join(thread: JoinHandle<ExitReason>) -> io::Result<()> {
    Err(io::Error::other(match thread.join() {
        Ok(ExitReason::Halt(Halt::Shutdown)) => return Ok(()),
        Ok(ExitReason::Halt(halt)) => halt.to_string(),
        Ok(ExitReason::ShutdownTimeout) => "the shutdown has timed out".to_owned(),
        Ok(ExitReason::ClientPort(why) | ExitReason::ElectionPort(why) | ExitReason::System(why)) => why,
        Err(_) => "the server has panicked".to_owned(),
    }))
}
