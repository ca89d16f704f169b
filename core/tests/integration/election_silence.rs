//! Tests which election connections count as silent, and are replaced, and whose votes count.

use std::net::SocketAddr;

use quorate_core::config::{Configuration, Ensemble, PeerConfig};
use quorate_core::election::links::{Announcement, Ctx, Links};
use quorate_core::event::{Action, LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Now, Sid, Zxid};
use quorate_core::wire::notification::{ElectionHandshake, Notification, Vote, VoterState};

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

/// Lets a server with these members answer at the address of server 1. Returns whether server 2 takes its vote, and
/// whether it tells it the version of its own members.
fn answer(is_remembered: bool, theirs: &str) -> (bool, bool) {
    let own = Ensemble::read("server.1=a:1:2\nserver.2=b:1:2\nversion=7").expect("members");
    let members = Configuration::new(own);
    let cfg = PeerConfig { sid: Sid(2), ensemble: Some(members.clone()), ..PeerConfig::default() };
    let (mut links, mut out, mut frame) = (Links::new(&cfg, members), Outbox::new(), Vec::new());
    let (state, vote) = (VoterState::Leading, Vote { leader: Sid(1), zxid: Zxid::ZERO, epoch: 0 });
    Notification { state, vote, round: 1, version: 2, config: Some(theirs.as_bytes()) }.encode(&mut frame);
    let own = Announcement { state: VoterState::Looking, vote, round: 1 };
    let (ctx, mut counts) = (&mut Ctx { now: Now::default(), own, out: &mut out }, false);
    links.send(Sid(1), ctx);
    let Some(&Action::Connect { link, .. }) = ctx.out.actions().first() else { panic!("no attempt to connect") };
    let opened = LinkEvent::Opened { port: Port::Election, remote: SocketAddr::from(([10, 0, 0, 1], 2)) };
    for event in is_remembered.then_some(LinkEvent::Remembered).into_iter().chain([opened, LinkEvent::Bytes(&frame)]) {
        links.on_link(link, event, ctx, &mut |_, _| counts = true);
        links.on_link(link, LinkEvent::Drained(usize::MAX), ctx, &mut |_, _| {});
    }
    let tells = |action: &Action| matches!(action, Action::Send { payload, .. } if out.bytes_of(payload).ends_with(b"version=7"));
    (counts, out.actions().iter().any(tells))
}

#[test]
fn remembered_address_is_not_used_if_a_server_of_other_members_answers() {
    let (same, other) = ("server.1=a:1:2\nserver.2=b:1:2\nversion=0", "server.1=x:1:2\nserver.2=y:1:2\nversion=0");
    assert_eq!(
        [answer(true, same), answer(false, other), answer(true, other)],
        [(true, true), (true, true), (false, false)]
    );
}
