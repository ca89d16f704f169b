//! The rules of lineages, claims, verdicts and provenance (docs/recovery.md).

use quorate_core::event::{Dir, DiskOp, Event, Health, Lane, Role};
use quorate_core::ids::{Epoch, LinkId, Position, Zxid};
use quorate_core::lineage::{Claim, FORCED_EPOCH_GAP, Lineage, RESOLVED_EPOCH_GAP, Verdict};
use quorate_core::mutant::Mutants;
use quorate_core::wire::packet::kind;

use super::expected::Report;
use super::history::{Branches, Epochs, Sample, checksum, identity};
use super::recovery::Recovery;
use super::{Rule, Scene, Shadow};
use crate::disk::formats::{Fields, State};
use crate::judge::protocol::packets::Packet;

/// The marker and the flags of Quorate's extensions (docs/protocol/quorum.md 19).
const MARKER: &[u8] = b"QRT1";
const DOUBTFUL: i32 = 1;
const EMPTY: i32 = 2;
const LOGS_MOVES: i32 = 64;
const PROVENANCE: i32 = 128;

/// The extensions in a FOLLOWERINFO or an OBSERVERINFO.
#[derive(Debug)]
struct LearnerInfo {
    flags: i32,
    claim: Claim,
    samples: Vec<Sample>,
}

impl LearnerInfo {
    fn read(data: &[u8]) -> Option<Self> {
        let mut f = Fields(data.get(20..)?.strip_prefix(MARKER)?);
        let (flags, claim) = (f.int()?, Claim { committed: f.position()?, logged: f.position()? });
        Some(Self { flags, claim, samples: identity(&mut f).and(f.list(Sample::read))? })
    }
}

/// The extensions in a LEADERINFO.
#[derive(Debug)]
struct LeaderInfo {
    verdict: Verdict,
    /// Whether the epochs alone give a proof.
    shares_epoch: bool,
    branches: Branches,
}

impl LeaderInfo {
    fn read(data: &[u8]) -> Option<Self> {
        let mut f = Fields(data.get(4..)?.strip_prefix(MARKER)?);
        let flags = f.int().filter(|flags| flags & PROVENANCE != 0)?;
        let verdicts = [None, Some(Verdict::Unknown), Some(Verdict::Proved), Some(Verdict::LossAccepted)];
        f.take(if flags & LOGS_MOVES == 0 { 0 } else { 8 })?;
        Some(Self {
            verdict: verdicts[(flags as usize >> 2) & 3]?,
            shares_epoch: f.flag()?,
            branches: Branches::read(&mut f)?,
        })
    }
}

/// The file `quorate/lineage-provenance`: the reservations of session ids, the loaded snapshot, and the branches.
fn read_provenance(bytes: &[u8]) -> Option<([i64; 2], (Zxid, u64), Branches)> {
    let mut f = Fields::of_file(bytes, b"QRPV")?;
    let (_version, ids, base) = (f.int()?, [f.long()?, f.long()?], (f.zxid()?, f.long()? as u64));
    let (_anchor, _of_tree) = (f.position()?, identity(&mut f)?);
    Some((ids, base, Branches::read(&mut f)?))
}

/// The file `quorate/lineage`: the zxids and digests of the snapshots that it describes, and the newest one's lineage.
fn read_lineage(bytes: &[u8]) -> Option<(Vec<(Zxid, u64)>, Epochs)> {
    let mut f = Fields::of_file(bytes, b"QRLN")?;
    let (_version, snapshots) = (f.int()?, f.list(|f| Some((f.zxid()?, f.long()? as u64)))?);
    Some((snapshots, Epochs::read(&mut f)?))
}

/// A server's history since its last snapshot was loaded.
#[derive(Debug)]
struct History {
    epochs: Epochs,
    base: Zxid,
    /// The zxid and the checksum of each later transaction. A learner's checksum is known once it writes the record.
    records: Vec<Position>,
    /// The zxid of a snapshot of unknown origin, until the server serves.
    unconfirmed: Option<Zxid>,
}

impl History {
    fn at(base: Zxid, epochs: Option<Epochs>) -> Self {
        let unconfirmed = (epochs.is_none() && base > Zxid::ZERO).then_some(base);
        Self { epochs: epochs.unwrap_or_else(|| Epochs::unknown_before(base)), base, records: Vec::new(), unconfirmed }
    }

