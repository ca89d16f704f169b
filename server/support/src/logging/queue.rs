//! A bounded queue between the threads that log and the thread that writes the log.
//!
//! Only the writer thread touches the output, so a stalled pipe, terminal or file system blocks nothing else. Lines
//! that do not fit in the queue or cannot be written are dropped and counted.

use std::collections::VecDeque;
use std::io::{ErrorKind, Write};
use std::mem;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The capacity of the queue in bytes. It holds the audit lines of a session that ends with 100,000 ephemeral znodes.
pub(super) const CAPACITY: usize = 16 << 20;
/// Lines are batched up to this many bytes, which a pipe accepts atomically. Processes that share a pipe do not mix
/// their lines.
const BATCH_MAX: usize = 4096;
/// The longest time that a thread waits for its own line to be written.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// Logging threads spend at most 1/`WAIT_SHARE` of their time, on average, waiting for the writer.
const WAIT_SHARE: u32 = 50;
/// The pause before a full non-blocking output is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Complete lines for one write.
struct Batch {
    /// The number of lines that were dropped just before these.
    dropped_before: u64,
    bytes: Vec<u8>,
}

struct State {
    batches: VecDeque<Batch>,
    queued_bytes: usize,
    /// Lines dropped after the last batch.
    dropped: u64,
    dropped_total: u64,
    /// The number of batches that were queued, and the number that the writer has finished.
    queued: u64,
    finished: u64,
    /// The time that threads may still spend waiting for the writer, as of `budget_at`.
    budget: Duration,
    budget_at: Instant,
}

impl State {
    fn push_batch(&mut self, bytes: Vec<u8>) {
        self.batches.push_back(Batch { dropped_before: mem::take(&mut self.dropped), bytes });
        self.queued += 1;
    }
}

pub(super) struct Queue {
    capacity: usize,
    state: Mutex<State>,
    batch_queued: Condvar,
    batch_finished: Condvar,
}

