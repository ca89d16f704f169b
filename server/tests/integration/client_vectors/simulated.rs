//! Replays conversations against simulated servers over simulated connections.

use std::collections::BTreeMap;

use quorate_config::ServerConfig;
use quorate_core::config::PeerConfig;
use quorate_core::event::Role;
use quorate_core::ids::Millis;
use quorate_sim::RunSpec;
use quorate_sim::conversation::{Conversation, Link};
use quorate_sim::observe::NoCheck;

use crate::client_vectors::Deployment;
use crate::client_vectors::deviations::Deviation;
use crate::client_vectors::replay::{self, Servers};
use crate::client_vectors::script::{Profile, Script};

/// The maximum wait for any event, in ms of virtual time.
const TIMEOUT_MS: Millis = 60_000;

/// The pause between two steps, in ms, as in the recordings.
const STEP_INTERVAL_MS: Millis = 200;

/// Simulated servers and connections, identified by their names in the recording.
pub(crate) struct Simulated<'a> {
    conversation: Conversation<'a>,
    named: Vec<(String, usize)>,
    links: BTreeMap<String, Link>,
}

/// Replays a script on fresh servers. Returns a description of each difference.
pub(crate) fn run_script(
    script: &Script,
    profile: &Profile,
    deployment: &Deployment,
    deviations: &[Deviation],
) -> Vec<String> {
    with_servers(profile, deployment, |servers| replay::replay(script, servers, deployment.zxids, deviations))
}

/// Starts fresh, empty servers with these settings and passes them to `talk`.
pub(crate) fn with_servers<T>(
    profile: &Profile,
    deployment: &Deployment,
    talk: impl FnOnce(&mut dyn Servers) -> T,
) -> T {
    let servers = deployment.voters + deployment.observers;
    let loaded: Vec<ServerConfig> = (1..=servers).map(|id| configuration(profile, deployment, id)).collect();
    let credentials = loaded[0].logins.keeper.clone();
    let configurations: Vec<PeerConfig> = loaded.into_iter().map(|config| config.peer).collect();
    let timing = &configurations[0].timing;
    let mut spec = RunSpec::default();
    let topology = &mut spec.topology;
    (topology.voters, topology.observers) = (deployment.voters as u32, deployment.observers as u32);
    (topology.clients, topology.local_sessions) = (0, configurations[0].features.local_sessions);
    (spec.timing.tick_ms, spec.timing.session_ms) = (timing.tick_ms, [timing.min_session_ms, timing.max_session_ms]);
    (spec.timing.snap_count, spec.timing.window, spec.timing.epoch_len) = (1000, 1000, 1 << 20);
    spec.limits.failover_hold_ms = timing.failover_hold_ms;
    // The simulator's invariant checks are off, because they need to know which client sent which request.
    let mut check = NoCheck;
    talk(&mut Simulated::new(
        Conversation::new(&spec, configurations, &mut check).with_logins(credentials),
        servers,
        deployment,
    ))
}

impl<'a> Simulated<'a> {
    /// Waits until every server is serving, then assigns the names by role.
    fn new(mut conversation: Conversation<'a>, servers: usize, deployment: &Deployment) -> Self {
        let serving = |c: &Conversation<'_>| (0..servers).all(|n| c.serves_as(n).is_some());
        assert!(conversation.pass_until(TIMEOUT_MS, serving), "every server must start serving");
        let rank = |n: &usize| match conversation.serves_as(*n) {
            Some(Role::Leading | Role::Standalone) => 0,
            Some(Role::Following) => 1,
            _ => 2,
        };
        let mut order: Vec<usize> = (0..servers).collect();
        order.sort_by_key(rank);
        let mut named: Vec<(String, usize)> =
            deployment.names.iter().map(|name| (*name).to_owned()).zip(order).collect();
        named.sort_by_key(|(name, _)| name != deployment.default_server);
        Self { conversation, named, links: BTreeMap::new() }
    }

