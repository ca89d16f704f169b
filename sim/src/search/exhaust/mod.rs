//! A model checker that explores every order of events in a small ensemble. It complements the randomised simulator.
//!
//! The search starts with three real Peers, an established leader and one session, and allows a bounded number of
//! writes, crashes and broken connections. Each of these is a [`Choice`], as is each restart, fsync and delivery
//! between leader and learner. A crash keeps either all or none of the unsynced data. [`State::choices`] lists the
//! possible choices, [`State::take`] makes one, and the simulator's checks observe the result. `search` tries all
//! choices and visits each state once. A list of choices can begin with [`Choice::Plan`] for one reconfiguration.
//!
//! To keep the state space small, the following are not choices:
//! - Election messages arrive immediately, because safety never depends on them.
//! - Connections open immediately, and disk operations other than fsync complete immediately.
//! - Time stands still while anything is in flight, unless the search spends one of its `lapses`.
//! - A crash loses the server's messages in flight. Their arrival before the crash is explored as a different order.
//!
//! A Peer is `Clone`, so the state is copied before each choice. States are distinguished by their `Debug` output,
//! which includes every field (`core/tests/tidy.rs`).

mod change;
mod choice;
mod client;
mod file;
mod machine;
mod memo;
mod search;
mod state;

pub use change::MembershipChange;
pub use choice::Choice;
pub use file::{Choices, Replayed, SCHEMA};
pub use search::{Counterexample, Progress, Root, VisitedStates, roots, search, shorten};
pub use state::State;

use serde::{Deserialize, Serialize};

/// The limits of an exhaustive search.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bounds {
    /// The number of servers, all of which are voters.
    pub servers: u32,
    /// The maximum number of client writes.
    pub writes: u32,
    /// The maximum number of power losses.
    pub crashes: u32,
    /// The maximum number of connections between leader and learner that break while both are running.
    pub cuts: u32,
    /// The maximum number of times that time advances while a message or fsync is pending.
    pub lapses: u32,
}

impl Bounds {
    /// Validates the bounds.
    ///
    /// # Errors
    /// Returns a message that names the invalid field.
    pub fn check(&self) -> Result<(), String> {
        if !(1..=9).contains(&self.servers) {
            return Err(format!("servers: must be between 1 and 9, but is {}", self.servers));
        }
        Ok(())
    }
}
