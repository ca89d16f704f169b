//! Replays a recording through a new `Peer` and compares its actions, or only reads the recording if it cannot be
//! replayed.

use std::fmt::Write as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use quorate_core::event::{Action, Input, LinkEvent, Outbox};
use quorate_core::ids::Now;
use quorate_core::peer::Peer;
use quorate_recording::digest::Digest;
use quorate_recording::format::{Call, FORMAT, StartPoint};
use quorate_recording::read::{Recording, Step};
use quorate_sim::report::Picture;
use quorate_support::version;
use serde::Serialize;

use super::lane::Lane;

/// The maximum number of characters shown for one action.
const MAX_ACTION_CHARS: usize = 160;

/// The result of replaying a recording, as printed by `quorate sim replay --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Replayed {
    /// Always `replay`.
    pub kind: &'static str,
    /// `same`, `diverged`, `panic`, or `read` if the recording could be read but not replayed.
    pub verdict: &'static str,
    /// The Quorate version that made the recording.
    pub version: String,
    /// The digest of the binary that made the recording, as shown in that server's log.
    pub build: String,
    /// Whether the running binary made the recording.
    pub same_build: bool,
    /// The format version of the recording.
    pub format: u8,
    /// The id of the recorded server.
    pub sid: i64,
    /// The number of steps that the server made before the first replayed step.
    pub steps_before: u64,
    /// The number of steps that were compared or read.
    pub steps: u64,
    /// The time from the first to the last step, in ms on the server's clock.
    pub took_ms: i64,
    /// The digest of all actions.
    pub digest: String,
    /// The number of the step that diverged or panicked, starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_step: Option<u64>,
    /// The wall-clock time of the diverging or panicking step, in ms since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_wall_ms: Option<i64>,
    /// A description of the divergence or panic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The reason why the recording is incomplete, if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flaw: Option<String>,
    /// Additional notes for the user, such as a version mismatch.
    pub notes: Vec<String>,
}

/// Returns whether `bytes` are the contents of a recording.
#[must_use]
pub(crate) fn is_recording(bytes: &[u8]) -> bool {
    // Only the magic is checked, so a file truncated within its header still counts as a recording.
    bytes.starts_with(b"QUORATE-RECORD")
}

/// Replays a recording and any parts that follow it. Fails if the recording cannot be read at all.
///
/// `next` returns the name and contents of the part that starts after a given number of steps. `trace` receives one
/// line per step and per action, and `picture` receives the diagram events.
pub(crate) fn replay(
    bytes: &[u8],
    next: impl Fn(u64) -> Option<(String, Vec<u8>)>,
    build: u64,
    mut trace: Option<&mut dyn FnMut(&str)>,
    picture: Option<&mut Picture>,
) -> Result<Replayed, String> {
    let recording = Recording::open(bytes)?;
    let mut out = Replayed::before(&recording, build);
    let mut line = |text: &str| {
        if let Some(trace) = &mut trace {
            trace(text);
        }
    };
    let mut replayer = Replayer::open(&recording, &mut out, picture)?;
    let mut end = replayer.play(recording, &mut out, &mut line);
    let mut name = None;
    while end == End::Complete {
        let Some((file, part)) = next(out.steps_before + out.steps) else { break };
        name = Some(file);
        end = match Recording::open(&part) {
            Ok(recording) => replayer.play(recording, &mut out, &mut line),
            Err(why) => End::Incomplete(why),
        };
    }
    out.digest = format!("{:#018x}", replayer.digest.value());
    if let End::Incomplete(flaw) = end {
        match name {
            None => out.flaw = Some(flaw),
            // The user did not name this part, so its defect is only a note.
            Some(name) => out.notes.push(format!("{name} is incomplete: {flaw}")),
        }
    }
    Ok(out)
}

impl Replayed {
    /// Creates the initial result from the recording's header.
    fn before(recording: &Recording<'_>, build: u64) -> Self {
        let header = &recording.header;
        let mut out = Self {
            kind: "replay",
            verdict: "same",
            version: header.version.clone(),
            build: format!("{:016x}", header.build),
            same_build: header.build == build && build != 0,
            format: recording.format,
            sid: header.config.sid.0,
            steps_before: header.steps_before,
            steps: 0,
            took_ms: 0,
            digest: String::new(),
            at_step: None,
            at_wall_ms: None,
            text: None,
            flaw: None,
            notes: Vec::new(),
        };
        if is_of_this_version(recording) && !out.same_build {
            out.notes.push(format!(
                "recorded by build {}, but this is build {build:016x}, so the actions may differ",
                out.build
            ));
        }
        if header.begins != StartPoint::Start {
            out.notes.push(format!(
                "this part of the recording begins {} steps after the server started",
                header.steps_before
            ));
        }
        out
    }

