//! The typed request methods of [`Client`].

use quorate_core::client::watches::WatchKind;
use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::jute::JStr;
use quorate_core::wire::client::{Create, MultiResult, Request, Response, virtual_znodes};
use quorate_core::wire::records::{Acl, Id, Stat, op, perm};

use crate::paths;
use crate::{Client, Error, EventType, Reply, WatcherType};

/// The kind of znode to create. The default is a persistent znode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CreateMode {
    /// Whether the znode is deleted when its session ends.
    pub ephemeral: bool,
    /// Whether the server appends a sequence number to the name.
    pub sequential: bool,
    /// Whether the znode is deleted after its last child is deleted.
    pub container: bool,
    /// The time to live in ms, for a TTL znode.
    pub ttl: Option<i64>,
}

impl CreateMode {
    /// Returns the opcode and the flags that together encode this kind of znode (docs/protocol/client.md 3).
    pub(crate) const fn encoded(self) -> (i32, i32) {
        match self {
            Self { ttl: Some(_), sequential, .. } => (op::CREATE_TTL, if sequential { 6 } else { 5 }),
            Self { container: true, .. } => (op::CREATE_CONTAINER, 4),
            Self { ephemeral, sequential, .. } => (op::CREATE, ephemeral as i32 | (sequential as i32) << 1),
        }
    }
}

/// An unconditional write to a znode, which ignores its version.
#[derive(Clone, Copy, Debug)]
pub enum Write<'a> {
    /// Creates the znode.
    Create {
        /// The initial data, or `None` for null.
        data: Option<&'a [u8]>,
        /// The ACL. An empty list stands for `world:anyone:cdrwa`.
        acl: &'a [Acl<'a>],
        /// The kind of znode.
        mode: CreateMode,
    },
    /// Sets the znode's data; `None` is null.
    Set(Option<&'a [u8]>),
    /// Sets the znode's ACL.
    SetAcl(&'a [Acl<'a>]),
    /// Deletes the znode.
    Delete,
}

