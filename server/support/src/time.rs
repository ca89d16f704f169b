//! The syntax of times on the command line (docs/cli.md#durations-and-times), and times in the local time zone.

mod printed;
mod zones;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use quorate_core::ids::{Millis, Zxid};

use crate::logging::print_error;
use crate::position::zxid;
use crate::time_text::EPOCH;
use crate::{duration, text};

const EXPECTED: &str = "expected a time such as 14:01, 14:01:30, 'yesterday 14:01', '2026-11-21 14:01', \
                        2026-11-21T14:01+02:00 or '5m ago'";

const YEAR: SignedDuration = SignedDuration::from_hours(365 * 24);

/// A point in an ensemble's history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Point {
    /// After the last transaction.
    Latest,
    /// Right after this transaction.
    Zxid(Zxid),
    /// Right after the last transaction up to this time, in ms since the Unix epoch. If a clock went back, the time
    /// may be ambiguous, and is then refused.
    Time(Millis),
}

/// The current time, and the time zone of the times that name none.
#[derive(Debug)]
pub struct Clock {
    now: Timestamp,
    zone: TimeZone,
    /// Whether `zone` is this machine's.
    is_local: bool,
}

impl Clock {
    /// Reads this machine's clock and time zone. A machine without a time zone uses UTC.
    pub fn system() -> Result<Self, String> {
        let zone = match (TimeZone::try_system(), std::env::var("TZ")) {
            (Ok(zone), _) => zone,
            (Err(_), Ok(name)) => return Err(format!("TZ={name} is not a known time zone; correct or unset it")),
            (Err(_), Err(_)) => TimeZone::UTC,
        };
        Ok(Self { now: Timestamp::now(), zone, is_local: true })
    }

    /// Reads this machine's clock, and assumes UTC.
    #[must_use]
    pub fn utc() -> Self {
        Self { now: Timestamp::now(), zone: TimeZone::UTC, is_local: false }
    }

    /// Formats a time in the clock's time zone, in a form that [`Clock::time`] accepts.
    #[must_use]
    pub fn format(&self, time: Millis) -> String {
        let Ok(stamp) = Timestamp::from_millisecond(time) else { return text::time(time) };
        format!("{:.3}", stamp.display_with_offset(self.zone.to_offset(stamp))).replace('T', " ")
    }

    /// Parses the value of `flag`, which is a zxid or a past time, and tells the user how a time was understood.
    pub fn point(&self, flag: &str, text: &str) -> Result<Point, String> {
        let (point, meaning) = self.parse(text).map_err(|why| format!("{flag} {text}: {why}"))?;
        if let Some(meaning) = meaning {
            print_error(&format!("{flag} {} is {meaning}", text::name(text)));
        }
        Ok(point)
    }

