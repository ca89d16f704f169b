//! `quorate top` and the admin command behind it (docs/status.md#top).

use quorate_core::wire::client::Request;
use serde_json::Value;

use super::await_json;
use crate::http::process::{Client, Server};
use crate::support::{eventually, output_text, quorate, run_quorate};

fn read(client: &mut Client, path: &str, times: usize) {
    (0..times).for_each(|_| _ = client.call(&Request::GetData { path: Some(path.into()), watch: false }));
}

#[test]
fn the_busiest_client_path_and_operation_come_first() {
    let (_dir, server) = Server::in_new_dir("top", "");
    let (mut frequent, mut bulky) = (Client::connect(server.client), Client::connect(server.client));
    // This character makes a terminal reverse the rest of the line.
    let hot = "/hot\u{202e}";
    frequent.create(hot, b"", 0);
    bulky.create("/large", &vec![0; 100_000], 0);
    let admin = server.admin().to_string();
    // Old requests are forgotten, so each attempt sends new ones.
    let mut top = |arguments: &[&str]| {
        read(&mut frequent, hot, 20);
        read(&mut bulky, "/large", 2);
        String::from_utf8(run_quorate(&[&["top", &admin][..], arguments].concat()).stdout).unwrap()
    };
    let mut busiest = |sort: &str, path: &str| {
        let sample: Value = serde_json::from_str(&top(&["--json", "--sort", sort, "--limit", "1"])).ok()?;
        let [client] = &sample["clients"].as_array()?[..] else { panic!("--limit 1: {sample}") };
        let is_expected = sample["paths"][0]["path"] == path && sample["operations"][0]["operation"] == "getData";
        is_expected.then(|| client["session"].clone())
    };
    eventually("one client first by requests, and the other by bytes", || {
        (busiest("requests", hot)? != busiest("bytes", "/large")?).then_some(())
    });
    let text = eventually("the escaped path", || Some(top(&[])).filter(|text| text.contains("/hot\\u{202e}")));
    assert!(!text.contains(['\u{202e}', '\x1b']), "{text}");
}

#[test]
fn paths_need_the_credentials_that_clients_need() {
    let (_dir, server) = Server::in_new_dir("top-login", "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n");
    assert_eq!(server.command("top").0, 401);
    let admin = server.admin().to_string();
    eventually("the hint", || {
        let output = quorate().args(["top", &admin]).env_remove("QUORATE_LOGIN").output().unwrap();
        assert!(output.status.code() == Some(2) && output.stdout.is_empty(), "{output:?}");
        output_text(&output).contains("--login").then_some(())
    });
    let (_, code) =
        await_json("a sample", &["top", &admin, "--login", "ops:secret"], |sample| sample["servers"][0] == 0);
    assert_eq!(code, 0);
}
