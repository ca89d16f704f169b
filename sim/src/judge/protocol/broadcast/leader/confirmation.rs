//! PINGs, and the requests that a leader answers only after a quorum has echoed one (docs/protocol/quorum.md 6).

use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::opcode::WriteOp;
use quorate_core::wire::packet::kind;

use super::link::{Link, PendingRevalidation, PendingSync, Stage};
use super::{Leader, Phase};
use crate::judge::protocol::broadcast::handshake::learner_flag;
use crate::judge::protocol::broadcast::handshake::timeout_of;
use crate::judge::protocol::broadcast::{Context, require};
use crate::judge::protocol::packets::Packet;

/// Returns the session with which the data of a REQUEST or a REVALIDATE starts.
pub(super) fn session_of(packet: Packet<'_>) -> SessionId {
    SessionId(Reader::new(packet.data).i64().unwrap_or_default())
}

/// Returns the opcode of a REQUEST, which follows its session and its cxid.
pub(super) fn opcode_of(packet: Packet<'_>) -> Option<i32> {
    Reader::new(packet.data.get(12..).filter(|_| packet.kind == kind::REQUEST)?).i32().ok()
}

impl Leader {
    pub(super) fn on_ping(&mut self, i: usize, packet: Packet<'_>, cx: &mut Context<'_>) {
        let (link, zxid) = (&self.links[i], packet.zxid);
        let (sid, stage) = (link.info.sid, link.stage);
        let is_expected = stage >= Stage::Forwarding || (stage >= Stage::Waiting && link.is_quorate());
        let has_zxid = self.master.is_some() || self.phase < Phase::Syncing || zxid == self.last_proposed();
        require!(cx, Pings, is_expected && has_zxid, "it sends PING {zxid} to server {sid} in the stage {stage:?}");
        if let Ok(announced) = Reader::new(packet.data).i64().map(Zxid)
            && stage < Stage::Up
        {
            let committed = if self.phase == Phase::Established { self.committed } else { cx.replica.applied };
            require!(
                cx,
                Announcement,
                announced <= committed,
                "it has committed {committed} and announces {announced}"
            );
        }
        if let Some(announced) = timeout_of(packet).filter(|_| stage == Stage::Up) {
            let least = cx.leader_timeout_ms();
            let all_pre_vote = self.links.iter().all(|link| link.info.has(learner_flag::PRE_VOTE));
            let holds = if announced == 0 {
                !cx.spec.topology.zookeeper.is_empty()
            } else {
                (least..=cx.sync_ms().max(3 * least)).contains(&announced) && (all_pre_vote || self.master.is_some())
            };
            require!(cx, Timeout, holds, "it announces {announced} ms to server {sid}");
        }
        let link = &mut self.links[i];
        link.pinged_ms = cx.now;
        if stage == Stage::Up {
            link.pings.push_back(cx.replica.input.number);
        }
    }

    pub(super) fn on_echo(&mut self, i: usize, cx: &Context<'_>) {
        let link = &mut self.links[i];
        let Some(sent) = link.pings.pop_front() else { return };
        (link.echoed, self.news.has_echo) = (sent, true);
        if !link.is_observer {
            self.echoed[link.server] = self.echoed[link.server].max(sent);
            self.confirm_requests(cx);
        }
    }

    /// Returns whether a quorum has echoed PINGs that were sent in this input or later.
    pub(super) fn is_confirmed(&self, input: u64, cx: &Context<'_>) -> bool {
        self.is_quorum(|n| n == cx.n || self.echoed[n] >= input)
    }

    /// Forgets the requests that are confirmed. They stay so if the quorum rules change before the response.
    pub(super) fn confirm_requests(&mut self, cx: &Context<'_>) {
        while self.unconfirmed.front().is_some_and(|input| self.is_confirmed(*input, cx)) {
            self.unconfirmed.pop_front();
        }
    }

