//! `quorate members force`: turns the last surviving server into a one-member ensemble
//! (docs/membership.md#one-server-is-left).
//!
//! The survivor continues with its own history. That is safe only if the other servers never return with theirs. So the
//! survivor's epochs and configuration version jump ahead of any that the others may have reached, and a server that
//! does return follows it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use quorate_config::data_dir::{self, DirLock, VERSION_DIR};
use quorate_config::dynamic::{self, DynamicFiles};
use quorate_config::{Environment, ServerConfig, load, stored};
use quorate_core::config::{Ensemble, Member, MemberKind};
use quorate_core::ids::{Epoch, Zxid};
use quorate_core::lineage::FORCED_EPOCH_GAP;
use quorate_support::input::{self, Limit};
use serde::Serialize;

const ACCEPTED_EPOCH_FILE: &str = "acceptedEpoch";

/// The reason why a server cannot be turned into a one-member ensemble.
#[derive(Debug)]
pub enum ForceError {
    /// The configuration is invalid, or the command does not apply to it. The text is the error message.
    Invalid(String),
    /// The server's files cannot be used or changed.
    Failed {
        /// The error message.
        message: String,
        /// Advice on what the user can do next.
        hint: Option<&'static str>,
    },
}

impl ForceError {
    const fn failed(message: String) -> Self {
        Self::Failed { message, hint: None }
    }
}

/// What a forced reconfiguration will change, and what may be lost.
#[derive(Debug, Serialize)]
pub struct Plan {
    /// The id of the surviving server.
    pub server: i64,
    /// The current members, according to this server's configuration.
    pub members: Vec<i64>,
    /// The last zxid on this server's disk, in hexadecimal.
    pub newest_zxid: String,
    /// The other members, which must not be restarted with their old configuration.
    pub lost: Vec<i64>,
    /// The files that will be changed.
    pub changes: Vec<PathBuf>,
    /// The directory that will receive backup copies of the changed files.
    pub copies: PathBuf,
}

/// A forced reconfiguration that has been checked but not yet applied. It holds the lock on the data directory, so the
/// server cannot start in the meantime.
#[derive(Debug)]
pub struct ForcedReconfig {
    plan: Plan,
    file: PathBuf,
    config: ServerConfig,
    current: Ensemble,
    next: Ensemble,
    epoch: Epoch,
    _lock: DirLock,
}

impl ForcedReconfig {
    /// Plans the reconfiguration of the stopped server whose configuration is in `file`.
    pub fn prepare(file: &Path) -> Result<Self, ForceError> {
        let config = load_config(file)?;
        let stored = stored::members(&config).map_err(|e| ForceError::failed(e.to_string()))?;
        let source = if stored.is_some() { stored::members_file(&config) } else { file.to_owned() };
        let own = own_line(&config);
        let is_alone = |current: &Ensemble| match (&current.members[..], &own) {
            ([only], Some(own)) => (only.sid, &only.quorum) == (own.sid, &own.quorum),
            (members, _) => members.len() < 2,
        };
        let current = stored.or_else(|| config.peer.ensemble.as_deref().map(|listed| Ensemble::clone(listed)));
        let Some(current) = current.filter(|current| !is_alone(current)) else {
            return Err(ForceError::Invalid(format!(
                "{} lists no other members, so there is nothing to force: this server can start on its own",
                source.display()
            )));
        };
        let newest = last_zxid(&config)?;
        let lock = data_dir::prepare(&config)
            .map_err(|e| ForceError::Failed { message: e.to_string(), hint: Some("stop the server first") })?;
        let epoch = read_accepted_epoch(&epoch_file(&config))?.max(newest.epoch()) + FORCED_EPOCH_GAP;
        let next = own.and_then(|own| survivor(&current, own, epoch)).ok_or_else(|| {
            ForceError::Invalid(format!(
                "cannot make this server a one-member ensemble: its epoch (the count of leader elections) must jump \
                 ahead of the lost servers', but {epoch} is over the maximum of {}, or not above the epoch of the \
                 current configuration. Nothing was changed. Check the number in {}",
                i32::MAX - 1,
                epoch_file(&config).display()
            ))
        })?;
        let plan = Plan {
            server: config.peer.sid.0,
            members: current.members.iter().map(|m| m.sid.0).collect(),
            newest_zxid: newest.to_string(),
            lost: current.members.iter().map(|m| m.sid.0).filter(|id| *id != config.peer.sid.0).collect(),
            changes: vec![
                if config.joins() { stored::members_file(&config) } else { file.to_owned() },
                epoch_file(&config),
            ],
            copies: config.data_dir.join(format!("before-{:x}", next.version)),
        };
        Ok(Self { plan, file: file.to_owned(), config, current, next, epoch, _lock: lock })
    }

    /// Returns what [`Self::apply`] will change.
    #[must_use]
    pub const fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns whether the server manages its own membership.
    #[must_use]
    pub fn joins(&self) -> bool {
        self.config.joins()
    }

