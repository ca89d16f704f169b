//! Client authentication: `auth` requests and enforced authentication schemes (docs/protocol/client.md 9.1).
//!
//! An identity applies to the requests read after its `auth` request, never to earlier ones. The reply is sent in
//! request order, which works with every client library (docs/protocol/client.md 16, quirk 3).

use alloc::format;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::error::{CloseReason, ErrorCode};
use crate::event::{Event, Role};
use crate::front::conn::{Conn, HeaderZxid, RequestState};
use crate::front::{Front, FrontCtx, identity};
use crate::ids::LinkId;
use crate::mutant::plant;
use crate::tree::acl;
use crate::wire::client::{Create, Request, Undecodable};
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::records::{Acl, perm};

/// The maximum total size of one connection's identities, in bytes. Identities are forwarded to the leader with every
/// request, and a quorum packet has only `frame_extra` bytes to spare beyond the largest request.
const MAX_IDENTITY_BYTES: usize = 64 << 10;

/// The most ACL entries that a server compares with logins while it runs, which bounds the work that clients can cause.
pub(super) const MAX_SEARCHED_ENTRIES: usize = 10_000_000;
/// What a search costs in addition to its entries.
const SEARCH_COST: usize = 100;

/// The outcomes of `auth` requests with the scheme `ensemble` since the last reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EnsembleAuthCounts {
    /// The number of clients that named this ensemble.
    pub succeeded: u64,
    /// The number of clients that named another ensemble.
    pub failed: u64,
    /// The number of requests that were not checked, because the client or this server has no name.
    pub skipped: u64,
}

impl Front {
    /// Returns the outcomes of the `ensemble` scheme.
    #[must_use]
    pub const fn ensemble_auth(&self) -> EnsembleAuthCounts {
        self.ensemble_auth
    }

    /// Handles an `auth` request. Returns whether the connection is still open.
    pub(super) fn on_auth(&mut self, slot: usize, xid: i32, body: &[u8], ctx: &mut FrontCtx<'_>) -> bool {
        let (scheme, auth) = match Request::decode_as(Opcode::Auth, body) {
            Ok(Request::Auth { scheme, auth }) => (scheme, auth),
            Ok(_) | Err(Undecodable::Opcode) => unreachable!("an auth frame always decodes to an auth request"),
            Err(Undecodable::Body(e)) => {
                return self.close_after_pending(slot, xid, None, CloseReason::Undecodable(e), ctx);
            }
        };
        if let (Some("ensemble"), Some(names)) = (scheme.as_deref(), &ctx.cfg.features.auth.ensemble_names) {
            match auth.filter(|name| !name.is_empty() && !names.is_empty()) {
                None => self.ensemble_auth.skipped += 1,
                Some(name) if names.iter().any(|known| known.as_bytes() == name) => self.ensemble_auth.succeeded += 1,
                Some(_) => {
                    self.ensemble_auth.failed += 1;
                    // Close without a reply, so that the client tries another server.
                    let why = "the client expects an ensemble name that is not in ensembleAuthName";
                    return self.close_after_pending(slot, xid, None, CloseReason::Refused(why), ctx);
                }
            }
            let state = RequestState::Header { zxid: HeaderZxid::Fixed(0), err: ErrorCode::Ok };
            return self.enqueue(slot, xid, state, ctx);
        }
        if authenticate(&mut self.conns[slot], scheme.as_deref().unwrap_or(""), auth, ctx.cfg) {
            if let (Some("digest"), Some(credentials)) = (scheme.as_deref(), auth)
                && has_other_digest(credentials, &mut self.digest_search_left, ctx)
            {
                self.digest_search_left = 0;
                ctx.out.event(Event::Warning(format!(
                    "session 0x{:x} has logged in with characters beyond ASCII. ZooKeeper without a UTF-8 locale hashed \
                     those differently, so an ACL that it wrote for this login does not match it, and requests \
                     fail with NoAuth (docs/migrating.md, \"Passwords beyond ASCII\"); further ones are not logged",
                    self.conns[slot].session.0
                )));
            }
            let state = RequestState::Header { zxid: HeaderZxid::Fixed(0), err: ErrorCode::Ok };
            self.enqueue(slot, xid, state, ctx)
        } else {
            self.stats.auth_failed += 1;
            let reply = Some((HeaderZxid::Fixed(0), ErrorCode::AuthFailed));
            let why = if has_all_identities(&self.conns[slot], ctx.cfg) {
                "authentication failed: the connection has reached quorate.limits.identities"
            } else {
                "authentication failed"
            };
            self.close_after_pending(slot, xid, reply, CloseReason::Refused(why), ctx)
        }
    }

