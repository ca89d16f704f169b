//! Restores the simulated backup at the end of a run, and compares the result with the model.

use std::collections::BTreeSet;

use quorate_core::backup::{At, Contents, Files, MANIFEST, Point, Refusal, Restorer, Store as _, repair};
use quorate_core::ids::{Millis, Now, Zxid};
use quorate_core::jute::Reader;
use quorate_core::wire::txn::{TxnHeader, decode_record};
use quorate_core::wire::txnlog::Record;

use super::audit::STEPS_MAX;
use super::store::SimStore;
use super::{Backup, covers, fails};
use crate::check::{BrokenInvariant, Checked};
use crate::model::Model;

/// The share of runs, per thousand, that have each of the expensive checks.
const EXPENSIVE_PERMILLE: u64 = 300;
/// A step back of the clock by more than this many ms shows that the clock was ahead.
const AHEAD_MS: Millis = 5000;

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
            return self.restore_damaged(&source, zxid, &self.store.lost(), model);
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
        // Stored runs depend on the number of draws.
        self.random.permille(EXPENSIVE_PERMILLE);
        let mut is_checked = || self.random.permille(EXPENSIVE_PERMILLE);
        let (foreign, repairs, damage) = (is_checked(), is_checked(), is_checked());
        self.check_times(&source)?;
        foreign.then(|| self.check_foreign_ensembles(&source.store, source.contents.recorder.cursor())).transpose()?;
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

    /// Checks some times, at and beside transactions and the ends of ranges. A time must give the one state that it
    /// stands for, and is refused only if there is none or several.
    fn check_times(&mut self, source: &Source) -> Checked {
        // The states of each range, and then the first time that the range does not cover.
        let mut ranges: Vec<Vec<Point>> = Vec::new();
        for chain in &source.contents.catalog().chains {
            let mut points = vec![chain.first()];
            let list = |r: &mut Restorer<'_>| {
                r.transactions(chain.first().zxid, chain.last, &mut |r| points.push(point_of(r)))
            };
            self.read(source, list).or_else(|why| fails("cannot be read", format!("{why:?}")))?;
            points.push(Point { zxid: chain.last, time: chain.complete_at + 1 });
            ranges.push(points);
        }
        let (all, steps) = (ranges.concat(), source.contents.clock_steps());
        let ends = [all[0].time - 1, all[all.len() - 1].time - 1, all[all.len() - 1].time];
        let picked = [(); 4].map(|()| all[self.random.index(all.len())].time + self.random.below(3) as Millis - 1);
        let stepped = steps.iter().take(2).flat_map(|step| [step.from - 1, step.to]);
        for time in picked.into_iter().chain(ends).chain(stepped) {
            let (mut expected, mut doubts) = (Vec::new(), [false; 2]);
            for points in &ranges {
                for at in (1..points.len()).filter(|at| (points[at - 1].time..points[*at].time).contains(&time)) {
                    expected.push(points[at - 1].zxid);
                    // The backup may have skipped, or forgotten, the steps that show whether the clock was ahead.
                    let is_far_back = |later: &Point| points[at].time - later.time > AHEAD_MS;
                    let mut before_return = points[at..].iter().take_while(|later| later.time > time);
                    doubts[0] |= before_return.any(is_far_back) && steps.len() < STEPS_MAX;
                    doubts[1] |= points[at..].iter().any(|later| points[at].time - later.time >= AHEAD_MS);
                }
            }
            let [is_in_doubt, may_be_in_doubt] = doubts;
            let resolved = self.read(source, |r| r.resolve_with(At::Time(time), steps));
            let is_right = match &resolved {
                Ok(point) => expected == [point.zxid] && !is_in_doubt,
                Err(Refusal::Ambiguous(points)) => {
                    (may_be_in_doubt || expected.len() > 1)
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

    /// Deletes, truncates or corrupts one file, which verification must notice and a repair must leave out.
    fn check_damage(&mut self, source: Source, zxid: Zxid, model: &Model) -> Checked {
        if let Some(problem) = self.read(&source, |restorer| restorer.verify()).pop() {
            return fails("does not pass verification", problem);
        }
        let files: Vec<_> = source.contents.catalog().files().collect();
        let file = files[self.random.index(files.len())];
        let (lost, at) = (&file.name, self.random.index(file.bytes as usize));
        let mut bytes = source.store.files()[lost].to_vec();
        let damaged = match self.random.below(3) {
            0 => source.store.remove(lost),
            1 => source.store.put(lost, &bytes[..at], 0),
            _ => {
                bytes[at] ^= 1;
                source.store.put(lost, &bytes, 0)
            }
        };
        damaged.or_else(|error| fails("cannot lose a file", error.message))?;
        if !self.read(&source, |restorer| restorer.verify()).iter().any(|problem| problem.contains(lost)) {
            return fails(&format!("has lost {lost}"), "verification does not name that file");
        }
        self.restore_damaged(&source, zxid, &[lost.clone()].into(), model)?;
        let intact: Vec<Zxid> =
            source.contents.catalog().snapshots().filter(|s| s.file != *file).map(|s| s.zxid).collect();
        if intact.is_empty() {
            return Ok(());
        }
        let repaired = repair(&source.store, &self.settings, Now::default(), false);
        repaired.or_else(|error| fails(&format!("cannot be repaired after the loss of {lost}"), error.message))?;
        let repaired = Source::open(source.store.without_faults())?;
        let missing = intact.iter().find(|zxid| !covers(&repaired.contents, **zxid));
        let problem = missing.map(|zxid| format!("it no longer has {zxid}"));
        let problem = problem.or_else(|| self.read(&repaired, |restorer| restorer.verify()).pop());
        problem.map_or(Ok(()), |problem| fails(&format!("is repaired after the loss of {lost}"), problem))
    }

    /// Checks that a restore is right if it needs no `lost` file. Otherwise it may lead to a point that can be
    /// restored, or to none.
    fn restore_damaged(&mut self, source: &Source, mut zxid: Zxid, lost: &BTreeSet<String>, model: &Model) -> Checked {
        let catalog = source.contents.catalog();
        let is_restorable = |zxid: Zxid| {
            let chain = catalog.chains.iter().filter(|chain| zxid <= chain.last).take(1).flat_map(|c| &c.snapshots);
            chain.filter(|base| base.zxid <= zxid && !lost.contains(&base.file.name)).last().is_some_and(|base| {
                let mut needed =
                    catalog.segments.iter().filter(|s| base.zxid < s.last && s.after < zxid && base.zxid < zxid);
                needed.all(|segment| !lost.contains(&segment.file.name))
            })
        };
        let mut refusal = None;
        for _ in 0..2 {
            refusal = self.restore(source, At::Zxid(zxid), zxid, model)?;
            match refusal {
                Some(_) if is_restorable(zxid) => break,
                None | Some(Refusal::Damaged { nearest: None, .. }) => return Ok(()),
                // A suggestion avoids only the file that was found to be lost.
                Some(Refusal::Damaged { .. }) if lost.len() > 1 => return Ok(()),
                Some(Refusal::Damaged { nearest: Some(point), .. }) => zxid = point.zxid,
                Some(_) => break,
            }
        }
        fails("has lost files", format!("restoring {zxid} gives {refusal:?}"))
    }
}
