//! Builds the reply to a write from its transaction and the result of applying it (docs/protocol/client.md 3 and 6).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::error::ErrorCode;
use crate::jute::{Put, Reader, frame};
use crate::tree::OpResult;
use crate::wire::client::{MultiHeader, ReplyHeader, keeper};
use crate::wire::opcode::{Opcode, WriteOp};
use crate::wire::txn::{SubTxn, Txn, TxnHeader};

/// An applied write, with everything needed to reply to the client that requested it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppliedWrite<'a> {
    /// The request's xid.
    pub xid: i32,
    /// The request's opcode, which cannot always be derived from the transaction type.
    pub op: Opcode,
    /// The transaction header.
    pub header: &'a TxnHeader,
    /// The transaction body.
    pub txn: &'a Txn<'a>,
    /// The result of applying the transaction.
    pub result: &'a OpResult,
    /// Whether the session is local and may not be upgraded. If so, a logged SessionExpired (-112) is reported to the
    /// client as EphemeralOnLocalSession (-120) (docs/protocol/client.md 2.6).
    pub(crate) local_session: bool,
}

/// The opcodes of a write in Keeper's dialect. Its transaction has only ZooKeeper's operations, so the reply cannot be
/// built from that alone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum KeeperWrite {
    Single(i32),
    Multi(Vec<i32>),
}

impl AppliedWrite<'_> {
    /// Appends the reply frame to `out` and returns the reply's error code. For a write of Keeper's dialect, `keeper`
    /// says what the client asked for.
    pub(crate) fn reply_to(&self, keeper: Option<&KeeperWrite>, out: &mut Vec<u8>) -> ErrorCode {
        let err = match self.result {
            OpResult::Error(code) => self.translate(*code),
            _ => ErrorCode::Ok,
        };
        frame(out, |out| {
            ReplyHeader { xid: self.xid, zxid: self.header.zxid, err }.encode(out);
            match keeper {
                _ if err != ErrorCode::Ok => {}
                Some(asked) => self.keeper_body(asked, out),
                None => self.body(out),
            }
        });
        err
    }

    fn translate(&self, code: ErrorCode) -> ErrorCode {
        match code {
            ErrorCode::SessionExpired if self.local_session => ErrorCode::EphemeralOnLocalSession,
            code => code,
        }
    }

    fn body(&self, out: &mut Vec<u8>) {
        match (self.txn, self.result) {
            (Txn::Create { path, .. }, OpResult::Created(stat)) => {
                out.put_string(path);
                if self.op != Opcode::Write(WriteOp::Create) {
                    stat.encode(out);
                }
            }
            (Txn::SetData { data, .. }, OpResult::SetData(stat)) => {
                if self.op == Opcode::Write(WriteOp::Reconfig) {
                    out.put_buffer(*data);
                }
                stat.encode(out);
            }
            (Txn::SetAcl { .. }, OpResult::SetAcl(stat)) => stat.encode(out),
            (Txn::Multi(parts), OpResult::Multi(results)) => {
                assert_eq!(parts.len(), results.len(), "a multi must have one result per operation");
                for (part, result) in parts.iter().zip(results) {
                    self.part(part, result, out);
                }
                MultiHeader::END.encode(out);
            }
            _ => {}
        }
    }

    fn keeper_body(&self, asked: &KeeperWrite, out: &mut Vec<u8>) {
        let (Txn::Multi(parts), OpResult::Multi(results)) = (self.txn, self.result) else { return };
        // Creates and checks both start with the path.
        let put_path = |code, part: &SubTxn<'_>, out: &mut Vec<u8>| {
            if code == keeper::op::CREATE_IF_NOT_EXISTS {
                out.put_buffer(Reader::new(part.body).buffer().ok().flatten());
            }
        };
        match asked {
            KeeperWrite::Single(code) => parts.iter().take(1).for_each(|part| put_path(*code, part, out)),
            // A failed multi has one error for each operation of the request.
            KeeperWrite::Multi(_) if parts.iter().any(|part| part.kind == Opcode::Error.code()) => self.body(out),
            KeeperWrite::Multi(codes) => {
                let mut entries = parts.iter().zip(results);
                for &code in codes {
                    let is_last = |(part, _): &(&SubTxn<'_>, &OpResult)| {
                        code != keeper::op::REMOVE_RECURSIVE || part.kind == Opcode::Check.code()
                    };
                    let Some((part, result)) = entries.find(is_last) else { break };
                    if Opcode::of(code).is_some() {
                        self.part(part, result, out);
                    } else {
                        MultiHeader { op: code, done: false, err: 0 }.encode(out);
                        put_path(code, part, out);
                    }
                }
                MultiHeader::END.encode(out);
            }
        }
    }

    fn part(&self, part: &SubTxn<'_>, result: &OpResult, out: &mut Vec<u8>) {
        let head = |kind, out: &mut Vec<u8>| MultiHeader { op: kind, done: false, err: 0 }.encode(out);
        match result {
            OpResult::Created(stat) => {
                // createTTL and createContainer answer as create2 does (docs/protocol/client.md 6).
                let has_stat = part.kind != WriteOp::Create.code();
                let kind = if has_stat { WriteOp::Create2 } else { WriteOp::Create };
                head(kind.code(), out);
                out.put_buffer(Reader::new(part.body).buffer().ok().flatten());
                if has_stat {
                    stat.encode(out);
                }
            }
            OpResult::SetData(stat) | OpResult::SetAcl(stat) => {
                head(WriteOp::SetData.code(), out);
                stat.encode(out);
            }
            OpResult::Deleted => head(WriteOp::Delete.code(), out),
            OpResult::Checked => head(Opcode::Check.code(), out),
            OpResult::Error(code) => {
                let code = self.translate(*code).code();
                MultiHeader { op: Opcode::Error.code(), done: false, err: code }.encode(out);
                out.put_i32(code);
            }
            OpResult::Multi(_) | OpResult::SessionCreated | OpResult::SessionClosed => {
                unreachable!("this result type cannot occur inside a multi")
            }
        }
    }
}
