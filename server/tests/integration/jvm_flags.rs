//! Wherever operators keep ZooKeeper's JVM flags, they apply or are named, and a lost protection stops the start.

use std::fs;

use quorate_config::launch::Launch;
use quorate_config::{Environment, ServerConfig, load};

use crate::support::{TempDir, assert_exit, quorate};

const SASL: &str = "-Dzookeeper.sessionRequireClientSASLAuth=true";
const CONFIGURATION: &str = "etc/zookeeper/conf/zoo.cfg";
const UNIT: &str = "lib/systemd/system/zookeeper.service";

type Pairs<'a> = &'a [(&'a str, &'a str)];

/// A machine's files. In their text, `ROOT` stands for its root and `%SASL` for the flag that requires SASL.
struct Machine(TempDir);

impl Machine {
    fn with(files: &[(&str, &str)]) -> Self {
        let root = TempDir::new("flags");
        for (name, text) in [(CONFIGURATION, "dataDir=ROOT/data\nclientPort=2181\n")].iter().chain(files) {
            let path = root.join(if name.contains('/') { "" } else { "etc/zookeeper/conf" }).join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let earlier = fs::read_to_string(&path).unwrap_or_default();
            fs::write(path, earlier + &text.replace("ROOT/", &root.file("")).replace("%SASL", SASL)).unwrap();
        }
        Self(root)
    }

    fn start(&self, variables: &[(&str, &str)]) -> Result<ServerConfig, String> {
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Launch::new(variables, &self.0).load(&self.0.join(CONFIGURATION), &[]).map_err(|e| e.to_string())
    }
}

fn requires_sasl(config: &ServerConfig) -> bool {
    config.peer.features.auth.enforced == ["sasl"]
}

#[test]
fn flags_in_the_environment_apply_and_are_named() {
    let names = ["JAVA_OPTS", "KAFKA_OPTS", "KAFKA_HEAP_OPTS", "EXTRA_ARGS", "JAVA_TOOL_OPTIONS", "_JAVA_OPTIONS"];
    for name in names {
        let config = Machine::with(&[]).start(&[(name, SASL)]).unwrap();
        assert!(requires_sasl(&config) && config.warnings.iter().any(|w| w.contains(name)), "{name}");
    }
    let quoted = Machine::with(&[]).start(&[("JDK_JAVA_OPTIONS", &format!("\"{SASL}\""))]);
    assert!(requires_sasl(&quoted.unwrap()));
    let both = [("JAVA_OPTS", "-Djute.maxbuffer=5000"), ("SERVER_JVMFLAGS", "-Djute.maxbuffer=6000")];
    assert_eq!(Machine::with(&[]).start(&both).unwrap().peer.limits.frame_max, 6000);
}

#[test]
fn flags_in_shell_files_apply() {
    for (file, text) in [
        ("environment", "NAME=zookeeper\nJAVA_OPTS=\"-Xmx1g %SASL\"\nSERVER_JVMFLAGS=$JAVA_OPTS\n"),
        ("environment", "JAVA_OPTS=\"-Xmx1g \\\n    -Xloggc:$LOG_DIR/gc-$(date +%F).log\n    %SASL\"\n"),
        ("java.env", "export JVMFLAGS='%SASL' OTHER=1 # why\n"),
        ("java.env", "JVMFLAGS=-Xmx1g; JVMFLAGS+=\" %SASL\"\r\n"),
        (
            "java.env",
            "SECURITY=%SASL\nif [ -d /x ]; then\n  JVMFLAGS=-Xmx1g\nfi\nJVMFLAGS=\"${JVMFLAGS:-} ${SECURITY}\"\n",
        ),
        ("java.env", "ON=true\nJVMFLAGS=-Dzookeeper.sessionRequireClientSASLAuth=$ON\n"),
        ("zookeeper-env.sh", "SERVER_JVMFLAGS=\"${SERVER_JVMFLAGS:-%SASL}\"\n"),
        ("zookeeper-env.sh", ". \"$ZOOCFGDIR/more.sh\"\n. \"$ZOOCFGDIR/zookeeper-env.sh\"\n"),
    ] {
        let machine = Machine::with(&[(file, text), ("more.sh", "KAFKA_OPTS=%SASL\n")]);
        assert!(requires_sasl(&machine.start(&[]).expect(text)), "{text}");
    }
}

