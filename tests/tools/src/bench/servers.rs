//! Starts, stops and inspects the Quorate, ZooKeeper and etcd server processes under test.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use quorate_client::probe::Probe;
use rustix::process::{Pid, Signal, kill_process};

use crate::bench::BenchSettings;
use crate::bench::args::{Against, Bench};
use crate::bench::client::Session;
use crate::bench::client_pool::BACKLOG;
use crate::bench::network::Network;
use crate::bench::request::SESSION_TIMEOUT_MS;
use crate::bench::writer::{SessionState, Writer};
use crate::bench::{etcd, zookeeper};

/// The heap size that ZooKeeper's start script uses by default, in MB.
const JAVA_HEAP_MB: u64 = 1000;

/// The unit of CPU times in `/proc`, which is 1/100 s on every Linux machine.
const TICKS_PER_SECOND: f64 = 100.0;

/// The number of ports per server: client, quorum, election, admin and TLS client.
const PORTS: usize = 5;

/// The timeout for electing a leader and for a four-letter word's response.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for loading a tree, per GB of the heap that ZooKeeper needs for it.
const START_TIMEOUT_PER_GB: Duration = Duration::from_secs(60);

/// The timeout of one attempt to reach a server that may be starting or rejoining.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// How long servers may take to exit after SIGTERM before they are killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// A server implementation under test.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    /// Quorate, run from the binary at this path.
    Quorate(PathBuf),
    /// Apache ZooKeeper.
    Java,
    /// etcd, which only some groups measure. It is the last of the sides.
    Etcd,
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Quorate(_) => "quorate",
            Self::Java => "java",
            Self::Etcd => "etcd",
        })
    }
}

/// Returns the build of Quorate to measure.
fn program(options: &Bench) -> io::Result<PathBuf> {
    let beside = || std::env::current_exe().map(|tool| tool.with_file_name("quorate"));
    let program = options.program.clone().map_or_else(beside, std::path::absolute)?;
    let version = super::program::output(Command::new(&program).arg("--version"))
        .map_err(|e| io::Error::other(format!("{e}; build it with `cargo build --release`, or pass --program")))?;
    eprintln!("measuring {}: {version}", program.display());
    Ok(program)
}

impl Side {
    /// Returns the implementations that the command line selects.
    pub(crate) fn choose(options: &Bench) -> io::Result<Vec<Self>> {
        let mut sides = Vec::new();
        if !options.only_other {
            sides.push(Self::Quorate(program(options)?));
        }
        if matches!(options.against, Some(Against::Java | Against::All)) {
            zookeeper::classpath()?;
            sides.push(Self::Java);
        }
        if matches!(options.against, Some(Against::Etcd | Against::All)) {
            etcd::check_installed()?;
            sides.push(Self::Etcd);
        }
        Ok(sides)
    }

    /// Connects to a server in its own protocol. etcd has no sessions.
    pub(crate) fn connect(
        &self,
        server: SocketAddr,
        session: &mut SessionState,
        timeout: Duration,
    ) -> io::Result<Writer> {
        match self {
            Self::Quorate(_) | Self::Java => Writer::zookeeper(server, session, timeout),
            Self::Etcd => etcd::Connection::open(server, timeout).map(Writer::Etcd),
        }
    }

    /// Returns whether a server reports that it is the leader.
    fn leads(&self, server: SocketAddr) -> io::Result<bool> {
        match self {
            Self::Quorate(_) | Self::Java => Ok(four_letter_word(server, "srvr")?.contains("Mode: leader")),
            Self::Etcd => etcd::Connection::open(server, ATTEMPT_TIMEOUT)?.is_leader(Instant::now() + ATTEMPT_TIMEOUT),
        }
    }

