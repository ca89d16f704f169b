//! The quota commands. A quota is stored as a limits znode and a stats znode under /zookeeper/quota
//! (docs/protocol/client.md 10).

use std::collections::BTreeMap;

use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::subtree::Subtree;
use quorate_client::{Client, CreateMode, Error};
use quorate_core::error::ErrorCode;
use quorate_core::wire::records::{Acl, perm};
use quorate_support::logging::print_error;
use quorate_support::output::print_line;
use quorate_support::text::name;
use serde::Serialize;

use crate::Shell;
use crate::screen::print_json;
use crate::words::ParsedArgs;

const ROOT: &str = "/zookeeper/quota";
const LIMITS: &str = "/zookeeper_limits";
const STATS: &str = "/zookeeper_stats";
/// Maps each option of `setquota` and `delquota` to its key in the limits znode.
const KEYS: [(&str, &str); 4] = [("n", "count"), ("b", "bytes"), ("N", "countHardLimit"), ("B", "byteHardLimit")];

/// The content of a quota's limits or stats znode. Limits of -1 (unset) are kept, because zkCli shows them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(transparent)]
struct StatsTrack(BTreeMap<String, i64>);

impl StatsTrack {
    fn parse(data: Option<&[u8]>) -> Self {
        let text = String::from_utf8_lossy(data.unwrap_or_default());
        let pairs = text.split([',', ';']).filter_map(|pair| pair.split_once('='));
        let numbers = pairs.filter_map(|(key, n)| Some((key.to_owned(), n.trim_end_matches('=').parse().ok()?)));
        Self(numbers.collect())
    }

    fn number(&self, key: &str) -> i64 {
        self.0.get(key).copied().unwrap_or(-1)
    }

    /// Formats the content as ZooKeeper does. An extra `=` before any further keys keeps it readable for ZooKeeper 3.4.
    fn text(&self) -> String {
        let more: String = self
            .0
            .iter()
            .filter(|(key, _)| !["count", "bytes"].contains(&key.as_str()))
            .fold(String::new(), |text, (key, n)| format!("{text};{key}={n}"));
        let mark = if more.is_empty() { "" } else { "=" };
        format!("count={},bytes={}{mark}{more}", self.number("count"), self.number("bytes"))
    }
}

/// Returns the znode under /zookeeper/quota that holds the quota of `path`, as a server path that includes the chroot.
fn quota_path(client: &Client, path: &str) -> String {
    let path = if path == "/" { "" } else { path };
    format!("{ROOT}{}{path}", client.chroot())
}

pub(super) fn list_quota(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        path: &'a str,
        limits: StatsTrack,
        usage: StatsTrack,
    }
    let path = &words.args[0];
    let (root, place) = (shell.client.at_root(), quota_path(&shell.client, path));
    let json = shell.is_json(words);
    if !json {
        print_error(&format!("absolute path is {}{LIMITS}", name(&place)));
    }
    let read =
        |what: &str| root.get(&format!("{place}{what}"), false).map(|(data, _)| StatsTrack::parse(data.as_deref()));
    let (limits, usage) = match read(LIMITS).and_then(|limits| Ok((limits, read(STATS)?))) {
        Err(Error::Refused(ErrorCode::NoNode)) => {
            print_error(&format!("quota for {} does not exist.", name(path)));
            return Ok(());
        }
        other => other.at(path)?,
    };
    if json {
        print_json(&JsonOutput { path, limits, usage });
    } else {
        print_line(&format!("Output quota for {} {}", name(path), limits.text()));
        print_line(&format!("Output stat for {} {}", name(path), usage.text()));
    }
    Ok(())
}

