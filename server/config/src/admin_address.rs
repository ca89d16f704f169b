//! Finds the admin servers of the other members.

use quorate_core::config::Member;

use crate::ServerConfig;

/// Returns the host part of `host:port`. An IPv6 address keeps its brackets.
pub fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Returns the address of another member's admin server: the entry in `quorate.console.servers`, or else that member's
/// host with this server's admin port.
pub fn admin_address(config: &ServerConfig, member: &Member) -> Option<String> {
    admin_addresses(config, member).into_iter().next()
}

/// Like [`admin_address`], with one address for each of the member's hosts.
pub fn admin_addresses(config: &ServerConfig, member: &Member) -> Vec<String> {
    if let Some(address) = config.http.console.servers.get(&member.sid) {
        return vec![address.clone()];
    }
    let Some(port) = config.http.admin.as_ref().map(|admin| admin.bind.port).filter(|port| *port > 0) else {
        return Vec::new();
    };
    // If the member shares this server's host, that address would be this server's own admin server.
    let own = config.peer.ensemble.as_ref().and_then(|ensemble| ensemble.member(config.peer.sid));
    let hosts = member.hosts().filter(|host| own.is_none_or(|own| own.hosts().all(|own| own != *host)));
    hosts.map(|host| format!("{host}:{port}")).collect()
}
