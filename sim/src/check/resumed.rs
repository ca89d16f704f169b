//! Starts all checks again from the history that has survived an operator's step (docs/guarantees.md, "Operators'
//! steps").

use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use quorate_core::event::{Event, Role};
use quorate_core::ids::{Millis, SessionId};
use quorate_core::peer::Peer;
use quorate_core::wire::txn::decode_record;

use super::ancestry::TxnId;
use super::observe::{Check, Obs, Observation, Violation};
use super::proposals::ROOT;
use super::survivors::{Survivor, Survivors};
use super::{Checks, order};
use crate::disk::SimDisk;
use crate::spec::FaultKind;

/// The checks of one surviving ensemble. They ignore its other machines, and the sessions from before.
#[derive(Clone, Debug)]
pub(super) struct Resumed {
    pub(super) checks: Checks,
    first: usize,
    machines: BTreeSet<usize>,
    sessions: BTreeSet<SessionId>,
    conns: BTreeSet<u64>,
}

impl Resumed {
    /// Returns `None` if the history does not explain the trees, as after one with a gap was kept. `before` are the
    /// checks that the step has ended.
    pub(super) fn new(survivors: &Survivors<'_>, before: &Checks, has_digests: bool) -> Option<Self> {
        let mut checks = Checks::new(survivors.spec);
        checks.injected.clone_from(&before.injected);
        checks.clients.resume_after(&before.clients);
        checks.replay(&survivors.history)?;
        let g = &mut checks.proposals;
        (g.digests, g.joins) = (has_digests, g.joins || survivors.spec.has_operator());
        survivors.listed.into_iter().for_each(|size| g.scale([size; 2]));
        let first = survivors.machines.start;
        for server in &survivors.servers {
            checks.adopt(server.machine - first, server, survivors.now)?;
        }
        if survivors.is_healed {
            checks.healed();
        }
        let machines = survivors.servers.iter().map(|server| server.machine).collect();
        Some(Self { checks, first, machines, sessions: BTreeSet::new(), conns: BTreeSet::new() })
    }

    pub(super) fn observe(&mut self, observation: &Observation<'_>) -> Result<(), Violation> {
        let mut own = observation.clone();
        if let Some(node) = own.what.node_mut() {
            if !self.machines.contains(node) {
                return Ok(());
            }
            *node -= self.first;
        }
        let is_known = match own.what {
            Obs::Attached { conn, session, fresh, .. } => {
                self.sessions.extend(fresh.then_some(session));
                self.sessions.contains(&session) && self.conns.insert(conn)
            }
            Obs::Refused { session, .. } => self.sessions.contains(&session),
            ref other => other.conn().is_none_or(|conn| self.conns.contains(&conn)),
        };
        let checked = if is_known { self.checks.observe(&own) } else { Ok(()) };
        checked.map_err(|violation| Violation { node: violation.node.map(|n| n + self.first), ..violation })
    }

    pub(super) fn inspect(&mut self, node: usize, peer: &Peer, disk: &SimDisk) -> Result<(), Violation> {
        if self.machines.contains(&node) { self.checks.inspect(node - self.first, peer, disk) } else { Ok(()) }
    }
}

impl Checks {
    /// Commits a history without judging it.
    fn replay(&mut self, history: &[(TxnId, Bytes)]) -> Option<()> {
        let (g, model, mut at) = (&mut self.proposals, Rc::make_mut(&mut self.model), ROOT);
        for ((zxid, hash), record) in history {
            let (header, txn, _) = decode_record(record).ok()?;
            model.commit(&header, &txn).ok()?;
            at = g.propose(*zxid, *hash, at, record.clone());
            g.entries[at as usize].digest = model.digest();
        }
        order::extend(g, at).ok().map(|_| ())
    }

    /// Records that server `n` serves the whole history.
    fn adopt(&mut self, n: usize, survivor: &Survivor<'_>, now: Millis) -> Option<()> {
        let (peer, g) = (survivor.peer, &mut self.proposals);
        let (epoch, tip, members) = (peer.epoch(), g.tip, peer.config().ensemble.as_ref()?);
        self.model.compare(peer.tree(), g.zxid(tip), None).ok()?;
        if g.reconfig {
            let text = String::from_utf8_lossy(members.text());
            g.update_voter(n, &text);
            // A volume of an earlier installation may have other members under the leader's version.
            if peer.role() == Role::Leading || members.version > self.config_version {
                g.impose(members.version, &text);
            }
        }
        if peer.role() == Role::Leading {
            g.leaders.insert(epoch, n);
            g.open_before(n, epoch);
        }
        if !(survivor.is_forgetful && peer.role() == Role::Observing) {
            g.set_durable(n, tip);
        }
        let s = &mut g.servers[n];
        (s.role, s.serves, s.logged, s.applied) = (peer.role(), peer.role() != Role::Leading, tip, tip);
        [s.accepted, s.current, s.acked_epoch, s.newleader, s.synced_epoch] = [epoch; 5];
        // Its timers have run since an unknown time.
        (s.leading_since, s.has_resumed_timers) = ((s.role == Role::Leading).then_some(now), true);
        (s.corrupted, s.corrupted_since_start) = (survivor.has_corrupt_disk, survivor.has_corrupt_disk);
        s.failing = [FaultKind::DiskError, FaultKind::DiskFull].iter().any(|kind| self.injected.contains(kind));
        self.config_version = self.config_version.max(members.version);
        let event = Event::MembersInForce { version: members.version, text: members.text().clone() };
        self.clients.note(&Obs::Server { node: n, event: &event });
        self.clients.inspect(n, peer);
        Some(())
    }
}

impl Obs<'_> {
    const fn node_mut(&mut self) -> Option<&mut usize> {
        match self {
            Self::Server { node, .. }
            | Self::Tree { node, .. }
            | Self::Snapshot { node, .. }
            | Self::Started { node, .. }
            | Self::Stopped { node, .. }
            | Self::Disk { node, .. }
            | Self::Unlinked { node, .. }
            | Self::Voted { node, .. }
            | Self::Unkept { node, .. }
            | Self::Unjustified { node, .. }
            | Self::Mended { node }
            | Self::FoundProposed { node, .. }
            | Self::Standalone { node }
            | Self::Attached { node, .. }
            | Self::Refused { node, .. }
            | Self::Intruded { node, .. }
            | Self::Malformed { node, .. } => Some(node),
            _ => None,
        }
    }

    const fn conn(&self) -> Option<u64> {
        match *self {
            Self::Left { conn, .. }
            | Self::Drained { conn, .. }
            | Self::Detached { conn, .. }
            | Self::Asked { conn, .. }
            | Self::AskedNonsense { conn, .. }
            | Self::AskedKeeper { conn, .. }
            | Self::Replied { conn, .. }
            | Self::RepliedNonsense { conn, .. }
            | Self::RepliedKeeper { conn, .. }
            | Self::Ponged { conn, .. }
            | Self::Watch { conn, .. } => Some(conn),
            _ => None,
        }
    }
}
