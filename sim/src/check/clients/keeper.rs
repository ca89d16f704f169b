//! Checks the contents of replies in Keeper's dialect.

use quorate_core::error::ErrorCode;
use quorate_core::wire::client::{Request, Response};
use quorate_core::wire::opcode::WriteOp;
use quorate_core::wire::txn::Txn;

use crate::base::keeper::{API_VERSION, Call, FEATURE_FLAGS, Part, PartResult};
use crate::model::{Outcome, Rules, makes_ephemeral, part_code};

/// Reduces the outcomes of a record's entries to one for each operation of the request.
pub(super) fn outcomes_by_part(call: &Call<'_>, txn: &Txn<'_>, outcomes: Vec<Outcome>) -> Vec<Outcome> {
    let Txn::Multi(entries) = txn else { return outcomes };
    let mut entries = entries.iter().zip(outcomes);
    let next = |part: &Part<'_>| {
        let is_recursive = matches!(part, Part::RemoveRecursive { .. });
        let last = entries.find(|(entry, _)| !is_recursive || entry.kind != WriteOp::Delete.code());
        last.map(|(_, outcome)| outcome)
    };
    call.parts().iter().map_while(next).collect()
}

/// Returns whether a write needs a global session.
pub(in crate::check) fn needs_global_session(call: &Call<'_>) -> bool {
    call.parts().iter().any(|part| match part {
        Part::ZooKeeper(request) => makes_ephemeral(request),
        Part::CreateIfNotExists(create) => makes_ephemeral(&Request::Create(create.clone())),
        _ => false,
    })
}

/// Returns whether the result of one operation of a write reports its outcome.
pub(in crate::check) fn reports(
    part: &Part<'_>,
    result: &PartResult<'_>,
    outcome: &Outcome,
    reported_code: impl Fn(ErrorCode) -> ErrorCode,
) -> bool {
    match (result.as_ref().map(|body| &body.response), outcome, part) {
        (Err(got), Outcome::Error(want), _) => *got == reported_code(*want),
        (Ok(Response::Created { path, stat }), Outcome::Created(p, s), Part::ZooKeeper(request)) => {
            **path == **p && *stat == (part_code(request) != WriteOp::Create.code()).then_some(*s)
        }
        (Ok(Response::Created { path, .. }), Outcome::Created(..) | Outcome::Done, Part::CreateIfNotExists(_)) => {
            Some(&**path) == part.extension_path()
        }
        (Ok(Response::Stat(got)), Outcome::Stat(want), _) => got == want,
        (Ok(Response::Empty), Outcome::Done, _) => true,
        _ => false,
    }
}

/// Returns whether a multiRead may contain this operation.
fn is_read_part(part: &Part<'_>) -> bool {
    match part {
        Part::ZooKeeper(
            Request::GetData { path, .. }
            | Request::Exists { path, .. }
            | Request::GetChildren { path, .. }
            | Request::GetChildren2 { path, .. },
        ) => path.is_some(),
        Part::FilteredList { .. } | Part::ListWithData { .. } | Part::ListRecursive { .. } => true,
        _ => false,
    }
}

/// Returns whether a read lacks a path, or has a part that is not a read.
pub(super) fn is_malformed_read(call: &Call<'_>) -> bool {
    match call {
        Call::Alone(part) => matches!(part, Part::ZooKeeper(Request::Check { path: None, .. })),
        Call::MultiRead(parts) => !parts.iter().all(is_read_part),
        Call::Multi(_) => false,
    }
}

/// Checks the data of a znode that the server answers from its configuration, whatever the tree has at that path. A
/// server without a quorum has no leader that could prepare Keeper's writes.
pub(super) fn check_setting(path: &str, data: Option<&[u8]>, rules: &Rules, read_only: bool) -> Result<(), String> {
    let Some(data) = data else { return Err(format!("{path} must be readable on every connection in the dialect")) };
    let [first, second]: [u8; 2] = if rules.keeper_writes && !read_only { [0xff, 0xf6] } else { [0xc5, 0xb6] };
    let flags = [first, second | if rules.extended_types { 0x08 } else { 0 }];
    let number = std::str::from_utf8(data).ok().and_then(|text| text.parse::<u64>().ok());
    match path {
        FEATURE_FLAGS if data != flags => Err(format!("the feature flags should be {flags:02x?}")),
        FEATURE_FLAGS => Ok(()),
        API_VERSION if number != Some(2) => Err("the API version should be 2".into()),
        API_VERSION => Ok(()),
        _ if number.is_some_and(|bytes| bytes == 0 || bytes >= 1024) => Ok(()),
        _ => Err("the size limit should be 0 or at least 1024".into()),
    }
}
