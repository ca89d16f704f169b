//! The file format for a list of choices, used to replay what a search has found.

use serde::{Deserialize, Serialize};

use super::{Bounds, Choice, State};
use crate::check::observe::Violation;

/// The value of the `schema` field in a choices file.
pub const SCHEMA: &str = "quorate-choices-1";

/// A replayable list of choices.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Choices {
    /// The format version, which must be [`SCHEMA`].
    pub schema: String,
    /// The planted bug, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
    /// The limits of the search.
    pub bounds: Bounds,
    /// The choices, in order.
    pub choices: Vec<Choice>,
    /// The invariant that the last choice violates, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub breaks: Option<String>,
}

/// The result of replaying a list of choices.
#[derive(Clone, Debug, Default)]
pub struct Replayed {
    /// The violation that ended the replay, if any.
    pub violation: Option<Violation>,
    /// Set if a choice was not possible: its position, counted from 1, and the choices that were possible instead.
    pub stuck: Option<(usize, Vec<Choice>)>,
}

impl Choices {
    /// Returns whether the text is JSON with the schema of a choices file.
    #[must_use]
    pub fn claims(text: &str) -> bool {
        // The text may be a large scenario, whose other keys would take many times its size in memory.
        #[derive(Deserialize)]
        struct Heading {
            schema: String,
        }
        serde_json::from_str(text).is_ok_and(|heading: Heading| heading.schema == SCHEMA)
    }

    /// Parses a choices file. `file` is only used in error messages.
    ///
    /// # Errors
    /// Returns a message with the location and cause of the error.
    pub fn parse(file: &str, text: &str) -> Result<Self, String> {
        let read: Self = serde_json::from_str(text).map_err(|e| format!("{file}: {e}"))?;
        let invalid = |what: String| Err(format!("{file}: {what}"));
        if read.schema != SCHEMA {
            return invalid(format!("schema: invalid value {:?}; expected {SCHEMA:?}", read.schema));
        }
        if let Err(e) = read.bounds.check() {
            return invalid(format!("bounds.{e}"));
        }
        Ok(read)
    }

    /// Serialises the choices as the contents of a file.
    #[must_use]
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self).unwrap_or_default();
        text.push('\n');
        text
    }

    /// Replays the choices and passes each trace line to `trace`.
    pub fn replay(&self, mut trace: Option<&mut dyn FnMut(&str)>) -> Replayed {
        let mut flush_trace = |state: &mut State| {
            if let Some(trace) = &mut trace {
                state.take_trace().iter().for_each(|line| trace(line));
            }
        };
        let mut state = match State::start(&self.bounds, self.mutant.as_deref(), true) {
            Ok(state) => state,
            Err(violation) => return Replayed { violation: Some(violation), stuck: None },
        };
        flush_trace(&mut state);
        for (i, choice) in self.choices.iter().enumerate() {
            if !state.allows(*choice) {
                return Replayed { violation: None, stuck: Some((i + 1, state.choices())) };
            }
            let result = state.take(*choice);
            flush_trace(&mut state);
            if let Err(violation) = result {
                return Replayed { violation: Some(violation), stuck: None };
            }
        }
        Replayed::default()
    }
}
