//! The `quorate` binary.

use std::process::ExitCode;

use quorate_server::args::Command;
use quorate_server::{check, dev, init, profile, serve};
use quorate_shell::{digest, may_stop, status, top, word};
use quorate_support::exit::Exit;
use quorate_support::logging::print_error;
use quorate_support::output;
use rustix::fs::Mode;
use rustix::process::umask;

fn main() -> ExitCode {
    let mut command = Command::from_arguments(std::env::args_os()).unwrap_or_else(|e| e.exit());
    #[cfg(feature = "kerberos")]
    export_krb5_conf(&command);
    if let Err(why) = profile::apply(&mut command).and_then(|()| dev::choose_ensemble(&mut command)) {
        print_error(&format!("error: {why}"));
        return Exit::Invalid.into();
    }
    if matches!(command, Command::Backup(_) | Command::Restore(_)) {
        // If memory runs out, the kernel would otherwise kill the larger process, which is a server beside this one.
        let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    }
    // These two write test data, and `dev` passes its mask on to the user's command.
    if !matches!(command, Command::Dev(_) | Command::Sim(_)) {
        close_new_files();
    }
    let exit = match &command {
        Command::Serve(options) => serve::serve(options).into(),
        Command::Init(options) => init::init(options).into(),
        Command::Check(options) => check::check(options).into(),
        Command::Dev(options) => dev::dev(options),
        Command::Cli(options) => quorate_shell::shell(options),
        Command::Status(options) => status::status(options),
        Command::Top(options) => top::top(options),
        Command::Members(options) => quorate_shell::members(options).into(),
        Command::Backup(options) => quorate_backup::backup(options).into(),
        Command::Restore(options) => quorate_restore::restore(options).into(),
        Command::Changes(options) => quorate_backup::changes(options).into(),
        Command::MayStop(options) => may_stop::may_stop(options).into(),
        Command::Word(options) => word::word(options).into(),
        Command::Sim(options) => quorate_sim_cli::sim(options),
        Command::Log(options) => quorate_inspect::log(options).into(),
        Command::Snapshot(options) => quorate_inspect::snapshot(options).into(),
        Command::History(options) => quorate_inspect::history(options).into(),
        Command::Repair(options) => quorate_inspect::repair(options).into(),
        Command::Digest(options) => digest::digest(options).into(),
        Command::ConfigReference => {
            output::print(&quorate_config::reference::page());
            ExitCode::SUCCESS
        }
    };
    if exit == ExitCode::SUCCESS && output::is_output_lost() { Exit::Unexpected.into() } else { exit }
}

/// Closes the files that this process creates to other users. A mask that does so already may admit the group.
fn close_new_files() {
    let given = umask(Mode::RWXG | Mode::RWXO);
    if given.contains(Mode::RWXO) {
        umask(given);
    }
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
