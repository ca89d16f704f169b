//! The `quorate` binary.

use std::process::ExitCode;

use quorate_inspect::point::{self, Refusal};
use quorate_server::args::{Command, Invocation, Snapshot};
use quorate_server::{check, dev, serve};
use quorate_shell::{digest, may_stop, status, top, word};
use quorate_support::exit::Exit;
use quorate_support::logging::print_error;
use quorate_support::output;
use quorate_support::time::Clock;

fn main() -> ExitCode {
    let Invocation { mut command, login, json, peers, at, overrides, testing, matches } =
        Invocation::parse(std::env::args_os()).unwrap_or_else(|e| e.exit());
    #[cfg(feature = "kerberos")]
    export_krb5_conf(&command);
    if let Err(why) = dev::choose_ensemble(&mut command, &matches) {
        print_error(&format!("error: {why}"));
        return Exit::Invalid.into();
    }
    if matches!(command, Command::Backup(_) | Command::Restore(_)) {
        // If memory runs out, the kernel would otherwise kill the larger process, which is a server beside this one.
        let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    }
    let exit: Exit = match command {
        Command::Serve(options) => serve::serve_with(&options, &overrides),
        Command::Check(options) if peers => check::check_peers(&options),
        Command::Check(options) => check::check(&options),
        Command::Dev(options) => return dev::dev_with_testing(&options, &testing),
        Command::Cli(options) => return quorate_shell::shell_with_login(&options, login),
        Command::Status(options) => return status::status(&options),
        Command::Top(options) => return top::top(&options),
        Command::Members(options) => quorate_shell::members(&options),
        Command::Backup(options) => quorate_backup::backup(&options),
        Command::Restore(options) => quorate_restore::restore(&options),
        Command::Changes(options) => quorate_backup::changes(&options),
        Command::MayStop(options) if json => return may_stop::may_stop_as_json(&options),
        Command::MayStop(options) => return may_stop::may_stop(&options),
        Command::Word(options) => word::word(&options),
        Command::Sim(options) => return quorate_sim_cli::sim(&options),
        Command::Log(options) => quorate_inspect::log(&options),
        Command::Snapshot(options) => snapshot(options, at.as_deref()),
        Command::History(options) => quorate_inspect::history(&options),
        Command::Repair(options) => quorate_inspect::repair(&options),
        Command::Digest(options) => digest::digest(&options),
        Command::ConfigReference => {
            output::print(&quorate_config::reference::page());
            Exit::Clean
        }
    };
    if exit == Exit::Clean && output::is_output_lost() { Exit::Unexpected.into() } else { exit.into() }
}

/// Runs `quorate snapshot`, up to the transaction that `--at` stands for.
fn snapshot(options: Snapshot, at: Option<&str>) -> Exit {
    let (Some(at), Some(file)) = (at, &options.file) else { return quorate_inspect::snapshot(&options) };
    let point = Clock::system().and_then(|clock| clock.point("--at", at)).map_err(Refusal::from);
    let (exit, why) = match point.and_then(|point| point::zxid_at(file, options.log_dir.as_deref(), point)) {
        Ok(to) => return quorate_inspect::snapshot(&Snapshot { to, ..options }),
        Err(Refusal::Unreadable(why)) => (Exit::Invalid, why),
        Err(Refusal::Unavailable { what, nearest: None, .. }) => (Exit::Unexpected, what),
        Err(Refusal::Unavailable { what, nearest: Some(nearest), .. }) => {
            (Exit::Unexpected, format!("{what}; the nearest point is --at {}", nearest.zxid))
        }
    };
    print_error(&format!("error: {why}"));
    exit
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
