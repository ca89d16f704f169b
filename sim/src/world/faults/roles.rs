//! Resolves roles such as `leader` to hosts at the moment when a step runs (docs/scenarios.md, "Servers and roles").

use std::collections::BTreeMap;

use quorate_core::event::Role;
use quorate_core::ids::Epoch;
use quorate_core::tree::NodeRef;

use crate::base::names::hosts;
use crate::base::time::Micros;
use crate::spec::{At, FaultKind, FaultSpec, Host};
use crate::world::World;
use crate::world::application::stable_prefix;
use crate::world::queue::SimEvent;

/// The time in µs for which a step waits until some server has its role.
const VACANCY_US: Micros = 2_000_000;
/// The interval in µs between two attempts to resolve a role.
const RETRY_US: Micros = 10_000;

/// What earlier steps have chosen, and the steps that wait for a role.
#[derive(Debug, Default)]
pub(crate) struct Roles {
    /// The servers that were established as leader, oldest first.
    leaders: Vec<usize>,
    /// The epoch of the last of these leaders.
    epoch: Epoch,
    /// The server that each use of `leader` or `follower` stood for, oldest first.
    chosen: Vec<(Host, usize)>,
    /// The time at which each waiting step gives up, by whether it is a fault and by its index.
    waiting: BTreeMap<(bool, usize), Micros>,
}

impl Roles {
    /// Returns the server that was established as leader last, even if it has failed since.
    pub(crate) fn newest_leader(&self) -> Option<usize> {
        self.leaders.last().copied()
    }

    /// Records a new leader. Delayed acknowledgements can establish one that has already been replaced.
    pub(crate) fn established(&mut self, n: usize, epoch: Epoch) {
        if epoch >= self.epoch {
            self.leaders.push(n);
            self.epoch = epoch;
        }
    }
}

/// The servers that one step has chosen so far, each with its role.
type Chosen = Vec<(Host, usize)>;

fn server_host(n: usize) -> Host {
    Host::Server(n as u32 + 1)
}

fn client_host(c: usize) -> Host {
    Host::Client(c as u32 + 1)
}

fn text(list: &[Host]) -> String {
    list.iter().map(Host::to_string).collect::<Vec<_>>().join(",")
}

