//! Finds the periods in which writes wait and none is answered, although there may be a quorum.
//!
//! A problem of a single client is not an outage. A waiting write therefore does not count if its server is cut off
//! while other clients are served, or if it keeps waiting after later writes have been answered.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Outage, OutageReason};

/// How long clients must go without service, although there is a quorum, before that counts as an outage.
pub(super) const STALL_MS: u64 = 1000;

/// A period in which writes waited and none was answered.
#[derive(Clone, Copy, Debug)]
struct Silence {
    from_ms: u64,
    until_ms: u64,
    /// When the oldest write that shows a stall was sent.
    oldest_sent: Option<u64>,
    /// The writes that were sent before this time had been overtaken when the silence began.
    overtaken_before: u64,
    /// The end of the previous stall, if its clients only lost their connections.
    previous_end: Option<u64>,
}

impl Silence {
    fn outage(self, recovered: bool) -> Option<Outage> {
        let since = Some(self.from_ms.max(self.oldest_sent?)).filter(|since| since + STALL_MS <= self.until_ms)?;
        // Clients that reconnect only to wait again have not been served in between.
        let from_ms = self.previous_end.filter(|end| since < end + STALL_MS).unwrap_or(since);
        let (length_ms, reason) = (self.until_ms - from_ms, OutageReason::WritesStalled);
        Some(Outage { from_ms, length_ms, recovered, reason, after: None })
    }
}

/// Tracks the writes that wait for their replies.
#[derive(Clone, Debug, Default)]
pub(super) struct Stalls {
    /// When each waiting write was sent, by connection. No queue is empty.
    waiting: BTreeMap<u64, VecDeque<u64>>,
    /// The connections whose waiting writes are at a server that has been cut off from the others.
    cut_off: BTreeSet<u64>,
    /// The time since which writes have been waiting and none was answered.
    silent_since: Option<u64>,
    /// When the oldest write was sent that has lost its connection since then, if it shows a stall.
    oldest_lost: Option<u64>,
    /// When the newest of the answered writes was sent.
    newest_answered: u64,
    /// The silence that a reply has just ended. The replies that follow it at once show which writes had stalled.
    recent: Option<Silence>,
    /// The stall that ended last, while no write has been answered since: its clients only lost their connections.
    abandoned: Option<Outage>,
    ended: Vec<Outage>,
}

impl Stalls {
    pub(super) fn sent(&mut self, now: u64, connection: u64, is_cut_off: bool) {
        self.waiting.entry(connection).or_default().push_back(now);
        self.cut_off.extend(is_cut_off.then_some(connection));
        self.silent_since.get_or_insert(now);
    }

    /// Returns the number of waiting writes.
    pub(super) fn waiting(&self) -> u64 {
        self.waiting.values().map(|queue| queue.len() as u64).sum()
    }

    /// Takes note of the connections with waiting writes whose servers are cut off now.
    pub(super) fn review(&mut self, is_cut_off: impl Fn(u64) -> bool) {
        self.cut_off.extend(self.waiting.keys().copied().filter(|connection| is_cut_off(*connection)));
    }

    /// Records the reply to the oldest write of a connection, and returns its latency.
    pub(super) fn answered(&mut self, now: u64, connection: u64) -> Option<u64> {
        let queue = self.waiting.get_mut(&connection)?;
        let sent = queue.pop_front()?;
        if queue.is_empty() {
            self.waiting.remove(&connection);
        }
        let settled = self.recent.take_if(|recent| recent.until_ms + STALL_MS <= now);
        self.ended.extend(settled.and_then(|silence| silence.outage(true)));
        self.recent = self.silence(now).or(self.recent);
        let is_cut_off = self.cut_off.remove(&connection);
        if let Some(recent) = self.recent.as_mut().filter(|recent| !is_cut_off && sent >= recent.overtaken_before) {
            recent.oldest_sent = recent.oldest_sent.into_iter().chain([sent]).min();
        }
        self.ended.extend(self.abandoned.take());
        self.newest_answered = self.newest_answered.max(sent);
        (self.silent_since, self.oldest_lost) = ((!self.waiting.is_empty()).then_some(now), None);
        Some(now - sent)
    }

    /// Records a closed connection, and returns the number of its writes that stay unanswered.
    pub(super) fn disconnected(&mut self, now: u64, connection: u64) -> u64 {
        self.oldest_lost = self.oldest_lost.into_iter().chain(self.stalled_since(connection)).min();
        let Some(queue) = self.waiting.remove(&connection) else { return 0 };
        self.cut_off.remove(&connection);
        if self.waiting.is_empty() {
            if let Some(stall) = self.silence(now).and_then(|silence| silence.outage(true)) {
                self.ended.extend(self.abandoned.replace(stall));
            }
            (self.silent_since, self.oldest_lost) = (None, None);
        }
        queue.len() as u64
    }

    /// Returns when the oldest waiting write of a connection was sent, if it shows a stall.
    fn stalled_since(&self, connection: u64) -> Option<u64> {
        let sent = *self.waiting.get(&connection)?.front()?;
        (sent >= self.newest_answered && !self.cut_off.contains(&connection)).then_some(sent)
    }

    /// Returns the current silence, if it is long enough for a stall.
    fn silence(&self, now: u64) -> Option<Silence> {
        let from_ms = self.silent_since.filter(|since| now - since >= STALL_MS)?;
        let previous_end = self.abandoned.as_ref().map(Outage::until_ms);
        let (oldest_sent, overtaken_before) = (self.oldest_lost, self.newest_answered);
        Some(Silence { from_ms, until_ms: now, oldest_sent, overtaken_before, previous_end })
    }

    /// Returns the stalls up to `end_ms`.
    pub(super) fn outages(&self, end_ms: u64) -> impl Iterator<Item = Outage> {
        let waiting = self.waiting.keys().filter_map(|connection| self.stalled_since(*connection));
        let oldest_sent = waiting.chain(self.oldest_lost).min();
        let current = self.silence(end_ms).and_then(|silence| Silence { oldest_sent, ..silence }.outage(false));
        let recent = self.recent.and_then(|silence| silence.outage(true));
        self.ended.iter().chain(&self.abandoned).cloned().chain(recent).chain(current)
    }
}
