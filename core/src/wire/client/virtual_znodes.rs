//! The virtual znodes through which a server tells Quorate's tools what ZooKeeper's protocol has no field for
//! (docs/protocol/client.md 5.6). They are in no tree, so every other server answers that they do not exist.

use alloc::format;
use alloc::string::String;

use crate::ids::Zxid;
use crate::wire::records::Owner;

/// The start of the path of every virtual znode.
pub const PREFIX: &str = "/zookeeper/quorate/";
/// The znode whose value is the server's [`WriteLimits`].
pub const LIMITS: &str = "/zookeeper/quorate/limits";
/// Followed by the path of a znode, this names a znode whose value is that znode's [`kind`].
pub const KIND: &str = "/zookeeper/quorate/kind";
/// The znode whose value is that of `/zookeeper/config`, always with the client ports.
pub const MEMBERS: &str = "/zookeeper/quorate/members";
const MZXID: &str = "/zookeeper/quorate/mzxid/";

/// Describes a znode's kind.
#[must_use]
pub fn kind(owner: Owner) -> String {
    match owner {
        Owner::None => "persistent".into(),
        Owner::Session(_) => "ephemeral".into(),
        Owner::Container => "container".into(),
        Owner::Ttl(ttl) => format!("ttl={ttl}"),
    }
}

/// Returns the path for a `check` that passes only while the znode `path` has this mzxid. Unlike a version, an mzxid
/// does not repeat when the znode is deleted and created again.
#[must_use]
pub fn mzxid_path(path: &str, mzxid: Zxid) -> String {
    format!("{MZXID}{:x}{}", mzxid.0, if path == "/" { "" } else { path })
}

/// The inverse of [`mzxid_path`].
pub(crate) fn parse_mzxid_path(path: &str) -> Option<(&str, Zxid)> {
    let rest = path.strip_prefix(MZXID)?;
    let (digits, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
    Some((path, Zxid(u64::from_str_radix(digits, 16).ok()?.cast_signed())))
}

/// The settings by which a server refuses writes. A limit of 0 is none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct WriteLimits {
    /// The memory estimate of the tree, in bytes.
    pub tree_bytes: u64,
    /// The memory budget, in bytes.
    pub budget_bytes: u64,
    /// The maximum number of names in the path of a new znode.
    pub path_depth: u64,
    /// The maximum length of the path of a new znode, in bytes.
    pub path_bytes: u64,
    /// Whether hard quotas are enforced.
    pub enforce_quota: bool,
}

impl WriteLimits {
    pub(crate) fn text(&self) -> String {
        let Self { tree_bytes, budget_bytes, path_depth, path_bytes, enforce_quota } = self;
        format!(
            "tree_bytes={tree_bytes}\nbudget_bytes={budget_bytes}\npath_depth={path_depth}\npath_bytes={path_bytes}\n\
             enforce_quota={enforce_quota}\n"
        )
    }

    /// Parses the value of [`LIMITS`]. Unknown keys are ignored.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        let text = core::str::from_utf8(value).ok()?;
        let get = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        Some(Self {
            tree_bytes: get("tree_bytes")?.parse().ok()?,
            budget_bytes: get("budget_bytes")?.parse().ok()?,
            path_depth: get("path_depth")?.parse().ok()?,
            path_bytes: get("path_bytes")?.parse().ok()?,
            enforce_quota: get("enforce_quota")?.parse().ok()?,
        })
    }
}
