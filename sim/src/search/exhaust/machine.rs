//! A cloneable server with its process, disk and disk queues, and the connections between servers.

use std::collections::VecDeque;
use std::hash::Hasher as _;
use std::rc::Rc;

use bytes::Bytes;
use quorate_core::event::{DiskOp, Event, Lane, Port, Role};
use quorate_core::ids::{DiskOpId, LinkId, Millis, Zxid};

use super::memo::{Drive, Process, StateHasher};
use crate::disk::SimDisk;

/// An operation in the queue of a disk.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) ticket: DiskOpId,
    pub(super) op: DiskOp,
    /// The hash of the operation.
    pub(super) mark: u64,
}

/// One server.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    pub(super) process: Option<Rc<Process>>,
    pub(super) drive: Rc<Drive>,
    /// The disk queues: first the log lane, then the bulk lane.
    pub(super) lanes: [VecDeque<Rc<Queued>>; 2],
    pub(super) listening: [bool; 3],
    pub(super) incarnation: u32,
    /// The id of the next link that this process accepts.
    accepted: u64,
    pub(super) role: Role,
    /// Whether the server is an established leader or an up-to-date learner.
    pub(super) serves: bool,
    /// Set if the tree has changed since it was last checked: its zxid, and whether it was replaced.
    pub(super) moved: Option<(Zxid, bool)>,
}

impl Machine {
    pub(super) fn new(sector: usize) -> Self {
        Self {
            process: None,
            drive: Drive::new(SimDisk::new(sector)),
            lanes: Default::default(),
            listening: [false; 3],
            incarnation: 0,
            accepted: LinkId::ACCEPTED,
            role: Role::Recovering,
            serves: false,
            moved: None,
        }
    }

    pub(super) const fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Whether it is an established leader.
    pub(super) fn leads(&self) -> bool {
        self.is_up() && self.serves && self.role == Role::Leading
    }

    pub(super) const fn accept(&mut self) -> LinkId {
        self.accepted += 1;
        LinkId(self.accepted - 1)
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.process.as_ref().and_then(|p| p.peer.next_deadline())
    }

    /// Hashes the state of this server.
    pub(super) fn mark(&self, mark: &mut StateHasher) {
        let Self { process, drive, lanes, listening, incarnation, accepted, role, serves, moved: _ } = self;
        mark.write_u64(process.as_ref().map_or(0, |p| p.mark));
        mark.write_u64(drive.mark);
        for lane in lanes {
            mark.write_usize(lane.len());
            for queued in lane {
                mark.write_u64(queued.ticket.0);
                mark.write_u64(queued.mark);
            }
        }
        let [client, election, quorum] = listening.map(u32::from);
        mark.write_u32(client | election << 1 | quorum << 2 | u32::from(*serves) << 3 | (*role as u32) << 4);
        mark.write_u32(*incarnation);
        mark.write_u64(*accepted);
    }

    /// Stops the process and keeps the disk.
    pub(super) fn end(&mut self) {
        self.process = None;
        self.lanes = Default::default();
        self.listening = [false; 3];
        self.incarnation += 1;
        self.accepted = LinkId::ACCEPTED;
        self.role = Role::Recovering;
        self.serves = false;
        self.moved = None;
    }

    /// Returns whether the next operation on this lane is an fsync. The search chooses when an fsync completes; other
    /// operations complete immediately.
    pub(super) fn syncs(&self, lane: usize) -> bool {
        self.lanes[lane].front().is_some_and(|queued| matches!(queued.op, DiskOp::Fsync(_) | DiskOp::FsyncDir(_)))
    }

    pub(super) fn note(&mut self, event: &Event) {
        match event {
            Event::RoleChanged { role, .. } => {
                self.role = *role;
                self.serves = false;
            }
            Event::Established { .. } | Event::UpToDate { .. } => self.serves = true,
            Event::Applied { zxid, .. } => {
                let replaced = self.moved.is_some_and(|(_, replaced)| replaced);
                self.moved = Some((*zxid, replaced));
            }
            Event::TreeReplaced { zxid, .. } => self.moved = Some((*zxid, true)),
            _ => {}
        }
    }
}

/// Returns the array index of a port.
pub(super) const fn number(port: Port) -> usize {
    match port {
        Port::Client => 0,
        Port::Election => 1,
        Port::Quorum => 2,
    }
}

/// Returns the array index of a disk lane.
pub(super) fn lane_number(lane: Lane) -> usize {
    usize::from(lane == Lane::Bulk)
}

/// One end of a connection.
#[derive(Clone, Debug)]
pub(super) struct End {
    pub(super) node: usize,
    pub(super) link: LinkId,
    pub(super) open: bool,
    pub(super) paused: bool,
    /// The data in flight to this end, oldest first. `None` means that the other end has closed.
    pub(super) inbound: VecDeque<Option<Bytes>>,
}

/// A connection between two servers. End 0 initiated it.
#[derive(Clone, Debug)]
pub(super) struct Conn {
    /// A unique id that is never reused.
    pub(super) id: u64,
    pub(super) port: Port,
    pub(super) ends: [End; 2],
}

impl Conn {
    pub(super) fn new(id: u64, port: Port, initiator: (usize, LinkId), acceptor: (usize, LinkId)) -> Self {
        let end = |(node, link)| End { node, link, open: true, paused: false, inbound: VecDeque::new() };
        Self { id, port, ends: [end(initiator), end(acceptor)] }
    }

    /// Returns whether anything can be delivered to end `e`.
    pub(super) fn can_deliver(&self, e: usize) -> bool {
        let end = &self.ends[e];
        end.open && !end.paused && !end.inbound.is_empty()
    }

    /// Closes end `e`. The other end sees the close after the data in flight, which is dropped if `lost` is set.
    pub(super) fn close(&mut self, e: usize, lost: bool) {
        if std::mem::replace(&mut self.ends[e].open, false) {
            self.ends[e].inbound.clear();
            let other = &mut self.ends[1 - e];
            if lost {
                other.inbound.clear();
            }
            other.inbound.push_back(None);
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.ends.iter().all(|end| !end.open)
    }
}
