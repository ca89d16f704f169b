//! SASL authentication of clients and other servers, without sending passwords over the network
//! (docs/protocol/client.md 9.3, docs/protocol/quorum.md 13).
//!
//! A `Peer` holds no passwords. It emits [`Action::Login`](crate::event::Action::Login), and its driver, which has the
//! credentials, responds with [`Input::Login`](crate::event::Input::Login). As a result, no recording or copy of a
//! `Peer` contains a password, and a slow system Kerberos library does not block it. [`CredentialStore`] computes that
//! response for DIGEST-MD5 and keeps no state between steps; `quorate_sim` uses it too.

mod credentials;
mod digest;
mod directives;
mod failures;
mod nonce;

use alloc::string::String;
use core::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::LinkId;
pub use credentials::{CredentialStore, Service};
pub use digest::{Account, Realm};
pub(crate) use failures::AuthFailures;
pub use nonce::Nonce;
#[doc(hidden)]
pub use nonce::NonceGenerator;

/// The maximum size of a SASL token, in bytes. A Kerberos ticket with the group memberships of a large company can
/// reach about 48 KiB.
pub const TOKEN_MAX: usize = 64 << 10;

/// One message of a SASL exchange. `Debug` shows only its length, because the content would allow offline password
/// guessing.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Token(pub Bytes);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a token of {} bytes", self.0.len())
    }
}

impl From<String> for Token {
    fn from(text: String) -> Self {
        Self(Bytes::from(text))
    }
}

/// Which party is authenticating to which in a SASL exchange.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Side {
    /// A client authenticates to this server.
    Client,
    /// Another server authenticates to this server.
    Acceptor,
    /// This server authenticates to another server.
    Initiator,
}

/// One step of a SASL exchange: a token received from the other side, for the driver to process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// The connection on which the exchange takes place.
    pub link: LinkId,
    /// Which party is authenticating to which.
    pub side: Side,
    /// An unpredictable value that stays the same for all steps of one exchange.
    pub nonce: Nonce,
    /// The previous token received, or `None` if this is the first step.
    pub before: Option<Token>,
    /// The token just received.
    pub token: Token,
}

/// The result of processing a SASL [`Step`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The exchange continues: send this token to the other side.
    Continue(Token),
    /// The other side has proved its identity.
    Proved {
        /// The authenticated name.
        name: String,
        /// The final token to send to the other side. It may be empty.
        token: Token,
    },
    /// Authentication failed, for this reason. The reason is logged, so it must never contain password material.
    Refused(String),
}
