//! The workload of simulated clients: their operations and how the next one is chosen.

mod choose;
mod edge;
mod flags;
mod keeper;
mod members;
mod odd;
mod op;

use crate::base::rng::{Purpose, Stream, hash_name};
pub(crate) use choose::{Announced, OpGenerator};
pub(crate) use flags::is_write;
pub(crate) use flags::{flags_of, keys_of, names};
pub(crate) use keeper::{Extension, options, parse_stat_text, stat_text};
pub(crate) use members::{LEAVING, members_text};
pub(crate) use op::{AclKind, Create, Kind, Lifetime, Op, Part, ReadPart, WatchMode, Watched};
use quorate_core::config::DigestAlgorithm;
use quorate_core::error::ErrorCode;

use std::collections::BTreeMap;

use crate::model::{SASL_SUPER, Settings, X509_SUPER};
use crate::spec::{RunSettings, RunSpec};

/// The operation names that a workload mix may use. Some stand for a family of explicit operations.
pub(crate) const OPS: &[&str] = &[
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
    "keeper",
    "flood",
    "joins",
    "long-acl",
    "late-auth",
    "edge",
    "crowd",
];

/// The operations of a mix that a random mix does not even name.
const ADDED_OPS: &[&str] = &["keeper", "flood", "joins", "long-acl", "late-auth", "edge", "crowd"];

/// The operations that a random mix never includes. They occur only if a mix lists them or a generator adds them.
const NEVER_RANDOM: &[&str] = &["members", "weights", "ports"];

/// The operations that get a low weight in a random mix: quotas, and those that affect the connection or session.
pub(crate) const RARE: &[&str] = &["check", "move", "renew", "quota", "nap"];

/// The index in `OPS` from which each operation's weight comes from its own random stream, so adding an operation does
/// not change the other weights.
pub(crate) const FIRST_INDEPENDENT_OP: usize = 21;

/// The operations that never write, or only incidentally.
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
    "flood",
];

/// The digest credentials that clients use, each with the resulting identity (the user and the base64 of the
/// credential's SHA-1).
pub(crate) const USERS: &[(&str, &str)] =
    &[("ann:a", "ann:i9V/d2HTT0sehGWzvQcFNipywIQ="), ("bob:b", "bob:LcrmCNs/wfVD+i5a5yaz89GyjIM=")];

/// Returns the operation weights for a run.
pub(crate) fn mix(spec: &RunSpec) -> BTreeMap<String, u32> {
    let given = &spec.workload.generate.mix;
    if given.is_empty() { random_mix(spec.seed) } else { given.clone() }
}

/// Generates the operation weights for a run that specifies none. Each operation is randomly included or left out.
pub(crate) fn random_mix(seed: u64) -> BTreeMap<String, u32> {
    let mut s = Stream::new(seed, Purpose::Spec, 1);
    let mut mix = BTreeMap::new();
    for op in &OPS[..FIRST_INDEPENDENT_OP] {
        let most = if RARE.contains(op) { 1 } else { 8 };
        let weight = if s.permille(600) { s.log_between(1, most) as u32 } else { 0 };
        mix.insert((*op).to_owned(), weight);
    }
    for op in OPS[FIRST_INDEPENDENT_OP..].iter().filter(|op| !ADDED_OPS.contains(op)) {
        let mut s = Stream::new(seed, Purpose::Spec, hash_name(op));
        let drawn = s.permille(500) && !NEVER_RANDOM.contains(op);
        let weight = if drawn { s.log_between(1, 4) as u32 } else { 0 };
        mix.insert((*op).to_owned(), weight);
    }
    // Always include sets and creates, so that every run does real work.
    for op in ["set", "create"] {
        *mix.entry(op.to_owned()).or_default() += 4;
    }
    mix
}

/// Returns the share of generated operations that are writes, in permille.
pub(crate) fn writes_permille(spec: &RunSpec) -> u64 {
    let (mut writes, mut all) = (0, 0);
    for (name, weight) in mix(spec) {
        all += u64::from(weight);
        writes += if READING.contains(&name.as_str()) { 0 } else { u64::from(weight) };
    }
    writes * 1000 / all.max(1)
}

/// Returns a client's index in [`USERS`]. Every second client is anonymous.
#[must_use]
pub(crate) const fn person(client: usize) -> Option<usize> {
    if client % 2 == 1 { Some(client / 2 % USERS.len()) } else { None }
}

/// Returns whether this client knows the password of the superDigest.
#[must_use]
pub(crate) fn is_super(spec: &RunSpec, client: usize) -> bool {
    spec.topology.super_digest && client + 1 == spec.topology.clients as usize
}

/// Returns the named settings of a run that change what its clients are told.
pub(crate) fn settings(run: &RunSettings) -> Settings {
    let default = Settings::default();
    let number = |setting: Option<i64>, default| setting.map_or(default, |value| value as usize);
    let algorithm = run.digest_algorithm.and_then(|index| DigestAlgorithm::names().nth(index as usize));
    Settings {
        frame_max: number(run.max_buffer, default.frame_max),
        frame_extra: number(run.max_buffer_extra, default.frame_extra),
        path_depth: number(run.path_depth, default.path_depth),
        path_bytes: number(run.path_bytes, default.path_bytes),
        acl_entries: number(run.acl_entries, default.acl_entries),
        identities: number(run.identities, default.identities),
        budget_error: if run.budget_bad_arguments == Some(true) {
            ErrorCode::BadArguments
        } else {
            default.budget_error
        },
        keeper_dialect: run.keeper_dialect.unwrap_or(default.keeper_dialect),
        skip_acl: run.skip_acl.unwrap_or(default.skip_acl),
        eager_acl_check: run.eager_acl_check.unwrap_or(default.eager_acl_check),
        digest_auth: run.digest_auth.unwrap_or(default.digest_auth),
        digest_algorithm: algorithm.and_then(DigestAlgorithm::named).unwrap_or(default.digest_algorithm),
        ensemble_names: run.ensemble_names.map(|some| if some == 0 { &[][..] } else { &["east", "west"] }),
        sasl_may_fail: run.sasl_may_fail.unwrap_or(default.sasl_may_fail),
        sasl_super: run.sasl_super.unwrap_or(default.sasl_super),
        x509_super: run.x509_super.unwrap_or(default.x509_super),
        certificates: run.certificates.unwrap_or(default.certificates),
        multi_address: run.multi_address.unwrap_or(default.multi_address),
    }
}

/// Returns whether this client can get past every ACL, by any means.
fn may_be_super(spec: &RunSpec, servers: &Settings, client: usize) -> bool {
    let user = person(client).and_then(|person| USERS[person].0.split(':').next());
    is_super(spec, client)
        || servers.skip_acl
        || (servers.sasl_super && user == Some(SASL_SUPER))
        || (servers.x509_super && servers.certificate(client) == Some(X509_SUPER))
}

/// Returns the digest credentials that a client sends after connecting.
pub(crate) fn credentials(spec: &RunSpec, client: usize) -> Vec<&'static str> {
    let own = person(client).map(|person| USERS[person].0);
    let guest = (spec.topology.enforced_auth && own.is_none()).then_some("guest");
    own.or(guest).into_iter().chain(is_super(spec, client).then_some("super:s")).collect()
}
