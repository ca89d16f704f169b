//! The interfaces between the event loop, the state machine and the host process.

use std::io::Read;
use std::net::SocketAddr;

use quorate_core::Peer;
use quorate_core::event::{AdminCommand, Event, Halt, Port};
use quorate_core::ids::{LinkId, Now};
pub use quorate_core::machine::Machine;
use quorate_core::sasl::{Answer, Step};

/// The response to a four-letter word.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FourLetterReply {
    /// The text to send before the connection is closed.
    pub text: String,
    /// The admin command that the word triggers, if any.
    pub command: Option<AdminCommand>,
}

/// Callbacks into the process that hosts the state machine, for logging, metrics and four-letter words. They run in the
/// event loop and must not block.
pub trait Host<M> {
    /// Called for each event that the state machine reports.
    fn event(&mut self, now: Now, event: &Event);
    /// Returns the response to a four-letter word. The client's address is `None` if it is no longer available.
    fn four_letter(&mut self, now: Now, machine: &M, client: Option<SocketAddr>, word: [u8; 4]) -> FourLetterReply;
    /// Returns the response to a word that may be too long to build at once. It is read as the client receives it, and
    /// a read error resets the connection. With `None`, [`Host::four_letter`] is called.
    fn four_letter_stream(
        &mut self,
        now: Now,
        machine: &M,
        client: Option<SocketAddr>,
        word: [u8; 4],
    ) -> Option<Box<dyn Read + Send + Sync>> {
        let (_, _, _, _) = (now, machine, client, word);
        None
    }
    /// Called when the event loop is woken, for example by [`Remote::wake`](crate::Remote::wake), so that the host can
    /// serve requests from other threads. The returned commands are passed to the state machine.
    fn woken(&mut self, now: Now, machine: &M) -> Vec<AdminCommand> {
        let (_, _) = (now, machine);
        Vec::new()
    }
    /// Called before connecting to another server, with that server's configured address.
    fn connecting(&mut self, link: LinkId, address: &str) {
        let (_, _) = (link, address);
    }
    /// Handles a SASL authentication step. Return `None` to deliver the result later through
    /// [`Remote::answer_login`](crate::Remote::answer_login).
    fn login(&mut self, step: &Step) -> Option<Answer> {
        let _ = step;
        Some(Answer::Refused("this server does not support SASL authentication".to_owned()))
    }
    /// Called when a TLS handshake fails, either side rejects the other, or a TLS record is invalid. The state machine
    /// may not know about the connection.
    fn refused(&mut self, now: Now, port: Port, remote: Option<SocketAddr>, why: &str) {
        let (_, _, _, _) = (now, port, remote, why);
    }
    /// Called when a connection to another server is closed because its bytes have changed on their way.
    fn checksum_mismatch(&mut self, now: Now, port: Port) {
        let (_, _) = (now, port);
    }
    /// Called every few seconds while a shutdown stores data that may exist only in memory.
    fn shutdown_goes_on(&mut self) {}
    /// Called when a port starts listening.
    fn listening(&mut self, port: Port, address: SocketAddr) {
        let (_, _) = (port, address);
    }
}

/// The host of a program that needs no callbacks. It ignores events, and responds to no four-letter word.
impl Host<Peer> for () {
    fn event(&mut self, _: Now, _: &Event) {}
    fn four_letter(&mut self, _: Now, _: &Peer, _: Option<SocketAddr>, _: [u8; 4]) -> FourLetterReply {
        FourLetterReply::default()
    }
}

/// The reason why the event loop exited.
#[derive(Debug)]
pub enum ExitReason {
    /// The state machine halted.
    Halt(Halt),
    /// A requested shutdown did not finish in time.
    ShutdownTimeout,
    /// The client port cannot be bound. The message names the port, the cause and the fix.
    ClientPort(String),
    /// The election port cannot be bound, and all retries have failed.
    ElectionPort(String),
    /// An essential system call failed or a helper thread panicked.
    System(String),
}
