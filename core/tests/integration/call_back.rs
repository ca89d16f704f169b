//! Tests which address a server uses to connect back to a server with a smaller id (docs/protocol/quorum.md 12).

use std::net::SocketAddr;

use quorate_core::config::{Configuration, Ensemble, PeerConfig};
use quorate_core::election::links::{Announcement, Ctx, Links};
use quorate_core::event::{Action, LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Now, Sid, Zxid};
use quorate_core::wire::notification::{ElectionHandshake, Vote, VoterState};

/// Returns the addresses that server 2 connects to when server 1, configured at `a:2`, announces the address
/// `announced`.
fn dialled_addresses(reconfig: bool, announced: &str) -> Vec<String> {
    let members = Configuration::new(Ensemble::read("server.1=a:1:2\nserver.2=b:1:2").expect("members"));
    let mut cfg = PeerConfig { sid: Sid(2), ensemble: Some(members.clone()), ..PeerConfig::default() };
    cfg.features.reconfig = reconfig;
    let (mut links, mut out, mut handshake) = (Links::new(&cfg, members), Outbox::new(), Vec::new());
    ElectionHandshake { sid: Sid(1), addresses: announced.split('|').map(Into::into).collect() }.encode(&mut handshake);
    let vote = Vote { leader: Sid(2), zxid: Zxid::ZERO, epoch: 0 };
    let (now, own) = (Now { mono_ms: 1, wall_ms: 1 }, Announcement { state: VoterState::Looking, vote, round: 1 });
    let opened = LinkEvent::Opened { port: Port::Election, remote: SocketAddr::from(([10, 0, 0, 1], 1)) };
    for event in [opened, LinkEvent::Bytes(&handshake)] {
        links.on_link(LinkId(LinkId::ACCEPTED), event, &mut Ctx { now, own, out: &mut out }, &mut |_, _| {});
    }
    let called = |action: &Action| match action {
        Action::Connect { address, .. } => Some(address.to_string()),
        _ => None,
    };
    out.actions().iter().filter_map(called).collect()
}

#[test]
fn announced_address_is_used_only_with_reconfig_enabled() {
    assert_eq!(dialled_addresses(true, "c:7"), ["c:7"]);
    assert_eq!(dialled_addresses(false, "c:7"), ["a:2"]);
}

#[test]
fn every_announced_address_is_dialled() {
    assert_eq!(dialled_addresses(true, "a:2|0.0.0.0:9|c:7"), ["a:2|c:7"]);
}

#[test]
fn announced_wildcard_address_is_ignored() {
    for announced in ["0.0.0.0:2", "[::]:2", "[0:0:0:0:0:0:0:0]:2"] {
        assert_eq!(dialled_addresses(true, announced), ["a:2"], "{announced}");
    }
}
