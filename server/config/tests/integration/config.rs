//! Tests of realistic configuration files: the resulting settings, warnings and errors.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use quorate_config::{Environment, ServerConfig, from_arguments, load};
use quorate_core::config::{DigestAlgorithm, MemberKind};
use quorate_core::ids::Sid;
use quorate_support::exit::Exit;

use crate::logins::with_logins;

/// A temporary directory that is removed on drop.
pub(crate) struct Scratch(pub(crate) PathBuf);

impl Scratch {
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("quorate-config-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let dir = std::env::temp_dir().join(name);
        std::fs::create_dir_all(dir.join("data")).unwrap();
        Self(dir)
    }
    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.0.join(name);
        std::fs::write(&path, text).unwrap();
        path
    }
    pub(crate) fn data(&self) -> String {
        self.0.join("data").display().to_string()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Loads `text` as `zoo.cfg`. `DATA` is replaced with the data directory and `KEYS` with the directory of the test
/// certificates. The temporary directory is stripped from paths in messages.
pub(crate) fn read(text: &str, myid: Option<&str>, environment: &Environment) -> Result<ServerConfig, String> {
    let scratch = Scratch::new();
    if let Some(myid) = myid {
        scratch.write("data/myid", myid);
    }
    let keys = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/vectors/security/certificates");
    let file = scratch.write("zoo.cfg", &text.replace("DATA", &scratch.data()).replace("KEYS", keys));
    let prefix = format!("{}/", scratch.0.display());
    match load(&file, environment) {
        Ok(mut config) => {
            config.warnings.iter_mut().for_each(|w| *w = w.replace(&prefix, ""));
            Ok(config)
        }
        Err(e) => {
            assert_eq!(e.exit, Exit::Invalid);
            Err(e.to_string().replace(&prefix, ""))
        }
    }
}

pub(crate) fn good(text: &str) -> ServerConfig {
    read(text, None, &Environment::default()).unwrap()
}

fn bad(text: &str) -> String {
    read(text, None, &Environment::default()).unwrap_err()
}

pub(crate) const THREE: &str = "dataDir=DATA\ninitLimit=5\nsyncLimit=2\nserver.1=a:2888:3888;2181\nserver.2=b:2888:3888;2181\n\
                     server.3=c:2888:3888:observer;2181\nserver.4=d:2888:3888;2181\n";

#[test]
fn minimal_file_is_standalone_with_zookeeper_defaults() {
    let c = good("dataDir=DATA\nclientPort=2181\n");
    assert!(c.peer.ensemble.is_none() && c.quorum.is_none() && c.election.is_none());
    assert_eq!(c.peer.sid, Sid(1));
    assert_eq!(c.client.as_ref().unwrap().to_string(), "0.0.0.0:2181");
    assert_eq!(c.client.unwrap().host, None);
    let t = &c.peer.timing;
    assert_eq!((t.tick_ms, t.min_session_ms, t.max_session_ms), (3000, 6000, 60_000));
    let l = &c.peer.limits;
    assert_eq!((l.frame_max, l.frame_extra, l.max_client_cnxns, l.outstanding), (1_048_575, 1_048_575, 60, 1000));
    assert_eq!(c.peer.storage.snap_count, 100_000);
    assert_eq!(c.data_log_dir, c.data_dir);
    assert!(c.warnings.is_empty(), "{:?}", c.warnings);
}

#[test]
fn ensemble_configuration() {
    let c = read(THREE, Some("2\n"), &Environment::default()).unwrap();
    let e = c.peer.ensemble.as_ref().unwrap();
    assert_eq!(c.peer.sid, Sid(2));
    assert_eq!(e.members.len(), 4);
    assert_eq!(c.peer.kind, MemberKind::Participant);
    assert_eq!((c.peer.timing.init_limit, c.peer.timing.sync_limit), (5, 2));
    assert_eq!(c.quorum.unwrap().to_string(), "b:2888");
    assert_eq!(c.election.unwrap().to_string(), "b:3888");
    assert_eq!(c.client.unwrap().to_string(), "0.0.0.0:2181");
    let c = read(&format!("{THREE}quorumListenOnAllIPs=TRUE"), Some(" 3 "), &Environment::default()).unwrap();
    assert_eq!(c.quorum.unwrap().host, None);
    assert_eq!(c.peer.kind, MemberKind::Observer);
}

#[test]
fn single_server_line() {
    let text = "dataDir=DATA\ninitLimit=5\nsyncLimit=2\nserver.7=a:1:2;127.0.0.1:9\n";
    let c = read(text, Some("7"), &Environment::default()).unwrap();
    assert!(c.peer.ensemble.is_none());
    assert_eq!(c.peer.sid, Sid(1));
    let c = read(&format!("{text}standaloneEnabled=false"), Some("7"), &Environment::default()).unwrap();
    assert_eq!(c.peer.ensemble.unwrap().members.len(), 1);
    assert_eq!(c.peer.sid, Sid(7));
    assert_eq!(c.client.unwrap().to_string(), "127.0.0.1:9");
}

#[test]
fn keys_are_applied_to_peer_config() {
    let c = good(
        "dataDir=DATA\nclientPort=0x885\nclientPortAddress=[::1]\ntickTime=500\nmaxClientCnxns=-1\nsnapCount=10\n\
         zookeeper.preAllocSize=64\nsnapSizeLimitInKb=0\ntxnLogSizeLimitInKb=3\nforceSync=no\nextendedTypesEnabled=true\n\
         enforceQuota=True\nskipACL=yes\nDigestAuthenticationProvider.superDigest=super:abc=\nreadonlymode.enabled=true\n\
         jute.maxbuffer=0x1000\n4lw.commands.whitelist=ruok, stat,,mntr\nleaderServes=no\nsyncEnabled=false\n\
         digest.enabled=false\ndb.autocreate=false\ndatadir.autocreate=false\nautopurge.purgeInterval=2\n\
         autopurge.snapRetainCount=1\nglobalOutstandingLimit=7\ncommitLogCount=8\nsnapshotSizeFactor=-0.5\n\
         clientPortListenBacklog=200\nelectionPortBindRetry=0\nsnapshot.trust.empty=true\nconnectToLearnerMasterLimit=9\n\
         znode.container.checkIntervalMs=11\nleader.maxConcurrentSnapSyncs=4\nenforce.auth.enabled=true\n\
         enforce.auth.schemes=digest\n",
    );
    assert_eq!(c.client.as_ref().unwrap().to_string(), "[::1]:2181");
    let (t, l, s, f) = (&c.peer.timing, &c.peer.limits, &c.peer.storage, &c.peer.features);
    assert_eq!((t.tick_ms, t.min_session_ms, t.connect_limit, t.container_check_ms), (500, 1000, 9, 11));
    assert_eq!((l.max_client_cnxns, l.frame_max, l.frame_extra, l.outstanding, l.window_count), (0, 4096, 4096, 7, 8));
    assert_eq!(l.max_snap_syncs, 4);
    assert_eq!((s.snap_count, s.prealloc_bytes, s.snap_size_bytes, s.log_size_limit), (10, 65_536, 0, 3072));
    assert_eq!((s.force_sync, s.autocreate, s.observer_sync, s.trust_empty), (false, false, false, true));
    assert_eq!((s.purge_interval_ms, s.retain_count, s.snapshot_size_factor_permille), (7_200_000, 3, -1));
    assert!(
        f.extended_types
            && f.enforce_quota
            && f.auth.skip_acl
            && f.read_only_mode
            && !f.leader_serves
            && !f.tree_digest
    );
    assert_eq!(f.auth.super_digest.as_deref(), Some("super:abc="));
    assert_eq!(f.four_letter_words, ["ruok", "stat", "mntr"]);
    assert_eq!(f.auth.enforced, ["digest"]);
    assert_eq!((c.backlog, c.election_bind_tries, c.datadir_autocreate), (Some(200), None, false));
    let warned: Vec<&str> = c.warnings.iter().map(String::as_str).collect();
    assert_eq!(
        warned,
        [
            "zoo.cfg:24: autopurge.snapRetainCount: 1 is raised to 3",
            "zoo.cfg:10: forceSync: UNSAFE: the log is not fsynced; a power failure loses acknowledged writes",
            "zoo.cfg:13: skipACL: UNSAFE: ACL checks are disabled; every client can do everything",
        ]
    );
}

#[test]
fn connection_throttle_keys() {
    let c = good(
        "dataDir=DATA\nclientPort=2181\nconnection_throttle_tokens=200\nconnection_throttle_fill_time=10\n\
         connection_throttle_fill_count=3\nconnection_throttle_freeze_time=50\nconnection_throttle_drop_increase=0.25\n\
         connection_throttle_drop_decrease=0.001\nconnection_throttle_decrease_ratio=1\n\
         connection_throttle_weight_enabled=true\nconnection_throttle_local_session_weight=4\n",
    );
    assert!(c.warnings.is_empty(), "{:?}", c.warnings);
    let t = c.peer.limits.connects;
    assert_eq!((t.tokens, t.fill_ms, t.fill_count, t.freeze_ms), (200, 10, 3, 50));
    assert_eq!((t.drop_increase_ppm, t.drop_decrease_ppm, t.decrease_ppm), (250_000, 1000, 1_000_000));
    assert_eq!((t.global_weight, t.local_weight, t.renew_weight), (3, 4, 2));
    let c = good("dataDir=DATA\nclientPort=2181\nconnection_throttle_global_session_weight=9\n");
    let t = c.peer.limits.connects;
    assert_eq!(
        (t.tokens, t.global_weight, t.local_weight, t.renew_weight),
        (0, 1, 1, 1),
        "the throttler is off and all weights are 1"
    );
    let c = good("dataDir=DATA\nclientPort=2181\nconnection_throttle_drop_increase=2\n");
    assert_eq!(c.peer.limits.connects.drop_increase_ppm, 1_000_000);
    assert_eq!(c.warnings, ["zoo.cfg:3: connection_throttle_drop_increase: 2 is treated as 1"]);
    let message = bad("dataDir=DATA\nclientPort=2181\nconnection_throttle_drop_increase=x\n");
    assert!(message.contains("connection_throttle_drop_increase") && message.contains("from 0 to 1"), "{message}");
}

#[test]
fn standalone_sessions_are_global() {
    let c = good("dataDir=DATA\nclientPort=2181\nlocalSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\n");
    assert!(!c.peer.features.local_sessions && !c.peer.features.local_sessions_upgrading);
    assert!(c.warnings.iter().any(|w| w.contains("localSessionsEnabled")), "{:?}", c.warnings);
    let c = read(&format!("{THREE}localSessionsEnabled=true\n"), Some("2\n"), &Environment::default()).unwrap();
    assert!(c.peer.features.local_sessions && c.warnings.is_empty(), "{:?}", c.warnings);
}

#[test]
fn file_overrides_environment() {
    let environment = Environment {
        server_jvmflags: "-Xmx1g -Dzookeeper.snapCount=10 -Djute.maxbuffer=100 -Dzookeeper.tickTime=7".into(),
        jvmflags: "-Dzookeeper.snapCount=20 -Duser.secret=hunter2 -DdataDir=/nowhere".into(),
        datadir_autocreate_disable: true,
    };
    let c = read("dataDir=DATA\nclientPort=1\ntickTime=8\n", None, &environment).unwrap();
    assert_eq!((c.peer.storage.snap_count, c.peer.limits.frame_max, c.peer.timing.tick_ms), (20, 100, 8));
    assert!(!c.datadir_autocreate);
    let all = c.warnings.join("\n");
    assert!(all.contains("SERVER_JVMFLAGS: JVM flags ignored because Quorate does not run on a JVM: -Xmx1g"), "{all}");
    assert!(all.contains("-Duser.secret -DdataDir") && !all.contains("hunter2"), "{all}");
    let environment = Environment { jvmflags: "-Dzookeeper.tickTime=x".into(), ..Environment::default() };
    let e = read("dataDir=DATA\n", None, &environment).unwrap_err();
    assert!(
        e.starts_with("environment variable JVMFLAGS: zookeeper.tickTime: \"x\" is not valid: expected a whole number"),
        "{e}"
    );
}

#[test]
fn warnings_name_the_key() {
    let c = good(
        "dataDir=DATA\nclientPort=1\nadmin.portUnification=true\nadmin.enableServer=false\nsslQuorumReloadCertFiles=true\n\
         ssl.keyStore.password=hunter2\nmyKey=1\ntickTiem=1\ntickTime=1\ntickTime=2\nnetty.x=1\nreconfigEnabled=true\n\
         snapshot.trust.empty=false\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
         serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\nfips-mode=true\n",
    );
    let all = c.warnings.join("\n");
    for want in [
        "zoo.cfg:7: myKey: unknown key, ignored (ZooKeeper would set the system property zookeeper.myKey)",
        "zoo.cfg:8: tickTiem: unknown key, ignored (ZooKeeper would set the system property zookeeper.tickTiem); did \
         you mean tickTime?",
        "zoo.cfg:10: tickTime: set again; zoo.cfg:9 has no effect",
        "zoo.cfg:11: netty.x: accepted, no effect: it tunes a ZooKeeper internal that Quorate does not have",
        "zoo.cfg:14: authProvider.*: no client can authenticate with the sasl scheme: add a Server section",
    ] {
        assert!(all.contains(want), "{want}\nnot in\n{all}");
    }
    assert_eq!(c.warnings.len(), 5, "{all}");
    assert!(!all.contains("hunter2"));
    assert_eq!(c.peer.timing.tick_ms, 2);

    // Earlier releases had no TLS and started with only this key set, so it stays a warning.
    let c = good("dataDir=DATA\nclientPort=1\nsecureClientPort=2281\n");
    let message = "zoo.cfg:3: secureClientPort: nothing listens on this port: ssl.keyStore.location is not set";
    assert!(c.warnings.iter().any(|warning| warning == message) && c.tls.secure_client.is_none(), "{:?}", c.warnings);
}

#[test]
fn authentication_schemes() {
    let classes = "org.apache.zookeeper.server.auth.";
    let auth = |text: &str| good(&format!("dataDir=DATA\nclientPort=1\n{text}")).peer.features.auth;
    let plain = auth("");
    assert!(plain.digest && !plain.x509 && !plain.sasl && plain.enforced.is_empty() && !plain.eager_check);
    assert_eq!(
        auth("DigestAuthenticationProvider.digestAlg=sha-512/256").digest_algorithm,
        DigestAlgorithm::Sha512Over256
    );
    let both = auth(&format!(
        "authProvider.x509={classes}X509AuthenticationProvider\nauthProvider.2={classes}SASLAuthenticationProvider\n\
         X509AuthenticationProvider.superUser=CN=root\nenforce.auth.enabled=true\nenforce.auth.schemes= sasl , digest\n"
    ));
    assert!(both.x509 && both.sasl);
    assert_eq!(
        (both.x509_super.as_deref(), &both.enforced[..]),
        (Some("CN=root"), &["sasl".into(), "digest".into()][..])
    );
    let secure = "secureClientPort=2281\nssl.keyStore.location=KEYS/server.pem\nssl.trustStore.location=KEYS/ca.pem\n";
    assert!(auth(secure).x509, "as in ZooKeeper, a TLS port enables the x509 provider");
    let enforced = auth(&format!("{secure}enforce.auth.enabled=true\nenforce.auth.schemes=x509"));
    assert_eq!(enforced.enforced, ["x509"]);
    assert!(!auth("secureClientPort=-1").x509);
    let c = good("dataDir=DATA\nclientPort=1\nenforce.auth.schemes=digest");
    assert!(c.peer.features.auth.enforced.is_empty());
    assert_eq!(c.warnings, ["zoo.cfg:3: enforce.auth.schemes: no effect without enforce.auth.enabled=true"]);
    let c = good("dataDir=DATA\nclientPort=1\nenforce.auth.enabled=true\nenforce.auth.schemes=digest,ip");
    assert!(c.warnings[0].contains("nothing is enforced"), "{:?}", c.warnings);
}

#[test]
fn invalid_configurations_are_rejected() {
    for (text, want) in [
        ("", "zoo.cfg: dataDir is not set"),
        ("dataDir=", "zoo.cfg:1: dataDir: \"\" is not valid: expected the path of a directory"),
        (
            "dataDir=DATA\nclientPort=x",
            "zoo.cfg:2: clientPort: \"x\" is not valid: expected a whole number from 0 to 65535",
        ),
        ("dataDir=DATA\nclientPort=65536", "zoo.cfg:2: clientPort: \"65536\" is not valid"),
        ("dataDir=DATA\ntickTime=0", "zoo.cfg:2: tickTime: \"0\" is not valid: expected a whole number from 1"),
        ("dataDir=DATA\nclientPort=2181 # clients", "; a trailing comment is read as part of the value"),
        ("dataDir=DATA\nclientPort=\"2181\"", "; quotes are read as part of the value"),
        ("dataDir=DATA\nserver.1=a:1:2 # one", "; a trailing comment is read as part of the value"),
        ("dataDir=DATA\nelectionAlg=1", "Invalid electionAlg value. Only 3 is supported."),
        ("dataDir=DATA\nreconfigEnabled=yes", "Invalid option yes for reconfigEnabled. Choose 'true' or 'false.'"),
        ("dataDir=DATA\nstandaloneEnabled=1", "Invalid option 1 for standaloneEnabled. Choose 'true' or 'false.'"),
        ("dataDir=DATA\nenforce.auth.enabled=yes", "Invalid option yes for enforce.auth.enabled"),
        ("dataDir=DATA\nsessionRequireClientSASLAuth=yes", "Invalid option yes for sessionRequireClientSASLAuth"),
        ("dataDir=DATA\npeerType=boss", "Unrecognised peertype: boss"),
        ("dataDir=DATA\nclientPortAddress=::1", "clientPortAddress is set but clientPort is not set"),
        (
            "dataDir=DATA\nminSessionTimeout=9\nmaxSessionTimeout=8",
            "minSessionTimeout must not be larger than maxSessionTimeout",
        ),
        (
            "dataDir=DATA\nquorum.auth.serverRequireSasl=true",
            "quorum.auth.enableSasl is disabled, so cannot enable quorum.auth.serverRequireSasl",
        ),
        (
            "dataDir=DATA\njava.security.auth.login.config=/no/such",
            "zoo.cfg:2: java.security.auth.login.config: /no/such",
        ),
        ("dataDir=DATA\nquorate.sasl.users=/no/such", "zoo.cfg:2: quorate.sasl.users: /no/such cannot be read"),
        (
            "dataDir=DATA\nsecurity.auth_to_local=RULE\nquorate.sasl.users=users",
            "zoo.cfg:2: security.auth_to_local: \"RULE\" is not valid",
        ),
        ("dataDir=DATA\nsslQuorum=maybe", "Invalid option maybe for sslQuorum. Choose 'true' or 'false.'"),
        (
            "dataDir=DATA\nsecureClientPort=1\nssl.keyStore.location=KEYS/client-alice.pem",
            "client-alice.pem: the file contains no private key",
        ),
        (
            "dataDir=DATA\nsecureClientPort=1\nssl.keyStore.location=KEYS/server.p12\nssl.keyStore.password=hunter2",
            "server.p12: the password is wrong, or the file is corrupt",
        ),
        ("dataDir=DATA\nsecureClientPort=1\nssl.enabledProtocols=TLSv1.1", "expected TLSv1.2, TLSv1.3 or both"),
        ("dataDir=DATA\nsecureClientPort=1\nssl.ocsp=true", "does not query OCSP responders"),
        ("dataDir=DATA\nsecureClientPort=1\nssl.keyStore.type=BCFKS", "expected PEM, PKCS12 or JKS"),
        ("dataDir=DATA\nenforce.auth.enabled=true", "enforce.auth.schemes is empty"),
        (
            "dataDir=DATA\nenforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl",
            "zoo.cfg:3: enforce.auth.schemes: no provider for the scheme sasl",
        ),
        (
            "dataDir=DATA\nDigestAuthenticationProvider.enabled=false\nenforce.auth.enabled=true\nenforce.auth.schemes=digest",
            "no provider for the scheme digest",
        ),
        (
            "dataDir=DATA\nDigestAuthenticationProvider.digestAlg=SHA-0",
            "\"SHA-0\" is not valid: expected one of MD2, MD5, SHA1, SHA-224, SHA-256, SHA-384, SHA-512, SHA-512/224, \
             SHA-512/256, SHA3-224, SHA3-256, SHA3-384, SHA3-512; stored digest ACLs",
        ),
        ("dataDir=DATA\ntestingonly.initialZxid=1", "is not supported"),
        ("dataDir=DATA\nautopurge.purgeInterval=1y", "or a number of hours"),
        ("dataDir=DATA\na=\\uzzzz", "zoo.cfg:2: malformed \\u escape"),
        ("dataDir=DATA\ndynamicConfigFile=/no/such", "zoo.cfg:2: dynamicConfigFile: Error processing /no/such"),
        ("dataDir=DATA\nserver.1=a:1:2:observer", "Observers w/o participants is an invalid configuration"),
        ("dataDir=DATA\nserver.1=a:1:2\nserver.2=a:1:2:observer", "Observers w/o quorum is an invalid configuration"),
        ("dataDir=DATA\nserver.1=nonsense", "zoo.cfg:2: server.1: nonsense does not have the form"),
        ("dataDir=DATA\nserver.1=a:1:2\nserver.2=b:1:2\ninitLimit=1\nsyncLimit=1", "zoo.cfg: myid file is missing"),
    ] {
        let got = bad(text);
        assert!(got.contains(want), "{text}\n{got}");
    }
    for (myid, text, want) in [
        ("1", THREE.replace("initLimit=5", ""), "zoo.cfg: initLimit is not set"),
        ("1", THREE.replace("syncLimit=2", ""), "zoo.cfg: syncLimit is not set"),
        ("one", THREE.to_owned(), "data/myid: serverid one is not a number"),
        ("", THREE.to_owned(), "data/myid: serverid  is not a number"),
        ("1", THREE.replace("server.4", "#") + "oraclePath=/x", "oraclePath: Quorate has no oracle"),
        ("-1", THREE.to_owned(), "data/myid: server id -1 is negative"),
        ("9", THREE.to_owned(), "My id 9 not in the peer list"),
        (
            "1",
            format!("{THREE}clientPort=2182"),
            "client address for this server (id = 1) in static config file is 0.0.0.0:2182 is different",
        ),
        ("1", format!("{THREE}clientPort=2181\nclientPortAddress=10.0.0.1"), "is different from client address found"),
        ("1", format!("{THREE}dynamicConfigFile=x"), "parameter: server.1 must be in a separate dynamic config file"),
    ] {
        let got = read(&text, Some(myid), &Environment::default()).unwrap_err();
        assert!(got.contains(want), "{text}\n{got}");
    }
    // All problems are reported in a single start.
    assert_eq!(bad("dataDir=DATA\ntickTime=0\nreconfigEnabled=1\nserver.1=x").lines().count(), 3);
    let missing = load(Path::new("no/such.cfg"), &Environment::default()).unwrap_err();
    assert!(missing.to_string().starts_with("no/such.cfg: cannot be read: "));
    assert_eq!(missing.exit, Exit::Invalid);
}

#[test]
fn a_key_with_an_invalid_value_is_not_also_called_missing() {
    let members = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888\n";
    let rest = format!("clientPortAddress=::1\nsecureClientPortAddress=::1\n{members}");
    let needed = ["dataDir=DATA", "initLimit=5", "syncLimit=2", "clientPort=1", "secureClientPort=2"];
    let valid = format!("{}\n{rest}", needed.join("\n"));
    let errors = |text: String| read(&text, Some("1"), &Environment::default()).unwrap_err();
    for line in needed {
        let (key, _) = line.split_once('=').unwrap();
        for prefix in ["", "zookeeper."] {
            let got = errors(valid.replace(line, &format!("{prefix}{key}=")));
            assert!(got.contains(&format!("{key}: \"\" is not valid")) && got.lines().count() == 1, "{got}");
        }
        // The error of another key hides nothing, even if its name begins alike.
        let missing = errors(valid.replace(line, "clientPortListenBacklog=x"));
        assert!(missing.contains(&format!(" {key} is not set")) && missing.lines().count() == 2, "{missing}");
    }
}

#[test]
fn the_two_client_ports_must_differ() {
    let secure = "secureClientPort=2181\nssl.keyStore.location=KEYS/server.pem\nssl.trustStore.location=KEYS/ca.pem\n";
    let message = "secureClientPort: port 2181 is also the plaintext client port";
    assert!(bad(&format!("dataDir=DATA\nclientPort=2181\n{secure}")).contains(message));
    assert!(read(&format!("{THREE}{secure}"), Some("1"), &Environment::default()).unwrap_err().contains(message));
    good(&format!(
        "dataDir=DATA\nclientPort=2181\nclientPortAddress=127.0.0.1\nsecureClientPortAddress=127.0.0.2\n{secure}"
    ));
}

#[test]
fn dynamic_file() {
    let scratch = Scratch::new();
    scratch.write("data/myid", "2");
    let dynamic =
        scratch.write("zoo.cfg.dynamic.1f", "server.1=a:1:2;9\nserver.2=[::1]:1:2;9\ngroup.1=1:2\nversion=3\n");
    let text =
        format!("dataDir={}\ninitLimit=1\nsyncLimit=1\ndynamicConfigFile={}\n", scratch.data(), dynamic.display());
    let file = scratch.write("zoo.cfg", &text);
    let c = load(&file, &Environment::default()).unwrap();
    assert_eq!(c.peer.ensemble.unwrap().version, 0x1f);
    assert_eq!(c.quorum.unwrap().to_string(), "[::1]:1");
    scratch.write("zoo.cfg.dynamic.1f", "server.1=a:1:2\ntickTime=1\n");
    let e = load(&file, &Environment::default()).unwrap_err().to_string();
    assert!(e.contains("zoo.cfg.dynamic.1f:2: Unrecognised parameter: tickTime"), "{e}");
}

/// A malformed value that ZooKeeper starts with is accepted, and a warning says how it was interpreted.
#[test]
fn malformed_property_values_warn() {
    for (key, value, meaning) in [
        ("snapCount", "1", "\"1\" is treated as 2"),
        ("snapCount", "many", "\"many\" is treated as the default, 100000"),
        ("snapCount", "99999999999", "\"99999999999\" is treated as the default, 100000"),
        ("preAllocSize", "-5", "\"-5\" is treated as 0"),
        ("electionPortBindRetry", "-1", "\"-1\" is treated as 3"),
        ("maxClientCnxns", "-7", "\"-7\" is treated as 0"),
        ("jute.maxbuffer", "4M", "\"4M\" is treated as the default, 1048575"),
        ("autopurge.purgeInterval", "-1", "-1 is treated as 0: autopurge is disabled"),
        ("forceSync", "true", "\"true\" is treated as yes"),
        ("forceSync", "No", "\"No\" is treated as yes"),
        ("skipACL", "false", "\"false\" is treated as no"),
        ("skipACL", "true", "\"true\" is treated as no"),
        ("leaderServes", "true", "\"true\" is treated as yes"),
        ("digest.enabled", "yes", "\"yes\" is treated as false"),
        ("extendedTypesEnabled", "1", "\"1\" is treated as false"),
        ("snapshot.compression.method", "lz4", "\"lz4\" is not a known compression method: snapshots are not"),
        ("snapshotSizeFactor", "NaN", "\"NaN\" is treated as 0.33"),
        ("snapshotSizeFactor", "33", "\"33\" is treated as 0.33"),
        ("DigestAuthenticationProvider.superDigest", "hunter2", "the value is not valid and matches no user"),
        (
            "authProvider.1",
            "com.acme.Auth",
            "the Java class com.acme.Auth cannot be loaded: no client can authenticate with its scheme",
        ),
    ] {
        let c = good(&format!("dataDir=DATA\nclientPort=1\n{key}={value}\n"));
        let warning = c.warnings.join("\n");
        assert!(warning.starts_with(&format!("zoo.cfg:3: {key}: {meaning}")), "{warning}");
        assert_eq!(c.warnings.len(), 1, "{warning}");
        assert!(!warning.contains("hunter2"));
        let auth = &c.peer.features.auth;
        assert!(c.peer.storage.force_sync && !auth.skip_acl && auth.super_digest.is_none());
    }
    // Java parses system properties with a leading zero as octal.
    assert_eq!(good("dataDir=DATA\nclientPort=1\nsnapCount=0100\ntickTime=0100").peer.storage.snap_count, 64);
}

#[test]
fn single_server_line_sets_client_address() {
    let client = |text: &str| good(&format!("dataDir=DATA\n{text}")).client.map(|a| a.to_string());
    assert_eq!(client("server.1=localhost:2888:3888;2181").as_deref(), Some("0.0.0.0:2181"));
    assert_eq!(client("server.1=localhost:2888:3888;h:2181;2281").as_deref(), Some("h:2181"));
    assert_eq!(client("clientPort=7\nserver.1=localhost:2888:3888;2181").as_deref(), Some("0.0.0.0:7"));
    assert_eq!(client("server.1=localhost:2888:3888"), None);
}

/// A former ensemble member that ran standalone would make its history diverge.
#[test]
fn lost_member_list_is_rejected() {
    for (text, want) in [
        ("standaloneEnabled=false\n", "standaloneEnabled = false then number of participants should be >0"),
        ("dynamicConfigFile=DATA/F\n", "data/F lists no members; data/F.dynamic.2 lists members"),
        ("standaloneEnabled=false\ndynamicConfigFile=DATA/F\n", "data/F lists no members"),
        ("", "there is no server.N line, but this was server 2 of an ensemble"),
        ("server.1=a:1:2\n", "the only server line is for server 1, but this was server 2"),
        ("server.2=a:1:2", "the file looks truncated: it has no final line break and lists only server 2"),
    ] {
        for dynamic in ["", "# server.1=a:1:2\n\n", "version=100000000\n", "\u{feff}"] {
            let scratch = Scratch::new();
            scratch.write("data/myid", "2\n");
            scratch.write("data/F", dynamic);
            scratch.write("data/F.dynamic.1", "");
            scratch.write("data/F.dynamic.2", "server.1=a:1:2;3\nversion=2");
            std::fs::create_dir(scratch.0.join("data/version-2")).unwrap();
            scratch.write("data/version-2/currentEpoch", "1");
            let text = format!("dataDir=DATA\nclientPort=1\n{text}").replace("DATA", &scratch.data());
            let file = scratch.write("zoo.cfg", &text);
            let e = load(&file, &Environment::default()).unwrap_err();
            let message = e.to_string().replace(&format!("{}/", scratch.0.display()), "");
            assert!(e.exit == Exit::Invalid && message.contains(want), "{text}: {message}");
            // Removing `myid` confirms that standalone mode is intended.
            std::fs::remove_file(scratch.0.join("data/myid")).unwrap();
            let standalone = load(&file, &Environment::default());
            assert_eq!(standalone.is_ok(), !text.contains("standaloneEnabled") && !text.contains("dynamic"), "{text}");
        }
    }
    // A server with one server line and no epoch files has always been standalone, so it starts.
    let c = read("dataDir=DATA\nclientPort=1\nserver.1=a:1:2", Some("1"), &Environment::default()).unwrap();
    assert!(c.peer.ensemble.is_none());
}

#[test]
fn keys_in_wrong_case_are_corrected() {
    let c = good("datadir=DATA\nCLIENTPORT=1\nclientPort=2\nticktime=7\nsnapcount=5\n");
    assert_eq!((c.client.unwrap().port, c.peer.timing.tick_ms, c.peer.storage.snap_count), (2, 7, 100_000));
    let all = c.warnings.join("\n");
    assert!(all.contains("zoo.cfg:1: datadir: read as dataDir; correct the case"), "{all}");
    assert!(all.contains("snapcount: unknown key") && all.contains("did you mean snapCount?"), "{all}");
    // Ignoring these lines would start the server standalone.
    let c = read(&THREE.replace("server.", "Server."), Some("2"), &Environment::default()).unwrap();
    assert_eq!(c.peer.ensemble.unwrap().members.len(), 4);
    let message = bad("dataDr=DATA\n");
    assert!(message.contains("dataDir is not set") && message.contains("did you mean dataDir?"), "{message}");
}

#[test]
fn utf16_and_bom_files_are_read() {
    let utf16 = |text: &str| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let scratch = Scratch::new();
    let text = format!("dataDir={}\r\ninitLimit=5\r\nsyncLimit=2\r\ndynamicConfigFile=", scratch.data());
    let members = "server.1=a:1:2;9\r\nserver.2=b:1:2;9\r\n";
    for save in [|text: &str| format!("\u{feff}{text}").into_bytes(), utf16] {
        std::fs::write(scratch.0.join("data/myid"), save("2\r\n")).unwrap();
        std::fs::write(scratch.0.join("members"), save(members)).unwrap();
        let file = scratch.0.join("zoo.cfg");
        std::fs::write(&file, save(&format!("{text}{}\r\n", scratch.0.join("members").display()))).unwrap();
        let c = load(&file, &Environment::default()).unwrap();
        assert_eq!((c.peer.sid, c.peer.ensemble.unwrap().members.len()), (Sid(2), 2));
        assert!(c.warnings[0].contains("byte order mark") || c.warnings[0].contains("is UTF-16"), "{:?}", c.warnings);
    }
}

/// ZooKeeper decodes UTF-8 paths byte by byte, and has created its directories under the resulting names.
#[test]
fn non_ascii_paths() {
    let scratch = Scratch::new();
    let file = scratch.write("zoo.cfg", &format!("dataDir={}/dätä\nclientPort=1\n", scratch.0.display()));
    let chosen = || {
        load(&file, &Environment::default())
            .map(|c| c.data_dir.file_name().unwrap().to_string_lossy().into_owned())
            .map_err(|e| e.to_string())
    };
    let fill = |name: &str| {
        std::fs::create_dir_all(scratch.0.join(name).join("version-2")).unwrap();
        scratch.write(&format!("{name}/version-2/log.1"), "x");
    };
    assert_eq!(chosen().unwrap(), "dätä");
    std::fs::create_dir(scratch.0.join("dätä")).unwrap();
    fill("dÃ¤tÃ¤");
    assert_eq!(chosen().unwrap(), "dÃ¤tÃ¤");
    fill("dätä");
    let both = chosen().unwrap_err();
    assert!(both.contains("/dätä and ") && both.contains("/dÃ¤tÃ¤ contain data"), "{both}");
    std::fs::remove_dir_all(scratch.0.join("dÃ¤tÃ¤")).unwrap();
    assert_eq!(chosen().unwrap(), "dätä");
}

#[test]
fn environment_files_are_read() {
    let scratch = Scratch::new();
    let file = scratch.write("zoo.cfg", &format!("dataDir={}\nclientPort=1\n", scratch.data()));
    scratch.write("zookeeper-env.sh", "export SERVER_JVMFLAGS=\"-Dzookeeper.snapCount=10 $SERVER_JVMFLAGS\"\n");
    scratch.write("java.env", "JVMFLAGS=-Djute.maxbuffer=9999999\nJVMFLAGS=\"$JVMFLAGS $(cat more)\"\n");
    let environment = Environment { server_jvmflags: "-Dzookeeper.snapCount=20".into(), ..Environment::default() };
    let c = load(&file, &environment).unwrap();
    assert_eq!((c.peer.storage.snap_count, c.peer.limits.frame_max), (20, 9_999_999));
    let all = c.warnings.join("\n");
    assert!(all.contains("java.env:2: ignored because it is not a plain assignment"), "{all}");
}

#[test]
fn ipv6_address_with_zone() {
    let c = good("dataDir=DATA\nclientPort=1\nclientPortAddress=::1%lo\n");
    assert_eq!(c.client.unwrap().to_string(), "[::1%lo]:1");
    assert_eq!(good("dataDir=DATA\nclientPort=1\nclientPortAddress=::%lo\n").client.unwrap().host, None);
}

#[test]
fn legacy_arguments() {
    let arguments = |list: &[&str]| {
        from_arguments(&list.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>(), &Environment::default())
    };
    let c = arguments(&["2181", "/data", "500", "7"]).unwrap();
    assert_eq!(c.client.unwrap().port, 2181);
    assert_eq!((c.peer.timing.tick_ms, c.peer.limits.max_client_cnxns), (500, 7));
    assert_eq!(c.data_dir, Path::new("/data"));
    let c = arguments(&["2181", "./data"]).unwrap();
    assert_eq!(c.peer.limits.max_client_cnxns, 0, "no limit");
    assert_eq!(c.data_dir, std::env::current_dir().unwrap().join("data"));
    let e = arguments(&["x", "/data"]).unwrap_err().to_string();
    assert!(e.starts_with("argument clientPort: clientPort: \"x\" is not valid"), "{e}");
    assert!(arguments(&["2181"]).is_err());
    assert!(arguments(&["2181", "/d", "1", "1", "1"]).is_err());
}

#[test]
fn arbitrary_values_do_not_panic() {
    let scratch = Scratch::new();
    let file = scratch.0.join("fuzz.cfg");
    let names: Vec<&str> = quorate_config::table::all().map(|k| k.name).collect();
    let prop = |picks: Vec<(u8, i64, String)>| {
        let mut text = format!("dataDir={}\n", scratch.data());
        for (pick, number, word) in picks {
            let name = names[usize::from(pick) % names.len()];
            let value = if pick % 2 == 0 { number.to_string() } else { word };
            text.push_str(&format!("{name}={value}\n"));
        }
        std::fs::write(&file, text).unwrap();
        let _ = load(&file, &Environment::default());
        true
    };
    // quickcheck accepts only plain functions, not closures. A few hundred generated files are enough.
    let mut source = quickcheck::Gen::new(12);
    for _ in 0..300 {
        assert!(prop(quickcheck::Arbitrary::arbitrary(&mut source)));
    }
}

#[test]
fn settings_that_zookeeper_tolerates_only_warn() {
    const X509: &str = "authProvider.1=org.apache.zookeeper.server.auth.X509AuthenticationProvider";
    for (text, warning) in [
        ("sessionRequireClientSASLAuth=true", "every client will be rejected"),
        (&format!("enforce.auth.enabled=true\nenforce.auth.schemes=x509\n{X509}"), "every client will be rejected"),
        ("java.security.auth.login.config=DATA/jaas.conf", "has no login module"),
        ("sasl.serverconfig=Other", "no JAAS file has a section Other"),
        ("ensembleAuthName=a", "EnsembleAuthenticationProvider"),
        ("security.auth_to_local=RULE", "ignored because SASL is off"),
        ("ssl.ocsp=true", "ignored because client TLS is off"),
        ("ssl.quorum.keyStore.type=BCFKS", "ignored because quorum TLS is off"),
        ("metricsProvider.httpPort=-1", "ignored because metricsProvider.className"),
        ("fastleader.maxNotificationInterval=100", "lowered to the maximum interval, 100 ms"),
        ("clientPortAddress=", "an empty value means 127.0.0.1"),
        ("oraclePath=/x", "no effect"),
    ] {
        let c = with_logins("", "", text, "").unwrap();
        assert!(c.warnings.iter().any(|w| w.contains(warning)), "{text}: {:?}", c.warnings);
        assert_eq!(c.peer.features.auth.enforced.is_empty(), !warning.contains("rejected"), "{text}");
    }
    assert!(read("dataDir=DATA\nclientPort=1\n", Some("-1"), &Environment::default()).is_ok());
}

#[test]
fn only_an_ensemble_rejects_bad_ensemble_settings() {
    for (text, want) in [
        ("initLimit=0", "initLimit: 0 is not valid"),
        ("syncLimit=-1", "syncLimit: -1 is not valid"),
        ("quorum.auth.enableSasl=true", "has a section QuorumLearner"),
        ("sslQuorum=true", "ssl.quorum.keyStore.location is not set"),
    ] {
        let c = good(&format!("dataDir=DATA\nclientPort=1\n{text}"));
        assert!(c.warnings.iter().any(|w| w.contains(want) && w.ends_with("standalone")), "{:?}", c.warnings);
        assert!(c.peer.timing.init_limit > 0 && c.peer.timing.sync_limit > 0);
        let error = read(&format!("{THREE}{text}"), Some("1"), &Environment::default()).unwrap_err();
        assert!(error.contains(want), "{error}");
    }
}

/// Opening a symlink to itself fails with ELOOP, even for root.
#[test]
fn an_unreadable_file_does_not_count_as_absent() {
    for name in ["data/myid", "zoo.cfg.dynamic.next"] {
        let scratch = Scratch::new();
        std::os::unix::fs::symlink(scratch.0.join(name), scratch.0.join(name)).unwrap();
        let file = scratch.write("zoo.cfg", &format!("dataDir={}\nreconfigEnabled=true\n", scratch.data()));
        assert!(load(&file, &Environment::default()).unwrap_err().to_string().contains(name), "{name}");
    }
}

#[test]
fn prometheus_provider_of_any_package_opens_the_metrics_port() {
    let class = "org.apache.pulsar.metrics.prometheus.zookeeper.PrometheusMetricsProvider";
    let c = with_logins("", "", &format!("metricsProvider.className={class}\n"), "").unwrap();
    assert!(c.http.metrics.is_some() && !c.warnings.iter().any(|w| w.contains(class)), "{:?}", c.warnings);
}
