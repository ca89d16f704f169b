//! Tests that every error in a scenario file is reported with its position and with what is allowed.

#![allow(clippy::disallowed_methods)]

use std::collections::BTreeSet;

use quorate_sim::scenario::{INVARIANTS, Locator, Problem, Scenario};
use quorate_sim::spec::{At, FaultKind};

/// A valid file of schema 1, which passes through both the upgrade and the reader. Each case replaces one part of it.
const FILE: &str = r#"{
 "schema": "quorate-scenario/1",
 "name": "a",
 "seed": "0x7",
 "build": {},
 "topology": {"voters": 3, "clients": 1, "initial": {"s1": {"log": ["1.1"], "acc": 1, "cur": 1}}},
 "timing": {"max_ticks": 1000},
 "faults": {"swarm": false, "explicit": [
  {"id": 1, "at": {"tick": 3}, "do": "kill", "node": "s1", "hold_ms": 100},
  {"id": 2, "at": {"after": 1, "ticks": 1}, "do": "partition", "from": "s1", "to": "s2,c1"}]},
 "workload": {"generate": {"mix": {"set": 1}}, "explicit": [
  {"client": 1, "at": {"us": 5}, "op": "set", "path": "/a"}]},
 "expect": {"verdict": "pass", "mutants": {"K01": ["Z13"]}}
}"#;

fn error_after_replacing(original: &str, replacement: &str) -> String {
    let original = &original.replace("\\n", "\n");
    assert!(FILE.contains(original), "{original}");
    match Scenario::parse("x.json", &FILE.replacen(original, replacement, 1)) {
        Ok(_) => format!("{replacement} was accepted"),
        Err(problem) => problem.to_string().replace(" (in the terms of schema 2)", ""),
    }
}

#[test]
fn the_file_itself_is_valid() {
    Scenario::parse("x.json", FILE).unwrap_or_else(|problem| panic!("{problem}"));
}

