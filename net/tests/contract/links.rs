//! Tests behaviour specific to real sockets: half-closed clients, resets, limits and timeouts. The contract shared with
//! simulated links is tested in `server/tests/integration/contract`.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::world::{Seen, TIMEOUT, TestServer, client, loopback, read_all};
use quorate_core::error::CloseReason;
use quorate_core::error::Timeout;
use quorate_core::event::{Action, AdminCommand, Halt, Outbox, Port};
use quorate_net::{Bind, ExitReason, Limits, Ports};

fn echo(seen: &Seen, out: &mut Outbox) {
    if let Seen::Bytes(link, bytes) = seen {
        out.send(*link, bytes);
    }
}

/// Returns a byte pattern that reveals reordered or missing data.
fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|i| (i / 251 + i) as u8).collect()
}

#[test]
fn close_times_out_if_the_client_does_not_read() {
    let world = TestServer::start(|seen, out| {
        if let Seen::Bytes(link, _) = seen {
            out.send(*link, &vec![1; 64 << 20]);
            out.close(*link, CloseReason::TooSlow);
        }
    });
    let mut stream = world.client();
    stream.write_all(b"x").unwrap();
    // Detect the reset through the socket's error state, without reading.
    let until = Instant::now() + TIMEOUT;
    while stream.take_error().unwrap().is_none() {
        assert!(Instant::now() < until, "the server did not close a client that does not read");
        thread::sleep(Duration::from_millis(5));
        if stream.write(b"y").is_err() {
            break;
        }
    }
    assert!(read_all(&mut stream).0.len() < 64 << 20);
}

/// The length of a response that exceeds the socket buffers, in bytes.
const LONG_RESPONSE_BYTES: usize = 24 << 20;

/// Sends a long response to each client that writes, and closes the link normally.
fn long_responses(limits: Limits) -> TestServer {
    let ports = Ports { client: loopback(), ..Ports::default() };
    let listen = |out: &mut Outbox| out.push(Action::Listen(Port::Client));
    TestServer::with_limits(Limits { linger_ms: 20, ..limits }, ports, None, listen, |seen, out| {
        if let Seen::Bytes(link, _) = seen {
            out.send(*link, &vec![1; LONG_RESPONSE_BYTES]);
            out.close(*link, CloseReason::Done);
        }
    })
}

