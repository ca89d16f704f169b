//! Checks that a server sends a ZooKeeper learner nothing that it would mishandle (Z21). `crate::check::zookeeper`
//! knows what that is.

use super::{Findings, Judge};
use crate::world::World;
use crate::world::hook::Moment;

#[derive(Debug)]
pub(super) struct Mixed;

impl Judge for Mixed {
    #[inline(always)]
    fn observe(&mut self, _: &World<'_>, moment: &Moment<'_>, findings: &mut Findings) {
        if let Moment::Mishandled { n, happened, rule } = *moment {
            findings.unjustified(n, "Z21", happened, rule);
        }
    }
}
