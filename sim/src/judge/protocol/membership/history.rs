//! Every reconfiguration that was proposed in a run, and which logs contain it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::config::Configuration;
use quorate_core::ids::{Epoch, Zxid};

#[derive(Debug, Default)]
pub(super) struct History {
    /// The configuration of each `reconfig` transaction.
    pub(super) proposed: BTreeMap<Zxid, Arc<Configuration>>,
    /// The versions that a quorum has made final.
    pub(super) committed: BTreeSet<i64>,
    /// The last zxid before each established epoch.
    bases: BTreeMap<Epoch, Zxid>,
    /// Whether a zxid no longer identifies a log, because an epoch has begun twice or a server has run standalone.
    pub(super) is_forked: bool,
}

impl History {
    pub(super) fn establish(&mut self, epoch: Epoch, base: Zxid) {
        self.is_forked |= self.bases.insert(epoch, base).is_some();
        let versions: Vec<i64> = self.in_log(base).map(|(_, members)| members.version).collect();
        self.committed.extend(versions);
    }

    /// Returns the reconfigurations in a log that ends at `last`, newest first.
    pub(super) fn in_log(&self, last: Zxid) -> impl Iterator<Item = (Zxid, &Arc<Configuration>)> {
        let before = |end: &Zxid| self.bases.get(&end.epoch()).copied().filter(|base| base.epoch() < end.epoch());
        let ends = std::iter::successors(Some(last), before);
        ends.flat_map(|end| self.proposed.range(Zxid::new(end.epoch(), 0)..=end).rev()).map(|(at, next)| (*at, next))
    }
}
