//! Restores into a running ensemble: shows the difference, asks, and writes it.
//!
//! The plan is always the difference between the source and the live tree. An interrupted restore therefore needs no
//! saved state: the next run finds only what is left to do.

use std::collections::HashMap;
use std::time::Duration;

use quorate_backup::args::Connection;
use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::restore::{self, Approval, Goal, Journal, Plan, Restored, Step};
use quorate_client::terminal::ask_confirmation;
use quorate_client::{Address, Client, Login, Settings};
use quorate_config::client_tls::security;
use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_support::logging::print_error;
use quorate_support::output::print_line;
use quorate_support::text;
use serde::Serialize;

use crate::args::Restore;
use crate::source::{PositionJson, Source, invalid};

/// How long to wait for the first connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The session timeout.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of changes of each kind that are shown before the question. A dry run lists all.
const SHOWN_MAX: usize = 20;
/// The number of changes whose live values are held in memory at once.
const CHUNK: usize = 128;

/// The result in JSON.
#[derive(Debug, Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    position: PositionJson,
    dry_run: bool,
    /// The last transaction of the ensemble before the restore wrote anything.
    previous_zxid: String,
    /// The changes that were made, or that a dry run would make.
    #[serde(flatten)]
    sum: Restored,
    paths: Vec<Step<'a>>,
    /// The changes whose responses were lost.
    uncertain: Vec<Step<'a>>,
    warnings: &'a [String],
    /// Why the restore was refused or is incomplete.
    error: Option<&'a str>,
}

pub(crate) fn restore(options: &Restore, source: &Source<'_>) -> Outcome {
    // Connect first, because a large source takes long to read.
    let client = connect(options).map_err(with_own_flags)?;
    let done = run(options, source, &client).map_err(with_own_flags);
    client.close();
    done
}

fn connect(options: &Restore) -> Outcome<Client> {
    let Connection { target, credentials } = &options.connection;
    let address = Address::parse(&target.connect_string()).map_err(invalid)?;
    let (security, login) = (security(&target.tls, None).map_err(invalid)?, Login::of(&options.sasl, None)?);
    let settings = Settings { address, timeout: SESSION_TIMEOUT, read_only: false, login, security };
    let client = Client::connect(settings, Box::new(|_| {}))?;
    if !client.chroot().is_empty() {
        client.close();
        return Err(invalid("cannot restore with a chroot in --server; name the full path with --path".to_owned()));
    }
    client.wait_for_connection(CONNECT_TIMEOUT).at("")?;
    if let Some(login) = credentials.digest() {
        client.login("digest", login.as_bytes()).at("")?;
    }
    Ok(client)
}

/// Replaces the hints that name commands of the shell.
fn with_own_flags(failure: Failure) -> Failure {
    if failure.is_refused(ErrorCode::NoAuth) {
        failure.hint("pass --login super:PASSWORD or set QUORATE_LOGIN, and check the password")
    } else if failure.is_connection_loss() {
        failure
            .hint("name running servers with --server HOST:PORT,...; if the ensemble is lost, restore with --data-dir")
    } else {
        failure
    }
}

fn run(options: &Restore, source: &Source<'_>, client: &Client) -> Outcome {
    let state = source.read()?;
    let target = options.target.as_deref().unwrap_or(options.root());
    let goal = Goal::subtree(&state.tree, options.root(), target, !options.skip_counters)
        .map_err(|why| source.unusable_znode(&why, state.position))?;
    let plan = Plan::new(client, &goal)?;
    let mut dialogue = Dialogue { options, client, goal: &goal, approval: None, warnings: Vec::new() };
    let print_report = |previous: Zxid,
                        sum,
                        paths: Vec<Step<'_>>,
                        uncertain: Vec<Step<'_>>,
                        warnings: &[String],
                        outcome: &Outcome| {
        let (position, dry_run, previous_zxid) = (state.position.into(), options.dry_run, previous.to_string());
        let error = outcome.as_ref().err().map(|failure| failure.text.as_str());
        print_line(&text::json(&Report { position, dry_run, previous_zxid, sum, paths, uncertain, warnings, error }));
    };
    if plan.is_empty() {
        dialogue.say(&format!("{} already matches the source; there is nothing to restore", text::name(target)));
    }
    if options.dry_run || plan.is_empty() {
        let mut plan = plan;
        let checked = dialogue.present(&mut plan);
        if options.json {
            print_report(plan.zxid, plan.sum(), plan.steps().collect(), Vec::new(), &dialogue.warnings, &checked);
        }
        return checked;
    }
    let untouched = Journal::new(plan.zxid, plan.sum().kept);
    let (journal, outcome) = match dialogue.confirm(plan) {
        Ok(plan) => {
            print_error(&format!("if the restore is interrupted, run it again with --at {}", state.position.zxid));
            restore::apply(client, &goal, plan, &|line| print_error(&line), &mut |plan| dialogue.review(plan))
        }
        Err(failure) => (untouched, Err(failure)),
    };
    if options.json {
        let (done, uncertain) = (journal.steps().collect(), journal.uncertain().collect());
        print_report(journal.previous, journal.sum(), done, uncertain, &dialogue.warnings, &outcome);
    } else if outcome.is_ok() {
        print_line(&format!("restored {}: {}", text::name(target), journal.summary()));
        print_line(&format!("before the restore, the ensemble was at zxid {}", journal.previous));
    }
    outcome
}

