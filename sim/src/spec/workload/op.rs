//! A workload operation and its conversion to a client request.

use std::borrow::Cow;

use quorate_core::jute::JStr;
use quorate_core::wire::client::{self, Request};
use quorate_core::wire::opcode::WriteOp;
use quorate_core::wire::records::{Acl, Id, perm};

use super::{Extension, USERS};
use crate::base::keeper::{self, Call};

/// A kind of operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Set,
    Get,
    Create(Create),
    Delete,
    /// A multi with one operation per path.
    Multi(Vec<Part>),
    MultiRead(Vec<ReadPart>),
    Exists,
    Children,
    Sync,
    AddWatch(WatchMode),
    SetAcl(AclKind),
    GetAcl,
    /// A getChildren request, which returns no Stat.
    List,
    /// A getAllChildrenNumber request.
    Count,
    Ephemerals,
    WhoAmI,
    CheckWatches,
    RemoveWatches,
    /// A setWatches or setWatches2 request with one watch per path. `data` holds the last seen zxid.
    SetWatches(Vec<Watched>),
    Auth,
    Sasl,
    Reconfig,
    /// A raw request with the opcode in `version` and the body in `data`, in hexadecimal.
    Raw,
    /// A check outside a multi, which clients are not allowed to send.
    Check,
    /// Not a request: the client moves to another server, even with requests in flight.
    Move,
    Close,
    /// A closeSession, sometimes directly followed by a create, after which the client opens a new session.
    Renew,
    /// Not a request: the client stays silent for about its session timeout.
    Nap,
    /// Not a request: from now on the client connects to the named server if it can.
    Attach,
    Keeper(Extension),
}

/// The options of a create request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Create {
    pub(crate) ephemeral: bool,
    pub(crate) sequential: bool,
    /// Whether to use create2, which returns a Stat. Container and TTL creates have their own opcodes instead.
    pub(crate) create2: bool,
    pub(crate) life: Lifetime,
    /// Whether `version` is sent as the TTL even if it is zero or negative.
    pub(crate) allow_invalid_ttl: bool,
    pub(crate) acl_kind: AclKind,
}

impl Create {
    pub(crate) const PLAIN: Self = Self {
        ephemeral: false,
        sequential: false,
        create2: false,
        life: Lifetime::Plain,
        allow_invalid_ttl: false,
        acl_kind: AclKind::All,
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
    pub(crate) const fn of(life: Lifetime) -> Self {
        Self { life, ..Self::PLAIN }
    }
    pub(crate) const fn with(acl_kind: AclKind) -> Self {
        Self { acl_kind, ..Self::PLAIN }
    }
}

/// The lifetime of a znode, including invalid combinations of opcode and flag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lifetime {
    /// The znode exists until it is deleted or, if it is ephemeral, until its session ends.
    Plain,
    Container,
    /// A TTL znode, whose TTL is `version` ms.
    Ttl,
    /// A createTTL request with the flag of a non-TTL znode.
    TtlWithoutFlag,
    /// A plain create request with the container flag.
    ContainerFlag,
    /// A plain create request with the TTL flag.
    TtlFlag,
    /// A plain create request with an unknown flag.
    UnknownFlag,
}

/// The ACLs that operations can use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AclKind {
    /// Anyone has all permissions.
    All,
    NoWrite,
    /// Only the identities of the requesting client have access (the `auth` scheme).
    Creator,
    WorldReadable,
    /// The second test user has all permissions, and the first can only read.
    OtherUser,
    /// An `ip` entry that covers the addresses of all clients.
    Addresses,
    FewAddresses,
    /// So many entries that servers index them. Several name the same user or network.
    Long,
    /// An ACL with duplicate entries.
    Repeated,
    Invalid,
    Empty,
    Null,
}

/// An operation inside a multi.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    Create,
    Create2,
    Container,
    Ttl,
    Ephemeral,
    Sequential,
    EphemeralSequential,
    /// A createTTL request with an unknown flag.
    TtlOfUnknownFlag,
    /// A createTTL request with the flag of a plain znode.
    TtlWithoutFlag,
    UnknownFlag,
    /// A plain create request with the container flag.
    ContainerFlag,
    Delete,
    Set,
    /// A setData with version -2, which no znode has.
    SetImpossible,
    Check,
    CheckImpossible,
    /// A read, which is not allowed in a multi.
    Read,
    Keeper(Extension),
}

