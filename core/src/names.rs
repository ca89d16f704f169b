//! Decides what a server remembers about host names, and when it looks them up again (docs/host-names.md).
//!
//! A driver makes the lookups and holds one [`Names`] for each process. Every connection asks the name service, so
//! that a server that has moved is found. The last addresses of a name are used only while it gives none.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use crate::ids::Millis;

/// How long a connection waits for a lookup although it has addresses to fall back on, in ms.
const LOOKUP_TIMEOUT_MS: Millis = 100;
/// The interval between two lookups of all members, in ms. A server connects to some members only after an election,
/// and must know their addresses by then.
const REFRESH_MS: Millis = 10_000;

/// The addresses `A` that a connection or a port gets for a name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resolved<A> {
    /// The name service has just returned them.
    Current(A),
    /// They are from the last lookup that succeeded.
    Remembered(A),
    /// There are none, for this reason.
    Unknown(String),
}

/// The addresses that a lookup has found, or why it has found none. A denial is no evidence that a machine is gone:
/// with some settings of the system's resolver, an outage looks the same.
pub type Lookup<A> = Result<A, String>;

/// What the driver must do next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NameAction<A, W> {
    /// Look this name up, and pass the result to [`Names::on_lookup`] however long that takes.
    LookUp(String),
    /// Continue with this waiter.
    Answer(W, Resolved<A>),
}

#[derive(Debug)]
struct Name<A, W> {
    last: Option<A>,
    /// When the lookup that is running began.
    asked_at: Option<Millis>,
    waiters: Vec<W>,
}

impl<A, W> Name<A, W> {
    /// Returns when the waiters stop waiting for the lookup.
    fn deadline(&self) -> Option<Millis> {
        self.asked_at.filter(|_| self.last.is_some() && !self.waiters.is_empty()).map(|at| at + LOOKUP_TIMEOUT_MS)
    }
}

/// The host names that a process uses, with their addresses `A` and the waiters `W` for their lookups.
#[derive(Debug)]
pub struct Names<A, W> {
    names: BTreeMap<String, Name<A, W>>,
    actions: VecDeque<NameAction<A, W>>,
    refresh_at: Millis,
}

impl<A, W> Default for Names<A, W> {
    fn default() -> Self {
        Self { names: BTreeMap::new(), actions: VecDeque::new(), refresh_at: Millis::MIN }
    }
}

impl<A: Clone, W> Names<A, W> {
    /// Asks for the addresses of `host`. [`Names::poll`] answers `waiter` exactly once.
    pub fn resolve(&mut self, now: Millis, host: &str, waiter: W) {
        self.look_up(now, host).waiters.push(waiter);
    }

    /// Takes the result of a [`NameAction::LookUp`].
    pub fn on_lookup(&mut self, host: &str, lookup: Lookup<A>) {
        let Some(name) = self.names.get_mut(host) else { return };
        name.asked_at = None;
        let resolved = match lookup {
            Ok(found) => Resolved::Current(name.last.insert(found).clone()),
            Err(why) => name.last.clone().map_or(Resolved::Unknown(why), Resolved::Remembered),
        };
        self.actions.extend(name.waiters.drain(..).map(|waiter| NameAction::Answer(waiter, resolved.clone())));
    }

    /// Makes the next [`Names::refresh`] due at once.
    pub const fn on_new_members(&mut self, now: Millis) {
        self.refresh_at = now;
    }

