//! The kept data directories of an ensemble that ran with `--join` (`tests/vectors/releases/README.md`).

use std::fs::File;
use std::process::Command;

use quorate_core::join::SIZE_NODE;

use super::{Cluster, Writer};
use crate::support::eventually;

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/releases/0.2.0/joined/.");
/// The directories hold the members' addresses, so this test cannot choose its ports.
const FIRST_PORT: u16 = 7181;

#[test]
fn an_ensemble_of_an_earlier_release_continues() {
    // Concurrent test runs take turns with the ports.
    let turn = File::open(std::env::temp_dir()).unwrap();
    turn.lock().unwrap();
    let mut cluster = Cluster { first_port: FIRST_PORT, ..Cluster::new() };
    assert!(Command::new("cp").args(["-R", SAMPLE, &cluster.dir.file("")]).status().unwrap().success());
    // Empty servers would found an ensemble of one.
    let list = cluster.list(1..=3);
    (1..=3).for_each(|id| cluster.start_with(id, &["--join", &list, "--size", "1"]));
    cluster.await_voters(3);
    for id in 1..=3 {
        let client = cluster.connect([id]);
        for (path, value) in [("/sample", "kept"), (SIZE_NODE, "3")] {
            let (data, _) = eventually("a read", || client.get(path, false).ok());
            assert_eq!(data.as_deref(), Some(value.as_bytes()), "{path} on server {id}");
        }
        client.close();
    }
    let writer = Writer::start(&cluster);
    writer.verify(&cluster, 3);
}
