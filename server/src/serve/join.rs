//! The driver's part of `--join`: it reads an external size, writes `myid`, and delays a stop until the ensemble can do
//! without the server.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate_client::admin::kubernetes::StatefulSet;
use quorate_config::{ServerConfig, dynamic};
use quorate_core::event::{AdminCommand, Event, JoinEvent};
use quorate_daemon::host::EventListener;
use quorate_net::Remote;
use tracing::warn;

/// Connects a server with `--join` to its process.
pub(super) struct Join {
    server: Arc<OnceLock<Remote>>,
    size_source: Option<StatefulSet>,
}

impl Join {
    /// Returns `None` if the server has no `--join`.
    pub(super) fn of(config: &ServerConfig) -> Option<Self> {
        let size_source = config.stateful_set.as_deref().map(StatefulSet::new);
        config.joins().then(|| Self { server: Arc::default(), size_source })
    }

    /// Wraps `inner` in a listener that follows the server's decisions.
    pub(super) fn listener(&self, config: &ServerConfig, mut inner: Option<EventListener>) -> EventListener {
        let (server, sid, my_id) = (Arc::clone(&self.server), config.peer.sid, config.data_dir.join("myid"));
        Box::new(move |event| {
            match event {
                // Until now the list may have been wrong, and the directory could still be another server's.
                Event::Join(JoinEvent::Founded(_) | JoinEvent::Adopted(_)) => {
                    // The id is not secret, and the commands that other users run with zoo.cfg read it.
                    let open = |()| fs::set_permissions(&my_id, Permissions::from_mode(0o644));
                    if let Err(e) = dynamic::replace(&my_id, format!("{sid}\n").as_bytes()).and_then(open) {
                        warn!("cannot record this server's id: {e}");
                    }
                }
                Event::Join(JoinEvent::MayStop) => server.get().iter().for_each(|it| it.send(AdminCommand::Shutdown)),
                _ => {}
            }
            inner.iter_mut().for_each(|inner| inner(event));
        })
    }

    /// Starts to pass the size to `server`. Returns the function that asks it to stop.
    pub(super) fn attach(self, server: Remote) -> io::Result<impl Fn() + Send> {
        self.server.get_or_init(|| server.clone());
        let (stop, requests) = mpsc::channel();
        let mut size_source = self.size_source;
        // Returns the time until the next read.
        let mut read_size = move |server: &Remote| {
            let Some(source) = &mut size_source else { return Duration::MAX };
            server.send(AdminCommand::DesiredSize(source.replicas()));
            source.pause()
        };
        let poll = move || {
            loop {
                match requests.recv_timeout(read_size(&server)) {
                    Ok(()) => {
                        // A scale-down may be the reason for the stop, and the last read may precede it.
                        read_size(&server);
                        server.send(AdminCommand::Leave);
                    }
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        };
        std::thread::Builder::new().name("size".into()).spawn(poll)?;
        Ok(move || _ = stop.send(()))
    }
}
