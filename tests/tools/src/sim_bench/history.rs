//! Measures the CPU time of checking a history of requests, responses and commits, excluding the simulation that
//! produces it.

use std::cell::RefCell;
use std::time::Duration;

use quorate_core::error::ErrorCode;
use quorate_core::event::Event;
use quorate_core::ids::{Millis, SessionId, Zxid};
use quorate_core::wire::client::{EventKind, Request, Response};
use quorate_sim::check::{Checks, Tally};
use quorate_sim::{Check, Obs, Observation, Options, RunSpec, Verdict, Violation};
use quorate_support::process;

/// The number of observations checked at once. A batch needs only two clock readings and still fits in the CPU cache.
const BATCH: usize = 8192;

/// Identifies a request and its reply by connection, client, session and xid.
#[derive(Clone, Copy)]
struct RequestId {
    conn: u64,
    client: usize,
    session: SessionId,
    xid: i32,
}

/// An encoded copy of a request, kept until its batch is checked.
struct StoredRequest {
    op: i32,
    body: Vec<u8>,
}

impl StoredRequest {
    fn of(request: &Request<'_>) -> Self {
        let mut body = Vec::new();
        request.encode_body(&mut body);
        Self { op: request.op(), body }
    }
    fn request(&self) -> Option<Request<'_>> {
        Request::decode(self.op, &self.body).ok()
    }
}

/// An owned copy of a response, kept until its batch is checked.
struct StoredResponse {
    zxid: Zxid,
    err: ErrorCode,
    /// The response body without the znode data, which is kept in `data`.
    body: Option<Response<'static>>,
    data: Option<Vec<u8>>,
    asked_ms: Millis,
    asked_seq: u64,
}

impl StoredResponse {
    fn response(&self) -> Option<Response<'_>> {
        match &self.body {
            Some(Response::Data { stat, .. }) => Some(Response::Data { data: self.data.as_deref(), stat: *stat }),
            other => other.clone(),
        }
    }
}

/// An observation that waits for its batch to be checked.
enum Pending {
    Server(usize, Event),
    Asked(RequestId, StoredRequest),
    Replied(RequestId, StoredRequest, StoredResponse),
    Ponged { conn: u64, client: usize, zxid: Zxid },
    Watch { conn: u64, client: usize, zxid: Zxid, kind: EventKind, path: Box<str> },
}

