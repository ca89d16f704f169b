//! Backups: what is committed, what is continuous, and what can be restored (docs/protocol/backup.md).
//!
//! A server describes its committed history with a [`Status`], and a [`LogTail`] reads that history from its log files.
//! A [`Job`] is the whole of `quorate backup`: it copies a feed into a [`Store`], checks the files and applies
//! retention. [`Contents`] opens the result, and a [`Restorer`] rebuilds a tree from it. Files, sockets and clocks are
//! the caller's, so the simulator runs the same code as the command.

mod catalog;
mod clock;
pub(crate) mod contents;
mod copier;
mod destination;
mod feed;
mod inspection;
mod job;
pub(crate) mod kinship;
mod maintenance;
mod manifest;
mod name;
mod rebuild;
mod recorder;
mod replay;
mod restorer;
mod settings;
mod store;
mod tail;
mod time;

pub(crate) use catalog::Retention;
pub use catalog::{Catalog, Chain, File, Point, Segment, Snapshot};
pub use contents::Contents;
pub use contents::with_unlisted_files;
pub use copier::{Copier, Mismatch};
pub use destination::{check_usable, locked_error};
pub use feed::{Frame, Status};
pub use inspection::{Findings, Inspection};
pub use job::{Download, Event, Failure, Job, Request, SnapshotRequest, Summary};
pub use kinship::{Kinship, kinship};
pub use maintenance::{Repaired, prune, repair};
pub use manifest::{FORMAT, MANIFEST};
pub use name::{LOCK, PART};
pub use recorder::{Cursor, Recorder};
pub(crate) use recorder::{Rejection, Relation};
pub use restorer::{At, Refusal, Restorer, Storage};
pub use settings::Settings;
pub(crate) use settings::Tuning;
pub use store::{Checksum, Error, ErrorKind, Files, Store, read_verified};
pub use tail::{LogFiles, LogTail, TailError};
pub use time::{Candidates, ClockStep};
