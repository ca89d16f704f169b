//! Predicts the kind of reply that a request gets from the state of its connection, and tracks the connection's
//! identities (docs/protocol/client.md 8, 9).

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::wire::client::Request;
use quorate_core::wire::opcode::{Opcode, WriteOp};
use quorate_core::wire::records::{Id, op};

use super::{Conn, ExpectedReply, Identities, is_write, keeper};
use crate::base::keeper::{Call, Part, is_extension};
use crate::model::{self, Rules, SASL_SUPER, Settings, X509_SUPER, sasl};

/// The id of a super user that every connection has with `skipACL`, and that no server knows.
const SKIP_ACL: &str = "skipACL";

/// An expected reply, and whether the request closes the connection.
type Prediction = (ExpectedReply, bool);

const CLOSED: Prediction = (ExpectedReply::Unanswered, true);

/// Returns the identities that a server knows a connection to have.
pub(in crate::check) fn proved<'a>(ids: &'a [Id<'static>]) -> impl Iterator<Item = &'a Id<'static>> {
    ids.iter().filter(|id| (id.scheme(), id.id()) != ("super", SKIP_ACL))
}

/// Returns the identities of a client's new connection.
pub(super) fn first_identities(address: &str, client: usize, settings: &Settings) -> Identities {
    let subject = settings.certificate(client);
    let is_super = settings.x509_super && subject == Some(X509_SUPER);
    let ids = [
        settings.skip_acl.then(|| Id::new("super", SKIP_ACL)),
        Some(model::ip(address)),
        is_super.then(|| Id::new("super", "")),
        subject.map(|subject| Id::new("x509", subject)),
    ];
    ids.into_iter().flatten().collect()
}

impl Conn {
    /// Returns the reply that a request with this opcode and length of its body should get.
    pub(super) fn expect_reply(
        &mut self,
        (op, len): (i32, usize),
        request: Option<&Request<'_>>,
        rules: &Rules,
        settings: &Settings,
    ) -> ExpectedReply {
        let refusal = self.refusal(op, len, rules);
        let expected;
        (expected, self.ending) = refusal.unwrap_or_else(|| self.classify(op, request, rules, settings));
        expected
    }