    fn push(&mut self, zxid: Zxid) {
        if zxid > self.epochs.last().zxid {
            self.epochs.push(zxid);
            self.records.push(Position { zxid, origin: None });
        }
    }

    fn set_checksum(&mut self, zxid: Zxid, checksum: u32) {
        let Ok(at) = self.records.binary_search_by_key(&zxid, |record| record.zxid) else { return };
        self.records[at].origin = Some(checksum);
        if zxid.counter() == 1 {
            self.epochs.set_origin(zxid.epoch(), checksum);
        }
    }

    /// Returns the checksum of a transaction that the server has in memory.
    fn checksum(&self, scene: &Scene<'_>, zxid: Zxid) -> Option<u32> {
        let log = scene.peer.log_status();
        let held = &self.records[self.records.len().saturating_sub(log.window_entries + log.tail_entries)..];
        held[held.binary_search_by_key(&zxid, |record| record.zxid).ok()?].origin
    }

    /// Returns whether nothing but a snapshot of unknown origin says that the tree is committed.
    fn is_tentative(&self, scene: &Scene<'_>) -> bool {
        self.unconfirmed.is_some_and(|zxid| scene.peer.log_status().committed <= zxid)
    }
}

/// A claim that the leader has received, with what its history said at that time.
#[derive(Debug)]
struct Admission {
    link: LinkId,
    claim: Claim,
    by_epochs: Verdict,
    /// Each sample, the leader's checksum at its zxid, and the last zxid of its epoch that both have.
    samples: Vec<(Sample, Option<u32>, Option<Zxid>)>,
}