    /// If that is due, looks up the hosts of the members, and forgets all other names.
    pub fn refresh<'a>(&mut self, now: Millis, members: impl Iterator<Item = &'a str>) {
        if now >= self.refresh_at {
            self.refresh_at = now + REFRESH_MS;
            members.for_each(|host| _ = self.look_up(now, host));
            self.names.retain(|_, name| name.asked_at.is_some());
        }
    }

    /// Returns the next thing to do, if there is any.
    pub fn poll(&mut self, now: Millis) -> Option<NameAction<A, W>> {
        self.actions.pop_front().or_else(|| {
            let name = self.names.values_mut().find(|name| name.deadline().is_some_and(|at| at <= now))?;
            Some(NameAction::Answer(name.waiters.remove(0), Resolved::Remembered(name.last.clone()?)))
        })
    }

    /// Returns when the driver must call [`Names::refresh`] and [`Names::poll`] again.
    #[must_use]
    pub fn next_deadline(&self) -> Millis {
        self.names.values().filter_map(Name::deadline).fold(self.refresh_at, Millis::min)
    }

    /// Returns the addresses that the last successful lookup of `host` found.
    #[must_use]
    pub fn last(&self, host: &str) -> Option<&A> {
        self.names.get(host)?.last.as_ref()
    }

    /// Starts a lookup unless one is running, so that a name service that hangs costs one thread for each name.
    fn look_up(&mut self, now: Millis, host: &str) -> &mut Name<A, W> {
        let name = self.names.entry(host.into()).or_insert(Name { last: None, asked_at: None, waiters: Vec::new() });
        if name.asked_at.is_none() {
            name.asked_at = Some(now);
            self.actions.push_back(NameAction::LookUp(host.into()));
        }
        name
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Connect,
        Succeed,
        Fail,
        Wait(Millis),
    }

    /// Plays the steps for the one member `zk`, whose address is another in each successful lookup.
    fn check(steps: &[Step]) {
        let mut names = Names::<usize, usize>::default();
        let (mut now, mut newest, mut asked_at, mut idle_since, mut waiting) = (0, None, None, 0, vec![]);
        for (i, step) in steps.iter().enumerate() {
            let mut due = None;
            match *step {
                Step::Connect => {
                    names.resolve(now, "zk", i);
                    waiting.push(i);
                }
                Step::Wait(ms) => now += ms,
                _ if asked_at.take().is_none() => return,
                Step::Succeed => {
                    names.on_lookup("zk", Ok(i));
                    (newest, due) = (Some(i), Some(Resolved::Current(i)));
                }
                Step::Fail => {
                    names.on_lookup("zk", Err("down".into()));
                    due = Some(newest.map_or(Resolved::Unknown("down".into()), Resolved::Remembered));
                }
            }
            idle_since = if due.is_some() { now } else { idle_since };
            if asked_at.is_some_and(|at| now - at >= LOOKUP_TIMEOUT_MS) {
                due = newest.map(Resolved::Remembered);
            }
            names.refresh(now, ["zk"].into_iter());
            let mut answers = vec![];
            while let Some(action) = names.poll(now) {
                match action {
                    NameAction::LookUp(_) => assert_eq!(asked_at.replace(now), None, "two lookups: {steps:?}"),
                    NameAction::Answer(waiter, resolved) => answers.push((waiter, resolved)),
                }
            }
            let wanted: Vec<_> =
                due.map(|due| waiting.drain(..).map(|w| (w, due.clone())).collect()).unwrap_or_default();
            assert_eq!(answers, wanted, "{steps:?}");
            assert!(
                asked_at.is_some() || (waiting.is_empty() && now - idle_since < REFRESH_MS),
                "no lookup: {steps:?}"
            );
            let timeout = asked_at.filter(|_| newest.is_some() && !waiting.is_empty()).map(|at| at + LOOKUP_TIMEOUT_MS);
            assert!((now + 1..=timeout.unwrap_or(now + REFRESH_MS)).contains(&names.next_deadline()), "{steps:?}");
        }
    }

    #[test]
    fn every_connection_gets_the_newest_address_without_waiting_for_a_slow_lookup() {
        let all = [Step::Connect, Step::Succeed, Step::Fail, Step::Wait(LOOKUP_TIMEOUT_MS / 2), Step::Wait(REFRESH_MS)];
        for number in 0..all.len().pow(7) {
            let steps: Vec<_> = (0..7).map(|digit| all[number / all.len().pow(digit) % all.len()]).collect();
            check(&steps);
        }
    }

    #[test]
    fn only_members_are_remembered() {
        let mut names = Names::<u8, ()>::default();
        names.resolve(0, "visitor", ());
        names.refresh(0, ["old", "kept"].into_iter());
        ["visitor", "old", "kept"].into_iter().for_each(|host| names.on_lookup(host, Ok(1)));
        while names.poll(0).is_some() {}
        names.on_new_members(1);
        names.refresh(1, ["kept", "new"].into_iter());
        assert_eq!(["visitor", "old", "kept"].map(|host| names.last(host)), [None, None, Some(&1)]);
        let lookups = ["kept", "new"].map(|host| Some(NameAction::LookUp(host.into())));
        assert_eq!([names.poll(1), names.poll(1)], lookups);
    }
}
