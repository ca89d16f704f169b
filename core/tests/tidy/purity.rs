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
