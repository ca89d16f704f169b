//! The lines of the protocol. `server/tests/vectors/attach.txt` has a sample of each.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::simulation::{Failure, Report, Setup};

/// A seed, which is written as a string because some JSON parsers round large numbers.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Seed(#[serde(with = "crate::spec::hex")] pub(super) u64);

/// A line from the application after its `hello`.
#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "lowercase", deny_unknown_fields, expecting = r#"an object with the key "do""#)]
pub(super) enum Command {
    Start(Box<Start>),
    Connect { conn: u64, client: u32, server: u32 },
    Send { conn: u64, data: String },
    Close { conn: u64 },
    Note { client: Option<u32>, text: String },
    Inject { fault: Value },
    Heal {},
    Run { until_us: u64 },
    Finish { failure: Option<Failure> },
    Save { file: String },
    Minimise { runs: Option<u32> },
    Search { runs: Option<u32> },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Start {
    pub(super) seed: Option<Seed>,
    pub(super) file: Option<String>,
    pub(super) scenario: Option<Value>,
    pub(super) servers: Option<u32>,
    pub(super) clients: Option<u32>,
    pub(super) duration_us: Option<u64>,
    pub(super) session_timeout_us: Option<u64>,
    pub(super) sessions_us: Option<Vec<u64>>,
    pub(super) faults: Option<bool>,
    pub(super) kinds: Option<Vec<String>>,
    pub(super) delay_us: Option<u64>,
    pub(super) diagram: Option<String>,
    pub(super) command: Option<String>,
}

impl Start {
    /// Returns whether there is a key that only applies to the scenario of a seed.
    pub(super) fn has_setup(&self) -> bool {
        self.servers.or(self.clients).is_some()
            || self.duration_us.or(self.session_timeout_us).or(self.delay_us).is_some()
            || self.faults.is_some()
            || self.kinds.is_some()
            || self.sessions_us.is_some()
    }

    pub(super) fn setup(&self) -> Setup {
        let mut setup = Setup::default();
        let duration = |us: Option<u64>, default| us.map_or(default, Duration::from_micros);
        setup.servers = self.servers.unwrap_or(setup.servers);
        setup.clients = self.clients.unwrap_or(setup.clients);
        setup.duration = duration(self.duration_us, setup.duration);
        setup.may_overrun = self.duration_us.is_none();
        setup.session_timeout = duration(self.session_timeout_us, setup.session_timeout);
        setup.delay = duration(self.delay_us, setup.delay);
        setup.faults = self.faults.unwrap_or(setup.faults);
        setup.kinds = self.kinds.clone().unwrap_or(setup.kinds);
        if let Some(sessions) = &self.sessions_us {
            setup.sessions = sessions.iter().copied().map(Duration::from_micros).collect();
        }
        setup
    }
}

/// A line to the application.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(super) enum Reply<'a> {
    Hello {
        protocol: u64,
        version: &'a str,
    },
    Started {
        seed: Seed,
        servers: u32,
        clients: u32,
        now_us: u64,
        heal_us: u64,
        tick_us: u64,
    },
    Injected {
        hit: bool,
    },
    Events {
        now_us: u64,
        events: Vec<EventLine>,
    },
    Ended {
        now_us: u64,
    },
    Finished(Summary<'a>),
    Minimised(Summary<'a>),
    Searched {
        saved_by: Option<String>,
        #[serde(flatten)]
        summary: Summary<'a>,
    },
    Saved,
    Error {
        message: &'a str,
    },
}

#[derive(Serialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub(super) enum EventLine {
    Opened { conn: u64 },
    Data { conn: u64, data: String },
    Closed { conn: u64 },
    Paused { client: u32 },
    Resumed { client: u32 },
    Healed,
}

#[derive(Serialize)]
pub(super) struct Summary<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    runs: Option<u32>,
    seed: Seed,
    verdict: &'a str,
    digest: String,
    faults: u64,
    listed_faults: usize,
    story: String,
    failure: Option<&'a Failure>,
    violation: Option<ViolationLine<'a>>,
    faults_met: u64,
    notes: &'a [String],
}

#[derive(Serialize)]
struct ViolationLine<'a> {
    invariant: &'a str,
    text: &'a str,
}

impl<'a> Summary<'a> {
    pub(super) fn of(report: &'a Report, runs: Option<u32>) -> Self {
        let outcome = report.outcome();
        Self {
            runs,
            seed: Seed(outcome.seed),
            verdict: report.verdict(),
            digest: format!("{:#018x}", outcome.digest),
            faults: outcome.faults_effective,
            listed_faults: report.scenario().spec.faults.explicit.len(),
            story: report.story_text(),
            failure: report.failure(),
            violation: outcome.violation.as_ref().map(|v| ViolationLine { invariant: v.invariant, text: &v.text }),
            faults_met: report.faults_met(),
            notes: &report.notes,
        }
    }
}

pub(super) fn to_hex(bytes: &[u8]) -> String {
    let digit = |n: u8| char::from(b"0123456789abcdef"[usize::from(n)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

pub(super) fn from_hex(text: &str) -> Result<Vec<u8>, &'static str> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| Some((digit(pair.first()?)? << 4 | digit(pair.get(1)?)?) as u8);
    let bytes: Option<Vec<u8>> = text.as_bytes().chunks(2).map(byte).collect();
    bytes.ok_or(r#""data" must have two hexadecimal digits for each byte"#)
}
