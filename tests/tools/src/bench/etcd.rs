//! Finds the etcd that `--against etcd` measures, and calls its gRPC API.
//!
//! etcd's JSON gateway would add its own CPU time and latency to etcd's results, and an asynchronous gRPC library would
//! add a runtime to the client of one side only. Two small unary calls need little of HTTP/2 (RFC 9113): the client
//! sends literal headers, and decodes none, because a call has succeeded exactly if a message arrives.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Once;
use std::time::{Duration, Instant};
use std::{env, io};

use crate::bench::frames::Frames;
use crate::bench::program;

/// The environment variable that selects a binary other than the `etcd` in the search path.
const BINARY_VARIABLE: &str = "ETCD_BINARY";

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const LENGTH_BYTES: usize = 3;
const HEADER_BYTES: usize = 9;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// The size of a connection's flow-control window at the start, in bytes.
const INITIAL_WINDOW: usize = 65_535;
/// The size of the flag and the length before a gRPC message, in bytes.
const MESSAGE_PREFIX_BYTES: usize = 5;

/// Returns the command that starts etcd with its default settings.
pub(crate) fn command() -> Command {
    let binary = env::var_os(BINARY_VARIABLE).filter(|value| !value.is_empty());
    let mut command = Command::new(binary.unwrap_or_else(|| OsString::from("etcd")));
    // etcd takes settings from these.
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ETCD_")) {
        command.env_remove(name);
    }
    command
}

/// Fails unless etcd can be started. The first call reports its version on standard error.
pub(crate) fn check_installed() -> io::Result<()> {
    static REPORTED: Once = Once::new();
    let version = program::output(command().arg("--version")).map_err(|e| {
        io::Error::other(format!(
            "cannot start etcd: {e}\nInstall it (apt-get install etcd-server, or from conda-forge), or set \
             {BINARY_VARIABLE} to its binary"
        ))
    })?;
    REPORTED.call_once(|| eprintln!("comparing with {}", version.lines().next().unwrap_or_default()));
    Ok(())
}

/// The end of a call.
#[derive(Debug)]
pub(crate) struct Response {
    /// The number that identifies the call on its connection.
    pub(crate) call: u32,
    /// The response message, or `None` if the call failed.
    pub(crate) message: Option<Vec<u8>>,
}

/// A gRPC connection to one member.
#[derive(Debug)]
pub(crate) struct Connection {
    frames: Frames,
    next_stream: u32,
    /// The data that has arrived for calls that have not ended yet.
    partial: BTreeMap<u32, Vec<u8>>,
    /// The number of received bytes that have not been returned to the server's flow-control window.
    consumed: usize,
}

impl Connection {
    pub(crate) fn open(server: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let mut frames = Frames::connect(server, timeout, LENGTH_BYTES, HEADER_BYTES)?;
        frames.send(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat())?;
        Ok(Self { frames, next_stream: 1, partial: BTreeMap::new(), consumed: 0 })
    }

    /// Starts a put, and returns the number of the call.
    pub(crate) fn put(&mut self, key: &str, value: &[u8]) -> io::Result<u32> {
        let mut request = Vec::new();
        for (field, bytes) in [(1, key.as_bytes()), (2, value)] {
            request.push(field << 3 | LENGTH_DELIMITED);
            put_short(&mut request, bytes);
        }
        self.call("/etcdserverpb.KV/Put", &request)
    }

    /// Returns whether the member reports that it is the leader.
    pub(crate) fn is_leader(&mut self, deadline: Instant) -> io::Result<bool> {
        self.call("/etcdserverpb.Maintenance/Status", &[])?;
        let status = self.receive(deadline)?.and_then(|response| response.message);
        Ok(status.is_some_and(|status| reports_leadership(&status)))
    }

