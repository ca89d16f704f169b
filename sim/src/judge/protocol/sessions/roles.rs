//! The shadow of a server's way from one role to the next: backoff, transfer, read-only mode and shutdown.

use std::collections::BTreeSet;

use quorate_core::event::{Action, AdminCommand, Dir, DiskOp, Event, Halt, Health, JoinEvent, Port, Role};
use quorate_core::ids::{LinkId, Millis, Sid};
use quorate_core::wire::packet::kind;

use super::{Context, Packet, Rule, long_at};

/// The number of failed syncs that are retried at once, and the number over which the delay then grows to a tick.
const PROMPT_RETRIES: Millis = 8;
const BACKOFF_STEPS: Millis = 8;
/// The retry delay after a conflict starts at two ticks, and doubles at most this many times.
const CONFLICT_DOUBLINGS: Millis = 3;
const MIN_READ_ONLY_DELAY_MS: Millis = 2000;
const MAX_DRAIN_MS: Millis = 2000;

/// The least and the greatest value that a count or a time may have.
#[derive(Clone, Copy, Debug, Default)]
struct Bounds {
    min: Millis,
    max: Millis,
}

/// The time from the result of an election to the end of that role.
#[derive(Clone, Copy, Debug, Default)]
struct Tenure {
    leader: Sid,
    since: Millis,
    /// Whether the current input has begun the role.
    is_new: bool,
    has_dialed: bool,
    /// Whether UPTODATE has arrived on the current connection to the leader, and whether the server has reported that.
    has_uptodate: bool,
    is_synced: bool,
    /// The delay that a conflict demands before the next election.
    delay: Bounds,
}

#[derive(Clone, Copy, Debug)]
struct Shutdown {
    drain_until: Millis,
    is_drained: bool,
    /// Whether a second request has ended the wait for a leader transfer.
    is_forced: bool,
    has_left_role: bool,
}

#[derive(Debug, Default)]
pub(super) struct Roles {
    tenure: Option<Tenure>,
    /// When the next election must start.
    next_election: Option<Bounds>,
    /// When the running election started, while it may lead to read-only mode.
    looking_since: Option<Millis>,
    /// The quorum links on which the server has spoken in its current role.
    links: BTreeSet<LinkId>,
    /// The failed syncs, and the conflicts and abstentions, since the server last served.
    failed_syncs: Bounds,
    standoffs: Bounds,
    is_in_conflict: bool,
    has_differed: bool,
    /// The next leader, if a transfer has named one.
    transferee: Option<Sid>,
    /// The transferee that the election which has just started must yield.
    awaited_leader: Option<Sid>,
    shutdown: Option<Shutdown>,
    has_changed: bool,
}

/// Returns whether the server has learned the result of all its disk operations.
fn is_disk_idle(cx: &Context<'_, '_>) -> bool {
    cx.world.nodes[cx.n].is_disk_idle()
}

impl Roles {
    pub(super) fn command(&mut self, command: &AdminCommand, cx: &Context<'_, '_>) {
        match command {
            AdminCommand::Shutdown => {
                let drains = self.shutdown.is_none() && cx.peer.config().timing.failover_hold_ms > 0;
                // A further request ends a drain, or else a transfer.
                let is_drained = self.shutdown.is_some_and(|shutdown| shutdown.is_drained);
                self.shutdown = Some(Shutdown {
                    drain_until: cx.input.now + if drains { MAX_DRAIN_MS } else { 0 },
                    is_drained,
                    is_forced: is_drained,
                    has_left_role: self.shutdown.is_some_and(|shutdown| shutdown.has_left_role),
                });
            }
            // An operator's decision ends every delay, and may reload the tree.
            AdminCommand::Resolve(_) => {
                self.next_election.iter_mut().for_each(|next| next.min = Millis::MIN);
                (self.standoffs.min, self.failed_syncs.min) = (0, 0);
                (self.is_in_conflict, self.looking_since, self.transferee) = (false, None, None);
            }
            _ => {}
        }
    }

