//! The messages on election connections and the packets of authentication (docs/protocol/quorum.md 2, 13). They are
//! coded here, because the codec in `core` is itself under test.

use super::pre_vote::Suspect;
use quorate_core::election::links::Announcement;
use quorate_core::ids::{Sid, Zxid};
use quorate_core::message::{Vote, VoterState};

const ONE_ADDRESS: i64 = -65536;
const MANY_ADDRESSES: i64 = -65535;
const ADDRESS_MAX: usize = 2048;
const FRAME_MAX: usize = 524_288;
const TOKEN_MAX: usize = 64 << 10;
const PRE_VOTE: [u8; 4] = *b"QRPV";
const STATES: [VoterState; 4] =
    [VoterState::Looking, VoterState::Following, VoterState::Leading, VoterState::Observing];
pub(super) const AUTH_MAGIC: [u8; 8] = crate::check::ballot::AUTH_MAGIC.to_be_bytes();

/// Why no message could be taken from the start of some bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unread {
    Incomplete,
    Malformed,
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> Result<&'a [u8], Unread> {
    bytes.split_off(..length).ok_or(Unread::Incomplete)
}

fn int(bytes: &mut &[u8]) -> Result<i32, Unread> {
    take(bytes, 4)?.try_into().map(i32::from_be_bytes).map_err(|_| Unread::Incomplete)
}

fn long(bytes: &mut &[u8]) -> Result<i64, Unread> {
    take(bytes, 8)?.try_into().map(i64::from_be_bytes).map_err(|_| Unread::Incomplete)
}

/// Takes a length of at least 1 and at most `max`, and that many bytes.
fn sized<'a>(bytes: &mut &'a [u8], max: usize) -> Result<&'a [u8], Unread> {
    let length = usize::try_from(int(bytes)?).ok().filter(|length| (1..=max).contains(length));
    take(bytes, length.ok_or(Unread::Malformed)?)
}

fn put_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend((bytes.len() as u32).to_be_bytes());
    out.extend(bytes);
}

/// Takes a handshake. Returns the sender's id and its addresses, which the oldest format lacks.
pub(super) fn take_handshake<'a>(bytes: &mut &'a [u8]) -> Result<(Sid, Option<&'a str>), Unread> {
    match long(bytes)? {
        sid @ 0.. => Ok((Sid(sid), None)),
        ONE_ADDRESS | MANY_ADDRESSES => {
            let sid = Sid(long(bytes)?);
            Ok((sid, Some(std::str::from_utf8(sized(bytes, ADDRESS_MAX)?).map_err(|_| Unread::Malformed)?)))
        }
        _ => Err(Unread::Malformed),
    }
}

pub(super) fn handshake(sid: Sid, addresses: &str) -> Vec<u8> {
    let version = if addresses.contains('|') { MANY_ADDRESSES } else { ONE_ADDRESS };
    let mut out = [version.to_be_bytes(), sid.0.to_be_bytes()].concat();
    put_sized(&mut out, addresses.as_bytes());
    out
}

/// Takes a frame and returns its payload.
pub(super) fn take_frame<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Unread> {
    // A frame of more than 40 bytes must have room for its version.
    let is_cut = |payload: &[u8]| (41..44).contains(&payload.len()) && matches!(payload, [0, 0, 0, 0..=3, ..]);
    sized(bytes, FRAME_MAX).and_then(|payload| if is_cut(payload) { Err(Unread::Malformed) } else { Ok(payload) })
}

/// Returns the notification in a frame's payload and its configuration text, or `None` if the frame must be skipped.
pub(super) fn read_notification(payload: &[u8]) -> Option<(Announcement, Option<&[u8]>)> {
    let rest = &mut &*payload;
    let state = *STATES.get(usize::try_from(int(rest).ok()?).ok()?)?;
    let (leader, zxid, round) = (Sid(long(rest).ok()?), Zxid(long(rest).ok()?), long(rest).ok()?);
    let epoch = if payload.len() < 40 { zxid.epoch() } else { long(rest).ok()? };
    let has_text = payload.len() > 40 && int(rest).ok()? > 1;
    let length = if has_text { int(rest).ok()? } else { -1 };
    let text = if length == -1 { None } else { Some(take(rest, usize::try_from(length).ok()?).ok()?) };
    Some((Announcement { state, vote: Vote { leader, zxid, epoch }, round }, text))
}

