//! The name service, and the servers' [`Names`], which decide how they use it.
//!
//! A healthy name service answers at once, so that no server uses what it remembers. The servers therefore begin to
//! remember just before the first fault on names, which spares large ensembles a lookup of everyone by everyone.

use std::mem;

use quorate_core::event::Port;
use quorate_core::ids::{LinkId, Millis};
use quorate_core::machine::Machine as _;
use quorate_core::names::{NameAction, Names, Resolved};

use super::World;
use crate::base::names::{host_name, server};
use crate::spec::Lookups;

/// A machine at one of its IP addresses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Address {
    pub(super) host: usize,
    /// How often the machine had moved when it had this address.
    pub(super) moves: u8,
}

/// A connection that a server wants to open.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dial {
    pub(super) link: LinkId,
    pub(super) port: Port,
    /// Whether the address has the port's alternative number.
    pub(super) is_moved: bool,
}

#[derive(Debug)]
struct Outage {
    /// An operator's mishap has none.
    fault_id: Option<u32>,
    lookups: Lookups,
    /// The address of each server's name when the fault began.
    before: Vec<Option<Address>>,
}

/// How one machine resolves names.
#[derive(Debug, Default)]
pub(crate) struct Resolver {
    names: Names<Address, Dial>,
    outage: Option<Outage>,
    /// The names whose lookups return when the outage ends.
    hanging: Vec<String>,
}

impl World<'_> {
    /// Lets every server remember the names as they are now. A fault on names must call this first.
    pub(super) fn begin_to_remember_names(&mut self) {
        if self.resolvers.is_empty() {
            self.resolvers.resize_with(self.nodes.len(), Resolver::default);
            (0..self.nodes.len()).for_each(|n| self.serve_names(n));
        }
    }

    /// Makes the lookups of machine `n` go wrong.
    pub(super) fn break_name_service(&mut self, fault_id: u32, n: usize, lookups: Lookups) {
        self.begin_to_remember_names();
        self.heal_name_service(n);
        let before = (0..self.nodes.len()).map(|name| self.address_of_name(name)).collect();
        self.resolvers[n].outage = Some(Outage { fault_id: Some(fault_id), lookups, before });
    }

    /// Makes the name of each server lead machine `n` to the machine at its position in `hosts`, or nowhere.
    pub(super) fn misdirect_names(&mut self, n: usize, hosts: &[Option<usize>]) {
        self.begin_to_remember_names();
        let before = hosts.iter().map(|host| self.address_of_name((*host)?)).collect();
        self.resolvers[n].outage = Some(Outage { fault_id: None, lookups: Lookups::Stale, before });
    }

    pub(super) fn heal_name_service(&mut self, n: usize) {
        let Some(resolver) = self.resolvers.get_mut(n) else { return };
        resolver.outage = None;
        mem::take(&mut resolver.hanging).into_iter().for_each(|host| self.look_up(n, host));
        self.serve_names(n);
    }

    /// Starts the process on machine `n` without any remembered name.
    pub(super) fn forget_names(&mut self, n: usize) {
        if let Some(resolver) = self.resolvers.get_mut(n) {
            *resolver = Resolver { outage: resolver.outage.take(), ..Resolver::default() };
        }
        self.serve_names(n);
    }

    pub(super) fn on_new_members(&mut self, n: usize) {
        if let Some(resolver) = self.resolvers.get_mut(n) {
            resolver.names.on_new_members(self.nodes[n].clock.now(self.now).mono_ms);
        }
    }

    /// Returns when [`World::serve_names`] is due, on the machine's monotonic clock.
    pub(super) fn names_deadline(&self, n: usize) -> Option<Millis> {
        Some(self.resolvers.get(n)?.names.next_deadline())
    }

    /// Connects server `n` to the server `name`, as soon as it has an address for it.
    pub(super) fn dial_name(&mut self, n: usize, dial: Dial, name: usize) {
        let Some(resolver) = self.resolvers.get_mut(n) else {
            let found = self.address_of_name(name).map_or(Resolved::Unknown(String::new()), Resolved::Current);
            return self.connect(n, dial, &found);
        };
        resolver.names.resolve(self.nodes[n].clock.now(self.now).mono_ms, &host_name(name), dial);
        self.serve_names(n);
        // The server may close the link while it waits.
        self.connection_of(n, dial, if name < self.nodes.len() { name } else { n });
    }

    /// Makes the lookups and the connections that are due on machine `n`.
    pub(super) fn serve_names(&mut self, n: usize) {
        let (Some(resolver), Some(process)) = (self.resolvers.get_mut(n), &self.nodes[n].process) else { return };
        let now = self.nodes[n].clock.now(self.now).mono_ms;
        let members = process.server().map_or(&[][..], |peer| peer.members());
        resolver.names.refresh(now, members.iter().flat_map(|member| member.hosts()));
        while let Some(action) = self.resolvers[n].names.poll(now) {
            match action {
                NameAction::LookUp(host) => self.look_up(n, host),
                NameAction::Answer(dial, resolved) => self.connect(n, dial, &resolved),
            }
        }
    }

    fn look_up(&mut self, n: usize, host: String) {
        let name = server(&host);
        let mut found = name.and_then(|name| self.address_of_name(name));
        let resolver = &mut self.resolvers[n];
        if let Some(outage) = &resolver.outage {
            let stale = name.and_then(|name| *outage.before.get(name)?);
            if let Some(fault_id) = outage.fault_id.filter(|_| outage.lookups != Lookups::Stale || stale != found) {
                self.faults.mark_effective(fault_id);
            }
            match outage.lookups {
                Lookups::Fail | Lookups::Deny => found = None,
                Lookups::Hang => return resolver.hanging.push(host),
                Lookups::Stale => found = stale,
            }
        }
        resolver.names.on_lookup(&host, found.ok_or_else(String::new));
    }

    fn address_of_name(&self, name: usize) -> Option<Address> {
        let host = self.net.host_of(name);
        Some(Address { host, moves: self.nodes.get(host)?.moves })
    }
}
