//! Reads `zoo.cfg` and related files the way ZooKeeper does (docs/operating.md#configuration), and the TLS and SASL
//! options of client commands.
//!
//! One table of keys ([`table`]) drives the parser, the warnings, the four-letter word `conf` and the reference page.
//!
//! The daemon and the command-line tools share this package, so it must not depend on them or on the simulator.

pub mod admin_address;
pub mod administrators;
pub mod args;
mod build;
pub mod client;
pub mod client_tls;
pub mod console;
pub mod data_dir;
pub mod dynamic;
mod fast_detection;
pub mod flags;
#[cfg(feature = "kerberos")]
pub mod gssapi;
pub mod http;
mod inactive;
pub mod jaas;
pub mod join;
pub mod kerberos;
pub mod key;
mod krb5;
pub mod launch;
pub mod logins;
pub mod members;
mod membership;
mod own_certificate;
pub mod paths;
pub mod place;
pub mod principals;
pub mod problem;
pub mod properties;
pub mod reference;
mod removed;
mod schemes;
pub mod settings;
pub mod stored;
pub mod system_properties;
pub mod table;
pub mod tls;
mod unknown;
pub mod users;

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_core::config::PeerConfig;
use quorate_core::ids::Millis;
pub use quorate_net::Bind as ListenAddress;

/// The default maximum size of a recording, in MiB.
pub const DEFAULT_RECORD_MIB: i64 = 64;
use quorate_support::encoding::Encoding;
use quorate_support::input::{self, Limit};

use self::key::{Key, Property};
use self::launch::unapplied::{Unapplied, Values};
use self::launch::{Applied, Launch};
use self::members::MemberLine;
use self::problem::{ConfigError, Origin, Problem};
use self::settings::Settings;
use self::settings::memory::MemorySettings;
use self::system_properties::SystemProperties;
use self::unknown::UnknownSettings;

/// The complete, validated configuration of one server.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// The configuration of the state machine.
    pub peer: PeerConfig,
    /// The SASL credentials that this server accepts and presents.
    pub logins: logins::Logins,
    /// The listen address of the plaintext client port, if there is one.
    pub client: Option<ListenAddress>,
    /// The listen address of the quorum port, or `None` for a standalone server.
    pub quorum: Option<ListenAddress>,
    /// The listen address of the election port, or `None` for a standalone server.
    pub election: Option<ListenAddress>,
    /// The TLS configuration of all ports.
    pub tls: tls::Tls,
    /// The listen backlog of the client port. `None` uses the network layer's default.
    pub backlog: Option<u32>,
    /// The number of attempts to bind the election port. `None` means no limit.
    pub election_bind_tries: Option<u32>,
    /// Whether election connections use TCP keep-alive.
    pub quorum_keep_alive: bool,
    /// Whether client connections use TCP keep-alive.
    pub client_keep_alive: bool,
    /// The duration in ms above which an fsync of the transaction log is logged.
    pub fsync_warning_ms: Millis,
    /// Whether `srvr` prints the build date in the older format.
    pub legacy_date: bool,
    /// The `dataDir` directory. Its subdirectory `version-2` holds the snapshots.
    pub data_dir: PathBuf,
    /// The `dataLogDir` directory. Its subdirectory `version-2` holds the transaction logs.
    pub data_log_dir: PathBuf,
    /// Whether missing data directories are created.
    pub datadir_autocreate: bool,
    /// The file in which all inputs of the state machine are recorded, if any.
    pub record: Option<PathBuf>,
    /// The maximum size of the recording, in MiB.
    pub record_mib: u64,
    /// The configuration of the admin server and the metrics ports.
    pub http: http::Http,
    /// Whether the quorum and election ports listen on all addresses.
    pub any_address: bool,
    /// The dynamic configuration file says that this server was removed. It runs only if the ensemble has added it
    /// again.
    pub was_removed: bool,
    /// The name of the StatefulSet whose replicas are the desired size, if there is one.
    pub stateful_set: Option<String>,
    /// The values of `quorate.memory.*`, from which the budget follows when the memory limit changes.
    pub memory: MemorySettings,
    /// The path of the configuration file, if there is one.
    pub file: Option<PathBuf>,
    /// The text of the configuration file with secrets redacted, or `None` if there is no file.
    pub text: Option<String>,
    /// The settings that are system properties in ZooKeeper, by property name, with secrets redacted.
    pub properties: BTreeMap<String, String>,
    /// Warnings to log once logging is initialised.
    pub warnings: Vec<String>,
}

/// The environment variables that carry configuration.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    /// The value of `SERVER_JVMFLAGS`.
    pub server_jvmflags: String,
    /// The value of `JVMFLAGS`, which takes precedence over `SERVER_JVMFLAGS`.
    pub jvmflags: String,
    /// Whether `ZOO_DATADIR_AUTOCREATE_DISABLE` is set.
    pub datadir_autocreate_disable: bool,
}

