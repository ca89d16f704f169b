//! What Quorate's own packages need, and what is not offered to users.

pub mod memory_limit;
