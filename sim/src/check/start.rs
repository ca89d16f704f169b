//! Initialises the checks with the histories on the initial disks.

use std::rc::Rc;

use quorate_core::ids::Zxid;
use quorate_core::zab::payload_hash;

use super::proposals::{ProposalId, ProposalTree, ROOT};
use super::{Checks, order, tree};
use crate::spec::RunSpec;
use crate::spec::initial::{Histories, record};

impl Checks {
    /// Records the contents of the initial disks as proposals made before the run began.
    pub(super) fn start_from(&mut self, spec: &RunSpec) {
        let g = &mut self.proposals;
        let histories = Histories::new(&spec.topology);
        let add_history = |g: &mut ProposalTree, history: &[Zxid]| {
            history.iter().fold(ROOT, |parent, zxid| {
                g.find(*zxid, parent).unwrap_or_else(|| {
                    let record = record(*zxid);
                    g.propose(*zxid, payload_hash(&record), parent, record)
                })
            })
        };
        let tip = add_history(g, &histories.tip());
        let left: Vec<ProposalId> =
            histories.snapshots().iter().map(|(_, _, history)| add_history(g, history)).collect();
        for (n, (name, disk)) in spec.topology.initial.iter().enumerate() {
            add_history(g, &histories.log(name));
            if disk.strays
                && let Some(server) = (0..g.servers.len()).find(|n| crate::base::names::host_name(*n) == *name)
            {
                (g.servers[server].diverged_undetected, g.servers[server].started_diverged) = (true, true);
            }
            if disk.cur > 0 {
                g.open_before(n, disk.cur);
            }
        }
        // Quorate's snapshots contain only committed transactions. The scenario has been validated, so those form a
        // single path.
        let begun = order::extend(g, tip).and_then(|new| {
            tree::committed(g, &new, Rc::make_mut(&mut self.model), &mut self.clients, &mut self.watches)
        });
        debug_assert!(begun.is_ok(), "{begun:?}");
        for at in left {
            self.proposals.mark_foreign_snapshot(at);
        }
    }
}