    pub(super) fn received(&mut self, packet: Packet<'_>, cx: &Context<'_, '_>) {
        let Some(tenure) = &mut self.tenure else { return };
        tenure.has_uptodate |= packet.kind == kind::UPTODATE;
        if packet.kind == kind::TRANSFEREE && cx.input.served_as.is_some() {
            self.transferee = long_at(packet.data, 0).map(Sid).filter(|next| *next != tenure.leader);
        }
    }

    pub(super) fn sent(&mut self, link: LinkId, packet: Packet<'_>) {
        match packet.kind {
            kind::FOLLOWERINFO | kind::OBSERVERINFO | kind::LEADERINFO => _ = self.links.insert(link),
            kind::TRANSFEREE => self.transferee = long_at(packet.data, 0).map(Sid),
            _ => {}
        }
    }

    pub(super) fn closed(&mut self, link: LinkId) {
        self.links.remove(&link);
    }

    pub(super) fn act(&mut self, action: &Action, cx: &mut Context<'_, '_>) {
        match action {
            Action::Connect { port: Port::Quorum, .. } => {
                if let Some(tenure) = &mut self.tenure {
                    (tenure.has_dialed, tenure.has_uptodate, tenure.is_synced) = (true, false, false);
                }
            }
            Action::Event(event) => self.event(event, cx),
            Action::Halt(Halt::Shutdown) => {
                let syncs_log = |op: &DiskOp| matches!(op, DiskOp::Fsync(file) if file.dir == Dir::Log);
                let is_syncing = cx.world.nodes[cx.n].lanes[0].ops.iter().any(|(_, op)| syncs_log(op));
                cx.rulebook.require(Rule::ShutdownComplete, self.shutdown.is_some() && !is_syncing, || {
                    "the server exits".into()
                });
            }
            _ => {}
        }
    }

    fn event(&mut self, event: &Event, cx: &mut Context<'_, '_>) {
        let (now, cfg) = (cx.input.now, cx.peer.config());
        match *event {
            // A server with `--join` votes only once it has a configuration.
            Event::Recovered { .. } if cx.peer.join_status().is_some_and(|join| join.voters.is_empty()) => {}
            Event::Recovered { .. } | Event::Join(JoinEvent::Founded(_) | JoinEvent::Adopted(_))
                if cfg.ensemble.is_some() =>
            {
                self.looking_since = None;
                self.next_election.get_or_insert(Bounds { min: now, max: now });
            }
            Event::ElectionStarted { .. } => self.election_started(cx),
            Event::Elected { leader, .. } => {
                let has_stopped = self.shutdown.is_some_and(|shutdown| shutdown.has_left_role);
                cx.rulebook
                    .require(Rule::RoleAllowed, !has_stopped, || format!("the server accepts {leader} as leader"));
                if let Some(next) = self.awaited_leader.take() {
                    cx.rulebook.require(Rule::Transferee, leader == next, || {
                        format!("the server accepts {leader} as leader instead of {next}")
                    });
                }
                self.tenure = Some(Tenure { leader, since: now, is_new: true, ..Tenure::default() });
                self.looking_since = None;
            }
            Event::UpToDate { .. } | Event::Established { .. } => {
                self.tenure.iter_mut().for_each(|tenure| tenure.is_synced = true);
                (self.failed_syncs.min, self.standoffs.min, self.is_in_conflict) = (0, 0, false);
            }
            Event::Conflict { learner, .. } if learner == cfg.sid => {
                self.is_in_conflict = true;
                let delay = |earlier: Millis| (2 * cfg.timing.tick_ms) << earlier.min(CONFLICT_DOUBLINGS);
                let Bounds { min, max } = self.standoffs;
                self.tenure.iter_mut().for_each(|tenure| tenure.delay = Bounds { min: delay(min), max: delay(max) });
                self.standoffs = Bounds { min: min + 1, max: max + 1 };
            }
            Event::DigestMismatch { .. } => (self.has_differed, self.transferee) = (true, None),
            // A learner that closes its connection to the leader ignores the packets that follow.
            Event::LinkClosed { link, remote: None, .. } if !link.is_accepted() => self.transferee = None,
            Event::RoleChanged { role, .. } => {
                self.has_changed = true;
                self.next_election.take_if(|_| role == Role::Recovering && cx.peer.join_status().is_some());
                if role == Role::ReadOnly {
                    let looked = self.looking_since.take().map(|since| now - since);
                    let is_due = looked.is_none_or(|looked| looked >= read_only_delay(cx));
                    cx.rulebook.require(
                        Rule::ReadOnly,
                        is_due && cfg.features.read_only_mode && !self.is_in_conflict,
                        || format!("the server enters read-only mode after {} ms", looked.unwrap_or_default()),
                    );
                }
            }
            _ => {}
        }
    }