    /// Reports that this build did not repeat a step of another build. The remaining steps are only read.
    fn diverged_from_other_build(&mut self, now: Now, text: String) {
        self.notes.push(format!(
            "another build made this recording, and this build acts differently at step {}; later steps were read, not \
             replayed. To replay them, use quorate {}, build {}",
            self.steps, self.version, self.build
        ));
        self.record_failure("diverged", now, text);
    }

    fn record_failure(&mut self, verdict: &'static str, now: Now, text: String) -> End {
        self.verdict = verdict;
        self.at_step = Some(self.steps);
        self.at_wall_ms = Some(now.wall_ms);
        self.text = Some(text);
        End::Failed
    }
}

/// How the replay of one recording file ended.
#[derive(PartialEq, Eq)]
enum End {
    /// All steps in the file were processed.
    Complete,
    /// The file is truncated or corrupt, for the given reason.
    Incomplete(String),
    /// The server diverged from the recording or panicked.
    Failed,
}

/// A `Peer` and the outbox that collects its actions.
type Stepped = (Peer, Outbox);

/// Feeds recorded inputs to a server and compares its actions with the recorded ones.
struct Replayer<'a> {
    /// The replayed server, or `None` if the recording can only be read.
    server: Option<Stepped>,
    /// A second server for the diagram. It gets the same inputs but emits an event per transaction, which the recorded
    /// server did not.
    shown: Option<Stepped>,
    digest: Digest,
    began: Now,
    lane: Lane<'a>,
}

impl<'a> Replayer<'a> {
    fn open(recording: &Recording<'_>, out: &mut Replayed, picture: Option<&'a mut Picture>) -> Result<Self, String> {
        let header = &recording.header;
        let server: Option<Stepped> = match (header.begins, recording.image.filter(|_| out.same_build)) {
            _ if !is_of_this_version(recording) => None,
            (StartPoint::Start, _) => Some((Peer::new(header.config.clone(), header.now), Outbox::new())),
            (_, Some(image)) => Some(
                postcard::from_bytes(image)
                    .map_err(|e| format!("cannot decode the server state at the start of the recording: {e}"))?,
            ),
            _ => None,
        };
        if server.is_none() {
            out.verdict = "read";
            out.notes.push(if is_of_this_version(recording) {
                why_only_read(recording).into()
            } else {
                format!(
                    "not replayed: another version made this recording; replay it with quorate {}, build {}, or use \
                     --trace to read it",
                    out.version, out.build
                )
            });
        }
        let mut lane = Lane::new(picture);
        let shown = server.as_ref().filter(|_| lane.is_seen()).map(|(peer, outbox)| {
            let mut shown = peer.clone();
            shown.tell_all();
            if header.begins == StartPoint::Image {
                lane.goes_on(&shown);
            }
            (shown, outbox.successor())
        });
        Ok(Self { server, shown, digest: Digest::from(header.digest), began: header.now, lane })
    }

    /// Replays all steps of one file.
    fn play(&mut self, mut recording: Recording<'_>, out: &mut Replayed, line: &mut dyn FnMut(&str)) -> End {
        while let Some(step) = recording.next_step() {
            out.steps += 1;
            out.took_ms = step.now.mono_ms - self.began.mono_ms;
            line(&format!("{:>8} ms  {}", out.took_ms, call_text(&step.call)));
            self.lane.call(out.took_ms, &step.call);
            match self.compare(step, line) {
                None => {}
                Some(("diverged", now, text)) if !out.same_build => {
                    line(
                        "             this build acts differently from the one that made the recording; only inputs \
                         follow",
                    );
                    self.lane.stops_stepping();
                    self.server = None;
                    self.shown = None;
                    out.diverged_from_other_build(now, text);
                }
                Some((verdict, now, text)) => return out.record_failure(verdict, now, text),
            }
        }
        recording.flaw.as_ref().map_or(End::Complete, |flaw| End::Incomplete(flaw.to_string()))
    }

