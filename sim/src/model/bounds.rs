//! Models the default limits on the shape of a write (docs/limits.md).

use quorate_core::error::ErrorCode;

/// The most names in the path of a new znode.
pub(crate) const PATH_DEPTH: usize = 1000;
/// The most bytes in the path of a new znode, with its sequence number.
pub(crate) const PATH_BYTES: usize = 64 << 10;
/// The most bytes in the limits or the statistics of a quota.
pub(crate) const QUOTA_BYTES: usize = 256;

pub(super) fn check_new_path(path: &str, is_sequential: bool) -> Result<(), ErrorCode> {
    let bytes = path.len() + if is_sequential { 10 } else { 0 };
    if bytes > PATH_BYTES || path.matches('/').count() > PATH_DEPTH { Err(ErrorCode::BadArguments) } else { Ok(()) }
}

pub(super) fn check_data(path: &str, data: Option<&[u8]>) -> Result<(), ErrorCode> {
    let is_too_long = data.is_some_and(|data| data.len() > QUOTA_BYTES)
        && path.starts_with("/zookeeper/quota/")
        && (path.ends_with("/zookeeper_limits") || path.ends_with("/zookeeper_stats"));
    if is_too_long { Err(ErrorCode::BadArguments) } else { Ok(()) }
}
