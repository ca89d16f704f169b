//! What an observer master passes between its observers and its leader (docs/protocol/quorum.md 10).

use quorate_core::ids::{Epoch, LinkId, SessionId, Zxid};
use quorate_core::wire::opcode::{Opcode, WriteOp};
use quorate_core::wire::packet::kind;

use super::Leader;
use super::confirmation::{opcode_of, session_of};
use super::link::Link;
use crate::judge::protocol::broadcast::handshake::LeaderInfo;
use crate::judge::protocol::broadcast::{Context, require};
use crate::judge::protocol::packets::Packet;

/// A follower's connection to its leader, when it starts to serve observers.
#[derive(Clone, Copy, Debug)]
pub(in crate::judge::protocol::broadcast) struct Upstream {
    pub(in crate::judge::protocol::broadcast) link: LinkId,
    pub(in crate::judge::protocol::broadcast) epoch: Epoch,
    pub(in crate::judge::protocol::broadcast) info: LeaderInfo,
    pub(in crate::judge::protocol::broadcast) received: Zxid,
    pub(in crate::judge::protocol::broadcast) committed: Zxid,
}

/// A packet that must go to the leader.
#[derive(PartialEq, Eq, Debug)]
struct Forward {
    kind: i32,
    /// The encoded id of the observer.
    zxid: Zxid,
    /// The link to the observer.
    from: LinkId,
    /// The data, which a `sync` does not need.
    data: Option<Vec<u8>>,
}

/// The leader's response to an observer's REVALIDATE.
#[derive(Debug)]
struct Response {
    to: LinkId,
    data: Vec<u8>,
    /// The zxid, if the observer must get it unchanged.
    zxid: Option<Zxid>,
}

#[derive(Debug)]
pub(super) struct Master {
    upstream: LinkId,
    /// The packets that the current input must forward.
    expected: Vec<Forward>,
    /// The unanswered REVALIDATE packets, oldest first, each with the link to its observer, if it has one.
    asked: Vec<(SessionId, Option<LinkId>)>,
    /// The leader's responses that must reach an observer.
    responses: Vec<Response>,
    /// The number of `sync` requests that were sent to the leader, for observers and for local clients.
    forwarded: u64,
    /// The number of those that the leader has answered.
    pub(super) answered: u64,
}

impl Master {
    pub(super) const fn new(upstream: LinkId) -> Self {
        Self { upstream, expected: Vec::new(), asked: Vec::new(), responses: Vec::new(), forwarded: 0, answered: 0 }
    }

    /// Notes an observer's request. Returns the lowest number that it can have among the forwarded syncs.
    pub(super) fn expect(&mut self, from: &Link, packet: Packet<'_>, is_sync: bool) -> u64 {
        // Only a Quorate leader is told of a resumed local session.
        if opcode_of(packet) != Some(Opcode::Ping.code()) {
            let zxid = if is_sync && from.is_quorate() { Zxid::NONE } else { Zxid(-2 - from.info.sid.0) };
            self.expected.push(Forward {
                kind: packet.kind,
                zxid,
                from: from.id,
                data: (!is_sync).then(|| packet.data.to_vec()),
            });
        }
        self.forwarded + self.expected.iter().filter(|forward| forward.data.is_none()).count() as u64
    }

    /// Checks a response to REVALIDATE that is sent to an observer.
    pub(super) fn on_revalidated(&mut self, to: &Link, packet: Packet<'_>, cx: &mut Context<'_>) {
        let oldest = self.responses.iter().position(|response| response.to == to.id);
        let (expected, zxid) = (oldest.map(|at| self.responses.remove(at)), packet.zxid);
        let holds =
            expected.as_ref().is_some_and(|e| e.data == packet.data && e.zxid.is_none_or(|exact| exact == zxid));
        require!(cx, MasterRevalidates, holds, "it sends {packet:?} in place of {expected:?}");
    }
}

impl Leader {
    pub(super) fn on_received_upstream(&mut self, link: LinkId, packet: Packet<'_>, cx: &Context<'_>) {
        let Some(master) = self.master.as_mut().filter(|master| master.upstream == link) else { return };
        match packet.kind {
            kind::PROPOSAL => self.last = packet.zxid,
            kind::COMMIT => self.commit(packet.zxid, cx),
            kind::COMMIT_AND_ACTIVATE => {
                self.reconfigs.push(packet.zxid);
                self.commit(packet.zxid, cx);
            }
            kind::REVALIDATE => {
                let session = session_of(packet);
                let oldest = master.asked.iter().position(|(asked, _)| *asked == session);
                let Some(to) = oldest.and_then(|at| master.asked.remove(at).1) else { return };
                // A ZooKeeper observer would take a refusal for the response to its latest request.
                let is_outdated = packet.data.last() == Some(&0)
                    && cx.cfg.features.local_sessions
                    && master.asked.contains(&(session, Some(to)))
                    && self.links.iter().any(|link| link.id == to && !link.is_quorate());
                if !is_outdated {
                    let zxid = self.discovery.previous_epoch.map(|_| packet.zxid);
                    master.responses.push(Response { to, data: packet.data.to_vec(), zxid });
                }
            }
            kind::SYNC => (master.answered, self.news.concerns_all) = (master.answered + 1, true),
            _ => {}
        }
    }

    pub(super) fn on_sent_upstream(&mut self, link: LinkId, packet: Packet<'_>) {
        let Some(master) = self.master.as_mut().filter(|master| master.upstream == link) else { return };
        let is_sync = opcode_of(packet) == Some(WriteOp::Sync.code());
        master.forwarded += u64::from(is_sync);
        let matches = |next: &Forward| {
            (next.kind, next.zxid) == (packet.kind, packet.zxid)
                && next.data.as_deref() == (!is_sync).then_some(packet.data)
        };
        let from = master.expected.first().is_some_and(matches).then(|| master.expected.remove(0).from);
        self.news.concerns_all |= is_sync;
        if packet.kind == kind::REVALIDATE {
            master.asked.push((session_of(packet), from));
        }
    }

    /// `concerns_all` is whether the input may have forwarded or answered a `sync`.
    pub(super) fn settle_master(&mut self, concerns_all: bool, cx: &mut Context<'_>) {
        let Some(master) = &mut self.master else { return };
        if cx.replica.input.runs_timers {
            let missing = std::mem::take(&mut master.expected);
            require!(cx, MasterForwards, missing.is_empty(), "it does not forward {missing:?}");
        }
        master.responses.retain(|response| self.links.iter().any(|link| link.id == response.to));
        for response in &master.responses {
            let is_delayed = self.links.iter().any(|link| link.id == response.to && link.may_lag);
            require!(cx, MasterRevalidates, is_delayed, "it does not pass on {response:?}");
        }
        for link in self.links.iter_mut().filter(|_| concerns_all) {
            for sync in &mut link.syncs {
                sync.forwarded_as.1 = sync.forwarded_as.1.min(master.forwarded);
            }
            if let Some(sync) = link.syncs.front().filter(|_| !link.may_lag) {
                let sid = link.info.sid;
                require!(cx, MasterSync, master.answered < sync.forwarded_as.1, "it does not answer server {sid}");
            }
        }
    }
}
