//! Typed opcodes: the numbers in [`op`], grouped by which server handles them (docs/protocol/client.md 3).
//!
//! A received number is converted to an [`Opcode`] during decoding. Request handlers match on it without a wildcard, so
//! a new operation does not compile until every handler covers it.

use serde::{Deserialize, Serialize};

use crate::wire::records::op;

/// The type of a request or a transaction. ZooKeeper uses the same numbers for both.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub enum Opcode {
    /// A request that the client's own server answers from its local tree.
    Read(ReadOp),
    /// A request that the leader orders.
    Write(WriteOp),
    /// Adds an authenticated identity to the connection.
    Auth,
    /// Performs one step of SASL authentication.
    Sasl,
    /// Keeps the session alive.
    Ping,
    /// Ends the session.
    CloseSession,
    /// Creates a session. Only servers send this request; clients use the handshake (docs/protocol/client.md 8.4).
    CreateSession,
    /// Deletes a container or TTL znode. Only the leader issues this request (docs/protocol/client.md 8.4).
    DeleteContainer,
    /// Checks a znode's version. It is valid only inside a multi.
    Check,
    /// The type of a failed transaction or result. It is never a request.
    Error,
}

/// Requests that change nothing but watches.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[repr(i32)]
#[allow(missing_docs)]
pub enum ReadOp {
    Exists = op::EXISTS,
    GetData = op::GET_DATA,
    GetAcl = op::GET_ACL,
    GetChildren = op::GET_CHILDREN,
    GetChildren2 = op::GET_CHILDREN2,
    MultiRead = op::MULTI_READ,
    CheckWatches = op::CHECK_WATCHES,
    RemoveWatches = op::REMOVE_WATCHES,
    SetWatches = op::SET_WATCHES,
    SetWatches2 = op::SET_WATCHES2,
    AddWatch = op::ADD_WATCH,
    GetEphemerals = op::GET_EPHEMERALS,
    GetAllChildrenNumber = op::GET_ALL_CHILDREN_NUMBER,
    WhoAmI = op::WHO_AM_I,
}

/// Client requests that the leader must order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
#[repr(i32)]
#[allow(missing_docs)]
pub enum WriteOp {
    Create = op::CREATE,
    Create2 = op::CREATE2,
    CreateContainer = op::CREATE_CONTAINER,
    CreateTtl = op::CREATE_TTL,
    Delete = op::DELETE,
    SetData = op::SET_DATA,
    SetAcl = op::SET_ACL,
    Multi = op::MULTI,
    Reconfig = op::RECONFIG,
    /// A sync writes nothing, but later reads see every write that was ordered before it.
    Sync = op::SYNC,
}

impl ReadOp {
    /// Returns the number of the opcode on the wire.
    #[must_use]
    #[inline]
    pub const fn code(self) -> i32 {
        self as i32
    }
}

impl WriteOp {
    /// Returns the write operation with this number, or `None` for any other number.
    #[must_use]
    #[inline]
    pub const fn of(code: i32) -> Option<Self> {
        match Opcode::of(code) {
            Some(Opcode::Write(write)) => Some(write),
            _ => None,
        }
    }

    /// Returns the number of the opcode on the wire.
    #[must_use]
    #[inline]
    pub const fn code(self) -> i32 {
        self as i32
    }
}

