//! `quorate check --peers`: compares the configured members with those of the servers that are running.

use std::fs;

use quorate_client::four_letter::{FourLetterClient, parse_conf};
use quorate_client::health::cluster::is_quorum;
use quorate_config::data_dir::VERSION_DIR;
use quorate_config::{Environment, ServerConfig, load};
use quorate_core::config::{Ensemble, Member};
use quorate_core::disk::inspect::{log_zxid, snapshot_zxid};
use quorate_core::ids::{Sid, Zxid};
use quorate_core::mutant::Mutants;
use quorate_core::quorum::Verifier;
use quorate_support::exit::Exit;
use quorate_support::logging::{escaped, print_error};
use quorate_support::output::print_line;

use crate::args::Check;

/// Runs `quorate check --peers`.
pub(super) fn check(options: &Check) -> Exit {
    let (message, exit) = match load(&options.file, &Environment::of_process()).map(|config| compare(&config)) {
        Ok(Ok(())) => return Exit::Clean,
        Ok(Err(conflict)) => (conflict, Exit::Unexpected),
        Err(e) => (e.to_string(), Exit::Invalid),
    };
    print_error(&format!("error: {message}"));
    exit
}

/// Fails if this server's members and those of a running server could each elect a leader.
fn compare(config: &ServerConfig) -> Result<(), String> {
    let (own, is_dynamic, has_history) = (config.peer.sid, config.peer.features.reconfig, has_history(config));
    // With dynamic reconfiguration, a server that has a history takes its members from its log.
    let ours = config.peer.ensemble.as_deref().filter(|ours| !(has_groups(ours) || is_dynamic && has_history));
    let Some(ours) = ours else { return Ok(()) };
    let client = FourLetterClient::new(None, config.client.as_ref().map_or(0, |address| address.port));
    let conf = |ensemble: &Ensemble, member: &Member| client.ask(ensemble, member, "conf").unwrap_or_default();
    let our_rule = Verifier::new(ours, Mutants::none());
    for peer in ours.members.iter().filter(|member| member.sid != own) {
        let response = conf(ours, peer);
        let Some(lines) = parse_conf(&response) else { continue };
        let (their_rule, running) = match Ensemble::read(lines) {
            None if has_history => continue,
            None => (Verifier::alone(peer.sid), Vec::new()),
            Some(theirs) if has_groups(&theirs) => continue,
            Some(theirs) if is_dynamic && theirs.version != 0 => {
                print_members_to_join(own, ours, &theirs);
                return Ok(());
            }
            Some(theirs) => {
                // A server that we no longer list counts only while it runs. Refusing after it is gone would cost the
                // rest their quorum.
                let running = theirs.voters().filter(|m| !ours.is_voter(m.sid) && !conf(&theirs, m).is_empty());
                (Verifier::new(&theirs, Mutants::none()), running.map(|member| member.sid).collect())
            }
        };
        if can_split(&our_rule, &their_rule, &running) {
            return Err(format!(
                "this server has the voters {}, but server {} is running with the voters {}. Each list could elect \
                 its own leader, and acknowledged writes would be lost. Restore the previous list and change one \
                 voter at a time (docs/membership.md, \"Scaling without reconfiguration\")",
                list(our_rule.voters().iter().copied()),
                peer.sid,
                list(their_rule.voters().iter().copied()),
            ));
        }
    }
    Ok(())
}

/// Returns whether two majorities can have no server in common. `running` are the voters that only `theirs` has, and
/// that may still vote.
fn can_split(ours: &Verifier, theirs: &Verifier, running: &[Sid]) -> bool {
    let (shared, only_ours): (Vec<Sid>, Vec<Sid>) = ours.voters().iter().partition(|sid| theirs.is_voter(**sid));
    (0..=shared.len()).map(|at| shared.split_at(at)).any(|(for_us, for_them)| {
        is_quorum(ours, &[&only_ours, for_us].concat()) && is_quorum(theirs, &[running, for_them].concat())
    })
}

/// Prints the members of a running ensemble and this server. New servers that list each other could elect a leader
/// without any data, so each must list no other new server.
fn print_members_to_join(own: Sid, ours: &Ensemble, theirs: &Ensemble) {
    let others = theirs.members.iter().filter(|member| member.sid != own);
    let mut members: Vec<Member> = others.chain(ours.member(own)).cloned().collect();
    members.sort_by_key(|member| member.sid);
    let text = Ensemble { members, version: 0 }.text();
    text.lines().filter(|line| line.starts_with("server.")).for_each(|line| print_line(&escaped(line)));
    if !theirs.is_voter(own) {
        print_error(&format!(
            "warning: server {own} joins a running ensemble (voters {}); it does not vote until `quorate members add` \
             adds it",
            list(theirs.voters().map(|member| member.sid))
        ));
    }
}

fn list(sids: impl Iterator<Item = Sid>) -> String {
    sids.map(|sid| sid.to_string()).collect::<Vec<_>>().join(" ")
}

fn has_groups(ensemble: &Ensemble) -> bool {
    ensemble.members.iter().any(|member| member.group.is_some())
}

/// Returns whether the server has stored more than the empty snapshot of its first start.
pub(super) fn has_history(config: &ServerConfig) -> bool {
    let is_history = |name: &str| log_zxid(name).is_some() || snapshot_zxid(name).is_some_and(|at| at != Zxid::ZERO);
    let dirs = [&config.data_dir, &config.data_log_dir].map(|dir| fs::read_dir(dir.join(VERSION_DIR)));
    dirs.into_iter().flatten().flatten().flatten().any(|entry| is_history(&entry.file_name().to_string_lossy()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lists_with_disjoint_majorities_can_split() {
        let rule = |ids: &str| {
            let lines: String = ids.chars().map(|id| format!("server.{id}=h{id}:1:2\n")).collect();
            Verifier::new(&Ensemble::read(&lines).unwrap(), Mutants::none())
        };
        for (ours, theirs, running, expected) in [
            ("123", "123", &[][..], false),
            ("1234", "123", &[], false),
            ("12345", "123", &[], true),
            ("123", "1234", &[Sid(4)], false),
            ("123", "12345", &[Sid(4), Sid(5)], true),
            ("123", "12345", &[Sid(4)], false),
            ("124", "123", &[Sid(3)], true),
            ("124", "123", &[], false),
            ("12", "1", &[], false),
            ("123", "1", &[], true),
        ] {
            assert_eq!(can_split(&rule(ours), &rule(theirs), running), expected, "{ours} {theirs} {running:?}");
        }
    }
}
