//! Writes the changes of a plan with pipelined multis, each only if its znode is still as it was planned for.
//!
//! A version does not show that a znode was deleted and created again. A Quorate leader therefore checks the mzxid in
//! the same multi. For other leaders, and for requests that cannot be in a multi, the stat is read just before.

use std::collections::VecDeque;
use std::iter::{Peekable, repeat_n};
use std::sync::mpsc::Receiver;

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::MultiHeader;
use quorate_core::wire::records::op;

use super::change::{Action, Change, Seen, encode_mzxid_check, end_trial, refusal};
use super::journal::Journal;
use super::plan::Plan;
use crate::failure::{At as _, Failure, Outcome};
use crate::subtree::Progress;
use crate::{Client, Error, ReplyResult, frame_limit, receive};

/// The length of a multi in bytes, unless `jute.maxbuffer` is lower. Longer ones would delay other clients, and a
/// server takes only two of these at once (docs/limits.md).
const MULTI_BYTES: usize = 128 << 10;
/// The maximum number of changes in a multi.
const MULTI_CHANGES: usize = 1000;
/// The number of multis in flight, so that the servers prepare one while they log another.
const MULTIS_IN_FLIGHT: usize = 4;

/// The errors that another client's write causes.
const CONFLICTS: [ErrorCode; 5] = [
    ErrorCode::NoNode,
    ErrorCode::NodeExists,
    ErrorCode::NotEmpty,
    ErrorCode::NoChildrenForEphemerals,
    ErrorCode::BadVersion,
];

/// What has become of a change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// It must still be acknowledged this many times.
    Remaining(usize),
    /// Its znode has changed since the plan.
    Skipped,
    Unanswered,
}

/// A request in flight.
struct Sent {
    opcode: i32,
    /// The index of each change, with the number of operations up to its last one.
    changes: Vec<(usize, usize)>,
    reply: Receiver<ReplyResult>,
}

struct Writer<'a, 't> {
    client: &'a Client,
    changes: &'a [Change<'t>],
    states: Vec<State>,
    /// Whether hard quotas apply. They see only applied transactions, so each stage must wait for the one before.
    has_quotas: bool,
    checks_mzxid: bool,
    /// The number of bytes that the operations of a multi may have.
    room: usize,
    in_flight: VecDeque<Sent>,
    /// The changes of the multis that a conflict has failed, in order.
    rolled_back: Vec<usize>,
    body: Vec<u8>,
    progress: Progress,
}

/// Writes the plan, and adds to the journal what was done, also if it fails. Returns the path of the first change that
/// was skipped because another client had written there.
pub(super) fn write(client: &Client, plan: Plan<'_>, journal: &mut Journal) -> Outcome<Option<String>> {
    let mut writer = Writer::new(client, &plan)?;
    let written = writer.write_all();
    // The first failure is the cause, but the requests after it may have been applied.
    while !writer.in_flight.is_empty() {
        let _ = writer.await_oldest();
    }
    let (states, mut conflict) = (writer.states, None);
    for (change, state) in plan.changes.into_iter().zip(states) {
        match state {
            State::Remaining(0) => journal.done.push((change.action(), change.path)),
            State::Unanswered => journal.unanswered.push((change.action(), change.path)),
            State::Remaining(_) | State::Skipped => _ = conflict.get_or_insert(change.path),
        }
    }
    written.map(|()| conflict)
}

/// Tries whether the leader checks mzxids. In a mixed ensemble it may not, although the connected server would.
fn checks_mzxid(client: &Client, plan: &Plan<'_>) -> Outcome<bool> {
    let first = plan.changes.iter().find_map(|change| Some((change, change.seen()?)));
    let Some((change, seen)) = first.filter(|_| plan.limits.is_some()) else { return Ok(false) };
    let mut body = Vec::new();
    encode_mzxid_check(&change.path, seen.zxid, &mut body);
    end_trial(&mut body);
    let reply = client.queue_write(op::MULTI, &body);
    client.flush();
    Ok(matches!(refusal(op::MULTI, receive(&reply)).at("")?, Some((0, ErrorCode::BadVersion) | (1, _))))
}

