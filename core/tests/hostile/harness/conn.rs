//! The client's view of one connection: the requests sent, the responses expected and the responses received.

use std::collections::VecDeque;

use quorate_core::config::PeerConfig;
use quorate_core::error::CloseReason;
use quorate_core::ids::LinkId;
use quorate_core::ids::SessionId;
use quorate_core::wire::client::words;
use quorate_core::wire::password::password;

use super::expect::{self, AuthState, Body, CloseAfter, ConnectFields, Expected, HeaderZxid, OP_ERRORS, Reply};
use super::grammar;

/// Totals over all connections, used to check invariants of the whole server.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Tally {
    /// The number of zxids that the requests must have consumed.
    pub zxids: i64,
    /// The number of replies that report a successful change.
    pub changes: u64,
    /// The number of handshakes that tried to resume a session.
    pub resumed: u64,
}

#[derive(Clone, Debug)]
pub struct Conn {
    pub link: LinkId,
    /// The sent bytes that do not form a complete frame yet.
    input: Vec<u8>,
    handshake_sent: bool,
    /// Whether the server must ignore all further input on this connection.
    finished: bool,
    auth: AuthState,
    pub due: VecDeque<Expected>,
    pub output: Vec<u8>,
    seen: i64,
    /// The session of this connection, once the handshake has succeeded.
    pub session: Option<SessionId>,
    /// Whether the client has sent closeSession.
    pub ending: bool,
    /// The size of the largest frame received, in bytes.
    pub largest: usize,
}

impl Conn {
    pub fn new(link: LinkId) -> Self {
        Self {
            link,
            input: Vec::new(),
            handshake_sent: false,
            finished: false,
            auth: AuthState::default(),
            due: VecDeque::new(),
            output: Vec::new(),
            seen: 0,
            session: None,
            ending: false,
            largest: 0,
        }
    }

    /// Returns whether no response is outstanding.
    pub fn is_settled(&self) -> bool {
        self.due.is_empty() && self.output.is_empty()
    }

    // ----- what the client sends ---------------------------------------------------------------------------------

    /// Records the responses expected for `bytes`, which are about to be delivered to a server whose latest zxid is
    /// `newest`.
    pub fn delivered(&mut self, bytes: &[u8], newest: i64, cfg: &PeerConfig, tally: &mut Tally) {
        if self.finished {
            return;
        }
        self.input.extend_from_slice(bytes);
        while !self.finished {
            let Some(head) = self.input.first_chunk::<4>().copied() else { return };
            if !self.handshake_sent && words::is_word(head) {
                self.expect_last(Expected::Word(head));
                return;
            }
            let len = match usize::try_from(i32::from_be_bytes(head)) {
                Ok(len) if len <= cfg.limits.frame_max => len,
                _ => return self.expect_last(Expected::End),
            };
            if self.input.len() < 4 + len {
                return;
            }
            let rest = self.input.split_off(4 + len);
            let frame = std::mem::replace(&mut self.input, rest);
            self.frame(&frame[4..], newest, cfg, tally);
        }
    }

    fn expect_last(&mut self, due: Expected) {
        self.finished = true;
        self.due.push_back(due);
    }

    fn frame(&mut self, frame: &[u8], newest: i64, cfg: &PeerConfig, tally: &mut Tally) {
        if !self.handshake_sent {
            self.handshake_sent = true;
            return match ConnectFields::decode(frame) {
                Some(hello) if hello.seen <= newest => {
                    tally.zxids += i64::from(hello.session == 0 && !cfg.features.local_sessions);
                    tally.resumed += u64::from(hello.session != 0);
                    let ConnectFields { flag, session, password, .. } = hello;
                    self.due.push_back(Expected::Handshake { flag, session, password });
                }
                _ => self.expect_last(Expected::End),
            };
        }
        let due = expect::expected(frame, cfg, &mut self.auth);
        if let Expected::Reply(reply) = &due {
            tally.zxids += i64::from(reply.consumes);
            self.ending |= reply.op == -11;
        }
        if matches!(due, Expected::End | Expected::Reply(Reply { ends: CloseAfter::Always, .. })) {
            self.expect_last(due);
        } else {
            self.due.push_back(due);
        }
    }

