//! Checks that the ACLs let a restore make all its changes.
//!
//! Only the servers know what a session's identities match, so the leader is asked: each trial is a request that
//! fails whatever the answer, and whose error shows whether the ACL was the reason. One trial stands for all znodes
//! with the same ACL.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quorate_core::error::ErrorCode;
use quorate_core::tree::SharedAcl;
use quorate_core::wire::records::{Acl, op, perm};
use quorate_support::text::{self, name};

use super::change::{CREATE_EMPTY, encode, encode_part, end_trial, refusal};
use crate::failure::{At as _, Failure, Outcome};
use crate::{Client, CreateMode, Error, Write, paths};

/// The name of the znodes that trials pretend to create.
const TRIAL: &str = "quorate-restore-trial";

/// A permission that the restore needs on a live znode.
#[derive(Debug)]
struct OnLive<'t> {
    path: String,
    /// A write that needs it. A creation or deletion stands for that of a child.
    write: Write<'t>,
    /// The version that the write is planned for.
    version: i32,
}

/// An ACL that the restore writes.
#[derive(Debug)]
struct NewAcl<'t> {
    /// A znode that gets it, and needs the permissions.
    path: String,
    acl: &'t [Acl<'static>],
    /// The permissions that it must grant: none, CREATE, or CREATE and DELETE.
    needed: i32,
}

/// The permissions that a restore needs.
#[derive(Debug, Default)]
pub(super) struct Permissions<'t> {
    live: Vec<OnLive<'t>>,
    /// The permissions in `live`, each with the address of its ACL or the path of a znode whose ACL is unknown.
    asked: HashSet<(i32, Result<usize, String>)>,
    new: Vec<NewAcl<'t>>,
    /// The indexes in `new`, by the address of the ACL.
    indexes: HashMap<usize, usize>,
}

const fn permission(write: Write<'_>) -> (i32, &'static str) {
    match write {
        Write::Create { .. } => (perm::CREATE, "create children of"),
        Write::Delete => (perm::DELETE, "delete children of"),
        Write::Set(_) => (perm::WRITE, "set the value of"),
        Write::SetAcl(_) => (perm::ADMIN, "set the ACL of"),
    }
}

fn is_anyone(entry: &Acl<'_>) -> bool {
    (entry.id.scheme(), entry.id.id()) == ("world", "anyone")
}

fn grants_anyone(acl: &[Acl<'_>], needed: i32) -> bool {
    let granted = acl.iter().filter(|entry| is_anyone(entry)).fold(0, |all, entry| all | entry.perms);
    acl.is_empty() || granted & needed == needed
}

impl<'t> Permissions<'t> {
    /// Notes that the ACL of the live znode `path` must allow `write`.
    pub(super) fn need_on_live(&mut self, path: &str, acl: Option<&SharedAcl>, write: Write<'t>, version: i32) {
        let needed = permission(write).0;
        if !acl.is_some_and(|acl| grants_anyone(acl, needed))
            && self.asked.insert((needed, acl.map(|acl| Arc::as_ptr(acl).addr()).ok_or_else(|| path.to_owned())))
        {
            self.live.push(OnLive { path: path.to_owned(), write, version });
        }
    }

    /// Notes that the znode `path` gets an ACL, which must be valid and grant the permissions `needed`.
    pub(super) fn need_on_new(&mut self, path: &str, acl: &'t [Acl<'static>], needed: i32) {
        if acl.iter().all(is_anyone) && grants_anyone(acl, needed) {
            return;
        }
        let index = *self.indexes.entry(acl.as_ptr().addr()).or_insert(self.new.len());
        match self.new.get_mut(index) {
            None => self.new.push(NewAcl { path: path.to_owned(), acl, needed }),
            Some(known) if known.needed | needed == known.needed => {}
            Some(known) => (known.path, known.needed) = (path.to_owned(), known.needed | needed),
        }
    }

    /// Fails if a permission is missing or an ACL is invalid. Returns a znode whose new ACL could not be tried, if any.
    pub(super) fn check(&self, client: &Client) -> Outcome<Option<&str>> {
        check_live(client, &self.live)?;
        // A new ACL is tried on a new znode. No quota can refuse that at the top level, but an ACL may.
        let parents = self.new.first().into_iter().flat_map(|first| {
            std::iter::successors(paths::parent(&first.path), |path| paths::parent(path)).filter(|path| *path != "/")
        });
        let mut untried: Vec<&NewAcl<'_>> = self.new.iter().collect();
        for parent in ["/", "/zookeeper"].into_iter().chain(parents) {
            untried = check_new(client, untried, &paths::child(parent, TRIAL))?;
        }
        Ok(untried.first().map(|new| new.path.as_str()))
    }
}

