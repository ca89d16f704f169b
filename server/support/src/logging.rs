//! Logging, either in ZooKeeper's text layout or as one JSON object per line.

mod escape;
mod queue;

use std::cell::Cell;
use std::fmt;
use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{LazyLock, Mutex, Once, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use quorate_core::ids::Sid;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use self::escape::escaped_json;
pub use self::escape::{escaped, escaped_except};
use self::queue::Queue;
use crate::time_text::{Utc, now_ms};

/// The log target of audit entries. Repeated audit lines are never merged.
pub const TARGET: &str = "audit";

/// The format of log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum LogFormat {
    /// Text in ZooKeeper's layout, with UTC times: `2026-01-01 12:00:00,000 [myid:1] - INFO  [main:server] - message`.
    #[default]
    Human,
    /// One JSON object per line, with timestamp, level, myid, thread, target, message and any additional fields.
    Json,
}

/// The stream that the log is written to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogTarget {
    /// Standard output, which servers log to.
    Stdout,
    /// Standard error, for commands that print their results to standard output.
    Stderr,
}

/// The placeholder for the server id until the configuration has been read.
const NO_ID: i64 = i64::MIN;
static PROCESS_ID: AtomicI64 = AtomicI64::new(NO_ID);
thread_local! {
    static THREAD_ID: Cell<i64> = const { Cell::new(NO_ID) };
}

/// Sets the server id shown in log lines, for a process that runs one server.
pub fn set_process_id(sid: Sid) {
    PROCESS_ID.store(sid.0, Ordering::Relaxed);
}

/// Sets the server id shown in this thread's log lines, for a process that runs several servers.
pub fn set_thread_id(sid: Sid) {
    THREAD_ID.set(sid.0);
}

fn current_id() -> Option<i64> {
    let own = THREAD_ID.get();
    let id = if own == NO_ID { PROCESS_ID.load(Ordering::Relaxed) } else { own };
    (id != NO_ID).then_some(id)
}

/// Initialises logging at `level`, unless `RUST_LOG` overrides it. A second call has no effect.
pub fn start(format: LogFormat, target: LogTarget, level: Level) {
    let filter = match std::env::var("RUST_LOG") {
        Ok(directives) if !directives.is_empty() => EnvFilter::new(directives),
        _ => EnvFilter::new(level.as_str()),
    };
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(false)
        .log_internal_errors(false)
        .event_format(Layout(format));
    // An existing subscriber is kept. The queue handles write errors, because the library would print them to standard
    // error and abort the process if that failed too.
    let _ = builder.with_writer(|| QueueWriter).try_init();
    static WRITER: Once = Once::new();
    WRITER.call_once(|| {
        if let Err(e) = start_writer(format, target) {
            print_error(&format!("cannot start the log writer, so nothing will be logged: {e}"));
        }
    });
}

/// How long an exiting process waits for a stalled output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
static QUEUE: LazyLock<Queue> = LazyLock::new(|| Queue::new(queue::CAPACITY));

fn start_writer(format: LogFormat, target: LogTarget) -> io::Result<()> {
    // Duplicate the descriptor, so that a stalled write does not hold the standard library's lock on the stream.
    let out = File::from(match target {
        LogTarget::Stdout => io::stdout().as_fd().try_clone_to_owned()?,
        LogTarget::Stderr => io::stderr().as_fd().try_clone_to_owned()?,
    });
    let notice = move |lines| dropped_notice(format, lines);
    thread::Builder::new().name("log".to_owned()).spawn(move || QUEUE.write_to(out, notice)).map(drop)
}

fn dropped_notice(format: LogFormat, lines: u64) -> String {
    let time_ms = now_ms();
    let (time, level) = (Utc::from_ms(time_ms), Level::WARN);
    let origin = Origin { time, time_ms, level, thread: "log", target: module_path!(), id: current_id() };
    let message = format!("{lines} lines of this log were dropped because the output stalled or failed");
    let mut text = String::new();
    let _ = Layout(format).write(&origin, LogRecord { message, fields: Map::new() }, &mut text);
    text
}

/// Waits up to two seconds until all queued lines are written. Call this before the process exits.
pub fn flush() {
    QUEUE.flush(FLUSH_TIMEOUT);
}

/// Returns the number of lines that were dropped because the output stalled or failed.
pub fn dropped_lines() -> u64 {
    QUEUE.dropped_total()
}

/// Prints a line to standard error and ignores failures, where `eprintln!` would panic.
pub fn print_error(text: &dyn fmt::Display) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// Passes formatted lines to the writer thread.
struct QueueWriter;

