//! `quorate check`, which validates a configuration without starting the server.

mod peers;
mod stored;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::IpAddr;

use quorate_config::ServerConfig;
use quorate_config::launch::Launch;
use quorate_config::logins::Logins;
use quorate_core::config::{Ensemble, RateLimit};
use quorate_core::ids::Millis;
use quorate_core::join::stored_elsewhere;
use quorate_support::exit::Exit;
use quorate_support::output::print;
use quorate_support::text::name;
use quorate_tls::{Certificate, ClientAuth, HostRules, Keys, PortGroup, is_known_only_by_own_line, now_ms};

use crate::args::Check;

/// A certificate that expires within this many ms (30 days) is flagged.
const EXPIRY_WARNING_MS: Millis = 30 * 86_400_000;

/// Runs `quorate check`.
#[must_use]
pub fn check(options: &Check) -> Exit {
    if options.peers {
        return peers::check(options);
    }
    let (text, exit) = match Launch::of_process().load(&options.file, &[]) {
        Ok(config) => report(&config, now_ms()),
        Err(e) => (format!("{e}\nthe server would not start\n"), e.exit),
    };
    print(&text);
    exit
}

/// Returns the report and the exit code for a configuration that has loaded successfully.
fn report(config: &ServerConfig, now: Millis) -> (String, Exit) {
    let mut out = String::new();
    let (open_port, newcomer) = (open_admin_port(config), unknown_newcomer(config));
    for warning in config.warnings.iter().chain(&open_port).chain(&newcomer).chain(&exposed_keys(config)) {
        let _ = writeln!(out, "warning: {warning}");
    }
    let tls = &config.tls;
    let mut problems = Vec::new();
    if let Some(address) = &config.client {
        let both = if tls.client_port { "plain text and TLS" } else { "plain text" };
        let _ = writeln!(out, "clients connect to {address}: {both}");
    }
    if let Some(address) = &tls.secure_client {
        let _ = writeln!(out, "clients connect to {address}: TLS");
    }
    if let Some(address) = &config.quorum {
        let protocol = match (&tls.servers, tls.dials, tls.plain) {
            (None, ..) => "plain text",
            (Some(_), false, _) => "connects in plain text, also accepts TLS",
            (Some(_), true, true) => "connects with TLS, also accepts plain text",
            (Some(_), true, false) => "TLS",
        };
        for address in [address].into_iter().chain(&config.quorum_alternates()) {
            let _ = writeln!(out, "other servers connect to {address}: {protocol}");
        }
    }
    for (site, port, tls) in
        [("the admin server", &config.http.admin, &tls.admin), ("metrics", &config.http.secure_metrics, &tls.metrics)]
    {
        if let (Some(port), Some(tls)) = (port, tls) {
            let protocol = if tls.only { "TLS" } else { "plain text and TLS" };
            let _ = writeln!(out, "{site} at {}: {protocol}", port.bind);
        }
    }
    if config.http.is_local_by_default {
        out.push_str(
            "the admin server listens only on 127.0.0.1, so backups, probes and consoles on other machines do not \
             reach it, nor do status and may-stop; admin.serverAddress changes that\n",
        );
    }
    let _ = writeln!(out, "{}", quorate_config::settings::memory::describe(config));
    let (lines, members) = stored::describe(config);
    out.extend(lines.iter().map(|line| format!("{}\n", name(line))));
    for limit in &config.peer.limits.fairness.rate_limits {
        let _ = writeln!(out, "rate limit: {}", name(&describe_rate_limit(limit)));
    }
    for (_, keys) in tls.keys() {
        report_certificates(keys, now, &mut out, &mut problems);
    }
    let refusal = report_authentication(&config.logins, &mut out).err();
    if let Some(why) = refusal.or_else(|| quorate_config::data_dir::unfinished_restore(&config.data_dir)) {
        let _ = writeln!(out, "problem: {why}\nthe server would not start");
        return (out, Exit::Invalid);
    }
    if let Some(why) = refused_members(config, members.as_ref()) {
        let _ = writeln!(out, "problem: {}\nthe server would start, but stay out of the ensemble", name(&why));
        return (out, Exit::Invalid);
    }
    for problem in &problems {
        let _ = writeln!(out, "problem: {problem}");
    }
    if problems.is_empty() {
        out.push_str("the server would start\n");
        (out, Exit::Clean)
    } else {
        out.push_str("the server would start, but its certificates would be rejected\n");
        (out, Exit::Invalid)
    }
}

/// Explains why a server with `--join` would not continue with the members in its data directory, if it would not.
fn refused_members(config: &ServerConfig, stored: Option<&Ensemble>) -> Option<String> {
    // Server lines may be newer than what an earlier run with `--join` has stored.
    let join = config.peer.join.clone().filter(|_| config.peer.ensemble.iter().all(|e| e.voters().count() == 0))?;
    Some(stored_elsewhere(&join, stored?)?.to_string())
}

/// Formats a rate limit with its path or id in quotes, which show where it ends.
fn describe_rate_limit(limit: &RateLimit) -> String {
    let text = limit.to_string();
    let quoted =
        ["for subtree ", "for identity "].into_iter().filter_map(|scope| Some(text.find(scope)? + scope.len()));
    quoted.min().map_or_else(|| text.clone(), |at| format!("{}\"{}\"", &text[..at], &text[at..]))
}

