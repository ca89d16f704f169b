//! State that only saves work.

use core::fmt;
use core::ops::{Deref, DerefMut};

/// A value on which no behaviour depends, such as a spare buffer or a remembered result. Its owner does not serialise
/// it, and `Debug` omits it.
#[derive(Clone, Default)]
pub(crate) struct Cache<T>(T);

impl<T> Deref for Cache<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Cache<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T> fmt::Debug for Cache<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cache")
    }
}
