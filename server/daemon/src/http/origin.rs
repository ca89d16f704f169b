//! Protects against cross-site requests and DNS rebinding.

use std::net::IpAddr;

use quorate_config::ServerConfig;
use quorate_config::console::Console;

use super::access::Denial;
use super::request::Request;

/// The host of `host:port`, in lower case and without brackets.
fn host_of(authority: &str) -> String {
    let name = match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => authority.split(':').next().unwrap_or_default(),
    };
    name.to_ascii_lowercase()
}

/// Whether the browser reports that a page of another origin has caused the request.
pub(super) fn is_cross_site(request: &Request) -> bool {
    matches!(request.header("sec-fetch-site"), Some("cross-site" | "same-site"))
}

pub(super) fn cross_site_denial() -> Denial {
    let why = "cross-site request refused; if the server is behind a reverse proxy, add the proxy's host name to \
         quorate.console.hosts";
    Denial::new(403, why)
}

/// Refuses a request whose `Origin` is not the site that it addresses.
pub(super) fn check_origin(config: &Console, request: &Request) -> Result<(), Denial> {
    let Some(origin) = request.header("origin") else { return Ok(()) };
    let origin = origin.split_once("://").map_or(origin, |(_, authority)| authority);
    let (name, host) = (host_of(origin), &request.authority);
    // A reverse proxy replaces the Host header or drops its port. Another port of the same host is another application.
    let is_rewritten = name != host_of(host) || name.eq_ignore_ascii_case(host);
    let is_proxied = config.hosts.contains(&name) && is_rewritten && !is_cross_site(request);
    if origin.eq_ignore_ascii_case(host) || is_proxied { Ok(()) } else { Err(cross_site_denial()) }
}

/// Refuses a request whose host name is not allowed for the console.
pub(super) fn check_console_host(config: &Console, request: &Request, remote: IpAddr) -> Result<(), Denial> {
    let name = host_of(&request.authority);
    let is_here = remote.to_canonical().is_loopback() && ["localhost", "127.0.0.1", "::1"].contains(&&*name);
    if is_here || config.hosts.contains(&name) {
        return Ok(());
    }
    let why = format!(
        "host name {name:?} is not allowed for the console. Use http://localhost on the server's machine or \
         through ssh -L, or add the name to quorate.console.hosts"
    );
    Err(Denial::new(403, why))
}

/// Refuses a host name that another site could control. Addresses and names without a dot cannot be registered in
/// public DNS, so scripts may use them, as well as every name in the configuration. Quorate's own
/// commands may use any name, because a browser lets no page send their header.
pub(super) fn check_command_host(config: &ServerConfig, request: &Request) -> Result<(), Denial> {
    let name = host_of(&request.authority);
    let console = &config.http.console;
    let members =
        config.peer.ensemble.iter().flat_map(|ensemble| &ensemble.members).flat_map(|member| member.quorum_addresses());
    let bound = [config.http.admin.as_ref().map(|port| &port.bind), config.client.as_ref()];
    let bound = bound.into_iter().flatten().filter_map(|bind| bind.host.as_deref());
    let mut own = members.chain(console.servers.values().map(String::as_str)).chain(bound).map(host_of);
    if request.header("sec-quorate").is_some()
        || !name.contains('.')
        || name.parse::<IpAddr>().is_ok()
        || console.hosts.contains(&name)
        || own.any(|own| own == name)
    {
        return Ok(());
    }
    let why = format!(
        "host name {name:?} is not allowed for this command: use the server's IP address, or add the name to \
         quorate.console.hosts"
    );
    Err(Denial::new(403, why))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::request::tests::request;
    use super::*;

    #[test]
    fn cross_site_requests_and_unknown_hosts_are_rejected() {
        let config = Console { hosts: vec!["zk1.example.com".to_owned()], ..Console::default() };
        let here = IpAddr::from(Ipv4Addr::LOCALHOST.to_ipv6_mapped());
        let there = IpAddr::from([10, 0, 0, 7]);
        for (host, origin, remote, allowed) in [
            ("localhost:8080", None, here, true),
            ("[::1]:8080", None, here, true),
            ("ZK1.example.com:8080", Some("http://zk1.example.com:8080"), there, true),
            ("localhost:8080", Some("https://zk1.example.com"), here, true),
            ("zk1.example.com", Some("https://zk1.example.com:8443"), there, true),
            ("zk1.example.com:8080", Some("http://zk1.example.com:9999"), there, false),
            ("localhost:8080", None, there, false),
            ("", None, here, false),
            ("evil.example:8080", None, here, false),
            ("localhost:8080", Some("http://evil.example"), here, false),
            ("localhost:8080", Some("http://localhost:9999"), here, false),
            ("localhost:8080", Some("null"), here, false),
        ] {
            let headers: Vec<_> = [("host", host)].into_iter().chain(origin.map(|origin| ("origin", origin))).collect();
            let request = request("/", &headers).unwrap();
            let checked = check_console_host(&config, &request, remote).and_then(|()| check_origin(&config, &request));
            assert_eq!(checked.is_ok(), allowed, "{host} {origin:?} {remote}");
        }
    }
}
