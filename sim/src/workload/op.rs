//! One operation, and the request that it makes.

use std::borrow::Cow;

use quorate_core::jute::JStr;
use quorate_core::wire::client::{self, Request};
use quorate_core::wire::records::{Acl, Id, op, perm};

use super::PEOPLE;

/// A kind of operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Set,
    Get,
    Create(Create),
    Delete,
    /// One part for each path.
    Multi(Vec<Part>),
    MultiRead(Vec<ReadPart>),
    Exists,
    Children,
    Sync,
    AddWatch(WatchMode),
    SetAcl(Rights),
    GetAcl,
    /// getChildren: no Stat.
    List,
    /// getAllChildrenNumber.
    Count,
    Ephemerals,
    WhoAmI,
    CheckWatches,
    RemoveWatches,
    /// setWatches or setWatches2, as somebody who has seen up to the zxid in `data`; one for each path.
    SetWatches(Vec<Watched>),
    Auth,
    Sasl,
    Reconfig,
    /// Any opcode (`version`) with any body (`data`, in hexadecimal digits).
    Raw,
    /// A check outside a multi: nobody may ask for that.
    Check,
    /// No request: the client leaves its server for another one, whatever is in flight.
    Move,
    Close,
    /// closeSession, sometimes with a create right behind it; then a new session.
    Renew,
    /// The client says nothing for about as long as its session lives.
    Nap,
    /// No request: the server of this name is the one that the client attaches to from now on, if it may.
    Attach,
}

/// What a create asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Create {
    pub(crate) ephemeral: bool,
    pub(crate) sequential: bool,
    /// The opcode that answers with a Stat, where the kind of znode has none of its own.
    pub(crate) create2: bool,
    pub(crate) life: Life,
    /// A time to live is `version` ms even if that is no time.
    pub(crate) no_time: bool,
    pub(crate) rights: Rights,
}

impl Create {
    pub(crate) const PLAIN: Self = Self {
        ephemeral: false,
        sequential: false,
        create2: false,
        life: Life::Plain,
        no_time: false,
        rights: Rights::All,
    };
    pub(crate) const EPHEMERAL: Self = Self { ephemeral: true, ..Self::PLAIN };
    pub(crate) const SEQUENTIAL: Self = Self { sequential: true, ..Self::PLAIN };
    pub(crate) const CREATE2: Self = Self { create2: true, ..Self::PLAIN };

    pub(crate) const fn ephemeral(self) -> Self {
        Self { ephemeral: true, ..self }
    }
    pub(crate) const fn sequential(self) -> Self {
        Self { sequential: true, ..self }
    }
    pub(crate) const fn of(life: Life) -> Self {
        Self { life, ..Self::PLAIN }
    }
    pub(crate) const fn with(rights: Rights) -> Self {
        Self { rights, ..Self::PLAIN }
    }
}

/// How long a znode lives, and odd ways to ask for that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Life {
    /// Until it is deleted, or its session ends.
    Plain,
    Container,
    /// `version` ms.
    Ttl,
    /// createTTL with the flag of another kind.
    TtlWithoutFlag,
    /// A plain create with the flag of a container …
    ContainerFlag,
    /// … with that of a time to live …
    TtlFlag,
    /// … with one that does not exist.
    UnknownFlag,
}

/// Who may do what with a znode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rights {
    /// Everybody everything.
    All,
    NobodySets,
    /// The asker alone.
    Asker,
    AnybodyReads,
    /// One other alone.
    Another,
    /// By addresses: all that clients have.
    Addresses,
    FewAddresses,
    /// Entries that say the same twice.
    Repeated,
    Invalid,
    Empty,
    Null,
}

