//! Sessions: id generation, expiry, ownership, and the activity reports that learners send to the leader
//! (docs/protocol/client.md 2.2 to 2.4).

mod expiry;
mod ids;
pub(crate) mod passwords;
mod pause;
mod touches;
mod tracker;

pub(crate) use expiry::ExpiryQueue;
pub(crate) use ids::SessionIdGenerator;
pub use passwords::PasswordStage;
pub(crate) use passwords::Passwords;
pub(crate) use pause::PauseDetector;
pub(crate) use touches::TouchTable;
pub(crate) use tracker::SessionStatus;
pub use tracker::{ExpiredSession, Origin, SessionTracker};

use crate::ids::{Millis, Now};
use crate::mutant::{Mutants, plant};

/// Returns the time used for session expiry. It comes from the monotonic clock, so changes to the wall clock do not
/// affect it (ZOOKEEPER-1366).
#[must_use]
pub fn clock(now: Now, mutants: Mutants) -> Millis {
    plant!(mutants, SessionsExpireByWallClock => return now.wall_ms);
    now.mono_ms
}