/// Warns if the admin port serves callers who have not authenticated: other machines, or local users whom the client ports reject.
fn open_admin_port(config: &ServerConfig) -> Option<String> {
    let bind = &config.http.admin.as_ref().filter(|_| !config.http.need_certificate)?.bind;
    let is_loopback = |host: &str| host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let is_local = bind.host.as_deref().is_some_and(is_loopback);
    let exposed = match (config.restricts_clients(), is_local) {
        (true, _) => "statistics, client addresses and the configuration",
        (false, true) => return None,
        (false, false) => "statistics, paths and the configuration",
    };
    let bind_locally = if is_local { "" } else { "admin.serverAddress=127.0.0.1, " };
    Some(format!(
        "the admin server at {bind} is open without authentication: anyone who reaches it can read {exposed}. To close it, set \
         {bind_locally}admin.needClientAuth=true with admin.forceHttps=true, or admin.enableServer=false"
    ))
}

/// Warns if this server may be new, and has a certificate that a running ensemble would reject for that reason. The
/// others close such a connection after the handshake, so the server cannot learn the reason from them.
pub(crate) fn unknown_newcomer(config: &ServerConfig) -> Option<String> {
    let keys = config.tls.servers.as_ref().filter(|_| config.tls.dials && config.peer.features.reconfig)?;
    let (HostRules { accepted, mut members, own, .. }, loaded) = (keys.host_rules(), keys.loaded());
    if members != own {
        members.retain(|host| !own.contains(host));
    }
    let is_checked = accepted && keys.client_auth() != ClientAuth::None;
    (is_checked && is_known_only_by_own_line(&loaded.dialling, &members) && !peers::has_history(config)).then(|| {
        format!(
            "this server has no data yet, and its certificate is only for [{}]. Servers that do not list it yet close \
             its connections. To join a running ensemble, it needs its IP address in its certificate, or the others \
             must list it first (docs/security.md, \"Host names of servers\")",
            loaded.dialling[0].hosts_text()
        )
    })
}

/// Warns of each file with a private key that other users can read.
fn exposed_keys(config: &ServerConfig) -> Vec<String> {
    let files: BTreeSet<_> = config.tls.keys().flat_map(|(_, keys)| keys.exposed_keys()).collect();
    let advice = "holds a private key, and every user of this machine can read it; close it with chmod o-rwx";
    files.iter().map(|file| format!("{} {advice}", name(&file.to_string_lossy()))).collect()
}

/// Reports how clients and servers authenticate with SASL. Fails if a Kerberos key cannot be loaded.
fn report_authentication(logins: &Logins, out: &mut String) -> Result<(), String> {
    let Logins { keeper, kerberos, servers, .. } = logins;
    for (who, tickets, passwords) in
        [("clients", kerberos, &keeper.clients), ("other servers", servers, &keeper.servers)]
    {
        if let Some(kerberos) = tickets {
            let _ = writeln!(out, "{who} authenticate with Kerberos to {}", kerberos.principal);
            #[cfg(feature = "kerberos")]
            quorate_config::gssapi::key(kerberos)?;
        } else if passwords.is_some() {
            let _ = writeln!(out, "{who} authenticate with passwords");
        }
    }
    Ok(())
}

fn report_certificates(keys: &Keys, now: Millis, out: &mut String, problems: &mut Vec<String>) {
    let (prefix, loaded) = (keys.family().prefix(), keys.loaded());
    let line = |what: &str, c: &Certificate| {
        let soon = if c.until < now + EXPIRY_WARNING_MS { " (expires soon)" } else { "" };
        let hosts = if what == "presents" { format!(", for [{}]", c.hosts_text()) } else { String::new() };
        format!("{}: {what} {}{hosts}, until {}{soon}", keys.family().name(), c.subject, c.last_day())
    };
    for certificate in &loaded.own {
        let _ = writeln!(out, "{}", line("presents", certificate));
    }
    for certificate in &loaded.trusted {
        let _ = writeln!(out, "{}", line("trusts", certificate));
    }
    let (name, revocation) = (keys.family().name(), keys.revocation_report(now));
    out.extend(revocation.lists.iter().map(|list| format!("{name}: {list}\n")));
    out.extend(revocation.warnings.iter().map(|warning| format!("warning: {name}: {warning}\n")));
    problems.extend(revocation.problems.iter().map(|problem| format!("{name}: {problem}")));
    for certificate in loaded.own.iter().filter(|c| !c.is_valid_at(now)) {
        let problem = if certificate.until < now { "has expired" } else { "is not valid yet" };
        problems.push(format!("{prefix}keyStore.location: the certificate of {} {problem}", certificate.subject));
    }
    // Servers are assumed to share a trust store, so this server's own trust store must accept its certificate.
    if keys.family() == PortGroup::Servers
        && let Err(why) = keys.trusts_itself()
    {
        problems.push(format!(
            "{prefix}trustStore.location: other servers with this trust store would reject this server's \
                 certificate: {why}"
        ));
    }
}
