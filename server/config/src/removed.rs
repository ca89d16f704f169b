//! Starts a server whose dynamic configuration file says that it was removed (docs/membership.md#files).
//!
//! The ensemble may have added the server again while it was down, so the file cannot decide. The server starts like a
//! new one and asks the leader.

use std::path::{Path, PathBuf};

use quorate_core::config::{Ensemble, Member, MemberKind};
use quorate_core::ids::Sid;
use quorate_support::input::{self, Limit};

use crate::build::ConfigBuilder;
use crate::members::{self, MemberLine};
use crate::problem::Origin;
use crate::properties;

impl ConfigBuilder<'_> {
    /// Adds this server's former line to `listed` if a reconfiguration has removed it. Returns whether it did.
    ///
    /// The line is added as an observer's, so that the quorums stay those of the ensemble. The version becomes 0, so
    /// that any configuration from the log or from another server replaces this one.
    pub(super) fn add_former_line(&self, listed: &mut Ensemble, sid: Sid) -> bool {
        let Err(position) = listed.members.binary_search_by_key(&sid, |m| m.sid) else { return false };
        let file = self.settings.dynamic_file.as_deref().filter(|_| self.settings.peer.features.reconfig);
        let files = file.map(|file| older_files(Path::new(file), listed.version)).unwrap_or_default();
        let Some(former) = files.iter().find_map(|file| member_in(file, sid, self.settings.multi_address)) else {
            return false;
        };
        listed.members.insert(position, Member { kind: MemberKind::Observer, group: None, weight: 1, ..former });
        listed.version = 0;
        true
    }
}

/// Returns the `NAME.dynamic.VERSION` files next to `current` that have a lower version, newest first.
fn older_files(current: &Path, version: i64) -> Vec<PathBuf> {
    let split = |file: &Path| {
        let (name, version) = file.file_name()?.to_str()?.rsplit_once(".dynamic.")?;
        Some((name.to_owned(), members::hexadecimal(version).ok()?))
    };
    let Some((name, _)) = split(current) else { return Vec::new() };
    let directory = current.parent().filter(|d| !d.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut older: Vec<(i64, PathBuf)> = files
        .filter_map(|file| split(&file).filter(|(n, v)| *n == name && *v < version).map(|(_, v)| (v, file)))
        .collect();
    older.sort_unstable();
    older.into_iter().rev().map(|(_, file)| file).collect()
}

fn member_in(file: &Path, sid: Sid, multi_address: bool) -> Option<Member> {
    let entries = properties::parse("", &input::read(file, Limit::CONFIGURATION).ok()?).ok()?.entries;
    let own = entries.into_iter().rfind(|entry| entry.key == format!("server.{sid}"))?;
    let line = MemberLine { key: own.key, value: own.value, origin: Origin::File(file.display().to_string()) };
    members::parse(&[line], multi_address).ok()?.members.pop()
}
