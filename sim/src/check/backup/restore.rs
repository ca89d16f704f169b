//! Restores the simulated backup at the end of a run, and compares the result with the model.

use quorate_core::backup::{
    At, Contents, ErrorKind, Event, Failure, Files, Frame, Job, MANIFEST, Point, Refusal, Request, Restorer, Status,
    Store as _, repair,
};
use quorate_core::ids::{Millis, Now, Zxid};
use quorate_core::jute::Reader;
use quorate_core::lineage::Lineage;
use quorate_core::wire::txn::{TxnHeader, decode_record};
use quorate_core::wire::txnlog::Record;

use super::store::SimStore;
use super::{Backup, covers, fails};
use crate::check::{BrokenInvariant, Checked};
use crate::model::Model;

/// The share of runs, per thousand, that have each of the expensive checks.
const EXPENSIVE_PERMILLE: u64 = 150;

fn point_of(record: &Record) -> Point {
    Point { zxid: record.zxid, time: TxnHeader::decode(&mut Reader::new(&record.payload)).map_or(0, |h| h.time) }
}

/// The backup as a reader finds it.
struct Source {
    store: SimStore,
    contents: Contents,
}

impl Source {
    fn open(store: SimStore) -> Result<Self, BrokenInvariant> {
        let contents = Contents::open(&store).or_else(|error| fails("cannot be opened", error.message))?;
        Ok(Self { store, contents })
    }
}

impl Backup {
    fn read<T>(&self, source: &Source, work: impl FnOnce(&mut Restorer<'_>) -> T) -> T {
        let storage = &mut Files(&source.store);
        work(&mut Restorer { catalog: source.contents.catalog(), storage, ttl_forms: self.ttl_forms })
    }

    /// Checks that the backup has every point that it must keep. Restores one of them, and its end.
    pub(in crate::check) fn finish(&mut self, model: &Model) -> Checked {
        self.violation.take().map_or(Ok(()), Err)?;
        self.store.advance(Millis::MAX);
        self.store.check()?;
        if !self.store.files().contains_key(MANIFEST) {
            return Ok(());
        }
        let source = Source::open(self.store.without_faults())?;
        let Some(end) = source.contents.catalog().chains.last().map(|chain| chain.last) else { return Ok(()) };
        let mut kept = self.promised();
        if !self.store.lost().is_empty() {
            let zxid = self.random.pick(&kept).filter(|zxid| covers(&source.contents, *zxid)).unwrap_or(end);
            return self.restore_damaged(&source, zxid, model);
        }
        source.contents.damage.as_ref().map_or(Ok(()), |why| fails("has an invalid manifest", &**why))?;
        self.check_retention(&source.contents)?;
        kept.push(end);
        let zxid = kept[self.random.index(kept.len())];
        for (at, zxid) in [(At::Zxid(zxid), zxid), (At::Latest, end)] {
            if let Some(refusal) = self.restore(&source, at, zxid, model)? {
                return fails(&format!("is restored at {zxid}"), format!("{refusal:?}"));
            }
        }
        let mut is_checked = || self.random.permille(EXPENSIVE_PERMILLE);
        let (times, foreign, repairs, damage) = (is_checked(), is_checked(), is_checked(), is_checked());
        times.then(|| self.check_times(&source)).transpose()?;
        foreign.then(|| self.check_foreign_ensemble(&source, end)).transpose()?;
        repairs.then(|| self.check_repair(&source)).transpose()?;
        damage.then(|| self.check_damage(source, zxid, model)).transpose().map(drop)
    }

    /// Checks that restoring `at` gives the model's tree at `zxid`. Returns the refusal if it gives no tree.
    fn restore(
        &mut self,
        source: &Source,
        at: At,
        zxid: Zxid,
        model: &Model,
    ) -> Result<Option<Refusal>, BrokenInvariant> {
        let tree = match self.read(source, |restorer| restorer.resolve(at).and_then(|point| restorer.tree(point.zxid)))
        {
            Ok(tree) => tree,
            Err(refusal) => return Ok(Some(refusal)),
        };
        let compared = model.compare(&tree, zxid, None);
        self.restores += u64::from(compared.or_else(|why| fails(&format!("is restored at {zxid}"), why.text))?);
        Ok(None)
    }

    /// Checks the times of some transactions. A time must give the one state that the clock passed it in, and is refused
    /// only if there is no such state, or if a clock went back.
    fn check_times(&mut self, source: &Source) -> Checked {
        // Each state, with the time of the next one.
        let mut states: Vec<(Point, Millis)> = Vec::new();
        for chain in &source.contents.catalog().chains {
            let mut points = vec![chain.first()];
            let list = |r: &mut Restorer<'_>| {
                r.transactions(chain.first().zxid, chain.last, &mut |r| points.push(point_of(r)))
            };
            self.read(source, list).or_else(|why| fails("cannot be read", format!("{why:?}")))?;
            let ends = points.iter().skip(1).map(|next| next.time).chain([chain.complete_at + 1]);
            states.extend(points.iter().copied().zip(ends));
        }
        let has_stepped_back = states.iter().any(|(point, end)| *end < point.time);
        for _ in 0..4 {
            let time = states[self.random.index(states.len())].0.time + self.random.below(2) as Millis;
            let expected: Vec<Zxid> = states
                .iter()
                .filter(|(point, end)| (point.time..*end).contains(&time))
                .map(|(at, _)| at.zxid)
                .collect();
            let resolved = self.read(source, |r| r.resolve_with(At::Time(time), source.contents.clock_steps()));
            let is_right = match &resolved {
                Ok(point) => expected == [point.zxid],
                Err(Refusal::Ambiguous(points)) => {
                    (has_stepped_back || expected.len() > 1)
                        && expected.iter().all(|zxid| points.iter().any(|point| point.zxid == *zxid))
                }
                Err(refusal) => expected.is_empty() && matches!(refusal, Refusal::NotCovered { .. }),
            };
            if !is_right {
                return fails(
                    &format!("resolves the time {time} to {resolved:?}"),
                    format!("it stands for {expected:?}"),
                );
            }
        }
        Ok(())
    }

