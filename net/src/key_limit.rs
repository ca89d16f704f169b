//! Limits how much data a TLS 1.2 connection encrypts. TLS 1.3 replaces its keys instead.
//!
//! AES-GCM is safe for a bounded number of 16-byte blocks per key (RFC 8446, section 5.5). rustls enforces that bound
//! by counting every record as a full one of 16 KiB. Most records between servers are a hundred times shorter, so this
//! module counts the blocks.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, PoisonError};

use rustls::{CipherSuiteCommon, SupportedCipherSuite, Tls12CipherSuite};

/// The most plaintext that one record holds, in bytes.
pub(crate) const RECORD: usize = 16 << 10;
/// The block size of AES, in bytes.
const BLOCK: usize = 16;
/// The blocks that a full record costs, including one for its authentication tag.
const RECORD_BLOCKS: u64 = (RECORD / BLOCK + 1) as u64;
/// Records that are reserved for the handshake and for alerts.
const RESERVED_RECORDS: u64 = 16;

/// The suites that [`limit_by_bytes`] has made, each with the suite that it replaces.
static REPLACED: Mutex<Vec<(&Tls12CipherSuite, &Tls12CipherSuite)>> = Mutex::new(Vec::new());

/// Returns the same cipher suite, with its usage limit counted in bytes instead of records.
///
/// rustls no longer enforces a limit for the returned suite. Use it only in [`Credentials`](crate::Credentials) for a
/// [`Driver`](crate::Driver), which does.
#[must_use]
pub fn limit_by_bytes(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let SupportedCipherSuite::Tls12(original) = suite else { return suite };
    let mut replaced = REPLACED.lock().unwrap_or_else(PoisonError::into_inner);
    let known = replaced.iter().find(|(new, old)| std::ptr::eq(*old, original) || std::ptr::eq(*new, original));
    if let Some((new, _)) = known {
        return SupportedCipherSuite::Tls12(new);
    }
    let common = CipherSuiteCommon { confidentiality_limit: u64::MAX, ..original.common };
    // rustls requires static suites. Each one is allocated once per process.
    let new = Box::leak(Box::new(Tls12CipherSuite { common, ..*original }));
    replaced.push((new, original));
    SupportedCipherSuite::Tls12(new)
}

/// The amount of data that a connection's key may still encrypt.
#[derive(Debug)]
pub(crate) struct KeyBudget {
    blocks: u64,
    /// Whether a record costs its real length. Otherwise rustls applies its own limit, and every record costs as much
    /// as a full one.
    by_bytes: bool,
}

impl KeyBudget {
    /// Returns the budget of a new connection that uses this suite.
    pub(crate) fn of(suite: Option<SupportedCipherSuite>) -> Self {
        let Some(SupportedCipherSuite::Tls12(suite)) = suite else { return Self { blocks: u64::MAX, by_bytes: true } };
        let replaced = REPLACED.lock().unwrap_or_else(PoisonError::into_inner);
        let original = replaced.iter().find(|(new, _)| std::ptr::eq(*new, suite)).map(|(_, old)| *old);
        let records = original.unwrap_or(suite).common.confidentiality_limit.saturating_sub(RESERVED_RECORDS);
        let blocks = records.saturating_mul(RECORD_BLOCKS);
        // A leader sends the same data to all followers. Without jitter their links would expire together and cause an
        // election.
        let jitter = RandomState::new().hash_one(0) % (blocks / 8 + 1);
        Self { blocks: blocks - jitter, by_bytes: original.is_some() }
    }

    /// Charges the records for `len` bytes. Returns false if the key must not encrypt them.
    pub(crate) fn spend(&mut self, len: usize) -> bool {
        let records = len.div_ceil(RECORD) as u64;
        let cost = if self.by_bytes { len.div_ceil(BLOCK) as u64 + records } else { records * RECORD_BLOCKS };
        self.blocks.checked_sub(cost).map(|left| self.blocks = left).is_some()
    }
}
