//! Decides which of the active faults keep a server, or the whole ensemble, from serving.
//!
//! It goes by what the faults are aimed at, because their effects can show much later.

use std::collections::BTreeMap;

use super::Disruption;
use crate::spec::quorum::Quorum;

/// The most faults that are named as the cause of one outage.
const MAX_NAMED: usize = 3;

/// Tracks the active faults on servers.
#[derive(Clone, Debug)]
pub(super) struct Causes {
    quorum: Quorum,
    /// The server that was established as leader last, even if it no longer leads.
    leader: Option<u32>,
    /// What each fault is aimed at and its text, by id.
    active: BTreeMap<u64, (Disruption, String)>,
    /// From each time on, the faults that take the leader or its quorum, as text.
    history: Vec<(u64, Option<String>)>,
    /// The time and the text of each fault that is not known to be aimed at clients.
    on_servers: Vec<(u64, String)>,
}

impl Causes {
    pub(super) const fn new(quorum: Quorum) -> Self {
        Self { quorum, leader: None, active: BTreeMap::new(), history: Vec::new(), on_servers: Vec::new() }
    }

    pub(super) fn leading(&mut self, now: u64, server: u32) {
        self.leader = Some(server);
        self.update(now);
    }

    pub(super) fn reconfigured(&mut self, now: u64, quorum: Quorum) {
        self.quorum = quorum;
        self.update(now);
    }

    /// Records a fault, which stays active until [`Self::fault_ended`].
    pub(super) fn fault(&mut self, now: u64, id: u64, text: &str, disruption: &Disruption) {
        if matches!(disruption, Disruption::Clients { .. }) {
            return;
        }
        self.on_servers.push((now, text.to_owned()));
        if !matches!(disruption, Disruption::Instant | Disruption::Other) {
            self.active.insert(id, (disruption.clone(), text.to_owned()));
            self.update(now);
        }
    }

    pub(super) fn fault_ended(&mut self, now: u64, id: u64) {
        if self.active.remove(&id).is_some() {
            self.update(now);
        }
    }

    /// Returns the ids of the faults that a client of `server` can notice.
    pub(super) fn noticed_at(&self, server: u32) -> Vec<u64> {
        let own = self.active.iter().filter(|(_, (disruption, _))| self.takes(disruption, server));
        own.map(|(id, _)| *id).chain(self.of_ensemble(|_| true)).collect()
    }

    /// Returns the faults that had taken the leader or its quorum at this time, the newest first.
    pub(super) fn at(&self, ms: u64) -> Option<&str> {
        self.history[..self.history.partition_point(|(from_ms, _)| *from_ms <= ms)].last()?.1.as_deref()
    }

    /// Returns the time and the text of the last fault on servers up to this time.
    pub(super) fn last_on_servers(&self, ms: u64) -> Option<(u64, &str)> {
        let (at_ms, text) = self.on_servers[..self.on_servers.partition_point(|(at_ms, _)| *at_ms <= ms)].last()?;
        Some((*at_ms, text))
    }

    fn takes(&self, disruption: &Disruption, server: u32) -> bool {
        match disruption {
            Disruption::Pause(one) | Disruption::Interruption(one) => *one == server,
            Disruption::Down(servers) | Disruption::Impaired(servers) => servers.contains(&server),
            Disruption::Partition(a, b) | Disruption::ImpairedLinks(a, b) => self.leader.is_some_and(|leader| {
                let across = |x, y| a.contains(&x) && b.contains(&y);
                server != leader && (across(server, leader) || across(leader, server))
            }),
            Disruption::Instant | Disruption::Other | Disruption::Clients { .. } => false,
        }
    }

    /// Returns the ids of the selected faults that together take the quorum, or else of those that take the leader.
    fn of_ensemble(&self, is_selected: impl Fn(&Disruption) -> bool) -> Vec<u64> {
        let faults = || self.active.iter().filter(|(_, (disruption, _))| is_selected(disruption));
        let is_taken = |server: u32| faults().any(|(_, (disruption, _))| self.takes(disruption, server));
        let needed: Vec<u32> = if self.quorum.is_quorum(|index| !is_taken(index as u32 + 1)) {
            self.leader.into_iter().collect()
        } else {
            self.quorum.voters().map(|index| index as u32 + 1).collect()
        };
        let takes_any = |disruption| needed.iter().any(|server| self.takes(disruption, *server));
        faults().filter(|(_, (disruption, _))| takes_any(disruption)).map(|(id, _)| *id).collect()
    }

    fn update(&mut self, now: u64) {
        // A server with a slow link or a bad disk may well serve, so those are named only if nothing else explains.
        let mut ids =
            self.of_ensemble(|fault| !matches!(fault, Disruption::Impaired(_) | Disruption::ImpairedLinks(..)));
        if ids.is_empty() {
            ids = self.of_ensemble(|_| true);
        }
        let texts: Vec<&str> = ids.iter().rev().take(MAX_NAMED).map(|id| self.active[id].1.as_str()).collect();
        let more = if ids.len() > MAX_NAMED { format!(" and {} more", ids.len() - MAX_NAMED) } else { String::new() };
        let cause = (!ids.is_empty()).then(|| texts.join(" and ") + &more);
        if self.history.last().and_then(|(_, last)| last.as_ref()) != cause.as_ref() {
            self.history.push((now, cause));
        }
    }
}
