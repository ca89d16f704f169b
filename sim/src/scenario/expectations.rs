//! What a scenario expects of the answers, the znodes and the story of a run.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::format::{format_duration, shown};
use super::{Difference, Expect};
use crate::check::answer::{Answer, Znode};

/// An inclusive range that a figure must be in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Range {
    /// The smallest acceptable value.
    pub min: Option<u64>,
    /// The largest acceptable value.
    pub max: Option<u64>,
}

/// The figures of a run's story that a scenario can have expectations about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Figures {
    /// The length of the longest outage in ms.
    pub longest_outage_ms: u64,
    /// The number of writes that were acknowledged and then lost.
    pub lost_writes: u64,
    /// The number of writes that were acknowledged.
    pub acknowledged_writes: u64,
    /// The number of sessions that expired.
    pub sessions_expired: u64,
    /// The number of leaders after the first one.
    pub leader_changes: u64,
}

/// The expected answer to an operation. Absent fields are not checked.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ExpectedAnswer {
    /// The acceptable results. If empty, the result must be `ok`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub result: Vec<String>,
    /// The data that is read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
    /// The znode's version in the answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    /// The names that are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub children: Option<BTreeSet<String>>,
    /// The path of the created znode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
}

/// The expected state of a znode at the end of a run. Absent fields are not checked.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ExpectedZnode {
    /// Whether the znode must not exist.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub absent: bool,
    /// The znode's data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<String>,
    /// The znode's data version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    /// The names of all children.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub children: Option<BTreeSet<String>>,
    /// Whether a session owns the znode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ephemeral: Option<bool>,
}

/// Describes the difference in one detail, if it is expected and differs.
fn differs<T: PartialEq + std::fmt::Debug>(what: &str, expected: Option<&T>, got: Option<T>) -> Option<String> {
    let expected = expected.filter(|expected| Some(*expected) != got.as_ref())?;
    Some(format!("expected {what} {expected:?}, got {}", got.map_or_else(|| "none".into(), |got| format!("{got:?}"))))
}

fn data_differs(expected: Option<&String>, got: Option<&[u8]>) -> Option<String> {
    let expected = expected.filter(|expected| Some(expected.as_bytes()) != got)?;
    let got = got.map_or_else(|| "none".into(), |data| shown(&String::from_utf8_lossy(data).into()));
    Some(format!("expected data {}, got {got}", shown(&expected.as_str().into())))
}

fn children_differ(expected: Option<&BTreeSet<String>>, got: Option<&Vec<String>>) -> Option<String> {
    let expected: Option<Vec<&String>> = expected.map(|names| names.iter().collect());
    differs("children", expected.as_ref(), got.map(|names| BTreeSet::from_iter(names).into_iter().collect()))
}

#[doc(hidden)]
impl ExpectedAnswer {
    /// Describes how `answer` differs from this expectation. `None` stands for an operation that was never answered.
    #[must_use]
    pub fn mismatch(&self, answer: Option<&Answer>) -> Option<String> {
        let results = if self.result.is_empty() { &["ok".to_owned()][..] } else { &self.result };
        let Some(answer) = answer.filter(|answer| results.contains(&answer.result)) else {
            let got = answer.map_or("no answer before the run ended", |answer| &answer.result);
            return Some(format!("expected {}, got {got}", results.join(" or ")));
        };
        if answer.result != "ok" {
            return None;
        }
        data_differs(self.data.as_ref(), answer.data.as_deref())
            .or_else(|| differs("version", self.version.as_ref(), answer.version))
            .or_else(|| children_differ(self.children.as_ref(), answer.children.as_ref()))
            .or_else(|| differs("path", self.path.as_ref(), answer.path.clone()))
    }
}

