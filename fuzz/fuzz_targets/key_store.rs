//! Parses the input as a PEM, PKCS #12 or JKS store, and loads its keys.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let _ = quorate_tls::fuzzing::key_store(bytes);
});
