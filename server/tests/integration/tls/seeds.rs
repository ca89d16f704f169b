//! The first inputs for the parsers of certificates, revocation lists and key stores. `fuzz/` includes this file.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_tls::StoreSettings;

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut all: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    all.sort();
    all
}

fn chain(file: &Path) -> Vec<u8> {
    let content = StoreSettings::default().read(file).unwrap();
    content.certificates.iter().flat_map(|der| der.to_vec()).collect()
}

/// Returns the name and the inputs of each fuzz target. `pki` is the directory of that name among the test vectors.
pub(crate) fn of_targets(pki: &Path) -> [(&'static str, Vec<Vec<u8>>); 3] {
    let read = |file: &PathBuf| fs::read(file).unwrap();
    let listed = [chain(&pki.join("clients/revoked.pem")), chain(&pki.join("trust/strict.pem"))].concat();
    let lists = files(&pki.join("lists")).iter().map(|file| [read(file), listed.clone()].concat()).collect();
    [
        ("certificates", files(&pki.join("clients")).iter().map(|file| chain(file)).collect()),
        ("revocation_list", lists),
        ("key_store", [files(&pki.join("keys")), files(&pki.join("trust"))].concat().iter().map(read).collect()),
    ]
}
