//! `quorate members`: lists the members of an ensemble, and reconfigures it after checking the effect on the quorum
//! (docs/membership.md).

mod resize;
mod status;

use std::time::{Duration, Instant};

use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::four_letter::FourLetterClient;
use quorate_client::{Address, Client, Error, Login, Phase, Settings, terminal};
use quorate_config::args::LOGIN_VARIABLE;
use quorate_config::client_tls::security;
use quorate_core::config::{Ensemble, Member, ReconfigArgs};
use quorate_core::error::ErrorCode;
use quorate_core::ids::Sid;
use quorate_support::exit::Exit;
use quorate_support::output::print_line;
use quorate_support::progress::Progress;
use serde_json::json;

use crate::args::Members;
use crate::args::members::MembersCommand;
use crate::force::force;
use crate::resolve::{print_causes, resolve};
use crate::rollback;
use crate::screen::print_json;
use status::EnsembleStatus;

const CONFIG: &str = "/zookeeper/config";
/// How long the command waits for a connection, or for a leader change to complete.
const LEADER_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between polls of the servers' state.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The hint for a change that leaves one voter. A client cannot query this setting, so the command cannot check it
/// beforehand.
const SINGLE_VOTER_HINT: &str = "a single voter needs standaloneEnabled=false in the servers' zoo.cfg";

/// Runs `quorate members`.
#[must_use]
pub fn members(options: &Members) -> Exit {
    match run(options) {
        Ok(()) => Exit::Clean,
        Err(failure) => {
            terminal::print_failure(&failure);
            if failure.code == 2 { Exit::Invalid } else { Exit::Unexpected }
        }
    }
}

fn run(options: &Members) -> Outcome {
    if options.is_offline() && options.has_connection() {
        let failure =
            Failure::new("the connection options, such as --admin and --login, do not apply to a server's files");
        return Err(Failure { code: 2, ..failure.hint("omit them") });
    }
    match &options.command {
        Some(MembersCommand::Force { file, yes }) => return force(file, *yes, options),
        Some(MembersCommand::PrepareRollback { file, cancel }) => return rollback::prepare(file, !cancel, options),
        Some(MembersCommand::Resolve { file, keep, yes }) => {
            return resolve(file.as_deref(), keep.map(Sid), *yes, options.credentials.digest().as_deref(), options);
        }
        _ => {}
    }
    let (address, security) = (Address::parse(&options.target.connect_string())?, security(&options.target.tls, None)?);
    let four_letter = FourLetterClient::new(security.clone(), address.port());
    let login = Login::of(&options.sasl, None)?;
    let settings = Settings { address, timeout: Duration::from_secs(10), read_only: false, login, security };
    let client = Client::connect(settings, Box::new(|_| {}))?;
    client.wait_for_connection(LEADER_CHANGE_TIMEOUT).at("").inspect_err(|_| {
        print_causes(options);
        eprintln!("If the servers run but elect no leader, `quorate members resolve --dry-run` shows why.");
    })?;
    debug_assert_ne!(client.phase(), Phase::Connecting);
    let done = run_with_session(&client, options, &four_letter);
    client.close();
    done
}

