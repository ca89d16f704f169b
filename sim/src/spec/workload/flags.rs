//! The compact form of operations in scenario files: a name, and one flag character for each non-default option. The
//! meaning of a flag depends on the operation. `ExplicitOp::flags` documents them all.

use super::Extension;
use super::op::{AclKind, Create, Kind, Lifetime, Op, Part, ReadPart, WatchMode, Watched};
use crate::spec::{At, ExplicitOp};

/// Each operation name, its kind, and the flags that the name implies.
const NAMES: &[(&str, Kind, &str)] = &[
    ("set", Kind::Set, ""),
    ("get", Kind::Get, ""),
    ("create", Kind::Create(Create::PLAIN), ""),
    ("create-seq", Kind::Create(Create::PLAIN), "s"),
    ("create-eph", Kind::Create(Create::PLAIN), "e"),
    ("delete", Kind::Delete, ""),
    ("multi", Kind::Multi(Vec::new()), ""),
    ("multi-read", Kind::MultiRead(Vec::new()), ""),
    ("exists", Kind::Exists, ""),
    ("children", Kind::Children, ""),
    ("sync", Kind::Sync, ""),
    ("watch", Kind::AddWatch(WatchMode::Persistent), ""),
    ("set-acl", Kind::SetAcl(AclKind::All), ""),
    ("acl", Kind::SetAcl(AclKind::All), "p"),
    ("get-acl", Kind::GetAcl, ""),
    ("container", Kind::Create(Create::PLAIN), "c"),
    ("ttl", Kind::Create(Create::PLAIN), "t"),
    ("quota", Kind::Multi(Vec::new()), "cc"),
    ("check", Kind::Check, ""),
    ("move", Kind::Move, ""),
    ("close", Kind::Close, ""),
    ("renew", Kind::Renew, ""),
    ("nap", Kind::Nap, ""),
    ("attach", Kind::Attach, ""),
    ("list", Kind::List, ""),
    ("count", Kind::Count, ""),
    ("ephemerals", Kind::Ephemerals, ""),
    ("who-am-i", Kind::WhoAmI, ""),
    ("check-watches", Kind::CheckWatches, ""),
    ("remove-watches", Kind::RemoveWatches, ""),
    ("set-watches", Kind::SetWatches(Vec::new()), ""),
    ("auth", Kind::Auth, ""),
    ("sasl", Kind::Sasl, ""),
    ("reconfig", Kind::Reconfig, ""),
    ("raw", Kind::Raw, ""),
    ("filtered-list", Kind::Keeper(Extension::FilteredList), ""),
    ("check-not-exists", Kind::Keeper(Extension::CheckNotExists), ""),
    ("create-if-not-exists", Kind::Keeper(Extension::CreateIfNotExists), ""),
    ("remove-recursive", Kind::Keeper(Extension::RemoveRecursive), ""),
    ("check-stat", Kind::Keeper(Extension::CheckStat), ""),
    ("try-remove", Kind::Keeper(Extension::TryRemove), ""),
    ("list-with-data", Kind::Keeper(Extension::ListWithData), ""),
    ("list-recursive", Kind::Keeper(Extension::ListRecursive), ""),
];

const PARTS: &[(char, Part)] = &[
    ('c', Part::Create),
    ('C', Part::Create2),
    ('K', Part::Container),
    ('T', Part::Ttl),
    ('e', Part::Ephemeral),
    ('q', Part::Sequential),
    ('E', Part::EphemeralSequential),
    ('x', Part::TtlOfUnknownFlag),
    ('X', Part::UnknownFlag),
    ('f', Part::TtlWithoutFlag),
    ('F', Part::ContainerFlag),
    ('g', Part::Read),
    ('d', Part::Delete),
    ('v', Part::CheckImpossible),
    ('k', Part::Check),
    ('y', Part::SetImpossible),
    ('s', Part::Set),
    ('n', Part::Keeper(Extension::CheckNotExists)),
    ('i', Part::Keeper(Extension::CreateIfNotExists)),
    ('R', Part::Keeper(Extension::RemoveRecursive)),
    ('S', Part::Keeper(Extension::CheckStat)),
    ('t', Part::Keeper(Extension::TryRemove)),
];

const READ_PARTS: &[(char, ReadPart)] = &[
    ('g', ReadPart::Get),
    ('l', ReadPart::List),
    ('s', ReadPart::Set),
    ('x', ReadPart::Exists),
    ('N', ReadPart::NullPath),
    ('c', ReadPart::Children),
    ('L', ReadPart::Keeper(Extension::FilteredList)),
    ('D', ReadPart::Keeper(Extension::ListWithData)),
    ('A', ReadPart::Keeper(Extension::ListRecursive)),
];

