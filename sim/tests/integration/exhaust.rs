//! Tests the exhaustive search, which runs a small ensemble through every order of events.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use quorate_sim::exhaust::{
    Bounds, Choice, Choices, Counterexample, MembershipChange, Progress, Root, SCHEMA, State, VisitedStates, roots,
    search,
};

#[derive(Default)]
struct Visited {
    seen: RefCell<BTreeSet<u64>>,
    total: Cell<Progress>,
}

impl VisitedStates for Visited {
    fn is_new(&self, digest: u64) -> bool {
        self.seen.borrow_mut().insert(digest)
    }
    fn go_on(&self, done: &Progress) -> bool {
        self.total.set(self.total.get().and(done));
        true
    }
}

const fn bounds(writes: u32, crashes: u32) -> Bounds {
    Bounds { servers: 3, writes, crashes, cuts: 0, lapses: 0 }
}

fn search_all(bounds: &Bounds, mutant: Option<&str>) -> (Option<Counterexample>, Progress) {
    let all = Visited::default();
    let found = match State::start(bounds, mutant, false) {
        Ok(start) => search(&start, &Root::whole(), &all),
        Err(violation) => Some(Counterexample { choices: Vec::new(), violation: violation.into() }),
    };
    (found, all.total.get())
}

#[test]
fn two_writes_in_every_order() {
    let (found, done) = search_all(&bounds(2, 0), None);
    assert!(found.is_none(), "{found:?}");
    assert!((done.covered - 1.0).abs() < 1e-9, "{done:?}");
    assert!(done.states > 500 && done.ends > 0, "{done:?}");
}

#[test]
fn crash_and_disconnect_at_every_point() {
    for (bounds, min_states) in [(bounds(0, 1), 500), (Bounds { cuts: 1, ..bounds(1, 0) }, 100)] {
        let (found, done) = search_all(&bounds, None);
        assert!(found.is_none(), "{bounds:?}: {found:?}");
        assert!((done.covered - 1.0).abs() < 1e-9 && done.states > min_states, "{bounds:?}: {done:?}");
    }
}

#[test]
fn saved_choices_may_begin_with_failover() {
    let mut start = State::start(&bounds(1, 0), None, false).expect("starts");
    let before = start.choices();
    assert!(start.allows(Choice::Failover));
    start.take(Choice::Failover).expect("is accepted");
    assert_eq!(start.choices(), before);
}

fn search_reconfiguration(
    change: &str,
    writes: u32,
    crashes: u32,
    mutant: Option<&str>,
) -> (Option<Counterexample>, Progress) {
    let change: MembershipChange = change.parse().expect("a valid reconfiguration");
    let bounds = Bounds { servers: change.servers(), ..bounds(writes, crashes) };
    let mut start = State::start(&bounds, mutant, false).expect("starts");
    start.take(Choice::Plan(change)).expect("the initial configuration is active");
    assert!(!start.allows(Choice::Plan(change)), "only one reconfiguration may be planned");
    let all = Visited::default();
    (search(&start, &Root::whole(), &all), all.total.get())
}

/// The suite `exhaust` of `.ci/long` adds a write to the first of these, and a crash to the last.
#[test]
fn reconfiguration_in_every_order() {
    for (change, writes, crashes) in [("vvv:vv-", 0, 0), ("vvo:vvv", 1, 0), ("vv-:vvv", 1, 0)] {
        let (found, done) = search_reconfiguration(change, writes, crashes, None);
        assert!(found.is_none(), "{change}: {found:?}");
        assert!((done.covered - 1.0).abs() < 1e-9 && done.states > 100, "{change}: {done:?}");
    }
}

#[test]
#[cfg(feature = "mutants")]
fn reconfiguration_committed_by_only_one_quorum_is_found() {
    for (mutant, change) in [("K13", "vv-:vvv"), ("Q35", "vvv:vv-")] {
        let (found, _) = search_reconfiguration(change, 0, 0, Some(mutant));
        assert_eq!(found.map(|found| found.violation.invariant), Some("Z11"), "{mutant}");
    }
}

/// Searching all partitions of the state space covers the same states as one complete search.
#[test]
fn partitioned_search_equals_complete_search() {
    for bounds in [bounds(2, 0), bounds(0, 1)] {
        let (_, whole) = search_all(&bounds, None);
        let all = Visited::default();
        let start = State::start(&bounds, None, false).expect("starts");
        let parts = roots(&start, 20, &all).expect("no invariant is violated");
        assert!(parts.len() >= 20, "{}", parts.len());
        for part in &parts {
            assert!(search(&start, part, &all).is_none());
        }
        let done = all.total.get();
        assert_eq!((done.states, done.steps, done.ends), (whole.states, whole.steps, whole.ends), "{bounds:?}");
        assert!((done.covered - 1.0).abs() < 1e-9);
    }
}

