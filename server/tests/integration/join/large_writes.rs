//! Writes while the servers' limits on requests differ, as in a rolling restart that changes them.

use quorate_client::Error;

use super::Cluster;
use crate::support::TIMEOUT;

#[test]
fn a_write_above_the_limit_of_the_leader_fails_and_spares_other_clients() {
    let mut cluster = Cluster::new();
    cluster.settings = "jute.maxbuffer=10000\n".into();
    (1..=3).for_each(|id| cluster.start(id, 3));
    cluster.await_voters(3);
    cluster.settings.clear();
    cluster.restart(1, 3);
    let (writer, bystander) = (cluster.connect([1]), cluster.connect([1]));
    [&writer, &bystander].into_iter().for_each(|client| client.wait_for_connection(TIMEOUT).unwrap());
    assert!(matches!(writer.set("/", Some(&vec![0; 100_000]), -1), Err(Error::Lost(_))));
    assert_eq!(bystander.set("/", Some(b"small"), -1).unwrap().version, 1);
    assert!(cluster.running[&1].log().contains("large_write"));
}
