//! A server's role, and the questions that depend on nothing else.

use alloc::boxed::Box;

use serde::{Deserialize, Serialize};

use crate::config::MemberKind;
use crate::event::Role;
use crate::ids::{Epoch, Millis};
use crate::peer::leading::LeaderState;
use crate::zab::leader::{Leader, Mode};
use crate::zab::learner::Learner;

/// The server's current role, with the data specific to that role.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum State {
    /// The server is recovering its state from disk.
    Recovering,
    /// The server is between roles. Pending writes must finish before the next election, so that its vote matches what
    /// is on disk.
    Settling,
    Looking {
        since: Millis,
        read_only: bool,
    },
    /// The server leads an ensemble, or is standalone.
    Leading(Box<LeaderState>),
    Following(Box<Learner>),
    Stopped,
}

impl State {
    pub(super) fn role(&self) -> Role {
        match self {
            Self::Recovering | Self::Stopped => Role::Recovering,
            Self::Looking { read_only: true, .. } => Role::ReadOnly,
            Self::Settling | Self::Looking { .. } => Role::Looking,
            Self::Leading(leader) if leader.zab.mode == Mode::Standalone => Role::Standalone,
            Self::Leading(_) => Role::Leading,
            Self::Following(learner) if learner.kind() == MemberKind::Observer => Role::Observing,
            Self::Following(_) => Role::Following,
        }
    }

    pub(super) fn epoch(&self) -> Epoch {
        match self {
            Self::Leading(leader) => leader.zab.epoch,
            Self::Following(learner) => learner.epoch,
            _ => 0,
        }
    }

    pub(super) fn serving(&self) -> bool {
        match self {
            Self::Leading(leader) => leader.zab.established(),
            Self::Following(learner) => learner.is_up(),
            Self::Looking { read_only, .. } => *read_only,
            _ => false,
        }
    }

    /// Returns the epoch that the leader was in before its election, if that leader logs session moves.
    pub(super) fn leader_logs_moves_since(&self) -> Option<Epoch> {
        match self {
            Self::Leading(leader) => leader.zab.logs_moves_since,
            Self::Following(learner) => learner.leader_logs_moves_since(),
            _ => None,
        }
    }

    /// Returns whether the leader logs a move record for a session that it refuses.
    pub(super) fn leader_logs_refusals(&self) -> bool {
        match self {
            Self::Leading(leader) => leader.zab.logs_refusals,
            Self::Following(learner) => learner.leader_logs_refusals(),
            _ => false,
        }
    }

    pub(super) const fn is_recovering(&self) -> bool {
        matches!(self, Self::Recovering)
    }
    pub(super) const fn is_settling(&self) -> bool {
        matches!(self, Self::Settling)
    }
    pub(super) const fn is_looking(&self) -> bool {
        matches!(self, Self::Looking { .. })
    }
    pub(super) const fn is_stopped(&self) -> bool {
        matches!(self, Self::Stopped)
    }

    pub(super) fn leader(&self) -> Option<&LeaderState> {
        if let Self::Leading(leader) = self { Some(leader) } else { None }
    }
    pub(super) fn leader_mut(&mut self) -> Option<&mut LeaderState> {
        if let Self::Leading(leader) = self { Some(leader) } else { None }
    }
    /// Returns the leader, unless the server is standalone.
    pub(super) fn elected_leader(&self) -> Option<&Leader> {
        self.leader().map(|leader| &leader.zab).filter(|zab| zab.mode == Mode::Ensemble)
    }
    pub(super) fn learner(&self) -> Option<&Learner> {
        if let Self::Following(learner) = self { Some(learner) } else { None }
    }

    /// Returns the `Leader` that syncs learners from this server, if it is an elected leader or an observer master.
    pub(super) fn sync_source(&self) -> Option<&Leader> {
        self.elected_leader().or_else(|| self.learner()?.observers())
    }
    pub(super) fn sync_source_mut(&mut self) -> Option<&mut Leader> {
        match self {
            Self::Leading(leader) if leader.zab.mode == Mode::Ensemble => Some(&mut leader.zab),
            Self::Following(learner) => learner.observers_mut(),
            _ => None,
        }
    }
}