impl Write for QueueWriter {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        QUEUE.push(lines);
        Ok(lines.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Logs panics, in ZooKeeper's wording for fatal errors. They also go to standard error if that is a terminal or errors
/// are not logged.
pub fn log_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let thread = thread::current();
        let name = thread.name().unwrap_or("unnamed");
        tracing::error!("Severe unrecoverable error, from thread : {name}: {panic}");
        if io::stderr().is_terminal() || !tracing::enabled!(Level::ERROR) {
            print_with_timeout(panic.to_string());
        }
        flush();
    }));
}

/// Prints to standard error from another thread, so that a stalled terminal cannot keep a failed server from exiting.
fn print_with_timeout(text: String) {
    let (done, finished) = mpsc::channel::<()>();
    let _ = thread::Builder::new().spawn(move || {
        print_error(&text);
        drop(done);
    });
    let _ = finished.recv_timeout(FLUSH_TIMEOUT);
}

struct Layout(LogFormat);

impl<S, N> FormatEvent<S, N> for Layout
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut line = LogRecord::default();
        event.record(&mut line);
        let meta = event.metadata();
        // An audit line must name its znode exactly. Its other fields have limits of their own.
        if meta.target() != TARGET {
            shorten(&mut line.message);
        }
        let thread = thread::current();
        let time_ms = now_ms();
        let origin = Origin {
            time: Utc::from_ms(time_ms),
            time_ms,
            level: *meta.level(),
            thread: thread.name().unwrap_or("unnamed"),
            target: meta.target(),
            id: current_id(),
        };
        let now = origin.time_ms;
        let (count, admitted) = {
            let mut repeats = REPEATS.lock().unwrap_or_else(PoisonError::into_inner);
            let count = repeats.take_expired(now);
            let counted = origin.level <= Level::WARN && origin.target != TARGET;
            (count, !counted || repeats.should_log(now, origin.id, &line))
        };
        for Repeated { text, count, .. } in count {
            let message = format!("logged {count} more times within {} s: {text}", WINDOW_MS / 1000);
            self.write(&origin, LogRecord { message, fields: Map::new() }, &mut out)?;
        }
        if admitted { self.write(&origin, line, &mut out) } else { Ok(()) }
    }
}

impl Layout {
    fn write(&self, origin: &Origin<'_>, line: LogRecord, out: &mut impl fmt::Write) -> fmt::Result {
        match self.0 {
            LogFormat::Human => origin.human(&line, out),
            LogFormat::Json => origin.json(line, out),
        }
    }
}

/// The maximum length of a message in bytes. Many messages quote text that a client has chosen.
const MESSAGE_MAX: usize = 16 << 10;

/// Removes the middle of a message that is too long. The end stays because it often has the reason or the result.
fn shorten(message: &mut String) {
    if message.len() > MESSAGE_MAX {
        let boundary = |from: usize| (from..message.len()).find(|at| message.is_char_boundary(*at)).unwrap_or(from);
        let (start, end) = (boundary(MESSAGE_MAX / 2), boundary(message.len() - MESSAGE_MAX / 4));
        *message = format!("{}[{} bytes omitted]{}", &message[..start], end - start, &message[end..]);
    }
}

/// The window in ms during which a repeated warning or error is counted instead of logged.
const WINDOW_MS: i64 = 10_000;
/// The maximum number of distinct messages tracked for repeats. Further messages are always logged.
const TRACKED_MAX: usize = 32;
static REPEATS: Mutex<Repeats> = Mutex::new(Repeats(Vec::new()));

/// The warnings and errors logged within the current window.
#[derive(Default)]
struct Repeats(Vec<Repeated>);

#[derive(Debug)]
struct Repeated {
    id: Option<i64>,
    text: String,
    since: i64,
    count: u64,
}

impl Repeats {
    /// Removes the messages whose window has ended, and returns those that were repeated.
    fn take_expired(&mut self, now: i64) -> Vec<Repeated> {
        if self.0.iter().all(|r| (0..WINDOW_MS).contains(&(now - r.since))) {
            return Vec::new();
        }
        let (expired, active): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.0).into_iter().partition(|r| !(0..WINDOW_MS).contains(&(now - r.since)));
        self.0 = active;
        expired.into_iter().filter(|r| r.count > 0).collect()
    }

    /// Records a line and returns whether to log it, which is the case unless it repeats a recent one.
    fn should_log(&mut self, now: i64, id: Option<i64>, line: &LogRecord) -> bool {
        let mut text = line.message.clone();
        line.fields.iter().for_each(|(name, value)| text.push_str(&format!(" {name}={value}")));
        if let Some(known) = self.0.iter_mut().find(|r| r.id == id && r.text == text) {
            known.count += 1;
            return false;
        }
        if self.0.len() < TRACKED_MAX {
            self.0.push(Repeated { id, text, since: now, count: 0 });
        }
        true
    }
}

