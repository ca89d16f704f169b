//! What every part of the simulator uses: virtual time, random streams, the run digest, names and codecs.

pub(crate) mod bisect;
pub(crate) mod clock;
pub(crate) mod digest;
pub mod keeper;
pub(crate) mod names;
pub mod rng;
pub(crate) mod time;
