//! The protocol of `quorate sim attach`: a [`Simulation`] as lines of JSON (docs/embedding.md).

mod lines;

use core::time::Duration;
use std::collections::BTreeMap;

use serde_json::Value;

use super::{Connection, Error, Event, Failure, Report, Simulation, is_saved_run, minimise::minimise, nearby};
use crate::Options;
use crate::report::Picture;
use crate::scenario::{Scenario, VERSION};
use lines::{Command, EventLine, Reply, Start, Summary, from_hex, to_hex};

/// The version of the protocol.
const PROTOCOL: u64 = 3;
/// The number of runs that `minimise` and `search` may take by default.
const DEFAULT_RUNS: u32 = 200;

/// The input, the output and the files of the protocol. An error is a message for the user.
pub trait Host {
    /// Returns the next line, or `None` at the end of the input.
    fn read_line(&mut self) -> Result<Option<Vec<u8>>, String>;
    /// Writes a line at once.
    fn write_line(&mut self, line: &str) -> Result<(), String>;
    /// Reads the scenario file `name`, or parses `text` under that name.
    fn read_scenario(&mut self, name: &str, text: Option<&str>) -> Result<Scenario, String>;
    /// Writes a scenario file.
    fn save(&mut self, file: &str, scenario: &Scenario) -> Result<(), String>;
    /// Writes the diagram of a run. `command` repeats the run.
    fn write_diagram(&mut self, file: &str, command: &str, report: &Report, facts: &mut Picture) -> Result<(), String>;
}

/// Serves runs until the input ends. `binary` returns the hash of this program, which tells its own files from those of
/// others.
///
/// # Errors
/// Stops at the first error, after sending it to the application too.
pub fn serve(host: &mut dyn Host, binary: fn() -> u64) -> Result<(), String> {
    let mut session = Session { host, binary, line: 0, saved_by: None };
    session.serve().map_err(|why| {
        let message = format!("line {}: {why}", session.line);
        // The application may be gone.
        let _ = session.reply(&Reply::Error { message: &message });
        message
    })
}

struct Session<'a> {
    host: &'a mut dyn Host,
    binary: fn() -> u64,
    /// The version and the binary that have saved the failure which was started last, if it was one.
    saved_by: Option<(String, u64)>,
    /// The number of the line that was read last.
    line: u64,
}

