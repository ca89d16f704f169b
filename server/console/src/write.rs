//! Writes to the tree through a client session that has the caller's identities.
//!
//! The server sees the session as coming from the caller's address, with the caller's certificate. It therefore
//! authorises and audits each change exactly as it does on a client port.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_client::frame_limit::MULTI_OVERHEAD;
use quorate_client::paths;
use quorate_client::{Address, Client, CreateMode, Error, Settings, WatchedEvent};
use quorate_config::console::Writes;
use quorate_core::config::{Auth, DigestAlgorithm};
use quorate_core::ids::Zxid;
use quorate_core::tree::{NodeRef, acl};
use quorate_core::wire::client::Request as Operation;
use quorate_core::wire::records::{Acl, Id, perm};
use quorate_daemon::audit;
use serde::Deserialize;
use serde_json::json;

use crate::Shared;
use crate::caller::Caller;
use crate::request::{Request, RequestExt as _};
use crate::response::{ApiError, ApiResponse, ApiResult};
use crate::seen::{Part, Seen};
use crate::tree::{TreeView, path_of};

/// How long an unused write session stays open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a new session to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum number of znodes in one recursive deletion, which runs as a single atomic transaction.
const DELETE_MAX: usize = 5000;
/// The size of one delete operation in a multi request, excluding its path, in bytes.
const DELETE_LEN: usize = 17;

/// The address, certificate subject and digest credentials of a caller.
type SessionKey = (IpAddr, Option<String>, Option<String>);

type Listener = Box<dyn Fn(WatchedEvent) + Send + Sync>;

/// The recently used write sessions, by caller.
#[derive(Default)]
pub(super) struct WriteSessions(BTreeMap<SessionKey, (Client, Instant)>);

impl WriteSessions {
    /// Removes and returns the sessions that have been idle for too long.
    pub(super) fn take_idle(&mut self) -> Vec<Client> {
        let expired: Vec<SessionKey> =
            self.0.iter().filter(|(_, (_, used))| used.elapsed() > IDLE_TIMEOUT).map(|(key, _)| key.clone()).collect();
        expired.iter().filter_map(|key| self.0.remove(key)).map(|(client, _)| client).collect()
    }
    /// Removes and returns all sessions.
    pub(super) fn take_all(&mut self) -> Vec<Client> {
        std::mem::take(&mut self.0).into_values().map(|(client, _)| client).collect()
    }
}

/// Returns an in-process address through which a client connects to this server on the caller's behalf.
pub(super) fn address_as(shared: &Shared, caller: &Caller) -> Address {
    let identities: Vec<_> = caller.certificate.iter().map(|subject| ("x509".to_owned(), subject.clone())).collect();
    let (remote, from) = (shared.remote.clone(), SocketAddr::new(caller.remote, caller.remote_port));
    Address::in_process(move || remote.connect_as(from, identities.clone()))
}

/// Opens a session with the caller's identities.
pub(super) fn open_as(shared: &Shared, caller: &Caller, read_only: bool, listener: Listener) -> ApiResult<Client> {
    let address = address_as(shared, caller);
    let settings = Settings { address, timeout: SESSION_TIMEOUT, read_only, login: None, security: None };
    let client = Client::connect(settings, listener).map_err(|why| ApiError::new(503, why))?;
    let ready = client.wait_for_connection(CONNECT_TIMEOUT).and_then(|()| match &caller.login {
        Some(login) => client.login("digest", login.auth.as_bytes()),
        None => Ok(()),
    });
    if let Err(e) = ready {
        client.close();
        return Err(api_error(e, "/"));
    }
    Ok(client)
}

fn api_error(error: Error, path: &str) -> ApiError {
    match error {
        Error::Refused(code) => ApiError::from_code(code, path),
        Error::Lost(why) => {
            let what = "the connection to the ensemble was lost, so the change may or may not have been applied. Check \
                 before you retry";
            ApiError::new(503, if why.is_empty() { what.to_owned() } else { format!("{what} ({why})") })
        }
        Error::Closed => ApiError::new(503, "the session has ended: try again"),
        Error::AuthFailed(why) => ApiError::new(403, why),
        Error::Invalid(why) => ApiError::new(400, why),
    }
}

