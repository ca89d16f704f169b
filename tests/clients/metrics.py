"""A metric with ZooKeeper's name has ZooKeeper's meaning: both run the same requests, and report the same numbers."""

import json
import re
import struct
import time
import urllib.request

from . import wire
from .ensemble import Ensemble, Server, four_letter, free_port, java_command
from .harness import Context, check, equal, test, until
from .maven import ZOOKEEPER, classpath, zookeeper_classpath

Values = dict[str, float]

ROLES = ("leader", "follower", "observer", "non-voter")
MULTI, SET_ACL, GET_ACL, CHECK, AUTH = 14, 7, 6, 13, 100
PROVIDER = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"

# Of a duration, only the number of samples is compared.
DURATION = re.compile(r"(avg|min|max|sum|p\d+)_\w*(latency|time|time_ms)|\w*uptime")
# These depend on the process, or on how writes happen to be batched.
INCIDENTAL = {"open_file_descriptor_count", "max_file_descriptor_count", "cnt_fsynctime", "packets_sent"}
# Counters are compared by how much the requests raise them, and the others as they are.
COUNTER = re.compile(r"(cnt|sum)_\w+|\w+_(count|bytes|expired|rejected|dropped|data_size)|(ensemble_auth|packets)_\w+")
GAUGES = {"znode_count", "watch_count", "ephemerals_count"}
# What only one of the two reports (docs/metrics.md, docs/differences.md).
ONE_SIDED = re.compile(r"\w+_(learner_handler_\w+|\d_ack_latency|zookeeper_write_\w+)|(op_count|ttl_node)_\w+")
# The range of Quorate's value minus ZooKeeper's, for the differences in docs/differences.md.
DIFFERENCES = {
    # The response to `srvr`.
    "packets_sent": (-1, -1),
    # The length prefixes of four events, and of one child's name in five reads.
    "watch_bytes": (16, 16),
    r"sum_app\d_read_per_namespace": (4, 4),
    r"avg_app\d_read_per_namespace": (0, 1),
    # The prefixes of 22 responses, and the responses to three handshakes, an auth request and a close.
    "response_bytes": (88, 88 + 3 * 41 + 20 + 16),
    # Three sessions are opened, one is closed, and one authenticates.
    "cnt_readlatency": (2, 2),
    "cnt_updatelatency": (-4, -4),
}


def mntr(server: Server) -> Values:
    """Returns the numbers that `mntr` prints."""
    lines = (line.split("\t") for line in (four_letter(server.client_port, "mntr") or "").splitlines())
    return {line[0].removeprefix("zk_"): float(line[1]) for line in lines if re.fullmatch(r"-?[\d.]+", line[-1])}


def packets(server: Server) -> Values:
    """Returns the counts of packets from `srvr`, whose own response is one packet, unlike that of `mntr`."""
    found = re.findall(r"(Received|Sent): (\d+)", four_letter(server.client_port, "srvr") or "")
    return {f"packets_{name.lower()}": float(count) for name, count in found}


def settled(server: Server) -> Values:
    """Returns the comparable metrics once they stop changing. ZooKeeper updates some after it has responded."""
    last: Values = {}

    def is_steady() -> bool:
        nonlocal last
        values = mntr(server)
        # Four-letter words count too, so the length prefixes are left out.
        values["bytes_received_count"] -= 4 * values.pop("packets_received")
        previous, last = last, {k: v for k, v in values.items() if k not in INCIDENTAL and not DURATION.fullmatch(k)}
        return previous == last

    until(f"the metrics of {server} to settle", is_steady, interval_s=0.5)
    return last


def multi(*parts: tuple[int, bytes]) -> bytes:
    """The body of a multi."""
    return b"".join(struct.pack(">i?i", op, False, -1) + body for op, body in parts) + struct.pack(">i?i", -1, True, -1)


