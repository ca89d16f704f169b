//! Reads the live znodes that a restore covers, and compares each with the source.

use std::collections::HashSet;

use quorate_core::error::ErrorCode;
use quorate_core::tree::{NodeRef, SharedAcl};
use quorate_core::wire::client::virtual_znodes::{KIND, kind};
use quorate_core::wire::records::{Acl, Stat};

use super::goal::Goal;
use super::quotas::is_quota;
use crate::failure::{At as _, Outcome};
use crate::paths::{self, is_system};
use crate::subtree::Progress;
use crate::{Client, Error};

/// The znode that holds the ensemble's configuration. A restore leaves its data alone, so the running ensemble keeps
/// its members.
const CONFIG: &str = "/zookeeper/config";

/// A live znode.
pub(super) struct Znode<'t> {
    pub(super) path: String,
    /// The index of its parent, unless it is the root of the subtree.
    pub(super) parent: Option<usize>,
    pub(super) stat: Stat,
    /// The znode of the source that belongs at this path.
    pub(super) source: Option<NodeRef<'t>>,
    /// Its ACL, if that is needed and known. Equal lists share one allocation.
    pub(super) acl: Option<SharedAcl>,
    pub(super) has_other_value: bool,
    pub(super) has_other_acl: bool,
    /// Its kind, if the server has reported another one than the source's.
    pub(super) other_kind: Option<String>,
}

impl Znode<'_> {
    pub(super) const fn is_ephemeral(&self) -> bool {
        self.stat.ephemeral_owner != 0
    }

    /// Returns whether this is the source's own znode, and not another one at its path.
    pub(super) fn is_original(&self) -> bool {
        self.source.is_some_and(|source| is_same_znode(&self.stat, &source))
    }

    /// Returns whether a znode of the source belongs here whose kind may be another one.
    pub(super) fn may_have_other_kind(&self) -> bool {
        self.source.is_some()
            && !self.is_ephemeral()
            && !self.is_original()
            && self.path != "/"
            && !is_system(&self.path)
    }
}

/// Returns whether one transaction created both znodes. Built-in znodes have no such transaction.
fn is_same_znode(stat: &Stat, source: &NodeRef<'_>) -> bool {
    let old = source.persisted();
    stat.ctime != 0 && (stat.czxid, stat.ctime) == (old.czxid, old.ctime)
}

/// Returns whether the server maintains this znode's data itself. The usage of a quota also counts ephemeral znodes,
/// which are not restored.
fn is_maintained(path: &str) -> bool {
    path == CONFIG || (is_quota(path) && path.ends_with("/zookeeper_stats"))
}

/// Reads the subtree in breadth-first order. A znode that changes meanwhile keeps the stat that was read first, so the
/// change that is planned for it fails, and the next plan corrects that.
pub(super) fn read<'t>(client: &Client, goal: &Goal<'t>, reports_kinds: bool) -> Outcome<Vec<Znode<'t>>> {
    let mut znodes = list(client, goal)?;
    compare_values(client, &mut znodes)?;
    compare_acls(client, &mut znodes)?;
    if reports_kinds {
        compare_kinds(client, &mut znodes)?;
    }
    Ok(znodes)
}

/// Returns `None` for a znode that was just deleted, and notes the path of any other error in `failed`.
fn unless_deleted<T>(result: Result<T, Error>, path: &str, failed: &mut String) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Refused(ErrorCode::NoNode)) => Ok(None),
        other => other.map(Some).inspect_err(|_| path.clone_into(failed)),
    }
}

fn list<'t>(client: &Client, goal: &Goal<'t>) -> Outcome<Vec<Znode<'t>>> {
    let (mut znodes, mut level) = (Vec::new(), vec![(goal.to.to_owned(), None)]);
    let (mut progress, mut failed) = (Progress::new("found"), String::new());
    while !level.is_empty() {
        let (mut parents, mut next) = (level.iter().map(|(_, parent)| *parent), Vec::new());
        let read = client.children_of_each(level.iter().map(|(path, _)| path.as_str()), false, |path, listed| {
            progress.add(1);
            let parent = parents.next().flatten();
            let Some((mut names, stat)) = unless_deleted(listed, path, &mut failed)? else { return Ok(()) };
            names.sort_unstable();
            let children = names.iter().map(|name| paths::child(path, name)).filter(|child| goal.covers(child));
            next.extend(children.map(|child| (child, Some(znodes.len()))));
            znodes.push(Znode {
                path: path.to_owned(),
                parent,
                stat,
                source: goal.node(path),
                acl: None,
                has_other_value: false,
                has_other_acl: false,
                other_kind: None,
            });
            Ok(())
        });
        read.at(&failed)?;
        level = next;
    }
    Ok(znodes)
}

