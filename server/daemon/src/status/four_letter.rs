//! The responses to the four-letter words, in exactly ZooKeeper's format (docs/four-letter-words.md).
//!
//! The state machine checks the whitelist. `needs_explicit_entry` narrows the wildcard `*` when authentication is
//! enforced.

use std::fmt::Write as _;

use quorate_config::{ServerConfig, table};
use quorate_core::config::{Features, MemberKind};
use quorate_core::event::Role;
use quorate_core::ids::{SessionId, Zxid};
use quorate_support::logging::{escaped, escaped_except};
use quorate_support::process;
use quorate_support::time_text::Utc;
use quorate_support::version;

use crate::metrics::{Labelled, LabelledSummary};
use crate::status::rows::{Listing, Rows, Subject};
use crate::status::{Connection, ExpiryBucket, Overview, Sessions, StatusProvider, gauge_values};

/// ZooKeeper's response when the server is not serving clients, for example because it has no leader.
pub const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// Returns the response to a word that is not in the whitelist.
#[must_use]
pub fn refusal(word: [u8; 4]) -> String {
    format!("{} is not executed because it is not in the whitelist.\n", String::from_utf8_lossy(&word))
}

/// Whether the word changes the server's state. Each use of such a word is logged.
pub(crate) fn changes_state(word: [u8; 4]) -> bool {
    matches!(&word, b"crst" | b"csnp" | b"rqld" | b"srst" | b"stmk" | b"ydld")
}

/// Whether a word that the whitelist matches must still be refused because the whitelist does not name it.
///
/// Words carry no credentials. In ZooKeeper `*` enables nothing that moves leadership or writes files, so a
/// configuration that enforces authentication has not agreed to these words by saying `*`.
pub(crate) fn needs_explicit_entry(word: [u8; 4], features: &Features) -> bool {
    matches!(&word, b"csnp" | b"rqld" | b"ydld")
        && !features.auth.enforced.is_empty()
        && !features.four_letter_words.iter().any(|entry| entry.as_bytes() == word)
}

/// Returns the response to a four-letter word, which is empty for an unknown word. For words that change state, such as
/// `srst` and `crst`, the caller must perform the action.
#[must_use]
pub fn response(word: [u8; 4], config: &ServerConfig, source: &dyn StatusProvider) -> String {
    match &word {
        b"ruok" => return "imok".to_owned(),
        b"envi" => return environment(config),
        b"gtmk" | b"stmk" => return source.trace_mask().to_string(),
        _ => {}
    }
    let overview = source.overview();
    if word == *b"isro" {
        let text = match (overview.serving, overview.role) {
            (false, _) => "null",
            (true, Role::ReadOnly) => "ro",
            (true, _) => "rw",
        };
        return text.to_owned();
    }
    if !overview.serving {
        return if word == *b"hash" { NOT_SERVING.trim_end().to_owned() } else { NOT_SERVING.to_owned() };
    }
    if let Some(listing) = listing(word, source, |subject| rows(subject, source)) {
        return listing.to_text();
    }
    let mut out = String::new();
    match &word {
        b"srvr" => statistics(&mut out, config, &overview, None),
        b"stat" => statistics(&mut out, config, &overview, Some(&source.connections())),
        b"cons" => {
            for connection in source.connections() {
                connection_line(&mut out, &connection, true);
            }
            out.push('\n');
        }
        b"crst" => out.push_str("Connection stats reset.\n"),
        b"srst" => out.push_str("Server stats reset.\n"),
        // These two words come from ClickHouse Keeper, and so do their responses.
        b"rqld" => out.push_str(leadership_request_response(source.may_lead())),
        b"ydld" => out.push_str("Sent yield leadership request to leader."),
        b"conf" => configuration(&mut out, config, source),
        b"dirs" => {
            let sizes = source.dir_sizes();
            let _ = writeln!(out, "datadir_size: {}\nlogdir_size: {}", sizes.data, sizes.log);
        }
        b"wchs" => {
            let t = source.watch_totals();
            let _ =
                writeln!(out, "{} connections watching {} paths\nTotal watches:{}", t.connections, t.paths, t.watches);
        }
        b"mntr" => monitor(&mut out, config, &overview, source),
        b"hash" => {
            for (zxid, digest) in source.digests() {
                let _ = writeln!(out, "{:x}: {digest}", zxid.0);
            }
        }
        _ => {}
    }
    out
}

