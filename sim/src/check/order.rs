//! Checks what is committed and applied, and in which order: Z5 agreement, Z6 and Z7 primary order, Z9 leader
//! completeness, Z11 commit rule, Z12 commit order, and D1 one tree digest per zxid.
//!
//! These checks run when a leader is established or commits, and when a server applies a transaction. Each costs O(1).
//! The committed proposals form a single path in [`ProposalTree`].

use quorate_core::event::Role;
use quorate_core::ids::{Epoch, Zxid};

use super::proposals::{ProposalId, ProposalTree, ROOT};
use super::{BrokenInvariant, Checked, broken, broken_by};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::check::trigger::Exception;

/// Checks a newly established leader, whose entire initial history is now committed. Returns the end of that history.
pub(super) fn established(g: &ProposalTree, n: usize, epoch: Epoch, last: Zxid) -> Result<ProposalId, BrokenInvariant> {
    let s = &g.servers[n];
    let end = s.logged;
    let what =
        || format!("the server is established as leader of epoch {epoch} with a log that ends at {}", g.zxid(end));
    if g.zxid(end) != last {
        return broken("Z9", what(), format!("it reports that its log ends at {last}"));
    }
    if !g.complete(end) && !g.overtaken(end, epoch) {
        let second =
            format!("{} is committed, and its log only has the committed transactions up to {}", g.zxid(g.tip), {
                let at = g.last_committed(end);
                g.zxid(at)
            });
        return broken_by("Z9", what(), second, EarlierFact::about(Kind::Decided, g.zxid(g.tip).0));
    }
    check_quorum(g, end, &what)?;
    Ok(end)
}

/// Checks a leader's commit and returns the committed proposal.
pub(super) fn committed(g: &ProposalTree, n: usize, zxid: Zxid) -> Result<ProposalId, BrokenInvariant> {
    let what = || format!("the server commits {zxid}");
    let Some(at) = g.find(zxid, g.tip) else { return broken("Z4", what(), "no leader proposed that zxid".into()) };
    if g.leaders.get(&zxid.epoch()) != Some(&n) || g.servers[n].leading_since.is_none() {
        let earlier = EarlierFact::about(Kind::Established, zxid.epoch());
        return broken_by("Z1", what(), "it is not the established leader of that epoch".into(), earlier);
    }
    // A deposed leader may belatedly commit a proposal that a later leader has already committed, which changes
    // nothing.
    if g.entry(at).parent != g.tip && !g.entry(at).committed {
        let second = format!(
            "the last committed zxid is {}, and this transaction follows {}",
            g.zxid(g.tip),
            g.zxid(g.entry(at).parent)
        );
        return broken_by("Z12", what(), second, EarlierFact::about(Kind::Decided, g.zxid(g.tip).0));
    }
    check_quorum(g, at, &what)?;
    Ok(at)
}

fn check_quorum(g: &ProposalTree, at: ProposalId, what: &impl Fn() -> String) -> Checked {
    // A disk that was corrupted later may have lost a copy that was correctly acknowledged.
    let is_safe = if g.reconfig { g.can_commit(at, |s| g.contains(s.durable, at)) } else { g.is_safe(at) };
    let was_safe = || g.can_commit(at, |s| s.corrupted || g.contains(s.durable, at));
    if at != ROOT && !is_safe && !g.exceptions.allow(Exception::CorruptDisk, was_safe()) {
        let copies = g.copies(at);
        let holders: Vec<String> =
            g.servers.iter().filter(|s| s.voter && g.contains(s.durable, at)).map(|s| s.sid.to_string()).collect();
        let second =
            format!("{} is durable on only {copies} of {} voters: [{}]", g.zxid(at), g.voters, holders.join(" "));
        return broken_by("Z11", what(), second, EarlierFact::about(Kind::Proposed, g.zxid(at).0));
    }
    Ok(())
}

/// Marks the entries after the last committed one, up to `end`, as committed. Returns them in ascending order.
pub(super) fn extend(g: &mut ProposalTree, end: ProposalId) -> Result<Vec<ProposalId>, BrokenInvariant> {
    if g.entry(end).committed {
        return Ok(Vec::new());
    }
    let mut new = Vec::new();
    if g.entry(end).committed {
        return Ok(new);
    }
    let mut at = end;
    while !g.entry(at).committed {
        new.push(at);
        at = g.entry(at).parent;
    }
    if at != g.tip {
        let first = format!("{} is committed on a branch that starts after {}", g.zxid(end), g.zxid(at));
        let second = format!("{} was already committed on another branch after {}", g.zxid(g.tip), g.zxid(at));
        return broken_by("Z5", first, second, EarlierFact::about(Kind::Decided, g.zxid(g.tip).0));
    }
    for at in &new {
        g.entries[*at as usize].committed = true;
    }
    g.tip = end;
    new.reverse();
    Ok(new)
}

