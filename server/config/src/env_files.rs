//! Reads `SERVER_JVMFLAGS` and `JVMFLAGS` from the environment and from the shell files that ZooKeeper's scripts
//! source. Only plain assignments are understood; no shell is started.

use std::path::Path;
use std::rc::Rc;

use quorate_support::input::{self, Limit};

use crate::Environment;
use crate::problem::Origin;

/// The files that ZooKeeper's scripts source, in order.
const FILES: [&str; 2] = ["zookeeper-env.sh", "java.env"];
/// The variables, in the order in which ZooKeeper's scripts put them on the Java command line.
const NAMES: [&str; 2] = ["SERVER_JVMFLAGS", "JVMFLAGS"];
/// The maximum length of a variable in bytes, which is also Linux's limit. A few lines that each double a variable
/// would otherwise fill the memory.
const LENGTH_MAX: usize = 128 << 10;
/// The maximum number of fragments in a variable. Each assignment that extends the variable copies them.
const FRAGMENTS_MAX: usize = 1000;

/// A fragment of a variable's value, with its origin.
type Fragment = Rc<(Origin, String)>;

/// The values of `SERVER_JVMFLAGS` and `JVMFLAGS`.
pub(super) struct Variables([Vec<Fragment>; 2]);

impl Variables {
    pub(super) fn of(environment: &Environment) -> Self {
        let piece = |at: usize, text: &str| vec![Rc::new((Origin::Variable(NAMES[at]), text.to_owned()))];
        Self([piece(0, &environment.server_jvmflags), piece(1, &environment.jvmflags)])
    }

    /// Returns all fragments in order of increasing precedence.
    pub(super) fn flags(self) -> impl Iterator<Item = (Origin, String)> {
        self.0.into_iter().flatten().map(Rc::unwrap_or_clone)
    }

    pub(super) fn read_files(&mut self, directory: &Path, warnings: &mut Vec<String>) {
        for name in FILES {
            let path = directory.join(name);
            match input::read(&path, Limit::CONFIGURATION) {
                Ok(bytes) => {
                    self.read(&path.display().to_string(), &quorate_support::encoding::decode(&bytes).text, warnings);
                }
                Err(_) if crate::is_absent(&path) => {}
                Err(e) => {
                    warnings.push(format!("{}: cannot be read, so any settings in it are ignored: {e}", path.display()))
                }
            }
        }
    }

    fn read(&mut self, file: &str, text: &str, warnings: &mut Vec<String>) {
        // The nesting depth of shell blocks. An assignment inside a block may be conditional.
        let mut depth = 0_u32;
        for (at, line) in text.lines().enumerate() {
            let line = line.trim();
            let first = line.split([' ', ';']).next().unwrap_or_default();
            match first {
                "if" | "case" | "for" | "while" | "until" | "{" => depth += 1,
                "fi" | "esac" | "done" | "}" => depth = depth.saturating_sub(1),
                _ => {}
            }
            if line.starts_with('#') || !line.contains("JVMFLAGS") {
                continue;
            }
            let origin = Origin::Line(file.to_owned(), at + 1);
            let assignment = if depth == 0 { assignment(line) } else { None };
            match assignment {
                Some(Assignment::Of(name, parts)) => match self.expand(&parts, &origin) {
                    Some(value) => self.0[name] = value,
                    None => warnings.push(format!(
                        "{origin}: ignored because {} would be longer than {} KiB or {FRAGMENTS_MAX} parts; move the \
                         settings to the configuration file",
                        NAMES[name],
                        LENGTH_MAX >> 10
                    )),
                },
                Some(Assignment::None) => {}
                None if line.contains("-D") || !line.contains("CLIENT_JVMFLAGS") => warnings.push(format!(
                    "{origin}: ignored because it is not a plain assignment: `{line}`; source the file before \
                     starting the server, or set SERVER_JVMFLAGS"
                )),
                None => {}
            }
        }
    }

    /// Returns the value of an assignment, or `None` if it exceeds a limit.
    fn expand(&self, parts: &[Part], origin: &Origin) -> Option<Vec<Fragment>> {
        let mut pieces = Vec::new();
        for part in parts {
            match part {
                Part::Text(text) if text.is_empty() => {}
                Part::Text(text) => pieces.push(Rc::new((origin.clone(), text.clone()))),
                Part::Variable(at) => pieces.extend(self.0[*at].iter().filter(|piece| !piece.1.is_empty()).cloned()),
            }
            if pieces.len() > FRAGMENTS_MAX {
                return None;
            }
        }
        (pieces.iter().map(|piece| piece.1.len()).sum::<usize>() <= LENGTH_MAX).then_some(pieces)
    }
}

#[derive(PartialEq, Eq, Debug)]
enum Part {
    Text(String),
    /// A reference to the variable at this index of [`NAMES`].
    Variable(usize),
}