impl Shared {
    /// Runs `act` with the caller's session, opening one if necessary.
    pub(super) fn with_session<T>(
        &self,
        caller: &Caller,
        path: &str,
        act: impl Fn(&Client) -> Result<T, Error>,
    ) -> ApiResult<T> {
        let key = (caller.remote, caller.certificate.clone(), caller.login.as_ref().map(|login| login.auth.clone()));
        let known = self.sessions().0.get_mut(&key).map(|(client, used)| {
            *used = Instant::now();
            client.clone()
        });
        if let Some(client) = known {
            match act(&client) {
                // The session expired before the request was sent, so it is safe to retry.
                Err(Error::Closed) => _ = self.sessions().0.remove(&key),
                done => return done.map_err(|e| api_error(e, path)),
            }
        }
        let mut opened = Some(open_as(self, caller, false, Box::new(|_| {}))?);
        // Another request may have opened a session meanwhile. It may be using that one, so ours is closed.
        let keep = || (opened.take().expect("a session was just opened"), Instant::now());
        let client = self.sessions().0.entry(key).or_insert_with(keep).0.clone();
        if let Some(spare) = opened {
            spare.close();
        }
        act(&client).map_err(|e| api_error(e, path))
    }

    /// Checks that `quorate.console.writes` lets the caller write, and then runs `allowed` on the server's thread.
    pub(super) fn authorize_write<T: Send + 'static>(
        &self,
        caller: &Caller,
        allowed: impl FnOnce(&TreeView<'_>) -> ApiResult<T> + Send + 'static,
    ) -> ApiResult<T> {
        match self.config.http.console.writes {
            Writes::Nobody => {
                return Err(ApiError::new(403, "this console is read-only (quorate.console.writes=nobody)"));
            }
            Writes::Login if caller.login.is_none() && caller.certificate.is_none() => {
                return Err(ApiError::new(401, "log in to make changes").with_details(json!({ "login": true })));
            }
            Writes::Login | Writes::Anyone => {}
        }
        self.view(caller, allowed)
    }

    /// Writes an audit entry for a change to a znode, even if the console rejected the change before it reached a
    /// session.
    pub(super) fn audit_znode<T>(
        &self,
        caller: &Caller,
        operation: &'static str,
        path: &str,
        done: ApiResult<T>,
    ) -> ApiResult<T> {
        self.audit_action(caller, operation, ("znode", path), done)
    }

    /// Writes an audit entry for an action on any kind of target. `of` holds the target's key and value.
    pub(super) fn audit_action<T>(
        &self,
        caller: &Caller,
        operation: &'static str,
        of: (&str, &str),
        done: ApiResult<T>,
    ) -> ApiResult<T> {
        audit::console(self.config.peer.audit, caller.name(), caller.remote, operation, of, done.is_ok());
        done
    }
}

fn parent_of(path: &str) -> ApiResult<String> {
    paths::parent(path)
        .map(str::to_owned)
        .ok_or_else(|| ApiError::new(400, "the root znode cannot be created or deleted"))
}

/// Handles `PUT value`: sets a znode's value if its version still matches.
pub(super) fn set(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    let version: i32 = request
        .number("version")?
        .ok_or_else(|| ApiError::new(400, "the parameter version is missing: pass the version to replace"))?;
    let (seen, data) = (Seen::of(request, &path)?, Some(&request.body[..]));
    let set = |()| {
        let part = Operation::SetData { path: Some(path.as_str().into()), data, version };
        match seen.write_if_unchanged(shared, caller, &[(&path, part)])? {
            Some(Some(stat)) => Ok(stat),
            _ => shared.with_session(caller, &path, |client| client.set(&path, data, version)),
        }
    };
    let done = shared.authorize_write(caller, |_| Ok(())).and_then(set);
    let stat = shared.audit_znode(caller, "setData", &path, done)?;
    Ok(ApiResponse::json(&json!({ "path": path, "version": stat.version, "mzxid": stat.mzxid.0, "mtime": stat.mtime })))
}

