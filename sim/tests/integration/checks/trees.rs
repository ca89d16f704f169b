//! Tests the checks on the data trees that servers report.

use quorate_core::event::{Event, Role};
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::tree::{Applied, DataTree};
use quorate_core::wire::client::{Create, Request};
use quorate_core::wire::records::{Acl, op};
use quorate_core::wire::txn::{CreateMode, Txn, TxnHeader};
use quorate_core::zab::payload_hash;
use quorate_sim::Obs;

use crate::checks::history::{History, SESSION, create, z};

#[test]
fn d1_tree_digest_differs() {
    let mut h = History::with_leader();
    let r = h.session(z(1));
    h.write(z(1), &r);
    h.log(1, z(1), &r);
    h.durable(1, z(1));
    h.event(1, Event::RoleChanged { role: Role::Following, epoch: 1 });
    h.event(1, Event::Applied { zxid: z(1), hash: payload_hash(&r), digest: 1, compared: true });
    h.assert_violates("D1");
}

/// The data tree of s1. It applies every transaction that it is given, valid or not.
pub(crate) struct Tree(DataTree);

impl Tree {
    pub(crate) fn new() -> Self {
        let mut tree = Self(DataTree::new(1, false));
        tree.apply(z(1), op::CREATE_SESSION, &Txn::CreateSession { timeout: 4000 });
        tree
    }
    pub(crate) fn apply(&mut self, zxid: Zxid, kind: i32, txn: &Txn<'_>) {
        let header = TxnHeader { session: SESSION, cxid: 0, zxid, time: 5, kind };
        self.0.apply(&header, txn, &mut Applied::default());
    }
    pub(crate) fn create(&mut self, zxid: Zxid, path: &'static str, perms: i32, ephemeral: bool) {
        let (acl, mode) = (vec![Acl::world(perms)], CreateMode::Plain { ephemeral });
        let txn = Txn::Create { path: path.into(), data: Some(b"v"), acl, mode, parent_cversion: -1 };
        self.apply(zxid, op::CREATE, &txn);
    }
}

impl History {
    pub(crate) fn observe_tree(&mut self, tree: &Tree, at: Zxid, replaced: bool) {
        self.observe(Obs::Tree { node: 0, tree: &tree.0, at, replaced });
    }
}

#[test]
fn d3_d9_and_c7_tree_differs_from_model() {
    // The history creates the session at zxid 1 and /a at zxid 2. The closure decides what the tree of s1 contains.
    let history_with = |change: &dyn Fn(&mut Tree)| {
        let mut h = History::with_client();
        let mut tree = Tree::new();
        h.observe_tree(&tree, z(1), false);
        h.commit_create(z(2), 2, "/a");
        h.assert_no_violation();
        change(&mut tree);
        h.observe_tree(&tree, z(2), false);
        h
    };
    history_with(&|tree| tree.create(z(2), "/a", 31, false)).assert_no_violation();
    history_with(&|tree| tree.create(z(2), "/a", 1, false)).assert_violates("D9");
    history_with(&|tree| {
        tree.create(z(2), "/a", 31, false);
        tree.apply(z(2), op::SET_DATA, &Txn::SetData { path: "/a".into(), data: Some(b"v"), version: 1 });
    })
    .assert_violates("D3");

    // The session is closed at zxid 2, but the tree may still hold one of its ephemeral znodes.
    for leaks_ephemeral in [false, true] {
        let mut h = History::with_client();
        let mut tree = Tree::new();
        h.observe_tree(&tree, z(1), false);
        h.request(2, &Request::CloseSession);
        let close = Txn::CloseSession { paths: Some(Vec::new()) };
        let r = h.record(z(2), SESSION, 2, op::CLOSE_SESSION, &close);
        h.write(z(2), &r);
        tree.apply(z(2), op::CLOSE_SESSION, &close);
        if leaks_ephemeral {
            tree.create(z(2), "/e", 31, true);
        }
        h.observe_tree(&tree, z(2), false);
        assert_eq!(h.violated, leaks_ephemeral.then_some("C7"));
    }
}

/// A recorded usage that differs from the model is reported like any other data difference: as D1, or as D2 for a
/// loaded tree. D6 covers the leader's warning.
#[test]
fn d6_quota_is_exceeded_without_a_warning() {
    for has_warning in [true, false] {
        let mut h = History::with_client();
        let mut tree = Tree::new();
        let znodes = [
            ("/a", &b"v"[..]),
            ("/zookeeper/quota/a", b""),
            ("/zookeeper/quota/a/zookeeper_limits", b"count=2,bytes=100"),
            ("/zookeeper/quota/a/zookeeper_stats", b""),
            ("/a/b", b"v"),
        ];
        let mut at = 1;
        for (path, data) in znodes {
            at += 1;
            let (acl, data) = (vec![Acl::world(31)], Some(data));
            let (op, ttl) = (op::CREATE, -1);
            let request = Create { op, path: Some(path.into()), data, acl: Some(acl.clone()), flags: 0, ttl };
            h.request(at as i32, &Request::Create(request));
            let mode = CreateMode::Plain { ephemeral: false };
            let txn = Txn::Create { path: path.into(), data, acl, mode, parent_cversion: -1 };
            let r = h.record(z(at), SESSION, at as i32, op, &txn);
            h.write(z(at), &r);
            tree.apply(z(at), op, &txn);
        }
        // The subtree is exactly at its limit, which needs no warning.
        h.observe_tree(&tree, z(at), false);
        h.assert_no_violation();
        at += 1;
        h.request(at as i32, &create("/a/c"));
        if has_warning {
            h.event(2, Event::Warning("Quota exceeded".into()));
        }
        let r = h.create(z(at), at as i32, "/a/c");
        h.write(z(at), &r);
        assert_eq!(h.violated, (!has_warning).then_some("D6"));
    }
}

#[test]
fn d7_znode_in_use_is_reaped() {
    // Delete a znode that is neither a container nor a TTL node, and then a container that has never had a child.
    for (op, flags, mode) in
        [(op::CREATE, 0, CreateMode::Plain { ephemeral: false }), (op::CREATE_CONTAINER, 4, CreateMode::Container)]
    {
        let mut h = History::with_client();
        let acl = vec![Acl::world(31)];
        let (path, data) = (Some("/a".into()), Some(&b"v"[..]));
        h.request(2, &Request::Create(Create { op, path, data, acl: Some(acl.clone()), flags, ttl: -1 }));
        let txn = Txn::Create { path: "/a".into(), data, acl, mode, parent_cversion: -1 };
        let r = h.record(z(2), SESSION, 2, op, &txn);
        h.write(z(2), &r);
        h.assert_no_violation();
        let r = h.record(z(3), SessionId::NONE, 0, op::DELETE_CONTAINER, &Txn::Delete { path: "/a".into() });
        h.write(z(3), &r);
        h.assert_violates("D7");
    }
}
