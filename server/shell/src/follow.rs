//! The shell command `watch`, which prints one line for every change in a subtree until Ctrl-C.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::{Client, EventType, KeeperState, WatchedEvent, WatcherType};
use quorate_support::logging::print_error;
use quorate_support::output::print_bytes;
use quorate_support::text::name;
use quorate_support::text::{self, Value};
use quorate_support::time_text::now_ms;
use serde::Serialize;
use signal_hook::consts::SIGINT;
use signal_hook::flag;

use crate::Shell;
use crate::words::ParsedArgs;

/// How often the event loop checks for Ctrl-C.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The Ctrl-C handler. While the flag is true, Ctrl-C exits the process. A command clears the flag to catch the next
/// Ctrl-C, which sets it again.
pub(super) struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    pub(super) fn new() -> io::Result<Self> {
        let exits = Arc::new(AtomicBool::new(true));
        flag::register_conditional_shutdown(SIGINT, 130, Arc::clone(&exits))?;
        flag::register(SIGINT, Arc::clone(&exits))?;
        Ok(Self(exits))
    }
}

pub(super) fn watch(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let path = &words.args[0];
    let json = shell.is_json(words);
    let interrupt = match &shell.interrupt {
        Some(interrupt) => Arc::clone(&interrupt.0),
        None => {
            let new = Interrupt::new().map_err(|e| format!("cannot install a Ctrl-C handler: {e}"))?;
            Arc::clone(&shell.interrupt.insert(new).0)
        }
    };
    let (subscriber, events) = mpsc::channel();
    // Subscribe before setting the watch, because the first event may arrive together with the response.
    shell.screen.set_subscriber(Some(subscriber));
    if let Err(e) = shell.client.add_watch(path, true) {
        shell.screen.set_subscriber(None);
        return Err(e).at(path);
    }
    interrupt.store(false, Ordering::Relaxed);
    if !json {
        print_error(&format!("watching {} and its descendants; press Ctrl-C to stop", name(path)));
    }
    let outcome = follow(&shell.client, &events, &interrupt, json);
    interrupt.store(true, Ordering::Relaxed);
    // This fails if the session has ended, but then the watch is gone anyway.
    let _ = shell.client.remove_watches(path, WatcherType::Recursive, true);
    shell.screen.set_subscriber(None);
    outcome
}

fn follow(client: &Client, events: &Receiver<WatchedEvent>, interrupt: &AtomicBool, json: bool) -> Outcome {
    // The session's first connection may be reported after the watch has subscribed.
    let mut was_disconnected = false;
    while !interrupt.load(Ordering::Relaxed) {
        let event = match events.recv_timeout(POLL_INTERVAL) {
            Ok(event) => event,
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => break,
        };
        match (event.kind, event.state) {
            (EventType::None, KeeperState::Disconnected) => {
                was_disconnected = true;
                print_error(&"connection lost; changes made before it is restored will not be shown");
            }
            (EventType::None, KeeperState::Expired | KeeperState::AuthFailed | KeeperState::Closed) => {
                return Err(Failure::new("Session expired").hint("use `connect` to open a new session"));
            }
            (EventType::None, _) => {
                if std::mem::take(&mut was_disconnected) {
                    print_error(&"reconnected");
                }
            }
            _ => {
                if !print_bytes(format_event(client, &event, json).as_bytes()) {
                    break;
                }
            }
        }
    }
    Ok(())
}

fn format_event(client: &Client, event: &WatchedEvent, json: bool) -> String {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        time: String,
        event: String,
        path: &'a str,
        zxid: i64,
        #[serde(flatten)]
        value: Option<Value<'a>>,
    }
    let path = event.path.as_deref().unwrap_or("/");
    let verb = match event.kind {
        EventType::NodeCreated => "created",
        EventType::NodeDeleted => "deleted",
        _ => "changed",
    };
    // If the znode is already deleted or its ACL denies the read, the event is printed without data.
    let data =
        if event.kind == EventType::NodeDeleted { None } else { client.get(path, false).ok().map(|(data, _)| data) };
    let time = text::time(now_ms());
    if json {
        let value = data.as_ref().map(|data| Value::new(data.as_deref()));
        text::json(&JsonOutput { time, event: format!("{:?}", event.kind), path, zxid: event.zxid, value }) + "\n"
    } else {
        let value = data.map(|data| format!("  {}", text::value(data.as_deref()))).unwrap_or_default();
        format!("{time}  {verb}  {}{value}\n", name(path))
    }
}
