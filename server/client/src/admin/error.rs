//! Why an admin command has failed. Only this module interprets the wording of an admin server's errors.

use std::fmt;
use std::io::{self, ErrorKind};

use hyper::header::LOCATION;

use super::{AdminClient, Response};
use crate::health::report::is_not_serving;
use crate::probe::Transport;

/// The start of the message for a connection that could not be opened.
pub(super) const CANNOT_CONNECT: &str = "cannot connect to the admin server: ";

/// The reasons for a failure that callers tell apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The port is closed, or the server has not responded in time.
    Silent,
    /// The response is not that of an admin server.
    Foreign,
    /// The port accepts only TLS.
    NeedsTls,
    /// The server is ZooKeeper, or a version of Quorate, that lacks the command.
    UnknownCommand,
    /// The server has no leader, or is still starting.
    NotServing,
    /// The credentials are missing or wrong, or lack a permission.
    Unauthorized,
    /// The server refuses the request for another reason, and would do so again.
    Rejected,
    /// The server no longer has what was requested.
    Gone,
    /// The command was run too recently.
    RateLimited,
    /// Any other failure.
    Other,
}

/// The failure of an admin command.
#[derive(Clone, Debug)]
pub struct AdminError {
    /// The reason, for callers that branch on it.
    pub cause: Cause,
    /// The HTTP status, if an admin server has reported the error.
    pub status: Option<u16>,
    /// The server's address.
    pub address: String,
    /// What went wrong, and the way out if one is known.
    pub why: String,
}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.address, self.why)
    }
}

impl std::error::Error for AdminError {}

impl AdminClient {
    pub(super) fn error(&self, cause: Cause, why: impl Into<String>) -> AdminError {
        AdminError { cause, status: None, address: self.address.clone(), why: why.into() }
    }

    /// Classifies an error that the server has reported, in a response or within a stream.
    #[must_use]
    pub fn refusal(&self, status: u16, why: &str) -> AdminError {
        let cause = match status {
            401 => Cause::Unauthorized,
            // This status also stands for a host name or a transport that is not allowed.
            403 if why.contains("uthoriz") || why.contains("uthenticat") => Cause::Unauthorized,
            400 | 403 => Cause::Rejected,
            410 => Cause::Gone,
            429 => Cause::RateLimited,
            // ZooKeeper reports these two with the status 200.
            _ if why.starts_with("Unknown command") => Cause::UnknownCommand,
            _ if is_not_serving(why) => Cause::NotServing,
            _ => Cause::Other,
        };
        AdminError { status: Some(status), ..self.error(cause, why) }
    }

    /// Describes a failure of the connection, such as one while a stream is read.
    #[must_use]
    pub fn broken(&self, error: &io::Error) -> AdminError {
        let tls_error = error.get_ref().and_then(|inner| inner.downcast_ref());
        match (error.kind(), tls_error, &self.probe.transport) {
            (_, Some(inner), Transport::Client(tls)) => self.error(Cause::Other, tls.explain(inner)),
            (ErrorKind::WouldBlock | ErrorKind::TimedOut, ..) => self.error(Cause::Silent, "timed out"),
            (ErrorKind::ConnectionRefused, ..) => self.error(Cause::Silent, error.to_string()),
            (ErrorKind::UnexpectedEof, ..) => self.error(Cause::Other, "the server closed the connection"),
            _ => self.error(Cause::Other, error.to_string()),
        }
    }

    pub(super) fn cannot_connect(&self, error: &io::Error) -> AdminError {
        let error = self.broken(error);
        AdminError { why: format!("{CANNOT_CONNECT}{}", error.why), ..error }
    }

    /// Describes a failure before the headers of a response have arrived.
    pub(super) fn no_response(&self, error: &io::Error) -> AdminError {
        let what = match error.kind() {
            _ if error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => return self.broken(error),
            ErrorKind::InvalidData => "the response is not HTTP",
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => "the server closed the connection",
            _ => return self.broken(error),
        };
        let tls = if matches!(self.probe.transport, Transport::Plain) { ", and pass --tls if it uses TLS" } else { "" };
        self.error(Cause::Foreign, format!("{what}; check that this is the port of an admin server{tls}"))
    }
}

impl Response {
    /// Describes a response that is not the JSON of an admin server.
    pub(super) fn foreign(&self, body: &[u8]) -> AdminError {
        let text = String::from_utf8_lossy(body);
        if text.contains("requires TLS") {
            return self.client.error(Cause::NeedsTls, "this port requires TLS: pass --tls --ca FILE");
        }
        let hint = match (self.status(), self.header(LOCATION.as_str())) {
            (300..=399, Some(location)) => format!("it redirects to {location}, so name that address"),
            (401 | 403 | 407, _) => "a proxy may have refused the request".to_owned(),
            (404, _) => "if the commands are under another path, use HOST:PORT/PATH".to_owned(),
            (502..=504, _) => "a proxy may be unable to reach the admin server".to_owned(),
            _ => "check that this is the port of an admin server".to_owned(),
        };
        let why = format!("unexpected response to {} ({}); {hint}", self.target, self.head.status);
        self.client.error(Cause::Foreign, why)
    }
}
