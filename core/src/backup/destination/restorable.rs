//! Decides when the newest point is replayed, and ends a range before a transaction that a restore refuses
//! (docs/protocol/backup.md 1.5).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Context, Destination};
use crate::backup::rebuild::scan_log;
use crate::backup::replay::{Replay, Replayed};
use crate::backup::restorer::point_of;
use crate::backup::{Checksum, Error, ErrorKind, Inspection, Point, Segment, Snapshot, read_verified};
use crate::ids::Zxid;

impl Destination {
    /// Notes that no server is known to have compared the digests up to this transaction with its tree.
    pub(in crate::backup) const fn doubt(&mut self, zxid: Zxid) {
        self.doubted = zxid;
    }

    /// Returns why the newest point is known to be impossible to restore. A new snapshot cures that.
    pub(in crate::backup) fn flaw(&self) -> Option<String> {
        match (self.needed_damage(), &self.replayed) {
            (Some(file), _) => Some(format!("the newest point needs {}, which is damaged", file.name)),
            (None, Some(Replayed::Refused { why, .. })) => Some(format!("the newest point cannot be restored: {why}")),
            (None, _) => None,
        }
    }

    /// Returns whether only a replay can show that the newest point can be restored.
    pub(in crate::backup) fn needs_replay(&self) -> bool {
        let is_replayed = matches!(self.replayed, Some(Replayed::To(zxid, _)) if zxid >= self.doubted);
        !is_replayed && self.end().is_some() && self.flaw().is_none()
    }

    fn replay_task(&self, cx: Context<'_>) -> Replay {
        Replay { witness: self.recorder.witness(), keeps_tree: !cx.settings.follow }
    }

    /// Returns the inspection that replays the newest point. Nothing may be unsaved.
    pub(in crate::backup) fn replay(&mut self, cx: Context<'_>) -> Inspection {
        // Two trees would take twice the memory.
        self.replayed = None;
        let (catalog, replay) = (self.recorder.catalog().clone(), Some(self.replay_task(cx)));
        Inspection { files: Vec::new(), unlisted: Vec::new(), catalog, replay }
    }

    /// Restores the newest point on this thread, from the tree of the last replay if that was kept. Nothing may be
    /// unsaved.
    pub(in crate::backup) fn confirm(&mut self, cx: Context<'_>) -> Result<(), Error> {
        let tree = if let Some(Replayed::To(_, tree)) = self.replayed.take() { tree.map(|tree| *tree) } else { None };
        let mut findings = self.replay_task(cx).run(self.recorder.catalog(), cx.store, tree)?;
        let found = (findings.damaged.pop(), findings.replayed);
        let ((Some((_, why)), _) | (None, Some(Replayed::Refused { why, .. }))) = found else {
            return Ok(());
        };
        let advice = if cx.settings.follow { "; run the command again" } else { "" };
        Err(Error::new(ErrorKind::Damaged, format!("the newest point cannot be restored: {why}{advice}")))
    }

    /// Lets a snapshot that has just joined the newest range begin a new one, if a restore refuses a transaction before
    /// it. Returns the reason for the gap. Nothing may be unsaved, and no segment open.
    pub(in crate::backup) fn end_range_at_refusal(
        &mut self,
        cx: Context<'_>,
        snapshot: &Snapshot,
    ) -> Result<Option<String>, Error> {
        let Some(Replayed::Refused { good, why }) = self.replayed.take() else { return Ok(None) };
        let Some(segment) = self.recorder.catalog().segments_between(good.zxid, snapshot.zxid).first().cloned() else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        read_verified(cx.store, &segment.file, Checksum::default(), &mut |chunk| bytes.extend_from_slice(chunk))?;
        let (bytes, records) = scan_log(bytes);
        let (mut head, mut end) = (Segment::empty(segment.after), good);
        for (record, length) in records.iter().filter(|(record, _)| record.zxid > segment.after) {
            let point = point_of(record);
            if point.zxid > good.zxid {
                end = Point { zxid: good.zxid, time: good.time.max(point.time.saturating_sub(1)) };
                break;
            }
            head.extend(point);
            head.file.bytes = *length;
        }
        head.file = Checksum::of(&bytes[..head.file.bytes as usize]).file(segment.file.name);
        self.recorder.split_chain(end, Some(head).filter(|head| head.transactions > 0), why.clone());
        self.drop_indexes(self.manifest.indexes.partition_point(|index| index.last <= segment.after));
        Ok(Some(why))
    }
}