/// An operation inside a multiRead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadPart {
    Get,
    List,
    Exists,
    /// A getData with a null path.
    NullPath,
    /// A write, which is not allowed in a multiRead.
    Set,
    /// A getChildren2, which only Keeper's dialect allows here.
    Children,
    Keeper(Extension),
}

/// The mode of an addWatch request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WatchMode {
    Persistent,
    Recursive,
    /// The mode is the number in `version`, which may be invalid.
    Version,
}

/// The kind of a watch in a setWatches request.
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
        match self {
            Self::Keeper(extension) => extension.is_write(),
            _ => matches!(self, Self::Set | Self::Create(_) | Self::Delete | Self::Multi(_) | Self::SetAcl(_)),
        }
    }

    /// Returns whether two kinds have the same name in scenario files.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        match self {
            Self::Keeper(_) => self == other,
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }

    /// Returns which of `path`, `data` and `version` this kind of operation uses.
    pub(super) const fn keys(&self) -> &'static [&'static str] {
        match self {
            Self::Set | Self::Create(_) | Self::Multi(_) | Self::MultiRead(_) | Self::Keeper(_) => {
                &["path", "data", "version"]
            }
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

/// An operation of a simulated client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Op {
    pub(crate) kind: Kind,
    /// The path, or several paths separated by commas.
    pub(crate) path: String,
    pub(crate) data: String,
    pub(crate) version: i32,
    /// Whether a read sets a watch.
    pub(crate) watch: bool,
    /// Whether null is sent instead of the data.
    pub(crate) null_data: bool,
    /// Whether null is sent instead of the path.
    pub(crate) null_path: bool,
    /// The data and the version of each operation of a multi, if they differ.
    pub(crate) parts: Vec<(String, i32)>,
    /// The index of this operation in the scenario's list, under which its answer is reported.
    pub(crate) listed: Option<usize>,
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
            parts: Vec::new(),
            listed: None,
        }
    }

    /// Returns the index of the server that `path` names.
    pub(crate) fn server(&self) -> Option<usize> {
        crate::base::names::server(&self.path)
    }

    fn payload(&self) -> Option<&[u8]> {
        (!self.null_data).then_some(self.data.as_bytes())
    }

    /// Builds the client request. Returns `None` for a raw operation, which is sent as bytes.
    fn call(&self) -> Option<Call<'_>> {
        let path = || (!self.null_path).then_some(Cow::Borrowed(self.path.as_str()));
        let watch = self.watch;
        Some(Call::Alone(keeper::Part::ZooKeeper(match &self.kind {
            Kind::Keeper(extension) => {
                return Some(Call::Alone(extension.part(&self.path, &self.data, self.version, watch)));
            }
            Kind::Set => self.set(path()),
            Kind::Get => Request::GetData { path: path(), watch },
            Kind::Create(create) => self.create(create, path()),
            Kind::Delete => Request::Delete { path: path(), version: self.version },
            Kind::Multi(parts) => return Some(Call::Multi(self.parts(parts, Self::write))),
            Kind::MultiRead(parts) => return Some(Call::MultiRead(self.parts(parts, Self::read))),
            Kind::Exists => Request::Exists { path: path(), watch },
            Kind::Children => Request::GetChildren2 { path: path(), watch },
            Kind::List => Request::GetChildren { path: path(), watch },
            Kind::Count => Request::GetAllChildrenNumber { path: path() },
            Kind::Ephemerals => Request::GetEphemerals { prefix: path() },
            Kind::WhoAmI => Request::WhoAmI,
            Kind::CheckWatches => Request::CheckWatches { path: path(), kind: self.version },
            Kind::RemoveWatches => Request::RemoveWatches { path: path(), kind: self.version },
            Kind::SetWatches(list) => self.set_watches(list),
            Kind::Auth => Request::Auth { scheme: path(), auth: self.payload() },
            Kind::Sasl => Request::Sasl { token: Some(self.data.as_bytes()) },
            Kind::Reconfig if !self.path.contains('=') => Request::Reconfig {
                joining: None,
                leaving: None,
                new_members: Some(super::members_text(&self.path).into()),
                config_id: self.version.into(),
            },
            Kind::Reconfig => {
                let leaving = self.path.strip_prefix(super::LEAVING).map(JStr::Borrowed);
                let joining = path().filter(|_| leaving.is_none());
                Request::Reconfig { joining, leaving, new_members: None, config_id: self.version.into() }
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
            Kind::SetAcl(acl_kind) => Request::SetAcl { path: path(), acl: acl_kind.acl(), version: self.version },
            Kind::GetAcl => Request::GetAcl { path: path() },
            Kind::Check => Request::Check { path: path(), version: self.version },
            Kind::Raw => return None,
            // `Move`, `Nap` and `Attach` are never sent, so their result is unused.
            Kind::Close | Kind::Renew | Kind::Move | Kind::Nap | Kind::Attach => Request::CloseSession,
        })))
    }

    /// Appends the opcode and body to `out`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        if let Some(call) = self.call() {
            out.extend_from_slice(&call.op().to_be_bytes());
            return call.encode_body(out);
        }
        out.extend_from_slice(&self.version.to_be_bytes());
        let digits: Vec<u8> = self.data.chars().filter_map(|c| c.to_digit(16)).map(|d| d as u8).collect();
        out.extend(digits.as_chunks().0.iter().map(|[high, low]| high << 4 | low));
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
        part: impl Fn(&'a Self, usize, P, &'a str) -> keeper::Part<'a>,
    ) -> Vec<keeper::Part<'a>> {
        let parts = parts.iter().zip(self.path.split(',')).enumerate();
        parts.map(|(i, (p, path))| part(self, i, *p, path)).collect()
    }

    /// Returns the options or the limit of the operation at index `i` of a multiRead.
    pub(crate) fn read_options(&self, i: usize) -> i32 {
        self.parts.get(i).map_or(-1, |(_, version)| *version)
    }

    fn read<'a>(&'a self, i: usize, part: ReadPart, name: &'a str) -> keeper::Part<'a> {
        let (path, watch) = (Some(Cow::Borrowed(name)), self.watch);
        keeper::Part::ZooKeeper(match part {
            ReadPart::Get => Request::GetData { path, watch },
            ReadPart::List => Request::GetChildren { path, watch },
            ReadPart::Children => Request::GetChildren2 { path, watch },
            ReadPart::Exists => Request::Exists { path, watch },
            ReadPart::NullPath => Request::GetData { path: None, watch },
            ReadPart::Set => self.set(path),
            ReadPart::Keeper(extension) => return extension.part(name, "", self.read_options(i), watch),
        })
    }

    /// Returns the data and the version of the operation at index `i` of a multi.
    pub(crate) fn arguments(&self, i: usize, part: Part) -> (&str, i32) {
        let shared = if part == Part::Delete { -1 } else { self.version };
        self.parts.get(i).map_or((&self.data, shared), |(data, version)| (data, *version))
    }

    fn write<'a>(&'a self, i: usize, part: Part, name: &'a str) -> keeper::Part<'a> {
        let (data, version) = self.arguments(i, part);
        let (path, plain) = (Some(Cow::Borrowed(name)), keeper::Part::ZooKeeper);
        let (op, flags) = match part {
            Part::Create => (WriteOp::Create, 0),
            Part::Create2 => (WriteOp::Create2, 0),
            Part::Container => (WriteOp::CreateContainer, 4),
            Part::Ttl => (WriteOp::CreateTtl, 5),
            Part::Ephemeral => (WriteOp::Create, 1),
            Part::Sequential => (WriteOp::Create, 2),
            Part::EphemeralSequential => (WriteOp::Create2, 3),
            Part::TtlOfUnknownFlag => (WriteOp::CreateTtl, 7),
            Part::UnknownFlag => (WriteOp::Create, 7),
            Part::TtlWithoutFlag => (WriteOp::CreateTtl, 0),
            Part::ContainerFlag => (WriteOp::Create, 4),
            Part::Read => return plain(Request::GetData { path, watch: false }),
            Part::Delete => return plain(Request::Delete { path, version }),
            Part::CheckImpossible => return plain(Request::Check { path, version: -2 }),
            Part::Check => return plain(Request::Check { path, version }),
            Part::SetImpossible => return plain(Request::SetData { path, data: None, version: -2 }),
            Part::Set => return plain(Request::SetData { path, data: Some(data.as_bytes()), version }),
            Part::Keeper(extension) => return extension.part(name, data, version, false),
        };
        let ttl = if op == WriteOp::CreateTtl { 1000 } else { -1 };
        let (data, acl) = (Some(data.as_bytes()), AclKind::All.acl());
        plain(Request::Create(client::Create { op: op.code(), path, data, acl, flags, ttl }))
    }

    fn set<'a>(&'a self, path: Option<JStr<'a>>) -> Request<'a> {
        Request::SetData { path, data: self.payload(), version: self.version }
    }

    fn create<'a>(&'a self, create: &Create, path: Option<JStr<'a>>) -> Request<'a> {
        let plain = i32::from(create.ephemeral) + 2 * i32::from(create.sequential);
        let own = if create.create2 { WriteOp::Create2 } else { WriteOp::Create };
        let ttl = i64::from(if create.allow_invalid_ttl { self.version } else { self.version.max(1) });
        let (op, flags, ttl) = match create.life {
            Lifetime::Plain => (own, plain, -1),
            Lifetime::Container => (WriteOp::CreateContainer, if plain > 0 { plain } else { 4 }, -1),
            Lifetime::Ttl => (WriteOp::CreateTtl, if create.sequential { 6 } else { 5 }, ttl),
            Lifetime::TtlWithoutFlag => (WriteOp::CreateTtl, plain, ttl),
            Lifetime::ContainerFlag => (own, 4, -1),
            Lifetime::TtlFlag => (own, 5, -1),
            Lifetime::UnknownFlag => (own, 7, -1),
        };
        Request::Create(client::Create {
            op: op.code(),
            path,
            data: self.payload(),
            acl: create.acl_kind.acl(),
            flags,
            ttl,
        })
    }
}

