//! How a client chooses a server, establishes or resumes its session there, authenticates and restores its watches.

use quorate_core::ids::SessionId;
use quorate_core::jute::JStr;
use quorate_core::wire::client::{ConnectRequest, ConnectResponse, Request, xid};
use quorate_core::wire::password::password;

use super::conduct::Conduct;
use super::{Client, ClientCtx, State};
use crate::base::keeper::XID_64_VERSION;
use crate::base::names::host_name;
use crate::check::fact::Origin;
use crate::check::observe::Obs;
use crate::spec::At;
use crate::spec::workload::{Kind, Op};

/// The probability, per thousand, that a handshake to resume a session deliberately uses a wrong password.
const WRONG_PASSWORD_PERMILLE: u64 = 30;
/// The probability, per thousand, that a connection skips authentication although it is required.
const SKIP_AUTH_PERMILLE: u64 = 60;
/// The bytes of a setWatches2 without any path, with a 64-bit xid.
const SET_WATCHES_BYTES: usize = 40;

impl Client {
    /// Returns the protocol version of the handshake, which the response repeats.
    const fn protocol(&self) -> i32 {
        if self.behaviour.wide_xids { XID_64_VERSION } else { 0 }
    }

    /// Returns the subject of the client's certificate, if it has one.
    pub(crate) fn certificate(&self) -> Option<&'static str> {
        self.behaviour.servers.certificate(self.number)
    }

    pub(super) fn connect(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        while let Some((_, server)) = self.agenda.homes.front().filter(|(at, _)| *at <= ctx.now) {
            self.agenda.home = Some(*server);
            self.agenda.homes.pop_front();
        }
        let Some(mut any) = self.stream.pick(ctx.servers) else { return };
        if self.session.id != SessionId::NONE && ctx.now >= self.session.detached_at + self.session.timeout {
            ctx.journal.note(Origin::Client(self.number as u32), format_args!("gives up session {}", self.session.id));
            self.drop_abandoned(ctx);
            self.reset_session();
        }
        let is_java = self.behaviour.java_servers.is_some();
        if is_java {
            any = ctx.servers[self.number % ctx.servers.len()];
        }
        if (is_java || !self.behaviour.quirks)
            && let Some(last) = self.agenda.recorded_home
        {
            // Real clients go through their list of servers in turn.
            any = ctx.servers.iter().copied().find(|n| *n > last).unwrap_or(ctx.servers[0]);
        }
        let node = self
            .agenda
            .next_server
            .take()
            .or(self.agenda.home)
            .or(self.agenda.guessed_at.take())
            .filter(|home| ctx.servers.contains(home))
            .unwrap_or(any);
        self.agenda.attempts += 1;
        // The order of the Java client needs no record, which would tie the clients of a twin to these servers.
        if self.agenda.recorded_home.replace(node) != Some(node) && !is_java {
            self.record(&Op::new(Kind::Attach, host_name(node)), At::Us { us: ctx.now }, ctx);
        }
        self.connection.node = node;
        self.connection.last_received = ctx.now;
        self.state = State::Connecting;
        ctx.actions.connect = Some(node);
        ctx.journal.observe(Obs::Connecting { client: self.number, resuming: self.session.id != SessionId::NONE });
    }

    /// Starts the handshake on a newly established connection.
    pub(crate) fn opened(&mut self, served_by: Option<usize>, ctx: &mut ClientCtx<'_, '_>) {
        self.connection.node = served_by.unwrap_or(self.connection.node);
        self.state = State::Handshake;
        self.connection.last_received = ctx.now;
        self.connection.inbuf.clear();
        self.connection.wrong_password = self.session.id != SessionId::NONE
            && self.behaviour.quirks
            && self.stream.permille(WRONG_PASSWORD_PERMILLE);
        let mut password = self.session.password;
        password[0] ^= u8::from(self.connection.wrong_password);
        let start = ctx.actions.send.len();
        ConnectRequest {
            protocol: self.protocol(),
            last_zxid_seen: self.session.seen,
            timeout: self.session.wanted_ms,
            session: self.session.id,
            password: Some(&password),
            read_only: self.behaviour.takes_read_only,
        }
        .encode(&mut ctx.actions.send);
        if self.behaviour.wide_xids {
            // A byte that declines compression follows the version. The length does not count it.
            ctx.actions.send.insert(start + 8, 0);
        }
        if self.behaviour.hasty > 0
            && self.session.id != SessionId::NONE
            && self.behaviour.haste.permille(self.behaviour.hasty)
        {
            // The server still processes the abandoned handshake.
            self.disconnect(ctx);
            self.state = State::Down(ctx.now + self.behaviour.haste.below(5_000));
        }
    }

    pub(super) fn on_connect_response(&mut self, frame: &[u8], ctx: &mut ClientCtx<'_, '_>) {
        let Ok(response) = ConnectResponse::decode(frame) else { return self.disconnect(ctx) };
        // The response includes the read-only byte only if the request did, and nothing follows it
        // (docs/protocol/client.md 2.1).
        if frame.len() != 36 + usize::from(self.behaviour.takes_read_only.is_some())
            || frame[..4] != self.protocol().to_be_bytes()
        {
            let text = format!(
                "malformed response to a handshake with read-only flag {:?}: {frame:02x?}",
                self.behaviour.takes_read_only
            );
            return self.report_malformed("C10", &text, ctx);
        }
        if response.read_only == Some(true) && self.behaviour.takes_read_only != Some(true) {
            return self.report_malformed(
                "C10",
                "a read-only server accepted a client that did not allow read-only mode",
                ctx,
            );
        }
        let (client, node) = (self.number, self.connection.node);
        if self.connection.wrong_password {
            if response.session != SessionId::NONE {
                ctx.journal.observe(Obs::Intruded { client, node, session: response.session });
            }
            return self.disconnect(ctx);
        }
        if response.session == SessionId::NONE {
            let (session, is_secret) = (self.session.id, self.session.password != password(self.session.id));
            ctx.journal.observe(Obs::Refused { client, node, session, is_secret });
            self.drop_abandoned(ctx);
            self.reset_session();
            return self.disconnect(ctx);
        }
        let fresh = self.session.id == SessionId::NONE;
        if fresh {
            self.session.conduct = Conduct { may_have_ended: response.read_only == Some(true), ..Conduct::default() };
        }
        self.session.id = response.session;
        self.session.password = response.password;
        self.session.timeout = u64::try_from(response.timeout).unwrap_or(0).max(1) * 1000;
        self.state = State::Attached;
        self.attached += 1;
        self.agenda.attempts = 0;
        if !self.behaviour.wide_xids {
            self.next_xid = 0;
        }
        self.connection.name = (client as u64) << 32 | self.attached;
        ctx.journal.observe(Obs::Attached {
            conn: self.connection.name,
            client,
            node,
            session: response.session,
            timeout_ms: i64::from(response.timeout),
            fresh,
            seen: self.session.seen,
            address: &self.behaviour.address,
            read_only: response.read_only == Some(true),
        });
        self.connection.read_only =
            (response.read_only == Some(true)).then(|| ctx.now + self.behaviour.rng.between(300_000, 3_000_000));
        self.agenda.next_op = self.agenda.next_op.max(ctx.now);
        self.authenticate(ctx);
        if !self.connection.is_starting() {
            self.on_authenticated(ctx);
        }
    }

    /// Authenticates the connection with the client's credentials, if it has any.
    fn authenticate(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        if self.behaviour.auth_required && self.behaviour.quirks && self.behaviour.rng.permille(SKIP_AUTH_PERMILLE) {
            self.connection.skips_authentication = true;
            return;
        }
        if self.behaviour.uses_sasl {
            return self.start_sasl(ctx);
        }
        for credentials in self.behaviour.credentials.clone() {
            self.send_digest(credentials, ctx);
        }
    }

    pub(super) fn send_digest(&mut self, credentials: &str, ctx: &mut ClientCtx<'_, '_>) {
        if self.behaviour.servers.digest_auth {
            let auth = Some(credentials.as_bytes());
            self.send_request(xid::AUTH.into(), &Request::Auth { scheme: Some("digest".into()), auth }, ctx);
        }
    }

    /// Registers the client's watches with the new server, as real clients do, in requests that fit into a frame.
    pub(super) fn restore_watches(&mut self, ctx: &mut ClientCtx<'_, '_>) {
        let watches = std::mem::take(&mut self.session.watches);
        let (mut batch, mut bytes): ([Vec<JStr<'_>>; 5], _) = (Default::default(), 0);
        for (list, path) in watches.iter().enumerate().flat_map(|(list, set)| set.iter().map(move |p| (list, p))) {
            if bytes > 0 && SET_WATCHES_BYTES + bytes + 4 + path.len() > self.behaviour.servers.frame_max {
                self.send_watches(std::mem::take(&mut batch), ctx);
                bytes = 0;
            }
            batch[list].push(JStr::Borrowed(path));
            bytes += 4 + path.len();
        }
        if bytes > 0 {
            self.send_watches(batch, ctx);
        }
        self.session.watches = watches;
    }

    fn send_watches(&mut self, lists: [Vec<JStr<'_>>; 5], ctx: &mut ClientCtx<'_, '_>) {
        let [data, exist, child, persistent, recursive] = lists;
        let seen = self.session.seen.0;
        // Like the Java client, use the older request type when it suffices (docs/protocol/client.md 16, quirk 9).
        let request = if persistent.is_empty() && recursive.is_empty() {
            Request::SetWatches { seen, data, exist, child }
        } else {
            Request::SetWatches2 { seen, data, exist, child, persistent, recursive }
        };
        self.send_request(xid::SET_WATCHES.into(), &request, ctx);
    }
}
