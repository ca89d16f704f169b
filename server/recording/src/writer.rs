//! Writes the files of a recording on a separate thread. The files have a bounded size, and only their owner can read
//! them.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate_core::event::{Input, Outbox};
use quorate_core::peer::Peer;
use quorate_net::join_until;
use tracing::{error, warn};

use crate::format::{Call, END, Header, StartPoint, frame_head};
use crate::read::Recording;

/// The file name suffixes for the recordings of earlier processes, newest first.
const ROTATION_SUFFIXES: [&str; 3] = [".old", ".old2", ".old3"];
/// A recording of at least this many bytes is always kept when the server restarts.
const ALWAYS_KEEP_BYTES: u64 = 1 << 20;
/// How long the process waits at exit for the remaining frames to be written. A slow recording disk must not block
/// shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of frames that wait to be written.
const QUEUE_CAPACITY: usize = 64;

/// A copy of the server's state at one point in time, with an empty outbox that continues its numbering of links and
/// disk operations.
#[derive(Debug)]
pub(super) struct Image {
    pub(super) peer: Peer,
    pub(super) out: Outbox,
}

/// The start of a new part of the ring.
#[derive(Debug)]
pub(super) struct Part {
    /// The server's state at the start of the part.
    pub(super) image: Option<Box<Image>>,
    /// The digest of all actions before the part.
    pub(super) digest: u64,
}

/// A frame of steps for the writer thread.
pub(super) struct Frame {
    /// The new part that this frame starts, if any.
    pub(super) begins: Option<Part>,
    pub(super) body: Vec<u8>,
    /// The number of steps before this frame.
    pub(super) steps_before: u64,
    /// The time of the previous step. The times in a part that starts with this frame are relative to it.
    pub(super) last: quorate_core::ids::Now,
}

/// The event loop's handle to the writer thread.
#[derive(Debug)]
pub(super) struct Writer {
    sender: Option<SyncSender<Frame>>,
    recycled: Receiver<Vec<u8>>,
    /// The size in bytes of the images that were serialised since the event loop last checked.
    image: Arc<AtomicU64>,
    /// Whether the writer thread is serialising an image.
    serialising: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Returns the path with a suffix appended, such as `FILE.1`.
#[must_use]
pub(crate) fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(file);
    name.push(suffix);
    PathBuf::from(name)
}

fn create(file: &Path) -> io::Result<File> {
    let named = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", file.display()));
    match fs::remove_file(file) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(named(e)),
        _ => {}
    }
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(file).map_err(named)
}

/// Returns whether the recorded process never accepted a connection, for example because its port was in use. Such a
/// recording must not displace an earlier one.
fn is_disposable(file: &Path) -> bool {
    let small = fs::metadata(file).is_ok_and(|m| m.len() < ALWAYS_KEEP_BYTES)
        && matches!(with_suffix(file, ".1").try_exists(), Ok(false));
    let Some(bytes) = small.then(|| fs::read(file).ok()).flatten() else { return false };
    let Ok(mut recording) = Recording::open(&bytes) else { return false };
    let is_accepted_connection =
        |call: &Call<'_>| matches!(call, Call::Input(Input::Link { link, .. }) if link.is_accepted());
    !std::iter::from_fn(|| recording.next_step()).any(|step| is_accepted_connection(&step.call))
}

/// Rotates earlier recordings: `FILE`, `FILE.1` and `FILE.2` become `FILE.old`, `FILE.old.1` and `FILE.old.2`, the
/// previous `FILE.old` becomes `FILE.old2`, and so on.
fn rotate_old_recordings(file: &Path) -> io::Result<()> {
    for part in ["", ".1", ".2"] {
        for age in (0..ROTATION_SUFFIXES.len()).rev() {
            let newer = if age == 0 { file.to_owned() } else { with_suffix(file, ROTATION_SUFFIXES[age - 1]) };
            let aside = with_suffix(&with_suffix(file, ROTATION_SUFFIXES[age]), part);
            match fs::rename(with_suffix(&newer, part), &aside) {
                // The newer recording lacks this part, so the file at the target belongs to another process and must
                // go.
                Err(e) if e.kind() == io::ErrorKind::NotFound => drop(fs::remove_file(aside)),
                other => other?,
            }
        }
    }
    Ok(())
}

