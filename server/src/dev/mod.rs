//! `quorate dev`, which runs a whole ensemble in one process and injects faults into it.

mod action;
mod api;
mod chaos;
mod child;
mod cluster;
mod control;
mod launch;
mod ledger;
mod operations;
mod outcome;
mod perform;
mod plan;
mod player;
mod ports;
mod run;
mod script;
mod search;
mod status;
mod target;
mod watchdog;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use quorate_support::exit::Exit;
use quorate_support::logging::{self, LogTarget};
use quorate_support::output::{print, print_line};
use quorate_support::signals;
use quorate_support::text::json;

use crate::args::Dev;
use cluster::is_settled;
use launch::{Launched, cannot_start, launch};
use status::Status;

pub use target::choose_ensemble;

/// The variable that tells a command of a dev cluster the connect string.
pub(crate) const CONNECT_VARIABLE: &str = "QUORATE_CONNECT";
/// The variable that tells a command of a dev cluster its directory.
pub(crate) const DIR_VARIABLE: &str = "QUORATE_DEV_DIR";
/// How long the greeting waits for the other servers once there is a leader.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs `quorate dev`, and returns the exit code of the process.
pub fn dev(options: &Dev) -> ExitCode {
    dispatch(options).unwrap_or_else(Exit::code).into()
}

fn dispatch(options: &Dev) -> Result<u8, Exit> {
    if !options.line.is_empty() {
        return send_to_running_cluster(options, options.line.clone()).map(|()| 0);
    }
    logging::start(options.log_format, LogTarget::Stderr, options.log_level);
    logging::log_panics();
    let is_run = options.scenario.is_some() || options.chaos.is_some() || !options.command.is_empty();
    let result = if options.is_search() {
        search::search(options)
    } else if is_run {
        run::run(options)
    } else {
        serve_until_stopped(options).map(|()| 0)
    };
    logging::flush();
    result
}

/// Sends a command to the running `quorate dev`, and prints the response.
fn send_to_running_cluster(options: &Dev, mut words: Vec<String>) -> Result<(), Exit> {
    if let [line] = &words[..] {
        words = line.split_whitespace().map(str::to_owned).collect();
    }
    if options.json {
        words.push(control::JSON_FLAG.to_owned());
    }
    let inherited = std::env::var_os(DIR_VARIABLE).filter(|_| !options.given.dir);
    let dir = inherited.map_or_else(|| options.dir.clone(), PathBuf::from);
    match control::send_command(&dir, &json(&words)) {
        Ok(Ok(answer)) => {
            print_line(&answer);
            return Ok(());
        }
        Ok(Err(why)) if options.json => print_line(&why),
        Ok(Err(why)) => logging::print_error(&why),
        Err(e) => {
            let dir = dir.display();
            logging::print_error(&format!(
                "cannot reach a running `quorate dev` in {dir}: {e}; pass its directory with --dir"
            ));
        }
    }
    Err(Exit::Unexpected)
}

fn serve_until_stopped(options: &Dev) -> Result<(), Exit> {
    let Launched { cluster, greeting, locks } = launch(options)?;
    let (stopper, servers) = (cluster.stopper(), cluster.stopper());
    signals::on_stop(move || stopper.stop()).map_err(cannot_start)?;
    control::read_commands(servers.clone(), options.json).map_err(cannot_start)?;
    let exit = cluster.wait(|| {
        servers.wait_until(GREETING_TIMEOUT, is_settled);
        if options.json { print_line(&json(&Status::of(&servers))) } else { print(&greeting) }
    });
    drop(locks);
    if exit == Exit::Clean { Ok(()) } else { Err(exit) }
}
