//! What happens to the volumes of one site: they are set back, copied in part, or missing for a while.

use std::collections::VecDeque;

use super::plan::{DEPLOYMENTS, Deployment, MAX_DELAY_TICKS, Plan, Restart, Step, Volume, one_of};
use crate::base::rng::Stream;

/// A server records where its three newest epochs end, so only a log before those vanishes without a trace.
const REBOOTS: usize = 5;

pub(super) fn draw(s: &mut Stream, accidents: i64) -> Plan {
    let (mut steps, has_past) = (VecDeque::new(), s.permille(350));
    let deployment = if s.permille(120) { Deployment::Standalone } else { one_of(s, &DEPLOYMENTS) };
    let is_fixed = deployment.is_fixed();
    if has_past {
        let earlier = if is_fixed { Deployment::Reconfig } else { deployment };
        steps.extend([Step::Install { site: 0, deployment: earlier, size: one_of(s, &[1, 3]) }, Step::Uninstall]);
    }
    let mut size = match deployment {
        Deployment::Standalone => 1,
        Deployment::Lines => one_of(s, &[3, 3, 5]),
        _ => one_of(s, &[1, 3]),
    };
    steps.extend([Step::Install { site: 0, deployment, size }, Step::BackUp]);
    if has_past && deployment.joins() && size == 1 && s.permille(500) {
        steps.push_back(Step::GrowOntoOldVolumes(3));
        return Plan { steps, has_trial: false };
    }
    for _ in 0..accidents {
        let was_alone = size == 1;
        if !is_fixed && size < 5 && s.permille(700) {
            size += 2;
            steps.push_back(Step::Resize { voters: (0..size).collect(), by_size: s.permille(500) });
        }
        if was_alone && size > 1 && s.permille(350) {
            // The volume of an ensemble of one is a quorum by itself, and only the others can object.
            let silent_ticks = s.log_between(1, 10 * MAX_DELAY_TICKS);
            let restarts = vec![Restart { silent_ticks, ..Restart::plain(0, Volume::Older) }];
            steps.push_back(Step::Mishap { restarts, ticks_at_one: 0 });
            continue;
        }
        steps.extend(s.permille(300).then_some(Step::BackUp));
        let common = volume(s, has_past);
        if matches!(common, Volume::WithoutLog(_)) {
            steps.extend(vec![Step::Reboot; REBOOTS]);
        }
        let stopped = (size > 1 && s.permille(400)).then(|| s.index(size));
        steps.extend(stopped.map(Step::Stop));
        steps.push_back(Step::Mishap { restarts: restarts(s, size, stopped, common, has_past), ticks_at_one: 0 });
    }
    Plan { steps, has_trial: false }
}

fn volume(s: &mut Stream, has_past: bool) -> Volume {
    match s.below(10) {
        0 => Volume::Own,
        1 => Volume::Empty,
        2 | 3 => Volume::Unmounted(s.between(1, 3 * MAX_DELAY_TICKS)),
        4 => Volume::OlderFiles,
        5 | 6 => Volume::CutShort { share: s.below(1000), is_second_pass: s.permille(500) },
        7 => Volume::WithoutLog(s.index(3)),
        8 if has_past => Volume::Earlier,
        _ => Volume::Older,
    }
}

/// One cause usually hits several machines in the same way, often the first ones. The others may restart too.
fn restarts(s: &mut Stream, size: usize, stopped: Option<usize>, common: Volume, has_past: bool) -> Vec<Restart> {
    let mut machines: Vec<usize> = (0..size).filter(|n| Some(*n) != stopped).collect();
    if s.permille(500) {
        s.shuffle(&mut machines);
    }
    machines.truncate(s.between(1, size as u64) as usize);
    let (is_outage, has_outdated_lines) = (s.permille(500), s.permille(300));
    let silent_ticks = if s.permille(400) { s.log_between(1, 10 * MAX_DELAY_TICKS) } else { 0 };
    let restart = |n: usize| {
        let late_ticks = if s.permille(400) { s.between(1, MAX_DELAY_TICKS) } else { 0 };
        if !machines.contains(&n) {
            return (is_outage || Some(n) == stopped)
                .then_some(Restart { late_ticks, ..Restart::plain(n, Volume::Own) });
        }
        let volume = match s.below(5) {
            0 => volume(s, has_past),
            1..4 if has_outdated_lines => Volume::Own,
            _ => common,
        };
        Some(Restart { late_ticks, silent_ticks, has_outdated_lines, ..Restart::plain(n, volume) })
    };
    (0..size).filter_map(restart).collect()
}
