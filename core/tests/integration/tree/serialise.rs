//! Tests that a snapshot contains the tree as it was when serialisation began, regardless of concurrent changes.

use quickcheck::QuickCheck;
use quorate_core::ids::Zxid;
use quorate_core::tree::DataTree;

use crate::tree::body::{Body, serialised};
use crate::tree::model::{Model, Op};
use crate::tree::random::{Choices, TreeAndModel};
use crate::tree::shape::create;

/// Asserts that a complete snapshot body matches the state at the start of serialisation.
fn assert_point_in_time(bytes: &[u8], start: &Model) {
    let (body, used) = Body::read(bytes);
    assert_eq!(used, bytes.len(), "the body ends with the closing \"/\"");
    let ids: std::collections::BTreeSet<i64> = body.acls.iter().map(|(id, _)| *id).collect();
    assert!(ids.len() == body.acls.len() && !ids.contains(&-1), "ACL ids are distinct");
    assert_eq!(&body.model(), start);
    let mut tree = DataTree::new(3, true);
    body.load(&mut tree, Zxid(9)).expect("the tree's own snapshot loads");
    start.assert_same(&tree);
}

#[test]
fn snapshot_ignores_concurrent_changes() {
    fn run(before: Choices, during: Choices, chunk: u8) {
        let mut pair = TreeAndModel::after(&before);
        let start = pair.model.clone();
        pair.tree.begin_walk();
        let (mut bytes, mut complete) = (Vec::new(), false);
        for i in 0..during.len() {
            pair.step(&during[i..]);
            if !during[i].0.is_multiple_of(3) && !complete {
                let had = bytes.len();
                complete = pair.tree.walk(usize::from(chunk), &mut bytes);
                assert!(bytes.len() - had <= usize::from(chunk).max(1), "a step must not exceed the chunk size");
            }
        }
        while !complete {
            complete = pair.tree.walk(usize::from(chunk), &mut bytes);
        }
        assert_point_in_time(&bytes, &start);
        pair.model.assert_same(&pair.tree);
        // A second snapshot must contain the new state.
        assert_point_in_time(&serialised(&mut pair.tree), &pair.model);
    }
    QuickCheck::new().tests(150).quickcheck(run as fn(Choices, Choices, u8));
}

#[test]
fn closing_gaps_changes_neither_the_tree_nor_its_snapshot() {
    const SIZES: [usize; 7] = [0, 10, 100, 1000, 30, 20_000, 140_000];
    let path = |n: usize| format!("/d{}/n{n}", n / 50);
    let mut pair = TreeAndModel::at_budget();
    for n in 0..400_usize {
        if n.is_multiple_of(50) {
            pair.apply(1, &create(&format!("/d{}", n / 50), b"parent"));
        }
        pair.apply(1, &create(&path(n), &vec![n as u8; SIZES[n % 5 + n % 31 / 15]]));
    }
    let (start, mut bytes) = (pair.model.clone(), Vec::new());
    pair.tree.begin_walk();
    // The step is coprime to the count, so this visits every znode once, in scattered order.
    for n in (0..400).map(|n| n * 139 % 400) {
        let op = match n % 8 {
            0 => Op::SetData(path(n), Some(vec![1; SIZES[n % 7]]), 1),
            _ => Op::Delete(path(n)),
        };
        pair.apply(1, &op);
        assert!(!pair.tree.walk(200, &mut bytes));
    }
    while !pair.tree.walk(1 << 20, &mut bytes) {}
    assert_point_in_time(&bytes, &start);
    pair.model.assert_same(&pair.tree);
    assert_point_in_time(&serialised(&mut pair.tree), &pair.model);
}

#[test]
fn snapshot_can_be_cancelled_at_any_point() {
    fn run(before: Choices, during: Choices, steps: u8) {
        let mut pair = TreeAndModel::after(&before);
        pair.tree.begin_walk();
        let mut bytes = Vec::new();
        for i in 0..during.len() {
            pair.step(&during[i..]);
            if i < usize::from(steps % 8) {
                pair.tree.walk(50, &mut bytes);
            }
        }
        pair.tree.cancel_walk();
        assert!(!pair.tree.is_walking());
        pair.model.assert_same(&pair.tree);
        pair.tree.begin_walk();
        bytes.clear();
        while !pair.tree.walk(100, &mut bytes) {}
        assert_point_in_time(&bytes, &pair.model);
    }
    QuickCheck::new().tests(100).quickcheck(run as fn(Choices, Choices, u8));
}

#[test]
fn empty_tree_snapshot_matches_zookeeper() {
    let file = include_bytes!("../../vectors/storage/v395-standalone/version-2/snapshot.0");
    let (java, _) = Body::read(&file[16..]);
    let bytes = serialised(&mut DataTree::new(1, true));
    let (ours, used) = Body::read(&bytes);
    assert_eq!(used, bytes.len());
    assert_eq!(ours.write(), bytes);
    assert_eq!(ours.model(), java.model());
    assert_eq!(ours.sessions, java.sessions);
    assert_eq!(ours.acls, java.acls);
}
