//! Tests that run the `quorate` binary or need several packages. They share one test binary, which links once.
#![allow(clippy::unwrap_used)]

mod addresses;
mod attach;
mod backup;
mod cli;
mod client_vectors;
mod command;
mod contract;
mod dev;
mod diagram;
mod files;
mod gate;
mod grammar;
mod habits;
mod http;
mod input_limits;
mod join;
mod jvm_flags;
mod keeper_import;
mod memory_budget;
mod notify;
mod operations;
mod overload;
mod packaging;
mod read_only;
mod recording;
mod reference;
mod released_scenarios;
mod repair;
mod restore;
mod scenario_language;
mod sim;
mod sim_reports;
mod status;
mod support;
mod tls;
