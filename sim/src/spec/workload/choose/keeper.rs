//! Generates the operations of Keeper's dialect. They work on a small subtree, which clients without the dialect use
//! too.

use quorate_core::wire::records::Stat;

use super::{OpGenerator, create};
use crate::base::keeper::{API_VERSION, FEATURE_FLAGS, MAX_REQUEST_SIZE, STAT_FIELDS, stat_fields};
use crate::spec::workload::keeper::{Extension, options, stat_text};
use crate::spec::workload::op::{AclKind, Create, Kind, Op, Part, ReadPart, WatchMode};

/// The root of the subtree.
pub(super) const TOP: &str = "/v";

/// The probability, per thousand, that a client sends an operation which its server has not announced.
const UNANNOUNCED_PERMILLE: u64 = 10;

const LISTS: [Extension; 3] = [Extension::FilteredList, Extension::ListWithData, Extension::ListRecursive];

/// The operations that a multi may contain. There are more creates than others, so that the subtree is rarely empty.
const WRITES: [Extension; 7] = [
    Extension::CheckNotExists,
    Extension::CheckStat,
    Extension::CreateIfNotExists,
    Extension::CreateIfNotExists,
    Extension::CreateIfNotExists,
    Extension::RemoveRecursive,
    Extension::TryRemove,
];

/// The operations of ZooKeeper that are mixed into a multi.
const PLAIN_PARTS: [Part; 9] = [
    Part::Create,
    Part::Create2,
    Part::Sequential,
    Part::Ephemeral,
    Part::Container,
    Part::Ttl,
    Part::Set,
    Part::Delete,
    Part::Check,
];

/// What the server of a client's connection has announced.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Announced {
    #[default]
    Nothing,
    Reads,
    ReadsAndWrites,
}

impl OpGenerator {
    /// Records the stat that the client has just read, for a later check of the same znode.
    pub(crate) fn saw(&mut self, path: &str, stat: &Stat) {
        path.clone_into(&mut self.last_read.0);
        self.last_read.1 = stat.mzxid;
        if path.starts_with(TOP) {
            self.seen = Some((path.to_owned(), *stat));
        }
    }

    /// Generates an operation on the subtree.
    pub(super) fn keeper(&mut self) -> Op {
        let anyway = self.stream.permille(UNANNOUNCED_PERMILLE);
        let (reads, writes) = (self.announced != Announced::Nothing, self.announced == Announced::ReadsAndWrites);
        match self.stream.below(20) {
            0..=2 if reads || anyway => self.alone(&LISTS),
            3 | 4 => self.keeper_multi_read(reads),
            5 => self.setting_or_check(reads),
            6..=9 if writes || anyway => self.alone(&WRITES),
            10..=12 if writes || anyway => self.keeper_multi(),
            13 if writes => self.fill_and_remove(),
            14 if writes => self.create_and_check(),
            _ => self.plain_in_subtree(),
        }
    }

    /// Returns one of the 21 paths below [`TOP`], which form three levels.
    fn subtree_path(&mut self) -> String {
        let depth = [1, 1, 2, 2, 3][self.stream.index(5)];
        let names = [("t", 3), ("a", 2), ("b", 2)].into_iter().take(depth);
        names.fold(TOP.to_owned(), |path, (name, count)| format!("{path}/{name}{}", self.stream.below(count)))
    }

    fn list_path(&mut self) -> String {
        match self.stream.below(10) {
            0 => ["/", "/e", "/q", "/zookeeper"][self.stream.index(4)].to_owned(),
            1..=3 => TOP.to_owned(),
            _ => self.subtree_path(),
        }
    }