impl<'a> Write<'a> {
    /// Returns the request for the znode at `path`, which includes any chroot.
    #[must_use]
    pub fn request(self, path: Option<JStr<'a>>) -> Request<'a> {
        match self {
            Self::Create { data, acl, mode } => {
                let acl = if acl.is_empty() { vec![Acl::world(perm::ALL)] } else { acl.to_vec() };
                let (op, flags) = mode.encoded();
                Request::Create(Create { op, path, data, acl: Some(acl), flags, ttl: mode.ttl.unwrap_or(-1) })
            }
            Self::Set(data) => Request::SetData { path, data, version: -1 },
            Self::SetAcl(acl) => Request::SetAcl { path, acl: Some(acl.to_vec()), version: -1 },
            Self::Delete => Request::Delete { path, version: -1 },
        }
    }
}

/// A znode's data (`None` for null) and its stat.
pub(crate) type DataAndStat = (Option<Vec<u8>>, Stat);
type Result<T> = std::result::Result<T, Error>;

fn unexpected<T>() -> Result<T> {
    Err(Error::Lost("cannot decode the server's response".to_owned()))
}

/// Decodes the body of a response, and extracts the result with `pick`.
fn decode_reply<T>(op: i32, reply: &Reply, pick: impl FnOnce(Response<'_>) -> Option<T>) -> Result<T> {
    match Response::decode(op, reply.body()).ok().and_then(pick) {
        Some(value) => Ok(value),
        None => unexpected(),
    }
}

impl Client {
    /// Validates a path and prefixes it with the chroot.
    pub(crate) fn server_path(&self, path: &str) -> Result<String> {
        paths::check(path).map_err(Error::Invalid)?;
        Ok(self.under_chroot(path))
    }

    fn under_chroot(&self, path: &str) -> String {
        match (self.chroot(), path) {
            ("", path) => path.to_owned(),
            (chroot, "/") => chroot.to_owned(),
            (chroot, path) => format!("{chroot}{path}"),
        }
    }

    fn ask<T>(
        &self,
        request: &Request<'_>,
        watch: Option<(WatchKind, &str)>,
        pick: impl FnOnce(Response<'_>) -> Option<T>,
    ) -> Result<T> {
        let reply = self.call(request, watch.map(|(kind, path)| (kind, path.to_owned())))?;
        decode_reply(request.op(), &reply, pick)
    }

    /// Returns the data and stat of a znode (`getData`).
    pub fn get(&self, path: &str, watch: bool) -> Result<DataAndStat> {
        let path = self.server_path(path)?;
        let request = Request::GetData { path: Some(path.as_str().into()), watch };
        self.ask(&request, watch.then_some((WatchKind::Data, &path)), values)
    }

    /// Returns the text of the ensemble's configuration, with the client ports that `--join` does not publish.
    pub fn members(&self) -> Result<Option<Vec<u8>>> {
        let root = self.at_root();
        match root.get(virtual_znodes::MEMBERS, false) {
            // Any client can store a znode of that name.
            Ok((text, stat)) if stat.czxid == Zxid::ZERO => Ok(text),
            Ok(_) | Err(Error::Refused(_)) => root.get("/zookeeper/config", false).map(|(text, _)| text),
            Err(error) => Err(error),
        }
    }

    /// Returns the stat of a znode, or `None` if it does not exist (`exists`).
    pub fn exists(&self, path: &str, watch: bool) -> Result<Option<Stat>> {
        let path = self.server_path(path)?;
        let request = Request::Exists { path: Some(path.as_str().into()), watch };
        match self.ask(&request, watch.then_some((WatchKind::Exists, &path)), stat) {
            Err(Error::Refused(ErrorCode::NoNode)) => Ok(None),
            other => other.map(Some),
        }
    }

    /// Returns the names of a znode's children in the server's order, and its stat (`getChildren2`).
    pub fn children(&self, path: &str, watch: bool) -> Result<(Vec<String>, Stat)> {
        let path = self.server_path(path)?;
        let request = Request::GetChildren2 { path: Some(path.as_str().into()), watch };
        self.ask(&request, watch.then_some((WatchKind::Children, &path)), children)
    }

    /// Returns the ACL and stat of a znode (`getACL`).
    pub fn acl(&self, path: &str) -> Result<(Vec<Acl<'static>>, Stat)> {
        let path = self.server_path(path)?;
        self.ask(&Request::GetAcl { path: Some(path.into()) }, None, acl)
    }

    /// Creates a znode and returns its path, including any sequence number.
    pub fn create(&self, path: &str, data: Option<&[u8]>, acl: Vec<Acl<'_>>, mode: CreateMode) -> Result<String> {
        // The path of a sequential znode may end in a slash; its name is then only the sequence number.
        let path = match path.strip_suffix('/').filter(|_| mode.sequential) {
            Some("") => format!("{}/", self.chroot()),
            Some(parent) => self.server_path(parent)? + "/",
            None => self.server_path(path)?,
        };
        let (op, flags) = mode.encoded();
        let ttl = mode.ttl.unwrap_or(-1);
        let request = Create { op, path: Some(path.into()), data, acl: Some(acl), flags, ttl };
        let created = self.ask(&Request::Create(request), None, |response| {
            if let Response::Created { path, .. } = response { Some(path.into_owned()) } else { None }
        })?;
        Ok(match created.strip_prefix(self.chroot()) {
            Some(path) => path.to_owned(),
            None => created,
        })
    }

    /// Sets the data of a znode if `version` matches or is -1, and returns the new stat (`setData`).
    pub fn set(&self, path: &str, data: Option<&[u8]>, version: i32) -> Result<Stat> {
        let path = Some(self.server_path(path)?.into());
        self.ask(&Request::SetData { path, data, version }, None, stat)
    }

    /// Sets the ACL of a znode if `version` matches its ACL version or is -1, and returns the new stat (`setACL`).
    pub fn set_acl(&self, path: &str, acl: Vec<Acl<'_>>, version: i32) -> Result<Stat> {
        let path = Some(self.server_path(path)?.into());
        self.ask(&Request::SetAcl { path, acl: Some(acl), version }, None, stat)
    }

    /// Deletes a znode if `version` matches or is -1.
    pub fn delete(&self, path: &str, version: i32) -> Result<()> {
        let path = Some(self.server_path(path)?.into());
        self.call(&Request::Delete { path, version }, None).map(|_| ())
    }

    /// Deletes znodes atomically in one multi. The inner error gives the first path that could not be deleted, and why.
    pub fn delete_together(&self, paths: &[String]) -> Result<std::result::Result<(), (String, ErrorCode)>> {
        let delete = |path: &String| Ok(Request::Delete { path: Some(self.server_path(path)?.into()), version: -1 });
        let failed = self.multi(paths.iter().map(delete).collect::<Result<_>>()?)?;
        Ok(failed.and_then(|(index, code)| Some((paths.get(index)?.clone(), code))).map_or(Ok(()), Err))
    }

    /// Sends a multi whose paths include any chroot. If it fails, returns the index of the part that failed, and why.
    pub fn multi(&self, parts: Vec<Request<'_>>) -> Result<Option<(usize, ErrorCode)>> {
        self.transact(parts).map(std::result::Result::err)
    }

    /// Like [`Client::multi`]. If it succeeds and its last part sets data, returns the new stat.
    pub fn transact(&self, parts: Vec<Request<'_>>) -> Result<std::result::Result<Option<Stat>, (usize, ErrorCode)>> {
        self.ask(&Request::Multi(parts), None, |response| {
            let Response::Multi(results) = response else { return None };
            Some(results.iter().enumerate().try_fold(None, |_, (index, result)| match result {
                MultiResult::Error(code) if *code != ErrorCode::Ok => Err((index, *code)),
                MultiResult::SetData(stat) => Ok(Some(*stat)),
                _ => Ok(None),
            }))
        })
    }

    /// Waits until the connected server has caught up with the leader (`sync`).
    pub fn sync(&self, path: &str) -> Result<()> {
        let path = Some(self.server_path(path)?.into());
        self.call(&Request::Sync { path }, None).map(|_| ())
    }

    /// Returns the number of descendants of a znode (`getAllChildrenNumber`).
    pub fn all_children_number(&self, path: &str) -> Result<i32> {
        let path = Some(self.server_path(path)?.into());
        self.ask(&Request::GetAllChildrenNumber { path }, None, |response| {
            if let Response::Number(n) = response { Some(n) } else { None }
        })
    }

    /// Returns this session's ephemeral znodes whose paths start with `prefix` (`getEphemerals`).
    pub fn ephemerals(&self, prefix: &str) -> Result<Vec<String>> {
        let prefix = Some(self.server_path(prefix)?.into());
        let names = self.ask(&Request::GetEphemerals { prefix }, None, |response| {
            let Response::Names { names, .. } = response else { return None };
            Some(names.into_iter().map(|name| name.into_owned()).collect::<Vec<_>>())
        })?;
        let chroot = self.chroot();
        Ok(names.into_iter().map(|name| name.strip_prefix(chroot).map_or(name.clone(), str::to_owned)).collect())
    }

    /// Returns the scheme and user of each identity that this connection is authenticated as (`whoAmI`).
    pub fn who_am_i(&self) -> Result<Vec<Id<'static>>> {
        self.ask(&Request::WhoAmI, None, |response| {
            let Response::Ids(ids) = response else { return None };
            Some(ids.into_iter().map(Id::into_owned).collect())
        })
    }

    /// Sets a persistent watch on a znode, or on its whole subtree if `recursive` is true (`addWatch`).
    pub fn add_watch(&self, path: &str, recursive: bool) -> Result<()> {
        let path = self.server_path(path)?;
        let request = Request::AddWatch { path: Some(path.as_str().into()), mode: i32::from(recursive) };
        let kind = if recursive { WatchKind::Recursive } else { WatchKind::Persistent };
        self.call(&request, Some((kind, path.clone()))).map(|_| ())
    }

    /// Removes watches from a znode (`removeWatches`). With `local`, the client drops them even if no server is
    /// reachable.
    pub fn remove_watches(&self, path: &str, which: WatcherType, local: bool) -> Result<()> {
        let full = self.server_path(path)?;
        match self.call(&Request::RemoveWatches { path: Some(full.as_str().into()), kind: which as i32 }, None) {
            Err(Error::Lost(_)) if local => {}
            other => _ = other?,
        }
        let removed = self.shared.lock().session.watches.remove(which as i32, &full);
        let kinds = [EventType::ChildWatchRemoved, EventType::DataWatchRemoved, EventType::PersistentWatchRemoved];
        for (kind, _) in kinds.into_iter().zip(removed).filter(|(_, is_removed)| *is_removed) {
            let path = Some(path.to_owned());
            let state = crate::KeeperState::SyncConnected;
            (self.shared.listener)(crate::WatchedEvent { state, kind, path, zxid: -1 });
        }
        Ok(())
    }

    /// Reconfigures the ensemble, and returns the new configuration and its stat (`reconfig`).
    pub fn reconfigure(
        &self,
        joining: Option<&str>,
        leaving: Option<&str>,
        members: Option<&str>,
        version: i64,
    ) -> Result<DataAndStat> {
        let request = Request::Reconfig {
            joining: joining.map(Into::into),
            leaving: leaving.map(Into::into),
            new_members: members.map(Into::into),
            config_id: version,
        };
        self.ask(&request, None, values)
    }

    /// Returns the length of a write's request in bytes, as `jute.maxbuffer` counts it.
    pub fn request_len(&self, path: &str, write: Write<'_>) -> usize {
        let mut frame = Vec::new();
        write.request(Some(self.under_chroot(path).into())).encode(0, &mut frame);
        frame.len() - 4
    }

    /// Tests with a read whether the server accepts a request of `length` bytes. If it does not, it closes the
    /// connection, but the session survives.
    pub fn accepts(&self, length: usize) -> Result<bool> {
        // The request header, the length of the path, its slash and the watch flag.
        const OVERHEAD: usize = 14;
        let exists = |name_len: usize| {
            let path = Some(format!("/{}", "x".repeat(name_len)).into());
            match self.call(&Request::Exists { path, watch: false }, None) {
                Ok(_) | Err(Error::Refused(_)) => Ok(()),
                Err(e) => Err(e),
            }
        };
        match exists(length.saturating_sub(OVERHEAD)) {
            Err(Error::Lost(_)) => exists(0).map(|()| false),
            answer => answer.map(|()| true),
        }
    }

    /// Sends pipelined writes, which the server applies in order. `take` receives each result, and stops the loop by
    /// returning an error.
    pub fn write_each<'a>(
        &self,
        writes: impl IntoIterator<Item = (&'a str, Write<'a>)>,
        mut take: impl FnMut(&'a str, Result<()>) -> Result<()>,
    ) -> Result<()> {
        let queue = |client: &Self, (path, write): &(&'a str, Write<'a>)| {
            let path = Some(client.under_chroot(path).into());
            client.queue(&write.request(path), None)
        };
        self.pipeline(writes, queue, |(path, _), answer| take(path, answer.map(|_| ())))
    }

    /// Creates and deletes the znode `path` `times` times in one transaction, which raises its parent's sequence
    /// counter by that amount.
    pub(crate) fn count_up(&self, path: &str, times: usize) -> Result<()> {
        let path = self.server_path(path)?;
        let own = || Some(path.as_str().into());
        let make = || Write::Create { data: None, acl: &[], mode: CreateMode::default() }.request(own());
        let parts = (0..times).flat_map(|_| [make(), Write::Delete.request(own())]).collect();
        let failed = self.ask(&Request::Multi(parts), None, |response| {
            let Response::Multi(results) = response else { return None };
            Some(results.iter().find_map(|result| match result {
                MultiResult::Error(code) if *code != ErrorCode::Ok => Some(*code),
                _ => None,
            }))
        })?;
        failed.map_or(Ok(()), |code| Err(Error::Refused(code)))
    }

    /// Lists the children of each path with pipelined requests. `take` receives the results in the order of the paths.
    pub(crate) fn children_of_each<'a>(
        &self,
        paths: impl IntoIterator<Item = &'a str>,
        watch: bool,
        mut take: impl FnMut(&'a str, Result<(Vec<String>, Stat)>) -> Result<()>,
    ) -> Result<()> {
        let queue = |client: &Self, path: &&str| {
            let path = client.under_chroot(path);
            let request = Request::GetChildren2 { path: Some(path.as_str().into()), watch };
            client.queue(&request, watch.then(|| (WatchKind::Children, path.clone())))
        };
        self.pipeline(paths, queue, |path, answer| {
            take(path, answer.and_then(|reply| decode_reply(op::GET_CHILDREN2, &reply, children)))
        })
    }

    /// Reads the data of each path with pipelined requests. `take` receives the results in the order of the paths.
    pub fn values_of_each<'a>(
        &self,
        paths: impl IntoIterator<Item = &'a str>,
        mut take: impl FnMut(&'a str, Result<DataAndStat>) -> Result<()>,
    ) -> Result<()> {
        let queue = |client: &Self, path: &&str| {
            let path = client.under_chroot(path);
            client.queue(&Request::GetData { path: Some(path.into()), watch: false }, None)
        };
        self.pipeline(paths, queue, |path, answer| {
            take(path, answer.and_then(|reply| decode_reply(op::GET_DATA, &reply, values)))
        })
    }

    /// Reads the stat of each path with pipelined requests. `take` receives the results in order, with `None` for a
    /// znode that does not exist.
    pub fn stats_of_each<'a>(
        &self,
        paths: impl IntoIterator<Item = &'a str>,
        mut take: impl FnMut(&'a str, Result<Option<Stat>>) -> Result<()>,
    ) -> Result<()> {
        let queue = |client: &Self, path: &&str| {
            let path = client.under_chroot(path);
            client.queue(&Request::Exists { path: Some(path.into()), watch: false }, None)
        };
        self.pipeline(paths, queue, |path, answer| {
            let found = match answer.and_then(|reply| decode_reply(op::EXISTS, &reply, stat)) {
                Err(Error::Refused(ErrorCode::NoNode)) => Ok(None),
                other => other.map(Some),
            };
            take(path, found)
        })
    }

    /// Reads the ACL of each path with pipelined requests. `take` receives the results in the order of the paths.
    pub fn acls_of_each<'a>(
        &self,
        paths: impl IntoIterator<Item = &'a str>,
        mut take: impl FnMut(&'a str, Result<(Vec<Acl<'static>>, Stat)>) -> Result<()>,
    ) -> Result<()> {
        let queue = |client: &Self, path: &&str| {
            let path = client.under_chroot(path);
            client.queue(&Request::GetAcl { path: Some(path.into()) }, None)
        };
        self.pipeline(paths, queue, |path, answer| {
            take(path, answer.and_then(|reply| decode_reply(op::GET_ACL, &reply, acl)))
        })
    }
}

fn values(response: Response<'_>) -> Option<DataAndStat> {
    if let Response::Data { data, stat } = response { Some((data.map(<[u8]>::to_vec), stat)) } else { None }
}

fn stat(response: Response<'_>) -> Option<Stat> {
    if let Response::Stat(stat) = response { Some(stat) } else { None }
}

fn children(response: Response<'_>) -> Option<(Vec<String>, Stat)> {
    let Response::Names { names, stat } = response else { return None };
    Some((names.into_iter().map(|name| name.into_owned()).collect(), stat?))
}

fn acl(response: Response<'_>) -> Option<(Vec<Acl<'static>>, Stat)> {
    let Response::Acl { acl, stat } = response else { return None };
    Some((acl.into_iter().map(Acl::into_owned).collect(), stat))
}
