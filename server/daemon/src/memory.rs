//! The shares of the memory limit that responses of the admin port and the four-letter words may take (docs/limits.md).

mod account;

use quorate_config::ServerConfig;

pub use self::account::{Account, Budget, Reservation};

/// The memory limit that is assumed if the real one is unknown, in bytes.
const ASSUMED_LIMIT: u64 = 2 << 30;

/// Returns the memory limit with which the server has started, divided by `divisor`, in bytes.
#[must_use]
pub fn share(config: &ServerConfig, divisor: u64) -> usize {
    share_of(config.peer.limits.memory.process_bytes, divisor)
}

fn share_of(limit: u64, divisor: u64) -> usize {
    usize::try_from(if limit == 0 { ASSUMED_LIMIT } else { limit } / divisor).unwrap_or(usize::MAX)
}
