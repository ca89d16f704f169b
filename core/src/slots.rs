//! A slab that gives values small, stable indices. Its free list is serialised too, so a deserialised server allocates
//! the same indices as the original.

use core::fmt;
use core::ops::{Index, IndexMut};

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
enum Slot<T> {
    /// A free slot. It holds the index of the previously freed slot, or the number of slots if there is none.
    Free(u32),
    Taken(T),
}

/// A slab that reuses the most recently freed slot first.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Slots<T> {
    slots: Vec<Slot<T>>,
    next: u32,
    taken: u32,
}

impl<T> Default for Slots<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Slots<T> {
    pub(crate) const fn new() -> Self {
        Self { slots: Vec::new(), next: 0, taken: 0 }
    }
    pub(crate) const fn len(&self) -> usize {
        self.taken as usize
    }
    /// Returns the number of free slots, which keep their memory.
    pub(crate) const fn vacant(&self) -> usize {
        self.slots.len() - self.len()
    }
    pub(crate) const fn is_empty(&self) -> bool {
        self.taken == 0
    }
    pub(crate) fn get(&self, at: usize) -> Option<&T> {
        match self.slots.get(at)? {
            Slot::Taken(value) => Some(value),
            Slot::Free(_) => None,
        }
    }
    pub(crate) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        match self.slots.get_mut(at)? {
            Slot::Taken(value) => Some(value),
            Slot::Free(_) => None,
        }
    }
    /// Returns the index that the next value will get.
    pub(crate) const fn next_index(&self) -> usize {
        self.next as usize
    }
    /// Inserts a value and returns its index.
    pub(crate) fn insert(&mut self, value: T) -> usize {
        let at = self.next as usize;
        self.taken += 1;
        match self.slots.get_mut(at) {
            Some(slot) => {
                let Slot::Free(next) = core::mem::replace(slot, Slot::Taken(value)) else {
                    unreachable!("the free list points to an occupied slot")
                };
                self.next = next;
            }
            None => {
                self.slots.push(Slot::Taken(value));
                self.next = u32::try_from(self.slots.len()).expect("a slab has fewer than 2^32 slots");
            }
        }
        at
    }
    pub(crate) fn remove(&mut self, at: usize) -> T {
        let Slot::Taken(value) = core::mem::replace(&mut self.slots[at], Slot::Free(self.next)) else {
            panic!("no value at this slab index")
        };
        self.next = at as u32;
        self.taken -= 1;
        value
    }
    /// Iterates over the values in index order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &T)> {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(at, slot)| if let Slot::Taken(value) = slot { Some((at, value)) } else { None })
    }
    /// Iterates mutably over the values in index order.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (usize, &mut T)> {
        let slots = self.slots.iter_mut().enumerate();
        slots.filter_map(|(at, slot)| if let Slot::Taken(value) = slot { Some((at, value)) } else { None })
    }
}

impl<T> Index<usize> for Slots<T> {
    type Output = T;
    #[inline(always)]
    fn index(&self, at: usize) -> &T {
        match &self.slots[at] {
            Slot::Taken(value) => value,
            Slot::Free(_) => panic!("no value at this slab index"),
        }
    }
}

impl<T> IndexMut<usize> for Slots<T> {
    #[inline(always)]
    fn index_mut(&mut self, at: usize) -> &mut T {
        match &mut self.slots[at] {
            Slot::Taken(value) => value,
            Slot::Free(_) => panic!("no value at this slab index"),
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Slots<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_recently_freed_slot_is_reused_first() {
        let mut slots = Slots::new();
        assert_eq!([slots.insert('a'), slots.insert('b'), slots.insert('c')], [0, 1, 2]);
        assert_eq!((slots.remove(0), slots.remove(2), slots.len()), ('a', 'c', 1));
        assert!(slots.get(0).is_none() && slots[1] == 'b');
        assert_eq!([slots.insert('d'), slots.insert('e'), slots.insert('f')], [2, 0, 3]);
        assert_eq!(alloc::format!("{slots:?}"), "{0: 'e', 1: 'b', 2: 'd', 3: 'f'}");
    }
}