#[test]
fn a_protection_that_would_be_lost_stops_the_start() {
    let unit = (UNIT, "[Service]\nExecStart=/usr/bin/java Main ROOT/etc/zookeeper/conf/zoo.cfg\n");
    let cases: [&[(&str, &str)]; 12] = [
        &[("java.env", "if [ \"$SECURE\" ]; then\n  JVMFLAGS=\"$JVMFLAGS %SASL\"\nfi\n")],
        &[("java.env", "[ -f x ] && export JVMFLAGS=%SASL\n")],
        &[("java.env", "case $A in\n  a) MORE=%SASL ;;\nesac\nJVMFLAGS=\"-Xmx1g $MORE\"\n")],
        &[("java.env", "JVMFLAGS=-Dzookeeper.sessionRequireClientSASLAuth=$(cat on)\n")],
        &[("java.env", "JVMFLAGS=-Xmx1g %SASL\n")],
        &[("java.env", "JVMFLAGS=\"%SASL\n")],
        &[("java.env", "JVMFLAGS=-Djava.security.auth.login.config=$CONF/jaas.conf\n")],
        &[("java.env", "JVMFLAGS=@ROOT/etc/arguments\n"), ("etc/arguments", "-Xmx1g\n%SASL\n")],
        &[("etc/default/zookeeper", "JAVA_OPTS=\"%SASL\"\n")],
        &[unit, (UNIT, "Environment=KAFKA_OPTS=-Dzookeeper.admin.enableServer=false\n")],
        &[unit, ("etc/systemd/system/zookeeper.service.d/override.conf", "Environment=\"KAFKA_OPTS=%SASL\"\n")],
        &[unit, (UNIT, "EnvironmentFile=-ROOT/etc/own\n"), ("etc/own", "SERVER_JVMFLAGS=%SASL\n")],
    ];
    for files in cases {
        let machine = Machine::with(files);
        let error = machine.start(&[]).map(|config| config.warnings).expect_err(files[0].1);
        assert!(error.contains("this security setting"), "{error}");
        load(&machine.0.join(CONFIGURATION), &Environment::default()).expect("tools still read the file");
    }
}

#[test]
fn units_are_found_where_systemd_finds_them() {
    let start = "[Service]\nExecStart=/usr/bin/java Main ROOT/etc/zookeeper/conf/zoo.cfg\n";
    let (unit, flag) = ((UNIT, start), "Environment=KAFKA_OPTS=%SASL\n");
    let (own, packaged) = ("etc/systemd/system/zookeeper.service", "lib/systemd/system/zookeeper.service.d/a.conf");
    let overriding = "etc/systemd/system/zookeeper.service.d/a.conf";
    let template = ("etc/systemd/system/zookeeper@.service", "ExecStart=-/usr/bin/java ROOT/etc/%i/conf/zoo.cfg\\\n");
    let prefixed = ("run/systemd/system/kafka-zookeeper.service", start);
    let of_client = "etc/systemd/system/zookeeper-backup.service";
    let in_files = (UNIT, "EnvironmentFile = ROOT/etc/zk.d/*.env\n");
    let cases: [(Pairs<'_>, Pairs<'_>, bool); 17] = [
        (&[unit, (UNIT, flag)], &[(own, "/dev/null")], true),
        (&[unit, (UNIT, flag), (own, "")], &[], true),
        (&[unit, (overriding, flag)], &[(own, "/dev/null")], true),
        (&[unit, (packaged, flag)], &[], true),
        (&[unit, (packaged, flag)], &[("usr/lib", "lib")], true),
        (&[unit, ("run/systemd/system/service.d/a.conf", flag)], &[], true),
        (&[prefixed, ("usr/local/lib/systemd/system/kafka-.service.d/a.conf", flag)], &[], true),
        (&[unit, ("etc/systemd/system/zk.service.d/a.conf", flag)], &[("etc/systemd/system/zk.service", UNIT)], true),
        (&[template, ("etc/systemd/system/zookeeper@zookeeper.service.d/a.conf", flag)], &[], true),
        (&[template, (template.0, flag)], &[], true),
        (&[unit, in_files, ("etc/zk.d/a.env", "KAFKA_OPTS=%SASL\n")], &[], true),
        (&[unit, (UNIT, flag), (own, start)], &[], false),
        (&[(of_client, start), (of_client, flag)], &[], false),
        (
            &[
                (UNIT, "ExecStart=/a/zkServer.sh start /b.cfg\nWorkingDirectory=ROOT/etc/zookeeper/conf\n"),
                (UNIT, flag),
            ],
            &[],
            false,
        ),
        (&[unit, (packaged, flag), (overriding, "")], &[], false),
        (&[template, ("etc/systemd/system/zookeeper@other.service.d/a.conf", flag)], &[], false),
        (&[unit, in_files, ("etc/zk.d/a.old", "KAFKA_OPTS=%SASL\n")], &[], false),
    ];
    for (files, links, is_protected) in cases {
        let machine = Machine::with(files);
        for (link, target) in links {
            fs::create_dir_all(machine.0.join(link).parent().unwrap()).unwrap();
            std::os::unix::fs::symlink(machine.0.join(target), machine.0.join(link)).unwrap();
        }
        let refusals = machine.start(&[]).err().unwrap_or_default().matches("this security setting").count();
        assert_eq!(refusals, usize::from(is_protected), "{files:?} {links:?}");
    }
}

