//! The learner's side of fast failure detection (docs/failover.md). A learner that suspects its leader keeps following.
//!
//! The timeout passes in three steps, each measured from the last. After a pause of this process, it therefore reads
//! what has arrived and gives the leader, which may have been paused too, time to send more.

use serde::{Deserialize, Serialize};

use super::Learner;
use super::leader_doubt::LeaderDoubt;
use crate::ids::{Epoch, Millis, Sid, Zxid, earlier};
use crate::jute::Reader;
use crate::suspicion::{Suspicion, heartbeat_interval};
use crate::wire::packet::{Packet, kind};
use crate::zab::Ctx;
use crate::zab::extensions::LeaderExtension;
use crate::zab::leader::SlowDisks;

/// The steps of the timeout. The first takes half of it, so that no timer fires while heartbeats arrive.
const STEPS: u32 = 3;
/// How often in a row an answer on the election connection stands in for a heartbeat. TCP's back-off at most doubles a
/// silence, so after that the quorum connection is broken.
const MAX_ANSWERS: u32 = 3;

/// How long the leader has been silent on one connection.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Silence {
    /// The timeout in ms that the leader has announced last. It is 0 while pre-votes are off.
    timeout_ms: Option<Millis>,
    /// The steps that have passed, and when the last one did.
    steps: u32,
    step_ms: Millis,
    /// How often the leader has answered on its election connection since it was last heard on this one.
    answers: u32,
    doubt: LeaderDoubt,
    /// What the leader was last told about the disks here.
    reported: SlowDisks,
}

impl Learner {
    /// Takes the timeout from a PING after UPTODATE, if it has one, and tells the leader what should lengthen it.
    pub(super) fn read_timeout(&mut self, p: &Packet<'_>, ctx: &mut Ctx<'_>) {
        let mut data = Reader::new(p.data.unwrap_or_default());
        if let Ok(timeout_ms) = data.i32()
            && self.leader_sends_timeout()
            && ctx.cfg.timing.leader_timeout_ms > 0
        {
            self.silence.timeout_ms = Some(timeout_ms.max(0).into());
            let is_active = self.has_fast_detection();
            self.observers_mut().into_iter().for_each(|zab| zab.relay_fast_detection(is_active));
            self.report_disk(ctx);
        }
    }

    fn report_disk(&mut self, ctx: &mut Ctx<'_>) {
        let observers_ms = self.observers().map_or(0, |zab| zab.slowest_fsync_ms());
        let disks = SlowDisks { own_ms: ctx.disk.slow_fsync_ms(ctx.now.mono_ms), observers_ms };
        if core::mem::replace(&mut self.silence.reported, disks) != disks {
            self.send(ctx, kind::SLOW_DISK, Zxid(disks.has_any().into()), Some(disks.encode().as_flattened()));
        }
    }

    /// Returns the timeout in ms that the leader has announced last.
    pub(crate) const fn timeout_ms(&self) -> Option<Millis> {
        self.silence.timeout_ms
    }

    const fn leader_sends_timeout(&self) -> bool {
        matches!(self.extension, Some(LeaderExtension { sends_timeout: true, .. }))
    }

    /// Returns whether the leader would be replaced quickly if it fell silent.
    pub(crate) fn has_fast_detection(&self) -> bool {
        self.leader_sends_timeout() && self.silence.timeout_ms != Some(0)
    }

    /// Notes that the leader has shown that it is alive, or that its silence until now does not count.
    #[inline]
    pub(super) fn hear(&mut self, now: Millis) {
        if let Some(timeout_ms) = self.silence.timeout_ms {
            self.silence.doubt.hear(now, now - self.heard_ms, timeout_ms);
        }
        self.heard_ms = now;
        (self.silence.steps, self.silence.answers) = (0, 0);
    }

    /// Notes that the leader has answered on its election connection. Returns whether that ends the suspicion.
    pub(crate) fn accept_answer(&mut self, now: Millis) -> bool {
        if self.silence.steps == STEPS && self.silence.answers < MAX_ANSWERS {
            self.silence = Silence { steps: 0, step_ms: now, answers: self.silence.answers + 1, ..self.silence };
        }
        self.silence.doubt.note_answer(self.silence.timeout_ms.unwrap_or(0));
        self.suspicion().is_none()
    }

    /// Notes that the leader of `epoch` has asked whether this server still follows it.
    pub(crate) fn note_question(&mut self, now: Millis, leader: Sid, epoch: Epoch) {
        if (leader, epoch) == (self.leader, self.epoch) && self.active_timeout_ms().is_some() {
            self.silence.doubt.note_question(now);
        }
    }

    fn active_timeout_ms(&self) -> Option<Millis> {
        self.silence.timeout_ms.filter(|ms| *ms > 0 && self.is_synced() && !self.is_paused())
    }

    /// Returns when [`Learner::count_silence`] must be called.
    #[inline]
    pub(crate) fn silence_deadline(&self) -> Option<Millis> {
        let timeout_ms = self.active_timeout_ms()?;
        let interval = heartbeat_interval(timeout_ms);
        match self.silence.steps {
            0 if self.silence.answers > 0 => Some(self.silence.step_ms + timeout_ms - 2 * interval),
            0 => Some(self.heard_ms + timeout_ms - 2 * interval),
            STEPS => None,
            _ => Some(self.silence.step_ms + interval),
        }
    }

    pub(crate) const fn count_silence(&mut self, now: Millis) {
        self.silence.steps += 1;
        self.silence.step_ms = now;
    }

    #[inline]
    pub(crate) fn suspicion(&self) -> Option<Suspicion> {
        let Silence { timeout_ms, steps, step_ms, doubt, .. } = &self.silence;
        let since = earlier((*steps == STEPS).then_some(*step_ms), doubt.suspected_since)?;
        let timeout_ms = timeout_ms.filter(|ms| *ms > 0)?;
        Some(Suspicion { leader: self.leader, epoch: self.epoch, since, timeout_ms })
    }
}
