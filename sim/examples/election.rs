//! Tests a leader election under seeds. A careless version is caught, and its faults are minimised.
//!
//! `cargo run -p quorate-sim --example election`

use std::error::Error;
use std::time::Duration;

use quorate_core::client::{Client, Event};
use quorate_core::wire::client::{CreateMode, Request, Response};
use quorate_core::{ErrorCode, SessionId};
use quorate_sim::Options;
use quorate_sim::simulation::{Clients, Failure, Report, Setup, Simulation};

const PATH: &str = "/leader";
const SEEDS: u64 = 20;
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The application: the client that creates the ephemeral znode leads. It runs unchanged over a socket, with
/// `quorate_net::ClientDriver`.
#[derive(Clone)]
struct Candidate {
    /// Whether it considers that an existing znode may be its own.
    is_careful: bool,
    session: SessionId,
    leads: bool,
}

impl Candidate {
    fn on_event(&mut self, event: &Event, client: &mut Client) {
        let (create, watch) = (Request::create(PATH, b"", CreateMode::Ephemeral), Request::exists(PATH, true));
        match event {
            Event::Connected { session } => {
                self.session = *session;
                client.submit(&create);
            }
            // The session may expire before this client hears of it.
            Event::Disconnected => self.leads = false,
            Event::Watch { .. } => _ = client.submit(&create),
            Event::Reply(reply) => match reply.result() {
                Ok(Response::Stat(stat)) => self.leads = self.is_careful && stat.ephemeral_owner == self.session.0,
                Ok(_) => self.leads = true,
                Err(ErrorCode::NoNode) => _ = client.submit(&create),
                Err(_) => _ = client.submit(&watch),
            },
            _ => {}
        }
    }
}

/// The test: once the faults are over and abandoned sessions have expired, exactly one candidate leads.
fn one_leader_in_the_end(sim: &mut Simulation<'_>, is_careful: bool) -> Result<(), Failure> {
    let mut candidates = vec![Candidate { is_careful, session: SessionId::NONE, leads: false }; sim.clients() as usize];
    let mut clients = Clients::new(sim, SESSION_TIMEOUT);
    let end = sim.heals_at() + 2 * SESSION_TIMEOUT;
    while let Some((number, event)) = clients.next_event(sim, end)? {
        let client = clients.running(number).expect("a paused client has no events");
        candidates[number as usize - 1].on_event(&event, client);
    }
    match candidates.iter().filter(|candidate| candidate.leads).count() {
        1 => Ok(()),
        count => Err(Failure::new("leaders", format!("{count} candidates lead"))),
    }
}

fn first_failure(is_careful: bool) -> Result<Option<Report>, Box<dyn Error>> {
    for seed in 0..SEEDS {
        let scenario = Setup::default().scenario(seed)?;
        let report = Simulation::run(&scenario, Options::default(), |sim| one_leader_in_the_end(sim, is_careful))?;
        if !report.passed() {
            return Ok(Some(report));
        }
    }
    Ok(None)
}

fn main() -> Result<(), Box<dyn Error>> {
    if let Some(report) = first_failure(true)? {
        eprint!("{report}");
        return Err("the careful election has failed".into());
    }
    println!("the careful election passes {SEEDS} seeds");

    let report = first_failure(false)?.ok_or("no seed has caught the careless election")?;
    let smallest = report.minimise(200, |sim| one_leader_in_the_end(sim, false));
    println!("the careless election does not:\n{smallest}{}", smallest.scenario().to_text());
    Ok(())
}
