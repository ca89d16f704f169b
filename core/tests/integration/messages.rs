//! A driver of a released version may pass decoded messages along with the bytes. Only the bytes count.

use std::net::SocketAddr;

use quorate_core::config::{Configuration, Ensemble, PeerConfig};
use quorate_core::election::links::{Announcement, Ctx, Links};
use quorate_core::event::{LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Now, Sid, Zxid};
use quorate_core::message::{Framed, Message, Vote, VoterState};
use quorate_core::wire::notification::{ElectionHandshake, Notification};

fn links() -> Links {
    let members = "server.1=e:2:1\nserver.2=f:2:1\nserver.3=g:2:1";
    let ensemble = Configuration::new(Ensemble::read(members).expect("members"));
    Links::new(&PeerConfig { sid: Sid(1), ensemble: Some(ensemble.clone()), ..PeerConfig::default() }, ensemble)
}

/// Returns the notifications that server 1 receives from this event, which follows the handshake of server 3.
fn received_from(event: LinkEvent<'_>) -> Vec<(Sid, VoterState, Vote, i64)> {
    let (mut links, mut out, mut received) = (links(), Outbox::new(), Vec::new());
    let (link, now) = (LinkId(LinkId::ACCEPTED), Now { mono_ms: 1, wall_ms: 1 });
    let vote = Vote { leader: Sid(1), zxid: Zxid::ZERO, epoch: 0 };
    let own = Announcement { state: VoterState::Looking, vote, round: 1 };
    let mut hello = Vec::new();
    ElectionHandshake { sid: Sid(3), addresses: vec!["g:1".into()] }.encode(&mut hello);
    let opened = LinkEvent::Opened { port: Port::Election, remote: SocketAddr::from(([10, 0, 0, 3], 1)) };
    for event in [opened, LinkEvent::Bytes(&hello), event] {
        let mut on_notification = |sid, n: &Notification<'_>| received.push((sid, n.state, n.vote, n.round));
        links.on_link(link, event, &mut Ctx { now, own, out: &mut out }, &mut on_notification);
    }
    received
}

#[test]
fn bytes_are_decoded_whatever_accompanies_them() {
    let vote = Vote { leader: Sid(3), zxid: Zxid::new(2, 9), epoch: 2 };
    let n = Notification { state: VoterState::Leading, vote, round: 7, version: 2, config: None };
    let mut bytes = Vec::new();
    n.encode(&mut bytes);
    let message = Message::Notification { state: VoterState::Looking, vote, round: 1 };
    let messages = [Framed { start: 0, end: bytes.len(), message }];
    assert_eq!(received_from(LinkEvent::Messages { bytes: &bytes, messages: &messages }), [(Sid(3), n.state, vote, 7)]);
}
