//! How faults select the requests of clients. The simulator and the proxy of `quorate dev` share these rules.

use quorate_core::wire::client::Request;
use quorate_core::wire::opcode::{Opcode, ReadOp, WriteOp};
use serde::{Deserialize, Serialize};

/// Returns whether a request with this opcode can change the tree.
#[must_use]
pub fn is_write(op: i32) -> bool {
    WriteOp::of(op).is_some_and(|op| op != WriteOp::Sync)
}

/// Returns the kind of a write, as `op` of `drop-reply` names it, and its path. A multi has no path of its own.
#[must_use]
pub fn write_of<'a>(request: &'a Request<'_>) -> Option<(&'static str, Option<&'a str>)> {
    Some(match request {
        Request::Create(create) => ("create", create.path.as_deref()),
        Request::SetData { path, .. } => ("set", path.as_deref()),
        Request::Delete { path, .. } => ("delete", path.as_deref()),
        Request::SetAcl { path, .. } => ("set-acl", path.as_deref()),
        Request::Multi(_) => ("multi", None),
        _ => return None,
    })
}

/// Returns the paths that a request writes to.
#[must_use]
pub fn written_paths<'a>(request: &'a Request<'_>) -> Vec<&'a str> {
    let parts = if let Request::Multi(parts) = request { parts } else { std::slice::from_ref(request) };
    parts.iter().filter_map(|part| write_of(part)?.1).collect()
}

/// Names a write by its kind and the beginning of its first path, as in `create /a`.
pub(crate) fn describe_write(kind: &str, paths: &[&str]) -> String {
    format!("{kind} {:.200}", paths.first().unwrap_or(&""))
}

/// The writes whose replies a `drop-reply` fault drops.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriteFilter {
    /// The only kind of write that matches. Without it, every kind does.
    pub op: Option<String>,
    /// The text with which a path of the write must start.
    pub prefix: Option<String>,
}

impl WriteFilter {
    /// The values of `op` in a step. The first stands for any write.
    pub const OPS: [&str; 6] = ["write", "create", "set", "delete", "multi", "set-acl"];

    /// Returns whether a write of this kind to these paths matches.
    #[must_use]
    pub fn selects(&self, kind: &str, paths: &[&str]) -> bool {
        let on_path = paths.iter().any(|path| path.starts_with(self.prefix.as_deref().unwrap_or_default()));
        on_path && self.op.as_deref().is_none_or(|op| op == kind)
    }

    /// Returns whether a request matches.
    #[must_use]
    pub fn matches(&self, request: &Request<'_>) -> bool {
        write_of(request).is_some_and(|(kind, _)| self.selects(kind, &written_paths(request)))
    }
}

/// The requests that a step counts while it waits for its turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Requests {
    /// Reads, writes and syncs.
    Any,
    /// Writes.
    Write,
}

/// Numbers the requests of all clients together.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestCounts {
    any: u64,
    writes: u64,
}

impl RequestCounts {
    /// Counts a request with this opcode, and returns whether it did. What a client library sends by itself, such as a
    /// ping, depends on timing and is not counted.
    pub fn count(&mut self, op: i32) -> bool {
        let is_counted = match Opcode::of(op) {
            Some(Opcode::Read(read)) => !matches!(read, ReadOp::SetWatches | ReadOp::SetWatches2),
            opcode => matches!(opcode, Some(Opcode::Write(_))),
        };
        if is_counted {
            self.add(is_write(op));
        }
        is_counted
    }

    pub(crate) fn add(&mut self, is_write: bool) {
        self.any += 1;
        self.writes += u64::from(is_write);
    }

    /// Returns the number of such requests so far.
    #[must_use]
    pub const fn of(self, requests: Requests) -> u64 {
        match requests {
            Requests::Any => self.any,
            Requests::Write => self.writes,
        }
    }
}
