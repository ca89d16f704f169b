//! Tests quotas. Usage is stored in the data of the stats znode, whose stat does not change (docs/protocol/client.md
//! 10).

use quorate_core::ids::Zxid;
use quorate_core::tree::quota::QuotaValues;
use quorate_core::tree::{Applied, DataTree, NodeRef};
use quorate_core::wire::client::EventKind;

use crate::tree::body::{Body, serialised};
use crate::tree::model::Op;
use crate::tree::shape::create;

struct Server {
    tree: DataTree,
    applied: Applied,
    zxid: i64,
}

impl Server {
    fn new() -> Self {
        Self { tree: DataTree::new(4, true), applied: Applied::default(), zxid: 0 }
    }
    fn apply(&mut self, op: &Op) {
        self.zxid += 1;
        op.apply_to(&mut self.tree, 1, self.zxid, &mut self.applied);
    }
    fn with_quota(prefix: &str, limits: &str) -> Self {
        let mut server = Self::new();
        server.set_quota(prefix, limits);
        server
    }
    fn set_quota(&mut self, prefix: &str, limits: &str) {
        let mut at = String::from("/zookeeper/quota");
        for name in prefix.split('/').skip(1) {
            at = format!("{at}/{name}");
            self.apply(&create(&at, b""));
        }
        self.apply(&create(&format!("{at}/zookeeper_limits"), limits.as_bytes()));
        self.apply(&create(&format!("{at}/zookeeper_stats"), b"count=0,bytes=0"));
    }
    fn usage(&self, prefix: &str) -> String {
        let stats = self.tree.node(&format!("/zookeeper/quota{prefix}/zookeeper_stats")).expect("a stats znode");
        String::from_utf8(stats.data().expect("data").to_vec()).expect("text")
    }
}

#[test]
fn writes_update_usage_but_not_the_stat() {
    let mut server = Server::new();
    server.apply(&create("/q", b"12345"));
    server.set_quota("/q", "count=-1,bytes=-1=;byteHardLimit=20;countHardLimit=3");
    // The stats znode is recomputed when it is created.
    assert_eq!(server.usage("/q"), "count=1,bytes=5");
    let stat = server.tree.node("/zookeeper/quota/q/zookeeper_stats").expect("the znode exists").stat();
    server.apply(&create("/q/a", b"123"));
    assert_eq!(server.usage("/q"), "count=2,bytes=8");
    let events: Vec<_> = server.applied.changes.iter().map(|c| (c.kind, c.path.as_str())).collect();
    assert_eq!(
        events,
        [(EventKind::Created, "/q/a"), (EventKind::ChildrenChanged, "/q")],
        "the stats znode must trigger no event"
    );
    server.apply(&Op::SetData("/q/a".into(), Some(b"1".to_vec()), 1));
    assert_eq!(server.usage("/q"), "count=2,bytes=6");
    server.apply(&Op::SetData("/q".into(), None, 1));
    assert_eq!(server.usage("/q"), "count=2,bytes=1");
    server.apply(&Op::Delete("/q/a".into()));
    server.apply(&create("/qq", b"not below /q"));
    assert_eq!(server.usage("/q"), "count=1,bytes=0");
    let now = server.tree.node("/zookeeper/quota/q/zookeeper_stats").expect("the znode exists").stat();
    assert_eq!((now.version, now.mzxid, now.mtime), (stat.version, stat.mzxid, stat.mtime));
    server.apply(&Op::Delete("/zookeeper/quota/q/zookeeper_limits".into()));
    server.apply(&create("/q/b", b"1"));
    assert_eq!(server.usage("/q"), "count=1,bytes=0", "usage is not tracked without a limits znode");
    assert!(server.tree.quota("/q/b").is_none());
}

#[test]
fn deepest_quota_applies() {
    let mut server = Server::with_quota("/a", "count=10,bytes=-1");
    server.set_quota("/a/b", "count=-1,bytes=-1=;countHardLimit=2");
    server.apply(&create("/a", b""));
    server.apply(&create("/a/b", b"xy"));
    server.apply(&create("/a/c", b"z"));
    assert_eq!((server.usage("/a"), server.usage("/a/b")), ("count=2,bytes=1".into(), "count=1,bytes=2".into()));
    let quota = server.tree.quota("/a/b/c").expect("a quota applies");
    assert_eq!((quota.prefix, quota.limit.count_hard, quota.limit.count), ("/a/b", Some(2), None));
    assert_eq!((quota.used.count, quota.used.bytes), (Some(1), Some(2)));
    let quota = server.tree.quota("/a/x/y").expect("a quota applies");
    assert_eq!((quota.prefix, quota.limit.count, quota.limit.bytes), ("/a", Some(10), None));
    assert!(server.tree.quota("/ab").is_none() && server.tree.quota("/").is_none() && server.tree.quota("").is_none());
}

#[test]
fn invalid_stats_are_recounted() {
    let mut server = Server::with_quota("/a", "no numbers here");
    server.apply(&create("/a", b"12"));
    for invalid in ["", "count=,bytes=x", "\u{0}", "count=99999999999999999999999,bytes=1"] {
        let stats = "/zookeeper/quota/a/zookeeper_stats";
        server.apply(&Op::SetData(stats.into(), Some(invalid.as_bytes().to_vec()), 1));
        server.apply(&create("/a/b", b"3"));
        assert_eq!(server.usage("/a"), "count=2,bytes=3", "{invalid:?}");
        server.apply(&Op::Delete("/a/b".into()));
        assert_eq!(server.usage("/a"), "count=1,bytes=2", "{invalid:?}");
    }
    assert_eq!(server.tree.quota("/a").expect("registered").limit, QuotaValues::default());
}

