//! Makes the volumes with which servers start after an accident.

use quorate_core::event::{Dir, DiskOp, FileName};

use crate::disk::SimDisk;

/// Returns the files of a volume in the order in which a copy takes them: `quorate`, and then `version-2` by name.
fn files(disk: &SimDisk) -> Vec<FileName> {
    let of = |dir| disk.names(dir).map(move |name| FileName::new(dir, name));
    let mut history: Vec<FileName> = of(Dir::Data).chain(of(Dir::Log)).collect();
    history.sort_by(|one, other| one.name.cmp(&other.name));
    of(Dir::Side).chain(history).collect()
}

/// Copies `from` over `to`, and ends after `quorate` and a `share` of the other files, per thousand.
pub(super) fn cut_short(from: &SimDisk, mut to: SimDisk, share: u64) -> SimDisk {
    let (all, own) = (files(from), from.names(Dir::Side).count());
    for file in all.iter().take(own + (all.len() - own) * share as usize / 1000) {
        to.install(file, from.bytes(file).unwrap_or_default());
    }
    to
}

/// Removes a log, unless it is the last one.
pub(super) fn without_log(mut disk: SimDisk, index: usize) -> SimDisk {
    let logs: Vec<FileName> = files(&disk).into_iter().filter(|file| file.name.starts_with("log.")).collect();
    if index + 1 < logs.len() {
        _ = disk.execute(&DiskOp::Unlink(logs[index].clone()));
    }
    disk
}

/// Returns whether any file of the volume names this znode, a kept one included.
pub(crate) fn mentions(disk: &SimDisk, path: &str) -> bool {
    let text = [&(path.len() as u32).to_be_bytes(), path.as_bytes()].concat();
    let has_text = |bytes: &[u8]| bytes.windows(text.len()).any(|part| part == text);
    files(disk).iter().filter_map(|file| disk.bytes(file)).chain(disk.kept().map(|(_, bytes, _)| bytes)).any(has_text)
}