impl Writer {
    /// Rotates earlier recordings and starts a new one.
    pub(super) fn start(file: &Path, largest_image: u64, header: Header) -> io::Result<Self> {
        // The recording of a crashed process must survive a few automatic restarts.
        if !is_disposable(file) {
            rotate_old_recordings(file)?;
        }
        let beginning = create(file)?;
        let head = header.encode();
        beginning.write_all_at(&head, 0)?;
        let (sender, frames) = sync_channel::<Frame>(QUEUE_CAPACITY);
        let (recycle, recycled) = sync_channel(QUEUE_CAPACITY);
        let at = head.len() as u64;
        let image = Arc::new(AtomicU64::new(0));
        let serialising = Arc::new(AtomicBool::new(false));
        let mut files = RecordingFiles {
            file: file.to_owned(),
            header,
            beginning,
            parts: [None, None],
            at,
            part: 0,
            largest_image,
            image: image.clone(),
            serialising: serialising.clone(),
        };
        let work = move || {
            for mut frame in frames {
                if let Err(e) = files.write(&mut frame) {
                    error!("recording stopped: cannot write {}: {e}", files.file.display());
                    return;
                }
                let mut body = frame.body;
                body.clear();
                let _ = recycle.try_send(body);
            }
        };
        let thread = thread::Builder::new().name("recorder".into()).spawn(work)?;
        Ok(Self { sender: Some(sender), recycled, image, serialising, thread: Some(thread) })
    }

    /// Returns the size in bytes of the images that were serialised since the last call.
    pub(super) fn image_bytes(&self) -> u64 {
        self.image.swap(0, Ordering::Relaxed)
    }

    /// Passes a frame to the writer thread and returns an empty buffer for the next one. Returns `None` if recording
    /// has stopped.
    pub(super) fn send(&mut self, frame: Frame) -> Option<Vec<u8>> {
        let sent = self.sender.as_ref()?.try_send(frame);
        if let Err(e) = sent {
            if let TrySendError::Full(_) = e {
                // The server must not wait for the recording, and skipping a frame would make all later ones useless.
                warn!("recording stopped: the disk is too slow to keep up; the server continues without recording");
            }
            self.sender = None;
            return None;
        }
        Some(self.recycled.try_recv().unwrap_or_default())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.sender = None;
        let Some(thread) = self.thread.take() else { return };
        // Wait for an image without a time limit. Its cost grows with the data, and the last steps, which matter most,
        // are queued after it.
        while self.serialising.load(Ordering::Relaxed) && !thread.is_finished() {
            thread::sleep(Duration::from_millis(1));
        }
        join_until(thread, Instant::now() + SHUTDOWN_TIMEOUT);
    }
}

/// The state of the writer thread.
struct RecordingFiles {
    file: PathBuf,
    header: Header,
    beginning: File,
    /// The files `FILE.1` and `FILE.2`. They are overwritten in turn, which is cheaper than creating new files.
    parts: [Option<File>; 2],
    /// The offset of the next frame in the current file.
    at: u64,
    /// The current file: 0 for `FILE`, then alternately 1 and 2.
    part: usize,
    largest_image: u64,
    image: Arc<AtomicU64>,
    serialising: Arc<AtomicBool>,
}

impl RecordingFiles {
    fn write(&mut self, frame: &mut Frame) -> io::Result<()> {
        let mut head = Vec::new();
        if let Some(Part { image, digest }) = frame.begins.take() {
            self.part = self.part % 2 + 1;
            self.serialising.store(true, Ordering::Relaxed);
            let image = image.and_then(|image| postcard::to_vec(&(&image.peer, &image.out)).ok());
            self.serialising.store(false, Ordering::Relaxed);
            self.image.fetch_add(image.as_ref().map_or(0, |image| image.len() as u64), Ordering::Relaxed);
            let image = image.filter(|image| (image.len() as u64) < self.largest_image);
            let (begins, steps_before) =
                (if image.is_some() { StartPoint::Image } else { StartPoint::Middle }, frame.steps_before);
            head = Header { begins, steps_before, digest, now: frame.last, ..self.header.clone() }.encode();
            if let Some(image) = image {
                head.extend_from_slice(&frame_head(&image));
                head.extend_from_slice(&image);
            }
            self.at = 0;
        }
        let out = match self.part {
            0 => &self.beginning,
            part => match &mut self.parts[part - 1] {
                Some(file) => file,
                none => none.insert(create(&with_suffix(&self.file, if part == 1 { ".1" } else { ".2" }))?),
            },
        };
        head.extend_from_slice(&frame_head(&frame.body));
        if self.part > 0 {
            // The end marker hides the older frames that follow in the file. The next frame overwrites it.
            frame.body.extend_from_slice(&END);
        }
        out.write_all_at(&head, self.at)?;
        self.at += head.len() as u64;
        out.write_all_at(&frame.body, self.at)?;
        self.at += frame.body.len() as u64 - if self.part > 0 { END.len() as u64 } else { 0 };
        Ok(())
    }
}