impl Queue {
    pub(super) fn new(capacity: usize) -> Self {
        let state = State {
            batches: VecDeque::new(),
            queued_bytes: 0,
            dropped: 0,
            dropped_total: 0,
            queued: 0,
            finished: 0,
            budget: WAIT_MAX,
            budget_at: Instant::now(),
        };
        Self { capacity, state: Mutex::new(state), batch_queued: Condvar::new(), batch_finished: Condvar::new() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues complete lines, or drops them if the queue is full.
    ///
    /// If the writer is idle, this waits for the write within a small time budget. On a healthy output a line is
    /// therefore usually written before the caller goes on, and survives a `kill -9` that follows.
    pub(super) fn push(&self, lines: &[u8]) {
        let mut state = self.lock();
        if state.queued_bytes + lines.len() > self.capacity && state.queued_bytes > 0 {
            let count = count_lines(lines);
            state.dropped += count;
            state.dropped_total += count;
            return;
        }
        let writer_is_idle = state.finished == state.queued;
        let follows_gap = state.dropped > 0;
        state.queued_bytes += lines.len();
        match state.batches.back_mut() {
            Some(last) if !follows_gap && last.bytes.len() + lines.len() <= BATCH_MAX => {
                last.bytes.extend_from_slice(lines);
            }
            _ => state.push_batch(lines.to_vec()),
        }
        if !writer_is_idle {
            return;
        }
        self.batch_queued.notify_one();
        let now = Instant::now();
        state.budget = (state.budget + (now - state.budget_at) / WAIT_SHARE).min(WAIT_MAX);
        state.budget_at = now;
        // A wait on a nearly empty budget would only add a context switch to every line.
        if state.budget >= WAIT_MAX / 2 {
            let (own, timeout) = (state.queued, state.budget);
            let waited = self.batch_finished.wait_timeout_while(state, timeout, |state| state.finished < own);
            let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
            state.budget = state.budget.saturating_sub(now.elapsed());
        }
    }

    /// Waits until the queue is empty or the timeout has passed.
    pub(super) fn flush(&self, timeout: Duration) {
        drop(self.batch_finished.wait_timeout_while(self.lock(), timeout, |state| state.finished < state.queued));
    }

    /// The number of lines that were dropped since the start.
    pub(super) fn dropped_total(&self) -> u64 {
        self.lock().dropped_total
    }

    /// Runs the writer thread. `notice` formats the line that reports a number of dropped lines.
    pub(super) fn write_to(&self, mut out: impl Write, notice: impl Fn(u64) -> String) -> ! {
        // The number of dropped lines that have not been reported in the log yet.
        let mut unreported = 0;
        // A failed write left the output in the middle of a line.
        let mut torn = false;
        loop {
            let batch = self.next_batch();
            unreported += batch.dropped_before;
            if unreported > 0 {
                let text = format!("{}{}", if torn { "\n" } else { "" }, notice(unreported));
                if write(&mut out, text.as_bytes(), &mut torn).is_empty() {
                    unreported = 0;
                }
            }
            let unwritten = if unreported == 0 { write(&mut out, &batch.bytes, &mut torn) } else { &batch.bytes };
            let failed = count_lines(unwritten);
            unreported += failed;
            let mut state = self.lock();
            state.dropped_total += failed;
            state.finished += 1;
            if state.batches.is_empty() && state.dropped > 0 {
                // Report the gap now: the next line may be a long time away.
                state.push_batch(Vec::new());
            }
            self.batch_finished.notify_all();
        }
    }

    fn next_batch(&self) -> Batch {
        let mut state = self.lock();
        loop {
            if let Some(batch) = state.batches.pop_front() {
                state.queued_bytes -= batch.bytes.len();
                return batch;
            }
            state = self.batch_queued.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

fn count_lines(bytes: &[u8]) -> u64 {
    bytes.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// Writes as much as the output accepts and returns the rest. Updates `torn` to whether the output ends within a line.
fn write<'a>(out: &mut impl Write, mut bytes: &'a [u8], torn: &mut bool) -> &'a [u8] {
    while !bytes.is_empty() {
        match out.write(bytes) {
            Ok(written @ 1..) => {
                *torn = bytes[written - 1] != b'\n';
                bytes = &bytes[written..];
            }
            Err(e) if e.kind() == ErrorKind::Interrupted => {}
            Err(e) if e.kind() == ErrorKind::WouldBlock => thread::sleep(RETRY_INTERVAL),
            Ok(0) | Err(_) => break,
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// An output that fails once it holds `limit` bytes, and blocks while the test holds its lock.
    #[derive(Clone)]
    struct Output(Arc<Mutex<(Vec<u8>, usize)>>);

    impl Write for Output {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let (written, limit) = &mut *self.0.lock().unwrap();
            let accepted = bytes.len().min(*limit - written.len());
            written.extend_from_slice(&bytes[..accepted]);
            if accepted == 0 { Err(ErrorKind::StorageFull.into()) } else { Ok(accepted) }
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Output {
        fn text(&self) -> String {
            String::from_utf8(self.0.lock().unwrap().0.clone()).unwrap()
        }
    }

    fn start(capacity: usize, limit: usize) -> (Arc<Queue>, Output) {
        let (queue, output) = (Arc::new(Queue::new(capacity)), Output(Arc::new(Mutex::new((Vec::new(), limit)))));
        let (writer, out) = (Arc::clone(&queue), output.clone());
        thread::spawn(move || writer.write_to(out, |lines| format!("dropped {lines}\n")));
        (queue, output)
    }

    #[test]
    fn a_stalled_output_drops_lines_and_reports_how_many() {
        let (queue, output) = start(100, usize::MAX);
        let stall = output.0.lock().unwrap();
        (0..1000).for_each(|i| queue.push(format!("{i:04}\n").as_bytes()));
        queue.flush(Duration::from_millis(1));
        assert!(queue.lock().queued_bytes <= 100);
        drop(stall);
        queue.flush(TIMEOUT);
        let mut next = 0;
        for line in output.text().lines() {
            match line.strip_prefix("dropped ") {
                Some(count) => next += count.parse::<u64>().unwrap(),
                None => {
                    assert_eq!(line.parse(), Ok(next));
                    next += 1;
                }
            }
        }
        assert_eq!(next, 1000, "every line is either written in order or counted");
        assert!(queue.dropped_total() >= 960);
    }

    #[test]
    fn a_full_disk_drops_lines_and_the_log_resumes_on_a_new_line() {
        let (queue, output) = start(100, 6);
        for line in ["one\n", "two\n", "three\n"] {
            queue.push(line.as_bytes());
            queue.flush(TIMEOUT);
        }
        output.0.lock().unwrap().1 = usize::MAX;
        queue.push(b"four\n");
        queue.flush(TIMEOUT);
        assert_eq!((&*output.text(), queue.dropped_total()), ("one\ntw\ndropped 2\nfour\n", 2));
    }
}