    /// Starts a call. It ignores the server's flow-control window, which etcd refills as it reads.
    fn call(&mut self, method: &str, request: &[u8]) -> io::Result<u32> {
        let stream = self.next_stream;
        self.next_stream += 2;
        // Entries 3 and 6 of HPACK's static table are `:method: POST` and `:scheme: http`.
        let mut headers = vec![0x83, 0x86];
        for (name, value) in
            [(":path", method), (":authority", "etcd"), ("content-type", "application/grpc"), ("te", "trailers")]
        {
            headers.push(0);
            put_short(&mut headers, name.as_bytes());
            put_short(&mut headers, value.as_bytes());
        }
        let data = [&[0][..], &(request.len() as u32).to_be_bytes(), request].concat();
        let both = [frame(HEADERS, END_HEADERS, stream, &headers), frame(DATA, END_STREAM, stream, &data)];
        self.frames.send(&both.concat()).map(|()| stream)
    }

    /// Returns the next call that ends, or `None` if none has by `deadline`.
    pub(crate) fn receive(&mut self, deadline: Instant) -> io::Result<Option<Response>> {
        while let Some(bytes) = self.frames.receive(deadline)? {
            let (kind, flags, payload) = (bytes[3], bytes[4], &bytes[HEADER_BYTES..]);
            let call = u32::from_be_bytes([bytes[5], bytes[6], bytes[7], bytes[8]]);
            match kind {
                DATA => {
                    self.partial.entry(call).or_default().extend_from_slice(payload);
                    self.consumed += payload.len();
                    if self.consumed > INITIAL_WINDOW / 2 {
                        let increment = std::mem::take(&mut self.consumed) as u32;
                        self.frames.send(&frame(WINDOW_UPDATE, 0, 0, &increment.to_be_bytes()))?;
                    }
                }
                HEADERS if flags & END_STREAM == 0 => {}
                HEADERS | RST_STREAM => {
                    let data = self.partial.remove(&call).unwrap_or_default();
                    return Ok(Some(Response { call, message: data.get(MESSAGE_PREFIX_BYTES..).map(<[u8]>::to_vec) }));
                }
                SETTINGS if flags & ACK == 0 => self.frames.send(&frame(SETTINGS, ACK, 0, &[]))?,
                PING if flags & ACK == 0 => self.frames.send(&frame(PING, ACK, 0, payload))?,
                GOAWAY => return Err(io::Error::other("etcd closed the connection")),
                _ => {}
            }
        }
        Ok(None)
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Appends a string with a one-byte length, which HPACK and Protocol Buffers encode alike.
fn put_short(out: &mut Vec<u8>, bytes: &[u8]) {
    assert!(bytes.len() < 127, "the length must fit into one byte");
    out.push(bytes.len() as u8);
    out.extend_from_slice(bytes);
}

/// The wire types of Protocol Buffers that a `StatusResponse` uses.
const VARINT: u8 = 0;
const LENGTH_DELIMITED: u8 = 2;

/// Returns whether `leader` (field 4) of a `StatusResponse` is the `member_id` (2) of its `header` (1).
fn reports_leadership(status: &[u8]) -> bool {
    let member = field(status, 1).and_then(|header| field(header, 2));
    member.is_some() && member == field(status, 4)
}

/// Returns the encoded value of a message's field.
fn field(mut message: &[u8], number: u8) -> Option<&[u8]> {
    loop {
        let (&tag, rest) = message.split_first()?;
        let (varint, rest) = rest.split_at(rest.iter().position(|byte| *byte < 0x80)? + 1);
        let value;
        (value, message) = match tag & 7 {
            VARINT => (varint, rest),
            LENGTH_DELIMITED => {
                rest.split_at_checked(varint.iter().rev().fold(0, |n, byte| n << 7 | usize::from(byte & 0x7f)))?
            }
            _ => return None,
        };
        if tag >> 3 == number {
            return Some(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_leader_reports_leadership() {
        let status = |leader: u8| [0x0a, 5, 0x08, 7, 0x10, 0x81, 1, 0x12, 1, b'3', 0x20, 0x81, leader];
        assert!(reports_leadership(&status(1)));
        assert!(!reports_leadership(&status(2)));
        assert!((0..13).all(|length| !reports_leadership(&status(1)[..length])));
    }
}
