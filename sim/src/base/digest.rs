//! The run digest, which is equal for equal runs in every build.

const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A 64-bit running hash that consumes its input eight bytes at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Digest(u64);

impl Digest {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed ^ 0x51_7cc1_b727_220a)
    }
    pub(crate) const fn value(self) -> u64 {
        self.0
    }
    pub(crate) const fn number(&mut self, n: u64) {
        let x = (self.0 ^ n).wrapping_mul(MULTIPLIER);
        self.0 = x ^ (x >> 29);
    }
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.number(u64::from_le_bytes(*word));
        }
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        self.number(u64::from_le_bytes(last));
        self.number(bytes.len() as u64);
    }
}
