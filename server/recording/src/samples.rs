//! Tests the encoding of every kind of call, and that each format since 5 has a kept sample with all of its kinds.

use std::fs;

use bytes::Bytes;
use quorate_core::config::PeerConfig;
use quorate_core::error::DiskError;
use quorate_core::event::{AdminCommand, DiskReply, Input, LinkEvent, Port, Resolution};
use quorate_core::ids::{DiskOpId, LinkId, Now, Position, Sid, Zxid};
use quorate_core::sasl::{Answer, Token};

use crate::codec::Reader;
use crate::format::{Call, FORMAT, Header, StartPoint, frame_head, get_call, put_call};
use crate::read::Recording;

const FIRST_SAMPLED_FORMAT: u8 = 5;
const START: Now = Now { mono_ms: 1000, wall_ms: 1_795_585_419_908 };

/// Defines `KINDS` and `kind` from the same patterns. The `match` is exhaustive, so a new kind must enter the list.
macro_rules! kinds {
    ($($pattern:pat,)*) => {
        const KINDS: &[&str] = &[$(stringify!($pattern)),*];

        fn kind(call: &Call<'_>) -> &'static str {
            use {AdminCommand::*, Call::Input as In, Input::*};
            match call {
                $($pattern => stringify!($pattern),)*
            }
        }
    };
}

kinds! {
    Call::Start,
    Call::Flush,
    In(Tick),
    In(Link { event: LinkEvent::Opened { port: Port::Client, .. }, .. }),
    In(Link { event: LinkEvent::Opened { port: Port::Election, .. }, .. }),
    In(Link { event: LinkEvent::Opened { port: Port::Quorum, .. }, .. }),
    In(Link { event: LinkEvent::Proved { .. }, .. }),
    In(Link { event: LinkEvent::Bytes(_), .. }),
    In(Link { event: LinkEvent::Drained(_), .. }),
    In(Link { event: LinkEvent::Closed, .. }),
    In(Link { event: LinkEvent::Refused, .. }),
    In(Link { event: LinkEvent::Remembered, .. }),
    In(Disk { result: Ok(DiskReply::Done), .. }),
    In(Disk { result: Ok(DiskReply::Data(_)), .. }),
    In(Disk { result: Ok(DiskReply::Files(_)), .. }),
    In(Disk { result: Err(DiskError::Full), .. }),
    In(Disk { result: Err(DiskError::NotFound), .. }),
    In(Disk { result: Err(DiskError::Io(_)), .. }),
    In(Login { answer: Answer::Continue(_), .. }),
    In(Login { answer: Answer::Proved { .. }, .. }),
    In(Login { answer: Answer::Refused(_), .. }),
    In(Admin(Snapshot)),
    In(Admin(ResetStats)),
    In(Admin(ResetConnectionStats)),
    In(Admin(HandOver(None))),
    In(Admin(HandOver(Some(_)))),
    In(Admin(Resolve(Resolution::Keep))),
    In(Admin(Resolve(Resolution::Follow { .. }))),
    In(Admin(Shed(_))),
    In(Admin(Sync)),
    In(Admin(DesiredSize(Ok(_)))),
    In(Admin(DesiredSize(Err(_)))),
    In(Admin(Leave)),
    In(Admin(Shutdown)),
    In(Admin(Scrub)),
    In(Admin(PrepareRollback(_))),
    In(Admin(MemoryLimit { .. })),
    In(Admin(AdminMemory(_))),
    In(Admin(SocketMemory(_))),
}

/// The steps of the samples. Add new ones at the end, because an older sample holds the start of this list.
fn steps() -> Vec<(Now, Call<'static>)> {
    let disk = |result| Call::Input(Input::Disk { ticket: DiskOpId(300), result });
    let link = |event| Call::Input(Input::Link { link: LinkId(LinkId::ACCEPTED + 9), event });
    let opened = |port, remote: &str| link(LinkEvent::Opened { port, remote: remote.parse().unwrap() });
    let login = |answer| Call::Input(Input::Login { link: LinkId(9), answer });
    let admin = |command| Call::Input(Input::Admin(command));
    let committed = Position { zxid: Zxid(0x2_0000_0007), origin: Some(77) };
    let calls = [
        Call::Start,
        Call::Flush,
        Call::Input(Input::Tick),
        opened(Port::Client, "[fe80::1%3]:2181"),
        opened(Port::Election, "10.0.0.1:98"),
        opened(Port::Quorum, "10.0.0.1:99"),
        link(LinkEvent::Proved { scheme: "x509", id: "CN=Jürgen" }),
        link(LinkEvent::Bytes(b"ruok")),
        link(LinkEvent::Drained(1 << 30)),
        link(LinkEvent::Closed),
        disk(Ok(DiskReply::Done)),
        disk(Ok(DiskReply::Data(Bytes::from_static(b"xyz")))),
        disk(Ok(DiskReply::Files(vec![("log.1".into(), 1 << 40), ("ü".into(), 0)]))),
        disk(Err(DiskError::Full)),
        disk(Err(DiskError::NotFound)),
        disk(Err(DiskError::Io("why".into()))),
        login(Answer::Continue(Token::from("nonce".to_owned()))),
        login(Answer::Proved { name: "ü".into(), token: Token::default() }),
        login(Answer::Refused("why".into())),
        admin(AdminCommand::Snapshot),
        admin(AdminCommand::ResetStats),
        admin(AdminCommand::ResetConnectionStats),
        admin(AdminCommand::HandOver(None)),
        admin(AdminCommand::HandOver(Some(Sid(-3)))),
        admin(AdminCommand::Resolve(Resolution::Keep)),
        admin(AdminCommand::Resolve(Resolution::Follow { server: Sid(2), committed })),
        admin(AdminCommand::Shed(25)),
        admin(AdminCommand::Sync),
        admin(AdminCommand::DesiredSize(Ok(3))),
        admin(AdminCommand::DesiredSize(Err("why".into()))),
        admin(AdminCommand::Leave),
        admin(AdminCommand::Shutdown),
        admin(AdminCommand::Scrub),
        admin(AdminCommand::MemoryLimit { tree_bytes: 7 << 30, process_bytes: 10 << 30 }),
        admin(AdminCommand::AdminMemory(3 << 20)),
        link(LinkEvent::Refused),
        admin(AdminCommand::PrepareRollback(true)),
        admin(AdminCommand::SocketMemory(5 << 20)),
        link(LinkEvent::Remembered),
    ];
    (1..).map(|n| Now { mono_ms: START.mono_ms + 3 * n, wall_ms: START.wall_ms - 70 * n }).zip(calls).collect()
}

/// Encodes the steps as a part without the server's state, which `quorate sim replay` reads but does not replay.
fn new_sample() -> Vec<u8> {
    let (mut body, mut last) = (Vec::new(), START);
    for (now, call) in steps() {
        put_call(&mut body, now, &call, &mut last);
        body.push(0);
    }
    let (version, config) = (quorate_support::version::QUORATE.into(), PeerConfig::default());
    let header =
        Header { version, build: 1, begins: StartPoint::Middle, steps_before: 1, digest: 0, now: START, config };
    [&header.encode()[..], &frame_head(&body), &body].concat()
}

/// Returns the calls of a recording, which must be the first of [`steps`].
fn calls_of(bytes: &[u8]) -> Vec<Call<'_>> {
    let mut recording = Recording::open(bytes).unwrap();
    let read: Vec<_> = std::iter::from_fn(|| recording.next_step()).map(|step| (step.now, step.call)).collect();
    assert_eq!(recording.flaw, None);
    assert_eq!(format!("{read:#?}"), format!("{:#?}", &steps()[..read.len()]));
    read.into_iter().map(|(_, call)| call).collect()
}

