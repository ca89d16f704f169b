//! Compares the histories of two servers, by the rules that compare a server with a backup.

use super::{Recorder, Status};
use crate::lineage::Evidence;

/// How the histories of two servers relate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kinship {
    /// One history is the start of the other.
    Same,
    /// The servers belong to different ensembles, or to copies that have gone separate ways.
    Foreign,
    /// Nothing shows either, as when only one of the servers has transactions.
    Unknown,
}

/// Compares what two servers have reported (docs/protocol/backup.md 3).
#[must_use]
pub fn kinship(a: &(Status, Option<Evidence>), b: &(Status, Option<Evidence>)) -> Kinship {
    let (behind, (status, evidence)) = if a.0.committed <= b.0.committed { (a, b) } else { (b, a) };
    let mut recorder = Recorder::at(&behind.0);
    behind.1.iter().for_each(|evidence| recorder.identify(evidence));
    let is_empty = behind.0.committed.0 == 0 && status.committed.0 != 0;
    if recorder.rules_out(status, evidence.as_ref()) {
        Kinship::Foreign
    } else if !is_empty && recorder.is_proved_by(status, evidence.as_ref()) {
        Kinship::Same
    } else {
        Kinship::Unknown
    }
}
