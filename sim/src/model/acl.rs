//! Models identities and ACLs (docs/protocol/client.md 9). Written from the specification, independently of the core.

use quorate_core::config::DigestAlgorithm;
use quorate_core::error::ErrorCode;
use quorate_core::wire::records::{Acl, Id};

use super::Settings;

/// The credentials that clients send for digest authentication, each with the resulting identity: the user name and the
/// base64 of the SHA-1 of the whole credential.
pub(crate) const DIGESTS: &[(&str, &str)] = &[
    ("ann:a", "ann:i9V/d2HTT0sehGWzvQcFNipywIQ="),
    ("bob:b", "bob:LcrmCNs/wfVD+i5a5yaz89GyjIM="),
    ("super:s", SUPER),
    ("guest", "guest:NWdeaPS1r3uZXZIFrQ/EOELxZFA="),
    ("eve:e:x", "eve:FVpGsFydBlZBFxmRD7ViSx90Veo="),
    ("", ":2jmj7l5rSw0yVb/vlWAYkK/YBwk="),
];

/// The value of superDigest in runs that set it.
pub(crate) const SUPER: &str = "super:BDYfsKZtexvW+zRgsJ2N0pMNlLY=";

/// The SASL users and their passwords. The later ones have a special name, or characters that are encoded or quoted.
pub(crate) const LOGINS: &[(&str, &str)] =
    &[("ann", "a"), ("bob", "b"), ("guest", ""), ("super", "s"), ("jürgen", "pä"), ("a\"b\\,c", "пароль")];

