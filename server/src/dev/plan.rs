//! Chooses the ports and writes the configuration files for an ensemble on the loopback interface.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use quorate_config::dynamic::DynamicFiles;
use quorate_config::{ListenAddress, dynamic, members, properties};
use quorate_core::config::{self, Ensemble, MemberKind};
use quorate_core::ids::{Sid, Zxid};
use quorate_support::encoding;
use tracing::warn;

use super::ports::{self, PortClaim};
use crate::args::Dev;

/// How many consecutive ports are tried in the search for a free one.
const PORT_SEARCH_RANGE: u16 = 1000;

/// The most servers of a dev cluster, and their highest id.
pub(super) const MAX_SERVERS: u16 = 31;
/// A server has a client, a quorum, an election and an admin port.
pub(super) const PORTS_PER_SERVER: u16 = 4;

/// The credentials of the default super user, who may reconfigure the ensemble, and their digest.
pub(super) const SUPER_LOGIN: &str = "super:dev";
pub(super) const SUPER_DIGEST: &str = "super:dAYpohV5mGWcpW18m4fEptZL3r0=";

/// The text that stands for the server id in a value of `--set`.
const ID_PLACEHOLDER: &str = "{id}";
/// The keys whose value names a port or a file.
const PER_SERVER: [&str; 6] = [
    "dataLogDir",
    "secureClientPort",
    "observerMasterPort",
    "metricsProvider.httpPort",
    "metricsProvider.httpsPort",
    "quorate.record",
];

/// The first line of each `zoo.cfg`.
const HEADER: &str =
    "# Written by `quorate dev`: it resets dataDir, addresses and ports at every start, and keeps all other lines.";
/// The keys that `quorate dev` derives from its command line, in addition to the `server.N` lines.
const MANAGED: [&str; 7] = [
    "dataDir",
    "clientPort",
    "clientPortAddress",
    "admin.serverAddress",
    "admin.serverPort",
    "quorate.console.servers",
    "dynamicConfigFile",
];
/// The settings of a new server. The user can change them.
const DEFAULTS: [(&str, &str); 9] = [
    ("tickTime", "2000"),
    ("initLimit", "10"),
    ("syncLimit", "5"),
    ("maxClientCnxns", "0"),
    ("4lw.commands.whitelist", "*"),
    ("extendedTypesEnabled", "true"),
    ("snapCount", "100000"),
    ("autopurge.purgeInterval", "1"),
    // Backups, `quorate changes` and the console then need no password on a developer's machine.
    ("quorate.administrator.dev", "ip:127.0.0.1"),
];

/// One server of the ensemble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Member {
    /// The server id.
    pub sid: i64,
    /// The port for client connections.
    pub client_port: u16,
    /// The port on which learners connect when this server leads.
    pub quorum_port: u16,
    /// The port for leader election.
    pub election_port: u16,
    /// The port of the admin server.
    pub admin_port: u16,
    /// The directory that holds the server's `zoo.cfg` and data.
    pub dir: PathBuf,
    /// Whether the server is an observer.
    pub observer: bool,
}

impl Member {
    /// Returns the server of a configuration's line, without an admin port.
    fn stored(dir: &Path, member: &config::Member) -> Option<Self> {
        let addresses = [member.client.as_deref()?, &*member.quorum, &*member.election];
        let [client_port, quorum_port, election_port] = addresses.map(|address| ListenAddress::of(address).port);
        let (dir, observer) = (server_dir(dir, member.sid), member.kind == MemberKind::Observer);
        Some(Self { sid: member.sid.0, client_port, quorum_port, election_port, admin_port: 0, dir, observer })
    }

    /// Returns the path of the server's `zoo.cfg`.
    #[must_use]
    pub(crate) fn config_file(&self) -> PathBuf {
        self.dir.join("zoo.cfg")
    }
}

/// The ports and directories of a dev cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Plan {
    /// The servers, in ascending order of id.
    pub members: Vec<Member>,
    /// The keys and values of extra lines for every `zoo.cfg`.
    pub settings: Vec<(String, String)>,
}

