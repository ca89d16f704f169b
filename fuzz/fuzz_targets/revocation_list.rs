//! Parses the input as a revocation list, and applies it to the certificates that follow.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let _ = quorate_tls::fuzzing::revocation_list(bytes);
});
