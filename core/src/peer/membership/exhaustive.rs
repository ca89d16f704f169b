//! Tests [`Membership`] on every short sequence of events, against [`Model`], which states the rules on bare version
//! numbers. Transactions have even zxids, and the versions that ZooKeeper proposes without one are odd.

use super::*;
use crate::ids::{SessionId, Sid};
use crate::wire::opcode::WriteOp;
use crate::wire::txn::{Txn, TxnHeader, encode_record};
use crate::wire::txnlog::Record;

const DEPTH: usize = 5;
const INITIAL: i64 = 2;

#[derive(Clone, Copy, Debug)]
enum Step {
    LogWrite,
    LogReconfig,
    /// A leader proposes the inherited configuration, which keeps its version.
    LogInherited,
    Apply,
    Truncate,
    /// A NEWLEADER carries a configuration that is not in the history.
    Offer,
    /// A NEWLEADER lacks the stored configuration.
    Withdraw,
    /// Another server announces the newest proposal as its active configuration.
    Announce,
    /// UPTODATE follows a NEWLEADER with the newest proposal.
    Sync,
    /// The server restarts, and finds a proposal in ZooKeeper's file.
    Restart,
    Vote,
}
use Step::*;

const STEPS: [Step; 11] =
    [LogWrite, LogReconfig, LogInherited, Apply, Truncate, Offer, Withdraw, Announce, Sync, Restart, Vote];

/// Returns the text of a configuration. Each version has other voters.
fn text(version: i64) -> Bytes {
    format!("server.1=a:1:2\nserver.{version}=b:1:2\nversion={version:x}").into()
}

#[derive(Clone, Debug, Default)]
struct Model {
    is_dynamic: bool,
    /// The highest version that anything has shown to be committed.
    active: i64,
    last_zxid: i64,
    /// The version that each unapplied transaction proposes, if any.
    unapplied: Vec<Option<i64>>,
    stored: Option<i64>,
    /// The last proposal that arrived without a transaction.
    unlogged: Option<i64>,
}

impl Model {
    fn logged(&self) -> impl Iterator<Item = i64> {
        self.unapplied.iter().flatten().copied()
    }

    fn proposals(&self) -> impl Iterator<Item = i64> {
        self.logged().chain(self.stored)
    }

    /// Returns whether nothing shows the outcome of a proposal without a transaction.
    fn is_open(&self, version: i64) -> bool {
        self.is_dynamic && version > self.active && (self.stored == Some(version) || version > self.last_zxid)
    }

    fn pending(&self) -> Option<i64> {
        self.logged().filter(|v| *v > self.active).max().or(self.unlogged.filter(|v| self.is_open(*v)))
    }

    fn show_committed(&mut self, version: Option<i64>) {
        self.active = self.active.max(version.unwrap_or_default());
    }

    /// A proposal with a successor is committed.
    fn infer_commits(&mut self) {
        let has_successor = |v: &i64| self.is_dynamic && self.proposals().any(|other| other > *v);
        self.show_committed(self.proposals().filter(has_successor).max());
    }
}

#[derive(Clone)]
struct World {
    model: Model,
    membership: Membership,
    history: History,
    /// The active and the pending version, for a server that only follows the changes.
    copy: (i64, Option<i64>),
}

impl World {
    fn new(is_dynamic: bool) -> Self {
        let mut history = History::new(0, 0);
        history.reset(Zxid(INITIAL));
        let (active, mutants) = (Configuration::read(text(INITIAL)), Mutants::default());
        let deployment = if is_dynamic { Deployment::Reconfig } else { Deployment::Fixed };
        Self {
            model: Model { is_dynamic, active: INITIAL, last_zxid: INITIAL, ..Model::default() },
            membership: Membership { active, inherited: None, deployment, foreign: None, me: Sid(1), mutants },
            history,
            copy: (INITIAL, None),
        }
    }

    fn observe(&mut self, fact: Fact) {
        let log = Log { history: &self.history, stored: self.model.stored.map(text) };
        for change in self.membership.observe(fact, &log) {
            match change {
                Change::Activated(next) | Change::Relabelled(next, _) => self.copy = (next.version, None),
                Change::Pending(next) => self.copy.1 = next.map(|next| next.version),
                Change::Inherited(_) | Change::Proposed(_) => {}
            }
        }
    }

    fn log(&mut self, version: Option<i64>) {
        self.model.last_zxid += 2;
        self.model.unapplied.push(version);
        let (zxid, data, mut payload) = (Zxid(self.model.last_zxid), text(version.unwrap_or(INITIAL)), Vec::new());
        let kind = if version.is_some() { WriteOp::Reconfig.code() } else { WriteOp::SetData.code() };
        let header = TxnHeader { session: SessionId::NONE, cxid: 0, zxid, time: 0, kind };
        encode_record(&header, &Txn::SetData { path: "/".into(), data: Some(&data), version: -1 }, None, &mut payload);
        self.history.push(Record { zxid, payload: payload.into() });
    }

