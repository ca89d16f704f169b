//! Generates random ACLs that name the run's own users and networks, the requests that they guard, and unusual logins.

use quorate_core::wire::client::{self, Request};
use quorate_core::wire::records::{Acl, Id, op, perm};

use super::{OpGenerator, create};
use crate::model::CERTIFICATES;
use crate::spec::workload::edge::raw;
use crate::spec::workload::op::{AclKind, Create, Kind, Op, Part, ReadPart, WatchMode};

/// The credentials that clients use besides their own.
const CREDENTIALS: [&str; 5] = ["ann:a", "bob:b", "guest", "eve:e:x", "ann:wrong"];
/// A server indexes an ACL that has more entries than this, or an id of more than `SHORT_ID_BYTES`.
const SHORT_ENTRIES: u64 = 8;
const SHORT_ID_BYTES: usize = 256;

pub(super) fn entry(perms: i32, scheme: &'static str, id: impl Into<String>) -> Acl<'static> {
    Acl { perms, id: Id { scheme: Some(scheme.into()), id: Some(id.into().into()) } }
}

pub(super) fn create_request<'a>(path: &'a str, acl: Vec<Acl<'a>>) -> Request<'a> {
    let (path, acl) = (Some(path.into()), Some(acl));
    Request::Create(client::Create { op: op::CREATE, path, data: Some(b"x"), acl, flags: 0, ttl: -1 })
}

impl OpGenerator {
    /// Generates a request that one of a few znodes guards. Often it first gives the znode a new ACL, which is then
    /// still in flight.
    pub(super) fn random_rights(&mut self, is_long: bool) -> Op {
        let path = format!("/a{}", self.stream.below(4));
        for _ in 0..2 {
            let probe = self.guarded(&path);
            self.burst.push_back(probe);
        }
        match self.stream.below(8) {
            0..=2 => {
                let acl = self.random_acl(is_long);
                self.burst.push_front(raw(&create_request(&path, acl)));
                Op::new(Kind::Delete, path)
            }
            3 => {
                let acl = Some(self.random_acl(is_long));
                raw(&Request::SetAcl { path: Some(path.as_str().into()), acl, version: self.version() })
            }
            _ => self.guarded(&path),
        }
    }

    fn guarded(&mut self, path: &str) -> Op {
        let (child, watch) = (format!("{path}/b"), self.stream.permille(300));
        match self.stream.below(16) {
            // The child goes with its session, so no ACL keeps the znode from being replaced for long.
            0 | 1 => create(Create::EPHEMERAL, child),
            2 | 3 => Op::new(Kind::Delete, child),
            4 | 5 => Op { data: self.data(), ..Op::new(Kind::Set, path) },
            6 => Op::new(Kind::GetAcl, path),
            7 => Op { version: self.one_of(&[-1, 7]), ..Op::new(Kind::SetAcl(AclKind::All), path) },
            8 | 13 => match self.one_of(&[Part::Check, Part::Set, Part::Ephemeral, Part::Delete]) {
                part @ (Part::Check | Part::Set) => Op::new(Kind::Multi(vec![part]), path),
                part => Op::new(Kind::Multi(vec![part]), child),
            },
            14 => Op { watch, ..Op::new(Kind::MultiRead(vec![ReadPart::Get, ReadPart::List]), [path; 2].join(",")) },
            9 => Op::new(Kind::Count, path),
            10 => Op { watch, ..Op::new(Kind::Children, path) },
            11 => Op { watch, ..Op::new(Kind::Exists, path) },
            12 if watch => Op::new(Kind::AddWatch(WatchMode::Persistent), path),
            _ => Op { watch, ..Op::new(Kind::Get, path) },
        }
    }

    fn random_acl(&mut self, is_long: bool) -> Vec<Acl<'static>> {
        let count = if is_long { self.stream.between(SHORT_ENTRIES, 12) } else { self.stream.between(1, 4) };
        // One entry of a scheme without a provider makes the whole ACL invalid.
        let has_providers = self.has_providers || self.stream.permille(30);
        let mut acl: Vec<_> = (0..count).map(|_| self.random_entry(is_long, has_providers)).collect();
        if self.stream.permille(40) {
            acl.push(entry(perm::ALL, "ip", format!("10.0.0.{:0>SHORT_ID_BYTES$}", self.hosts.0)));
        }
        acl
    }

    fn random_entry(&mut self, is_long: bool, has_providers: bool) -> Acl<'static> {
        // In a long ACL, many permissions in each entry would grant everything to everybody.
        let perms =
            if is_long || self.stream.permille(400) { 1 << self.stream.below(5) } else { self.stream.below(32) };
        let perms = perms as i32;
        match self.stream.below(16) {
            0 => Acl::world(perms),
            1 if !is_long => entry(perms, "auth", ""),
            2..=5 if self.servers.digest_auth => {
                let credentials = self.one_of(&CREDENTIALS);
                entry(perms, "digest", self.servers.digest_id(credentials.as_bytes()))
            }
            6..=8 if has_providers => entry(perms, "sasl", self.one_of(&["ann", "bob", "guest", "jürgen"])),
            9 | 10 if has_providers => entry(perms, "x509", self.one_of(&CERTIFICATES).unwrap_or("")),
            11 => entry(perms, "ip", self.one_of(&["::/0", "a00::/8", "11.0.0.0/8", "11.0.0.0/7", "9.9.9.9/0"])),
            _ => {
                let host = self.hosts.0 + self.stream.index(self.hosts.1 + 1);
                let mask = self.one_of(&["", "", "/32", "/31", "/30"]);
                entry(perms, "ip", format!("10.0.{}.{}{mask}", host / 256 % 256, host % 256))
            }
        }
    }

    /// Generates an authentication at the limits of a connection, or with a scheme that depends on the settings.
    pub(super) fn unusual_login(&mut self) -> Op {
        let auth = |scheme: &str, data: String| Op { data, ..Op::new(Kind::Auth, scheme) };
        let reveals =
            [Op::new(Kind::WhoAmI, ""), create(Create::with(AclKind::Creator), format!("/e/mine{}", self.count))];
        let first = match self.stream.below(20) {
            0..=3 if self.servers.ensemble_names.is_some() => {
                let name = self.one_of(&["east", "west", "west", "", "", "eastern"]);
                Op { null_data: self.stream.permille(150), ..auth("ensemble", name.into()) }
            }
            4 | 5 if self.servers.certificates => auth("x509", String::new()),
            6 => match self.stream.below(5) {
                0 => raw(&Request::Sasl { token: None }),
                1 => Op { null_path: true, ..auth("", "ann:a".into()) },
                2 => Op::new(Kind::Sasl, ""),
                _ => auth(self.one_of(&["ensemble", "auth", "sasl", "super"]), "east".into()),
            },
            // Identities accumulate on the connection until their number or their size is at its limit.
            7..=9 if (1..=16).contains(&self.servers.identities) => {
                let more = (0..self.stream.index(self.servers.identities)).map(|n| auth("digest", format!("u{n}:p")));
                self.burst.extend(more);
                auth("digest", "u0:p".into())
            }
            10 if self.servers.frame_extra <= 1024 => {
                auth("digest", "u".repeat(self.stream.between(850, 970) as usize))
            }
            11 => auth("ip", "10.0.0.1".into()),
            12 => auth("digest", self.one_of(&["super:wrong", "super", "other:s"]).into()),
            13..=16 if self.servers.digest_auth => auth("digest", self.one_of(&CREDENTIALS).into()),
            _ => return Op::new(Kind::WhoAmI, ""),
        };
        self.burst.extend(reveals.into_iter().nth(self.stream.index(3)));
        first
    }
}