def use(client: wire.Client, top: str) -> None:
    """Sends each common kind of request, some of which fail, and leaves an ephemeral znode and two watches."""
    node, absent = f"{top}/a", f"{top}/absent"
    open_acl = wire.create("", b"")[8:-4]
    for op, body, error in (
        (wire.CREATE, wire.create(top, b""), 0),
        (wire.EXISTS, wire.read(node, watch=True), wire.NO_NODE),
        (wire.GET_CHILDREN, wire.read(top, watch=True), 0),
        (wire.CREATE2, wire.create(node, bytes(100)), 0),
        (wire.CREATE, wire.create(node, b""), wire.NODE_EXISTS),
        (wire.GET_DATA, wire.read(node, watch=True), 0),
        (wire.SET_DATA, wire.set_data(node, bytes(1000)), 0),
        (wire.SET_DATA, wire.set_data(node, b"", 7), wire.BAD_VERSION),
        (GET_ACL, wire.text(node), 0),
        (SET_ACL, wire.text(node) + open_acl + struct.pack(">i", -1), 0),
        (wire.EXISTS, wire.read(node, watch=True), 0),
        (wire.GET_DATA, wire.read(absent), wire.NO_NODE),
        (MULTI, multi((CHECK, wire.delete(top)), (wire.DELETE, wire.delete(node))), 0),
        (MULTI, multi((wire.CREATE, wire.create(node, b"x")), (wire.DELETE, wire.delete(absent))), 0),
        (wire.CREATE, wire.create(f"{top}/mine", b"x", wire.EPHEMERAL), 0),
        (wire.GET_DATA, wire.read(top, watch=True), 0),
        (wire.GET_CHILDREN, wire.read(top, watch=True), 0),
    ):
        equal(client.call(op, body).err, error, f"request {op} under {top}")
    client.ping()
    client.socket.sendall(wire.request(-4, AUTH, struct.pack(">i", 0) + wire.text("digest") + wire.text("user:word")))
    client.call(wire.SYNC, wire.text("/"))


def start(context: Context, kind: str) -> tuple[Ensemble, dict[str, Server]]:
    """Starts three voters, an observer, and a follower that the others do not list. Returns a server of each role."""
    ensemble = context.ensemble(5, kinds=(kind,), observers=(4,), tickTime=2000, maxSessionTimeout=600_000)
    *listed, unlisted = ensemble.servers
    for server in ensemble.servers:
        admin = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": free_port()}
        members = ensemble.members if server is unlisted else ensemble.members[:-1]
        server.configure(ensemble.settings | (admin if kind == "quorate" else {}), members)
    for group in (listed[:3], ensemble.servers[3:]):
        for server in group:
            server.start()
        ensemble.wait_serving()
    return ensemble, dict(zip(ROLES, (ensemble.leader(), ensemble.follower(), listed[3], unlisted), strict=True))


def measure(ensemble: Ensemble, servers: dict[str, Server]) -> dict[str, Values]:
    """Returns what each server reports about the same requests, expired sessions and a restarted follower."""
    # ZooKeeper sends a snapshot to a follower that has no transaction.
    wire.Client(servers["leader"].client_port).close()
    before = {role: settled(server) for role, server in servers.items()}
    spare = next(server for server in ensemble.servers if server not in servers.values())
    equal(spare.stop(), None, "stopping a follower")
    spare.start()
    until(f"{spare} to serve", spare.serves)
    for server in servers.values():
        # The session of a dropped connection expires.
        wire.Client(server.client_port, wire.Session(timeout_ms=2000)).drop()
    until("the sessions to expire", lambda: mntr(servers["leader"])["stale_sessions_expired"] == len(servers))
    before = {role: values | packets(servers[role]) for role, values in before.items()}
    clients = []
    for number, server in enumerate(servers.values()):
        wire.Client(server.client_port).close()
        clients.append(wire.Client(server.client_port, wire.Session(timeout_ms=600_000)))
        use(clients[-1], f"/app{number}")
    for client in clients:
        equal(client.call(wire.SET_DATA, wire.set_data("/", b"")).err, 0, "the last write")
    for client in clients:
        client.call(wire.SYNC, wire.text("/"))
    counts = {role: packets(server) for role, server in servers.items()}
    after = {role: settled(server) | counts[role] for role, server in servers.items()}
    for client in clients:
        client.drop()
    for role, values in after.items():
        for name in values:
            if COUNTER.fullmatch(name) and name not in GAUGES:
                values[name] -= before[role].get(name, 0)
    return after