pub(super) fn set_quota(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let path = &words.args[0];
    if path.starts_with(ROOT) {
        return Err(Failure::new(format!("cannot set a quota under the path: {ROOT}")));
    }
    let given: Vec<_> = KEYS.iter().filter(|(option, _)| words.has(option)).collect();
    let [(option, key)] = given[..] else {
        return Err(Failure::new("setquota takes exactly one limit: -n or -b (soft), -N or -B (hard)"));
    };
    let limit: i64 = words.number(option)?.unwrap_or(0);
    if option.eq_ignore_ascii_case("n") && limit <= 0 {
        return Err(Failure::new("the num quota must be greater than zero"));
    }
    if limit < 0 {
        return Err(Failure::new("the bytes quota must be greater than or equal to zero"));
    }
    if shell.client.exists(path, false).at(path)?.is_none() {
        return Err(Failure::new(format!("{path} does not exist.")));
    }
    let (root, place) = (shell.client.at_root(), quota_path(&shell.client, path));
    check_not_nested(&root, &place, path)?;
    let limits = format!("{place}{LIMITS}");
    let found = match root.get(&limits, false) {
        Err(Error::Refused(ErrorCode::NoNode)) => None,
        other => Some(StatsTrack::parse(other.at(path)?.0.as_deref())),
    };
    let is_new = found.is_none();
    let mut track = found.unwrap_or_else(|| StatsTrack(KEYS.iter().map(|(_, key)| ((*key).to_owned(), -1)).collect()));
    track.0.insert((*key).to_owned(), limit);
    if is_new {
        // Create the ancestors of the quota znode first.
        for (at, _) in place.match_indices('/').skip(3) {
            create_if_missing(&root, &place[..at], None)?;
        }
        create_if_missing(&root, &place, None)?;
        create_if_missing(&root, &limits, Some(track.text().as_bytes()))?;
        // The server computes the current usage when the stats znode is created.
        create_if_missing(&root, &format!("{place}{STATS}"), Some(b"count=0,bytes=0"))?;
    }
    let usage = StatsTrack::parse(root.get(&format!("{place}{STATS}"), false).at(path)?.0.as_deref());
    for (what, soft, hard) in [("count", "count", "countHardLimit"), ("bytes", "bytes", "byteHardLimit")] {
        let used = usage.number(what);
        if [soft, hard].iter().any(|key| (0..used).contains(&track.number(key))) {
            print_line(&format!("[Warning]: the {what} quota you create is less than the existing {what}:{used}"));
        }
    }
    if !is_new {
        root.set(&limits, Some(track.text().as_bytes()), -1).at(path)?;
    }
    Ok(())
}

fn create_if_missing(root: &Client, path: &str, data: Option<&[u8]>) -> Outcome {
    match root.create(path, data, vec![Acl::world(perm::ALL)], CreateMode::default()) {
        Err(Error::Refused(ErrorCode::NodeExists)) => Ok(()),
        other => other.map(|_| ()).at(path),
    }
}

/// Fails if an ancestor or a descendant of `path` has a quota. Only a znode's nearest quota applies, so nested quotas
/// would not work.
fn check_not_nested(root: &Client, place: &str, path: &str) -> Outcome {
    let has_quota = |place: &str| match root.exists(&format!("{place}{LIMITS}"), false).at(path) {
        Ok(found) => Ok(found.is_some()),
        Err(failure) => Err(failure),
    };
    let shown = |place: &str| place[ROOT.len()..].to_owned();
    for (at, _) in place.match_indices('/').skip(3) {
        if has_quota(&place[..at])? {
            return Err(Failure::new(format!("{path} has a parent {} which has a quota", shown(&place[..at]))));
        }
    }
    let below = match Subtree::read(root, place, false, usize::MAX).and_then(Subtree::require_complete) {
        Ok(tree) => tree.nodes,
        Err(failure) if failure.is_refused(ErrorCode::NoNode) => return Ok(()),
        Err(failure) => return Err(failure),
    };
    match below.iter().filter_map(|node| node.path.strip_suffix(LIMITS)).find(|other| *other != place) {
        Some(other) => Err(Failure::new(format!("{path} has a child {} which has a quota", shown(other)))),
        None => Ok(()),
    }
}

pub(super) fn del_quota(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let path = &words.args[0];
    let (root, place) = (shell.client.at_root(), quota_path(&shell.client, path));
    let limits = format!("{place}{LIMITS}");
    let data = match root.get(&limits, false) {
        Err(Error::Refused(ErrorCode::NoNode)) => {
            print_line(&format!("Quota does not exist for {}", name(path)));
            return Ok(());
        }
        other => other.at(path)?.0,
    };
    let given: Vec<_> = KEYS.iter().filter(|(option, _)| words.has(option)).collect();
    if !given.is_empty() {
        let mut track = StatsTrack::parse(data.as_deref());
        for (_, key) in given {
            track.0.insert((*key).to_owned(), -1);
        }
        return root.set(&limits, Some(track.text().as_bytes()), -1).map(|_| ()).at(path);
    }
    for what in [LIMITS, STATS] {
        match root.delete(&format!("{place}{what}"), -1) {
            Err(Error::Refused(ErrorCode::NoNode)) => {}
            other => other.at(path)?,
        }
    }
    // Delete the quota znode and its ancestors as long as they are empty.
    let mut empty = place.as_str();
    while empty != ROOT && root.children(empty, false).at(path)?.0.is_empty() {
        root.delete(empty, -1).at(path)?;
        empty = quorate_client::paths::parent(empty).unwrap_or(ROOT);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stats_track_round_trips() {
        let text = "count=5,bytes=-1=;byteHardLimit=1000;countHardLimit=-1";
        assert_eq!(StatsTrack::parse(Some(text.as_bytes())).text(), text);
        assert_eq!(StatsTrack::parse(Some(b"count=3,bytes=3")).text(), "count=3,bytes=3");
        assert_eq!(StatsTrack::parse(None).text(), "count=-1,bytes=-1");
    }
}
