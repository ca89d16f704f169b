//! Gives a command the servers, certificates and login of the directory in `QUORATE_PROFILE` (docs/cli.md#profiles).

use std::path::{Path, PathBuf};

use quorate_backup::args::{Backup, Changes, Connection};
use quorate_config::args::{Credentials, Target, Tls};
use quorate_support::input::{self, Limit};

use crate::args::Command;
use crate::dev::{CONNECT_VARIABLE, DIR_VARIABLE};

/// The environment variable that names a profile.
pub(crate) const VARIABLE: &str = "QUORATE_PROFILE";
/// The names of a profile's files. The first three are those of a Kubernetes Secret.
pub(crate) const CA: &str = "ca.crt";
pub(crate) const CERTIFICATE: &str = "tls.crt";
pub(crate) const KEY: &str = "tls.key";
pub(crate) const SERVERS: &str = "servers";
pub(crate) const LOGIN: &str = "login";

/// Fills in the options that the command line lacks.
pub fn apply(command: &mut Command) -> Result<(), String> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    // A test under `quorate dev` must never reach a real ensemble.
    let is_elsewhere = variable(CONNECT_VARIABLE).or_else(|| variable(DIR_VARIABLE)).is_some();
    let Some(dir) = variable(VARIABLE).filter(|_| !is_elsewhere).map(PathBuf::from) else { return Ok(()) };
    Profile(&dir).fill(command).map_err(|why| format!("{VARIABLE}: {why}"))
}

struct Profile<'a>(&'a Path);

impl Profile<'_> {
    fn fill(&self, command: &mut Command) -> Result<(), String> {
        match command {
            // The shell gets no login, because the super user would bypass the ACLs in every script.
            Command::Cli(options) if options.client_configuration.is_none() => {
                if let Some(servers) = self.secure(&mut options.tls)? {
                    options.server.get_or_insert(servers.join(","));
                }
            }
            Command::Word(options) if options.client_configuration.is_none() => {
                if let Some(mut servers) = self.secure(&mut options.tls)? {
                    options.server.get_or_insert(servers.swap_remove(0));
                }
            }
            Command::Status(options) => {
                let lacks_servers = options.target.is_empty();
                self.connect(&mut options.target.named, lacks_servers, None)?;
            }
            Command::Top(options) => {
                let lacks_servers = options.target.is_empty();
                self.connect(&mut options.target.named, lacks_servers, Some(&mut options.credentials))?;
            }
            Command::Members(options) if !options.is_offline() => {
                let lacks_servers = options.target.server.is_empty();
                self.connect(&mut options.target, lacks_servers, Some(&mut options.credentials))?;
            }
            Command::MayStop(options) => {
                // Without --id, the question is about the server on this machine.
                let lacks_servers = options.target.is_empty() && options.id.is_some();
                self.connect(&mut options.target, lacks_servers, None)?;
                options.target.server.truncate(if lacks_servers { 1 } else { usize::MAX });
            }
            Command::Backup(Backup { connection, command: None, .. })
            | Command::Changes(Changes { connection, .. }) => {
                let lacks_servers = connection.target.is_empty();
                self.connect(&mut connection.target, lacks_servers, Some(&mut connection.credentials))?;
            }
            Command::Restore(options) if options.is_online() || !options.connection.target.is_empty() => {
                let lacks_servers = options.is_online() && options.connection.target.server.is_empty();
                let Connection { target, credentials } = &mut options.connection;
                self.connect(target, lacks_servers, Some(credentials))?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Fills in the TLS options, and returns the servers, of which there is at least one. Returns `None` if the options
    /// name a CA: that may be another ensemble's, which must not get this one's password.
    fn secure(&self, tls: &mut Tls) -> Result<Option<Vec<String>>, String> {
        if tls.ca.is_some() {
            return Ok(None);
        }
        let file = self.0.join(SERVERS);
        let text = input::read_text(&file, Limit::VALUE).map_err(|e| {
            format!("{}: {e}; expected a directory below `clients` that `quorate init` has written", file.display())
        })?;
        let servers: Vec<_> = text.split(',').map(|server| server.trim().to_owned()).collect();
        if servers.iter().any(|server| server.is_empty() || !server.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(format!("{}: expected HOST:PORT of each server, separated by commas", file.display()));
        }
        tls.ca = Some(self.0.join(CA));
        if tls.cert.is_none() {
            (tls.cert, tls.key) = (Some(self.0.join(CERTIFICATE)), Some(self.0.join(KEY)));
        }
        Ok(Some(servers))
    }

    fn connect(&self, target: &mut Target, lacks_servers: bool, login: Option<&mut Credentials>) -> Result<(), String> {
        let Some(servers) = self.secure(&mut target.tls)? else { return Ok(()) };
        if lacks_servers {
            target.server = servers;
        }
        let file = self.0.join(LOGIN);
        login.filter(|_| file.exists()).map_or(Ok(()), |login| login.or_read(&file))
    }
}
