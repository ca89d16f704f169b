//! `quorate members force`: prints the plan of [`quorate_inspect::force`], asks for confirmation and applies it.

use std::path::Path;

use quorate_client::failure::{Failure, Outcome};
use quorate_client::terminal::ask_confirmation;
use quorate_inspect::force::{ForceError, ForcedReconfig, Plan};
use quorate_support::output::{print, print_line};

use crate::args::Members;
use crate::screen::print_json;

/// What remains to be done once a server with `--join` is the only voter.
pub(super) const ADD_JOINING_VOTERS: &str = "The other servers follow it, and get their votes back if a size is set. \
    Otherwise set one with `quorate members resize`.";

/// Rewrites the configuration and the accepted epoch of a stopped server, after the user has confirmed.
pub(super) fn force(file: &Path, yes: bool, options: &Members) -> Outcome {
    let reconfig = ForcedReconfig::prepare(file).map_err(failure)?;
    if options.json {
        print_json(reconfig.plan());
    } else {
        print(&describe(reconfig.plan()));
    }
    if options.dry_run {
        return Ok(());
    }
    if !yes && !ask_confirmation()? {
        return Err(Failure::new("nothing was changed"));
    }
    let next = if reconfig.joins() {
        ADD_JOINING_VOTERS
    } else {
        "Add other servers with `quorate members add` once they follow it."
    };
    reconfig.apply().map_err(failure)?;
    if !options.json {
        print_line(&format!("Done. Start this server. {next}"));
    }
    Ok(())
}

fn failure(error: ForceError) -> Failure {
    match error {
        ForceError::Invalid(message) => Failure { code: 2, ..Failure::new(message) },
        ForceError::Failed { message, hint } => Failure { hint: hint.map(str::to_owned), ..Failure::new(message) },
    }
}

fn describe(plan: &Plan) -> String {
    let list = |ids: &[i64]| ids.iter().map(i64::to_string).collect::<Vec<_>>().join(", ");
    let (lost, changes) = (list(&plan.lost), plan.changes.iter().map(|f| f.display().to_string()));
    let warning = if plan.lost.is_empty() {
        String::new()
    } else {
        format!(
            "Never restart server {lost} with its current configuration: it could serve the old data alongside this \
             ensemble.\n"
        )
    };
    format!(
        "Server {} will become a one-member ensemble; the current members are {}.\n\
         It keeps its own history, up to {}. Writes that the other servers committed without it will be lost.\n\
         {warning}Files to change: {}. Backup copies go to {}.\n",
        plan.server,
        list(&plan.members),
        plan.newest_zxid,
        changes.collect::<Vec<_>>().join(", "),
        plan.copies.display(),
    )
}
