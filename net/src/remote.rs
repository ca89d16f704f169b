//! A handle through which other threads control a running event loop.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use mio::Waker;
use quorate_core::event::AdminCommand;
use quorate_core::ids::LinkId;
use quorate_core::sasl::Answer;

/// A client connection that another thread of this process has opened on behalf of a remote user.
#[derive(Debug)]
pub(crate) struct LocalClient {
    pub(crate) stream: TcpStream,
    pub(crate) remote: SocketAddr,
    /// The scheme and id of each identity that the user has authenticated as.
    pub(crate) identities: Vec<(String, String)>,
}

/// A handle for sending commands to the event loop from other threads. It is cheap to clone. Commands sent after the
/// loop has exited are lost.
#[derive(Clone, Debug)]
pub struct Remote {
    commands: Arc<Mutex<Vec<AdminCommand>>>,
    logins: Arc<Mutex<Vec<(LinkId, Answer)>>>,
    clients: Arc<Mutex<Vec<LocalClient>>>,
    waker: Arc<Waker>,
    blocked: Arc<Mutex<Vec<SocketAddr>>>,
    /// Whether the list of blocked addresses has changed since the event loop last checked.
    blocked_changed: Arc<AtomicBool>,
}

impl Remote {
    pub(crate) fn new(waker: Arc<Waker>) -> Self {
        Self {
            commands: Arc::default(),
            logins: Arc::default(),
            clients: Arc::default(),
            waker,
            blocked: Arc::default(),
            blocked_changed: Arc::default(),
        }
    }

    /// Sends an admin command to the state machine.
    pub fn send(&self, command: AdminCommand) {
        self.commands.lock().unwrap_or_else(PoisonError::into_inner).push(command);
        self.wake();
    }

    /// Delivers the result of an authentication step for which [`Host::login`](crate::Host::login) returned `None`.
    pub fn answer_login(&self, link: LinkId, answer: Answer) {
        self.logins.lock().unwrap_or_else(PoisonError::into_inner).push((link, answer));
        self.wake();
    }

    /// Opens a client connection that the server treats as coming from `remote`, authenticated as `identities` (scheme
    /// and id). It does not use a client port.
    ///
    /// # Errors
    /// The system cannot make a loopback connection.
    #[doc(hidden)]
    pub fn connect_as(&self, remote: SocketAddr, identities: Vec<(String, String)>) -> io::Result<TcpStream> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let near = TcpStream::connect_timeout(&listener.local_addr()?, Duration::from_secs(1))?;
        // Another process may have connected first, and must not get these identities.
        let stream = loop {
            let (stream, peer) = listener.accept()?;
            if peer == near.local_addr()? {
                break stream;
            }
        };
        stream.set_nonblocking(true)?;
        self.clients.lock().unwrap_or_else(PoisonError::into_inner).push(LocalClient { stream, remote, identities });
        self.wake();
        Ok(near)
    }

    /// Wakes the event loop, which then calls [`Host::woken`](crate::Host::woken).
    pub fn wake(&self) {
        // If waking fails, the loop has either exited or will find the pending work at its next deadline.
        let _ = self.waker.wake();
    }

    /// Blocks outgoing connections to these addresses and closes the existing ones. Replaces the previous list of
    /// blocked addresses.
    #[doc(hidden)]
    pub fn cut_off(&self, addresses: Vec<SocketAddr>) {
        *self.blocked.lock().unwrap_or_else(PoisonError::into_inner) = addresses;
        self.blocked_changed.store(true, Ordering::SeqCst);
        self.wake();
    }

    /// Returns whether [`Remote::cut_off`] has blocked this address.
    pub(crate) fn is_blocked(&self, address: SocketAddr) -> bool {
        self.blocked.lock().unwrap_or_else(PoisonError::into_inner).contains(&address)
    }

    /// Returns whether the list of blocked addresses has changed since the last call.
    pub(crate) fn take_blocked_changed(&self) -> bool {
        self.blocked_changed.swap(false, Ordering::SeqCst)
    }

    pub(crate) fn take_logins(&self) -> Vec<(LinkId, Answer)> {
        std::mem::take(&mut *self.logins.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn take_clients(&self) -> Vec<LocalClient> {
        std::mem::take(&mut *self.clients.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn take(&self) -> Vec<AdminCommand> {
        std::mem::take(&mut *self.commands.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