    /// Parses a zxid or a time. For a time, also returns how it was understood, including any assumed time zone.
    fn parse(&self, text: &str) -> Result<(Point, Option<String>), String> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("latest") || text.eq_ignore_ascii_case("now") {
            return Ok((Point::Latest, None));
        }
        if let Ok(zxid) = zxid(text) {
            return match self.as_time(text) {
                None => Ok((Point::Zxid(zxid), None)),
                // This is the documented way to write a zxid, and no epoch is as high as a Unix time.
                Some(time) if !time.starts_with('@') && text == format!("{}.{}", zxid.epoch(), zxid.counter()) => {
                    Ok((Point::Zxid(zxid), Some(format!("zxid {zxid}; for the time, write {time}"))))
                }
                Some(time) => {
                    Err(format!("this could be a time or a zxid; write {time} for the time, or {zxid} for the zxid"))
                }
            };
        }
        let or_zxid = |why| if why == EXPECTED { format!("{why}, or a zxid such as 0x100000034") } else { why };
        let (time, assumption) = self.time(text).map_err(or_zxid)?;
        if time < Timestamp::MIN.as_millisecond() {
            return Err(EXPECTED.to_owned());
        }
        let meaning = self.format(time) + &assumption.map(|note| format!(" ({note})")).unwrap_or_default();
        if time > self.now.as_millisecond() {
            return Err(format!(
                "{meaning} is in the future; add the day ('yesterday 14:01') or your time zone ('14:01 +02:00')"
            ));
        }
        Ok((Point::Time(time), Some(meaning)))
    }

    /// Parses a time into ms since the Unix epoch. If it names no zone, also returns a note on the assumed one.
    pub fn time(&self, text: &str) -> Result<(Millis, Option<String>), String> {
        let text = text.trim();
        if let Some(time) = self.as_time(text) {
            return Err(format!("write this time as {time}"));
        }
        if let Some(time) = self.relative(text).or_else(|| Some(unix_time(text)?.as_millisecond())) {
            return Ok((time, None));
        }
        let (time, is_assumed) = self.calendar(text)?;
        let whose = if self.is_local { "this machine's time zone, " } else { "" };
        Ok((time, is_assumed.then(|| format!("assuming {whose}{}", self.zone_name()))))
    }

    /// Returns how to write the time that a number looks like, such as 14.01, 1401, 20261121 or a Unix time.
    fn as_time(&self, text: &str) -> Option<String> {
        let (whole, fraction) = text.split_once('.').map_or((text, None), |(whole, rest)| (whole, Some(rest)));
        if !whole.bytes().chain(fraction.unwrap_or_default().bytes()).all(|b| b.is_ascii_digit()) {
            return None;
        }
        let clock = |text: String| time_of_day(&text).map(|_| text);
        let is_recent = |time: Timestamp| time.as_second() >= 1_000_000_000 && self.now.duration_until(time) <= YEAR;
        let date = || {
            let local = DateTime::strptime("%Y%m%d%H%M%S", format!("{whole:0<14}")).ok()?;
            is_recent(Offset::UTC.to_timestamp(local).ok()?).then(|| local.to_string())
        };
        let unix = || {
            let (seconds, rest) = whole.split_at(10);
            let digits = format!("{rest}{}", fraction.unwrap_or_default());
            let written = format!("@{seconds}.{digits}").trim_end_matches('.').to_owned();
            unix_time(&written).filter(|time| is_recent(*time)).map(|_| written)
        };
        match (whole.len(), fraction) {
            (1 | 2, Some(minutes)) if minutes.len() == 2 => clock(format!("{whole}:{minutes}")),
            (length @ (3 | 4), None) => clock(format!("{}:{}", &whole[..length - 2], &whole[length - 2..])),
            (6, None) => clock(format!("{}:{}:{}", &whole[..2], &whole[2..4], &whole[4..])),
            (8 | 12 | 14, None) => date(),
            (10, _) | (13 | 16 | 19, None) => unix(),
            _ => None,
        }
    }

    fn zone_name(&self) -> String {
        let info = self.zone.to_offset_info(self.now);
        self.zone.iana_name().unwrap_or(info.abbreviation()).to_owned()
    }

    /// Parses a duration before now, such as `5m ago`, `1h30m` or `2 days ago`.
    fn relative(&self, text: &str) -> Option<Millis> {
        let text = text.to_lowercase();
        let age = duration::length(&text, None).or_else(|| Some(duration::signed(&text)?.unsigned_abs()))?;
        self.now.as_millisecond().checked_sub(age.as_millis().try_into().ok()?)
    }

    /// Parses a date, a time of day, or both. Also returns whether the local time zone was assumed.
    fn calendar(&self, text: &str) -> Result<(Millis, bool), String> {
        let rewritten = printed::rewrite(text, self.zone.to_datetime(self.now).date())?;
        let (rest, zone) = self.split_zone(rewritten.as_deref().unwrap_or(text))?;
        let today = zone.as_ref().unwrap_or(&self.zone).to_datetime(self.now).date();
        let local = date_time(&rest.to_lowercase(), today).ok_or(EXPECTED)?;
        let offset = match zone.as_ref().unwrap_or(&self.zone).to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after } => {
                return Err(format!(
                    "{local} was skipped or repeated when the clocks changed; add the offset that you mean, {before} \
                     or {after}"
                ));
            }
        };
        let since_epoch = local.duration_since(EPOCH) - offset.duration_since(Offset::UTC);
        Ok((since_epoch.as_millis() as Millis, zone.is_none()))
    }

    /// Returns the offset that the local time zone calls by this abbreviation, now or in another season.
    fn own_offset(&self, name: &str) -> Option<Offset> {
        let seasons = (0..4).filter_map(|quarter| self.now.checked_sub(YEAR / 4 * quarter).ok());
        let mut infos = seasons.map(|time| self.zone.to_offset_info(time));
        infos.find(|info| info.abbreviation().eq_ignore_ascii_case(name)).map(|info| info.offset())
    }

    /// Splits off a trailing time zone or offset.
    fn split_zone<'t>(&self, text: &'t str) -> Result<(&'t str, Option<TimeZone>), String> {
        if let Some((rest, name)) = text.rsplit_once(' ') {
            if let Some(offset) = self.own_offset(name).map(Ok).or_else(|| zones::offset(name)).transpose()? {
                return Ok((rest, Some(TimeZone::fixed(offset))));
            } else if name.contains('/') {
                return Ok((rest, Some(TimeZone::get(name).map_err(|_| unknown_zone(name))?)));
            }
        }
        if let Some(rest) = text.strip_suffix(['Z', 'z']) {
            return Ok((rest, Some(TimeZone::UTC)));
        }
        // The hyphens before the time of day belong to the date.
        match text.rfind(['+', '-']).filter(|at| text[..*at].contains(':')) {
            Some(at) => {
                let zone = TimeZone::fixed(offset(&text[at..]).ok_or(EXPECTED)?);
                Ok((text[..at].trim_end_matches("UTC").trim_end_matches("GMT"), Some(zone)))
            }
            None => Ok((text, None)),
        }
    }
}

