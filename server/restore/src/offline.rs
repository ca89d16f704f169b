//! Restores into empty data directories. Nothing is overwritten, so there is nothing to confirm.

use std::collections::HashSet;

use quorate_client::failure::{Failure, Outcome};
use quorate_core::ids::Epoch;
use quorate_inspect::restore::{InitialState, Target, ZXID_UNKNOWN, check_empty, is_unfinished, new_epoch};
use quorate_support::logging::print_error;
use quorate_support::output::print_line;
use quorate_support::text;
use serde::Serialize;

use crate::args::Restore;
use crate::source::{PositionJson, Source, invalid};

/// The result in JSON.
#[derive(Debug, Serialize)]
struct Report {
    #[serde(flatten)]
    position: PositionJson,
    dry_run: bool,
    data_dirs: Vec<String>,
    znodes: u64,
    digest: String,
    /// The zxid that the servers start from; `epoch` is its epoch.
    start_zxid: String,
    epoch: Epoch,
    dropped_sessions: u64,
    dropped_ephemerals: u64,
}

pub(crate) fn restore(options: &Restore, source: &Source<'_>) -> Outcome {
    let (mut seen, mut empty, mut occupied) = (HashSet::new(), Vec::new(), Vec::new());
    // A run that was killed may have finished some of the directories.
    let is_resumed = options.data_dir.iter().any(|dir| is_unfinished(dir) && check_empty(dir).is_ok());
    for dir in &options.data_dir {
        match check_empty(dir) {
            Ok(()) => empty.push(dir),
            Err(why) if is_resumed => occupied.push((dir, why)),
            Err(why) => return Err(invalid(why)),
        }
        if !seen.insert(dir.canonicalize().unwrap_or_else(|_| dir.clone())) {
            return Err(invalid(format!("--data-dir {} is given twice", dir.display())));
        }
    }
    let claims = empty.iter().filter(|_| !options.dry_run).map(|dir| Target::claim(dir));
    let mut targets: Vec<Target> = claims.collect::<Result<_, _>>().map_err(invalid)?;
    let state = source.read()?;
    if !state.has_zxid {
        return Err(invalid(format!("{}: {ZXID_UNKNOWN}", options.from)));
    }
    let epoch = new_epoch(state.newest_epoch, options.epoch).map_err(invalid)?;
    let mut initial = InitialState::new(state.tree, epoch);
    if let Some((_, why)) = occupied.into_iter().find(|(dir, _)| !initial.is_in(dir)) {
        return Err(invalid(why));
    }
    targets.iter_mut().for_each(Target::keep);
    for (done, target) in targets.into_iter().enumerate() {
        initial.write_to(target).map_err(|what| {
            let failure = if done == 0 { invalid(what) } else { Failure::new(what) };
            failure.hint(format!("run the command again with --at {} --epoch {epoch}", state.position.zxid))
        })?;
    }
    if let Some(warning) = initial.warning() {
        print_error(&format!("warning: {warning}"));
    }
    let report = Report {
        position: state.position.into(),
        dry_run: options.dry_run,
        data_dirs: options.data_dir.iter().map(|dir| dir.display().to_string()).collect(),
        znodes: initial.tree().node_count() as u64,
        digest: format!("{:#x}", initial.tree().digest()),
        start_zxid: initial.start.to_string(),
        epoch,
        dropped_sessions: initial.dropped_sessions,
        dropped_ephemerals: initial.dropped_ephemerals,
    };
    if options.json {
        print_line(&text::json(&report));
        return Ok(());
    }
    let (restored, dropped) = if options.dry_run { ("would restore", "would drop") } else { ("restored", "dropped") };
    for dir in &report.data_dirs {
        let znodes = text::count(report.znodes, "znode");
        print_line(&format!("{restored} {znodes} into {}, digest {}", text::path(dir), report.digest));
    }
    print_line(&format!(
        "{dropped} {} and {}; the servers start at zxid {} (epoch {epoch})",
        text::count(report.dropped_sessions, "session"),
        text::count(report.dropped_ephemerals, "ephemeral znode"),
        report.start_zxid
    ));
    print_line(&format!(
        "restore every other member with --at {} --epoch {epoch}, then start all servers",
        state.position.zxid
    ));
    Ok(())
}
