//! Generates reconfigurations that probe the leader's validation and never take effect.
//!
//! The permission is checked last, so a client without it learns whether any request is valid. A client that may have
//! it sends only what is invalid under every configuration.

use quorate_core::wire::client::Request;

use super::OpGenerator;
use crate::spec::workload::edge::{MISTAKES, raw};
use crate::spec::workload::members_text;
use crate::spec::workload::op::Op;

/// The values of server lines that are valid, nearly valid, or valid under some settings and members.
const LINES: &[&str] = &[
    "x:2888:3888;2181",
    "x:2888:3888:OBSERVER;x:2181",
    "x:2888:3888:observer;;2281",
    "x:2888:3888:observer;2181;2281;",
    "x:2888:3888:observer;2181;2281;1",
    "x:2888:3888:observer;",
    "x:2888:3888:observer:1;2181",
    "x:0:65535:observer;2181",
    "x:2888:65536:observer;2181",
    "x:-1:3888:observer;2181",
    "x:+1:3888:observer;2181",
    "x:2888:3888:observer;65536",
    "[::2]:2888:3888:observer;[::]:2181",
    ":2888:3888:observer;2181",
    "s1:2888:4888:observer;2181",
    "s2:4888:3888:observer;2181",
    "x:2888:3888:observer;s1:2888",
    "x:2888:3888:observer;;s2:3888",
    "127.0.0.1:2888:3888:observer;2181",
    "localhost:2888:3888:observer;2181",
    "y:2888:3888|x:2888:3888:observer;2181",
    "x:2888:3888|x:2888:3888:observer|;2181",
    "x:2888:3888|x:3888:4888:observer;2181",
    "a:1:2|b:1:2|c:1:2|d:1:2|e:1:2|f:1:2|g:1:2|h:1:2:observer;2181",
    "a:1:2|b:1:2|c:1:2|d:1:2|e:1:2|f:1:2|g:1:2|h:1:2|i:1:2:observer;2181",
    "s1:2888:3888:participant",
    "s1:2888:3888:observer;2181",
];

/// What may follow the lines of three voters.
const ENDINGS: &[&str] = &[
    "version=7",
    "group.1=1:2:3",
    "group.1=1:2",
    "group.1=1:2:3:77",
    "group.1=1:2,group.2=2:3",
    "group.1=1 : 2,group.2=3,weight.1=4294967295",
    "group.1=1:2:3,weight.1=4294967296",
    "group.1=1:2:3,weight.1=0",
    "group.1=1:2:3,weight.1=-1",
    "group.1=1:2:3,weight.1=x",
    "group.1=1:2:3,weight.77=1",
    "group.x=1:2:3",
    "weight.1=2",
];

/// The most bytes in a request that a leader parses before it checks the permission.
const UNCHECKED_BYTES: usize = 4096;
/// The bytes of a request besides its three texts.
const FIXED_BYTES: usize = 20;

impl OpGenerator {
    pub(super) fn doubtful_reconfig(&mut self) -> Op {
        let (mut joining, mut leaving, mut members) = (None, None, None);
        let mut config_id = if self.stream.permille(100) { self.one_of(&[0, 1 << 32, -2]) } else { -1 };
        let line = format!("server.{}={}", self.one_of(&[1, 2, 77, 77]), self.one_of(LINES));
        match self.stream.below(16) {
            0 if self.servers.frame_max > 2 * UNCHECKED_BYTES => {
                joining = Some("x".repeat(UNCHECKED_BYTES - FIXED_BYTES + self.stream.index(2)));
            }
            1 => (joining, config_id) = (Some(line), 7),
            _ if self.may_be_super => joining = Some(self.one_of(MISTAKES).into()),
            2..=5 => joining = Some(line),
            6 => joining = Some(format!("{line}, server.78={}", self.one_of(LINES))),
            7 => (joining, leaving) = (Some(line), Some(self.one_of(&["1", "2, 1", "77", "x"]).into())),
            8 | 9 => {
                let ids: Vec<_> =
                    (self.stream.between(1, 3) as usize..=self.hosts.0).map(|id| id.to_string()).collect();
                leaving = Some(ids.join(","));
            }
            10 | 11 => {
                // Both lists are ignored beside a whole configuration.
                leaving = self.stream.permille(300).then(|| "x".into());
                members = Some(members_text(self.one_of(&["", "o", "v", "vo", "vv", "voo", "-vv"])));
            }
            12 | 13 => members = Some(format!("{}\r\n {line}", members_text("vvv"))),
            _ => members = Some(format!("{},{}", members_text(self.one_of(&["vvv", "vvvo"])), self.one_of(ENDINGS))),
        }
        let [joining, leaving, new_members] =
            [joining, leaving, members].map(|text: Option<String>| text.map(Into::into));
        raw(&Request::Reconfig { joining, leaving, new_members, config_id })
    }
}