const WATCHED: &[(char, Watched)] = &[
    ('d', Watched::Data),
    ('e', Watched::Exist),
    ('c', Watched::Child),
    ('p', Watched::Persistent),
    ('r', Watched::Recursive),
];

/// The ACL flags. If several are given, the first in this table wins.
const ACL_FLAGS: &[(char, AclKind)] = &[
    ('A', AclKind::Null),
    ('p', AclKind::Creator),
    ('o', AclKind::WorldReadable),
    ('n', AclKind::OtherUser),
    ('i', AclKind::Addresses),
    ('j', AclKind::FewAddresses),
    ('L', AclKind::Long),
    ('D', AclKind::Repeated),
    ('U', AclKind::Invalid),
    ('B', AclKind::Empty),
    ('r', AclKind::NoWrite),
];

/// The create mode flags. If several are given, the first in this table wins.
const MODE_FLAGS: &[(char, Lifetime)] = &[
    ('x', Lifetime::UnknownFlag),
    ('k', Lifetime::ContainerFlag),
    ('T', Lifetime::TtlFlag),
    ('z', Lifetime::TtlWithoutFlag),
    ('c', Lifetime::Container),
    ('t', Lifetime::Ttl),
];

fn first<T: Copy>(table: &[(char, T)], text: &str) -> Option<T> {
    table.iter().find(|(letter, _)| text.contains(*letter)).map(|(_, meaning)| *meaning)
}

fn all<T: Copy>(table: &[(char, T)], text: &str) -> Vec<T> {
    text.chars().filter_map(|c| table.iter().find(|(letter, _)| *letter == c)).map(|(_, meaning)| *meaning).collect()
}

fn letters<T: PartialEq>(table: &[(char, T)], list: &[T]) -> String {
    list.iter().filter_map(|one| table.iter().find(|(_, meaning)| meaning == one)).map(|(letter, _)| *letter).collect()
}

/// Returns the operation names that a file of schema 1 may use. It cannot express Keeper's dialect.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    NAMES.iter().filter(|(_, kind, _)| !matches!(kind, Kind::Keeper(_))).map(|(name, ..)| *name)
}

/// Returns the flags that schema 1 allows for the named operation, or `None` if the name is unknown.
pub(crate) fn flags_of(name: &str) -> Option<&'static str> {
    let (_, kind, _) = NAMES.iter().find(|(other, ..)| *other == name)?;
    Some(match kind {
        Kind::Create(_) => "esctponr2kTxzZijBDUA0N",
        Kind::SetAcl(_) => "ponrijBDUAN",
        Kind::Set => "0N",
        Kind::Get | Kind::Exists | Kind::Children | Kind::List => "wN",
        Kind::Delete | Kind::GetAcl | Kind::Count | Kind::Ephemerals | Kind::CheckWatches | Kind::RemoveWatches => "N",
        Kind::Sync => "N",
        Kind::AddWatch(_) => "rmN",
        Kind::Auth => "N0",
        Kind::SetWatches(_) => "decpr",
        Kind::Multi(_) => "csdkCKTeqExXgvyfF",
        Kind::MultiRead(_) => "glsxN",
        Kind::Keeper(_) => return None,
        _ => "",
    })
}

/// Returns which of `path`, `data` and `version` the named operation uses.
pub(crate) fn keys_of(name: &str) -> &'static [&'static str] {
    NAMES.iter().find(|(other, ..)| *other == name).map_or(&[], |(_, kind, _)| kind.keys())
}

/// Returns whether the named operation is a write.
#[must_use]
pub(crate) fn is_write(name: &str) -> bool {
    NAMES.iter().any(|(other, kind, _)| *other == name && kind.is_write())
}

