//! The settings that are not fields of [`RunSpec`].

use super::RunSpec;

impl RunSpec {
    /// Returns the value of a named setting, if the run has one.
    #[must_use]
    pub fn setting(&self, _name: &str) -> Option<i64> {
        None
    }

    /// Returns the version of the generator that this run comes from, or whose rules it follows.
    #[must_use]
    pub fn generator(&self) -> u32 {
        self.setting("generator").map_or(1, |version| version as u32)
    }
}
