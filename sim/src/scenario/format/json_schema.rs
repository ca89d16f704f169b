//! Expresses the description of the format as a JSON Schema.

use serde_json::{Map, Value, json};

use super::duration::PATTERN;
use super::shape::{COMMENT, Hosts, Key, Shape, TAG};
use super::write::Writer;
use crate::spec::Host;

/// Returns the JSON Schema of a file with these keys. `defaults` holds the lowered default values.
pub(super) fn document(keys: &[Key], defaults: &Value, writer: Writer) -> Value {
    let mut builder = Builder { definitions: Map::new(), writer };
    let mut schema = builder.object(keys, defaults);
    schema["$schema"] = "https://json-schema.org/draft/2020-12/schema".into();
    schema["title"] = "Quorate scenario, schema 2".into();
    schema["description"] = "A run of `quorate sim replay` or `quorate dev --scenario`. Quorate also checks rules \
                             that involve several keys, such as that a named server exists."
        .into();
    // A file with nothing but a seed needs no `schema`.
    schema["anyOf"] = json!([{"required": ["schema"]}, {"required": ["seed"], "propertyNames": {"enum": ["seed"]}}]);
    // These two tell Visual Studio Code to accept what Quorate accepts.
    schema["allowComments"] = true.into();
    schema["allowTrailingCommas"] = true.into();
    schema["$defs"] = builder.definitions.into();
    schema
}

struct Builder {
    definitions: Map<String, Value>,
    writer: Writer,
}

fn hosts(hosts: Hosts) -> Value {
    let numbered = [("s[1-9][0-9]*", Host::Server(1)), ("c[1-9][0-9]*", Host::Client(1))].into_iter();
    let numbered = numbered.filter(|(_, host)| hosts.allows(*host)).map(|(pattern, _)| pattern);
    let name = numbered.chain(hosts.words()).collect::<Vec<_>>().join("|").replace("|*", r"|\*");
    let pattern = if hosts.is_single() { format!("^ *({name}) *$") } else { format!("^ *({name}) *(, *({name}) *)*$") };
    let mut one = vec![json!({"type": "string", "pattern": pattern, "examples": hosts.words().collect::<Vec<_>>()})];
    one.extend(hosts.takes_numbers().then(|| json!({"type": "integer", "minimum": 1})));
    let list = (!hosts.is_single()).then(|| json!({"type": "array", "minItems": 1, "items": {"anyOf": one}}));
    json!({"anyOf": one.into_iter().chain(list).collect::<Vec<_>>()})
}

impl Builder {
    fn define(&mut self, name: String, schema: Value) -> Value {
        let reference = json!({"$ref": format!("#/$defs/{name}")});
        self.definitions.insert(name, schema);
        reference
    }

    fn shape(&mut self, shape: &Shape, default: &Value) -> Value {
        let none = &Value::Null;
        match shape {
            Shape::Bool => json!({"type": "boolean"}),
            Shape::Null => json!({"type": "null"}),
            Shape::Text => json!({"type": "string"}),
            Shape::Int(min, max) => json!({"type": "integer", "minimum": min, "maximum": max}),
            Shape::Seed => json!({"anyOf": [
                {"type": "integer", "minimum": 0, "maximum": u64::MAX},
                {"type": "string", "pattern": "^(0x[0-9a-fA-F]+|[0-9]+)$"},
            ]}),
            Shape::Duration(_, ..0, _) => json!({"type": "string", "pattern": PATTERN}),
            Shape::Duration(..) | Shape::Instant => json!({"type": "string", "pattern": PATTERN.replace("-?", "")}),
            Shape::Choice(_, words) => json!({"enum": words.iter().map(|(word, _)| *word).collect::<Vec<_>>()}),
            Shape::Hosts(kind) => self.define(format!("{kind:?}"), hosts(*kind)),
            Shape::List(item, max) => json!({"type": "array", "maxItems": max, "items": self.shape(item, none)}),
            Shape::Pair(item) => {
                json!({"type": "array", "minItems": 2, "maxItems": 2, "items": self.shape(item, none)})
            }
            Shape::Map(keys, values) => json!({
                "type": "object",
                "propertyNames": self.shape(keys, none),
                "additionalProperties": self.shape(values, none),
            }),
            Shape::Object(keys) => self.object(keys, default),
            Shape::Tagged(_, variants) => {
                let (mut names, mut cases) = (Vec::new(), Vec::new());
                for variant in variants {
                    let mut then = self.object(&variant.keys, none);
                    then["properties"][TAG] = json!({"description": variant.doc});
                    names.push(variant.name);
                    cases.push(
                        json!({"if": {"required": [TAG], "properties": {TAG: {"const": variant.name}}}, "then": then}),
                    );
                }
                json!({"type": "object", "required": [TAG], "properties": {TAG: {"enum": names}}, "allOf": cases})
            }
            Shape::Either(shapes) => {
                json!({"anyOf": shapes.iter().map(|one| self.shape(one, default)).collect::<Vec<_>>()})
            }
            Shape::Mapped(shape, ..) => self.shape(shape, none),
            Shape::Named(name, shape) => {
                let schema = self.shape(shape, none);
                self.define((*name).into(), schema)
            }
        }
    }

    fn object(&mut self, keys: &[Key], defaults: &Value) -> Value {
        let mut properties = Map::new();
        for key in keys {
            let default = &defaults[key.lowered];
            let mut schema = self.shape(&key.shape, default);
            schema["description"] = key.doc.into();
            let text =
                self.writer.write(&key.shape, default, default).filter(|text| !default.is_null() && text != "{}");
            if let Some(default) = text.and_then(|text| serde_json::from_str(&text).ok()) {
                schema["default"] = default;
            }
            properties.insert(key.name.into(), schema);
        }
        properties.insert(COMMENT.into(), json!({"type": "string"}));
        let required: Vec<&str> = keys.iter().filter(|key| key.required).map(|key| key.name).collect();
        json!({"type": "object", "properties": properties, "required": required, "additionalProperties": false})
    }
}
