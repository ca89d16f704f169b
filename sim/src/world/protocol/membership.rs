//! The rules of reconfiguration.

use super::{Judge, Step, rules};
use crate::world::World;

rules! { P3 Membership;
}

/// What the rules of this area remember.
#[derive(Debug)]
pub(super) struct Monitor {}

impl Monitor {
    pub(super) fn new(_servers: usize) -> Self {
        Self {}
    }

    pub(super) fn observe(&mut self, _world: &World<'_>, _n: usize, _step: &Step<'_>, _judge: &mut Judge) {}
}
