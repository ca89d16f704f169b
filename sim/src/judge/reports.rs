//! Compares what a server reports to an operator with the run, and its reports with each other (L13). It also
//! checks that a server resets its statistics when it is told to (L12).

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::disk::inspect::{LogCheck, Verdict, log_zxid, snapshot_zxid};
use quorate_core::disk::{Mark, StateRecord};
use quorate_core::event::{AdminCommand, Dir, Event, FileName, Health, Input, Port, Role};
use quorate_core::front::FrontStats;
use quorate_core::histogram::Histogram;
use quorate_core::ids::{Millis, Now, SessionId, Zxid};
use quorate_core::peer::{Peer, View};
use quorate_core::tree::{DataTree, node_digest};

use super::{Findings, Judge};
use crate::disk::SimDisk;
use crate::spec::RunSpec;
use crate::world::World;
use crate::world::hook::Moment;

/// The most requests that a server may count in the turn in which it resets its statistics.
const REQUESTS_PER_TURN: u64 = 256;

#[derive(Debug)]
pub(super) struct Reports {
    /// For each server, the proposals that it has made since it started or reset its statistics.
    proposals: Vec<u64>,
    /// What the latest command should reset.
    count_before: u64,
}

impl Judge for Reports {
    #[inline(always)]
    fn observe(&mut self, world: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        match *moment {
            Moment::Started(n) => self.proposals[n] = 0,
            Moment::Event(n, Event::Proposed { .. }) => self.proposals[n] += 1,
            Moment::Polled(n) => self.check_reports(world, n, findings),
            Moment::Input(n, Input::Admin(command)) => self.note_command(world, n, command),
            Moment::Commanded(n, command) => self.check_reset(world, n, command, findings),
            Moment::Settled => check_healed_data(world, findings),
            _ => {}
        }
    }
}

impl Reports {
    pub(super) fn new(spec: &RunSpec) -> Option<Self> {
        spec.checks.monitoring.then(|| Self { proposals: vec![0; spec.servers()], count_before: 0 })
    }

    /// Checks what server `n` reports when it is polled.
    fn check_reports(&self, world: &World<'_>, n: usize, findings: &mut Findings) {
        let mut statements = statements(world, n);
        let counted = world.nodes[n].server().map(|peer| peer.broadcast().proposals);
        statements.push(("it counts every proposal", counted.is_none_or(|count| count >= self.proposals[n])));
        require(n, statements, findings);
    }

    fn note_command(&mut self, world: &World<'_>, n: usize, command: &AdminCommand) {
        self.count_before = count_to_reset(world, n, command);
        if *command == AdminCommand::ResetStats {
            self.proposals[n] = 0;
        }
    }

    fn check_reset(&self, world: &World<'_>, n: usize, command: &AdminCommand, findings: &mut Findings) {
        if self.count_before > REQUESTS_PER_TURN && count_to_reset(world, n, command) >= self.count_before {
            findings.unjustified(n, "L12", "the server still has its statistics", "it was told to reset them");
        }
    }
}

/// Returns the count of received packets that `command` resets on server `n`, or 0 if there is none.
fn count_to_reset(world: &World<'_>, n: usize, command: &AdminCommand) -> u64 {
    world.nodes[n].server().map_or(0, |peer| match command {
        AdminCommand::ResetStats => peer.front().stats().received,
        AdminCommand::ResetConnectionStats => peer.front().connections().map(|conn| conn.stats.received).sum(),
        _ => 0,
    })
}

