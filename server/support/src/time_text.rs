//! Formats times in UTC.

use std::time::{SystemTime, UNIX_EPOCH};

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};
use quorate_core::ids::Millis;

/// 1970-01-01 00:00.
pub(crate) const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);
/// The calendar repeats after 400 years, which is this many ms.
const CYCLE_MS: Millis = 146_097 * 86_400_000;

/// A UTC time split into calendar fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Utc {
    /// A damaged file can hold any year, and the library's years end at 9999.
    year: i64,
    /// The same day and time in the 400 years from 1970.
    in_cycle: DateTime,
}

impl Utc {
    /// Converts ms since the Unix epoch to calendar fields.
    #[must_use]
    pub fn from_ms(ms: Millis) -> Self {
        let in_cycle = EPOCH + SignedDuration::from_millis(ms.rem_euclid(CYCLE_MS));
        Self { year: i64::from(in_cycle.year()) + 400 * ms.div_euclid(CYCLE_MS), in_cycle }
    }
    /// Formats the time as in ZooKeeper's log: `2026-01-01 12:00:00,000`.
    #[must_use]
    pub(crate) fn log_text(&self) -> String {
        format!("{:04}-{}", self.year, self.in_cycle.strftime("%m-%d %H:%M:%S,%3f"))
    }
    /// Formats the time as ISO 8601: `2026-01-01T12:00:00.000Z`.
    #[must_use]
    pub fn iso_text(&self) -> String {
        format!("{:04}-{}", self.year, self.in_cycle.strftime("%m-%dT%H:%M:%S.%3fZ"))
    }
    /// Formats the time like Java's `Date.toString`: `Sat Nov 21 02:38:55 UTC 2026`.
    #[must_use]
    pub fn java_text(&self) -> String {
        format!("{} UTC {}", self.in_cycle.strftime("%a %b %d %H:%M:%S"), self.year)
    }
}

/// Returns the current time in ms since the Unix epoch.
#[must_use]
pub fn now_ms() -> Millis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Millis::try_from(since.as_millis()).unwrap_or(Millis::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates() {
        let at = |ms| Utc::from_ms(ms);
        assert_eq!(at(0).java_text(), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(at(1_795_228_735_999).java_text(), "Sat Nov 21 02:38:55 UTC 2026");
        assert_eq!(at(1_795_228_735_999).log_text(), "2026-11-21 02:38:55,999");
        assert_eq!(at(951_782_400_000).iso_text(), "2000-02-29T00:00:00.000Z");
        assert_eq!(at(-1).iso_text(), "1969-12-31T23:59:59.999Z");
        assert_eq!(at(4_107_542_400_000).iso_text(), "2100-03-01T00:00:00.000Z");
        assert_eq!(at(Millis::MAX).java_text(), "Sun Aug 17 07:12:55 UTC 292278994");
        assert_eq!(at(Millis::MIN).iso_text(), "-292275055-05-16T16:47:04.192Z");
    }
}
