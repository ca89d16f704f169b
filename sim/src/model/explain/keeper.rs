//! Computes the transaction that a write in Keeper's dialect must produce. The record holds only ZooKeeper's own
//! entries, and a check stands for "nothing to do".

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::error::ErrorCode;
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::client::{Create, Request};
use quorate_core::wire::records::{Id, perm};
use quorate_core::wire::txn::{Txn, TxnHeader};

use super::{ExpectedTxn, Prediction, Projection, SideEffects, check_permission, is_reserved, malformed, matches};
use crate::base::keeper::{Call, Part, stat_fields};
use crate::model::path::{parent_of, valid_path};
use crate::model::{Model, State};

/// The bytes of the tree digest at the end of a record.
pub(super) const DIGEST_BYTES: usize = 12;

/// The entries that one operation adds to the record.
#[derive(Debug)]
pub(super) struct Entries {
    /// The znodes that a recursive remove deletes first, in any order that has children before their parents.
    removed: BTreeSet<String>,
    last: ExpectedTxn,
}

impl Model {
    /// Like [`Model::explain`], for a write in Keeper's dialect. Returns what else the leader must have done.
    pub(crate) fn explain_call(
        &self,
        header: &TxnHeader,
        ids: &[Id<'_>],
        call: &Call<'_>,
        txn: &Txn<'_>,
        applied: Zxid,
    ) -> Result<SideEffects, String> {
        let session = header.session;
        if !self.is_alive(session) && (self.was_granted(session) || !self.rules.local_sessions) {
            return matches(&Err(ErrorCode::SessionExpired), txn).map(|()| SideEffects::default());
        }
        let is_malformed = |part: &Part<'_>| match part {
            Part::ZooKeeper(request) => malformed(request),
            Part::FilteredList { .. } | Part::ListWithData { .. } | Part::ListRecursive { .. } => true,
            _ => false,
        };
        if call.parts().iter().any(is_malformed) {
            return matches(&Err(ErrorCode::MarshallingError), txn).map(|()| SideEffects::default());
        }
        let mut view = Projection::new(self, session, applied, (header.zxid.0, header.time));
        let mut wants = Vec::new();
        for part in call.parts() {
            let error = match view.run(part, ids, session) {
                Ok(entries) if view.record_bytes + DIGEST_BYTES <= self.settings.record_max() => {
                    wants.push(entries);
                    continue;
                }
                Ok(_) if matches!(part, Part::RemoveRecursive { .. }) => ErrorCode::NotEmpty,
                Ok(_) => ErrorCode::MarshallingError,
                Err(code) => code,
            };
            return check_failure(call, wants.len(), error, txn).map(|()| view.side_effects.get());
        }
        check_success(wants, txn).map(|()| view.side_effects.get()).map_err(|e| format!("{call:?}: {e}"))
    }
}

pub(super) fn entries_of<'a>(txn: &Txn<'a>) -> Result<Vec<Txn<'a>>, String> {
    let Txn::Multi(subs) = txn else {
        return Err(format!("the model expects a multi, and the transaction is {txn:?}"));
    };
    subs.iter().map(|sub| Txn::decode(sub.kind, &mut Reader::new(sub.body)).map_err(|e| e.to_string())).collect()
}

/// Checks the record of a request whose operation number `failed` fails.
fn check_failure(call: &Call<'_>, failed: usize, error: ErrorCode, txn: &Txn<'_>) -> Result<(), String> {
    let entries = if matches!(call, Call::Alone(_)) { vec![txn.clone()] } else { entries_of(txn)? };
    let is_expected = |(i, entry): (usize, &Txn<'_>)| match entry {
        Txn::Error(code) if i < failed => *code == ErrorCode::Ok,
        Txn::Error(code) if i == failed => *code == error,
        Txn::Error(code) => *code == ErrorCode::RuntimeInconsistency,
        _ => false,
    };
    if entries.len() == call.parts().len() && entries.iter().enumerate().all(is_expected) {
        return Ok(());
    }
    Err(format!("the model expects part {failed} of {call:?} to fail with {error:?}, and the record has {entries:?}"))
}

fn check_success(wants: Vec<Entries>, txn: &Txn<'_>) -> Result<(), String> {
    let mut entries = entries_of(txn)?.into_iter();
    for (i, Entries { mut removed, last }) in wants.into_iter().enumerate() {
        // Applying the record to the model checks that children go before their parents.
        while !removed.is_empty() {
            match entries.next() {
                Some(Txn::Delete { path }) if removed.remove(&*path) => {}
                other => return Err(format!("part {i} must still delete {removed:?}, and the record has {other:?}")),
            }
        }
        let entry = entries.next().ok_or_else(|| format!("the record ends before part {i}"))?;
        matches(&Ok(last), &entry).map_err(|e| format!("part {i}: {e}"))?;
    }
    entries.next().map_or(Ok(()), |entry| Err(format!("the record has the extra entry {entry:?}")))
}

