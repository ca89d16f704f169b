//! Turns lowered values back into the text of a file.

use serde_json::Value;

use super::duration;
use super::read::integer;
use super::shape::{Hosts, Key, Shape, TAG};

/// The keys whose lists have one item per line.
const MULTILINE: &[&str] = &["faults", "operations", "generate", "links"];

/// Writes values as JSON text.
#[derive(Clone, Copy, Debug)]
pub(super) struct Writer {
    pub(super) tick_ms: i64,
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

impl Writer {
    /// Returns the text of a value without the keys that equal those of `default`. Returns `None` if the shape cannot
    /// express the value.
    pub(super) fn write(self, shape: &Shape, value: &Value, default: &Value) -> Option<String> {
        Some(match shape {
            Shape::Bool => value.as_bool()?.to_string(),
            Shape::Null => value.is_null().then(|| value.to_string())?,
            Shape::Text => quoted(value.as_str()?),
            Shape::Int(..) => integer(value)?.to_string(),
            Shape::Seed => match value.as_u64()? {
                small @ ..0x1_0000_0000 => small.to_string(),
                large => quoted(&format!("{large:#x}")),
            },
            Shape::Duration(unit, ..) => quoted(&duration::format(integer(value)? * unit.us(self.tick_ms))),
            Shape::Instant => match value["tick"].as_i64() {
                Some(tick) => quoted(&format!("{tick} ticks")),
                None => quoted(&duration::format(integer(&value["us"])?)),
            },
            // An unknown word is written as it is, so that the reader names it.
            Shape::Choice(_, words) => {
                quoted(words.iter().find(|(_, lowered)| lowered == value).map(|(word, _)| *word).or(value.as_str())?)
            }
            Shape::Hosts(Hosts::Client) => value.as_str()?.strip_prefix('c')?.to_owned(),
            Shape::Hosts(_) => {
                let names = value.as_str()?.split(',').map(str::trim).filter(|name| !name.is_empty());
                match names.map(quoted).collect::<Vec<_>>().as_slice() {
                    [one] => one.clone(),
                    names => format!("[{}]", names.join(", ")),
                }
            }
            Shape::List(shape, _) | Shape::Pair(shape) => format!("[{}]", self.items(shape, value)?.join(", ")),
            Shape::Map(_, shape) => {
                let entry = |(name, value): (&String, &Value)| {
                    Some(format!("{}: {}", quoted(name), self.write(shape, value, &Value::Null)?))
                };
                format!("{{{}}}", value.as_object()?.iter().map(entry).collect::<Option<Vec<_>>>()?.join(", "))
            }
            Shape::Object(keys) => format!("{{{}}}", self.entries(keys, value, default)?.join(", ")),
            Shape::Tagged(_, variants) => {
                let variant = variants.iter().find(|variant| value[TAG] == variant.name)?;
                let mut entries = self.entries(&variant.keys, value, default)?;
                let first = ["\"id\"", "\"at\"", "\"client\""];
                let place = entries.iter().take_while(|entry| first.iter().any(|key| entry.starts_with(key))).count();
                entries.insert(place, format!("{}: {}", quoted(TAG), quoted(variant.name)));
                format!("{{{}}}", entries.join(", "))
            }
            Shape::Either(shapes) => shapes.iter().find_map(|shape| self.write(shape, value, default))?,
            Shape::Mapped(shape, _, raise) => self.write(shape, &raise(value)?, &Value::Null)?,
            Shape::Named(_, shape) => self.write(shape, value, default)?,
        })
    }

    fn items(self, shape: &Shape, list: &Value) -> Option<Vec<String>> {
        list.as_array()?.iter().map(|item| self.write(shape, item, &Value::Null)).collect()
    }

    /// Returns `"key": value` for each key that the object has and that differs from its default.
    pub(super) fn entries(self, keys: &[Key], object: &Value, default: &Value) -> Option<Vec<String>> {
        let (object, mut entries) = (object.as_object()?, Vec::new());
        for key in keys {
            let Some(value) = object.get(key.lowered) else {
                if key.required {
                    return None;
                }
                continue;
            };
            if default.get(key.lowered) == Some(value) {
                continue;
            }
            let text = match &key.shape {
                Shape::List(shape, _) if MULTILINE.contains(&key.name) && value.get(1).is_some() => {
                    Some(format!("[\n    {}\n  ]", self.items(shape, value)?.join(",\n    ")))
                }
                shape => self.write(shape, value, &default[key.lowered]),
            };
            match text {
                Some(text) => entries.push(format!("{}: {text}", quoted(key.name))),
                None if value.is_null() => {}
                None => return None,
            }
        }
        Some(entries)
    }
}
