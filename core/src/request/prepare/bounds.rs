//! Refuses writes whose shape would make later work grow with the product of two sizes (docs/limits.md).

use alloc::format;
use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::config::RequestBounds;
use crate::error::ErrorCode;
use crate::ids::Millis;
use crate::request::prepare::PrepareContext;
use crate::tree::quota::holds_quota_values;
use crate::wire::records::Acl;

/// The minimum interval between two warnings about the same limit, in ms.
const WARNING_INTERVAL_MS: Millis = 10_000;
/// The number of characters of a path that a warning shows.
const PATH_SHOWN: usize = 100;
/// The number of digits that a sequential create appends to its path.
const SEQUENCE_DIGITS: usize = 10;

#[derive(Clone, Copy)]
enum Limit {
    PathDepth,
    PathBytes,
    AclEntries,
    QuotaBytes,
}

impl Limit {
    /// Returns the error for the client, the name of the quantity, and the name of the limit.
    const fn describe(self) -> (ErrorCode, &'static str, &'static str) {
        match self {
            Self::PathDepth => (ErrorCode::BadArguments, "path depth", "quorate.limits.pathDepth"),
            Self::PathBytes => (ErrorCode::BadArguments, "path bytes", "quorate.limits.pathBytes"),
            Self::AclEntries => (ErrorCode::InvalidAcl, "ACL entries", "quorate.limits.aclEntries"),
            Self::QuotaBytes => (ErrorCode::BadArguments, "bytes of quota text", "maximum"),
        }
    }
}

/// Rate-limits the warnings about each limit separately, so that one cannot hide another.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct BoundWarnings {
    /// The earliest time of the next warning about each [`Limit`], in ms of the monotonic clock.
    next: [Millis; 4],
    text: Option<String>,
}

impl BoundWarnings {
    /// Takes the warning that is waiting to be logged, if any.
    pub(super) fn take(&mut self) -> Option<String> {
        self.text.take()
    }
}

impl PrepareContext<'_> {
    /// Checks the length and the depth of the path of a new znode.
    pub(super) fn check_new_path(&mut self, path: &str, sequential: bool) -> Result<(), ErrorCode> {
        let bytes = path.len() + if sequential { SEQUENCE_DIGITS } else { 0 };
        self.check_limit(Limit::PathBytes, bytes, self.rules.bounds.path_bytes, path)?;
        let max_depth = self.rules.bounds.path_depth;
        if path.len() <= max_depth {
            return Ok(());
        }
        self.check_limit(Limit::PathDepth, path.bytes().filter(|byte| *byte == b'/').count(), max_depth, path)
    }

    /// Checks the length of a requested ACL.
    pub(super) fn check_acl_length(&mut self, path: &str, list: Option<&[Acl<'_>]>) -> Result<(), ErrorCode> {
        self.check_limit(Limit::AclEntries, list.map_or(0, <[_]>::len), self.rules.bounds.acl_entries, path)
    }

    /// Checks the size of the data that is written to `path`, if that is the limits or stats znode of a quota.
    #[inline]
    pub(super) fn check_quota_text(&mut self, path: &str, data: Option<&[u8]>) -> Result<(), ErrorCode> {
        let bytes = data.map_or(0, <[u8]>::len);
        if bytes > RequestBounds::QUOTA_BYTES && holds_quota_values(path) {
            return Err(self.refuse(Limit::QuotaBytes, bytes, RequestBounds::QUOTA_BYTES, path));
        }
        Ok(())
    }

    fn check_limit(&mut self, limit: Limit, value: usize, max: usize, path: &str) -> Result<(), ErrorCode> {
        if max == 0 || value <= max { Ok(()) } else { Err(self.refuse(limit, value, max, path)) }
    }

    #[cold]
    fn refuse(&mut self, limit: Limit, value: usize, max: usize, path: &str) -> ErrorCode {
        let (code, quantity, key) = limit.describe();
        let next = &mut self.bound_warnings.next[limit as usize];
        if self.mono_ms >= *next {
            *next = self.mono_ms.saturating_add(WARNING_INTERVAL_MS);
            // The path is not validated yet, so it may contain control characters.
            let shown: String = path.chars().take(PATH_SHOWN).flat_map(char::escape_debug).collect();
            let more = if path.chars().nth(PATH_SHOWN).is_some() { "..." } else { "" };
            self.bound_warnings.text = Some(format!(
                "Request limit exceeded: refused {shown}{more} from session 0x{:x} [{quantity}={value}, {key}={max}]",
                self.session.0
            ));
        }
        code
    }
}
