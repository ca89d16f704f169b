//! Checks that the requests of one connection take effect in order, however slowly the client reads.

use quorate_core::config::PeerConfig;
use quorate_core::wire::client::Request;

use crate::front::standalone::client::server;

#[test]
fn read_of_a_slow_client_does_not_see_its_later_write() {
    let mut cfg = PeerConfig::default();
    cfg.limits.client_output_bytes = 10;
    let (mut s, mut client) = server(cfg);
    let path = || Some("/zookeeper".into());
    s.hold();
    client.send(&mut s, &Request::SetData { path: path(), data: Some(b"before"), version: -1 });
    let read = client.send(&mut s, &Request::GetData { path: path(), watch: false });
    client.send(&mut s, &Request::SetData { path: path(), data: Some(b"behind"), version: -1 });
    assert_eq!(s.release(2), 2);
    let replies = [client.take(&mut s), client.take(&mut s)].concat();
    let reply = replies.iter().find(|reply| reply.xid == read).expect("the read must be answered");
    assert!(reply.body[4..].starts_with(b"before"), "the read must not see the second write");
}
