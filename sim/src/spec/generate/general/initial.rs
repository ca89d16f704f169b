//! Draws the disks of an ensemble that has stopped at a bad moment.

use super::one_of;
use crate::base::names::host_name;
use crate::base::rng::Stream;
use crate::spec::{InitialDisk, LeftBy, RunSpec};

/// All voters share the start of epoch 1, and have tails of different lengths. In half of the runs a quorum has gone on
/// to epoch 2, so the tails of the others may have to be truncated.
pub(super) fn draw(s: &mut Stream, spec: &mut RunSpec) {
    spec.topology.voters = one_of(s, &[3, 3, 5]);
    let mut voters: Vec<usize> = (0..spec.topology.voters as usize).collect();
    s.shuffle(&mut voters);
    let in_second_epoch = if s.permille(500) { voters.len() / 2 + 1 } else { 0 };
    let shared = s.between(1, 8);
    let inherited = shared + s.below(3);
    let zxids = |epoch: u64, last: u64| (1..=last).map(move |counter| format!("{epoch}.{counter}"));
    for (place, n) in voters.into_iter().enumerate() {
        let (epoch, log) = if place < in_second_epoch {
            (2, zxids(1, inherited).chain(zxids(2, s.below(4))).collect())
        } else {
            (1, zxids(1, shared + s.below(6)).collect())
        };
        let snapshots = s.permille(800).then(|| format!("1.{}", s.between(1, shared))).into_iter().collect();
        let left_by = one_of(s, &[None, None, Some(LeftBy::Java), Some(LeftBy::Java35)]);
        // A server may have promised an epoch that never began.
        let acc = epoch + i64::from(s.permille(200));
        let disk = InitialDisk { log, snapshots, acc, cur: epoch, left_by, ..InitialDisk::default() };
        spec.topology.initial.insert(host_name(n), disk);
    }
}