    /// Runs a backup of an ensemble that came from ZooKeeper and has a higher epoch. It must be refused, and change
    /// nothing.
    fn check_foreign_ensemble(&self, source: &Source, end: Zxid) -> Checked {
        let (store, mut settings) = (source.store.without_faults(), self.settings.clone());
        (settings.keep, settings.new_history) = (Some(1), false);
        let committed = Zxid::new(end.epoch() + 3, 7);
        let status = Status { committed, digest: 1, time: 0, lineage: Lineage::starting_at(committed) };
        let (mut job, mut events, mut requests) = (Job::new(settings, Now::default()), Vec::new(), Vec::new());
        let result = (0..10_000).step_by(10).find_map(|mono_ms| {
            let event = events.pop().unwrap_or(Event::Tick);
            let result = job.step(Now { mono_ms, wall_ms: mono_ms }, &store, event, &mut requests);
            if requests.drain(..).any(|request| matches!(request, Request::Feed { .. })) {
                let frames = [Err(Failure::Unavailable(String::new())), Ok(Frame::Status(status.clone()))];
                events = frames.map(Event::Frame).into();
            }
            result
        });
        let is_refused = matches!(&result, Some(Err(e)) if matches!(e.kind, ErrorKind::Unproved | ErrorKind::Diverged));
        // Every history continues the empty one.
        if end == Zxid::ZERO || (is_refused && store.files() == source.store.files()) {
            return Ok(());
        }
        fails("is changed by another ensemble's run", format!("that run ends with {result:?}"))
    }

    /// Loses the manifest. A repair must bring back every point, and pass verification.
    fn check_repair(&self, source: &Source) -> Checked {
        let store = source.store.without_faults();
        let repaired = store.remove(MANIFEST).and_then(|()| repair(&store, &self.settings, Now::default(), false));
        repaired.or_else(|error| fails("cannot be repaired", error.message))?;
        let repaired = Source::open(store)?;
        let catalog = source.contents.catalog();
        let mut points: Vec<Zxid> = catalog.snapshots().map(|snapshot| snapshot.zxid).collect();
        for chain in &catalog.chains {
            // Without the manifest, only a tree digest shows that a segment continues the previous epoch.
            let has_digest =
                |record: &Record| decode_record(&record.payload).is_ok_and(|(.., digest)| digest.is_some());
            let mut note = |record: &Record| points.extend(has_digest(record).then_some(record.zxid));
            let listed = self.read(source, |restorer| restorer.transactions(chain.first().zxid, chain.last, &mut note));
            listed.or_else(|why| fails("cannot be read", format!("{why:?}")))?;
        }
        if let Some(zxid) = points.into_iter().find(|zxid| !covers(&repaired.contents, *zxid)) {
            return fails(&format!("no longer has {zxid} after a repair"), "only the manifest was lost");
        }
        let problem = repaired.contents.damage.clone().or_else(|| self.read(&repaired, |r| r.verify()).pop());
        problem.map_or(Ok(()), |problem| fails("does not pass verification after a repair", problem))
    }

    /// Loses one file, which verification must notice.
    fn check_damage(&mut self, source: Source, zxid: Zxid, model: &Model) -> Checked {
        if let Some(problem) = self.read(&source, |restorer| restorer.verify()).pop() {
            return fails("does not pass verification", problem);
        }
        let names: Vec<&String> = source.contents.catalog().files().map(|file| &file.name).collect();
        let lost = names[self.random.index(names.len())];
        source.store.remove(lost).or_else(|error| fails("cannot lose a file", error.message))?;
        if !self.read(&source, |restorer| restorer.verify()).iter().any(|problem| problem.contains(lost)) {
            return fails(&format!("has lost {lost}"), "verification does not name that file");
        }
        self.restore_damaged(&source, zxid, model)
    }

    /// Checks that a restore from damaged files is right, or leads to a point that can be restored, or to none.
    fn restore_damaged(&mut self, source: &Source, mut zxid: Zxid, model: &Model) -> Checked {
        // Each lost file can rule out one more suggestion.
        let mut refusal = None;
        for _ in 0..self.store.lost().len().max(1) + 1 {
            refusal = self.restore(source, At::Zxid(zxid), zxid, model)?;
            match refusal {
                None | Some(Refusal::Damaged { nearest: None, .. }) => return Ok(()),
                Some(Refusal::Damaged { nearest: Some(point), .. }) => zxid = point.zxid,
                Some(_) => break,
            }
        }
        fails("has lost files", format!("restoring {zxid} gives {refusal:?}"))
    }
}
