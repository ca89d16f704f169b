//! How links open, carry bytes, apply backpressure and close.

use bytes::Bytes;
use quorate_core::error::CloseReason;
use quorate_core::event::{Action, Halt, Outbox, Port};
use quorate_core::ids::LinkId;

use crate::contract::both;
use crate::contract::endpoints::{
    LinkPair, connect, dialer, dials_once, for_each_seed, links, listener, pattern, send_mixed, two_links,
};
use crate::contract::machines::Fact;
use crate::contract::properties::check_both_ends;
use crate::contract::worlds::{Real, Simulated, World, rule};

both!(Simulated, Real:
    a_link_is_opened_at_both_ends,
    failed_connect_is_reported_as_closed,
    link_closed_before_opening_reports_no_events,
    sends_before_open_are_dropped,
    bytes_arrive_intact_and_drained_counts_add_up,
    close_by_the_dialer_follows_sent_bytes,
    close_by_the_listener_follows_sent_bytes,
    queued_bytes_are_sent_before_shutdown,
    a_close_while_the_other_end_sends,
    response_survives_a_close_with_unread_input,
    both_ends_close_at_once,
    a_paused_link_is_not_read,
    close_of_a_paused_link_is_reported_after_its_bytes,
    paused_receiver_applies_backpressure,
    link_ids_are_never_reused,
    unlisten_keeps_open_links,
);

fn a_link_is_opened_at_both_ends<W: World>(world: &mut W) {
    let case = |_| [listener(|_, _| {}), dials_once(|fact, _| matches!(fact, Fact::Opened(..)))];
    for_each_seed(world, case, |facts| {
        let Fact::Started(addresses) = &facts[1][0] else { panic!("{:?}", facts[1]) };
        let remote = facts[1].iter().find_map(|f| match f {
            Fact::Opened(_, Port::Quorum, remote) => Some(remote.port().to_string()),
            _ => None,
        });
        assert!(
            addresses.quorum.ends_with(&format!(":{}", remote.unwrap())),
            "the remote address must be the one that was dialled"
        );
        assert!(facts[0].iter().any(|f| matches!(f, Fact::Opened(_, Port::Quorum, _))));
    });
}

fn failed_connect_is_reported_as_closed<W: World>(world: &mut W) {
    let case = |_| {
        let mut closed = 0;
        let accepts = listener(|_, _| {});
        let connects = dialer(move |fact, out| {
            if let Fact::Started(addresses) = fact {
                addresses.unreachable.iter().for_each(|a| _ = connect(out, a));
            }
            closed += usize::from(matches!(fact, Fact::Closed(_)));
            closed == 3
        });
        [accepts, connects]
    };
    for_each_seed(world, case, |facts| {
        assert!(links(&facts[1]).iter().all(|l| !l.opened && l.close_reported));
        assert!(links(&facts[0]).is_empty());
    });
}

fn link_closed_before_opening_reports_no_events<W: World>(world: &mut W) {
    let case = |_| {
        let mut second = None;
        let connects = dialer(move |fact, out| {
            if let Fact::Started(addresses) = fact {
                let first = connect(out, &addresses.quorum);
                out.close(first, CloseReason::Done);
                second = Some(connect(out, &addresses.quorum));
            }
            matches!(fact, Fact::Opened(link, ..) if Some(*link) == second)
        });
        [listener(|_, _| {}), connects]
    };
    for_each_seed(world, case, |facts| {
        let first = &links(&facts[1])[0];
        assert!(first.closed && !first.opened && !first.close_reported);
    });
}

fn sends_before_open_are_dropped<W: World>(world: &mut W) {
    let case = |_| {
        let accepts = listener(|fact, out| {
            if let Fact::Bytes(link, bytes) = fact {
                out.send(*link, bytes);
            }
        });
        let connects = dialer(|fact, out| {
            match fact {
                Fact::Started(addresses) => {
                    let link = connect(out, &addresses.quorum);
                    out.send(link, b"early");
                }
                Fact::Opened(link, ..) => out.send(*link, b"x"),
                _ => {}
            }
            matches!(fact, Fact::Bytes(..))
        });
        [accepts, connects]
    };
    for_each_seed(world, case, |facts| assert_eq!(links(&facts[0])[0].received, b"x"));
}

const LARGE_PAYLOAD: usize = 3 << 20;

