//! `quorate log cut`: truncates a transaction log after a given zxid.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use quorate_core::ids::Zxid;
use quorate_core::wire::txnlog::HEADER_LEN;
use quorate_net::disk::{DataDirs, DirLock, sync_dir};
use quorate_support::text;
use serde::Serialize;

use crate::Result;
use crate::args::log::Cut;
use crate::changes::DecodedTxn;
use crate::out::Out;
use crate::reader::{self, Damage, LogItem, OnDamage};
use crate::sources::{self, DataFile};

/// The result of the command in JSON.
#[derive(Debug, Serialize)]
struct Report {
    file: String,
    kept: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_zxid: Option<String>,
    bytes: u64,
    lost: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_to: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    damage_at: Option<u64>,
    also: Vec<String>,
}

/// Describes the part of a log that is kept and the part that is removed.
#[derive(Debug, Default)]
struct CutPlan {
    kept: u64,
    last: Option<Zxid>,
    end: u64,
    lost: u64,
    /// The zxid and time of the first removed transaction; `lost_to` has those of the last.
    lost_from: Option<(Zxid, String)>,
    lost_to: Option<(Zxid, String)>,
    /// The first damage found before the requested zxid, if any.
    damage: Option<Damage>,
}

pub(super) fn run(options: &Cut) -> Result<bool> {
    let log = sources::logs(std::slice::from_ref(&options.file))?;
    let [log] = &log[..] else { return Err(format!("{}: cut one file at a time", options.file.display())) };
    sources::refuse_snapshot(log)?;
    let shown = log.shown();
    let _lock = if options.in_place { lock_data_dir(log, options.data_dir.as_deref())? } else { None };
    let mut out = Out::new();
    if options.in_place && !Path::new("/proc/self").exists() {
        out.note("without /proc, a ZooKeeper that has this log open cannot be detected; it must be stopped");
    }
    let parts = plan_cut(log, options.after, &mut out)?;
    if parts.end < HEADER_LEN as u64 || (options.in_place && parts.lost == 0 && sources::is_foreign(log)) {
        return Err(format!("{shown}: not a transaction log, or its header is damaged"));
    }
    let mut also = Vec::new();
    if options.in_place {
        refuse_unintended_loss(&parts, options.after).map_err(|why| format!("{shown}: {why}; nothing was changed"))?;
        also = files_after_cut(log, options.after, options.data_dir.as_deref(), &mut out)?;
    }
    let to = options.out.as_deref().unwrap_or(&log.path);
    let written = if options.in_place { truncate(to, parts.end) } else { copy(&log.path, to, parts.end) };
    written.map_err(|e| format!("{}: {e}", to.display()))?;
    let report = Report {
        file: text::path(&to.to_string_lossy()),
        kept: parts.kept,
        last_zxid: parts.last.map(|zxid| zxid.to_string()),
        bytes: parts.end,
        lost: parts.lost,
        lost_from: parts.lost_from.as_ref().map(|(zxid, _)| zxid.to_string()),
        lost_to: parts.lost_to.as_ref().map(|(zxid, _)| zxid.to_string()),
        damage_at: parts.damage.as_ref().map(|damage| damage.at),
        also,
    };
    if options.json {
        out.object(&report)
    } else {
        print(&report, &parts, &mut out)
    }
    Ok(parts.damage.is_none())
}

fn print(report: &Report, parts: &CutPlan, out: &mut Out) {
    let kept = report.last_zxid.as_ref().map(|last| format!(", up to {last}")).unwrap_or_default();
    out.line(&format!("{}: {}{kept}", report.file, text::count(report.kept, "transaction")));
    match (&parts.lost_from, &parts.lost_to) {
        (Some((from, since)), Some((to, until))) => {
            let lost = text::count(report.lost, "transaction");
            out.line(&format!("lost: {lost}, {from} ({since}) to {to} ({until})"));
        }
        _ => out.line("lost: nothing"),
    }
    if let Some(Damage { at, what, .. }) = &parts.damage {
        out.line(&format!(
            "the log is damaged at byte {at} ({what}), before the requested zxid, so it was truncated there"
        ));
    }
    if !report.also.is_empty() {
        out.line("these files refer to the removed transactions; move them away before starting a server:");
        report.also.iter().for_each(|file| out.line(&format!("  {file}")));
    }
}

/// Fails if the log would not end where the operator asked. Truncating in place destroys the only copy of the removed
/// transactions.
fn refuse_unintended_loss(parts: &CutPlan, after: Zxid) -> Result<()> {
    let Some((first_lost, _)) = parts.lost_from else { return Ok(()) };
    match (&parts.damage, parts.last) {
        (Some(Damage { at, what, .. }), last) if first_lost <= after => {
            let way_out = last.map_or("move the file away".to_owned(), |last| format!("pass --after {last}"));
            Err(format!(
                "the log is damaged at byte {at} ({what}), before {after}; to lose everything after the damage, \
                 {way_out}"
            ))
        }
        (None, None) if first_lost.0 - 1 != after.0 => Err(format!(
            "the log begins with {first_lost}, so --after {after} would remove all of it; check the zxid, or move the \
             file away"
        )),
        _ => Ok(()),
    }
}

