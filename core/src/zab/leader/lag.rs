//! Serves a learner that reads more slowly than the ensemble writes, in bounded memory and without delaying commits.
//!
//! When a learner's link is busy, the leader stops queueing transactions on it and remembers where it stopped. As the
//! link drains, the leader continues from the transactions that it has kept for this learner, from the in-memory
//! history or from the log on disk. The learner receives the same transactions in the same order, and PINGs never wait
//! behind many of them. Writes wait only if the quorum needs this learner's ACKs.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::disk::{LogChunk, LogEnd, ReaderId};
use crate::error::CloseReason;
use crate::event::{Event, Outbox};
use crate::ids::{LinkId, Sid, Zxid};
use crate::invariant::{Checked, invariant};
use crate::knob::Knob;
use crate::mutant::plant;
use crate::wire::txnlog::Record;
use crate::zab::leader::Leader;
use crate::zab::leader::handler::{Handler, Stage};
use crate::zab::{Ctx, LINK_BYTES};

/// A link is busy when it holds 1/N of the limit of a learner's queue.
const LINK_SHARE_DIVISOR: usize = 16;
/// The limit in bytes of a learner's queue with [`Knob::TinyLearnerQueues`].
const TINY_QUEUE_BYTES: usize = 512;
/// The size of a [`Record`] without its payload. It is fixed, so that the limit is reached alike on every platform.
const RECORD_BYTES: usize = 40;
const _: () = assert!(size_of::<Record>() <= RECORD_BYTES);

const LOG_IS_INCOMPLETE: CloseReason =
    CloseReason::Refused("the log on disk lacks transactions that the learner needs");

/// The position of a learner that has not been sent everything.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Lag {
    /// The last zxid whose PROPOSAL is on the link.
    proposed: Zxid,
    /// The last zxid whose COMMIT or INFORM is on the link.
    committed: Zxid,
    /// The committed transactions that directly follow `committed`, as many as the queue's limit allows.
    kept: VecDeque<Record>,
    pub(super) kept_bytes: usize,
    /// The reader of the log. It stays open until the lag ends, because a new one searches its file from the start.
    pub(super) reader: Option<ReaderId>,
    /// Responses that must not overtake the commit of the given zxid, oldest first.
    responses: VecDeque<(Zxid, Response)>,
    /// The committed reconfigurations that are not on the link yet, each with the leader of its configuration.
    activations: VecDeque<(Zxid, Sid)>,
}

impl Lag {
    /// Returns the last committed zxid that is on the link or kept.
    fn end(&self) -> Zxid {
        self.kept.back().map_or(self.committed, |record| record.zxid)
    }

    fn keep(&mut self, record: &Record) {
        self.kept_bytes += RECORD_BYTES + record.payload.len();
        self.kept.push_back(record.clone());
    }

    fn take_kept(&mut self) -> Option<Record> {
        self.kept.pop_front().inspect(|record| self.kept_bytes -= RECORD_BYTES + record.payload.len())
    }
}

/// A response to a learner, which follows all commits that the leader has made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    /// The response to the oldest pending `sync`.
    Sync,
    /// A packet with this type, zxid and data.
    Packet(i32, Zxid, Vec<u8>),
}

impl Handler {
    fn queue_limit(&self, cfg: &PeerConfig) -> usize {
        let limit = cfg.limits.learner_queue_bytes;
        if self.has_tiny_queue { limit.min(TINY_QUEUE_BYTES) } else { limit }
    }

    fn link_limit(&self, cfg: &PeerConfig) -> usize {
        (self.queue_limit(cfg) / LINK_SHARE_DIVISOR).min(LINK_BYTES)
    }

    /// Stops queueing transactions if the link is busy with more than the initial sync. Everything up to these zxids is
    /// queued.
    fn review_link(&mut self, proposed: Zxid, committed: Zxid, cfg: &PeerConfig, out: &mut Outbox) {
        plant!(cfg.mutants, SlowNetworkCountsAsSlowLearner => return);
        if self.lag.is_none() && self.queued() > self.link_limit(cfg) + self.handed {
            if self.has_tiny_queue {
                out.event(Event::KnobUsed(Knob::TinyLearnerQueues));
            }
            self.lag = Some(Lag { proposed, committed, ..Lag::default() });
        }
    }

