//! Simulated servers that a test talks to at the byte level, used to replay recorded conversations.
//!
//! There are no faults and no simulated clients. The network, disks and clocks are the same as in any other run.

use quorate_core::config::PeerConfig;
use quorate_core::event::Role;
use quorate_core::ids::{Millis, Zxid};
use quorate_core::peer::Peer;
use quorate_core::sasl::CredentialStore;

use crate::Options;
use crate::check::observe::NoCheck;
use crate::spec::RunSpec;
use crate::world::World;
use crate::world::hook::Unjudged;
use crate::world::network::ConnId;

/// A connection to a client port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Link(ConnId);

/// A set of simulated servers that the caller connects to and exchanges bytes with.
pub struct Conversation<'a> {
    world: World<'a>,
}

impl<'a> Conversation<'a> {
    /// Starts one server per configuration. The storage, seed and trace settings come from `spec`, and a server without
    /// an ensemble runs standalone. No invariants are checked, because the checks would need to know the clients'
    /// requests.
    ///
    /// # Panics
    /// Panics if the number of configurations differs from the number of servers in `spec`.
    pub fn new(spec: &'a RunSpec, configurations: Vec<PeerConfig>, check: &'a mut NoCheck) -> Self {
        assert_eq!(configurations.len(), spec.servers(), "exactly one configuration is required per server");
        let mut world = World::new(spec, check, Box::new(Unjudged), Options::default());
        world.config_overrides = configurations;
        world.boot_all();
        Self { world }
    }

    /// Sets the credentials with which clients can authenticate.
    #[must_use]
    pub fn with_logins(mut self, credentials: CredentialStore) -> Self {
        self.world.credentials = Some(credentials);
        self
    }

    fn peer(&self, server: usize) -> Option<&Peer> {
        self.world.nodes[server].server()
    }

    /// Returns a server's role, or `None` if it is not serving clients.
    #[must_use]
    pub fn serves_as(&self, server: usize) -> Option<Role> {
        self.peer(server).filter(|peer| peer.serving()).map(Peer::role)
    }

    /// Returns the zxid of the last transaction that a server has applied.
    #[must_use]
    pub fn applied(&self, server: usize) -> Zxid {
        self.peer(server).map_or(Zxid::ZERO, Peer::applied_zxid)
    }

    /// Connects to a server's client port from the loopback address.
    pub fn connect(&mut self, server: usize) -> Link {
        Link(self.world.connect_external(server))
    }

    /// Sends `bytes` in a single write.
    pub fn send(&mut self, link: Link, bytes: &[u8]) {
        self.world.send_as_client(link.0, bytes);
    }

    /// Returns the received bytes that have not been taken yet.
    ///
    /// # Panics
    /// Panics if `link` belongs to another conversation.
    #[must_use]
    pub fn received(&self, link: Link) -> &[u8] {
        &self.world.external_conns[&link.0].received
    }

    /// Removes and returns up to `count` received bytes.
    pub fn take(&mut self, link: Link, count: usize) -> Vec<u8> {
        let Some(conn) = self.world.external_conns.get_mut(&link.0) else { return Vec::new() };
        let rest = conn.received.split_off(count.min(conn.received.len()));
        std::mem::replace(&mut conn.received, rest)
    }

    /// Returns whether the server has closed the connection. Received bytes may still be available.
    #[must_use]
    pub fn is_closed(&self, link: Link) -> bool {
        self.world.external_conns.get(&link.0).is_none_or(|conn| conn.closed)
    }

    /// Closes the connection from the client side.
    pub fn hang_up(&mut self, link: Link) {
        self.world.hang_up(link.0, 0, true);
    }

    /// Advances the virtual time by `ms`.
    pub fn pass(&mut self, ms: Millis) {
        self.pass_until(ms, |_| false);
    }

    /// Advances the virtual time until the condition holds, for at most `ms`. Returns whether the condition holds.
    pub fn pass_until(&mut self, ms: Millis, condition: impl Fn(&Self) -> bool) -> bool {
        let end = self.world.now + u64::try_from(ms).unwrap_or(0) * 1000;
        while !condition(self) {
            let due = self.world.queue.next_at().is_some_and(|at| at <= end);
            let next = if due { self.world.queue.pop() } else { None };
            let Some((at, plan)) = next else {
                self.world.now = end;
                return false;
            };
            self.world.at(at, plan);
        }
        true
    }
}
