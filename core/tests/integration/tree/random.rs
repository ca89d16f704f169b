//! Compares the tree with the model on random histories, applied both live and as a replay over fuzzy snapshots.

use std::collections::BTreeMap;

use quickcheck::QuickCheck;
use quorate_core::config::Limits;
use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::tree::{Applied, DataTree};
use quorate_core::wire::records::{Acl, Id, op, perm};
use quorate_core::wire::txn::{CreateMode, Txn, decode_record};

use crate::tree::body::Body;
use crate::tree::model::{AclList, Events, Model, Op, open_acl};

/// The random input that quickcheck generates. Each triple selects one operation.
pub(crate) type Choices = Vec<(u8, u8, u8)>;

const NAMES: [&str; 5] = ["a", "b", "c", "ab", "zookeeper"];

fn make_acl(n: u8) -> AclList {
    let user = |name: &'static str| Acl { perms: perm::READ | perm::WRITE, id: Id::new("digest", name) };
    match n % 4 {
        0 | 1 => open_acl(),
        2 => vec![user("u:x"), Acl::world(perm::READ)],
        _ => vec![user("v:y")],
    }
}

fn data(n: u8) -> Option<Vec<u8>> {
    (!n.is_multiple_of(5)).then(|| vec![n; usize::from(n % 7)])
}

fn pick(model: &Model, n: u8) -> String {
    let paths: Vec<&String> = model.nodes.keys().filter(|p| !p.starts_with("/zookeeper")).collect();
    paths[usize::from(n) % paths.len()].clone()
}

fn single_op(model: &Model, (kind, a, b): (u8, u8, u8), session: i64) -> Op {
    let path = pick(model, a);
    let node = &model.nodes[&path];
    match kind % 16 {
        0..=5 => {
            let parent = path;
            let path = format!("{parent}/{}", NAMES[usize::from(b) % NAMES.len()]);
            let (kind, mode) = match (kind % 6, b % 3) {
                (0, _) => (op::CREATE_CONTAINER, CreateMode::Container),
                (1, _) => (op::CREATE_TTL, CreateMode::Ttl(5 + i64::from(a))),
                (2, _) => (op::CREATE2, CreateMode::Plain { ephemeral: true }),
                (_, _) => (op::CREATE, CreateMode::Plain { ephemeral: false }),
            };
            // A leader validates a create before it becomes a transaction, so invalid creates are replaced with a
            // setData.
            if model.nodes.contains_key(&path) || node.stat.ephemeral_owner > 0 || parent.len() > 6 {
                return Op::SetData(parent.clone(), data(b), model.nodes[&parent].stat.version + 1);
            }
            let cversion = model.nodes[&parent].stat.cversion + 1;
            Op::Create { kind, path, data: data(a ^ b), acl: make_acl(a), mode, cversion }
        }
        6..=8 if !path.is_empty() && model.children(&path).is_empty() => Op::Delete(path),
        9..=11 => Op::SetData(path, data(b), node.stat.version + 1),
        12 => Op::SetAcl(path, make_acl(b), node.stat.aversion + 1),
        13 => Op::OpenSession(i32::from(a) * 100),
        14 => Op::CloseSession((b % 3 != 0).then(|| model.owned(session))),
        _ if b % 2 == 0 => Op::Check(path),
        _ => Op::Error(ErrorCode::NoNode),
    }
}

/// Generates the next valid transaction, and returns it with the session that issues it.
pub(crate) fn next_op(model: &Model, choices: &[(u8, u8, u8)]) -> (i64, Op) {
    let (kind, a, b) = choices[0];
    let session = 1 + i64::from(b % 3);
    if kind < 232 || choices.len() < 3 {
        return (session, single_op(model, (kind, a, b), session));
    }
    // Build a multi from the next two triples. Each operation sees the effects of the previous one.
    let mut projected = model.clone();
    let mut parts = Vec::new();
    for choice in &choices[1..3] {
        let part = single_op(&projected, *choice, session);
        if matches!(part, Op::OpenSession(_) | Op::CloseSession(_)) {
            continue;
        }
        projected.apply(&part.header(session, i64::MAX / 100), &part, &mut Vec::new());
        parts.push(part);
    }
    (session, Op::Multi(parts))
}

