//! The self-checks of a recorder.

use super::Recorder;
use crate::invariant::{Checked, invariant};

impl Recorder {
    pub(in crate::backup) fn check_invariants(&self) -> Checked {
        let (catalog, end) = (&self.catalog, self.cursor.as_ref().map(|cursor| cursor.zxid));
        invariant!(catalog.chains.last().map(|chain| chain.last) == end, "the cursor is at the end of the last range");
        invariant!(self.unsaved().is_some() || catalog.validate().is_ok(), "the stored segments leave no gap");
        invariant!(self.steps.is_sorted_by(|a, b| a.zxid < b.zxid), "the clock steps are sorted by zxid");
        invariant!(self.steps.iter().all(|step| step.to < step.from && Some(step.zxid) <= end), "a step goes back");
        let is_ahead = self.targets.iter().flatten().all(|(point, _)| Some(point.zxid) > end);
        invariant!(is_ahead, "a status that the backup has reached is no longer a target");
        if let Some(open) = &self.open {
            invariant!(Some(open.entry.last) == end, "the open segment ends at the cursor");
            invariant!(open.entry.after < open.first && open.first <= open.entry.last, "a segment has its first zxid");
            invariant!(open.entry.file.bytes <= open.bytes.len() as u64, "only what was recorded is stored");
        }
        Ok(())
    }
}
