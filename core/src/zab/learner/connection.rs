//! A learner's connection to its leader, on which echoes and ACKs overtake a backlog of forwarded requests.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::event::Outbox;
use crate::ids::LinkId;
use crate::wire::inbuf::InBuf;
use crate::zab::LINK_BYTES;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Connection {
    pub(super) link: LinkId,
    pub(super) inbuf: InBuf,
    /// The number of bytes that are queued and not yet sent.
    pub(super) undrained: usize,
    /// The packets that wait for room on the link. The limit on bytes in flight bounds them.
    backlog: VecDeque<Vec<u8>>,
    /// Whether the driver was told to stop reading from the link.
    pub(super) paused: bool,
}

impl Connection {
    pub(super) fn new(link: LinkId) -> Self {
        Self { link, inbuf: InBuf::default(), undrained: 0, backlog: VecDeque::new(), paused: false }
    }

    /// Sends a packet after those of the backlog.
    #[inline]
    pub(super) fn send_in_turn(&mut self, out: &mut Outbox, encode: impl FnOnce(&mut Vec<u8>)) {
        if self.backlog.is_empty() && self.undrained <= LINK_BYTES {
            self.undrained += out.send_with(self.link, encode);
        } else {
            let mut packet = Vec::new();
            encode(&mut packet);
            self.backlog.push_back(packet);
        }
    }

    pub(super) fn on_drained(&mut self, bytes: usize, out: &mut Outbox) {
        self.undrained = self.undrained.saturating_sub(bytes);
        while self.undrained <= LINK_BYTES
            && let Some(packet) = self.backlog.pop_front()
        {
            self.undrained += packet.len();
            out.send(self.link, &packet);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    #[test]
    fn a_busy_link_takes_the_backlog_in_order_as_it_drains() {
        let (mut conn, mut out) = (Connection::new(LinkId(1)), Outbox::default());
        for (mark, len) in [(1, LINK_BYTES + 1), (2, LINK_BYTES), (3, 1), (4, 1)] {
            conn.send_in_turn(&mut out, |buf| buf.extend(vec![mark; len]));
        }
        assert_eq!(conn.undrained, LINK_BYTES + 1);
        conn.on_drained(LINK_BYTES + 1, &mut out);
        conn.send_in_turn(&mut out, |buf| buf.push(5));
        assert_eq!((conn.undrained, conn.backlog.clone()), (LINK_BYTES + 1, [vec![4], vec![5]].into()));
        conn.on_drained(LINK_BYTES, &mut out);
        assert_eq!((conn.undrained, conn.backlog.len()), (3, 0));
    }
}
