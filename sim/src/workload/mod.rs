//! What simulated clients do: operations, and which comes next.

mod choose;
mod letters;
mod members;
mod odd;
mod op;

use crate::rng::{Purpose, Stream, number_of};
pub(crate) use choose::Chooser;
pub use letters::is_write;
pub(crate) use letters::{flags_of, keys_of, names};
pub(crate) use members::members_text;
pub(crate) use op::{Create, Kind, Op};

use std::collections::BTreeMap;

use crate::spec::RunSpec;

/// Names of operations in a mix; some stand for several of those that a list of operations names.
pub const OPS: &[&str] = &[
    "set",
    "get",
    "create",
    "create-seq",
    "create-eph",
    "delete",
    "multi",
    "multi-read",
    "exists",
    "children",
    "sync",
    "watch",
    "set-acl",
    "check",
    "move",
    "renew",
    "acl",
    "container",
    "ttl",
    "quota",
    "nap",
    "lists",
    "watching",
    "login",
    "kinds",
    "multi-kinds",
    "hard-quota",
    "odd",
    "members",
    "weights",
    "ports",
];

/// Operations of mixes that are given, or of draws that add them.
const NEVER_DRAWN: &[&str] = &["members", "weights", "ports"];

/// Those that change the connection or the session itself, and quotas: rare in any mix.
pub(crate) const RARE: &[&str] = &["check", "move", "renew", "quota", "nap"];

/// The first of those whose weights are drawn each by itself, so that one more changes nothing for the others.
pub(crate) const FIRST_OF_ITS_OWN: usize = 21;

/// Those that never ask for a transaction, or only by chance.
const READING: &[&str] = &[
    "get",
    "multi-read",
    "exists",
    "children",
    "sync",
    "watch",
    "check",
    "move",
    "renew",
    "nap",
    "lists",
    "watching",
    "login",
    "odd",
];

/// Who clients can prove to be: what they say, and the identity that it makes (base64 of the SHA-1 of it).
pub const PEOPLE: &[(&str, &str)] =
    &[("ann:a", "ann:i9V/d2HTT0sehGWzvQcFNipywIQ="), ("bob:b", "bob:LcrmCNs/wfVD+i5a5yaz89GyjIM=")];

/// The weights of operations that a run draws by.
pub(crate) fn mix(spec: &RunSpec) -> BTreeMap<String, u32> {
    let given = &spec.workload.generate.mix;
    if given.is_empty() { drawn_mix(spec.seed) } else { given.clone() }
}

/// Weights of operations, by name, where the spec gives none: each operation is there or not.
pub(crate) fn drawn_mix(seed: u64) -> BTreeMap<String, u32> {
    let mut s = Stream::new(seed, Purpose::Spec, 1);
    let mut mix = BTreeMap::new();
    for op in &OPS[..FIRST_OF_ITS_OWN] {
        let most = if RARE.contains(op) { 1 } else { 8 };
        let weight = if s.permille(600) { s.log_between(1, most) as u32 } else { 0 };
        mix.insert((*op).to_owned(), weight);
    }
    for op in &OPS[FIRST_OF_ITS_OWN..] {
        let mut s = Stream::new(seed, Purpose::Spec, number_of(op));
        let drawn = s.permille(500) && !NEVER_DRAWN.contains(op);
        let weight = if drawn { s.log_between(1, 4) as u32 } else { 0 };
        mix.insert((*op).to_owned(), weight);
    }
    // Work must be done: registers are always there.
    for op in ["set", "create"] {
        *mix.entry(op.to_owned()).or_default() += 4;
    }
    mix
}

/// Of a thousand operations that clients draw so many ask for a transaction.
pub(crate) fn writes_permille(spec: &RunSpec) -> u64 {
    let (mut writes, mut all) = (0, 0);
    for (name, weight) in mix(spec) {
        all += u64::from(weight);
        writes += if READING.contains(&name.as_str()) { 0 } else { u64::from(weight) };
    }
    writes * 1000 / all.max(1)
}

/// Which of [`PEOPLE`] a client is; half of them are nobody.
#[must_use]
pub(crate) const fn person(client: usize) -> Option<usize> {
    if client % 2 == 1 { Some(client / 2 % PEOPLE.len()) } else { None }
}

/// Whether the client of this number knows the password of the superDigest.
#[must_use]
pub(crate) fn is_super(spec: &RunSpec, client: usize) -> bool {
    spec.topology.super_digest && client + 1 == spec.topology.clients as usize
}

/// What a client says in its auth frames as it begins.
pub(crate) fn sayings(spec: &RunSpec, client: usize) -> Vec<&'static str> {
    let own = person(client).map(|person| PEOPLE[person].0);
    let guest = (spec.topology.enforced_auth && own.is_none()).then_some("guest");
    own.or(guest).into_iter().chain(is_super(spec, client).then_some("super:s")).collect()
}
