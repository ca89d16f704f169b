//! A recording made by a real server replays exactly. A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Output;

use quorate_recording::format::{FRAME_HEAD, Header, StartPoint};
use quorate_recording::read::Recording;
use rustix::process::Signal;
use serde_json::Value;

use crate::http::process::Client;
use crate::support::requests::{get, set};
use crate::support::{Process, TempDir, eventually, four_letter_word, free_ports, localhost, quorate, server_mode};

struct Server {
    child: Process,
    port: u16,
}

impl Server {
    fn start(dir: &Path, extra: &[&str]) -> Self {
        let data = dir.join("data").display().to_string();
        Self::serve(dir, |port| vec![port.to_string(), data], extra)
    }

    fn configured(dir: &Path, more: &str, extra: &[&str]) -> Self {
        let (file, data) = (dir.join("zoo.cfg"), dir.join("data").display().to_string());
        let configure = |port| {
            fs::write(&file, format!("clientPort={port}\ndataDir={data}\n{more}")).unwrap();
            vec![file.display().to_string()]
        };
        Self::serve(dir, configure, extra)
    }

    fn serve(dir: &Path, configure: impl FnOnce(u16) -> Vec<String>, extra: &[&str]) -> Self {
        let port = free_ports(1);
        fs::create_dir_all(dir.join("data")).unwrap();
        let mut command = quorate();
        command.arg("serve").args(configure(port)).args(extra);
        command.env("SERVER_JVMFLAGS", "-Dzookeeper.admin.enableServer=false");
        let mut server = Self { child: Process::logged(&mut command, dir.join("log")), port };
        eventually("the server to serve", || {
            assert!(server.child.try_wait().unwrap().is_none(), "{}", fs::read_to_string(dir.join("log")).unwrap());
            server_mode(localhost(port))
        });
        server
    }

    /// Opens a session, creates and reads `count` znodes of `size` bytes, and closes the session.
    fn traffic(&self, name: &str, count: i32, size: usize) {
        let (mut client, data) = (Client::connect(localhost(self.port)), vec![7; size]);
        for path in (1..=count).map(|n| format!("/{name}-{n}")) {
            client.create(&path, &data, 0);
            assert_eq!(client.call(&get(&path))[4..4 + size], data);
        }
        client.close();
    }

    /// Opens a session, writes `size` bytes to one znode `count` times, and closes the session.
    fn churn(&self, path: &str, count: i32, size: usize) {
        let mut client = Client::connect(localhost(self.port));
        for n in 1..=count {
            client.call(&set(path, &vec![n as u8; size]));
        }
        client.close();
    }

    fn stop(mut self) {
        self.child.signal(Signal::TERM);
        assert_eq!(self.child.wait().unwrap().code(), Some(0));
    }
}

fn replay(file: &str, extra: &[&str]) -> Output {
    quorate().args(["sim", "replay", file]).args(extra).output().unwrap()
}

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|e| panic!("{e}: {output:?}"))
}

#[test]
fn recording_replays_identically() {
    let tmp = TempDir::new("same");
    let file = tmp.file("recording");
    let server = Server::start(&tmp, &["--record", &file]);
    server.traffic("a", 50, 100);
    four_letter_word(localhost(server.port), "crst");
    server.stop();
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);

    let out = replay(&file, &["--json"]);
    assert_eq!(out.status.code(), Some(0), "{out:?}");
    let report = json(&out);
    assert_eq!((&report["verdict"], &report["flaw"]), (&"same".into(), &Value::Null), "{report}");
    assert!(report["same_build"] == true && report["steps"].as_u64().unwrap() > 200, "{report}");
    let trace = String::from_utf8(replay(&file, &["--trace"]).stdout).unwrap();
    assert!(trace.contains("admin: Shutdown") && trace.contains("Halt(Shutdown)"), "{trace}");

    let page = tmp.file("page.html");
    assert_eq!(json(&replay(&file, &["--json", "--html", &page]))["verdict"], "same");
    let page = fs::read_to_string(page).unwrap();
    for fact in ["#1 create /a-1", "applies 0.2, digest 0x", "log is durable up to 0.2", "halts: it was told to stop"] {
        assert!(page.contains(fact), "{fact}");
    }

    // A second process recovers the existing data and rotates the first recording.
    let first = fs::read(&file).unwrap();
    let server = Server::start(&tmp, &["--record", &file]);
    server.traffic("b", 5, 10);
    server.stop();
    assert_eq!(json(&replay(&file, &["--json"]))["verdict"], "same");
    assert_eq!(fs::read(tmp.file("recording.old")).unwrap(), first);

    // Repeated failed starts do not push earlier recordings out of the rotation.
    let second = fs::read(&file).unwrap();
    let server = Server::start(&tmp, &[]);
    for _ in 0..4 {
        let (port, data) = (server.port.to_string(), tmp.file("other"));
        let failed = quorate().args(["serve", &port, &data, "--record", &file]).output().unwrap();
        assert_eq!(failed.status.code(), Some(1), "{failed:?}");
    }
    server.stop();
    assert_eq!(fs::read(tmp.file("recording.old")).unwrap(), second);
    assert_eq!(fs::read(tmp.file("recording.old2")).unwrap(), first);

    // A recording truncated after its header replays up to the truncation.
    let cut = tmp.file("cut");
    fs::write(&cut, &first[..first.len() - 3]).unwrap();
    let out = replay(&cut, &["--json"]);
    assert_eq!((out.status.code(), &json(&out)["verdict"]), (Some(0), &"same".into()));
    assert!(json(&out)["flaw"].as_str().unwrap().contains("ends inside the frame"), "{out:?}");
    fs::write(&cut, &first[..40]).unwrap();
    assert_eq!(replay(&cut, &[]).status.code(), Some(2));

    // Corruption is reported.
    let mut damaged = first.clone();
    let at = damaged.len() - 20;
    damaged[at] ^= 1;
    fs::write(&cut, &damaged).unwrap();
    let out = replay(&cut, &["--json"]);
    assert_eq!(out.status.code(), Some(2), "{out:?}");
    assert!(json(&out)["flaw"].as_str().unwrap().contains("is corrupt"), "{out:?}");
}

