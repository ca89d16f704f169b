//! Generates operations on a subtree whose quotas are so small that most writes are next to a limit.

use super::{OpGenerator, create};
use crate::spec::workload::op::{Create, Kind, Op, Part};

const QUOTAS: &str = "/zookeeper/quota";
/// The subtree, and the one inside it that may have a quota of its own.
const TOPS: [&str; 2] = ["/h", "/h/n"];
/// The znodes that clients write. The last one only begins like the subtree.
const PATHS: [&str; 10] = ["/h/x0", "/h/x1", "/h/x2", "/h/x3", "/h/x0/y", "/h/n", "/h/n/x0", "/h/n/x1", "/h/nx", "/hx"];
/// The number of descendants from which a server remembers the size of a subtree.
const LARGE_SUBTREE: usize = 64;

/// What a client may write into a stats znode.
const STATS: [&str; 7] = [
    "count=2,bytes=3",
    "count=0,bytes=0",
    "count=-1,bytes=4",
    "count=3",
    "count=2,bytes=2=;other=-1;countHardLimit=9;byteHardLimit=-1",
    "count=9223372036854775807,bytes=9223372036854775807",
    "nonsense",
];

fn znode(top: &str, name: &str) -> String {
    format!("{QUOTAS}{top}/zookeeper_{name}")
}

impl OpGenerator {
    pub(super) fn small_quota(&mut self) -> Op {
        if !std::mem::replace(&mut self.has_quota, true) {
            let first = self.set_up_quota(TOPS[0]);
            self.grow(TOPS[0]);
            return first;
        }
        let top = TOPS[usize::from(!self.is_recounted && self.stream.permille(250))];
        match self.stream.below(40) {
            0 | 1 => self.set_up_quota(top),
            2..=6 => {
                // The next write is prepared while the new limits are in flight.
                let write = self.write_under_quota();
                self.burst.push_back(write);
                Op { data: self.limits(), ..Op::new(Kind::Set, znode(top, "limits")) }
            }
            7 => Op::new(Kind::Multi(vec![Part::Delete; 2]), [znode(top, "stats"), znode(top, "limits")].join(",")),
            8 => Op::new(Kind::Get, znode(top, "stats")),
            9..=12 if !self.is_recounted => self.upset_quota(top),
            13..=16 => {
                let parts = [Part::Create, Part::Create, Part::Set, Part::Delete, Part::Ephemeral];
                let (parts, paths): (Vec<_>, Vec<_>) =
                    (0..3).map(|_| (self.one_of(&parts), self.one_of(&PATHS))).unzip();
                Op { data: self.few_bytes(), ..Op::new(Kind::Multi(parts), paths.join(",")) }
            }
            17..=20 => {
                // Neither write counts against the other while it is in flight.
                let second = self.write_under_quota();
                self.burst.push_back(second);
                self.write_under_quota()
            }
            21..=28 => {
                let path = if self.stream.permille(500) { top } else { self.one_of(&PATHS) };
                self.grow(path);
                create(Create::PLAIN, path)
            }
            _ => self.write_under_quota(),
        }
    }

    /// Queues writes that add one byte each to a znode, so that one of them is likely to meet a limit exactly.
    fn grow(&mut self, path: &str) {
        let first = self.stream.index(8);
        let write = match self.stream.below(4) {
            0 => Op::new(Kind::Multi(vec![Part::Set; 2]), [path, TOPS[0]].join(",")),
            _ => Op::new(Kind::Set, path),
        };
        self.burst.extend((first..first + 3).map(|len| Op { data: "x".repeat(len), ..write.clone() }));
    }

    fn set_up_quota(&mut self, top: &str) -> Op {
        if self.servers.frame_max >= 8 << 10 && self.client == 0 && self.stream.permille(60) {
            let paths = [format!("{top}/x")].into_iter().cycle().take(LARGE_SUBTREE + 2).collect::<Vec<_>>();
            let fill = Op::new(Kind::Multi(vec![Part::Sequential; paths.len()]), paths.join(","));
            self.burst.push_back(Op { data: "x".into(), ..fill });
        }
        let both = [znode(top, "limits"), znode(top, "stats")].join(",");
        let quota = Op { data: self.limits(), ..Op::new(Kind::Multi(vec![Part::Create; 2]), both) };
        self.burst.extend([create(Create::PLAIN, format!("{QUOTAS}{top}")), quota]);
        Op { data: self.few_bytes(), ..create(Create::PLAIN, top) }
    }

    /// Generates an operation after which the recorded usage need not be a plain count.
    fn upset_quota(&mut self, top: &str) -> Op {
        let name = self.one_of(&["limits", "stats"]);
        match self.stream.below(10) {
            0..=2 => {
                let (data, null_data) = (self.one_of(&STATS).into(), self.stream.permille(100));
                Op { data, null_data, ..Op::new(Kind::Set, znode(top, "stats")) }
            }
            3 => Op::new(Kind::Delete, znode(top, name)),
            4 => Op { data: self.limits(), ..create(Create::PLAIN, znode(top, name)) },
            5 => create(Create::EPHEMERAL, znode(top, name) + "/child"),
            // These describe "/", which cannot have a quota.
            6 => Op { data: self.limits(), ..create(Create::PLAIN, znode("", name)) },
            // A new stats znode makes the servers count again.
            _ => {
                Op::new(Kind::Multi(vec![Part::Delete, Part::Create]), [(); 2].map(|()| znode(top, "stats")).join(","))
            }
        }
    }

    fn write_under_quota(&mut self) -> Op {
        let (path, data, null_data) = (self.one_of(&PATHS), self.few_bytes(), self.stream.permille(80));
        match self.stream.below(16) {
            0..=4 => Op { data, null_data, ..create(Create::PLAIN, path) },
            5 => Op { data, ..create(Create::EPHEMERAL, path) },
            6..=9 => Op::new(Kind::Delete, path),
            10 => Op { data, ..Op::new(Kind::Set, TOPS[0]) },
            // The quota is checked before the version.
            _ => Op { data, null_data, version: self.version(), ..Op::new(Kind::Set, path) },
        }
    }

    fn few_bytes(&mut self) -> String {
        "x".repeat(self.stream.index(5))
    }

    /// Returns the text of a limits znode in which each limit may be absent, unset or small.
    fn limits(&mut self) -> String {
        let mut limit = |key: &str, most: u64| match self.stream.below(12) {
            0 | 1 => String::new(),
            2 | 3 => format!("{key}=-1"),
            4 => format!("{key}={}", self.one_of(&["0", "-2", "x"])),
            _ => format!("{key}={}", self.stream.between(1, most)),
        };
        let soft = format!("{},{}", limit("count", 6), limit("bytes", 12));
        format!("{soft}=;{};{}", limit("byteHardLimit", 12), limit("countHardLimit", 8))
    }
}
