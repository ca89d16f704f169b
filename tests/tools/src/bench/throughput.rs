//! Measures server CPU time per operation under full load.

use std::io;
use std::time::Instant;

use crate::bench::client::Session;
use crate::bench::handshakes;
use crate::bench::load::{Kind, Load, MULTI, SHORT_MULTI, Until, WIDE, WIDE_CHILDREN};
use crate::bench::report::{Row, Threshold};
use crate::bench::servers::{Ensemble, EnsembleOptions, Side, cpu_seconds};
use crate::bench::warm_up::until_steady;
use crate::bench::{BenchSettings, rounds};

struct Loaded<'a> {
    ensemble: &'a Ensemble,
    load: Load,
    rates: Vec<f64>,
    client_cpu: Vec<f64>,
}

/// Measures reads on a standalone server.
pub(crate) fn get(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    per_operation(setting, "get", Kind::Get, EnsembleOptions::STANDALONE, Threshold::OfOther(0.2))
}

/// Measures writes of 100 bytes and of 1 KiB, and writes between reads, on a standalone server.
pub(crate) fn set(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let shape = EnsembleOptions::STANDALONE;
    let mut rows = per_operation(setting, "set", Kind::Set, shape, Threshold::OfOther(0.1))?;
    rows.extend(per_operation(setting, "set of 1 KiB", Kind::LargeSet, shape, Threshold::OfOther(0.2))?);
    rows.extend(per_operation(setting, "set and get in turn", Kind::SetAndGet, shape, Threshold::OfOther(0.2))?);
    Ok(rows)
}

/// Measures writes on a three-server ensemble. The CPU time is the sum over the three servers.
pub(crate) fn ensemble(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    per_operation(setting, "set, three servers", Kind::Set, EnsembleOptions::THREE, Threshold::OfOther(0.08))
}

/// Compares reads and writes over TLS 1.3 with the plaintext port of the same servers, then measures handshakes.
pub(crate) fn tls(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let ensembles = start(setting, "tls", EnsembleOptions { tls: true, ..EnsembleOptions::STANDALONE })?;
    let mut rows = Vec::new();
    for (name, kind, secure) in [
        ("get, plain port", Kind::Get, false),
        ("get over TLS", Kind::Get, true),
        ("set, plain port", Kind::Set, false),
        ("set over TLS", Kind::Set, true),
    ] {
        let floor = if secure { Threshold::OfOther(0.25) } else { Threshold::None };
        rows.extend(load(setting, name, kind, &ensembles, secure, floor)?);
    }
    rows.extend(handshakes::measure(setting, &ensembles)?);
    Ok(rows)
}

/// Measures multi requests with a few writes and with many.
pub(crate) fn multi(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (sets, kind, share) in [(SHORT_MULTI, Kind::ShortMulti, 0.2), (MULTI, Kind::Multi, 1.0 / 6.0)] {
        let name = format!("multi of {sets} sets");
        rows.extend(per_operation(setting, &name, kind, EnsembleOptions::STANDALONE, Threshold::OfOther(share))?);
    }
    Ok(rows)
}

/// Measures `getChildren` on a znode with many children, first unchanged and then with a change between calls.
pub(crate) fn children(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let name = format!("getChildren of {WIDE_CHILDREN}");
    let mut rows = per_operation(setting, &name, Kind::Children, EnsembleOptions::STANDALONE, Threshold::OfOther(0.2))?;
    let name = format!("half changes, half {name}");
    rows.extend(per_operation(
        setting,
        &name,
        Kind::ChangeAndList,
        EnsembleOptions::STANDALONE,
        Threshold::OfOther(0.4),
    )?);
    Ok(rows)
}

/// Measures creating and deleting ephemeral znodes on long-lived sessions.
pub(crate) fn ephemeral(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    per_operation(
        setting,
        "ephemeral create or delete",
        Kind::Ephemeral,
        EnsembleOptions::STANDALONE,
        Threshold::OfOther(0.25),
    )
}

fn per_operation(
    setting: &BenchSettings,
    name: &str,
    kind: Kind,
    shape: EnsembleOptions,
    floor: Threshold,
) -> io::Result<Vec<Row>> {
    let ensembles = start(setting, &format!("{kind:?}{}", shape.servers), shape)?;
    load(setting, name, kind, &ensembles, false, floor)
}

