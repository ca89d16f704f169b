//! The self-checks of an open destination.

use super::{Destination, Open};
use crate::invariant::{Checked, invariant};

impl Destination {
    pub(in crate::backup) fn check_invariants(&self) -> Checked {
        self.recorder.check_invariants()?;
        let (catalog, indexes, listed) = (self.recorder.catalog(), &self.manifest.indexes, self.names());
        let mut doomed = self.manifest.obsolete.iter().chain(self.replaced.iter().map(|(_, name)| name));
        invariant!(!doomed.any(|name| listed.contains(name)), "no listed file is about to be deleted");
        invariant!(indexes.is_sorted_by(|a, b| a.last < b.last), "the indexes are sorted by zxid");
        invariant!(self.written_at.is_none() || self.tag.is_some(), "a writer knows the version that it has stored");
        if let Some(Open::Objects { parts, .. }) = &self.open {
            invariant!((1..=catalog.segments.len()).contains(parts), "the parts of the open segment are listed");
            let first = &catalog.segments[catalog.segments.len() - parts];
            invariant!(indexes.last().is_none_or(|index| index.last < first.last), "no index lists a part");
        }
        Ok(())
    }
}