    // ----- what the server sends ---------------------------------------------------------------------------------

    pub fn sent(&mut self, bytes: &[u8], reached: i64, cfg: &PeerConfig, tally: &mut Tally) {
        self.output.extend_from_slice(bytes);
        if let Some(Expected::Word(word)) = self.due.front() {
            let refusal = [&word[..], words::REFUSAL.as_bytes()].concat();
            assert_eq!(self.output, refusal, "a disabled four-letter word must get the refusal text");
            self.output.clear();
            return;
        }
        while let Some(head) = self.output.first_chunk::<4>().copied() {
            let len = usize::try_from(i32::from_be_bytes(head)).expect("a non-negative frame length");
            if self.output.len() < 4 + len {
                return;
            }
            let rest = self.output.split_off(4 + len);
            let frame = std::mem::replace(&mut self.output, rest);
            self.largest = self.largest.max(frame.len());
            self.on_frame(&frame[4..], reached, cfg, tally);
        }
    }

    fn on_frame(&mut self, frame: &[u8], reached: i64, cfg: &PeerConfig, tally: &mut Tally) {
        let next = self.due.front().cloned();
        if let Some(Expected::Handshake { flag, session, password }) = &next {
            self.due.pop_front();
            return self.check_connect_response(frame, *flag, *session, password, cfg);
        }
        assert!(frame.len() >= 16, "{}: the reply is shorter than its header: {frame:?}", self.link.0);
        let (xid, zxid) = (int(frame, 0), i64::from_be_bytes(frame[4..12].try_into().expect("8 bytes")));
        if xid == -1 && grammar::event(frame).is_some() && !is_reply(frame, next.as_ref()) {
            assert!(
                zxid == -1 || (0 < zxid && zxid <= reached),
                "a watch event has zxid {zxid}, but the server is at {reached}"
            );
            assert_eq!(int(frame, 12), 0, "a watch event must not carry an error");
            return;
        }
        let Some(Expected::Reply(reply)) = next else {
            panic!("{}: unexpected frame {frame:?}; expected {next:?}", self.link.0)
        };
        self.due.pop_front();
        let err = int(frame, 12);
        assert_eq!(xid, reply.xid, "reply out of order: expected {reply:?}, got {frame:?}");
        assert!(reply.errs.contains(&err), "error code {err} is not allowed for {reply:?}");
        match reply.zxid {
            HeaderZxid::Zero => assert_eq!(zxid, 0, "{reply:?}"),
            HeaderZxid::None => assert_eq!(zxid, -1, "{reply:?}"),
            HeaderZxid::Reached => {
                assert!(
                    self.seen <= zxid && zxid <= reached,
                    "zxid {zxid} is not between {} and {reached}: {reply:?}",
                    self.seen
                );
                self.seen = zxid;
            }
        }
        let changed = check_body(&reply, err, &frame[16..]);
        tally.changes += u64::from(changed);
        if reply.ends == CloseAfter::If(err) {
            self.finished = true;
            self.due.clear();
            self.due.push_back(Expected::End);
        } else if reply.ends == CloseAfter::Always {
            self.due.push_back(Expected::End);
        }
    }

    fn check_connect_response(&mut self, frame: &[u8], flag: bool, requested: i64, given: &[u8], cfg: &PeerConfig) {
        assert_eq!(
            frame.len(),
            if flag { 37 } else { 36 },
            "the response must have the readOnly byte if and only if the request had it: {frame:?}"
        );
        let (timeout, session) = (int(frame, 4), i64::from_be_bytes(frame[8..16].try_into().expect("8 bytes")));
        assert_eq!((int(frame, 0), int(frame, 16)), (0, 16), "wrong protocol version or password length: {frame:?}");
        let secret = &frame[20..36];
        if session == 0 {
            assert_ne!(requested, 0, "a request for a new session must succeed");
            assert!(
                timeout == 0 && secret == [0; 16],
                "the response for an expired session must have a zero timeout and password: {frame:?}"
            );
            self.finished = true;
            self.due.clear();
            self.due.push_back(Expected::End);
            return;
        }
        let timing = &cfg.timing;
        assert!((timing.min_session_ms..=timing.max_session_ms).contains(&timeout.into()), "{timeout} ms");
        assert_ne!(secret, password(SessionId(session)), "the password must not follow from the id");
        if requested != 0 {
            assert_eq!(session, requested, "the resumed session must be the requested one");
            assert_eq!(secret, given, "a session must not be resumed with a wrong password");
        }
        self.session = Some(SessionId(session));
    }

