//! Tests of the credentials in JAAS files, user files and `krb5.conf`.

use quorate_config::{Environment, ServerConfig, load};
use quorate_core::ids::LinkId;
use quorate_core::sasl::{Account, Answer, CredentialStore, NonceGenerator, Realm, Side, Step, Token};

use crate::config::{Scratch, THREE};

const JAAS: &str = "Server {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  \
    user_bob=\"hunter2\";\n};\n\
                    QuorumServer {\n  x.DigestLoginModule required user_zk=\"hunter2\";\n};\n\
                    QuorumLearner {\n  x.DigestLoginModule required username=\"zk\" password=\"hunter2\";\n};\n";

/// Loads a configuration after writing `DATA/jaas.conf` and `DATA/users`.
pub(crate) fn with_logins(jaas: &str, users: &str, text: &str, environment: &str) -> Result<ServerConfig, String> {
    let scratch = Scratch::new();
    scratch.write("data/jaas.conf", jaas);
    scratch.write("data/users", users);
    scratch.write("data/myid", "1");
    let file =
        scratch.write("zoo.cfg", &format!("dataDir=DATA\nclientPort=1\n{text}").replace("DATA", &scratch.data()));
    let environment =
        Environment { server_jvmflags: environment.replace("DATA", &scratch.data()), ..Environment::default() };
    let prefix = format!("{}/", scratch.0.display());
    load(&file, &environment).map_err(|e| e.to_string().replace(&prefix, ""))
}

#[test]
fn credentials_come_from_jaas_and_user_files() {
    let quorum =
        "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\nquorum.auth.serverRequireSasl=true\n";
    let quorum = &format!("{quorum}{}", THREE.replace("dataDir=DATA\n", "").replace(";2181", ""));
    let named = "java.security.auth.login.config=DATA/jaas.conf\n";
    let by_flag = "-Djava.security.auth.login.config==file:DATA/jaas.conf";
    for (text, environment) in [(named, ""), ("", by_flag), ("quorate.sasl.users=DATA/users\n", "")] {
        let c = with_logins(JAAS, "bob = hunter2\n", text, environment).unwrap();
        assert!(c.peer.features.auth.sasl_logins && c.logins.keeper.servers.is_none(), "{text}");
        let shown = format!("{c:?}");
        assert!(shown.contains("bob") && !shown.contains("hunter2"), "{shown}");
    }
    for text in [named.to_owned(), "quorate.quorum.sasl.users=DATA/users\n".to_owned()] {
        let c = with_logins(JAAS, "zk=hunter2\n", &(text + quorum), "").unwrap();
        assert_eq!(c.logins.keeper.own.as_ref().map(|own| own.name()), Some("zk"));
        assert!(c.logins.keeper.servers.is_some() && c.peer.quorum_logins.is_some_and(|l| l.server_requires));
    }
    let in_fips_mode = with_logins(JAAS, "", &format!("{named}fips-mode=true\n"), "").unwrap();
    assert!(in_fips_mode.warnings.iter().any(|w| w.contains("DIGEST-MD5")), "{:?}", in_fips_mode.warnings);
    for (jaas, users, text, want) in [
        ("Server {\n x.Digest", "", named, "data/jaas.conf:2: expected required, requisite"),
        ("Server {\n x.Other required;\n};", "", named, "data/jaas.conf:2: the Java class x.Other cannot be loaded"),
        (
            "Server {\n x.Krb5LoginModule required;\n};",
            "",
            named,
            "data/jaas.conf:2: Krb5LoginModule: expected useKeyTab",
        ),
        ("A {\n x.Y required a=\"${unset}\"; };", "", named, "data/jaas.conf:2: section A: a: ${…} names a system"),
        (&JAAS.replace("hunter2", "${java.version}"), "", named, "jaas.conf:2: section Server: user_bob: ${…} names"),
        ("", "bob\n", "quorate.sasl.users=DATA/users\n", "data/users:1: the user bob has no password"),
        ("", "", "quorate.sasl.users=DATA/users\n", "contains no users; expected USER=PASSWORD lines"),
        (JAAS, "", &format!("{named}{quorum}fips-mode=true\n"), "fips-mode: true forbids DIGEST-MD5"),
        (
            "QuorumServer {\n x.DigestLoginModule required user_a=b;\n};\nQuorumLearner {\n x.Krb5LoginModule \
             required;\n};",
            "",
            &format!("{named}{quorum}"),
            if cfg!(feature = "kerberos") {
                "data/jaas.conf:5: Krb5LoginModule: expected useKeyTab"
            } else {
                "built without Kerberos support"
            },
        ),
    ] {
        let got = with_logins(jaas, users, text, "").unwrap_err();
        assert!(got.contains(want), "{text}\n{got}");
    }
}