impl Plan {
    /// Chooses the ports. Client ports are as requested, and the quorum, election and admin ports are the next free
    /// ones after them.
    pub(crate) fn new(options: &Dev) -> Result<Self, String> {
        let count = options.servers + options.observers;
        let stored = stored_ensemble(&options.dir).filter(is_reconfigured).unwrap_or_default();
        let stored = stored.members.iter().filter_map(|member| Member::stored(&options.dir, member));
        // A member that `quorate dev` has not created is run by someone else.
        let mut wanted: BTreeMap<i64, Member> =
            stored.filter(|member| member.config_file().exists()).map(|member| (member.sid, member)).collect();
        for n in 0..count {
            let sid = i64::from(n) + 1;
            let requested = options
                .client_port
                .checked_add(n)
                .ok_or("the client ports would exceed 65535; choose a lower --client-port")?;
            let (dir, observer) = (server_dir(&options.dir, Sid(sid)), n >= options.servers);
            let new =
                Member { sid, client_port: requested, quorum_port: 0, election_port: 0, admin_port: 0, dir, observer };
            let client_port = wanted.entry(sid).or_insert(new).client_port;
            if client_port != requested {
                warn!(
                    "server {sid} keeps the client port {client_port}: after a reconfiguration the ports are part of \
                     the data; use another --dir for other ports"
                );
            }
        }
        let mut members: Vec<Member> = wanted.into_values().collect();
        let mut held = Vec::new();
        for &Member { client_port, quorum_port, election_port, .. } in &members {
            let stored = [quorum_port, election_port].into_iter().filter(|port| *port != 0);
            held.extend(stored.flat_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port))));
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, client_port)).map_err(|e| {
                format!(
                    "cannot use port {client_port}: {e}; choose other ports, for example with quorate dev \
                     --client-port {}",
                    other_port(client_port)
                )
            })?;
            // Keep the port bound until all ports are chosen, so that none is chosen twice.
            held.push(listener);
        }
        // A standalone server needs no quorum or election port.
        let mut next = options.client_port.saturating_add(count);
        if members.len() > 1 {
            for member in members.iter_mut().filter(|m| m.quorum_port == 0) {
                member.quorum_port = reserve_port(&mut next, &mut held)?;
            }
            for member in members.iter_mut().filter(|m| m.election_port == 0) {
                member.election_port = reserve_port(&mut next, &mut held)?;
            }
        }
        for member in &mut members {
            // If no port is free, port 0 lets the system choose one, which the server then logs.
            member.admin_port = reserve_port(&mut next, &mut held).unwrap_or(0);
        }
        Ok(Self { members, settings: options.config.clone() })
    }

    /// Binds the port of the fault API: the requested one, or else the first free one after the admin ports.
    pub(super) fn bind_api(&self, requested: Option<u16>) -> Result<TcpListener, String> {
        let ports = |m: &Member| [m.client_port, m.quorum_port, m.election_port, m.admin_port];
        let is_planned = |port: u16| port != 0 && self.members.iter().flat_map(ports).any(|planned| planned == port);
        let bind = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        if let Some(port) = requested {
            let bound = if is_planned(port) { Err(io::Error::other("a server needs it")) } else { bind(port) };
            return bound.map_err(|e| format!("cannot use port {port}: {e}; choose another --api-port"));
        }
        let first = self.members.last().map_or(0, |member| member.admin_port);
        let mut candidates =
            (first..=first.saturating_add(PORT_SEARCH_RANGE)).chain([0]).filter(|port| !is_planned(*port));
        candidates
            .find_map(|port| bind(port).ok())
            .ok_or_else(|| "cannot find a free port for the fault API".to_owned())
    }

    /// Returns the connect string that lists the client addresses of all servers.
    #[must_use]
    pub(crate) fn connect_string(&self) -> String {
        let addresses: Vec<String> = self.members.iter().map(|m| format!("127.0.0.1:{}", m.client_port)).collect();
        addresses.join(",")
    }

    /// Writes `zoo.cfg` and `myid` of every server. Settings that the user has added or changed stay.
    pub(crate) fn write(&self) -> io::Result<()> {
        let dir = self.members.first().and_then(|member| member.dir.parent());
        let stored = dir.and_then(stored_ensemble).filter(|stored| !is_reconfigured(stored));
        for member in &self.members {
            self.write_member(member, &read_config(member)?)?;
        }
        // The data holds the members of the previous run. Until a user reconfigures the ensemble, the command line
        // overrides them through a higher version. It stays below the zxids of the next epoch's reconfigurations.
        if let Some((stored, mut planned)) = stored.zip(Ensemble::read(&self.server_lines())) {
            let is_changed = planned.members != stored.members;
            planned.version = Zxid::new(Zxid(stored.version).epoch() + i64::from(is_changed), 0).0;
            for member in self.members.iter().filter(|_| self.members.len() > 1) {
                DynamicFiles::new(&member.config_file(), Sid(member.sid), &planned).force(&planned, &[])?;
            }
        }
        Ok(())
    }

    fn write_member(&self, member: &Member, old: &str) -> io::Result<()> {
        let data = absolute(&member.dir)?.join("data");
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&data)?;
        fs::write(data.join("myid"), format!("{}\n", member.sid))?;
        let settings = user_settings(old, &self.settings, member.sid, self.members.len() > 1);
        dynamic::replace(&member.config_file(), (self.config_text(member, &data) + &settings).as_bytes())
    }

    fn server_lines(&self) -> String {
        let line = |member: &Member| {
            // Include the client address, because `quorate members` queries each server there.
            let Member { sid, quorum_port, election_port, client_port, .. } = member;
            let role = if member.observer { "observer" } else { "participant" };
            format!("server.{sid}=127.0.0.1:{quorum_port}:{election_port}:{role};127.0.0.1:{client_port}\n")
        };
        self.members.iter().map(line).collect()
    }

    fn config_text(&self, member: &Member, data: &Path) -> String {
        // A backslash is an escape character in a properties file.
        let data = data.display().to_string().replace('\\', "\\\\");
        let mut text = format!(
            "{HEADER}\ndataDir={data}\nclientPort={}\nclientPortAddress=127.0.0.1\n\
             admin.serverAddress=127.0.0.1\nadmin.serverPort={}\n",
            member.client_port, member.admin_port
        );
        if self.members.len() > 1 {
            text.push_str(&self.server_lines());
            let admin = self.members.iter().filter(|m| m.admin_port > 0);
            let admin: Vec<String> = admin.map(|m| format!("{}=127.0.0.1:{}", m.sid, m.admin_port)).collect();
            text.push_str(&format!("quorate.console.servers={}\n", admin.join(",")));
        }
        text
    }

    /// Returns the text that `quorate dev` prints once the cluster is ready. `more` follows the lines about the ports.
    pub(super) fn greeting(&self, dir: &Path, more: &str) -> String {
        let count = match self.members.len() {
            1 => "one server".to_owned(),
            n => format!("{n} servers"),
        };
        let (first, admin) = self.members.first().map_or((0, 0), |m| (m.client_port, m.admin_port));
        let list =
            |port: fn(&Member) -> u16| self.members.iter().map(|m| port(m).to_string()).collect::<Vec<_>>().join(" ");
        let mut ports = format!("  admin servers (HTTP): {}\n", list(|m| m.admin_port));
        let mut control = String::new();
        if self.members.len() > 1 {
            let (quorum, election) = (list(|m| m.quorum_port), list(|m| m.election_port));
            ports.push_str(&format!("  server-to-server ports: {quorum} (quorum), {election} (election)\n"));
            control = format!(
                "\nTo inject faults, type `kill 2` and `start 2`, or `cut 1 3` and `heal`. In another terminal, put \
                 `quorate dev` before the command.\n`status` shows the servers and clients, and `quorate dev --help` \
                 lists all commands.\nTo run a server as a separate process instead:\n  \
                 quorate serve {}\n",
                self.members[1].config_file().display()
            );
        }
        format!(
            "{count} on this machine, data under {}\n\n  {}\n{ports}{more}\n\
             Web console: http://127.0.0.1:{admin}/console/\n\n\
             Try:\n  echo srvr | nc 127.0.0.1 {first}\n  curl 127.0.0.1:{admin}/commands/ready\n  quorate may-stop \
             --admin 127.0.0.1:{admin}\n  quorate cli -server 127.0.0.1:{first} create /hello world\n  python3 -c \
             'from kazoo.client import KazooClient as K; k = K(\"127.0.0.1:{first}\"); k.start(); \
             print(k.get_children(\"/\"))'\n{control}\nPress Ctrl-C to stop all servers.\n",
            dir.display(),
            self.connect_string()
        )
    }
}

