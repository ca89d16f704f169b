"""Seamless failover with real clients: leader changes that they do not notice, and shutdowns that drain them."""

import json
import re
import shlex
import signal
import socket
import statistics
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from . import wire
from .ensemble import NO_HOLD, Ensemble, Server, four_letter, free_port
from .harness import Context, check, equal, raises, test, until
from .reconfig.stage import digest
from .subject import CClient, GoClient, JavaClient, Kazoo, Subject
from .writer import Write, WriteLoop, await_writes, check_none_lost, connect

PROMETHEUS: dict[str, object] = {
    "metricsProvider.className": "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
    "metricsProvider.httpHost": "127.0.0.1",
}
MANUAL_PAGE = Path(__file__).parents[2] / "docs/failover.md"
Kind = Callable[[Context, str], Subject]
KINDS: tuple[Kind, ...] = (JavaClient, CClient, Kazoo)
# Keeps the list of a parent's children below the size limit of a reply.
WRITES_PER_PARENT = 5000
# The time between two writes of one client, which leaves the servers some CPU.
GAP_S = 0.002
STORM_SESSIONS = 10_000
HANDSHAKES_AT_ONCE = 500


def parent(number: int, attempt: int) -> str:
    return f"/w{number}-{attempt // WRITES_PER_PARENT}"


def create(number: int, client: Subject, attempt: int) -> Write | None:
    """Creates a sequential znode, so that a write which runs twice leaves two."""
    code, *rest = client.do(f"create {parent(number, attempt)}/{attempt}- - s").split()
    return Write(rest[0]) if code == "0" else None


class Load:
    """Writers with real clients of several kinds."""

    def __init__(self, context: Context, servers: Ensemble, hosts: str, kinds: tuple[Kind, ...], count: int) -> None:
        self.context = context
        self.servers = servers
        self.clients = [kinds[n % len(kinds)](context, hosts) for n in range(count)]
        with wire.Client(servers.leader().client_port) as setup:
            for number, client in enumerate(self.clients):
                client.state("connected")
                for attempt in range(0, 40 * WRITES_PER_PARENT, WRITES_PER_PARENT):
                    setup.call(wire.CREATE, wire.create(parent(number, attempt), b""))
            setup.close()
        self.writers = [WriteLoop(context, partial(create, n, client), GAP_S) for n, client in enumerate(self.clients)]

    def progress(self) -> None:
        await_writes(self.writers)

    def finish(self) -> tuple[int, int]:
        """Checks that a write ran once if it succeeded, and otherwise never. Returns how many were sent and failed."""
        for writer in self.writers:
            writer.stop()
        writes = [write for writer in self.writers for write in writer.acknowledged]
        others = check_none_lost(connect(self.context, self.servers.leader().address), writes)
        equal(others, set(), "the znodes of writes that failed or ran twice")
        sent = sum(writer.attempts for writer in self.writers)
        return sent, sent - len(writes)


def transfer_to(servers: Ensemble, server: Server) -> None:
    four_letter(server.client_port, "rqld")
    until(f"{server} to lead", lambda: server.mode() == "leader")
    servers.wait_serving()


def kill_leader_other_than(servers: Ensemble, survivor: Server) -> None:
    if servers.leader() is survivor:
        transfer_to(servers, servers.follower())
    victim = servers.leader()
    victim.kill9()
    servers.leader()
    victim.start()
    servers.wait_serving()


def change_leader_around(servers: Ensemble, survivor: Server, healthy: Callable[[str], object]) -> None:
    """Transfers leadership to a server and away from it, and then kills the leader. `healthy` follows each step."""
    for target in (survivor, next(server for server in servers.servers if server is not survivor)):
        transfer_to(servers, target)
        healthy(f"a transfer to {target}")
    kill_leader_other_than(servers, survivor)
    healthy("a killed leader")


