"""Three servers at their default memory budget, beside ZooKeeper in the same memory (docs/memory.md)."""

import contextlib
import functools
import os
import re
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from .. import wire
from ..ensemble import Ensemble, Server, four_letter, free_port, java_command
from ..findings import binary
from ..harness import Context, check, equal, test, until
from ..manual.backup import SUPER
from ..parity.client import Request, multi

MIB = 1 << 20
OVER_BUDGET = -8
PATIENCE_S = 600
# ZooKeeper counts as full when its garbage collector lets the tree grow by less than a hundredth in this time.
STALL_S = 20
MULTI_BYTES = 200_000
MULTIS_IN_FLIGHT = 64
PER_PARENT = 1000
# The sizes that the values take in turn.
MIXED = [0, 30, 100, 300, 1000] * 20 + [5000, 20_000, 150_000]
SHAPES = {"100b": [100], "1kb": [1000], "100kb": [100_000], "mixed": MIXED}
# The size of the values that replace the deleted ones. None of them fits into the gap of a single znode.
LARGER_BYTES = 300_000


def path(n: int) -> str:
    return f"/d{n // PER_PARENT:04}/node-{n:08}"


def batches(requests: Iterable[Request], multi_bytes: int) -> Iterator[list[Request]]:
    batch, size = [], 0
    for request in requests:
        batch.append(request)
        size += len(request[1]) + 100
        if size >= multi_bytes:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


class Writer:
    """Pipelines requests in multis, and counts those that succeed before the first one fails."""

    def __init__(self, server: Server, patience_s: float = PATIENCE_S, multi_bytes: int = MULTI_BYTES) -> None:
        self.client = wire.Client(server.client_port, timeout_s=patience_s)
        self.multi_bytes = multi_bytes
        self.done = self.error = 0

    def run(self, requests: Iterable[Request]) -> Writer:
        in_flight: list[Future[None]] = []
        # The server reads nothing from a client with too many unread replies, so a send can wait for the reader.
        with ThreadPoolExecutor(1) as reader, self.client:
            for batch in batches(requests, self.multi_bytes):
                self.client.send(*multi(batch))
                in_flight.append(reader.submit(self.receive, len(batch)))
                if len(in_flight) == MULTIS_IN_FLIGHT:
                    in_flight.pop(0).result()
                if self.error:
                    break
            for reply in in_flight:
                reply.result()
        return self

    def receive(self, count: int) -> None:
        reply = self.client.receive()
        error = reply.err
        # Each result of a failed multi has 13 bytes, and ends with its error code.
        if not error and reply.body[:4] == b"\xff" * 4:
            codes = (int.from_bytes(reply.body[13 * n + 9 : 13 * n + 13], signed=True) for n in range(count))
            error = next(filter(None, codes))
        self.error = self.error or error
        self.done += 0 if self.error else count


def creates(sizes: Sequence[int]) -> Iterator[Request]:
    values = [bytes(size) for size in sizes]
    for n in range(1 << 40):
        if n % PER_PARENT == 0:
            yield wire.CREATE, wire.create(path(n).rpartition("/")[0], b"")
        yield wire.CREATE, wire.create(path(n), values[n % len(values)])


def stored(requests: int, sizes: Sequence[int]) -> tuple[int, float]:
    """Returns the number of znodes that this many of `creates` have made, without parents, and their values in MB."""
    count = requests - -(-requests // (PER_PARENT + 1))
    return count, count * sum(sizes) / len(sizes) / 1e6


def peak_mib(server: Server) -> int:
    """Returns the highest resident memory of a server, without its code."""
    status = Path(f"/proc/{server.process.pid}/status").read_text()
    peak, code = (int(re.findall(rf"{field}:\s*(\d+)", status)[0]) for field in ("VmHWM", "RssFile"))
    return (peak - code) >> 10


def until_stalled(requests: Iterable[Request]) -> Iterator[Request]:
    since, before = time.monotonic(), 0
    for count, request in enumerate(requests):
        if time.monotonic() - since > STALL_S:
            if count - before < count / 100:
                return
            since, before = time.monotonic(), count
        yield request


def zookeeper_capacity(context: Context, cap: int, sizes: Sequence[int]) -> float:
    """Returns the MB of values that ZooKeeper stores with three quarters of the memory as its heap."""
    # Only this kind of server takes a command of its own.
    servers = context.ensemble(1, kinds=("quorate",), forceSync="no")
    (server,) = servers.servers
    server.template = re.sub(r"-Xmx\S+", f"-Xmx{cap * 3 // 4} -XX:+ExitOnOutOfMemoryError", java_command())
    servers.start()
    # It keeps the last 500 requests, so large multis would take much of its heap.
    writer = Writer(server, STALL_S, multi_bytes=4000)
    with contextlib.suppress(OSError):
        writer.run(until_stalled(creates(sizes)))
    server.process.kill()
    server.wait_exit()
    for file in (server.data / "version-2").iterdir():
        file.unlink()
    return stored(writer.done, sizes)[1]


class Cluster:
    """Some servers have `ulimit -d`. The others only know their limit, as in a container, and are measured."""

    def __init__(self, context: Context, cap: int, measured: Sequence[int], **settings: object) -> None:
        self.context, self.cap, self.peak = context, cap, 0
        self.ensemble: Ensemble = context.ensemble(3, kinds=("quorate",), tickTime=2000, **SUPER, **settings)
        self.measured = [self.ensemble.servers[n] for n in measured]
        self.admin = {server: f"127.0.0.1:{free_port()}" for server in self.ensemble.servers}
        for server, address in self.admin.items():
            host, port = address.split(":")
            own = {"admin.enableServer": "true", "admin.serverAddress": host, "admin.serverPort": port}
            own["admin.rateLimiterIntervalInMS"] = "0"
            if server in self.measured:
                own["quorate.memory.limit"] = str(cap)
            else:
                server.wrapper = ["prlimit", f"--data={cap}", "--core=0"]
            server.configure(self.ensemble.settings | own, self.ensemble.members)

    def running(self) -> list[Server]:
        return [server for server in self.ensemble.servers if server.process]

    def start(self, *servers: Server) -> None:
        for server in servers:
            server.start()
        self.settle()

    def settle(self) -> int:
        """Waits until the servers serve the same tree, and returns its number of znodes."""

        def agreed() -> int | None:
            if not all(server.serves() for server in self.running()):
                return None
            reports = [four_letter(server.client_port, "srvr") or "" for server in self.running()]
            states = {tuple(re.findall(r"^(?:Zxid|Node count): (\w+)", text, re.MULTILINE)) for text in reports}
            return int(state[1]) if len(states) == 1 and (state := states.pop()) else None

        count = until("the servers to agree", agreed, PATIENCE_S)
        self.peak = max([self.peak] + [peak_mib(server) for server in self.measured if server.process])
        check(self.peak * MIB < self.cap, f"a server has used {self.peak} MiB")
        return count

    def snapshot(self, server: Server) -> None:
        url = f"http://{self.admin[server]}/commands/snapshot?streaming=false"
        request = urllib.request.Request(url, headers={"Authorization": "digest super:secret"})
        # A server may postpone its snapshot while the disk of this machine stalls.
        with contextlib.suppress(urllib.error.HTTPError):
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, None, PATIENCE_S).close()

    def write_during_snapshots(self, requests: Iterable[Request]) -> Writer:
        with ThreadPoolExecutor() as pool:
            writer = Writer(self.ensemble.leader())
            snapshots = [pool.submit(self.snapshot, server) for server in self.running()]
            writer.run(requests)
            for snapshot in snapshots:
                snapshot.result()
        self.settle()
        return writer

    def back_up(self) -> None:
        destination, admin = self.context.directory / "backup", ",".join(self.admin.values())
        command = [binary(self.context), "backup", destination, "--admin", admin]
        environment = os.environ | {"QUORATE_LOGIN": "super:secret"}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        equal(done.returncode, 0, f"the backup ({done.stderr})")


