//! The table of keys.

use std::collections::BTreeSet;

use quorate_config::table::{all, find, is_property_name, similar};

#[test]
fn names_are_unique_and_rows_are_complete() {
    let mut names = BTreeSet::new();
    for key in all() {
        assert!(names.insert(key.name), "{} is defined twice", key.name);
        assert!(key.effect.ends_with('.'), "{}: the description must end with a full stop", key.name);
        assert!(key.java.is_empty() || key.java.ends_with('.'), "{}", key.name);
    }
}

#[test]
fn lookup() {
    let name = |written| find(written).map(|k| k.name);
    assert_eq!(name("snapCount"), Some("snapCount"));
    assert_eq!(name("zookeeper.snapCount"), Some("snapCount"));
    assert_eq!(name("zookeeper.observer.syncEnabled"), Some("syncEnabled"));
    assert_eq!(name("observer.syncEnabled"), Some("syncEnabled"));
    assert_eq!(name("nio.sessionlessCnxnTimeout"), Some("nio.sessionlessCnxnTimeout"));
    assert_eq!(name("nio.numWorkerThreads"), Some("nio.*"));
    assert_eq!(name("ssl.quorum.keyStore.location"), Some("ssl.quorum.keyStore.location"));
    assert_eq!(name("nio.numWorkerThreads"), Some("nio.*"));
    assert_eq!(name("ssl.authProvider"), Some("ssl.authProvider"));
    assert_eq!(name("snapcount"), None);
    assert!(is_property_name("jute.maxbuffer") && !is_property_name("dataDir"));
}

#[test]
fn suggestions() {
    assert_eq!(similar("tickTiem"), Some("tickTime"));
    assert_eq!(similar("snapcount"), Some("snapCount"));
    assert_eq!(similar("clientport"), Some("clientPort"));
    assert_eq!(similar("my.own.key"), None);
    assert_eq!(similar(""), None);
}
