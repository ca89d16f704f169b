//! Flags and keys that the table does not know. They have no effect unless a JAAS file refers to them.

use crate::problem::{Origin, Problem};
use crate::system_properties::SystemProperties;
use crate::table;

/// A key that the table does not know, as it is written.
struct UnknownKey {
    written: String,
    origin: Origin,
}

/// The unknown flags and keys of one configuration.
#[derive(Default)]
pub(crate) struct UnknownSettings {
    /// JVM flags without their values, grouped by the variable or line that holds them.
    pub(crate) flags: Vec<(Origin, Vec<String>)>,
    keys: Vec<UnknownKey>,
}

impl UnknownKey {
    fn name(&self) -> &str {
        self.written.strip_prefix("zookeeper.").unwrap_or(&self.written)
    }

    fn warning(&self) -> String {
        let (Self { written, origin }, name) = (self, self.name());
        let hint = table::similar(name).map(|known| format!("; did you mean {known}?")).unwrap_or_default();
        format!(
            "{origin}: {written}: unknown key, ignored (ZooKeeper would set the system property zookeeper.{name}){hint}"
        )
    }
}

/// Returns why an unknown key is an error, if it concerns security: ignoring it could admit those whom it was meant to
/// keep out.
pub(crate) fn refusal(name: &str) -> Option<String> {
    let known = table::similar_security_key(name)?;
    Some(format!("unknown key, which looks like a security setting; did you mean {known}? Correct or remove it"))
}

impl UnknownSettings {
    pub(crate) fn add_key(&mut self, written: &str, origin: Origin) {
        self.keys.push(UnknownKey { written: written.to_owned(), origin });
    }

    /// Returns the warnings about keys that resemble a known one.
    pub(crate) fn suggestions(&self) -> Vec<String> {
        let is_misspelt = |key: &&UnknownKey| refusal(key.name()).is_none() && table::similar(key.name()).is_some();
        self.keys.iter().filter(is_misspelt).map(UnknownKey::warning).collect()
    }

    /// Returns warnings for the flags and keys that no `${name}` in a JAAS file has used. Those that concern security
    /// are added to `problems` instead.
    pub(crate) fn report(self, properties: &SystemProperties, problems: &mut Vec<Problem>) -> Vec<String> {
        let mut warnings = Vec::new();
        for (origin, mut flags) in self.flags {
            flags.retain(|flag| !flag.strip_prefix("-D").is_some_and(|name| properties.is_used(name)));
            if !flags.is_empty() {
                let flags = flags.join(" ");
                warnings.push(format!("{origin}: JVM flags ignored because Quorate does not run on a JVM: {flags}"));
            }
        }
        for key in self.keys.iter().filter(|key| !properties.is_used(&format!("zookeeper.{}", key.name()))) {
            match refusal(key.name()) {
                Some(why) => problems.push(Problem::new(why).from(key.origin.clone()).key(&key.written)),
                None => warnings.push(key.warning()),
            }
        }
        warnings
    }
}