    /// Returns the reply that a request in Keeper's dialect should get.
    pub(super) fn expect_keeper_reply(
        &mut self,
        (call, len): (&Call<'_>, usize),
        is_announced: bool,
        rules: &Rules,
    ) -> ExpectedReply {
        let expected;
        (expected, self.ending) = self.refusal(call.op(), len, rules).unwrap_or_else(|| match call {
            Call::Alone(_) if !is_announced => (ExpectedReply::Header(Some(Zxid(-1)), ErrorCode::Unimplemented), true),
            Call::Multi(_) if self.dialect && !is_announced => {
                (ExpectedReply::Header(None, ErrorCode::MarshallingError), false)
            }
            _ if self.read_only && call.is_write() => (ExpectedReply::Header(None, ErrorCode::NotReadOnly), false),
            _ if keeper::is_malformed_read(call) => (ExpectedReply::Header(None, ErrorCode::MarshallingError), false),
            _ => (ExpectedReply::Served, false),
        });
        expected
    }

    /// Returns how a request is refused before its body is looked at, if it is.
    fn refusal(&self, code: i32, len: usize, rules: &Rules) -> Option<Prediction> {
        // In Keeper's dialect, the limit does not depend on the width of the xid.
        let is_long = len + if self.has_wide_xids && !self.dialect { 12 } else { 8 } > self.frame_max;
        let enforced = if rules.sasl { "sasl" } else { "digest" };
        let lacks_authentication = rules.enforced_auth && !self.has_scheme(enforced);
        if self.ending || (is_long && !self.dialect) {
            Some(CLOSED)
        } else if lacks_authentication && !matches!(code, op::AUTH | op::SASL) {
            Some((ExpectedReply::Header(Some(Zxid::ZERO), ErrorCode::SessionClosedRequireSaslAuth), true))
        } else if !is_long || code == op::MULTI_READ {
            None
        } else if Part::is_write(code) || matches!(Opcode::of(code), Some(Opcode::Write(_))) {
            Some((ExpectedReply::Header(None, ErrorCode::BadArguments), false))
        } else {
            Some(CLOSED)
        }
    }

    fn has_scheme(&self, scheme: &str) -> bool {
        self.ids.iter().any(|id| id.scheme() == scheme)
    }

    fn add_identity(&mut self, id: Id<'static>) {
        if !self.ids.contains(&id) {
            self.ids = self.ids.iter().cloned().chain([id]).collect();
        }
    }

    fn authenticate(&mut self, scheme: &str, data: Option<&[u8]>, rules: &Rules, settings: &Settings) -> Prediction {
        let succeeds = match (scheme, data, settings.ensemble_names) {
            ("ensemble", Some(name @ [_, ..]), Some(names @ [_, ..])) => {
                if !names.iter().any(|known| known.as_bytes() == name) {
                    return CLOSED;
                }
                true
            }
            ("ensemble", _, Some(_)) | ("ip", ..) => true,
            ("x509", ..) => self.has_scheme("x509"),
            ("digest", Some(credentials), _) if settings.digest_auth => {
                let id = Id { scheme: Some("digest".into()), id: Some(settings.digest_id(credentials).into()) };
                let fits = settings.has_room_for(proved(&self.ids), &id);
                if fits && rules.super_digest && credentials == b"super:s" {
                    self.add_identity(Id::new("super", ""));
                }
                if fits {
                    self.add_identity(id);
                }
                fits
            }
            _ => false,
        };
        let err = if succeeds { ErrorCode::Ok } else { ErrorCode::AuthFailed };
        (ExpectedReply::Header(Some(Zxid::ZERO), err), !succeeds)
    }

    fn continue_sasl(&mut self, token: &[u8], rules: &Rules, settings: &Settings) -> Prediction {
        self.sasl_step += 1;
        if self.sasl_step == 1 {
            return (ExpectedReply::Challenge, false);
        }
        let nonce = self.nonce.as_deref().filter(|_| self.sasl_step == 2);
        if let Some((user, proof)) = nonce.and_then(|nonce| sasl::verify(token, nonce)) {
            self.add_identity(Id::new("sasl", user));
            if settings.sasl_super && user == SASL_SUPER {
                self.add_identity(Id::new("super", ""));
            }
            return (ExpectedReply::Sasl(Some(proof), ErrorCode::Ok), false);
        }
        let err = match (rules.enforced_auth, settings.sasl_may_fail) {
            (true, _) => ErrorCode::SessionClosedRequireSaslAuth,
            (false, true) => ErrorCode::Ok,
            (false, false) => ErrorCode::AuthFailed,
        };
        (ExpectedReply::Sasl(None, err), err != ErrorCode::Ok)
    }

    fn classify(&mut self, op: i32, request: Option<&Request<'_>>, rules: &Rules, settings: &Settings) -> Prediction {
        match request {
            Some(Request::Auth { scheme, auth }) => {
                return self.authenticate(scheme.as_deref().unwrap_or_default(), *auth, rules, settings);
            }
            None if matches!(Opcode::of(op), Some(Opcode::Auth | Opcode::Sasl)) => return CLOSED,
            Some(Request::Sasl { token }) if rules.sasl => {
                return token.map_or(CLOSED, |token| self.continue_sasl(token, rules, settings));
            }
            Some(Request::Sasl { .. }) => return (ExpectedReply::Served, false),
            _ => {}
        }
        // A request that the dialect adds arrives here only if it is malformed.
        let is_added = op == Opcode::Check.code() || is_extension(op);
        if self.dialect && is_added && (self.keeper_writes || !Part::needs_writes(op)) {
            return (ExpectedReply::Header(None, ErrorCode::MarshallingError), false);
        }
        let writes = is_write(op) && op != Opcode::CloseSession.code();
        if self.read_only && (writes || matches!(Opcode::of(op), Some(Opcode::Write(WriteOp::Sync) | Opcode::Check))) {
            return (ExpectedReply::Header(None, ErrorCode::NotReadOnly), false);
        }
        // Clients may not send these opcodes, and unknown opcodes are treated the same way.
        if matches!(Opcode::of(op), Some(Opcode::Check | Opcode::DeleteContainer | Opcode::CreateSession))
            || !is_client_opcode(op)
        {
            return (ExpectedReply::Header(Some(Zxid(-1)), ErrorCode::Unimplemented), true);
        }
        if request.is_none() && op != WriteOp::Multi.code() {
            return (ExpectedReply::Header(None, ErrorCode::MarshallingError), false);
        }
        (ExpectedReply::Served, op == Opcode::CloseSession.code())
    }
}

/// Whether a client may use this opcode (docs/protocol/client.md 3). The numbers are spelled out so that this check
/// does not depend on the table in [`Opcode::of`].
const fn is_client_opcode(op: i32) -> bool {
    matches!(op, 1..=9 | 11 | 12 | 14..=19 | 21 | 22 | 100..=107) || op == Opcode::CloseSession.code()
}
