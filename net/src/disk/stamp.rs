//! Tells a restored copy of `version-2` from one that has lost files (docs/disk-and-recovery.md#who-wrote-the-files).
//!
//! `version-2` and `quorate` each hold a stamp, whose number rises as the history grows. A copy takes its stamp along,
//! and so falls behind. A disk that loses a log leaves the stamps equal. So does a restore of only some files, but a
//! failing disk creates none.

use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tracing::warn;

use super::ownership::{is_at, is_history};
use super::{DataDirs, sync_dir};
use crate::thread::join_until;

const FORMAT: u64 = 1;
/// How often the number rises while the history grows.
const INTERVAL: Duration = Duration::from_secs(1);
/// On a slow disk, the interval is this many times the duration of the fsync, which competes with those of the log.
const INTERVAL_FACTOR: u32 = 8;
/// Copying the watermark takes less than this.
const COPY_TIME: Duration = Duration::from_millis(20);
/// How long a stop waits for the last stamp.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Stamp {
    /// A random number for the directory `quorate`.
    id: u64,
    number: u64,
}

impl Stamp {
    /// The length is constant, so that a write in place changes one sector and nothing else.
    fn encode(self) -> String {
        let text = format!("{FORMAT} {:016x} {:016x}", self.id, self.number);
        format!("{text} {:08x}\n", simd_adler32::adler32(&text.as_bytes()))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields =
            str::from_utf8(bytes).ok()?.split(' ').skip(1).map(|field| u64::from_str_radix(field, 16).ok());
        Some(Self { id: fields.next()??, number: fields.next()?? }).filter(|stamp| stamp.encode().as_bytes() == bytes)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Found {
    Missing,
    Unreadable,
    Valid(Stamp),
}

impl Found {
    fn at(path: &Path) -> Self {
        match fs::read(path) {
            Err(e) if e.kind() == ErrorKind::NotFound => Self::Missing,
            bytes => bytes.ok().and_then(|bytes| Stamp::decode(&bytes)).map_or(Self::Unreadable, Self::Valid),
        }
    }

    const fn valid(self) -> Option<Stamp> {
        if let Self::Valid(stamp) = self { Some(stamp) } else { None }
    }
}

/// Returns whether a `version-2` with the stamp `copy` is another one than that for which `own` was written.
const fn is_replaced(copy: Found, own: Found) -> bool {
    match (copy, own) {
        (Found::Valid(copy), Found::Valid(own)) => copy.id != own.id || copy.number < own.number,
        // ZooKeeper and earlier releases write no stamp.
        (Found::Missing, Found::Valid(_)) => true,
        _ => false,
    }
}

/// Returns the paths of the stamps in `version-2` and in `quorate`. ZooKeeper ignores the first by its name.
fn paths(dirs: &DataDirs) -> [PathBuf; 2] {
    [dirs.data.join("quorate-stamp"), dirs.side.join("stamp")]
}

/// Returns the path of the file that passes the verdict to recovery, which removes it when it has succeeded.
fn marker(dirs: &DataDirs) -> PathBuf {
    dirs.side.join("replaced")
}

/// Returns whether every log and snapshot was created after the server last wrote its watermark. The times say nothing
/// if the watermark is a copy itself, and so was not written after its creation.
fn has_only_new_files(dirs: &DataDirs) -> io::Result<bool> {
    let mark = fs::metadata(dirs.side.join("watermark"))?;
    let (written, mut count) = (mark.modified()?, 0);
    for entry in fs::read_dir(&dirs.data)?.chain(fs::read_dir(&dirs.log)?) {
        let entry = entry?;
        if is_history(&entry.file_name()) {
            if entry.metadata()?.created()? <= written {
                return Ok(false);
            }
            count += 1;
        }
    }
    Ok(count > 0 && mark.created()? + COPY_TIME < written)
}

/// Creates or removes the marker.
pub(super) fn compare(dirs: &DataDirs) -> io::Result<()> {
    let [copy, own] = paths(dirs).map(|path| Found::at(&path));
    if is_replaced(copy, own) || has_only_new_files(dirs).unwrap_or(false) {
        File::create(marker(dirs))?.sync_all()?;
    } else if marker(dirs).try_exists()? {
        fs::remove_file(marker(dirs))?;
    } else {
        return Ok(());
    }
    sync_dir(&dirs.side)
}

/// Writes a stamp in place of `old`. Any other file is replaced, because it may be too long or another user's.
fn write(path: &Path, old: Found, stamp: Stamp) -> io::Result<File> {
    let file = match old.valid().and_then(|_| OpenOptions::new().write(true).open(path).ok()) {
        Some(file) => file,
        None => {
            fs::remove_file(path).or_else(|e| if e.kind() == ErrorKind::NotFound { Ok(()) } else { Err(e) })?;
            File::create_new(path)?
        }
    };
    file.write_all_at(stamp.encode().as_bytes(), 0).map(|()| file)
}

/// Raises both stamps. After a power loss, the one in `quorate` must never be the higher one.
fn raise(dirs: &DataDirs) -> io::Result<()> {
    let [copy_path, own_path] = paths(dirs);
    let [copy, own] = [Found::at(&copy_path), Found::at(&own_path)];
    let id = own.valid().map_or_else(|| RandomState::new().hash_one(0), |own| own.id);
    let highest =
        [copy, own].into_iter().filter_map(Found::valid).filter(|stamp| stamp.id == id).map(|s| s.number).max();
    let stamp = Stamp { id, number: highest.unwrap_or(0).saturating_add(1) };
    write(&copy_path, copy, stamp)?.sync_data()?;
    if copy.valid().is_none() {
        sync_dir(&dirs.data)?;
    }
    write(&own_path, own, stamp).map(drop)
}

/// Returns what recovery would compare `version-2` with, once a server has started here.
fn records(dirs: &DataDirs) -> Option<[Vec<u8>; 2]> {
    let [state, watermark] = ["state", "watermark"].map(|name| fs::read(dirs.side.join(name)).ok());
    Some([state?, watermark?])
}

/// A thread that raises the stamps after the server has changed its records, and for the last time when this is dropped.
#[derive(Debug)]
pub(super) struct Stamper(Mutex<Option<(Sender<()>, JoinHandle<()>)>>);

impl Stamper {
    pub(super) fn start(dirs: DataDirs) -> io::Result<Self> {
        let directory = File::open(&dirs.data)?;
        let mut stamped = Found::at(&paths(&dirs)[1]).valid().and_then(|_| records(&dirs));
        let (stop, stopped) = mpsc::channel();
        let run = move || {
            let (mut interval, mut is_failing, mut is_last) = (INTERVAL, false, false);
            while !is_last {
                is_last = stopped.recv_timeout(interval) != Err(RecvTimeoutError::Timeout);
                // A restore stays one until recovery has accepted it, and a directory that was moved here is not ours.
                let is_own = || !marker(&dirs).exists() && is_at(&directory, &dirs.data).unwrap_or(false);
                let Some(now) = records(&dirs).filter(|now| stamped.as_ref() != Some(now) && is_own()) else {
                    continue;
                };
                let began = Instant::now();
                let result = raise(&dirs);
                interval = INTERVAL.max(began.elapsed() * INTERVAL_FACTOR);
                match &result {
                    Ok(()) => stamped = Some(now),
                    Err(e) if !is_failing => warn!(
                        "cannot write {}: {e}. A start may be unable to tell a restored copy of this directory from \
                         one that has lost files",
                        paths(&dirs)[0].display()
                    ),
                    Err(_) => {}
                }
                is_failing = result.is_err();
            }
        };
        let thread = thread::Builder::new().name("stamp".into()).stack_size(128 << 10).spawn(run)?;
        Ok(Self(Mutex::new(Some((stop, thread)))))
    }
}

impl Drop for Stamper {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.get_mut().ok().and_then(Option::take) {
            drop(stop);
            join_until(thread, Instant::now() + STOP_TIMEOUT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_stays_readable_and_every_flipped_bit_is_detected() {
        let sample = include_bytes!("../../tests/vectors/stamp-1");
        assert_eq!(Stamp::decode(sample), Some(Stamp { id: 0x0123_4567_89ab_cdef, number: 42 }));
        for bit in 0..sample.len() * 8 {
            let mut corrupt = sample.to_vec();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Stamp::decode(&corrupt), None);
        }
    }

    #[test]
    fn only_a_missing_older_or_foreign_stamp_shows_a_restore() {
        let valid = |id, number| Found::Valid(Stamp { id, number });
        let copies = [Found::Missing, valid(1, 4), valid(2, 6), Found::Unreadable, valid(1, 5), valid(1, 6)];
        assert_eq!(copies.map(|copy| is_replaced(copy, valid(1, 5))), [true, true, true, false, false, false]);
        assert!(
            copies.iter().all(|copy| !is_replaced(*copy, Found::Missing) && !is_replaced(*copy, Found::Unreadable))
        );
    }
}
