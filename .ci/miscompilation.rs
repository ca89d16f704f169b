//! Crashes if the compiler has <https://github.com/llvm/llvm-project/issues/208611>, which Rust 1.97.1 fixes.
//!
//! The optimiser reads the fields of `Asked` before it checks the variant, and chooses between two of them with the
//! tag of `waits_until`. That is valid, because it discards the result for the other variant. But LLVM's DAG combiner
//! then turns the choice between two loads into one load that is indexed by the tag, which may hold anything.

use std::hint::black_box;

#[derive(Clone, Copy)]
#[repr(C)]
struct Transfer {
    to: Option<i64>,
    deadline: i64,
    waits_until: Option<i64>,
}

#[derive(Clone, Copy)]
enum Transferee {
    Designated([i64; 4]),
    Asked(Transfer),
}

#[inline(never)]
fn next_deadline(&transferee: &Transferee, next_ping: i64) -> i64 {
    let timer = match transferee {
        Transferee::Asked(transfer) => transfer.waits_until.unwrap_or(transfer.deadline),
        Transferee::Designated(_) => i64::MAX,
    };
    timer.min(next_ping)
}

fn main() {
    // These bytes overlap the tag, and make the index point outside the address space.
    let designated = Transferee::Designated([0x7f7f_7f7f_7f7f_7f7f; 4]);
    assert_eq!(next_deadline(black_box(&designated), black_box(5)), 5);
}
