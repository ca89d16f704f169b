//! The text of a position in the change stream: a zxid and, if it is known, the checksum that identifies its history.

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
