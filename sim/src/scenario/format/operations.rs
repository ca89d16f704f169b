//! Describes the entries of `operations`, and converts them to and from [`ExplicitOp`].

use serde_json::{Value, json};

use super::faults::{KeyError, time};
use super::read::shown;
use super::shape::{Hosts, Key, Shape, TAG, Unit, Variant, key};
use super::{keeper, repeat};
use crate::base::names::{host_name, server};
use crate::check::answer::RESULTS;
use crate::check::assertion::{self, Assertion};
use crate::spec::workload::{
    AclKind, Create, Extension, Kind, LEAVING, Lifetime, Op, Part, ReadPart, WatchMode, Watched,
};
use crate::spec::{At, ExplicitOp};

const ACLS: &[(&str, AclKind)] = &[
    ("open", AclKind::All),
    ("no-write", AclKind::NoWrite),
    ("creator", AclKind::Creator),
    ("world-readable", AclKind::WorldReadable),
    ("other-user", AclKind::OtherUser),
    ("all-addresses", AclKind::Addresses),
    ("few-addresses", AclKind::FewAddresses),
    ("long", AclKind::Long),
    ("duplicates", AclKind::Repeated),
    ("invalid", AclKind::Invalid),
    ("empty", AclKind::Empty),
    ("null", AclKind::Null),
];

/// The creates whose opcode and flag do not match.
const INVALID_CREATES: &[(&str, Lifetime)] = &[
    ("ttl-without-flag", Lifetime::TtlWithoutFlag),
    ("container-flag", Lifetime::ContainerFlag),
    ("ttl-flag", Lifetime::TtlFlag),
    ("unknown-flag", Lifetime::UnknownFlag),
];

/// The less usual creates in a multi.
const CREATE_FORMS: &[(&str, Part)] = &[
    ("create2", Part::Create2),
    ("container", Part::Container),
    ("ttl", Part::Ttl),
    ("ttl-with-unknown-flag", Part::TtlOfUnknownFlag),
    ("ttl-without-flag", Part::TtlWithoutFlag),
    ("unknown-flag", Part::UnknownFlag),
    ("container-flag", Part::ContainerFlag),
];

const PARTS: &[(&str, Part)] = &[
    ("create", Part::Create),
    ("set", Part::Set),
    ("delete", Part::Delete),
    ("check", Part::Check),
    ("get", Part::Read),
    ("impossible-set", Part::SetImpossible),
];

const READ_PARTS: &[(&str, ReadPart)] = &[
    ("get", ReadPart::Get),
    ("children", ReadPart::List),
    ("exists", ReadPart::Exists),
    ("set", ReadPart::Set),
    ("get-null-path", ReadPart::NullPath),
    ("children-with-stat", ReadPart::Children),
];

const WATCHES: &[(&str, Watched)] = &[
    ("data", Watched::Data),
    ("exists", Watched::Exist),
    ("children", Watched::Child),
    ("persistent", Watched::Persistent),
    ("recursive", Watched::Recursive),
];

/// The roles in a reconfiguration, with their letters in [`crate::spec::workload`].
const MEMBERS: &[(&str, &str)] = &[
    ("voter", "v"),
    ("observer", "o"),
    ("voter-on-other-ports", "V"),
    ("observer-on-other-ports", "O"),
    ("voter-of-weight-0", "0"),
    ("voter-of-weight-2", "2"),
    ("voter-of-weight-3", "3"),
    ("voter-in-group-2", "b"),
    ("voter-in-group-3", "c"),
];

/// The watch type that matches every watch.
const ANY_WATCH: i32 = 3;

/// The character of which the data of a given `size` consists.
const FILLER: &str = "x";
/// The largest `size`.
const MAX_SIZE: i64 = 16 << 20;
/// Filler data of this length or more is written as its size.
const MIN_WRITTEN_SIZE: usize = 64;

fn names<T>(what: &'static str, table: &[(&'static str, T)]) -> Shape {
    Shape::words(what, table.iter().map(|(name, _)| *name))
}

