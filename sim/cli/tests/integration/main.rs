//! Tests of the simulator commands that need no binary.
#![allow(clippy::unwrap_used)]

mod campaign;
mod freeze;
mod reaches;
