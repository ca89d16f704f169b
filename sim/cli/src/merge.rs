//! `quorate sim merge`: combines the reports of a campaign's shards into one.

use quorate_support::exit::SimExit;
use quorate_support::output;

use crate::args::Merge;
use crate::campaign::stored::{differing_setting, read};
use crate::campaign::{Shard, Span, Summary};
use crate::ci::Results;
use crate::fuzz;

/// Runs `quorate sim merge`.
pub(crate) fn run(options: &Merge) -> SimExit {
    let merged = output::check_writable(options.reports.files().chain(options.report.as_deref()))
        .and_then(|()| options.files.iter().map(|file| Ok((file.display().to_string(), read(file)?))).collect())
        .and_then(join);
    let mut whole = match merged {
        Ok(whole) => whole,
        Err(e) => return output::usage(&e),
    };
    let exit = fuzz::conclude(&mut whole, options.coverage, options.json, options.report.as_deref());
    whole.missing.iter().for_each(|part| eprintln!("error: no report covers {part}"));
    if Results::of_campaign(&whole, exit).write(&options.reports) { exit } else { exit.worse(SimExit::Usage) }
}

/// Merges named reports into one summary and records missing shards. Fails if they overlap or belong to different
/// campaigns.
fn join(parts: Vec<(String, Summary)>) -> Result<Summary, String> {
    let mut seen: Vec<(Span, String)> = Vec::new();
    let mut shards: Vec<(Shard, String)> = Vec::new();
    let mut whole: Option<(String, Summary)> = None;
    for (name, part) in parts {
        for span in &part.seeds {
            if let Some((other, file)) = seen.iter().find(|(s, _)| s.from < span.to && span.from < s.to) {
                return Err(format!(
                    "{name}: seeds {}..{} overlap with {}..{} of {file}",
                    span.from, span.to, other.from, other.to
                ));
            }
            seen.push((*span, name.clone()));
        }
        if let Some(shard) = part.shard {
            if let Some((_, file)) = shards.iter().find(|(s, _)| s.index == shard.index && s.of == shard.of) {
                return Err(format!("{name}: shard {}/{} is also in {file}", shard.index, shard.of));
            }
            if let Some((other, file)) = shards.iter().find(|(s, _)| s.of != shard.of) {
                return Err(format!(
                    "{name}: its campaign has {} shards, but that of {file} has {}",
                    shard.of, other.of
                ));
            }
            shards.push((shard, name.clone()));
        }
        match &mut whole {
            None => whole = Some((name, part)),
            Some((first, whole)) => {
                if let Some(field) = differing_setting(&whole.settings, &part.settings, !shards.is_empty()) {
                    return Err(format!(
                        "{name}: settings.{field} differs from {first}; reports of different campaigns cannot be \
                         merged"
                    ));
                }
                whole.join(part);
            }
        }
    }
    let Some((_, mut whole)) = whole else { return Err("nothing to merge".into()) };
    let missing = &mut whole.missing;
    if let Some((any, _)) = shards.first() {
        let mut present: Vec<u64> = shards.iter().map(|(s, _)| s.index).collect();
        present.sort_unstable();
        let mut at = 0;
        for index in present.into_iter().chain([any.of]) {
            match index - at {
                0 => {}
                1 => missing.push(format!("shard {at}/{}", any.of)),
                _ => missing.push(format!("shards {at} to {} of {}", index - 1, any.of)),
            }
            at = index.saturating_add(1);
        }
        if let (Some(all), true) = (whole.settings.whole, missing.is_empty()) {
            let mut at = all.from;
            let end = Span { from: all.to, to: all.to };
            for span in whole.seeds.iter().chain([&end]) {
                if span.from > at {
                    missing.push(format!("seeds {at}..{} of a shard that ended early", span.from));
                }
                at = at.max(span.to);
            }
        }
    }
    whole.shard = None;
    Ok(whole)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::Settings;

    fn part(index: u64, of: u64) -> (String, Summary) {
        let whole = Span { from: 0, to: 100 };
        let settings = Settings { whole: Some(whole), ..Settings::default() };
        let shard = Shard { index, of };
        let mut s = Summary::new(settings, Some(shard));
        let span = shard.part(whole);
        s.seeds = vec![span];
        s.runs = span.to - span.from;
        s.pass = span.to - span.from;
        (format!("{index}.json"), s)
    }

    #[test]
    fn all_shards_merge_into_a_complete_campaign() {
        let mut whole = join(vec![part(2, 3), part(0, 3), part(1, 3)]).unwrap();
        assert!(whole.missing.is_empty(), "{:?}", whole.missing);
        assert_eq!(whole.finish(), SimExit::Clean);
        assert_eq!((whole.runs, whole.seeds), (100, vec![Span { from: 0, to: 100 }]));
    }

    #[test]
    fn missing_shards_and_seeds_are_reported() {
        let mut whole = join(vec![part(2, 4), part(0, 4)]).unwrap();
        assert_eq!(whole.missing, ["shard 1/4", "shard 3/4"]);
        assert_eq!(whole.finish(), SimExit::Usage);
        assert!(whole.json().contains(r#""exit":2"#), "the report must contain the process's exit code");
        let mut short = part(1, 2);
        short.1.seeds[0].to = 90;
        let whole = join(vec![short, part(0, 2)]).unwrap();
        assert_eq!(whole.missing, ["seeds 90..100 of a shard that ended early"]);
    }

    #[test]
    fn consecutive_missing_shards_are_reported_as_a_range() {
        let whole = join(vec![part(3, 1 << 60)]).unwrap();
        assert_eq!(
            whole.missing,
            ["shards 0 to 2 of 1152921504606846976", "shards 4 to 1152921504606846975 of 1152921504606846976"]
        );
    }

    #[test]
    fn overlapping_or_unrelated_reports_are_rejected() {
        let twice = join(vec![part(0, 2), part(0, 2)]).unwrap_err();
        assert!(twice.contains("overlap"), "{twice}");
        let mut other = part(1, 2);
        other.1.settings.version = "9.9.9".into();
        let refused = join(vec![part(0, 2), other]).unwrap_err();
        assert!(refused.contains("settings.version"), "{refused}");
        let refused = join(vec![part(0, 2), part(2, 3)]).unwrap_err();
        assert!(refused.contains("has 3 shards"), "{refused}");
    }
}