/// The most recent steps matter most, so they must stay replayable after the recording reaches its size limit.
#[test]
fn newest_steps_are_replayable_beyond_the_size_limit() {
    let tmp = TempDir::new("newest");
    let file = tmp.file("recording");
    let server = Server::start(&tmp, &["--record", &file, "--record-size", "8"]);
    server.traffic("a", 20, 100);
    // The values are small, so a state image, which holds the newest 500, is due again long before the next part
    // begins.
    server.churn("/a-7", 12_000, 700);
    server.churn("/a-9", 3, 10);
    server.stop();
    let sizes: Vec<u64> = ["", ".1", ".2"].iter().map(|s| fs::metadata(format!("{file}{s}")).unwrap().len()).collect();
    assert!(sizes.iter().sum::<u64>() <= 9 << 20, "{sizes:?}");
    let report = json(&replay(&file, &["--json"]));
    assert_eq!(report["verdict"], "same", "{report}");
    let read = |part: &str| fs::read(format!("{file}{part}")).unwrap();
    let begins = |part: &str| Recording::open(&read(part)).unwrap().header.steps_before;
    let (older, newest) = if begins(".1") < begins(".2") { (".1", ".2") } else { (".2", ".1") };
    let continuation = format!("recording{newest}, from step {}", begins(newest) + 1);
    assert!(report["notes"].to_string().contains(&continuation), "the steps in between were overwritten: {report}");
    let mut steps = Vec::new();
    for part in [older, newest] {
        let page = tmp.file("page.html");
        let out = json(&replay(&format!("{file}{part}"), &["--json", "--html", &page]));
        assert!(out["verdict"] == "same" && out["steps"].as_u64().unwrap() > 10, "{part}: {out}");
        let page = fs::read_to_string(page).unwrap();
        assert!(page.contains("is already running") && page.contains("set /a-7"), "{part}");
        assert!(
            page.contains("set /a-9") && page.contains("halts: it was told to stop"),
            "the replay of each part must continue to the last step"
        );
        steps.push(out["steps"].clone());
    }

    // Under load a part may lack a state image. Its replay then starts from the previous part's image.
    let (bytes, mut torn) = (read(newest), read(".1"));
    let recording = Recording::open(&bytes).unwrap();
    let image_end = recording.header.encode().len() + FRAME_HEAD + recording.image.expect("it has one").len();
    fs::write(format!("{file}{newest}"), &bytes[..image_end - 100]).unwrap();
    let out = replay(&format!("{file}{older}"), &["--json"]);
    assert_eq!((out.status.code(), &json(&out)["verdict"]), (Some(0), &"same".into()), "{out:?}");
    assert!(
        json(&out)["notes"].to_string().contains("is incomplete: "),
        "a truncated later part must be only a note: {out:?}"
    );
    let header = Header { begins: StartPoint::Middle, ..recording.header };
    fs::write(format!("{file}{newest}"), [&header.encode()[..], &bytes[image_end..]].concat()).unwrap();
    let out = json(&replay(&format!("{file}{newest}"), &["--json"]));
    assert_eq!((&out["verdict"], &out["steps"]), (&"same".into(), &steps[0]), "{out}");
    assert!(out["notes"].to_string().contains("the replay started in"), "{out}");
    fs::remove_file(format!("{file}{older}")).unwrap();
    let out = json(&replay(&format!("{file}{newest}"), &["--json"]));
    assert_eq!(out["verdict"], "read", "{out}");

    // The process exited while it was writing the state image.
    let header = u32::from_le_bytes(torn[16..20].try_into().unwrap()) as usize;
    torn.truncate(16 + 8 + header + 100);
    fs::write(&file, torn).unwrap();
    let out = json(&replay(&file, &["--json"]));
    assert_eq!((&out["verdict"], &out["steps"]), (&"read".into(), &0.into()), "{out}");
    assert!(out["notes"].to_string().contains("are in the other part"), "{out}");
}

