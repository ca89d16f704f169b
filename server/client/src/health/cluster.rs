//! Collects the status of every member of an ensemble, for the console, `quorate status`, `members` and `may-stop`.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::config::{Ensemble, Member, MemberKind};
use quorate_core::disk::FileStatus;
use quorate_core::event::Role;
use quorate_core::ids::{Millis, Sid, Zxid};
use quorate_core::quorum::{Tally, Verifier};
use quorate_support::time_text::now_ms;

use super::report::{Contact, NoStatus, ServerStatus, parse_role};
use super::{Evidence, Finding, Quorum, ServerState, Severity, StopAdvice, Verdict, server_list};
use crate::probe::in_parallel;

/// A server is in sync if it takes no longer than this to apply what another server has already applied.
const LAG_MAX: Duration = Duration::from_secs(1);
/// How often a lagging or unconfirmed member is checked again.
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// How late a ping between two members may be.
const PING_MARGIN: Duration = Duration::from_millis(500);
/// The longest wait for a ping between two members, whatever `tickTime` is.
const PING_WAIT_MAX: Duration = Duration::from_secs(4);
/// The `tickTime` in ms that a command assumes if no member reports its own.
const DEFAULT_TICK_MS: Millis = 2000;
/// The share of the memory budget, in percent, from which the tree's size is reported as a problem.
const HIGH_MEMORY_PERCENT: u64 = 80;

/// The status of one member.
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// The member's server line, or `None` for a standalone server.
    pub member: Option<Member>,
    /// The member's server id.
    pub sid: Sid,
    /// The status that the member reported, if it responded.
    pub status: Option<ServerStatus>,
    /// For a member that does not respond: the last status that was received from it, and when.
    last_status: Option<(Millis, ServerStatus)>,
    /// Whether the member serves clients and has applied everything that was committed a second ago.
    pub synced: bool,
    /// The number of transactions by which a serving member that is not in sync lags.
    pub behind: i64,
    /// Whether the member's address is known, so that a missing response suggests a failure.
    is_queryable: bool,
    /// How the member's role was determined.
    pub evidence: Evidence,
    /// The member's role according to another member, if the evidence is indirect.
    reported_role: Option<String>,
}

impl MemberStatus {
    fn new(sid: Sid, member: Option<&Member>, status: Result<ServerStatus, NoStatus>) -> Self {
        Self {
            member: member.cloned(),
            sid,
            is_queryable: !matches!(status, Err(NoStatus::NotQueryable)),
            status: status.ok(),
            last_status: None,
            synced: false,
            behind: 0,
            evidence: Evidence::Direct,
            reported_role: None,
        }
    }

    /// Returns the member's role as `srvr` spells it, or `None` if the member is down or unknown.
    #[must_use]
    pub fn role(&self) -> Option<&str> {
        self.status.as_ref().map(|c| &*c.role).or(self.reported_role.as_deref())
    }

    /// Returns whether the member is a voter.
    #[must_use]
    pub fn votes(&self) -> bool {
        self.member.as_ref().is_none_or(|m| m.kind == MemberKind::Participant)
    }

    fn files(&self) -> Option<&FileStatus> {
        self.status.as_ref()?.files.as_ref()
    }

    fn is_down(&self) -> bool {
        self.role().is_none() && self.evidence == Evidence::Direct
    }

    /// Returns this member's connection to member `sid`, if this member is serving and has one.
    fn contact(&self, sid: Sid) -> Option<&Contact> {
        self.status.as_ref().filter(|c| c.serving)?.contacts.as_ref()?.iter().find(|contact| contact.sid == sid)
    }

    /// Returns the member's current or last known status, and the time at which it was received, by this server's
    /// clock.
    #[must_use]
    pub fn known(&self, now: Millis) -> Option<(Millis, &ServerStatus)> {
        let last_status = || self.last_status.as_ref().map(|(at, status)| (*at, status));
        self.status.as_ref().map(|status| (now, status)).or_else(last_status)
    }
}

