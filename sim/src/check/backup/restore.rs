//! Restores the simulated backup at the end of a run, and compares the result with the model.

use quorate_core::backup::{At, Refusal, Restorer};
use quorate_core::ids::Zxid;
use quorate_core::jute::Reader;
use quorate_core::wire::txn::TxnHeader;
use quorate_core::wire::txnlog::Record;

use super::Backup;
use crate::check::{BrokenInvariant, Checked, broken};
use crate::model::Model;

/// The share of runs, per thousand, that verify the whole backup and then lose one of its files.
const DAMAGE_PERMILLE: u64 = 200;

fn fails<T>(what: &str, why: String) -> Result<T, BrokenInvariant> {
    broken("U9", format!("the backup {what}"), why)
}

fn time_of(record: &Record) -> i64 {
    TxnHeader::decode(&mut Reader::new(&record.payload)).map_or(0, |header| header.time)
}

impl Backup {
    fn restorer(&mut self) -> Restorer<'_> {
        Restorer { catalog: &self.manifest.0, storage: &mut self.files, ttl_forms: self.ttl_forms }
    }

    /// Restores a random transaction of a random segment, its time, and the end of the backup.
    pub(in crate::check) fn finish(&mut self, model: &Model) -> Checked {
        self.violation.take().map_or(Ok(()), Err)?;
        self.commit();
        let catalog = &self.manifest.0;
        let Some((first, last)) = catalog.chains.last().map(|chain| (chain.first(), chain.last)) else { return Ok(()) };
        catalog.validate().or_else(|why| fails("has an invalid manifest", why))?;
        let mut choices = vec![(first.zxid, first.time)];
        if !catalog.segments.is_empty() {
            let segment = &catalog.segments[self.random.index(catalog.segments.len())];
            let (after, to) = (segment.after.max(catalog.chains[0].first().zxid), segment.last);
            let listed = self.restorer().transactions(after, to, &mut |r| choices.push((r.zxid, time_of(r))));
            listed.or_else(|why| fails("cannot be read", format!("{why:?}")))?;
        }
        let (zxid, time) = choices[self.random.index(choices.len())];
        for (at, zxid) in [(At::Zxid(zxid), zxid), (At::Latest, last)] {
            if let Some(refusal) = self.restore(at, zxid, model)? {
                return fails(&format!("is restored at {zxid}"), format!("{refusal:?}"));
            }
        }
        self.check_time(time)?;
        if self.random.permille(DAMAGE_PERMILLE) { self.check_damage(zxid, model) } else { Ok(()) }
    }

    /// Checks that restoring `at` gives the model's tree at `zxid`. Returns the refusal if it gives no tree.
    fn restore(&mut self, at: At, zxid: Zxid, model: &Model) -> Result<Option<Refusal>, BrokenInvariant> {
        let mut restorer = self.restorer();
        let tree = match restorer.resolve(at).and_then(|point| restorer.tree(point.zxid)) {
            Ok(tree) => tree,
            Err(refusal) => return Ok(Some(refusal)),
        };
        let compared = model.compare(&tree, zxid, None);
        self.restores += u64::from(compared.or_else(|why| fails(&format!("is restored at {zxid}"), why.text))?);
        Ok(None)
    }

    /// Checks that a time stands for the state just before the first transaction that is later.
    fn check_time(&mut self, time: i64) -> Checked {
        // After a clock has jumped back, a chain may not cover the times of all its transactions.
        let Ok(point) = self.restorer().resolve(At::Time(time)) else { return Ok(()) };
        let end = self.manifest.0.chains.iter().map(|chain| chain.last).find(|end| point.zxid <= *end);
        let mut following = None;
        let mut note = |record: &Record| _ = following.get_or_insert_with(|| time_of(record));
        let listed = self.restorer().transactions(point.zxid, end.unwrap_or(point.zxid), &mut note);
        listed.or_else(|why| fails("cannot be read", format!("{why:?}")))?;
        if point.time > time || following.is_some_and(|following| following <= time) {
            let why = format!("that has the time {}, and the next transaction {following:?}", point.time);
            return fails(&format!("resolves the time {time} to {}", point.zxid), why);
        }
        Ok(())
    }

    /// Loses one file. Verification must notice, and a restore is either right or names a point that can be restored.
    fn check_damage(&mut self, zxid: Zxid, model: &Model) -> Checked {
        if let Some(problem) = self.restorer().verify().pop() {
            return fails("does not pass verification", problem);
        }
        let mut names: Vec<String> = self.manifest.0.files().map(|file| file.name.clone()).collect();
        let lost = names.swap_remove(self.random.index(names.len()));
        self.files.0.remove(&lost);
        let what = format!("has lost {lost}");
        if !self.restorer().verify().iter().any(|problem| problem.contains(&lost)) {
            return fails(&what, "verification does not name that file".into());
        }
        match self.restore(At::Zxid(zxid), zxid, model)? {
            None | Some(Refusal::Damaged { nearest: None, .. }) => Ok(()),
            Some(Refusal::Damaged { nearest: Some(point), .. }) => {
                let refusal = self.restore(At::Zxid(point.zxid), point.zxid, model)?;
                refusal.map_or(Ok(()), |why| fails(&what, format!("it suggests {}, which gives {why:?}", point.zxid)))
            }
            Some(refusal) => fails(&what, format!("restoring {zxid} gives {refusal:?}")),
        }
    }
}
