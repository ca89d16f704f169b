//! Defines a configuration key and the rules for parsing its value.

use std::fmt;

use crate::settings::Settings;
use crate::{ServerConfig, properties};

/// The Java system property that corresponds to a key.
///
/// Every key is accepted in the file under its own name, as `zookeeper.<name>` and as this property. The last two forms
/// also work as `-D` flags. ZooKeeper accepts only some of these forms for each key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Property {
    /// There is no property: ZooKeeper reads the key only from the file.
    File,
    /// The property is `zookeeper.<name>`.
    Zookeeper,
    /// The property has the given name.
    Named(&'static str),
}

/// The description of the values that a boolean key accepts.
pub(crate) const TRUE_OR_FALSE: &str = "true or false";

/// How the value of a key is parsed and applied.
#[derive(Clone, Copy)]
pub enum Rule {
    /// An integer within a range.
    Int {
        /// The smallest valid value.
        min: i64,
        /// The largest valid value.
        max: i64,
        /// Stores the value in the settings.
        set: fn(&mut Settings, i64),
    },
    /// `true` or `false`, in any case.
    Flag(fn(&mut Settings, bool)),
    /// `yes` or `no`. As in ZooKeeper, any other value means the default.
    YesNo(fn(&mut Settings, bool)),
    /// A value with its own parser. The parser returns `Ok(Some(warning))` to accept the value with a warning, or an
    /// error that says what was expected.
    Text(fn(&mut Settings, &str) -> Result<Option<String>, String>),
    /// The key is accepted but ignored. It causes a warning unless the value matches Quorate's behaviour.
    NoEffect {
        /// The values that match Quorate's behaviour and cause no warning.
        same: &'static [&'static str],
        /// The reason why the key has no effect.
        why: &'static str,
    },
    /// Some values are supported, some are ignored with a warning, and all others are rejected.
    Choice {
        /// The supported values.
        works: &'static [&'static str],
        /// The values that are accepted but ignored.
        no_effect: &'static [&'static str],
        /// The reason why the ignored values have no effect.
        why: &'static str,
        /// The description of the valid values, for the error message.
        expected: &'static str,
    },
    /// Only the listed values are accepted, because ignoring any other value would be unsafe.
    Only {
        /// The values that match Quorate's behaviour.
        values: &'static [&'static str],
        /// The reason why other values are rejected.
        why: &'static str,
    },
}

/// A configuration key: its name, parsing rule and documentation.
#[derive(Clone, Copy)]
pub struct Key {
    /// The name in `zoo.cfg`. A trailing `*` matches any suffix.
    pub name: &'static str,
    /// The corresponding Java system property.
    pub property: Property,
    /// The unit of the value, or `""` if it has none.
    pub unit: &'static str,
    /// The default value, as shown in the reference.
    pub default: &'static str,
    /// How the value is parsed and applied.
    pub rule: Rule,
    /// The description of the key in the reference.
    pub effect: &'static str,
    /// How Quorate's behaviour differs from ZooKeeper's, or `""` if it does not.
    pub java: &'static str,
    /// Whether the value is a secret that must not be printed.
    pub secret: bool,
    /// The value used in place of a number below the minimum. If `None`, such a number is rejected.
    pub low: Option<i64>,
    /// Whether a malformed value is rejected even though ZooKeeper would start with it.
    pub strict: bool,
    /// Formats the effective value for the four-letter word `conf`.
    pub show: Option<fn(&ServerConfig) -> String>,
}

