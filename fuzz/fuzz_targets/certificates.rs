//! Parses the input as a chain of certificates, and validates it.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let _ = quorate_tls::fuzzing::certificates(bytes);
});
