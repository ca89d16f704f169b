//! Predicts whether other servers accept the host names in this server's certificate (docs/security.md).

use std::net::{IpAddr, ToSocketAddrs as _};

use quorate_core::config::Member;
use quorate_net::{is_any, without_zone};
use quorate_tls::{Certificate, Host};

use crate::build::ConfigBuilder;

const KEY: &str = "ssl.quorum.hostnameVerification";

/// What a server that connects to a host makes of its certificates, from the best case to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Match {
    Yes,
    /// That depends on the other server's line for this one, or on its name service.
    Perhaps,
    No,
}

fn predict(certificates: &[Certificate], host: &str, look_up: impl FnOnce(&str) -> Vec<IpAddr>) -> Match {
    let is_for = |ip| certificates.iter().any(|certificate| certificate.is_for(ip, Some(host)));
    let has_address = certificates.iter().flat_map(|c| &c.hosts).any(|host| matches!(host, Host::Address(_)));
    match without_zone(host).parse::<IpAddr>() {
        _ if is_any(host) => Match::Perhaps,
        Ok(ip) if is_for(ip) => Match::Yes,
        Ok(_) => Match::No,
        Err(_) if is_for(IpAddr::from([0; 4])) => Match::Yes,
        Err(_) if !has_address => Match::No,
        // A machine may have another address for its own name than the others have.
        Err(_) if look_up(host).into_iter().any(is_for) => Match::Yes,
        Err(_) => Match::Perhaps,
    }
}

impl ConfigBuilder<'_> {
    /// Reports a certificate that is not for this server's line. Releases before 0.4.0 verified host names only with
    /// `fips-mode=false`, so other ensembles may rely on such certificates. Their servers do not start, which stops a
    /// rolling upgrade at its first server.
    pub(super) fn check_own_certificate(&mut self, certificates: &[Certificate], own: &Member) {
        let look_up = |host: &str| (host, 0).to_socket_addrs().into_iter().flatten().map(|at| at.ip()).collect();
        let hosts = own.hosts().map(|host| host.trim_matches(['[', ']']));
        let Some((best, host)) = hosts.map(|host| (predict(certificates, host, look_up), host)).min() else { return };
        let s = &self.settings;
        let is_new = s.ssl_quorum && s.fips_mode && s.quorum_tls.host_names.is_none();
        let names = certificates.first().map(Certificate::hosts_text).unwrap_or_default();
        let what = format!(
            "the certificate is for [{names}], but the line of server {} has the host {host}. Other servers reject a \
             certificate that lacks the name or address by which they know this server, like ZooKeeper 3.9.6 and \
             unlike Quorate 0.3.0. Get a certificate for it, or first set {KEY}=false on every server",
            own.sid
        );
        let advice = format!("{what}. If they know it by a host of the certificate, set {KEY}=true");
        match best {
            Match::No if is_new => self.problem("ssl.quorum.keyStore.location", advice),
            Match::Perhaps if is_new => self.warn("ssl.quorum.keyStore.location", advice),
            Match::No => self.warn("ssl.quorum.keyStore.location", what),
            Match::Yes | Match::Perhaps => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certain_mismatch_is_predicted_as_one() {
        let own = IpAddr::from([10, 0, 0, 1]);
        let (name, address) = (Host::Name("*.zk.test".into()), Host::Address(own));
        let elsewhere = Host::Address([10, 0, 0, 9].into());
        for (host, wanted) in [
            ("a.zk.test", [Match::Yes, Match::Yes, Match::Perhaps]),
            ("a.test", [Match::No, Match::Yes, Match::Perhaps]),
            ("10.0.0.1", [Match::No, Match::Yes, Match::No]),
            ("0.0.0.0", [Match::Perhaps; 3]),
        ] {
            let predicted = [&name, &address, &elsewhere].map(|valid_for| {
                let (subject, issuer, hosts) = (String::new(), String::new(), vec![valid_for.clone()]);
                let certificate = Certificate { subject, issuer, from: 0, until: 0, hosts, common_name: None };
                predict(&[certificate], host, |_| vec![own])
            });
            assert_eq!(predicted, wanted, "{host}");
        }
    }
}
