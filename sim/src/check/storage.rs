//! Checks durability: U1 acknowledged writes are never lost, U4 a purge keeps enough files, and U5 a server that cannot
//! write its log acknowledges nothing.
//!
//! U1 is checked when a write is acknowledged and when a server's durable log shrinks, in O(voters). U4 is checked when
//! a file is removed, in O(files). U5 is checked on every acknowledgement after a failed log write.

use quorate_core::event::{Dir, Event, FileName, Health, Role};
use quorate_core::ids::{Millis, Zxid};

use super::proposals::{ProposalTree, ROOT, Server};
use super::{Checked, broken, broken_by};
use crate::check::fact::EarlierFact;
use crate::check::fact::Kind;
use crate::check::trigger::Exception;
use crate::disk::{SimDisk, formats};

/// Checks a write that was acknowledged to a client.
pub(super) fn acknowledged(g: &mut ProposalTree, zxid: Zxid) -> Checked {
    let Some(at) = g.find(zxid, g.tip) else { return Ok(()) };
    if g.entry(at).depth > g.entry(g.acknowledged).depth {
        g.acknowledged = at;
        g.acknowledged_on_intact_disk = g.servers.iter().any(|s| s.voter && !s.corrupted && g.contains(s.durable, at));
    }
    check_acknowledged_durable(g, || format!("the write at {zxid} is acknowledged to a client"))
}

/// Checks that every acknowledged write is durable on a quorum, apart from disks that faults have corrupted, so it
/// survives the loss of any minority. The committed parts of durable logs are prefixes of each other, so checking the
/// newest write is enough.
pub(super) fn check_acknowledged_durable(g: &ProposalTree, what: impl Fn() -> String) -> Checked {
    if g.acknowledged == ROOT {
        return Ok(());
    }
    if g.is_safe(g.acknowledged) {
        return Ok(());
    }
    let copies = g.copies(g.acknowledged);
    let has = |s: &Server| g.contains(s.durable, g.acknowledged);
    let is_unreadable = |s: &Server| s.had_read_errors && s.health == Health::Damaged;
    let is_excused = |s: &Server| {
        g.exceptions.allow(Exception::CorruptDisk, s.corrupted)
            || g.exceptions.allow(Exception::FailedDisk, is_unreadable(s))
    };
    // A write made while other servers were down may exist only on corrupted disks, after an unreadable record. A
    // quorum then reports itself damaged, and no leader is elected until those disks are repaired.
    let reported_damaged = || g.is_quorum(|s| !has(s) && s.corrupted && s.health == Health::Damaged);
    if g.is_quorum(|s| has(s) || is_excused(s))
        && (copies > 0 || g.servers.iter().any(is_unreadable) || (!g.acknowledged_on_intact_disk && reported_damaged()))
    {
        return Ok(());
    }
    let known = format!(
        "only {} of {} voters have a durable copy of the acknowledged write {}",
        copies,
        g.voters,
        g.zxid(g.acknowledged)
    );
    broken_by("U1", what(), known, EarlierFact::about(Kind::Decided, g.zxid(g.acknowledged).0))
}

/// Checks that a valid snapshot and the complete log after it remain when a snapshot or log file is removed.
pub(super) fn unlinked(g: &ProposalTree, n: usize, name: &FileName, disk: &SimDisk) -> Checked {
    let s = &g.servers[n];
    if !(name.name.starts_with("snapshot.") || name.name.starts_with("log.")) {
        return Ok(());
    }
    // Files removed during a sync or during recovery are not purges.
    let ordered = s.resync.is_some() || s.snapshot;
    if s.role == Role::Recovering || s.health != Health::Intact || ordered || s.corrupted_since_start {
        return Ok(());
    }
    let snapshots = || disk.names(Dir::Data).filter_map(|name| Some((formats::snapshot_zxid(name)?, name)));
    let first = disk.names(Dir::Log).filter_map(formats::log_zxid).min();
    // The zxid that precedes the first record of the oldest log file.
    let before = first.map(|first| g.find(first, ROOT).map_or(Zxid(first.0 - 1), |at| g.zxid(g.entry(at).parent)));
    let recoverable_from = |z: &Zxid| *z >= g.zxid(s.durable) || before.is_some_and(|before| before <= *z);
    let is_valid = |name| !s.corrupted || disk.bytes(&FileName::new(Dir::Data, name)).is_some_and(formats::is_snapshot);
    if snapshots().any(|(z, name)| recoverable_from(&z) && is_valid(name)) {
        return Ok(());
    }
    let left: Vec<String> = snapshots().map(|(z, _)| z.to_string()).collect();
    let log = first.map_or_else(|| "no log file remains".to_owned(), |first| format!("the log now begins at {first}"));
    let known = format!(
        "{log}, and no remaining snapshot [{}] is both valid and recent enough to recover from",
        left.join(" ")
    );
    broken("U4", format!("the server removes {}", name.name), known)
}

/// Checks that a server whose log write has failed acknowledges nothing more, and leads for at most `bound` ms.
pub(super) fn after_failure(g: &ProposalTree, n: usize, event: &Event, now: Millis, bound: Millis) -> Checked {
    let s = &g.servers[n];
    let Some(since) = s.log_failed else { return Ok(()) };
    let acknowledges = matches!(
        event,
        Event::Acked(_)
            | Event::Durable(_)
            | Event::Decided(_)
            | Event::NewLeaderAcked { .. }
            | Event::EpochAcked(_)
            | Event::Established { .. }
    );
    if acknowledges || (s.leading_since.is_some() && now > since + bound) {
        let known = format!("a write to its log failed {} ms ago", now - since);
        return broken("U5", format!("the server reports {event:?} while {}", s.role.name()), known);
    }
    Ok(())
}

/// Checks that a server with a hung disk stops serving or leading, unless it leads followers that commit without it. It
/// has `bound` ms to detect the stall and as long again to act; the check allows three times `bound`. `event` is an
/// append or a commit.
pub(super) fn while_writing(g: &ProposalTree, n: usize, event: &Event, now: Millis, bound: Millis) -> Checked {
    let s = &g.servers[n];
    let Some(since) = s.writing.filter(|since| now > since + 3 * bound) else { return Ok(()) };
    // The clients of a standalone server have no other server to go to.
    if s.role != Role::Standalone && (s.serves || s.leading_since.is_some()) {
        let known = format!("its log writes have been stalled for {} ms", now - since);
        return broken_by(
            "U5",
            format!("the server reports {event:?} while {}", s.role.name()),
            known,
            EarlierFact::of(Kind::Logged, n),
        );
    }
    Ok(())
}
