//! `quorate sim fuzz --resume`: keeps a campaign's report up to date, and continues the campaign from it.

use std::path::Path;
use std::time::{Duration, Instant};

use quorate_sim::report::plain_text;

use crate::campaign::{Ended, Span, Summary, stored};
use crate::report;

/// The interval between two saves, which is all that a killed campaign loses.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);

/// The report of a campaign that can be resumed.
#[derive(Debug)]
pub(crate) struct Checkpoint<'a> {
    file: &'a Path,
    /// What the file held at the start, if it existed.
    earlier: Option<Summary>,
    saved_at: Instant,
}

impl<'a> Checkpoint<'a> {
    pub(crate) fn open(file: &'a Path) -> Result<Self, String> {
        let exists = file.try_exists().map_err(|e| format!("{}: {e}", file.display()))?;
        Ok(Self { file, earlier: exists.then(|| stored::read(file)).transpose()?, saved_at: Instant::now() })
    }

    /// Returns the seed at which the campaign began.
    pub(crate) fn first_seed(&self) -> Option<u64> {
        let earlier = self.earlier.as_ref()?;
        earlier.settings.whole.or(earlier.seeds.first().copied()).map(|span| span.from)
    }

    /// Adds the earlier runs to the empty totals of this process. Fails if they are of another campaign.
    pub(crate) fn restore(&mut self, totals: &mut Summary) -> Result<(), String> {
        let Some(earlier) = self.earlier.take() else { return Ok(()) };
        if earlier.settings.version != totals.settings.version {
            return Err(format!(
                "{}: version {} began this campaign, and its seeds give other runs in this one; name a new file",
                self.file.display(),
                plain_text(&earlier.settings.version)
            ));
        }
        let is_split = totals.shard.is_some() || earlier.shard.is_some();
        let differs = stored::differing_setting(&earlier.settings, &totals.settings, is_split)
            .map(|field| format!("settings.{field}"))
            .or_else(|| (earlier.shard != totals.shard).then(|| "shard".into()));
        if let Some(field) = differs {
            return Err(format!(
                "{}: {field} differs from this campaign's; use the same options as before, or name a new file",
                self.file.display()
            ));
        }
        eprintln!("resuming after {} runs, of which {} failed", earlier.runs, earlier.failed());
        totals.join(earlier);
        Ok(())
    }

    /// Saves the totals of a campaign that is still running, if that is due. Returns `false` if that fails.
    pub(crate) fn save_if_due(&mut self, totals: &Summary) -> bool {
        if self.saved_at.elapsed() < SAVE_INTERVAL {
            return true;
        }
        let mut totals = totals.clone();
        totals.ended = Ended::Stopped;
        totals.finish();
        self.save(&totals)
    }

    /// Replaces the file, and returns whether that has succeeded.
    pub(crate) fn save(&mut self, totals: &Summary) -> bool {
        self.saved_at = Instant::now();
        let written = report::replace(self.file, &totals.json());
        written.inspect_err(|e| eprintln!("error: cannot write {}: {e}", self.file.display())).is_ok()
    }
}

/// Returns the first seed from `seed` on that is in none of the ranges. They are sorted, and do not touch.
pub(crate) fn first_unused(used: &[Span], seed: u64) -> u64 {
    used.get(used.partition_point(|span| span.to <= seed)).filter(|span| span.from <= seed).map_or(seed, |span| span.to)
}
