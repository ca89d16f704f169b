//! The invariant ids that scenario files may use.

/// The ids of all invariants (docs/guarantees.md). A test verifies that they match the checks.
#[doc(hidden)]
pub const INVARIANTS: &[&str] = &[
    "C1", "C2", "C3", "C4", "C5", "C6", "C7", "C8", "C9", "C10", "C12", "C13", "C14", "C15", "C16", "C17", "D1", "D2",
    "D3", "D4", "D5", "D6", "D7", "D8", "D9", "D10", "J1", "J2", "J3", "J4", "J5", "J6", "J7", "J8", "J9", "J10",
    "J11", "J12", "J13", "J14", "L1", "L2", "L3", "L4", "L5", "L6", "L7", "L8", "L9", "L10", "L11", "L12", "L13", "P1",
    "P2", "P3", "P4", "P5", "P6", "P7", "T1", "T2", "T3", "T4", "T5", "U1", "U2", "U3", "U4", "U5", "U6", "U7", "U8",
    "U9", "U10", "U11", "Z1", "Z2", "Z3", "Z4", "Z5", "Z6", "Z7", "Z8", "Z9", "Z10", "Z11", "Z12", "Z13", "Z14", "Z15",
    "Z16", "Z17", "Z18", "Z19", "Z20", "Z21", "Z22",
];

/// The ids of failures that no invariant check reports.
pub(super) const OTHERS: &[&str] = &["panic", super::DETERMINISM];
