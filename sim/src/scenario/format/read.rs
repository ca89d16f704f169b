//! Checks a JSON value against a [`Shape`] and lowers it, collecting every error on the way.

use serde_json::{Map, Value, json};

use super::duration;
use super::shape::{COMMENT, Hosts, Key, Shape, TAG, Unit, Variant};
use super::suggest::closest;
use crate::scenario::json_position::Step;
use crate::spec::Host;

/// The number of characters of a value that a message repeats.
const MAX_SHOWN: usize = 60;
/// The highest id of a server in a reconfiguration.
const MAX_MEMBER: u32 = 20_000;
/// The latest time in µs, which is far beyond the longest run.
const MAX_INSTANT_US: i64 = 1 << 60;

/// The settings on which the meaning of other values depends. A count is `None` if the file's value is invalid.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context {
    pub(super) tick_ms: i64,
    pub(super) servers: Option<u64>,
    pub(super) clients: Option<u64>,
    pub(super) observers: Option<u64>,
}

/// An error at a place in the file.
#[derive(Debug)]
pub(super) struct Error {
    pub(super) path: Vec<Step>,
    /// Whether the key is wrong, and not its value.
    pub(super) at_key: bool,
    pub(super) what: String,
}

/// Reads values and collects their errors.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) context: Context,
    pub(super) errors: Vec<Error>,
    path: Vec<Step>,
    /// Returns where else in a file a misplaced word belongs, as a sentence.
    elsewhere: fn(&str) -> Option<String>,
}

/// Formats a value for a message, with control characters escaped.
pub(in crate::scenario) fn shown(value: &Value) -> String {
    let text = match value {
        Value::Array(_) => return "a list".into(),
        Value::Object(_) => return "an object".into(),
        Value::String(text) => format!("{text:?}"),
        other => other.to_string(),
    };
    text.char_indices().nth(MAX_SHOWN).map_or_else(|| text.clone(), |(end, _)| format!("{}…", &text[..end]))
}

/// Returns the value of a JSON number without a fraction, however it is spelled.
pub(super) fn integer(value: &Value) -> Option<i128> {
    let whole = || value.as_f64().filter(|n| n.fract() == 0.0 && n.abs() < 9e15).map(|n| n as i128);
    value.as_i64().map(i128::from).or_else(|| value.as_u64().map(i128::from)).or_else(whole)
}

/// Returns whether `shape` accepts values of this JSON type.
fn has_type(shape: &Shape, value: &Value) -> bool {
    match shape {
        Shape::Bool => value.is_boolean(),
        Shape::Null => value.is_null(),
        Shape::Text | Shape::Duration(..) | Shape::Instant | Shape::Choice(..) => value.is_string(),
        Shape::Int(..) => value.is_number(),
        Shape::Seed => value.is_number() || value.is_string(),
        Shape::Hosts(hosts) => {
            value.is_string()
                || (value.is_array() && !hosts.is_single())
                || (value.is_number() && hosts.takes_numbers())
        }
        Shape::List(..) | Shape::Pair(_) => value.is_array(),
        Shape::Map(..) | Shape::Object(_) | Shape::Tagged(..) => value.is_object(),
        Shape::Either(shapes) => shapes.iter().any(|shape| has_type(shape, value)),
        Shape::Mapped(shape, ..) | Shape::Named(_, shape) => has_type(shape, value),
    }
}