/// A real tree and the model, which receive the same transactions.
pub(crate) struct TreeAndModel {
    pub(crate) tree: DataTree,
    pub(crate) model: Model,
    pub(crate) zxid: i64,
    applied: Applied,
    /// Whether every closeSession lists its ephemerals, as in ZooKeeper 3.6 and later. Otherwise replay over a fuzzy
    /// snapshot may diverge: if a parent is written before the close and its child would be written after it, replay
    /// never updates the parent for the deleted child.
    since_3_6: bool,
}

impl TreeAndModel {
    pub(crate) fn new() -> Self {
        Self {
            tree: DataTree::new(7, true),
            model: Model::new(),
            zxid: 0,
            applied: Applied::default(),
            since_3_6: false,
        }
    }

    /// Returns a pair whose tree is at its memory budget, so that nearly every deletion moves other znodes.
    pub(crate) fn at_budget() -> Self {
        let mut limits = Limits::default();
        limits.memory.tree_bytes = 1;
        Self { tree: DataTree::new(7, true).within(&limits), ..Self::new() }
    }

    /// Returns the pair after the history that `choices` selects. Half of the trees are at their budget.
    pub(crate) fn after(choices: &Choices) -> Self {
        let mut pair = if choices.len().is_multiple_of(2) { Self::new() } else { Self::at_budget() };
        (0..choices.len()).for_each(|i| _ = pair.step(&choices[i..]));
        pair
    }

    pub(crate) fn apply(&mut self, session: i64, op: &Op) {
        self.zxid += 1;
        let header = op.apply_to(&mut self.tree, session, self.zxid, &mut self.applied);
        let mut events = Events::new();
        let result = self.model.apply(&header, op, &mut events);
        assert_eq!(self.applied.result, result, "{op:?}");
        let changes: Events = self.applied.changes.iter().map(|c| (c.kind, c.path.clone(), c.acl.to_vec())).collect();
        if matches!(op, Op::CloseSession(_)) {
            // The ephemerals may be deleted in any order.
            let sorted = |mut events: Events| {
                events.sort_by_key(|(kind, path, _)| (path.clone(), *kind));
                events
            };
            assert_eq!(sorted(changes), sorted(events), "{op:?}");
        } else {
            assert_eq!(changes, events, "{op:?}");
        }
        assert_eq!(self.tree.last_zxid(), Zxid(self.zxid));
        assert_eq!(self.tree.digest(), self.model.digest(), "{op:?}");
    }

    pub(crate) fn step(&mut self, choices: &[(u8, u8, u8)]) -> (i64, Op) {
        let (session, mut op) = next_op(&self.model, choices);
        if self.since_3_6 && op == Op::CloseSession(None) {
            op = Op::CloseSession(Some(self.model.owned(session)));
        }
        self.apply(session, &op);
        (session, op)
    }
}

#[test]
fn a_live_history_equals_the_model() {
    fn run(choices: Choices) {
        let pair = TreeAndModel::after(&choices);
        pair.model.assert_same(&pair.tree);
    }
    QuickCheck::new().tests(100).quickcheck(run as fn(Choices));
}

/// A copy that applies only the listed changes must always equal the tree, also after multis that fail.
#[test]
fn changes_are_the_difference_between_the_trees() {
    fn contents(model: &Model) -> BTreeMap<String, (Option<Vec<u8>>, AclList)> {
        model.nodes.iter().map(|(path, node)| (path.clone(), (node.data.clone(), node.acl.clone()))).collect()
    }
    fn run(choices: Choices) {
        let mut pair = TreeAndModel { since_3_6: true, ..TreeAndModel::new() };
        let mut copy = contents(&pair.model);
        for i in 0..choices.len() {
            let (session, op) = match next_op(&pair.model, &choices[i..]) {
                (session, op @ (Op::Create { .. } | Op::Delete(_) | Op::SetData(..))) if i % 4 == 0 => {
                    let failed = Op::Multi(vec![op, Op::Error(ErrorCode::BadVersion)]);
                    pair.apply(session, &failed);
                    (session, failed)
                }
                _ => pair.step(&choices[i..]),
            };
            let payload = op.payload(session, pair.zxid);
            for change in decode_record(&payload).expect("well formed").1.changes() {
                assert_eq!(change.kind_in_multi.is_some(), matches!(op, Op::Multi(_)));
                let path = change.op.path().expect("a change has a path");
                let path = path.strip_suffix('/').unwrap_or(path).to_owned();
                let owned = |acl: Vec<Acl<'_>>| acl.into_iter().map(Acl::into_owned).collect();
                match change.op {
                    Txn::Create { data, acl, .. } => _ = copy.insert(path, (data.map(<[u8]>::to_vec), owned(acl))),
                    Txn::Delete { .. } => _ = copy.remove(&path).expect("the znode exists"),
                    Txn::SetData { data, .. } => copy.get_mut(&path).expect("exists").0 = data.map(<[u8]>::to_vec),
                    Txn::SetAcl { acl, .. } => copy.get_mut(&path).expect("exists").1 = owned(acl),
                    other => panic!("{other:?} is no change"),
                }
            }
            assert_eq!(copy, contents(&pair.model), "{op:?}");
        }
        pair.model.assert_same(&pair.tree);
    }
    QuickCheck::new().tests(100).quickcheck(run as fn(Choices));
}

