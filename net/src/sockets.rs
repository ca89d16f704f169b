//! The options of sockets, and the memory that the kernel holds for clients (docs/memory.md#sockets).

use mio::net::TcpStream;
use quorate_core::event::Port;
use socket2::SockRef;

/// The unsent bytes that the kernel takes for a quorum connection. PINGs wait behind them; its default is megabytes.
const QUORUM_UNSENT_BYTES: u32 = 128 << 10;
/// The buffers of a client's socket get 1/N of the memory limit, within these bounds in bytes.
const BUFFER_DIVISOR: u64 = 4096;
const MIN_BUFFER_BYTES: u64 = 64 << 10;
const MAX_BUFFER_BYTES: u64 = 1 << 20;
/// The kernel checks the limit on unsent bytes only when it begins a segment, which can have this many.
const SEGMENT_BYTES: u64 = 64 << 10;

fn buffer_bytes(memory_limit: Option<u64>) -> u64 {
    memory_limit.map_or(MAX_BUFFER_BYTES, |limit| (limit / BUFFER_DIVISOR).clamp(MIN_BUFFER_BYTES, MAX_BUFFER_BYTES))
}

fn unsent_bytes(memory_limit: Option<u64>) -> u64 {
    buffer_bytes(memory_limit) / 4
}

/// Returns the most bytes that the kernel holds for a client whose socket takes no more.
pub(crate) fn full_socket_bytes(memory_limit: Option<u64>) -> u64 {
    unsent_bytes(memory_limit) + SEGMENT_BYTES
}

/// Sets the options of a new connection. Errors are ignored: if it has already failed, the next read reports that.
pub(crate) fn configure(stream: &TcpStream, port: Port, keep_alive: bool, memory_limit: Option<u64>) {
    let socket = SockRef::from(stream);
    let _ = stream.set_nodelay(true);
    #[cfg(target_os = "linux")]
    let _ = match port {
        Port::Client => socket.set_tcp_notsent_lowat(unsent_bytes(memory_limit) as u32),
        Port::Quorum => socket.set_tcp_notsent_lowat(QUORUM_UNSENT_BYTES),
        Port::Election => Ok(()),
    };
    // A large server leaves the size to the kernel, which gives distant writers what they need.
    if port == Port::Client && buffer_bytes(memory_limit) < MAX_BUFFER_BYTES {
        let _ = socket.set_recv_buffer_size(buffer_bytes(memory_limit) as usize);
    }
    if keep_alive {
        let _ = socket.set_keepalive(true);
    }
}
