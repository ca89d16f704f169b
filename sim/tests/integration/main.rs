//! Tests of the simulator through its public interface. They share one test binary, which links once.

mod checks;
mod disk;
mod generate;
mod images;
mod model;
mod operations;
mod report;
mod sessions;
mod shrink;
mod simulation;
mod strict;
mod support;
mod world;
