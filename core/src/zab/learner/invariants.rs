//! The self-check of a follower or an observer.

use crate::config::PeerConfig;
use crate::disk::Disk;
use crate::event::Health;
use crate::ids::Millis;
use crate::invariant::{Checked, invariant};
use crate::quorum::Verifier;
use crate::zab::history::History;
use crate::zab::learner::{CONNECT_TRIES, Learner, PersistStep, Stage};

impl Learner {
    pub(crate) fn check_invariants(
        &self,
        cfg: &PeerConfig,
        verifier: &Verifier,
        disk: &Disk,
        history: &History,
    ) -> Checked {
        self.check_connection(cfg, disk)?;
        self.check_stage(disk, history)?;
        invariant!(
            self.is_synced() || (self.asked.is_empty() && self.replace_at.is_none()),
            "only a synced learner revalidates sessions or plans to replace its tree"
        );
        invariant!(self.asked.values().all(|pending| *pending > 0), "an answered revalidation is forgotten");
        if let Some(relay) = &self.relay {
            invariant!(self.is_up() && !self.is_observer(), "only a follower that serves is an observer master");
            relay.check_invariants(&self.asked)?;
        }
        self.observers().map_or(Ok(()), |zab| zab.check_invariants(cfg, verifier, disk, history))
    }

    fn check_connection(&self, cfg: &PeerConfig, disk: &Disk) -> Checked {
        let waits_to_retry = matches!(self.stage, Stage::Connecting { retry_at: Some(_) });
        invariant!(self.conn.is_none() == waits_to_retry, "a learner has a connection, or a time to retry");
        invariant!(
            (1..=CONNECT_TRIES + self.extra_tries()).contains(&self.tries),
            "the attempts to connect are limited"
        );
        let is_syncing = !matches!(self.stage, Stage::Connecting { .. } | Stage::LeaderInfo | Stage::Up);
        invariant!(
            (self.beat_at < Millis::MAX) == (is_syncing && self.leader_pings()),
            "heartbeats run from LEADERINFO until UPTODATE, if the leader expects them"
        );
        let Some(conn) = &self.conn else { return Ok(()) };
        let waits = disk.is_busy() || disk.snapshot_holds_writes();
        invariant!(!conn.paused || waits, "a learner stops reading only to wait for its disk");
        let chunk = cfg.limits.snap_chunk_bytes;
        let has_backlog = (self.blocked() && conn.inbuf.len() > 2 * chunk)
            || (matches!(self.stage, Stage::Snapshot(..)) && disk.incoming_backlog() > 4 * chunk);
        invariant!(conn.paused || !has_backlog, "a learner stops reading while too much input waits for its disk");
        Ok(())
    }

    fn check_stage(&self, disk: &Disk, history: &History) -> Checked {
        let last = history.last();
        let stage_fits = match self.stage {
            Stage::Connecting { .. } | Stage::LeaderInfo => true,
            Stage::Accepting => disk.accepted_epoch() < self.epoch && disk.is_busy(),
            Stage::Start => disk.accepted_epoch() <= self.epoch,
            Stage::Truncating(_) | Stage::Persisting(PersistStep::Intent) => disk.is_busy(),
            Stage::Snapshot(..) | Stage::Persisting(PersistStep::Install) => self.has_snapshot_to_install(),
            Stage::History => !self.batches.is_last() && self.sync_committed <= last,
            Stage::Persisting(PersistStep::Log(end)) => {
                !self.has_snapshot_to_install() && end == last && end == disk.last_logged() && disk.durable() < end
            }
            Stage::Persisting(PersistStep::Epoch) => {
                !self.has_snapshot_to_install() && self.batches.is_last() && disk.durable() >= last && disk.is_busy()
            }
            Stage::Acked | Stage::Up => return self.check_broadcast(disk, history),
        };
        invariant!(stage_fits, "the learner's stage matches the state of its disk");
        Ok(())
    }

    fn check_broadcast(&self, disk: &Disk, history: &History) -> Checked {
        invariant!(
            disk.accepted_epoch() == self.epoch && disk.current_epoch() == self.epoch,
            "a learner that has acknowledged NEWLEADER has both epochs on disk"
        );
        invariant!(
            disk.health() == Health::Intact && !self.has_snapshot_to_install() && !self.batches.is_doubtful(),
            "a learner that has acknowledged NEWLEADER has a complete history on disk"
        );
        invariant!(self.keeps_no_log() || disk.last_logged() == history.last(), "a learner logs every transaction");
        invariant!(self.is_observer() || self.acked == disk.durable(), "a follower has acknowledged what is durable");
        invariant!(
            !self.is_synced() || history.committed() >= self.sync_committed,
            "UPTODATE commits what the sync declared committed"
        );
        Ok(())
    }
}