/// The test cases: the text to replace, its replacement and the expected message. A message that ends in `…` is matched
/// as a prefix.
const CASES: &[(&str, &str, &str)] = &[
    (r#""seed""#, r#""sed""#, r#"x.json:4:9: sed: unknown field `sed`, expected one of…"#),
    (r#""voters": 3"#, r#""votes": 3"#, r#"x.json:6:24: topology.votes: unknown field `votes`, expected one of…"#),
    (
        r#""voters": 3"#,
        r#""voters": "three""#,
        r#"x.json:6:25: topology.voters: invalid type: string "three", expected u32"#,
    ),
    (r#""voters": 3"#, r#""voters": -3"#, r#"x.json:6:25: topology.voters: invalid value: integer `-3`, expected u32"#),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2,s3", ""]"#,
        r#"x.json:6:51: topology.groups[1]: the list is empty; name at least one"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2", "s2,s3"]"#,
        r#"x.json:6:48: topology.groups[1]: s2 is already in a group"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2"]"#,
        r#"x.json:6:38: topology.groups: s3 is not in any group; every voter must be in one"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2,s3", "s4"]"#,
        r#"x.json:6:51: topology.groups[1]: there is no "s4": the last server is s3; raise topology.servers"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2,s3"], "weights": {"s1": 0, "s2": 0, "s3": 0}"#,
        r#"x.json:6:63: topology.weights: at least one voter must have a weight above 0"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2,s3"], "weights": {"s4": 1}"#,
        r#"x.json:6:70: topology.weights.s4: there is no "s4": the last server is s3; raise topology.servers"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2,s3"], "weights": {"s1": 1001}"#,
        r#"x.json:6:70: topology.weights.s1: expected a whole number from 0 to 1000, but found 1001"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "weights": {"s1": 2}"#,
        r#"x.json:6:46: topology.weights.s1: weights require topology.groups"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 0"#,
        r#"x.json:6:25: topology.servers: expected a whole number from 1 to 10000, but found 0"#,
    ),
    (
        r#""seed": "0x7""#,
        r#""seed": "0xzz""#,
        r#"x.json:4:10: seed: "0xzz" is not a 64-bit number; write it like 7 or "0x7""#,
    ),
    (
        r#""seed": "0x7""#,
        r#""seed": 7.5"#,
        r#"x.json:4:10: seed: invalid type: floating point `7.5`, expected a 64-bit number, or a hexadecimal string starting with 0x"#,
    ),
    (
        r#"scenario/1"#,
        r#"scenario/3"#,
        r#"x.json:2:12: schema: unsupported version "quorate-scenario/3"; this build reads "quorate-scenario/1" and "quorate-scenario/2""#,
    ),
    (
        r#""schema": "quorate-scenario/1","#,
        "",
        r#"x.json:1:1: schema: required field is missing; set it to "quorate-scenario/2""#,
    ),
    (r#""tick": 3"#, r#""tick": -3"#, r#"x.json:9:19: faults[0].at: "-3 ticks" is too small; the minimum is 0s"#),
    (
        r#""tick": 3"#,
        r#""tick": 1000"#,
        r#"x.json:9:19: faults[0].at: 100s is after the end of the scenario at 20s; raise "duration""#,
    ),
    (
        r#""tick": 3"#,
        r#""tock": 3"#,
        r#"x.json:9:28: faults.explicit[0].at.tock: expected a time such as {"tick": 3} or {"us": 500}"#,
    ),
    (
        r#""tick": 3"#,
        r#""tick": 3, "us": 4"#,
        r#"x.json:9:37: faults.explicit[0].at.us: expected a time such as {"tick": 3} or {"us": 500}"#,
    ),
    (
        r#""tick": 3"#,
        r#""node": "s4", "effect": "fsync", "n": 1"#,
        r#"x.json:9:28: faults[0].at.node: there is no "s4": the last server is s3; raise topology.servers"#,
    ),
    (
        r#""tick": 3"#,
        r#""node": "s1", "effect": "fsync", "n": 0"#,
        r#"x.json:9:58: faults[0].at.n: expected a whole number from 1 to 9223372036854775807, but found 0"#,
    ),
    (
        r#""tick": 3"#,
        r#""node": "s1", "effect": "sneeze", "n": 1"#,
        r#"x.json:9:44: faults[0].at.effect: unknown effect "sneeze"; expected one of…"#,
    ),
    (
        r#""us": 5"#,
        r#""node": "s9", "effect": "fsync", "n": 1"#,
        r#"x.json:12:32: operations[0].at.node: there is no "s9": the last server is s3; raise topology.servers"#,
    ),
    (
        r#""us": 5"#,
        r#""us": 100000000"#,
        r#"x.json:12:23: operations[0].at: 100s is not before the end of the run at 100s; raise timing.max_duration"#,
    ),
    (
        r#""op": "set""#,
        r#""op": "get", "data": "x""#,
        r#"x.json:12:55: workload.explicit[0].data: the operation "get" does not take this key"#,
    ),
    (
        r#""op": "set", "path": "/a""#,
        r#""op": "nap", "version": 3"#,
        r#"x.json:12:58: workload.explicit[0].version: the operation "nap" does not take this key"#,
    ),
    (
        r#""after": 1"#,
        r#""after": 3"#,
        r#"x.json:10:19: faults[1].at: no fault has the id 3; add "id": 3 to the fault that this step follows"#,
    ),
    (
        r#""after": 1"#,
        r#""after": 2"#,
        r#"x.json:10:19: faults[1].at: this step waits for faults that wait for each other"#,
    ),
    (
        r#""tick": 3"#,
        r#""after": 2, "ticks": 1"#,
        r#"x.json:9:19: faults[0].at: this step waits for faults that wait for each other"#,
    ),
    (
        r#""after": 1, "ticks": 1"#,
        r#""after": 1, "ticks": -1"#,
        r#"x.json:10:19: faults[1].at.delay: "-100ms" is too small; the minimum is 0s"#,
    ),
    (
        r#""node": "s1", "hold"#,
        r#""node": "s4", "hold"#,
        r#"x.json:9:54: faults[0].node: there is no "s4": the last server is s3; raise topology.servers"#,
    ),
    (r#""node": "s1", "hold"#, r#""hold"#, r#"x.json:9:3: faults.explicit[0]: `node` is missing"#),
    (
        r#""do": "kill", "node": "s1", "hold"#,
        r#""do": "clone", "node": "s1", "to": "s1", "hold"#,
        r#"x.json:9:67: faults[0].to: "s1" is on both sides; name another host"#,
    ),
    (
        r#""from": "s1""#,
        r#""from": "s9""#,
        r#"x.json:10:72: faults[1].from: there is no "s9": the last server is s3; raise topology.servers"#,
    ),
    (
        r#""to": "s2,c1""#,
        r#""to": "s2,c2""#,
        r#"x.json:10:84: faults[1].to[1]: there is no "c2": topology.clients is 1; raise it"#,
    ),
    (
        r#""hold_ms": 100"#,
        r#""hold_ms": -100"#,
        r#"x.json:9:3: faults[0].for: "-100ms" is too small; the minimum is 0s"#,
    ),
    (
        r#""do": "kill""#,
        r#""do": "krill""#,
        r#"x.json:9:38: faults.explicit[0].do: unknown variant `krill`, expected one of…"#,
    ),
    (r#""id": 2"#, r#""id": 1"#, r#"x.json:10:10: faults[1].id: an earlier fault has the id 1 too"#),
    (
        r#""id": 2"#,
        r#""id": 2, "id": 3"#,
        r#"x.json:10:13: faults.explicit[1].id: duplicate key; remove one, or merge their values"#,
    ),
    (
        r#""mix": {"set": 1}"#,
        r#""mix": {"set": 1, "set": 2}"#,
        r#"x.json:11:46: workload.generate.mix.set: duplicate key; remove one, or merge their values"#,
    ),
    (
        r#""mix": {"set": 1}"#,
        r#""mix": {"sit": 1}"#,
        r#"x.json:11:43: workload.mix.sit: unknown operation "sit"; did you mean "set"?"#,
    ),
    (
        r#""client": 1"#,
        r#""client": 2"#,
        r#"x.json:12:14: operations[0].client: there is no "c2": topology.clients is 1; raise it"#,
    ),
    (
        r#""op": "set""#,
        r#""op": "put""#,
        r#"x.json:12:40: workload.explicit[0].op: unknown operation "put"; expected one of set,…"#,
    ),
    (
        r#"["1.1"]"#,
        r#"["1.1", "1.1"]"#,
        r#"x.json:6:76: topology.initial.s1.log[1]: zxid "1.1" must be greater than the previous one"#,
    ),
    (r#"["1.1"]"#, r#"["1"]"#, r#"x.json:6:69: topology.initial.s1.log[0]: invalid zxid "1"; expected EPOCH.COUNTER"#),
    (
        r#"["1.1"]"#,
        r#"["1.1"], "snapshot": "1.1""#,
        r#"x.json:6:53: topology.initial: a snapshot may contain only committed transactions, but only 1 of 3 voters have 0x100000001, which is not a quorum"#,
    ),
    (
        r#""initial": {"s1": {"log": ["1.1"]"#,
        r#""read_only": true, "initial": {"s1": {"left_by": "java", "log": ["1.1"], "snapshot": "1.1""#,
        r#"x.json:6:79: topology.initial.s1: a read-only server would serve uncommitted data from this snapshot; turn off topology.read_only"#,
    ),
    (
        r#""acc": 1"#,
        r#""acc": 1, "left_by": "etcd""#,
        r#"x.json:6:98: topology.initial.s1.left_by: unknown variant `etcd`, expected `java` or `java-3.5`"#,
    ),
    (
        r#""acc": 1"#,
        r#""acc": 0"#,
        r#"x.json:6:60: topology.initial.s1.accepted_epoch: acceptedEpoch must be at least currentEpoch and at least the epoch of the newest entry"#,
    ),
    (
        r#""build": {}"#,
        r#""build": {"mutant": "K99"}"#,
        r#"x.json:5:22: build.mutant: unknown planted bug "K99"; did you mean "K09"?"#,
    ),
    (
        r#""K01": ["#,
        r#""K99": ["#,
        r#"x.json:13:51: expect.mutants.K99: unknown planted bug "K99"; did you mean "K09"?"#,
    ),
    (
        r#"["Z13"]"#,
        r#"[]"#,
        r#"x.json:13:51: expect.mutants.K01: list at least one invariant that the planted bug violates"#,
    ),
    (
        r#""build": {}"#,
        r#""build": {"mutant": "K01"}"#,
        r#"x.json:13:51: expect.mutants.K01: cannot be combined with build.mutant, which already plants a bug"#,
    ),
    (
        r#""pass""#,
        r#""good""#,
        r#"x.json:13:24: expect.verdict: unknown verdict "good"; expected one of pass, violation, liveness-failure, inconclusive, panic"#,
    ),
    (
        r#"{"verdict": "pass", "mutants": {"K01": ["Z13"]}}"#,
        "",
        r#"x.json:14:1: expect: expected value; the file must be JSON, with or without comments"#,
    ),
    (
        r#""mutants": {"K01": ["Z13"]}}"#,
        "",
        r#"x.json:14:1: expect.verdict: EOF while parsing an object; a closing bracket or quote is missing"#,
    ),
    (
        r#""topology": {"voters": 3,"#,
        r#""topology": {"voters": 4294967295, "observers": 1,"#,
        r#"x.json:6:25: topology.servers: expected a whole number from 1 to 10000, but found 4294967295"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 9999, "observers": 2"#,
        r#"x.json:6:14: topology: too many servers; the maximum is 10000"#,
    ),
    (
        r#""clients": 1"#,
        r#""clients": 100000000"#,
        r#"x.json:6:39: topology.clients: expected a whole number from 0 to 10000, but found 100000000"#,
    ),
    (
        r#""clients": 1"#,
        r#""clients": 1, "attachable": 0"#,
        r#"x.json:6:56: topology.attachable: expected a whole number from 1 to 254, but found 0"#,
    ),
    (
        r#""max_ticks": 1000"#,
        r#""tick_ms": 1000000000000"#,
        r#"x.json:7:24: timing.tick_ms: expected a whole number from 1 to 60000, but found 1000000000000"#,
    ),
    (
        r#""max_ticks": 1000"#,
        r#""session_ms": [1000, 9223372036854775807]"#,
        r#"x.json:7:34: timing.session_timeout[1]: "9223372036854775.807s" is too large; the maximum is 1000000s"#,
    ),
    (
        r#""acc": 1"#,
        r#""acc": 18446744073709551615"#,
        r#"x.json:6:84: topology.initial.s1.acc: invalid value: integer `18446744073709551615`, expected i64"#,
    ),
    (
        r#""cur": 1"#,
        r#""cur": -1"#,
        r#"x.json:6:60: topology.initial.s1.current_epoch: expected a whole number from 0 to 2000000000, but found -1"#,
    ),
    (
        r#""set": 1}"#,
        r#""set": 4294967295}"#,
        r#"x.json:11:43: workload.mix.set: expected a whole number from 0 to 1000000, but found 4294967295"#,
    ),
    (
        r#""hold_ms": 100"#,
        r#""hold_ms": 9223372036854775807"#,
        r#"x.json:9:3: faults[0].for: "9223372036854775.807s" is too large; the maximum is 1000000000s"#,
    ),
    (
        r#""after": 1, "ticks": 1"#,
        r#""after": 1, "ticks": 9223372036854775807"#,
        r#"x.json:10:19: faults[1].at.delay: "922337203685477580.7s" is too large; the maximum is 1000000s"#,
    ),
    (
        r#""tick": 3"#,
        r#""tick": 201"#,
        r#"x.json:9:19: faults[0].at: 20.1s is after the end of the scenario at 20s; raise "duration""#,
    ),
    (
        r#""after": 1, "ticks": 1"#,
        r#""after": 1, "ticks": 198"#,
        r#"x.json:10:19: faults[1].at: 20.1s is after the end of the scenario at 20s; raise "duration""#,
    ),
    (
        r#""do": "partition", "from": "s1", "to": "s2,c1""#,
        r#""do": "cut", "from": "s1", "to": "s1""#,
        r#"x.json:10:78: faults[1].to: "s1" is on both sides; name another host"#,
    ),
    (
        r#""do": "partition", "from": "s1", "to": "s2,c1""#,
        r#""do": "port-block", "from": "s1", "to": "s2,c1", "value": 3"#,
        r#"x.json:10:103: faults.explicit[1].value: expected a whole number from 0 to 2, but found 3"#,
    ),
    (
        r#""swarm": false"#,
        r#""swarm": false, "generate": [{"kind": "one-way", "rate_per_h": 9, "mode": "ring"}]"#,
        r#"x.json:8:87: faults.generate[0].mode: unknown variant `ring`, expected one of…"#,
    ),
    (
        r#""swarm": false"#,
        r#""swarm": false, "generate": [{"kind": "one-way", "rate_per_h": 9, "mode": "split"}]"#,
        r#"x.json:8:87: random_faults.generate[0].mode: only partitions have a mode"#,
    ),
    (
        r#""build": {}"#,
        r#""build": {"features": ["mutants", "banana"]}"#,
        r#"x.json:5:36: build.features[1]: unknown feature "banana"; expected one of mutants"#,
    ),
    (
        r#""expect""#,
        r#""checks": {"skip": ["Z99"]}, "expect""#,
        r#"x.json:13:22: checks.skip[0]: unknown invariant "Z99"; did you mean "Z9"?"#,
    ),
    (r#"["Z13"]"#, r#"["Z13", "z5"]"#, r#"x.json:13:59: expect.mutants.K01[1]: unknown invariant "z5"…"#),
    (
        r#""pass""#,
        r#""violation", "invariant": "Z0""#,
        r#"x.json:13:50: expect.invariant: unknown invariant "Z0"; expected one of C1…"#,
    ),
    (
        r#""pass""#,
        r#""pass", "trace_hash": "banana""#,
        r#"x.json:13:46: expect.trace_hash: invalid run digest "banana"; expected 0x followed by 16 hexadecimal digits"#,
    ),
    (r#""pass""#, r#""pass", "trace_hash": "0x""#, r#"x.json:13:46: expect.trace_hash: invalid run digest "0x"…"#),
    (r#"{"id": 1, "#, "{", r#"x.json:9:3: faults.explicit[0].id: required field is missing"#),
    (r#""client": 1, "#, "", r#"x.json:12:3: workload.explicit[0].client: required field is missing"#),
    (
        r#""build": {}"#,
        r#""network": {"delay": {"dist": "exp"}}"#,
        r#"x.json:5:23: network.delay.mean_us: required field is missing"#,
    ),
];

#[test]
fn every_error_has_the_expected_message() {
    let mut mismatches = String::new();
    for (original, replacement, message) in CASES {
        let got = error_after_replacing(original, replacement);
        let fits = message.strip_suffix('…').map_or_else(|| got == *message, |start| got.starts_with(start));
        if !fits {
            mismatches += &format!("\n     got {got}\nexpected {message}\nfor {replacement}\n");
        }
    }
    assert!(mismatches.is_empty(), "{mismatches}");
}

/// A file is converted before the reader has checked its numbers.
#[test]
fn no_number_makes_the_conversion_panic() {
    let more = r#""tick_ms": 100, "fault_ticks": 200, "session_ms": [1000, 4000], "max_ticks""#;
    let file = FILE.replace(r#""max_ticks""#, more).replace(r#""partition""#, r#""bounded", "value": 5"#);
    let mut refused = 0;
    for (at, _) in file.match_indices(": ").filter(|(at, _)| file.as_bytes()[at + 2].is_ascii_digit()) {
        let (before, after) = (&file[..at + 2], file[at + 2..].trim_start_matches(|c: char| c.is_ascii_digit()));
        for number in [i64::MIN.into(), -1, 0, u32::MAX.into(), i64::MAX.into(), i128::from(u64::MAX)] {
            refused += usize::from(Scenario::parse("x.json", &format!("{before}{number}{after}")).is_err());
        }
    }
    assert!(refused > 70, "{refused}");
}

#[test]
fn the_fault_stop_of_schema_1_restarts_a_running_server() {
    let text = FILE.replace(r#""kill""#, r#""stop""#);
    let scenario = Scenario::parse("x.json", &text).unwrap_or_else(|problem| panic!("{problem}"));
    assert_eq!(scenario.spec.faults.explicit[0].kind, FaultKind::RestartIfRunning);
    let notes = Vec::from_iter(Locator::new("x.json", &text).notes().iter().map(Problem::to_string));
    assert_eq!(
        notes,
        ["x.json:9:71: faults.explicit[0].hold_ms: this key has no effect on this restart-if-running fault"]
    );
}

#[test]
fn a_mix_of_schema_1_needs_no_weight() {
    Scenario::parse("x.json", &FILE.replace(r#""set": 1"#, r#""get": 0"#))
        .unwrap_or_else(|problem| panic!("{problem}"));
}

#[test]
fn milliseconds_are_another_way_to_write_microseconds() {
    let parse = |text: &str| Scenario::parse("x.json", text).unwrap_or_else(|problem| panic!("{problem}"));
    let [ms, us] =
        [r#""ms": 4"#, r#""us": 4000"#].map(|at| parse(&FILE.replace(r#""us": 5"#, at).replace(r#""tick": 3"#, at)));
    assert_eq!(ms, us);
    assert_eq!(ms.spec.faults.explicit[0].at, At::Us { us: 4000 });
}

#[test]
fn truncated_file_reports_the_position() {
    for end in (0..FILE.len() - 1).filter(|end| FILE.is_char_boundary(*end)) {
        let problem = Scenario::parse("x.json", &FILE[..end]).expect_err("the file is truncated");
        let lines = FILE[..end].lines().count().max(1);
        assert!((1..=lines + 1).contains(&problem.line), "{problem} at {end}");
        assert!(problem.what.starts_with("EOF while parsing"), "{problem}");
    }
    let problem = Scenario::parse("x.json", &FILE[..200]).expect_err("the file is truncated");
    assert_eq!(
        problem.to_string(),
        "x.json:7:22: timing.max_ticks: EOF while parsing a string; a closing bracket or quote is missing"
    );
}

#[test]
fn invalid_utf8_reports_the_position() {
    let bytes = b"{\n \"schema\": \"\xff\"}";
    let problem = quorate_sim::scenario::text("x.json", bytes).expect_err("the bytes are not valid UTF-8");
    assert_eq!(problem.to_string(), "x.json:2:13: invalid UTF-8 (byte 0xff)");
}

/// A scenario file can name every invariant id that the checks report.
#[test]
fn invariants_are_those_of_the_checks() {
    fn ids(dir: &std::path::Path, out: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(dir).expect("readable") {
            let path = entry.expect("readable").path();
            if path.is_dir() {
                ids(&path, out);
            } else if !path.ends_with("invariants.rs") {
                let text = std::fs::read_to_string(&path).expect("readable");
                let is_id = |s: &&str| {
                    // J01 is a planted bug.
                    let number =
                        s.strip_prefix(['C', 'D', 'J', 'L', 'P', 'T', 'U', 'Z']).filter(|n| !n.starts_with('0'));
                    number.is_some_and(|n| (1..3).contains(&n.len()) && n.bytes().all(|b| b.is_ascii_digit()))
                };
                out.extend(text.split('"').filter(is_id).map(str::to_owned));
            }
        }
    }
    let mut found: BTreeSet<String> = quorate_sim::protocol_rules().map(|rule| rule.invariant.to_owned()).collect();
    // These follow from other checks.
    found.extend(["C9", "Z7"].map(String::from));
    ids(&std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut found);
    assert_eq!(found, INVARIANTS.iter().map(|id| (*id).to_owned()).collect());
}

#[test]
fn digest_mismatch_names_the_build_that_recorded_it() {
    let digest = 0x0123_4567_89ab_cdef_u64;
    let file = |build: &str| {
        let text = FILE.replace(r#""build": {}"#, &format!(r#""build": {build}"#));
        let text = text.replace(r#""pass""#, r#""pass", "trace_hash": "0x0000000000000001""#);
        Scenario::parse("x.json", &text).unwrap_or_else(|problem| panic!("{problem}"))
    };
    let mut outcome = quorate_sim::run(&file("{}").spec, &mut quorate_sim::observe::NoCheck, Default::default());
    outcome.digest = digest;
    for (build, expected) in [
        (r#"{"version": "0.0.1", "binary": "0x7"}"#, "is the hash of another version (0.0.1"),
        (r#"{"version": "VERSION", "binary": "0x8"}"#, "is the hash of another build"),
        (r#"{"version": "VERSION", "binary": "0x7"}"#, "the run differs"),
        ("{}", "possibly from another build"),
    ] {
        let scenario = file(&build.replace("VERSION", env!("CARGO_PKG_VERSION")));
        let differences = scenario.differences(&outcome, 7);
        let hash = differences.iter().find(|d| d.field == "expect.trace_hash").expect("the run digest differs");
        assert!(hash.what.contains(expected) && hash.what.contains("0x0123456789abcdef"), "{hash}");
        assert_eq!(scenario.other_version().is_some(), build.contains("0.0.1"));
    }
}
