//! Prints JSON in the layout of ZooKeeper's admin server, because some clients search the output line by line.

use std::fmt::Write as _;

/// A JSON value. The members of an object keep their order.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Json {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(String),
    List(Vec<Self>),
    Object(Fields),
    /// A value that is already printed, which takes much less memory than its tree.
    Printed(Box<str>),
}

/// The members of a JSON object, in output order.
pub(super) type Fields = Vec<(String, Json)>;

macro_rules! from {
    ($($type:ty => $make:expr,)*) => { $(impl From<$type> for Json {
        fn from(value: $type) -> Self { $make(value) }
    })* };
}

from! {
    bool => Json::Bool,
    i64 => Json::Int,
    f64 => Json::Float,
    String => Json::Text,
    &str => |text: &str| Json::Text(text.to_owned()),
    u64 => |n| Json::Int(i64::try_from(n).unwrap_or(i64::MAX)),
    usize => |n| Json::from(n as u64),
    Fields => Json::Object,
    Vec<Json> => Json::List,
}

impl From<&serde_json::Value> for Json {
    fn from(value: &serde_json::Value) -> Self {
        use serde_json::Value;
        match value {
            Value::Null => Self::Null,
            Value::Bool(value) => Self::Bool(*value),
            Value::Number(n) => n.as_i64().map_or_else(|| Self::Float(n.as_f64().unwrap_or_default()), Self::Int),
            Value::String(text) => Self::Text(text.clone()),
            Value::Array(items) => list(items),
            Value::Object(members) => {
                Self::Object(members.iter().map(|(name, value)| (name.clone(), value.into())).collect())
            }
        }
    }
}

/// Builds the members of a JSON object in the given order.
pub(super) fn fields<const N: usize>(members: [(&str, Json); N]) -> Fields {
    members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

pub(super) fn list<T: Into<Json>>(items: impl IntoIterator<Item = T>) -> Json {
    Json::List(items.into_iter().map(Into::into).collect())
}

impl Json {
    /// Prints a value that belongs to a member of the outermost object.
    pub(super) fn printed(&self) -> Self {
        let mut text = String::new();
        self.print(&mut text, 1);
        Self::Printed(text.into())
    }

    pub(super) fn print(&self, out: &mut String, depth: usize) {
        let _ = match self {
            Self::Null => write!(out, "null"),
            Self::Bool(value) => write!(out, "{value}"),
            Self::Int(value) => write!(out, "{value}"),
            Self::Float(value) => write!(out, "{value:?}"),
            Self::Text(text) => {
                quoted(out, text);
                Ok(())
            }
            Self::Printed(text) => write!(out, "{text}"),
            Self::List(items) if items.is_empty() => write!(out, "[ ]"),
            Self::Object(members) if members.is_empty() => write!(out, "{{ }}"),
            Self::List(items) => {
                for (i, item) in items.iter().enumerate() {
                    out.push_str(if i == 0 { "[ " } else { ", " });
                    item.print(out, depth);
                }
                write!(out, " ]")
            }
            Self::Object(members) => {
                for (i, (name, value)) in members.iter().enumerate() {
                    let _ = write!(out, "{}\n{:2$}", if i == 0 { "{" } else { "," }, "", 2 * (depth + 1));
                    quoted(out, name);
                    out.push_str(" : ");
                    value.print(out, depth + 1);
                }
                write!(out, "\n{:1$}}}", "", 2 * depth)
            }
        };
    }
}

fn quoted(out: &mut String, text: &str) {
    // Serialising a string cannot fail.
    out.push_str(&serde_json::to_string(text).unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layout_matches_zookeeper() {
        let inner = fields([("a", Json::from(1_i64)), ("b", list(["x\"\n", "y"]))]);
        let value = fields([
            ("list", Json::List(vec![Json::Object(inner.clone()), Json::Object(inner)])),
            ("none", Json::List(Vec::new())),
            ("object", Json::Object(Vec::new())),
            ("mean", Json::from(0.0)),
            ("error", Json::Null),
        ]);
        let mut text = String::new();
        Json::Object(value).print(&mut text, 0);
        let item = "{\n    \"a\" : 1,\n    \"b\" : [ \"x\\\"\\n\", \"y\" ]\n  }";
        let want = format!(
            "{{\n  \"list\" : [ {item}, {item} ],\n  \"none\" : [ ],\n  \"object\" : {{ }},\n  \"mean\" : 0.0,\n  \"error\" : null\n}}"
        );
        assert_eq!(text, want);
    }
}