impl Environment {
    /// Reads the variables from the environment of this process.
    #[must_use]
    pub fn of_process() -> Self {
        let text = |name| std::env::var_os(name).map(|v| v.to_string_lossy().into_owned()).unwrap_or_default();
        Self {
            server_jvmflags: text("SERVER_JVMFLAGS"),
            jvmflags: text("JVMFLAGS"),
            datadir_autocreate_disable: !text("ZOO_DATADIR_AUTOCREATE_DISABLE").is_empty(),
        }
    }
}

/// Loads a server's configuration from a file, the files that it refers to (such as the dynamic file and `myid`), and
/// the environment.
pub fn load(file: &Path, environment: &Environment) -> Result<ServerConfig, ConfigError> {
    read_file(file, &Launch::of_tool(environment), &[])
}

/// A key, the command-line option that overrides it, and that option's value.
pub type Override = (&'static str, &'static str, String);

fn read_file(file: &Path, launch: &Launch, overrides: &[Override]) -> Result<ServerConfig, ConfigError> {
    let name = file.display().to_string();
    let bytes = input::read(file, Limit::CONFIGURATION).map_err(|e| {
        Problem::new(format!("cannot be read: {e}; see `quorate serve --help` for a minimal configuration file"))
            .from(Origin::File(name.clone()))
    })?;
    let mut reader = ConfigReader::new(launch, Some(file));
    let properties = properties::parse(&name, &bytes).map_err(ConfigError::invalid)?;
    if properties.encoding == Encoding::Utf16 {
        reader.warn(&Origin::File(name.clone()), "is UTF-16 text, which ZooKeeper cannot read; save it as UTF-8");
    } else if properties.byte_order_mark {
        reader.warn(
            &Origin::Line(name.clone(), 1),
            "starts with a byte order mark, which stops ZooKeeper from reading the first line; save the file \
             without it",
        );
    }
    reader.lacks_final_newline = properties.breaks_off;
    // A key in ZooKeeper's exact spelling overrides one that differs in case, regardless of their order in the file.
    let (exact, others): (Vec<_>, Vec<_>) =
        properties.entries.into_iter().partition(|e| canonical_spelling(&e.key).is_none());
    for entry in others.into_iter().chain(exact) {
        reader.file_entry(&name, entry);
    }
    let mut config = reader.finish(Some(file), overrides)?;
    config.text = Some(http::without_secrets(&quorate_support::encoding::decode(&bytes).text));
    Ok(config)
}

/// Returns the value of `java.security.krb5.conf` for a server with this configuration file, without loading anything
/// else.
#[must_use]
pub fn krb5_conf(file: Option<&Path>) -> Option<String> {
    let mut reader = ConfigReader::new(&Launch::of_process(), file);
    // A pipe can be read only once. `load` reports what is wrong with the file.
    let file = file.filter(|file| file.is_file());
    let bytes = file.and_then(|file| input::read(file, Limit::CONFIGURATION).ok()).unwrap_or_default();
    for entry in properties::parse("", &bytes).unwrap_or_default().entries {
        reader.file_entry("", entry);
    }
    reader.assigned.into_values().find(|a| a.key.name == krb5::KEY && !a.value.is_empty()).map(|a| a.value)
}

/// Builds a configuration from ZooKeeper's other form of arguments: `<clientPort> <dataDir> [tickTime] [maxClientCnxns]`.
pub fn from_arguments(arguments: &[String], environment: &Environment) -> Result<ServerConfig, ConfigError> {
    read_arguments(arguments, &Launch::of_tool(environment), &[])
}

fn read_arguments(arguments: &[String], launch: &Launch, overrides: &[Override]) -> Result<ServerConfig, ConfigError> {
    const NAMES: [&str; 4] = ["clientPort", "dataDir", "tickTime", "maxClientCnxns"];
    if !(2..=NAMES.len()).contains(&arguments.len()) {
        return Err(Problem::new(
            "expected a configuration file, or <clientPort> <dataDir> [tickTime] [maxClientCnxns]".to_owned(),
        )
        .into());
    }
    let mut reader = ConfigReader::new(launch, None);
    // As in ZooKeeper, this form has no connection limit unless one is given.
    reader.assign("maxClientCnxns", "0", Origin::Argument("maxClientCnxns"));
    for (name, value) in NAMES.iter().zip(arguments) {
        reader.assign(name, value, Origin::Argument(name));
    }
    reader.finish(None, overrides)
}