    /// Replays one step. If it diverges or panics, returns the verdict, the time and a description.
    fn compare(&mut self, step: Step<'_>, line: &mut dyn FnMut(&str)) -> Option<(&'static str, Now, String)> {
        let (peer, outbox) = self.server.as_mut()?;
        let (now, expected, text) = (step.now, step.answer, call_text(&step.call));
        if let Some((shown, shown_outbox)) = &mut self.shown {
            // A panic can be ignored here, because the compared server below panics on the same input.
            let _ = perform(shown, Step { now, call: step.call.clone(), answer: None }, shown_outbox);
            shown_outbox.actions().iter().for_each(|action| self.lane.action(action, shown_outbox));
            shown_outbox.clear();
        }
        if let Err(why) = perform(peer, step, outbox) {
            let known =
                if expected.is_none() { "as the recorded server did" } else { "which the recorded server did not" };
            return Some(("panic", now, format!("the server panics on input: {text}, {known}: {why}")));
        }
        for action in outbox.actions() {
            line(&format!("             {}", action_text(action, outbox)));
        }
        let before = self.digest.short();
        self.digest.actions(outbox);
        outbox.clear();
        // A step without actions equals one whose actions the digest does not cover.
        let other = expected.is_some_and(|e| e.unwrap_or(before) != self.digest.short());
        other.then(|| ("diverged", now, format!("the actions differ from the recording after input: {text}")))
    }
}

/// Versions act differently on purpose, so only a mismatch within one is evidence of a bug.
fn is_of_this_version(recording: &Recording<'_>) -> bool {
    recording.header.version == version::QUORATE && recording.format == FORMAT
}

