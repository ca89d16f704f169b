//! Command-line options shared by all commands that connect to a server.

mod credentials;
mod sasl;
mod target;
mod tls;

pub use credentials::{Credentials, LOGIN_VARIABLE};
pub use sasl::Sasl;
pub use target::{DEFAULT_SERVER, Target};
pub use tls::Tls;