/// Returns how many ms a member's clock is behind this server's, given a status that was received at time `at`.
#[must_use]
pub fn skew(at: Millis, status: &ServerStatus) -> Millis {
    if status.now == 0 { 0 } else { at - status.now }
}

/// The status of all members at about the same time.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The members, in the order of the configuration.
    pub rows: Vec<MemberStatus>,
    ensemble: Option<Ensemble>,
    /// When the status was collected, in ms since the Unix epoch.
    pub at: Millis,
}

/// The means to query the members of an ensemble.
pub struct Collector<'a> {
    /// Queries one member.
    pub ask: &'a (dyn Fn(&Member) -> Result<ServerStatus, NoStatus> + Sync),
    /// Returns whether to give up waiting for members.
    pub is_stopping: &'a dyn Fn() -> bool,
    /// The `tickTime` in ms that is assumed if no member reports its own.
    pub tick_ms: Millis,
    /// Whether observers may be connected to a follower, so that the leader does not know them.
    pub has_observer_masters: bool,
    /// The last status that each member reported, and when it was received. Each collection updates it.
    pub last_statuses: &'a Mutex<BTreeMap<Sid, (Millis, ServerStatus)>>,
}

impl Collector<'_> {
    /// Queries all members in parallel. Members that are behind the newest applied zxid are queried again until they
    /// catch up or the lag limit passes.
    #[must_use]
    pub fn collect(&self, ensemble: &Ensemble) -> Cluster {
        let (ask, members) = (self.ask, &ensemble.members);
        let statuses = members.iter().zip(in_parallel(members, ask));
        let mut rows: Vec<_> =
            statuses.map(|(member, status)| MemberStatus::new(member.sid, Some(member), status)).collect();
        let serving = |row: &MemberStatus| row.status.as_ref().is_some_and(|c| c.serving);
        let applied = rows.iter().filter(|row| serving(row)).filter_map(|row| row.status.as_ref()).map(|c| c.applied);
        // A new ZooKeeper leader reports the start of its epoch, which is not a transaction that others could apply.
        let newest = applied.filter(|zxid| Zxid(*zxid).counter() > 0).max().unwrap_or_default();
        let began = Instant::now();
        loop {
            for row in &mut rows {
                let applied = row.status.as_ref().map_or(0, |c| c.applied);
                row.synced |= serving(row) && applied >= newest;
                row.behind = if row.synced { 0 } else { lag(applied, newest) };
            }
            let late: Vec<usize> = (0..rows.len()).filter(|i| serving(&rows[*i]) && !rows[*i].synced).collect();
            if late.is_empty() || began.elapsed() > LAG_MAX || (self.is_stopping)() {
                break;
            }
            thread::sleep(POLL_INTERVAL);
            let members: Vec<Member> = late.iter().filter_map(|i| rows[*i].member.clone()).collect();
            for (i, status) in late.into_iter().zip(in_parallel(&members, ask)) {
                rows[i].status = status.ok();
            }
        }
        self.confirm_contacts(&mut rows);
        let at = now_ms();
        self.remember(&mut rows, at);
        let mut cluster = Cluster { rows, ensemble: Some(ensemble.clone()), at };
        cluster.mark_unknown(self.has_observer_masters);
        cluster
    }

    /// Finds the members that did not respond but are running, from their connections to members that did.
    ///
    /// An open connection is not enough, because a hung member keeps its connection for `syncLimit` ticks. A new packet
    /// must arrive on it.
    fn confirm_contacts(&self, rows: &mut [MemberStatus]) {
        let tick_ms = rows.iter().filter_map(|row| row.status.as_ref()?.tick_ms).max().unwrap_or(self.tick_ms);
        let (ask, ping_wait) = (self.ask, Duration::from_millis(tick_ms.unsigned_abs() / 2) + PING_MARGIN);
        // For each silent member: its index, the member that is connected to it, and the packet count there.
        let mut pending: Vec<(usize, Member, u64)> = Vec::new();
        for (index, silent) in rows.iter().enumerate().filter(|(_, row)| row.status.is_none()) {
            pending.extend(
                rows.iter().find_map(|row| Some((index, row.member.clone()?, row.contact(silent.sid)?.packets))),
            );
        }
        let began = Instant::now();
        while !pending.is_empty() && !(self.is_stopping)() {
            let is_last = began.elapsed() > ping_wait.min(PING_WAIT_MAX);
            let mut witnesses: BTreeMap<Sid, MemberStatus> = BTreeMap::new();
            pending.retain(|(index, witness, packets)| {
                let witness =
                    witnesses.entry(witness.sid).or_insert_with(|| MemberStatus::new(witness.sid, None, ask(witness)));
                let row = &mut rows[*index];
                match witness.contact(row.sid) {
                    Some(contact) if contact.packets > *packets => {
                        row.evidence = Evidence::Indirect;
                        row.reported_role = Some(contact.role.clone());
                        row.synced = contact.synced;
                    }
                    Some(_) if !is_last => return true,
                    Some(_) if ping_wait > PING_WAIT_MAX => row.evidence = Evidence::None,
                    // The member is hung, or the connection has closed.
                    _ => row.is_queryable = true,
                }
                false
            });
            if !pending.is_empty() {
                thread::sleep(POLL_INTERVAL);
            }
        }
    }

    /// Stores the status of each responding member, and attaches the last stored status to each member that did not
    /// respond.
    fn remember(&self, rows: &mut [MemberStatus], at: Millis) {
        let mut known = self.last_statuses.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|sid, _| rows.iter().any(|row| row.sid == *sid));
        for row in rows {
            match &row.status {
                Some(status) => _ = known.insert(row.sid, (at, status.clone())),
                None => row.last_status = known.get(&row.sid).cloned(),
            }
        }
    }
}

