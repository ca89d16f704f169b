//! Finds a point in a backup, and rebuilds the tree at that point.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use bytes::Bytes;

use super::store::split_damage;
use super::{Candidates, Catalog, Chain, ClockStep, Error, ErrorKind, File, Point, Segment, Snapshot};
use crate::config::TtlForms;
use crate::ids::{Millis, Zxid};
use crate::jute::Reader;
use crate::tree::replay::Replay;
use crate::tree::{DataTree, DigestCheck};
use crate::wire::snapshot::FileDecoder;
use crate::wire::txn::{TxnHeader, decode_record};
use crate::wire::txnlog::{PAYLOAD_MAX, Record, ScanResult, Scanner};

/// The files of a backup.
pub trait Storage {
    /// Passes a file to `each` in chunks. Fails afterwards if the file's length or checksum is wrong.
    fn read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), String>;

    /// Like [`Storage::read`], but tells damage from the failure to read. By default every failure is damage.
    fn try_read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<(), Error> {
        self.read(file, each).map_err(|why| Error::new(ErrorKind::Damaged, why))
    }
}

/// The point to restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum At {
    /// The newest state.
    Latest,
    /// The state just after this transaction.
    Zxid(Zxid),
    /// The state at this time, in ms since 1970: after a transaction that is not later, and before one that is.
    Time(Millis),
}

/// Why a point cannot be restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The backup does not cover the point.
    NotCovered {
        /// The closest point that it covers, unless it is empty.
        nearest: Option<Point>,
    },
    /// A file that the point needs is missing or damaged.
    Damaged {
        /// The file and its problem.
        what: String,
        /// The closest point that does not need the file.
        nearest: Option<Point>,
    },
    /// A clock went back, so the time can stand for each of these states.
    Ambiguous(Vec<Point>),
    /// A file could not be read, which says nothing about its content.
    Unreadable(Error),
}

/// Reads a backup whose catalog is valid. It holds one segment in memory at a time.
pub struct Restorer<'a> {
    /// What the backup holds.
    pub catalog: &'a Catalog,
    /// The files that the catalog names.
    pub storage: &'a mut dyn Storage,
    /// How the rebuilt trees interpret the owners of znodes.
    pub ttl_forms: TtlForms,
}

/// What becomes of the values of the znodes in a rebuilt tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Values {
    Kept,
    /// They only enter the tree digest. That suffices to verify a backup, because no transaction reads a value.
    Digested,
}

pub(super) fn point_of(record: &Record) -> Point {
    let time = TxnHeader::decode(&mut Reader::new(&record.payload)).map_or(0, |header| header.time);
    Point { zxid: record.zxid, time }
}

/// Applies a transaction and returns its digest, if it has one. In a backup, every mismatch is damage.
pub(super) fn apply(tree: &mut DataTree, record: &Record, replay: &mut Replay) -> Result<(Point, Option<u64>), String> {
    let replayed = replay.apply(tree, record.zxid, &record.payload).map_err(|e| e.to_string())?;
    let point = Point { zxid: record.zxid, time: replayed.time };
    match replayed.digest {
        DigestCheck::Absent => Ok((point, None)),
        DigestCheck::Matches => Ok((point, Some(tree.digest()))),
        DigestCheck::Differs => Err("gives a tree digest that differs from the ensemble's".into()),
    }
}

/// The transactions of a segment, up to the first damage.
struct Intact {
    records: Vec<Record>,
    /// Why the rest is missing.
    damage: Option<Refusal>,
}

impl Intact {
    fn whole(self) -> Result<Vec<Record>, Refusal> {
        self.damage.map_or(Ok(self.records), Err)
    }
}

impl<'a> Restorer<'a> {
    /// Returns the refusal for a point outside all chains, with the end of a chain whose `key` is closest to `wanted`.
    fn not_covered(&self, wanted: i64, key: fn(Point) -> i64) -> Refusal {
        let ends = self.catalog.chains.iter().flat_map(|chain| [chain.first(), chain.end()]);
        Refusal::NotCovered { nearest: ends.min_by_key(|point| key(*point).abs_diff(wanted)) }
    }

