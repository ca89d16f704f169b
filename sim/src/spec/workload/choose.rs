//! Generates the next operation of a simulated client.

mod acls;
mod bounds;
mod crowd;
mod flood;
mod keeper;
mod quotas;
mod reconfigs;

use std::collections::VecDeque;
use std::fmt::Write;

use quorate_core::ids::Zxid;
use quorate_core::wire::records::Stat;

use super::OPS;
use super::edge::edge;
use super::members::{members_text, random_increment, with_random_weights};
use super::odd::odd;
use super::op::{AclKind, Create, Kind, Lifetime, Op, Part, ReadPart, WatchMode};
use crate::base::rng::{Purpose, Stream};
use crate::model::Settings;
use crate::spec::RunSpec;
pub(crate) use keeper::Announced;

/// The maximum number of its own znodes that a client remembers.
const MAX_OWN_ZNODES: usize = 16;

/// A create for each kind of znode.
const CREATES: &[Create] = &[
    Create::CREATE2,
    Create::CREATE2.ephemeral(),
    Create::CREATE2.sequential(),
    Create::CREATE2.ephemeral().sequential(),
    Create::of(Lifetime::Container),
    Create::of(Lifetime::Container).sequential(),
    Create::of(Lifetime::Container).ephemeral(),
    Create::of(Lifetime::Container).ephemeral().sequential(),
    Create::of(Lifetime::Ttl),
    Create::of(Lifetime::Ttl).sequential(),
    Create::CREATE2,
];

/// Invalid creates, which the server rejects or treats as another kind.
const ODD_CREATES: &[Create] = &[
    Create::of(Lifetime::UnknownFlag),
    Create::of(Lifetime::ContainerFlag),
    Create::of(Lifetime::TtlFlag),
    Create::of(Lifetime::TtlWithoutFlag),
    Create { allow_invalid_ttl: true, ..Create::of(Lifetime::Ttl) },
    Create { allow_invalid_ttl: true, ..Create::of(Lifetime::Ttl).sequential() },
    Create { create2: true, ..Create::of(Lifetime::UnknownFlag) },
];

const CREATES_WITH_ACLS: &[Create] = &[
    Create::with(AclKind::Addresses),
    Create::with(AclKind::FewAddresses),
    Create::with(AclKind::Repeated),
    Create { create2: true, ..Create::with(AclKind::Invalid) },
    Create::with(AclKind::Empty),
    Create::with(AclKind::Null),
    Create::with(AclKind::Creator),
    Create { create2: true, ..Create::with(AclKind::Creator) },
];

/// Operations of a multi that usually succeed.
const PARTS: &[Part] = &[
    Part::Create,
    Part::Create2,
    Part::Container,
    Part::Ttl,
    Part::Ephemeral,
    Part::Sequential,
    Part::EphemeralSequential,
    Part::TtlWithoutFlag,
    Part::ContainerFlag,
    Part::Sequential,
    Part::Delete,
    Part::Set,
];

/// Operations of a multi that are likely to fail.
const PARTS_THAT_MAY_FAIL: &[Part] =
    &[Part::Check, Part::CheckImpossible, Part::SetImpossible, Part::TtlOfUnknownFlag, Part::Delete, Part::Set];

/// The operation generator of one client.
#[derive(Debug)]
pub(crate) struct OpGenerator {
    client: usize,
    weights: Vec<u64>,
    total: u64,
    paths: u64,
    data_max: u64,
    stream: Stream,
    count: u64,
    /// The sequential and ephemeral znodes that this client has created.
    own: VecDeque<String>,
    /// Whether the client knows the superDigest, and is the one that changes the members.
    is_super: bool,
    /// Whether no ACL may stop the client, so that it could overwrite the configuration znode or add unknown servers.
    may_be_super: bool,
    /// The settings of the servers.
    servers: Settings,
    /// The servers' and the clients' number of hosts. The clients' addresses follow those of the servers.
    hosts: (usize, usize),
    /// The bytes of a request's xid and opcode.
    header_bytes: usize,
    has_reconfig: bool,
    /// Whether the servers know the schemes `sasl` and `x509`.
    has_providers: bool,
    /// Whether a server may count the usage of quotas again, as it does in a snapshot from ZooKeeper. Usage must then
    /// stay a plain count.
    is_recounted: bool,
    /// Whether the client has set up the subtree with small quotas.
    has_quota: bool,
    /// The path and the mzxid of the znode that the client has read last.
    last_read: (String, Zxid),
    /// The membership that the client last requested, with one character per server: `v`, `o` or `-`.
    members: Vec<u8>,
    /// The only server whose ports change. The others keep theirs, so a server that missed the change can still reach
    /// them.
    moving_server: usize,
    has_moved: bool,
    /// The operations to run before any random ones: creating parent znodes, or a read after a write.
    queued: VecDeque<Op>,
    /// The registers that this client creates first and then sets, so that none of its writes is rejected. If empty,
    /// it competes with the other clients for all registers.
    share: Vec<String>,
    /// The operations that follow the last one without a pause.
    burst: VecDeque<Op>,
    is_greedy: bool,
    speaks_keeper: bool,
    announced: Announced,
    /// The last stat that the client has read in the subtree for Keeper's operations, with its path.
    seen: Option<(String, Stat)>,
}