    /// Returns the command that starts a server, without the path of its configuration file.
    fn command(&self, heap_mb: u64) -> io::Result<Command> {
        match self {
            Self::Quorate(binary) => {
                let mut command = Command::new(binary);
                command.arg("serve").env_remove("SERVER_JVMFLAGS").env_remove("JVMFLAGS").env_remove("RUST_LOG");
                Ok(command)
            }
            Self::Java => {
                let mut command = Command::new("java");
                // Logging every connection would count against ZooKeeper.
                command.arg(format!("-Xmx{heap_mb}m")).arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error");
                command.args(["-cp", zookeeper::classpath()?, "org.apache.zookeeper.server.quorum.QuorumPeerMain"]);
                Ok(command)
            }
            Self::Etcd => {
                let mut command = etcd::command();
                command.arg("--config-file");
                Ok(command)
            }
        }
    }

    const fn config_file(&self) -> &'static str {
        match self {
            Self::Quorate(_) | Self::Java => "zoo.cfg",
            Self::Etcd => "etcd.yaml",
        }
    }
}

/// Where the servers of an ensemble run.
#[derive(Debug)]
pub(crate) enum Placement {
    Loopback,
    /// Each server is on a host of this network. Only a thread on its router can reach them.
    Routed(Arc<Network>),
    /// Likewise, but each server expects the others at the router's addresses, where relays must listen.
    Relayed(Arc<Network>),
}

impl Placement {
    /// Returns the address of server `n`.
    const fn host(&self, n: usize) -> Ipv4Addr {
        match self {
            Self::Loopback => Ipv4Addr::LOCALHOST,
            Self::Routed(_) | Self::Relayed(_) => Network::host(n),
        }
    }

    /// Returns the address at which the other servers reach server `n`.
    const fn advertised(&self, n: usize) -> Ipv4Addr {
        if matches!(self, Self::Relayed(_)) { Network::gateway(n) } else { self.host(n) }
    }
}

/// The server settings that differ between measurements.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EnsembleOptions {
    /// The number of servers. A single server runs standalone.
    pub servers: usize,
    /// The number of transactions between snapshots (`snapCount`).
    pub snap_count: u64,
    /// The log size between snapshots, in KiB (`snapSizeLimitInKb`).
    pub snap_size_kib: u64,
    /// The maximum Java heap size, in MB.
    pub heap_mb: u64,
    /// Whether the admin server is enabled.
    pub admin: bool,
    /// Whether the servers open a TLS client port.
    pub tls: bool,
    /// Whether Quorate servers record even without `--record`.
    pub recorded: bool,
}

impl EnsembleOptions {
    /// One standalone server with default settings.
    pub(crate) const STANDALONE: Self = Self {
        servers: 1,
        snap_count: 100_000,
        snap_size_kib: 4_194_304,
        heap_mb: JAVA_HEAP_MB,
        admin: false,
        tls: false,
        recorded: false,
    };
    /// Three servers with default settings.
    pub(crate) const THREE: Self = Self { servers: 3, ..Self::STANDALONE };
}

/// A set of server processes, which are stopped when it is dropped.
#[derive(Debug)]
pub(crate) struct Ensemble {
    side: Side,
    heap_mb: u64,
    nodes: Vec<Node>,
    placement: Placement,
}

#[derive(Debug)]
struct Node {
    dir: PathBuf,
    address: SocketAddr,
    admin: SocketAddr,
    secure: SocketAddr,
    /// The quorum and election ports. etcd uses only the first.
    peer_ports: [u16; 2],
    child: Option<Child>,
}

impl Ensemble {
    /// Writes the configuration for new servers without starting them.
    pub(crate) fn configure(
        setting: &BenchSettings,
        side: &Side,
        name: &str,
        shape: EnsembleOptions,
    ) -> io::Result<Self> {
        Self::configure_on(setting, side, name, shape, Placement::Loopback)
    }

