//! The self-check of admission: a connection waits only with cause, and is in line for what it waits for.

use super::{Line, MAX_PENDING_REQUESTS, MAX_QUEUED_READS, Wait};
use crate::config::PeerConfig;
use crate::front::Front;
use crate::front::conn::{Conn, Stage};
use crate::invariant::{Checked, invariant};
use crate::wire::client::next_frame;

impl Front {
    pub(in crate::front) fn check_admission(&self, cfg: &PeerConfig) -> Checked {
        for conn in self.all() {
            self.check_lines(conn)?;
            // An upgrade and the end of the connection come on top.
            let most = MAX_PENDING_REQUESTS.get(self.knobs) + 2;
            invariant!(conn.pending.len() <= most, "the pending requests of a connection are bounded");
            invariant!(conn.reads <= MAX_QUEUED_READS.get(self.knobs), "the queued reads of a connection are bounded");
            match conn.stage {
                Stage::Live if conn.is_held() => {
                    invariant!(!conn.paused || !conn.inbox.is_empty(), "a held connection is watched for its close");
                }
                Stage::Live => self.check_wait(conn, cfg)?,
                Stage::AwaitingHandshake => {
                    invariant!(conn.paused == conn.next.wait.is_some(), "a handshake is read unless it waits");
                }
                Stage::Creating(_) | Stage::Revalidating(_) | Stage::ResumingLocal(_) => {
                    invariant!(conn.paused != conn.inbox.is_empty(), "requests behind a handshake pause reading");
                }
                Stage::Closing => {}
            }
        }
        if let Some((slot, _)) = self.first_waiter(Line::MoveRecord) {
            invariant!(self.awaits_move_record(slot), "a connection is resumed when its move record is committed");
        }
        if self.first_waiter(Line::InFlight).is_some() {
            invariant!(!self.has_room_in_flight(cfg), "a connection is resumed when there is room in flight");
        }
        if self.first_waiter(Line::Multis).is_some() {
            invariant!(!self.has_room_for_multis(), "a connection is resumed when there is room for multis");
        }
        let memory = [Line::RequestMemory, Line::ReplyMemory, Line::OversizedReply];
        invariant!(
            self.stall_check_at.is_some() || memory.into_iter().all(|line| self.first_waiter(line).is_none()),
            "stalled clients are looked for while others wait for memory"
        );
        Ok(())
    }

    /// Returns the first connection in a line that still waits there, if this server admits requests at all.
    pub(in crate::front) fn first_waiter(&self, line: Line) -> Option<(usize, &Conn)> {
        let slots = self.admission.lines[line as usize].iter().filter_map(|link| self.slot(*link));
        let waits = |(_, conn): &(usize, &Conn)| conn.next.wait.and_then(Wait::line) == Some(line);
        slots.map(|slot| (slot, &self.conns[slot])).find(waits).filter(|_| self.serving.is_some() && !self.is_draining)
    }

    fn check_lines(&self, conn: &Conn) -> Checked {
        let next = &conn.next;
        for (line, is_in_line) in self.admission.lines.iter().zip(next.is_in_line) {
            let places = line.iter().filter(|link| **link == conn.link).count();
            invariant!(places == usize::from(is_in_line), "a connection knows its one place in each line");
        }
        invariant!(
            next.wait.and_then(Wait::line).is_none_or(|line| next.is_in_line[line as usize]),
            "a connection is in line for what it waits for"
        );
        let lets_pings_pass = next.wait.is_some_and(Wait::lets_pings_pass);
        invariant!(next.delayed_since.is_some() == lets_pings_pass, "a wait that lets pings pass is timed");
        invariant!(!next.is_overtaken || lets_pings_pass, "pings overtake only a wait that lets them");
        invariant!(
            next.throttled_since.is_none() || (next.wait.is_some_and(|wait| !wait.lasts()) && !conn.inbox.is_empty()),
            "the time in the throttler ends with the wait"
        );
        invariant!(
            next.wait != Some(Wait::Throttler) || next.throttled_since.is_some(),
            "the time in the throttler is measured"
        );
        Ok(())
    }

    fn check_wait(&self, conn: &Conn, cfg: &PeerConfig) -> Checked {
        let has_request = next_frame(conn.inbox.bytes(), usize::MAX).is_ok_and(|frame| frame.is_some());
        let has_cause = match conn.next.wait {
            None => !has_request,
            Some(Wait::Output) => conn.unsent() > cfg.limits.client_output_bytes,
            Some(Wait::Pending) => {
                conn.pending.len() >= MAX_PENDING_REQUESTS.get(self.knobs)
                    || conn.reads >= MAX_QUEUED_READS.get(self.knobs)
                    || conn.bodies.len() > cfg.limits.frame_max
                    || conn.awaits_sync()
                    || conn.login.is_pending()
            }
            Some(Wait::InFlight) => !conn.pending.is_empty() || !conn.inbox.is_empty(),
            Some(Wait::Throttler) => cfg.limits.requests.max_requests > 0 && !conn.inbox.is_empty(),
            Some(Wait::RequestMemory) => !conn.inbox.is_empty(),
            Some(Wait::Replies) => has_request && !conn.pending.is_empty(),
            Some(_) => has_request,
        };
        invariant!(has_cause, "a request is handled unless something keeps it waiting");
        invariant!(
            conn.next.is_overtaken || conn.paused == conn.next.wait.is_some(),
            "reading pauses exactly while a request waits"
        );
        let may_answer = !conn.moved && conn.unsent() <= cfg.limits.client_output_bytes;
        if conn.next.is_overtaken && may_answer && crate::front::identity::meets_enforced(&conn.ids, &cfg.features.auth)
        {
            let rest = conn.inbox.bytes().get(conn.searched..).unwrap_or_default();
            invariant!(
                !matches!(next_frame(rest, usize::MAX), Ok(Some(_))),
                "the pings behind a long wait are answered"
            );
        }
        Ok(())
    }
}
