//! The names of hosts, ports and faults in scenario files and reports.

use quorate_core::event::Port;

/// Returns the host name of the server with the zero-based index `node`.
pub(crate) fn host_name(node: usize) -> String {
    format!("s{}", node + 1)
}

/// Returns ZooKeeper's conventional number for `port`.
pub(crate) const fn port_number(port: Port) -> u16 {
    match port {
        Port::Client => 2181,
        Port::Election => 3888,
        Port::Quorum => 2888,
    }
}

/// Returns the alternative port number that a reconfiguration can move `port` to.
pub(crate) const fn moved_port_number(port: Port) -> u16 {
    match port {
        Port::Client => 2181,
        Port::Election => 3889,
        Port::Quorum => 2889,
    }
}

/// Returns whether `address` uses a [`moved_port_number`] that differs from the conventional one.
pub(crate) fn is_moved(address: &str) -> bool {
    address.ends_with("889") && resolve(address).is_some()
}

/// Returns the server index and the port that a configured address refers to.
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

/// Returns the zero-based index of the server with this name.
pub(crate) fn server(name: &str) -> Option<usize> {
    name.strip_prefix('s')?.parse::<usize>().ok()?.checked_sub(1)
}

/// Parses a comma-separated list of servers (`s1`, …), clients (`c1`, …) or `*` into one flag per host.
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

/// Formats server indexes as a comma-separated list of names.
pub(crate) fn names(list: &[usize]) -> String {
    list.iter().map(|n| host_name(*n)).collect::<Vec<_>>().join(",")
}

/// Returns the name of a fault, as scenario files and all texts have it. `kind` is its name in JSON results,
/// which tell the variants of a fault apart.
#[must_use]
pub fn fault_name(kind: &str) -> &str {
    match kind {
        "power-cut" | "torn-write" => "crash",
        "shutdown" => "stop",
        "restart-if-running" => "restart",
        name => name,
    }
}
