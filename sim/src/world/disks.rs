//! Runs the two lanes of a server's disk, and determines the completion time and result of each operation.

use quorate_core::error::DiskError;
use quorate_core::event::{Dir, DiskOp, Input, Lane as LaneName};
use quorate_core::ids::DiskOpId;

use crate::base::time::NEVER;
use crate::check::observe::{DiskFault, Obs};
use crate::disk::SimDisk;
use crate::spec::When;
use crate::spec::effect::Effect;
use crate::world::World;
use crate::world::hook::Moment;
use crate::world::node::Lane;
use crate::world::queue::SimEvent;

impl World<'_> {
    pub(super) fn queue_disk(&mut self, n: usize, lane: LaneName, op_id: DiskOpId, op: DiskOp) {
        let lane = usize::from(lane == LaneName::Bulk);
        let node = &mut self.nodes[n];
        node.lanes[lane].ops.push_back((op_id, op));
        if node.lanes[lane].due.is_none() {
            self.begin_disk(n, lane);
        }
    }

    /// Starts the first operation in a lane.
    pub(crate) fn begin_disk(&mut self, n: usize, lane: usize) {
        let spec = &self.spec.disk;
        let node = &mut self.nodes[n];
        let Some((_, op)) = node.lanes[lane].ops.front() else {
            node.lanes[lane].due = None;
            return;
        };
        // ZooKeeper syncs no directory, and has no files beside `version-2`.
        let is_zookeeper = self.spec.settings.is_production() && self.mixed.zookeepers.contains(&n);
        let dist = match op {
            DiskOp::Fsync(file) if !is_zookeeper || file.dir != Dir::Side => &spec.fsync,
            DiskOp::FsyncDir(_) if !is_zookeeper => &spec.fsync,
            _ => &spec.write,
        };
        let slow = node.active_faults.slow_disk;
        let latency = node.disk_stream.draw(dist);
        let latency = latency.saturating_mul(slow.map_or(1, |s| s.value));
        let due = self.now.saturating_add(latency).min(NEVER - 1);
        node.lanes[lane].due = Some(due);
        node.lanes[lane].began = self.now;
        node.lanes[lane].slow = slow.is_some();
        if let Some(slow) = slow {
            self.faults.mark_effective(slow.fault_id);
        }
        self.queue.push(due, SimEvent::Disk { node: n as u32, incarnation: node.incarnation, lane: lane as u8 });
    }

    pub(super) fn disk_done(&mut self, n: usize, incarnation: u32, lane: usize) {
        let node = &mut self.nodes[n];
        if node.incarnation != incarnation || node.lanes[lane].due != Some(self.now) {
            return;
        }
        if node.paused {
            node.lanes[lane].due = Some(NEVER);
            return;
        }
        if let Some(slow) = node.active_faults.slow_steps
            && node.busy_until > self.now
        {
            node.lanes[lane].due = Some(node.busy_until);
            self.queue.push(node.busy_until, SimEvent::Disk { node: n as u32, incarnation, lane: lane as u8 });
            self.faults.mark_effective(slow.fault_id);
            return;
        }
        let Some((op_id, op)) = node.lanes[lane].ops.pop_front() else { return };
        let began = node.lanes[lane].began;
        let effect = Effect::of_disk(&op);
        if self.effect(n, effect, When::Before) {
            return;
        }
        // Purging also syncs directories, on the bulk lane, but no acknowledgement depends on that. During a repair, a
        // failed write is repeated in a new file.
        let log = lane == 0 && SimDisk::is_log_path(&op) && !self.nodes[n].is_repairing();
        let failure = self.disk_failure(n, (effect, log), &op);
        let node = &mut self.nodes[n];
        let result = failure.map_or_else(|| node.disk.execute(&op), Err);
        for by in std::mem::take(&mut node.disk.faults_hit) {
            self.faults.mark_effective(by);
        }
        if result == Err(DiskError::Full) {
            self.faults.mark_effective(self.nodes[n].active_faults.full_by);
            self.journal.observe(Obs::Disk { node: n, fault: DiskFault::Full, log });
        }
        self.journal.cases.on_disk_result(n, &self.nodes[n].disk, &op, result.as_ref().err());
        if result.is_ok() {
            self.show(&Moment::DiskDone(n, &op));
        }
        if let (DiskOp::Unlink(name), Ok(_)) = (&op, &result) {
            self.journal.observe(Obs::Unlinked { node: n, name, disk: &self.nodes[n].disk });
        }
        if let Some(reporter) = &mut self.journal.reporter {
            reporter.disk(self.now, began, n, &op, result.as_ref().err());
        }
        if (result.is_ok() && self.tear(n, &op)) || self.effect(n, effect, When::After) {
            return;
        }
        self.begin_disk(n, lane);
        self.journal.digest.number(self.now ^ op_id.0 ^ ((n as u64) << 48));
        let Lane { ops, completions: ended, .. } = &mut self.nodes[n].lanes[lane];
        let waits = !op.is_urgent(result.is_err());
        ended.push((op_id, result));
        if waits && !ops.is_empty() && ended.len() < DiskOp::HELD_BACK {
            return;
        }
        let mut ended = std::mem::take(ended);
        for (op_id, result) in ended.drain(..) {
            self.push_input(n, Input::Disk { ticket: op_id, result });
        }
        self.nodes[n].lanes[lane].completions = ended;
        self.end_turn(n);
    }
}
