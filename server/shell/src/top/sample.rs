//! Merges the load reports of all members, and formats the result as tables.

use std::collections::BTreeMap;

use quorate_support::load_report::{ClientLoad, LoadReport, OperationLoad, PathLoad, RateLimitLoad};
use quorate_support::text::{self, count, name, size};
use quorate_support::time_text::now_ms;
use serde::Serialize;

use crate::args::status::Rank;
use crate::table::Column::{Left, Right};
use crate::table::{self, cell};

/// A server that did not report its load.
#[derive(Clone, Serialize)]
pub(super) struct Missing {
    pub(super) server: Option<i64>,
    pub(super) error: String,
    /// Whether the server wants other credentials.
    #[serde(skip)]
    pub(super) is_denied: bool,
}

impl Missing {
    pub(super) fn text(&self) -> String {
        self.server.map_or_else(|| self.error.clone(), |id| format!("s{id}: {}", self.error))
    }
}

/// The load of the whole ensemble at one time.
#[derive(Clone, Default, Serialize)]
pub(super) struct Sample {
    time: String,
    window_ms: i64,
    /// The ids of the servers whose load is included.
    pub(super) servers: Vec<i64>,
    pub(super) missing: Vec<Missing>,
    connections: usize,
    requests: f64,
    bytes: f64,
    clients: Vec<ClientLoad>,
    paths: Vec<PathLoad>,
    operations: Vec<OperationLoad>,
    rate_limits: Vec<RateLimitLoad>,
}

/// Adds up the rows that have the same key.
fn merged<T>(rows: impl Iterator<Item = T>, key: fn(&T) -> &String, add: fn(&mut T, &T)) -> Vec<T> {
    let mut all: BTreeMap<String, T> = BTreeMap::new();
    for row in rows {
        all.entry(key(&row).clone()).and_modify(|sum| add(sum, &row)).or_insert(row);
    }
    all.into_values().collect()
}

/// Adds a rate to a sum, without the rounding errors of binary fractions.
fn add(sum: &mut f64, rate: f64) {
    *sum = ((*sum + rate) * 10.0).round() / 10.0;
}

fn keep_highest<T>(rows: &mut Vec<T>, limit: usize, value: impl Fn(&T) -> f64) {
    rows.sort_by(|a, b| value(b).total_cmp(&value(a)));
    rows.truncate(limit);
}

fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 10.0 { format!("{per_second:.1}") } else { format!("{per_second:.0}") }
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the conversion saturates")]
fn bytes(per_second: f64) -> String {
    if per_second < 1024.0 { format!("{per_second:.0} B") } else { size(per_second as u64) }
}

impl Sample {
    pub(super) fn new(reports: &[LoadReport], missing: Vec<Missing>) -> Self {
        let mut sample = Self {
            time: text::time(now_ms()),
            window_ms: reports.iter().map(|report| report.window_ms).max().unwrap_or(0),
            servers: reports.iter().map(|report| report.server).collect(),
            missing,
            connections: reports.iter().map(|report| report.connections).fold(0, usize::saturating_add),
            clients: reports.iter().flat_map(|report| report.clients.clone()).collect(),
            ..Self::default()
        };
        sample.paths = merged(
            reports.iter().flat_map(|report| report.paths.clone()),
            |row| &row.path,
            |sum, row| {
                add(&mut sum.requests, row.requests);
                add(&mut sum.writes, row.writes);
                add(&mut sum.bytes, row.bytes);
            },
        );
        sample.operations = merged(
            reports.iter().flat_map(|report| report.operations.clone()),
            |row| &row.operation,
            |sum, row| {
                add(&mut sum.requests, row.requests);
                add(&mut sum.bytes, row.bytes);
            },
        );
        sample.rate_limits = merged(
            reports.iter().flat_map(|report| report.rate_limits.clone()),
            |row| &row.limit,
            |sum, row| {
                sum.exceeded = sum.exceeded.saturating_add(row.exceeded);
                sum.delay_ms = sum.delay_ms.saturating_add(row.delay_ms);
            },
        );
        for operation in &sample.operations {
            add(&mut sample.requests, operation.requests);
            add(&mut sample.bytes, operation.bytes);
        }
        sample
    }

    /// Keeps the `limit` busiest rows of each table. Work is known only for clients.
    pub(super) fn ranked(mut self, rank: Rank, limit: usize) -> Self {
        let pick = |requests, bytes| if rank == Rank::Bytes { bytes } else { requests };
        keep_highest(&mut self.clients, limit, |c| {
            if rank == Rank::Work { c.work } else { pick(c.requests, c.bytes_received + c.bytes_sent) }
        });
        keep_highest(&mut self.paths, limit, |path| pick(path.requests, path.bytes));
        keep_highest(&mut self.operations, limit, |operation| pick(operation.requests, operation.bytes));
        self
    }

    /// Returns the summary and the tables. Text from clients is in the last column, where its width disturbs nothing.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = vec![format!(
            "{}  {}, {}: {} requests/s, {}/s in the last {} s",
            self.time,
            count(self.servers.len() as u64, "server"),
            count(self.connections as u64, "connection"),
            rate(self.requests),
            bytes(self.bytes),
            self.window_ms.saturating_add(500) / 1000,
        )];
        lines.extend(self.missing.iter().map(|missing| format!("missing: {}", name(&missing.text()))));
        let mut section = |table: Vec<String>| lines.extend([String::new()].into_iter().chain(table));
        let columns = [
            Left("CLIENT"),
            Right("REQ/S"),
            Right("WRITES/S"),
            Right("IN/S"),
            Right("OUT/S"),
            Right("WORK"),
            Left("SERVER"),
            Left("SESSION"),
            Left("WAITS FOR"),
            Left("USER"),
        ];
        let clients = self.clients.iter().map(|c| {
            [
                c.address.clone(),
                rate(c.requests),
                rate(c.writes),
                bytes(c.bytes_received),
                bytes(c.bytes_sent),
                format!("{:.0}%", c.work_percent),
                cell((c.server != 0).then(|| format!("s{}", c.server))),
                cell(c.session.as_ref()),
                cell(c.waiting.as_ref()),
                cell(Some(&c.user).filter(|user| !user.is_empty())),
            ]
        });
        section(table::lines(columns, clients));
        let paths = self.paths.iter().map(|p| [rate(p.requests), rate(p.writes), bytes(p.bytes), p.path.clone()]);
        section(table::lines([Right("REQ/S"), Right("WRITES/S"), Right("BYTES/S"), Left("PATH")], paths));
        let operations = self.operations.iter().map(|o| [rate(o.requests), bytes(o.bytes), o.operation.clone()]);
        section(table::lines([Right("REQ/S"), Right("BYTES/S"), Left("OPERATION")], operations));
        if !self.rate_limits.is_empty() {
            let limits = self
                .rate_limits
                .iter()
                .map(|l| [l.exceeded.to_string(), format!("{} ms", l.delay_ms), l.limit.clone()]);
            section(table::lines([Right("EXCEEDED"), Right("DELAY"), Left("RATE LIMIT")], limits));
        }
        lines
    }
}
