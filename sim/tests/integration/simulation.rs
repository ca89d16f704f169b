//! Tests `Simulation`: an application's connections under faults, its verdicts, and minimising.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::client::{self, Reply};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{ConnectRequest, ConnectResponse, Create, CreateMode, ReplyHeader, Request, Response};
use quorate_core::wire::records::{Acl, op, perm};
use quorate_core::{ErrorCode, SessionId, Zxid};
use quorate_sim::scenario::Scenario;
use quorate_sim::simulation::{Clients, Connection, Error, Event, Failure, Report, Setup, Simulation};
use quorate_sim::spec::{At, FaultSpec};
use quorate_sim::{Check, Obs, Observation, Options, Violation};

const SECOND: Duration = Duration::from_secs(1);
const SESSION: Duration = Duration::from_secs(4);

/// Returns a scenario with these further keys.
fn file(keys: &str) -> Scenario {
    Scenario::parse("test", &format!(r#"{{"schema": "quorate-scenario/2", {keys}}}"#)).unwrap()
}

fn run(scenario: &Scenario, application: impl FnOnce(&mut Simulation<'_>) -> Result<(), Failure>) -> Report {
    Simulation::run(scenario, Options::default(), application).unwrap()
}

/// Runs an application that must pass, under only the faults that it injects.
fn passes(application: impl FnOnce(&mut Simulation<'_>) -> Result<(), Failure>) -> Report {
    let report = run(&file(r#""duration": "60s""#), application);
    assert!(report.passed(), "{report}");
    report
}

fn create(path: &str, flags: i32) -> Request<'_> {
    let acl = Some(vec![Acl::world(perm::ALL)]);
    Request::Create(Create { op: op::CREATE, path: Some(path.into()), data: None, acl, flags, ttl: -1 })
}

fn exists(path: &str, watch: bool) -> Request<'_> {
    Request::Exists { path: Some(path.into()), watch }
}

/// Returns the clients once all have a session.
fn connected(sim: &mut Simulation<'_>) -> Clients {
    let mut clients = Clients::new(sim, SESSION);
    assert_eq!(events(sim, &mut clients, SECOND).len(), sim.clients() as usize);
    clients
}

/// Returns the events of the next `time` in words, such as `c1 Expired`.
fn events(sim: &mut Simulation<'_>, clients: &mut Clients, time: Duration) -> Vec<String> {
    let until = sim.now() + time;
    let in_words = |(c, event)| format!("c{c} {}", format!("{event:?}").split([' ', '(']).next().unwrap());
    std::iter::from_fn(|| clients.next_event(sim, until).unwrap()).map(in_words).collect()
}

/// Sends a request as soon as client `c` can, and returns its reply unless that is lost. Other events are ignored.
fn call(
    sim: &mut Simulation<'_>,
    clients: &mut Clients,
    c: u32,
    request: &Request<'_>,
) -> Result<Option<Reply>, Error> {
    while clients.running(c).and_then(|client| client.submit(request)).is_none() {
        clients.next_event(sim, sim.now() + SECOND / 10)?;
    }
    loop {
        match clients.next_event(sim, Duration::MAX)? {
            Some((_, client::Event::Reply(reply))) => return Ok(Some(reply)),
            Some((_, client::Event::Lost { .. })) => return Ok(None),
            _ => {}
        }
    }
}

#[test]
fn a_write_whose_reply_is_dropped_has_committed() {
    let report = passes(|sim| {
        let mut clients = connected(sim);
        assert!(sim.inject(r#"{"do": "drop-reply", "client": 1, "op": "create", "path": "/b"}"#)?);
        assert!(call(sim, &mut clients, 1, &create("/a", 0))?.is_some());
        assert!(call(sim, &mut clients, 2, &create("/b2", 0))?.is_some());
        assert!(call(sim, &mut clients, 1, &create("/b", 0))?.is_none());
        assert_eq!(call(sim, &mut clients, 1, &create("/b", 0))?.unwrap().result(), Err(ErrorCode::NodeExists));
        Ok(())
    });
    assert!(report.to_string().contains("2 acknowledged, 0 lost, 1 rejected, 1 unanswered"), "{report}");
}

#[test]
fn only_the_owners_session_expires() {
    let report = passes(|sim| {
        let (mut clients, fault) = (connected(sim), r#"{"do": "expire-session", "owner": "/lock"}"#);
        assert!(!sim.inject(fault)?, "the znode has no owner yet");
        call(sim, &mut clients, 2, &create("/lock", 1))?;
        call(sim, &mut clients, 3, &Request::Sync { path: Some("/".into()) })?;
        call(sim, &mut clients, 3, &exists("/lock", true))?;
        assert!(sim.inject(fault)?);
        let mut seen = events(sim, &mut clients, SECOND);
        seen.sort_by_key(|event| event[..2].to_owned());
        assert_eq!(seen, ["c2 Disconnected", "c2 Expired", "c2 Connected", "c3 Watch"]);
        Ok(())
    });
    assert!(report.to_string().contains("1 expired: c2"), "{report}");
}

#[test]
fn a_disconnected_client_keeps_its_session_and_its_watch() {
    passes(|sim| {
        let mut clients = connected(sim);
        call(sim, &mut clients, 1, &exists("/a", true))?;
        assert!(sim.inject(r#"{"do": "disconnect-client", "client": 1}"#)?);
        assert_eq!(events(sim, &mut clients, SECOND), ["c1 Disconnected", "c1 Connected"]);
        clients.running(2).unwrap().submit(&create("/a", 0));
        assert!(events(sim, &mut clients, SECOND).contains(&"c1 Watch".into()));
        Ok(())
    });
}

#[test]
fn a_paused_client_learns_of_its_expiry_only_when_it_resumes() {
    passes(|sim| {
        let mut clients = connected(sim);
        call(sim, &mut clients, 1, &create("/lock", 1))?;
        assert!(sim.inject(r#"{"do": "pause", "node": "c1", "for": "6s"}"#)?);
        assert!(events(sim, &mut clients, 5 * SECOND).is_empty() && clients.running(1).is_none());
        assert!(call(sim, &mut clients, 2, &create("/lock", 1))?.unwrap().result().is_ok());
        assert_eq!(events(sim, &mut clients, 2 * SECOND), ["c1 Disconnected", "c1 Expired", "c1 Connected"]);
        Ok(())
    });
}

fn handshake(session: SessionId, password: [u8; 16]) -> Vec<u8> {
    let (password, mut bytes) = (Some(&password[..]), Vec::new());
    ConnectRequest { protocol: 0, last_zxid_seen: Zxid::ZERO, timeout: 4000, session, password, read_only: None }
        .encode(&mut bytes);
    bytes
}

/// Returns the frames that arrive on a connection in the next second, and whether it is closed.
fn receive(sim: &mut Simulation<'_>, connection: Connection) -> Result<(Vec<Vec<u8>>, bool), Error> {
    let (until, mut bytes, mut is_closed) = (sim.now() + SECOND, Vec::new(), false);
    while sim.now() < until {
        for event in sim.run_until(until)? {
            is_closed |= event == Event::Closed(connection);
            match event {
                Event::Data(other, data) if other == connection => bytes.extend(data),
                _ => {}
            }
        }
    }
    let mut reader = Reader::new(&bytes);
    Ok((std::iter::from_fn(|| reader.buffer().ok()?.map(<[u8]>::to_vec)).collect(), is_closed))
}

#[test]
fn a_sloppy_client_does_not_count_against_the_servers() {
    passes(|sim| {
        // Requests follow the handshake at once, in single bytes, and all have the same xid.
        let (first, mut bytes) = (sim.connect(1, 1)?, handshake(SessionId::NONE, [0; 16]));
        ["/a", "/b", "/c"].iter().for_each(|path| create(path, 1).encode(0, &mut bytes));
        bytes.chunks(1).for_each(|byte| sim.send(first, byte));
        let (frames, _) = receive(sim, first)?;
        let header = |frame: &Vec<u8>| ReplyHeader::decode(&mut Reader::new(frame)).map(|h| (h.xid, h.err)).unwrap();
        assert_eq!(frames[1..].iter().map(header).collect::<Vec<_>>(), [(0, ErrorCode::Ok); 3]);
        let granted = ConnectResponse::decode(&frames[0]).unwrap();

        let guess = sim.connect(2, 2)?;
        sim.send(guess, &handshake(granted.session, [7; 16]));
        assert_eq!(ConnectResponse::decode(&receive(sim, guess)?.0[0]).unwrap().session, SessionId::NONE);

        // The session moves while its old connection stays in use.
        let (second, mut write) = (sim.connect(1, 3)?, Vec::new());
        create("/d", 0).encode(5, &mut write);
        sim.send(second, &handshake(granted.session, granted.password));
        assert!(receive(sim, first)?.1);
        sim.send(first, &write);
        sim.send(second, &write);
        assert_eq!(header(&receive(sim, second)?.0[0]), (5, ErrorCode::Ok));

        let word = sim.connect(3, 1)?;
        sim.send(word, b"srvr");
        while !sim.run_until(sim.now() + SECOND)?.contains(&Event::Closed(word)) {}
        Ok(())
    });
}

#[test]
fn a_client_that_forgets_its_last_zxid_reads_its_write_behind_a_slow_disk() {
    let lagging = r#""limits": {"failover_hold_ms": 0},
        "faults": [{"at": "200ms", "do": "kill", "node": "s3", "for": "500ms"}]"#;
    let report = run(&file(lagging), |sim| {
        let first = sim.connect(1, 2)?;
        sim.send(first, &handshake(SessionId::NONE, [0; 16]));
        let granted = ConnectResponse::decode(&receive(sim, first)?.0[0]).unwrap();
        // s3 has joined a leader, so it follows.
        sim.inject(r#"{"do": "slow-disk", "node": "s3", "factor": 1000000}"#)?;
        let (mut write, mut read) = (Vec::new(), handshake(granted.session, granted.password));
        create("/a", 0).encode(1, &mut write);
        exists("/a", false).encode(2, &mut read);
        sim.send(first, &write);
        sim.run_until(sim.now() + SECOND)?;
        let second = sim.connect(1, 3)?;
        sim.send(second, &read);
        let frames = receive(sim, second)?.0;
        assert_eq!(ReplyHeader::decode(&mut Reader::new(&frames[1])).unwrap().err, ErrorCode::Ok);
        Ok(())
    });
    assert!(report.passed(), "{report}");
}

#[test]
fn each_mistake_of_an_application_is_its_own_failure() {
    let kind = |report: Report| {
        assert!(report.violation().is_none(), "{report}");
        report.failure().unwrap().kind.clone()
    };
    let short = file(r#""duration": "2s", "timing": {"max_duration": "5s"}"#);
    assert_eq!(kind(run(&short, |_| Err(Failure::new("wrong", "it is wrong")))), "wrong");
    assert_eq!(kind(run(&short, |_| panic!("an assertion"))), "panic");
    let waits = |sim: &mut Simulation<'_>| {
        while sim.run_until(Duration::MAX).is_ok() {}
        Ok(())
    };
    assert_eq!(kind(run(&short, waits)), "stuck");
    for garbage in [&[0x16, 3, 1, 0][..], &[0, 0, 0, 1, 0], &[0xff; 4]] {
        let speaks_garbage = |sim: &mut Simulation<'_>| {
            let connection = sim.connect(1, 1)?;
            sim.send(connection, garbage);
            waits(sim)
        };
        assert_eq!(kind(run(&short, speaks_garbage)), "protocol");
    }
    assert_eq!(kind(run(&file(r#""expect": {"znodes": {"/a": true}}"#), |_| Ok(()))).get(..13), Some("expect.znodes"));
}

#[test]
fn a_failure_of_a_server_is_not_the_applications() {
    let mut between = |peer: &mut quorate_core::Peer, _: &mut quorate_core::Outbox| {
        assert_eq!(peer.applied_zxid().counter(), 0, "a bug in the server");
    };
    let options = Options { between: Some(&mut between), ..Options::default() };
    let report = Simulation::run(&Setup::default().scenario(1).unwrap(), options, counter).unwrap();
    assert_eq!((report.violation().map(|v| v.invariant), report.failure()), (Some("panic"), None), "{report}");
}

#[cfg(feature = "mutants")]
#[test]
fn the_checks_watch_the_applications_replies() {
    // With this bug, the reply to a read has the client's previous zxid.
    let report = run(&file(r#""build": {"features": ["mutants"], "mutant": "B60"}"#), |sim| {
        let mut clients = connected(sim);
        call(sim, &mut clients, 1, &create("/a", 0))?;
        // The reply to a ping would bring that zxid up to date.
        events(sim, &mut clients, SECOND / 10);
        call(sim, &mut clients, 2, &exists("/a", false))?;
        Ok(())
    });
    assert_eq!((report.violation().map(|v| v.invariant), report.failure()), (Some("C3"), None), "{report}");
}

#[test]
fn invalid_calls_and_scenarios_are_refused() {
    let why = |error: Error| error.to_string();
    passes(|sim| {
        assert!(why(sim.connect(0, 1).unwrap_err()).contains("no client 0"));
        assert!(why(sim.connect(1, 4).unwrap_err()).contains("no server 4"));
        assert!(why(sim.note(Some(9), "").unwrap_err()).contains("no client 9"));
        assert!(why(sim.inject(r#"{"do": "kill", "node": "s7"}"#).unwrap_err()).contains("s7"));
        assert!(why(sim.inject(r#"{"do": "kil"}"#).unwrap_err()).contains(r#"did you mean "kill""#));
        assert!(why(sim.inject(r#"{"at": "1s", "do": "heal"}"#).unwrap_err()).contains(r#"remove "at""#));
        sim.heal();
        assert_eq!(sim.run_until(Duration::MAX)?, [Event::Healed]);
        assert!(why(sim.inject(r#"{"do": "expire-session"}"#).unwrap_err()).contains("after healing"));
        Ok(())
    });
    let listed = file(r#""operations": [{"at": "1s", "do": "create", "path": "/a"}]"#);
    assert!(why(Simulation::run(&listed, Options::default(), |_| Ok(())).unwrap_err()).contains("operations"));
    let mut setup = Setup::default();
    setup.clients = 0;
    assert!(why(setup.scenario(0).unwrap_err()).contains("clients"));
}

/// Writes to a znode ten times, and repeats each write whose reply is lost, which is wrong.
fn counter(sim: &mut Simulation<'_>) -> Result<(), Failure> {
    let mut clients = Clients::new(sim, SESSION);
    while call(sim, &mut clients, 1, &create("/n", 0))?.is_none() {}
    for count in 1..=10 {
        let (c, set) = (count as u32 % 3 + 1, Request::SetData { path: Some("/n".into()), data: None, version: -1 });
        let version = loop {
            if let Some(Ok(Response::Stat(stat))) = call(sim, &mut clients, c, &set)?.as_ref().map(Reply::result) {
                break stat.version;
            }
        };
        if version != count {
            return Err(Failure::new("miscounted", format!("{count} increments give {version}")));
        }
        let until = sim.now() + SECOND / 2;
        while clients.next_event(sim, until)?.is_some() {}
    }
    Ok(())
}

#[test]
fn seeds_find_a_repeated_write_which_needs_one_fault() {
    let reports: Vec<Report> = (0..20).map(|seed| run(&Setup::default().scenario(seed).unwrap(), counter)).collect();
    for report in &reports {
        assert!(report.violation().is_none() && !report.outcome().outside, "{report}");
        let saved = Scenario::parse("saved", &report.scenario().to_text()).unwrap();
        assert_eq!(run(&saved, counter).outcome().digest, report.outcome().digest, "{report}");
    }
    assert!(reports.iter().any(Report::passed));
    let failed = reports.into_iter().filter(|report| !report.passed());
    let largest = failed.max_by_key(|report| report.scenario().spec.faults.explicit.len()).unwrap();
    assert!(largest.scenario().spec.faults.explicit.len() > 3);
    let smallest = largest.minimise(100, counter);
    assert_eq!(smallest.failure().unwrap().kind, "miscounted");
    assert_eq!(smallest.scenario().spec.faults.explicit.len(), 1, "{smallest}");
}

#[test]
fn random_faults_are_saved_without_those_of_the_application() {
    let application = |sim: &mut Simulation<'_>| {
        let mut clients = Clients::new(sim, SESSION);
        sim.inject(r#"{"do": "delay-client", "by": "5ms", "for": "1s"}"#)?;
        while clients.next_event(sim, 6 * SECOND)?.is_some() {}
        Ok(())
    };
    let report = run(&file(r#""random_faults": {"generate": [{"do": "cut", "per_hour": 7200}]}"#), application);
    let text = report.scenario().to_text();
    assert!(text.contains(r#""do": "cut""#) && !text.contains("per_hour") && !text.contains("delay-client"), "{text}");
    assert_eq!(run(&Scenario::parse("saved", &text).unwrap(), application).outcome().digest, report.outcome().digest);
}

/// Keeps a session on s1, which follows s3, while the faults strike.
fn stays_on_s1(sim: &mut Simulation<'_>) -> Result<(), Failure> {
    let connection = sim.connect(1, 1)?;
    sim.send(connection, &handshake(SessionId::NONE, [0; 16]));
    (0..3).try_for_each(|_| receive(sim, connection).map(drop))?;
    Ok(())
}

#[test]
fn only_the_faults_that_the_application_can_notice_count() {
    for (faults, met) in [
        (&[r#""do": "kill", "node": "s2""#][..], 0),
        (&[r#""do": "partition", "from": "s2""#], 0),
        (&[r#""do": "slow-link", "from": "s3", "to": "s2""#], 0),
        (&[r#""do": "drop-reply""#, r#""do": "pause", "node": "c2""#, r#""do": "blackhole-client", "client": 2"#], 0),
        (&[r#""do": "kill", "node": "s1""#], 1),
        (&[r#""do": "pause", "node": "leader""#], 1),
        (&[r#""do": "transfer-leader", "to": "s2""#], 1),
        (&[r#""do": "pause", "node": "c1""#, r#""do": "disconnect-client""#], 2),
        (&[r#""do": "kill", "node": "s2""#, r#""do": "kill", "node": "s3""#], 2),
    ] {
        let steps: Vec<String> = faults.iter().map(|fault| format!(r#"{{"at": "2s", {fault}}}"#)).collect();
        let scenario = file(&format!(r#""faults": [{}], "expect": {{"min_faults": 1}}"#, steps.join(",")));
        let report = run(&scenario, stays_on_s1);
        assert_eq!((report.faults_met(), report.passed()), (met, met > 0), "{report}");
        let idle = run(&scenario, |sim| {
            while sim.now() < 4 * SECOND {
                sim.run_until(4 * SECOND)?;
            }
            Ok(())
        });
        assert_eq!(idle.failure().map(|failure| &*failure.kind), Some("expect.min_faults"), "{idle}");
    }
}

#[test]
fn no_part_of_a_scenario_is_dropped_silently() {
    let report = run(&file(r#""workload": {"rate": 5}, "expect": {"min_leader_changes": 1}"#), |_| Ok(()));
    assert_eq!(report.failure().unwrap().kind, "expect.min_leader_changes");
    assert!(report.to_string().contains("workload has no effect"), "{report}");
    assert!(!passes(|_| Ok(())).to_string().contains("no effect"));
    let hashed = file(r#""expect": {"trace_hash": "0x0000000000000001"}"#);
    let report = run(&hashed, |_| Ok(()));
    assert!(report.passed() && report.to_string().contains("expect has no effect"), "{report}");
}

/// Clients 2 and 3 queue for a lock, in this order. It fails if the first loses its place.
fn queue(sim: &mut Simulation<'_>) -> Result<(), Failure> {
    let mut clients = Clients::new(sim, SESSION);
    clients.call(sim, 1, &Request::create("/l", b"", CreateMode::Persistent))??;
    for c in [2, 3] {
        clients.call(sim, c, &Request::create("/l/n", b"", CreateMode::EphemeralSequential))??;
    }
    while clients.next_event(sim, 12 * SECOND)?.is_some() {}
    let first = clients.call(sim, 1, &Request::exists("/l/n0000000000", false))?;
    first.map(drop).map_err(|_| Failure::new("lost", "the holder has lost its lock"))
}

fn pause_of(client: &str) -> Scenario {
    file(&format!(r#""duration": "12s", "faults": [{{"at": "2s", "do": "pause", "node": "{client}", "for": "7s"}}]"#))
}

#[test]
fn a_minimised_fault_names_the_lock_that_its_client_held() {
    let saved = run(&pause_of("c2"), queue).minimise(20, queue).scenario().to_text();
    assert!(saved.contains(r#""holder": "/l""#) && !saved.contains("c2"), "{saved}");
    assert_eq!(run(&Scenario::parse("saved", &saved).unwrap(), queue).failure().unwrap().kind, "lost");
}

#[test]
fn a_failure_is_found_near_a_run_that_hits_another_client() {
    let missed = run(&pause_of("c3"), queue);
    assert!(missed.passed(), "{missed}");
    assert_eq!(missed.search_nearby(5, queue).failure().unwrap().kind, "lost");
}

#[test]
fn seeds_grant_what_a_default_server_grants_or_say_otherwise() {
    let connect = |sim: &mut Simulation<'_>| {
        Clients::new(sim, 30 * SECOND).call(sim, 1, &Request::exists("/", false))?.map(drop).map_err(Failure::from)
    };
    let mut setup = Setup::default();
    setup.faults = false;
    assert!(!run(&setup.scenario(0).unwrap(), connect).to_string().contains("default"));
    setup.session_timeout = 2 * SECOND;
    let report = run(&setup.scenario(0).unwrap(), connect).to_string();
    assert!(report.contains("granted 2.0 s (session_timeout) where 30.0 s") && report.contains("tick"), "{report}");
}

#[test]
fn seeds_inject_the_chosen_kinds_after_the_delay() {
    let faults = |setup: &Setup| -> Vec<serde_json::Value> {
        let of = |seed| setup.scenario(seed).unwrap().to_text().parse::<serde_json::Value>().unwrap()["faults"].take();
        (0..100).flat_map(|seed| of(seed).as_array().unwrap().clone()).collect()
    };
    let kinds = |setup: &Setup| BTreeSet::from_iter(faults(setup).iter().map(|f| f["do"].as_str().unwrap().to_owned()));
    let mut setup = Setup::default();
    assert_eq!(Vec::from_iter(kinds(&setup)), setup.kinds);
    assert!(!setup.kinds.contains(&"expire-session".into()));
    (setup.kinds, setup.delay) = (vec!["crash".into(), "expire-session".into()], 20 * SECOND);
    assert_eq!(Vec::from_iter(kinds(&setup)), setup.kinds);
    for scenario in (0..100).map(|seed| setup.scenario(seed).unwrap()) {
        let is_delayed =
            |fault: &FaultSpec| matches!(fault.at, At::Us { us } if (21_000_001..35_100_000).contains(&us));
        assert!(!scenario.spec.faults.explicit.is_empty() && scenario.spec.faults.explicit.iter().all(is_delayed));
    }
}

#[test]
fn the_snapshots_of_a_large_tree_cost_a_few_times_its_size() {
    /// Adds up the sizes of the snapshots.
    struct Snapshots(u64);
    impl Check for Snapshots {
        fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
            if let Obs::Snapshot { node: 0, file, .. } = what.what {
                self.0 += file.len() as u64;
            }
            Ok(())
        }
    }
    let keys = r#""timing": {"snap_count": 2}, "duration": "3s", "operations": [{"at": "1s", "do": "create", "path": "/n",
        "sequential": true, "size": 10000, "repeat": {"times": 100, "every": "15ms"}}]"#;
    let (scenario, mut written) = (file(keys), Snapshots(0));
    assert_eq!(quorate_sim::run(&scenario.spec, &mut written, Options::default()).violation, None);
    assert!((500_000..3_000_000).contains(&written.0), "{} bytes for a tree of 1 MB", written.0);
}
