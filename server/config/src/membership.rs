//! Stops a former ensemble member from starting standalone because its server lines were lost. Its standalone writes
//! would reuse zxids of other transactions and conflict with them when it rejoins.

use std::path::{Path, PathBuf};

use quorate_core::config::Ensemble;
use quorate_support::input::{self, Limit};

use crate::build::{ConfigBuilder, MyId};
use crate::is_absent;
use crate::members::{self, MemberLine};
use crate::paths::VERSION_DIR;
use crate::problem::Origin;

/// The epoch files, which a standalone server never writes, even when its zxid enters a new epoch.
const EPOCH_FILES: [&str; 2] = ["currentEpoch", "acceptedEpoch"];

impl ConfigBuilder<'_> {
    /// Checks that this server may run standalone.
    pub(super) fn check_standalone(&mut self, listed: Option<&Ensemble>, my_id: MyId, data_dir: &Path) {
        if let (None, Some(file)) = (listed, self.settings.dynamic_file.clone()) {
            let what = format!("{file} lists no members{}", self.other_dynamic_file_hint(&file));
            self.problem("dynamicConfigFile", what);
            return;
        }
        if listed.is_none() && !self.settings.standalone_enabled {
            let what = "standaloneEnabled = false then number of participants should be >0; expected server.N lines, \
                here or in the file that dynamicConfigFile names";
            self.problem("standaloneEnabled", what);
            return;
        }
        let MyId::Is(sid) = my_id else { return };
        // A server at epoch 0 has never followed a leader, so it shares no history with an ensemble.
        let has_joined =
            |f: &PathBuf| !is_absent(f) && !input::read(f, Limit::VALUE).is_ok_and(|text| text.trim_ascii() == b"0");
        let Some(epoch) = EPOCH_FILES.map(|name| data_dir.join(VERSION_DIR).join(name)).into_iter().find(has_joined)
        else {
            return;
        };
        let (id, epoch) = (data_dir.join("myid"), epoch.display().to_string());
        let missing = match listed.and_then(|e| e.members.first()) {
            None => "there is no server.N line".to_owned(),
            Some(only) if only.sid != sid => format!("the only server line is for server {}", only.sid),
            Some(only) if self.lacks_final_newline => {
                format!("the file looks truncated: it has no final line break and lists only server {}", only.sid)
            }
            Some(_) => {
                self.warnings.push(format!(
                    "{epoch}: this data belongs to an ensemble member; writes acknowledged in standalone mode will \
                     be lost or conflict when the server rejoins the ensemble"
                ));
                return;
            }
        };
        let id = id.display();
        self.problem(
            "",
            format!(
                "{missing}, but this was server {sid} of an ensemble ({id}, {epoch}): running standalone would \
                 make its history diverge. Restore the server lines from another member's file, or remove {id} to \
                 run standalone from now on"
            ),
        );
    }

    /// Returns a hint for an empty dynamic file: the name of another dynamic file in its directory that lists members,
    /// if there is one.
    fn other_dynamic_file_hint(&self, file: &str) -> String {
        let path = Path::new(file);
        let directory = path.parent().filter(|d| !d.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let mut found: Vec<PathBuf> = std::fs::read_dir(directory)
            .map(|entries| entries.flatten().map(|e| e.path()).collect())
            .unwrap_or_default();
        found.retain(|f| f != path && f.to_string_lossy().contains(".dynamic") && lists_members(f));
        found.sort();
        match found.last() {
            Some(other) => format!("; {} lists members: check whether it is the latest configuration", other.display()),
            None => "; copy the file from another member".to_owned(),
        }
    }
}

fn lists_members(file: &Path) -> bool {
    let Ok(bytes) = input::read(file, Limit::CONFIGURATION) else { return false };
    let Ok(properties) = crate::properties::parse("", &bytes) else { return false };
    let line =
        |e: crate::properties::Entry| MemberLine { key: e.key, value: e.value, origin: Origin::File(String::new()) };
    let lines: Vec<MemberLine> = properties.entries.into_iter().map(line).collect();
    lines.iter().all(|l| members::is_member_key(&l.key))
        && members::parse(&lines, true).is_ok_and(|ensemble| !ensemble.members.is_empty())
}
