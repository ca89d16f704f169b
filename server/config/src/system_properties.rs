//! The system properties that a JVM would have, for `${name}` in JAAS files.

use std::collections::{BTreeMap, BTreeSet};

/// Prefixes of properties that a JVM or ZooKeeper's scripts define, and that may have no value here.
const DEFINED_BY_JAVA: [&str; 8] = ["java.", "jdk.", "sun.", "os.", "user.", "file.", "native.", "zookeeper.log."];
/// The maximum number of bytes that all `${name}` together may stand for.
const EXPANDED_MAX: usize = 16 << 20;

/// Properties by name. They can hold passwords, so `Debug` shows only the names.
#[derive(Clone, Default)]
pub struct SystemProperties {
    values: BTreeMap<String, String>,
    used: BTreeSet<String>,
    /// The number of bytes that have been put in place of `${name}` so far.
    expanded: usize,
}

impl std::fmt::Debug for SystemProperties {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.values.keys()).finish()
    }
}

/// Why a `${name}` cannot be replaced.
#[derive(Debug)]
pub(super) enum ExpandError {
    /// The property of this name has no value.
    Undefined(String),
    TooLong,
}

impl std::fmt::Display for ExpandError {
    /// Omits the name, because `${…}` may be an accidental part of a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Undefined(_) => f.write_str(
                "${…} names a system property that is not set; set it with -DNAME=VALUE in JVMFLAGS, or write the \
                 value itself",
            ),
            Self::TooLong => write!(
                f,
                "the values of all ${{…}} exceed the limit of {} MiB; check the properties that they name",
                EXPANDED_MAX >> 20
            ),
        }
    }
}

impl ExpandError {
    /// Whether Java would have had a value without a `-D` flag.
    pub(super) fn is_defined_by_java(&self) -> bool {
        matches!(self, Self::Undefined(name) if DEFINED_BY_JAVA.iter().any(|prefix| name.starts_with(prefix)))
    }
}

impl SystemProperties {
    /// Defines a property, as `-Dname=value` does.
    pub fn set(&mut self, name: &str, value: &str) {
        self.values.insert(name.to_owned(), value.to_owned());
    }

    /// Whether [`Self::expand`] has needed this property.
    pub(super) fn is_used(&self, name: &str) -> bool {
        self.used.contains(name)
    }

    /// Replaces each `${name}`. As in Java, `${{text}}` and a `${` without `}` stay as they are, and values are not
    /// expanded again.
    pub(super) fn expand(&mut self, text: &str) -> Result<String, ExpandError> {
        let (mut out, mut rest) = (String::new(), text);
        while let Some(start) = rest.find("${") {
            let inner = &rest[start + 2..];
            let close = if inner.starts_with('{') { "}}" } else { "}" };
            let Some((name, after)) = inner.split_once(close) else { break };
            if inner.starts_with('{') {
                out.push_str(&rest[..rest.len() - after.len()]);
            } else {
                let value = self.values.get(name).cloned().or_else(|| built_in(name));
                let value = value.ok_or_else(|| ExpandError::Undefined(name.to_owned()))?;
                self.expanded += value.len();
                if self.expanded > EXPANDED_MAX {
                    return Err(ExpandError::TooLong);
                }
                out.push_str(&rest[..start]);
                out.push_str(&value);
                self.used.insert(name.to_owned());
            }
            rest = after;
        }
        Ok(out + rest)
    }
}

/// Returns the value of a property that every JVM defines and that is meaningful without a JVM.
fn built_in(name: &str) -> Option<String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    match name {
        "/" | "file.separator" => Some("/".to_owned()),
        "path.separator" => Some(":".to_owned()),
        "line.separator" => Some("\n".to_owned()),
        "java.io.tmpdir" => Some("/tmp".to_owned()),
        "java.home" => variable("JAVA_HOME"),
        "user.dir" => std::env::current_dir().ok()?.to_str().map(str::to_owned),
        // Java takes these two from the user database, not from the environment.
        "user.name" => passwd_field(0).or_else(|| variable("USER")),
        "user.home" => passwd_field(5).or_else(|| variable("HOME")),
        _ => None,
    }
}

/// Returns a field of the current user's line in `/etc/passwd`.
fn passwd_field(index: usize) -> Option<String> {
    let uid = rustix::process::getuid().as_raw().to_string();
    let users = std::fs::read_to_string("/etc/passwd").ok()?;
    let line = users.lines().find(|line| line.split(':').nth(2) == Some(&uid))?;
    line.split(':').nth(index).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expands_as_java_does() {
        let mut properties = SystemProperties::default();
        properties.set("a", "${b}");
        for (text, want) in [
            ("x${a}y${/}${a}", "x${b}y/${b}"),
            ("${{a}}${a}", "${{a}}${b}"),
            ("${a}${a", "${b}${a"),
            ("${{a}", "${{a}"),
            ("$a $ {a}", "$a $ {a}"),
        ] {
            assert_eq!(properties.expand(text).unwrap(), want);
        }
        assert!(properties.is_used("a") && !properties.is_used("b"));
        assert!(!properties.expand("${b}").unwrap_err().is_defined_by_java());
        assert!(properties.expand("${java.version}").unwrap_err().is_defined_by_java());
    }
}