    fn was_confirmed(&self, input: u64) -> bool {
        self.unconfirmed.front().is_none_or(|oldest| input < *oldest)
    }

    pub(super) fn on_request(&mut self, i: usize, packet: Packet<'_>, cx: &Context<'_>) {
        let (input, link) = (cx.replica.input.number, &mut self.links[i]);
        let is_sync = opcode_of(packet) == Some(WriteOp::Sync.code());
        if let Some(master) = &mut self.master {
            let number = master.expect(link, packet, is_sync);
            if is_sync {
                link.syncs.push_back(PendingSync { input, after: self.committed, forwarded_as: (number, u64::MAX) });
            }
            return;
        }
        if is_sync {
            link.syncs.push_back(PendingSync { input, after: self.last, forwarded_as: (0, 0) });
        } else if packet.kind == kind::REVALIDATE {
            let history = (self.last, self.committed);
            link.revalidations.push_back(PendingRevalidation { session: session_of(packet), input, history });
        } else {
            return;
        }
        self.unconfirmed.push_back(input);
        self.confirm_requests(cx);
    }

    pub(super) fn on_sync_response(&mut self, i: usize, cx: &mut Context<'_>) {
        let link = &mut self.links[i];
        link.released = cx.replica.input.number;
        let (sync, sid, committed) = (link.syncs.pop_front(), link.info.sid, link.committed);
        let follows_commits = sync.is_some_and(|sync| sync.after <= committed);
        if let Some(master) = &self.master {
            let holds = follows_commits && sync.is_some_and(|sync| sync.forwarded_as.0 <= master.answered);
            require!(cx, MasterSync, holds, "it answers {sync:?} of server {sid} after the commit of {committed}");
        } else {
            let holds = follows_commits && sync.is_some_and(|sync| self.was_confirmed(sync.input));
            require!(cx, SyncResponse, holds, "it answers {sync:?} of server {sid} after the commit of {committed}");
        }
    }

    pub(super) fn on_revalidated(&mut self, i: usize, packet: Packet<'_>, cx: &mut Context<'_>) {
        if let Some(master) = &mut self.master {
            return master.on_revalidated(&self.links[i], packet, cx);
        }
        let (session, link) = (session_of(packet), &mut self.links[i]);
        let oldest = link.revalidations.iter().position(|asked| asked.session == session);
        let (request, sid) = (oldest.and_then(|at| link.revalidations.remove(at)), link.info.sid);
        // A ZooKeeper learner's commits may wait behind its sync.
        let known = if link.syncs.is_empty() { link.committed } else { self.committed };
        let awaits_record = self.discovery.previous_epoch.is_some() && !link.info.has(learner_flag::AWAITS_MOVES);
        let holds = request.is_some_and(|PendingRevalidation { input, history: (last, committed), .. }| {
            let needed = match packet.data.last() {
                Some(1) if awaits_record => packet.zxid,
                Some(1) => committed,
                _ => last,
            };
            self.was_confirmed(input) && needed <= known
        });
        require!(cx, Revalidation, holds, "it answers server {sid} about {session:?} after the commit of {known}");
    }

    /// Checks that no `sync` is left unanswered if nothing is left to wait for.
    pub(super) fn settle_syncs(&self, cx: &mut Context<'_>) {
        // A follower that joins during a round, or that a reconfiguration makes a voter, counts from a later PING on.
        let has_echoed = |link: &Link| link.stage == Stage::Up && !link.is_fresh && link.pings.is_empty();
        let confirms = |n| self.links.iter().any(|link| link.server == n && !link.is_observer && has_echoed(link));
        if self.committed == self.last && self.reconfigs.is_empty() {
            let waiting =
                self.links.iter().find(|link| !link.syncs.is_empty() && !link.may_lag).map(|link| link.info.sid);
            let holds = waiting.is_none() || !self.is_quorum(|n| n == cx.n || confirms(n));
            require!(cx, SyncDue, holds, "it does not answer the sync of {waiting:?}");
        }
    }
}
