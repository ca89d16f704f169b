//! The rules for a directory that a backup or a restore writes: which names are mistakes, and who gets the files.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{self, Path};

use quorate_support::text;

/// The words that `quorate backup` would take for its destination, although the user means a subcommand.
const COMMAND_WORDS: &str = "add cancel check clean cleanup create delete describe get help info init inspect list ls \
    now prune purge remove repair restore resume rm run save schedule show start status stop take validate verify";

/// Returns a path as messages show it: absolute, so that the user sees where the files are.
#[must_use]
pub fn shown(path: &Path) -> String {
    text::path(&path::absolute(path).as_deref().unwrap_or(path).to_string_lossy())
}

/// Returns whether a colon makes this first component of a path look like a host or a scheme. That of a time, as in
/// `zk-2026-01-31T12:00`, does not.
fn looks_remote(first: &str) -> bool {
    let digits = |chars: &mut dyn Iterator<Item = char>| chars.take_while(char::is_ascii_digit).count();
    let is_time =
        |(before, after): (&str, &str)| digits(&mut before.chars().rev()) == 2 && digits(&mut after.chars()) == 2;
    first.starts_with("\\\\") || first.split_once(':').is_some_and(|parts| !is_time(parts))
}

/// Returns what the name of a new directory looks like, if it is probably a mistake.
fn mistake(name: &str) -> Option<&'static str> {
    let first = name.split('/').next().unwrap_or_default();
    let has_variable = name.split('/').any(|part| part.starts_with('$')) || name.contains("${") || name.contains("$(");
    if first == "." || first == ".." {
        None
    } else if first.starts_with('~') || has_variable {
        Some("has a ~ or a variable that the shell has not expanded")
    } else if looks_remote(first) {
        Some("looks like a remote address, but is the name of a local directory")
    } else {
        None
    }
}

fn refuse(path: &Path, why: Option<&str>) -> Result<(), String> {
    let Some(why) = why.filter(|_| !path.exists()) else { return Ok(()) };
    let name = text::path(&path.to_string_lossy());
    let way_out = if path.is_absolute() { "create it first".to_owned() } else { format!("write ./{name}") };
    Err(format!("{name} {why}; if you do mean the new directory {}, {way_out}", shown(path)))
}

/// Refuses a directory that does not exist, if its name was probably meant to be remote or to be expanded.
pub(crate) fn check_new(path: &Path) -> Result<(), String> {
    refuse(path, mistake(&path.to_string_lossy()))
}

/// Like `check_new`, for the place of a command line that could also hold a subcommand.
pub fn check_new_or_command(path: &Path) -> Result<(), String> {
    let is_command = COMMAND_WORDS.split(' ').any(|word| path.as_os_str().eq_ignore_ascii_case(word));
    refuse(path, is_command.then_some("is not a subcommand (see --help)")).and_then(|()| check_new(path))
}

/// Returns the user and the group of a file or directory, unless it belongs to root. Root must give what it creates
/// there to them, because they could not read its private files.
#[must_use]
pub fn other_owner(path: &Path) -> Option<(u32, u32)> {
    fs::metadata(path).ok().map(|found| (found.uid(), found.gid())).filter(|(user, _)| *user != 0)
}

/// Gives `path` to the [`other_owner`] of `dir`, if root has created it.
pub(crate) fn hand_over(path: &Path, dir: &Path) -> Result<(), String> {
    let is_roots = fs::symlink_metadata(path).is_ok_and(|file| file.uid() == 0);
    let Some((user, group)) = other_owner(dir).filter(|_| is_roots) else { return Ok(()) };
    let why =
        |e| format!("cannot give {} to user {user}, who owns the dataDir ({e}); run as that user", path.display());
    lchown(path, Some(user), Some(group)).map_err(why)
}
