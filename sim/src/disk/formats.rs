//! Reads a server's files (docs/protocol/storage.md). The decoders in `core` are themselves under test.

use quorate_core::ids::{Epoch, Millis, Position, Zxid};
use quorate_core::wire::adler::Adler;

/// The length in bytes of a log file's header.
pub(crate) const LOG_HEADER: usize = 16;
/// The first bytes of a log file: the magic number and the version. The rest of the header is zeros.
pub(crate) const LOG_START: &[u8] = b"ZKLG\0\0\0\x02";
/// The length in bytes of a transaction's header.
const TXN_HEADER: usize = 32;
/// The distance in bytes between the two slots of the watermark.
pub(crate) const SLOT_STRIDE: usize = 512;

/// The unread rest of a sequence of big-endian fields.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    /// Returns the body of a file in `quorate`, which lies between its magic number and its CRC-32.
    pub(crate) fn of_file(bytes: &'a [u8], magic: &[u8; 4]) -> Option<Self> {
        let (checked, crc) = bytes.split_last_chunk()?;
        checked.strip_prefix(magic).filter(|_| crc32fast::hash(checked) == u32::from_be_bytes(*crc)).map(Self)
    }

    pub(crate) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    pub(crate) fn flag(&mut self) -> Option<bool> {
        Some(self.take(1)? != [0])
    }

    pub(crate) fn int(&mut self) -> Option<i32> {
        Some(i32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    pub(crate) fn long(&mut self) -> Option<i64> {
        Some(i64::from_be_bytes(self.take(8)?.try_into().ok()?))
    }

    pub(crate) fn zxid(&mut self) -> Option<Zxid> {
        self.long().map(Zxid)
    }

    pub(crate) fn position(&mut self) -> Option<Position> {
        let (zxid, is_known, origin) = (self.zxid()?, self.flag()?, self.int()?);
        Some(Position { zxid, origin: is_known.then_some(origin as u32) })
    }

    pub(crate) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.int()?).map(|_| item(self)).collect()
    }
}

fn zxid_in(name: &str, prefix: &str) -> Option<Zxid> {
    i64::from_str_radix(name.strip_prefix(prefix)?.split('.').next()?, 16).ok().map(Zxid)
}

pub(crate) fn log_zxid(name: &str) -> Option<Zxid> {
    zxid_in(name, "log.")
}

pub(crate) fn incoming_log_zxid(name: &str) -> Option<Zxid> {
    zxid_in(name.strip_suffix(".tmp")?, "incoming-log.")
}

pub(crate) fn snapshot_zxid(name: &str) -> Option<Zxid> {
    zxid_in(name, "snapshot.")
}

/// A log record with the right checksum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a> {
    pub(crate) zxid: Zxid,
    pub(crate) time: Millis,
    pub(crate) sum: u32,
    /// The offset after the record.
    pub(crate) end: usize,
    pub(crate) payload: &'a [u8],
}

pub(crate) fn record_at(bytes: &[u8], at: usize) -> Option<Record<'_>> {
    let mut fields = Fields(bytes.get(at..)?);
    let sum = u32::try_from(fields.long()?).ok()?;
    let length = usize::try_from(fields.int()?).ok().filter(|length| *length >= TXN_HEADER)?;
    let payload = fields.take(length).filter(|payload| fields.take(1) == Some(b"B") && Adler::of(payload) == sum)?;
    // The session id and the cxid come first.
    let mut header = Fields(&payload[12..]);
    Some(Record { zxid: header.zxid()?, time: header.long()?, sum, end: bytes.len() - fields.0.len(), payload })
}

/// Returns whether the checksum of a record fits its payload up to some non-zero byte, whatever its length says.
pub(crate) fn has_whole_payload(record: &[u8]) -> bool {
    let mut fields = Fields(record);
    let (Some(stored), Some(_)) = (fields.long(), fields.int()) else { return false };
    let mut sum = Adler::new();
    fields.0.iter().enumerate().any(|(length, byte)| {
        let fits = *byte != 0 && length >= TXN_HEADER && i64::from(sum.sum()) == stored;
        sum.write(&[*byte]);
        fits
    })
}

/// Returns the records from the offset `at` up to the first that is not valid.
pub(crate) fn records(bytes: &[u8], at: usize) -> impl Iterator<Item = Record<'_>> {
    std::iter::successors(record_at(bytes, at), |record| record_at(bytes, record.end))
}

