//! Draws the named settings and the knobs.

use quorate_core::config::DigestAlgorithm;
use quorate_core::knob::Knob;

use super::situations::Situation;
use super::{in_range, one_of, stream};
use crate::base::rng::Stream;
use crate::spec::generate::kinds::Kind;
use crate::spec::latency::round_trip;
use crate::spec::{FaultKind, RunSettings, RunSpec, Setting};

/// The share of runs, per thousand, that have a given knob, without and with a script. A knob may derail a script.
const KNOB_PERMILLE: [u64; 2] = [250, 80];

pub(super) fn draw(kind: Kind, situation: Situation, spec: &RunSpec) -> RunSettings {
    let mut settings = RunSettings::default();
    for setting in Setting::ALL.iter().copied() {
        if let Some(value) = value(setting, kind, spec, &settings, &mut stream(spec, setting.name())) {
            settings.set(setting, value);
        }
    }
    // A knob could make a diverged server the source of a snapshot, which spreads its tree.
    if kind != Kind::Service && !has_diverged_tree(spec) {
        let permille = KNOB_PERMILLE[usize::from(situation.is_scripted())];
        // Only a focused run has the knobs from this one on.
        let known = Knob::ALL.iter().copied().take_while(|knob| *knob != Knob::TinyMemory);
        settings.knobs = known.filter(|knob| stream(spec, knob.name()).permille(permille)).collect();
    }
    settings
}

fn has_diverged_tree(spec: &RunSpec) -> bool {
    spec.topology.initial.values().any(|disk| disk.strays)
}

