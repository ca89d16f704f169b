//! Plays the steps and operations of a scenario in real time, and checks its expectations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate_core::peer::Peer;
use quorate_proxy::Trigger;
use quorate_sim::scenario::{Answer, Call, Figures, Znode};
use serde::Serialize;

use super::action::{Action, Request};
use super::cluster::{ClusterControl, leader};
use super::operations::ScriptedClient;
use super::perform::{perform, resolve};
use super::script::{Moment, Playable, target};
use crate::args::Dev;

/// How long a step waits for a role that no server has. The simulator waits as long.
const ROLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a slow step may delay the next one.
const STEP_GRACE: Duration = Duration::from_secs(3);
/// How long operations may still take after the scenario has ended and all faults are healed.
const OPERATIONS_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How far a scenario has got.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Progress {
    pub(super) steps_played: usize,
    pub(super) steps_not_played: usize,
    /// The steps that could not be played at their time, each with the reason.
    pub(super) skipped_steps: Vec<String>,
    /// `None` if there are no expectations.
    pub(super) expectations_checked: Option<bool>,
    pub(super) unmet_expectations: Vec<String>,
}

struct Shared {
    script: Playable,
    cluster: ClusterControl,
    waits_for_client: AtomicBool,
    is_cancelled: AtomicBool,
    is_over: AtomicBool,
    /// The number of clients that have sent all their operations.
    clients_done: AtomicU32,
    progress: Mutex<Progress>,
    /// The answers by the index of their operation.
    answers: Mutex<BTreeMap<usize, Answer>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) struct Player(Arc<Shared>);

impl Player {
    pub(super) fn start(script: Playable, cluster: &ClusterControl, options: &Dev) -> Self {
        cluster.proxy().clients().reserve_numbers(script.clients, options.command.is_empty());
        let expectations_checked = script.has_expectations.then_some(false);
        let progress = Progress { steps_not_played: script.steps.len(), expectations_checked, ..Progress::default() };
        let shared = Arc::new(Shared {
            script,
            cluster: cluster.clone(),
            waits_for_client: AtomicBool::new(options.wait_for_client),
            is_cancelled: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            clients_done: AtomicU32::new(0),
            progress: Mutex::new(progress),
            answers: Mutex::default(),
        });
        cluster.proxy().clients().set_triggers(shared.triggers());
        let player = Arc::clone(&shared);
        thread::spawn(move || {
            player.play();
            player.is_over.store(true, Ordering::SeqCst);
        });
        Self(shared)
    }

    pub(super) fn has_expectations(&self) -> bool {
        self.0.script.has_expectations
    }

    pub(super) fn is_over(&self) -> bool {
        self.0.is_over.load(Ordering::SeqCst)
    }

    pub(super) fn stop_waiting_for_client(&self) {
        self.0.waits_for_client.store(false, Ordering::SeqCst);
    }

    /// Compares the story, the leader's tree and the answers with what the file expects.
    pub(super) fn check_expectations(&self) {
        let Shared { script: Playable { source, has_expectations, .. }, cluster, .. } = &*self.0;
        if !has_expectations {
            return;
        }
        let story = cluster.journal().story();
        let figures = Figures {
            longest_outage_ms: story.longest_outage_ms,
            lost_writes: story.writes.lost,
            acknowledged_writes: story.writes.acknowledged,
            sessions_expired: story.expired_sessions.len() as u64,
            leader_changes: story.leaders.len().saturating_sub(1) as u64,
        };
        let expect = &source.scenario.expect;
        let paths: Vec<String> = expect.znodes.keys().cloned().collect();
        let read =
            move |peer: &Peer| paths.into_iter().filter_map(|path| Some((path.clone(), znode(peer, &path)?))).collect();
        let mut unmet = Vec::new();
        match leader(&cluster.servers()).and_then(|sid| cluster.inspect(sid, read)) {
            Some(znodes) => {
                unmet.extend(expect.unmet(&figures, &znodes).into_iter().map(|d| source.problem(&d.field, d.what)))
            }
            None => unmet.push(source.problem("expect", "cannot be checked: the ensemble has no leader at the end")),
        }
        let too_few = expect.min_faults.and_then(|min| too_few_faults(cluster, min));
        unmet.extend(too_few.map(|what| source.problem("expect.min_faults", what)));
        let answers = lock(&self.0.answers);
        for (index, operation) in source.operations.iter().enumerate() {
            let mismatch = operation.expect.as_ref().and_then(|expected| expected.mismatch(answers.get(&index)));
            unmet.extend(mismatch.map(|what| source.problem(&format!("{}.expect", operation.field), what)));
        }
        let mut progress = lock(&self.0.progress);
        progress.expectations_checked = Some(true);
        progress.unmet_expectations = unmet.iter().map(ToString::to_string).collect();
    }

    /// Plays no further step.
    pub(super) fn finish(self) -> Progress {
        self.0.is_cancelled.store(true, Ordering::SeqCst);
        self.0.cluster.proxy().clients().set_triggers(Vec::new());
        lock(&self.0.progress).clone()
    }
}

/// Returns a complaint if fewer than `min` faults have met the application.
pub(super) fn too_few_faults(cluster: &ClusterControl, min: u64) -> Option<String> {
    let met = cluster.journal().application().faults_met();
    (met < min).then(|| format!("expected at least {min} of the faults to meet the application, but {met} did"))
}