/// The identities that clients put in ACLs for the schemes that need a provider, each with whether it is valid: an
/// X.500 name (RFC 2253), or a Kerberos principal.
pub(crate) const PROVIDER_IDS: &[(&str, &str, bool)] = &[
    ("x509", "CN=ann, OU=Data+L=Oslo; O=Example", true),
    ("x509", r#"CN="Doe, Ann",O=A\+B\2C"#, true),
    ("x509", "OID.2.5.4.3=#0c03616e6e", true),
    ("x509", "ann", false),
    ("x509", "NAME=ann", false),
    ("x509", "CN=a<b", false),
    ("x509", r#"CN="ann"#, false),
    ("sasl", "ann", true),
    ("sasl", "zk/s1@EXAMPLE.COM", true),
    ("sasl", "ann@A@B", false),
];

/// Further identities of the same kind. They are apart, because a longer list would change the draws of stored runs.
pub(crate) const MORE_PROVIDER_IDS: &[(&str, &str, bool)] = &[
    ("x509", "CN=ann,O=Example", true),
    ("x509", "CN=admin", true),
    ("x509", "", true),
    ("x509", "cn = a=b ", true),
    ("x509", "1.2.840=x", true),
    ("x509", r#"CN="a\"b",O=c"#, true),
    ("x509", "CN=a,", false),
    ("x509", "CN=a+", false),
    ("x509", r"CN=a\", false),
    ("x509", r"CN=a\z", false),
    ("x509", r"CN=a\2z", false),
    ("x509", r#"CN=a"b""#, false),
    ("x509", "CN=#", false),
    ("x509", "CN=#040", false),
    ("x509", "CN=#zz", false),
    ("x509", "3.1=x", false),
    ("x509", "1=x", false),
    ("x509", "1..2=x", false),
    ("sasl", "bob", true),
    ("sasl", "guest", true),
    ("sasl", "jürgen", true),
    ("sasl", "a/b/c", true),
    ("sasl", "ann@", true),
    ("sasl", "a/b/c@R", false),
    ("sasl", "a@R/x", false),
];

impl Settings {
    /// Returns the id that digest credentials prove. Unless it is in [`DIGESTS`], the core computes it, whose own tests
    /// compare every algorithm with Java.
    pub(crate) fn digest_id(&self, credentials: &[u8]) -> String {
        let known = DIGESTS.iter().find(|(text, _)| text.as_bytes() == credentials);
        match known.filter(|_| self.digest_algorithm == DigestAlgorithm::Sha1) {
            Some((_, id)) => (*id).to_owned(),
            None => quorate_core::tree::acl::digest_id(credentials, self.digest_algorithm),
        }
    }

    /// Returns whether a connection with the identities `ids` may gain `new`.
    pub(crate) fn has_room_for<'a>(&self, ids: impl Iterator<Item = &'a Id<'static>>, new: &Id<'_>) -> bool {
        let size = |id: &Id<'_>| 8 + id.scheme().len() + id.id().len();
        let (mut count, mut bytes) = (1, size(new));
        for id in ids {
            if id == new {
                return true;
            }
            count += 1;
            bytes += size(id);
        }
        (self.identities == 0 || count <= self.identities) && bytes <= self.frame_extra.min(64 << 10)
    }
}

/// Returns the `ip` identity that every connection gets from its address.
#[must_use]
pub(crate) fn ip(address: &str) -> Id<'static> {
    Id { scheme: Some("ip".into()), id: Some(address.to_owned().into()) }
}

/// Returns the scheme and user that whoAmI reports for an identity.
#[must_use]
pub(crate) fn shown<'a>(id: &'a Id<'_>) -> (&'a str, &'a str) {
    let user = match id.scheme() {
        "digest" => id.id().split(':').next().unwrap_or_default(),
        "super" => "",
        _ => id.id(),
    };
    (id.scheme(), user)
}

/// Returns whether an ACL grants any of the `wanted` permissions to any of these identities (docs/protocol/client.md
/// 9.2).
#[must_use]
pub(crate) fn permits(acl: &[Acl<'_>], wanted: i32, ids: &[Id<'_>]) -> bool {
    acl.is_empty()
        || ids.iter().any(|id| id.scheme() == "super")
        || acl.iter().filter(|entry| entry.perms & wanted != 0).any(|entry| {
            let named = (entry.id.scheme(), entry.id.id());
            named == ("world", "anyone")
                || ids.iter().any(|id| match id.scheme() {
                    "ip" => named.0 == "ip" && within(id.id(), named.1),
                    "sasl" if id.id() == "super" => named.0 == "sasl",
                    "digest" | "sasl" | "x509" => named == (id.scheme(), id.id()),
                    _ => false,
                })
        })
}

/// Parses an IP address into its numeric value and its length in bits.
fn number(text: &str) -> Option<(u128, u32)> {
    if text.contains(':') {
        // ZooKeeper does not accept an IPv4 address as the last two groups.
        return text.parse::<core::net::Ipv6Addr>().ok().filter(|_| !text.contains('.')).map(|a| (a.into(), 128));
    }
    // It does accept leading zeros.
    let byte = |part: &str| part.parse::<u8>().ok().filter(|_| !part.starts_with('+'));
    let bytes: [u8; 4] = text.split('.').map(byte).collect::<Option<Vec<_>>>()?.try_into().ok()?;
    Some((u32::from_be_bytes(bytes).into(), 32))
}

/// Parses an address or CIDR network into its numeric value, the address length and the prefix length, both in bits.
fn network(text: &str) -> Option<(u128, u32, u32)> {
    let (host, mask) = text.split_once('/').map_or((text, None), |(host, mask)| (host, Some(mask)));
    let (net, bits) = number(host)?;
    let prefix_len = mask.map_or(Some(bits), |m| m.parse().ok().filter(|m| *m <= bits))?;
    Some((net, bits, prefix_len))
}

fn within(address: &str, named: &str) -> bool {
    let (Some((address, length)), Some((net, bits, prefix_len))) = (number(address), network(named)) else {
        return false;
    };
    let free = bits - prefix_len;
    length == bits && (free >= 128 || address >> free == net >> free)
}

/// Validates the ACL that a client sends and returns the ACL to store (docs/protocol/client.md 9.2). `has_providers`
/// says whether the servers know the schemes `sasl` and `x509`.
pub(super) fn stored_acl(
    acl: Option<&[Acl<'_>]>,
    ids: &[Id<'_>],
    has_providers: bool,
    settings: &Settings,
) -> Result<Vec<Acl<'static>>, ErrorCode> {
    let is_known = |scheme: &str| match scheme {
        "digest" => settings.digest_auth,
        "sasl" | "x509" => has_providers,
        _ => false,
    };
    // The bytes that the identities in place of `auth` entries may take.
    let mut room = (settings.frame_extra / 2).min(256 << 10);
    let mut kept: Vec<Acl<'static>> = Vec::new();
    let list = acl.unwrap_or_default();
    for (i, entry) in list.iter().enumerate() {
        if list[..i].contains(entry) {
            continue;
        }
        let text = || entry.id.id.as_deref().ok_or(ErrorCode::MarshallingError);
        let valid = match entry.id.scheme() {
            "world" => text()? == "anyone",
            "ip" => network(text()?).is_some(),
            "digest" if settings.digest_auth => {
                // Java's split(":") drops empty parts at the end.
                let parts = text()?.trim_end_matches(':');
                !parts.is_empty() && parts.matches(':').count() == 1
            }
            "auth" => {
                let before = kept.len();
                for id in ids.iter().filter(|id| is_known(id.scheme())) {
                    room = room.checked_sub(24 + id.id().len()).ok_or(ErrorCode::InvalidAcl)?;
                    kept.push(Acl { perms: entry.perms, id: id.clone().into_owned() });
                }
                if kept.len() == before {
                    return Err(ErrorCode::InvalidAcl);
                }
                continue;
            }
            scheme if is_known(scheme) => {
                let valid = (scheme, text()?, true);
                PROVIDER_IDS.contains(&valid) || MORE_PROVIDER_IDS.contains(&valid)
            }
            _ => false,
        };
        if !valid {
            return Err(ErrorCode::InvalidAcl);
        }
        kept.push(entry.clone().into_owned());
    }
    if kept.is_empty() { Err(ErrorCode::InvalidAcl) } else { Ok(kept) }
}

/// Returns the ACL as getACL shows it to a client without ADMIN permission, with the hashes of digest identities
/// hidden.
#[must_use]
pub(super) fn masked(acl: &[Acl<'static>]) -> Vec<Acl<'static>> {
    let hide = |entry: &Acl<'static>| {
        let mut entry = entry.clone();
        if entry.id.scheme() == "digest" {
            entry.id.id = Some(format!("{}:x", entry.id.id().split(':').next().unwrap_or_default()).into());
        }
        entry
    };
    acl.iter().map(hide).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks() {
        assert!(within("10.0.0.5", "10.0.0.0/24") && within("10.0.0.5", "10.0.0.5") && within("1.2.3.4", "9.9.9.9/0"));
        assert!(!within("10.0.1.5", "10.0.0.0/24") && !within("10.0.0.5", "::1") && !within("10.0.0.5", "10.0.0.0/33"));
        assert!(within("::1", "::/0") && !within("::1", "::2"));
    }

    #[test]
    fn lists() {
        let stored_acl = |acl: Option<&[Acl<'_>]>, ids: &[Id<'_>], has_providers| {
            stored_acl(acl, ids, has_providers, &Settings::default())
        };
        let entry = |scheme, id| Acl { perms: 31, id: Id::new(scheme, id) };
        let ann = Id::new("digest", DIGESTS[0].1);
        let auth = stored_acl(Some(&[entry("auth", ""), entry("auth", "")]), &[ip("1.1.1.1"), ann.clone()], false);
        assert_eq!(auth, Ok(vec![Acl { perms: 31, id: ann }]));
        for bad in [entry("digest", "a"), entry("digest", "a:"), entry("digest", "a:b:c"), entry("super", "x")] {
            assert_eq!(stored_acl(Some(&[bad]), &[], false), Err(ErrorCode::InvalidAcl));
        }
        for good in [entry("digest", "a:b"), entry("digest", ":b"), entry("ip", "10.0.0.0/8"), entry("ip", "::1")] {
            assert_eq!(stored_acl(Some(std::slice::from_ref(&good)), &[], false), Ok(vec![good.clone()]));
        }
        assert_eq!(stored_acl(None, &[], false), Err(ErrorCode::InvalidAcl));
        let null = Acl { perms: 1, id: Id { scheme: Some("world".into()), id: None } };
        assert_eq!(stored_acl(Some(&[null]), &[], false), Err(ErrorCode::MarshallingError));
    }
}
