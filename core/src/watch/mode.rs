//! Watch modes and sets of modes.

use serde::{Deserialize, Serialize};

/// The mode of a watch (docs/protocol/client.md 7.1). A connection can watch one path in all modes at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchMode {
    /// A one-shot watch in the data watch table, set by getData or exists.
    Data,
    /// A one-shot watch in the child watch table, set by getChildren.
    Child,
    /// A watch that stays in both the data and child watch tables until it is removed.
    Persistent,
    /// A watch on a path and all its descendants that stays in the data watch table until it is removed.
    Recursive,
}

/// The type of watch that a checkWatches or removeWatches request refers to (docs/protocol/client.md 7.5).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum WatcherType {
    Children,
    Data,
    Any,
    Persistent,
    Recursive,
}

impl WatcherType {
    /// Returns the watcher type for a wire protocol code, or `None` if the code is unknown.
    #[must_use]
    pub const fn from_code(code: i32) -> Option<Self> {
        Some(match code {
            1 => Self::Children,
            2 => Self::Data,
            3 => Self::Any,
            4 => Self::Persistent,
            5 => Self::Recursive,
            _ => return None,
        })
    }
}

/// A bit set of watch modes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub(super) struct Modes(u8);

impl Modes {
    pub(super) const DATA: Self = Self(1);
    pub(super) const CHILD: Self = Self(2);
    pub(super) const PERSISTENT: Self = Self(4);
    pub(super) const RECURSIVE: Self = Self(8);
    pub(super) const ONE_SHOT: Self = Self(1 | 2);
    pub(super) const LASTING: Self = Self(4 | 8);
    /// The modes that belong to the data watch table.
    pub(super) const DATA_TABLE: Self = Self(1 | 4 | 8);
    /// The modes that belong to the child watch table.
    pub(super) const CHILD_TABLE: Self = Self(2 | 4);

    pub(super) const fn has(self, any: Self) -> bool {
        self.0 & any.0 != 0
    }
    pub(super) const fn with(self, more: Self) -> Self {
        Self(self.0 | more.0)
    }
    pub(super) const fn without(self, less: Self) -> Self {
        Self(self.0 & !less.0)
    }
    pub(super) const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl From<WatchMode> for Modes {
    fn from(mode: WatchMode) -> Self {
        match mode {
            WatchMode::Data => Self::DATA,
            WatchMode::Child => Self::CHILD,
            WatchMode::Persistent => Self::PERSISTENT,
            WatchMode::Recursive => Self::RECURSIVE,
        }
    }
}

impl From<WatcherType> for Modes {
    fn from(kind: WatcherType) -> Self {
        match kind {
            WatcherType::Children => Self::CHILD,
            WatcherType::Data => Self::DATA,
            WatcherType::Any => Self(15),
            WatcherType::Persistent => Self::PERSISTENT,
            WatcherType::Recursive => Self::RECURSIVE,
        }
    }
}