/// Describes the values of a shape, to follow the word "expected".
fn expected(shape: &Shape) -> String {
    match shape {
        Shape::Bool => "true or false".into(),
        Shape::Null => "null".into(),
        Shape::Text => "a string in double quotes".into(),
        Shape::Int(..) => "a whole number".into(),
        Shape::Seed => r#"a whole number such as 7 or "0x7""#.into(),
        Shape::Duration(..) => r#"a duration with a unit, such as "500ms" or "3s""#.into(),
        Shape::Instant => r#"a time with a unit, such as "500ms" or "3s""#.into(),
        Shape::Choice(_, words) => format!("a word such as {:?}", words.first().map_or("", |(word, _)| word)),
        Shape::Hosts(hosts) if hosts.takes_numbers() => r#"a client such as 1 or "c1""#.into(),
        Shape::Hosts(hosts) if hosts.is_single() => r#"one server such as "s1""#.into(),
        Shape::Hosts(_) => r#"a name such as "s1", or a list of names"#.into(),
        Shape::List(..) => "a list in [ ]".into(),
        Shape::Pair(_) => "a list [min, max]".into(),
        Shape::Object(keys) => format!("an object with keys such as {:?}", keys.first().map_or("", |key| key.name)),
        Shape::Map(..) | Shape::Tagged(..) => "an object in { }".into(),
        Shape::Either(shapes) => shapes.iter().map(expected).collect::<Vec<_>>().join(", or "),
        Shape::Mapped(shape, ..) | Shape::Named(_, shape) => expected(shape),
    }
}

/// The most valid words that a message lists.
const MAX_LISTED: usize = 300;

/// Ends a message about an unknown word with the likely meaning, or else with all valid words.
fn advice(word: &str, known: &[&str], elsewhere: Option<String>) -> String {
    match (closest(word, known.iter().copied()), elsewhere) {
        (_, Some(elsewhere)) => elsewhere,
        (Some(meant), None) => format!("did you mean {meant:?}?"),
        (None, None) if known.len() > MAX_LISTED => "`quorate sim schema` lists the valid words".into(),
        (None, None) => format!("expected one of {}", known.join(", ")),
    }
}

impl Reader {
    pub(super) const fn new(context: Context, elsewhere: fn(&str) -> Option<String>) -> Self {
        Self { context, errors: Vec::new(), path: Vec::new(), elsewhere }
    }

    fn fail<T>(&mut self, what: String) -> Option<T> {
        self.errors.push(Error { path: self.path.clone(), at_key: false, what });
        None
    }

    /// Records an error in the field with this path, such as `faults[2].at`.
    pub(super) fn reject(&mut self, field: &str, what: impl Into<String>) {
        self.errors.push(Error {
            path: crate::scenario::json_position::steps(field),
            at_key: false,
            what: what.into(),
        });
    }

    /// Returns whether no error was found in this top-level key so far.
    pub(super) fn is_clean(&self, key: &str) -> bool {
        !self.errors.iter().any(|error| matches!(error.path.first(), Some(Step::Key(first)) if first == key))
    }

    fn within<T>(&mut self, step: Step, read: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(step);
        let result = read(self);
        self.path.pop();
        result
    }

    /// Reads a whole file, which is an object with these keys.
    pub(super) fn file(&mut self, keys: &[Key], file: &Value) -> Value {
        file.as_object().map(|entries| self.object(keys, entries, None)).unwrap_or_default().into()
    }

