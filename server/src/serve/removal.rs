//! Stops a server that started with `ServerConfig::was_removed` once the leader confirms that it is not a member.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_config::ServerConfig;
use quorate_core::config::Ensemble;
use quorate_core::event::{AdminCommand, Event};
use quorate_core::ids::Sid;
use quorate_daemon::host::EventListener;
use quorate_net::Remote;
use quorate_support::exit::Exit;
use tracing::{error, info, warn};

/// The state that the event listener shares with the thread that reports the exit code.
#[derive(Clone, Default)]
pub(super) struct Removal {
    server: Arc<OnceLock<Remote>>,
    confirmed: Arc<AtomicBool>,
}

impl Removal {
    /// Wraps `inner` in a listener that checks the membership when the server first syncs with a leader.
    pub(super) fn listener(&self, config: &ServerConfig, mut inner: Option<EventListener>) -> Option<EventListener> {
        if !config.was_removed {
            return inner;
        }
        let (sid, removal) = (config.peer.sid, self.clone());
        warn!(
            "server {sid} was removed from the ensemble; waiting for a leader to find out whether it has been \
             added back"
        );
        let mut membership = Some(Membership { sid, active: false, proposed: false });
        Some(Box::new(move |event| {
            if let Some(is_member) = membership.as_mut().and_then(|membership| membership.update(event)) {
                membership = None;
                removal.conclude(sid, is_member);
            }
            if let Some(inner) = inner.as_mut().filter(|_| !removal.confirmed.load(Ordering::Relaxed)) {
                inner(event);
            }
        }))
    }

    /// Sets the server that is shut down if its removal is confirmed. Call this before the server runs.
    pub(super) fn attach(&self, server: Remote) {
        self.server.get_or_init(|| server);
    }

    /// The exit code of the process, given the one with which the server stopped.
    pub(super) fn exit(&self, stopped: Exit) -> Exit {
        if self.confirmed.load(Ordering::Relaxed) { Exit::Invalid } else { stopped }
    }

    fn conclude(&self, sid: Sid, is_member: bool) {
        if is_member {
            info!("server {sid} was added to the ensemble again");
            return;
        }
        error!(
            "My id {sid} not in the peer list: this server was removed from the ensemble. To bring it back, replace \
             dynamicConfigFile in zoo.cfg with the server lines of all members and its own, start it, and run `quorate \
             members add`"
        );
        self.confirmed.store(true, Ordering::Relaxed);
        if let Some(server) = self.server.get() {
            server.send(AdminCommand::Shutdown);
        }
    }
}

/// Whether the newest active and the newest proposed configuration list this server.
struct Membership {
    sid: Sid,
    active: bool,
    proposed: bool,
}

impl Membership {
    /// Returns whether the server is a member, once it has the leader's configuration.
    fn update(&mut self, event: &Event) -> Option<bool> {
        let sid = self.sid;
        let lists =
            |text: &[u8]| Ensemble::read(&String::from_utf8_lossy(text)).is_some_and(|e| e.member(sid).is_some());
        match event {
            // Version 0 is the list that the server started with.
            Event::MembersInForce { version, text } if *version > 0 => self.active = lists(text),
            Event::MembersProposed(text) => self.proposed = lists(text),
            Event::UpToDate { .. } => return Some(self.active || self.proposed),
            Event::Established { .. } => return Some(true),
            _ => {}
        }
        None
    }
}
