//! Generates requests at the limits that the run's servers are configured with, and just beyond them.

use quorate_core::wire::client::{self, Request};
use quorate_core::wire::records::{Acl, Id, op, perm};

use super::acls::{create_request, entry};
use super::{OpGenerator, create};
use crate::model::{MORE_PROVIDER_IDS, PROVIDER_IDS, QUOTA_BYTES};
use crate::spec::workload::edge::{IDS, raw};
use crate::spec::workload::op::{Create, Kind, Op, Part};

/// A limit above this many bytes is rarely approached, because such requests slow the run down.
const CHEAP_BYTES: usize = 4096;
const MAX_TTL_MS: i64 = 0xff_ffff_ffff;

/// Identities that the older list lacks.
const MORE_IDS: &[(&str, Option<&str>)] = &[
    ("ip", None),
    ("ip", Some("")),
    ("ip", Some("010.0.0.255/32")),
    ("ip", Some("10.0.0.256")),
    ("ip", Some("10.0.0.+1")),
    ("ip", Some("10..0.1")),
    ("ip", Some("10.0.0.1.2")),
    ("ip", Some("10.0.0.1/")),
    ("ip", Some("::1/128")),
    ("ip", Some("::1/129")),
    ("ip", Some("::ffff:10.0.0.1")),
    ("digest", None),
    ("digest", Some("ann")),
    ("digest", Some("ann:")),
    ("digest", Some("ann::x")),
    ("sasl", None),
    ("x509", None),
    ("auth", None),
    ("", Some("anyone")),
];

/// Names at the edges of the ranges of characters that a path may have, and names of dots.
const NAMES: &[&str] = &[
    "\u{1f}",
    " ",
    "~",
    "\u{7f}",
    "\u{9f}",
    "\u{a0}",
    "\u{d7ff}",
    "\u{e000}",
    "\u{f8ff}",
    "\u{f900}",
    "\u{ffef}",
    "\u{fff0}",
    "\u{10000}",
    "é/",
    "é\u{1}",
    "...",
    "..",
    ".",
    "",
];

