//! `quorate members force`: turns the last surviving server into a one-member ensemble
//! (docs/membership.md#one-server-is-left).
//!
//! The survivor continues with its own history. That is safe only if the other servers never return with theirs. So the
//! survivor's epochs and configuration version jump ahead of any that the others may have reached, and a server that
//! does return follows it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use quorate_client::failure::{Failure, Outcome};
use quorate_config::data_dir::{self, VERSION_DIR};
use quorate_config::dynamic::{self, DynamicFiles};
use quorate_config::{ServerConfig, stored};
use quorate_core::config::{Ensemble, Member, MemberKind};
use quorate_core::ids::{Epoch, Zxid};
use quorate_core::lineage::FORCED_EPOCH_GAP;
use quorate_support::input::{self, Limit};
use quorate_support::output::{print, print_line};
use serde::Serialize;

use crate::args::Members;
use crate::resolve::{ADD_JOINING_VOTERS, confirm, load_config, usage};
use crate::screen::print_json;

const ACCEPTED_EPOCH_FILE: &str = "acceptedEpoch";

/// What a forced reconfiguration will change, and what may be lost.
#[derive(Debug, Serialize)]
struct Plan {
    /// The id of the surviving server.
    server: i64,
    /// The current members, according to this server's configuration.
    members: Vec<i64>,
    /// The last zxid on this server's disk, in hexadecimal.
    newest_zxid: String,
    /// The other members, which must not be restarted with their old configuration.
    lost: Vec<i64>,
    /// The files that will be changed.
    changes: Vec<PathBuf>,
    /// The directory that will receive backup copies of the changed files.
    copies: PathBuf,
}

/// Rewrites the configuration and the accepted epoch of a stopped server, after the user has confirmed.
pub(super) fn force(file: &Path, yes: bool, options: &Members) -> Outcome {
    let config = load_config(file)?;
    let (own, current) = (own_line(&config), current_members(file, &config)?);
    let newest = last_zxid(&config)?;
    let _lock = data_dir::prepare(&config).map_err(|e| Failure::new(e.to_string()).hint("stop the server first"))?;
    let epoch = read_accepted_epoch(&epoch_file(&config))?.max(newest.epoch()) + FORCED_EPOCH_GAP;
    let next = own.and_then(|own| survivor(&current, own, epoch)).ok_or_else(|| {
        usage(format!(
            "cannot make this server a one-member ensemble: its epoch (the count of leader elections) must jump \
             ahead of the lost servers', but {epoch} is over the maximum of {}, or not above the epoch of the \
             current configuration. Nothing was changed. Check the number in {}",
            i32::MAX - 1,
            epoch_file(&config).display()
        ))
    })?;
    let members_file = if config.joins() { stored::members_file(&config) } else { file.to_owned() };
    let plan = Plan {
        server: config.peer.sid.0,
        members: current.members.iter().map(|m| m.sid.0).collect(),
        newest_zxid: newest.to_string(),
        lost: current.members.iter().map(|m| m.sid.0).filter(|id| *id != config.peer.sid.0).collect(),
        changes: vec![members_file, epoch_file(&config)],
        copies: config.data_dir.join(format!("before-{:x}", next.version)),
    };
    if options.json {
        print_json(&plan)
    } else {
        print(&describe(&plan))
    }
    if options.dry_run {
        return Ok(());
    }
    confirm(yes)?;
    let failed = |e| format!("{e}; backup copies of the original files are in {}", plan.copies.display());
    back_up(&plan.changes, &plan.copies).map_err(failed)?;
    dynamic::replace(&epoch_file(&config), epoch.to_string().as_bytes()).map_err(failed)?;
    let next_step = if config.joins() {
        stored::force(&config, &next).map_err(failed)?;
        ADD_JOINING_VOTERS
    } else {
        let features = &config.peer.features;
        let wanted =
            [("reconfigEnabled", "true", features.reconfig), ("standaloneEnabled", "false", features.lone_voter)];
        let missing: Vec<(&str, &str)> =
            wanted.iter().filter(|(.., is_set)| !is_set).map(|(k, v, _)| (*k, *v)).collect();
        DynamicFiles::new(file, config.peer.sid, &current).force(&next, &missing).map_err(failed)?;
        check_effect(file, &plan.copies)?;
        "Add other servers with `quorate members add` once they follow it."
    };
    if !options.json {
        print_line(&format!("Done. Start this server. {next_step}"));
    }
    Ok(())
}

