//! The syntax of durations on the command line and in the configuration (docs/cli.md#durations-and-times).

use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// Longer durations are cut to this, so that adding one to a time cannot overflow.
const LONGEST_MS: f64 = 4e18;

/// Parses a duration such as `500ms`, `1.5s`, `1h30m` or `2 days`, rounded to milliseconds.
///
/// A bare number has `default_unit`, and is refused without one. `range` is written as users write it:
/// `"1s"..="24h"`.
pub fn parse(
    text: &str,
    default_unit: Option<&str>,
    range: impl RangeBounds<&'static str>,
) -> Result<Duration, String> {
    let limit = |bound: Bound<&&'static str>| match bound {
        Bound::Included(text) => Some((*text, length(text, None).expect("a limit is a valid duration"))),
        Bound::Excluded(_) => unreachable!("limits are inclusive"),
        Bound::Unbounded => None,
    };
    // 1M may be meant as a month, and 1,000ms as a second. Either would be read as a much shorter time.
    let is_clear = !text.contains(|c: char| c.is_ascii_uppercase() || c == ',');
    let Some(duration) = length(text, default_unit).filter(|_| is_clear) else {
        let bare = default_unit.map(|unit| format!(", or a number of {unit}")).unwrap_or_default();
        return Err(format!("expected a duration such as 500ms, 90s, 1h30m or 7d{bare}"));
    };
    match (limit(range.start_bound()), limit(range.end_bound())) {
        (Some((name, min)), _) if duration < min => Err(format!("expected a duration of at least {name}")),
        (_, Some((name, max))) if duration > max => Err(format!("expected a duration of at most {name}")),
        _ => Ok(duration),
    }
}

/// Like [`parse`], for an option that counts in whole seconds.
pub fn seconds(text: &str, range: impl RangeBounds<&'static str>) -> Result<u64, String> {
    let duration = parse(text, Some("seconds"), range)?;
    if duration.subsec_millis() == 0 { Ok(duration.as_secs()) } else { Err("expected whole seconds".to_owned()) }
}

/// Returns the length of a duration that is not negative.
pub(crate) fn length(text: &str, default_unit: Option<&str>) -> Option<Duration> {
    let text = text.trim();
    let number = text.trim_end_matches(|c: char| c.is_ascii_lowercase());
    let (number, unit) = (number.trim_end(), &text[number.len()..]);
    // The library limits the size of a number, and has no fractions of days, so it only supplies a single unit.
    let ms = if number.bytes().all(|b| b.is_ascii_digit() || b".+".contains(&b)) {
        let unit = if unit.is_empty() { default_unit? } else { unit };
        number.parse::<f64>().ok()? * signed(&format!("1{unit}"))?.as_millis_f64()
    } else {
        signed(text)?.as_millis_f64()
    };
    // Zero often turns a feature off, so nothing else may be rounded to it.
    (ms == 0.0 || ms >= 0.5).then(|| Duration::from_millis(ms.min(LONGEST_MS).round() as u64))
}

/// Parses a duration that may be negative, as `5m ago` is. Months and years have no fixed length, and are refused.
pub(crate) fn signed(text: &str) -> Option<SignedDuration> {
    // The library would read 14:01:30 as a duration.
    let span: Span = Some(text).filter(|text| !text.contains(':'))?.parse().ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed() {
        for (written, ms) in [
            ("0s", 0),
            ("500ms", 500),
            ("1.5s", 1500),
            (".5s", 500),
            ("0.1s", 100),
            ("+5s", 5000),
            (" 5 m ", 300_000),
            ("1h30m", 5_400_000),
            ("1h 30min", 5_400_000),
            ("1.5d", 129_600_000),
            ("2 days", 172_800_000),
            ("1w", 604_800_000),
            ("4294967295w", 2_597_596_220_016_000_000),
            ("99999999999999999999999999h", 4_000_000_000_000_000_000),
        ] {
            assert_eq!(parse(written, None, ..), Ok(Duration::from_millis(ms)), "{written}");
        }
    }

    #[test]
    fn unclear_durations_are_refused() {
        let bad = "| |s|.|+|5|-5s|5m ago|5ago|1M|5S|PT5M|1mo|1y|1,000ms|1.2.3s|1e3s|inf|nans|0x10s|٥s|５s|5é|1:30:00|\
                   30m1h|1h30|100us|1h99999999999999999999s";
        for written in bad.split('|') {
            assert!(parse(written, None, ..).is_err_and(|why| why.contains("such as")), "{written}");
        }
    }

    #[test]
    fn an_option_supplies_its_unit_and_range() {
        assert_eq!(parse("2", Some("hours"), ..), Ok(Duration::from_secs(7200)));
        let interval = |text| seconds(text, "1s"..="1h");
        assert_eq!(["1", "60m"].map(interval), [Ok(1), Ok(3600)]);
        for (written, why) in [("999ms", "at least 1s"), ("3601", "at most 1h"), ("1.5", "whole"), ("", "of seconds")] {
            assert!(interval(written).is_err_and(|error| error.contains(why)), "{written}");
        }
    }

    #[test]
    fn no_text_causes_a_panic() {
        fn parses(text: String) {
            let _ = [parse(&text, Some("ms"), ..), parse(&format!("1{text}"), None, ..)];
        }
        quickcheck::quickcheck(parses as fn(String));
    }
}
