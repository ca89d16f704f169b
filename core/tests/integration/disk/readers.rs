//! Tests reading the log and snapshots from disk, as a leader does to synchronise a learner.

use quorate_core::disk::{DiskEvent, LogEnd, ReaderId};
use quorate_core::event::Dir;
use quorate_core::ids::Zxid;
use quorate_core::wire::snapshot::StreamDecoder;

use crate::disk::harness::{Memory, Rig, body, config, payload, with_history, z};

/// Reads the log after `after`. Returns the zxids of the records and how the read ended.
pub(crate) fn read(rig: &mut Rig, after: Zxid) -> (Vec<Zxid>, LogEnd) {
    rig.events.clear();
    let reader = rig.call(|d, out| d.open_log(after, out));
    read_to_end(rig, reader)
}

pub(crate) fn read_to_end(rig: &mut Rig, reader: ReaderId) -> (Vec<Zxid>, LogEnd) {
    let mut zxids = Vec::new();
    loop {
        rig.settle().expect("no power loss is scheduled");
        let Some(DiskEvent::LogRecords { reader: r, chunk }) = rig.events.pop() else {
            panic!("every read request must produce an event")
        };
        assert_eq!(r, reader);
        for record in &chunk.records {
            assert_eq!(record.payload, payload(record.zxid));
            zxids.push(record.zxid);
        }
        if chunk.ends != LogEnd::More {
            rig.call(|d, _| d.close_reader(reader));
            return (zxids, chunk.ends);
        }
        rig.call(|d, out| {
            d.read_next(reader, out);
            d.read_next(reader, out);
        });
    }
}

#[test]
fn log_reader_returns_later_records_and_detects_gaps() {
    let mut rig = with_history(&config(), 6);
    rig.snapshot(z(1, 6));
    rig.append(&[z(1, 7), z(1, 8)]);
    rig.settle().expect("no power loss is scheduled");
    rig.append(&[z(3, 1)]);
    rig.settle().expect("no power loss is scheduled");
    let all: Vec<Zxid> = (1..=8).map(|c| z(1, c)).chain([z(3, 1)]).collect();
    assert_eq!(read(&mut rig, z(0, 0)), (all.clone(), LogEnd::Last));
    assert_eq!(read(&mut rig, z(1, 4)), (all[4..].to_vec(), LogEnd::Last));
    assert_eq!(read(&mut rig, z(1, 6)), (all[6..].to_vec(), LogEnd::Last));
    assert_eq!(read(&mut rig, z(3, 1)), (vec![], LogEnd::Last));
    assert!(read(&mut rig, z(1, 9)).1 == LogEnd::Gap, "not in this history");
    assert!(read(&mut rig, z(2, 5)).1 == LogEnd::Gap, "not in this history");
    assert!(read(&mut rig, z(4, 4)).1 == LogEnd::Gap, "beyond the end of the log");
    // After a restart the log before the snapshot can still be read, but its beginning has not been verified.
    let mut rig = Rig::recover(&config(), rig.store);
    assert_eq!(rig.recovered().snapshot, z(1, 6));
    assert_eq!(read(&mut rig, z(1, 2)), (all[2..].to_vec(), LogEnd::Last));
    assert!(read(&mut rig, z(0, 0)).1 == LogEnd::Gap);
    // A record that is not durable yet does not disturb the read.
    rig.append(&[z(3, 2)]);
    assert_eq!(read(&mut rig, z(1, 8)).0.first(), Some(&z(3, 1)));
}

#[test]
fn log_restarts_after_an_installed_snapshot() {
    let mut rig = with_history(&config(), 3);
    rig.incoming(z(2, 5));
    rig.settle().expect("no power loss is scheduled");
    rig.append(&[z(2, 6)]);
    rig.settle().expect("no power loss is scheduled");
    assert_eq!(read(&mut rig, z(2, 5)), (vec![z(2, 6)], LogEnd::Last));
    assert!(read(&mut rig, z(1, 3)).1 == LogEnd::Gap, "ZOOKEEPER-2846");
}

pub(crate) fn read_snapshot(rig: &mut Rig, reader: ReaderId) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        rig.events.clear();
        rig.call(|d, out| d.read_next(reader, out));
        rig.settle().expect("no power loss is scheduled");
        match rig.events.pop() {
            Some(DiskEvent::SnapData { bytes: b, end, .. }) => {
                bytes.extend_from_slice(&b);
                if end {
                    return Some(bytes);
                }
            }
            Some(DiskEvent::ReaderFailed { .. }) => return None,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn snapshot_reader_returns_the_body_and_fails_before_the_end_if_corrupt() {
    for chunk in [1, 7, 100, 220, 230, 4096] {
        let mut cfg = config();
        cfg.storage.chunk_bytes = chunk;
        let mut rig = with_history(&cfg, 3);
        assert_eq!(rig.call(|d, out| d.open_snapshot(out)).map(|r| r.1), Some(z(0, 0)));
        rig.snapshot(z(1, 3));
        rig.settle().expect("no power loss is scheduled");
        let (reader, zxid) = rig.call(|d, out| d.open_snapshot(out)).expect("a snapshot");
        assert_eq!(zxid, z(1, 3));
        let mut stream = read_snapshot(&mut rig, reader).expect("the snapshot is intact");
        assert_eq!(stream, body(z(1, 3)), "chunks of {chunk}");
        stream.extend_from_slice(b"\0\0\0\x0aBenWasHere");
        let done = StreamDecoder::new().feed(&stream, &mut Memory::default()).expect("valid");
        assert_eq!(done, (stream.len(), stream.len() - 14, true));
        rig.store.edit(Dir::Data, "snapshot.100000003", |b| b[60] ^= 1);
        let (reader, _) = rig.call(|d, out| d.open_snapshot(out)).expect("a snapshot");
        assert_eq!(read_snapshot(&mut rig, reader), None, "chunks of {chunk}");
    }
}
