//! Maps authenticated SASL names such as `service/host@REALM` to the ids used in ACLs.

use regex::Regex;

use crate::{krb5, properties};

/// Maps principals to SASL ids according to `kerberos.removeHostFromPrincipal`, `kerberos.removeRealmFromPrincipal` and
/// `security.auth_to_local`.
#[derive(Clone, Debug, Default)]
pub struct Principals {
    remove_host: bool,
    remove_realm: bool,
    rules: Rules,
    /// The default Kerberos realm, or an empty string if it is unknown.
    default_realm: String,
}

/// The `security.auth_to_local` rules. The first matching rule gives a principal's short name. An empty list means
/// `DEFAULT`.
#[derive(Clone, Debug, Default)]
pub struct Rules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// Maps a principal in the default realm to its first component.
    Default,
    /// A rule such as `RULE:[2:$1@$0](filter)s/from/to/g`.
    Rewrite {
        /// The number of components that a principal must have before the realm.
        parts: usize,
        format: String,
        filter: Option<Regex>,
        replace: Option<(Regex, String, bool)>,
    },
}

impl Rules {
    /// Parses a sequence of `DEFAULT` and `RULE:[n:format](filter)s/from/to/g` rules, as ZooKeeper does.
    pub fn read(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        let mut rest = properties::trim(text);
        while !rest.is_empty() {
            let error =
                |what: &str| format!("expected DEFAULT or RULE:[n:format](filter)s/from/to/g at \"{rest}\": {what}");
            if let Some(tail) = rest.strip_prefix("DEFAULT") {
                rules.push(Rule::Default);
                rest = properties::trim(tail);
                continue;
            }
            let body = rest.strip_prefix("RULE:[").ok_or_else(|| error("unknown kind of rule"))?;
            let (head, mut tail) = body.split_once(']').ok_or_else(|| error("] is missing"))?;
            let (parts, format) = head.split_once(':').ok_or_else(|| error(": is missing"))?;
            let parts = parts.parse().map_err(|_| error("expected a number before the colon"))?;
            check_format(format).map_err(error)?;
            let mut filter = None;
            if let Some(inner) = tail.strip_prefix('(') {
                let (pattern, after) = inner.split_once(')').ok_or_else(|| error(") is missing"))?;
                filter = Some(Regex::new(&format!("^(?:{pattern})$")).map_err(|e| error(&e.to_string()))?);
                tail = after;
            }
            let mut replace = None;
            if let Some(inner) = tail.strip_prefix("s/") {
                let mut pieces = inner.splitn(3, '/');
                let (Some(from), Some(to), Some(after)) = (pieces.next(), pieces.next(), pieces.next()) else {
                    return Err(error("s/from/to/ is not terminated"));
                };
                let from = Regex::new(from).map_err(|e| error(&e.to_string()))?;
                let all = after.strip_prefix('g');
                replace = Some((from, with_braces(to), all.is_some()));
                tail = all.unwrap_or(after);
            }
            rules.push(Rule::Rewrite { parts, format: format.to_owned(), filter, replace });
            rest = properties::trim(tail);
        }
        Ok(Self(rules))
    }
}

/// Rewrites Java's group references from `$1` to `${1}`, so that the regex crate does not read following characters as
/// part of the name.
fn with_braces(to: &str) -> String {
    let mut pieces = to.split('$');
    let mut whole = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        if piece.starts_with(|c: char| c.is_ascii_digit()) {
            let (digit, text) = piece.split_at(1);
            whole.push_str(&format!("${{{digit}}}{text}"));
        } else {
            whole.push('$');
            whole.push_str(piece);
        }
    }
    whole
}

/// Checks the references in a format: `$0` is the realm, `$1` the first component and `$2` the second.
fn check_format(format: &str) -> Result<(), &'static str> {
    let numbers = format.split('$').skip(1).all(|tail| tail.starts_with(['0', '1', '2']));
    if numbers { Ok(()) } else { Err("$ must be followed by 0, 1 or 2") }
}

impl Rule {
    fn apply(&self, realm: &str, parts: &[&str], default_realm: &str) -> Option<String> {
        match self {
            Self::Default => (realm == default_realm).then(|| parts[0].to_owned()),
            Self::Rewrite { parts: count, format, filter, replace } => {
                if parts.len() != *count {
                    return None;
                }
                let mut base = String::new();
                let mut pieces = format.split('$');
                base.push_str(pieces.next().unwrap_or_default());
                for piece in pieces {
                    let (number, text) = piece.split_at(1);
                    let part = if number == "0" { Some(&realm) } else { parts.get(usize::from(number == "2")) };
                    base.push_str(part?);
                    base.push_str(text);
                }
                if filter.as_ref().is_some_and(|filter| !filter.is_match(&base)) {
                    return None;
                }
                Some(match replace {
                    Some((from, to, true)) => from.replace_all(&base, to).into_owned(),
                    Some((from, to, false)) => from.replace(&base, to).into_owned(),
                    None => base,
                })
            }
        }
    }
}

