//! The commands that control a running `quorate dev`, such as `kill 2`, `start 2` and `cut 1 3`. They come from
//! standard input or from another terminal.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

use quorate_support::input::{self, Limit};
use quorate_support::logging::print_error;
use quorate_support::output::print_line;
use quorate_support::text::json;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::action::Request;
use super::cluster::ClusterControl;
use super::perform::{COMMAND_TIMEOUT, perform};

/// The name of the control socket in the dev cluster's directory.
const SOCKET: &str = "control";
/// The read and write timeout on the control socket.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum length of a command in bytes.
const LINE_MAX: u64 = 64 << 10;
/// How long a caller waits for the response. It is longer than any command takes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The word that asks for a response in JSON.
pub(super) const JSON_FLAG: &str = "--json";
/// The first character of a response, which marks success or failure.
const DONE: char = '+';
const REFUSED: char = '-';

/// How often to check for input, and whether the process is in the terminal's foreground.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Starts a thread that runs the commands on standard input. The servers keep running when the input ends.
pub(super) fn read_commands(servers: ClusterControl, as_json: bool) -> io::Result<()> {
    std::thread::Builder::new().name("typed".into()).spawn(move || {
        while wait_for_input() {
            let line = match input::read_line(io::stdin().lock(), Limit::DEV_LINE) {
                Ok(Some(line)) => String::from_utf8_lossy(&line).into_owned(),
                Err(e) if e.kind() == io::ErrorKind::FileTooLarge => {
                    return print_error(&format!("standard input is no longer read: {e}"));
                }
                Ok(None) | Err(_) => return,
            };
            if !line.trim().is_empty() {
                print_line(&execute(&line, &servers, as_json).unwrap_or_else(|why| why));
            }
        }
    })?;
    Ok(())
}

/// Waits until standard input is readable, and returns `false` on an error. It does not touch the terminal while the
/// process is in the background, because a read would then suspend the process and all its servers.
fn wait_for_input() -> bool {
    let stdin = io::stdin();
    loop {
        let in_foreground = match rustix::termios::tcgetpgrp(&stdin) {
            Ok(group) => group == rustix::process::getpgrp(),
            // Standard input is not a terminal.
            Err(_) => return true,
        };
        if !in_foreground {
            std::thread::sleep(POLL_INTERVAL);
            continue;
        }
        let timeout = Timespec { tv_sec: 0, tv_nsec: i64::from(POLL_INTERVAL.subsec_nanos()) };
        match poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&timeout)) {
            Ok(0) | Err(rustix::io::Errno::INTR) => {}
            Ok(_) => return true,
            Err(_) => return false,
        }
    }
}

/// Starts a thread that accepts commands from `quorate dev COMMAND` in other terminals.
pub(crate) fn listen(dir: &Path, servers: ClusterControl) -> io::Result<()> {
    let path = dir.join(SOCKET);
    // An existing socket was left by a killed process, because this process holds the locks on the data directories.
    let _ = fs::remove_file(&path);
    let listener = UnixListener::bind(&path)?;
    std::thread::Builder::new().name("control".into()).spawn(move || {
        for caller in listener.incoming().flatten().take_while(|_| !servers.is_stopping()) {
            // A command that waits, such as `wait`, must not block the one that it waits for.
            let servers = servers.clone();
            let _ = std::thread::Builder::new().name("command".into()).spawn(move || respond(&caller, &servers));
        }
    })?;
    Ok(())
}

fn respond(mut caller: &UnixStream, servers: &ClusterControl) -> io::Result<()> {
    caller.set_read_timeout(Some(SOCKET_TIMEOUT))?;
    caller.set_write_timeout(Some(SOCKET_TIMEOUT))?;
    let mut line = String::new();
    BufReader::new(caller.take(LINE_MAX)).read_line(&mut line)?;
    if line.len() as u64 == LINE_MAX {
        return writeln!(caller, "{REFUSED}the command is longer than {LINE_MAX} bytes");
    }
    match execute(&line, servers, false) {
        Ok(answer) => writeln!(caller, "{DONE}{answer}"),
        Err(why) => writeln!(caller, "{REFUSED}{why}"),
    }
}

/// Wakes the thread of [`listen`] after the servers have stopped, so that it ends.
pub(super) fn close(dir: &Path) {
    let _ = UnixStream::connect(dir.join(SOCKET));
}

/// Returns whether a `quorate dev` runs in this directory.
pub(super) fn is_running(dir: &Path) -> bool {
    UnixStream::connect(dir.join(SOCKET)).is_ok()
}

/// Sends a command to the `quorate dev` that runs in this directory and returns its response. The inner error means
/// that the command was rejected.
pub(crate) fn send_command(dir: &Path, line: &str) -> io::Result<Result<String, String>> {
    let mut stream = UnixStream::connect(dir.join(SOCKET))?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    writeln!(stream, "{line}")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let text = answer.trim_end().trim_start_matches([DONE, REFUSED]).to_owned();
    Ok(if answer.starts_with(DONE) { Ok(text) } else { Err(text) })
}

/// Runs a command line. Words that contain spaces arrive as a JSON array.
fn execute(line: &str, servers: &ClusterControl, mut as_json: bool) -> Result<String, String> {
    let mut words: Vec<String> =
        serde_json::from_str(line).unwrap_or_else(|_| line.split_whitespace().map(str::to_owned).collect());
    as_json |= words.iter().any(|word| word == JSON_FLAG);
    words.retain(|word| word != JSON_FLAG);
    match Request::from_words(&words).and_then(|request| perform(servers, &request, COMMAND_TIMEOUT)) {
        Ok(done) if as_json => Ok(json(&done)),
        Ok(done) => Ok(done.text()),
        Err(why) if as_json => Err(json(&serde_json::json!({ "error": why }))),
        Err(why) => Err(why),
    }
}