/// How a setting is drawn.
enum Draw {
    Range(u64, u64),
    OneOf(&'static [u64]),
}

const ON: Draw = Draw::OneOf(&[1]);
const OFF: Draw = Draw::OneOf(&[0]);

/// Returns the value of a setting, or `None` for its default. It may depend on the settings before it.
fn value(setting: Setting, kind: Kind, spec: &RunSpec, before: &RunSettings, s: &mut Stream) -> Option<u64> {
    use Draw::{OneOf, Range};
    use Setting as S;
    let (top, limits, tick) = (&spec.topology, &spec.limits, spec.timing.tick_ms.unsigned_abs());
    // A service run has no setting that delays or refuses, and only a safety run has one that can prevent progress.
    let (faulty, safety) = (kind != Kind::Service, kind == Kind::Safety);
    let (throttled, tokens) = (limits.connect_tokens > 0, u64::from(limits.connect_tokens));
    let drops = throttled && limits.connect_freeze_ms >= 0;
    let first_wait = before.min_notification.map_or(tick / 5, i64::unsigned_abs);
    let shortest_timeout = if safety { tick / 5 } else { (tick / 2).max(round_trip(spec) / 1000) };
    // A leader that may be left alone must serve the clients.
    let has_followers = !top.forced_members && top.scaling.is_empty() && top.voters > 2;
    let damages_files = [FaultKind::LoseFiles, FaultKind::BitRot].into_iter().any(|kind| spec.has_fault(kind));
    let (is_possible, permille, draw) = match setting {
        S::Production | S::IdleClients | S::OutcomesOnly | S::Episodes | S::ResumesChecks => return None,
        S::PageCache | S::LosesLogs | S::RestartSession | S::RestartLeaderTimeout => return None,
        S::ConnectLimit => (faulty, 150, Range(1, 10)),
        S::CnxTimeout => (faulty, 200, Range(if safety { tick / 5 } else { tick }, 8 * tick)),
        S::MinNotification => (faulty, 250, Range(if safety { 2 } else { 10 }, tick)),
        S::MaxNotification => (faulty, 200, Range(first_wait.max(10), 10 * tick)),
        S::LeaderConnectRetry => (faulty, 200, Range(1, tick)),
        S::ObserverDelay => (faulty && top.observers > 0, 300, Range(0, 4 * tick)),
        S::Sessionless => (faulty, 250, Range(if safety { tick / 2 } else { 3 * tick }, 20 * tick)),
        S::ContainerCheck => (faulty, 600, Range(tick, 6 * tick)),
        S::ContainerMaxPerMinute => (safety, 350, OneOf(&[1, 60, 600, 1200])),
        S::SlowRequest => (faulty, 200, Range(1, 5 * tick)),
        S::LeaderTimeout if s.permille(80) => return Some(0),
        S::LeaderTimeout => (true, 800, Range(shortest_timeout, shortest_timeout.max(3 * tick))),
        S::ConnectFillCount => (throttled, 400, Range(2, 8)),
        S::ConnectDropIncrease => (drops && safety, 600, OneOf(&[0, 100_000, 400_000, 1_000_000])),
        S::ConnectDropDecrease => (drops, 600, OneOf(&[20_000, 300_000, 1_000_000])),
        S::ConnectDecreaseBelow => (drops, 600, OneOf(&[1, 500_000, 1_000_000])),
        S::GlobalWeight | S::LocalWeight | S::RenewWeight => (tokens > 1, 500, Range(2, tokens)),
        S::MaxBuffer => (faulty && spec.workload.generate.data_max <= 256, 300, OneOf(&[1024, 2048, 4096, 65_536])),
        S::MaxBufferExtra => (faulty, 250, OneOf(&[1024, 4096])),
        S::PathDepth => (faulty, 450, OneOf(&[0, 3, 5, 5, 8])),
        S::PathBytes => (faulty, 450, OneOf(&[0, 40, 64, 300])),
        S::AclEntries => (faulty, 450, OneOf(&[0, 1, 2, 12])),
        S::Identities => (faulty, 450, OneOf(&[0, 5, 6, 8])),
        // The limit is at least three of the longest requests.
        S::InputBytes => (safety && before.max_buffer.is_some(), 400, Range(1, 16_000)),
        S::WatchBytes => (safety, 100, Range(300, 20_000)),
        S::ProcessBytes => (faulty, 150, Range(64 << 20, 1 << 36)),
        S::BudgetBadArguments => (!limits.memory_budget.is_empty(), 500, ON),
        S::SmallSnapshot => (limits.snapshot_log_permille > 0, 400, OneOf(&[1000, 2000, 4000, 4 << 20])),
        S::SnapSize => (faulty, 200, OneOf(&[0, 400, 1000, 3000, 10_000])),
        S::Compression => (faulty, 100, OneOf(&[1, 2])),
        S::FileCheck => (true, if damages_files { 850 } else { 150 }, Range(tick, 10 * tick)),
        S::ScrubInterval => (true, if damages_files { 700 } else { 150 }, Range(tick, 10 * tick)),
        // It is one of the combinations.
        S::SlowDiskTransfer => return None,
        S::Checksums if spec.has_fault(FaultKind::Corrupt) => (true, 150, OFF),
        S::Checksums => (true, 200, ON),
        S::TreeDigest => (!has_diverged_tree(spec), 80, OFF),
        S::LeaderServes => (has_followers, 80, OFF),
        S::KeeperDialect => (top.xid64_clients == 0, 100, OFF),
        S::Emulate353 => (spec.has_ttl(), 150, ON),
        S::FourLetterWords | S::MultiAddress => (true, 200, ON),
        S::LoneVoter if spec.joins() => (true, 1000, ON),
        // No disk of a lone voter may be damaged.
        S::LoneVoter => (top.reconfig && safety && spec.faults.generate.is_empty(), 400, ON),
        S::JoinResize => (spec.joins(), 1000, Range(3 * tick, 16 * tick)),
        S::JoinStale => (spec.joins(), 700, Range(0, 12 * tick)),
        S::JoinEvictions => (spec.joins(), 500, OneOf(&[30, 100, 200])),
        S::JoinLostDisks => (spec.joins(), 600, OneOf(&[30, 100, 300])),
        // Those runs are drawn apart.
        S::OperatorSteps | S::OperatorMishaps | S::VolumeAccidents => return None,
        S::SkipAcl => (!top.reconfig, 70, ON),
        S::EagerAclCheck => (true, 250, ON),
        S::DigestAuth => (faulty && !top.super_digest && !top.enforced_auth, 150, OFF),
        S::DigestAlgorithm => return s.permille(250).then(|| s.index(DigestAlgorithm::names().count()) as u64),
        S::Certificates => (true, 400, ON),
        S::X509Super | S::SaslMayFail | S::SaslSuper => (top.sasl, 400, ON),
        S::EnsembleNames => (faulty, 200, OneOf(&[0, 1, 1])),
        S::QuorumServerRequires => (top.quorum_logins && !top.impostor, 400, OFF),
        S::QuorumLoginServers => (before.quorum_server_requires.is_some(), 700, Range(0, spec.servers() as u64)),
    };
    (is_possible && s.permille(permille)).then(|| match draw {
        Range(low, high) => in_range(s, low, high),
        OneOf(values) => one_of(s, values),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_is_drawn_within_its_values() {
        let runs: Vec<_> = (0..6000).map(|seed| RunSpec::from_seed(seed).settings).collect();
        for setting in Setting::ALL {
            let values: Vec<i64> = runs.iter().filter_map(|run| run.get(*setting)).collect();
            assert!(values.len() >= 10, "{setting:?}: {values:?}");
            assert!(values.iter().all(|value| RunSpec::default().set_setting(setting.name(), *value).is_ok()));
        }
    }
}
