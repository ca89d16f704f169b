//! The self-checks of authentication between servers.

use super::{BUFFER_MAX, QuorumAuth, Stage, TOKENS_MAX, WAITING_MAX};
use crate::invariant::{Checked, invariant};
use crate::sasl::Side;

impl QuorumAuth {
    pub(crate) fn check_invariants(&self) -> Checked {
        let accepted = self.links.keys().filter(|id| id.is_accepted()).count();
        invariant!(accepted <= WAITING_MAX, "the links that are authenticating are limited");
        for (id, link) in &self.links {
            let side = if id.is_accepted() { Side::Acceptor } else { Side::Initiator };
            invariant!(link.side == side, "the server that opened a link authenticates on it");
            invariant!(id.is_accepted() || self.rules.learner_requires, "a server authenticates only if it must");
            invariant!(link.hello <= link.held.len() && link.held.len() <= BUFFER_MAX, "a link's buffer is limited");
            let has_handshake = id.is_accepted() && link.election && !matches!(link.stage, Stage::Hello);
            invariant!((link.hello > 0) == has_handshake, "a received election handshake is kept");
            let is_valid = match link.stage {
                Stage::Hello | Stage::First => id.is_accepted() && link.tokens == 0,
                Stage::Token { .. } | Stage::Asked { .. } => link.tokens <= TOKENS_MAX,
                Stage::Refused => id.is_accepted(),
            };
            invariant!(is_valid, "a link's stage agrees with its side and its tokens");
            invariant!(
                link.unsaid.is_empty() || (self.rules.speaks_first && link.election && link.tokens == 0),
                "a handshake is held back only until the first token"
            );
        }
        Ok(())
    }
}
