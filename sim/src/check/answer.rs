//! What the clients and the tree show in a run, for comparison with the expectations of a scenario.

use std::collections::BTreeMap;

use quorate_core::error::ErrorCode;
use quorate_core::tree::DataTree;
use quorate_core::wire::client::{MultiResult, Response};

/// ZooKeeper's code for a request whose connection closed before the reply. Servers never send it.
const CONNECTION_LOSS: i32 = -4;

/// The results of a request, with their names in scenario files.
pub(crate) const RESULTS: &[(i32, &str)] = &[
    (0, "ok"),
    (CONNECTION_LOSS, "connection-loss"),
    (-101, "no-node"),
    (-110, "node-exists"),
    (-103, "bad-version"),
    (-111, "not-empty"),
    (-102, "no-auth"),
    (-108, "no-children-for-ephemerals"),
    (-112, "session-expired"),
    (-118, "session-moved"),
    (-119, "not-read-only"),
    (-8, "bad-arguments"),
    (-114, "invalid-acl"),
    (-115, "auth-failed"),
    (-121, "no-watcher"),
    (-125, "quota-exceeded"),
    (-127, "throttled"),
    (-120, "ephemeral-on-local-session"),
    (-124, "session-closed-require-sasl"),
    (-13, "new-config-no-quorum"),
    (-14, "reconfig-in-progress"),
    (-123, "reconfig-disabled"),
    (-12, "unknown-session"),
    (-2, "runtime-inconsistency"),
    (-5, "marshalling-error"),
    (-6, "unimplemented"),
];

/// Returns the name that scenario files use for a ZooKeeper result code, such as `ok` or `no-node`.
#[must_use]
pub fn result_name(code: i32) -> String {
    RESULTS.iter().find(|(known, _)| *known == code).map_or_else(|| format!("error {code}"), |(_, name)| (*name).into())
}

/// The answer that a client got to one operation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Answer {
    /// The [name](result_name) of the result. A failed multi has the result of the operation that failed.
    pub result: String,
    /// The data that was read.
    pub data: Option<Vec<u8>>,
    /// The data version of the znode, if the reply has a stat.
    pub version: Option<i32>,
    /// The names that were listed.
    pub children: Option<Vec<String>>,
    /// The path of the znode that was created.
    pub path: Option<String>,
}

impl Answer {
    /// Returns the answer to a request whose connection closed first.
    pub(crate) fn connection_loss() -> Self {
        Self { result: result_name(CONNECTION_LOSS), ..Self::default() }
    }

    pub(crate) fn of(err: ErrorCode, response: Option<&Response<'_>>) -> Self {
        let mut answer = Self { result: result_name(error_of(err, response).code()), ..Self::default() };
        match response {
            Some(Response::Created { path, .. }) => answer.path = Some(path.to_string()),
            Some(Response::Stat(stat)) => answer.version = Some(stat.version),
            Some(Response::Data { data, stat }) => {
                (answer.data, answer.version) = (Some(data.unwrap_or_default().to_vec()), Some(stat.version));
            }
            Some(Response::Names { names, .. }) => {
                answer.children = Some(names.iter().map(ToString::to_string).collect());
            }
            _ => {}
        }
        answer
    }
}

/// Returns the error of a reply. A multi reports its error in the body, after `Ok` for the operations before it.
#[must_use]
pub fn error_of(header: ErrorCode, response: Option<&Response<'_>>) -> ErrorCode {
    let Some(Response::Multi(results)) = response else { return header };
    let failed = |result: &MultiResult<'_>| match result {
        MultiResult::Error(err) if *err != ErrorCode::Ok => Some(*err),
        _ => None,
    };
    results.iter().find_map(failed).unwrap_or(header)
}

/// The state of a znode.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Znode {
    /// The znode's data. Null data counts as empty.
    pub data: Vec<u8>,
    /// The data version.
    pub version: i32,
    /// The names of the children.
    pub children: Vec<String>,
    /// Whether a session owns the znode.
    pub ephemeral: bool,
}

impl Znode {
    pub(crate) fn read(tree: &DataTree, path: &str) -> Option<Self> {
        let node = tree.node(path)?;
        Some(Self {
            data: node.data().unwrap_or_default().to_vec(),
            version: node.stat().version,
            children: node.children().map(str::to_owned).collect(),
            ephemeral: tree.is_ephemeral(&node),
        })
    }
}

/// The answers and znodes of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Results {
    /// The answers to the listed operations, by their index in the list.
    pub answers: BTreeMap<usize, Answer>,
    /// The index in [`crate::Outcome::ops`] of each listed operation that was sent, if the run was recorded.
    pub recorded: BTreeMap<usize, usize>,
    /// Those of the znodes in [`crate::spec::Checks::znodes`] that existed before the clients closed their sessions.
    pub znodes: BTreeMap<String, Znode>,
}
