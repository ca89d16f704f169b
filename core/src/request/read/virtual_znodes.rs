//! Serves getData of the virtual znodes (docs/protocol/client.md 5.6).

use alloc::string::String;
use alloc::vec::Vec;

use super::{ReadContext, ReadError};
use crate::config::PeerConfig;
use crate::error::ErrorCode;
use crate::jute::{Put, frame};
use crate::tree::CONFIG_NODE;
use crate::wire::client::virtual_znodes::{KIND, LIMITS, MEMBERS, PREFIX, WriteLimits, kind};
use crate::wire::client::{ReplyHeader, Request};
use crate::wire::records::{Stat, op, perm};

impl ReadContext<'_> {
    /// Returns whether the body of a getData may name a virtual znode.
    #[inline]
    pub(crate) fn may_be_virtual(body: &[u8]) -> bool {
        body.get(4..).is_some_and(|path| path.starts_with(PREFIX.as_bytes()))
    }

    /// Executes such a getData and appends the reply frame. A stored znode of the same name takes precedence.
    #[cold]
    pub(crate) fn answer_virtual(&mut self, xid: i32, body: &[u8], cfg: &PeerConfig, out: &mut Vec<u8>) -> ErrorCode {
        let request = Request::decode(op::GET_DATA, body);
        let value = match &request {
            Ok(Request::GetData { path: Some(path), .. }) if self.tree.node(path).is_none() => self.value(path, cfg),
            _ => return self.reply(xid, request, out).0,
        };
        let err = value.as_ref().err().copied().unwrap_or_default();
        frame(out, |out| {
            ReplyHeader { xid, zxid: self.zxid, err }.encode(out);
            if let Ok(value) = value {
                out.put_buffer(Some(value.as_bytes()));
                Stat { data_length: value.len() as i32, ..Stat::default() }.encode(out);
            }
        });
        err
    }

    fn value(&self, path: &str, cfg: &PeerConfig) -> Result<String, ReadError> {
        let readable = |path| {
            let node = self.tree.node(path).ok_or(ErrorCode::NoNode)?;
            self.require(&node, perm::READ).map(|()| node)
        };
        if path == MEMBERS {
            return readable(CONFIG_NODE).map(|node| String::from_utf8_lossy(node.data().unwrap_or_default()).into());
        }
        if path != LIMITS {
            return readable(path.strip_prefix(KIND).ok_or(ErrorCode::NoNode)?).map(|node| kind(node.owner()));
        }
        readable("/zookeeper")?;
        let limits = WriteLimits {
            tree_bytes: self.tree.memory_estimate(),
            budget_bytes: cfg.limits.memory.tree_bytes,
            path_depth: cfg.limits.bounds.path_depth as u64,
            path_bytes: cfg.limits.bounds.path_bytes as u64,
            enforce_quota: cfg.features.enforce_quota,
        };
        Ok(limits.text())
    }
}
