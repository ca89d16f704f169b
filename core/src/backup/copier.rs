//! Copies one server's feed into a [`Recorder`], once the server has proved that it continues the backup's history.

use super::time::CLOCK_TOLERANCE_MS;
use super::{Frame, Recorder, Rejection, Relation, Status};
use crate::ids::{Millis, Zxid};
use crate::lineage::Evidence;

/// Why a feed does not continue a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Mismatch {
    /// The server has another history.
    Diverged,
    /// Nothing shows that the server has the backup's history.
    Unproved,
    /// The server has applied only the transactions up to this one, which is before the end of the backup.
    Lagging(Zxid),
    /// The frames are not in the order of the protocol.
    OutOfOrder,
}

/// The state of one feed, which was requested from the end of the backup on.
#[derive(Clone, Debug, Default)]
pub struct Copier {
    status: Option<Status>,
    evidence: Option<Evidence>,
    is_proved: bool,
    /// The last committed transaction when the feed began.
    goal: Option<Zxid>,
}

impl Copier {
    /// Handles a frame. `wall_ms` is the caller's own time, beyond which the backup does not claim to be complete.
    pub fn receive(&mut self, recorder: &mut Recorder, frame: Frame, wall_ms: Millis) -> Result<(), Mismatch> {
        match frame {
            Frame::Evidence(evidence) => self.evidence = Some(evidence),
            Frame::Status(mut status) => {
                match recorder.relation(&status) {
                    Relation::Diverged => return Err(Mismatch::Diverged),
                    Relation::Lagging if recorder.is_foreign(&status, self.evidence.as_ref()) => {
                        return Err(Mismatch::Diverged);
                    }
                    Relation::Lagging => return Err(Mismatch::Lagging(status.committed)),
                    Relation::Continues => {}
                }
                self.goal.get_or_insert(status.committed);
                self.is_proved = self.is_proved || recorder.is_proved_by(&status, self.evidence.as_ref());
                if self.is_proved {
                    status.time = status.time.min(wall_ms.saturating_add(CLOCK_TOLERANCE_MS));
                    recorder.observe(&status);
                    self.evidence.iter().for_each(|evidence| recorder.identify(evidence));
                } else if recorder.cursor().is_some_and(|cursor| cursor.zxid == status.committed) {
                    return Err(Mismatch::Unproved);
                }
                self.status = Some(status);
            }
            Frame::Transaction(record) => {
                let status = self.status.as_ref().ok_or(Mismatch::OutOfOrder)?;
                if !self.is_proved && recorder.cursor().is_none_or(|cursor| cursor.zxid != record.zxid) {
                    return Err(Mismatch::Unproved);
                }
                recorder.push(&record, status).map_err(|rejection| match rejection {
                    Rejection::Diverged => Mismatch::Diverged,
                    Rejection::OutOfPlace => Mismatch::OutOfOrder,
                })?;
                self.is_proved = self.is_proved || recorder.ends_with(&record);
            }
            Frame::Unavailable(_) | Frame::Interrupted(_) | Frame::Denied(_) => return Err(Mismatch::OutOfOrder),
        }
        Ok(())
    }

    /// Returns whether the server is known to have the backup's history.
    pub(super) const fn is_proved(&self) -> bool {
        self.is_proved
    }

    /// Returns whether the recorder has everything that was committed when the feed began.
    #[must_use]
    pub fn has_caught_up(&self, recorder: &Recorder) -> bool {
        self.is_proved && self.goal.zip(recorder.cursor()).is_some_and(|(goal, cursor)| goal <= cursor.zxid)
    }
}
