//! Finds a time before which every acknowledged write is known to be on this server.
//!
//! The time is read first, and then the server performs a `sync`. Only a stream's first confirmation is waited for.
//! Later ones run while the stream reads the log.

use std::time::{Duration, Instant};

use quorate_core::ids::Millis;
use quorate_core::peer::OwnSyncs;

use super::End;
use crate::host::AdminAction;

/// How long a `sync` may take. Clients give up on a stream that is silent for twice as long.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The confirmations of one stream.
#[derive(Default)]
pub(super) struct Confirmation {
    confirmed: Option<Millis>,
    pending: Option<PendingSync>,
}

struct PendingSync {
    number: u64,
    /// The server's time before the sync started.
    time: Millis,
    deadline: Instant,
}

impl Confirmation {
    /// Returns what the server must do after the next query.
    pub(super) const fn action(&self) -> AdminAction {
        if self.pending.is_none() { AdminAction::Sync } else { AdminAction::Nothing }
    }

    /// Takes the result of that query, which was sent at `asked_at`. Returns the newest confirmed time.
    pub(super) fn update(&mut self, asked_at: Instant, time: Millis, syncs: OwnSyncs) -> Result<Option<Millis>, End> {
        match &self.pending {
            None => {
                self.pending =
                    Some(PendingSync { number: syncs.started + 1, time, deadline: Instant::now() + TIMEOUT });
            }
            Some(sync) if syncs.completed >= sync.number => (self.confirmed, self.pending) = (Some(sync.time), None),
            Some(sync) if asked_at >= sync.deadline => {
                let why = "the leader and its quorum have not confirmed that this server is up to date";
                return Err(End::Interrupted(why.to_owned()));
            }
            Some(_) => {}
        }
        Ok(self.confirmed)
    }
}