/// A part of a multi.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    Create,
    Create2,
    Container,
    Ttl,
    Ephemeral,
    Sequential,
    EphemeralSequential,
    /// createTTL with a flag that does not exist.
    TtlOfUnknownFlag,
    /// createTTL with the flag of a plain znode.
    TtlWithoutFlag,
    UnknownFlag,
    /// A plain create with the flag of a container.
    ContainerFlag,
    Delete,
    Set,
    /// Version -2, which no znode has.
    SetImpossible,
    Check,
    CheckImpossible,
    /// Nobody may ask for that here.
    Read,
}

/// A part of a multi-read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadPart {
    Get,
    List,
    Exists,
    /// A get of a null path.
    NullPath,
    /// Nobody may ask for that here.
    Set,
}

/// How a watch is added.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WatchMode {
    Persistent,
    Recursive,
    /// The number in `version`, whatever that is.
    Version,
}

/// What a client says that it watches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Watched {
    Data,
    Exist,
    Child,
    Persistent,
    Recursive,
}

impl Kind {
    pub(crate) const fn is_write(&self) -> bool {
        matches!(self, Self::Set | Self::Create(_) | Self::Delete | Self::Multi(_) | Self::SetAcl(_))
    }

    /// Those of `path`, `data` and `version` that mean something.
    pub(super) const fn keys(&self) -> &'static [&'static str] {
        match self {
            Self::Set | Self::Create(_) | Self::Multi(_) | Self::MultiRead(_) => &["path", "data", "version"],
            Self::Delete | Self::SetAcl(_) | Self::AddWatch(_) => &["path", "version"],
            Self::CheckWatches | Self::RemoveWatches | Self::Check | Self::Reconfig => &["path", "version"],
            Self::SetWatches(_) | Self::Auth => &["path", "data"],
            Self::Raw => &["data", "version"],
            Self::Sasl => &["data"],
            Self::WhoAmI | Self::Move | Self::Close | Self::Renew | Self::Nap => &[],
            _ => &["path"],
        }
    }
}

/// An operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Op {
    pub(crate) kind: Kind,
    /// Where there are several, commas separate them.
    pub(crate) path: String,
    pub(crate) data: String,
    pub(crate) version: i32,
    /// A read leaves a watch.
    pub(crate) watch: bool,
    /// null is sent instead of the data …
    pub(crate) null_data: bool,
    /// … or of the path.
    pub(crate) null_path: bool,
}

impl Op {
    pub(crate) fn new(kind: Kind, path: impl Into<String>) -> Self {
        Self {
            kind,
            path: path.into(),
            data: String::new(),
            version: -1,
            watch: false,
            null_data: false,
            null_path: false,
        }
    }

    /// The server that it names.
    pub(crate) fn server(&self) -> Option<usize> {
        crate::names::server(&self.path)
    }

    fn said(&self) -> Option<&[u8]> {
        (!self.null_data).then_some(self.data.as_bytes())
    }

