//! Names of servers, and lists of them, as scenario files and reports have them.

use quorate_core::event::Port;

/// The host part of addresses.
pub(crate) fn host_name(node: usize) -> String {
    format!("s{}", node + 1)
}

/// Ports as in the configuration of a real ensemble.
pub(crate) const fn port_number(port: Port) -> u16 {
    match port {
        Port::Client => 2181,
        Port::Election => 3888,
        Port::Quorum => 2888,
    }
}

/// Where a change of the members can put them instead.
pub(crate) const fn moved_port_number(port: Port) -> u16 {
    match port {
        Port::Client => 2181,
        Port::Election => 3889,
        Port::Quorum => 2889,
    }
}

/// Whether this address has a [`moved_port_number`] that is not the usual one.
pub(crate) fn is_moved(address: &str) -> bool {
    address.ends_with("889") && resolve(address).is_some()
}

/// Which server, and which of its ports, an address of the configuration names.
pub(crate) fn resolve(address: &str) -> Option<(usize, Port)> {
    let (host, port) = address.rsplit_once(':')?;
    let node: usize = host.strip_prefix('s')?.parse().ok()?;
    let port = match port {
        "2181" => Port::Client,
        "3888" | "3889" => Port::Election,
        "2888" | "2889" => Port::Quorum,
        _ => return None,
    };
    Some((node.checked_sub(1)?, port))
}

/// Number of the server with this name.
pub(crate) fn server(name: &str) -> Option<usize> {
    name.strip_prefix('s')?.parse::<usize>().ok()?.checked_sub(1)
}

/// Which hosts a text names: servers `s1`…, clients `c1`…, `*` everybody; commas between.
pub(crate) fn hosts(text: &str, servers: usize, all: usize) -> Vec<bool> {
    let mut set = vec![false; all];
    for name in text.split(',') {
        if name == "*" {
            return vec![true; all];
        }
        let client = || name.strip_prefix('c')?.parse::<usize>().ok()?.checked_sub(1).map(|c| servers + c);
        if let Some(slot) = server(name).or_else(client).and_then(|i| set.get_mut(i)) {
            *slot = true;
        }
    }
    set
}

/// The text for these servers.
pub(crate) fn names(list: &[usize]) -> String {
    list.iter().map(|n| host_name(*n)).collect::<Vec<_>>().join(",")
}