    /// Returns `None` if the step is impossible now.
    fn step(&mut self, step: Step) -> Option<()> {
        let model = &mut self.model;
        let last = model.last_zxid;
        match step {
            LogWrite => self.log(None),
            LogReconfig => self.log(Some(last + 2)),
            LogInherited => {
                let inherited = model.pending().filter(|v| model.logged().all(|logged| logged < *v))?;
                // The epoch that completes a reconfiguration is higher than the one that proposed it.
                model.last_zxid = last.max(inherited - 1);
                self.log(Some(inherited));
            }
            Apply => {
                let zxid = self.history.next_undecided()?;
                let version = model.unapplied.remove(0);
                model.show_committed(version);
                self.history.commit_to(zxid);
                self.history.applied_first();
                version.into_iter().for_each(|version| self.observe(Fact::Committed(Source::Log, text(version))));
                self.observe(Fact::Applied { is_learner: false });
            }
            Truncate => {
                model.unapplied.pop()?;
                self.history.truncate(Zxid(last - 1));
                model.last_zxid = self.history.last().0;
            }
            Offer => {
                let offered =
                    Some(last + 1).filter(|v| model.is_dynamic && model.logged().all(|logged| logged < *v))?;
                model.show_committed(model.logged().max());
                model.stored = Some(offered);
                model.unlogged = model.stored.filter(|v| *v > model.active).or(model.unlogged);
                self.observe(Fact::Offered(text(offered)));
            }
            Withdraw => _ = model.stored.take()?,
            Announce => {
                let version = model.pending()?;
                model.show_committed(Some(version));
                self.observe(Fact::Committed(Source::Log, text(version)));
            }
            Sync => {
                let version = model.proposals().max()?;
                model.show_committed(Some(version).filter(|v| !model.is_dynamic || model.logged().all(|l| l != *v)));
                model.infer_commits();
                self.observe(Fact::Synced(text(version)));
            }
            Restart => {
                // Recovery discards the stored proposal if ZooKeeper has run since, so the file cannot be newer.
                let file = model.stored.map_or(last + 3, |stored| stored - 2);
                model.unlogged = model.stored.into_iter().chain([file]).filter(|v| model.is_open(*v)).max();
                self.membership.inherited = Configuration::read(text(file));
                self.observe(Fact::Recovered);
            }
            Vote => {
                model.infer_commits();
                self.observe(Fact::Voting);
            }
        }
        Some(())
    }

    fn check(&self, steps: &[Step]) {
        let Self { model, membership, .. } = self;
        let log = Log { history: &self.history, stored: model.stored.map(text) };
        let active = membership.active().expect("the server is in an ensemble");
        assert_eq!((active.version, self.copy.0), (model.active, model.active), "{steps:?}");
        assert_eq!(membership.pending(&log).map(|next| next.version), model.pending(), "{steps:?}");
        let voter = if model.is_dynamic { model.active } else { INITIAL };
        assert!(active.is_voter(Sid(voter)), "only reconfiguration changes the members: {steps:?}");
        let has_moved = model.active > INITIAL || model.logged().next().is_some();
        assert_eq!(membership.is_superseded(&log), !model.is_dynamic && has_moved, "{steps:?}");
        if model.is_dynamic && matches!(steps.last(), Some(Vote | Sync)) {
            assert_eq!(self.copy.1, model.pending(), "an election needs the pending quorum: {steps:?}");
            let counted = self.copy.1.unwrap_or(model.active);
            assert!(model.proposals().all(|v| v <= counted), "no proposal is newer than those that count: {steps:?}");
        }
    }

    /// Checks every continuation of `steps`, and returns their number.
    fn explore(&self, steps: &mut Vec<Step>) -> usize {
        self.check(steps);
        let mut cases = 1;
        for step in if steps.len() < DEPTH { &STEPS[..] } else { &[] } {
            let mut next = self.clone();
            if next.step(*step).is_some() {
                steps.push(*step);
                cases += next.explore(steps);
                steps.pop();
            }
        }
        cases
    }
}

#[test]
fn every_sequence_matches_the_model() {
    let cases = [true, false].map(|is_dynamic| World::new(is_dynamic).explore(&mut Vec::new()));
    assert!(cases[0] > 20_000 && cases[1] > 5000, "{cases:?}");
}

/// The same comparison detects a planted bug in the rules of inheritance.
#[cfg(feature = "mutants")]
#[test]
#[should_panic = "[LogReconfig, Restart"]
fn planted_bug_is_detected() {
    let mut world = World::new(true);
    world.membership.mutants = Mutants::planted(crate::mutant::Planted::LoggedChangeHidesInherited);
    world.step(LogReconfig);
    world.step(Restart);
    world.explore(&mut alloc::vec![LogReconfig, Restart]);
}
