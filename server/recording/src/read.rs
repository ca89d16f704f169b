//! Reads a recording, which may be truncated or corrupt.

use quorate_core::config::PeerConfig;
use quorate_core::ids::Now;

use crate::codec::Reader;
use crate::format::{
    Call, END, FAMILY, FORMAT, FRAME_HEAD, Header, MAGIC, OLDEST_FORMAT, PreviousTime, StartPoint, describe_writer,
    frame_head, get_call,
};

/// The damage that stopped the reading of a recording.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordingDamage {
    /// The file ends inside the frame at this byte offset, because the process was killed or the file was truncated.
    Truncated(u64),
    /// The frame at this byte offset has a wrong checksum or cannot be decoded.
    Corrupt(u64),
}

impl std::fmt::Display for RecordingDamage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Truncated(at) => {
                write!(
                    f,
                    "the recording ends inside the frame at byte {at}: the server was killed, or the file was \
                     truncated"
                )
            }
            Self::Corrupt(at) => {
                write!(f, "the frame at byte {at} is corrupt; the rest of the recording cannot be used")
            }
        }
    }
}

/// Returns the error message for a file that is not a recording in a supported format.
fn unsupported_format_message(bytes: &[u8]) -> String {
    let Some((format, rest)) = bytes.strip_prefix(FAMILY).and_then(<[u8]>::split_first) else {
        return "not a recording".into();
    };
    let what =
        format!("the recording has format {format}, but this version reads only formats {OLDEST_FORMAT} to {FORMAT}");
    match rest.get(FRAME_HEAD..).and_then(describe_writer) {
        Some(writer) => format!("{what}; it was written by {writer}: replay it with that build"),
        None => format!("{what}; its header does not say which version wrote it"),
    }
}

/// One recorded call to the state machine, with its result.
#[derive(Clone, Debug)]
pub struct Step<'a> {
    /// The time of the call.
    pub now: Now,
    /// The call that the driver made.
    pub call: Call<'a>,
    /// The short digest after the step. It is `Some(None)` if the step produced no actions, and `None` if the process
    /// died during the step.
    pub answer: Option<Option<[u8; 4]>>,
}

/// A reader for one file of a recording that has been loaded into memory.
#[derive(Debug)]
pub struct Recording<'a> {
    /// The format version of the file.
    pub format: u8,
    /// The file's header.
    pub header: Header,
    /// The serialised state of the server at the start of the file, if the file has an image.
    pub image: Option<&'a [u8]>,
    rest: &'a [u8],
    at: u64,
    frame: Reader<'a>,
    frame_at: u64,
    last: PreviousTime,
    /// The damage at which reading stopped, if any.
    pub flaw: Option<RecordingDamage>,
}

impl<'a> Recording<'a> {
    /// Reads the header of a recording. The error is a message that explains why it cannot be read.
    pub fn open(bytes: &'a [u8]) -> Result<Self, String> {
        let start = bytes.strip_prefix(FAMILY).and_then(<[u8]>::split_first);
        let Some((&format, rest)) = start.filter(|(format, _)| (OLDEST_FORMAT..=FORMAT).contains(format)) else {
            return Err(unsupported_format_message(bytes));
        };
        let header = Now::default();
        let mut this = Self {
            format,
            header: Header {
                version: String::new(),
                build: 0,
                begins: StartPoint::Start,
                steps_before: 0,
                digest: 0,
                now: header,
                config: PeerConfig::default(),
            },
            image: None,
            rest,
            at: MAGIC.len() as u64,
            frame: Reader(&[]),
            frame_at: 0,
            last: header,
            flaw: None,
        };
        let Some(body) = this.next_frame() else {
            let why = this.flaw.map_or_else(|| "the file ends after the magic bytes".into(), |f| f.to_string());
            return Err(format!("cannot read the header: {why}"));
        };
        this.header = Header::decode(format, body).ok_or_else(|| {
            let writer = describe_writer(body).unwrap_or_else(|| "another version of quorate".into());
            format!("cannot decode the header, which was written by {writer}: replay the recording with that build")
        })?;
        this.last = this.header.now;
        if this.header.begins == StartPoint::Image {
            this.image = this.next_frame();
        }
        Ok(this)
    }

    fn next_frame(&mut self) -> Option<&'a [u8]> {
        if self.rest.is_empty() || self.rest.starts_with(&END) {
            return None;
        }
        let whole = self.rest.split_at_checked(FRAME_HEAD).and_then(|(head, rest)| {
            let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]);
            let (body, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
            Some((head, body, rest))
        });
        let Some((head, body, rest)) = whole else {
            self.flaw = Some(RecordingDamage::Truncated(self.at));
            return None;
        };
        if head != frame_head(body) {
            self.flaw = Some(RecordingDamage::Corrupt(self.at));
            return None;
        }
        self.frame_at = self.at;
        self.at += (FRAME_HEAD + body.len()) as u64;
        self.rest = rest;
        Some(body)
    }

    /// Returns the next step. After it returns `None`, [`Recording::flaw`] shows whether the recording was damaged.
    pub fn next_step(&mut self) -> Option<Step<'a>> {
        while self.frame.0.is_empty() {
            if self.flaw.is_some() {
                return None;
            }
            self.frame = Reader(self.next_frame()?);
        }
        let Some((now, call)) = get_call(&mut self.frame, &mut self.last) else {
            self.flaw = Some(RecordingDamage::Corrupt(self.frame_at));
            return None;
        };
        let answer = match self.frame.byte() {
            None => None,
            Some(0) => Some(None),
            Some(_) => match self.frame.take(4).and_then(|b| b.try_into().ok()) {
                Some(short) => Some(Some(short)),
                None => {
                    self.flaw = Some(RecordingDamage::Corrupt(self.frame_at));
                    return None;
                }
            },
        };
        Some(Step { now, call, answer })
    }
}