    fn election_started(&mut self, cx: &mut Context<'_, '_>) {
        self.end_tenure(cx);
        let (now, cfg) = (cx.input.now, cx.peer.config());
        if let Some(Bounds { min, .. }) = self.next_election.take() {
            cx.rulebook.require(Rule::ElectionDelay, now >= min, || {
                format!("the server starts an election {} ms early", min - now)
            });
        }
        self.looking_since = Some(now);
        // A transferee that cannot trust its own history holds an election.
        let may_lead = |next: &Sid| *next != cfg.sid && cfg.ensemble.as_ref().is_some_and(|own| own.is_voter(*next));
        self.awaited_leader = self.transferee.take().filter(may_lead);
    }

    /// Predicts the delay between the role that has just ended and the next election.
    fn end_tenure(&mut self, cx: &mut Context<'_, '_>) {
        let Some(tenure) = self.tenure.take() else { return };
        let open = std::mem::take(&mut self.links).len();
        cx.rulebook.require(Rule::RoleEnd, open == 0, || format!("the server leaves {open} quorum connections open"));
        let cfg = cx.peer.config();
        let (Bounds { mut min, mut max }, tick_ms) = (tenure.delay, cfg.timing.tick_ms);
        if tenure.leader == cfg.sid {
            // A leader that has rejected a voter abstains, which lengthens the delay after a conflict.
            self.standoffs.max += Millis::from(!tenure.is_synced);
            let may_be_silent = tenure.is_synced && cx.input.now - tenure.since >= tick_ms * cfg.timing.sync_limit;
            max = if may_be_silent { (2 * cfg.timing.min_notification_ms).min(tick_ms / 2) } else { 0 };
        } else if !tenure.has_dialed {
            // The server does not know the leader's address yet.
            (min, max) = (tick_ms, tick_ms);
        } else {
            let may_have_failed = !tenure.is_synced || self.has_differed;
            self.failed_syncs.min += Millis::from(!tenure.has_uptodate);
            self.failed_syncs.max += Millis::from(may_have_failed);
            let backoff = |failed: Millis| tick_ms * (failed - PROMPT_RETRIES).clamp(0, BACKOFF_STEPS) / BACKOFF_STEPS;
            let may_observe = cfg.features.reconfig || !cfg.ensemble.as_ref().is_some_and(|own| own.is_voter(cfg.sid));
            min = min.max(backoff(self.failed_syncs.min));
            max = max.max(backoff(self.failed_syncs.max));
            // An unconfirmed conflict ends a sync too, and is retried after half a tick.
            max = max.max(if may_have_failed { tick_ms / 2 } else { 0 });
            max = max.max(if may_observe { cfg.timing.observer_delay_ms } else { 0 });
        }
        if self.transferee.is_some() {
            (min, max) = (0, 0);
        }
        self.next_election = Some(Bounds { min: cx.input.now + min, max: cx.input.now + max });
    }

