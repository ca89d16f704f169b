//! Sends long lists of children through the spool, and keeps them up to date with the tree.

use alloc::boxed::Box;

use super::{Segment, Sink, Spool};
use crate::error::CloseReason;
use crate::event::Event;
use crate::front::{Front, FrontCtx};
use crate::knob::Knob;
use crate::request::read::LongList;
use crate::tree::{Changes, Listing};

impl Spool {
    pub(super) fn listings(&self) -> impl Iterator<Item = &Listing> {
        self.segments
            .iter()
            .filter_map(|segment| if let Segment::Listing(list) = segment { Some(&**list) } else { None })
    }
}

impl Sink<'_> {
    /// Sends the body of a reply, and returns how many of its bytes are left to a listing. If there are any, call
    /// [`Front::begin_listing`] next.
    pub(in crate::front) fn send_list(&mut self, LongList { pieces, rest, end }: LongList) -> usize {
        pieces.into_iter().for_each(|piece| self.send_shared(piece));
        let unsent = rest.as_ref().map_or(0, Listing::unsent_bytes);
        self.spool.rest_bytes += unsent;
        self.spool.segments.extend(rest.map(|rest| Segment::Listing(Box::new(rest))));
        if !end.is_empty() {
            self.send_shared(end.into());
        }
        unsent
    }
}

impl Front {
    pub(in crate::front) fn begin_listing(&mut self, slot: usize, ctx: &mut FrontCtx<'_>) {
        if self.knobs.has(Knob::TinyMemory) {
            ctx.out.event(Event::KnobUsed(Knob::TinyMemory));
        }
        if !self.listers.contains(&self.conns[slot].link) {
            self.listers.push(self.conns[slot].link);
        }
        self.count_listings(slot);
    }

    /// Updates the memory that a connection's listings take, and returns whether it has any.
    fn count_listings(&mut self, slot: usize) -> bool {
        let conn = &mut self.conns[slot];
        self.flow.output.set_listings(&mut conn.account, conn.spool.listings().map(Listing::held_bytes).sum());
        conn.spool.listings().next().is_some()
    }

    /// Sends about `room` bytes of a listing that was first in its spool.
    pub(super) fn send_listed(&mut self, slot: usize, mut listing: Box<Listing>, room: usize, ctx: &mut FrontCtx<'_>) {
        let conn = &mut self.conns[slot];
        let piece = listing.next_piece(ctx.tree, room).expect("connections are closed before the tree is replaced");
        let bytes = piece.len();
        conn.spool.rest_bytes -= bytes;
        ctx.out.send_owned(conn.link, piece);
        if listing.unsent_bytes() > 0 {
            conn.spool.segments.push_front(Segment::Listing(listing));
        }
        self.count_listings(slot);
        self.count_sent(slot, bytes, 0);
    }

    /// Shows the changes of a transaction to all listings. The names of deleted children cannot wait for memory.
    #[inline]
    pub(in crate::front) fn update_listings(&mut self, changes: &Changes, ctx: &mut FrontCtx<'_>) {
        if self.listers.is_empty() {
            return;
        }
        let (mut listers, max) = (core::mem::take(&mut self.listers), self.flow.output.rooms().overflow);
        listers.retain(|link| {
            let Some(slot) = self.slot(*link) else { return false };
            let follows = |segment: &mut Segment| match segment {
                Segment::Listing(listing) => listing.follow(changes, max),
                _ => true,
            };
            let fits = self.conns[slot].spool.segments.iter_mut().all(follows);
            let is_listing = self.count_listings(slot);
            if !fits || self.overflowing_connection() == Some(slot) {
                self.evict(slot, CloseReason::TooSlow, ctx);
            }
            is_listing
        });
        self.listers = listers;
    }
}
