//! Simulates the dynamic configuration files that a server reads at its next start.

use bytes::Bytes;
use quorate_core::config::{Configuration, Ensemble, Member, MemberKind};
use quorate_core::event::Event;
use quorate_core::ids::{Sid, Zxid};

use crate::world::World;

impl World<'_> {
    /// Writes the active configuration, as the real server does. The write sometimes fails, so the next start begins
    /// with an older configuration and must correct it from the log. The manual rules that out for a list that shares
    /// no server with the file, because the data would then look like a copy (docs/membership.md).
    pub(super) fn write_members(&mut self, n: usize, text: &Bytes) {
        let (node, Some(next)) = (&mut self.nodes[n], Configuration::read(text.clone())) else { return };
        let sid = Sid(node.identity as i64 + 1);
        let outdated = node.members.clone().filter(|old| !old.shares_a_member_with(&next));
        if next.member(sid).is_some() {
            if node.crash_stream.permille(700) || outdated.is_some() {
                node.members = Some(next);
            }
        } else if let Some(former) = outdated.as_ref().and_then(|old| old.member(sid)) {
            // A removed server starts with its former line as an observer.
            let mut members = next.members.clone();
            members.push(Member { kind: MemberKind::Observer, group: None, weight: 1, ..former.clone() });
            members.sort_by_key(|member| member.sid);
            node.members = Some(Configuration::new(Ensemble { members, version: 0 }));
        }
    }

    /// Maintains the proposed configuration file as ZooKeeper would, making it durable before its transaction. This
    /// models a restart of Quorate on ZooKeeper's files.
    pub(super) fn write_proposed(&mut self, n: usize, event: &Event) {
        let node = &mut self.nodes[n];
        let settled = match event {
            Event::MembersProposed(text) => return node.proposed = Configuration::read(text.clone()),
            Event::MembersInherited(text) => return node.keeps_proposed = text.is_some(),
            Event::MembersInForce { version, .. } => *version,
            Event::Established { epoch, .. } | Event::UpToDate { epoch, .. } if !node.keeps_proposed => {
                Zxid::new(*epoch, 0).0
            }
            _ => return,
        };
        node.proposed.take_if(|proposed| proposed.version <= settled);
    }
}