    /// Returns the lowered value. An object lacks its invalid keys, and a list has null for its invalid items.
    pub(super) fn read(&mut self, shape: &Shape, value: &Value) -> Option<Value> {
        if !has_type(shape, value) {
            let unquoted = value.as_str().and_then(|text| serde_json::from_str::<Value>(&text.to_lowercase()).ok());
            let hint = match unquoted.filter(|plain| has_type(shape, plain) && !plain.is_array() && !plain.is_object())
            {
                Some(plain) => format!("; did you mean {plain}, without quotes?"),
                None if value.is_null() => "; leave the key out to use its default".into(),
                None => String::new(),
            };
            return self.fail(format!("expected {}, but found {}{hint}", expected(shape), shown(value)));
        }
        let text = value.as_str().unwrap_or_default();
        match (shape, value) {
            (Shape::Int(min, max), _) => match integer(value).and_then(|n| i64::try_from(n).ok()) {
                Some(n) if (*min..=*max).contains(&n) => Some(n.into()),
                _ => self.fail(format!("expected a whole number from {min} to {max}, but found {value}")),
            },
            (Shape::Seed, _) => {
                let parsed = text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| u64::from_str_radix(hex, 16));
                let seed =
                    integer(value).and_then(|n| u64::try_from(n).ok()).or(parsed.ok().filter(|_| !text.contains('+')));
                let what = || format!(r#"{} is not a number of 64 bits; write it like 7 or "0x7""#, shown(value));
                seed.map(Value::from).or_else(|| self.fail(what()))
            }
            (Shape::Duration(unit, min, max), _) => self.duration(text, *unit, *min, *max).map(Value::from),
            (Shape::Instant, _) => {
                if duration::parse(text, self.context.tick_ms).is_ok_and(|written| written.in_ticks) {
                    return self.duration(text, Unit::Ticks, 0, i64::from(i32::MAX)).map(|tick| json!({"tick": tick}));
                }
                self.duration(text, Unit::Us, 0, MAX_INSTANT_US).map(|us| json!({"us": us}))
            }
            (Shape::Choice(what, words), _) => match words.iter().find(|(word, _)| *word == text) {
                Some((_, lowered)) => Some(lowered.clone()),
                None => {
                    let known: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
                    self.fail(format!("unknown {what} {}; {}", shown(value), advice(text, &known, None)))
                }
            },
            (Shape::Hosts(hosts), _) => self.hosts(*hosts, value),
            (Shape::List(_, max), Value::Array(items)) if items.len() > *max => {
                self.fail(format!("the list has {} items; the maximum is {max}", items.len()))
            }
            (Shape::List(shape, _), Value::Array(items)) => Some(self.items(shape, items).into()),
            (Shape::Pair(shape), Value::Array(items)) => match self.items(shape, items).as_slice() {
                [min, max] if min.as_i64()? <= max.as_i64()? => Some(json!([min, max])),
                [_, _] => self.fail("the minimum is greater than the maximum".into()),
                _ => self.fail(format!("expected a list [min, max], but found {} items", items.len())),
            },
            (Shape::Map(keys, values), Value::Object(entries)) => Some(self.entries(keys, values, entries).into()),
            (Shape::Object(keys), Value::Object(entries)) => Some(self.object(keys, entries, None).into()),
            (Shape::Tagged(what, variants), Value::Object(entries)) => self.tagged(what, variants, entries),
            (Shape::Either(shapes), _) => {
                let fit = |shape: &&Shape| match shape.bare() {
                    Shape::Object(keys) => keys.iter().filter(|key| value.get(key.name).is_some()).count(),
                    _ => 0,
                };
                self.read(shapes.iter().filter(|shape| has_type(shape, value)).rev().max_by_key(fit)?, value)
            }
            (Shape::Mapped(shape, lower, _), _) => self.read(shape, value).map(lower),
            (Shape::Named(_, shape), _) => self.read(shape, value),
            _ => Some(value.clone()),
        }
    }

    fn duration(&mut self, text: &str, unit: Unit, min: i64, max: i64) -> Option<i64> {
        let (quoted, length) = (shown(&text.into()), unit.us(self.context.tick_ms));
        let us = match duration::parse(text, self.context.tick_ms) {
            Ok(written) => written.us,
            Err(why) => return self.fail(format!("{quoted} is not a duration: {why}")),
        };
        let bound = |count: i64| duration::format(i128::from(count) * length);
        if us < i128::from(min) * length {
            return self.fail(format!("{quoted} is too small; the minimum is {}", bound(min)));
        }
        if us > i128::from(max) * length {
            return self.fail(format!("{quoted} is too large; the maximum is {}", bound(max)));
        }
        if us % length != 0 {
            let name = if unit == Unit::Ticks { format!("ticks of {}", bound(1)) } else { "milliseconds".into() };
            let next = bound((us / length) as i64 + 1);
            return self.fail(format!("{quoted} is not a whole number of {name}; did you mean {next:?}?"));
        }
        Some((us / length) as i64)
    }

