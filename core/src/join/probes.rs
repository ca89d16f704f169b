//! Probes: short connections to the election port, on which two servers exchange one [`Report`] each.
//!
//! A probe starts with an election handshake whose id no server has. It is therefore encrypted and authenticated like
//! an election connection, and never replaces one.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::report::{Report, Responses};
use crate::config::{MAX_SIZE, Member, PeerConfig};
use crate::error::CloseReason;
use crate::event::{LinkEvent, Outbox, Port};
use crate::ids::{LinkId, Millis, Sid};
use crate::jute::Reader;
use crate::wire::notification::{ElectionHandshake, FRAME_MAX};

/// The id in a probe's handshake is this number plus the id of its sender, up to [`MAX_SIZE`].
const ID_OFFSET: i64 = 1 << 62;
/// The most probes of other servers that may be incomplete at a time.
const MAX_ACCEPTED: usize = 64;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Probe {
    /// The probed server, or `None` if the connection was accepted.
    target: Option<Sid>,
    received: Vec<u8>,
    until: Millis,
    is_refused: bool,
}

/// The open probes of a server, and the results of its own.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Probes {
    me: Sid,
    own_address: Arc<str>,
    /// Whether the authentication layer sends the handshake.
    logs_in: bool,
    timeout_ms: Millis,
    open: BTreeMap<LinkId, Probe>,
    responses: Responses,
    /// The servers whose machines have refused the latest probe.
    refused: BTreeSet<Sid>,
}

/// Returns whether an election connection whose first bytes are `earlier` and then `later` is a probe.
pub(crate) fn is_probe(earlier: &[u8], later: &[u8]) -> bool {
    let start: Vec<u8> = earlier.iter().chain(later).take(16).copied().collect();
    let mut r = Reader::new(&start);
    let ids = ID_OFFSET..=ID_OFFSET + i64::from(MAX_SIZE);
    r.i64().is_ok_and(i64::is_negative) && r.i64().is_ok_and(|sid| ids.contains(&sid))
}

impl Probes {
    pub(crate) fn new(cfg: &PeerConfig, own: Option<&Member>) -> Self {
        Self {
            me: cfg.sid,
            own_address: own.map(|own| own.election.clone()).unwrap_or_default(),
            logs_in: cfg.quorum_logins.is_some_and(|logins| logins.learner_requires),
            timeout_ms: cfg.timing.tick_ms * cfg.timing.sync_limit,
            open: BTreeMap::new(),
            responses: Responses::new(),
            refused: BTreeSet::new(),
        }
    }

