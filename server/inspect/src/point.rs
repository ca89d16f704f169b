//! Rebuilds the tree that a data directory or a snapshot held at a point in time.

use std::ops::ControlFlow;
use std::path::Path;

use quorate_core::backup::{self, Candidates};
use quorate_core::ids::{Epoch, Millis, Zxid};
use quorate_core::jute::Reader;
use quorate_core::tree::DataTree;
use quorate_core::wire::txn::TxnHeader;
pub use quorate_support::time::Point;

use crate::node::NodeFinder;
use crate::out::Out;
use crate::reader::{self, LogItem, OnDamage};
use crate::replay::{Backup, Incomplete};
use crate::sources::{self, DataFile};
use crate::{restore, snapshot_file};

/// A transaction that a restore can stop at.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Position {
    /// The transaction's zxid.
    pub zxid: Zxid,
    /// The transaction's timestamp, if a log still has it.
    pub time: Option<Millis>,
}

/// The tree at one point.
#[derive(Debug)]
pub struct State {
    /// The znodes and sessions.
    pub tree: DataTree,
    /// The last transaction that the tree holds.
    pub position: Position,
    /// False for a renamed snapshot of ZooKeeper before 3.6, which does not record its zxid.
    pub has_zxid: bool,
    /// The highest epoch in the whole source, including what follows this point.
    pub newest_epoch: Epoch,
}

/// The reason why a source does not yield the tree at a point.
#[derive(Debug)]
pub enum Refusal {
    /// The source cannot be read, or is not a source at all.
    Unreadable(String),
    /// The source is damaged or does not cover the point, or the point is ambiguous.
    Unavailable {
        /// The error message.
        what: String,
        /// The nearest point that can be restored, if there is one.
        nearest: Option<Position>,
        /// The transactions that the time can stand for, if it is ambiguous.
        candidates: Vec<backup::Point>,
    },
}

impl From<String> for Refusal {
    fn from(what: String) -> Self {
        Self::Unreadable(what)
    }
}

/// Rebuilds the tree of the snapshot file or data directory `path` at `point`. Only the tree is held in memory; the
/// logs are streamed.
pub fn state_at(path: &Path, log_dir: Option<&Path>, point: Point) -> Result<State, Refusal> {
    let mut search = Search::open(path, log_dir)?;
    let (files, to) = (search.files, zxid_at(path, log_dir, point)?);
    let replayed = match (Backup { to, ..files }).replay_for_restore(&mut search.out)? {
        Ok(replayed) => replayed,
        Err(incomplete) => return Err(search.refusal(incomplete, to)?),
    };
    let zxid = replayed.tree.last_zxid();
    let position =
        if replayed.time.is_some() { Position { zxid, time: replayed.time } } else { search.position(zxid)? };
    let epochs = [Some(path), log_dir].into_iter().flatten().filter_map(|dir| restore::highest_epoch_below(dir, 1));
    let newest_epoch = epochs.fold(zxid.epoch(), Epoch::max);
    Ok(State { has_zxid: replayed.has_zxid(), tree: replayed.tree, position, newest_epoch })
}

/// Returns the transaction that `point` stands for in the same sources, or `None` for the last one.
pub(crate) fn zxid_at(path: &Path, log_dir: Option<&Path>, point: Point) -> Result<Option<Zxid>, Refusal> {
    match point {
        Point::Latest => Ok(None),
        Point::Zxid(zxid) => Ok(Some(zxid)),
        Point::Time(time) => Search::open(path, log_dir)?.zxid_at(time).map(Some),
    }
}

/// Finds transactions in the files of a source.
struct Search<'a> {
    files: Backup<'a>,
    logs: Vec<DataFile>,
    out: Out,
}

impl<'a> Search<'a> {
    fn open(path: &'a Path, log_dir: Option<&'a Path>) -> Result<Self, String> {
        let files = Backup { path, log_dir, to: None };
        sources::snapshots(path)?;
        files.refuse_nested_copy()?;
        if let Some(missing) = files.missing_logs()? {
            return Err(missing);
        }
        Ok(Self { logs: files.logs()?, files, out: Out::new() })
    }

