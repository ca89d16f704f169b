//! Generates requests that well-behaved clients never send: unusual arguments, invalid paths, malformed bodies and
//! unknown opcodes.

use super::op::{AclKind, Create, Kind, Lifetime, Op, Part, ReadPart, WatchMode, Watched};
use crate::base::rng::Stream;

/// Paths that are invalid or unusual, or that name znodes with special rules.
const PATHS: &[&str] = &[
    "",
    "/",
    "r1",
    "r1/x",
    "/r1/",
    "//",
    "/a//b",
    "/.",
    "/r1/..",
    "/r1/.a",
    "/n\0l",
    "/r2/\u{1}",
    "/\u{fffd}",
    "/e/x1/b",
    "/no/such",
    "/zookeeper",
    "/zookeeper/quota",
    "/zookeeper/config",
];

/// Opcodes that make the server close the connection.
const INVALID_OPCODES: &[i32] = &[0, -1, 10, 13, 20, -10, 23, 99, 108];

/// Opcodes whose bodies the server decodes.
const OPCODES: &[i32] =
    &[1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 14, 15, 16, 17, 18, 19, 21, 22, 101, 103, 104, 105, 106, 100, 102];

/// Bodies in hexadecimal that are malformed for almost every opcode: empty, with negative or excessive lengths, or
/// truncated after the path.
const BODIES: &[&str] = &[
    "",
    "00",
    "fffffffe",
    "7fffffff",
    "0000000a2f72",
    "000000022f72",
    "000000022f72fffffffe",
    "0000000000000000ffffffffffffffffffffffff",
];

/// Multis with operations that are not allowed in a multi or that make it fail.
const MULTIS: &[&[Part]] = &[
    &[Part::Create, Part::UnknownFlag],
    &[Part::Set, Part::Read],
    &[Part::TtlOfUnknownFlag],
    &[Part::CheckImpossible],
    &[Part::SetImpossible],
    &[],
    &[Part::Create, Part::Check, Part::TtlOfUnknownFlag],
    &[Part::Delete, Part::CheckImpossible],
];

const MULTI_READS: &[&[ReadPart]] = &[
    &[ReadPart::Get, ReadPart::Set],
    &[ReadPart::Get, ReadPart::Exists, ReadPart::List],
    &[ReadPart::Get, ReadPart::List, ReadPart::NullPath],
    &[ReadPart::List, ReadPart::NullPath],
    &[],
    &[ReadPart::Set],
];

const WATCHES: &[&[Watched]] = &[
    &[Watched::Data],
    &[Watched::Exist],
    &[Watched::Child],
    &[Watched::Data, Watched::Exist, Watched::Child],
    &[Watched::Persistent],
    &[Watched::Recursive],
    &[Watched::Data, Watched::Exist, Watched::Child, Watched::Persistent, Watched::Recursive],
];

const CREATES: &[Create] = &[
    Create::PLAIN,
    Create::SEQUENTIAL,
    Create::CREATE2,
    Create::EPHEMERAL,
    Create::with(AclKind::Invalid),
    Create::with(AclKind::Empty),
    Create::with(AclKind::Null),
    Create::of(Lifetime::UnknownFlag),
];

