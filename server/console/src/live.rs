//! Streams changes to the page as server-sent events: changed znodes below a path, and the cluster status.
//!
//! A session with a persistent recursive watch receives every change. The page gets at most ten batches per second. A
//! batch lists each znode once, and only if the ACLs let the caller see it. While no page is open, there is no session
//! and the other members are not polled.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate_client::paths;
use quorate_client::{Client, EventType, WatchedEvent, WatcherType};
use quorate_core::wire::records::perm;
use quorate_daemon::http::{Content, Response, Sink};
use serde_json::{Value, json};

use crate::Shared;
use crate::caller::Caller;
use crate::permit::Permit;
use crate::request::Request;
use crate::response::{ApiError, ApiResponse, ApiResult};
use crate::tree::{is_listed, summary};
use crate::write::open_as;

/// The interval between two batches of events.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of znodes in one batch. If more have changed, the page gets a `many` event instead.
const CHANGES_MAX: usize = 300;
/// The number of changes per second above which the watch is suspended. The page then polls for the znodes that it
/// shows.
const BUSY_CHANGES_PER_SECOND: usize = 2000;
const BUSY_PAUSE: Duration = Duration::from_secs(10);
/// The longest time without a write to the stream, so that each end notices when the other disconnects.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum number of pages that watch the tree at the same time.
const SUBSCRIBERS_MAX: usize = 24;

/// The watch events that were received since the last batch.
#[derive(Default)]
struct PendingChanges {
    paths: BTreeSet<String>,
    events: usize,
}

/// A session that watches all znodes below a path.
struct Subscription {
    client: Client,
    path: String,
    pending: Arc<Mutex<PendingChanges>>,
    /// The time until which the watch is suspended.
    suspended_until: Option<Instant>,
    rate_window: (Instant, usize),
    subscribers: Arc<AtomicUsize>,
}

impl Subscription {
    fn new(shared: &Shared, caller: &Caller, path: &str) -> ApiResult<Self> {
        let subscribers = Arc::clone(&shared.tree_subscribers);
        if subscribers.fetch_add(1, Ordering::SeqCst) >= SUBSCRIBERS_MAX {
            subscribers.fetch_sub(1, Ordering::SeqCst);
            return Err(ApiError::new(
                503,
                format!(
                    "{SUBSCRIBERS_MAX} console pages are already watching this server’s tree: close one, or use \
                     another server’s console"
                ),
            ));
        }
        let pending = Arc::new(Mutex::new(PendingChanges::default()));
        let listener_changes = Arc::clone(&pending);
        let listener = move |event: WatchedEvent| {
            let Some(path) = event.path.filter(|_| event.kind != EventType::None) else { return };
            let mut pending = lock(&listener_changes);
            pending.events += 1;
            if pending.paths.len() <= CHANGES_MAX {
                pending.paths.insert(path);
            }
        };
        let client = open_as(shared, caller, true, Box::new(listener)).inspect_err(|_| {
            subscribers.fetch_sub(1, Ordering::SeqCst);
        })?;
        let subscription = Self {
            client,
            path: path.to_owned(),
            pending,
            suspended_until: None,
            rate_window: (Instant::now(), 0),
            subscribers,
        };
        subscription.watch();
        Ok(subscription)
    }

    /// Sets the watch. If the client is disconnected, it sets the watch when it reconnects.
    fn watch(&self) {
        let _ = self.client.add_watch(&self.path, true);
    }

    /// Returns the paths that changed since the last call, or `None` if there are too many to list.
    fn take_changes(&mut self) -> Option<BTreeSet<String>> {
        let PendingChanges { paths, events } = std::mem::take(&mut *lock(&self.pending));
        if self.rate_window.0.elapsed() > Duration::from_secs(1) {
            self.rate_window = (Instant::now(), 0);
            match self.suspended_until {
                Some(until) if until <= Instant::now() => {
                    self.suspended_until = None;
                    self.watch();
                }
                Some(_) => return None,
                None => {}
            }
        }
        self.rate_window.1 += events;
        if self.rate_window.1 > BUSY_CHANGES_PER_SECOND && self.suspended_until.is_none() {
            let _ = self.client.remove_watches(&self.path, WatcherType::Recursive, true);
            self.suspended_until = Some(Instant::now() + BUSY_PAUSE);
        }
        (paths.len() <= CHANGES_MAX).then_some(paths)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.client.close();
        self.subscribers.fetch_sub(1, Ordering::SeqCst);
    }
}

