//! The limits on the shape of a single request.

use serde::{Deserialize, Serialize};

/// The limits on the shape of a single request; 0 means no limit. They apply to new requests only, never to stored data
/// or to the transactions of another leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestBounds {
    /// The maximum number of names in the path of a new znode. A snapshot repeats the whole path of every znode, so a
    /// chain of znodes costs the square of its depth.
    pub path_depth: usize,
    /// The maximum length of the path of a new znode, in bytes.
    pub path_bytes: usize,
    /// The maximum number of entries in the ACL of a request.
    pub acl_entries: usize,
    /// The maximum number of identities of one connection. A permission check tests each of them.
    pub identities: usize,
}

impl RequestBounds {
    /// The maximum size in bytes of the data of a quota's limits or stats znode, which every write under the quota
    /// parses. ZooKeeper's tools write at most 125 bytes.
    pub const QUOTA_BYTES: usize = 256;
    /// The size in bytes of the longest reconfig request that is parsed before the client's permission is checked.
    pub const UNCHECKED_RECONFIG_BYTES: usize = 4096;
}

impl Default for RequestBounds {
    fn default() -> Self {
        Self { path_depth: 1000, path_bytes: 64 << 10, acl_entries: 32 << 10, identities: 256 }
    }
}
