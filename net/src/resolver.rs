//! Looks host names up on background threads. [`Names`] decides when, and what is remembered.

use std::collections::BTreeSet;
use std::mem;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use mio::Waker;
use quorate_core::config::Member;
use quorate_core::ids::{LinkId, Millis};
use quorate_core::names::{self, NameAction, Names, Resolved};
use tracing::{info, warn};

use crate::table::Links;
use crate::timers::{PortKey, Timer, Timers};

/// The link or listening port that is waiting for a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requester {
    Link(LinkId),
    Port(PortKey),
}

/// The addresses of a name, in the order in which to try them.
pub(crate) type Addresses = Resolved<Vec<SocketAddr>>;
type Lookup = names::Lookup<Vec<SocketAddr>>;

/// Looks each host name up on its own thread, so that a slow lookup does not delay the others.
#[derive(Debug)]
pub(crate) struct Resolver {
    /// Each requester waits with its port number.
    names: Names<Vec<SocketAddr>, (Requester, u16)>,
    finished: Arc<Mutex<Vec<(String, Lookup)>>>,
    /// The remembered names whose failure has been logged.
    failing: BTreeSet<String>,
    waker: Arc<Waker>,
}

impl Resolver {
    pub(crate) fn new(waker: Arc<Waker>) -> Self {
        Self { names: Names::default(), finished: Arc::default(), failing: BTreeSet::new(), waker }
    }

    /// Returns the result immediately if no lookup is needed. Otherwise [`Resolver::poll`] returns it later.
    pub(crate) fn resolve(
        &mut self,
        now: Millis,
        address: &str,
        requester: Requester,
        timers: &mut Timers,
    ) -> Option<Addresses> {
        let (host, port) = match split(address) {
            Ok(parts) => parts,
            Err(what) => return Some(Resolved::Unknown(what)),
        };
        if let Some(ip) = parse_ip(host) {
            return Some(Resolved::Current(vec![SocketAddr::new(ip, port)]));
        }
        self.names.resolve(now, host, (requester, port));
        timers.set(now, Timer::Names);
        None
    }

    pub(crate) fn on_new_members(&mut self, now: Millis, timers: &mut Timers) {
        self.names.on_new_members(now);
        timers.set(now, Timer::Names);
    }

    /// Starts the lookups that are due, and returns the answers that are ready. The loop calls this when it is woken
    /// and at [`Timer::Names`]. A link that is still connecting when its name moves gets a second answer.
    pub(crate) fn poll(
        &mut self,
        now: Millis,
        members: &[Member],
        links: &Links,
        timers: &mut Timers,
    ) -> Vec<(Requester, Addresses)> {
        let finished = mem::take(&mut *self.finished.lock().unwrap_or_else(PoisonError::into_inner));
        let mut answers = Vec::new();
        for (host, lookup) in finished {
            // Nothing may answer at the old address, so the attempt would run until its timeout.
            if let Ok(found) = &lookup
                && self.names.last(&host).is_some_and(|last| last.iter().any(|address| !found.contains(address)))
            {
                answers.extend(links.connecting().filter_map(|(id, target)| {
                    let (_, port) = split(&target.address).ok().filter(|(name, _)| *name == host)?;
                    Some((Requester::Link(id), with_port(Resolved::Current(found.clone()), port)))
                }));
            }
            self.finish(&host, lookup);
        }
        let hosts = members.iter().flat_map(Member::hosts).map(|host| host.trim_matches(['[', ']']));
        self.names.refresh(now, hosts.filter(|host| parse_ip(host).is_none()));
        while let Some(action) = self.names.poll(now) {
            match action {
                NameAction::LookUp(host) => self.start(&host),
                NameAction::Answer((requester, port), resolved) => answers.push((requester, with_port(resolved, port))),
            }
        }
        timers.set(self.names.next_deadline(), Timer::Names);
        answers
    }

    fn start(&mut self, host: &str) {
        let (name, finished, waker) = (host.to_owned(), self.finished.clone(), self.waker.clone());
        let work = move || {
            let lookup = look_up(&name);
            finished.lock().unwrap_or_else(PoisonError::into_inner).push((name, lookup));
            let _ = waker.wake();
        };
        if let Err(e) = thread::Builder::new().name("resolver".into()).spawn(work) {
            self.finish(host, Err(format!("cannot start a thread to resolve {host}: {e}")));
        }
    }