fn why_only_read(recording: &Recording<'_>) -> &'static str {
    match recording.header.begins {
        StartPoint::Image if recording.image.is_none() => {
            "not replayed: the server state at the start of this part is incomplete; the earlier steps are in the \
             other part"
        }
        StartPoint::Image => "not replayed: only the binary that made this part can replay it; use --trace to read it",
        _ => {
            "not replayed: this part has no initial server state, because there was no space or time to save it; \
             use --trace to read it, or try the previous part"
        }
    }
}

fn perform(peer: &mut Peer, step: Step<'_>, out: &mut Outbox) -> Result<(), String> {
    let Step { now, call, .. } = step;
    catch_unwind(AssertUnwindSafe(|| quorate_recording::perform(peer, now, call, out))).map_err(|payload| {
        let text = payload.downcast_ref::<String>().cloned();
        text.or_else(|| payload.downcast_ref::<&str>().map(|s| (*s).to_owned())).unwrap_or_default()
    })
}

fn call_text(call: &Call<'_>) -> String {
    match call {
        Call::Start => "start".into(),
        Call::Flush => "flush".into(),
        Call::Input(Input::Tick) => "tick".into(),
        Call::Input(Input::Link { link, event }) => match event {
            LinkEvent::Bytes(bytes) => {
                format!("link {:#x}: {} bytes arrive", link.0, bytes.len())
            }
            LinkEvent::Drained(n) => format!("link {:#x}: {n} bytes written", link.0),
            LinkEvent::Closed => format!("link {:#x}: closed", link.0),
            LinkEvent::Refused => format!("link {:#x}: refused", link.0),
            LinkEvent::Remembered => format!("link {:#x}: to a remembered address", link.0),
            LinkEvent::Proved { scheme, id } => format!("link {:#x}: authenticated as {scheme}:{id}", link.0),
            LinkEvent::Opened { port, remote } => format!("link {:#x}: opened, {port:?} port, {remote}", link.0),
        },
        Call::Input(Input::Disk { ticket, result }) => format!("disk {}: {}", ticket.0, short(&format!("{result:?}"))),
        Call::Input(Input::Admin(command)) => format!("admin: {command:?}"),
        Call::Input(Input::Login { link, answer }) => {
            format!("link {:#x}: authentication result: {}", link.0, short(&format!("{answer:?}")))
        }
    }
}

fn action_text(action: &Action, out: &Outbox) -> String {
    match action {
        Action::Send { link, payload } => format!("send {} bytes on link {:#x}", out.bytes_of(payload).len(), link.0),
        Action::Event(event) => format!("event {}", short(&format!("{event:?}"))),
        other => short(&format!("{other:?}")),
    }
}

fn short(text: &str) -> String {
    match text.char_indices().nth(MAX_ACTION_CHARS) {
        None => text.to_owned(),
        Some((at, _)) => format!("{}…", &text[..at]),
    }
}

impl Replayed {
    /// Returns the result as human-readable text.
    #[must_use]
    pub(crate) fn words(&self, file: &Path) -> String {
        let mut out = format!("{}: server {}, ", file.display(), self.sid);
        let _ = match self.verdict {
            "same" => write!(out, "the same actions in {} steps, covering {} ms", self.steps, self.took_ms),
            "read" => write!(out, "{} steps read, covering {} ms", self.steps, self.took_ms),
            verdict => write!(out, "{verdict} at step {}", self.at_step.unwrap_or_default()),
        };
        let _ = writeln!(out, ", digest {}", self.digest);
        if let Some(text) = self.text.as_ref().filter(|_| self.verdict != "read") {
            let _ = writeln!(out, "  {text}");
            let at = Now { mono_ms: self.took_ms, wall_ms: self.at_wall_ms.unwrap_or_default() };
            let _ = writeln!(out, "  {} ms into the recording; wall clock {} ms since 1970", at.mono_ms, at.wall_ms);
        }
        if let Some(flaw) = &self.flaw {
            let _ = writeln!(out, "  incomplete recording: {flaw}");
        }
        for note in &self.notes {
            let _ = writeln!(out, "  note: {note}");
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::config::{Configuration, Ensemble, Member, MemberKind, PeerConfig};
    use quorate_core::ids::Sid;
    use quorate_net::Machine as _;

    use super::*;
    use quorate_config::DEFAULT_RECORD_MIB as DEFAULT_MIB;
    use quorate_recording::format::Header;
    use quorate_recording::{RecordTo, Recorded, build_id};

    /// Records the first steps of a server, and returns the header and the bytes after it.
    fn recorded(name: &str) -> (Header, Vec<u8>) {
        let dir = std::env::temp_dir().join(format!("quorate-replay-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let to = RecordTo { file: dir.join("r"), size: DEFAULT_MIB.unsigned_abs() << 20 };
        let now = Now { mono_ms: 1000, wall_ms: 1_795_585_419_908 };
        let mut server =
            Recorded::new(PeerConfig { sid: Sid(1), seed: 7, ..PeerConfig::default() }, now, Some(&to)).unwrap();
        let mut out = Outbox::new();
        server.start(now, &mut out);
        out.clear();
        server.batch_end(now, &mut out);
        drop(server);
        let bytes = std::fs::read(&to.file).unwrap();
        std::fs::remove_dir_all(dir).unwrap();
        let header = Recording::open(&bytes).unwrap().header;
        let body = bytes[header.encode().len()..].to_vec();
        (header, body)
    }

    fn with(header: &Header, body: &[u8]) -> Replayed {
        replay(&[&header.encode()[..], body].concat(), |_| None, build_id(), None, None).unwrap()
    }

    #[test]
    fn another_build_is_replayed_and_another_version_is_only_read() {
        let (header, body) = recorded("builds");
        let same = with(&header, &body);
        assert_eq!((same.verdict, same.same_build, same.steps), ("same", true, 2));
        assert!(same.notes.is_empty());
        let build = with(&Header { build: header.build ^ 1, ..header.clone() }, &body);
        assert_eq!((build.verdict, build.same_build), ("same", false));
        assert!(build.notes[0].contains("recorded by build"), "{:?}", build.notes);
        let version = with(&Header { version: "9.9.9".into(), ..header }, &body);
        assert_eq!((version.verdict, version.at_step, version.steps), ("read", None, 2));
        assert!(version.notes[0].contains("replay it with quorate 9.9.9"), "{:?}", version.notes);
    }

    #[test]
    fn diverging_actions_are_reported() {
        let (mut header, body) = recorded("other");
        let member = Member {
            sid: Sid(1),
            quorum: "a:1".into(),
            election: "a:2".into(),
            client: None,
            secure_client: None,
            alternates: Vec::new(),
            kind: MemberKind::Participant,
            weight: 1,
            group: None,
        };
        header.config.ensemble = Some(Configuration::new(Ensemble { members: vec![member], version: 0 }));
        let other = with(&header, &body);
        assert_eq!((other.verdict, other.at_step), ("diverged", Some(1)));
        assert!(other.text.unwrap().ends_with("start"));
        // The recording of another build is read to its end.
        let other = with(&Header { build: header.build ^ 1, ..header }, &body);
        assert_eq!((other.verdict, other.at_step, other.steps), ("diverged", Some(1), 2));
        assert!(other.notes[1].starts_with("another build made this recording"), "{:?}", other.notes);
    }

    #[test]
    fn truncated_header_or_unsupported_format_is_rejected() {
        let (header, _) = recorded("refused");
        let bytes = header.encode();
        for bad in [&bytes[..10], &bytes[..20], &bytes[..bytes.len() - 1]] {
            assert!(replay(bad, |_| None, 0, None, None).is_err());
        }
        let mut other_format = bytes;
        other_format[15] = 1;
        assert!(is_recording(&other_format));
        let error = replay(&other_format, |_| None, 0, None, None).unwrap_err();
        let writer = format!("written by quorate {}, build {:016x}", header.version, header.build);
        assert!(
            error.starts_with("the recording has format 1, but this version reads only formats 2 to 7")
                && error.contains(&writer),
            "{error}"
        );
    }
}
