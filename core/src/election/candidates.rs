//! Candidates that only proposed members have (docs/protocol/quorum.md 12).
//!
//! Such a server may have the newest history, and need the vote of one that has not logged the proposal: that one knows neither that it may
//! be elected nor where to follow it. So a vote for it says where, in a first line of the configuration's text that is a comment to Java.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::Ensemble;
use crate::ids::Sid;
use crate::quorum::Verifier;

const MARK: &str = "#candidate.";
/// Of so many a server takes the word of others in one election.
const MOST: usize = 16;
/// Bytes of the line at most: a host's name has 253.
const LINE_MAX: usize = 512;

/// Where each of them is asked for history.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Candidates(BTreeMap<Sid, Arc<str>>);

impl Candidates {
    /// The voters that have a weight in `proposed` alone.
    pub(super) fn of(proposed: &Ensemble, quorums: &Verifier) -> Self {
        Self(proposed.voters().filter(|m| quorums.is_new(m.sid)).map(|m| (m.sid, m.quorum.clone())).collect())
    }

    pub(super) fn address(&self, sid: Sid) -> Option<&Arc<str>> {
        self.0.get(&sid)
    }

    /// A voter has introduced this one. A wrong address costs a round: the next election begins without it.
    pub(super) fn hear(&mut self, sid: Sid, address: Arc<str>) {
        if self.0.len() < MOST {
            self.0.entry(sid).or_insert(address);
        }
    }

    /// The text that goes with a vote for `sid`, if that is one of them.
    pub(super) fn introduce(&self, sid: Sid, config: &[u8]) -> Option<Vec<u8>> {
        Some([format!("{MARK}{sid}={}\n", self.address(sid)?).as_bytes(), config].concat())
    }
}

/// The candidate that a notification's text introduces, its address, and the configuration behind that line.
pub(super) fn introduced(text: &[u8]) -> Option<(Sid, &str, &[u8])> {
    let rest = text.strip_prefix(MARK.as_bytes())?;
    let end = rest.iter().take(LINE_MAX).position(|b| *b == b'\n')?;
    let (sid, address) = core::str::from_utf8(&rest[..end]).ok()?.split_once('=')?;
    // It is passed on, and must stay one line of comment to every reader.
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
        let [in_force, proposed] = [old, new].map(|text| Ensemble::read(text).expect("members"));
        let candidates =
            Candidates::of(&proposed, &Verifier::new(&in_force, Mutants::default()).joined_with(&proposed));
        assert_eq!([1, 2, 4].map(|sid| candidates.introduce(Sid(sid), old.as_bytes())), [None, None, None]);
        let text = candidates.introduce(Sid(3), old.as_bytes()).expect("a new voter");
        assert_eq!(introduced(&text), Some((Sid(3), "[::1]:1", old.as_bytes())));
        for bad in [old, "", "#candidate.3=c:1", "#candidate.x=c:1\n", "#candidate.3\n", "#candidate.3=c\rversion=9\n"]
        {
            assert_eq!(introduced(bad.as_bytes()), None, "{bad:?}");
        }
    }
}
