//! Evaluates the assignments in shell files. A value remembers where each part comes from, and whether it is certain.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use quorate_support::input::{self, Limit};

use super::shell::{Command, Commands, Part, is_name, literal};
use super::unapplied::{Reason, Unapplied};
use super::{FILES, FLAG_VARIABLES, Found};
use crate::problem::Origin;

/// The maximum length of a variable in bytes, which is also Linux's limit. A few lines that each double a variable
/// would otherwise fill the memory.
const LENGTH_MAX: usize = 128 << 10;
/// The maximum number of fragments in a variable. Each assignment that extends the variable copies them.
const FRAGMENTS_MAX: usize = 1000;
/// The maximum number of variables that the files may add. Further ones count as unknown.
const VARIABLES_MAX: usize = 1000;
/// The maximum number of files that are read through `source`.
const SOURCED_MAX: usize = 16;

#[derive(Clone)]
struct Fragment {
    origin: Rc<Origin>,
    text: Rc<str>,
    /// Whether a shell would certainly put this text here.
    is_certain: bool,
}

/// One flag, or what a shell may turn into flags.
pub(super) struct Word {
    pub(super) variable: &'static str,
    pub(super) origin: Rc<Origin>,
    pub(super) text: String,
    pub(super) is_certain: bool,
}

pub(super) struct Variables {
    values: BTreeMap<String, Vec<Fragment>>,
    /// The number of entries that `values` may have.
    capacity: usize,
    sourced: usize,
    found: Found,
}

impl Variables {
    pub(super) fn new(environment: &BTreeMap<String, String>) -> Self {
        let mut values: BTreeMap<_, _> = FLAG_VARIABLES.map(|name| (name.to_owned(), Vec::new())).into();
        for (name, text) in environment.iter().filter(|(_, text)| !text.is_empty()) {
            let known = FLAG_VARIABLES.into_iter().find(|known| known == name);
            let origin = Rc::new(known.map_or_else(|| Origin::File(format!("${name}")), Origin::Variable));
            values.insert(name.clone(), vec![Fragment { origin, text: text.as_str().into(), is_certain: true }]);
        }
        Self { capacity: values.len() + VARIABLES_MAX, values, sourced: 0, found: Found::default() }
    }

    /// Reads the shell files in the directory of the configuration file.
    pub(super) fn read_directory(&mut self, directory: &Path) {
        let text = std::path::absolute(directory.join(".")).unwrap_or_default().display().to_string();
        let own = Fragment { origin: Rc::new(Origin::Variable("ZOOCFGDIR")), text: text.into(), is_certain: true };
        self.values.insert("ZOOCFGDIR".to_owned(), vec![own]);
        // `/etc/environment` belongs to the operating system, and a directory of that name is not a script.
        let is_other =
            |path: &Path| path.ends_with(FILES[0]) && (path == Path::new("/etc/environment") || path.is_dir());
        for path in FILES.map(|name| directory.join(name)).iter().filter(|path| !is_other(path)) {
            self.read_file(path, false);
        }
    }

    fn read_file(&mut self, path: &Path, is_conditional: bool) {
        let text = match input::read(path, Limit::CONFIGURATION) {
            Ok(bytes) => quorate_support::encoding::decode(&bytes).text,
            Err(_) if crate::is_absent(path) => return,
            Err(e) => return self.found.note_unreadable(path, &e),
        };
        for mut command in Commands::new(&text) {
            command.is_conditional |= is_conditional;
            self.run(&Rc::new(Origin::Line(path.display().to_string(), command.line)), &command);
        }
    }