impl Cluster {
    /// Collects the status of all members once, for a command that is not one of them.
    #[must_use]
    pub fn collect(ensemble: &Ensemble, ask: &(dyn Fn(&Member) -> Result<ServerStatus, NoStatus> + Sync)) -> Self {
        let last_statuses = &Mutex::default();
        Collector { ask, is_stopping: &|| false, tick_ms: DEFAULT_TICK_MS, has_observer_masters: true, last_statuses }
            .collect(ensemble)
    }

    /// Returns the status of a server that has no ensemble.
    #[must_use]
    pub fn standalone(sid: Sid, status: ServerStatus) -> Self {
        let row = MemberStatus { synced: status.serving, ..MemberStatus::new(sid, None, Ok(status)) };
        Self { rows: vec![row], ensemble: None, at: now_ms() }
    }

    /// Decides which of the silent members are down, and which may be running without this server being able to tell.
    fn mark_unknown(&mut self, has_observer_masters: bool) {
        let leader = self.rows.iter().find(|row| row.synced && row.role() == Some(Role::Leading.name()));
        let leader_lists_learners = leader.and_then(|row| row.status.as_ref()).is_some_and(|c| c.contacts.is_some());
        // Queries evidently miss running members if they miss the leader, or the quorum that the leader must have.
        let queries_miss = leader.is_some_and(|row| {
            let answering: Vec<Sid> = self.rows.iter().filter(|row| row.role().is_some()).map(|row| row.sid).collect();
            row.evidence == Evidence::Indirect || !self.evaluate(|_, quorum| (quorum.is)(&answering))
        });
        for row in self.rows.iter_mut().filter(|row| row.is_down()) {
            let leader_would_know = leader_lists_learners && (row.votes() || !has_observer_masters);
            if !leader_would_know && (queries_miss || !row.is_queryable && row.last_status.is_none()) {
                row.evidence = Evidence::None;
            }
        }
    }

