//! Records the inputs of a production server's state machine in files of bounded size, so that the run can be replayed
//! (`quorate serve --record`, `quorate sim replay`).
//!
//! The state machine is a pure function of its configuration (which includes its seed), its clocks and its inputs. A
//! recording holds these in the order in which the driver delivered them, with a digest of the resulting actions. A
//! replay compares its own actions with that digest.
//!
//! A quarter of the size limit holds the start of the process. The rest is a ring of two parts, which alternately hold
//! the newest steps. A part normally begins with an image, a serialised copy of the server's state, so that it can be
//! replayed on its own. Taking an image is cheap for the server: the data tree is copied on write, and the recorder's
//! thread serialises it.
//!
//! This package must not depend on the simulator or the daemon, which both use it.

pub mod codec;
pub mod digest;
pub mod format;
mod images;
mod old_headers;
pub mod parts;
pub mod read;
#[cfg(test)]
mod samples;
mod writer;

use std::io;
use std::path::PathBuf;

use quorate_core::config::{Member, PeerConfig};
use quorate_core::event::{Input, Outbox};
use quorate_core::ids::{LinkId, Millis, Now};
use quorate_core::peer::Peer;
use quorate_net::Machine;
use quorate_support::version;
use tracing::{info, warn};

use digest::Digest;
pub use format::MAGIC;
use format::{Call, Header, StartPoint, put_call};
use images::ImageSchedule;
use writer::{Frame, Image, Part, Writer};

/// The size in bytes at which a frame is passed to the writer thread.
const FRAME_SIZE: usize = 128 << 10;
/// A partial frame is written after this many ms, so that little is lost if the process dies.
const FLUSH_INTERVAL_MS: Millis = 1000;

/// The location and size limit of a recording.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordTo {
    /// The file for the start of the process. Later steps go to `FILE.1` and `FILE.2`.
    pub file: PathBuf,
    /// The total size limit of the three files, in bytes.
    pub size: u64,
}

/// Returns the maximum size of an image in a part of this size, in bytes. The rest of the part is reserved for steps.
fn largest_image(part: u64) -> u64 {
    (part / 4 * 3).min(u32::MAX.into())
}

/// Returns the build id, which is a hash of the running binary's file, or 0 if the file cannot be read.
#[must_use]
pub fn build_id() -> u64 {
    let bytes = std::env::current_exe().and_then(std::fs::read).unwrap_or_default();
    if bytes.is_empty() {
        return 0;
    }
    let mut digest = Digest::new();
    digest.bytes(&bytes);
    digest.value()
}

/// Encodes steps into frames and passes them to the writer thread.
#[derive(Debug)]
struct Recorder {
    writer: Writer,
    body: Vec<u8>,
    digest: Digest,
    last: Now,
    /// The step count and the time at the start of the current frame.
    frame_start: (u64, Now),
    steps: u64,
    stopped: bool,
    /// The size of each part of the ring, in bytes.
    part: u64,
    /// The number of bytes left in the current part.
    left: u64,
    /// The new part that the next frame starts, if any.
    begins: Option<Part>,
    images: ImageSchedule,
    /// Whether the warning that the image does not fit has been logged.
    has_warned: bool,
}

impl Recorder {
    fn before(&mut self, now: Now, call: &Call<'_>) {
        put_call(&mut self.body, now, call, &mut self.last);
    }

    fn after(&mut self, peer: &Peer, out: &Outbox) {
        self.steps += 1;
        if out.actions().is_empty() {
            self.body.push(0);
        } else {
            self.digest.actions(out);
            self.body.push(1);
            self.body.extend_from_slice(&self.digest.short());
        }
        if self.body.len() >= FRAME_SIZE || self.last.mono_ms - self.frame_start.1.mono_ms >= FLUSH_INTERVAL_MS {
            self.flush_frame();
            if !self.stopped && self.left < (FRAME_SIZE + FRAME_SIZE / 8) as u64 {
                self.rotate(peer, out);
            }
        }
    }

    /// Switches to the other part of the ring, starting with the next frame.
    fn rotate(&mut self, peer: &Peer, out: &Outbox) {
        let weight = peer.weight() as u64;
        if let Err(size) = self.images.fits(weight)
            && !std::mem::replace(&mut self.has_warned, true)
        {
            warn!(
                "the newest part of the recording can be inspected but not replayed: the server's state needs {} \
                 MiB, which is too much for a part of {} MiB; use --record-size {} or more",
                size >> 20,
                self.part >> 20,
                ((size * 4) >> 20) + 1
            );
        }
        let image = self.images.start_part(self.last.mono_ms, weight);
        let image = image.then(|| Box::new(Image { peer: peer.clone(), out: out.successor() }));
        self.begins = Some(Part { image, digest: self.digest.value() });
        self.left = self.part;
    }

