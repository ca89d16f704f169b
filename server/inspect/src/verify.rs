//! `quorate log --verify`: checks log files by the rules of a server's recovery.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use quorate_core::disk::inspect::{LogCheck, LogPosition, RENAMED, Tear, Verdict};
use quorate_core::ids::Zxid;
use quorate_core::wire::snapshot::NullSink;
use quorate_support::text;
use serde::Serialize;

use crate::out::Out;
use crate::reader::{self, LogItem, OnDamage};
use crate::sources::{self, DataFile, Durable};
use crate::{Result, snapshot_file};

/// How many times recently modified logs are checked again, because a server may have been in the middle of writing a
/// record.
const RETRIES: usize = 3;
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The number and the zxid range of the transactions in one log file.
#[derive(Clone, Debug, Default, Serialize)]
struct Content {
    file: String,
    transactions: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    first: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last: Option<String>,
}

/// The result of verifying the logs of one directory.
#[derive(Debug, Serialize)]
struct Report {
    verdict: &'static str,
    last_zxid: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    what: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    server: Option<String>,
    files: Vec<Content>,
}

/// The result of checking a sequence of logs, and the last valid zxid.
struct CheckResult {
    finding: Verdict,
    last: Zxid,
    contents: Vec<Content>,
}

/// What a server would find when it starts.
struct Recovery {
    /// The zxid of the newest readable snapshot.
    base: Option<Zxid>,
    /// The newer snapshots, which cannot be read, and the problem with each.
    unreadable: Vec<(DataFile, String)>,
    last: Zxid,
    damage: Option<String>,
}

pub(super) fn run(given: &[PathBuf], json: bool) -> Result<bool> {
    let logs = sources::logs(given)?;
    logs.iter().try_for_each(sources::refuse_snapshot)?;
    let mut out = Out::new();
    let mut intact = true;
    for dir in logs.chunk_by(|a, b| a.path.parent() == b.path.parent() && a.zxid < b.zxid) {
        let report = report(dir, &mut out)?;
        intact &= report.verdict != "damaged";
        if json { out.object(&report) } else { print(&report, &mut out) }
    }
    Ok(intact)
}

fn print(report: &Report, out: &mut Out) {
    for Content { file, transactions, first, last } in &report.files {
        let range = first.iter().zip(last).map(|(first, last)| format!(", {first} to {last}")).next();
        let file = text::path(file);
        out.line(&format!("{file}: {}{}", text::count(*transactions, "transaction"), range.unwrap_or_default()));
    }
    match (&report.what, &report.server) {
        (Some(what), Some(server)) => {
            out.line(&format!("{}: {}", report.verdict, text::path(what)));
            out.line(&format!("the last good transaction is {}", report.last_zxid));
            out.line(&format!("quorate serve: {server}"));
        }
        _ => out.line(&format!("intact, up to {}", report.last_zxid)),
    }
}

