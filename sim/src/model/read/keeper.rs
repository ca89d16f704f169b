//! Computes the expected results of the reads in Keeper's dialect.

use std::collections::BTreeSet;

use quorate_core::error::ErrorCode;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::JStr;
use quorate_core::wire::client::{Request, Response};
use quorate_core::wire::records::{Id, perm};

use crate::base::keeper::{Body, Filter, Part, PartResult};
use crate::model::acl::permits;
use crate::model::explain::keeper::check;
use crate::model::{Model, State};

/// The bytes of a reply before the first name of its list.
const LIST_HEADER_BYTES: usize = 20;

fn child_path(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

impl Model {
    /// Like [`Model::check_read`], for one operation in Keeper's dialect.
    ///
    /// # Errors
    /// Returns a description of the mismatch.
    pub(crate) fn check_keeper_read(
        &self,
        at: Zxid,
        session: SessionId,
        ids: &[Id<'_>],
        part: &Part<'_>,
        result: &PartResult<'_>,
    ) -> Result<bool, String> {
        if !self.remembers(at) {
            return Ok(false);
        }
        let (err, body) = (result.as_ref().err().copied(), result.as_ref().ok());
        // An error is the expected code. Otherwise the read must succeed, and the inner result judges its body.
        let judged = match part {
            Part::ZooKeeper(Request::Check { path: Some(path), .. })
            | Part::CheckNotExists { path, .. }
            | Part::CheckStat { path, .. } => check(part, self.at(path, at.0), ids).map(Ok),
            Part::ZooKeeper(request) => {
                let response = body.map(|body| &body.response);
                return self.check_read(at, session, ids, request, err.unwrap_or(ErrorCode::Ok), response);
            }
            Part::FilteredList { path, filter, .. } => self.check_list(at.0, path, (*filter, false, false), ids, body),
            Part::ListWithData { path, filter, stats, data, .. } => {
                self.check_list(at.0, path, (*filter, *stats, *data), ids, body)
            }
            Part::ListRecursive { path, limit } => self.check_descendants(at.0, path, *limit as usize, ids, body),
            Part::CreateIfNotExists(_) | Part::RemoveRecursive { .. } | Part::TryRemove { .. } => {
                return Err(format!("{part:?} is a write, and was answered as a read"));
            }
        };
        match judged {
            Err(want) if err == Some(want) => Ok(true),
            Ok(Ok(())) if err.is_none() => Ok(true),
            Err(want) => Err(format!("{part:?} at {at} should fail with {want:?}")),
            Ok(Ok(())) => Err(format!("{part:?} at {at} should succeed")),
            Ok(Err(want)) => Err(format!("{part:?} at {at} should return {want}")),
        }
    }

    /// Returns the least and the most bytes of the reply to a recursive list, or zeros for any other operation. A reply
    /// that does not fit into a frame fails its whole request.
    pub(crate) fn recursive_list_bytes(&self, at: Zxid, ids: &[Id<'_>], part: &Part<'_>) -> [usize; 2] {
        let Part::ListRecursive { path, limit } = part else { return [0; 2] };
        if self.readable(at.0, path, ids).is_err() {
            return [0; 2];
        }
        let (mut level, mut left, mut bytes) = (vec![path.to_string()], *limit as usize, [LIST_HEADER_BYTES; 2]);
        while left > 0 && !level.is_empty() {
            level = level.iter().flat_map(|parent| self.visible_children(at.0, parent, ids)).collect();
            // The limit may cut the last level anywhere.
            level.sort_unstable_by_key(String::len);
            let count = level.len().min(left);
            for (sum, paths) in bytes.iter_mut().zip([&level[..count], &level[level.len() - count..]]) {
                *sum += paths.iter().map(|path| 4 + path.len()).sum::<usize>();
            }
            left -= count;
        }
        bytes
    }

    /// Returns the paths of the children that these identities may read.
    fn visible_children(&self, at: i64, parent: &str, ids: &[Id<'_>]) -> Vec<String> {
        let visible = self.children(at, parent).into_iter().filter(|(_, s)| permits(&s.acl, perm::READ, ids));
        visible.map(|(name, _)| child_path(parent, name)).collect()
    }

    fn readable(&self, at: i64, path: &str, ids: &[Id<'_>]) -> Result<&State, ErrorCode> {
        self.find(at, &Some(JStr::Borrowed(path)), perm::READ, ids).map(|(_, state)| state)
    }

    /// Returns the names and states of a znode's children, ordered by name.
    fn children(&self, at: i64, path: &str) -> Vec<(&str, &State)> {
        let names = self.names(path, at).into_iter();
        names.filter_map(|name| Some((name.1, self.at(&child_path(path, name.1), at)?))).collect()
    }

    fn check_list(
        &self,
        at: i64,
        path: &str,
        (filter, stats, data): (Filter, bool, bool),
        ids: &[Id<'_>],
        body: Option<&Body<'_>>,
    ) -> Result<Result<(), String>, ErrorCode> {
        let parent = self.readable(at, path, ids)?;
        let mut children = self.children(at, path);
        let looks_at_children = filter != Filter::All || stats || data;
        if looks_at_children && children.iter().any(|(_, child)| !permits(&child.acl, perm::READ, ids)) {
            return Err(ErrorCode::NoAuth);
        }
        children.retain(|(_, s)| filter == Filter::All || s.ephemeral().is_some() == (filter == Filter::Ephemeral));
        let is_right = body.is_some_and(|body| {
            let Response::Names { names, stat } = &body.response else { return false };
            let count = |wanted: bool| if wanted { names.len() } else { 0 };
            let has = |(name, child): &(&str, &State)| {
                let Some(i) = names.iter().position(|listed| listed == name) else { return false };
                let is_same = body.stats.get(i).is_none_or(|got| *got == child.stat())
                    && body.data.get(i).is_none_or(|got| *got == Some(child.data.as_deref().unwrap_or_default()));
                // Each server writes the configuration znode locally.
                is_same || child_path(path, name) == "/zookeeper/config"
            };
            (*stat == Some(parent.stat()) || path == "/zookeeper/config")
                && (names.len(), body.stats.len(), body.data.len()) == (children.len(), count(stats), count(data))
                && children.iter().all(has)
        });
        Ok(if is_right { Ok(()) } else { Err(format!("{:?} with the children {children:?}", parent.stat())) })
    }

    fn check_descendants(
        &self,
        at: i64,
        path: &str,
        limit: usize,
        ids: &[Id<'_>],
        body: Option<&Body<'_>>,
    ) -> Result<Result<(), String>, ErrorCode> {
        self.readable(at, path, ids)?;
        let mut rest = match body.map(|body| &body.response) {
            Some(Response::Names { names, .. }) => names.as_slice(),
            _ => &[],
        };
        let (mut level, mut left) = (BTreeSet::from([path.to_owned()]), limit);
        // The order within one level is open, so the limit may cut the last level anywhere.
        while left > 0 && !level.is_empty() {
            level = level.iter().flat_map(|parent| self.visible_children(at, parent, ids)).collect();
            let count = level.len().min(left);
            let (got, after) = rest.split_at(count.min(rest.len()));
            let known: BTreeSet<&str> = got.iter().map(|path| &**path).filter(|path| level.contains(*path)).collect();
            if known.len() != count {
                return Ok(Err(format!("{count} of {level:?} after the first {} paths", limit - left)));
            }
            rest = after;
            left -= count;
        }
        Ok(if rest.is_empty() { Ok(()) } else { Err(format!("only {} paths", limit - left)) })
    }
}