impl Op {
    /// Converts an operation from a scenario file. Returns `None` if its name is unknown.
    pub(crate) fn from_explicit(e: &ExplicitOp) -> Option<Self> {
        let (_, kind, more) = NAMES.iter().find(|(name, ..)| *name == e.op)?;
        let text = format!("{}{more}", e.flags);
        let has = |letter| text.contains(letter);
        let kind = match kind {
            Kind::Create(_) => Kind::Create(Create {
                ephemeral: has('e'),
                sequential: has('s'),
                create2: has('2'),
                life: first(MODE_FLAGS, &text).unwrap_or(Lifetime::Plain),
                allow_invalid_ttl: has('Z'),
                acl_kind: first(ACL_FLAGS, &text).unwrap_or(AclKind::All),
            }),
            Kind::SetAcl(_) => Kind::SetAcl(first(ACL_FLAGS, &text).unwrap_or(AclKind::All)),
            Kind::AddWatch(_) if has('m') => Kind::AddWatch(WatchMode::Version),
            Kind::AddWatch(_) if has('r') => Kind::AddWatch(WatchMode::Recursive),
            Kind::Multi(_) => Kind::Multi(all(PARTS, &text)),
            Kind::MultiRead(_) => Kind::MultiRead(all(READ_PARTS, &text)),
            Kind::SetWatches(_) => Kind::SetWatches(all(WATCHED, &text)),
            other => other.clone(),
        };
        let lists = matches!(kind, Kind::Multi(_) | Kind::MultiRead(_) | Kind::SetWatches(_));
        Some(Self {
            kind,
            path: e.path.clone(),
            data: e.data.clone(),
            version: e.version,
            watch: has('w'),
            null_data: !lists && has('0'),
            null_path: !lists && has('N'),
            parts: e.parts.clone(),
            listed: None,
        })
    }

    /// Converts this operation to its form in a scenario file.
    pub(crate) fn explicit(&self, client: usize, at: At) -> ExplicitOp {
        let name = NAMES.iter().find(|(_, kind, _)| kind.is_like(&self.kind)).map_or("sync", |(name, ..)| name);
        let has = |key| self.kind.keys().contains(&key);
        ExplicitOp {
            client: client as u32 + 1,
            at,
            op: (*name).to_owned(),
            path: if has("path") { self.path.clone() } else { String::new() },
            data: if has("data") { self.data.clone() } else { String::new() },
            flags: self.flags(),
            version: if has("version") { self.version } else { -1 },
            parts: self.parts.clone(),
        }
    }

    fn flags(&self) -> String {
        let mut text = match &self.kind {
            Kind::Create(c) => {
                let words = [(c.create2, '2'), (c.ephemeral, 'e'), (c.sequential, 's'), (c.allow_invalid_ttl, 'Z')];
                let mut text: String = words.iter().filter(|(there, _)| *there).map(|(_, letter)| *letter).collect();
                text += &letters(MODE_FLAGS, &[c.life]);
                text + &letters(ACL_FLAGS, &[c.acl_kind])
            }
            Kind::SetAcl(rights) => letters(ACL_FLAGS, &[*rights]),
            Kind::AddWatch(WatchMode::Version) => "m".into(),
            Kind::AddWatch(WatchMode::Recursive) => "r".into(),
            Kind::Multi(parts) => letters(PARTS, parts),
            Kind::MultiRead(parts) => letters(READ_PARTS, parts),
            Kind::SetWatches(list) => letters(WATCHED, list),
            _ => String::new(),
        };
        let words = [(self.watch, 'w'), (self.null_data, '0'), (self.null_path, 'N')];
        text.extend(words.iter().filter(|(there, _)| *there).map(|(_, letter)| *letter));
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flag_round_trips() {
        for name in names() {
            for letter in flags_of(name).unwrap().chars() {
                let takes = |key| keys_of(name).contains(&key);
                let written = ExplicitOp {
                    client: 1,
                    at: At::Us { us: 7 },
                    op: name.to_owned(),
                    path: if takes("path") { "/a" } else { "" }.into(),
                    data: if takes("data") { "x" } else { "" }.into(),
                    flags: letter.to_string(),
                    version: if takes("version") { 3 } else { -1 },
                    parts: Vec::new(),
                };
                let op = Op::from_explicit(&written).unwrap();
                let again = op.explicit(0, At::Us { us: 7 });
                assert_eq!(Op::from_explicit(&again), Some(op), "{name} {letter}");
                // A name that implies a flag is written back under another name, and may override the flag under test.
                if again.op == name {
                    assert_eq!(again, written, "{name} {letter}");
                }
            }
        }
    }

    #[test]
    fn lists_keep_their_order() {
        let parts = vec![Part::Create, Part::Set, Part::Create];
        let op = Op { data: "x".into(), version: 3, ..Op::new(Kind::Multi(parts), "/a,/b,/c") };
        let written = op.explicit(2, At::Us { us: 77 });
        assert_eq!((written.op.as_str(), written.flags.as_str()), ("multi", "csc"));
        assert_eq!(Op::from_explicit(&written), Some(op));
    }
}
