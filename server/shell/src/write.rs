//! The shell commands that change znodes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::subtree::Subtree;
use quorate_client::{Client, CreateMode, Error, Write};
use quorate_client::{frame_limit, paths};
use quorate_core::error::ErrorCode;
use quorate_core::wire::records::{Acl, Id, perm};
use quorate_support::logging::print_error;
use quorate_support::text;
use quorate_support::text::name;

use crate::Shell;
use crate::read::print_stat;
use crate::screen::print_step;
use crate::words::ParsedArgs;
use quorate_client::restore::Step;

/// The longest TTL that a server can store, in ms.
const TTL_MAX: i64 = 0xff_ffff_ffff;

/// The znodes that no server lets a client delete. The root is "".
const RESERVED: [&str; 4] = ["", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];

/// Parses an ACL of the form `scheme:id:perms,...`. zkCli skips invalid entries and stores the rest. This function
/// fails instead, because a partial ACL may not protect the znode.
pub(super) fn parse_acl(text: &str) -> Outcome<Vec<Acl<'static>>> {
    text.split(',').map(parse_entry).collect()
}

fn parse_entry(entry: &str) -> Outcome<Acl<'static>> {
    let parts = entry.split_once(':').and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)));
    let Some((scheme, (id, letters))) = parts else {
        return Err(Failure::new(format!("{entry} does not have the form scheme:id:perm"))
            .hint("for example world:anyone:r or digest:USER:HASH:cdrwa; nothing was changed"));
    };
    let mut perms = 0;
    for letter in letters.chars() {
        perms |= match letter {
            'r' => perm::READ,
            'w' => perm::WRITE,
            'c' => perm::CREATE,
            'd' => perm::DELETE,
            'a' => perm::ADMIN,
            _ => {
                return Err(Failure::new(format!("Unknown perm type: {letter}"))
                    .hint("c create, d delete, r read, w write, a admin; nothing was changed"));
            }
        };
    }
    Ok(Acl { perms, id: Id { scheme: Some(scheme.to_owned().into()), id: Some(id.to_owned().into()) } })
}

pub(super) fn create(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let mode = CreateMode {
        ephemeral: words.has("e"),
        sequential: words.has("s"),
        container: words.has("c"),
        ttl: words.number("t").map_err(|_| "-t argument must be a long value".to_owned())?,
    };
    if mode.container && (mode.ephemeral || mode.sequential) {
        return Err(Failure::new("-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential."));
    }
    if let Some(ttl) = mode.ttl {
        if mode.ephemeral || mode.container {
            let other = if mode.ephemeral { "Ephemeral" } else { "Container" };
            return Err(Failure::new(format!("TTLs cannot be used with {other} znodes")));
        }
        if !(1..=TTL_MAX).contains(&ttl) {
            return Err(Failure::new(format!("ttl must be positive and cannot be larger than: {TTL_MAX}")));
        }
    }
    let path = &words.args[0];
    let data = words.args.get(1).map(String::as_bytes);
    let acl = words.args.get(2).map_or_else(|| Ok(vec![Acl::world(perm::ALL)]), |text| parse_acl(text))?;
    frame_limit::check(&shell.client, [(path.as_str(), Write::Create { data, acl: &acl, mode })])?;
    let created = shell.client.create(path, data, acl, mode).at(path).map_err(|failure| match paths::parent(path) {
        Some(parent) if failure.is_refused(ErrorCode::NoNode) => {
            failure.hint(format!("the parent must exist first: create {parent}"))
        }
        _ => failure,
    })?;
    shell.has_ephemerals |= mode.ephemeral;
    print_error(&format!("Created {}", name(&created)));
    Ok(())
}

pub(super) fn set(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let (path, value) = (&words.args[0], &words.args[1]);
    let data = if words.has("b") {
        STANDARD.decode(value).map_err(|e| format!("-b expects base64 data: {e}"))?
    } else {
        value.clone().into_bytes()
    };
    frame_limit::check(&shell.client, [(path.as_str(), Write::Set(Some(&data)))])?;
    let stat = shell.client.set(path, Some(&data), words.number("v")?.unwrap_or(-1)).at(path)?;
    if words.has("s") {
        print_stat(&stat);
    }
    Ok(())
}

pub(super) fn delete(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let mut version = words.number("v")?;
    if let Some(extra) = words.args.get(1) {
        let (None, Ok(old_style)) = (version, extra.parse()) else {
            return Err(Failure::new(format!("delete: unexpected argument {extra:?}; nothing was changed"))
                .hint("delete takes one path; put quotation marks around a path that has spaces"));
        };
        print_error(&"'delete path [version]' has been deprecated. Please use 'delete [-v version] path' instead.");
        version = Some(old_style);
    }
    let path = &words.args[0];
    shell.client.delete(path, version.unwrap_or(-1)).at(path)
}

