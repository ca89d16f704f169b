//! `quorate members resolve`: unblocks an ensemble that cannot recover by itself, by choosing the history that it
//! continues with (docs/recovery.md).

mod admin;
mod offline;
mod plan;

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use quorate_client::failure::{Failure, Outcome};
use quorate_client::terminal::ask_confirmation;
use quorate_config::{Environment, ServerConfig, load};
use quorate_core::config::Ensemble;
use quorate_core::disk::KEPT_DIR;
use quorate_core::ids::Sid;
use quorate_core::join::servers;
use quorate_support::history_report::HistoryReport;
use quorate_support::logging::escaped;
use quorate_support::output::print_line;
use quorate_support::progress::Progress;
use quorate_support::time_text::Utc;
use serde_json::{Value, json};

use self::admin::{AdminReports, AdminServers};
use self::plan::{Plan, plan};
use crate::args::Members;
use crate::screen::print_json;

/// How long the command waits for the servers to serve again after it has sent the decision.
const LEADER_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What remains to be done once a server with `--join` is the only voter.
pub(super) const ADD_JOINING_VOTERS: &str = "The other servers follow it, and get their votes back if a size is set. \
    Otherwise set one with `quorate members resize`.";

pub(super) fn load_config(file: &Path) -> Outcome<ServerConfig> {
    load(file, &Environment::of_process()).map_err(|e| usage(e.to_string()))
}

pub(super) fn usage(text: impl Into<String>) -> Failure {
    Failure { code: 2, ..Failure::new(text.into()) }
}

pub(super) fn confirm(yes: bool) -> Outcome {
    if yes || ask_confirmation()? { Ok(()) } else { Err(Failure::new("nothing was changed")) }
}

/// Runs the command. With `file` it changes that server alone; `login` is the super user's `USER:PASSWORD`.
pub(super) fn resolve(
    file: Option<&Path>,
    keep: Option<Sid>,
    yes: bool,
    login: Option<&str>,
    options: &Members,
) -> Outcome {
    if let Some(file) = file {
        return offline::run(file, keep, yes, options);
    }
    let client = AdminServers::new(options)?;
    let survey = client.survey();
    survey.errors.iter().for_each(|error| eprintln!("{}", escaped(error)));
    if survey.reports.is_empty() {
        return Err(Failure::new("no admin server responds").hint(
            "name them with --admin HOST:PORT,...; without admin ports, run `quorate members resolve ZOO.CFG --keep \
             ID` on the server to keep",
        ));
    }
    let planned = plan_for(&survey, keep);
    show(&survey, planned.as_ref().ok(), options.json);
    let Some(planned) = planned?.filter(|_| !options.dry_run) else { return Ok(()) };
    let login = login.ok_or_else(|| {
        usage("resolving through the admin servers requires the super user's credentials").hint(
            "pass --login super:PASSWORD, or run `quorate members resolve ZOO.CFG --keep ID` on the server to keep",
        )
    })?;
    // The server whose history is kept is told last, so that it cannot meet the leader of the discarded history again.
    let send = |plan: &Plan, dry_run: bool| {
        plan.set_aside
            .iter()
            .chain([&plan.keep])
            .try_for_each(|id| client.resolve((*id, &survey.reports[id].0), (plan.keep, plan.position), login, dry_run))
    };
    send(&planned, true).map_err(|e| Failure::new(escaped(&e).into_owned()).hint("nothing was changed"))?;
    confirm(yes)?;
    let current = plan_for(&client.survey(), Some(planned.keep)).ok().flatten();
    let current = current.filter(|now| (&now.set_aside, &now.absent) == (&planned.set_aside, &planned.absent));
    let changed =
        || Failure::new("the state of the servers has changed, so nothing was done").hint("run the command again");
    send(&current.ok_or_else(changed)?, false).map_err(|e| {
        Failure::new(escaped(&e).into_owned()).hint("no file was deleted; run the command again with the same --keep")
    })?;
    await_quorum(&client, &survey, &planned)?;
    if !options.json {
        print_line(&format!("Done. The ensemble serves the history of server {}.", planned.keep));
        if planned.takes_over {
            print_line(ADD_JOINING_VOTERS);
        }
    }
    Ok(())
}

fn plan_for(survey: &AdminReports, keep: Option<Sid>) -> Outcome<Option<Plan>> {
    plan(&survey.reports.values().map(|(_, report)| report).collect::<Vec<_>>(), keep)
}