    pub(crate) fn configure_on(
        setting: &BenchSettings,
        side: &Side,
        name: &str,
        shape: EnsembleOptions,
        placement: Placement,
    ) -> io::Result<Self> {
        let node = |(n, ports): (usize, &[u16])| {
            let of = |port| SocketAddr::from((placement.host(n), port));
            let (address, admin, secure) = (of(ports[0]), of(ports[3]), of(ports[4]));
            let dir = setting.dir.join(format!("{name}-{side}-{}", n + 1));
            Node { dir, address, admin, secure, peer_ports: [ports[1], ports[2]], child: None }
        };
        let nodes = free_ports(shape.servers * PORTS)?.chunks(PORTS).enumerate().map(node).collect();
        let ensemble = Self { side: side.clone(), heap_mb: shape.heap_mb, nodes, placement };
        for (n, node) in ensemble.nodes.iter().enumerate() {
            fs::create_dir_all(&node.dir)?;
            let text = if *side == Side::Etcd { ensemble.etcd_yaml(n) } else { ensemble.zoo_cfg(setting, shape, n)? };
            fs::write(node.dir.join(side.config_file()), text)?;
        }
        Ok(ensemble)
    }

    /// Creates the files that the `zoo.cfg` of server `n` refers to, and returns its text.
    fn zoo_cfg(&self, setting: &BenchSettings, shape: EnsembleOptions, n: usize) -> io::Result<String> {
        let Node { dir, address, admin, secure, .. } = &self.nodes[n];
        fs::create_dir_all(self.data(n))?;
        fs::write(self.data(n).join("myid"), format!("{}\n", n + 1))?;
        let mut text = format!(
            "dataDir={}\nclientPort={}\nclientPortAddress={host}\ntickTime=2000\ninitLimit=10\nsyncLimit=5\n\
             maxClientCnxns=0\nmaxSessionTimeout={SESSION_TIMEOUT_MS}\nclientPortListenBacklog={BACKLOG}\n\
             snapCount={}\nsnapSizeLimitInKb={}\nadmin.enableServer={}\nadmin.serverAddress={host}\n\
             admin.serverPort={}\nquorate.administrator=ip:127.0.0.0/8\n",
            self.data(n).display(),
            address.port(),
            shape.snap_count,
            shape.snap_size_kib,
            shape.admin,
            admin.port(),
            host = address.ip(),
        );
        for (m, node) in self.nodes.iter().enumerate().filter(|_| shape.servers > 1) {
            let [quorum, election] = node.peer_ports;
            text += &format!("server.{}={}:{quorum}:{election}\n", m + 1, self.placement.advertised(m));
        }
        if let Placement::Relayed(_) = self.placement {
            text += "quorumListenOnAllIPs=true\n";
        }
        if matches!(self.side, Side::Quorate(_)) && (setting.record || shape.recorded) {
            text += &format!("quorate.record={}\n", dir.join("recording").display());
        }
        if shape.tls {
            text += &crate::bench::tls::settings(dir, secure.port(), self.side == Side::Java)?;
        }
        Ok(text)
    }

    /// Returns the configuration of etcd member `n`. JSON is valid YAML.
    fn etcd_yaml(&self, n: usize) -> String {
        let peer = |m: usize| format!("http://{}:{}", self.placement.host(m), self.nodes[m].peer_ports[0]);
        let members: Vec<String> = (0..self.nodes.len()).map(|m| format!("m{m}={}", peer(m))).collect();
        let client = format!("http://{}", self.nodes[n].address);
        let config = serde_json::json!({
            "name": format!("m{n}"),
            "data-dir": self.data(n).to_string_lossy(),
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": peer(n),
            "initial-advertise-peer-urls": peer(n),
            "initial-cluster": members.join(","),
        });
        config.to_string()
    }

    /// Configures and starts new servers, and waits until they serve clients.
    pub(crate) fn start(setting: &BenchSettings, side: &Side, name: &str, shape: EnsembleOptions) -> io::Result<Self> {
        let mut ensemble = Self::configure(setting, side, name, shape)?;
        ensemble.spawn_all(setting)?;
        Ok(ensemble)
    }

