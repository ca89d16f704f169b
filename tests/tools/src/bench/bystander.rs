//! A client that stays on one server during a fault, and records what it sees.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::bench::servers::Side;
use crate::bench::writer::{Reply, SessionState, Writer};

/// The session timeout, in seconds.
pub(crate) const SESSION_SECONDS: u8 = 6;
/// ZooKeeper's clients send a ping after a third of the session timeout, and disconnect after two thirds of silence.
/// With three servers, they also give each a third to accept a connection.
const THIRD: Duration = Duration::from_secs(SESSION_SECONDS as u64 / 3);

/// The interval between two writes, and so the resolution of a pause. A write does not wait for the previous one,
/// because etcd leaves a write that it has forwarded to a silent leader unanswered for seconds.
const INTERVAL: Duration = Duration::from_millis(100);

/// A write that has succeeded.
#[derive(Clone, Copy, Debug)]
struct Ack {
    sent: Instant,
    at: Instant,
}

/// What a client has seen.
#[derive(Debug, Default)]
pub(crate) struct Observations {
    /// The successful writes, in the order of their replies.
    acks: Vec<Ack>,
    /// When the last reply of any kind arrived.
    last_reply: Option<Instant>,
    pub(crate) was_disconnected: bool,
    pub(crate) has_expired: bool,
}

impl Observations {
    /// Returns the longest time between `from` and `to` in which no write succeeded.
    pub(crate) fn longest_pause(&self, from: Instant, to: Instant) -> Duration {
        let inside = self.acks.iter().map(|ack| ack.at).filter(|at| (from..to).contains(at));
        let times: Vec<Instant> = [from].into_iter().chain(inside).chain([to]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// Returns how long the writes that were due between `from` and `to` took, in ms. A write that was lost or could
    /// not be sent lasts until a later one succeeds, or until `to`.
    pub(crate) fn latencies_ms(&self, from: Instant, to: Instant) -> Vec<f64> {
        let latency = |due: Instant| match self.acks.iter().find(|ack| ack.sent >= due && ack.at < to) {
            Some(ack) if ack.sent < due + INTERVAL * 2 => ack.at - ack.sent,
            Some(ack) => ack.at - due,
            None => to - due,
        };
        let due = (0..).map(|n| from + INTERVAL * n).take_while(|due| *due < to);
        due.map(|due| latency(due).as_secs_f64() * 1e3).collect()
    }
}

/// A client of one server, which either writes or only keeps its session alive.
#[derive(Debug)]
pub(crate) struct Bystander {
    server: SocketAddr,
    pub(crate) writes: bool,
    seen: Mutex<Observations>,
}

impl Bystander {
    pub(crate) fn new(server: SocketAddr, writes: bool) -> Self {
        Self { server, writes, seen: Mutex::default() }
    }

    pub(crate) fn seen(&self) -> MutexGuard<'_, Observations> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a write that was sent after `since` has succeeded or, without writes, a ping was answered.
    pub(crate) fn is_served(&self, since: Instant) -> bool {
        let seen = self.seen();
        if self.writes { seen.acks.iter().any(|ack| ack.sent > since) } else { seen.last_reply > Some(since) }
    }

    /// Runs the client until `stop` is set. It reconnects to the same server, and replaces an expired session.
    pub(crate) fn run(&self, side: &Side, stop: &AtomicBool) {
        let mut session = SessionState::new(i32::from(SESSION_SECONDS) * 1000);
        while !stop.load(Ordering::Relaxed) {
            let connected = side.connect(self.server, &mut session, THIRD);
            self.seen().has_expired = session.expirations > 0;
            match connected {
                Ok(mut writer) => {
                    let is_lost = self.use_connection(&mut writer, stop).is_err();
                    self.seen().was_disconnected |= is_lost;
                }
                Err(_) => thread::sleep(INTERVAL),
            }
        }
    }

    fn use_connection(&self, writer: &mut Writer, stop: &AtomicBool) -> io::Result<()> {
        let has_session = matches!(writer, Writer::ZooKeeper { .. });
        let mut in_flight: Vec<(u32, Instant)> = Vec::new();
        let (mut due, mut last_reply) = (Instant::now(), Instant::now());
        while !stop.load(Ordering::Relaxed) {
            let now = Instant::now();
            if now >= due && self.writes {
                in_flight.push((writer.send()?, now));
                due = now + INTERVAL;
            } else if now >= due {
                writer.ping()?;
                due = now + THIRD;
            }
            let Some(reply) = writer.receive(due.min(now + INTERVAL))? else {
                if has_session && last_reply.elapsed() > THIRD * 2 {
                    return Err(ErrorKind::TimedOut.into());
                }
                continue;
            };
            last_reply = Instant::now();
            let mut seen = self.seen();
            seen.last_reply = Some(last_reply);
            if let Some(n) = in_flight.iter().position(|(number, _)| reply == Reply::Written(*number)) {
                seen.acks.push(Ack { sent: in_flight.remove(n).1, at: last_reply });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the observations of writes that were sent and answered at these times, and a clock, both in ms.
    fn seen(acks: &[(u64, u64)]) -> (Observations, impl Fn(u64) -> Instant) {
        let origin = Instant::now();
        let time = move |ms| origin + Duration::from_millis(ms);
        let acks = acks.iter().map(|&(sent, at)| Ack { sent: time(sent), at: time(at) }).collect();
        (Observations { acks, ..Observations::default() }, time)
    }

    #[test]
    fn a_pause_counts_from_the_start_of_the_fault_to_its_end() {
        let (seen, time) = seen(&[(0, 1), (700, 800), (900, 901), (5000, 5001)]);
        assert_eq!(seen.longest_pause(time(100), time(1000)), Duration::from_millis(700));
        assert_eq!(seen.longest_pause(time(100), time(3901)), Duration::from_secs(3));
    }

    #[test]
    fn a_lost_write_lasts_until_a_later_one_succeeds() {
        let (seen, time) = seen(&[(50, 60), (450, 500)]);
        let latencies: Vec<f64> = seen.latencies_ms(time(0), time(600)).into_iter().map(f64::round).collect();
        assert_eq!(latencies, [10.0, 400.0, 300.0, 50.0, 50.0, 100.0]);
    }
}
