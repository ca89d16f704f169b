//! A map and a set in a sorted vector, for up to some thousands of entries: servers, links, sessions or epochs.
//!
//! They iterate and print like `BTreeMap` and `BTreeSet`, but compile to much less code for each pair of types, and the
//! simulator has dozens of those. Insertion and removal take linear time, so a collection that grows with the length of
//! a run belongs in a B-tree, unless its keys ascend.

use std::borrow::Borrow;
use std::ops::{Bound, Deref, Index, RangeBounds};
use std::{fmt, mem};

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct SortedMap<K, V>(Vec<(K, V)>);

impl<K, V> SortedMap<K, V> {
    pub(crate) const fn new() -> Self {
        Self(Vec::new())
    }
    pub(crate) const fn len(&self) -> usize {
        self.0.len()
    }
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        self.0.iter().map(|(key, value)| (key, value))
    }
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.0.iter_mut().map(|(key, value)| (&*key, value))
    }
    pub(crate) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + Clone {
        self.0.iter().map(|(key, _)| key)
    }
    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &V> + Clone {
        self.0.iter().map(|(_, value)| value)
    }
    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.0.iter_mut().map(|(_, value)| value)
    }
    pub(crate) fn into_values(self) -> impl Iterator<Item = V> {
        self.0.into_iter().map(|(_, value)| value)
    }
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain_mut(|(key, value)| keep(key, value));
    }
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.0.binary_search_by(|(other, _)| other.borrow().cmp(key))
    }
    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.search(key).ok().map(|at| &self.0[at].1)
    }
    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.search(key).ok().map(|at| self.0.remove(at).1)
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.search(key).ok().map(|at| &mut self.0[at].1)
    }
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(at) => return Some(mem::replace(&mut self.0[at].1, value)),
            Err(at) => self.0.insert(at, (key, value)),
        }
        None
    }
    pub(crate) fn extend(&mut self, entries: impl IntoIterator<Item = (K, V)>) {
        entries.into_iter().for_each(|(key, value)| _ = self.insert(key, value));
    }
    pub(crate) fn range<R: RangeBounds<K>>(
        &self,
        keys: R,
    ) -> impl DoubleEndedIterator<Item = (&K, &V)> + use<'_, K, V, R> {
        let start = self.0.partition_point(|(key, _)| !(keys.start_bound(), Bound::Unbounded).contains(key));
        let count = self.0[start..].partition_point(|(key, _)| keys.contains(key));
        self.0[start..start + count].iter().map(|(key, value)| (key, value))
    }
    pub(crate) const fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry(self, key)
    }
}

/// A key of a map, whether present or not.
pub(crate) struct Entry<'a, K, V>(&'a mut SortedMap<K, V>, K);

impl<'a, K: Ord, V> Entry<'a, K, V> {
    pub(crate) fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        let Self(map, key) = self;
        let at = map.search(&key).unwrap_or_else(|at| {
            map.0.insert(at, (key, value()));
            at
        });
        &mut map.0[at].1
    }
    pub(crate) fn and_modify(self, change: impl FnOnce(&mut V)) {
        if let Some(value) = self.0.get_mut(&self.1) {
            change(value);
        }
    }
    pub(crate) fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }
    pub(crate) fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Ord, V> Index<&K> for SortedMap<K, V> {
    type Output = V;
    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;
    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// Dereferences to its elements in ascending order.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct SortedSet<T>(Vec<T>);

impl<T: Ord> SortedSet<T> {
    pub(crate) fn contains(&self, value: &T) -> bool {
        self.0.binary_search(value).is_ok()
    }
    /// Returns whether the value is new.
    pub(crate) fn insert(&mut self, value: T) -> bool {
        self.0.binary_search(&value).map_err(|at| self.0.insert(at, value)).is_err()
    }
    pub(crate) fn extend(&mut self, values: impl IntoIterator<Item = T>) {
        values.into_iter().for_each(|value| _ = self.insert(value));
    }
    /// Returns whether the value was present.
    pub(crate) fn remove(&mut self, value: &T) -> bool {
        self.0.binary_search(value).map(|at| self.0.remove(at)).is_ok()
    }
    pub(crate) fn retain(&mut self, keep: impl FnMut(&T) -> bool) {
        self.0.retain(keep);
    }
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

impl<T> Default for SortedSet<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Deref for SortedSet<T> {
    type Target = [T];
    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<T: fmt::Debug> fmt::Debug for SortedSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(&self.0).finish()
    }
}

impl<T: Ord> FromIterator<T> for SortedSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        let mut set = Self::default();
        set.extend(values);
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[test]
    fn they_behave_like_b_trees() {
        let (mut map, mut tree_map) = (SortedMap::new(), BTreeMap::new());
        let (mut set, mut tree_set) = (SortedSet::default(), BTreeSet::new());
        for n in 0..500_u32 {
            let key = n * n % 23;
            match n % 3 {
                0 => assert_eq!((map.remove(&key), set.remove(&key)), (tree_map.remove(&key), tree_set.remove(&key))),
                1 => assert_eq!((map.insert(key, n), set.insert(key)), (tree_map.insert(key, n), tree_set.insert(key))),
                _ => assert_eq!(map.entry(key).or_insert(n), tree_map.entry(key).or_insert(n)),
            }
            assert!(map.range(..key).eq(tree_map.range(..key)));
            assert!(map.range(key..=key + 4).eq(tree_map.range(key..=key + 4)));
            assert_eq!(format!("{map:?} {set:?}"), format!("{tree_map:?} {tree_set:?}"));
        }
    }
}