fn check_live(client: &Client, needs: &[OnLive<'_>]) -> Outcome {
    let opcode = |need: &OnLive<'_>| if matches!(need.write, Write::SetAcl(_)) { op::SET_ACL } else { op::MULTI };
    let queue = |client: &Client, need: &&OnLive<'_>| {
        let (mut body, child) = (Vec::new(), paths::child(&need.path, TRIAL));
        // This version is as far from the real one as possible, and never the wildcard -1.
        let wrong = (need.version ^ i32::MIN) & !1;
        match need.write {
            Write::SetAcl(_) => return client.queue_write(encode(&need.path, need.write, wrong, &mut body), &body),
            Write::Set(_) => encode_part(&need.path, Write::Set(None), wrong, &mut body),
            Write::Create { .. } => encode_part(&child, CREATE_EMPTY, -1, &mut body),
            Write::Delete => encode_part(&child, Write::Delete, -1, &mut body),
        }
        end_trial(&mut body);
        client.queue_write(op::MULTI, &body)
    };
    let mut refused = None;
    let tried = client.pipeline(needs, queue, |need, reply| match refusal(opcode(need), reply)? {
        Some((0, ErrorCode::NoAuth)) => {
            refused = Some(need);
            Err(Error::Refused(ErrorCode::NoAuth))
        }
        _ => Ok(()),
    });
    match refused {
        Some(need) => Err(denied(client, &need.path, need.write, "its ACL")),
        None => tried.at(""),
    }
}

/// Tries each ACL on the znode `trial`. Returns those for which that could not be created.
fn check_new<'a, 't>(client: &Client, acls: Vec<&'a NewAcl<'t>>, trial: &str) -> Outcome<Vec<&'a NewAcl<'t>>> {
    let child = paths::child(trial, TRIAL);
    let writes = |new: &NewAcl<'_>| {
        [CREATE_EMPTY, Write::Delete].into_iter().filter({
            let needed = new.needed;
            move |write| needed & permission(*write).0 != 0
        })
    };
    let queue = |client: &Client, new: &&NewAcl<'_>| {
        let mut body = Vec::new();
        encode_part(trial, Write::Create { data: None, acl: new.acl, mode: CreateMode::default() }, -1, &mut body);
        writes(new).for_each(|write| encode_part(&child, write, -1, &mut body));
        end_trial(&mut body);
        client.queue_write(op::MULTI, &body)
    };
    let (mut untried, mut refused) = (Vec::new(), None);
    let tried = client.pipeline(acls, queue, |new, reply| {
        match refusal(op::MULTI, reply)? {
            Some((at @ 0, code @ ErrorCode::InvalidAcl) | (at @ 1.., code @ ErrorCode::NoAuth)) => {
                refused = Some((new, at.checked_sub(1).and_then(|at| writes(new).nth(at))));
                return Err(Error::Refused(code));
            }
            Some((at, _)) if new.needed != 0 && at <= writes(new).count() => untried.push(new),
            _ => {}
        }
        Ok(())
    });
    match refused {
        Some((new, Some(write))) => Err(denied(client, &new.path, write, "the ACL that it is restored with")),
        Some((new, None)) => {
            Err(Failure::new(format!("the servers refuse the ACL of {}: {}", name(&new.path), text::acl(new.acl)))
                .hint("give the servers the authentication providers and limits that the source's servers had"))
        }
        None => tried.at("").map(|()| untried),
    }
}

/// Describes a missing permission, with the identities that the server knows, which show a mistyped password.
fn denied(client: &Client, path: &str, write: Write<'_>, acl: &str) -> Failure {
    let mut failure = Failure::of(Error::Refused(ErrorCode::NoAuth), &name(path));
    failure.text += &format!("\nthe restore must {} {}, but {acl} denies that", permission(write).1, name(path));
    if let Ok(ids) = client.who_am_i() {
        let ids: Vec<String> = ids.iter().map(|id| format!("{}:{}", id.scheme(), name(id.id()))).collect();
        failure.text += &format!(" to this session, which is not the super user ({})", ids.join(", "));
    }
    failure
}
