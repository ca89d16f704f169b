//! Chooses the ensemble for a command that names no server (docs/cli.md#finding-the-ensemble).
//!
//! The environment comes first, and then nothing else is tried: a test must never reach a server outside its ensemble.
//! Next is the server on this machine's default port, and then a `quorate dev` that runs in this directory.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_client::admin::{AdminClient, Cause, Method};
use quorate_client::health::report::parse_srvr;
use quorate_client::probe::{Probe, Transport};
use quorate_config::admin_address::{admin_address, host_of};
use quorate_config::{Environment, ServerConfig, load};
use quorate_core::ids::Sid;
use quorate_shell::args::status::{Status, Top};
use quorate_support::logging::print_error;

use super::cluster::loopback;
use super::plan::{MAX_SERVERS, server_dir};
use super::{CONNECT_VARIABLE, DIR_VARIABLE, control};
use crate::args::Command;

/// The default directory of `quorate dev`.
const DEV_DIR: &str = "quorate-data";
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_RESPONSE_MAX: u64 = 4096;

/// The kind of port that a command needs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Port {
    Client,
    Admin,
}

/// An ensemble, as far as it is known. What is missing keeps the command's own default.
#[derive(Debug, Default, PartialEq, Eq)]
struct Target {
    /// The connect string.
    connect: Option<String>,
    /// The admin servers, each as `HOST:PORT/PATH`.
    admins: Vec<String>,
    /// The configuration file of one member.
    config: Option<PathBuf>,
}

impl Target {
    /// Reads the members of the dev cluster in `dir` from its first server that is still a member.
    fn of_dev(dir: &Path) -> Result<Self, String> {
        let files = (1..=MAX_SERVERS).map(|sid| server_dir(dir, Sid(sid.into())).join("zoo.cfg"));
        for file in files.filter(|file| file.exists()) {
            let config = load(&file, &Environment::default()).map_err(|e| e.to_string())?;
            if !config.was_removed {
                return Ok(Self { config: Some(file), ..Self::of_member(&config) });
            }
        }
        Err(format!("{} holds no ensemble of `quorate dev`", dir.display()))
    }

    fn of_member(config: &ServerConfig) -> Self {
        let members = config.peer.ensemble.iter().flat_map(|ensemble| &ensemble.members);
        let others = members.filter(|member| member.sid != config.peer.sid);
        let own_client = config.client.as_ref().map(|client| loopback(client.port).to_string());
        let clients = own_client.into_iter().chain(others.clone().filter_map(|m| Some(m.client.as_ref()?.to_string())));
        let own_admin = config.http.admin.as_ref().map(|admin| loopback(admin.bind.port).to_string());
        let admins = own_admin.into_iter().chain(others.filter_map(|member| admin_address(config, member)));
        Self {
            connect: Some(clients.collect::<Vec<_>>().join(",")),
            admins: admins.map(|address| format!("{address}/{}", config.http.commands.trim_matches('/'))).collect(),
            config: None,
        }
    }

    /// Returns the connect string without its chroot.
    fn servers(&self) -> Option<&str> {
        self.connect.as_deref()?.split('/').next()
    }

    fn first_server(&self) -> Option<&str> {
        self.servers()?.split(',').next().map(str::trim)
    }
}

/// The places in which an ensemble is looked for.
struct Search {
    /// The value of [`CONNECT_VARIABLE`].
    connect: Option<String>,
    /// The value of [`DIR_VARIABLE`].
    inherited_dir: Option<PathBuf>,
    dev_dir: PathBuf,
    client_port: u16,
    admin_port: u16,
}

impl Search {
    fn of_process() -> Self {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        Self {
            connect: variable(CONNECT_VARIABLE).map(|value| value.to_string_lossy().into_owned()),
            inherited_dir: variable(DIR_VARIABLE).map(PathBuf::from),
            dev_dir: DEV_DIR.into(),
            client_port: 2181,
            admin_port: 8080,
        }
    }

    fn find(&self, port: Port) -> Result<Target, String> {
        if self.connect.is_some() || self.inherited_dir.is_some() {
            let inherited = self.inherited_dir.as_deref().map(Target::of_dev).transpose();
            let dev = inherited.map_err(|why| format!("{DIR_VARIABLE}: {why}; unset it, or name the servers"))?;
            let dev = dev.unwrap_or_default();
            return Ok(Target { connect: self.connect.clone().or(dev.connect), ..dev });
        }
        if !control::is_running(&self.dev_dir) {
            return Ok(Target::default());
        }
        let dev = Target::of_dev(&self.dev_dir);
        if port == Port::Admin {
            // Many other programs use this port.
            let admin = AdminClient::new(loopback(self.admin_port).to_string(), "commands", Transport::Plain);
            let is_admin_server =
                match admin.send(Method::GET, "ruok").and_then(|mut it| it.json::<serde_json::Value>()) {
                    Ok(result) => result["command"].is_string(),
                    Err(e) => e.cause == Cause::NeedsTls,
                };
            return if is_admin_server { Ok(Target::default()) } else { dev };
        }
        let default = loopback(self.client_port).to_string();
        let is_dev_port = dev.iter().filter_map(Target::servers).flat_map(|all| all.split(',')).any(|s| s == default);
        let probe = Probe { response_max: PROBE_RESPONSE_MAX, ..Probe::new(None, PROBE_TIMEOUT) };
        match probe.exchange(&default, b"srvr") {
            // Consecutive commands then use one server, and so each sees the writes of the one before.
            Ok(text) if is_dev_port && parse_srvr(Sid(0), &text).is_some_and(|status| status.serving) => {
                dev.map(|dev| Target { connect: None, ..dev })
            }
            Err(e) if e.kind() == ErrorKind::ConnectionRefused => dev,
            _ if is_dev_port => dev,
            _ => Ok(Target::default()),
        }
    }
}