    fn link(&self, conn: &str) -> Result<Link, String> {
        self.links.get(conn).copied().ok_or_else(|| format!("no connection {conn}"))
    }
}

/// Returns a server's configuration, loaded from a file as `quorate serve` loads it.
fn configuration(profile: &Profile, deployment: &Deployment, id: usize) -> ServerConfig {
    if !deployment.members.is_empty() {
        let port = deployment.members[id - 1].rsplit_once(':').unwrap().1.parse().unwrap();
        return profile.load(id, port, &(deployment.members.join("\n") + "\n"));
    }
    let all = deployment.voters + deployment.observers;
    let member = |n: usize| {
        let kind = if n <= deployment.voters { "participant" } else { "observer" };
        format!("server.{n}=s{n}:2888:3888:{kind}\n")
    };
    let members: String = if all > 1 { (1..=all).map(member).collect() } else { String::new() };
    profile.load(id, 2181, &members)
}

/// Returns the length of the frame at the start of `bytes`, including its prefix.
fn frame_length(bytes: &[u8]) -> Option<usize> {
    bytes.first_chunk().map(|head| 4 + u32::from_be_bytes(*head) as usize)
}

impl Servers for Simulated<'_> {
    fn connect(&mut self, conn: &str, server: &str) -> Result<(), String> {
        let named = self.named.iter().find(|(name, _)| name == server || server.is_empty());
        let (_, node) = named.ok_or_else(|| format!("no server {server}"))?;
        self.links.insert(conn.to_owned(), self.conversation.connect(*node));
        Ok(())
    }

    fn send(&mut self, conn: &str, bytes: &[u8]) -> Result<(), String> {
        let link = self.link(conn)?;
        self.conversation.send(link, bytes);
        Ok(())
    }

    fn frame(&mut self, conn: &str) -> Result<Vec<u8>, String> {
        let link = self.link(conn)?;
        let has_frame = |c: &Conversation<'_>| {
            let bytes = c.received(link);
            frame_length(bytes).is_some_and(|length| bytes.len() >= length)
        };
        if !self.conversation.pass_until(TIMEOUT_MS, |c| has_frame(c) || c.is_closed(link))
            || !has_frame(&self.conversation)
        {
            let (got, closed) = (self.conversation.received(link), self.conversation.is_closed(link));
            return Err(format!("no complete frame arrived; received {got:02x?}, closed: {closed}"));
        }
        let length = frame_length(self.conversation.received(link)).unwrap();
        Ok(self.conversation.take(link, length))
    }

    fn rest(&mut self, conn: &str) -> Result<Vec<u8>, String> {
        let link = self.links.remove(conn).ok_or_else(|| format!("no connection {conn}"))?;
        let closed = self.conversation.pass_until(TIMEOUT_MS, |c| c.is_closed(link));
        let bytes = self.conversation.take(link, usize::MAX);
        if closed { Ok(bytes) } else { Err(format!("the server did not close the connection; it sent {bytes:02x?}")) }
    }

    fn hang_up(&mut self, conn: &str) -> Result<(), String> {
        let link = self.links.remove(conn).ok_or_else(|| format!("no connection {conn}"))?;
        if self.conversation.is_closed(link) {
            return Err("the connection is already closed".to_owned());
        }
        self.conversation.hang_up(link);
        Ok(())
    }

    fn sleep(&mut self, seconds: f64, _awaited: bool) {
        self.conversation.pass((seconds * 1000.0) as Millis);
    }

    fn settle(&mut self) -> Result<(), String> {
        self.conversation.pass(STEP_INTERVAL_MS);
        let in_sync =
            |c: &Conversation<'_>| self.named.iter().all(|(_, n)| c.applied(*n) == c.applied(self.named[0].1));
        if self.conversation.pass_until(TIMEOUT_MS, in_sync) {
            Ok(())
        } else {
            Err("the servers did not reach the same zxid".to_owned())
        }
    }
}
