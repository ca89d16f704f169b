//! Extracts the subject, validity period and host names from a certificate.

use std::net::IpAddr;

use quorate_core::ids::Millis;
use quorate_support::time_text::Utc;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

use crate::name;

/// The fields of an X.509 certificate that Quorate reports and checks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Certificate {
    /// The subject, in the form that `x509` ACLs use.
    pub subject: String,
    /// The start of the validity period, in ms since the Unix epoch.
    pub from: Millis,
    /// The end of the validity period, in ms since the Unix epoch.
    pub until: Millis,
    /// The DNS names and IP addresses among the subject alternative names, or the common name if there are none.
    pub(crate) hosts: Vec<Host>,
    /// The most specific common name of the subject.
    pub(crate) common_name: Option<String>,
}

/// A host that a certificate is valid for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Host {
    /// A DNS name, which may contain a wildcard.
    Name(String),
    /// An IP address.
    Address(IpAddr),
}

impl Certificate {
    /// Parses a DER-encoded certificate.
    pub fn read(der: &[u8]) -> Result<Self, String> {
        let (_, x509) = X509Certificate::from_der(der).map_err(|e| format!("cannot parse a certificate: {e}"))?;
        let mut hosts = alternative_hosts(&x509);
        let common_name = x509.subject().iter_common_name().last().and_then(name::string);
        if hosts.is_empty()
            && let Some(common) = common_name.clone()
        {
            hosts.push(common.parse().map_or(Host::Name(common), Host::Address));
        }
        Ok(Self {
            subject: name::text(x509.subject()),
            from: x509.validity().not_before.timestamp().saturating_mul(1000),
            until: x509.validity().not_after.timestamp().saturating_mul(1000),
            hosts,
            common_name,
        })
    }

    /// Whether `now` is within the validity period.
    #[must_use]
    pub fn is_valid_at(&self, now: Millis) -> bool {
        (self.from..=self.until).contains(&now)
    }

    /// Whether the certificate matches the IP address or the host name.
    #[must_use]
    pub fn is_for(&self, ip: IpAddr, name: Option<&str>) -> bool {
        self.hosts.iter().any(|host| match host {
            Host::Address(address) => address.to_canonical() == ip.to_canonical(),
            Host::Name(pattern) => name.is_some_and(|name| matches(pattern, name)),
        })
    }

    /// Whether the certificate matches the host name. IP addresses are not considered.
    #[must_use]
    pub fn is_for_name(&self, name: &str) -> bool {
        // Java's clients fall back to the common name unless there is a DNS name, even if there are addresses.
        if !self.hosts.iter().any(|host| matches!(host, Host::Name(_))) {
            return self.common_name.as_ref().is_some_and(|common| matches(common, name));
        }
        self.hosts.iter().any(|host| matches!(host, Host::Name(pattern) if matches(pattern, name)))
    }

    /// Whether the server's certificate `der` is valid for `host` by the rules of Java's HTTPS check. Unlike in
    /// ZooKeeper's check between servers, an address must be an alternative name, and a dot must follow a wildcard.
    pub(super) fn is_for_server(der: &[u8], host: &str) -> bool {
        let Ok((_, x509)) = X509Certificate::from_der(der) else { return false };
        let (hosts, common) =
            (alternative_hosts(&x509), x509.subject().iter_common_name().last().and_then(name::string));
        if let Ok(ip) = host.parse::<IpAddr>() {
            return hosts.iter().any(|host| matches!(host, Host::Address(a) if a.to_canonical() == ip.to_canonical()));
        }
        let name_of = |host| if let Host::Name(name) = host { Some(name) } else { None };
        let mut patterns: Vec<String> = hosts.into_iter().filter_map(name_of).collect();
        if patterns.is_empty() {
            patterns.extend(common);
        }
        let is_allowed = |pattern: &str| pattern.rsplit_once('*').is_none_or(|(_, after)| after.contains('.'));
        patterns.iter().any(|pattern| is_allowed(pattern) && matches(pattern, host))
    }

    /// Returns the certificate's hosts as a comma-separated list.
    #[must_use]
    pub fn hosts_text(&self) -> String {
        let text = |host: &Host| match host {
            Host::Name(name) => name.clone(),
            Host::Address(ip) => ip.to_string(),
        };
        self.hosts.iter().map(text).collect::<Vec<_>>().join(", ")
    }

    /// Returns the expiry date as `YYYY-MM-DD`, in UTC.
    #[must_use]
    pub fn last_day(&self) -> String {
        Utc::from_ms(self.until).iso_text().split('T').next().unwrap_or_default().to_owned()
    }
}

/// Returns the DNS names and IP addresses among the subject alternative names.
fn alternative_hosts(x509: &X509Certificate<'_>) -> Vec<Host> {
    let alternatives = x509.subject_alternative_name().ok().flatten();
    let names = alternatives.iter().flat_map(|names| &names.value.general_names);
    names
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(Host::Name((*name).to_owned())),
            GeneralName::IPAddress(bytes) => address(bytes).map(Host::Address),
            _ => None,
        })
        .collect()
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Whether a host name matches a pattern, ignoring case. A wildcard matches within one label.
fn matches(pattern: &str, name: &str) -> bool {
    let (pattern, name) = (pattern.to_ascii_lowercase(), name.trim_end_matches('.').to_ascii_lowercase());
    let Some((before, after)) = pattern.split_once('*') else { return pattern == name };
    name.strip_prefix(before)
        .and_then(|rest| rest.strip_suffix(after))
        .is_some_and(|star| !star.contains('.') && (!before.is_empty() || !star.is_empty() && after.contains('.')))
}

#[cfg(test)]
mod tests {
    use super::{Certificate, matches};
    use crate::StoreSettings;

    #[test]
    fn clients_accept_no_address_in_the_common_name_and_no_wildcard_in_the_last_label() {
        for (file, host, want) in [
            ("certificates/server-cn-ip.pem", "127.0.0.1", false),
            ("certificates/server-ip-only.pem", "127.0.0.1", true),
            ("certificates/server-cn-localhost.pem", "localhost", true),
            ("pki/clients/wildcard-last.pem", "zk1.b.test", false),
            ("pki/clients/wildcard-last.pem", "zk1.a.test", true),
        ] {
            let path = format!("{}/../tests/vectors/security/{file}", env!("CARGO_MANIFEST_DIR"));
            let content = StoreSettings::default().read(path.as_ref()).unwrap();
            assert_eq!(Certificate::is_for_server(&content.certificates[0], host), want, "{file} {host}");
        }
    }

    #[test]
    fn host_names() {
        for (pattern, name, want) in [
            ("zk1.example.test", "ZK1.Example.Test", true),
            ("zk1.example.test", "zk1.example.test.", true),
            ("*.zk.test", "a.zk.test", true),
            ("zk*.zk.test", "zk12.zk.test", true),
            ("zk*.zk.test", "zk.zk.test", true),
            ("zk*", "zk1", true),
            ("zk*", "zk1.test", false),
            ("*.zk.test", "a.b.zk.test", false),
            ("*.zk.test", ".zk.test", false),
            ("*.zk.test", "zk.test", false),
            ("*", "localhost", false),
            ("localhost", "local", false),
        ] {
            assert_eq!(matches(pattern, name), want, "{pattern} {name}");
        }
    }
}
