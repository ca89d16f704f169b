//! The cases of reconfiguration.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::event::{Event, Role};

use super::{Cases, Scene};
use crate::check::case::Case;
use crate::spec::quorum::Quorum;

/// What reconfigurations have done so far.
#[derive(Debug, Default)]
pub(super) struct Members {
    /// The version and text of the newest configuration that a reconfiguration has activated.
    active: Option<(i64, Bytes)>,
    has_proposal: bool,
    /// The servers that have become voters.
    pub(super) added: BTreeSet<usize>,
}

impl Members {
    /// Returns whether a reconfiguration has left server `n` out.
    pub(super) fn lacks(&self, n: usize) -> bool {
        let is_listed = |text: &Bytes| String::from_utf8_lossy(text).contains(&format!("server.{}=", n + 1));
        self.active.as_ref().is_some_and(|(_, text)| !is_listed(text))
    }

    fn version(&self) -> i64 {
        self.active.as_ref().map_or(0, |(version, _)| *version)
    }
}

impl Cases {
    pub(super) fn on_members_event(&mut self, scene: &Scene<'_>, n: usize, event: &Event) {
        let (server, members, counts) = (&self.servers[n], &mut self.members, &mut self.counts);
        match event {
            Event::MembersProposed(_) => members.has_proposal = true,
            Event::MembersInherited(Some(_)) => {
                counts.reach_if(Case::InheritedWithSnapshot, server.term.receives_snapshot)
            }
            Event::MembersInForce { version, text } => {
                let is_added = members.added.contains(&n) && *version == members.version();
                counts.reach_if(Case::ConfigFromVote, is_added && server.is(Role::Looking));
                // The version of a reconfiguration is its zxid. The first configuration has the start of an epoch.
                if members.has_proposal && *version > members.version() && *version as u32 > 0 {
                    members.active = Some((*version, text.clone()));
                    self.on_activation(scene, n, &Quorum::of_members(&String::from_utf8_lossy(text)));
                }
            }
            _ => {}
        }
    }

    /// Server `n` is the first to activate a configuration with these voters.
    fn on_activation(&mut self, scene: &Scene<'_>, n: usize, voters: &Quorum) {
        let (leads, counts) = (self.servers[n].is(Role::Leading), &mut self.counts);
        counts.reach_if(Case::Reconfigured, leads);
        counts.reach_if(Case::LeaderRemoved, leads && voters.group_and_weight(n).is_none());
        counts.reach_if(Case::ReconfigInElection, self.servers.iter().any(|server| server.is(Role::Looking)));
        for (other, server) in self.servers.iter().enumerate() {
            if voters.group_and_weight(other).is_some() && scene.voters.group_and_weight(other).is_none() {
                counts.reach_if(Case::ReconfigInSync, server.is_syncing() && server.term.has_begun_sync);
                self.members.added.insert(other);
            }
        }
    }
}
