//! Exit codes and messages of the `quorate` binary. A build with the `mutants` feature refuses to serve.
#![cfg(not(feature = "mutants"))]

use std::fs;
use std::path::Path;

use quorate_config::{Environment, data_dir, load};

use crate::support::{TempDir, assert_exit, json_lines, output_text, quorate, run_quorate, run_with_input};

/// Writes `zoo.cfg` with `DIR` replaced by the directory's path, and returns the file's path.
fn write_config(dir: &TempDir, text: &str) -> String {
    let file = dir.file("zoo.cfg");
    fs::write(&file, text.replace("DIR", &dir.display().to_string())).unwrap();
    file
}

#[test]
fn invalid_invocations_and_configurations_exit_with_2() {
    let tmp = TempDir::new("invalid");
    for arguments in
        [&["serve"] as &[&str], &["nonsense"], &["dev", "--servers", "0"], &["serve", "1", "2", "3", "4", "5"]]
    {
        assert_eq!(run_quorate(arguments).status.code(), Some(2), "{arguments:?}");
    }
    assert_exit(&run_quorate(&["serve", "no/such/zoo.cfg"]), 2, "Invalid config, exiting abnormally");
    let output = run_quorate(&["serve", &write_config(&tmp, "dataDir=DIR\nclientPort=x\n"), "--log-format", "json"]);
    assert_eq!(output.status.code(), Some(2));
    let last = json_lines(&output.stdout).pop().unwrap();
    assert_eq!(last["level"], "ERROR");
    assert!(last["message"].as_str().unwrap().contains("zoo.cfg:2: clientPort: \"x\" is not valid"), "{last}");
}

#[test]
fn data_directories_that_cannot_be_used_exit_with_3() {
    let tmp = TempDir::new("data");
    fs::write(tmp.join("file"), "").unwrap();
    fs::create_dir_all(tmp.join("logs/version-2")).unwrap();
    fs::write(tmp.join("logs/version-2/snapshot.1"), "").unwrap();
    for (config, want) in [
        ("dataDir=DIR/none\ndatadir.autocreate=false\n", "Missing data directory"),
        ("dataDir=DIR/file\n", "file/version-2: Not a directory"),
        ("dataDir=DIR/data\ndataLogDir=DIR/logs\n", "Log directory has snapshot files"),
    ] {
        assert_exit(&run_quorate(&["serve", &write_config(&tmp, config)]), 3, want);
    }
}

#[test]
fn locked_data_directory_exits_with_3() {
    let tmp = TempDir::new("claimed");
    fs::create_dir_all(tmp.join("data/quorate")).unwrap();
    let lock = fs::File::create(tmp.join("data/quorate/lock")).unwrap();
    lock.lock().unwrap();
    let output = run_quorate(&["serve", &write_config(&tmp, "dataDir=DIR/data\nclientPort=0\n")]);
    assert_exit(&output, 3, "is in use by another running server");
}

/// In a container, every start has the same process id.
#[test]
fn a_start_removes_the_probe_file_that_a_killed_one_has_left() {
    let tmp = TempDir::new("probed");
    let probe = tmp.join(format!("version-2/quorate-probe.{}.tmp", std::process::id()));
    fs::create_dir(tmp.join("version-2")).unwrap();
    fs::write(&probe, "").unwrap();
    let config = load(Path::new(&write_config(&tmp, "dataDir=DIR\nclientPort=1\n")), &Environment::default()).unwrap();
    let _lock = data_dir::prepare(&config).unwrap();
    assert!(!probe.exists());
}

#[test]
fn help_version_and_config_reference() {
    assert_exit(&run_quorate(&["--help"]), 0, "quorate serve zoo.cfg");
    assert!(output_text(&run_quorate(&["--version"])).starts_with("quorate "));
    assert!(output_text(&run_quorate(&["config-reference"])).contains("| `snapCount` |"));
}

/// The expected hashes come from `openssl dgst -binary | base64`.
#[test]
fn digest_hashes_a_password_from_the_argument_or_standard_input() {
    const SUPER: &str = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n";
    for (arguments, input, code, printed) in [
        (&["super:test"] as &[&str], "", 0, SUPER),
        (&[], "test\n", 0, SUPER),
        (&["super"], "test\r\n", 0, SUPER),
        (&["bob", "--algorithm", "sha-256"], "a:b c", 0, "bob:is2Oud9K7LFT4z/TVHFGCAXKVoeDAFxzuXgKMYnrqC8=\n"),
        (&[], "", 2, ""),
        (&[], "one\ntwo\n", 2, ""),
        (&[":test"], "", 2, ""),
        (&["super", "test"], "", 2, ""),
        (&["super:test", "--algorithm", "crc"], "", 2, ""),
    ] {
        let (found, stdout, _) = run_with_input(quorate().arg("digest").args(arguments), input);
        assert_eq!((found, &*stdout), (code, printed), "{arguments:?} {input:?}");
    }
}
