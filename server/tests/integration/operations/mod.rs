//! What operators rely on, tested on server processes: the log, four-letter words, `may-stop`, the ensemble's status and metrics.
#![cfg(not(feature = "mutants"))]

mod log;
mod monitoring;
pub(crate) mod status;
