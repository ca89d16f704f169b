//! Tests of the core through its public interface. They share one test binary, which compiles and links their common
//! code once. Those that count allocations (`decoders`, `hostile`) need a process of their own.

#![allow(unreachable_pub)] // A test binary exports nothing.

mod call_back;
mod disk;
mod election_silence;
mod front;
mod logins;
mod prepare;
mod quorum_replay;
mod quorum_vectors;
mod regressions;
mod transcript;
mod transcripts;
mod tree;
