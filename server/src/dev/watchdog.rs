//! Cleans up after a `quorate dev` that is killed with SIGKILL, which no code in its own process can do.

use std::ffi::OsStr;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tracing::warn;

/// A shell that waits for the end of a pipe that only this process holds. Dropping it cancels the clean-up.
pub(super) struct Watchdog(Option<Child>);

impl Watchdog {
    pub(super) fn removing(dir: &Path) -> Self {
        Self::start(r#"rm -rf -- "$1""#, dir.as_os_str())
    }

    /// Starts before the process that it guards, which [`Watchdog::guard`] then names.
    pub(super) fn killing() -> Self {
        Self::start(r#"read -r end; kill -s KILL -- "$line""#, "".as_ref())
    }

    /// A negative number stands for a process group, as for `kill`.
    pub(super) fn guard(&mut self, process: i64) {
        if let Some(input) = self.0.as_mut().and_then(|shell| shell.stdin.as_mut()) {
            let _ = input.write_all(format!("{process}\n").as_bytes());
        }
    }

    fn start(script: &str, argument: &OsStr) -> Self {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("read -r line; {script}"), "quorate-dev-watchdog"]).arg(argument);
        // In a group of its own, it survives a signal to the group of this process.
        let child = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).spawn();
        let warn = |e: &_| warn!("cannot run /bin/sh: {e}; nothing will clean up after a SIGKILL");
        Self(child.inspect_err(warn).ok())
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some(shell) = &mut self.0 {
            let _ = shell.kill();
            let _ = shell.wait();
        }
    }
}