    /// Returns when a member that is down was last seen, either by its leader or by an earlier query.
    #[must_use]
    pub fn silent_since(&self, row: &MemberStatus) -> Option<Millis> {
        if !row.is_down() {
            return None;
        }
        let sid = row.sid;
        let disconnects = self.rows.iter().filter_map(|other| other.known(self.at)).flat_map(|(at, status)| {
            let skew = skew(at, status);
            status.gone.iter().filter(move |gone| gone.sid == sid).map(move |gone| gone.at + skew)
        });
        disconnects.chain(row.last_status.as_ref().map(|(at, _)| *at)).max()
    }

    fn server_states(&self) -> Vec<ServerState> {
        let one = |row: &MemberStatus| {
            let status = row.status.as_ref();
            ServerState {
                sid: row.sid,
                votes: row.votes(),
                role: row.role().map(|name| parse_role(name).unwrap_or(Role::Looking)),
                in_step: row.synced && !row.files().is_some_and(|files| files.holds_writes),
                clients: status.and_then(|c| c.clients),
                fsync_ms: status.and_then(|c| c.fsync_ms),
                p99_ms: status.and_then(|c| c.p99_ms),
                free_percent: row.known(self.at).and_then(|(_, c)| c.free_percent),
                silent_ms: self.silent_since(row).map(|since| self.at - since),
                evidence: row.evidence,
                // `srvr` of a server without a leader has no version and no zxid, and a starting server has not read
                // its log yet.
                logged: status
                    .filter(|c| !c.version.is_empty() && c.role != Role::Recovering.name())
                    .map(|c| Zxid(c.logged)),
                data_fault: status.and_then(|c| c.data_fault.clone()),
            }
        };
        self.rows.iter().map(one).collect()
    }