impl Admission {
    fn verdict(&self, branches: &Branches) -> Verdict {
        let findings = self.samples.iter().map(|(theirs, ours, common)| {
            ours.zip(theirs.at.origin).map(|(a, b)| a == b).or_else(|| branches.equals(theirs, (*common)?))
        });
        match findings.flatten().min() {
            Some(false) => Verdict::Missing,
            None if self.by_epochs == Verdict::Proved && self.claim.logged.zxid > Zxid::ZERO => Verdict::Unknown,
            _ => self.by_epochs,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Lineages {
    /// The newest transaction with the counter 1, and its checksum.
    first_record: Option<(Zxid, u32)>,
    /// It is unknown while the server applies transactions without logging them.
    history: Option<History>,
    /// The provenance that the server has stored last, and the one that it must store during its sync.
    branches: Branches,
    next_branches: Option<Branches>,
    /// The snapshot that the lineage file describes last, and a received one that it must describe.
    described: Option<Zxid>,
    received: Option<Zxid>,
    /// The epoch in which the server is an established leader.
    leading: Option<Epoch>,
    admissions: Vec<Admission>,
    pub(super) has_sent_snapshot: bool,
    /// The learner's last claim, the leader's epoch and response, and the lineage of the leader's snapshot.
    claim: Claim,
    epoch: Epoch,
    leader: Option<LeaderInfo>,
    announced: Option<Epochs>,
    /// Whether the current sync must keep the files that it replaces, or must not.
    pub(super) must_keep: Option<bool>,
    pub(super) has_diverged: bool,
}

impl Lineages {
    pub(super) fn logged(&mut self, zxid: Zxid) {
        self.history.iter_mut().for_each(|history| history.push(zxid));
    }

    pub(super) fn written(&mut self, zxid: Zxid, payload: &[u8]) {
        self.history.iter_mut().for_each(|history| history.set_checksum(zxid, checksum(payload)));
    }

    /// Notes a transaction that is proposed or has arrived. The first of an epoch may be applied before it is written.
    pub(super) fn note_record(&mut self, zxid: Zxid, payload: &[u8]) {
        if zxid.counter() == 1 {
            self.first_record = Some((zxid, checksum(payload)));
        }
    }

    pub(super) fn applied(&mut self, zxid: Zxid) {
        if let Some((history, (_, checksum))) =
            self.history.as_mut().zip(self.first_record.filter(|(first, _)| *first == zxid))
        {
            history.set_checksum(zxid, checksum);
        }
        self.history.take_if(|history| zxid > history.epochs.last().zxid);
    }

    /// Drops the transactions after `to`, and returns the last one that stays.
    pub(super) fn truncated(&mut self, to: Zxid) -> Option<Zxid> {
        let history = self.history.as_mut()?;
        history.records.retain(|record| record.zxid <= to);
        let last = history.records.last().map_or(history.base, |record| record.zxid);
        history.epochs = history.epochs.up_to(last);
        self.follow();
        Some(last)
    }

    /// Returns whether the leader has checked the claim, or a history that ends at `end` has the committed
    /// transactions.
    pub(super) fn may_end_at(&self, end: Zxid) -> bool {
        self.leader.is_some() || end >= self.claim.committed.zxid
    }

    /// Determines the branches of a learner that keeps its history.
    fn follow(&mut self) {
        let (own, last) = (&self.branches, self.history.as_ref().map(|history| history.epochs.last().zxid));
        self.next_branches = last.map(|last| match &self.leader {
            Some(leader) => own.following(&leader.branches, last, leader.verdict == Verdict::Proved),
            None => Branches {
                identity: own.identity,
                recorded_after: own.recorded_after.min(last).max(Zxid::new(self.epoch, 0)),
                starts: own.starts.iter().copied().filter(|start| start.zxid <= last).collect(),
            },
        });
    }

    pub(super) fn check_stored(&self, scene: &mut Scene<'_>, snapshot: Zxid) {
        if let Some(history) = self.history.as_ref().filter(|_| snapshot > Zxid::ZERO) {
            let is_right = history.unconfirmed.is_some() || self.described == Some(snapshot);
            scene.rulebook.require(Rule::LineageStored, is_right, || format!("the snapshot {snapshot} has no lineage"));
        }
    }

    pub(super) fn recovered(&mut self, scene: &mut Scene<'_>, recovery: &Recovery, report: &Report) {
        let small = |name| recovery.image.small(scene.disk, Dir::Side, name);
        let loaded = report.snapshot.as_ref().map(|(zxid, _)| (*zxid, recovery.digest));
        let (base, last) = (loaded.unwrap_or_default().0, report.scan.last);
        let stored =
            small("lineage").and_then(read_lineage).filter(|(all, _)| loaded.is_some_and(|it| all.contains(&it)));
        let mut history = History::at(base, stored.map(|(_, epochs)| epochs.up_to(base)));
        for (zxid, checksum) in &report.scan.records {
            history.push(*zxid);
            history.set_checksum(*zxid, *checksum);
        }
        // Other software changes the history without a new reservation in the provenance, or leaves its own snapshot.
        let ids = small("state").and_then(State::read).map(|state| state.ids);
        let current = small("lineage-provenance").and_then(read_provenance).filter(|(reserved, snapshot, _)| {
            let is_known = history.unconfirmed.is_none() || loaded == Some(*snapshot);
            report.is_own && last > Zxid::ZERO && is_known && ids.is_some_and(|ids| reserved.contains(&ids))
        });
        // A standalone server leaves the epoch whose later zxids an operator has given up.
        let has_new_epoch = report.state.accepted >= last.epoch() + RESOLVED_EPOCH_GAP;
        let next = if has_new_epoch { Zxid::new(report.state.accepted, 1) } else { last.next() };
        let is_right = if let Some((.., mut expected)) = current {
            let is_unmarked = loaded.is_some() && report.mark.unwrap_or_default().place.zxid <= base;
            let unmarked = report.newest_log.filter(|first| is_unmarked && *first > base).unwrap_or_default();
            expected.recorded_after = expected.recorded_after.max(unmarked).min(last);
            expected.starts.retain(|start| {
                let checksums = history.checksum(scene, start.zxid).zip(start.origin);
                start.zxid <= last && checksums.is_none_or(|(actual, stored)| actual == stored)
            });
            expected.starts.extend((!scene.is_member()).then_some(Position { zxid: next, origin: None }));
            self.branches.matches(&expected)
        } else {
            let is_confirmed =
                |start: &Position| history.records.contains(start) || (start.zxid == next && !scene.is_member());
            self.branches.recorded_after == last && self.branches.starts.iter().all(is_confirmed)
        };
        scene.rulebook.require(Rule::Provenance, is_right, || format!("recovery to {last} stores {:?}", self.branches));
        // A standalone server may already have proposed.
        let lineage = scene.peer.history_status().lineage;
        if scene.is_member() || lineage.last().zxid <= last {
            check_lineage(scene, &history.epochs, &lineage);
        }
        self.history = Some(history);
    }

    fn check_claim(&mut self, scene: &mut Scene<'_>, info: &LearnerInfo) {
        let is_written = |history: &&History| {
            history.epochs.last().zxid == info.claim.logged.zxid
                && history.records.last().is_none_or(|r| r.origin.is_some())
        };
        let Some(history) = self.history.as_ref().filter(is_written) else { return };
        let last = history.epochs.last().zxid;
        let known = match self.branches.of(last) {
            Some(_) => last,
            None if history.is_tentative(scene) => Zxid::ZERO,
            None => scene.peer.log_status().committed.min(last),
        };
        let claim = history.epochs.claim(known);
        let is_described = |sample: &Sample| {
            sample.at.origin == history.checksum(scene, sample.at.zxid)
                && sample.branch.map(|start| start.zxid) == self.branches.of(sample.at.zxid).map(|start| start.zxid)
                && sample.recorded_after == self.branches.recorded_after
        };
        let is_held = |zxid: &Zxid| {
            zxid.counter() > 0 && history.epochs.end_of(zxid.epoch()).is_some_and(|end| *zxid <= end.zxid)
        };
        let zxids = [claim.committed.zxid, claim.logged.zxid].into_iter().filter(is_held);
        let has_samples = info.samples.iter().map(|sample| sample.at.zxid).eq(zxids);
        // After `quorate members resolve`, the server claims a transaction of the history that it awaits.
        let awaits =
            || info.claim.committed.zxid > claim.committed.zxid && scene.peer.history_status().awaits.is_some();
        let is_right = (info.claim == claim || awaits()) && has_samples && info.samples.iter().all(is_described);
        scene.rulebook.require(Rule::Claim, is_right, || format!("the server sends {info:?} for {claim:?}"));
    }

    fn admits(&mut self, scene: &Scene<'_>, link: LinkId, LearnerInfo { claim, samples, .. }: LearnerInfo) {
        let Some(history) = &self.history else { return };
        let describe = |sample: Sample| {
            let common = history.epochs.end_of(sample.at.zxid.epoch()).map(|end| end.zxid.min(sample.at.zxid));
            (sample, history.checksum(scene, sample.at.zxid), common)
        };
        let (by_epochs, samples) =
            (history.epochs.verdict(claim, self.leading), samples.into_iter().map(describe).collect());
        self.admissions.push(Admission { link, claim, by_epochs, samples });
    }

    /// Judges the leader's response to a claim, which is `None` if it rejects the learner.
    fn answers(&mut self, scene: &mut Scene<'_>, link: LinkId, info: Option<&LeaderInfo>) {
        let Some(admission) = self.admissions.extract_if(.., |admission| admission.link == link).next() else { return };
        let verdict = admission.verdict(info.map_or(&self.branches, |info| &info.branches));
        let is_right = info.map_or(verdict == Verdict::Missing, |info| {
            info.verdict == verdict && info.shares_epoch == (admission.by_epochs == Verdict::Proved)
        });
        scene.rulebook.require(Rule::Verdict, is_right, || format!("the leader answers {admission:?} with {info:?}"));
    }
}

/// Compares a server's lineage with the expected one, by what it says about the positions that a learner or a backup
/// could have. Few runs have a history that really differs at these boundaries.
fn check_lineage(scene: &mut Scene<'_>, expected: &Epochs, lineage: &Lineage) {
    let last = expected.last();
    let is_same = lineage.last() == last && expected.ends.iter().all(|end| lineage.position(end.zxid) == *end);
    scene.rulebook.require(Rule::LineageExact, is_same, || format!("the server has {lineage:?}, not {expected:?}"));
    let epoch = last.zxid.epoch();
    let ends = expected.ends.iter().rev().take(2).chain(expected.ends.first());
    let around = ends.flat_map(|&Position { zxid, origin }| {
        let neighbours =
            [Zxid::new(zxid.epoch() + 1, 1), Zxid::new((zxid.epoch() - 1).max(0), 1), Zxid::new(zxid.epoch(), 0)];
        let own = [(zxid, origin), (zxid.next(), origin), (zxid, origin.map(|origin| !origin))];
        own.into_iter().chain(neighbours.map(|zxid| (zxid, None))).map(|(zxid, origin)| Position { zxid, origin })
    });
    for at in around {
        let (zxid, nothing) = (at.zxid, Position::default());
        let claims = [(at, at), (nothing, at), (at, last)].map(|(committed, logged)| Claim { committed, logged });
        let leaders = [None, Some(epoch), Some(epoch + FORCED_EPOCH_GAP - 1), Some(epoch + FORCED_EPOCH_GAP)];
        let judges = |claim: &Claim| {
            leaders
                .iter()
                .all(|leading| lineage.check(claim, *leading, Mutants::none()) == expected.verdict(*claim, *leading))
        };
        let other = Epochs::unknown_before(zxid);
        let diverges = other.ends.iter().any(|end| expected.rules_out(*end))
            || expected.ends.iter().any(|end| other.rules_out(*end));
        let is_right = claims.iter().all(judges)
            && lineage.position(zxid) == expected.position(zxid)
            && lineage.successor(zxid) == expected.successor(zxid)
            && lineage.rules_out(at) == expected.rules_out(at)
            && lineage.excludes(zxid) == expected.rules_out(Position { zxid, origin: None })
            && lineage.diverges_from(&Lineage::starting_at(zxid)) == diverges;
        scene.rulebook.require(Rule::LineageAnswers, is_right, || format!("{lineage:?} is wrong about {at:?}"));
    }
}

impl Shadow {
    pub(super) fn writes_lineage(&mut self, scene: &mut Scene<'_>, bytes: &[u8]) {
        let stored = read_lineage(bytes);
        let newest = stored.as_ref().and_then(|(snapshots, _)| snapshots.last()).map(|(zxid, _)| *zxid);
        self.lineage.described = newest;
        let Some(history) = &self.lineage.history else { return };
        let is_right =
            stored.as_ref().zip(newest).is_some_and(|((_, epochs), zxid)| *epochs == history.epochs.up_to(zxid));
        let is_right = is_right && !history.is_tentative(scene);
        scene
            .rulebook
            .require(Rule::LineageExact, is_right, || format!("it stores {stored:?} for {:?}", history.epochs));
    }

    pub(super) fn writes_provenance(&mut self, scene: &Scene<'_>, bytes: &[u8]) {
        let new = read_provenance(bytes).map(|(.., branches)| branches).unwrap_or_default();
        let is_known = |start: &Position| self.lineage.branches.starts.iter().any(|known| known.zxid == start.zxid);
        if self.recovery.is_none() && scene.is_member() && !new.starts.iter().all(is_known) {
            // The old file would deny the new branch.
            self.files.needed_syncs.push((Lane::Log, DiskOp::FsyncDir(Dir::Side), false));
        }
        self.lineage.branches = new;
    }

    pub(super) fn received(&mut self, scene: &Scene<'_>, link: LinkId, packet: &Packet<'_>) {
        let own = &mut self.lineage;
        match packet.kind {
            kind::FOLLOWERINFO | kind::OBSERVERINFO if scene.peer.role() == Role::Leading => {
                LearnerInfo::read(packet.data).into_iter().for_each(|info| own.admits(scene, link, info));
            }
            _ if link.is_accepted() => {}
            kind::LEADERINFO => (own.epoch, own.leader) = (packet.zxid.epoch(), LeaderInfo::read(packet.data)),
            kind::LINEAGE => own.announced = Epochs::read(&mut Fields(packet.data)),
            kind::DIFF => own.follow(),
            kind::PROPOSAL | kind::INFORM => own.note_record(packet.zxid, packet.data),
            kind::INFORM_AND_ACTIVATE => {
                own.note_record(packet.zxid, packet.data.get(size_of::<i64>()..).unwrap_or_default())
            }
            kind::TRUNC | kind::SNAP => {
                self.truncation = (packet.kind == kind::TRUNC).then_some(packet.zxid);
                let is_proved = own.leader.as_ref().is_some_and(|leader| leader.verdict == Verdict::Proved);
                let is_tentative = own.history.as_ref().map(|history| history.is_tentative(scene));
                own.must_keep = match is_tentative {
                    _ if !is_proved || self.health == Some(Health::Damaged) => Some(true),
                    Some(false) if own.has_diverged => None,
                    _ => is_tentative,
                };
            }
            _ => {}
        }
    }

    pub(super) fn sent(&mut self, scene: &mut Scene<'_>, link: LinkId, packet: &Packet<'_>) {
        let (own, health) = (&mut self.lineage, self.health);
        match packet.kind {
            kind::FOLLOWERINFO | kind::OBSERVERINFO => {
                let Some(info) = LearnerInfo::read(packet.data) else { return };
                (own.claim, own.leader, own.announced) = (info.claim, None, None);
                (own.next_branches, own.received) = (None, None);
                own.check_claim(scene, &info);
                let flags = [(Health::Doubtful, DOUBTFUL), (Health::Empty, EMPTY)];
                let is_right = flags.iter().all(|(state, flag)| (health == Some(*state)) == (info.flags & flag != 0));
                scene.rulebook.require(Rule::HealthKept, is_right, || format!("a {health:?} server sends {info:?}"));
            }
            kind::ACKEPOCH if health == Some(Health::Damaged) => {
                let happened = || format!("a damaged server acknowledges the epoch with {}", packet.zxid);
                scene.rulebook.require(Rule::DamagedAbstains, packet.zxid == Zxid::NONE, happened);
            }
            kind::LEADERINFO => {
                LeaderInfo::read(packet.data).iter().for_each(|info| own.answers(scene, link, Some(info)));
            }
            kind::CONFLICT => own.answers(scene, link, None),
            kind::SNAP => own.has_sent_snapshot = true,
            kind::LINEAGE => {
                let Some(expected) = own.history.as_ref().map(|history| history.epochs.up_to(packet.zxid)) else {
                    return;
                };
                let sent = Epochs::read(&mut Fields(packet.data));
                let happened = || format!("the server sends {sent:?}, not {expected:?}");
                scene.rulebook.require(Rule::LineageExact, sent.as_ref() == Some(&expected), happened);
            }
            _ => {}
        }
    }

    pub(super) fn on_lineage_event(&mut self, scene: &mut Scene<'_>, event: &Event) {
        let own = &mut self.lineage;
        if let Some(history) =
            own.history.as_mut().filter(|_| event.begins_service() && scene.peer.role() != Role::ReadOnly)
        {
            history.unconfirmed = None;
        }
        match event {
            Event::Proposed { zxid, record, .. } => {
                own.logged(*zxid);
                own.written(*zxid, record);
            }
            Event::TreeReplaced { zxid, .. } => {
                let epochs = own.announced.take().filter(|epochs| epochs.last().zxid == *zxid);
                own.received = epochs.is_some().then_some(*zxid).filter(|zxid| *zxid > Zxid::ZERO);
                (own.history, own.has_diverged, own.described) = (Some(History::at(*zxid, epochs)), false, None);
                let unrecorded = Branches { recorded_after: Zxid::new(own.epoch, 0), ..Branches::default() };
                own.next_branches = Some(own.leader.as_ref().map_or(unrecorded, |leader| leader.branches.clone()));
                self.mark.committed = self.mark.committed.max(*zxid);
            }
            Event::Established { epoch, .. } => own.leading = Some(*epoch),
            Event::NewLeaderAcked { .. } => {
                own.received.take().into_iter().for_each(|snapshot| own.check_stored(scene, snapshot));
                if let Some(expected) = own.next_branches.take() {
                    let happened = || format!("the server stores {:?}, not {expected:?}", own.branches);
                    scene.rulebook.require(Rule::Provenance, own.branches.matches(&expected), happened);
                }
            }
            Event::ElectionStarted { .. } if scene.peer.role() != Role::Recovering => {
                own.leading = None;
                own.admissions.clear();
                let (status, health) = (scene.peer.history_status(), self.health);
                let happened = || format!("a {health:?} server votes as {:?}", status.health);
                let is_right = Some(status.health) == health || (own.has_diverged && status.health == Health::Damaged);
                scene.rulebook.require(Rule::HealthKept, is_right, happened);
                own.history.iter().for_each(|history| check_lineage(scene, &history.epochs, &status.lineage));
            }
            _ => {}
        }
    }
}