/// Checks a transaction that a server has applied.
///
/// `compared` is true if the record carries the expected tree digest.
pub(super) fn applied(
    g: &mut ProposalTree,
    n: usize,
    zxid: Zxid,
    hash: u64,
    (digest, compared): (u64, bool),
) -> Checked {
    check_mismatch_reported(g, n)?;
    let s = &g.servers[n];
    let before = s.applied;
    let what = || format!("the server applies {zxid} with hash {hash:#x}");
    let Some(at) = g.find(zxid, before) else { return broken("Z4", what(), "no leader proposed that zxid".into()) };
    let e = g.entry(at);
    if e.hash != hash {
        let second = format!("the leader of epoch {} proposed it with hash {:#x}", zxid.epoch(), e.hash);
        return broken_by("Z5", what(), second, EarlierFact::about(Kind::Proposed, zxid.0));
    }
    if !e.committed {
        let second = format!("the last committed zxid is {}", g.zxid(g.tip));
        return broken_by("Z5", what(), second, EarlierFact::about(Kind::Decided, g.zxid(g.tip).0));
    }
    if (s.log_has_gap || e.parent != before)
        && g.exceptions.allow(Exception::CorruptDisk, s.role == Role::Recovering && s.corrupted)
    {
        let s = &mut g.servers[n];
        (s.log_has_gap, s.applied) = (true, at);
        return Ok(());
    }
    if e.parent != before {
        let second = format!("its last applied zxid is {}, and {zxid} follows {}", g.zxid(before), g.zxid(e.parent));
        return broken_by("Z6", what(), second, EarlierFact::about(Kind::Applied, g.zxid(before).0).at(n));
    }
    if e.digest != digest && (s.diverged_undetected || s.diverged_at.is_some()) {
        let s = &mut g.servers[n];
        s.unreported_mismatch = (compared && s.diverged_at.is_none()).then_some(zxid);
        s.applied = at;
        return Ok(());
    }
    if e.digest != digest {
        let id = if s.role == Role::Recovering { "D2" } else { "D1" };
        let second = format!("the model's tree digest at {zxid} is {:#x}", e.digest);
        let earlier = EarlierFact::about(Kind::Proposed, zxid.0);
        return broken_by(id, format!("the server's tree digest after {zxid} is {digest:#x}"), second, earlier);
    }
    g.servers[n].applied = at;
    Ok(())
}

/// Checks that a server has reported a tree digest mismatch before it does anything else.
fn check_mismatch_reported(g: &ProposalTree, n: usize) -> Checked {
    g.servers[n].unreported_mismatch.map_or(Ok(()), |zxid| {
        let earlier = EarlierFact::about(Kind::Applied, zxid.0).at(n);
        broken_by(
            "D1",
            "the server continues without reporting a digest mismatch".into(),
            format!("its tree digest after {zxid} differs from the one in the log record"),
            earlier,
        )
    })
}

/// Records that server `n` has reported a tree digest mismatch at `zxid`.
pub(super) fn mismatch_reported(g: &mut ProposalTree, n: usize, zxid: Zxid) {
    let s = &mut g.servers[n];
    s.unreported_mismatch = None;
    s.diverged_at.get_or_insert(zxid);
}

/// Checks that server `n` does not answer a client from a tree that is known to have diverged.
pub(super) fn check_reply_source(g: &ProposalTree, n: usize, zxid: Zxid) -> Checked {
    let Some(since) = g.servers[n].diverged_at.filter(|since| zxid >= *since) else { return Ok(()) };
    let second = format!("its tree diverged from the leader's at {since} and has not been replaced");
    broken_by(
        "D1",
        format!("server {} answers a client at {zxid}", n + 1),
        second,
        EarlierFact::about(Kind::Applied, since.0).at(n),
    )
}

/// Checks the tree of a server that starts serving clients.
pub(super) fn serves(g: &ProposalTree, n: usize) -> Checked {
    check_mismatch_reported(g, n)?;
    if let Some(since) = g.servers[n].diverged_at {
        let earlier = EarlierFact::about(Kind::Applied, since.0).at(n);
        return broken_by(
            "D1",
            "the server starts serving clients".into(),
            format!("its tree diverged at {since}"),
            earlier,
        );
    }
    let at = g.servers[n].applied;
    if !g.entry(at).committed {
        let second = format!("the last committed zxid is {}", g.zxid(g.tip));
        return broken("Z5", format!("the server starts serving clients with its tree at {}", g.zxid(at)), second);
    }
    Ok(())
}

/// Checks the digest of a tree that was replaced by a snapshot at `at`.
pub(super) fn replaced(g: &mut ProposalTree, n: usize, at: ProposalId, digest: u64) -> Checked {
    let s = &mut g.servers[n];
    if s.role != Role::Recovering {
        // Pending writes of the old tree's snapshot and log may still complete.
        s.corrupted_since_start |= s.diverged_at.is_some();
        (s.diverged_undetected, s.diverged_at, s.unreported_mismatch) = (false, None, None);
    }
    let strays = s.diverged_undetected || (s.started_diverged && s.role == Role::Recovering);
    let e = g.entry(at);
    let differs = e.committed && e.digest != digest;
    if differs && !strays {
        let second = format!("the model's tree digest at {} is {:#x}", e.zxid, e.digest);
        return broken("D2", format!("the server loads a snapshot with tree digest {digest:#x}"), second);
    }
    g.servers[n].diverged_undetected |= differs;
    g.servers[n].log_has_gap = false;
    g.servers[n].applied = at;
    Ok(())
}
