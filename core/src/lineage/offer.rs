//! Whether a newer list of members replaces a server's own (docs/membership.md#which-list-of-members-counts).
//!
//! Data directories are copied, and names lead to wrong machines. A version therefore says only which of two lists of
//! *one* ensemble is the newer.

use serde::{Deserialize, Serialize};

/// Where a server has its first list from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Deployment {
    /// Server lines, without `reconfigEnabled`.
    Fixed,
    /// Server lines, with `reconfigEnabled`.
    Reconfig,
    Join,
}

/// Where a list comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    /// It is committed in the tree or in `quorate/members`.
    Disk,
    /// It is in a transaction, or proposed in a file.
    Log,
    /// It is active on a server whose [relation](super::Relation::gives_members) allows that.
    Peer,
    /// The same, but that server's leader has no vote in it, or the server itself if it has no leader. This one is
    /// empty, and would have a quorum without most of its own list. It could then begin a history, although the sender
    /// has data.
    Hearsay,
    /// It is that of a leader with which the server synchronises.
    Leader,
}

/// A newer list, as the server sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offer {
    pub(crate) source: Source,
    /// Whether it has a server of the own list at the same address. With `--join`, this server must not have another
    /// address in a list on its disk either.
    pub(crate) overlaps: bool,
    /// Whether the own list has been active in the ensemble of the server's data. One reconfiguration may then replace
    /// every address.
    pub(crate) is_own_confirmed: bool,
}

/// What a server does with a newer list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Take,
    /// It keeps its members and takes the version. If the quorums differ, it abstains.
    Relabel,
    Ignore,
    /// It stays out until an operator or a serving member of its ensemble has moved it.
    Wait,
}

pub(crate) const fn may_replace(deployment: Deployment, offer: Offer) -> Verdict {
    let is_foreign = match offer.source {
        Source::Disk => !offer.overlaps,
        // Server lines may spell every address differently from the members. `--join` refuses that.
        Source::Peer if !matches!(deployment, Deployment::Join) => false,
        Source::Log | Source::Peer => !offer.overlaps && !offer.is_own_confirmed,
        Source::Leader => false,
        Source::Hearsay => true,
    };
    match (deployment, offer.source, is_foreign) {
        (Deployment::Join, Source::Disk, true) => Verdict::Wait,
        (_, _, true) | (Deployment::Fixed, Source::Peer, _) => Verdict::Ignore,
        (Deployment::Fixed, ..) => Verdict::Relabel,
        (Deployment::Reconfig | Deployment::Join, ..) => Verdict::Take,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_server_or_a_confirmed_list_leads_to_other_machines() {
        let sources = [Source::Disk, Source::Log, Source::Peer, Source::Hearsay, Source::Leader];
        for deployment in [Deployment::Fixed, Deployment::Reconfig, Deployment::Join] {
            for (source, n) in sources.into_iter().flat_map(|source| (0..4).map(move |n| (source, n))) {
                let offer = Offer { source, overlaps: n & 1 > 0, is_own_confirmed: n & 2 > 0 };
                let (verdict, case) = (may_replace(deployment, offer), (deployment, offer));
                let is_continued = offer.is_own_confirmed && source != Source::Disk;
                let is_reached = source == Source::Leader || (source == Source::Peer && deployment != Deployment::Join);
                let is_ours = (offer.overlaps || is_continued || is_reached) && source != Source::Hearsay;
                let is_fixed = deployment == Deployment::Fixed;
                assert_eq!(verdict == Verdict::Take, is_ours && !is_fixed, "{case:?}");
                // A server with a fixed list must notice that its quorums are outdated, but not from a mere vote.
                assert_eq!(verdict == Verdict::Relabel, is_ours && is_fixed && source != Source::Peer, "{case:?}");
                // Without server lines, there is no list to go on with.
                let has_no_list = deployment == Deployment::Join && source == Source::Disk && !is_ours;
                assert_eq!(verdict == Verdict::Wait, has_no_list, "{case:?}");
            }
        }
    }
}