    /// Backs up and rewrites the server's accepted epoch and configuration, and checks that the new members take
    /// effect.
    pub fn apply(self) -> Result<(), ForceError> {
        let Self { plan, file, config, current, next, epoch, .. } = &self;
        let failed = |e: io::Error| {
            ForceError::failed(format!("{e}; backup copies of the original files are in {}", plan.copies.display()))
        };
        back_up(&plan.changes, &plan.copies).map_err(failed)?;
        dynamic::replace(&epoch_file(config), epoch.to_string().as_bytes()).map_err(failed)?;
        if config.joins() {
            return stored::force(config, next).map_err(failed);
        }
        let features = &config.peer.features;
        let wanted =
            [("reconfigEnabled", "true", features.reconfig), ("standaloneEnabled", "false", features.lone_voter)];
        let missing: Vec<(&str, &str)> =
            wanted.iter().filter(|(.., is_set)| !is_set).map(|(k, v, _)| (*k, *v)).collect();
        DynamicFiles::new(file, config.peer.sid, current).force(next, &missing).map_err(failed)?;
        let after = load_config(file)?.peer;
        if after.ensemble.is_none_or(|members| members.members.len() != 1) || !after.features.reconfig {
            return Err(ForceError::Failed {
                message: format!(
                    "{} now lists this server as the only member and sets reconfigEnabled=true, but the server would \
                     not use these settings, because a setting outside that file overrides them. The original files \
                     are in {}",
                    file.display(),
                    plan.copies.display()
                ),
                hint: Some(
                    "before you start the server, remove any -D option that sets the members or reconfigEnabled from \
                     the variable SERVER_JVMFLAGS and from conf/java.env",
                ),
            });
        }
        Ok(())
    }
}

fn load_config(file: &Path) -> Result<ServerConfig, ForceError> {
    load(file, &Environment::of_process()).map_err(|e| ForceError::Invalid(e.to_string()))
}

/// Returns this server's line in its configuration file. With `--join` that has the address from the list, which may be
/// newer than the stored one.
fn own_line(config: &ServerConfig) -> Option<Member> {
    config.peer.ensemble.as_ref()?.member(config.peer.sid).cloned()
}

fn epoch_file(config: &ServerConfig) -> PathBuf {
    config.data_dir.join(VERSION_DIR).join(ACCEPTED_EPOCH_FILE)
}

/// Returns the last zxid on this server's disk. Fails if there is no history, or if the log is damaged, because such a
/// server cannot lead.
fn last_zxid(config: &ServerConfig) -> Result<Zxid, ForceError> {
    let (newest, damage) =
        crate::last_recoverable_zxid(&config.data_dir, &config.data_log_dir).map_err(ForceError::failed)?;
    match damage {
        Some(what) => Err(ForceError::Failed {
            message: format!(
                "cannot continue from this server: its transaction log is damaged after transaction {newest}, so \
                 later writes would be lost ({what}). Nothing was changed"
            ),
            hint: Some(
                "run this command on another surviving server, or restore a backup (quorate restore --help). To give \
                 up the later writes instead, cut the log (quorate log cut --help) and run this command again",
            ),
        }),
        None if newest == Zxid::ZERO => Err(ForceError::failed(format!(
            "cannot continue from this server: it has no history, because {} holds no transactions. Run this command \
             on a server that still has its data, or restore a backup (quorate restore --help)",
            config.data_dir.display()
        ))),
        None => Ok(newest),
    }
}

/// Reads the accepted epoch from its file. Returns 0 if the file is missing or does not hold a number.
fn read_accepted_epoch(file: &Path) -> Result<Epoch, ForceError> {
    match input::read_text(file, Limit::VALUE) {
        Ok(text) => Ok(text.trim().parse().unwrap_or_default()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(e) => Err(ForceError::failed(format!("{}: {e}", file.display()))),
    }
}

/// Returns a configuration with this server as the only voter and a version taken from `epoch`. Returns `None` if the
/// epoch is too large or the version would not be newer than the current one.
fn survivor(current: &Ensemble, me: Member, epoch: Epoch) -> Option<Ensemble> {
    let me = Member { kind: MemberKind::Participant, group: None, weight: 1, ..me };
    let version = Zxid::new(epoch, 0).0;
    (epoch < Epoch::from(i32::MAX) && version > current.version).then(|| Ensemble { members: vec![me], version })
}

/// Copies the files in `changed` that exist into the directory `copies`, and fsyncs the copies.
fn back_up(changed: &[PathBuf], copies: &Path) -> io::Result<()> {
    fs::create_dir_all(copies)?;
    for file in changed {
        if !file.try_exists()? {
            continue;
        }
        let copy = copies.join(file.file_name().unwrap_or_default());
        fs::copy(file, &copy)?;
        File::open(copy)?.sync_all()?;
    }
    File::open(copies)?.sync_all()
}
