//! Durations as people write them: `250ms`, `1.5s`, `20 ticks`.

use super::suggest::closest;

/// The units and their lengths in µs. A tick has no fixed length.
const UNITS: &[(&str, Option<i128>)] = &[
    ("us", Some(1)),
    ("ms", Some(1000)),
    ("s", Some(1_000_000)),
    ("m", Some(60_000_000)),
    ("h", Some(3_600_000_000)),
    ("tick", None),
    ("ticks", None),
];

/// The syntax of a duration as a regular expression.
pub(super) const PATTERN: &str = r"^-?[0-9]+(\.[0-9]+)? ?(us|ms|s|m|h|ticks?)$";

/// The maximum number of digits, which keeps the arithmetic from overflowing.
const MAX_DIGITS: usize = 24;

/// A parsed duration.
#[derive(Clone, Copy, Debug)]
pub(super) struct Written {
    pub(super) us: i128,
    pub(super) in_ticks: bool,
}

/// Parses a duration. The error completes the sentence "`TEXT` is not a duration: ".
pub(super) fn parse(text: &str, tick_ms: i64) -> Result<Written, String> {
    let (sign, rest) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (number, unit) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len()));
    let unit = unit.strip_prefix(' ').unwrap_or(unit);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if whole.is_empty() || fraction.is_empty() || fraction.contains('.') {
        return Err(r#"write a number and a unit, such as "500ms" or "1.5s""#.into());
    }
    let Some((_, length)) = UNITS.iter().find(|(name, _)| *name == unit) else {
        return Err(match closest(unit, UNITS.iter().map(|(name, _)| *name)) {
            _ if unit.is_empty() => format!(r#"it has no unit; did you mean "{text}s" or "{text}ms"?"#),
            _ if unit.starts_with(',') => r#"write decimals with a point, such as "1.5s""#.into(),
            _ if unit.contains(|c: char| c.is_ascii_digit()) => r#"use one number and one unit, such as "90s""#.into(),
            Some(unit) => format!(r#"did you mean "{number}{unit}"?"#),
            None => "the units are us, ms, s, m, h and ticks".into(),
        });
    };
    let digits = format!("{whole}{fraction}");
    let Some(scaled) = digits.parse::<i128>().ok().filter(|_| digits.len() <= MAX_DIGITS) else {
        return Err("it has too many digits".into());
    };
    let (scaled, scale) = (scaled * length.unwrap_or(i128::from(tick_ms) * 1000), 10_i128.pow(fraction.len() as u32));
    if scaled % scale != 0 {
        return Err("the simulator's resolution is one microsecond".into());
    }
    Ok(Written { us: sign * scaled / scale, in_ticks: length.is_none() })
}

/// Formats a duration in µs exactly, in the largest unit that suits it.
pub(in crate::scenario) fn format(us: i128) -> String {
    let (sign, us) = (if us < 0 { "-" } else { "" }, us.abs());
    let (unit, length, digits) = match us {
        120_000_000.. if us % 60_000_000 == 0 => ("m", 60_000_000, 0),
        0 | 1_000_000.. => ("s", 1_000_000, 6),
        1000.. => ("ms", 1000, 3),
        _ => ("us", 1, 0),
    };
    let fraction = format!(".{:0digits$}", us % length);
    format!("{sign}{}{}{unit}", us / length, fraction.trim_end_matches('0').trim_end_matches('.'))
}
