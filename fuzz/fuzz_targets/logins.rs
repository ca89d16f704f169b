//! Fuzzes authentication. The input is used as a JAAS file, as the token of every SASL step, and as the bytes of a
//! quorum authentication exchange.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_core::config::{PeerConfig, QuorumSaslConfig};
use quorate_core::event::{Action, LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Now, Sid};
use quorate_core::quorum_auth::{Ctx, QuorumAuth};
use quorate_core::sasl::{Account, CredentialStore, Nonce, Realm, Service, Side, Step, Token};
use quorate_core::wire::notification::ElectionHandshake;

const CHALLENGE: &str = "realm=\"zk-quorum-sasl-md5\",nonce=\"x\",charset=utf-8,algorithm=md5-sess";

fuzz_target!(|bytes: &[u8]| {
    let _ = quorate_config::jaas::parse("jaas.conf", bytes);
    let keeper = CredentialStore {
        clients: Some(Service::new(Realm::CLIENT).user("bob", "b")),
        servers: Some(Service::new(Realm::QUORUM).user("bob", "b")),
        own: Some(Account::new(Realm::QUORUM, "bob", "b")),
    };
    let nonce = Nonce::of_text(&"A".repeat(40)).expect("40 base64 characters encode a 30-byte nonce");
    let token = Token(bytes.to_vec().into());
    for side in [Side::Client, Side::Acceptor, Side::Initiator] {
        for before in [None, Some(Token::default()), Some(Token::from(CHALLENGE.to_owned())), Some(token.clone())] {
            let _ = keeper.answer(&Step { link: LinkId(1), side, nonce, before, token: token.clone() });
        }
    }
    let speaks_first = bytes.len() % 3 == 0;
    let logins = QuorumSaslConfig { learner_requires: true, speaks_first, server_requires: bytes.len() % 2 == 0 };
    let cfg = PeerConfig { quorum_logins: Some(logins), ..PeerConfig::default() };
    for (link, port) in [
        (LinkId(LinkId::ACCEPTED), Port::Election),
        (LinkId(LinkId::ACCEPTED), Port::Quorum),
        (LinkId(1), Port::Quorum),
    ] {
        let mut auth = QuorumAuth::new(&cfg).expect("quorum authentication is configured");
        let (mut out, mut passed, now) = (Outbox::new(), Vec::new(), Now { mono_ms: 1, wall_ms: 1 });
        let hello = ElectionHandshake { sid: Sid(1), addresses: vec!["a:1".to_owned()] };
        auth.opened(
            link,
            port,
            ([127, 0, 0, 1], 9).into(),
            &hello,
            &mut Ctx { now, out: &mut out, passed: &mut passed },
        );
        for piece in bytes.chunks(5) {
            let mut ctx = Ctx { now, out: &mut out, passed: &mut passed };
            auth.on_link(link, &LinkEvent::Bytes(piece), &mut ctx);
            let steps: Vec<Step> = out
                .actions()
                .iter()
                .filter_map(|a| if let Action::Login(step) = a { Some(step.clone()) } else { None })
                .collect();
            out.clear();
            for step in steps {
                let mut ctx = Ctx { now, out: &mut out, passed: &mut passed };
                auth.login(link, keeper.answer(&step), &mut ctx);
            }
        }
    }
});
