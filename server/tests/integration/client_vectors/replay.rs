//! Replays a recorded conversation against servers and compares their responses with the recording.

use std::collections::BTreeSet;

use regex::bytes::Regex;

use crate::client_vectors::compare::{Bindings, Zxids};
use crate::client_vectors::deviations::{self, Deviation, DeviationKind};
use crate::client_vectors::script::{Frame, Kind, Mask, Position, Script, Step};

/// The number of differences after which a replay stops, because later ones are rarely informative.
const FINDINGS_MAX: usize = 8;

/// Real or simulated servers, and the connections to them.
pub(crate) trait Servers {
    /// Opens a connection with the label `conn` to the server that the recording calls `server`.
    fn connect(&mut self, conn: &str, server: &str) -> Result<(), String>;
    fn send(&mut self, conn: &str, bytes: &[u8]) -> Result<(), String>;
    /// Reads the next frame, including its length prefix.
    fn frame(&mut self, conn: &str) -> Result<Vec<u8>, String>;
    /// Reads until the server closes the connection, then forgets the connection.
    fn rest(&mut self, conn: &str) -> Result<Vec<u8>, String>;
    fn hang_up(&mut self, conn: &str) -> Result<(), String>;
    /// Lets time pass. If `awaited` is true, the step expects events, and waiting for those can replace the sleep.
    fn sleep(&mut self, seconds: f64, awaited: bool);
    /// Waits until all servers have applied the same transactions.
    fn settle(&mut self) -> Result<(), String>;
}

/// Replays a script with the given expected deviations. Returns a description of each difference.
pub(crate) fn replay(
    script: &Script,
    servers: &mut dyn Servers,
    zxids: Zxids,
    deviations: &[Deviation],
) -> Vec<String> {
    let known = Bindings::new(zxids);
    let mut replay = Replay { servers, known, connections: BTreeSet::new(), findings: Vec::new() };
    for (number, step) in script.steps.iter().enumerate() {
        let before = replay.findings.len();
        let outcome = match deviations::find(deviations, script, step) {
            None => replay.run(step, step.request.clone()),
            Some(Deviation { kind: DeviationKind::RequestZxid(at, zxid), .. }) => {
                let mut request = step.request.clone();
                request[*at..at + 8].copy_from_slice(&zxid.to_be_bytes());
                replay.run(step, request)
            }
            Some(Deviation { kind: DeviationKind::ResponseMatches(answer), reason: why, .. }) => {
                replay.run_deviating(step, answer).map_err(|e| format!("{e}\nlisted as an expected deviation: {why}"))
            }
            Some(Deviation { kind: DeviationKind::StaysOpen, .. }) => {
                replay.connections.remove(&step.conn);
                replay.servers.hang_up(&step.conn)
            }
        };
        let broken = outcome.is_err();
        replay.findings.extend(outcome.err());
        let heading = format!("{} step {number} ({}): {}\n{}", script.name, step.conn, step.name, step.note);
        for finding in &mut replay.findings[before..] {
            *finding = format!("{}\n{finding}", heading.trim_end());
        }
        if broken || replay.findings.len() >= FINDINGS_MAX {
            return replay.findings;
        }
    }
    replay.expect_no_more_frames();
    replay.findings
}

struct Replay<'a> {
    servers: &'a mut dyn Servers,
    known: Bindings,
    /// The labels of the open connections.
    connections: BTreeSet<String>,
    findings: Vec<String>,
}