    /// Returns the path, the data and the version for an operation.
    fn arguments(&mut self, extension: Extension) -> (String, String, i32) {
        let mut path = if LISTS.contains(&extension) { self.list_path() } else { self.subtree_path() };
        let mut data = String::new();
        let s = &mut self.stream;
        let filter = [0, options::PERSISTENT, options::EPHEMERAL][s.index(3)];
        let version = match extension {
            Extension::FilteredList => filter,
            Extension::ListWithData => filter | [0, options::STATS][s.index(2)] | [0, options::DATA][s.index(2)],
            Extension::RemoveRecursive | Extension::ListRecursive => [0, 1, 2, 3, 5, 1000, 1000, -1][s.index(8)],
            Extension::CreateIfNotExists => match s.below(20) {
                0 => options::SEQUENTIAL,
                1..=3 => options::EPHEMERAL,
                _ => 0,
            },
            Extension::CheckStat => [-1, -1, -1, -1, 0, 1][s.index(6)],
            Extension::CheckNotExists | Extension::TryRemove => [-1, -1, 0, 1][s.index(4)],
        };
        match extension {
            Extension::CreateIfNotExists => {
                data = self.data();
                if self.stream.permille(80) {
                    // This subtree may have a hard quota.
                    path = format!("/h/x{}", self.stream.below(12));
                }
            }
            Extension::CheckStat => data = self.expected_stat(&mut path),
            Extension::RemoveRecursive | Extension::TryRemove if self.stream.permille(30) => {
                path = ["/", "/zookeeper", "/zookeeper/quota"][self.stream.index(3)].to_owned();
            }
            _ => {}
        }
        (path, data, version)
    }

    /// Returns fields of a stat that may well match: those that the client last read, or small counters.
    fn expected_stat(&mut self, path: &mut String) -> String {
        let s = &mut self.stream;
        let Some((seen, stat)) = self.seen.as_ref().filter(|_| s.permille(600)) else {
            let name = ["version", "cversion", "aversion", "ephemeral_owner", "num_children"][s.index(5)];
            return stat_text([(name, s.below(2) as i64)].into_iter());
        };
        path.clone_from(seen);
        let mut values = stat_fields(stat);
        if s.permille(300) {
            values[s.index(values.len())] += 1;
        }
        stat_text(STAT_FIELDS.into_iter().zip(values).filter(|_| s.permille(700)))
    }

    fn alone(&mut self, choices: &[Extension]) -> Op {
        let extension = choices[self.stream.index(choices.len())];
        let (path, data, version) = self.arguments(extension);
        let watch = matches!(extension, Extension::FilteredList | Extension::ListWithData) && self.stream.permille(300);
        Op { data, version, watch, ..Op::new(Kind::Keeper(extension), path) }
    }

    /// Generates a multi that mixes Keeper's operations with ZooKeeper's, often on related znodes.
    fn keeper_multi(&mut self) -> Op {
        let (mut kinds, mut paths, mut parts) = (Vec::new(), Vec::<String>::new(), Vec::new());
        for _ in 0..self.stream.between(1, 5) {
            let (kind, (mut path, data, version)) = if self.stream.permille(750) {
                let extension = WRITES[self.stream.index(WRITES.len())];
                (Part::Keeper(extension), self.arguments(extension))
            } else {
                (PLAIN_PARTS[self.stream.index(PLAIN_PARTS.len())], (self.subtree_path(), self.data(), -1))
            };
            match (paths.last().filter(|last| last.starts_with(TOP)), self.stream.below(6)) {
                (Some(last), 0) => path.clone_from(last),
                (Some(last), 1) => path = format!("{last}/a0"),
                (Some(last), 2) => path = last.split('/').take(3).collect::<Vec<_>>().join("/"),
                _ => {}
            }
            kinds.push(kind);
            paths.push(path);
            parts.push((data, version));
        }
        Op { parts, ..Op::new(Kind::Multi(kinds), paths.join(",")) }
    }

    /// Generates a multiRead. Without the dialect, the server must ignore its watches.
    fn keeper_multi_read(&mut self, dialect: bool) -> Op {
        let (mut kinds, mut paths, mut parts) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..self.stream.between(1, 5) {
            let plain = [ReadPart::Get, ReadPart::List, ReadPart::Exists, ReadPart::Children];
            let choice = self.stream.index(if dialect { plain.len() + LISTS.len() } else { 2 });
            let (kind, (path, data, version)) = match choice.checked_sub(plain.len()) {
                Some(list) => (ReadPart::Keeper(LISTS[list]), self.arguments(LISTS[list])),
                None => (plain[choice], (self.subtree_path(), String::new(), -1)),
            };
            kinds.push(kind);
            paths.push(path);
            parts.push((data, version));
        }
        // A list that overflows its frame fails the request, and hides from the client which watches it has set.
        let may_overflow =
            self.servers.frame_max < 64 << 10 && kinds.contains(&ReadPart::Keeper(Extension::ListRecursive));
        Op {
            parts,
            watch: self.stream.permille(400) && !may_overflow,
            ..Op::new(Kind::MultiRead(kinds), paths.join(","))
        }
    }

