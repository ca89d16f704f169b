//! The members' files beside a server's configuration, which its next start reads.

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::config::{Configuration, Ensemble};
use quorate_core::event::Event;
use quorate_core::ids::{Sid, Zxid};

use crate::world::World;

fn read(text: &Bytes) -> Option<Arc<Configuration>> {
    Some(Configuration::in_words(Ensemble::read(std::str::from_utf8(text).ok()?)?, text.clone()))
}

impl World<'_> {
    /// The adapter writes the members in force. Now and then it cannot, and the next start begins with an older list: the log knows better.
    pub(super) fn write_members(&mut self, n: usize, text: &Bytes) {
        let node = &mut self.nodes[n];
        let own = read(text).filter(|members| members.member(Sid(node.identity as i64 + 1)).is_some());
        if own.is_some() && node.crash_stream.permille(700) {
            node.members = own;
        }
    }

    /// As if each life but the next were ZooKeeper's: proposed members are durable before their transaction is.
    pub(super) fn write_proposed(&mut self, n: usize, event: &Event) {
        let node = &mut self.nodes[n];
        let settled = match event {
            Event::MembersProposed(text) => return node.proposed = read(text),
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
