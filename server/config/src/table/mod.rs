//! The table of all configuration keys. The parser, the warnings, the `conf` command and the reference page all use it.

mod absent;
mod bounds;
mod ensemble;
mod fairness;
mod http;
mod limits;
mod memory;
mod security;
mod storage;
mod tls;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::key::{Key, Property, Rule};

/// The largest value of a Java `int`.
const MAX: i64 = i32::MAX as i64;

const fn int(min: i64, max: i64, set: fn(&mut crate::settings::Settings, i64)) -> Rule {
    Rule::Int { min, max, set }
}

const fn no_effect(same: &'static [&'static str], why: &'static str) -> Rule {
    Rule::NoEffect { same, why }
}

fn to_usize(v: i64) -> usize {
    usize::try_from(v).unwrap_or(0)
}

/// All keys, grouped under the headings of the reference page.
pub static GROUPS: &[(&str, &[Key])] = &[
    ("Ensemble and ports", ensemble::KEYS),
    ("Sessions, connections and limits", limits::KEYS),
    ("Limits of a request", bounds::KEYS),
    ("Memory budget", memory::KEYS),
    ("Fairness and rate limits", fairness::KEYS),
    ("Transaction log and snapshots", storage::KEYS),
    ("Authentication", security::KEYS),
    ("TLS", tls::KEYS),
    ("Admin server and metrics", http::KEYS),
    ("Audit log, unsupported features and Java tuning", absent::KEYS),
];

/// Returns all keys.
pub fn all() -> impl Iterator<Item = &'static Key> {
    GROUPS.iter().flat_map(|(_, keys)| keys.iter())
}

/// Looks up a key as written in the file or after `-D`: by its name, its Java property, or its name with the prefix
/// `zookeeper.`. An exact name takes precedence over a pattern, and a longer pattern over a shorter one.
#[must_use]
pub fn find(written: &str) -> Option<&'static Key> {
    let bare = written.strip_prefix("zookeeper.").unwrap_or(written);
    candidates(bare)
        // The exporter's other keys tune Java internals, but an unknown one for TLS must not pass for that.
        .filter(|key| key.name != "metricsProvider.*" || !bare.to_ascii_lowercase().starts_with("metricsprovider.ssl"))
        .filter(|key| key.matches(bare) || is_property(key, written))
        .max_by_key(|key| (!key.name.ends_with('*'), key.name.len()))
}

/// Returns the patterns, and the keys whose name or property equals `bare` apart from case and the prefix `zookeeper.`.
/// A file can have many thousands of lines, so each must not be compared with every key.
pub(crate) fn candidates(bare: &str) -> impl Iterator<Item = &'static Key> + use<> {
    fn entry(name: &str) -> String {
        name.trim_start_matches("zookeeper.").to_ascii_lowercase()
    }
    static PATTERNS: LazyLock<Vec<&Key>> = LazyLock::new(|| all().filter(|key| key.name.ends_with('*')).collect());
    static INDEX: LazyLock<BTreeMap<String, Vec<&Key>>> = LazyLock::new(|| {
        let mut index: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for key in all() {
            index.entry(entry(key.name)).or_default().push(key);
            if let Property::Named(name) = key.property {
                index.entry(entry(name)).or_default().push(key);
            }
        }
        index
    });
    PATTERNS.iter().chain(INDEX.get(&entry(bare)).into_iter().flatten()).copied()
}

fn is_property(key: &Key, written: &str) -> bool {
    matches!(key.property, Property::Named(name) if name == written || name.strip_prefix("zookeeper.") == Some(written))
}

/// Whether a name after `-D` can refer to a key. It must start with `zookeeper.` or be one of the few unprefixed
/// properties.
#[must_use]
pub fn is_property_name(written: &str) -> bool {
    written.starts_with("zookeeper.") || all().any(|k| matches!(k.property, Property::Named(name) if name == written))
}

/// Returns the known key that an unknown name is most likely a misspelling of.
#[must_use]
pub fn similar(unknown: &str) -> Option<&'static str> {
    let limit = 1 + usize::from(unknown.len() > 6);
    all()
        .filter(|k| !k.name.ends_with('*'))
        .map(|k| (distance(unknown, k.name), k.name))
        .filter(|(d, _)| *d <= limit)
        .min()
        .map(|(_, name)| name)
}

/// The beginnings of the keys that decide who gets in, in lower case.
const SECURITY_PREFIXES: [&str; 17] = [
    "admin.",
    "audit.",
    "authprovider",
    "digestauthenticationprovider",
    "enforce.auth",
    "ipauthenticationprovider",
    "kerberos.",
    "metricsprovider.ssl",
    "quorate.admin",
    "quorate.quorum.sasl",
    "quorate.sasl",
    "quorum.auth",
    "sasl",
    "secureclient",
    "sessionrequire",
    "ssl",
    "x509",
];

/// If an unknown name concerns security, returns the known key that was most likely meant.
pub(crate) fn similar_security_key(unknown: &str) -> Option<&'static str> {
    let lower = unknown.to_ascii_lowercase();
    let has_prefix = |name: &str| SECURITY_PREFIXES.iter().any(|prefix| name.to_ascii_lowercase().starts_with(prefix));
    let protects =
        |name: &&str| has_prefix(name) || security::KEYS.iter().chain(tls::KEYS).any(|key| key.name == *name);
    let shared = |name: &&str| name.to_ascii_lowercase().bytes().zip(lower.bytes()).take_while(|(a, b)| a == b).count();
    let nearest = || all().map(|key| key.name.trim_end_matches('*')).min_by_key(|name| Reverse(shared(name)));
    if has_prefix(unknown) { similar(unknown).or_else(nearest) } else { similar(unknown).filter(protects) }
}

/// Returns the case-insensitive edit distance between two names, or `usize::MAX` as soon as it is known to exceed 2.
fn distance(a: &str, b: &str) -> usize {
    if a.len().abs_diff(b.len()) > 2 {
        return usize::MAX;
    }
    let (a, b): (Vec<u8>, Vec<u8>) = (a.to_ascii_lowercase().into_bytes(), b.to_ascii_lowercase().into_bytes());
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.iter().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let next = (diagonal + usize::from(x != y)).min(row[j] + 1).min(row[j + 1] + 1);
            diagonal = row[j + 1];
            row[j + 1] = next;
        }
        if row.iter().all(|d| *d > 2) {
            return usize::MAX;
        }
    }
    row[b.len()]
}
