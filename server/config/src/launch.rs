//! Finds the JVM flags with which ZooKeeper would have been started (docs/migrating.md#jvm-flags).
//!
//! Flags in the environment, and in the shell files beside the configuration file, apply. No shell is started, so a
//! flag that depends on one is reported instead, and so is a flag in the files of ZooKeeper's service.

mod services;
mod shell;
pub(crate) mod unapplied;
mod units;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use self::unapplied::{Reason, Unapplied};
use self::variables::{Variables, Word};
use crate::problem::{ConfigError, Origin};
use crate::{Environment, Override, ServerConfig, is_same_file};

/// The shell files beside the configuration file, in the order in which they are read. The first one is Debian's.
const FILES: [&str; 3] = ["environment", "zookeeper-env.sh", "java.env"];
/// The variables that hold flags, in order of increasing precedence.
const FLAG_VARIABLES: [&str; 13] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "JAVA_OPTS",
    "ZOOKEEPER_SERVER_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
    "_JAVA_OPTIONS",
];
/// The variable in which `zkEnv.sh` names the directory whose [`FILES`] it has run.
const SOURCED: &str = "QUORATE_SOURCED_DIR";
const NO_AUTOCREATE: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";

/// The surroundings in which a server is about to start.
#[derive(Clone)]
pub struct Launch {
    variables: BTreeMap<String, String>,
    /// The root of the file system with ZooKeeper's service, or `None` for a tool that only reads the configuration.
    root: Option<PathBuf>,
}

impl Launch {
    /// Describes a start with these environment variables, on a machine whose `etc` is in `root`.
    pub fn new(variables: impl IntoIterator<Item = (String, String)>, root: &Path) -> Self {
        Self { variables: variables.into_iter().collect(), root: Some(root.to_owned()) }
    }

    /// Describes a start in this process.
    #[must_use]
    pub fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        Self::new(std::env::vars_os().map(|(name, value)| (text(name), text(value))), Path::new("/"))
    }

    /// Like [`crate::load`], with keys that the command line sets. Fails if the server would lack a protection that ZooKeeper has here.
    pub fn load(&self, file: &Path, overrides: &[Override]) -> Result<ServerConfig, ConfigError> {
        crate::read_file(file, self, overrides)
    }

    /// Like [`Launch::load`], for ZooKeeper's legacy arguments.
    pub fn load_arguments(&self, arguments: &[String], overrides: &[Override]) -> Result<ServerConfig, ConfigError> {
        crate::read_arguments(arguments, self, overrides)
    }

    pub(crate) fn of_tool(environment: &Environment) -> Self {
        let variables = [
            ("SERVER_JVMFLAGS", environment.server_jvmflags.as_str()),
            ("JVMFLAGS", &environment.jvmflags),
            (NO_AUTOCREATE, if environment.datadir_autocreate_disable { "1" } else { "" }),
        ];
        Self { variables: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into(), root: None }
    }

    pub(crate) fn starts_server(&self) -> bool {
        self.root.is_some()
    }

    /// Returns the variable that disables the creation of data directories, if it is set.
    pub(crate) fn disables_autocreate(&self) -> Option<Origin> {
        self.variables.get(NO_AUTOCREATE).filter(|value| !value.is_empty()).map(|_| Origin::Variable(NO_AUTOCREATE))
    }

    /// Collects the flags for a server with this configuration file.
    pub(crate) fn flags(&self, file: Option<&Path>) -> Found {
        let mut variables = Variables::new(&self.variables);
        let directory = file.and_then(Path::parent).filter(|directory| {
            let sourced = self.variables.get(SOURCED);
            !sourced.is_some_and(|sourced| is_same_file(Path::new(sourced), &directory.join(".")))
        });
        if let Some(directory) = directory {
            variables.read_directory(directory);
        }
        let (words, mut found) = variables.finish();
        // A variable that is passed on through another one counts once, at the later place.
        let mut seen = BTreeSet::new();
        let words: Vec<Word> =
            words.into_iter().rev().filter(|word| seen.insert((word.origin.to_string(), word.text.clone()))).collect();
        let words: Vec<Word> = words.into_iter().rev().collect();
        let same = |a: &Word, b: &Word| (a.variable, &a.origin, a.is_certain) == (b.variable, &b.origin, b.is_certain);
        for group in words.chunk_by(same) {
            let Word { variable, origin, is_certain, .. } = &group[0];
            let text = group.iter().map(|word| word.text.as_str()).collect::<Vec<_>>().join(" ");
            if *is_certain {
                found.applied.push(Applied { variable, origin: Origin::clone(origin), text });
            } else {
                found.unapplied.push(Unapplied::of(Origin::clone(origin), Reason::NeedsShell, &text));
            }
        }
        let mut files = services::argument_files(words.iter().map(|word| word.text.as_str()));
        if let Some((root, file)) = self.root.as_deref().zip(file) {
            files.extend(services::files_of(root, file));
        }
        files.iter().for_each(|file| services::scan(file, &mut found));
        found
    }
}

/// The flags that were found for a server.
#[derive(Default)]
pub(crate) struct Found {
    /// In order of increasing precedence.
    pub(crate) applied: Vec<Applied>,
    pub(crate) unapplied: Vec<Unapplied>,
    pub(crate) warnings: Vec<String>,
}

impl Found {
    fn note_unreadable(&mut self, path: &Path, e: &dyn std::fmt::Display) {
        self.warnings.push(format!("{}: cannot be read, so any settings in it are ignored: {e}", path.display()));
    }
}

/// Flags from one variable or line.
pub(crate) struct Applied {
    pub(crate) variable: &'static str,
    pub(crate) origin: Origin,
    pub(crate) text: String,
}

impl Applied {
    /// Whether ZooKeeper's own scripts pass this variable on. The others may be meant for another program.
    pub(crate) fn is_of_zookeeper(&self) -> bool {
        self.variable.ends_with("JVMFLAGS")
    }
}
