//! Runs the servers that stand in for ZooKeeper in a mixed ensemble. `crate::check::zookeeper` has their behaviour.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::event::{Event, Input, Port, Role};
use quorate_core::ids::{Millis, Now, Zxid};
use quorate_core::peer::Peer;

use super::World;
use crate::check::zookeeper::{QuorumLink, without_rounds};
use crate::spec::RunSpec;
use crate::world::hook::Moment;
use crate::world::network::ConnId;
use crate::world::node::Node;
use crate::world::process::Process;

/// The ZooKeeper servers of a run and their connections.
#[derive(Debug)]
pub(crate) struct Mixed {
    pub(crate) zookeepers: BTreeSet<usize>,
    /// Whether they count their own pauses against sessions, as ZooKeeper does. C6 forbids that, so only twins do.
    pub(crate) counts_pauses: bool,
    links: BTreeMap<ConnId, QuorumLink>,
    /// The ZooKeeper servers that have activated a reconfiguration since their last election.
    reconfigured: BTreeSet<usize>,
    newest_proposal: Zxid,
}

impl Mixed {
    pub(super) fn new(spec: &RunSpec) -> Self {
        let zookeepers = spec.topology.zookeeper.iter().filter_map(|name| crate::base::names::server(name)).collect();
        Self {
            zookeepers,
            counts_pauses: false,
            links: BTreeMap::new(),
            reconfigured: BTreeSet::default(),
            newest_proposal: Zxid::ZERO,
        }
    }

    pub(super) fn observe(&mut self, n: usize, event: &Event) {
        match event {
            Event::Proposed { zxid, .. } => self.newest_proposal = self.newest_proposal.max(*zxid),
            Event::MembersInForce { version, .. } if Zxid(*version).counter() > 0 && self.zookeepers.contains(&n) => {
                self.reconfigured.insert(n);
            }
            Event::Elected { .. } | Event::RoleChanged { role: Role::Looking, .. } => _ = self.reconfigured.remove(&n),
            _ => {}
        }
    }

    /// Records that `len` bytes have arrived from the side `from` of a connection.
    pub(super) fn arrived(&mut self, id: ConnId, from: usize, len: usize) {
        if let Some(link) = self.links.get_mut(&id).filter(|_| from == 0) {
            link.leader_receives(len, self.newest_proposal);
        }
    }
}

impl World<'_> {
    /// Runs the timers that a ZooKeeper leader has missed in a pause, each at its own time, so that it notices none.
    pub(super) fn run_missed_timers(&mut self, n: usize) {
        if !self.mixed.counts_pauses || !self.mixed.zookeepers.contains(&n) {
            return;
        }
        let node = &mut self.nodes[n];
        let (now, mut last) = (node.clock.now(self.now), Millis::MIN);
        let Some(Process::Server(peer)) = &mut node.process else { return };
        while matches!(peer.role(), Role::Leading | Role::Standalone)
            && let Some(due) = peer.next_deadline().map(|at| at.max(last + 1)).filter(|at| *at < now.mono_ms)
        {
            last = due;
            peer.step(Now { mono_ms: due, wall_ms: now.wall_ms - (now.mono_ms - due) }, Input::Tick, &mut node.out);
        }
        self.execute_actions(n);
    }

    /// Returns what goes on the wire in place of the bytes that server `n` sends, if ZooKeeper is involved.
    pub(super) fn rewrite_for_zookeeper(&mut self, n: usize, id: ConnId, side: usize, bytes: &[u8]) -> Option<Vec<u8>> {
        let mixed = &mut self.mixed;
        let conn = self.net.get(id).filter(|_| !mixed.zookeepers.is_empty())?;
        let [learner, leader] = conn.ends.map(|end| mixed.zookeepers.contains(&(end.host as usize)));
        match conn.port {
            Port::Election if mixed.reconfigured.contains(&n) => Some(without_rounds(bytes)),
            Port::Quorum if learner || leader => {
                let link = mixed.links.entry(id).or_insert_with(|| {
                    let server = self.nodes.get(conn.ends[1].host as usize).and_then(Node::server);
                    QuorumLink::new(learner, leader, server.map_or(Zxid::ZERO, Peer::logged_zxid))
                });
                let rewritten = link.rewrite(side == 1, bytes);
                if let Some((happened, rule)) = link.violation.take() {
                    self.show(&Moment::Mishandled { n, happened: &happened, rule });
                }
                Some(rewritten)
            }
            _ => None,
        }
    }
}
