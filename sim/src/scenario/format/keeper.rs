//! Describes the operations of Keeper's dialect, which have the same keys alone and inside a multi or multi-read.

use serde_json::{Value, json};

use super::shape::{Key, Shape, key};
use crate::base::keeper::STAT_FIELDS;
use crate::spec::workload::{Extension, options, parse_stat_text, stat_text};

/// Each operation's value of `do`, and its description.
pub(super) const OPERATIONS: &[(&str, Extension, &str)] = &[
    ("filtered-list", Extension::FilteredList, "Lists the children of one kind (Keeper's dialect)."),
    ("list-with-data", Extension::ListWithData, "Lists children with their stats and data (Keeper's dialect)."),
    ("list-recursive", Extension::ListRecursive, "Lists the paths of all descendants (Keeper's dialect)."),
    ("create-if-not-exists", Extension::CreateIfNotExists, "Creates a znode unless it exists (Keeper's dialect)."),
    ("try-remove", Extension::TryRemove, "Deletes a znode if that is possible (Keeper's dialect)."),
    ("remove-recursive", Extension::RemoveRecursive, "Deletes a whole subtree (Keeper's dialect)."),
    ("check-not-exists", Extension::CheckNotExists, "Checks that a znode is missing (Keeper's dialect)."),
    ("check-stat", Extension::CheckStat, "Checks the fields of a znode's stat (Keeper's dialect)."),
];

/// The keys that are either on or off, with their bits.
const SWITCHES: [(&str, i32); 4] = [
    ("ephemeral", options::EPHEMERAL),
    ("sequential", options::SEQUENTIAL),
    ("with_stats", options::STATS),
    ("with_data", options::DATA),
];

pub(super) const fn is_list(extension: Extension) -> bool {
    matches!(extension, Extension::FilteredList | Extension::ListWithData | Extension::ListRecursive)
}

/// Returns the keys of an operation besides its path and its watch.
pub(super) fn keys(extension: Extension) -> Vec<Key> {
    let int32 = |min: i32| Shape::Int(min.into(), i32::MAX.into());
    let flag = |name, doc| key(name, Shape::Bool, doc);
    let version = |doc| key("version", int32(i32::MIN), doc);
    let limit = |doc| key("limit", int32(0), doc).to("version");
    let filters = [("all", 0), ("persistent", options::PERSISTENT), ("ephemeral", options::EPHEMERAL)];
    let filter = key("filter", Shape::choice("filter", &filters), "The children to list; all by default.");
    match extension {
        Extension::FilteredList => vec![filter],
        Extension::ListWithData => vec![
            filter,
            flag("with_stats", "Also returns each child's stat."),
            flag("with_data", "Also returns each child's data."),
        ],
        Extension::ListRecursive => vec![limit("The number of paths at which the list ends; none by default.")],
        Extension::CreateIfNotExists => vec![
            key("data", Shape::Text, "The data; empty by default."),
            flag("ephemeral", "The znode ends with the session."),
            flag("sequential", "Asks for a sequential znode, which is invalid here."),
        ],
        Extension::TryRemove => vec![version("The version that the znode must have to be deleted; any by default.")],
        Extension::RemoveRecursive => vec![limit("The most znodes that may be deleted; any number by default.")],
        Extension::CheckNotExists => vec![version("The check also succeeds if the znode has another version.")],
        Extension::CheckStat => {
            let field = |name| {
                let is_long = name == "ephemeral_owner" || ["zxid", "time"].iter().any(|end| str::ends_with(name, end));
                let shape = if is_long { Shape::Int(i64::MIN, i64::MAX) } else { int32(i32::MIN) };
                key(name, shape, "The value that this field must have.")
            };
            vec![
                version("The version that the znode must have; any by default."),
                key("stat", Shape::Object(STAT_FIELDS.map(field).into()), "The fields to compare; none by default."),
            ]
        }
    }
}

const fn has_options(extension: Extension) -> bool {
    matches!(extension, Extension::FilteredList | Extension::ListWithData | Extension::CreateIfNotExists)
}

/// Returns the data and the version that hold the arguments of a valid entry.
pub(super) fn lower(extension: Extension, step: &Value) -> (String, i32) {
    let data = match step["stat"].as_object() {
        Some(_) => stat_text(STAT_FIELDS.into_iter().filter_map(|name| Some((name, step["stat"][name].as_i64()?)))),
        None => step["data"].as_str().unwrap_or_default().to_owned(),
    };
    if !has_options(extension) {
        return (data, step["version"].as_i64().unwrap_or(-1) as i32);
    }
    let switches: i32 = SWITCHES.iter().filter(|(name, _)| step[name] == true).map(|(_, bit)| bit).sum();
    (data, switches | step["filter"].as_i64().unwrap_or(0) as i32)
}

/// Adds the arguments of an operation to its entry. The writer skips the keys that the operation does not take.
pub(super) fn raise(extension: Extension, (data, version): (&str, i32), step: &mut Value) {
    let has = |option| has_options(extension) && options::has(version, option);
    step["data"] = json!(Some(data).filter(|data| !data.is_empty()));
    step["version"] = json!(Some(version).filter(|version| *version != -1));
    step["filter"] = json!([options::EPHEMERAL, options::PERSISTENT].into_iter().find(|filter| has(*filter)));
    for (name, bit) in SWITCHES {
        step[name] = json!(has(bit).then_some(true));
    }
    if extension == Extension::CheckStat && !data.is_empty() {
        step["stat"] = parse_stat_text(data).collect();
    }
}
