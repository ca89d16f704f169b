//! The shell commands `export` and `import`.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _};
use std::path::Path;

use quorate_client::counters;
use quorate_client::export::Export;
use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::import::{Document, PlannedZnode};
use quorate_client::subtree::{Progress, Subtree};
use quorate_client::{Client, Error};
use quorate_client::{frame_limit, paths};
use quorate_core::error::ErrorCode;
use quorate_core::wire::records::{Acl, perm};
use quorate_support::input::{self, Limit};
use quorate_support::logging::print_error;
use quorate_support::text::{self, name};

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
    Document::parse(read.map_err(|e| format!("{shown}: {e}"))?).map_err(|why| format!("{shown}: {why}"))
}

pub(super) fn import(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let root = &words.args[0];
    paths::check(root).map_err(Error::Invalid).at(root)?;
    let (skip, overwrite) = (words.has("skip"), words.has("overwrite"));
    if skip && overwrite {
        return Err(Failure::new("--skip and --overwrite cannot be combined"));
    }
    let document = read_document(words.args.get(1).map(String::as_str), !shell.options.command.is_empty())?;
    let mut planned = document.plan(root)?;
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
    let numbers = counters::highest_numbers(planned.iter().map(|new| new.path.as_str()));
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
    let warn = |what: String| print_error(&format!("warning: {what}"));
    let mut outcome = outcome.and(sent.at(root)).and_then(|()| counters::raise_above(client, numbers, warn));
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
