//! The file format of a recording: a header, then frames of complete steps, each with its length and CRC-32. If the
//! file has an image, it is the first frame after the header. It holds the server's state and its counters of links and
//! disk operations, serialised with `postcard`.
//!
//! The header frame holds the writer's version and build id, followed by the [`Header`] as JSON, so that any build can
//! read it after the configuration has gained or lost fields.
//!
//! A step is a call to the state machine (tag, time, payload) followed by its result: 0 for no actions, or 1 and four
//! bytes of the digest of all actions so far. The result is missing if the process died during the step.
//!
//! Format 5 adds the admin commands `Sync`, `DesiredSize` and `Leave` to format 4. Version 0.2.0 wrote them under the
//! number 4, so they are read in any format. Format 6 adds `MemoryLimit` and `AdminMemory`. Format 7 has all settings
//! in the header's `config`, and adds `PrepareRollback` and `SocketMemory`.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use quorate_core::config::PeerConfig;
use quorate_core::error::DiskError;
use quorate_core::event::{AdminCommand, DiskReply, Input, LinkEvent, Port};
use quorate_core::ids::{DiskOpId, LinkId, Now, Sid};
use serde::{Deserialize, Serialize};

use crate::codec::{Reader, put_bytes, put_number, put_signed};
use crate::old_headers::{self, overlay};

/// The first bytes of a recording that this build writes. The last byte is the format version.
pub const MAGIC: &[u8; 16] = b"QUORATE-RECORD\n\x07";
/// The format version that this build writes.
pub const FORMAT: u8 = MAGIC[FAMILY.len()];
/// The oldest format version. This build reads it and all later ones.
pub(crate) const OLDEST_FORMAT: u8 = 2;
/// The first bytes of a recording in any format. In every format, the first frame starts with the version and build id
/// of the writer.
pub(crate) const FAMILY: &[u8; 15] = b"QUORATE-RECORD\n";
/// The size of a frame's header in bytes. It holds the length and the CRC-32, both little endian.
pub const FRAME_HEAD: usize = 8;
/// The end marker, which takes the place of a frame header. Any bytes after it are left over from older frames.
pub const END: [u8; FRAME_HEAD] = [0; FRAME_HEAD];

/// The point in a server's life at which a recording file starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum StartPoint {
    /// The file starts with the process, so it can be replayed.
    Start,
    /// The file starts mid-run with an image, so the build that recorded it can replay it.
    Image,
    /// The file starts mid-run without an image, so it can be inspected but not replayed on its own.
    Middle,
}

/// The header of a recording file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Header {
    /// The version of the binary that wrote the recording.
    pub version: String,
    /// The build id: a hash of the binary that wrote the recording.
    pub build: u64,
    /// The point in the server's life at which this file starts.
    pub begins: StartPoint,
    /// The number of steps before the first one in this file.
    pub steps_before: u64,
    /// The digest of all actions before the first step in this file.
    pub digest: u64,
    /// The time before the first step in this file.
    pub now: Now,
    /// The configuration with which the `Peer` was created.
    pub config: PeerConfig,
}

impl Header {
    /// Returns whether both headers belong to the same recording.
    #[must_use]
    pub(crate) fn is_of(&self, other: &Self) -> bool {
        (self.build, self.config.sid, self.config.seed) == (other.build, other.config.sid, other.config.seed)
    }

    /// Encodes the start of a file: the magic bytes and the header frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Serialising these types cannot fail.
        let mut body = postcard::to_vec(&(&self.version, self.build)).unwrap_or_default();
        body.extend(serde_json::to_vec(self).unwrap_or_default());
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&frame_head(&body));
        out.extend_from_slice(&body);
        out
    }

    /// Decodes the body of a header frame of any format. A setting that its writer did not know has the default value.
    pub(super) fn decode(format: u8, body: &[u8]) -> Option<Self> {
        let mut recorded = if format < 4 {
            old_headers::from_postcard(format, body)?
        } else {
            serde_json::from_slice(postcard::take_from_bytes::<(&str, u64)>(body).ok()?.1).ok()?
        };
        if format < 7 {
            recorded = old_headers::with_one_config(recorded);
        }
        let mut json = serde_json::json!({ "config": PeerConfig::default() });
        overlay(&mut json, recorded);
        Self::deserialize(json).ok()
    }
}

/// Describes the binary that wrote a header of any format, as in `quorate VERSION, build ID`.
#[must_use]
pub(crate) fn describe_writer(header: &[u8]) -> Option<String> {
    let (version, rest) = postcard::take_from_bytes::<String>(header).ok()?;
    let (build, _) = postcard::take_from_bytes::<u64>(rest).ok()?;
    let plausible = !version.is_empty() && version.len() < 40 && version.chars().all(|c| c.is_ascii_graphic());
    plausible.then(|| format!("quorate {version}, build {build:016x}"))
}

