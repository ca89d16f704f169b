//! Presents a directory or a bucket to the core, which tells damage from other failures by the kind of error.

use std::fs::File;
use std::io::{self, Read};
use std::sync::{Arc, Mutex};

use quorate_core::backup::{self, Error, ErrorKind};
use quorate_support::progress::{Progress, note};
use quorate_support::text;

use crate::store::{self, Store};

/// The number of bytes that are read at a time.
const CHUNK_BYTES: usize = 256 << 10;

/// The files of the backup at one location.
#[derive(Clone)]
pub(crate) struct Files {
    pub(crate) store: Arc<dyn Store>,
    location: String,
    /// Present if reading reports its progress.
    progress: Option<Arc<Mutex<Progress>>>,
}

/// Passes everything that `reader` has to `each`.
pub(crate) fn each_chunk(mut reader: impl Read, each: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        match reader.read(&mut chunk) {
            Ok(0) => return Ok(()),
            Ok(length) => each(&chunk[..length])?,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
}

pub(crate) fn classify(error: io::Error) -> Error {
    let kind = match error.kind() {
        io::ErrorKind::HostUnreachable => ErrorKind::Unreachable,
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorKind::Full,
        _ if store::is_damage(&error) => ErrorKind::Damaged,
        _ => ErrorKind::Other,
    };
    Error::new(kind, error.to_string())
}

impl Files {
    /// Parses a location, without accessing it.
    pub(crate) fn open(location: &str) -> crate::Result<Self> {
        Ok(Self { store: store::open(location)?, location: location.to_owned(), progress: None })
    }

    pub(crate) fn with_progress(self) -> Self {
        Self { progress: Some(Arc::new(Mutex::new(Progress::start()))), ..self }
    }

    /// Converts an error into one that names the location.
    pub(crate) fn error(&self, error: Error) -> crate::Error {
        crate::Error::of(error.about(&self.location))
    }

    /// Prints a message of the core, with the location in it if it is a warning.
    pub(crate) fn note(&self, message: &str) {
        match message.strip_prefix("warning: ") {
            Some(warning) => note(&format!("warning: {}: {warning}", self.location)),
            None => note(message),
        }
    }

    /// Creates a directory and excludes other writers from it, for as long as the result is open.
    pub(crate) fn lock(&self) -> crate::Result<Option<File>> {
        self.store.lock().map_err(|e| {
            self.error(if e.kind() == io::ErrorKind::ResourceBusy { backup::locked_error(self) } else { classify(e) })
        })
    }
}

impl backup::Store for Files {
    fn is_directory(&self) -> bool {
        self.store.is_directory()
    }

    fn read(&self, name: &str, offset: u64, length: u64, each: &mut dyn FnMut(&[u8])) -> Result<(), Error> {
        let unreadable = |e| classify(e).about("cannot read the file");
        let reader = self.store.get(name, offset).map_err(unreadable)?.ok_or_else(Error::missing)?;
        let mut done = offset;
        let read = each_chunk(reader.take(length), &mut |chunk| {
            each(chunk);
            done += chunk.len() as u64;
            if self.progress.as_ref().is_some_and(|progress| progress.lock().is_ok_and(|mut it| it.is_due())) {
                note(&format!("reading {name}: {}", text::size(done)));
            }
            Ok(())
        });
        read.map_err(unreadable)
    }

    fn list(&self) -> Result<Vec<(String, u64)>, Error> {
        self.store.list().map_err(classify)
    }

    fn put(&self, name: &str, bytes: &[u8], stored: usize) -> Result<(), Error> {
        self.store.put(name, bytes, stored).map_err(classify)
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.store.remove(name).map_err(classify)
    }

    fn manifest(&self) -> Result<Option<(Vec<u8>, String)>, Error> {
        self.store.manifest().map_err(classify)
    }

    fn replace_manifest(&self, bytes: &[u8], expected: Option<&str>) -> Result<Option<String>, Error> {
        self.store.replace_manifest(bytes, expected).map_err(classify)
    }
}
