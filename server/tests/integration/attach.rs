//! Tests `quorate sim attach`: the sample of its protocol, its files, and bad input.

use std::fs;
use std::process::Output;

use serde_json::{Value, json};

use crate::support::{TempDir, quorate};

const SAMPLE: &str = include_str!("../vectors/attach.txt");
/// The values that depend on the version of Quorate.
const VOLATILE: [&str; 5] = ["version", "now_us", "data", "digest", "story"];
const HELLO: &str = r#"{"do":"hello","protocol":3}"#;
const START: &str = r#"{"do":"start","seed":1}"#;
const FINISH: &str = r#"{"do":"finish"}"#;

/// Runs the command in `dir` with these lines as its input, and returns its replies.
fn attach(dir: &TempDir, lines: &[&str]) -> (Vec<Value>, Output) {
    let input = dir.file("input");
    fs::write(&input, lines.join("\n") + "\n").unwrap();
    let stdin = fs::File::open(input).unwrap();
    let output = quorate().args(["sim", "attach"]).current_dir(dir.file("")).stdin(stdin).output().unwrap();
    let replies = String::from_utf8_lossy(&output.stdout).lines().map(|line| line.parse().unwrap()).collect();
    (replies, output)
}

/// Replaces each volatile value with its type.
fn stable(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(stable).collect(),
        Value::Object(keys) => {
            let entry = |(key, value): (&String, &Value)| {
                let kind = json!([value.is_string(), value.is_u64()]);
                (key.clone(), if VOLATILE.contains(&key.as_str()) { kind } else { stable(value) })
            };
            keys.iter().map(entry).collect()
        }
        other => other.clone(),
    }
}

#[test]
fn the_sample_conversation_works() {
    let (dir, side) = (TempDir::new("attach"), |mark| SAMPLE.lines().filter_map(move |line| line.strip_prefix(mark)));
    let (replies, output) = attach(&dir, &side("> ").collect::<Vec<_>>());
    let expected: Vec<Value> = side("< ").map(|line| stable(&line.parse().unwrap())).collect();
    assert_eq!(replies.iter().map(stable).collect::<Vec<_>>(), expected);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn a_saved_seed_replays_in_another_process_and_has_a_diagram() {
    let (dir, run) = (TempDir::new("attach"), r#"{"do":"run","until_us":4000000}"#);
    let fail = r#"{"do":"finish","failure":{"kind":"k","text":"</script> is text"}}"#;
    let (first, _) = attach(&dir, &[HELLO, START, run, fail, r#"{"do":"save","file":"out/1.json"}"#]);
    let replay = r#"{"do":"start","file":"out/1.json","diagram":"out/1.html","command":"my-test 1.json"}"#;
    let (second, _) = attach(&dir, &[HELLO, replay, run, fail]);
    assert_eq!(first[..4], second[..]);
    assert_eq!(first[3]["verdict"], "application-failed");
    let page = fs::read_to_string(dir.file("out/1.html")).unwrap();
    assert!(page.contains("my-test 1.json") && page.contains(r"<\/script> is text") && !page.contains("</script> is"));
}

#[test]
fn bad_input_ends_the_process_with_its_line_and_its_cause() {
    let connect = r#"{"do":"connect","conn":0,"client":1,"server":1}"#;
    let cases: &[(&[&str], &str)] = &[
        (&[r#"{"do":"hello","protocol":4,"more":0}"#], "line 1: Quorate VERSION speaks protocol 3, not 4"),
        (&[r#"{"do":"hello","protocol":2}"#], "speaks protocol 3, not 2"),
        (&[HELLO, r#"{"do":"start","seed":1,"kinds":["implode"]}"#], r#"seeds have no fault "implode"; choose from"#),
        (&[HELLO, r#"{"do":"start","seed":1,"delay_us":9000000000}"#], "delay: expected 0ns to 3600s"),
        (&[HELLO, r#"{"do":"start","file":"x.json","delay_us":2}"#], "a scenario has its own"),
        (&[START], r#"line 1: expected {"do":"hello""#),
        (&[HELLO, "", "start 7"], "line 3: expected one JSON object per line"),
        (&[HELLO, "7"], r#"expected an object with the key "do""#),
        (&[HELLO, r#"{"do":"begin"}"#], "unknown variant `begin`"),
        (&[HELLO, r#"{"do":"start","seed":1,"client":2}"#], "unknown field `client`"),
        (&[HELLO, r#"{"do":"start"}"#], r#"expected "seed", "file" or "scenario""#),
        (&[HELLO, r#"{"do":"start","seed":1,"servers":0}"#], "servers: expected 1 to 9"),
        (&[HELLO, r#"{"do":"start","file":"missing.json"}"#], "missing.json"),
        (&[HELLO, r#"{"do":"start","file":"x.json","clients":2}"#], "a scenario has its own"),
        (&[HELLO, FINISH], "no run is in progress"),
        (&[HELLO, r#"{"do":"minimise"}"#], "no run has finished"),
        (&[HELLO, START, FINISH, r#"{"do":"minimise"}"#], "nothing to minimise"),
        (&[HELLO, START, FINISH, r#"{"do":"save","file":"input/x"}"#], "cannot write input/x"),
        (&[HELLO, START, START], "a run is in progress"),
        (&[HELLO, START, r#"{"do":"close","conn":3}"#], "no connection 3"),
        (&[HELLO, START, connect, connect], "already has a connection 0"),
        (&[HELLO, START, connect, r#"{"do":"send","conn":0,"data":"abc"}"#], "two hexadecimal digits"),
        (&[HELLO, START, connect], "line 4: the input ended during a run"),
        (&[HELLO, START, r#"{"do":"finish","failure":{"kind":"","text":""}}"#, r#"{"do":"minimise"}"#], "input ended"),
    ];
    let dir = TempDir::new("attach");
    for (lines, cause) in cases {
        let cause = cause.replace("VERSION", quorate_sim::scenario::VERSION);
        let (replies, output) = attach(&dir, lines);
        let error = replies.last().unwrap();
        assert!(error["type"] == "error" && error["message"].as_str().unwrap().contains(&cause), "{lines:?}: {error}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(&cause), "{output:?}");
        assert_eq!(output.status.code(), Some(2));
    }
}
