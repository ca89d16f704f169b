//! Builds a [`ServerConfig`] from parsed values: resolves dependent defaults, reads referenced files and checks keys
//! against each other.

use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hasher};
use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};

use quorate_core::config::{Configuration, Ensemble, Member};
use quorate_core::ids::Sid;
use quorate_net::{is_any, without_zone};
use quorate_support::encoding;
use quorate_support::input::{self, Limit};

use crate::fast_detection;
use crate::members::{self, MemberLine};
use crate::problem::{self, ConfigError, Origin, Problem};
use crate::settings::Settings;
use crate::system_properties::SystemProperties;
use crate::{ListenAddress, ServerConfig, UnknownSettings, dynamic, inactive, is_absent, properties};

/// The valid versions of a proposed configuration. A version is a zxid, and the upper bound leaves epochs for later
/// leaders.
const VALID_VERSIONS: std::ops::Range<i64> = 1..1 << 62;

/// The minimum of `jute.maxbuffer.extrasize` in bytes, as in ZooKeeper.
const MIN_EXTRA_BYTES: i64 = 1024;
/// The minimum number of snapshots that autopurge keeps.
const MIN_RETAINED_SNAPSHOTS: i64 = 3;

/// The result of reading the `myid` file.
#[derive(Clone, Copy)]
pub(super) enum MyId {
    /// The file does not exist.
    Missing,
    /// The file is unreadable or invalid, and the problem has been recorded.
    Unusable,
    /// The file contains this server id.
    Is(Sid),
}

/// The parsed values and the problems found so far, from which the configuration is built.
pub(super) struct ConfigBuilder<'a> {
    pub(super) settings: Settings,
    pub(super) members: Vec<MemberLine>,
    pub(super) warnings: Vec<String>,
    pub(super) problems: Vec<Problem>,
    /// Where each key was last set.
    pub(super) origins: BTreeMap<&'static str, Origin>,
    /// The value of [`ServerConfig::properties`].
    pub(super) properties: BTreeMap<String, String>,
    pub(super) file: Option<&'a Path>,
    /// The values as ZooKeeper would decode them, for the keys where that differs.
    pub(super) in_java: BTreeMap<&'static str, String>,
    /// Whether the file ends without a line break, which suggests that it was truncated.
    pub(super) lacks_final_newline: bool,
    pub(super) system_properties: SystemProperties,
    pub(super) unknown: UnknownSettings,
    /// Problems of settings that only a member of an ensemble uses. A standalone server warns about them and starts.
    pub(super) ensemble_problems: Vec<Problem>,
    /// Whether a server is to start, as opposed to a tool that only reads the configuration.
    pub(super) starts_server: bool,
}

