//! Where the files of a backup are kept.

mod directory;
#[cfg(feature = "s3")]
mod object;

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use quorate_core::backup::{LOCK, MANIFEST, PART};
use quorate_support::input::{self, Limit};

pub(crate) use self::directory::is_damage;
use crate::error::Error;

/// The stored manifest, and the tag that identifies this version of it.
pub(crate) type Versioned = (Vec<u8>, String);

/// A flat set of private files. Every write is durable when it returns.
///
/// An error of the kind `HostUnreachable` is temporary and says nothing about the files. A write that fails with it may
/// still take effect.
pub(crate) trait Store: Send + Sync {
    /// Opens a file at `offset`, or returns `None` if it does not exist.
    fn get(&self, name: &str, offset: u64) -> io::Result<Option<Box<dyn Read>>>;
    /// Lists the name and the length of each file.
    fn list(&self) -> io::Result<Vec<(String, u64)>>;
    /// Makes `bytes` the content of a file. Its first `stored` bytes are there already, and survive a crash.
    fn put(&self, name: &str, bytes: &[u8], stored: usize) -> io::Result<()>;
    /// Copies a whole local file.
    fn put_file(&self, name: &str, file: &File) -> io::Result<()>;
    /// Removes a file, if it exists.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Returns the manifest, or `None` if there is none.
    fn manifest(&self) -> io::Result<Option<Versioned>>;
    /// Replaces the manifest atomically and returns the new tag, or `None` if it no longer has the tag `expected`.
    fn replace_manifest(&self, bytes: &[u8], expected: Option<&str>) -> io::Result<Option<String>>;
    /// Creates the destination and locks it for as long as the result is open. Returns `None` if it has no locks.
    fn lock(&self) -> io::Result<Option<File>>;
    /// Returns at least one local directory for temporary files, the best first.
    fn scratch(&self) -> Vec<PathBuf>;
    /// Whether this is a directory, whose files can grow. An object is written once.
    fn is_directory(&self) -> bool;
}

/// Returns the store at a directory or an `s3://`, `gs://` or `az://` address, without accessing it.
pub(crate) fn open(location: &str) -> Result<Arc<dyn Store>, Error> {
    match location.split_once("://") {
        None if location.is_empty() => Err(Error::usage("the backup's location is empty")),
        None => Ok(Arc::new(directory::Directory::new(location.into()))),
        #[cfg(feature = "s3")]
        Some((scheme @ ("s3" | "gs" | "az"), address)) => {
            Ok(Arc::new(object::Objects::new(scheme, address).map_err(Error::usage)?))
        }
        #[cfg(not(feature = "s3"))]
        Some(("s3" | "gs" | "az", _)) => Err(Error::usage(
            "this build has no support for object storage: use a prebuilt package, or build with --features s3",
        )),
        Some(_) => Err(Error::usage(format!(
            "{location}: expected a directory or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX"
        ))),
    }
}

fn read_manifest(reader: impl Read) -> io::Result<Vec<u8>> {
    input::read_stream(reader, Limit::MANIFEST)
}