def metric(port: int, name: str) -> dict[str, int]:
    """Returns the values of a failover metric by their labels."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=30) as answer:
        found = re.findall(rf"^quorate_failover_{name}(\S*) (\d+)", answer.read().decode(), re.MULTILINE)
    check(found, f"the metric {name} is missing")
    return {labels: int(value) for labels, value in found}


def admin_server(port: int) -> dict[str, Any]:
    return {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": port}


def status_of(request: urllib.request.Request) -> int:
    try:
        with urllib.request.urlopen(request, timeout=30) as answer:
            return answer.status
    except urllib.error.HTTPError as refusal:
        return refusal.code


def report_pauses(context: Context, survivor: Server, what: str, skipped: int) -> int:
    """Prints the lengths of the holds after the first `skipped`, and returns the number of all holds."""
    pauses = [int(ms) for ms in re.findall(r"through a leader change of (\d+) ms", survivor.log_text())]
    new = pauses[skipped:]
    context.say(f"{what}: {len(new)} holds, median {statistics.median(new)} ms, longest {max(new)} ms")
    return len(pauses)


def export_metrics(servers: Ensemble, server: Server) -> int:
    """Gives a server that is not running yet a Prometheus port, and returns the port."""
    port = free_port()
    server.configure(servers.settings | PROMETHEUS | {"metricsProvider.httpPort": port}, servers.members)
    return port


def fallbacks(port: int) -> dict[str, int]:
    return {reason: count for reason, count in metric(port, "fallbacks_total").items() if count}


def unnoticed(context: Context, kinds: tuple[Kind, ...], writers: int, rounds: int) -> None:
    servers = context.ensemble()
    # The server with the lowest id loses every tie, so it is rarely the leader that has to be killed.
    survivor = servers.servers[0]
    port = export_metrics(servers, survivor)
    servers.start()
    load = Load(context, servers, survivor.address, kinds, writers)
    transfers = 0
    # The test proves little unless a write was in flight during some change.
    while transfers < rounds or metric(port, "resent_requests_total")[""] == 0:
        transfer_to(servers, servers.servers[servers.leader().sid % len(servers.servers)])
        load.progress()
        transfers += 1
    holds = report_pauses(context, survivor, "transfers", 0)
    for _ in range(rounds):
        kill_leader_other_than(servers, survivor)
        load.progress()
    report_pauses(context, survivor, "kills, and transfers that prepare one", holds)
    resent = metric(port, "resent_requests_total")[""]
    equal(fallbacks(port), {}, "fallbacks")
    for client in load.clients:
        equal(client.states, ["connected"], f"the states of {client}")
    writes, failures = load.finish()
    equal(failures, 0, "failed writes")
    context.say(f"{writes} writes, of which {resent} were resent")


@test("failover.unnoticed")
def short(context: Context) -> None:
    """clients of a surviving server notice neither transfers nor killed leaders, and each write runs once"""
    unnoticed(context, KINDS, 3, 3)


@test("failover.fifty", 900, ci=False)
def fifty(context: Context) -> None:
    """the same with 16 writers, the Go client too, 50 transfers and 50 kills"""
    unnoticed(context, (*KINDS, GoClient), 16, 50)


@test("failover.rolling")
def rolling(context: Context) -> None:
    """in a rolling restart, no write that failed with ConnectionLoss has been executed"""
    servers = context.serving()
    load = Load(context, servers, servers.hosts, KINDS, 6)
    for server in servers.servers * 2:
        load.progress()
        equal(server.stop(), None, f"the shutdown of {server}")
        server.start()
        servers.wait_serving()
    writes, failures = load.finish()
    check(any("disconnected" in client.states for client in load.clients), "no client was disconnected")
    context.say(f"{writes} writes, of which {failures} failed")


def resume(server: Server, session: wire.Session) -> wire.Client:
    """Connects as soon as the server has caught up with what the session has seen."""

    def attempt() -> wire.Client | None:
        try:
            return wire.Client(server.client_port, session)
        except ConnectionError:
            return None

    return until(f"{server} to accept the session", attempt)


def stall_write(servers: Ensemble, server: Server, path: str) -> tuple[wire.Client, Server]:
    """Freezes the leader and sends a create through a follower. Returns the waiting client and the leader."""
    if servers.leader() is server:
        transfer_to(servers, servers.follower())
    client, leader = wire.Client(server.client_port), servers.leader()
    leader.freeze()
    client.send(wire.CREATE, wire.create(path, b""))
    until("the write to be forwarded", lambda: "Outstanding: 1" in (four_letter(server.client_port, "srvr") or ""))
    return client, leader


@test("failover.moved")
def moved(context: Context) -> None:
    """a write is not sent again after its session has moved, and a later write with the same xid does not answer it"""
    servers = context.ensemble(5, **{"quorate.failoverHold": 30_000})
    first = servers.servers[0]
    port = export_metrics(servers, first)
    servers.start()
    old, leader = stall_write(servers, first, "/old")
    first.freeze()
    leader.kill9()
    other = next(server for server in servers.servers if server not in (first, leader))
    with old, resume(other, old.session) as new:
        reply = new.call(wire.CREATE, wire.create("/new", b""))
        equal((reply.xid, reply.err), (1, 0), "the xid and the result of the first write on the new connection")
        first.thaw()
        raises(ConnectionError, old.receive, "waiting for a reply on the old connection")
        until(f"{first} to serve again", first.serves)
        equal(fallbacks(port), {'{key="moved"}': 1}, "fallbacks")
        new.call(wire.SYNC, wire.text("/"))
        equal(sorted(new.call(wire.GET_CHILDREN, wire.read("/")).children()), ["new", "zookeeper"], "the znodes")


# Draining ends after two seconds, which a busy machine may not leave to the test.
@test("failover.draining", ci=False)
def draining(context: Context) -> None:
    """a server that stops is not ready, answers the write that it has accepted, and executes no later one"""
    servers, port = context.ensemble(), free_port()
    first = servers.servers[0]
    first.configure(servers.settings | admin_server(port), servers.members)
    servers.start()
    client, leader = stall_write(servers, first, "/accepted")
    ready = urllib.request.Request(f"http://127.0.0.1:{port}/commands/ready")
    equal(status_of(ready), 200, "the readiness before the shutdown")
    assert first.process is not None
    first.process.send_signal(signal.SIGTERM)
    until(f"{first} not to be ready", lambda: status_of(ready) == 503)
    with client:
        client.send(wire.CREATE, wire.create("/late", b""))
        leader.thaw()
        equal(client.receive().err, 0, "the result of the accepted write")
        raises(ConnectionError, client.receive, "waiting for a reply to the late write")
    equal(first.wait_exit(), 0, "the exit code")
    with wire.Client(leader.client_port) as reader:
        equal(sorted(reader.call(wire.GET_CHILDREN, wire.read("/")).children()), ["accepted", "zookeeper"], "znodes")


def attach(server: Server, sessions: list[wire.Session]) -> None:
    """Opens or resumes the sessions, many at a time, and leaves them without a connection."""
    for first in range(0, len(sessions), HANDSHAKES_AT_ONCE):
        wave = sessions[first : first + HANDSHAKES_AT_ONCE]
        connections = [socket.create_connection(("127.0.0.1", server.client_port), timeout=60) for _ in wave]
        for session, connection in zip(wave, connections, strict=True):
            connection.sendall(session.hello())
        for session, connection in zip(wave, connections, strict=True):
            with connection, connection.makefile("rb") as stream:
                check(session.accept(stream.read(int.from_bytes(stream.read(4)))), "a session has expired")


@test("failover.resumes", 600, ci=False)
def resumes(context: Context) -> None:
    """10,000 sessions move to a follower; prints how long that takes with and without move records"""
    for what, settings in (("with move records", {}), ("without", NO_HOLD)):
        servers = context.serving(maxSessionTimeout=600_000, **settings)
        sessions = [wire.Session(timeout_ms=600_000) for _ in range(STORM_SESSIONS)]
        attach(servers.leader(), sessions)
        seconds = []
        for server in [server for server in servers.servers if server is not servers.leader()] * 2:
            began = time.monotonic()
            attach(server, sessions)
            seconds.append(time.monotonic() - began)
        context.say(f"{what}: median {statistics.median(seconds):.2f} s")
        equal(servers.close(), [], "the shutdown")


def beside_unaware_server(context: Context, servers: Ensemble) -> None:
    """Server 3 lacks the feature. As a follower it applies move records, and as the leader it ends every hold."""
    survivor, second, unaware = servers.servers
    for server in (survivor, second):
        server.start()
    servers.wait_serving()
    transfer_to(servers, second)
    unaware.start()
    servers.wait_serving()
    session = wire.Session()
    for number, server in enumerate(servers.servers * 2):
        with resume(server, session) as client:
            reply = client.call(wire.CREATE, wire.create(f"/moved{number}", b"", wire.EPHEMERAL))
            equal(reply.err, 0, f"the result of a write on {server}")
    check("mismatch" not in unaware.log_text().lower(), f"{unaware} reports a digest mismatch")
    held = Kazoo(context, survivor.address)
    held.state("connected")
    held.ok("create /last - e")
    # With equal logs, the highest id wins the election.
    unaware.wait_logged("/last")
    second.kill9()
    until("the client to reconnect", lambda: held.states == ["connected", "disconnected", "connected"])
    equal(servers.leader(), unaware, "the new leader")
    held.ok("exists /last")
    held.ok("exists /moved5")


@test("failover.zookeeper", ci=False)
def zookeeper(context: Context) -> None:
    """a ZooKeeper follower applies move records, and under a ZooKeeper leader connections are closed"""
    beside_unaware_server(context, context.ensemble(kinds=("quorate", "quorate", "java")))


@test("failover.shed")
def shed(context: Context) -> None:
    """shed_connections closes the requested share of the connections, and needs an administrator"""
    port = free_port()
    administrator = {"quorate.administrator": f"digest:{digest('USER:PASSWORD')}"}
    (server,) = context.serving(1, **admin_server(port), **administrator).servers
    clients = [wire.Client(server.client_port) for _ in range(8)]

    def post(body: str, headers: dict[str, str]) -> int:
        url = f"http://127.0.0.1:{port}/commands/shed_connections"
        return status_of(urllib.request.Request(url, body.encode(), headers))

    def is_open(client: wire.Client) -> bool:
        try:
            client.ping()
        except OSError:
            return False
        return True

    credentials = {"Authorization": "digest USER:PASSWORD"}
    equal(post('{"percentage": 100}', {}), 401, "the status without credentials")
    equal(post('{"percentage": 101}', credentials), 400, "the status for 101 %")
    (documented,) = re.findall(r"^    (curl .*)", MANUAL_PAGE.read_text(), re.MULTILINE)
    command = shlex.split(documented.replace("localhost:8080", f"127.0.0.1:{port}"))
    answer = json.loads(subprocess.run(command, capture_output=True, timeout=30, check=True).stdout)
    equal((answer["connections_shed"], answer["percentage_requested"]), (2, 25), "the answer")
    until("two connections to be closed", lambda: sum(map(is_open, clients)) == 6)
    for client in clients:
        client.drop()
