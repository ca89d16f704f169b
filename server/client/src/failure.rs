//! The error type of commands: the message that zkCli would print, and a hint on what to do next.

use quorate_core::error::ErrorCode;

use crate::Error;

/// The failure of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The error message. It matches zkCli's wording where zkCli has the same error.
    pub text: String,
    /// Advice on what the user can do next.
    pub hint: Option<String>,
    /// The exit code of the process if this was its last command.
    pub code: u8,
    /// Why a request failed, where callers act on that.
    pub cause: Option<Cause>,
}

/// A reason for the failure of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The server responded with this error.
    Refused(ErrorCode),
    /// The connection was lost before the response arrived.
    ConnectionLoss,
}

/// The result of a command.
pub type Outcome<T = ()> = Result<T, Failure>;

impl Failure {
    /// Creates a failure with exit code 1 and no hint.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), hint: None, code: 1, cause: None }
    }

    /// Sets the hint, replacing any previous one.
    pub fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Returns whether the command failed because its connection was lost, so that a retry may succeed.
    pub fn is_connection_loss(&self) -> bool {
        self.cause == Some(Cause::ConnectionLoss)
    }

    /// Returns whether the command failed because the server refused a request with this code.
    pub fn is_refused(&self, code: ErrorCode) -> bool {
        self.cause == Some(Cause::Refused(code))
    }

    /// Describes the failure of a request on the znode `path`.
    pub(crate) fn of(error: Error, path: &str) -> Self {
        match error {
            Error::Refused(code) => Self { cause: Some(Cause::Refused(code)), ..refused(code, path) },
            Error::Lost(why) => Self {
                cause: Some(Cause::ConnectionLoss),
                ..Self::new(format!("{}\n{why}", keeper_error("ConnectionLoss", path)).trim_end())
            }
            .hint(
                "check that the server is running, or use other servers: -server HOST:PORT,HOST:PORT (in the \
                 shell: connect HOST:PORT)",
            ),
            Error::Closed => Self::new("Not connected").hint("use `connect` to open a new session"),
            Error::AuthFailed(why) => Self::new(format!("{}\n{why}", keeper_error("AuthFailed", path))).hint(
                "check the credentials; they come from --jaas, --sasl-users or --kerberos, or otherwise from \
                 CLIENT_JVMFLAGS",
            ),
            Error::Invalid(why) if !path.is_empty() && !path.starts_with('/') => {
                Self::new(why).hint(format!("use an absolute path: /{path}"))
            }
            Error::Invalid(why) => Self::new(why),
        }
    }
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self::new(text)
    }
}

/// Converts the result of a request into the result of a command.
pub trait At<T> {
    /// Turns an error into a [`Failure`] that names the znode `path`. An empty path names no znode.
    fn at(self, path: &str) -> Outcome<T>;
}

impl<T> At<T> for Result<T, Error> {
    fn at(self, path: &str) -> Outcome<T> {
        self.map_err(|e| Failure::of(e, path))
    }
}

fn keeper_error(what: &str, path: &str) -> String {
    if path.is_empty() { format!("KeeperErrorCode = {what}") } else { format!("KeeperErrorCode = {what} for {path}") }
}

fn refused(code: ErrorCode, path: &str) -> Failure {
    let about = |what: &str| Failure::new(format!("{what}: {path}"));
    match code {
        ErrorCode::NoNode => about("Node does not exist"),
        ErrorCode::NodeExists => about("Node already exists"),
        ErrorCode::NotEmpty => about("Node not empty").hint("use `deleteall` to delete it with all its descendants"),
        ErrorCode::NoChildrenForEphemerals => about("Ephemerals cannot have children"),
        ErrorCode::NotReadOnly => {
            about("Not a read-only call").hint("this server has lost its quorum and is read-only; try another server")
        }
        ErrorCode::InvalidAcl => about("Acl is not valid ")
            .hint("expected comma-separated scheme:id:perms entries, such as world:anyone:r,digest:USER:HASH:cdrwa"),
        ErrorCode::NoAuth => about("Insufficient permission ").hint(
            "authenticate with `addauth digest USER:PASSWORD`, and check the ACL with `getAcl`. `addauth` accepts \
             a wrong password without an error, but it grants no permissions",
        ),
        ErrorCode::BadArguments => about("Arguments are not valid ").hint(
            "a write also gets this error if the tree has reached the leader's memory budget; `quorate status` shows \
             that",
        ),
        ErrorCode::BadVersion => {
            about("version No is not valid ").hint("the znode has a different version; `stat` shows the current one")
        }
        ErrorCode::QuotaExceeded => about("Quota has exceeded ")
            .hint("`listquota` shows the limits; if it shows none, the tree has reached the leader's memory budget"),
        ErrorCode::ReconfigInProgress => {
            Failure::new("Another reconfiguration is in progress -- concurrent reconfigs not supported (yet)")
        }
        ErrorCode::NewConfigNoQuorum => Failure::new(
            "No quorum of new config is connected and up-to-date with the leader of last committed config - try \
             invoking reconfiguration after new servers are connected and synced",
        ),
        ErrorCode::ReconfigDisabled => Failure::new(keeper_error("Reconfig is disabled", path))
            .hint("the servers have reconfigEnabled=false, or do not support reconfiguration"),
        ErrorCode::Unimplemented => Failure::new(keeper_error("Unimplemented", path)).hint(
            "the server does not support this request: TTLs need extendedTypesEnabled=true, and \
                 reconfiguration needs an ensemble",
        ),
        ErrorCode::AuthFailed => Failure::new(keeper_error("AuthFailed", path)),
        ErrorCode::NoWatcher => Failure::new(keeper_error("No such watcher", path)),
        ErrorCode::SessionExpired => Failure::new(keeper_error("Session expired", path)),
        ErrorCode::SessionMoved => Failure::new(keeper_error("Session moved", path)),
        ErrorCode::EphemeralOnLocalSession => Failure::new(keeper_error("Ephemeral node on local session", path)),
        ErrorCode::ThrottledOp => {
            Failure::new(keeper_error("Op throttled due to high load", path)).hint("try again later")
        }
        ErrorCode::MarshallingError => Failure::new(keeper_error("MarshallingError", path)),
        ErrorCode::SessionClosedRequireSaslAuth => {
            Failure::new(keeper_error("Session closed because client failed to authenticate", path)).hint(
                "this server requires authentication: use --jaas FILE, --sasl-users FILE or --kerberos for SASL, or \
             `addauth` for another scheme (enforce.auth.schemes)",
            )
        }
        ErrorCode::Ok | ErrorCode::RuntimeInconsistency | ErrorCode::UnknownSession | ErrorCode::Other(_) => {
            Failure::new(keeper_error(&format!("{code:?} ({})", code.code()), path))
        }
    }
}
