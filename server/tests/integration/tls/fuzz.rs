//! Runs the entry points of the fuzz targets for certificates, revocation lists and key stores on damaged test vectors.
//! `QUORATE_FUZZ_FACTOR=100` runs a hundred times as many.

use std::panic::catch_unwind;

use quorate_tls::fuzzing;

use crate::tls::pki::pki;
use crate::tls::seeds;

/// Bytes that are tags, lengths or extreme values in DER.
const SPECIAL: [u8; 10] = [0, 1, 0x24, 0x30, 0x7f, 0x80, 0x81, 0x84, 0xa0, 0xff];

/// Returns a number below `bound` from a linear congruential generator.
fn below(state: &mut u64, bound: usize) -> usize {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    usize::try_from(*state >> 33).unwrap() % bound
}

/// Most changes keep the length, so that the enclosing values stay readable.
fn damaged(seed: &[u8], state: &mut u64) -> Vec<u8> {
    let mut bytes = seed.to_vec();
    for _ in 0..=below(state, 3) {
        let (at, other) = (below(state, bytes.len()), below(state, bytes.len()));
        match below(state, 12) {
            0 => bytes.truncate(at + 1),
            1 => bytes.insert(at, bytes[other]),
            2 => {
                let length = below(state, 16).min(bytes.len() - at.max(other));
                bytes.copy_within(other..other + length, at);
            }
            3..=7 => bytes[at] ^= 1 << below(state, 8),
            _ => bytes[at] = SPECIAL[below(state, SPECIAL.len())],
        }
    }
    bytes
}

fn survives(target: &str, entry: fn(&[u8]) -> bool, rounds: usize) {
    let factor = std::env::var("QUORATE_FUZZ_FACTOR").map_or(1, |factor| factor.parse().unwrap());
    let (_, seeds) = seeds::of_targets(&pki("")).into_iter().find(|(name, _)| *name == target).unwrap();
    let (mut state, mut verdicts) = (0, [0; 2]);
    for round in 0..rounds * factor {
        let input = damaged(&seeds[round % seeds.len()], &mut state);
        let verdict = catch_unwind(|| entry(&input)).unwrap_or_else(|_| panic!("round {round}: {input:02x?}"));
        verdicts[usize::from(verdict)] += 1;
    }
    assert!(verdicts.iter().all(|count| *count > rounds / 50), "too few inputs pass, or too few fail: {verdicts:?}");
}

#[test]
fn damaged_certificates_cause_no_panic() {
    survives("certificates", fuzzing::certificates, 2000);
}

#[test]
fn damaged_revocation_lists_cause_no_panic() {
    survives("revocation_list", fuzzing::revocation_list, 2000);
}

#[test]
fn damaged_key_stores_cause_no_panic() {
    survives("key_store", fuzzing::key_store, 120);
}