    /// In the dialect, reads a setting, checks a version or sends a malformed request. Otherwise creates a real znode
    /// that a setting must hide.
    fn setting_or_check(&mut self, dialect: bool) -> Op {
        let setting = [FEATURE_FLAGS, API_VERSION, MAX_REQUEST_SIZE][self.stream.index(3)];
        match (dialect, self.stream.below(3)) {
            (true, 0) if self.stream.permille(300) => {
                // The body ends after its path.
                let last = if self.announced == Announced::ReadsAndWrites { 507 } else { 500 };
                Op {
                    version: self.stream.between(500, last) as i32,
                    data: "000000022f76".into(),
                    ..Op::new(Kind::Raw, "")
                }
            }
            (true, 0) => Op::new(Kind::Get, setting),
            (true, _) => Op { version: self.version(), ..Op::new(Kind::Check, self.subtree_path()) },
            (false, _) if self.speaks_keeper => self.plain_in_subtree(),
            (false, 0) => Op::new(Kind::Get, API_VERSION),
            (false, _) => {
                self.burst.push_back(Op { data: "0".into(), ..create(Create::PLAIN, setting) });
                create(Create::PLAIN, "/keeper")
            }
        }
    }

    /// Creates znodes and removes their subtree without waiting for replies, so that the leader must consider children
    /// that are still in flight.
    fn fill_and_remove(&mut self) -> Op {
        let top = format!("{TOP}/t{}", self.stream.below(3));
        let child = format!("{top}/a{}", self.stream.below(2));
        let mut rest = vec![
            create(Create::PLAIN, child.as_str()),
            create(Create::EPHEMERAL, format!("{child}/b1")),
            create(Create::SEQUENTIAL, format!("{top}/n-")),
            Op::new(Kind::Delete, format!("{top}/a0")),
        ];
        rest.retain(|_| self.stream.permille(600));
        self.burst.extend(rest);
        let version = [1000, 1000, 3][self.stream.index(3)];
        self.burst.push_back(Op { version, ..Op::new(Kind::Keeper(Extension::RemoveRecursive), top.as_str()) });
        if self.stream.permille(500) {
            self.burst.push_back(create(Create::PLAIN, child));
        }
        Op::new(Kind::Keeper(Extension::CreateIfNotExists), top)
    }

    /// Changes a znode and checks it in a multi without waiting for the reply.
    fn create_and_check(&mut self) -> Op {
        let check = [Extension::CheckNotExists, Extension::CheckStat][self.stream.index(2)];
        let (path, data, version) = self.arguments(check);
        let parts = vec![(data, version)];
        self.burst.push_back(Op { parts, ..Op::new(Kind::Multi(vec![Part::Keeper(check)]), path.as_str()) });
        match self.stream.below(4) {
            0 => Op::new(Kind::Delete, path),
            1 => Op { data: self.data(), ..Op::new(Kind::Set, path) },
            _ => Op { data: self.data(), ..create(Create::PLAIN, path) },
        }
    }

    fn plain_in_subtree(&mut self) -> Op {
        let path = self.subtree_path();
        let watch = self.stream.permille(400);
        match self.stream.below(16) {
            0..=4 => Op { data: self.data(), ..create(Create::PLAIN, path) },
            5 => create(Create::EPHEMERAL, path),
            6 => Op::new(Kind::Delete, path),
            7 | 8 => Op { null_data: watch, data: self.data(), ..Op::new(Kind::Set, path) },
            9 | 10 => Op { watch, ..Op::new(Kind::Get, path) },
            11 => Op { watch, ..Op::new(Kind::Exists, path) },
            12 => Op { watch, ..Op::new(Kind::Children, path) },
            13 => Op::new(Kind::AddWatch(WatchMode::Recursive), path),
            // These ACLs keep some clients from reading or deleting a znode, until its owner opens it again.
            14 => Op::new(Kind::SetAcl([AclKind::Creator, AclKind::WorldReadable][self.stream.index(2)]), path),
            _ => Op::new(Kind::SetAcl(AclKind::All), path),
        }
    }
}
