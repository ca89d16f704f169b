//! Deterministic hash maps and seeded random numbers.
//!
//! The maps are never iterated in table order, and their `Debug` output is sorted. Table order depends on the history
//! of insertions and removals, which a server that is restored from a recording does not have.

use alloc::vec::Vec;
use core::fmt;
use core::hash::{BuildHasherDefault, Hash, Hasher};
use core::ops::{Deref, DerefMut};

use hashbrown::{HashMap, HashTable};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Returns the `n`th pseudo-random number for `seed` (splitmix64). It is used for delays and probabilities that must
/// differ between servers.
pub(crate) const fn nth_random(seed: u64, n: u64) -> u64 {
    let mut x = seed ^ n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// A hasher for ids that servers or drivers assign. Clients cannot choose these ids to force collisions, so an unkeyed
/// hash is safe.
///
/// One multiplication is enough, because connection ids differ in their low bits and session ids in their low 56 bits.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }
    fn write_u64(&mut self, id: u64) {
        let mixed = (self.0 ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = mixed ^ (mixed >> 32);
    }
    fn write_i64(&mut self, id: i64) {
        self.write_u64(id as u64);
    }
}

/// A hash map keyed by server-assigned ids.
#[derive(Clone)]
pub(crate) struct IdMap<K, V>(HashMap<K, V, BuildHasherDefault<IdHasher>>);

impl<K, V> Default for IdMap<K, V> {
    fn default() -> Self {
        Self(HashMap::default())
    }
}

impl<K, V> Deref for IdMap<K, V> {
    type Target = HashMap<K, V, BuildHasherDefault<IdHasher>>;
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<K, V> DerefMut for IdMap<K, V> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<K: Ord, V> IdMap<K, V> {
    fn sorted(&self) -> Vec<(&K, &V)> {
        let mut entries: Vec<(&K, &V)> = self.0.iter().collect();
        entries.sort_unstable_by_key(|(key, _)| *key);
        entries
    }
}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for IdMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.sorted()).finish()
    }
}

/// Serialises the entries in ascending order of id.
impl<K: Ord + Serialize, V: Serialize> Serialize for IdMap<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.sorted())
    }
}

impl<'de, K: Eq + Hash + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for IdMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self(Vec::<(K, V)>::deserialize(from)?.into_iter().collect()))
    }
}

/// A hash table of indices into a separate list. The caller supplies the hash for each lookup. The table is not
/// serialised; its owner rebuilds it after deserialisation.
#[derive(Clone)]
pub(crate) struct IndexTable<T = u32>(HashTable<T>);

impl<T> IndexTable<T> {
    pub(crate) const fn new() -> Self {
        Self(HashTable::new())
    }
}

impl<T> Default for IndexTable<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Deref for IndexTable<T> {
    type Target = HashTable<T>;
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T> DerefMut for IndexTable<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<T: Ord + fmt::Debug> fmt::Debug for IndexTable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut places: Vec<&T> = self.0.iter().collect();
        places.sort_unstable();
        f.debug_set().entries(places).finish()
    }
}

/// A type that has [`IndexTable`] tables, which must be rebuilt after deserialisation.
pub(crate) trait Indexed {
    /// Rebuilds the index tables, which must be empty.
    fn index(&mut self);
}

/// Deserialises a value and rebuilds its index tables.
pub(crate) fn indexed<'de, D: Deserializer<'de>, T: Deserialize<'de> + Indexed>(from: D) -> Result<T, D::Error> {
    let mut value = T::deserialize(from)?;
    value.index();
    Ok(value)
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    /// Entries that were inserted and removed must not affect the `Debug` output.
    #[test]
    fn debug_output_is_independent_of_history() {
        let (mut map, mut places) = (IdMap::<u64, u64>::default(), IndexTable::new());
        let spread = |n: &u32| u64::from(*n).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        for n in 0..200 {
            map.insert(n, n);
            places.insert_unique(spread(&(n as u32)), n as u32, spread);
        }
        for n in (0..200).filter(|n| n % 40 != 7) {
            map.remove(&n);
            places
                .find_entry(spread(&(n as u32)), |other| *other == n as u32)
                .expect("the entry was inserted above")
                .remove();
        }
        assert_eq!(format!("{map:?}"), "{7: 7, 47: 47, 87: 87, 127: 127, 167: 167}");
        assert_eq!(format!("{places:?}"), "{7, 47, 87, 127, 167}");
    }
}
