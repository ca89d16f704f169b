//! Command-line options shared by all commands that connect to a server.

mod credentials;
mod sasl;
mod target;
mod tls;

pub use credentials::{Credentials, LOGIN_VARIABLE, login_or_environment};
pub use sasl::Sasl;
pub use target::Target;
pub use tls::Tls;