/// Shows plans to the user, and lets only those changes pass that the user has confirmed.
struct Dialogue<'a, 't> {
    options: &'a Restore,
    client: &'a Client,
    goal: &'a Goal<'t>,
    /// What the user has confirmed. With `--yes` that is every plan.
    approval: Option<Approval>,
    /// The warnings that were printed.
    warnings: Vec<String>,
}

impl<'t> Dialogue<'_, 't> {
    /// With `--json`, standard output holds only the result.
    fn say(&self, line: &str) {
        if self.options.json { print_error(&line) } else { print_line(line) }
    }

    fn warn(&mut self, plan: &Plan<'_>) {
        for warning in &plan.warnings {
            if !self.warnings.contains(warning) {
                print_error(&format!("warning: {warning}"));
                self.warnings.push(warning.clone());
            }
        }
    }

    /// Shows the first plan, and checks it.
    fn present(&mut self, plan: &mut Plan<'_>) -> Outcome {
        let Restore { json, dry_run, yes, .. } = *self.options;
        if !(json && (dry_run || yes)) && !plan.is_empty() {
            let (steps, limit) = (plan.steps().collect::<Vec<_>>(), if dry_run { usize::MAX } else { SHOWN_MAX });
            show(self.client, self.goal, &steps, limit, &|line| self.say(line))?;
            self.say(&plan.summary());
        }
        let checked = plan.check(self.client);
        self.warn(plan);
        checked
    }

    /// Returns the plan to write, which was made after the user's last answer.
    fn confirm(&mut self, mut plan: Plan<'t>) -> Outcome<Plan<'t>> {
        self.present(&mut plan)?;
        if self.options.yes {
            return Ok(plan);
        }
        let confirmed = match self.ask(plan)? {
            Some(plan) => self.ask_about_additions(plan)?,
            None => None,
        };
        confirmed.ok_or_else(|| Failure::new("nothing was changed"))
    }

    /// Decides about a plan that was made after some writes.
    fn review(&mut self, plan: Plan<'t>) -> Outcome<Plan<'t>> {
        self.ask_about_additions(plan)?.ok_or_else(|| Failure::new("the further changes were not confirmed"))
    }

    /// Asks until a plan has no change beyond the confirmed ones. Returns `None` if the user declines.
    fn ask_about_additions(&mut self, mut plan: Plan<'t>) -> Outcome<Option<Plan<'t>>> {
        loop {
            let added = self.approval.as_ref().map(|approval| plan.steps_beyond(approval)).unwrap_or_default();
            if added.is_empty() {
                self.warn(&plan);
                return Ok(Some(plan));
            }
            self.say("other clients have changed the tree, and these changes are not confirmed:");
            show(self.client, self.goal, &added, SHOWN_MAX, &|line| self.say(line))?;
            self.say(&format!("in all, {}", plan.summary()));
            self.warn(&plan);
            let Some(newer) = self.ask(plan)? else { return Ok(None) };
            plan = newer;
        }
    }

    /// Asks whether to write the plan. If so, returns a new plan, because the answer may have taken long.
    fn ask(&mut self, plan: Plan<'t>) -> Outcome<Option<Plan<'t>>> {
        if !ask_confirmation()? {
            return Ok(None);
        }
        self.approval = Some(plan.approval());
        drop(plan);
        let mut plan = Plan::new(self.client, self.goal)?;
        plan.check_remaining(self.client).map(|()| Some(plan))
    }
}

/// Lists at most `limit` changes of each kind, with the old and new values.
fn show(client: &Client, goal: &Goal<'_>, steps: &[Step<'_>], limit: usize, say: &dyn Fn(&str)) -> Outcome {
    for kind in steps.chunk_by(|a, b| a.action == b.action) {
        let (action, shown) = (kind[0].action, &kind[..kind.len().min(limit)]);
        for chunk in shown.chunks(CHUNK) {
            let live = live_values(client, action, chunk)?;
            for Step { path, .. } in chunk {
                let wanted = goal.node(path).and_then(|node| match action {
                    "create" | "set" => Some(text::value(node.data())),
                    "setAcl" => Some(text::acl(node.acl())),
                    _ => None,
                });
                let values: Vec<&str> = live.get(path).into_iter().chain(&wanted).map(String::as_str).collect();
                say(format!("{action} {} {}", text::name(path), values.join(" -> ")).trim_end());
            }
        }
        if kind.len() > shown.len() {
            say(&format!("{action} ... and {} more; --dry-run lists all", kind.len() - shown.len()));
        }
    }
    Ok(())
}

/// Formats what the steps would overwrite or delete. A znode that cannot be read is left out.
fn live_values<'a>(client: &Client, action: &str, steps: &[Step<'a>]) -> Outcome<HashMap<&'a str, String>> {
    let (mut live, paths) = (HashMap::new(), steps.iter().map(|step| step.path));
    let mut keep = |path, text: Option<String>| {
        live.extend(text.map(|text| (path, text)));
        Ok(())
    };
    match action {
        "set" | "delete" => client
            .values_of_each(paths, |path, read| keep(path, read.ok().map(|(data, _)| text::value(data.as_deref())))),
        "setAcl" => client.acls_of_each(paths, |path, read| keep(path, read.ok().map(|(acl, _)| text::acl(&acl)))),
        _ => Ok(()),
    }
    .at("")?;
    Ok(live)
}