/// Evaluates a check of any kind against the state of its znode.
pub(in crate::model) fn check(part: &Part<'_>, state: Option<&State>, ids: &[Id<'_>]) -> Result<(), ErrorCode> {
    let Some(state) = state else {
        return if matches!(part, Part::CheckNotExists { .. }) { Ok(()) } else { Err(ErrorCode::NoNode) };
    };
    check_permission(state, perm::READ, ids)?;
    let has_version = |version: &i32| *version == -1 || *version == state.version;
    match part {
        Part::CheckNotExists { version, .. } if has_version(version) => Err(ErrorCode::NodeExists),
        Part::CheckStat { version, .. } | Part::ZooKeeper(Request::Check { version, .. }) if !has_version(version) => {
            Err(ErrorCode::BadVersion)
        }
        Part::CheckStat { stat, .. } => {
            let mut fields = stat_fields(stat).into_iter().zip(stat_fields(&state.stat()));
            if fields.all(|(want, got)| want == -1 || want == got) { Ok(()) } else { Err(ErrorCode::BadVersion) }
        }
        _ => Ok(()),
    }
}

impl Projection<'_> {
    /// Predicts one operation and applies it to the projection.
    pub(super) fn run(&mut self, part: &Part<'_>, ids: &[Id<'_>], session: SessionId) -> Result<Entries, ErrorCode> {
        let path = part.extension_path().unwrap_or_default();
        let nothing = || ExpectedTxn::Check(path.to_owned());
        let mut removed = BTreeSet::new();
        let last = match part {
            Part::ZooKeeper(Request::Create(create)) => self.create(create, ids, true),
            Part::ZooKeeper(other) => self.other(other, ids),
            _ if !valid_path(path) => Err(ErrorCode::BadArguments),
            Part::CreateIfNotExists(create) => self.create_if_not_exists(path, create, ids),
            Part::TryRemove { version, .. } => match self.delete(Some(path), *version, ids) {
                Err(ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::NotEmpty) => Ok(nothing()),
                other => other,
            },
            Part::RemoveRecursive { limit, .. } => {
                removed = self.remove_recursive(path, *limit, ids)?;
                Ok(nothing())
            }
            _ => check(part, self.get(path), ids).map(|()| nothing()),
        };
        let last = last?;
        // A parent sorts before its children.
        for path in removed.iter().rev() {
            self.take_effect(&ExpectedTxn::Delete(path.clone()), session);
        }
        self.take_effect(&last, session);
        Ok(Entries { removed, last })
    }

    fn create_if_not_exists(&self, path: &str, create: &Create<'_>, ids: &[Id<'_>]) -> Prediction {
        let parent = self.get(parent_of(path).unwrap_or("/")).ok_or(ErrorCode::NoNode)?;
        check_permission(parent, perm::CREATE, ids)?;
        if parent.ephemeral().is_some() {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        if !matches!(create.flags, 0 | 1 | 4) {
            return Err(ErrorCode::BadArguments);
        }
        if self.get(path).is_some() { Ok(ExpectedTxn::Check(path.into())) } else { self.create(create, ids, true) }
    }

    /// Returns the znodes that a recursive remove deletes.
    fn remove_recursive(&self, top: &str, limit: u32, ids: &[Id<'_>]) -> Result<BTreeSet<String>, ErrorCode> {
        if is_reserved(top) {
            return Err(ErrorCode::BadArguments);
        }
        let (Some(parent), Some(_)) = (parent_of(top).and_then(|parent| self.get(parent)), self.get(top)) else {
            return Ok(BTreeSet::new());
        };
        check_permission(parent, perm::DELETE, ids)?;
        let below = format!("{top}/");
        let committed = self.model.znodes.range((std::ops::Bound::Excluded(&*below), std::ops::Bound::Unbounded));
        let committed = committed.map(|(path, _)| &**path).take_while(|path| path.starts_with(&below));
        let changed = self.changed.keys().map(String::as_str).filter(|path| path.starts_with(&below));
        let subtree: BTreeMap<&str, &State> =
            committed.chain(changed).chain([top]).filter_map(|path| Some((path, self.get(path)?))).collect();
        let deletes: usize = subtree.keys().map(|path| ExpectedTxn::Delete((*path).into()).entry_bytes()).sum();
        if subtree.len() > limit as usize || self.record_bytes + deletes > self.model.settings.record_max() {
            return Err(ErrorCode::NotEmpty);
        }
        subtree.values().try_for_each(|state| check_permission(state, perm::DELETE, ids))?;
        Ok(subtree.into_keys().map(str::to_owned).collect())
    }
}
