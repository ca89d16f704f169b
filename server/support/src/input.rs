//! Reads files and streams into memory, up to a limit for each kind of input (docs/limits.md#files).
//!
//! A regular file that is too large is refused by its size, without being read. Anything else, such as a pipe or
//! `/dev/zero`, is read up to the limit. Both fail with [`ErrorKind::FileTooLarge`]. The messages do not name the file.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// The number of bytes from which [`read_by_start`] chooses a limit.
const START_BYTES: u64 = 64;

/// The maximum size of one kind of input.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limit {
    bytes: u64,
    /// The kind of input, with its article.
    what: &'static str,
    advice: &'static str,
}

impl Limit {
    /// A file with one value, such as `myid`, an epoch, a position or a login.
    pub const VALUE: Self = Self::new(64 * KIB, "a file with one value");
    /// `zoo.cfg`, dynamic configuration files, environment files, client properties, `krb5.conf` and AWS profiles.
    pub const CONFIGURATION: Self = Self::new(MIB, "a configuration file");
    /// JAAS files and lists of users.
    pub const CREDENTIALS: Self = Self::new(16 * MIB, "a JAAS or users file");
    /// Key stores, trust stores and other files with certificates.
    pub const KEY_STORE: Self = Self::new(16 * MIB, "a key store");
    /// The shell's history of commands.
    pub const HISTORY: Self = Self::new(16 * MIB, "a history file");
    /// The manifest of a backup. Real ones are a thousand times smaller.
    pub const MANIFEST: Self = Self::new(64 * MIB, "a backup manifest");
    /// A scenario file or a choice list.
    pub const SCENARIO: Self = Self::new(64 * MIB, "a scenario file");
    /// The JSON output of an earlier `quorate sim` command.
    pub const REPORT: Self = Self::new(256 * MIB, "a report");
    /// The document that `import` reads.
    pub const EXPORT: Self =
        Self::new(4096 * MIB, "an export").advising("export and import the subtrees separately, or use a backup");
    /// One file of a recording. This is the largest value of `quorate.recordSize`.
    pub const RECORDING: Self = Self::new(MIB * MIB, "a recording");
    /// One command that the shell reads from a pipe or a file.
    pub const SHELL_LINE: Self = Self::new(64 * MIB, "a line").advising("expected one command per line");
    /// One command of `quorate dev`.
    pub const DEV_LINE: Self = Self::new(64 * KIB, "a line").advising("expected one command per line");
    /// Input of unknown size takes its memory before it can be refused, so it never gets a higher limit than this.
    const STREAM: Self =
        Self::new(256 * MIB, "input from a pipe or a device").advising("save it to a file, and name that file");

    const fn new(bytes: u64, what: &'static str) -> Self {
        Self { bytes, what, advice: "check that it is the right file" }
    }

    const fn advising(self, advice: &'static str) -> Self {
        Self { advice, ..self }
    }

    fn exceeded(self) -> io::Error {
        let (Self { what, advice, .. }, size) = (self, crate::text::size(self.bytes).replace(".0 ", " "));
        io::Error::new(ErrorKind::FileTooLarge, format!("too large for {what}: the limit is {size}; {advice}"))
    }
}

/// Reads a whole file, like [`std::fs::read`].
pub fn read(path: impl AsRef<Path>, limit: Limit) -> io::Result<Vec<u8>> {
    read_by_start(path, |_| limit)
}

/// Reads a whole file of UTF-8, like [`std::fs::read_to_string`].
pub fn read_text(path: impl AsRef<Path>, limit: Limit) -> io::Result<String> {
    String::from_utf8(read(path, limit)?).map_err(|_| io::Error::new(ErrorKind::InvalidData, "not valid UTF-8"))
}

/// Reads a whole file whose first bytes show what kind of input it is.
pub fn read_by_start(path: impl AsRef<Path>, limit_of: impl FnOnce(&[u8]) -> Limit) -> io::Result<Vec<u8>> {
    read_open(&File::open(path)?, limit_of)
}

/// Reads standard input to its end. If it is redirected from a regular file, it has the limit of that file.
pub fn read_stdin(limit: Limit) -> io::Result<Vec<u8>> {
    use std::os::fd::AsFd as _;
    read_open(&File::from(io::stdin().as_fd().try_clone_to_owned()?), |_| limit)
}

/// Reads a stream of unknown size to its end.
pub fn read_stream(reader: impl Read, limit: Limit) -> io::Result<Vec<u8>> {
    read_rest(reader, Vec::new(), limit, None)
}

/// Reads one line and returns it without its `\n`, or `None` at the end of the input.
pub fn read_line(reader: impl BufRead, limit: Limit) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    if reader.take(limit.bytes + 1).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    line.pop_if(|last| *last == b'\n');
    if line.len() as u64 > limit.bytes { Err(limit.exceeded()) } else { Ok(Some(line)) }
}

fn read_open(file: &File, limit_of: impl FnOnce(&[u8]) -> Limit) -> io::Result<Vec<u8>> {
    let size = Some(file.metadata()?).filter(std::fs::Metadata::is_file).map(|metadata| metadata.len());
    let mut start = Vec::new();
    file.take(START_BYTES).read_to_end(&mut start)?;
    let limit = limit_of(&start);
    if (start.len() as u64) < START_BYTES {
        // A terminal would wait for a second end of input.
        return Ok(start);
    }
    read_rest(file, start, limit, size)
}

/// Appends the rest of `reader` to `bytes`. The expected `size` is not trusted, because a file can grow.
fn read_rest(mut reader: impl Read, mut bytes: Vec<u8>, limit: Limit, size: Option<u64>) -> io::Result<Vec<u8>> {
    let limit = if size.is_none() && limit.bytes > Limit::STREAM.bytes { Limit::STREAM } else { limit };
    let size = size.unwrap_or(0);
    while size.max(bytes.len() as u64) <= limit.bytes {
        let held = bytes.len() as u64;
        // One byte more than expected shows whether the input ends there.
        let wanted = if held <= size { size + 1 } else { (2 * held).min(limit.bytes + 1) };
        let more = wanted - held;
        if !usize::try_from(more).is_ok_and(|more| bytes.try_reserve_exact(more).is_ok()) {
            let what = format!("not enough memory to read {}", crate::text::size(wanted));
            return Err(io::Error::new(ErrorKind::OutOfMemory, what));
        }
        if ((&mut reader).take(more).read_to_end(&mut bytes)? as u64) < more {
            return Ok(bytes);
        }
    }
    Err(limit.exceeded())
}
