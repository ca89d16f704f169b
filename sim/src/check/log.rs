//! Checks transaction logs: Z4 integrity, Z10 truncation, Z13 ACK only after fsync, Z14 no gaps, Z15 process
//! consistency, Z17 counters, Z18 illegal messages, and U1, U2 and U3 at recovery.
//!
//! These checks run on every proposal, append, fsync, ACK, truncation, ACK(NEWLEADER) and recovery. Each costs O(1),
//! apart from traversing uncommitted proposals.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::error::ProtocolError;
use quorate_core::event::{Health, Role};
use quorate_core::ids::{Epoch, Sid, Zxid};

use super::proposals::{ProposalId, ProposalTree};
use super::{Checked, broken, broken_by};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::check::trigger::Exception;
use crate::spec::FaultKind;

/// Checks a server that closes its connection to server `sid` because of the protocol error `what`. `injected` holds
/// the kinds of faults that have occurred in this run.
pub(super) fn protocol_error(
    g: &ProposalTree,
    sid: Sid,
    what: ProtocolError,
    injected: &BTreeSet<FaultKind>,
) -> Checked {
    let occurred = |kinds: [FaultKind; 2]| kinds.iter().any(|kind| injected.contains(kind));
    let is_explained = match what {
        ProtocolError::NewerHistory | ProtocolError::StaleEpoch => g.exceptions.allow(Exception::ElectionRace, true),
        ProtocolError::NotificationLength => {
            g.exceptions.allow(Exception::CorruptVotes, occurred([FaultKind::Corrupt, FaultKind::Garbage]))
        }
        // The error is true: the other end has this server's id, or is this server.
        ProtocolError::DuplicateId => occurred([FaultKind::Clone, FaultKind::AddressChange]),
        _ => false,
    };
    if is_explained {
        return Ok(());
    }
    broken(
        "Z18",
        format!("the server closes its connection to server {sid} because of a protocol error ({what})"),
        "no injected fault explains that error".into(),
    )
}

/// Checks a leader's proposal and adds it to the proposal tree.
pub(super) fn proposed(g: &mut ProposalTree, n: usize, zxid: Zxid, hash: u64, record: &Bytes) -> Checked {
    let what = || format!("the server proposes {zxid}");
    match g.leaders.get(&zxid.epoch()) {
        Some(leader) if *leader == n => {}
        Some(other) => {
            let second = format!("server {} is the leader of that epoch", g.servers[*other].sid);
            let earlier = EarlierFact::about(Kind::Established, zxid.epoch()).at(*other);
            return broken_by("Z1", what(), second, earlier);
        }
        None => return broken("Z1", what(), "no leader is established in that epoch".into()),
    }
    let (parent, applied) = (g.servers[n].logged, g.servers[n].applied);
    if let Some(duplicate) = g.find(zxid, parent) {
        let second = format!("{zxid} was already proposed with hash {:#x}", g.entry(duplicate).hash);
        let earlier = EarlierFact::about(Kind::Proposed, zxid.0);
        return broken_by("Z4", format!("the server proposes {zxid} with hash {hash:#x}"), second, earlier);
    }
    let before = g.zxid(parent);
    let first_of_epoch = zxid.epoch() > before.epoch() && zxid.counter() == 1;
    if zxid != before.next() && !first_of_epoch {
        return broken_by("Z14", what(), format!("its log ends at {before}"), EarlierFact::of(Kind::Logged, n));
    }
    if zxid.counter() > g.epoch_len {
        return broken("Z17", what(), format!("the highest zxid counter allowed in an epoch is {:#x}", g.epoch_len));
    }
    // A standalone server moves to the next epoch without waiting for its proposals.
    if first_of_epoch && !g.servers[n].is_standalone {
        // Ignore what later leaders have committed in the meantime: no server acknowledges this leader any more.
        let mut old = g.tip;
        while g.zxid(old).epoch() >= zxid.epoch() {
            old = g.entry(old).parent;
        }
        if parent != old || applied != old {
            let second = format!(
                "earlier epochs committed up to {}, its log ends at {before}, and it has applied up to {}",
                g.zxid(old),
                g.zxid(applied)
            );
            let earlier = EarlierFact::about(Kind::Decided, g.zxid(old).0);
            return broken_by(
                "Z8",
                format!("the server proposes {zxid} as the first transaction of its epoch"),
                second,
                earlier,
            );
        }
    }
    g.propose(zxid, hash, parent, record.clone());
    Ok(())
}