/// Returns the response to a word that lists paths, or `None` for any other word.
pub(crate) fn listing(
    word: [u8; 4],
    source: &dyn StatusProvider,
    rows: impl FnOnce(Subject) -> Rows,
) -> Option<Listing> {
    Some(match &word {
        b"dump" => dump(source, rows(Subject::Ephemerals)),
        b"wchc" => Listing::lines(String::new(), rows(Subject::WatchesBySession), "\n".to_owned()),
        b"wchp" => Listing::lines(String::new(), rows(Subject::WatchesByPath), "\n".to_owned()),
        _ => return None,
    })
}

fn rows(subject: Subject, source: &dyn StatusProvider) -> Rows {
    let lists = match subject {
        Subject::WatchesByPath => return Rows::new(subject, source.watches_by_path()),
        Subject::WatchesBySession => source.watches_by_session(),
        Subject::Ephemerals => source.ephemerals(),
    };
    let of_session = |(session, paths): (_, Vec<_>)| paths.into_iter().map(move |path| (path, vec![session]));
    Rows::new(subject, lists.into_iter().flat_map(of_session))
}

const fn leadership_request_response(is_possible: bool) -> &'static str {
    if is_possible { "Sent leadership request to leader." } else { "Failed to send leadership request to leader." }
}

fn line(out: &mut String, text: std::fmt::Arguments<'_>) {
    let _ = writeln!(out, "{text}");
}

/// Formats a zxid in hexadecimal as Java does, in two's complement if it is negative.
fn hex(zxid: Zxid) -> String {
    format!("{:#x}", zxid.0)
}

fn statistics(out: &mut String, config: &ServerConfig, o: &Overview, clients: Option<&[Connection]>) {
    let _ = writeln!(out, "Zookeeper version: {}", version::full(config.legacy_date));
    if o.role == Role::ReadOnly {
        out.push_str("READ-ONLY mode; serving only read-only clients\n");
    }
    if let Some(clients) = clients {
        out.push_str("Clients:\n");
        for connection in clients {
            connection_line(out, connection, false);
        }
        out.push('\n');
    }
    let _ = writeln!(out, "Latency min/avg/max: {}/{:?}/{}", o.latency.min, o.latency.average(), o.latency.max);
    let _ = writeln!(out, "Received: {}\nSent: {}\nConnections: {}", o.received, o.sent, o.connections);
    let _ = writeln!(out, "Outstanding: {}\nZxid: {}", o.outstanding, hex(o.zxid));
    let _ = writeln!(out, "Mode: {}\nNode count: {}", o.role.name(), o.node_count);
    if let Some(p) = o.proposals {
        let _ = writeln!(out, "Proposal sizes last/min/max: {}/{}/{}", p.last, p.min, p.max);
    }
}

fn connection_line(out: &mut String, c: &Connection, details: bool) {
    let _ = write!(
        out,
        " /{}[{}](queued={},recved={},sent={}",
        c.remote,
        u8::from(c.reading),
        c.queued,
        c.received,
        c.sent
    );
    if let Some(s) = c.session.as_ref().filter(|_| details) {
        let op = s.last_op.map_or("NA", operation);
        let _ = write!(out, ",sid={},lop={op},est={},to={}", s.id, s.established_ms, s.timeout_ms);
        if s.last_cxid >= 0 {
            let _ = write!(out, ",lcxid={:#x}", s.last_cxid);
        }
        let average = s.latency.total.checked_div(s.latency.count).unwrap_or(0);
        let _ = write!(out, ",lzxid={},lresp={}", hex(s.last_zxid), s.last_response_ms);
        let _ =
            write!(out, ",llat={},minlat={},avglat={average},maxlat={}", s.last_latency, s.latency.min, s.latency.max);
    }
    out.push_str(")\n");
}

