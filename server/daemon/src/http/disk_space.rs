//! The metrics about the space that the server's files take.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use quorate_config::ServerConfig;
use quorate_config::data_dir::VERSION_DIR;
use quorate_core::disk::KEPT_DIR;

use crate::metrics::Labelled;

/// Returns the space that the files take in a directory and, up to this depth, in its subdirectories. The padding of a
/// log may take none.
fn size(dir: &Path, depth: u32) -> u64 {
    let size_of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() && depth > 0 => size(&entry.path(), depth - 1),
        Ok(found) if found.is_file() => found.blocks() * 512,
        _ => 0,
    };
    fs::read_dir(dir).into_iter().flatten().flatten().map(size_of).sum()
}

fn available(dir: &Path) -> Option<u64> {
    rustix::fs::statvfs(dir).ok().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Appends the metrics, for `dataDir` and for a separate `dataLogDir`.
pub(super) fn print_metrics(config: &ServerConfig, text: &mut String) {
    let dirs = [("data", &config.data_dir), ("log", &config.data_log_dir)];
    let dirs = &dirs[..if config.data_dir == config.data_log_dir { 1 } else { 2 }];
    let mut print = |name, measure: fn(&Path) -> Option<u64>| {
        let value =
            |(label, dir): &(&str, &_)| Some(((*label).to_owned(), i64::try_from(measure(Path::new(dir))?).ok()?));
        Labelled { name, kind: "gauge", values: dirs.iter().filter_map(value).collect() }.print(text);
    };
    print("quorate_data_files_bytes", |dir| Some(size(&dir.join(VERSION_DIR), 0)));
    print("quorate_kept_files_bytes", |dir| Some(size(&dir.join(KEPT_DIR), 1)));
    print("quorate_disk_available_bytes", |dir| available(&dir.join(VERSION_DIR)));
}
