//! Drives the client of `quorate-core` on every client host of a simulation.

use core::time::Duration;
use std::collections::VecDeque;

use quorate_core::client::{self, Action, CallError, Client, Input, Reply};
use quorate_core::ids::Millis;
use quorate_core::wire::client::Request;

use super::{Connection, Error, Event, Simulation};

/// How often a call looks whether its client has been resumed, which causes no event.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
struct Process {
    client: Client,
    connection: Option<Connection>,
    is_paused: bool,
    /// The events that have come during a call, and were not its result.
    held: VecDeque<client::Event>,
}

/// One [`Client`] for each client of a simulation. It consumes all of the simulation's events.
#[derive(Debug)]
pub struct Clients(Vec<Process>);

impl Clients {
    /// Creates the clients, which ask for this session timeout and start on different servers.
    #[must_use]
    pub fn new(sim: &Simulation<'_>, session_timeout: Duration) -> Self {
        let process = |c: u32| {
            let client = Client::new(sim.servers() as usize, c as usize, session_timeout);
            Process { client, connection: None, is_paused: false, held: VecDeque::new() }
        };
        Self((0..sim.clients()).map(process).collect())
    }

    /// Returns the client with this number, counted from 1, unless there is none or its process is paused.
    pub fn running(&mut self, number: u32) -> Option<&mut Client> {
        let process = self.0.get_mut((number as usize).checked_sub(1)?)?;
        (!process.is_paused).then_some(&mut process.client)
    }

    /// Lets time pass until the client with this number is connected, has sent the request, and has its reply. Other
    /// events are kept for [`Clients::next_event`].
    ///
    /// # Errors
    /// Fails if there is no such client, or if [`Simulation::run_until`] does.
    pub fn call(
        &mut self,
        sim: &mut Simulation<'_>,
        number: u32,
        request: &Request<'_>,
    ) -> Result<Result<Reply, CallError>, Error> {
        super::index("client", number, self.0.len() as u32)?;
        let mut xid = None;
        loop {
            xid = xid.or_else(|| self.running(number)?.submit(request));
            let received = self.receive(sim, sim.now() + POLL_INTERVAL, |process| process.client.poll_event())?;
            let Some((of, event)) = received else { continue };
            let outcome = event.outcome_of(xid).filter(|_| of == number);
            self.0[of as usize - 1].held.extend((outcome.is_none() || xid.is_none()).then_some(event));
            if let Some(outcome) = outcome {
                return Ok(outcome);
            }
        }
    }

    /// Lets time pass until a running client has an event, and returns that with the client's number. Returns `None`
    /// at the time `until`.
    ///
    /// # Errors
    /// Fails if [`Simulation::run_until`] does.
    pub fn next_event(
        &mut self,
        sim: &mut Simulation<'_>,
        until: Duration,
    ) -> Result<Option<(u32, client::Event)>, Error> {
        self.receive(sim, until, |process| process.held.pop_front().or_else(|| process.client.poll_event()))
    }

    fn receive(
        &mut self,
        sim: &mut Simulation<'_>,
        until: Duration,
        poll: fn(&mut Process) -> Option<client::Event>,
    ) -> Result<Option<(u32, client::Event)>, Error> {
        loop {
            let mut wake = until;
            for (number, process) in (1..).zip(&mut self.0).filter(|(_, process)| !process.is_paused) {
                process.client.handle(now_ms(sim), Input::Tick);
                process.act(number, sim)?;
                if let Some(event) = poll(process) {
                    return Ok(Some((number, event)));
                }
                let deadline = process.client.next_deadline().map(|ms| Duration::from_millis(ms.unsigned_abs()));
                wake = wake.min(deadline.unwrap_or(wake));
            }
            if sim.now() >= until {
                return Ok(None);
            }
            for event in sim.run_until(wake)? {
                self.dispatch(&event, now_ms(sim));
            }
        }
    }

    fn dispatch(&mut self, event: &Event, now: Millis) {
        let (connection, input) = match event {
            Event::Opened(connection) => (connection, Input::Opened),
            Event::Data(connection, bytes) => (connection, Input::Bytes(bytes)),
            Event::Closed(connection) => (connection, Input::Closed),
            Event::Paused(number) | Event::Resumed(number) => {
                self.0[*number as usize - 1].is_paused = matches!(event, Event::Paused(_));
                return;
            }
            Event::Healed => return,
        };
        if let Some(process) = self.0.iter_mut().find(|process| process.connection == Some(*connection)) {
            process.client.handle(now, input);
        }
    }
}

impl Process {
    fn act(&mut self, number: u32, sim: &mut Simulation<'_>) -> Result<(), Error> {
        while let Some(action) = self.client.poll_action() {
            match action {
                Action::Connect(server) => self.connection = Some(sim.connect(number, server as u32 + 1)?),
                Action::Send(bytes) => self.connection.iter().for_each(|connection| sim.send(*connection, &bytes)),
                Action::Close => self.connection.take().into_iter().for_each(|connection| sim.close(connection)),
            }
        }
        Ok(())
    }
}

const fn now_ms(sim: &Simulation<'_>) -> Millis {
    sim.now().as_millis() as Millis
}
