//! Uses the recursive list and remove of ClickHouse Keeper's dialect where the server offers them
//! (docs/protocol/keeper.md).
//!
//! A connection has the dialect only if its first request reads the feature flags, and it then cannot read three paths
//! below `/keeper`. Neither may change a result, so every operation here can report that the caller must do without it.

use std::sync::MutexGuard;

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::jute::{Put as _, Reader, frame};
use quorate_core::wire::client::keeper::{API_VERSION_PATH, FEATURE_FLAGS_PATH, MAX_REQUEST_SIZE_PATH, op};
use quorate_core::wire::client::{Request, RequestHeader, Response};

use crate::{Client, Error, Phase, Reply, ReplyResult, State, receive};

/// The feature flags of the two operations, in the first two bytes of the value.
const REMOVE_RECURSIVE: u16 = 0x8000 >> 4;
const LIST_RECURSIVE: u16 = 0x8000 >> 11;
/// The most descendants to request in one list. More would not fit a reply of the usual size limit.
const LIST_MAX: usize = 100_000;

/// What the current connection speaks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Dialect {
    /// No request has been sent yet.
    #[default]
    Undecided,
    ZooKeeper,
    /// The dialect, with these feature flags.
    Keeper(u16),
}

/// A session's use of the dialect.
#[derive(Debug, Default)]
pub(super) struct Extensions {
    dialect: Dialect,
    /// Whether each new connection asks for the dialect.
    is_wanted: bool,
    /// Whether the client has closed its connection to leave the dialect. The listener is not told of that.
    pub(super) is_switching: bool,
}

impl Extensions {
    pub(super) const fn on_connect(&mut self) {
        self.dialect = Dialect::Undecided;
        self.is_switching = false;
    }

    pub(super) fn on_request(&mut self) {
        if self.dialect == Dialect::Undecided {
            self.dialect = Dialect::ZooKeeper;
        }
    }

    const fn offers(&self, flag: u16) -> bool {
        matches!(self.dialect, Dialect::Keeper(flags) if flags & flag != 0)
    }
}

/// Whether the dialect answers this request itself instead of reading the tree.
fn is_hidden(request: &Request<'_>) -> bool {
    matches!(request, Request::GetData { path: Some(path), .. } | Request::Exists { path: Some(path), .. }
        if [FEATURE_FLAGS_PATH, API_VERSION_PATH, MAX_REQUEST_SIZE_PATH].contains(&&**path))
}

/// Sends a request, unlocks the state and waits for the response.
fn exchange(mut state: MutexGuard<'_, State>, request: &Request<'_>) -> ReplyResult {
    let receiver = state.submit(|xid, bytes| request.encode(xid, bytes), None);
    drop(state);
    receive(&receiver)
}

/// Turns a refusal into `None`, except the one with which a server ends an unauthenticated session.
fn unless_refused<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Refused(code)) if code != ErrorCode::SessionClosedRequireSaslAuth => Ok(None),
        other => other.map(Some),
    }
}

impl Client {
    /// Makes connections ask for the dialect before their first request, so that later commands can use it.
    pub fn prefer_extensions(&self) {
        self.shared.lock().extensions.is_wanted = true;
    }

