//! Computes the values of the virtual znodes (docs/protocol/client.md 5.6).

use quorate_core::error::ErrorCode;
use quorate_core::ids::Zxid;
use quorate_core::wire::client::virtual_znodes::WriteLimits;
use quorate_core::wire::client::{Request, Response};
use quorate_core::wire::records::{CONTAINER_OWNER, Id, Stat, perm};

use crate::model::{Model, State};

fn kind(state: &State) -> String {
    match state.owner {
        0 => "persistent".into(),
        CONTAINER_OWNER => "container".into(),
        _ if state.ephemeral().is_some() => "ephemeral".into(),
        owner => format!("ttl={}", owner & 0xff_ffff_ffff),
    }
}

impl Model {
    /// Checks the reply to a getData of a virtual znode at zxid `at`. Returns `None` for any other request.
    pub(crate) fn check_virtual_read(
        &self,
        at: Zxid,
        ids: &[Id<'_>],
        request: &Request<'_>,
        (err, body): (ErrorCode, Option<&Response<'_>>),
    ) -> Option<Result<(), String>> {
        let Request::GetData { path: Some(path), .. } = request else { return None };
        let name =
            path.strip_prefix("/zookeeper/quorate/").filter(|_| self.remembers(at) && !self.exists_at(at, path))?;
        let readable = |path: &str| self.find(at.0, &Some(path.into()), perm::READ, ids).map(|(_, state)| state);
        let value = match body {
            Some(Response::Data { data: Some(data), stat })
                if *stat == Stat { data_length: data.len() as i32, ..Stat::default() } =>
            {
                *data
            }
            _ => b"",
        };
        let want = match name.strip_prefix("kind") {
            Some(path) => readable(path).map(kind),
            None if name == "limits" => readable("/zookeeper").map(|_| {
                // The budget is the one setting that differs between servers.
                let budget = WriteLimits::parse(value).map_or(0, |limits| limits.budget_bytes);
                format!(
                    "tree_bytes={}\nbudget_bytes={budget}\npath_depth={}\npath_bytes={}\nenforce_quota={}\n",
                    self.sums_at(at.0).memory,
                    self.settings.path_depth,
                    self.settings.path_bytes,
                    self.rules.enforce_quota
                )
            }),
            None => Err(ErrorCode::NoNode),
        };
        let is_right = want.as_ref().map_or_else(|code| *code == err, |text| text.as_bytes() == value);
        Some(if is_right { Ok(()) } else { Err(format!("{path} at {at} should return {want:?}")) })
    }
}