/// Checks a transaction that a server appends to its log.
pub(super) fn logged(g: &mut ProposalTree, n: usize, zxid: Zxid, hash: u64) -> Checked {
    let end = g.servers[n].logged;
    let Some(at) = g.find(zxid, end) else {
        return broken("Z4", format!("the server logs {zxid}"), "no leader proposed that zxid".into());
    };
    let e = g.entry(at);
    if e.hash != hash {
        let earlier = EarlierFact::about(Kind::Proposed, zxid.0);
        let second = format!("the leader proposed it with hash {:#x}", e.hash);
        return broken_by("Z4", format!("the server logs {zxid} with hash {hash:#x}"), second, earlier);
    }
    if e.parent != end {
        let second = format!("in the leader's log that transaction follows {}", g.zxid(e.parent));
        let earlier = EarlierFact::about(Kind::Proposed, zxid.0);
        return broken_by("Z14", format!("the server logs {zxid} after {}", g.zxid(end)), second, earlier);
    }
    let s = &g.servers[n];
    // A learner that reconnects without an election can meet a later epoch, and syncs again.
    if s.synced_epoch >= s.acked_epoch.max(1) && zxid.epoch() > s.current && !s.is_standalone {
        let earlier = EarlierFact::of(Kind::EpochCurrent, n);
        return broken_by(
            "Z2",
            format!("the server logs {zxid}"),
            format!("its durable currentEpoch is {}", s.current),
            earlier,
        );
    }
    g.servers[n].logged = at;
    Ok(())
}

/// Checks a server's report that its log is fsynced up to `zxid`.
pub(super) fn durable(g: &mut ProposalTree, n: usize, zxid: Zxid) -> Checked {
    let s = &g.servers[n];
    let (end, before) = (s.logged, s.durable);
    let at = g.entry_at_or_before(end, zxid);
    if g.zxid(at) != zxid && g.exceptions.allow(Exception::CorruptDisk, s.snapshot && s.corrupted_since_start) {
        // A snapshot is replacing a diverged tree, and the pending writes to the old log are still completing.
        return Ok(());
    }
    if g.zxid(at) != zxid {
        // A snapshot of the empty history has no entry of its own.
        let second = format!("its log, which ends at {}, does not contain that zxid", g.zxid(end));
        return broken_by(
            "Z14",
            format!("the server reports {zxid} as durable"),
            second,
            EarlierFact::of(Kind::Logged, n),
        );
    }
    if g.entry(at).depth > g.entry(before).depth || g.servers[n].snapshot {
        g.set_durable(n, at);
    }
    Ok(())
}

/// Checks the ACK of a proposal, whether a follower sends it or a leader counts its own.
pub(super) fn acked(g: &mut ProposalTree, n: usize, zxid: Zxid) -> Checked {
    let s = &g.servers[n];
    let durable = g.zxid(s.durable);
    if zxid > durable || g.zxid(g.entry_at_or_before(s.durable, zxid)) != zxid {
        let second = format!("its log is only durable up to {durable}");
        return broken_by("Z13", format!("the server acknowledges {zxid}"), second, EarlierFact::of(Kind::Durable, n));
    }
    if s.synced_epoch == 0 || s.synced_epoch < s.acked_epoch {
        let second = format!("it has sent ACKEPOCH({}) and is synced in epoch {}", s.acked_epoch, s.synced_epoch);
        return broken_by(
            "Z3",
            format!("the server acknowledges {zxid}"),
            second,
            EarlierFact::of(Kind::EpochAcked, n),
        );
    }
    Ok(())
}

