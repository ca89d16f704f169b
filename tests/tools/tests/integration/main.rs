//! Tests of the tools, and of the scenario files that they maintain.
#![allow(clippy::unwrap_used)]

mod bench;
mod mutants;
mod renew;
mod scenarios;

use std::process::Command;

fn tool(name: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-tools"));
    command.arg(name);
    command
}
