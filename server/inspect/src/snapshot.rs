//! `quorate snapshot`: loads, summarises and verifies snapshot files.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use quorate_core::config::TtlForms;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::tree::node_digest;
use quorate_core::wire::records::{Acl, Owner, StatPersisted};
use quorate_core::wire::snapshot::{SnapSink, Trailer};
use quorate_support::logging::print_error;
use quorate_support::text;
use quorate_support::time::Clock;
use serde::Serialize;

use crate::args::Snapshot;
use crate::newest::load_newest;
use crate::out::Out;
use crate::point::{self, Refusal};
use crate::replay::Backup;
use crate::snapshot_file::load;
use crate::sources::{self, DataFile};
use crate::{Result, SinkResult, compare, node, tree};

pub(super) fn run(options: &Snapshot) -> Result<bool> {
    let Some(file) = &options.file else { return Err("expected a snapshot file or a directory".to_owned()) };
    let json = options.json;
    let mut out = Out::new();
    let log_dir = options.log_dir.as_deref();
    let at = options.at.as_deref().map(|at| Clock::system()?.point("--at", at)).transpose()?;
    let to = match at.map_or(Ok(None), |at| point::zxid_at(file, log_dir, at)) {
        Ok(to) => to,
        Err(Refusal::Unreadable(why)) => return Err(why),
        Err(Refusal::Unavailable { what, nearest, .. }) => {
            let nearest = nearest.map(|nearest| format!("; the nearest point is --at {}", nearest.zxid));
            print_error(&format!("error: {what}{}", nearest.unwrap_or_default()));
            return Ok(false);
        }
    };
    let backup = Backup { path: file, log_dir, to };
    backup.refuse_nested_copy()?;
    if options.verify {
        return verify(file, json, &mut out);
    }
    if let Some(other) = &options.compare {
        let other = Backup { log_dir: options.compare_log_dir.as_deref(), ..Backup::at(other) };
        return compare::run(&backup, &other, json, &mut out);
    }
    if let Some(path) = &options.path {
        return node::run(&backup, path, options.data, json, &mut out);
    }
    if let Some(path) = &options.tree {
        return tree::run(&backup, path, options.depth, json, &mut out);
    }
    let Some(loaded) = load_newest(&backup, Structure::default, &mut out)? else { return Ok(false) };
    let mut report = Report::new(&loaded.source, &loaded.sink.sum, &loaded.trailer);
    if let Some((tree, transactions @ 1..)) = &loaded.replayed {
        report.last_zxid = Some(tree.last_zxid().to_string());
        report.replayed_transactions = Some(*transactions);
        report.sealed_digest = None;
    }
    if json {
        out.object(&report)
    } else {
        report.lines().iter().for_each(|line| out.line(line))
    }
    Ok(loaded.intact)
}

/// Counts and totals for the whole tree.
#[derive(Debug, Default)]
struct Summary {
    znodes: u64,
    data_bytes: u64,
    sessions: u64,
    acls: u64,
    ephemerals: u64,
    containers: u64,
    ttls: u64,
    digest: u64,
}

impl SnapSink for Summary {
    fn session(&mut self, _: SessionId, _: i32) -> SinkResult {
        self.sessions += 1;
        Ok(())
    }
    fn acl(&mut self, _: i64, _: Vec<Acl<'_>>) -> SinkResult {
        self.acls += 1;
        Ok(())
    }
    fn node(&mut self, path: &str, data: Option<&[u8]>, _: i64, stat: &StatPersisted) -> SinkResult {
        self.znodes += 1;
        self.data_bytes += data.map_or(0, |data| data.len() as u64);
        match Owner::of(stat.ephemeral_owner, TtlForms::Extended) {
            Owner::None => {}
            Owner::Session(_) => self.ephemerals += 1,
            Owner::Container => self.containers += 1,
            Owner::Ttl(_) => self.ttls += 1,
        }
        self.digest = self.digest.wrapping_add(node_digest(path, data, stat));
        Ok(())
    }
}

/// A summary in JSON.
#[derive(Debug, Serialize)]
struct Report {
    file: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    zxid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_zxid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    replayed_transactions: Option<u64>,
    znodes: u64,
    data_bytes: u64,
    file_bytes: u64,
    sessions: u64,
    ephemerals: u64,
    containers: u64,
    ttl_znodes: u64,
    acls: u64,
    digest: String,
    /// The tree digest that is stored in the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    sealed_digest: Option<String>,
}