    fn chain(&self, zxid: Zxid) -> Result<&'a Chain, Refusal> {
        let found = self.catalog.chains.iter().rfind(|chain| (chain.first().zxid..=chain.last).contains(&zxid));
        found.ok_or_else(|| self.not_covered(zxid.0, |point| point.zxid.0))
    }

    /// Returns the last state of its chain that does not need this segment.
    fn point_before(&self, segment: &Segment) -> Option<Point> {
        let chain = self.chain(segment.last).ok()?;
        Some(
            self.catalog.segments_between(chain.first().zxid, segment.after).last().map_or(chain.first(), Segment::end),
        )
    }

    /// Reads a file. The inner error is its damage.
    fn read(&mut self, file: &File, each: &mut dyn FnMut(&[u8])) -> Result<Result<(), String>, Refusal> {
        split_damage(self.storage.try_read(file, each)).map_err(|error| Refusal::Unreadable(error.about(&file.name)))
    }

    fn records(&mut self, segment: &Segment) -> Result<Intact, Refusal> {
        let mut scanner = Scanner::new(PAYLOAD_MAX);
        let mut damage = self.read(&segment.file, &mut |chunk| scanner.feed(Bytes::copy_from_slice(chunk)))?.err();
        let (mut records, mut last) = (Vec::new(), segment.after);
        while let ScanResult::Record { record, .. } = scanner.next(true) {
            if records.is_empty() && record.zxid <= last {
                continue;
            }
            if !record.zxid.follows(last) {
                damage.get_or_insert_with(|| format!("transaction {} follows {last}", record.zxid));
                break;
            }
            // Without the file's checksum, only the tree digest can show that a transaction belongs to this backup.
            let has_digest = || decode_record(&record.payload).is_ok_and(|(_, _, digest)| digest.is_some());
            if damage.is_some() && !has_digest() {
                break;
            }
            last = record.zxid;
            records.push(record);
        }
        if last != segment.last {
            damage.get_or_insert_with(|| format!("it ends at {last}, not at {}", segment.last));
        } else if damage.is_some() {
            // The damage is not where the records show it, so the file may be another backup's.
            records.clear();
        }
        let before = self.point_before(segment);
        let salvaged = records.last().map(point_of).filter(|last| before.is_some_and(|before| before.zxid < last.zxid));
        let damage = damage.map(|why| Refusal::Damaged {
            what: format!("{}: {why}", segment.file.name),
            nearest: salvaged.or(before),
        });
        Ok(Intact { records, damage })
    }

    /// Returns the transaction that `at` stands for.
    pub fn resolve(&mut self, at: At) -> Result<Point, Refusal> {
        self.resolve_with(at, &[])
    }

    /// Like [`Restorer::resolve`]. With the backup's clock steps, it also finds the ambiguity of a time that the clock
    /// went back to, and passed again, within one later segment.
    pub fn resolve_with(&mut self, at: At, steps: &[ClockStep]) -> Result<Point, Refusal> {
        match at {
            At::Latest => self.catalog.chains.last().map(Chain::end).ok_or(Refusal::NotCovered { nearest: None }),
            At::Zxid(zxid) => self.find_zxid(zxid),
            At::Time(time) => match self.find_time(time, steps)?.found() {
                [] => Err(self.not_covered(time, |point| point.time)),
                [point] => Ok(*point),
                several => Err(Refusal::Ambiguous(several.to_vec())),
            },
        }
    }

    fn find_zxid(&mut self, zxid: Zxid) -> Result<Point, Refusal> {
        let chain = self.chain(zxid)?;
        let mut found =
            chain.snapshots.iter().map(Snapshot::point).rfind(|at| at.zxid <= zxid).unwrap_or(chain.first());
        for segment in self.catalog.segments_between(found.zxid, zxid) {
            if segment.last <= zxid {
                found = segment.end();
                continue;
            }
            let Intact { records, damage } = self.records(segment)?;
            let reached = records.iter().rfind(|record| found.zxid < record.zxid && record.zxid <= zxid);
            found = reached.map_or(found, point_of);
            damage.filter(|_| found.zxid < zxid).map_or(Ok(()), Err)?;
        }
        if found.zxid == zxid { Ok(found) } else { Err(Refusal::NotCovered { nearest: Some(found) }) }
    }

    /// Reads only the segments that have times on both sides of `time`. The times of later snapshots are not used,
    /// because they come from another clock than those of the transactions.
    fn find_time(&mut self, time: Millis, steps: &[ClockStep]) -> Result<Candidates, Refusal> {
        let mut candidates = Candidates::new(time);
        for chain in &self.catalog.chains {
            let mut reached = chain.first();
            candidates.push(reached);
            for segment in self.catalog.segments_between(reached.zxid, chain.last) {
                let steps = steps.iter().filter(|step| reached.zxid < step.zxid && step.zxid <= segment.last);
                let earliest = steps.clone().map(|step| step.to).fold(reached.time.min(segment.last_time), Millis::min);
                // The first transactions can be stamped earlier than the snapshot without any step.
                if time < segment.max_time && (earliest <= time || reached.zxid == chain.first().zxid) {
                    let Intact { records, damage } = self.records(segment)?;
                    let points = records.iter().map(point_of).filter(|point| point.zxid > reached.zxid);
                    let is_passed =
                        points.inspect(|point| candidates.push(*point)).last().is_some_and(|at| at.time > time);
                    damage.filter(|_| earliest <= time && !is_passed).map_or(Ok(()), Err)?;
                } else {
                    for step in steps {
                        if step.after > reached.zxid {
                            candidates.push(Point { zxid: step.after, time: step.from });
                        }
                        candidates.push(Point { zxid: step.zxid, time: step.to });
                    }
                }
                reached = segment.end();
                candidates.push(reached);
            }
            candidates.end(chain.complete_at);
        }
        Ok(candidates)
    }

    /// Passes the transactions after `after` up to `to` to `each`. Both must be in one chain.
    pub fn transactions(&mut self, after: Zxid, to: Zxid, each: &mut dyn FnMut(&Record)) -> Result<(), Refusal> {
        let chain = self.chain(to)?;
        if after < chain.first().zxid {
            return Err(Refusal::NotCovered { nearest: Some(chain.first()) });
        }
        for segment in self.catalog.segments_between(after, to) {
            self.records(segment)?
                .whole()?
                .iter()
                .filter(|record| after < record.zxid && record.zxid <= to)
                .for_each(&mut *each);
        }
        Ok(())
    }

    pub(super) fn load(&mut self, snapshot: &Snapshot, values: Values) -> Result<DataTree, Refusal> {
        let mut tree = DataTree::new(0, self.ttl_forms);
        if values == Values::Digested {
            tree = tree.without_values();
        }
        tree.begin_bulk_load();
        let (mut decoder, mut decoded) = (FileDecoder::new(), Ok(()));
        let read = self.read(&snapshot.file, &mut |chunk| {
            if decoded.is_ok() {
                decoded = decoder.feed(chunk, &mut tree);
            }
        })?;
        let damaged = |why: &str| Refusal::Damaged { what: format!("{}: {why}", snapshot.file.name), nearest: None };
        let checked = read.and_then(|()| decoded.and_then(|()| decoder.finish()).map_err(|e| e.to_string()));
        checked.map_err(|why| damaged(&why))?;
        tree.finish_load(snapshot.zxid, true);
        if tree.digest() != snapshot.digest {
            return Err(damaged("its tree does not have the digest that the server reported"));
        }
        Ok(tree)
    }

    /// Applies the transactions after `start` up to `to`, and compares the tree digest after each.
    /// `witness` is a transaction and the digest of a server's tree after it, which also checks a log without digests.
    pub(super) fn replay(
        &mut self,
        tree: &mut DataTree,
        start: Point,
        to: Zxid,
        witness: Option<(Zxid, u64)>,
    ) -> Result<(), Refusal> {
        let (mut good, mut replay) = (start, Replay::new(start.zxid, start.zxid));
        for segment in self.catalog.segments_between(start.zxid, to) {
            let Intact { records, damage } = self.records(segment)?;
            for record in records.iter().filter(|record| start.zxid < record.zxid && record.zxid <= to) {
                let reached = apply(tree, record, &mut replay).and_then(|(point, _)| {
                    let differs = witness.is_some_and(|(zxid, digest)| zxid == point.zxid && digest != tree.digest());
                    if differs { Err("gives a tree that differs from the server's".into()) } else { Ok(point) }
                });
                good = reached.map_err(|why| Refusal::Damaged {
                    what: format!("{}: transaction {} {why}", segment.file.name, record.zxid),
                    nearest: Some(good),
                })?;
            }
            if let Some(Refusal::Damaged { what, .. }) = damage.filter(|_| good.zxid < to) {
                return Err(Refusal::Damaged { what, nearest: Some(good) });
            }
        }
        if good.zxid == to { Ok(()) } else { Err(Refusal::NotCovered { nearest: Some(good) }) }
    }

    /// Rebuilds the tree just after `zxid`. If the closest snapshot is damaged, an older one of the chain is used.
    pub fn tree(&mut self, zxid: Zxid) -> Result<DataTree, Refusal> {
        self.tree_with(zxid, Values::Kept)
    }

    pub(super) fn tree_with(&mut self, zxid: Zxid, values: Values) -> Result<DataTree, Refusal> {
        let chain = self.chain(zxid)?;
        let mut damage = None;
        for snapshot in chain.snapshots.iter().rev().filter(|snapshot| snapshot.zxid <= zxid) {
            match self.load(snapshot, values) {
                Ok(mut tree) => return self.replay(&mut tree, snapshot.point(), zxid, None).map(|()| tree),
                Err(Refusal::Damaged { what, .. }) => _ = damage.get_or_insert(what),
                Err(other) => return Err(other),
            }
        }
        let earlier = self.catalog.chains.iter().map(Chain::end).rfind(|end| end.zxid < chain.first().zxid);
        let later = self.catalog.snapshots().map(Snapshot::point).find(|point| point.zxid > zxid);
        let nearest = earlier.into_iter().chain(later).min_by_key(|point| point.zxid.0.abs_diff(zxid.0));
        Err(Refusal::Damaged { what: damage.unwrap_or_default(), nearest })
    }

    /// Like [`Restorer::try_verify`], with the failure to read a file as the only problem.
    pub fn verify(&mut self) -> Vec<String> {
        self.try_verify().unwrap_or_else(|error| alloc::vec![error.message])
    }

    /// Loads every snapshot, replays the log from each to the next, and compares all digests. Returns the problems.
    pub fn try_verify(&mut self) -> Result<Vec<String>, Error> {
        let damage_of =
            |result: Result<(), Refusal>| split_damage(result.map_err(Refusal::into_error)).map(Result::err);
        let mut problems = Vec::new();
        for chain in &self.catalog.chains {
            for (index, snapshot) in chain.snapshots.iter().enumerate() {
                let next = chain.snapshots.get(index + 1);
                let to = next.map_or(chain.last, |next| next.zxid);
                let replayed = self.load(snapshot, Values::Digested).and_then(|mut tree| {
                    self.replay(&mut tree, snapshot.point(), to, None)?;
                    next.filter(|next| next.digest != tree.digest()).map_or(Ok(()), |next| {
                        let what = format!("{}: the log leads to a different tree", next.file.name);
                        Err(Refusal::Damaged { what, nearest: None })
                    })
                });
                let Some(problem) = damage_of(replayed)? else { continue };
                problems.push(problem);
                // The remaining segments can still be checked on their own.
                for segment in self.catalog.segments_between(snapshot.zxid, to) {
                    problems.extend(damage_of(self.records(segment).and_then(Intact::whole).map(drop))?);
                }
            }
        }
        problems.dedup();
        Ok(problems)
    }
}

impl Refusal {
    /// Converts the refusal of a point that the catalog lists.
    pub(super) fn into_error(self) -> Error {
        match self {
            Self::Unreadable(error) => error,
            Self::Damaged { what, .. } => Error::new(ErrorKind::Damaged, what),
            Self::NotCovered { .. } | Self::Ambiguous(_) => {
                Error::new(ErrorKind::Damaged, "the log lacks a transaction that the manifest lists")
            }
        }
    }
}