/// Reads only the values that the stats leave in doubt.
fn compare_values(client: &Client, znodes: &mut [Znode<'_>]) -> Outcome {
    let mut doubtful = Vec::new();
    for znode in znodes.iter_mut().filter(|znode| !znode.is_ephemeral() && !is_maintained(&znode.path)) {
        let Some(source) = znode.source else { continue };
        let (old, new) = (source.stat(), znode.stat);
        if old.data_length != new.data_length {
            znode.has_other_value = true;
        } else if !znode.is_original() || (old.mzxid, old.mtime, old.version) != (new.mzxid, new.mtime, new.version) {
            doubtful.push((znode.path.as_str(), (source, &mut znode.has_other_value)));
        }
    }
    let (paths, results): (Vec<_>, Vec<_>) = doubtful.into_iter().unzip();
    let (mut results, mut failed) = (results.into_iter(), String::new());
    let read = client.values_of_each(paths, |path, value| {
        let value = unless_deleted(value, path, &mut failed)?;
        if let Some((source, differs)) = results.next() {
            *differs = value.is_none_or(|(data, _)| data.as_deref() != source.data());
        }
        Ok(())
    });
    read.at(&failed)
}

/// Reads the ACLs that may differ from the source's, and those that decide whether children can be deleted.
fn compare_acls(client: &Client, znodes: &mut [Znode<'_>]) -> Outcome {
    let mut unknown = Vec::new();
    for znode in znodes.iter_mut().filter(|znode| !znode.is_ephemeral()) {
        match znode.source {
            Some(source) if znode.is_original() && znode.stat.aversion == 0 && source.persisted().aversion == 0 => {
                znode.acl = Some(source.shared_acl().clone());
            }
            None if znode.stat.num_children == 0 => {}
            source => unknown.push((znode.path.as_str(), (source, &mut znode.acl, &mut znode.has_other_acl))),
        }
    }
    let (paths, results): (Vec<_>, Vec<_>) = unknown.into_iter().unzip();
    let (mut results, mut failed) = (results.into_iter(), String::new());
    let mut distinct: HashSet<SharedAcl> = HashSet::new();
    let read = client.acls_of_each(paths, |path, list| {
        let list = unless_deleted(list, path, &mut failed)?;
        let (Some((source, acl, differs)), Some((list, _))) = (results.next(), list) else { return Ok(()) };
        *differs = source.is_some_and(|source| source.acl() != list.as_slice());
        if !is_masked(&list) {
            let shared = distinct.get(list.as_slice()).cloned().unwrap_or_else(|| list.into());
            distinct.insert(shared.clone());
            *acl = Some(shared);
        }
        Ok(())
    });
    read.at(&failed)
}

/// Returns whether the server has hidden password hashes, so that different ACLs can look equal.
fn is_masked(list: &[Acl<'_>]) -> bool {
    list.iter().any(|entry| entry.id.scheme() == "digest" && entry.id.id().ends_with(":x"))
}

fn compare_kinds(client: &Client, znodes: &mut [Znode<'_>]) -> Outcome {
    let doubtful = znodes.iter().filter(|znode| znode.may_have_other_kind());
    let paths: Vec<String> = doubtful.map(|znode| format!("{KIND}{}", znode.path)).collect();
    let (mut doubtful, mut failed) = (znodes.iter_mut().filter(|znode| znode.may_have_other_kind()), String::new());
    let read = client.values_of_each(paths.iter().map(String::as_str), |_, value| {
        let Some(znode) = doubtful.next() else { return Ok(()) };
        if let Some((Some(text), _)) = unless_deleted(value, &znode.path, &mut failed)?
            && znode.source.is_some_and(|source| kind(source.owner()).as_bytes() != text)
        {
            znode.other_kind = Some(String::from_utf8_lossy(&text).into_owned());
        }
        Ok(())
    });
    read.at(&failed)
}

/// Returns whether both trees have data, but neither the subtree nor the top level has a znode of the source.
pub(super) fn is_foreign(client: &Client, goal: &Goal<'_>, znodes: &[Znode<'_>]) -> Outcome<bool> {
    let top = goal.tree.node("/").map_or(0, |root| root.children().filter(|name| *name != "zookeeper").count());
    if top == 0 || znodes.iter().any(Znode::is_original) {
        return Ok(false);
    }
    let names = match client.children("/", false) {
        Err(Error::Refused(_)) => return Ok(false),
        listed => listed.at("/")?.0,
    };
    let paths: Vec<String> = names.iter().map(|name| paths::child("/", name)).filter(|path| !is_system(path)).collect();
    let (mut has_data, mut may_share) = (false, false);
    let read = client.stats_of_each(paths.iter().map(String::as_str), |path, stat| {
        let source = goal.tree.node(path);
        match stat {
            Err(Error::Refused(_)) => may_share |= source.is_some(),
            stat => {
                let Some(stat) = stat? else { return Ok(()) };
                has_data |= stat.ephemeral_owner == 0;
                may_share |= source.is_some_and(|source| is_same_znode(&stat, &source));
            }
        }
        Ok(())
    });
    read.at("/").map(|()| has_data && !may_share)
}