/// Locks the data directory so that no Quorate server starts during the truncation. Fails if a server is running there.
fn lock_data_dir(log: &DataFile, data_dir: Option<&Path>) -> Result<Option<DirLock>> {
    if let Some(dir) = data_dir {
        sources::snapshots(dir)?;
    }
    let side = side_dir(log, data_dir);
    let base = side.as_deref().and_then(Path::parent);
    let claim = base.map(|base| DataDirs::under(base).claim()).transpose().map_err(|e| e.to_string())?;
    // Also look for open log files, because ZooKeeper takes no lock and a separate dataLogDir has no lock file.
    match sources::process_using(sources::directory(&log.path)) {
        Some(pid) => {
            Err(format!("{}: process {pid} has a log in this directory open; stop the server first", log.shown()))
        }
        None => Ok(claim),
    }
}

fn side_dir(log: &DataFile, data_dir: Option<&Path>) -> Option<PathBuf> {
    match data_dir {
        Some(dir) => sources::side_dir(&sources::snapshots_in(dir).ok()?.last()?.path),
        None => sources::side_dir(&log.path),
    }
}

fn plan_cut(log: &DataFile, after: Zxid, out: &mut Out) -> Result<CutPlan> {
    let mut parts = CutPlan::default();
    let mut header = [0; HEADER_LEN];
    match File::open(&log.path).and_then(|mut file| file.read_exact(&mut header)) {
        Ok(()) if header.starts_with(b"ZKLG") => parts.end = HEADER_LEN as u64,
        Err(e) if e.kind() != io::ErrorKind::UnexpectedEof => return Err(format!("{}: {e}", log.shown())),
        _ => {}
    }
    reader::read(log, OnDamage::Skip, &mut |piece| {
        match piece {
            LogItem::Record(record, end) if record.zxid <= after && parts.damage.is_none() && parts.lost == 0 => {
                parts.kept += 1;
                parts.last = Some(record.zxid);
                parts.end = end;
            }
            LogItem::Record(record, _) => {
                let time = DecodedTxn::new(&record.payload).map(|change| text::time(change.header.time));
                let place = (record.zxid, time.unwrap_or_default());
                parts.lost += 1;
                parts.lost_from.get_or_insert_with(|| place.clone());
                parts.lost_to = Some(place);
            }
            // Damage after the cut point does not matter, because that part is removed anyway.
            LogItem::Damage(damage) if parts.lost == 0 && parts.last < Some(after) => {
                parts.damage.get_or_insert(damage);
            }
            LogItem::Damage(_) => {}
            LogItem::Progress(at) => out.progress(|| format!("{}: {}", log.shown(), text::size(at))),
        }
        ControlFlow::Continue(())
    })?;
    Ok(parts)
}

fn copy(from: &Path, to: &Path, length: u64) -> io::Result<()> {
    let mut new = OpenOptions::new().write(true).create_new(true).open(to)?;
    let copied = io::copy(&mut File::open(from)?.take(length), &mut new).and_then(|_| new.sync_all());
    copied.inspect_err(|_| _ = fs::remove_file(to))?;
    sync_dir(to.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new(".")))
}

fn truncate(file: &Path, length: u64) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(file)?;
    file.set_len(length)?;
    file.sync_all()
}

/// Lists the other files that refer to transactions after the cut point: later logs, newer snapshots and Quorate's
/// metadata directory.
fn files_after_cut(log: &DataFile, after: Zxid, data_dir: Option<&Path>, out: &mut Out) -> Result<Vec<String>> {
    let (logs, mut snapshots) = sources::siblings(&log.path)?;
    if let Some(dir) = data_dir {
        snapshots = sources::snapshots(dir)?;
    } else if snapshots.is_empty() {
        out.note(
            "warning: no snapshots next to this log; if it is in a dataLogDir, pass --data-dir to list those \
             that are newer",
        );
    }
    let later = logs.into_iter().filter(|other| other.zxid > log.zxid);
    let later = later.chain(snapshots.into_iter().filter(|snapshot| snapshot.zxid > Some(after)));
    let mut files: Vec<String> = later.map(|source| source.shown()).collect();
    // The watermark in that directory records how far the log was durable, so a server would mistake the truncation for
    // damage.
    files.extend(side_dir(log, data_dir).map(|side| text::path(&side.to_string_lossy())));
    Ok(files)
}
