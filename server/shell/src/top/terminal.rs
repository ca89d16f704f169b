//! The full-screen terminal of `quorate top`.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use quorate_support::output::print_bytes;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetwinsize, tcsetattr};

/// Switches to the alternate screen, hides the cursor, and lets the terminal clip long lines.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";
/// The size that is assumed if the terminal reports none, in rows and columns.
const DEFAULT_SIZE: (usize, usize) = (24, 80);
/// The key that a closed terminal is reported as: Ctrl-D.
pub(super) const END_OF_INPUT: u8 = 4;

/// A terminal that delivers single keys. Dropping it restores the previous screen and modes.
pub(super) struct Terminal(Termios);

impl Terminal {
    /// Returns whether a user is at a terminal that can position its cursor.
    pub(super) fn is_available() -> bool {
        io::stdin().is_terminal()
            && io::stdout().is_terminal()
            && std::env::var("TERM").ok().is_none_or(|term| term != "dumb")
    }

    pub(super) fn open() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut modes = before.clone();
        // Ctrl-C and Ctrl-Z arrive as keys, because their signals would leave the terminal in this mode.
        modes.local_modes -= LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG;
        modes.special_codes[SpecialCodeIndex::VMIN] = 1;
        modes.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(io::stdin(), OptionalActions::Now, &modes)?;
        print_bytes(ENTER.as_bytes());
        Ok(Self(before))
    }

    /// Returns the numbers of rows and columns.
    pub(super) fn size() -> (usize, usize) {
        let size = tcgetwinsize(io::stdout()).ok().filter(|size| size.ws_row > 0 && size.ws_col > 0);
        size.map_or(DEFAULT_SIZE, |size| (size.ws_row.into(), size.ws_col.into()))
    }

    /// Replaces the screen with these lines, and the footer in its last row.
    pub(super) fn draw(lines: &[String], footer: &str) {
        let (rows, columns) = Self::size();
        let clip = |line: &str| line.chars().take(columns).collect::<String>();
        let body: String = lines
            .iter()
            .take(rows - 1)
            .flat_map(|line| ["\x1b[2K".to_owned(), clip(line), "\r\n".to_owned()])
            .collect();
        print_bytes(format!("\x1b[H{body}\x1b[J\x1b[{rows};1H\x1b[7m{}\x1b[0m", clip(footer)).as_bytes());
    }

    /// Waits for a key, and returns `None` after the timeout or a signal.
    pub(super) fn key(timeout: Duration) -> Option<u8> {
        let stdin = io::stdin();
        let timeout = Timespec::try_from(timeout).ok()?;
        poll(&mut [PollFd::new(&stdin, PollFlags::IN)], Some(&timeout)).ok().filter(|ready| *ready > 0)?;
        let mut key = [0];
        Some(if rustix::io::read(&stdin, &mut key) == Ok(1) { key[0] } else { END_OF_INPUT })
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        print_bytes(LEAVE.as_bytes());
        let _ = tcsetattr(io::stdin(), OptionalActions::Flush, &self.0);
    }
}
