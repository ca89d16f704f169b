//! Injects faults into a running server.

use std::io::{self, BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::bench::network::Network;
use crate::bench::servers::Ensemble;

/// A fault of one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// The packets between this server and the others are dropped, in the directions that are set.
    Partition { incoming: bool, outgoing: bool },
    /// The process is stopped.
    Pause,
    /// Each fsync takes this much longer.
    DiskDelay(Duration),
}

/// A fault in progress. It ends when this value is dropped.
#[derive(Debug)]
pub(crate) enum ActiveFault<'a> {
    Partition(&'a Network, Vec<(usize, usize)>),
    Pause(Pid),
    /// The strace process that delays the system calls.
    DiskDelay(Child),
}

impl Fault {
    /// Starts the fault on server `victim`. It has taken effect when this returns.
    pub(crate) fn inject<'a>(
        self,
        network: &'a Network,
        ensemble: &Ensemble,
        victim: usize,
    ) -> io::Result<ActiveFault<'a>> {
        let pid = ensemble.pid(victim)?;
        match self {
            Self::Partition { incoming, outgoing } => {
                let mut pairs = Vec::new();
                for other in (0..ensemble.addresses().len()).filter(|other| *other != victim) {
                    pairs.extend(incoming.then_some((other, victim)));
                    pairs.extend(outgoing.then_some((victim, other)));
                }
                network.set_dropping(&pairs, true)?;
                Ok(ActiveFault::Partition(network, pairs))
            }
            Self::Pause => Ok(kill_process(pid, Signal::STOP).map(|()| ActiveFault::Pause(pid))?),
            Self::DiskDelay(delay) => delay_fsyncs(pid, delay).map(ActiveFault::DiskDelay),
        }
    }
}

fn delay_fsyncs(server: Pid, delay: Duration) -> io::Result<Child> {
    let mut command = Command::new("strace");
    command.args(["-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e"]);
    command.arg(format!("inject=fsync,fdatasync:delay_enter={}", delay.as_micros()));
    command.args(["-p", &server.as_raw_nonzero().to_string()]).stdin(Stdio::null()).stderr(Stdio::piped());
    let mut tracer = command.spawn().map_err(|e| io::Error::other(format!("cannot run strace: {e}")))?;
    let mut line = String::new();
    if let Some(stderr) = &mut tracer.stderr {
        BufReader::new(stderr).read_line(&mut line)?;
    }
    if line.contains(" attached") {
        return Ok(tracer);
    }
    let _ = tracer.kill();
    tracer.wait()?;
    Err(io::Error::other(format!("cannot slow down a server's disk: {}; run as root", line.trim())))
}

impl Drop for ActiveFault<'_> {
    /// A failure shows in the next round, which waits until all servers work.
    fn drop(&mut self) {
        match self {
            Self::Partition(network, pairs) => drop(network.set_dropping(pairs, false)),
            Self::Pause(pid) => drop(kill_process(*pid, Signal::CONT)),
            Self::DiskDelay(tracer) => {
                // On SIGTERM, strace detaches and the delayed calls proceed.
                let _ = kill_process(Pid::from_child(tracer), Signal::TERM);
                let _ = tracer.wait();
            }
        }
    }
}