    /// Starts all servers, and waits until they serve clients.
    pub(crate) fn spawn_all(&mut self, setting: &BenchSettings) -> io::Result<()> {
        (0..self.nodes.len()).try_for_each(|n| self.spawn(n))?;
        self.wait_until_serving(setting)
    }

    /// Starts server `n` again if its process has exited.
    pub(crate) fn restart_if_exited(&mut self, n: usize) -> io::Result<()> {
        let exited = self.nodes[n].child.as_mut().map(Child::try_wait).transpose()?.flatten();
        exited.map_or(Ok(()), |_| self.spawn(n))
    }

    /// Starts the process of server `n`.
    pub(crate) fn spawn(&mut self, n: usize) -> io::Result<()> {
        let node = &mut self.nodes[n];
        let log = File::create(node.dir.join("log"))?;
        let mut command = self.side.command(self.heap_mb)?;
        command.arg(node.dir.join(self.side.config_file()));
        if let Placement::Routed(network) | Placement::Relayed(network) = &self.placement {
            command = network.on_host(n, &command);
        }
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        node.child =
            Some(command.spawn().map_err(|e| io::Error::new(e.kind(), format!("cannot start {}: {e}", self.side)))?);
        Ok(())
    }

    /// Waits until every server accepts sessions, which in an ensemble requires a leader.
    pub(crate) fn wait_until_serving(&mut self, setting: &BenchSettings) -> io::Result<()> {
        // The heap grows with the tree, and so does the time to load it.
        let limit = TIMEOUT.max(START_TIMEOUT_PER_GB.mul_f64(self.heap_mb as f64 / 1000.0));
        for n in 0..self.nodes.len() {
            let address = self.nodes[n].address;
            let is_etcd = self.side == Side::Etcd;
            let check = || setting.go_on().and_then(|()| self.check_still_running());
            let served = if is_etcd {
                write_eventually(address, check)
            } else {
                Session::open_with_retries(address, limit, check).map(drop)
            };
            served.map_err(|e| {
                io::Error::new(e.kind(), format!("the {} server does not accept sessions: {e}", self.side))
            })?;
        }
        Ok(())
    }

    fn check_still_running(&mut self) -> io::Result<()> {
        for node in &mut self.nodes {
            if let Some(child) = &mut node.child
                && let Some(status) = child.try_wait()?
            {
                let log = fs::read_to_string(node.dir.join("log")).unwrap_or_default();
                let lines: Vec<&str> = log.lines().collect();
                let end = lines[lines.len().saturating_sub(10)..].join("\n");
                return Err(io::Error::other(format!(
                    "the {} server exited with {status}; the end of its log:\n{end}",
                    self.side
                )));
            }
        }
        Ok(())
    }

