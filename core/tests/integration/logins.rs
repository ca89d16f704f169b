//! Replays SASL exchanges recorded from ZooKeeper 3.9.5 (`tests/vectors/security`) and checks that Quorate's responses
//! match byte for byte.

use std::collections::BTreeSet;

use quorate_core::config::{PeerConfig, QuorumSaslConfig};
use quorate_core::event::{Action, Event, LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Now, Sid};
use quorate_core::quorum_auth::{AuthenticatedEvent, Ctx, QuorumAuth};
use quorate_core::sasl::{Account, Answer, CredentialStore, Nonce, Realm, Service, Side, Step, Token};
use quorate_core::wire::notification::ElectionHandshake;
use quorate_core::wire::quorum_auth::{QuorumAuthPacket, Status};
use serde_json::Value;

fn vector(name: &str) -> Value {
    let path = format!("{}/tests/vectors/security/{name}", env!("CARGO_MANIFEST_DIR"));
    serde_json::from_str(&std::fs::read_to_string(path).expect("the test vector file is readable")).expect("JSON")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len() / 2).map(|i| u8::from_str_radix(&text[2 * i..2 * i + 2], 16).expect("hex")).collect()
}

/// Returns the quoted value that follows `name=` in a token.
fn directive<'a>(token: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = token.split_once(&format!("{name}=\""))?;
    // Skip matches inside a longer name: `nonce` is also a suffix of `cnonce`.
    let offset = token.len() - rest.len() - name.len() - 2;
    if offset > 0 && token.as_bytes()[offset - 1] != b',' { directive(rest, name) } else { rest.split('"').next() }
}

#[test]
fn digest_md5_matches_recorded_examples() {
    let file = vector("digest-md5.json");
    let mut own_answers = 0;
    for example in file["examples"].as_array().expect("examples") {
        let (user, password) = (text(&example["user"]), text(&example["password"]));
        let [challenge, answer, last] = ["challenge", "answer", "final"].map(|name| text(&example[name]).to_owned());
        let nonce = Nonce::of_text(directive(&challenge, "nonce").expect("a nonce")).expect("30 bytes");
        let clients = Some(Service::new(Realm::CLIENT).user("other", password).user(user, password));
        let credentials =
            CredentialStore { clients, own: Some(Account::new(Realm::CLIENT, user, password)), servers: None };
        let step = |before: Option<&str>, token: &str| {
            let [before, token] = [before, Some(token)].map(|token| token.map(|text| Token::from(text.to_owned())));
            Step { link: LinkId(1), side: Side::Client, nonce, before, token: token.expect("some") }
        };
        // Quorate's response must equal the Java client's. Other clients omit the authzid and are not compared.
        let cnonce = Nonce::of_text(directive(&answer, "cnonce").expect("a cnonce"));
        if let Some(nonce) = cnonce.filter(|_| answer.contains("authzid=")) {
            let own = |before, token| Step { side: Side::Initiator, nonce, ..step(before, token) };
            assert_eq!(credentials.answer(&own(None, &challenge)), Answer::Continue(answer.clone().into()));
            assert!(matches!(credentials.answer(&own(Some(&challenge), &last)), Answer::Proved { .. }));
            assert!(matches!(credentials.answer(&own(Some(&challenge), "rspauth=0")), Answer::Refused(_)));
            own_answers += 1;
        }
        assert_eq!(credentials.answer(&step(None, "")), Answer::Continue(challenge.clone().into()));
        let proved = Answer::Proved { name: user.to_owned(), token: last.clone().into() };
        assert_eq!(credentials.answer(&step(Some(""), &answer)), proved, "{user}");
        for (from, to) in [("response=", "response=0"), ("username=\"", "username=\"x"), ("nc=00000001", "nc=00000002")]
        {
            let other = credentials.answer(&step(Some(""), &answer.replace(from, to)));
            assert!(matches!(other, Answer::Refused(_)), "{to}: {other:?}");
        }
    }
    assert!(own_answers > 0);
}

/// One end of a recorded connection, played by Quorate.
struct Endpoint {
    auth: QuorumAuth,
    credentials: CredentialStore,
    /// The recorded nonce, which replaces the generated one.
    nonce: Nonce,
    link: LinkId,
    out: Outbox,
    passed: Vec<AuthenticatedEvent>,
    sent: Vec<u8>,
    closed: bool,
}