impl Session<'_> {
    fn read<T: serde::de::DeserializeOwned>(&mut self) -> Result<Option<T>, String> {
        let line = loop {
            self.line += 1;
            match self.host.read_line()? {
                Some(line) if line.trim_ascii().is_empty() => {}
                Some(line) => break line,
                None => return Ok(None),
            }
        };
        let invalid = |e: serde_json::Error| {
            let what = e.to_string().replace(" at line 1 column ", " at column ");
            if e.is_data() { what } else { format!("expected one JSON object per line: {what}") }
        };
        serde_json::from_slice(&line).map(Some).map_err(invalid)
    }

    fn reply(&mut self, reply: &Reply<'_>) -> Result<(), String> {
        self.host.write_line(&serde_json::to_string(reply).map_err(|e| e.to_string())?)
    }

    fn serve(&mut self) -> Result<(), String> {
        // Another version may have other keys, so only these two are read.
        let Some(hello) = self.read::<Value>()? else { return Ok(()) };
        if hello["do"] != "hello" {
            return Err(format!(r#"expected {{"do":"hello","protocol":{PROTOCOL}}} first"#));
        }
        if hello["protocol"] != PROTOCOL {
            return Err(format!(
                "Quorate {VERSION} speaks protocol {PROTOCOL}, not {}; use matching versions of Quorate and of \
                 the library that attaches",
                hello["protocol"]
            ));
        }
        self.reply(&Reply::Hello { protocol: PROTOCOL, version: VERSION })?;
        let mut last: Option<Report> = None;
        let unfinished = || "no run has finished yet".to_owned();
        while let Some(command) = self.read()? {
            match command {
                Command::Start(start) => last = Some(self.start(&start)?),
                Command::Save { file } => {
                    let scenario = last.as_ref().ok_or_else(unfinished)?.scenario().clone();
                    self.host.save(&file, &Scenario { binary: (self.binary)(), ..scenario })?;
                    self.reply(&Reply::Saved)?;
                }
                Command::Minimise { runs } => last = Some(self.minimise(last.ok_or_else(unfinished)?, runs)?),
                Command::Search { runs } => last = Some(self.search(last.ok_or_else(unfinished)?, runs)?),
                _ => return Err(r#"no run is in progress; send "start" first"#.into()),
            }
        }
        Ok(())
    }

    fn scenario(&mut self, start: &Start) -> Result<Scenario, String> {
        let seed = start.seed.map(|seed| seed.0);
        let scenario = match (&start.file, &start.scenario) {
            (None, None) => {
                let seed = seed.ok_or(r#"expected "seed", "file" or "scenario""#)?;
                return start.setup().scenario(seed).map_err(|e| e.to_string());
            }
            (Some(_), Some(_)) => return Err(r#"use either "file" or "scenario""#.into()),
            _ if start.has_setup() => {
                return Err("a scenario has its own servers, clients, duration, session timeout and faults".into());
            }
            (Some(file), None) => self.host.read_scenario(file, None)?,
            (None, Some(scenario)) => self.host.read_scenario("scenario", Some(&scenario.to_string()))?,
        };
        Ok(seed.map(|seed| scenario.with_seed(seed)).unwrap_or(scenario))
    }

    fn start(&mut self, start: &Start) -> Result<Report, String> {
        if start.command.is_some() && start.diagram.is_none() {
            return Err(r#""command" is shown in the diagram, so it needs "diagram""#.into());
        }
        let scenario = self.scenario(start)?;
        let is_saved_failure = !scenario.version.is_empty() && !is_saved_run(&scenario);
        self.saved_by = is_saved_failure.then(|| (scenario.version.clone(), scenario.binary));
        let mut picture = start.diagram.as_ref().map(|_| Picture::default());
        let report = self.play(&scenario, Options { picture: picture.as_mut(), ..Options::default() })?;
        if let Some((file, picture)) = start.diagram.as_ref().zip(picture.as_mut()) {
            let command = start.command.as_deref().unwrap_or("quorate sim attach");
            self.host.write_diagram(file, command, &report, picture)?;
        }
        self.reply(&Reply::Finished(Summary::of(&report, None)))?;
        Ok(report)
    }

    fn minimise(&mut self, report: Report, runs: Option<u32>) -> Result<Report, String> {
        if report.symptom().is_none() {
            return Err("the last run has not failed, so there is nothing to minimise".into());
        }
        let mut error = None;
        let mut play = |scenario: &Scenario| self.play(scenario, Options::default()).map_err(|e| error = Some(e)).ok();
        let (report, runs) = minimise(report, runs.unwrap_or(DEFAULT_RUNS), &mut play);
        error.map_or(Ok(()), Err)?;
        self.reply(&Reply::Minimised(Summary::of(&report, Some(runs))))?;
        Ok(report)
    }

    /// Searches near the last run, if that is a failure which another build has saved.
    fn search(&mut self, report: Report, runs: Option<u32>) -> Result<Report, String> {
        let is_own = |(version, binary): &(String, u64)| version == VERSION && *binary == (self.binary)();
        let saved_by = self.saved_by.take().filter(|build| !is_own(build)).map(|(version, _)| version);
        let runs = saved_by.as_ref().map_or(0, |_| runs.unwrap_or(DEFAULT_RUNS));
        let mut error = None;
        let mut play = |scenario: &Scenario| self.play(scenario, Options::default()).map_err(|e| error = Some(e)).ok();
        let (report, runs) = nearby::search(report, runs, &mut play);
        error.map_or(Ok(()), Err)?;
        self.reply(&Reply::Searched { saved_by, summary: Summary::of(&report, Some(runs)) })?;
        Ok(report)
    }

    /// Lets the application play one run.
    fn play(&mut self, scenario: &Scenario, options: Options<'_>) -> Result<Report, String> {
        // This stays if the code below panics, which must not count against the application.
        let mut played = Err("internal error: the simulator panicked while it handled this line".to_owned());
        let report = Simulation::run(scenario, options, |sim| {
            played = self.converse(sim);
            played.clone().ok().flatten().map_or(Ok(()), Err)
        });
        let report = report.map_err(|e| e.to_string())?;
        played.map(|_| report)
    }

    /// Handles the commands of a run, and returns the failure that the application reports at its end.
    fn converse(&mut self, sim: &mut Simulation<'_>) -> Result<Option<Failure>, String> {
        let us = |time: Duration| time.as_micros() as u64;
        let (seed, servers, clients) = (lines::Seed(sim.seed()), sim.servers(), sim.clients());
        let (now_us, heal_us) = (us(sim.now()), us(sim.heals_at()));
        let tick_us = sim.world.ticks(1);
        self.reply(&Reply::Started { seed, servers, clients, now_us, heal_us, tick_us })?;
        let mut conns = Connections::default();
        loop {
            let command =
                self.read()?.ok_or(r#"the input ended during a run; did the application exit before "finish"?"#)?;
            match command {
                Command::Connect { conn, client, server } => {
                    conns.add(conn, sim.connect(client, server).map_err(|e| e.to_string())?)?;
                }
                Command::Send { conn, data } => sim.send(conns.get(conn)?, &from_hex(&data)?),
                Command::Close { conn } => sim.close(conns.get(conn)?),
                Command::Note { client, text } => sim.note(client, &text).map_err(|e| e.to_string())?,
                Command::Heal {} => sim.heal(),
                Command::Inject { fault } => {
                    let hit = sim.inject(&fault.to_string()).map_err(|e| e.to_string())?;
                    self.reply(&Reply::Injected { hit })?;
                }
                Command::Run { until_us } => {
                    let (events, now_us) = (sim.run_until(Duration::from_micros(until_us)), us(sim.now()));
                    self.reply(&match events {
                        Ok(events) => Reply::Events { now_us, events: events.iter().map(|e| conns.line(e)).collect() },
                        Err(Error::Ended) => Reply::Ended { now_us },
                        Err(e) => return Err(e.to_string()),
                    })?;
                }
                Command::Finish { failure } => return Ok(failure),
                Command::Start(_) | Command::Save { .. } | Command::Minimise { .. } | Command::Search { .. } => {
                    return Err(r#"a run is in progress; send "finish" first"#.into());
                }
            }
        }
    }
}

/// The connections of a run, with the numbers that the application has given them.
#[derive(Default)]
struct Connections {
    by_number: BTreeMap<u64, Connection>,
    numbers: BTreeMap<Connection, u64>,
}

impl Connections {
    fn add(&mut self, number: u64, connection: Connection) -> Result<(), String> {
        self.numbers.insert(connection, number);
        let earlier = self.by_number.insert(number, connection);
        earlier.map_or(Ok(()), |_| Err(format!("this run already has a connection {number}; use a new number")))
    }

    fn get(&self, number: u64) -> Result<Connection, String> {
        let unknown = || format!(r#"this run has no connection {number}; send "connect" first"#);
        self.by_number.get(&number).copied().ok_or_else(unknown)
    }

    fn line(&self, event: &Event) -> EventLine {
        match event {
            Event::Opened(conn) => EventLine::Opened { conn: self.numbers[conn] },
            Event::Data(conn, bytes) => EventLine::Data { conn: self.numbers[conn], data: to_hex(bytes) },
            Event::Closed(conn) => EventLine::Closed { conn: self.numbers[conn] },
            Event::Paused(client) => EventLine::Paused { client: *client },
            Event::Resumed(client) => EventLine::Resumed { client: *client },
            Event::Healed => EventLine::Healed,
        }
    }
}