/// Handles `POST node`: creates a znode with the ACL of its parent, to which `czxid` and `aversion` refer.
pub(super) fn create(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    let mode = match request.parameter("mode").unwrap_or("persistent") {
        "persistent" => CreateMode::default(),
        "sequential" => CreateMode { sequential: true, ..CreateMode::default() },
        "container" => CreateMode { container: true, ..CreateMode::default() },
        other => {
            let what = format!(
                "mode={other}: expected persistent, sequential or container. The console cannot create ephemeral \
                 znodes, because its sessions are short-lived"
            );
            return Err(ApiError::new(400, what));
        }
    };
    let parent = Seen::of(request, &parent_of(&path)?)?;
    let list = shared.authorize_write(caller, move |view| Ok(Arc::clone(parent.node(view)?.shared_acl())));
    let data = Some(&request.body[..]);
    let done = list
        .and_then(|list| shared.with_session(caller, &path, |client| client.create(&path, data, list.to_vec(), mode)));
    let created = shared.audit_znode(caller, "create", &path, done)?;
    Ok(ApiResponse { status: 201, ..ApiResponse::json(&json!({ "path": created })) })
}

/// An ACL entry as the page sends it.
#[derive(Debug, Deserialize)]
struct AclEntry {
    scheme: String,
    id: String,
    may: String,
    /// Whether the id is a plain `user:password`, which must be hashed before it is stored.
    #[serde(default)]
    plain: bool,
}

fn parse_acl_entry(entry: &AclEntry, algorithm: DigestAlgorithm) -> ApiResult<Acl<'static>> {
    let bit = |letter| match letter {
        'c' => Ok(perm::CREATE),
        'd' => Ok(perm::DELETE),
        'r' => Ok(perm::READ),
        'w' => Ok(perm::WRITE),
        'a' => Ok(perm::ADMIN),
        _ => Err(ApiError::new(400, format!("invalid permissions {:?}: use only the characters in cdrwa", entry.may))),
    };
    let perms = entry.may.chars().map(bit).try_fold(0, |all, bit| bit.map(|bit| all | bit))?;
    let id = if entry.plain { acl::digest_id(entry.id.as_bytes(), algorithm) } else { entry.id.clone() };
    Ok(Acl { perms, id: Id { scheme: Some(entry.scheme.clone().into()), id: Some(id.into()) } })
}

/// Returns whether an ACL would take READ or ADMIN from the caller. The super user's exemption does not count, because
/// a mistake of that user locks out all others.
fn locks_out(list: &[Acl<'_>], caller: &Caller, auth: &Auth) -> bool {
    let ids: Vec<_> = caller.ids.iter().filter(|id| id.scheme() != "super").cloned().collect();
    // The scheme `auth` stands for the caller's identities.
    let is_own = |wanted| list.iter().any(|entry| entry.id.scheme() == "auth" && entry.perms & wanted != 0);
    ![perm::READ, perm::ADMIN].into_iter().all(|wanted| is_own(wanted) || acl::check(list, wanted, &ids, auth))
}

/// Handles `PUT acl`: sets a znode's ACL if its ACL version still matches.
pub(super) fn set_acl(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    let version: i32 =
        request.number("aversion")?.ok_or_else(|| ApiError::new(400, "the parameter aversion is missing"))?;
    let entries: Vec<AclEntry> = request.json("[{\"scheme\", \"id\", \"may\"}]")?;
    let auth: &Auth = &shared.config.peer.features.auth;
    let list: Vec<Acl<'static>> =
        entries.iter().map(|e| parse_acl_entry(e, auth.digest_algorithm)).collect::<ApiResult<_>>()?;
    let seen = Seen::of(request, &path)?;
    let set = |()| {
        if request.parameter("lockout") == Some("refuse") && locks_out(&list, caller, auth) {
            let what = format!("with this ACL you could no longer read {path}, or no longer change its ACL");
            return Err(ApiError::new(409, what).with_details(json!({ "lockout": true })));
        }
        // A multi cannot set an ACL.
        seen.confirm(shared, caller)?;
        shared.with_session(caller, &path, |client| client.set_acl(&path, list.clone(), version))
    };
    let done = shared.authorize_write(caller, |_| Ok(())).and_then(set);
    let stat = shared.audit_znode(caller, "setAcl", &path, done)?;
    Ok(ApiResponse::json(&json!({ "path": path, "aversion": stat.aversion })))
}

/// Lists a subtree, children before their parents, if the caller can delete it in one transaction.
pub(super) fn deletable<'a>(view: &TreeView<'a>, path: &str) -> ApiResult<Vec<(String, NodeRef<'a>)>> {
    let frame_max = view.source.peer.config().limits.frame_max;
    let bytes = |all: &Vec<(String, _)>| all.iter().map(|(path, _)| path.len() + DELETE_LEN).sum::<usize>();
    let all = view.subtree(path, DELETE_MAX, frame_max)?.filter(|all| MULTI_OVERHEAD + bytes(all) <= frame_max);
    let mut all = all.ok_or_else(|| {
        let what = format!(
            "{path} is too large for one transaction, which holds {DELETE_MAX} znodes and {frame_max} bytes: delete \
             smaller subtrees first, or use `quorate cli deleteall {path}`"
        );
        ApiError::new(413, what)
    })?;
    let mut parents = all.iter().filter(|(_, node)| node.num_children() > 0);
    parents.try_for_each(|(path, node)| view.require(node, perm::DELETE, path))?;
    all.reverse();
    Ok(all)
}