impl<'a, 't> Writer<'a, 't> {
    fn new(client: &'a Client, plan: &'a Plan<'t>) -> Outcome<Self> {
        let (checks_mzxid, mut body) = (checks_mzxid(client, plan)?, Vec::new());
        for change in plan.changes.iter().flat_map(|change| repeat_n(change, change.times())) {
            if body.len() < MULTI_BYTES {
                change.encode_parts(checks_mzxid, &mut body);
            }
        }
        let length = frame_limit::accepted(client, MULTI_BYTES.min(frame_limit::MULTI_OVERHEAD + body.len()))?;
        Ok(Self {
            client,
            changes: &plan.changes,
            states: plan.changes.iter().map(|change| State::Remaining(change.times())).collect(),
            has_quotas: plan.quotas.has_hard_limits(),
            checks_mzxid,
            room: length.saturating_sub(frame_limit::MULTI_OVERHEAD),
            in_flight: VecDeque::new(),
            rolled_back: Vec::new(),
            body,
            progress: Progress::new("restored"),
        })
    }

    fn write_all(&mut self) -> Outcome {
        let changes = self.changes;
        let mut indexes = changes.iter().enumerate().flat_map(|(at, change)| repeat_n(at, change.times())).peekable();
        let mut stage = None;
        while let Some(&first) = indexes.peek() {
            if self.has_quotas && stage.replace(changes[first].stage).is_some_and(|stage| stage != changes[first].stage)
            {
                self.await_all()?;
                self.client.sync("/").at("/")?;
            }
            let in_multi = self.part_len(first).is_some();
            let mut batch = self.next_batch(&mut indexes, first, in_multi);
            if !in_multi {
                self.await_all()?;
                self.write_separately(batch)?;
                continue;
            }
            self.drop_changed(&mut batch, |this, _| !this.checks_mzxid)?;
            if !batch.is_empty() {
                self.queue_multi(&batch);
                self.client.flush();
            }
            if self.in_flight.len() >= MULTIS_IN_FLIGHT {
                self.await_oldest()?;
            }
            if !self.rolled_back.is_empty() {
                self.await_all()?;
            }
        }
        self.await_all()
    }

    /// Returns the length of a change in a multi, or `None` if it needs a request of its own.
    fn part_len(&mut self, at: usize) -> Option<usize> {
        let change = &self.changes[at];
        self.body.clear();
        change.encode_parts(self.checks_mzxid, &mut self.body);
        match change.action() {
            Action::SetAcl => None,
            Action::Counter => Some(self.body.len().min(self.room)),
            _ => Some(self.body.len()).filter(|len| *len <= self.room),
        }
    }

