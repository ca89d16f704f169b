//! The directory `quorate-kept`. A file in it is a copy or a hard link, and a link changes with its original.

use std::sync::Arc;

use quorate_core::error::DiskError;
use quorate_core::event::FileName;

use super::{Inode, SimDisk};

#[derive(Clone, Debug)]
pub(super) struct KeptFile {
    set: Arc<str>,
    name: FileName,
    original: Inode,
    /// The contents of a copy, or of a link whose original is gone.
    bytes: Option<Vec<u8>>,
    /// Whether a fault had damaged those contents.
    is_damaged: bool,
}

impl SimDisk {
    /// Keeps a file durably. It appears whole or not at all, because a copy is made under a temporary name.
    pub(super) fn preserve(&mut self, name: &FileName, set: &Arc<str>, copy: bool) -> Result<(), DiskError> {
        let original = self.inode(name)?;
        if self.kept.iter().any(|kept| kept.set == *set && kept.name == *name) {
            return Ok(());
        }
        if copy && self.full {
            return Err(DiskError::Full);
        }
        let bytes = self.bytes(name).filter(|_| copy).map(<[u8]>::to_vec);
        let is_damaged = self.has_damage(original);
        self.kept.push(KeptFile { set: set.clone(), name: name.clone(), original, bytes, is_damaged });
        Ok(())
    }

    /// Empties `quorate-kept`.
    pub(crate) fn clear_kept(&mut self) {
        self.kept.clear();
    }

    /// Removes a file that has no name left outside `quorate-kept`.
    pub(super) fn release(&mut self, inode: Inode) {
        let (Some(file), is_damaged) = (self.files.remove(&inode), self.has_damage(inode)) else { return };
        for link in self.kept.iter_mut().filter(|kept| kept.original == inode && kept.bytes.is_none()) {
            link.bytes = Some(file.cache.clone());
            link.is_damaged = is_damaged;
        }
    }

    /// Returns the name and the contents of each kept file, oldest first, and whether a fault has damaged it.
    pub(crate) fn kept(&self) -> impl ExactSizeIterator<Item = (&FileName, &[u8], bool)> {
        self.kept.iter().map(|kept| match &kept.bytes {
            Some(bytes) => (&kept.name, &bytes[..], kept.is_damaged),
            None => {
                let bytes = self.files.get(&kept.original).map_or(&[][..], |file| &file.cache);
                (&kept.name, bytes, self.has_damage(kept.original))
            }
        })
    }

    /// Returns whether the file is kept. With `as_copy`, a hard link does not count.
    pub(crate) fn is_kept(&self, name: &FileName, as_copy: bool) -> bool {
        let is_original = |kept: &&KeptFile| self.inode(name) == Ok(kept.original);
        self.kept.iter().filter(is_original).any(|kept| !as_copy || kept.bytes.is_some())
    }
}