fn run_with_session(client: &Client, options: &Members, four_letter: &FourLetterClient) -> Outcome {
    if let Some(login) = options.credentials.digest() {
        client.login("digest", login.as_bytes()).at("")?;
    }
    let current = active_config(client)?;
    let (joining, leaving) = match options.command.as_ref().unwrap_or(&MembersCommand::List) {
        MembersCommand::List => {
            let status = EnsembleStatus::of(&current, &current, four_letter);
            status.show(options.json);
            if !status.all_serve() {
                print_causes(options);
            }
            return Ok(());
        }
        MembersCommand::Lead { id } => return transfer_leadership(&current, Sid(*id), options, four_letter),
        MembersCommand::Resize { size, wait } => {
            return resize::resize(client, &current, (*size, Duration::from_secs(*wait)), options, four_letter);
        }
        MembersCommand::Force { .. } | MembersCommand::PrepareRollback { .. } | MembersCommand::Resolve { .. } => {
            unreachable!("these need no client session")
        }
        MembersCommand::Add { lines } => (Some(lines.join(",")), None),
        MembersCommand::Remove { ids } => (None, Some(leaving(&current, ids)?)),
        MembersCommand::Replace { id, line } => (Some(line.clone()), Some(leaving(&current, &[*id])?)),
    };
    let change = ReconfigArgs { joining: joining.as_deref(), leaving: leaving.as_deref(), members: None };
    let next = current.changed(change, current.version, true).map_err(|_| explain_invalid_change(&current, &change))?;
    if current.version == 0 {
        return Err(Failure::new("dynamic reconfiguration is disabled")
            .hint("set reconfigEnabled=true in zoo.cfg and restart the servers one at a time"));
    }
    let expected = EnsembleStatus::of(&next, &current, four_letter);
    if options.dry_run {
        expected.show(options.json);
    }
    expected.check_quorum()?;
    if options.dry_run {
        if next.voters().count() == 1 {
            eprintln!("{SINGLE_VOTER_HINT}");
        }
        return Ok(());
    }
    let committed = reconfigure(client, &change, &next)?;
    // A server whose role, port or leader changes stops serving briefly, so wait before showing the result.
    let (_, status) =
        poll_until(|| EnsembleStatus::of(&committed, &committed, four_letter), |is| is.has_converged(&expected));
    status.show(options.json);
    Ok(())
}

/// Reads the active configuration, after syncing with the leader.
fn active_config(client: &Client) -> Outcome<Ensemble> {
    client.sync(CONFIG).at(CONFIG)?;
    parse_config(client.members().at(CONFIG)?)
}

fn parse_config(data: Option<Vec<u8>>) -> Outcome<Ensemble> {
    Ensemble::read(&String::from_utf8_lossy(&data.unwrap_or_default())).ok_or_else(|| {
        Failure::new(format!("{CONFIG} lists no members")).hint("a standalone server has no ensemble configuration")
    })
}

/// Joins the ids of the servers to remove with commas. Fails on an unknown id, because the leader would silently ignore
/// it.
fn leaving(current: &Ensemble, ids: &[i64]) -> Outcome<String> {
    let list = |ids: &mut dyn Iterator<Item = &i64>| ids.map(i64::to_string).collect::<Vec<_>>().join(",");
    match list(&mut ids.iter().filter(|id| current.member(Sid(**id)).is_none())) {
        unknown if unknown.is_empty() => Ok(list(&mut ids.iter())),
        unknown => Err(Failure::new(format!("no member has the id {unknown}")).hint("`quorate members` lists them")),
    }
}

/// Explains why a change does not yield a valid configuration.
fn explain_invalid_change(current: &Ensemble, change: &ReconfigArgs<'_>) -> Failure {
    if current.members.iter().any(|m| m.group.is_some()) {
        return Failure::new("an ensemble with groups cannot be reconfigured incrementally")
            .hint("pass the full membership to `quorate cli reconfig -file FILE`");
    }
    if change.joining.is_none() {
        return Failure::new("cannot remove these members: no voter would be left");
    }
    let mut lines = change.joining.unwrap_or_default().split(',').filter_map(|line| line.split_once('='));
    let cause = lines.find_map(|(_, line)| quorate_config::members::server(0, line.trim(), true).err());
    let cause = cause.as_deref().unwrap_or("it is malformed, or uses the address of another member");
    Failure::new(format!("invalid server line: {cause}"))
        .hint("expected server.N=host:2888:3888;2181; for an observer, add :observer before the semicolon")
}

