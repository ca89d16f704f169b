//! The usual requests, for applications.

use alloc::vec;

use crate::wire::client::{Create, Request};
use crate::wire::records::{Acl, op, perm};

/// How long a znode lives, and whether the server appends a number to its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum CreateMode {
    /// It stays until it is deleted.
    Persistent,
    /// It is deleted with its session.
    Ephemeral,
    /// It is persistent, and numbered.
    PersistentSequential,
    /// It is ephemeral, and numbered.
    EphemeralSequential,
    /// It is deleted some time after its last child.
    Container,
}

impl<'a> Request<'a> {
    /// Creates a znode that everyone may read and change. For another ACL or a TTL, write a [`Create`].
    #[must_use]
    pub fn create(path: &'a str, data: &'a [u8], mode: CreateMode) -> Self {
        let (op, flags) = match mode {
            CreateMode::Persistent => (op::CREATE, 0),
            CreateMode::Ephemeral => (op::CREATE, 1),
            CreateMode::PersistentSequential => (op::CREATE, 2),
            CreateMode::EphemeralSequential => (op::CREATE, 3),
            CreateMode::Container => (op::CREATE_CONTAINER, 4),
        };
        let acl = Some(vec![Acl::world(perm::ALL)]);
        Self::Create(Create { op, path: Some(path.into()), data: Some(data), acl, flags, ttl: -1 })
    }

    /// Replaces the data of a znode. With a `version`, it fails unless the znode has that version.
    #[must_use]
    pub fn set_data(path: &'a str, data: &'a [u8], version: Option<i32>) -> Self {
        Self::SetData { path: Some(path.into()), data: Some(data), version: version.unwrap_or(-1) }
    }

    /// Deletes a znode. With a `version`, it fails unless the znode has that version.
    #[must_use]
    pub fn delete(path: &'a str, version: Option<i32>) -> Self {
        Self::Delete { path: Some(path.into()), version: version.unwrap_or(-1) }
    }

    /// Reads the stat of a znode. A watch is set even if the znode does not exist.
    #[must_use]
    pub fn exists(path: &'a str, watch: bool) -> Self {
        Self::Exists { path: Some(path.into()), watch }
    }

    /// Reads the data and the stat of a znode.
    #[must_use]
    pub fn get_data(path: &'a str, watch: bool) -> Self {
        Self::GetData { path: Some(path.into()), watch }
    }

    /// Reads the names of a znode's children.
    #[must_use]
    pub fn get_children(path: &'a str, watch: bool) -> Self {
        Self::GetChildren { path: Some(path.into()), watch }
    }
}
