//! Measures memory and the time from startup to the first session, with an empty tree and with many znodes.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Instant;

use crate::bench::client::Session;
use crate::bench::load::{Kind, Load, Until};
use crate::bench::report::{Row, Threshold};
use crate::bench::servers::{Ensemble, EnsembleOptions};
use crate::bench::{BenchSettings, rounds};

/// The number of znodes in the populated tree.
const ZNODES: u64 = 100_000;

/// Settings that prevent snapshots, so that a restart replays every znode from the log.
const SHAPE: EnsembleOptions = EnsembleOptions { snap_count: 100 * ZNODES, ..EnsembleOptions::STANDALONE };

const MEGABYTE: f64 = 1e6;

struct Startable {
    ensemble: Ensemble,
    resident: f64,
}

/// Measures memory and startup time, each for an empty and a populated server.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let mut states = Vec::new();
    for side in &setting.sides {
        let ensemble = Ensemble::configure(setting, side, "footprint", SHAPE)?;
        states.push(Startable { ensemble, resident: 0.0 });
    }
    let mut fresh_memory = vec![Vec::new(); states.len()];
    let start = rounds(setting, setting.rounds, &mut states, |s| start(setting, s, None))?;
    let mut per_znode = Vec::new();
    for (n, state) in states.iter_mut().enumerate() {
        let fresh = state.resident;
        fresh_memory[n].push(fresh / MEGABYTE);
        eprintln!("  {}: {ZNODES} znodes", setting.sides[n]);
        fill(setting, state)?;
        per_znode.push(vec![(state.ensemble.resident()? - fresh) / ZNODES as f64]);
        state.ensemble.kill(0)?;
        fs::rename(state.ensemble.data(0), template(state))?;
    }
    let full = rounds(setting, setting.rounds, &mut states, |s| {
        let from = template(s);
        start_and_end(setting, s, &from)
    })?;
    let znodes = format!("{ZNODES} znodes");
    Ok(vec![
        Row::new("resident memory, fresh".into(), "MB", fresh_memory, Threshold::AtMost(20.0)),
        Row::new(format!("resident memory per znode, at {znodes}"), "B", per_znode, Threshold::AtMost(450.0)),
        Row::new("start to first session, fresh".into(), "s", start, Threshold::AtMost(0.2)),
        Row::new(format!("start to first session, {znodes} in the log"), "s", full, Threshold::AtMost(0.8)),
    ])
}

fn template(state: &Startable) -> std::path::PathBuf {
    state.ensemble.data(0).with_file_name("template")
}

/// Starts the server on a copy of `from`, or on an empty directory, and leaves it running. Returns the seconds until
/// its first session.
fn start(setting: &BenchSettings, state: &mut Startable, from: Option<&Path>) -> io::Result<f64> {
    state.ensemble.kill(0)?;
    let data = state.ensemble.data(0);
    let _ = fs::remove_dir_all(&data);
    match from {
        Some(from) => copy(from, &data)?,
        None => fs::create_dir_all(&data)?,
    }
    let began = Instant::now();
    state.ensemble.spawn(0)?;
    Session::open_eventually(state.ensemble.addresses()[0], || setting.go_on())?;
    let seconds = began.elapsed().as_secs_f64();
    if from.is_none() {
        state.resident = state.ensemble.resident()?;
    }
    Ok(seconds)
}

fn start_and_end(setting: &BenchSettings, state: &mut Startable, from: &Path) -> io::Result<f64> {
    let seconds = start(setting, state, Some(from))?;
    state.ensemble.kill(0)?;
    Ok(seconds)
}

fn fill(setting: &BenchSettings, state: &mut Startable) -> io::Result<()> {
    let addresses = state.ensemble.addresses();
    let mut session = Session::open(addresses[0])?;
    for n in (0..=ZNODES + 1000).step_by(1000) {
        session.ensure(&Load::parent_of(n))?;
    }
    Load::open(&addresses, Kind::Create)?.run(setting, Until::Sent(ZNODES))?;
    Ok(())
}

/// Copies a directory recursively.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