impl ExpectedZnode {
    fn mismatch(&self, znode: Option<&Znode>) -> Option<String> {
        match znode {
            None => (!self.absent).then(|| "expected the znode to exist, but it does not".into()),
            Some(_) if self.absent => Some("expected no such znode, but it exists".into()),
            Some(znode) => data_differs(self.data.as_ref(), Some(&znode.data))
                .or_else(|| differs("version", self.version.as_ref(), Some(znode.version)))
                .or_else(|| children_differ(self.children.as_ref(), Some(&znode.children)))
                .or_else(|| differs("ephemeral", self.ephemeral.as_ref(), Some(znode.ephemeral))),
        }
    }
}

impl Range {
    fn mismatch(self, got: u64, show: fn(u64) -> String) -> Option<String> {
        let expected = match (self.min, self.max) {
            (Some(min), Some(max)) if min == max && got != min => show(min),
            (Some(min), _) if got < min => format!("at least {}", show(min)),
            (_, Some(max)) if got > max => format!("at most {}", show(max)),
            _ => return None,
        };
        Some(format!("expected {expected}, got {}", show(got)))
    }
}

fn znode_field(path: &str) -> String {
    format!("expect.znodes.{path}")
}

fn answer_field(operation: usize) -> String {
    format!("operations[{operation}].expect")
}

#[doc(hidden)]
impl Expect {
    /// Returns the expectations about the story that these figures do not meet.
    #[must_use]
    pub fn unmet_figures(&self, figures: &Figures) -> Vec<Difference> {
        let count: fn(u64) -> String = |n| n.to_string();
        let time: fn(u64) -> String = |ms| format_duration(i128::from(ms) * 1000);
        let checks = [
            ("longest_outage", self.longest_outage_ms, figures.longest_outage_ms, time),
            ("lost_writes", self.lost_writes, figures.lost_writes, count),
            ("acknowledged_writes", self.acknowledged_writes, figures.acknowledged_writes, count),
            ("sessions_expired", self.sessions_expired, figures.sessions_expired, count),
            ("leader_changes", self.leader_changes, figures.leader_changes, count),
        ];
        let unmet = checks.into_iter().filter_map(|(key, range, got, show)| Some((key, range?.mismatch(got, show)?)));
        unmet.map(|(key, what)| Difference { field: format!("expect.{key}"), what }).collect()
    }

    /// Returns the expectations that the figures and the znodes at the end of a run do not meet.
    #[must_use]
    pub fn unmet(&self, figures: &Figures, znodes: &BTreeMap<String, Znode>) -> Vec<Difference> {
        self.unmet_figures(figures).into_iter().chain(self.unmet_znodes(znodes)).collect()
    }

    /// Returns only the expectation about a figure, a znode or an answer that a [`Difference::field`] names.
    #[must_use]
    pub fn only(&self, field: &str) -> Self {
        let figure = |key: &str, range: Option<Range>| range.filter(|_| field.strip_prefix("expect.") == Some(key));
        let (mut znodes, mut answers) = (self.znodes.clone(), self.answers.clone());
        znodes.retain(|path, _| field == znode_field(path));
        answers.retain(|i, _| field == answer_field(*i));
        Self {
            longest_outage_ms: figure("longest_outage", self.longest_outage_ms),
            lost_writes: figure("lost_writes", self.lost_writes),
            acknowledged_writes: figure("acknowledged_writes", self.acknowledged_writes),
            sessions_expired: figure("sessions_expired", self.sessions_expired),
            leader_changes: figure("leader_changes", self.leader_changes),
            znodes,
            answers,
            ..Self::default()
        }
    }

    pub(super) fn unmet_znodes(&self, znodes: &BTreeMap<String, Znode>) -> Vec<Difference> {
        let unmet =
            self.znodes.iter().filter_map(|(path, expected)| Some((path, expected.mismatch(znodes.get(path))?)));
        unmet.map(|(path, what)| Difference { field: znode_field(path), what }).collect()
    }

    pub(super) fn unmet_answers(&self, answers: &BTreeMap<usize, Answer>) -> Vec<Difference> {
        let unmet = self.answers.iter().filter_map(|(i, expected)| Some((i, expected.mismatch(answers.get(i))?)));
        unmet.map(|(i, what)| Difference { field: answer_field(*i), what }).collect()
    }
}
