//! Formats a [`Story`] in about ten lines.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use super::{InjectedFault, Outage, OutageReason, Story};
use crate::base::names;
use crate::report::plain_text;

/// The most leaders, faults, outages and sessions that are listed one by one.
const MAX_LEADERS: usize = 4;
const MAX_FAULTS: usize = 5;
const MAX_OUTAGES: usize = 2;
const MAX_SESSIONS: usize = 3;

/// Formats a duration as `250 ms` or `5.5 s`.
#[must_use]
pub fn duration_text(ms: u64) -> String {
    if ms < 1000 { format!("{ms} ms") } else { seconds(ms) }
}

fn seconds(ms: u64) -> String {
    let tenths = ms.saturating_add(50) / 100;
    format!("{}.{} s", tenths / 10, tenths % 10)
}

/// Joins the first `most` items, and counts the others.
fn list(items: impl ExactSizeIterator<Item = String>, most: usize) -> String {
    let more = items.len().saturating_sub(most);
    let listed = items.take(most).collect::<Vec<_>>().join(", ");
    if more == 0 { listed } else { format!("{listed} and {more} more") }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.reason {
            OutageReason::NoQuorum => "no quorum",
            OutageReason::WritesStalled => "writes stalled",
            OutageReason::NoConnection => "no client connected",
            OutageReason::WritesRefused => "writes refused",
        };
        let until = if self.recovered { seconds(self.until_ms()) } else { "the end".into() };
        write!(f, "{} from {} to {until}: {reason}", duration_text(self.length_ms), seconds(self.from_ms))?;
        self.after.as_ref().map_or(Ok(()), |fault| write!(f, " after {fault}"))
    }
}

impl InjectedFault {
    fn name(&self) -> &str {
        // `quorate dev` gives the name itself as the kind.
        if self.text.starts_with(&self.kind) { &self.kind } else { names::fault_name(&self.kind) }
    }
}

impl Story {
    /// Returns each heading of the story with its lines, which contain no control characters.
    #[must_use]
    pub fn sections(&self) -> Vec<(&'static str, Vec<String>)> {
        let mut sections = vec![
            ("leaders", vec![self.leaders_line()]),
            ("faults", self.fault_lines()),
            (if self.outages.len() == 1 { "outage" } else { "outages" }, self.outage_lines()),
            ("writes", vec![self.writes_line()]),
            ("sessions", vec![self.sessions_line()]),
        ];
        if let Some(why) = &self.outside_fault_model {
            sections.push(("note", vec![format!("the faults exceed the fault model: {why}")]));
        }
        for line in sections.iter_mut().flat_map(|(_, lines)| lines) {
            *line = plain_text(line).into_owned();
        }
        sections
    }

    fn leaders_line(&self) -> String {
        let terms = self.leaders.iter().map(|l| format!("{} at {} (epoch {})", l.server, seconds(l.from_ms), l.epoch));
        if self.leaders.is_empty() { "none".into() } else { list(terms, MAX_LEADERS) }
    }

    fn fault_lines(&self) -> Vec<String> {
        if self.faults.is_empty() {
            return vec!["none".into()];
        }
        // A step that names several servers is one fault for each, but gets one line.
        fn server(fault: &InjectedFault) -> Option<&str> {
            fault.text.strip_prefix(fault.name())?.strip_prefix(' ').filter(|name| names::server(name).is_some())
        }
        let same_step = |a: &InjectedFault, b: &InjectedFault| {
            let same_end = a.until_ms.map(seconds) == b.until_ms.map(seconds);
            a.kind == b.kind && a.at_ms == b.at_ms && same_end && server(a).is_some() && server(b).is_some()
        };
        let steps: Vec<&[InjectedFault]> = self.faults.chunk_by(same_step).collect();
        if steps.len() <= MAX_FAULTS {
            let lines = steps.iter().filter_map(|step| step.split_first()).map(|(fault, others)| {
                let others: String = others.iter().filter_map(server).flat_map(|name| [",", name]).collect();
                let until = fault.until_ms.filter(|until| *until > fault.at_ms);
                let length = until.map(|until| format!(" for {}", duration_text(until - fault.at_ms)));
                format!("at {}: {}{others}{}", seconds(fault.at_ms), fault.text, length.unwrap_or_default())
            });
            return lines.collect();
        }
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for fault in &self.faults {
            *counts.entry(fault.name()).or_default() += 1;
        }
        let mut counts: Vec<_> = counts.into_iter().collect();
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let kinds: Vec<_> = counts.iter().take(MAX_FAULTS).map(|(kind, count)| format!("{count} {kind}")).collect();
        let others: usize = counts.iter().skip(MAX_FAULTS).map(|(_, count)| count).sum();
        let others = if others == 0 { String::new() } else { format!(" and {others} of other kinds") };
        vec![format!("{} injected: {}{others}", self.faults.len(), kinds.join(", "))]
    }

    fn outage_lines(&self) -> Vec<String> {
        if self.outages.is_empty() {
            return vec!["none".into()];
        }
        if self.outages.len() <= MAX_OUTAGES {
            return self.outages.iter().map(Outage::to_string).collect();
        }
        let mut longest: Vec<&Outage> = self.outages.iter().collect();
        longest.sort_by_key(|outage| Reverse(outage.length_ms));
        let (total, run) = (duration_text(self.total_outage_ms), duration_text(self.duration_ms));
        let heading = format!("{} in all, for {total} of {run}; the longest:", self.outages.len());
        [heading].into_iter().chain(longest.iter().take(MAX_OUTAGES).map(ToString::to_string)).collect()
    }

    /// Says how many acknowledged writes were lost, as in `3 lost`, or that this is unknown.
    #[must_use]
    pub fn lost_text(&self) -> String {
        match self.writes.lost {
            lost if self.knows_lost_writes() => format!("{lost} lost"),
            0 => "unknown how many lost (no leader at the end)".into(),
            lost => format!("at least {lost} lost (no leader at the end)"),
        }
    }

    fn writes_line(&self) -> String {
        let writes = &self.writes;
        let mut line = format!("{} acknowledged, {}", writes.acknowledged, self.lost_text());
        for (count, what) in [(writes.rejected, "rejected"), (writes.unanswered, "unanswered")] {
            if count > 0 {
                line += &format!(", {count} {what}");
            }
        }
        if writes.acknowledged + writes.rejected > 0 {
            let (median, max) = (duration_text(writes.median_latency_ms), duration_text(writes.max_latency_ms));
            line += &format!("; latency {median} (median), {max} (max)");
        }
        line
    }

    fn sessions_line(&self) -> String {
        let sessions = self.expired_sessions.iter();
        let sessions = sessions.map(|s| format!("{} at {}", s.client.as_ref().unwrap_or(&s.session), seconds(s.at_ms)));
        match self.expired_sessions.len() {
            0 => "0 expired".into(),
            count => format!("{count} expired: {}", list(sessions, MAX_SESSIONS)),
        }
    }
}

impl fmt::Display for Story {
    /// Writes indented lines, each of which ends with a newline.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (heading, lines) in self.sections() {
            for (i, line) in lines.iter().enumerate() {
                writeln!(f, "  {:<9} {line}", if i == 0 { heading } else { "" })?;
            }
        }
        Ok(())
    }
}