impl Report {
    fn new(source: &DataFile, sum: &Summary, trailer: &Trailer) -> Self {
        let hex = |zxid: Zxid| zxid.to_string();
        Self {
            file: source.shown(),
            zxid: source.zxid.map(hex),
            last_zxid: trailer.last_zxid.map(hex),
            replayed_transactions: None,
            znodes: sum.znodes,
            data_bytes: sum.data_bytes,
            file_bytes: std::fs::metadata(&source.path).map_or(0, |meta| meta.len()),
            sessions: sum.sessions,
            ephemerals: sum.ephemerals,
            containers: sum.containers,
            ttl_znodes: sum.ttls,
            acls: sum.acls,
            digest: format!("{:#x}", sum.digest),
            sealed_digest: trailer.digest.map(|(_, digest)| format!("{digest:#x}")),
        }
    }

    fn digest_line(&self) -> String {
        let digest = &self.digest;
        match &self.sealed_digest {
            None if self.replayed_transactions.is_some() => digest.clone(),
            None => format!("{digest} (the file stores no digest)"),
            Some(stored) if stored == digest => format!("{digest} (matches the file)"),
            Some(stored) => format!(
                "{digest} (the file stores {stored}: the snapshot is fuzzy, taken while clients were writing, and \
                 replaying the log makes it exact)"
            ),
        }
    }

    fn lines(&self) -> Vec<String> {
        let row = |name: &str, value: String| format!("{name:<12}{value}");
        let zxid = self.zxid.clone().or(self.last_zxid.clone()).unwrap_or_else(|| "unknown".to_owned());
        let zxid = match (self.replayed_transactions, &self.last_zxid) {
            (Some(count), Some(last)) => {
                format!("{last} ({zxid} and {} from the logs)", text::count(count, "transaction"))
            }
            _ => zxid,
        };
        vec![
            row("file", format!("{}, {}", self.file, text::size(self.file_bytes))),
            row("zxid", zxid),
            row("znodes", self.znodes.to_string()),
            row("data", text::size(self.data_bytes)),
            row("sessions", self.sessions.to_string()),
            row("ephemerals", self.ephemerals.to_string()),
            row("containers", self.containers.to_string()),
            row("TTL znodes", self.ttl_znodes.to_string()),
            row("ACLs", self.acls.to_string()),
            row("digest", self.digest_line()),
        ]
    }
}

/// A snapshot sink that builds a summary, and checks that every znode is unique and has a parent.
#[derive(Debug, Default)]
struct Structure {
    sum: Summary,
    keys: RandomState,
    /// The hashes of the paths seen so far, which take eight bytes per znode.
    paths: HashSet<u64>,
}

impl SnapSink for Structure {
    fn session(&mut self, id: SessionId, timeout: i32) -> SinkResult {
        self.sum.session(id, timeout)
    }
    fn acl(&mut self, id: i64, acl: Vec<Acl<'_>>) -> SinkResult {
        self.sum.acl(id, acl)
    }
    fn node(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: &StatPersisted) -> SinkResult {
        if let Some((parent, _)) = path.rsplit_once('/')
            && !self.paths.contains(&self.keys.hash_one(parent))
        {
            return Err("a znode has no parent");
        }
        if !self.paths.insert(self.keys.hash_one(path)) {
            return Err("a znode appears twice");
        }
        self.sum.node(path, data, acl, stat)
    }
}

/// The result of verifying one snapshot file, in JSON.
#[derive(Debug, Serialize)]
struct Verdict {
    verdict: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    what: Option<String>,
    #[serde(flatten)]
    report: Option<Report>,
}

fn verify(given: &Path, json: bool, out: &mut Out) -> Result<bool> {
    let mut intact = true;
    let (mut newest_intact, sources) = (None, sources::snapshots(given)?);
    for source in &sources {
        let mut sink = Structure::default();
        let loaded = load(source, &mut sink, out)?;
        intact &= loaded.is_ok();
        let shown = source.shown();
        match loaded {
            Ok(trailer) => {
                let report = Report::new(source, &sink.sum, &trailer);
                newest_intact = Some(shown.clone());
                if json {
                    out.object(&Verdict { verdict: "whole", what: None, report: Some(report) });
                } else {
                    let digest = report.digest_line();
                    out.line(&format!("{shown}: intact, {}, digest {digest}", text::count(report.znodes, "znode")));
                }
            }
            Err(what) if json => {
                let report = Report::new(source, &Summary::default(), &Trailer::default());
                out.object(&Verdict { verdict: "damaged", what: Some(what), report: Some(report) });
            }
            Err(what) => out.line(&format!("{shown}: damaged: {what}")),
        }
    }
    if !intact && !json {
        out.line(&match newest_intact {
            Some(newest_intact) => format!(
                "quorate serve: would start from {newest_intact}, provided that the logs \
                 continue from there without a gap"
            ),
            None => "quorate serve: an ensemble member would fetch a snapshot from the leader; a standalone server \
                 would not serve, so restore a backup"
                .to_owned(),
        });
    }
    Ok(intact)
}
