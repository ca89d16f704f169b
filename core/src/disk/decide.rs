//! Decides what follows from the files that recovery has read: the health, the state record, where the log is cut, and
//! whether a standalone server starts. It performs no I/O.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::config::PeerConfig;
use crate::disk::SESSION_ID_RESERVATION_MS;
use crate::disk::files::{Files, LogPosition, name};
use crate::disk::health::{Evidence, Holds, Loss, Row};
use crate::disk::origin::Origin;
use crate::disk::reconcile::EpochFiles;
use crate::disk::recover::Recovery;
use crate::disk::scan::Verdict;
use crate::disk::state::{StateRecord, Trust};
use crate::event::{Dir, Health};
use crate::ids::{Millis, Zxid};
use crate::mutant::plant;

pub(super) struct Findings<'a> {
    pub(super) read: &'a Recovery,
    pub(super) files: &'a Files,
    /// The state record, as far as it applies to the origin of the files.
    pub(super) state: StateRecord,
    /// The highest zxid in the log and the loaded snapshot.
    pub(super) last: Zxid,
    pub(super) verdict: Verdict,
}

pub(super) struct Plan {
    pub(super) health: Health,
    pub(super) state: StateRecord,
    /// The end of the valid log, if something follows it.
    pub(super) truncate_at: Option<LogPosition>,
    /// What is missing or unreadable, and the last zxid that the log had if that is known.
    pub(super) damage: Option<String>,
    pub(super) log_end: Option<Zxid>,
    pub(super) refusal: Option<Refusal>,
    pub(super) warnings: Vec<String>,
}

/// Why a standalone server does not start. It has no peer that could repair it, and changes nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Refusal {
    /// It waits for its files, or for an operator.
    Damage(String),
    Exit(String),
}

pub(super) fn decide(findings: Findings<'_>, cfg: &PeerConfig, wall_ms: Millis) -> Plan {
    let Findings { read, files, mut state, last, verdict } = findings;
    let is_member = cfg.ensemble.is_some();
    let contradiction = take_epochs(&mut state, read, last, is_member).or_else(|| read.untrusted.clone());
    let evidence = Evidence {
        recorded: state.trust,
        has_contradiction: contradiction.is_some(),
        loss: match &verdict {
            Verdict::Whole => Loss::None,
            Verdict::Torn(tear) => {
                let is_interrupted = tear.interrupted;
                plant!(cfg.mutants, InterruptedWriteIsDoubtful => let is_interrupted = false);
                if is_interrupted { Loss::None } else { Loss::Possible }
            }
            Verdict::Damaged(..) => Loss::Certain,
        },
        has_lost_watermark: read.has_lost_watermark() && is_member,
        holds: match last > Zxid::ZERO || state.current > 0 {
            true => Holds::History,
            false if files.is_empty() => Holds::NoFiles,
            false => Holds::NoHistory,
        },
        is_initialised: read.has(Dir::Base, name::INITIALIZE),
        may_create: cfg.storage.autocreate,
    };
    let (row, log_end) = (evidence.row(), read.log_end.filter(|_| contradiction.is_none()));

    // The next start finds such a loss again, unless the files have come back.
    let stays_visible =
        row == Row::Lost && read.origin == Origin::Own && contradiction.is_none() && !read.has_lost_watermark();
    state.trust = if stays_visible { state.trust } else { evidence.trust() };
    // A history that began in an empty directory has a valid log before it has a snapshot.
    let starts_empty = state.fresh || (files.is_empty() && !stays_visible);
    state.fresh = read.base.is_none() && state.trust != Trust::Damaged && starts_empty;
    if read.base.is_some() && read.origin != Origin::Own {
        // ZooKeeper also purges logs, so assume that the log before the oldest snapshot is gone.
        state.behind = files.snaps.first().map_or(Zxid::ZERO, |s| s.zxid);
    }
    if read.scan.as_ref().is_some_and(|scan| !scan.has_seen(last)) {
        // The log does not reach this snapshot, as on an observer that keeps no log. Record that older snapshots
        // are unusable, because the zxids would not reveal the gap if a new epoch starts after it.
        state.behind = state.behind.max(last);
    }
    // Session ids must never be reused, even if the wall clock has gone backwards.
    state.ids = wall_ms.max(state.ids + 1) + SESSION_ID_RESERVATION_MS;

    let verdict = match (verdict, contradiction) {
        (Verdict::Whole | Verdict::Torn(_), Some(what)) => Verdict::Damaged(what, None),
        (verdict, _) => verdict,
    };
    let damage = if let Verdict::Damaged(what, _) = &verdict { Some(what.clone()) } else { None };
    let refusal = damage.clone().map(Refusal::Damage).or_else(|| refusal(row)).filter(|_| !is_member);
    let lost_mark = "quorate/watermark is missing or corrupt, so this server cannot prove that its log is complete";
    let lost_mark = (read.has_lost_watermark() && row != Row::RecordedDamage).then(|| lost_mark.into());
    let warnings = lost_mark.into_iter().chain(explain(&verdict, log_end).filter(|_| refusal.is_none())).collect();
    Plan { health: row.health(), state, truncate_at: verdict.valid_end(), damage, log_end, refusal, warnings }
}

/// Takes missing epochs from the log, and raises `currentEpoch` if an intent file allows it. Returns a description if a
/// member's log reaches an epoch that neither accounts for.
fn take_epochs(state: &mut StateRecord, read: &Recovery, last: Zxid, is_member: bool) -> Option<String> {
    let epoch = last.epoch().max(0);
    let known = read.current.map(|current| EpochFiles::of(read).intent.at_least(current));
    let is_beyond = is_member && known.is_some_and(|known| epoch > known);
    state.current = read.current.filter(|current| is_beyond || *current > epoch).unwrap_or(epoch);
    state.accepted = state.accepted.max(state.current).max(epoch);
    is_beyond.then(|| format!("the log reaches {last}, but currentEpoch is {}", state.current))
}

fn refusal(row: Row) -> Option<Refusal> {
    let advice = "if that is intended, create the file initialize in dataDir or enable db.autocreate";
    match row {
        Row::NotCreated => Some(Refusal::Exit(format!("the data directory is empty: {advice}"))),
        Row::RecordedDamage => Some(Refusal::Damage("it was so as a member, and no leader has repaired it".into())),
        _ => None,
    }
}

fn explain(verdict: &Verdict, log_end: Option<Zxid>) -> Option<String> {
    Some(match verdict {
        Verdict::Whole => return None,
        Verdict::Torn(tear) if tear.interrupted => {
            format!("{}: the write was interrupted and never acknowledged; truncating the incomplete record", tear.what)
        }
        Verdict::Torn(tear) => format!(
            "{}: truncating the end of the log; any acknowledged transactions in it are from the last second before \
             the server stopped",
            tear.what
        ),
        Verdict::Damaged(what, _) => {
            let counts = match log_end {
                Some(end) => format!("counts only for a leader that has everything up to {end}"),
                None => "does not count towards a quorum".into(),
            };
            format!("this server's data is damaged, and it {counts} until it has synced with a leader: {what}")
        }
    })
}