impl AclKind {
    fn acl(self) -> Option<Vec<Acl<'static>>> {
        let entry = |perms, scheme, id| Acl { perms, id: Id::new(scheme, id) };
        Some(match self {
            Self::All => vec![Acl::world(perm::ALL)],
            Self::NoWrite => vec![Acl::world(perm::ALL & !perm::WRITE)],
            Self::Creator => vec![entry(perm::ALL, "auth", "")],
            Self::WorldReadable => vec![Acl::world(perm::READ), entry(perm::ALL, "digest", USERS[0].1)],
            Self::OtherUser => {
                vec![entry(perm::ALL, "digest", USERS[1].1), entry(perm::READ, "digest", USERS[0].1)]
            }
            Self::Addresses => vec![entry(perm::ALL, "ip", "10.0.0.0/8")],
            Self::FewAddresses => vec![entry(perm::READ, "ip", "10.0.0.0/30"), entry(perm::ALL, "ip", "127.0.0.1")],
            Self::Long => {
                let networks = ["10.0.0.0/30", "10.0.0.4/31", "10.0.0.6", "10.0.0.0/30", "::1", "192.168.0.0/16"];
                let perms = [perm::READ, perm::WRITE | perm::DELETE, perm::CREATE | perm::ADMIN].into_iter().cycle();
                let users = [USERS[0].1, USERS[1].1, USERS[0].1, "carl:x"].map(|user| ("digest", user));
                let ids = networks.map(|network| ("ip", network)).into_iter().chain(users);
                ids.zip(perms).map(|((scheme, id), perms)| entry(perms, scheme, id)).collect()
            }
            Self::Repeated => {
                let nothing = entry(0, "digest", USERS[0].1);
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
    fn multi_has_one_operation_per_path() {
        let op = Op { version: 3, ..Op::new(Kind::Multi(vec![Part::Create, Part::Set]), "/a,/b") };
        let Some(Call::Multi(parts)) = op.call() else { panic!("expected a multi") };
        assert!(matches!(&parts[0], keeper::Part::ZooKeeper(Request::Create(c)) if c.path.as_deref() == Some("/a")));
        assert!(matches!(&parts[1], keeper::Part::ZooKeeper(Request::SetData { version: 3, .. })));
    }
}
