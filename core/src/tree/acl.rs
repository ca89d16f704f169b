//! Access control lists (ACLs): permission checks, validation, and masking of secrets (docs/protocol/client.md 9).

mod digest;
mod index;
mod ip;
mod names;

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

use crate::config::{Auth, Limits};
use crate::error::ErrorCode;
use crate::wire::records::{Acl, Id};
pub use digest::digest_id;
pub(crate) use index::{AclIndex, AclIndexes};

/// Returns whether the ACL grants any of the permission bits in `wanted` to a client with the identities `ids`.
///
/// This scans the ACL. For the ACL of a znode, [`DataTree::permits`](super::DataTree::permits) is faster if it is long.
#[must_use]
pub fn check(acl: &[Acl<'_>], wanted: i32, ids: &[Id<'_>], auth: &Auth) -> bool {
    if auth.skip_acl || acl.is_empty() {
        return true;
    }
    let granting = |entry: &&Acl<'_>| entry.perms & wanted != 0;
    if acl.iter().filter(granting).any(|entry| is_anyone(&entry.id)) || is_super(ids) {
        return true;
    }
    acl.iter().filter(granting).any(|entry| ids.iter().any(|id| matches(id, &entry.id, auth)))
}

/// Returns whether one of these identities is the superuser, which passes every ACL check.
#[must_use]
pub fn is_super(ids: &[Id<'_>]) -> bool {
    ids.iter().any(|id| id.scheme() == "super")
}

fn is_anyone(id: &Id<'_>) -> bool {
    id.scheme() == "world" && id.id() == "anyone"
}

/// Returns whether a client's identity matches the id in an ACL entry. A scheme without a provider never matches.
fn matches(client_id: &Id<'_>, acl_id: &Id<'_>, auth: &Auth) -> bool {
    client_id.scheme() == acl_id.scheme()
        && match acl_id.scheme() {
            "ip" => ip::ip_matches(client_id.id(), acl_id.id()),
            scheme if !auth.proves(scheme) => false,
            "x509" if auth.x509_super.as_deref() == Some(client_id.id()) => true,
            "sasl" if client_id.id() == "super" => true,
            _ => client_id.id() == acl_id.id(),
        }
}

/// The maximum number of bytes that expanding `auth` entries may add to an ACL. Each such entry repeats all identities
/// of the client, so the growth needs a limit.
const GROWTH_MAX: usize = 256 << 10;

/// Returns the maximum number of bytes that expanding `auth` entries may add under these limits. The transaction must
/// still fit the size limits of the peers and the log.
#[must_use]
pub fn growth_max(limits: &Limits) -> usize {
    GROWTH_MAX.min(limits.frame_extra / 2)
}

/// The size in bytes of an ACL entry without its id: permissions, scheme and length prefixes.
const ENTRY_OVERHEAD: usize = 24;

/// Converts the ACL that a client sent into the form that is stored: duplicates are removed, and `auth` entries are
/// replaced by the client's identities.
///
/// Returns [`ErrorCode::InvalidAcl`] if the ACL is null or empty, grows too large, or has an entry that no scheme
/// accepts. Returns [`ErrorCode::MarshallingError`] for a null id in a scheme that validates its ids.
pub fn fix_up<'a>(
    list: Option<&[Acl<'a>]>,
    ids: &[Id<'a>],
    auth: &Auth,
    growth_max: usize,
) -> Result<Vec<Acl<'a>>, ErrorCode> {
    let list = list.filter(|list| !list.is_empty()).ok_or(ErrorCode::InvalidAcl)?;
    let mut stored = Vec::with_capacity(list.len());
    let mut seen = BTreeSet::new();
    let mut grown = 0;
    for entry in list {
        if list.len() > 1 && !seen.insert((entry.perms, &entry.id)) {
            continue;
        }
        if entry.id.scheme() == "auth" {
            let before = stored.len();
            let authenticated = ids.iter().filter(|id| auth.proves(id.scheme()));
            grown += authenticated.clone().map(|id| id.id().len() + ENTRY_OVERHEAD).sum::<usize>();
            if grown > growth_max {
                return Err(ErrorCode::InvalidAcl);
            }
            stored.extend(authenticated.map(|id| Acl { perms: entry.perms, id: id.clone() }));
            if stored.len() == before {
                return Err(ErrorCode::InvalidAcl);
            }
            continue;
        }
        if !is_valid(&entry.id, auth)? {
            return Err(ErrorCode::InvalidAcl);
        }
        stored.push(entry.clone());
    }
    Ok(stored)
}

/// Returns whether an id may be stored in an ACL. The `super` scheme and schemes without a provider are never valid.
fn is_valid(id: &Id<'_>, auth: &Auth) -> Result<bool, ErrorCode> {
    let text = || id.id.as_deref().ok_or(ErrorCode::MarshallingError);
    Ok(match id.scheme() {
        "world" => text()? == "anyone",
        "ip" => ip::is_ip(text()?),
        scheme if !auth.proves(scheme) => false,
        "digest" => digest::is_digest(text()?),
        "x509" => names::is_x500(text()?),
        "sasl" => names::is_kerberos(text()?),
        _ => false,
    })
}

/// Returns the ACL as shown to a client without ADMIN permission, with the password hashes of digest ids hidden.
#[must_use]
pub fn masked<'a>(acl: &[Acl<'a>]) -> Vec<Acl<'a>> {
    let hide = |entry: &Acl<'a>| {
        let mut shown = entry.clone();
        if entry.id.scheme() == "digest" {
            let user = entry.id.id().split(':').next().unwrap_or_default();
            shown.id.id = Some(Cow::Owned(format!("{user}:x")));
        }
        shown
    };
    acl.iter().map(hide).collect()
}
