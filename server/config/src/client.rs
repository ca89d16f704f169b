//! Reads the settings of ZooKeeper's Java client from a file (`zkCli.sh -client-configuration`), `JVMFLAGS` and
//! `CLIENT_JVMFLAGS`.

use std::path::Path;

use quorate_support::input::{self, Limit};
use quorate_tls::TlsSettings;

use crate::properties::Entry;
use crate::settings::Settings;
use crate::system_properties::SystemProperties;
use crate::{flags, krb5, properties, table, unknown};

struct Property {
    origin: String,
    key: String,
    value: String,
}

/// The Java client's properties, in order of increasing precedence.
pub struct Properties(Vec<Property>);

impl Properties {
    /// Reads the properties from the variables that `zkCli.sh` passes to Java, and from `file`, which takes precedence.
    pub fn of(file: Option<&Path>) -> Result<Self, String> {
        Self::read(|name| std::env::var(name).unwrap_or_default(), file)
    }

    fn read(variable: impl Fn(&str) -> String, file: Option<&Path>) -> Result<Self, String> {
        let mut all = Vec::new();
        for name in ["JVMFLAGS", "CLIENT_JVMFLAGS"] {
            let found = flags::parse(&variable(name)).properties;
            all.extend(found.into_iter().map(|(key, value)| Property { origin: name.to_owned(), key, value }));
        }
        if let Some(file) = file {
            for Entry { key, value, line, .. } in entries(file)? {
                all.push(Property { origin: format!("{}:{line}", file.display()), key, value });
            }
        }
        Ok(Self(all))
    }

    /// Returns the effective value of `key`, or `None` if it is unset or empty.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        let found = self.0.iter().rev().find(|property| property.key == key);
        found.map(|property| property.value.as_str()).filter(|value| !value.is_empty())
    }

    /// Returns the value of `java.security.krb5.conf`.
    #[must_use]
    pub fn krb5_conf(&self) -> Option<String> {
        self.get(krb5::KEY).map(str::to_owned)
    }

    /// Returns all properties, for expanding `${name}` in a JAAS file.
    #[must_use]
    pub fn system_properties(&self) -> SystemProperties {
        let mut all = SystemProperties::default();
        self.0.iter().for_each(|property| all.set(&property.key, &property.value));
        all
    }
}

/// Reads a properties file that may contain passwords.
pub(crate) fn entries(file: &Path) -> Result<Vec<Entry>, String> {
    let name = file.display().to_string();
    let bytes = input::read(file, Limit::CONFIGURATION).map_err(|e| format!("{name}: {e}"))?;
    // The parser's own error quotes the surrounding text, which could be a password.
    Ok(properties::parse(&name, &bytes)
        .map_err(|_| format!("{name}: malformed \\u escape; write a backslash as \\\\"))?
        .entries)
}

/// The TLS settings of a client.
#[derive(Clone, Debug, Default)]
pub struct ClientSettings {
    /// Whether the client uses TLS (`zookeeper.client.secure`).
    pub secure: bool,
    /// The values of `zookeeper.ssl.*`.
    pub tls: TlsSettings,
}

impl ClientSettings {
    /// Extracts the TLS settings from the client's properties.
    pub fn of(properties: &Properties) -> Result<Self, String> {
        let mut settings = Settings::default();
        let mut secure = false;
        for Property { origin, key: written, value } in &properties.0 {
            let name = written.strip_prefix("zookeeper.").unwrap_or(written);
            if name == "client.secure" {
                secure = value.eq_ignore_ascii_case("true");
            } else if name.starts_with("ssl.") && !name.starts_with("ssl.quorum.") {
                let problem = match table::find(written) {
                    Some(key) => key.apply(written, value, &mut settings).err(),
                    // A key without the prefix may be meant for another program that reads this file.
                    None => unknown::refusal(name).filter(|_| name != written),
                };
                problem.map_or(Ok(()), |what| Err(format!("{origin}: {written}: {what}")))?;
            }
        }
        let mut tls = settings.client_tls;
        if tls.client_key.location.is_some() {
            tls.key = std::mem::take(&mut tls.client_key);
        }
        Ok(Self { secure, tls })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_settings(variable: &str, flags: &str, file: Option<&Path>) -> Result<ClientSettings, String> {
        ClientSettings::of(&Properties::read(|name| if name == variable { flags } else { "" }.to_owned(), file)?)
    }

    #[test]
    fn either_variable_enables_tls() {
        for (variable, secure) in [("JVMFLAGS", true), ("CLIENT_JVMFLAGS", true), ("SERVER_JVMFLAGS", false)] {
            assert_eq!(
                read_settings(variable, "-Dzookeeper.client.secure=true", None).unwrap().secure,
                secure,
                "{variable}"
            );
        }
    }

    #[test]
    fn file_overrides_flags() {
        let path = std::env::temp_dir().join(format!("quorate-client-{}.properties", std::process::id()));
        std::fs::write(&path, "zookeeper.ssl.trustStore.location=/b\nzookeeper.request.timeout=5\n").unwrap();
        let flags = "-Xmx1g -Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location=/a \
            -Dzookeeper.ssl.keyStore.location=/k";
        let read = read_settings("CLIENT_JVMFLAGS", flags, Some(&path)).unwrap();
        assert!(read.secure);
        assert_eq!(read.tls.trust.location.as_deref(), Some(Path::new("/b")));
        assert_eq!(read.tls.key.location.as_deref(), Some(Path::new("/k")));
        std::fs::write(&path, "zookeeper.ssl.ocsp=true\n").unwrap();
        let refused = read_settings("", "", Some(&path)).unwrap_err();
        assert!(refused.contains(".properties:1: zookeeper.ssl.ocsp: "), "{refused}");
        let own = "-Dzookeeper.ssl.keyStore.location=/k -Dzookeeper.ssl.client.keyStore.location=/c";
        assert_eq!(read_settings("JVMFLAGS", own, None).unwrap().tls.key.location.as_deref(), Some(Path::new("/c")));
        let misspelt = read_settings("JVMFLAGS", "-Dzookeeper.ssl.truststore.location=/a", None).unwrap_err();
        assert!(misspelt.contains("did you mean ssl.trustStore.location?"), "{misspelt}");
        std::fs::remove_file(&path).unwrap();
    }
}
