//! Searches over many runs: for every order of events, for a smaller or a nearby run, and for seeds worth keeping.

pub mod corpus;
pub mod exhaust;
pub mod shrink;
pub mod variants;