/// Checks a learner that sends ACK(NEWLEADER).
pub(super) fn newleader_acked(g: &mut ProposalTree, n: usize, epoch: Epoch, last: Zxid) -> Checked {
    let what = || format!("the server sends ACK(NEWLEADER) for epoch {epoch}");
    if g.servers[n].snapshot {
        let end = g.servers[n].logged;
        g.set_durable(n, end);
        g.servers[n].snapshot = false;
    }
    let s = &g.servers[n];
    let (durable, logged) = (g.zxid(s.durable), g.zxid(s.logged));
    if s.durable != s.logged || logged != last {
        let second =
            format!("its log is durable up to {durable}, written up to {logged}, and reported to end at {last}");
        return broken_by("Z13", what(), second, EarlierFact::of(Kind::Durable, n));
    }
    if s.current != epoch {
        let second = format!("its durable currentEpoch is {}", s.current);
        return broken_by("Z13", what(), second, EarlierFact::of(Kind::EpochCurrent, n));
    }
    if logged.epoch() > s.current {
        let second = format!("its log ends at {logged} and its durable currentEpoch is {}", s.current);
        return broken_by("Z2", what(), second, EarlierFact::of(Kind::Logged, n));
    }
    if epoch < s.acked_epoch {
        let second = format!("it already sent ACKEPOCH({})", s.acked_epoch);
        return broken_by("Z3", what(), second, EarlierFact::of(Kind::EpochAcked, n));
    }
    // Compare only with a leader that still leads. One that has crashed may have lost unacknowledged proposals or
    // corrupted data. Until it is established, the first server in the epoch has its history, but may be a follower.
    let established = g.leaders.get(&epoch);
    if let Some(leader) = established.or(g.opened.get(&epoch).map(|(first, _)| first))
        && g.servers[*leader].role == Role::Leading
        && g.servers[*leader].current == epoch
        && (established.is_none() || g.servers[*leader].leading_since.is_some())
        && !g.contains(g.servers[*leader].logged, s.logged)
    {
        let second = format!("the log of its leader, server {}, ends at {}", g.servers[*leader].sid, {
            let end = g.servers[*leader].logged;
            g.zxid(end)
        });
        let earlier = EarlierFact::of(Kind::Logged, *leader);
        return broken_by("Z15", format!("{} with a log that ends at {logged}", what()), second, earlier);
    }
    let s = &mut g.servers[n];
    s.synced_epoch = epoch;
    s.newleader = s.newleader.max(epoch);
    s.resync = None;
    // The server still counts as corrupted: bytes that it has not read yet may be corrupt.
    s.was_repaired |= s.health == Health::Damaged;
    s.health = Health::Intact;
    Ok(())
}

/// Checks the removal of all log entries after `to`.
pub(super) fn truncated(g: &mut ProposalTree, n: usize, to: Zxid) -> Checked {
    let end = g.servers[n].logged;
    let cut = g.entry_at_or_before(end, to);
    if cut != end && g.servers[n].resync.is_none() {
        let second = format!("no leader requested a truncation, and the log ended at {}", g.zxid(end));
        return broken_by(
            "Z10",
            format!("the server truncates its log to {to}"),
            second,
            EarlierFact::of(Kind::Logged, n),
        );
    }
    check_keeps_committed(g, n, cut, || format!("the server truncates its log to {to}"))?;
    g.servers[n].logged = cut;
    g.servers[n].cut |= cut != end;
    let durable = g.servers[n].durable;
    let durable = g.entry_at_or_before(durable, to);
    g.set_durable(n, durable);
    Ok(())
}

fn check_keeps_committed(g: &ProposalTree, n: usize, to: ProposalId, what: impl Fn() -> String) -> Checked {
    let had = g.last_committed(g.servers[n].logged);
    if g.loses_committed(n, had, to) {
        let second = format!("that removes the committed transaction {} from its log", g.zxid(had));
        return broken_by("Z10", what(), second, EarlierFact::about(Kind::Decided, g.zxid(had).0));
    }
    Ok(())
}

/// Checks the zxid of a snapshot that replaced the tree, loaded from disk or sent by a leader, and returns its
/// proposal.
pub(super) fn replaced(g: &mut ProposalTree, n: usize, zxid: Zxid) -> Result<ProposalId, super::BrokenInvariant> {
    let near = g.servers[n].logged;
    match g.find(zxid, near) {
        Some(at) if g.entry(at).committed || g.may_load_uncommitted(n, at) => Ok(at),
        Some(_) => broken("Z5", format!("the server loads a snapshot at {zxid}"), format!("{zxid} is not committed")),
        None => broken("Z4", format!("the server loads a snapshot at {zxid}"), "no leader proposed that zxid".into()),
    }
}

