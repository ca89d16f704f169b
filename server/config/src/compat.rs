//! Keeps the trait implementations of released versions.

use std::panic::{RefUnwindSafe, UnwindSafe};

use crate::ServerConfig;
use crate::settings::Settings;

// Both were unwind safe before they held TLS keys. Those are replaced as a whole, so a panic cannot leave them half
// changed.
impl UnwindSafe for ServerConfig {}
impl RefUnwindSafe for ServerConfig {}
impl UnwindSafe for Settings {}
impl RefUnwindSafe for Settings {}
