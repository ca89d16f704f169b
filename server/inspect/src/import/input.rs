//! Reads the primitive values of Keeper's files, which may be compressed with zstd, within a size limit.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::path::Path;

use quorate_support::text;
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// An empty last block, and room for a checksum.
const FRAME_END: [u8; 7] = [1, 0, 0, 0, 0, 0, 0];
/// By default, a file may decompress to this multiple of its size, or to [`DEFAULT_MIN_BYTES`] if that is more.
const DEFAULT_RATIO: u64 = 100;
const DEFAULT_MIN_BYTES: u64 = 256 << 20;

/// Why nothing is imported.
#[derive(Debug)]
pub(super) enum Error {
    /// A file cannot be read.
    Unreadable(String),
    /// A file's content is damaged or cannot be imported.
    Refused(String),
}

pub(super) type Result<T> = std::result::Result<T, Error>;

pub(super) fn damaged(what: impl std::fmt::Display) -> Error {
    Error::Refused(format!("the file is damaged: {what}"))
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::InvalidData => damaged(error),
            _ => Self::Unreadable(format!("cannot be read: {error}")),
        }
    }
}

impl Error {
    /// Names the file in the message.
    pub(super) fn at(self, path: &Path) -> Self {
        let path = text::path(&path.to_string_lossy());
        match self {
            Self::Unreadable(what) => Self::Unreadable(format!("{path}: {what}")),
            Self::Refused(what) => Self::Refused(format!("{path}: {what}")),
        }
    }
}

/// Decompresses a series of zstd frames, and verifies their checksums.
struct Zstd {
    file: BufReader<File>,
    decoder: FrameDecoder,
    in_frame: bool,
    /// Whether the last frame may lack its end, as in a changelog that Keeper still appends to.
    may_be_open: bool,
}

impl Read for Zstd {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let invalid = |error| io::Error::new(ErrorKind::InvalidData, format!("it cannot be decompressed ({error})"));
        let one_block = || BlockDecodingStrategy::UptoBlocks(1);
        while self.decoder.can_collect() == 0 {
            let at_end = self.file.fill_buf()?.is_empty();
            if !self.in_frame {
                if at_end {
                    return Ok(0);
                }
                self.decoder.reset(&mut self.file).map_err(invalid)?;
                self.in_frame = true;
            } else if self.decoder.is_finished() {
                let stored = self.decoder.get_checksum_from_data();
                if stored.is_some() && stored != self.decoder.get_calculated_checksum() {
                    return Err(io::Error::new(ErrorKind::InvalidData, "its checksum does not match"));
                }
                self.in_frame = false;
            } else if !at_end {
                self.decoder.decode_blocks(&mut self.file, one_block()).map_err(invalid)?;
            } else if self.may_be_open {
                // The decoder holds back its window until the frame ends.
                self.decoder.decode_blocks(&FRAME_END[..], one_block()).map_err(invalid)?;
                self.in_frame = false;
            } else {
                return Err(io::Error::new(ErrorKind::InvalidData, "it ends too early"));
            }
        }
        self.decoder.read(buffer)
    }
}

/// The decompressed content of a file. Numbers are little-endian.
pub(super) struct Input {
    reader: Box<dyn BufRead>,
    position: u64,
    limit: u64,
    /// Whether reading to the end verifies a checksum.
    pub(super) has_checksum: bool,
}

impl Input {
    /// Opens a file. `max_mib` replaces the default size limit.
    pub(super) fn open(path: &Path, max_mib: Option<u32>, may_be_open: bool) -> Result<Self> {
        let metadata = fs::metadata(path)?;
        if !metadata.is_file() {
            return Err(Error::Unreadable("is not a regular file".to_owned()));
        }
        let default = metadata.len().saturating_mul(DEFAULT_RATIO).max(DEFAULT_MIN_BYTES);
        let limit = max_mib.map_or(default, |mib| u64::from(mib) << 20);
        let mut file = BufReader::new(File::open(path)?);
        let Some(header) = file.fill_buf()?.strip_prefix(&ZSTD_MAGIC) else {
            return Ok(Self { reader: Box::new(file), position: 0, limit, has_checksum: false });
        };
        // RFC 8878, section 3.1.1.1.1.
        let has_checksum = header.first().is_some_and(|descriptor| descriptor & 4 != 0);
        let zstd = Zstd { file, decoder: FrameDecoder::new(), in_frame: false, may_be_open };
        Ok(Self { reader: Box::new(BufReader::with_capacity(64 << 10, zstd)), position: 0, limit, has_checksum })
    }

    /// Returns the next bytes without consuming them. There are none only at the end of the file.
    pub(super) fn peek(&mut self) -> Result<&[u8]> {
        Ok(self.reader.fill_buf()?)
    }

    /// Passes the next `len` bytes to `take` in pieces, so that a wrong length reserves no memory.
    fn consume(&mut self, mut len: u64, mut take: impl FnMut(&[u8])) -> Result<()> {
        while len > 0 {
            let available = self.reader.fill_buf()?;
            let count = available.len().min(usize::try_from(len).unwrap_or(usize::MAX));
            if count == 0 {
                return Err(damaged("it ends too early"));
            }
            self.position += count as u64;
            if self.position > self.limit {
                return Err(Error::Refused(format!(
                    "the file holds more than {} MiB after decompression; if that is expected, raise the limit with \
                     --max-size MIB",
                    self.limit >> 20
                )));
            }
            take(&available[..count]);
            self.reader.consume(count);
            len -= count as u64;
        }
        Ok(())
    }

    pub(super) fn skip(&mut self, len: u64) -> Result<()> {
        self.consume(len, |_| {})
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (mut array, mut filled) = ([0; N], 0);
        self.consume(N as u64, |piece| {
            array[filled..filled + piece.len()].copy_from_slice(piece);
            filled += piece.len();
        })?;
        Ok(array)
    }

    pub(super) fn u8(&mut self) -> Result<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub(super) fn i32(&mut self) -> Result<i32> {
        self.array().map(i32::from_le_bytes)
    }

    pub(super) fn i64(&mut self) -> Result<i64> {
        self.array().map(i64::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads a string of at most `max` bytes after its length in LEB128. `what` names it in an error.
    pub(super) fn string(&mut self, what: &str, max: u64) -> Result<Vec<u8>> {
        let mut len = 0;
        for shift in (0..63).step_by(7) {
            let byte = self.u8()?;
            len |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 && len <= max {
                let mut bytes = Vec::new();
                self.consume(len, |piece| bytes.extend_from_slice(piece))?;
                return Ok(bytes);
            }
            if len > max {
                break;
            }
        }
        Err(Error::Refused(format!("the file is damaged, or has {what} of more than {}", text::size(max))))
    }
}
