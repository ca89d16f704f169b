//! Keeps long listings, such as that of all watches, from delaying health checks and other servers.

use std::cell::LazyCell;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_config::ListenAddress;
use quorate_core::event::Role;
use quorate_core::join::JoinStatus;
use quorate_core::peer::Peer;

use quorate_core::front::identity::meets_enforced;

use crate::advice::with_file_name;
use crate::memory::Account;
use crate::status::open_listings::{Key, ListingReader, OpenListings};
use crate::status::peer::PeerStatusProvider;
use crate::status::rows::{Listing, Rows, Subject};
use crate::status::{StatusProvider as _, four_letter, keeper_words};
use crate::visibility::Viewer;

/// A query that runs for longer than this counts as a hung thread.
const BUSY_MAX: Duration = Duration::from_secs(30);
/// The pause after a listing is this many times its duration, which leaves 90% of the server thread's time to clients.
pub(crate) const PAUSE_FACTOR: u32 = 9;

/// Everything that the health probes report.
#[derive(Clone, Debug)]
pub(crate) struct Vitals {
    pub(crate) role: Role,
    pub(crate) serving: bool,
    /// The reason why clients cannot write through this server, if there is one.
    pub(crate) not_ready: Option<String>,
    /// The state of the membership, if the server manages it.
    pub(crate) join: Option<JoinStatus>,
    /// The plain and the secure client port of the active configuration.
    pub(crate) client_ports: Vec<ListenAddress>,
}

impl PeerStatusProvider<'_> {
    /// Says what the server waits for, with a command that can be pasted.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        self.peer.obstacle(self.now).map(|text| with_file_name(&text, self.config))
    }
}

impl Vitals {
    pub(crate) fn of(source: &PeerStatusProvider<'_>) -> Self {
        let peer = source.peer;
        let join = peer.join_status();
        let not_ready = source.obstacle().or_else(|| not_ready_reason(peer).map(str::to_owned));
        let not_ready = not_ready.or_else(|| join.as_ref().and_then(not_voting_reason));
        let place = source.config.place(source.ensemble_text().as_deref());
        let client_ports = place.client.into_iter().chain(place.secure_client).collect();
        Self { role: peer.role(), serving: peer.serving(), not_ready, join, client_ports }
    }
}

/// A server with `--join` is ready only as a voter, so that a rollout ends only when the ensemble has its size.
fn not_voting_reason(join: &JoinStatus) -> Option<String> {
    let reason = if join.leaving { "the server is shutting down" } else { "the server is not a voter" };
    let is_ready = join.voters.contains(&join.server) && !join.leaving;
    (!is_ready).then(|| join.waiting_for.as_deref().unwrap_or(reason).to_owned())
}

fn not_ready_reason(peer: &Peer) -> Option<&'static str> {
    match (peer.role(), peer.serving()) {
        _ if peer.front().is_draining() => Some("the server is shutting down"),
        (Role::Recovering, _) => Some("the server is loading its data or shutting down"),
        (Role::Looking, _) => Some("no quorum: an election is in progress, or too few servers are reachable"),
        (Role::ReadOnly, _) => Some("no quorum: the server is in read-only mode"),
        (Role::Leading | Role::Following | Role::Observing | Role::Standalone, false) => {
            Some("the server is still syncing with the ensemble")
        }
        (Role::Leading, true) if !peer.config().features.leader_serves => {
            Some("the server is the leader, and leaderServes=no stops the leader from serving clients")
        }
        _ => None,
    }
}

/// Tells other threads that the server's thread is running a query. The server's state cannot change meanwhile, so the
/// probes are answered from the state at the query's start. It also carries the account for the memory of all answers.
#[derive(Clone, Debug, Default)]
pub struct RunningQuery {
    running: Arc<Mutex<Option<(Instant, Vitals)>>>,
    pub(crate) memory: Arc<Account>,
}

impl RunningQuery {
    pub(crate) fn during<T>(&self, source: &PeerStatusProvider<'_>, query: impl FnOnce() -> T) -> T {
        let set = |value| *self.running.lock().unwrap_or_else(PoisonError::into_inner) = value;
        set(Some((Instant::now(), Vitals::of(source))));
        let result = query();
        set(None);
        result
    }

    /// Returns the server's state if a query is running.
    pub(crate) fn vitals(&self) -> Option<Vitals> {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.as_ref().filter(|(began, _)| began.elapsed() < BUSY_MAX).map(|(_, vitals)| vitals.clone())
    }
}

/// Answers four-letter words.
#[derive(Debug, Default)]
pub struct WordResponder {
    /// Is set while a listing is built.
    pub running: RunningQuery,
    pub(crate) listings: OpenListings,
}

impl WordResponder {
    /// Returns the whole response to a word.
    pub fn response(&self, word: [u8; 4], source: &PeerStatusProvider<'_>) -> String {
        let listed = self.listing(word, source).and_then(|reader| io::read_to_string(reader).ok());
        let text = listed.or_else(|| keeper_words::response(word, source));
        text.unwrap_or_else(|| four_letter::response(word, source.config, source))
    }

    /// Returns the response to a word whose cost depends on the number of clients, watches or znodes.
    pub(crate) fn listing(&self, word: [u8; 4], source: &PeerStatusProvider<'_>) -> Option<ListingReader> {
        let is_listing = matches!(&word, b"cons" | b"dump" | b"mntr" | b"stat" | b"wchc" | b"wchp" | b"wchs");
        let build = || {
            // Words carry no credentials, so they show what a client without any could list.
            let is_admitted = meets_enforced(&[], &source.peer.config().features.auth);
            let viewer = LazyCell::new(|| Some(Viewer::new(source.peer, &[])).filter(|it| !it.sees_everything()));
            let visible = |path: &str| is_admitted && viewer.is_none_or(|it| it.closed_ancestor(path).is_none());
            let listing = four_letter::listing(word, source, |subject| Rows::of(subject, source.peer, visible));
            listing.unwrap_or_else(|| Listing::text(four_letter::response(word, source.config, source)))
        };
        let subject = match &word {
            b"dump" => Some(Subject::Ephemerals),
            b"wchc" | b"wchp" => Some(Subject::WatchesByPath),
            _ => None,
        };
        let open = || {
            let opened = source.open_listing(Key::Word(word), subject, || self.running.during(source, build));
            opened.unwrap_or_else(|why| ListingReader::of_text(format!("{why}\n")))
        };
        (is_listing && source.peer.serving()).then(open)
    }

    /// Frees the listings that have been sent and are too old to be reused.
    pub fn expire(&self) {
        self.listings.expire();
    }
}