    /// Queues a new proposal, unless the link is busy. The history must not contain it yet.
    pub(super) fn offer_proposal(&mut self, record: &Record, ctx: &mut Ctx<'_>) {
        if !self.observer {
            self.review_link(ctx.history.last(), ctx.history.committed(), ctx.cfg, ctx.out);
        }
        if self.lag.is_none() {
            self.propose(ctx.out, record);
        }
    }

    /// Queues a new commit, unless the link is busy. `before` is the previous commit. For a reconfiguration,
    /// `new_leader` is the leader of the new configuration.
    pub(super) fn offer_commit(
        &mut self,
        before: Zxid,
        record: &Record,
        new_leader: Option<Sid>,
        may_keep: bool,
        cfg: &PeerConfig,
        out: &mut Outbox,
    ) {
        if self.observer {
            self.review_link(before, before, cfg, out);
        }
        let limit = self.queue_limit(cfg);
        let Some(lag) = &mut self.lag else { return self.send_commit(out, record, new_leader) };
        lag.activations.extend(new_leader.map(|leader| (record.zxid, leader)));
        if lag.committed == before && record.zxid <= lag.proposed {
            // A bare COMMIT is small, and a designated leader needs it at once.
            self.send_missed(out, record);
        } else if lag.end() == before && lag.kept_bytes < limit && may_keep {
            lag.keep(record);
        }
    }

    fn send_commit(&mut self, out: &mut Outbox, record: &Record, new_leader: Option<Sid>) {
        match new_leader {
            None => self.queue_commit(out, record),
            Some(leader) => self.activate(out, record, leader),
        }
    }

    /// Queues a response behind the commit of `committed`.
    pub(crate) fn respond(&mut self, out: &mut Outbox, committed: Zxid, response: Response) {
        match &mut self.lag {
            Some(lag) if lag.committed < committed => lag.responses.push_back((committed, response)),
            _ => self.send_response(out, response),
        }
    }

    fn send_response(&mut self, out: &mut Outbox, response: Response) {
        match response {
            Response::Sync => self.sync_done(out),
            Response::Packet(packet_kind, zxid, data) => self.send(out, packet_kind, zxid, Some(&data)),
        }
    }

    /// Queues the next committed transaction that the learner has missed, and the responses that waited for it.
    fn send_missed(&mut self, out: &mut Outbox, record: &Record) {
        let Some(mut lag) = self.lag.take() else { return };
        if record.zxid > lag.proposed {
            lag.proposed = record.zxid;
            self.propose(out, record);
        }
        let new_leader = lag.activations.front().filter(|(zxid, _)| *zxid == record.zxid).map(|(_, leader)| *leader);
        lag.activations.drain(..usize::from(new_leader.is_some()));
        self.send_commit(out, record, new_leader);
        lag.committed = record.zxid;
        let due = lag.responses.partition_point(|(after, _)| *after <= record.zxid);
        for (_, response) in lag.responses.drain(..due) {
            self.send_response(out, response);
        }
        self.lag = Some(lag);
    }

    /// Queues the transactions after `from` from the in-memory history until the link is busy. Returns whether none is
    /// left.
    fn send_from_memory(&mut self, from: Zxid, ctx: &mut Ctx<'_>) -> bool {
        let committed = ctx.history.committed();
        for record in ctx.history.after(from).take_while(|record| record.zxid <= committed) {
            if self.undrained > self.link_limit(ctx.cfg) {
                return false;
            }
            self.send_missed(ctx.out, record);
        }
        let Some(proposed) = self.lag.as_ref().map(|lag| lag.proposed).filter(|_| !self.observer) else { return true };
        for record in ctx.history.after(proposed) {
            if self.undrained > self.link_limit(ctx.cfg) {
                return false;
            }
            self.propose(ctx.out, record);
            self.lag.iter_mut().for_each(|lag| lag.proposed = record.zxid);
        }
        true
    }
}

impl Leader {
    /// Returns the memory of all send queues in bytes. Those that reach up to `committed` share their transactions.
    pub(crate) fn queued_bytes(&self, committed: Zxid) -> usize {
        let (mut own, mut shared) = (0, 0);
        for h in self.handlers.values() {
            let kept = h.lag.as_ref().filter(|lag| lag.end() == committed).map_or(0, |lag| lag.kept_bytes);
            (own, shared) = (own + h.queued() - kept, shared.max(kept));
        }
        own + shared
    }

