//! Errors, and the points in time that they refer to.

use std::fmt;

use quorate_core::backup::{self, ErrorKind};
use quorate_core::ids::{Millis, Zxid};
use quorate_support::text;
use serde::ser::SerializeStruct as _;
use serde::{Serialize, Serializer};

/// A state of the tree that a backup can restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Point {
    /// The last transaction that the state includes.
    pub zxid: Zxid,
    /// A time at which the tree had this state, in ms since 1970.
    pub time: Millis,
}

impl From<backup::Point> for Point {
    fn from(point: backup::Point) -> Self {
        Self { zxid: point.zxid, time: point.time }
    }
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.zxid, text::time(self.time))
    }
}

impl Serialize for Point {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_struct("Point", 2)?;
        object.serialize_field("zxid", &self.zxid.to_string())?;
        object.serialize_field("time", &text::time(self.time))?;
        object.end()
    }
}

/// Why a backup cannot be written or read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    /// What failed, and what to do about it.
    pub message: String,
    /// The closest point that can be restored instead.
    pub nearest: Option<Point>,
    /// Whether the command line is at fault, as opposed to the backup or the servers.
    pub is_usage: bool,
    /// Why a point cannot be restored, if that calls for other advice than the nearest point.
    pub cause: Option<Cause>,
}

/// A reason for which a point cannot be restored although nothing is known to be damaged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The point is later than the end of the backup.
    AfterEnd,
    /// The time can stand for each of these states.
    Ambiguous(Vec<backup::Point>),
    /// The files could not be read.
    Unreadable,
}

impl Error {
    pub(crate) fn of(backup::Error { kind, message, .. }: backup::Error) -> Self {
        let cause = (kind != ErrorKind::Damaged).then_some(Cause::Unreadable);
        Self { is_usage: kind == ErrorKind::NotABackup, cause, ..message.into() }
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self { is_usage: true, ..message.into().into() }
    }
}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self { message, nearest: None, is_usage: false, cause: None }
    }
}

impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.to_string()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The message may quote a server or a file name.
        f.write_str(&text::escape_controls(&self.message, &[]))?;
        self.nearest.map_or(Ok(()), |point| write!(f, "; the nearest point that can be restored is {point}"))
    }
}

impl std::error::Error for Error {}
