//! Reports the flags that ZooKeeper may have had and that do not apply here. One that protects the server is an error.

use std::collections::BTreeMap;
use std::path::Path;

use crate::key::{Key, Property, Rule};
use crate::problem::{Origin, Problem};
use crate::settings::Settings;
use crate::{inactive, table};

/// Why flags do not apply.
pub(super) enum Reason {
    /// Only a shell can tell their values, or whether they are set.
    NeedsShell,
    /// They are in a file from which no flags are applied.
    Elsewhere,
    /// They are in this variable, which no known script passes to the JVM.
    OtherVariable(String),
}

/// The flags of one line or variable.
pub(crate) struct Unapplied {
    origin: Origin,
    reason: Reason,
    /// The names after `-D`, and their values unless those need a shell.
    properties: Vec<(String, Option<String>)>,
}

/// The value of each key that is set, by its name in the table. It is `None` if no flag could override it.
pub(crate) type Values = BTreeMap<&'static str, Option<String>>;

impl Unapplied {
    /// Finds the `-D` flags in text of any syntax.
    pub(super) fn of(origin: Origin, reason: Reason, text: &str) -> Self {
        let words = text.split(|c: char| c.is_whitespace() || "\"'\\;()".contains(c));
        let properties = words.filter_map(|word| {
            let (before, flag) = word.split_once("-D")?;
            let (name, value) = flag.split_once('=').unwrap_or((flag, ""));
            let value = value.trim_end_matches('}');
            let is_known = !value.is_empty() && !value.contains(['$', '`']);
            let is_flag = before.is_empty() || before.ends_with(['=', '-', '+']);
            is_flag.then(|| (name.to_owned(), is_known.then(|| value.to_owned())))
        });
        Self { origin, reason, properties: properties.collect() }
    }

    /// Returns the warning about these flags, if they matter. If `problems` is given, a lost protection is added there.
    pub(crate) fn report(&self, s: &Settings, set: &Values, mut problems: Option<&mut Vec<Problem>>) -> Option<String> {
        let mut lost = String::new();
        for (name, value) in &self.properties {
            let Some(key) = table::find(name).filter(|key| has_effect(name, key)) else { continue };
            let is_set = |own: &Option<String>| own.is_none() || value.is_none() || own == value;
            if set.get(key.name).is_some_and(is_set) {
                continue;
            }
            lost = lost + " -D" + name;
            if let Some(problems) = &mut problems
                && !matches!(self.reason, Reason::OtherVariable(_))
                && protects(key.name, value.as_deref(), s)
            {
                let (why, or) = match self.reason {
                    Reason::NeedsShell => ("needs a shell", ", or start the server with zkServer.sh"),
                    _ => ("was not passed to this process", ", or in SERVER_JVMFLAGS"),
                };
                let what = format!(
                    "this security setting {why}, and the server does not start without it. Set {} in the \
                     configuration file{or}. If it is no longer wanted, remove it from this line",
                    key.name
                );
                problems.push(Problem::new(what).from(self.origin.clone()).key(name));
            }
        }
        let origin = &self.origin;
        match &self.reason {
            Reason::NeedsShell => Some(format!(
                "{origin}: ignored because it is not a plain assignment:{}; start the server with zkServer.sh, which \
                 runs the file, or move the settings to the configuration file",
                if lost.is_empty() { " what only a shell can evaluate" } else { &lost }
            )),
            _ if lost.is_empty() => None,
            Reason::Elsewhere => Some(format!("{origin}: not applied:{lost}; set them in the configuration file")),
            Reason::OtherVariable(name) => Some(format!(
                "{origin}: not applied, because {name} is not read:{lost}; if they are for this server, set them in \
                 the configuration file"
            )),
        }
    }
}

/// Returns whether the flag of this name has an effect both in ZooKeeper and here.
fn has_effect(name: &str, key: &Key) -> bool {
    table::is_property_name(name) && key.property != Property::File && !matches!(key.rule, Rule::NoEffect { .. })
}

/// Returns whether a server with these settings would be better protected with this value of a key. An unknown value
/// may be any.
fn protects(name: &str, value: Option<&str>, s: &Settings) -> bool {
    let may_be = |wanted: &str| value.is_none_or(|value| value.eq_ignore_ascii_case(wanted));
    let of_tls = name.strip_prefix("ssl.").map(|name| name.trim_start_matches("quorum."));
    let is_protection = match of_tls.unwrap_or(name) {
        "sessionRequireClientSASLAuth" => may_be("true") && !(s.enforce_auth && s.enforced_schemes == ["sasl"]),
        "enforce.auth.enabled" => may_be("true") && !s.logins.required,
        "enforce.auth.schemes" => s.enforce_auth && !s.logins.required,
        // A script may pass the file only if it exists.
        "java.security.auth.login.config" => {
            let exists =
                |path: &str| !crate::is_absent(Path::new(path.trim_start_matches('=').trim_start_matches("file:")));
            s.logins.users.is_none() && value.is_none_or(exists)
        }
        "skipACL" => s.peer.features.auth.skip_acl && value != Some("yes"),
        "DigestAuthenticationProvider.enabled"
        | "admin.enableServer"
        | "admin.snapshot.enabled"
        | "admin.restore.enabled" => may_be("false"),
        "admin.serverAddress" => !matches!(value, Some("0.0.0.0" | "::")),
        "audit.enable" | "admin.forceHttps" | "admin.needClientAuth" => may_be("true"),
        "crl" | "ocsp" | "clientHostnameVerification" => may_be("true"),
        "ciphersuites" | "authProvider" | "server.trustStore.location" => true,
        "protocol" | "enabledProtocols" => value.is_none_or(|versions| versions == "TLSv1.3"),
        _ => false,
    };
    is_protection && inactive::reason(name, s).is_none()
}
