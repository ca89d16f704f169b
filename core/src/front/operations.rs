//! Counts the requests of this server's clients by operation, in the groups of ZooKeeper's `op_count_*` metrics.

use serde::{Deserialize, Serialize};

use crate::wire::records::op;

/// The number of groups of operations.
const GROUPS: usize = 23;

/// Returns the index of an opcode's group. The variants of an operation, such as create and create2, share one.
const fn group(code: i32) -> Option<usize> {
    Some(match code {
        op::CREATE | op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => 0,
        op::DELETE | op::DELETE_CONTAINER => 1,
        op::EXISTS => 2,
        op::GET_DATA => 3,
        op::SET_DATA => 4,
        op::GET_ACL => 5,
        op::SET_ACL => 6,
        op::GET_CHILDREN | op::GET_CHILDREN2 => 7,
        op::SYNC => 8,
        op::PING => 9,
        op::CHECK => 10,
        op::MULTI => 11,
        op::RECONFIG => 12,
        op::CHECK_WATCHES => 13,
        op::REMOVE_WATCHES => 14,
        op::MULTI_READ => 15,
        op::SET_WATCHES | op::SET_WATCHES2 => 16,
        op::GET_EPHEMERALS => 17,
        op::GET_ALL_CHILDREN_NUMBER => 18,
        op::ADD_WATCH => 19,
        op::WHO_AM_I => 20,
        op::CREATE_SESSION => 21,
        op::CLOSE_SESSION => 22,
        _ => return None,
    })
}

/// The number of requests received for each operation, whatever their results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationCounts {
    groups: [u64; GROUPS],
    /// The requests with any other opcode, except authentication.
    others: u64,
}

impl OperationCounts {
    pub(super) const fn add(&mut self, code: i32) {
        match group(code) {
            Some(group) => self.groups[group] += 1,
            None if matches!(code, op::AUTH | op::SASL) => {}
            None => self.others += 1,
        }
    }

    /// Returns the number of requests with this opcode or a variant of it.
    #[must_use]
    pub fn of(&self, code: i32) -> u64 {
        group(code).map_or(0, |group| self.groups[group])
    }

    /// Returns the number of all requests, except those for authentication.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.groups.iter().sum::<u64>() + self.others
    }
}
