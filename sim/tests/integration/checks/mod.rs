//! Tests the checks against scripted histories. Valid histories must pass, and each invalid one must violate the
//! intended invariant.

mod clients;
mod durability;
mod history;
mod trees;
mod zab;