/// Returns the frame header for this body: its length and CRC-32.
#[must_use]
pub(crate) fn frame_head(body: &[u8]) -> [u8; FRAME_HEAD] {
    let mut head = [0; FRAME_HEAD];
    head[..4].copy_from_slice(&u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes());
    head[4..].copy_from_slice(&crc32fast::hash(body).to_le_bytes());
    head
}

/// One call from the driver to the state machine.
#[derive(Clone, Debug)]
pub enum Call<'a> {
    /// A call to `Peer::start`.
    Start,
    /// A call to `Peer::flush`.
    Flush,
    /// A call to `Peer::gather` with this input.
    Input(Input<'a>),
}

/// The time of the previous step. Times are encoded as differences from it.
pub(crate) type PreviousTime = Now;

/// Appends the time of a step, as a difference from the previous step.
fn put_now(out: &mut Vec<u8>, now: Now, last: &mut PreviousTime) {
    put_signed(out, now.mono_ms - last.mono_ms);
    put_signed(out, (now.wall_ms - now.mono_ms) - (last.wall_ms - last.mono_ms));
    *last = now;
}

/// Appends the encoding of a call, and updates `last` to its time.
pub(crate) fn put_call(out: &mut Vec<u8>, now: Now, call: &Call<'_>, last: &mut PreviousTime) {
    out.push(match call {
        Call::Start => 1,
        Call::Flush => 2,
        Call::Input(Input::Tick) => 3,
        Call::Input(Input::Link { event, .. }) => match event {
            LinkEvent::Opened { .. } => 4,
            LinkEvent::Bytes(_) => 5,
            LinkEvent::Closed => 6,
            LinkEvent::Refused => 15,
            LinkEvent::Remembered => 16,
            LinkEvent::Drained(_) => 7,
            LinkEvent::Proved { .. } => 13,
        },
        Call::Input(Input::Disk { result, .. }) => match result {
            Ok(DiskReply::Done) => 8,
            Ok(DiskReply::Data(_)) => 9,
            Ok(DiskReply::Files(_)) => 10,
            Err(_) => 11,
        },
        Call::Input(Input::Admin(_)) => 12,
        Call::Input(Input::Login { .. }) => 14,
    });
    put_now(out, now, last);
    match call {
        Call::Start | Call::Flush | Call::Input(Input::Tick) => {}
        Call::Input(Input::Link { link, event }) => {
            out.extend_from_slice(&link.0.to_le_bytes());
            match event {
                LinkEvent::Opened { port, remote } => {
                    out.push(port_number(*port));
                    put_address(out, *remote);
                }
                LinkEvent::Bytes(bytes) => put_bytes(out, bytes),
                LinkEvent::Proved { scheme, id } => {
                    put_bytes(out, scheme.as_bytes());
                    put_bytes(out, id.as_bytes());
                }
                LinkEvent::Closed | LinkEvent::Refused | LinkEvent::Remembered => {}
                LinkEvent::Drained(n) => put_number(out, *n as u64),
            }
        }
        Call::Input(Input::Disk { ticket, result }) => {
            put_number(out, ticket.0);
            match result {
                Ok(DiskReply::Done) => {}
                Ok(DiskReply::Data(bytes)) => put_bytes(out, bytes),
                Ok(DiskReply::Files(files)) => {
                    put_number(out, files.len() as u64);
                    for (name, length) in files {
                        put_bytes(out, name.as_bytes());
                        put_number(out, *length);
                    }
                }
                Err(DiskError::NotFound) => put_number(out, 0),
                Err(DiskError::Full) => put_number(out, 1),
                Err(DiskError::Io(what)) => {
                    put_number(out, 2);
                    put_bytes(out, what.as_bytes());
                }
            }
        }
        Call::Input(Input::Admin(command)) => {
            out.push(match command {
                AdminCommand::Shutdown => 0,
                AdminCommand::Snapshot => 1,
                AdminCommand::ResetStats => 2,
                AdminCommand::ResetConnectionStats => 3,
                AdminCommand::HandOver(None) => 4,
                AdminCommand::HandOver(Some(_)) => 5,
                AdminCommand::Resolve(_) => 6,
                AdminCommand::Shed(_) => 7,
                AdminCommand::Sync => 8,
                AdminCommand::DesiredSize(_) => 20,
                AdminCommand::Leave => 21,
                AdminCommand::Scrub => 22,
                AdminCommand::MemoryLimit { .. } => 23,
                AdminCommand::AdminMemory(_) => 24,
                AdminCommand::PrepareRollback(is_planned) => 25 + u8::from(*is_planned),
                AdminCommand::SocketMemory(_) => 27,
            });
            if let AdminCommand::MemoryLimit { tree_bytes, process_bytes } = command {
                put_number(out, *tree_bytes);
                put_number(out, *process_bytes);
            }
            if let AdminCommand::AdminMemory(bytes) | AdminCommand::SocketMemory(bytes) = command {
                put_number(out, *bytes);
            }
            if let AdminCommand::DesiredSize(read) = command {
                put_bytes(out, &postcard::to_vec(read).unwrap_or_default());
            }
            if let AdminCommand::Shed(percent) = command {
                out.push(*percent);
            }
            if let AdminCommand::Resolve(resolution) = command {
                put_bytes(out, &postcard::to_vec(resolution).unwrap_or_default());
            }
            if let AdminCommand::HandOver(Some(sid)) = command {
                out.extend_from_slice(&sid.0.to_le_bytes());
            }
        }
        Call::Input(Input::Login { link, answer }) => {
            out.extend_from_slice(&link.0.to_le_bytes());
            // Serialising this type cannot fail.
            put_bytes(out, &postcard::to_vec(answer).unwrap_or_default());
        }
    }
}

