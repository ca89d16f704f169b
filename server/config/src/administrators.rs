//! Who may read whole trees and the past, and act on servers, through the admin port (docs/http.md#administrators).

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_core::config::Auth;
use quorate_core::tree::acl;
use quorate_core::wire::records::{Acl, Id, perm};

/// The length of the shortest hash that `digestAlg` can name.
const MIN_HASH_BYTES: usize = 16;

/// The identities in the keys `quorate.administrator*`.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Administrators(Vec<Acl<'static>>);

/// Hides the password hashes.
impl fmt::Debug for Administrators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        acl::masked(&self.0).fmt(f)
    }
}

/// The rules by which identities are compared. They are not the server's: `skipACL` makes no administrator, and the
/// admin port can verify certificates even if no client port does.
fn rules() -> Auth {
    Auth { x509: true, ..Auth::default() }
}

impl Administrators {
    /// Adds an identity, written as in an ACL. An empty value adds none.
    pub(crate) fn add(&mut self, text: &str) -> Result<(), String> {
        const EXPECTED: &str = "expected one identity: digest:USER:HASH (`quorate digest` prints USER:HASH), \
                                x509:SUBJECT, or ip:ADDRESS[/BITS]";
        if text.is_empty() {
            return Ok(());
        }
        let is_personal = |(scheme, _): &(&str, &str)| matches!(*scheme, "digest" | "x509" | "ip");
        let (scheme, id) = text.split_once(':').filter(is_personal).ok_or(EXPECTED)?;
        // A password in the place of its hash would never match.
        let is_hash = |text: &str| STANDARD.decode(text).is_ok_and(|hash| hash.len() >= MIN_HASH_BYTES);
        if scheme == "digest" && !id.rsplit(':').next().is_some_and(is_hash) {
            return Err(EXPECTED.to_owned());
        }
        let entry = Acl { perms: perm::ALL, id: Id::new(scheme, id).into_owned() };
        self.0.extend(acl::fix_up(Some(&[entry]), &[], &rules(), 0).map_err(|_| EXPECTED)?);
        Ok(())
    }

    /// Whether one of these identities is the super user or is named.
    #[must_use]
    pub fn include(&self, ids: &[Id<'_>]) -> bool {
        // An empty ACL would grant everything.
        acl::is_super(ids) || !self.0.is_empty() && acl::check(&self.0, perm::ADMIN, ids, &rules())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_identities_and_the_super_user_are_included() {
        let mut all = Administrators::default();
        let includes = |all: &Administrators, scheme, id| all.include(&[Id::new(scheme, id)]);
        assert!(includes(&all, "super", "") && !includes(&all, "ip", "10.0.0.7"));
        for text in ["", "ip:10.0.0.0/24", "digest:backup:w4PIv8/Wzcq4qj4/MfEQ8pvUSS4=", "x509:CN=ops,O=Example"] {
            all.add(text).unwrap();
        }
        for (scheme, named, other) in [
            ("ip", "10.0.0.7", "10.0.1.7"),
            ("digest", "backup:w4PIv8/Wzcq4qj4/MfEQ8pvUSS4=", "backup:b3RoZXI="),
            ("x509", "CN=ops,O=Example", "CN=ops"),
        ] {
            assert!(includes(&all, scheme, named) && !includes(&all, scheme, other), "{scheme}");
        }
        for wrong in [
            "world:anyone",
            "auth:",
            "sasl:bob",
            "backup",
            "digest:backup",
            "digest:backup:password",
            "ip:zk1",
            "ip:10.0.0.1,ip:10.0.0.2",
        ] {
            assert!(all.add(wrong).is_err(), "{wrong}");
        }
    }
}
