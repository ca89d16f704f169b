//! `quorate backup list` and `quorate backup verify`.

use quorate_core::backup::{Catalog, Chain, ClockStep, FORMAT};
use quorate_core::ids::Millis;
use quorate_support::output::print_line;
use quorate_support::text;
use serde::Serialize;
use serde_json::json;

use crate::args::Stored;
use crate::error::{Error, Point};
use crate::source::Source;

/// The smallest step of a clock that is shown, in ms. The clocks of two leaders often differ by less.
const SHOWN_STEP_MS: Millis = 1000;

/// A step back in the times of the transactions, in JSON.
#[derive(Serialize)]
struct StepReport {
    from: Point,
    to: Point,
}

/// One restorable range in JSON.
#[derive(Serialize)]
pub(crate) struct RangeReport<'a> {
    first: Point,
    last: Point,
    gap_before: Option<&'a str>,
    snapshots: u64,
    transactions: u64,
    bytes: u64,
}

pub(crate) fn describe(catalog: &Catalog) -> Vec<RangeReport<'_>> {
    let sum = |numbers: &mut dyn Iterator<Item = u64>| numbers.fold(0, u64::saturating_add);
    let segments = |chain: &Chain| catalog.segments_between(chain.first().zxid, chain.last).iter();
    let reports = catalog.chains.iter().map(|chain| RangeReport {
        first: chain.first().into(),
        last: chain.end().into(),
        gap_before: chain.gap_before.as_deref(),
        snapshots: chain.snapshots.len() as u64,
        transactions: sum(&mut segments(chain).map(|segment| segment.transactions)),
        bytes: sum(&mut segments(chain).map(|s| s.file.bytes).chain(chain.snapshots.iter().map(|s| s.file.bytes))),
    });
    reports.collect()
}

pub(crate) fn print_ranges(ranges: &[RangeReport<'_>]) {
    for range in ranges {
        if let Some(why) = range.gap_before {
            print_line(&format!("gap: {}", text::escape_controls(why, &[])));
        }
        let (snapshots, size) = (text::count(range.snapshots, "snapshot"), text::size(range.bytes));
        let transactions = text::count(range.transactions, "transaction");
        print_line(&format!("{} to {}: {snapshots}, {transactions}, {size}", range.first, range.last));
    }
}

pub(crate) fn list(options: &Stored) -> Result<(), Error> {
    let source = Source::open(&options.destination)?;
    let (unlisted, contents) = (source.check_manifest(), &source.contents);
    let ranges = describe(contents.catalog());
    let report = |step: &ClockStep| StepReport {
        from: Point { zxid: step.after, time: step.from },
        to: Point { zxid: step.zxid, time: step.to },
    };
    let steps: Vec<_> = contents.clock_steps().iter().filter(|step| step.size() >= SHOWN_STEP_MS).map(report).collect();
    if options.json {
        let ensemble = contents.recorder.cursor().and_then(|cursor| cursor.ensemble());
        print_line(&text::json(&json!({
            "format": FORMAT, "ensemble_id": ensemble, "ranges": ranges, "clock_steps": steps, "unlisted_files": unlisted,
        })));
    } else if ranges.is_empty() {
        print_line("nothing can be restored: there is no complete and intact snapshot");
    } else {
        print_ranges(&ranges);
        steps
            .iter()
            .for_each(|StepReport { from, to }| print_line(&format!("the clock went back from {from} to {to}")));
    }
    contents.damage.as_ref().map_or(Ok(()), |damage| Err(format!("{}: {damage}", options.destination).into()))
}

pub(crate) fn verify(options: &Stored) -> Result<(), Error> {
    let location = &options.destination;
    let mut source = Source::open(location)?;
    let mut problems = source.verify()?;
    // A running backup may have deleted files in the meantime.
    if let Some(current) = problems.first().filter(|_| source.contents.damage.is_none()).and_then(|_| source.reopen()) {
        problems = current.verify()?;
        source = current;
    }
    let (unlisted, ranges) = (source.check_manifest(), describe(source.contents.catalog()));
    if ranges.is_empty() {
        problems.push("there is no complete and intact snapshot".to_owned());
    }
    if options.json {
        print_line(&text::json(&json!({
            "format": FORMAT, "intact": problems.is_empty(), "problems": problems, "ranges": ranges,
            "unlisted_files": unlisted,
        })));
    } else if problems.is_empty() {
        print_ranges(&ranges);
        let subject = if unlisted.is_empty() { "the backup" } else { "what the manifest lists" };
        print_line(&format!("{subject} is intact: all checksums and tree digests match"));
    } else {
        problems.iter().for_each(|problem| print_line(&text::escape_controls(problem, &[])));
    }
    if problems.is_empty() {
        return Ok(());
    }
    let count = text::count(problems.len() as u64, "problem");
    Err(format!(
        "{location}: {count} found; put the files back from a copy, or run `quorate backup repair` to list \
        only what is intact"
    )
    .into())
}
