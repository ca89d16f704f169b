//! Finds the default realm in `krb5.conf`. SASL ids depend on it with passwords too, so builds without the Kerberos
//! library need it.

use std::io;
use std::path::{Path, PathBuf};

use quorate_support::input::{self, Limit};

/// The key that names the file.
pub(super) const KEY: &str = "java.security.krb5.conf";
/// The maximum number of files to read. This limit also ends an include cycle.
const FILES_MAX: usize = 256;

/// Returns the files to search: the one that [`KEY`] names, else those in `KRB5_CONFIG`, else the system default.
pub(super) fn files(configured: Option<&str>) -> Vec<PathBuf> {
    match (configured, std::env::var_os("KRB5_CONFIG")) {
        (Some(file), _) => vec![file.into()],
        (None, Some(list)) => std::env::split_paths(&list).collect(),
        (None, None) => vec!["/etc/krb5.conf".into()],
    }
}

/// Returns the first `default_realm` in `[libdefaults]`, following `include` and `includedir`. The error says why there
/// is none.
pub(super) fn default_realm(files: &[PathBuf]) -> Result<String, String> {
    let mut search = Search::default();
    files.iter().find_map(|file| search.file(file)).ok_or_else(|| {
        search.error.unwrap_or_else(|| {
            let names: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
            format!("there is no default_realm in [libdefaults] of {}", names.join(", "))
        })
    })
}

#[derive(Default)]
struct Search {
    files_read: usize,
    /// The first file or directory that could not be read.
    error: Option<String>,
}

impl Search {
    fn read<T>(&mut self, path: &Path, result: io::Result<T>) -> Option<T> {
        result.map_err(|e| _ = self.error.get_or_insert(format!("cannot read {}: {e}", path.display()))).ok()
    }

    fn file(&mut self, path: &Path) -> Option<String> {
        self.files_read += 1;
        if self.files_read > FILES_MAX {
            self.error.get_or_insert(format!("{}: more than {FILES_MAX} included files", path.display()));
            return None;
        }
        let bytes = self.read(path, input::read(path, Limit::CONFIGURATION))?;
        let (mut in_defaults, mut depth) = (false, 0_usize);
        for line in quorate_support::encoding::decode(&bytes).text.lines().map(str::trim) {
            let directive = |name| Some(Path::new(line.strip_prefix(name)?.strip_prefix([' ', '\t'])?.trim()));
            let mut found = None;
            if line.starts_with(['#', ';']) {
                continue;
            } else if let Some(file) = directive("include") {
                found = self.file(file);
            } else if let Some(directory) = directive("includedir") {
                found = self.directory(directory);
            } else if let Some((title, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                in_defaults = title.trim().eq_ignore_ascii_case("libdefaults");
                depth = 0;
            } else if line.starts_with('}') {
                depth = depth.saturating_sub(1);
            } else if line.ends_with('{') {
                depth += 1;
            } else if let Some((key, value)) = line.split_once('=')
                && in_defaults
                && depth == 0
                && key.trim().trim_end_matches('*') == "default_realm"
            {
                found = Some(value.trim().trim_matches(['"', '\'']).to_owned());
            }
            if found.is_some() {
                return found;
            }
        }
        None
    }

    /// Searches an `includedir`. Java and MIT Kerberos both read its files in name order and skip editor backups.
    fn directory(&mut self, path: &Path) -> Option<String> {
        let is_included = |name: &str| {
            name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
                || (name.ends_with(".conf") && !name.starts_with('.'))
        };
        let entries = std::fs::read_dir(path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut files: Vec<PathBuf> = (self.read(path, entries)?.iter())
            .filter(|entry| entry.file_name().to_str().is_some_and(is_included))
            .map(std::fs::DirEntry::path)
            .filter(|file| !file.is_dir())
            .collect();
        files.sort();
        files.iter().find_map(|file| self.file(file))
    }
}
