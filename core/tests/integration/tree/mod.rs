//! Tests the `DataTree` against recorded data directories and against a simple reference model.

mod acl;
mod body;
mod inspect;
mod model;
mod quota;
mod random;
mod recorded;
mod serialise;
mod shape;