impl OpGenerator {
    pub(crate) fn new(spec: &RunSpec, client: usize) -> Self {
        let g = &spec.workload.generate;
        let mix = super::mix(spec);
        let weights: Vec<u64> = OPS.iter().map(|op| u64::from(*mix.get(*op).unwrap_or(&0))).collect();
        let mut queued = VecDeque::new();
        let (worker, workers) = spec.worker(client);
        if worker == Some(0) {
            let uses = |op: &str| mix.get(op).is_some_and(|weight| *weight > 0);
            let parents = [
                ("/q", true),
                ("/e", true),
                ("/c", uses("container")),
                ("/t", uses("ttl")),
                ("/zookeeper/quota/q", uses("quota")),
                ("/zookeeper/quota/e", uses("quota")),
                ("/k", uses("kinds") || uses("multi-kinds")),
                ("/h", uses("hard-quota")),
                ("/zookeeper/quota/h", uses("hard-quota")),
                (keeper::TOP, uses("keeper")),
                (flood::TOP, uses("flood")),
            ];
            queued.extend(parents.into_iter().filter(|(_, there)| *there).map(|(p, _)| create(Create::PLAIN, p)));
        }
        let is_orderly = !spec.faults.client_quirks && ["create", "delete"].iter().all(|op| !mix.contains_key(*op));
        let paths = if is_orderly { g.paths as usize } else { 0 };
        let registers = (worker.unwrap_or(paths)..paths).step_by(workers.max(1));
        let share: Vec<String> = registers.map(|n| format!("/r{n}")).collect();
        queued.extend(share.iter().map(|path| create(Create::PLAIN, path.as_str())));
        let servers = super::settings(&spec.settings);
        Self {
            client,
            may_be_super: super::may_be_super(spec, &servers, client),
            servers,
            hosts: (spec.servers(), spec.topology.clients as usize),
            header_bytes: if client < spec.topology.xid64_clients as usize { 12 } else { 8 },
            has_reconfig: spec.topology.reconfig,
            has_providers: spec.topology.sasl,
            is_recounted: !spec.topology.zookeeper.is_empty(),
            has_quota: false,
            last_read: ("/".into(), Zxid::ZERO),
            share,
            total: weights.iter().sum(),
            weights,
            paths: u64::from(g.paths.max(1)),
            // A multi of five operations must fit into a small frame.
            data_max: u64::from(g.data_max).min(spec.settings.max_buffer.map_or(u64::MAX, |max| max as u64 / 8)),
            stream: Stream::new(spec.seed, Purpose::Workload, client as u64),
            count: 0,
            own: VecDeque::new(),
            is_super: super::is_super(spec, client),
            members: (0..spec.servers()).map(|n| if spec.is_voter(n) { b'v' } else { b'o' }).collect(),
            moving_server: Stream::new(spec.seed, Purpose::Spec, 70).index(spec.servers()),
            has_moved: false,
            queued,
            burst: VecDeque::new(),
            is_greedy: client < spec.topology.greedy_clients as usize,
            speaks_keeper: servers.keeper_dialect && client < spec.topology.keeper_clients as usize,
            announced: Announced::Nothing,
            seen: None,
        }
    }

    fn register(&mut self) -> String {
        format!("/r{}", self.stream.below(self.paths))
    }

    /// Records that the client has created a znode at this path.
    pub(crate) fn created(&mut self, path: &str) {
        if !path.starts_with("/r") && path.len() > 3 {
            if self.own.len() == MAX_OWN_ZNODES {
                self.own.pop_front();
            }
            self.own.push_back(path.to_owned());
        }
    }

