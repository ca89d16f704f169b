//! The proxy that `quorate dev` puts in front of every client port. It understands enough of the client protocol to
//! inject faults into single sessions and requests, which keeps those faults out of the server.

#![forbid(unsafe_code)]

mod application;
mod clients;
mod connection;
mod journal;
mod triggers;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use quorate_core::ids::Sid;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

pub use application::Application;
pub use clients::{ClientFault, Clients, Selection, Session};
pub use journal::{Journal, server_number};
pub use triggers::Trigger;

/// The listen backlog. It is large because all clients reconnect at once after an election.
const BACKLOG: u32 = 4096;
/// The pause after `accept` has failed, usually for lack of file descriptors.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The proxy's thread, which ends when this is dropped.
#[derive(Debug)]
pub struct Proxy {
    runtime: Handle,
    clients: Arc<Clients>,
    /// The thread, which runs until the sender is dropped.
    thread: Mutex<Option<(oneshot::Sender<()>, thread::JoinHandle<()>)>>,
}

impl Proxy {
    /// Starts the proxy's thread.
    pub fn start(journal: Arc<Journal>) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_io().enable_time().thread_name("api").build()?;
        let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
        let thread = thread::Builder::new().name("proxy".into()).spawn(move || {
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        })?;
        Ok(Self { runtime: handle, clients: Arc::new(Clients::new(journal)), thread: Mutex::new(Some((stop, thread))) })
    }

    /// Closes all ports and connections. Tasks on the runtime can hold the proxy, so it may never be dropped.
    pub fn stop(&self) {
        let running = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some((stop, thread)) = running {
            drop(stop);
            let _ = thread.join();
        }
    }

    /// Returns the sessions and their faults.
    pub fn clients(&self) -> &Clients {
        &self.clients
    }

    /// Returns the proxy's runtime, which also serves the HTTP API and ends faults after their time.
    pub const fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Opens the client port of a server. Connections wait until [`ClientPort::forward_to`] is called.
    pub fn open(&self, server: Sid, number: u16) -> io::Result<ClientPort> {
        let (runtime, clients) = (self.runtime.clone(), Arc::clone(&self.clients));
        let mut port = ClientPort { server, number, runtime, clients, backend: watch::Sender::new(None), task: None };
        port.listen(number)?;
        Ok(port)
    }
}

/// The port on which the proxy accepts the clients of one server. Dropping it closes the port, but no connection.
#[derive(Debug)]
pub struct ClientPort {
    server: Sid,
    number: u16,
    runtime: Handle,
    clients: Arc<Clients>,
    backend: watch::Sender<Option<SocketAddr>>,
    task: Option<JoinHandle<()>>,
}

impl ClientPort {
    /// Returns the number of the port.
    #[must_use]
    pub const fn number(&self) -> u16 {
        self.number
    }

    /// Sets the address at which the server itself listens.
    pub fn forward_to(&self, backend: SocketAddr) {
        self.backend.send_replace(Some(backend));
    }

    /// Listens on another port instead.
    pub fn move_to(&mut self, number: u16) -> io::Result<()> {
        if number == self.number { Ok(()) } else { self.listen(number) }
    }

    fn listen(&mut self, number: u16) -> io::Result<()> {
        let listener = {
            let _context = self.runtime.enter();
            let socket = TcpSocket::new_v4()?;
            // Connections of a previous run may still be in TIME_WAIT.
            socket.set_reuseaddr(true)?;
            socket.bind((Ipv4Addr::LOCALHOST, number).into())?;
            socket.listen(BACKLOG)?
        };
        self.close();
        self.number = listener.local_addr()?.port();
        let accept = accept(listener, self.server, self.backend.subscribe(), Arc::clone(&self.clients));
        self.task = Some(self.runtime.spawn(accept));
        Ok(())
    }

    /// Returns only when the port is free, because the server may be restarted at once.
    fn close(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
            let _ = self.runtime.block_on(task);
        }
    }
}

impl Drop for ClientPort {
    fn drop(&mut self) {
        self.close();
    }
}

async fn accept(
    listener: TcpListener,
    server: Sid,
    mut backend: watch::Receiver<Option<SocketAddr>>,
    clients: Arc<Clients>,
) {
    let Some(backend) = backend.wait_for(Option::is_some).await.ok().and_then(|address| *address) else { return };
    loop {
        match listener.accept().await {
            Ok((client, _)) => _ = tokio::spawn(connection::relay(client, server, backend, Arc::clone(&clients))),
            Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
}
