//! Reads the dates that `date`, journalctl and zkCli print, which name the month or the day of the week.

use jiff::civil::Date;

use super::EXPECTED;

const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// Removes the first word that `parse` accepts, and returns its value.
fn take<'t, T>(words: &mut Vec<&'t str>, parse: impl Fn(&'t str) -> Option<T>) -> Option<T> {
    let (at, value) = words.iter().enumerate().find_map(|(at, word)| Some((at, parse(word)?)))?;
    words.remove(at);
    Some(value)
}

/// Rewrites such a date as `2026-11-21`, followed by the time and the zone. Returns `None` for any other text.
pub(super) fn rewrite(text: &str, today: Date) -> Result<Option<String>, String> {
    let mut words: Vec<&str> = text.split_whitespace().map(|word| word.trim_end_matches(',')).collect();
    let number_in =
        |names: &[&str], word: &str| (1..).zip(names).find(|(_, name)| name.eq_ignore_ascii_case(word)).map(|(n, _)| n);
    let weekday = take(&mut words, |word| Some((number_in(&WEEKDAYS, word)?, word)));
    let date = match take(&mut words, |word| number_in(&MONTHS, word)) {
        Some(month) => date_in(month, &mut words, today),
        None if weekday.is_some() => take(&mut words, |word| Date::strptime("%Y-%m-%d", word).ok()),
        None => return Ok(None),
    };
    let date = date.ok_or(EXPECTED)?;
    match weekday {
        Some((number, name)) if number != date.weekday().to_monday_one_offset() => {
            Err(format!("{date} is not a {name}"))
        }
        _ => Ok(Some(format!("{date} {}", words.join(" ")))),
    }
}

/// Takes the day and the year from `words`. Without a year, it is the most recent such day.
fn date_in(month: i8, words: &mut Vec<&str>, today: Date) -> Option<Date> {
    let digits = |word: &str| word.bytes().all(|b| b.is_ascii_digit());
    let day = take(words, |word| word.parse().ok().filter(|_| word.len() <= 2 && digits(word)))?;
    if let Some(year) = take(words, |word| word.parse().ok().filter(|_| word.len() == 4 && digits(word))) {
        return Date::new(year, month, day).ok();
    }
    // It may already be tomorrow where the text was printed.
    let latest = today.tomorrow().ok()?;
    [latest.year(), latest.year() - 1]
        .into_iter()
        .filter_map(|year| Date::new(year, month, day).ok())
        .find(|date| *date <= latest)
}
