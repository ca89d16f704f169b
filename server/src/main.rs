//! The `quorate` binary.

use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _};
use quorate_server::args::{Cli, Command};
use quorate_server::{check, dev, serve};
use quorate_shell::args::cli::with_two_dashes;
use quorate_shell::{digest, may_stop, status, top, word};
use quorate_support::exit::Exit;
use quorate_support::logging::print_error;
use quorate_support::output;

fn main() -> ExitCode {
    let matches = Cli::command().get_matches_from(with_two_dashes(std::env::args_os()));
    let mut command = Cli::from_arg_matches(&matches).unwrap_or_else(|e| e.format(&mut Cli::command()).exit()).command;
    #[cfg(feature = "kerberos")]
    export_krb5_conf(&command);
    if let Err(why) = dev::choose_ensemble(&mut command, &matches) {
        print_error(&format!("error: {why}"));
        return Exit::Invalid.into();
    }
    let exit: Exit = match command {
        Command::Serve(options) => serve::serve(&options),
        Command::Check(options) => check::check(&options),
        Command::Dev(options) => return dev::dev_with_exit_code(&options),
        Command::Cli(options) => return quorate_shell::shell(&options),
        Command::Status(options) => return status::status(&options),
        Command::Top(options) => return top::top(&options),
        Command::Members(options) => quorate_shell::members(&options),
        Command::Backup(options) => quorate_backup::backup(&options),
        Command::Restore(options) => quorate_restore::restore(&options),
        Command::Changes(options) => quorate_backup::changes(&options),
        Command::MayStop(options) => return may_stop::may_stop(&options),
        Command::Word(options) => word::word(&options),
        Command::Bench(options) => quorate_bench::bench(&options),
        Command::Sim(options) => return quorate_sim_cli::sim(&options),
        Command::Log(options) => quorate_inspect::log(&options),
        Command::Snapshot(options) => quorate_inspect::snapshot(&options),
        Command::History(options) => quorate_inspect::history(&options),
        Command::Digest(options) => digest::digest(&options),
        Command::ConfigReference => {
            output::print(&quorate_config::reference::page());
            Exit::Clean
        }
    };
    if exit == Exit::Clean && output::is_output_lost() { Exit::Unexpected.into() } else { exit.into() }
}

/// Passes `java.security.krb5.conf` to the Kerberos library, which reads the path of its configuration only from the
/// environment.
#[cfg(feature = "kerberos")]
#[allow(unsafe_code)]
fn export_krb5_conf(command: &Command) {
    let file = match command {
        Command::Serve(options) => match &options.arguments[..] {
            [file] => quorate_config::krb5_conf(Some(file.as_ref())),
            _ => quorate_config::krb5_conf(None),
        },
        Command::Check(options) => quorate_config::krb5_conf(Some(&options.file)),
        _ => quorate_config::client::Properties::of(None).ok().and_then(|client| client.krb5_conf()),
    };
    if let Some(file) = file.filter(|file| !file.contains('\0')) {
        // SAFETY: `main` calls this before it starts any thread, so nothing reads the environment concurrently.
        unsafe { std::env::set_var("KRB5_CONFIG", file) };
    }
}