fn bytes_arrive_intact_and_drained_counts_add_up<W: World>(world: &mut W) {
    let case = |_| {
        // Both ends send a lot at once. Each sends one more byte when its data has drained and it has received as much.
        let side = || {
            let (mut received, mut drained, mut done) = (0, 0, false);
            move |fact: &Fact, out: &mut Outbox| {
                match fact {
                    Fact::Opened(link, ..) => send_mixed(out, *link, &pattern(LARGE_PAYLOAD)),
                    Fact::Bytes(_, bytes) => received += bytes.len(),
                    Fact::Drained(_, n) => drained += n,
                    _ => {}
                }
                if !done && received >= LARGE_PAYLOAD && drained == LARGE_PAYLOAD {
                    done = true;
                    out.send(fact.link().unwrap(), b".");
                }
                done && received > LARGE_PAYLOAD
            }
        };
        let mut accepting = side();
        [listener(move |fact, out| _ = accepting(fact, out)), dials_once(side())]
    };
    for_each_seed(world, case, |facts| {
        let (one, other) = (links(&facts[0]).remove(0), links(&facts[1]).remove(0));
        for (from, to) in [(&one, &other), (&other, &one)] {
            assert!(to.received.len() >= LARGE_PAYLOAD && from.drained >= LARGE_PAYLOAD);
            check_both_ends(from, to);
        }
    });
}

fn close_by_the_dialer_follows_sent_bytes<W: World>(world: &mut W) {
    let case = |_| {
        two_links(
            |pair, fact, out| match fact {
                Fact::Closed(_) if pair.is_tested_link(fact) => out.send(pair.control, b"c"),
                fact if pair.control_message(fact).is_some() => out.send(pair.control, b"h"),
                _ => {}
            },
            |pair, fact, out| {
                if let Fact::Opened(link, ..) = fact
                    && pair.is_tested_link(fact)
                {
                    send_mixed(out, *link, &pattern(LARGE_PAYLOAD));
                    out.close(*link, CloseReason::Done);
                    // The link is closed, so this send must be ignored.
                    out.send(*link, b"too late");
                }
                pair.control_message(fact).is_some()
            },
        )
    };
    for_each_seed(world, case, |facts| {
        let (to, from) = (&links(&facts[0])[1], &links(&facts[1])[1]);
        assert!(from.closed && to.close_reported && to.received == pattern(LARGE_PAYLOAD));
        check_both_ends(from, to);
    });
}

fn close_by_the_listener_follows_sent_bytes<W: World>(world: &mut W) {
    let case = |_| {
        let accepts = listener(|fact, out| {
            if let Fact::Opened(link, ..) = fact {
                send_mixed(out, *link, &pattern(LARGE_PAYLOAD));
                out.close(*link, CloseReason::Done);
            }
        });
        [accepts, dials_once(|fact, _| matches!(fact, Fact::Closed(_)))]
    };
    for_each_seed(world, case, |facts| {
        let to = &links(&facts[1])[0];
        assert!(to.close_reported && to.received == pattern(LARGE_PAYLOAD));
    });
}

fn queued_bytes_are_sent_before_shutdown<W: World>(world: &mut W) {
    let case = |_| {
        let halt = |out: &mut Outbox| out.push(Action::Halt(Halt::Shutdown));
        let accepts = rule(move |fact, out| match fact {
            Fact::Started(_) => [Port::Quorum, Port::Election].into_iter().for_each(|p| out.push(Action::Listen(p))),
            Fact::Opened(link, ..) => {
                out.send(*link, &pattern(100_000));
                halt(out);
            }
            _ => {}
        });
        let connects = rule(move |fact, out| match fact {
            Fact::Started(addresses) => _ = connect(out, &addresses.quorum),
            Fact::Closed(_) => halt(out),
            _ => {}
        });
        [accepts, connects]
    };
    for_each_seed(world, case, |facts| assert!(links(&facts[1])[0].received == pattern(100_000)));
}

