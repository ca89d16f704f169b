//! Keeps the public paths of released versions working after their items were moved or renamed.
//!
//! Each module here is re-exported, hidden, by the module whose former names it holds. New code must not use these
//! names.
#![allow(missing_docs)]

pub(crate) mod root {
    pub use crate::{ExitReason as Ended, TlsMode as Guard, TlsModes as Guards, TlsPeer as Other};
}

pub(crate) mod disk {
    pub use crate::disk::DirLock as Claim;
}

// The ports were unwind safe before they had TLS settings. A panic cannot leave those half changed: they are only read.
impl std::panic::UnwindSafe for crate::TlsModes {}
impl std::panic::RefUnwindSafe for crate::TlsModes {}
