//! Tests of the health verdicts.

use quorate_core::config::{Ensemble, Member};

use super::*;

/// Builds an ensemble from one character per server: `L` leader, `f` follower, `o` observer, `l` lagging follower,
/// `e` in an election, `x` unresponsive voter, `-` unresponsive observer, `S` standalone, `?` cannot be queried.
fn ensemble(text: &str) -> Vec<ServerState> {
    let one = |(i, letter): (usize, char)| ServerState {
        sid: Sid(i as i64 + 1),
        votes: !matches!(letter, 'o' | '-'),
        role: match letter {
            'L' => Some(Role::Leading),
            'f' | 'l' => Some(Role::Following),
            'o' => Some(Role::Observing),
            'e' => Some(Role::Looking),
            'S' => Some(Role::Standalone),
            _ => None,
        },
        in_step: matches!(letter, 'L' | 'f' | 'o' | 'S'),
        clients: Some(7),
        fsync_ms: Some(4),
        p99_ms: Some(2),
        free_percent: Some(70),
        silent_ms: None,
        evidence: if letter == '?' { Evidence::None } else { Evidence::Direct },
        logged: Some(Zxid(0x1_0000_0010 + i as i64)),
        data_fault: None,
    };
    text.chars().enumerate().map(one).collect()
}

