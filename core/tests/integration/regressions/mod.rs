//! Regression tests: schedules that once failed, each with the conditions that must hold at its end.

mod old_values;
mod recovery;
mod sync;
mod timeouts;
mod unusual_input;

use crate::transcript;

/// Runs a script and checks that its transcript contains every string in `with` and none in `without`.
#[track_caller]
fn check(script: &str, with: &[&str], without: &[&str]) {
    let text = transcript::run(script);
    for line in with {
        assert!(text.contains(line), "{line:?} is missing in\n{text}");
    }
    for line in without {
        assert!(!text.contains(line), "{line:?} is in\n{text}");
    }
}
