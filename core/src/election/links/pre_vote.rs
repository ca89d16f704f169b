//! Pre-votes on the election connections.

use alloc::vec::Vec;

use super::{Ctx, Links};
use crate::ids::Sid;
use crate::suspicion::Suspicion;
use crate::wire::notification::PreVote;

impl Links {
    /// Sends a pre-vote to the leader or to all voters. It skips a busy connection, and connects where there is none.
    /// Every pre-vote is answered, so a connection that stays silent for the timeout is replaced. So is an
    /// attempt to connect, because TCP backs off there too.
    pub(in crate::election) fn send_pre_vote(&mut self, suspicion: &Suspicion, to_all: bool, ctx: &mut Ctx<'_>) {
        let pre_vote = PreVote { leader: suspicion.leader, epoch: suspicion.epoch };
        for i in 0..self.voters.len() {
            let sid = self.voters[i];
            if !to_all && sid != suspicion.leader {
                continue;
            }
            self.drop_if_silent(
                sid,
                |remote| remote.channel.or(remote.dialing),
                suspicion.since,
                suspicion.timeout_ms,
                ctx,
            );
            let remote = self.remotes.or_default(sid);
            match remote.channel {
                Some(link) if remote.undrained == 0 => {
                    remote.undrained = ctx.out.send_with(link, |buf| pre_vote.encode(buf))
                }
                Some(_) => {}
                None => self.send(sid, ctx),
            }
        }
    }

    pub(in crate::election) fn take_pre_votes(&mut self) -> Vec<(Sid, PreVote)> {
        core::mem::take(&mut self.pre_votes)
    }
}