impl ConfigBuilder<'_> {
    pub(super) fn build(mut self) -> Result<ServerConfig, ConfigError> {
        let join_list = self.join_list();
        self.limits();
        let mut logins = self.logins();
        let unknown = std::mem::take(&mut self.unknown).report(&self.system_properties, &mut self.problems);
        self.warnings.splice(0..0, unknown);
        self.existing_paths();
        let mut listed = self.ensemble();
        self.settings.peer.proposed = self.proposed().map(Configuration::new);
        let Some(data_dir) = self.settings.data_dir.clone().map(PathBuf::from) else {
            self.authentication();
            self.missing("dataDir", "", "dataDir is not set");
            return Err(ConfigError::invalid(self.problems));
        };
        let data_log_dir = self.settings.data_log_dir.clone().map_or_else(|| data_dir.clone(), PathBuf::from);
        for (key, dir) in [("dataDir", &data_dir), ("dataLogDir", &data_log_dir)] {
            if dir.is_relative() && !dir.starts_with(".") && self.origins.contains_key(key) {
                let dir = dir.display().to_string();
                let hint = problem::syntax_hint(&dir);
                self.warn(key, format!("{dir} is relative. Prepend ./ to indicate that you're sure!{hint}"));
            }
        }
        let mut my_id = self.my_id(&data_dir);
        let joins = self.origins.contains_key("quorate.join");
        if joins {
            match join_list.filter(|_| self.problems.is_empty()).map(|list| self.join(list, listed.take(), my_id)) {
                Some(Ok((sid, members))) => (my_id, listed) = (MyId::Is(sid), Some(members)),
                Some(Err(what)) => self.problem("quorate.join", what),
                None => {}
            }
            if !self.problems.is_empty() {
                return Err(ConfigError::invalid(self.problems));
            }
        }
        let sid = if let MyId::Is(sid) = my_id { Some(sid) } else { None };
        let was_removed = listed.as_mut().zip(sid).is_some_and(|(listed, sid)| self.add_former_line(listed, sid));
        let distributed = listed.as_ref().is_some_and(|e| joins || self.distributed(e));
        if !distributed && self.problems.is_empty() {
            self.check_standalone(listed.as_ref(), my_id, &data_dir);
        }
        let own_line = listed.as_ref().and_then(|e| if distributed { e.member(sid?) } else { e.members.first() });
        self.secure_client(own_line, distributed);
        self.authentication();
        let client = match &listed {
            Some(listed) if !distributed => self.standalone_client(listed.members.first()),
            Some(listed) => self.client(sid.and_then(|sid| listed.member(sid))),
            None => self.client(None),
        };
        let ensemble = listed.filter(|_| distributed);
        let me = sid.and_then(|sid| ensemble.as_ref()?.member(sid)).cloned();
        if ensemble.is_some() {
            self.check_ensemble_member(my_id, me.as_ref());
        }
        let tls = self.tls(ensemble.as_ref(), me.as_ref());
        if let (Some(keys), Some(me), true) = (&tls.servers, &me, self.starts_server)
            && self.settings.quorum_tls.host_names != Some(false)
        {
            self.check_own_certificate(&keys.loaded().accepting, me);
        }
        self.oracle(ensemble.as_ref());
        if ensemble.is_some() {
            self.problems.append(&mut self.ensemble_problems);
        } else {
            self.ignore_ensemble_problems();
        }
        if client.is_none() && tls.secure_client.is_none() {
            self.warnings.push(
                "clientPort is not set, so no client can connect to this server; set clientPort or secureClientPort"
                    .to_owned(),
            );
        }
        if let Some((plain, secure)) = client.as_ref().zip(tls.secure_client.as_ref()) {
            self.distinct_client_ports(plain, secure);
        }
        let (quorum, election) = match &me {
            Some(me) => (Some(self.peer_listen_address(&me.quorum)), Some(self.peer_listen_address(&me.election))),
            None => (None, None),
        };
        self.warn_about_unsafe_settings();
        if ensemble.is_none() && self.settings.peer.features.local_sessions {
            // As in ZooKeeper, a standalone server's sessions must survive a restart, and local sessions would not.
            self.warn("localSessionsEnabled", "has no effect on a standalone server, whose sessions are always global");
            self.settings.peer.features.local_sessions = false;
            self.settings.peer.features.local_sessions_upgrading = false;
        }
        let s = self.settings;
        let mut peer = s.peer;
        peer.kind = me.as_ref().filter(|_| !joins).map_or(s.peer_type.unwrap_or_default(), |m| m.kind);
        peer.sid = if ensemble.is_some() { sid.unwrap_or_default() } else { Sid(1) };
        peer.ensemble = ensemble.map(Configuration::new);
        peer.features.multi_address = s.multi_address;
        peer.features.lone_voter = !s.standalone_enabled;
        self.warnings.extend(fast_detection::decide(&mut peer, self.origins.contains_key(fast_detection::KEY)));
        peer.seed = RandomState::new().build_hasher().finish();
        getrandom::fill(&mut peer.entropy).expect("the standard library has just read the same source");
        if !self.problems.is_empty() {
            return Err(ConfigError::invalid(self.problems));
        }
        // Tools that ask the server for its data directories may have a different working directory.
        let [data_dir, data_log_dir] = [data_dir, data_log_dir].map(|dir| std::path::absolute(&dir).unwrap_or(dir));
        logins.keep_replay_cache_in(&data_dir);
        Ok(ServerConfig {
            stateful_set: s.join.stateful_set(&peer),
            memory: s.memory,
            peer,
            logins,
            client,
            quorum,
            election,
            tls,
            backlog: s.backlog,
            election_bind_tries: Some(s.election_bind_retries).filter(|n| *n > 0),
            quorum_keep_alive: s.quorum_keep_alive,
            client_keep_alive: s.client_keep_alive,
            fsync_warning_ms: s.fsync_warning_ms,
            legacy_date: s.legacy_date,
            data_dir,
            data_log_dir,
            datadir_autocreate: s.datadir_autocreate,
            record: s.record.map(Into::into),
            record_mib: s.record_mib.unsigned_abs(),
            http: s.http.finish(),
            any_address: s.listen_on_all_ips,
            was_removed,
            file: self.file.map(Path::to_owned),
            text: None,
            properties: self.properties,
            warnings: self.warnings,
        })
    }

    /// Records an error for `key`, located where the key was set, or at the file if it was not set.
    pub(super) fn problem(&mut self, key: &str, what: impl Into<String>) {
        let mut problem = Problem::new(what);
        if let Some(origin) = self.origins.get(key) {
            problem = problem.from(origin.clone()).key(key);
        } else if let Some(file) = self.file {
            problem = problem.from(Origin::File(file.display().to_string()));
        }
        self.problems.push(problem);
    }

    /// Records that `key` has no value, as a [`problem`](Self::problem) of the key `needed_by`, which may be empty. A
    /// key with an invalid value has none either, but its own error already names the cause.
    pub(super) fn missing(&mut self, key: &str, needed_by: &str, what: &str) {
        if !self.problems.iter().any(|problem| problem.has_key(key)) {
            self.problem(needed_by, what);
        }
    }

    /// Runs `check` and records its problems as errors only for a member of an ensemble.
    pub(super) fn for_ensemble<T>(&mut self, check: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.problems.len();
        let result = check(self);
        self.ensemble_problems.extend(self.problems.drain(before..));
        result
    }

    fn ignore_ensemble_problems(&mut self) {
        // The admin server shares the quorum's key store.
        if !self.settings.http.is_secure() {
            let is_quorum_tls = |problem: &mut Problem| problem.is_about("ssl.quorum.");
            self.ensemble_problems.extend(self.problems.extract_if(.., is_quorum_tls));
        }
        let problems = self.ensemble_problems.drain(..);
        self.warnings.extend(problems.map(|problem| format!("{problem}; ignored because this server is standalone")));
    }

    /// ZooKeeper consults its oracle only in an ensemble of at most two voters.
    fn oracle(&mut self, ensemble: Option<&Ensemble>) {
        if !self.origins.contains_key("oraclePath") {
            return;
        }
        if ensemble.is_some_and(|ensemble| ensemble.voters().count() <= 2) {
            let what =
                "Quorate has no oracle, so one of two voters cannot serve alone; add a third voter, or remove this key";
            self.problem("oraclePath", what);
        } else {
            self.warn("oraclePath", "no effect: Quorate has no oracle, and ZooKeeper uses it only with two voters");
        }
    }

    pub(super) fn warn(&mut self, key: &str, what: impl Into<String>) {
        let what = what.into();
        self.warnings.push(match self.origins.get(key) {
            Some(origin) => format!("{origin}: {key}: {what}"),
            None => what,
        });
    }

    /// Reads the pending reconfiguration from `zoo.cfg.dynamic.next`, unless that file only mirrors the transaction
    /// log.
    fn proposed(&mut self) -> Option<Ensemble> {
        let file = self.file?;
        // If zoo.cfg is a symlink, ZooKeeper writes the file next to the link and Quorate next to the target.
        let places = [file.to_owned(), file.canonicalize().unwrap_or_else(|_| file.to_owned())];
        let next = places
            .iter()
            .map(|file| format!("{}.dynamic.next", file.display()))
            .find(|next| !is_absent(Path::new(next)))?;
        if !self.settings.peer.features.reconfig {
            self.warnings
                .push(format!("{next}: pending reconfiguration ignored; set reconfigEnabled=true to complete it"));
            return None;
        }
        let what = "a reconfiguration was in progress. It completes if the next leader knows about it, and is \
            discarded otherwise; check the result with `quorate members`";
        if let Err(e) = input::read(&next, Limit::CONFIGURATION) {
            self.problem("", format!("cannot read {next}, which may hold a pending reconfiguration: {e}"));
            return None;
        }
        if dynamic::is_copy_of_log(Path::new(&next)) {
            self.warnings.push(format!("{next}: {what}"));
            return None;
        }
        let before = self.problems.len();
        let members = self.dynamic(&next).and_then(|lines| members::parse(&lines, self.settings.multi_address).ok());
        let is_valid = self.problems.split_off(before).is_empty();
        let members =
            members.filter(|m| is_valid && m.voters().next().is_some() && VALID_VERSIONS.contains(&m.version));
        let what =
            if members.is_some() { what } else { "ignored: expected server.N lines with a voter, and version=ZXID" };
        self.warnings.push(format!("{next}: {what}"));
        members
    }

    /// Returns the members listed in the static or the dynamic file, or `None` if there are none or the list is
    /// invalid.
    fn ensemble(&mut self) -> Option<Ensemble> {
        let mut lines = std::mem::take(&mut self.members);
        if let Some(file) = self.settings.dynamic_file.clone() {
            for line in lines.iter().filter(|l| l.key != "version") {
                let what = format!("parameter: {} must be in a separate dynamic config file", line.key);
                self.problems.push(Problem::new(what).from(line.origin.clone()));
            }
            lines = self.dynamic(&file)?;
        }
        match members::parse(&lines, self.settings.multi_address) {
            Ok(ensemble) => Some(ensemble).filter(|e| !e.members.is_empty()),
            Err(problems) => {
                self.problems.extend(problems);
                None
            }
        }
    }

    fn dynamic(&mut self, file: &str) -> Option<Vec<MemberLine>> {
        let bytes = match input::read(file, Limit::CONFIGURATION) {
            Ok(bytes) => bytes,
            Err(e) => {
                self.problem("dynamicConfigFile", format!("Error processing {file}: {e}"));
                return None;
            }
        };
        let entries = match properties::parse(file, &bytes) {
            Ok(properties) => properties.entries,
            Err(problems) => {
                self.problems.extend(problems);
                return None;
            }
        };
        let mut lines: Vec<MemberLine> = Vec::new();
        for entry in entries {
            let origin = Origin::Line(file.to_owned(), entry.line);
            if !members::is_member_key(&entry.key) {
                let what =
                    format!("Unrecognised parameter: {}; expected server.N, group.G, weight.N or version", entry.key);
                self.problems.push(Problem::new(what).from(origin));
                continue;
            }
            lines.push(MemberLine { key: entry.key, value: entry.value, origin });
        }
        // A version in the file name (`zoo.cfg.dynamic.100000000`) overrides a version in the file.
        if let Some((_, version)) = file.rsplit_once(".dynamic.").filter(|(_, v)| members::hexadecimal(v).is_ok()) {
            lines.push(MemberLine {
                key: "version".into(),
                value: version.into(),
                origin: Origin::File(file.to_owned()),
            });
        }
        // The last line with a key wins.
        let mut seen = BTreeSet::new();
        lines.reverse();
        lines.retain(|line| seen.insert(line.key.clone()));
        lines.reverse();
        Some(lines)
    }

    /// Reads this server's id from `myid` in the data directory.
    fn my_id(&mut self, data_dir: &Path) -> MyId {
        let path = data_dir.join("myid");
        if is_absent(&path) || std::fs::metadata(&path).is_ok_and(|meta| !meta.is_file()) {
            return MyId::Missing;
        }
        let mut reject = |what: String| {
            self.problems.push(Problem::new(what).from(Origin::File(path.display().to_string())));
            MyId::Unusable
        };
        let bytes = match input::read(&path, Limit::VALUE) {
            Ok(bytes) => bytes,
            Err(e) => return reject(format!("cannot be read: {e}")),
        };
        let text = encoding::decode(&bytes).text;
        let line = properties::trim(text.lines().next().unwrap_or_default());
        match line.parse::<i64>() {
            Ok(sid) if sid >= 0 => MyId::Is(Sid(sid)),
            // ZooKeeper's own tests write -1, its value for "no id", for a standalone server.
            Ok(sid) => {
                let what = format!("server id {sid} is negative; expected the N of this server's server.N line");
                self.ensemble_problems.push(Problem::new(what).from(Origin::File(path.display().to_string())));
                MyId::Unusable
            }
            _ => {
                let shown: String = line.chars().take(40).flat_map(char::escape_default).collect();
                reject(format!("serverid {shown} is not a number; expected one line with the N of server.N"))
            }
        }
    }

    /// Whether the listed members form an ensemble. If not, the server runs standalone.
    fn distributed(&mut self, listed: &Ensemble) -> bool {
        let voters = listed.voters().count();
        let observers = listed.members.len() - voters;
        match voters {
            0 => self.problem("", "Observers w/o participants is an invalid configuration"),
            1 if self.settings.standalone_enabled => {
                if observers > 0 {
                    self.problem("", "Observers w/o quorum is an invalid configuration");
                }
                self.warnings.push(
                    "only one server specified: running standalone and ignoring the server line (set \
                     standaloneEnabled=false to run an ensemble of one)"
                        .to_owned(),
                );
                return false;
            }
            2 => self.warnings.push("No server failure will be tolerated. You need at least 3 servers.".to_owned()),
            n if n % 2 == 0 => {
                self.warnings.push("Non-optimal configuration, consider an odd number of servers.".to_owned());
            }
            _ => {}
        }
        let mut elections: Vec<&str> = listed.members.iter().flat_map(Member::election_addresses).collect();
        elections.sort_unstable();
        for pair in elections.windows(2).filter(|p| p[0] == p[1]) {
            self.warnings
                .push(format!("two servers have the same election address {}; give each server its own", pair[0]));
        }
        true
    }

    fn check_ensemble_member(&mut self, my_id: MyId, me: Option<&Member>) {
        if self.settings.init_limit.is_none() {
            self.missing("initLimit", "", "initLimit is not set; expected a number of ticks, as in initLimit=10");
        }
        if self.settings.sync_limit.is_none() {
            self.missing("syncLimit", "", "syncLimit is not set; expected a number of ticks, as in syncLimit=5");
        }
        let sid = match my_id {
            MyId::Is(sid) => sid,
            MyId::Unusable => return,
            MyId::Missing => {
                self.problem(
                    "",
                    "myid file is missing; expected it in dataDir, with the N of this server's server.N line",
                );
                return;
            }
        };
        let Some(me) = me else {
            let what =
                format!("My id {sid} not in the peer list; expected a line server.{sid}, or another number in myid");
            self.problem("", what);
            self.problems.last_mut().expect("it was just added").is_not_a_member = true;
            return;
        };
        if self.settings.peer_type.is_some_and(|kind| kind != me.kind) {
            self.warn("peerType", "doesn't match the servers list. Defaulting to servers list.");
        }
        if self.settings.peer.features.extended_types && sid.0 > 254 {
            self.problem(
                "extendedTypesEnabled",
                format!("server id {sid} is too large; expected at most 254 when this key is true"),
            );
        } else if self.settings.peer.features.emulate_353 && sid.0 > 127 {
            self.problem(
                "emulate353TTLNodes",
                format!("server id {sid} is too large; expected at most 127 when this key is true"),
            );
        } else if sid.0 > 255 {
            self.warnings.push(format!(
                "server id {sid} is above 255: session ids contain only its low byte and may collide with \
                     another server's"
            ));
        }
    }

    /// Returns the client listen address: the client part of this server's `server.N` line, or else `clientPort`.
    fn client(&mut self, me: Option<&Member>) -> Option<ListenAddress> {
        let port = self.settings.client_port;
        let host = self.settings.client_address.take();
        if port == 0 && host.is_some() {
            self.missing("clientPort", "clientPortAddress", "clientPortAddress is set but clientPort is not set");
        }
        let fixed = (port != 0).then(|| ListenAddress { host: host.filter(|h| !is_any(h)), port });
        let Some(text) = me.and_then(|m| m.client.as_deref()) else { return fixed };
        let listed = ListenAddress::of(text);
        if let Some(fixed) = fixed
            && (fixed.port != listed.port || !same_host(fixed.host.as_deref(), listed.host.as_deref()))
        {
            let what = format!(
                "client address for this server (id = {}) in static config file is {fixed} is different from client \
                 address found in dynamic file: {listed}",
                me.map_or(0, |m| m.sid.0)
            );
            self.problem("clientPort", what);
        }
        Some(listed)
    }

    /// Takes the secure client port from this server's line, if it has one. As with `clientPort`, a member's
    /// `secureClientPort` must agree with the line, and that of a standalone server overrides it.
    fn secure_client(&mut self, own_line: Option<&Member>, distributed: bool) {
        let Some(listed) = own_line.and_then(|m| m.secure_client.as_deref()).map(ListenAddress::of) else { return };
        let s = &mut self.settings;
        if s.secure_client_port != 0 {
            let host = s.secure_client_address.clone().filter(|host| !is_any(host));
            let fixed = ListenAddress { host, port: s.secure_client_port };
            if fixed.port != listed.port || !same_host(fixed.host.as_deref(), listed.host.as_deref()) {
                let what = format!("secure client address {fixed} is different from {listed} in this server's line");
                if distributed {
                    self.problem("secureClientPort", format!("{what}; remove one of them"));
                } else {
                    self.warn("secureClientPort", format!("{what}, which has no effect"));
                }
                return;
            }
        }
        s.secure_client_address = listed.host;
        s.secure_client_port = listed.port;
        // The keys were read before the line was known, when an invalid TLS setting seemed harmless.
        let ignored = format!("; ignored because {}", inactive::CLIENT_TLS_OFF);
        let invalid = self.warnings.extract_if(.., |warning| warning.ends_with(&ignored));
        self.problems.extend(invalid.map(|warning| Problem::new(warning.trim_end_matches(&ignored))));
    }

    /// Two listeners cannot share a port, and the error of the second `bind` would blame another process.
    fn distinct_client_ports(&mut self, plain: &ListenAddress, secure: &ListenAddress) {
        let (a, b) = (plain.host.as_deref(), secure.host.as_deref());
        if plain.port == secure.port && (same_host(a, b) || same_host(b, a)) {
            let what = format!(
                "port {} is also the plaintext client port (clientPort, or the part of this server's line after \
                 `;`). Remove the plaintext port to serve only TLS, or set client.portUnification=true instead of \
                 secureClientPort to serve both on one port",
                plain.port
            );
            self.problem("secureClientPort", what);
        }
    }

    /// Returns the client listen address of a standalone server. ZooKeeper uses only the client part of its `server.N`
    /// line.
    fn standalone_client(&mut self, only: Option<&Member>) -> Option<ListenAddress> {
        if self.settings.client_port == 0 {
            return self.client(only);
        }
        let fixed = self.client(None)?;
        let listed = only.and_then(|m| m.client.as_deref()).map(ListenAddress::of);
        if let Some(listed) = listed.filter(|listed| listed.port != fixed.port) {
            self.warn(
                "clientPort",
                format!("the server listens for clients on {fixed}; {listed} in the server line has no effect"),
            );
        }
        Some(fixed)
    }

    fn peer_listen_address(&self, address: &str) -> ListenAddress {
        let mut listen = ListenAddress::of(address);
        if self.settings.listen_on_all_ips {
            listen.host = None;
        }
        listen
    }

    /// Resolves and checks the limits that depend on other keys.
    fn limits(&mut self) {
        let s = &mut self.settings;
        let timing = &mut s.peer.timing;
        timing.init_limit = s.init_limit.filter(|ticks| *ticks > 0).unwrap_or(timing.init_limit);
        timing.sync_limit = s.sync_limit.filter(|ticks| *ticks > 0).unwrap_or(timing.sync_limit);
        timing.min_session_ms = s.min_session.unwrap_or(2 * timing.tick_ms);
        timing.max_session_ms = s.max_session.unwrap_or(20 * timing.tick_ms);
        s.peer.limits.requests.drop_late = s.drop_stale && s.latency_check;
        let (min, max) = (timing.min_session_ms, timing.max_session_ms);
        let notifications = (timing.min_notification_ms, timing.max_notification_ms);
        let max_frame = i64::try_from(s.peer.limits.frame_max).unwrap_or(i64::MAX);
        let extra = s.frame_extra.unwrap_or(max_frame);
        s.peer.limits.frame_extra = usize::try_from(extra.max(MIN_EXTRA_BYTES)).unwrap_or(0);
        if s.weigh_connects {
            let connects = &mut s.peer.limits.connects;
            (connects.global_weight, connects.local_weight, connects.renew_weight) = s.connect_weights;
        }
        let retained = s.retain_count;
        s.peer.storage.retain_count = usize::try_from(retained.max(MIN_RETAINED_SNAPSHOTS)).unwrap_or(3);
        for (key, limit) in [("initLimit", s.init_limit), ("syncLimit", s.sync_limit)] {
            if let Some(ticks @ ..=0) = limit {
                self.for_ensemble(|input| {
                    input.problem(key, format!("{ticks} is not valid: expected at least 1 tick"))
                });
            }
        }
        if min > max {
            let what = format!("minSessionTimeout must not be larger than maxSessionTimeout ({min} ms, {max} ms)");
            self.problem("minSessionTimeout", what);
        }
        if self.settings.peer.features.emulate_353 && !self.settings.peer.features.extended_types {
            self.warn("emulate353TTLNodes", "no effect without extendedTypesEnabled=true");
        }
        if self.settings.peer.limits.requests.max_requests == 0 {
            for key in ["throttled_op_wait_time", "request_stale_latency_check"] {
                if self.origins.contains_key(key) {
                    self.warn(key, "no effect without request_throttle_max_requests");
                }
            }
        }
        if notifications.0 > notifications.1 {
            let max = notifications.1;
            self.settings.peer.timing.min_notification_ms = max;
            let what = format!("fastleader.minNotificationInterval is lowered to the maximum interval, {max} ms");
            self.warn("fastleader.minNotificationInterval", what);
        }
        if extra < MIN_EXTRA_BYTES {
            self.warn("jute.maxbuffer.extrasize", format!("raised to {MIN_EXTRA_BYTES}"));
        }
        if retained < MIN_RETAINED_SNAPSHOTS {
            self.warn("autopurge.snapRetainCount", format!("{retained} is raised to {MIN_RETAINED_SNAPSHOTS}"));
        }
    }

    /// Warns at every start about settings that disable a safety guarantee.
    fn warn_about_unsafe_settings(&mut self) {
        if !self.settings.peer.storage.force_sync {
            self.warn("forceSync", "UNSAFE: the log is not fsynced; a power failure loses acknowledged writes");
        }
        if self.settings.peer.features.auth.skip_acl {
            self.warn("skipACL", "UNSAFE: ACL checks are disabled; every client can do everything");
        }
    }
}

/// Whether `clientPortAddress` (`fixed`) matches the host in the server line. An unset `fixed` matches every host.
fn same_host(fixed: Option<&str>, listed: Option<&str>) -> bool {
    let Some(fixed) = fixed else { return true };
    let Some(listed) = listed else { return false };
    if fixed == listed {
        return true;
    }
    let resolve =
        |host: &str| (without_zone(host), 0).to_socket_addrs().map(Iterator::collect::<Vec<_>>).unwrap_or_default();
    let listed = resolve(listed);
    resolve(fixed).iter().any(|a| listed.contains(a))
}
