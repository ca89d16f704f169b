//! Tracks which hosts are healthy, from what the simulator has done to them and not from what they report.
//!
//! A host is *troubled* while a fault affects it, and *healthy* once every timeout that the fault started has passed.
//! A network fault troubles its smaller side, so the healthy hosts can all reach each other.

use super::World;
use crate::clock::TRUE_RATE;
use crate::spec::{FaultKind, FaultSpec};
use crate::time::Micros;

impl World<'_> {
    /// Returns how long a server may take to notice a fault: syncLimit, and the ticks between two pings.
    pub(super) fn detection_time(&self) -> Micros {
        self.ticks(self.spec.timing.sync_limit + 2)
    }

    /// Returns the time from which a host is healthy, unless another fault hits it.
    pub(super) fn healthy_from(&self, host: usize) -> Micros {
        self.service.troubled_at[host] + self.detection_time()
    }

    pub(super) fn is_healthy(&self, host: usize) -> bool {
        self.healthy_from(host) <= self.now
    }

    pub(super) fn mark_troubled(&mut self, host: usize) {
        self.service.troubled_at[host] = self.now;
    }

    /// Marks the hosts that a fault hits when it is injected. This covers the faults that end before the next review.
    pub(super) fn mark_targets(&mut self, fault: &FaultSpec) {
        let sides = [&fault.node, &fault.from, &fault.to].map(|side| side.as_ref().map(|_| self.named(side.as_ref())));
        match &sides {
            // These pick one connection, so a host on either side may lose it.
            [_, Some(from), Some(to)] if matches!(fault.kind, FaultKind::Cut | FaultKind::HalfOpen) => {
                self.mark_hosts(from);
                self.mark_hosts(to);
            }
            [_, Some(from), Some(to)] => self.mark_smaller_side(from, to),
            _ => sides.iter().flatten().for_each(|hosts| self.mark_hosts(hosts)),
        }
    }

    fn mark_hosts(&mut self, hosts: &[bool]) {
        (0..hosts.len()).filter(|host| hosts[*host]).for_each(|host| self.mark_troubled(host));
    }

    fn mark_smaller_side(&mut self, from: &[bool], to: &[bool]) {
        let size = |side: &[bool]| side.iter().filter(|named| **named).count();
        for (side, other) in [(from, to), (to, from)] {
            if size(side) <= size(other) {
                self.mark_hosts(side);
            }
        }
    }

    /// Marks the hosts that a fault is affecting now.
    pub(super) fn review_health(&mut self) {
        let net = &self.net;
        let sides: Vec<[Vec<bool>; 2]> = if self.faults.over {
            let abandoned: Vec<bool> = net.healed_hosts.iter().map(|healed| !healed).collect();
            vec![[abandoned.clone(), abandoned]]
        } else {
            let blocks = net.blocks.iter().map(|rule| [&rule.from, &rule.to]);
            let slow = net.slow.iter().map(|rule| [&rule.from, &rule.to]);
            let paths = net.paths.iter().map(|rule| [&rule.from, &rule.to]);
            let noise = net.noise.iter().map(|rule| [&rule.from, &rule.to]);
            blocks.chain(slow).chain(paths).chain(noise).map(|sides| sides.map(Clone::clone)).collect()
        };
        sides.iter().for_each(|[from, to]| self.mark_smaller_side(from, to));
        for host in 0..self.nodes.len() + self.clients.len() {
            let client = host.checked_sub(self.nodes.len());
            if client.map_or_else(|| self.is_server_troubled(host), |c| self.clients[c].paused) {
                self.mark_troubled(host);
            }
        }
    }

    fn is_server_troubled(&self, n: usize) -> bool {
        let (node, faults) = (&self.nodes[n], &self.nodes[n].active_faults);
        let is_slow = [faults.slow_disk, faults.slow_receiver, faults.slow_steps, faults.late_timers];
        node.server().is_none_or(|peer| peer.recovering().is_some())
            || node.paused
            || is_slow.iter().any(Option::is_some)
            || faults.failing_disk.is_some()
            || node.disk.full
            || node.clock.rate() != TRUE_RATE
            || node.ground_truth.needs_leader
            || self.has_damaged_disk(n)
            || self.net.host_of(n) != n
            || crate::setup::impostor(self.spec) == Some(n)
    }
}
