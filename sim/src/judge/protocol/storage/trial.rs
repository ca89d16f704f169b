//! Trial recoveries. A run has few crashes, and its fault budget allows little damage, so most paths of recovery would
//! be rare. At some moments the monitor therefore copies a disk, crashes the copy, perhaps changes its files, and
//! starts a second server on it under the same rules. The run itself does not notice.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_core::Peer;
use quorate_core::config::PeerConfig;
use quorate_core::disk::resolution_file;
use quorate_core::event::{Action, Dir, DiskOp, Event, FileName, Health, Input, Outbox, Resolution};
use quorate_core::ids::{Position, Sid, Zxid};

use super::{Rule, Scene, Shadow, awaits_files, log_file};
use crate::base::rng::{Purpose, Stream};
use crate::disk::SimDisk;
use crate::disk::formats::{self, LOG_HEADER};

/// The most trials in one run, and the largest disk that is copied, in bytes.
const TRIALS_MAX: u32 = 10;
const DISK_MAX: u64 = 512 << 10;
/// One in this many disk operations is followed by a trial: while the history is being replaced, and otherwise.
const ODDS: [u64; 2] = [25, 250];
const DIRS: [Dir; 3] = [Dir::Data, Dir::Log, Dir::Side];

#[derive(Debug)]
pub(super) struct Trials {
    random: Stream,
    left: u32,
}

/// A copy of a server's machine.
struct Trial<'a> {
    disk: SimDisk,
    config: PeerConfig,
    random: &'a mut Stream,
    /// What has been done to the copy.
    changes: Vec<String>,
    /// How many of the changes are an operator's resolutions.
    resolutions: usize,
}

impl Trials {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Stream::new(seed, Purpose::Rot, u64::from(u32::MAX)), left: TRIALS_MAX }
    }

    /// Perhaps runs a trial on the disk in `scene`, whose server `shadow` describes.
    pub(super) fn consider(&mut self, shadow: &Shadow, scene: &mut Scene<'_>) {
        let is_replacing = shadow.may_lower_mark() && shadow.recovery.is_none();
        if self.left == 0
            || self.random.below(ODDS[usize::from(!is_replacing)]) > 0
            || scene.rulebook.violation.is_some()
        {
            return;
        }
        self.left -= 1;
        let sizes = DIRS.into_iter().flat_map(|dir| files(scene.disk, dir)).filter_map(|file| scene.disk.length(&file));
        if sizes.sum::<u64>() > DISK_MAX || scene.disk.has_lied() {
            return;
        }
        // A trial may start the files as a standalone server, which cannot join.
        let config = PeerConfig { join: None, ..scene.peer.config().clone() };
        let disk = scene.disk.copy();
        let mut trial = Trial { disk, config, random: &mut self.random, changes: Vec::new(), resolutions: 0 };
        (trial.disk.full, trial.disk.lying) = (false, false);
        // No time passes in a trial, so its server could choose the name of a set that exists.
        trial.disk.clear_kept();
        let crash =
            if trial.random.permille(700) { trial.disk.power_cut(trial.random).to_string() } else { "a kill".into() };
        for _ in 0..trial.random.below(4) {
            trial.change();
        }
        let report = trial.recover(scene);
        let truth = &scene.node.ground_truth;
        let is_sound = shadow.health.is_some_and(|health| health != Health::Damaged) && !truth.corrupt && !truth.wiped;
        // A server that a leader has repaired records that only after ACK(NEWLEADER).
        let is_marked = scene.disk.is_marked_damaged();
        if trial.changes.is_empty() && is_sound && !is_marked && scene.disk.is_intact() {
            let is_resolving = scene.disk.names(Dir::Side).any(|name| name == "resolution");
            let durable =
                shadow.log.end.filter(|_| !shadow.may_lower_mark() && !is_resolving).map_or(Zxid::ZERO, |end| end.zxid);
            let survives = report.is_some_and(|(last, health)| last >= durable && health != Health::Damaged);
            scene.rulebook.require(Rule::CrashSurvived, survives, || format!("it recovers {report:?} of {durable}"));
        }
        if let Some((_, happened)) = &mut scene.rulebook.violation {
            *happened = format!("on a copy of the disk ({crash}; {}), {happened}", trial.changes.join(", "));
        }
    }
}