    /// Continues to send the learner on `link` what it has missed, now that some bytes have drained.
    pub(super) fn continue_lagging(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        self.with_handler(link, ctx, |leader, h, ctx| leader.catch_up(h, ctx));
    }

    fn catch_up(&self, h: &mut Handler, ctx: &mut Ctx<'_>) -> Result<(), CloseReason> {
        let limit = h.link_limit(ctx.cfg);
        let has_room = |h: &Handler| h.stage == Stage::Up && h.undrained <= limit;
        while has_room(h)
            && let Some(record) = h.lag.as_mut().and_then(Lag::take_kept)
        {
            h.send_missed(ctx.out, &record);
        }
        let has_room = has_room(h);
        let Some(lag) = h.lag.as_mut().filter(|_| has_room) else { return Ok(()) };
        let (from, reader) = (lag.committed, lag.reader);
        if from >= ctx.history.floor() {
            if h.send_from_memory(from, ctx) {
                reader.into_iter().for_each(|reader| ctx.disk.close_reader(reader));
                h.lag = None;
            }
        } else if let Some(reader) = reader {
            ctx.disk.read_next(reader, ctx.out);
        } else if !ctx.disk.log_proves(from) {
            return Err(LOG_IS_INCOMPLETE);
        } else if h.observer && self.count_readers() >= ctx.cfg.limits.max_diff_syncs {
            return Err(CloseReason::TooSlow);
        } else {
            lag.reader = Some(ctx.disk.open_log(from, ctx.out));
        }
        Ok(())
    }

    fn count_readers(&self) -> usize {
        self.handlers.values().filter(|h| h.reader().is_some()).count()
    }

    /// Takes a chunk of the log on disk for a lagging learner.
    pub(super) fn on_missed_records(
        &self,
        h: &mut Handler,
        chunk: &LogChunk,
        ctx: &mut Ctx<'_>,
    ) -> Result<(), CloseReason> {
        let Some(lag) = &mut h.lag else { return Ok(()) };
        let (end, committed) = (lag.end(), ctx.history.committed());
        let missed = chunk.records.iter().filter(|record| end < record.zxid && record.zxid <= committed);
        missed.for_each(|record| lag.keep(record));
        if chunk.ends != LogEnd::More && lag.end() < ctx.history.floor() {
            return Err(LOG_IS_INCOMPLETE);
        }
        // A reader that has passed uncommitted records would not deliver them again.
        if chunk.ends != LogEnd::More || chunk.records.last().is_some_and(|record| record.zxid > lag.end()) {
            lag.reader.take().into_iter().for_each(|reader| ctx.disk.close_reader(reader));
        }
        self.catch_up(h, ctx)
    }
}

/// The self-check.
impl Lag {
    pub(super) fn check_invariants(&self) -> Checked {
        let bytes: usize = self.kept.iter().map(|record| RECORD_BYTES + record.payload.len()).sum();
        invariant!(self.kept_bytes == bytes, "the size of the kept transactions is that of their records");
        invariant!(self.committed <= self.proposed, "a COMMIT follows its PROPOSAL");
        let is_next = |a: &Zxid, b: &Zxid| a < b && (a.epoch() < b.epoch() || a.next() == *b);
        invariant!(
            [self.committed].into_iter().chain(self.kept.iter().map(|record| record.zxid)).is_sorted_by(is_next),
            "the kept transactions directly follow those on the link"
        );
        let delayed = self.responses.iter().map(|(zxid, _)| zxid).chain(self.activations.iter().map(|(zxid, _)| zxid));
        invariant!(delayed.min().is_none_or(|zxid| *zxid > self.committed), "nothing waits for a commit that is sent");
        Ok(())
    }
}

impl Handler {
    /// Returns the number of `sync` responses that wait behind the commits that the learner has missed.
    pub(super) fn delayed_syncs(&self) -> usize {
        let responses = self.lag.iter().flat_map(|lag| &lag.responses);
        responses.filter(|(_, response)| matches!(response, Response::Sync)).count()
    }
}