/// Generates one unusual request. `may_configure` is true if the client could overwrite the configuration znode, which
/// each server maintains locally.
pub(super) fn odd(s: &mut Stream, may_configure: bool, data: String) -> Op {
    let version = [-2, -2, i32::MAX, i32::MIN, 0, -1][s.index(6)];
    match s.below(20) {
        0 => {
            let data = ["", "000000022f72", "00001000"][s.index(3)].to_owned();
            Op { version: INVALID_OPCODES[s.index(INVALID_OPCODES.len())], data, ..Op::new(Kind::Raw, "") }
        }
        1..=4 => {
            // A malformed body for the last two opcodes (auth and sasl) closes the connection, so they are chosen
            // rarely.
            let of = if s.permille(100) { OPCODES.len() } else { OPCODES.len() - 2 };
            let data = BODIES[s.index(BODIES.len())].to_owned();
            Op { version: OPCODES[s.index(of)], data, ..Op::new(Kind::Raw, "") }
        }
        5 => {
            let kinds = [
                Kind::Create(Create::PLAIN),
                Kind::Delete,
                Kind::Set,
                Kind::Get,
                Kind::Exists,
                Kind::Children,
                Kind::List,
                Kind::Count,
                Kind::GetAcl,
                Kind::SetAcl(AclKind::All),
                Kind::Sync,
                Kind::AddWatch(WatchMode::Persistent),
                Kind::CheckWatches,
                Kind::Ephemerals,
            ];
            Op { null_path: true, version: 1, ..Op::new(kinds[s.index(kinds.len())].clone(), "") }
        }
        6 => Op { version: version.wrapping_sub(1), ..Op::new(Kind::Reconfig, "server.9=x:1:2") },
        7 => Op { version, ..Op::new(Kind::AddWatch(WatchMode::Version), "/r1") },
        8 => {
            let parts = MULTIS[s.index(MULTIS.len())].to_vec();
            let paths = ["/r1,/r2,/r3", "/r1,/r4,r1"][s.index(2)];
            Op { data, ..Op::new(Kind::Multi(parts), paths) }
        }
        9 => {
            let parts = MULTI_READS[s.index(MULTI_READS.len())].to_vec();
            Op { data, ..Op::new(Kind::MultiRead(parts), "/r1,/r2,/r3") }
        }
        10 | 11 => {
            let kind = [Kind::Set, Kind::Delete, Kind::SetAcl(AclKind::All)][s.index(3)].clone();
            let path = format!("/r{}", s.below(6));
            Op { version, data, ..Op::new(kind, path) }
        }
        12 => Op { data, ..Op::new(Kind::Sasl, "") },
        14 if s.permille(400) => Op { watch: true, ..Op::new(Kind::Exists, "/n\0l") },
        14 => {
            // Create a child under a znode that is ephemeral if it exists.
            let path = format!("/e/x{}/b", s.below(6));
            Op { data, ..Op::new(Kind::Create(Create::PLAIN), path) }
        }
        13 => {
            let watches = WATCHES[s.index(WATCHES.len())];
            let data = if s.permille(500) { "0" } else { "9223372036854775807" };
            let paths = watches.iter().map(|_| ["/r1", "/r2", "/q", "/no/such"][s.index(4)]).collect::<Vec<_>>();
            Op { data: data.into(), ..Op::new(Kind::SetWatches(watches.to_vec()), paths.join(",")) }
        }
        _ => {
            let path = PATHS[s.index(PATHS.len())];
            let plain = Create::PLAIN;
            let kinds = [
                Kind::Create(plain),
                Kind::Create(plain),
                Kind::Delete,
                Kind::Set,
                Kind::SetAcl(AclKind::All),
                Kind::Get,
                Kind::Exists,
                Kind::Children,
                Kind::List,
                Kind::Count,
                Kind::GetAcl,
                Kind::Sync,
                Kind::AddWatch(WatchMode::Persistent),
            ];
            let mut kind = kinds[s.index(kinds.len())].clone();
            let path =
                if kind.is_write() && may_configure && path == "/zookeeper/config" { "/zookeeper" } else { path };
            let mut watch = false;
            match &mut kind {
                Kind::Create(create) => *create = CREATES[s.index(CREATES.len())],
                // Never lock other clients out of the shared znodes.
                Kind::SetAcl(rights) if path.starts_with("/r") => *rights = AclKind::Repeated,
                Kind::SetAcl(rights) => *rights = [AclKind::Invalid, AclKind::Empty, AclKind::Null][s.index(3)],
                Kind::Get | Kind::Exists | Kind::Children | Kind::List => watch = s.index(2) == 1,
                Kind::AddWatch(mode) => *mode = [WatchMode::Persistent, WatchMode::Recursive][s.index(2)],
                _ => {}
            }
            let version = if matches!(kind, Kind::Delete | Kind::Set) { -1 } else { version };
            Op { watch, version, data, ..Op::new(kind, path) }
        }
    }
}
