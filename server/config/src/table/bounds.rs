//! Keys for the limits on the shape of a single request.

use super::{MAX, int, to_usize};
use crate::key::Key;
use crate::key::Property::File;

const OWN: &str = "ZooKeeper does not have this key or this limit.";

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("quorate.limits.pathDepth", File, "levels", "1000",
        int(0, MAX, |s, v| s.peer.limits.bounds.path_depth = to_usize(v)),
        "The maximum depth of a new znode. A deeper create fails with BadArguments (-8). 0 means no limit.").java(OWN),
    Key::new("quorate.limits.pathBytes", File, "bytes", "65536",
        int(0, MAX, |s, v| s.peer.limits.bounds.path_bytes = to_usize(v)),
        "The maximum length of a new znode's path. A longer create fails with BadArguments (-8). 0 means no \
         limit.").java(OWN),
    Key::new("quorate.limits.aclEntries", File, "entries", "32768",
        int(0, MAX, |s, v| s.peer.limits.bounds.acl_entries = to_usize(v)),
        "The maximum number of entries in the ACL of a create or setACL. A longer ACL fails with InvalidACL (-114). 0 \
         means no limit.").java(OWN),
    Key::new("quorate.limits.identities", File, "identities", "256",
        int(0, MAX, |s, v| s.peer.limits.bounds.identities = to_usize(v)),
        "The maximum number of identities of one connection, including its IP address. A further login fails with \
         AuthFailed (-115) and closes the connection. 0 means no limit.").java(OWN),
];