    /// The request of the client protocol; `None`: it is given as bytes.
    pub(crate) fn request(&self) -> Option<Request<'_>> {
        let path = || (!self.null_path).then_some(Cow::Borrowed(self.path.as_str()));
        let watch = self.watch;
        Some(match &self.kind {
            Kind::Set => self.set(path()),
            Kind::Get => Request::GetData { path: path(), watch },
            Kind::Create(create) => self.create(create, path()),
            Kind::Delete => Request::Delete { path: path(), version: self.version },
            Kind::Multi(parts) => Request::Multi(self.parts(parts, Self::write)),
            Kind::MultiRead(parts) => Request::MultiRead(self.parts(parts, |op, part, path| match part {
                ReadPart::Get => Request::GetData { path, watch: false },
                ReadPart::List => Request::GetChildren { path, watch: false },
                ReadPart::Exists => Request::Exists { path, watch: false },
                ReadPart::NullPath => Request::GetData { path: None, watch: false },
                ReadPart::Set => op.set(path),
            })),
            Kind::Exists => Request::Exists { path: path(), watch },
            Kind::Children => Request::GetChildren2 { path: path(), watch },
            Kind::List => Request::GetChildren { path: path(), watch },
            Kind::Count => Request::GetAllChildrenNumber { path: path() },
            Kind::Ephemerals => Request::GetEphemerals { prefix: path() },
            Kind::WhoAmI => Request::WhoAmI,
            Kind::CheckWatches => Request::CheckWatches { path: path(), kind: self.version },
            Kind::RemoveWatches => Request::RemoveWatches { path: path(), kind: self.version },
            Kind::SetWatches(list) => self.set_watches(list),
            Kind::Auth => Request::Auth { scheme: path(), auth: self.said() },
            Kind::Sasl => Request::Sasl { token: Some(self.data.as_bytes()) },
            Kind::Reconfig if !self.path.contains('=') => Request::Reconfig {
                joining: None,
                leaving: None,
                new_members: Some(super::members_text(&self.path).into()),
                config_id: self.version.into(),
            },
            Kind::Reconfig => {
                Request::Reconfig { joining: path(), leaving: None, new_members: None, config_id: self.version.into() }
            }
            Kind::Sync => Request::Sync { path: path() },
            Kind::AddWatch(mode) => {
                let mode = match mode {
                    WatchMode::Persistent => 0,
                    WatchMode::Recursive => 1,
                    WatchMode::Version => self.version,
                };
                Request::AddWatch { path: path(), mode }
            }
            Kind::SetAcl(rights) => Request::SetAcl { path: path(), acl: rights.acl(), version: self.version },
            Kind::GetAcl => Request::GetAcl { path: path() },
            Kind::Check => Request::Check { path: path(), version: self.version },
            Kind::Raw => return None,
            // A move, a nap and an attachment ask for nothing.
            Kind::Close | Kind::Renew | Kind::Move | Kind::Nap | Kind::Attach => Request::CloseSession,
        })
    }

    /// Appends opcode and body.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        if let Some(request) = self.request() {
            out.extend_from_slice(&request.op().to_be_bytes());
            return request.encode_body(out);
        }
        out.extend_from_slice(&self.version.to_be_bytes());
        let digits: Vec<u8> = self.data.chars().filter_map(|c| c.to_digit(16)).map(|d| d as u8).collect();
        out.extend(digits.chunks_exact(2).map(|pair| pair[0] << 4 | pair[1]));
    }

    fn set_watches(&self, list: &[Watched]) -> Request<'_> {
        let of = |kind| -> Vec<JStr<'_>> {
            let pairs = list.iter().zip(self.path.split(','));
            pairs.filter(|(watched, _)| **watched == kind).map(|(_, p)| Cow::Borrowed(p)).collect()
        };
        let seen = self.data.parse().unwrap_or_default();
        let (data, exist, child) = (of(Watched::Data), of(Watched::Exist), of(Watched::Child));
        let (persistent, recursive) = (of(Watched::Persistent), of(Watched::Recursive));
        if persistent.is_empty() && recursive.is_empty() {
            return Request::SetWatches { seen, data, exist, child };
        }
        Request::SetWatches2 { seen, data, exist, child, persistent, recursive }
    }

    fn parts<'a, P: Copy>(
        &'a self,
        parts: &[P],
        part: impl Fn(&'a Self, P, Option<JStr<'a>>) -> Request<'a>,
    ) -> Vec<Request<'a>> {
        parts.iter().zip(self.path.split(',')).map(|(p, path)| part(self, *p, Some(Cow::Borrowed(path)))).collect()
    }

    fn write<'a>(&'a self, part: Part, path: Option<JStr<'a>>) -> Request<'a> {
        let (op, flags) = match part {
            Part::Create => (op::CREATE, 0),
            Part::Create2 => (op::CREATE2, 0),
            Part::Container => (op::CREATE_CONTAINER, 4),
            Part::Ttl => (op::CREATE_TTL, 5),
            Part::Ephemeral => (op::CREATE, 1),
            Part::Sequential => (op::CREATE, 2),
            Part::EphemeralSequential => (op::CREATE2, 3),
            Part::TtlOfUnknownFlag => (op::CREATE_TTL, 7),
            Part::UnknownFlag => (op::CREATE, 7),
            Part::TtlWithoutFlag => (op::CREATE_TTL, 0),
            Part::ContainerFlag => (op::CREATE, 4),
            Part::Read => return Request::GetData { path, watch: false },
            Part::Delete => return Request::Delete { path, version: -1 },
            Part::CheckImpossible => return Request::Check { path, version: -2 },
            Part::Check => return Request::Check { path, version: self.version },
            Part::SetImpossible => return Request::SetData { path, data: None, version: -2 },
            Part::Set => return self.set(path),
        };
        let ttl = if op == op::CREATE_TTL { 1000 } else { -1 };
        let (data, acl) = (Some(self.data.as_bytes()), Rights::All.acl());
        Request::Create(client::Create { op, path, data, acl, flags, ttl })
    }

    fn set<'a>(&'a self, path: Option<JStr<'a>>) -> Request<'a> {
        Request::SetData { path, data: self.said(), version: self.version }
    }

    fn create<'a>(&'a self, create: &Create, path: Option<JStr<'a>>) -> Request<'a> {
        let plain = i32::from(create.ephemeral) + 2 * i32::from(create.sequential);
        let own = if create.create2 { op::CREATE2 } else { op::CREATE };
        let ttl = i64::from(if create.no_time { self.version } else { self.version.max(1) });
        let (op, flags, ttl) = match create.life {
            Life::Plain => (own, plain, -1),
            Life::Container => (op::CREATE_CONTAINER, if plain > 0 { plain } else { 4 }, -1),
            Life::Ttl => (op::CREATE_TTL, if create.sequential { 6 } else { 5 }, ttl),
            Life::TtlWithoutFlag => (op::CREATE_TTL, plain, ttl),
            Life::ContainerFlag => (own, 4, -1),
            Life::TtlFlag => (own, 5, -1),
            Life::UnknownFlag => (own, 7, -1),
        };
        Request::Create(client::Create { op, path, data: self.said(), acl: create.rights.acl(), flags, ttl })
    }
}

