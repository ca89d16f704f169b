//! Describes the entries of `faults`, and converts them to and from [`FaultSpec`].

use serde_json::{Value, json};

use super::repeat;
use super::settings::{effect, schedule};
use super::shape::{Hosts, Key, Shape, TAG, Unit, Variant, key};
use crate::base::names::fault_name;
use crate::scenario::bounds::limit;
use crate::spec::request::WriteFilter;
use crate::spec::{At, Fault, FaultKind, FaultSpec, Host};

/// An error in one key of a step, or in the whole step if the key is empty.
pub(super) type KeyError = (&'static str, String);

/// The smallest `jute.maxbuffer`. It leaves room for a handshake and for authentication.
const MIN_BUFFER: i64 = 1024;

/// When an operation is sent.
pub(super) fn time() -> Shape {
    timed().named("Time")
}

/// The forms of `at` that every step has.
fn timed() -> Shape {
    let after = vec![
        key("after", Shape::Int(0, limit("id")), "The id of a fault.").required(),
        key("delay", Shape::Duration(Unit::Ticks, 0, limit("max_ticks")), "The time after it.").to("ticks").required(),
    ];
    let on_effect = vec![
        key("node", Shape::Hosts(Hosts::ServerName), "The server whose effects are counted.").required(),
        key("effect", effect(), "The kind of effect.").required(),
        key("n", Shape::Int(1, i64::MAX), "The number of the effect since the start of the run.").required(),
        key("when", Shape::words("word", ["before", "after"]), "Whether the effect still happens (after)."),
    ];
    Shape::Instant.or(Shape::Object(after)).or(Shape::Object(on_effect))
}

/// When a fault begins.
fn fault_time() -> Shape {
    let on_request = vec![
        key("request", Shape::words("word", ["any", "write"]), "The requests of all clients that count.").required(),
        key("n", Shape::Int(1, i64::MAX), "The number of the request since the start of the run.").required(),
    ];
    timed().or(Shape::Object(on_request)).named("FaultTime")
}

/// A value of `do` with its kind of fault, its description, and its keys besides `id` and `at`.
type Row = (&'static str, FaultKind, &'static str, Vec<Key>);

fn node() -> Key {
    key("node", Shape::Hosts(Hosts::Servers), "The servers, by name or role.").required()
}

fn lasts() -> Key {
    let shape = Shape::Duration(Unit::Ms, 0, limit("hold_ms"));
    key("for", shape, "How long the fault lasts. Without it, the fault lasts until a heal.").to("hold_ms")
}

fn number(name: &'static str, min: i64, doc: &'static str) -> Key {
    key(name, Shape::Int(min, limit("value")), doc).to("value")
}

fn duration(name: &'static str, unit: Unit, min: i64, doc: &'static str) -> Key {
    key(name, Shape::Duration(unit, min, limit("value")), doc).to("value")
}

fn pick() -> Key {
    number("pick", -limit("value"), "A number that selects the details, such as the connection or the byte.")
}

/// The keys of a fault between two sets of hosts, followed by `more`.
fn between<const N: usize>(more: [Key; N]) -> Vec<Key> {
    let from = key("from", Shape::Hosts(Hosts::Side), "The first side, by name or role.").required();
    [from, key("to", Shape::Hosts(Hosts::Side), "The second side; rest by default.")].into_iter().chain(more).collect()
}

/// The keys of a fault on clients, followed by `more`.
fn on_clients<const N: usize>(more: [Key; N]) -> Vec<Key> {
    let client = key("client", Shape::Hosts(Hosts::Clients), "The clients; all by default.").to("node");
    let owner = key("owner", Shape::Text, "Selects the clients that own this ephemeral znode or its children.");
    [client, owner, holder()].into_iter().chain(more).collect()
}

fn holder() -> Key {
    key("holder", Shape::Text, "Selects the client that owns this ephemeral znode or its oldest ephemeral child.")
}

/// A key that generated runs have on faults that last no time.
fn hold() -> Key {
    Key { name: "hold", doc: "Only in frozen runs: stalled connections are retried after this time.", ..lasts() }
}

fn process_rows() -> Vec<Row> {
    use FaultKind as K;
    let aim = || key("effect", effect(), "Wait for the server's next effect of this kind.");
    let later = || number("effects_later", 0, "With effect: wait for this many further effects.");
    let torn = key("torn", Shape::Bool, "Lose power during the next log write, so that only a part of it is stored.");
    let any = |hosts| key("node", Shape::Hosts(hosts), "The servers, by name or role; all by default.");
    let process = key("node", Shape::Hosts(Hosts::Processes), "The servers or clients, by name or role.");
    let if_running = key("if_running", Shape::Bool, "Leave a stopped server stopped.");
    let to = key("to", Shape::Hosts(Hosts::Server), "The new leader. Without it, the leader chooses.");
    let together = key("node", Shape::Hosts(Hosts::Side), "The servers, by name or role.").to("from").required();
    let toggles =
        ["tree_digest", "leader_serves"].map(|name| key(name, Shape::Bool, "Whether this setting is toggled."));
    let twin = key("to", Shape::Hosts(Hosts::ServerName), "The server whose id is taken.").required();
    let empty = key("empty", Shape::Bool, "Start with an empty disk instead of a copy.");
    let (step, every) =
        (duration("by", Unit::Us, 1, "The time per input."), duration("every", Unit::Ms, 1, "The interval."));
    let (jump, ppm) =
        (duration("by", Unit::Ms, -limit("value"), "The jump."), number("ppm", -limit("value"), "The drift."));
    let bytes = key("bytes", Shape::Int(MIN_BUFFER, i32::MAX.into()), "The longest request.").to("value").required();
    let sequence =
        vec![key("schedule", schedule(), "The schedule.").required(), Key { required: false, ..node() }, lasts()];
    vec![
        (
            "crash",
            K::PowerCut,
            "A machine loses power, and unsynced data.",
            vec![node(), torn, aim(), later(), lasts()],
        ),
        ("kill", K::Kill, "A process is killed. What it wrote survives.", vec![node(), aim(), later(), lasts()]),
        ("stop", K::Shutdown, "A server shuts down gracefully and stays down.", vec![node(), lasts()]),
        ("start", K::Start, "A stopped server starts.", vec![any(Hosts::Servers), hold()]),
        ("restart", K::Restart, "A server restarts gracefully, or starts if it is down.", vec![node(), if_running]),
        ("pause", K::Pause, "A process freezes, and its connections stay open.", vec![process, holder(), lasts()]),
        ("resume", K::Resume, "A paused process continues.", vec![any(Hosts::Processes)]),
        ("transfer-leader", K::TransferLeader, "The leader hands over to another server.", vec![to]),
        ("standalone", K::Standalone, "A member is killed and runs without its ensemble.", vec![node(), lasts()]),
        ("heal", K::Heal, "Ends every fault, and starts and resumes the servers.", vec![]),
        (
            "power-cut-all",
            K::PowerCutAll,
            "Several machines lose power, counted as one fault.",
            vec![together, lasts()],
        ),
        ("hand-over", K::HandOver, "Leadership goes to this server, or away from it if it leads.", vec![node()]),
        ("suspend", K::Suspend, "A machine freezes together with its monotonic clock.", vec![node(), lasts()]),
        ("slow-node", K::SlowNode, "A server takes long for each input.", vec![node(), step, lasts()]),
        ("late-timers", K::LateTimers, "Timers fire only at multiples of an interval.", vec![node(), every, lasts()]),
        ("clock-jump", K::ClockJump, "The wall clock jumps.", vec![node(), jump]),
        ("clock-drift", K::ClockDrift, "The monotonic clock runs fast or slow.", vec![node(), ppm, lasts()]),
        (
            "reconfigure",
            K::Reconfigure,
            "A server is killed and gets other settings.",
            [&[node()][..], &toggles, &[lasts()]].concat(),
        ),
        (
            "set-maxbuffer",
            K::MaxBuffer,
            "Sets jute.maxbuffer from a server's next start on.",
            vec![any(Hosts::Servers), bytes],
        ),
        ("clone", K::Clone, "A machine restarts with the id of another server.", vec![node(), twin, empty, lasts()]),
        ("schedule", K::Schedule, "Starts a named sequence of faults.", sequence),
    ]
}

fn network_rows() -> Vec<Row> {
    use FaultKind as K;
    let ports = || Shape::choice("port", &[("election", 0), ("quorum", 1), ("client", 2)]);
    let port = || key("port", ports(), "The kind of port; client by default.").to("value");
    let permille = || key("permille", Shape::Int(0, 1000), "The probability per thousand.").to("value");
    let by = duration("by", Unit::Ms, 0, "The additional delay.");
    let within = duration("within", Unit::Ms, 1, "The length of the window.");
    let (packets, reset) = (number("packets", 1, "The limit."), key("reset", Shape::Bool, "Reset instead of waiting."));
    let rate = number("bytes_per_second", 0, "The rate per connection.");
    let swap = key("to", Shape::Hosts(Hosts::ServerName), "The server with which the address is swapped.");
    let lookups = Shape::choice("word", &[("fail", 0), ("hang", 1), ("stale", 2), ("deny", 3)]);
    let lookups = key("lookups", lookups, "What the lookups do; they fail by default.").to("value");
    let machines = key("node", Shape::Hosts(Hosts::Servers), "The servers whose lookups go wrong; all by default.");
    vec![
        ("partition", K::Partition, "No traffic passes between two sides.", between([lasts()])),
        ("one-way", K::OneWay, "No traffic passes from the first side to the second.", between([lasts()])),
        ("slow-link", K::SlowLink, "Traffic from the first side to the second is delayed.", between([by, lasts()])),
        ("clog", K::Clog, "Traffic in one direction stalls and then arrives in a burst.", between([lasts()])),
        ("port-block", K::PortBlock, "One kind of port is blocked between two sides.", between([port(), lasts()])),
        ("cut", K::Cut, "One connection between two sides is reset.", between([pick()])),
        ("half-open", K::HalfOpen, "One connection closes at one end only.", between([pick()])),
        ("newest-first", K::NewestFirst, "Traffic is reordered across connections.", between([within, lasts()])),
        ("bounded", K::Bounded, "Only a few packets can be in flight.", between([packets, reset, lasts()])),
        ("corrupt", K::Corrupt, "Bits flip in the traffic of one kind of port.", between([port(), lasts()])),
        (
            "packet-loss",
            K::PacketLoss,
            "Packets are lost in both directions, and TCP sends them again.",
            between([permille(), lasts()]),
        ),
        (
            "lose",
            K::Lose,
            "Bytes vanish from a connection, which TCP never allows. See packet-loss.",
            between([permille(), lasts()]),
        ),
        ("duplicate", K::Duplicate, "Bytes in flight arrive twice.", between([permille(), lasts()])),
        ("replay", K::Replay, "The bytes of one connection are sent again on a new one.", between([lasts()])),
        ("slow-receiver", K::SlowReceiver, "A server reads slowly.", vec![node(), rate, lasts()]),
        ("address-change", K::AddressChange, "A server's address changes.", vec![node(), swap, pick(), lasts()]),
        ("name-service", K::NameService, "Lookups of host names go wrong.", vec![machines, lookups, lasts()]),
        ("garbage", K::Garbage, "A server receives malformed data.", vec![node(), pick()]),
    ]
}

fn client_rows() -> Vec<Row> {
    use FaultKind as K;
    let writes = Shape::words("operation", WriteFilter::OPS);
    let dropped = on_clients([
        key("op", writes, "The kind of write; any write by default."),
        key("path", Shape::Text, "Only writes whose path starts with this text."),
        key("count", Shape::Int(1, i64::from(u32::MAX)), "The number of replies; 1 by default.").to("value"),
        lasts(),
    ]);
    let by = duration("by", Unit::Ms, 1, "The delay in each direction.").required();
    vec![
        ("expire-session", K::ExpireSession, "A session ends, and its client is told on reconnecting.", on_clients([])),
        ("drop-reply", K::DropReply, "The next write commits, but the connection closes before the reply.", dropped),
        ("disconnect-client", K::DisconnectClient, "A client's connection is reset.", on_clients([])),
        ("delay-client", K::DelayClient, "A client's traffic is delayed.", on_clients([by, lasts()])),
        ("blackhole-client", K::BlackholeClient, "A client reaches no server.", on_clients([lasts()])),
    ]
}

fn disk_rows() -> Vec<Row> {
    use FaultKind as K;
    let factor = number("factor", 1, "The factor for all latencies; 20 by default.");
    let only = key("effect", effect(), "The only kind of operation that fails.");
    let times = number("count", 1, "The number of operations that fail; 1 by default.");
    let count = Shape::choice("word", &[("all", 0)]).or(Shape::Int(1, limit("value")));
    let count = key("count", count, "The number of snapshots, newest first; 1 by default.").to("value");
    let unreadable = key("unreadable", Shape::Bool, "The snapshots stay, but cannot be read.");
    vec![
        ("slow-disk", K::SlowDisk, "A disk is slow.", vec![node(), factor, lasts()]),
        ("disk-full", K::DiskFull, "A disk is full.", vec![node(), lasts()]),
        ("disk-error", K::DiskError, "Disk operations fail.", vec![node(), only, times, lasts()]),
        ("wipe", K::Wipe, "A server is killed and its disk is erased.", vec![node(), lasts()]),
        ("lying-disk", K::LyingDisk, "An fsync reports success without storing anything.", vec![node(), lasts()]),
        ("bit-rot", K::BitRot, "Bits flip in a file.", vec![node(), pick()]),
        ("latent-error", K::LatentError, "A sector becomes unreadable.", vec![node(), pick()]),
        ("misdirected", K::Misdirected, "A write lands in the wrong sector.", vec![node(), pick()]),
        ("stale-read", K::StaleRead, "A sector returns older contents.", vec![node(), pick()]),
        ("lose-files", K::LoseFiles, "One file, a directory's or all vanish under a server.", vec![node(), pick()]),
        ("leftovers", K::Leftovers, "A server is killed and finds temporary files.", vec![node(), pick(), lasts()]),
        (
            "lose-snapshots",
            K::LoseSnapshots,
            "A server is killed and loses snapshots.",
            vec![node(), count, unreadable, lasts()],
        ),
        ("backup", K::Backup, "A disk is copied for a later restore.", vec![node(), hold()]),
        ("restore", K::Restore, "A server is killed and its disk is replaced with the copy.", vec![node(), lasts()]),
    ]
}

static ROWS: std::sync::LazyLock<Vec<Row>> =
    std::sync::LazyLock::new(|| [process_rows(), network_rows(), client_rows(), disk_rows()].concat());

/// The shape of one entry of `faults`.
pub(super) fn shape() -> Shape {
    let variant = |(name, _, doc, keys): &Row| {
        let id =
            key("id", Shape::Int(0, limit("id")), "A number by which the time of another step refers to this one.");
        let at = key("at", fault_time(), "When the fault begins.").required();
        Variant { name, doc, keys: [id, at].into_iter().chain(keys.iter().cloned()).chain([repeat::key()]).collect() }
    };
    Shape::Tagged("fault", ROWS.iter().map(variant).collect())
}

pub(super) fn is_fault(name: &str) -> bool {
    ROWS.iter().any(|row| row.0 == name)
}

/// Returns the value of `do` for a kind of fault.
pub(in crate::scenario) fn name_of(kind: FaultKind) -> &'static str {
    fault_name(kind.name())
}

