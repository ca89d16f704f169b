//! The membership and the settings of a dev cluster.

use quorate_client::Error;
use serde_json::json;

use super::DEV_PORTS;
use super::running::{Running, create, exists};
use crate::support::{TempDir, four_letter_word, free_ports, localhost, output_text, run_quorate, wait_until};

fn configuration(dev: &Running, server: usize) -> String {
    let client = dev.connect(server);
    client.sync("/").unwrap();
    let text = String::from_utf8(client.get("/zookeeper/config", false).unwrap().0.unwrap()).unwrap();
    client.close();
    text
}

#[test]
fn servers_can_be_added_and_removed() {
    let dir = TempDir::new("dev-members");
    let first = free_ports(DEV_PORTS);
    let dev = Running::start(&dir, first, &[]);
    assert_eq!(dev.post("add", "")["servers"], json!([4]));
    assert!(configuration(&dev, 4).contains("server.4="));

    let removed = dev.post("remove", r#"{"node": "leader"}"#)["servers"][0].as_u64().unwrap() as usize;
    dev.post("wait", "");
    assert!(!configuration(&dev, removed % 4 + 1).contains(&format!("server.{removed}=")));
    dev.post("add", &format!(r#"{{"node": {removed}, "role": "observer"}}"#));
    wait_until("the observer", || dev.status()["servers"][removed - 1]["state"] == "observer");
    // The proxy is still in front of the port, which the reconfiguration has assigned again.
    let client = dev.connect(removed);
    dev.post("drop-reply", "");
    assert!(matches!(create(&client, "/written", false), Err(Error::Lost(_))));

    let (server, id) = (localhost(first).to_string(), removed.to_string());
    let output = run_quorate(&["members", "--server", &server, "--login", "super:dev", "remove", &id]);
    assert!(output.status.success(), "{output:?}");
    dev.post("add", &format!(r#"{{"node": {removed}}}"#));
    dev.stop();

    let dev = Running::start(&dir, first, &[]);
    assert_eq!(configuration(&dev, 4).matches(":participant;").count(), 4);
    assert!(exists(&dev.connect(4), "/written"));
    dev.stop();
}

#[test]
fn ports_and_size_follow_the_command_line_until_a_reconfiguration() {
    let dir = TempDir::new("dev-moves");
    let dev = Running::start(&dir, free_ports(DEV_PORTS), &[]);
    create(&dev.connect(1), "/kept", false).unwrap();
    dev.stop();

    let first = free_ports(DEV_PORTS);
    let dev = Running::start(&dir, first, &["--servers", "4", "--observers", "1"]);
    let text = configuration(&dev, 1);
    assert!(text.contains(&format!(";127.0.0.1:{first}\n")) && text.contains(":observer;"), "{text}");
    assert!(exists(&dev.connect(5), "/kept"));
    dev.post("remove", r#"{"node": 5}"#);
    assert!(!configuration(&dev, 1).contains("server.5="));
    dev.stop();
}

#[test]
fn extra_configuration_lines_apply_unless_they_are_invalid() {
    let dir = TempDir::new("dev-config");
    let (first, path) = (free_ports(DEV_PORTS), dir.to_str().unwrap());
    for (line, cause) in [
        ("tickTime=soon", "tickTime"),
        ("clientPort=1", "--client-port"),
        ("dataLogDir=logs", "{id}"),
        ("tickTime", "one line of zoo.cfg"),
    ] {
        let output = run_quorate(&["dev", "--dir", path, "--client-port", &first.to_string(), "--set", line]);
        assert!(output.status.code() == Some(2) && output_text(&output).contains(cause), "{output:?}");
    }
    let logs = format!("dataLogDir={path}/logs-{{id}}");
    let dev = Running::start(&dir, first, &["--set", "maxClientCnxns=77", "--set", &logs]);
    assert_eq!(dev.ports["servers"][1]["client_port"], first + 1);
    let conf = four_letter_word(localhost(first + 1), "conf").unwrap();
    for expected in ["maxClientCnxns=77", "logs-2", &format!("clientPort={}", first + 1)] {
        assert!(conf.contains(expected), "{conf}");
    }
    dev.stop();
}
