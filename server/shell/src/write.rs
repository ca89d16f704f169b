//! The shell commands that change znodes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::subtree::Subtree;
use quorate_client::{CreateMode, Write};
use quorate_client::{frame_limit, paths};
use quorate_core::error::ErrorCode;
use quorate_core::wire::records::{Acl, Id, perm};
use quorate_support::logging::print_error;
use quorate_support::text::name;

use crate::Shell;
use crate::read::print_stat;
use crate::words::ParsedArgs;

/// The longest TTL that a server can store, in ms.
const TTL_MAX: i64 = 0xff_ffff_ffff;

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
