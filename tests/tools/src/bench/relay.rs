//! Delays TCP connections. The kernel's `netem` would do the same, but many kernels lack it.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// The maximum number of reads that are on their way in one direction.
const CHUNKS_MAX: usize = 1024;
const CHUNK_BYTES: usize = 64 << 10;

/// Forwards the connections to `from` to `to`, with `delay` in each direction, until the process exits.
pub(crate) fn start(from: SocketAddr, to: SocketAddr, delay: Duration) -> io::Result<()> {
    let listener = TcpListener::bind(from)?;
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            // If the server is not listening, dropping the connection tells the other server so.
            let _ = TcpStream::connect(to).and_then(|far| {
                forward(near.try_clone()?, far.try_clone()?, delay)?;
                forward(far, near, delay)
            });
        }
    });
    Ok(())
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, chunks) = mpsc::sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(n @ 1..) = from.read(&mut buffer)
            && sender.send((Instant::now() + delay, buffer[..n].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        let _ = chunks.iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}