/// Requests the change that leads to `next`, provided that the configuration still has the version `next.version`.
/// Returns the new active configuration.
fn reconfigure(client: &Client, change: &ReconfigArgs<'_>, next: &Ensemble) -> Outcome<Ensemble> {
    match client.reconfigure(change.joining, change.leaving, None, next.version) {
        Err(Error::Lost(_)) => {
            // A leader change closes client connections, possibly before the response is sent. Reconnect and check
            // whether the change was committed.
            let poll = || client.wait_for_connection(LEADER_CHANGE_TIMEOUT).at("").and_then(|()| active_config(client));
            let found = poll_until(poll, Result::is_ok).1.ok();
            found.filter(|found| found.version > next.version && found.members == next.members).ok_or_else(|| {
                Failure::new(
                    "the connection was lost before the response arrived, and the new configuration was not \
                    seen to become active",
                )
                .hint("the next leader may still commit it; check with `quorate members`")
            })
        }
        Err(Error::Refused(ErrorCode::NoAuth)) => {
            Err(permission_denied(&format!("reconfiguration needs WRITE on {CONFIG}")))
        }
        Err(Error::Refused(ErrorCode::BadVersion)) => {
            Err(Failure::new("another client has just changed the configuration")
                .hint("check it with `quorate members`, then try again"))
        }
        Err(Error::Refused(ErrorCode::BadArguments)) if next.voters().count() == 1 => {
            Err(Failure::new("this ensemble requires at least two voters").hint(SINGLE_VOTER_HINT))
        }
        Err(Error::Refused(ErrorCode::BadArguments)) if next.members.iter().any(Member::has_multiple_addresses) => {
            Err(Failure::new("the leader refused a configuration in which a server has several addresses")
                .hint("set multiAddress.enabled=true in zoo.cfg and restart the servers one at a time"))
        }
        Err(Error::Refused(ErrorCode::BadArguments)) if change.joining.is_some() => {
            Err(Failure::new("the leader refused these members").hint(format!(
                "with --join, first restart server 1 with all {} servers in its list, and without a smaller --size; \
                 otherwise it could found a second ensemble after a loss of disks",
                next.voters().count()
            )))
        }
        answer => parse_config(answer.at(CONFIG)?.0),
    }
}

fn permission_denied(why: &str) -> Failure {
    Failure::new(format!("permission denied: {why}")).hint(format!(
        "pass --login super:PASSWORD or set {LOGIN_VARIABLE}, check the password, and set superDigest on the servers"
    ))
}

/// Polls until `is_wanted` accepts the result or the leader change timeout elapses. Returns whether the result was
/// accepted, and the last result.
fn poll_until<T>(poll: impl Fn() -> T, is_wanted: impl Fn(&T) -> bool) -> (bool, T) {
    let (began, mut progress) = (Instant::now(), Progress::start());
    loop {
        let result = poll();
        if is_wanted(&result) || began.elapsed() > LEADER_CHANGE_TIMEOUT {
            return (is_wanted(&result), result);
        }
        progress.report_once(format!("waiting up to {} s for the servers", LEADER_CHANGE_TIMEOUT.as_secs()));
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Transfers leadership to the server `to`, and waits until it leads.
fn transfer_leadership(current: &Ensemble, to: Sid, options: &Members, four_letter: &FourLetterClient) -> Outcome {
    let member = current.member(to).filter(|_| current.is_voter(to));
    let member = member.ok_or_else(|| Failure::new(format!("server {to} is not a voter in this ensemble")))?;
    let report = |mode: &str, words: String| {
        if options.json { print_json(&json!({"id": to.0, "mode": mode})) } else { print_line(&words) }
    };
    let mode = || four_letter.status(current, member).ok().map(|status| status.role);
    let before = mode().filter(|mode| mode == "leader" || mode == "follower");
    let before =
        before.ok_or_else(|| Failure::new(format!("server {to} is unreachable or not in sync with a leader")))?;
    if before != "leader" && member.group.is_some() && member.weight == 0 {
        return Err(Failure::new(format!("server {to} has weight 0, so it cannot become the leader")));
    }
    if options.dry_run || before == "leader" {
        report(&before, format!("server {to} is {before}"));
        return Ok(());
    }
    let answer = four_letter
        .request_leadership(current, member)
        .map_err(|e| Failure::new(format!("cannot send rqld to server {to}: {e}")))?;
    if let Err(answer) = answer {
        return Err(Failure::new(format!("server {to} refused the leader transfer: {:?}", answer.trim_end()))
            .hint("add rqld to 4lw.commands.whitelist on that server; both it and the leader must run Quorate"));
    }
    let asked = Instant::now();
    if !poll_until(mode, |mode| mode.as_deref() == Some("leader")).0 {
        return Err(Failure::new(format!(
            "server {to} did not become the leader within {} s",
            LEADER_CHANGE_TIMEOUT.as_secs()
        ))
        .hint("see the leader's log for the reason"));
    }
    report("leader", format!("server {to} became the leader after {} ms", asked.elapsed().as_millis()));
    Ok(())
}
