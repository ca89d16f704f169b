//! Tests the storage layer against a small model of a disk that loses unsynced data on power loss.

mod behaviour;
mod crash;
mod epoch_ends;
mod harness;
mod hostile;
mod matrix;
mod misnamed;
mod purge;
mod readers;
mod recorded;
mod store;
mod trust;
mod unreadable;