    /// Returns a payload that is unique within the run.
    fn data(&mut self) -> String {
        let length = self.stream.below(self.data_max + 1) as usize;
        let mut data = String::with_capacity(length.max(16));
        // Writing to a string cannot fail.
        let _ = write!(data, "c{}.{}", self.client + 1, self.count);
        data.extend(std::iter::repeat_n('.', length.saturating_sub(data.len())));
        data
    }

    fn version(&mut self) -> i32 {
        if self.stream.permille(150) { self.stream.below(6) as i32 } else { -1 }
    }

    fn any_path(&mut self) -> String {
        match self.stream.below(9) {
            8 => ["/a0", "/a1", "/t/x0", "/c/k0", "/c"][self.stream.index(5)].to_owned(),
            0 if !self.own.is_empty() => self.own[self.stream.index(self.own.len())].clone(),
            1 => ["/q", "/e", "/"][self.stream.index(3)].to_owned(),
            _ => self.register(),
        }
    }

    /// Returns whether the next operation should follow without a pause.
    pub(crate) fn is_in_burst(&self) -> bool {
        !self.burst.is_empty()
    }

    /// Returns the client's next operation, for a connection on which the server has `announced` so much.
    pub(crate) fn next(&mut self, announced: Announced) -> Op {
        self.count += 1;
        self.announced = announced;
        if let Some(op) = self.burst.pop_front().or_else(|| self.queued.pop_front()) {
            return op;
        }
        let mut left = self.stream.below(self.total.max(1));
        let mut chosen = 0;
        for (i, weight) in self.weights.iter().enumerate() {
            if left < *weight {
                chosen = i;
                break;
            }
            left -= weight;
        }
        self.make(OPS[chosen])
    }

    /// Sometimes generates an operation at a bound of the servers' settings, as a member of the named family.
    fn boundary(&mut self, name: &str) -> Option<Op> {
        let roll = self.stream.below(100);
        Some(match name {
            "hard-quota" if roll < 90 => self.small_quota(),
            "quota" if roll < 50 => self.small_quota(),
            "acl" if roll < 70 => self.random_rights(false),
            "long-acl" if roll < 80 => self.random_rights(true),
            "login" if roll < 70 => self.unusual_login(),
            "edge" if self.has_reconfig && roll < 40 => self.doubtful_reconfig(),
            // The other requests have the sizes of the default limits.
            "edge" if roll < 92 || self.servers.frame_max < 128 << 10 => self.at_a_bound(),
            "members" | "weights" | "ports" | "joins" if !self.may_be_super && roll < 50 => self.doubtful_reconfig(),
            _ => return None,
        })
    }

