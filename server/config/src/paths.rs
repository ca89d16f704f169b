//! Handles non-ASCII paths. ZooKeeper reads each UTF-8 byte as a separate character, so its directory may have a
//! different name than the one in the configuration file.

use std::collections::BTreeSet;
use std::path::Path;

use crate::build::ConfigBuilder;
use crate::is_absent;

/// The subdirectory in which ZooKeeper keeps snapshots and transaction logs.
pub const VERSION_DIR: &str = "version-2";

/// Scores how much of the expected data exists at a path. 0 means none.
type ContentScore = fn(&Path) -> u8;

impl ConfigBuilder<'_> {
    /// For each path that ZooKeeper decodes differently, chooses the variant that holds the data.
    pub(super) fn existing_paths(&mut self) {
        let directory: ContentScore = |dir| if has_history(dir) { 2 } else { u8::from(dir.join("myid").exists()) };
        let file: ContentScore = |file| u8::from(file.is_file());
        self.settings.data_dir = self.existing("dataDir", self.settings.data_dir.clone(), directory);
        self.settings.data_log_dir = self.existing("dataLogDir", self.settings.data_log_dir.clone(), directory);
        self.settings.dynamic_file = self.existing("dynamicConfigFile", self.settings.dynamic_file.clone(), file);
    }

    fn existing(&mut self, key: &'static str, written: Option<String>, content: ContentScore) -> Option<String> {
        let Some(written) = written.clone().filter(|path| !path.is_ascii()) else { return written };
        let in_java = self.in_java.get(key).unwrap_or(&written);
        // Without a locale, Java replaces non-ASCII characters with `?` when it opens a file.
        let replaced = in_java.chars().map(|c| if c.is_ascii() { c } else { '?' }).collect();
        // The path that its author sees counts too: a pasted no-break space must not hide existing data.
        let mut readings = vec![written.clone(), in_java.clone(), replaced, written.trim().to_owned()];
        let mut seen = BTreeSet::new();
        readings.retain(|path| seen.insert(path.clone()));
        let most = readings.iter().map(|path| content(Path::new(path))).max().unwrap_or(0);
        let with: Vec<&String> = readings.iter().filter(|path| most > 0 && content(Path::new(path)) == most).collect();
        match with[..] {
            [] => Some(written),
            [one] => {
                if *one != written {
                    let why = match one == written.trim() {
                        true => "the configured path differs from it by an invisible character".to_owned(),
                        false => format!("ZooKeeper decodes the path {written} that way"),
                    };
                    self.warn(key, format!("using {one}, which holds the data: {why}"));
                }
                Some(one.clone())
            }
            [first, .., last] if last == written.trim() => {
                let what = format!("both {first:?} and {last:?} contain data; move the unwanted one away");
                self.problem(key, what);
                Some(first.clone())
            }
            [first, second, ..] => {
                let what = format!(
                    "both {first} and {second} contain data: ZooKeeper uses the second, because it reads UTF-8 \
                     byte by byte; move the unwanted one away, or write the path in ASCII with \\u escapes or a \
                     symbolic link"
                );
                self.problem(key, what);
                Some(first.clone())
            }
        }
    }
}

fn has_history(dir: &Path) -> bool {
    let dir = dir.join(VERSION_DIR);
    let Ok(entries) = std::fs::read_dir(&dir) else { return !is_absent(&dir) };
    let of_history = |name: &str| name.starts_with("snapshot.") || name.starts_with("log.");
    entries.flatten().any(|e| of_history(&e.file_name().to_string_lossy()))
}