/// Returns the members with which the server would start. Fails if it is the only one.
fn current_members(file: &Path, config: &ServerConfig) -> Outcome<Ensemble> {
    let stored = stored::members(config).map_err(|e| e.to_string())?;
    let source = if stored.is_some() { stored::members_file(config) } else { file.to_owned() };
    let is_alone = |current: &Ensemble| match (&current.members[..], own_line(config)) {
        ([only], Some(own)) => (only.sid, &only.quorum) == (own.sid, &own.quorum),
        (members, _) => members.len() < 2,
    };
    let current = stored.or_else(|| config.peer.ensemble.as_deref().map(|listed| Ensemble::clone(listed)));
    current.filter(|current| !is_alone(current)).ok_or_else(|| {
        let problem = "lists no other members, so there is nothing to force: this server can start on its own";
        usage(format!("{} {problem}", source.display()))
    })
}

/// Fails if a setting outside the rewritten file overrides it.
fn check_effect(file: &Path, copies: &Path) -> Outcome {
    let after = load_config(file)?.peer;
    if after.ensemble.is_some_and(|members| members.members.len() == 1) && after.features.reconfig {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{} now lists this server as the only member and sets reconfigEnabled=true, but the server would not use \
         these settings, because a setting outside that file overrides them. The original files are in {}",
        file.display(),
        copies.display()
    ))
    .hint(
        "before you start the server, remove any -D option that sets the members or reconfigEnabled from the \
         variable SERVER_JVMFLAGS and from conf/java.env",
    ))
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
fn last_zxid(config: &ServerConfig) -> Outcome<Zxid> {
    match quorate_inspect::last_recoverable_zxid(&config.data_dir, &config.data_log_dir)? {
        (newest, Some(what)) => Err(Failure::new(format!(
            "cannot continue from this server: its transaction log is damaged after transaction {newest}, so later \
             writes would be lost ({what}). Nothing was changed"
        ))
        .hint(
            "run this command on another surviving server, or restore a backup (quorate restore --help). To give up \
             the later writes instead, cut the log (quorate log cut --help) and run this command again",
        )),
        (Zxid::ZERO, None) => Err(Failure::new(format!(
            "cannot continue from this server: it has no history, because {} holds no transactions. Run this command \
             on a server that still has its data, or restore a backup (quorate restore --help)",
            config.data_dir.display()
        ))),
        (newest, None) => Ok(newest),
    }
}

/// Reads the accepted epoch from its file. Returns 0 if the file is missing or does not hold a number.
fn read_accepted_epoch(file: &Path) -> Outcome<Epoch> {
    match input::read_text(file, Limit::VALUE) {
        Ok(text) => Ok(text.trim().parse().unwrap_or_default()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(e) => Err(Failure::new(format!("{}: {e}", file.display()))),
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

fn describe(plan: &Plan) -> String {
    let list = |ids: &[i64]| ids.iter().map(i64::to_string).collect::<Vec<_>>().join(", ");
    let (lost, changes) = (list(&plan.lost), plan.changes.iter().map(|f| f.display().to_string()));
    let warning = if plan.lost.is_empty() {
        String::new()
    } else {
        format!(
            "Never restart server {lost} with its current configuration: it could serve the old data alongside this \
             ensemble.\n"
        )
    };
    format!(
        "Server {} will become a one-member ensemble; the current members are {}.\n\
         It keeps its own history, up to {}. Writes that the other servers committed without it will be lost.\n\
         {warning}Files to change: {}. Backup copies go to {}.\n",
        plan.server,
        list(&plan.members),
        plan.newest_zxid,
        changes.collect::<Vec<_>>().join(", "),
        plan.copies.display(),
    )
}
