//! The shell commands `export` and `import`.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_client::counters::{self, Lag};
use quorate_client::export::{Export, FORMAT};
use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::subtree::{Progress, Subtree};
use quorate_client::{Client, CreateMode, Error, Write};
use quorate_client::{frame_limit, paths};
use quorate_core::error::ErrorCode;
use quorate_core::wire::records::{Acl, Id, perm};
use quorate_support::encoding;
use quorate_support::input::{self, Limit};
use quorate_support::logging::print_error;
use quorate_support::text::{self, name};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use crate::Shell;
use crate::screen::print_step;
use crate::words::ParsedArgs;
use quorate_client::restore::Step;

/// The number of znodes whose data an export holds in memory at once.
const CHUNK: usize = 128;
/// The maximum number of existing znodes that an import error lists by name.
const CONFLICTS_LISTED_MAX: usize = 5;

pub(super) fn export(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let path = &words.args[0];
    let tree = Subtree::read(&shell.client, path, false, usize::MAX)?.require_complete()?;
    let export = Export::create(path, words.args.get(1).map(Path::new))?;
    write_all(&shell.client, path, &tree, !words.has("no-acl"), export)
}

fn write_all(client: &Client, root: &str, tree: &Subtree, with_acl: bool, mut export: Export) -> Outcome {
    // An export of the whole tree omits /zookeeper, which every server creates itself.
    let include_system = root != "/" || !client.chroot().is_empty();
    let nodes: Vec<_> = tree.nodes.iter().filter(|node| include_system || !paths::is_system(&node.path)).collect();
    let mut progress = Progress::new("exported");
    let mut ephemeral = 0;
    for chunk in nodes.chunks(CHUNK) {
        let mut values = Vec::new();
        let mut failed = root;
        let names = || chunk.iter().map(|node| node.path.as_str());
        let read = client.values_of_each(names(), |path, value| match value {
            // The znode was deleted after it was listed.
            Err(Error::Refused(ErrorCode::NoNode)) => Ok(()),
            Err(e) => {
                failed = path;
                Err(e)
            }
            Ok((_, stat)) if stat.ephemeral_owner != 0 => {
                ephemeral += 1;
                Ok(())
            }
            Ok((data, _)) => {
                values.push((path, data, None));
                Ok(())
            }
        });
        read.at(failed)?;
        if with_acl {
            let mut lists = Vec::new();
            let read = client.acls_of_each(values.iter().map(|(path, ..)| *path), |path, list| match list {
                Err(Error::Refused(ErrorCode::NoNode)) => {
                    lists.push(None);
                    Ok(())
                }
                Err(e) => {
                    failed = path;
                    Err(e)
                }
                Ok((list, _)) => {
                    lists.push(Some(list));
                    Ok(())
                }
            });
            read.at(failed)?;
            for (value, list) in values.iter_mut().zip(lists) {
                value.2 = list;
            }
            values.retain(|(.., list)| list.is_some());
        }
        for (path, data, list) in &values {
            if list.iter().flatten().any(is_hidden) {
                return Err(Failure::new(format!(
                    "cannot export the ACL of {path}: the server hides its password hashes from this session"
                ))
                .hint(
                    "authenticate with `addauth` as a user with ADMIN permission, or omit all ACLs with --no-acl; \
                     import then creates the znodes with world:anyone:cdrwa",
                ));
            }
            export.add(path, data.as_deref(), list.as_deref())?;
        }
        progress.add(chunk.len());
    }
    export.finish(ephemeral)
}

/// Returns whether the server masked this entry. A client without ADMIN permission sees `x` in place of a digest's hash
/// (docs/protocol/client.md 9.2).
fn is_hidden(acl: &Acl<'_>) -> bool {
    acl.id.scheme() == "digest" && acl.id.id().ends_with(":x")
}

/// The format version of an export, which is read before the rest of the document.
#[derive(Deserialize)]
struct Header {
    quorate_export: u32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    #[serde(rename = "quorate_export")]
    _format: IgnoredAny,
    /// Where the subtree was exported from.
    #[serde(rename = "path")]
    _origin: Option<IgnoredAny>,
    znodes: Vec<Znode>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Znode {
    path: String,
    /// `None` if the field is absent, `Some(None)` if it is null.
    #[serde(default, deserialize_with = "present")]
    data: Option<Option<String>>,
    data_base64: Option<String>,
    acl: Option<Vec<Entry>>,
}

fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(field).map(Some)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    scheme: String,
    id: String,
    perms: i32,
}