    /// Kills server `n` with SIGKILL and waits for it to exit.
    pub(crate) fn kill(&mut self, n: usize) -> io::Result<()> {
        if let Some(mut child) = self.nodes[n].child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Returns the client address of each server.
    #[must_use]
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|n| n.address).collect()
    }

    /// Returns the address of server `n`'s admin server, which listens only if it is enabled.
    #[must_use]
    pub(crate) fn admin(&self, n: usize) -> SocketAddr {
        self.nodes[n].admin
    }

    /// Returns the TLS client address of server `n`, which listens only if TLS is enabled.
    #[must_use]
    pub(crate) fn secure(&self, n: usize) -> Option<SocketAddr> {
        self.nodes.get(n).map(|node| node.secure)
    }

    /// Returns the data directory of server `n`.
    #[must_use]
    pub(crate) fn data(&self, n: usize) -> PathBuf {
        self.nodes[n].dir.join("data")
    }

    /// Waits until a server reports that it is the leader, and returns its index.
    pub(crate) fn leader(&self, setting: &BenchSettings) -> io::Result<usize> {
        let began = Instant::now();
        while began.elapsed() < TIMEOUT {
            setting.go_on()?;
            if let Some(n) = self.nodes.iter().position(|node| self.side.leads(node.address).unwrap_or(false)) {
                return Ok(n);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Err(io::Error::other(format!("the {} ensemble did not elect a leader in time", self.side)))
    }

    /// Returns the leader's epoch, which each election raises.
    pub(crate) fn epoch(&self, setting: &BenchSettings) -> io::Result<u64> {
        loop {
            let text = four_letter_word(self.nodes[self.leader(setting)?].address, "srvr")?;
            // The line is missing if the leader has just stepped down.
            if let Some(zxid) = text.lines().find_map(|line| line.strip_prefix("Zxid: 0x")) {
                return Ok(u64::from_str_radix(zxid, 16).map_err(io::Error::other)? >> 32);
            }
        }
    }

    /// Returns each port on which a server listens for the other servers, with that server's index.
    pub(crate) fn peer_ports(&self) -> impl Iterator<Item = (usize, u16)> {
        self.nodes.iter().enumerate().flat_map(|(n, node)| node.peer_ports.map(|port| (n, port)))
    }

    /// Returns the process id of server `n`.
    pub(crate) fn pid(&self, n: usize) -> io::Result<Pid> {
        self.nodes[n].child.as_ref().map(Pid::from_child).ok_or_else(|| io::Error::other("the server is not running"))
    }

    /// Returns the total CPU time of all servers, in seconds.
    pub(crate) fn cpu_seconds(&self) -> io::Result<f64> {
        self.pids().try_fold(0.0, |sum, pid| Ok(sum + cpu_seconds(&pid.to_string())?))
    }

    /// Returns the number of bytes that all servers have written to disk since they started.
    pub(crate) fn bytes_written(&self) -> io::Result<f64> {
        self.pids().try_fold(0.0, |sum, pid| Ok(sum + bytes_written(pid)?))
    }

    /// Waits up to 6 s for the servers' total resident memory to stop changing, and returns it in bytes.
    pub(crate) fn resident(&self) -> io::Result<f64> {
        let mut last = 0.0;
        for _ in 0..20 {
            let mut sum = 0.0;
            for pid in self.pids() {
                sum += resident(pid)?;
            }
            if sum == last {
                break;
            }
            last = sum;
            std::thread::sleep(Duration::from_millis(300));
        }
        Ok(last)
    }

    pub(crate) fn pids(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().filter_map(|n| n.child.as_ref()).map(Child::id)
    }
}

impl Drop for Ensemble {
    /// Sends SIGTERM first, because a profiling build (`.ci/release`) writes its profile only on a normal exit.
    fn drop(&mut self) {
        for child in self.nodes.iter().filter_map(|n| n.child.as_ref()) {
            let _ = kill_process(Pid::from_child(child), Signal::TERM);
        }
        let began = Instant::now();
        for n in 0..self.nodes.len() {
            let runs = |child: &mut Child| matches!(child.try_wait(), Ok(None));
            while began.elapsed() < SHUTDOWN_TIMEOUT && self.nodes[n].child.as_mut().is_some_and(runs) {
                std::thread::sleep(Duration::from_millis(5));
            }
            let _ = self.kill(n);
        }
    }
}

/// The number of file descriptors reserved for purposes other than connections.
const OTHER_FILES: usize = 300;

/// Returns how many connections the open file limit allows if this process holds both ends.
#[must_use]
pub(crate) fn connections_of_both_ends() -> usize {
    usize::try_from(quorate_support::process::max_files()).unwrap_or(0).saturating_sub(OTHER_FILES) / 2
}

/// Returns the number of connections for many-client benchmarks: 10,000, or fewer if the open file limit cannot be
/// raised enough.
#[must_use]
pub(crate) fn connections() -> usize {
    const WANTED: usize = 10_000;
    // The servers inherit the raised limit.
    let files = quorate_net::raise_file_limit().and_then(|files| files.try_into().ok()).unwrap_or(usize::MAX);
    let possible = files.saturating_sub(OTHER_FILES).min(WANTED);
    if possible < WANTED {
        eprintln!("  using {possible} connections instead of {WANTED}: raise the open file limit (ulimit -n)");
    }
    possible
}

/// Returns the user plus system CPU seconds of a process, including threads that have exited. With "thread-self" as
/// `pid`, returns those of the calling thread.
pub(crate) fn cpu_seconds(pid: &str) -> io::Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The second field is a name in parentheses and may contain spaces. utime and stime are fields 14 and 15.
    let fields = text.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
    let ticks = fields.map(str::parse::<f64>).sum::<Result<f64, _>>().map_err(io::Error::other)?;
    Ok(ticks / TICKS_PER_SECOND)
}