/// Returns the frame of a notification. `introduction` is the line that precedes the configuration text.
pub(super) fn notification(own: &Announcement, introduction: &str, text: &[u8]) -> Vec<u8> {
    let length = (introduction.len() + text.len()) as u32;
    let mut out = Vec::with_capacity(48 + length as usize);
    out.extend([44 + length, own.state as u32].into_iter().flat_map(u32::to_be_bytes));
    out.extend([own.vote.leader.0, own.vote.zxid.0, own.round, own.vote.epoch].into_iter().flat_map(i64::to_be_bytes));
    out.extend([2, length].into_iter().flat_map(u32::to_be_bytes));
    out.extend(introduction.as_bytes());
    out.extend(text);
    out
}

/// Returns what the pre-vote in a frame's payload names, if it is one.
pub(super) fn read_pre_vote(payload: &[u8]) -> Option<Suspect> {
    let rest = &mut payload.strip_prefix(&PRE_VOTE)?;
    Some((Sid(long(rest).ok()?), long(rest).ok()?))
}

pub(super) fn pre_vote((leader, epoch): Suspect) -> Vec<u8> {
    let mut out = Vec::new();
    put_sized(&mut out, &[&PRE_VOTE[..], &leader.0.to_be_bytes(), &epoch.to_be_bytes(), &[0; 8]].concat());
    out
}

/// Splits a configuration text into the candidate that its first line introduces, its address, and the rest.
pub(super) fn read_introduction(text: &[u8]) -> Option<(Sid, &str, &[u8])> {
    let rest = text.strip_prefix(b"#candidate.")?;
    let end = rest.iter().take(4096).position(|byte| *byte == b'\n')?;
    let (sid, address) = std::str::from_utf8(&rest[..end]).ok()?.split_once('=')?;
    address.bytes().all(|byte| byte.is_ascii_graphic()).then_some((Sid(sid.parse().ok()?), address, &rest[end + 1..]))
}

/// The status in an authentication packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Status {
    InProgress = 0,
    Success = 1,
    Error = -1,
}

/// Returns whether `bytes` could be the start of an authentication packet.
pub(super) fn may_be_auth_packet(bytes: &[u8]) -> bool {
    bytes.iter().zip(AUTH_MAGIC).all(|(byte, magic)| *byte == magic)
}

/// Takes an authentication packet and returns its status and token.
pub(super) fn take_auth_packet<'a>(bytes: &mut &'a [u8]) -> Result<(Status, &'a [u8]), Unread> {
    if !may_be_auth_packet(bytes) {
        return Err(Unread::Malformed);
    }
    take(bytes, AUTH_MAGIC.len())?;
    let (code, length) = (int(bytes)?, usize::try_from(int(bytes)?).unwrap_or(0));
    let status = [Status::InProgress, Status::Success, Status::Error].into_iter().find(|s| *s as i32 == code);
    Ok((status.filter(|_| length <= TOKEN_MAX).ok_or(Unread::Malformed)?, take(bytes, length)?))
}

pub(super) fn auth_packet(status: Status, token: &[u8]) -> Vec<u8> {
    let mut out = [&AUTH_MAGIC[..], &(status as i32).to_be_bytes()].concat();
    put_sized(&mut out, token);
    out
}

/// Describes the first message in `bytes` for a report.
pub(super) fn describe(bytes: &[u8]) -> String {
    if let Ok((status, token)) = take_auth_packet(&mut &*bytes) {
        format!("an authentication packet ({status:?}, a token of {} bytes)", token.len())
    } else if let Ok((sid, Some(addresses))) = take_handshake(&mut &*bytes) {
        format!("the handshake of server {sid} at {addresses}")
    } else if let Some((n, text)) = take_frame(&mut &*bytes).ok().and_then(read_notification) {
        format!("{} with {} bytes of configuration", describe_vote(&n), text.map_or(0, <[u8]>::len))
    } else if let Some((leader, epoch)) = take_frame(&mut &*bytes).ok().and_then(read_pre_vote) {
        format!("a pre-vote on server {leader} in epoch {epoch}")
    } else {
        format!("{} bytes", bytes.len())
    }
}

pub(super) fn describe_vote(n: &Announcement) -> String {
    let Vote { leader, zxid, epoch } = n.vote;
    format!("{:?} in round {} for server {leader} (epoch {epoch}, zxid {zxid})", n.state, n.round)
}