impl Rights {
    fn acl(self) -> Option<Vec<Acl<'static>>> {
        let entry = |perms, scheme, id| Acl { perms, id: Id::new(scheme, id) };
        Some(match self {
            Self::All => vec![Acl::world(perm::ALL)],
            Self::NobodySets => vec![Acl::world(perm::ALL & !perm::WRITE)],
            Self::Asker => vec![entry(perm::ALL, "auth", "")],
            Self::AnybodyReads => vec![Acl::world(perm::READ), entry(perm::ALL, "digest", PEOPLE[0].1)],
            Self::Another => {
                vec![entry(perm::ALL, "digest", PEOPLE[1].1), entry(perm::READ, "digest", PEOPLE[0].1)]
            }
            Self::Addresses => vec![entry(perm::ALL, "ip", "10.0.0.0/8")],
            Self::FewAddresses => vec![entry(perm::READ, "ip", "10.0.0.0/30"), entry(perm::ALL, "ip", "127.0.0.1")],
            Self::Repeated => {
                let nothing = entry(0, "digest", PEOPLE[0].1);
                vec![Acl::world(perm::READ), Acl::world(perm::READ), Acl::world(perm::ALL), nothing]
            }
            Self::Invalid => vec![Acl::world(perm::ALL), entry(perm::ALL, "digest", "nobody")],
            Self::Empty => Vec::new(),
            Self::Null => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_multi_has_a_part_for_each_path() {
        let op = Op { version: 3, ..Op::new(Kind::Multi(vec![Part::Create, Part::Set]), "/a,/b") };
        let Some(Request::Multi(parts)) = op.request() else { panic!("a multi") };
        assert!(matches!(&parts[0], Request::Create(c) if c.path.as_deref() == Some("/a")));
        assert!(matches!(&parts[1], Request::SetData { version: 3, .. }));
    }
}
