//! What the checks resume from after an operator's step.

use std::ops::Range;

use bytes::Bytes;
use quorate_core::ids::{Millis, Zxid};
use quorate_core::peer::Peer;

use crate::spec::RunSpec;

/// An ensemble in which every server that serves has applied the same history, and logged no more.
#[derive(Debug)]
#[non_exhaustive]
pub struct Survivors<'a> {
    pub(crate) spec: &'a RunSpec,
    pub(crate) now: Millis,
    /// The machines that its servers can be on. The first has the id 1.
    pub(crate) machines: Range<usize>,
    /// Its transactions, oldest first, each with its zxid and hash.
    pub(crate) history: Vec<((Zxid, u64), Bytes)>,
    pub(crate) servers: Vec<Survivor<'a>>,
    /// The size of the list in the servers' files, if an operator changes that.
    pub(crate) listed: Option<usize>,
    pub(crate) is_healed: bool,
}

/// A server that serves.
#[derive(Debug)]
pub(crate) struct Survivor<'a> {
    pub(crate) machine: usize,
    pub(crate) peer: &'a Peer,
    pub(crate) has_corrupt_disk: bool,
    /// Whether it keeps no log while it observes.
    pub(crate) is_forgetful: bool,
}