/// Starts new servers for each implementation.
fn start(setting: &BenchSettings, name: &str, shape: EnsembleOptions) -> io::Result<Vec<Ensemble>> {
    setting.sides.iter().map(|side| Ensemble::start(setting, side, name, shape)).collect()
}

/// Puts each ensemble under load in turn, through its TLS port if `secure` is set.
fn load(
    setting: &BenchSettings,
    name: &str,
    kind: Kind,
    ensembles: &[Ensemble],
    secure: bool,
    floor: Threshold,
) -> io::Result<Vec<Row>> {
    let mut states = Vec::new();
    for (side, ensemble) in setting.sides.iter().zip(ensembles) {
        if matches!(kind, Kind::Children | Kind::ChangeAndList) {
            eprintln!("  {side}: {WIDE_CHILDREN} children");
            Session::open(ensemble.addresses()[0])?.ensure(WIDE)?;
            Load::open(&ensemble.addresses(), Kind::Widen)?.run(setting, Until::Sent(WIDE_CHILDREN))?;
        }
        let mut load = match ensemble.secure(0).filter(|_| secure) {
            Some(secure) => Load::open_secure(ensemble.addresses()[0], secure, kind)?,
            None => Load::open(&ensemble.addresses(), kind)?,
        };
        eprintln!("  {name}: warming up {side}");
        until_steady(setting, ensemble, |time| load.run(setting, Until::Elapsed(time)))?;
        states.push(Loaded { ensemble, load, rates: Vec::new(), client_cpu: Vec::new() });
    }
    let cpu = rounds(setting, setting.rounds, &mut states, |state| one_round(setting, state))?;
    let of = |pick: for<'a, 'b> fn(&'a Loaded<'b>) -> &'a Vec<f64>| {
        states.iter().map(|s| pick(s).clone()).collect::<Vec<_>>()
    };
    Ok(vec![
        Row::new(format!("{name}: server CPU"), "µs/op", cpu, floor),
        Row::new(format!("{name}: rate"), "op/s", of(|s| &s.rates), Threshold::None),
        Row::new(format!("{name}: CPU of the load itself"), "µs/op", of(|s| &s.client_cpu), Threshold::None),
    ])
}

/// Measures the cost of `serve --record` as the ratio of server CPU time with and without it, in alternating rounds.
pub(crate) fn recording(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let Some(side) = setting.sides.iter().find(|side| matches!(side, Side::Quorate(_))) else { return Ok(Vec::new()) };
    let mut rows = Vec::new();
    for (name, kind) in [("get", Kind::Get), ("set", Kind::Set)] {
        let mut ensembles = Vec::new();
        for recorded in [false, true] {
            let shape = EnsembleOptions { recorded, ..EnsembleOptions::STANDALONE };
            ensembles.push(Ensemble::start(setting, side, &format!("{kind:?}-recorded-{recorded}"), shape)?);
        }
        let mut states = Vec::new();
        for ensemble in &ensembles {
            let mut load = Load::open(&ensemble.addresses(), kind)?;
            load.run(setting, Until::Elapsed(setting.warm_up))?;
            states.push(Loaded { ensemble, load, rates: Vec::new(), client_cpu: Vec::new() });
        }
        let mut ratios = Vec::new();
        for round in 0..setting.rounds {
            let mut cpu = [0.0; 2];
            for turn in 0..2 {
                setting.go_on()?;
                let which = (turn + round) % 2;
                cpu[which] = one_round(setting, &mut states[which])?;
            }
            eprintln!("  round {}: {name} {:.3} µs/op, recorded {:.3}", round + 1, cpu[0], cpu[1]);
            ratios.push(cpu[1] / cpu[0]);
        }
        rows.push(Row::new(format!("{name}, recorded : not: server CPU"), "x", vec![ratios], Threshold::AtMost(1.05)));
    }
    Ok(rows)
}

/// Runs one round of load and returns the server CPU time per operation, in µs.
fn one_round(setting: &BenchSettings, state: &mut Loaded<'_>) -> io::Result<f64> {
    let (began, server, own) = (Instant::now(), state.ensemble.cpu_seconds()?, cpu_seconds("self")?);
    let operations = state.load.run(setting, Until::Elapsed(setting.round))? as f64;
    state.rates.push(operations / began.elapsed().as_secs_f64());
    state.client_cpu.push((cpu_seconds("self")? - own) * 1e6 / operations);
    Ok((state.ensemble.cpu_seconds()? - server) * 1e6 / operations)
}