/// Returns the four-letter abbreviation of an opcode, as `cons` prints it after `lop=`. The operations of Keeper's
/// dialect share the abbreviations of their ZooKeeper counterparts.
#[must_use]
pub fn operation(code: i32) -> &'static str {
    match code {
        1 | 15 | 19 | 21 | 502 => "CREA",
        2 | 20 | 503 | 505 => "DELE",
        3 => "EXIS",
        4 => "GETD",
        5 => "SETD",
        6 => "GETA",
        7 => "SETA",
        8 | 12 | 500 | 506 | 507 => "GETC",
        9 => "SYNC",
        11 => "PING",
        13 | 501 | 504 => "CHEC",
        14 | 22 | 514 => "MULT",
        16 => "RECO",
        17 => "CHKW",
        18 => "REMW",
        101 | 105 => "SETW",
        103 => "GETE",
        104 => "GETN",
        106 => "ADDW",
        107 => "WHOA",
        -10 => "SESS",
        -11 => "CLOS",
        _ => "NA",
    }
}

/// Appends the output of `conf`: values from the table of configuration keys, and derived values such as directory
/// sizes.
fn configuration(out: &mut String, config: &ServerConfig, source: &dyn StatusProvider) {
    let shown = |name: &str| table::find(name).and_then(|k| k.show).map(|show| show(config)).unwrap_or_default();
    let key = |out: &mut String, name: &str| line(out, format_args!("{name}={}", escaped(&shown(name))));
    let sizes = source.dir_sizes();
    let text = source.ensemble_text();
    let place = config.place(text.as_deref());
    let _ = writeln!(out, "clientPort={}", place.client.map_or(-1, |a| i32::from(a.port)));
    let _ = writeln!(out, "secureClientPort={}", place.secure_client.map_or(-1, |a| i32::from(a.port)));
    for name in ["dataDir", "dataLogDir", "tickTime", "maxClientCnxns"] {
        key(out, name);
        match name {
            "dataDir" => line(out, format_args!("dataDirSize={}", sizes.data)),
            "dataLogDir" => line(out, format_args!("dataLogSize={}", sizes.log)),
            _ => {}
        }
    }
    for name in ["minSessionTimeout", "maxSessionTimeout", "clientPortListenBacklog"] {
        key(out, name);
    }
    let Some(text) = text else {
        out.push_str("serverId=0\n");
        return;
    };
    let _ = writeln!(out, "serverId={}", config.peer.sid);
    for name in ["initLimit", "syncLimit", "electionAlg"] {
        key(out, name);
    }
    for (name, address) in [("electionPort", &place.election), ("quorumPort", &place.quorum)] {
        let _ = writeln!(out, "{name}={}", address.as_ref().map_or(0, |a| a.port));
    }
    let _ = writeln!(out, "peerType={}", u8::from(place.kind == MemberKind::Observer));
    let _ = write!(out, "membership: \n{}", escaped_except(&text, &['\n']));
}

fn environment(config: &ServerConfig) -> String {
    let mut out = String::from("Environment:\n");
    for (name, value) in environment_values(config) {
        let _ = writeln!(out, "{name}={}", escaped(&value));
    }
    out
}

/// Returns the details of the process and the machine that `envi` and the admin server report.
#[must_use]
pub(crate) fn environment_values(config: &ServerConfig) -> Vec<(&'static str, String)> {
    let variable = |name: &str| std::env::var_os(name).map(|v| v.to_string_lossy().into_owned()).unwrap_or_default();
    let megabytes = |bytes: u64| format!("{}MB", bytes >> 20);
    let memory = process::memory();
    let arch = if std::env::consts::ARCH == "x86_64" { "amd64" } else { std::env::consts::ARCH };
    vec![
        ("zookeeper.version", version::full(config.legacy_date)),
        ("quorate.version", version::QUORATE.to_owned()),
        ("host.name", process::host_name()),
        ("java.version", "none".to_owned()),
        ("java.vendor", "none".to_owned()),
        ("java.home", "none".to_owned()),
        ("java.class.path", "none".to_owned()),
        ("java.library.path", "none".to_owned()),
        ("java.io.tmpdir", std::env::temp_dir().display().to_string()),
        ("java.compiler", "<NA>".to_owned()),
        ("os.name", if cfg!(target_os = "linux") { "Linux" } else { std::env::consts::OS }.to_owned()),
        ("os.arch", arch.to_owned()),
        ("os.version", process::os_release()),
        ("user.name", variable("USER")),
        ("user.home", variable("HOME")),
        ("user.dir", std::env::current_dir().unwrap_or_default().display().to_string()),
        ("os.memory.free", megabytes(memory.available)),
        ("os.memory.max", megabytes(memory.total)),
        ("os.memory.total", megabytes(memory.total)),
        // ZooKeeper's names for the same values from version 3.10.
        ("jvm.memory.free", megabytes(memory.available)),
        ("jvm.memory.max", megabytes(memory.total)),
        ("jvm.memory.total", megabytes(memory.total)),
    ]
}

