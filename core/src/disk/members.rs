//! The file `quorate/members`: the configurations that this server's history depends on, but that no transaction in it
//! carries. They come from ZooKeeper, which can activate a configuration without one (docs/protocol/quorum.md 12).
//! A server with `--join` stores every active configuration here, because it has no server lines. With
//! it goes the identity of the ensemble, which is then known before the history has any transaction.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::config::Ensemble;
use crate::disk::Disk;
use crate::disk::epochs::{remove, replace};
use crate::disk::files::{name, side};
use crate::disk::frame::{frame_versioned, unframe_versioned};
use crate::disk::io::{Io, Job, Task, TaskOutcome};
use crate::disk::recover::Recovery;
use crate::event::{DiskOp, Lane, Outbox};
use crate::jute::Put as _;
use crate::lineage::{Identity, put_identity, read_identity};

/// The name of the file in the directory `quorate`.
pub const MEMBERS_FILE: &str = name::MEMBERS;
const MAGIC: i32 = 0x5152_4d42;
const VERSION: i32 = 1;
/// Starts the fields that format 2 appends. The header keeps version 1, so that earlier releases can read the file.
const FORMAT_2: i32 = 2;
/// The maximum size of the file in bytes. Each of its two texts fits in an election notification.
pub(super) const FILE_MAX: u64 = 2 * crate::wire::notification::FRAME_MAX as u64;

/// The texts of the configurations that no transaction carries.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct UnloggedMembers {
    pub(crate) active: Option<Bytes>,
    /// The configuration of the last NEWLEADER, which that leader may have activated.
    pub(crate) proposed: Option<Bytes>,
    /// The ensemble that the configurations are of.
    pub(crate) identity: Option<Identity>,
}

impl UnloggedMembers {
    fn encode(&self) -> Vec<u8> {
        frame_versioned(MAGIC, VERSION, |out| {
            out.put_buffer(self.active.as_deref());
            out.put_buffer(self.proposed.as_deref());
            if self.identity.is_some() {
                out.put_i32(FORMAT_2);
                put_identity(out, self.identity);
            }
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut r = unframe_versioned(MAGIC, VERSION, bytes)?;
        let mut text = || r.buffer().ok().map(|text| text.map(Bytes::copy_from_slice));
        let (active, proposed) = (text()?, text()?);
        let identity = if r.i32().is_ok_and(|format| format >= FORMAT_2) { read_identity(&mut r)? } else { None };
        Some(Self { active, proposed, identity })
    }
}

/// Returns the active configuration in the file, unless it has none or is corrupt.
#[must_use]
pub fn stored_members(file: &[u8]) -> Option<Ensemble> {
    Ensemble::read(core::str::from_utf8(&UnloggedMembers::decode(file)?.active?).ok()?)
}

/// Returns the file with which a stopped server starts as a member of `members`. `file` is the present one, if any.
#[must_use]
pub fn with_forced_members(file: &[u8], members: &Ensemble) -> Vec<u8> {
    let identity = UnloggedMembers::decode(file).and_then(|stored| stored.identity);
    UnloggedMembers { active: Some(members.text().into()), proposed: None, identity }.encode()
}

/// Returns the two steps that atomically replace the file.
pub(super) fn write(members: &UnloggedMembers) -> [Vec<DiskOp>; 2] {
    replace(name::MEMBERS_TMP, side(name::MEMBERS), members.encode())
}

impl Disk {
    pub(crate) fn unlogged_members(&self) -> UnloggedMembers {
        self.members.clone().unwrap_or_default()
    }

    /// Stores `members`, or removes the file if there are none. This becomes durable before any later disk operation.
    pub(crate) fn write_unlogged_members(&mut self, members: UnloggedMembers, out: &mut Outbox) {
        let members = Some(members).filter(|members| *members != UnloggedMembers::default());
        if self.dead || members == self.members {
            return;
        }
        let task = Task::new(TaskOutcome::Health);
        let task = match &members {
            Some(members) => task.steps(write(members)),
            None => task.step(remove(name::MEMBERS)),
        };
        self.members = members;
        self.tasks.push(task, &mut Io { out, jobs: &mut self.jobs });
    }

    /// Returns whether every write of the file has completed.
    pub(crate) fn are_members_durable(&self) -> bool {
        self.tasks.is_idle()
    }

    /// Reads `quorate/members` during recovery.
    pub(super) fn read_unlogged_members(&mut self, r: &mut Recovery, io: &mut Io<'_>) {
        let Some(file) = r.small(name::MEMBERS) else { return self.members = None };
        if !r.origin.is_described() {
            // The file describes another history, or ZooKeeper's own files have superseded it.
            io.op(Lane::Bulk, DiskOp::Unlink(side(name::MEMBERS)), Job::Unawaited);
            return self.members = None;
        }
        let members = UnloggedMembers::decode(file);
        if members.is_none() {
            self.provenance.stand_in_for_members();
            r.untrusted = Some("the file quorate/members is corrupt".into());
        }
        self.members = Some(members.unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_stays_readable() {
        let proposed = Bytes::from_static(b"server.1=a:2888:3888:participant\nversion=100000005");
        let members = UnloggedMembers { active: None, proposed: Some(proposed), identity: None };
        let sample = include_bytes!("../../tests/vectors/side-files/members-1");
        assert_eq!(members.encode(), sample);
        assert_eq!(UnloggedMembers::decode(sample), Some(members));
        assert_eq!(UnloggedMembers::decode(&sample[..sample.len() - 1]), None);
    }

    #[test]
    fn format_2_stays_readable() {
        let sample = include_bytes!("../../tests/vectors/side-files/members-2");
        let members = UnloggedMembers::decode(sample).expect("a valid file");
        assert_eq!(members.identity.map(|identity| identity.id.bits()), Some(0x0123_4567_89ab_cdef));
        assert_eq!(members.encode(), sample);
        assert_eq!(with_forced_members(sample, &stored_members(sample).expect("members")), sample);
    }
}
