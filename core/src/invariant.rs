//! Self-checks. Each stateful type has a `check_invariants` method that recounts its counters and indexes, and
//! verifies what the comments on its fields say. A server never calls them, so they may be slow.

use core::fmt;

/// An internal invariant that does not hold, which is a bug in Quorate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BrokenInvariant {
    pub(crate) rule: &'static str,
    pub(crate) module: &'static str,
}

impl fmt::Display for BrokenInvariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.rule, self.module)
    }
}

impl core::error::Error for BrokenInvariant {}

/// The result of a self-check.
pub(crate) type Checked = Result<(), BrokenInvariant>;

/// Returns a [`BrokenInvariant`] with the text `$rule` unless the condition holds.
macro_rules! invariant {
    ($holds:expr, $rule:literal $(,)?) => {
        let holds: bool = $holds;
        if !holds {
            return Err($crate::invariant::BrokenInvariant { rule: $rule, module: module_path!() });
        }
    };
}
pub(crate) use invariant;
