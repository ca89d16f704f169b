//! Keys for authentication and ACLs. If ignoring a key would allow access that the operator meant to deny, unsupported
//! values are rejected.

use super::no_effect;
use crate::key::Property::{File, Named, Zookeeper};
use crate::key::{Key, Rule};
use crate::principals::Rules;
use crate::schemes::{digest_algorithm, list, provider};

/// Builds a rule that stores the value unchanged in a field of the SASL settings.
macro_rules! text {
    ($field:ident) => {
        Rule::Text(|s, v| {
            s.logins.$field = v.to_owned();
            Ok(None)
        })
    };
}

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("skipACL", Zookeeper, "", "no", Rule::YesNo(|s, v| s.peer.features.auth.skip_acl = v),
        "yes disables all ACL checks, so every client can do everything."),
    Key::new("DigestAuthenticationProvider.superDigest", Zookeeper, "super:base64(hash)", "none", Rule::Text(|s, v| {
            s.peer.features.auth.super_digest = match v.split_once(':') {
                _ if v.is_empty() => None,
                Some((user, digest)) if !user.is_empty() && !digest.is_empty() => Some(v.to_owned()),
                _ => {
                    s.peer.features.auth.super_digest = None;
                    let expected = "expected super:<base64 hash of super:password> (SHA-1 unless digestAlg is set); \
                     generate it with `quorate digest`";
                    return Ok(Some(format!("the value is not valid and matches no user: {expected}")));
                }
            };
            Ok(None)
        }),
        "The digest credentials of the super user, who bypasses all ACLs. Generate the value with `quorate \
         digest`.").secret(),
    Key::new("DigestAuthenticationProvider.enabled", Zookeeper, "", "true",
        Rule::Flag(|s, v| s.peer.features.auth.digest = v),
        "Enables the `digest` authentication scheme."),
    Key::new("DigestAuthenticationProvider.digestAlg", Zookeeper, "", "SHA1", Rule::Text(digest_algorithm),
        "The hash algorithm of the `digest` scheme: MD2, MD5, SHA1, or the Java name of a SHA-2 or SHA-3 \
         algorithm. It must be the same on every server. After a change, ACLs stored with the old algorithm no \
         longer match."),
    Key::new("enforce.auth.enabled", Zookeeper, "", "false", Rule::Flag(|s, v| s.enforce_auth = v),
        "Requires clients to authenticate with one of enforce.auth.schemes.").strict(),
    Key::new("enforce.auth.schemes", Zookeeper, "schemes", "none",
        Rule::Text(|s, v| { s.enforced_schemes = list(v); Ok(None) }),
        "Comma-separated authentication schemes that satisfy enforce.auth.enabled."),
    Key::new("sessionRequireClientSASLAuth", Zookeeper, "", "false", Rule::Flag(|s, v| s.logins.required = v),
        "Requires every client to authenticate with SASL. Takes precedence over enforce.auth.schemes.").strict(),
    Key::new("requireClientAuthScheme", Zookeeper, "", "none",
        no_effect(&[], "ZooKeeper ignores this key too; to require SASL, set sessionRequireClientSASLAuth=true"),
        "Many guides set this key, but no version of ZooKeeper reads it. It does not require authentication."),
    Key::new("allowSaslFailedClients", Zookeeper, "", "false",
        Rule::Flag(|s, v| s.peer.features.auth.sasl_may_fail = v),
        "Lets a client continue unauthenticated after SASL authentication fails, unless SASL is required."),
    Key::new("authProvider.*", Zookeeper, "class", "none", Rule::Text(provider),
        "Enables an additional authentication provider. ZooKeeper's X509AuthenticationProvider and \
         SASLAuthenticationProvider enable the `x509` and `sasl` ACL schemes.")
        .java("Only ZooKeeper's built-in providers are supported. Any other class causes a warning, and no client \
             can authenticate with its scheme."),
    Key::new("superUser*", Zookeeper, "name", "none", Rule::Text(|s, v| {
            s.peer.features.auth.sasl_super.extend((!v.is_empty()).then(|| v.to_owned()));
            Ok(None)
        }),
        "A SASL user with super user privileges. Use superUser.1, superUser.2 and so on for more users.").secret(),
    Key::new("SASLAuthenticationProvider.superPassword", Zookeeper, "password", "none", Rule::Text(|s, v| {
            s.logins.super_password.0 = (!v.is_empty()).then(|| v.to_owned());
            Ok(None)
        }),
        "The password of the SASL user `super`. Overrides that user's password in the JAAS file.").secret(),
    Key::new("X509AuthenticationProvider.superUser", Zookeeper, "name", "none", Rule::Text(|s, v| {
            s.peer.features.auth.x509_super = (!v.is_empty()).then(|| v.to_owned());
            Ok(None)
        }),
        "The certificate subject of the super user, who bypasses all ACLs. Write it exactly as whoAmI shows it."),
    Key::new("IPAuthenticationProvider.usexforwardedfor", Zookeeper, "", "false",
        no_effect(&["false"], "the admin server does not read this header"),
        "Takes the client's IP address from the X-Forwarded-For header."),
    Key::new("kerberos.removeHostFromPrincipal", Zookeeper, "", "false", Rule::Flag(|s, v| s.logins.remove_host = v),
        "Removes the host from a Kerberos principal to form its SASL id."),
    Key::new("kerberos.removeRealmFromPrincipal", Zookeeper, "", "false", Rule::Flag(|s, v| s.logins.remove_realm = v),
        "Removes the realm from a Kerberos principal to form its SASL id."),
    Key::new("security.auth_to_local", Zookeeper, "rules", "DEFAULT",
        Rule::Text(|s, v| { s.logins.rules = Rules::read(v)?; Ok(None) }),
        "Rules that map Kerberos principals to short names: DEFAULT or `RULE:[n:format](filter)s/from/to/g`. The \
         first matching rule applies."),
    Key::new("sasl.serverconfig", Zookeeper, "section", "Server", text!(section),
        "The JAAS section that configures SASL authentication of clients."),
    Key::new("java.security.auth.login.config", Named("java.security.auth.login.config"), "path", "none",
        Rule::Text(|s, v| { s.logins.jaas = Some(v.to_owned()); Ok(None) }),
        "The JAAS file that configures SASL authentication."),
    Key::new("java.security.krb5.conf", Named("java.security.krb5.conf"), "path", "KRB5_CONFIG, else /etc/krb5.conf",
        Rule::Text(|s, v| { s.logins.krb5_conf = (!v.is_empty()).then(|| v.to_owned()); Ok(None) }),
        "The Kerberos configuration file, which sets the default realm and the KDCs."),
    Key::new("java.security.krb5.realm", Named("java.security.krb5.realm"), "realm", "default_realm of krb5.conf",
        Rule::Text(|s, v| { s.logins.realm = (!v.is_empty()).then(|| v.to_owned()); Ok(None) }),
        "The default realm used to map principals to short names."),
    Key::new("java.security.krb5.kdc", Named("java.security.krb5.kdc"), "hosts", "none",
        no_effect(&[""], "the Kerberos library finds the KDC through krb5.conf or DNS"),
        "The KDC of the default realm."),
    Key::new("quorate.sasl.users", Zookeeper, "path", "none",
        Rule::Text(|s, v| { s.logins.users = Some(v.to_owned()); Ok(None) }),
        "A file of USER=PASSWORD lines for SASL authentication of clients. It needs no JAAS file and no \
         authProvider.").java("ZooKeeper does not have this key."),
    Key::new("quorate.quorum.sasl.users", Zookeeper, "path", "none",
        Rule::Text(|s, v| { s.logins.quorum_users = Some(v.to_owned()); Ok(None) }),
        "A file of USER=PASSWORD lines for SASL authentication between servers. It replaces both quorum JAAS \
         sections. This server authenticates as the first user.").java("ZooKeeper does not have this key."),
    Key::new("ensembleAuthName", Zookeeper, "names", "none",
        Rule::Text(|s, v| { s.ensemble_names = list(v); Ok(None) }),
        "Comma-separated names of this ensemble, which clients can check with the `ensemble` scheme. Requires \
         EnsembleAuthenticationProvider as an authProvider."),
    Key::new("quorum.auth.enableSasl", File, "", "false", Rule::Flag(|s, v| s.logins.quorum = v),
        "Enables SASL authentication between servers."),
    Key::new("quorum.auth.learnerRequireSasl", File, "", "false", Rule::Flag(|s, v| s.logins.learner_requires = v),
        "Makes this server authenticate to the servers that it connects to."),
    Key::new("quorum.auth.serverRequireSasl", File, "", "false", Rule::Flag(|s, v| s.logins.server_requires = v),
        "Requires servers that connect to this server to authenticate."),
    Key::new("quorum.auth.learner.saslLoginContext", File, "section", "QuorumLearner", text!(learner_section),
        "The JAAS section with the credentials that this server presents to other servers."),
    Key::new("quorum.auth.server.saslLoginContext", File, "section", "QuorumServer", text!(server_section),
        "The JAAS section that this server uses to authenticate other servers."),
    Key::new("quorum.auth.learner.loginContext", Zookeeper, "section", "QuorumLearner",
        Rule::NoEffect { same: &["QuorumLearner"], why: "ZooKeeper ignores it too; use quorum.auth.learner.saslLoginContext" },
        "A common misspelling of quorum.auth.learner.saslLoginContext."),
    Key::new("quorum.auth.server.loginContext", Zookeeper, "section", "QuorumServer",
        Rule::NoEffect { same: &["QuorumServer"], why: "ZooKeeper ignores it too; use quorum.auth.server.saslLoginContext" },
        "A common misspelling of quorum.auth.server.saslLoginContext."),
    Key::new("quorum.auth.kerberos.servicePrincipal", File, "principal", "zkquorum/localhost", text!(service),
        "The Kerberos service principal of the other servers. _HOST is replaced with each server's host name."),
];