    /// Adds an identity that the transport has authenticated, such as the subject of a TLS client certificate.
    pub(super) fn on_proved(&mut self, link: LinkId, scheme: &str, id: &str, ctx: &mut FrontCtx<'_>) {
        let Some(slot) = self.slot(link) else { return };
        let conn = &mut self.conns[slot];
        if !identity_fits(conn, scheme, id, ctx.cfg) {
            self.stats.auth_failed += 1;
            return self.drop_conn(
                slot,
                CloseReason::Refused("the client's authenticated identities exceed the size limit"),
                ctx,
            );
        }
        identity::of_transport(scheme, id, &ctx.cfg.features.auth).into_iter().for_each(|id| conn.add_identity(id));
    }

    /// Implements `enableEagerACLCheck`: checks a write against the ACLs in the local tree before forwarding it, and
    /// returns the error if the check fails.
    ///
    /// This applies only in an ensemble, and only to create, delete, setData and setACL. A missing znode is not an
    /// error here, because a write in flight may create it (docs/protocol/client.md 4.1).
    pub(super) fn eager_acl_error(
        &self,
        slot: usize,
        op: WriteOp,
        body: &[u8],
        ctx: &FrontCtx<'_>,
    ) -> Option<ErrorCode> {
        let auth = &ctx.cfg.features.auth;
        if !auth.eager_check || self.serving.is_none_or(|s| s.role == Role::Standalone) {
            return None;
        }
        let request = match op {
            WriteOp::Create | WriteOp::Create2 | WriteOp::Delete | WriteOp::SetData | WriteOp::SetAcl => {
                Request::decode_as(Opcode::Write(op), body).ok()?
            }
            WriteOp::CreateContainer | WriteOp::CreateTtl | WriteOp::Multi | WriteOp::Reconfig | WriteOp::Sync => {
                return None;
            }
        };
        let (path, wanted, list) = match &request {
            Request::Create(Create { path, acl, .. }) => (path, perm::CREATE, Some(acl)),
            Request::Delete { path, .. } => (path, perm::DELETE, None),
            Request::SetData { path, .. } => (path, perm::WRITE, None),
            Request::SetAcl { path, acl, .. } => (path, perm::ADMIN, Some(acl)),
            _ => return None,
        };
        let path = path.as_deref()?;
        let path = if matches!(wanted, perm::CREATE | perm::DELETE) { parent(path)? } else { path };
        let ids = &self.conns[slot].ids;
        if let Some(list) = list
            && acl::fix_up(list.as_deref(), ids, auth, acl::growth_max(&ctx.cfg.limits)) == Err(ErrorCode::InvalidAcl)
        {
            return Some(ErrorCode::InvalidAcl);
        }
        let node = ctx.tree.node(path)?;
        (!node.permits(wanted, ids, auth)).then_some(ErrorCode::NoAuth)
    }

    /// Returns whether authentication is enforced and the connection has no identity in any required scheme. Such a
    /// connection may send only `auth` and `sasl` requests.
    pub(super) fn lacks_enforced_auth(&self, slot: usize, cfg: &PeerConfig) -> bool {
        plant!(cfg.mutants, ServedBeforeLogin => return false);
        !identity::meets_enforced(&self.conns[slot].ids, &cfg.features.auth)
    }
}