pub(super) fn delete_all(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let batch = words.number::<i32>("b").map_err(|_| "-b argument must be an int value".to_owned())?;
    let (client, path) = (&shell.client, &words.args[0]);
    // Fail early. Otherwise the command would delete all descendants and only then fail on the reserved znode.
    if RESERVED.contains(&format!("{}{path}", client.chroot()).trim_end_matches('/')) {
        return Err(Failure::new(format!(
            "Failed to delete some node(s) in the subtree!\n{path} cannot be deleted; nothing was changed"
        ))
        .hint("run deleteall on each child that you want to delete"));
    }
    let tree = Subtree::read_all(client, path)?.require_complete()?;
    // Delete children before their parents.
    let all: Vec<String> = tree.nodes.into_iter().rev().map(|node| node.path).collect();
    if words.has("dry-run") {
        all.iter().for_each(|path| print_step(&Step { action: "delete", path }, shell.is_json(words)));
        print_error(&format!("{} would be deleted", text::count(all.len() as u64, "znode")));
        return Ok(());
    }
    // The subtree is listed first even for a recursive remove, which would also delete znodes that the user cannot
    // read.
    let fits_one_batch = batch.is_none_or(|batch| usize::try_from(batch).is_ok_and(|batch| all.len() <= batch));
    if fits_one_batch && client.remove_recursive(path, all.len()).at(path)? {
        return Ok(());
    }
    // Probing for a raised `jute.maxbuffer` may cost a connection, so do it only if the user chose the batch size.
    let bytes_max = if batch.is_some() { usize::MAX } else { frame_limit::DEFAULT };
    let count_max = usize::try_from(batch.unwrap_or(1000)).unwrap_or(1).max(1);
    let longest = batches(client, &all, count_max, bytes_max).map(|(_, bytes)| bytes).max();
    let bytes_max = frame_limit::accepted(client, longest.unwrap_or(0))?;
    let mut progress = quorate_client::subtree::Progress::new("deleted");
    let mut deleted = 0;
    for (paths, _) in batches(client, &all, count_max, bytes_max) {
        delete_batch(client, path, paths).map_err(|mut failure| {
            if deleted > 0 {
                failure.text += &format!("\n{deleted} of {} znodes were deleted before that", all.len());
            }
            failure
        })?;
        deleted += paths.len();
        progress.add(paths.len());
    }
    Ok(())
}

/// Splits paths into multis of limited size, each with at least one path, and gives each request's length in bytes.
fn batches<'a>(
    client: &'a Client,
    mut paths: &'a [String],
    count_max: usize,
    bytes_max: usize,
) -> impl Iterator<Item = (&'a [String], usize)> {
    std::iter::from_fn(move || {
        let (mut count, mut bytes) = (0, frame_limit::MULTI_OVERHEAD);
        for path in paths.iter().take(count_max) {
            let more = client.request_len(path, Write::Delete) + frame_limit::OPERATION_OVERHEAD;
            if count > 0 && bytes + more > bytes_max {
                break;
            }
            count += 1;
            bytes += more;
        }
        paths.split_off(..count).filter(|batch| !batch.is_empty()).map(|batch| (batch, bytes))
    })
}

fn delete_batch(client: &Client, root: &str, paths: &[String]) -> Outcome {
    let Err((failed, code)) = client.delete_together(paths).at(root)? else { return Ok(()) };
    // These two errors mean that another client is changing the subtree.
    let is_concurrent = code == ErrorCode::NoNode || code == ErrorCode::NotEmpty;
    let why = Err::<(), _>(Error::Refused(code)).at(&failed).err().map(|f| f.text).unwrap_or_default();
    let failure = Failure::new(format!("Failed to delete some node(s) in the subtree!\n{why}"));
    Err(if is_concurrent { failure.hint("another client is changing this subtree; try again") } else { failure })
}

pub(super) fn set_acl(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let path = &words.args[0];
    let acl = parse_acl(&words.args[1])?;
    let version = words.number("v")?.unwrap_or(-1);
    frame_limit::check(&shell.client, [(path.as_str(), Write::SetAcl(&acl))])?;
    if !words.has("R") {
        let stat = shell.client.set_acl(path, acl, version).at(path)?;
        if words.has("s") {
            print_stat(&stat);
        }
        return Ok(());
    }
    let tree = Subtree::read(&shell.client, path, false, usize::MAX)?.require_complete()?;
    let mut failures = Vec::new();
    for node in &tree.nodes {
        match shell.client.set_acl(&node.path, acl.clone(), version).at(&node.path) {
            Ok(stat) if words.has("s") && node.path == *path => print_stat(&stat),
            Ok(_) => {}
            // Continue with the remaining znodes, as zkCli does.
            Err(failure) => failures.push(failure),
        }
    }
    let changed = tree.nodes.len() - failures.len();
    let Some(mut failure) = failures.into_iter().next() else { return Ok(()) };
    if changed > 0 {
        failure.text += &format!("\nthe ACL of {changed} of {} znodes was changed", tree.nodes.len());
    }
    Err(failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acls_are_parsed() {
        let acl = parse_acl("ip:127.0.0.1:cdrwa,digest:u:pw=:r").unwrap();
        let shown: Vec<_> = acl.iter().map(|a| (a.id.scheme(), a.id.id(), a.perms)).collect();
        assert_eq!(shown, [("ip", "127.0.0.1", perm::ALL), ("digest", "u:pw=", perm::READ)]);
        for (text, want) in [("world:anyone", "world:anyone does not have the form"), ("world:anyone:rx", "type: x")] {
            assert!(parse_acl(text).unwrap_err().text.contains(want), "{text}");
        }
    }
}