fn a_close_while_the_other_end_sends<W: World>(world: &mut W) {
    let case = |_| {
        let accepts = listener(|fact, out| {
            if let Fact::Bytes(link, _) = fact {
                out.close(*link, CloseReason::TooSlow);
            }
        });
        let connects = dials_once(|fact, out| {
            match fact {
                Fact::Opened(link, ..) => (0..8).for_each(|_| send_mixed(out, *link, &pattern(LARGE_PAYLOAD))),
                Fact::Closed(link) => {
                    // Actions on a link that has already closed must be harmless.
                    out.send(*link, b"too late");
                    out.push(Action::Resume(*link));
                    out.close(*link, CloseReason::Done);
                }
                _ => {}
            }
            matches!(fact, Fact::Closed(_))
        });
        [accepts, connects]
    };
    for_each_seed(world, case, |facts| {
        assert!(links(&facts[0])[0].closed && links(&facts[1])[0].close_reported);
        check_both_ends(&links(&facts[0])[0], &links(&facts[1])[0]);
    });
}

fn response_survives_a_close_with_unread_input<W: World>(world: &mut W) {
    let case = |_| {
        let accepts = listener(|fact, out| {
            if let Fact::Bytes(link, _) = fact {
                out.send(*link, &pattern(LARGE_PAYLOAD));
                out.close(*link, CloseReason::Done);
            }
        });
        let connects = dials_once(|fact, out| {
            match fact {
                Fact::Opened(link, ..) => out.send(*link, b"x"),
                // Closing a socket with unread bytes would reset the connection and discard the response.
                Fact::Bytes(link, _) => out.send(*link, &[7; 5000]),
                _ => {}
            }
            matches!(fact, Fact::Closed(_))
        });
        [accepts, connects]
    };
    for_each_seed(world, case, |facts| assert!(links(&facts[1])[0].received == pattern(LARGE_PAYLOAD)));
}

fn both_ends_close_at_once<W: World>(world: &mut W) {
    const LINKS: usize = 20;
    let case = |_| {
        let mut opened = 0;
        let connects = dialer(move |fact, out| {
            match fact {
                Fact::Started(addresses) => (0..LINKS).for_each(|_| _ = connect(out, &addresses.quorum)),
                Fact::Opened(link, ..) => {
                    out.close(*link, CloseReason::Done);
                    opened += 1;
                }
                _ => {}
            }
            opened == LINKS
        });
        let accepts = listener(|fact, out| {
            if let Fact::Opened(link, ..) = fact {
                out.close(*link, CloseReason::Done);
            }
        });
        [accepts, connects]
    };
    for_each_seed(world, case, |facts| {
        for all in &facts {
            assert!(links(all).iter().all(|l| l.opened && l.closed && !l.close_reported));
        }
    });
}

/// Returns an accepting end that pauses the link under test until the control link tells it to resume. It reports on
/// the control link when it has read `expected` bytes or the link closes.
fn reader(expected: usize) -> impl FnMut(&LinkPair, &Fact, &mut Outbox) + Send {
    let mut received = 0;
    move |pair, fact, out| match fact {
        Fact::Opened(link, ..) if pair.is_tested_link(fact) => out.push(Action::Pause(*link)),
        Fact::Bytes(_, bytes) if pair.is_tested_link(fact) => {
            received += bytes.len();
            if received == expected {
                out.send(pair.control, b"d");
            }
        }
        Fact::Closed(_) if pair.is_tested_link(fact) => out.send(pair.control, b"c"),
        fact => match (pair.control_message(fact), pair.tested) {
            (Some(b"r"), Some(link)) => out.push(Action::Resume(link)),
            (Some(_), _) => out.send(pair.control, b"w"),
            _ => {}
        },
    }
}

fn a_paused_link_is_not_read<W: World>(world: &mut W) {
    let case = |_| {
        two_links(reader(1000), |pair, fact, out| {
            match fact {
                Fact::Opened(link, ..) if pair.is_tested_link(fact) => out.send(*link, &pattern(1000)),
                Fact::Drained(..) if pair.is_tested_link(fact) => out.send(pair.control, b"t"),
                _ => {}
            }
            if pair.control_message(fact) == Some(b"w") {
                out.send(pair.control, b"r");
            }
            pair.control_message(fact) == Some(b"d")
        })
    };
    for_each_seed(world, case, |facts| {
        let resumed = facts[0].iter().position(|f| matches!(f, Fact::Resume(_))).unwrap();
        let first = facts[0].iter().position(|f| matches!(f, Fact::Bytes(_, b) if b.len() > 100)).unwrap();
        assert!(resumed < first);
        assert!(links(&facts[0])[1].received == pattern(1000));
    });
}

