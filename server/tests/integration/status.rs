//! `quorate status`, `quorate top`, the health probes under load, and Keeper's four-letter words. A build with the
//! `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

mod keeper_words;
mod probes;
mod table;
mod top;

use serde_json::Value;

use crate::support::{eventually, quorate};

/// Runs a command with `--json` until its output satisfies `wanted`. Returns that output and the exit code.
fn await_json(what: &str, arguments: &[&str], wanted: impl Fn(&Value) -> bool) -> (Value, i32) {
    eventually(what, || {
        let output = quorate().args(arguments).arg("--json").env_remove("QUORATE_LOGIN").output().unwrap();
        let json = serde_json::from_slice(&output.stdout).ok().filter(&wanted)?;
        Some((json, output.status.code().unwrap()))
    })
}
