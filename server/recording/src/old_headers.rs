//! Converts the headers of earlier recording formats to the JSON of the current one.
//!
//! Formats 2 and 3 hold the structs of their release as `postcard` wrote them: values without names. The tables here
//! record that layout and must never change.

use serde_json::{Map, Value, json};

use crate::codec::Reader;

/// How a value is encoded.
enum Layout {
    Bool,
    Byte,
    Unsigned,
    Signed,
    Text,
    /// The index of one of these space-separated variant names.
    Enum(&'static str),
    Optional(&'static Self),
    List(&'static Self),
    Pair(&'static Self, &'static Self),
    /// A struct, given as groups of space-separated field names that share a layout.
    Struct(&'static [(&'static str, Self)]),
    /// Fields that format 2 lacks.
    Format3(&'static Self),
}

use Layout::{Bool, Byte, Enum, Format3, List, Optional, Pair, Signed, Struct, Text, Unsigned};

const HEADER: Layout = Struct(&[
    ("version", Text),
    ("build", Unsigned),
    ("begins", Enum("Start Image Middle")),
    ("steps_before digest", Unsigned),
    ("now", Struct(&[("mono_ms wall_ms", Signed)])),
    ("config", CONFIG),
]);

const CONFIG: Layout = Struct(&[
    ("sid", Signed),
    ("ensemble", Optional(&CONFIGURATION)),
    ("kind", MEMBER_KIND),
    ("timing", TIMING),
    ("limits", LIMITS),
    ("storage", STORAGE),
    ("features", FEATURES),
    ("observer_port", Format3(&Optional(&Unsigned))),
    ("quorum_logins", Format3(&Optional(&Pair(&Byte, &Bool)))),
    ("seed", Unsigned),
    ("trace", Bool),
]);

const CONFIGURATION: Layout = Struct(&[
    ("ensemble", Struct(&[("members", List(&MEMBER)), ("version", Signed)])),
    ("text", List(&Byte)),
    ("superseded", Format3(&Bool)),
]);

const MEMBER_KIND: Layout = Enum("Participant Observer");

const MEMBER: Layout = Struct(&[
    ("sid", Signed),
    ("quorum election", Text),
    ("client", Optional(&Text)),
    ("kind", MEMBER_KIND),
    ("weight", Signed),
    ("group", Optional(&Signed)),
]);

const TIMING: Layout = Struct(&[
    ("tick_ms init_limit sync_limit connect_limit min_session_ms max_session_ms cnx_timeout_ms", Signed),
    ("min_notification_ms max_notification_ms leader_connect_retry_ms observer_delay_ms", Signed),
    ("sessionless_ms container_check_ms container_never_used_ms", Signed),
    ("container_max_per_minute", Unsigned),
]);

const LIMITS: Layout = Struct(&[
    ("frame_max frame_extra max_client_cnxns max_cnxns", Unsigned),
    ("connects", CONNECT_THROTTLE),
    ("outstanding epoch_len window_count window_bytes learner_queue_bytes client_output_bytes", Unsigned),
    ("snap_chunk_bytes max_snap_syncs max_diff_syncs", Unsigned),
    ("requests", Struct(&[("max_requests", Unsigned), ("wait_ms", Signed), ("drop_late", Bool)])),
]);

const CONNECT_THROTTLE: Layout = Struct(&[
    ("tokens", Unsigned),
    ("fill_ms", Signed),
    ("fill_count", Unsigned),
    ("freeze_ms", Signed),
    ("drop_increase_ppm drop_decrease_ppm decrease_ppm global_weight local_weight renew_weight", Unsigned),
]);

const STORAGE: Layout = Struct(&[
    ("snap_count", Unsigned),
    ("snapshot_log_permille small_snapshot snapshot_pace", Format3(&Unsigned)),
    ("snap_size_bytes prealloc_bytes", Unsigned),
    ("force_sync", Bool),
    ("log_size_limit retain_count", Unsigned),
    ("purge_interval_ms", Signed),
    ("trust_empty autocreate", Bool),
    ("compression", Enum("None Gzip Snappy")),
    ("observer_sync", Bool),
    ("snapshot_size_factor_permille", Signed),
    ("chunk_bytes", Unsigned),
]);

const FEATURES: Layout = Struct(&[
    ("extended_types emulate_353 enforce_quota tree_digest read_only_mode leader_serves", Bool),
    ("local_sessions local_sessions_upgrading", Bool),
    ("four_letter_words", List(&Text)),
    ("auth", AUTH),
    ("reconfig lone_voter", Format3(&Bool)),
]);

const DIGEST_ALGORITHM: Layout = Enum(
    "Sha1 Sha224 Sha256 Sha384 Sha512 Sha512Over224 Sha512Over256 Md2 Md5 Sha3Over224 Sha3Over256 Sha3Over384 Sha3Over512",
);

const AUTH: Layout = Struct(&[
    ("skip_acl digest", Bool),
    ("digest_algorithm", DIGEST_ALGORITHM),
    ("super_digest", Optional(&Text)),
    ("x509", Bool),
    ("x509_super", Optional(&Text)),
    ("sasl", Bool),
    ("sasl_logins sasl_may_fail", Format3(&Bool)),
    ("sasl_super", Format3(&List(&Text))),
    ("ensemble_names", Format3(&Optional(&List(&Text)))),
    ("enforced", List(&Text)),
    ("eager_check", Bool),
]);

/// Converts the body of a header frame to JSON. Returns `None` if it does not have the layout of `format`.
pub(super) fn from_postcard(format: u8, body: &[u8]) -> Option<Value> {
    let mut reader = Reader(body);
    let mut header = read(&HEADER, format, &mut reader)?;
    if format == 2 {
        // That release neither delayed nor paced snapshots.
        header["config"]["storage"]["snapshot_log_permille"] = 0.into();
        header["config"]["storage"]["snapshot_pace"] = 0.into();
    } else if !reader.0.is_empty() {
        header["proposed"] = read(&CONFIGURATION, format, &mut reader)?;
    }
    reader.0.is_empty().then_some(header)
}

/// Moves the settings that formats 2 to 6 keep beside `config` into it. A mechanism whose setting is missing did not
/// exist yet, so it is off.
pub(super) fn with_one_config(header: Value) -> Value {
    let mut all = json!({
        "config": { "timing": { "failover_hold_ms": 0 } },
        "options": {
            "leader_timeout_ms": 0, "file_check_interval_ms": 0, "scrub_interval_ms": 0, "keeper_dialect": true,
            "transfers_on_slow_disk": true, "budget_error": "QuotaExceeded"
        }
    });
    overlay(&mut all, header);
    let of = |name: &str| &all["options"][name];
    let moved = json!({ "config": {
        "proposed": all["proposed"],
        "join": of("join"),
        "timing": { "leader_timeout_ms": of("leader_timeout_ms") },
        "storage": {
            "file_check_interval_ms": of("file_check_interval_ms"), "scrub_interval_ms": of("scrub_interval_ms")
        },
        "features": {
            "keeper_dialect": of("keeper_dialect"), "transfers_on_slow_disk": of("transfers_on_slow_disk"),
            "budget_error": of("budget_error")
        }
    }});
    overlay(&mut all, moved);
    all
}

/// Replaces the values of `base` with those of `top`, and keeps the fields that `top` lacks.
pub(super) fn overlay(base: &mut Value, top: Value) {
    match (base, top) {
        (Value::Object(base), Value::Object(top)) => {
            for (name, value) in top {
                overlay(base.entry(name).or_insert(Value::Null), value);
            }
        }
        (base, top) => *base = top,
    }
}

fn read(layout: &Layout, format: u8, reader: &mut Reader<'_>) -> Option<Value> {
    Some(match layout {
        Bool => (reader.byte().filter(|byte| *byte < 2)? == 1).into(),
        Byte => reader.byte()?.into(),
        Unsigned => reader.number()?.into(),
        Signed => reader.signed()?.into(),
        Text => reader.text()?.into(),
        Enum(names) => names.split(' ').nth(reader.number()?.try_into().ok()?)?.into(),
        Optional(inner) => match reader.byte()? {
            0 => Value::Null,
            1 => read(inner, format, reader)?,
            _ => return None,
        },
        List(inner) => (0..reader.number()?).map(|_| read(inner, format, reader)).collect::<Option<_>>()?,
        Pair(first, second) => json!([read(first, format, reader)?, read(second, format, reader)?]),
        Struct(runs) => {
            let mut fields = Map::new();
            for (names, layout) in runs.iter().filter(|(_, layout)| format >= 3 || !matches!(layout, Format3(_))) {
                for name in names.split(' ') {
                    fields.insert(name.to_owned(), read(layout, format, reader)?);
                }
            }
            fields.into()
        }
        Format3(inner) => read(inner, format, reader)?,
    })
}
