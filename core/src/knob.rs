//! Knobs: choices that the protocol allows, but that a server would rather not make.
//!
//! Most rules are guarded twice, so a broken second guard does no harm while the first one works. A knob weakens the
//! first guard. No configuration key turns one on: they are for tests. A server reports each use with
//! [`Event::KnobUsed`](crate::Event::KnobUsed).

use serde::{Deserialize, Serialize};

macro_rules! knobs {
    ($($(#[$doc:meta])* $variant:ident $name:literal,)*) => {
        /// A legal but poor choice that a server can be told to make.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum Knob {
            $($(#[$doc])* $variant,)*
        }

        impl Knob {
            /// Every knob.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the name used in scenario files and reports.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

knobs! {
    /// In some election rounds, votes are not ordered by their histories, so discovery must refuse a stale leader.
    ArbitraryVoteOrder "arbitrary-vote-order",
    /// An election ends with the first quorum, without waiting for a better vote.
    NoFinalizeWait "no-finalize-wait",
    /// The leader sometimes sends a snapshot where DIFF or TRUNC would do.
    NeedlessSnap "needless-snap",
    /// The leader of an odd epoch steps down early, with proposals in flight.
    EarlyStepDown "early-step-down",
    /// A learner logs a long synchronisation in batches of about 512 bytes, each in two writes.
    TinySyncBatches "tiny-sync-batches",
    /// A server forwards writes that it could refuse itself, so the leader must refuse them.
    NoLocalChecks "no-local-checks",
    /// The fixed sizes of the buffers and queues for clients are very small.
    TinyClientBuffers "tiny-client-buffers",
    /// The fixed sizes of the buffers and caches for the disk are very small.
    TinyDiskBuffers "tiny-disk-buffers",
    /// A leader treats a link with more than 32 queued bytes as busy, and keeps little for a learner that lags.
    TinyLearnerQueues "tiny-learner-queues",
    /// The account for memory has 3 KiB, and a list of children is sent in pieces from 64 bytes on.
    TinyMemory "tiny-memory",
}

/// A set of knobs, which is empty by default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Knobs(u32);

impl Knobs {
    /// Returns whether the set contains `knob`.
    #[must_use]
    pub const fn has(self, knob: Knob) -> bool {
        self.0 & (1 << knob as u32) != 0
    }
}

impl FromIterator<Knob> for Knobs {
    fn from_iter<I: IntoIterator<Item = Knob>>(knobs: I) -> Self {
        Self(knobs.into_iter().fold(0, |set, knob| set | 1 << knob as u32))
    }
}
