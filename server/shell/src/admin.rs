//! Chooses the admin servers that a command queries.

use quorate_client::admin::AdminClient;
use quorate_client::probe::Transport;
use quorate_config::{ListenAddress, ServerConfig};
use quorate_net::is_any;
use quorate_tls::ClientTls;

/// The admin server that is queried if the command line names none.
pub(super) const DEFAULT_ADDRESS: &str = "127.0.0.1:8080";
/// Returns the admin server of a member of the ensemble that `config` describes. The TLS settings of the command line
/// take precedence over those of the configuration.
pub(super) fn member_admin(config: &ServerConfig, security: Option<&ClientTls>, address: String) -> AdminClient {
    let mut admin = AdminClient::of_member(config, address);
    if security.is_some() {
        admin.probe.transport = Transport::of(security);
    }
    admin
}

/// Returns the admin server of the local server that runs with `config`, if it is enabled and has a fixed port.
pub(super) fn local_admin(config: &ServerConfig, security: Option<&ClientTls>) -> Option<AdminClient> {
    Some(member_admin(config, security, local_address(&config.http.admin.as_ref()?.bind)?))
}

/// Returns the address at which a process on the same machine reaches a listener, or `None` if the system chooses the
/// port.
pub(super) fn local_address(listener: &ListenAddress) -> Option<String> {
    let port = Some(listener.port).filter(|port| *port > 0)?;
    Some(match listener.host.as_deref().filter(|host| !is_any(host)) {
        None => format!("127.0.0.1:{port}"),
        Some(host) if host.contains(':') => format!("[{host}]:{port}"),
        Some(host) => format!("{host}:{port}"),
    })
}