/// Handles `DELETE node`: deletes a subtree, but only if it still has the number of descendants that the user
/// confirmed, and none was created after `zxid`.
pub(super) fn delete(shared: &Shared, caller: &Caller, request: &Request) -> ApiResult {
    let path = path_of(request)?;
    parent_of(&path)?;
    let version: i32 = request
        .number("version")?
        .ok_or_else(|| ApiError::new(400, "the parameter version is missing: pass the version to delete"))?;
    let below: usize = request.number("below")?.unwrap_or(0);
    let (seen, counted_at) = (Seen::of(request, &path)?, request.number("zxid")?.map(Zxid));
    let (root, wanted) = (seen.clone(), path.clone());
    let all = shared.authorize_write(caller, move |view| {
        let node = root.node(view)?;
        let now = node.below() as usize;
        if now > 0 {
            view.require(&node, perm::READ, &wanted)?;
        }
        if now != below {
            let what = format!("there are now {now} znodes below {wanted}, not {below}: nothing was deleted");
            return Err(ApiError::new(409, what).with_details(json!({ "below": now })));
        }
        let checked = |(path, node): (String, NodeRef<'_>)| {
            if counted_at.is_some_and(|zxid| node.stat().czxid > zxid) {
                return Err(ApiError::new(409, format!("another client has just created {path}: nothing was deleted")));
            }
            // The subtree's root must still have the version that the user saw.
            let version = if path == wanted { version } else { node.stat().version };
            Ok((path, version))
        };
        deletable(view, &wanted)?.into_iter().map(checked).collect::<ApiResult<Vec<_>>>()
    });
    let done = all.and_then(|all| {
        let parts: Vec<Part<'_>> = all
            .iter()
            .map(|(path, version)| (&**path, Operation::Delete { path: Some(path.as_str().into()), version: *version }))
            .collect();
        if seen.write_if_unchanged(shared, caller, &parts)?.is_none() {
            shared.write_together(caller, &parts)?;
        }
        Ok(all.len())
    });
    let deleted = shared.audit_znode(caller, "delete", &path, done)?;
    Ok(ApiResponse::json(&json!({ "path": path, "deleted": deleted })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acl_entries_are_parsed() {
        let of = |scheme: &str, id: &str, may: &str, plain| {
            let sent = AclEntry { scheme: scheme.to_owned(), id: id.to_owned(), may: may.to_owned(), plain };
            parse_acl_entry(&sent, DigestAlgorithm::Sha1)
                .map(|acl| (acl.id.id().to_owned(), acl.perms))
                .map_err(|fault| fault.status)
        };
        assert_eq!(of("world", "anyone", "cdrwa", false), Ok(("anyone".to_owned(), perm::ALL)));
        // This is the example from ZooKeeper's documentation.
        assert_eq!(
            of("digest", "super:admin", "r", true),
            Ok(("super:xQJmxLMiHGwaqBvst5y6rkB6HQs=".to_owned(), perm::READ))
        );
        assert_eq!(of("world", "anyone", "x", false), Err(400));
    }
}
