//! Measures what a following backup costs clients, and how long backup and restore take as the tree grows.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::bench::BenchSettings;
use crate::bench::latency::ms;
use crate::bench::report::{Row, Threshold};
use crate::bench::scale::{constant_load, serve_snapshot, write_snapshot};
use crate::bench::servers::{Ensemble, EnsembleOptions, Side};

/// The tree sizes, in znodes, unless `--znodes` names others.
pub(crate) const SIZES: [u64; 2] = [100_000, 1_000_000];
/// The factor by which a following backup may raise the clients' p99 latency.
const P99_FACTOR_MAX: f64 = 1.5;
/// The factor by which the time per znode may grow from the smallest tree to the largest.
const GROWTH_MAX: f64 = 2.0;
/// The factor by which an online restore of a million znodes may take longer than an offline one.
const ONLINE_FACTOR_MAX: f64 = 5.0;
/// How often the bench checks whether a following backup has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The operations that are timed at each tree size.
const OPERATIONS: [&str; 3] = ["backup", "restore into a data directory", "restore into a running server"];

/// Measures Quorate only, because ZooKeeper has no backup command.
pub(crate) fn measure(setting: &BenchSettings) -> io::Result<Vec<Row>> {
    let Some(side @ Side::Quorate(binary)) = setting.sides.first() else { return Ok(Vec::new()) };
    let commands = Commands { setting, side, binary };
    let mut sizes = setting.backup_znodes.clone();
    sizes.sort_unstable();
    let (mut rows, mut per_znode) = (Vec::new(), Vec::new());
    for (index, &znodes) in sizes.iter().enumerate() {
        let snapshot = setting.dir.join("backed-up");
        write_snapshot(znodes, &snapshot)?;
        let shape = EnsembleOptions { admin: true, ..EnsembleOptions::STANDALONE };
        let (server, _) = serve_snapshot(setting, side, znodes, &snapshot, &format!("backup-{index}"), shape)?;
        fs::remove_file(&snapshot)?;
        let mut seconds = [const { Vec::new() }; OPERATIONS.len()];
        for round in 1..=setting.rounds {
            let took = commands.back_up_and_restore(&server)?;
            eprintln!("  round {round}: {znodes} znodes {took:.3?}");
            seconds.iter_mut().zip(took).for_each(|(samples, took)| samples.push(took));
        }
        if index == 0 {
            rows.extend(commands.latency_rows(&server, znodes)?);
        }
        for (name, samples) in OPERATIONS.iter().zip(&seconds) {
            rows.push(Row::new(format!("{znodes} znodes: {name}"), "s", vec![samples.clone()], Threshold::None));
        }
        let [_, offline, online] = &seconds;
        // In a small tree, the fixed costs of the two commands decide the ratio.
        let goal = if znodes >= SIZES[1] { Threshold::AtMost(ONLINE_FACTOR_MAX) } else { Threshold::None };
        let name = format!("{znodes} znodes: online against offline restore");
        rows.push(Row::new(name, "x", vec![ratios(online, offline)], goal));
        per_znode.push(seconds.map(|samples| samples.iter().map(|took| took / znodes as f64).collect::<Vec<_>>()));
    }
    if let ([small, .., large], [fewest, .., most]) = (&per_znode[..], &sizes[..]) {
        for ((name, small), large) in OPERATIONS.iter().zip(small).zip(large) {
            let name = format!("{name}: time per znode, {most} against {fewest} znodes");
            rows.push(Row::new(name, "x", vec![ratios(large, small)], Threshold::AtMost(GROWTH_MAX)));
        }
    }
    Ok(rows)
}

fn ratios(above: &[f64], below: &[f64]) -> Vec<f64> {
    above.iter().zip(below).map(|(above, below)| above / below).collect()
}

/// Runs the commands under test.
struct Commands<'a> {
    setting: &'a BenchSettings,
    side: &'a Side,
    binary: &'a Path,
}

