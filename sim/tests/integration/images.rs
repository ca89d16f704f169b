//! Tests that a serialised and deserialised server behaves identically, which shows that its serialised form contains
//! all of its state.

use quorate_core::config::PeerConfig;
use quorate_core::event::{Input, LinkEvent, Outbox, Port};
use quorate_core::ids::{LinkId, Now};
use quorate_core::peer::Peer;
use quorate_sim::Options;
use quorate_sim::check::Checks;

#[test]
fn deserialised_server_behaves_identically() {
    for seed in 0..60 {
        let mut spec = quorate_sim::RunSpec::from_seed(seed);
        // An image leaves out what is only reported: the counters of metrics, and the threshold for slow requests.
        spec.checks.monitoring = false;
        spec.set_setting("slow_request", 0).expect("a setting");
        let plain = quorate_sim::run(&spec, &mut Checks::new(&spec), Options::default());
        let mut steps = 0;
        let mut round_trip = |peer: &mut Peer, out: &mut Outbox| {
            steps += 1;
            if steps % 61 == 0 {
                let bytes = postcard::to_vec(&(&*peer, &*out)).expect("a server can be serialised");
                (*peer, *out) = postcard::from_bytes(&bytes).expect("a server can be deserialised");
            }
        };
        let options = Options { between: Some(&mut round_trip), ..Options::default() };
        let again = quorate_sim::run(&spec, &mut Checks::new(&spec), options);
        assert_eq!((plain.digest, plain.verdict), (again.digest, again.verdict), "seed {seed}: {:?}", again.violation);
    }
}

#[test]
fn ipv6_address_keeps_its_scope_id() {
    let address = "[fe80::1%3]:40000";
    let (now, mut out) = (Now::default(), Outbox::new());
    let mut peer = Peer::new(PeerConfig::default(), now);
    peer.start(now, &mut out);
    let event = LinkEvent::Opened { port: Port::Client, remote: address.parse().expect("an address") };
    peer.gather(now, Input::Link { link: LinkId(LinkId::ACCEPTED), event }, &mut out);
    let read: Peer = postcard::from_bytes(&postcard::to_vec(&peer).expect("serialises")).expect("deserialises");
    assert!(format!("{read:?}").contains(address), "{read:?}");
}
