//! Models the limits on the shape of a write (docs/limits.md).

use quorate_core::error::ErrorCode;
use quorate_core::wire::records::Acl;

use super::Settings;
use super::quota::quota_znode;

/// The default for the most names in the path of a new znode.
pub(crate) const PATH_DEPTH: usize = 1000;
/// The default for the most bytes in the path of a new znode, with its sequence number.
pub(crate) const PATH_BYTES: usize = 64 << 10;
/// The most bytes in the limits or the statistics of a quota.
pub(crate) const QUOTA_BYTES: usize = 256;

const fn exceeds(value: usize, limit: usize) -> bool {
    limit > 0 && value > limit
}

impl Settings {
    pub(super) fn check_new_path(&self, path: &str, is_sequential: bool) -> Result<(), ErrorCode> {
        let bytes = path.len() + if is_sequential { 10 } else { 0 };
        let is_refused = exceeds(bytes, self.path_bytes) || exceeds(path.matches('/').count(), self.path_depth);
        if is_refused { Err(ErrorCode::BadArguments) } else { Ok(()) }
    }

    pub(super) fn check_acl_length(&self, acl: Option<&[Acl<'_>]>) -> Result<(), ErrorCode> {
        if exceeds(acl.map_or(0, <[_]>::len), self.acl_entries) { Err(ErrorCode::InvalidAcl) } else { Ok(()) }
    }
}

pub(super) fn check_data(path: &str, data: Option<&[u8]>) -> Result<(), ErrorCode> {
    let is_too_long = data.is_some_and(|data| data.len() > QUOTA_BYTES) && quota_znode(path).is_some();
    if is_too_long { Err(ErrorCode::BadArguments) } else { Ok(()) }
}
