//! Name constraints (RFC 5280, section 4.2.1.10).

use std::mem::discriminant;
use std::net::IpAddr;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, GeneralSubtree, NameConstraints};

use super::extension;
use crate::der::{CONTEXT_0, CONTEXT_1, SEQUENCE, Value};
use crate::name;

/// The field `minimum` with its default value, which some CAs write out.
const MINIMUM_0: &[u8] = &[0x80, 1, 0];

/// Whether `parsed` has every subtree of the encoded constraints, and each can be enforced.
pub(super) fn is_well_formed(encoded: Value<'_>, parsed: &NameConstraints<'_>) -> bool {
    let lists = [(CONTEXT_0, &parsed.permitted_subtrees), (CONTEXT_1, &parsed.excluded_subtrees)];
    let lists: Vec<_> = lists.into_iter().filter_map(|(tag, list)| Some((tag, list.as_ref()?))).collect();
    let is_list = |(encoded, (tag, parsed)): (&Value<'_>, &(u8, &Vec<_>))| {
        let subtrees = encoded.children().filter(|all| encoded.tag == *tag && all.len() == parsed.len());
        subtrees.is_some_and(|all| all.iter().zip(*parsed).all(|(encoded, parsed)| is_subtree(encoded, parsed)))
    };
    let fields = encoded.children().filter(|fields| !fields.is_empty() && fields.len() == lists.len());
    fields.is_some_and(|fields| fields.iter().zip(&lists).all(is_list))
}

/// RFC 5280 allows neither a `minimum` other than 0 nor a `maximum`.
fn is_subtree(encoded: &Value<'_>, parsed: &GeneralSubtree<'_>) -> bool {
    let is_primitive = |base: &Value<'_>| base.children().is_none();
    let fields = encoded.children().filter(|_| encoded.tag == SEQUENCE).unwrap_or_default();
    let base = match &fields[..] {
        [base] => base,
        [base, minimum] if minimum.encoded == MINIMUM_0 => base,
        _ => return false,
    };
    match parsed.base {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => {
            is_primitive(base) && text.is_ascii()
        }
        GeneralName::IPAddress(with_mask) => is_primitive(base) && matches!(with_mask.len(), 8 | 32),
        GeneralName::Invalid(..) => false,
        _ => true,
    }
}

/// Checks all names of a certificate. The error is the name that the constraints forbid.
pub(super) fn check(certificate: &X509Certificate<'_>, constraints: &NameConstraints<'_>) -> Result<(), String> {
    let subject = certificate.subject();
    if certificate.subject_alternative_name().is_err() {
        return Err("a malformed alternative name".to_owned());
    }
    let mut names = extension!(certificate, SubjectAlternativeName).map_or_else(Vec::new, |n| n.general_names.clone());
    if names.is_empty() {
        names.extend(subject.iter_email().filter_map(|email| email.as_str().ok()).map(GeneralName::RFC822Name));
    }
    // Host name verification falls back to the common name, so the constraints apply to it too.
    let common = subject.iter_common_name().last().and_then(name::string).unwrap_or_default();
    let address = common.parse().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let fallback = match &address {
        Some(address) => Some(GeneralName::IPAddress(address)),
        None => is_host_name(&common).then_some(GeneralName::DNSName(&common)),
    };
    let fallback = fallback.filter(|fallback| !names.iter().any(|name| same_type(name, fallback)));
    let directory = subject.iter_rdn().next().map(|_| GeneralName::DirectoryName(subject.clone()));
    for name in directory.iter().chain(&names).chain(&fallback) {
        let permitted = constraints.permitted_subtrees.iter().flatten().map(|subtree| &subtree.base);
        let permitted: Vec<_> = permitted.filter(|base| same_type(name, base)).collect();
        let mut excluded = constraints.excluded_subtrees.iter().flatten().map(|subtree| &subtree.base);
        if matches!(name, GeneralName::Invalid(..))
            || excluded.any(|base| same_type(name, base) && may_be_within(name, base))
            || !(permitted.is_empty() || permitted.iter().any(|base| is_within(name, base) == Some(true)))
        {
            return Err(describe(name));
        }
    }
    Ok(())
}

fn describe(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => format!("{text:?}"),
        GeneralName::DirectoryName(name) => format!("{:?}", name::text(name)),
        GeneralName::IPAddress(_) => "an IP address".to_owned(),
        _ => "an alternative name of an unsupported type".to_owned(),
    }
}

fn is_host_name(text: &str) -> bool {
    text.split('.').all(|label| {
        label.starts_with(|c: char| c.is_ascii_alphanumeric())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    })
}

fn same_type(name: &GeneralName<'_>, base: &GeneralName<'_>) -> bool {
    match (name, base) {
        (GeneralName::OtherName(name, _), GeneralName::OtherName(base, _)) => name == base,
        _ => discriminant(name) == discriminant(base),
    }
}

/// Whether `name`, or a name that looks the same, may be in the subtree `base`.
fn may_be_within(name: &GeneralName<'_>, base: &GeneralName<'_>) -> bool {
    match (name, base) {
        (GeneralName::DirectoryName(name), GeneralName::DirectoryName(base)) => {
            name::loose(name).starts_with(&name::loose(base))
        }
        _ => is_within(name, base) != Some(false),
    }
}

/// Whether `name` is in the subtree `base`; `None` if that cannot be determined.
fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>) -> Option<bool> {
    Some(match (name, base) {
        (GeneralName::DirectoryName(name), GeneralName::DirectoryName(base)) => {
            name::canonical(name).starts_with(&name::canonical(base))
        }
        (GeneralName::DNSName(name), GeneralName::DNSName(base)) => {
            base.is_empty() || host_matches(name, base) || host_matches(name, &format!(".{base}"))
        }
        (GeneralName::RFC822Name(name), GeneralName::RFC822Name(base)) if base.contains('@') => {
            name.eq_ignore_ascii_case(base)
        }
        (GeneralName::RFC822Name(name), GeneralName::RFC822Name(base)) => host_matches(name.rsplit_once('@')?.1, base),
        (GeneralName::URI(name), GeneralName::URI(base)) => {
            let authority = name.split_once(':')?.1.strip_prefix("//")?.split(['/', '?', '#']).next()?;
            let host = authority.rsplit('@').next()?.split(':').next()?.trim_end_matches('.');
            // A URI must name its host by a domain name.
            if host.is_empty() || host.starts_with('[') || host.parse::<IpAddr>().is_ok() {
                return None;
            }
            host_matches(host, base)
        }
        (GeneralName::IPAddress(name), GeneralName::IPAddress(base)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            name.len() * 2 == base.len()
                && name.iter().zip(network).zip(mask).all(|((a, b), mask)| a & mask == b & mask)
        }
        _ => return None,
    })
}

/// Whether `host` equals `base`, or is a subdomain of a `base` that starts with a dot.
fn host_matches(host: &str, base: &str) -> bool {
    let (host, base) = (host.to_ascii_lowercase(), base.to_ascii_lowercase());
    if base.starts_with('.') { host.ends_with(&base) } else { host == base }
}
