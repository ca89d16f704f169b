//! Tests which election connections count as silent, and are replaced.

use std::net::SocketAddr;

use quorate_core::config::{Configuration, Ensemble, PeerConfig};
use quorate_core::election::links::{Announcement, Ctx, Links};
use quorate_core::event::{Action, LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Now, Sid, Zxid};
use quorate_core::wire::notification::{ElectionHandshake, Vote, VoterState};

/// Returns whether server 1 closes an old connection whose only recent frame is a notification with this state.
fn is_closed_after_frame(state: i32) -> bool {
    let members = Configuration::new(Ensemble::read("server.1=a:1:2\nserver.2=b:1:2").expect("members"));
    let cfg = PeerConfig { sid: Sid(1), ensemble: Some(members.clone()), ..PeerConfig::default() };
    let (mut links, mut out, mut handshake) = (Links::new(&cfg, members), Outbox::new(), Vec::new());
    ElectionHandshake { sid: Sid(2), addresses: ["b:2"].into_iter().map(Into::into).collect() }.encode(&mut handshake);
    let frame = [&28_i32.to_be_bytes()[..], &state.to_be_bytes(), &[0; 24]].concat();
    let vote = Vote { leader: Sid(1), zxid: Zxid::ZERO, epoch: 0 };
    let own = Announcement { state: VoterState::Looking, vote, round: 1 };
    let at = |ms| Now { mono_ms: ms, wall_ms: ms };
    let opened = LinkEvent::Opened { port: Port::Election, remote: SocketAddr::from(([10, 0, 0, 2], 1)) };
    for (ms, event) in [(1, opened), (1, LinkEvent::Bytes(&handshake)), (900, LinkEvent::Bytes(&frame))] {
        links.on_link(LinkId(LinkId::ACCEPTED), event, &mut Ctx { now: at(ms), own, out: &mut out }, &mut |_, _| {});
    }
    links.refresh(500, &mut Ctx { now: at(1000), own, out: &mut out });
    out.actions().iter().any(|action| matches!(action, Action::Close { .. }))
}

#[test]
fn connection_with_valid_frames_is_kept() {
    assert!(!is_closed_after_frame(0));
}

/// After a corrupted length, every later frame can be invalid, and the voter would never be heard again.
#[test]
fn connection_with_only_invalid_frames_is_replaced() {
    assert!(is_closed_after_frame(9));
}
