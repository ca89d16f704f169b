//! The shell command `restore`, which writes the znodes of a backup into a running ensemble.

use std::path::Path;

use quorate_client::failure::{Failure, Outcome};
use quorate_client::restore::{Goal, Plan, Restored, Step, apply};
use quorate_inspect::Backup;
use quorate_support::logging::print_error;
use quorate_support::position::zxid;
use serde::Serialize;

use crate::Shell;
use crate::screen::{print_json, print_step};
use crate::words::ParsedArgs;

/// The result of a dry run in JSON.
#[derive(Debug, Serialize)]
struct DryRun<'a> {
    #[serde(flatten)]
    sum: Restored,
    paths: Vec<Step<'a>>,
}

pub(super) fn restore(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    if !shell.client.chroot().is_empty() {
        return Err(Failure::new("cannot restore with a chroot: a snapshot covers the whole tree")
            .hint("connect without a chroot path after the server list"));
    }
    let to = words.value("to").map(|text| zxid(text).map_err(|expected| format!("--to {text}: expected {expected}")));
    let backup =
        Backup { path: Path::new(&words.args[0]), log_dir: words.value("log-dir").map(Path::new), to: to.transpose()? };
    let tree = quorate_inspect::backup_tree(&backup).map_err(|why| format!("{why}; nothing was changed"))?;
    let (json, with_counters) = (shell.is_json(words), !words.has("skip-counters"));
    let goal = Goal::whole(&tree, with_counters);
    let mut plan = Plan::new(&shell.client, &goal)?;
    let is_dry_run = words.has("dry-run");
    if is_dry_run && json {
        print_json(&DryRun { sum: plan.sum(), paths: plan.steps().collect() });
    } else if is_dry_run {
        plan.steps().for_each(|step| print_step(&step, false));
        print_error(&plan.summary());
    }
    let checked = plan.check(&shell.client);
    plan.warnings.iter().for_each(|warning| print_error(&format!("warning: {warning}")));
    if is_dry_run || checked.is_err() {
        return checked;
    }
    // With --json, the shell prints only results, warnings and failures. A failure names the zxid to go back to.
    let notify = |line: &str| {
        if !json {
            print_error(&line);
        }
    };
    let (journal, applied) = apply(&shell.client, &goal, plan, &notify, &mut Ok);
    if json {
        print_json(&journal.sum());
    } else if applied.is_ok() {
        print_error(&journal.summary());
    }
    applied
}
