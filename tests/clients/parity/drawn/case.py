"""Reads a scenario file, and refuses whatever real servers would not play as the simulator does."""

import re
import struct
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from ... import wire
from ..client import ADD_WATCH, Request

Json = dict[str, Any]

CREATE_CONTAINER, CREATE_TTL = 19, 21
CONTAINER, WITH_TTL = 4, 5
TICK_S = 2
UNITS = {"us": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "tick": TICK_S, "ticks": TICK_S}
TIMING = {"initLimit": 10, "syncLimit": 5, "snap_count": 100_000, "window": 500}
MIX = ("set", "get", "create-seq", "create-eph", "delete")
# The keys of each fault besides `id`, `at`, `do` and `for`.
FAULTS = {
    "partition": "from to",
    "one-way": "from to",
    "packet-loss": "from to permille",
    "slow-link": "from to by",
    "slow-disk": "node factor",
    "pause": "node",
    "stop": "node",
    "kill": "node",
    "crash": "node",
}


class Unplayable(Exception):
    """The scenario needs something that the player lacks."""


@dataclass(frozen=True)
class Fault:
    kind: str
    at_s: float
    # None lasts to the end.
    for_s: float | None
    # The host of a process or a disk, or else empty.
    node: str = ""
    # The senders and receivers whose packets are affected.
    routes: tuple[tuple[str, str], ...] = ()
    # The probability of a loss, the added delay in seconds, or the disk's factor.
    amount: float = 1
    # The targets as the file names them.
    targets: str = ""

    def __str__(self) -> str:
        return f"{self.kind} {self.targets}"


@dataclass(frozen=True)
class Operation:
    at_s: float
    client: str
    path: str
    request: Request
    # It creates a znode that the servers remove by themselves.
    is_transient: bool = False


@dataclass(frozen=True)
class Workload:
    rate: int
    mix: dict[str, int]
    paths: int
    pipeline: int
    data_max: int
    total: int | None


@dataclass(frozen=True)
class Case:
    duration_s: float
    # The observers are last.
    servers: list[str]
    voters: int
    # The idle clients are first.
    clients: list[str]
    idle_clients: int
    local_sessions: bool
    session_s: float
    fsync_s: float
    delays_s: dict[tuple[str, str], float]
    workload: Workload
    operations: list[Operation]
    faults: list[Fault]
    # Whether the clients are kazoo, of which the simulator has no model.
    uses_kazoo: bool = False


def require(condition: object, problem: str) -> None:
    if not condition:
        raise Unplayable(problem)


def known(where: str, value: Json, keys: str, **fixed: object) -> Json:
    """Returns the object if it has only these keys, and the fixed ones with these values."""
    require(isinstance(value, dict), f"{where} must be an object")
    for key in value:
        require(key in {*keys.split(), *fixed, "comment"}, f"the player does not know the key {key} in {where}")
    for key, only in fixed.items():
        require(value.get(key, only) == only, f"the player needs {only} for {key} in {where}")
    return value


def seconds(text: object) -> float:
    found = re.fullmatch(r"(\d+(?:\.\d+)?) ?([a-z]+)", str(text))
    require(found and found[2] in UNITS, f"{text} is not a fixed time")
    return float(found[1]) * UNITS[found[2]]


def hosts(value: str | list[str], everyone: Collection[str]) -> list[str]:
    names = [name.strip() for name in value.split(",")] if isinstance(value, str) else value
    for name in names:
        require(name == "*" or name in everyone, f"{name} is not the name of a host; the player knows no roles")
    return list(everyone) if "*" in names else names


def routes(step: Json, everyone: Collection[str]) -> list[tuple[str, str]]:
    return [(a, b) for a in hosts(step["from"], everyone) for b in hosts(step["to"], everyone) if a != b]


def read_faults(step: Json, everyone: Collection[str]) -> list[Fault]:
    """Returns one fault for each process or disk that the step names, or one for all its links."""
    kind = step["do"]
    require(kind in FAULTS, f"the player does not know the fault {kind}")
    known(f"the fault {kind}", step, f"id at do for {FAULTS[kind]}")
    at_s, for_s = seconds(step["at"]), seconds(step["for"]) if "for" in step else None
    if "node" in FAULTS[kind]:
        nodes = hosts(step["node"], everyone)
        dies = kind == "pause" and for_s is None
        require(dies or all(node[0] == "s" for node in nodes), "a client's only fault is a pause without an end")
        return [Fault(kind, at_s, for_s, node, amount=step.get("factor", 20), targets=node) for node in nodes]
    pairs = routes(step, everyone)
    if kind in ("partition", "packet-loss"):
        pairs += [(b, a) for a, b in pairs]
    amounts = {"packet-loss": step.get("permille", 100) / 1000, "slow-link": seconds(step.get("by", "100ms"))}
    targets = " to ".join(side if isinstance(side, str) else ",".join(side) for side in (step["from"], step["to"]))
    return [Fault(kind, at_s, for_s, routes=tuple(pairs), amount=amounts.get(kind, 1), targets=targets)]