    /// Returns whether the frames sent so far required the server to close the connection. If not, the caller must
    /// check the close reason.
    pub fn closed(&self, why: &CloseReason) -> bool {
        assert!(self.output.is_empty(), "{}: closed in the middle of a frame: {why}", self.link.0);
        matches!(self.due.front(), Some(Expected::End | Expected::Word(_)))
    }
}

fn int(frame: &[u8], at: usize) -> i32 {
    i32::from_be_bytes(frame[at..at + 4].try_into().expect("4 bytes"))
}

/// Returns whether a frame that looks like a watch event is the next expected reply. A request may use the xid of watch
/// events, and its reply then has that xid too (docs/protocol/client.md 1.3).
fn is_reply(frame: &[u8], next: Option<&Expected>) -> bool {
    let Some(Expected::Reply(reply)) = next else { return false };
    let err = int(frame, 12);
    let body = &frame[16..];
    reply.xid == -1
        && reply.errs.contains(&err)
        && match &reply.body {
            Body::Shape(shape) => grammar::matches_shape(shape, body),
            Body::NullToken => body == [0xff; 4],
            Body::Multi(_) | Body::MultiRead(_) | Body::Partial => grammar::results(body).is_some(),
        }
}

/// Checks the body of a reply, and returns whether the reply reports a successful change.
fn check_body(reply: &Reply, err: i32, body: &[u8]) -> bool {
    if err != 0 {
        let partial = reply.body == Body::Partial && grammar::results(body).is_some();
        assert!(body.is_empty() || partial, "an error reply must have no body: {reply:?} {body:?}");
        return false;
    }
    match &reply.body {
        Body::Shape(shape) => {
            assert!(
                grammar::matches_shape(shape, body),
                "the body of {reply:?} must have shape {shape:?}, got {body:?}"
            );
            matches!(reply.op, 1 | 2 | 5 | 7 | 15 | 19 | 21 | -11)
        }
        Body::NullToken => {
            assert_eq!(body, [0xff; 4], "expected a null token");
            false
        }
        Body::Multi(kinds) => {
            let results = grammar::results(body).unwrap_or_else(|| panic!("malformed results for {reply:?}: {body:?}"));
            assert_eq!(results.len(), kinds.len(), "expected one result per op");
            let Some(failed) = results.iter().position(|(_, err)| *err != 0) else {
                assert!(results.iter().zip(kinds).all(|((kind, _), k)| kind == k), "{results:?} for {kinds:?}");
                return !kinds.is_empty();
            };
            let all_errors = results.iter().all(|(kind, _)| *kind == -1);
            let rest = results[failed + 1..].iter().all(|(_, err)| *err == -2);
            assert!(
                all_errors && rest && OP_ERRORS.contains(&results[failed].1),
                "invalid results for a failed multi: {results:?}"
            );
            false
        }
        Body::MultiRead(kinds) => {
            let results = grammar::results(body).unwrap_or_else(|| panic!("malformed results for {reply:?}: {body:?}"));
            let fits = |((kind, err), k): (&(i32, i32), &i32)| kind == k || (*kind == -1 && matches!(err, -101 | -102));
            assert!(results.len() == kinds.len() && results.iter().zip(kinds).all(fits), "{results:?} for {kinds:?}");
            false
        }
        Body::Partial => panic!("{reply:?} should have failed"),
    }
}
