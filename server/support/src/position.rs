//! The text of a zxid, and of a position in the change stream: a zxid and, if it is known, the checksum that identifies
//! its history.

use quorate_core::ids::{Position, Zxid};

/// Formats a position, as in `0x100000004:5e1f09c2`.
#[must_use]
pub fn format(Position { zxid, origin }: Position) -> String {
    origin.map_or_else(|| zxid.to_string(), |origin| format!("{zxid}:{origin:08x}"))
}

/// Parses a position or a plain zxid. `zxid` parses the part before the colon.
pub fn parse(text: &str, zxid: impl FnOnce(&str) -> Option<Zxid>) -> Option<Position> {
    let Some((number, origin)) = text.split_once(':') else {
        return Some(Position { zxid: zxid(text)?, origin: None });
    };
    let origin = Some(origin).filter(|origin| origin.len() == 8 && origin.bytes().all(|b| b.is_ascii_hexdigit()))?;
    Some(Position { zxid: zxid(number)?, origin: u32::from_str_radix(origin, 16).ok() })
}

/// Parses a zxid or a session id that is written in hexadecimal or in decimal.
#[must_use]
pub fn number(text: &str) -> Option<i64> {
    match text.strip_prefix("0x") {
        // The session ids of servers with an id of 128 or more are negative.
        Some(digits) => u64::from_str_radix(digits, 16).ok().map(|n| n as i64),
        None => text.parse().ok(),
    }
}

/// Parses a zxid written in hexadecimal, in decimal, or as `EPOCH.COUNTER`.
pub fn zxid(text: &str) -> Result<Zxid, String> {
    let dotted = || {
        let (epoch, counter) = text.split_once('.')?;
        Some(Zxid::new(epoch.parse::<i32>().ok()?.into(), counter.parse().ok()?))
    };
    let zxid = number(text).map(Zxid).or_else(dotted).filter(|zxid| zxid.0 >= 0);
    zxid.ok_or_else(|| "a zxid such as 0x100000003, or 1.3 (epoch and counter)".to_owned())
}