/// Where a running dev cluster is, and what a server that joins it needs.
#[derive(Debug)]
pub(super) struct Site {
    pub(super) dir: PathBuf,
    pub(super) api: SocketAddr,
    settings: Vec<(String, String)>,
    claims: Mutex<Vec<PortClaim>>,
}

impl Site {
    pub(super) fn new(options: &Dev, api: SocketAddr) -> io::Result<Self> {
        Ok(Self { dir: absolute(&options.dir)?, api, settings: options.config.clone(), claims: Mutex::default() })
    }

    /// Writes the files of a server that is about to join `members`. It gets the settings of a current member.
    pub(super) fn write_new_server(&self, sid: Sid, observer: bool, members: &Ensemble) -> Result<Member, String> {
        let claim = ports::claim(PORTS_PER_SERVER)?;
        let [client_port, quorum_port, election_port, admin_port] = [0, 1, 2, 3].map(|n| claim.first + n);
        self.claims.lock().unwrap_or_else(PoisonError::into_inner).push(claim);
        let dir = server_dir(&self.dir, sid);
        let new = Member { sid: sid.0, client_port, quorum_port, election_port, admin_port, dir, observer };
        let current = members.members.iter().filter_map(|member| Member::stored(&self.dir, member));
        let plan = Plan { members: current.chain([new.clone()]).collect(), settings: self.settings.clone() };
        let write = || {
            let template = read_config(&plan.members[0])?;
            plan.write_member(&new, &properties::without_keys(&template, is_per_server).join("\n"))
        };
        write().map_err(|e| format!("{}: {e}", new.dir.display()))?;
        Ok(new)
    }
}