fn unknown_zone(name: &str) -> String {
    format!("this machine does not know the time zone {name}; use an offset such as +02:00")
}

/// Parses `@SECONDS[.FRACTION]`, as `date` does.
fn unix_time(text: &str) -> Option<Timestamp> {
    Timestamp::from_duration(format!("{}s", text.strip_prefix('@')?).parse().ok()?).ok()
}

/// Parses `+2`, `+02`, `+0200` or `+02:00`.
fn offset(text: &str) -> Option<Offset> {
    let digits = Some(&text[1..]).filter(|digits| digits.is_ascii())?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at(2),
        None => (digits, "0"),
    };
    let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?);
    let seconds = (i32::from(hours) * 60 + i32::from(minutes)) * 60;
    Offset::from_seconds(if text.starts_with('-') { -seconds } else { seconds }).ok()
}

/// Parses a day, a time of day, or both, from text in lower case. A day alone means its beginning.
fn date_time(text: &str, today: Date) -> Option<DateTime> {
    let text = text.trim();
    let (date, rest) = if let Some(rest) = text.strip_prefix("yesterday") {
        (today.yesterday().ok()?, rest)
    } else if let Some(rest) = text.strip_prefix("today") {
        (today, rest)
    } else if text.contains('-') {
        let (date, rest) = text.split_once(['t', ' ']).unwrap_or((text, ""));
        // These formats also take fields without their leading zeros.
        let unpadded = ["%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%d %H:%M", "%Y-%m-%d"];
        let written = format!("{date} {}", rest.replace(',', "."));
        if let Some(local) = unpadded.iter().find_map(|format| DateTime::strptime(format, written.trim_end()).ok()) {
            return Some(local);
        }
        (date.parse().ok()?, rest)
    } else {
        return Some(today.to_datetime(time_of_day(text)?));
    };
    Some(date.to_datetime(if rest.is_empty() { Time::midnight() } else { time_of_day(rest.trim())? }))
}

