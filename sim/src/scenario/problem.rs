//! Errors in a scenario file, with their location.

use std::fmt;
use std::sync::OnceLock;

use serde_json::Value;

use super::{SCHEMA, SCHEMA_1, format, upgrade};
use crate::scenario::json_position::{Index, field_at, offset_of, position, steps};

/// An error in a JSON file, with its position and field.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    /// The file name, as given by the caller.
    pub file: String,
    /// The line number, starting at 1.
    pub line: usize,
    /// The column in bytes, starting at 1.
    pub column: usize,
    /// The path of the field, such as `faults.explicit[2].at`, or empty for the top level.
    pub field: String,
    /// The error message.
    pub what: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}: ", self.file, self.line, self.column)?;
        if !self.field.is_empty() {
            write!(f, "{}: ", self.field)?;
        }
        f.write_str(&self.what)
    }
}

/// All errors in a file, in the order of their positions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problems(pub Vec<Problem>);

impl fmt::Display for Problems {
    /// Writes one problem per line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(Problem::to_string).collect::<Vec<_>>().join("\n"))
    }
}

impl From<Problem> for Problems {
    fn from(problem: Problem) -> Self {
        Self(vec![problem])
    }
}

/// Returns whether the text of a valid scenario file uses schema 2.
#[must_use]
#[doc(hidden)]
pub fn is_schema_2(text: &str) -> bool {
    let plain = format::blank(text).unwrap_or_default();
    let mut schema =
        serde_json::Deserializer::from_str(&plain[offset_of(&plain, &steps("schema"), false)..]).into_iter();
    !schema.next().is_some_and(|schema: Result<Value, _>| schema.is_ok_and(|schema| schema == SCHEMA_1))
}

/// Creates errors for the fields of one valid scenario file, and reads the file only once for all of them.
#[derive(Clone, Debug)]
pub struct Locator {
    file: String,
    /// The text without its comments.
    plain: String,
    is_schema_2: bool,
    index: Index,
    /// The offset at which each line after the first begins.
    lines: Vec<usize>,
    /// The entry of the file that each fault and each operation comes from.
    origins: OnceLock<[Vec<usize>; 2]>,
}

impl Locator {
    /// Indexes `text`, which is the content of `file`.
    #[must_use]
    pub fn new(file: &str, text: &str) -> Self {
        let plain = format::blank(text).unwrap_or_default();
        let (index, lines) = (Index::new(&plain), plain.match_indices('\n').map(|(at, _)| at + 1).collect());
        Self {
            file: file.into(),
            plain,
            is_schema_2: text.contains(SCHEMA) && is_schema_2(text),
            index,
            lines,
            origins: OnceLock::new(),
        }
    }

    /// Says which keys of the file no longer have an effect.
    #[must_use]
    pub fn notes(&self) -> Vec<Problem> {
        let upgraded = serde_json::from_str(&self.plain).ok().and_then(|file| upgrade::upgrade(file).ok());
        upgraded.into_iter().flat_map(|(_, notes)| notes).map(|(field, what)| self.problem(field, what)).collect()
    }

    /// Like [`Problem::at`].
    #[must_use]
    pub fn problem(&self, field: impl Into<String>, what: impl Into<String>) -> Problem {
        self.of_entry(self.entry_of(field.into()), what)
    }

    /// Converts a field of the run to the field of the file, where one entry of a list may stand for several steps.
    pub(super) fn entry_of(&self, field: String) -> String {
        if !self.is_schema_2 {
            return field;
        }
        let field = format::rename(&field);
        let entry = || {
            let (list, rest) = field.split_once('[')?;
            let (step, rest) = rest.split_once(']')?;
            let which = ["faults", "operations"].iter().position(|name| *name == list)?;
            let origins =
                self.origins.get_or_init(|| format::origins(&serde_json::from_str(&self.plain).unwrap_or_default()));
            Some(format!("{list}[{}]{rest}", origins[which].get(step.parse::<usize>().ok()?)?))
        };
        entry().unwrap_or(field)
    }

