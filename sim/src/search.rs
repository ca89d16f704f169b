//! Searches over many runs, for a smaller or a nearby one.

pub mod shrink;
pub mod variants;