    fn flush_frame(&mut self) {
        if self.body.is_empty() || self.stopped {
            return;
        }
        let (steps_before, last) = self.frame_start;
        let body = std::mem::take(&mut self.body);
        let image = self.images.record_size(self.writer.image_bytes());
        self.left = self.left.saturating_sub(body.len() as u64 + image);
        match self.writer.send(Frame { body, steps_before, last, begins: self.begins.take() }) {
            Some(empty) => self.body = empty,
            None => self.stopped = true,
        }
        self.frame_start = (self.steps, self.last);
    }
}

impl Drop for Recorder {
    /// Writes the last frame. This also runs during a panic, so the recording ends with the step that panicked.
    fn drop(&mut self) {
        self.flush_frame();
    }
}

/// A `Peer` together with an optional recorder of its inputs.
#[derive(Debug)]
pub struct Recorded {
    /// The server's state machine.
    pub peer: Peer,
    recorder: Option<Recorder>,
}

impl Recorded {
    /// Creates a `Peer`, and starts recording it if `to` is given.
    pub fn new(config: PeerConfig, now: Now, to: Option<&RecordTo>) -> io::Result<Self> {
        let recorder = match to {
            None => None,
            Some(to) => Some(Self::recorder(&config, now, to)?),
        };
        Ok(Self { peer: Peer::new(config, now), recorder })
    }

    fn recorder(config: &PeerConfig, now: Now, to: &RecordTo) -> io::Result<Recorder> {
        let header = Header {
            version: version::QUORATE.into(),
            build: build_id(),
            begins: StartPoint::Start,
            steps_before: 0,
            digest: Digest::new().value(),
            now,
            config: config.clone(),
        };
        info!(
            "recording to {}, build {:016x}; the recording contains all data and client credentials, including \
             digest passwords",
            to.file.display(),
            header.build
        );
        let part = to.size / 8 * 3;
        let writer = Writer::start(&to.file, largest_image(part), header).map_err(|e| {
            io::Error::new(e.kind(), format!("cannot write the recording: {e}; choose another file with --record FILE"))
        })?;
        let (body, digest) = (Vec::with_capacity(FRAME_SIZE + FRAME_SIZE / 8), Digest::new());
        Ok(Recorder {
            writer,
            body,
            digest,
            last: now,
            frame_start: (0, now),
            steps: 0,
            stopped: false,
            part,
            left: to.size / 4,
            begins: None,
            images: ImageSchedule::new(largest_image(part), now.mono_ms),
            has_warned: false,
        })
    }

    fn record_and_perform(&mut self, now: Now, call: Call<'_>, out: &mut Outbox) {
        match self.recorder.as_mut().filter(|r| !r.stopped) {
            None => perform(&mut self.peer, now, call, out),
            Some(recorder) => {
                recorder.before(now, &call);
                perform(&mut self.peer, now, call, out);
                recorder.after(&self.peer, out);
            }
        }
    }
}

/// Makes one call on a `Peer`, as the driver does.
pub fn perform(peer: &mut Peer, now: Now, call: Call<'_>, out: &mut Outbox) {
    match call {
        Call::Start => peer.start(now, out),
        Call::Flush => peer.flush(now, out),
        Call::Input(input) => peer.gather(now, input, out),
    }
}

impl Machine for Recorded {
    fn start(&mut self, now: Now, out: &mut Outbox) {
        self.record_and_perform(now, Call::Start, out);
    }
    fn step(&mut self, now: Now, input: Input<'_>, out: &mut Outbox) {
        self.record_and_perform(now, Call::Input(input), out);
    }
    fn batch_end(&mut self, now: Now, out: &mut Outbox) {
        self.record_and_perform(now, Call::Flush, out);
    }
    fn next_deadline(&self) -> Option<Millis> {
        self.peer.next_deadline()
    }
    fn read_limit(&self, link: LinkId) -> usize {
        self.peer.read_limit(link)
    }
    fn memory_limit(&self) -> Option<u64> {
        self.peer.memory_limit()
    }
    fn wants_checksums(&self) -> bool {
        self.peer.wants_checksums()
    }
    fn holds_only_copy(&self) -> bool {
        self.peer.holds_only_copy()
    }
    fn members(&self) -> &[Member] {
        Machine::members(&self.peer)
    }
}
