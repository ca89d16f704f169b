//! Counts how often runs trigger each rule of the protocol monitor, each knob, each exception and each case.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::RefUnwindSafe;

use super::case::Case;

macro_rules! exceptions {
    ($($variant:ident $name:literal $reason:literal,)*) => {
        /// A circumstance in which a check accepts what it would otherwise report (docs/guarantees.md, "Exceptions").
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum Exception {
            $(#[doc = $reason] $variant,)*
        }

        impl Exception {
            /// Every exception.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the name used in reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Returns why the exception is made.
            #[must_use]
            pub const fn reason(self) -> &'static str {
                match self { $(Self::$variant => $reason,)* }
            }
        }
    };
}

exceptions! {
    CorruptDisk "corrupt-disk" "A server cannot keep what a fault has destroyed on its disk.",
    FailedDisk "failed-disk" "A server cannot continue when its disk reports an error.",
    InterruptedSync "interrupted-sync" "A learner has no complete history until its sync ends.",
    ObserverWithoutLog "observer-without-log" "An observer that keeps no log has no durable copy.",
    ZooKeeperServer "zookeeper-server" "ZooKeeper lacks the extensions of the protocol that the promise needs.",
    CorruptVotes "corrupt-messages" "Changed bytes can state anything in a handshake, or between servers without checksums.",
    ElectionRace "election-race" "An election can end with outdated votes, which discovery then rejects.",
    UnseenOrder "unseen-order" "The actions of one input do not always show in which order its steps ran.",
    LateLogin "late-login" "A server that does not require logins takes a silent peer for one that has none.",
    ClockRate "clock-rate" "A server measures time with its own clock, which may drift or stand still.",
    SlowProcess "slow-process" "A process that is paused or slow notices a timeout late.",
    UnsettledSession "unsettled-session" "A request of a moving or closing session can take effect without a reply.",
    UntrustedQuorum "untrusted-quorum" "Servers that cannot trust their disks wait, rather than risk committed writes.",
    PlannedElection "planned-election" "A reconfiguration, the last zxid of an epoch or a knob may cause an election.",
    SlowRecovery "slow-recovery" "No fixed deadline fits a slow disk or a slow link.",
    LockSafety "lock-safety" "A server that is cut off for half of a session's timeout must close its connection.",
    DivergedTwin "diverged-twin" "A run and its twin diverge, so either may be unlucky once.",
    BlankServer "blank-server" "Servers without data start a new ensemble, or join the one to which their names lead.",
    NoMajority "no-majority" "A whole volume that is set back looks intact while no holder of the newer writes answers.",
}

/// Counts the exceptions that checks make. A count is not part of a check's state, so it is not hashed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exceptions([Cell<u64>; Exception::ALL.len()]);

/// `Checks` has this trait, and a panic cannot leave a counter half changed.
impl RefUnwindSafe for Exceptions {}

impl Exceptions {
    /// Returns whether `exception` `applies`, and counts it if so. Ask only when the check would fail without it.
    pub(crate) fn allow(&self, exception: Exception, applies: bool) -> bool {
        let count = &self.0[exception as usize];
        count.set(count.get() + u64::from(applies));
        applies
    }

    /// Adds the counts of `other`. Returns the first exception that it has made.
    pub(crate) fn add(&self, other: &Self) -> Option<Exception> {
        self.0.iter().zip(&other.0).for_each(|(sum, more)| sum.set(sum.get() + more.get()));
        Exception::ALL.iter().copied().find(|exception| other.0[*exception as usize].get() > 0)
    }

    /// Adds the counts to `triggers`.
    pub(crate) fn count(&self, triggers: &mut Triggers) {
        for (exception, count) in Exception::ALL.iter().zip(&self.0) {
            triggers.add(TriggerKind::Exception, exception.name(), count.get());
        }
    }
}

/// What a count is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum TriggerKind {
    /// A step to which a rule of the protocol monitor applies.
    Rule,
    /// A poor choice that a server made because of a knob.
    Knob,
    /// An exception that kept a check from failing.
    Exception,
    /// A situation that scenario files can ask for, and that no rule singles out.
    Case,
}

/// The counts of one or more runs. What was never triggered is absent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Triggers(BTreeMap<(TriggerKind, &'static str), u64>);

impl Triggers {
    /// Adds `count` to the count of `name`.
    pub fn add(&mut self, kind: TriggerKind, name: &'static str, count: u64) {
        if count > 0 {
            *self.0.entry((kind, name)).or_default() += count;
        }
    }

    pub(crate) fn reach(&mut self, case: Case) {
        self.add(TriggerKind::Case, case.name(), 1);
    }

    #[inline]
    pub(crate) fn reach_if(&mut self, case: Case, applies: bool) {
        if applies {
            self.reach(case);
        }
    }

    /// Adds all counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        other.iter().for_each(|(kind, name, count)| self.add(kind, name, count));
    }

    /// Returns the count of `name`.
    #[must_use]
    pub fn count(&self, kind: TriggerKind, name: &'static str) -> u64 {
        self.0.get(&(kind, name)).copied().unwrap_or(0)
    }

    /// Returns the counts, sorted by kind and name.
    pub fn iter(&self) -> impl Iterator<Item = (TriggerKind, &'static str, u64)> + '_ {
        self.0.iter().map(|((kind, name), count)| (*kind, *name, *count))
    }
}
