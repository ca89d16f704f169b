//! Upper limits for the numbers in a scenario file. Larger values would exhaust time or memory, or overflow the clock.

use serde_json::Value;

use super::validate::FieldError;

/// The maximum duration, in µs (about 11.5 days).
const MAX_US: i64 = 1_000_000_000_000;
/// The maximum number of ticks.
const MAX_TICKS: i64 = 10_000_000;
/// The maximum size of data held in memory, in bytes.
const MAX_BYTES: i64 = 1 << 30;

/// The name of a definition in `scenarios/schema.json`, the paths at which it occurs in a file, and the maximum
/// absolute value of each numeric field. For a list or map, the limit applies to each element.
#[doc(hidden)]
pub type Bound = (&'static str, &'static [&'static str], &'static [(&'static str, i64)]);

/// The limits for all numeric fields of a scenario.
#[doc(hidden)]
pub const BOUNDS: &[Bound] = &[
    (
        "Topology",
        &["topology"],
        &[("voters", 10_000), ("observers", 10_000), ("clients", 10_000), ("attachable", 254), ("weights", 1000)],
    ),
    ("InitialDisk", &["topology.initial.*"], &[("acc", 2_000_000_000), ("cur", 2_000_000_000)]),
    (
        "Timing",
        &["timing"],
        &[
            ("tick_ms", 60_000),
            ("initLimit", 100_000),
            ("syncLimit", 100_000),
            ("session_ms", 1_000_000_000),
            ("fault_ticks", MAX_TICKS),
            ("max_ticks", MAX_TICKS),
            ("snap_count", 1_000_000_000),
            ("window", 1_000_000_000),
            ("epoch_len", u32::MAX as i64 - 1),
            ("never_used_ticks", MAX_TICKS),
        ],
    ),
    (
        "Dist",
        &["network.delay", "network.links[].delay", "disk.write", "disk.fsync"],
        &[("us", MAX_US), ("min_us", MAX_US), ("max_us", MAX_US), ("mean_us", MAX_US)],
    ),
    ("DiskSpec", &["disk"], &[("sector", 1 << 20)]),
    (
        "Limits",
        &["limits"],
        &[
            ("log_size", MAX_BYTES),
            ("prealloc", 64 << 20),
            ("purge_ticks", MAX_TICKS),
            ("retain", 1_000_000),
            ("chunk", MAX_BYTES),
            ("snapshot_log_permille", 1_000_000_000),
            ("snapshot_pace", MAX_BYTES),
            ("snap_chunk", MAX_BYTES),
            ("max_snap_syncs", 1_000_000),
            ("max_diff_syncs", 1_000_000),
            ("diff_log_permille", 1_000_000_000),
            ("window_bytes", MAX_BYTES),
            ("learner_queue", MAX_BYTES),
            ("client_output", MAX_BYTES),
            ("outstanding", 1_000_000),
            ("max_connections", 1_000_000),
            ("connections_of_address", 1_000_000),
            ("requests", 1_000_000),
            ("request_wait_ms", 1_000_000),
            ("connect_tokens", 1_000_000),
            ("connect_fill_ms", 1_000_000),
            ("connect_freeze_ms", 1_000_000),
        ],
    ),
    ("Generator", &["faults.generate[]"], &[("rate_per_h", 10_000_000), ("hold_ticks", MAX_TICKS)]),
    (
        "Explicit",
        &["faults.explicit[]"],
        &[("id", 1_000_000_000), ("hold_ms", 1_000_000_000_000), ("value", 1_000_000_000_000)],
    ),
    (
        "Generate",
        &["workload.generate"],
        &[
            ("mix", 1_000_000),
            ("paths", 100_000),
            ("rate", 1_000_000),
            ("ops", 100_000_000),
            ("data_max", 1 << 20),
            ("pipeline", 10_000),
            ("min_commits", 1_000_000_000),
            ("hasty", 1000),
            ("lingering", 1000),
        ],
    ),
];

/// Returns an error for the first number in the file that exceeds its limit.
pub(super) fn check(file: &Value) -> Result<(), FieldError> {
    for (_, places, keys) in BOUNDS {
        for place in *places {
            let parts: Vec<&str> = place.split('.').collect();
            each(file, &parts, String::new(), &mut |object, path| {
                keys.iter().try_for_each(|(key, max)| match object.get(*key) {
                    Some(value) => within(value, *max, format!("{path}.{key}")),
                    None => Ok(()),
                })
            })?;
        }
    }
    Ok(())
}

type Visit<'a> = &'a mut dyn FnMut(&Value, &str) -> Result<(), FieldError>;

/// Visits every value that matches the path `parts`, where `x[]` matches each element of a list and `*` each entry of a
/// map.
pub(super) fn each(value: &Value, parts: &[&str], path: String, visit: Visit<'_>) -> Result<(), FieldError> {
    let Some((part, rest)) = parts.split_first() else { return visit(value, &path) };
    let below = |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    if *part == "*" {
        let entries = value.as_object().into_iter().flatten();
        return entries.map(|(key, value)| (below(key), value)).try_for_each(|(p, v)| each(v, rest, p, visit));
    }
    let key = part.trim_end_matches("[]");
    let Some(inner) = value.get(key) else { return Ok(()) };
    if key.len() == part.len() {
        return each(inner, rest, below(key), visit);
    }
    let entries = inner.as_array().into_iter().flatten().enumerate();
    entries.map(|(i, v)| (format!("{}[{i}]", below(key)), v)).try_for_each(|(p, v)| each(v, rest, p, visit))
}

fn within(value: &Value, max: i64, field: String) -> Result<(), FieldError> {
    match value {
        Value::Array(list) => {
            list.iter().enumerate().try_for_each(|(i, value)| within(value, max, format!("{field}[{i}]")))
        }
        Value::Object(map) => map.iter().try_for_each(|(key, value)| within(value, max, format!("{field}.{key}"))),
        Value::Number(n) => match (n.as_i64(), n.as_u64()) {
            (None, Some(_)) => Err((field, format!("{n} is too large; the maximum is {max}"))),
            (Some(amount), _) if amount > max => Err((field, format!("{n} is too large; the maximum is {max}"))),
            (Some(amount), _) if amount < -max => Err((field, format!("{n} is too small; the minimum is -{max}"))),
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}