#[test]
fn each_way_out_works() {
    let lost = ("etc/default/zookeeper", "JAVA_OPTS=%SASL\n");
    assert!(requires_sasl(&Machine::with(&[lost]).start(&[("SERVER_JVMFLAGS", SASL)]).unwrap()));
    for (line, is_required) in [
        ("sessionRequireClientSASLAuth=true\n", true),
        ("sessionRequireClientSASLAuth=false\n", false),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=sasl\nquorate.sasl.users=ROOT/etc/users\n", true),
    ] {
        let config = Machine::with(&[lost, (CONFIGURATION, line), ("etc/users", "app=secret\n")]).start(&[]);
        assert_eq!(requires_sasl(&config.expect(line)), is_required);
    }
}

#[test]
fn other_flags_that_do_not_apply_are_only_named() {
    for (file, text, named) in [
        ("java.env", "[ -f x ] && JVMFLAGS=-Djute.maxbuffer=5000\n", "java.env:1: ignored"),
        ("java.env", "[ -f x ] && JVMFLAGS=-Dzookeeper.sessionRequireClientSASLAuth=false\n", "-Dzookeeper.session"),
        ("java.env", "[ -f /no/jaas ] && JVMFLAGS=-Djava.security.auth.login.config=/no/jaas\n", "-Djava.security"),
        ("java.env", "[ -f x ] && JVMFLAGS=-Dzookeeper.ssl.crl=true\n", "-Dzookeeper.ssl.crl"),
        ("java.env", "JVMFLAGS=-Dzookeeper.ssl.keyStore.password=$(echo hunter2)\n", "keyStore.password"),
        ("java.env", "UNUSED=%SASL\n", "UNUSED is not read: -Dzookeeper.session"),
        ("etc/default/zookeeper", "JAVA_OPTS=-Djute.maxbuffer=5000\n", "zookeeper:1: not applied: -Djute.maxbuffer"),
    ] {
        let warnings = Machine::with(&[(file, text)]).start(&[]).expect(text).warnings.join("\n");
        assert!(warnings.contains(named) && !warnings.contains("hunter2"), "{text}: {warnings}");
    }
}

#[test]
fn flags_that_zookeeper_would_not_get_either_are_ignored() {
    for (file, text) in [
        ("java.env", "# JVMFLAGS=%SASL\nexport JVMFLAGS\nCLIENT_JVMFLAGS=\"%SASL $(cat more)\"\n"),
        ("java.env", "JVMFLAGS=%SASL\nJVMFLAGS=\nJAVA_OPTS=%SASL\nunset JAVA_OPTS\n"),
        ("etc/default/zookeeper", "#JAVA_OPTS=%SASL\n"),
        (UNIT, "ExecStart=/usr/bin/java %SASL Main /another/zoo.cfg\n"),
    ] {
        let config = Machine::with(&[(file, text)]).start(&[]).expect(text);
        assert!(!requires_sasl(&config) && config.warnings.is_empty(), "{text}: {:?}", config.warnings);
    }
}

#[test]
fn check_sees_what_serve_sees() {
    let machine = Machine::with(&[("java.env", "[ -f x ] && JVMFLAGS=%SASL\n")]);
    let check = |flags| quorate().arg("check").arg(machine.0.join(CONFIGURATION)).env("KAFKA_OPTS", flags).output();
    assert_exit(&check("").unwrap(), 2, "java.env:1: zookeeper.sessionRequireClientSASLAuth: this security setting");
    assert_exit(&check(SASL).unwrap(), 0, "applied from KAFKA_OPTS");
}