/// Returns ZooKeeper's spelling of a key that was written in the wrong case.
///
/// Only file keys are corrected. A misspelt system property has had no effect in ZooKeeper, and activating it could
/// weaken a guarantee.
fn canonical_spelling(written: &str) -> Option<String> {
    if members::is_member_key(written) || table::find(written).is_some() {
        return None;
    }
    let lower = written.to_ascii_lowercase();
    if members::is_member_key(&lower) {
        return Some(lower);
    }
    table::candidates(written)
        .find(|key| key.property == Property::File && key.name.eq_ignore_ascii_case(written))
        .map(|key| key.name.to_owned())
}

/// A value that has been read for a key but not yet applied.
struct Assignment {
    key: &'static Key,
    written: String,
    value: String,
    origin: Origin,
}

/// The last value of each key, in the order in which those values were set.
struct Latest<K, V> {
    values: BTreeMap<K, (usize, V)>,
    insertions: usize,
}

impl<K, V> Default for Latest<K, V> {
    fn default() -> Self {
        Self { values: BTreeMap::new(), insertions: 0 }
    }
}

impl<K: Ord, V> Latest<K, V> {
    /// Sets the value of a key, and returns its previous value.
    fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.insertions += 1;
        self.values.insert(key, (self.insertions, value)).map(|(_, earlier)| earlier)
    }

    fn into_values(self) -> impl Iterator<Item = V> {
        self.values.into_values().collect::<BTreeMap<usize, V>>().into_values()
    }
}

/// Collects assignments from all sources. The last assignment to a key wins.
struct ConfigReader {
    /// Indexed by the name in the table and, if that is a pattern, by the name as written.
    assigned: Latest<(&'static str, String), Assignment>,
    members: Latest<String, MemberLine>,
    warnings: Vec<String>,
    problems: Vec<Problem>,
    /// The values as ZooKeeper would decode them, for the keys where that differs.
    in_java: BTreeMap<&'static str, String>,
    lacks_final_newline: bool,
    system_properties: SystemProperties,
    unknown: UnknownSettings,
    unapplied: Vec<Unapplied>,
    /// Whether a server is about to start, so that a lost security setting is an error.
    starts_server: bool,
}

impl ConfigReader {
    /// Creates a reader with the settings from the environment, and from the shell files beside `file`.
    fn new(launch: &Launch, file: Option<&Path>) -> Self {
        let found = launch.flags(file);
        let mut reader = Self {
            assigned: Latest::default(),
            members: Latest::default(),
            warnings: found.warnings,
            problems: Vec::new(),
            in_java: BTreeMap::new(),
            lacks_final_newline: false,
            system_properties: SystemProperties::default(),
            unknown: UnknownSettings::default(),
            unapplied: found.unapplied,
            starts_server: launch.starts_server(),
        };
        if let Some(origin) = launch.disables_autocreate() {
            reader.assign("datadir.autocreate", "false", origin);
        }
        found.applied.iter().for_each(|applied| reader.flags(applied));
        reader
    }

    fn warn(&mut self, origin: &Origin, what: impl fmt::Display) {
        self.warnings.push(format!("{origin}: {what}"));
    }

    fn flags(&mut self, applied: &Applied) {
        let (flags, origin) = (flags::parse(&applied.text), &applied.origin);
        let (mut ignored, mut used) = (flags.ignored, String::new());
        for (name, value) in flags.properties {
            self.system_properties.set(&name, &value);
            if table::is_property_name(&name) {
                self.assign(&name, &value, origin.clone());
                used = used + " -D" + &name;
            } else {
                ignored.push(format!("-D{name}"));
            }
        }
        if !used.is_empty() && !applied.is_of_zookeeper() {
            let variable = applied.variable;
            let what = "if they are for this server, move them to the configuration file";
            self.warn(origin, format!("applied from {variable}, which other programs use too:{used}; {what}"));
        }
        self.unknown.flags.push((origin.clone(), ignored));
    }

    fn file_entry(&mut self, file: &str, mut entry: properties::Entry) {
        let origin = Origin::Line(file.to_owned(), entry.line);
        if entry.key.starts_with('\0') {
            self.warn(
                &origin,
                "the line starts with NUL bytes, a sign of an interrupted write; check whether lines are missing",
            );
            return;
        }
        // ZooKeeper ignores such a line, while its author sees a setting. Either reading could lose data or protection.
        let visible = entry.key.trim();
        if visible != entry.key
            && (table::find(visible).is_some()
                || members::is_member_key(visible)
                || canonical_spelling(visible).is_some())
            && let Some(space) = properties::wide_space(&entry.key)
        {
            let what = format!("the key has {space}; remove that character to apply the line, or else the whole line");
            self.problems.push(Problem::new(what).from(origin).key(visible));
            return;
        }
        if let Some(key) = canonical_spelling(&entry.key) {
            self.warn(
                &origin,
                format!("{}: read as {key}; correct the case, because ZooKeeper accepts only that spelling", entry.key),
            );
            entry.key = key;
        }
        if let Some(key) = table::find(&entry.key) {
            self.in_java.remove(key.name);
            self.in_java.extend(entry.in_java.map(|value| (key.name, value)));
        }
        if members::is_member_key(&entry.key) {
            self.member(MemberLine { key: entry.key, value: entry.value, origin });
        } else {
            self.assign(&entry.key, &entry.value, origin);
        }
    }

