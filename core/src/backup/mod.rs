//! The rules of backups: what is committed, what is continuous, and what can be restored (docs/protocol/backup.md).
//!
//! A server describes its committed history with a [`Status`], and a [`LogTail`] reads that history from its log files.
//! A [`Recorder`] turns both into the segments of a [`Catalog`], and a [`Restorer`] rebuilds a tree from them. Files
//! and sockets are the caller's, so the simulator runs the same code as `quorate backup`.

mod catalog;
mod feed;
mod recorder;
mod restorer;
mod tail;
mod time;

pub use catalog::{Catalog, Chain, File, Point, Retention, Segment, Snapshot};
pub use feed::{Frame, Status};
pub use recorder::{Cursor, Recorder, Rejection, Relation, Unsaved};
pub use restorer::{At, Refusal, Restorer, Storage};
pub use tail::{LogFiles, LogTail, TailError};
pub use time::{Candidates, ClockStep};