/// Reusing cached Peer and disk steps from other event orders must not change the result.
#[test]
fn cached_steps_equal_executed_steps() {
    let bounds = Bounds { cuts: 1, lapses: 1, ..bounds(2, 2) };
    let start = || State::start(&bounds, None, true).expect("starts");
    let one = start();
    for walk in 0..80_usize {
        // One state shares its cache with the earlier walks, and the second half of the walks uses a small cache. The
        // other state caches nothing.
        let (mut cached, mut uncached) = (one.clone(), start());
        cached.remember(if walk < 40 { 50_000 } else { 300 });
        uncached.remember(0);
        assert_eq!(cached.take_trace(), uncached.take_trace());
        for step in 0..400_usize {
            let choices = cached.choices();
            assert_eq!(choices, uncached.choices(), "walk {walk}, choice {step}");
            if choices.is_empty() {
                break;
            }
            let choice = choices[(walk * 31 + step * 17 + step * step * 7) % choices.len()];
            for state in [&mut cached, &mut uncached] {
                state.take(choice).unwrap_or_else(|v| panic!("walk {walk}, {choice}: {v:?}"));
            }
            assert_eq!(cached.take_trace(), uncached.take_trace(), "walk {walk}, {choice}");
        }
    }
}

/// Regression test. The server's fsync was an explicit choice when it lost its leader, but fsyncs are not choices
/// during recovery. The fsync therefore never completed, the server received no more input, and the search never
/// terminated.
#[test]
fn server_recovers_after_losing_its_leader_during_truncation() {
    let bounds = bounds(1, 2);
    let mut state = State::start(&bounds, None, true).expect("starts");
    let take = |state: &mut State, path: &str| {
        for choice in path.split(", ") {
            let choice: Choice = choice.parse().expect("a choice");
            assert!(state.allows(choice), "{choice}");
            state.take(choice).expect("no invariant is violated");
        }
    };
    take(&mut state, "write s3, crash s3 keep");
    // The others elect a leader before s3 returns with its uncommitted write.
    while !state.take_trace().iter().any(|line| line.contains("kind: Trunc")) {
        let choices = state.choices().into_iter().filter(|choice| !matches!(choice, Choice::Crash { .. }));
        let choice =
            choices.min_by_key(|choice| matches!(choice, Choice::Restart { .. })).expect("a truncation is due");
        state.take(choice).expect("no invariant is violated");
    }
    take(&mut state, "deliver s2 s3");
    assert!(state.allows(Choice::Disk { node: 2, bulk: false }), "the truncation waits for an fsync");
    take(&mut state, "crash s2 lose, deliver s2 s1, deliver s2 s3");
    let rest = std::iter::from_fn(|| {
        let choice = state.choices().first().copied()?;
        state.take(choice).expect("no invariant is violated");
        Some(choice)
    });
    let rest: Vec<Choice> = rest.take(300).collect();
    assert!(rest.len() < 300, "the run does not terminate: {:?}", &rest[290..]);
}

#[test]
fn choices_round_trip_through_json() {
    let bounds = bounds(1, 0);
    let mut state = State::start(&bounds, None, false).expect("starts");
    let mut choices = Vec::new();
    while let Some(choice) = state.choices().first().copied() {
        state.take(choice).expect("no invariant is violated");
        choices.push(choice);
    }
    let list = Choices { schema: SCHEMA.into(), mutant: None, bounds, choices, breaks: None };
    let text = list.to_json();
    assert!(Choices::claims(&text));
    assert_eq!(Choices::parse("f", &text).as_ref(), Ok(&list));
    let mut lines = 0;
    let done = list.replay(Some(&mut |_| lines += 1));
    assert!(done.violation.is_none() && done.stuck.is_none() && lines > 50, "{done:?}, {lines} lines");
    for (bad, what) in [
        (text.replace("write s3", "write 3"), "invalid server"),
        (text.replace("\"crashes\"", "\"crash\""), "unknown field `crash`"),
        (text.replace("choices-1", "choices-2"), "expected \"quorate-choices-1\""),
        (text.replace("\"servers\": 3", "\"servers\": 0"), "bounds.servers"),
    ] {
        let e = Choices::parse("f", &bad).expect_err(what);
        assert!(e.starts_with("f: ") && e.contains(what), "{e}");
    }
    let stuck = Choices { choices: list.choices[1..].to_vec(), ..list }
        .replay(None)
        .stuck
        .expect("the replay is stuck without the write");
    assert_eq!((stuck.0, stuck.1[0].to_string().as_str()), (1, "write s3"));
}

/// The search finds each planted bug, and the shortened list of choices violates the same invariant.
#[test]
#[cfg(feature = "mutants")]
fn planted_bugs_are_found() {
    for (mutant, crashes, invariants) in
        [("K01", 0, &["Z13", "U1"][..]), ("K06", 0, &["Z3", "Z13", "Z2"]), ("B11", 1, &["Z13"]), ("B13", 1, &["Z13"])]
    {
        let bounds = bounds(1, crashes);
        let (found, done) = search_all(&bounds, Some(mutant));
        assert!(done.states < 100_000, "{mutant}: {done:?}");
        let found = found.unwrap_or_else(|| panic!("{mutant} was not found"));
        let found = quorate_sim::exhaust::shorten(&bounds, Some(mutant), found);
        assert!(invariants.contains(&found.violation.invariant), "{mutant}: {found:?}");
        let list = Choices {
            schema: SCHEMA.into(),
            mutant: Some(mutant.into()),
            bounds,
            choices: found.choices,
            breaks: Some(found.violation.invariant.into()),
        };
        let again = list.replay(None).violation.expect("the replay reproduces the violation");
        assert_eq!(Some(again.invariant), list.breaks.as_deref());
        let sound = Choices { mutant: None, ..list }.replay(None);
        assert!(sound.violation.is_none(), "{mutant}: {sound:?}");
    }
}
