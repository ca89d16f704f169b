//! Replays a recording of a production server (`quorate serve --record`) and produces its diagram.

pub(crate) mod lane;
pub(crate) mod replay;