    /// Returns one of the items.
    fn one_of<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.stream.index(items.len())]
    }

    fn make(&mut self, name: &str) -> Op {
        if let Some(op) = self.boundary(name) {
            return op;
        }
        let watch = self.stream.permille(300);
        let mut op = match name {
            "set" if !self.share.is_empty() => {
                let path = self.share[self.stream.index(self.share.len())].clone();
                return Op { data: self.data(), ..Op::new(Kind::Set, path) };
            }
            "get" => Op::new(Kind::Get, self.any_path()),
            "create" => create(Create::PLAIN, self.register()),
            "create-seq" => create(Create::SEQUENTIAL, "/q/n-"),
            "create-eph" => create(Create::EPHEMERAL, format!("/e/x{}", self.stream.below(6))),
            "delete" => match self.own.pop_front() {
                Some(own) if self.stream.permille(600) => Op::new(Kind::Delete, own),
                _ => Op::new(Kind::Delete, self.register()),
            },
            "multi" => self.multi(),
            "multi-read" => {
                let paths = format!("{},{}", self.any_path(), self.any_path());
                Op::new(Kind::MultiRead(vec![ReadPart::Get, ReadPart::List]), paths)
            }
            "exists" => Op::new(Kind::Exists, self.any_path()),
            "children" => Op::new(Kind::Children, ["/", "/q", "/e"][self.stream.index(3)]),
            "sync" => Op::new(Kind::Sync, self.register()),
            "watch" => Op::new(Kind::AddWatch(WatchMode::Persistent), self.any_path()),
            "set-acl" => Op::new(Kind::SetAcl(AclKind::All), self.register()),
            "acl" => return self.rights(),
            "long-acl" => {
                let path = format!("/a{}", self.stream.below(4));
                return Op { data: self.data(), version: -1, ..create(Create::with(AclKind::Long), path) };
            }
            // The new identity must not appear in the ACL of the create that is still in flight.
            "late-auth" => {
                let credentials = ["ann:a", "bob:b", "guest", "eve:e:x"][self.stream.index(4)];
                self.burst.push_back(Op { data: credentials.into(), ..Op::new(Kind::Auth, "digest") });
                return create(Create::with(AclKind::Creator), format!("/e/mine{}", self.count));
            }
            "crowd" => return self.crowd(),
            "container" => return self.container(),
            "ttl" => {
                let (n, ttl) = (self.stream.below(4), self.stream.between(200, 3000) as i32);
                let creates = self.stream.index(3) < 2;
                let (kind, version) =
                    if creates { (Kind::Create(Create::of(Lifetime::Ttl)), ttl) } else { (Kind::Set, -1) };
                return Op { version, data: self.data(), ..Op::new(kind, format!("/t/x{n}")) };
            }
            "quota" => return self.quota(),
            "lists" => return self.lists(),
            "watching" => return self.watching(),
            "login" => return self.login(),
            "kinds" => return self.kinds(),
            "multi-kinds" => return self.multi_kinds(),
            "hard-quota" => return self.hard_quota(),
            "keeper" => return self.keeper(),
            "flood" => return self.flood(),
            "edge" => {
                let (register, members) = (self.register(), members_text(&self.letters()));
                return edge(&mut self.stream, register, &members);
            }
            "odd" => {
                let data = self.data();
                return odd(&mut self.stream, self.may_be_super, data);
            }
            "members" | "weights" | "ports" | "joins" if !self.is_super && self.stream.permille(900) => {
                return Op { data: self.data(), ..Op::new(Kind::Set, self.register()) };
            }
            "members" => return Op::new(Kind::Reconfig, self.change_members()),
            "joins" => return Op::new(Kind::Reconfig, random_increment(self.members.len(), &mut self.stream)),
            "weights" => {
                let letters = if self.stream.permille(500) { self.change_members() } else { self.letters() };
                return Op::new(Kind::Reconfig, with_random_weights(&letters, &mut self.stream));
            }
            "ports" => {
                self.has_moved = !self.has_moved;
                return Op::new(Kind::Reconfig, self.letters());
            }
            "nap" if self.stream.permille(250) => return Op::new(Kind::Nap, ""),
            "check" => Op::new(Kind::Check, self.register()),
            "move" => Op::new(Kind::Move, ""),
            "renew" => Op::new(Kind::Renew, ""),
            _ => Op::new(Kind::Set, self.register()),
        };
        match &mut op.kind {
            Kind::Get | Kind::Exists | Kind::Children => op.watch = watch,
            Kind::AddWatch(mode) if self.stream.permille(400) => *mode = WatchMode::Recursive,
            Kind::SetAcl(rights) if self.stream.permille(100) => *rights = AclKind::NoWrite,
            Kind::Set | Kind::Multi(_) | Kind::Delete => op.version = self.version(),
            _ => {}
        }
        if matches!(op.kind, Kind::Set | Kind::Create(_) | Kind::Multi(_)) {
            op.data = self.data();
        }
        if op.kind == Kind::Set && self.stream.permille(150) {
            self.queued.push_back(Op::new(Kind::Get, op.path.clone()));
        }
        if let Kind::Create(create) = &mut op.kind
            && create.sequential
        {
            create.ephemeral = self.stream.permille(300);
        }
        op
    }

    /// Generates an operation on znodes with restrictive ACLs.
    fn rights(&mut self) -> Op {
        let path = format!("/a{}", self.stream.below(4));
        let below = format!("{path}/b");
        let drawn = [AclKind::Creator, AclKind::WorldReadable, AclKind::OtherUser, AclKind::All, AclKind::NoWrite];
        let drawn = drawn[self.stream.index(5)];
        let rights = if self.stream.permille(300) { AclKind::All } else { drawn };
        let op = match self.stream.below(9) {
            0 | 1 => Op { data: self.data(), ..create(Create::with(rights), path) },
            2 => Op { data: self.data(), ..create(Create::with(rights), below) },
            3 => Op { data: self.data(), ..Op::new(Kind::Set, path) },
            4 => Op::new(Kind::SetAcl(rights), path),
            5 => Op::new(Kind::GetAcl, path),
            6 => Op::new(Kind::Delete, if self.stream.permille(500) { below } else { path }),
            7 => Op::new(Kind::Children, path),
            _ => Op::new(Kind::Get, path),
        };
        Op { version: -1, ..op }
    }

    /// Randomly changes the roles of some servers, or removes or adds them, keeping at least three voters.
    fn change_members(&mut self) -> String {
        let changes = if self.stream.permille(600) { 1 } else { self.members.len() as u64 };
        for _ in 0..changes {
            let n = self.stream.index(self.members.len());
            self.members[n] = b"vvo-"[self.stream.index(4)];
        }
        while self.members.iter().filter(|role| **role == b'v').count() < 3 {
            let n = self.stream.index(self.members.len());
            self.members[n] = b'v';
        }
        self.letters()
    }

    fn letters(&self) -> String {
        let moved = |n: usize| self.has_moved && n == self.moving_server;
        let letter = |(n, role): (usize, &u8)| char::from(if moved(n) { role.to_ascii_uppercase() } else { *role });
        self.members.iter().enumerate().map(letter).collect()
    }

    fn container(&mut self) -> Op {
        let path = format!("/c/k{}", self.stream.below(3));
        let child = format!("{path}/m{}", self.stream.below(2));
        match self.stream.below(6) {
            0 | 1 => create(Create::of(Lifetime::Container), path),
            2 | 3 => Op { data: self.data(), ..create(Create::PLAIN, child) },
            4 => Op::new(Kind::Delete, child),
            _ => Op { data: self.data(), ..Op::new(Kind::Set, path) },
        }
    }

    /// Generates a multi that creates or deletes both the limits and the statistics znode of a quota.
    fn quota(&mut self) -> Op {
        let top = format!("/zookeeper/quota{}", ["/q", "/e"][self.stream.index(2)]);
        let part = if self.stream.permille(700) { Part::Create } else { Part::Delete };
        let paths = format!("{top}/zookeeper_limits,{top}/zookeeper_stats");
        Op { data: "count=1000,bytes=100000".into(), ..Op::new(Kind::Multi(vec![part; 2]), paths) }
    }

    /// Generates a read that lists or counts znodes, ACLs or identities.
    fn lists(&mut self) -> Op {
        let watch = self.stream.permille(300);
        match self.stream.below(8) {
            0..=2 => Op { watch, ..Op::new(Kind::List, ["/", "/q", "/e", ""][self.stream.index(4)]) },
            3 => Op::new(Kind::Count, ["/", "", "/q", "/e", "/r1", "/c"][self.stream.index(6)]),
            4 => Op::new(Kind::Ephemerals, ["", "/", "/e", "/e/x1", "/q", " "][self.stream.index(6)]),
            5 => Op::new(Kind::WhoAmI, ""),
            6 => Op::new(Kind::GetAcl, self.any_path()),
            _ => Op { watch, ..Op::new(Kind::Children, self.any_path()) },
        }
    }

    /// Generates an operation that sets, checks or removes a watch.
    fn watching(&mut self) -> Op {
        // Several connections watch the same few paths, to test that removing one connection's watch keeps the others.
        let path = match self.stream.below(5) {
            n @ 0..=2 => ["/r0", "/r1", "/q"][n as usize].to_owned(),
            _ => self.any_path(),
        };
        let kind = self.stream.between(1, 5) as i32;
        let version = if self.stream.permille(60) { [0, 6, -1][self.stream.index(3)] } else { kind };
        match self.stream.below(9) {
            0 | 1 => Op { version, ..Op::new(Kind::CheckWatches, path) },
            2..=4 => Op { version, ..Op::new(Kind::RemoveWatches, path) },
            5 => Op { watch: true, ..Op::new(Kind::Get, path) },
            6 => Op { watch: true, ..Op::new(Kind::List, path) },
            7 => Op::new(Kind::AddWatch(WatchMode::Recursive), path),
            _ => Op::new(Kind::AddWatch(WatchMode::Persistent), path),
        }
    }

    /// Generates an authentication attempt, or a read that reveals the connection's identities.
    fn login(&mut self) -> Op {
        if self.stream.permille(400) {
            return Op::new(if self.stream.permille(500) { Kind::WhoAmI } else { Kind::GetAcl }, "/a0");
        }
        let credentials = ["ann:a", "bob:b", "guest", "", "eve:e:x"][self.stream.index(5)];
        let (scheme, null_data) = match self.stream.below(16) {
            0 => ("world", false),
            1 => ("nobody", false),
            2 => ("digest", true),
            3 => ("x509", false),
            4 | 5 => ("ip", false),
            _ => ("digest", false),
        };
        Op { null_data, data: credentials.into(), ..Op::new(Kind::Auth, scheme) }
    }

    /// Generates an operation that covers all kinds of znodes, create opcodes and flags.
    fn kinds(&mut self) -> Op {
        let path = format!("/k/{}", self.stream.below(8));
        match self.stream.below(10) {
            0 => Op::new(Kind::Delete, path),
            1 => Op { null_data: true, ..Op::new(Kind::Set, path) },
            2 => Op { watch: true, ..Op::new(Kind::Exists, path) },
            3 => {
                let odd = ODD_CREATES[self.stream.index(ODD_CREATES.len())];
                let version = [0, -1, -5, 100][self.stream.index(4)];
                Op { version, ..create(odd, path) }
            }
            4 => {
                let rights = CREATES_WITH_ACLS[self.stream.index(CREATES_WITH_ACLS.len())];
                Op { data: self.data(), ..create(rights, path) }
            }
            _ => {
                // The last entry of `CREATES` is sent with null data.
                let i = self.stream.index(CREATES.len());
                let below = self.stream.permille(200);
                let path = if below { format!("{path}/x") } else { path };
                let version = self.stream.between(200, 3000) as i32;
                Op { null_data: i + 1 == CREATES.len(), version, data: self.data(), ..create(CREATES[i], path) }
            }
        }
    }

    /// Generates a multi that mixes all kinds of operations.
    fn multi_kinds(&mut self) -> Op {
        let parts = self.stream.below(6);
        let (mut kinds, mut paths) = (Vec::new(), Vec::new());
        for _ in 0..parts {
            // One failing operation fails the whole multi, so most are chosen to succeed.
            let failing = self.stream.permille(150);
            let list = if failing { PARTS_THAT_MAY_FAIL } else { PARTS };
            kinds.push(list[self.stream.index(list.len())]);
            let n = self.stream.below(40);
            // Sometimes use the same znode twice.
            let again = paths.last().filter(|_| self.stream.permille(300)).cloned();
            paths.push(again.unwrap_or_else(|| format!("/k/m{n}")));
        }
        let version = self.version();
        Op { version, data: self.data(), ..Op::new(Kind::Multi(kinds), paths.join(",")) }
    }

    /// Generates an operation on a subtree with a small hard quota.
    fn hard_quota(&mut self) -> Op {
        let top = "/zookeeper/quota/h";
        let path = format!("/h/x{}", self.stream.below(12));
        match self.stream.below(12) {
            0 => {
                let both = format!("{top}/zookeeper_limits,{top}/zookeeper_stats");
                let part = [Part::Create, Part::Create, Part::Create, Part::Delete, Part::Set][self.stream.index(5)];
                let (parts, paths) = if part == Part::Set {
                    (vec![part], format!("{top}/zookeeper_limits"))
                } else {
                    (vec![part; 2], both)
                };
                let limits = [
                    "count=2,bytes=50=;byteHardLimit=400;countHardLimit=6",
                    "count=-1,bytes=-1=;countHardLimit=4",
                    "count=-1,bytes=-1=;byteHardLimit=150",
                    "count=3,bytes=100",
                    "nonsense",
                ][self.stream.index(5)];
                Op { data: limits.into(), ..Op::new(Kind::Multi(parts), paths) }
            }
            1 => Op::new(Kind::Get, format!("{top}/zookeeper_stats")),
            2 => Op::new(Kind::Delete, path),
            3..=5 => Op { data: self.data(), ..Op::new(Kind::Set, path) },
            6 => {
                let parts = vec![Part::Create, Part::Set];
                Op { data: self.data(), ..Op::new(Kind::Multi(parts), format!("{path},{path}")) }
            }
            7 => Op { data: self.data(), ..create(Create::CREATE2.sequential(), "/h/x") },
            _ => Op { data: self.data(), ..create(Create::PLAIN, path) },
        }
    }

    fn multi(&mut self) -> Op {
        let parts = self.stream.between(1, 4);
        let (mut kinds, mut paths) = (Vec::new(), Vec::new());
        for _ in 0..parts {
            kinds.push([Part::Set, Part::Set, Part::Create, Part::Delete, Part::Check][self.stream.index(5)]);
            paths.push(self.register());
        }
        Op::new(Kind::Multi(kinds), paths.join(","))
    }
}

fn create(how: Create, path: impl Into<String>) -> Op {
    Op::new(Kind::Create(how), path)
}
