//! Passes the key and the stage of session passwords between a leader and its learners.

use alloc::vec::Vec;

use super::Leader;
use super::handler::Handler;
use crate::ids::{Sid, Zxid};
use crate::session::{PasswordStage, Passwords};
use crate::wire::packet::kind;
use crate::zab::{Ctx, Effect, PasswordNews};

impl Leader {
    /// Takes note of the passwords in a learner's first packet. One that cannot check secret ones has none.
    pub(super) fn meet(&self, h: &mut Handler, sid: Sid, theirs: Option<Passwords>, ctx: &mut Ctx<'_>) {
        h.checks_passwords = theirs.is_some();
        let is_lost = ctx.disk.passwords().stage == PasswordStage::Unknown && !self.established();
        if let Some(theirs) = theirs.filter(|theirs| is_lost && theirs.stage != PasswordStage::Unknown) {
            // A new key would cost every session at its next reconnection.
            ctx.disk.write_passwords(ctx.disk.passwords().adopt(theirs), ctx.out);
        }
        ctx.effects.push(Effect::PasswordNews(PasswordNews::Learner { sid, can_check: h.checks_passwords }));
    }

    /// Sends this server's passwords to the learners that have had NEWLEADER. The others get them after it.
    pub(crate) fn broadcast_passwords(&mut self, ctx: &mut Ctx<'_>) {
        self.handlers.values_mut().filter(|h| h.forwarding()).for_each(|h| h.send_passwords(ctx));
    }
}

impl Handler {
    pub(super) fn send_passwords(&mut self, ctx: &mut Ctx<'_>) {
        if self.checks_passwords {
            let mut data = Vec::new();
            ctx.disk.passwords().encode(&mut data);
            self.send(ctx.out, kind::PASSWORDS, Zxid::ZERO, Some(&data));
        }
    }
}