impl Replay<'_> {
    /// Runs one step. Returns an error if the conversation cannot continue, and adds other differences to `findings`.
    fn run(&mut self, step: &Step, request: Vec<u8>) -> Result<(), String> {
        self.act(step, request)?;
        match step.kind {
            Kind::FourLetter => self.expect_text(step),
            _ => self.expect_frames(step),
        }
    }

    /// Runs a step whose response must differ from the recording and match the pattern `answer`.
    fn run_deviating(&mut self, step: &Step, answer: &str) -> Result<(), String> {
        self.act(step, step.request.clone())?;
        let before = self.findings.len();
        let (got, pattern) = if step.kind == Kind::FourLetter {
            let got = self.servers.rest(&step.conn)?;
            self.connections.remove(&step.conn);
            self.check_text(step, &got);
            (got, format!("(?-u){answer}"))
        } else {
            let got = self.servers.frame(&step.conn)?;
            let recorded = Frame { bytes: step.response.clone(), mask: step.mask.clone() };
            self.findings.extend(self.known.clone().check(&recorded, &got).err());
            (got, format!("(?s-u){answer}"))
        };
        if self.findings.len() == before {
            return Err("the response was as recorded".to_owned());
        }
        self.findings.truncate(before);
        let pattern = Regex::new(&pattern).unwrap();
        if pattern.is_match(&got) {
            Ok(())
        } else {
            Err(format!("nothing matches {pattern} in {}", got.escape_ascii()))
        }
    }

    fn act(&mut self, step: &Step, request: Vec<u8>) -> Result<(), String> {
        self.servers.settle()?;
        match step.kind {
            Kind::Connect | Kind::FourLetter => {
                self.servers.connect(&step.conn, &step.server)?;
                self.connections.insert(step.conn.clone());
            }
            Kind::Sleep => self.servers.sleep(step.seconds, !step.events.is_empty()),
            Kind::Hangup => {
                self.connections.remove(&step.conn);
                self.servers.hang_up(&step.conn)?;
            }
            Kind::Request | Kind::Batch | Kind::ObserveClose => {}
        }
        if request.is_empty() {
            return Ok(());
        }
        self.known.login.clone_from(&step.sasl);
        let bytes = self.known.substitute(&request, &step.subst);
        self.servers.send(&step.conn, &bytes)
    }

    /// Checks the step's events and replies on each connection, and that the server closes the connection if it did so
    /// in the recording.
    fn expect_frames(&mut self, step: &Step) -> Result<(), String> {
        for event in step.events.iter().filter(|e| e.pos == Position::Before) {
            self.expect_frame(&event.conn, &event.frame)?;
        }
        if !step.response.is_empty() {
            let reply = Frame { bytes: step.response.clone(), mask: step.mask.clone() };
            self.expect_frame(&step.conn, &reply)?;
        }
        for reply in &step.replies {
            self.expect_frame(&step.conn, reply)?;
        }
        for event in step.events.iter().filter(|e| e.pos == Position::After) {
            self.expect_frame(&event.conn, &event.frame)?;
        }
        if step.closed || step.kind == Kind::ObserveClose {
            self.connections.remove(&step.conn);
            let rest = self.servers.rest(&step.conn)?;
            if !rest.is_empty() {
                return Err(format!("unexpected bytes before the close: {rest:02x?}"));
            }
        }
        Ok(())
    }

    fn expect_frame(&mut self, conn: &str, expected: &Frame) -> Result<(), String> {
        let got = self.servers.frame(conn).map_err(|e| format!("on {conn} {e}, expected {:02x?}", expected.bytes))?;
        if let Err(difference) = self.known.check(expected, &got) {
            self.findings.push(format!("on {conn}: {difference}"));
        }
        Ok(())
    }

    fn expect_text(&mut self, step: &Step) -> Result<(), String> {
        self.connections.remove(&step.conn);
        let got = self.servers.rest(&step.conn)?;
        self.check_text(step, &got);
        Ok(())
    }

    fn check_text(&mut self, step: &Step, got: &[u8]) {
        if step.shape.is_empty() && !step.response.is_empty() {
            let expected = Frame { bytes: step.response.clone(), mask: Vec::new() };
            self.findings.extend(self.known.check(&expected, got).err());
        }
        for shape in &step.shape {
            // The response is ASCII, so match bytes and disable Unicode classes.
            let pattern = Regex::new(&format!("(?m-u){shape}")).unwrap();
            if !pattern.is_match(got) {
                self.findings.push(format!("nothing matches {shape} in:\n{}", String::from_utf8_lossy(got)));
            }
        }
    }

    /// Sends a ping on every open connection. If the next frame is not its reply, the server sent something unexpected.
    fn expect_no_more_frames(&mut self) {
        const PING: [u8; 12] = [0, 0, 0, 8, 0xff, 0xff, 0xff, 0xfe, 0, 0, 0, 11];
        let pong = Frame {
            bytes: [&[0, 0, 0, 16, 0xff, 0xff, 0xff, 0xfe][..], &[0; 12]].concat(),
            // Any zxid is accepted, but the rest of the frame must match.
            mask: vec![Mask(8, 8, "any".to_owned())],
        };
        for conn in std::mem::take(&mut self.connections) {
            let got = self.servers.send(&conn, &PING).and_then(|()| self.servers.frame(&conn));
            let verdict = got.and_then(|got| self.known.check(&pong, &got));
            self.findings
                .extend(verdict.err().map(|e| format!("on {conn}, in reply to the ping after the last step: {e}")));
        }
    }
}