const NOW: Now = Now { mono_ms: 1000, wall_ms: 1000 };

impl Endpoint {
    fn new(server: &Value, nonce: Nonce, side: Side) -> Option<Self> {
        let is = |name: &str| server["settings"][format!("quorum.auth.{name}")] == "true";
        let logins = QuorumSaslConfig {
            learner_requires: is("learnerRequireSasl"),
            speaks_first: false,
            server_requires: is("serverRequireSasl"),
        };
        let cfg = PeerConfig { quorum_logins: is("enableSasl").then_some(logins), ..PeerConfig::default() };
        let password = if server["learner password"] == "wrong" { "wrong" } else { "learnersecret" };
        let users = Service::new(Realm::QUORUM).user("learner", "learnersecret").user("other", "othersecret");
        let own = Some(Account::new(Realm::QUORUM, "learner", password));
        Some(Self {
            auth: QuorumAuth::new(&cfg)?,
            credentials: CredentialStore { clients: None, servers: Some(users), own },
            nonce,
            link: LinkId(if side == Side::Acceptor { LinkId::ACCEPTED + 4 } else { 4 }),
            out: Outbox::new(),
            passed: Vec::new(),
            sent: Vec::new(),
            closed: false,
        })
    }

    fn with(&mut self, f: impl FnOnce(&mut QuorumAuth, LinkId, &mut Ctx<'_>)) {
        f(&mut self.auth, self.link, &mut Ctx { now: NOW, out: &mut self.out, passed: &mut self.passed });
        while let Some(step) = self.drain_actions() {
            let answer = self.credentials.answer(&step);
            let mut ctx = Ctx { now: NOW, out: &mut self.out, passed: &mut self.passed };
            self.auth.login(self.link, answer, &mut ctx);
        }
    }

    /// Records the bytes sent and any close, and returns the pending authentication step, if any.
    fn drain_actions(&mut self) -> Option<Step> {
        let mut pending_step = None;
        for action in self.out.actions() {
            match action {
                Action::Send { payload, .. } => self.sent.extend_from_slice(self.out.bytes_of(payload)),
                Action::Login(step) => pending_step = Some(Step { nonce: self.nonce, ..step.clone() }),
                Action::Close { .. } => self.closed = true,
                _ => {}
            }
        }
        self.out.clear();
        pending_step
    }

    fn opened(&mut self, port: Port, sid: i64) -> bool {
        let hello = ElectionHandshake { sid: Sid(sid), addresses: vec![format!("127.0.0.1:{}", 32720 + sid)] };
        let mut waits = false;
        self.with(|auth, link, ctx| {
            waits = auth.opened(link, port, ([127, 0, 0, 1], 9).into(), &hello, ctx);
        });
        waits
    }

    fn receive(&mut self, bytes: &[u8]) {
        // Authentication packets may arrive in chunks of any size.
        for chunk in bytes.chunks(7) {
            if self.auth.holds(self.link) {
                self.with(|auth, link, ctx| auth.on_link(link, &LinkEvent::Bytes(chunk), ctx));
            }
        }
    }
}

#[test]
fn quorum_authentication_matches_recordings() {
    let (mut accepted, mut refused, mut recorded_ends) = (0, 0, 0);
    for name in [
        "success",
        "wrong-password",
        "wrong-password-not-required",
        "peer-without",
        "peer-without-not-required",
        "peer-without-learner-required",
        "fips",
    ] {
        let file = vector(&format!("quorum-sasl-{name}.json"));
        let messages = file["messages"].as_array().expect("messages");
        let logins: BTreeSet<i64> =
            messages.iter().filter(|m| m["type"] == "QUORUM_AUTH").filter_map(|m| m["conn"].as_i64()).collect();
        for connection in file["connections"].as_array().expect("connections") {
            let id = connection["conn"].as_i64().expect("a number");
            let (Some(from), Some(to)) = (connection["initiator_sid"].as_i64(), connection["acceptor_sid"].as_i64())
            else {
                continue;
            };
            let status = |m: &Value| m["fields"]["status"].as_str().is_some_and(|status| status != "IN_PROGRESS");
            recorded_ends += 2 * messages.iter().filter(|m| m["conn"] == id && status(m)).count();
            let port = if connection["port"] == "quorum" { Port::Quorum } else { Port::Election };
            let conn_messages: Vec<&Value> = messages.iter().filter(|m| m["conn"] == id).collect();
            let is_login = |m: &&&Value| matches!(text(&m["type"]), "QUORUM_AUTH" | "INITIAL_MESSAGE");
            let nonce = |name: &str| {
                let mut tokens = conn_messages.iter().filter_map(|m| m["fields"]["token_text"].as_str());
                tokens.find_map(|token| Nonce::of_text(directive(token, name)?))
            };
            for (side, me) in [(Side::Acceptor, to), (Side::Initiator, from)] {
                let at = format!("{name}, connection {id}, as {side:?}");
                let nonce = nonce(if side == Side::Acceptor { "nonce" } else { "cnonce" });
                // An exchange that was cut off before sending a nonce has no digest to compare, so any nonce works.
                let nonce = nonce.unwrap_or_else(|| Nonce::of_text(&"A".repeat(40)).expect("30 bytes"));
                let Some(mut end) = Endpoint::new(&file["servers"][me.to_string()], nonce, side) else { continue };
                if !end.opened(port, me) {
                    assert!(
                        !logins.contains(&id),
                        "{at}: authentication was skipped, but the recording has an exchange"
                    );
                    continue;
                }
                let mut recorded = Vec::new();
                for m in &conn_messages {
                    if m["from"] == me {
                        recorded.extend(is_login(&m).then(|| unhex(text(&m["hex"]))).into_iter().flatten());
                    } else {
                        end.receive(&unhex(text(&m["hex"])));
                    }
                }
                // Quorate may send more than the recording shows, if the connection closed before the recorded server
                // could respond.
                assert!(
                    end.sent.starts_with(&recorded),
                    "{at}:\n{}\n{}",
                    end.sent.escape_ascii(),
                    recorded.escape_ascii()
                );
                let last = conn_messages.iter().rev().find_map(|m| m["fields"]["status"].as_str());
                match last {
                    Some("SUCCESS") => {
                        assert!(
                            matches!(end.passed[0], AuthenticatedEvent::Opened(..)) && !end.closed,
                            "{at}: {:?}",
                            end.passed
                        );
                        accepted += 1;
                    }
                    Some("ERROR") => {
                        let required =
                            file["servers"][me.to_string()]["settings"]["quorum.auth.serverRequireSasl"] == "true";
                        assert_eq!(end.closed, required || side == Side::Initiator, "{at}");
                        refused += 1;
                    }
                    _ => {}
                }
            }
        }
    }
    assert!(accepted > 30 && refused > 10, "{accepted} exchanges accepted and {refused} rejected");
    assert_eq!(accepted + refused, recorded_ends, "both ends of every completed exchange must be replayed");
}

fn auth_packet(status: Status, token: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    QuorumAuthPacket { status, token }.encode(&mut bytes);
    bytes
}

/// With Kerberos, the connecting side sends the first token, which it must request from the driver. It sends nothing
/// until then.
#[test]
fn kerberos_initiator_sends_the_first_token() {
    let logins = QuorumSaslConfig { learner_requires: true, speaks_first: true, server_requires: true };
    let mut auth = QuorumAuth::new(&PeerConfig { quorum_logins: Some(logins), ..PeerConfig::default() }).expect("some");
    let (mut out, mut passed, link) = (Outbox::new(), Vec::new(), LinkId(4));
    let hello = ElectionHandshake { sid: Sid(1), addresses: vec!["a:1".to_owned()] };
    auth.opened(
        link,
        Port::Election,
        ([127, 0, 0, 1], 9).into(),
        &hello,
        &mut Ctx { now: NOW, out: &mut out, passed: &mut passed },
    );
    // Each row holds the bytes received, the token passed to the driver, the driver's response, and the bytes sent.
    let mut hello_bytes = Vec::new();
    hello.encode(&mut hello_bytes);
    let begin = [hello_bytes, auth_packet(Status::InProgress, b"ticket")].concat();
    for (bytes, driver_input, answer, expected_output) in [
        (Vec::new(), "", "ticket", begin),
        (auth_packet(Status::InProgress, b"known"), "known", "", auth_packet(Status::InProgress, b"")),
        (auth_packet(Status::InProgress, b"offer"), "offer", "choice", auth_packet(Status::InProgress, b"choice")),
    ] {
        let mut ctx = Ctx { now: NOW, out: &mut out, passed: &mut passed };
        auth.on_link(link, &LinkEvent::Bytes(&bytes), &mut ctx);
        let [Action::Login(step)] = out.actions() else { panic!("{:?}", out.actions()) };
        assert_eq!((&*step.token.0, step.before.is_none()), (driver_input.as_bytes(), bytes.is_empty()));
        out.clear();
        let answer = Answer::Continue(Token::from(answer.to_owned()));
        auth.login(link, answer, &mut Ctx { now: NOW, out: &mut out, passed: &mut passed });
        let [Action::Send { payload, .. }] = out.actions() else { panic!("{:?}", out.actions()) };
        assert_eq!(out.bytes_of(payload), expected_output);
        out.clear();
    }
    let mut ctx = Ctx { now: NOW, out: &mut out, passed: &mut passed };
    auth.on_link(link, &LinkEvent::Bytes(&auth_packet(Status::Success, b"")), &mut ctx);
    auth.login(link, Answer::Proved { name: String::new(), token: Token::default() }, &mut ctx);
    assert!(matches!(passed[..], [AuthenticatedEvent::Opened(..)]) && !auth.holds(link), "{passed:?}");
}

/// Failed server authentications are handled like those of clients: each is counted, an address is logged once a
/// minute, and repeated failures are delayed.
#[test]
fn failed_server_authentications_are_counted_logged_and_delayed() {
    let logins = QuorumSaslConfig { learner_requires: true, speaks_first: false, server_requires: true };
    let mut auth = QuorumAuth::new(&PeerConfig { quorum_logins: Some(logins), ..PeerConfig::default() }).expect("some");
    let hello = ElectionHandshake { sid: Sid(1), addresses: Vec::new() };
    let (mut logged, mut closed) = (0, 0);
    let mut step = |now: Now, f: &mut dyn FnMut(&mut Ctx<'_>)| {
        let (mut out, mut passed) = (Outbox::new(), Vec::new());
        f(&mut Ctx { now, out: &mut out, passed: &mut passed });
        logged += out.actions().iter().filter(|a| matches!(a, Action::Event(Event::LoginRefused { .. }))).count();
        closed += out.actions().iter().filter(|a| matches!(a, Action::Close { .. })).count();
        (logged, closed)
    };
    for n in 0..12 {
        let link = LinkId(LinkId::ACCEPTED + n);
        let got = step(NOW, &mut |ctx| {
            auth.opened(link, Port::Quorum, ([127, 0, 0, 1], 9).into(), &hello, ctx);
            auth.on_link(link, &LinkEvent::Bytes(&auth_packet(Status::InProgress, b"")), ctx);
            auth.login(link, Answer::Refused("wrong password".into()), ctx);
        });
        assert_eq!(got, (1, 10.min(n as usize + 1)));
    }
    assert_eq!(auth.refused(), 12);
    let later = Now { mono_ms: NOW.mono_ms + 1000, ..NOW };
    assert_eq!(step(later, &mut |ctx| auth.tick(ctx)), (1, 12), "the last two rejections must be delayed");
}

/// A connection that never authenticates is closed at its deadline.
#[test]
fn silent_server_times_out() {
    let server =
        serde_json::json!({"settings": {"quorum.auth.enableSasl": "true", "quorum.auth.serverRequireSasl": "true"}});
    let nonce = Nonce::of_text(&"A".repeat(40)).expect("30 bytes");
    let mut end = Endpoint::new(&server, nonce, Side::Acceptor).expect("quorum authentication is configured");
    assert!(end.opened(Port::Quorum, 1));
    let at = end.auth.next_deadline().expect("a deadline");
    assert!(at > NOW.mono_ms);
    let mut ctx = Ctx { now: Now { mono_ms: at, ..NOW }, out: &mut end.out, passed: &mut end.passed };
    end.auth.tick(&mut ctx);
    assert!(!end.auth.holds(end.link) && end.passed.is_empty());
    assert!(end.out.actions().iter().any(|action| matches!(action, Action::Close { .. })));
}
