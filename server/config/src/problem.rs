//! Configuration errors, each with its file, line, key and explanation.

use std::fmt;

use quorate_support::exit::Exit;

/// Where a setting comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Origin {
    /// A file name and a 1-based line number.
    Line(String, usize),
    /// An environment variable.
    Variable(&'static str),
    /// The name of a command-line argument.
    Argument(&'static str),
    /// A file as a whole.
    File(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(file, line) => write!(f, "{file}:{line}"),
            Self::Variable(name) => write!(f, "environment variable {name}"),
            Self::Argument(name) => write!(f, "argument {name}"),
            Self::File(file) => f.write_str(file),
        }
    }
}

/// Returns a hint to append to the error for `value` if it has a trailing comment or quotes, which `.properties` syntax
/// does not support. Otherwise returns `""`.
#[must_use]
pub(crate) fn syntax_hint(value: &str) -> &'static str {
    if value.contains(" #") {
        "; a trailing comment is read as part of the value, so move it to its own line"
    } else if value.starts_with(['"', '\'']) {
        "; quotes are read as part of the value, so remove them"
    } else {
        ""
    }
}

/// A single configuration error, with its location and key if they are known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    origin: Option<Origin>,
    key: Option<String>,
    message: String,
    /// Whether the problem is a `myid` without a `server.N` line.
    pub(super) is_not_a_member: bool,
}

impl Problem {
    /// Creates a problem with no location or key.
    pub fn new(message: impl Into<String>) -> Self {
        Self { origin: None, key: None, message: message.into(), is_not_a_member: false }
    }
    /// Sets the file and line of the problem.
    #[must_use]
    pub fn at(self, file: &str, line: usize) -> Self {
        self.from(Origin::Line(file.to_owned(), line))
    }
    /// Sets the origin of the problem.
    #[must_use]
    pub fn from(mut self, origin: Origin) -> Self {
        self.origin = Some(origin);
        self
    }
    /// Replaces the text and keeps the location.
    pub(super) fn reworded(self, message: &str) -> Self {
        Self { message: message.to_owned(), ..self }
    }
    /// Returns whether the problem is about exactly this key.
    pub(super) fn has_key(&self, key: &str) -> bool {
        self.key.as_ref().is_some_and(|written| written.trim_start_matches("zookeeper.") == key)
    }
    /// Returns whether the problem is about a key of this family, such as `ssl.quorum.`.
    pub(super) fn is_about(&self, family: &str) -> bool {
        self.key.as_ref().is_some_and(|key| key.trim_start_matches("zookeeper.").starts_with(family))
    }
    /// Sets the key that the problem is about.
    #[must_use]
    pub fn key(mut self, key: &str) -> Self {
        self.key = Some(key.to_owned());
        self
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.origin {
            write!(f, "{origin}: ")?;
        }
        if let Some(key) = &self.key {
            write!(f, "{key}: ")?;
        }
        f.write_str(&self.message)
    }
}

/// The configuration errors that prevent a server from starting, and the exit code.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigError {
    /// All problems found. There is at least one.
    pub problems: Vec<Problem>,
    /// The exit code of the process.
    pub exit: Exit,
}

impl ConfigError {
    /// Creates an error with the exit code for an invalid configuration.
    #[must_use]
    pub fn invalid(problems: Vec<Problem>) -> Self {
        Self { problems, exit: Exit::Invalid }
    }

    /// Returns whether the configuration lacks a `server.N` line for the id in `myid`.
    #[must_use]
    pub fn is_not_a_member(&self) -> bool {
        self.problems.iter().any(|problem| problem.is_not_a_member)
    }
}

impl From<Problem> for ConfigError {
    fn from(problem: Problem) -> Self {
        Self::invalid(vec![problem])
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, problem) in self.problems.iter().enumerate() {
            if i > 0 {
                f.write_str("\n")?;
            }
            problem.fmt(f)?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigError {}