/// Even for transactions that no leader would propose, the tree follows the replay rules and stays consistent.
#[test]
fn any_transaction_can_be_applied() {
    fn run(choices: Choices) {
        let mut pair = TreeAndModel::new();
        for (kind, a, b) in choices {
            let path = match a % 4 {
                0 => format!("/{}", NAMES[usize::from(a) / 4 % 5]),
                1 => format!("/{}/{}", NAMES[usize::from(a) / 4 % 5], NAMES[usize::from(b) % 5]),
                _ => format!("/a/b/{}", NAMES[usize::from(b) % 5]),
            };
            let op = match kind % 6 {
                0 | 1 => Op::Create {
                    kind: op::CREATE,
                    path,
                    data: data(b),
                    acl: make_acl(b),
                    mode: CreateMode::Plain { ephemeral: a % 4 > 1 && b % 4 == 0 },
                    cversion: i32::from(b % 9) - 1,
                },
                2 => Op::Delete(path),
                3 => Op::SetData(path, data(b), i32::from(b)),
                4 => Op::SetAcl(path, make_acl(b), i32::from(b)),
                _ => Op::CloseSession((a % 2 == 0).then(|| vec![path, "/b".into()])),
            };
            // Leave /zookeeper alone, because the model's configuration znode must never be deleted.
            if !matches!(&op, Op::Delete(p) if p == "/zookeeper") && !format!("{op:?}").contains("\"/zookeeper\"") {
                pair.apply(1 + i64::from(b % 2), &op);
            }
        }
        pair.model.assert_same(&pair.tree);
    }
    QuickCheck::new().tests(100).quickcheck(run as fn(Choices));
}

/// Builds a fuzzy snapshot as ZooKeeper does while transactions continue: parents first, with each znode in its state
/// at the time it is visited.
fn fuzzy_snapshot(pair: &mut TreeAndModel, choices: &Choices, mut at: usize) -> (Body, Vec<(i64, Op)>) {
    let mut log = Vec::new();
    let mut body = Body { sessions: pair.model.sessions.iter().map(|(id, t)| (*id, *t)).collect(), ..Body::default() };
    let lists: Vec<AclList> = (0..4).map(make_acl).chain([vec![Acl::world(perm::READ)]]).collect();
    body.acls = lists.iter().cloned().enumerate().map(|(i, list)| (i as i64 + 1, list)).collect();
    let mut todo = vec![String::new()];
    while let Some(path) = todo.pop() {
        if let Some(node) = pair.model.nodes.get(&path) {
            let acl = lists.iter().position(|l| *l == node.acl).expect("a known list") as i64 + 1;
            body.nodes.push((path.clone(), node.data.clone(), acl, node.stat));
            todo.extend(pair.model.children(&path).into_iter().rev().map(|name| format!("{path}/{name}")));
        }
        if at < choices.len() {
            log.push(pair.step(&choices[at..]));
            at += 1;
        }
    }
    (body, log)
}

#[test]
fn replay_over_a_fuzzy_snapshot_converges() {
    fn run(before: Choices, during: Choices) {
        let mut pair = TreeAndModel::after(&before);
        pair.since_3_6 = true;
        let start = pair.zxid;
        let (body, log) = fuzzy_snapshot(&mut pair, &during, 0);
        let mut tree = DataTree::new(8, true);
        body.load(&mut tree, Zxid(start)).expect("well formed");
        let mut applied = Applied::default();
        for (i, (session, op)) in log.iter().enumerate() {
            op.apply_to(&mut tree, *session, start + 1 + i as i64, &mut applied);
        }
        assert_eq!(tree.digest(), pair.tree.digest());
        assert_eq!(tree.last_zxid(), pair.tree.last_zxid());
        pair.model.assert_same(&tree);
    }
    QuickCheck::new().tests(150).quickcheck(run as fn(Choices, Choices));
}