fn dump(source: &dyn StatusProvider, ephemerals: Rows) -> Listing {
    let (mut head, mut tail) = (String::new(), String::from("Connections dump:\n"));
    let out = &mut head;
    out.push_str("SessionTracker dump:\n");
    let expiring = |out: &mut String, of: &str, buckets: &[ExpiryBucket<SessionId>]| {
        out.push_str(of);
        write_expiry_sets(out, "Session", buckets, |out, session| line(out, format_args!("\t{session}")));
    };
    let local = source.local_sessions();
    if let Some(local) = &local {
        expiring(out, "Local ", local);
    }
    match source.sessions() {
        Sessions::Owned(buckets) => expiring(out, if local.is_some() { "Global " } else { "" }, &buckets),
        Sessions::Known(sessions) => {
            let _ = writeln!(out, "Global Sessions({}):", sessions.len());
            for (session, timeout) in sessions {
                let _ = writeln!(out, "{session}\t{timeout}ms");
            }
        }
    }
    let _ = writeln!(out, "ephemeral nodes dump:\nSessions with Ephemerals ({}):", ephemerals.groups());
    write_expiry_sets(&mut tail, "Connections", &source.connection_expiry(), |out, (remote, session)| {
        line(out, format_args!("\tip: /{remote} sessionId: {session}"));
    });
    Listing::lines(head, ephemerals, tail)
}

fn write_expiry_sets<T>(out: &mut String, what: &str, buckets: &[ExpiryBucket<T>], print: impl Fn(&mut String, &T)) {
    let entries: usize = buckets.iter().map(|b| b.entries.len()).sum();
    let _ = writeln!(out, "{what} Sets ({})/({entries}):", buckets.len());
    for bucket in buckets {
        let _ = writeln!(out, "{} expire at {}:", bucket.entries.len(), Utc::from_ms(bucket.at_ms).java_text());
        bucket.entries.iter().for_each(|entry| print(out, entry));
    }
}

fn monitor(out: &mut String, config: &ServerConfig, o: &Overview, source: &dyn StatusProvider) {
    let g = source.gauges();
    let _ = writeln!(out, "zk_version\t{}\nzk_server_state\t{}", version::full(config.legacy_date), o.role.name());
    if let Some(state) = peer_state(o.role) {
        let _ = writeln!(out, "zk_peer_state\t{state}");
    }
    for (name, value) in gauge_values(o, &g) {
        line(out, format_args!("zk_{name}\t{value}"));
    }
    g.unmeasured.iter().for_each(|name| line(out, format_args!("zk_{name}\t0")));
    for (name, value) in g.quotas.iter().flat_map(Labelled::keys) {
        line(out, format_args!("zk_{name}\t{value}"));
    }
    let mut metrics = source.metrics().clone();
    g.complete(&mut metrics);
    metrics.print(out);
    for (name, value) in g.usage.iter().flat_map(LabelledSummary::keys) {
        line(out, format_args!("zk_{name}\t{value}"));
    }
}

/// Returns ZooKeeper's name for the state of a server that is serving in this role, as used in `zk_peer_state` and the
/// log line `Peer state changed`.
#[must_use]
pub(crate) fn peer_state(role: Role) -> Option<&'static str> {
    match role {
        Role::Leading => Some("leading - broadcast"),
        Role::Following => Some("following - broadcast"),
        Role::Observing => Some("observing - broadcast"),
        Role::Recovering | Role::Looking | Role::ReadOnly | Role::Standalone => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_ids_are_hexadecimal() {
        assert_eq!(SessionId(-1).to_string(), "0xffffffffffffffff");
        assert_eq!(hex(Zxid::NONE), "0xffffffffffffffff");
    }
}