fn state(report: &HistoryReport) -> String {
    if report.is_in_conflict() {
        "conflict".to_owned()
    } else if report.in_quorum {
        report.role.clone()
    } else {
        "waiting".to_owned()
    }
}

fn show(survey: &AdminReports, plan: Option<&Option<Plan>>, as_json: bool) {
    let reports = || survey.reports.values().map(|(_, report)| report);
    let data = |r: &HistoryReport| format!("{:?}", r.history.health).to_lowercase();
    let last = |r: &HistoryReport| r.history.claim.logged.zxid.to_string();
    if as_json {
        let server = |r: &HistoryReport| {
            json!({"id": r.server, "state": state(r), "data": data(r), "last_zxid": last(r),
                   "last_write_ms": r.history.last_write_ms, "znodes": r.znodes, "cause": r.cause})
        };
        return print_json(&json!({"servers": reports().map(server).collect::<Value>(), "plan": plan}));
    }
    print_line(&format!(
        "{:>6}  {:<9} {:<9} {:<19} {:<25} znodes",
        "server", "state", "data", "last zxid", "last write"
    ));
    for r in reports() {
        let written = r.history.last_write_ms.map_or("-".to_owned(), |ms| Utc::from_ms(ms).iso_text());
        let (id, state) = (r.server.0, escaped(&state(r)).to_string());
        print_line(&format!("{id:>6}  {state:<9} {:<9} {:<19} {written:<25} {}", data(r), last(r), r.znodes));
    }
    match plan {
        None => {}
        Some(None) => print_line("Nothing to resolve: these servers have a leader, or can elect one."),
        Some(Some(plan)) => {
            print_line(&format!("\nThe ensemble continues with the history of server {}.", plan.keep));
            if plan.takes_over {
                print_line("That server has no vote, so it first becomes the only voter.");
            }
            if !plan.set_aside.is_empty() {
                let names = servers(&plan.set_aside);
                print_line(&format!(
                    "The logs and snapshots of {names} move to {KEPT_DIR}, and that history replaces them."
                ));
            }
            if !plan.absent.is_empty() {
                print_line(&format!("No response from {}.", servers(&plan.absent)));
            }
            plan.may_be_lost.iter().for_each(|loss| print_line(&format!("May be lost: {loss}.")));
            if plan.may_be_lost.is_empty() {
                print_line("No server reports a write that would be lost.");
            }
        }
    }
}

/// Waits until every server in the plan is part of a quorum again.
fn await_quorum(client: &AdminServers, survey: &AdminReports, plan: &Plan) -> Outcome {
    let (began, mut progress) = (Instant::now(), Progress::start());
    for id in [&plan.keep].into_iter().chain(&plan.set_aside) {
        loop {
            let report = client.history(&survey.reports[id].0);
            if report.as_ref().is_ok_and(|report| report.in_quorum) {
                break;
            }
            if began.elapsed() > LEADER_TIMEOUT {
                let cause = report.map_or_else(Some, |report| report.cause);
                let cause = cause.unwrap_or_else(|| "it may still be synchronising; see its log".to_owned());
                let text = format!(
                    "the decision is stored, but server {id} does not serve after {} s",
                    LEADER_TIMEOUT.as_secs()
                );
                return Err(Failure::new(text).hint(escaped(&cause).into_owned()));
            }
            progress
                .report_once(format!("waiting for the servers to synchronise, at most {} s", LEADER_TIMEOUT.as_secs()));
            thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}

/// Prints why servers are not serving, for those whose admin servers report a cause.
pub(super) fn print_causes(options: &Members) {
    let survey = AdminServers::new(options).map(|client| client.survey()).unwrap_or_default();
    for (_, report) in survey.reports.values() {
        if let Some(cause) = &report.cause {
            eprintln!("server {}: {}", report.server, escaped(cause));
        }
    }
}

/// Returns the report of each member of `ensemble` whose admin server responds. The default admin port may belong to
/// another ensemble, which is ignored.
pub(super) fn member_reports(options: &Members, ensemble: &Ensemble) -> Vec<HistoryReport> {
    let Ok(admin) = AdminServers::new(options) else { return Vec::new() };
    let is_ours = |text: &str| Ensemble::read(text).is_some_and(|theirs| theirs.members == ensemble.members);
    admin.survey().reports.into_values().map(|(_, report)| report).filter(|report| is_ours(&report.members)).collect()
}
