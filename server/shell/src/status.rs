//! `quorate status`: one table of all members of an ensemble, with or without a quorum (docs/status.md).

mod query;

use std::process::ExitCode;

use quorate_client::failure::{Failure, Outcome};
use quorate_client::health::cluster::{Cluster, MemberStatus, lag};
use quorate_client::health::report::{LeaderTimeout, MemoryUsage, ServerStatus};
use quorate_client::health::size::{Size, waiting};
use quorate_client::health::{Evidence, Finding, Severity, Verdict, format_duration, problem_headline};
use quorate_client::probe::in_parallel;
use quorate_client::terminal::print_failure;
use quorate_config::admin_address::host_of;
use quorate_core::config::Member;
use quorate_core::disk::FileStatus;
use quorate_core::event::Role;
use quorate_core::ids::{Millis, Sid};
use quorate_net::is_any;
use quorate_support::exit::Exit;
use quorate_support::output::print_line;
use quorate_support::text::{name, size};
use serde::Serialize;
use serde_json::json;

use crate::args::status::Status;
use crate::discovery::{Discovery, Endpoint, Servers, port_of, with_progress};
use crate::screen::print_json;
use crate::table::Column::{Left, Right};
use crate::table::{self, UNKNOWN, cell};

/// The exit code for an ensemble that cannot accept writes.
const NO_QUORUM: u8 = 3;

/// One row of the table. A value is `None` if the member does not report it.
#[derive(Default, Serialize)]
struct Row {
    id: Option<i64>,
    address: String,
    voter: Option<bool>,
    /// The role as `srvr` spells it, `down` or `unknown`.
    role: String,
    in_sync: bool,
    evidence: &'static str,
    zxid: Option<String>,
    lag: Option<i64>,
    version: Option<String>,
    clients: Option<u64>,
    memory: MemoryUsage,
    disk: Disk,
    data_fault: Option<String>,
    files: Option<FileStatus>,
    /// How many ms ago the files were verified and last repaired, by the server's own clock.
    #[serde(skip)]
    file_ages: [Option<Millis>; 2],
    leader_timeout: Option<LeaderTimeout>,
    /// What the server waits for.
    waiting_for: Option<String>,
}

#[derive(Default, Serialize)]
struct Disk {
    /// The size of the transaction logs and of the newest snapshot.
    used_bytes: Option<u64>,
    size_bytes: Option<u64>,
    free_percent: Option<u8>,
}

/// Returns the last applied zxid of a serving member, and otherwise the last logged one, with which it votes.
fn zxid(status: &ServerStatus) -> Option<i64> {
    let is_known = !status.version.is_empty() && status.role != Role::Recovering.name();
    is_known.then_some(if status.serving { status.applied } else { status.logged })
}

impl Row {
    fn new(address: String, status: Option<&ServerStatus>) -> Self {
        let evidence = Evidence::Direct.name();
        let Some(status) = status else {
            return Self { address, evidence, role: "down".to_owned(), ..Self::default() };
        };
        let used_bytes = status.disk.log_bytes.map(|log| log.saturating_add(status.disk.snapshot_bytes.unwrap_or(0)));
        Self {
            address,
            evidence,
            role: status.role.clone(),
            zxid: zxid(status).map(|zxid| format!("{zxid:#x}")),
            version: Some(status.version.clone()).filter(|version| !version.is_empty()),
            clients: status.clients,
            memory: status.memory,
            disk: Disk { used_bytes, size_bytes: status.disk.size_bytes, free_percent: status.free_percent },
            // Every new server starts empty, which matters only while it cannot serve.
            data_fault: status.data_fault.clone().filter(|fault| !status.serving || fault != "empty"),
            files: status.files.clone(),
            file_ages: status.files.as_ref().map_or([None; 2], |files| {
                let repaired_at = files.last_repair.as_ref().map(|repair| repair.at_ms);
                [files.verified_at_ms, repaired_at].map(|at| Some(status.now.saturating_sub(at?)))
            }),
            leader_timeout: status.leader_timeout.clone(),
            waiting_for: status.waiting_for.clone().or_else(|| status.join.as_ref()?.waiting_for.clone()),
            ..Self::default()
        }
    }

    fn of_member(member: &MemberStatus, address: String, newest: i64) -> Self {
        let (status, silent) =
            (member.status.as_ref(), if member.evidence == Evidence::None { "unknown" } else { "down" });
        let behind =
            |status: &ServerStatus| if status.serving { Some(member.behind) } else { Some(lag(zxid(status)?, newest)) };
        Self {
            id: member.member.as_ref().map(|member| member.sid.0),
            voter: Some(member.votes()),
            role: member.role().unwrap_or(silent).to_owned(),
            in_sync: member.synced,
            evidence: member.evidence.name(),
            lag: status.and_then(behind),
            ..Self::new(address, status)
        }
    }

