//! Finds the files of one recording and puts them in order.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use quorate_support::input::{self, Limit};

use crate::format::{Header, StartPoint};
use crate::read::Recording;
use crate::writer::with_suffix;

/// An upper bound on the size of a header in bytes. Most of a header is the ensemble's configuration.
const HEADER_MAX: u64 = 1 << 20;

/// One file of a recording.
#[derive(Debug)]
pub struct Part {
    /// The file's path.
    pub file: PathBuf,
    /// The file's header.
    pub header: Header,
}

impl Part {
    fn of(file: PathBuf) -> Option<Self> {
        let mut beginning = Vec::new();
        File::open(&file).ok()?.take(HEADER_MAX).read_to_end(&mut beginning).ok()?;
        let header = Recording::open(&beginning).ok()?.header;
        Some(Self { file, header })
    }

    /// Returns the server's step count at the end of this file, or `None` if the file is damaged or unreadable.
    fn end(&self) -> Option<u64> {
        let bytes = input::read(&self.file, Limit::RECORDING).ok()?;
        let mut recording = Recording::open(&bytes).ok()?;
        let steps = std::iter::from_fn(|| recording.next_step()).count() as u64;
        recording.flaw.is_none().then_some(self.header.steps_before + steps)
    }
}

/// Returns all files of the recording to which `file` belongs, oldest first.
#[must_use]
pub fn all(file: &Path) -> Vec<Part> {
    let Some(this) = Part::of(file.to_owned()) else { return Vec::new() };
    let base = if this.header.begins == StartPoint::Start { file.to_owned() } else { file.with_extension("") };
    let names = [with_suffix(&base, ".1"), with_suffix(&base, ".2"), base].into_iter().filter(|name| name != file);
    let mut parts: Vec<Part> = names.filter_map(Part::of).filter(|part| part.header.is_of(&this.header)).collect();
    parts.push(this);
    parts.sort_by_key(|part| part.header.steps_before);
    parts
}

/// Returns the file at which a replay of `file` must start. If `file` has no image, that is an earlier part that leads
/// up to it without a gap. Returns `file` itself if it can be replayed on its own, or if this build cannot replay it at
/// all.
#[must_use]
pub fn replay_start<'a>(parts: &'a [Part], file: &'a Path, build: u64) -> &'a Path {
    let Some(mut at) = parts.iter().position(|part| part.file == file) else { return file };
    loop {
        let part = &parts[at];
        match part.header.begins {
            StartPoint::Start => return &part.file,
            StartPoint::Image if part.header.build == build => return &part.file,
            StartPoint::Middle if at > 0 && parts[at - 1].end() == Some(part.header.steps_before) => at -= 1,
            _ => return file,
        }
    }
}
