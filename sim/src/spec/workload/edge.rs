//! Generates well-formed requests at the edges of what a server accepts: sizes at and beyond its limits, unusual
//! identities in ACLs, and reconfigurations with mistakes.

use quorate_core::wire::client::Request;
use quorate_core::wire::records::{Acl, Id, perm};

use super::op::{Create, Kind, Op, Watched};
use crate::base::rng::Stream;
use crate::model::{PATH_BYTES, PATH_DEPTH, PROVIDER_IDS, QUOTA_BYTES};

/// Valid and invalid identities of the schemes that every server knows.
pub(super) const IDS: &[(&str, Option<&str>)] = &[
    ("world", Some("someone")),
    ("world", None),
    ("digest", Some("ann:x:")),
    ("digest", Some(":x")),
    ("digest", Some("ann:x:y")),
    ("ip", Some("10.0.0.0/33")),
    ("ip", Some("fe80::/10")),
    ("ip", Some("10.0.0")),
    ("super", Some("")),
    ("unknown", Some("ann")),
];

/// Server lines and other entries that no reconfiguration may contain.
pub(super) const MISTAKES: &[&str] = &[
    "server.9",
    "server.x=s9:2888:3888:observer;2181",
    "server.9=s9:2888:observer;2181",
    "server.9=s9:2888:3888:observer",
    "server.9=s9:2888:3888:witness;2181",
    "server.9=s9:2888:2888:observer;2181",
    "server.9=s9:2888:70000:observer;2181",
    "server.9=s9 :2888:3888:observer;2181",
    "server.9=s9:2888:3888:observer|s8:2888:3888:participant;2181",
    "group.1=1:1",
    "weight.9=1",
    "tickTime=1",
];

/// The size in bytes from which a server spreads a setWatches over several turns.
const LARGE_SET_WATCHES_BYTES: usize = 32 << 10;

/// Generates one request. `register` is the path of a znode that clients share, and `members` is a valid membership.
pub(super) fn edge(s: &mut Stream, register: String, members: &str) -> Op {
    let beyond = s.index(2);
    match s.below(40) {
        0 => {
            let (create, digits) = [(Create::PLAIN, 0), (Create::SEQUENTIAL, 10)][s.index(2)];
            Op::new(Kind::Create(create), format!("/no/{}", "x".repeat(PATH_BYTES - "/no/".len() - digits + beyond)))
        }
        1 => {
            // Nothing changes these znodes, so the events do not depend on the turn in which a path is handled.
            let watches: Vec<Watched> = (0..12).map(|_| [Watched::Data, Watched::Child][s.index(2)]).collect();
            let paths = (0..watches.len()).map(|n| format!("/no/{n:x<0$}", LARGE_SET_WATCHES_BYTES / 10));
            Op { data: "0".into(), ..Op::new(Kind::SetWatches(watches), paths.collect::<Vec<_>>().join(",")) }
        }
        2..5 => Op::new(Kind::Create(Create::PLAIN), "/n".repeat(PATH_DEPTH + beyond)),
        5..8 => {
            let kind = if s.permille(500) { Kind::Set } else { Kind::Create(Create::PLAIN) };
            let path = format!("/zookeeper/quota/no/zookeeper_{}", ["limits", "stats", "other"][s.index(3)]);
            Op { data: "x".repeat(QUOTA_BYTES + beyond), ..Op::new(kind, path) }
        }
        // Servers share records of this size between their queues instead of copying them.
        8..10 => Op { data: "x".repeat(s.between(4200, 6000) as usize), ..Op::new(Kind::Set, register) },
        10..20 => {
            let mistake = MISTAKES[s.index(MISTAKES.len())];
            let (joining, new_members) = if s.permille(500) {
                (Some(mistake.into()), None)
            } else {
                (None, Some(format!("{members}\n{mistake}").into()))
            };
            raw(&Request::Reconfig { joining, leaving: None, new_members, config_id: -1 })
        }
        _ => {
            let provided = PROVIDER_IDS.iter().map(|(scheme, id, _)| (*scheme, Some(*id)));
            let all: Vec<_> = IDS.iter().copied().chain(provided).collect();
            let (scheme, id) = all[s.index(all.len())];
            let entry = Acl { perms: perm::READ, id: Id { scheme: Some(scheme.into()), id: id.map(Into::into) } };
            let acl = Some(vec![entry, Acl::world(perm::ALL)]);
            raw(&Request::SetAcl { path: Some(register.into()), acl, version: -1 })
        }
    }
}

/// Returns the operation that sends a request for which scenario files have no notation.
pub(super) fn raw(request: &Request<'_>) -> Op {
    let mut body = Vec::new();
    request.encode_body(&mut body);
    let digits = body.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let data = digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect();
    Op { version: request.op(), data, ..Op::new(Kind::Raw, "") }
}
