//! Tests each row of the event table in docs/protocol/client.md 7.2, and compares the watch manager with a simple
//! model.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use quickcheck::quickcheck;

use crate::ids::LinkId;
use crate::watch::{Fired, WatchManager, WatchMode, WatchTotals, WatcherType};
use crate::wire::client::EventKind::{self, ChildrenChanged, Created, DataChanged, Deleted};
use crate::wire::client::{NodeChange, SharedAcl};

use WatchMode::{Child, Data, Persistent, Recursive};

const MODES: [WatchMode; 4] = [Data, Child, Persistent, Recursive];
const TYPES: [WatcherType; 5] =
    [WatcherType::Children, WatcherType::Data, WatcherType::Any, WatcherType::Persistent, WatcherType::Recursive];
const KINDS: [EventKind; 4] = [Created, Deleted, DataChanged, ChildrenChanged];

fn fire(watches: &mut WatchManager, kind: EventKind, path: &str) -> Vec<u64> {
    let (change, mut fired) = (NodeChange { kind, path: path.into(), acl: SharedAcl::default() }, Fired::default());
    watches.fire(&change, usize::MAX, &mut fired);
    fired.links.into_iter().map(|link| link.0).collect()
}

/// Adds one watch and fires one event. Returns whether the watcher was notified and whether the watch remains.
fn fire_single(mode: WatchMode, at: &str, kind: EventKind, path: &str) -> (bool, bool) {
    let mut watches = WatchManager::new(3);
    watches.add(at, LinkId(1), mode);
    let notified = !fire(&mut watches, kind, path).is_empty();
    (notified, watches.contains(at, LinkId(1), WatcherType::Any))
}

#[test]
fn each_mode_fires_for_the_documented_events() {
    const KEPT: (bool, bool) = (true, true);
    const CONSUMED: (bool, bool) = (true, false);
    const IGNORED: (bool, bool) = (false, true);
    for (mode, created, deleted, data, children) in [
        (Data, CONSUMED, CONSUMED, CONSUMED, IGNORED),
        (Child, IGNORED, CONSUMED, IGNORED, CONSUMED),
        (Persistent, KEPT, KEPT, KEPT, KEPT),
        (Recursive, KEPT, KEPT, KEPT, IGNORED),
    ] {
        assert_eq!(fire_single(mode, "/p", Created, "/p"), created, "{mode:?}");
        assert_eq!(fire_single(mode, "/p", Deleted, "/p"), deleted, "{mode:?}");
        assert_eq!(fire_single(mode, "/p", DataChanged, "/p"), data, "{mode:?}");
        assert_eq!(fire_single(mode, "/p", ChildrenChanged, "/p"), children, "{mode:?}");
        // Only a recursive watch fires for a descendant. No watch fires for a sibling or an ancestor.
        for kind in [Created, Deleted, DataChanged] {
            for at in ["/p", "/"] {
                assert_eq!(
                    fire_single(mode, at, kind, "/p/x/y"),
                    if mode == Recursive { KEPT } else { IGNORED },
                    "{mode:?}"
                );
            }
            assert_eq!(fire_single(mode, "/p", kind, "/px"), IGNORED);
            assert_eq!(fire_single(mode, "/p/x", kind, "/p"), IGNORED);
        }
        assert_eq!(fire_single(mode, "/p", ChildrenChanged, "/p/x"), IGNORED);
    }
}

#[test]
fn all_modes_of_one_connection_at_one_path_coexist() {
    let mut watches = WatchManager::new(3);
    for mode in MODES {
        watches.add("/p", LinkId(1), mode);
        watches.add("/p", LinkId(1), mode);
    }
    // The connection is notified once. Both one-shot watches are consumed, even though a persistent one exists.
    assert_eq!(fire(&mut watches, Deleted, "/p"), [1]);
    let left: Vec<bool> = TYPES.iter().map(|t| watches.contains("/p", LinkId(1), *t)).collect();
    assert_eq!(left, [false, false, true, true, true]);
    assert!(watches.remove("/p", LinkId(1), WatcherType::Persistent));
    assert!(!watches.remove("/p", LinkId(1), WatcherType::Persistent));
    assert!(fire(&mut watches, ChildrenChanged, "/p").is_empty());
    assert_eq!(fire(&mut watches, DataChanged, "/p"), [1]);
    assert!(watches.remove("/p", LinkId(1), WatcherType::Any));
    assert_eq!(watches.count(), 0);
}

#[test]
fn deletion_notifies_data_watchers_then_ancestors_then_child_watchers() {
    let mut watches = WatchManager::new(3);
    watches.add("/p/x", LinkId(5), Child);
    watches.add("/", LinkId(4), Recursive);
    watches.add("/p", LinkId(3), Recursive);
    watches.add("/p/x", LinkId(2), Data);
    watches.add("/p/x", LinkId(1), Persistent);
    watches.add("/p/x", LinkId(3), Data);
    watches.add("/p/x", LinkId(2), Child);
    assert_eq!(fire(&mut watches, Deleted, "/p/x"), [2, 1, 3, 4, 5]);
    assert_eq!(fire(&mut watches, Created, "/p/x"), [1, 3, 4]);
}