#[test]
fn a_loaded_tree_has_its_quotas() {
    let mut server = Server::with_quota("/a", "count=10,bytes=-1");
    server.apply(&create("/a", b"12"));
    server.apply(&Op::SetData("/zookeeper/quota/a/zookeeper_stats".into(), Some(b"count=70,bytes=9".to_vec()), 1));
    let (body, _) = Body::read(&serialised(&mut server.tree));
    body.load(&mut server.tree, Zxid(server.zxid)).expect("the tree's own snapshot loads");
    assert_eq!(server.usage("/a"), "count=1,bytes=2");
    server.apply(&create("/a/b", b"345"));
    assert_eq!(server.usage("/a"), "count=2,bytes=5");
}

#[test]
fn restarted_server_reports_the_same_usage_as_the_others() {
    // Once the inner quota exists, writes below it no longer count towards the outer quota, so the outer usage differs
    // from a plain count.
    let mut server = Server::new();
    server.apply(&create("/a", b""));
    server.apply(&create("/a/b", b"12"));
    server.set_quota("/a", "count=10,bytes=-1");
    server.set_quota("/a/b", "count=10,bytes=-1");
    server.apply(&create("/a/b/c", b"345"));
    let usages = |server: &Server| (server.usage("/a"), server.usage("/a/b"));
    assert_eq!(usages(&server), ("count=2,bytes=2".into(), "count=2,bytes=5".into()));
    let (body, _) = Body::read(&serialised(&mut server.tree));
    let mut other = Server::new();
    body.load_as(&mut other.tree, Zxid(server.zxid), true).expect("the tree's own snapshot loads");
    other.zxid = server.zxid;
    assert_eq!(usages(&other), usages(&server));
    for at in [&mut server, &mut other] {
        at.apply(&create("/a/b/d", b"6"));
        at.apply(&create("/a/x", b"78"));
    }
    assert_eq!(usages(&other), usages(&server));
    assert_eq!(usages(&other), ("count=3,bytes=4".into(), "count=3,bytes=6".into()));
}

#[test]
fn quota_text_is_parsed_and_formatted() {
    let text = "count=-1,bytes=-1=;byteHardLimit=20;countHardLimit=3";
    let numbers = QuotaValues::parse(Some(text.as_bytes()));
    assert_eq!((numbers.count, numbers.bytes), (None, None));
    assert_eq!((numbers.bytes_hard, numbers.count_hard), (Some(20), Some(3)));
    assert_eq!(numbers.text(), text);
    assert_eq!(QuotaValues::parse(Some(b"count=5,bytes=7")).text(), "count=5,bytes=7");
    assert_eq!(QuotaValues::parse(Some(b"count=5,bytes=7,,;zzz=1;aaa=2")).text(), "count=5,bytes=7=;aaa=2;zzz=1");
    assert_eq!(QuotaValues::parse(None), QuotaValues::default());
    assert_eq!(QuotaValues::parse(Some(b"\xff\xfe=1")), QuotaValues::default());
}

/// The totals of large subtrees are remembered from one count to the next, so they must follow every change.
#[test]
fn recounts_follow_changes_in_large_subtrees() {
    fn count(node: NodeRef<'_>) -> (usize, usize) {
        let children = std::iter::successors(node.first_child(), NodeRef::younger).map(count);
        children.fold((1, node.data().map_or(0, <[u8]>::len)), |sum, child| (sum.0 + child.0, sum.1 + child.1))
    }
    let check = |server: &mut Server, when: &str| {
        for prefix in ["/q", "/q/b", "/q/b/c", "/q/a"] {
            server.apply(&Op::Delete(format!("/zookeeper/quota{prefix}/zookeeper_stats")));
            server.set_quota(prefix, "count=-1,bytes=-1");
            let (znodes, bytes) = server.tree.node(prefix).map_or((0, 0), count);
            assert_eq!(server.usage(prefix), format!("count={znodes},bytes={bytes}"), "{prefix} {when}");
        }
    };
    let fill = |server: &mut Server, parent: &str, bytes: usize| {
        server.apply(&create(parent, b"top"));
        (0..100).for_each(|n| server.apply(&create(&format!("{parent}/{n}"), &vec![0; n % bytes])));
    };
    let mut server = Server::new();
    ["/q", "/q/a", "/q/b", "/q/b/c"].into_iter().for_each(|parent| fill(&mut server, parent, 7));
    check(&mut server, "at first");
    server.apply(&Op::SetData("/q/b/c/5".into(), Some(vec![0; 1000]), 1));
    server.apply(&Op::SetData("/q/b".into(), None, 1));
    server.apply(&create("/q/a/3/new", b"12345"));
    check(&mut server, "after sets and a create");
    (0..100).for_each(|n| server.apply(&Op::Delete(format!("/q/b/c/{n}"))));
    check(&mut server, "after deletes");
    server.apply(&Op::Delete("/q/b/c".into()));
    check(&mut server, "without /q/b/c");
    fill(&mut server, "/q/b/c", 11);
    check(&mut server, "with a new /q/b/c in the same slot");
}