def survive(context: Context, cap: int, shape: str) -> float:
    """Fills three servers and puts them through everything that takes more memory. Returns the MB that they stored."""
    sizes = SHAPES[shape]
    cluster = Cluster(context, cap, [0, 2] if list(SHAPES).index(shape) % 2 else [1])
    servers = cluster.ensemble
    cluster.start(*servers.servers)
    filled = Writer(servers.leader()).run(creates(sizes))
    equal(filled.error, OVER_BUDGET, "the error that ends the filling")
    count, megabytes = stored(filled.done, sizes)
    cluster.settle()

    # A snapshot begins with the oldest znodes, so this order makes it keep the most old values.
    values = [b"x" * size for size in sizes]
    rewrites = ((wire.SET_DATA, wire.set_data(path(n), values[n % len(sizes)])) for n in reversed(range(count)))
    equal(cluster.write_during_snapshots(rewrites).error, 0, "the error of the rewrites")

    absent = servers.follower()
    deletes = ((wire.DELETE, wire.delete(path(n))) for n in reversed(range(count)) if n % 4)
    absent.kill9()
    equal(cluster.write_during_snapshots(deletes).error, 0, "the error of the deletions")
    larger = ((wire.CREATE, wire.create(f"/larger-{n}", bytes(LARGER_BYTES))) for n in range(1 << 40))
    refilled = cluster.write_during_snapshots(larger)
    equal(refilled.error, OVER_BUDGET, "the error that ends the second filling")
    check(refilled.done * LARGER_BYTES > megabytes * 1e6 / 2, "the deletions have freed too little")

    def snapshots_sent() -> int:
        return sum(server.log_text().count(f"Sending SNAP to learner {absent.sid}:") for server in servers.servers)

    sent = snapshots_sent()
    cluster.start(absent)
    check(snapshots_sent() > sent, "the follower was not synced by a snapshot")
    cluster.back_up()
    znodes = cluster.settle()
    for server in servers.servers:
        server.kill9()
    cluster.start(*servers.servers)
    equal(cluster.settle(), znodes, "the number of znodes after the restart")
    logs = "".join(server.log_text() for server in servers.servers)
    given_up = len(re.findall("the snapshot (?:is postponed|starts again)", logs))
    context.say(f"Quorate stored {megabytes:.0f} MB, used at most {cluster.peak} MiB, and gave up {given_up} snapshots")
    return megabytes


@test("overload.memory-churn", limit_s=PATIENCE_S)
def memory_churn(context: Context) -> None:
    """three full servers in 256 MiB survive rewrites and deletions during snapshots, a sync, a backup and a restart"""
    survive(context, 256 * MIB, "mixed")


def beside_zookeeper(context: Context, cap: int, shape: str) -> None:
    theirs = zookeeper_capacity(context, cap, SHAPES[shape])
    context.say(f"ZooKeeper stored {theirs:.0f} MB")
    check(survive(context, cap, shape) >= theirs, "ZooKeeper stores more in the same memory")


def register(name: str, cap: int, shape: str) -> None:
    body = functools.partial(beside_zookeeper, cap=cap, shape=shape)
    body.__doc__ = f"three servers in {cap // MIB} MiB store as much as ZooKeeper, and survive being full"
    test(f"capacity.{name}-{shape}", 3600, on_request=True)(body)


for each in SHAPES:
    register("256m", 256 * MIB, each)
    register("2g", 2048 * MIB, each)