/// A znode to create or overwrite. A field that the document omits is `None`, and is not overwritten.
struct PlannedZnode {
    path: String,
    data: Option<Option<Vec<u8>>>,
    acl: Option<Vec<Acl<'static>>>,
    /// A temporary ACL to create the znode with, if its final ACL would prevent creating its children.
    temporary_acl: Option<Vec<Acl<'static>>>,
}

impl PlannedZnode {
    fn creation(&self) -> (&str, Write<'_>) {
        let acl = self.temporary_acl.as_deref().or(self.acl.as_deref()).unwrap_or_default();
        let data = self.data.as_ref().and_then(Option::as_deref);
        (&self.path, Write::Create { data, acl, mode: CreateMode::default() })
    }

    fn overwrites(&self) -> impl Iterator<Item = (&str, Write<'_>)> {
        let data = self.data.as_ref().map(|data| Write::Set(data.as_deref()));
        data.into_iter().chain(self.acl.as_deref().map(Write::SetAcl)).map(|write| (self.path.as_str(), write))
    }
}

/// Reads an export from `file` or from standard input. `stdin_is_free` is true if the shell is not reading its commands
/// from standard input.
fn read_document(file: Option<&str>, stdin_is_free: bool) -> Result<Document, String> {
    let shown = file.unwrap_or("standard input");
    let read = match file {
        Some(file) => input::read(file, Limit::EXPORT),
        None if !stdin_is_free || io::stdin().is_terminal() => {
            return Err("import needs a file: import PATH FILE".to_owned());
        }
        None => input::read_stdin(Limit::EXPORT),
    };
    let bytes = encoding::as_utf8(read.map_err(|e| format!("{shown}: {e}"))?);
    let invalid = |e: serde_json::Error| format!("{shown}: not a valid export: {e}; nothing was written");
    let Header { quorate_export: format } = serde_json::from_slice(&bytes).map_err(invalid)?;
    if format != FORMAT {
        return Err(format!(
            "{shown}: unsupported export format {format}; import it with the newer Quorate version that wrote it"
        ));
    }
    serde_json::from_slice(&bytes).map_err(invalid)
}

fn planned(document: Document, root: &str) -> Result<Vec<PlannedZnode>, String> {
    let mut planned = Vec::with_capacity(document.znodes.len());
    let mut seen = BTreeSet::new();
    for znode in document.znodes {
        let invalid = |why: &str| format!("{:?} in the document: {why}; nothing was written", znode.path);
        let path = paths::absolute(root, &znode.path);
        if !znode.path.is_empty() {
            paths::check(&znode.path).and_then(|()| paths::check(&path)).map_err(|why| invalid(&why))?;
        }
        if !seen.insert(path.clone()) {
            return Err(invalid("the path appears twice"));
        }
        let data = match (znode.data, znode.data_base64) {
            (Some(Some(_)), Some(_)) => return Err(invalid("it has both data and data_base64")),
            (_, Some(text)) => Some(Some(STANDARD.decode(text).map_err(|e| invalid(&format!("data_base64: {e}")))?)),
            (data, None) => data.map(|data| data.map(String::into_bytes)),
        };
        if znode.acl.as_ref().is_some_and(Vec::is_empty) {
            return Err(invalid("its ACL is empty"));
        }
        let entry = |e: Entry| Acl { perms: e.perms, id: Id { scheme: Some(e.scheme.into()), id: Some(e.id.into()) } };
        let acl = znode.acl.map(|list| list.into_iter().map(entry).collect());
        planned.push(PlannedZnode { path, data, acl, temporary_acl: None });
    }
    Ok(planned)
}

