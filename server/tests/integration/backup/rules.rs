//! The pure rules of backups: in the simulator, and on logs that a running server rarely has.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::backup::{LogFiles, LogTail, Status, TailError};
use quorate_core::ids::{SessionId, Zxid};
use quorate_core::wire::records::op;
use quorate_core::wire::txn::{Txn, TxnHeader, encode_record};
use quorate_core::wire::txnlog;
use quorate_sim::{Checks, RunSpec, Verdict, run};
use serde_json::json;

#[test]
fn simulated_runs_restore_a_backup() {
    let restores = |seed| {
        let spec = RunSpec::from_seed(seed);
        let mut checks = Checks::new(&spec);
        let outcome = run(&spec, &mut checks, Default::default());
        assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.violation);
        checks.restores()
    };
    assert!((0..8).filter(|seed| restores(*seed) >= 2).count() >= 4);
}

struct Logs(BTreeMap<Zxid, Vec<u8>>);

impl LogFiles for Logs {
    fn list(&mut self) -> Result<Vec<Zxid>, String> {
        Ok(self.0.keys().copied().collect())
    }

    fn read(&mut self, file: Zxid, offset: u64) -> Result<Bytes, String> {
        Ok(self.0[&file].iter().skip(offset as usize).take(40).copied().collect())
    }
}

/// Reads what follows 1.1 in a history that has 1.1 to 1.2 and 3.1 to 3.2. Zxids are written as epoch and counter.
fn read_after_first(files: &[&[(i64, u32)]]) -> Result<Vec<(i64, u32)>, TailError> {
    let file = |zxids: &&[(i64, u32)]| {
        let mut bytes = txnlog::file_header().to_vec();
        for (epoch, counter) in *zxids {
            let (zxid, mut payload) = (Zxid::new(*epoch, *counter), Vec::new());
            let header = TxnHeader { session: SessionId(1), cxid: 0, zxid, time: 0, kind: op::CREATE_SESSION };
            encode_record(&header, &Txn::CreateSession { timeout: 1 }, None, &mut payload);
            txnlog::encode(&payload, &mut bytes);
        }
        (Zxid::new(zxids[0].0, zxids[0].1), bytes)
    };
    let committed = Zxid::new(3, 2);
    let lineage = json!({"complete_from": 0, "ends": [{"zxid": Zxid::new(1, 2)}, {"zxid": committed}]});
    let status = Status { committed, digest: 0, time: 0, lineage: serde_json::from_value(lineage).unwrap() };
    let (mut logs, mut tail) = (Logs(files.iter().map(file).collect()), LogTail::new(Zxid::new(1, 1)));
    let mut found = Vec::new();
    while tail.after() < committed {
        found.extend(tail.read(&status, &mut logs)?.iter().map(|record| (record.zxid.epoch(), record.zxid.counter())));
    }
    Ok(found)
}

#[test]
fn the_feed_skips_uncommitted_records_and_stops_at_gaps() {
    let with_uncommitted: &[&[_]] = &[&[(1, 1), (1, 2), (1, 3)], &[(2, 1)], &[(3, 1), (3, 2), (3, 3)]];
    assert_eq!(read_after_first(with_uncommitted), Ok(vec![(1, 1), (1, 2), (3, 1), (3, 2)]));
    // The zxids alone cannot show that the end of epoch 1 is missing.
    assert_eq!(read_after_first(&[&[(1, 1)], &[(3, 1), (3, 2)]]), Err(TailError::Unavailable));
    assert_eq!(read_after_first(&[&[(1, 1), (1, 2), (3, 2)]]), Err(TailError::Unavailable));
    assert_eq!(read_after_first(&[&[(3, 1), (3, 2)]]), Err(TailError::Unavailable));
}
