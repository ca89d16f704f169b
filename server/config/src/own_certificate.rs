//! Reports a certificate of this server that the others would reject for its hosts (docs/security.md).

use quorate_core::config::Member;
use quorate_tls::{Certificate, Match, predict};

use crate::build::ConfigBuilder;

const KEY: &str = "ssl.quorum.hostnameVerification";
const LOCATION: &str = "ssl.quorum.keyStore.location";

impl ConfigBuilder<'_> {
    /// Reports a certificate that is not for this server's line. Releases before 0.4.0 verified host names only with
    /// `fips-mode=false`, so other ensembles may rely on such certificates. Their servers do not start, which stops a
    /// rolling upgrade at its first server.
    pub(super) fn check_own_certificate(&mut self, certificates: &[Certificate], own: &Member) {
        let hosts = own.hosts().map(|host| host.trim_matches(['[', ']']));
        let matches: Vec<_> = hosts.map(|host| (predict(certificates, host), host)).collect();
        let Some((worst, host)) = matches.iter().max().filter(|(worst, _)| *worst != Match::Yes) else { return };
        let names = certificates.first().map(Certificate::hosts_text).unwrap_or_default();
        let what = format!(
            "the certificate is for [{names}], but the line of server {} has the host {host}. Other servers reject a \
             certificate that lacks the name or address by which they know this server. \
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
