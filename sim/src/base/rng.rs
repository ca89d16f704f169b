//! Random streams derived from the seed. Each purpose has its own stream, so that adding a consumer does not change the
//! numbers of the others.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};

/// The purpose of a random stream. Streams with the same purpose are distinguished by a number, such as a server or
/// client index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum Purpose {
    Spec = 1,
    Faults,
    Delay,
    Disk,
    Crash,
    Client,
    Workload,
    Peer,
    Core,
    Rot,
    Swarm,
    Schedule,
    Wire,
    Sizes,
    Loop,
    Haste,
    Shrink,
    Manner,
    Linger,
    Failing,
    Noise,
    Backup,
    Join,
}

/// A deterministic stream of random numbers.
#[derive(Clone, Debug)]
pub struct Stream(ChaCha8Rng);

impl Stream {
    /// Creates the stream for this seed, purpose and number.
    #[must_use]
    pub fn new(seed: u64, purpose: Purpose, number: u64) -> Self {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&seed.to_le_bytes());
        key[8..16].copy_from_slice(&(purpose as u64).to_le_bytes());
        key[16..24].copy_from_slice(&number.to_le_bytes());
        Self(ChaCha8Rng::from_seed(key))
    }
    /// Returns a uniformly distributed `u64`.
    pub fn any(&mut self) -> u64 {
        self.0.next_u64()
    }
    /// Returns a random number below `n`, or 0 if `n` is 0.
    pub fn below(&mut self, n: u64) -> u64 {
        ((u128::from(self.0.next_u64()) * u128::from(n)) >> 64) as u64
    }
    /// Returns a random number from `low` to `high`, inclusive.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below((high.max(low) - low).saturating_add(1))
    }
    /// Returns true with a probability of `n` per thousand.
    pub fn permille(&mut self, n: u64) -> bool {
        self.below(1000) < n
    }
    /// Returns a random index into a slice of length `len`, which must not be 0.
    pub fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }
    /// Returns a random element of `list`, or `None` if it is empty.
    pub fn pick<T: Copy>(&mut self, list: &[T]) -> Option<T> {
        (!list.is_empty()).then(|| list[self.index(list.len())])
    }
    /// Shuffles `list` in place.
    pub(crate) fn shuffle<T>(&mut self, list: &mut [T]) {
        for i in (1..list.len()).rev() {
            list.swap(i, self.index(i + 1));
        }
    }
    /// Returns a roughly log-uniform number from `low` to `high`. Both must be above 0.
    pub fn log_between(&mut self, low: u64, high: u64) -> u64 {
        let doublings = u64::from((high / low).max(1).ilog2());
        let shift = self.below(doublings + 1);
        let base = low << shift;
        self.between(base, (base * 2).min(high).max(base))
    }
    /// Returns an exponentially distributed number, capped at twenty times `mean`. It uses only integer arithmetic, so
    /// the result is the same on every platform.
    pub(crate) fn exponential(&mut self, mean: u64) -> u64 {
        // -ln(u) = ln 2 · -log2(u). The mantissa's log2 is approximated by a quadratic that is exact at both ends.
        let u = self.0.next_u64() | 1;
        let zeros = u64::from(u.leading_zeros());
        let fraction = (u << zeros << 1) >> 48;
        let log2 = fraction + ((fraction * (65_536 - fraction)) >> 16) * 22_485 / 65_536;
        let minus_log2 = ((zeros + 1) << 16) - log2;
        let minus_ln = minus_log2 * 45_426 / 65_536;
        ((u128::from(mean) * u128::from(minus_ln)) >> 16).min(u128::from(mean) * 20) as u64
    }
}

/// Returns a stable hash of `name` (FNV-1a).
pub(crate) fn hash_name(name: &str) -> u64 {
    name.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, b| (hash ^ u64::from(b)).wrapping_mul(0x100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_differ_by_purpose_and_number_and_repeat() {
        let first = |p, n| Stream::new(7, p, n).any();
        assert_eq!(first(Purpose::Disk, 1), first(Purpose::Disk, 1));
        assert_ne!(first(Purpose::Disk, 1), first(Purpose::Disk, 2));
        assert_ne!(first(Purpose::Disk, 1), first(Purpose::Crash, 1));
    }

    #[test]
    fn exponential_has_expected_mean_and_median() {
        let mut s = Stream::new(1, Purpose::Delay, 0);
        let mut samples: Vec<u64> = (0..100_000).map(|_| s.exponential(1_000_000)).collect();
        samples.sort_unstable();
        let mean = samples.iter().sum::<u64>() / 100_000;
        assert!((980_000..1_020_000).contains(&mean), "{mean}");
        assert!((680_000..705_000).contains(&samples[50_000]), "{}", samples[50_000]);
    }

    #[test]
    fn log_between_stays_in_range() {
        let mut s = Stream::new(1, Purpose::Faults, 0);
        assert!((0..1000).all(|_| (10..=5000).contains(&s.log_between(10, 5000))));
    }
}
