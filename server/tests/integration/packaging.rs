//! Runs the scripts in `packaging/` with this build, and checks their files and output. A build with the `mutants`
//! feature refuses to serve.
#![cfg(not(feature = "mutants"))]

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::{Process, TempDir, eventually, free_ports};
use crate::tls::server::certificates;

fn script(name: &str) -> Command {
    let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging").join(name));
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("QUORATE", env!("CARGO_BIN_EXE_quorate"));
    command
}

/// Runs the command. Returns its exit code and standard output.
fn run(command: &mut Command) -> (i32, String) {
    let output = command.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn zk_server_has_the_verbs_texts_and_exit_codes_of_zookeeper() {
    let tmp = TempDir::new("verbs");
    let port = free_ports(1);
    let data = tmp.file("data");
    let config = format!("dataDir={data}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n");
    fs::write(tmp.file("zoo.cfg"), config).unwrap();
    fs::write(tmp.file("bad.cfg"), format!("dataDir={data}\nclientPort=x\n")).unwrap();
    let zk = |arguments: &[&str]| {
        let mut command = script("bin/zkServer.sh");
        run(command.arg("--config").arg(&*tmp).args(arguments).env("ZOO_LOG_DIR", tmp.file("logs")))
    };
    let found = format!("Client port found: {port}. Client address: 127.0.0.1. Client SSL: false.\n");

    let (code, text) = zk(&["version"]);
    assert_eq!((code, text.contains("ZooKeeper, version 3.10.0")), (0, true), "{text}");
    let none = format!("{found}Error contacting service. It is probably not running.\n");
    assert_eq!(zk(&["status"]), (1, none));
    let nothing =
        format!("Stopping zookeeper ... no zookeeper to stop (could not find file {data}/zookeeper_server.pid)\n");
    assert_eq!(zk(&["stop"]), (0, nothing.clone()));
    assert_eq!(zk(&["start", "bad.cfg"]), (1, "Starting zookeeper ... FAILED TO START\n".to_owned()));

    assert_eq!(zk(&["start"]), (0, "Starting zookeeper ... STARTED\n".to_owned()));
    let pid = fs::read_to_string(tmp.file("data/zookeeper_server.pid")).unwrap();
    let again = format!("Starting zookeeper ... already running as process {pid}.\n");
    assert_eq!(zk(&["start"]), (1, again));
    // As in ZooKeeper, STARTED means only that the process is running.
    let status = eventually("the server to serve", || Some(zk(&["status"])).filter(|(code, _)| *code == 0));
    assert_eq!(status.1, format!("{found}Mode: standalone\n"));
    assert_eq!(zk(&["stop"]), (0, "Stopping zookeeper ... STOPPED\n".to_owned()));
    assert_eq!(zk(&["stop"]), (0, nothing));
    assert_eq!(zk(&["nonsense"]), (0, String::new()));
}

/// The image's entrypoint, with its directories under `tmp`.
fn entrypoint(tmp: &TempDir) -> Command {
    let mut command = script("image/entrypoint");
    for folder in ["conf", "data", "datalog", "logs"] {
        fs::create_dir_all(tmp.file(folder)).unwrap();
    }
    command.env("ZOO_CONF_DIR", tmp.file("conf")).env("ZOO_DATA_DIR", tmp.file("data"));
    command.env("ZOO_DATA_LOG_DIR", tmp.file("datalog")).env("ZOO_LOG_DIR", tmp.file("logs"));
    command
}

/// Runs the image's entrypoint. Returns the `zoo.cfg` and the `myid` that it writes.
fn image(name: &str, variables: &[(&str, &str)]) -> (String, String) {
    let tmp = TempDir::new(name);
    let mut command = entrypoint(&tmp);
    let (code, text) = run(command.envs(variables.iter().copied()).args(["cat", &tmp.file("conf/zoo.cfg")]));
    assert_eq!(code, 0);
    (text.replace(&tmp.file(""), "/"), fs::read_to_string(tmp.file("data/myid")).unwrap())
}

#[test]
fn the_image_understands_the_variables_of_the_official_one() {
    let (text, id) = image("defaults", &[]);
    assert_eq!(
        text,
        "dataDir=/data\ndataLogDir=/datalog\ntickTime=2000\ninitLimit=5\nsyncLimit=2\nautopurge.snapRetainCount=3\n\
         autopurge.purgeInterval=0\nmaxClientCnxns=60\nstandaloneEnabled=true\nadmin.enableServer=true\n\
         4lw.commands.whitelist=srvr,ruok,isro,mntr,conf\nserver.1=localhost:2888:3888;2181\n"
    );
    assert_eq!(id, "1\n");

    let servers = "server.1=a:2888:3888;2181 server.2=b:2888:3888;2181";
    let variables = [
        ("ZOO_MY_ID", "2"),
        ("ZOO_SERVERS", servers),
        ("ZOO_TICK_TIME", "500"),
        ("ZOO_4LW_COMMANDS_WHITELIST", "*"),
        ("ZOO_CFG_EXTRA", "snapCount=7 jute.maxbuffer=9"),
    ];
    let (text, id) = image("ensemble", &variables);
    assert!(text.contains("\ntickTime=500\n"), "{text}");
    let end = format!("\n4lw.commands.whitelist=*\n{}\nsnapCount=7\njute.maxbuffer=9\n", servers.replace(' ', "\n"));
    assert!(text.ends_with(&end), "{text}");
    assert_eq!(id, "2\n");
}

#[test]
fn the_image_understands_the_bitnami_server_list() {
    let servers = ("ZOO_SERVERS", "a:2888:3888::1,b:2888:3888::2");
    let (text, id) = image("bitnami", &[servers, ("ZOO_SERVER_ID", "2"), ("ZOO_PORT_NUMBER", "2199")]);
    assert!(text.ends_with("\nserver.1=a:2888:3888;2199\nserver.2=b:2888:3888;2199\n"), "{text}");
    assert_eq!(id, "2\n");
}

#[test]
fn every_form_of_the_server_list_makes_an_ensemble() {
    let expected = "\nserver.1=a:2888:3888;2181\nserver.2=[::1]:2888:3888:observer;2181\n";
    for servers in [
        "a:2888:3888,[::1]:2888:3888:observer",
        "a:2888:3888; [::1]:2888:3888:observer\n",
        "a:2888:3888::1 [::1]:2888:3888:observer::2",
        " server.1=a:2888:3888;2181\n\tserver.2=[::1]:2888:3888:observer;2181\n",
    ] {
        let (text, _) = image("lists", &[("ZOO_SERVERS", servers)]);
        assert!(text.ends_with(expected), "{servers:?}: {text}");
    }
}

#[test]
fn a_server_that_joins_gets_no_id_and_no_members_from_the_image() {
    for variable in [("QUORATE_JOIN", "a,b,c"), ("ZOO_CFG_EXTRA", "snapCount=7 quorate.join=a,b,c")] {
        let tmp = TempDir::new("join");
        assert_eq!(messages(&tmp, &[variable, ("ZOO_PORT", "2199")]), (0, String::new()));
        let text = fs::read_to_string(tmp.file("conf/zoo.cfg")).unwrap();
        assert!(text.contains("\nquorate.join=a,b,c\n") && text.contains("\nclientPort=2199\n"), "{text}");
        assert!(
            !text.contains("\nserver.") && text.contains("\nstandaloneEnabled=false\nreconfigEnabled=true\n"),
            "{text}"
        );
        assert!(!Path::new(&tmp.file("data/myid")).exists());
    }
}

#[test]
fn a_member_that_calls_itself_a_wildcard_joins_under_its_listed_host() {
    let tmp = TempDir::new("wildcard");
    fs::create_dir_all(tmp.file("data/version-2")).unwrap();
    fs::write(tmp.file("data/version-2/currentEpoch"), "1").unwrap();
    let servers = "server.1=a:2888:3888;2181 server.2=0.0.0.0:2888:3888;2181 server.3=c:2888:3888;2181";
    assert_eq!(messages(&tmp, &[("ZOO_MY_ID", "2"), ("ZOO_SERVERS", servers), ("QUORATE_JOIN", "a,b,c")]).0, 0);
    let text = fs::read_to_string(tmp.file("conf/zoo.cfg")).unwrap();
    assert!(text.contains("\nserver.2=b:2888:3888;2181\n") && text.contains("\nquorumListenOnAllIPs=true\n"), "{text}");
    assert!(text.contains("\nadmin.enableServer=true\n"), "probes come from outside the container: {text}");
}

#[test]
fn bitnami_variables_become_settings() {
    let cases = [
        ("ZOO_ENABLE_ADMIN_SERVER", "No", "admin.enableServer=false"),
        ("ZOO_ADMIN_SERVER_ADDRESS", "127.0.0.1", "admin.serverAddress=127.0.0.1"),
        ("ZOO_ADMIN_SERVER_PORT_NUMBER", "8081", "admin.serverPort=8081"),
        ("ZOO_MAX_CNXNS", "9", "maxCnxns=9"),
        ("ZOO_MAX_SESSION_TIMEOUT", "9000", "maxSessionTimeout=9000"),
        ("ZOO_PRE_ALLOC_SIZE", "1024", "preAllocSize=1024"),
        ("ZOO_SNAPCOUNT", "77", "snapCount=77"),
        ("ZOO_PEER_TYPE", "observer", "peerType=observer"),
        ("ZOO_RECONFIG_ENABLED", "1", "reconfigEnabled=true"),
        ("ZOO_LISTEN_ALLIPS_ENABLED", "TRUE", "quorumListenOnAllIPs=true"),
        ("ZOO_AUTOPURGE_INTERVAL", "5", "autopurge.purgeInterval=5"),
        ("ZOO_ENABLE_PROMETHEUS_METRICS", "yes", "metricsProvider.httpPort=7000"),
        ("ZOO_FIPS_MODE", "no", "fips-mode=false"),
        ("ZOO_CFG_jute_maxbuffer", "4096", "jute.maxbuffer=4096"),
        ("ZOO_DATA_LOG_DIR", "", "dataLogDir=/data"),
        ("ZOO_TLS_CLIENT_ENABLE", "yes", "secureClientPort=3181"),
        ("ZOO_TLS_CLIENT_KEYSTORE_FILE", "/client.jks", "ssl.keyStore.location=/client.jks"),
        ("ZOO_TLS_CLIENT_KEYSTORE_PASSWORD", "a\\b c", "ssl.keyStore.password=a\\\\b c"),
        ("ZOO_TLS_CLIENT_AUTH", "want", "ssl.clientAuth=want"),
        ("ZOO_TLS_QUORUM_ENABLE", "1", "sslQuorum=true"),
        ("ZOO_TLS_QUORUM_KEYSTORE_FILE", "/quorum.jks", "ssl.quorum.keyStore.location=/quorum.jks"),
        ("ZOO_TLS_QUORUM_TRUSTSTORE_TYPE", "PEM", "ssl.quorum.trustStore.type=PEM"),
        ("QUORATE_LOGIN", "super:test", "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU="),
    ];
    let (text, _) = image("settings", &cases.map(|(name, value, _)| (name, value)));
    for (name, _, line) in cases {
        assert!(text.lines().any(|l| l == line), "{name}: {text}");
    }
}

/// The exit code and standard error of the entrypoint when it runs `true`.
fn messages(tmp: &TempDir, variables: &[(&str, &str)]) -> (i32, String) {
    let output = entrypoint(tmp).envs(variables.iter().copied()).arg("true").output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn the_image_names_variables_that_it_cannot_apply() {
    for (name, value, code) in [
        ("ZOO_ENABLE_AUTH", "True", 2),
        ("ZOO_ENABLE_AUTH", "enabled", 2),
        ("ZOO_ENABLE_QUORUM_AUTH", "1", 2),
        ("ZOO_TLS_CLIENT_ENABLE", "yes", 2),
        ("ZOO_TLS_QUORUM_ENABLE", "YES", 2),
        ("ZOO_TLS_CLIENT_ENABLED", "true", 2),
        ("ZOO_SERVER_PASSWORDS_FILE", "/nonexistent", 2),
        ("ALLOW_ANONYMOUS_LOGIN", "no", 2),
        ("ZOO_SERVERS", "a:2888:3888::1,b:2888:3888", 2),
        ("ZOO_SERVERS", "a,b", 2),
        ("ZOO_SERVER_USERS", "bob", 0),
        ("ZOO_HEAP_SIZE", "512", 0),
        ("ZOO_TICKTIME", "500", 0),
    ] {
        let (got, text) = messages(&TempDir::new("unused"), &[(name, value)]);
        assert_eq!((got, text.contains(name)), (code, true), "{name}={value}: {text}");
    }
    let service_links = [("ZOO_PORT", "tcp://10.0.0.1:2181"), ("ZOO_TLS_SERVICE_HOST", "10.0.0.1")];
    assert_eq!(messages(&TempDir::new("links"), &service_links), (0, String::new()));
}

#[test]
fn an_existing_configuration_does_not_silently_override_variables() {
    let tmp = TempDir::new("existing");
    for _restart in 0..2 {
        assert_eq!(messages(&tmp, &[("ZOO_TICK_TIME", "500")]), (0, String::new()));
    }
    for (name, code) in
        [("ZOO_TICK_TIME", 0), ("QUORATE_JOIN", 2), ("ZOO_ENABLE_AUTH", 2), ("ZOO_TLS_QUORUM_ENABLE", 2)]
    {
        let (got, text) = messages(&tmp, &[(name, "1")]);
        assert_eq!((got, text.contains(name)), (code, true), "{text}");
    }
}

/// Starts the server and waits until `zkServer.sh status` succeeds.
fn start_server(command: &mut Command, conf: &str) -> Process {
    let mut server = Process::spawn(command.stdout(Stdio::null()));
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let status = script("bin/zkServer.sh").arg("status").env("ZOOCFGDIR", conf).output().unwrap();
        if status.status.success() {
            return server;
        }
        assert!(server.try_wait().unwrap().is_none() && Instant::now() < deadline, "{status:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn authentication_variables_keep_anonymous_clients_out_and_let_zk_cli_in() {
    let tmp = TempDir::new("auth");
    let (port, conf) = (free_ports(1).to_string(), tmp.file("conf"));
    fs::write(tmp.file("passwords"), "first,se\"c\\ret\n").unwrap();
    let mut command = entrypoint(&tmp);
    command.envs([
        ("ZOO_PORT_NUMBER", port.as_str()),
        ("ZOO_CFG_clientPort", port.as_str()),
        ("ZOO_CFG_clientPortAddress", "127.0.0.1"),
        ("ZOO_ENABLE_ADMIN_SERVER", "no"),
        ("ZOO_ENABLE_AUTH", "true"),
        ("ZOO_SERVER_USERS", "alice,bob"),
        ("ZOO_SERVER_PASSWORDS_FILE", &tmp.file("passwords")),
        ("ZOO_CLIENT_USER", "bob"),
        ("ZOO_CLIENT_PASSWORD", "se\"c\\ret"),
    ]);
    let _server =
        start_server(command.args([env!("CARGO_BIN_EXE_quorate"), "serve", &format!("{conf}/zoo.cfg")]), &conf);
    let address = format!("127.0.0.1:{port}");
    let cli = |conf: &str, words: &[&str]| {
        run(script("bin/zkCli.sh").args(["--config", conf, "-server", &address]).args(words))
    };

    let (code, text) = cli(&conf, &["whoami"]);
    assert_eq!((code, text.contains("sasl: bob")), (0, true), "{text}");
    assert_eq!(cli(&tmp.file("logs"), &["ls", "/"]).0, 1, "this directory has no credentials");
}

#[test]
fn status_reaches_a_server_that_only_accepts_tls() {
    let tmp = TempDir::new("tls");
    let keys = certificates().display().to_string();
    let (port, dir) = (free_ports(1), tmp.file(""));
    // This certificate does not name localhost.
    let config = format!(
        "dataDir={dir}data\nsecureClientPort={port}\nsecureClientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
         ssl.keyStore.location={keys}/server-other-name.pem\nssl.trustStore.location={keys}/ca.pem\n"
    );
    fs::write(tmp.file("zoo.cfg"), config).unwrap();
    let _server = start_server(script("bin/zkServer.sh").args(["--config", &dir, "start-foreground"]), &dir);

    let found = format!("Client port found: {port}. Client address: 127.0.0.1. Client SSL: true.\n");
    for (name, code, last) in [
        ("server", 0, "Mode: standalone"),
        ("server-other-ca", 1, "Error contacting service. It is probably not running."),
    ] {
        let flags = format!(
            "-Dzookeeper.ssl.keyStore.location={keys}/{name}.pem -Dzookeeper.ssl.trustStore.location={keys}/ca.pem"
        );
        fs::write(tmp.file("zookeeper-env.sh"), format!("CLIENT_JVMFLAGS='{flags}'\n")).unwrap();
        assert_eq!(
            run(script("bin/zkServer.sh").args(["--config", &dir, "status"])),
            (code, format!("{found}{last}\n"))
        );
    }
}

#[test]
fn flags_that_need_a_shell_apply_under_zk_server() {
    let tmp = TempDir::new("flags");
    let (port, dir) = (free_ports(1), tmp.file(""));
    let config =
        format!("dataDir={dir}data\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n");
    fs::write(tmp.file("zoo.cfg"), config).unwrap();
    let debian =
        "ZOOCFGDIR=/elsewhere\nZOOCFG=/elsewhere/zoo.cfg\nJAVA_OPTS=-Dzookeeper.4lw.commands.whitelist=$(echo conf)\n";
    fs::write(tmp.file("environment"), debian).unwrap();
    let own = "JVMFLAGS=-Xmx1g\nif true; then JVMFLAGS=-Dzookeeper.tickTime=1234; fi\n\
               if false; then JVMFLAGS=-Dzookeeper.sessionRequireClientSASLAuth=true; fi\n";
    fs::write(tmp.file("java.env"), own).unwrap();
    let _server = start_server(script("bin/zkServer.sh").args(["--config", &dir, "start-foreground"]), &dir);
    let conf = crate::support::four_letter_word(crate::support::localhost(port), "conf").unwrap();
    assert!(conf.contains("tickTime=1234"), "{conf}");
}

/// `packaging/debian/check` shows the effect under systemd.
#[test]
fn the_debian_unit_may_write_to_its_configuration_directory() {
    let unit =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/debian/quorate.service")).unwrap();
    let words = |key| unit.lines().filter_map(move |line| line.strip_prefix(key)).flat_map(str::split_whitespace);
    let config = Path::new(words("ExecStart=").next_back().unwrap());
    assert!(words("ReadWritePaths=").any(|path| config.parent().unwrap().starts_with(path)));
}
