//! Tracks connections to servers that have several addresses.
//!
//! All addresses are dialled at once. Each *attempt* is a link with an id that the core never sees. The first attempt
//! that connects ends the others, and takes over the core's id once it is ready for data. If its TLS handshake fails,
//! the addresses that it displaced are dialled again.

use std::collections::HashMap;
use std::mem;

use quorate_core::event::Port;
use quorate_core::ids::{LinkId, Millis};

/// The lowest id of an attempt. The core counts its outgoing links from 0, so it never gets this far.
const FIRST_ATTEMPT: u64 = LinkId::ACCEPTED >> 1;

/// Returns whether `id` belongs to an attempt.
pub(crate) fn is_attempt(id: LinkId) -> bool {
    (FIRST_ATTEMPT..LinkId::ACCEPTED).contains(&id.0)
}

#[derive(Debug)]
struct Race {
    port: Port,
    /// The running attempts and their addresses.
    attempts: Vec<(LinkId, String)>,
    /// The addresses whose attempts were ended because another one connected first.
    displaced: Vec<String>,
    /// When to give up the attempts, if one has been refused.
    deadline: Option<Millis>,
}

/// What the event loop must do after a connection has failed.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum AfterFailure {
    /// There is nothing to do.
    Wait,
    /// The link's other attempts have until this time.
    WaitUntil(LinkId, Millis),
    /// These addresses of the link must be dialled again.
    Redial(LinkId, Port, Vec<String>),
    /// The core must learn that the link has failed.
    Report(LinkId),
}

/// The races in progress.
#[derive(Debug, Default)]
pub(crate) struct Races {
    by_link: HashMap<LinkId, Race>,
    /// The link of each running attempt.
    owners: HashMap<LinkId, LinkId>,
    started: u64,
}

impl Races {
    /// Starts a race for `link`, and returns the attempts to dial.
    pub(crate) fn start(&mut self, link: LinkId, port: Port, addresses: Vec<String>) -> Vec<(LinkId, String)> {
        let attempts: Vec<_> = (FIRST_ATTEMPT + self.started..).map(LinkId).zip(addresses).collect();
        self.started += attempts.len() as u64;
        self.owners.extend(attempts.iter().map(|(attempt, _)| (*attempt, link)));
        self.by_link.insert(link, Race { port, attempts: attempts.clone(), displaced: Vec::new(), deadline: None });
        attempts
    }

    /// Records that `attempt` has a TCP connection. Returns the other attempts, which must be dropped.
    pub(crate) fn connected(&mut self, attempt: LinkId) -> Vec<LinkId> {
        let Some(race) = self.owners.get(&attempt).and_then(|link| self.by_link.get_mut(link)) else {
            return Vec::new();
        };
        let (rivals, addresses): (Vec<_>, _) = race.attempts.extract_if(.., |(other, _)| *other != attempt).unzip();
        race.displaced = addresses;
        race.deadline = None;
        for rival in &rivals {
            self.owners.remove(rival);
        }
        rivals
    }

    /// Ends the race that `attempt` has won, and returns its link.
    pub(crate) fn won(&mut self, attempt: LinkId) -> Option<LinkId> {
        let link = *self.owners.get(&attempt)?;
        self.cancel(link);
        Some(link)
    }

    /// Records that the connection `id` has failed. If it is an attempt, its rivals have until `deadline`, unless they
    /// have a deadline already.
    pub(crate) fn failed(&mut self, id: LinkId, deadline: Option<Millis>) -> AfterFailure {
        if !is_attempt(id) {
            return AfterFailure::Report(id);
        }
        let Some(link) = self.owners.remove(&id) else { return AfterFailure::Wait };
        let Some(race) = self.by_link.get_mut(&link) else { return AfterFailure::Wait };
        race.attempts.retain(|(other, _)| *other != id);
        if race.attempts.is_empty() {
            let (port, displaced) = (race.port, mem::take(&mut race.displaced));
            self.by_link.remove(&link);
            return if displaced.is_empty() {
                AfterFailure::Report(link)
            } else {
                AfterFailure::Redial(link, port, displaced)
            };
        }
        race.deadline = race.deadline.or(deadline);
        race.deadline.map_or(AfterFailure::Wait, |deadline| AfterFailure::WaitUntil(link, deadline))
    }

    /// Returns whether `link` is in a race whose deadline has passed.
    pub(crate) fn is_overdue(&self, link: LinkId, now: Millis) -> bool {
        self.by_link.get(&link).and_then(|race| race.deadline).is_some_and(|deadline| deadline <= now)
    }

    /// Ends the race of `link`, if it is in one, and returns the attempts that were still running.
    pub(crate) fn cancel(&mut self, link: LinkId) -> Vec<LinkId> {
        let attempts = self.by_link.remove(&link).into_iter().flat_map(|race| race.attempts);
        attempts.map(|(attempt, _)| attempt).inspect(|attempt| _ = self.owners.remove(attempt)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: LinkId = LinkId(7);

    fn race() -> (Races, [LinkId; 3]) {
        let mut races = Races::default();
        let attempts = races.start(LINK, Port::Quorum, ["a:1", "b:1", "c:1"].map(str::to_owned).into());
        (races, [0, 1, 2].map(|index| attempts[index].0))
    }

    #[test]
    fn link_fails_with_its_last_attempt() {
        let (mut races, [a, b, c]) = race();
        assert_eq!(races.failed(a, None), AfterFailure::Wait);
        assert_eq!(races.failed(b, Some(50)), AfterFailure::WaitUntil(LINK, 50));
        assert!(races.is_overdue(LINK, 50) && !races.is_overdue(LINK, 49));
        assert_eq!(races.failed(c, None), AfterFailure::Report(LINK));
        assert!(races.by_link.is_empty() && races.owners.is_empty());
    }

    #[test]
    fn displaced_addresses_are_dialled_again_after_a_failed_handshake() {
        let (mut races, [a, b, c]) = race();
        races.failed(a, Some(50));
        assert_eq!(races.connected(b), [c]);
        assert!(!races.is_overdue(LINK, 50), "the handshake has its own timeout");
        assert_eq!(races.failed(b, None), AfterFailure::Redial(LINK, Port::Quorum, vec!["c:1".to_owned()]));
    }
}
