//! Writes the initial corpus of each fuzz target from recorded traffic: client conversations for `client`, their
//! requests for `request`, messages between servers for `decoders`, and authentication packets for `logins`. The targets
//! for certificates, revocation lists and key stores start from the test vectors. It also
//! unpacks the inputs that earlier fuzzing found. With the argument `pack`, it writes the current corpora back to the
//! files in git.
//!
//! Run it in this directory. Existing corpus files with other names are kept.

#[path = "../../server/tests/integration/tls/seeds.rs"]
mod tls;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_core::wire::quorum_auth::MAGIC;
use quorate_fuzz::harness::{Op, seeds};

const JAAS: &[u8] = b"Server {\n x.DigestLoginModule required\n user_bob=\"b\";\n};\n";

fn here() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_path_buf()
}

fn write(target: &str, name: &str, bytes: &[u8]) {
    let dir = here().join("corpus").join(target);
    fs::create_dir_all(&dir).expect("cannot create the corpus directory");
    fs::write(dir.join(name), bytes).expect("cannot write the corpus file");
}

/// Returns the path of the checked-in file that holds the packed corpus of `target`.
fn packed(target: &str) -> PathBuf {
    here().join(format!("../core/tests/hostile/corpus/{target}.txt"))
}

fn unpack() {
    let vectors = here().join("../core/tests/vectors");
    let (mut requests, mut messages) = (BTreeSet::new(), BTreeSet::new());
    for (name, program) in seeds::vectors(&vectors.join("client")) {
        write("client", &name, &program.encode());
        for op in &program.ops {
            if let Op::Request { op, body, .. } = op {
                requests.insert([&[program.profile.byte(), *op as u8][..], body].concat());
            }
        }
    }
    messages.extend(seeds::messages(&vectors.join("quorum")).into_iter().filter(|m| m.len() < 2000));
    let mut logins = BTreeSet::from([JAAS.to_vec()]);
    for packet in seeds::messages(&vectors.join("security")).into_iter().filter(|m| m.starts_with(&MAGIC)) {
        // Clients send the token without the packet header.
        logins.insert(packet[16..].to_vec());
        logins.insert(packet);
    }
    for (target, inputs) in [("request", requests), ("decoders", messages), ("logins", logins)] {
        for (n, bytes) in inputs.iter().enumerate() {
            write(target, &format!("recorded-{n:03}"), bytes);
        }
    }
    for (target, inputs) in tls::of_targets(&here().join("../server/tests/vectors/security/pki")) {
        for (n, bytes) in inputs.iter().enumerate() {
            write(target, &format!("vector-{n:03}"), bytes);
        }
    }
    for target in ["client", "request"] {
        for (n, bytes) in seeds::packed(&packed(target)).iter().enumerate() {
            write(target, &format!("packed-{n:04}"), bytes);
        }
    }
}

/// The maximum total size in bytes of the inputs in a packed corpus. The smallest inputs are kept.
const PACKED_MAX: usize = 60_000;

fn pack() {
    for target in ["client", "request"] {
        let mut inputs: Vec<Vec<u8>> = fs::read_dir(here().join("corpus").join(target))
            .expect("cannot read the corpus directory; run the fuzz target first")
            .map(|entry| fs::read(entry.expect("cannot list the corpus directory").path()).expect("cannot read a corpus file"))
            .collect();
        inputs.sort_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
        inputs.dedup();
        let (mut text, mut n) = (String::new(), 0);
        for input in inputs.iter().filter(|input| !input.is_empty()) {
            n += input.len();
            if n > PACKED_MAX {
                break;
            }
            text.extend(input.iter().map(|b| format!("{b:02x}")));
            text.push('\n');
        }
        fs::write(packed(target), text).expect("cannot write the packed corpus");
    }
}

fn main() {
    match std::env::args().nth(1).as_deref() {
        None => unpack(),
        Some("pack") => pack(),
        Some(other) => panic!("unknown argument {other:?}; expected `pack` or no argument"),
    }
}
