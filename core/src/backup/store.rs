//! The files of a backup, and reading that verifies their checksums.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use sha2::{Digest as _, Sha256};

use super::{File, Storage};

/// Why a backup cannot be written or read.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Error {
    /// What the caller can conclude from the error.
    pub kind: ErrorKind,
    /// What failed, and what to do about it.
    pub message: String,
}

/// The kind of an [`Error`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A file is missing, or does not have the content that was written. No other kind says anything about a file.
    Damaged,
    /// The store did not answer. A write may still take effect, and a later attempt may succeed.
    Unreachable,
    /// The store has no space left.
    Full,
    /// Another process has written the manifest.
    Superseded,
    /// The servers have another history than the backup.
    Diverged,
    /// Nothing shows that the servers have the backup's history.
    Unproved,
    /// The location is not a backup, and cannot become one.
    NotABackup,
    /// Any other failure.
    Other,
}

impl Error {
    /// Creates an error.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    /// Returns the error for a file that does not exist.
    #[must_use]
    pub fn missing() -> Self {
        Self::new(ErrorKind::Damaged, "the file is missing")
    }

    /// Puts the subject of the error before its message.
    #[must_use]
    pub fn about(self, subject: &str) -> Self {
        Self { message: format!("{subject}: {}", self.message), ..self }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Separates damage, which is a fact about a file, from the failure to find out.
pub(super) fn split_damage<T>(result: Result<T, Error>) -> Result<Result<T, String>, Error> {
    match result {
        Err(Error { kind: ErrorKind::Damaged, message }) => Ok(Err(message)),
        other => other.map(Ok),
    }
}

/// A flat set of files. A write is durable when it returns, and a new file appears whole or not at all.
pub trait Store {
    /// Returns whether a lock excludes other writers, and files can be extended. Object storage has neither.
    fn is_directory(&self) -> bool;
    /// Passes at most `length` bytes from `offset` on to `each`. A missing file is [`ErrorKind::Damaged`].
    fn read(&self, name: &str, offset: u64, length: u64, each: &mut dyn FnMut(&[u8])) -> Result<(), Error>;
    /// Lists the name and the length of each file.
    fn list(&self) -> Result<Vec<(String, u64)>, Error>;
    /// Makes `bytes` the content of a file, whose first `stored` bytes are there already. Only a directory is asked to
    /// extend or replace a file.
    fn put(&self, name: &str, bytes: &[u8], stored: usize) -> Result<(), Error>;
    /// Removes a file, if it exists.
    fn remove(&self, name: &str) -> Result<(), Error>;
    /// Returns the manifest, if there is one, and the tag that identifies this version of it.
    fn manifest(&self) -> Result<Option<(Vec<u8>, String)>, Error>;
    /// Replaces the manifest atomically and returns the new tag, or `None` if it no longer has the tag `expected`.
    fn replace_manifest(&self, bytes: &[u8], expected: Option<&str>) -> Result<Option<String>, Error>;
}

/// The length and SHA-256 of the bytes seen so far.
#[derive(Clone, Debug, Default)]
pub struct Checksum {
    hasher: Sha256,
    bytes: u64,
}

impl Checksum {
    /// Returns the checksum of these bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        let mut sum = Self::default();
        sum.add(bytes);
        sum
    }

    /// Appends bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
    }

    pub(super) fn hex(&self) -> String {
        let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble)]);
        self.hasher.clone().finalize().iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
    }

    /// Returns the manifest's entry for a file with these bytes.
    #[must_use]
    pub fn file(&self, name: String) -> File {
        File { name, bytes: self.bytes, sha256: self.hex() }
    }
}

pub(super) fn truncated(length: u64, file: &File) -> String {
    format!("the file is truncated: it has {length} of {} bytes", file.bytes)
}

/// Passes a stored file to `each`, and then checks its length and checksum. `skipped` covers the start of the file,
/// which is not read again. An error begins with the name of the file.
pub fn read_verified(
    store: &dyn Store,
    file: &File,
    skipped: Checksum,
    each: &mut dyn FnMut(&[u8]),
) -> Result<(), Error> {
    read_unnamed(store, file, skipped, each).map_err(|error| error.about(&file.name))
}

fn read_unnamed(store: &dyn Store, file: &File, mut sum: Checksum, each: &mut dyn FnMut(&[u8])) -> Result<(), Error> {
    store.read(&file.name, sum.bytes, file.bytes.saturating_sub(sum.bytes), &mut |chunk| {
        sum.add(chunk);
        each(chunk);
    })?;
    if sum.bytes < file.bytes {
        Err(Error::new(ErrorKind::Damaged, truncated(sum.bytes, file)))
    } else if sum.hex() != file.sha256 {
        let why = "the file is damaged or belongs to another backup: its checksum differs from the manifest's";
        Err(Error::new(ErrorKind::Damaged, why))
    } else {
        Ok(())
    }
}

/// Lets a [`Restorer`](super::Restorer) read from a [`Store`].
pub struct Files<'a>(pub &'a dyn Store);

impl Storage for Files<'_> {
    fn read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), String> {
        self.try_read(file, each).map_err(|error| error.message)
    }

    fn try_read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), Error> {
        read_unnamed(self.0, file, Checksum::default(), each)
    }
}
