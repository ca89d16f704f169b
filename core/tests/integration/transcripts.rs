//! Protocol transcripts: runs every script in `core/tests/zab` and compares its output with the reviewed snapshot.
//!
//! A snapshot states what the protocol should do. After a change, review each difference, and then run
//! `INSTA_UPDATE=always cargo test -p quorate-core --test integration transcripts`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use crate::transcript;

#[test]
fn transcripts() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/zab");
    let mut scripts: Vec<_> = std::fs::read_dir(dir)
        .expect("the script directory exists")
        .map(|e| e.expect("readable directory").path())
        .filter(|p| p.extension().is_some_and(|e| e == "txt"))
        .collect();
    scripts.sort();
    let only = std::env::var("TRANSCRIPT").unwrap_or_default();
    let mut settings = insta::Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.set_snapshot_path("../snapshots");
    let failed: Vec<String> = scripts
        .iter()
        .map(|path| (path, path.file_stem().expect("a script has a file name").to_string_lossy().into_owned()))
        .filter(|(_, name)| name.contains(&only))
        .filter_map(|(path, name)| {
            let text = std::fs::read_to_string(path).expect("readable script");
            let check = AssertUnwindSafe(|| {
                let (transcript, reports) = transcript::run_chunked(&text, usize::MAX);
                let again = transcript::run(&text);
                assert_eq!(transcript, again, "{name}: the transcript must be deterministic");
                for chunk_size in [1, 13] {
                    let chunked = transcript::run_chunked(&text, chunk_size).1;
                    assert_eq!(reports, chunked, "{name}: the result must not depend on how the byte stream is split");
                }
                settings.bind(|| insta::assert_snapshot!(name.as_str(), transcript));
            });
            let result = catch_unwind(check);
            if result.is_err() {
                eprintln!("the failure above is in transcript {name}");
            }
            result.is_err().then_some(name)
        })
        .collect();
    assert!(failed.is_empty(), "transcripts that differ or fail: {failed:?}");
}
