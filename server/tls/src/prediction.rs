//! Predicts whether other servers accept the hosts in a certificate (docs/security.md).

use std::net::{IpAddr, ToSocketAddrs as _};

use quorate_net::{is_any, without_zone};

use crate::certificate::{Certificate, Host};

/// What a server that connects to a host makes of its certificates, from the best case to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Match {
    /// It accepts one of them.
    Yes,
    /// That depends on the other server's line for this one, or on its name service.
    Perhaps,
    /// It accepts none.
    No,
}

const fn address_of(host: &Host) -> Option<IpAddr> {
    if let Host::Address(ip) = host { Some(*ip) } else { None }
}

/// Predicts whether a server that connects to `host` accepts one of its certificates. It may resolve the name.
#[must_use]
pub fn predict(certificates: &[Certificate], host: &str) -> Match {
    predict_with(certificates, host, |host| {
        (host, 0).to_socket_addrs().into_iter().flatten().map(|at| at.ip()).collect()
    })
}

/// Whether only servers that list this one accept its connections, because its certificates have neither an address by
/// which others reach it nor the host of one of the `others`.
#[must_use]
pub fn is_known_only_by_own_line(certificates: &[Certificate], others: &[String]) -> bool {
    let is_local = |host: &String| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let mut addresses = certificates.iter().flat_map(|c| &c.hosts).filter_map(address_of);
    !addresses.any(|ip| !ip.is_loopback() || others.iter().any(is_local))
        && !others.iter().any(|host| certificates.iter().any(|c| c.is_for(IpAddr::from([0; 4]), Some(host))))
}

fn predict_with(certificates: &[Certificate], host: &str, look_up: impl FnOnce(&str) -> Vec<IpAddr>) -> Match {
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
                let (subject, hosts) = (String::new(), vec![valid_for.clone()]);
                let certificate = Certificate { subject, from: 0, until: 0, hosts, common_name: None };
                predict_with(&[certificate], host, |_| resolved.to_vec())
            });
            assert_eq!(predicted, wanted, "{host}");
        }
    }
}
