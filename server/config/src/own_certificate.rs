//! Predicts whether other servers accept the host names in this server's certificate (docs/security.md).

use std::net::{IpAddr, ToSocketAddrs as _};

use quorate_core::config::Member;
use quorate_net::{is_any, without_zone};
use quorate_tls::{Certificate, Host};

use crate::build::ConfigBuilder;

const KEY: &str = "ssl.quorum.hostnameVerification";
const LOCATION: &str = "ssl.quorum.keyStore.location";

/// What a server that connects to a host makes of its certificates, from the best case to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Match {
    Yes,
    /// That depends on the other server's line for this one, or on its name service.
    Perhaps,
    No,
}

const fn address_of(host: &Host) -> Option<IpAddr> {
    if let Host::Address(ip) = host { Some(*ip) } else { None }
}

fn predict(certificates: &[Certificate], host: &str, look_up: impl FnOnce(&str) -> Vec<IpAddr>) -> Match {
    let is_for = |ip| certificates.iter().any(|certificate| certificate.is_for(ip, Some(host)));
    let addresses = || certificates.iter().flat_map(|c| &c.hosts).filter_map(address_of);
    let own = match without_zone(host).parse::<IpAddr>() {
        _ if is_any(host) => return Match::Perhaps,
        Ok(ip) => return if is_for(ip) { Match::Yes } else { Match::No },
        Err(_) if is_for(IpAddr::from([0; 4])) => return Match::Yes,
        Err(_) if addresses().next().is_none() => return Match::No,
        Err(_) => look_up(host),
    };
    // Many machines resolve their own name to loopback, and so do not know the address that the others have.
    let is_unknown = own.iter().all(IpAddr::is_loopback) && addresses().any(|ip| !ip.is_loopback());
    match own.into_iter().any(is_for) {
        true => Match::Yes,
        false if is_unknown => Match::Perhaps,
        false => Match::No,
    }
}

impl ConfigBuilder<'_> {
    /// Reports a certificate that is not for this server's line. Releases before 0.4.0 verified host names only with
    /// `fips-mode=false`, so other ensembles may rely on such certificates. Their servers do not start, which stops a
    /// rolling upgrade at its first server.
    pub(super) fn check_own_certificate(&mut self, certificates: &[Certificate], own: &Member) {
        let look_up = |host: &str| (host, 0).to_socket_addrs().into_iter().flatten().map(|at| at.ip()).collect();
        let hosts = own.hosts().map(|host| host.trim_matches(['[', ']']));
        let matches: Vec<_> = hosts.map(|host| (predict(certificates, host, look_up), host)).collect();
        let Some((worst, host)) = matches.iter().max().filter(|(worst, _)| *worst != Match::Yes) else { return };
        let names = certificates.first().map(Certificate::hosts_text).unwrap_or_default();
        let what = format!(
            "the certificate is for [{names}], but the line of server {} has the host {host}. Other servers reject a \
             certificate that lacks the name or address by which they know this server, which Quorate 0.3.0 did not. \
             Get a certificate for it, or first set {KEY}=false on every server",
            own.sid
        );
        let is_new = self.settings.ssl_quorum && self.settings.fips_mode;
        if is_new && matches.iter().all(|(each, _)| *each == Match::No) {
            let nat = "Behind NAT, give this line the host that the others use, and set quorumListenOnAllIPs=true";
            self.problem(LOCATION, format!("{what}. {nat}"));
        } else if is_new || *worst == Match::No {
            self.warn(LOCATION, what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certain_mismatch_is_predicted_as_one() {
        use Match::{No, Perhaps, Yes};
        let (own, loopback) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([127, 0, 1, 1]));
        let [address, elsewhere, local] = [own, [10, 0, 0, 9].into(), [127, 0, 0, 1].into()].map(Host::Address);
        let name = Host::Name("*.zk.test".into());
        for (host, resolved, wanted) in [
            ("a.zk.test", &[own][..], [Yes, Yes, No, No]),
            ("a.test", &[own], [No, Yes, No, No]),
            ("a.test", &[loopback], [No, Perhaps, Perhaps, No]),
            ("a.test", &[], [No, Perhaps, Perhaps, No]),
            ("10.0.0.1", &[], [No, Yes, No, No]),
            ("0.0.0.0", &[], [Perhaps; 4]),
        ] {
            let predicted = [&name, &address, &elsewhere, &local].map(|valid_for| {
                let (subject, issuer, hosts) = (String::new(), String::new(), vec![valid_for.clone()]);
                let certificate = Certificate { subject, issuer, from: 0, until: 0, hosts, common_name: None };
                predict(&[certificate], host, |_| resolved.to_vec())
            });
            assert_eq!(predicted, wanted, "{host}");
        }
    }
}
