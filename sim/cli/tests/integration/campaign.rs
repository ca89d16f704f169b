//! Tests of the totals of a campaign.

use quorate_sim_cli::campaign::{Amount, FLOOR_RUNS, Settings, Shard, Span, Summary};
use quorate_support::exit::SimExit;

#[test]
fn shards_cover_all_seeds_without_overlap() {
    for whole in [Span { from: 5, to: 5 + 17 }, Span { from: 0, to: 3 }, Span { from: 7, to: u64::MAX }] {
        let mut at = whole.from;
        for index in 0..6 {
            let part = Shard { index, of: 6 }.part(whole);
            assert_eq!(part.from, at);
            at = part.to;
        }
        assert_eq!(at, whole.to);
    }
}

fn summary(runs: u64) -> Summary {
    let mut s = Summary::new(Settings { floors: true, ..Settings::default() }, None);
    s.runs = runs;
    s.pass = runs;
    s.worked = runs;
    s.leader_changes.sum = runs;
    s.faults_effective.sum = 3 * runs;
    s
}

#[test]
fn missed_thresholds_fail_the_campaign() {
    assert_eq!(summary(1000).finish(), SimExit::Clean);
    let lacking: [fn(&mut Summary); 5] = [
        |s| s.worked = 949,
        |s| s.leader_changes.sum = 999,
        |s| s.faults_effective.sum = 2999,
        |s| s.inconclusive = 11,
        |s| s.widened = 41,
    ];
    for degrade in lacking {
        let mut s = summary(1000);
        degrade(&mut s);
        assert_eq!(s.finish(), SimExit::Floors);
        assert_eq!(s.shortfalls.len(), 1, "{:?}", s.shortfalls);
        s.settings.floors = false;
        assert_eq!(s.finish(), SimExit::Clean);
    }
    let mut few = summary(FLOOR_RUNS - 1);
    few.worked = 0;
    assert_eq!(few.finish(), SimExit::Clean);
    let mut worse = summary(1000);
    worse.worked = 0;
    worse.liveness_failures = 1;
    assert_eq!(worse.finish(), SimExit::Liveness);
}

#[test]
fn join_adds_the_counters() {
    let (mut a, mut b) = (summary(2), summary(3));
    a.commits = Amount { sum: 30, min: 10, mean: 15.0 };
    b.commits = Amount { sum: 30, min: 5, mean: 10.0 };
    a.seeds = vec![Span { from: 3, to: 5 }];
    b.seeds = vec![Span { from: 0, to: 3 }];
    a.join(b);
    assert_eq!(a.commits, Amount { sum: 60, min: 5, mean: 12.0 });
    assert_eq!(a.seeds, [Span { from: 0, to: 5 }]);
    assert_eq!(a.runs, 5);
}

#[test]
fn summary_round_trips_through_json() {
    let mut s = summary(1000);
    s.finish();
    assert_eq!(serde_json::from_str::<Summary>(&s.json()).ok(), Some(s));
}
