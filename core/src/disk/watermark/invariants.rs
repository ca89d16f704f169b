//! The self-checks of the watermark writer.

use super::Watermark;
use crate::disk::io::{Job, Jobs};
use crate::ids::Zxid;
use crate::invariant::{Checked, invariant};

impl Watermark {
    /// `durable` is the end of the durable log, unless the log is damaged.
    pub(in crate::disk) fn check_invariants(&self, jobs: &Jobs, durable: Option<Zxid>) -> Checked {
        let in_flight = jobs.count(|job| matches!(job, Job::Watermark(_)));
        invariant!(self.in_flight == in_flight, "the watermark counts its operations in flight");
        invariant!(self.stable <= 1, "the stable slot is one of the two");
        invariant!(self.exists || !self.unsynced, "the watermark file is created before it is written");
        invariant!(durable.is_none_or(|durable| self.value.zxid <= durable), "the watermark is within the durable log");
        Ok(())
    }
}
