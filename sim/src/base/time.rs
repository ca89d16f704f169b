//! Virtual time.

/// Virtual time in microseconds since the start of a run.
pub(crate) type Micros = u64;

/// A time that is never reached.
pub(crate) const NEVER: Micros = Micros::MAX;
