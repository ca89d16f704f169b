//! Generates the floods of a greedy client: many requests at once, without waiting for replies.

use super::{Announced, OpGenerator, create};
use crate::spec::workload::Extension;
use crate::spec::workload::op::{Create, Kind, Op, ReadPart};

/// The subtree that floods write to.
pub(super) const TOP: &str = "/g";

impl OpGenerator {
    /// Starts a flood of reads, of writes or of both. A client that is not greedy is a bystander, and sends one read.
    pub(super) fn flood(&mut self) -> Op {
        if self.is_greedy {
            let writes_permille = [0, 0, 100, 1000][self.stream.index(4)];
            for _ in 0..self.stream.log_between(8, 150) {
                let op = if self.stream.permille(writes_permille) { self.flood_write() } else { self.flood_read() };
                self.burst.push_back(op);
            }
        }
        Op::new(Kind::Get, self.register())
    }

    fn flood_path(&mut self) -> String {
        format!("{TOP}/x{}", self.stream.below(20))
    }

    fn flood_read(&mut self) -> Op {
        match self.stream.below(12) {
            0 => Op::new(Kind::Children, TOP),
            // With short turns, a server needs several of them for this, and the reply must still be of one zxid.
            1 => {
                let paths: Vec<String> = (0..6).flat_map(|_| [self.flood_path(), self.register()]).collect();
                Op::new(Kind::MultiRead(vec![ReadPart::Get; paths.len()]), paths.join(","))
            }
            2 if self.announced != Announced::Nothing => Op::new(Kind::Keeper(Extension::ListRecursive), TOP),
            _ => Op::new(Kind::Get, self.flood_path()),
        }
    }

    fn flood_write(&mut self) -> Op {
        let path = self.flood_path();
        match self.stream.below(4) {
            0 => Op::new(Kind::Delete, path),
            2 if self.announced == Announced::ReadsAndWrites => {
                Op::new(Kind::Keeper(Extension::CreateIfNotExists), path)
            }
            1 => Op { data: self.data(), ..Op::new(Kind::Set, path) },
            _ => Op { data: self.data(), ..create(Create::PLAIN, path) },
        }
    }
}
