//! Helpers shared by all test modules.
//!
//! The tests run in parallel in one process, so they must get their directories and ports from here, and must not change
//! the environment or the working directory.
// Most tests that start a server are compiled out with this feature.
#![cfg_attr(feature = "mutants", allow(dead_code))]

pub(crate) mod requests;

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::ops::{Deref, DerefMut, Range};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::Value;
use socket2::{Domain, Socket, Type};

/// The time after which a waiting test fails.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// A session timeout in ms that outlasts a test. The minimal clients send no pings, so a shorter one would limit how
/// long a test may take.
pub(crate) const LONG_SESSION_MS: i32 = 600_000;

/// Configuration lines for an ensemble whose test relies on the roles of its servers, and does not test how silence is
/// detected. A busy machine can stall a process for longer than the default `quorate.leaderTimeout`, which rightly
/// starts an election. Fast detection stays on, and a killed leader is still replaced at once.
pub(crate) const STEADY_LEADER: &str = "initLimit=60\nsyncLimit=60\nquorate.leaderTimeout=30000\n";

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The ports that tests use: above those that `cargo tools bench` picks, and below Linux's range for outgoing connections.
const PORTS: Range<u32> = 22_000..32_000;

/// A new, empty directory that is removed on drop.
pub(crate) struct TempDir(PathBuf);

impl TempDir {
    /// Creates the directory. `label` becomes part of its name and need not be unique.
    pub(crate) fn new(label: &str) -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("quorate-test-{}-{number}-{label}", std::process::id()));
        // A killed test run with the same process id may have left the directory behind.
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    /// Returns the path of `name` in this directory as a string, for use as a command-line argument.
    pub(crate) fn file(&self, name: &str) -> String {
        self.join(name).display().to_string()
    }
}

impl Deref for TempDir {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Reserves `count` consecutive free ports and returns the first.
///
/// A shared counter keeps the tests of this process apart. The process id selects the starting point, which makes a
/// conflict with a concurrent test run unlikely.
pub(crate) fn free_ports(count: u16) -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let size = PORTS.end - PORTS.start;
    // Spread consecutive process ids over the whole range.
    let start = std::process::id() % size * 3_571;
    (0..size)
        .map(|_| PORTS.start + (start + NEXT.fetch_add(count.into(), Ordering::Relaxed)) % size)
        .filter(|first| first + u32::from(count) <= PORTS.end)
        .map(|first| u16::try_from(first).unwrap())
        .find(|&first| (first..first + count).all(is_free))
        .expect("a range of free ports")
}

/// Reserves one free port and returns its loopback address.
pub(crate) fn free_address() -> SocketAddr {
    localhost(free_ports(1))
}

/// Returns the `server.N` lines of `count` voters with free quorum and election ports.
pub(crate) fn member_lines(count: u16) -> String {
    (1..=count).map(|id| format!("server.{id}={}:{}\n", free_address(), free_ports(1))).collect()
}

/// Binds the port without listening on it. A process that another test spawns at the same moment shares the socket
/// until it calls `exec`, and a listening socket would keep the port busy for that time.
fn is_free(port: u16) -> bool {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_reuse_address(true).unwrap();
    socket.bind(&localhost(port).into()).is_ok()
}

/// Returns the loopback address with this port.
pub(crate) fn localhost(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Returns a command for the `quorate` binary, without the environment variables that would change its behaviour.
pub(crate) fn quorate() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    for name in ["JVMFLAGS", "SERVER_JVMFLAGS", "CLIENT_JVMFLAGS", "RUST_LOG", "NOTIFY_SOCKET", "QUORATE_KEY_PASSWORD"]
    {
        command.env_remove(name);
    }
    for (name, _) in std::env::vars_os().filter(|(_, value)| value.to_string_lossy().trim_start().starts_with('-')) {
        // Any variable with JVM flags may apply, or cause a warning.
        command.env_remove(name);
    }
    command.env_remove("QUORATE_CONNECT").env_remove("QUORATE_DEV_DIR").env_remove("QUORATE_PROFILE");
    command
}