/// The message and fields of a log event.
#[derive(Default)]
struct LogRecord {
    message: String,
    fields: Map<String, Value>,
}

impl LogRecord {
    fn put(&mut self, field: &Field, value: Value) {
        match (field.name(), value) {
            ("message", Value::String(text)) => self.message = text,
            (name, value) => {
                self.fields.insert(name.to_owned(), value);
            }
        }
    }
}

impl Visit for LogRecord {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field, Value::String(format!("{value:?}")));
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, Value::String(value.to_owned()));
    }
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value.into());
    }
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value.into());
    }
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value.into());
    }
}

struct Origin<'a> {
    time: Utc,
    time_ms: i64,
    level: Level,
    thread: &'a str,
    target: &'a str,
    id: Option<i64>,
}

impl Origin<'_> {
    fn human(&self, line: &LogRecord, out: &mut impl fmt::Write) -> fmt::Result {
        let place = self.target.rsplit("::").next().unwrap_or_default();
        let id = self.id.map(|id| id.to_string()).unwrap_or_default();
        let (time, thread) = (self.time.log_text(), self.thread);
        write!(out, "{time} [myid:{id}] - {:<5} [{thread}:{place}] - ", self.level.as_str())?;
        plain(&line.message, out)?;
        for (name, value) in &line.fields {
            write!(out, " {name}=")?;
            match value {
                Value::String(text) => plain(text, out)?,
                other => write!(out, "{other}")?,
            }
        }
        out.write_char('\n')
    }

    fn json(&self, line: LogRecord, out: &mut impl fmt::Write) -> fmt::Result {
        let mut object = Map::new();
        object.insert("timestamp".into(), self.time.iso_text().into());
        object.insert("level".into(), self.level.as_str().into());
        if let Some(id) = self.id {
            object.insert("myid".into(), id.into());
        }
        object.insert("thread".into(), self.thread.into());
        object.insert("target".into(), self.target.into());
        object.insert("message".into(), line.message.into());
        for (name, value) in line.fields {
            object.entry(name).or_insert(value);
        }
        writeln!(out, "{}", escaped_json(&Value::Object(object).to_string()))
    }
}

/// Writes untrusted text with control characters escaped, so that a line break in a path cannot forge a log line.
fn plain(text: &str, out: &mut impl fmt::Write) -> fmt::Result {
    out.write_str(&escaped_except(text, &['\t']))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin() -> Origin<'static> {
        let time = Utc::from_ms(1_795_228_735_007);
        Origin {
            time,
            time_ms: 1_795_228_735_007,
            level: Level::INFO,
            thread: "main",
            target: "quorate_server::serve",
            id: Some(1),
        }
    }

    fn line() -> LogRecord {
        let fields = Map::from_iter([("port".to_owned(), Value::from(2181))]);
        LogRecord { message: "binding to port\n\"x\"".into(), fields }
    }

    #[test]
    fn human() {
        let mut out = String::new();
        origin().human(&line(), &mut out).unwrap();
        assert_eq!(out, "2026-11-21 02:38:55,007 [myid:1] - INFO  [main:serve] - binding to port\\n\"x\" port=2181\n");
    }

    #[test]
    fn repeated_messages_are_counted() {
        let mut repeats = Repeats::default();
        let mut log = |now, id| {
            (
                repeats.take_expired(now).iter().map(|r| r.count).collect::<Vec<_>>(),
                repeats.should_log(now, id, &line()),
            )
        };
        assert_eq!(log(0, Some(1)), (vec![], true));
        assert_eq!(log(0, Some(2)), (vec![], true), "another server");
        assert_eq!(log(5, Some(1)), (vec![], false));
        assert_eq!(log(9_999, Some(1)), (vec![], false));
        assert_eq!(log(10_000, Some(1)), (vec![2], true));
        assert_eq!(log(9_000, Some(1)), (vec![], true), "a clock that was set back");
    }

    #[test]
    fn dropped_lines_notice_uses_the_log_format() {
        let notice: Value = serde_json::from_str(&dropped_notice(LogFormat::Json, 7)).unwrap();
        assert_eq!(notice["level"], "WARN");
        assert!(notice["message"].as_str().unwrap().starts_with("7 lines "), "{notice}");
    }

    #[test]
    fn json() {
        let mut out = String::new();
        origin().json(line(), &mut out).unwrap();
        let value: Value = serde_json::from_str(&out).unwrap();
        assert_eq!(out.lines().count(), 1);
        assert_eq!(value["timestamp"], "2026-11-21T02:38:55.007Z");
        assert_eq!((&value["level"], &value["myid"], &value["port"]), (&"INFO".into(), &1.into(), &2181.into()));
        assert_eq!(value["message"], "binding to port\n\"x\"");
    }
}
