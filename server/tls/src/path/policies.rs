//! Certificate policies (RFC 5280, section 6.1). Any policy is acceptable, so the deepest level of the policy tree
//! decides.

use std::collections::BTreeSet;

use rustls::CertificateError;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use super::{extension, is_self_issued, rejected};

/// The encoded identifier of anyPolicy, 2.5.29.32.0.
const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// Checks the policies of a path that starts with the leaf.
pub(super) fn check(path: &[&X509Certificate<'_>]) -> Result<(), CertificateError> {
    // The policies that the next certificate may assert.
    let mut valid = BTreeSet::from([ANY]);
    // The number of certificates until a policy is required, until mappings are inhibited, and until anyPolicy is.
    let (mut until_required, mut until_no_mapping, mut until_no_any) = (u32::MAX, u32::MAX, u32::MAX);
    for (index, certificate) in path.iter().enumerate().rev() {
        let counts = index == 0 || !is_self_issued(certificate);
        let policies = extension!(certificate, CertificatePolicies).map_or(&[][..], |policies| &policies[..]);
        let critical = certificate
            .extensions()
            .iter()
            .any(|e| e.critical && matches!(e.parsed_extension(), ParsedExtension::CertificatePolicies(_)));
        let parents = std::mem::take(&mut valid);
        for policy in policies.iter().filter(|_| !parents.is_empty()) {
            let id = policy.policy_id.as_bytes();
            if id == ANY {
                if until_no_any > 0 || !counts {
                    valid.extend(&parents);
                }
            } else if critical && policy.policy_qualifiers.as_ref().is_some_and(|all| !all.is_empty()) {
                return Err(rejected(certificate, "has a critical policy with qualifiers, which cannot be enforced"));
            } else if parents.contains(id) || parents.contains(ANY) {
                valid.insert(id);
            }
        }
        let constraints = extension!(certificate, PolicyConstraints);
        let required = constraints.and_then(|c| c.require_explicit_policy).unwrap_or(u32::MAX);
        let is_required = until_required == 0 || index == 0 && (until_required == 1 || required == 0);
        if is_required && valid.is_empty() {
            return Err(rejected(certificate, "lacks a certificate policy that its CA requires"));
        }
        if index == 0 {
            break;
        }
        let mappings = extension!(certificate, PolicyMappings).map_or(&[][..], |all| &all.mappings[..]);
        let mappings = mappings.iter().map(|m| (m.issuer_domain_policy.as_bytes(), m.subject_domain_policy.as_bytes()));
        let unmapped = valid.clone();
        valid.retain(|id| !mappings.clone().any(|(from, _)| from == *id));
        for (from, to) in mappings {
            if from == ANY || to == ANY {
                return Err(rejected(certificate, "maps anyPolicy, which is not allowed"));
            }
            if until_no_mapping > 0 && (unmapped.contains(from) || unmapped.contains(ANY)) {
                valid.insert(to);
            }
        }
        let next = |left: u32, limit: Option<u32>| left.saturating_sub(counts.into()).min(limit.unwrap_or(u32::MAX));
        until_required = next(until_required, Some(required));
        until_no_mapping = next(until_no_mapping, constraints.and_then(|c| c.inhibit_policy_mapping));
        until_no_any = next(until_no_any, extension!(certificate, InhibitAnyPolicy).map(|c| c.skip_certs));
    }
    Ok(())
}
