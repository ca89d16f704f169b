//! Models `enableEagerACLCheck`, with which a server refuses a write by its own tree (docs/protocol/client.md 4.1).

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::wire::client::Request;
use quorate_core::wire::records::{Id, op, perm};

use crate::model::acl::{permits, stored_acl};
use crate::model::path::split;
use crate::model::{Model, Settings, State};

impl Settings {
    /// Returns whether a server may refuse a request with this opcode instead of forwarding it.
    pub(crate) const fn checks_eagerly(&self, code: i32) -> bool {
        self.eager_acl_check && matches!(code, op::CREATE | op::CREATE2 | op::DELETE | op::SET_DATA | op::SET_ACL)
    }
}

impl Model {
    /// Returns each result of the check on a server whose tree is at `since` or later: its error, or `Ok` if it
    /// forwards the write.
    pub(crate) fn eager_results(&self, since: Zxid, ids: &[Id<'_>], request: &Request<'_>) -> Vec<ErrorCode> {
        let (path, wanted, acl) = match request {
            Request::Create(create) => (&create.path, perm::CREATE, Some(&create.acl)),
            Request::Delete { path, .. } => (path, perm::DELETE, None),
            Request::SetData { path, .. } => (path, perm::WRITE, None),
            Request::SetAcl { path, acl, .. } => (path, perm::ADMIN, Some(acl)),
            _ => return vec![ErrorCode::Ok],
        };
        let path = match path.as_deref() {
            Some(path) if wanted == perm::WRITE || wanted == perm::ADMIN => path,
            Some(path) if path.contains('/') && !path.contains('\0') => split(path).map_or("/", |(parent, _)| parent),
            _ => return vec![ErrorCode::Ok],
        };
        let stored = acl.map(|acl| stored_acl(acl.as_deref(), ids, self.rules.sasl, &self.settings));
        if stored == Some(Err(ErrorCode::InvalidAcl)) {
            return vec![ErrorCode::InvalidAcl];
        }
        let result = |state: Option<&State>| {
            if state.is_none_or(|state| permits(&state.acl, wanted, ids)) { ErrorCode::Ok } else { ErrorCode::NoAuth }
        };
        let states = self.znodes.get(if path.is_empty() { "/" } else { path }).map(|node| &node.states);
        let later = states.into_iter().flatten().rev().take_while(|(zxid, _)| *zxid > since.0);
        later.map(|(_, state)| state.as_ref()).chain([self.at(path, since.0)]).map(result).collect()
    }
}