/// Decodes a call and its time. Returns `None` if the bytes are truncated or invalid.
pub(crate) fn get_call<'a>(r: &mut Reader<'a>, last: &mut PreviousTime) -> Option<(Now, Call<'a>)> {
    let tag = r.byte()?;
    let mono_ms = last.mono_ms.checked_add(r.signed()?)?;
    let offset = last.wall_ms.checked_sub(last.mono_ms)?.checked_add(r.signed()?)?;
    let now = Now { mono_ms, wall_ms: mono_ms.checked_add(offset)? };
    *last = now;
    let input = match tag {
        1 => return Some((now, Call::Start)),
        2 => return Some((now, Call::Flush)),
        3 => Input::Tick,
        4..=7 | 13 | 15 | 16 => {
            let link = LinkId(u64::from_le_bytes(r.take(8)?.try_into().ok()?));
            let event = match tag {
                4 => LinkEvent::Opened { port: port(r.byte()?)?, remote: get_address(r)? },
                5 => LinkEvent::Bytes(r.bytes()?),
                6 => LinkEvent::Closed,
                15 => LinkEvent::Refused,
                16 => LinkEvent::Remembered,
                13 => LinkEvent::Proved { scheme: r.text()?, id: r.text()? },
                _ => LinkEvent::Drained(usize::try_from(r.number()?).ok()?),
            };
            Input::Link { link, event }
        }
        8..=11 => {
            let ticket = DiskOpId(r.number()?);
            let result = match tag {
                8 => Ok(DiskReply::Done),
                9 => Ok(DiskReply::Data(Bytes::copy_from_slice(r.bytes()?))),
                10 => {
                    let n = r.number().filter(|n| *n <= r.0.len() as u64)?;
                    let file = |r: &mut Reader<'_>| Some((r.text()?.to_owned(), r.number()?));
                    Ok(DiskReply::Files((0..n).map(|_| file(r)).collect::<Option<_>>()?))
                }
                _ => Err(match r.number()? {
                    0 => DiskError::NotFound,
                    1 => DiskError::Full,
                    2 => DiskError::Io(r.text()?.to_owned()),
                    _ => return None,
                }),
            };
            Input::Disk { ticket, result }
        }
        12 => Input::Admin(match r.byte()? {
            0 => AdminCommand::Shutdown,
            1 => AdminCommand::Snapshot,
            2 => AdminCommand::ResetStats,
            3 => AdminCommand::ResetConnectionStats,
            4 => AdminCommand::HandOver(None),
            5 => AdminCommand::HandOver(Some(Sid(i64::from_le_bytes(r.take(8)?.try_into().ok()?)))),
            6 => AdminCommand::Resolve(postcard::from_bytes(r.bytes()?).ok()?),
            7 => AdminCommand::Shed(r.byte()?),
            8 => AdminCommand::Sync,
            20 => AdminCommand::DesiredSize(postcard::from_bytes(r.bytes()?).ok()?),
            21 => AdminCommand::Leave,
            22 => AdminCommand::Scrub,
            23 => AdminCommand::MemoryLimit { tree_bytes: r.number()?, process_bytes: r.number()? },
            24 => AdminCommand::AdminMemory(r.number()?),
            tag @ (25 | 26) => AdminCommand::PrepareRollback(tag == 26),
            27 => AdminCommand::SocketMemory(r.number()?),
            _ => return None,
        }),
        14 => {
            let link = LinkId(u64::from_le_bytes(r.take(8)?.try_into().ok()?));
            Input::Login { link, answer: postcard::from_bytes(r.bytes()?).ok()? }
        }
        _ => return None,
    };
    Some((now, Call::Input(input)))
}

