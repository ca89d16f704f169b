//! Requests to the admin servers of an ensemble.

use std::fmt;
use std::io::{self, BufReader, Read};
use std::time::Duration;

use bytes::Bytes;
use quorate_client::admin::{AdminClient, AdminError, Cause, DEFAULT_PORT, Response};
use quorate_client::probe::Transport;
use quorate_config::admin_address::host_of;
use quorate_config::client_tls::security;
use quorate_core::backup::{self, Frame, Status};
use quorate_core::ids::Zxid;
use quorate_core::lineage::Evidence;

use crate::args::Connection;
use crate::error::Error;

/// How long a stream may be silent. A working server sends something at least twice a second.
const STREAM_TIMEOUT: Duration = Duration::from_secs(4);
/// The size of the buffer through which a stream is read, in bytes.
const BUFFER_BYTES: usize = 64 << 10;
/// The content type of the command `transactions`.
const TRANSACTIONS: &str = "application/vnd.quorate.transactions.1";

/// Why a request failed.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// Another attempt will not help.
    Fatal(Error),
    /// The server's log does not have the transactions.
    Unavailable(String),
    /// The server is down or busy, or has no leader.
    Temporary(String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let fatal = |hint: &str| Self::Fatal(format!("{error}{hint}").into());
        match error.cause {
            Cause::Unauthorized => fatal("; pass --login-file FILE or --login USER:PASSWORD, and check the password"),
            Cause::UnknownCommand => fatal("; this needs a newer version of Quorate on the server"),
            Cause::Rejected | Cause::NeedsTls => fatal(""),
            Cause::Gone => Self::Unavailable(error.to_string()),
            Cause::Silent | Cause::Foreign | Cause::NotServing | Cause::RateLimited | Cause::Other => {
                Self::Temporary(error.to_string())
            }
        }
    }
}

impl From<Failure> for backup::Failure {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Fatal(error) => Self::Refused(error.message),
            Failure::Unavailable(why) => Self::Unavailable(why),
            Failure::Temporary(why) => Self::Temporary(why),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fatal(error) => error.fmt(f),
            Self::Unavailable(why) | Self::Temporary(why) => f.write_str(why),
        }
    }
}

/// What a server has reported about its committed history.
pub(crate) type History = (Status, Option<Evidence>);

/// The admin server of one member.
#[derive(Clone)]
pub(crate) struct Server(pub(crate) AdminClient);

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.address)
    }
}

/// Returns the servers that the options name.
pub(crate) fn servers(options: &Connection) -> Result<Vec<Server>, Error> {
    let Connection { target: options, credentials } = options;
    let authorization = match credentials.digest() {
        Some(login) if !login.contains(':') || login.contains(char::is_control) => {
            return Err(Error::usage("the credentials must be one line of the form USER:PASSWORD"));
        }
        Some(login) => format!("digest {login}"),
        // The connection's own identities: its address and its certificate.
        None => "ip".to_owned(),
    };
    let tls = security(&options.tls, None).map_err(Error::usage)?;
    let parse = |target: &str, has_admin_port: bool| {
        let mut client = AdminClient::parse(target, Transport::of(tls.as_deref())).map_err(Error::usage)?;
        if !has_admin_port {
            client.address = format!("{}:{DEFAULT_PORT}", host_of(&client.address));
        }
        client.authorization = Some(authorization.clone());
        Ok(Server(client.with_timeout(STREAM_TIMEOUT)))
    };
    match options.connect_string() {
        server if server.contains('/') => {
            Err(Error::usage("--server takes no chroot here: the admin server always works on the whole tree"))
        }
        _ if !options.admin.is_empty() => options.admin.iter().map(|target| parse(target, true)).collect(),
        server => server.split(',').map(|target| parse(target, false)).collect(),
    }
}

impl Server {
    pub(crate) fn temporary(&self, why: impl fmt::Display) -> Failure {
        Failure::Temporary(format!("{self}: {why}"))
    }

    pub(crate) fn broken(&self, e: &io::Error) -> Failure {
        self.0.broken(e).into()
    }

    /// Converts an error that arrives within a stream.
    pub(crate) fn refusal(&self, status: u16, why: &str) -> Failure {
        self.0.refusal(status, why).into()
    }

    /// Runs a command whose result is a stream with this content type.
    pub(crate) fn stream(&self, command: &str, content_type: &str) -> Result<BufReader<Response>, Failure> {
        Ok(BufReader::with_capacity(BUFFER_BYTES, self.0.stream(command, content_type)?))
    }

    /// Reads the next frame of the command `transactions`.
    fn frame(&self, body: &mut impl Read) -> Result<Frame, Failure> {
        let (mut length, mut bytes) = ([0; 4], Vec::new());
        body.read_exact(&mut length).map_err(|e| self.broken(&e))?;
        let length = u64::from(u32::from_be_bytes(length));
        // Memory is used only for bytes that arrive.
        bytes.reserve(length.min(2 << 20) as usize);
        body.take(length).read_to_end(&mut bytes).map_err(|e| self.broken(&e))?;
        match Frame::decode(&Bytes::from(bytes)) {
            None => Err(self.temporary("the stream is truncated or corrupt")),
            Some(Frame::Unavailable(why)) => Err(self.refusal(410, &why)),
            Some(Frame::Interrupted(why)) => Err(self.refusal(503, &why)),
            Some(Frame::Denied(why)) => Err(self.refusal(403, &why)),
            Some(frame) => Ok(frame),
        }
    }

    /// Returns the frames of the command `transactions` with these parameters. The last item is a failure.
    fn frames(&self, parameters: &str) -> impl Iterator<Item = Result<Frame, Failure>> + use<'_> {
        let command = format!("transactions?evidence=true{parameters}");
        let mut response = Some(self.stream(&command, TRANSACTIONS));
        std::iter::from_fn(move || {
            Some(response.take()?.and_then(|mut open| self.frame(&mut open).inspect(|_| response = Some(Ok(open)))))
        })
    }

    /// Returns the server's feed of the transactions after `after`, which ends with a failure.
    pub(crate) fn feed(&self, after: Zxid) -> impl Iterator<Item = Result<Frame, Failure>> {
        self.frames(&format!("&after={after}"))
    }

    /// Returns the server's committed history. This also checks the permission to take backups.
    pub(crate) fn status(&self) -> Result<History, Failure> {
        let mut evidence = None;
        for frame in self.frames("").take(2) {
            match frame? {
                Frame::Evidence(sent) => evidence = Some(sent),
                Frame::Status(status) => return Ok((status, evidence)),
                _ => break,
            }
        }
        Err(self.temporary("the stream does not begin with a status"))
    }
}