fn kept_sample(format: u8) -> Vec<u8> {
    let file = format!("{}/../tests/vectors/releases/format-{format}/inputs.recording", env!("CARGO_MANIFEST_DIR"));
    fs::read(&file).unwrap_or_else(|e| {
        let new = std::env::temp_dir().join(format!("format-{FORMAT}.recording"));
        fs::write(&new, new_sample()).unwrap();
        panic!("{file}: {e}; for a new format, move {} there", new.display())
    })
}

#[test]
fn calls_round_trip() {
    assert_eq!(calls_of(&new_sample()).len(), steps().len());
}

#[test]
fn a_truncated_call_is_refused() {
    for (now, call) in steps() {
        let mut bytes = Vec::new();
        put_call(&mut bytes, now, &call, &mut Now::default());
        for end in 0..bytes.len() {
            assert!(get_call(&mut Reader(&bytes[..end]), &mut Now::default()).is_none(), "{end} bytes of {call:?}");
        }
    }
}

#[test]
fn kept_samples_open_and_have_every_kind_of_call() {
    for format in FIRST_SAMPLED_FORMAT..=FORMAT {
        let bytes = kept_sample(format);
        assert_eq!(Recording::open(&bytes).unwrap().format, format);
        let sampled: Vec<_> = calls_of(&bytes).iter().map(kind).collect();
        let missing: Vec<_> = KINDS.iter().filter(|kind| !sampled.contains(kind)).collect();
        assert!(format < FORMAT || missing.is_empty(), "{missing:?} need a step, a new format number and its sample");
    }
}