    /// Takes the changes from `first` on that fit one multi, or that all need requests of their own.
    fn next_batch(
        &mut self,
        indexes: &mut Peekable<impl Iterator<Item = usize>>,
        first: usize,
        in_multi: bool,
    ) -> Vec<usize> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(&at) = indexes.peek().filter(|_| batch.len() < MULTI_CHANGES) {
            let len = self.part_len(at);
            bytes += len.unwrap_or(0);
            let is_next_stage = self.has_quotas && self.changes[at].stage != self.changes[first].stage;
            if len.is_some() != in_multi || bytes > self.room || is_next_stage {
                break;
            }
            batch.extend(indexes.next());
        }
        batch
    }

    /// Reads the stats of the znodes that `must_read` selects, and removes the changes that are skipped.
    fn drop_changed(&mut self, batch: &mut Vec<usize>, must_read: impl Fn(&mut Self, usize) -> bool) -> Outcome {
        let (client, changes) = (self.client, self.changes);
        let read: Vec<usize> =
            batch.iter().copied().filter(|at| changes[*at].seen().is_some() && must_read(self, *at)).collect();
        let mut indexes = read.iter();
        let compared = client.stats_of_each(read.iter().map(|at| changes[*at].path.as_str()), |_, stat| {
            let Some(&at) = indexes.next() else { return Ok(()) };
            let stat = if matches!(stat, Err(Error::Refused(_))) { None } else { stat? };
            if stat.map(|stat| Seen::of(&stat, &changes[at].write().1)) != changes[at].seen() {
                self.states[at] = State::Skipped;
            }
            Ok(())
        });
        batch.retain(|at| self.states[*at] != State::Skipped);
        compared.at("")
    }

    fn queue_multi(&mut self, batch: &[usize]) {
        self.body.clear();
        let mut operations = 0;
        let encode = |&at: &usize| {
            operations += self.changes[at].encode_parts(self.checks_mzxid, &mut self.body);
            (at, operations)
        };
        let changes = batch.iter().map(encode).collect();
        MultiHeader::END.encode(&mut self.body);
        let reply = self.client.queue_write(op::MULTI, &self.body);
        self.in_flight.push_back(Sent { opcode: op::MULTI, changes, reply });
    }

    /// Writes each change in a transaction of its own, so that a conflict skips no other. Nothing may be in flight.
    fn write_separately(&mut self, mut batch: Vec<usize>) -> Outcome {
        self.drop_changed(&mut batch, |this, at| !this.checks_mzxid || this.part_len(at).is_none())?;
        for at in batch {
            if self.part_len(at).is_some() {
                self.queue_multi(&[at]);
            } else {
                self.body.clear();
                let opcode = self.changes[at].encode(&mut self.body);
                let reply = self.client.queue_write(opcode, &self.body);
                self.in_flight.push_back(Sent { opcode, changes: vec![(at, 1)], reply });
            }
        }
        self.client.flush();
        while !self.in_flight.is_empty() {
            if let Some(sent) = self.await_oldest()? {
                self.states[sent] = State::Skipped;
            }
        }
        self.rolled_back.clear();
        Ok(())
    }

    /// Waits for all requests in flight, and writes what conflicts have rolled back.
    fn await_all(&mut self) -> Outcome {
        while !self.in_flight.is_empty() {
            self.await_oldest()?;
        }
        let again = std::mem::take(&mut self.rolled_back);
        again.chunks(MULTI_CHANGES).try_for_each(|batch| self.write_separately(batch.to_vec()))
    }

    /// Waits for the oldest request in flight. Returns the change that had a conflict, if any.
    fn await_oldest(&mut self) -> Outcome<Option<usize>> {
        let Some(Sent { opcode, changes, reply }) = self.in_flight.pop_front() else { return Ok(None) };
        let (position, code) = match refusal(opcode, receive(&reply)) {
            Ok(Some(refused)) => refused,
            Ok(None) => {
                for (at, _) in &changes {
                    if let State::Remaining(times) = &mut self.states[*at] {
                        *times -= 1;
                        self.progress.add(usize::from(*times == 0));
                    }
                }
                return Ok(None);
            }
            Err(error) => {
                changes.iter().for_each(|(at, _)| self.states[*at] = State::Unanswered);
                return Err(error).at("");
            }
        };
        let (at, _) = *changes.iter().find(|(_, end)| position < *end).unwrap_or(&changes[0]);
        // The plan fitted the quotas, so another client has taken the room.
        if CONFLICTS.contains(&code) || (code == ErrorCode::QuotaExceeded && self.has_quotas) {
            self.rolled_back.extend(changes.iter().map(|(at, _)| at));
            return Ok(Some(at));
        }
        let failure = Failure::of(Error::Refused(code), &self.changes[at].path);
        if self.changes[at].action() != Action::Counter {
            return Err(failure);
        }
        let text = format!("cannot raise a sequence counter (--skip-counters skips this step): {}", failure.text);
        Err(Failure { text, ..failure })
    }
}