    fn member(&mut self, line: MemberLine) {
        let origin = line.origin.clone();
        if let Some(earlier) = self.members.insert(line.key.clone(), line) {
            self.warn(&origin, format!("{}: set again; {} has no effect", earlier.key, earlier.origin));
        }
    }

    fn assign(&mut self, written: &str, value: &str, origin: Origin) {
        let property = written.strip_prefix("zookeeper.").unwrap_or(written);
        self.system_properties.set(&format!("zookeeper.{property}"), value);
        let Some(key) = table::find(written) else {
            self.unknown.add_key(written, origin);
            return;
        };
        let instance = if key.name.ends_with('*') { written.trim_start_matches("zookeeper.") } else { "" };
        let new = Assignment { key, written: written.to_owned(), value: value.to_owned(), origin: origin.clone() };
        if let Some(earlier) = self.assigned.insert((key.name, instance.to_owned()), new)
            && earlier.value != value
        {
            self.warn(&origin, format!("{written}: set again; {} has no effect", earlier.origin));
        }
    }

    fn finish(mut self, file: Option<&Path>, overrides: &[Override]) -> Result<ServerConfig, ConfigError> {
        overrides.iter().for_each(|(key, option, value)| self.assign(key, value, Origin::Argument(option)));
        let mut settings = Settings::default();
        let mut invalid = Vec::new();
        let (mut origins, mut properties) = (BTreeMap::new(), BTreeMap::new());
        let (mut values, file_name) = (Values::new(), file.map(|file| file.display().to_string()));
        for Assignment { key, written, value, origin } in std::mem::take(&mut self.assigned).into_values() {
            let is_in_file = matches!(&origin, Origin::Line(name, _) if Some(name) == file_name.as_ref());
            values.insert(key.name, (!is_in_file).then(|| value.clone()));
            match key.apply(&written, &value, &mut settings) {
                Ok(None) => {}
                Ok(Some(warning)) => self.warn(&origin, format!("{written}: {warning}")),
                Err(what) => {
                    let what = what + problem::syntax_hint(&value);
                    invalid.push((key.name, Problem::new(what).from(origin.clone()).key(&written)));
                }
            }
            origins.insert(key.name, origin);
            let name = match key.property {
                Property::File => continue,
                Property::Zookeeper => format!("zookeeper.{}", written.trim_start_matches("zookeeper.")),
                Property::Named(name) => name.to_owned(),
            };
            properties.insert(name, if http::is_secret(&written) { http::REDACTED.to_owned() } else { value });
        }
        let mut problems = std::mem::take(&mut self.problems);
        for (name, problem) in invalid {
            match inactive::reason(name, &settings) {
                Some(reason) => self.warnings.push(format!("{problem}; ignored because {reason}")),
                None => problems.push(problem),
            }
        }
        for unapplied in &self.unapplied {
            self.warnings.extend(unapplied.report(&settings, &values, self.starts_server.then_some(&mut problems)));
        }
        // A misspelt key may explain an error about a missing key, so the suggestions are reported with the errors.
        let suggestions = self.unknown.suggestions();
        let input = build::ConfigBuilder {
            settings,
            members: self.members.into_values().collect(),
            warnings: self.warnings,
            problems,
            origins,
            properties,
            file,
            in_java: self.in_java,
            lacks_final_newline: self.lacks_final_newline,
            system_properties: self.system_properties,
            unknown: self.unknown,
            ensemble_problems: Vec::new(),
            starts_server: self.starts_server,
        };
        let mut config = input.build().map_err(|mut e| {
            e.problems.extend(suggestions.into_iter().map(Problem::new));
            e
        })?;
        config.memory.apply(&mut config);
        Ok(config)
    }
}

/// Whether nothing is at this path. After any other error, such as EIO or EACCES, something may be there.
fn is_absent(path: &Path) -> bool {
    std::fs::metadata(path).is_err_and(|e| matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory))
}

/// Whether both paths lead to one existing file or directory.
fn is_same_file(a: &Path, b: &Path) -> bool {
    a.canonicalize().is_ok_and(|a| b.canonicalize().is_ok_and(|b| a == b))
}
