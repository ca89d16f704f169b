//! The self-check of holds and draining.

use crate::config::PeerConfig;
use crate::front::Front;
use crate::front::conn::{RequestState, Stage};
use crate::invariant::{Checked, invariant};
use crate::wire::opcode::Opcode;

const fn ends_connection(state: &RequestState) -> bool {
    use RequestState::{End, LoginRefused, Write};
    matches!(state, End { .. } | LoginRefused(_) | Write { op: Opcode::CloseSession, .. })
}

impl Front {
    pub(in crate::front) fn check_hold(&self, cfg: &PeerConfig) -> Checked {
        if let Some(hold) = &self.hold {
            invariant!(self.serving.is_none(), "a server that holds connections does not serve");
            invariant!(cfg.timing.failover_hold_ms > 0, "nothing is held with the feature off");
            invariant!(hold.progress >= hold.since, "progress is made within the hold");
            invariant!(hold.keeper_writes == self.offers_keeper_writes(), "a hold knows what ClickHouse was offered");
        }
        for conn in self.all() {
            let has_session = conn.stage != Stage::AwaitingHandshake;
            invariant!(conn.is_held() == (has_session && self.is_holding()), "a hold covers every session");
            if !has_session {
                continue;
            }
            invariant!(self.serving.is_some() || conn.is_held(), "a session is served or held");
            invariant!(!self.is_draining || conn.stage == Stage::Closing, "a draining server reads no requests");
            invariant!(
                self.shortest_silence_limit.is_some_and(|limit| limit <= conn.silence_limit(cfg)),
                "the shortest silence limit covers every session"
            );
            let is_open = matches!(conn.stage, Stage::Live | Stage::Closing);
            invariant!(!is_open || conn.moved || conn.last_move <= conn.since, "a later move record marks a session");
            invariant!(conn.is_held() || conn.held_pings.is_none(), "only a held connection has its pings apart");
            if let Some(hold) = &self.hold {
                let is_timed = self.hold_deadline(cfg).is_some_and(|at| at <= hold.closes_at(conn, cfg));
                invariant!(is_timed, "the server wakes up to close a held connection");
                invariant!(conn.held_pings.is_none() || conn.pending.is_empty(), "a held ping overtakes no request");
                invariant!(is_open && !conn.moved, "a held session is open and has not moved");
                let mut rest = conn.pending.iter().skip_while(|p| !ends_connection(&p.state));
                invariant!(rest.next().is_some() == (conn.stage == Stage::Closing), "a held connection ends in order");
                invariant!(rest.all(|p| !p.state.is_in_flight()), "nothing is resent behind the end of a connection");
            }
        }
        Ok(())
    }
}