fn with_majority<T>(all: &[ServerState], check: impl FnOnce(&Quorum<'_>) -> T) -> T {
    let size = all.iter().filter(|s| s.votes).count() / 2 + 1;
    check(&Quorum { is: &|sids| sids.len() >= size, size: Some(size) })
}

/// Returns the first character of each server's decision: yes, wait, no, alone, down or unknown.
fn decisions(text: &str) -> String {
    let all = ensemble(text);
    let one = |s: &ServerState| with_majority(&all, |quorum| may_stop(s.sid, &all, quorum).may.name().chars().next());
    all.iter().filter_map(one).collect()
}

#[test]
fn may_stop_decision_for_each_ensemble_state() {
    for (servers, want) in [
        // With two voters, both are needed for a quorum.
        ("S", "a"),
        ("Lf", "nn"),
        // Three voters tolerate one stopped server.
        ("Lff", "yyy"),
        ("Lfl", "nny"),
        ("Lfx", "nnd"),
        ("xfe", "dnn"),
        ("eee", "nnn"),
        // Five voters with one lagging: stopping another one leaves a bare quorum.
        ("Lffff", "yyyyy"),
        ("Lfffl", "wwwwy"),
        ("Lfffx", "wwwwd"),
        ("Lffll", "nnnyy"),
        ("Lffxx", "nnndd"),
        ("Lfxxx", "nnddd"),
        // Four voters need three for a quorum.
        ("Lfff", "yyyy"),
        ("Lffx", "nnnd"),
        // Observers do not affect the quorum.
        ("Lffo", "yyyy"),
        ("Lfxo", "nndy"),
        ("Lff-", "yyyd"),
        ("exxo", "nddw"),
        ("Lo", "ay"),
        // A voter that cannot be queried counts neither as synced nor as down.
        ("Lf?", "uuy"),
        ("Lf???", "uuuuu"),
        ("Lfff?", "uuuuy"),
        ("e??", "nnn"),
    ] {
        assert_eq!(decisions(servers), want, "{servers}");
    }
}

#[test]
fn may_stop_advice_gives_the_reason() {
    let advice_text = |text: &str, sid| {
        let all = ensemble(text);
        let a = with_majority(&all, |quorum| may_stop(Sid(sid), &all, quorum));
        format!("{}: {}", a.short, a.why)
    };
    assert_eq!(
        advice_text("Lfffl", 2),
        "Wait for s5: Stopping it now leaves 3 voters in sync; one more failure could lose quorum."
    );
    assert_eq!(advice_text("Lfx", 2), "No: Stopping it leaves 1/3 voters in sync; a quorum needs 2.");
    assert_eq!(
        advice_text("Lff", 1),
        "Yes, but restart it last (leader): It transfers leadership before it stops, which pauses writes briefly."
    );
    assert!(advice_text("Lff", 9).starts_with("Not a member"));
}

/// A hierarchical quorum needs a majority in two of three groups of three, so a plain majority of servers is not
/// enough.
#[test]
fn may_stop_respects_hierarchical_groups() {
    let all = ensemble("Lffffffll");
    let is = |sids: &[Sid]| {
        let group = |g: i64| sids.iter().filter(|sid| (sid.0 - 1) / 3 == g).count() >= 2;
        (0..3).filter(|g| group(*g)).count() >= 2
    };
    let quorum = Quorum { is: &is, size: None };
    assert_eq!(may_stop(Sid(2), &all, &quorum).may, StopDecision::Wait);
    assert_eq!(may_stop(Sid(8), &all, &quorum).may, StopDecision::Yes);
    let all = ensemble("Lflfflfll");
    assert_eq!(may_stop(Sid(2), &all, &quorum).may, StopDecision::No);
    assert!(!may_stop(Sid(2), &all, &quorum).why.contains("needs"));
}

#[test]
fn may_stop_respects_weights() {
    let is = |sids: &[Sid]| sids.iter().map(|sid| [3, 1, 1, 0][sid.0 as usize - 1]).sum::<i64>() >= 3;
    let quorum = Quorum { is: &is, size: None };
    let all = ensemble("Lffx");
    assert_eq!([1, 2].map(|sid| may_stop(Sid(sid), &all, &quorum).may), [StopDecision::No, StopDecision::Yes]);
    assert_eq!(may_stop(Sid(2), &all, &quorum).why, "2 voters remain in sync; that is a quorum.");
    assert!(verdict(&all, &quorum, &[]).more.ends_with("quorum depends on s1."));
}

#[test]
fn a_serving_leader_is_never_reported_without_a_quorum() {
    for (servers, level) in
        [("L??", Severity::Attention), ("Lll", Severity::Attention), ("Lxx", Severity::Bad), ("e??", Severity::Bad)]
    {
        let all = ensemble(servers);
        assert_eq!(with_majority(&all, |q| verdict(&all, q, &findings(&all, q)).level), level, "{servers}");
    }
}

#[test]
fn a_restore_is_advised_only_if_no_running_server_has_data() {
    let advice = |all: &[ServerState]| -> String {
        with_majority(all, |quorum| findings(all, quorum)).into_iter().map(|f| f.remedy).collect()
    };
    for servers in ["exx", "e??", "eexxx"] {
        let advice = advice(&ensemble(servers));
        assert!(
            advice.contains("start s") && advice.contains("members force") && !advice.contains("restore"),
            "{advice}"
        );
    }
    assert!(advice(&ensemble("eexxx")).contains("on s2, which has the newest data"));
    let with_empty = |servers| {
        let mut all = ensemble(servers);
        all[0].logged = Some(Zxid::ZERO);
        all[0].data_fault = Some("empty".to_owned());
        advice(&all)
    };
    let deadlocked = with_empty("eex");
    assert!(deadlocked.contains("members resolve") && !deadlocked.contains("members force"), "{deadlocked}");
    assert!(with_empty("exx").contains("restore a backup"));
    let mut at_zero = ensemble("eee");
    for (fault, is_named) in [("empty", false), ("damaged", true)] {
        at_zero.iter_mut().for_each(|s| (s.logged, s.data_fault) = (Some(Zxid::ZERO), Some(fault.to_owned())));
        assert_eq!(!advice(&at_zero).contains("ports in the server.N"), is_named, "{fault}");
    }
    let mut without_admin_port = ensemble("eex");
    assert!(!advice(&without_admin_port).contains("members resolve"));
    without_admin_port[1].logged = None;
    assert!(advice(&without_admin_port).contains("members resolve"));
}

#[test]
fn restart_order_has_lagging_servers_first_and_leader_last() {
    let steps = restart_order(&ensemble("Lfolf-"));
    let sids: Vec<i64> = steps.iter().map(|s| s.sid.0).collect();
    assert_eq!(sids, [6, 4, 3, 2, 5, 1]);
    assert_eq!(steps[5].why, "is the leader: restart it last");
}

#[test]
fn verdicts_and_findings() {
    let summary = |all: &[ServerState]| {
        with_majority(all, |quorum| {
            let findings = findings(all, quorum);
            let titles: Vec<&str> = findings.iter().map(|f| &*f.title).collect();
            let v = verdict(all, quorum, &findings);
            format!("{} | {} | {}", v.text, v.more, titles.join("; "))
        })
    };
    assert_eq!(summary(&ensemble("Lff")), "Healthy. | 3/3 voters in sync; tolerates 1 failure. | ");
    assert_eq!(
        summary(&ensemble("Lfx")),
        "Serving. 1 problem to fix. | 2/3 voters in sync; one more failure loses quorum. | s3 is not responding"
    );
    assert_eq!(
        summary(&ensemble("exx")),
        "No quorum. The ensemble cannot accept writes. | 1/3 voters responding; a quorum needs 2. | s2 and s3 \
             are not responding; Do not empty a data directory to regain quorum"
    );
    assert!(summary(&ensemble("eee")).ends_with("No quorum, although all voters are responding"));
    assert!(summary(&ensemble("Lfl")).ends_with("s3 is lagging"));
    assert!(summary(&ensemble("S")).starts_with("Healthy. | Standalone server"));
    let mut slow = ensemble("Lff");
    slow[1].fsync_ms = Some(412);
    slow[2].free_percent = Some(3);
    assert!(summary(&slow).ends_with("s2’s disk is slow; s3’s disk is nearly full"), "{}", summary(&slow));
    // If all disks are equally slow, none is an outlier.
    slow.iter_mut().for_each(|s| s.fsync_ms = Some(412));
    assert!(!summary(&slow).contains("slow"));
    let mut busy = ensemble("Lfx");
    busy[1].p99_ms = Some(900);
    busy[2].free_percent = Some(0);
    busy[2].silent_ms = Some(250_000);
    assert!(
        summary(&busy).ends_with("s3 is not responding; s2 is responding slowly; s3’s disk was nearly full"),
        "{}",
        summary(&busy)
    );
    let found = with_majority(&busy, |quorum| findings(&busy, quorum));
    assert!(found[0].why.starts_with("No response for 4 minutes."), "{}", found[0].why);
    assert_eq!(found[1].shown_by, [(Sid(2), Measurement::Latency)]);
}

/// Compares the fault tolerance with a search over all sets of failed servers.
#[test]
fn fault_tolerance_matches_brute_force() {
    for (voters, groups) in [
        (4, ""),
        (5, ""),
        (5, "group.1=1:2:3:4:5\nweight.1=3\nweight.2=0"),
        (4, "group.1=1:2\ngroup.2=3:4"),
        (6, "group.1=1:2:3\ngroup.2=4:5\ngroup.3=6\nweight.6=0\nweight.4=2"),
        (9, "group.1=1:2:3\ngroup.2=4:5:6\ngroup.3=7:8:9"),
    ] {
        let lines: String = (1..=voters).map(|id| format!("server.{id}=h:1:2\n")).collect();
        let ensemble = Ensemble::read(&(lines + groups)).expect("members");

        for up in 0..1_u32 << voters {
            let ask = |member: &Member| {
                let serving = up >> (member.sid.0 - 1) & 1 == 1;
                Ok(report::ServerStatus { serving, role: "follower".to_owned(), ..Default::default() })
            };
            cluster::Cluster::collect(&ensemble, &ask).evaluate(|all, quorum| {
                let sids = |set: u32| (1..=voters).filter(|id| set >> (id - 1) & 1 == 1).map(Sid).collect::<Vec<_>>();
                let fatal = (0..=up).filter(|lost| lost & !up == 0 && !(quorum.is)(&sids(up & !lost)));
                let fatal = fatal.map(u32::count_ones).min().expect("the empty set is not a quorum");
                assert_eq!(quorum.failures_to_lose(&synced_voters(all)), fatal as usize, "{up:b} of {groups:?}");
            });
        }
    }
}

#[test]
fn the_verdict_counts_the_failures_that_groups_tolerate() {
    let in_group = |sids: &[Sid], group| sids.iter().filter(|sid| (sid.0 - 1) / 3 == group).count();
    let quorum = Quorum { is: &|sids| (0..3).filter(|group| in_group(sids, *group) >= 2).count() >= 2, size: None };
    assert_eq!(verdict(&ensemble("Lffffffff"), &quorum, &[]).more, "9/9 voters in sync; tolerates 3 failures.");
}
