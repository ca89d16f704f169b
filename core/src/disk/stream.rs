//! Reads a file sequentially from a given offset, with several reads in flight.

use alloc::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::disk::io::{Io, Job};
use crate::error::DiskError;
use crate::event::{DiskOp, FileName, Lane};
use crate::ids::DiskOpId;

/// The maximum number of reads in flight per stream.
const MAX_READS_IN_FLIGHT: usize = 4;
/// The number of attempts to read a range before it counts as unreadable.
pub(super) const MAX_READ_ATTEMPTS: u32 = 3;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Chunk {
    ticket: DiskOpId,
    at: u64,
    len: u64,
    bytes: Option<Bytes>,
    tries: u32,
}

/// A sequential reader of one file. It delivers chunks in file order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stream {
    id: u64,
    file: FileName,
    next: u64,
    /// The offset at which to stop. It is unknown for a file that the driver decompresses.
    end: Option<u64>,
    chunk: u64,
    pieces: VecDeque<Chunk>,
    over: bool,
}

/// The result of polling a stream.
#[derive(Clone, Debug)]
pub(super) enum StreamEvent {
    /// The next chunk has not been read yet.
    Wait,
    /// The next chunk, and whether it is the last one.
    Bytes(Bytes, bool),
    /// The file cannot be read.
    Failed(DiskError),
}

impl Stream {
    pub(super) fn new(id: u64, file: FileName, from: u64, end: Option<u64>, chunk: usize) -> Self {
        let chunk = chunk.max(1) as u64;
        Self { id, file, next: from, end, chunk, pieces: VecDeque::new(), over: false }
    }

    /// Returns whether a completion with this stream id belongs to this stream.
    pub(super) fn owns(&self, id: u64) -> bool {
        self.id == id
    }

    /// Returns the offset up to which reads have been issued.
    pub(super) fn requested_offset(&self) -> u64 {
        self.next
    }

    fn read(&mut self, at: u64, len: u64, io: &mut Io<'_>) -> DiskOpId {
        io.op(Lane::Bulk, DiskOp::ReadRange(self.file.clone(), at, len), Job::Stream(self.id))
    }

    /// Issues reads until the limit is reached. Even an empty file is read once, so that a completion reports its end.
    pub(super) fn pump(&mut self, io: &mut Io<'_>) {
        while !self.over && self.pieces.len() < MAX_READS_IN_FLIGHT {
            let len = self.end.map_or(self.chunk, |end| end.saturating_sub(self.next).min(self.chunk));
            let (at, last) = (self.next, self.end.is_some_and(|end| self.next + len >= end));
            let ticket = self.read(at, len.max(1), io);
            self.pieces.push_back(Chunk { ticket, at, len, bytes: None, tries: 1 });
            self.next += len;
            self.over |= last;
        }
    }

    /// Stores the result of a read, or retries the read. Returns an error if the file cannot be read.
    pub(super) fn on_read_done(
        &mut self,
        ticket: DiskOpId,
        result: Result<Bytes, DiskError>,
        io: &mut Io<'_>,
    ) -> Option<DiskError> {
        let i = self.pieces.iter().position(|p| p.ticket == ticket)?;
        let (at, len) = (self.pieces[i].at, self.pieces[i].len);
        match result {
            Ok(mut bytes) => {
                bytes.truncate(usize::try_from(len).unwrap_or(usize::MAX));
                self.pieces[i].bytes = Some(bytes);
                None
            }
            Err(DiskError::Io(_)) if self.pieces[i].tries < MAX_READ_ATTEMPTS => {
                self.pieces[i].tries += 1;
                self.pieces[i].ticket = self.read(at, len.max(1), io);
                None
            }
            Err(e) => Some(e),
        }
    }

    /// Returns the next chunk and whether it is the last one, if it has been read.
    pub(super) fn take(&mut self) -> Option<(Bytes, bool)> {
        let bytes = self.pieces.front_mut()?.bytes.take()?;
        let chunk = self.pieces.pop_front().expect("the queue has a front element");
        // A short read means that the file ends here.
        let short = (bytes.len() as u64) < chunk.len;
        if short {
            self.over = true;
            self.pieces.clear();
        }
        Some((bytes, self.over && self.pieces.is_empty()))
    }

    /// Handles a completed read and returns the next chunk, if it is ready.
    pub(super) fn on_reply(
        &mut self,
        ticket: DiskOpId,
        result: Result<Bytes, DiskError>,
        io: &mut Io<'_>,
    ) -> StreamEvent {
        match self.on_read_done(ticket, result, io) {
            Some(e) => StreamEvent::Failed(e),
            None => self.poll(io),
        }
    }

    /// Returns the next chunk if it is ready, and then issues more reads.
    pub(super) fn poll(&mut self, io: &mut Io<'_>) -> StreamEvent {
        match self.take() {
            Some((bytes, end)) => {
                self.pump(io);
                StreamEvent::Bytes(bytes, end)
            }
            None => StreamEvent::Wait,
        }
    }
}