    /// `non_voter` is the note for a server without a vote whose role does not show that.
    fn cells(&self, non_voter: &str) -> [String; 10] {
        let needs_note = self.voter == Some(false) && self.role != Role::Observing.name();
        let fault = self.data_fault.as_deref().filter(|_| !self.in_sync);
        let notes: Vec<_> = needs_note.then_some(non_voter).into_iter().chain(fault).collect();
        let MemoryUsage { used_bytes, budget_bytes, .. } = self.memory;
        let budget = self.memory.budget_percent().zip(budget_bytes);
        let free = self.disk.free_percent.map(|percent| format!(", {percent}% free")).unwrap_or_default();
        [
            self.id.map_or_else(|| UNKNOWN.to_owned(), |id| format!("s{id}")),
            self.address.clone(),
            if notes.is_empty() { self.role.clone() } else { format!("{} ({})", self.role, notes.join(", ")) },
            cell(self.zxid.as_ref()),
            cell(self.lag),
            cell(self.clients),
            cell(self.version.as_ref()),
            cell(used_bytes.map(size)),
            cell(budget.map(|(percent, bytes)| format!("{percent}% of {}", size(bytes)))),
            cell(self.disk.used_bytes.map(|bytes| size(bytes) + &free)),
        ]
    }
}

/// The result of the command.
struct Report {
    rows: Vec<Row>,
    /// `None` unless the ensemble runs with `--join`.
    size: Option<Size>,
    verdict: Verdict,
    findings: Vec<Finding>,
}

impl Report {
    fn of(cluster: &Cluster, address: impl Fn(&MemberStatus) -> String) -> Self {
        let newest = cluster.rows.iter().filter_map(|row| zxid(row.status.as_ref()?)).max().unwrap_or(0);
        let (verdict, findings) = cluster.assess();
        Self {
            rows: cluster.rows.iter().map(|row| Row::of_member(row, address(row), newest)).collect(),
            size: cluster.size(),
            verdict,
            findings,
        }
    }

    /// Adds a server that was named on the command line, and that runs with `--join` but is not a member.
    fn add_non_member(&mut self, address: String, status: &ServerStatus) {
        let Some(join) = &status.join else { return };
        self.rows.push(Row { id: Some(status.sid), voter: Some(false), ..Row::new(address, Some(status)) });
        self.size.get_or_insert_with(|| Size::of(join, join.voters.len()));
        self.findings.extend(waiting([join].into_iter()));
        if self.verdict.level != Severity::Bad && !self.findings.is_empty() {
            self.verdict.level = Severity::Attention;
            self.verdict.text = problem_headline(self.findings.len());
        }
    }

    /// Reports servers whose ensemble is not known, so that its fault tolerance cannot be judged.
    fn of_unlisted(discovery: &Discovery<'_>, endpoints: &[Endpoint]) -> Self {
        let rows = in_parallel(endpoints, |endpoint| {
            let status = query::status(discovery, endpoint, None).ok();
            let (id, in_sync) = status.as_ref().map_or((0, false), |status| (status.sid, status.serving));
            Row { id: (id > 0).then_some(id), in_sync, ..Row::new(endpoint.address(), status.as_ref()) }
        });
        let (level, badge, text) = if rows.iter().any(|row| row.in_sync) {
            (Severity::Attention, "members unknown", "Serving.")
        } else {
            (Severity::Bad, "no quorum", "No quorum on these servers. They cannot accept writes.")
        };
        let more = "They do not list the members of an ensemble: pass --config zoo.cfg, or name the other servers too.";
        let verdict = Verdict { level, badge: badge.to_owned(), text: text.to_owned(), more: more.to_owned() };
        Self { rows, size: None, verdict, findings: Vec::new() }
    }

    fn print(&self) {
        let columns = [
            Left("SERVER"),
            Left("ADDRESS"),
            Left("ROLE"),
            Left("ZXID"),
            Right("LAG"),
            Right("CLIENTS"),
            Left("VERSION"),
            Right("MEMORY"),
            Right("BUDGET"),
            Left("DISK"),
        ];
        let non_voter = if self.size.is_some() { "no vote" } else { "observer" };
        print_line(&table::lines(columns, self.rows.iter().map(|row| row.cells(non_voter))).join("\n"));
        self.print_files();
        let timeouts = self.rows.iter().filter_map(|row| row.leader_timeout.as_ref());
        timeouts.filter_map(timeout_line).for_each(|line| print_line(&format!("\n{line}")));
        print_line(&format!("\n{} {}", self.verdict.text, self.verdict.more));
        if let Some(Size { desired, voters, source }) = &self.size {
            let desired = desired.map_or_else(|| "unknown".to_owned(), |size| size.to_string());
            let setter = if source == "external" { "the StatefulSet's replicas" } else { "quorate members resize" };
            print_line(&format!("Voters: {voters}. Desired: {desired}, set by {setter}."));
        }
        for Finding { title, why, remedy, .. } in &self.findings {
            print_line(&format!("\n{}\n  {}\n  What to do: {}", name(title), name(why), name(remedy)));
        }
    }