const fn port_number(port: Port) -> u8 {
    match port {
        Port::Client => 0,
        Port::Election => 1,
        Port::Quorum => 2,
    }
}

const fn port(number: u8) -> Option<Port> {
    Some(match number {
        0 => Port::Client,
        1 => Port::Election,
        2 => Port::Quorum,
        _ => return None,
    })
}

fn put_address(out: &mut Vec<u8>, address: SocketAddr) {
    match address.ip() {
        IpAddr::V4(ip) => put_bytes(out, &ip.octets()),
        IpAddr::V6(ip) => put_bytes(out, &ip.octets()),
    }
    out.extend_from_slice(&address.port().to_le_bytes());
    // The state machine ignores the flow label and scope id, but a replay must give it identical input.
    if let SocketAddr::V6(v6) = address {
        put_number(out, u64::from(v6.flowinfo()));
        put_number(out, u64::from(v6.scope_id()));
    }
}

fn get_address(r: &mut Reader<'_>) -> Option<SocketAddr> {
    let ip = r.bytes()?;
    let port = u16::from_le_bytes(r.take(2)?.try_into().ok()?);
    if let Ok(v4) = <[u8; 4]>::try_from(ip) {
        return Some(SocketAddr::new(v4.into(), port));
    }
    let v6 = <[u8; 16]>::try_from(ip).ok()?;
    let (flow, scope) = (r.number()?.try_into().ok()?, r.number()?.try_into().ok()?);
    Some(std::net::SocketAddrV6::new(v6.into(), port, flow, scope).into())
}

#[cfg(test)]
mod tests {
    use quorate_core::config::{Configuration, Ensemble};

    use super::*;

    /// Older recordings encode these settings as two boolean flags.
    #[test]
    fn quorum_auth_settings_keep_their_encoding() {
        use quorate_core::config::QuorumSaslConfig;
        for (flags, speaks_first) in [([0, 0], false), ([1, 0], false), ([1, 1], false), ([3, 1], true)] {
            let logins: QuorumSaslConfig = postcard::from_bytes(&flags).unwrap();
            let want = (flags[0] > 0, speaks_first, flags[1] > 0);
            assert_eq!((logins.learner_requires, logins.speaks_first, logins.server_requires), want);
            assert_eq!(postcard::to_vec(&logins).unwrap(), flags);
        }
    }

    #[test]
    fn a_header_survives_added_and_removed_settings() {
        let json = r#"{"version": "1", "build": 2, "begins": "Start", "steps_before": 0, "digest": 0,
            "now": {"mono_ms": 0, "wall_ms": 0}, "config": {"timing": {"tick_ms": 7, "of_a_later_release": 1}}}"#;
        let header = Header::decode(4, &[b"\x011\x02", json.as_bytes()].concat()).unwrap();
        assert_eq!((header.config.timing.tick_ms, header.config.timing.sync_limit), (7, 5));
        assert_eq!((header.config.timing.failover_hold_ms, header.config.timing.leader_timeout_ms), (0, 0));
    }

    #[test]
    fn the_options_of_format_6_become_part_of_the_configuration() {
        let json = r#"{"version": "1", "build": 2, "begins": "Start", "steps_before": 0, "digest": 0, "config": {},
            "now": {"mono_ms": 0, "wall_ms": 0}, "options": {"leader_timeout_ms": 70, "keeper_dialect": false}}"#;
        let config = Header::decode(6, &[b"\x011\x02", json.as_bytes()].concat()).unwrap().config;
        assert_eq!((config.timing.leader_timeout_ms, config.features.keeper_dialect), (70, false));
    }

    #[test]
    fn headers_round_trip() {
        let header = Header {
            version: "1".into(),
            build: u64::MAX,
            begins: StartPoint::Start,
            steps_before: 7,
            digest: 9,
            now: Now { mono_ms: 1000, wall_ms: -5 },
            config: PeerConfig { seed: 99, slow_request_ms: 0, ..PeerConfig::default() },
        };
        let mut inheriting = header.clone();
        inheriting.config.proposed = Ensemble::read("server.1=a:1:2\nversion=5").map(Configuration::new);
        for header in [header, inheriting] {
            let bytes = header.encode();
            let body = &bytes[MAGIC.len() + FRAME_HEAD..];
            assert_eq!(format!("{:?}", Header::decode(FORMAT, body).unwrap()), format!("{header:?}"));
            assert!(Header::decode(FORMAT, &body[..body.len() - 1]).is_none());
        }
    }
}