fn lock(pending: &Mutex<PendingChanges>) -> MutexGuard<'_, PendingChanges> {
    pending.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Describes the changed znodes, so that the page can update its rows.
fn describe(shared: &Shared, caller: &Caller, watched: &str, changed: BTreeSet<String>) -> ApiResult<Value> {
    let watched = watched.to_owned();
    shared.view(caller, move |view| {
        let one = |path: &String| {
            if !is_listed(view, &watched, path) {
                return None;
            }
            let parent = paths::parent(path).and_then(|parent| view.tree.node(parent));
            let siblings = parent.filter(|parent| view.permits(parent, perm::READ)).map(|parent| parent.num_children());
            let Some(node) = view.tree.node(path) else {
                return Some(json!({ "path": path, "gone": true, "siblings": siblings }));
            };
            let mut row = summary(view, &node);
            row["path"] = path.as_str().into();
            row["siblings"] = siblings.into();
            Some(row)
        };
        Ok(json!({ "zxid": view.zxid().0, "znodes": changed.iter().filter_map(one).collect::<Vec<_>>() }))
    })
}

/// Counts an open event stream in the number of viewers until it is dropped.
struct ViewerGuard<'a>(&'a Shared);

impl<'a> ViewerGuard<'a> {
    fn new(shared: &'a Shared) -> Self {
        shared.viewers.fetch_add(1, Ordering::SeqCst);
        shared.wake();
        Self(shared)
    }
}

impl Drop for ViewerGuard<'_> {
    fn drop(&mut self) {
        self.0.viewers.fetch_sub(1, Ordering::SeqCst);
    }
}

fn send(stream: &Sink, event: &str, data: &Value) -> io::Result<()> {
    // Compact JSON contains no line breaks, so it fits on one `data` line.
    stream.send(format!("event: {event}\ndata: {data}\n\n"))
}

/// Handles `GET live`: sends events until the client disconnects or the server stops.
pub(super) fn follow(permit: Permit, caller: Caller, request: &Request) -> ApiResult<Response> {
    let mut subscription = match request.parameter("path") {
        Some(path) => {
            paths::check(path).map_err(|why| ApiError::new(400, why))?;
            caller.check_as_client(&permit.0.config)?;
            Some(Subscription::new(&permit.0, &caller, path)?)
        }
        None => None,
    };
    let produce = Box::new(move |stream: &Sink| {
        let _viewer = ViewerGuard::new(&permit.0);
        // An error means that the client has disconnected.
        let _ = stream_events(&permit.0, &caller, &mut subscription, stream);
    });
    // nginx would otherwise hold the events back.
    let headers = "X-Accel-Buffering: no\r\n".to_owned();
    let head = ApiResponse { headers, ..ApiResponse::new("text/event-stream", Vec::new()) };
    Ok(Response { content: Content::Stream { length: None, produce }, ..head.into() })
}

fn stream_events(
    shared: &Shared,
    caller: &Caller,
    subscription: &mut Option<Subscription>,
    stream: &Sink,
) -> io::Result<()> {
    let (mut fingerprint, mut last_sent) = (String::new(), Instant::now());
    loop {
        thread::sleep(BATCH_INTERVAL);
        if stream.is_closed() || shared.is_stopping() {
            return Ok(());
        }
        if let Some(subscription) = subscription {
            match subscription.take_changes() {
                None => send(stream, "many", &json!({}))?,
                Some(changed) if changed.is_empty() => {}
                Some(changed) => {
                    if let Ok(data) = describe(shared, caller, &subscription.path, changed) {
                        send(stream, "tree", &data)?;
                        last_sent = Instant::now();
                    }
                }
            }
        }
        let status = shared.cached_status();
        if let Some(status) = status.filter(|status| status.fingerprint() != fingerprint) {
            fingerprint = status.fingerprint();
            send(stream, "ensemble", &status.json(shared.config.peer.sid))?;
            last_sent = Instant::now();
        }
        if last_sent.elapsed() > KEEPALIVE_INTERVAL {
            stream.send(": still here\n\n")?;
            last_sent = Instant::now();
        }
    }
}