/// Runs `quorate` with these arguments and waits for it to exit.
pub(crate) fn run_quorate(arguments: &[&str]) -> Output {
    quorate().args(arguments).output().unwrap()
}

/// Runs `quorate sim` with these arguments and waits for it to exit.
pub(crate) fn run_sim(arguments: &[&str]) -> Output {
    quorate().arg("sim").args(arguments).output().unwrap()
}

/// Runs `quorate sim`, which must succeed.
#[track_caller]
pub(crate) fn sim_succeeds(arguments: &[&str]) -> Output {
    let output = run_sim(arguments);
    assert_eq!(output.status.code(), Some(0), "{arguments:?}: {output:?}");
    output
}

/// Asserts that a process exited with `code`, and wrote `message` to its standard error.
#[track_caller]
pub(crate) fn assert_error(output: &Output, code: i32, message: &str) {
    let has_message = String::from_utf8_lossy(&output.stderr).contains(message);
    assert!(output.status.code() == Some(code) && has_message, "expected {code} and {message:?}: {output:?}");
}

/// Asserts that a process exited with `code`, and wrote `message` to either of its outputs.
#[track_caller]
pub(crate) fn assert_exit(output: &Output, code: i32, message: &str) {
    let text = output_text(output);
    assert!(output.status.code() == Some(code) && text.contains(message), "{:?}: {text}", output.status);
}

/// Runs a command that reads `input` from a pipe. Returns the exit code, standard output and standard error.
pub(crate) fn run_with_input(command: &mut Command, input: &str) -> (i32, String, String) {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // The write fails if the command has already exited.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Parses one JSON value per line.
pub(crate) fn json_lines(text: impl AsRef<[u8]>) -> Vec<Value> {
    let text = str::from_utf8(text.as_ref()).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"))).collect()
}

/// Returns the standard output of a process followed by its standard error.
pub(crate) fn output_text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// A child process that is killed on drop, so that a failing test leaves no process behind.
///
/// Declare it before its [`TempDir`] in a struct, so that the process is gone before the directory is removed.
pub(crate) struct Process(Child);

impl Process {
    pub(crate) fn spawn(command: &mut Command) -> Self {
        Self(command.spawn().unwrap())
    }

    /// Starts a command whose standard output and error go to the file `log`.
    pub(crate) fn logged(command: &mut Command, log: impl AsRef<Path>) -> Self {
        let log = File::create(log).unwrap();
        Self::spawn(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log))
    }

    /// Sends a signal to the process, which must not have been waited for.
    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    /// Sends SIGSTOP, and waits until all threads of the process have stopped.
    pub(crate) fn pause(&self) {
        self.signal(Signal::STOP);
        let changes = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let status = waitid(WaitId::Pid(Pid::from_child(&self.0)), changes).unwrap();
        assert!(status.is_some_and(|status| status.stopped()), "the process has exited");
    }

    /// Kills the process if it is still running, and waits for it.
    pub(crate) fn kill_and_wait(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill_and_wait();
    }
}

/// Polls until `poll` returns a value. Panics after [`TIMEOUT`], with `what` as the description of the awaited event.
#[track_caller]
pub(crate) fn eventually<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Like [`eventually`], for a condition without a value.
#[track_caller]
pub(crate) fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, || condition().then_some(()));
}

/// Connects and sends the bytes. A read from the stream fails after [`TIMEOUT`].
pub(crate) fn send(address: SocketAddr, bytes: impl AsRef<[u8]>) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(bytes.as_ref()).unwrap();
    stream
}

/// Sends a four-letter word. Returns the response, or `None` if the connection fails.
pub(crate) fn four_letter_word(address: SocketAddr, word: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).ok()?;
    stream.write_all(word.as_bytes()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response)
}

/// Returns the mode that `srvr` reports, or `None` if the server is not serving.
pub(crate) fn server_mode(address: SocketAddr) -> Option<String> {
    four_letter_word(address, "srvr")?.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
}