/// Runs DIGEST-MD5 against the server's credentials, and returns the client's SASL id.
fn authenticate(config: &ServerConfig, user: &str, password: &str) -> Option<String> {
    let nonce = NonceGenerator::new(1, 2).next_one();
    let step = |side, before, token| Step { link: LinkId(0), side, nonce, before, token };
    let empty = Token(Vec::new().into());
    let Answer::Continue(challenge) = config.logins.answer(&step(Side::Client, None, empty.clone()))? else {
        return None;
    };
    let client =
        CredentialStore { own: Some(Account::new(Realm::CLIENT, user, password)), ..CredentialStore::default() };
    let Answer::Continue(response) = client.answer(&step(Side::Initiator, None, challenge)) else { return None };
    match config.logins.answer(&step(Side::Client, Some(empty), response))? {
        Answer::Proved { name, .. } => Some(name),
        _ => None,
    }
}

#[test]
fn jaas_files_that_zookeeper_accepts_authenticate_the_user() {
    let server = |options: &str| format!("Server {{ x.DigestLoginModule required {options}; }};");
    let bob = server("user_bob=\"pw\"");
    let flags = "-Djava.security.auth.login.config=file:${dir}/jaas%2Econf -Ddir=DATA -Dbob.password=pw";
    for jaas in [
        bob.replace("x.Digest", "org.apache.kafka.common.security.plain.Plain"),
        bob.replace("Server {", "Server { com.acme.Audit optional;"),
        server("user_bob=\"${bob.password}\""),
        server("user_bob=\"p${zookeeper.from.file}\""),
        server("user_bob=pw// since May\n"),
        format!("{bob} KafkaClient {{ a.B required keyTab=\"${{user.home}}/${{java.version}}\"; }};"),
        format!("{bob} Client {{ }};"),
    ] {
        let c = with_logins(&jaas, "", "from.file=w", flags).unwrap();
        assert_eq!(authenticate(&c, "bob", "pw").as_deref(), Some("bob"), "{jaas}");
        assert_eq!(authenticate(&c, "bob", "other"), None, "{jaas}");
        for property in ["bob.password", "from.file"] {
            let is_called_unused = c.warnings.iter().any(|w| w.contains(property));
            assert_eq!(is_called_unused, !jaas.contains(property), "{jaas}: {:?}", c.warnings);
        }
    }
    let c = with_logins("", "// eve=old\nbob=\"pw\" # since May\n", "quorate.sasl.users=DATA/users", "").unwrap();
    assert_eq!((authenticate(&c, "bob", "pw").as_deref(), authenticate(&c, "//", "eve=old")), (Some("bob"), None));
    assert!(c.warnings[0].contains("users:2: the quotes are not part of the password"), "{:?}", c.warnings);
}

#[test]
fn the_default_realm_comes_from_krb5_conf_and_its_includes() {
    let scratch = Scratch::new();
    let dir = scratch.data();
    let defaults = |realm: &str| format!("[libdefaults]\n # default_realm = OLD\n default_realm = {realm}\n");
    scratch.write("data/10-realm.conf.bak", &defaults("BACKUP"));
    scratch.write("data/20-realm.conf", &defaults("\"EXAMPLE.ORG\""));
    scratch.write("data/30-realm", &defaults("LATER"));
    let own = scratch.0.join("krb5.conf").display().to_string();
    for (text, flag, id) in [
        (defaults("EXAMPLE.ORG"), "", "bob"),
        (format!("includedir {dir}\n{}", defaults("LATER")), "", "bob"),
        (format!("include {dir}/20-realm.conf"), "", "bob"),
        (defaults("OTHER"), "-Djava.security.krb5.realm=EXAMPLE.ORG", "bob"),
        (defaults("OTHER"), "", "bob@EXAMPLE.ORG"),
        (format!("include {own}\ninclude {own}"), "", "bob@EXAMPLE.ORG"),
    ] {
        scratch.write("krb5.conf", &text);
        let settings = "quorate.sasl.users=DATA/users\nkerberos.removeRealmFromPrincipal=true";
        let c = with_logins("", "bob@EXAMPLE.ORG=pw", settings, &format!("-Djava.security.krb5.conf={own} {flag}"));
        let c = c.unwrap();
        assert_eq!(authenticate(&c, "bob@EXAMPLE.ORG", "pw").as_deref(), Some(id), "{text}");
        let warns = c.warnings.iter().any(|w| w.contains("no default Kerberos realm"));
        assert_eq!(warns, text.contains(&own), "{text}: {:?}", c.warnings);
    }
}