/// Returns the fields of a fault that its kind does not take, or the first field that it lacks.
pub(in crate::scenario) fn unused_keys(fault: &FaultSpec) -> Result<Vec<String>, &'static str> {
    let keys = || ROWS.iter().filter(|row| row.0 == name_of(fault.kind)).flat_map(|row| &row.3);
    let given = json!(fault);
    if let Some(missing) = keys().find(|key| key.required && given[key.lowered].is_null()) {
        return Err(missing.lowered);
    }
    // These two write their value as flags.
    let has_flags = matches!(fault.kind, FaultKind::Clone | FaultKind::Reconfigure);
    let is_immediate = matches!(fault.fault(), Fault::KILL | Fault::POWER_CUT);
    let is_used = |name: &str| match name {
        "id" | "at" | TAG => true,
        "value" if has_flags || is_immediate => has_flags,
        _ => keys().any(|key| key.lowered == name),
    };
    Ok(given.as_object().into_iter().flatten().map(|(name, _)| name.clone()).filter(|name| !is_used(name)).collect())
}

/// Builds the fault for a valid entry.
pub(super) fn lower(step: &Value, id: u32) -> Result<FaultSpec, KeyError> {
    use FaultKind as K;
    let text = |name: &str| step[name].as_str().map(String::from);
    let is_on = |name: &str| step[name] == true;
    let at = serde_json::from_value(step["at"].clone()).map_err(|e| ("at", e.to_string()))?;
    let kind = ROWS.iter().find(|row| step[TAG] == row.0).map_or(K::Heal, |row| row.1);
    let mut f = FaultSpec {
        node: text("node"),
        from: text("from"),
        to: text("to"),
        hold_ms: step["hold_ms"].as_i64(),
        value: step["value"].as_i64(),
        effect: text("effect"),
        schedule: serde_json::from_value(step["schedule"].clone()).ok(),
        owner: text("owner"),
        holder: text("holder"),
        op: text("op").filter(|op| op != "write"),
        path: text("path"),
        ..FaultSpec::new(id, at, kind)
    };
    if f.holder.as_ref().is_some_and(|path| f.node.is_some() || f.owner.is_some() || !path.starts_with('/')) {
        return Err(("holder", r#"expected a path that starts with "/", and no other target"#.into()));
    }
    let has_target = f.node.is_some() || f.owner.is_some() || f.holder.is_some();
    let role = |host: Host| Some(host.to_string());
    match kind {
        K::PowerCut if is_on("torn") && f.effect.is_some() => {
            return Err(("torn", "a torn crash waits for the next log write, so it cannot have an effect too".into()));
        }
        K::PowerCut | K::Kill if f.value.is_some() && f.effect.is_none() => {
            return Err(("effects_later", r#"requires "effect", from which the effects are counted"#.into()));
        }
        K::PowerCut if is_on("torn") => f.kind = K::TornWrite,
        K::Pause if !has_target => {
            return Err(("", r#"the key "node" is missing; name the servers or clients, or a "holder""#.into()));
        }
        K::Restart if is_on("if_running") => f.kind = K::RestartIfRunning,
        K::Start | K::Resume | K::MaxBuffer | K::NameService if f.node.is_none() => f.node = role(Host::All),
        K::TransferLeader if f.to.is_none() => f.node = role(Host::Leader),
        K::Bounded if is_on("reset") => f.value = Some(-f.value.unwrap_or(100)),
        K::LoseSnapshots if is_on("unreadable") && f.value == Some(0) => {
            return Err((
                "count",
                "give a number for unreadable snapshots; it may exceed the number that exist".into(),
            ));
        }
        K::LoseSnapshots if is_on("unreadable") => f.value = Some(-f.value.unwrap_or(1)),
        K::Clone => f.value = Some(is_on("empty").into()),
        K::Reconfigure => {
            let (tree_digest, leader_serves) = (is_on("tree_digest"), is_on("leader_serves"));
            if !tree_digest && !leader_serves {
                return Err((
                    "",
                    r#"set "tree_digest" or "leader_serves"; the members change with the operation "reconfig""#.into(),
                ));
            }
            f.value = FaultSpec::of(id, f.at.clone(), Fault::Reconfigure { tree_digest, leader_serves }).value;
        }
        _ if kind.is_on_clients() && f.node.is_some() && f.owner.is_some() => {
            return Err(("owner", r#"use either "client" or "owner""#.into()));
        }
        _ if kind.is_on_clients() && !has_target => f.node = role(Host::Clients),
        _ if kind != K::PowerCutAll && f.from.is_some() && f.to.is_none() => f.to = role(Host::Rest),
        _ => {}
    }
    check_targets(&f).map(|()| f)
}

/// Rejects targets with which a fault could never have an effect.
fn check_targets(f: &FaultSpec) -> Result<(), KeyError> {
    for (name, path) in [("owner", &f.owner), ("path", &f.path)] {
        if path.as_ref().is_some_and(|path| !path.starts_with('/')) {
            return Err((name, r#"a path must start with "/""#.into()));
        }
    }
    let [node, from, to] = [&f.node, &f.from, &f.to].map(|names| Host::list(names.as_ref()).collect::<Vec<_>>());
    if node.contains(&Host::Sender) && (node.len() > 1 || !matches!(f.at, At::Request { .. })) {
        return Err((
            "client",
            r#""sender" stands alone, and needs a time such as {"request": "write", "n": 3}"#.into(),
        ));
    }
    let is_one = |list: &[Host]| matches!(list, [Host::Server(_) | Host::Client(_) | Host::Leader | Host::OldLeader]);
    if is_one(&to) && (to == from || to == node) {
        return Err(("to", format!("{:?} is on both sides; name another host", to[0].to_string())));
    }
    let leaves_none = |side: &[Host]| side.iter().any(|host| matches!(host, Host::Rest | Host::All | Host::Everything));
    if (to == [Host::Rest] && leaves_none(&from)) || (from == [Host::Rest] && leaves_none(&to)) {
        return Err(("from", r#"no server is left for "rest"; name some servers on one side"#.into()));
    }
    Ok(())
}

/// Returns the lowered form of a fault, which the writer turns into text.
pub(super) fn raise(f: &FaultSpec) -> Value {
    let mut step = serde_json::to_value(f).unwrap_or_default();
    let fault = f.fault();
    step[TAG] = name_of(f.kind).into();
    // Several values can have one meaning.
    step["value"] = json!(f.value.and(FaultSpec::of(f.id, f.at.clone(), fault).value));
    let mut set = |name: &str, on: bool| step[name] = json!(on.then_some(true));
    match fault {
        Fault::TornWrite => set("torn", true),
        Fault::RestartIfRunning => set("if_running", true),
        Fault::Clone { empty } => set("empty", empty),
        Fault::Reconfigure { tree_digest, leader_serves } => {
            set("tree_digest", tree_digest);
            set("leader_serves", leader_serves);
        }
        Fault::Bounded { packets, cuts } => {
            set("reset", cuts);
            step["value"] = packets.into();
        }
        Fault::LoseSnapshots { newest, unreadable } => {
            set("unreadable", unreadable);
            step["value"] = newest.into();
        }
        _ => {}
    }
    step
}