impl Opcode {
    /// Returns the opcode with this number, if ZooKeeper defines one.
    #[must_use]
    #[inline]
    pub const fn of(code: i32) -> Option<Self> {
        Some(match code {
            op::EXISTS => Self::Read(ReadOp::Exists),
            op::GET_DATA => Self::Read(ReadOp::GetData),
            op::GET_ACL => Self::Read(ReadOp::GetAcl),
            op::GET_CHILDREN => Self::Read(ReadOp::GetChildren),
            op::GET_CHILDREN2 => Self::Read(ReadOp::GetChildren2),
            op::MULTI_READ => Self::Read(ReadOp::MultiRead),
            op::CHECK_WATCHES => Self::Read(ReadOp::CheckWatches),
            op::REMOVE_WATCHES => Self::Read(ReadOp::RemoveWatches),
            op::SET_WATCHES => Self::Read(ReadOp::SetWatches),
            op::SET_WATCHES2 => Self::Read(ReadOp::SetWatches2),
            op::ADD_WATCH => Self::Read(ReadOp::AddWatch),
            op::GET_EPHEMERALS => Self::Read(ReadOp::GetEphemerals),
            op::GET_ALL_CHILDREN_NUMBER => Self::Read(ReadOp::GetAllChildrenNumber),
            op::WHO_AM_I => Self::Read(ReadOp::WhoAmI),
            op::CREATE => Self::Write(WriteOp::Create),
            op::CREATE2 => Self::Write(WriteOp::Create2),
            op::CREATE_CONTAINER => Self::Write(WriteOp::CreateContainer),
            op::CREATE_TTL => Self::Write(WriteOp::CreateTtl),
            op::DELETE => Self::Write(WriteOp::Delete),
            op::SET_DATA => Self::Write(WriteOp::SetData),
            op::SET_ACL => Self::Write(WriteOp::SetAcl),
            op::MULTI => Self::Write(WriteOp::Multi),
            op::RECONFIG => Self::Write(WriteOp::Reconfig),
            op::SYNC => Self::Write(WriteOp::Sync),
            op::AUTH => Self::Auth,
            op::SASL => Self::Sasl,
            op::PING => Self::Ping,
            op::CLOSE_SESSION => Self::CloseSession,
            op::CREATE_SESSION => Self::CreateSession,
            op::DELETE_CONTAINER => Self::DeleteContainer,
            op::CHECK => Self::Check,
            op::ERROR => Self::Error,
            _ => return None,
        })
    }

    /// Returns the number of the opcode on the wire.
    #[must_use]
    #[inline]
    pub const fn code(self) -> i32 {
        match self {
            Self::Read(read) => read.code(),
            Self::Write(write) => write.code(),
            Self::Auth => op::AUTH,
            Self::Sasl => op::SASL,
            Self::Ping => op::PING,
            Self::CloseSession => op::CLOSE_SESSION,
            Self::CreateSession => op::CREATE_SESSION,
            Self::DeleteContainer => op::DELETE_CONTAINER,
            Self::Check => op::CHECK,
            Self::Error => op::ERROR,
        }
    }

    /// Returns whether the operation may occur in a multi or a multiRead. The server that executes the request checks
    /// which of the two allows it.
    #[must_use]
    pub(crate) const fn is_part(self) -> bool {
        match self {
            Self::Read(read) => matches!(read, ReadOp::GetData | ReadOp::GetChildren),
            Self::Write(write) => match write {
                WriteOp::Create
                | WriteOp::Create2
                | WriteOp::CreateContainer
                | WriteOp::CreateTtl
                | WriteOp::Delete
                | WriteOp::SetData => true,
                WriteOp::SetAcl | WriteOp::Multi | WriteOp::Reconfig | WriteOp::Sync => false,
            },
            Self::Check => true,
            Self::Auth
            | Self::Sasl
            | Self::Ping
            | Self::CloseSession
            | Self::CreateSession
            | Self::DeleteContainer
            | Self::Error => false,
        }
    }

    /// Returns whether a request with this opcode can result in a transaction of type `txn`. Any request can result in
    /// an error transaction.
    #[must_use]
    pub(crate) const fn may_become(self, txn: i32) -> bool {
        txn == op::ERROR
            || match self {
                // The transaction type depends on the create flags as well as the opcode.
                Self::Write(WriteOp::Create | WriteOp::Create2 | WriteOp::CreateContainer | WriteOp::CreateTtl) => {
                    matches!(txn, op::CREATE | op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL)
                }
                Self::Write(WriteOp::Reconfig) => matches!(txn, op::RECONFIG | op::SET_DATA),
                Self::Write(WriteOp::Delete | WriteOp::SetData | WriteOp::SetAcl | WriteOp::Multi)
                | Self::CloseSession
                | Self::CreateSession
                | Self::DeleteContainer
                | Self::Check => self.code() == txn,
                Self::Write(WriteOp::Sync) | Self::Read(_) | Self::Auth | Self::Sasl | Self::Ping | Self::Error => {
                    false
                }
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opcodes_round_trip() {
        let known = (-300..=300).filter_map(|code| Opcode::of(code).map(|op| (code, op)));
        assert_eq!(known.inspect(|(code, op)| assert_eq!(op.code(), *code)).count(), 32);
        assert_eq!([i32::MIN, i32::MAX, 0, 10].map(Opcode::of), [None; 4]);
    }
}