/// Parses `H:MM[:SS[.fraction]]`, or the same or a bare hour followed by `am` or `pm`.
fn time_of_day(text: &str) -> Option<Time> {
    let half = [("am", 0), ("pm", 12)].iter().find_map(|(name, base)| Some((text.strip_suffix(name)?.trim(), *base)));
    let (hour, rest) = match half {
        Some((clock, base)) => {
            let (hour, rest) = clock.split_once(':').unwrap_or((clock, "00"));
            (hour.parse::<u8>().ok().filter(|hour| (1..=12).contains(hour))? % 12 + base, rest)
        }
        None => text.split_once(':').and_then(|(hour, rest)| Some((hour.parse::<u8>().ok()?, rest)))?,
    };
    // The library would accept and ignore an offset or a zone here.
    let is_plain = rest.bytes().all(|b| b.is_ascii_digit() || b":.,".contains(&b));
    format!("{hour:02}:{rest}").parse().ok().filter(|_| is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A clock in central Europe, at 15:00 on a winter day.
    fn clock() -> Clock {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        Clock { now: "2026-11-21T14:00:00Z".parse().unwrap(), zone, is_local: true }
    }

    #[test]
    fn times_are_parsed_as_people_write_them() {
        for (written, utc, assumed) in [
            ("14:01", "11-21T13:01:00.000", true),
            ("9:05:30.5", "11-21T08:05:30.500", true),
            ("2:01 PM", "11-21T13:01:00.000", true),
            ("12am", "11-20T23:00:00.000", true),
            ("yesterday 23:59", "11-20T22:59:00.000", true),
            ("2026-07-01 14:01", "07-01T12:01:00.000", true),
            ("2026-7-1 4:1", "07-01T02:01:00.000", true),
            ("2026-07-01", "06-30T22:00:00.000", true),
            ("2026-11-21 02:38:55,999", "11-21T01:38:55.999", true),
            ("2026-11-21T02:38:55.999Z", "11-21T02:38:55.999", false),
            ("2026-11-21 02:38:55.999 -03:30", "11-21T06:08:55.999", false),
            ("Sat Nov 21 02:38:55 UTC 2026", "11-21T02:38:55.000", false),
            ("13:01 UTC", "11-21T13:01:00.000", false),
            ("14:01 CET", "11-21T13:01:00.000", false),
            ("14:01+0200", "11-21T12:01:00.000", false),
            ("14:01 UTC+2", "11-21T12:01:00.000", false),
            // It is already the next day there.
            ("00:30+11", "11-21T13:30:00.000", false),
            ("5m ago", "11-21T13:55:00.000", false),
            ("1h30m", "11-21T12:30:00.000", false),
            ("2 days ago", "11-19T14:00:00.000", false),
            ("@1795228720", "11-21T02:38:40.000", false),
            ("@1795228720.123456", "11-21T02:38:40.123", false),
            // zkCli, and `date` in several locales.
            ("Sat Nov 21 14:01:00 CET 2026", "11-21T13:01:00.000", false),
            ("Wed Jul  1 14:01:00 CEST 2026", "07-01T12:01:00.000", false),
            ("Sun Oct 25 02:30:00 CEST 2026", "10-25T00:30:00.000", false),
            ("Sat Nov 21 14:01:00 GMT+03:00 2026", "11-21T11:01:00.000", false),
            ("Sat Nov 21 14:01:00 +0545 2026", "11-21T08:16:00.000", false),
            ("Sat Nov 21 02:01:00 PM JST 2026", "11-21T05:01:00.000", false),
            ("Sat 21 Nov 2026 08:01:00 AM EST", "11-21T13:01:00.000", false),
            ("Sat, 21 Nov 2026 08:01:00 -0500", "11-21T13:01:00.000", false),
            // journalctl.
            ("Nov 21 14:01:00", "11-21T13:01:00.000", true),
            ("Nov 01 14:01:00.250000", "11-01T13:01:00.250", true),
            ("Sat 2026-11-21 14:01:00 EET", "11-21T12:01:00.000", false),
        ] {
            let Ok((Point::Time(time), Some(meaning))) = clock().parse(written) else { panic!("{written}") };
            assert_eq!(text::time(time), format!("2026-{utc}Z"), "{written}");
            assert_eq!(meaning.contains("assuming this machine's time zone, CET"), assumed, "{meaning}");
            assert_eq!(clock().parse(&clock().format(time)).unwrap().0, Point::Time(time));
        }
        assert_eq!(clock().parse("Dec 31 23:00:00").unwrap().0, clock().parse("2025-12-31 23:00").unwrap().0);
    }

    #[test]
    fn the_local_zone_settles_an_ambiguous_abbreviation() {
        for (zone, utc) in [("CST6CDT,M3.2.0,M11.1.0", "12:00 UTC"), ("CST-8", "yesterday 22:00 UTC")] {
            let clock = Clock { zone: TimeZone::posix(zone).unwrap(), ..clock() };
            assert_eq!(clock.parse("Sat Nov 21 06:00:00 CST 2026").unwrap().0, clock.parse(utc).unwrap().0);
        }
    }

    #[test]
    fn a_number_that_looks_like_a_time_is_refused_or_explained() {
        for written in ["0x1401", "0", "52", "1.5", "1.60", "24.01", "1.520", "1460", "12345", "4294967348"] {
            assert_eq!(clock().parse(written), Ok((Point::Zxid(zxid(written).unwrap()), None)));
        }
        let meaning = "zxid 0x100000034; for the time, write 1:52".to_owned();
        assert_eq!(clock().parse("1.52"), Ok((Point::Zxid(zxid("0x100000034").unwrap()), Some(meaning))));
        for (written, time) in [
            ("14.01", "14:01"),
            ("01.02", "01:02"),
            ("930", "9:30"),
            ("1401", "14:01"),
            ("140130", "14:01:30"),
            ("20261121", "2026-11-21T00:00:00"),
            ("202611211401", "2026-11-21T14:01:00"),
            ("1795228720", "@1795228720"),
            ("1795228720123", "@1795228720.123"),
            ("1795228720.123456", "@1795228720.123456"),
        ] {
            let (error, zxid) = (clock().parse(written).unwrap_err(), zxid(written).unwrap());
            assert!(error.contains(&format!("write {time} for the time, or {zxid} for")), "{written}: {error}");
            assert!(matches!(clock().parse(time), Ok((Point::Time(_), _))), "{time}");
        }
    }

    #[test]
    fn unclear_times_are_refused() {
        for (written, why) in [
            ("15:01", "in the future"),
            ("2026-10-25 02:30", "+02 or +01"),
            ("2026-03-29 02:30", "+01 or +02"),
            ("14:01 Moon/Base", "does not know the time zone"),
            ("14:01 PST", "-08:00 or +08:00"),
            ("Sat Nov 21 14:01:00 XYZT 2026", "does not know the time zone"),
            ("Fri Nov 21 14:01:00 CET 2026", "is not a Fri"),
            ("Nov 31 14:01:00", "expected"),
            ("Nov", "expected"),
            ("@", "expected"),
            ("14:01[UTC]", "expected"),
            ("14:01+é1", "expected"),
            ("25:00", "expected"),
            ("2026-02-30", "expected"),
            ("99999999999d ago", "expected"),
            ("١٤:٠١", "expected"),
            ("2026-11-21T1", "expected"),
            ("1mo ago", "expected"),
            ("", "expected"),
        ] {
            let error = clock().parse(written).unwrap_err();
            assert!(error.contains(why), "{written}: {error}");
        }
    }
}