fn meaning<T: Copy>(table: &[(&str, T)], name: &Value) -> Option<T> {
    table.iter().find(|(known, _)| name == known).map(|(_, meaning)| *meaning)
}

fn name_in<T: PartialEq>(table: &[(&'static str, T)], meaning: &T) -> Option<&'static str> {
    table.iter().find(|(_, known)| known == meaning).map(|(name, _)| *name)
}

/// Returns the operation of Keeper's dialect that an entry names.
fn extension_of(entry: &Value) -> Option<Extension> {
    keeper::OPERATIONS.iter().find(|row| entry[TAG] == row.0).map(|row| row.1)
}

/// Returns the entry for an operation of Keeper's dialect inside a multi or multi-read.
fn raise_extension(extension: Extension, arguments: (&str, i32)) -> Value {
    let mut part = json!({TAG: keeper::OPERATIONS.iter().find(|row| row.1 == extension).map(|row| row.0)});
    keeper::raise(extension, arguments, &mut part);
    part
}

fn int32() -> Shape {
    Shape::Int(i32::MIN.into(), i32::MAX.into())
}

fn flag(name: &'static str, doc: &'static str) -> Key {
    key(name, Shape::Bool, doc)
}

fn version() -> Key {
    key("version", int32(), "The version that the znode must have; any by default.")
}

/// The key `expect`, for an operation whose answer has these details.
fn expect(details: &[&str]) -> Key {
    let one = || Shape::words("result", RESULTS.iter().map(|(_, name)| *name)).named("Result");
    let alone = |list: &Value| list.get(1).is_none().then(|| list[0].clone());
    let results = || one().mapped(|name| json!([name]), alone).or(one().list());
    let keys = [
        key("result", results(), "The result, or a list of acceptable results; ok by default."),
        key("data", Shape::Text, "The data that is read."),
        key("version", int32(), "The znode's version in the answer."),
        key("children", Shape::Text.list(), "All names, in any order."),
        key("path", Shape::Text, "The path of the created znode."),
    ];
    let keys = keys.into_iter().filter(|key| key.name == "result" || details.contains(&key.name)).collect();
    let only_result = |answer: &Value| {
        (answer.as_object()?.len() == 1 && answer["result"].is_array()).then(|| answer["result"].clone())
    };
    let shape = results().mapped(|results| json!({"result": results}), only_result).or(Shape::Object(keys));
    key("expect", shape, "The expected answer.")
}

/// The shapes of the entries of a multi, a multi-read and a set-watches.
fn part_shapes() -> [Shape; 3] {
    let path = || key("path", Shape::Text, "The znode.").required();
    let data = || key("data", Shape::Text, "The data; empty by default.");
    let write = |(name, part): &(&'static str, Part)| {
        let keys = match part {
            Part::Create => vec![
                path(),
                data(),
                flag("ephemeral", "The znode ends with the session."),
                flag("sequential", "A number is appended to the name."),
                key("form", names("form", CREATE_FORMS), "Another kind of create request."),
            ],
            Part::Set => vec![path(), data(), version()],
            Part::Delete | Part::Check => vec![path(), version()],
            _ => vec![path()],
        };
        Variant { name, doc: "One operation of the multi.", keys }
    };
    let read = |(name, _): &(&'static str, ReadPart)| Variant { name, doc: "One read.", keys: vec![path()] };
    let watch = |(name, _): &(&'static str, Watched)| Variant { name, doc: "One watch.", keys: vec![path()] };
    let extensions = |lists: bool| {
        let rows = keeper::OPERATIONS.iter().filter(move |row| keeper::is_list(row.1) == lists);
        rows.map(|(name, extension, doc)| Variant {
            name,
            doc,
            keys: [vec![path()], keeper::keys(*extension)].concat(),
        })
    };
    [
        Shape::Tagged("operation", PARTS.iter().map(write).chain(extensions(false)).collect()),
        Shape::Tagged("operation", READ_PARTS.iter().map(read).chain(extensions(true)).collect()),
        Shape::Tagged("kind of watch", WATCHES.iter().map(watch).collect()),
    ]
}

/// A value of `do` with its kind of operation, its description, and its keys besides `at` and `client`.
type Row = (&'static str, Kind, &'static str, Vec<Key>);

fn rows() -> Vec<Row> {
    let malformed = || flag("malformed", "Allows an invalid or null path, to see how the server rejects it.");
    let on_path = |more: &[Key], details: &[&str]| {
        let path = key("path", Shape::Text.or(Shape::Null), "The znode.").required();
        [&[path], more, &[malformed(), expect(details)]].concat()
    };
    let text = |name, lowered, doc| key(name, Shape::Text, doc).to(lowered);
    let data = || key("data", Shape::Text.or(Shape::Null), "The data; empty by default.");
    let size = || key("size", Shape::Int(0, MAX_SIZE), "Instead of data: this many bytes.");
    let watch = || flag("watch", "Sets a watch.");
    let acl = || key("acl", names("ACL", ACLS), "The znode's ACL; open by default.");
    let create = [
        data(),
        size(),
        flag("ephemeral", "The znode ends with the session."),
        flag("sequential", "A number is appended to the name."),
        flag("container", "The znode is deleted after its last child."),
        key("ttl", Shape::Duration(Unit::Ms, i32::MIN.into(), i32::MAX.into()), "The znode's time to live."),
        acl(),
        flag("create2", "Uses the request that also returns a stat."),
        key("invalid", names("form", INVALID_CREATES), "Sends a flag that does not match the request."),
    ];
    let types = [("any", ANY_WATCH), ("children", 1), ("data", 2), ("persistent", 4), ("recursive", 5)];
    let watch_type =
        || key("type", Shape::choice("type", &types).or(int32()), "The watches; any by default.").to("version");
    let modes = [flag("recursive", "Also watches all descendants."), key("mode", int32(), "A raw watch mode.")];
    let [writes, reads, watches] = part_shapes();
    let list = |name, shape: Shape, more: &[Key]| {
        [&[key(name, shape.list(), "The parts, in order.").to("parts").required()], more, &[malformed(), expect(&[])]]
            .concat()
    };
    let of_reads = [
        text("data", "data", "The data of any set, which is invalid here."),
        version(),
        flag("watch", "Each read asks for a watch, which only Keeper's dialect sets."),
    ];
    let seen = key("zxid", Shape::Int(i64::MIN, i64::MAX), "The last zxid that the client has seen.");
    let members = Shape::map(Shape::Hosts(Hosts::Member), Shape::choice("role", MEMBERS));
    let reconfig = vec![
        key("members", members, "The role of each server in the new configuration."),
        text("joining", "joining", "A line server.N=… to add to the configuration."),
        text("leaving", "leaving", "The ids of the servers to remove, separated by commas."),
        version(),
        expect(&[]),
    ];
    let auth = vec![
        key("scheme", Shape::Text.or(Shape::Null), "The scheme, such as digest.").to("path").required(),
        key("credentials", Shape::Text.or(Shape::Null), "For digest, user:password.").to("data"),
        expect(&[]),
    ];
    let opcode = key("opcode", int32(), "The opcode.").to("version").required();
    let node = |hosts| vec![key("node", Shape::Hosts(hosts), "The server.").to("path").required()];
    let extensions = keeper::OPERATIONS.iter().map(|(name, extension, doc)| {
        let mut keys = keeper::keys(*extension);
        keys.extend(matches!(extension, Extension::FilteredList | Extension::ListWithData).then(watch));
        let path = key("path", Shape::Text, "The znode.").required();
        let details: &[&str] = if keeper::is_list(*extension) { &["children"] } else { &[] };
        (*name, Kind::Keeper(*extension), *doc, [vec![path], keys, vec![malformed(), expect(details)]].concat())
    });
    let events = Shape::Int(0, i32::MAX.into()).or(Shape::Text.list());
    let events = key("events", events, r#"Their number, or all of them in order, such as ["changed /a"]."#).required();
    let max = key("max", Shape::Duration(Unit::Ms, 0, i32::MAX.into()), "The longest wait.").to("version").required();
    let mut rows = vec![
        // These two send no request. An operation of their kind is named by the last row that has it.
        (assertion::EVENTS, Kind::Move, "Checks the client's watch events since its previous check.", vec![events]),
        (assertion::LATENCY, Kind::Move, "Checks the client's slowest request since its previous check.", vec![max]),
        ("create", Kind::Create(Create::PLAIN), "Creates a znode.", on_path(&create, &["path"])),
        ("set", Kind::Set, "Replaces a znode's data.", on_path(&[data(), size(), version()], &["version"])),
        ("delete", Kind::Delete, "Deletes a znode.", on_path(&[version()], &[])),
        ("get", Kind::Get, "Reads a znode's data.", on_path(&[watch()], &["data", "version"])),
        ("exists", Kind::Exists, "Answers ok or no-node.", on_path(&[watch()], &["version"])),
        ("children", Kind::Children, "Lists a znode's children.", on_path(&[watch()], &["children"])),
        ("sync", Kind::Sync, "Waits until the client's server has caught up with the leader.", on_path(&[], &[])),
        ("multi", Kind::Multi(Vec::new()), "Applies several writes, or none.", list("ops", writes, &[])),
        (ExplicitOp::CONNECT, Kind::Move, "Moves the client and its session to a server.", node(Hosts::Server)),
        ("close", Kind::Close, "Closes the session. The client does nothing more.", vec![expect(&[])]),
        ("renew", Kind::Renew, "Closes the session and opens a new one.", vec![expect(&[])]),
        ("attach", Kind::Attach, "All later connections go to this server.", node(Hosts::ServerName)),
        ("move", Kind::Move, "Closes the connection and connects again.", vec![]),
        ("nap", Kind::Nap, "Stays silent for about one session timeout.", vec![]),
        ("list", Kind::List, "Lists a znode's children without its stat.", on_path(&[watch()], &["children"])),
        ("count", Kind::Count, "Counts a znode's descendants.", on_path(&[], &[])),
        ("ephemerals", Kind::Ephemerals, "Lists the session's znodes with a prefix.", on_path(&[], &["children"])),
        ("multi-read", Kind::MultiRead(Vec::new()), "Makes several reads.", list("ops", reads, &of_reads)),
        ("check", Kind::Check, "Checks a version, which is valid only in a multi.", on_path(&[version()], &[])),
        ("get-acl", Kind::GetAcl, "Reads a znode's ACL.", on_path(&[], &[])),
        ("set-acl", Kind::SetAcl(AclKind::All), "Replaces a znode's ACL.", on_path(&[acl(), version()], &[])),
        ("add-watch", Kind::AddWatch(WatchMode::Persistent), "Adds a persistent watch.", on_path(&modes, &[])),
        ("check-watches", Kind::CheckWatches, "Asks whether a watch is set.", on_path(&[watch_type()], &[])),
        ("remove-watches", Kind::RemoveWatches, "Removes watches.", on_path(&[watch_type()], &[])),
        ("set-watches", Kind::SetWatches(Vec::new()), "Restores watches.", list("watches", watches, &[seen])),
        ("auth", Kind::Auth, "Adds credentials to the connection.", auth),
        ("sasl", Kind::Sasl, "Sends a SASL token.", vec![text("token", "data", "The token."), expect(&[])]),
        ("who-am-i", Kind::WhoAmI, "Lists the connection's identities.", vec![expect(&[])]),
        ("reconfig", Kind::Reconfig, "Changes the members of the ensemble.", reconfig),
        ("raw", Kind::Raw, "Sends any bytes.", vec![opcode, text("body", "data", "In hexadecimal."), expect(&[])]),
    ];
    rows.extend(extensions);
    rows
}

static ROWS: std::sync::LazyLock<Vec<Row>> = std::sync::LazyLock::new(rows);

/// The shape of one entry of `operations`.
pub(super) fn shape() -> Shape {
    let variant = |(name, _, doc, keys): &Row| {
        let at = key("at", time(), "When the client sends the request, or later if it is not connected.").required();
        let client = key("client", Shape::Hosts(Hosts::Client), "The client, a list of clients, or all; 1 by default.");
        Variant {
            name,
            doc,
            keys: [at, client].into_iter().chain(keys.iter().cloned()).chain([repeat::key()]).collect(),
        }
    };
    Shape::Tagged("operation", ROWS.iter().map(variant).collect())
}

pub(super) fn is_operation(name: &str) -> bool {
    ROWS.iter().any(|row| row.0 == name)
}

/// Returns the value of `do` for an operation.
pub(in crate::scenario) fn name_of(explicit: &ExplicitOp) -> &'static str {
    let Some(op) = Op::from_explicit(explicit) else {
        return ROWS.iter().find(|row| row.0 == explicit.op).map_or(ExplicitOp::CONNECT, |row| row.0);
    };
    ROWS.iter().rfind(|row| row.1.is_like(&op.kind)).map_or(ExplicitOp::CONNECT, |row| row.0)
}

/// Returns why `path` cannot name a znode.
pub(super) fn path_error(path: &str) -> Option<&'static str> {
    let Some(names) = path.strip_prefix('/') else { return Some(r#"a path must start with "/""#) };
    if !names.is_empty() && names.split('/').any(|name| ["", ".", ".."].contains(&name)) {
        return Some(r#"a path must not end with "/", or contain "//", "/./" or "/../""#);
    }
    path.contains(char::is_control).then_some("a path must not contain control characters")
}

/// Returns the first invalid path of an entry, with its key.
fn invalid_path(step: &Value) -> Option<(&'static str, &'static str)> {
    let error = |step: &Value| match step.get("path")?.as_str() {
        // The number completes the name of a sequential znode.
        Some(path) if step["sequential"] == true => path_error(&format!("{path}0")),
        Some(path) => path_error(path),
        None => Some("the path is null"),
    };
    let row =
        ROWS.iter().find(|row| step[TAG] == row.0).filter(|row| row.3.iter().any(|key| key.name == "malformed"))?;
    let parts = step["parts"].as_array().into_iter().flatten();
    Some((row.3[0].name, std::iter::once(step).chain(parts).find_map(error)?))
}

fn lower_create(step: &Value) -> Result<Create, KeyError> {
    let is_on = |name: &str| step[name] == true;
    let life = match meaning(INVALID_CREATES, &step["invalid"]) {
        Some(life) => life,
        None if is_on("container") => Lifetime::Container,
        None if step["ttl"].is_number() => Lifetime::Ttl,
        None => Lifetime::Plain,
    };
    let given = |name: &&str| is_on(name) || step[*name].is_number();
    let mut unused = ["ephemeral", "sequential", "container", "ttl", "create2"].into_iter().filter(given);
    if let Some(name) = unused.find(|name| !create_options(life).contains(name)) {
        let other =
            ["invalid", "container", "ttl"].into_iter().find(|other| step.get(other).is_some_and(|v| v != false));
        return Err((name, format!("cannot be combined with {:?}", other.unwrap_or_default())));
    }
    Ok(Create {
        ephemeral: is_on("ephemeral"),
        sequential: is_on("sequential"),
        create2: is_on("create2"),
        life,
        allow_invalid_ttl: step["ttl"].as_i64().is_some_and(|ttl| ttl < 1),
        acl_kind: meaning(ACLS, &step["acl"]).unwrap_or(AclKind::All),
    })
}

/// Returns the keys that affect the request for a znode with this lifetime.
const fn create_options(life: Lifetime) -> &'static [&'static str] {
    match life {
        Lifetime::Plain => &["ephemeral", "sequential", "create2"],
        Lifetime::Container => &["container", "ephemeral", "sequential"],
        Lifetime::Ttl => &["ttl", "sequential"],
        Lifetime::TtlWithoutFlag => &["ttl", "ephemeral", "sequential"],
        _ => &["create2"],
    }
}

fn lower_part(part: &Value) -> Result<Part, KeyError> {
    if let Some(extension) = extension_of(part) {
        return Ok(Part::Keeper(extension));
    }
    Ok(match (meaning(CREATE_FORMS, &part["form"]), part["ephemeral"] == true, part["sequential"] == true) {
        (Some(form), false, false) => form,
        (Some(_), ..) => return Err(("ops", r#""form" cannot be combined with "ephemeral" or "sequential""#.into())),
        (None, true, true) => Part::EphemeralSequential,
        (None, true, false) => Part::Ephemeral,
        (None, false, true) => Part::Sequential,
        (None, false, false) => meaning(PARTS, &part[TAG]).unwrap_or(Part::Create),
    })
}

fn lower_members(step: &Value) -> Result<String, KeyError> {
    match (step["members"].as_object(), step["joining"].as_str(), step["leaving"].as_str()) {
        (None, None, Some(ids)) => Ok(format!("{LEAVING}{ids}")),
        (None, Some(line), None) if line.contains('=') && !line.starts_with(LEAVING) => Ok(line.into()),
        (None, Some(_), None) => Err(("joining", r#"expected a line such as "server.4=s4:2888:3888;2181""#.into())),
        (Some(members), None, None) => {
            let count = members.keys().filter_map(|name| server(name)).max().map_or(0, |last| last + 1);
            Ok((0..count).map(|n| members.get(&host_name(n)).and_then(Value::as_str).unwrap_or("-")).collect())
        }
        _ => Err(("", r#"give one of "members", "joining" and "leaving""#.into())),
    }
}

/// Builds the operation for a valid entry.
pub(super) fn lower(step: &Value) -> Result<ExplicitOp, KeyError> {
    let text = |step: &Value, name: &str| step[name].as_str().unwrap_or_default().to_owned();
    let number = |step: &Value, name: &str| step[name].as_i64().map(|n| n as i32);
    if let Some((name, why)) = invalid_path(step).filter(|_| step["malformed"] != true) {
        return Err((name, format!(r#"{why}; to send it anyway, add "malformed": true"#)));
    }
    let at: At = serde_json::from_value(step["at"].clone()).map_err(|e| ("at", e.to_string()))?;
    let client = step["client"].as_str().and_then(|name| name[1..].parse::<usize>().ok()).unwrap_or(1) - 1;
    let Some(row) = ROWS.iter().find(|row| step[TAG] == row.0) else { return Err((TAG, "unknown operation".into())) };
    let mut op = Op {
        data: text(step, "data"),
        version: number(step, "version").or(number(step, "ttl")).unwrap_or(-1),
        watch: step["watch"] == true,
        null_data: step.get("data").is_some_and(Value::is_null),
        null_path: step.get("path").is_some_and(Value::is_null),
        ..Op::new(row.1.clone(), text(step, "path"))
    };
    if let Some(size) = step["size"].as_u64() {
        if step.get("data").is_some() {
            return Err(("size", r#"use either "data" or "size""#.into()));
        }
        op.data = FILLER.repeat(size as usize);
    }
    let parts = step["parts"].as_array().map_or(&[][..], Vec::as_slice);
    if step["parts"].is_array() {
        let paths: Vec<String> = parts.iter().map(|part| text(part, "path")).collect();
        if paths.iter().any(|path| path.contains(',')) {
            return Err((row.3[0].name, "the simulator cannot use a path with a comma in this list".into()));
        }
        op.path = paths.join(",");
    }
    let arguments = |part: &Value| match extension_of(part) {
        Some(extension) => keeper::lower(extension, part),
        None => (text(part, "data"), number(part, "version").unwrap_or(-1)),
    };
    match &mut op.kind {
        Kind::Keeper(_) => (op.data, op.version) = arguments(step),
        Kind::Create(create) => *create = lower_create(step)?,
        Kind::SetAcl(acl) => *acl = meaning(ACLS, &step["acl"]).unwrap_or(AclKind::All),
        Kind::AddWatch(mode) => match (number(step, "mode"), step["recursive"] == true) {
            (Some(_), true) => return Err(("mode", r#"cannot be combined with "recursive""#.into())),
            (Some(raw), false) => (*mode, op.version) = (WatchMode::Version, raw),
            (None, true) => *mode = WatchMode::Recursive,
            (None, false) => {}
        },
        Kind::CheckWatches | Kind::RemoveWatches => op.version = number(step, "version").unwrap_or(ANY_WATCH),
        Kind::Multi(list) => {
            *list = parts.iter().map(lower_part).collect::<Result<_, _>>()?;
            op.parts = parts.iter().map(arguments).collect();
        }
        Kind::MultiRead(list) => {
            let read = |part: &Value| meaning(READ_PARTS, &part[TAG]).or(extension_of(part).map(ReadPart::Keeper));
            *list = parts.iter().filter_map(read).collect();
            if parts.iter().any(|part| extension_of(part).is_some()) {
                op.parts = parts.iter().map(arguments).collect();
            }
        }
        Kind::SetWatches(list) => {
            *list = parts.iter().filter_map(|part| meaning(WATCHES, &part[TAG])).collect();
            op.data = step["zxid"].as_i64().unwrap_or(0).to_string();
        }
        Kind::Reconfig => op.path = lower_members(step)?,
        Kind::Raw if op.data.len() % 2 == 1 || !op.data.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
            return Err(("body", "expected pairs of hexadecimal digits".into()));
        }
        _ => {}
    }
    let explicit = op.explicit(client, at);
    Ok(match row.0 {
        ExplicitOp::CONNECT => ExplicitOp { op: row.0.into(), path: op.path, ..explicit },
        assertion::EVENTS => lower_events(&step["events"])?.stored_in(explicit),
        assertion::LATENCY => Assertion::Latency { max_ms: op.version }.stored_in(explicit),
        _ => explicit,
    })
}

fn lower_events(events: &Value) -> Result<Assertion, KeyError> {
    let Some(list) = events.as_array() else { return Ok(Assertion::EventCount(events.as_i64().unwrap_or(0) as i32)) };
    let is_valid = |event: &str| {
        let known =
            |(kind, path)| assertion::EVENT_NAMES.iter().any(|(_, name)| *name == kind) && path_error(path).is_none();
        event.split_once(' ').is_some_and(known)
    };
    let event = |event: &Value| {
        let kinds = assertion::EVENT_NAMES.map(|(_, name)| name).join(", ");
        let what =
            || format!(r#"{} is not a watch event; write one of {kinds} and a path, as in "changed /a""#, shown(event));
        event.as_str().filter(|event| is_valid(event)).map(String::from).ok_or_else(|| ("events", what()))
    };
    list.iter().map(event).collect::<Result<_, _>>().map(Assertion::Events)
}

/// Builds an object from the entries that have a value.
fn object<const N: usize>(entries: [(&str, Option<Value>); N]) -> Value {
    entries.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

fn when(on: bool) -> Option<Value> {
    on.then_some(Value::Bool(true))
}

fn raise_part(op: &Op, i: usize, part: Part) -> Value {
    let (data, version) = op.arguments(i, part);
    if let Part::Keeper(extension) = part {
        return raise_extension(extension, (data, version));
    }
    let (part, version) = if part == Part::CheckImpossible { (Part::Check, -2) } else { (part, version) };
    object([
        (TAG, Some(name_in(PARTS, &part).unwrap_or("create").into())),
        ("data", (!data.is_empty()).then(|| data.into())),
        ("version", (version != -1).then(|| version.into())),
        ("ephemeral", when(matches!(part, Part::Ephemeral | Part::EphemeralSequential))),
        ("sequential", when(matches!(part, Part::Sequential | Part::EphemeralSequential))),
        ("form", name_in(CREATE_FORMS, &part).map(Value::from)),
    ])
}

/// Returns the lowered form of an operation, which the writer turns into text. The writer skips the keys that the
/// operation does not take.
pub(super) fn raise(explicit: &ExplicitOp) -> Value {
    let op = Op::from_explicit(explicit).unwrap_or_else(|| Op::new(Kind::Move, &*explicit.path));
    let mut step = object([
        ("at", Some(json!(explicit.at))),
        ("client", Some(format!("c{}", explicit.client).into())),
        (TAG, Some(name_of(explicit).into())),
        ("path", Some(json!((!op.null_path).then_some(&op.path)))),
        ("data", (op.null_data || !op.data.is_empty()).then(|| json!((!op.null_data).then_some(&op.data)))),
        ("version", (op.version != -1).then(|| op.version.into())),
        ("watch", when(op.watch)),
    ]);
    match Assertion::of(explicit) {
        Some(Assertion::Events(events)) => step["events"] = events.into(),
        Some(Assertion::EventCount(count)) => step["events"] = count.into(),
        Some(Assertion::Latency { max_ms }) => step["version"] = max_ms.into(),
        None => {}
    }
    let is_filler = op.data.len() >= MIN_WRITTEN_SIZE && op.data.trim_start_matches(FILLER).is_empty();
    let has_size =
        matches!(op.kind, Kind::Create(_) | Kind::Set) && !op.null_data && op.data.len() <= MAX_SIZE as usize;
    if let Some(keys) = step.as_object_mut().filter(|_| is_filler && has_size) {
        keys.remove("data");
        keys.insert("size".into(), op.data.len().into());
    }
    let acl = |kind: &AclKind| json!(name_in(ACLS, kind).filter(|_| *kind != AclKind::All));
    let tagged = |name: Option<&str>| json!({TAG: name});
    let mut parts = None;
    match &op.kind {
        Kind::Create(create) => {
            let ttl = if create.allow_invalid_ttl { op.version } else { op.version.max(1) };
            for name in create_options(create.life) {
                step[*name] = json!(match *name {
                    "ttl" => Some(ttl.into()),
                    "ephemeral" => when(create.ephemeral),
                    "sequential" => when(create.sequential),
                    "create2" => when(create.create2),
                    _ => when(true),
                });
            }
            step["acl"] = acl(&create.acl_kind);
            step["invalid"] = json!(name_in(INVALID_CREATES, &create.life));
        }
        Kind::SetAcl(kind) => step["acl"] = acl(kind),
        Kind::AddWatch(WatchMode::Recursive) => step["recursive"] = true.into(),
        Kind::AddWatch(WatchMode::Version) => step["mode"] = op.version.into(),
        Kind::CheckWatches | Kind::RemoveWatches => step["version"] = op.version.into(),
        Kind::Raw => {
            let mut digits: String = op.data.chars().filter(char::is_ascii_hexdigit).collect();
            digits.truncate(digits.len() / 2 * 2);
            step["version"] = op.version.into();
            step["data"] = digits.into();
        }
        Kind::Multi(list) => parts = Some(list.iter().enumerate().map(|(i, part)| raise_part(&op, i, *part)).collect()),
        Kind::MultiRead(list) => {
            let read = |(i, part): (usize, &ReadPart)| match part {
                ReadPart::Keeper(extension) => raise_extension(*extension, ("", op.read_options(i))),
                _ => tagged(name_in(READ_PARTS, part)),
            };
            parts = Some(list.iter().enumerate().map(read).collect());
        }
        Kind::Keeper(extension) => keeper::raise(*extension, (&op.data, op.version), &mut step),
        Kind::SetWatches(list) => {
            parts = Some(list.iter().map(|kind| tagged(name_in(WATCHES, kind))).collect::<Vec<_>>());
            step["zxid"] = op.data.parse::<i64>().unwrap_or_default().into();
        }
        Kind::Reconfig if op.path.starts_with(LEAVING) => step["leaving"] = op.path[LEAVING.len()..].into(),
        Kind::Reconfig if op.path.contains('=') => step["joining"] = op.path.clone().into(),
        Kind::Reconfig => {
            let letters = op.path.chars().map(String::from).enumerate();
            let members = letters.filter(|(_, letter)| name_in(MEMBERS, &letter.as_str()).is_some());
            step["members"] = members.map(|(n, letter)| (host_name(n), letter)).collect();
        }
        _ => {}
    }
    if let (Some(parts), Some(keys)) = (parts, step.as_object_mut()) {
        let with_path = |(mut part, path): (Value, &str)| {
            part["path"] = path.into();
            part
        };
        keys.insert("parts".into(), parts.into_iter().zip(op.path.split(',')).map(with_path).collect());
        keys.remove("path");
    }
    step["malformed"] = json!(when(invalid_path(&step).is_some()));
    step
}
