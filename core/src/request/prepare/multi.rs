//! Prepares multi requests, whose operations succeed or fail together in one transaction (docs/protocol/client.md 6).

use alloc::vec::Vec;

use crate::error::ErrorCode;
use crate::jute::Put;
use crate::request::prepare::PrepareContext;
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
        for (i, part) in parts.iter().enumerate() {
            let (start, grown) = (out.len(), self.budget.growth(self.zxid));
            // Always leave space to encode the remaining operations as errors. Expanding "auth" ACL entries can make a
            // record many times larger than its request.
            let fits = |out: &Vec<u8>| self.rules.fits(out.len() + (parts.len() - i - 1) * ERROR_LEN);
            if failed {
                put_error(ErrorCode::RuntimeInconsistency, out);
            } else if let Err(code) =
                self.part(part, out).and_then(|()| if fits(out) { Ok(()) } else { Err(ErrorCode::MarshallingError) })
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

    /// Appends the type, length and body of one operation.
    pub(super) fn part(&mut self, part: &Request<'_>, out: &mut Vec<u8>) -> Result<(), ErrorCode> {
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
            Request::SetData { path, data, version } => self.set_data(path.as_deref(), *data, *version, out)?,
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