#[test]
fn newest_inputs_are_readable_beyond_the_size_limit() {
    let tmp = TempDir::new("bound");
    let file = tmp.file("recording");
    let server = Server::configured(&tmp, "quorate.recordSize=8\n", &["--record", &file]);
    server.traffic("a", 30, 400_000);
    server.stop();
    let sizes: Vec<u64> = ["", ".1", ".2"].iter().map(|s| fs::metadata(format!("{file}{s}")).unwrap().len()).collect();
    assert!(sizes.iter().sum::<u64>() <= 8 << 20, "{sizes:?}");
    assert_eq!(json(&replay(&file, &["--json"]))["verdict"], "same");
    for part in [".1", ".2"] {
        let out = replay(&format!("{file}{part}"), &["--json"]);
        assert_eq!((out.status.code(), &json(&out)["verdict"]), (Some(0), &"read".into()));
        assert!(json(&out)["notes"].to_string().contains("use --trace to read it"), "{out:?}");
    }
}

/// The samples are described in `tests/vectors/releases/README.md`.
#[test]
fn recordings_of_every_format_open() {
    let tmp = TempDir::new("formats");
    for (dir, format) in [("33ea2f6", 2), ("86d3871", 3), ("format-4", 4), ("0.2.0", 4), ("0.3.0", 5), ("0.4.0", 6)] {
        for (name, members) in [("standalone", 0), ("follower", 3)] {
            let file = format!("{}/tests/vectors/releases/{dir}/{name}.recording", env!("CARGO_MANIFEST_DIR"));
            let bytes = fs::read(&file).unwrap();
            let mut recording = Recording::open(&bytes).unwrap();
            let config = &recording.header.config;
            assert_eq!(
                (config.timing.sync_limit, config.limits.max_client_cnxns, config.storage.retain_count),
                (7, 77, 9)
            );
            assert_eq!(config.storage.compression.suffix(), ".gz");
            assert!(config.features.four_letter_words.contains(&"ruok".to_owned()));
            assert_eq!(config.ensemble.as_ref().map_or(0, |ensemble| ensemble.members.len()), members);
            let steps = std::iter::from_fn(|| recording.next_step()).count();

            // They are not replayed, but every recorded input is shown.
            let page = tmp.file("page.html");
            let out = replay(&file, &["--json", "--html", &page]);
            let report = json(&out);
            assert_eq!((&report["format"], &report["steps"]), (&format.into(), &steps.into()), "{report}");
            assert!(report["same_build"] == false && report["flaw"].is_null(), "{report}");
            assert_eq!((out.status.code(), &report["verdict"]), (Some(0), &"read".into()), "{out:?}");
            assert_eq!(replay(&file, &["--strict"]).status.code(), Some(6));
            let page = fs::read_to_string(page).unwrap();
            assert!(page.contains("create /sample") && page.contains("recorded by another build"), "{file}");
            assert!(members == 0 || page.contains("NEWLEADER"), "{file}");
            let trace = String::from_utf8(replay(&file, &["--trace"]).stdout).unwrap();
            assert!(trace.contains("admin: Shutdown") && trace.contains("another version made this"), "{trace}");
        }
    }
}

#[test]
fn recordings_with_the_inputs_of_format_5_open() {
    for (name, format) in [("0.2.0/join", 4), ("format-5/inputs", 5)] {
        let file = format!("{}/tests/vectors/releases/{name}.recording", env!("CARGO_MANIFEST_DIR"));
        let out = replay(&file, &["--json"]);
        assert_eq!(out.status.code(), Some(0), "{out:?}");
        assert_eq!((&json(&out)["format"], &json(&out)["flaw"]), (&format.into(), &Value::Null), "{name}");
        let trace = String::from_utf8(replay(&file, &["--trace"]).stdout).unwrap();
        for command in ["Sync", "Leave", "Shutdown"] {
            assert!(trace.contains(&format!("admin: {command}")), "{name} lacks {command}");
        }
    }
}

#[test]
fn a_recording_of_another_build_that_diverges_is_read_to_its_end() {
    let tmp = TempDir::new("diverges");
    let (file, page) = (tmp.file("recording"), tmp.file("page.html"));
    let server = Server::start(&tmp, &["--record", &file]);
    server.traffic("a", 1, 10);
    server.stop();
    let bytes = fs::read(&file).unwrap();
    let mut header = Recording::open(&bytes).unwrap().header;
    let steps = &bytes[header.encode().len()..];
    header.build += 1;
    header.config.storage.prealloc_bytes /= 2;
    fs::write(&file, [&header.encode()[..], steps].concat()).unwrap();

    let out = replay(&file, &["--trace", "--html", &page]);
    assert_eq!(out.status.code(), Some(6), "{out:?}");
    let trace = String::from_utf8(out.stdout).unwrap();
    let (_, rest) = trace.split_once("only inputs follow").expect("it diverges");
    assert!(rest.contains("admin: Shutdown") && rest.contains("another build made this recording"), "{trace}");
    assert!(fs::read_to_string(page).unwrap().contains("only inputs are shown"));
}