/// A running command, which is killed on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Commands<'_> {
    fn path(&self, name: &str) -> String {
        self.setting.dir.join(name).display().to_string()
    }

    fn spawn(&self, arguments: &[&str]) -> io::Result<Running> {
        let mut command = Command::new(self.binary);
        command.args(arguments).env_remove("QUORATE_LOGIN").stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(File::create(self.path("command.log"))?).spawn().map(Running)
    }

    fn failure(&self, name: &str) -> io::Error {
        let log = fs::read_to_string(self.path("command.log")).unwrap_or_default();
        io::Error::other(format!("quorate {name} failed:\n{log}"))
    }

    /// Runs a command that must succeed, and returns its duration in seconds.
    fn time(&self, arguments: &[&str]) -> io::Result<f64> {
        self.setting.go_on()?;
        let began = Instant::now();
        if self.spawn(arguments)?.0.wait()?.success() {
            Ok(began.elapsed().as_secs_f64())
        } else {
            self.setting.go_on().and(Err(self.failure(arguments[0])))
        }
    }

    /// Returns the seconds that each of [`OPERATIONS`] takes.
    fn back_up_and_restore(&self, server: &Ensemble) -> io::Result<[f64; OPERATIONS.len()]> {
        let (backup, restored) = (self.path("backup"), self.path("restored"));
        let empty = Ensemble::start(self.setting, self.side, "restored", EnsembleOptions::STANDALONE)?;
        let (admin, client) = (server.admin(0).to_string(), empty.addresses()[0].to_string());
        let took = [
            self.time(&["backup", &backup, "--admin", &admin])?,
            self.time(&["restore", "--from", &backup, "--data-dir", &restored])?,
            self.time(&["restore", "--from", &backup, "--server", &client, "--yes"])?,
        ];
        let data = empty.data(0);
        drop(empty);
        [Path::new(&backup), Path::new(&restored), &data].iter().try_for_each(fs::remove_dir_all)?;
        Ok(took)
    }

    /// Measures the p99 latency of a constant load, in alternating rounds with and without a following backup.
    fn latency_rows(&self, server: &Ensemble, znodes: u64) -> io::Result<Vec<Row>> {
        let (backup, admin) = (self.path("followed"), server.admin(0).to_string());
        let p99 = || constant_load(self.setting, server.addresses()[0], znodes).map(|latencies| ms(&latencies, 0.99));
        let with_backup = || {
            // Catch up first, so that the round measures following only.
            self.time(&["backup", &backup, "--admin", &admin])?;
            let manifest = || fs::read(Path::new(&backup).join("manifest"));
            let caught_up = manifest()?;
            let mut follower = self.spawn(&["backup", &backup, "--admin", &admin, "--follow"])?;
            let mut check_running = || match follower.0.try_wait()? {
                Some(_) => Err(self.failure("backup --follow")),
                None => self.setting.go_on(),
            };
            while manifest()? == caught_up {
                check_running()?;
                std::thread::sleep(POLL_INTERVAL);
            }
            p99().and_then(|p99| check_running().map(|()| p99))
        };
        let (mut without, mut with) = (Vec::new(), Vec::new());
        for round in 0..self.setting.rounds {
            for follows in [round % 2 == 0, round % 2 != 0] {
                if follows { with.push(with_backup()?) } else { without.push(p99()?) }
            }
            eprintln!("  round {}: p99 {:.3} without a backup, {:.3} with one", round + 1, without[round], with[round]);
        }
        fs::remove_dir_all(&backup)?;
        let factor = ratios(&with, &without);
        let name = |what: &str| format!("3000 sets a second, {what}");
        Ok(vec![
            Row::new(name("no backup: p99"), "ms", vec![without], Threshold::None),
            Row::new(name("a following backup: p99"), "ms", vec![with], Threshold::None),
            Row::new(name("p99 with against without a backup"), "x", vec![factor], Threshold::AtMost(P99_FACTOR_MAX)),
        ])
    }
}