    pub(super) fn end_input(&mut self, cx: &mut Context<'_, '_>) {
        let (role, now) = (cx.peer.role(), cx.input.now);
        if !matches!(role, Role::Leading | Role::Following | Role::Observing) {
            self.end_tenure(cx);
        } else if cx.peer.serving() {
            (self.failed_syncs, self.standoffs) = Default::default();
        }
        if let Some(next) = self.awaited_leader.take().or(self.transferee.filter(|_| self.tenure.is_some())) {
            cx.rulebook.require(Rule::Transferee, false, || format!("the server does not join the transferee {next}"));
        }
        if let Some(tenure) = self.tenure.as_mut().filter(|tenure| tenure.is_new) {
            tenure.is_new = false;
            check_source(tenure.leader, self.failed_syncs, cx);
        }
        if let Some(shutdown) = &mut self.shutdown
            && cx.input.runs_timers
            && (shutdown.drain_until <= now || cx.peer.front().connection_count() == 0)
        {
            shutdown.is_drained = true;
            shutdown.has_left_role = matches!(role, Role::Looking | Role::Recovering);
            let may_wait = cx.peer.is_transferring_leadership() && !shutdown.is_forced;
            cx.rulebook.require(Rule::ShutdownGoesOn, shutdown.has_left_role || may_wait, || {
                format!("the server is still in the role {}", role.name())
            });
        }
        if cx.input.is_tick
            && cx.peer.config().features.read_only_mode
            && self.shutdown.is_none()
            && !cx.peer.front().is_holding()
            && self.looking_since.take_if(|since| now - *since >= read_only_delay(cx)).is_some()
        {
            let history = cx.peer.history_status();
            let is_joining = cx.world.spec.joins() && history.health == Health::Empty;
            let is_in_doubt = !cx.peer.conflicts(cx.clock()).is_empty()
                || history.awaits.is_some()
                || is_joining
                || history.is_in_doubt
                || history.health == Health::Damaged;
            cx.rulebook.require(Rule::ReadOnly, is_in_doubt, || "the server does not enter read-only mode".into());
        }
    }

    pub(super) fn end_turn(&mut self, cx: &mut Context<'_, '_>) {
        let role = cx.peer.role();
        if std::mem::take(&mut self.has_changed) && role != Role::Following {
            let listens = cx.world.nodes[cx.n].listens(Port::Quorum);
            cx.rulebook.require(Rule::QuorumPort, listens == (role == Role::Leading), || {
                format!(
                    "the server's quorum port is {} in the role {}",
                    if listens { "open" } else { "closed" },
                    role.name()
                )
            });
        }
        if role != Role::Looking {
            return;
        }
        if self.shutdown.is_some_and(|shutdown| shutdown.has_left_role) {
            let is_idle = is_disk_idle(cx);
            cx.rulebook.require(Rule::ShutdownGoesOn, !is_idle, || "the server does not exit".into());
        } else if let Some(Bounds { max, .. }) = self.next_election.filter(|_| self.shutdown.is_none())
            && is_disk_idle(cx)
        {
            let (now, next) = (cx.input.now, cx.peer.next_deadline().unwrap_or(Millis::MAX));
            let is_prompt = next <= max && (now < max || !cx.input.runs_timers);
            cx.rulebook.require(Rule::ElectionPrompt, is_prompt, || {
                format!("at {now} ms by its clock, the server has a timer for {next}, and must vote by {max}")
            });
        }
    }
}

fn read_only_delay(cx: &Context<'_, '_>) -> Millis {
    cx.tick_ms().max(MIN_READ_ONLY_DELAY_MS)
}

/// Checks which server a new learner syncs from.
fn check_source(leader: Sid, failed_syncs: Bounds, cx: &mut Context<'_, '_>) {
    let cfg = cx.peer.config();
    let Some((source, own)) = cx.peer.view(cx.clock()).master.zip(cfg.ensemble.as_ref()) else { return };
    let followers = own.voters().filter(|member| member.sid != leader).count() as Millis;
    let has_masters = cx.peer.role() == Role::Observing && cfg.observer_port.is_some();
    let is_allowed = |failed: Millis| {
        let tries_master = has_masters && failed % (followers + 1) < followers;
        if tries_master { source != leader && own.is_voter(source) } else { source == leader }
    };
    cx.rulebook.require(Rule::SyncSource, (failed_syncs.min..=failed_syncs.max).any(is_allowed), || {
        format!("the server syncs from {source} under leader {leader}, after {} failed syncs", failed_syncs.min)
    });
}