    /// Calls one of the functions of [`super`] with the members' states and their quorum rule.
    pub fn evaluate<T>(&self, check: impl FnOnce(&[ServerState], &Quorum<'_>) -> T) -> T {
        let verifier = match &self.ensemble {
            Some(ensemble) => Verifier::new(ensemble, quorate_core::mutant::Mutants::none()),
            None => Verifier::alone(self.rows.first().map_or(Sid(0), |row| row.sid)),
        };
        let is = |sids: &[Sid]| is_quorum(&verifier, sids);
        let grouped = self.ensemble.iter().flat_map(|e| &e.members).any(|m| m.group.is_some());
        check(&self.server_states(), &Quorum { is: &is, size: (!grouped).then(|| verifier.majority()) })
    }

    /// Decides whether this member can be stopped now.
    #[must_use]
    pub fn may_stop(&self, sid: Sid) -> StopAdvice {
        let is_alone = self.rows.iter().all(|row| row.votes() == (row.sid == sid));
        let waits = self.rows.iter().find(|row| is_alone && row.sid == sid).and_then(restart_obstacle);
        self.may_stop_regardless(sid)
            .or_else(|| waits.map(|why| super::advice(super::StopDecision::No, "No", why)))
            .unwrap_or_else(|| self.evaluate(|seen, quorum| super::may_stop(sid, seen, quorum)))
    }

    /// Returns the overall verdict and all problems, the most severe first.
    #[must_use]
    pub fn assess(&self) -> (Verdict, Vec<Finding>) {
        if !self.rows.iter().any(MemberStatus::votes) {
            let (text, more) = if self.serving_leaders().is_empty() {
                ("No ensemble. These servers cannot accept writes.", "They are waiting to found or join one.")
            } else {
                ("This server has not joined the ensemble.", "The other servers have a leader.")
            };
            let (badge, text, more) = ("waiting".to_owned(), text.to_owned(), more.to_owned());
            return (Verdict { level: Severity::Bad, badge, text, more }, self.size_findings());
        }
        self.evaluate(|seen, quorum| {
            let mut findings = Vec::from_iter(super::recovery::several_leaders(&self.serving_leaders()));
            findings.extend(self.rows.iter().filter_map(repair_finding));
            findings.extend(super::findings(seen, quorum));
            findings.extend(self.rows.iter().filter_map(wait_finding));
            findings.extend(self.rows.iter().find_map(rollback_finding));
            findings.extend(self.size_findings());
            findings.extend(self.memory_finding());
            (super::verdict(seen, quorum, &findings), findings)
        })
    }

    fn serving_leaders(&self) -> Vec<Sid> {
        let leads = |status: &ServerStatus| status.serving && status.role == Role::Leading.name();
        self.rows.iter().filter(|row| row.status.as_ref().is_some_and(leads)).map(|row| row.sid).collect()
    }

    fn memory_finding(&self) -> Option<Finding> {
        let percent = |row: &MemberStatus| row.status.as_ref()?.memory.budget_percent();
        let rows = self.rows.iter().filter(|row| percent(row) >= Some(HIGH_MEMORY_PERCENT));
        let highest = rows.clone().filter_map(percent).max()?;
        let servers = server_list(&rows.map(|row| row.sid).collect::<Vec<_>>());
        Some(Finding {
            level: Severity::Attention,
            title: format!("The tree uses {highest}% of the memory budget of {servers}"),
            why: "A leader that has reached its budget refuses writes that grow the tree.".to_owned(),
            remedy: "delete znodes, or give the servers more memory. “quorate top” shows which clients write."
                .to_owned(),
            shown_by: Vec::new(),
        })
    }
}

fn restart_obstacle(row: &MemberStatus) -> Option<String> {
    let awaited = server_list(Some(&row.status.as_ref()?.awaited_after_restart).filter(|sids| !sids.is_empty())?);
    Some(format!("Its list still names {awaited}, which it would wait for after a restart, before it may lead."))
}

/// Reports what a member waits for, or would after a restart. The advice of `--join` has its own finding.
fn wait_finding(row: &MemberStatus) -> Option<Finding> {
    let status = row.status.as_ref()?;
    let is_new = |why: &&String| !status.join.iter().flat_map(|join| &join.waiting_for).any(|it| why.contains(it));
    let (state, why, remedy) = match status.waiting_for.as_ref().filter(is_new) {
        Some(why) => ("is waiting", why.clone(), "wait if servers are starting. Otherwise remove that cause."),
        None => ("has an outdated list", restart_obstacle(row)?, "remove the former members from its zoo.cfg."),
    };
    Some(super::size::attention(format!("s{} {state}", row.sid), &why, remedy))
}

fn rollback_finding(row: &MemberStatus) -> Option<Finding> {
    row.status.as_ref().filter(|status| status.session_passwords.is_for_rollback())?;
    let why = "session passwords follow from the ids, so any client can take over another's session";
    let remedy = "roll back, or run `quorate members prepare-rollback ZOO.CFG --cancel` on a member.";
    Some(super::size::attention("A rollback is prepared".to_owned(), why, remedy))
}

fn repair_finding(row: &MemberStatus) -> Option<Finding> {
    Some(Finding {
        level: Severity::Attention,
        title: format!("s{} is repairing its data files", row.sid),
        why: format!("{}.", row.files()?.problem.as_ref()?),
        remedy: "do not kill it, because its memory may hold the only copy. The repair ends as soon as the disk takes \
                 the files."
            .to_owned(),
        shown_by: Vec::new(),
    })
}

/// Returns whether these servers form a quorum, by the servers' own rule.
#[must_use]
pub fn is_quorum(verifier: &Verifier, sids: &[Sid]) -> bool {
    let mut tally = Tally::new();
    sids.iter().for_each(|sid| _ = tally.add(verifier, *sid));
    tally.is_quorum(verifier)
}

/// Returns by how many transactions `zxid` is behind `newest`. Across epochs, only those of the newer epoch are known.
#[must_use]
pub fn lag(zxid: i64, newest: i64) -> i64 {
    let (zxid, newest) = (Zxid(zxid), Zxid(newest));
    match (zxid < newest, zxid.epoch() == newest.epoch()) {
        (false, _) => 0,
        (true, true) => newest.0 - zxid.0,
        (true, false) => newest.counter().into(),
    }
}