    fn print_files(&self) {
        let ages =
            self.rows.iter().filter_map(|row| Some(format!("s{} {} ago", row.id?, format_duration(row.file_ages[0]?))));
        let ages: Vec<String> = ages.collect();
        if !ages.is_empty() {
            print_line(&format!("\nFiles verified: {}.", ages.join(", ")));
        }
        for row in &self.rows {
            let repair = row.files.as_ref().and_then(|files| files.last_repair.as_ref());
            if let (Some(id), Some(age), Some(repair)) = (row.id, row.file_ages[1], repair) {
                print_line(&format!("s{id} repaired its files {} ago: {}.", format_duration(age), name(&repair.what)));
            }
        }
    }

    fn print_json(&self) {
        let Verdict { level, text, more, .. } = &self.verdict;
        let finding =
            |f: &Finding| json!({ "level": f.level.name(), "title": f.title, "why": f.why, "remedy": f.remedy });
        let size = |s: &Size| json!({ "desired_voters": s.desired, "voters": s.voters, "source": s.source });
        print_json(&json!({
            "level": level.name(),
            "quorum": *level != Severity::Bad,
            "summary": format!("{text} {more}"),
            "size": self.size.as_ref().map(size),
            "members": self.rows,
            "findings": self.findings.iter().map(finding).collect::<Vec<_>>(),
        }));
    }
}

/// Explains a timeout with which a failover takes more than a second.
fn timeout_line(LeaderTimeout { ms, cause }: &LeaderTimeout) -> Option<String> {
    let cause = match cause.as_str() {
        "key" => "as quorate.leaderTimeout sets",
        "network" => "because of long round trips or a busy server",
        "session" => "because one session has many ephemeral znodes",
        "disk" => "because a slow disk would delay an election",
        _ => "for a reason that this version does not know",
    };
    (*ms > 1000).then(|| format!("A silent leader is replaced after {:.1} s, {cause}.", *ms as f64 / 1000.0))
}

/// Returns a member's client address if its server line has one, and otherwise its host.
fn address_of(member: &Member) -> String {
    let host = host_of(&member.quorum);
    match member.client.as_deref() {
        Some(client) if client.contains(':') && !is_any(host_of(client).trim_matches(['[', ']'])) => client.to_owned(),
        client => client.and_then(port_of).map_or_else(|| host.to_owned(), |port| format!("{host}:{port}")),
    }
}

fn collect(options: &Status) -> Outcome<Report> {
    let discovery = Discovery::new(&options.target)?;
    Ok(match discovery.servers()? {
        Servers::Members(ensemble, endpoints) => {
            let ask = |member: &Member| {
                let endpoint = endpoints.get(&member.sid).cloned().unwrap_or_default();
                query::status(&discovery, &endpoint, Some((&ensemble, member)))
            };
            let address = |row: &MemberStatus| row.member.as_ref().map(address_of).unwrap_or_default();
            let mut report = Report::of(&Cluster::collect(&ensemble, &ask), address);
            for (_, endpoint) in endpoints.iter().filter(|(sid, _)| ensemble.member(**sid).is_none()) {
                if let Ok(status) = query::status(&discovery, endpoint, None) {
                    report.add_non_member(endpoint.address(), &status);
                }
            }
            report
        }
        Servers::Standalone(endpoint) => {
            let status = query::status(&discovery, &endpoint, None).map_err(|_| {
                Failure::new(format!("the standalone server at {} does not respond", endpoint.address()))
            })?;
            Report::of(&Cluster::standalone(Sid(status.sid), status), |_| endpoint.address())
        }
        Servers::Unlisted(endpoints) => Report::of_unlisted(&discovery, &endpoints),
    })
}

/// Runs `quorate status`.
pub fn status(options: &Status) -> ExitCode {
    let report = with_progress(|| collect(options));
    let Ok(report) = report.inspect_err(print_failure) else { return Exit::Invalid.into() };
    if options.json {
        report.print_json()
    } else {
        report.print()
    }
    match report.verdict.level {
        Severity::Good => Exit::Clean.into(),
        Severity::Attention => Exit::Unexpected.into(),
        Severity::Bad => NO_QUORUM.into(),
    }
}
