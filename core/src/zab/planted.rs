//! What the planted bugs of this module need.

use crate::jute::Reader;
use crate::wire::opcode::Opcode;
use crate::wire::txn::TxnHeader;
use crate::wire::txnlog::Record;

/// Returns whether the record holds the transaction of a failed request.
pub(super) fn is_error(record: &Record) -> bool {
    TxnHeader::decode(&mut Reader::new(&record.payload)).is_ok_and(|header| header.kind == Opcode::Error.code())
}