pub(super) fn server_dir(dir: &Path, sid: Sid) -> PathBuf {
    dir.join(format!("server-{sid}"))
}

/// Returns the text of a server's `zoo.cfg`, which is empty if there is none.
fn read_config(member: &Member) -> io::Result<String> {
    match fs::read(member.config_file()) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        bytes => Ok(encoding::decode(&bytes?).text),
    }
}

fn is_managed(key: &str) -> bool {
    MANAGED.contains(&key) || key.starts_with("server.")
}

/// Returns whether two servers on one machine need different values for this key.
fn is_per_server(key: &str) -> bool {
    let key = key.strip_prefix("zookeeper.").unwrap_or(key);
    PER_SERVER.iter().any(|known| known.eq_ignore_ascii_case(key))
}

/// Checks the lines of `--set`.
pub(super) fn check_settings(options: &Dev) -> Result<(), String> {
    for (key, value) in &options.config {
        if is_managed(key) || MANAGED.iter().any(|managed| managed.eq_ignore_ascii_case(key)) {
            return Err(format!("--set {key}: `quorate dev` sets this key from --dir, --servers and --client-port"));
        }
        if is_per_server(key) && options.servers > 1 && !value.contains(ID_PLACEHOLDER) {
            return Err(format!("--set {key}: each server needs its own value; put {ID_PLACEHOLDER} into it"));
        }
    }
    Ok(())
}

/// Returns the default settings that an earlier `zoo.cfg` lacks, its lines that `quorate dev` does not manage, and the
/// lines of `--set`, of which the last one for a key wins.
fn user_settings(old: &str, extra: &[(String, String)], sid: i64, is_ensemble: bool) -> String {
    let extra: BTreeMap<&str, &str> = extra.iter().map(|(key, value)| (&**key, &**value)).collect();
    let mut kept = properties::without_keys(old, |key| is_managed(key) || extra.contains_key(key));
    kept.retain(|line| !line.starts_with("# Written by `quorate dev`"));
    let entries = properties::parse("", old.as_bytes()).unwrap_or_default().entries;
    let keys: Vec<&str> = entries.iter().map(|entry| &*entry.key).chain(extra.keys().copied()).collect();
    let mut defaults = DEFAULTS.to_vec();
    if is_ensemble {
        defaults.push(("reconfigEnabled", "true"));
        // The hash depends on the other keys of this family.
        if !keys.iter().any(|key| key.contains("DigestAuthenticationProvider.")) {
            defaults.push(("DigestAuthenticationProvider.superDigest", SUPER_DIGEST));
        }
    }
    let missing = defaults.iter().filter(|(key, _)| !keys.contains(key));
    let text = missing.map(|(key, value)| format!("{key}={value}\n")).collect::<String>() + &kept.join("\n");
    let extra = extra.iter().map(|(key, value)| {
        format!("{key}={}\n", value.replace('\\', "\\\\").replace(ID_PLACEHOLDER, &sid.to_string()))
    });
    format!("{}\n{}", text.trim_end_matches('\n'), extra.collect::<String>())
}

