//! Finds the members' admin servers and sends them `history` and `resolve`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use quorate_client::admin::{AdminClient, DEFAULT_PORT, Method};
use quorate_client::probe::{Transport, in_parallel};
use quorate_config::admin_address::host_of;
use quorate_config::client_tls::security;
use quorate_core::ids::{Position, Sid};
use quorate_support::history_report::HistoryReport;
use serde_json::Value;

use crate::args::Members;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Discovery stops after this many addresses.
const ADDRESSES_MAX: usize = 256;

/// The responses of all admin servers that were found.
#[derive(Default)]
pub(super) struct AdminReports {
    /// Each server's report, and the address that sent it.
    pub(super) reports: BTreeMap<Sid, (String, HistoryReport)>,
    /// The errors of the addresses that sent no report.
    pub(super) errors: Vec<String>,
}

pub(super) struct AdminServers {
    /// The addresses that discovery starts from, each as `HOST:PORT[/PATH]`.
    seeds: Vec<String>,
    transport: Transport,
}

impl AdminServers {
    pub(super) fn new(options: &Members) -> Result<Self, String> {
        let (target, connect) = (&options.target, options.target.connect_string());
        let hosts = connect.split('/').next().unwrap_or_default().split(',');
        let defaults = || hosts.map(|server| format!("{}:{DEFAULT_PORT}", host_of(server.trim()))).collect();
        let seeds = if target.admin.is_empty() { defaults() } else { target.admin.clone() };
        Ok(Self { seeds, transport: Transport::of(security(&target.tls, None)?.as_deref()) })
    }

    fn client(&self, target: &str) -> Result<AdminClient, String> {
        Ok(AdminClient::parse(target, self.transport.clone())?.with_timeout(RESPONSE_TIMEOUT))
    }

    pub(super) fn history(&self, target: &str) -> Result<HistoryReport, String> {
        self.client(target)?.get("history").map_err(|e| e.to_string())
    }

    /// Queries the given addresses, and those that their responses name.
    pub(super) fn survey(&self) -> AdminReports {
        let (mut survey, mut tried, mut next) = (AdminReports::default(), BTreeSet::new(), self.seeds.clone());
        loop {
            next.retain(|target| tried.len() < ADDRESSES_MAX && tried.insert(target.clone()));
            if next.is_empty() {
                return survey;
            }
            let responses = in_parallel(&next, |target| self.history(target));
            for (target, response) in next.drain(..).zip(responses) {
                match response {
                    Ok(report) => _ = survey.reports.entry(report.server).or_insert((target, report)),
                    Err(error) => survey.errors.push(error),
                }
            }
            for (target, report) in survey.reports.values() {
                let target = target.strip_prefix("http://").unwrap_or(target);
                let path = target.find('/').map_or("", |at| &target[at..]);
                let missing = report.admin_servers.iter().filter(|(id, _)| !survey.reports.contains_key(&Sid(**id)));
                next.extend(missing.map(|(_, address)| format!("{address}{path}")));
            }
        }
    }

    /// Tells `server`, at the admin address `target`, that the ensemble continues with the history of server `keep`,
    /// which contains the transaction `at`.
    pub(super) fn resolve(
        &self,
        (server, target): (Sid, &str),
        (keep, at): (Sid, Position),
        login: &str,
        dry_run: bool,
    ) -> Result<(), String> {
        let mut command = format!("resolve?server={server}&keep={keep}&zxid={}", at.zxid.0);
        if let Some(origin) = at.origin {
            let _ = write!(command, "&origin={origin}");
        }
        if dry_run {
            command.push_str("&dry_run=true");
        }
        let sent = self.client(target)?.with_login(Some(login)).send(Method::POST, &command);
        sent.and_then(|mut response| response.result::<Value>()).map(drop).map_err(|e| e.to_string())
    }
}
