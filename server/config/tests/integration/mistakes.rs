//! Slips in a configuration that must not cost data or protection: misspelt keys, invisible spaces and missing keys.

use quorate_config::{Environment, ServerConfig, load};

use crate::config::{Scratch, read};

fn with(lines: &str) -> Result<ServerConfig, String> {
    read(&format!("dataDir=DATA\nclientPort=2181\n{lines}\n"), Some("1"), &Environment::default())
}

#[test]
fn the_admin_server_leaves_loopback_only_on_request() {
    for (lines, want) in [
        ("", Some("127.0.0.1")),
        ("admin.serverAddress=\nadmin.commandURL=/zk", Some("127.0.0.1")),
        ("admin.enableServer=true", None),
        ("admin.serverPort=8080", None),
        ("admin.serverAddress=0.0.0.0", None),
        ("admin.enableServer=true\nadmin.serverAddress=10.0.0.7", Some("10.0.0.7")),
    ] {
        assert_eq!(with(lines).unwrap().http.admin.unwrap().bind.host.as_deref(), want, "{lines}");
    }
    assert_eq!(with("admin.serverPort=8080\nadmin.enableServer=false").unwrap().http.admin, None);
}

#[test]
fn an_unknown_security_key_stops_the_start() {
    for (written, meant) in [
        ("ssl.truststore.location", "ssl.trustStore.location"),
        ("zookeeper.ssl.server.trustStore.file", "ssl.server.trustStore."),
        ("ssl.client.auth", "ssl.clientAuth"),
        ("sslQuorom", "sslQuorum"),
        ("metricsProvider.ssl.needClientAuth", "metricsProvider.ssl.need.client.auth"),
        ("quorum.auth.serverRequiresSasl", "quorum.auth.serverRequireSasl"),
        ("enforce.auth.enable", "enforce.auth.enabled"),
        ("admin.serverAdress", "admin.serverAddress"),
        ("audit.enabled", "audit.enable"),
        ("quorate.admins", "quorate.administrator"),
        ("skipAcls", "skipACL"),
    ] {
        let error = with(&format!("{written}=hunter2")).unwrap_err();
        assert!(error.starts_with(&format!("zoo.cfg:3: {written}: unknown key")), "{error}");
        assert!(error.contains(&format!("did you mean {meant}")) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn keys_that_zookeeper_has_are_known() {
    for line in [
        "ssl.sslProvider=OPENSSL",
        "ssl.client.keyStore.type=PEM",
        "ssl.quorum.server.trustStore.passwordPath=/p",
        "quorum.auth.learner.loginContext=QuorumLearner",
        "quorum.auth.server.loginContext=QuorumServer",
        "sasl.client=false",
        "sasl.clientconfig=Client",
        "kerberos.canonicalizeHostNames=true",
        "admin.httpVersion=11",
        "audit.impl.class=a.B",
        "metricsProvider.numWorkerThreads=1",
        "multiRead.maxOps=1000",
        "zookeeper.multiRead.maxResponseBytes=1000000",
    ] {
        let warnings = with(line).unwrap().warnings.concat();
        assert!(!warnings.contains("unknown"), "{warnings}");
    }
}

#[test]
fn a_no_break_space_is_not_white_space() {
    for line in [
        "tickTime=2000\u{a0}",
        "admin.needClientAuth=true\u{a0}",
        "\u{a0}\u{a0}dataLogDir=/logs",
        "sslQuorum\u{a0}=true",
        "server.1=a:2888:3888\u{a0};2181",
    ] {
        let error = with(line).unwrap_err();
        assert!(error.starts_with("zoo.cfg:3: ") && error.contains("U+00A0"), "{line:?}: {error}");
    }
    let config = with("4lw.commands.whitelist=srvr, ruok,\u{a0}dump").unwrap();
    assert_eq!(config.peer.features.four_letter_words, ["srvr", "ruok", "\u{a0}dump"]);
    let servers = "dataDir=DATA\ninitLimit=5\nsyncLimit=2\nserver.1=a:2888:3888\nserver.2=b:2888:3888\n";
    assert!(
        read(servers, Some("1\u{a0}\n"), &Environment::default()).unwrap_err().contains("1\\u{a0} is not a number")
    );
}

#[test]
fn a_data_directory_with_a_pasted_space_is_the_one_with_the_data() {
    // ZooKeeper with and without a UTF-8 locale, and a directory that was in use before the line was pasted.
    for name in ["zkÂ\u{a0}", "zk??", "zk\u{a0}", "zk"] {
        let scratch = Scratch::new();
        let fill = |name: &str| {
            std::fs::create_dir_all(scratch.0.join(name).join("version-2")).unwrap();
            scratch.write(&format!("{name}/version-2/log.1"), "");
        };
        fill(name);
        let file = scratch.write("zoo.cfg", &format!("clientPort=2181\ndataDir={}/zk\u{a0}\n", scratch.0.display()));
        assert_eq!(load(&file, &Environment::default()).unwrap().data_dir, scratch.0.join(name));
        fill(if name == "zk" { "zk??" } else { "zk" });
        assert!(load(&file, &Environment::default()).unwrap_err().to_string().contains("contain data"), "{name}");
    }
}