fn znode(peer: &Peer, path: &str) -> Option<Znode> {
    let node = peer.tree().node(path)?;
    let children = node.children().map(str::to_owned).collect();
    let (data, ephemeral) = (node.data().unwrap_or_default().to_vec(), peer.tree().is_ephemeral(&node));
    Some(Znode { data, version: node.persisted().version, children, ephemeral })
}

impl Shared {
    /// Returns `false` if the run ends before the condition holds.
    fn wait_until(&self, mut condition: impl FnMut() -> bool) -> bool {
        while !self.is_cancelled.load(Ordering::SeqCst) && !condition() {
            thread::sleep(POLL_INTERVAL);
        }
        !self.is_cancelled.load(Ordering::SeqCst)
    }

    fn sleep_until(&self, time: Instant) -> bool {
        let is_awake = self.wait_until(|| Instant::now() + POLL_INTERVAL >= time);
        if is_awake {
            thread::sleep(time.saturating_duration_since(Instant::now()));
        }
        is_awake
    }

    fn triggers(self: &Arc<Self>) -> Vec<Trigger> {
        let triggers = self.script.steps.iter().enumerate().filter_map(|(index, step)| {
            let Moment::Request(requests, n) = step.at else { return None };
            let (shared, request) = (Arc::clone(self), step.request.clone());
            let inject = Box::new(move |sender| shared.play_step(index, &request.sent_by(sender)));
            Some(Trigger { requests, n, inject })
        });
        triggers.collect()
    }

    fn play(self: &Arc<Self>) {
        let Playable { source, steps, clients, .. } = &self.script;
        let clients: Vec<_> = (1..=*clients).map(|number| ScriptedClient::new(&self.cluster, number, source)).collect();
        let has_client = || self.cluster.proxy().clients().sessions_seen() > self.script.clients;
        self.wait_until(|| !self.waits_for_client.load(Ordering::SeqCst) || has_client());
        let start = Instant::now();
        for client in clients {
            let shared = Arc::clone(self);
            thread::spawn(move || shared.operate(client, start));
        }

        let mut threads = Vec::new();
        let timed = steps.iter().enumerate().filter_map(|(index, step)| match step.at {
            Moment::Time(at) => Some((at, index)),
            Moment::Request(..) => None,
        });
        for (at, index) in timed.collect::<BTreeSet<_>>() {
            if !self.sleep_until(start + at) {
                return;
            }
            // A step that waits, for example for a quorum, must not hold back the step that would restore it.
            let (shared, (running, ended)) = (Arc::clone(self), channel::<()>());
            threads.push(thread::spawn(move || {
                shared.play_step(index, &shared.script.steps[index].request);
                drop(running);
            }));
            threads.retain(|thread| !thread.is_finished());
            let _ = ended.recv_timeout(STEP_GRACE);
        }
        if self.sleep_until(start + source.duration) {
            self.cluster.proxy().clients().set_triggers(Vec::new());
            let heal = Request { action: Action::Heal { starts_servers: true }, lasts: None };
            let steps_have_ended = || threads.iter().all(|thread| thread.is_finished());
            if !steps_have_ended() {
                // A step may be waiting for a quorum. Its fault then strikes later, and must be healed too.
                let _ = perform(&self.cluster, &heal, ROLE_TIMEOUT);
                self.wait_until(steps_have_ended);
            }
            let _ = perform(&self.cluster, &heal, ROLE_TIMEOUT);
            let deadline = Instant::now() + OPERATIONS_TIMEOUT;
            self.wait_until(|| {
                self.clients_done.load(Ordering::SeqCst) == self.script.clients || Instant::now() > deadline
            });
        }
    }

    fn play_step(&self, index: usize, request: &Request) {
        let step = &self.script.steps[index];
        let mut progress = lock(&self.progress);
        progress.steps_not_played -= 1;
        progress.steps_played += 1;
        drop(progress);
        if let Err(why) = perform(&self.cluster, request, ROLE_TIMEOUT) {
            let mut progress = lock(&self.progress);
            progress.steps_played -= 1;
            progress.skipped_steps.push(format!("{} ({}): {why}", step.field, step.name));
        }
    }

    /// Sends the operations of one client, one after the other. Its session outlives them, like its ephemeral znodes.
    fn operate(&self, mut client: ScriptedClient, start: Instant) {
        let operations = self.script.source.operations.iter().enumerate();
        let mut own: Vec<_> = operations.filter(|(_, operation)| operation.client == client.number).collect();
        own.sort_by_key(|(_, operation)| operation.at);
        let idle_until = |client: &mut ScriptedClient, time: Option<Instant>| {
            self.wait_until(|| {
                let _ = client.keep_open();
                time.is_some_and(|time| Instant::now() >= time)
            })
        };
        let mut is_closed = false;
        for (index, operation) in own {
            if is_closed || !idle_until(&mut client, Some(start + operation.at.unwrap_or_default())) {
                break;
            }
            if let Call::Connect { node } = &operation.call {
                let target = target("node", node).map_err(|(_, why)| why);
                let moved = target.and_then(|target| client.move_to(resolve(&self.cluster, target, ROLE_TIMEOUT)?));
                if let Err(why) = moved {
                    lock(&self.progress).skipped_steps.push(format!("{} (connect): {why}", operation.field));
                }
                continue;
            }
            let answer = client.call(&operation.call);
            lock(&self.answers).insert(index, answer);
            is_closed = operation.call == Call::Close;
        }
        self.clients_done.fetch_add(1, Ordering::SeqCst);
        if !is_closed {
            idle_until(&mut client, None);
        }
    }
}
