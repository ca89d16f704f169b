//! The tree digest (version 2), which is a wrapping sum of per-znode checksums (docs/protocol/storage.md 7).

use crc32fast::Hasher;

use crate::tree::DataTree;
use crate::wire::records::StatPersisted;

/// Znodes with this path prefix are excluded from the tree digest. `/zookeeper` itself is included.
const EXCLUDED_PREFIX: &str = "/zookeeper/";

/// Returns whether the znode at this path is included in the tree digest.
#[must_use]
pub fn is_counted(path: &str) -> bool {
    !path.starts_with(EXCLUDED_PREFIX)
}

/// Returns a znode's contribution to the tree digest, which is 0 below /zookeeper/. The path of the root is "" or "/".
#[must_use]
pub fn node_digest(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> u64 {
    if is_counted(path) { stat_digest(content_crc(path, data), stat) } else { 0 }
}

/// Returns the CRC of a znode's path and data, which is the first stage of [`node_digest`].
#[must_use]
pub(crate) fn content_crc(path: &str, data: Option<&[u8]>) -> u32 {
    let mut crc = Hasher::new();
    if path != "/" {
        crc.update(path.as_bytes());
    }
    crc.update(data.unwrap_or_default());
    crc.finalize()
}

/// Returns a znode's contribution to the tree digest, given its [`content_crc`] and its stat.
#[must_use]
pub(crate) fn stat_digest(content: u32, stat: &StatPersisted) -> u64 {
    let mut bytes = [0; StatPersisted::LEN];
    let longs = [stat.czxid.0, stat.mzxid.0, stat.pzxid.0, stat.ctime, stat.mtime];
    for (to, from) in bytes.as_chunks_mut().0.iter_mut().zip(longs) {
        *to = from.to_be_bytes();
    }
    for (to, from) in bytes[40..52].as_chunks_mut().0.iter_mut().zip([stat.version, stat.cversion, stat.aversion]) {
        *to = from.to_be_bytes();
    }
    bytes[52..].copy_from_slice(&stat.ephemeral_owner.to_be_bytes());
    let mut crc = Hasher::new_with_initial(content);
    crc.update(&bytes);
    crc.finalize().into()
}

impl DataTree {
    /// Returns the digests that ZooKeeper computes if Java's default charset is US-ASCII, or ISO-8859-1. Both encode
    /// what they lack as `?`. It visits every znode.
    pub(crate) fn digests_in_other_charsets(&self) -> [u64; 2] {
        let mut digests = [self.digest(); 2];
        for (id, _) in self.find("/").into_iter().flat_map(|root| self.subtree(root)) {
            let node = self.at(id);
            let path = node.path();
            if path.is_ascii() || !is_counted(&path) {
                continue;
            }
            let (data, stat) = (node.data(), node.persisted());
            for (digest, highest) in digests.iter_mut().zip([0x7f, 0xff]) {
                let mut crc = Hasher::new();
                path.chars()
                    .for_each(|c| crc.update(&[u8::try_from(c).ok().filter(|b| *b <= highest).unwrap_or(b'?')]));
                crc.update(data.unwrap_or_default());
                let theirs = stat_digest(crc.finalize(), &stat);
                *digest = digest.wrapping_sub(node_digest(&path, data, &stat)).wrapping_add(theirs);
            }
        }
        digests
    }
}

/// `BYTE_EFFECTS[at][bits]` is what flipping `bits` in byte `at` of a hashed stat does to the CRC.
static BYTE_EFFECTS: [[u32; 256]; StatPersisted::LEN] = {
    const POLYNOMIAL: u32 = 0xedb8_8320;
    const LAST: usize = StatPersisted::LEN - 1;
    let mut effects = [[0; 256]; StatPersisted::LEN];
    let mut bits = 0;
    while bits < 256 {
        let (mut crc, mut round) = (bits as u32, 0);
        while round < 8 {
            crc = (crc >> 1) ^ if crc & 1 == 1 { POLYNOMIAL } else { 0 };
            round += 1;
        }
        effects[LAST][bits] = crc;
        bits += 1;
    }
    let mut i = LAST * 256;
    while i > 0 {
        i -= 1;
        let later = effects[i / 256 + 1][i % 256];
        effects[i / 256][i % 256] = (later >> 8) ^ effects[LAST][later as usize % 256];
    }
    effects
};

/// Returns the [`stat_digest`] of a content CRC and a stat, given the `digest` of the same znode before a change.
///
/// A CRC is linear, so only the bytes that differ need to be looked at, and a write changes few of them.
#[inline(always)]
pub(crate) fn changed_stat_digest(digest: u32, before: (u32, &StatPersisted), after: (u32, &StatPersisted)) -> u32 {
    let (old, new) = (before.1, after.1);
    let long = |old: i64, new: i64| (old ^ new) as u64;
    let int = |old: i32, new: i32| u64::from((old ^ new) as u32);
    // The content CRC is the initial value, which has the same effect as the first four bytes in little-endian order.
    let crc = digest
        ^ effect(4, (before.0 ^ after.0).swap_bytes().into())
        ^ effect(8, long(old.czxid.0, new.czxid.0))
        ^ effect(16, long(old.mzxid.0, new.mzxid.0))
        ^ effect(24, long(old.pzxid.0, new.pzxid.0))
        ^ effect(32, long(old.ctime, new.ctime))
        ^ effect(40, long(old.mtime, new.mtime))
        ^ effect(44, int(old.version, new.version))
        ^ effect(48, int(old.cversion, new.cversion))
        ^ effect(52, int(old.aversion, new.aversion))
        ^ effect(60, long(old.ephemeral_owner, new.ephemeral_owner));
    debug_assert_eq!(u64::from(crc), stat_digest(after.0, new), "an updated digest must equal a recomputed one");
    crc
}

/// Returns what flipping `bits` in the big-endian field that ends before byte `end` does to the CRC.
#[inline(always)]
fn effect(mut end: usize, mut bits: u64) -> u32 {
    let mut sum = 0;
    while bits != 0 {
        end -= 1;
        sum ^= BYTE_EFFECTS[end][bits as usize % 256];
        bits >>= 8;
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::nth_random;
    use crate::ids::Zxid;
    use crate::wire::txn::TxnDigest;

    #[test]
    fn an_updated_digest_equals_a_recomputed_one() {
        let znode = |seed: u64| {
            let field = |n| (nth_random(seed, n) >> (nth_random(!seed, n) % 64)) as i64;
            let stat = StatPersisted {
                czxid: Zxid(field(0)),
                mzxid: Zxid(field(1)),
                pzxid: Zxid(field(2)),
                ctime: field(3),
                mtime: field(4),
                version: field(5) as i32,
                cversion: field(6) as i32,
                aversion: field(7) as i32,
                ephemeral_owner: field(8),
            };
            (field(9) as u32, stat)
        };
        for seed in 0..1000 {
            let (old, new) = (znode(seed), znode(seed + 1));
            let updated = changed_stat_digest(stat_digest(old.0, &old.1) as u32, (old.0, &old.1), (new.0, &new.1));
            assert_eq!(u64::from(updated), stat_digest(new.0, &new.1), "from {old:?} to {new:?}");
        }
    }

    #[test]
    fn the_initial_tree_has_the_recorded_digest() {
        assert_eq!(DataTree::new(1, false).digest(), TxnDigest::INITIAL);
    }
}
