//! Checks epochs and votes: Z1 one leader per epoch, Z2 epochs never decrease, Z3 an accepted epoch is honoured, and
//! Z16 votes are truthful.
//!
//! These checks run when a server reports an epoch as durable, sends ACKEPOCH, starts an election, is established as
//! leader, or finishes recovery. Each costs O(1).

use quorate_core::event::{Health, Role};
use quorate_core::ids::{Epoch, Millis, Zxid};

use super::proposals::{ProposalId, ProposalTree, Server};
use super::{Checked, broken, broken_by};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::check::trigger::Exception;

/// Checks a server's report that its acceptedEpoch is durable.
pub(super) fn accepted(g: &mut ProposalTree, n: usize, epoch: Epoch) -> Checked {
    let s = &mut g.servers[n];
    if epoch < s.accepted {
        let second = format!("acceptedEpoch was already {}", s.accepted);
        let earlier = EarlierFact::about(Kind::EpochAccepted, s.accepted).at(n);
        return broken_by("Z2", format!("acceptedEpoch {epoch} becomes durable"), second, earlier);
    }
    s.accepted = epoch;
    if !s.voter {
        s.acked_epoch = epoch;
    }
    Ok(())
}

/// Checks a server's report that its currentEpoch is durable. The server must then have the history with which the
/// leader began that epoch.
pub(super) fn current(g: &mut ProposalTree, n: usize, epoch: Epoch) -> Checked {
    let s = &g.servers[n];
    if epoch < s.current || epoch > s.accepted {
        let known = format!("currentEpoch was {} and acceptedEpoch is {}", s.current, s.accepted);
        return broken_by(
            "Z2",
            format!("currentEpoch {epoch} becomes durable"),
            known,
            EarlierFact::of(Kind::EpochAccepted, n),
        );
    }
    // A snapshot received in this sync is installed before the epoch is written.
    let end = if s.snapshot { s.logged } else { s.durable };
    g.servers[n].current = epoch;
    g.servers[n].cut = false;
    check_epoch_history(g, n, epoch, end)
}

/// Checks that a server whose current epoch is `epoch` has the history with which that epoch began.
pub(super) fn check_epoch_history(g: &mut ProposalTree, n: usize, epoch: Epoch, end: ProposalId) -> Checked {
    if epoch == 0 {
        return Ok(());
    }
    let (opener, begin) = *g.opened.entry(epoch).or_insert((n, end));
    if g.contains(end, begin) {
        return Ok(());
    }
    let first = format!("currentEpoch {epoch} is durable with a log that ends at {}", g.zxid(end));
    let second =
        format!("server {} began epoch {epoch} with a log that ends at {}", g.servers[opener].sid, g.zxid(begin));
    broken_by("Z13", first, second, EarlierFact::about(Kind::EpochCurrent, epoch).at(opener))
}

/// Checks a server that sends ACKEPOCH.
pub(super) fn epoch_acked(g: &mut ProposalTree, n: usize, epoch: Epoch) -> Checked {
    let s = &mut g.servers[n];
    if !s.voter {
        // An observer's ACKEPOCH does not count. An observer is bound only by the epoch that it makes durable.
        return Ok(());
    }
    if s.accepted < epoch {
        let second = format!("its durable acceptedEpoch is {}", s.accepted);
        let earlier = EarlierFact::of(Kind::EpochAccepted, n);
        return broken_by("Z3", format!("the server sends ACKEPOCH({epoch})"), second, earlier);
    }
    if epoch < s.acked_epoch {
        let second = format!("it already sent ACKEPOCH({})", s.acked_epoch);
        let earlier = EarlierFact::about(Kind::EpochAcked, s.acked_epoch).at(n);
        return broken_by("Z3", format!("the server sends ACKEPOCH({epoch})"), second, earlier);
    }
    s.acked_epoch = epoch;
    Ok(())
}

/// Checks a leader that reports a quorum of ACK(NEWLEADER).
pub(super) fn established(g: &mut ProposalTree, n: usize, epoch: Epoch, now: Millis) -> Checked {
    let end = g.servers[n].logged;
    if !(if g.reconfig { g.may_lead(n) } else { g.servers[n].voter }) {
        let second = "it is not a voter and cannot be elected".into();
        return broken("Z16", format!("the server is established as leader of epoch {epoch}"), second);
    }
    if let Some(other) = g.leaders.insert(epoch, n)
        && (other != n || g.servers[n].leading_since.is_some())
    {
        let first = format!("the server is established as leader of epoch {epoch}");
        let second = format!("server {} was already established as leader of epoch {epoch}", g.servers[other].sid);
        return broken_by("Z1", first, second, EarlierFact::about(Kind::Established, epoch).at(other));
    }
    let s = &mut g.servers[n];
    if s.current != epoch || s.accepted < epoch {
        let known = format!("its durable currentEpoch is {} and its acceptedEpoch is {}", s.current, s.accepted);
        let earlier = EarlierFact::of(Kind::EpochCurrent, n);
        return broken_by("Z2", format!("the server is established as leader of epoch {epoch}"), known, earlier);
    }
    if epoch < s.acked_epoch {
        let second = format!("it already sent ACKEPOCH({})", s.acked_epoch);
        let earlier = EarlierFact::about(Kind::EpochAcked, s.acked_epoch).at(n);
        return broken_by("Z3", format!("the server is established as leader of epoch {epoch}"), second, earlier);
    }
    s.synced_epoch = epoch;
    s.health = Health::Intact;
    (s.leading_since, s.has_resumed_timers) = (Some(now), false);
    let sid = s.sid;
    let acked = |s: &Server| s.sid == sid || s.newleader >= epoch;
    if !g.can_commit(end, acked) {
        let acks = g.servers.iter().filter(|s| s.voter && acked(s)).count();
        let second = format!("only {acks} of {} voters, including the leader, have acknowledged NEWLEADER", g.voters);
        let earlier = EarlierFact::about(Kind::NewLeaderAcked, epoch);
        return broken_by("Z11", format!("the server is established as leader of epoch {epoch}"), second, earlier);
    }
    Ok(())
}