impl World<'_> {
    /// Injects the listed fault with index `i`, once for each server that its `node` stands for.
    pub(crate) fn inject_listed(&mut self, i: usize) {
        let fault = self.spec.faults.explicit[i].clone();
        if !fault.needs_resolving() {
            self.inject(fault);
            return;
        }
        let waited = self.faults.roles.waiting.contains_key(&(true, i));
        let Some(mut fault) = self.resolve(fault) else {
            if self.may_wait((true, i)) {
                self.queue.push_first(self.now + RETRY_US, SimEvent::Inject(i as u32));
            }
            return;
        };
        if waited {
            fault.at = At::Us { us: self.now };
        }
        self.inject_resolved(fault);
    }

    /// Injects a fault of the application now. Returns the ids that it got, which are none if it found no target.
    pub(crate) fn inject_unlisted(&mut self, fault: FaultSpec) -> Vec<u32> {
        let fault = FaultSpec { id: self.faults.next_id, at: At::Us { us: self.now }, ..fault };
        self.faults.next_id += 1;
        self.resolve(fault).map(|fault| self.inject_resolved(fault)).unwrap_or_default()
    }

    /// Injects a fault once for each server in its `node`, and returns the ids of those that found a target.
    fn inject_resolved(&mut self, fault: FaultSpec) -> Vec<u32> {
        // The step's id goes to the first server on which it works, so that the step counts as effective.
        let (mut id, mut ids) = (fault.id, Vec::new());
        if fault.node.is_none() || fault.kind.is_on_clients() {
            return self.inject(fault).then_some(id).into_iter().collect();
        }
        for host in Host::list(fault.node.as_ref()) {
            if self.inject(FaultSpec { id, node: Some(host.to_string()), ..fault.clone() }) {
                ids.push(id);
                id = self.faults.next_id;
                self.faults.next_id += 1;
            }
        }
        ids
    }

    /// Moves a client to the server that the listed operation `i` names.
    pub(crate) fn connect_client(&mut self, i: usize) {
        let op = &self.spec.workload.explicit[i];
        let c = (op.client as usize).wrapping_sub(1);
        let found = Host::parse(&op.path).and_then(|host| self.hosts_of(host, FaultKind::Heal, &mut Vec::new()));
        match found.as_deref() {
            Some([Host::Server(sid), ..]) if c < self.clients.len() => {
                self.clients[c].move_to(*sid as usize - 1);
                self.schedule_client(c);
            }
            _ if self.may_wait((false, i)) => self.queue.push(self.now + RETRY_US, SimEvent::Operation(i as u32)),
            _ => {}
        }
    }

    fn may_wait(&mut self, step: (bool, usize)) -> bool {
        self.now < *self.faults.roles.waiting.entry(step).or_insert(self.now + VACANCY_US)
    }

    /// Replaces the roles in a fault with names. Returns `None` if no host has one of the roles.
    fn resolve(&mut self, fault: FaultSpec) -> Option<FaultSpec> {
        let mut chosen = Vec::new();
        let mut side = |names: &Option<String>| {
            let mut list = Vec::new();
            for host in Host::list(names.as_ref()) {
                list.extend(self.hosts_of(host, fault.kind, &mut chosen)?);
            }
            Some(list)
        };
        let (mut node, from, to) = (side(&fault.node)?, side(&fault.from)?, side(&fault.to)?);
        if let Some(path) = &fault.holder {
            node = vec![client_host(self.holder(path)?)];
        } else if let Some(path) = &fault.owner {
            node = self.owners(path)?;
        }
        let named: Vec<Host> = from.iter().chain(&to).copied().collect();
        let finish = |list: Vec<Host>| {
            let mut seen = vec![false; self.nodes.len()];
            let mut out = Vec::new();
            for host in list {
                match host {
                    Host::Rest => out.extend((0..self.nodes.len()).map(server_host).filter(|s| !named.contains(s))),
                    Host::Server(n) if seen.get_mut(n as usize - 1).is_some_and(|s| std::mem::replace(s, true)) => {}
                    host => out.push(host),
                }
            }
            (!out.is_empty()).then(|| text(&out))
        };
        let (node, from, to) = (finish(node), finish(from), finish(to));
        let is_lost = |given: &Option<String>, found: &Option<String>| given.is_some() && found.is_none();
        if is_lost(&fault.node, &node) || is_lost(&fault.from, &from) || is_lost(&fault.to, &to) {
            return None;
        }
        self.faults.roles.chosen.extend(chosen);
        Some(FaultSpec { node, from, to, owner: None, holder: None, ..fault })
    }

    /// Returns the hosts that `host` stands for in a fault of this kind. `rest` is left to the caller.
    fn hosts_of(&self, host: Host, kind: FaultKind, chosen: &mut Chosen) -> Option<Vec<Host>> {
        let servers = 0..self.nodes.len();
        let list: Vec<Host> = match host {
            Host::Leader | Host::Follower | Host::OldLeader => {
                let role = if host == Host::OldLeader { Host::Leader } else { host };
                if let Some(n) = self.stopped_as(role, kind, chosen) {
                    // Remembered under a name that no later step looks for, so that it is only not chosen twice.
                    chosen.push((Host::All, n));
                    return Some(vec![server_host(n)]);
                }
                let n = match host {
                    Host::Leader => self.established_leader(),
                    Host::Follower => self.next_follower(chosen),
                    _ => self.old_leader(),
                }?;
                chosen.push((host, n));
                vec![server_host(n)]
            }
            Host::Followers => self.followers().into_iter().map(server_host).collect(),
            Host::Observers => servers.filter(|n| !self.spec.is_voter(*n)).map(server_host).collect(),
            Host::All => servers.map(server_host).collect(),
            Host::Clients => (0..self.clients.len()).map(client_host).collect(),
            Host::Sender => vec![client_host(self.journal.requests.sender)],
            name => vec![name],
        };
        (!list.is_empty()).then_some(list)
    }

    /// For a step that brings a server back, returns the server that an earlier step took away under this role.
    fn stopped_as(&self, role: Host, kind: FaultKind, chosen: &Chosen) -> Option<usize> {
        let is_away = |n: usize| match kind {
            FaultKind::Start | FaultKind::Restart => !self.nodes[n].is_up() && !self.nodes[n].booting,
            FaultKind::Resume => self.nodes[n].paused,
            _ => false,
        };
        let earlier = self.faults.roles.chosen.iter().rev().filter(|(other, _)| *other == role).map(|(_, n)| *n);
        earlier.filter(|n| chosen.iter().all(|(_, taken)| taken != n)).find(|n| is_away(*n))
    }

    /// Returns the server that was established as leader last, if it still leads.
    pub(crate) fn established_leader(&self) -> Option<usize> {
        let n = self.faults.roles.newest_leader()?;
        self.nodes[n]
            .server()
            .is_some_and(|peer| matches!(peer.role(), Role::Leading | Role::Standalone) && peer.serving())
            .then_some(n)
    }

    fn old_leader(&self) -> Option<usize> {
        let roles = &self.faults.roles;
        let named = roles.chosen.iter().rev().find(|(role, _)| *role == Host::Leader).map(|(_, n)| *n);
        let current = self.established_leader();
        named.or_else(|| roles.leaders.iter().rev().copied().find(|n| Some(*n) != current))
    }

    /// Returns the running servers that follow the established leader.
    fn followers(&self) -> Vec<usize> {
        let Some(leader) = self.established_leader().and_then(|n| self.nodes[n].server()) else { return Vec::new() };
        let follows = |n: &usize| {
            let peer = self.nodes[*n].server().filter(|_| !self.nodes[*n].paused);
            peer.is_some_and(|peer| peer.role() == Role::Following && peer.serving() && peer.epoch() == leader.epoch())
        };
        (0..self.nodes.len()).filter(follows).collect()
    }

    /// Returns a follower that this step has not chosen yet, preferring one that no lasting fault targets.
    fn next_follower(&self, chosen: &Chosen) -> Option<usize> {
        let (servers, all) = (self.nodes.len(), self.nodes.len() + self.clients.len());
        let mut targeted = vec![false; servers];
        let lasting = self.faults.active.iter().filter(|f| f.hold_ms.is_some() || !super::inject::is_immediate(f.kind));
        for names in lasting.flat_map(|f| f.node.iter().chain(&f.from)) {
            targeted.iter_mut().zip(hosts(names, servers, all)).for_each(|(targeted, named)| *targeted |= named);
        }
        self.faults.tears.iter().for_each(|(n, _)| targeted[*n] = true);
        let free = self.followers().into_iter().filter(|n| chosen.iter().all(|(_, taken)| taken != n));
        free.min_by_key(|n| targeted[*n])
    }

    /// Returns the client that owns the znode at `path`, or else its oldest ephemeral child. That is the holder of a lock.
    fn holder(&self, path: &str) -> Option<usize> {
        let node = self.nodes[self.established_leader()?].server()?.tree().node(path)?;
        let children = std::iter::successors(node.first_child(), NodeRef::younger);
        let stats = std::iter::once(node.stat()).chain(children.map(|child| child.stat()));
        let owner = stats.filter(|stat| stat.ephemeral_owner != 0).min_by_key(|stat| stat.czxid)?.ephemeral_owner;
        let sessions = |c: usize| self.application.sessions_of(c).chain([self.clients[c].session()]);
        (0..self.clients.len()).find(|c| sessions(*c).any(|session| session.0 == owner))
    }

    /// Returns a path of which the application on this host is the holder.
    pub(super) fn held_by(&self, host: &str) -> Option<String> {
        let Host::Client(number) = Host::parse(host)? else { return None };
        let (tree, c) = (self.nodes[self.established_leader()?].server()?.tree(), number as usize - 1);
        let owned = self.application.sessions_of(c).flat_map(|session| tree.ephemerals_of(session));
        owned.map(|path| stable_prefix(&path).to_owned()).filter(|path| self.holder(path) == Some(c)).min()
    }

    /// Returns the clients whose sessions own the znode at `path` or one of its children.
    fn owners(&self, path: &str) -> Option<Vec<Host>> {
        let tree = self.nodes[self.established_leader()?].server()?.tree();
        let is_below =
            |owned: &str| owned.rsplit_once('/').is_some_and(|(parent, _)| parent == path.trim_end_matches('/'));
        let owns = |c: &usize| {
            let sessions = self.application.sessions_of(*c).chain([self.clients[*c].session()]);
            sessions.flat_map(|session| tree.ephemerals_of(session)).any(|p| p == path || is_below(&p))
        };
        let list: Vec<Host> = (0..self.clients.len()).filter(owns).map(client_host).collect();
        (!list.is_empty()).then_some(list)
    }
}