fn files(disk: &SimDisk, dir: Dir) -> impl Iterator<Item = FileName> {
    disk.names(dir).map(move |name| FileName::new(dir, name))
}

impl Trial<'_> {
    /// Durably replaces or removes a file.
    fn set(&mut self, file: &FileName, bytes: Option<&[u8]>) {
        let mut ops = vec![DiskOp::List(file.dir), DiskOp::Unlink(file.clone())];
        if let Some(bytes) = bytes {
            let write = DiskOp::WriteAt(file.clone(), 0, Bytes::copy_from_slice(bytes));
            ops.extend([DiskOp::Create(file.clone()), write, DiskOp::Fsync(file.clone())]);
        }
        // The file may not exist.
        ops.iter().chain(&[DiskOp::FsyncDir(file.dir)]).for_each(|op| _ = self.disk.execute(op));
    }

    /// Returns one of the newest files that have a zxid in their name.
    fn pick(&mut self, dir: Dir, zxid_of: fn(&str) -> Option<Zxid>) -> Option<(Zxid, FileName)> {
        let mut all: Vec<_> = files(&self.disk, dir).filter_map(|file| Some((zxid_of(&file.name)?, file))).collect();
        all.sort_unstable();
        let back = if self.random.permille(600) { 0 } else { self.random.index(all.len().clamp(1, 3)) };
        all.into_iter().nth_back(back)
    }

    /// Does what a faulty disk, an operator or ZooKeeper could do.
    fn change(&mut self) {
        let change = match self.random.below(20) {
            0..7 => self.change_log(),
            7..10 => self.pick(Dir::Data, formats::snapshot_zxid).map(|(_, file)| self.corrupt(&file)),
            10..13 => {
                let names =
                    ["state", "watermark", "watermark", "lineage", "lineage-provenance", "members", "resolution"];
                self.random.pick(&names).map(|name| self.corrupt(&FileName::new(Dir::Side, name)))
            }
            13..16 => self.change_epochs(),
            16 => {
                let dirs = [&DIRS[..2], &DIRS[2..], &DIRS[..]][self.random.index(3)];
                let all: Vec<FileName> = dirs.iter().flat_map(|dir| files(&self.disk, *dir)).collect();
                all.iter().for_each(|file| self.set(file, None));
                let is_confirmed = self.random.permille(300);
                self.set(&FileName::new(Dir::Base, "initialize"), is_confirmed.then_some(&[]));
                Some(format!("{dirs:?} emptied"))
            }
            17 => {
                let follow = Resolution::Follow { server: Sid(1), committed: Position::default() };
                let resolution = if self.random.permille(600) { Resolution::Keep } else { follow };
                let (name, bytes) = resolution_file(resolution);
                self.set(&FileName::new(Dir::Side, name), Some(&bytes));
                self.resolutions += 1;
                Some(format!("{resolution:?}"))
            }
            18 => self.disk.damage_sector(false, 0, self.random),
            _ => {
                self.config.ensemble.take_if(|_| self.random.permille(700));
                let storage = &mut self.config.storage;
                (storage.trust_empty, storage.autocreate) = (self.random.permille(500), self.random.permille(500));
                Some("another configuration".into())
            }
        };
        self.changes.extend(change);
    }

    /// Removes a file, or flips one of its bits. An absent file appears with garbage in it.
    fn corrupt(&mut self, file: &FileName) -> String {
        let mut bytes = self.disk.bytes(file).filter(|bytes| !bytes.is_empty()).unwrap_or(b"?").to_vec();
        let at = self.random.index(bytes.len().min(if file.dir == Dir::Side { 60 } else { usize::MAX }));
        bytes[at] ^= 1;
        let is_kept = self.random.permille(550);
        self.set(file, is_kept.then_some(&bytes));
        if is_kept { format!("byte {at} of {} flipped", file.name) } else { format!("{} removed", file.name) }
    }

    fn change_log(&mut self) -> Option<String> {
        let (first, file) = self.pick(Dir::Log, formats::log_zxid)?;
        let mut bytes = self.disk.bytes(&file)?.to_vec();
        let records: Vec<_> = formats::records(&bytes, LOG_HEADER).map(|record| (record.zxid, record.end)).collect();
        let (last, used) = records.last().copied().unwrap_or((first, bytes.len().min(LOG_HEADER)));
        let index = if self.random.permille(500) {
            records.len().saturating_sub(1)
        } else {
            self.random.index(records.len().max(1))
        };
        let start = index.checked_sub(1).map_or(used.min(LOG_HEADER), |before| records[before].1);
        let end = records.get(index).map_or(used, |(_, end)| *end);
        let at = if self.random.permille(100) {
            self.random.index(start + 1)
        } else {
            start + self.random.index(end - start + 1)
        };
        let record = bytes[start..end].to_vec();
        let what = match self.random.below(10) {
            0 | 1 => bytes.get_mut(at).map(|byte| *byte ^= 1 << self.random.below(8)).map(|()| "has a flipped bit")?,
            2 => {
                bytes.truncate(at);
                "ends"
            }
            3 => {
                bytes[at..end].fill(0);
                "has a hole"
            }
            4 => {
                bytes.drain(start..end);
                "lacks the record"
            }
            5 => {
                bytes.splice(used..used, record);
                "repeats the record"
            }
            6 => {
                bytes.splice(used..used, record[..at.saturating_sub(start)].iter().copied());
                "ends with a part of the record"
            }
            7 => {
                let header = [b"gzip", &formats::LOG_START[..4]][usize::from(self.random.permille(700))];
                let length = self.random.index(header.len() + 1);
                self.set(&log_file(last.next()), Some(&header[..length]));
                return Some(format!("a log of {:?} after {last}", &header[..length]));
            }
            _ => return Some(self.corrupt(&file)),
        };
        self.set(&file, Some(&bytes));
        Some(format!("{} {what} at byte {at}", file.name))
    }

    fn change_epochs(&mut self) -> Option<String> {
        let names = ["acceptedEpoch", "currentEpoch", "acceptedEpoch.tmp", "currentEpoch.tmp"];
        let files = names.map(|name| FileName::new(Dir::Data, name));
        let epoch = self.disk.bytes(&files[self.random.index(2)]).and_then(formats::epoch).unwrap_or(0);
        let text = [(epoch - 1).to_string(), (epoch + 1).to_string(), (epoch + 1).to_string(), "?".into()];
        let text = text.get(self.random.index(text.len() + 1));
        // ZooKeeper raises the first two together.
        let first = self.random.index(files.len());
        let changed = if self.random.permille(300) { &files[..2] } else { files.get(first..=first)? };
        changed.iter().for_each(|file| self.set(file, text.map(String::as_bytes)));
        Some(format!("{changed:?} set to {text:?}"))
    }

    /// Starts a server, and returns its last zxid and its health unless it refuses to start.
    fn recover(&mut self, outer: &mut Scene<'_>) -> Option<(Zxid, Health)> {
        let (node, time, now) = (outer.node, outer.time, outer.node.clock.now(outer.time));
        let (mut peer, mut out) = (Peer::new(self.config.clone(), now), Outbox::new());
        let (mut shadow, mut queue) = (Shadow::default(), VecDeque::new());
        peer.start(now, &mut out);
        loop {
            let scene = &mut Scene { node, time, disk: &self.disk, peer: &peer, rulebook: outer.rulebook };
            for action in out.actions() {
                shadow.acts(scene, action);
                match action {
                    Action::Disk { ticket, op, .. } => queue.push_back((*ticket, op.clone())),
                    Action::Event(Event::Recovered { last_logged, health, .. }) => {
                        return Some((*last_logged, *health));
                    }
                    Action::Halt(_) => return None,
                    Action::Event(Event::Error(_)) if awaits_files(&peer) => return None,
                    _ => {}
                }
            }
            shadow.ends_turn(scene);
            // A resolution cuts the log at one place, so the server may still find other damage afterwards.
            shadow.has_resolved &= self.changes.len() == self.resolutions;
            out.clear();
            let next = queue.pop_front().filter(|_| scene.rulebook.violation.is_none());
            scene.rulebook.require(Rule::RecoveryResumes, next.is_some(), || "recovery does not end".into());
            let (ticket, op) = next?;
            let result = self.disk.execute(&op);
            shadow.completed(
                &mut Scene { node, time, disk: &self.disk, peer: &peer, rulebook: outer.rulebook },
                ticket,
                &result,
            );
            peer.step(now, Input::Disk { ticket, result }, &mut out);
        }
    }
}