/// Records a role change. A server that stops leading, following or observing loses the rights that it had in its
/// epoch.
pub(super) fn role(g: &mut ProposalTree, n: usize, role: Role) {
    let s = &mut g.servers[n];
    if role != s.role && !matches!(role, Role::Following | Role::Observing | Role::Leading | Role::Standalone) {
        s.synced_epoch = 0;
        s.leading_since = None;
        s.serves = false;
        s.expired.clear();
    }
    s.has_observed = role == Role::Observing || (s.has_observed && matches!(role, Role::Looking | Role::Recovering));
    s.refuses_to_start &= role == Role::Recovering;
    s.role = role;
}

/// Checks the vote for itself with which a server starts an election round.
pub(super) fn vote(g: &mut ProposalTree, n: usize, zxid: Zxid, epoch: Epoch) -> Checked {
    if g.servers[n].snapshot {
        // The snapshot was installed, but the sync ended before ACK(NEWLEADER). Otherwise the server would have run
        // recovery before voting.
        let end = g.servers[n].logged;
        g.set_durable(n, end);
    }
    let s = &mut g.servers[n];
    s.synced_epoch = 0;
    s.leading_since = None;
    s.serves = false;
    s.resync = None;
    s.snapshot = false;
    s.expired.clear();
    check_vote(g, n, zxid, epoch)
}

/// Checks the zxid and epoch that a LOOKING server sends to others when it votes for itself.
pub(super) fn vote_sent(g: &ProposalTree, n: usize, zxid: Zxid, epoch: Epoch) -> Checked {
    let s = &g.servers[n];
    // A candidate that has withdrawn sends the lowest epoch. Its zxid must still be true.
    let epoch = if epoch == Epoch::MIN { s.current } else { epoch };
    // A leader has truncated this server's log, but another server still votes for it with its old zxid. As in
    // ZooKeeper, a server adopts a larger vote even if the vote is for itself. This is safe because discovery compares
    // the real histories. `vote` checks the server's own initial vote.
    let is_old = s.cut && epoch == s.current && zxid > g.zxid(s.durable) && g.find(zxid, s.durable).is_some();
    if g.exceptions.allow(Exception::ElectionRace, is_old) {
        return Ok(());
    }
    check_vote(g, n, zxid, epoch)
}

fn check_vote(g: &ProposalTree, n: usize, zxid: Zxid, epoch: Epoch) -> Checked {
    let s = &g.servers[n];
    let (durable, logged, current, voter) = (s.durable, s.logged, s.current, s.voter);
    let (durable, logged) = (g.zxid(durable), g.zxid(logged));
    if !voter {
        // An observer announces the lowest possible zxid, so its vote never counts.
        return Ok(());
    }
    // Observers send Long.MIN_VALUE so that they are never elected. So does a server whose log shows that it is no
    // longer a voter.
    let abstains = zxid == Zxid::NONE || (zxid.0 == i64::MIN && (!voter || g.reconfig));
    if !abstains && zxid != durable {
        let second = format!("its durable log ends at {durable} (logged up to {logged})");
        return broken_by(
            "Z16",
            format!("the server votes with zxid {zxid}"),
            second,
            EarlierFact::of(Kind::Durable, n),
        );
    }
    if !abstains && epoch != current {
        let second = format!("its durable currentEpoch is {current}");
        let earlier = EarlierFact::of(Kind::EpochCurrent, n);
        return broken_by("Z16", format!("the server votes with epoch {epoch}"), second, earlier);
    }
    Ok(())
}

/// Checks the epochs that recovery read from disk.
pub(super) fn recovered(g: &mut ProposalTree, n: usize, accepted: Epoch, current: Epoch) -> Checked {
    let s = &mut g.servers[n];
    if (accepted < s.accepted || current < s.current) && !g.exceptions.allow(Exception::CorruptDisk, s.corrupted) {
        let first = format!("recovery finds acceptedEpoch {accepted} and currentEpoch {current}");
        let second =
            format!("acceptedEpoch {} and currentEpoch {} were durable before the restart", s.accepted, s.current);
        return broken_by("Z2", first, second, EarlierFact::of(Kind::EpochCurrent, n));
    }
    if current > accepted {
        return broken(
            "Z2",
            format!("recovery finds currentEpoch {current}"),
            format!("acceptedEpoch is only {accepted}"),
        );
    }
    s.accepted = accepted;
    s.current = current;
    s.acked_epoch = accepted;
    s.synced_epoch = 0;
    s.leading_since = None;
    Ok(())
}
