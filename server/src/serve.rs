//! `quorate serve`, which runs one server until it is stopped.

mod allocator;
mod full_disk;
mod join;
mod other_signals;
mod removal;
mod resident;
mod resize;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use quorate_config::ServerConfig;
use quorate_config::data_dir::{self, DirLock};
use quorate_config::launch::Launch;
use quorate_config::problem::ConfigError;
use quorate_config::settings::memory;
use quorate_core::event::AdminCommand;
use quorate_daemon::http::BindError;
use quorate_daemon::notify::ServiceManager;
use quorate_support::exit::Exit;
use quorate_support::logging::{self, LogTarget};
use quorate_support::signals;
use quorate_support::version;
use tracing::{Level, error, info, warn};

use crate::args::Serve;
use crate::check;
use crate::member;

/// Refuses to run a server in a build with planted bugs, which is meant only for the simulator.
pub(crate) fn refuse_mutants() -> Result<(), Exit> {
    if cfg!(feature = "mutants") {
        error!(
            "cannot run a server: this binary was built with the feature `mutants`, which plants bugs for testing; \
             rebuild without it"
        );
        return Err(Exit::Invalid);
    }
    Ok(())
}

/// Logs a configuration error under ZooKeeper's headline, and returns the exit code for it.
pub(crate) fn report(e: &ConfigError) -> Exit {
    let headline = match e.exit {
        Exit::DataDir => "Unable to access datadir, exiting abnormally",
        _ => "Invalid config, exiting abnormally",
    };
    error!("{headline}");
    for problem in &e.problems {
        error!("{problem}");
    }
    e.exit
}

/// Logs the configuration's warnings, then creates and locks the data directories.
pub(crate) fn prepare(config: &ServerConfig) -> Result<DirLock, Exit> {
    for warning in config.warnings.iter().chain(&check::unknown_newcomer(config)) {
        warn!("{warning}");
    }
    data_dir::prepare(config).map_err(|e| report(&e))
}

/// Runs `quorate serve`.
#[must_use]
pub fn serve(options: &Serve) -> Exit {
    allocator::fit_address_space();
    logging::start(options.log_format, LogTarget::Stdout, Level::INFO);
    logging::log_panics();
    let exit = try_serve(options).unwrap_or_else(|exit| exit);
    logging::flush();
    exit
}

fn try_serve(options: &Serve) -> Result<Exit, Exit> {
    quorate_net::raise_file_limit();
    refuse_mutants()?;
    let reporter = other_signals::handle().map_err(|e| unexpected("cannot install the signal handler", &e))?;
    let (launch, overrides) = (Launch::of_process(), &options.overrides());
    let config = match &options.arguments[..] {
        [file] => {
            info!("Reading configuration from: {file}");
            launch.load(Path::new(file), overrides)
        }
        arguments => launch.load_arguments(arguments, overrides),
    };
    let mut config = config.map_err(|e| report(&e))?;
    if let Some(file) = &options.record {
        config.record = Some(file.clone());
        config.record_mib = options.record_size.map_or(config.record_mib, u64::from);
        if let Some(warning) = memory::recording_warning(&config).filter(|text| !config.warnings.contains(text)) {
            tracing::warn!("{warning}");
        }
    }
    logging::set_process_id(config.peer.sid);
    info!("Starting quorate {}, ZooKeeper {}", version::QUORATE, version::ZOOKEEPER);
    info!("{}", memory::describe(&config));
    let _lock = prepare(&config)?;
    full_disk::make_room(&config);
    run(config, &reporter)
}

fn unexpected(what: &str, e: &dyn std::fmt::Display) -> Exit {
    error!("{what}: {e}");
    Exit::Unexpected
}

/// Runs one server on this thread until it is told to stop.
fn run(config: ServerConfig, reporter: &other_signals::Reporter) -> Result<Exit, Exit> {
    let own_config = config.clone();
    allocator::fit_free_memory(config.peer.limits.memory.process_bytes);
    let service_manager = ServiceManager::of_process();
    let removal = removal::Removal::default();
    let readiness = service_manager.awaiting(&config);
    let join = join::Join::of(&config);
    let listener = match &join {
        Some(join) => Some(join.listener(&config, readiness.listener())),
        None => removal.listener(&config, readiness.listener()),
    };
    let member = member::build_supervised(config, listener, readiness).map_err(|e| {
        match unexpected("cannot start the server", &e) {
            _ if e.get_ref().is_some_and(|e| e.is::<BindError>()) => Exit::AdminServer,
            exit => exit,
        }
    })?;
    resident::watch(resize::follower(&own_config, member.remote()))
        .map_err(|e| unexpected("cannot start a thread", &e))?;
    reporter.attach(member.query_client());
    removal.attach(member.remote());
    let remote = member.remote();
    let leave = join.map(|join| join.attach(member.remote())).transpose();
    let leave = leave.map_err(|e| unexpected("cannot start a thread", &e))?;
    let stop = move || {
        service_manager.stopping();
        leave.as_ref().map_or_else(|| remote.send(AdminCommand::Shutdown), |leave| leave());
    };
    signals::on_stop(stop).map_err(|e| unexpected("cannot install the signal handler", &e))?;
    let exit = |ended: &quorate_net::ExitReason| {
        let exit = removal.exit(member::report(ended));
        logging::flush();
        std::process::exit(exit.code().into())
    };
    // The panic hook has already logged the reason.
    let ended = catch_unwind(AssertUnwindSafe(|| member.run_or_exit(&exit))).map_err(|_| Exit::Unexpected)?;
    Ok(removal.exit(member::report(&ended)))
}
