//! `core` and `sim` must be deterministic.

use std::collections::BTreeSet;

use crate::{code, sources};

#[test]
fn no_iteration_over_a_hash_map() {
    for name in ["core", "sim"] {
        for (path, text) in sources(name) {
            let text = code(&text);
            let mut maps = BTreeSet::new();
            for line in text.lines() {
                if let Some((field, kind)) = line.split_once(':')
                    && ["HashMap<", "HashSet<", "HashTable<", "IdMap<", "IndexTable<"]
                        .iter()
                        .any(|m| kind.trim_start().starts_with(m))
                {
                    let field = field.trim().trim_start_matches("pub ").trim_start_matches("pub(crate) ");
                    maps.insert(field.trim_start_matches("let mut ").trim_start_matches("let ").to_string());
                }
            }
            for map in maps {
                for method in ["iter()", "iter_mut()", "keys()", "values()", "values_mut()", "drain()", "into_iter()"] {
                    let call = format!("{map}.{method}");
                    assert!(!text.contains(&call), "{}: {call}: iterates over a hash map", path.display());
                }
                for looped in [format!("in &self.{map} "), format!("in &mut self.{map} "), format!("in self.{map} ")] {
                    assert!(!text.contains(&looped), "{}: {looped}: iterates over a hash map", path.display());
                }
            }
        }
    }
}

#[test]
fn pure_crates_use_no_clock_thread_or_io() {
    let banned = ["std::time", "std::thread", "std::net", "std::fs", "std::env", "tokio", "thread_rng", "RandomState"];
    for name in ["core", "sim"] {
        for (path, text) in sources(name) {
            let text = code(&text);
            for word in banned {
                assert!(!text.contains(word), "{}: {word}", path.display());
            }
        }
    }
}

/// Deleting every `plant!` statement and every `planted.rs` must leave code that knows nothing about planted bugs.
#[test]
fn bugs_are_planted_only_by_the_macro() {
    for (path, text) in sources("core") {
        // The exhaustive tests check that they find planted bugs.
        if !["mutant.rs", "planted.rs", "exhaustive.rs"].iter().any(|name| path.ends_with(name)) {
            for word in ["mutants.has(", "Planted::"] {
                assert!(!code(&text).contains(word), "{}: {word}: use `plant!`", path.display());
            }
        }
    }
}

/// The exhaustive search in `sim` compares Peers by their `Debug` text, so a hidden field would merge two states.
#[test]
fn debug_hides_nothing() {
    let mut own = Vec::new();
    for (path, text) in sources("core") {
        for line in
            code(&text).lines().filter(|line| line.trim_start().starts_with("impl") && line.contains("Debug for"))
        {
            let name = line.split("Debug for ").nth(1).unwrap_or_default();
            own.push((name.trim_end_matches([' ', '{']).to_owned(), path.display().to_string()));
        }
    }
    own.sort();
    let names: Vec<&str> = own.iter().map(|(name, _)| name.as_str()).collect();
    // These hide credentials. The search does not use authentication.
    let secrets = ["Account", "Nonce", "Passwords", "Token"];
    // No behaviour depends on these: a cache, and counters that are only reported.
    let inert = ["Cache<T>", "Meter", "Sampler"];
    // Each of these prints its whole state; a tree prints its sessions and its digest.
    let others: Vec<&str> =
        names.iter().copied().filter(|name| !secrets.contains(name) && !inert.contains(name)).collect();
    assert_eq!(
        others,
        [
            "Adler",
            "BySid<T>",
            "DataTree",
            "IdMap<K, V>",
            "IndexTable<T>",
            "NodeRef<'_>",
            "SessionId",
            "ShardedIndex",
            "Slots<T>",
            "Zxid"
        ],
        "{own:?}"
    );
}
