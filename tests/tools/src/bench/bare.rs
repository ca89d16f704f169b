//! Measures the kernel's cost of sending watch events from a bare loop, which is a lower bound for any server's
//! fan-out.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use mio::{Events, Interest, Poll, Token};

use crate::bench::servers::cpu_seconds;

/// A payload of the same size as a watch event in the fan-out benchmark.
const EVENT: [u8; 40] = [0; 40];

/// The number of sends to each connection before the measurement starts.
const WARM_UP: usize = 2;

/// Returns the CPU time per send in µs, one sample per round.
///
/// One thread sends the same bytes to `count` connections, and the calling thread reads them as the benchmark's clients
/// do. An error from the callback aborts the measurement.
pub(crate) fn sends(
    rounds: usize,
    round: Duration,
    count: usize,
    check_interrupt: impl Fn() -> io::Result<()>,
) -> io::Result<Vec<f64>> {
    if count == 0 {
        return Err(io::Error::other("cannot open any connections: raise the open file limit (ulimit -n)"));
    }
    let listener = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    let (mut near, mut far) = (Vec::with_capacity(count), Vec::with_capacity(count));
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(4096));
    for n in 0..count {
        let stream = TcpStream::connect(listener.local_addr()?)?;
        stream.set_nonblocking(true)?;
        let mut stream = mio::net::TcpStream::from_std(stream);
        poll.registry().register(&mut stream, Token(n), Interest::READABLE)?;
        far.push(stream);
        let (stream, _) = listener.accept()?;
        stream.set_nodelay(true)?;
        near.push(stream);
    }
    let (received, wait) = mpsc::channel();
    let sender = thread::spawn(move || -> io::Result<(Vec<f64>, Vec<TcpStream>)> {
        let all = |near: &mut [TcpStream]| -> io::Result<()> {
            near.iter_mut().try_for_each(|stream| stream.write_all(&EVENT))?;
            wait.recv().map_err(io::Error::other)
        };
        (0..WARM_UP).try_for_each(|_| all(&mut near))?;
        let mut results = Vec::with_capacity(rounds);
        for _ in 0..rounds {
            let (began, before, mut sent) = (Instant::now(), cpu_seconds("thread-self")?, 0);
            while began.elapsed() < round {
                all(&mut near)?;
                sent += near.len();
            }
            results.push((cpu_seconds("thread-self")? - before) * 1e6 / sent as f64);
        }
        // Return the connections to keep them open, because their other ends are still being read.
        Ok((results, near))
    });
    let (mut buffer, mut bytes) = (vec![0; 1 << 16], 0);
    'receive: while !sender.is_finished() {
        check_interrupt()?;
        poll.poll(&mut events, Some(Duration::from_millis(10)))?;
        for event in &events {
            loop {
                match far[event.token().0].read(&mut buffer) {
                    // The sender has failed, and joining its thread returns the error.
                    Ok(0) => break 'receive,
                    Ok(n) => bytes += n,
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                    Err(e) => return Err(e),
                }
            }
        }
        if bytes >= EVENT.len() * count {
            bytes -= EVENT.len() * count;
            // The sender may already have finished, so a closed channel is not an error.
            let _ = received.send(());
        }
    }
    sender.join().map_err(|_| io::Error::other("the sending thread panicked"))?.map(|(results, _)| results)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_round_has_a_sample() {
        let sends = |count| sends(2, Duration::from_millis(20), count, || Ok(()));
        let samples = sends(4).unwrap();
        assert!(samples.len() == 2 && samples.iter().all(|cpu| *cpu >= 0.0), "{samples:?}");
        assert!(sends(0).is_err());
    }
}