/// Returns whether a snapshot ends with a checksum of everything before it.
pub(crate) fn is_snapshot(bytes: &[u8]) -> bool {
    let sealed = bytes.strip_suffix(b"\0\0\0\x01/").and_then(<[u8]>::split_last_chunk);
    bytes.starts_with(b"ZKSN")
        && sealed.is_some_and(|(rest, sum)| u64::from(Adler::of(rest)) == u64::from_be_bytes(*sum))
}

/// Returns the last zxid that a snapshot says it contains. ZooKeeper before 3.9 does not say.
pub(crate) fn snapshot_end(bytes: &[u8]) -> Option<Zxid> {
    // The zxid lies between two seals of 13 bytes.
    let (before, last) = bytes.split_at_checked(bytes.len().checked_sub(8 + 13)?)?;
    Fields(last).zxid().filter(|_| before.ends_with(b"\0\0\0\x01/"))
}

pub(crate) fn epoch(bytes: &[u8]) -> Option<Epoch> {
    let number: i32 = std::str::from_utf8(bytes).ok()?.lines().next()?.trim().parse().ok()?;
    (number >= 0).then_some(number.into())
}

/// The trust levels of the state record, in the order of their codes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum Trust {
    #[default]
    Unknown,
    Trusted,
    Doubtful,
    Damaged,
}

/// An installation of a snapshot, with the newest log and the newest snapshot that it replaces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Install {
    pub(crate) zxid: Zxid,
    pub(crate) logs_to: Zxid,
    pub(crate) snapshots_to: Zxid,
}

/// The file `quorate/state`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct State {
    pub(crate) accepted: Epoch,
    pub(crate) current: Epoch,
    pub(crate) trust: Trust,
    /// Whether the log is complete without a snapshot.
    pub(crate) is_fresh: bool,
    pub(crate) install: Option<Install>,
    /// A zxid in each of the three newest epochs, up to which the log was durable. Unused places are zero.
    pub(crate) epoch_ends: [Zxid; 3],
    /// The zxid before which the log may be gone.
    pub(crate) log_start: Zxid,
    /// The end of the reservation of session ids.
    pub(crate) ids: Millis,
}

impl State {
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let mut f = Fields::of_file(bytes, b"QRST")?;
        let (_version, accepted, current) = (f.int()?, f.long()?, f.long()?);
        let trust = *[Trust::Unknown, Trust::Trusted, Trust::Doubtful, Trust::Damaged].get(f.int()? as usize)?;
        let (is_fresh, is_installing) = (f.flag()?, f.flag()?);
        let zxids @ [zxid, logs_to, snapshots_to] = [f.zxid()?, f.zxid()?, f.zxid()?];
        let install = is_installing.then_some(Install { zxid, logs_to, snapshots_to });
        let epoch_ends = if is_installing { [Zxid::ZERO; 3] } else { zxids };
        Some(Self { accepted, current, trust, is_fresh, install, epoch_ends, log_start: f.zxid()?, ids: f.long()? })
    }
}

/// The end of a record in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Place {
    /// The zxid in the name of the file.
    pub(crate) file: Zxid,
    pub(crate) zxid: Zxid,
    pub(crate) offset: usize,
    pub(crate) sum: u32,
}

/// One slot of the file `quorate/watermark`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Mark {
    pub(crate) slot: usize,
    pub(crate) sequence: i64,
    pub(crate) place: Place,
    pub(crate) committed: Zxid,
}

impl Mark {
    pub(crate) fn read(slot: usize, bytes: &[u8]) -> Option<Self> {
        let mut f = Fields::of_file(bytes.get(..60)?, b"QRWM")?;
        let sequence = f.long()?;
        let place = Place { file: f.zxid()?, zxid: f.zxid()?, offset: f.long()? as usize, sum: f.long()? as u32 };
        Some(Self { slot, sequence, place, committed: f.zxid()? })
    }

    pub(crate) fn newest(file: &[u8]) -> Option<Self> {
        let slots = [0, 1].into_iter().filter_map(|slot| Self::read(slot, file.get(slot * SLOT_STRIDE..)?));
        slots.max_by_key(|mark| mark.sequence)
    }
}