pub(super) fn import(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let root = &words.args[0];
    paths::check(root).map_err(Error::Invalid).at(root)?;
    let (skip, overwrite) = (words.has("skip"), words.has("overwrite"));
    if skip && overwrite {
        return Err(Failure::new("--skip and --overwrite cannot be combined"));
    }
    let document = read_document(words.args.get(1).map(String::as_str), !shell.options.command.is_empty())?;
    let mut planned = planned(document, root)?;
    let client = &shell.client;
    check_parents(client, &planned)?;
    let mut found = BTreeSet::new();
    let read = client.stats_of_each(planned.iter().map(|new| new.path.as_str()), |path, stat| {
        // A znode whose ACL denies the read still exists.
        if !matches!(stat, Err(Error::Refused(ErrorCode::NoAuth))) && stat?.is_none() {
            return Ok(());
        }
        found.insert(path.to_owned());
        Ok(())
    });
    read.at(root)?;
    // The root znode always exists, so it is not a conflict.
    let conflicts: Vec<&String> = found.iter().filter(|path| *path != "/").collect();
    if !(conflicts.is_empty() || skip || overwrite) {
        let named: Vec<_> = conflicts.iter().take(CONFLICTS_LISTED_MAX).map(|path| name(path)).collect();
        let more = conflicts.len() - named.len();
        let more = if more == 0 { String::new() } else { format!(" and {more} more") };
        return Err(Failure::new(format!("Node already exists: {}{more}", named.join(", "))).hint(
            "nothing was written; pass --skip to leave existing znodes unchanged, pass --overwrite to replace \
             their data and ACLs, or import to another path",
        ));
    }
    plan_temporary_acls(client, &mut planned)?;
    let numbers = highest_numbers(&planned);
    let (old, new): (Vec<PlannedZnode>, Vec<PlannedZnode>) =
        planned.into_iter().partition(|new| found.contains(&new.path));
    let overwritten = if overwrite { old.as_slice() } else { &[] };
    frame_limit::check(
        client,
        new.iter().map(PlannedZnode::creation).chain(overwritten.iter().flat_map(PlannedZnode::overwrites)),
    )?;
    if words.has("dry-run") {
        for (action, znodes) in [("create", new.as_slice()), ("overwrite", overwritten)] {
            znodes.iter().for_each(|znode| print_step(&Step { action, path: &znode.path }, shell.is_json(words)));
        }
        print_error(&format!(
            "{} would be created, {} overwritten",
            text::count(new.len() as u64, "znode"),
            overwritten.len()
        ));
        return Ok(());
    }
    let created = create_all(client, root, &new, &numbers)?;
    for (done, znode) in overwritten.iter().enumerate() {
        // Send one write at a time, so that the ACL is not changed if the server rejects the data.
        let written = znode.overwrites().try_for_each(|write| client.write_each([write], |_, answer| answer));
        written.at(&znode.path).map_err(|failure| Failure {
            text: format!(
                "{}\n{} created and {done} overwritten before this error",
                failure.text,
                text::count(created, "znode")
            ),
            ..failure
        })?;
    }
    let rest = match (old.len() as u64, overwrite) {
        (0, _) => String::new(),
        (left, false) => format!("; {} left unchanged", text::count(left, "znode")),
        (changed, true) => format!("; {} overwritten", text::count(changed, "znode")),
    };
    print_error(&format!("imported {}{rest}", text::count(created, "znode")));
    Ok(())
}

/// Fails unless each znode's parent comes earlier in the document or exists.
fn check_parents(client: &Client, planned: &[PlannedZnode]) -> Outcome {
    let mut known = BTreeSet::new();
    for new in planned {
        if let Some(parent) = paths::parent(&new.path)
            && known.insert(parent)
            && client.exists(parent, false) == Ok(None)
        {
            return Err(Failure::new(format!("Node does not exist: {parent}")).hint(format!(
                "create {parent} first, or list it in the document before its children; nothing was written"
            )));
        }
        known.insert(new.path.as_str());
    }
    Ok(())
}

/// Returns the highest sequence number under each parent of znodes with sequential names.
fn highest_numbers(planned: &[PlannedZnode]) -> BTreeMap<String, u64> {
    let mut highest = BTreeMap::new();
    for (parent, number) in planned.iter().filter_map(|new| paths::parent(&new.path).zip(counters::number(&new.path))) {
        let entry = highest.entry(parent.to_owned()).or_insert(number);
        *entry = number.max(*entry);
    }
    highest
}