fn close_of_a_paused_link_is_reported_after_its_bytes<W: World>(world: &mut W) {
    let case = |_| {
        two_links(reader(usize::MAX), |pair, fact, out| {
            if let Fact::Opened(link, ..) = fact
                && pair.is_tested_link(fact)
            {
                out.send(*link, &pattern(1000));
                out.close(*link, CloseReason::Done);
                out.send(pair.control, b"t");
            }
            if pair.control_message(fact) == Some(b"w") {
                out.send(pair.control, b"r");
            }
            pair.control_message(fact) == Some(b"c")
        })
    };
    for_each_seed(world, case, |facts| {
        let to = &links(&facts[0])[1];
        assert!(to.close_reported && to.received == pattern(1000));
    });
}

fn paused_receiver_applies_backpressure<W: World>(world: &mut W) {
    /// More bytes than the socket buffers can hold.
    const FLOOD: usize = 96 << 20;
    let flood = Bytes::from(pattern(FLOOD));
    let case = |_| {
        let flood = flood.clone();
        let (mut drained, mut asked, mut read) = (0, false, false);
        two_links(reader(FLOOD), move |pair, fact, out| {
            match fact {
                Fact::Opened(link, ..) if pair.is_tested_link(fact) => out.send_shared(*link, flood.clone()),
                Fact::Drained(_, n) if pair.is_tested_link(fact) => {
                    drained += n;
                    if !std::mem::replace(&mut asked, true) {
                        out.send(pair.control, b"t");
                    }
                }
                _ => {}
            }
            match pair.control_message(fact) {
                Some(b"w") => {
                    assert!(drained < FLOOD, "everything drained although the receiver is paused");
                    out.send(pair.control, b"r");
                }
                Some(word) => read = word == b"d",
                None => {}
            }
            read && drained == FLOOD
        })
    };
    for seed in 0..W::SEEDS.min(2) {
        let facts = world.run(seed, case(seed).into());
        assert!(links(&facts[0])[1].received == flood);
    }
}

fn link_ids_are_never_reused<W: World>(world: &mut W) {
    const LINKS: usize = 60;
    let case = |_| {
        let (mut address, mut opened) = (String::new(), 0);
        let connects = dialer(move |fact, out| {
            match fact {
                Fact::Started(addresses) => {
                    address = addresses.quorum.clone();
                    connect(out, &address);
                }
                Fact::Opened(link, ..) => {
                    opened += 1;
                    out.close(*link, CloseReason::Done);
                    connect(out, &address);
                }
                _ => {}
            }
            opened == LINKS
        });
        [listener(|_, _| {}), connects]
    };
    // `check_links` fails if a link id is reused.
    for_each_seed(world, case, |facts| assert!(links(&facts[0]).len() >= LINKS));
}

fn unlisten_keeps_open_links<W: World>(world: &mut W) {
    let case = |_| {
        let accepts = listener(|fact, out| {
            if let Fact::Bytes(link, _) = fact {
                out.push(Action::Unlisten(Port::Quorum));
                out.send(*link, b"done");
            }
        });
        let (mut address, mut first, mut refused) = (String::new(), LinkId::default(), false);
        let mut stray = None;
        let connects = dialer(move |fact, out| {
            match fact {
                Fact::Started(addresses) => {
                    address = addresses.quorum.clone();
                    first = connect(out, &address);
                }
                Fact::Opened(link, ..) if *link == first => out.send(first, b"x"),
                // A process that another test is spawning shares the socket until it calls `exec`.
                Fact::Opened(link, ..) => stray = Some(*link),
                Fact::Closed(link) if stray == Some(*link) => _ = connect(out, &address),
                Fact::Bytes(..) if !refused => _ = connect(out, &address),
                Fact::Closed(link) if *link != first => {
                    refused = true;
                    out.send(first, b"y");
                }
                _ => {}
            }
            refused && matches!(fact, Fact::Bytes(..))
        });
        [accepts, connects]
    };
    for_each_seed(world, case, |facts| {
        let [first, .., last] = &links(&facts[1])[..] else { panic!("{:?}", facts[1]) };
        assert!(first.opened && !first.close_reported);
        assert!(!last.opened && last.close_reported);
        assert_eq!(links(&facts[0]).len(), 1, "no further link may be accepted");
    });
}
