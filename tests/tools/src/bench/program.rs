//! Runs the other programs that the benchmark needs.

use std::io;
use std::process::{Command, Stdio};

/// Returns the standard output of a command. If the command fails, the error has the first line that it printed.
pub(crate) fn output(command: &mut Command) -> io::Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output =
        command.stdin(Stdio::null()).output().map_err(|e| io::Error::other(format!("cannot run {program}: {e}")))?;
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() {
        return Ok(stdout.trim().to_owned());
    }
    let reason = stdout.lines().chain(stderr.lines()).next().unwrap_or_default();
    Err(io::Error::other(format!("{program} failed ({}): {reason}", output.status)))
}