/// Fills in the servers of a command whose command line names none.
pub fn choose_ensemble(command: &mut Command) -> Result<(), String> {
    let search = Search::of_process();
    let split = |servers: Option<&str>| servers.iter().flat_map(|all| all.split(',')).map(str::to_owned).collect();
    match command {
        Command::Cli(options) if options.server.is_none() => options.server = search.find(Port::Client)?.connect,
        Command::Word(options) if options.server.is_none() => {
            options.server = search.find(Port::Client)?.first_server().map(str::to_owned);
        }
        Command::Restore(options) if options.connection.target.server.is_empty() && options.is_online() => {
            let (found, target) = (search.find(Port::Client)?, &mut options.connection.target);
            target.server = split(found.connect.as_deref());
            if target.admin.is_empty() && quorate_backup::Source::is_backup(&options.from) {
                target.admin = found.admins;
            }
        }
        Command::Members(options) if options.target.server.is_empty() && !options.is_offline() => {
            let found = search.find(Port::Client)?;
            options.target.server = split(found.servers());
            if options.target.admin.is_empty() {
                options.target.admin = found.admins;
            }
        }
        Command::Status(Status { target, .. }) | Command::Top(Top { target, .. }) if target.is_empty() => {
            let found = search.find(Port::Admin)?;
            if found.config.is_none() {
                target.named.server = split(found.servers());
            }
            target.config = found.config;
        }
        Command::MayStop(options) if options.target.is_empty() && options.config.is_none() => {
            let target = search.find(Port::Admin)?;
            // Any member can answer for a server that is named. Otherwise the question is about the one on this
            // machine, which a connect string does not identify.
            let listed = target.first_server().filter(|_| options.id.is_some());
            let beside_client_port = listed.map(|s| format!("{}:{}", host_of(s), search.admin_port));
            if let Some(address) = target.admins.into_iter().next().or(beside_client_port) {
                // The answer is not about the server that the caller may have in mind.
                print_error(&format!("asking {address}"));
                options.target.admin = vec![address];
            }
        }
        Command::Backup(quorate_backup::args::Backup { connection, command: None, .. })
        | Command::Changes(quorate_backup::args::Changes { connection, .. })
            if connection.target.is_empty() =>
        {
            let target = search.find(Port::Admin)?;
            connection.target.server = split(target.servers());
            connection.target.admin = target.admins;
        }
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::os::unix::net::UnixListener;

    use super::*;

    const SERVING: &str = "Zxid: 0x1\nMode: follower\n";
    /// Nothing listens on port 0.
    const CLOSED: u16 = 0;

    /// Starts a server that answers every request with this text, and returns its port.
    fn mock(response: &'static str) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let _ = stream.read(&mut [0; 200]).and_then(|_| stream.write_all(response.as_bytes()));
            }
        });
        port
    }

    #[test]
    fn the_environment_comes_first_then_the_default_port_then_a_running_dev_cluster() {
        let dir = std::env::temp_dir().join(format!("quorate-target-{}", std::process::id()));
        let server = server_dir(&dir, Sid(1));
        fs::create_dir_all(&server).unwrap();
        let write_config = |port: u16| {
            fs::write(server.join("zoo.cfg"), format!("dataDir=unused\nclientPort={port}\nadmin.serverPort=7\n"))
                .unwrap();
        };
        let search = |client_port, admin_port| Search {
            connect: None,
            inherited_dir: None,
            dev_dir: dir.clone(),
            client_port,
            admin_port,
        };
        let is_dev = |search: Search, port| search.find(port).unwrap().admins == ["127.0.0.1:7/commands"];
        write_config(6);
        assert!(!is_dev(search(CLOSED, CLOSED), Port::Client), "it does not run");

        let _control = UnixListener::bind(dir.join("control")).unwrap();
        let (other, admin) = (mock(SERVING), mock("HTTP/1.1 200 OK\r\n\r\n{\"command\": \"ruok\"}"));
        assert!(is_dev(search(CLOSED, admin), Port::Client) && is_dev(search(other, mock("<html>")), Port::Admin));
        assert!(!is_dev(search(other, admin), Port::Client) && !is_dev(search(other, admin), Port::Admin));
        assert!(!is_dev(search(mock(""), admin), Port::Client), "another server may speak only TLS");
        for (response, keeps_default) in [(SERVING, true), ("not currently serving", false), ("", false)] {
            let own = mock(response);
            write_config(own);
            assert_eq!(search(own, admin).find(Port::Client).unwrap().connect.is_none(), keeps_default);
        }

        for port in [Port::Client, Port::Admin] {
            assert!(is_dev(Search { inherited_dir: Some(dir.clone()), ..search(other, admin) }, port));
            let named = Search { connect: Some("a:1,b:2/app".into()), ..search(other, admin) }.find(port).unwrap();
            assert_eq!((named.servers(), named.admins.len()), (Some("a:1,b:2"), 0));
            let gone = Search { inherited_dir: Some(dir.join("gone")), ..search(other, admin) };
            assert!(gone.find(port).unwrap_err().contains(DIR_VARIABLE));
        }
        fs::remove_dir_all(&dir).unwrap();
    }
}
