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
            let least = hold.since + cfg.timing.failover_hold_ms;
            invariant!(hold.until >= least, "a hold lasts for quorate.failoverHold at least");
            invariant!(hold.until == least || hold.loss.is_confirmed, "only fast detection makes a hold longer");
            invariant!(hold.until > hold.since, "nothing is held with the feature off");
            let is_timed = hold.is_extended || self.hold_deadline().is_some_and(|at| at <= hold.until);
            invariant!(is_timed, "the server wakes up for the end of a hold");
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
            if conn.is_held() {
                invariant!(is_open && !conn.moved, "a held session is open and has not moved");
                let mut rest = conn.pending.iter().skip_while(|p| !ends_connection(&p.state));
                invariant!(rest.next().is_some() == (conn.stage == Stage::Closing), "a held connection ends in order");
                invariant!(rest.all(|p| !p.state.is_in_flight()), "nothing is resent behind the end of a connection");
            }
        }
        Ok(())
    }
}
