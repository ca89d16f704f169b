//! Tests of server lines: several addresses, secure client ports and their limits. `tests/clients/multi_address.py`
//! runs ensembles with such lines.

use std::fs;

use quorate_core::config::{Ensemble, MAX_ADDRESSES, MAX_MEMBERS, ReconfigArgs};
use quorate_core::error::ErrorCode;
use quorate_core::ids::Sid;

use crate::support::{TempDir, output_text, run_quorate};

const OTHERS: &str = "server.2=b:1:2;3\nserver.3=c:1:2;3\n";
const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/security/certificates");

fn reconfigured(current: &str, joining: &str) -> Result<Ensemble, ErrorCode> {
    Ensemble::read(current).unwrap().changed(
        ReconfigArgs { joining: Some(joining), ..ReconfigArgs::default() },
        0,
        false,
    )
}

/// Runs `quorate check` for server 1, and returns whether it passed and what it printed.
fn check(settings: &str) -> (bool, String) {
    let dir = TempDir::new("addresses");
    fs::write(dir.file("myid"), "1").unwrap();
    let text = format!("dataDir={}\ninitLimit=5\nsyncLimit=2\nadmin.enableServer=false\n{settings}", dir.file(""));
    fs::write(dir.file("zoo.cfg"), text).unwrap();
    let output = run_quorate(&["check", &dir.file("zoo.cfg")]);
    (output.status.success(), output_text(&output))
}

fn refusal(settings: &str) -> String {
    let (passed, text) = check(settings);
    assert!(!passed, "{text}");
    text
}

fn addresses(count: usize) -> String {
    (0..count).map(|n| format!("h{n}:1:2")).collect::<Vec<_>>().join("|")
}

#[test]
fn files_requests_and_peers_agree_on_a_line() {
    for (line, printed) in [
        ("z:5:6|a:1:2;7", "a:1:2|z:5:6:participant;0.0.0.0:7"),
        ("a:1:2:observer|[::1]:1:2:OBSERVER;h:7", "[::1]:1:2|a:1:2:observer;h:7"),
        ("a:1:2:observer|d:1:2;7", "a:1:2|d:1:2:observer;0.0.0.0:7"),
        ("a:1:2|a:1:2;7;", "a:1:2:participant;0.0.0.0:7"),
        ("a:1:2;7;8", "a:1:2:participant;0.0.0.0:7;0.0.0.0:8"),
        ("a:1:2;;[::1]:8", "a:1:2:participant;;[::1]:8"),
    ] {
        let from_peer = Ensemble::read(&format!("server.1={line}\n{OTHERS}")).unwrap();
        assert_eq!(from_peer.text().lines().next(), Some(&*format!("server.1={printed}")));
        assert_eq!(Ensemble::read(&from_peer.text()).as_ref(), Some(&from_peer));
        assert_eq!(reconfigured(OTHERS, &format!("server.1={line}")).as_ref(), Ok(&from_peer));
        assert_eq!(quorate_config::members::server(1, line, true).as_ref(), Ok(&from_peer.members[0]));
    }
}

#[test]
fn invalid_lines_are_refused_with_their_cause() {
    for (line, cause) in [
        ("a:1:2||d:1:2;7", "does not have the form"),
        ("a:1:2|d:1;7", "does not have the form"),
        ("a:1:2;7;8;9", "does not have the form"),
        ("a:1:2:observer|d:1:2:participant;7", "should have similar roles"),
        ("a:1:1;7", "a:1 is used twice"),
        ("a:1:2|a:2:3;7", "a:2 is used twice"),
        (&*format!("{};7", addresses(MAX_ADDRESSES + 1)), "at most 8"),
        (&*format!("{}:1:2;7", "h".repeat(3000)), "too long"),
    ] {
        let error = quorate_config::members::server(1, line, true).unwrap_err();
        assert!(error.contains(cause), "{line}: {error}");
        assert_eq!(reconfigured(OTHERS, &format!("server.1={line}")), Err(ErrorCode::BadArguments), "{line}");
    }
    assert!(reconfigured(OTHERS, &format!("server.1={};7", addresses(MAX_ADDRESSES))).is_ok());
}

/// ZooKeeper has no limit, and a server that ignored a committed configuration would count votes wrongly.
#[test]
fn committed_line_beyond_the_limit_is_understood() {
    let ensemble = Ensemble::read(&format!("server.1={}", addresses(20))).unwrap();
    assert_eq!(ensemble.member(Sid(1)).unwrap().quorum_addresses().count(), 20);
}

#[test]
fn no_address_of_another_member_can_be_taken() {
    let current = "server.2=b:1:2|x:1:2;b:3;b:4\nserver.3=c:1:2;3";
    for taken in ["server.1=a:1:2|x:2:9;3", "server.1=a:1:2;;b:4", "server.1=a:1:2|y:1:2;3,server.4=y:1:5;3"] {
        assert_eq!(reconfigured(current, taken), Err(ErrorCode::BadArguments), "{taken}");
    }
    assert!(reconfigured(current, "server.2=b:1:2;b:3,server.1=x:1:2;;b:4").is_ok(), "server 2 has released both");
}

#[test]
fn members_are_limited() {
    let lines = |last: usize, separator: &str| {
        (1..=last).map(|sid| format!("server.{sid}=h{sid}:1:2;3")).collect::<Vec<_>>().join(separator)
    };
    assert_eq!(reconfigured(OTHERS, &lines(MAX_MEMBERS, ",")).unwrap().members.len(), MAX_MEMBERS);
    assert_eq!(reconfigured(OTHERS, &lines(MAX_MEMBERS + 1, ",")), Err(ErrorCode::BadArguments));
    assert!(refusal(&lines(MAX_MEMBERS + 1, "\n")).contains("an ensemble can have at most 10000"));
    assert!(refusal(&lines(MAX_MEMBERS, "\n").replace("=h", "=a-longer-host-")).contains("lines are too long"));
}

#[test]
fn check_lists_every_address() {
    let lines = format!("server.1=z:5:6|a:1:2;3\n{OTHERS}");
    assert!(refusal(&lines).contains("set multiAddress.enabled=true"));
    let (passed, text) = check(&format!("multiAddress.enabled=true\n{lines}"));
    assert!(passed && text.contains("connect to a:1: plain") && text.contains("connect to z:5: plain"), "{text}");
}

#[test]
fn secure_port_of_the_line_is_used() {
    let base = format!("ssl.keyStore.location={KEYS}/server.pem\nssl.trustStore.location={KEYS}/ca.pem\n{OTHERS}");
    let base = format!("{base}server.1=a:1:2;;2281\n");
    for agreeing in ["", "secureClientPort=2281\n"] {
        let text = check(&format!("{base}{agreeing}")).1;
        assert!(text.contains("clients connect to 0.0.0.0:2281: TLS"), "{text}");
    }
    assert!(refusal(&format!("{base}secureClientPort=2282\n")).contains("0.0.0.0:2282 is different from 0.0.0.0:2281"));
    let text = refusal(&format!("{base}ssl.clientAuth=nede\n"));
    assert!(text.contains("ssl.clientAuth") && text.contains("would not start"), "{text}");
}
