//! The two endpoints of a test case: one accepts and one connects. Both receive all outstanding events before they
//! halt.

use quorate_core::event::{Action, Halt, Outbox, Port};
use quorate_core::ids::LinkId;

use crate::contract::machines::{Fact, Rule};
use crate::contract::properties::{LinkHistory, check_links};
use crate::contract::worlds::{Facts, World, rule};

/// Returns test data whose bytes vary with their position, so that lost or reordered bytes are detected.
pub(crate) fn pattern(length: usize) -> Vec<u8> {
    // Copying is much faster than computing every byte in an unoptimised build.
    const PERIOD: usize = 251 * 256;
    let period: Vec<u8> = (0..length.min(PERIOD)).map(|i| (i / 251 + i) as u8).collect();
    let mut bytes = period.repeat(length.div_ceil(PERIOD));
    bytes.truncate(length);
    bytes
}

/// Returns a machine that accepts links and passes the events of the quorum port to `f`. It halts when the dialer tells
/// it to.
pub(crate) fn listener(mut f: impl FnMut(&Fact, &mut Outbox) + Send + 'static) -> Rule {
    let mut fence = None;
    rule(move |fact, out| match fact {
        Fact::Started(_) => {
            // Listening twice on a port must be harmless.
            for port in [Port::Quorum, Port::Election, Port::Quorum] {
                out.push(Action::Listen(port));
            }
            f(fact, out);
        }
        Fact::Opened(link, Port::Election, _) => {
            fence = Some(*link);
            out.send(*link, b"?");
        }
        Fact::Bytes(link, _) if fence == Some(*link) => out.push(Action::Halt(Halt::Shutdown)),
        fact if fence.is_none() || fact.link() != fence => f(fact, out),
        _ => {}
    })
}

/// Returns a machine that connects. When `f` returns true, a round trip on a final link to the election port (the
/// fence) lets outstanding events arrive, and then both machines halt.
pub(crate) fn dialer(mut f: impl FnMut(&Fact, &mut Outbox) -> bool + Send + 'static) -> Rule {
    let mut fence: Option<LinkId> = None;
    let mut election = None;
    rule(move |fact, out| {
        if let Fact::Started(addresses) = fact {
            election = Some(addresses.election.as_str().into());
        }
        match fact {
            Fact::Bytes(link, _) if fence == Some(*link) => {
                out.send(*link, b"!");
                out.push(Action::Halt(Halt::Shutdown));
            }
            fact if fence.is_some() && fact.link() == fence => {}
            fact => {
                if f(fact, out) && fence.is_none() {
                    fence = election.as_ref().map(|address| out.connect(Port::Election, address));
                }
            }
        }
    })
}

/// Returns a [`dialer`] that opens one link to the quorum port when it starts.
pub(crate) fn dials_once(mut f: impl FnMut(&Fact, &mut Outbox) -> bool + Send + 'static) -> Rule {
    dialer(move |fact, out| {
        if let Fact::Started(addresses) = fact {
            connect(out, &addresses.quorum);
        }
        f(fact, out)
    })
}

/// Connects to the quorum port.
pub(crate) fn connect(out: &mut Outbox, address: &str) -> LinkId {
    out.connect(Port::Quorum, &address.into())
}

/// Runs a case with each seed, checks the properties common to all cases, and passes the facts to `check`.
pub(crate) fn for_each_seed<W: World>(world: &mut W, case: impl FnMut(u64) -> [Rule; 2], check: impl FnMut(Facts)) {
    run_seeds(world, W::SEEDS, case, check);
}

pub(crate) fn run_seeds<W: World>(
    world: &mut W,
    count: u64,
    mut case: impl FnMut(u64) -> [Rule; 2],
    mut check: impl FnMut(Facts),
) {
    for seed in 0..count {
        let facts = world.run(seed, case(seed).into());
        for all in &facts {
            check_links(all);
        }
        check(facts);
    }
}

/// Returns a machine's links in order of creation, without the fence.
pub(crate) fn links(facts: &[Fact]) -> Vec<LinkHistory> {
    let mut known = check_links(facts);
    let mut order = Vec::new();
    let fence = facts.iter().rev().find_map(|f| matches!(f, Fact::Opened(_, Port::Election, _)).then(|| f.link()));
    for link in facts.iter().filter_map(Fact::link) {
        if let Some(story) = known.remove(&link).filter(|_| Some(Some(link)) != fence) {
            order.push(story);
        }
    }
    order
}

/// Sends `all` in chunks, alternating between shared and copied buffers.
pub(crate) fn send_mixed(out: &mut Outbox, link: LinkId, all: &[u8]) {
    for (i, chunk) in all.chunks(30_000).enumerate() {
        match i % 3 {
            0 => out.send_shared(link, chunk.to_vec().into()),
            1 => out.send(link, chunk),
            _ => chunk.chunks(100).for_each(|p| out.send_shared(link, p.to_vec().into())),
        }
    }
}

/// Returns two machines connected by two links: a control link for one-byte messages, and the link under test.
pub(crate) fn two_links(
    mut accepting: impl FnMut(&LinkPair, &Fact, &mut Outbox) + Send + 'static,
    mut connecting: impl FnMut(&LinkPair, &Fact, &mut Outbox) -> bool + Send + 'static,
) -> [Rule; 2] {
    let mut known: Vec<LinkId> = Vec::new();
    let accepts = listener(move |fact, out| {
        if let Fact::Opened(link, ..) = fact {
            known.push(*link);
        }
        if let [control, rest @ ..] = &known[..] {
            accepting(&LinkPair { control: *control, tested: rest.first().copied() }, fact, out);
        }
    });
    let (mut address, mut pair) = (String::new(), LinkPair::default());
    let connects = dialer(move |fact, out| {
        match fact {
            Fact::Started(addresses) => {
                address = addresses.quorum.clone();
                pair.control = connect(out, &address);
            }
            // Open the second link only after a reply on the control link, so that the control link is accepted first.
            Fact::Opened(link, ..) if *link == pair.control => out.send(*link, b"h"),
            Fact::Bytes(link, _) if *link == pair.control && pair.tested.is_none() => {
                pair.tested = Some(connect(out, &address));
                return false;
            }
            _ => {}
        }
        pair.tested.is_some() && connecting(&pair, fact, out)
    });
    [accepts, connects]
}

/// The control link and the link under test that [`two_links`] opens.
#[derive(Clone, Copy, Default)]
pub(crate) struct LinkPair {
    pub(crate) control: LinkId,
    pub(crate) tested: Option<LinkId>,
}

impl LinkPair {
    pub(crate) fn is_tested_link(&self, fact: &Fact) -> bool {
        self.tested.is_some() && fact.link() == self.tested
    }
    /// Returns the control message in `fact`, if there is one.
    pub(crate) fn control_message<'a>(&self, fact: &'a Fact) -> Option<&'a [u8]> {
        match fact {
            Fact::Bytes(link, bytes) if *link == self.control => Some(bytes),
            _ => None,
        }
    }
}