    /// Like [`Locator::problem`], for a field whose indexes are those of the file.
    pub(super) fn of_entry(&self, field: String, what: impl Into<String>) -> Problem {
        let field = if self.is_schema_2 { format::rename(&field) } else { field };
        let byte = self.index.offset_of(&self.plain, &steps(&field), false).min(self.plain.len());
        let before = self.lines.partition_point(|start| *start <= byte);
        let column = byte - self.lines[..before].last().unwrap_or(&0) + 1;
        Problem { file: self.file.clone(), line: before + 1, column, field, what: what.into() }
    }
}

/// Refuses a list with too many items before the text is parsed, which takes many times its size in memory.
pub(super) fn check_list_lengths(file: &str, plain: &str) -> Result<(), Problem> {
    let index = if plain.len() > 2 * format::MAX_ITEMS { Index::new(plain) } else { Index::default() };
    let Some((byte, length)) = index.array_longer_than(format::MAX_ITEMS) else { return Ok(()) };
    let place = position(plain, byte);
    let field = field_at(plain, place.line, place.column - 1);
    let what = format!("the list has {length} items; no list may have more than {}", format::MAX_ITEMS);
    Err(Problem::byte(file, plain, byte, field, what))
}

#[doc(hidden)]
impl Problem {
    /// Creates an error for a field of a valid JSON text. If the field is absent, the error points to its closest
    /// existing parent. A field of schema 1 is renamed if the text uses schema 2. This reads the whole text; for many
    /// errors, use a [`Locator`].
    #[must_use]
    pub fn at(file: &str, text: &str, field: impl Into<String>, what: impl Into<String>) -> Self {
        Locator::new(file, text).problem(field, what)
    }

    /// Creates an error at this byte offset in the text.
    #[must_use]
    pub(super) fn byte(file: &str, text: &str, byte: usize, field: String, what: String) -> Self {
        let place = position(text, byte);
        Self { file: file.into(), line: place.line, column: place.column, field, what }
    }

    /// Converts an error from the JSON parser.
    #[must_use]
    pub fn unreadable(file: &str, text: &str, e: &serde_json::Error) -> Self {
        let message = e.to_string();
        let what = message.rsplit_once(" at line ").map_or(message.as_str(), |(what, _)| what).to_string();
        let (line, column) = (e.line().max(1), e.column().max(1));
        let field = field_at(text, line, column);
        let missing = what.strip_prefix("missing field `").and_then(|rest| rest.split('`').next());
        if let Some(missing) = missing.filter(|_| serde_json::from_str::<Value>(text).is_ok()) {
            let object = holder(&field, missing);
            let field = if object.is_empty() { missing.to_owned() } else { format!("{object}.{missing}") };
            return Self::at(file, text, field, "required field is missing");
        }
        Self { file: file.into(), line, column, field, what }
    }
}

/// Returns the path of the object that lacks the key `missing`. The parser notices a missing key at the end of the
/// object, so `last` is normally the object's last key. A distribution is buffered first, so there `last` is the
/// distribution's own key.
fn holder<'a>(last: &'a str, missing: &str) -> &'a str {
    let of_dist = ["us", "min_us", "max_us", "mean_us"].contains(&missing);
    match last.rsplit_once('.') {
        _ if of_dist && !last.ends_with("_us") && !last.ends_with(".dist") => last,
        Some((_, key)) if key.ends_with(']') => last,
        Some((object, _)) => object,
        None if last.ends_with(']') => last,
        None => "",
    }
}

/// Decodes the contents of a file as UTF-8.
///
/// # Errors
/// Returns the position of the first invalid byte.
#[doc(hidden)]
pub fn text<'a>(file: &str, bytes: &'a [u8]) -> Result<&'a str, Problem> {
    std::str::from_utf8(bytes).map_err(|e| {
        let valid = bytes.get(..e.valid_up_to()).unwrap_or_default();
        let before = std::str::from_utf8(valid).unwrap_or_default();
        let byte = bytes.get(before.len()).copied().unwrap_or_default();
        Problem::byte(file, before, before.len(), String::new(), format!("invalid UTF-8 (byte {byte:#04x})"))
    })
}
