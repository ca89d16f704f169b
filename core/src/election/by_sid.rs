//! An ordered map keyed by server id. An election among a thousand voters makes a million lookups, so small ids, the
//! usual case, index directly into a vector.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::Sid;
use crate::invariant::{Checked, invariant};

/// Ids below this value are stored in the vector. ZooKeeper's manual recommends a `myid` of at most 255.
const DENSE_IDS: usize = 1 << 13;

/// A map from server id to `T` that iterates in id order.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct BySid<T> {
    places: Vec<Option<T>>,
    /// The number of occupied entries in `places`.
    taken: usize,
    /// The entries whose id is negative or too large for the vector.
    far: BTreeMap<Sid, T>,
}

impl<T> Default for BySid<T> {
    fn default() -> Self {
        Self { places: Vec::new(), taken: 0, far: BTreeMap::new() }
    }
}

fn dense_index(sid: Sid) -> Option<usize> {
    usize::try_from(sid.0).ok().filter(|at| *at < DENSE_IDS)
}

impl<T> BySid<T> {
    pub(super) fn len(&self) -> usize {
        self.taken + self.far.len()
    }
    pub(super) fn get(&self, sid: Sid) -> Option<&T> {
        match dense_index(sid) {
            Some(at) => self.places.get(at)?.as_ref(),
            None => self.far.get(&sid),
        }
    }
    pub(super) fn get_mut(&mut self, sid: Sid) -> Option<&mut T> {
        match dense_index(sid) {
            Some(at) => self.places.get_mut(at)?.as_mut(),
            None => self.far.get_mut(&sid),
        }
    }
    /// Inserts a value and returns the previous one.
    pub(super) fn insert(&mut self, sid: Sid, value: T) -> Option<T> {
        let Some(at) = dense_index(sid) else { return self.far.insert(sid, value) };
        if self.places.len() <= at {
            self.places.resize_with(at + 1, || None);
        }
        let old = self.places[at].replace(value);
        self.taken += usize::from(old.is_none());
        old
    }
    /// Returns the value for `sid`, and inserts the default first if there is none.
    pub(super) fn or_default(&mut self, sid: Sid) -> &mut T
    where
        T: Default,
    {
        if self.get(sid).is_none() {
            self.insert(sid, T::default());
        }
        self.get_mut(sid).expect("the entry was just inserted")
    }
    pub(super) fn remove(&mut self, sid: Sid) -> Option<T> {
        let Some(at) = dense_index(sid) else { return self.far.remove(&sid) };
        let old = self.places.get_mut(at)?.take();
        self.taken -= usize::from(old.is_some());
        old
    }
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
    /// Returns the entries in ascending id order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Sid, &T)> {
        let far = |(sid, value): (&Sid, _)| (*sid, value);
        let near = self.places.iter().enumerate().filter_map(|(at, value)| Some((Sid(at as i64), value.as_ref()?)));
        self.far.range(..Sid(0)).map(far).chain(near).chain(self.far.range(Sid(0)..).map(far))
    }
    /// Returns the values in no particular order.
    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.places.iter_mut().flatten().chain(self.far.values_mut())
    }
    pub(super) fn check_invariants(&self) -> Checked {
        invariant!(self.taken == self.places.iter().flatten().count(), "a map by server id counts its entries");
        invariant!(self.far.keys().all(|sid| dense_index(*sid).is_none()), "a small server id is in the vector");
        Ok(())
    }
}

impl<T: fmt::Debug> fmt::Debug for BySid<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quickcheck::quickcheck;

    quickcheck! {
        /// Behaves like a `BTreeMap` for any ids.
        fn behaves_like_btree_map(steps: Vec<(i16, u8, bool)>) -> bool {
            let (mut map, mut model) = (BySid::default(), BTreeMap::new());
            for (id, value, insert) in steps {
                let sid = Sid(i64::from(id) * 3);
                let same = if insert {
                    map.insert(sid, value) == model.insert(sid, value)
                } else {
                    map.remove(sid) == model.remove(&sid)
                };
                if !same || map.len() != model.len() || map.get(sid) != model.get(&sid) {
                    return false;
                }
            }
            map.iter().eq(model.iter().map(|(sid, value)| (*sid, value)))
        }
    }
}