impl OpGenerator {
    pub(super) fn at_a_bound(&mut self) -> Op {
        let (servers, beyond) = (self.servers, self.stream.index(2));
        let room = if self.stream.permille(20) { 128 << 10 } else { CHEAP_BYTES };
        let fits = |bytes: usize| bytes + 100 < room.min(servers.frame_max);
        match self.stream.below(24) {
            0 | 1 if fits(servers.path_bytes) => {
                let (how, digits) = self.one_of(&[(Create::PLAIN, 0), (Create::SEQUENTIAL, 10)]);
                let length = (servers.path_bytes + beyond).saturating_sub("/no/".len() + digits).max(1);
                create(how, format!("/no/{}", "x".repeat(length)))
            }
            2 | 3 if fits(2 * servers.path_depth) => {
                create(Create::PLAIN, "/n".repeat(servers.path_depth.max(2) + beyond))
            }
            4 | 5 if fits(32 * servers.acl_entries) => {
                // Entries count before duplicates are dropped.
                let acl = vec![Acl::world(perm::ALL); servers.acl_entries.max(1) + beyond];
                self.with_acl(acl)
            }
            6 => {
                let parent = self.one_of(&["/zookeeper/quota/no", "/zookeeper/quota/no", "/zookeeper/quotas", "/no"]);
                let path = format!("{parent}/zookeeper_{}", self.one_of(&["limits", "stats", "other"]));
                let kind = if self.stream.permille(500) { Kind::Set } else { Kind::Create(Create::PLAIN) };
                Op { data: "x".repeat(QUOTA_BYTES + beyond), ..Op::new(kind, path) }
            }
            7 if servers.frame_max <= room => {
                let header = if self.speaks_keeper { 8 } else { self.header_bytes };
                let data = "x".repeat(servers.frame_max + beyond - header - 12 - "/no".len());
                Op { data, ..Op::new(Kind::Set, "/no") }
            }
            8 if servers.frame_extra <= CHEAP_BYTES => {
                let acl =
                    (0..self.stream.between(4, 32)).map(|perms| entry(perm::ALL - perms as i32, "auth", "")).collect();
                raw(&Request::SetAcl { path: Some("/no".into()), acl: Some(acl), version: -1 })
            }
            9 if servers.record_max() <= 2 * CHEAP_BYTES => self.growing_multi(),
            10 => {
                let (path, ttl) = (Some("/no/ttl".into()), self.one_of(&[0, 1, MAX_TTL_MS, MAX_TTL_MS + 1]));
                let acl = Some(vec![Acl::world(perm::ALL)]);
                raw(&Request::Create(client::Create { op: op::CREATE_TTL, path, data: None, acl, flags: 5, ttl }))
            }
            11 | 12 => {
                let how = self.one_of(&[Create::EPHEMERAL, Create::EPHEMERAL.sequential()]);
                create(how, format!("/e/{}", self.one_of(NAMES)))
            }
            13..=16 => self.virtual_znode(),
            17 => Op::new(Kind::Ephemerals, self.one_of(&["/e/", "/e/x", "/h/x", "/h/n", "e", "//e", "/no/x", " / "])),
            _ => {
                let provided = PROVIDER_IDS.iter().chain(MORE_PROVIDER_IDS).map(|(scheme, id, _)| (*scheme, Some(*id)));
                let provided: Vec<_> = provided.collect();
                let has_provider = self.stream.permille(if self.has_providers { 600 } else { 100 });
                let list = if has_provider { &provided } else { self.one_of(&[IDS, MORE_IDS, MORE_IDS]) };
                let (scheme, id) = self.one_of(list);
                let id = Id { scheme: (!scheme.is_empty()).then(|| scheme.into()), id: id.map(Into::into) };
                self.with_acl(vec![Acl::world(perm::ALL), Acl { perms: perm::READ, id }])
            }
        }
    }

    /// Returns a create or a setACL with this ACL, which must grant everything to everybody.
    fn with_acl(&mut self, acl: Vec<Acl<'static>>) -> Op {
        let path = self.register();
        if self.stream.permille(300) {
            return raw(&create_request(&path, acl));
        }
        raw(&Request::SetAcl { path: Some(path.into()), acl: Some(acl), version: -1 })
    }

    /// Returns a multi that fills a frame, and whose record is far larger. It fails at the latest at its end.
    fn growing_multi(&mut self) -> Op {
        let entries = self.stream.between(2, 6) as usize;
        let acl: Vec<_> = (0..entries).map(|perms| entry(perms as i32, "auth", "")).collect();
        let paths: Vec<_> =
            (0..(self.servers.frame_max - 64) / (36 + 16 * entries)).map(|n| format!("/m{n}")).collect();
        let creates = paths.iter().map(|path| create_request(path, acl.clone()));
        raw(&Request::Multi(creates.chain([Request::Check { path: Some("/".into()), version: -2 }]).collect()))
    }

    /// Returns a request of an online restore (docs/protocol/client.md 5.6).
    fn virtual_znode(&mut self) -> Op {
        const PREFIX: &str = "/zookeeper/quorate";
        match self.stream.below(8) {
            0 => Op::new(Kind::Get, format!("{PREFIX}/{}", self.one_of(&["limits", "limits", "other"]))),
            1..=3 => Op::new(Kind::Get, format!("{PREFIX}/kind{}", self.any_path())),
            _ => {
                let (path, mzxid) = (self.last_read.0.trim_end_matches('/'), self.last_read.1.0);
                let path = if path.starts_with("/zookeeper") || path.contains(',') { "" } else { path };
                let mzxid = mzxid + [0, 0, 1, -1][self.stream.index(4)];
                let pinned = format!("{PREFIX}/mzxid/{mzxid:x}{path}");
                Op { version: self.version(), ..Op::new(Kind::Multi(vec![Part::Check]), pinned) }
            }
        }
    }
}