def check_election(ensemble: Ensemble, servers: dict[str, Server]) -> None:
    """Checks what an election does to the metrics of a follower, and whom an observer names as its master."""
    follower = servers["follower"]
    equal(mntr(servers["observer"])["observer_master_id"], servers["leader"].sid, "the observer's master")
    before, began = mntr(follower), time.monotonic()
    servers["leader"].kill9()
    ensemble.leader()
    after = until("the follower to serve", lambda: (values := mntr(follower)).get("uptime") and values)
    check(after["uptime"] <= (time.monotonic() - began) * 1000, f"the uptime of {follower.kind} includes an election")
    for name in ("looking_count", "cnt_election_time"):
        check(after[name] > before[name], f"{name} of {follower.kind} misses an election")


def measured_by(server: Server) -> set[str]:
    """Returns the metrics that Quorate measures. The admin command `monitor` omits the others."""
    port = re.findall(r"admin\.serverPort=(\d+)", server.cfg.read_text())[0]
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{port}/commands/monitor", timeout=60) as response:
        return set(json.load(response))


@test("metrics.meaning", 600, ci=False)
def meaning(context: Context) -> None:
    """The measured metrics agree with ZooKeeper's on a leader, a follower, an observer and a non-voter."""
    ensemble, servers = start(context, "java")
    theirs = measure(ensemble, servers)
    check_election(ensemble, servers)
    equal(ensemble.close(), [], "complaints about ZooKeeper")
    ensemble, servers = start(context, "quorate")
    ours = measure(ensemble, servers)
    wrong, compared = [], 0
    for role in ROLES:
        unmeasured = ours[role].keys() - measured_by(servers[role])
        for name in sorted((theirs[role].keys() | ours[role].keys()) - unmeasured):
            if ONE_SIDED.fullmatch(name):
                continue
            own, other = ours[role].get(name), theirs[role].get(name)
            low, high = next((allowed for key, allowed in DIFFERENCES.items() if re.fullmatch(key, name)), (0, 0))
            compared += 1
            # Which voter leads differs between the ensembles.
            if own is None or other is None or not (low <= own - other <= high or name == "observer_master_id"):
                wrong.append(f"{role}: {name} is {own}, and {other} in ZooKeeper")
    context.say(f"compared {compared} values")
    check(not wrong, "\n".join(wrong))
    check_election(ensemble, servers)


def scrape(context: Context, kind: str) -> str:
    """Returns what a standalone server gives Prometheus after common requests."""
    port = free_port()
    provider = {"className": PROVIDER, "httpHost": "127.0.0.1", "httpPort": port, "exportJvmInfo": "false"}
    ensemble = context.ensemble(1, kinds=("quorate",), **{f"metricsProvider.{key}": v for key, v in provider.items()})
    server = ensemble.servers[0]
    if kind == "java":
        exporter = classpath("zookeeper-prometheus", f"org.apache.zookeeper:zookeeper-prometheus-metrics:{ZOOKEEPER}")
        server.template = java_command().replace(zookeeper_classpath(), f"{zookeeper_classpath()}:{exporter}")
    ensemble.start()
    with wire.Client(server.client_port) as client:
        use(client, "/app")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{port}/metrics", timeout=60) as response:
        return response.read().decode()


@test("metrics.prometheus", ci=False)
def prometheus(context: Context) -> None:
    """Each of ZooKeeper's metrics has its type here, and each measured one has all of its series."""
    theirs, ours = scrape(context, "java"), scrape(context, "quorate")
    types, series = r"(?m)^# TYPE (.*)", r"(?m)^(\w+?)(_count|_sum)?(\{.*\})? "
    equal(set(re.findall(types, theirs)) - set(re.findall(types, ours)), set(), "missing metrics")
    own = set(re.findall(series, ours))
    measured = {name for name, *_ in own}
    missing = {one for one in re.findall(series, theirs) if one[0] in measured and "zookeeper" not in one[2]} - own
    equal(missing, set(), "missing series")