fn await_reset(streams: &[TcpStream]) -> usize {
    let until = Instant::now() + TIMEOUT;
    loop {
        if let Some(reset) = streams.iter().position(|stream| stream.take_error().unwrap().is_some()) {
            return reset;
        }
        assert!(Instant::now() < until, "no connection was reset");
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn slow_reader_receives_the_complete_response() {
    let world = long_responses(Limits::default());
    let mut stream = world.client();
    stream.write_all(b"x").unwrap();
    let mut chunk = vec![0; LONG_RESPONSE_BYTES / 24];
    for _ in 0..24 {
        stream.read_exact(&mut chunk).unwrap();
        thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(read_all(&mut stream), (Vec::new(), true));
}

#[test]
fn a_reader_that_stalls_is_reset() {
    let world = long_responses(Limits { drain_stall_ms: 100, ..Limits::default() });
    let mut stream = world.client();
    stream.write_all(b"x").unwrap();
    await_reset(&[stream]);
}

#[test]
fn memory_for_slow_readers_is_limited() {
    let world = long_responses(Limits { drain_bytes: 1, drain_stall_ms: 600_000, ..Limits::default() });
    let address = world.listening(Port::Client);
    let mut streams = [client(address), client(address)];
    streams.iter_mut().for_each(|stream| stream.write_all(b"x").unwrap());
    let survivor = 1 - await_reset(&streams);
    let (bytes, clean) = read_all(&mut streams[survivor]);
    assert_eq!((bytes.len(), clean), (LONG_RESPONSE_BYTES, true));
}

#[test]
fn a_paused_link_that_is_reset_is_reported() {
    let world = TestServer::start(|seen, out| {
        if let Seen::Opened(link, ..) = seen {
            out.push(Action::Pause(*link));
            out.send(*link, b"hello");
        }
    });
    let mut stream = world.client();
    world.wait(|s| matches!(s, Seen::Opened(..)).then_some(()));
    stream.peek(&mut [0]).unwrap();
    stream.write_all(b"never read").unwrap();
    // Closing a socket that has unread data resets the connection.
    drop(stream);
    world.wait(|s| matches!(s, Seen::Closed(_)).then_some(()));
}

#[test]
fn only_a_learner_that_has_timed_out_is_reset() {
    for has_timed_out in [false, true] {
        let ports = Ports { quorum: loopback(), ..Ports::default() };
        let listen = |out: &mut Outbox| out.push(Action::Listen(Port::Quorum));
        let world = TestServer::with(ports, None, listen, move |seen, out| {
            if let Seen::Bytes(link, _) = seen {
                out.send(*link, b"last words");
                out.close(
                    *link,
                    if has_timed_out { CloseReason::Timeout(Timeout::SilentLeader) } else { CloseReason::Done },
                );
            }
        });
        let mut stream = client(world.listening(Port::Quorum));
        stream.write_all(b"x").unwrap();
        assert_eq!(read_all(&mut stream), (b"last words".to_vec(), !has_timed_out));
    }
}

#[test]
fn half_closed_client_receives_its_responses() {
    let world = TestServer::start(echo);
    let mut stream = world.client();
    let sent = pattern(1 << 20);
    let mut writer = stream.try_clone().unwrap();
    let copy = sent.clone();
    let thread = thread::spawn(move || {
        writer.write_all(&copy).unwrap();
        writer.shutdown(Shutdown::Write).unwrap();
    });
    let (got, clean) = read_all(&mut stream);
    thread.join().unwrap();
    assert!(clean && got == sent);
    let mut bytes = 0;
    world.wait(|seen| match seen {
        Seen::Bytes(_, b) => {
            bytes += b.len();
            None
        }
        Seen::Closed(_) => Some(()),
        _ => None,
    });
    assert_eq!(bytes, sent.len(), "the close must be reported after all data");
}

/// This process holds both ends of each connection, and may be limited to 1,024 files.
#[test]
fn three_hundred_clients_at_once() {
    let world = TestServer::start(echo);
    let address = world.listening(Port::Client);
    let mut clients: Vec<_> = (0..300).map(|_| client(address)).collect();
    for (i, c) in clients.iter_mut().enumerate() {
        c.write_all(&(i as u32).to_be_bytes()).unwrap();
    }
    let mut links = std::collections::BTreeSet::new();
    for (i, c) in clients.iter_mut().enumerate() {
        let mut answer = [0; 4];
        c.read_exact(&mut answer).unwrap();
        assert_eq!(u32::from_be_bytes(answer), i as u32);
    }
    drop(clients);
    let mut closed = 0;
    world.wait(|seen| {
        match seen {
            Seen::Opened(link, port, remote) => {
                assert!(link.is_accepted() && port == Port::Client && remote.ip().is_loopback());
                assert!(links.insert(link), "a link id was reused");
            }
            Seen::Closed(_) => closed += 1,
            _ => {}
        }
        (closed == 300).then_some(())
    });
    assert_eq!(links.len(), 300);
}

#[test]
fn clients_over_the_limit_wait_until_others_disconnect() {
    let ports = Ports { client: loopback(), ..Ports::default() };
    let listen = |out: &mut Outbox| out.push(Action::Listen(Port::Client));
    let world = TestServer::with_limits(Limits { links: 40, ..Limits::default() }, ports, None, listen, echo);
    let address = world.listening(Port::Client);
    let mut clients: Vec<_> = (0..50).map(|_| client(address)).collect();
    let mut opened = 0;
    world.wait(|seen| {
        opened += usize::from(matches!(seen, Seen::Opened(..)));
        (opened == 40).then_some(())
    });
    clients.drain(..20);
    let last = clients.last_mut().unwrap();
    last.write_all(b"x").unwrap();
    last.read_exact(&mut [0]).unwrap();
    world.wait(|seen| {
        opened += usize::from(matches!(seen, Seen::Opened(..)));
        (opened == 50).then_some(())
    });
}

#[test]
fn backlogs_that_exceed_the_time_slice_all_arrive() {
    const CLIENTS: usize = 48;
    let expected = pattern(3 << 20);
    let (reply, mut links) = (expected.clone(), Vec::new());
    let world = TestServer::start(move |seen, out| {
        if let Seen::Bytes(link, _) = seen {
            links.push(*link);
            if links.len() == CLIENTS {
                links.iter().for_each(|link| out.send(*link, &reply));
            }
        }
    });
    let address = world.listening(Port::Client);
    thread::scope(|scope| {
        for mut stream in (0..CLIENTS).map(|_| client(address)) {
            let expected = &expected;
            scope.spawn(move || {
                stream.write_all(b"x").unwrap();
                let mut received = vec![0; expected.len()];
                stream.read_exact(&mut received).unwrap();
                assert!(received == *expected);
            });
        }
    });
}

#[test]
fn a_flood_does_not_starve_others() {
    let world = TestServer::start(|seen, out| match seen {
        Seen::Bytes(link, bytes) if bytes.len() < 100 => out.send(*link, bytes),
        _ => {}
    });
    let address = world.listening(Port::Client);
    let stop = Arc::new(AtomicBool::new(false));
    let flooders: Vec<_> = (0..2)
        .map(|_| {
            let (stop, mut stream) = (stop.clone(), client(address));
            thread::spawn(move || while !stop.load(Ordering::Relaxed) && stream.write_all(&[0; 256 << 10]).is_ok() {})
        })
        .collect();
    let mut quiet = client(address);
    for _ in 0..200 {
        quiet.write_all(b"ping").unwrap();
        quiet.read_exact(&mut [0; 4]).unwrap();
        // The copies of the flood would otherwise take memory for as long as the test runs.
        world.seen.try_iter().take(1000).for_each(drop);
    }
    stop.store(true, Ordering::Relaxed);
    flooders.into_iter().for_each(|f| f.join().unwrap());
}

// ----- connecting ------------------------------------------------------------------------------------------------

fn connecting(address: String) -> TestServer {
    TestServer::with(Ports::default(), None, move |out| _ = out.connect(Port::Election, &address.into()), |_, _| {})
}

#[test]
fn connects_by_host_name_and_ip_address() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    for host in ["127.0.0.1", "localhost", "[::ffff:127.0.0.1]"] {
        let world = connecting(format!("{host}:{port}"));
        let (link, kind) = world.wait(|seen| match seen {
            Seen::Opened(link, kind, _) => Some((link, kind)),
            Seen::Closed(_) => panic!("{host}: closed"),
            _ => None,
        });
        assert!(!link.is_accepted() && kind == Port::Election);
        let (mut accepted, _) = listener.accept().unwrap();
        accepted.write_all(b"hello").unwrap();
        world.wait(|seen| (seen == Seen::Bytes(link, b"hello".to_vec())).then_some(()));
    }
}

// ----- ports and shutdown ------------------------------------------------------------------------------------------

#[test]
fn port_in_use_error_names_the_address_and_setting() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let bind = Some(Bind { host: Some("127.0.0.1".into()), port });
    let mut world = TestServer::with(
        Ports { client: bind.clone(), ..Ports::default() },
        None,
        |out| out.push(Action::Listen(Port::Client)),
        |_, _| {},
    );
    let ExitReason::ClientPort(text) = world.wait_for_exit() else { panic!("expected a client port error") };
    assert!(text.contains(&format!("127.0.0.1:{port}")) && text.contains("clientPort"), "{text}");

    let mut world = TestServer::with(
        Ports { election: bind, election_bind_tries: Some(2), ..Ports::default() },
        None,
        |out| out.push(Action::Listen(Port::Election)),
        |_, _| {},
    );
    assert!(matches!(world.wait_for_exit(), ExitReason::ElectionPort(_)));
}

#[test]
fn election_port_is_bound_once_it_becomes_free() {
    // No other test uses this address, so none can take the port while it is free.
    const HOST: &str = "127.0.0.3";
    let taken = TcpListener::bind((HOST, 0)).unwrap();
    let port = taken.local_addr().unwrap().port();
    let world = TestServer::with(
        Ports { election: Some(Bind { host: Some(HOST.into()), port }), ..Ports::default() },
        Some(0),
        |out| out.push(Action::Listen(Port::Election)),
        |_, _| {},
    );
    // The first tick follows the first attempt to bind.
    world.wait(|seen| (seen == Seen::Tick).then_some(()));
    drop(taken);
    assert_eq!(world.listening(Port::Election).port(), port);
}

#[test]
fn four_letter_word_is_answered_and_its_command_runs() {
    let world = TestServer::start(|seen, out| {
        if let Seen::Bytes(link, bytes) = seen {
            out.push(Action::FourLetter { link: *link, word: bytes[..4].try_into().unwrap() });
        }
    });
    let mut stream = world.client();
    stream.write_all(b"srvr\n").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(read_all(&mut stream), (b"answer to srvr".to_vec(), true));
    world.wait(|seen| match seen {
        Seen::Closed(_) => panic!("the close of a four-letter word link must not be reported to the core"),
        Seen::Admin(command) => (command == AdminCommand::ResetStats).then_some(()),
        _ => None,
    });
}

#[test]
fn deadline_triggers_a_tick() {
    let start = Instant::now();
    let mut world = TestServer::with(
        Ports::default(),
        Some(30),
        |_| {},
        |seen, out| {
            if *seen == Seen::Tick {
                out.push(Action::Halt(Halt::BadData("why".into())));
            }
        },
    );
    let ExitReason::Halt(halt) = world.wait_for_exit() else { panic!("expected a halt") };
    assert_eq!(halt, Halt::BadData("why".into()));
    assert!(start.elapsed().as_millis() >= 25);
}

/// A socket that is closed while the client still writes is reset, and the client then fails before it reads.
#[test]
fn client_that_pauses_through_a_halt_reads_its_last_reply() {
    let mut world = TestServer::start(|seen, out| {
        if let Seen::Bytes(link, _) = seen {
            out.send(*link, b"last");
            out.close(*link, CloseReason::Done);
            out.push(Action::Halt(Halt::Shutdown));
        }
    });
    let mut stream = world.client();
    for _ in 0..12 {
        stream.write_all(b"request").expect("the server must wait for the client");
        thread::sleep(Duration::from_millis(80));
    }
    assert_eq!(read_all(&mut stream), (b"last".to_vec(), true));
    drop(stream);
    assert!(matches!(world.wait_for_exit(), ExitReason::Halt(Halt::Shutdown)));
}

#[test]
fn halt_sends_a_backlog_that_takes_many_iterations() {
    const BYTES: usize = 4 << 20;
    let mut world = TestServer::start(|seen, out| {
        if let Seen::Bytes(link, _) = seen {
            out.send(*link, &vec![7; BYTES]);
            out.close(*link, CloseReason::Done);
            out.push(Action::Halt(Halt::Shutdown));
        }
    });
    let mut stream = world.client();
    stream.write_all(b"x").unwrap();
    assert_eq!(read_all(&mut stream).0.len(), BYTES);
    drop(stream);
    assert!(matches!(world.wait_for_exit(), ExitReason::Halt(Halt::Shutdown)));
}

#[test]
fn stuck_shutdown_times_out() {
    let mut world = TestServer::start(|_, _| {});
    world.remote.send(AdminCommand::Shutdown);
    assert!(matches!(world.wait_for_exit(), ExitReason::ShutdownTimeout));
}

#[test]
fn a_local_connection_has_the_address_of_its_user() {
    let world = TestServer::start(echo);
    let user = "192.0.2.7:4711".parse().unwrap();
    let mut stream = world.remote.connect_as(user, Vec::new()).unwrap();
    stream.write_all(b"x").unwrap();
    world.wait(|seen| matches!(seen, Seen::Opened(_, Port::Client, remote) if remote == user).then_some(()));
    stream.read_exact(&mut [0]).unwrap();
}
