//! The state that outlives every role.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::{MemberKind, PeerConfig};
use crate::disk::{Disk, UnloggedMembers};
use crate::event::Outbox;
use crate::hash::indexed;
use crate::ids::{Now, Sid, Zxid};
use crate::peer::membership::Log;
use crate::peer::memory::MemoryWarning;
use crate::peer::snapshot::SnapshotJob;
use crate::quorum::Verifier;
use crate::tree::DataTree;
use crate::zab::history::History;
use crate::zab::{Ctx, Effects};

/// This server's copy of the data, in memory and on disk, and the settings by which every role works on it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Replica {
    pub(super) cfg: PeerConfig,
    pub(super) verifier: Verifier,
    pub(super) disk: Disk,
    #[serde(deserialize_with = "indexed")]
    pub(super) tree: DataTree,
    pub(super) history: History,
    pub(super) effects: Effects,
    pub(super) snapshot: Option<SnapshotJob>,
    pub(super) is_snapshot_wanted: bool,
    pub(super) digest_mismatches: u64,
    /// Tree digests are not compared up to this zxid, because a fuzzy snapshot from another implementation may already
    /// contain the effects of later transactions (docs/protocol/storage.md 4).
    pub(super) fuzzy_until: Zxid,
    /// Whether the log has digests that were not compared, and that no snapshot is planned to cover yet.
    #[serde(default)]
    pub(super) has_unchecked_digests: bool,
    pub(super) memory_warning: MemoryWarning,
    /// A lower bound on the longest request in the log, in bytes, while recovery reads it.
    pub(super) longest_request: usize,
}

impl Replica {
    pub(super) fn new(cfg: PeerConfig) -> Self {
        Self {
            verifier: cfg.ensemble.as_ref().map_or_else(|| Verifier::alone(cfg.sid), |e| Verifier::new(e, cfg.mutants)),
            disk: Disk::new(&cfg),
            tree: DataTree::new(cfg.seed, cfg.features.ttl_forms()).within(&cfg.limits).planted(cfg.mutants),
            history: History::new(cfg.limits.window_count, cfg.limits.window_bytes),
            effects: Effects::default(),
            snapshot: None,
            is_snapshot_wanted: false,
            digest_mismatches: 0,
            fuzzy_until: Zxid::ZERO,
            has_unchecked_digests: false,
            memory_warning: MemoryWarning::None,
            longest_request: 0,
            cfg,
        }
    }

    /// Lends this state to a role or to the clients for one input.
    pub(super) fn ctx<'a>(&'a mut self, now: Now, out: &'a mut Outbox) -> Ctx<'a> {
        let Self { cfg, verifier, disk, tree, history, effects, .. } = self;
        Ctx { now, cfg, verifier, disk, tree, history, out, effects }
    }

    pub(super) fn log(&self) -> Log<'_> {
        Log { history: &self.history, stored: self.disk.unlogged_members().proposed }
    }

    pub(super) fn is_observer(&self) -> bool {
        member_kind(&self.cfg, &self.verifier) == MemberKind::Observer
    }

    /// Returns the server whose history this one waits for after `quorate members resolve`.
    pub(super) fn awaited_server(&self) -> Option<Sid> {
        self.disk.awaited_history().map(|(server, _)| server)
    }

    /// Stores the active configuration of a server with `--join`, and keeps the proposed one.
    pub(super) fn store_active_members(&mut self, text: Bytes, out: &mut Outbox) {
        let (active, identity) = (Some(text), self.history.provenance().identity);
        self.disk.write_unlogged_members(UnloggedMembers { active, identity, ..self.disk.unlogged_members() }, out);
    }
}

/// Returns whether this server acts as a participant or an observer. A server that is not in the configuration
/// follows without a vote.
pub(super) fn member_kind(cfg: &PeerConfig, verifier: &Verifier) -> MemberKind {
    if verifier.is_voter(cfg.sid) {
        // This includes servers that vote only in a proposed configuration, because no leader can be established
        // without a quorum of that configuration.
        return MemberKind::Participant;
    }
    let listed = cfg.ensemble.as_ref().and_then(|e| e.member(cfg.sid)).map(|m| m.kind);
    listed.unwrap_or(if cfg.features.reconfig { MemberKind::Participant } else { cfg.kind })
}