#[test]
fn an_ancestors_one_shot_watch_is_untouched() {
    let mut watches = WatchManager::new(3);
    watches.add("/p", LinkId(1), Data);
    watches.add("/p", LinkId(1), Recursive);
    assert_eq!(fire(&mut watches, DataChanged, "/p/x"), [1]);
    assert!(watches.contains("/p", LinkId(1), WatcherType::Data));
}

#[test]
fn lists_show_the_data_table() {
    let mut watches = WatchManager::new(3);
    watches.add("/b", LinkId(1), Data);
    watches.add("/a", LinkId(1), Persistent);
    watches.add("/a", LinkId(2), Recursive);
    watches.add("/c", LinkId(3), Child);
    assert_eq!(watches.totals(), WatchTotals { connections: 2, paths: 2, watches: 3 });
    assert_eq!(watches.count(), 5);
    let by_link: Vec<_> = watches.by_link().into_iter().map(|(link, paths)| (link.0, paths.join(" "))).collect();
    assert_eq!(by_link, [(1, "/a /b".to_string()), (2, "/a".to_string())]);
    let by_path: Vec<_> = watches.by_path().into_iter().collect();
    assert_eq!(by_path, [("/a".into(), alloc::vec![LinkId(1), LinkId(2)]), ("/b".into(), alloc::vec![LinkId(1)])]);
    watches.remove_link(LinkId(1));
    watches.remove_link(LinkId(1));
    assert_eq!(watches.totals(), WatchTotals { connections: 1, paths: 1, watches: 1 });
}

/// A simple reference model that maps each pair of path and link to its four mode flags.
#[derive(Default)]
struct Model(BTreeMap<(String, u64), [bool; 4]>);

impl Model {
    fn fire(&mut self, kind: EventKind, path: &str) -> Vec<u64> {
        let mut notified = Vec::new();
        for ((at, link), modes) in &mut self.0 {
            let exact = at == path;
            let below = at == "/" || path.starts_with(&alloc::format!("{at}/"));
            let data = kind != ChildrenChanged;
            let child = matches!(kind, ChildrenChanged | Deleted);
            let is_notified = (exact && data && modes[0])
                || (exact && child && modes[1])
                || (exact && modes[2])
                || ((exact || below) && data && modes[3]);
            if is_notified {
                notified.push(*link);
            }
            if exact {
                modes[0] &= !data;
                modes[1] &= !child;
            }
        }
        self.0.retain(|_, modes| modes.contains(&true));
        notified.sort_unstable();
        notified.dedup();
        notified
    }
}

quickcheck! {
    fn matches_a_simple_model(steps: Vec<(u8, u8, u8, u8)>) -> bool {
        const PATHS: [&str; 6] = ["/", "/a", "/a/b", "/a/b/c", "/ab", "/a/d"];
        let (mut watches, mut model) = (WatchManager::new(11), Model::default());
        steps.iter().all(|(what, path, link, how)| {
            let (path, link, how) = (PATHS[usize::from(path % 6)], u64::from(link % 4), usize::from(*how));
            match what % 8 {
                0..=3 => {
                    watches.add(path, LinkId(link), MODES[how % 4]);
                    model.0.entry((path.into(), link)).or_default()[how % 4] = true;
                }
                4 => {
                    watches.remove_link(LinkId(link));
                    model.0.retain(|(_, l), _| *l != link);
                }
                5 => {
                    let kind = TYPES[how % 5];
                    let named: &[usize] = match kind {
                        WatcherType::Children => &[1],
                        WatcherType::Data => &[0],
                        WatcherType::Any => &[0, 1, 2, 3],
                        WatcherType::Persistent => &[2],
                        WatcherType::Recursive => &[3],
                    };
                    let modes = model.0.entry((path.into(), link)).or_default();
                    let had = named.iter().any(|m| modes[*m]);
                    named.iter().for_each(|m| modes[*m] = false);
                    model.0.retain(|_, modes| modes.contains(&true));
                    if watches.contains(path, LinkId(link), kind) != had
                        || watches.remove(path, LinkId(link), kind) != had
                    {
                        return false;
                    }
                }
                _ => {
                    let mut notified = fire(&mut watches, KINDS[how % 4], path);
                    notified.sort_unstable();
                    if notified != model.fire(KINDS[how % 4], path) {
                        return false;
                    }
                }
            }
            let data = model.0.values().filter(|m| m[0] || m[2] || m[3]).count();
            let child = model.0.values().filter(|m| m[1] || m[2]).count();
            watches.count() == data + child && watches.totals().watches == data
        })
    }
}
