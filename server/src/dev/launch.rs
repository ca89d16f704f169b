//! Writes the files of a dev cluster, and starts its servers, its fault API and its control socket.

use std::fs;
use std::io;

use quorate_config::data_dir::DirLock;
use quorate_config::{Environment, ServerConfig, dynamic, load};
use quorate_support::exit::Exit;
use tracing::{error, warn};

use super::cluster::DevCluster;
use super::plan::{MAX_SERVERS, Plan, SUPER_DIGEST, SUPER_LOGIN, Site, check_settings};
use super::{api, control};
use crate::args::Dev;
use crate::serve::{prepare, refuse_mutants, report};

pub(super) struct Launched {
    pub(super) cluster: DevCluster,
    pub(super) greeting: String,
    /// The locks on the data directories, which must be held until the servers have stopped.
    pub(super) locks: Vec<DirLock>,
}

/// Logs an error and returns its exit code.
pub(super) fn fail(exit: Exit, why: impl std::fmt::Display) -> Exit {
    error!("{why}");
    exit
}

pub(super) fn cannot_start(e: io::Error) -> Exit {
    fail(Exit::Unexpected, format!("cannot start the servers: {e}"))
}

pub(super) fn check_size(options: &Dev) -> Result<(), String> {
    if options.servers + options.observers > MAX_SERVERS {
        return Err(format!("a dev cluster has at most {MAX_SERVERS} servers, including observers"));
    }
    if options.servers == 1 && options.observers > 0 {
        return Err("observers need an ensemble of at least two voting servers".to_owned());
    }
    Ok(())
}

pub(super) fn launch(options: &Dev) -> Result<Launched, Exit> {
    quorate_net::raise_file_limit();
    refuse_mutants()?;
    check_size(options).and_then(|()| check_settings(options)).map_err(|why| fail(Exit::Invalid, why))?;
    let plan = Plan::new(options).map_err(|why| fail(Exit::Unexpected, why))?;
    let api_port = plan.bind_api(options.api_port).map_err(|why| fail(Exit::Unexpected, why))?;
    let configs = write_and_load(options, &plan)?;
    let locks = configs.iter().map(prepare).collect::<Result<_, _>>()?;

    let api = api_port.local_addr().map_err(cannot_start)?;
    let mut more = format!("  fault API (HTTP): http://{api}\n");
    if configs.iter().all(|config| config.peer.features.auth.super_digest.as_deref() == Some(SUPER_DIGEST)) {
        more += &format!("  super user, for reconfiguration: --login {SUPER_LOGIN}\n");
    }
    let site = Site::new(options, api).map_err(cannot_start)?;
    let cluster = DevCluster::start(configs).map_err(cannot_start)?;
    let servers = cluster.stopper();
    servers.set_site(site);
    api::serve(api_port, &servers).map_err(cannot_start)?;
    if let Err(e) = control::listen(&options.dir, servers) {
        warn!(
            "cannot create the control socket in {}: {e}; commands from other terminals will not work",
            options.dir.display()
        );
    }
    Ok(Launched { cluster, greeting: plan.greeting(&options.dir, &more), locks })
}

fn write_and_load(options: &Dev, plan: &Plan) -> Result<Vec<ServerConfig>, Exit> {
    let files: Vec<_> = plan.members.iter().map(|member| member.config_file()).collect();
    let previous: Vec<_> = files.iter().map(fs::read).collect();
    plan.write().map_err(|e| fail(Exit::DataDir, format!("{}: {e}", options.dir.display())))?;
    let configs = files.iter().map(|file| load(file, &Environment::default())).collect::<Result<_, _>>();
    configs.map_err(|e| {
        let exit = report(&e);
        // A bad line from --set would otherwise stay, and stop every later start too.
        if !options.config.is_empty() {
            for (file, text) in files.iter().zip(previous) {
                let _ = match text {
                    Ok(text) => dynamic::replace(file, &text),
                    Err(_) => fs::remove_file(file),
                };
            }
            error!("the lines of --set were not kept");
        }
        exit
    })
}
