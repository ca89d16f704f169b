//! What a server tells another about itself in a probe, and its encoding.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::{Configuration, Ensemble, JoinOptions, Member, SizeSource};
use crate::ids::Sid;
use crate::jute::{Put as _, Reader, frame};
use crate::lineage::{Greeting, Identity, Relation, Sighting, put_identity, read_identity};
use crate::wire::notification::{Notification, VoterState};

/// Starts a report. It is no valid state of a notification, so a server that knows no probes skips the frame.
const MAGIC: i32 = 0x5152_4a31;
/// Starts the fields that format 2 appends.
const FORMAT_2: i32 = 2;
/// Starts those that format 3 appends to them.
const FORMAT_3: i32 = 3;

/// The latest response of each probed server, or `None` if its latest probe failed. A server is absent until its first
/// probe has ended.
pub(crate) type Responses = BTreeMap<Sid, Option<Report>>;

pub(crate) fn reports(responses: &Responses) -> impl Iterator<Item = (Sid, &Report)> {
    responses.iter().filter_map(|(sid, report)| Some((*sid, report.as_ref()?)))
}

/// The state of a server.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The line with which the server becomes a member. An older server without `--join` reports none.
    pub(crate) own: Option<Member>,
    /// A checksum of the server's list and initial size, on which all founding members must agree.
    pub(crate) settings: u32,
    /// Whether the server wants to be a voter: it is within the size that it knows, and is not stopping.
    pub(crate) is_available: bool,
    /// Whether the server has data or has had a leader.
    pub(crate) has_history: bool,
    pub(crate) stage: Stage,
    /// The ensemble of the server's data and configuration, if it knows.
    pub(crate) identity: Option<Identity>,
    /// The size with which the server would found an ensemble. It has none if the size is external.
    pub(crate) initial_size: Option<u32>,
    /// Whether an operator has chosen this server's history, and it has not begun an epoch since.
    pub(crate) is_kept: bool,
    /// By how much the server's tree digest has last differed from the one in its log. A digest is a sum, so servers
    /// with the same tree have the same error, however far each has applied its log.
    pub(crate) digest_error: Option<u64>,
}

/// How far a server has come in finding its ensemble.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The server is reading its disk.
    #[default]
    Loading,
    /// The server has no configuration.
    Unconfigured,
    /// The server stays out: its stored members contradict its list, or one of them leads another ensemble.
    Foreign,
    Configured(Known),
}

/// A server's active configuration, and how far others can rely on it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Known {
    pub(crate) active: Arc<Configuration>,
    /// Whether the server leads a quorum or is in sync with a leader.
    pub(crate) is_serving: bool,
    /// Whether the server leads, and no other configuration is pending.
    pub(crate) is_final: bool,
    /// Whether the server would restart with this configuration.
    pub(crate) is_durable: bool,
}

/// Returns the value of [`Report::settings`].
pub(crate) fn checksum(options: &JoinOptions) -> u32 {
    let mut bytes = Vec::new();
    options.list.entries().iter().for_each(|entry| bytes.put_string(&entry.quorum.to_ascii_lowercase()));
    bytes.put_i64(if let SizeSource::Replicated { initial } = options.size { initial.into() } else { 0 });
    crc32fast::hash(&bytes)
}

impl Report {
    pub(crate) const fn known(&self) -> Option<&Known> {
        if let Stage::Configured(known) = &self.stage { Some(known) } else { None }
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.known().is_some_and(|known| known.is_serving)
    }

    /// Returns what the reporting server is to one with this identity.
    pub(crate) fn relation(&self, own: Option<Identity>) -> Relation {
        let seen = Sighting { has_leader: self.is_serving(), ..Sighting::default() };
        Greeting::new(own, true).relation(Some(Greeting::new(self.identity, self.has_history)), seen)
    }

    /// Returns whether the server names another ensemble than this one.
    pub(crate) fn is_foreign_to(&self, ensemble: Option<Identity>) -> bool {
        self.relation(ensemble).is_other()
    }

    /// Appends the report as a frame of the election port.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let own = self.own.clone().map(|own| Ensemble { members: vec![own], version: 0 }.text());
        let mut body = Vec::new();
        body.put_i32(MAGIC);
        body.put_buffer(own.as_ref().map(String::as_bytes));
        body.put_i32(self.settings as i32);
        body.put_bool(self.is_available);
        body.put_bool(self.has_history);
        match &self.stage {
            Stage::Loading => body.put_i32(0),
            Stage::Unconfigured => body.put_i32(1),
            Stage::Foreign => body.put_i32(2),
            Stage::Configured(Known { active, is_serving, is_final, is_durable }) => {
                body.put_i32(3);
                body.put_buffer(Some(active.text()));
                [is_serving, is_final, is_durable].into_iter().for_each(|flag| body.put_bool(*flag));
            }
        }
        body.put_i32(FORMAT_2);
        put_identity(&mut body, self.identity);
        body.put_i32(self.initial_size.unwrap_or(0) as i32);
        body.put_i32(FORMAT_3);
        body.put_bool(self.is_kept);
        body.put_i64(self.digest_error.unwrap_or(0) as i64);
        frame(out, |out| {
            out.extend_from_slice(&body);
            out.put_i32(crc32fast::hash(&body) as i32);
        });
    }

    /// Decodes the payload of a frame. Later versions may add fields before the checksum.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let (body, sum) = payload.split_last_chunk()?;
        let mut r = Reader::new(body);
        if r.i32().ok()? != MAGIC || crc32fast::hash(body) != u32::from_be_bytes(*sum) {
            return None;
        }
        let own = r.buffer().ok()?.and_then(configuration).and_then(|own| own.members.first().cloned());
        let (settings, is_available, has_history) = (r.i32().ok()? as u32, r.bool().ok()?, r.bool().ok()?);
        let stage = match r.i32().ok()? {
            0 => Stage::Loading,
            1 => Stage::Unconfigured,
            2 => Stage::Foreign,
            3 => Stage::Configured(Known {
                active: configuration(r.buffer().ok()??)?,
                is_serving: r.bool().ok()?,
                is_final: r.bool().ok()?,
                is_durable: r.bool().ok()?,
            }),
            _ => return None,
        };
        let (identity, initial_size) = match r.i32() {
            Ok(FORMAT_2..) => (read_identity(&mut r)?, u32::try_from(r.i32().ok()?).ok().filter(|size| *size > 0)),
            _ => (None, None),
        };
        let (is_kept, digest_error) = match r.i32() {
            Ok(FORMAT_3..) => (r.bool().ok()?, Some(r.i64().ok()? as u64).filter(|error| *error != 0)),
            _ => (false, None),
        };
        Some(Self { own, settings, is_available, has_history, stage, identity, initial_size, is_kept, digest_error })
    }

    /// Reads the notification with which an older server without `--join` greets a probe, as during a rolling restart that
    /// adds the option.
    pub(crate) fn of_notification(payload: &[u8]) -> Option<Self> {
        let notification = Notification::decode(payload).ok()??;
        let known = Known {
            active: configuration(notification.config?)?,
            is_serving: notification.state != VoterState::Looking,
            is_final: false,
            is_durable: false,
        };
        Some(Self { has_history: true, stage: Stage::Configured(known), ..Self::default() })
    }
}

fn configuration(text: &[u8]) -> Option<Arc<Configuration>> {
    Configuration::read(Bytes::copy_from_slice(text)).filter(|members| members.voters().next().is_some())
}