/// Returns whether an ACL has a hash that ZooKeeper computed for these credentials without a UTF-8 locale. Such a hash
/// is not accepted in their place, because it can match every password that differs only beyond ASCII.
fn has_other_digest(credentials: &[u8], entries_left: &mut usize, ctx: &FrontCtx<'_>) -> bool {
    if credentials.is_ascii() || *entries_left == 0 {
        return false;
    }
    let hash_of = |bytes: &[u8]| {
        let id = acl::digest_id(bytes, ctx.cfg.features.auth.digest_algorithm);
        String::from(id.rsplit(':').next().unwrap_or_default())
    };
    // What a byte beyond ASCII becomes: in ASCII up to ZooKeeper 3.6 and since 3.7, and in Latin-1.
    let hashes = [Some('?'), Some(char::REPLACEMENT_CHARACTER), None].map(|replacement| {
        let decode = |byte: &u8| replacement.filter(|_| !byte.is_ascii()).unwrap_or(char::from(*byte));
        hash_of(credentials.iter().map(decode).collect::<String>().as_bytes())
    });
    let (own, mut cost) = (hash_of(credentials), SEARCH_COST);
    let is_other = |entry: &Acl<'_>| hashes.iter().any(|hash| *hash != own && entry.id.id().ends_with(hash));
    let is_found = ctx.tree.acls_in_use().flatten().inspect(|_| cost += 1).any(is_other);
    *entries_left = entries_left.saturating_sub(cost);
    is_found
}

/// Returns the parent path, or `None` if the path has no slash or contains a NUL character.
fn parent(path: &str) -> Option<&str> {
    let parent_path = path.rsplit_once('/').map(|(parent_path, _)| parent_path).filter(|_| !path.contains('\0'))?;
    Some(if parent_path.is_empty() { "/" } else { parent_path })
}

/// Authenticates the credentials in `data` and adds the resulting identities to the connection. Returns whether
/// authentication succeeded.
fn authenticate(conn: &mut Conn, scheme: &str, data: Option<&[u8]>, cfg: &PeerConfig) -> bool {
    let auth = &cfg.features.auth;
    match (scheme, data) {
        ("digest", Some(data)) if auth.digest => {
            let ids = identity::of_digest(data, auth);
            if ids.last().is_some_and(|id| !identity_fits(conn, scheme, id.id(), cfg)) {
                return false;
            }
            ids.into_iter().for_each(|id| conn.add_identity(id));
            true
        }
        ("ip", _) => {
            conn.add_identity(identity::of_address(conn.remote.ip()));
            true
        }
        // The certificate was already verified during the TLS handshake.
        ("x509", _) => conn.ids.iter().any(|id| id.scheme() == "x509"),
        // Clients cannot authenticate with `world` or `auth`, and SASL has its own request type.
        _ => false,
    }
}

/// Returns whether this identity fits within the connection's limits on size and number. An identity that the
/// connection already has always fits.
fn identity_fits(conn: &Conn, scheme: &str, id: &str, cfg: &PeerConfig) -> bool {
    let used_bytes: usize = conn.ids.iter().map(|id| id.scheme().len() + id.id().len() + 8).sum();
    conn.ids.iter().any(|existing| existing.scheme() == scheme && existing.id() == id)
        || (used_bytes + scheme.len() + id.len() + 8 <= MAX_IDENTITY_BYTES.min(cfg.limits.frame_extra)
            && !has_all_identities(conn, cfg))
}

/// Returns whether the connection has as many identities as it may have.
fn has_all_identities(conn: &Conn, cfg: &PeerConfig) -> bool {
    (1..=conn.ids.len()).contains(&cfg.limits.bounds.identities)
}