/// Makes new sequential names sort after the imported ones. An export has no counters, and a name can end in ten digits
/// by chance, so a counter that cannot be raised is only a warning.
fn raise_counters(client: &Client, numbers: &BTreeMap<String, u64>) -> Outcome {
    let mut progress = Progress::new("raising sequence counters: created and deleted");
    let mut budget = counters::TOTAL_MAX;
    for (parent, highest) in numbers {
        let counter = match client.exists(parent, false) {
            Err(Error::Refused(_)) => None,
            stat => stat.at(parent)?.as_ref().map(counters::of),
        };
        let missing = (highest + 1).saturating_sub(counter.unwrap_or(0));
        if missing == 0 {
            continue;
        }
        let lag = Lag { parent: parent.clone(), missing };
        if counter.is_some() && missing <= budget && counters::raise(client, &lag, &mut progress)?.is_ok() {
            budget -= missing;
        } else {
            print_error(&format!(
                "warning: the sequence counter of {} was not raised to {highest}: new sequential znodes there may \
                 collide with imported ones or sort before them",
                name(parent)
            ));
        }
    }
    Ok(())
}

/// Plans a temporary ACL for each parent whose ACL may prevent creating its children. It adds all permissions for this
/// client's IP address until the import is complete.
fn plan_temporary_acls(client: &Client, planned: &mut [PlannedZnode]) -> Outcome {
    let parents: BTreeSet<String> =
        planned.iter().filter_map(|new| paths::parent(&new.path)).map(str::to_owned).collect();
    // Raising a counter also reads the parent and deletes a child.
    let needed = perm::CREATE | perm::DELETE | perm::READ;
    let is_open = |acl: &Acl<'_>| acl.id.scheme() == "world" && acl.perms & needed == needed;
    let is_closed = |new: &PlannedZnode| new.acl.as_ref().is_some_and(|acl| !acl.iter().any(is_open));
    let closed = planned.iter_mut().filter(|new| parents.contains(&new.path) && is_closed(new));
    let mut own = None;
    for new in closed {
        let own = match &own {
            Some(own) => own,
            None => {
                let ids = client.who_am_i().at("")?;
                let id = ids.into_iter().find(|id| id.scheme() == "ip");
                let id = id.ok_or_else(|| {
                    "cannot grant temporary permissions for the import: the server does not report this \
                         session's IP address"
                        .to_owned()
                })?;
                own.insert(Acl { perms: perm::ALL, id })
            }
        };
        new.temporary_acl = Some(new.acl.iter().flatten().cloned().chain([own.clone()]).collect());
    }
    Ok(())
}

/// Creates the znodes in order, raises the sequence counters, and replaces temporary ACLs with the final ones. Returns
/// the number of znodes created.
fn create_all(client: &Client, root: &str, new: &[PlannedZnode], numbers: &BTreeMap<String, u64>) -> Outcome<u64> {
    let mut progress = Progress::new("imported");
    let mut created = BTreeSet::new();
    let (mut outcome, stopped) = (Ok(()), Cell::new(false));
    // After a failure, the requests in flight still create znodes. Those must be counted and get their final ACL too.
    let sent =
        client.write_each(new.iter().map(PlannedZnode::creation).take_while(|_| !stopped.get()), |path, answer| {
            if answer.is_ok() {
                created.insert(path);
                progress.add(1);
            } else if !stopped.replace(true) {
                outcome = answer.at(path);
            }
            Ok(())
        });
    let mut outcome = outcome.and(sent.at(root)).and_then(|()| raise_counters(client, numbers));
    for znode in new.iter().filter(|n| n.temporary_acl.is_some() && created.contains(n.path.as_str())) {
        let acl = znode.acl.clone().unwrap_or_default();
        outcome = outcome.and(client.set_acl(&znode.path, acl, -1).map(|_| ()).at(&znode.path));
    }
    let created = created.len() as u64;
    outcome.map(|()| created).map_err(|failure| {
        let text = format!("{}\n{} created before this error", failure.text, text::count(created, "znode"));
        Failure { text, ..failure }
    })
}