impl Key {
    /// Creates a key with no optional attributes.
    pub const fn new(
        name: &'static str,
        property: Property,
        unit: &'static str,
        default: &'static str,
        rule: Rule,
        effect: &'static str,
    ) -> Self {
        Self {
            name,
            property,
            unit,
            default,
            rule,
            effect,
            java: "",
            secret: false,
            low: None,
            strict: false,
            show: None,
        }
    }
    /// Documents how the key differs from ZooKeeper.
    pub const fn java(mut self, difference: &'static str) -> Self {
        self.java = difference;
        self
    }
    /// Marks the value as a secret that is never printed.
    pub const fn secret(mut self) -> Self {
        self.secret = true;
        self
    }
    /// Sets the value used in place of a number below the minimum.
    pub const fn low(mut self, meaning: i64) -> Self {
        self.low = Some(meaning);
        self
    }
    /// Rejects malformed values instead of falling back as ZooKeeper does.
    pub const fn strict(mut self) -> Self {
        self.strict = true;
        self
    }
    /// Includes the key in the output of `conf`.
    pub const fn show(mut self, show: fn(&ServerConfig) -> String) -> Self {
        self.show = Some(show);
        self
    }
    /// Whether `name`, given without the `zookeeper.` prefix, refers to this key.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        match self.name.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => self.name == name,
        }
    }
    /// Describes the accepted values, for the reference and for error messages.
    #[must_use]
    pub fn accepts(&self) -> String {
        match self.rule {
            Rule::Int { min, max: i64::MAX, .. } => format!("whole number, at least {min}"),
            Rule::Int { min, max, .. } => format!("whole number from {min} to {max}"),
            Rule::Flag(_) => TRUE_OR_FALSE.to_owned(),
            Rule::YesNo(_) => "yes or no".to_owned(),
            Rule::Text(_) => "text".to_owned(),
            Rule::NoEffect { .. } => "anything".to_owned(),
            Rule::Choice { expected, .. } => expected.to_owned(),
            Rule::Only { values: [], .. } => "nothing".to_owned(),
            Rule::Only { values, .. } => values.join(" or "),
        }
    }
    /// Returns the key's support status for the reference.
    #[must_use]
    pub fn status(&self) -> &'static str {
        match self.rule {
            Rule::Int { .. } | Rule::Flag(_) | Rule::YesNo(_) | Rule::Text(_) => "works",
            Rule::NoEffect { same: ["true", "false"], .. } => "no effect",
            Rule::NoEffect { .. } => "no effect, warns",
            Rule::Choice { .. } => "some values ignored, warns",
            Rule::Only { .. } => "other values rejected",
        }
    }
    /// Whether a malformed value causes only a warning. ZooKeeper starts despite malformed values in its system
    /// properties.
    fn is_lenient(&self) -> bool {
        self.property != Property::File && !self.strict
    }
    fn number(&self, text: &str) -> Option<i64> {
        whole_number(text, self.is_lenient())
    }
    /// Parses a value and stores it in `settings`. Returns `Ok(Some(warning))` if the value is accepted with a warning.
    pub fn apply(&self, name: &str, value: &str, settings: &mut Settings) -> Result<Option<String>, String> {
        let shown = if self.secret { "the value" } else { &format!("\"{value}\"") };
        let treated_as = |meaning: &dyn fmt::Display| Ok(Some(format!("{shown} is treated as {meaning}")));
        let default = format!("the default, {}", self.default);
        if let Some(space) = properties::wide_space(value).filter(|_| value.trim() != value) {
            let Rule::Text(set) = self.rule else {
                // Falling back to the default, as for other malformed values, could turn a protection off unnoticed.
                return Err(format!("{shown} has {space}; remove it"));
            };
            let warning = set(settings, value).map_err(|why| format!("{shown} has {space}: {why}"))?;
            return Ok(warning.or(Some(format!("{shown} includes {space}; remove it if it is a mistake"))));
        }
        match self.rule {
            Rule::Int { min, max, set } => match self.number(value) {
                Some(n) if (min..=max).contains(&n) => set(settings, n),
                Some(n) if n < min && self.low.is_some() => {
                    let low = self.low.unwrap_or(min);
                    set(settings, low);
                    return treated_as(&low);
                }
                None if self.is_lenient() => return treated_as(&default),
                Some(n) if n > max && self.is_lenient() => return treated_as(&default),
                _ => return Err(format!("{shown} is not valid: expected a {}", self.accepts())),
            },
            Rule::Flag(set) => match value.to_ascii_lowercase().as_str() {
                "true" => set(settings, true),
                "false" => set(settings, false),
                _ if self.is_lenient() => {
                    set(settings, false);
                    return treated_as(&"false");
                }
                _ => return Err(format!("Invalid option {value} for {name}. Choose 'true' or 'false.'")),
            },
            Rule::YesNo(set) => match value {
                "yes" => set(settings, true),
                "no" => set(settings, false),
                _ => {
                    set(settings, self.default == "yes");
                    return treated_as(&self.default);
                }
            },
            Rule::Text(set) => {
                return set(settings, value).map_err(|expected| format!("{shown} is not valid: {expected}"));
            }
            Rule::NoEffect { same, why } => {
                if !same.iter().any(|s| s.eq_ignore_ascii_case(value)) {
                    return Ok(Some(format!("accepted, no effect: {why}")));
                }
            }
            Rule::Choice { works, no_effect, why, expected } => {
                let among = |list: &[&str]| list.iter().any(|v| v.eq_ignore_ascii_case(value));
                if among(no_effect) {
                    return Ok(Some(format!("accepted, no effect: {why}")));
                }
                if !among(works) {
                    return Err(if expected == TRUE_OR_FALSE {
                        format!("Invalid option {value} for {name}. Choose 'true' or 'false.'")
                    } else {
                        format!("{shown} is not valid: expected {expected}")
                    });
                }
            }
            Rule::Only { values, why } => {
                if !values.iter().any(|v| v.eq_ignore_ascii_case(value)) {
                    return Err(format!("{shown} is not supported: {why}"));
                }
            }
        }
        Ok(None)
    }
}

/// Parses a decimal integer, or a hexadecimal one after `0x`. If `octal` is set, a leading zero means octal, as in
/// Java's system properties.
pub(crate) fn whole_number(text: &str, octal: bool) -> Option<i64> {
    let (sign, digits) = match text.as_bytes().first() {
        Some(b'-') => (-1, &text[1..]),
        Some(b'+') => (1, &text[1..]),
        _ => (1, text),
    };
    let (radix, digits) = match digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")) {
        Some(digits) => (16, digits),
        None if octal && digits.len() > 1 && digits.starts_with('0') => (8, digits),
        None => (10, digits),
    };
    let magnitude = if digits.starts_with(['+', '-']) { None } else { i64::from_str_radix(digits, radix).ok() };
    Some(sign * magnitude?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_numbers() {
        for (text, want) in [
            ("0", Some(0)),
            ("-1", Some(-1)),
            ("0x10", Some(16)),
            ("-0x10", Some(-16)),
            ("", None),
            ("-", None),
            ("0x", None),
            ("--1", None),
            ("+1", Some(1)),
            ("+-1", None),
            ("010", Some(10)),
            ("1 ", None),
            ("1.5", None),
            ("0x-1", None),
            ("99999999999999999999", None),
        ] {
            assert_eq!(whole_number(text, false), want, "{text:?}");
        }
        assert_eq!(
            ["010", "-010", "0", "09", "0x10"].map(|t| whole_number(t, true)),
            [Some(8), Some(-8), Some(0), None, Some(16)]
        );
    }
}