fn bytes_written(pid: u32) -> io::Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/io"))?;
    let line = text.lines().find_map(|l| l.strip_prefix("write_bytes: ")).unwrap_or("0");
    line.parse().map_err(io::Error::other)
}

fn resident(pid: u32) -> io::Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = text.lines().find_map(|l| l.strip_prefix("VmRSS:")).unwrap_or_default();
    let kilobytes: f64 = line.split_whitespace().next().unwrap_or("0").parse().map_err(io::Error::other)?;
    Ok(kilobytes * 1024.0)
}

/// Retries a write to an etcd member until it succeeds, [`TIMEOUT`] has passed or `check` returns an error.
fn write_eventually(server: SocketAddr, mut check: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let began = Instant::now();
    loop {
        check()?;
        match etcd::Connection::open(server, ATTEMPT_TIMEOUT).and_then(|c| Writer::Etcd(c).write(ATTEMPT_TIMEOUT)) {
            Err(_) if began.elapsed() < TIMEOUT => std::thread::sleep(Duration::from_millis(20)),
            result => return result,
        }
    }
}

/// Sends a four-letter word and returns the response.
fn four_letter_word(server: SocketAddr, word: &str) -> io::Result<String> {
    io::read_to_string(Probe::new(None, TIMEOUT).send([server], "", word.as_bytes())?)
}

/// Returns unused ports below the kernel's ephemeral range. A restarted server therefore finds its ports still free,
/// and no client connects to itself.
fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    // Start at an offset derived from the process id, so that concurrent benchmarks try different ports.
    let start = std::process::id() % 10_000;
    let candidates = (0..10_000).map(|n| 11_000 + u16::try_from((start + n * 7) % 10_000).unwrap_or(0));
    // Keep every listener open until all ports are chosen.
    let held: Vec<TcpListener> = candidates
        .filter(|port| !ASSIGNED_PORTS.lock().is_ok_and(|given| given.contains(port)))
        .filter_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok())
        .take(count)
        .collect();
    let ports: Vec<u16> = held.iter().map(|l| l.local_addr().map(|a| a.port())).collect::<io::Result<_>>()?;
    if ports.len() < count {
        return Err(io::Error::other("cannot find enough free ports between 11000 and 20999"));
    }
    if let Ok(mut given) = ASSIGNED_PORTS.lock() {
        given.extend(&ports);
    }
    Ok(ports)
}

/// The ports that this process has already assigned. They may look free because their servers have not started yet.
static ASSIGNED_PORTS: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

#[cfg(test)]
mod tests {
    #[test]
    #[cfg(target_os = "linux")]
    fn reads_memory_and_cpu_time_of_this_process() {
        assert!(super::resident(std::process::id()).unwrap() > 100_000.0);
        let began = super::cpu_seconds("self").unwrap();
        let mut x = 1_u64;
        while super::cpu_seconds("self").unwrap() < began + 0.03 {
            x = std::hint::black_box(x.wrapping_mul(3));
        }
    }
}
