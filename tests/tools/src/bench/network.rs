//! A private network in which packets between servers can be dropped.
//!
//! Each server has a network namespace of its own, joined to a router's namespace by a veth pair. The clients run in
//! the router's namespace. The namespaces have no names and no link to the machine's network, so nothing of them
//! outlives the benchmark.

use std::io::{self, Read as _};
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};
use std::thread;

/// What the caller needs in order to create a network.
const REQUIREMENTS: &str = "These rows need Linux, util-linux and iproute2, and must run as root or under `unshare \
                            --map-root-user`";

/// A network namespace, which exists while a process is in it.
#[derive(Debug)]
struct Namespace {
    /// Exits when its standard input closes, even if the benchmark is killed.
    holder: Child,
}

impl Namespace {
    fn new() -> io::Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "echo; exec cat"]);
        let holder = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut holder = holder.map_err(|e| io::Error::other(format!("cannot run unshare: {e}")))?;
        // The shell prints its line from inside the new namespace.
        if holder.stdout.as_mut().is_some_and(|stdout| stdout.read_exact(&mut [0]).is_ok()) {
            return Ok(Self { holder });
        }
        Err(io::Error::other(String::from_utf8_lossy(&holder.wait_with_output()?.stderr).trim().to_owned()))
    }

    fn path(&self) -> String {
        format!("/proc/{}/ns/net", self.holder.id())
    }

    fn command(&self) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.path()));
        command
    }

    fn run(&self, script: &str) -> io::Result<()> {
        // `ip` is in a directory that only root has in its search path.
        let script = format!("PATH=$PATH:/usr/sbin:/sbin; {script}");
        crate::bench::program::output(self.command().args(["sh", "-ec", &script])).map(drop)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}

/// A router and the hosts that are connected to it.
#[derive(Debug)]
pub(crate) struct Network {
    router: Namespace,
    hosts: Vec<Namespace>,
}

impl Network {
    pub(crate) fn new(hosts: usize) -> io::Result<Self> {
        Self::build(hosts)
            .map_err(|e| io::Error::other(format!("cannot create a network namespace: {e}\n{REQUIREMENTS}")))
    }

    fn build(count: usize) -> io::Result<Self> {
        let router = Namespace::new()?;
        router.run("ip link set lo up; echo 1 > /proc/sys/net/ipv4/ip_forward")?;
        let mut hosts = Vec::new();
        for n in 0..count {
            let (host, address, gateway) = (Namespace::new()?, Self::host(n), Self::gateway(n));
            router.run(&format!(
                "ip link add host{n} up type veth peer name eth0 netns {}; ip address add {gateway}/24 dev host{n}",
                host.holder.id()
            ))?;
            host.run(&format!(
                "ip link set lo up; ip link set eth0 up; ip address add {address}/24 dev eth0; \
                 ip route add default via {gateway}"
            ))?;
            hosts.push(host);
        }
        Ok(Self { router, hosts })
    }

    /// Returns the address of host `n`.
    pub(crate) const fn host(n: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, n as u8, 2)
    }

    /// Returns the router's address on its link to host `n`.
    pub(crate) const fn gateway(n: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, n as u8, 1)
    }

    /// Returns a command that does the same as `command` on host `n`. The process id is that of the program itself.
    pub(crate) fn on_host(&self, n: usize, command: &Command) -> Command {
        let mut wrapped = self.hosts[n].command();
        wrapped.arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => wrapped.env(name, value),
                None => wrapped.env_remove(name),
            };
        }
        wrapped
    }

    /// Runs `work` on a thread in the router's namespace. The threads that it starts are in that namespace too.
    pub(crate) fn on_router<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        let inside = || enter(&self.router.path()).and_then(|()| work());
        thread::scope(|scope| scope.spawn(inside).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Starts or stops dropping the packets from the first host of each pair to the second. Neither host is notified.
    pub(crate) fn set_dropping(&self, pairs: &[(usize, usize)], is_dropping: bool) -> io::Result<()> {
        let verb = if is_dropping { "add" } else { "del" };
        let rule = |&(from, to): &(usize, usize)| format!("rule {verb} iif host{from} to {} blackhole", Self::host(to));
        let rules: Vec<String> = pairs.iter().map(rule).collect();
        self.router.run(&format!("echo '{}' | ip -batch -", rules.join("\n")))
    }
}

#[cfg(target_os = "linux")]
fn enter(namespace: &str) -> io::Result<()> {
    use std::os::fd::AsFd as _;

    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    Ok(move_into_link_name_space(std::fs::File::open(namespace)?.as_fd(), Some(LinkNameSpaceType::Network))?)
}

#[cfg(not(target_os = "linux"))]
fn enter(_: &str) -> io::Result<()> {
    Err(io::Error::new(io::ErrorKind::Unsupported, REQUIREMENTS))
}