    fn hosts(&mut self, hosts: Hosts, value: &Value) -> Option<Value> {
        let before = self.errors.len();
        let names = match value {
            Value::Array(items) if items.is_empty() => return self.fail("the list is empty; name at least one".into()),
            Value::Array(items) => {
                let read = |(i, item)| self.within(Step::Index(i), |reader| reader.host_names(hosts, item));
                items.iter().enumerate().flat_map(read).collect()
            }
            _ => self.host_names(hosts, value),
        };
        if hosts.is_single() && names.len() > 1 {
            return self.fail(format!("{} names several hosts, but only one is allowed here", shown(value)));
        }
        (self.errors.len() == before).then(|| names.join(",").into())
    }

    /// Reads a client's number, or a string of names with commas between them.
    fn host_names(&mut self, hosts: Hosts, value: &Value) -> Vec<String> {
        let text = match (value, integer(value)) {
            (Value::String(text), _) => text.clone(),
            (_, Some(number)) if hosts.takes_numbers() => format!("c{number}"),
            _ => {
                return self
                    .fail(format!(r#"expected a name such as "s1", but found {}"#, shown(value)))
                    .unwrap_or_default();
            }
        };
        text.split(',').filter_map(|name| self.host(hosts, name.trim())).map(|host| host.to_string()).collect()
    }

    fn host(&mut self, hosts: Hosts, name: &str) -> Option<Host> {
        let Context { servers, clients, observers, .. } = self.context;
        let quoted = shown(&name.into());
        let exceeds = |n: u32, count: Option<u64>| count.filter(|count| u64::from(n) > *count);
        let Some(host) = Host::parse(name).filter(|host| hosts.allows(*host)) else {
            let prefixes = [("s", Host::Server(1)), ("c", Host::Client(1))].into_iter();
            let prefixes: Vec<&str> =
                prefixes.filter(|(_, host)| hosts.allows(*host)).map(|(prefix, _)| prefix).collect();
            let numbered = prefixes.iter().map(|prefix| format!("{prefix}1, {prefix}2, …"));
            let valid = numbered.chain(hosts.words().map(String::from)).collect::<Vec<_>>().join(", ");
            let number = name.trim_start_matches(|c: char| !c.is_ascii_digit()).parse::<u32>().ok().filter(|n| *n > 0);
            let prefix = prefixes.iter().find(|prefix| name.to_lowercase().starts_with(**prefix)).or(prefixes.first());
            let renamed = number.zip(prefix).map(|(n, prefix)| format!("{prefix}{n}"));
            return self.fail(match closest(name, hosts.words()).map(String::from).or(renamed) {
                _ if Host::parse(name).is_some() => format!("{quoted} is not allowed here; expected {valid}"),
                Some(meant) => format!("unknown name {quoted}; did you mean {meant:?}?"),
                None => format!("unknown name {quoted}; expected {valid}"),
            });
        };
        let what = match host {
            Host::Server(n) if hosts == Hosts::Member => {
                (n > MAX_MEMBER).then(|| format!("the limit is s{MAX_MEMBER}"))
            }
            Host::Server(n) => exceeds(n, servers).map(|n| format!("the last server is s{n}; raise topology.servers")),
            Host::Client(n) => exceeds(n, clients).map(|n| format!("topology.clients is {n}; raise it")),
            Host::Observers if observers == Some(0) => Some("topology.observers is 0".into()),
            Host::Follower | Host::Followers if servers.zip(observers).is_some_and(|(all, other)| all - other == 1) => {
                Some("topology.servers is 1".into())
            }
            _ => None,
        };
        match what {
            Some(what) => self.fail(format!("there is no {quoted}: {what}")),
            None if host == Host::All && hosts == Hosts::Clients => Some(Host::Clients),
            None => Some(host),
        }
    }

    fn items(&mut self, shape: &Shape, items: &[Value]) -> Vec<Value> {
        let read = |(i, item)| self.within(Step::Index(i), |reader| reader.read(shape, item).unwrap_or_default());
        items.iter().enumerate().map(read).collect()
    }

    fn entries(&mut self, keys: &Shape, values: &Shape, entries: &Map<String, Value>) -> Map<String, Value> {
        let read = |(name, value): (&String, &Value)| {
            self.within(Step::Key(name.clone()), |reader| {
                let before = reader.errors.len();
                let name = reader.read(keys, &name.as_str().into());
                reader.errors[before..].iter_mut().for_each(|error| error.at_key = true);
                let value = reader.read(values, value);
                Some((name?.as_str()?.to_owned(), value?))
            })
        };
        entries.iter().filter_map(read).collect()
    }

    /// Reads an object. `tag` is its value of `do`, if it has one.
    fn object(&mut self, keys: &[Key], entries: &Map<String, Value>, tag: Option<&str>) -> Map<String, Value> {
        let mut lowered = Map::new();
        let mut misspelled = Vec::new();
        for (name, value) in entries.iter().filter(|(name, _)| tag.is_none() || *name != TAG) {
            self.path.push(Step::Key(name.clone()));
            if let Some(key) = keys.iter().find(|key| key.name == name) {
                lowered.extend(self.read(&key.shape, value).map(|value| (key.lowered.to_owned(), value)));
            } else if name == COMMENT {
                self.read(&Shape::Text, value);
            } else {
                let known: Vec<&str> = keys.iter().map(|key| key.name).chain([COMMENT]).collect();
                let meant = closest(name, known.iter().copied());
                misspelled.extend(meant);
                let is_section = self.path.len() <= 2 && meant.is_none();
                let advice = advice(name, &known, is_section.then(|| (self.elsewhere)(name)).flatten());
                let place = tag.map_or_else(String::new, |tag| format!(" for {tag:?}"));
                let what = format!("unknown key {}{place}; {advice}", shown(&name.as_str().into()));
                self.errors.push(Error { path: self.path.clone(), at_key: true, what });
            }
            self.path.pop();
        }
        for key in keys.iter().filter(|key| key.required && !entries.contains_key(key.name)) {
            if !misspelled.contains(&key.name) {
                self.fail::<()>(format!("the key {:?} is missing; it takes {}", key.name, expected(&key.shape)));
            }
        }
        lowered
    }

    fn tagged(&mut self, what: &str, variants: &[Variant], entries: &Map<String, Value>) -> Option<Value> {
        let names: Vec<&str> = variants.iter().map(|variant| variant.name).collect();
        let before = self.errors.len();
        // After a wrong or misspelled `do`, the likely variant still shows the errors in the other keys.
        let instead = entries.keys().find(|name| closest(name, [TAG].into_iter()).is_some());
        let mut entries = std::borrow::Cow::Borrowed(entries);
        if !entries.contains_key(TAG) {
            let Some(name) = instead else {
                return self.fail(format!("the key {TAG:?} is missing; it names the {what}, such as {:?}", names[0]));
            };
            let path = self.path.iter().cloned().chain([Step::Key(name.clone())]).collect();
            self.errors.push(Error {
                path,
                at_key: true,
                what: format!("unknown key {name:?}; did you mean {TAG:?}?"),
            });
            let value = entries.to_mut().remove(name)?;
            entries.to_mut().insert(TAG.into(), value);
        }
        let word = entries[TAG].as_str().unwrap_or_default();
        let mut name = names.iter().copied().find(|name| *name == word);
        if name.is_none() {
            let elsewhere = (self.path.len() == 2).then(|| (self.elsewhere)(word)).flatten();
            name = closest(word, names.iter().copied()).filter(|_| elsewhere.is_none());
            let what = format!("unknown {what} {}; {}", shown(&entries[TAG]), advice(word, &names, elsewhere));
            self.within(Step::Key(TAG.into()), |reader| reader.fail::<()>(what));
        }
        let variant = variants.iter().find(|variant| Some(variant.name) == name)?;
        let mut lowered = self.object(&variant.keys, &entries, Some(variant.name));
        lowered.insert(TAG.into(), variant.name.into());
        (self.errors.len() == before).then(|| lowered.into())
    }
}