fn report(logs: &[DataFile], out: &mut Out) -> Result<Report> {
    let (all, snapshots) = sources::siblings(&logs[0].path)?;
    let is_whole_dir = logs.len() == all.len() && logs[0].zxid.is_some();
    // The watermark describes the end of the newest log. An older log needs none, because its successor shows where it
    // must end.
    let newest = logs.last().is_some_and(sources::is_newest_log);
    let durable = if newest { Durable::read(&logs[0].path)? } else { Durable::default() };
    let zxids: Vec<Zxid> = snapshots.iter().filter_map(|snapshot| snapshot.zxid).collect();
    let start = Start { base: Zxid(first_zxid(&logs[0])?.0 - 1), durable: &durable, unreadable: &[] };
    let CheckResult { finding, last, contents } = check_logs(logs, start, &zxids, out)?;
    let is_sound = finding == Verdict::Whole || (newest && matches!(finding, Verdict::Torn(_)));
    // A file under another name is not among those that a server would read.
    let needs_recovery = !snapshots.is_empty() && logs[0].zxid.is_some() && (is_whole_dir || !is_sound);
    let recovery = needs_recovery.then(|| recover(&snapshots, &all, is_sound, out)).transpose()?;
    if is_whole_dir {
        note_unread_files(logs, recovery.as_ref(), out);
    }
    let name = |file: usize| logs[file].shown();
    let report = Report {
        verdict: "whole",
        last_zxid: last.to_string(),
        file: None,
        offset: None,
        what: None,
        server: None,
        files: contents,
    };
    if is_sound && let Some(Recovery { damage: Some(what), last, .. }) = &recovery {
        let (what, server) = (Some(what.clone()), Some(consequence(recovery.as_ref(), *last)));
        return Ok(Report { verdict: "damaged", last_zxid: last.to_string(), what, server, ..report });
    }
    Ok(match finding {
        Verdict::Whole => report,
        Verdict::Torn(Tear { place: LogPosition { file, at }, what, interrupted, .. }) if newest => {
            let server = if interrupted {
                "would truncate this record; its write was interrupted, so it was never acknowledged"
            } else {
                "would truncate this record; it may have been acknowledged in the last second before the server \
                 stopped, so an ensemble member would sync with a leader before it counts towards a quorum"
            };
            let (file, offset, what) = (Some(name(file)), Some(at), Some(what));
            Report { verdict: "torn", file, offset, what, server: Some(server.to_owned()), ..report }
        }
        Verdict::Torn(Tear { ref what, .. }) | Verdict::Damaged(ref what, _) => {
            let server = Some(consequence(recovery.as_ref(), last));
            let (file, offset) = finding.valid_end().map(|place| (name(place.file), place.at)).unzip();
            Report { verdict: "damaged", file, offset, what: Some(what.clone()), server, ..report }
        }
    })
}

/// Reports the files of a directory that a server cannot read, even if it does not need them.
fn note_unread_files(logs: &[DataFile], recovery: Option<&Recovery>, out: &mut Out) {
    for path in sources::renamed_siblings(&logs[0].path) {
        out.note(&format!("warning: {}: {RENAMED}", text::path(&path.to_string_lossy())));
    }
    for log in logs.iter().filter(|log| !log.is_renamed() && sources::is_foreign(log)) {
        out.note(&format!("warning: {}: not a transaction log, or compressed or encrypted", log.shown()));
    }
    let snapshots = recovery.iter().flat_map(|recovery| &recovery.unreadable);
    for (snapshot, what) in snapshots.filter(|(snapshot, _)| !snapshot.is_renamed()) {
        snapshot_file::report_unreadable(snapshot, what, out);
    }
}

/// Implements [`super::last_recoverable_zxid`].
pub(super) fn newest(data_dir: &Path, log_dir: &Path) -> Result<(Zxid, Option<String>)> {
    let found = recover(&sources::snapshots_in(data_dir)?, &sources::logs_in(log_dir)?, false, &mut Out::new())?;
    Ok((found.last, found.damage))
}

/// Reads what a server reads: the newest readable snapshot, and the logs after it. If the logs are known to be `sound`,
/// they are read again only to see whether they make up for an unreadable snapshot.
fn recover(snapshots: &[DataFile], logs: &[DataFile], sound: bool, out: &mut Out) -> Result<Recovery> {
    let mut found = Recovery { base: None, unreadable: Vec::new(), last: Zxid::ZERO, damage: None };
    for snapshot in snapshots.iter().rev() {
        match snapshot_file::load(snapshot, &mut NullSink, out) {
            Ok(Ok(_)) => {
                found.base = snapshot.zxid;
                break;
            }
            Ok(Err(what)) | Err(what) => found.unreadable.push((snapshot.clone(), what)),
        }
    }
    found.last = found.base.unwrap_or(Zxid::ZERO);
    if found.base.is_none() && !snapshots.is_empty() {
        found.damage = Some("no snapshot can be read".to_owned());
    } else if !sound || !found.unreadable.is_empty() {
        let beside = snapshots.last().or(logs.last()).filter(|_| !logs.is_empty());
        let durable = beside.map(|file| Durable::read(&file.path)).transpose()?.unwrap_or_default();
        let unreadable: Vec<Zxid> = found.unreadable.iter().filter_map(|(snapshot, _)| snapshot.zxid).collect();
        let start = Start { base: found.last, durable: &durable, unreadable: &unreadable };
        let checked = check_logs(&logs[sources::first_after(logs, found.last)..], start, &[], out)?;
        found.last = checked.last;
        found.damage = if let Verdict::Damaged(what, _) = checked.finding { Some(what) } else { None };
    }
    Ok(found)
}

