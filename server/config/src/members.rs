//! Parses the `server.N`, `group.G`, `weight.N` and `version` lines that define an ensemble
//! (docs/operating.md#members).

use std::collections::BTreeMap;

use quorate_core::config::{Ensemble, LineError, MAX_MEMBERS, Member, MemberKind};
use quorate_core::ids::Sid;

use crate::problem::{self, Origin, Problem};
use crate::properties;

/// The maximum size of an ensemble's configuration text in bytes. It must fit into an election notification.
const MAX_TEXT_BYTES: usize = 500 << 10;

/// A configuration line that describes the ensemble. Duplicate keys have already been removed.
#[derive(Clone, Debug)]
pub struct MemberLine {
    /// The key, such as `server.1`, `group.2`, `weight.3` or `version`.
    pub key: String,
    /// The unparsed value.
    pub value: String,
    /// The location of the line.
    pub origin: Origin,
}

/// Whether a key describes the ensemble.
#[must_use]
pub fn is_member_key(key: &str) -> bool {
    key.starts_with("server.") || key.starts_with("group.") || key.starts_with("weight.") || key == "version"
}

/// Parses member lines in any order. An ensemble without members means a standalone server.
pub fn parse(lines: &[MemberLine], multi_address: bool) -> Result<Ensemble, Vec<Problem>> {
    if let Some(excess) = lines.iter().filter(|line| line.key.starts_with("server.")).nth(MAX_MEMBERS) {
        let what = format!("too many servers; an ensemble can have at most {MAX_MEMBERS}");
        return Err(vec![Problem::new(what).from(excess.origin.clone()).key(&excess.key)]);
    }
    let mut problems = Vec::new();
    let mut members = BTreeMap::new();
    let mut group_of: BTreeMap<i64, i64> = BTreeMap::new();
    let mut weights = BTreeMap::new();
    let mut version = 0;
    for line in lines {
        let read = || -> Result<Parsed, String> {
            if let Some(space) = properties::wide_space(&line.value) {
                return Err(format!("the value has {space}; remove it"));
            }
            if line.key == "version" {
                return hexadecimal(&line.value).map(Parsed::Version);
            }
            let (word, number) = line.key.split_once('.').unwrap_or((&line.key, ""));
            let id =
                id(number).ok_or_else(|| format!("\"{number}\" is not a number; expected {word}.N with N from 0"))?;
            match word {
                "server" => server(id, &line.value, multi_address).map(Parsed::Server),
                "group" => {
                    let sids = line.value.split(':').map(|s| id_of(s.trim())).collect::<Result<_, _>>()?;
                    Ok(Parsed::Group(id, sids))
                }
                _ => weight(&line.value).map(|w| Parsed::Weight(id, w)),
            }
        };
        let parsed = match read() {
            Ok(parsed) => parsed,
            Err(what) => {
                let what = what + problem::syntax_hint(&line.value);
                problems.push(Problem::new(what).from(line.origin.clone()).key(&line.key));
                continue;
            }
        };
        match parsed {
            Parsed::Version(v) => version = v,
            Parsed::Server(member) => {
                members.insert(member.sid, member);
            }
            Parsed::Weight(sid, weight) => {
                weights.insert(sid, weight);
            }
            Parsed::Group(group, sids) => {
                for sid in sids {
                    if group_of.insert(sid, group).is_some() {
                        let what = format!("Server {sid} is in multiple groups");
                        problems.push(Problem::new(what).from(line.origin.clone()).key(&line.key));
                    }
                }
            }
        }
    }
    let hierarchical = !group_of.is_empty() || !weights.is_empty();
    if hierarchical && problems.is_empty() {
        for member in members.values_mut() {
            member.group = group_of.get(&member.sid.0).copied();
            member.weight = weights.get(&member.sid.0).copied().unwrap_or(1);
            if member.kind == MemberKind::Participant && member.group.is_none() {
                problems.push(Problem::new(format!(
                    "Server {} is not in a group; expected every participant in one group.G line",
                    member.sid
                )));
            }
        }
        for sid in group_of.keys().chain(weights.keys()) {
            if !members.contains_key(&Sid(*sid)) {
                problems.push(Problem::new(format!(
                    "a group or weight line refers to server {sid}, but there is no server.{sid} line"
                )));
            }
        }
    }
    let ensemble = Ensemble { members: members.into_values().collect(), version };
    if ensemble.text().len() > MAX_TEXT_BYTES {
        let what = format!("the server lines are too long; together they can have {} KiB", MAX_TEXT_BYTES >> 10);
        problems.push(Problem::new(what));
    }
    if problems.is_empty() { Ok(ensemble) } else { Err(problems) }
}

enum Parsed {
    Version(i64),
    Server(Member),
    Group(i64, Vec<i64>),
    Weight(i64, i64),
}

fn id(text: &str) -> Option<i64> {
    text.parse::<i64>().ok().filter(|n| *n >= 0)
}

fn id_of(text: &str) -> Result<i64, String> {
    id(text).ok_or_else(|| format!("\"{text}\" is not a server id; expected ids separated by colons, as in 1:2:3"))
}

fn weight(text: &str) -> Result<i64, String> {
    let weight = text.parse::<u32>().map_err(|_| format!("\"{text}\" is not valid: expected a whole number from 0"))?;
    Ok(i64::from(weight))
}

/// Parses a hexadecimal configuration version, as found in a `version` line or the name of a dynamic file.
pub fn hexadecimal(text: &str) -> Result<i64, String> {
    i64::from_str_radix(text, 16)
        .ok()
        .filter(|v| *v >= 0)
        .ok_or_else(|| format!("\"{text}\" is not valid: expected a hexadecimal number"))
}

/// Parses and validates the value of a `server.N` line. The error is a message for the operator.
pub fn server(sid: i64, text: &str, multi_address: bool) -> Result<Member, String> {
    let explain = |error: LineError| match error {
        LineError::Malformed | LineError::PortOutOfRange => format!("{text} {error}"),
        _ => error.to_string(),
    };
    let member = Member::parse(Sid(sid), text).map_err(explain)?;
    if member.has_multiple_addresses() && !multi_address {
        return Err(format!(
            "Multiple address feature is disabled, but multiple addresses were specified for sid {sid}; set \
             multiAddress.enabled=true"
        ));
    }
    member.validate().map_err(explain)?;
    Ok(member)
}
