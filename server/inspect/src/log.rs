//! `quorate log`: prints transactions, one per line.

use std::ops::ControlFlow;

use quorate_core::ids::Zxid;
use quorate_support::text;

use crate::Result;
use crate::args::Log;
use crate::changes::DecodedTxn;
use crate::out::Out;
use crate::reader::{self, Damage, LogItem, OnDamage};
use crate::sources::{self, DataFile};

pub(super) fn run(options: &Log) -> Result<bool> {
    let logs = sources::logs(&options.files)?;
    let mut out = Out::new();
    let mut intact = true;
    for (i, log) in logs.iter().enumerate() {
        // Skip files outside the requested range. A file's zxids lie between the zxid in its name and that in the next
        // file's name.
        let next = logs.get(i + 1).filter(|next| next.path.parent() == log.path.parent()).and_then(|next| next.zxid);
        let before = options.from.is_some_and(|from| next.is_some_and(|next| next <= from && Some(next) > log.zxid));
        let after = options.to.is_some_and(|to| log.zxid.is_some_and(|first| first > to));
        if before || after {
            continue;
        }
        intact &= read(log, &mut out, &mut |change, out| {
            let header = &change.header;
            if options.to.is_some_and(|to| header.zxid > to) {
                return ControlFlow::Break(());
            }
            let wanted = options.from.is_none_or(|from| header.zxid >= from)
                && options.session.is_none_or(|session| header.session == session)
                && options.since.is_none_or(|since| header.time >= since)
                && options.path.as_ref().is_none_or(|path| change.touches(path));
            if wanted {
                out.line(&if options.json { change.json() } else { change.line() });
            }
            ControlFlow::Continue(())
        })?;
        if out.is_closed() {
            break;
        }
    }
    Ok(intact)
}

/// Calls `each` for every transaction of one file, and reports damage on standard error. Returns false if the file has
/// damage other than a torn end.
pub(super) fn read(
    log: &DataFile,
    out: &mut Out,
    each: &mut dyn FnMut(&DecodedTxn<'_>, &mut Out) -> ControlFlow<()>,
) -> Result<bool> {
    let shown = log.shown();
    sources::refuse_snapshot(log)?;
    let size = std::fs::metadata(&log.path).map_or(0, |meta| meta.len());
    let (mut intact, mut last) = (true, Zxid::ZERO);
    reader::read(log, OnDamage::Skip, &mut |item| {
        match item {
            LogItem::Record(record, _) => {
                last = record.zxid;
                if let Some(change) = DecodedTxn::new(&record.payload) {
                    each(&change, out)?;
                }
            }
            LogItem::Damage(damage) => {
                intact &= is_harmless(log, &damage);
                out.note(&describe_damage(&shown, &damage, last));
            }
            LogItem::Progress(at) => {
                out.progress(|| format!("{shown}: {} of {}, at {last}", text::size(at), text::size(size.max(at))));
            }
        }
        if out.is_closed() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(intact)
}

/// Returns whether the damage is only a torn end of the newest log, which a server truncates during recovery.
fn is_harmless(log: &DataFile, damage: &Damage) -> bool {
    damage.resumes.is_none() && sources::is_newest_log(log) && !sources::is_foreign(log)
}

fn describe_damage(shown: &str, damage: &Damage, last: Zxid) -> String {
    let Damage { at, what, resumes } = damage;
    let rest = match resumes {
        Some((zxid, at)) => format!("the log resumes with {zxid} at byte {at}"),
        None => "the rest of the file is unreadable".to_owned(),
    };
    format!("{shown}: {what} at byte {at}, after {last}; {rest}. Use --verify to see what a server would do")
}
