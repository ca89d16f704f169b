//! Candidates that only a proposed configuration lists as voters (docs/protocol/quorum.md 12).
//!
//! Such a candidate may have the newest history and need the vote of a server that has not logged the reconfiguration.
//! That server knows neither that the candidate is eligible nor its address. A vote for the candidate therefore
//! *introduces* it: the address goes in an extra first line of the notification's configuration text, which ZooKeeper
//! treats as a comment.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::Ensemble;
use crate::ids::Sid;
use crate::quorum::Verifier;

const LINE_PREFIX: &str = "#candidate.";
/// The maximum number of candidates that a server accepts from other servers in one election.
const MAX_CANDIDATES: usize = 16;
/// The maximum length of the extra line in bytes. It holds all of a member's quorum addresses.
const LINE_MAX: usize = 4096;

/// The quorum address of each candidate that is not a voter in the active configuration.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Candidates(BTreeMap<Sid, Arc<str>>);

impl Candidates {
    /// Returns the voters that have a non-zero weight only in `proposed`.
    pub(super) fn of(proposed: &Ensemble, quorums: &Verifier) -> Self {
        Self(proposed.voters().filter(|m| quorums.is_new(m.sid)).map(|m| (m.sid, m.quorum_list())).collect())
    }

    pub(super) fn address(&self, sid: Sid) -> Option<&Arc<str>> {
        self.0.get(&sid)
    }

    /// Adds a candidate that a voter has introduced. A wrong address costs one round, because the next election forgets
    /// it.
    pub(super) fn insert(&mut self, sid: Sid, address: Arc<str>) {
        if self.0.len() < MAX_CANDIDATES {
            self.0.entry(sid).or_insert(address);
        }
    }

    /// Returns `config` with the line that introduces `sid`, or `None` if `sid` needs no introduction.
    pub(super) fn introduce(&self, sid: Sid, config: &[u8]) -> Option<Vec<u8>> {
        Some([format!("{LINE_PREFIX}{sid}={}\n", self.address(sid)?).as_bytes(), config].concat())
    }
}

/// Parses a configuration text that introduces a candidate. Returns its id, its address, and the rest of the text.
pub(super) fn parse_introduction(text: &[u8]) -> Option<(Sid, &str, &[u8])> {
    let rest = text.strip_prefix(LINE_PREFIX.as_bytes())?;
    let end = rest.iter().take(LINE_MAX).position(|b| *b == b'\n')?;
    let (sid, address) = core::str::from_utf8(&rest[..end]).ok()?.split_once('=')?;
    // The address is forwarded to other servers and must remain a single comment line for every parser.
    address.bytes().all(|b| b.is_ascii_graphic()).then_some((Sid(sid.parse().ok()?), address, &rest[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutant::Mutants;

    #[test]
    fn only_new_voters_are_introduced() {
        let old = "server.1=a:1:2\nserver.2=b:1:2\nversion=5";
        let new = "server.1=a:1:2\nserver.3=[::1]:1:2\nserver.4=d:1:2:observer\nversion=6";
        let [active, proposed] = [old, new].map(|text| Ensemble::read(text).expect("valid configuration"));
        let candidates = Candidates::of(&proposed, &Verifier::new(&active, Mutants::default()).joined_with(&proposed));
        assert_eq!([1, 2, 4].map(|sid| candidates.introduce(Sid(sid), old.as_bytes())), [None, None, None]);
        let text = candidates.introduce(Sid(3), old.as_bytes()).expect("a new voter");
        assert_eq!(parse_introduction(&text), Some((Sid(3), "[::1]:1", old.as_bytes())));
        for bad in [old, "", "#candidate.3=c:1", "#candidate.x=c:1\n", "#candidate.3\n", "#candidate.3=c\rversion=9\n"]
        {
            assert_eq!(parse_introduction(bad.as_bytes()), None, "{bad:?}");
        }
    }
}
