//! Runs the servers that stand in for ZooKeeper in a mixed ensemble. `crate::check::zookeeper` has their behaviour.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::event::{Event, Port, Role};
use quorate_core::ids::Zxid;

use super::World;
use crate::check::zookeeper::{QuorumLink, without_rounds};
use crate::spec::RunSpec;
use crate::world::hook::Moment;
use crate::world::network::ConnId;

/// The ZooKeeper servers of a run and their connections.
#[derive(Debug)]
pub(crate) struct Mixed {
    pub(crate) zookeepers: BTreeSet<usize>,
    links: BTreeMap<ConnId, QuorumLink>,
    /// The ZooKeeper servers that have activated a reconfiguration since their last election.
    reconfigured: BTreeSet<usize>,
    newest_proposal: Zxid,
}

impl Mixed {
    pub(super) fn new(spec: &RunSpec) -> Self {
        let zookeepers = spec.topology.zookeeper.iter().filter_map(|name| crate::base::names::server(name)).collect();
        Self { zookeepers, links: BTreeMap::new(), reconfigured: BTreeSet::default(), newest_proposal: Zxid::ZERO }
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
}

impl World<'_> {
    /// Returns what goes on the wire in place of the bytes that server `n` sends, if ZooKeeper is involved.
    pub(super) fn rewrite_for_zookeeper(&mut self, n: usize, id: ConnId, side: usize, bytes: &[u8]) -> Option<Vec<u8>> {
        let mixed = &mut self.mixed;
        let conn = self.net.get(id).filter(|_| !mixed.zookeepers.is_empty())?;
        let [learner, leader] = conn.ends.map(|end| mixed.zookeepers.contains(&(end.host as usize)));
        match conn.port {
            Port::Election if mixed.reconfigured.contains(&n) => Some(without_rounds(bytes)),
            Port::Quorum if learner || leader => {
                let link = mixed.links.entry(id).or_insert_with(|| QuorumLink::new(learner, leader));
                let rewritten = link.rewrite(side == 1, bytes, mixed.newest_proposal);
                if let Some((happened, rule)) = link.violation.take() {
                    self.show(&Moment::Mishandled { n, happened: &happened, rule });
                }
                Some(rewritten)
            }
            _ => None,
        }
    }
}