/// A statement about a server's reports, and whether it holds.
type Statement = (&'static str, bool);

/// Returns the statements that compare a server's reports about its clients with each other.
fn about_clients(peer: &Peer, now: Now) -> [Statement; 8] {
    let (front, watches, uptime) = (peer.front(), peer.watches(), peer.view(now).uptime_ms);
    let (by_link, by_path, totals) = (watches.by_link(), watches.by_path(), watches.totals());
    let (activity, possible) = (front.activity(now.mono_ms), 0..=uptime);
    let unsent: usize = front.connections().map(|conn| conn.undrained).sum();
    let latencies = front.connections().map(|conn| conn.stats.latency).chain([front.stats().latency]);
    let is_possible = |ms: Millis| possible.contains(&ms);
    let local_sessions: usize = front.local_sessions().iter().map(|(_, sessions)| sessions.len()).sum();
    [
        ("every latency is within the uptime", latencies.flat_map(|l| [l.min, l.max]).all(is_possible)),
        ("the buffered output includes that of each connection", unsent <= front.buffered_output()),
        (
            "nothing is buffered without a connection",
            front.connection_count() > 0 || front.buffered_output() + front.buffered_input() == 0,
        ),
        (
            "the lists of watches have the sizes that the totals give",
            (by_link.len(), by_path.len()) == (totals.connections, totals.paths)
                && by_link.values().map(Vec::len).sum::<usize>() == totals.watches,
        ),
        ("a watched path has watchers", by_path.keys().all(|path| watches.watchers_of(path) > 0)),
        (
            "no client has more recent requests than requests",
            activity.clients.iter().all(|client| client.recent.requests <= client.total.requests),
        ),
        ("every local session has a time of expiry", local_sessions == front.local_session_count()),
        (
            "a connection has been sent a packet for each answered request",
            front.connections().all(|conn| conn.stats.sent >= conn.stats.latency.count),
        ),
    ]
}

fn is_consistent(histogram: &Histogram) -> bool {
    let Histogram { count, sum, min, max, .. } = *histogram;
    let mut filled = histogram.buckets().filter(|(_, count)| *count > 0);
    (min * count as i64..=max * count as i64).contains(&sum)
        && histogram.buckets().map(|(_, count)| count).sum::<u64>() == count
        && filled.next().is_none_or(|(bound, _)| min <= bound)
}

/// Returns the statements that compare a server's traffic counters with each other.
fn about_traffic(stats: &FrontStats) -> [Statement; 6] {
    let FrontStats { latency, reads, updates, response_min, response_max, .. } = stats;
    let replies = stats.bytes_sent.saturating_sub(stats.event_bytes) as i64;
    [
        ("every histogram adds up", stats.fired.iter().chain([reads, updates]).all(is_consistent)),
        (
            "the latency is that of the reads and the updates",
            (latency.count, latency.total, latency.max)
                == (reads.count + updates.count, reads.sum + updates.sum, reads.max.max(updates.max)),
        ),
        ("a packet was sent for each answered request", stats.sent >= latency.count),
        ("no more operations are counted than packets", stats.operations.total() <= stats.received + stats.handshakes),
        ("the last reply's size is within the range", (*response_min..=*response_max).contains(&stats.response_last)),
        (
            "the bytes sent include the events and the replies",
            stats.bytes_sent >= stats.event_bytes && replies >= response_min * latency.count as i64,
        ),
    ]
}

/// Returns whether a leader with nothing in flight will expire exactly the sessions in its tree.
fn tracks_sessions(peer: &Peer, view: &View) -> bool {
    let is_idle = view.serving && view.outstanding_proposals == 0 && view.applied == view.logged;
    let tracked: BTreeSet<SessionId> = view.expiry.iter().flat_map(|(_, sessions)| sessions).copied().collect();
    // A leader that is transferring its leadership leaves an expired session to its successor.
    let is_leaving = peer.is_transferring_leadership();
    !is_idle || is_leaving || view.role != Role::Leading || tracked.iter().eq(peer.tree().sessions().keys())
}

/// Returns the statements that compare a tree's totals with its znodes. This takes O(znodes).
fn about_tree(tree: &DataTree) -> [Statement; 4] {
    let (mut unvisited, mut znodes) = (vec!["/".to_owned()], Vec::new());
    while let Some(path) = unvisited.pop() {
        let Some(znode) = tree.node(&path) else { continue };
        unvisited.extend(znode.children().map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
        znodes.push((path, znode));
    }
    let digests = znodes.iter().map(|(path, znode)| node_digest(path, znode.data(), &znode.persisted()));
    let ephemerals = znodes.iter().filter(|(_, znode)| tree.is_ephemeral(znode)).count();
    [
        ("every znode knows its path", znodes.iter().all(|(path, znode)| znode.path() == *path)),
        ("the digest is the sum of the znodes' digests", digests.fold(0, u64::wrapping_add) == tree.digest()),
        ("it counts its ephemeral znodes", ephemerals == tree.ephemeral_count()),
        (
            "it lists the ACL of every znode as in use",
            znodes.iter().all(|(_, znode)| tree.acls_in_use().any(|acl| acl == znode.acl())),
        ),
    ]
}

/// Returns the last zxid that the offline tools find in the files, unless they find a problem.
fn inspect(disk: &SimDisk) -> Option<Zxid> {
    let base = disk.names(Dir::Data).filter_map(snapshot_zxid).max().unwrap_or(Zxid::ZERO);
    let mut logs: Vec<(Zxid, &str)> = disk.names(Dir::Log).filter_map(|name| Some((log_zxid(name)?, name))).collect();
    logs.sort_unstable();
    let needed = &logs[logs.iter().rposition(|(first, _)| *first <= base).unwrap_or(0)..];
    let mark = disk.bytes(&FileName::new(Dir::Side, "watermark")).and_then(Mark::decode);
    let mut check = LogCheck::new(base, &[], mark, StateRecord::default());
    for (i, (_, name)) in needed.iter().enumerate() {
        let bytes = disk.bytes(&FileName::new(Dir::Log, name))?;
        check.begin_file(name, bytes.len() as u64, i + 1 == needed.len());
        check.feed(Bytes::copy_from_slice(bytes), true, &mut |_, _| {});
    }
    let last = check.last();
    (check.finish() == Verdict::Whole).then_some(last)
}

/// Checks the trees and the files of the healed servers at the end of a run.
fn check_healed_data(world: &World<'_>, findings: &mut Findings) {
    for &n in &world.progress.healed {
        if !world.has_damaged_disk(n) {
            check_stored_data(world, n, findings);
        }
    }
}

/// Checks the tree and the files of server `n`, which takes much longer than a poll.
pub(super) fn check_stored_data(world: &World<'_>, n: usize, findings: &mut Findings) {
    let node = &world.nodes[n];
    let Some(peer) = node.server().filter(|_| world.serves(n)) else { return };
    let mut statements = Vec::from(about_tree(peer.tree()));
    let is_idle = node.lanes.iter().all(|lane| lane.ops.is_empty()) && !node.is_repairing();
    if is_idle && peer.backup_status(Now::default()).is_ok() && !world.relaxations.outside_fault_model {
        let is_whole = inspect(&node.disk) == Some(peer.logged_zxid());
        statements.push(("an inspection of its files finds its whole log", is_whole));
    }
    require(n, statements, findings);
}

fn require(n: usize, statements: Vec<Statement>, findings: &mut Findings) {
    if let Some((statement, _)) = statements.into_iter().find(|(_, holds)| !holds) {
        findings.unjustified(n, "L13", "the server's reports are wrong", statement);
    }
}

fn statements(world: &World<'_>, n: usize) -> Vec<Statement> {
    let node = &world.nodes[n];
    let Some(peer) = node.server() else { return Vec::new() };
    let clients = peer.front().connections().map(|conn| (conn.link, Port::Client));
    let mut links = peer.open_links().into_iter().map(|(link, port, _)| (link, port)).chain(clients);
    let are_own = links.all(|(link, port)| node.port_of(link) == Some(port));
    let (now, log, limits) = (node.clock.now(world.now), peer.log_status(), &world.spec.limits);
    let (view, has_obstacle) = (peer.view(now), peer.obstacle(now).is_some());
    let is_in_model = !world.relaxations.outside_fault_model && !world.spec.checks.beyond_fault_model;
    let is_stuck = view.role == Role::Looking && matches!(view.health, Health::Damaged | Health::Doubtful);
    let broadcast = peer.broadcast();
    let mut statements = vec![
        ("every connection that it lists is one of its own", are_own),
        ("its committed zxid is within its log", log.committed <= view.logged),
        ("its log window is within the limit", log.window_entries <= 1 || log.window_bytes <= limits.window_bytes),
        ("unapplied transactions have a size", (log.tail_entries == 0) == (log.tail_bytes == 0)),
        ("a server that serves reports no obstacle", !(world.serves(n) && has_obstacle)),
        ("a server that cannot trust its disk says why it has no leader", has_obstacle || !is_stuck),
        ("histories conflict only outside the fault model", peer.conflicts(now).is_empty() || !is_in_model),
        ("only a leader has proposal sizes", peer.proposal_sizes().is_some() == (view.role == Role::Leading)),
        ("each of its commits has a latency", broadcast.commits == broadcast.quorum_ack.count),
        ("an election takes no longer than the uptime", (0..=view.uptime_ms).contains(&view.last_election_ms)),
        (
            "an idle leader tracks the sessions in its tree",
            world.spec.topology.local_sessions || !is_in_model || tracks_sessions(peer, &view),
        ),
    ];
    statements.extend(about_clients(peer, now));
    statements.extend(about_traffic(peer.front().stats()));
    statements
}