/// Checks the log that recovery found, which ends at `last`.
pub(super) fn recovered(
    g: &mut ProposalTree,
    n: usize,
    last: Zxid,
    health: Health,
    injected: &BTreeSet<FaultKind>,
) -> Checked {
    let (s, disks_lie) = (&g.servers[n], injected.contains(&FaultKind::LyingDisk));
    // Only a digest may show the loss of an old log. The judge of integrity knows whether a zxid should have.
    let is_reported = s.diverged_at.is_some() && injected.contains(&FaultKind::LoseFiles);
    let (durable, resync, corrupted) = (s.durable, s.resync, s.corrupted);
    if s.log_has_gap && health != Health::Damaged && !is_reported {
        let what = format!("recovery finds a log that ends at {last} ({health:?})");
        return broken("U2", what, "records are missing from the middle of that log".into());
    }
    let Some(at) = g.find(last, durable) else {
        return broken(
            "Z4",
            format!("recovery finds a log that ends at {last}"),
            "no leader proposed that zxid".into(),
        );
    };
    // A server must not mistake a damaged record for the end of the log. If it has lost data, it must report that.
    let silent = health == Health::Intact && corrupted && resync.is_none();
    if silent && !g.contains(at, g.last_committed(durable)) {
        let second = format!("{} was committed and durable on this server", g.zxid(g.last_committed(durable)));
        return broken("U2", format!("recovery finds a log that ends at {last} ({health:?})"), second);
    }
    // A partial history on an empty server is not a copy. The server did not count towards any quorum, and still does
    // not.
    let empty = resync.is_some() && s.health == Health::Empty && health == Health::Empty;
    // A proposal that an observer logged as a follower may commit after its sync. No quorum counts that copy.
    let observer = resync.is_some() && s.resyncs_as_observer && health == Health::Doubtful;
    let allow = |exception, applies| g.exceptions.allow(exception, applies);
    // `Damaged` needs a cause, which is checked below.
    let is_excused = || {
        allow(Exception::CorruptDisk, corrupted)
            || allow(Exception::InterruptedSync, empty || observer)
            || health == Health::Damaged
    };
    let lost_records = || {
        let second = format!("the log was durable up to {}", g.zxid(durable));
        let earlier = EarlierFact::of(Kind::Durable, n);
        broken_by("U1", format!("recovery finds a log that ends at {last} ({health:?})"), second, earlier)
    };
    if resync.is_none() && !g.contains(at, durable) && !is_excused() {
        return lost_records();
    }
    if g.loses_committed(n, durable, at) && !is_excused() {
        let second = format!("{} was committed and durable on this server", g.zxid(g.last_committed(durable)));
        let earlier = EarlierFact::about(Kind::Decided, g.zxid(g.last_committed(durable)).0);
        return broken_by("U1", format!("recovery finds a log that ends at {last} ({health:?})"), second, earlier);
    }
    // `Damaged` needs a cause:
    // - A snapshot that was being installed replaced a longer log, and the leader has not yet sent the rest.
    // - A read failed since this restart. (A server that cannot write never gets here.) An I/O error before the restart
    //   does not count: the server exits on it, and afterwards rewrites whatever it acknowledges.
    // - The server's log could not be truncated, so it stays damaged until it has recorded a sync with a leader.
    let known = g.servers[n].health == Health::Damaged || g.servers[n].was_repaired;
    if health == Health::Damaged
        && !allow(Exception::CorruptDisk, corrupted)
        && !allow(Exception::InterruptedSync, resync.is_some())
        && !allow(Exception::FailedDisk, g.servers[n].failing || known)
    {
        // The server is right to report what a lying disk has lost, so the finding is the loss.
        if disks_lie && !g.contains(at, durable) {
            return lost_records();
        }
        let second = if disks_lie { "every fsync had reported success" } else { "no fault has damaged this disk" };
        return broken("U3", format!("recovery reports {health:?} at {last}"), second.into());
    }
    // The server may have completed a requested truncation and crashed before reporting it.
    let cut = resync.is_some() && !g.contains(at, durable);
    g.servers[n].logged = at;
    g.set_durable(n, at);
    let s = &mut g.servers[n];
    s.cut |= cut;
    s.resync = None;
    s.snapshot = false;
    s.had_read_errors = health == Health::Damaged && (s.failing || (s.had_read_errors && known));
    (s.health, s.was_repaired) = (health, false);
    Ok(())
}