/// A pending observation, decoded in advance so that decoding is not timed.
enum Ready<'a> {
    Server(usize, &'a Event),
    Asked(RequestId, Request<'a>),
    Replied(RequestId, Request<'a>, &'a StoredResponse, Option<Response<'a>>),
    Other(Obs<'a>),
}

/// Returns an owned copy of a response body and its znode data, or `None` for a kind that this workload does not
/// produce.
fn owned(body: &Response<'_>) -> Option<(Response<'static>, Option<Vec<u8>>)> {
    Some(match body {
        Response::Empty => (Response::Empty, None),
        Response::Stat(stat) => (Response::Stat(*stat), None),
        Response::Created { path, stat } => (Response::Created { path: path.to_string().into(), stat: *stat }, None),
        Response::Data { data, stat } => (Response::Data { data: None, stat: *stat }, data.map(<[u8]>::to_vec)),
        Response::Names { names, stat } => {
            let names = names.iter().map(|n| n.to_string().into()).collect();
            (Response::Names { names, stat: *stat }, None)
        }
        _ => return None,
    })
}

/// Collects the simulator's observations, checks them in batches and times each batch.
struct Recorder {
    checks: Checks,
    kept: Vec<(Millis, u64, Pending)>,
    cpu: Duration,
    observations: u64,
}

impl Recorder {
    fn check_batch(&mut self) -> Result<(), Violation> {
        let kept = std::mem::take(&mut self.kept);
        let ready: Vec<(Millis, u64, Ready<'_>)> = kept
            .iter()
            .filter_map(|(time_ms, seq, later)| {
                let ready = match later {
                    Pending::Server(node, event) => Ready::Server(*node, event),
                    Pending::Asked(place, asked) => Ready::Asked(*place, asked.request()?),
                    Pending::Replied(place, asked, answer) => {
                        Ready::Replied(*place, asked.request()?, answer, answer.response())
                    }
                    Pending::Ponged { conn, client, zxid } => {
                        Ready::Other(Obs::Ponged { conn: *conn, client: *client, zxid: *zxid })
                    }
                    Pending::Watch { conn, client, zxid, kind, path } => {
                        Ready::Other(Obs::Watch { conn: *conn, client: *client, zxid: *zxid, kind: *kind, path })
                    }
                };
                Some((*time_ms, *seq, ready))
            })
            .collect();
        let before = process::thread_cpu();
        for (time_ms, seq, ready) in &ready {
            let what = match ready {
                Ready::Other(what) => what.clone(),
                Ready::Server(node, event) => Obs::Server { node: *node, event },
                Ready::Asked(at, request) => {
                    Obs::Asked { conn: at.conn, client: at.client, session: at.session, xid: at.xid, request }
                }
                Ready::Replied(at, request, answer, body) => Obs::Replied {
                    conn: at.conn,
                    client: at.client,
                    session: at.session,
                    xid: at.xid,
                    request,
                    zxid: answer.zxid,
                    err: answer.err,
                    body: body.as_ref(),
                    bytes: None,
                    asked_ms: answer.asked_ms,
                    asked_seq: answer.asked_seq,
                },
            };
            self.checks.observe(&Observation { time_ms: *time_ms, seq: *seq, what })?;
        }
        self.cpu += process::thread_cpu().saturating_sub(before);
        self.observations += ready.len() as u64;
        drop(ready);
        self.kept = kept;
        self.kept.clear();
        Ok(())
    }
}

/// Adapts a [`Recorder`] to the `Check` trait, some of whose methods take `&self`.
struct Recording(RefCell<Recorder>);

impl Check for Recording {
    fn observe(&mut self, what: &Observation<'_>) -> Result<(), Violation> {
        let recorder = self.0.get_mut();
        let later = match &what.what {
            // Comparing whole trees is a separate check and is not part of this measurement.
            Obs::Tree { .. } | Obs::Snapshot { .. } => return Ok(()),
            Obs::Server { node, event } => Some(Pending::Server(*node, (*event).clone())),
            Obs::Asked { conn, client, session, xid, request } => {
                let place = RequestId { conn: *conn, client: *client, session: *session, xid: *xid };
                Some(Pending::Asked(place, StoredRequest::of(request)))
            }
            Obs::Replied { conn, client, session, xid, request, zxid, err, body, asked_ms, asked_seq, .. } => {
                let place = RequestId { conn: *conn, client: *client, session: *session, xid: *xid };
                body.map_or(Some((None, None)), |b| owned(b).map(|(b, data)| (Some(b), data))).map(|(body, data)| {
                    let (asked_ms, asked_seq) = (*asked_ms, *asked_seq);
                    let answer = StoredResponse { zxid: *zxid, err: *err, body, data, asked_ms, asked_seq };
                    Pending::Replied(place, StoredRequest::of(request), answer)
                })
            }
            Obs::Ponged { conn, client, zxid } => Some(Pending::Ponged { conn: *conn, client: *client, zxid: *zxid }),
            Obs::Watch { conn, client, zxid, kind, path } => {
                Some(Pending::Watch { conn: *conn, client: *client, zxid: *zxid, kind: *kind, path: (*path).into() })
            }
            _ => None,
        };
        match later {
            Some(later) => recorder.kept.push((what.time_ms, what.seq, later)),
            // Other observations are rare. Check them immediately, after the pending ones to preserve the order.
            None => {
                recorder.check_batch()?;
                recorder.checks.observe(what)?;
            }
        }
        if recorder.kept.len() >= BATCH { recorder.check_batch() } else { Ok(()) }
    }
    fn unmet(&self, core: &[usize], writing: bool) -> Option<Violation> {
        let mut recorder = self.0.borrow_mut();
        recorder.check_batch().err().or_else(|| recorder.checks.unmet(core, writing))
    }
    fn undead(&self) -> Option<Violation> {
        self.0.borrow().checks.undead()
    }
    fn excuse(&self, core: &[usize]) -> Option<String> {
        self.0.borrow().checks.excuse(core)
    }
}

/// The cost of checking one history.
pub(super) struct Checked {
    pub(super) tally: Tally,
    /// The number of observations checked in timed batches.
    pub(super) observations: u64,
    pub(super) cpu: Duration,
}

/// Runs `spec`, checks the resulting history and returns the cost of the check.
pub(super) fn check(spec: &RunSpec) -> Result<Checked, String> {
    let recorder = Recorder { checks: Checks::new(spec), kept: Vec::new(), cpu: Duration::ZERO, observations: 0 };
    let mut recording = Recording(RefCell::new(recorder));
    let outcome = quorate_sim::run(spec, &mut recording, Options::default());
    let mut recorder = recording.0.into_inner();
    let late = recorder.check_batch().err().or(outcome.violation);
    if outcome.verdict != Verdict::Pass || late.is_some() {
        let why = late.map(|v| format!(": {}: {}", v.invariant, v.text)).unwrap_or_default();
        return Err(format!("history: the run of seed {} ended with {}{why}", spec.seed, outcome.verdict.name()));
    }
    Ok(Checked { tally: recorder.checks.tally(), observations: recorder.observations, cpu: recorder.cpu })
}