def read_operation(step: Json, clients: Collection[str]) -> Operation:
    kind, client = step["do"], f"c{step.get('client', 1)}"
    require(kind in ("create", "delete", "add-watch"), f"the player does not know the operation {kind}")
    require(client in clients, f"an operation needs one client, not {client[1:]}")
    known(f"the operation {kind}", step, "at client do path" + " data ephemeral container ttl" * (kind == "create"))
    at_s, path = seconds(step["at"]), step["path"]
    if kind == "add-watch":
        return Operation(at_s, client, path, (ADD_WATCH, wire.text(path) + bytes(4)))
    if kind == "delete":
        return Operation(at_s, client, path, (wire.DELETE, wire.delete(path)))
    op, flags, tail = wire.CREATE, wire.EPHEMERAL if step.get("ephemeral") else 0, b""
    if step.get("container"):
        op, flags = CREATE_CONTAINER, CONTAINER
    elif "ttl" in step:
        op, flags, tail = CREATE_TTL, WITH_TTL, struct.pack(">q", round(seconds(step["ttl"]) * 1000))
    body = wire.create(path, step.get("data", "").encode(), flags) + tail
    return Operation(at_s, client, path, (op, body), is_transient=flags != 0)


def read_workload(value: Json) -> Workload:
    known("workload", value, "rate mix paths pipeline data_max total")
    mix = known("workload.mix", value["mix"], " ".join(MIX))
    total = value.get("total")
    sizes = (value.get("paths", 12), value.get("pipeline", 4), value.get("data_max", 64))
    return Workload(value.get("rate", 40), mix, *sizes, total if isinstance(total, int) else None)


def read(file: Json) -> Case:
    """Returns the case of a production run. The defaults are those of docs/scenarios.md."""
    try:
        return _read(file)
    except KeyError as missing:
        raise Unplayable(f"the player needs the key {missing}") from None


def _read(file: Json) -> Case:
    labels = "$schema name note seed build checks expect"
    parts = "duration topology timing network disk limits settings workload operations faults"
    known("the file", file, f"{labels} {parts}", schema="quorate-scenario/2", random_faults=False)
    # These sizes, `network.delay` and `disk.write` stand for what a real machine does by itself.
    known("limits", file.get("limits", {}), "purge_interval chunk snap_chunk prealloc")
    settings = known("settings", file["settings"], "idle_clients outcomes_only", production=True)
    topology = known("topology", file.get("topology", {}), "servers observers clients local_sessions")
    timing = known("timing", file["timing"], "tick session_timeout max_duration", **TIMING)
    network = known("network", file.get("network", {}), "delay links")
    disk = known("disk", file["disk"], "fsync write")
    session_s = seconds(timing.get("session_timeout", "4s"))
    require(seconds(timing["tick"]) == TICK_S, f"the player needs a tick of {TICK_S}s")
    require(2 * TICK_S <= session_s <= 20 * TICK_S, "the servers would not grant this session timeout")
    voters = topology.get("servers", 3)
    servers = [f"s{n + 1}" for n in range(voters + topology.get("observers", 0))]
    clients = [f"c{n + 1}" for n in range(topology.get("clients", 3))]
    everyone = servers + clients
    delays_s = {}
    # The first entry for a route counts.
    for link in reversed(network.get("links", [])):
        known("network.links", link, "from to delay")
        delays_s |= dict.fromkeys(routes(link, everyone), seconds(link["delay"]))
    return Case(
        duration_s=seconds(file["duration"]),
        servers=servers,
        voters=voters,
        clients=clients,
        idle_clients=settings.get("idle_clients", 0),
        local_sessions=topology.get("local_sessions", False),
        session_s=session_s,
        fsync_s=seconds(disk["fsync"]),
        delays_s=delays_s,
        workload=read_workload(file["workload"]),
        operations=[read_operation(step, clients) for step in file.get("operations", [])],
        faults=[fault for step in file.get("faults", []) for fault in read_faults(step, everyone)],
    )
