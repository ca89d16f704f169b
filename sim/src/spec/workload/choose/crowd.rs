//! Generates bursts of requests at one parent that all clients share. Each depends on those that are still in flight,
//! while the sessions that own the children are ending.

use super::{OpGenerator, create};
use crate::spec::workload::op::{AclKind, Create, Kind, Op, Part};

const PARENT: &str = "/p";

impl OpGenerator {
    pub(super) fn crowd(&mut self) -> Op {
        for _ in 0..self.stream.between(2, 5) {
            let op = self.contended();
            self.burst.push_back(op);
        }
        if self.stream.permille(250) {
            self.burst.push_back(Op::new(Kind::Renew, ""));
        }
        create(Create::PLAIN, PARENT)
    }

    fn contended(&mut self) -> Op {
        let child = format!("{PARENT}/c{}", self.stream.below(2));
        let either = self.one_of(&[PARENT, &child]).to_owned();
        match self.stream.below(16) {
            0..4 => create(Create::EPHEMERAL, child),
            4 => create(self.one_of(&[Create::PLAIN, Create::SEQUENTIAL.ephemeral()]), child),
            5..9 => Op::new(Kind::Delete, either),
            9 | 10 => Op { version: self.version(), data: self.data(), ..Op::new(Kind::Set, either) },
            11 => Op::new(Kind::SetAcl(self.one_of(&[AclKind::NoWrite, AclKind::All])), either),
            12 => Op { watch: true, ..Op::new(Kind::List, PARENT) },
            // The second part often fails, which undoes the first.
            _ => {
                let first = self.one_of(&[Part::Delete, Part::Delete, Part::Ephemeral, Part::Set]);
                let second = self.one_of(&[Part::CheckImpossible, Part::Create, Part::Delete]);
                Op::new(Kind::Multi(vec![first, second]), format!("{child},{either}"))
            }
        }
    }
}