    pub(crate) fn owns(&self, link: LinkId) -> bool {
        self.open.contains_key(&link)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    pub(crate) const fn responses(&self) -> &Responses {
        &self.responses
    }

    pub(crate) fn report(&self, sid: Sid) -> Option<&Report> {
        self.responses.get(&sid)?.as_ref()
    }

    pub(crate) fn on_refusal(&mut self, link: LinkId) {
        self.open.entry(link).and_modify(|probe| probe.is_refused = true);
    }

    pub(crate) fn was_refused(&self, sid: Sid) -> bool {
        self.refused.contains(&sid)
    }

    pub(crate) fn handshake(&self) -> ElectionHandshake {
        ElectionHandshake {
            sid: Sid(ID_OFFSET + self.me.0.clamp(0, MAX_SIZE.into())),
            addresses: vec![(*self.own_address).into()],
        }
    }

    /// Ends the probes that are overdue, and probes each of `targets` that has none open. The responses of other
    /// servers are forgotten.
    pub(crate) fn run(&mut self, targets: &BTreeMap<Sid, Arc<str>>, now: Millis, out: &mut Outbox) {
        self.open.retain(|link, probe| {
            if probe.until <= now {
                out.close(*link, CloseReason::timeout("a probe did not complete in time"));
                self.responses.extend(probe.target.map(|sid| (sid, None)));
                self.refused.retain(|sid| Some(*sid) != probe.target);
            }
            probe.until > now
        });
        self.responses.retain(|sid, _| targets.contains_key(sid));
        for (sid, address) in targets {
            if self.open.values().all(|probe| probe.target != Some(*sid)) {
                let probe =
                    Probe { target: Some(*sid), received: Vec::new(), until: now + self.timeout_ms, is_refused: false };
                self.open.insert(out.connect(Port::Election, address), probe);
            }
        }
    }

    /// Discards the responses of the servers that are `outdated`, including those in flight.
    pub(crate) fn forget(&mut self, outdated: impl Fn(Sid) -> bool, out: &mut Outbox) {
        self.open.retain(|link, probe| {
            let is_outdated = probe.target.is_some_and(&outdated);
            if is_outdated {
                out.close(*link, CloseReason::Done);
            }
            !is_outdated
        });
        self.responses.retain(|sid, _| !outdated(*sid));
    }

    /// Takes a report that a server has sent by itself as its newest response.
    pub(crate) fn replace(&mut self, sid: Sid, report: Report, out: &mut Outbox) {
        self.forget(|other| other == sid, out);
        self.responses.insert(sid, Some(report));
    }

    /// Takes over an accepted connection that has turned out to be a probe.
    pub(crate) fn accept(&mut self, link: LinkId, received: Vec<u8>, now: Millis, out: &mut Outbox) {
        if self.open.values().filter(|probe| probe.target.is_none()).count() < MAX_ACCEPTED {
            self.open.insert(link, Probe { target: None, received, until: now + self.timeout_ms, is_refused: false });
        } else {
            out.close(link, CloseReason::Refused("too many probes are incomplete"));
        }
    }

    /// Handles an event on a probe. Returns the other server's report if that server has opened the probe.
    pub(crate) fn on_link(
        &mut self,
        link: LinkId,
        event: &LinkEvent<'_>,
        own: &Report,
        out: &mut Outbox,
    ) -> Option<Report> {
        let probe = self.open.get_mut(&link)?;
        let (target, report) = match event {
            LinkEvent::Opened { .. } => {
                out.send_with(link, |buf| {
                    if !self.logs_in {
                        self.handshake().encode(buf);
                    }
                    own.encode(buf);
                });
                return None;
            }
            LinkEvent::Proved { .. } | LinkEvent::Drained(_) | LinkEvent::Refused | LinkEvent::Remembered => {
                return None;
            }
            LinkEvent::Closed => (probe.target, None),
            LinkEvent::Bytes(bytes) => {
                probe.received.extend_from_slice(bytes);
                let report = match probe.payload().transpose()? {
                    Ok(payload) if probe.target.is_none() => Report::decode(payload),
                    Ok(payload) => Report::decode(payload).or_else(|| Report::of_notification(payload)),
                    Err(Malformed) => None,
                };
                if probe.target.is_none() && report.is_some() {
                    out.send_with(link, |buf| own.encode(buf));
                }
                let malformed = CloseReason::misbehaved("the probe is malformed");
                out.close(link, if report.is_some() { CloseReason::Done } else { malformed });
                (probe.target, report)
            }
        };
        let is_refused = self.open.remove(&link).is_some_and(|probe| probe.is_refused);
        let Some(target) = target else { return report };
        self.responses.insert(target, report);
        self.refused.remove(&target);
        self.refused.extend(is_refused.then_some(target));
        None
    }
}

struct Malformed;

impl Probe {
    /// Returns the payload of the first frame, once it is complete.
    fn payload(&self) -> Result<Option<&[u8]>, Malformed> {
        let mut rest = &self.received[..];
        if self.target.is_none() {
            let Some((_, len)) = ElectionHandshake::decode(rest).map_err(|_| Malformed)? else { return Ok(None) };
            rest = &rest[len..];
        }
        let Some((len, rest)) = rest.split_first_chunk() else { return Ok(None) };
        let len = u32::from_be_bytes(*len) as usize;
        if len > FRAME_MAX { Err(Malformed) } else { Ok(rest.get(..len)) }
    }
}