    /// Locks the state after waiting for a connection whose dialect suits `request`.
    pub(super) fn settled_for(&self, request: &Request<'_>) -> Result<MutexGuard<'_, State>, Error> {
        let state = self.shared.settled();
        let Extensions { dialect, is_wanted, .. } = state.extensions;
        if matches!(state.phase, Phase::Connecting | Phase::Closed) || matches!(request, Request::CloseSession) {
            return Ok(state);
        }
        let any_other_request = || Request::Exists { path: Some("/".into()), watch: false };
        match (dialect, is_hidden(request)) {
            (Dialect::Undecided, false) if is_wanted => self.ask_for_dialect(state)?,
            (Dialect::Undecided, true) => _ = unless_refused(exchange(state, &any_other_request()))?,
            (Dialect::Keeper(_), true) => {
                // Responses come in order, so after this one the connection can close without losing another.
                unless_refused(exchange(state, &any_other_request()))?;
                self.reconnect_silently();
                return self.settled_for(request);
            }
            _ => return Ok(state),
        }
        Ok(self.shared.settled())
    }

    fn reconnect_silently(&self) {
        let mut state = self.shared.lock();
        if let Some(stream) = state.stream.take() {
            state.phase = Phase::Connecting;
            state.extensions.is_switching = true;
            stream.shutdown();
        }
    }

    /// Reads the feature flags as the connection's first request.
    fn ask_for_dialect(&self, state: MutexGuard<'_, State>) -> Result<(), Error> {
        let request = Request::GetData { path: Some(FEATURE_FLAGS_PATH.into()), watch: false };
        let Some(reply) = unless_refused(exchange(state, &request))? else { return Ok(()) };
        // A znode with a zxid is a copy that some tool made, on a server that does not know the dialect.
        if let Ok(Response::Data { data: Some(&[high, low, ..]), stat }) = Response::decode(request.op(), reply.body())
            && stat.czxid == Zxid::ZERO
        {
            let extensions = &mut self.shared.lock().extensions;
            if extensions.dialect == Dialect::ZooKeeper {
                extensions.dialect = Dialect::Keeper(u16::from_be_bytes([high, low]));
            }
        }
        Ok(())
    }

    /// Sends a recursive operation. Returns `None` if the connection lacks `flag` or the server refuses.
    fn call_recursive(&self, flag: u16, op: i32, path: &str, limit: usize) -> Result<Option<Reply>, Error> {
        let path = self.server_path(path)?;
        let mut state = self.shared.lock();
        if !state.extensions.offers(flag) {
            return Ok(None);
        }
        let encode = |xid, bytes: &mut Vec<u8>| {
            frame(bytes, |bytes| {
                RequestHeader { xid, op }.encode(bytes);
                bytes.put_string(&path);
                bytes.put_len(limit);
            });
        };
        let receiver = state.submit(encode, None);
        drop(state);
        unless_refused(receive(&receiver))
    }

    /// Returns the paths of all descendants of a znode, or `None` unless one recursive list can give them all.
    pub(super) fn list_recursive(&self, path: &str) -> Result<Option<Vec<String>>, Error> {
        if !self.offers_lists(path)? {
            return Ok(None);
        }
        // The list silently omits what the client may not read, so only the number of descendants shows it complete.
        let count = unless_refused(self.all_children_number(path))?.and_then(|count| usize::try_from(count).ok());
        let Some(count) = count.filter(|count| *count <= LIST_MAX) else { return Ok(None) };
        Ok(self.list_up_to(path, count + 1)?.filter(|paths| paths.len() == count))
    }

    /// Returns the paths of the first descendants of a znode that the client may read, breadth first: `limit` of them, or
    /// as many as fit into a reply. Returns `None` if the server cannot list a part.
    pub(super) fn list_some(&self, path: &str, mut limit: usize) -> Result<Option<Vec<String>>, Error> {
        while limit > 0 && self.offers_lists(path)? {
            match self.list_up_to(path, limit)? {
                None => limit /= 4,
                some => return Ok(some),
            }
        }
        Ok(None)
    }

    fn offers_lists(&self, path: &str) -> Result<bool, Error> {
        self.server_path(path)?;
        let state = self.shared.settled();
        if state.extensions.dialect == Dialect::Undecided || state.phase == Phase::Connecting {
            self.ask_for_dialect(state)?;
        } else {
            drop(state);
        }
        let is_offered = self.shared.lock().extensions.offers(LIST_RECURSIVE);
        Ok(is_offered && !self.is_clickhouse_keeper()?)
    }

    fn list_up_to(&self, path: &str, limit: usize) -> Result<Option<Vec<String>>, Error> {
        let Some(reply) = self.call_recursive(LIST_RECURSIVE, op::LIST_RECURSIVE, path, limit)? else {
            return Ok(None);
        };
        let paths = Reader::new(reply.body()).strings().ok().flatten();
        Ok(paths
            .and_then(|paths| paths.iter().map(|path| path.strip_prefix(self.chroot()).map(str::to_owned)).collect()))
    }

    /// Whether the server is Keeper itself, which cannot count descendants. Only there is `/keeper` built in.
    fn is_clickhouse_keeper(&self) -> Result<bool, Error> {
        let stat = unless_refused(self.at_root().exists("/keeper", false))?.flatten();
        Ok(stat.is_some_and(|stat| stat.czxid == Zxid::ZERO))
    }

    /// Deletes a subtree of at most `limit` znodes in one transaction. Returns false, with nothing deleted, if the
    /// server does not offer that or refuses. It may refuse what single deletes can do, because it has a size limit and
    /// needs the permission to delete on leaves too.
    pub fn remove_recursive(&self, path: &str, limit: usize) -> Result<bool, Error> {
        // The server deletes in another order than the caller, which this session's watches would show.
        if !self.shared.lock().session.watches.requests(Zxid::ZERO).is_empty() {
            return Ok(false);
        }
        Ok(self.call_recursive(REMOVE_RECURSIVE, op::REMOVE_RECURSIVE, path, limit)?.is_some())
    }
}