impl Principals {
    /// Creates a mapping that uses the default realm from this machine's `krb5.conf`.
    #[must_use]
    pub fn new(remove_host: bool, remove_realm: bool, rules: Rules) -> Self {
        Self::in_realm(remove_host, remove_realm, rules, krb5::default_realm(&krb5::files(None)).unwrap_or_default())
    }

    /// Creates a mapping with the given default realm, which is empty if it is unknown.
    pub(super) const fn in_realm(remove_host: bool, remove_realm: bool, rules: Rules, default_realm: String) -> Self {
        Self { remove_host, remove_realm, rules, default_realm }
    }

    /// Takes the default realm from `find` if the configuration files have named none.
    #[must_use]
    pub fn or_default_realm(mut self, find: impl FnOnce() -> Option<String>) -> Self {
        if self.default_realm.is_empty() {
            self.default_realm = find().unwrap_or_default();
        }
        self
    }

    /// Returns the `sasl` id for `name` as ZooKeeper computes it: the short name from the rules, followed by the host
    /// and realm unless they are removed. A name that matches no rule is returned unchanged.
    #[must_use]
    pub fn id(&self, name: &str) -> String {
        let Some((before, realm)) = name.split_once('@') else { return name.to_owned() };
        let parts: Vec<&str> = before.split('/').collect();
        if parts.len() > 2 || realm.contains(['/', '@']) {
            return name.to_owned();
        }
        let default = [Rule::Default];
        let rules = if self.rules.0.is_empty() { &default[..] } else { &self.rules.0 };
        let Some(mut id) = rules.iter().find_map(|rule| rule.apply(realm, &parts, &self.default_realm)) else {
            return name.to_owned();
        };
        if id.contains(['/', '@']) {
            // The result is not a valid short name. ZooKeeper also falls back to the full name.
            return name.to_owned();
        }
        if let (Some(host), false) = (parts.get(1), self.remove_host) {
            id = format!("{id}/{host}");
        }
        if self.remove_realm { id } else { format!("{id}@{realm}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(remove_host: bool, remove_realm: bool, rules: &str, names: &[&str]) -> Vec<String> {
        let rules = Rules::read(rules).unwrap();
        let principals = Principals { remove_host, remove_realm, rules, default_realm: "R".into() };
        names.iter().map(|name| principals.id(name)).collect()
    }

    #[test]
    fn hosts_and_realms_are_removed() {
        let names = ["bob", "bob@R", "zk/h@R", "bob@OTHER", "dave/h"];
        assert_eq!(ids(false, false, "", &names), names);
        assert_eq!(ids(true, false, "DEFAULT", &names), ["bob", "bob@R", "zk@R", "bob@OTHER", "dave/h"]);
        assert_eq!(ids(true, true, "", &names), ["bob", "bob", "zk", "bob@OTHER", "dave/h"]);
    }

    #[test]
    fn hadoop_style_rules() {
        let rules = "RULE:[2:$1@$0](rm@.*EXAMPLE.COM)s/.*/yarn/\nRULE:[1:$1@$0](.*@EXAMPLE.COM)s/@.*//\nRULE:[2:$1;$2](^.*;admin$)s/;admin$// DEFAULT";
        let names = ["rm/h1@EXAMPLE.COM", "joe@EXAMPLE.COM", "ann/admin@X", "x@R", "y@Z"];
        assert_eq!(ids(true, true, rules, &names), ["yarn", "joe", "ann", "x", "y@Z"]);
        assert_eq!(ids(false, true, "RULE:[1:$1]s/(a)(b)/$2x$1/g", &["abab@Q"]), ["bxabxa"]);
        // If a rule does not yield a short name, the principal is unchanged.
        assert_eq!(ids(true, true, "RULE:[1:$1@$0]", &["a@Q"]), ["a@Q"]);
        for bad in [
            "RULE",
            "RULE:[1:$1",
            "RULE:[x:$1]",
            "RULE:[1:$3]",
            "RULE:[1:$1](",
            "RULE:[1:$1](()",
            "RULE:[1:$1]s/a/b",
            "other",
        ] {
            assert!(Rules::read(bad).is_err(), "{bad}");
        }
    }
}