/// Returns the newest configuration that a server in this directory has stored.
fn stored_ensemble(dir: &Path) -> Option<Ensemble> {
    let entries = |file: &Path| Some(properties::parse("", &fs::read(file).ok()?).ok()?.entries);
    let stored = |sid| {
        let config = entries(&server_dir(dir, Sid(sid)).join("zoo.cfg"))?;
        let file = config.into_iter().rfind(|entry| entry.key == "dynamicConfigFile")?.value;
        let lines = entries(Path::new(&file))?.into_iter().filter(|entry| members::is_member_key(&entry.key));
        let text: String = lines.map(|entry| format!("{}={}\n", entry.key, entry.value)).collect();
        let version = members::hexadecimal(file.rsplit('.').next()?).ok()?;
        Ensemble::read(&format!("{text}version={version:x}"))
    };
    (1..=i64::from(MAX_SERVERS)).filter_map(stored).max_by_key(|ensemble| ensemble.version)
}

/// Returns whether a reconfiguration has created this configuration. The version of an initial one is the start of an
/// epoch.
const fn is_reconfigured(ensemble: &Ensemble) -> bool {
    Zxid(ensemble.version).counter() != 0
}

fn other_port(port: u16) -> u16 {
    port.checked_add(1000).unwrap_or(12181)
}

/// Binds and returns the first free port from `next` on. The port stays bound in `held`.
fn reserve_port(next: &mut u16, held: &mut Vec<TcpListener>) -> Result<u16, String> {
    for port in *next..=next.saturating_add(PORT_SEARCH_RANGE) {
        if let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
            held.push(listener);
            *next = port.saturating_add(1);
            return Ok(port);
        }
    }
    Err(format!("cannot find a free quorum or election port from {next} on; choose another range with --client-port"))
}

fn absolute(path: &Path) -> io::Result<PathBuf> {
    std::path::absolute(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Command;
    use clap::Parser as _;
    use quorate_config::{Environment, load};

    fn options(servers: u16, client_port: u16) -> Dev {
        let dir = std::env::temp_dir().join(format!("quorate-dev-{}-{servers}", std::process::id()));
        let Command::Dev(defaults) = Command::parse_from(["quorate", "dev"]) else { unreachable!() };
        Dev { servers, dir, client_port, ..defaults }
    }

    /// Plans a cluster on the first free range of ports. The system rarely assigns ports in this region.
    fn plan(servers: u16) -> (Plan, Dev) {
        (0..50)
            .find_map(|i| {
                let options = options(servers, 21_000 + i * 37);
                Some((Plan::new(&options).ok()?, options))
            })
            .unwrap()
    }

    #[test]
    fn generated_configs_load() {
        let (plan, options) = plan(3);
        plan.write().unwrap();
        for member in &plan.members {
            let config = load(&member.config_file(), &Environment::default()).unwrap();
            assert_eq!(config.peer.sid.0, member.sid);
            assert_eq!(config.peer.ensemble.unwrap().members.len(), 3);
            assert_eq!(config.client.unwrap().to_string(), format!("127.0.0.1:{}", member.client_port));
            assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        }
        let greeting = plan.greeting(&options.dir, "");
        assert!(greeting.contains(&plan.connect_string()));
        // Every port is near the requested one and appears in the greeting.
        for port in plan.members.iter().flat_map(|m| [m.client_port, m.quorum_port, m.election_port, m.admin_port]) {
            assert!((options.client_port..options.client_port + 200).contains(&port), "{port}");
            assert!(greeting.contains(&port.to_string()), "{greeting}");
        }
        fs::remove_dir_all(&options.dir).unwrap();
    }

    #[test]
    fn one_server_is_standalone() {
        let (plan, options) = plan(1);
        plan.write().unwrap();
        let config = load(&plan.members[0].config_file(), &Environment::default()).unwrap();
        assert!(config.peer.ensemble.is_none());
        fs::remove_dir_all(&options.dir).unwrap();
    }

    #[test]
    fn error_names_the_port_in_use() {
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = taken.local_addr().unwrap().port();
        let refused = Plan::new(&options(1, port)).unwrap_err();
        assert!(refused.starts_with(&format!("cannot use port {port}: ")), "{refused}");
        assert!(Plan::new(&options(31, 65_530)).is_err());
    }
}
