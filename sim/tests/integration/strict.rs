//! Tests that every error in a scenario file is reported with its position and with what is allowed.

#![allow(clippy::disallowed_methods)]

use std::collections::BTreeSet;

use quorate_sim::RunSpec;
use quorate_sim::scenario::{INVARIANTS, Scenario};
use quorate_sim::spec::{At, Faults};

/// A valid scenario file. Each test case replaces one part of it.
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
        Err(problem) => problem.to_string(),
    }
}

#[test]
fn the_file_itself_is_valid() {
    Scenario::parse("x.json", FILE).unwrap_or_else(|problem| panic!("{problem}"));
}

/// The test cases: the text to replace, its replacement and the expected message. A message that ends in `…` is matched
/// as a prefix.
const CASES: &[(&str, &str, &str)] = &[
    (r#""seed""#, r#""sed""#, r#"x.json:4:6: sed: unknown field `sed`, expected one of `schema…"#),
    (
        r#""voters": 3"#,
        r#""votes": 3"#,
        r#"x.json:6:24: topology.votes: unknown field `votes`, expected one of `voters`, `observers`, `clients`, `attachable`, `read_only`, `local_sessions`, `local_forever`, `enforce_quota`, `plain_types`, `super_digest`, `enforced_auth`, `sasl`, `quorum_logins`, `impostor`, `forgetful_observers`, `observer_masters`, `reconfig`, `next_files`, `groups`, `weights`, `initial`"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": "three""#,
        r#"x.json:6:31: topology.voters: invalid type: string "three", expected u32"#,
    ),
    (r#""voters": 3"#, r#""voters": -3"#, r#"x.json:6:26: topology.voters: invalid value: integer `-3`, expected u32"#),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2,s3", ""]"#,
        r#"x.json:6:51: topology.groups[1]: a group must have at least one member"#,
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
        r#"x.json:6:51: topology.groups[1]: unknown voter "s4"; the voters are s1 to s3"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2,s3"], "weights": {"s1": 0, "s2": 0, "s3": 0}"#,
        r#"x.json:6:63: topology.weights: at least one voter must have a weight above 0"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2,s3"], "weights": {"s4": 1}"#,
        r#"x.json:6:70: topology.weights.s4: unknown voter "s4"; the voters are s1 to s3"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "groups": ["s1,s2,s3"], "weights": {"s1": 1001}"#,
        r#"x.json:6:70: topology.weights.s1: 1001 is too large; the maximum is 1000"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 3, "weights": {"s1": 2}"#,
        r#"x.json:6:46: topology.weights.s1: weights require topology.groups"#,
    ),
    (r#""voters": 3"#, r#""voters": 0"#, r#"x.json:6:25: topology.voters: at least one voter is required"#),
    (
        r#""seed": "0x7""#,
        r#""seed": "0xzz""#,
        r#"x.json:4:15: seed: "0xzz" is not a 64-bit number; write it like 7 or "0x7""#,
    ),
    (
        r#""seed": "0x7""#,
        r#""seed": 7.5"#,
        r#"x.json:4:12: seed: invalid type: floating point `7.5`, expected a 64-bit number, or a hexadecimal string starting with 0x"#,
    ),
    (
        r#"scenario/1"#,
        r#"scenario/3"#,
        r#"x.json:2:12: schema: unsupported version "quorate-scenario/3"; this build reads "quorate-scenario/1" and "quorate-scenario/2""#,
    ),
    (
        r#""schema": "quorate-scenario/1","#,
        "",
        r#"x.json:1:1: schema: required field is missing; set it to "quorate-scenario/2", or to "quorate-scenario/1" for the older format"#,
    ),
    (r#""tick": 3"#, r#""tick": -3"#, r#"x.json:9:19: faults.explicit[0].at: tick -3 is before the start of the run"#),
    (
        r#""tick": 3"#,
        r#""tick": 1000"#,
        r#"x.json:9:19: faults.explicit[0].at: tick 1000 is not before the end of the run (timing.max_ticks is 1000)"#,
    ),
    (
        r#""tick": 3"#,
        r#""tock": 3"#,
        r#"x.json:9:28: faults.explicit[0].at.tock: unknown key in a time; use one of {"tick": N}, {"ms": N}, {"us": N}, {"node": "s1", "effect": "fsync", "n": N, "when": "before" or "after"}, {"after": ID, "ticks": N}"#,
    ),
    (
        r#""tick": 3"#,
        r#""tick": 3, "us": 4"#,
        r#"x.json:9:37: faults.explicit[0].at.us: a time with "tick" cannot also have "us""#,
    ),
    (
        r#""tick": 3"#,
        r#""tick": "3""#,
        r#"x.json:9:28: faults.explicit[0].at.tick: invalid value "3"; expected an integer"#,
    ),
    (
        r#"{"tick": 3}"#,
        "7",
        r#"x.json:9:19: faults.explicit[0].at: invalid time 7; use one of {"tick": N}, {"ms": N}, {"us": N}, {"node": "s1", "effect": "fsync", "n": N, "when": "before" or "after"}, {"after": ID, "ticks": N}"#,
    ),
    (
        r#"{"tick": 3}"#,
        "{}",
        r#"x.json:9:19: faults.explicit[0].at: incomplete time; use one of {"tick": N}, {"ms": N}, {"us": N}, {"node": "s1", "effect": "fsync", "n": N, "when": "before" or "after"}, {"after": ID, "ticks": N}"#,
    ),
    (
        r#""tick": 3"#,
        r#""node": "s1", "effect": "fsync""#,
        r#"x.json:9:19: faults.explicit[0].at: a time with "node" also requires "n""#,
    ),
    (
        r#""tick": 3"#,
        r#""node": "s4", "effect": "fsync", "n": 1"#,
        r#"x.json:9:19: faults.explicit[0].at: unknown server "s4"; the servers are s1 to s3"#,
    ),
    (
        r#""tick": 3"#,
        r#""node": "s1", "effect": "fsync", "n": 0"#,
        r#"x.json:9:19: faults.explicit[0].at: `n` must be at least 1, because effects are counted from 1"#,
    ),
    (
        r#""tick": 3"#,
        r#""node": "s1", "effect": "sneeze", "n": 1"#,
        r#"x.json:9:19: faults.explicit[0].at: unknown effect "sneeze"; expected one of any, listen, connect, send,…"#,
    ),
    (
        r#""tick": 3"#,
        r#""node": "s1", "effect": "fsync", "n": 1, "when": "later""#,
        r#"x.json:9:69: faults.explicit[0].at.when: invalid value "later"; expected "before" or "after""#,
    ),
    (
        r#""us": 5"#,
        r#""node": "s9", "effect": "fsync", "n": 1"#,
        r#"x.json:12:23: workload.explicit[0].at: unknown server "s9"; the servers are s1 to s3"#,
    ),
    (
        r#""us": 5"#,
        r#""us": 100000000"#,
        r#"x.json:12:23: workload.explicit[0].at: 100000000 us is not before the end of the run; use an earlier time or raise timing.max_ticks"#,
    ),
    (
        r#""us": 5"#,
        r#""us": -5"#,
        r#"x.json:12:30: workload.explicit[0].at.us: invalid value -5; expected a non-negative integer (a negative time is in the past)"#,
    ),
    (
        r#""op": "set""#,
        r#""op": "get", "data": "x""#,
        r#"x.json:12:55: workload.explicit[0].data: not valid for operation "get", which takes `path`"#,
    ),
    (
        r#""op": "set", "path": "/a""#,
        r#""op": "nap", "version": 3"#,
        r#"x.json:12:58: workload.explicit[0].version: not valid for operation "nap", which takes no arguments"#,
    ),
    (
        r#""after": 1, "ticks": 1"#,
        r#""node": "s1""#,
        r#"x.json:10:19: faults.explicit[1].at: a time with "node" also requires "effect""#,
    ),
    (
        r#""after": 1"#,
        r#""after": 3"#,
        r#"x.json:10:19: faults.explicit[1].at: `after` must be the id of another fault, not 3; there are faults with the ids 1"#,
    ),
    (
        r#""after": 1"#,
        r#""after": 2"#,
        r#"x.json:10:19: faults.explicit[1].at: `after` must be the id of another fault, not 2; there are faults with the ids 1"#,
    ),
    (
        r#""tick": 3"#,
        r#""after": 2, "ticks": 1"#,
        r#"x.json:9:19: faults.explicit[0].at: these faults wait for each other and would never be injected: 1 after 2 after 1"#,
    ),
    (
        r#""after": 1, "ticks": 1"#,
        r#""after": 1, "ticks": -1"#,
        r#"x.json:10:19: faults.explicit[1].at: `ticks` must not be negative, but is -1"#,
    ),
    (
        r#""node": "s1", "hold"#,
        r#""node": "s4", "hold"#,
        r#"x.json:9:54: faults.explicit[0].node: unknown server "s4"; the servers are s1 to s3"#,
    ),
    (r#""node": "s1", "hold"#, r#""hold"#, r#"x.json:9:3: faults.explicit[0]: a kill fault requires `node`"#),
    (
        r#""do": "kill", "node": "s1", "hold"#,
        r#""do": "clone", "node": "s1", "to": "s1", "hold"#,
        r#"x.json:9:3: faults.explicit[0]: a clone fault requires `to`: another server, whose id this machine takes"#,
    ),
    (
        r#""from": "s1""#,
        r#""from": "s9""#,
        r#"x.json:10:72: faults.explicit[1].from: unknown host "s9"; expected s1 to s3, c1 to c1, or *"#,
    ),
    (
        r#""to": "s2,c1""#,
        r#""to": "s2,c2""#,
        r#"x.json:10:84: faults.explicit[1].to: unknown host "c2"; expected s1 to s3, c1 to c1, or *"#,
    ),
    (
        r#""hold_ms": 100"#,
        r#""hold_ms": -100"#,
        r#"x.json:9:71: faults.explicit[0].hold_ms: the duration must not be negative"#,
    ),
    (
        r#""do": "kill""#,
        r#""do": "krill""#,
        r#"x.json:9:44: faults.explicit[0].do: unknown variant `krill`, expected one of `power…"#,
    ),
    (r#""id": 2"#, r#""id": 1"#, r#"x.json:10:10: faults.explicit[1].id: duplicate fault id 1"#),
    (r#""id": 2"#, r#""id": 2, "id": 3"#, r#"x.json:10:13: faults.explicit[1].id: duplicate key"#),
    (
        r#""mix": {"set": 1}"#,
        r#""mix": {"set": 1, "set": 2}"#,
        r#"x.json:11:46: workload.generate.mix.set: duplicate key"#,
    ),
    (
        r#""mix": {"set": 1}"#,
        r#""mix": {"sit": 1}"#,
        r#"x.json:11:43: workload.generate.mix.sit: unknown operation "sit"; expected one of set,…"#,
    ),
    (
        r#""client": 1"#,
        r#""client": 2"#,
        r#"x.json:12:14: workload.explicit[0].client: unknown client; the clients are 1 to 1"#,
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
        r#"x.json:6:103: topology.initial.s1.left_by: unknown variant `etcd`, expected `java` or `java-3.5`"#,
    ),
    (
        r#""acc": 1"#,
        r#""acc": 0"#,
        r#"x.json:6:84: topology.initial.s1.acc: acceptedEpoch must be at least currentEpoch and at least the epoch of the newest entry"#,
    ),
    (
        r#""build": {}"#,
        r#""build": {"mutant": "K99"}"#,
        r#"x.json:5:22: build.mutant: unknown planted bug "K99"; expected one of B01…"#,
    ),
    (
        r#""K01": ["#,
        r#""K99": ["#,
        r#"x.json:13:51: expect.mutants.K99: unknown planted bug "K99"; expected one of B01…"#,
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
        r#"x.json:13:24: expect.verdict: unknown verdict "good"; expected one of pass, violation, liveness-failure, excused, panic"#,
    ),
    (r#"{"verdict": "pass", "mutants": {"K01": ["Z13"]}}"#, "", r#"x.json:14:1: expect: expected value"#),
    (r#""mutants": {"K01": ["Z13"]}}"#, "", r#"x.json:14:1: expect.verdict: trailing comma"#),
    (
        r#"{"verdict": "pass", "mutants": {"K01": ["Z13"]}}"#,
        "{}",
        r#"x.json:13:12: expect.verdict: unknown verdict ""; expected one of pass,…"#,
    ),
    (
        r#""topology": {"voters": 3,"#,
        r#""topology": {"voters": 4294967295, "observers": 1,"#,
        r#"x.json:6:25: topology.voters: 4294967295 is too large; the maximum is 10000"#,
    ),
    (
        r#""voters": 3"#,
        r#""voters": 9999, "observers": 2"#,
        r#"x.json:6:14: topology: too many servers; the maximum is 10000"#,
    ),
    (
        r#""clients": 1"#,
        r#""clients": 100000000"#,
        r#"x.json:6:39: topology.clients: 100000000 is too large; the maximum is 10000"#,
    ),
    (
        r#""clients": 1"#,
        r#""clients": 1, "attachable": 0"#,
        r#"x.json:6:56: topology.attachable: must be at least 1, or clients have no server to connect to"#,
    ),
    (
        r#""max_ticks": 1000"#,
        r#""tick_ms": 1000000000000"#,
        r#"x.json:7:24: timing.tick_ms: 1000000000000 is too large; the maximum is 60000"#,
    ),
    (
        r#""max_ticks": 1000"#,
        r#""session_ms": [1000, 9223372036854775807]"#,
        r#"x.json:7:34: timing.session_ms[1]: 9223372036854775807 is too large; the maximum is 1000000000"#,
    ),
    (
        r#""acc": 1"#,
        r#""acc": 18446744073709551615"#,
        r#"x.json:6:84: topology.initial.s1.acc: 18446744073709551615 is too large; the maximum is 2000000000"#,
    ),
    (r#""cur": 1"#, r#""cur": -1"#, r#"x.json:6:94: topology.initial.s1.cur: must not be negative, but is -1"#),
    (
        r#""set": 1}"#,
        r#""set": 4294967295}"#,
        r#"x.json:11:43: workload.generate.mix.set: 4294967295 is too large; the maximum is 1000000"#,
    ),
    (
        r#""hold_ms": 100"#,
        r#""hold_ms": 9223372036854775807"#,
        r#"x.json:9:71: faults.explicit[0].hold_ms: 9223372036854775807 is too large; the maximum is 1000000000000"#,
    ),
    (
        r#""after": 1, "ticks": 1"#,
        r#""after": 1, "ticks": 9223372036854775807"#,
        r#"x.json:10:19: faults.explicit[1].at: a delay of 9223372036854775807 ticks goes past the end of the run (timing.max_ticks is 1000)"#,
    ),
    // Settings that would have no effect.
    (
        r#""tick": 3"#,
        r#""tick": 201"#,
        r#"x.json:9:19: faults.explicit[0].at: this time is after the fault period, which ends at tick 200; use an earlier time or raise timing.fault_ticks"#,
    ),
    (
        r#""after": 1, "ticks": 1"#,
        r#""after": 1, "ticks": 198"#,
        r#"x.json:10:19: faults.explicit[1].at: this time is after the fault period…"#,
    ),
    (
        r#""do": "partition", "from": "s1", "to": "s2,c1""#,
        r#""do": "cut", "from": "s1", "to": "s1""#,
        r#"x.json:10:78: faults.explicit[1].to: "s1" is the same host as `from`; a host has no network link to itself"#,
    ),
    (r#", "to": "s2,c1""#, "", r#"x.json:10:3: faults.explicit[1]: a partition fault requires `to`"#),
    (
        r#""to": "s2,c1""#,
        r#""to": "s2, c1""#,
        r#"x.json:10:84: faults.explicit[1].to: unknown host " c1"; expected s1 to s3, c1 to c1, or *"#,
    ),
    (
        r#""from": "s1""#,
        r#""node": "s1", "from": "s1""#,
        r#"x.json:10:72: faults.explicit[1].node: not valid for a partition fault, which takes `from`, `to`, `hold_ms`"#,
    ),
    (
        r#""hold_ms": 100"#,
        r#""from": "s2", "value": 3"#,
        r#"x.json:9:68: faults.explicit[0].from: not valid for a kill fault, which takes `node`, `hold_ms`, `value`, `effect`"#,
    ),
    (
        r#""hold_ms": 100"#,
        r#""value": 3"#,
        r#"x.json:9:69: faults.explicit[0].value: requires `effect`, because `value` is counted from that effect"#,
    ),
    (
        r#""do": "kill", "node": "s1", "hold_ms": 100"#,
        r#""do": "heal", "value": 1"#,
        r#"x.json:9:55: faults.explicit[0].value: not valid for a heal fault, which takes no options"#,
    ),
    (
        r#""do": "partition", "from": "s1", "to": "s2,c1""#,
        r#""do": "port-block", "from": "s1", "to": "s2,c1", "value": 3"#,
        r#"x.json:10:103: faults.explicit[1].value: invalid value 3 for a port-block fault; expected 0 to 2"#,
    ),
    (
        r#""swarm": false"#,
        r#""swarm": false, "generate": [{"kind": "one-way", "rate_per_h": 9, "mode": "ring"}]"#,
        r#"x.json:8:92: faults.generate[0].mode: unknown variant `ring`…"#,
    ),
    (
        r#""swarm": false"#,
        r#""swarm": false, "generate": [{"kind": "one-way", "rate_per_h": 9, "mode": "split"}]"#,
        r#"x.json:8:87: faults.generate[0].mode: only partitions have a mode"#,
    ),
    (
        r#""build": {}"#,
        r#""build": {"features": ["mutants", "banana"]}"#,
        r#"x.json:5:36: build.features[1]: unknown build feature "banana"; the only supported feature is mutants"#,
    ),
    (
        r#""expect""#,
        r#""checks": {"skip": ["Z99"]}, "expect""#,
        r#"x.json:13:22: checks.skip[0]: unknown invariant "Z99"; expected one of C1 C2…"#,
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
    // Missing keys.
    (r#""name": "a","#, "", r#"x.json:1:1: name: required field is missing"#),
    (
        r#",\n "expect": {"verdict": "pass", "mutants": {"K01": ["Z13"]}}"#,
        "",
        r#"x.json:1:1: expect: required field is missing"#,
    ),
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
    assert_eq!(problem.to_string(), "x.json:7:22: timing.max_ticks: EOF while parsing a string");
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
    let outcome = quorate_sim::run(
        &RunSpec { faults: Faults { swarm: false, ..Faults::default() }, ..RunSpec::default() },
        &mut quorate_sim::observe::NoCheck,
        quorate_sim::Options::default(),
    );
    let outcome = quorate_sim::Outcome { digest, ..outcome };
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