    fn run(&mut self, origin: &Rc<Origin>, command: &Command<'_>) {
        let (first, words) = (command.words.first().and_then(|word| literal(word)), &command.words[..]);
        let is_declaration = matches!(first, Some("export" | "declare" | "typeset" | "readonly"));
        if let (Some("." | "source"), [_, path, ..]) = (first, words) {
            self.source(origin, path, command.is_conditional);
        } else if first == Some("unset") && !command.is_conditional {
            for name in words.iter().filter_map(|word| literal(word)) {
                self.values.entry(name.to_owned()).and_modify(Vec::clear);
            }
        } else if words.iter().skip(usize::from(is_declaration)).all(|word| {
            assignment(word).is_some() || is_declaration && literal(word).is_some_and(|s| is_name(s) || s == "-x")
        }) {
            for (name, value) in words.iter().filter_map(|word| assignment(word)) {
                self.assign(origin, name, &value, command.is_conditional);
            }
        } else if command.source.contains("-D") && assigns_flags(command.source) {
            self.skip(origin, command.source);
        }
    }

    fn skip(&mut self, origin: &Origin, source: &str) {
        self.found.unapplied.push(Unapplied::of(origin.clone(), Reason::NeedsShell, source));
    }

    fn source(&mut self, origin: &Rc<Origin>, path: &[Part<'_>], is_conditional: bool) {
        let path = self.expand(origin, path).filter(|path| path.iter().all(|fragment| fragment.is_certain));
        self.sourced += 1;
        match path.map(|path| joined(&path)).filter(|_| self.sourced <= SOURCED_MAX) {
            Some(path) if Path::new(&path).is_file() => self.read_file(Path::new(&path), is_conditional),
            Some(path) if path.starts_with('/') => {}
            _ => self.skip(origin, ""),
        }
    }

    fn assign(&mut self, origin: &Rc<Origin>, name: &str, parts: &[Part<'_>], is_conditional: bool) {
        let holds_flags = FLAG_VARIABLES.contains(&name);
        if !self.values.contains_key(name) && self.values.len() >= self.capacity {
            return;
        }
        let value = if is_conditional {
            // The old value stays, followed by what the assignment may add. Where that may replace a part of a flag,
            // the opaque name makes the flag uncertain.
            let is_old = |part: &&Part<'_>| matches!(part, Part::Variable(other, _) if *other == name);
            let separator = if holds_flags { " ".to_owned() } else { format!("${name} ") };
            let mut value = self.values.get(name).cloned().unwrap_or_default();
            self.expand(origin, parts.iter().filter(|part| !is_old(part))).and_then(|new| {
                let texts = [separator.into()].into_iter().chain(new.into_iter().map(|fragment| fragment.text));
                value.extend(texts.map(|text| Fragment { origin: Rc::clone(origin), text, is_certain: false }));
                is_within_limits(&value).then_some(value)
            })
        } else {
            self.expand(origin, parts)
        };
        if let Some(value) = value {
            self.values.insert(name.to_owned(), value);
            return;
        }
        self.found.warnings.push(format!(
            "{origin}: ignored because {name} would be longer than {} KiB or {FRAGMENTS_MAX} parts; move the settings \
             to the configuration file",
            LENGTH_MAX >> 10
        ));
        for part in parts.iter().filter(|_| holds_flags) {
            if let Part::Text(text) = part {
                self.found.unapplied.push(Unapplied::of(Origin::clone(origin), Reason::Elsewhere, text));
            }
        }
    }

    /// Returns the value of a word, or `None` if it exceeds a limit.
    fn expand<'a>(&self, origin: &Rc<Origin>, parts: impl IntoIterator<Item = &'a Part<'a>>) -> Option<Vec<Fragment>> {
        let fragment = |text: &str, is_certain| Fragment { origin: Rc::clone(origin), text: text.into(), is_certain };
        let mut value = Vec::new();
        for part in parts {
            match part {
                Part::Text(text) => value.extend((!text.is_empty()).then(|| fragment(text, true))),
                Part::Opaque(source) => value.push(fragment(source, false)),
                Part::Variable(name, default) => match (self.values.get(*name), default) {
                    (Some(known), _) if !known.is_empty() => value.extend_from_slice(known),
                    (_, Some(default)) => value.extend((!default.is_empty()).then(|| fragment(default, true))),
                    (Some(_), None) => {}
                    // ZooKeeper's scripts or its service may have set it.
                    (None, None) => value.push(fragment(&format!("${name}"), false)),
                },
            }
            if value.len() > FRAGMENTS_MAX {
                return None;
            }
        }
        is_within_limits(&value).then_some(value)
    }

    /// Returns the flags in order of increasing precedence, and what else was found.
    pub(super) fn finish(mut self) -> (Vec<Word>, Found) {
        let mut words = Vec::new();
        for variable in FLAG_VARIABLES {
            split(variable, &self.values.remove(variable).unwrap_or_default(), &mut words);
        }
        for (name, value) in self.values.iter().filter(|(name, _)| !name.contains("CLIENT")) {
            // The client's JAAS file is a common flag of other programs, so only ZooKeeper's own names count here.
            let is_of_zookeeper = |text: &str| text.contains("-Dzookeeper.") || text.contains("-Djute.");
            if let Some(fragment) = value.iter().find(|fragment| is_of_zookeeper(&fragment.text)) {
                let reason = Reason::OtherVariable(name.clone());
                self.found.unapplied.push(Unapplied::of(Origin::clone(&fragment.origin), reason, &joined(value)));
            }
        }
        (words, self.found)
    }
}

fn is_within_limits(value: &[Fragment]) -> bool {
    value.len() <= FRAGMENTS_MAX && value.iter().map(|fragment| fragment.text.len()).sum::<usize>() <= LENGTH_MAX
}

fn joined(value: &[Fragment]) -> String {
    value.iter().map(|fragment| &*fragment.text).collect()
}

/// Returns the name and the value if the word has the form `NAME=value` or `NAME+=value`.
fn assignment<'a>(word: &'a [Part<'a>]) -> Option<(&'a str, Vec<Part<'a>>)> {
    let [Part::Text(first), rest @ ..] = word else { return None };
    let (target, text) = first.split_once('=')?;
    let name = target.strip_suffix('+').unwrap_or(target);
    let old = (name != target).then_some(Part::Variable(name, Some("")));
    let value = old.into_iter().chain([Part::Text(text.to_owned())]).chain(rest.iter().cloned());
    is_name(name).then(|| (name, value.collect()))
}

/// Returns whether shell text has an assignment to one of the server's variables.
fn assigns_flags(source: &str) -> bool {
    let source = source.replace("CLIENT_JVMFLAGS", "").replace("+=", "=").replace(":=", "=");
    FLAG_VARIABLES.iter().any(|name| source.contains(&format!("{name}=")))
}

/// Splits a value at whitespace, as an unquoted expansion does.
fn split(variable: &'static str, value: &[Fragment], words: &mut Vec<Word>) {
    let (first, mut is_open) = (words.len(), false);
    for fragment in value {
        for (i, text) in fragment.text.split(|c: char| c.is_ascii_whitespace()).enumerate() {
            is_open &= i == 0;
            if text.is_empty() {
                continue;
            }
            let origin = Rc::clone(&fragment.origin);
            match words.last_mut().filter(|_| is_open) {
                Some(word) => {
                    word.text.push_str(text);
                    if word.is_certain && !fragment.is_certain {
                        (word.origin, word.is_certain) = (origin, false);
                    }
                }
                None => words.push(Word { variable, origin, text: text.to_owned(), is_certain: fragment.is_certain }),
            }
            is_open = true;
        }
    }
    if variable.ends_with("_OPTIONS") {
        // The JVM reads these variables itself, and removes quotes. A flag with a quoted space has been split.
        for word in &mut words[first..] {
            word.is_certain &= word.text.matches(['"', '\'']).count() % 2 == 0;
            word.text.retain(|c| c != '"' && c != '\'');
        }
    }
}