/// Describes what a server would do about damage after the zxid `last`. `recovery` is `None` if its snapshots are not
/// known.
fn consequence(recovery: Option<&Recovery>, last: Zxid) -> String {
    if let Some(Recovery { base: Some(base), damage: None, .. }) = recovery {
        return format!(
            "would start from snapshot {base}, which is newer than the damage, and lose no data; the damage \
             affects only the history and recovery from older snapshots"
        );
    }
    let last = recovery.map_or(last, |recovery| recovery.last);
    let unless = if recovery.is_none() { "unless its dataDir has a snapshot newer than the damage, " } else { "" };
    format!(
        "{unless}an ensemble member would start, and would not count towards a quorum until it has synced from the \
         leader; a standalone server would not serve: restore a backup, or accept the loss of everything after \
         {last} (quorate members resolve ZOO.CFG)"
    )
}

/// Returns the zxid of the log's first record, or the zxid in its name if that record is unreadable.
fn first_zxid(log: &DataFile) -> Result<Zxid> {
    let mut first = log.zxid.unwrap_or(Zxid(1));
    reader::read(log, OnDamage::Stop, &mut |item| match item {
        LogItem::Record(record, _) => {
            first = record.zxid;
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    })?;
    Ok(first)
}

/// The state from which logs are checked.
#[derive(Clone, Copy)]
struct Start<'a> {
    /// The zxid that the first record must follow.
    base: Zxid,
    durable: &'a Durable,
    /// The zxids of unreadable snapshots, which the logs must cover.
    unreadable: &'a [Zxid],
}

/// Checks a sequence of logs. A learner that was synced with one of the `snapshots` has a valid gap before it, so the
/// check restarts there.
fn check_logs(logs: &[DataFile], start: Start<'_>, snapshots: &[Zxid], out: &mut Out) -> Result<CheckResult> {
    let (mut from, mut base, mut retries) = (0, start.base, RETRIES);
    let mut contents: Vec<Content> =
        logs.iter().map(|log| Content { file: log.shown(), ..Content::default() }).collect();
    loop {
        contents[from..]
            .iter_mut()
            .for_each(|content| *content = Content { file: content.file.clone(), ..Content::default() });
        let mut check = start.durable.log_check(base, start.unreadable);
        for (i, log) in logs.iter().enumerate().skip(from) {
            if check.is_over() {
                break;
            }
            feed(log, i + 1 == logs.len(), &mut check, &mut contents[i], out)?;
        }
        let last = check.last();
        let mut finding = check.finish();
        if let Verdict::Torn(Tear { place, .. }) | Verdict::Damaged(_, Some(place)) = &mut finding {
            place.file += from;
        }
        // A server that is still writing to the last log could explain a finding there.
        let is_at_end = finding != Verdict::Whole && finding.valid_end().is_none_or(|end| end.file + 1 == logs.len());
        if is_at_end && retries > 0 && logs.last().is_some_and(is_fresh) {
            retries -= 1;
            thread::sleep(RETRY_INTERVAL);
            continue;
        }
        if let Verdict::Damaged(_, Some(LogPosition { file, .. })) = &finding
            && let Some(first) = logs[*file].zxid
            && let Some(sent) = snapshots.iter().rev().find(|sent| **sent > last && **sent < first)
        {
            from = *file;
            base = *sent;
            continue;
        }
        return Ok(CheckResult { finding, last, contents });
    }
}

fn is_fresh(log: &DataFile) -> bool {
    reader::is_fresh(&log.path)
}

fn feed(log: &DataFile, is_newest: bool, check: &mut LogCheck, content: &mut Content, out: &mut Out) -> Result<()> {
    let length = log.path.metadata().map_or(0, |meta| meta.len());
    reader::read(log, OnDamage::Check { check, is_newest }, &mut |item| {
        match item {
            LogItem::Record(record, _) => {
                content.transactions += 1;
                content.first.get_or_insert_with(|| record.zxid.to_string());
                content.last = Some(record.zxid.to_string());
            }
            LogItem::Progress(read) => {
                out.progress(|| format!("{}: {} of {}", log.shown(), text::size(read), text::size(length)));
            }
            LogItem::Damage(_) => {}
        }
        ControlFlow::Continue(())
    })
}
