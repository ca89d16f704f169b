//! Prepares multi requests, whose operations succeed or fail together in one transaction (docs/protocol/client.md 6).

use alloc::vec::Vec;

use crate::error::ErrorCode;
use crate::jute::Put;
use crate::request::prepare::PrepareContext;
use crate::tree::{DataTree, PathHash};
use crate::wire::client::{Create, Request};
use crate::wire::opcode::{Opcode, WriteOp};

impl PrepareContext<'_> {
    /// Appends the transaction body of a multi. A failed multi is logged too: the operations before the failing one
    /// stay in the record, the rest become errors, and nothing is applied. Returns [`ErrorCode::MarshallingError`] if
    /// the request as a whole is malformed.
    pub(super) fn multi(&mut self, parts: &[Request<'_>], out: &mut Vec<u8>) -> Result<(), ErrorCode> {
        if !parts.iter().all(is_well_formed) {
            return Err(ErrorCode::MarshallingError);
        }
        self.projection.begin();
        out.put_len(parts.len());
        let (first_start, mut failed) = (out.len(), false);
        // The index and offset of the first operation that grows the tree, which fails if the budget refuses the multi.
        let mut first_growing = None;
        self.budget.set_in_multi(true);
        let mut hashes = [None; DataTree::PREFETCH_GROUP];
        for (i, part) in parts.iter().enumerate() {
            if i % hashes.len() == 0 && !failed {
                self.prefetch_sets(&parts[i..], &mut hashes);
            }
            let hash = hashes[i % hashes.len()];
            let (start, grown) = (out.len(), self.budget.growth(self.zxid));
            // Always leave space to encode the remaining operations as errors. Expanding "auth" ACL entries can make a
            // record many times larger than its request.
            let fits = |out: &Vec<u8>| self.rules.fits(out.len() + (parts.len() - i - 1) * ERROR_LEN);
            if failed {
                put_error(ErrorCode::RuntimeInconsistency, out);
            } else if let Err(code) = self
                .part(part, hash, out)
                .and_then(|()| if fits(out) { Ok(()) } else { Err(ErrorCode::MarshallingError) })
            {
                out.truncate(start);
                put_error(code, out);
                failed = true;
            } else if first_growing.is_none() {
                let growth = self.budget.growth(self.zxid);
                first_growing = (growth > grown).then_some((i, start));
            }
        }
        self.budget.set_in_multi(false);
        if !failed
            && !parts.is_empty()
            && let Err(code) = self.check_budget("a multi")
        {
            let (i, start) = first_growing.unwrap_or((0, first_start));
            out.truncate(start);
            put_error(code, out);
            (i + 1..parts.len()).for_each(|_| put_error(ErrorCode::RuntimeInconsistency, out));
            failed = true;
        }
        if failed {
            self.budget.roll_back(self.zxid);
            self.projection.roll_back();
        } else {
            self.projection.keep();
        }
        Ok(())
    }

    /// Prefetches the znodes that the first of these operations set, and stores the hash of each one's path.
    fn prefetch_sets(&self, parts: &[Request<'_>], hashes: &mut [Option<PathHash>]) {
        for (hash, part) in hashes.iter_mut().zip(parts) {
            *hash = match part {
                Request::SetData { path: Some(path), .. } => Some(self.tree.path_hash(path)),
                _ => None,
            };
        }
        self.tree.prefetch_hashes(hashes.iter().take(parts.len()).flatten().copied());
    }

    /// Appends the type, length and body of one operation. `hash` is the hash of its path, if that is known.
    pub(super) fn part(
        &mut self,
        part: &Request<'_>,
        hash: Option<PathHash>,
        out: &mut Vec<u8>,
    ) -> Result<(), ErrorCode> {
        let start = out.len();
        out.put_i32(part.op());
        out.put_i32(0);
        match part {
            Request::Create(c) => {
                let kind = self.create_kind_in_multi(c)?;
                out[start..start + 4].copy_from_slice(&kind.txn_type.to_be_bytes());
                self.create(c, kind, out)?;
            }
            Request::Delete { path, version } => self.delete(path.as_deref(), *version, out)?,
            Request::SetData { path, data, version } => self.set_data(path.as_deref(), hash, *data, *version, out)?,
            Request::Check { path, version } => self.check(path.as_deref(), *version, out)?,
            _ => return Err(ErrorCode::MarshallingError),
        }
        let len = i32::try_from(out.len() - start - 8).expect("a frame is shorter than 2 GiB");
        out[start + 4..start + 8].copy_from_slice(&len.to_be_bytes());
        Ok(())
    }
}

/// The encoded size of a failed operation, in bytes.
const ERROR_LEN: usize = 12;

pub(super) fn put_error(code: ErrorCode, out: &mut Vec<u8>) {
    out.put_i32(Opcode::Error.code());
    out.put_len(4);
    out.put_i32(code.code());
}

/// Returns whether an operation's type, flags and path are acceptable in a write multi.
pub(super) fn is_well_formed(part: &Request<'_>) -> bool {
    match part {
        Request::Create(c) => c.path.is_some() && has_known_flags(c),
        Request::Delete { path, .. } | Request::SetData { path, .. } | Request::Check { path, .. } => path.is_some(),
        _ => false,
    }
}

/// Returns whether the flags are acceptable for the multi as a whole. An unknown flag on createTTL (opcode 21) fails
/// only that operation.
const fn has_known_flags(c: &Create<'_>) -> bool {
    c.op == WriteOp::CreateTtl.code() || matches!(c.flags, 0..=4)
}

#[cfg(test)]
mod tests {
    use alloc::{format, vec};

    use super::*;
    use crate::config::PeerConfig;
    use crate::ids::{Now, SessionId, Zxid};
    use crate::request::ClientRequest;
    use crate::request::prepare::{Outcome, Preparer};
    use crate::session::SessionTracker;
    use crate::tree::{Applied, DigestCheck};
    use crate::wire::records::{Acl, perm};
    use crate::wire::txn::decode_record;

    fn create(path: &str) -> Request<'_> {
        let acl = Some(vec![Acl::world(perm::ALL)]);
        Request::Create(Create {
            op: WriteOp::Create.code(),
            path: Some(path.into()),
            data: None,
            acl,
            flags: 0,
            ttl: -1,
        })
    }

    /// The tree is large enough to be prefetched, and the multi spans many groups.
    #[test]
    fn each_set_of_a_long_multi_reaches_its_znode_in_a_large_tree() {
        let (mut leader, mut follower) = (DataTree::new(1, false), DataTree::new(2, false));
        let (mut preparer, mut tracker) = (Preparer::new(&PeerConfig::default(), &leader), SessionTracker::new(1000));
        let paths: Vec<_> = (0..2000).map(|n| format!("/{n}")).collect();
        let mixed = paths.iter().enumerate().map(|(n, path)| match n % 5 {
            0 => Request::Delete { path: Some(path.into()), version: 0 },
            1 => Request::Check { path: Some(path.into()), version: 0 },
            _ => Request::SetData { path: Some(path.into()), data: Some(path.as_bytes()), version: 0 },
        });
        let requests = [
            Request::CreateSession { timeout: 4000 },
            Request::Multi(paths.iter().map(|path| create(path)).collect()),
            Request::Multi(mixed.collect()),
        ];
        for request in requests {
            let (mut body, mut record, zxid) = (Vec::new(), Vec::new(), leader.last_zxid().next());
            request.encode_body(&mut body);
            let (request, now) =
                (ClientRequest::own(SessionId(1), request.op(), &body), Now { mono_ms: 0, wall_ms: 0 });
            assert_eq!(preparer.prepare(&request, zxid, now, &leader, &mut tracker, &mut record), Outcome::Txn);
            let (header, txn, _) = decode_record(&record).unwrap();
            leader.apply_prepared(&header, &txn, preparer.known_sets(), &mut Applied::default());
            preparer.applied(zxid, &leader);
            assert_eq!(follower.replay(&record, &mut Applied::default()).unwrap().1, DigestCheck::Matches);
        }
        for tree in [leader, follower] {
            tree.prefetch_paths([&b""[..], b"/", b"\xff", b"/0", b"/1", b"/zookeeper/config"].into_iter());
            assert_eq!(tree.last_zxid(), Zxid(3));
            for (n, path) in paths.iter().enumerate() {
                let expected = (n % 5 > 0).then(|| (n % 5 > 1).then_some(path.as_bytes()));
                assert_eq!(tree.node(path).map(|node| node.data()), expected, "{path}");
            }
        }
    }
}
