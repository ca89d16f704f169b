//! Tests the queries that operators use to inspect a tree: paging through children, counting watchers, and finding
//! identities in ACLs.

use quorate_core::ids::{LinkId, SessionId, Zxid};
use quorate_core::tree::{Applied, DataTree};
use quorate_core::watch::{WatchManager, WatchMode};
use quorate_core::wire::records::{Acl, Id, op, perm};
use quorate_core::wire::txn::{CreateMode, Txn, TxnHeader};

fn apply(tree: &mut DataTree, txn: &Txn<'_>) {
    let zxid = tree.last_zxid().next();
    let header = TxnHeader { session: SessionId(1), cxid: 1, zxid: zxid.max(Zxid(1)), time: 0, kind: op::CREATE };
    tree.apply(&header, txn, &mut Applied::default());
}

fn create(tree: &mut DataTree, path: &str, acl: Acl<'static>) {
    let mode = CreateMode::Plain { ephemeral: false };
    apply(tree, &Txn::Create { path: path.into(), data: None, acl: vec![acl], mode, parent_cversion: -1 });
}

#[test]
fn children_can_be_read_incrementally() {
    let mut tree = DataTree::new(1, true);
    ["/a", "/a/x", "/a/y", "/a/y/deep", "/a/z"].iter().for_each(|path| create(&mut tree, path, Acl::world(perm::ALL)));
    let a = tree.node("/a").unwrap();
    let mut names = Vec::new();
    let mut next = a.first_child();
    while let Some(child) = next {
        names.push(child.name());
        // Look the child up again by its path, as a caller that resumes later would.
        next = tree.node(&child.path()).unwrap().younger();
    }
    assert_eq!(names, ["x", "y", "z"]);
    assert_eq!((a.below(), a.num_children(), a.first_child().unwrap().first_child().is_none()), (4, 3, true));
}

#[test]
fn finds_identities_in_acls() {
    let mut tree = DataTree::new(1, true);
    let (ops, other) = (Id::new("digest", "ops:hash"), Id::new("digest", "ops:another"));
    create(&mut tree, "/a", Acl { perms: perm::READ, id: ops.clone() });
    assert_eq!((tree.names(&ops), tree.names(&other)), (true, false));
    apply(&mut tree, &Txn::Delete { path: "/a".into() });
    assert!(!tree.names(&ops), "an ACL that no znode uses any more must not be searched");
}

#[test]
fn counts_the_watchers_of_a_path() {
    let mut watches = WatchManager::new(1);
    watches.add("/a/b", LinkId(1), WatchMode::Data);
    watches.add("/a/b", LinkId(1), WatchMode::Child);
    watches.add("/a/b", LinkId(2), WatchMode::Persistent);
    watches.add("/a", LinkId(3), WatchMode::Recursive);
    watches.add("/a", LinkId(4), WatchMode::Data);
    watches.add("/", LinkId(5), WatchMode::Recursive);
    let counts = ["/a/b", "/a/b/c", "/a", "/x", "/"].map(|path| watches.watchers_of(path));
    assert_eq!(counts, [4, 2, 3, 1, 1]);
    let own: Vec<_> = watches.watches_of(LinkId(1)).map(|(_, path, mode)| (path, mode)).collect();
    assert_eq!(own, [("/a/b", WatchMode::Data), ("/a/b", WatchMode::Child)]);
    let on: Vec<_> = watches.watches_on("/a/b/c").map(|(link, path, _)| (link.0, path)).collect();
    assert_eq!(on, [(5, "/"), (3, "/a")]);
}