#[derive(PartialEq, Eq, Debug)]
enum Assignment {
    /// An assignment to the variable at this index of [`NAMES`].
    Of(usize, Vec<Part>),
    /// An irrelevant line, such as `export JVMFLAGS` or an assignment to `CLIENT_JVMFLAGS`.
    None,
}

/// Parses `[export] NAME=value`. Returns `None` for any other line, or if the value depends on more than the two
/// variables.
fn assignment(line: &str) -> Option<Assignment> {
    let line = line.strip_prefix("export ").unwrap_or(line).trim_start();
    let Some((name, value)) = line.split_once('=') else {
        return NAMES.contains(&line.trim_end_matches(';')).then_some(Assignment::None);
    };
    if !name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_') {
        return None;
    }
    let Some(name) = NAMES.iter().position(|n| *n == name) else {
        // Another variable may carry the flags indirectly, which this parser cannot follow.
        return name.ends_with("CLIENT_JVMFLAGS").then_some(Assignment::None);
    };
    let (mut parts, mut text) = (Vec::new(), String::new());
    let mut quote = None;
    let mut rest = value;
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        match (quote, c) {
            (None, '"' | '\'') => quote = Some(c),
            (Some(q), c) if q == c => quote = None,
            (None, ' ' | '\t') => {
                rest = rest.trim_start();
                if rest.is_empty() || rest.starts_with('#') { break } else { return None }
            }
            (None, ';') if rest.trim().is_empty() => break,
            (None, ';' | '&' | '|' | '<' | '>' | '(') | (None | Some('"'), '`' | '\\') => return None,
            (None | Some('"'), '$') => {
                let braces = rest.starts_with('{');
                let name = rest.trim_start_matches('{');
                let end = name.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(name.len());
                let at = NAMES.iter().position(|n| *n == &name[..end])?;
                rest = &name[end..];
                if braces {
                    rest = rest.strip_prefix('}')?;
                }
                parts.push(Part::Text(std::mem::take(&mut text)));
                parts.push(Part::Variable(at));
            }
            (_, c) => text.push(c),
        }
    }
    parts.push(Part::Text(text));
    parts.retain(|p| !matches!(p, Part::Text(t) if t.trim().is_empty()));
    quote.is_none().then_some(Assignment::Of(name, parts))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> (Vec<String>, Vec<String>) {
        let environment =
            Environment { server_jvmflags: "-Dserver".into(), jvmflags: "-Dboth".into(), ..Environment::default() };
        let mut variables = Variables::of(&environment);
        let mut warnings = Vec::new();
        variables.read("java.env", text, &mut warnings);
        (variables.flags().map(|(origin, text)| format!("{origin}: {}", text.trim())).collect(), warnings)
    }

    #[test]
    fn plain_assignments() {
        let kept = "environment variable SERVER_JVMFLAGS: -Dserver";
        for (line, want) in [
            ("JVMFLAGS=-Da=1", vec![kept, "java.env:1: -Da=1"]),
            ("export JVMFLAGS='-Da=1 -Xmx1g' # why", vec![kept, "java.env:1: -Da=1 -Xmx1g"]),
            ("JVMFLAGS=\"$JVMFLAGS -Da=1\";", vec![kept, "environment variable JVMFLAGS: -Dboth", "java.env:1: -Da=1"]),
            (
                "export SERVER_JVMFLAGS=\"-Da=1 ${SERVER_JVMFLAGS}\"",
                vec!["java.env:1: -Da=1", kept, "environment variable JVMFLAGS: -Dboth"],
            ),
            (
                "# JVMFLAGS=-Da=1\nexport JVMFLAGS\nCLIENT_JVMFLAGS=-Dc=$(x)",
                vec![kept, "environment variable JVMFLAGS: -Dboth"],
            ),
        ] {
            assert_eq!(read(line), (want.into_iter().map(str::to_owned).collect(), vec![]), "{line}");
        }
    }

    #[test]
    fn lines_that_need_a_shell_cause_a_warning() {
        for line in [
            "JVMFLAGS=\"-Da=$(hostname)\"",
            "JVMFLAGS=\"-Da=$HOME\"",
            "JVMFLAGS=`cat flags`",
            "JVMFLAGS=\"-Da=1",
            "[ -f x ] && JVMFLAGS=-Da=1",
            "JVMFLAGS=\"${JVMFLAGS:-} -Da=1\"",
            "if true; then\n  JVMFLAGS=-Da=1\nfi",
        ] {
            let (flags, warnings) = read(line);
            assert_eq!(flags.len(), 2, "{line}");
            assert!(warnings.len() == 1 && warnings[0].contains("not a plain assignment"), "{line}: {warnings:?}");
        }
        let any = |text: String| {
            read(&format!("JVMFLAGS={text}"));
            true
        };
        quickcheck::quickcheck(any as fn(String) -> bool);
    }
}
