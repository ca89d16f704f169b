//! The catalogue of known bugs, which `catalogue.toml` lists and describes.

use std::sync::LazyLock;

use serde::Deserialize;

/// Whether a known bug can be reproduced in this design.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Applies {
    /// The original bug is planted unchanged.
    #[default]
    AsIs,
    /// The closest equivalent is planted instead.
    Variant,
    /// The bug cannot be planted, for the given reason.
    Absent(String),
}

/// One known bug.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "catalogue.toml describes the fields")]
pub struct Row {
    pub id: String,
    pub source: String,
    pub mutation: String,
    #[serde(default)]
    pub applies: Applies,
    pub violates: Vec<String>,
    pub rare: Option<String>,
}

impl Row {
    /// Returns whether a violation of `invariant` is an expected way to find this bug. The self-checks and the protocol
    /// monitor always are, because they report the mistake itself and not its damage.
    pub(crate) fn expects(&self, invariant: &str) -> bool {
        invariant.starts_with('P') || self.violates.iter().any(|id| id == invariant)
    }

    /// Returns whether this bug is planted in `core`.
    #[must_use]
    pub const fn is_planted(&self) -> bool {
        !matches!(self.applies, Applies::Absent(_))
    }
}

/// Returns all known bugs in catalogue order.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    #[derive(Deserialize)]
    struct Catalogue {
        bug: Vec<Row>,
    }
    static CATALOGUE: LazyLock<Catalogue> =
        LazyLock::new(|| toml::from_str(include_str!("../catalogue.toml")).unwrap_or_else(|e| panic!("{e}")));
    CATALOGUE.bug.iter()
}

#[cfg(test)]
mod tests {
    use quorate_core::mutant::Planted;

    use super::rows;

    #[test]
    fn planted_bugs_match_the_catalogue() {
        let table: Vec<&str> = rows().filter(|r| r.is_planted()).map(|r| &*r.id).collect();
        let planted: Vec<&str> = Planted::ALL.iter().map(|(id, _)| *id).collect();
        assert_eq!(table, planted);
        assert!(rows().all(|r| !r.is_planted() || !r.violates.is_empty()));
    }
}