    fn finish(&mut self, host: &str, lookup: Lookup) {
        self.names.on_lookup(host, lookup.clone());
        match (lookup, self.names.last(host).and_then(|all| all.first())) {
            (Err(why), Some(last)) if self.failing.insert(host.to_owned()) => {
                warn!("{why}; using its last address, {}, meanwhile", last.ip());
            }
            (Ok(_), _) if self.failing.remove(host) => info!("{host} can be resolved again"),
            _ => {}
        }
        self.failing.retain(|host| self.names.last(host).is_some());
    }
}

fn with_port(mut resolved: Addresses, port: u16) -> Addresses {
    if let Resolved::Current(all) | Resolved::Remembered(all) = &mut resolved {
        all.iter_mut().for_each(|address| address.set_port(port));
    }
    resolved
}

/// Asks the system's resolver, and blocks until it returns.
fn look_up(host: &str) -> Lookup {
    (host, 0).to_socket_addrs().map(Vec::from_iter).map_err(|e| format!("cannot resolve {host}: {e}"))
}

/// Splits `host:port` and removes the brackets around an IPv6 address.
fn split(address: &str) -> Result<(&str, u16), String> {
    let invalid = || format!("{address}: expected host:port");
    let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
    let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
    Ok((host, port.parse().map_err(|_| invalid())?))
}

/// Parses an IP address literal. Returns `None` for a link-local or multicast IPv6 address with a zone, which the
/// system resolver must handle. For other addresses (`::1%lo`) the zone is dropped, because the system resolver would
/// reject it.
fn parse_ip(host: &str) -> Option<IpAddr> {
    let Some((ip, _zone)) = host.split_once('%') else { return host.parse().ok() };
    let ip: Ipv6Addr = ip.parse().ok()?;
    let needs_zone = ip.is_unicast_link_local() || ip.octets()[0] == 0xff;
    (!needs_zone).then_some(IpAddr::V6(ip))
}

#[cfg(test)]
mod tests {
    use quorate_core::event::Port;

    use super::*;

    #[test]
    fn only_attempts_to_connect_to_a_name_that_has_moved_start_again() {
        let poll = mio::Poll::new().unwrap();
        let mut resolver = Resolver::new(Arc::new(Waker::new(poll.registry(), mio::Token(0)).unwrap()));
        let (mut links, mut timers) = (Links::default(), Timers::default());
        let at = |last: u8, port| SocketAddr::from(([127, 0, 0, last], port));
        for (id, address) in [(1, "a:3888"), (2, "b:3888"), (3, "a:2888")] {
            links.add_outgoing(LinkId(id), Port::Election, address);
        }
        // The third link is still waiting for its lookup.
        [1, 2].into_iter().for_each(|id| links.set_addresses(links.slot(LinkId(id)).unwrap(), vec![at(1, 3888)]));
        // The test plays the name service, so it takes the request for a lookup away.
        resolver.names.refresh(0, ["a"].into_iter());
        assert_eq!(resolver.names.poll(0), Some(NameAction::LookUp("a".into())));
        let mut find = |found: &[u8]| {
            let found = Ok(found.iter().map(|last| at(*last, 0)).collect());
            resolver.finished.lock().unwrap().push(("a".into(), found));
            resolver.poll(0, &[], &links, &mut timers)
        };
        for unmoved in [&[1][..], &[1, 2], &[2, 1]] {
            assert_eq!(find(unmoved), []);
        }
        assert_eq!(find(&[3]), [(Requester::Link(LinkId(1)), Resolved::Current(vec![at(3, 3888)]))]);
    }

    #[test]
    fn parses_ip_literals_with_zones() {
        let text = |host| parse_ip(host).map(|ip| ip.to_string());
        assert_eq!(text("::1%lo").as_deref(), Some("::1"));
        assert_eq!(text("2001:db8::1%eth0").as_deref(), Some("2001:db8::1"));
        assert_eq!(text("10.0.0.1").as_deref(), Some("10.0.0.1"));
        assert_eq!((text("fe80::1%eth0"), text("zk1"), text("10.0.0.1%lo")), (None, None, None));
    }

    #[test]
    fn splits_host_and_port() {
        assert_eq!(split("zk1:2888"), Ok(("zk1", 2888)));
        assert_eq!(split("[::1]:2888"), Ok(("::1", 2888)));
        assert_eq!(split("::1:2888"), Ok(("::1", 2888)));
        assert!(split("zk1").is_err() && split("zk1:x").is_err());
    }
}