    /// Reads the logs from the one at `first` on, and passes each transaction to `visit` until that breaks.
    fn scan(&mut self, first: usize, mut visit: impl FnMut(backup::Point) -> ControlFlow<()>) -> Result<(), String> {
        let (mut last, mut flow) = (None, ControlFlow::Continue(()));
        for log in self.logs.iter().skip(first) {
            reader::read(log, OnDamage::Skip, &mut |item| {
                match item {
                    // Logs may overlap.
                    LogItem::Record(record, _) if Some(record.zxid) > last => {
                        if let Ok(TxnHeader { zxid, time, .. }) = TxnHeader::decode(&mut Reader::new(&record.payload)) {
                            last = Some(zxid);
                            flow = visit(backup::Point { zxid, time });
                        }
                    }
                    // The replay reports the damage if it matters.
                    LogItem::Record(..) | LogItem::Damage(_) => {}
                    LogItem::Progress(_) => self.out.progress(|| format!("{}: searching", log.shown())),
                }
                flow
            })?;
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Looks up the time of a transaction.
    fn position(&mut self, zxid: Zxid) -> Result<Position, String> {
        let (first, mut time) = (self.logs.partition_point(|log| log.zxid <= Some(zxid)).saturating_sub(1), None);
        self.scan(first, |found| {
            time = (found.zxid == zxid).then_some(found.time);
            if found.zxid >= zxid { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(Position { zxid, time })
    }

    /// Returns the transaction that `time` stands for, and the one after it. All logs are read, because a clock may
    /// have gone back at any later point.
    fn around(&mut self, time: Millis) -> Result<[Option<backup::Point>; 2], Refusal> {
        let (mut candidates, mut first, mut next, mut last) = (Candidates::new(time), None, None, None);
        self.scan(0, |point| {
            candidates.push(point);
            first = first.or(Some(point));
            last = Some(point);
            next = next.or(last.filter(|_| !candidates.found().is_empty()));
            ControlFlow::Continue(())
        })?;
        // The last transaction is a candidate for every later time, even though the logs cannot prove it.
        candidates.end(last.map_or(time, |last| last.time.max(time)));
        match candidates.found() {
            [] => Ok([None, first]),
            [found] => Ok([Some(*found), next]),
            several => Err(Refusal::Unavailable {
                what: Candidates::explain(several, &|point| point.zxid.to_string()),
                nearest: None,
                candidates: several.to_vec(),
            }),
        }
    }

    /// Returns the last transaction at or before `time`. Fails unless the logs show that no other one came in between.
    fn zxid_at(&mut self, time: Millis) -> Result<Zxid, Refusal> {
        let (what, near) = match self.around(time)? {
            [Some(last), Some(next)] if next.zxid == last.zxid.next() => return Ok(last.zxid),
            [Some(last), Some(next)] => {
                // Each epoch counts from 1, so only a replay across the boundary shows whether the logs have a gap.
                let across = Backup { to: Some(next.zxid), ..self.files };
                return match across.replay_from(Some(last.zxid), &mut self.out)? {
                    Ok(_) => Ok(last.zxid),
                    Err(incomplete) => Err(self.refusal(incomplete, Some(last.zxid))?),
                };
            }
            [Some(last), None] if last.time == time => return Ok(last.zxid),
            [Some(_), None] => {
                let end = match self.files.replay(&mut self.out)? {
                    Ok(replayed) => replayed.tree.last_zxid(),
                    Err(incomplete) => return Err(self.refusal(incomplete, None)?),
                };
                ("the logs end before that time", Some(end))
            }
            [None, Some(first)] => {
                ("the logs begin after that time", self.oldest_snapshot(None)?.map(|oldest| oldest.max(first.zxid)))
            }
            [None, None] => ("a snapshot without logs holds only one point in time", self.oldest_snapshot(None)?),
        };
        Err(self.unavailable(what.to_owned(), near)?)
    }

    /// Returns the first point that an intact snapshot yields, not counting those up to `after`.
    fn oldest_snapshot(&mut self, after: Option<Zxid>) -> Result<Option<Zxid>, String> {
        for snapshot in sources::snapshots(self.files.path)? {
            let Ok(trailer) = snapshot_file::load(&snapshot, &mut NodeFinder::new("/"), &mut self.out)? else {
                continue;
            };
            let end = trailer.end(snapshot.zxid.unwrap_or(Zxid::ZERO));
            if Some(end) > after {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Adds the nearest restorable point to the reason why the replay up to `to` failed.
    fn refusal(&mut self, Incomplete { what, good }: Incomplete, to: Option<Zxid>) -> Result<Refusal, String> {
        let near = if good.is_none() && to.is_some() { self.oldest_snapshot(to)? } else { good };
        self.unavailable(what, near)
    }

    fn unavailable(&mut self, what: String, nearest: Option<Zxid>) -> Result<Refusal, String> {
        let nearest = nearest.map(|zxid| self.position(zxid)).transpose()?;
        Ok(Refusal::Unavailable { what, nearest, candidates: Vec::new() })
    }
}
