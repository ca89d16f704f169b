//! The texts that follow the options in the help of each `quorate sim` command.

pub(super) const EXAMPLES: &str = include_str!("help/sim.txt").trim_ascii_end();
pub(super) const FREEZE_HELP: &str = include_str!("help/freeze.txt").trim_ascii_end();
pub(super) const MINIMISE_HELP: &str = include_str!("help/minimise.txt").trim_ascii_end();
pub(super) const FUZZ_HELP: &str = include_str!("help/fuzz.txt").trim_ascii_end();
pub(super) const TRACE_HELP: &str = include_str!("help/trace.txt").trim_ascii_end();
pub(super) const REPLAY_HELP: &str = include_str!("help/replay.txt").trim_ascii_end();
pub(super) const ATTACH_HELP: &str = include_str!("help/attach.txt").trim_ascii_end();
pub(super) const MERGE_HELP: &str = include_str!("help/merge.txt").trim_ascii_end();
pub(super) const SCHEMA_HELP: &str =
    "Examples:\n  quorate sim schema > schema.json    then add \"$schema\": \"schema.json\" to a scenario";
